//! The chunks of a saved vector graph.

use std::sync::LazyLock;

use crate::Vary;
use tessera_vector::{Algorithm, Element, Metric, Options, QueryInput, VectorIndex};

const COUNT: u8 = 24;
const OPTIONS: Options = Options {
    dimension: 2,
    element: Element::U8,
    metric: Metric::L2,
    algorithm: Algorithm::Hnsw { m: 4, ef_construction: 8, ef_runtime: 10, epsilon: 0.01 },
};

fn vector(id: u8) -> [u8; 2] {
    [id.wrapping_mul(37), id.wrapping_mul(101)]
}

fn fill(index: &VectorIndex) {
    for id in 0..COUNT {
        index.set(id.into(), &vector(id)).expect("the vector is valid");
    }
}

fn settle(index: &VectorIndex) {
    index.validate();
    while index.work() {}
    index.validate();
    assert_eq!(index.unlinked(), 0);
}

/// Chunks of two graphs of the same vectors, which disagree about their levels and links.
static VALID: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    [1, 2].map(|seed| {
        let index = VectorIndex::new(OPTIONS, seed);
        fill(&index);
        settle(&index);
        index.save(0).expect("the graph has nodes").0
    })
});

/// Whatever chunks are accepted, the graph is valid, loses no vector, and can be taken apart.
pub fn vector_graphs(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let index = VectorIndex::new(OPTIONS, 3);
    for _ in 0..=vary.below(3) {
        let chunk = vary.input(&*VALID);
        assert!(index.restore(&chunk).is_ok() || !VALID.contains(&chunk));
    }
    fill(&index);
    index.finish_restoring();
    settle(&index);

    for id in 0..COUNT {
        let search = QueryInput { query: &vector(id), filter: None, stop: &|| false };
        assert_eq!(index.nearest(search, 1, None), Ok(vec![(id.into(), 0.0)]));
        index.remove(id.into());
        index.work();
    }
    settle(&index);
    assert!(index.is_empty());
}
