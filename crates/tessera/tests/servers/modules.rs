//! JSON and Bloom filters in files and at replicas. `proxy/modules.rs` has them in a cluster.

use crate::common::modules::{change, digests, fill};
use crate::common::server::{Server, run_to_end, start};
use crate::common::{eventually, installed};
use tessera_engine::modules::ModuleId;
use tessera_rdb::{Checksum, Compression, Value, Version, Writer};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

#[test]
fn values_come_back_from_snapshots_and_append_only_files() {
    for preamble in ["yes", "no"] {
        let flags = ["--appendonly", "yes", "--aof-use-rdb-preamble", preamble];
        let (_temp, mut server) = start(&[&DEBUG[..], &flags].concat());
        let mut wire = server.wire();
        fill(&mut wire, "");
        let before = digests(&mut wire, "");
        server.run_all(&["DEBUG RELOAD"]);
        assert_eq!(digests(&mut wire, ""), before);
        server.run_all(&["BGREWRITEAOF"]);
        server.await_info("aof_rewrite_in_progress", "0");
        change(&mut wire, "", 1);
        fill(&mut wire, "later-");
        let after = ["", "later-"].map(|prefix| digests(&mut wire, prefix));
        assert!(after[0].iter().zip(&before).all(|(after, before)| after != before));
        wire.try_ask(&["SHUTDOWN"]).expect_err("it ends");
        server.await_end();
        server.restart();
        assert_eq!(["", "later-"].map(|prefix| digests(&mut server.wire(), prefix)), after);
    }
}

#[test]
fn a_snapshot_has_the_values_of_its_moment() {
    let (_temp, mut server) = start(&[&DEBUG[..], &["--save", ""]].concat());
    let mut wire = server.wire();
    fill(&mut wire, "");
    let before = digests(&mut wire, "");
    server.run_all(&["CONFIG SET rdb-key-save-delay 60000000", "BGSAVE"]);
    eventually("the walk has begun", || {
        let keys = wire.info("persistence", "current_save_keys_total");
        if keys == "0" { Err(keys) } else { Ok(()) }
    });
    change(&mut wire, "", 1);
    server.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    server.await_info("rdb_bgsave_in_progress", "0");
    server.kill();
    server.restart();
    assert_eq!(digests(&mut server.wire(), ""), before);
}

#[test]
fn a_replica_with_other_defaults_has_the_same_values() {
    let (_first, primary) = start(&DEBUG);
    let defaults =
        ["--bf-initial-size", "7", "--bf-error-rate", "0.2", "--bf-expansion-factor", "0"];
    let (_second, replica) = start(&[&DEBUG[..], &defaults].concat());
    let mut wire = primary.wire();
    fill(&mut wire, "before-");
    replica.follow(&primary);
    fill(&mut wire, "after-");
    change(&mut wire, "before-", 1);
    for line in ["BF.ADD f a", "BF.RESERVE g 0.1 5", "EVAL return(redis.call('BF.ADD','h',1)) 0"] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    assert_eq!(replica.say("DEBUG DIGEST").text(), primary.say("DEBUG DIGEST").text());
    replica.run_all(&["REPLICAOF NO ONE", "BF.ADD own a"]);
    let layer = replica.say("BF.DEBUG own").array()[1].text();
    assert!(layer.ends_with("capacity:7 size:1 ratio:0.2"), "{layer}");
}

#[test]
fn a_replica_without_the_types_never_diverges_in_silence() {
    let redis = installed("redis-server");
    let ((temp, primary), (_other, middle)) = (start(&[]), start(&[]));
    let old = Server::peer(&redis, temp.path(), &[]);
    old.follow(&primary);
    assert!(primary.say("BF.ADD f a").is_error("NOREPLICAS A replica may lack this data type"));

    // A replica cannot refuse the write, so it disconnects its own replica.
    middle.follow(&primary);
    old.follow(&middle);
    eventually("the write is taken", || {
        let reply = primary.say("BF.ADD f a");
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });
    middle.await_log("Disconnecting replica");
    old.await_log("I have values of modules");

    // It may not resume behind the command that it has passed over.
    let resumed = middle.wire().info("stats", "sync_partial_ok");
    primary.run_all(&["SET s 1", "RENAME f s", "DEL s"]);
    old.await_info("master_link_status", "up");
    assert_eq!(middle.wire().info("stats", "sync_partial_ok"), resumed);

    // The operator may vouch for it.
    middle.run_all(&["REPLICAOF NO ONE", "CONFIG SET replicas-have-modules yes"]);
    eventually("the write is taken", || {
        let reply = middle.say("BF.ADD f a");
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });
}

#[test]
fn values_expire_send_events_and_are_evicted() {
    let (_temp, server) = start(&["--notify-keyspace-events", "KA"]);
    let (mut wire, mut listener) = (server.wire(), server.wire());
    listener.say("PSUBSCRIBE __keyspace@0__:*");
    server.run_all(&["BF.ADD f a", "JSON.SET j $ 1", "PEXPIRE j 1"]);
    for event in ["bloom.reserve", "bloom.add", "json.set", "expire", "expired"] {
        assert_eq!(listener.read_reply().unwrap().array()[3].text(), event);
    }
    drop(listener);
    fill(&mut wire, "");
    for key in ["large-filter", "large-document"] {
        let bytes = wire.say(&format!("MEMORY USAGE {key}")).integer();
        assert!((150_000..400_000).contains(&bytes), "{key}: {bytes}");
    }
    server.run_all(&["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]);
    eventually("all keys are evicted", || {
        let keys = wire.say("DBSIZE").integer();
        if keys == 0 { Ok(()) } else { Err(keys.to_string()) }
    });
}

#[test]
fn modules_are_listed_and_their_lines_accepted() {
    let (_temp, server) = start(&["--loadmodule", "/opt/redis/modules/redisbloom.so"]);
    server.await_log("The module bf is built in");
    let modules = server.say("MODULE LIST");
    let names: Vec<String> = modules.array().iter().map(|it| it.array()[1].text()).collect();
    assert_eq!(names, ["bf", "ReJSON", "search"]);
}

#[test]
fn the_value_of_another_module_is_one_clear_error() {
    let temp = tempfile::tempdir().unwrap();
    let value = Value::Module(ModuleId::new("MBbloomCF", 4), Default::default());
    let mut writer = Writer::new(Vec::new(), Version::V10, Checksum::On).unwrap();
    let mut entry = Vec::new();
    tessera_rdb::encode_entry(&mut entry, b"cuckoo", None, None, &value, Compression::Off);
    writer.entries(&entry).unwrap();
    std::fs::write(temp.path().join("dump.rdb"), writer.finish().unwrap()).unwrap();
    let port = crate::common::free_ports(1).to_string();
    let (status, text) = run_to_end(&["--port", &port], temp.path());
    assert!(!status.success() && text.contains("cuckoo") && text.contains("'MBbloomCF'"), "{text}");

    let (_temp, server) = start(&[]);
    let payload = tessera_rdb::dump(&value, Compression::Off);
    let reply = server.wire().ask(&[b"RESTORE", &b"k"[..], b"0", &payload]);
    assert!(reply.is_error("ERR Bad data format") && reply.text().contains("'MBbloomCF'"));
}
