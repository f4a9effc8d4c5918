//! The module commands of other servers mean here what they meant there.

use crate::common::{TESSERA, eventually};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use tessera_rdb::{Checksum, Version, Writer};
use tessera_testkit::{Cluster, Server, command, start};
use tessera_types::modules::ModuleId;

type Fields = &'static [(&'static str, &'static str)];

const STACK: Fields = &[("redis-ver", "7.4.2")];
const VALKEY: Fields = &[("valkey-ver", "9.1.0")];
const REDIS_8: Fields = &[("redis-ver", "8.8.0")];
/// Tessera 0.2.0 names itself so.
const RELEASED: Fields = &[("redis-ver", "7.2.4"), ("tessera-ver", "0.1.0")];

const WRITES: &[&str] =
    &[r#"JSON.SET k $ {"last":1}"#, "JSON.DEL k $.last", "JSON.SET f $ [8192.0] FPHA FP16"];

fn snapshot(fields: Fields) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), Version::V10, Checksum::On).unwrap();
    for (name, value) in fields {
        writer.aux(name.as_bytes(), value.as_bytes()).unwrap();
    }
    writer.finish().unwrap()
}

fn stream(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect()
}

/// Plays a primary up to the end of a full resync.
fn lead(replica: &Server, snapshot: &[u8]) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    replica.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", listener.local_addr().unwrap().port())]);
    let mut socket = listener.accept().unwrap().0;
    for line in BufReader::new(socket.try_clone().unwrap()).lines() {
        match line.unwrap().as_str() {
            "PING" | "REPLCONF" => socket.write_all(b"+OK\r\n").unwrap(),
            "PSYNC" => break,
            _ => {}
        }
    }
    write!(socket, "+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), snapshot.len()).unwrap();
    socket.write_all(snapshot).unwrap();
    replica.await_info("master_link_status", "up");
    socket
}

/// Kills it once its file has all writes. Replies do not wait for a base that is being installed.
fn promote_and_restart(replica: &mut Server) {
    let mut wire = replica.wire();
    assert_eq!([wire.say("REPLICAOF NO ONE").text(), wire.say("SET end 2").text()], ["OK", "OK"]);
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    replica.kill();
    replica.restart();
}

#[track_caller]
fn await_reply(server: &Server, line: &str, wanted: &str) {
    eventually(line, || {
        let reply = server.say(line).text();
        if reply == wanted { Ok(()) } else { Err(reply) }
    });
}

/// Checks the result of [`WRITES`].
#[track_caller]
fn expect_writes(server: &Server, (is_kept, floats): (bool, &str)) {
    await_reply(server, "EXISTS f", "1");
    assert_eq!(server.say("JSON.GET f").text(), floats);
    assert_eq!(server.say("EXISTS k").integer(), i64::from(is_kept));
}

#[test]
fn a_replica_its_own_replica_and_its_file_agree_with_the_primary() {
    for (fields, preamble, expected) in [
        (STACK, "yes", (true, "[8192.0]")),
        (VALKEY, "no", (true, "[8192.0]")),
        (REDIS_8, "no", (false, "[8192.0]")),
        (RELEASED, "yes", (false, "[8190.0]")),
    ] {
        let (_first, mut replica) =
            start(&["--appendonly", "yes", "--aof-use-rdb-preamble", preamble]);
        let (_second, chained) = start(&[]);
        let mut primary = lead(&replica, &snapshot(fields));
        chained.follow(&replica);
        // Without a rewrite, the primary's snapshot is the base.
        if preamble == "no" {
            replica.run_all(&["BGREWRITEAOF"]);
        }
        replica.await_info("aof_rewrite_scheduled", "0");
        replica.await_info("aof_rewrite_in_progress", "0");
        primary.write_all(&stream(WRITES)).unwrap();
        expect_writes(&replica, expected);
        expect_writes(&chained, expected);

        // A client's commands have one meaning, whatever the dialect of the log.
        replica.run_all(&["REPLICAOF NO ONE", "JSON.SET own $ [1]", "JSON.DEL own $[0]"]);
        replica.run_all(&["JSON.SET g $ [8192.0] NX FPHA FP16"]);
        await_reply(&chained, "EXISTS g", "1");
        replica.wire().try_ask(&["SHUTDOWN", "NOW"]).expect_err("it ends");
        replica.await_end();
        replica.restart();
        for server in [&replica, &chained] {
            expect_writes(server, expected);
            assert_eq!(server.say("EXISTS own").integer(), 0);
            assert_eq!(server.say("JSON.GET g").text(), "[8192.0]");
        }
    }
}

#[test]
fn an_append_only_file_is_read_in_the_dialect_of_its_writer() {
    let mark = format!("#HISTORY:{}:0:-\r\n", "a".repeat(40)).into_bytes();
    for (head, expected) in [
        (Vec::new(), (true, "[8192.0]")),
        (snapshot(VALKEY), (true, "[8192.0]")),
        (snapshot(REDIS_8), (false, "[8192.0]")),
        // Tessera 0.2.0 has continued another server's file.
        ([snapshot(STACK), mark].concat(), (false, "[8190.0]")),
    ] {
        let temp = tempfile::tempdir().unwrap();
        let file = [head, stream(WRITES)].concat();
        std::fs::write(temp.path().join("appendonly.aof"), file).unwrap();
        let flags = ["--appendonly", "yes", "--dir", temp.path().to_str().unwrap()];
        expect_writes(&Server::tessera(temp.path(), &flags), expected);
    }
}

#[test]
fn a_replica_that_has_mistaken_the_dialect_refills_an_emptied_document() {
    let (_temp, replica) = start(&[]);
    let mut primary = lead(&replica, &snapshot(RELEASED));
    let more =
        ["JSON.SET k $.a 1", "JSON.DEL f $[0]", "JSON.ARRAPPEND f $ 2", "JSON.SET x $.a.b 1"];
    primary.write_all(&stream(&[WRITES, &more].concat())).unwrap();
    // No empty document explains the last command.
    replica.await_log("new objects must be created at the root");
    replica.run_all(&["REPLICAOF NO ONE"]);
    assert_eq!(replica.say("JSON.GET k").text(), r#"{"a":1}"#);
    assert_eq!(replica.say("JSON.GET f").text(), "[2]");
    assert_eq!(replica.say("EXISTS x").integer(), 0);
}

#[test]
fn a_replica_takes_the_filters_of_valkey_bloom() {
    let (_temp, replica) = start(&[]);
    let mut primary = lead(&replica, &snapshot(VALKEY));
    let options = format!("CAPACITY 2 ERROR 0.001 TIGHTENING 0.5 SEED {}", "i".repeat(32));
    let lines = [
        &format!("BF.INSERT reserved {options} EXPANSION 100000"),
        &format!("BF.INSERT fixed {options} NONSCALING"),
        &format!("BF.INSERT added {options} EXPANSION 2 ITEMS a"),
        "BF.INSERT added VALIDATESCALETO 9 ITEMS b",
        "BF.MADD fixed a b c",
    ];
    primary.write_all(&stream(&lines)).unwrap();
    await_reply(&replica, "BF.EXISTS fixed c", "1");
    assert_eq!(replica.say("BF.CARD added").integer(), 2);
    assert_eq!(replica.say("BF.INFO reserved CAPACITY").array()[0].integer(), 2);
}

#[test]
fn the_log_names_a_module_whose_indexes_are_dropped() {
    let (_temp, replica) = start(&[]);
    let id = ModuleId::new("ft_index0", 24).0.to_be_bytes();
    lead(&replica, &[&b"REDIS0010\xf7\x81"[..], &id, b"\x02\x01\x00\xff", &[0; 8]].concat());
    replica.await_log("RediSearch, of the type 'ft_index0'");
}

#[test]
fn a_replica_takes_over_the_indexes_of_a_stream_and_keeps_them_in_its_file() {
    let (_temp, mut replica) = start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let mut primary = lead(&replica, &snapshot(REDIS_8));
    replica.await_info("aof_rewrite_scheduled", "0");
    replica.await_info("aof_rewrite_in_progress", "0");
    let lines = [
        "_FT._CREATEIFNX a SKIPINITIALSCAN SCHEMA t TAG",
        "_FT._ALTERIFNX a SCHEMA ADD n NUMERIC",
        "_FT._ALIASADDIFNX alias a",
        "FT._CREATEIFNX dropped SCHEMA t TAG",
        "_FT._DROPINDEXIFX dropped _FORCEKEEPDOCS",
        "_FT._CREATEIFNX shapes SCHEMA g GEOSHAPE",
        "FT.SYNUPDATE a group one two",
        "FT.DICTADD words one two",
        "FT.DICTDEL words one",
        "FT.CREATE valkey SCHEMA n NUMERIC",
        "HSET k t x n 1",
    ];
    primary.write_all(&stream(&lines)).unwrap();
    await_reply(&replica, "EXISTS k", "1");
    replica.await_log("The search index 'shapes' is not taken over whole");
    replica.run_all(&["REPLICAOF NO ONE", "FT.DROPINDEX valkey"]);
    promote_and_restart(&mut replica);
    assert_eq!(replica.say("FT._LIST").array().len(), 1);
    assert_eq!(replica.say("FT.SYNDUMP a").array()[2].text(), "two");
    assert_eq!(replica.say("FT.DICTDUMP words").array()[0].text(), "two");
    let found = replica.wire().ask(&["FT.SEARCH", "alias", "@n:[1 1] @t:{x}", "NOCONTENT"]);
    assert_eq!(found.array()[1].text(), "k");
}

#[test]
fn an_index_of_valkey_search_keeps_dialect_2() {
    let (_temp, replica) = start(&[]);
    let mut primary = lead(&replica, &snapshot(VALKEY));
    let lines =
        ["FT.CREATE i NOSTOPWORDS SCHEMA t TAG n NUMERIC", "HSET near t a n 1", "HSET far t a n 9"];
    primary.write_all(&stream(&lines)).unwrap();
    await_reply(&replica, "EXISTS far", "1");
    let count = |options: &[&str]| {
        let words = [&["FT.SEARCH", "i", "-@t:{b} @n:[0 5]"], options].concat();
        replica.wire().ask(&words).array()[0].integer()
    };
    assert_eq!([count(&[]), count(&["DIALECT", "1"])], [1, 2]);
}

#[test]
fn check_rdb_and_the_doctor_name_the_parts_that_an_index_loses() {
    let tool = |words: &[&str]| {
        let output = Command::new(TESSERA).args(words).output().unwrap();
        String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    // The index `i` has a numeric field, and field 13 of its schema is set.
    let schema = b"\x0a\x01i\x32\x0a\x0a\x01n\x12\x01n\x1a\x02\x12\x00\x68\x01";
    let id = ModuleId::new("Vk-Search", 1).0.to_be_bytes();
    let items = [&b"\x02\x02\x02\x00\x02\x01\x05\x13\x1a\x11"[..], schema, b"\x00"].concat();
    let file = [&b"REDIS0010\xf7\x81"[..], &id, &items, b"\xff", &[0; 8]].concat();
    let (_temp, [mut node]) = Cluster::shards(1).start().into_parts();
    node.run_all(&["CLUSTER SAVECONFIG"]);
    node.kill();
    let path = node.dir.join("dump.rdb");
    std::fs::write(&path, file).unwrap();
    let lost = "The search index 'i' is not taken over whole. Left out: SKIPINITIALSCAN";
    let report = tool(&["check-rdb", path.to_str().unwrap()]);
    assert!(report.contains(lost) && report.contains("RDB looks OK"), "{report}");

    // The record outlives the other server's file.
    node.restart();
    node.run_all(&["SAVE"]);
    node.kill();
    node.restart();
    tessera_testkit::await_well(&[&node]);
    let doctor = || tool(&["cluster", "doctor", &format!("127.0.0.1:{}", node.port)]);
    assert!(doctor().contains(lost), "{}", doctor());
    node.run_all(&["FT.CONFIG SET LEFT_OUT none"]);
    assert!(!doctor().contains("search index"), "{}", doctor());
}

#[test]
fn a_counter_overflows_as_it_did_on_the_primary_also_after_a_restart() {
    const REDIS_8_12: Fields = &[("redis-ver", "8.12.0")];
    for (fields, last, wanted) in [(REDIS_8, "0", u32::MAX), (REDIS_8_12, "-2", 3)] {
        let (_temp, mut replica) = start(&["--appendonly", "yes", "--appendfsync", "always"]);
        let mut primary = lead(&replica, &snapshot(fields));
        replica.await_info("aof_rewrite_scheduled", "0");
        replica.await_info("aof_rewrite_in_progress", "0");
        let increments = format!("CMS.INCRBY c x 5 x 4294967295 x {last}");
        primary.write_all(&stream(&["CMS.INITBYDIM c 9 2", &increments, "SET end 1"])).unwrap();
        await_reply(&replica, "EXISTS end", "1");
        assert_eq!(replica.say("CMS.QUERY c x").array()[0].integer(), i64::from(wanted));
        promote_and_restart(&mut replica);
        assert_eq!(replica.say("CMS.QUERY c x").array()[0].integer(), i64::from(wanted));
    }
}

#[test]
fn an_import_from_valkey_keeps_a_document_that_is_emptied() {
    let valkey = crate::common::valkey_server();
    let flags = ["--cluster-enabled", "yes", "--appendonly", "yes"];
    let cluster = Cluster::shards(2).peer(0, &*valkey).args(&flags).start();
    let (_temp, [source, target]) = cluster.into_parts();

    // This Valkey has no JSON module, so the test sends what it would.
    let id = source.id();
    let mut wire = target.wire();
    let line = format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE 7629 7629");
    assert_eq!(wire.say(&line).text(), "OK");
    wire.send(&stream(&[WRITES[0], WRITES[1], "JSON.SET k $.again 1"])).unwrap();
    eventually("the target has logged all writes", || {
        let file = target.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
        let log = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
        if log.contains("JSON.CLEAR") && log.contains("$.again") { Ok(()) } else { Err(log) }
    });
}
