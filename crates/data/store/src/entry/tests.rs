//! Tests of entries.

use super::*;
use proptest::prelude::*;

#[test]
fn the_benchmark_key_takes_88_bytes() {
    let entry = Entry::new(&[b'k'; 16], NewValue::String(&[b'v'; 64]), None, 0);
    assert_eq!(entry.memory(0), 88);
}

#[test]
fn lengths_around_the_largest_embedded_value_are_not_taken_for_forms() {
    for len in MAX_EMBEDDED - 20..4100 {
        let value = vec![b'v'; len];
        let entry = Entry::new(b"", NewValue::String(&value), None, 0);
        assert_eq!(entry.string(), Some(StringRef::Bytes(&value)), "{len}");
    }
}

proptest! {
    #[test]
    fn parts_come_back(
        // Around the length from which on a key is wide, too.
        key in prop_oneof![0..50usize, 250..260usize]
            .prop_flat_map(|len| proptest::collection::vec(any::<u8>(), len)),
        old in proptest::collection::vec(any::<u8>(), 0..5000),
        new in proptest::collection::vec(any::<u8>(), 0..5000),
        expiry in proptest::option::of(any::<u64>().prop_map(Millis)),
    ) {
        let mut entry = Entry::new(&key, NewValue::String(&old), expiry, 7);
        let as_text = |value: Option<StringRef<'_>>| match value.expect("a string") {
            StringRef::Integer(number) => number.to_string().into_bytes(),
            StringRef::Bytes(bytes) => bytes.to_vec(),
        };
        prop_assert_eq!(entry.key(), &key[..]);
        prop_assert_eq!(as_text(entry.string()), old);
        prop_assert_eq!((entry.expiry(), entry.access()), (expiry, 7));
        if entry.try_replace(&NewValue::String(&new), expiry) {
            prop_assert_eq!(as_text(entry.string()), new);
        }
        let shown = as_text(entry.string());
        let copy = Entry::new(&key, NewValue::Owned(entry.clone_value()), None, 0);
        prop_assert_eq!(as_text(copy.string()), shown);
        prop_assert_eq!(format!("{:?}", entry.into_value()), format!("{:?}", copy.into_value()));
    }
}
