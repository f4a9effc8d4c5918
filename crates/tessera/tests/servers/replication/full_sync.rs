//! Full synchronizations: when they begin, what a replica serves meanwhile, and what is on its disk
//! and known of its replication log afterward.

use crate::common::eventually;
use crate::voters;
use rustix::process::Signal;
use std::io::Write;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use tessera_testkit::{Cluster, Reply, Server, Wire, start};

#[track_caller]
fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

fn follow(replica: &Server, primary: &Server) {
    ok(&mut replica.wire(), &format!("REPLICAOF 127.0.0.1 {}", primary.port));
}

#[track_caller]
fn await_link(replica: &Server) {
    eventually("the link is up", || {
        let status = replica.wire().info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
}

/// Waits until a field of a section of INFO has this value.
#[track_caller]
fn await_info(server: &Server, section: &str, field: &str, value: &str) {
    eventually(&format!("{field} is {value}"), || {
        let seen = server.wire().info(section, field);
        if seen == value { Ok(()) } else { Err(seen) }
    });
}

/// A primary with `keys` keys, whose payload is slow enough to be looked at.
fn slow_primary(root: &Path, keys: usize) -> Server {
    let primary =
        Server::tessera(root, &["--rdb-key-save-delay", "2000", "--rdbcompression", "no"]);
    let mut wire = primary.wire();
    let value = "v".repeat(200);
    (0..keys).for_each(|number| ok(&mut wire, &format!("SET new:{number} {value}")));
    primary
}

#[test]
fn replicas_that_come_within_the_delay_share_a_snapshot() {
    let temp = tempfile::tempdir().expect("a directory");
    let more = ["--repl-diskless-sync-delay", "1000", "--repl-diskless-sync-max-replicas", "2"];
    let primary = Server::tessera(temp.path(), &more);
    ok(&mut primary.wire(), "SET k v");
    let first = Server::tessera(temp.path(), &[]);
    follow(&first, &primary);
    eventually("it waits for others", || {
        let line = primary.wire().info("replication", "slave0");
        if line.contains("state=wait_bgsave") { Ok(()) } else { Err(line) }
    });
    // The second one is the last that is waited for. The first has waited if its snapshot has a key
    // that was written just before the second came.
    let second = Server::tessera(temp.path(), &[]);
    ok(&mut primary.wire(), "SET late v");
    follow(&second, &primary);
    for replica in [&first, &second] {
        await_link(replica);
        replica.await_log("Finished with success: 2 keys");
    }

    // A payload with a length goes through a file, for which nobody is waited for.
    let third = Server::tessera(temp.path(), &[]);
    ok(&mut primary.wire(), "CONFIG SET repl-diskless-sync no");
    follow(&third, &primary);
    await_link(&third);
    assert_eq!(third.say("GET k").text(), "v");

    // One who waits when the delay is taken back is served.
    let fourth = Server::tessera(temp.path(), &[]);
    ok(&mut primary.wire(), "CONFIG SET repl-diskless-sync yes");
    follow(&fourth, &primary);
    await_info(&primary, "replication", "connected_slaves", "4");
    ok(&mut primary.wire(), "CONFIG SET repl-diskless-sync-delay 0");
    await_link(&fourth);
}

#[test]
fn a_replica_loads_beside_its_old_data_if_it_is_to() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut primary = slow_primary(temp.path(), 0);
    let more = ["--repl-diskless-load", "swapdb", "--replica-read-only", "no"];
    let replica = Server::tessera(temp.path(), &more);
    follow(&replica, &primary);
    await_link(&replica);
    let mut copy = replica.wire();
    let code = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    copy.ask(&["FUNCTION", "LOAD", code]);
    ok(&mut copy, "SET own 1");

    // When it has to synchronize with the same primary again, and that takes its time.
    let mut wire = primary.wire();
    ok(&mut wire, "CONFIG SET repl-backlog-size 16384 rdb-key-save-delay 10000");
    let value = "v".repeat(2000);
    ok(&mut wire, "MULTI");
    wire.say("CLIENT KILL TYPE replica");
    (0..1000).for_each(|number| drop(wire.say(&format!("SET new:{number} {value}"))));
    wire.say("EXEC");

    // Then its old data is served until the new is whole.
    await_info(&replica, "persistence", "async_loading", "1");
    assert_eq!(copy.info("persistence", "loading"), "0");
    assert_eq!(copy.say("GET own").text(), "1");
    assert_eq!(copy.say("FCALL f 0").integer(), 1);
    assert!(copy.say("CONFIG SET appendonly yes").is_error("LOADING"));
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 0");
    await_link(&replica);
    assert_eq!(copy.say("DBSIZE").integer(), 1000);
    assert_eq!(copy.say("EXISTS own").integer(), 0);
    assert!(copy.say("FCALL f 0").is_error("ERR Function not found"));
    await_info(&replica, "persistence", "async_loading", "0");
    assert_eq!(copy.say("GET new:7").text(), value);

    // With data of another replication log it answers nobody, and has it back if the primary fails.
    let other = Server::tessera(temp.path(), &more);
    let mut copy = other.wire();
    ok(&mut copy, "SET own 1");
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 10000");
    follow(&other, &primary);
    await_info(&other, "persistence", "loading", "1");
    assert!(copy.say("GET own").is_error("LOADING"));
    primary.kill();
    eventually("the old data is there", || match copy.say("GET own") {
        Reply::Bulk(value) if value == b"1" => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    assert_eq!(copy.say("DBSIZE").integer(), 1);
}

#[test]
fn a_replica_drops_half_a_payload_when_the_cluster_misses_its_primary() {
    // Given: a replica that loads beside its old data.
    let cluster = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];
    let more = ["--repl-diskless-load", "swapdb", "--rdbcompression", "no"];
    let options = [&cluster[..], &more, &["--repl-backlog-size", "16384"]].concat();
    let (_temp, [primary, replica]) =
        Cluster::shards(1).spares(1).args(&options).start().into_parts();
    let mut wire = primary.wire();
    ok(&mut wire, "SET old 1");
    ok(&mut replica.wire(), &format!("CLUSTER REPLICATE {}", primary.id()));
    await_link(&replica);
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 10000");
    let value = "v".repeat(2000);
    ok(&mut wire, "MULTI");
    wire.say("CLIENT KILL TYPE replica");
    (0..1000).for_each(|number| drop(wire.say(&format!("SET {{new}}:{number} {value}"))));
    wire.say("EXEC");
    await_info(&replica, "persistence", "async_loading", "1");

    // When the primary stops, then the replica does not wait for `repl-timeout`.
    primary.signal(Signal::STOP);
    await_info(&replica, "persistence", "async_loading", "0");
    assert!(replica.log_text().contains("silent here and on the cluster bus"));
    assert_eq!(replica.say("DBSIZE").integer(), 1);

    // It synchronizes again when the primary is back.
    primary.signal(Signal::CONT);
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 0");
    await_link(&replica);
    assert_eq!(replica.say("DBSIZE").integer(), 1001);
}

#[test]
fn the_payload_becomes_the_base_of_the_append_only_file() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let mut wire = primary.wire();
    (0..100).for_each(|number| ok(&mut wire, &format!("SET k{number} v")));
    for (with_data, way) in [(false, "disabled"), (true, "disabled"), (true, "swapdb")] {
        let more = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-load", way];
        let mut replica = Server::tessera(temp.path(), &more);
        if with_data {
            ok(&mut replica.wire(), "SET own 1");
        }
        follow(&replica, &primary);
        await_link(&replica);
        ok(&mut wire, "SET behind 1");
        assert_eq!(wire.say("WAITAOF 0 1 0").array()[1].integer(), 1, "{way}, {with_data}");
        // No walk was needed for it but that of the empty server.
        assert_eq!(replica.wire().info("persistence", "aof_rewrites"), "1", "{way}, {with_data}");
        let left = std::fs::read_dir(&replica.dir).expect("it is there").flatten();
        let left = left.filter(|entry| entry.file_name().to_string_lossy().starts_with("temp-"));
        assert_eq!(left.count(), 0, "no temporary file stays");
        let full = wire.info("stats", "sync_full");
        replica.kill();
        let (dir, port) = (replica.dir.display().to_string(), primary.port.to_string());
        let more = ["--dir", &dir, "--appendonly", "yes", "--replicaof", "127.0.0.1", &port];
        let replica = Server::tessera(temp.path(), &more);
        await_link(&replica);
        assert_eq!(replica.say("DBSIZE").integer(), 101, "{way}, {with_data}");
        assert_eq!(wire.info("stats", "sync_full"), full, "it goes on where it was");
    }
}

#[test]
fn a_node_whose_synchronisation_has_failed_keeps_what_it_takes_as_a_primary() {
    let temp = tempfile::tempdir().expect("a directory");
    for policy in ["always", "everysec"] {
        let mut primary = slow_primary(temp.path(), 1000);
        let more = ["--appendonly", "yes", "--appendfsync", policy];
        let mut node = Server::tessera(temp.path(), &more);
        follow(&node, &primary);
        // Given: its data is that of half a payload, which is dropped.
        await_info(&node, "persistence", "loading", "1");
        primary.kill();
        eventually("it is a primary again", || match node.say("REPLICAOF NO ONE") {
            Reply::Status(_) => Ok(()),
            reply => Err(reply.text()),
        });
        // When it takes writes, then they are answered, and on its disk.
        let mut wire = node.wire();
        ok(&mut wire, "SET k v");
        assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1, "{policy}");
        node.kill();
        node.restart();
        assert_eq!(node.say("GET k").text(), "v");
        assert_eq!(node.say("DBSIZE").integer(), 1);
    }
}

/// Waits until both have the same keys; the first must have these already.
#[track_caller]
fn await_same_keys(servers: [&Server; 2], expected: &str) {
    eventually("both have the same", || {
        let keys = |server: &Server| match server.say("KEYS *") {
            Reply::Array(keys) => {
                let mut keys = keys.iter().map(Reply::text).collect::<Vec<_>>();
                keys.sort();
                keys.join(" ")
            }
            // It may be loading.
            other => other.text(),
        };
        let [first, second] = servers.map(keys);
        assert_eq!(first, expected);
        if first == second { Ok(()) } else { Err(second) }
    });
}

#[test]
fn what_clients_have_written_to_a_replica_is_known_to_all_when_it_is_a_primary() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let more = ["--replica-read-only", "no", "--appendonly", "yes"];
    let mut middle = Server::tessera(temp.path(), &more);
    let last = Server::tessera(temp.path(), &[]);
    ok(&mut primary.wire(), "SET k v");
    follow(&middle, &primary);
    await_link(&middle);
    follow(&last, &middle);
    await_link(&last);
    let mut wire = middle.wire();
    ok(&mut wire, "SET own 1");
    assert_eq!(wire.say("DEL k").integer(), 1);
    // A replica's replica has what the primary has.
    ok(&mut primary.wire(), "SET more 1");
    eventually("it comes through", || match last.say("GET more") {
        Reply::Null => Err("nothing".to_owned()),
        _ => Ok(()),
    });
    assert_eq!([last.say("GET k").text(), last.say("DBSIZE").text()], ["v", "2"]);

    ok(&mut wire, "REPLICAOF NO ONE");
    ok(&mut wire, "SET after 1");
    await_same_keys([&middle, &last], "after more own");
    assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
    middle.kill();
    middle.restart();
    assert_eq!(middle.say("GET own").text(), "1");
    assert_eq!(middle.say("DBSIZE").integer(), 3);
}

#[test]
fn a_replica_knows_after_a_restart_that_its_file_holds_changes_of_its_own() {
    // With a base that is a snapshot, and with one of commands.
    ["yes", "no"].into_iter().for_each(restart_with_own_changes);
}

fn restart_with_own_changes(preamble: &str) {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let port = primary.port.to_string();
    let kept = ["--appendonly", "yes", "--aof-use-rdb-preamble", preamble];
    let follows = ["--replica-read-only", "no", "--replicaof", "127.0.0.1", &port];
    let mut middle = Server::tessera(temp.path(), &[&kept[..], &follows].concat());
    let last = Server::tessera(temp.path(), &[]);
    await_link(&middle);
    follow(&last, &middle);
    await_link(&last);
    ok(&mut middle.wire(), "SET own 1");
    assert!(!middle.say("BGREWRITEAOF").is_error(""));
    await_info(&middle, "persistence", "aof_rewrite_in_progress", "0");
    await_info(&middle, "persistence", "aof_last_bgrewrite_status", "ok");
    middle.kill();
    middle.restart();
    await_link(&middle);
    await_link(&last);
    assert_eq!([middle.say("DBSIZE").integer(), last.say("DBSIZE").integer()], [1, 0]);

    ok(&mut middle.wire(), "REPLICAOF NO ONE");
    await_same_keys([&middle, &last], "own");
}

#[test]
fn nobody_waits_for_a_disk_that_has_no_base_yet() {
    // Given: a large first base takes its time.
    let (temp, mut server) = start(&["--appendfsync", "always", "--rdb-key-save-delay", "200000"]);
    let mut wire = server.wire();
    (0..200).for_each(|number| ok(&mut wire, &format!("SET k{number} v")));
    ok(&mut wire, "CONFIG SET appendonly yes");
    ok(&mut wire, "SET during 1");
    assert_eq!(wire.info("persistence", "aof_rewrite_in_progress"), "1", "it is still written");
    ok(&mut wire, "CONFIG SET rdb-key-save-delay 0");
    await_info(&server, "persistence", "aof_rewrite_in_progress", "0");
    ok(&mut wire, "SET after 1");
    server.kill();
    let dir = server.dir.display().to_string();
    let again = Server::tessera(temp.path(), &["--dir", &dir, "--appendonly", "yes"]);
    assert_eq!(again.say("DBSIZE").integer(), 202);
}

#[test]
fn half_a_payload_replaces_no_file() {
    let temp = tempfile::tempdir().expect("a directory");
    for aof in ["no", "yes"] {
        let mut primary = slow_primary(temp.path(), 1000);
        let more = ["--repl-diskless-load", "flush-before-load", "--appendonly", aof];
        let mut node = Server::tessera(temp.path(), &more);
        let mut wire = node.wire();
        for line in ["SET old 1", "SAVE", "SET old 1", "CONFIG SET rdb-key-save-delay 100000000"] {
            ok(&mut wire, line);
        }
        // Given: a save and a rewrite wait behind the walk for a replica of this node.
        let mut below = node.wire();
        below.send(b"PSYNC ? -1\r\n").expect("it is connected");
        await_info(&node, "persistence", "current_save_keys_total", "1");
        assert!(!wire.say("BGSAVE").is_error("") && !wire.say("BGREWRITEAOF").is_error(""));

        // When their turn comes during a full synchronization, which fails.
        ok(&mut wire, "CONFIG SET key-load-delay 100000000");
        follow(&node, &primary);
        await_info(&node, "persistence", "loading", "1");
        await_info(&node, "replication", "connected_slaves", "0");
        primary.kill();
        ok(&mut wire, "CONFIG SET rdb-key-save-delay 0 key-load-delay 0");
        for field in [
            "loading",
            "rdb_bgsave_in_progress",
            "aof_rewrite_scheduled",
            "aof_rewrite_in_progress",
        ] {
            await_info(&node, "persistence", field, "0");
        }

        // Then nothing is saved or passed on, neither by a save point nor on request.
        wire.ask(&["CONFIG", "SET", "save", "1 1"]);
        // A server with whole data gets the same save point later, and reaches it twice meanwhile.
        let whole = Server::tessera(temp.path(), &[]);
        whole.wire().ask(&["CONFIG", "SET", "save", "1 1"]);
        for saves in ["1", "2"] {
            ok(&mut whole.wire(), "SET k v");
            await_info(&whole, "persistence", "rdb_saves", saves);
            await_info(&whole, "persistence", "rdb_bgsave_in_progress", "0");
        }
        assert_eq!(wire.info("persistence", "rdb_saves"), "1");
        for line in ["SAVE", "BGSAVE", "BGREWRITEAOF"] {
            assert!(wire.say(line).is_error("ERR The data is incomplete"), "{line}");
        }
        assert!(wire.say("PSYNC ? -1").is_error("NOMASTERLINK"));
        node.kill();
        node.restart();
        assert_eq!([node.say("GET old").text(), node.say("DBSIZE").text()], ["1", "1"], "{aof}");
    }
}

#[test]
fn the_data_of_a_full_synchronisation_is_saved_without_further_writes() {
    let (temp, primary) = start(&[]);
    ok(&mut primary.wire(), "MSET a 1 b 2");
    for (way, fails_first) in [("disabled", false), ("swapdb", false), ("flush-before-load", true)]
    {
        let mut node = Server::tessera(temp.path(), &["--repl-diskless-load", way]);
        node.wire().ask(&["CONFIG", "SET", "save", "3600 1"]);
        ok(&mut node.wire(), "SET old 1");
        let file = node.dir.join("dump.rdb");
        if fails_first {
            std::fs::create_dir(&file).expect("the name is free");
        }
        follow(&node, &primary);
        if fails_first {
            await_info(&node, "persistence", "rdb_last_bgsave_status", "err");
            std::fs::remove_dir(&file).expect("it is empty");
        }
        await_info(&node, "persistence", "rdb_saves", "1");
        node.kill();
        node.restart();
        assert_eq!(node.say("DBSIZE").integer(), 2, "{way}");
    }
}

/// A snapshot without a checksum. It has one library, for an engine that does not exist.
const BAD_LIBRARY: &[u8] = b"REDIS0010\xf5\x0f#!xyz name=lib\n\xff\0\0\0\0\0\0\0\0";
const REFUSAL: &str = "'#!xyz name=lib' cannot be loaded: ERR Engine 'xyz' not found";

#[test]
fn a_library_that_cannot_be_loaded_fails_the_start() {
    for (name, aof) in [("dump.rdb", "no"), ("appendonly.aof", "yes")] {
        let (_temp, mut server) = start(&[]);
        server.kill();
        std::fs::write(server.dir.join(name), BAD_LIBRARY).expect("it is writable");
        server.respawn_with(&["--appendonly", aof]);
        assert!(!server.await_end().success());
        assert!(server.log_text().contains(REFUSAL), "{name}");
    }
}

#[test]
fn a_library_that_cannot_be_loaded_fails_the_synchronisation() {
    for (way, keys_left) in [("disabled", 0), ("swapdb", 1)] {
        let (_temp, node) = start(&["--repl-diskless-load", way]);
        ok(&mut node.wire(), "SET old 1");
        let primary = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = primary.local_addr().expect("it is bound").port();
        ok(&mut node.wire(), &format!("REPLICAOF 127.0.0.1 {port}"));
        let (mut link, _) = primary.accept().expect("the replica connects");
        let (id, len) = ("a".repeat(40), BAD_LIBRARY.len());
        for line in BufReader::new(link.try_clone().expect("a socket")).lines() {
            let reply = match line.expect("the replica writes").as_str() {
                "PING" => "+PONG\r\n",
                "REPLCONF" => "+OK\r\n",
                "PSYNC" => break,
                _ => continue,
            };
            link.write_all(reply.as_bytes()).expect("the replica reads");
        }
        let replies = format!("+FULLRESYNC {id} 0\r\n${len}\r\n");
        link.write_all(&[replies.as_bytes(), BAD_LIBRARY].concat()).expect("the replica reads");
        await_log(&node, REFUSAL);
        await_info(&node, "persistence", "loading", "0");
        assert_eq!(node.wire().info("replication", "master_link_status"), "down");
        assert_eq!(node.say("DBSIZE").integer(), keys_left, "{way}");
    }
}

#[track_caller]
fn await_log(server: &Server, text: &str) {
    eventually(text, || server.log_text().contains(text).then_some(()).ok_or_else(String::new));
}

/// Waits until INFO and the log show a load of 1000 keys on its way, and lets it end.
fn watch_load(server: &Server) {
    await_log(server, "Loading: ");
    let log = server.log_text();
    assert!(log.lines().any(|line| line.contains("Loading: ") && line.contains(" keys, ")));
    let mut wire = server.wire();
    for field in ["total_bytes", "loaded_bytes", "loaded_keys", "rdb_used_mem"] {
        let shown = wire.info("persistence", &format!("loading_{field}"));
        assert!(shown.parse::<u64>().is_ok_and(|number| number > 0), "{field}: {shown}");
    }
    ok(&mut wire, "CONFIG SET key-load-delay 0");
    await_info(server, "persistence", "loading", "0");
    assert_eq!(wire.info("persistence", "rdb_last_load_keys_loaded"), "1000");
}

#[test]
fn a_load_shows_its_progress_on_a_replica_and_at_the_start() {
    let (temp, mut primary) = start(&["--enable-debug-command", "yes", "--rdbcompression", "no"]);
    ok(&mut primary.wire(), "DEBUG POPULATE 1000 key 5000");
    ok(&mut primary.wire(), "SAVE");
    let slowly = ["--key-load-delay", "30000"];
    let replica = Server::tessera(temp.path(), &slowly);
    ok(&mut replica.wire(), "SET old 1");
    follow(&replica, &primary);
    await_info(&replica, "persistence", "loading", "1");
    await_info(&replica, "replication", "master_sync_perc", "100.00");
    let silence = replica.wire().info("replication", "master_sync_last_io_seconds_ago");
    assert!(silence.parse::<u64>().is_ok(), "{silence}");
    primary.kill();
    primary.respawn_with(&slowly);
    watch_load(&replica);
    watch_load(&primary);
    await_link(&replica);
    assert!(!replica.say("INFO persistence").text().contains("loading_loaded"));
}

#[test]
fn a_walk_for_a_replica_counts_as_a_background_save_and_a_rewrite_does_not() {
    for (request, counts) in [("BGREWRITEAOF\r\n", "0"), ("PSYNC ? -1\r\n", "1")] {
        let (_temp, server) = start(&["--rdb-key-save-delay", "100000000"]);
        let mut wire = server.wire();
        ok(&mut wire, "SET k v");
        wire.send(request.as_bytes()).expect("it is connected");
        await_info(&server, "persistence", "current_save_keys_processed", "1");
        assert_eq!(server.wire().info("persistence", "rdb_bgsave_in_progress"), counts);
        server.say("BGSAVE");
        assert_eq!(server.wire().info("persistence", "rdb_bgsave_in_progress"), "1", "it waits");
    }
}

#[test]
fn a_replica_that_may_not_drop_its_in_sync_copy_tries_again() {
    let temp = tempfile::tempdir().unwrap();
    let more = "--target-sync-replicas -1 --cluster-node-timeout 30000 --enable-debug-command yes";
    let nodes = ["a", "b", "c", "d", "e", "f"].map(|host| voters::start(&temp, host, more));
    voters::create("create", &nodes, 1);
    let primary = eventually("the key is written", || {
        nodes.iter().find(|node| !node.say("SET k v").is_error("")).ok_or(String::new())
    });
    let line = format!("master_port:{}\r", primary.port);
    let follows = |node: &&Server| node.say("INFO replication").text().contains(&line);
    let replica = nodes.iter().find(follows).unwrap();
    let others = || nodes.iter().filter(|node| ![primary.port, replica.port].contains(&node.port));

    // Without a majority, the replica cannot leave the in-sync set.
    others().for_each(|node| node.signal(Signal::STOP));
    primary.run_all(&["DEBUG CHANGE-REPL-ID", "CLIENT KILL TYPE replica"]);
    replica.await_log("may have the last in-sync copy");
    others().for_each(|node| node.signal(Signal::CONT));
    await_link(replica);
    replica.await_info("sync_state", "in-sync");
    assert!(replica.say("INFO keyspace").text().contains("keys=1,"));
}
