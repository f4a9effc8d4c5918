//! Random changes, beside a plain tree. The tree keeps the order of members, which
//! `serde_json::Value` does not.

use crate::{change, parse, text};
use proptest::prelude::*;
use serde_json::Value;
use std::borrow::Cow;
use tessera_json::{Change, Document, Limits};

#[derive(Debug, Clone)]
enum Tree {
    Scalar(Value),
    Array(Vec<Tree>),
    Object(Vec<(String, Tree)>),
}

const NULL: Tree = Tree::Scalar(Value::Null);

impl Tree {
    fn text(&self) -> String {
        let member = |(name, value): &(String, Tree)| format!("{}:{}", quoted(name), value.text());
        match self {
            Tree::Scalar(Value::Number(number)) => number.to_string().replace('+', ""),
            Tree::Scalar(value) => value.to_string(),
            Tree::Array(all) => format!("[{}]", join(all.iter().map(Tree::text))),
            Tree::Object(all) => format!("{{{}}}", join(all.iter().map(member))),
        }
    }

    fn len(&self) -> usize {
        match self {
            Tree::Scalar(_) => 0,
            Tree::Array(all) => all.len(),
            Tree::Object(all) => all.len(),
        }
    }

    /// The selector of an entry, and its value.
    fn child(&mut self, at: usize) -> (String, &mut Tree) {
        match self {
            Tree::Scalar(_) => unreachable!("it has no entries"),
            Tree::Array(all) => (format!("[{at}]"), &mut all[at]),
            Tree::Object(all) => (format!("[{}]", quoted(&all[at].0)), &mut all[at].1),
        }
    }

    fn merge(&mut self, patch: &Tree) {
        let Tree::Object(changes) = patch else { return *self = patch.clone() };
        if !matches!(self, Tree::Object(_)) {
            *self = Tree::Object(Vec::new());
        }
        let Tree::Object(members) = self else { unreachable!("it is an object by now") };
        for (name, value) in changes {
            let at = members.iter().position(|it| it.0 == *name).unwrap_or_else(|| {
                members.push((name.clone(), NULL));
                members.len() - 1
            });
            match value {
                Tree::Scalar(Value::Null) => drop(members.remove(at)),
                _ => members[at].1.merge(value),
            }
        }
    }
}

fn quoted(name: &str) -> String {
    Value::from(name).to_string()
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(",")
}

fn scalar() -> impl Strategy<Value = Tree> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (any::<i64>(), 0..64).prop_map(|(integer, shift)| Value::from(integer >> shift)),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (any::<i32>(), 0..31, 0..9)
            .prop_map(|(n, by, e)| (f64::from(n >> by) / 10_f64.powi(e)).into()),
        "[a\"\\\\\n\u{1}é]{0,4}".prop_map(Value::from),
        prop_oneof![120..135_usize, 1015..1030_usize].prop_map(|len| "s".repeat(len).into()),
    ]
    .prop_map(Tree::Scalar)
}

fn tree() -> impl Strategy<Value = Tree> {
    scalar().prop_recursive(3, 24, 6, |inner| {
        let name =
            prop_oneof![9 => "[ab\"é]{0,2}", 1 => (1..24_usize).prop_map(|n| "n".repeat(n * 99))];
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Tree::Array),
            prop::collection::btree_map(name, inner, 0..6)
                .prop_map(|members| Tree::Object(members.into_iter().rev().collect())),
        ]
    })
}

/// A tree with an array and an object of a size.
fn wide(len: usize) -> Tree {
    let number = |at: usize| Tree::Scalar(at.into());
    let members = (0..len).map(|at| (format!("m{at}"), number(at))).collect();
    Tree::Array(vec![Tree::Array((0..len).map(number).collect()), Tree::Object(members)])
}

/// Makes the same change in both. `kind` chooses it, `route` its target, and `at` its position.
fn step(pair: (&mut Document, &mut Tree), route: &[usize], (kind, at): (u8, usize), value: &Tree) {
    let (document, mut target) = pair;
    let mut path = String::from("$");
    for turn in route {
        if target.len() > 0 {
            let (selector, child) = target.child(turn % target.len());
            (path, target) = (path + &selector, child);
        }
    }
    let (new, name, len) = ([parse(&value.text())], format!("new{at}"), target.len());
    let what = match (kind, &mut *target) {
        (0..4, Tree::Array(all)) => {
            all.insert(at % (len + 1), value.clone());
            Change::Insert(at % (len + 1), &new)
        }
        (0..4, Tree::Object(all)) if all.iter().all(|it| it.0 != name) => {
            all.push((name.clone(), value.clone()));
            Change::Add(name.as_bytes(), &new[0])
        }
        (4..7, Tree::Array(all)) if len > 0 => {
            all.remove(at % len);
            Change::Remove(at % len)
        }
        (4..7, Tree::Object(all)) if len > 0 => {
            path += &format!("[{}]", quoted(&all.remove(at % len).0));
            Change::Delete
        }
        (7, Tree::Array(all)) => {
            let range = at % (len / 4 + 1)..len - at / 7 % (len / 2 + 1);
            *all = all[range.clone()].to_vec();
            Change::Keep(range)
        }
        (..9, _) => {
            target.merge(value);
            Change::Merge(&new[0])
        }
        _ => {
            *target = value.clone();
            Change::Replace(Cow::Borrowed(&new[0]))
        }
    };
    change(document, &path, &what, &Limits::CLIENT).unwrap();
}

fn check(document: &Document, model: &Tree) {
    let expected = model.text();
    assert_eq!(text(document.node()), expected);
    assert_eq!(document.node().text_len(), expected.len());
    assert!(document.node().memory() <= 3 * expected.len() + 4096);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn changes_are_those_of_the_model_and_leave_copies_alone(
        mut model in prop_oneof![tree(), (0..600_usize).prop_map(wide)],
        steps in prop::collection::vec(
            (prop::collection::vec(0..9999_usize, 1..4), (0..10_u8, 0..9999_usize), tree()),
            0..30,
        ),
    ) {
        let mut document = parse(&model.text());
        let first = (document.clone(), model.clone());
        for (route, what, value) in &steps {
            step((&mut document, &mut model), route, *what, value);
            check(&document, &model);
        }
        check(&first.0, &first.1);
        let pieces = document.text_pieces(1 + 7 * steps.len());
        prop_assert_eq!(pieces.clone().flatten().collect::<Vec<_>>(), model.text().into_bytes());
        check(&Document::from_text_pieces(pieces).unwrap(), &model);
        let plain: Value = serde_json::from_str(&model.text()).unwrap();
        prop_assert!(parse(&plain.to_string()).node().is_same(document.node()));
    }
}

/// Pages are split and emptied, and the index is built again, only after thousands of changes.
#[test]
fn long_arrays_and_objects_grow_and_shrink() {
    let mut model = wide(0);
    let mut document = parse(&model.text());
    let value = Tree::Scalar("v".repeat(90).into());
    for (kinds, rounds) in [([0, 0, 0], 2400), ([0, 4, 4], 3000), ([4, 4, 4], 1300)] {
        for round in 0..rounds {
            for turn in 0..2 {
                let what = (kinds[round % 3], (round + rounds) * 7919 % 1_000_003);
                step((&mut document, &mut model), &[turn], what, &value);
            }
            if round % 499 == 0 {
                check(&document, &model);
            }
        }
        check(&document, &model);
    }
}
