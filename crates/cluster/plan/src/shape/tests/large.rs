//! A cluster of 1,000 nodes. With `--release --nocapture`, the test prints the longest decisions.

use super::*;
use std::time::{Duration, Instant};

const NODES: usize = 1000;
const PER_HOST: usize = 3;

impl Model {
    fn add_in_zones(&mut self, zones: usize, count: usize) {
        for _ in 0..count {
            let host = self.members.len() / PER_HOST;
            let node = self.add(host);
            self.members[node].zone = (host % zones).to_string();
            self.conditions[node].memory.limit = 1 << 30;
        }
    }

    /// Takes all steps, and returns the number of rounds in which other steps than failovers ran.
    fn settle_timed(&mut self, phase: &str) -> usize {
        let mut longest = Duration::ZERO;
        let mut rounds = 0;
        for _ in 0..5000 {
            self.measure();
            self.now += 1000;
            let began = Instant::now();
            let decision = next_steps(
                &self.wanted,
                &self.members,
                &self.conditions,
                &mut self.moves,
                self.now,
            );
            longest = longest.max(began.elapsed());
            let Some((purpose, actions)) = decision.steps else {
                println!("{phase}: {rounds} rounds, the longest decision took {longest:.1?}");
                return rounds;
            };
            rounds += usize::from(purpose != StepReason::Spread);
            actions.into_iter().for_each(|action| self.perform(action));
        }
        panic!("{phase} does not end");
    }
}

#[test]
#[ignore = "full tier: long"]
fn a_thousand_nodes_form_heal_and_grow_in_few_rounds() {
    for (zones, replicas) in [(3, 1), (1, 1), (2, 2)] {
        let shards = NODES / (replicas + 1);
        let wanted = Wanted { shards: Some(shards), replicas, balances: true, ..Wanted::default() };
        let tenant =
            |slot: usize| SlotUsage { bytes: (1 << 28) / (1 + slot as u64 * 7919 % 997), load: 9 };
        let usage = (0..SLOT_COUNT).map(tenant).collect();
        let mut model = Model { wanted, usage, ..Model::default() };
        let phase = |name: &str| format!("{zones} zones, {replicas} replicas, {name}");
        model.add_in_zones(zones, NODES);
        assert!(model.settle_timed(&phase("forming")) <= 3);

        let shard_list = model.shards();
        let lost: Vec<usize> = shard_list.iter().step_by(2).map(|shard| shard.nodes[1]).collect();
        lost.iter().for_each(|&node| model.stop(node, true));
        model.add_in_zones(zones, lost.len());
        assert!(model.settle_timed(&phase("healing")) <= 3);

        model.add_in_zones(zones, NODES / 10);
        model.wanted.shards = Some(shards + shards / 10);
        assert!(model.settle_timed(&phase("growing")) < 100);
        assert_eq!(model.shards().len(), shards + shards / 10);
        assert!(model.shards().iter().all(|shard| shard.nodes.len() == replicas + 1));
    }
}
