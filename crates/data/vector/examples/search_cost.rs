//! Measures an HNSW index without a server: inserts, and recall against queries per second, when
//! it is new, after every vector has been replaced, and after most have been removed.
//!
//! ```text
//! cargo run --release -p tessera-vector --example search_cost -- EMBEDDINGS.npy [DIMENSION]
//! ```
//!
//! `bench/vectors/embed.py` writes such a file. Its last 1,000 vectors are the queries.

use std::time::Instant;

use tessera_vector::{Algorithm, Element, Metric, Options, QueryInput, VectorIndex};

const QUERIES: usize = 1000;
const K: usize = 10;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let file = std::fs::read(arguments.next().expect("a file is named")).expect("it can be read");
    let dimension = arguments.next().map_or(384, |text| text.parse().expect("it is a number"));
    let header = 10 + usize::from(u16::from_le_bytes([file[8], file[9]]));
    let all: Vec<&[u8]> = file[header..].chunks(4 * dimension).collect();
    let (vectors, queries) = all.split_at(all.len() - QUERIES);

    let algorithm = Algorithm::Hnsw { m: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 };
    let options = Options { dimension, element: Element::F32, metric: Metric::Cosine, algorithm };
    let index = VectorIndex::new(options, 1);
    let set = |id: usize, vector| index.set(id as u32, vector).expect("the vector is valid");

    change(&index, "inserts", vectors.len(), &|id| set(id, vectors[id]));
    search(&index, queries);
    // Another number in the last place makes another vector, in the same distribution.
    let changed: Vec<Vec<u8>> = vectors.iter().map(|v| [&[!v[0]], &v[1..]].concat()).collect();
    change(&index, "replacements", vectors.len(), &|id| set(id, &changed[changed.len() - 1 - id]));
    search(&index, queries);
    change(&index, "removals", vectors.len() / 10 * 9, &|n| index.remove((n + n / 9) as u32));
    search(&index, queries);
}

fn change(index: &VectorIndex, name: &str, count: usize, change_one: &dyn Fn(usize)) {
    let start = Instant::now();
    for number in 0..count {
        change_one(number);
        while index.work() {}
    }
    let rate = count as f64 / start.elapsed().as_secs_f64();
    println!("{rate:.0} {name}/s, then {} bytes a vector", index.memory() / index.len());
}

fn search(index: &VectorIndex, queries: &[&[u8]]) {
    let run = |ef| {
        let start = Instant::now();
        let nearest =
            |query| index.nearest(QueryInput { query, filter: None, stop: &|| false }, K, ef);
        let hits: Vec<_> = queries.iter().flat_map(|query| nearest(query)).collect();
        (hits, queries.len() as f64 / start.elapsed().as_secs_f64())
    };
    let (exact, rate) = run(Some(usize::MAX));
    println!("  scan: {rate:.0} queries/s");
    for ef in [10, 20, 30, 40, 80] {
        let (hits, rate) = run(Some(ef));
        let mut correct = 0;
        for (hits, exact) in hits.iter().zip(&exact) {
            correct += hits.iter().take(K).filter(|hit| exact.contains(hit)).count();
        }
        let recall = correct as f64 / (K * queries.len()) as f64;
        println!("  ef {ef}: recall {recall:.3}, {:.0} queries/s", rate.max(run(Some(ef)).1));
    }
}
