//! Chooses voters so that a majority outlives the loss of any zone, and then of any host.
//!
//! The voters change only for a strictly better [`Score`], so failovers and moves leave them alone.
//! A dead voter stays until a live node can do as well: it may be the only one in its zone.

use crate::context::Context;
use crate::node::{Node, Support};
use crate::nodes::Nodes;
use crate::register::MOST_WITNESSES;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use tessera_slot::NodeId;

/// A voter is dead after a node timeout as failed, but at least after so many milliseconds.
const MIN_DEAD_AFTER: u64 = 1000;

/// Nodes that may fail together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Domain<'a> {
    Zone(&'a str),
    Host(&'a str),
    Address(IpAddr),
    Node(NodeId),
}

pub(super) fn host_of(node: &Node) -> Domain<'_> {
    match node.announced.voting.as_ref().filter(|it| !it.host.is_empty()) {
        Some(announcement) => Domain::Host(&announcement.host),
        None => node.address.ip.map_or(Domain::Node(node.id), Domain::Address),
    }
}

fn zone_of(node: &Node) -> Domain<'_> {
    match node.announced.zone.as_str() {
        "" => host_of(node),
        zone => Domain::Zone(zone),
    }
}

#[derive(Clone, Copy, Debug)]
struct Candidate<'a> {
    node: &'a Node,
    is_live: bool,
    is_voter: bool,
    /// Its zone has most of the primaries, and so survives on its own under Redis' rule.
    is_in_main_zone: bool,
}

/// The merits of a set of voters, the most important first.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Score {
    /// How many zones must fail to end the live majority.
    zones_to_lose: usize,
    hosts_to_lose: usize,
    /// Whether it survives a zone, a host and a node once the dead voters are back.
    survives_when_whole: [bool; 3],
    /// If some zone is indispensable, it is the same one as under Redis' rule.
    keeps_main_zone: bool,
    nodes_to_lose: usize,
    dead: Reverse<usize>,
    size: Reverse<usize>,
    arbiters: usize,
    /// A sole voter should be a primary, which can then serve without its replica.
    is_sole_primary: bool,
}

impl Score {
    /// `size` also counts the voters that will never vote again.
    fn of(voters: &[Candidate<'_>], size: usize) -> Score {
        let domains: [fn(&Node) -> Domain<'_>; 3] = [zone_of, host_of, |it| Domain::Node(it.id)];
        let all = || voters.iter().map(|it| it.node);
        let live = || voters.iter().filter(|it| it.is_live).map(|it| it.node);
        let [zones_to_lose, hosts_to_lose, nodes_to_lose] =
            domains.map(|domain| losses_to_fail(live().map(domain), size));
        let survives_when_whole = domains.map(|domain| losses_to_fail(all().map(domain), size) > 1);
        let in_main_zone = voters.iter().filter(|it| it.is_in_main_zone).count();
        Score {
            zones_to_lose,
            hosts_to_lose,
            survives_when_whole,
            keeps_main_zone: survives_when_whole[0] || in_main_zone > size / 2,
            nodes_to_lose,
            dead: Reverse(size - live().count()),
            size: Reverse(size),
            arbiters: live().filter(|node| node.announced.is_arbiter).count(),
            is_sole_primary: size == 1 && live().all(Node::serves_slots),
        }
    }
}

fn tally<'a>(domains: impl Iterator<Item = Domain<'a>>) -> BTreeMap<Domain<'a>, usize> {
    let mut counts = BTreeMap::new();
    for domain in domains {
        *counts.entry(domain).or_default() += 1;
    }
    counts
}

/// The fewest domains whose loss leaves no majority of `size`.
fn losses_to_fail<'a>(domains: impl Iterator<Item = Domain<'a>>, size: usize) -> usize {
    let mut counts: Vec<usize> = tally(domains).into_values().collect();
    counts.sort_unstable();
    let before = counts.len();
    while counts.iter().sum::<usize>() > size / 2 {
        counts.pop();
    }
    before - counts.len()
}

/// The voters that should follow the `present` ones, sorted. `fitness` says whether a node can take
/// part.
pub(crate) fn choose(
    nodes: &Nodes,
    context: &Context,
    present: &[NodeId],
    fitness: impl Fn(&Node) -> Support,
) -> Vec<NodeId> {
    let Some(all) = candidates(nodes, context, present, fitness) else { return present.to_vec() };
    if let [one, other] = all[..]
        && nodes.members().count() == 2
        && nodes.size() == 2
    {
        // Two primaries without replicas have nothing to elect, so neither is preferred.
        return vec![one.node.id.min(other.node.id), one.node.id.max(other.node.id)];
    }
    let live: Vec<_> = all.iter().copied().filter(|it| it.is_live).collect();
    let voters: Vec<_> = all.iter().copied().filter(|it| it.is_voter).collect();
    let mut best = present.to_vec();
    let mut best_score = Score::of(&voters, present.len());
    for order in [spread(&live, false), spread(&all, false), spread(&live, true)] {
        for size in (1..=order.len()).step_by(2) {
            let score = Score::of(&order[..size], size);
            let ids: Vec<NodeId> = order[..size].iter().map(|it| it.node.id).collect();
            if score > best_score && nodes.reaches_most_of(&ids, context) {
                best = ids;
                best_score = score;
            }
        }
    }
    best.sort_unstable();
    best
}

/// The present voters, and the nodes that could join them. `None`: a voter is yet to be heard.
fn candidates<'a>(
    nodes: &'a Nodes,
    context: &Context,
    present: &[NodeId],
    fitness: impl Fn(&Node) -> Support,
) -> Option<Vec<Candidate<'a>>> {
    let primaries = tally(nodes.iter().filter(|node| node.serves_slots()).map(zone_of));
    let majority = nodes.majority_of_primaries();
    let dead_after = context.config().node_timeout.max(MIN_DEAD_AFTER);
    let mut found = Vec::new();
    for node in nodes.members() {
        let is_voter = present.contains(&node.id);
        let is_reached = nodes.reaches(node.id, context);
        let failed_for = node.failed_since().map_or(0, |since| context.now().since(since));
        let is_live = is_reached || failed_for < dead_after;
        let is_candidate = match fitness(node) {
            _ if node.failover.is_leaving => false,
            Support::Yes => is_voter || is_reached && node.is_healthy(),
            Support::Unknown if is_voter && is_live => return None,
            Support::Unknown => is_voter,
            Support::No => false,
        };
        if is_candidate {
            let is_in_main_zone = primaries.get(&zone_of(node)).is_some_and(|it| *it >= majority);
            found.push(Candidate { node, is_live, is_voter, is_in_main_zone });
        }
    }
    Some(found)
}

/// Picks candidates one by one, each from the zone and then the host with the fewest so far.
fn spread<'a>(candidates: &[Candidate<'a>], prefers_primaries: bool) -> Vec<Candidate<'a>> {
    let mut order: Vec<Candidate<'a>> = Vec::new();
    while order.len() < MOST_WITNESSES {
        let zones = tally(order.iter().map(|it| zone_of(it.node)));
        let hosts = tally(order.iter().map(|it| host_of(it.node)));
        let rank = |it: &&Candidate<'a>| {
            let load =
                (zones.get(&zone_of(it.node)).copied(), hosts.get(&host_of(it.node)).copied());
            let merits = [
                it.is_live,
                prefers_primaries && it.is_in_main_zone,
                prefers_primaries && it.node.serves_slots(),
                it.node.announced.is_arbiter,
                it.is_voter,
                it.node.serves_slots(),
            ];
            (load, Reverse(merits), it.node.id)
        };
        let is_free = |it: &&Candidate<'a>| order.iter().all(|other| other.node.id != it.node.id);
        let Some(next) = candidates.iter().filter(is_free).min_by_key(rank) else { break };
        order.push(*next);
    }
    order
}
