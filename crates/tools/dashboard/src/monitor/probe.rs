//! The thread that asks one node.
//!
//! Each tick costs the node one CLUSTER INFO, and each second INFO. CLUSTER NODES grows with the
//! cluster, so it is asked only if CLUSTER INFO has changed or the observer wants it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tessera_admin::autopilot::Autopilot;
use tessera_admin::checkup::Checkup;
use tessera_admin::transfer;
use tessera_admin::usage::NodeUsage;
use tessera_admin::view::SeenNode;
use tessera_admin::voting::Voting;
use tessera_admin::watch::Report;
use tessera_admin::{Query, survey};
use tessera_client::{Reply, info_field};

use super::figures::Figures;
use super::{SAMPLE_EVERY, SECOND, Shared};
use crate::failure::{Code, Failure};
use crate::link::{Credentials, Link, Place};

/// The fields of CLUSTER INFO that change with a node's role or with the cluster's health.
const SIGNS: [&str; 6] = [
    "cluster_state",
    "cluster_known_nodes",
    "cluster_size",
    "cluster_slots_ok",
    "cluster_slots_fail",
    "cluster_my_epoch",
];

/// The ticks between two checks of the settings that only the doctor needs.
const EXAMINE_EVERY: u64 = 10 * SECOND;

/// The ticks between two logins at a node that does not know the user. Each is in its ACL log.
const LOGIN_RETRY: u64 = 30 * SECOND;

/// Whether a node describes a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Deployment {
    #[default]
    Cluster,
    Standalone,
    /// The user may not ask.
    Hidden,
}

/// A node's latest replies.
#[derive(Clone, Default)]
pub(super) struct Reading {
    /// Its `seen` is empty, so that a copy is cheap.
    pub(super) report: Report,
    pub(super) seen: Arc<Vec<SeenNode>>,
    /// The tick at which `seen` was read.
    pub(super) seen_at: u64,
    /// The [`layout_of`] `seen`.
    pub(super) layout: u64,
    pub(super) deployment: Deployment,
    /// Whether its `cluster_state` is `fail`.
    pub(super) says_down: bool,
    pub(super) figures: Figures,
    /// The first command that the user may not run.
    pub(super) denied: Option<Failure>,
}

/// A hash of the members, their primaries and their slots.
pub(crate) fn layout_of(seen: &[SeenNode]) -> u64 {
    let hash = |node: &SeenNode| {
        let mut hasher = DefaultHasher::new();
        (&node.id, &node.primary, &node.ranges).hash(&mut hasher);
        hasher.finish()
    };
    seen.iter().filter(|node| !node.handshake).map(hash).fold(0, u64::wrapping_add)
}

/// The state that a probe shares with the observer.
#[derive(Default)]
struct Mailbox {
    latest: Mutex<Option<Result<Reading, Failure>>>,
    wants_nodes: AtomicBool,
}

/// The observer's end of a probe. The thread ends when it is dropped.
pub(super) struct Probe {
    pub(super) place: Place,
    /// The tick at which it was started.
    pub(super) begun: u64,
    mailbox: Arc<Mailbox>,
}

impl Probe {
    pub(super) fn start(shared: Arc<Shared>, place: Place) -> std::io::Result<Probe> {
        let probe = Probe { place: place.clone(), begun: shared.tick(), mailbox: Arc::default() };
        let mailbox = Arc::clone(&probe.mailbox);
        let worker = Worker { shared, place, mailbox, was_accepted: false, visit: None };
        std::thread::Builder::new().name("probe".to_owned()).spawn(move || worker.run())?;
        Ok(probe)
    }

    /// `None`: the first attempt has not ended.
    pub(super) fn latest(&self) -> Option<Result<Reading, Failure>> {
        self.mailbox.latest.lock().clone()
    }

    /// Has the node asked for CLUSTER NODES at the next probe.
    pub(super) fn want_nodes(&self) {
        self.mailbox.wants_nodes.store(true, Relaxed);
    }
}

struct Worker {
    shared: Arc<Shared>,
    place: Place,
    mailbox: Arc<Mailbox>,
    was_accepted: bool,
    visit: Option<Visit>,
}

impl Worker {
    fn run(mut self) {
        let (mut tick, mut next, mut earliest) = (self.shared.tick(), 0, 0);
        while Arc::strong_count(&self.mailbox) > 1 {
            if tick >= earliest && (tick >= next || self.shared.is_watched(tick)) {
                next = (tick / SAMPLE_EVERY + 1) * SAMPLE_EVERY;
                let outcome = self.probe(tick);
                if outcome.as_ref().is_err_and(|failure| failure.code == Code::Login) {
                    // The first password on any node ends the visits without a login.
                    let is_anonymous = self.shared.credentials == Credentials::anonymous();
                    self.shared.has_ended.fetch_or(self.was_accepted && is_anonymous, Relaxed);
                    earliest = tick + LOGIN_RETRY;
                }
                *self.mailbox.latest.lock() = Some(outcome);
            }
            let Some(now) = self.shared.await_tick(Duration::ZERO) else { return };
            tick = now;
        }
    }

    fn probe(&mut self, tick: u64) -> Result<Reading, Failure> {
        // A node that has only closed the connection is not down.
        let open = self.visit.take().and_then(|mut old| (!old.link.is_closed()).then_some(old));
        let mut visit = match open {
            Some(visit) => visit,
            None => Visit::new(self.shared.gateway.open(&self.place, &self.shared.credentials)?),
        };
        self.was_accepted = true;
        visit.probe(&self.shared, tick, self.mailbox.wants_nodes.swap(false, Relaxed))?;
        Ok(self.visit.insert(visit).reading.clone())
    }
}

/// One connection, with what was read on it.
struct Visit {
    link: Link,
    reading: Reading,
    signs: [Option<String>; SIGNS.len()],
    last_tick: Option<u64>,
}

impl Visit {
    fn new(link: Link) -> Visit {
        Visit { link, reading: Reading::default(), signs: Default::default(), last_tick: None }
    }

    fn probe(&mut self, shared: &Shared, tick: u64, wants_nodes: bool) -> Result<(), Failure> {
        let last = self.last_tick.replace(tick);
        let is_due = |every: u64| last.is_none_or(|last| last / every != tick / every);
        let has_changed = self.read_signs()?;
        if is_due(EXAMINE_EVERY) {
            self.reading.denied = None;
        }
        if has_changed || wants_nodes || is_due(EXAMINE_EVERY * 6) {
            self.read_nodes(tick)?;
        }
        if is_due(SECOND) {
            // An open connection outlives a change of the password, so it logs in again.
            self.link.log_in(&shared.credentials)?;
            let info = self.ask(&["INFO"])?.text().unwrap_or_default();
            self.reading.report.status.refresh(&info);
            self.reading.figures.read_info(&info);
            if transfer::are_reported(&self.reading.report.status) {
                self.reading.report.status.transfers = transfer::ask(self)?;
            }
        }
        if is_due(SAMPLE_EVERY) {
            let info = self.ask(&["INFO", "commandstats"])?.text().unwrap_or_default();
            self.reading.figures.read_commands(&info, Instant::now());
            self.read_usage()?;
        }
        if is_due(EXAMINE_EVERY) {
            let is_primary = self.reading.report.status.replica_of.is_none();
            let refusal = if is_primary { survey::write_refusal(self)? } else { None };
            self.reading.report.status.refusal = refusal;
            self.reading.report.status.sync_settings = survey::sync_settings(self)?;
            // The page is complete without the right to list transactions.
            let denied = self.reading.denied.take();
            let status = self.reading.report.status.clone();
            self.reading.report.status.checkup = Checkup::ask(self, &status)?;
            self.reading.denied = denied;
        }
        Ok(())
    }

    /// Reads a primary's bytes and load. The page is complete without the right to do so.
    fn read_usage(&mut self) -> Result<(), Failure> {
        let status = &self.reading.report.status;
        let measures = !status.slots.is_empty() && status.version.starts_with("tessera");
        let denied = self.reading.denied.take();
        self.reading.report.status.usage =
            if measures { NodeUsage::ask(self, Some(1))? } else { None };
        self.reading.denied = denied;
        Ok(())
    }

    /// Gives whether the node's view of the cluster has changed.
    fn read_signs(&mut self) -> Result<bool, Failure> {
        let sent = Instant::now();
        let text = self.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
        self.reading.figures.round_trip = sent.elapsed().as_micros() as u64;
        self.reading.says_down = info_field(&text, "cluster_state") == Some("fail");
        self.reading.report.status.voting = Voting::read(&text);
        self.reading.report.status.autopilot = Autopilot::ask(self, &text)?;
        let signs = SIGNS.map(|name| info_field(&text, name).map(str::to_owned));
        Ok(std::mem::replace(&mut self.signs, signs) != self.signs)
    }

    fn read_nodes(&mut self, tick: u64) -> Result<(), Failure> {
        let Place { host, port } = self.link.place.clone();
        self.reading.deployment = Deployment::Cluster;
        let mut report = Report::ask(self, &host, port)?;
        let old = &mut self.reading.report.status;
        report.status.refusal = old.refusal.take().filter(|_| report.status.replica_of.is_none());
        report.status.sync_settings = old.sync_settings;
        report.status.usage = old.usage.take().filter(|_| !report.status.slots.is_empty());
        report.status.checkup = std::mem::take(&mut old.checkup);
        self.reading.layout = layout_of(&report.seen);
        self.reading.seen = Arc::new(std::mem::take(&mut report.seen));
        (self.reading.report, self.reading.seen_at) = (report, tick);
        Ok(())
    }

    /// A reply to CLUSTER NODES in which this node has all slots.
    fn alone(&mut self, deployment: Deployment) -> Reply {
        self.reading.deployment = deployment;
        let place = &self.link.place;
        Reply::Bulk(format!("{place} {place}@0 myself,master - 0 0 0 connected 0-16383").into())
    }
}

/// A command that the user may not run has an empty reply, and the rest goes on.
impl Query for Visit {
    type Error = Failure;

    fn ask(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        // A server that is no cluster would count an error at each tick.
        let is_in_vain = self.reading.deployment != Deployment::Cluster && words[0] == "CLUSTER";
        if is_in_vain {
            return Ok(Reply::Null);
        }
        let reply = self.link.ask(words)?;
        let Reply::Error(why) = &reply else { return Ok(reply) };
        let (failure, is_nodes) = (Failure::of_reply(why), words == ["CLUSTER", "NODES"]);
        if failure.code == Code::Forbidden {
            self.reading.denied.get_or_insert(failure);
            return Ok(if is_nodes { self.alone(Deployment::Hidden) } else { Reply::Null });
        }
        let is_standalone = is_nodes && failure.text.contains("cluster support disabled");
        Ok(if is_standalone { self.alone(Deployment::Standalone) } else { reply })
    }
}
