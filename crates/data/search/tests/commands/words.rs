//! Synonyms, dictionaries and spelling correction, on one shard and on three.

use crate::cluster::{Cluster, borrowed, words, written};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use tessera_collections::module::{AuxItem, ModuleAux, ModuleId};
use tessera_resp::Protocol::{Resp2, Resp3};
use tessera_search::{Catalog, Takeover, list};

const SCHEMA: &str = "SCHEMA title TEXT body TEXT NOSTEM";

fn libraries() -> [Cluster; 2] {
    [1, 3].map(|shards| {
        let mut library = Cluster::new(shards, SCHEMA);
        library.define(&format!("FT.CREATE i {SCHEMA}"));
        library.put("a", "title `fast car` body cart");
        library.put("b", "title `quick auto` body cart");
        library.put("c", "title cars body `auto card`");
        library.put("d", "title `slow wagon` body cart");
        library
    })
}

fn listed(catalog: &Catalog, line: &str) -> String {
    written(Resp2, |reply| list(&borrowed(&words(line)), catalog, reply).map(drop))
}

fn refusal(catalog: &Catalog, args: &[&[u8]]) -> String {
    catalog.changes_of(args, 0).unwrap_err().to_string()
}

#[test]
fn a_word_finds_the_words_of_its_groups() {
    let scores = libraries().map(|mut library| {
        library.define("FT.SYNUPDATE i cars Car auto");
        library.define("FT.SYNUPDATE i trains SKIPINITIALSCAN wagon car");
        library.define("FT.SYNUPDATE i speed fast quick");
        for (query, expected) in [
            ("car", "[:4 a b c d]"),
            ("AUTO", "[:3 a b c]"),
            ("wagon", "[:2 a d]"),
            ("@body:car", "[:1 c]"),
            ("-auto", "[:1 d]"),
            ("`quick car` SLOP 0 INORDER", "[:2 a b]"),
            ("auto VERBATIM", "[:2 b c]"),
            ("`\"quick car\"`", "[:0]"),
        ] {
            let keys = library.ask(&format!("FT.AGGREGATE i {query} LOAD 1 @__key"));
            assert_eq!(keys.replace("[__key ", "").replace(']', "") + "]", expected, "{query}");
        }
        library.check(&[(
            "FT.SEARCH i fast INKEYS 1 b HIGHLIGHT RETURN 1 title",
            "[:1 b [title <b>quick</b> auto]]",
        )]);
        let dump = "[auto [cars] car [cars trains] fast [speed] quick [speed] wagon [trains]]";
        assert_eq!(listed(&library.catalog, "FT.SYNDUMP i"), dump);
        library.ask("FT.SEARCH i car WITHSCORES NOCONTENT")
    });
    assert_eq!(scores[0], scores[1]);
}

#[test]
fn synonyms_belong_to_their_index() {
    let [mut library, _] = libraries();
    for line in ["FT.ALIASADD x i", "FT.SYNUPDATE x g a b", "FT.ALTER i SCHEMA ADD n NUMERIC"] {
        library.define(line);
    }
    assert_eq!(listed(&library.catalog, "FT.SYNDUMP i"), "[a [g] b [g]]");
    assert_eq!(listed(&library.catalog, "FT.ALIASLIST i"), "[x]");
    assert_eq!(listed(&library.catalog, "FT._ALIASLIST"), "[x i]");
    assert!(listed(&library.catalog, "FT.ALIASLIST x").contains("no such index"));
    let before = library.catalog.excerpt(b"x");
    library.define("FT.SYNUPDATE i g c");
    assert_ne!(library.catalog.excerpt(b"x"), before, "shards with other synonyms disagree");
    library.define("FT.DROPINDEX i");
    assert!(listed(&library.catalog, "FT.SYNDUMP i").contains("no such index"));
    library.define("FT.CREATE i SCHEMA t TEXT");
    assert_eq!(listed(&library.catalog, "FT.SYNDUMP i"), "[]");
}

#[test]
fn misspelled_words_get_the_near_words_of_all_shards() {
    for mut library in libraries() {
        library.define("FT.DICTADD extra Carp cart wagons");
        library.check(&[
            ("FT.SPELLCHECK i `slow the card`", "[]"),
            (
                "FT.SPELLCHECK i cara",
                "[[TERM cara [[0.75 cart] [0.25 car] [0.25 card] [0.25 cars]]]]",
            ),
            ("FT.SPELLCHECK i @title:cara", "[[TERM cara [[0.25 car] [0.25 cars]]]]"),
            ("FT.SPELLCHECK i `quack -xyz quack`", "[[TERM quack [[0.25 quick]]] [TERM xyz []]]"),
            ("FT.SPELLCHECK i `atuo` DISTANCE 2 DIALECT 2", "[[TERM atuo [[0.5 auto]]]]"),
            ("FT.SPELLCHECK i `carp wagons` TERMS EXCLUDE extra", "[]"),
            ("FT.SPELLCHECK i tarp TERMS INCLUDE extra", "[[TERM tarp [[0 Carp]]]]"),
            ("FT.SPELLCHECK i tart TERMS INCLUDE extra", "[[TERM tart [[0.75 cart]]]]"),
            ("FT.SPELLCHECK i *", "[]"),
            ("FT.SPELLCHECK i car TERMS INCLUDE none", "Dict does not exist: none"),
            ("FT.SPELLCHECK i car TERMS extra", "TERMS must be followed by INCLUDE or EXCLUDE"),
            ("FT.SPELLCHECK i car DISTANCE 5", "DISTANCE must be a number from 1 to 4"),
        ]);
        let expected = "{results {quack [{quick ,0.25}]}}";
        assert_eq!(library.ask_in(Resp3, "FT.SPELLCHECK i quack"), expected);
    }
}

#[test]
fn word_lists_and_their_use_are_limited() {
    let [mut library, _] = libraries();
    let many: Vec<String> = (0..300).map(|number| format!("w{number}")).collect();
    let many = many.join(" ");
    assert!(library.ask(&format!("FT.SPELLCHECK i `{many}`")).contains("256 distinct words"));
    library.define(&format!("FT.SYNUPDATE i g {many}"));
    assert!(library.ask(&format!("FT.SEARCH i `{many}`")).contains("limited to 65536 terms"));
    let long = vec![b'x'; 3 << 20];
    let catalog = &library.catalog;
    assert!(refusal(catalog, &[b"FT.SYNUPDATE", b"i", b"g", &long]).contains("4194304 bytes"));
    assert!(refusal(catalog, &[b"FT.DICTADD", b"d", &long]).contains("1024 bytes"));
    assert!(refusal(catalog, &[b"FT.ALIASADD", b"\0dictionary d", b"i"]).contains("reserved"));
}

#[test]
fn release_0_4_0_can_keep_the_lists_and_pass_them_on() {
    #[derive(PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
    enum Kind {
        Index,
        Alias,
        Setting,
    }
    type Released = BTreeMap<(Kind, ByteBuf), (u64, Option<Vec<ByteBuf>>)>;

    let [mut library, _] = libraries();
    for line in ["FT.SYNUPDATE i g a b", "FT.DICTADD d c", "FT.CONFIG SET TIMEOUT 1"] {
        library.define(line);
    }
    let bytes = library.catalog.encode();
    let (prefix, entries) = bytes.split_at("search-1 ".len());
    let released: Released = postcard::from_bytes(entries).unwrap();
    assert_eq!([prefix, &postcard::to_vec(&released).unwrap()].concat(), bytes);
    assert_eq!(Catalog::decode(&bytes), Some(library.catalog));
}

#[test]
fn the_lists_in_a_snapshot_of_redis_are_taken_over() {
    let aux = |name: &str, version, text: &str| {
        let item = |word: &str| match (word.parse(), word.parse::<f64>()) {
            (Ok(number), _) => AuxItem::Unsigned(number),
            (_, Ok(double)) => AuxItem::Double(double.to_bits()),
            _ => AuxItem::Text([word.as_bytes(), &[0]].concat()),
        };
        let items = text.split_whitespace().map(item).collect();
        ModuleAux { id: ModuleId::new(name, version), items }
    };
    let index = "1 i 339 1  t 0 1 0 0 0 1.0  HASH 1 doc: 0 0 0 0 1.0 0 0  2 boy 2 g h kid 1 g  0 0";
    let mut catalog = Catalog::default();
    for aux in [
        aux("ft_index0", 26, index),
        aux("scdtype00", 1, ""),
        aux("scdtype00", 1, "2  d 2 one 1.0 two 1.0  e 1 Three 1.0"),
    ] {
        let takeover = Takeover::of_aux(&catalog, &aux);
        assert_eq!(takeover.warnings, [""; 0]);
        catalog.apply(takeover.changes);
    }
    assert_eq!(listed(&catalog, "FT.SYNDUMP i"), "[boy [g h] kid [g]]");
    assert_eq!(listed(&catalog, "FT.DICTDUMP d"), "[one two]");
    assert_eq!(listed(&catalog, "FT.DICTDUMP e"), "[Three]");
    let cut = Takeover::of_aux(&catalog, &aux("scdtype00", 1, "1 d 9999999999 one"));
    assert!(cut.warnings[0].contains("all dictionaries"), "{:?}", cut.warnings);
}
