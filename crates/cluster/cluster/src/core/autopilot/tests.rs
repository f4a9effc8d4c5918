use super::*;
use crate::autopilot::{Summary, next_name};
use crate::core::testing::{effects, start};
use crate::testing::{config, id};
use crate::{AutopilotConfig, ClusterConfig, DataStatus, Effect, Event, Hindrance, PrimaryLink};
use tessera_slot::SlotSet;

/// Replica 4, with more variables in its nodes.conf.
fn replica(vars: &str) -> Cluster {
    let autopilot = Some(AutopilotConfig {
        shards: None,
        replicas: None,
        replace_after: 0,
        balances: false,
        least_replicas: 0,
        most_in_sync: usize::MAX,
        is_sync_eligible: true,
    });
    start(4, ClusterConfig { autopilot, ..config() }, vars)
}

/// The leader's poll, which says that this node's clock is ahead by so many milliseconds.
fn poll(cluster: &mut Cluster, register: NodeId, ahead: u64) {
    let cluster_time = Some(cluster.context.clocks().unix.0 - ahead);
    let poll =
        Poll { register, stamp: 1, summary: None, order: None, cluster_time, usage_age: None };
    let standing = cluster.standing();
    let message = Message { standing, regard: Regard::Member, poll: Some(poll), report: None };
    cluster.take_autopilot(id(2), PingKind::Ping, message);
}

#[test]
fn a_node_with_a_wrong_clock_reports_that_it_is_not_eligible() {
    let mut cluster = replica("");
    let register = cluster.voters.register.name();
    poll(&mut cluster, id(0xEE), 7_200_000);
    assert!(cluster.report(1).unwrap().is_eligible, "another cluster's time does not count");
    poll(&mut cluster, register, 7_200_000);
    assert!(!cluster.report(1).unwrap().is_eligible);
    poll(&mut cluster, register, 5000);
    assert!(cluster.report(1).unwrap().is_eligible);
}

#[test]
fn a_forgotten_node_sets_its_only_copy_aside_before_it_takes_its_next_name() {
    let mut cluster = replica("onlyCopy 0-16383");
    let member = cluster.nodes.get(id(2)).unwrap().address;
    cluster.hear_retirement(member, true);
    assert!(effects(&mut cluster).contains(&Effect::SetAside(Box::new(SlotSet::FULL))));
    assert_eq!(cluster.id(), id(4));

    cluster.only_copy.note_saved(&mut cluster.context);
    cluster.hear_retirement(member, false);
    assert_eq!(cluster.id(), id(4), "some slots are not served");
    cluster.hear_retirement(member, true);
    assert!(effects(&mut cluster).contains(&Effect::DropAllKeys));
    assert_eq!(cluster.id(), next_name(id(4)));
}

#[test]
fn a_drain_passes_to_the_next_name_of_a_forgotten_node() {
    let mut record = Record::default();
    record.draining.extend([id(4), id(5)]);
    record.retire(id(4));
    record.prune_drains(&[id(1)]);
    assert_eq!(record.draining, [next_name(id(4))].into());
}

#[test]
fn all_copies_count_as_seen_only_once_the_leader_says_so() {
    let mut cluster = replica("");
    for is_replicated in [false, true] {
        let summary = Summary { is_replicated, replicas: 1, ..Summary::default() };
        cluster.autopilot.heard = Some((summary, cluster.context.now()));
        cluster.note_copies();
        assert_eq!(cluster.autopilot.has_seen_all_copies, is_replicated);
    }
}

#[test]
fn a_replica_counts_as_indexing_until_the_driver_has_looked_at_its_new_data() {
    let mut cluster = replica("");
    let now = cluster.context.clocks();
    let mut hindrance_after = |event| {
        cluster.handle(now, event);
        cluster.report(1).unwrap().hindrance
    };
    let looked = || Event::Data(DataStatus::default());
    assert_eq!(hindrance_after(looked()), Some(Hindrance::Indexing));
    let link = Event::PrimaryLink(PrimaryLink::Up { heard: now.mono });
    assert_eq!(hindrance_after(link), Some(Hindrance::Indexing));
    assert_eq!(hindrance_after(looked()), None);
}
