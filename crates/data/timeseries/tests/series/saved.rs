//! Items in RDB, and parts.

use crate::directives::config;
use crate::{TYPES, ask, check, host_after, propagated, series};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{DataType, Item, Progress, STEP_BYTES};

const COMMANDS: &str = "\
    TS.CREATE s RETENTION 900 CHUNK_SIZE 48 DUPLICATE_POLICY max IGNORE 2 0.5 LABELS room hall
    TS.CREATE p CHUNK_SIZE 48 ENCODING UNCOMPRESSED
    TS.CREATE w CHUNK_SIZE 48
    TS.CREATERULE s p AGGREGATION avg 100
    TS.CREATERULE s w AGGREGATION twa 100 5
    TS.MADD s 10 1.5 s 20 1.5 s 35 -2 s 140 0.1 s 150 nan s 260 1e100 s 270 7 s 271 8.25 s 272 3";

/// The items of Redis 8.8 after these commands. Each starts with its kind: an unsigned number,
/// a double, a string, or the hexadecimal start of 48 bytes.
const SOURCE: &str = "ss u900 u48 u2 u272 d3 u9 u5 u0 u2 d0.5 u1 sroom shall \
    u2 sp u100 u0 u4 u200 u1 d1e100 d4 u0 \
    sw u100 u5 u13 u205 u1 d4.7395833333333334e101 u272 d3 u205 u305 u205 u272 u0 u4 u0 \
    u2 u48 u7 u365 u4609434218613702656 u10 u270 u10 u4619567317775286272 u2 u0 \
    x299501f3ffa735f09b9999999999b9ff0bad9999999999190434b245df374c59d29aa4b48eb3be61ca92d624570a \
    u48 u2 u27 u4620833955170484224 u271 u272 u1 u4613937818241073152 u10 u47 x85951105";
const PLAIN: &str = "sp u0 u48 u1 u100 d0.1 u2 u1 u1 ss u0 d0 u0 u0 \
    u1 u0 u2 u48 x0000000000000000555555555555d53f64000000000000009a9999999999b93f";
const WEIGHTED: &str = "sw u0 u48 u2 u105 d1.7604166666666668e99 u2 u1 u1 ss u0 d0 u0 u0 \
    u1 u48 u2 u88 u13829108563142847951 u5 u105 u100 u6091612573516040904 u0 u0 \
    x231bfc0727cb8bab1d63eb";

/// Version 0 has no chunks, and counts their size in samples.
const OLDEST: &str = "so u0 u360 u0 u1 sp u10 u2 u10 d4 d4 s0 u2 u5 d1 u12 d4";

fn items(text: &str) -> Vec<Item<'static>> {
    let item = |(kind, text): (&str, &str)| match kind {
        "u" => Item::Unsigned(text.parse().expect("a number")),
        "d" => Item::Double(text.parse().expect("a double")),
        "s" => Item::Text(text.as_bytes().to_vec().into()),
        _ => {
            let digits = (0..48).map(|at| text.get(2 * at..2 * at + 2).unwrap_or("0"));
            Item::Text(digits.map(|it| u8::from_str_radix(it, 16).expect("a byte")).collect())
        }
    };
    text.split(' ').map(|word| item(word.split_at(1))).collect()
}

fn load(host: &mut TestHost, key: &str, version: u16, items: Vec<Item<'_>>) -> bool {
    let loaded = (TYPES[0].loader.load)(version, items.into_iter().collect());
    loaded.map(|value| host.keys.insert(key.into(), value)).is_ok()
}

#[test]
fn series_are_saved_as_redis_saves_them() {
    let host = host_after(COMMANDS);
    let mut loaded = TestHost::new(TYPES);
    for (key, text) in [("s", SOURCE), ("p", PLAIN), ("w", WEIGHTED)] {
        assert!(load(&mut loaded, key, 9, items(text)));
        for keys in [&host.keys, &loaded.keys] {
            let mut saved = Vec::new();
            keys[key.as_bytes()].value().save_all(&mut |item| saved.push(item.into_owned()));
            assert_eq!(saved, items(text));
        }
    }
    check(&mut loaded, "TS.ADD s 400 1 \n TS.GET p => *2 :200 +2.5E99");
}

#[test]
fn an_old_series_follows_the_directive_for_duplicates() {
    let mut host = TestHost::new(TYPES);
    host.context.config = config("ts-duplicate-policy sum");
    assert!(load(&mut host, "o", 0, items(OLDEST)));
    check(
        &mut host,
        "TS.INFO o ~> +chunkSize :5760 +chunkType +uncompressed +duplicatePolicy nil
        TS.ADD o 5 1
        TS.MADD o 5 1 o 12 1",
    );
    assert_eq!(propagated(&host)[1], "TS.ADD o 12 1 ON_DUPLICATE sum");
    check(&mut host, "TS.RANGE o - + => *2 *2 :5 +3 *2 :12 +5");
}

#[test]
fn a_large_series_is_saved_in_steps_and_moved_in_parts() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("TS.CREATE a CHUNK_SIZE 1048576");
    assert!(series(&host, b"a").expect("a series").allocated() < 500);
    host.line("TS.CREATE b CHUNK_SIZE 1024 ENCODING UNCOMPRESSED");
    for time in 0..20_000 {
        host.line(&format!("TS.MADD a {time} 0.{time} b {time} 1"));
    }
    host.check_values();
    for key in [b"a", b"b"] {
        let mut progress = Progress::default();
        let mut has_more = true;
        while has_more {
            let mut packed = Vec::new();
            has_more = series(&host, key).expect("a series").save(&mut progress, &mut |item| {
                if !matches!(item, Item::Long(_)) {
                    item.pack(&mut packed);
                }
            });
            assert!(packed.len() <= STEP_BYTES + 1024);
        }
    }
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![0..16_u64, 0..400_u64, any::<u64>(), u64::MAX - 1..]
}

fn damage(item: &mut Item<'_>, number: u64) {
    match item {
        Item::Unsigned(old) => *old = number,
        Item::Double(old) => *old = f64::from_bits(number),
        Item::Text(text) if number.is_multiple_of(5) => {
            text.to_mut().truncate(number as usize % 48)
        }
        Item::Text(text) if !text.is_empty() => {
            let at = (number / 8) as usize % text.len();
            text.to_mut()[at] ^= 1 << (number % 8);
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn damaged_items_are_refused_or_make_a_working_series(
        (key, version, text) in prop::sample::select(
            &[("s", 9, SOURCE), ("p", 9, PLAIN), ("w", 9, WEIGHTED), ("s", 0, OLDEST)][..]
        ),
        changes in prop::collection::vec(
            (any::<prop::sample::Index>(), numbers()),
            1..3,
        ),
    ) {
        let mut items = items(text);
        for (index, number) in changes {
            damage(index.get_mut(&mut items), number);
        }
        let mut host = TestHost::new(TYPES);
        for (key, text) in [("s", SOURCE), ("p", PLAIN), ("w", WEIGHTED)] {
            load(&mut host, key, 9, self::items(text));
        }
        if load(&mut host, key, version, items) {
            for command in [
                "TS.INFO # DEBUG",
                "TS.REVRANGE # 3 + LATEST COUNT 9 AGGREGATION twa,var.s 7 BUCKETTIMESTAMP + EMPTY",
                "TS.ADD # 21 2 ON_DUPLICATE sum",
                "TS.MADD s 273 1 s 700 1 s 9223372036854775807 2",
                "TS.INCRBY # 1",
                "TS.DEL # 30 +",
            ] {
                ask(&mut host, &command.replace('#', key));
            }
            host.check_values();
        }
    }
}
