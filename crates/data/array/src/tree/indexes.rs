//! The sorted indexes of a leaf.

use super::splice;
use tessera_datatype::Defrag;

/// Ascending indexes, as their distances from the first.
///
/// Consecutive indexes take no memory. Others take as many bytes each as the last distance needs.
#[derive(Clone, Default, Debug)]
pub(super) struct Indexes {
    first: u64,
    /// Little-endian numbers of `width` bytes.
    distances: Vec<u8>,
    len: u16,
    /// 0 if the indexes are consecutive; otherwise 1, 2, 4 or 8.
    width: u8,
}

impl Indexes {
    /// Encodes ascending indexes.
    pub(super) fn of(indexes: &[u64]) -> Indexes {
        let (Some(&first), Some(&last)) = (indexes.first(), indexes.last()) else {
            return Indexes::default();
        };
        let width = width_for(last - first, indexes.len());
        let mut distances = Vec::with_capacity(indexes.len() * width);
        for index in indexes {
            distances.extend_from_slice(&(index - first).to_le_bytes()[..width]);
        }
        Indexes { first, distances, len: indexes.len() as u16, width: width as u8 }
    }

    pub(super) fn to_vec(&self) -> Vec<u64> {
        (0..self.len()).map(|at| self.get(at)).collect()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len.into()
    }

    pub(super) fn is_consecutive(&self) -> bool {
        self.width == 0
    }

    /// The index at a position.
    #[inline]
    pub(super) fn get(&self, at: usize) -> u64 {
        let bytes = &self.distances;
        let distance = match self.width {
            0 => at as u64,
            1 => bytes[at].into(),
            2 => u16::from_le_bytes(bytes.as_chunks().0[at]).into(),
            4 => u32::from_le_bytes(bytes.as_chunks().0[at]).into(),
            _ => u64::from_le_bytes(bytes.as_chunks().0[at]),
        };
        self.first + distance
    }

    /// The number of indexes below this one.
    #[inline]
    pub(super) fn rank(&self, index: u64) -> usize {
        if self.is_consecutive() {
            return index.saturating_sub(self.first).min(self.len.into()) as usize;
        }
        let mut rest = 0..self.len();
        while !rest.is_empty() {
            let middle = rest.start.midpoint(rest.end);
            if self.get(middle) < index {
                rest.start = middle + 1;
            } else {
                rest.end = middle;
            }
        }
        rest.start
    }

    /// Whether the index stands at this position, which may be the end.
    #[inline]
    pub(super) fn has_at(&self, at: usize, index: u64) -> bool {
        at < self.len() && self.get(at) == index
    }

    /// Adds an index at its rank.
    pub(super) fn insert(&mut self, at: usize, index: u64) {
        if self.len == 0 {
            self.first = index;
        }
        let last = self.get(self.len().saturating_sub(1)).max(index);
        let width = width_for(last - self.first.min(index), self.len() + 1);
        if width != usize::from(self.width) || width > 0 && at == 0 {
            let mut indexes = self.to_vec();
            indexes.insert(at, index);
            *self = Indexes::of(&indexes);
            return;
        }
        self.first = self.first.min(index);
        self.len += 1;
        if width > 0 {
            let distance = (index - self.first).to_le_bytes();
            splice(&mut self.distances, at * width..at * width, &distance[..width]);
        }
    }

    /// Removes the indexes at some positions.
    pub(super) fn remove(&mut self, start: usize, end: usize) {
        let width = usize::from(self.width);
        if width == 0 && start == 0 {
            self.first += end as u64;
        } else if width > 0 && start > 0 {
            splice(&mut self.distances, start * width..end * width, &[]);
        } else if width > 0 || end < self.len() {
            let mut indexes = self.to_vec();
            indexes.drain(start..end);
            *self = Indexes::of(&indexes);
            return;
        }
        self.len -= (end - start) as u16;
    }

    pub(super) fn memory(&self) -> usize {
        self.distances.capacity()
    }

    pub(super) fn defrag(&mut self, defrag: &mut Defrag) {
        defrag.vec(&mut self.distances);
    }
}

/// The bytes of each distance, if `len` indexes reach so far.
fn width_for(distance: u64, len: usize) -> usize {
    match distance {
        _ if distance == len as u64 - 1 => 0,
        ..0x100 => 1,
        0x100..0x1_0000 => 2,
        0x1_0000..0x1_0000_0000 => 4,
        _ => 8,
    }
}
