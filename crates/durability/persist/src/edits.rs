//! The difference between two versions of a text whose lines and list items mostly stay the same.
//!
//! ```text
//! copy:   start in the old text (4) | length (4)
//! insert: 0xFFFFFFFF                | length (4) | bytes
//! ```
//!
//! Numbers are little-endian.

use std::collections::BTreeMap;

const INSERT: u32 = u32::MAX;
/// A shorter piece is not looked for elsewhere, since it may occur anywhere.
const SHORTEST_PIECE: usize = 24;

fn pieces(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| matches!(byte, b'\n' | b','))
}

/// The edits that make `new` of `old`. Both must be shorter than 4 GiB.
pub fn between(old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut starts = BTreeMap::new();
    let mut start = 0;
    for piece in pieces(old) {
        if piece.len() >= SHORTEST_PIECE {
            starts.entry(piece).or_insert(start);
        }
        start += piece.len();
    }
    let mut edits = Vec::new();
    let mut put = |start: u32, length: usize, bytes: &[u8]| {
        edits.extend(start.to_le_bytes());
        edits.extend((length as u32).to_le_bytes());
        edits.extend(bytes);
    };
    let mut rest = new;
    while !rest.is_empty() {
        let mut skipped = 0;
        let found = pieces(rest).find_map(|piece| {
            let found = starts.get(piece).copied();
            skipped += if found.is_none() { piece.len() } else { 0 };
            found
        });
        if skipped > 0 {
            put(INSERT, skipped, &rest[..skipped]);
            rest = &rest[skipped..];
        }
        if let Some(start) = found {
            let common = old[start..].iter().zip(rest).take_while(|(one, other)| one == other);
            let length = common.count();
            put(start as u32, length, &[]);
            rest = &rest[length..];
        }
    }
    edits
}

/// The text after the edits; `None` if they are malformed, or if it would exceed `limit` bytes.
pub fn apply(old: &[u8], mut edits: &[u8], limit: usize) -> Option<Vec<u8>> {
    let mut new = Vec::new();
    while !edits.is_empty() {
        let (start, rest) = edits.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length) as usize;
        let bytes;
        (bytes, edits) = match u32::from_le_bytes(*start) {
            INSERT => rest.split_at_checked(length)?,
            start => (old.get(start as usize..)?.get(..length)?, rest),
        };
        if new.len() + length > limit {
            return None;
        }
        new.extend(bytes);
    }
    Some(new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn edits_restore_the_text_and_grow_with_the_change(
            changes in proptest::collection::btree_map(0..300usize, "[a-c,\n]{0,40}", 0..5),
            noise: Vec<u8>,
        ) {
            let line = |number: usize| format!("{number:040} 10.0.0.1:7000,,shard-id={number:040} x\n");
            let old: String = (0..300).map(line).collect();
            let new: String = (0..300).map(|it| changes.get(&it).cloned().unwrap_or(line(it))).collect();
            let edits = between(old.as_bytes(), new.as_bytes());
            prop_assert!(edits.len() <= 8 + 150 * changes.len(), "{}", edits.len());
            prop_assert_eq!(apply(old.as_bytes(), &edits, usize::MAX), Some(new.into_bytes()));
            prop_assert!(apply(old.as_bytes(), &noise, 99).is_none_or(|text| text.len() <= 99));
        }
    }
}
