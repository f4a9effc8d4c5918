//! The command table has every command, subcommand and option that the other servers have.

use crate::harness::Client;
use crate::harness::reply::Value;
use crate::peer::Peer;
use std::collections::BTreeSet;

/// The groups of commands that are left out: arrays, and vector sets with all else of modules.
const GROUPS_LEFT_OUT: &[&str] = &["array", "module"];

/// The commands, or a command's options, that are left out.
const LEFT_OUT: &[(&str, &str)] = &[(
    "cluster|syncslots ",
    "Redis 8 moves slots by a protocol of its own; Valkey's is spoken here",
)];

fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.bytes()).to_ascii_lowercase()
}

/// Collects `command`, `command|subcommand` and `command token` from a reply of COMMAND DOCS.
fn commands(docs: &Value, all: &mut BTreeSet<String>) {
    for pair in docs.parts().chunks(2) {
        let (name, doc) = (text(&pair[0]), &pair[1]);
        if doc.get("group").is_some_and(|group| GROUPS_LEFT_OUT.contains(&&*text(group))) {
            continue;
        }
        tokens(&name, doc, all);
        doc.get("subcommands").into_iter().for_each(|more| commands(more, all));
        all.insert(name);
    }
}

fn tokens(command: &str, doc: &Value, all: &mut BTreeSet<String>) {
    for argument in doc.get("arguments").map_or(&[][..], Value::parts) {
        // MIGRATE's empty key is a token there, and a key like any other here.
        let token = argument.get("token").map(text).filter(|token| !token.is_empty());
        all.extend(token.map(|token| format!("{command} {token}")));
        tokens(command, argument, all);
    }
}

/// Checks that nothing of the peer is missing here, but for what is left out on purpose.
pub(crate) fn check(peer: &mut Peer) {
    let (mut ours, mut theirs) = (BTreeSet::new(), BTreeSet::new());
    commands(&Value::read(&Client::new().command(&["COMMAND", "DOCS"])), &mut ours);
    commands(&Value::read(&peer.command(&["COMMAND", "DOCS"])), &mut theirs);
    assert!(theirs.contains("set ifeq") && theirs.contains("xgroup|create mkstream"));
    let is_left_out = |name: &str| LEFT_OUT.iter().any(|(start, _)| name.starts_with(start));
    let missing: Vec<_> = theirs.difference(&ours).filter(|name| !is_left_out(name)).collect();
    assert!(missing.is_empty(), "missing: {missing:?}");
}
