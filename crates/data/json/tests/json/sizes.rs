//! The memory of documents, and the limits of their size and depth.

use crate::{change, parse, text};
use std::borrow::Cow;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_json::{Change, Document, Error, Limits};

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

fn record(at: usize) -> String {
    let (id, price) = (100_000 + at, at % 90);
    format!(r#"{{"id":{id},"name":"user {at}","ok":true,"price":{price}.25,"tags":["a","bc"]}}"#)
}

/// `--nocapture` shows the figures of docs/reference/json.md.
#[test]
fn a_document_takes_at_most_one_and_a_half_times_its_text() {
    let members = |count| format!("{{{}}}", list(count, |at| format!(r#""field{at}":{at}"#)));
    for (name, given) in [
        ("records", format!("[{}]", list(14, record))),
        ("records", format!("[{}]", list(25, record))),
        ("records", format!("[{}]", list(14_000, record))),
        ("members", members(80)),
        ("members", members(130)),
        ("members", members(50_000)),
        ("digits", format!("[{}]", list(50_000, |at| (at % 10).to_string()))),
        ("floats", format!("[{}]", list(1536, |at| (at as f32).sin().to_string()))),
    ] {
        let document = parse(&given);
        assert!(name == "floats" || text(document.node()) == given, "{name}");
        let ratio = document.node().memory() as f64 / given.len() as f64;
        println!("{name}: {} bytes of text, {ratio:.2} in memory for each", given.len());
        assert!(ratio <= 1.5, "{name}: {ratio}");
    }
}

#[test]
fn a_change_beyond_the_size_limit_is_refused_as_a_whole() {
    let (mut document, value) = (parse("[1,2,3]"), parse("1000"));
    let replace = Change::Replace(Cow::Borrowed(&value));
    let limits = Limits { text_len: 13, ..Limits::CLIENT };
    assert_eq!(change(&mut document, "$[*]", &replace, &limits), Err(Error::Size));
    assert_eq!(text(document.node()), "[1,2,3]");
    assert_eq!(change(&mut document, "$[0,2]", &replace, &limits), Ok(()));
    assert_eq!(change(&mut document, "$[1]", &replace, &limits), Err(Error::Size));
    assert_eq!(text(document.node()), "[1000,2,1000]");
}

#[test]
fn the_deepest_document_needs_little_stack() {
    let run = || {
        let nested = |inner: &str| format!("{}{inner}{}", r#"{"a":"#.repeat(127), "}".repeat(127));
        let given = nested(&format!("\"{}\"", "x".repeat(2000)));
        let (mut document, patch, array) = (parse(&given), parse(&nested("1")), parse("[]"));
        let copy = document.clone();
        let too_deep = Change::Replace(Cow::Borrowed(&array));
        let refusal = change(&mut document, &".a".repeat(127), &too_deep, &Limits::CLIENT);
        assert_eq!(refusal, Err(Error::Depth));
        change(&mut document, "$", &Change::Merge(&patch), &Limits::CLIENT).unwrap();
        assert!(document.node().is_same(patch.node()) && copy.node().is_same(copy.node()));
        assert_eq!(text(copy.node()), given);
    };
    std::thread::Builder::new().stack_size(512 << 10).spawn(run).unwrap().join().unwrap();
}

/// Moves every allocation that may be moved. Returns their number in each step.
fn defragment(document: &mut Document, mut cursor: Cursor, budget: usize) -> Vec<u64> {
    let mut steps = Vec::new();
    loop {
        let mut defrag = Defrag::new(|_| true);
        defrag.set_budget(budget);
        let more = document.defrag(&mut cursor, &mut defrag);
        steps.push(defrag.hits);
        if !more {
            return steps;
        }
    }
}

#[test]
fn a_copy_owns_the_memory_that_it_does_not_share() {
    let members = list(50_000, |at| format!(r#""field{at}":{at}"#));
    let given = format!(r#"[{{{members}}},"{}",[{}]]"#, "x".repeat(2000), list(900, record));
    let document = parse(&given);
    let all = document.node().memory();
    assert_eq!(document.own_memory(), all);

    let mut copy = document.clone();
    assert_eq!(copy.own_memory(), 0);
    let replace = Change::Replace(Cow::Owned(parse("1")));
    assert_eq!(change(&mut copy, "$[0].field7", &replace, &Limits::CLIENT), Ok(()));
    assert!((10_000..100_000).contains(&copy.own_memory()), "{} of {all}", copy.own_memory());
    copy.unshare();
    assert_eq!(copy.own_memory(), copy.node().memory());
}

#[test]
fn defragmentation_moves_each_unshared_allocation_once_in_short_steps() {
    let members = list(2000, |at| format!(r#""field{at}":{at}"#));
    let given = format!(r#"[{{{members}}},"{}",[{}]]"#, "x".repeat(2000), list(900, record));
    let mut document = parse(&given);
    let [all] = defragment(&mut document, Cursor::default(), usize::MAX)[..] else { panic!() };
    let steps = defragment(&mut document, Cursor::default(), 1);
    assert!(all > 100 && steps.iter().all(|&hits| hits < 16), "{steps:?}");
    assert_eq!(steps.iter().sum::<u64>(), all);

    let mut copy = document.clone();
    assert_eq!(defragment(&mut document, Cursor::default(), 1), [0]);
    copy.unshare();
    assert_eq!(defragment(&mut document, Cursor::default(), usize::MAX), [all]);

    for path in [vec![usize::MAX], vec![0; 20], vec![0, 0, 1, 7, usize::MAX]] {
        defragment(&mut document, Cursor { path, limit: 999, ..Cursor::default() }, 1);
    }
    assert_eq!(text(document.node()), given);
    assert!(document.node().is_same(copy.node()));
}
