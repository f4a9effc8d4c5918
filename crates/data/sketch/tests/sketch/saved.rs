//! Items in RDB, and parts.

use crate::{TYPES, ask, check, items_of, series};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Item, Progress, STEP_BYTES};

/// A value of Redis 8.8: the commands that made it, and the items of its DUMP in hexadecimal.
struct Sample {
    commands: &'static str,
    dump: &'static str,
    /// Commands that work on it.
    uses: &'static str,
}

/// In the order of [`TYPES`].
const SAMPLES: [Sample; 4] = [
    Sample {
        commands: "CF.RESERVE k 4 EXPANSION 2; CF.INSERT k ITEMS a b c d e f g h i j k l m; \
                   CF.DEL k c",
        dump: "02030202020c02010202021402020202050400bbc41002040508cd8506bca9151c4b020805100000\
               0000000000000000000071000000",
        uses: "CF.COUNT k a; CF.DEL k a; CF.INSERT k ITEMS n n n n n n; CF.COMPACT k; CF.INFO k",
    },
    Sample {
        commands: "CMS.INITBYDIM k 4 2; CMS.INCRBY k a 5 b 70000 c 1",
        dump: "02040202028000011176052070110100010000000500000000000000060000007011010000000000\
               00000000",
        uses: "CMS.INCRBY k a 9; CMS.MERGE k 2 k k; CMS.QUERY k b; CMS.INFO k",
    },
    Sample {
        commands: "TOPK.RESERVE k 3 4 2 1; TOPK.INCRBY k ann 5 bob 9",
        dump: "02030204020204000000000000f03f05404038d85c13050000000000000000000000000000000000\
               0000debdd11309000000000000000000000000000000000000000000000000000000debdd1130500\
               000005404800000000000000000000000000000000000000000000000038d85c1303000000d0d2da\
               79a37f00000500000000000000debdd11303000000d8d2da79a37f00000900000000000000050100\
               0504616e6e000504626f6200",
        uses: "TOPK.INCRBY k ann 1 c 99 d 100000 e 500; TOPK.LIST k; TOPK.COUNT k bob; TOPK.INFO k",
    },
    Sample {
        commands: "TDIGEST.CREATE k COMPRESSION 2; TDIGEST.ADD k 3 1 4 1.5 9 2.6 5 3.5 8 9.7",
        dump: "04000000000000004004000000000000f03f04666666666666234002160204020002010400000000\
               0000244004000000000000000004000000000000f03f042222222222220a40040000000000002140\
               04666666666666234004000000000000f03f04000000000000184004000000000000004004000000\
               000000f03f",
        uses: "TDIGEST.QUANTILE k 0.3 1; TDIGEST.RANK k 4; TDIGEST.TRIMMED_MEAN k 0 0.5; \
               TDIGEST.ADD k 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9 1 2; TDIGEST.MERGE k 1 k; \
               TDIGEST.INFO k",
    },
];
const TOP_K: usize = 2;
const TDIGEST: usize = 3;

/// Reads the opcodes and lengths of RDB that the samples have.
fn items_in(hex: &str) -> Vec<Item<'static>> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("two digits");
    let mut bytes = (0..hex.len()).step_by(2).map(byte);
    let mut items = Vec::new();
    while let Some(opcode) = bytes.next() {
        if opcode == 4 {
            let raw = std::array::from_fn(|_| bytes.next().expect("a double"));
            items.push(Item::Double(f64::from_le_bytes(raw)));
            continue;
        }
        let first = bytes.next().expect("a length");
        let further = bytes.by_ref().take([0, 1, 4][usize::from(first >> 6)]);
        let number = further.fold(u64::from(first % 64), |high, low| high << 8 | u64::from(low));
        items.push(match opcode {
            2 => Item::Unsigned(number),
            _ => Item::Text(bytes.by_ref().take(number as usize).collect()),
        });
    }
    items
}

/// A host with the value in the key `k`.
fn load(of_type: usize, items: Vec<Item<'_>>) -> Result<TestHost, &'static str> {
    let value = (TYPES[of_type].loader.load)(0, items.into_iter().collect())?;
    let mut host = TestHost::new(TYPES);
    host.keys.insert(b"k".into(), value);
    Ok(host)
}

fn replies(host: &mut TestHost, commands: &str) -> Vec<String> {
    commands.split(';').map(|command| ask(host, command)).collect()
}

fn built(sample: &Sample) -> TestHost {
    let mut host = TestHost::new(TYPES);
    replies(&mut host, sample.commands);
    host
}

#[test]
fn the_same_commands_give_the_tables_of_redis() {
    for (of_type, sample) in SAMPLES.iter().enumerate().take(TOP_K) {
        assert_eq!(items_of(&built(sample)), items_in(sample.dump));
        let loaded = load(of_type, items_in(sample.dump)).expect("it is valid");
        assert_eq!(items_of(&loaded), items_in(sample.dump));
    }
}

#[test]
fn a_top_k_sketch_of_redis_differs_only_in_its_pointers_and_the_draws() {
    let sample = &SAMPLES[TOP_K];
    let mut expected = items_in(sample.dump);
    let mut loaded = load(TOP_K, expected.clone()).expect("it is valid");
    check(&mut loaded, "TOPK.LIST k WITHCOUNT => *4 bob :9 ann :5 \n TOPK.QUERY k ann => *1 :1");
    let Item::Text(entries) = &mut expected[5] else { panic!("the heap is a text") };
    entries.to_mut().chunks_mut(24).for_each(|entry| entry[8..16].fill(0));
    assert_eq!(items_of(&loaded), expected);
    let built = items_of(&built(sample));
    assert_eq!([&built[..5], &built[6..]], [&expected[..5], &expected[6..]]);
}

#[test]
fn a_digest_answers_as_in_redis() {
    let sample = &SAMPLES[TDIGEST];
    let loaded = load(TDIGEST, items_in(sample.dump)).expect("it is valid");
    assert_eq!(items_of(&loaded), items_in(sample.dump));
    for mut host in [loaded, built(sample)] {
        check(
            &mut host,
            "TDIGEST.QUANTILE k 0 0.25 0.5 0.9 1 => *5 1 2.1333333333333333 4.575 9.7 9.7
             TDIGEST.CDF k 1 2 5 9.7 => *4 0.05 0.23235294117647057 0.532484076433121 0.95
             TDIGEST.RANK k 0 1 4 9.7 10 => *5 :-1 :0 :5 :9 :10
             TDIGEST.REVRANK k 0 1 4 9.7 10 => *5 :10 :9 :5 :0 :-1
             TDIGEST.BYRANK k 0 3 9 10 => *4 1 2.511111111111111 9.7 inf
             TDIGEST.BYREVRANK k 0 3 9 10 => *4 9.7 5.883333333333333 1 -inf
             TDIGEST.TRIMMED_MEAN k 0.1 0.6 => 3.2666666666666666",
        );
    }
}

#[test]
fn the_single_observation_that_redis_does_not_save_is_recovered() {
    let dump = "0400000000000059400400000000000045400400000000000045400242620200020102000400000000\
                0000000004000000000000f03f";
    let mut host = load(TDIGEST, items_in(dump)).expect("it is valid");
    check(&mut host, "TDIGEST.QUANTILE k 0.5 => *1 42");
}

#[test]
fn large_values_are_saved_in_steps_and_moved_in_parts() {
    let mut host = TestHost::unchecked(TYPES);
    let items = series("i", 0..10_000);
    for command in [
        "CF.RESERVE cuckoo 300000 BUCKETSIZE 3 EXPANSION 2".to_owned(),
        format!("CF.INSERT cuckoo ITEMS a a a a a a a {items}"),
        "CMS.INITBYDIM cms 100000 3".to_owned(),
        format!("CMS.INCRBY cms {}", series("", 0..10_000)),
        "TOPK.RESERVE topk 9000 20000 2 0.9".to_owned(),
        format!("TOPK.ADD topk {items} {}", "x".repeat(3 * STEP_BYTES)),
        "TDIGEST.CREATE tdigest COMPRESSION 5000".to_owned(),
        format!("TDIGEST.ADD tdigest {}{}", series("", 0..9000), series("", 4000..5000)),
    ] {
        assert!(!host.line(&command).starts_with('-'));
    }
    host.check_values();
    for value in host.keys.values() {
        let mut progress = Progress::default();
        let mut has_more = true;
        while has_more {
            let mut packed = Vec::new();
            has_more = value.value().save(&mut progress, &mut |item| {
                if !matches!(item, Item::Long(_)) {
                    item.pack(&mut packed);
                }
            });
            assert!(packed.len() <= STEP_BYTES);
        }
        let parts = value.value().rebuild(b"k").expect("it has parts");
        let long_parts = parts.filter(|words| words[4].len() > 2 * STEP_BYTES).count();
        assert_eq!(long_parts, usize::from(value.value().type_name() == "TopK-TYPE"));
    }
}

#[test]
fn unused_pages_do_not_move() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("CF.INSERT k CAPACITY 200000000 ITEMS a b c");
    let parts = host.keys[&b"k"[..]].value().rebuild(b"k").expect("it has parts");
    assert!(parts.map(|words| words[4].len()).sum::<usize>() < STEP_BYTES);
}

#[test]
fn a_batch_asks_for_the_unused_pages_that_it_will_write() {
    let items = series("", 0..3000);
    for (create, add) in [
        ("CF.RESERVE k 4000000", "CF.INSERT k ITEMS"),
        ("CMS.INITBYDIM k 300000 3", "CMS.INCRBY k"),
        ("TOPK.RESERVE k 5 200000 3 0.9", "TOPK.ADD k"),
        ("TOPK.RESERVE k 5 200000 3 0.9", "TOPK.INCRBY k"),
    ] {
        let mut host = TestHost::unchecked(TYPES);
        host.line(create);
        let mut is_refused = |limit| {
            host.context.growth_limit = limit;
            ask(&mut host, &format!("{add} {items}")) == "-OOM"
        };
        assert_eq!([Some(1 << 20), None, Some(1 << 20)].map(&mut is_refused), [true, false, false]);
    }
}

#[test]
fn items_that_make_no_valid_value_are_refused() {
    let text = |bytes: &'static [u8]| Item::Text(bytes.into());
    let cases = [
        (0, 0, Item::Unsigned(0)),
        (0, 0, Item::Unsigned(u64::MAX)),
        (0, 1, Item::Unsigned(3)),
        (0, 4, Item::Unsigned(0)),
        (0, 5, Item::Unsigned(65_536)),
        (0, 6, Item::Unsigned(0)),
        (0, 6, Item::Unsigned(3)),
        (0, 9, Item::Unsigned(2)),
        (0, 8, text(b"abc")),
        (1, 0, Item::Unsigned(0)),
        (1, 0, Item::Unsigned(1 << 62 | 4)),
        (1, 3, text(b"")),
        (TOP_K, 0, Item::Unsigned(1 << 26)),
        (TOP_K, 3, Item::Double(f64::NAN)),
        (TOP_K, 7, text(b"ann")),
        (TDIGEST, 0, Item::Double(f64::NAN)),
        (TDIGEST, 0, Item::Double(1e18)),
        (TDIGEST, 4, Item::Signed(-1)),
        (TDIGEST, 9, Item::Double(f64::INFINITY)),
        (TDIGEST, 13, Item::Double(-1.0)),
        (TDIGEST, 13, Item::Double(1e19)),
    ];
    for (of_type, position, item) in cases {
        let mut items = items_in(SAMPLES[of_type].dump);
        items[position] = item;
        assert!(load(of_type, items).is_err(), "{of_type} {position}");
    }
}

/// Changes an item, but not its kind.
fn damage(item: &mut Item<'_>, number: u64) {
    const DOUBLES: [f64; 9] = [0.0, -0.0, 0.5, -1.0, 1e-320, 9e18, f64::MAX, f64::MIN, f64::NAN];
    match item {
        Item::Double(old) => *old = *DOUBLES.get(number as usize).unwrap_or(&(number as f64)),
        Item::Text(text) => {
            let at = (number >> 8) as usize % text.len();
            text.to_mut()[at] = number as u8;
        }
        _ => *item = Item::Unsigned(number),
    }
}

fn damages() -> impl Strategy<Value = Vec<(usize, u64)>> {
    let numbers = prop_oneof![0..10_u64, 0..70_000_u64, Just(u64::MAX), any::<u64>()];
    prop::collection::vec((0..1000_usize, numbers), 1..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_damaged_value_is_refused_or_works(of_type in 0..4_usize, damages in damages()) {
        let mut items = items_in(SAMPLES[of_type].dump);
        for (position, number) in damages {
            let position = position % items.len();
            damage(&mut items[position], number);
        }
        if let Ok(mut host) = load(of_type, items) {
            replies(&mut host, SAMPLES[of_type].uses);
            host.check_values();
        }
    }

    #[test]
    fn damaged_parts_are_refused_or_work(of_type in 0..4_usize, damages in damages()) {
        let source = built(&SAMPLES[of_type]);
        let commands = source.keys[&b"k"[..]].value().rebuild(b"k").expect("it has parts");
        let mut parts: Vec<_> = commands.map(|mut words| words.remove(4)).collect();
        for (position, number) in damages {
            let count = parts.len();
            let part = &mut parts[position % count];
            let position = position / count % part.len();
            part[position] = number as u8;
        }
        let Ok(mut value) = (TYPES[of_type].load_first_part)(&parts[0]) else { return Ok(()) };
        for part in &parts[1..] {
            // A refused part leaves the value as it was.
            let _ = (TYPES[of_type].load_part)(&mut value, part);
        }
        let mut host = TestHost::unchecked(TYPES);
        host.keys.insert(b"k".into(), value);
        replies(&mut host, SAMPLES[of_type].uses);
    }
}
