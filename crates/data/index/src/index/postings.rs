//! The documents of a partition that have one term.

use roaring::RoaringBitmap;

const INLINE_MAX: usize = 5;
const LISTED_MAX: usize = 64;

/// Ids in ascending order. Most terms are rare, so small sets have forms of their own.
pub(crate) enum Postings {
    Inline(u8, [u32; INLINE_MAX]),
    Listed(Box<[u32]>),
    Bitmap(Box<RoaringBitmap>),
}

impl Postings {
    pub(super) fn of(ids: &[u32]) -> Postings {
        if ids.len() <= INLINE_MAX {
            let mut inline = [0; INLINE_MAX];
            inline[..ids.len()].copy_from_slice(ids);
            Postings::Inline(ids.len() as u8, inline)
        } else if ids.len() <= LISTED_MAX {
            Postings::Listed(ids.into())
        } else {
            Postings::Bitmap(Box::new(ids.iter().collect()))
        }
    }

    /// The ids, in one form or the other.
    pub(crate) fn ids(&self) -> Result<&[u32], &RoaringBitmap> {
        match self {
            Postings::Inline(len, ids) => Ok(&ids[..usize::from(*len)]),
            Postings::Listed(ids) => Ok(ids),
            Postings::Bitmap(bitmap) => Err(bitmap),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.ids().map_or_else(|bitmap| bitmap.len() as usize, <[u32]>::len)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> {
        let listed = self.ids().unwrap_or_default().iter().copied();
        listed.chain(self.ids().err().into_iter().flatten())
    }

    /// Adds or removes an id.
    pub(super) fn set(&mut self, id: u32, is_present: bool) {
        let mut list = [0; LISTED_MAX + 1];
        let len = match self {
            Postings::Bitmap(bitmap) if is_present => {
                bitmap.insert(id);
                return;
            }
            Postings::Bitmap(bitmap) => {
                bitmap.remove(id);
                let len = bitmap.len() as usize;
                if len > LISTED_MAX / 2 {
                    // A bitmap keeps its capacity, but a copy has none to spare.
                    if len.is_power_of_two() && len <= 1 << 20 {
                        **bitmap = (**bitmap).clone();
                    }
                    return;
                }
                list.iter_mut().zip(&**bitmap).for_each(|(to, id)| *to = id);
                len
            }
            _ => edited(self.ids().unwrap_or_default(), id, is_present, &mut list),
        };
        *self = Postings::of(&list[..len]);
    }

    /// Its bytes on the heap. Those of a bitmap are an estimate.
    pub(super) fn memory(&self) -> usize {
        match self {
            Postings::Inline(..) => 0,
            Postings::Listed(ids) => size_of_val(&**ids).next_multiple_of(16),
            Postings::Bitmap(bitmap) => 96 + bitmap.serialized_size() * 4 / 3,
        }
    }
}

/// Copies a list with one change, and returns the new length.
fn edited(ids: &[u32], id: u32, is_present: bool, out: &mut [u32]) -> usize {
    let at = ids.partition_point(|&it| it < id);
    let rest = ids[at..].strip_prefix(&[id]).unwrap_or(&ids[at..]);
    let next = at + usize::from(is_present);
    out[..at].copy_from_slice(&ids[..at]);
    out[at] = id;
    out[next..next + rest.len()].copy_from_slice(rest);
    next + rest.len()
}
