//! Matches, scores, sorting and highlighting.

use crate::{EVERYTHING, assert_finds, blob, create, find, hash, keys, options, parse, put};
use tessera_index::{Highlight, Index, Order, QueryOptions, Scorer, Summary, Top};

fn texts(schema: &str, all: &[&str]) -> Index {
    let index = create(schema);
    for (key, text) in ["a", "b", "c", "d"].iter().zip(all) {
        put(&index, key, &hash(&[("t", text)]));
    }
    index
}

#[test]
fn words_are_folded_and_stemmed() {
    let all = ["Running DOGS", "he runs\nÄPFEL", r"run e\-mail", "ΟΔΟΣ under_score"];
    let index = texts("SCHEMA t TEXT", &all);
    assert_finds(
        &index,
        &options(),
        &[
            ("run", "a b c"),
            ("running", "a b c"),
            ("\"running\"", "a"),
            ("äpfel", "b"),
            ("οδος", "d"),
            (r"e\-mail", "c"),
            ("mail | under", ""),
            ("%apfel%", "b"),
            ("w'?pfel'", "b"),
            ("r*", ""),
        ],
    );
    assert_finds(&index, &QueryOptions { verbatim: true, ..options() }, &[("run", "c")]);
    assert_finds(&texts("SCHEMA t TEXT NOSTEM", &all), &options(), &[("runs", "b")]);
}

#[test]
fn a_document_can_name_its_language_and_score() {
    let index = create("LANGUAGE_FIELD l SCORE_FIELD s SCORE 0.5 STOPWORDS 1 und SCHEMA t TEXT");
    put(&index, "a", &hash(&[("t", "Katzen und"), ("l", "german"), ("s", "0.25")]));
    put(&index, "b", &hash(&[("t", "the Katzen")]));
    let german =
        QueryOptions { language: tessera_index::Language::parse(b"german").ok(), ..options() };
    assert_finds(&index, &german, &[("katze", "a"), ("the", "b"), ("und", "")]);
    let by_score = QueryOptions { scorer: Scorer::DocScore, ..options() };
    let hits = find(&index, "*", &by_score, Order::Score).hits;
    assert_eq!([hits[0].score, hits[1].score], [0.5, 0.25]);
}

#[test]
fn slop_and_order_limit_an_intersection() {
    let index = texts("SCHEMA t TEXT", &["x y", "y x", "x of z y", "x z z y"]);
    for (slop, in_order, expected) in [
        (Some(0), true, "a"),
        (Some(0), false, "a b"),
        (Some(1), true, "a c"),
        (Some(2), false, "a b c d"),
        (None, true, "a c d"),
    ] {
        assert_finds(&index, &QueryOptions { slop, in_order, ..options() }, &[("x y", expected)]);
    }
    assert_finds(&index, &options(), &[("\"z z\"", "d"), ("\"x of z\"", "c d")]);
    let unordered = texts("NOOFFSETS SCHEMA t TEXT", &["x y", "y x"]);
    assert_finds(&unordered, &options(), &[("\"x y\"", "a b")]);
}

#[test]
fn options_restrict_fields_keys_and_numbers() {
    let index = create("SCHEMA t TEXT u TEXT n NUMERIC p GEO");
    put(&index, "a", &hash(&[("t", "x"), ("n", "1"), ("p", "179.999,10")]));
    put(&index, "b", &hash(&[("u", "x"), ("n", "2"), ("p", "0 0")]));
    let bytes = |text: &str| text.as_bytes().to_vec();
    for (options, expected) in [
        (QueryOptions { in_fields: Some(vec![bytes("u")]), ..options() }, "b"),
        (QueryOptions { in_keys: Some(vec![bytes("z"), bytes("a")]), ..options() }, "a"),
        (QueryOptions { filters: vec![["n", "(1", "inf"].map(bytes)], ..options() }, "b"),
        (
            QueryOptions {
                geo_filters: vec![["p", "-180", "10", "1", "km"].map(bytes)],
                ..options()
            },
            "a",
        ),
    ] {
        assert_finds(&index, &options, &[("x", expected)]);
    }
}

#[test]
fn scores_follow_their_formulas() {
    let index = texts("SCHEMA t TEXT WEIGHT 2", &["x x y", "y", "z z z z"]);
    // In document a, x has a frequency of 4 and the length is 6. The average length is 16 / 3.
    let standard =
        (1.0 + 2.5 / 1.5_f64).ln() * 4.0 * 2.2 / (4.0 + 1.2 * (0.25 + 0.75 * 18.0 / 16.0));
    for (scorer, expected) in [
        (Scorer::Bm25Std, 3.0 * standard),
        (Scorer::Bm25StdTanh(4.0), (3.0 * standard / 4.0).tanh()),
        (Scorer::Bm25, 3.0 * 2.0 * 4.0 / (4.0 + 1.2 * (0.5 + 8.0 / 3.0))),
        (Scorer::TfIdf, 3.0 * 2.0 * 4.0 / 4.0),
        (Scorer::TfIdfDocNorm, 3.0 * 2.0 * 4.0 / 6.0),
        (Scorer::DisMax, 3.0 * 4.0),
    ] {
        let found =
            find(&index, "x=>{$weight:3}", &QueryOptions { scorer, ..options() }, Order::Score);
        assert!((found.hits[0].score - expected).abs() < 1e-6, "{scorer:?}: {found:?}");
    }
    assert_eq!(keys(&find(&index, "y", &options(), Order::Score)), "b a");
    assert_eq!(keys(&find(&index, "y ~x", &options(), Order::Score)), "a b");
}

#[test]
fn a_rare_tag_scores_higher_unless_tags_are_not_scored() {
    let index = texts("SCHEMA t TAG", &["x", "x", "y"]);
    assert_eq!(keys(&find(&index, "@t:{x|y}", &options(), Order::Score)), "c a b");
    let unscored = QueryOptions { scores_tags: false, ..options() };
    assert_eq!(keys(&find(&index, "@t:{x|y}", &unscored, Order::Score)), "a b c");
}

#[test]
fn filters_need_no_statistics() {
    let index = create("SCHEMA t TEXT g TAG n NUMERIC");
    for (text, expected) in [("@n>1 -x", false), ("x", true), ("@g:{x}", true), ("*", true)] {
        assert_eq!(parse(&index, text, &options()).unwrap().needs_statistics(), expected, "{text}");
    }
}

#[test]
fn a_wide_filter_finds_its_neighbors_whether_they_are_near_or_far() {
    let index = create("SCHEMA n NUMERIC vec VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
    for n in 0..20_000 {
        let key = n.to_string();
        put(&index, &key, &hash(&[("n", key.as_bytes()), ("vec", &blob(&[n as f32, 0.0]))]));
    }
    let cases = [("@n>3=>[KNN 2 @vec $v]", "4 5"), ("@n>500=>[KNN 2 @vec $v]", "501 502")];
    assert_finds(&index, &options(), &cases);
}

#[test]
fn any_field_can_be_sorted_by() {
    let index = create("SCHEMA t TEXT SORTABLE t AS raw TAG SORTABLE UNF t AS loaded TEXT");
    let load = |key: &[u8]| Some(hash(&[(if key == b"none" { "other" } else { "t" }, key)]));
    for key in ["a", "B", "c", "none"] {
        put(&index, key, &load(key.as_bytes()).unwrap());
    }
    let query = parse(&index, "*", &options()).unwrap();
    for (field, descending, expected) in [
        (0, false, "a B c none"),
        (0, true, "c B a none"),
        (1, false, "B a c none"),
        (2, true, "c a B none"),
    ] {
        let top = Top { order: Order::Field { field, descending }, count: 9, load: &load };
        assert_eq!(keys(&index.find(&query, None, &EVERYTHING, &top).unwrap()), expected);
    }
}

#[test]
fn matches_are_highlighted_and_summarized() {
    let index = create("SCHEMA t TEXT");
    let excerpt = |query: &str, text: &str, summary: Option<&Summary>| {
        let query = parse(&index, query, &options()).unwrap();
        let tags = Highlight { open: b"[".to_vec(), close: b"]".to_vec() };
        let text =
            query.excerpt(index.definition(), 0, text.as_bytes(), Some(&tags), summary, &|| false);
        String::from_utf8(text.unwrap()).unwrap()
    };
    assert_eq!(excerpt("run ca* -dog", "Cats, dogs: Running!", None), "[Cats], dogs: [Running]!");
    assert_eq!(excerpt("cat", " my cat, ", Some(&Summary::default())), "my [cat],... ");
    let filler = "one two three four five six seven eight nine ten";
    let text = format!("{filler} cat {filler} cat\n dog {filler}");
    let summary = Summary { fragments: 1, words: 4, ..Summary::default() };
    assert_eq!(excerpt("cat dog", &text, Some(&summary)), "nine ten [cat] [dog] one two... ");
    assert_eq!(excerpt("bird", &text, Some(&summary)), "one two three four five six");
}
