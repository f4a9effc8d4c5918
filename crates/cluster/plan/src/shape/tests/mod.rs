mod hindered;
mod large;
mod uneven;

use super::*;
use crate::{SlotUsage, Step, even_share};
use proptest::prelude::*;
use tessera_slot::SlotSet;

/// A cluster in which every step succeeds at once.
#[derive(Debug, Default)]
struct Model {
    wanted: Wanted,
    members: Vec<Member>,
    conditions: Vec<Condition>,
    shard_ids: u32,
    moves: SlotMoves,
    now: u64,
    /// The figures of each slot, from which those of the nodes follow. Empty: tests set them.
    usage: Vec<SlotUsage>,
    moved_bytes: u64,
}

impl Model {
    fn formed(hosts: &[usize], shards: usize, replicas: usize) -> Model {
        let wanted = Wanted { shards: Some(shards), replicas, ..Wanted::default() };
        let mut model = Model { wanted, ..Model::default() };
        for &host in hosts {
            model.add(host);
        }
        model.settle();
        model
    }

    fn add(&mut self, host: usize) -> usize {
        let node = self.members.len();
        let place = node.to_string();
        self.members.push(Member { place, host: host.to_string(), ..Member::default() });
        self.conditions.push(Condition {
            is_stable: true,
            is_ready: true,
            is_eligible: true,
            is_empty: true,
            ..Condition::default()
        });
        self.empty(node);
        node
    }

    fn empty(&mut self, node: usize) {
        self.shard_ids += 1;
        self.members[node].replica_of = None;
        self.conditions[node].shard.0[..4].copy_from_slice(&self.shard_ids.to_be_bytes());
    }

    fn take(&mut self, step: Step) {
        crate::steps::take(&mut self.members, &step);
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Serve { primaries } => {
                self.wanted.is_formed = true;
                for (at, &node) in primaries.iter().enumerate() {
                    self.members[node].slots = even_share(at, primaries.len());
                }
            }
            Action::Replicate { node, primary } => {
                self.conditions[node].shard = self.conditions[primary].shard;
                self.take(Step::Replicate { node, primary });
            }
            Action::TakeOver { node, from } => self.take(Step::TakeOver { node, from }),
            Action::Dismiss { node, remaining, .. } => {
                assert!(remaining.len() >= self.wanted.replicas.min(1));
                self.empty(node);
            }
            Action::Empty { node } => self.empty(node),
            Action::Move { from, to, slots, .. } => {
                let slots: Box<SlotSet> = Box::new(slots.iter().take(2000).collect());
                let usage = slots.iter().filter_map(|slot| self.usage.get(slot.index()));
                self.moved_bytes += usage.map(|usage| usage.bytes).sum::<u64>();
                self.take(Step::Move { from, to, slots });
            }
            Action::Forget { nodes } => {
                for node in nodes {
                    self.empty(node);
                    self.conditions[node].absence.is_dead = false;
                }
            }
            Action::Relocate(relocation) => self.wanted.relocation = relocation,
            Action::Resize(count) => self.wanted.resizing_to = count,
        }
    }

    fn measure(&mut self) {
        for (node, member) in self.members.iter().enumerate() {
            let slots = &self.members[member.replica_of.unwrap_or(node)].slots;
            let known: Vec<_> = slots.iter().map(|slot| (slot, self.usage[slot.index()])).collect();
            let condition = &mut self.conditions[node];
            condition.memory.data = known.iter().map(|it| it.1.bytes).sum();
            condition.memory.used = condition.memory.data;
            condition.load = known.iter().map(|it| it.1.load).sum();
            condition.usage = Usage::Known(known);
        }
    }

    fn decide(&mut self) -> Decision {
        if !self.usage.is_empty() {
            self.measure();
        }
        self.now += 100;
        next_steps(&self.wanted, &self.members, &self.conditions, &mut self.moves, self.now)
    }

    /// Takes the next steps, if there are any.
    fn step(&mut self) {
        let steps = self.decide().steps;
        steps.into_iter().flat_map(|(_, actions)| actions).for_each(|action| self.perform(action));
    }

    fn settle(&mut self) -> Vec<Obstacle> {
        for _ in 0..300 {
            let decision = self.decide();
            let Some((_, actions)) = decision.steps else { return decision.obstacles };
            actions.into_iter().for_each(|action| self.perform(action));
        }
        panic!("the planner does not come to rest: {:?}", self.decide());
    }

    fn shards(&self) -> Vec<Shard> {
        Planner::new(&self.wanted, &self.members, &self.conditions).serving
    }

    fn are_copies_apart(&self) -> bool {
        let planner = Planner::new(&self.wanted, &self.members, &self.conditions);
        let is_apart =
            |it: &Shard| it.nodes.iter().all(|&node| planner.neighbours(node, &it.nodes) == (0, 0));
        planner.serving.iter().all(is_apart)
    }

    fn primary_hosts(&self) -> Vec<&str> {
        let mut hosts: Vec<_> =
            self.shards().iter().map(|it| self.members[it.primary].host.as_str()).collect();
        hosts.sort_unstable();
        hosts
    }

    /// Shards with these hosts for their nodes. The last one has no slots if `is_dissolving`.
    fn placed(hosts: &[&str], is_dissolving: bool) -> Model {
        let shards = hosts.len() - usize::from(is_dissolving);
        let wanted =
            Wanted { shards: Some(shards), replicas: hosts[0].len() - 1, ..Wanted::default() };
        let mut model = Model { wanted, ..Model::default() };
        let mut primaries = Vec::new();
        for shard in hosts {
            let nodes = shard.bytes().map(|digit| model.add(usize::from(digit - b'0')));
            let nodes: Vec<usize> = nodes.collect();
            for &node in &nodes[1..] {
                model.perform(Action::Replicate { node, primary: nodes[0] });
            }
            primaries.push(nodes[0]);
        }
        primaries.truncate(shards);
        model.perform(Action::Serve { primaries });
        model
    }

    fn stop(&mut self, node: usize, is_dead: bool) {
        self.members[node].is_down = true;
        self.conditions[node].absence = Absence { duration: 5000, is_dead };
    }
}

const THREE_HOSTS: [usize; 6] = [0, 0, 1, 1, 2, 2];

#[test]
fn a_cluster_forms_only_with_enough_nodes() {
    let mut model = Model::formed(&THREE_HOSTS[..5], 3, 1);
    assert_eq!(model.settle(), [Obstacle::TooFewNodes { shards: 3, missing: 1 }]);
    assert!(!model.wanted.is_formed);
    model.add(2);
    assert_eq!(model.settle(), []);
    assert!(model.are_copies_apart());
    assert_eq!(model.primary_hosts(), ["0", "1", "2"]);
}

#[test]
fn an_absent_replica_gives_its_place_only_to_a_newcomer() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    let spare = model.add(3);
    let shard = model.shards().remove(0);
    model.stop(shard.nodes[1], false);
    assert_eq!(model.settle(), [Obstacle::Absent(shard.nodes[1].to_string())]);
    model.conditions[spare].joined_ago = Some(1000);
    assert_eq!(model.settle(), []);
    assert_eq!(model.members[spare].replica_of, Some(shard.primary));
}

#[test]
fn a_dead_node_is_kept_until_its_shard_is_whole() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    model.stop(model.shards()[0].nodes[1], true);
    assert_eq!(model.decide().steps, None);
}

#[test]
fn nothing_is_removed_while_a_shard_is_down() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    model.stop(model.shards()[0].primary, true);
    model.wanted = Wanted { shards: Some(1), replicas: 0, ..model.wanted };
    let decision = model.decide();
    assert_eq!(decision.steps, None);
    assert!(matches!(decision.obstacles[..], [Obstacle::PrimaryDown(_)]));
}

#[test]
fn a_shard_without_replicas_gets_one_from_another() {
    let mut model = Model::formed(&THREE_HOSTS, 2, 2);
    model.shards()[0].replicas().iter().for_each(|&node| model.stop(node, true));
    model.settle();
    assert!(model.shards().iter().all(|shard| shard.nodes.len() == 2));
}

#[test]
fn a_new_host_does_not_get_a_whole_shard() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    model.add(3);
    model.add(3);
    model.wanted.shards = Some(4);
    assert_eq!(model.settle(), []);
    assert!(model.are_copies_apart());
    assert_eq!(model.primary_hosts(), ["0", "1", "2", "3"]);
}

#[test]
fn a_new_host_that_has_failed_to_sync_does_not_get_a_whole_shard_either() {
    let mut model = Model::formed(&[0, 0, 1, 1, 2, 2], 3, 1);
    for spare in [model.add(3), model.add(3)] {
        model.conditions[spare].has_failed_to_sync = true;
    }
    model.wanted.shards = Some(4);
    model.settle();
    assert!(model.shards().len() == 4 && model.are_copies_apart());
}

#[test]
fn a_new_shard_waits_for_a_replica_that_can_free_a_node_on_another_host() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    let replicas: Vec<usize> = model.shards().iter().map(|shard| shard.nodes[1]).collect();
    replicas.iter().for_each(|&node| model.conditions[node].is_ready = false);
    model.add(3);
    model.add(3);
    model.wanted.shards = Some(4);
    assert!(matches!(model.settle()[0], Obstacle::Syncing { .. }));
    replicas.iter().for_each(|&node| model.conditions[node].is_ready = true);
    assert_eq!(model.settle(), []);
    assert!(model.are_copies_apart());
}

#[test]
fn a_new_shard_is_not_dissolved_for_a_node_that_is_late() {
    for late in [9, 10] {
        let mut model = Model::placed(&["012", "120", "201", "012"], true);
        model.wanted.shards = Some(4);
        model.members[late].is_down = true;
        let decision = model.decide();
        assert_eq!(decision.steps, None);
        assert!(decision.obstacles.contains(&Obstacle::Unstable(late.to_string())));
        model.conditions[late].is_draining = true;
        assert!(matches!(model.decide().steps, Some((StepReason::Dissolve, _))));
        model.conditions[late].is_draining = false;
        model.conditions[late].absence.duration = 60_000;
        assert!(matches!(model.decide().steps, Some((StepReason::Dissolve, _))));
    }
}

#[test]
fn an_impaired_replica_of_a_dead_primary_without_slots_becomes_a_spare() {
    let mut model = Model::placed(&["01", "23"], true);
    model.stop(2, true);
    model.conditions[3].is_stable = false;
    assert!(model.decide().obstacles.contains(&Obstacle::Unstable("3".to_owned())));
    model.conditions[3].is_on_sick_host = true;
    assert_eq!(model.decide().steps, Some((StepReason::Dissolve, vec![Action::Empty { node: 3 }])));
}

#[test]
fn a_draining_node_waits_for_the_best_node_of_a_dissolving_shard() {
    let mut model = Model::placed(&["013", "123", "201", "302"], true);
    model.conditions[2].is_draining = true;
    for node in [10, 11] {
        assert_eq!(
            model.decide().steps,
            Some((StepReason::Dissolve, vec![Action::Empty { node }]))
        );
        model.step();
    }
    assert_eq!(model.settle(), []);
    assert!(model.are_copies_apart());
}

#[test]
fn a_spare_on_the_wrong_host_frees_a_successor_in_another_shard() {
    let mut model = Model::placed(&["03", "12"], false);
    model.add(0);
    model.conditions[1].is_draining = true;
    assert_eq!(model.settle(), []);
    assert!(model.are_copies_apart());
    assert_eq!(model.members[1].replica_of, None);
}

#[test]
fn a_spare_on_the_wrong_host_is_the_successor_if_no_other_node_can_be() {
    let mut model = Model::placed(&["03", "10"], false);
    let spare = model.add(0);
    model.conditions[1].is_draining = true;
    model.conditions[2].is_eligible = false;
    assert_eq!(model.settle(), []);
    assert_eq!(model.members[spare].replica_of, Some(0));
}

#[test]
fn a_relocation_ends_when_another_node_of_its_shard_drains() {
    let mut model = Model::placed(&["012"], false);
    let spare = model.add(3);
    model.wanted.relocation = Some((1, spare));
    model.step();
    model.conditions[2].is_draining = true;
    assert_eq!(model.settle(), []);
    assert_eq!(model.shards()[0].nodes, [0, 1, spare]);
}

/// A shard with two replicas and room for one in its in-sync set, and a spare. The replica that is
/// in sync may not be a primary.
fn with_ineligible_member() -> (Model, usize) {
    let mut model = Model::placed(&["012"], false);
    let spare = model.add(3);
    model.conditions[1].is_eligible = false;
    model.conditions[2].is_out_of_sync = true;
    model.conditions[spare].is_out_of_sync = true;
    (model, spare)
}

#[test]
fn a_primary_is_not_relocated_if_no_replica_can_take_over() {
    let (mut model, spare) = with_ineligible_member();
    let planner = Planner::new(&model.wanted, &model.members, &model.conditions);
    assert!(!planner.can_replace(&planner.serving[0], 0, spare));
    assert!(planner.can_replace(&planner.serving[0], 2, spare));

    model.wanted.relocation = Some((0, spare));
    model.step();
    assert_eq!(model.decide().steps, Some((StepReason::Spread, vec![Action::Relocate(None)])));
}

#[test]
fn a_draining_primary_says_that_no_replica_can_take_over() {
    let (mut model, _) = with_ineligible_member();
    model.conditions[0].is_draining = true;
    assert_eq!(model.settle(), [Obstacle::NoTakeover("0".to_owned())]);
    model.conditions[1].is_eligible = true;
    model.step();
    assert_eq!(model.shards()[0].primary, 1);
}

#[test]
fn a_shrink_that_would_not_fit_is_not_begun_but_a_full_cluster_heals_and_grows() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    let full = Memory { used: 100 << 20, data: 99 << 20, limit: 100 << 20, evicts: false };
    model.conditions.iter_mut().for_each(|it| it.memory = full);
    model.wanted.shards = Some(2);
    assert_eq!(model.decide().steps, None);
    assert!(matches!(model.decide().obstacles[..], [Obstacle::NoRoom { .. }]));
    let leaving = model.shards()[0].nodes[1];
    model.conditions[leaving].is_draining = true;
    assert!(matches!(model.decide().obstacles[0], Obstacle::NoRoom { .. }));
    model.conditions[leaving].is_draining = false;
    for host in 3..6 {
        let spare = model.add(host);
        model.conditions[spare].memory = Memory { used: 1 << 20, data: 0, ..full };
    }
    model.stop(model.shards()[0].nodes[1], true);
    model.wanted.shards = Some(4);
    assert_eq!(model.settle(), []);
    assert_eq!(model.shards().len(), 4);
}

#[test]
fn a_chain_of_failovers_brings_a_primary_to_an_empty_host() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    for (shard, hosts) in model.shards().iter().zip([["a", "b"], ["a", "b"], ["b", "c"]]) {
        for (&node, host) in shard.nodes.iter().zip(hosts) {
            model.members[node].host = host.to_owned();
        }
    }
    assert_eq!(model.settle(), []);
    assert_eq!(model.primary_hosts(), ["a", "b", "c"]);
}

#[test]
fn a_sick_host_gets_no_primary_for_the_sake_of_the_spread() {
    let mut model = Model::formed(&THREE_HOSTS, 3, 1);
    let shards = model.shards();
    let shard = shards.iter().find(|shard| model.members[shard.primary].host == "0").unwrap();
    model.perform(Action::TakeOver { node: shard.nodes[1], from: shard.primary });
    for is_sick in [true, false] {
        model.conditions[..2].iter_mut().for_each(|it| it.is_on_sick_host = is_sick);
        assert_eq!(model.settle(), []);
        assert_eq!(model.primary_hosts().contains(&"0"), !is_sick);
    }
}

proptest! {
    #[test]
    fn one_spare_separates_copies_wherever_their_nodes_have_moved(
        hosts in Just(vec![0, 0, 0, 1, 1, 2, 2]).prop_shuffle(),
    ) {
        let mut model = Model::formed(&[0, 1, 2, 3, 4, 5, 6], 3, 1);
        for (member, host) in model.members.iter_mut().zip(hosts) {
            member.host = host.to_string();
        }
        prop_assert_eq!(model.settle(), []);
        prop_assert!(model.are_copies_apart());
    }

    #[test]
    fn copies_stay_apart_in_whatever_order_new_nodes_join(
        hosts in Just(vec![0, 0, 1, 2]).prop_shuffle(),
        pauses in proptest::collection::vec(0..6usize, 4),
    ) {
        let mut model = Model::formed(&THREE_HOSTS, 3, 1);
        model.wanted.shards = Some(5);
        for (host, pause) in hosts.into_iter().zip(pauses) {
            model.add(host);
            (0..pause).for_each(|_| model.step());
        }
        prop_assert_eq!(model.settle(), []);
        prop_assert!(model.are_copies_apart());
    }

    #[test]
    fn copies_stay_apart_whenever_a_host_is_drained_in_a_shrink(
        shards in Just(vec!["013", "123", "201", "302"]).prop_shuffle(),
        leaving in 0..4usize,
        pauses in proptest::collection::vec(0..8usize, 3),
    ) {
        let mut model = Model::placed(&shards, false);
        model.wanted.shards = Some(3);
        let mut nodes: Vec<usize> = (0..model.members.len()).collect();
        nodes.retain(|&node| model.members[node].host == leaving.to_string());
        for (node, pause) in nodes.into_iter().zip(pauses) {
            (0..pause).for_each(|_| model.step());
            model.conditions[node].is_draining = true;
        }
        prop_assert_eq!(model.settle(), []);
        prop_assert!(model.are_copies_apart());
    }

    #[test]
    fn every_shape_is_reached_and_then_left_alone(
        hosts in proptest::collection::vec(0..6usize, 16..19),
        zones in 0..4usize,
        changes in proptest::collection::vec((1..6usize, 0..3usize, 0..16usize), 1..4),
    ) {
        let mut model = Model::default();
        for host in hosts {
            let node = model.add(host);
            let zone = host.checked_rem(zones).map(|zone| zone.to_string());
            model.members[node].zone = zone.unwrap_or_default();
        }
        for (shards, replicas, draining) in changes {
            model.wanted = Wanted { shards: Some(shards), replicas, ..model.wanted };
            model.conditions[draining].is_draining = true;
            prop_assert_eq!(model.settle(), []);
            prop_assert_eq!(model.shards().len(), shards);
            for shard in model.shards() {
                prop_assert_eq!(shard.nodes.len(), replicas + 1);
                prop_assert!(!shard.nodes.contains(&draining));
                let slots = model.members[shard.primary].slots.len();
                prop_assert!(slots.abs_diff(SLOT_COUNT / shards) <= 2, "{slots}");
            }
            model.conditions[draining].is_draining = false;
        }
    }
}

#[test]
fn a_spare_tries_beside_a_replica_that_cannot_sync_and_the_first_to_catch_up_stays() {
    for does_spare_sync in [true, false] {
        let mut model = Model::placed(&["01"], false);
        let spare = model.add(2);
        let other_spare = model.add(3);
        model.conditions[1].is_ready = false;
        assert!(matches!(model.settle()[..], [Obstacle::Syncing { .. }]));
        model.conditions[1].cannot_sync = true;
        model.conditions[1].has_failed_to_sync = true;
        model.step();
        assert_eq!(model.shards()[0].nodes, [0, 1, spare]);
        model.conditions[spare].is_ready = does_spare_sync;
        model.conditions[spare].cannot_sync = !does_spare_sync;
        model.step();
        assert_eq!(model.members[1].replica_of.is_none(), does_spare_sync);
        assert_eq!(model.members[other_spare].replica_of, None, "the fault may be the primary's");
    }
}
