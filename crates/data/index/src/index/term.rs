//! The keys of a partition's dictionary.

use std::cmp::Ordering;

const INLINE_MAX: usize = 15;

/// A term, which sorts as its bytes do. Most comparisons take one step and follow no pointer.
#[derive(PartialEq, Eq)]
pub(crate) struct Term {
    /// Its first bytes, padded with zeros, and then its length, up to 16.
    head: [u8; INLINE_MAX + 1],
    /// All its bytes, unless the head has them.
    long: Box<[u8]>,
}

impl Term {
    pub(crate) fn new(bytes: &[u8]) -> Term {
        let mut head = [0; INLINE_MAX + 1];
        let len = bytes.len().min(INLINE_MAX + 1);
        head[..len].copy_from_slice(&bytes[..len]);
        head[INLINE_MAX] = len as u8;
        Term { head, long: if len > INLINE_MAX { bytes.into() } else { Box::default() } }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        if self.long.is_empty() { &self.head[..self.head[INLINE_MAX].into()] } else { &self.long }
    }

    /// Its bytes on the heap.
    pub(super) fn memory(&self) -> usize {
        self.long.len().next_multiple_of(16)
    }
}

impl Ord for Term {
    #[inline]
    fn cmp(&self, other: &Term) -> Ordering {
        let by_head = u128::from_be_bytes(self.head).cmp(&u128::from_be_bytes(other.head));
        // `memcmp` is very slow for the dangling pointer of an empty box.
        if by_head.is_ne() || self.long.is_empty() { by_head } else { self.long.cmp(&other.long) }
    }
}

impl PartialOrd for Term {
    fn partial_cmp(&self, other: &Term) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn terms_sort_as_their_bytes(a in "\0{12}[\0a]{0,6}", b in "\0{12}[\0a]{0,6}") {
            let term = Term::new(a.as_bytes());
            prop_assert_eq!(term.bytes(), a.as_bytes());
            prop_assert_eq!(term.cmp(&Term::new(b.as_bytes())), a.cmp(&b));
        }
    }
}
