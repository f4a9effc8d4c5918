//! Arrays through their commands. The expected replies are those of Redis 8.8.

mod commands;
mod model;
mod saved;

use tessera_array::Array;
use tessera_datatype::Type;
use tessera_datatype::test_host::TestHost;

const TYPES: &[Type] = &[Type::of::<Array>()];

/// A reply on one line, without the lengths of its strings.
fn shown(reply: &str) -> String {
    let lines = reply.split_terminator("\r\n").filter(|it| !it.starts_with('$') || *it == "$-1");
    lines.collect::<Vec<_>>().join(" ").replace("$-1", "nil")
}

/// Runs lines of the form `command => reply`.
#[track_caller]
fn check(host: &mut TestHost, script: &str) {
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        let (command, expected) = line.split_once(" => ").expect("a command and its reply");
        assert_eq!(shown(&host.line(command)), expected, "{command}");
    }
    host.check_values();
}
