//! A short hash tag for each slot.
//!
//! They are those of the table that Redis and Valkey have: of all texts of letters and digits the
//! first in the slot. The shortest are first, and then it goes by the order 0-9, a-z, A-Z.

use crate::{SLOT_COUNT, Slot, crc16};
use std::sync::OnceLock;

const LETTERS: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// A tag, with zero bytes behind it.
type Tag = [u8; 3];

static TAGS: OnceLock<Box<[Tag]>> = OnceLock::new();

/// The tag of a slot. The first call takes a millisecond or so.
pub(crate) fn tag_of(slot: Slot) -> &'static str {
    let tag = &TAGS.get_or_init(find_all)[slot.index()];
    let len = tag.iter().position(|&byte| byte == 0).unwrap_or(tag.len());
    std::str::from_utf8(&tag[..len]).expect("letters and digits")
}

fn find_all() -> Box<[Tag]> {
    let mut tags = vec![Tag::default(); SLOT_COUNT];
    let mut note = |tag: Tag, len: usize| {
        let place = &mut tags[Slot::from_low_bits(crc16(&tag[..len])).index()];
        if place[0] == 0 {
            *place = tag;
        }
    };
    LETTERS.iter().for_each(|&a| note([a, 0, 0], 1));
    for &a in LETTERS {
        LETTERS.iter().for_each(|&b| note([a, b, 0], 2));
    }
    for &a in LETTERS {
        for &b in LETTERS {
            LETTERS.iter().for_each(|&c| note([a, b, c], 3));
        }
    }
    tags.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_the_tag_that_others_give_it() {
        for (slot, tag) in [(0, "06S"), (1, "Qi"), (80, "avs"), (8192, "8YG"), (16383, "6ZJ")] {
            assert_eq!(Slot::from_low_bits(slot).tag(), tag);
        }
        assert!(Slot::all().all(|slot| Slot::of_key(slot.tag().as_bytes()) == slot));
    }
}
