//! Measures one index on one thread: writes, memory and queries.
//!
//! `cargo run --release -p tessera-index --example scale -- 1000000`

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tessera_index::{Definition, Index, Order, Query, QueryOptions, Record, Scope, Top, Value};
use tessera_slot::{Slot, SlotSet};

const SCHEMA: &str = "SCHEMA body TEXT id TAG color TAG price NUMERIC place GEO";

/// 20 words from 100,000 with Zipf's frequencies, a unique tag, one of 10 tags, a number, a point.
fn document(number: u64) -> Record {
    let mut state = number;
    let mut random = || {
        state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
        (state >> 11) as f64 / (1u64 << 53) as f64
    };
    let body: String = (0..20).map(|_| format!("w{}x ", 1e5f64.powf(random()) as u32)).collect();
    let pairs = [
        ("body", body),
        ("id", format!("id{number}")),
        ("color", format!("c{}", number % 10)),
        ("price", format!("{:.2}", random() * 1e4)),
        ("place", format!("{:.5},{:.5}", random() * 40.0, 30.0 + random() * 30.0)),
    ];
    let pairs = pairs.map(|(name, value)| (name.into(), value.into_bytes()));
    Record { value: Value::Hash(pairs.into()), deadline: None }
}

/// Prints the best time of several, and the longest step between polls of `stop`. No lock is held
/// for longer than a step.
fn measure(index: &Index, text: &str, order: Order, count: usize) {
    let options = QueryOptions { dialect: 2, ..QueryOptions::default() };
    let start = Instant::now();
    let mut best = Duration::MAX;
    let mut best_step = Duration::MAX;
    let mut total = 0;
    for _ in (0..).take_while(|&round| round < 3 || start.elapsed().as_millis() < 100) {
        let start = Instant::now();
        let polled = Cell::new(start);
        let step = Cell::new(Duration::ZERO);
        let stop = || {
            step.set(step.get().max(polled.replace(Instant::now()).elapsed()));
            false
        };
        let scope = Scope { slots: &SlotSet::FULL, may_read: None, stop: &stop };
        let query = Query::parse(text.as_bytes(), &options, index.definition()).unwrap();
        let statistics = (order == Order::Score).then(|| index.statistics(&query, &scope).unwrap());
        let top = Top { order, count, load: &|_| None };
        total = index.find(&query, statistics.as_ref(), &scope, &top).unwrap().total;
        stop();
        best = best.min(start.elapsed());
        best_step = best_step.min(step.get());
    }
    println!(
        "{best:>8.1?} in steps of {best_step:>8.1?} {total:>8} hits  {text}  (first {count} by {order:?})"
    );
}

fn main() {
    let count: u64 = std::env::args().nth(1).map_or(100_000, |count| count.parse().unwrap());
    let definition = Definition::parse(&SCHEMA.split(' ').collect::<Vec<_>>()).unwrap();
    let index = Index::new(b"scale", Arc::new(definition), 1);
    let key = |number: u64| format!("doc:{number}").into_bytes();
    let mut writing = Duration::ZERO;
    for number in 0..count {
        let record = document(number);
        let key = key(number);
        let start = Instant::now();
        index.put(&key, Slot::of_key(&key), &record);
        writing += start.elapsed();
    }
    println!(
        "{:.1?} and {} bytes a document",
        writing / count as u32,
        index.memory() as u64 / count
    );
    for text in [
        "@id:{id77}",
        "@id:{id77} @color:{c7} @price:[0 +inf] w1x",
        "@price:[5 6]",
        "@place:[20 45 10 km]",
        "w50000x",
        "w500x w600x",
        "\"w20x w30x\"",
        "w5000*",
        "%w50000x%",
        "@id:{*7777*}",
        "w1x",
        "*",
    ] {
        measure(&index, text, Order::Score, 10);
    }
    measure(&index, "@color:{c7}", Order::Field { field: 3, descending: true }, 10);
    measure(&index, "@price:[0 5000] -@color:{c7}", Order::Key, 0);
    let start = Instant::now();
    (0..count).for_each(|number| index.remove(&key(number)));
    println!("{:.1?} a removal, {} bytes left", start.elapsed() / count as u32, index.memory());
}
