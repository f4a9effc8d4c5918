//! Indexes, through the crate's interface. One program, with a file for each subject.

mod concurrency;
mod distances;
mod memory;
mod model;
mod recall;
mod saved;

use std::collections::BTreeMap;

use tessera_vector::{Algorithm, Element, Filter, Metric, Options, QueryInput, VectorIndex};

const METRICS: [Metric; 3] = [Metric::L2, Metric::Ip, Metric::Cosine];
const ELEMENTS: [Element; 6] =
    [Element::F32, Element::F64, Element::F16, Element::BF16, Element::I8, Element::U8];

fn hnsw(dimension: usize, metric: Metric) -> Options {
    let algorithm = Algorithm::Hnsw { m: 12, ef_construction: 60, ef_runtime: 40, epsilon: 0.01 };
    Options { dimension, element: Element::F32, metric, algorithm }
}

fn bytes(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn search<'a>(query: &'a [u8], filter: Option<&'a dyn Filter>) -> QueryInput<'a> {
    QueryInput { query, filter, stop: &|| false }
}

fn settle(index: &VectorIndex) {
    while index.work() {}
    index.validate();
    assert_eq!(index.unlinked(), 0);
}

/// A filter of the ids in a sorted list.
struct Only(Vec<u32>);

impl Filter for Only {
    fn contains(&self, id: u32) -> bool {
        self.0.binary_search(&id).is_ok()
    }

    fn count(&self) -> usize {
        self.0.len()
    }

    fn ids(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        Box::new(self.0.iter().copied())
    }
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u32) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (((mixed >> 32) * u64::from(end)) >> 32) as u32
    }

    /// A number from -1 to 1.
    fn number(&mut self) -> f32 {
        self.below(1 << 24) as f32 / (1 << 23) as f32 - 1.0
    }

    fn numbers(&mut self, count: usize) -> Vec<f32> {
        (0..count).map(|_| self.number()).collect()
    }

    fn vector(&mut self, dimension: usize) -> Vec<u8> {
        bytes(&self.numbers(dimension))
    }
}

/// An index, and a flat one with the same vectors that gives the right answers.
struct Checked {
    index: VectorIndex,
    flat: VectorIndex,
    vectors: BTreeMap<u32, Vec<u8>>,
}

impl Checked {
    fn new(options: Options) -> Self {
        let flat = VectorIndex::new(Options { algorithm: Algorithm::Flat, ..options }, 1);
        Checked { index: VectorIndex::new(options, 1), flat, vectors: BTreeMap::new() }
    }

    fn filled(options: Options, count: u32, mut vector: impl FnMut() -> Vec<u8>) -> Self {
        let mut checked = Checked::new(options);
        for id in 0..count {
            checked.set(id, vector());
        }
        settle(&checked.index);
        checked
    }

    fn set(&mut self, id: u32, vectors: Vec<u8>) {
        self.index.set(id, &vectors).unwrap();
        self.flat.set(id, &vectors).unwrap();
        self.vectors.insert(id, vectors);
    }

    fn remove(&mut self, id: u32) {
        self.index.remove(id);
        self.flat.remove(id);
        self.vectors.remove(&id);
    }

    /// The share of the 10 nearest that 100 queries find.
    fn recall(&self, filter: Option<&dyn Filter>, mut query: impl FnMut() -> Vec<u8>) -> f64 {
        let mut correct = 0;
        for _ in 0..100 {
            let query = query();
            let exact = self.flat.nearest(search(&query, filter), 10, None).unwrap();
            let found = self.index.nearest(search(&query, filter), 10, None).unwrap();
            correct += found[..10].iter().filter(|hit| exact.contains(hit)).count();
        }
        correct as f64 / 1000.0
    }
}
