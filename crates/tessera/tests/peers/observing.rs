//! MONITOR, SLOWLOG, COMMANDLOG and LATENCY show what Redis 7.0 and Valkey 8.1 show.

use crate::common::modules::SAMPLES;
use crate::common::{installed, valkey_server};
use std::path::PathBuf;
use tessera_testkit::{Reply, Server, Wire, command};

/// Commands whose lines in MONITOR are compared.
const SHOWN: &[&str] = &[
    "SELECT 3",
    "SET a b",
    "SELECT 0",
    "get a",
    "MULTI",
    "SET x 1",
    "PING",
    "EXEC",
    "MULTI",
    "DISCARD",
    "MULTI",
    "NOSUCH",
    "EXEC",
    "GET a b",
    "WATCH x",
    "AUTH nobody secret",
    "HELLO 2 AUTH nobody secret",
    "HELLO 2 SETNAME me",
    "CONFIG GET port",
    "SLOWLOG LEN",
    "EVAL return(redis.call([[set]],KEYS[1],ARGV[1])) 1 k v",
    "EVAL return(redis.call([[config]],[[get]],[[port]])) 0",
    "EVAL_RO return(redis.call([[get]],KEYS[1])) 1 k",
    "EVAL x 0",
    "CLIENT ID",
    "PUBLISH c m",
    "LPUSH a 1",
    "BLPOP a 0.01",
    "BLPOP nothing 0.01",
    "WAIT 0 1",
    "MIGRATE 127.0.0.1 1 nokey 0 10 AUTH secret",
    "MIGRATE 127.0.0.1 1 nokey 0 10 AUTH2 nobody secret",
    "ACL SETUSER u >secret",
];

fn peers() -> Vec<PathBuf> {
    vec![installed("redis-server"), valkey_server()]
}

/// The lines that a client in MONITOR is sent, without times and addresses.
fn monitored(server: &Server) -> Vec<String> {
    let (mut monitor, mut wire) = (server.wire(), server.wire());
    assert_eq!(monitor.say("MONITOR").text(), "OK");
    SHOWN.iter().for_each(|line| drop(wire.say(line)));
    let odd: &[&[u8]] = &[b"SET", b"a\"\\\n\r\t\x07\x08\x00\xff\x7f e'", b""];
    wire.ask(odd);
    wire.say("ECHO end");
    let mut lines = Vec::new();
    loop {
        let line = monitor.read_reply().expect("a line").text();
        let (time, rest) = line.split_once(" [").expect("a time, then a client");
        let (seconds, micros) = time.split_once('.').expect("seconds with a fraction");
        assert!(seconds.len() == 10 && micros.len() == 6, "{line}");
        let (client, command) = rest.split_once("] ").expect("a client, then a command");
        let (db, addr) = client.split_once(' ').expect("a database, then an address");
        let addr = if addr.starts_with("127.0.0.1:") { "client" } else { addr };
        if command == "\"ECHO\" \"end\"" {
            return lines;
        }
        lines.push(format!("{db} {addr} {command}"));
    }
}

#[test]
fn monitor_shows_the_same() {
    let temp = tempfile::tempdir().expect("a directory");
    let own = monitored(&Server::tessera(temp.path(), &[]));
    for peer in peers() {
        let theirs = monitored(&Server::peer(&peer, temp.path(), &[]));
        assert_eq!(own, theirs, "{}", peer.display());
    }
}

/// Commands that are logged, and answers which are compared.
const LOGGED: &[&str] = &[
    "SLOWLOG RESET",
    "SET a 1",
    "SET a 2",
    "GET a b",
    "LPUSH a x",
    "NOSUCH",
    "MULTI",
    "SET q 1",
    "EXEC",
    "EVAL return(redis.call([[ping]])) 0",
    "CONFIG SET masterauth secret",
    "CONFIG SET maxmemory 0 requirepass secret",
    "CONFIG SET requirepass ''",
    "ACL SETUSER u >secret",
    "ACL GETUSER u",
    "ACL DELUSER u",
    "AUTH nobody secret",
    "HELLO 2 AUTH nobody secret",
    "SADD s 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32 33",
    "GEOADD g 13 38 p",
    "GETSET a 5",
    "INCRBYFLOAT a 1.5",
    "BLPOP nothing 0.01",
    "SLOWLOG GET x",
    "SLOWLOG GET -2",
    "SLOWLOG GET 1 2",
    "SLOWLOG NOSUCH",
    "COMMANDLOG GET 1",
    "COMMANDLOG GET x y",
    "COMMANDLOG GET 1 y",
    "COMMANDLOG LEN x",
    "LATENCY HISTORY nothing",
    "LATENCY GRAPH nothing",
    "LATENCY RESET nothing",
    "LATENCY NOSUCH",
    "LATENCY HISTOGRAM nothing",
    "SLOWLOG LEN",
];

/// The replies, and then the entries' arguments and client names.
fn logged(server: &Server) -> Vec<String> {
    let mut wire: Wire = server.wire();
    assert_eq!(wire.say("CLIENT SETNAME me").text(), "OK");
    let replies = LOGGED.iter().map(|line| {
        let words: Vec<&str> = line.split(' ').map(|word| word.trim_matches('\'')).collect();
        let reply = wire.ask(&words);
        // Users have passwords in another form, and are no matter here.
        if line.starts_with("ACL") { String::new() } else { format!("{line}: {reply:?}") }
    });
    let mut all: Vec<String> = replies.collect();
    let long = "x".repeat(200);
    wire.send(&command(&["ECHO", &long])).expect("it is connected");
    wire.read_reply().expect("an answer");
    let entries = wire.say("COMMANDLOG GET -1 slow");
    // The test has asked until the server answered: one may have been asked more often.
    let newest = entries.array()[0].array()[0].integer();
    for entry in entries.array() {
        let [id, _, _, args, _, name] = entry.array() else { panic!("{entry:?}") };
        let args: Vec<String> = args.array().iter().map(Reply::text).collect();
        all.push(format!("{} {args:?} {name:?}", newest - id.integer()));
    }
    all
}

#[test]
fn the_command_log_has_the_same_entries() {
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let directives = ["--slowlog-log-slower-than", "0", "--slowlog-max-len", "1000"];
    let own = logged(&Server::tessera(temp.path(), &directives));
    let theirs = logged(&Server::peer(&valkey, temp.path(), &directives));
    for (own, theirs) in own.iter().zip(&theirs) {
        assert_eq!(own, theirs);
    }
    assert_eq!(own.len(), theirs.len());
}

#[test]
fn commands_are_in_the_acl_categories_of_valkey() {
    let valkey = crate::common::valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let (ours, theirs) =
        (Server::tessera(temp.path(), &[]), Server::peer(&valkey, temp.path(), &[]));
    let names = |server: &Server, line: &str| -> std::collections::BTreeSet<String> {
        server.say(line).array().iter().map(|name| name.text()).collect()
    };
    let mut shared = &names(&ours, "COMMAND LIST") & &names(&theirs, "COMMAND LIST");
    // Valkey leaves this one out of the category of its command.
    shared.remove("pubsub|help");
    let (own, known) = (names(&ours, "ACL CAT"), names(&theirs, "ACL CAT"));
    let of_redis = |name: &String| SAMPLES.iter().any(|it| it.category == name);
    assert!(own.difference(&known).all(of_redis));
    for category in own.intersection(&known) {
        let members = |server| &names(server, &format!("ACL CAT {category}")) & &shared;
        let different = &members(&ours) ^ &members(&theirs);
        assert!(different.is_empty(), "@{category}: {different:?}");
    }
}
