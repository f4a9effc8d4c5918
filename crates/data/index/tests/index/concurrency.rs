//! Queries beside writes.

use crate::{EVERYTHING, Random, blob, create, hash, key, options, parse, put};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tessera_index::{Index, Record, Scope};

const SCHEMA: &str =
    "SCHEMA t TEXT g TAG n NUMERIC vec VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

/// Every version of a stable key matches these, and no version of a passing key does.
const QUERIES: [&str; 6] = [
    "@g:{red | blue}",
    "(@g:{red} left) | (@g:{blue} right)",
    "@n:[0 1000] -@g:{grey}",
    "word*",
    "@vec:[VECTOR_RANGE 1 $v]",
    "@g:{red | blue}=>[KNN 9999 @vec $v]",
];

/// Some versions have so many words that they are written in several steps.
fn stable(random: &mut Random) -> Record {
    let (tag, side) = random.pick(&[("red", "left"), ("blue", "right")]);
    let count = if random.below(50) == 0 { 700 } else { 1 };
    let words: String = (0..count).map(|_| format!(" word{}", random.below(99_999))).collect();
    hash(&[
        ("t", format!("{side}{words}").into_bytes()),
        ("g", tag.into()),
        ("n", random.below(1000).to_string().into_bytes()),
        ("vec", blob(&[random.below(100) as f32 / 100.0, 0.0])),
    ])
}

/// Rewrites a stable key, or adds or removes a passing key or a flickering one, which match.
fn write(index: &Index, random: &mut Random, keys: usize, own: &dyn Fn(usize) -> usize) {
    let number = own(random.below(keys));
    let few = own(number % 40);
    match random.below(6) {
        0 => put(
            index,
            &format!("passing:{few}"),
            &hash(&[("g", b"grey".to_vec()), ("n", b"5".to_vec()), ("vec", blob(&[9.0, 9.0]))]),
        ),
        1 => index.remove(format!("passing:{few}").as_bytes()),
        2 => put(index, &format!("flickering:{few}"), &stable(random)),
        3 => index.remove(format!("flickering:{few}").as_bytes()),
        _ => put(index, &format!("stable:{number}"), &stable(random)),
    }
}

fn filled(keys: usize) -> Index {
    let index = create(SCHEMA);
    let random = &mut Random(1);
    (0..keys).for_each(|number| put(&index, &format!("stable:{number}"), &stable(random)));
    index
}

fn assert_each_key_once(index: &Index, text: &str, scope: &Scope<'_>, stable_keys: usize) {
    let query = parse(index, text, &options()).unwrap();
    let mut seen = BTreeSet::new();
    let visit = &mut |hit| {
        let key = key(&hit);
        assert!(!key.starts_with("passing"), "{text} found {key}");
        assert!(hit.distances.iter().all(|it| it.is_some_and(|it| it <= 1.0)), "{text}: {hit:?}");
        seen.insert(key) || panic!("{text} found a key twice")
    };
    index.each(&query, None, scope, visit).unwrap();
    assert_eq!(seen.iter().filter(|key| key.starts_with("stable")).count(), stable_keys, "{text}");
}

#[test]
fn each_key_counts_once_while_threads_rewrite_them() {
    const KEYS: usize = 300;
    let index = filled(KEYS);
    let is_done = AtomicBool::new(false);
    let writes = AtomicUsize::new(0);
    std::thread::scope(|threads| {
        for half in 0..2 {
            let (index, is_done, writes) = (&index, &is_done, &writes);
            threads.spawn(move || {
                let random = &mut Random(half as u64);
                while !is_done.load(Ordering::Relaxed) {
                    write(index, random, KEYS, &|number| number / 2 * 2 + half);
                    writes.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let reader = threads.spawn(|| {
            for (round, text) in QUERIES.iter().cycle().enumerate() {
                assert_each_key_once(&index, text, &EVERYTHING, KEYS);
                if round >= 300 && writes.load(Ordering::Relaxed) >= 20_000 {
                    break;
                }
            }
        });
        let result = reader.join();
        is_done.store(true, Ordering::Relaxed);
        result.unwrap();
    });
}

/// `stop` is polled between the steps of reading postings, so it can write at just those moments.
#[test]
fn each_key_counts_once_when_it_changes_between_the_steps_of_a_query() {
    const KEYS: usize = 1000;
    let index = filled(KEYS);
    let random = RefCell::new(Random(2));
    let polls = Cell::new(0);
    let stop = || {
        polls.set(polls.get() + 1);
        (0..100).for_each(|_| write(&index, &mut random.borrow_mut(), KEYS, &|number| number));
        false
    };
    let padding = "| unknown ".repeat(300);
    let text = format!("@g:{{red}} {padding} | @g:{{blue}}");
    assert_each_key_once(&index, &text, &Scope { stop: &stop, ..EVERYTHING }, KEYS);
    assert!(polls.get() > 16, "{}", polls.get());
}
