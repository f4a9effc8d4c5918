//! The items of a module's value that Redis has saved to a string, in the encodings of RDB files.

use super::Item;

/// A definition has no longer strings.
const EXPANDED_BYTES_MAX: usize = 1 << 20;

/// It ends at the first malformed item.
pub(super) struct Payload<'a>(pub(super) &'a [u8]);

impl Payload<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn length(&mut self) -> Option<u64> {
        match self.take()? {
            [byte @ 0..0x40] => Some(byte.into()),
            [byte @ 0x40..0x80] => {
                Some(u16::from_be_bytes([byte & 0x3f, self.take::<1>()?[0]]).into())
            }
            [0x80] => Some(u32::from_be_bytes(self.take()?).into()),
            [0x81] => Some(u64::from_be_bytes(self.take()?)),
            _ => None,
        }
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        if *self.0.first()? < 0xc0 {
            let len = usize::try_from(self.length()?).ok()?;
            return Some(self.0.split_off(..len)?.to_vec());
        }
        let number = match self.take()? {
            [0xc0] => i8::from_le_bytes(self.take()?).into(),
            [0xc1] => i16::from_le_bytes(self.take()?).into(),
            [0xc2] => i32::from_le_bytes(self.take()?),
            [0xc3] => return self.compressed(),
            _ => return None,
        };
        Some(number.to_string().into_bytes())
    }

    fn compressed(&mut self) -> Option<Vec<u8>> {
        let stored = usize::try_from(self.length()?).ok()?;
        let len = usize::try_from(self.length()?).ok().filter(|&len| len <= EXPANDED_BYTES_MAX)?;
        let bytes = self.0.split_off(..stored)?;
        let mut out = vec![0; len];
        (lzf_rust::decompress(bytes, &mut out).ok()? == len).then_some(out)
    }
}

impl Iterator for Payload<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        Some(match self.length()? {
            1 => Item::Signed(self.length()? as i64),
            2 => Item::Unsigned(self.length()?),
            3 => Item::Float(f32::from_le_bytes(self.take()?)),
            4 => Item::Double(f64::from_le_bytes(self.take()?)),
            5 => Item::String(self.string()?),
            _ => return None,
        })
    }
}
