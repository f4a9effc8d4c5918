//! Files and streams that the client reads, as editors and shells save them.

use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::common::TESSERA;
use tessera_testkit::{Server, start};

/// Runs the client with this input. Gives its output, then its errors.
fn run(server: &Server, words: &[&str], input: &[u8]) -> String {
    let mut command = Command::new(TESSERA);
    command.args(["cli", "-p", &server.port.to_string()]).args(words);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    child.stdin.take().expect("it is piped").write_all(input).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// The text with CR LF, with a byte order mark, with CR alone, and in UTF-16.
fn variants(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [text.replace('\n', "\r\n").into(), marked.into(), text.replace('\n', "\r").into(), utf16]
}

#[test]
fn commands_scripts_and_passwords_are_read_however_they_were_saved() {
    let (_dir, server) = start(&[]);
    for saved in variants("# a note\nset name Zoë\nget name\n") {
        assert_eq!(run(&server, &[], &saved), "OK\nZoë\n", "{saved:?}");
    }
    for saved in variants("#!lua\n-- a note\nreturn 'Zoë'\n") {
        assert_eq!(run(&server, &["--eval", "/dev/stdin"], &saved), "Zoë\n", "{saved:?}");
    }
    for saved in variants("#!lua name=l\nredis.register_function('f', function() end)\n") {
        assert_eq!(run(&server, &["-x", "function", "load", "replace"], &saved), "l\n");
        run(&server, &["-x", "set", "data"], &saved);
        assert_eq!(server.say("STRLEN data").integer(), saved.len() as i64, "data stays");
    }
    let noted = run(&server, &[], b"rpush l a # a note\n");
    assert!(noted.contains("line 1: # and what follows are sent as arguments"), "{noted}");
    server.say("CONFIG SET requirepass Zoë");
    for saved in variants("Zoë\n") {
        assert_eq!(run(&server, &["--askpass", "ping"], &saved), "PONG\n", "{saved:?}");
    }
}

#[test]
fn a_pipe_sends_what_a_server_reads_and_names_the_rest() {
    let (_dir, server) = start(&[]);
    let said = ["errors: 0, replies: 2", "errors: 0, replies: 2", "CR alone", "UTF-16"];
    for (saved, said) in variants("incr a\nincr a\n").iter().zip(said) {
        let text = run(&server, &["--pipe"], saved);
        assert!(text.contains(said), "{text}");
    }
    assert_eq!(server.say("GET a").text(), "4");
}

#[test]
fn no_message_shows_a_password() {
    let (_dir, server) = start(&["--cluster-enabled", "yes", "--rename-command", "auth", "other"]);
    let place = format!("127.0.0.1:{}", server.port);
    let uri = format!("redis://me:hunter2@{place}");
    for (words, said) in [
        (&["--pass=hunter2"][..], "'--pass=...'"),
        (&["-a", "hunter2", "ping"], "AUTH failed: ERR unknown command 'AUTH'"),
        (&["--cluster", "create", &uri], "Invalid address"),
        (&["--cluster", "call", &place, "config", "set", "cluster-bus-secret", "hunter2"], "OK"),
    ] {
        let text = run(&server, words, b"");
        assert!(text.contains(said) && !text.contains("hunter2"), "{text}");
    }
}
