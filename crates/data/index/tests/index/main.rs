//! Tests of definitions, queries and indexes through the crate's public interface.

mod concurrency;
mod definitions;
mod documents;
mod foreign;
mod limits;
mod matching;
mod model;
mod syntax;
mod wide;

use std::sync::Arc;
use tessera_index::{
    Definition, Error, Found, Hit, Index, Order, Query, QueryOptions, Record, Scope, Top, Value,
};
use tessera_json::{Document, Limits};
use tessera_slot::{Slot, SlotSet};

const EVERYTHING: Scope<'static> =
    Scope { slots: &SlotSet::FULL, may_read: None, is_private: false, stop: &|| false };

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

fn define(args: &str) -> Definition {
    Definition::parse(&words(args)).unwrap()
}

fn create(args: &str) -> Index {
    Index::new(b"index", Arc::new(define(args)), 7)
}

fn hash<V: AsRef<[u8]>>(pairs: &[(&str, V)]) -> Record {
    let pairs =
        pairs.iter().map(|(name, value)| (name.as_bytes().to_vec(), value.as_ref().to_vec()));
    Record { value: Value::Hash(pairs.collect()), deadline: None }
}

fn json(text: &str) -> Record {
    let document = Document::parse(text.as_bytes(), &Limits::CLIENT, None).unwrap();
    Record { value: Value::Json(document), deadline: None }
}

fn blob(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn put(index: &Index, key: &str, record: &Record) {
    index.put(key.as_bytes(), Slot::of_key(key.as_bytes()), record);
}

/// Dialect 2, with the origin as `$v`.
fn options() -> QueryOptions {
    let params = vec![(b"v".to_vec(), blob(&[0.0, 0.0]))];
    QueryOptions { dialect: 2, params, ..QueryOptions::default() }
}

fn parse(index: &Index, text: &str, options: &QueryOptions) -> Result<Query, Error> {
    Query::parse(text.as_bytes(), options, index.definition())
}

fn top(order: Order, count: usize) -> Top<'static> {
    Top { order, count, load: &|_| None }
}

fn find(index: &Index, text: &str, options: &QueryOptions, order: Order) -> Found {
    let query = parse(index, text, options).unwrap_or_else(|error| panic!("{text}: {error}"));
    let statistics = index.statistics(&query, &EVERYTHING).unwrap();
    index.find(&query, Some(&statistics), &EVERYTHING, &top(order, usize::MAX)).unwrap()
}

fn key(hit: &Hit) -> String {
    String::from_utf8(hit.key().to_vec()).unwrap()
}

/// The keys, separated by spaces.
fn keys(found: &Found) -> String {
    found.hits.iter().map(key).collect::<Vec<_>>().join(" ")
}

/// Checks the sorted keys that each query finds.
#[track_caller]
fn assert_finds(index: &Index, options: &QueryOptions, cases: &[(&str, &str)]) {
    for (query, expected) in cases {
        assert_eq!(keys(&find(index, query, options, Order::Key)), *expected, "{query}");
    }
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) as usize % end
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}
