//! `tessera cluster` on clusters as operators set them up, and with nodes that have failed.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::cluster::tag_in;
use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually};
use tessera_testkit::{Cluster, Server, Wire, await_well, join};

pub(crate) fn nodes<const N: usize>(root: &Path) -> [Server; N] {
    [(); N].map(|()| Server::tessera(root, &["--cluster-enabled", "yes"]))
}

/// Runs `tessera cluster` with the words of a line. Gives whether it has ended well, and its text.
pub(crate) fn run(line: &str) -> (bool, String) {
    let mut command = Command::new(TESSERA);
    let output = command.arg("cluster").args(line.split(' ')).stdin(Stdio::null()).output();
    let output = output.expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

#[track_caller]
pub(crate) fn run_well(line: &str) -> String {
    let (is_well, text) = run(line);
    assert!(is_well, "{line}: {text}");
    text
}

#[test]
fn slots_move_key_by_key_if_the_source_may_not_write_to_the_target() {
    let setups: [(&[&str], &str); 3] = [
        (&["CONFIG SET requirepass pw"], "-a pw"),
        (&["CONFIG SET masterauth wrong requirepass pw"], "-a pw"),
        (
            &[
                "ACL SETUSER admin on >pw ~* &* +@all",
                "ACL SETUSER replica on >r +psync +replconf +ping +cluster|syncslots",
                "CONFIG SET masteruser replica masterauth r",
            ],
            "--user admin -a pw",
        ),
    ];
    for (setup, login) in setups {
        let cluster = Cluster::shards(2).start();
        let [source, target] = cluster.each();
        // The slots that move are at one of the ends of the source's range.
        let keys = [0, 8191].map(|slot| tag_in(&[(slot, slot)]));
        keys.iter().for_each(|key| drop(source.say(&format!("SET {key} v"))));
        let weight = format!("--cluster-weight {}=1.002 --cluster-threshold 0.01", target.id());
        let mut wires = [source, target].map(Server::wire);
        for wire in &mut wires {
            setup.iter().for_each(|line| assert_eq!(wire.say(line).text(), "OK"));
        }
        let at = source.address();
        let text = run_well(&format!("apply rebalance {at} {weight} {login} --cluster-yes"));
        assert!(text.contains("The slots move key by key"), "{text}");
        assert_eq!(wires.map(|mut wire| wire.say("DBSIZE").integer()), [1, 1], "{text}");
    }
}

/// How often a node has run a subcommand of CLUSTER.
fn calls(wire: &mut Wire, subcommand: &str) -> u64 {
    let info = wire.say("INFO commandstats").text();
    let line = info.split_once(&format!("cmdstat_cluster|{subcommand}:calls="));
    line.map_or(0, |(_, rest)| rest.split(',').next().unwrap().parse().unwrap())
}

#[test]
fn empty_slots_move_together_without_primaryauth() {
    let temp = tempfile::tempdir().expect("a directory");
    let [old, new] = &nodes(temp.path());
    join(&[old]);
    (0..20).for_each(|number| drop(old.say(&format!("SET key:{number} v"))));
    let mut wires = [old, new].map(Server::wire);
    wires.iter_mut().for_each(|wire| drop(wire.say("CONFIG SET requirepass pw")));

    let text =
        run_well(&format!("apply grow {} {} -a pw --cluster-yes", old.address(), new.address()));

    let [stayed, moved] = wires.each_mut().map(|wire| wire.say("DBSIZE").integer());
    assert!(moved > 0 && stayed + moved == 20, "{text}");
    assert_eq!(calls(&mut wires[1], "setslot"), 2 * moved as u64, "{text}");
}

#[test]
fn the_doctor_counts_keys_only_in_slots_that_have_some() {
    let cluster = Cluster::shards(2).start();
    let [one, other] = cluster.each();
    run(&format!("doctor {}", one.address()));
    assert_eq!(calls(&mut other.wire(), "countkeysinslot"), 1);
}

#[test]
fn a_cluster_grows_with_min_replicas_to_write_and_the_doctor_names_who_refuses() {
    let temp = tempfile::tempdir().expect("a directory");
    let [old, new] = &nodes(temp.path());
    join(&[old]);
    (0..100).for_each(|number| drop(old.say(&format!("SET key:{number} v"))));
    let library = "#!lua name=l\nredis.register_function('f', function() end)";
    assert_eq!(old.wire().ask(&["FUNCTION", "LOAD", library]).text(), "l");
    for node in [old, new] {
        node.say("CONFIG SET min-replicas-to-write 1");
    }
    let text = run_well(&format!("apply grow {} {} --cluster-yes", old.address(), new.address()));
    let refuses = format!("{} will refuse writes to its slots: min-replicas", new.address());
    assert!(text.contains(&refuses), "{text}");
    let [stayed, moved] = [old, new].map(|node| node.say("DBSIZE").integer());
    assert!(moved > 0 && stayed + moved == 100, "{stayed} and {moved}");
    assert_eq!(new.say("FUNCTION LIST").array().len(), 1);
    let (is_well, text) = run(&format!("doctor {}", old.address()));
    let refuses = format!("[ERR] {} refuses writes: min-replicas-to-write is 1", new.address());
    assert!(!is_well && text.contains(&refuses), "{text}");
}

#[test]
fn a_target_without_room_is_named_before_and_after() {
    let temp = tempfile::tempdir().expect("a directory");
    let [old, new] = &nodes(temp.path());
    join(&[old]);
    let mut wire = old.wire();
    (0..400).for_each(|number| drop(wire.say(&format!("SETRANGE key:{number} 50000 x"))));
    let used: u64 = new.wire().info("memory", "mem_counted_for_evict").parse().expect("a number");
    new.say(&format!("CONFIG SET maxmemory {} maxmemory-policy allkeys-lru", used + 5_000_000));
    // A first part arrives, whose keys the second part evicts.
    let (old_place, new_place) = (old.address(), new.address());
    let text = run_well(&format!("plan grow {old_place} {new_place}"));
    assert!(text.contains(&format!("[WARNING] {new_place} will need about ")), "{text}");
    run_well(&format!("add-node {new_place} {old_place}"));
    await_well(&[old, new]);
    let whole = "--cluster-from all --cluster-yes --cluster-use-atomic-slot-migration";
    let text = run_well(&format!(
        "reshard {old_place} --cluster-to {} --cluster-slots 3000 {whole}",
        new.id()
    ));
    assert!(text.contains("] 3000 of 3000 slots, ") && !text.contains("evicted"), "{text}");
    let weight = format!("--cluster-weight {}=0.4", new.id());
    let (is_well, text) = run(&format!("apply rebalance {old_place} {weight} --cluster-yes"));
    assert!(!is_well && text.contains(&format!("{new_place} has evicted ")), "{text}");
}

#[test]
fn nodes_are_emptied_removed_and_saved() {
    let temp = tempfile::tempdir().expect("a directory");
    let [big, first, mut second] = nodes(temp.path());
    for (epoch, node, range) in [(1, &big, "4 16383"), (2, &first, "0 1"), (3, &second, "2 3")] {
        node.say(&format!("CLUSTER SET-CONFIG-EPOCH {epoch}"));
        node.say(&format!("CLUSTER ADDSLOTSRANGE {range}"));
    }
    for node in [&first, &second] {
        node.say(&format!("CLUSTER MEET 127.0.0.1 {}", big.port));
    }
    await_well(&[&big, &first, &second]);
    let (at, [to, one, other]) = (big.address(), [&big, &first, &second].map(Server::id));
    let slot = format!("--cluster-from {one} --cluster-to {to} --cluster-slots 1");
    let text = run_well(&format!("reshard {at} {slot} --cluster-yes"));
    assert!(text.contains("] 1 of 1 slots, ") && text.contains(" s left\n"), "{text}");

    // The first node without weight is a replica while the second gives its slots away.
    run_well(&format!("rebalance {at} --cluster-weight {one}=0 {other}=0"));
    assert_eq!(slots_of(&big), 16_384);

    second.kill();
    run_well(&format!("del-node {at} {other}"));
    eventually("the others have forgotten it", || {
        let known = big.say("CLUSTER NODES").text() + &first.say("CLUSTER NODES").text();
        if known.contains(&other) { Err(known) } else { Ok(()) }
    });

    let directory = temp.path().join("new/backup");
    big.say("CONFIG SET repl-diskless-sync-delay 0");
    run_well(&format!("backup {at} {}", directory.display()));
    assert!(directory.join("nodes.json").is_file());
}

#[test]
fn each_subcommand_has_its_own_help() {
    for line in ["status --help", "status -h", "help status"] {
        let text = run_well(line);
        assert!(text.starts_with("Usage: tessera cluster status host:port"), "{text}");
        assert!(text.contains("--json") && !text.contains("--cluster-"), "{text}");
    }
    let text = run_well("apply --help");
    assert!(text.contains("  --cluster-yes  ") && text.contains("  --cluster-by <"), "{text}");
    let (is_well, text) = run("stats");
    assert!(!is_well && text.contains("The subcommands are: status, doctor, "), "{text}");
}
