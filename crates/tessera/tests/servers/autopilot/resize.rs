//! `tessera cluster resize`.

use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::Fleet;
use crate::common::TESSERA;
use crate::voters::{await_text, run, run_well};

/// Starts a resize that waits for memory, and returns when the cluster shows its request.
fn start_shrinking(fleet: &Fleet) -> Child {
    let mut command = Command::new(TESSERA);
    command.arg("cluster").args(fleet.line("resize", "1 1 n0 n1 n2").split(' '));
    let child = command.stdout(Stdio::null()).spawn().unwrap();
    await_text(&fleet.line("status", ""), "1 shard(s) with 1 replica(s) each");
    await_text(&fleet.line("status", ""), "; draining");
    child
}

#[test]
fn a_resize_drains_the_unlisted_nodes_or_is_withdrawn() {
    let mut fleet = Fleet::start(0, "--cluster-shards 2 --cluster-replicas 1");
    (0..4).for_each(|at| fleet.add(&format!("--cluster-announce-hostname n{at}.localhost")));
    fleet.await_idle(2);
    for key in ["a", "b"] {
        fleet.nodes[fleet.owner(key)].run_all(&[&format!("SETRANGE {key} 2000000 x")]);
    }
    let resize = |words: &str| run(&fleet.line("resize", words)).1;
    assert!(resize("0 1 n0").contains("takes 1 to 16384 shards"));
    assert!(resize("1 1 n0 typo").contains("needs 2 nodes, and the list has 1"));
    assert!(resize("1 1 n0 n1 down").contains("needs 3 nodes, and the list has 2"));
    let assert_withdrawn = || {
        let text = await_text(&fleet.line("status", ""), "2 shard(s) with 1 replica(s) each");
        assert!(!text.contains("; drain"), "{text}");
    };

    run_well(&fleet.line("config", "set maxmemory 3mb"));
    for timeout in [1, 3000] {
        let text = resize(&format!("1 1 n0 n1 n2 --cluster-timeout {timeout}"));
        assert!(text.contains("Gave up waiting") && text.contains("back in force"), "{text}");
        assert_withdrawn();
    }

    let mut terminated = start_shrinking(&fleet);
    kill_process(Pid::from_child(&terminated), Signal::TERM).unwrap();
    assert_eq!(terminated.wait().unwrap().code(), Some(1));
    assert_withdrawn();

    let mut killed = start_shrinking(&fleet);
    killed.kill().unwrap();
    killed.wait().unwrap();
    run_well(&fleet.line("resize", "2 1 n0 n1 n2 n3.localhost not-started-yet"));
    assert_withdrawn();

    run_well(&fleet.line("config", "unset maxmemory"));
    run_well(&fleet.line("resize", "1 1 n0 n1 n2"));
    assert_eq!(fleet.nodes.remove(3).say("DBSIZE").integer(), 0);
    assert_eq!(fleet.nodes[fleet.owner("a")].say("DBSIZE").integer(), 2);
}
