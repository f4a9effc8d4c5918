//! `tessera cluster restart`, which needs no autopilot.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::common::load::{Writer, assert_holds};
use crate::common::{TESSERA, free_ports};
use crate::voters::{create, is_primary, run, start};
use tessera_testkit::Server;

/// The operator's program. It leaves the work to the test, which replies with the exit code.
const PROGRAM: &str = "#!/bin/sh\necho \"node $1:$2 $TESSERA_NODE_ROLE\"\nread code\nexit $code\n";

/// Runs the command with these arguments. `restart` gets each node's address and role, and returns
/// whether the program succeeds. Returns whether the command has succeeded, and its output.
pub(crate) fn roll(
    dir: &Path,
    arguments: &str,
    mut restart: impl FnMut(SocketAddr, &str) -> bool,
) -> (bool, String) {
    let program = dir.join("restart one");
    std::fs::write(&program, PROGRAM).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700)).unwrap();
    let mut command = Command::new(TESSERA);
    command.args(["cluster", "restart"]).args(arguments.split(' ')).arg("--exec").arg(program);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut codes = child.stdin.take().unwrap();
    let mut text = String::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        println!("{line}");
        if let ["node", address, role] = line.split(' ').collect::<Vec<_>>()[..] {
            writeln!(codes, "{}", u8::from(!restart(address.parse().unwrap(), role))).unwrap();
        }
        text += &format!("{line}\n");
    }
    (child.wait().unwrap().success(), text)
}

/// Stops the replica or spare at this address in good order.
pub(crate) fn stop(nodes: &mut [Server], address: SocketAddr) -> &mut Server {
    let node = nodes.iter_mut().find(|node| node.port == address.port()).unwrap();
    let seen = node.say("CLUSTER NODES").text();
    assert!(seen.lines().any(|it| it.contains("myself") && it.ends_with("connected")), "{seen}");
    node.signal(Signal::TERM);
    node.await_end();
    node
}

#[test]
fn all_nodes_restart_without_a_lost_write_and_keep_their_roles() {
    let temp = tempfile::tempdir().unwrap();
    let more = "--cluster-node-timeout 15000";
    let mut nodes = ["a", "b", "c", "d", "e", "f"].map(|host| start(&temp, host, more));
    create("create", &nodes, 1);
    let primaries = nodes.each_ref().map(is_primary);
    let writer = Writer::start("b", &nodes.each_ref().map(|node| node.port));
    writer.await_acknowledged(10);

    let mut roles = Vec::new();
    let (is_well, text) = roll(temp.path(), &nodes[0].address(), |address, role| {
        stop(&mut nodes, address).respawn_with(&[]);
        roles.push(role.to_owned());
        true
    });

    assert!(is_well, "{text}");
    assert_eq!(roles, [["replica"; 3], ["primary"; 3]].concat());
    assert_eq!(nodes.each_ref().map(is_primary), primaries);
    assert_holds(nodes[0].port, &writer.stop());
}

#[test]
fn it_refuses_what_cannot_be_spared_and_stops_at_the_first_failure() {
    let temp = tempfile::tempdir().unwrap();
    let more = "--cluster-node-timeout 15000 --target-sync-replicas -1 --appendonly yes";
    let mut nodes = ["a", "b", "c"].map(|host| start(&temp, host, more));
    create("create", &nodes, 2);
    let first = nodes[0].address();
    let hasty = format!("{first} --cluster-timeout 1000");
    let assert_fails = |(is_well, text): (bool, String), parts: &[&str]| {
        assert!(!is_well && parts.iter().all(|part| text.contains(part)), "{parts:?}:\n{text}");
    };
    assert_fails(run(&format!("restart {first}")), &["needs --exec"]);
    assert_fails(run(&format!("drain {first} {first}")), &["has no autopilot"]);

    for directive in ["min-sync-replicas", "min-replicas-to-write"] {
        nodes[0].run_all(&[&format!("CONFIG SET {directive} 2")]);
        let outcome = roll(temp.path(), &first, |_, _| panic!("no node can be spared"));
        assert_fails(outcome, &["cannot spare", directive, "Nothing was changed"]);
        nodes[0].run_all(&[&format!("CONFIG SET {directive} 0")]);
    }
    assert_fails(roll(temp.path(), &hasty, |_, _| true), &["same run_id", "Restarted: none"]);

    // When the first node returns at another address, and the program leaves the second one down.
    let mut asked = Vec::new();
    let outcome = roll(temp.path(), &first, |address, _| {
        asked.push(address);
        let node = stop(&mut nodes, address);
        if asked.len() == 1 {
            node.port = free_ports(1);
            node.restart_with(&["--port", &node.port.to_string()]);
        }
        asked.len() == 1
    });

    // Then no third node is touched, not even by the next run.
    assert_eq!(asked.len(), 2);
    assert_fails(outcome, &["exit status: 1", &format!("Restarted: {}\n", asked[0])]);
    let outcome = roll(temp.path(), &hasty, |_, _| panic!("a node is down"));
    assert_fails(outcome, &[&format!("{} cannot be asked", asked[1])]);
}

#[test]
fn the_nodes_of_a_host_restart_together() {
    restart_pairs("host", ["a", "a", "b", "b", "c", "c"].map(|host| (host, String::new())));
}

#[test]
fn the_hosts_of_a_zone_restart_together() {
    let places = [("a", "x"), ("b", "x"), ("c", "y"), ("d", "y"), ("e", "z"), ("f", "z")];
    restart_pairs("zone", places.map(|(host, zone)| (host, format!("--availability-zone {zone}"))));
}

/// Restarts nodes with these hosts and directives, of which each two in a row are one `unit`.
fn restart_pairs(unit: &str, places: [(&str, String); 6]) {
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = places
        .map(|(host, more)| start(&temp, host, &format!("--cluster-node-timeout 15000 {more}")));
    create("create", &nodes, 1);
    let writer = Writer::start("b", &nodes.each_ref().map(|node| node.port));
    writer.await_acknowledged(10);

    // No node returns before the other one of its pair is down.
    let mut stopped = Vec::new();
    let arguments = format!("{} --at-once {unit}", nodes[0].address());
    let (is_well, text) = roll(temp.path(), &arguments, |address, _| {
        stop(&mut nodes, address);
        stopped.push(nodes.iter().position(|node| node.port == address.port()).unwrap());
        if let [one, other] = stopped[..] {
            assert_eq!(one / 2, other / 2, "they share a {unit}");
            stopped.drain(..).for_each(|at| nodes[at].respawn_with(&[]));
        }
        true
    });

    assert!(is_well && text.contains("6 nodes were restarted"), "{text}");
    assert_holds(nodes[0].port, &writer.stop());
}
