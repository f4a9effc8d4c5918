//! Random commands against a map from times to values.

use crate::{TYPES, ask};
use proptest::num::f64::NORMAL;
use proptest::prelude::*;
use std::collections::BTreeMap;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

type Model = BTreeMap<u64, f64>;

const AGGREGATORS: [&str; 6] = ["sum", "min", "count", "countall", "first", "last"];

/// The rows of a range in RESP3, with NaN as `None` so that they can be compared.
fn rows(host: &mut TestHost, command: &str) -> Vec<(u64, Option<f64>)> {
    let reply = ask(host, command);
    let words: Vec<_> = reply.split(' ').skip(1).map(|word| &word[1..]).collect();
    let row = |words: &[&str]| Some((words[1].parse().ok()?, words[2].parse().ok()?));
    comparable(words.chunks(3).map(|words| row(words).expect("a row")))
}

fn comparable(rows: impl IntoIterator<Item = (u64, f64)>) -> Vec<(u64, Option<f64>)> {
    rows.into_iter().map(|(time, value)| (time, Some(value).filter(|it| !it.is_nan()))).collect()
}

fn aggregated(model: &Model, aggregator: &str, duration: u64, alignment: u64) -> Model {
    let mut buckets = BTreeMap::<u64, Vec<f64>>::new();
    for (&time, &value) in model.iter().filter(|it| aggregator == "countall" || !it.1.is_nan()) {
        let offset = (time as i64 - alignment as i64).rem_euclid(duration as i64);
        buckets.entry(time.saturating_sub(offset as u64)).or_default().push(value);
    }
    let value = |values: &[f64]| match aggregator {
        "sum" => values.iter().sum(),
        "min" => values.iter().copied().fold(f64::MAX, f64::min),
        "first" => values[0],
        "last" => values[values.len() - 1],
        _ => values.len() as f64,
    };
    buckets.into_iter().map(|(start, values)| (start, value(&values))).collect()
}

fn add(host: &mut TestHost, model: &mut Model, time: u64, value: f64) {
    assert_eq!(ask(host, &format!("TS.ADD a {time} {value:e}")), format!(":{time}"));
    let old = model.entry(time).or_insert(value);
    *old = if value.is_nan() { *old } else { value };
}

fn delete(host: &mut TestHost, model: &mut Model, from: u64, to: u64) {
    let before = model.len();
    model.retain(|time, _| !(from..=to).contains(time));
    assert_eq!(ask(host, &format!("TS.DEL a {from} {to}")), format!(":{}", before - model.len()));
}

fn create(mut host: TestHost, is_compressed: bool) -> TestHost {
    let encoding = if is_compressed { "COMPRESSED" } else { "UNCOMPRESSED" };
    host.context.reply.protocol = Protocol::Resp3;
    host.line(&format!("TS.CREATE a CHUNK_SIZE 48 DUPLICATE_POLICY last ENCODING {encoding}"));
    host
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_times_and_values_come_back(
        is_compressed: bool,
        samples in prop::collection::vec((any::<u64>(), 1..64, NORMAL, 0..52), 0..50),
    ) {
        let mut host = create(TestHost::new(TYPES), is_compressed);
        let mut model = Model::new();
        for (time, shift, value, zeros) in samples {
            let value = f64::from_bits(value.to_bits() >> zeros << zeros);
            add(&mut host, &mut model, time >> shift, value);
        }
        prop_assert_eq!(rows(&mut host, "TS.RANGE a - +"), comparable(model));
        host.check_values();
    }

    #[test]
    fn empty_buckets_lie_between_values_in_any_range_and_direction(
        aggregator in prop::sample::select(&["count", "first", "last"][..]),
        samples in prop::collection::btree_map(0..200_u64, 0..12_u8, 0..20),
        (from, len, lowest) in (0..20_u64, 1..20_u64, 0..4_u8),
    ) {
        let mut host = create(TestHost::new(TYPES), true);
        let mut model = Model::new();
        for (time, value) in samples {
            add(&mut host, &mut model, time, value.into());
        }
        model.retain(|_, value| *value >= lowest.into());
        let full = aggregated(&model, aggregator, 10, 0);
        let bucket = |start: u64| {
            let before = model.range(..start).next_back().filter(|_| aggregator == "last");
            let empty = if aggregator == "count" { 0.0 } else { f64::NAN };
            let is_between = full.range(..=start).count() > 0 && full.range(start..).count() > 0;
            let value = full.get(&start).or(before.map(|it| it.1)).copied().unwrap_or(empty);
            is_between.then_some((start, value))
        };
        let (from, to) = (from * 10, (from + len) * 10 - 1);
        let mut expected = comparable((from..to).step_by(10).filter_map(bucket));
        let range = format!("{from} {to} FILTER_BY_VALUE {lowest} 99 AGGREGATION {aggregator} 10");
        prop_assert_eq!(&rows(&mut host, &format!("TS.RANGE a {range} EMPTY")), &expected);
        expected.reverse();
        prop_assert_eq!(&rows(&mut host, &format!("TS.REVRANGE a {range} EMPTY")), &expected);
    }

    #[test]
    fn a_destination_is_the_aggregate_of_its_source(
        is_compressed: bool,
        aggregator in prop::sample::select(&AGGREGATORS[..]),
        (duration, alignment) in (1..40_u64, 0..50_u64),
        steps in prop::collection::vec((0..8, 0..150_u64, 0..60_u64), 0..50),
    ) {
        let mut host = create(TestHost::new(TYPES), is_compressed);
        host.line("TS.CREATE b CHUNK_SIZE 48");
        host.line(&format!("TS.CREATERULE a b AGGREGATION {aggregator} {duration} {alignment}"));
        let range = format!("TS.RANGE a - + ALIGN {alignment} AGGREGATION {aggregator} {duration}");
        let mut model = Model::new();
        for (kind, time, number) in steps {
            let last = model.keys().next_back().copied().unwrap_or(0);
            match kind {
                0 => delete(&mut host, &mut model, time, time + number),
                1 => add(&mut host, &mut model, time, f64::NAN),
                2 | 3 => add(&mut host, &mut model, time, number as f64),
                _ => add(&mut host, &mut model, last + time % 9, number as f64),
            }
            let expected = comparable(aggregated(&model, aggregator, duration, alignment));
            prop_assert_eq!(&rows(&mut host, &range), &expected);
            prop_assert_eq!(&rows(&mut host, "TS.RANGE b - + LATEST"), &expected);
        }
        host.check_values();
    }
}

#[test]
fn many_pages_of_chunks_follow_the_model_and_leave_clones_alone() {
    for is_compressed in [false, true] {
        let mut host = create(TestHost::unchecked(TYPES), is_compressed);
        let mut model = Model::new();
        let mut clones = Vec::new();
        for step in 0..6000_u64 {
            let time = if step < 1500 { step * 8 } else { step * 7919 % 12_007 };
            add(&mut host, &mut model, time, 1.0 / (step + 1) as f64);
            if step % 500 == 499 {
                clones.push((host.keys.clone(), model.clone()));
                delete(&mut host, &mut model, time / 2, time / 2 + step % 3500);
            }
        }
        host.check_values();
        delete(&mut host, &mut model, 0, 20_000);
        assert!(ask(&mut host, "TS.INFO a").contains("+chunkCount :1 "));
        for (keys, model) in clones {
            host.keys = keys;
            let expected = model.range(777..=9999).rev().map(|(&time, &value)| (time, value));
            assert_eq!(rows(&mut host, "TS.REVRANGE a 777 9999"), comparable(expected));
            assert_eq!(rows(&mut host, "TS.RANGE a - +"), comparable(model));
        }
    }
}
