//! The exact replies of each command, on one shard and on three.

use crate::cluster::{Cluster, borrowed, record, words, written};
use tessera_resp::Protocol::{Resp2, Resp3};
use tessera_search::{Filter, Settings, explain};

const SCHEMA: &str = "PREFIX 1 `` SCHEMA name TEXT SORTABLE note TEXT kind TAG price NUMERIC \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

fn shops() -> [Cluster; 2] {
    [1, 3].map(|shards| {
        let mut shop = Cluster::new(shards, SCHEMA);
        shop.put("a", "name `Red Apple` kind fruit price 1.50 v <0,0>");
        shop.put("b", "name banana kind fruit,yellow price 0.25 v <1,0>");
        shop.put("c", "name Carrot kind root price 4 v <2,0> note `red red root`");
        shop.put("d", "name dates kind fruit extra 1");
        shop
    })
}

fn check(cases: &[(&str, &str)]) {
    shops().iter().for_each(|shop| shop.check(cases));
}

#[test]
fn search() {
    check(&[
        ("FT.SEARCH i dates", "[:1 d [name dates kind fruit extra 1]]"),
        ("FT.SEARCH i * LIMIT 0 0", "[:4]"),
        ("FT.SEARCH i red NOCONTENT", "[:2 c a]"),
        ("FT.SEARCH i * SORTBY price DESC RETURN 0", "[:4 c a b d]"),
        ("FT.SEARCH i * SORTBY kind DESC LIMIT 1 2 NOCONTENT", "[:4 b a]"),
        ("FT.SEARCH i * SORTBY price LIMIT 9 2", "[:4]"),
        ("FT.SEARCH i * SORTBY name LIMIT 1 1 WITHSORTKEYS NOCONTENT", "[:4 c $carrot]"),
        ("FT.SEARCH i * SORTBY price LIMIT 2 2 WITHSORTKEYS NOCONTENT", "[:4 c #4 d nil]"),
        (
            "FT.SEARCH i apple SORTBY price RETURN 5 name AS n nope price",
            "[:1 a [price 1.5 n Red Apple]]",
        ),
        ("FT.SEARCH i dates SORTBY kind", "[:1 d [kind fruit name dates extra 1]]"),
        ("FT.SEARCH i red SCORER DOCSCORE WITHSCORES NOCONTENT", "[:2 a 1 c 1]"),
        ("FT.SEARCH i red SCORER BM25STD.NORM WITHSCORES NOCONTENT LIMIT 0 1", "[:2 c 1]"),
        ("FT.SEARCH i red INFIELDS 1 name NOCONTENT", "[:1 a]"),
        ("FT.SEARCH i * INKEYS 2 b c FILTER price 1 +inf NOCONTENT", "[:1 c]"),
        ("FT.SEARCH i @kind:{$k} PARAMS 2 k root DIALECT 2 NOCONTENT TIMEOUT 0", "[:1 c]"),
        ("FT.SEARCH i apple HIGHLIGHT TAGS ( ) RETURN 1 name", "[:1 a [name Red (Apple)]]"),
        (
            "FT.SEARCH i dates HIGHLIGHT FIELDS 1 name",
            "[:1 d [name <b>dates</b> kind fruit extra 1]]",
        ),
    ]);
}

#[test]
fn an_empty_list_selects_nothing() {
    check(&[
        ("FT.SEARCH i red INKEYS 0", "[:0]"),
        ("FT.SEARCH i -red INKEYS 0", "[:0]"),
        ("FT.SEARCH i `*=>[KNN 2 @v $q]` PARAMS 2 q <0,0> INKEYS 0", "[:0]"),
        ("FT.AGGREGATE i * INKEYS 0 LOAD 1 kind", "[:0]"),
        ("FT.SEARCH i red INFIELDS 0", "[:0]"),
        ("FT.SEARCH i `re*|%rad%|\"red apple\"` INFIELDS 0", "[:0]"),
        ("FT.SEARCH i @kind:{root} INFIELDS 0 NOCONTENT", "[:1 c]"),
        ("FT.SEARCH i apple HIGHLIGHT FIELDS 0 RETURN 1 name", "[:1 a [name Red Apple]]"),
        ("FT.SEARCH i apple SUMMARIZE FIELDS 0 RETURN 1 name", "[:1 a [name Red Apple]]"),
    ]);
    let mut unlabeled = Cluster::new(1, "NOFIELDS SCHEMA t TEXT");
    unlabeled.put("a", "t red");
    unlabeled.check(&[
        ("FT.SEARCH i red INFIELDS 0", "[:0]"),
        ("FT.SEARCH i red INFIELDS 1 t NOCONTENT", "[:1 a]"),
    ]);
}

#[test]
fn integers_may_be_written_as_floats() {
    check(&[
        ("FT.SEARCH i * TIMEOUT 5000.0 SORTBY price LIMIT 1.0 1e0 DIALECT 2.0 NOCONTENT", "[:4 a]"),
        ("FT.SEARCH i `*=>[KNN $k @v $q]` PARAMS 4.0 k 1.0 q <0,0> NOCONTENT", "[:1 a]"),
        ("FT.SEARCH i * TIMEOUT 0.5", "TIMEOUT requires a non negative integer"),
        ("FT.SEARCH i * TIMEOUT 1e30", "TIMEOUT requires a non negative integer"),
    ]);
    let vectors = |dim| format!("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {dim} DISTANCE_METRIC L2");
    let [float, whole] = ["2.0", "2"].map(|dim| Cluster::new(1, &vectors(dim)).definition);
    assert_eq!(float, whole);
}

#[test]
fn the_requests_of_valkey_clients_are_understood() {
    check(&[
        ("FT.SEARCH i `@kind:{fruit} =>[KNN 1 @v $q]` PARAMS 2 q <2,0> NOCONTENT", "[:1 b]"),
        ("FT.AGGREGATE i @kind:{$k} PARAMS 2 k root LOAD 1 price", "[:1 [price 4]]"),
        ("FT.SEARCH i @kind:{$k} PARAMS 2 q root", "No such parameter `k`"),
        ("FT.SEARCH i @kind:{$k} PARAMS 2 k root DIALECT 1", "Syntax error at offset 7 near k"),
        // A query that dialect 1 can read keeps its meaning.
        ("FT.SEARCH i `-red apple` PARAMS 2 k root COUNT", "[:3]"),
        ("FT.SEARCH i red ALLSHARDS CONSISTENT NOCONTENT", "[:2 c a]"),
        ("FT.SEARCH i red SOMESHARDS INCONSISTENT COUNT", "[:2]"),
        ("FT.INFO i PRIMARY NONE", "Unknown argument `NONE` at position 1 for FT.INFO"),
    ]);
    let [shop, _] = shops();
    assert_eq!(shop.ask("FT.INFO i CLUSTER ALLSHARDS CONSISTENT"), shop.ask("FT.INFO i"));
    let valkey =
        Cluster::new(1, "WITHOFFSETS NOSTOPWORDS MINSTEMSIZE 4 SCHEMA t TEXT NOSUFFIXTRIE");
    assert_eq!(valkey.definition, Cluster::new(1, "STOPWORDS 0 SCHEMA t TEXT").definition);
}

#[test]
fn parameters_lose_their_escapes() {
    let mut people = Cluster::new(1, "SCHEMA mail TAG note TEXT");
    people.put("a", r"mail ada@example.com,c:\dir note e\-mail");
    for (query, parameter) in [
        ("@mail:{$p}", r"ada\@example\.com"),
        ("@mail:{$p}", "ada@example.com"),
        ("@mail:{$p}", r"c:\dir"),
        ("@mail:{$p*}", r"ada\@"),
        ("$p", r"e\-mail"),
        ("\"$p\"", r"e\-mail"),
        ("%$p%", r"e\-mall"),
    ] {
        let line = format!("FT.SEARCH i {query} PARAMS 2 p {parameter} DIALECT 2 NOCONTENT");
        people.check(&[(&line, "[:1 a]")]);
    }
}

#[test]
fn the_dot_after_the_root_of_a_path_may_be_missing() {
    let mut documents = Cluster::new(1, "ON JSON SCHEMA $t AS t TAG $a.n AS n NUMERIC");
    documents.put("a", r#"{"t":"x","a":{"n":1},"u":"y"}"#);
    documents.check(&[
        ("FT.SEARCH i `@t:{x} @n:[1 1]` RETURN 2 t $u", "[:1 a [t x $u y]]"),
        ("FT.AGGREGATE i * LOAD 3 $u AS u", "[:1 [u y]]"),
    ]);
}

#[test]
fn letters_with_two_forms_are_found_by_either() {
    for (language, words) in
        [("russian", ["ёлка", "ёлки", "елка"]), ("romanian", ["școală", "şcoala", "școala"])]
    {
        let mut texts = Cluster::new(1, &format!("LANGUAGE {language} SCHEMA t TEXT"));
        words.iter().for_each(|word| texts.put(word, &format!("t {word}")));
        for word in words {
            texts.check(&[(&format!("FT.SEARCH i {word} LIMIT 0 0"), "[:3]")]);
        }
    }
}

#[test]
fn replies_keep_a_final_sigma() {
    let mut streets = Cluster::new(3, "STOPWORDS 1 τους SCHEMA t TAG SORTABLE c TAG CASESENSITIVE");
    streets.put("a", "t οδός c οσ");
    streets.put("b", "t ΟΔΌΣ");
    streets.put("c", "t 2σ,σοφός");
    streets.check(&[
        ("FT.TAGVALS i t", "[2σ οδός σοφός]"),
        ("FT.TAGVALS i c", "[οσ]"),
        ("FT.AGGREGATE i @t:{οδός} GROUPBY 1 @t REDUCE COUNT 0 AS n", "[:1 [t οδός n 2]]"),
    ]);
    assert!(streets.ask("FT.INFO i").contains("stopwords_list [τους]"));
}

#[test]
fn nearest_neighbors() {
    let knn = |k, options| {
        format!("FT.SEARCH i `*=>[KNN {k} @v $q AS d]` PARAMS 2 q <1.75,0> DIALECT 2 {options}")
    };
    check(&[
        (&knn(2, "RETURN 1 d"), "[:2 c [d 0.0625] b [d 0.5625]]"),
        (&knn(9, "SORTBY d LIMIT 1 1 RETURN 2 name d"), "[:3 b [d 0.5625 name banana]]"),
        (&knn(2, "SORTBY d DESC NOCONTENT"), "[:2 b c]"),
        (&knn(2, "SORTBY price LIMIT 0 1 NOCONTENT"), "[:2 b]"),
        (&knn(2, "LIMIT 0 0"), "[:2]"),
    ]);
}

#[test]
fn json_documents() {
    for shards in [1, 3] {
        let mut shop = Cluster::new(shards, "ON JSON SCHEMA $.n AS n NUMERIC $.tags[*] AS tag TAG");
        shop.put("a", r#"{"n":2,"tags":["x","y"],"o":{"t":true,"z":null}}"#);
        shop.put("b", r#"{"n":1.5,"tags":["y"]}"#);
        shop.check(&[
            ("FT.SEARCH i * SORTBY n LIMIT 0 1", r#"[:2 b [n 1.5 $ {"n":1.5,"tags":["y"]}]]"#),
            (
                "FT.SEARCH i @tag:{x} RETURN 6 tag $.tags $.o.t AS t $.no",
                r#"[:1 a [tag x $.tags ["x","y"] t 1]]"#,
            ),
            ("FT.SEARCH i @tag:{x} RETURN 2 $.o.z o", "[:1 a [$.o.z nil]]"),
            ("FT.SEARCH i @tag:{x} RETURN 2 tag n DIALECT 3", r#"[:1 a [tag ["x","y"] n [2]]]"#),
            ("FT.SEARCH i `@n:[0 1.5]` DIALECT 4", r#"[:1 b [$ [{"n":1.5,"tags":["y"]}]]]"#),
            (
                "FT.AGGREGATE i * LOAD 3 $.o.t AS t FILTER exists(@t) APPLY @n+@t AS s",
                "[:1 [t 1 n 2 s 3]]",
            ),
            (
                "FT.AGGREGATE i * DIALECT 3",
                "DIALECT 3 in FT.AGGREGATE on a JSON index is not supported",
            ),
            ("FT.SEARCH i * HIGHLIGHT", "HIGHLIGHT/SUMMARIZE is not supported with JSON indexes"),
        ]);
    }
}

#[test]
fn aggregate() {
    check(&[
        ("FT.AGGREGATE i red", "[:2 [] []]"),
        (
            "FT.AGGREGATE i dates LOAD * APPLY @extra+1 AS e",
            "[:1 [extra 1 e 2 name dates kind fruit]]",
        ),
        ("FT.AGGREGATE i * SORTBY 2 @name DESC MAX 2", "[:4 [name red apple] [name dates]]"),
        (
            "FT.AGGREGATE i * SORTBY 1 @name LOAD 2 @name @__key LIMIT 1 1",
            "[:4 [name Carrot __key c]]",
        ),
        (
            "FT.AGGREGATE i * LIMIT 0 1 APPLY strlen(@name) AS n SORTBY 1 @n",
            "[:4 [name dates n 5]]",
        ),
        ("FT.AGGREGATE i * FILTER `exists(@price) && @price > 1` LIMIT 0 0", "[:2]"),
        (
            "FT.AGGREGATE i red SCORER DOCSCORE ADDSCORES LOAD 1 __key",
            "[:2 [__score 1 __key a] [__score 1 __key c]]",
        ),
        (
            "FT.AGGREGATE i * APPLY split(@kind) AS k GROUPBY 1 @k REDUCE SUM 1 @price",
            "[:3 [k fruit __generated_aliassumprice 1.75] [k root __generated_aliassumprice 4] \
             [k yellow __generated_aliassumprice 0.25]]",
        ),
        (
            "FT.AGGREGATE i * GROUPBY 1 @note REDUCE COUNT 0 AS n GROUPBY 0 REDUCE TOLIST 1 n AS l",
            "[:1 [l [1 3]]]",
        ),
        ("FT.AGGREGATE i nothing GROUPBY 0 REDUCE COUNT 0", "[:0]"),
        (
            "FT.AGGREGATE i `*=>[KNN 2 @v $q AS d]` GROUPBY 0 REDUCE SUM 1 d AS s \
             PARAMS 2 q <0,0> DIALECT 2",
            "[:1 [s 1]]",
        ),
    ]);
}

#[test]
fn reducers() {
    let cases = [
        ("COUNT 0", "4", "1"),
        ("SUM 1 @price", "5.75", "nan"),
        ("AVG 1 @price", "1.91666666667", "nan"),
        ("MIN 1 @price", "0.25", "inf"),
        ("MAX 1 @price", "4", "-inf"),
        ("STDDEV 1 @price", "1.90940653956", "0"),
        ("QUANTILE 2 @price 0.5", "1.5", "nan"),
        ("COUNT_DISTINCT 1 @kind", "3", "1"),
        ("COUNT_DISTINCTISH 1 @price", "3", "0"),
        ("TOLIST 1 @price", "[0.25 1.5 4]", "[]"),
        ("FIRST_VALUE 1 @price", "1.5", "nil"),
        ("FIRST_VALUE 4 @name BY @price DESC", "carrot", "dates"),
        ("RANDOM_SAMPLE 2 @note 5", "[red red root]", "[]"),
    ];
    for shop in shops() {
        for (reducer, of_all, of_dates) in cases {
            let ask = |query| {
                shop.ask(&format!("FT.AGGREGATE i {query} GROUPBY 0 REDUCE {reducer} AS r"))
            };
            assert_eq!(ask("*"), format!("[:1 [r {of_all}]]"), "{reducer}");
            assert_eq!(ask("dates"), format!("[:1 [r {of_dates}]]"), "{reducer}");
        }
    }
}

#[test]
fn hybrid() {
    // The text query ranks c before a. The vector query ranks a, b and c.
    let cases = [
        (
            "COMBINE RRF 2 CONSTANT 0",
            3,
            "[__key a __score 1.5] [__key c __score 1.33333333333] [__key b __score 0.5]",
        ),
        ("COMBINE RRF 4 CONSTANT 1 WINDOW 1", 2, "[__key a __score 0.5] [__key c __score 0.5]"),
        (
            "KNN 2 K 1 FILTER @kind:{yellow} YIELD_SCORE_AS s LOAD 1 @price \
             SORTBY 1 @price LIMIT 0 2",
            3,
            "[s 0.5 price 0.25] [price 1.5]",
        ),
        (
            "RANGE 2 RADIUS 1 COMBINE LINEAR 6 ALPHA 0 BETA 2 YIELD_SCORE_AS f",
            3,
            "[__key a f 2] [__key b f 1] [__key c f 0]",
        ),
        ("LOAD 2 @kind @__score GROUPBY 0 REDUCE COUNT 0 AS n", 1, "[n 3]"),
    ];
    for shop in shops() {
        for (rest, total, rows) in cases {
            let reply =
                shop.ask(&format!("FT.HYBRID i SEARCH red VSIM @v $q {rest} PARAMS 2 q <0,0>"));
            let expected =
                format!("[total_results :{total} results [{rows}] warnings [] execution_time 2]");
            assert_eq!(reply, expected, "{rest}");
        }
    }
}

#[test]
fn shapes_in_resp3() {
    let [_, shop] = shops();
    let rows = |row| {
        format!(
            "{{attributes [] format STRING results [{{{row} values []}}] \
             total_results :1 warning []}}"
        )
    };
    let cases = [
        (
            "FT.SEARCH i apple SCORER DOCSCORE WITHSCORES RETURN 1 kind",
            rows("id a score ,1 extra_attributes {kind fruit}"),
        ),
        ("FT.SEARCH i apple NOCONTENT", rows("id a")),
        ("FT.AGGREGATE i apple LOAD 1 price", rows("extra_attributes {price 1.5}")),
        ("FT.TAGVALS i kind", "(fruit root yellow)".into()),
        (
            "FT.HYBRID i SEARCH apple VSIM @v $q KNN 2 K 1 LOAD 1 @kind PARAMS 2 q <0,0>",
            "{total_results :1 results [{kind fruit}] warnings [] execution_time ,2}".into(),
        ),
    ];
    for (line, expected) in cases {
        assert_eq!(shop.ask_in(Resp3, line), expected);
    }
}

#[test]
fn a_profile_has_the_reply_and_the_work_of_each_shard() {
    let [single, three] = shops();
    let line =
        "FT.PROFILE i SEARCH LIMITED QUERY @kind:{fruit} SORTBY price RETURN 1 kind LIMIT 0 2";
    let rows = "[:3 b [kind fruit,yellow] a [kind fruit]]";
    let work = "Total profile time 2 Results :3 Documents loaded :2 Rows sent :2";
    let query = "Parsed query TAG:@kind {\n  fruit\n}\n";
    assert_eq!(
        single.ask(line),
        format!("[{rows} [Shards [[{work}]] Coordinator [{work} {query}]]]")
    );
    let mut answer = single.answer(line).unwrap();
    answer.adapt_to(tessera_search::Library::Glide);
    let flat = written(Resp2, |reply| {
        answer.write(reply, std::time::Duration::from_millis(2));
        Ok(())
    });
    assert_eq!(flat, format!("[{rows} [{work}]]"));

    let steps = "* GROUPBY 1 @kind REDUCE COUNT 0 AS n";
    let profile = three.ask_in(Resp3, &format!("FT.PROFILE i AGGREGATE QUERY {steps}"));
    assert!(profile.contains(&format!("Documents loaded :{} Rows sent :3 P", three.take_loads())));
    let plain = three.ask_in(Resp3, &format!("FT.AGGREGATE i {steps}"));
    assert!(profile.starts_with(&format!("{{Results {plain} Profile {{Shards [{{")), "{profile}");
    assert_eq!(profile.matches("Rows sent").count(), 4);
    check(&[
        ("FT.PROFILE i INFO QUERY *", "No `SEARCH` or `AGGREGATE` provided"),
        ("FT.PROFILE i SEARCH * LIMIT 0 0", "The QUERY keyword is expected"),
        ("FT.PROFILE i AGGREGATE QUERY * WITHCURSOR", "FT.PROFILE does not support cursor"),
    ]);
}

#[test]
fn info_has_the_order_of_redis_and_sums_over_shards() {
    let [_, mut shop] = shops();
    shop.put("e", "price many");
    let info = shop.ask("FT.INFO i");
    let beginning = "[index_name i index_options [] index_definition [key_type HASH prefixes [] \
        default_score 1 indexes_all false] attributes [\
        [identifier name attribute name type TEXT WEIGHT 1 SORTABLE] \
        [identifier note attribute note type TEXT WEIGHT 1] \
        [identifier kind attribute kind type TAG SEPARATOR ,] \
        [identifier price attribute price type NUMERIC] \
        [identifier v attribute v type VECTOR algorithm FLAT data_type FLOAT32 dim :2 \
        distance_metric L2]] num_docs :4 ";
    assert!(info.starts_with(beginning), "{info}");
    assert!(info.contains("hash_indexing_failures :1 indexing :0 percent_indexed 1"), "{info}");
    assert!(info.contains("last indexing error key e"), "{info}");
    assert!(shop.ask_in(Resp3, "FT.INFO i").contains("type TEXT WEIGHT ,1 flags [SORTABLE]}"));
}

#[test]
fn errors_and_refusals_name_the_argument() {
    check(&[
        ("FT.SEARCH i", "ERR wrong number of arguments for 'ft.search' command"),
        ("FT.SEARCH i * NOCONTENT FOO", "Unknown argument `FOO` at position 2 for <main>"),
        ("FT.SEARCH i * LIMIT 1 0", "The `offset` of the LIMIT must be 0 when `num` is 0"),
        (
            "FT.SEARCH i * RETURN 2 a",
            "Bad arguments for RETURN: Expected an argument, but none provided",
        ),
        ("FT.SEARCH i * SORTBY extra", "Property `extra` not loaded nor in schema"),
        ("FT.SEARCH i * PARAMS 4 a 1 a 2", "Duplicate parameter `a`"),
        ("FT.SEARCH i * DIALECT 5", "DIALECT requires a non negative integer >=1 and <= 4"),
        ("FT.SEARCH i * WITHSCORES EXPLAINSCORE", "EXPLAINSCORE is not supported"),
        ("FT.SEARCH i * WITHPAYLOADS", "WITHPAYLOADS is not supported"),
        ("FT.SEARCH i * FORMAT EXPAND", "FORMAT EXPAND is not supported"),
        ("FT.AGGREGATE i * RETURN 1 a", "RETURN is not supported on FT.AGGREGATE"),
        ("FT.AGGREGATE i * APPLY @extra", "Property `extra` not loaded nor in pipeline"),
        ("FT.AGGREGATE i * GROUPBY 0 REDUCE FOO 0", "No such reducer: FOO"),
        ("FT.AGGREGATE i * GROUPBY 2 @kind @kind", "Property `kind` specified more than once"),
        (
            "FT.AGGREGATE i * GROUPBY 0 LOAD *",
            "LOAD cannot be applied after projectors or reducers",
        ),
        ("FT.HYBRID i SEARCH * VSIM @name $q", "Expected a VECTOR field `name`"),
        ("FT.HYBRID i SEARCH * VSIM @v $q", "No such parameter `q`"),
        ("FT.HYBRID i SEARCH * VSIM @v $q WITHCURSOR", "WITHCURSOR is not supported on FT.HYBRID"),
        ("FT.TAGVALS i name", "Not a tag field"),
    ]);
}

#[test]
fn explain_has_a_line_for_each_node() {
    let [shop, _] = shops();
    let ask = |line| {
        written(Resp2, |reply| {
            explain(&borrowed(&words(line)), &shop.definition, &shop.settings, &shop.catalog, reply)
        })
    };
    assert_eq!(ask("FT.EXPLAIN i `red root` VERBATIM"), "INTERSECT {\n  red\n  root\n}\n");
    assert_eq!(ask("FT.EXPLAINCLI i `red root` VERBATIM"), "[INTERSECT {   red   root } ]");
}

#[test]
fn config_sets_and_shows_options() {
    let mut settings = Settings::default();
    let cases = [
        (Resp2, "GET timeout", "[[TIMEOUT 10000]]"),
        (Resp2, "SET TIMEOUT 5", "OK"),
        (Resp3, "GET TIMEOUT", "{TIMEOUT 5}"),
        (Resp2, "GET nothing", "[]"),
        (Resp2, "SET DEFAULT_DIALECT 0", "Value is outside acceptable bounds"),
        (Resp2, "SET ON_TIMEOUT RETURN", "ON_TIMEOUT RETURN is not supported"),
        (Resp2, "SET MAXEXPANSIONS 5", "Invalid option: MAXEXPANSIONS is not supported"),
        (
            Resp3,
            "HELP DEFAULT_DIALECT",
            "{DEFAULT_DIALECT {Description The dialect of a query without DIALECT Value 1}}",
        ),
    ];
    for (protocol, line, expected) in cases {
        let args = words(&format!("FT.CONFIG {line}"));
        assert_eq!(written(protocol, |reply| settings.command(&borrowed(&args), reply)), expected);
    }
    assert_eq!(settings.timeout(), Some(std::time::Duration::from_millis(5)));
}

#[test]
fn the_filter_of_an_index_reads_keys_and_fields() {
    let definition =
        "FILTER `startswith(@__key, 'a') && (@n > 9 || @on == 'yes')` SCHEMA m AS n NUMERIC";
    let filter = Filter::of(&Cluster::new(1, definition).definition).unwrap().unwrap();
    assert_eq!(filter.hash_fields(), words("m on"));
    let cases = [
        ("a", "m 10", true),
        ("b", "m 10", false),
        ("a", "on yes", true),
        ("a", "m 9", false),
        ("a", "m x", false),
    ];
    for (key, fields, expected) in cases {
        assert_eq!(filter.admits(key.as_bytes(), &record(fields)), expected, "{key} {fields}");
    }
}
