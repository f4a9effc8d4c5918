//! Asks autopilot to empty a node, and follows its work. The request outlives the caller.

use std::net::ToSocketAddrs as _;
use std::time::{Duration, Instant};

use super::roster::Picture;
use super::{Error, Maintenance, Reason, Step};
use crate::autopilot::{Autopilot, State};

/// A request can get lost with a leader, so it is repeated until it is committed.
const REPEAT_EVERY: Duration = Duration::from_secs(2);

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct Member {
    id: String,
    /// Its address as `host:port`.
    pub place: String,
}

/// Waits until a draining member may be stopped.
pub fn await_drained(cluster: &mut Maintenance<'_>, member: &Member) -> Result<(), Error> {
    let Member { id, place } = member;
    cluster.report(Step::Draining(place.clone()));
    cluster.until(|picture| check(picture, id, |report| report.drained.contains(id))).map(drop)
}

/// Commits whether the member with this address or id prefix drains.
pub fn set_draining(
    cluster: &mut Maintenance<'_>,
    name: &str,
    drains: bool,
) -> Result<Member, Error> {
    let begun = Instant::now();
    let mut picture = cluster.roster.look();
    let (id, place) = find(&picture, name)?;
    let words = ["CLUSTER", "AUTOPILOT", if drains { "DRAIN" } else { "UNDRAIN" }, &id];
    let is_committed = |report: &Autopilot| {
        drains == (report.draining.contains(&id) || report.drained.contains(&id))
    };
    loop {
        let mut nodes = picture.survey.nodes.iter();
        let node =
            nodes.find(|it| it.autopilot.as_ref().is_some_and(|it| it.state != State::Forming));
        let Some(node) = node else {
            return Err(match picture.absent.pop_first() {
                Some((_, why)) if picture.survey.nodes.is_empty() => Error::Timeout(why),
                _ => Error::NoAutopilot,
            });
        };
        cluster.roster.call(&picture, node, &words)?;
        let sent = Instant::now();
        let (outcome, last) = cluster.until(|picture| match check(picture, &id, is_committed) {
            Err(why) if sent.elapsed() < REPEAT_EVERY => Err(why),
            outcome => Ok(outcome),
        })?;
        match outcome {
            Ok(()) => return Ok(Member { id, place }),
            Err(why) if begun.elapsed() > cluster.timeout => {
                return Err(Error::Timeout(why));
            }
            Err(_) => picture = last,
        }
    }
}

/// Checks autopilot's report about a member. A dead one is forgotten as soon as it is drained.
fn check(picture: &Picture, id: &str, holds: impl Fn(&Autopilot) -> bool) -> Result<(), Reason> {
    match picture.survey.autopilot() {
        Some(report) if holds(report) || !picture.is_member(id) => Ok(()),
        report => Err(Reason::of_autopilot(report)),
    }
}

/// The id and the address of the only member that matches a name.
fn find(picture: &Picture, name: &str) -> Result<(String, String), Error> {
    let resolved = name.to_socket_addrs().into_iter().flatten();
    let mut places: Vec<String> = resolved.map(|it| format!("{}:{}", it.ip(), it.port())).collect();
    places.push(name.to_owned());
    let prefix = name.to_ascii_lowercase();
    let mut matching = picture.members().filter(|(id, place)| {
        places.contains(place) || (!prefix.is_empty() && id.starts_with(&prefix))
    });
    match (matching.next(), matching.next()) {
        (Some((id, place)), None) => Ok((id.clone(), place.clone())),
        (Some(_), Some(_)) => Err(Error::AmbiguousNode(name.to_owned())),
        (None, _) => Err(Error::UnknownNode(name.to_owned())),
    }
}
