//! Controls: the checks report real faults, and an exemption covers only what it names.

use super::nemesis::restart_empty;
use super::{WHOLE_WITHIN, await_that, begin, is_whole, options, slots_of_shard, state};
use tessera_cluster::{ClusterConfig, SyncState};
use tessera_config::table::persistence::AppendFsync::Always;
use tessera_sim::{DataOptions, Rule, Setup, Simulation, Workload};
use tessera_slot::{Slot, SlotSet};

const SETUP: Setup = Setup { shards: 3, replicas: 1 };

/// The second shard takes slot 0, and the first does not hear of it.
fn override_owner(exempt: u16) {
    let mut sim = SETUP.resumed(0, ClusterConfig::default());
    sim.run_for(4000);
    sim.allow_two_owners(&SlotSet::from_iter(Slot::new(exempt)));
    sim.isolate(0);
    sim.command(1, &format!("SETSLOT 0 NODE {}", sim.id(1).expect("it runs")));
    assert!(has_logged(&sim, "Overriding the owner of slots 0"));
    sim.run_for(2000);
}

#[test]
#[should_panic(expected = "take writes for slot 0")]
fn two_writers_are_reported_whatever_the_nodes_log() {
    override_owner(1);
}

#[test]
fn a_test_can_allow_two_writers() {
    override_owner(0);
}

fn has_logged(sim: &Simulation, start: &str) -> bool {
    sim.log.iter().any(|(.., line)| line.starts_with(start))
}

#[test]
#[should_panic(expected = "both own slot 0")]
fn two_durable_owners_are_reported_whatever_the_nodes_log() {
    let mut sim = begin(0, SETUP, options(Some(Always)));
    assert!(sim.move_slots(0, &SlotSet::from_iter(Slot::new(0)), sim.id(1).expect("it runs")));
    sim.run_for(2000);
    sim.partition(&SETUP.members(&sim, 1));
    sim.command(2, "DELSLOTS 0");
    assert!(has_logged(&sim, "Leaving slots 0"));
    sim.command(2, "ADDSLOTS 0");
    sim.run_for(500);
}

/// The rules that are broken when the second shard is lost with the test's consent, and then
/// something else happens.
fn broken_rules(workload: Workload, then: fn(&mut Simulation)) -> Vec<Rule> {
    let mut sim = begin(0, SETUP, DataOptions { workload, ..options(Some(Always)) });
    await_that(&mut sim, "clients have written", |sim| sim.counts().acknowledged > 100);
    for host in SETUP.members(&sim, 1) {
        restart_empty(&mut sim, host);
    }
    sim.idle_for(3000);
    assert_eq!(state(&sim, 1), Some(SyncState::Waiting));
    sim.allow_loss(&slots_of_shard(&sim, 1));
    sim.command(1, "FAILOVER TAKEOVER");
    await_that(&mut sim, "the cluster is whole", is_whole);
    then(&mut sim);
    assert_eq!(sim.read_all_keys(WHOLE_WITHIN), [""; 0]);
    sim.verdict().iter().map(|it| it.rule).collect()
}

#[test]
fn a_lost_shard_does_not_excuse_a_loss_in_another() {
    for (workload, rule) in
        [(Workload::Strict, Rule::Durable), (Workload::Transactions, Rule::Serializable)]
    {
        assert_eq!(broken_rules(workload, |_| {}), []);
        let broken = broken_rules(workload, |sim| {
            assert_eq!(super::anomalies::ask(sim, 0, "FLUSHALL"), "+OK\r\n");
        });
        assert!(broken.contains(&rule), "{workload:?}: {broken:?}");
    }
}
