//! Planned work on a serving cluster: a rolling [`restart`], a [`resize`], and the drain of a node.
//!
//! Each looks at all members again and again (`roster.rs`), and waits for each condition as long
//! as there is progress (`patience.rs`). `spare.rs` decides whether the cluster can do without a
//! node.

mod drain;
mod patience;
mod resize;
mod restart;
mod roster;
mod spare;

use std::fmt;
use std::time::{Duration, Instant};

use tessera_client::cluster::LinkError;

use super::{Context, Event, Operator, Place};
use crate::autopilot::State;
pub use drain::{Member, await_drained, set_draining};
use patience::Patience;
pub use resize::{Shape, resize};
pub use restart::{Tally, Target, Unit, restart};
use roster::{Picture, Roster};
pub use spare::Reason;

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// A shorter wait is not reported.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// The progress of an operation. Nodes are given by their host names or addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A node is not restarted, because it is drained or has left the cluster.
    Skipped(String),
    /// A planned failover begins.
    FailingOver {
        /// The primary.
        from: String,
        /// The replica that takes over.
        to: String,
    },
    /// A node is back and in sync.
    Restarted(String),
    /// The drain of a node begins.
    Draining(String),
    /// The operation waits, or waits for something else than before.
    Waiting(Reason),
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Skipped(node) => write!(out, "*** Skipping {node}: it is drained or gone"),
            Step::FailingOver { from, to } => write!(out, ">>> Failing {from} over to {to}"),
            Step::Restarted(node) => write!(out, "    {node} is back and in sync"),
            Step::Draining(node) => write!(out, ">>> Draining {node}"),
            Step::Waiting(reason) => write!(out, "    {reason}"),
        }
    }
}

/// Why an operation has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The first node cannot be asked, or a node refuses a step.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// No wait would let the cluster spare a node.
    #[error("The cluster cannot spare {0}: {1}")]
    Indispensable(String, Reason),
    /// A wait has lasted too long.
    #[error("Gave up waiting: {0}")]
    Timeout(Reason),
    /// A primary has kept or regained its role.
    #[error("The planned failover of {0} has not succeeded")]
    Failover(String),
    /// The caller could not restart a node.
    #[error("The restart of {0} has failed: {1}")]
    Restart(String, std::io::Error),
    /// Only autopilot drains nodes.
    #[error("This cluster has no autopilot. `tessera cluster apply shrink` removes nodes")]
    NoAutopilot,
    /// No member has this host or address, or an id with this prefix.
    #[error("No member has the host, address or id {0}")]
    UnknownNode(String),
    /// A machine has taken the name of one that is still a member.
    #[error("Several hosts have the name {0}. Give one of their addresses: {1}")]
    AmbiguousHost(String, String),
    /// No node would be left.
    #[error("All members are on {0}. Name one by its port or id")]
    OnlyHost(String),
    /// Several ids have this prefix.
    #[error("Several members match {0}. Give the whole id")]
    AmbiguousNode(String),
    /// The members that are to stay cannot hold the shape.
    #[error("The shape needs {needed} nodes, and the list has {found} running member(s)")]
    TooFewNodes {
        /// The running members that would stay.
        found: usize,
        /// The nodes of all shards, or those for a majority.
        needed: usize,
    },
    /// A resize has failed, and was withdrawn.
    #[error("{0}\nThe earlier shape and drains are back in force. Remove no node.")]
    Reverted(Box<Error>),
    /// A resize has failed, and so has its withdrawal.
    #[error("{0}\nThe request may still be in force ({1}). Remove no node, and resize again.")]
    NotReverted(Box<Error>, Box<Error>),
    /// The caller wants the end.
    #[error("Interrupted")]
    Interrupted,
}

/// A cluster under maintenance.
pub struct Maintenance<'a> {
    roster: Roster,
    operator: &'a dyn Operator,
    /// How long a wait may last while no node loads, synchronizes or moves data.
    timeout: Duration,
    /// False while an interrupted operation is reverted.
    is_interruptible: bool,
}

impl<'a> Maintenance<'a> {
    /// Learns the members from one node, which may go away afterward.
    pub fn open(context: &Context<'a>, (host, port): &Place) -> Result<Maintenance<'a>, Error> {
        Ok(Maintenance {
            roster: Roster::open(&context.connector, host, *port)?,
            operator: context.operator,
            timeout: Duration::from_millis(context.options.timeout.try_into().unwrap_or(0)),
            is_interruptible: true,
        })
    }

    /// Waits until autopilot is idle with this number of shards.
    pub fn await_shards(&mut self, count: usize) -> Result<(), Error> {
        let outcome = self.until(|Picture { survey, .. }| match survey.autopilot() {
            Some(it) if it.state == State::Idle && survey.shards().len() == count => Ok(()),
            report => Err(Reason::of_autopilot(report)),
        });
        outcome.map(drop)
    }

    fn report(&self, step: Step) {
        self.operator.report(Event::Maintenance(step));
    }

    /// Looks at the cluster until `check` succeeds. Returns its value and the last look.
    fn until<T>(
        &mut self,
        mut check: impl FnMut(&Picture) -> Result<T, Reason>,
    ) -> Result<(T, Picture), Error> {
        self.drive(|_, picture| check(picture))
    }

    /// Like [`Self::until`], for a `check` that also sends commands.
    fn drive<T>(
        &mut self,
        mut check: impl FnMut(&mut Roster, &Picture) -> Result<T, Reason>,
    ) -> Result<(T, Picture), Error> {
        let begun = Instant::now();
        let mut patience = Patience::default();
        let mut reported = None;
        loop {
            let picture = self.roster.look();
            if self.is_interruptible && self.operator.is_stop_wanted() {
                return Err(Error::Interrupted);
            }
            let reason = match check(&mut self.roster, &picture) {
                Ok(value) => return Ok((value, picture)),
                Err(reason) => reason,
            };
            if patience.is_over(&picture, begun.elapsed(), self.timeout) {
                return Err(Error::Timeout(reason));
            }
            if begun.elapsed() >= REPORT_AFTER && reported.as_ref() != Some(&reason) {
                reported = Some(reason.clone());
                self.report(Step::Waiting(reason));
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
