//! Gives a cluster a shape on a list of nodes, and drains all others.
//!
//! The request describes the whole result, so it also repairs what an earlier run has left behind.

use std::collections::BTreeSet;
use std::time::Duration;

use super::roster::{Picture, Roster};
use super::{Error, Maintenance, Reason, Step};
use crate::autopilot::{Autopilot, State};
use crate::survey::NodeStatus;

/// A withdrawal takes several commits, and a short timeout must not leave it half done.
const WITHDRAWAL_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// The values of `cluster-shards` and `cluster-replicas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The number of shards.
    pub shards: u16,
    /// The replicas of each shard.
    pub replicas: u8,
}

impl Shape {
    fn of(report: &Autopilot) -> Option<Shape> {
        let shards = u16::try_from(report.shards).ok().filter(|shards| *shards > 0)?;
        Some(Shape { shards, replicas: u8::try_from(report.replicas).ok()? })
    }

    fn nodes(self) -> usize {
        usize::from(self.shards) * (1 + usize::from(self.replicas))
    }
}

/// Sets the shape, and returns when every member that `staying` does not name may be stopped.
/// After a failure or an interruption, it restores the earlier shape and drains.
pub fn resize(
    cluster: &mut Maintenance<'_>,
    shape: Shape,
    staying: &[String],
) -> Result<(), Error> {
    let nodes = cluster.roster.look().survey.nodes;
    if !nodes.is_empty() && nodes.iter().all(|node| node.autopilot.is_none()) {
        return Err(Error::NoAutopilot);
    }
    let ((old_shape, old), picture) = cluster.until(|picture| {
        let (_, report, shape) = leader(picture)?;
        Ok((shape, report.clone()))
    })?;
    let leaving = find_leaving(&picture, staying);
    let found = picture.survey.nodes.iter().filter(|node| !leaving.contains(&node.id)).count();
    // With fewer than three nodes, one of them would be the only voter.
    let needed = shape.nodes().max(staying.len().min(3));
    let is_in_use = |id: &String| picture.node(id).is_some() && !old.drained.contains(id);
    if found < needed && leaving.iter().any(is_in_use) {
        return Err(Error::TooFewNodes { found, needed });
    }
    for (id, _) in picture.members().filter(|(id, _)| leaving.contains(*id)) {
        cluster.report(Step::Draining(picture.survey.place_of(id).to_owned()));
    }

    let mut request = Request::new(shape);
    let outcome = cluster.drive(|roster, picture| {
        let leaving = find_leaving(picture, staying);
        request.commit(roster, picture, &leaving)?;
        check_drained(picture, &leaving)
    });
    let Err(error) = outcome else { return Ok(()) };

    cluster.is_interruptible = false;
    cluster.timeout = cluster.timeout.max(WITHDRAWAL_TIMEOUT_MIN);
    let mut request = Request::new(old_shape);
    let draining = BTreeSet::from_iter(old.draining);
    Err(match cluster.drive(|roster, picture| request.commit(roster, picture, &draining)) {
        Ok(_) => Error::Reverted(Box::new(error)),
        Err(second) => Error::NotReverted(Box::new(error), Box::new(second)),
    })
}

/// Autopilot's leader, with its report and the shape that it wants.
fn leader(picture: &Picture) -> Result<(&NodeStatus, &Autopilot, Shape), Reason> {
    let report = picture.survey.autopilot();
    let formed = report.filter(|report| report.state != State::Forming);
    let found = formed.and_then(|it| Some((picture.node(&it.leader)?, it, Shape::of(it)?)));
    found.ok_or_else(|| Reason::of_autopilot(report))
}

/// The ids of the members that no name matches. Host names are compared and not resolved, because
/// a stale DNS record may point to another member.
fn find_leaving(picture: &Picture, staying: &[String]) -> BTreeSet<String> {
    let is_named = |name: &str| staying.iter().any(|it| it.eq_ignore_ascii_case(name));
    let stays = |id: &str, place: &str| {
        let hostname = picture.hostname(id);
        let label = hostname.and_then(|name| name.split('.').next());
        [id, place, picture.survey.place_of(id)]
            .into_iter()
            .chain(hostname)
            .chain(label)
            .any(is_named)
    };
    picture.members().filter(|(id, place)| !stays(id, place)).map(|it| it.0.clone()).collect()
}

fn check_drained(picture: &Picture, leaving: &BTreeSet<String>) -> Result<(), Reason> {
    let (_, report, _) = leader(picture)?;
    // The report can be a second old, so a node that replies must agree with it.
    let is_empty = |node: &NodeStatus| node.replica_of.is_none() && node.slots.is_empty();
    let is_drained = |id| report.drained.contains(id) && picture.node(id).is_none_or(is_empty);
    if leaving.iter().all(is_drained) { Ok(()) } else { Err(Reason::of_autopilot(Some(report))) }
}

/// A shape that the cluster is asked to take.
struct Request {
    shape: Shape,
    /// The shared setting is written at least once, since the nodes' files may disagree.
    is_shared: bool,
}

impl Request {
    fn new(shape: Shape) -> Request {
        Request { shape, is_shared: false }
    }

    /// Succeeds if the cluster wants the shape and drains exactly these members. Otherwise it sends
    /// one command, because concurrent changes of the drains conflict.
    fn commit(
        &mut self,
        roster: &mut Roster,
        picture: &Picture,
        draining: &BTreeSet<String>,
    ) -> Result<(), Reason> {
        let (node, report, shape) = leader(picture)?;
        let mut send = |words: &[&str]| {
            let outcome = roster.call(picture, node, words);
            outcome.map_err(|error| Reason::Silent(node.place.clone(), error.to_string()))
        };
        let Shape { shards, replicas } = self.shape;
        // `min-sync-replicas` can raise the reported number of replicas.
        let has_shape = self.is_shared && shape.shards == shards && shape.replicas >= replicas;
        let ids = || picture.members().map(|(id, _)| id);
        let missing = ids().find(|id| draining.contains(*id) && !report.draining.contains(id));
        let surplus = ids().find(|id| !draining.contains(*id) && report.draining.contains(id));
        // Drains begin first, so that autopilot dissolves the shards that lose most nodes. They end
        // last, so that it does not use the returning nodes for the old shape.
        if let Some(id) = missing {
            send(&["CLUSTER", "AUTOPILOT", "DRAIN", id])?;
        } else if !has_shape {
            let line =
                format!("CONFIG SHARED SET cluster-shards {shards} cluster-replicas {replicas}");
            send(&Vec::from_iter(line.split(' ')))?;
            self.is_shared = true;
        } else if let Some(id) = surplus {
            send(&["CLUSTER", "AUTOPILOT", "UNDRAIN", id])?;
        } else {
            return Ok(());
        }
        Err(Reason::of_autopilot(Some(report)))
    }
}
