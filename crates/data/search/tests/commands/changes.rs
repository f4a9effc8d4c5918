//! Loading of documents, including those that have changed since they matched.

use crate::cluster::Cluster;
use tessera_slot::{Slot, SlotSet};

const KNN: &str = "FT.SEARCH i `*=>[KNN 2 @v $q AS d]` PARAMS 2 q <0> DIALECT 2 SORTBY d";

/// The keys 0 to 9, whose numbers and vectors have the same values.
fn numbers(shards: usize, options: &str) -> Cluster {
    let vector = "v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let mut cluster = Cluster::new(shards, &format!("{options} SCHEMA n NUMERIC {vector}"));
    for n in 0..10 {
        cluster.put(&n.to_string(), &format!("n {n} v <{n}> x old"));
    }
    cluster
}

#[test]
fn only_the_documents_that_a_reply_shows_are_loaded() {
    let cluster = numbers(1, "");
    let cases = [
        (&format!("{KNN} NOCONTENT")[..], 0),
        (&format!("{KNN} RETURN 2 d n"), 0),
        (&format!("{KNN} LIMIT 0 1"), 1),
        ("FT.SEARCH i * LIMIT 0 0", 0),
        ("FT.SEARCH i * SORTBY n LIMIT 6 3", 3),
        ("FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 n", 0),
        ("FT.AGGREGATE i * LOAD * SORTBY 1 @n MAX 2", 2),
    ];
    for (line, loads) in cases {
        assert!(cluster.answer(line).is_ok(), "{line}");
        assert_eq!(cluster.take_loads(), loads, "{line}");
    }
}

#[test]
fn a_page_is_refilled_when_documents_vanish_stop_matching_or_fall_behind() {
    for shards in [1, 2] {
        let mut cluster = numbers(shards, "");
        cluster.change_unnoticed("0", None);
        cluster.change_unnoticed("1", Some("n 100 v <100> x new"));
        cluster.change_unnoticed("2", Some("n 8.5 v <8.5> x new"));
        cluster.change_unnoticed("3", Some("n 3 v <3> x new"));
        cluster.check(&[
            ("FT.SEARCH i `@n:[0 9]` SORTBY n LIMIT 0 2 RETURN 1 x", "[:8 3 [x new] 4 [x old]]"),
            (&format!("{KNN} RETURN 2 d x"), "[:2 3 [d 9 x new] 4 [d 16 x old]]"),
            ("FT.AGGREGATE i `@n:[0 4]` LOAD 2 n x", "[:2 [n 3 x new] [n 4 x old]]"),
        ]);
    }
}

#[test]
fn a_document_that_moves_before_the_offset_pushes_another_into_the_page() {
    let mut cluster = numbers(1, "");
    cluster.change_unnoticed("3", Some("n -1 x new"));
    cluster.check(&[("FT.SEARCH i * SORTBY n LIMIT 3 2 RETURN 1 x", "[:10 2 [x old] 4 [x old]]")]);
}

#[test]
fn a_document_that_has_left_the_filter_of_its_index_is_not_shown() {
    let mut cluster = numbers(1, "FILTER `@x == 'old'`");
    cluster.change_unnoticed("0", Some("n 0 v <0> x new"));
    cluster.check(&[("FT.SEARCH i * SORTBY n LIMIT 0 1 RETURN 1 x", "[:9 1 [x old]]")]);
}

#[test]
fn every_counted_document_of_a_watched_slot_is_reported() {
    let mut cluster = numbers(1, "");
    let mut watched = SlotSet::EMPTY;
    for key in ["0", "1", "5", "9"] {
        watched.insert(Slot::of_key(key.as_bytes()));
    }
    cluster.shards[0].watched = Some(watched);
    cluster.change_unnoticed("0", None);
    let cases = [
        ("FT.SEARCH i `@n:[0 8]` SORTBY n LIMIT 0 1 RETURN 1 x", "[:8 1 [x old]]", "15"),
        ("FT.SEARCH i `@n:[1 9]` SORTBY n DESC LIMIT 1 1 NOCONTENT", "[:9 8]", "159"),
        ("FT.SEARCH i `@n:[2 9]` LIMIT 0 0", "[:8]", "59"),
        (&format!("{KNN} LIMIT 0 1 NOCONTENT"), "[:2 0]", "01"),
        ("FT.AGGREGATE i * LOAD 1 x GROUPBY 0 REDUCE COUNT 0 AS n", "[:1 [n 9]]", "159"),
    ];
    for (line, reply, keys) in cases {
        assert_eq!(cluster.ask(line), reply);
        let counted: Vec<u8> = cluster.shards[0].counted.take().into_iter().flatten().collect();
        assert_eq!(counted, keys.as_bytes(), "{line}");
    }
}
