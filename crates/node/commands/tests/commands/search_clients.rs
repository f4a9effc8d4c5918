//! Search, as client libraries and the configuration files of Redis expect it.

use crate::harness::Client;

fn client() -> Client {
    let mut client = Client::new();
    client.expect(&[("FT.CREATE docs SCHEMA t TEXT", "+OK"), ("HSET a t red", ":1")]);
    client
}

#[test]
fn a_missing_index_has_the_error_that_each_library_looks_for() {
    let long = "-ERR no such index 'x': Unknown index name, index not found";
    client().expect(&[
        ("FT.INFO x", long),
        ("FT.DROPINDEX x", "-Unknown Index name"),
        ("FT.DROPINDEX x DD", "-Unknown Index name"),
        ("CLIENT SETINFO LIB-NAME valkey-py", "+OK"),
        ("FT.DROPINDEX x", long),
    ]);
}

#[test]
fn glide_gets_arrays_where_others_get_maps() {
    let mut client = client();
    client.run("HELLO 3");
    let lines = ["FT.SEARCH docs red", "FT.AGGREGATE docs red", "FT.INFO docs", "FT._LIST"];
    assert_eq!(lines.map(|line| client.run(line).remove(0)), ['%', '%', '%', '~']);
    client.run("CLIENT SETINFO LIB-NAME GlidePy");
    assert_eq!(lines.map(|line| client.run(line).remove(0)), ['*'; 4]);
    client.expect(&[("HGETALL a", "%1|$1|t|$3|red")]);
}

#[test]
fn info_counts_the_cursors_of_its_user() {
    let mut client = client();
    client.run("HSET b t red");
    client.run("FT.AGGREGATE docs * WITHCURSOR COUNT 1");
    let counts = |open| format!("+global_total|:{open}|+index_capacity|:128|+index_total|:{open}");
    assert!(client.run("FT.INFO docs").contains(&counts(1)));
    client.expect(&[("ACL SETUSER u on nopass ~* +@all", "+OK"), ("AUTH u x", "+OK")]);
    assert!(client.run("FT.INFO docs").contains(&counts(0)));
}

#[test]
fn directives_are_the_defaults_of_the_options() {
    let mut client = client();
    client.expect(&[("FT.SEARCH docs r* NOCONTENT", "*1|:0")]);
    for (directive, option, value) in [
        ("search-timeout", "TIMEOUT", "70000"),
        ("search-default-dialect", "DEFAULT_DIALECT", "2"),
        ("search-default-scorer", "DEFAULT_SCORER", "TFIDF"),
        ("search-bm25std-tanh-factor", "BM25STD_TANH_FACTOR", "9"),
        ("search-min-prefix", "MINPREFIX", "1"),
        ("search-max-search-results", "MAXSEARCHRESULTS", "11"),
        ("search-max-aggregate-results", "MAXAGGREGATERESULTS", "12"),
        ("search-cursor-max-idle", "CURSOR_MAX_IDLE", "13"),
        ("search-index-cursor-limit", "INDEX_CURSOR_LIMIT", "14"),
    ] {
        let value_of = |reply: String| reply.rsplit('|').next().unwrap().to_owned();
        let (get, get_option) =
            (format!("CONFIG GET {directive}"), format!("FT.CONFIG GET {option}"));
        assert_eq!(value_of(client.run(&get)), value_of(client.run(&get_option)), "{option}");
        client.expect(&[(&format!("CONFIG SET {directive} {value}"), "+OK")]);
        assert_eq!(value_of(client.run(&get_option)), value, "{option}");
    }
    client.expect(&[
        ("FT.SEARCH docs r* NOCONTENT", "*2|:1|$1|a"),
        ("FT.CONFIG SET MINPREFIX 2", "+OK"),
        ("FT.SEARCH docs r* NOCONTENT", "*1|:0"),
    ]);
}
