//! Healing, resizing, and the cases in which autopilot must do nothing.

use super::*;
use crate::durable::{await_that, must_be_safe, options};
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{DataOptions, Outage, Plane, Step};

const REPLACE_AFTER: u64 = 30_000;

/// A stable cluster of three durable shards, with further nodes as spares.
pub(super) fn formed(nodes: usize) -> Simulation {
    let options = DataOptions { clients: 2, ..options(Some(AppendFsync::Always)) };
    let mut sim = Simulation::with_data(7, nodes, config(SIX, REPLACE_AFTER), SIX, options);
    start_all(&mut sim);
    must_settle(&mut sim, SIX);
    sim.expect_durable(true);
    sim.idle_for(20_000);
    sim
}

pub(super) fn must_have_all_data(sim: &mut Simulation) {
    assert_eq!(sim.read_all_keys(60_000), [""; 0]);
    must_be_safe(sim);
}

#[test]
fn the_cluster_follows_the_wanted_shape() {
    let mut sim = formed(10);
    for (shards, replicas) in [(5, 1), (2, 1), (3, 2), (1, 0), (3, 1)] {
        let shape = Setup { shards, replicas };
        want(&mut sim, shape);
        must_settle(&mut sim, shape);
    }
    assert!(is_spread(&sim));
    must_have_all_data(&mut sim);
}

#[test]
fn a_successor_continues_the_leaders_work() {
    let mut sim = formed(11);
    want(&mut sim, Setup { shards: 5, replicas: 1 });
    await_that(&mut sim, "a fourth shard has slots", |sim| primaries(sim).len() == 4);
    let leader = hosts(&sim).find(|&host| sim.id(host) == status(&sim, 0).leader).unwrap();
    sim.kill(leader);
    await_that(&mut sim, "the slots are even", |sim| {
        let slots = |&host: &HostId| sim.cluster(host).unwrap().claims().slots.len();
        primaries(sim).iter().filter(|host| slots(host).abs_diff(3277) <= 1).count() == 5
    });
    sim.start(leader);
    must_have_all_data(&mut sim);
}

#[test]
fn a_dead_node_is_replaced_in_time_and_may_return() {
    let mut sim = formed(9);
    let [dead, witness, _] = primaries(&sim)[..] else { unreachable!() };
    let id = sim.id(dead).unwrap();
    sim.kill(dead);
    sim.idle_for(REPLACE_AFTER - 1000);
    assert!(sim.autopilot_steps().iter().all(|step| !step.starts_with("Adding")));
    must_say(&sim, witness, "cluster-replace-after");
    sim.idle_for(10_000);
    assert!(primaries(&sim).iter().all(|&host| replicas(&sim, host).len() == 1));
    assert!(sim.snapshot(witness).unwrap().member(id).is_none());
    sim.start(dead);
    must_settle(&mut sim, SIX);
    assert_ne!(sim.id(dead), Some(id));
    must_have_all_data(&mut sim);
}

#[test]
fn a_primary_that_dies_while_its_last_slots_are_undecided_is_not_forgotten() {
    let mut sim = formed(9);
    for host in hosts(&sim) {
        sim.configure(host, |config| config.autopilot = Some(directives(Some(SIX), 0)));
    }
    let shape = Setup { shards: 1, replicas: 1 };
    want(&mut sim, shape);
    await_that(&mut sim, "two shards are left", |sim| primaries(sim).len() == 2);
    let slots = |&host: &HostId| sim.cluster(host).unwrap().claims().slots.len();
    let source = primaries(&sim).into_iter().min_by_key(slots).unwrap();
    // The grant is lost, but all nodes hear of the release, and list the slots at the target.
    sim.arm(Step::Released, 0, |sim, it| sim.silence(it.source, it.target, Plane::Data));
    await_that(&mut sim, "the slots are released", |sim| !sim.is_armed(Step::Released));
    sim.idle_for(20);
    sim.kill(source);
    sim.idle_for(20_000);
    assert!(sim.log.iter().any(|(.., line)| line.starts_with("Declined slots")));
    sim.heal();
    must_settle(&mut sim, shape);
    must_have_all_data(&mut sim);
}

#[test]
fn a_spare_replaces_a_replica_that_cannot_reach_its_primary() {
    let mut sim = formed(7);
    let primary = primaries(&sim)[0];
    let stuck = replicas(&sim, primary)[0];
    sim.silence(stuck, primary, Plane::Data);
    sim.idle_for(3 * REPLACE_AFTER);
    must_settle(&mut sim, SIX);
    assert_ne!(sim.shard_id(stuck), sim.shard_id(primary));
    must_stand_still(&mut sim, |sim| sim.idle_for(2 * REPLACE_AFTER));
    sim.mend_network();
    must_have_all_data(&mut sim);
}

#[test]
fn independent_shards_heal_at_the_same_time() {
    let mut sim = formed(12);
    let dead: Vec<HostId> = primaries(&sim).iter().map(|&it| replicas(&sim, it)[0]).collect();
    dead.iter().for_each(|&host| sim.kill(host));
    let began = sim.now;
    sim.idle_for(REPLACE_AFTER + 20_000);
    let is_healing = |line: &str| line.starts_with("Autopilot step: Adding");
    let steps = sim.log.iter().filter(|(at, _, line)| *at > began && is_healing(line));
    let times: Vec<u64> = steps.map(|(at, ..)| *at).collect();
    assert!(times.len() == 3 && times[2] - times[0] < 500, "{times:?}");
    assert!(primaries(&sim).iter().all(|&host| replicas(&sim, host).len() == 1));
}

#[test]
fn a_replaced_node_keeps_its_data_while_its_shard_is_down() {
    let mut sim = formed(9);
    let dead = primaries(&sim)[0];
    let id = sim.id(dead);
    sim.kill(dead);
    sim.idle_for(2 * REPLACE_AFTER);
    sim.shard_members(dead).into_iter().for_each(|host| sim.kill(host));
    sim.idle_for(3000);
    sim.start(dead);
    must_stand_still(&mut sim, |sim| sim.idle_for(2 * REPLACE_AFTER));
    assert_eq!(sim.id(dead), id);
    assert!(!sim.takes_writes(dead));
    sim.heal();
    must_settle(&mut sim, SIX);
    must_have_all_data(&mut sim);
}

#[test]
fn each_machine_is_replaced_by_an_empty_one() {
    let mut sim = formed(6);
    for machine in 0..MACHINES {
        sim.domain_of(machine).into_iter().for_each(|host| sim.replace_node(host));
        let replaced_at = sim.now;
        sim.run_for(1500);
        assert_eq!(primaries(&sim).len(), 3, "the failover waits for the node timeout");
        must_settle(&mut sim, SIX);
        assert!(is_spread(&sim) && sim.now - replaced_at < REPLACE_AFTER);
    }
    must_have_all_data(&mut sim);
}

#[test]
fn primaries_return_to_a_machine_only_when_it_has_stopped_flapping() {
    for (machine, outage) in Outage::ALL.into_iter().enumerate() {
        let mut sim = formed(6);
        must_stand_still(&mut sim, |sim| {
            for _ in 0..5 {
                sim.lose_domain(machine, outage);
                sim.idle_for(6000);
                sim.heal();
                sim.idle_for(9000);
            }
        });
        assert!(!is_spread(&sim));
        sim.idle_for(30_000);
        assert!(is_spread(&sim));
    }
}

#[test]
fn a_drained_voter_has_neither_data_nor_a_vote() {
    let mut sim = formed(7);
    let id = status(&sim, 0).leader.unwrap();
    let host = hosts(&sim).find(|&host| sim.id(host) == Some(id)).unwrap();
    sim.command(0, &format!("AUTOPILOT DRAIN {id}"));
    await_that(&mut sim, "it is drained", |sim| status(sim, 0).drained == [id]);
    must_settle(&mut sim, SIX);
    assert_eq!(sim.shard_members(host), [host]);
    assert!(!sim.cluster(host).unwrap().electorate().voters.contains(&id));
    sim.kill(host);
    sim.idle_for(15_000);
    assert!(sim.snapshot((host + 1) % 7).unwrap().member(id).is_none());
}

#[test]
fn an_existing_cluster_keeps_its_shape_and_heals() {
    let shape = Setup { shards: 4, replicas: 2 };
    let plain = ClusterConfig { autopilot: None, settings_key: None, ..config(shape, 0) };
    let mut sim = shape.resumed(5, plain);
    sim.run_for(5000);
    must_stand_still(&mut sim, |sim| {
        for host in hosts(sim) {
            sim.configure(host, |config| {
                config.autopilot = Some(directives(None, REPLACE_AFTER));
                config.settings_key = Some(settings_key());
            });
        }
        sim.run_for(60_000);
    });
    assert_eq!(flaw(&sim, shape), None);
    sim.replace_node(0);
    must_settle(&mut sim, shape);
}

#[test]
fn it_stands_still_for_operators_older_nodes_and_a_minority() {
    type Change = fn(&mut Simulation, bool);
    let cases: [(&str, Change); 4] = [
        ("cluster-autopilot off", |sim, is_set| {
            let wanted = directives(Some(Setup { shards: 2, replicas: 1 }), REPLACE_AFTER);
            sim.configure(4, |config| config.autopilot = (!is_set).then_some(wanted));
        }),
        ("older Tessera", |sim, is_set| sim.configure(4, |it| it.slot_versions = !is_set)),
        ("operator", |sim, is_set| {
            let [from, to, _] = primaries(sim)[..] else { unreachable!() };
            let slot = sim.cluster(from).unwrap().claims().slots.iter().next().unwrap();
            let opening = format!("IMPORTING {}", sim.id(from).unwrap());
            assert!(sim.set_slot(to, slot, if is_set { &opening } else { "STABLE" }));
        }),
        ("majority", |sim, is_set| match is_set {
            true => (0..2).for_each(|machine| sim.lose_domain(machine, Outage::Partitioned)),
            false => sim.heal(),
        }),
    ];
    let shape = Setup { shards: 2, replicas: 1 };
    for (words, change) in cases {
        let mut sim = formed(6);
        must_stand_still(&mut sim, |sim| {
            want(sim, shape);
            change(sim, true);
            sim.idle_for(2 * REPLACE_AFTER);
        });
        must_say(&sim, 0, words);
        change(&mut sim, false);
        must_settle(&mut sim, shape);
    }
}

#[test]
fn one_node_with_another_shape_changes_nothing() {
    let mut sim = formed(6);
    let other = directives(Some(Setup { shards: 1, replicas: 0 }), REPLACE_AFTER);
    let leader = hosts(&sim).find(|&host| sim.id(host) == status(&sim, 0).leader).unwrap();
    sim.configure(leader, |config| config.autopilot = Some(other));
    must_stand_still(&mut sim, |sim| sim.idle_for(10_000));
    must_say(&sim, 0, "the same cluster-shards");
}
