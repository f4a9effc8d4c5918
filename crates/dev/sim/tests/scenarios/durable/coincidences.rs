//! Coincidences that random runs reach only once in thousands of seeds.
//!
//! Any change to the protocol gives a seed a different run. So each case is scripted here, and
//! asserts that its coincidence occurs.

use super::anomalies::{
    FIRST, KEY, PRIMARY, SECOND, counts, drop_from_set, must_keep, tell, tell_by_epoch, write,
};
use super::{await_that, fail, state};
use tessera_cluster::SyncState::{InSync, Leading, Waiting};
use tessera_config::table::persistence::AppendFsync::Always;
use tessera_sim::{HostId, SaveFault, Simulation};
use tessera_slot::{Epoch, Slot, SlotSet};

/// The shard to which the key's slot moves.
const TARGET: HostId = 1;
const TARGET_REPLICA: HostId = 4;

/// Runs until the very millisecond in which a condition begins to hold.
#[track_caller]
fn stop_when(sim: &mut Simulation, what: &str, holds: impl Fn(&Simulation) -> bool) {
    if sim.run_while_looking_every(1, 20_000, |sim| !holds(sim)).is_none() {
        fail(sim, &format!("never: {what}"));
    }
}

#[track_caller]
fn check(sim: &Simulation, what: &str, holds: bool) {
    if !holds {
        fail(sim, &format!("expected: {what}"));
    }
}

fn claims_slot(sim: &Simulation, host: HostId) -> bool {
    let slot = Slot::of_key(KEY.as_bytes());
    sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

fn current_epoch(sim: &Simulation, host: HostId) -> Epoch {
    sim.cluster(host).expect("it runs").claims().current_epoch
}

fn begin_move(sim: &mut Simulation) {
    let slots = SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]);
    let target = sim.id(TARGET).expect("it runs");
    assert!(sim.move_slots(PRIMARY, &slots, target));
}

#[test]
fn a_full_resync_is_abandoned_while_nodes_conf_is_written_and_a_partial_one_follows() {
    tell(2, Some(Always), |sim| {
        // Given: the second replica is behind, and only the primary's backlog reaches far enough.
        drop_from_set(sim, SECOND);
        write(sim, PRIMARY, "new");
        let loads = sim.counts().loads + 1;
        sim.lose_disk(FIRST);
        sim.start(FIRST);
        await_that(sim, "the first replica has a new copy", |sim| {
            sim.counts().loads == loads && state(sim, FIRST) == Some(InSync)
        });

        let full_syncs = sim.counts().full_syncs;
        sim.set_disk_delay(SECOND, 50);
        sim.isolate(PRIMARY);
        sim.command(FIRST, "FAILOVER FORCE");
        stop_when(sim, "a full resync begins", |sim| sim.counts().full_syncs > full_syncs);
        sim.run_for(10);
        sim.kill(FIRST);
        sim.mend_network();

        await_that(sim, "the replica rejoins the old primary", |sim| counts(sim, PRIMARY, SECOND));
        check(sim, "the resync was partial", sim.counts().loads == loads);
        must_keep(sim, "new");
    });
}

#[test]
fn a_primary_dies_while_its_mode_goes_off_and_on_again_before_a_commit() {
    tell(1, Some(Always), |sim| {
        // Given: the only in-sync copy has restarted with the mode off.
        drop_from_set(sim, FIRST);
        write(sim, PRIMARY, "new");
        sim.kill(PRIMARY);
        sim.set_durable(PRIMARY, false);
        sim.set_disk_delay(PRIMARY, 20);
        sim.start(PRIMARY);
        stop_when(sim, "it leads", |sim| state(sim, PRIMARY) == Some(Leading));
        sim.isolate(PRIMARY);
        stop_when(sim, "it proposes an empty set", |sim| {
            sim.log.iter().any(|(.., text)| text.contains("Ending durable writes"))
        });
        sim.run_for(200);
        assert_eq!(state(sim, PRIMARY), Some(Leading), "seed {}", sim.seed);

        sim.set_durable(PRIMARY, true);
        sim.run_for(200);
        check(sim, "the promise stays withdrawn", !super::is_promised(sim));
        sim.kill(PRIMARY);
        must_keep(sim, "new");
    });
}

#[test]
fn a_deposed_primary_restarts_with_a_provisional_claim() {
    tell_by_epoch(Some(Always), |sim| {
        // Given: the target's replica is elected without having heard the claim.
        sim.set_disk_delay(TARGET, 5);
        begin_move(sim);
        stop_when(sim, "the target claims the slot", |sim| claims_slot(sim, TARGET));
        sim.die_at_save(TARGET, SaveFault::After);
        await_that(sim, "its replica leads", |sim| state(sim, TARGET_REPLICA) == Some(Leading));
        check(sim, "the successor lacks the slot", !claims_slot(sim, TARGET_REPLICA));

        sim.start(TARGET);
        check(sim, "the claim was saved", claims_slot(sim, TARGET));
        must_keep(sim, "old");
        check(sim, "the source has the slot again", claims_slot(sim, PRIMARY));
    });
}

#[test]
fn a_primary_reserves_an_epoch_while_nodes_conf_is_written_and_dies() {
    tell_by_epoch(Some(Always), |sim| {
        sim.set_disk_delay(TARGET, 400);
        sim.die_at_save(TARGET, SaveFault::After);
        sim.order(TARGET, "CLUSTER BUMPEPOCH");
        let saved = current_epoch(sim, TARGET);
        let source = sim.id(PRIMARY).expect("it runs");
        let job = format!("SOURCE {source} NAME {} SLOTSRANGE 0 0", "a".repeat(40));
        sim.order(TARGET, &format!("CLUSTER SYNCSLOTS ESTABLISH {job}"));
        check(sim, "it has reserved an epoch", current_epoch(sim, TARGET) > saved);
        stop_when(sim, "it dies", |sim| sim.cluster(TARGET).is_none());

        sim.start(TARGET);
        assert_eq!(current_epoch(sim, TARGET), saved, "seed {}", sim.seed);
        must_keep(sim, "old");
    });
}

#[test]
fn slots_are_given_back_to_a_primary_whose_replica_is_being_elected() {
    tell_by_epoch(Some(Always), |sim| {
        // Given: the target restarts with its claim, and the source restarts without its data.
        // The voters save the claim first, so it is still provisional when the target dies.
        [PRIMARY, TARGET + 1].into_iter().for_each(|voter| sim.set_disk_delay(voter, 3));
        begin_move(sim);
        stop_when(sim, "the target claims the slot", |sim| claims_slot(sim, TARGET));
        sim.kill(TARGET);
        sim.kill(TARGET_REPLICA);
        stop_when(sim, "the source hears the claim", |sim| !claims_slot(sim, PRIMARY));
        sim.run_for(20);
        sim.pause(FIRST);
        sim.lose_disk(PRIMARY);
        sim.start(PRIMARY);
        sim.start(TARGET);

        // The source refuses the slot for as long as its replica's election is pending.
        sim.run_for(4000);
        assert_eq!(state(sim, PRIMARY), Some(Waiting), "seed {}", sim.seed);
        check(sim, "the source refuses the slot", !claims_slot(sim, PRIMARY));
        check(sim, "the target still offers it", claims_slot(sim, TARGET));

        must_keep(sim, "old");
        check(sim, "the successor has the slot", claims_slot(sim, FIRST));
    });
}

#[test]
fn the_only_copy_loses_power_while_it_starts_after_a_clean_shutdown() {
    for saves in 1..=3 {
        tell(1, Some(Always), |sim| {
            drop_from_set(sim, FIRST);
            write(sim, PRIMARY, "new");
            sim.shut_down(PRIMARY);
            sim.set_disk_delay(PRIMARY, 100);
            sim.start(PRIMARY);
            sim.run_for(saves * 100 + 50);
            sim.cut_power(PRIMARY);
            must_keep(sim, "new");
        });
    }
}
