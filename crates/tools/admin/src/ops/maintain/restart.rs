//! Restarts all nodes, a node, a host or a zone at a time. It needs no autopilot, and works on
//! older nodes too.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use super::roster::Picture;
use super::spare::{When, can_take_over, check_calm, check_spare, is_in_sync, replicas};
use super::{Error, Maintenance, Reason, Step};
use crate::survey::NodeStatus;

/// How long one planned failover may take. The nodes give up after 5 s by default.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(12);

/// How many planned failovers may precede one restart.
const FAILOVERS_MAX: usize = 3;

/// The node that is to be restarted now. It serves no slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Its host, as the cluster knows it.
    pub host: String,
    /// The host name that it announces, or else `host`.
    pub hostname: String,
    /// Its port for clients.
    pub port: u16,
    /// Its node id.
    pub id: String,
    /// `primary` if it was one until its turn; otherwise `replica`, `spare` or `arbiter`.
    pub role: &'static str,
}

/// How far a rolling restart has come. Nodes are given by the addresses that they had at its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The nodes that are back and in sync.
    pub restarted: Vec<String>,
    /// All others. Both lists are empty if it was refused.
    pub remaining: Vec<String>,
}

/// The nodes that are restarted together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unit {
    /// One node.
    #[default]
    Node,
    /// All nodes of a host.
    Host,
    /// All nodes of a zone, or of a host if they have no zone.
    Zone,
}

impl Unit {
    fn name_of(self, node: &NodeStatus) -> &str {
        match self {
            Unit::Node => &node.place,
            Unit::Zone if !node.zone.is_empty() => &node.zone,
            Unit::Host | Unit::Zone if !node.voting.host.is_empty() => &node.voting.host,
            Unit::Host | Unit::Zone => &node.host,
        }
    }
}

/// Calls `restart_nodes` for the members of each unit while the cluster can spare them, and waits
/// until they are back and in sync. It returns an outcome for each node. Units with primaries come
/// last. Stops at the first failure.
pub fn restart(
    cluster: &mut Maintenance<'_>,
    unit: Unit,
    tally: &mut Tally,
    restart_nodes: &mut dyn FnMut(&[Target]) -> Vec<io::Result<()>>,
) -> Result<(), Error> {
    let mut roll = Roll { cluster, replaced: Vec::new() };
    let mut picture = roll.await_calm()?;
    let places: BTreeMap<String, String> =
        picture.survey.nodes.iter().map(|node| (node.id.clone(), node.place.clone())).collect();
    let addresses: BTreeMap<String, String> =
        picture.members().map(|(id, address)| (id.clone(), address)).collect();
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for node in &picture.survey.nodes {
        groups.entry(unit.name_of(node)).or_default().push(node.id.clone());
    }
    let mut pending: Vec<Vec<String>> = groups.into_values().collect();
    for group in &pending {
        for node in group.iter().filter_map(|id| picture.node(id)) {
            check_spare(&picture, node, group, When::AtBest)
                .map_err(|why| Error::Indispensable(node.place.clone(), why))?;
        }
    }
    tally.remaining = pending.iter().flatten().map(|id| addresses[id].clone()).collect();
    while !pending.is_empty() {
        // Roles may have changed since the last turn.
        let serves = |id: &&String| picture.node(id).is_some_and(|it| !it.slots.is_empty());
        pending.sort_by_cached_key(|group| group.iter().filter(serves).count());
        let group = pending.remove(0);
        let (targets, before) = roll.release(&group)?;
        for id in group.iter().filter(|id| targets.iter().all(|target| target.id != **id)) {
            tally.remaining.retain(|other| *other != addresses[id]);
            roll.cluster.report(Step::Skipped(places[id].clone()));
        }
        for (target, outcome) in targets.iter().zip(restart_nodes(&targets)) {
            outcome.map_err(|error| Error::Restart(places[&target.id].clone(), error))?;
        }
        let all_back =
            |now: &Picture| targets.iter().map(|it| check_return(&before, now, &it.id)).collect();
        let (new_ids, _): (Vec<String>, _) = roll.cluster.until(all_back)?;
        for (Target { id, .. }, new_id) in targets.iter().zip(&new_ids) {
            if new_id != id {
                roll.replaced.push(id.clone());
            }
            tally.remaining.retain(|other| *other != addresses[id]);
            tally.restarted.push(addresses[id].clone());
            roll.cluster.report(Step::Restarted(places[id].clone()));
        }
        picture = roll.await_calm()?;
        for (target, new_id) in targets.iter().zip(&new_ids) {
            if target.role == "primary" && picture.survey.autopilot().is_none() {
                roll.fail_back(&picture, new_id)?;
                picture = roll.await_calm()?;
            }
        }
    }
    Ok(())
}

struct Roll<'a, 'b> {
    cluster: &'a mut Maintenance<'b>,
    /// The former ids of nodes that have returned with an empty disk.
    replaced: Vec<String>,
}

impl Roll<'_, '_> {
    fn await_calm(&mut self) -> Result<Picture, Error> {
        Ok(self.cluster.until(|picture| check_whole(picture, &self.replaced))?.1)
    }

    /// Waits until the cluster can spare these nodes, and fails the primaries among them over. It
    /// leaves out those that are gone, or are drained and would come back as new members.
    fn release(&mut self, group: &[String]) -> Result<(Vec<Target>, Picture), Error> {
        let mut failovers: BTreeMap<String, usize> = BTreeMap::new();
        loop {
            let (heir, picture) = self.cluster.until(|picture| {
                check_whole(picture, &self.replaced)?;
                let mut first = None;
                for node in group.iter().filter_map(|id| picture.node(id)) {
                    first = first.or(check_spare(picture, node, group, When::Now)?);
                }
                Ok(first.cloned())
            })?;
            let Some(heir) = heir else {
                let drained =
                    picture.survey.autopilot().map(|it| it.drained.clone()).unwrap_or_default();
                let nodes = group
                    .iter()
                    .filter(|id| !drained.contains(id))
                    .filter_map(|id| picture.node(id));
                let targets = nodes.map(|it| target(&picture, it, failovers.contains_key(&it.id)));
                return Ok((targets.collect(), picture));
            };
            let count = failovers.entry(heir.primary_id().to_owned()).or_default();
            if *count == FAILOVERS_MAX {
                return Err(Error::Failover(picture.survey.place_of(heir.primary_id()).to_owned()));
            }
            *count += 1;
            self.promote(&picture, &heir)?;
        }
    }

    /// Gives a former primary its role back, since nothing else would restore the spread.
    fn fail_back(&mut self, picture: &Picture, id: &str) -> Result<(), Error> {
        let Some(node) = picture.node(id) else { return Ok(()) };
        let Some(primary) = picture.node(node.primary_id()) else { return Ok(()) };
        if can_take_over(node, primary) && !self.promote(picture, node)? {
            return Err(Error::Failover(primary.place.clone()));
        }
        Ok(())
    }

    /// Runs a planned failover. Returns whether the replica has taken over.
    fn promote(&mut self, picture: &Picture, heir: &NodeStatus) -> Result<bool, Error> {
        let from = picture.survey.place_of(heir.primary_id()).to_owned();
        self.cluster.report(Step::FailingOver { from, to: heir.place.clone() });
        self.cluster.roster.call(picture, heir, &["CLUSTER", "FAILOVER"])?;
        let begun = Instant::now();
        let (is_promoted, _) = self.cluster.until(|now| match now.node(&heir.id) {
            Some(node) if !node.slots.is_empty() => Ok(true),
            _ if begun.elapsed() > FAILOVER_TIMEOUT => Ok(false),
            _ => Err(Reason::NotPromoted(heir.place.clone())),
        })?;
        Ok(is_promoted)
    }
}

fn target(picture: &Picture, node: &NodeStatus, was_primary: bool) -> Target {
    let role = match node.replica_of {
        _ if was_primary => "primary",
        Some(_) => "replica",
        None if node.is_arbiter() => "arbiter",
        None => "spare",
    };
    let port = picture.details[&node.id].port;
    // A program such as ssh would take a name that begins with a dash for an option.
    let is_usable = !node.hostname.is_empty() && !node.hostname.starts_with('-');
    let hostname = if is_usable { &node.hostname } else { &node.host }.clone();
    Target { host: node.host.clone(), hostname, port, id: node.id.clone(), role }
}

/// Any absent member stops the roll, because a new version may crash some time after its start.
fn check_whole(picture: &Picture, replaced: &[String]) -> Result<(), Reason> {
    match picture.absent.iter().find(|(id, _)| !replaced.contains(id)) {
        Some((_, why)) => Err(why.clone()),
        None => check_calm(picture),
    }
}

/// Checks that a node has restarted and is in sync. Returns the id that it has now.
fn check_return(before: &Picture, now: &Picture, id: &str) -> Result<String, Reason> {
    let place = before.survey.place_of(id).to_owned();
    let newcomer = || {
        let newcomers = now.survey.nodes.iter().filter(|node| !before.is_member(&node.id));
        newcomers.min_by_key(|node| node.place != place)
    };
    let Some(node) = now.node(id).or_else(newcomer) else {
        return Err(now.absent.get(id).cloned().unwrap_or(Reason::NotJoined(place)));
    };
    if now.details[&node.id].run_id == before.details[id].run_id {
        return Err(Reason::NotRestarted(place));
    }
    // An empty node joins as a spare, and its shard lacks a copy until it or another one has one.
    let primary = before.node(id).and_then(|old| before.node(old.primary_id()));
    let slot = primary.and_then(|primary| primary.slots.iter().next());
    let copies = |picture: &Picture| {
        let slot = slot?;
        let owner = picture.survey.nodes.iter().find(|node| node.slots.contains(slot))?;
        Some(replicas(picture, owner).filter(|node| is_in_sync(picture, node)).count())
    };
    if !is_in_sync(now, node) || (node.id != id && copies(now) < copies(before)) {
        return Err(Reason::NotInSync(node.place.clone()));
    }
    Ok(node.id.clone())
}
