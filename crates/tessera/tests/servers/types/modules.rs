//! Every type of `common/modules.rs` with every feature of one server. `proxy/modules.rs` has them
//! in a cluster.

use crate::common::modules::{SAMPLES, change, digests, fill, keys};
use crate::common::{eventually, installed};
use crate::dashboard::browser::Dashboard;
use tessera_rdb::{Checksum, Compression, Value, Version, Writer};
use tessera_testkit::{Reply, Server, run_to_end, start};
use tessera_types::modules::ModuleId;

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
    let defaults = "--bf-initial-size 7 --bf-error-rate 0.2 --bf-expansion-factor 0 \
        --cf-bucket-size 7 --cf-max-expansions 1 --ts-retention-policy 1 --ts-chunk-size-bytes 64";
    let defaults: Vec<&str> = defaults.split(' ').collect();
    let (_second, replica) = start(&[&DEBUG[..], &defaults].concat());
    let mut wire = primary.wire();
    fill(&mut wire, "before-");
    replica.follow(&primary);
    fill(&mut wire, "after-");
    change(&mut wire, "before-", 1);
    let lines = "BF.ADD f a; BF.RESERVE g 0.1 5; EVAL return(redis.call('BF.ADD','h',1)) 0; \
        CF.ADD c a; CF.RESERVE d 10; CF.INSERTNX e ITEMS a; TS.CREATE s; TS.ADD t * 1; \
        TS.INCRBY u 1; TS.MADD s * 2";
    for line in lines.split("; ") {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    assert_eq!(replica.say("DEBUG DIGEST").text(), primary.say("DEBUG DIGEST").text());
    replica.run_all(&["REPLICAOF NO ONE", "BF.ADD own a"]);
    let layer = replica.say("BF.DEBUG own").array()[1].text();
    assert!(layer.ends_with("capacity:7 size:1 ratio:0.2"), "{layer}");
}

#[test]
fn no_write_halts_a_replica_that_lacks_its_type() {
    let ((temp, primary), (_other, source)) = (start(&[]), start(&[]));
    let old = Server::peer(&installed("redis-server"), temp.path(), &[]);
    old.follow(&primary);
    let mut wire = primary.wire();
    for sample in &SAMPLES {
        let refusal = format!("A replica may lack this data type ({})", sample.type_name);
        let reply = sample.try_fill(&mut wire, "key");
        assert!(reply.text().contains(&refusal), "{reply:?}");
        sample.fill(&mut source.wire(), sample.key);
        let Reply::Bulk(payload) = source.say(&format!("DUMP {}", sample.key)) else { panic!() };
        let reply = wire.ask(&[&b"RESTORE"[..], b"key", b"0", &payload]);
        assert!(reply.text().contains(&refusal), "{reply:?}");
    }
    wire.say("SET plain 1");
    assert_eq!((wire.say("WAIT 1 0").integer(), old.say("DBSIZE").integer()), (1, 1));
    assert_eq!(primary.wire().info("stats", "sync_full"), "1");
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
    assert!(!old.log_text().contains("Retrying with SYNC"));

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
fn values_send_events_and_expire() {
    let (_temp, server) = start(&[]);
    let (mut wire, mut listener) = (server.wire(), server.wire());
    SAMPLES.iter().for_each(|sample| sample.fill(&mut wire, sample.key));
    server.run_all(&["CONFIG SET notify-keyspace-events KA"]);
    listener.say("PSUBSCRIBE __keyspace@0__:*");
    for sample in &SAMPLES {
        server.run_all(&[&sample.change(sample.key, 1), &format!("PEXPIRE {} 1", sample.key)]);
        for event in sample.event.into_iter().chain(["expire", "expired"]) {
            assert_eq!(listener.read_reply().unwrap().array()[3].text(), event, "{}", sample.key);
        }
    }
}

#[test]
fn each_type_has_its_acl_category() {
    let (_temp, server) = start(&[]);
    SAMPLES.iter().for_each(|sample| sample.fill(&mut server.wire(), sample.key));
    for allowed in &SAMPLES {
        server.run_all(&[&format!("ACL SETUSER user reset on nopass ~* +@{}", allowed.category)]);
        let mut wire = server.wire();
        wire.say("AUTH user x");
        for sample in &SAMPLES {
            let reply = wire.say(&sample.change(sample.key, 1));
            assert_eq!(reply.is_error("NOPERM"), sample.key != allowed.key, "{reply:?}");
        }
    }
}

#[test]
fn values_count_towards_maxmemory_and_are_evicted() {
    let (_temp, server) = start(&[]);
    let mut wire = server.wire();
    fill(&mut wire, "");
    server.run_all(&["CONFIG SET maxmemory 1"]);
    for sample in &SAMPLES {
        let [small, large] = sample.keys("");
        assert_eq!(wire.say(&format!("TYPE {large}")).text(), sample.type_name);
        let bytes = wire.say(&format!("MEMORY USAGE {large}")).integer();
        assert!((1 << 20..4 << 20).contains(&bytes), "{large}: {bytes}");
        assert!(wire.say(&sample.change(&small, 1)).is_error("OOM"), "{small}");
    }
    server.run_all(&["CONFIG SET maxmemory-policy allkeys-lru"]);
    eventually("all keys are evicted", || {
        let keys = wire.say("DBSIZE").integer();
        if keys == 0 { Ok(()) } else { Err(keys.to_string()) }
    });
}

#[test]
fn defragmentation_moves_the_values_of_each_type() {
    const KEPT: usize = 40;
    let eager = "--active-defrag-ignore-bytes 1 --active-defrag-threshold-lower 0 \
        --active-defrag-cycle-min 25";
    let flags: Vec<&str> = DEBUG.into_iter().chain(eager.split(' ')).collect();
    for sample in &SAMPLES {
        let (_temp, server) = start(&flags);
        let mut wire = server.wire();
        sample.fill(&mut wire, "first");
        let script = format!(
            "for i = 1, {KEPT} * 100 do redis.call('RESTORE', i, 0, redis.call('DUMP', 'first')) end
             for i = 1, {KEPT} * 100 do if i % 100 > 0 then redis.call('DEL', i) end end"
        );
        assert_eq!(wire.ask(&["EVAL", &script, "0"]), Reply::Null);
        let digest = wire.say("DEBUG DIGEST").text();
        server.run_all(&["CONFIG SET activedefrag yes"]);
        // A key by itself is one allocation.
        eventually(sample.key, || {
            let hits: usize = wire.info("stats", "active_defrag_hits").parse().unwrap();
            if hits > KEPT + 1 { Ok(()) } else { Err(hits.to_string()) }
        });
        assert_eq!(wire.say("DEBUG DIGEST").text(), digest);
    }
}

#[test]
fn the_dashboard_shows_each_type() {
    let (_temp, server) = start(&[]);
    fill(&mut server.wire(), "");
    let (_dashboard, browser) = Dashboard::start(server.port, &[]);
    let route = |key: &str| {
        let id: String = key.bytes().map(|byte| format!("{byte:02x}")).collect();
        format!("key?id={id}")
    };
    for sample in &SAMPLES {
        let value = browser.get(&route(sample.key));
        assert_eq!(value["type"], sample.type_name);
        assert!(value["rows"].to_string().contains(sample.cell), "{value}");
        let found = browser.get(&format!("keys?type={}", sample.type_name));
        assert_eq!(found["keys"].as_array().unwrap().len(), 2, "{found}");
    }
    for key in ["large-array", "large-vectors", "large-series"] {
        let first = browser.get(&route(key));
        let cursor = first["cursor"].as_str().unwrap();
        let second = browser.get(&format!("{}&cursor={cursor}", route(key)));
        let rows = [&first, &second].map(|page| page["rows"].as_array().unwrap());
        assert_eq!(rows.map(Vec::len), [100, 100], "{key}");
        assert!(rows[0].iter().all(|row| !rows[1].contains(row)), "{key}");
    }
    assert_eq!(server.say("DBSIZE").integer(), keys("").len() as i64);
}

#[test]
fn modules_are_listed_and_their_lines_accepted() {
    let (_temp, server) = start(&["--loadmodule", "/opt/redis/modules/redisbloom.so"]);
    server.await_log("The module bf is built in");
    let modules = server.say("MODULE LIST");
    let names: Vec<String> = modules.array().iter().map(|it| it.array()[1].text()).collect();
    assert_eq!(names, ["bf", "ReJSON", "timeseries", "vectorset", "search"]);
}

#[test]
fn the_value_of_another_module_is_one_clear_error() {
    let temp = tempfile::tempdir().unwrap();
    let value = Value::Module(ModuleId::new("graphdata", 4), Default::default());
    let mut writer = Writer::new(Vec::new(), Version::V10, Checksum::On).unwrap();
    let mut entry = Vec::new();
    tessera_rdb::encode_entry(&mut entry, b"roads", None, None, &value, Compression::Off);
    writer.entries(&entry).unwrap();
    std::fs::write(temp.path().join("dump.rdb"), writer.finish().unwrap()).unwrap();
    let port = crate::common::free_ports(1).to_string();
    let (status, text) = run_to_end(&["--port", &port], temp.path());
    assert!(!status.success() && text.contains("roads") && text.contains("'graphdata'"), "{text}");

    let (_temp, server) = start(&[]);
    let payload = tessera_rdb::dump(&value, Compression::Off);
    let reply = server.wire().ask(&[b"RESTORE", &b"k"[..], b"0", &payload]);
    assert!(reply.is_error("ERR Bad data format") && reply.text().contains("'graphdata'"));
}
