//! The list of tests that CI may run a second time.

use tessera_tidy::Source;

use crate::{none, root, sources};

const LIST: &str = ".config/nextest.toml";

/// Entries of the list: a longer one would make a second run the rule.
const ENTRIES_MAX: usize = 20;

/// Parts of the names by which a test draws random input, in lower case.
const CHANCE: &[&str] = &["seed", "random", "chance", "rng", "proptest", "bolero", "fuzz"];

/// Parts of the paths of tests that look for rare faults.
const SEARCHES: &[&str] = &["crates/dev/sim/", "hostile", "crash", "faults", "differential"];

/// The terms of the filters that grant retries. Each should be the exact name of a test.
fn entries() -> Vec<String> {
    let text = std::fs::read_to_string(root().join(LIST)).expect("it is there");
    let mut entries = Vec::new();
    for table in text.split("\n[").filter(|table| table.contains("\nretries")) {
        let filter = table.split("\"\"\"").nth(1).expect("retries are limited by a filter");
        for term in filter.split('|') {
            entries.push(term.trim().trim_start_matches("test(=").trim_end_matches(')').to_owned());
        }
    }
    entries
}

/// The code of a test, and of the functions of its file that it reaches.
fn reached_code(source: &Source, test: &str) -> Option<String> {
    let mut others = source.functions();
    let at = others.iter().position(|f| f.name == test && source.is_test_function(f))?;
    let mut code = source.code[others.swap_remove(at).at].to_owned();
    while let Some(at) = others.iter().position(|f| code.contains(&format!("{}(", f.name))) {
        code.push_str(&source.code[others.swap_remove(at).at]);
    }
    Some(code)
}

/// Why an entry may not be on the list, if it may not.
fn objection(entry: &str, sources: &[Source]) -> Option<String> {
    let (module, name) = entry.rsplit_once("::").unwrap_or(("", entry));
    let file = format!("{}.rs", module.replace("::", "/"));
    let mut candidates = sources.iter().filter(|source| source.path.ends_with(&file));
    let found = candidates
        .find_map(|source| Some((&source.path, reached_code(source, name)?.to_lowercase())));
    let Some((path, code)) = found else { return Some("there is no such test".to_owned()) };
    let search = SEARCHES.iter().find(|part| path.contains(**part));
    let sign = search.or_else(|| CHANCE.iter().find(|word| code.contains(**word)))?;
    Some(format!("a second run could hide a find ({sign})"))
}

#[test]
fn few_tests_may_run_twice() {
    let count = entries().len();
    assert!((1..=ENTRIES_MAX).contains(&count), "{LIST}: {count} tests, at most {ENTRIES_MAX}");
}

#[test]
fn tests_that_may_run_twice_exist_and_draw_no_random_input() {
    let sources = sources();
    let complaint =
        |entry: &String| Some(format!("{LIST}: {entry}: {}", objection(entry, sources)?));
    none(entries().iter().filter_map(complaint).collect());
}

#[test]
fn missing_and_random_tests_are_refused() {
    let text = "#[test]\nfn plain() {}\n\n#[test]\nfn drawn() { input(); }\n\n\
                fn input() { Rng::new(); }\n";
    let sources = ["crates/a/tests/b/c.rs", "crates/a/tests/b/hostile.rs"]
        .map(|path| Source::new(path, text));
    let is_refused = |test| objection(test, &sources).is_some();
    assert!(!is_refused("c::plain"));
    for test in ["c::drawn", "c::input", "c::gone", "d::plain", "hostile::plain"] {
        assert!(is_refused(test), "{test}");
    }
}
