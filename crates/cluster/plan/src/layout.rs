//! The layout of a new cluster.
//!
//! Primaries and replicas are spread over the zones and then over the hosts, so that the loss of
//! one takes no shard with it, as far as that is possible.

use std::collections::BTreeMap;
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

/// The zone and the host of a member, as small numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Site {
    pub(crate) zone: usize,
    pub(crate) host: usize,
}

impl Site {
    /// The site of each member. The numbers are below the number of members.
    pub(crate) fn of_all(members: &[Member]) -> Vec<Site> {
        let mut zones = BTreeMap::new();
        let mut hosts = BTreeMap::new();
        let mut sites = Vec::new();
        for (at, member) in members.iter().enumerate() {
            let zone = (&member.zone, member.zone.is_empty().then_some(&member.host));
            let zone = *zones.entry(zone).or_insert(at);
            sites.push(Site { zone, host: *hosts.entry(&member.host).or_insert(at) });
        }
        sites
    }
}

fn share_host(one: &Member, other: &Member) -> bool {
    one.host == other.host
}

fn share_zone(one: &Member, other: &Member) -> bool {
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
        let cost = |replicas: &[(usize, usize)]| {
            let overlap = Overlap::of(members, replicas);
            [overlap.primary_zone, overlap.primary_host, overlap.replica_zone, overlap.replica_host]
        };
        exchange(&Site::of_all(members), &mut replicas, |primary| primary, cost);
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

/// The most exchanges that are tried. Where copies must share a zone, none of them helps.
const MOST_ATTEMPTS: usize = 20_000;

/// The flaws of a shard's replicas. Earlier numbers matter more.
type Cost = [usize; 4];

/// Exchanges the places of two replicas as long as that lowers the cost. Each replica is given with
/// its place, `shard_of` names a place's shard, and `cost` judges the replicas of one shard.
pub(crate) fn exchange(
    sites: &[Site],
    replicas: &mut [(usize, usize)],
    shard_of: impl Fn(usize) -> usize,
    cost: impl Fn(&[(usize, usize)]) -> Cost,
) {
    let mut shards: BTreeMap<usize, Vec<(usize, usize)>> = BTreeMap::new();
    for &replica in &*replicas {
        shards.entry(shard_of(replica.1)).or_default().push(replica);
    }
    let numbers: Vec<usize> = shards.keys().copied().collect();
    let mut shards: Vec<Vec<(usize, usize)>> = shards.into_values().collect();
    let mut costs: Vec<Cost> = shards.iter().map(|shard| cost(shard)).collect();
    let mut homes: Vec<usize> =
        replicas.iter().map(|it| numbers.partition_point(|&at| at < shard_of(it.1))).collect();
    let sum = |one: Cost, other: Cost| -> Cost { std::array::from_fn(|at| one[at] + other[at]) };
    let mut attempts = 0;
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) && costs.iter().any(|it| *it > Cost::default()) {
        for first in 0..replicas.len() {
            for second in first + 1..replicas.len() {
                let (one, other) = (homes[first], homes[second]);
                let (a, b) = (replicas[first].0, replicas[second].0);
                let is_flawless = costs[one] == Cost::default() && costs[other] == Cost::default();
                if is_flawless || one == other || sites[a] == sites[b] {
                    continue;
                }
                attempts += 1;
                if attempts > MOST_ATTEMPTS {
                    return;
                }
                let with = |shard: usize, old: usize, new: usize| -> Vec<(usize, usize)> {
                    let swap = |&(node, place)| (if node == old { new } else { node }, place);
                    shards[shard].iter().map(swap).collect()
                };
                let changed = [with(one, a, b), with(other, b, a)];
                let now = [cost(&changed[0]), cost(&changed[1])];
                if sum(now[0], now[1]) < sum(costs[one], costs[other]) {
                    [shards[one], shards[other]] = changed;
                    [costs[one], costs[other]] = now;
                    (replicas[first].1, replicas[second].1) =
                        (replicas[second].1, replicas[first].1);
                    homes.swap(first, second);
                    has_changed = true;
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
