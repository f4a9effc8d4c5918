//! Graphs are restored without being rebuilt, whatever has happened to them and their vectors.

use proptest::prelude::*;
use tessera_vector::InvalidChunk;

use super::*;

const COUNT: u32 = 6000;

fn options() -> Options {
    hnsw(16, Metric::L2)
}

fn original(random: &mut Random) -> Checked {
    Checked::filled(options(), COUNT, || random.vector(16))
}

fn save(index: &VectorIndex) -> Vec<Vec<u8>> {
    let chunks = std::iter::successors(index.save(0), |(_, cursor)| index.save(*cursor));
    chunks.map(|(chunk, _)| chunk).collect()
}

/// Restores the chunks, and sets the vectors in another order and with other ids.
fn restore(chunks: &[Vec<u8>], vectors: &BTreeMap<u32, Vec<u8>>) -> Checked {
    let mut restored = Checked::new(options());
    for chunk in chunks {
        restored.index.restore(chunk).unwrap();
    }
    for (id, vector) in vectors.iter().rev() {
        restored.set(id * 7, vector.clone());
    }
    assert!(!restored.index.work());
    assert_eq!(restored.index.unlinked(), 0);
    assert_eq!(save(&restored.index), chunks);
    restored.index.finish_restoring();
    restored.index.validate();
    restored
}

fn check_recall(restored: &Checked, random: &mut Random) {
    let before = restored.recall(None, || random.vector(16));
    settle(&restored.index);
    let after = restored.recall(None, || random.vector(16));
    assert!(before >= 0.97 && after >= 0.97, "{before}, then {after}");
}

#[test]
fn an_unchanged_graph_needs_no_work() {
    let mut random = Random(1);
    let original = original(&mut random);
    let chunks = save(&original.index);
    assert_eq!(chunks.len(), 3);

    let restored = restore(&chunks, &original.vectors);
    assert!(!restored.index.work());
    assert_eq!(save(&restored.index).concat().len(), chunks.concat().len());
    check_recall(&restored, &mut random);
}

#[test]
fn changed_and_missing_vectors_cost_work_in_proportion() {
    let mut random = Random(1);
    let original = original(&mut random);
    for (every, most_unlinked) in [(50, 150), (3, COUNT as usize)] {
        let mut vectors = original.vectors.clone();
        for id in (0..COUNT).step_by(every) {
            vectors.insert(id, random.vector(16));
            vectors.remove(&(id + 1));
        }
        let restored = restore(&save(&original.index), &vectors);
        let unlinked = restored.index.unlinked();
        assert!((COUNT as usize / every..=most_unlinked).contains(&unlinked), "{unlinked}");
        check_recall(&restored, &mut random);
    }
}

#[test]
fn a_chunk_may_be_missing_or_repeated() {
    let mut random = Random(1);
    let original = original(&mut random);
    let mut chunks = save(&original.index);
    chunks[0] = chunks[1].clone();
    check_recall(&restore(&chunks, &original.vectors), &mut random);
}

#[test]
fn the_graph_may_change_between_chunks() {
    let mut random = Random(1);
    let mut original = original(&mut random);
    let mut chunks = Vec::new();
    let mut cursor = 0;
    while let Some((chunk, next)) = original.index.save(cursor) {
        chunks.push(chunk);
        cursor = next;
        // Enough removals that nodes are renumbered.
        (0..1200).for_each(|_| original.remove(random.below(COUNT)));
        settle(&original.index);
        (0..300).for_each(|_| original.set(random.below(COUNT), random.vector(16)));
        settle(&original.index);
    }
    check_recall(&restore(&chunks, &original.vectors), &mut random);
}

#[test]
fn foreign_and_truncated_chunks_are_refused() {
    let mut random = Random(1);
    let original = Checked::filled(options(), 10, || random.vector(16));
    let chunk = save(&original.index).remove(0);
    assert_eq!(original.flat.save(0), None);
    assert_eq!(original.flat.restore(&chunk), Err(InvalidChunk));
    assert_eq!(original.index.restore(&chunk[..chunk.len() - 1]), Err(InvalidChunk));
    for other in [hnsw(17, Metric::L2), hnsw(16, Metric::Ip)] {
        assert_eq!(VectorIndex::new(other, 1).restore(&chunk), Err(InvalidChunk));
    }
}

proptest! {
    #[test]
    fn damaged_chunks_leave_a_valid_graph(
        damage in prop::collection::vec((7..3000usize, 0..40u8), 0..40),
        linked_before in 0..40u32,
    ) {
        let mut random = Random(1);
        let algorithm = Algorithm::Hnsw { m: 4, ef_construction: 8, ef_runtime: 10, epsilon: 0.0 };
        let options = Options { algorithm, ..options() };
        let original = Checked::filled(options, 40, || random.vector(16));
        let mut chunk = save(&original.index).remove(0);
        for (at, byte) in damage {
            let mut damaged = chunk.clone();
            damaged[at % chunk.len()] = byte;
            if VectorIndex::new(options, 1).restore(&damaged).is_ok() {
                chunk = damaged;
            }
        }

        let index = VectorIndex::new(options, 2);
        for (&id, vector) in &original.vectors {
            if id == linked_before {
                settle(&index);
                index.restore(&chunk).unwrap();
            }
            index.set(id, vector).unwrap();
        }
        index.finish_restoring();
        index.validate();
        (0..20).for_each(|id| index.remove(id));
        settle(&index);
        prop_assert_eq!(index.len(), 20);
    }
}
