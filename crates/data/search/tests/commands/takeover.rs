//! The commands of other servers' replication streams, as changes of a catalog.

use tessera_index::Definition;
use tessera_search::{Catalog, Takeover, describe_left_out};

fn words(line: &str) -> Vec<&[u8]> {
    line.split_whitespace().map(str::as_bytes).collect()
}

fn follow(catalog: &mut Catalog, database: usize, script: &str) {
    for line in script.split(';') {
        catalog.apply(Takeover::of_command(catalog, database, &words(line)).expect(line).changes);
    }
}

fn after(script: &str) -> Catalog {
    let mut catalog = Catalog::default();
    follow(&mut catalog, 0, script);
    catalog
}

fn target<'a>(catalog: &'a Catalog, name: &'a str) -> Option<&'a str> {
    catalog.resolve(name.as_bytes()).map(|it| str::from_utf8(it.0).unwrap())
}

/// The lost parts of all indexes.
fn left_out(catalog: &Catalog) -> String {
    let lines = catalog.left_out().map(|(name, parts)| describe_left_out(name, parts));
    lines.collect::<Vec<_>>().join(" + ").replace(" is not taken over whole. Left out", "")
}

#[test]
fn a_command_keeps_its_meaning_or_names_what_it_loses() {
    const VECTOR: &str = "TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    for (script, wanted, lost) in [
        (
            "FT.CREATE i ON JSON SCHEMA $.t AS t TAG $.u AS u TAG SEPARATOR | SORTABLE",
            "ON JSON DIALECT 2 SCHEMA $.t AS t TAG SEPARATOR , $.u AS u TAG SEPARATOR |",
            "",
        ),
        (
            "FT.CREATE i PREFIX 1 nostem NOSTOPWORDS WITHOFFSETS NOSTEM MINSTEMSIZE 4 \
             SCHEMA t TEXT NOSUFFIXTRIE v VECTOR FLAT 6 VECTOR_ SORTABLE",
            "PREFIX 1 nostem STOPWORDS 0 DIALECT 2 SCHEMA t TEXT NOSTEM v VECTOR FLAT 6 VECTOR_",
            "",
        ),
        (
            "FT.CREATE i PUNCTUATION . MINSTEMSIZE 6 SKIPINITIALSCAN SCHEMA t TEXT",
            "DIALECT 2 SCHEMA t TEXT",
            "'i': SKIPINITIALSCAN; PUNCTUATION; MINSTEMSIZE",
        ),
        ("_FT._CREATEIFNX i ON JSON ASYNC SCHEMA $.t TAG", "ON JSON SCHEMA $.t TAG", ""),
        (
            "_FT._CREATEIFNX i SCHEMA v VECTOR HNSW 10 VECTOR_ COMPRESSION SQ8 RERANK TRUE \
             phonetic TAG weight NUMERIC",
            "SCHEMA v VECTOR HNSW 6 VECTOR_ phonetic AS phonetic TAG weight NUMERIC",
            "",
        ),
        (
            "_FT._CREATEIFNX i TEMPORARY 9 LANGUAGE yiddish SCHEMA t TEXT PHONETIC dm:en SORTABLE \
             s GEOSHAPE FLAT INDEXMISSING v VECTOR SVS-VAMANA 8 VECTOR_ GRAPH_MAX_DEGREE 9",
            "SCHEMA t TEXT SORTABLE v VECTOR HNSW 6 VECTOR_",
            "'i': TEMPORARY; LANGUAGE yiddish; PHONETIC of field `t`; GEOSHAPE field `s`; \
             SVS-VAMANA (now HNSW) of field `v`",
        ),
        (
            "_FT._CREATEIFNX i SCHEMA t TAG; _FT._ALIASADDIFNX a i; \
             _FT._ALTERIFNX a SKIPINITIALSCAN SCHEMA ADD s GEOSHAPE n NUMERIC; \
             _FT._ALTERIFNX a SCHEMA ADD g GEO",
            "SCHEMA t TAG n NUMERIC g GEO",
            "'i': SKIPINITIALSCAN; GEOSHAPE field `s`",
        ),
    ] {
        let catalog = after(&script.replace("VECTOR_", VECTOR));
        let wanted = Definition::parse(&words(&wanted.replace("VECTOR_", VECTOR))).unwrap();
        assert_eq!(left_out(&catalog), lost, "{script}");
        assert_eq!(Definition::parse(catalog.resolve(b"i").expect(script).1), Ok(wanted));
    }
}

#[test]
fn an_index_hides_an_alias_of_its_name_until_it_is_dropped() {
    let [old, shop] = ["old", "shop"].map(|name| format!("_FT._CREATEIFNX {name} SCHEMA t TAG"));
    let alias = "_FT._ALIASADDIFNX shop old";
    for script in [format!("{old}; {alias}; {shop}"), format!("{shop}; {old}; {alias}")] {
        let mut catalog = after(&script);
        assert_eq!(["old", "shop"].map(|it| target(&catalog, it)), [Some("old"), Some("shop")]);
        follow(&mut catalog, 0, "_FT._DROPINDEXIFX shop _FORCEKEEPDOCS");
        assert_eq!(target(&catalog, "shop"), Some("old"));
        assert_eq!(left_out(&catalog), "");
    }
}

#[test]
fn no_name_of_an_index_that_is_left_out_leads_to_another_index() {
    let mut catalog = after(
        "_FT._CREATEIFNX old SCHEMA t TAG; _FT._ALIASADDIFNX live old; _FT._ALIASADDIFNX new old; \
         _FT._CREATEIFNX new FUTURE SCHEMA t TAG; FT.ALIASUPDATE live new",
    );
    assert_eq!(["live", "new"].map(|it| target(&catalog, it)), [None, None]);
    let lost = left_out(&catalog);
    assert!(lost.contains("whole index (") && lost.contains("the alias `live`"), "{lost}");
    follow(&mut catalog, 0, "_FT._DROPINDEXIFX new _FORCEKEEPDOCS");
    assert_eq!((target(&catalog, "old"), &left_out(&catalog)[..]), (Some("old"), ""));
}

#[test]
fn lost_parts_are_recorded_until_their_index_is_gone_or_they_are_accepted() {
    let mut catalog = after("_FT._CREATEIFNX i TEMPORARY 9 SCHEMA t TAG");
    follow(&mut catalog, 5, "FT.CREATE i SCHEMA t TAG");
    let other = "'{5}i': the whole index (only database 0 can have indexes)";
    assert_eq!(left_out(&catalog), format!("'i': TEMPORARY + {other}"));
    assert_eq!(catalog.options().count(), 0);
    for (changes, wanted) in [
        (catalog.changes_of(&words("FT.DROPINDEX i"), 0).unwrap(), other),
        (catalog.changes_of(&words("FT.CONFIG SET left_out none"), 0).unwrap(), ""),
        (catalog.dropping_up_to(u64::MAX), ""),
    ] {
        let mut changed = Catalog::decode(&catalog.encode()).unwrap();
        changed.merge(changes);
        assert_eq!(left_out(&changed), wanted);
    }
    follow(&mut catalog, 5, "FT.DROPINDEX i");
    assert_eq!(left_out(&catalog), "'i': TEMPORARY");
}
