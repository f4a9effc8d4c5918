//! `tessera cli` beside the clients that scripts were written for: the same words, the same server,
//! the same output to the byte.

mod bench;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod connecting;
mod durable;
mod input;
mod json;
mod modes;
mod operations;
mod plan;
mod repairs;
mod restore;
mod running;
mod table;
mod terminal;
mod tour;
mod watch;

use std::path::Path;
use std::process::{Command, Stdio};

use common::{installed, own_client, valkey_server};
use tempfile::TempDir;
use tessera_testkit::{Server, start};

/// Resets the server to the data that each line starts with.
fn fill(server: &Server) {
    let mut wire = server.wire();
    for line in ["FLUSHALL", "SELECT 3", "SET s three", "SELECT 0"].iter().chain(table::DATA) {
        let reply = wire.say(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
    let binary = b"a\x00b\xff\n\"q\" \\ \xc3\xa9\t\x07\x08\x0c\x1b";
    wire.ask(&[b"SET".as_slice(), b"bin", binary]);
    wire.ask(&["SET", "empty", ""]);
}

/// The output and exit code of a shell line.
fn run(server: &Server, cli: &Path, line: &str, dir: &Path, on_terminal: bool) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(dir).stdin(Stdio::null());
    shell.env("CLI", format!("{} -p {}", cli.display(), server.port));
    shell.env("BARE", cli).env("PORT", server.port.to_string()).env("TERM", "dumb");
    shell.env_remove("REDISCLI_AUTH").env_remove("VALKEYCLI_AUTH").env("HOME", dir);
    if on_terminal {
        shell.env("FAKETTY", "1");
    }
    let output = shell.output().expect("a shell");
    // Nobody compares what went to the terminal past a redirection.
    format!("{}\nexit {:?}", output.stdout.escape_ascii(), output.status.code())
}

/// Runs lines with both clients; `name`: what the other one is called.
fn compare(other: &Path, name: &str, lines: &[&str]) {
    let temp: TempDir = tempfile::tempdir().expect("a directory");
    let ours = own_client(name);
    std::fs::write(temp.path().join("script.lua"), "return {KEYS[1], ARGV[1], #ARGV}")
        .expect("writable");
    let (_dir, server) = start(&["--maxmemory-policy", "allkeys-lfu"]);
    let mut differences = Vec::new();
    for line in lines {
        for on_terminal in [false, true] {
            let [expected, found] = [other, ours.as_path()].map(|cli| {
                fill(&server);
                run(&server, cli, line, temp.path(), on_terminal)
            });
            if expected != found {
                differences.push(format!(
                    "{line}  (terminal: {on_terminal})\n  {name}: {expected}\n  tessera: {found}"
                ));
            }
        }
    }
    let (count, text) = (differences.len(), differences.join("\n"));
    assert!(differences.is_empty(), "{count} of {} differ:\n{text}", 2 * lines.len());
}

#[test]
fn output_and_exit_codes_are_those_of_redis_cli() {
    let cli = installed("redis-cli");
    compare(&cli, "redis-cli", &[table::LINES, table::LINES_OF_REDIS].concat());
}

#[test]
fn output_and_exit_codes_are_those_of_valkey_cli() {
    let server = valkey_server();
    compare(&server.with_file_name("valkey-cli"), "valkey-cli", table::LINES);
}

/// A hint shows the arguments that may follow a partly typed line.
#[test]
fn hints_are_those_of_valkey_cli() {
    let server = valkey_server();
    let lines: Vec<String> = table::TYPED
        .iter()
        .map(|line| format!("$CLI --test_hint '{line}' | sed 's, *$,,'"))
        .collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    compare(&server.with_file_name("valkey-cli"), "valkey-cli", &lines);
}
