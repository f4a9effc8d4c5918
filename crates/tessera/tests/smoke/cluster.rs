//! Clusters, started and operated as in the tutorial.

use std::time::Instant;

use crate::common::cluster::tag_in;
use crate::common::load::{Writer, acknowledged, assert_holds};
use crate::common::{eventually, free_ports, http};
use crate::tessera;
use crate::up::Up;
use tessera_testkit::{Reply, Wire};

const KEYS: usize = 200;
const NO_REPLICAS: [&str; 2] = ["--replicas", "0"];

fn write_keys(proxy: &mut Wire) {
    let pairs: String = (0..KEYS).map(|number| format!(" key:{number} {number}")).collect();
    assert_eq!(proxy.say(&format!("MSET{pairs}")).text(), "OK");
}

#[track_caller]
fn assert_has_keys(proxy: &mut Wire) {
    for number in 0..KEYS {
        assert_eq!(proxy.say(&format!("GET key:{number}")).text(), number.to_string());
    }
}

fn texts(reply: &Reply) -> Vec<String> {
    reply.array().iter().map(Reply::text).collect()
}

#[track_caller]
fn await_info(port: u16, field: &str, wanted: &str) {
    eventually(field, || {
        let mut wire = Wire::connect(port).map_err(|error| error.to_string())?;
        let info = wire.say("INFO replication").text();
        if info.contains(&format!("\n{field}:{wanted}\r")) { Ok(()) } else { Err(info) }
    });
}

#[test]
fn a_cluster_redirects_clients_and_resumes_with_its_data() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(3);
    let up = Up::start(temp.path(), port, &NO_REPLICAS);
    let moved = Wire::connect(port).expect("it listens").say("GET user:1");
    assert_eq!(moved.text(), format!("MOVED 10778 127.0.0.1:{}", port + 1));
    assert_eq!(tessera(temp.path(), &format!("cli -c -p {port} set user:1 Ada")), "OK");
    drop(up);

    let _up = Up::start(temp.path(), port, &[]);
    let client = redis::cluster::ClusterClient::new([format!("redis://127.0.0.1:{port}")]);
    let mut client = client.and_then(|client| client.get_connection()).expect("a cluster");
    assert_eq!(redis::cmd("GET").arg("user:1").query(&mut client), Ok("Ada".to_owned()));
}

#[test]
fn a_killed_primary_is_replaced_and_returns_as_a_replica() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = free_ports(6);
    let replica = primary + 3;
    let _up = Up::start(temp.path(), primary, &[]);
    let writer = Writer::start(&tag_in(&[(0, 5460)]), &[primary, replica]);
    writer.await_acknowledged(20);

    tessera(temp.path(), &format!("up kill {primary}"));
    writer.await_write_elsewhere(primary, Instant::now());
    tessera(temp.path(), &format!("up start {primary}"));
    writer.await_acknowledged(20);

    await_info(primary, "role", "slave");
    assert_holds(replica, &acknowledged(&writer.stop()));
}

#[test]
fn a_durable_write_waits_for_the_replica_and_survives_a_failover() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(6);
    let primary = port + 1;
    let replica = primary + 3;
    let up = Up::start(temp.path(), port, &["--durable"]);
    await_info(primary, "sync_replicas", "1");
    let mut at_replica = Wire::connect(replica).expect("it listens");
    at_replica.say("READONLY");
    let mut proxy = up.proxy();
    for count in 1..=50 {
        assert_eq!(proxy.say("INCR user:1").integer(), count);
        assert_eq!(at_replica.say("GET user:1").text(), count.to_string());
    }

    write_keys(&mut proxy);
    tessera(temp.path(), &format!("up kill {primary}"));
    await_info(replica, "role", "master");
    assert_has_keys(&mut proxy);
    assert_eq!(proxy.say("INCR user:1").integer(), 51);
}

#[test]
fn transactions_and_scripts_are_atomic_across_shards() {
    let temp = tempfile::tempdir().expect("a directory");
    let up = Up::start(temp.path(), free_ports(3), &NO_REPLICAS);
    let mut reader = up.proxy();
    assert_eq!(reader.say("MSET alice 100 bob 0").text(), "OK");
    let mut writer = up.proxy();
    let transfers = std::thread::spawn(move || {
        let script = "redis.call('DECRBY', 'alice', 2) return redis.call('INCRBY', 'bob', 2)";
        for round in 1..=20 {
            for line in ["MULTI", "DECR alice", "INCR bob", "EXEC"] {
                assert!(!writer.say(line).is_error(""), "{line}");
            }
            assert_eq!(writer.ask(&["EVAL", script, "0"]).integer(), 3 * round);
        }
    });
    while !transfers.is_finished() {
        let balances = texts(&reader.say("MGET alice bob"));
        let sum: i64 = balances.iter().map(|text| text.parse::<i64>().expect("a number")).sum();
        assert_eq!(sum, 100, "{balances:?}");
    }
    transfers.join().expect("all transfers succeed");
    assert_eq!(texts(&reader.say("MGET alice bob")), ["40", "60"]);
}

#[test]
fn a_new_shard_gets_slots_while_a_client_writes() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(4);
    let up = Up::start(temp.path(), port, &NO_REPLICAS);
    let mut proxy = up.proxy();
    write_keys(&mut proxy);
    let counter = tag_in(&[(0, 100)]);
    std::thread::scope(|scope| {
        let scaling = scope.spawn(|| tessera(temp.path(), "up scale 4"));
        let mut count = 0;
        while !scaling.is_finished() {
            count += 1;
            assert_eq!(proxy.ask(&["INCR", &counter]).integer(), count);
        }
    });
    assert_has_keys(&mut proxy);
    let mut new_primary = Wire::connect(port + 3).expect("it listens");
    assert_eq!(new_primary.ask(&["EXISTS", &counter]).integer(), 1);
}

#[test]
fn a_backup_is_restored_into_more_shards() {
    let first = tempfile::tempdir().expect("a directory");
    let port = free_ports(3);
    let up = Up::start(first.path(), port, &NO_REPLICAS);
    write_keys(&mut up.proxy());
    tessera(first.path(), &format!("cluster backup 127.0.0.1:{port} backup"));
    drop(up);

    let second = tempfile::tempdir().expect("a directory");
    let port = free_ports(4);
    let up = Up::start(second.path(), port, &["--masters", "4", "--replicas", "0"]);
    tessera(first.path(), &format!("cluster restore 127.0.0.1:{port} backup"));
    assert_has_keys(&mut up.proxy());
}

#[test]
fn the_dashboard_and_the_metrics_show_the_cluster() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(3);
    let up = Up::start(temp.path(), port, &NO_REPLICAS);
    let dashboard = up.port_of("Dashboard:");
    for (port, path, wanted) in [
        (dashboard, "/", "<html"),
        (dashboard, "/api/overview", "All 16384 slots are served: 3 shards, 3 nodes."),
        (port + 11_000, "/metrics", "redis_cluster_known_nodes 3"),
    ] {
        eventually(path, || match http::get(port, path) {
            Ok((200, body)) if body.contains(wanted) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
}
