//! Writes, background work, queries and saves, all at once.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use super::*;

/// Runs `body` while three threads do the index's work.
fn with_workers(index: &VectorIndex, body: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let done = std::sync::Arc::new(AtomicBool::new(false));
        for _ in 0..3 {
            let done = done.clone();
            scope.spawn(move || {
                while index.work() || !done.load(Relaxed) {
                    thread::yield_now();
                }
            });
        }
        let outcome = scope.spawn(body).join();
        done.store(true, Relaxed);
        outcome.unwrap();
    });
    settle(index);
}

#[test]
fn threads_build_as_good_a_graph_as_one() {
    let mut random = Random(1);
    let mut checked = Checked::new(hnsw(16, Metric::L2));
    (0..5000).for_each(|id| checked.set(id, random.vector(16)));
    with_workers(&checked.index, || ());
    let recall = checked.recall(None, || random.vector(16));
    assert!(recall >= 0.98, "{recall}");
}

#[test]
fn a_graph_survives_being_emptied_while_it_is_linked() {
    let mut random = Random(1);
    let index = VectorIndex::new(hnsw(4, Metric::Cosine), 1);
    with_workers(&index, || {
        for _ in 0..200 {
            let count = random.below(100);
            (0..count).for_each(|id| index.set(id, &random.vector(4)).unwrap());
            thread::yield_now();
            index.validate();
            (0..count).for_each(|id| index.remove(id));
        }
    });
    assert!(index.memory() <= 4096);
}

#[test]
fn queries_miss_no_id_that_is_replaced_or_renumbered() {
    let mut random = Random(1);
    // These ids always exist, and lie far from the others.
    const HOT: std::ops::Range<u32> = 4000..4005;
    let hot = |random: &mut Random| bytes(&[&[9.0], &random.numbers(7)[..]].concat());
    let mut checked = Checked::filled(hnsw(8, Metric::L2), 4000, || random.vector(8));
    HOT.for_each(|id| checked.set(id, hot(&mut random)));
    let query = hot(&mut random);

    for index in [&checked.index, &checked.flat] {
        let write = || {
            let mut random = Random(2);
            for step in 0..4000 {
                index.set(HOT.start + step % 5, &hot(&mut random)).unwrap();
                if step % 2000 < 1000 {
                    index.remove(step % 1000);
                } else {
                    index.set(step % 1000, &random.vector(8)).unwrap();
                }
            }
        };
        let read = || {
            for ef in [20, usize::MAX] {
                let found = index.nearest(search(&query, None), 5, Some(ef)).unwrap();
                let mut ids: Vec<u32> = found.iter().map(|hit| hit.0).collect();
                ids.sort_unstable();
                assert_eq!(ids, Vec::from_iter(HOT), "ef {ef}");
            }
            index.save(0);
        };
        with_workers(index, || {
            thread::scope(|scope| {
                let writer = scope.spawn(write);
                while !writer.is_finished() {
                    read();
                }
            });
        });
    }
}
