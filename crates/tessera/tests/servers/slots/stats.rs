//! Tests of the usage per slot that CLUSTER SLOT-STATS shows.

use crate::common::http::{get, metric};
use crate::common::{eventually, free_ports};
use tessera_testkit::{Cluster, Reply, Wire, start};

const ON: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-slot-stats-enabled", "yes"];
/// The slot of `key`.
const SLOT: i64 = 12_539;

/// The slots with other figures than 0: processor time, bytes in, bytes out.
fn used(wire: &mut Wire) -> Vec<(i64, [i64; 3])> {
    let all = wire.say("CLUSTER SLOT-STATS SLOTSRANGE 0 16383");
    let figures = |entry: &Reply| {
        let [slot, fields] = entry.array() else { panic!("{entry:?}") };
        let names: Vec<String> = fields.array().iter().step_by(2).map(Reply::text).collect();
        assert_eq!(names, ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out"]);
        let figure = |at: usize| fields.array()[2 * at + 1].integer();
        (slot.integer(), [figure(1), figure(2), figure(3)])
    };
    all.array().iter().map(figures).filter(|(_, figures)| *figures != [0; 3]).collect()
}

/// Bytes in and out of the only slot that was used.
#[track_caller]
fn bytes(wire: &mut Wire) -> (i64, i64) {
    match used(wire)[..] {
        [(SLOT, [_, received, sent])] => (received, sent),
        ref other => panic!("{other:?}"),
    }
}

/// Prometheus gets the figures of the only slot that was used, and has a key.
#[track_caller]
fn assert_exported(http: u16, figures: [i64; 3]) {
    let metrics = get(http, "/metrics").expect("it listens").1;
    let of_slot = |name: &str| {
        let name = format!("redis_cluster_slot_{name}{{slot=\"{SLOT}\"}}");
        metric(&metrics, &name).unwrap_or_else(|| panic!("no {name} in {metrics}"))
    };
    let bytes = [of_slot("receive_bytes_total"), of_slot("transmit_bytes_total")];
    assert_eq!(bytes, [figures[1] as f64, figures[2] as f64]);
    assert!(of_slot("cpu_seconds_total") > 0.0 && of_slot("keys") == 1.0, "{metrics}");
    assert_eq!(metrics.matches("redis_cluster_slot_keys{").count(), 1, "others have none");
}

#[test]
fn slots_are_charged_for_what_clients_do() {
    let http = free_ports(1);
    let (_temp, server) = start(&[&ON[..], &["--metrics-port", &http.to_string()]].concat());
    let (mut wire, mut other) = (server.wire(), server.wire());
    assert_eq!(wire.say("CLUSTER ADDSLOTSRANGE 0 16383").text(), "OK");
    eventually("it serves", || {
        let reply = wire.say("SET key value");
        if reply.is_error("CLUSTERDOWN") { Err(format!("{reply:?}")) } else { Ok(()) }
    });
    let reset = |wire: &mut Wire| assert_eq!(wire.say("CONFIG RESETSTAT").text(), "OK");
    reset(&mut wire);
    assert_eq!(used(&mut wire), []);

    // A command, as long as it is on the wire, and its reply.
    wire.say("SET key value");
    assert_eq!(bytes(&mut wire), (33, 5));
    assert!(used(&mut wire)[0].1[0] > 0, "it has taken time");
    reset(&mut wire);
    wire.say("PING");
    wire.say("GET");
    assert_eq!(used(&mut wire), [], "those have no slot");

    // Many in a row, whose time is measured together.
    let many = tessera_testkit::command(&["GET", "key"]).repeat(100);
    wire.send(&many).expect("it is read");
    (0..100).for_each(|_| assert_eq!(wire.read_reply().expect("an answer").text(), "value"));
    assert_eq!(bytes(&mut wire), (2200, 1100));
    reset(&mut wire);

    // A transaction, with MULTI and EXEC.
    for line in ["MULTI", "SET key value", "EXEC"] {
        wire.say(line);
    }
    assert_eq!(bytes(&mut wire).0, 15 + 33 + 14);
    reset(&mut wire);

    // A client that waits, once it gets its reply.
    other.send(&tessera_testkit::command(&["BLPOP", "{key}l", "0"])).expect("it is read");
    eventually("it waits", || match wire.info("clients", "blocked_clients").as_str() {
        "1" => Ok(()),
        count => Err(count.to_owned()),
    });
    assert_eq!(used(&mut wire), []);
    wire.say("RPUSH {key}l v");
    assert_eq!(other.read_reply().expect("an answer").array().len(), 2);
    assert_eq!(bytes(&mut wire), (34 + 34, 4 + 23));

    assert_exported(http, used(&mut wire)[0].1);

    // A slot that has left and come back begins again.
    assert_eq!(wire.say(&format!("CLUSTER DELSLOTS {SLOT}")).text(), "OK");
    assert_eq!(wire.say(&format!("CLUSTER ADDSLOTS {SLOT}")).text(), "OK");
    assert_eq!(used(&mut wire), []);

    // Without the directive there is one figure.
    let orders = "CLUSTER SLOT-STATS ORDERBY network-bytes-out LIMIT 1";
    assert_eq!(wire.say(orders).array().len(), 1);
    assert_eq!(wire.say("CONFIG SET cluster-slot-stats-enabled no").text(), "OK");
    assert!(wire.say(orders).is_error("ERR Unrecognized sort metric for ORDERBY."));
    let first = wire.say("CLUSTER SLOT-STATS SLOTSRANGE 0 0");
    assert_eq!(first.array()[0].array()[1].array().len(), 2);
}

#[test]
fn replicas_cost_their_slot_bytes_too() {
    let cluster = Cluster::shards(1).replicas_of(&[0]).args(&ON).start();
    let [primary, replica] = cluster.each();
    eventually("the replica is online", || {
        let count = primary.wire().info("replication", "connected_slaves");
        let state = primary.wire().info("replication", "slave0");
        if count == "1" && state.contains("online") { Ok(()) } else { Err(state) }
    });
    let (mut wire, mut other) = (primary.wire(), replica.wire());
    assert_eq!(wire.say("SET key value").text(), "OK");
    assert_eq!(bytes(&mut wire), (33, 5 + 33));
    eventually("the replica has run it", || match &used(&mut other)[..] {
        [(SLOT, [_, 33, 0])] => Ok(()),
        other => Err(format!("{other:?}")),
    });
}
