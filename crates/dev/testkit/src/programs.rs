//! Finds the programs that tests of the full tier run. A missing one fails the test.

use std::path::PathBuf;

const ADVICE: &str = "CONTRIBUTING.md lists what the full test tier needs";

/// The program under test. Cargo and nextest name it when they run a test of its package.
#[track_caller]
pub(crate) fn tessera() -> PathBuf {
    let variables = ["CARGO_BIN_EXE_tessera", "NEXTEST_BIN_EXE_tessera"];
    let path = variables.into_iter().find_map(std::env::var_os);
    path.expect("CARGO_BIN_EXE_tessera names the program, as under `cargo test`").into()
}

/// The path of a program on the PATH.
#[track_caller]
pub fn installed(program: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|dir| dir.join(program));
    match candidates.find(|file| file.is_file()) {
        Some(file) => file,
        None => panic!("{program} is not on the PATH; {ADVICE}"),
    }
}

/// The Valkey 9.1 server that the environment variable `VALKEY_SERVER` names.
#[track_caller]
pub fn valkey_server() -> PathBuf {
    named_by("VALKEY_SERVER")
}

/// The Redis 8.8 server that the environment variable `REDIS8_SERVER` names.
#[track_caller]
pub fn redis8_server() -> PathBuf {
    named_by("REDIS8_SERVER")
}

#[track_caller]
fn named_by(variable: &str) -> PathBuf {
    let Some(file) = std::env::var_os(variable).map(PathBuf::from) else {
        panic!("{variable} is not set; {ADVICE}");
    };
    assert!(file.is_file(), "{variable} names {}, which is not a file", file.display());
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "no-such-program is not on the PATH")]
    fn a_missing_program_fails_the_test() {
        installed("no-such-program");
    }

    #[test]
    #[should_panic(expected = "NO_SUCH_SERVER is not set")]
    fn a_missing_variable_fails_the_test() {
        named_by("NO_SUCH_SERVER");
    }
}
