//! `tessera cluster restore`: backups and RDB files go into clusters of any number of shards.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::values::{fill, read};
use crate::common::{TESSERA, installed, redis8_server, valkey_server};
use crate::running::Running;
use tessera_testkit::{Reply, Server, await_well, join, start};

/// Made by the `cluster backup` that wrote no manifest, while slot 3300 (`{b}`) was moving.
const OLD_BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/console/old-backup");

const LIBRARY: &str = "#!lua name=mine\nredis.register_function('seven', function() return 7 end)";

const FAR: &str = "4102444800000";

fn cluster<const N: usize>(temp: &TempDir) -> [Server; N] {
    let options = ["--cluster-enabled", "yes", "--cluster-databases", "4"];
    let nodes = [(); N].map(|()| Server::tessera(temp.path(), &options));
    join(&nodes.each_ref());
    nodes
}

#[track_caller]
fn run(name: &str, node: &Server, path: &Path, more: &[&str]) -> Value {
    let mut command = Command::new(TESSERA);
    command.args(["cluster", name, &format!("127.0.0.1:{}", node.port)]).arg(path);
    let output = command.args(more).arg("--json").stdin(Stdio::null()).output().expect("it runs");
    let all: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(all["ok"], output.status.success(), "{all}");
    all
}

#[track_caller]
fn restore(node: &Server, path: &Path, more: &[&str]) -> Value {
    let all = run("restore", node, path, more);
    assert_eq!(all["problems"], json!([]));
    all
}

#[track_caller]
fn assert_fails(node: &Server, path: &Path, why: &str) {
    let all = run("restore", node, path, &[]);
    assert!(all["problems"][0].as_str().is_some_and(|text| text.contains(why)), "{why}: {all}");
}

/// Everything about the keys in database 0 of these servers.
fn data(servers: &[Server]) -> BTreeMap<String, Vec<String>> {
    let mut data = BTreeMap::new();
    for server in servers {
        let mut wire = server.wire();
        for key in wire.say("KEYS *").array().iter().map(Reply::text) {
            let value = read(&mut wire, &key, true);
            assert!(data.insert(key, value).is_none(), "a key is on two nodes");
        }
    }
    data
}

#[track_caller]
fn assert_same(found: &[Server], expected: &[Server]) {
    let (found, expected) = (data(found), data(expected));
    assert_eq!(found.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    for (key, value) in &expected {
        assert!(found[key] == *value, "{key} differs");
    }
}

/// Saves a server, and gives its file.
fn dump(server: &Server) -> PathBuf {
    server.run_all(&["SAVE"]);
    Path::new(&server.say("CONFIG GET dir").array()[1].text()).join("dump.rdb")
}

/// Makes a small and a large hash whose first fields expire.
fn expiring_hashes(server: &Server) {
    for (key, len) in [("{b}fields", 1), ("{b}fields:large", 300_000)] {
        server.wire().ask(&["HSET", key, "a", &"x".repeat(len), "b", "2", "c", "3"]);
        server.run_all(&[
            &format!("HPEXPIREAT {key} {FAR} FIELDS 1 a"),
            &format!("HPEXPIREAT {key} 4102444800007 FIELDS 1 b"),
        ]);
    }
}

#[track_caller]
fn assert_fields_expire(server: &Server) {
    for key in ["{b}fields", "{b}fields:large"] {
        let times = server.say(&format!("HPEXPIRETIME {key} FIELDS 3 a b c"));
        let times: Vec<i64> = times.array().iter().map(Reply::integer).collect();
        assert_eq!(times, [4_102_444_800_000, 4_102_444_800_007, -1], "{key}");
    }
}

#[test]
fn three_shards_go_into_two_with_all_that_they_hold() {
    let temp = tempfile::tempdir().expect("a directory");
    let (old, new) = (cluster::<3>(&temp), cluster::<2>(&temp));
    fill(&old[0], "{b}");
    expiring_hashes(&old[0]);
    // These elements are too long to hold, and are copied from the file.
    let long: String = (0..60_000).map(|n| format!("{n},")).collect();
    for (name, before) in [("RPUSH", "first"), ("SADD", "short"), ("ZADD", "0.1"), ("HSET", &long)]
    {
        old[0].wire().ask(&[name, &format!("{{b}}long:{name}"), before, &long]);
    }
    old[0].run_all(&["RPUSH {b}long:RPUSH last"]);
    old[1].run_all(&[&format!("SET c 1 PXAT {FAR}"), "SELECT 3", "SET c three"]);
    old[2].run_all(&["SADD a 1 2", "SELECT 1", "RPUSH a one"]);
    for node in &old {
        node.wire().ask(&["FUNCTION", "LOAD", LIBRARY]);
    }
    let backup = temp.path().join("backup");
    assert_eq!(run("backup", &old[0], &backup, &[])["ok"], true);

    let counts = &restore(&new[1], &backup, &[])["counts"];
    assert_same(&new, &old);
    assert_fields_expire(&new[0]);
    assert_eq!(counts["databases"], json!({ "0": data(&old).len(), "1": 1, "3": 1 }));
    assert_eq!(counts["in_cluster"], counts["keys"]);
    for (node, database, line, value) in [(0, 3, "GET c", "three"), (1, 1, "LPOP a", "one")] {
        let mut wire = new[node].wire();
        wire.say(&format!("SELECT {database}"));
        assert_eq!(wire.say(line).text(), value);
        assert_eq!(wire.say("FCALL seven 0").integer(), 7);
    }

    new[0].run_all(&["SET c changed", "SET b mine"]);
    assert_fails(&new[0], &backup, "is not empty");
    restore(&new[0], &backup, &["--cluster-replace", "--cluster-simulate"]);
    let limited = run("restore", &new[0], &backup, &["--cluster-replace", "--pattern", "a"]);
    assert_eq!(limited["ok"], false);
    assert_eq!(new[0].say("GET c").text(), "changed");
    restore(&new[0], &backup, &["--cluster-replace"]);
    assert_eq!(new[0].say("GETDEL b").text(), "mine");
    assert_same(&new, &old);
}

#[test]
fn the_snapshots_of_all_shards_are_restored_side_by_side() {
    let temp = tempfile::tempdir().expect("a directory");
    let (old, new) = (cluster::<3>(&temp), cluster::<1>(&temp));
    let tags = ["{b}", "{c}", "{a}"];
    let value = "x".repeat(100_000);
    for (node, tag) in old.iter().zip(tags) {
        node.run_all(&["CONFIG SET rdbcompression no"]);
        let mut wire = node.wire();
        for number in 0..120 {
            assert_eq!(wire.ask(&["SET", &format!("{tag}{number}"), &value]).text(), "OK");
        }
    }
    let backup = temp.path().join("backup");
    assert_eq!(run("backup", &old[0], &backup, &[])["ok"], true);

    // The restore stops halfway.
    new[0].run_all(&["CONFIG SET maxmemory 24mb"]);
    assert_fails(&new[0], &backup, "OOM");
    let counts = tags.map(|tag| new[0].say(&format!("KEYS {tag}*")).array().len());
    assert!(counts[0] > 20 && counts.iter().all(|it| it.abs_diff(counts[0]) <= 12), "{counts:?}");

    new[0].run_all(&["CONFIG SET maxmemory 0"]);
    restore(&new[0], &backup, &[]);
    assert_same(&new, &old);
}

#[test]
fn a_backup_that_cannot_be_restored_writes_nothing() {
    let (temp, single) = start(&[]);
    let nodes = cluster::<2>(&temp);
    nodes[0].run_all(&["SET b 1"]);
    nodes[1].run_all(&["SET a precious"]);
    let backup = temp.path().join("backup");
    assert_eq!(run("backup", &nodes[0], &backup, &[])["ok"], true);
    nodes.iter().for_each(|node| node.run_all(&["FLUSHALL"]));
    let refused = |path: &Path, why: &str| {
        assert_fails(&nodes[0], path, why);
        assert!(data(&nodes).is_empty(), "{why}");
    };

    let files = std::fs::read_dir(&backup).expect("a directory").flatten().map(|file| file.path());
    let mut files = files.filter(|path| path.to_string_lossy().contains(&nodes[1].id()));
    let last = files.next().expect("the second shard's file");
    let mut bytes = std::fs::read(&last).expect("readable");
    let at = bytes.windows(8).position(|text| text == b"precious").expect("the value");
    bytes[at] ^= 1;
    std::fs::write(&last, &bytes).expect("writable");
    refused(&backup, "SHA-256");
    refused(&last, "CRC error");
    std::fs::write(&last, &bytes[..at]).expect("writable");
    refused(&backup, "the manifest says");
    refused(&last, "key 'a': the RDB data ends too early");
    std::fs::remove_file(&last).expect("removable");
    refused(&backup, "No such file");
    std::fs::write(backup.join("backup.incomplete"), "").expect("writable");
    refused(&backup, "was interrupted");

    // The type 36 is a rate limiter, and 7 a module's value, here of the type `AAAAAAAAA`.
    for (entry, why) in [
        (&b"\x24\x01k"[..], "key 'k' has the type \"rate limiter\""),
        (b"\x07\x01k\x01\x00", "key 'k' has the module type AAAAAAAAA"),
    ] {
        let file = [b"REDIS0017\x00\x01b\x01v", entry, b"\xff\0\0\0\0\0\0\0\0"].concat();
        std::fs::write(&last, file).expect("writable");
        refused(&last, why);
    }
    single.run_all(&["SET b 1", "SETRANGE long 2000000 x"]);
    nodes[1].run_all(&["CONFIG SET proto-max-bulk-len 1mb"]);
    refused(&dump(&single), "key 'long' needs a proto-max-bulk-len of 2000001");
    single.run_all(&["SELECT 4", "SET k v"]);
    refused(&dump(&single), "cluster-databases 5");
}

#[test]
fn an_old_backup_of_a_moving_slot_gives_each_key_once() {
    let temp = tempfile::tempdir().expect("a directory");
    let nodes = cluster::<1>(&temp);
    let expected = json!({
        "keys": 5, "in_cluster": 5, "databases": { "0": 4, "2": 1 },
        "expired": 1, "duplicates": 1, "left_out": 0, "functions": 1,
    });
    assert_eq!(restore(&nodes[0], Path::new(OLD_BACKUP), &[])["counts"], expected);
    assert_eq!(nodes[0].say("GET {b}both").text(), "owner");
    assert_eq!(nodes[0].say("GET {b}moved").text(), "importer");
    assert_eq!(nodes[0].say("PEXPIRETIME a").text(), FAR);
    assert_eq!(nodes[0].say("FCALL seven 0").integer(), 7);

    // If nodes.json knows of no move, the second file's keys of that slot are orphaned.
    let copy = tempfile::tempdir().expect("a directory");
    let text = std::fs::read_to_string(Path::new(OLD_BACKUP).join("nodes.json")).expect("readable");
    std::fs::write(copy.path().join("nodes.json"), text.replace("\"3300\"", "\"1\""))
        .expect("writable");
    nodes[0].run_all(&["FLUSHALL"]);
    assert_fails(&nodes[0], copy.path(), "has 0 files named");
    for file in std::fs::read_dir(OLD_BACKUP).expect("a directory").flatten() {
        if file.file_name() != "nodes.json" {
            std::fs::copy(file.path(), copy.path().join(file.file_name())).expect("copied");
        }
    }
    let all = restore(&nodes[0], copy.path(), &[]);
    assert!(all["counts"]["left_out"] == 2 && all["warnings"][0].is_string(), "{all}");
    assert_eq!(nodes[0].say("EXISTS {b}moved").integer(), 0);
}

#[test]
fn an_interrupted_restore_is_finished_by_the_same_command() {
    let (temp, single) = start(&[]);
    let mut nodes = cluster::<2>(&temp);
    let elements: Vec<String> = (0..20_000).map(|n| format!("element:{n}")).collect();
    for key in ["a", "b"] {
        single.wire().ask(&[&["RPUSH".to_owned(), key.to_owned()], &elements[..]].concat());
        single.run_all(&[&format!("PEXPIREAT {key} {FAR}"), &format!("SET {{{key}}}small 1")]);
    }
    let file = dump(&single);
    let directory = file.parent().expect("a directory");
    let on_all = |nodes: &[Server], line| nodes.iter().for_each(|node| node.run_all(&[line]));

    on_all(&nodes, "CONFIG SET maxmemory 1");
    assert_fails(&nodes[0], directory, "OOM");
    on_all(&nodes, "CONFIG SET maxmemory 0");
    on_all(&nodes, "ACL SETUSER default -pexpireat");
    assert_fails(&nodes[0], directory, "NOPERM");
    on_all(&nodes, "ACL SETUSER default +pexpireat");
    assert!(data(&nodes).values().any(|value| value[0] == "list" && value[1] == "-1"));

    // The next attempt is killed, and the one after it loses a node with all its data.
    let other = usize::from(!nodes[0].say("KEYS tessera-restore:*").array().is_empty());
    nodes[other].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    let line = format!("cluster restore 127.0.0.1:{} {}", nodes[0].port, file.display());
    Running::start(&line).await_line(|line| line.contains("Restoring 4 keys"));
    let running = Running::start(&line);
    running.await_line(|line| line.contains("Restoring 4 keys"));
    nodes[other].kill();
    nodes[other].respawn_with(&[]);
    running.await_line(|line| line.contains("slots again"));
    running.await_line(|line| line.starts_with("[OK] Restored 4 keys"));
    assert_same(&nodes, &[single]);
}

#[test]
fn keys_follow_a_slot_that_is_moving() {
    let (temp, single) = start(&[]);
    let nodes = cluster::<2>(&temp);
    single.run_all(&["SET {b}small 1", "SETRANGE {b}large 700000 x"]);
    nodes[1].run_all(&[&format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes[0].id())]);
    nodes[0].run_all(&[&format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes[1].id())]);
    restore(&nodes[0], &dump(&single), &[]);
    for node in nodes.iter().rev() {
        node.run_all(&[&format!("CLUSTER SETSLOT 3300 NODE {}", nodes[1].id())]);
    }
    assert_same(&nodes[1..], &[single]);
}

#[test]
fn files_of_peers_go_into_clusters_of_other_peers() {
    let redis7 = installed("redis-server");
    let valkey = valkey_server();
    let redis8 = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let targets = [&redis7, &valkey, &redis8]
        .map(|program| [Server::peer(program, temp.path(), &["--cluster-enabled", "yes"])]);
    targets.iter().for_each(|[node]| node.run_all(&["CLUSTER ADDSLOTSRANGE 0 16383"]));
    let sources = [&valkey, &redis8].map(|program| [Server::peer(program, temp.path(), &[])]);
    sources.iter().for_each(|[source]| fill(source, "{b}"));
    targets.iter().for_each(|[node]| await_well(&[node]));
    restore(&targets[0][0], &dump(&sources[0][0]), &[]);
    assert_same(&targets[0], &sources[0]);

    for (source, target) in sources.iter().zip([&targets[2], &targets[1]]) {
        expiring_hashes(&source[0]);
        let file = dump(&source[0]);
        assert_fails(&targets[0][0], &file, "has hash fields that expire");
        restore(&target[0], &file, &[]);
        assert_same(target, source);
        assert_fields_expire(&target[0]);
    }
}

#[test]
fn an_append_only_file_is_not_restored_without_its_commands() {
    let (temp, single) = start(&[]);
    let [node] = &cluster(&temp);
    single.run_all(&["SET k old"]);
    let snapshot = std::fs::read(dump(&single)).expect("readable");
    let commands = b"#TS:1\r\n*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
    let write = |name: &str, bytes: &[u8]| {
        std::fs::write(temp.path().join(name), bytes).expect("writable");
        temp.path().join(name)
    };
    let base = write("a.1.base.rdb", &snapshot);
    write("a.manifest", b"file a.1.base.rdb seq 1 type b\nfile a.1.incr.aof seq 1 type i\n");
    let whole = write("whole.aof", &[&snapshot[..], commands].concat());
    for path in [&whole, &write("a.1.incr.aof", commands), &base] {
        assert_fails(node, path, "does not replay");
    }
    write("a.1.incr.aof", b"#TS:1\r\n");
    assert_eq!(restore(node, &base, &[])["counts"]["in_cluster"], 1);
}

#[test]
fn another_cluster_at_the_address_of_a_dead_node_gets_no_keys() {
    let (temp, single) = start(&[]);
    single.run_all(&["MSET a 1 b 1"]);
    let [node, mut stranger] = cluster(&temp);
    stranger.kill();
    // Another bus address keeps the survivor from noticing the change.
    let bus = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
    let bus = bus.expect("a free port").port().to_string();
    stranger.restart_with(&["--cluster-config-file", "other.conf", "--cluster-port", &bus]);
    join(&[&stranger]);
    let all = run("restore", &node, &dump(&single), &["--cluster-timeout", "500"]);
    assert_eq!(all["ok"], false);
    assert_eq!(stranger.say("DBSIZE").integer(), 0);
}

#[test]
fn search_indexes_come_back_with_a_backup() {
    let temp = tempfile::tempdir().expect("a directory");
    let (source, target) = (cluster::<2>(&temp), cluster::<3>(&temp));
    source[0].run_all(&["FT.CREATE docs SCHEMA n NUMERIC", "HSET b n 1"]);
    source[1].run_all(&["FT.ALIASADD alias docs", "FT.CONFIG SET TIMEOUT 77777", "HSET a n 2"]);
    source[1].run_all(&["FT.SYNUPDATE docs g one two"]);
    assert_eq!(source[0].say("FT.DICTADD words one").integer(), 1);
    let path = temp.path().join("backup");
    assert_eq!(run("backup", &source[0], &path, &[])["problems"], json!([]));
    restore(&target[0], &path, &[]);
    assert_eq!(target[1].say("FT.SYNDUMP docs").array().len(), 4);
    assert_eq!(target[1].say("FT.DICTDUMP words").array().len(), 1);
    assert_eq!(target[2].say("FT.SEARCH alias * LIMIT 0 0").array()[0].integer(), 2);
    let option = target[1].say("FT.CONFIG GET TIMEOUT");
    assert_eq!(option.array()[0].array()[1].text(), "77777");

    target[0].run_all(&["FT.CREATE other PREFIX 1 x SCHEMA n TAG", "FT.ALIASUPDATE alias other"]);
    target[0].run_all(&["FT.DROPINDEX docs DD"]);
    restore(&target[0], &path, &[]);
    assert_eq!(target[2].say("FT.SEARCH alias * LIMIT 0 0").array()[0].integer(), 0);
}

#[test]
fn a_module_whose_indexes_are_left_out_is_named_once() {
    let temp = tempfile::tempdir().expect("a directory");
    let [node] = &cluster(&temp);
    // Empty auxiliary data of the type `ft_index0`.
    let aux: &[u8] = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x00\x02\x02\x00";
    let path = temp.path().join("search.rdb");
    let file = [b"REDIS0011", aux, b"\x00\x01k\x01v", aux, b"\xff", &[0; 8]].concat();
    std::fs::write(&path, file).expect("writable");
    let all = restore(node, &path, &[]);
    assert_eq!(all["warnings"].to_string().matches("RediSearch").count(), 1, "{all}");
    assert_eq!(node.say("GET k").text(), "v");
}
