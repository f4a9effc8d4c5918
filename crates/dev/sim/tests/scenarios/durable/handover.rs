//! Faults at the steps of a slot's handover. The key's slot leaves the first shard.

use super::anomalies::{KEY, PRIMARY as SOURCE, ask, must_keep, write};
use super::nemesis::restart_empty;
use super::operator::{Move, drain, owns};
use super::{await_that, begin_with, config, fail, hosts, is_whole, must_end_well, options};
use super::{slots_of_shard, state};
use crate::night::{number, seeds};
use tessera_cluster::ClusterConfig;
use tessera_cluster::SyncState::{Leading, Waiting};
use tessera_config::table::persistence::AppendFsync::Always;
use tessera_sim::faults::{LONG, LONGEST};
use tessera_sim::{HostId, Mark, Setup, Simulation, Step};
use tessera_slot::{Slot, SlotSet};

const SETUP: Setup = Setup { shards: 3, replicas: 1 };
const SOURCE_REPLICA: HostId = 3;
const TARGET: HostId = 1;
const TARGET_REPLICA: HostId = 4;
/// A slot is served within this many milliseconds after both shards have a leader.
const FREE_WITHIN: u64 = 4000;

/// A fault of one host.
type Fault = fn(&mut Simulation, HostId);
const FAULTS: [(&str, Fault); 2] = [("killed", Simulation::kill), ("cut off", Simulation::isolate)];

fn slot() -> Slot {
    Slot::of_key(KEY.as_bytes())
}

/// Runs a scenario. The key is `old` when it begins, and no migration is left when it ends.
fn scenario(story: impl Fn(&mut Simulation)) {
    for seed in seeds(1) {
        // Otherwise any unreachable shard would stop both sides of a partition.
        let config = ClusterConfig { require_full_coverage: false, ..config() };
        let mut sim = begin_with(seed, SETUP, config, options(Some(Always)));
        sim.prints_log = number("TESSERA_SIM_SEED").is_some();
        write(&mut sim, SOURCE, "old");
        story(&mut sim);
        must_end_well(&mut sim);
        await_that(&mut sim, "the migration ends", |sim| sim.migrations() == 0);
    }
}

fn begin_move(sim: &mut Simulation, target: HostId) {
    let target = sim.id(target).expect("it runs");
    assert!(sim.move_slots(SOURCE, &SlotSet::from_iter([slot()]), target));
}

/// Runs until the fault at a step has struck.
#[track_caller]
fn await_fault(sim: &mut Simulation, step: Step) {
    if sim.run_while(20_000, |sim| sim.is_armed(step)).is_none() {
        fail(sim, &format!("no node reaches the step {step:?}"));
    }
}

/// Adds a shard without slots. Returns its primary and its replica.
fn add_shard(sim: &mut Simulation) -> [HostId; 2] {
    let primary = sim.add_host();
    let replica = sim.add_host();
    sim.meet(primary, SOURCE);
    sim.meet(replica, SOURCE);
    await_that(sim, "the nodes have joined", is_whole);
    let id = sim.id(primary).expect("it runs");
    sim.command(replica, &format!("REPLICATE {id}"));
    await_that(sim, "the new shard is whole", is_whole);
    [primary, replica]
}

/// The present faults outlast every timer. At most one end of the move may then acknowledge a
/// write, which must survive.
#[track_caller]
fn must_have_one_writer(sim: &mut Simulation, target: HostId) {
    sim.endure(LONGEST);
    let line = format!("SET {KEY} new");
    let writers = [SOURCE, target].map(|host| ask(sim, host, &line) == "+OK\r\n");
    match writers {
        [true, true] => fail(sim, "both ends acknowledge writes"),
        [false, false] => {}
        _ => must_keep(sim, "new"),
    }
}

/// Some node other than `lost` must soon show the old value and acknowledge a new one.
#[track_caller]
fn must_serve_soon(sim: &mut Simulation, lost: Option<HostId>) {
    let deadline = sim.now + FREE_WITHIN;
    while sim.now < deadline {
        for host in hosts(sim).filter(|&host| Some(host) != lost) {
            if owns(sim, host, slot()) && ask(sim, host, &format!("GET {KEY}")).contains("\nold\r")
            {
                write(sim, host, "new");
                if sim.now <= deadline {
                    return;
                }
            }
        }
        sim.run_for(50);
    }
    fail(sim, &format!("nobody serves the key by {deadline}"));
}

/// The replica of a lost primary must take over, and the slot be served soon after that.
#[track_caller]
fn must_recover(sim: &mut Simulation, lost: HostId, replica: HostId) {
    await_that(sim, "the replica takes over", |sim| state(sim, replica) == Some(Leading));
    must_serve_soon(sim, Some(lost));
    must_keep(sim, "new");
}

/// Runs a scenario for each step, each end of the move and each fault. The story gets the step and
/// the end, and must arm the fault.
fn for_each_fault(steps: &[Step], story: impl Fn(&mut Simulation, Step, HostId, Fault)) {
    for &step in steps {
        for victim in [SOURCE, TARGET] {
            for (name, fault) in FAULTS {
                println!("the primary of shard {victim} is {name} at {step:?}");
                scenario(|sim| story(sim, step, victim, fault));
            }
        }
    }
}

/// A whole shard loses its data at a step of the move, and an operator accepts the loss of all
/// slots but the moving one.
fn empty_shard(sim: &mut Simulation, [primary, replica]: [HostId; 2], step: Step) {
    let mut lost = slots_of_shard(sim, primary);
    lost.remove(slot());
    sim.allow_loss(&lost);
    sim.arm(step, 0, move |sim, _| {
        restart_empty(sim, primary);
        restart_empty(sim, replica);
    });
    begin_move(sim, TARGET);
    await_fault(sim, step);
    sim.run_for(3000);
    accept_loss(sim, primary);
}

fn accept_loss(sim: &mut Simulation, primary: HostId) {
    if state(sim, primary) == Some(Waiting) {
        sim.command(primary, "FAILOVER TAKEOVER");
    }
}

#[test]
fn a_source_with_a_blocked_bus_port_never_takes_a_granted_slot_back() {
    scenario(|sim| {
        sim.arm(Step::Granted, 0, |sim, _| {
            sim.cut(SOURCE, TARGET);
            sim.block_bus_port(SOURCE);
        });
        begin_move(sim, TARGET);
        await_fault(sim, Step::Granted);
        must_have_one_writer(sim, TARGET);
    });
}

#[test]
fn a_partition_at_the_grant_leaves_one_writer() {
    scenario(|sim| {
        // The new shard replaces the source as a voter, so each side counts two voters of three.
        let [target, replica] = add_shard(sim);
        let side = [vec![target, replica], SETUP.members(sim, 2)].concat();
        sim.arm(Step::Granted, 0, move |sim, _| sim.partition(&side));
        drain(sim, SOURCE, target);
        await_fault(sim, Step::Granted);
        must_have_one_writer(sim, target);
    });
}

#[test]
fn a_target_lost_at_the_grant_frees_the_slot_soon_after_its_failover() {
    for step in [Step::Granting, Step::Granted] {
        scenario(|sim| {
            sim.arm(step, 0, |sim, _| {
                sim.isolate(TARGET);
                sim.kill(TARGET);
            });
            begin_move(sim, TARGET);
            await_fault(sim, step);
            must_recover(sim, TARGET, TARGET_REPLICA);
        });
    }
}

#[test]
fn a_new_shard_fails_over_after_its_first_claim() {
    scenario(|sim| {
        // Given: the replica has all keys, but does not hear its primary's claim.
        let [target, replica] = add_shard(sim);
        sim.arm(Step::Granted, 0, move |sim, _| sim.cut(target, replica));
        begin_move(sim, target);
        await_that(sim, "the target claims the slot", |sim| owns(sim, target, slot()));
        sim.run_for(100);

        sim.isolate(target);
        sim.kill(target);
        must_recover(sim, target, replica);
    });
}

#[test]
fn a_target_that_restarts_empty_after_the_release_loses_no_key() {
    scenario(|sim| {
        sim.arm(Step::Released, 0, |sim, _| restart_empty(sim, TARGET));
        begin_move(sim, TARGET);
        await_fault(sim, Step::Released);
        must_recover(sim, TARGET, TARGET_REPLICA);
    });
}

#[test]
fn a_source_shard_that_restarts_empty_during_the_acquire_loses_no_moved_key() {
    scenario(|sim| {
        empty_shard(sim, [SOURCE, SOURCE_REPLICA], Step::Acquiring);
        must_keep(sim, "old");
        assert!(owns(sim, TARGET, slot()), "seed {}", sim.seed);
    });
}

#[test]
fn a_target_shard_that_restarts_empty_after_the_release_returns_the_slot() {
    scenario(|sim| {
        empty_shard(sim, [TARGET, TARGET_REPLICA], Step::Released);
        await_that(sim, "it declines", |sim| sim.marks.count(Mark::Step(Step::Declined)) > 0);
        must_serve_soon(sim, None);
        assert!(owns(sim, SOURCE, slot()), "seed {}", sim.seed);
        must_keep(sim, "new");
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_move_of_whole_slots_survives_the_loss_of_either_end_at_each_step() {
    for_each_fault(&Step::USUAL, |sim, step, victim, fault| {
        sim.arm(step, 0, move |sim, _| fault(sim, victim));
        begin_move(sim, TARGET);
        await_fault(sim, step);
        must_recover(sim, victim, victim + SETUP.shards);
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_move_key_by_key_survives_the_loss_of_either_end_at_each_step() {
    let steps = [Step::Releasing, Step::Released, Step::Acquiring, Step::Acquired];
    for_each_fault(&steps, |sim, step, victim, fault| {
        let moving = Move { slot: slot(), shards: [SOURCE, TARGET] };
        sim.arm(step, 0, move |sim, _| fault(sim, victim));
        moving.attempt(sim, SETUP, &mut |sim| sim.run_for(1));
        await_fault(sim, step);
        let replica = victim + SETUP.shards;
        await_that(sim, "the replica takes over", |sim| state(sim, replica) == Some(Leading));
        moving.must_finish(sim, SETUP);
        must_recover(sim, victim, replica);
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_declined_slot_returns_despite_the_loss_of_either_end() {
    for_each_fault(&[Step::Declining, Step::Declined], |sim, step, victim, fault| {
        sim.arm(step, 0, move |sim, _| fault(sim, victim));
        empty_shard(sim, [TARGET, TARGET_REPLICA], Step::Released);
        await_fault(sim, step);
        sim.endure(LONG);
        sim.heal();
        sim.run_for(3000);
        accept_loss(sim, TARGET);
        await_that(sim, "the cluster is whole", is_whole);
        must_serve_soon(sim, None);
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_resumed_handover_survives_the_loss_of_either_end() {
    for_each_fault(&[Step::Resuming], |sim, step, victim, fault| {
        sim.arm(Step::Released, 0, |sim, _| sim.kill(SOURCE));
        let victim = if victim == SOURCE { SOURCE_REPLICA } else { victim };
        sim.arm(step, 0, move |sim, _| fault(sim, victim));
        begin_move(sim, TARGET);
        await_fault(sim, step);
        sim.endure(LONG);
        sim.heal();
        await_that(sim, "the cluster is whole", is_whole);
        must_serve_soon(sim, None);
    });
}

#[test]
fn the_replica_of_a_lost_source_keeps_the_last_released_slots() {
    scenario(|sim| {
        sim.arm(Step::Released, 0, |sim, _| {
            sim.pause(TARGET);
            sim.pause(TARGET_REPLICA);
        });
        drain(sim, SOURCE, TARGET);
        await_fault(sim, Step::Released);
        sim.run_for(100);
        sim.kill(SOURCE);
        sim.run_for(4000);

        let replicate = format!("REPLICATE {}", sim.id(2).expect("it runs"));
        for order in [&replicate, "REPLICATE NO ONE", "RESET"] {
            let reply = ask(sim, SOURCE_REPLICA, &format!("CLUSTER {order}"));
            assert!(reply.contains("may have the last copy"), "{order}: {reply}");
        }
        must_keep(sim, "old");
    });
}
