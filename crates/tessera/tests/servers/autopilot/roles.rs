//! Nodes that cannot serve, and what their clients and operators are told.

use super::Fleet;
use crate::common::eventually;
use crate::voters::{await_text, is_primary, run};
use tessera_testkit::command;

const DURABLE: &str = "--target-sync-replicas -1 --cluster-node-timeout 3000";

#[test]
fn a_replica_takes_over_only_when_its_index_is_built() {
    let fleet = Fleet::start(3, "--cluster-shards 1 --cluster-replicas 1");
    fleet.await_idle(1);
    let primary = &fleet.nodes[fleet.owner("k")];
    let replica = fleet.nodes.iter().find(|node| !is_primary(node)).unwrap();
    let spare = fleet.nodes.iter().find(|it| ![primary.port, replica.port].contains(&it.port));
    let mut wire = primary.wire();
    let write = |n: u32| command(&["HSET", &format!("doc:{n}"), "body", &format!("word{n}")]);
    wire.send(&(0..5000).flat_map(write).collect::<Vec<u8>>()).unwrap();
    (0..5000).for_each(|_| assert_eq!(wire.read_reply().unwrap().integer(), 1));
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);

    // A build pauses at the memory limit, which keeps it from ending before the test has looked.
    replica.run_all(&["CONFIG SET maxmemory 1"]);
    primary.run_all(&["FT.CREATE docs PREFIX 1 doc: SCHEMA body TEXT"]);
    spare.unwrap().run_all(&["CONFIG SET cluster-replica-no-failover yes"]);
    let drain = format!("CLUSTER AUTOPILOT DRAIN {}", primary.say("CLUSTER MYID").text());
    eventually("autopilot waits for the index", || {
        primary.say(&drain);
        let text = run(&fleet.line("status", "")).1;
        assert!(!is_primary(replica), "{text}");
        text.contains("it is building its search indexes").then_some(()).ok_or(text)
    });
    replica.run_all(&["CONFIG SET maxmemory 0"]);
    replica.await_info("role", "master");
    assert_eq!(replica.say("FT.SEARCH docs * LIMIT 0 0").array()[0].integer(), 5000);
}

#[test]
fn a_node_that_refuses_writes_still_redirects_those_for_other_nodes() {
    let shape = "--cluster-shards 1 --cluster-replicas 1 --min-sync-replicas 1";
    let fleet = Fleet::start(3, &format!("{shape} {DURABLE}"));
    fleet.await_idle(1);
    let primary = &fleet.nodes[fleet.owner("k")];
    let spare = fleet.nodes.iter().find(|it| is_primary(it) && it.port != primary.port).unwrap();
    let moved = format!("MOVED 7629 127.0.0.1:{}", primary.port);
    for setting in ["min-sync-replicas 1", "min-replicas-to-write 1"] {
        spare.run_all(&[&format!("CONFIG SET {setting}")]);
        let mut wire = spare.wire();
        for line in ["SET k v", "MSET k 1 {k}2 2", "BLPOP k 1", "EVAL return(1) 1 k", "GET k"] {
            assert_eq!(wire.say(line).text(), moved, "{line} with {setting}");
        }
        assert!(wire.say("FLUSHALL").is_error(""), "it has no keys to redirect by");
        wire.say("MULTI");
        assert_eq!(wire.say("SET k v").text(), moved);
    }
}

#[test]
fn a_node_that_shuts_down_still_redirects_writes_for_other_nodes() {
    let shape = "--cluster-shards 2 --cluster-replicas 1 --target-sync-replicas 0";
    let fleet = Fleet::start(4, &format!("{shape} --shutdown-timeout 600"));
    fleet.await_idle(2);
    let primary = &fleet.nodes[fleet.owner("k")];
    let foreign = (0..).map(|it| format!("k{it}")).find(|it| fleet.owner(it) != fleet.owner("k"));
    let replicas: Vec<_> = fleet.nodes.iter().filter(|node| !is_primary(node)).collect();
    for replica in replicas {
        replica.signal(rustix::process::Signal::STOP);
        crate::common::await_halted(replica.pid());
    }
    primary.run_all(&["SET k v"]);
    primary.signal(rustix::process::Signal::TERM);
    primary.await_log("Waiting for replicas before");
    assert!(primary.say(&format!("SET {} v", foreign.unwrap())).is_error("MOVED"));
}

#[test]
fn after_a_crash_of_all_nodes_doctor_names_the_cause_and_no_ports() {
    let mut fleet = Fleet::start(
        4,
        &format!("--cluster-shards 2 --cluster-replicas 1 {DURABLE} --appendonly no"),
    );
    fleet.await_idle(2);
    fleet.nodes[fleet.owner("k")].run_all(&["SET k v"]);
    fleet.nodes.iter().for_each(|node| node.signal(rustix::process::Signal::STOP));
    fleet.nodes.iter_mut().for_each(|node| node.kill());
    fleet.nodes.iter_mut().for_each(|node| node.restart());
    let line = fleet.line("doctor", "");
    await_text(&line, "may lack acknowledged writes");
    eventually("the links are up, and the cause comes first", || {
        let text = run(&line).1;
        let errors: Vec<&str> = text.lines().filter(|line| line.starts_with("[ERR]")).collect();
        let are_causes = errors.iter().all(|line| line.contains("waits, because"));
        (errors.len() == 2 && are_causes).then_some(()).ok_or(text.clone())
    });
}
