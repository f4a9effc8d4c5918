//! The layout of a new cluster.
//!
//! Primaries and replicas are spread over the hosts, so that the loss of one host takes no shard
//! with it, as far as that is possible.

use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::Step;

/// The penalty for a replica on its primary's host. Replicas that share a host cost 1.
pub const SAME_HOST: usize = 10_000;

/// The slots of each primary, and the primary of each replica. Nodes are given by index.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    /// The primaries with their slots.
    pub primaries: Vec<(usize, SlotSet)>,
    /// The replicas with their primaries.
    pub replicas: Vec<(usize, usize)>,
}

impl Layout {
    /// Spreads `count` primaries and their replicas over the nodes, which are on these hosts.
    pub fn spread(hosts: &[&str], count: usize) -> Layout {
        // One node of each host after the other.
        let mut order: Vec<usize> = (0..hosts.len()).collect();
        order.sort_by_key(|&at| hosts[..at].iter().filter(|host| **host == hosts[at]).count());
        let (primaries, others) = order.split_at(count.min(order.len()));
        let share = SLOT_COUNT as f64 / count as f64;
        let edge = |number: usize| (share * number as f64).round() as usize;
        let slots = |number: usize| {
            Slot::all().skip(edge(number)).take(edge(number + 1) - edge(number)).collect()
        };
        let mut replicas: Vec<(usize, usize)> = others
            .iter()
            .enumerate()
            .map(|(number, &replica)| (replica, primaries[number % primaries.len()]))
            .collect();
        improve(hosts, &mut replicas);
        Layout {
            primaries: primaries.iter().enumerate().map(|(at, &node)| (node, slots(at))).collect(),
            replicas,
        }
    }

    /// The steps that create this layout of new nodes. All others join the first node.
    pub fn steps(&self) -> Vec<Step> {
        let serve = |(node, slots): &(usize, SlotSet)| Step::Serve {
            node: *node,
            slots: Box::new(slots.clone()),
        };
        let join = |node| Step::Join { node, learns: false };
        let replicate = |&(node, primary): &(usize, usize)| Step::Replicate { node, primary };
        let mut steps: Vec<Step> = self.primaries.iter().map(serve).collect();
        steps.extend((1..self.primaries.len() + self.replicas.len()).map(join));
        steps.extend(self.replicas.iter().map(replicate));
        steps
    }
}

/// How bad it is if a host fails; 0: no shard loses two nodes.
pub fn cost(hosts: &[&str], replicas: &[(usize, usize)]) -> usize {
    let mut cost = 0;
    for (at, &(replica, primary)) in replicas.iter().enumerate() {
        cost += SAME_HOST * usize::from(hosts[replica] == hosts[primary]);
        let before = replicas[..at].iter();
        let shares =
            |other: &&(usize, usize)| other.1 == primary && hosts[other.0] == hosts[replica];
        cost += before.filter(shares).count();
    }
    cost
}

/// Exchanges the primaries of two replicas as long as that helps.
fn improve(hosts: &[&str], replicas: &mut [(usize, usize)]) {
    let mut best = cost(hosts, replicas);
    let mut has_changed = true;
    while has_changed && best > 0 {
        has_changed = false;
        for first in 0..replicas.len() {
            for second in first + 1..replicas.len() {
                let before = (replicas[first].1, replicas[second].1);
                (replicas[first].1, replicas[second].1) = (before.1, before.0);
                let now = cost(hosts, replicas);
                if now < best {
                    (best, has_changed) = (now, true);
                } else {
                    (replicas[first].1, replicas[second].1) = before;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::show_slots;

    #[test]
    fn slots_are_dealt_as_scripts_expect() {
        let plan = Layout::spread(&["a"; 6], 3);
        let slots: Vec<String> =
            plan.primaries.iter().map(|(_, slots)| show_slots(slots)).collect();
        assert_eq!(slots, ["[0-5460]", "[5461-10922]", "[10923-16383]"]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn no_host_takes_a_shard_with_it() {
        for (hosts, count) in [
            (vec!["a", "a", "b", "b", "c", "c"], 3),
            (vec!["a", "b", "c", "a", "b", "c", "a", "b", "c"], 3),
            (vec!["a", "a", "a", "b", "b", "b"], 3),
        ] {
            let plan = Layout::spread(&hosts, count);
            assert!(cost(&hosts, &plan.replicas) < SAME_HOST, "{hosts:?}: {plan:?}");
            assert_eq!(plan.primaries.len() + plan.replicas.len(), hosts.len());
        }
    }
}
