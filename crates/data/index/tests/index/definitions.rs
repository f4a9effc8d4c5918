//! FT.CREATE and FT.ALTER.

use crate::{define, words};
use tessera_index::{Definition, Kind};

fn canonical(definition: &Definition) -> String {
    String::from_utf8(definition.to_args().join(&b' ')).unwrap()
}

#[test]
fn options_are_accepted_in_any_case_and_order() {
    let definition = define(
        "prefix 2 a: b: on hash NOFREQS stopwords 2 Zu an score 0.5 language German schema \
         t text sortable nostem weight 2 t as g tag casesensitive separator | indexempty sortable \
         v vector hnsw 10 dim 3 type float16 distance_metric cosine initial_cap 9 m 8 indexmissing",
    );
    assert_eq!(
        canonical(&definition),
        "ON HASH PREFIX 2 a: b: LANGUAGE german SCORE 0.5 NOFREQS STOPWORDS 2 an zu SCHEMA \
         t AS t TEXT WEIGHT 2 NOSTEM SORTABLE \
         t AS g TAG SEPARATOR | CASESENSITIVE INDEXEMPTY SORTABLE UNF \
         v AS v VECTOR HNSW 14 TYPE FLOAT16 DIM 3 DISTANCE_METRIC COSINE M 8 EF_CONSTRUCTION 200 \
         EF_RUNTIME 10 EPSILON 0.01 INDEXMISSING"
    );
    assert_eq!(definition.hash_fields(), [b"t", b"v"]);
    assert!(definition.covers(b"b:1") && !definition.covers(b"c:1"));
}

#[test]
fn a_field_may_be_named_like_an_option() {
    let definition = define("SCHEMA t TEXT weight NUMERIC g TAG separator TEXT");
    let altered = definition.altered(&words("SCHEMA ADD sortable GEO")).unwrap();
    let names: Vec<&[u8]> = altered.fields.iter().map(|field| &field.name[..]).collect();
    assert_eq!(names, [&b"t"[..], b"weight", b"g", b"separator", b"sortable"]);
    assert_eq!(altered.fields[4].kind, Kind::Geo);
    assert_eq!(Definition::parse(&altered.to_args()), Ok(altered));
}

#[test]
fn wrong_and_unsupported_definitions_are_refused_by_name() {
    for (args, error) in [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("ON SET SCHEMA a TAG", "Invalid rule type"),
        ("FAST SCHEMA a TAG", "Unknown argument `FAST`"),
        ("PREFIX 9 a SCHEMA a TAG", "Bad arguments for PREFIX: Expected an argument"),
        ("SCORE 2 SCHEMA a TAG", "Invalid score"),
        ("LANGUAGE klingon SCHEMA a TAG", "Invalid language"),
        ("SCHEMA a", "Field `a` does not have a type"),
        ("SCHEMA a BLOB", "Invalid field type for field `a`"),
        ("SCHEMA a TAG b AS a TEXT", "Duplicate field in schema - a"),
        ("SCHEMA a TAG SEPARATOR ab", "Tag separator must be a single character"),
        ("SCHEMA a TAG NOINDEX INDEXMISSING", "Field cannot be defined with both"),
        ("ON JSON SCHEMA $[ TAG", "Invalid JSONPath"),
        ("SCHEMA v VECTOR FLAT 4 TYPE FLOAT32 DIM 2", "Missing mandatory parameter"),
        ("SCHEMA v VECTOR FLAT 2 DIM 0", "Bad arguments for vector similarity FLAT index `DIM`"),
        ("SCHEMA v VECTOR FLAT 2 M 4", "Bad arguments for algorithm FLAT: M"),
        ("SCHEMA a GEOSHAPE", "GEOSHAPE is not supported"),
        ("SCHEMA a TEXT PHONETIC dm:en", "PHONETIC is not supported"),
        ("SCHEMA v VECTOR SVS-VAMANA 0", "SVS-VAMANA is not supported"),
        ("TEMPORARY 5 SCHEMA a TAG", "TEMPORARY is not supported"),
        ("SKIPINITIALSCAN SCHEMA a TAG", "SKIPINITIALSCAN is not supported"),
        ("LANGUAGE chinese SCHEMA a TAG", "LANGUAGE chinese is not supported"),
    ] {
        let actual = Definition::parse(&words(args)).unwrap_err().to_string();
        assert!(actual.starts_with(error), "{args}: {actual}");
    }
}
