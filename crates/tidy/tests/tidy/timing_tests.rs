//! The list of tests that CI may run a second time.

use tessera_tidy::Source;

use crate::{none, root, sources};

const LIST: &str = ".ci/timing-tests";

/// Entries of the list: a longer one would make a second run the rule.
const ENTRIES_MAX: usize = 20;

/// Parts of the names by which a test draws random input, in lower case.
const CHANCE: &[&str] = &["seed", "random", "chance", "rng", "proptest", "bolero", "fuzz"];

/// Parts of the paths of tests that look for rare faults.
const SEARCHES: &[&str] = &["crates/sim/", "hostile", "crash", "faults", "differential"];

/// The lines of the list that name a test.
fn entries() -> Vec<String> {
    let text = std::fs::read_to_string(root().join(LIST)).expect("it is there");
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    lines.filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// The files that may hold an entry's test, and the name of its function.
fn place(entry: &str) -> Option<([String; 3], &str)> {
    let (package, program, test) = match entry.split(' ').collect::<Vec<_>>()[..] {
        [package, "--lib", test] => (package, "src".to_owned(), test),
        [package, "--test", program, test] => (package, format!("tests/{program}"), test),
        _ => return None,
    };
    let mut modules: Vec<&str> = test.split("::").collect();
    let name = modules.pop()?;
    let folder = format!("crates/{}/{program}", package.trim_start_matches("tessera-"));
    let path = modules.iter().fold(folder, |path, module| format!("{path}/{module}"));
    Some(([".rs", "/mod.rs", "/main.rs"].map(|end| format!("{path}{end}")), name))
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
    let found = place(entry).and_then(|(paths, name)| {
        let source = sources.iter().find(|source| paths.contains(&source.path))?;
        Some((&source.path, reached_code(source, name)?.to_lowercase()))
    });
    let Some((path, code)) = found else { return Some("there is no such test".to_owned()) };
    let search = SEARCHES.iter().find(|part| path.contains(**part));
    let sign = search.or_else(|| CHANCE.iter().find(|word| code.contains(**word)))?;
    Some(format!("a second run could hide a find ({sign})"))
}

#[test]
fn few_tests_may_run_twice() {
    let count = entries().len();
    assert!(count <= ENTRIES_MAX, "{LIST}: {count} tests, at most {ENTRIES_MAX}");
}

#[test]
fn tests_that_may_run_twice_exist_and_draw_no_random_input() {
    let sources = sources();
    let complaint =
        |entry: &String| Some(format!("{LIST}: {entry}: {}", objection(entry, &sources)?));
    none(entries().iter().filter_map(complaint).collect());
}

#[test]
fn missing_and_random_tests_are_refused() {
    let text = "#[test]\nfn plain() {}\n\n#[test]\nfn drawn() { input(); }\n\n\
                fn input() { Rng::new(); }\n";
    let sources = ["crates/a/tests/b/c.rs", "crates/a/tests/b/hostile.rs"]
        .map(|path| Source::new(path, text));
    let is_refused = |test| objection(&format!("tessera-a --test b {test}"), &sources).is_some();
    assert!(!is_refused("c::plain"));
    for test in ["c::drawn", "c::input", "c::gone", "d::plain", "hostile::plain"] {
        assert!(is_refused(test), "{test}");
    }
}
