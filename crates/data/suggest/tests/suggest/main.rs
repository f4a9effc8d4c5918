//! Suggestions through their commands.

mod commands;
mod model;
mod saved;

use tessera_datatype::Type;
use tessera_datatype::test_host::TestHost;
use tessera_suggest::Suggestions;

const TYPE: Type = Type::of::<Suggestions>();

/// Runs a command, and returns its reply on one line, without the lengths of its strings.
fn ask(host: &mut TestHost, command: &str) -> String {
    let words: Vec<_> = command.split(' ').map(|word| word.trim_matches('"').as_bytes()).collect();
    let reply = String::from_utf8(host.run(&words)).unwrap().replace("$-1", "nil");
    let lines = reply.split_terminator("\r\n").filter(|line| !line.starts_with('$'));
    lines.collect::<Vec<_>>().join(" ")
}

/// Runs lines of the form `command => reply`.
#[track_caller]
fn check(host: &mut TestHost, script: &str) {
    for line in script.lines() {
        let (command, expected) = line.trim().split_once(" => ").expect("a command and its reply");
        assert_eq!(ask(host, command), expected, "{command}");
    }
    host.check_values();
}
