//! Redis' layout, moves in parts, and damaged forms of both.

use crate::recall::add;
use crate::{QUANTIZATIONS, TYPE, host_with, line, load, saved, validate, value};
use proptest::prelude::*;
use tessera_collections::module::Module;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Item, Items};

/// The items that Redis 8.8 has dumped after the commands in the first test, for each quantization.
/// A text is `x` and its bytes in hexadecimal.
fn items_of_redis(quantization: usize) -> Vec<Item<'static>> {
    let text = include_str!("redis-items.txt").split("\n\n").nth(quantization).unwrap();
    let byte = |pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    let item = |word: &'static str| match word.strip_prefix('x') {
        Some(digits) => Item::Text(digits.as_bytes().chunks(2).map(byte).collect()),
        None => Item::Unsigned(word.parse().unwrap()),
    };
    text.split_whitespace().map(item).collect()
}

fn digest(value: &Module) -> Vec<u8> {
    let mut packed = Vec::new();
    value.value().digest(&mut |item| item.pack(&mut packed));
    packed
}

fn parts(value: &Module) -> Vec<Vec<u8>> {
    value.value().rebuild(b"k").unwrap().map(|mut words| words.remove(4)).collect()
}

/// A set with M 4 in version 0 of the layout. Each node has these links, and its position as id.
fn graph(lists: &[Vec<u64>]) -> Vec<Item<'static>> {
    let mut items = Vec::from([2, lists.len() as u64, 1 | 4 << 8, 0].map(Item::Unsigned));
    for (id, links) in lists.iter().enumerate() {
        items.push(Item::Text(format!("e{id}").into_bytes().into()));
        items.push(Item::Text(vec![127, id as u8].into()));
        let count = links.len() as u64;
        let numbers = [&[5 + count, id as u64, 0, count, count], &links[..], &[0x3f80_0000 << 32]];
        items.extend(numbers.concat().into_iter().map(Item::Unsigned));
    }
    items
}

#[test]
fn sets_from_redis_equal_those_of_the_same_commands() {
    for (at, quantization) in QUANTIZATIONS.into_iter().enumerate() {
        let mut host = TestHost::new(&[TYPE]);
        for i in 0..7 {
            let vector = format!("REDUCE 2 VALUES 3 {} {} 1.5", i - 3, i * i % 5);
            line(&mut host, &format!("VADD k {vector} e{i} {quantization} M 4"));
        }
        line(&mut host, r#"VSETATTR k e2 {"n":2}"#);
        line(&mut host, "VREM k e1");
        let loaded = load(&items_of_redis(at)).unwrap();
        validate(&loaded);
        assert_eq!(digest(&loaded), digest(value(&host)), "{quantization}");
    }
}

#[test]
fn a_node_keeps_more_links_than_m_allows() {
    let mut star = vec![vec![0]; 100];
    star[0] = (1..100).collect();
    let mut host = host_with(load(&graph(&star)).unwrap());
    assert!(line(&mut host, "VLINKS k e0").starts_with("*1 *99 e1 e2 "));
    for command in ["VADD k VALUES 2 100 -0.5 new M 4", "VREM k e7", "VREM k e0"] {
        assert_eq!(line(&mut host, command), ":1");
        validate(value(&host));
        host.check_values();
        let [found, exact] = ["EF 8", "TRUTH"]
            .map(|how| line(&mut host, &format!("VSIM k VALUES 2 1 1 COUNT 3 {how}")));
        assert_eq!(found, exact);
    }
}

#[test]
fn invalid_links_are_refused() {
    assert!(load(&graph(&[vec![1], vec![0]])).is_ok());
    let invalid: [[&[u64]; 2]; 5] =
        [[&[1], &[]], [&[], &[0]], [&[0], &[]], [&[1, 1], &[0, 0]], [&[2], &[]]];
    for lists in invalid {
        assert!(load(&graph(&lists.map(Vec::from))).is_err(), "{lists:?}");
    }
}

#[test]
fn a_move_in_parts_keeps_the_graph() {
    let mut host = TestHost::unchecked(&[TYPE]);
    (0..1500).for_each(|number| add(&mut host, number, number, "NOQUANT M 6"));
    (0..300).for_each(|number| drop(line(&mut host, &format!("VREM k e{}", number * 3))));
    let parts = parts(value(&host));
    assert!(parts.len() > 4 && parts.iter().all(|part| part.len() < 70_000));
    let mut moved = (TYPE.load_first_part)(&parts[0]).unwrap();
    for part in &parts[1..] {
        validate(&moved);
        moved = load(&saved(&moved)).unwrap();
        (TYPE.load_part)(&mut moved, part).unwrap();
    }
    assert!(saved(&moved) == saved(value(&host)));
    host.check_values();
}

#[test]
fn a_part_that_fails_changes_nothing() {
    let mut host = TestHost::unchecked(&[TYPE]);
    (0..600).for_each(|number| add(&mut host, number, number, "NOQUANT M 4"));
    let parts = parts(value(&host));
    let mut moved = (TYPE.load_first_part)(&parts[0]).unwrap();
    let before = saved(&moved);
    // A last node with a new top level, and the same link twice.
    let mut bad_node = parts[1].clone();
    let texts = [b"bad".to_vec(), Vec::new(), vec![0; 256]].map(|text| Item::Text(text.into()));
    let numbers = [&[2 * 16, 2, 7, 7][..], &[0; 17]].concat().into_iter().map(Item::Unsigned);
    texts.into_iter().chain(numbers).for_each(|item| item.pack(&mut bad_node));
    for part in [bad_node, parts[1][..30_000].to_vec(), parts[1].repeat(2)] {
        assert!((TYPE.load_part)(&mut moved, &part).is_err());
        validate(&moved);
        assert!(saved(&moved) == before);
    }
    parts[1..].iter().for_each(|part| (TYPE.load_part)(&mut moved, part).unwrap());
    assert!(saved(&moved) == saved(value(&host)));
    assert_eq!(digest(&moved), digest(value(&host)));
}

/// Runs commands on a set that has loaded, and checks that it stays valid.
fn exercise(loaded: Module, quantization: &str) {
    let mut host = host_with(loaded);
    let add = format!("VADD k REDUCE 2 VALUES 3 1 2 3 e3 {quantization} M 4");
    let reads = ["VSIM k ELE e0 FILTER .n", "VEMB k e4", "VLINKS k e2 WITHSCORES", "VRANDMEMBER k"];
    for command in reads.into_iter().chain([&*add, "VREM k e0", "VREM k e6", "VREM k e2"]) {
        line(&mut host, command);
        host.keys.values().for_each(validate);
    }
    host.check_values();
}

/// A level, a vector, and links as a layer and any number.
type AnyNode = (u64, [u8; 2], Vec<(u64, usize)>);

/// A part with M 4 whose links are valid, but follow no distances and may leave any node alone.
fn part_with_any_links(nodes: &[AnyNode]) -> Vec<u8> {
    let mut items = Vec::from([2, 0, 1 | 4 << 8, 0].map(Item::Unsigned));
    for (node, (level, vector, links)) in nodes.iter().enumerate() {
        let texts = [format!("e{node}").into_bytes(), Vec::new(), vector.to_vec()];
        items.extend(texts.map(|text| Item::Text(text.into())));
        items.push(Item::Unsigned(2 * level));
        for layer in 0..=*level {
            let is_linked = |&other: &usize| {
                layer <= nodes[other].0
                    && links.iter().any(|it| (it.0, it.1 % node) == (layer, other))
            };
            let earlier: Vec<usize> = (0..node).filter(is_linked).collect();
            items.push(Item::Unsigned(earlier.len() as u64));
            items.extend(earlier.into_iter().map(|other| Item::Unsigned(other as u64)));
        }
        items.push(Item::Unsigned(0x3f80_0000_3f80_0000));
    }
    let mut packed = Vec::new();
    items.into_iter().for_each(|item| item.pack(&mut packed));
    packed
}

fn any_node() -> impl Strategy<Value = AnyNode> {
    let level = prop::sample::select(&[0, 0, 0, 1, 1, 2, 16][..]);
    let vector = prop::array::uniform2(prop::sample::select(&[0, 1, 127, 128, 200][..]));
    let links = prop_oneof![Just(2), Just(30)]
        .prop_flat_map(|most| prop::collection::vec((0..3_u64, 0..100_usize), 0..most));
    (level, vector, links)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn any_graph_stays_valid_and_changes_as_its_saved_copy_does(
        nodes in prop::collection::vec(any_node(), 0..60),
        writes in prop::collection::vec((any::<bool>(), 0..70, -1..2, -1..2), 0..80),
    ) {
        let mut host = host_with((TYPE.load_first_part)(&part_with_any_links(&nodes)).unwrap());
        for (is_removal, number, x, y) in writes {
            let Some(before) = host.keys.get(&b"k"[..]) else { break };
            let mut copy = host_with(load(&saved(before)).unwrap());
            let search = line(&mut host, &format!("VSIM k VALUES 2 {x} {y} COUNT 2 EF 2"));
            prop_assert!(search.starts_with('*'));
            let write = match is_removal {
                true => format!("VREM k e{number}"),
                false => format!("VADD k VALUES 2 {x} {y} e{number} M 4 EF 8"),
            };
            prop_assert_eq!(line(&mut host, &write), line(&mut copy, &write));
            host.keys.values().for_each(validate);
            prop_assert!(host.keys.values().map(saved).eq(copy.keys.values().map(saved)));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_damaged_set_is_refused_or_safe(
        quantization in 0..3_usize,
        is_part: bool,
        place: prop::sample::Index,
        number in prop_oneof![0..20_u64, any::<u64>()],
    ) {
        let mut items = items_of_redis(quantization);
        if is_part {
            let part = Items::of_packed(parts(&load(&items).unwrap()).remove(0));
            items.clear();
            part.for_each(|item| items.push(item.into_owned()));
        }
        match place.get_mut(&mut items) {
            Item::Text(text) => text.to_mut().fill(number as u8),
            item => *item = Item::Unsigned(number),
        }
        let mut packed = Vec::new();
        items.iter().for_each(|item| item.clone().pack(&mut packed));
        if let Ok(loaded) = if is_part { (TYPE.load_first_part)(&packed) } else { load(&items) } {
            exercise(loaded, QUANTIZATIONS[quantization]);
        }
    }
}
