//! Small indexes against brute force, with every element type and metric.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// An id, and seeds of its vectors. Equal seeds make equal vectors.
    Set(u32, Vec<u8>),
    Remove(u32),
    Work(u8),
    Query {
        seed: u8,
        k: usize,
        every: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let id = || prop_oneof![20 => 0..60u32, 1 => Just(u32::MAX)];
    prop_oneof![
        6 => (id(), prop::collection::vec(any::<u8>(), 0..4)).prop_map(|(id, v)| Step::Set(id, v)),
        3 => id().prop_map(Step::Remove),
        2 => (0..12u8).prop_map(Step::Work),
        1 => (any::<u8>(), 0..12usize, 1..12usize)
            .prop_map(|(seed, k, every)| Step::Query { seed, k, every }),
    ]
}

/// Vectors of all kinds: zero, tiny, huge, close together, and with many ties.
fn vector(options: &Options, seed: u8) -> Vec<u8> {
    let kinds = [(0.0, 0.0), (1e-25, 0.0), (1e25, 0.0), (1e300, 0.0), (1e-3, 100.0), (1e-5, 0.0)];
    let (scale, offset) = kinds.get(usize::from(seed % 16)).copied().unwrap_or((3.0, 0.0));
    let mut random = Random(seed.into());
    let mut vector = Vec::new();
    for _ in 0..options.dimension {
        let number = f64::from(random.number()) * scale + offset;
        let number = if seed > 200 { number.round() } else { number };
        let _ =
            [number, number.round(), 1.0].iter().any(|&n| options.element.encode(n, &mut vector));
    }
    vector
}

fn check(options: &Options, checked: &Checked, query: &[u8], k: usize, every: usize) {
    let only = Only(checked.vectors.keys().copied().step_by(every).collect());
    let filter = (every > 1).then_some(&only as &dyn Filter);
    let distance = |id: &u32| Some((*id, options.distance(query, &checked.vectors[id])?));
    let mut expected: Vec<(u32, f64)> = only.0.iter().filter_map(distance).collect();
    expected.sort_by(|a, b| a.1.total_cmp(&b.1));
    let radius = expected.iter().take(k).next_back().map(|hit| hit.1);
    expected.retain(|hit| Some(hit.1) <= radius);

    for index in [&checked.index, &checked.flat] {
        assert_eq!(index.nearest(search(query, filter), k, None).unwrap(), expected);
        if let Some(radius) = radius {
            assert_eq!(index.within(search(query, filter), radius, None).unwrap(), expected);
        }
        assert!(expected.iter().all(|hit| index.distance(hit.0, query) == Some(hit.1)));
        assert_eq!(index.len(), checked.vectors.values().filter(|v| !v.is_empty()).count());
    }
}

proptest! {
    #[test]
    fn small_indexes_are_exact(
        dimension in prop_oneof![1..4usize, 60..70usize],
        element in prop::sample::select(&ELEMENTS[..]),
        metric in prop::sample::select(&METRICS[..]),
        steps in prop::collection::vec(step(), 1..250),
    ) {
        let algorithm = Algorithm::Hnsw { m: 0, ef_construction: 0, ef_runtime: 0, epsilon: 0.0 };
        let options = Options { dimension, element, metric, algorithm };
        let mut checked = Checked::new(options);
        for step in steps {
            match step {
                Step::Set(id, seeds) => {
                    checked.set(id, seeds.iter().flat_map(|&s| vector(&options, s)).collect());
                }
                Step::Remove(id) => checked.remove(id),
                Step::Work(steps) => {
                    for index in [&checked.index, &checked.flat] {
                        (0..steps).take_while(|_| index.work()).count();
                        index.validate();
                    }
                }
                Step::Query { seed, k, every } => {
                    check(&options, &checked, &vector(&options, seed), k, every);
                }
            }
        }
        settle(&checked.index);
    }
}
