//! Restarts all nodes, one at a time. It needs no autopilot, and works on older nodes too.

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

/// Calls `restart_node` for each member while the cluster can spare it, and waits until the node is
/// back and in sync. Primaries come last. Stops at the first failure.
pub fn restart(
    cluster: &mut Maintenance<'_>,
    tally: &mut Tally,
    restart_node: &mut dyn FnMut(&Target) -> io::Result<()>,
) -> Result<(), Error> {
    let mut roll = Roll { cluster, replaced: Vec::new() };
    let mut picture = roll.await_calm()?;
    let mut pending = picture.survey.nodes.clone();
    pending.sort_by_key(|node| node.place.clone());
    for node in &pending {
        check_spare(&picture, node, When::AtBest)
            .map_err(|why| Error::Indispensable(node.place.clone(), why))?;
    }
    tally.remaining = pending.iter().map(|it| it.place.clone()).collect();
    while !pending.is_empty() {
        // Roles may have changed since the last node.
        pending.sort_by_key(|node| picture.node(&node.id).is_some_and(|it| !it.slots.is_empty()));
        let NodeStatus { id, place, .. } = pending.remove(0);
        let Some((target, before)) = roll.release(&id, &place)? else {
            tally.remaining.retain(|other| *other != place);
            roll.cluster.report(Step::Skipped(place));
            continue;
        };
        restart_node(&target).map_err(|error| Error::Restart(place.clone(), error))?;
        let (new_id, _) = roll.cluster.until(|now| check_return(&before, now, &id))?;
        if new_id != id {
            roll.replaced.push(id);
        }
        tally.remaining.retain(|other| *other != place);
        tally.restarted.push(place.clone());
        roll.cluster.report(Step::Restarted(place));
        picture = roll.await_calm()?;
        if target.role == "primary" && picture.survey.autopilot().is_none() {
            roll.fail_back(&picture, &new_id)?;
            picture = roll.await_calm()?;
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

    /// Waits until the cluster can spare a node, and fails it over if it is a primary. `None`: it
    /// has left, or is drained and would come back as a new member.
    fn release(&mut self, id: &String, place: &str) -> Result<Option<(Target, Picture)>, Error> {
        let mut failovers = 0;
        loop {
            let (heir, picture) = self.cluster.until(|picture| {
                check_whole(picture, &self.replaced)?;
                let Some(node) = picture.node(id) else { return Ok(None) };
                Ok(check_spare(picture, node, When::Now)?.cloned())
            })?;
            let Some(node) = picture.node(id) else { return Ok(None) };
            if picture.survey.autopilot().is_some_and(|report| report.drained.contains(id)) {
                return Ok(None);
            }
            let Some(heir) = heir else {
                let role = match node.replica_of {
                    _ if failovers > 0 => "primary",
                    Some(_) => "replica",
                    None if node.is_arbiter() => "arbiter",
                    None => "spare",
                };
                let port = picture.details[id].port;
                let target = Target { host: node.host.clone(), port, id: id.clone(), role };
                return Ok(Some((target, picture)));
            };
            if failovers == FAILOVERS_MAX {
                return Err(Error::Failover(place.to_owned()));
            }
            self.promote(&picture, &heir)?;
            failovers += 1;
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
    let newcomer = || now.survey.nodes.iter().find(|node| !before.is_member(&node.id));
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
