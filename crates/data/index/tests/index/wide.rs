//! Queries with many clauses: their work follows the matches, and their results do not change.

use crate::{EVERYTHING, Random, create, find, hash, key, keys, options, parse, put, top};
use std::cell::Cell;
use std::collections::BTreeMap;
use tessera_index::{Index, Order, QueryOptions, Scope, Scorer};

const SCHEMA: &str = "SCHEMA body TEXT t TAG n NUMERIC g GEO";

/// A clause for each number. It matches the documents that have that number.
const CLAUSES: [fn(usize) -> String; 10] = [
    |n| format!("w{n}x"),
    |n| format!("w{n}x*"),
    |n| format!("(common w{n}x)"),
    |n| format!("\"common w{n}x\""),
    |n| format!("(w{n}x|none{n})"),
    |n| format!("@t:{{w{n}x}}"),
    |n| format!("@t:{{w{n}x*}}"),
    |n| format!("@n:[{n} {n}.5]"),
    |n| format!("@g:[{} 0 1 km]", n as f64 / 10.0),
    |n| format!("*w{n}x"),
];

fn index_of(numbers: impl Iterator<Item = usize>) -> Index {
    let index = create(SCHEMA);
    for (at, n) in numbers.enumerate() {
        let fields = [
            ("body", format!("common w{n}x {}", "filler ".repeat(at % 3))),
            ("t", format!("w{n}x")),
            ("n", n.to_string()),
            ("g", format!("{},0", n as f64 / 10.0)),
        ];
        put(&index, &format!("doc:{at}"), &hash(&fields));
    }
    index
}

fn list(clause: impl Fn(usize) -> String, count: usize, separator: &str) -> String {
    (0..count).map(clause).collect::<Vec<_>>().join(separator)
}

/// How often a scored query asks whether it must stop, which it does after equal amounts of work.
fn work(index: &Index, text: &str, options: &QueryOptions, total: usize) -> usize {
    let polls = Cell::new(0);
    let stop = || polls.replace(polls.get() + 1) == usize::MAX;
    let scope = Scope { stop: &stop, ..EVERYTHING };
    let query = parse(index, text, options).unwrap();
    let statistics = index.statistics(&query, &scope).unwrap();
    let found = index.find(&query, Some(&statistics), &scope, &top(Order::Score, 10)).unwrap();
    assert_eq!(found.total, total as u64, "{text:.40}");
    polls.get()
}

#[test]
fn four_times_the_clauses_and_documents_take_four_times_the_work() {
    let works = |count: usize| {
        let index = index_of(0..count);
        // A suffix has to look at every word, also by itself.
        let mut queries: Vec<_> = CLAUSES[..9].iter().map(|it| list(it, count, "|")).collect();
        queries.extend([
            list(|n| format!("~w{n}x"), count, " "),
            list(|n| format!("-none{n}"), count, " ") + " common",
            format!("@t:{{{}}}", list(|n| format!("w{n}x"), count, "|")),
            format!("@t:{{{}}}", list(|n| format!("w{n}x*"), count, "|")),
        ]);
        let in_keys = Some((0..count).map(|at| format!("doc:{at}").into_bytes()).collect());
        let of_keys = work(&index, "common", &QueryOptions { in_keys, ..options() }, count);
        let all = queries.iter().map(|text| work(&index, text, &options(), count));
        all.chain([of_keys]).collect::<Vec<_>>()
    };
    for (at, (small, large)) in works(250).into_iter().zip(works(1000)).enumerate() {
        assert!(large <= 6 * (small + 1), "query {at}: from {small} to {large}");
    }
}

#[test]
fn patterns_are_tried_once_for_each_word_and_not_for_each_document() {
    let text = list(|n| format!("%w{n}x%|*w{n}x"), 100, "|");
    let work_with = |count| work(&index_of((0..count).map(|at| at % 5)), &text, &options(), count);
    let (few, many) = (work_with(200), work_with(2000));
    // Each document does match the 15 fuzzy words that are near its own.
    let units_per_document = (many - few) * 2048 / 1800;
    assert!(units_per_document < 200, "{units_per_document}");
}

#[test]
fn a_wide_query_has_the_sum_of_the_scores_of_its_clauses() {
    let mut random = Random(1);
    let index = index_of((0..150).map(|at| at % 60));
    let scores = |text: &str| -> BTreeMap<String, f64> {
        let found = find(&index, text, &options(), Order::Key);
        found.hits.iter().map(|hit| (key(hit), hit.score)).collect()
    };
    for _ in 0..20 {
        let mut clause = || match random.below(12) {
            0 => format!("@n:[{} {}]", random.below(30), 25 + random.below(10)),
            _ => random.pick(&CLAUSES)(random.below(70)),
        };
        let clauses: Vec<String> = std::iter::repeat_with(&mut clause).take(40).collect();
        let mut sums = BTreeMap::new();
        for (key, score) in clauses.iter().flat_map(|clause| scores(clause)) {
            *sums.entry(key).or_insert(0.0) += score;
        }
        let (union, optional) =
            (scores(&clauses.join("|")), scores(&format!("~{}", clauses.join(" ~"))));
        assert!(union.keys().eq(sums.keys()), "{clauses:?}");
        assert_eq!(optional.len(), 150);
        for (key, score) in optional.iter().chain(&union) {
            assert!((score - sums.get(key).unwrap_or(&0.0)).abs() < 1e-9, "{key}: {clauses:?}");
        }
        let rest = scores(&format!("common -{}", clauses.join(" -")));
        assert!(rest.keys().eq(optional.keys().filter(|key| !sums.contains_key(*key))));
    }
}

#[test]
fn skipped_clauses_count_toward_the_spread() {
    let index = index_of(0..1);
    let options = QueryOptions { scorer: Scorer::TfIdf, ..options() };
    let score = |count: usize| {
        let text = format!("w0x {}", list(|n| format!("-none{n}"), count, " "));
        let found = find(&index, &text, &options, Order::Key);
        assert_eq!(keys(&found), "doc:0");
        found.hits[0].score * count as f64
    };
    assert!(score(2) > 0.0 && (score(2) - score(64)).abs() < 1e-9);
}
