//! The distances that clients see, and what counts as a vector.

use tessera_vector::{InvalidVector, QueryError};

use super::*;

fn distance(metric: Metric, a: &[f32], b: &[f32]) -> f64 {
    hnsw(a.len(), metric).distance(&bytes(a), &bytes(b)).unwrap()
}

#[test]
fn distances_are_those_of_redis() {
    for (metric, a, b, expected) in [
        (Metric::L2, [1.0, 2.0], [4.0, 6.0], 25.0),
        (Metric::Ip, [1.0, 2.0], [4.0, 6.0], -15.0),
        (Metric::Cosine, [3.0, 4.0], [4.0, 3.0], 0.04),
        (Metric::Cosine, [3.0, 0.0], [0.0, 7.0], 1.0),
        (Metric::Cosine, [0.1, 0.7], [0.1, 0.7], 0.0),
        (Metric::Cosine, [1.0, 7.0], [3.0, 21.0], 0.0),
        (Metric::Cosine, [1.0, 0.0], [-2.0, 0.0], 2.0),
        (Metric::Cosine, [0.0, 0.0], [1.0, 2.0], 1.0),
        // Their squares overflow or vanish in single precision.
        (Metric::Cosine, [3e30, 0.0], [-1e30, 0.0], 2.0),
        (Metric::Cosine, [3e-30, 0.0], [-1e-30, 0.0], 2.0f32),
    ] {
        assert_eq!(distance(metric, &a, &b), f64::from(expected), "{metric:?} {a:?} {b:?}");
    }
}

#[test]
fn a_small_angle_keeps_its_digits() {
    assert!((distance(Metric::Cosine, &[1.0, 0.0], &[1.0, 1e-4]) / 5e-9 - 1.0).abs() < 1e-3);
}

#[test]
fn numbers_are_rounded_to_the_element_type_or_refused() {
    let cases: [(Element, f64, &[u8]); 10] = [
        (Element::F16, 0.1, &[0x66, 0x2e]),
        (Element::F16, 2049.0, &[0x00, 0x68]),
        (Element::F16, 65_520.0, &[]),
        (Element::BF16, 0.1, &[0xcd, 0x3d]),
        (Element::BF16, 3.4e38, &[]),
        (Element::F32, 1e39, &[]),
        (Element::F64, f64::NAN, &[]),
        (Element::I8, -128.0, &[0x80]),
        (Element::I8, 0.5, &[]),
        (Element::U8, 256.0, &[]),
    ];
    for (element, number, expected) in cases {
        let mut out = Vec::new();
        assert_eq!(element.encode(number, &mut out), !expected.is_empty());
        assert_eq!(out, expected, "{element:?} {number}");
    }
}

#[test]
fn invalid_vectors_change_nothing_and_find_nothing() {
    let index = VectorIndex::new(hnsw(2, Metric::L2), 1);
    let valid = bytes(&[1.0, 2.0]);
    index.set(7, &valid).unwrap();
    for (vector, error) in [
        (bytes(&[1.0, 2.0, 3.0]), InvalidVector::Size { actual: 12, expected: 8 }),
        (bytes(&[1.0, f32::NAN]), InvalidVector::NotFinite),
        (bytes(&[f32::NEG_INFINITY, 1.0]), InvalidVector::NotFinite),
    ] {
        assert_eq!(index.set(7, &vector), Err(error));
        assert_eq!(index.nearest(search(&vector, None), 1, None), Err(QueryError::Invalid(error)));
        assert_eq!(index.distance(7, &valid), Some(0.0));
    }
}

#[test]
fn scans_and_walks_stop_when_told() {
    let mut random = Random(1);
    let checked = Checked::filled(hnsw(8, Metric::L2), 3000, || random.vector(8));
    for index in [&checked.index, &checked.flat] {
        let polls = std::cell::Cell::new(0);
        let stop = || polls.replace(polls.get() + 1) > 0;
        let search = QueryInput { query: &random.vector(8), filter: None, stop: &stop };
        assert_eq!(index.nearest(search, 100, None), Err(QueryError::Stopped));
        assert_eq!(index.within(search, 100.0, None), Err(QueryError::Stopped));
    }
}

#[test]
fn a_range_includes_its_edge_when_the_product_is_tiny() {
    for element in [Element::F32, Element::F64] {
        let options = Options { element, ..hnsw(1, Metric::Ip) };
        let vector = |number: f64| {
            let mut vector = Vec::new();
            assert!(element.encode(number, &mut vector));
            vector
        };
        let index = VectorIndex::new(options, 1);
        index.set(1, &vector(1.0)).unwrap();
        for step in -50..50 {
            let query = vector(f64::from(step) * 1e-8);
            let edge = index.distance(1, &query).unwrap();
            assert_eq!(index.within(search(&query, None), edge, None), Ok(vec![(1, edge)]));
        }
    }
}
