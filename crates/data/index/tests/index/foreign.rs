//! The definitions of other servers, from items that are built here by their layouts.

use crate::{define, words};
use tessera_index::Definition;
use tessera_index::foreign::{self, Foreign, Item, Update};

/// Numbers, doubles (with a point), and strings that get a zero byte.
fn items(text: &str) -> Vec<Item> {
    let item = |word: &str| match (word.parse(), word.parse()) {
        (Ok(number), _) => Item::Unsigned(number),
        (_, Ok(double)) => Item::Double(double),
        _ => Item::String([word.as_bytes(), &[0]].concat()),
    };
    words(text).into_iter().map(item).collect()
}

fn redis_index(version: u32) -> Vec<Item> {
    let graph = match version {
        ..25 => "1000 8 100 20",
        25 | 26 => "8 100 20 0.01",
        27 => "8 100 20 0.01 1",
        _ => "8 100 20 0.01 1 10240 1",
    };
    let index_all = if version >= 24 { "0" } else { "" };
    items(&format!(
        "idx 347 4  t 1 $.t 1 11 0 0 2.0  g 1 $.g 8 512 0 1 |  shape 1 $.s 32 0 0 1 \
         v 1 $.v 16 0 0 8 2 1 1024 3 4 2 0 {graph}  JSON 1 doc: 0 0 0 0 1.0 9 {index_all} \
         1 und  1 boy 1 group  0 1 alias"
    ))
}

fn assert_is_redis_index(index: &Foreign) {
    let expected = define(
        "ON JSON PREFIX 1 doc: LANGUAGE german STOPWORDS 1 und SCHEMA \
         $.t AS t TEXT WEIGHT 2 NOSTEM SORTABLE $.g AS g TAG SEPARATOR | CASESENSITIVE INDEXMISSING \
         $.v AS v VECTOR HNSW 12 TYPE FLOAT16 DIM 4 DISTANCE_METRIC COSINE M 8 EF_CONSTRUCTION 100 \
         EF_RUNTIME 20",
    );
    assert_eq!(Definition::parse(&index.args), Ok(expected));
    assert_eq!(index.name, b"idx");
    assert_eq!(index.aliases, [b"alias"]);
    assert_eq!(index.left_out, ["PHONETIC of field `t`", "GEOSHAPE field `shape`"]);
    assert_eq!(index.synonyms, [(b"boy".to_vec(), vec![b"group".to_vec()])]);
}

#[test]
fn each_version_of_redis_aux_data_is_read() {
    for version in 23..=29 {
        let all = [items("2"), redis_index(version), redis_index(version)].concat();
        let indexes = foreign::redis_aux(version, &mut all.iter().cloned()).unwrap();
        assert_eq!(indexes.len(), 2);
        indexes.iter().for_each(assert_is_redis_index);
        for len in 0..all.len() {
            assert!(foreign::redis_aux(version, &mut all[..len].iter().cloned()).is_err());
        }
    }
    assert!(foreign::redis_aux(30, &mut items("0").into_iter()).is_err());
}

#[test]
fn the_payload_of_a_slot_migration_is_read() {
    let mut payload = Vec::new();
    for item in redis_index(26) {
        payload.extend(match item {
            Item::Unsigned(number) => [&[2, 0x80][..], &(number as u32).to_be_bytes()].concat(),
            Item::Double(number) => [&[4][..], &number.to_le_bytes()].concat(),
            // In LZF, a small first byte starts a literal run.
            Item::String(bytes) => {
                let len = bytes.len() as u8;
                [&[5, 0xc3, len + 1, len, len - 1][..], &bytes].concat()
            }
            _ => unreachable!(),
        });
    }
    assert_is_redis_index(&foreign::redis_restored(26, &payload).unwrap());
}

/// A field of a protobuf message, with less than 16 KiB.
fn nested(field: u8, parts: &[&[u8]]) -> Vec<u8> {
    let bytes = parts.concat();
    [&[field << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8][..], &bytes].concat()
}

fn attribute(name: &[u8], index: Vec<u8>) -> Vec<u8> {
    nested(6, &[&nested(1, &[name]), &nested(2, &[b"my_", name]), &nested(3, &[&index])])
}

fn valkey_schema() -> Vec<u8> {
    let graph = nested(6, &[&[8, 8, 16, 100, 24, 20]]);
    [
        nested(1, &[b"idx"]),
        nested(2, &[b"doc:"]),
        vec![3 << 3, 1, 8 << 3, 5],
        attribute(b"n", nested(2, &[])),
        attribute(b"g", nested(3, &[&nested(1, &[b";"]), &[16, 1]])),
        attribute(b"v", nested(1, &[&[8, 4, 24, 2, 32, 1], &graph])),
        attribute(b"future", nested(9, &[])),
    ]
    .concat()
}

fn assert_is_valkey_index(index: &Foreign) {
    let expected = define(
        "PREFIX 1 doc: DIALECT 2 SCHEMA my_n AS n NUMERIC my_g AS g TAG SEPARATOR ; CASESENSITIVE \
         my_v AS v VECTOR HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC IP M 8 EF_CONSTRUCTION 100 \
         EF_RUNTIME 20",
    );
    assert_eq!(Definition::parse(&index.args), Ok(expected));
    assert_eq!((&index.name[..], index.database), (&b"idx"[..], 5));
    assert_eq!(index.left_out, ["field `future`"]);
}

#[test]
fn valkey_aux_data_is_read_past_its_graphs() {
    let section = [&[8, 1, 16, 1][..], &nested(3, &[&valkey_schema()])].concat();
    let strings = [section, vec![8, 1], nested(1, &[b"links"]), nested(1, &[]), vec![], vec![8, 2]];
    let mut all = items("65536 2").into_iter().chain(strings.map(Item::String));
    let indexes = foreign::valkey_aux(&mut all).unwrap();
    assert_eq!(all.next(), None);
    assert_eq!(indexes.len(), 1);
    assert_is_valkey_index(&indexes[0]);
}

#[test]
fn a_valkey_update_creates_or_drops() {
    let kind = nested(1, &[b"type.googleapis.com/valkey_search.data_model.IndexSchema"]);
    let entry = nested(4, &[&kind, &nested(2, &[&valkey_schema()])]);
    let Ok(Update::Create(index)) = foreign::valkey_update(b"{5}idx", &entry) else { panic!() };
    assert_is_valkey_index(&index);
    let dropped = Update::Drop { name: b"idx".to_vec(), database: 5 };
    assert_eq!(foreign::valkey_update(b"{5}idx", &[8, 2]), Ok(dropped));
    assert!(foreign::valkey_update(b"idx", &entry[..entry.len() - 1]).is_err());
}

#[test]
fn a_valkey_index_keeps_its_filter_and_short_floats_and_names_what_is_unknown() {
    let vector = |metric, element| nested(1, &[&[8, 4, 24, metric, 32, element]]);
    let schema = [
        nested(15, &[b"@g=='a'"]),
        attribute(b"half", vector(1, 2)),
        attribute(b"brain", vector(1, 3)),
        attribute(b"element", vector(1, 4)),
        attribute(b"metric", vector(4, 1)),
        attribute(b"g", nested(3, &[&nested(1, &[b","]), &[3 << 3, 1]])),
        // The language, and field 16.
        vec![4 << 3, 2, 0x80, 1, 1],
    ];
    let section = Item::String(nested(3, &[&schema.concat()]));
    let indexes = foreign::valkey_aux(&mut items("0 1").into_iter().chain([section])).unwrap();
    let expected = define(
        "FILTER @g=='a' DIALECT 2 SCHEMA \
         my_half AS half VECTOR FLAT 6 TYPE FLOAT16 DIM 4 DISTANCE_METRIC L2 \
         my_brain AS brain VECTOR FLAT 6 TYPE BFLOAT16 DIM 4 DISTANCE_METRIC L2 my_g AS g TAG",
    );
    assert_eq!(Definition::parse(&indexes[0].args), Ok(expected));
    assert_eq!(
        indexes[0].left_out.join("; "),
        "field `element`; field `metric`; unknown option number 3 of field `g`; \
         LANGUAGE number 2; unknown option number 16; \
         documents that lack a field which FILTER compares"
    );
}
