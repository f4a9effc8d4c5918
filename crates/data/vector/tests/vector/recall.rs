//! Walks find what a scan finds: in awkward data, under filters, and after many changes.

use super::*;

const DIMENSION: usize = 16;

type Distribution = fn(&mut Random) -> Vec<f32>;

fn scaled(random: &mut Random, scale: f32, offset: f32) -> Vec<f32> {
    (0..DIMENSION).map(|_| random.number() * scale + offset).collect()
}

fn uniform(random: &mut Random) -> Vec<f32> {
    random.numbers(DIMENSION)
}

fn clustered(random: &mut Random, clusters: u32, spread: f32) -> Vec<f32> {
    let center = uniform(&mut Random(random.below(clusters).into()));
    center.iter().map(|c| c + random.number() * spread).collect()
}

fn any_length(random: &mut Random) -> Vec<f32> {
    let scale = 10f32.powf(random.number());
    scaled(random, scale, 0.0)
}

fn mostly_one_vector(random: &mut Random) -> Vec<f32> {
    if random.below(3) == 0 { uniform(random) } else { vec![0.01; DIMENSION] }
}

fn one_large_component(random: &mut Random) -> Vec<f32> {
    [&[300.0], &uniform(random)[1..]].concat()
}

#[test]
fn recall_holds_in_awkward_data() {
    let cases: [(&str, Distribution, Option<Distribution>); 11] = [
        ("uniform", uniform, None),
        ("two dimensions", |random| random.numbers(2), None),
        ("large offset", |random| scaled(random, 1.0, 1000.0), None),
        ("one large component", one_large_component, None),
        ("tiny", |random| scaled(random, 0.01, 0.0), None),
        ("huge", |random| scaled(random, 1e12, 0.0), None),
        ("any length", any_length, None),
        ("clusters", |random| clustered(random, 30, 0.05), None),
        ("tight clusters", |random| clustered(random, 5, 0.002), None),
        ("far from tight clusters", |random| clustered(random, 5, 0.002), Some(uniform)),
        ("duplicates", mostly_one_vector, Some(uniform)),
    ];
    let mut failures = Vec::new();
    for (name, data, queries) in cases {
        for metric in METRICS {
            let mut random = Random(100);
            let options = hnsw(data(&mut random).len(), metric);
            let checked = Checked::filled(options, 3000, || bytes(&data(&mut random)));
            let recall = checked.recall(None, || bytes(&queries.unwrap_or(data)(&mut random)));
            println!("{name}, {metric:?}: {recall}");
            failures.extend((recall < 0.93).then_some((name, metric, recall)));
        }
    }
    assert_eq!(failures, []);
}

#[test]
fn recall_holds_under_filters_of_any_selectivity() {
    let mut random = Random(1);
    let checked = Checked::filled(hnsw(DIMENSION, Metric::L2), 12_000, || random.vector(DIMENSION));
    for every in [1, 2, 4, 10, 100, 1000] {
        let only = Only((0..12_000).step_by(every).collect());
        let recall = checked.recall(Some(&only), || random.vector(DIMENSION));
        assert!(recall >= 0.97, "every {every}: {recall}");
    }

    // The filter admits only vectors on the side away from the queries.
    let negative = checked.vectors.iter().filter(|(_, vector)| vector[3] >= 0x80);
    let only = Only(negative.map(|(&id, _)| id).collect());
    let recall =
        checked.recall(Some(&only), || bytes(&[&[3.0], &uniform(&mut random)[1..]].concat()));
    assert!(recall >= 0.97, "{recall}");
}

#[test]
fn recall_holds_after_every_vector_has_been_replaced_twice() {
    let distributions: [Distribution; 2] = [uniform, |random| clustered(random, 30, 0.05)];
    for data in distributions {
        let mut random = Random(100);
        let mut vector = || bytes(&data(&mut random));
        let mut checked = Checked::filled(hnsw(DIMENSION, Metric::L2), 4000, &mut vector);
        for id in (0..4000).chain(0..4000) {
            checked.set(id, vector());
            while checked.index.work() {}
        }
        settle(&checked.index);
        let recall = checked.recall(None, vector);
        assert!(recall >= 0.98, "{recall}");
    }
}

#[test]
fn recall_holds_before_and_after_the_repair_of_many_removals() {
    let mut random = Random(1);
    let options = hnsw(DIMENSION, Metric::Cosine);
    let mut checked = Checked::filled(options, 15_000, || random.vector(DIMENSION));
    (0..7000).for_each(|id| checked.remove(id));
    assert!(checked.recall(None, || random.vector(DIMENSION)) >= 0.97);

    (7000..13_500).for_each(|id| checked.remove(id));
    settle(&checked.index);
    let recall = checked.recall(None, || random.vector(DIMENSION));
    assert!(recall >= 0.97, "{recall}");
}

#[test]
fn a_vector_is_found_before_it_is_linked() {
    let mut random = Random(1);
    let mut checked = Checked::filled(hnsw(8, Metric::L2), 2000, || random.vector(8));
    for id in 1900..2100 {
        let vector = random.vector(8);
        checked.set(id, vector.clone());
        assert_eq!(checked.index.nearest(search(&vector, None), 1, None), Ok(vec![(id, 0.0)]));
    }
    assert_eq!(checked.index.unlinked(), 200);
}

#[test]
fn an_id_with_many_vectors_counts_once_with_its_nearest() {
    let mut random = Random(100);
    // The vectors of one id lie together, so the first candidates belong to few ids.
    let checked = Checked::filled(hnsw(DIMENSION, Metric::L2), 1500, || {
        let center = uniform(&mut random);
        let near = (0..8 * DIMENSION).map(|at| center[at % DIMENSION] + random.number() / 10.0);
        bytes(&near.collect::<Vec<f32>>())
    });
    let recall = checked.recall(None, || random.vector(DIMENSION));
    assert!(recall >= 0.9, "{recall}");
}

#[test]
fn all_ids_with_the_same_vector_tie() {
    let mut random = Random(1);
    let mut checked = Checked::filled(hnsw(8, Metric::L2), 2000, || random.vector(8));
    let common = random.vector(8);
    for id in 2000..12_000 {
        checked.set(id, common.clone());
    }
    for id in (0..12_000).step_by(3) {
        checked.remove(id);
    }
    settle(&checked.index);
    let ties: Vec<_> = (2000..12_000).filter(|id| id % 3 != 0).map(|id| (id, 0.0)).collect();
    assert_eq!(checked.index.nearest(search(&common, None), 5, None), Ok(ties));
}

#[test]
fn ranges_of_any_size_are_found() {
    for metric in METRICS {
        let mut random = Random(1);
        let checked = Checked::filled(hnsw(DIMENSION, metric), 6000, || random.vector(DIMENSION));
        for size in [1, 10, 100, 5000] {
            let mut correct = 0;
            for _ in 0..50 {
                let query = random.vector(DIMENSION);
                let exact = checked.flat.nearest(search(&query, None), size, None).unwrap();
                let radius = exact[size - 1].1;
                let found = checked.index.within(search(&query, None), radius, None).unwrap();
                assert!(found.iter().all(|hit| hit.1 <= radius));
                correct += found.len();
            }
            assert!(correct * 100 >= 50 * size * 97, "{metric:?}: {correct} of 50 * {size}");
        }
    }
}
