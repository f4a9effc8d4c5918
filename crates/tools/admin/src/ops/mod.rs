//! The operations on a cluster, which the command line and the dashboard share.
//!
//! Each takes a [`Context`], reports [`Event`]s to its [`Operator`], and fails with an [`Error`].
//! A [`nodes::LiveCluster`] holds the connections to the nodes. `moving.rs` and `whole.rs` move
//! slots for all operations. Scripts look for the texts of steps and findings, so they are
//! redis-cli's.

pub mod backup;
pub mod check;
mod collapse;
pub mod create;
mod downgrade;
mod error;
mod evictions;
mod finding;
mod fix;
mod logins;
pub mod maintain;
mod manifest;
pub mod members;
mod moving;
pub mod nodes;
mod options;
mod owners;
pub mod plan;
mod progress;
pub mod rebalance;
pub mod recover;
mod released;
mod replicas;
pub mod reshard;
pub mod restore;
mod saved_settings;
mod series;
pub mod settings;
#[cfg(test)]
mod tests;
mod unreachable;
mod values;
pub mod verify;
mod voters;
mod whole;

use std::time::Duration;
use std::{fmt, io};

use tessera_client::cluster::Connector;

pub use error::{Error, Obstacle};
pub use finding::{Finding, Gap, Risk};
pub use manifest::Manifest;
pub use options::{Options, Share};
pub use progress::{Phase, Progress};
pub use saved_settings::SavedSettings;

/// How long a node may take to reply, for those who want to know what is wrong.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's host and port.
pub type Place = (String, u16);

/// The person or program that runs an operation.
pub trait Operator {
    /// Receives an event. Progress can come thousands of times a second.
    fn report(&self, event: Event<'_>);

    /// Whether the operation may proceed.
    fn confirm(&self, question: Question) -> io::Result<bool>;

    /// Whether the operation is to end at its next safe point. Once true, it must stay true.
    fn is_stop_wanted(&self) -> bool;

    /// Is called before work that should end at a safe point, rather than with the process.
    fn defer_stops(&self) -> io::Result<()> {
        Ok(())
    }

    /// The same for work that must also clean up when a service manager terminates it.
    fn defer_termination(&self) -> io::Result<()> {
        self.defer_stops()
    }
}

/// A step that needs consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Carry out a plan.
    Apply,
    /// Remove the nodes that do not reply, although they are the majority.
    GiveUpNodes,
    /// Assign unowned slots of which no node has keys.
    CoverEmpty,
    /// Assign unowned slots to the only node with their keys.
    CoverWithHolder,
    /// Assign unowned slots, and move their keys to the new owner.
    CoverByMerging,
}

/// News from a running operation. It displays as its part of a plain transcript, if it has one.
#[derive(Debug)]
pub enum Event<'a> {
    /// A step begins.
    Step(&'a str),
    /// A step has succeeded.
    Ok(&'a str),
    /// A step takes an unusual course.
    Notice(&'a str),
    /// Details of a step, with their own line breaks.
    Detail(&'a str),
    /// A remark about a connection, which is no part of the result.
    Aside(&'a str),
    /// The cluster has a problem.
    Found(Finding),
    /// The operation may do harm, or has done it.
    Risk(Risk),
    /// More slots or bytes are done.
    Progress(Progress),
    /// The number of keys that have just moved.
    KeysMoved(usize),
    /// The number of slots that have just moved.
    SlotsMoved(usize),
    /// The nodes have disagreed for another second.
    Waiting,
    /// A primary has so many slots more than its share.
    Surplus(&'a str, i64),
    /// A rolling restart or a drain has advanced.
    Maintenance(maintain::Step),
    /// A recovery may lose these things.
    Losses(&'a [String]),
    /// A backup writes the list of nodes to this file.
    SavingNodes(&'a str),
    /// A backup is complete in this folder, and has held writes for so long.
    Saved(&'a Manifest, &'a str, Duration),
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Step(text) => write!(out, ">>> {text}"),
            Event::Ok(text) => write!(out, "[OK] {text}"),
            Event::Notice(text) => write!(out, "*** {text}"),
            Event::Detail(text) | Event::Aside(text) => out.write_str(text),
            Event::Maintenance(step) => write!(out, "{step}"),
            Event::Found(finding) => write!(out, "{finding}"),
            Event::Risk(risk) => write!(out, "[WARNING] {risk}"),
            Event::SavingNodes(path) => write!(out, "Saving cluster configuration to: {path}"),
            _ => Ok(()),
        }
    }
}

/// Everything that an operation needs from its caller.
#[derive(Clone)]
pub struct Context<'a> {
    /// How to connect to the nodes.
    pub connector: Connector,
    /// The options of the operation.
    pub options: &'a Options,
    /// Gets the events and the questions.
    pub operator: &'a dyn Operator,
    /// The operation reports nodes that do not reply itself.
    pub expects_faults: bool,
    /// It also asks the nodes that the first one does not reach, since they may run.
    pub asks_failed_nodes: bool,
}

impl<'a> Context<'a> {
    /// A context for a cluster whose nodes should all reply.
    pub fn new(connector: Connector, options: &'a Options, operator: &'a dyn Operator) -> Self {
        Context { connector, options, operator, expects_faults: false, asks_failed_nodes: false }
    }

    /// A copy in which nodes that do not reply soon count as gone.
    pub fn expecting_faults(&self) -> Context<'a> {
        let connector = self.connector.with_timeout(REPLY_TIMEOUT);
        Context { connector, expects_faults: true, ..*self }
    }

    /// The word for a primary.
    pub fn primary(&self) -> &'static str {
        if self.connector.product == "Redis" { "master" } else { "primary" }
    }

    /// The same for several.
    pub fn primaries(&self) -> &'static str {
        if self.connector.product == "Redis" { "masters" } else { "primaries" }
    }

    /// The word for a replica.
    pub fn replica(&self) -> &'static str {
        if self.connector.product == "Redis" { "slave" } else { "replica" }
    }

    fn check_stop(&self) -> Result<(), Error> {
        if self.operator.is_stop_wanted() { Err(Error::Stopped) } else { Ok(()) }
    }

    fn report(&self, event: Event<'_>) {
        self.operator.report(event);
    }

    fn step(&self, text: &str) {
        self.report(Event::Step(text));
    }

    fn ok(&self, text: &str) {
        self.report(Event::Ok(text));
    }

    fn warn(&self, text: &str) {
        self.report(Event::Notice(text));
    }

    fn aside(&self, text: &str) {
        self.report(Event::Aside(text));
    }

    fn detail(&self, text: impl AsRef<str>) {
        self.report(Event::Detail(text.as_ref()));
    }

    fn found(&self, finding: Finding) {
        self.report(Event::Found(finding));
    }

    fn risk(&self, risk: Risk) {
        self.report(Event::Risk(risk));
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
