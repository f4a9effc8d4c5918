//! An index takes little memory, and gives it back.

use super::*;

#[test]
fn memory_comes_back_after_random_removals() {
    let mut random = Random(1);
    let mut checked = Checked::filled(hnsw(64, Metric::L2), 10_000, || random.vector(64));
    settle(&checked.flat);
    let full = [checked.index.memory(), checked.flat.memory()];
    assert!((10_000 * 256..10_000 * 560).contains(&full[0]), "{full:?}");
    assert!((10_000 * 256..10_000 * 340).contains(&full[1]), "{full:?}");

    while checked.vectors.len() > 1000 {
        checked.remove(random.below(10_000));
    }
    for (index, full) in [&checked.index, &checked.flat].into_iter().zip(full) {
        settle(index);
        assert!(index.memory() < full / 5, "{} of {full}", index.memory());

        (0..10_000).for_each(|id| index.remove(id));
        settle(index);
        assert!(index.is_empty());
        assert!(index.memory() <= 4096, "{}", index.memory());
    }
}

#[test]
fn a_small_index_with_sparse_ids_is_small() {
    let index = VectorIndex::new(hnsw(16, Metric::L2), 1);
    for id in [5, 1 << 20, u32::MAX] {
        index.set(id, &Random(id.into()).vector(16)).unwrap();
    }
    settle(&index);
    assert!(index.memory() < 4096, "{}", index.memory());
}

#[test]
fn a_known_vector_needs_no_work_and_little_memory() {
    let mut random = Random(1);
    let checked = Checked::filled(hnsw(256, Metric::L2), 100, || random.vector(256));
    let before = checked.index.memory();
    for (&id, vector) in &checked.vectors {
        checked.index.set(id, vector).unwrap();
        // As when a key is renamed.
        checked.index.remove(id);
        checked.index.set(id + 100, vector).unwrap();
        checked.index.set(id + 200, vector).unwrap();
    }
    assert!(!checked.index.work());
    assert!(checked.index.memory() < before + 100 * 64);
}
