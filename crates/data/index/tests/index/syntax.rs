//! The query language, seen through FT.EXPLAIN.

use crate::{create, options, parse};
use tessera_index::QueryOptions;

const SCHEMA: &str = "SCHEMA t TEXT u TEXT g TAG INDEXMISSING n NUMERIC p GEO \
    vec VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

/// The explanation on one line, or the error.
fn explained(text: &str, options: &QueryOptions) -> String {
    let index = create(SCHEMA);
    match parse(&index, text, options) {
        Ok(query) => {
            let text = String::from_utf8(query.explain(index.definition())).unwrap();
            crate::words(&text).join(" ").replace("INTERSECT", "AND").replace("UNION", "OR")
        }
        Err(error) => error.to_string(),
    }
}

fn verbatim(dialect: u8) -> QueryOptions {
    QueryOptions { dialect, verbatim: true, ..options() }
}

#[test]
fn the_dialects_differ_in_precedence() {
    for (text, first, second) in [
        ("x y | z", "OR { AND { x y } z }", "OR { AND { x y } z }"),
        ("x | y z", "OR { x AND { y z } }", "OR { x AND { y z } }"),
        ("(x) (y) | (z)", "AND { x OR { y z } }", "OR { AND { x y } z }"),
        ("-x y", "NOT{ AND { x y } }", "AND { NOT{ x } y }"),
        ("-x -y", "AND { NOT{ x } NOT{ y } }", "AND { NOT{ x } NOT{ y } }"),
        ("-x | y", "NOT{ OR { x y } }", "OR { NOT{ x } y }"),
        ("~x y", "OPTIONAL{ AND { x y } }", "AND { OPTIONAL{ x } y }"),
        ("@t:x y", "@t:AND { @t:x @t:y }", "AND { @t:x y }"),
        ("@t:x | y", "@t:OR { @t:x @t:y }", "OR { @t:x y }"),
        ("@t:x @u:y", "AND { @t:x @u:y }", "AND { @t:x @u:y }"),
        ("(*)", "Syntax error at offset 1 near ", "<WILDCARD>"),
        (
            "@t:(@n:[1 1])",
            "NUMERIC {1.000000 <= @n <= 1.000000}",
            "Syntax error at offset 4 near n",
        ),
        ("@nope:x", "@NULL:x", "Unknown field at offset 0 near nope"),
        ("@n:{x}", "<empty>", "Expected a TAG field at offset 0 near n"),
        ("$v", "Syntax error at offset 0 near v", "\0\0\0\0\0\0\0\0"),
    ] {
        assert_eq!(explained(text, &verbatim(1)), first, "{text} in dialect 1");
        assert_eq!(explained(text, &verbatim(2)), second, "{text} in dialect 2");
    }
}

#[test]
fn each_kind_of_clause_is_parsed() {
    for (text, expected) in [
        ("", "<empty>"),
        ("the X AND y.z", "AND { x y z }"),
        (r"x\-y -info", "AND { x-y NOT{ info } }"),
        ("@t|u:\"X, the y\"", "@t|u:EXACT { @t|u:x @t|u:y }"),
        ("ab* *ab *ab* %ab%", "AND { PREFIX{ab*} SUFFIX{*ab} INFIX{*ab*} FUZZY{ab} }"),
        ("x's y's", "AND { x s y s }"),
        ("w'a?b*'", "WILDCARD{a?b*}"),
        (r#"@g:{ B  c | a\@b | "x|y" | 1.5 | ab* }"#, "TAG:@g { b c a@b x|y 1.5 PREFIX{ab*} }"),
        ("@n:[(0 +inf]", "NUMERIC {0.000000 < @n <= inf}"),
        ("@n:[-1e2, (.5]", "NUMERIC {-100.000000 <= @n < 0.500000}"),
        ("@n:[3]", "NUMERIC {3.000000 <= @n <= 3.000000}"),
        ("@n >= -2", "NUMERIC {-2.000000 <= @n <= inf}"),
        ("@p:[1 2 3 KM]", "GEO p:{1.000000,2.000000 --> 3.000000 km}"),
        ("-ismissing(@g)", "NOT{ ISMISSING{g} }"),
        (
            "(x y)=>{$slop:2; $weight: 3;}",
            "AND { x y } => { $weight: 3; $slop: 2; $inorder: false; }",
        ),
        (
            "x=>[KNN 3 @vec $v EF_RUNTIME 9]=>{$yield_distance_as: d}",
            "VECTOR { x } => {K=3 nearest vectors to `$v` in vector index associated with field \
             @vec, EF_RUNTIME = 9, yields distance as `d`}",
        ),
    ] {
        assert_eq!(explained(text, &verbatim(2)), expected, "{text}");
    }
}

#[test]
fn a_word_is_expanded_by_its_stem() {
    let index = create(SCHEMA);
    let text = parse(&index, "Running", &options()).unwrap().explain(index.definition());
    assert_eq!(text, b"UNION {\n  running\n  +run(expanded)\n  run(expanded)\n}\n");
}

#[test]
fn a_parameter_is_one_operand_whatever_it_contains() {
    let params = vec![(b"p".to_vec(), br"x} | -@n:[1 2] \*".to_vec())];
    let options = QueryOptions { params, ..verbatim(2) };
    assert_eq!(explained("@g:{$p}", &options), "TAG:@g { x} | -@n:[1 2] * }");
    assert_eq!(explained("$p", &options), "x} | -@n:[1 2] *");
    assert!(explained("@n:[$p 1]", &options).starts_with("Invalid numeric value"));
}

#[test]
fn wrong_queries_are_refused() {
    for (text, error) in [
        ("(x", "Syntax error at offset 1 near x"),
        ("x |", "Syntax error"),
        ("\"x", "Syntax error"),
        ("@g:{a-b}", "Syntax error at offset 5 near a"),
        ("@g:{}", "Syntax error"),
        ("@t:(x @u:y)", "Syntax error"),
        ("%%%%x%%%%", "Syntax error"),
        ("@n:[1 x]", "Syntax error"),
        ("$nope", "No such parameter `nope`"),
        ("@g:{\"\"}", "Use `INDEXEMPTY`"),
        ("@t:''", "Use `INDEXEMPTY`"),
        ("ismissing(@n)", "'ismissing' requires field 'n' to be defined with 'INDEXMISSING'"),
        ("@p:[1 2 3 yards]", "Invalid GeoFilter unit"),
        ("@p:[WITHIN $v]", "GEOSHAPE is not supported"),
        ("x=>{$phonetic: true}", "PHONETIC is not supported"),
        ("x=>{$weight: -1}", "Invalid value (-1) for `weight`"),
        ("x=>{$color: red}", "Invalid attribute color"),
        ("(*=>[KNN 1 @vec $v]) x", "Syntax error"),
        ("*=>[KNN -1 @vec $v]", "Syntax error"),
        ("*=>[KNN 1 @vec $v AS n]", "Property `n` already exists in schema"),
        ("*=>[KNN 1 @vec $v EPSILON 1]", "Error parsing vector similarity parameters: range"),
        ("@vec:[VECTOR_RANGE -1 $v]", "Error parsing vector similarity query: negative radius"),
    ] {
        let actual = explained(text, &options());
        assert!(actual.starts_with(error), "{text}: {actual}");
    }
}
