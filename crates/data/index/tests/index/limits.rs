//! Limits, timeouts, and input that is meant to do harm.

use crate::{EVERYTHING, Random, blob, create, hash, options, parse, put, top, words};
use proptest::prelude::*;
use std::cell::Cell;
use tessera_index::{Definition, Error, Highlight, Language, Order, QueryOptions, Scope, Summary};

const SCHEMA: &str = "SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC p GEO \
    vec VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

#[test]
fn a_query_beyond_a_limit_is_refused() {
    let index = create(SCHEMA);
    let options =
        QueryOptions { params: vec![(b"big".to_vec(), vec![b'x'; 1 << 20])], ..options() };
    for (text, error) in [
        ("x".repeat(1 << 21), "A query is limited to 1048576 bytes"),
        ("(".repeat(100_000), "A query is limited to 256 levels"),
        ("-".repeat(100_000), "A query is limited to 256 levels"),
        (format!("@g:{{{}x}}", "x|".repeat(70_000)), "A query is limited to 65536 terms"),
        ("$big ".repeat(20), "The terms of a query are limited to 16777216 bytes"),
        ("*$big*".to_owned(), "A pattern is limited to 1024 bytes"),
    ] {
        assert_eq!(parse(&index, &text, &options).unwrap_err().to_string(), error);
    }
}

#[test]
fn the_deepest_query_runs() {
    let index = create(SCHEMA);
    put(&index, "a", &hash(&[("t", "x y")]));
    let text = "(".repeat(254) + "x" + &" y | z)=>{$slop:9}".repeat(254);
    crate::assert_finds(&index, &options(), &[(&text, "a")]);
}

#[test]
fn a_long_query_ends_at_the_first_poll_that_says_so() {
    let index = create(SCHEMA);
    put(&index, "long", &hash(&[("g", "x".repeat(1 << 20)), ("t", "x y ".repeat(50_000))]));
    for text in [format!("@g:{{w'*{}y'}}", "x".repeat(900)), format!("\"{}\"", "x y ".repeat(500))]
    {
        let polls = Cell::new(0);
        let stop = || polls.replace(polls.get() + 1) == 20;
        let query = parse(&index, &text, &options()).unwrap();
        let found =
            index.find(&query, None, &Scope { stop: &stop, ..EVERYTHING }, &top(Order::Key, 1));
        assert_eq!(found.unwrap_err(), Error::Timeout);
        assert_eq!(polls.get(), 21);
    }
}

#[test]
fn a_pattern_is_never_cut_short() {
    let index = create("SCHEMA t TEXT NOSTEM");
    for part in 0..21 {
        let text: String = (0..10_000).map(|n| format!("xx{part}_{n} ")).collect();
        put(&index, &part.to_string(), &hash(&[("t", text)]));
    }
    let query = parse(&index, "xx*", &options()).unwrap();
    assert_eq!(index.find(&query, None, &EVERYTHING, &top(Order::Key, 1)).unwrap().total, 21);
    let error = index.statistics(&query, &EVERYTHING).unwrap_err();
    assert_eq!(error.to_string(), "The patterns of a query may match 200000 words at most");
}

const QUERY_PIECES: &str = r#"x xy é 1 -1.5 inf ( ) ( ) | - ~ * % " ' \ { } [ ] : ; => @t: @g:{ @n:[ @n>
    @p:[0,0,9,km] w'*x?' $v $slop: $weight: =>{ ismissing(@g) @vec:[VECTOR_RANGE,9,$v] =>[KNN,2,@vec,$v]"#;
const DEFINITION_PIECES: &str = "a b AS AS TEXT TAG NUMERIC GEO SORTABLE UNF NOINDEX WEIGHT 1 SEPARATOR \
    NOSTEM INDEXMISSING INDEXEMPTY VECTOR FLAT 0";

fn jumble(random: &mut Random, pieces: &[&str], end: usize) -> String {
    (0..random.below(end))
        .map(|_| random.pick(pieces).to_owned() + random.pick(&["", " "]))
        .collect()
}

proptest! {
    #[test]
    fn jumbled_queries_are_refused_or_agree_with_a_recheck(seed: u64) {
        let random = &mut Random(seed);
        let pieces = words(QUERY_PIECES);
        let index = create(SCHEMA);
        let text = jumble(random, &pieces, 30).into_bytes();
        let record = hash(&[("t", &text), ("g", &text), ("vec", &blob(&[1.0, 1.0]))]);
        put(&index, "a", &record);
        for _ in 0..200 {
            let options = QueryOptions { dialect: random.pick(&[1, 2]), ..options() };
            let query = jumble(random, &pieces, 7);
            let Ok(parsed) = parse(&index, &query, &options) else { continue };
            prop_assert!(parsed.explain(index.definition()).ends_with(b"\n"));
            let found = index.find(&parsed, None, &EVERYTHING, &top(Order::Key, 1)).unwrap();
            let again = index.recheck(&parsed, None, b"a", &record, &|| false).unwrap();
            prop_assert_eq!(found.total == 1, again.is_some(), "{}", query);
            let summary = Summary { words: random.below(5), ..Summary::default() };
            let tags = Highlight::default();
            parsed.excerpt(index.definition(), 0, &text, Some(&tags), Some(&summary), &|| false).unwrap();
        }
    }

    #[test]
    fn jumbled_definitions_are_refused_or_survive_being_stored(seed: u64) {
        let random = &mut Random(seed);
        let pieces = words(DEFINITION_PIECES);
        for _ in 0..200 {
            let mut args = vec!["SCHEMA"];
            args.extend((0..random.below(7)).map(|_| random.pick(&pieces)));
            if let Ok(definition) = Definition::parse(&args) {
                prop_assert_eq!(Definition::parse(&definition.to_args()), Ok(definition));
            }
        }
    }

    #[test]
    fn every_stemmer_takes_any_word(text in "([a-zäéıñşő]{1,9} |[α-ωά-ώ]{1,9} |[а-я]{1,9} |[ء-ْ]{1,9} |[அ-்]{1,9} |\\PC){40}") {
        for name in words(LANGUAGES) {
            prop_assert_eq!(Language::parse(name.as_bytes()).map(Language::name), Ok(name));
            let index = create(&format!("LANGUAGE {name} SCHEMA t TEXT"));
            put(&index, "a", &hash(&[("t", &text)]));
            prop_assert!(index.contains(b"a"));
        }
    }
}

const LANGUAGES: &str = "arabic danish dutch english finnish french german greek hungarian italian \
    norwegian portuguese romanian russian spanish swedish tamil turkish";
