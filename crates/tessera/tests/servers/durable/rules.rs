//! Durable writes, rule by rule. `verify/durable.rs` has the rounds of random faults.

use crate::common::cluster::{UpCluster, tag_in};
use crate::common::eventually;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_testkit::{Reply, Wire, command, field_of, start};

const DURABLE: &str = "target-sync-replicas -1";
/// A silent replica stays in the set for the rest of the test.
const PATIENT: &str = "sync-replica-timeout 600000";
/// Halted nodes are not replaced.
const NO_FAILOVER: &str = "cluster-node-timeout 600000";

/// A cluster, and its first shard.
struct Shard {
    cluster: UpCluster,
    primary: u16,
    replica: u16,
    tag: String,
}

fn wire(port: u16) -> Wire {
    Wire::connect(port).expect("the node answers")
}

fn say(port: u16, line: &str) -> Reply {
    wire(port).say(line)
}

fn send(wire: &mut Wire, lines: &[&str]) {
    let commands = lines.iter().flat_map(|line| command(&line.split(' ').collect::<Vec<_>>()));
    wire.send(&commands.collect::<Vec<u8>>()).expect("it is connected");
}

fn read(wire: &mut Wire) -> Reply {
    wire.read_reply().expect("a reply comes")
}

#[track_caller]
fn await_field(port: u16, field: &str, wanted: &str) {
    eventually(&format!("{field} of {port} is {wanted}"), || {
        let text = say(port, "INFO replication").text();
        text.lines().any(|line| line == format!("{field}:{wanted}")).then_some(()).ok_or(text)
    });
}

#[track_caller]
fn await_value(port: u16, key: &str, wanted: &str) {
    eventually("the value is served", || match say(port, &format!("GET {key}")) {
        Reply::Bulk(value) if value == wanted.as_bytes() => Ok(()),
        Reply::Error(text) => Err(text),
        other => panic!("{key} is {other:?}, not {wanted}"),
    });
}

impl Shard {
    fn start(config: &[&str]) -> Shard {
        let mut cluster = UpCluster::start(config);
        let shard = cluster.shards().swap_remove(0);
        let (primary, replica, tag) = (shard.primary, shard.replicas[0], tag_in(&shard.ranges));
        let shard = Shard { cluster, primary, replica, tag };
        if config.contains(&DURABLE) {
            shard.await_promise();
        }
        shard
    }

    fn await_promise(&self) {
        for port in self.cluster.ports() {
            await_field(port, "sync_replicas", "1");
            await_field(port, "durable_writes", "yes");
        }
    }

    fn key(&self, name: &str) -> String {
        format!("{{{}}}{name}", self.tag)
    }

    fn set(&self, name: &str, value: &str) {
        eventually("the write is acknowledged", || {
            let reply = say(self.primary, &format!("SET {} {value}", self.key(name))).text();
            if reply == "OK" { Ok(()) } else { Err(reply) }
        });
    }

    fn halt(&mut self, port: u16) {
        self.cluster.nodes.pause(port).expect("it runs");
        let pid = self.cluster.nodes.pid(port).expect("it is a node").expect("it runs");
        crate::common::await_halted(pid);
    }

    fn resume(&mut self, port: u16) {
        self.cluster.nodes.unpause(port).expect("it is halted");
    }

    fn kill(&mut self, port: u16) {
        self.cluster.nodes.kill(port).expect("it runs");
    }

    fn restart(&mut self, port: u16) {
        self.cluster.nodes.restart(port).expect("it starts");
    }
}

#[test]
fn all_that_tells_of_a_write_waits_for_the_replica() {
    let mut shard = Shard::start(&[DURABLE, PATIENT, NO_FAILOVER, "notify-keyspace-events E$"]);
    let (key, list, primary) = (shard.key("k"), shard.key("l"), shard.primary);
    let [mut writer, mut reader, mut counter, mut script, mut blocked] = [primary; 5].map(wire);
    let [mut events, mut cache] = [primary; 2].map(wire);
    let other = shard.cluster.shards()[1].primary;
    let mut remote = wire(other);
    events.say("SUBSCRIBE __keyevent@0__:set");
    remote.say("SUBSCRIBE news");
    for line in ["HELLO 3", "CLIENT TRACKING ON", &format!("GET {key}")] {
        cache.say(line);
    }
    send(&mut blocked, &[&format!("BLPOP {list} 0")]);
    eventually("the client waits", || {
        let count = wire(primary).info("clients", "blocked_clients");
        if count == "1" { Ok(()) } else { Err(count) }
    });

    shard.halt(shard.replica);
    send(&mut writer, &["MULTI", &format!("SET {key} new"), &format!("RPUSH {list} e")]);
    send(&mut writer, &["PUBLISH news written", "EXEC"]);
    // EXEC, the pop, the event and the invalidation.
    await_field(primary, "sync_held_replies", "4");
    send(&mut reader, &[&format!("GET {key}")]);
    let slot = Slot::of_key(key.as_bytes());
    send(&mut counter, &["DBSIZE", &format!("CLUSTER COUNTKEYSINSLOT {slot}"), "FUNCTION LIST"]);
    send(&mut script, &[&format!("EVAL return(redis.call('GET','{key}')) 0")]);
    await_field(primary, "sync_held_replies", "9");
    assert_eq!(say(other, "PUBLISH news first").integer(), 1);
    assert_eq!(read(&mut remote).array()[2].text(), "first");

    shard.resume(shard.replica);
    let replies: Vec<Reply> = (0..5).map(|_| read(&mut writer)).collect();
    assert_eq!(replies[4].array()[0].text(), "OK");
    assert_eq!([read(&mut reader).text(), read(&mut script).text()], ["new", "new"]);
    assert_eq!([(); 2].map(|()| read(&mut counter).integer()), [1, 1]);
    assert_eq!(read(&mut blocked).array()[1].text(), "e");
    assert_eq!(read(&mut events).array()[2].text(), key);
    assert_eq!(read(&mut cache).array()[0].text(), "invalidate");
    assert_eq!(read(&mut remote).array()[2].text(), "written");
    await_field(primary, "sync_held_replies", "0");
}

#[test]
fn a_client_whose_replies_wait_is_slowed_down_and_loses_none() {
    const WRITES: i64 = 100_000;
    let mut shard = Shard::start(&[DURABLE, PATIENT, NO_FAILOVER]);
    let (mut writer, primary, line) =
        (wire(shard.primary), shard.primary, format!("INCR {}", shard.key("n")));
    shard.halt(shard.replica);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            send(&mut writer, &vec![line.as_str(); WRITES as usize]);
            (1..=WRITES).for_each(|number| assert_eq!(read(&mut writer).integer(), number));
        });
        let held = || wire(primary).info("replication", "sync_held_replies").parse::<i64>();
        let mut before = Ok(0);
        let limit = eventually("the client is not read from", || {
            let is_same = std::mem::replace(&mut before, held()) == before;
            before
                .clone()
                .ok()
                .filter(|held| is_same && *held > 16_000)
                .ok_or(format!("{before:?}"))
        });
        shard.resume(shard.replica);
        assert!(limit < WRITES / 2, "{limit}");
    });
}

#[test]
fn a_silent_replica_leaves_the_set_and_rejoins_by_itself() {
    let mut shard = Shard::start(&[DURABLE, "sync-replica-timeout 300", NO_FAILOVER]);
    shard.halt(shard.replica);
    shard.set("k", "alone");
    await_field(shard.primary, "sync_replicas", "0");

    assert_eq!(say(shard.primary, "CONFIG SET min-sync-replicas 1").text(), "OK");
    let key = shard.key("k");
    assert!(say(shard.primary, &format!("SET {key} refused")).is_error("CLUSTERDOWN"));
    let script = format!("EVAL return(redis.call('DEL',KEYS[1])) 1 {key}");
    assert!(say(shard.primary, &script).is_error("CLUSTERDOWN"));
    assert_eq!(say(shard.primary, &format!("GET {key}")).text(), "alone");

    shard.resume(shard.replica);
    shard.set("k", "together");
    let mut reader = wire(shard.replica);
    reader.say("READONLY");
    assert_eq!(reader.say(&format!("GET {key}")).text(), "together");

    assert_eq!(say(shard.replica, "CONFIG SET sync-eligible no").text(), "OK");
    await_field(shard.primary, "sync_replicas", "0");
    await_field(shard.replica, "sync_state", "out-of-sync");
}

#[test]
fn a_write_of_a_deposed_primary_is_uncommitted() {
    let mut shard = Shard::start(&[DURABLE, PATIENT, NO_FAILOVER]);
    shard.set("k", "old");
    let (key, mut writer) = (shard.key("k"), wire(shard.primary));
    // The replica takes no more of the stream, and still hears its clients.
    assert_eq!(say(shard.replica, "CLIENT PAUSE 600000 WRITE").text(), "OK");
    send(&mut writer, &[&format!("SET {key} lost"), "PING"]);
    await_field(shard.primary, "sync_held_replies", "1");
    // This reply is made only after the resync, when the offsets of the log mean other writes.
    let target = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = target.local_addr().expect("it is bound").port();
    let (mut slow, migrate) =
        (wire(shard.primary), format!("MIGRATE 127.0.0.1 {port} {key} 0 600000 COPY"));
    send(&mut slow, &["MULTI", &format!("SET {key} lost"), &migrate, "EXEC"]);
    let connection = target.accept().expect("MIGRATE connects");
    assert_eq!(say(shard.replica, "CLUSTER FAILOVER FORCE").text(), "OK");

    assert!(read(&mut writer).is_error("UNCOMMITTED"));
    assert_eq!(read(&mut writer).text(), "PONG");
    await_value(shard.replica, &key, "old");
    await_field(shard.primary, "sync_uncommitted_replies", "1");
    say(shard.replica, "CLIENT UNPAUSE");
    assert_eq!(say(shard.replica, &format!("SET {key} {}", "x".repeat(1000))).text(), "OK");
    shard.cluster.await_ok();
    shard.await_promise();
    drop((connection, target));
    let replies: Vec<Reply> = (0..4).map(|_| read(&mut slow)).collect();
    assert!(replies[3].is_error("UNCOMMITTED"), "{replies:?}");
}

#[test]
fn a_shard_without_its_last_copy_stays_down_until_an_operator_accepts_the_loss() {
    let mut shard = Shard::start(&[DURABLE, "sync-replica-timeout 300"]);
    let (primary, replica, key) = (shard.primary, shard.replica, shard.key("k"));
    let name = say(primary, "CLUSTER MYID").text();
    shard.set("k", "both");
    assert_eq!(say(replica, "CONFIG SET sync-eligible no").text(), "OK");
    await_field(primary, "sync_replicas", "0");
    await_field(replica, "sync_state", "out-of-sync");
    shard.kill(primary);
    await_field(replica, "sync_waiting_for", &name);
    assert!(say(replica, "CLUSTER FAILOVER FORCE").is_error("ERR"));

    // The primary is back, but without its data.
    shard.restart(primary);
    await_field(primary, "sync_state", "waiting");
    assert!(matches!(say(primary, &format!("GET {key}")), Reply::Error(_)));
    assert_eq!(wire(replica).info("replication", "role"), "slave");

    assert_eq!(say(replica, "CLUSTER FAILOVER TAKEOVER").text(), "OK");
    await_value(replica, &key, "both");
    let log = std::fs::read_to_string(shard.cluster.log(replica)).expect("it has a log");
    assert!(log.contains("DATA LOSS") && log.contains(&name), "{log}");
    shard.await_promise();
}

#[test]
fn all_nodes_come_back_with_their_files() {
    let always: &[&str] = &[DURABLE, "appendonly yes", "appendfsync always"];
    for (config, is_killed) in [(always, true), (&[DURABLE], false)] {
        let mut shard = Shard::start(config);
        shard.set("k", "kept");
        let ports = shard.cluster.ports();
        for &port in &ports {
            if !is_killed {
                send(&mut wire(port), &["SHUTDOWN SAVE"]);
                eventually("it has ended", || match shard.cluster.nodes.pid(port) {
                    Ok(None) => Ok(()),
                    other => Err(format!("{other:?}")),
                });
            }
            shard.kill(port);
        }
        ports.iter().for_each(|port| shard.restart(*port));
        shard.cluster.await_ok();
        shard.await_promise();
        await_value(shard.cluster.shards()[0].primary, &shard.key("k"), "kept");
    }
}

#[test]
fn clients_see_no_error_while_the_mode_changes_and_failovers_are_planned() {
    let mut shard = Shard::start(&[]);
    await_field(shard.primary, "durable_writes_reason", "off");
    let (key, ports, is_over) =
        (shard.key("n"), [shard.primary, shard.replica], AtomicBool::new(false));
    let run = |line: String| {
        let (mut wires, mut at, mut last) = (ports.map(wire), 0, 0);
        while !is_over.load(Relaxed) {
            match wires[at].say(&line) {
                reply if reply.is_error("MOVED") => at = 1 - at,
                Reply::Null => {}
                reply => {
                    let number: i64 = reply.text().parse().unwrap_or_else(|_| panic!("{reply:?}"));
                    assert!(std::mem::replace(&mut last, number) <= number);
                }
            }
        }
        last
    };
    let configure = |shard: &Shard, target: &str| {
        for port in shard.cluster.ports() {
            assert_eq!(
                say(port, &format!("CONFIG SET target-sync-replicas {target}")).text(),
                "OK"
            );
        }
    };
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| run(format!("INCR {key}")));
        scope.spawn(|| run(format!("GET {key}")));
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            configure(&shard, "-1");
            for _ in 0..2 {
                shard.await_promise();
                assert_eq!(say(shard.replica, "CLUSTER FAILOVER").text(), "OK");
                shard.cluster.await_replica_of(shard.primary, shard.replica);
                (shard.primary, shard.replica) = (shard.replica, shard.primary);
            }
            shard.await_promise();
            configure(&shard, "0");
            ports.iter().for_each(|port| await_field(*port, "sync_state", "off"));
        }));
        is_over.store(true, Relaxed);
        changed.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        writer.join().expect("no write has failed")
    });
    assert_eq!(say(shard.primary, &format!("GET {key}")).text(), written.to_string());
}

#[test]
fn a_key_that_may_be_on_both_sides_takes_no_writes_until_it_has_moved() {
    let mut shard = Shard::start(&[DURABLE, PATIENT, NO_FAILOVER]);
    let target = shard.cluster.shards().swap_remove(1);
    let (key, other, slot) =
        (shard.key("k"), shard.key("other"), Slot::of_key(shard.tag.as_bytes()));
    ["k", "other"].iter().for_each(|name| shard.set(name, "v"));
    let [from, to] = [shard.primary, target.primary].map(|port| say(port, "CLUSTER MYID").text());
    assert_eq!(
        say(target.primary, &format!("CLUSTER SETSLOT {slot} IMPORTING {from}")).text(),
        "OK"
    );
    assert_eq!(say(shard.primary, &format!("CLUSTER SETSLOT {slot} MIGRATING {to}")).text(), "OK");

    // The target takes the key, and cannot commit it in time.
    shard.halt(target.replicas[0]);
    let migrate =
        |timeout| format!("MIGRATE 127.0.0.1 {} {key} 0 {timeout} REPLACE", target.primary);
    eventually("the key is on both sides", || {
        assert!(say(shard.primary, &migrate(300)).is_error("IOERR"));
        let keys = say(target.primary, "INFO keyspace").text();
        if keys.contains("keys=1,") { Ok(()) } else { Err(keys) }
    });
    shard.resume(target.replicas[0]);

    for _ in ["the source", "its successor"] {
        await_value(shard.primary, &key, "v");
        assert!(say(shard.primary, &format!("DEL {key}")).is_error("TRYAGAIN"));
        shard.set("other", "changed");
        assert_eq!(say(shard.replica, "CLUSTER FAILOVER").text(), "OK");
        shard.cluster.await_replica_of(shard.primary, shard.replica);
        (shard.primary, shard.replica) = (shard.replica, shard.primary);
        shard.await_promise();
    }
    assert_eq!(say(shard.primary, &migrate(60_000)).text(), "OK");
    assert!(say(shard.primary, &format!("DEL {key}")).is_error("ASK"));
    await_value(shard.primary, &other, "changed");
}

#[test]
fn a_replica_of_another_make_voids_the_promise() {
    let redis = crate::common::installed("redis-server");
    let (shard, root) = (Shard::start(&[DURABLE]), tempfile::tempdir().expect("a directory"));
    let peer = tessera_testkit::Server::peer(&redis, root.path(), &["--cluster-enabled", "yes"]);
    let (name, primary) =
        (peer.say("CLUSTER MYID").text(), say(shard.primary, "CLUSTER MYID").text());
    peer.say(&format!("CLUSTER MEET 127.0.0.1 {}", shard.primary));
    eventually("it follows", || match peer.say(&format!("CLUSTER REPLICATE {primary}")) {
        Reply::Error(text) => Err(text),
        _ => Ok(()),
    });
    await_field(shard.primary, "durable_writes", "no");
    let reason = field_of(&say(shard.primary, "INFO replication").text(), "durable_writes_reason");
    assert!(reason.contains(&name), "{reason}");
    await_field(shard.primary, "sync_state", "off");

    // It gets the stream all the same, without the notices.
    let mut writer = wire(shard.primary);
    assert_eq!(writer.say(&format!("SET {} v", shard.key("k"))).text(), "OK");
    assert_eq!(writer.say("WAIT 2 0").integer(), 2);
    shard.cluster.await_same_data(shard.primary, peer.port);
}

#[test]
fn outside_a_cluster_the_directive_is_refused_with_the_reason() {
    let (dir, server) = start(&[]);
    assert!(server.say("CONFIG SET target-sync-replicas 1").text().contains("need cluster mode"));
    let args = ["--port", "0", "--target-sync-replicas", "-1"];
    let (status, output) = tessera_testkit::run_to_end(&args, dir.path());
    assert!(!status.success() && output.contains("need cluster mode"), "{output}");
}
