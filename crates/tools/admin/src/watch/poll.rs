//! Polls all nodes of a cluster at once.
//!
//! Which nodes there are is learned from the nodes themselves, so it does not matter which of them
//! die. They are known by their ids, since one node may have several addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Instant;

use tessera_client::cluster::{Connector, Link, LinkError};
use tessera_slot::Slot;

use crate::size::slot_times;
use crate::survey::{self, NodeStatus};
use crate::view::{SeenNode, myself};
use crate::{Query, Refusal, migration, names};

/// The number of slots per node whose load is sampled. The busiest so far are chosen.
const BUSIEST: usize = 500;

/// Slots that a node gives away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Moving {
    /// Such as `0-99`.
    pub(super) slots: String,
    /// The id of the node that gets them.
    pub(super) to: String,
    /// How far it is.
    pub(super) state: String,
}

/// A node's reply to one poll.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Its report about itself.
    pub status: NodeStatus,
    /// The cluster, as it sees it.
    pub seen: Vec<SeenNode>,
    pub(super) moving: Vec<Moving>,
    /// Microseconds of processor time that the commands on its slots have taken; `None`: it does
    /// not measure that.
    pub(super) times: Option<Vec<(Slot, u64)>>,
}

impl Report {
    /// Asks a node about itself, its cluster and the slots that it gives away.
    pub fn ask<Q: Query>(session: &mut Q, host: &str, port: u16) -> Result<Report, Q::Error> {
        let (status, seen) = survey::ask(session, host, port)?;
        let moving = if status.replica_of.is_none() { moving(session, &seen)? } else { Vec::new() };
        Ok(Report { status, seen, moving, times: None })
    }
}

/// A node's address, and what it has said or why it has not.
#[derive(Debug)]
pub struct Outcome<E> {
    /// Its node id, if that is known.
    pub id: Option<String>,
    /// Its address as `host:port`.
    pub place: String,
    /// Its reply, or why there is none.
    pub reply: Result<Report, E>,
}

/// All nodes at one moment.
#[derive(Debug)]
pub struct Look<E> {
    /// When they were asked.
    pub at: Instant,
    /// One for each known node.
    pub outcomes: Vec<Outcome<E>>,
}

struct Known {
    id: Option<String>,
    host: String,
    port: u16,
    session: Option<Link>,
    is_reachable: bool,
}

/// The known nodes of a cluster, with a connection to each that replies.
pub struct Poller {
    known: Vec<Known>,
    /// `hostname:port` by id, as of the last reply.
    names: BTreeMap<String, String>,
}

impl Poller {
    /// Begins with the addresses of some nodes.
    pub fn new(seeds: &[std::net::SocketAddr]) -> Poller {
        let known = seeds.iter().map(|seed| Known::at(None, seed.ip().to_string(), seed.port()));
        Poller { known: known.collect(), names: BTreeMap::new() }
    }

    /// Asks all nodes. The connector must have a timeout.
    pub fn look(&mut self, connector: &Connector) -> Look<LinkError> {
        let mut outcomes: Vec<Outcome<LinkError>> = thread::scope(|scope| {
            let ask = |node| scope.spawn(move || Known::ask(node, connector));
            let asked: Vec<_> = self.known.iter_mut().map(ask).collect();
            let outcome = |thread: thread::ScopedJoinHandle<'_, Outcome<LinkError>>| {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            asked.into_iter().map(outcome).collect()
        });
        self.identify(&mut outcomes);
        let replies = outcomes.iter().filter_map(|outcome| outcome.reply.as_ref().ok());
        // A node that was made to leave knows only itself.
        if let Some(widest) = replies.max_by_key(|reply| reply.seen.len()) {
            self.learn(&widest.seen, &widest.status.host);
        }
        Look { at: Instant::now(), outcomes }
    }

    /// Replaces the places in a look by the host names that the nodes announce.
    pub fn use_host_names(&self, look: &mut Look<LinkError>) {
        for outcome in &mut look.outcomes {
            let Some(name) = outcome.id.as_ref().and_then(|id| self.names.get(id)) else {
                continue;
            };
            outcome.place.clone_from(name);
            if let Ok(report) = &mut outcome.reply {
                report.status.place.clone_from(name);
            }
        }
    }

    /// Notes who has replied. Another node at a member's address does not count, unless no member
    /// replies: then the cluster may have been created again.
    fn identify(&mut self, outcomes: &mut [Outcome<LinkError>]) {
        let is_itself = |outcome: &Outcome<LinkError>| {
            outcome.reply.as_ref().is_ok_and(|reply| outcome.id.as_ref() == Some(&reply.status.id))
        };
        let has_member = outcomes.iter().any(is_itself);
        for (known, outcome) in self.known.iter_mut().zip(outcomes) {
            if has_member && outcome.reply.is_ok() && !is_itself(outcome) {
                let refusal = Refusal::new(outcome.place.clone(), b"another node has this address");
                outcome.reply = Err(refusal.into());
            }
            known.is_reachable = outcome.reply.is_ok();
            match &outcome.reply {
                Ok(reply) => known.id = Some(reply.status.id.clone()),
                Err(_) => known.session = None,
            }
            outcome.id.clone_from(&known.id);
        }
    }

    /// Takes in who the members are. `host`: that of the node which says so.
    fn learn(&mut self, seen: &[SeenNode], host: &str) {
        let places: Vec<String> =
            seen.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
        let nodes = seen.iter().zip(&places);
        self.names = names::by_id(nodes.map(|(it, place)| (&*it.id, &*it.hostname, &**place)));
        let members: BTreeSet<&String> = seen.iter().map(|node| &node.id).collect();
        self.known.retain(|node| node.id.as_ref().is_some_and(|id| members.contains(id)));
        for node in seen.iter().filter(|node| node.is_listening_member()) {
            let host = node.host_or(host);
            match self.known.iter_mut().find(|known| known.id.as_ref() == Some(&node.id)) {
                // It may be somewhere else by now.
                Some(known) if !known.is_reachable => {
                    (known.host, known.port) = (host.to_owned(), node.port);
                }
                Some(_) => {}
                None => {
                    self.known.push(Known::at(Some(node.id.clone()), host.to_owned(), node.port));
                }
            }
        }
    }
}

impl Known {
    fn at(id: Option<String>, host: String, port: u16) -> Known {
        Known { id, host, port, session: None, is_reachable: false }
    }

    fn ask(&mut self, connector: &Connector) -> Outcome<LinkError> {
        let reply = self.try_ask(connector);
        Outcome { id: self.id.clone(), place: format!("{}:{}", self.host, self.port), reply }
    }

    fn try_ask(&mut self, connector: &Connector) -> Result<Report, LinkError> {
        let session = match &mut self.session {
            Some(session) => session,
            none => none.insert(connector.open(&self.host, self.port)?),
        };
        let mut report = Report::ask(session, &self.host, self.port)?;
        if report.status.replica_of.is_none() {
            report.times = slot_times(session, BUSIEST)?;
        }
        Ok(report)
    }
}

/// The slots that a primary is exporting, either whole or key by key.
fn moving<Q: Query>(session: &mut Q, seen: &[SeenNode]) -> Result<Vec<Moving>, Q::Error> {
    let mut all = Vec::new();
    for export in migration::exports(session)?.unwrap_or_default() {
        if !export.is_active() {
            continue;
        }
        let percent = migration::percent(session, &export.name)?;
        let percent = percent.map_or(String::new(), |percent| format!(", {percent} % of the keys"));
        let ranges: Vec<String> = export.slots.ranges().map(|range| range.to_string()).collect();
        let state = format!("{}{percent}", export.state);
        all.push(Moving { slots: ranges.join(", "), to: export.target, state });
    }
    for (slot, to) in myself(seen).map(|own| own.migrating.as_slice()).unwrap_or_default() {
        let slots = slot.to_string();
        let left = session.ask(&["CLUSTER", "COUNTKEYSINSLOT", &slots])?.integer().unwrap_or(0);
        all.push(Moving { slots, to: to.clone(), state: format!("{left} keys left") });
    }
    Ok(all)
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Which replies count, when these nodes reply at the addresses of `a` and `b`.
    fn counted(replying: [&str; 2]) -> Vec<bool> {
        let mut poller = Poller::new(&[]);
        let mut outcomes = Vec::new();
        for (expected, found) in ["a", "b"].into_iter().zip(replying) {
            let id = Some(expected.to_owned());
            poller.known.push(Known::at(id.clone(), expected.to_owned(), 7000));
            let status = NodeStatus { id: found.to_owned(), ..NodeStatus::default() };
            let reply = Ok(Report { status, ..Report::default() });
            outcomes.push(Outcome { id, place: String::new(), reply });
        }
        poller.identify(&mut outcomes);
        outcomes.iter().map(|outcome| outcome.reply.is_ok()).collect()
    }

    #[test]
    fn a_stranger_counts_only_when_no_member_replies() {
        assert_eq!(counted(["a", "b"]), [true, true]);
        assert_eq!(counted(["a", "x"]), [true, false]);
        assert_eq!(counted(["x", "y"]), [true, true]);
    }
}
