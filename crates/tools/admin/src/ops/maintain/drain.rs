//! Asks autopilot to empty a node, and follows its work. The request outlives the caller.

use std::collections::BTreeSet;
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
    /// Its host name or address, and its port.
    pub place: String,
}

/// Waits until a draining member may be stopped.
pub fn await_drained(cluster: &mut Maintenance<'_>, member: &Member) -> Result<(), Error> {
    let Member { id, place } = member;
    cluster.report(Step::Draining(place.clone()));
    cluster.until(|picture| check(picture, id, |report| report.drained.contains(id))).map(drop)
}

/// Commits whether the members drain that have this host, address or id prefix.
pub fn set_draining(
    cluster: &mut Maintenance<'_>,
    name: &str,
    drains: bool,
) -> Result<Vec<Member>, Error> {
    let mut picture = cluster.roster.look();
    let members = find(&picture, name)?;
    if drains && members.len() > 1 && members.len() == picture.members().count() {
        return Err(Error::OnlyHost(name.to_owned()));
    }
    for member in &members {
        picture = commit(cluster, picture, &member.id, drains)?;
    }
    Ok(members)
}

/// Returns the picture that shows the change.
fn commit(
    cluster: &mut Maintenance<'_>,
    mut picture: Picture,
    id: &str,
    drains: bool,
) -> Result<Picture, Error> {
    let begun = Instant::now();
    let words = ["CLUSTER", "AUTOPILOT", if drains { "DRAIN" } else { "UNDRAIN" }, id];
    let is_committed = |report: &Autopilot| {
        drains == report.draining.iter().chain(&report.drained).any(|other| other == id)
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
        match cluster.roster.call(&picture, node, &words) {
            // A dead member may have been forgotten since the look.
            Err(error) if error.to_string().contains("ERR Unknown node") => {}
            outcome => outcome?,
        }
        let sent = Instant::now();
        let (outcome, last) = cluster.until(|picture| match check(picture, id, is_committed) {
            Err(why) if sent.elapsed() < REPEAT_EVERY => Err(why),
            outcome => Ok(outcome),
        })?;
        match outcome {
            Ok(()) => return Ok(last),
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

fn ip_of(place: &str) -> Option<&str> {
    place.rsplit_once(':').map(|(ip, _)| ip).filter(|ip| !ip.is_empty())
}

/// All members on the host of this name, or else the only one with this address or id prefix.
fn find(picture: &Picture, name: &str) -> Result<Vec<Member>, Error> {
    let member = |(id, _): (&String, String)| Member {
        id: id.clone(),
        place: picture.survey.place_of(id).to_owned(),
    };
    // The announced name works even when a dead host has left the DNS.
    let on_host = picture.members().filter(|(id, place)| {
        ip_of(place)
            .into_iter()
            .chain(picture.hostname(id))
            .any(|host| host.eq_ignore_ascii_case(name))
    });
    let on_host: Vec<(&String, String)> = on_host.collect();
    let ips: BTreeSet<&str> = on_host.iter().filter_map(|(_, place)| ip_of(place)).collect();
    if ips.len() > 1 {
        return Err(Error::AmbiguousHost(name.to_owned(), Vec::from_iter(ips).join(", ")));
    }
    if !on_host.is_empty() {
        return Ok(on_host.into_iter().map(member).collect());
    }
    let is_shown = |id: &String| picture.survey.place_of(id).eq_ignore_ascii_case(name);
    let shown: Vec<Member> = picture.members().filter(|(id, _)| is_shown(id)).map(member).collect();
    if shown.len() == 1 {
        return Ok(shown);
    }
    let resolved = name.to_socket_addrs().into_iter().flatten();
    let mut places: Vec<String> = resolved.map(|it| format!("{}:{}", it.ip(), it.port())).collect();
    places.push(name.to_owned());
    let prefix = name.to_ascii_lowercase();
    let mut matching = picture.members().filter(|(id, place)| {
        places.contains(place) || (!prefix.is_empty() && id.starts_with(&prefix))
    });
    match (matching.next(), matching.next()) {
        (Some(only), None) => Ok(vec![member(only)]),
        (Some(_), Some(_)) => Err(Error::AmbiguousNode(name.to_owned())),
        (None, _) => Err(Error::UnknownNode(name.to_owned())),
    }
}
