//! Search indexes: definitions, queries, and the definitions of other servers.

use crate::Vary;
use std::sync::Arc;
use tessera_index::foreign::{self, Item};
use tessera_index::{
    Definition, Highlight, Index, Order, Query, QueryOptions, Record, Scope, Summary, Top, Value,
};
use tessera_slot::{Slot, SlotSet};

const SCOPE: Scope<'static> =
    Scope { slots: &SlotSet::FULL, may_read: None, is_private: false, stop: &|| false };

const DEFINITIONS: [&str; 2] = [
    "PREFIX 1 k SCORE_FIELD n SCHEMA t TEXT WEIGHT 2 INDEXEMPTY SORTABLE t AS g TAG INDEXMISSING \
     n NUMERIC p GEO v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2",
    "ON JSON LANGUAGE greek STOPWORDS 1 x NOFREQS SCHEMA $.a[*] AS a TAG SEPARATOR ; SORTABLE UNF \
     $.v VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC COSINE M 4",
];

const QUERIES: [&str; 4] = [
    "@t:(cats \"red dog\") | -(ca* *og %dig% w'r?d*') ~$p",
    "(red cats)=>{$slop: 1; $inorder: true; $weight: 2} @g:{red\\ dog | *at* | $p}",
    "(@n:[(1 +inf] @n != 3 | @p:[1 2 300 km] | ismissing(@g))=>[KNN 2 @v $p AS d]",
    "@v:[VECTOR_RANGE 99 $p]=>{$YIELD_DISTANCE_AS: d} @t:\"\"",
];

/// An index of Redis 8.8 with a text, a tag and a vector field. Numbers with a point are doubles.
const REDIS_INDEX: &str = "i 91 3 t 0 1 1 0 0 1.0 g 1 h 8 0 0 1 , v 0 16 0 0 8 2 1 9 0 2 0 0 16 200 \
    10 0.01 HASH 1 k 0 0 0 0 1.0 0 0 1 x 0 1 alias";
/// An `IndexSchema` of valkey-search with a vector field.
const VALKEY_INDEX: &[u8] =
    b"\x0a\x01i\x12\x01k\x18\x01\x32\x14\x0a\x01v\x12\x01v\x1a\x0c\x0a\x0a\x08\x02\x18\x01\x20\x01\x32\x02\x08\x04";

fn varied(vary: &mut Vary<'_>, valid: &[&str]) -> Vec<u8> {
    vary.input(&valid.iter().map(|text| text.as_bytes().to_vec()).collect::<Vec<_>>())
}

fn words(text: &[u8]) -> Vec<&[u8]> {
    text.split(|&byte| byte == b' ').collect()
}

fn record(text: &[u8]) -> Record {
    let pairs = [("t", text), ("n", b"2"), ("p", b"1,2"), ("v", b"ab")];
    let pairs = pairs.map(|(name, value)| (name.into(), value.to_vec()));
    Record { value: Value::Hash(pairs.into()), deadline: None }
}

/// A definition is refused, or can be stored, and makes an index that takes any document.
pub fn index_definitions(bytes: &[u8]) {
    let text = varied(&mut Vary::new(bytes), &DEFINITIONS);
    let Ok(definition) = Definition::parse(&words(&text)) else { return };
    assert_eq!(Definition::parse(&definition.to_args()).as_ref(), Ok(&definition));
    let index = Index::new(b"i", Arc::new(definition), 1);
    index.put(b"k", Slot::MIN, &record(bytes));
    index.remove(b"k");
    assert_eq!(index.info(&SCOPE).expect("nothing stops it").records, 0);
}

/// A query is refused, or finds a document by the postings exactly if it matches it without them.
pub fn search_queries(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let options = QueryOptions {
        dialect: if vary.below(4) == 3 { 1 } else { 2 },
        params: vec![(b"p".to_vec(), b"ac".to_vec())],
        ..QueryOptions::default()
    };
    let definition = Arc::new(Definition::parse(&words(DEFINITIONS[0].as_bytes())).unwrap());
    let Ok(query) = Query::parse(&varied(&mut vary, &QUERIES), &options, &definition) else {
        return;
    };
    assert!(query.explain(&definition).ends_with(b"\n"));

    let text = varied(&mut vary, &["The cats, red dog, \\-é"]);
    let index = Index::new(b"i", definition.clone(), 1);
    index.put(b"k", Slot::MIN, &record(&text));
    let statistics = index.statistics(&query, &SCOPE).unwrap();
    let top = Top { order: Order::Score, count: 1, load: &|_| None };
    let found = index.find(&query, Some(&statistics), &SCOPE, &top).unwrap();
    let again = index.recheck(&query, Some(&statistics), b"k", &record(&text), SCOPE.stop).unwrap();
    if query.nearest().is_none_or(|(k, _)| k > 0) {
        assert_eq!(found.hits.first().map(|hit| hit.score), again.map(|hit| hit.score));
    }
    let summary = Summary { words: vary.below(5), ..Summary::default() };
    let tags = Highlight::default();
    query.excerpt(&definition, 0, &text, Some(&tags), Some(&summary), SCOPE.stop).unwrap();
}

/// The items of a module's value, as Redis saves them to a string.
fn redis_payload() -> Vec<u8> {
    let item = |word: &str| match (word.parse::<u8>(), word.parse::<f64>()) {
        (Ok(number), _) => vec![2, 0x40, number],
        (_, Ok(double)) => [&[4][..], &double.to_le_bytes()].concat(),
        _ => [&[5, word.len() as u8 + 1], word.as_bytes(), &[0]].concat(),
    };
    REDIS_INDEX.split(' ').flat_map(item).collect()
}

const FOREIGN_CREATE: &str = "PREFIX 1 a NOSTOPWORDS PUNCTUATION , TEMPORARY 9 SCHEMA t AS u TEXT \
    PHONETIC dm:en s GEOSHAPE FLAT v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 RERANK x";

/// Another server's definition is refused, or yields arguments that can be parsed or refused.
pub fn foreign_indexes(bytes: &[u8]) {
    let valkey = |schema: &[u8]| {
        let section = [&[8, 1, 0x1a, schema.len() as u8], schema].concat();
        let items = [Item::Unsigned(0), Item::Unsigned(1), Item::String(section)];
        foreign::valkey_aux(&mut items.into_iter())
    };
    assert!(foreign::redis_restored(26, &redis_payload()).is_ok() && valkey(VALKEY_INDEX).is_ok());
    let mut vary = Vary::new(bytes);
    let version = if vary.flag() { 16 + vary.below(15) as u32 } else { 26 };
    let input = vary.input(&[redis_payload(), VALKEY_INDEX.to_vec()]);
    let _ = foreign::valkey_update(bytes, &input);
    let mut items = input.iter().map(|&byte| match byte % 3 {
        0 => Item::Unsigned((byte / 3).into()),
        1 => Item::String(vec![byte]),
        _ => Item::Double(byte.into()),
    });
    let _ = foreign::redis_dictionaries(&mut items);
    let from_redis = foreign::redis_restored(version, &input);
    let command = vary.input(&[FOREIGN_CREATE.into()]);
    let args: Vec<&[u8]> = command.split(|&byte| byte == b' ').collect();
    let created = [
        foreign::redis_created(b"i", 0, &args),
        foreign::redis_altered(b"i", &args),
        foreign::valkey_created(b"i", 0, &args),
    ];
    for index in valkey(&input).unwrap_or_default().into_iter().chain(from_redis).chain(created) {
        let _ = Definition::parse(&index.args);
    }
}
