//! The values of hashes and JSON documents, and their life in an index.

use crate::{EVERYTHING, assert_finds, blob, create, find, hash, json, keys, options, put};
use tessera_index::{GraphCursor, Index, Order, Record};
use tessera_slot::SlotSet;

#[test]
fn tags_are_split_trimmed_and_folded() {
    let index = create("SCHEMA g TAG INDEXEMPTY INDEXMISSING g AS c TAG SEPARATOR ; CASESENSITIVE");
    put(&index, "a", &hash(&[("g", " New York ,x;Y")]));
    put(&index, "b", &hash(&[("g", "x,")]));
    put(&index, "c", &hash(&[("other", "x")]));
    let cases = [
        ("@g:{NEW york}", "a"),
        ("@g:{x}", "b"),
        ("@g:{''}", "b"),
        ("@c:{Y}", "a"),
        ("@c:{y}", ""),
        ("ismissing(@g)", "c"),
    ];
    assert_finds(&index, &options(), &cases);
    assert_eq!(index.tag_values(0, &EVERYTHING).unwrap(), [&b""[..], b"new york", b"x", b"x;y"]);
}

#[test]
fn long_tags_are_compared_in_full() {
    let index = create("SCHEMA g TAG");
    let long = "x".repeat(70_000);
    put(&index, "a", &hash(&[("g", format!("{long}aa,{long}bb"))]));
    put(&index, "b", &hash(&[("g", format!("{long}bb"))]));
    let first = format!("@g:{{{long}aa}}");
    assert_finds(
        &index,
        &options(),
        &[(&first, "a"), (&format!("-{first}"), "b"), ("@g:{*aa}", "a")],
    );
    put(&index, "a", &hash(&[("g", format!("{long}aa"))]));
    assert_finds(&index, &options(), &[(&first, "a"), ("@g:{*bb}", "b")]);
}

#[test]
fn a_path_may_select_several_values() {
    let index = create(
        "ON JSON SCHEMA $.t AS t TEXT $.g[*] AS g TAG $.ok AS ok TAG INDEXMISSING $..n AS n NUMERIC \
         $.v[*] AS vec VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
    );
    let first =
        r#"{"t":["x y",null,"z"],"g":["p,q"],"ok":true,"n":1,"o":{"n":9},"v":[[5,5],[0,1]]}"#;
    put(&index, "a", &json(first));
    put(&index, "b", &json(r#"{"t":"y z","ok":null,"n":[4,null],"v":[[0,2]]}"#));
    put(&index, "c", &json("{}"));
    let cases = [
        ("y z", "a b"),
        ("\"y z\"", "b"),
        (r"@g:{p\,q} @ok:{true}", "a"),
        ("ismissing(@ok)", "c"),
        ("@n:[2 8]", "b"),
        ("@n:[1 1] @n>8", "a"),
        ("*=>[KNN 1 @vec $v]", "a"),
        ("@vec:[VECTOR_RANGE 4 $v]", "a b"),
    ];
    assert_finds(&index, &options(), &cases);
}

#[test]
fn one_invalid_value_removes_the_document() {
    let index = create(
        "ON JSON SCHEMA $.t AS t TEXT $.n AS n NUMERIC $.p AS p GEO \
         $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2",
    );
    let invalid =
        [r#"{"t":1}"#, r#"{"n":"1"}"#, r#"{"p":"0,90"}"#, r#"{"v":[1,2]}"#, r#"{"v":[300]}"#];
    for text in invalid {
        put(&index, "a", &json(r#"{"t":"x"}"#));
        put(&index, "a", &json(text));
        assert!(!index.contains(b"a"), "{text}");
    }
    let info = index.info(&EVERYTHING).unwrap();
    assert_eq!(info.failures, 5);
    assert_eq!(
        info.last_failure,
        Some(("Invalid vector element at index 0".into(), b"a".to_vec()))
    );
}

#[test]
fn a_fingerprint_covers_only_indexed_values() {
    let index = create("SCHEMA t TEXT u TEXT");
    put(&index, "a", &hash(&[("t", "x")]));
    let fingerprint = find(&index, "x", &options(), Order::Key).hits[0].fingerprint();
    assert_eq!(index.fingerprint(&hash(&[("other", "y"), ("t", "x")])), fingerprint);
    assert_ne!(index.fingerprint(&hash(&[("u", "x")])), fingerprint);
}

#[test]
fn a_key_is_due_until_it_is_written_again() {
    let index = create("SCHEMA t TEXT");
    let until = |deadline| Record { deadline, ..hash(&[("t", "x")]) };
    put(&index, "a", &until(Some(10)));
    put(&index, "b", &until(Some(20)));
    assert_eq!(index.next_deadline(), Some(10));
    assert!(index.due(9, 5).is_empty());
    assert_eq!(index.due(10, 5), [b"a"]);
    assert_eq!(index.due(20, 1).len(), 1);
    put(&index, "a", &until(None));
    assert_eq!(index.due(20, 5), [b"b"]);
    index.remove(b"b");
    assert_eq!(index.next_deadline(), None);
    assert_finds(&index, &options(), &[("x", "a")]);
}

#[test]
fn a_saved_graph_is_not_linked_again() {
    let schema = |name: &str| {
        format!("SCHEMA v AS {name} VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2")
    };
    let fill = |index: &Index| {
        for n in 0..3000 {
            put(index, &n.to_string(), &hash(&[("v", blob(&[(n % 50) as f32, (n / 50) as f32]))]));
        }
    };
    let saved = create(&schema("vec"));
    fill(&saved);
    assert!(saved.unlinked() > 0);
    while saved.work() {}
    let mut cursor = GraphCursor::default();
    let chunks: Vec<_> = std::iter::from_fn(|| saved.save_graphs(&mut cursor)).collect();
    assert!(create(&schema("other")).restore_graph(&chunks[0]).is_err());

    // Another seed gives the keys other ids.
    let restored = Index::new(b"restored", saved.definition().clone(), 99);
    chunks.iter().for_each(|chunk| restored.restore_graph(chunk).unwrap());
    fill(&restored);
    restored.finish_restoring();
    assert_eq!(restored.unlinked(), 0);
    assert_finds(&restored, &options(), &[("*=>[KNN 3 @vec $v]", "0 1 50")]);
}

#[test]
fn memory_comes_back_after_deletions() {
    let index = create("SCHEMA t TEXT g TAG n NUMERIC");
    let empty = index.memory();
    assert!(empty < 10_000, "{empty}");
    let keys: Vec<String> = (0..20_000).map(|n| n.to_string()).collect();
    for key in &keys {
        put(&index, key, &hash(&[("t", &format!("common w{key}")), ("g", key), ("n", key)]));
    }
    let full = index.memory();
    let mut listed = 0;
    let mut cursor = Some(0);
    while let Some(at) = cursor {
        let (step, next) = index.keys(at, &SlotSet::FULL);
        listed += step.len();
        cursor = next;
    }
    assert_eq!(listed, keys.len());
    keys.iter().filter(|key| !key.ends_with('7')).for_each(|key| index.remove(key.as_bytes()));
    assert!(index.memory() < full / 6, "{} of {full}", index.memory());
    keys.iter().for_each(|key| index.remove(key.as_bytes()));
    assert_eq!(index.memory(), empty);
    assert_eq!(index.info(&EVERYTHING).unwrap(), tessera_index::Info::default());
}

#[test]
fn entries_that_only_a_query_has_are_not_data() {
    let departing = || -tessera_memory::data_taken_by_thread();
    let index = create("SCHEMA t TAG");
    let tag = |letter: &str| hash(&[("t", letter.repeat(10_000))]);
    ["a", "b", "c"].into_iter().for_each(|key| put(&index, key, &tag("x")));
    put(&index, "a", &tag("y"));
    assert_eq!(departing(), 0);

    let found = find(&index, "*", &options(), Order::Key);
    put(&index, "a", &tag("z"));
    put(&index, "a", &tag("w"));
    index.remove(b"b");
    index.free_outlived();
    assert!((20_000..21_000).contains(&departing()), "{}", departing());
    assert_eq!(keys(&found), "a b c");

    drop(found);
    index.free_outlived();
    assert_eq!(departing(), 0);
}
