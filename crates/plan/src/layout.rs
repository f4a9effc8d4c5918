//! The layout of a new cluster.
//!
//! Primaries and replicas are spread over the zones and then over the hosts, so that the loss of
//! one takes no shard with it, as far as that is possible.

use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::{Member, Step};

/// The numbers of copies of a shard that fail together. Less is better, and earlier fields matter
/// more. A node without a zone counts as in a zone of its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Overlap {
    /// Replicas in their primary's zone.
    pub primary_zone: usize,
    /// Replicas on their primary's host.
    pub primary_host: usize,
    /// Pairs of a primary's replicas in one zone.
    pub replica_zone: usize,
    /// Pairs of a primary's replicas on one host.
    pub replica_host: usize,
}

impl Overlap {
    /// The overlap of these replicas, each of which is given with its primary.
    pub fn of(members: &[Member], replicas: &[(usize, usize)]) -> Overlap {
        let mut overlap = Overlap::default();
        for (at, &(replica, primary)) in replicas.iter().enumerate() {
            let replica = &members[replica];
            overlap.primary_zone += usize::from(share_zone(replica, &members[primary]));
            overlap.primary_host += usize::from(share_host(replica, &members[primary]));
            for &(sibling, _) in replicas[..at].iter().filter(|other| other.1 == primary) {
                overlap.replica_zone += usize::from(share_zone(replica, &members[sibling]));
                overlap.replica_host += usize::from(share_host(replica, &members[sibling]));
            }
        }
        overlap
    }
}

pub(crate) fn share_host(one: &Member, other: &Member) -> bool {
    one.host == other.host
}

pub(crate) fn share_zone(one: &Member, other: &Member) -> bool {
    one.zone == other.zone && (!one.zone.is_empty() || share_host(one, other))
}

/// The slots of each primary, and the primary of each replica. Nodes are given by index.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    /// The primaries with their slots.
    pub primaries: Vec<(usize, SlotSet)>,
    /// The replicas with their primaries.
    pub replicas: Vec<(usize, usize)>,
    /// The nodes that only join.
    pub arbiters: Vec<usize>,
}

impl Layout {
    /// Makes shards of these members, with at least so many replicas each if they are enough for
    /// one such shard. There is no primary if all are arbiters.
    pub fn spread(
        members: &[Member],
        nodes: impl IntoIterator<Item = usize>,
        replicas: usize,
    ) -> Layout {
        let (arbiters, order): (Vec<usize>, Vec<usize>) =
            nodes.into_iter().partition(|&node| members[node].is_arbiter);
        let order = interleave(members, &order, share_host);
        let order = interleave(members, &order, share_zone);
        let count = (order.len() / (replicas + 1)).max(1).min(order.len());
        let (primaries, others) = order.split_at(count);
        let mut replicas: Vec<(usize, usize)> = others
            .iter()
            .enumerate()
            .map(|(number, &replica)| (replica, primaries[number % primaries.len()]))
            .collect();
        exchange(members, &mut replicas, |replicas| Overlap::of(members, replicas));
        Layout {
            primaries: primaries
                .iter()
                .enumerate()
                .map(|(at, &node)| (node, even_share(at, count)))
                .collect(),
            replicas,
            arbiters,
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
        let count = self.primaries.len() + self.replicas.len() + self.arbiters.len();
        steps.extend((1..count).map(join));
        steps.extend(self.replicas.iter().map(replicate));
        steps
    }
}

/// Orders nodes so that the first of each group come first, then the second of each, and so on.
fn interleave(
    members: &[Member],
    nodes: &[usize],
    share_group: fn(&Member, &Member) -> bool,
) -> Vec<usize> {
    let mut order = nodes.to_vec();
    order.sort_by_cached_key(|&node| {
        let earlier = nodes.iter().take_while(|&&other| other != node);
        earlier.filter(|&&other| share_group(&members[node], &members[other])).count()
    });
    order
}

/// The slots of the shard with this number, in a new cluster of `count` shards.
pub fn even_share(number: usize, count: usize) -> SlotSet {
    let share = SLOT_COUNT as f64 / count as f64;
    let edge = |number: usize| (share * number as f64).round() as usize;
    Slot::all().skip(edge(number)).take(edge(number + 1) - edge(number)).collect()
}

/// Exchanges the places of two replicas as long as that lowers the cost.
pub(crate) fn exchange<C: Ord + Default>(
    members: &[Member],
    replicas: &mut [(usize, usize)],
    cost: impl Fn(&[(usize, usize)]) -> C,
) {
    let mut best = cost(replicas);
    let mut has_changed = true;
    while has_changed && best > C::default() {
        has_changed = false;
        for first in 0..replicas.len() {
            for second in first + 1..replicas.len() {
                let one = &members[replicas[first].0];
                let other = &members[replicas[second].0];
                if best == C::default() || share_host(one, other) && share_zone(one, other) {
                    continue;
                }
                let before = (replicas[first].1, replicas[second].1);
                (replicas[first].1, replicas[second].1) = (before.1, before.0);
                let now = cost(replicas);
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

    fn show_slots(slots: &SlotSet) -> String {
        slots.ranges().map(|range| format!("[{range}]")).collect::<Vec<_>>().join(",")
    }

    /// A member for each letter of `hosts`.
    fn members(hosts: &str, zones: &str) -> Vec<Member> {
        let member = |at: usize| Member {
            host: hosts[at..=at].to_owned(),
            zone: zones.get(at..=at).unwrap_or_default().to_owned(),
            ..Member::default()
        };
        (0..hosts.len()).map(member).collect()
    }

    #[test]
    fn slots_are_dealt_as_scripts_expect() {
        let plan = Layout::spread(&members("aaaaaa", ""), 0..6, 1);
        let slots: Vec<String> =
            plan.primaries.iter().map(|(_, slots)| show_slots(slots)).collect();
        assert_eq!(slots, ["[0-5460]", "[5461-10922]", "[10923-16383]"]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn no_zone_or_host_takes_a_shard_with_it() {
        for (hosts, zones, replicas) in [
            ("aabbcc", "", 1),
            ("abcabcabc", "", 2),
            ("aaabbb", "", 1),
            ("abcdef", "xyzxyz", 1),
            ("abcdef", "xxyyzz", 1),
            ("abcdefghi", "xxxyyyzzz", 2),
            ("aabbccdd", "xxxxyyyy", 1),
        ] {
            let members = members(hosts, zones);
            let plan = Layout::spread(&members, 0..hosts.len(), replicas);
            assert_eq!(
                Overlap::of(&members, &plan.replicas),
                Overlap::default(),
                "{hosts} {zones}"
            );
            assert_eq!(plan.primaries.len() + plan.replicas.len(), hosts.len());
        }
    }

    #[test]
    fn hosts_decide_within_one_zone() {
        let members = members("aabbcc", "xxxxxx");
        let plan = Layout::spread(&members, 0..6, 1);
        assert_eq!(plan.primaries.iter().map(|(node, _)| *node).collect::<Vec<_>>(), [0, 2, 4]);
        assert_eq!(Overlap::of(&members, &plan.replicas).primary_host, 0);
    }
}
