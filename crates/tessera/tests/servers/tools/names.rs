//! People see host names, and programs keep getting addresses.

use std::os::unix::fs::PermissionsExt as _;

use super::shard;
use crate::voters::{await_text, run, run_well};

#[test]
fn status_and_the_restart_program_get_the_host_names() {
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = shard(&temp, String::new);
    let entry = nodes[0].address();
    let named = |at: usize| format!("{}.invalid:{}", ["a", "b", "c"][at], nodes[at].port);
    let names = [named(0), named(1), named(2)];

    let text = run_well(&format!("status {entry}"));
    assert!(names.iter().all(|name| text.contains(name)) && !text.contains("127.0.0.1"), "{text}");
    let json = run_well(&format!("status {entry} --json"));
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["nodes"][0]["address"], *entry);
    assert_eq!(json["nodes"][0]["hostname"], "a.invalid");

    let program = temp.path().join("restart");
    let line = "got $# $1 $TESSERA_NODE_HOST $TESSERA_NODE_HOSTNAME:$2";
    std::fs::write(&program, format!("#!/bin/sh\necho \"{line}\"\nexit 1\n")).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700)).unwrap();
    let (_, text) = run(&format!("restart {entry} --exec {} --json", program.display()));
    let got = |name: &String| text.contains(&format!("got 2 127.0.0.1 127.0.0.1 {name}"));
    assert!(names[1..].iter().any(got), "{text}");
    assert!(text.contains(&format!("\"{}\"", nodes[1].address())), "{text}");

    // The name of a dead node does not resolve, and is still accepted.
    nodes[2].kill();
    await_text(&format!("doctor {entry}"), &format!("No answer from {}", names[2]));
    let (_, text) = run(&format!("plan shrink {entry} {}", names[2]));
    assert!(text.contains(&format!("1. {}", nodes[2].address())), "{text}");
}
