//! Data files when something goes wrong around them: commands that cannot be applied, files that
//! vanish, a script that never ends, and other servers in the same directory.

use crate::common::{TESSERA, eventually};
use rustix::process::Signal;
use tessera_testkit::{Reply, Server, Wire, command, field_of, run_to_end, start};

const APPEND: [&str; 2] = ["--appendonly", "yes"];

fn commands(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect()
}

#[test]
fn a_file_that_cannot_be_applied_stops_the_start_unless_errors_are_ignored() {
    let before = commands(&["SET a old"]).len();
    for (lines, at, named, is_unknown) in [
        (&["NOSUCH a"][..], 0, "Unknown command 'NOSUCH'", true),
        (&["SET a new NOSUCH x"], 0, "'SET' fails here: ERR syntax error", true),
        (&["MULTI", "SET a new NOSUCH x", "EXEC"], 15, "'SET' fails here", true),
        (&["MULTI", "SET a", "EXEC"], 15, "wrong number of arguments", true),
        (&["PING transactions-1"], 0, "a transaction record cannot be decoded", true),
        (&["MULTI", "PING transactions-2", "EXEC"], 15, "a transaction record", true),
        (&["LPUSH a x"], 0, "WRONGTYPE", false),
        (&["SELECT 99"], 0, "DB index is out of range", false),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("appendonly.aof");
        let bytes = [commands(&["SET a old"]), commands(lines), commands(&["SET b 1"])].concat();
        std::fs::write(&file, bytes).expect("there is room");
        let place = format!("at byte {}.", before + at);

        // check-aof needs no data to find what this server does not know.
        let check = std::process::Command::new(TESSERA).arg("check-aof").arg(&file).output();
        let check = check.expect("it can be started");
        let said = String::from_utf8_lossy(&check.stdout);
        assert_eq!(check.status.success(), !is_unknown, "{said}");
        assert!(!is_unknown || said.contains(named) && said.contains(&place), "{said}");

        let port = crate::common::free_ports(1).to_string();
        let (status, said) = run_to_end(&["--port", &port, "--appendonly", "yes"], dir.path());
        assert!(!status.success() && said.contains(named) && said.contains(&place), "{said}");
        if lines == ["SELECT 99"] {
            // The writes behind it would change another database.
            let ignoring = ["--appendonly", "yes", "--propagation-error-behavior", "ignore"];
            let (status, said) =
                run_to_end(&[&["--port", &port], &ignoring[..]].concat(), dir.path());
            assert!(!status.success() && said.contains("Raise 'databases'"), "{said}");
            continue;
        }
        assert!(said.contains("propagation-error-behavior ignore"), "{said}");

        let path = dir.path().to_str().expect("it is text");
        let ignoring =
            ["--dir", path, "--appendonly", "yes", "--propagation-error-behavior", "ignore"];
        let server = Server::tessera(dir.path(), &ignoring);
        assert_eq!(
            server.say("MGET a b").array().iter().map(Reply::text).collect::<Vec<_>>(),
            ["old", "1"]
        );
    }
}

#[test]
fn files_of_the_first_releases_and_of_other_modes_still_load_whole() {
    let dir = tempfile::tempdir().expect("a directory");
    let bytes = commands(&[
        // A base of 0.1.0 with a pending entry that was trimmed.
        "XADD s 1-0 x y",
        "XADD s 2-0 a 1",
        "XSETID s 2-0 ENTRIESADDED 1 MAXDELETEDID 0-0",
        "XTRIM s MINID 2-0",
        "XSETID s 2-0 ENTRIESADDED 1 MAXDELETEDID 0-0",
        "CLUSTER SETSLOT 7 NODE 0123456789012345678901234567890123456789",
        // Redis 6 and Valkey 9, outside a cluster and in one.
        "EVAL redis.call('set','e',1)error('late') 0",
        "MSET a 1 b 2 c 3",
        "CLUSTER FLUSHSLOT 15495",
        "TRIMSLOTS RANGES 1 3300 3300",
    ]);
    for mode in ["no", "yes"] {
        let home = dir.path().join(mode);
        std::fs::create_dir(&home).expect("a directory");
        std::fs::write(home.join("appendonly.aof"), &bytes).expect("there is room");
        let path = home.to_str().expect("it is text");
        let more = ["--dir", path, "--appendonly", "yes", "--cluster-enabled", mode];
        let server = Server::tessera(dir.path(), &more);
        let mut keys: Vec<_> = server.say("KEYS *").array().iter().map(Reply::text).collect();
        keys.sort();
        assert_eq!(keys, ["c", "e", "s"], "cluster-enabled {mode}");
    }
}

#[test]
fn a_rewrite_makes_a_removed_directory_again_or_says_that_it_has_failed() {
    let (_temp, mut server) = start(&APPEND);
    let files = server.dir.join("appendonlydir");
    server.run_all(&["SET a 1"]);

    // When a file stands in the directory's place.
    std::fs::remove_dir_all(&files).expect("it is there");
    std::fs::write(&files, "").expect("there is room");
    server.run_all(&["BGREWRITEAOF"]);
    server.await_info("aof_last_bgrewrite_status", "err");

    // When it is only gone.
    std::fs::remove_file(&files).expect("it is there");
    server.await_info("aof_last_write_status", "ok");
    server.say("BGREWRITEAOF");
    server.await_info("aof_last_bgrewrite_status", "ok");
    server.run_all(&["SET b 1", "WAITAOF 1 0 0"]);
    server.kill();
    server.restart();
    assert_eq!(server.say("EXISTS a b").integer(), 2);
}

#[test]
fn shutdown_nosave_keeps_nothing_of_a_script_or_its_transaction() {
    let script = ["EVAL", "redis.call('rpush',KEYS[1],1,2) while true do end", "1", "half"];
    let alone = command(&script);
    let within = [commands(&["MULTI", "SET first 1"]), alone.clone(), commands(&["EXEC"])].concat();
    for request in [alone, within] {
        let (_first, mut primary) = start(&["--appendonly", "yes", "--busy-reply-threshold", "50"]);
        let (_second, replica) = start(&[]);
        replica.follow(&primary);
        primary.run_all(&["SET whole 1"]);
        let (mut waiting, mut busy) = (primary.wire(), primary.wire());
        waiting.send(&commands(&["BLMOVE half other LEFT LEFT 0"])).expect("it listens");
        primary.await_info("blocked_clients", "1");
        busy.send(&request).expect("it listens");
        primary.await_log("Slow script detected");

        assert!(primary.wire().try_ask(&["SHUTDOWN", "NOSAVE"]).is_err());
        assert!(primary.await_end().success());
        assert!(waiting.read_reply().is_err(), "a blocked client has got a part");
        replica.await_info("master_link_status", "down");
        replica.run_all(&["REPLICAOF NO ONE"]);
        primary.restart();
        for node in [&primary, &replica] {
            assert_eq!(node.say("KEYS *"), Reply::Array(vec![Reply::Bulk(b"whole".to_vec())]));
        }
    }
}

#[test]
fn the_start_removes_only_what_an_ended_tessera_has_left() {
    // Given: a server that saves, and files of other makes.
    let (temp, mut saving) = start(&["--rdb-key-save-delay", "60000000"]);
    let others = ["temp-1.rdb", "temp-rewriteaof-bg-1.aof", "temp-1700000000.1.rdb"];
    for name in others {
        std::fs::write(saving.dir.join(name), "REDIS0011").expect("there is room");
    }
    saving.run_all(&["SET a 1", "BGSAVE"]);
    let own = saving.dir.join(format!("temp-{}.rdb", saving.pid()));
    eventually("it writes", || match own.metadata() {
        Ok(metadata) if metadata.len() > 0 => Ok(()),
        found => Err(format!("{found:?}")),
    });

    // When another one starts there, then all files stay.
    let path = saving.dir.to_str().expect("it is text");
    drop(Server::tessera(temp.path(), &["--dir", path, "--appendonly", "yes"]));
    assert!(own.exists());

    // When it starts again after a crash, then only its own file goes.
    saving.kill();
    let backup = saving.dir.join("temp-20240101.rdb");
    std::fs::copy(&own, &backup).expect("there is room");
    saving.restart();
    assert!(backup.exists());
    assert!(!own.exists() && others.iter().all(|name| saving.dir.join(name).exists()));
    saving.await_log("Removed the temporary file temp-");
}

#[test]
fn the_log_of_a_server_without_replicas_does_not_count_for_maxmemory() {
    let (_temp, server) = start(&["--appendonly", "yes", "--maxmemory", "8mb"]);
    let (mut wire, line) = (server.wire(), format!("SET k {}", "v".repeat(10_000)));
    (0..1500).for_each(|_| assert_eq!(wire.say(&line).text(), "OK"));
}

#[test]
fn a_replica_refuses_stale_reads_exactly_while_info_says_so() {
    let (_first, mut primary) = start(&[]);
    let (_second, replica) = start(&["--replica-serve-stale-data", "no"]);
    let mut wire = replica.wire();
    // The link changes only once in each step, so GET must agree as soon as INFO shows the change.
    let mut read_once = |status: &str| {
        eventually("the link changes", || {
            wire.send(&commands(&["INFO replication", "GET k"])).expect("it listens");
            let [info, read] = [(); 2].map(|()| wire.read_reply().expect("it answers"));
            if field_of(&info.text(), "master_link_status") == status {
                Ok(read)
            } else {
                Err(info.text())
            }
        })
    };
    replica.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
    for _ in 0..3 {
        assert!(!read_once("up").is_error(""));
        primary.signal(Signal::KILL);
        assert!(read_once("down").is_error("MASTERDOWN"));
        primary.await_end();
        primary.restart();
    }
}

#[test]
fn a_snapshot_with_an_unreadable_transaction_record_stops_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let bytes = b"REDIS0011\xfa\x14tessera-transactions\x10transactions-1 \x09\xff\0\0\0\0\0\0\0\0";
    std::fs::write(dir.path().join("dump.rdb"), bytes).expect("there is room");
    let port = crate::common::free_ports(1).to_string();
    let (status, said) = run_to_end(&["--port", &port, "--cluster-enabled", "yes"], dir.path());
    assert!(!status.success() && said.contains("a transaction record cannot be"), "{said}");
}

#[test]
fn messages_during_a_load_do_not_disturb_the_append_only_file() {
    let (_temp, mut server) = start(&APPEND);
    server.run_all(&["SET a 1", "WAITAOF 1 0 0"]);
    server.kill();
    server.respawn_with(&["--key-load-delay", "200000"]);
    let mut wire =
        eventually("it listens", || Wire::connect(server.port).map_err(|error| error.to_string()));
    let messages = commands(&["PUBLISH hello x"; 100]);
    while wire.say("GET a").is_error("LOADING") {
        wire.send(&messages).expect("it runs");
        (0..100).for_each(|_| assert_eq!(wire.read_reply().expect("it runs").integer(), 0));
    }
    server.run_all(&["INCR a", "WAITAOF 1 0 0"]);
    assert_eq!(wire.say("GET a").text(), "2");
}
