//! Paths, and their limits.

use crate::{parse, text};
use tessera_json::{Document, Error, Limits, Path, Work};

const SHOP: &str = r#"{"min":2,"a-b":[0,1,2,3,4],"é":{"min":[1.0]},
    "items":[{"id":1,"name":"Tea","tags":["hot"]},{"id":2.0,"name":"milk"},{"id":3,"tags":[]}]}"#;

fn select(document: &Document, path: &str, work: &mut Work) -> Result<String, Error> {
    let matches = Path::parse(path.as_bytes())?.select(document, work)?;
    Ok(matches.iter().map(|it| text(it.node)).collect::<Vec<_>>().join(" "))
}

#[test]
fn selectors_and_filters_find_their_values() {
    let shop = parse(SHOP);
    for (path, expected) in [
        ("min", "2"),
        (".é.min[0]", "1.0"),
        (r#"["\u00e9"].['min']"#, "[1.0]"),
        ("$..min", "2 [1.0]"),
        ("$.a-b[3,0,-1,9]", "3 0 4"),
        ("$.a-b[-9]", "0"),
        ("$.a-b[1:-1:2]", "1 3"),
        ("$.a-b[3::-2]", "3 1"),
        ("$.a-b[::0]", ""),
        ("$.items[*].id", "1 2.0 3"),
        ("$.items[?(@.id == $.min)].name", r#""milk""#),
        ("$.items[?@.tags && !@.name].id", "3"),
        ("$.items[?@.id == 1 || @.id > 1 && @.name].id", "1 2.0"),
        ("$.items[?@.name != 'Tea'].id", "2.0 3"),
        ("$.items[?@.x == @.y].id", ""),
        ("$.items[?@.tags[*] == 'hot'].id", "1"),
        ("$.items[?@.name =~ '(?i)^t'].id", "1"),
        ("$.items[?@.name =~ '('].id", ""),
        ("$.items[?match(@.name, '.{3}')].id", "1"),
        ("$.items[?search(@.name, 'il')].id", "2.0"),
        ("$.items[?length(@.tags) == 0 && count(@.*) == value(@..id)].id", ""),
        ("$.items[?length(@.name) == 4 && count(@.*) == value(@..id)].id", "2.0"),
        ("$[?@.min == $['é'].min].*", "[1.0]"),
    ] {
        let found = select(&shop, path, &mut Limits::CLIENT.work(&shop));
        assert_eq!(found.as_deref(), Ok(expected), "{path}");
    }
}

#[test]
fn a_malformed_path_is_refused_with_its_position() {
    for (path, position) in
        [("", 1), ("$.", 3), ("$..", 4), ("$[01]", 3), ("$['a]", 6), ("a b", 3), ("$[?@ ==]", 8)]
    {
        let error = Path::parse(path.as_bytes()).unwrap_err();
        assert!(matches!(error, Error::Path(at, _) if at == position), "{path}: {error}");
    }
    for path in [format!("$[?{}", "(".repeat(99)), "[?@".repeat(99), ".a".repeat(1 << 20)] {
        assert_eq!(Path::parse(path.as_bytes()).unwrap_err(), Error::PathSize);
    }
}

#[test]
fn the_work_of_a_path_is_limited() {
    let deep = parse(&format!("{}\"{}\"{}", "[".repeat(127), "a".repeat(999), "]".repeat(127)));
    let nested = format!("${}{}", "..[?$".repeat(64), "]".repeat(64));
    assert!(select(&deep, "$..*", &mut Work::of_steps(100_000)).is_ok());
    for path in ["$..*..*..*", &nested, "$..[?@ =~ '(a?){999}b']"] {
        assert_eq!(select(&deep, path, &mut Work::of_steps(100_000)), Err(Error::Work), "{path}");
    }
    let huge = "$..[?@ =~ '((a{999}){999}){999}']";
    assert_eq!(select(&deep, huge, &mut Work::of_steps(100_000)), Err(Error::Pattern));
}

#[test]
fn a_regular_expression_matches_the_same_after_much_text() {
    let lines = (0..3000).map(|at| format!(r#""line {at}: é {}""#, ["ok", "Error 7"][at % 2]));
    let log = parse(&format!("[{}]", lines.collect::<Vec<_>>().join(",")));
    for filter in ["search(@, 'Error')", "match(@, '.*é .{7}')", r"@ =~ '(?i)\\berror [0-9]$'"] {
        let text = format!("$[?{filter}]");
        let path = Path::parse(text.as_bytes()).unwrap();
        let matches = path.select(&log, &mut Work::of_steps(usize::MAX)).unwrap();
        assert_eq!(matches.len(), 1500, "{filter}");
    }
}
