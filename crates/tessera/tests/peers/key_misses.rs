//! Every command of the data types, with each of its options, sends `keymiss` for the keys that
//! Valkey 9.1 sends it for. Commands that Valkey lacks are compared with Redis 8.8.

use crate::common::{redis8_server, valkey_server};
use std::collections::BTreeSet;
use std::path::Path;
use tessera_testkit::{Reply, Server, Wire};

/// The groups of commands, each with a command that makes one of its keys. Keys are `k0`, `k1` ...
const GROUPS: &[(&str, &str)] = &[
    ("generic", "RPUSH % 1"),
    ("string", "SET % 1"),
    ("bitmap", "SET % 1"),
    ("hyperloglog", "PFADD % 1"),
    ("list", "RPUSH % 1"),
    ("set", "SADD % 1"),
    ("hash", "HSET % 1 1"),
    ("sorted-set", "ZADD % 1 1"),
    ("geo", "GEOADD % 1 1 1"),
    ("stream", "XGROUP CREATE % 1 0 MKSTREAM"),
];

/// Commands that would wait, or connect to another server.
const NOT_RUN: &[&str] = &["wait", "waitaof", "migrate", "pfselftest"];

fn field<'a>(map: &'a Reply, name: &str) -> Option<&'a Reply> {
    map.array().chunks(2).find(|pair| pair[0].text() == name).map(|pair| &pair[1])
}

fn parts<'a>(map: &'a Reply, name: &str) -> &'a [Reply] {
    field(map, name).map_or(&[], Reply::array)
}

/// The ways to write a list of arguments: the shortest one first, then each that differs from it in
/// one argument. `%` stands for a key.
fn ways(arguments: &[Reply]) -> Vec<String> {
    let each: Vec<Vec<String>> = arguments.iter().map(ways_of_one).collect();
    let shortest: Vec<&str> = each.iter().map(|ways| ways[0].as_str()).collect();
    let mut all = vec![shortest.join(" ")];
    for (at, ways) in each.iter().enumerate() {
        let with = |way| [&shortest[..at], &[way], &shortest[at + 1..]].concat().join(" ");
        all.extend(ways[1..].iter().map(String::as_str).map(with));
    }
    all
}

fn ways_of_one(argument: &Reply) -> Vec<String> {
    let text = |name| field(argument, name).map(Reply::text).unwrap_or_default();
    let values = match text("type").as_str() {
        "oneof" => parts(argument, "arguments").iter().flat_map(ways_of_one).collect(),
        "block" => ways(parts(argument, "arguments")),
        "pure-token" => vec![String::new()],
        "key" => vec!["%".to_owned()],
        _ if text("name") == "timeout" => vec!["0.001".to_owned()],
        _ => vec!["1".to_owned()],
    };
    let is_optional = parts(argument, "flags").iter().any(|flag| flag.text() == "optional");
    let given = values.iter().map(|value| format!("{} {value}", text("token")));
    is_optional.then(String::new).into_iter().chain(given).collect()
}

/// The calls of the commands in a reply of COMMAND DOCS: the name, the key's maker, the line.
fn calls(docs: &[Reply], all: &mut Vec<(String, &'static str, String)>) {
    for pair in docs.chunks(2) {
        let (name, doc) = (pair[0].text(), &pair[1]);
        calls(parts(doc, "subcommands"), all);
        let group = field(doc, "group").map(Reply::text).unwrap_or_default();
        let Some(&(_, maker)) = GROUPS.iter().find(|(known, _)| *known == group) else { continue };
        for way in ways(parts(doc, "arguments")).iter().filter(|way| way.contains('%')) {
            let mut line = format!("{} {way}", name.replace('|', " "));
            for number in 0..way.matches('%').count() {
                line = line.replacen('%', &format!("k{number}"), 1);
            }
            all.push((name.clone(), maker, line.split_whitespace().collect::<Vec<_>>().join(" ")));
        }
    }
}

/// A server with a client that listens for misses.
struct Listened {
    wire: Wire,
    listener: Wire,
    _server: Server,
}

impl Listened {
    fn new(server: Server) -> Listened {
        let (mut wire, mut listener) = (server.wire(), server.wire());
        wire.say("CONFIG SET notify-keyspace-events Em");
        listener.say("SUBSCRIBE __keyevent@0__:keymiss");
        Listened { wire, listener, _server: server }
    }

    /// The keys that a command misses where at most one is there. `None`: it is refused.
    fn misses(&mut self, make: &str, line: &str) -> Option<BTreeSet<String>> {
        self.wire.say("DEL k0 k1 k2");
        self.wire.say(make);
        let reply = self.wire.say(line);
        self.wire.say("PUBLISH __keyevent@0__:keymiss end");
        let keys = std::iter::repeat_with(|| self.listener.read_reply().expect("a message"));
        let keys = keys.map(|message| message.array()[2].text()).take_while(|key| key != "end");
        (!reply.is_error("")).then_some(keys.collect())
    }
}

fn compare(program: &Path, is_asked: impl Fn(&str) -> bool) {
    let temp = tempfile::tempdir().expect("a directory");
    let mut ours = Listened::new(Server::tessera(temp.path(), &[]));
    let mut theirs = Listened::new(Server::peer(program, temp.path(), &[]));
    let (mut all, mut differences, mut missed) = (Vec::new(), Vec::new(), 0);
    calls(theirs.wire.say("COMMAND DOCS").array(), &mut all);
    all.retain(|(name, ..)| is_asked(name) && !NOT_RUN.contains(&name.as_str()));
    for (_, maker, line) in all {
        for there in
            ["other", "k0", "k1"].into_iter().filter(|key| *key == "other" || line.contains("k1"))
        {
            let make = maker.replace('%', there);
            let (ours, theirs) = (ours.misses(&make, &line), theirs.misses(&make, &line));
            missed += theirs.as_ref().map_or(0, BTreeSet::len);
            if ours.is_some() && theirs.is_some() && ours != theirs {
                differences.push(format!("{line} with {there}: {ours:?}, not {theirs:?}"));
            }
        }
    }
    assert!(missed > 0 && differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn keys_are_missed_as_in_valkey() {
    let valkey = valkey_server();
    compare(&valkey, |_| true);
}

#[test]
fn keys_are_missed_as_in_redis_8() {
    let redis = redis8_server();
    let newer = ["set", "delex", "digest", "increx", "bitop", "xdelex", "xackdel", "xadd", "xtrim"];
    compare(&redis, |name| newer.contains(&name));
}
