//! Items in RDB, and parts.

use crate::{TYPES, check};
use proptest::prelude::*;
use tessera_array::Array;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{DataType, Item, Progress, STEP_BYTES, module_of, value_of};

fn items_of(host: &TestHost) -> Vec<Item<'static>> {
    let mut items = Vec::new();
    host.keys[&b"a"[..]].value().save_all(&mut |item| items.push(item.into_owned()));
    items
}

#[test]
fn elements_are_saved_in_the_forms_that_redis_chooses() {
    let forms = [
        ("-7", Item::Signed(-7)),
        ("2305843009213693951", Item::Signed((1 << 61) - 1)),
        ("2305843009213693952", Item::Text(b"2305843009213693952".into())),
        ("1.0", Item::Double(1.0)),
        ("-0.0", Item::Double(-0.0)),
        ("0.07", Item::Double(0.07)),
        ("0.1", Item::Text(b"0.1".into())),
        ("1.50", Item::Text(b"1.50".into())),
    ];
    for (text, item) in forms {
        let mut host = TestHost::new(TYPES);
        host.line(&format!("ARINSERT a {text}"));
        let expected = [1, 1, 0, 0].map(Item::Unsigned).into_iter().chain([item]);
        assert_eq!(items_of(&host), expected.collect::<Vec<_>>());
    }
}

#[test]
fn a_large_array_is_saved_in_steps_and_moved_in_parts() {
    let mut host = TestHost::unchecked(TYPES);
    (0..20_000).for_each(|n| drop(host.line(&format!("ARSET a {} value-{n}", n * n))));
    host.run(&[b"ARINSERT", b"a", &vec![b'x'; 3 * STEP_BYTES]]);
    host.check_values();

    let array: &Array = value_of(&host.keys[&b"a"[..]]).expect("an array");
    let mut progress = Progress::default();
    let mut has_more = true;
    while has_more {
        let mut packed = Vec::new();
        has_more = array.save(&mut progress, &mut |item| {
            if !matches!(item, Item::Long(_)) {
                item.pack(&mut packed);
            }
        });
        assert!(packed.len() <= STEP_BYTES);
    }
}

#[test]
fn items_that_make_no_valid_array_are_refused() {
    let element = |index| [Item::Unsigned(index), Item::Signed(1)];
    for (header, indexes) in [
        (&[0, 0][..], &[][..]),
        (&[0, 0], &[1]),
        (&[1, 2], &[1]),
        (&[1, 1, u64::MAX], &[1]),
        (&[1, 0], &[u64::MAX]),
        (&[2, 0], &[1, 1]),
        (&[u64::MAX, 0], &[1]),
    ] {
        let elements = indexes.iter().copied().flat_map(element);
        let mut items = header.iter().copied().map(Item::Unsigned).chain(elements).collect();
        assert!(Array::load(0, &mut items).is_err(), "{header:?} {indexes:?}");
    }
}

proptest! {
    #[test]
    fn an_array_that_loads_is_safe_to_use(
        changes in prop::collection::vec((0..11usize, 0..4, any::<u64>()), 1..3),
        is_part: bool,
    ) {
        let mut host = TestHost::new(TYPES);
        host.line("ARINSERT a x 1 2.5 y");
        let mut items = items_of(&host);
        for (at, kind, number) in changes {
            items[at] = match kind {
                0 => Item::Unsigned(u64::MAX - number % 3),
                1 => Item::Unsigned(number % 5),
                2 => Item::Signed(number.cast_signed()),
                _ => Item::Double(f64::from_bits(number | 0x7fe << 52)),
            };
        }
        let loaded = match is_part {
            true => Array::load_first_part(&mut items.into_iter().skip(2).collect()),
            false => Array::load(0, &mut items.into_iter().collect()),
        };
        let Ok(array) = loaded else { return Ok(()) };
        host.keys.insert(b"a".to_vec(), module_of(array));
        for line in ["AROP a 0 9 SUM", "ARLASTITEMS a 9", "ARINFO a FULL", "ARINSERT a x"] {
            host.line(line);
        }
        host.line("ARRING a 3 x y z");
        check(&mut host, "ARLASTITEMS a 1 => *1 z");
    }
}
