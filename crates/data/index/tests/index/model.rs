//! Random documents, writes and queries, against a model that looks at every document.

use crate::{EVERYTHING, Random, blob, create, find, hash, key, options, parse, put, top};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tessera_index::{Hit, Index, Order, Query, QueryOptions, Record, Scope, Scorer, Statistics};
use tessera_slot::{Slot, SlotSet};

const SCHEMA: &str = "SCHEMA t TEXT NOSTEM u TEXT NOSTEM WEIGHT 3 g TAG INDEXMISSING n NUMERIC p GEO \
    vec VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
const NUMBER: usize = 3;

#[derive(Debug)]
struct Document {
    texts: [Vec<String>; 2],
    tags: Option<Vec<String>>,
    number: Option<i32>,
    /// Whole degrees east, on the equator.
    longitude: i32,
    vector: Option<[f32; 2]>,
}

/// Short words are common, and long ones rare.
fn word(random: &mut Random) -> String {
    (0..random.pick(&[2, 2, 2, 3, 5])).map(|_| random.pick(&['x', 'y', 'é'])).collect()
}

fn some_words(random: &mut Random, end: usize) -> Vec<String> {
    (0..random.below(end)).map(|_| word(random)).collect()
}

impl Document {
    fn new(random: &mut Random) -> Document {
        Document {
            texts: [some_words(random, 6), some_words(random, 3)],
            tags: (random.below(5) > 0).then(|| some_words(random, 3)),
            number: (random.below(5) > 0).then(|| random.below(100) as i32 - 50),
            longitude: random.below(361) as i32 - 180,
            vector: (random.below(9) > 0).then(|| [0; 2].map(|_| random.below(12) as f32)),
        }
    }

    fn record(&self) -> Record {
        let mut pairs = vec![
            ("t", self.texts[0].join(" ").into_bytes()),
            ("u", self.texts[1].join(", ").to_uppercase().into_bytes()),
            ("p", format!("{},0", self.longitude).into_bytes()),
        ];
        pairs.extend(self.tags.as_ref().map(|tags| ("g", tags.join(",").into_bytes())));
        pairs.extend(self.number.map(|number| ("n", number.to_string().into_bytes())));
        pairs.extend(self.vector.map(|vector| ("vec", blob(&vector))));
        hash(&pairs)
    }

    fn distance(&self) -> Option<f64> {
        self.vector.map(|[x, y]| f64::from(x * x + y * y))
    }
}

type Test<T> = Box<dyn Fn(&T) -> bool>;

/// The text of a query, and what it means.
struct Clause(String, Test<Document>);

fn distance(left: &[char], right: &[char]) -> usize {
    let ([a, left_rest @ ..], [b, right_rest @ ..]) = (left, right) else {
        return left.len() + right.len();
    };
    if a == b {
        return distance(left_rest, right_rest);
    }
    1 + distance(left_rest, right_rest)
        .min(distance(left, right_rest))
        .min(distance(left_rest, right))
}

fn pattern(random: &mut Random, may_be_fuzzy: bool) -> (String, Test<String>) {
    let own = word(random);
    let characters = |text: &str| text.chars().collect::<Vec<_>>();
    match random.below(9) {
        0 => (format!("{own}*"), Box::new(move |it| it.starts_with(&own))),
        1 => (format!("*{own}"), Box::new(move |it| it.ends_with(&own))),
        2 => (format!("*{own}*"), Box::new(move |it| it.contains(&own))),
        3 => (
            format!("w'?*{own}'"),
            Box::new(move |it| it.strip_suffix(&own).is_some_and(|rest| !rest.is_empty())),
        ),
        4 if may_be_fuzzy => (
            format!("%{own}%"),
            Box::new(move |it| distance(&characters(it), &characters(&own)) <= 1),
        ),
        _ => (own.clone(), Box::new(move |it| *it == own)),
    }
}

fn text_clause(random: &mut Random) -> Clause {
    let (modifier, fields) = random.pick(&[("", [0, 1]), ("@t:", [0, 0]), ("@u:", [1, 1])]);
    let words = move |it: &Document| it.texts[fields[0]..=fields[1]].concat();
    let first = word(random);
    let second = word(random);
    match random.below(5) {
        0 => Clause(
            format!("{modifier}\"{first} {second}\""),
            Box::new(move |it| words(it).windows(2).any(|it| it[0] == first && it[1] == second)),
        ),
        1 if first != second => Clause(
            format!("({modifier}({first} {second}))=>{{$slop:1}}"),
            Box::new(move |it| {
                let all = words(it);
                let window = |at: usize| &all[at..all.len().min(at + 3)];
                (0..all.len()).any(|at| window(at).contains(&first) && window(at).contains(&second))
            }),
        ),
        _ => {
            let (text, test) = pattern(random, true);
            Clause(format!("{modifier}{text}"), Box::new(move |it| words(it).iter().any(&test)))
        }
    }
}

fn leaf(random: &mut Random) -> Clause {
    let low = random.below(120) as i32 - 60;
    let width = random.pick(&[0, 1, 9, 70]);
    match random.below(12) {
        0 | 1 => {
            let count = random.pick(&[1, 2, 9]);
            let (texts, tests): (Vec<_>, Vec<_>) =
                (0..count).map(|_| pattern(random, false)).unzip();
            let has = move |tag: &String| tests.iter().any(|test| test(tag));
            let text = format!("@g:{{{}}}", texts.join("|"));
            Clause(text, Box::new(move |it| it.tags.iter().flatten().any(&has)))
        }
        2 | 3 => Clause(
            format!("@n:[({low} {}]", low + width),
            Box::new(move |it| it.number.is_some_and(|n| low < n && n <= low + width)),
        ),
        4 => Clause(format!("@n!={low}"), Box::new(move |it| it.number.is_some_and(|n| n != low))),
        5 => Clause("ismissing(@g)".into(), Box::new(|it| it.tags.is_none())),
        // A degree on the equator is 111.2 km.
        6 => Clause(
            format!("@p:[{} 0 {} km]", 3 * low, 111.2 * (f64::from(width) + 0.5)),
            Box::new(move |it| ((it.longitude - 3 * low + 540) % 360 - 180).abs() <= width),
        ),
        7 => Clause(
            format!("@vec:[VECTOR_RANGE {width} $v]"),
            Box::new(move |it| it.distance().is_some_and(|distance| distance <= width.into())),
        ),
        _ => text_clause(random),
    }
}

fn clause(random: &mut Random, depth: usize) -> Clause {
    if depth == 0 {
        return leaf(random);
    }
    let Clause(first, left) = clause(random, depth - 1);
    let other_depth = random.below(depth);
    let Clause(second, right) = clause(random, other_depth);
    match random.below(8) {
        0 => Clause(format!("-({first})"), Box::new(move |it| !left(it))),
        1 => Clause(format!("({first}) ~({second})"), left),
        2 => Clause(format!("({first}) -({second})"), Box::new(move |it| left(it) && !right(it))),
        3 | 4 => Clause(format!("({first}) ({second})"), Box::new(move |it| left(it) && right(it))),
        _ => Clause(format!("({first}) | ({second})"), Box::new(move |it| left(it) || right(it))),
    }
}

/// Makes the same random writes to all indexes, and returns the documents.
fn fill(random: &mut Random, indexes: &[&Index]) -> BTreeMap<String, Document> {
    let keys = random.pick(&[20, 300, 3000]);
    let mut documents = BTreeMap::new();
    for round in 0..2 * keys {
        let key = format!("key:{}", random.below(keys));
        if random.below(if round < keys { 20 } else { 3 }) == 0 {
            indexes.iter().for_each(|index| index.remove(key.as_bytes()));
            documents.remove(&key);
        } else {
            let document = Document::new(random);
            indexes.iter().for_each(|index| put(index, &key, &document.record()));
            documents.insert(key, document);
        }
    }
    documents
}

fn slots_where(test: impl Fn(usize) -> bool) -> SlotSet {
    let mut slots = SlotSet::EMPTY;
    for slot in Slot::all().filter(|slot| test(slot.index())) {
        slots.insert(slot);
    }
    slots
}

fn first_keys(
    index: &Index,
    query: &Query,
    scope: &Scope<'_>,
    order: Order,
) -> (usize, Vec<String>) {
    let found = index.find(query, None, scope, &top(order, 25)).unwrap();
    (found.total as usize, found.hits.iter().map(key).collect())
}

fn check_against_model(seed: u64) {
    let random = &mut Random(seed);
    let index = create(SCHEMA);
    let documents = fill(random, &[&index]);
    assert_eq!(index.len(), documents.len());
    let slots = slots_where(|slot| slot % 3 > 0);
    let may_read = |key: &[u8]| !key.ends_with(b"1");
    let partial = Scope { slots: &slots, may_read: Some(&may_read), ..EVERYTHING };
    for _ in 0..25 {
        let scope = random.pick(&[&EVERYTHING, &partial]);
        let depth = random.below(4);
        let Clause(text, test) = clause(random, depth);
        let sees = |key: &[u8]| {
            scope.slots.contains(Slot::of_key(key)) && scope.may_read.is_none_or(|test| test(key))
        };
        let mut all: Vec<_> =
            documents.iter().filter(|it| sees(it.0.as_bytes()) && test(it.1)).collect();
        let listed = |all: &[(&String, &Document)]| {
            (all.len(), all.iter().take(25).map(|it| it.0.clone()).collect::<Vec<_>>())
        };
        let query = parse(&index, &text, &options()).unwrap();
        assert_eq!(first_keys(&index, &query, scope, Order::Key), listed(&all), "{text}");
        for (key, document) in documents.iter().take(10) {
            let hit = index.recheck(&query, None, key.as_bytes(), &document.record(), &|| false);
            assert_eq!(hit.unwrap().is_some(), test(document), "{text}: {document:?}");
        }
        all.sort_by_key(|it| std::cmp::Reverse(it.1.number));
        let by_number = Order::Field { field: NUMBER, descending: true };
        assert_eq!(first_keys(&index, &query, scope, by_number), listed(&all), "{text}");

        let k = random.pick(&[0, 1, 7, 200]);
        let text = format!("({text})=>[KNN {k} @vec $v]");
        all.retain(|it| it.1.vector.is_some());
        all.sort_by_key(|it| (it.1.distance().map(|distance| distance as u32), it.0));
        all.truncate(k);
        let query = parse(&index, &text, &options()).unwrap();
        let by_distance = Order::Distance { position: 0, descending: false };
        assert_eq!(first_keys(&index, &query, scope, by_distance), listed(&all), "{text}");
    }
}

/// Every shard has all documents, as if it were importing them, and answers for a third.
fn check_shards_against_one(seed: u64) {
    let random = &mut Random(seed);
    let whole = create(SCHEMA);
    let shard = Index::new(b"shard", whole.definition().clone(), seed);
    fill(random, &[&whole, &shard]);
    let slots = [0, 1, 2].map(|shard| slots_where(|slot| slot % 3 == shard));
    let scopes = slots.each_ref().map(|slots| Scope { slots, ..EVERYTHING });
    let scored =
        |hits: &[Hit]| hits.iter().take(20).map(|it| (key(it), it.score)).collect::<Vec<_>>();
    for _ in 0..15 {
        let Clause(text, _) = clause(random, 2);
        let scorer = random.pick(&[Scorer::Bm25Std, Scorer::Bm25, Scorer::TfIdf, Scorer::DisMax]);
        let query = parse(&whole, &text, &QueryOptions { scorer, ..options() }).unwrap();
        let mut sum = Statistics::default();
        scopes.iter().for_each(|scope| sum.add(&shard.statistics(&query, scope).unwrap()));
        assert_eq!(sum, whole.statistics(&query, &EVERYTHING).unwrap(), "{text}");
        let best =
            |index: &Index, scope| index.find(&query, Some(&sum), scope, &top(Order::Score, 20));
        let mut merged: Vec<Hit> =
            scopes.iter().flat_map(|it| best(&shard, it).unwrap().hits).collect();
        merged.sort_by(|a, b| Order::Score.compare(a, b));
        assert_eq!(scored(&merged), scored(&best(&whole, &EVERYTHING).unwrap().hits), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn queries_agree_with_a_brute_force_model(seed: u64) {
        check_against_model(seed);
    }

    #[test]
    fn scores_and_order_do_not_depend_on_shards(seed: u64) {
        check_shards_against_one(seed);
    }
}

/// An index of all documents gives a private scope what an index of its own would give.
#[test]
fn secret_documents_affect_no_result() {
    let random = &mut Random(11);
    let (shared, own) = (create(SCHEMA), create(SCHEMA));
    let may_read = |key: &[u8]| key.ends_with(b"1") || key.ends_with(b"2");
    for (name, document) in fill(random, &[&shared]) {
        if may_read(name.as_bytes()) {
            put(&own, &name, &document.record());
        }
    }
    let scope = Scope { may_read: Some(&may_read), is_private: true, ..EVERYTHING };
    assert_eq!(shared.info(&scope), own.info(&scope));
    assert_eq!(own.info(&scope).unwrap().documents as usize, own.len());
    for _ in 0..100 {
        let Clause(text, _) = clause(random, 2);
        let nearest = format!("({text})=>[KNN 5 @vec $v]");
        for text in [format!("({text}) @vec:[VECTOR_RANGE 40 $v]"), nearest, text] {
            let results = [(&shared, &scope), (&own, &scope)].map(|(index, scope)| {
                let query = parse(index, &text, &options()).unwrap();
                let statistics = index.statistics(&query, scope).unwrap();
                assert_eq!(statistics, own.statistics(&query, &EVERYTHING).unwrap(), "{text}");
                let found = index.find(&query, Some(&statistics), scope, &top(Order::Score, 25));
                let found = found.unwrap();
                (found.total, Vec::from_iter(found.hits.iter().map(|it| (key(it), it.score))))
            });
            assert_eq!(results[0], results[1], "{text}");
            let all = find(&own, &text, &options(), Order::Key).total;
            assert_eq!(results[0].0, all, "{text}");
        }
    }
}
