//! The oracle: what clients were promised, compared with what they saw.
//!
//! It records each operation with its invocation and its outcome. An outcome is *acknowledged*,
//! *refused* (the operation had no effect and never will), or *unknown* (the client has timed out
//! or lost its connection: the operation may have happened, may happen later, or never).
//!
//! A *reign* is the time in which one process is a primary without interruption. An operation
//! belongs to a reign if its client's node was in it both when the client asked and when it was
//! answered. Time is counted in steps of the oracle, so that no two happenings coincide.
//!
//! | rule | what holds |
//! | --- | --- |
//! | [`Rule::Invented`] | A value that is read was written to this key by somebody, once, and not by a refused operation. |
//! | [`Rule::Reign`] | Within a reign the operations on a key are linearizable; so no acknowledged write is lost. |
//! | [`Rule::Fork`] | Nodes at one offset of one history have the same data. One process alone extends a history, and nobody continues one beyond the point where it parted. |
//! | [`Rule::Wait`] | See below. |
//! | [`Rule::Stale`] | Once a later reign has answered for a shard, an older one acknowledges nothing that was asked a moment later. |
//! | [`Rule::Converges`] | After all faults, the nodes of a shard come to the same data and offset in time. |
//! | [`Rule::Eviction`] | A node evicts or replies OOM only while its keys exceed `maxmemory`. An eviction begins a new reign over its slot. |
//! | [`Rule::Durable`] | The promise of durable writes (`strict.rs`). With it, only `Fork` and `Converges` are checked too. |
//! | [`Rule::Serializable`] | The same for transactions that span shards (`tessera_admin::verify::transactions`). |
//!
//! The rule of WAIT: a write is *promised* when WAIT is answered with at least as many replicas as
//! there are processes that follow the primary, and with one at least. Those processes and the
//! primary are its holders. A holder has the write until its process ends or its data is replaced
//! by a full synchronization. Whenever a replica is promoted in the shard:
//!
//! - if it is a holder, its replication log includes the write;
//! - if its replication log does not include the write, then there was no other replica of the same
//!   primary whose does and that could have stood, or the election was one of those in which the
//!   replica with the most data cannot be expected to win: an operator has forced it, or the
//!   primary's failure is not the only trouble (`most_data.rs` says what counts).
//!
//! If the replication log includes the write, each read of the new reign finds it. Otherwise the
//! promise is void: the write is lost by the rules. It is void too when its key's primary starts a
//! reign with an empty process, which no replica has replaced.
//!
//! `cutover.rs` tells what holds for slots that move to another shard.

mod cutover;
pub(crate) mod documents;
pub(crate) mod logs;
pub(crate) mod promises;
mod reads;
mod register;
mod strict;

use crate::net::HostId;
use crate::process::EXCUSED;
pub use cutover::Cutover;
use cutover::Exceptions;
use logs::Logs;
use promises::Promises;
pub(crate) use reads::TOKEN;
use std::collections::BTreeMap;
use std::time::Duration;
use tessera_cluster::LinkId;
use tessera_log::ReplId;
use tessera_slot::{Offset, Slot, SlotSet};

/// A process: its host, and which of the host's processes it is.
pub(crate) type ProcessId = (HostId, u64);

/// How long an older reign may go on answering when a later one has begun, in milliseconds. It is
/// the limit of the invariant `one_writer.rs`, and the time that a reply is under way.
const MOMENT: u64 = 900 + 700;

/// A promise of the system.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// Reads give what was written.
    Invented,
    /// Operations are linearizable as long as a primary lives and reigns.
    Reign,
    /// Replication logs do not fork.
    Fork,
    /// A write that WAIT has acknowledged survives.
    Wait,
    /// A primary that was replaced stops.
    Stale,
    /// The data comes to be the same everywhere.
    Converges,
    /// Operations are linearizable through all faults.
    Durable,
    /// Transactions are strictly serializable through all faults, and get no error of a cluster.
    Serializable,
    /// Queries count each key once, and show acknowledged writes and no others that get lost.
    Exact,
    /// Only data causes evictions and OOM replies.
    Eviction,
}

/// A rule that was broken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The rule.
    pub rule: Rule,
    /// When it was noticed, in milliseconds since the run began.
    pub at: u64,
    /// The description of the violation.
    pub text: String,
}

/// The counts of events in a run, which show that it tested something.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Operations that were acknowledged.
    pub acknowledged: u64,
    /// Acknowledged transactions that write, with keys of several shards.
    pub spanning: u64,
    /// Pipelined commands that have run in batches.
    pub batched: u64,
    /// Transactions across shards that have waited for keys, or started again.
    pub contended: u64,
    /// Runs of scripts across shards.
    pub scripts: u64,
    /// Commands that have combined the values of several shards.
    pub dry_runs: u64,
    /// Runs of transactions on copies of their keys.
    pub runs_on_copies: u64,
    /// Logged steps in the recovery of transactions that were in doubt.
    pub recovery_steps: u64,
    /// Search queries that had a result.
    pub queries: u64,
    /// Keys that were evicted.
    pub evicted: u64,
    /// OOM replies.
    pub out_of_memory: u64,
    /// Operations that were refused.
    pub refused: u64,
    /// Error replies other than redirections.
    pub errors: u64,
    /// Operations whose outcome is unknown.
    pub unknown: u64,
    /// Writes that WAIT has promised.
    pub promised: u64,
    /// Promises whose shard was taken over by a replica that had the write.
    pub survived: u64,
    /// Promises whose shard was taken over without the write, as the rules allow.
    pub void: u64,
    /// Partial resynchronizations that were granted.
    pub partial_syncs: u64,
    /// Full resynchronizations that were begun.
    pub full_syncs: u64,
    /// Bytes in transit that were written to disk.
    pub spilled_bytes: u64,
    /// Steps in which some of them were read back.
    pub blocks_read_back: u64,
    /// Transfers that were given up because their data could not spill.
    pub aborted_transfers: u64,
    /// Full resynchronizations that have ended well.
    pub loads: u64,
    /// Copies of a node's data that were set aside.
    pub set_aside: u64,
    /// Replicas that were promoted.
    pub promotions: u64,
    /// Moments of a replication log that a second node was compared at.
    pub compared: u64,
    /// Migrations of whole slots whose targets have claimed them.
    pub claimed: u64,
    /// The same, where the source has come to know it.
    pub moved: u64,
    /// Sources that have claimed their slots again after they had let the target have them.
    pub reclaimed: u64,
}

/// The kind of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// SET of a value that nobody else writes.
    Set(Vec<u8>),
    /// The same with PX.
    SetExpiring(Vec<u8>),
    Get,
    Del,
    Incr,
    /// APPEND or RPUSH of a token that nobody else writes.
    Append(Vec<u8>),
    /// BLPOP.
    Pop,
}

/// The reply that the client got.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Unknown,
    Refused,
    /// With the value, if the reply is one.
    Acknowledged(Option<Vec<u8>>),
}

/// An operation of a client.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) key: Vec<u8>,
    pub(crate) kind: Kind,
    /// The process that was asked.
    pub(crate) process: ProcessId,
    /// The reign that has replied.
    pub(crate) reign: Option<u64>,
    pub(crate) asked: u64,
    /// `u64::MAX`: it may still happen.
    pub(crate) done: u64,
    pub(crate) outcome: Outcome,
    asked_at: u64,
    /// The step of the first operation that was sent together with it.
    pub(crate) pipeline: u64,
    /// It is a read that a replica may answer.
    pub(crate) is_readonly: bool,
    /// The promise of durable writes covers it.
    pub(crate) is_promised: bool,
}

impl std::fmt::Display for Operation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let end = |bytes: &[u8]| {
            bytes[bytes.len().saturating_sub(4 * TOKEN)..].escape_ascii().to_string()
        };
        let Operation { asked_at, asked, process: (host, _), .. } = self;
        write!(f, "at {asked_at} ms, step {asked}, host {host}: ")?;
        match &self.kind {
            Kind::Set(token) => write!(f, "Set {}", token[..TOKEN].escape_ascii())?,
            Kind::SetExpiring(token) => write!(f, "SetExpiring {}", end(token))?,
            Kind::Append(token) => write!(f, "Append {}", end(token))?,
            kind => write!(f, "{kind:?}{}", if self.is_readonly { " READONLY" } else { "" })?,
        }
        match &self.outcome {
            Outcome::Acknowledged(value) => {
                write!(
                    f,
                    " gives '{}' at step {}",
                    end(value.as_deref().unwrap_or_default()),
                    self.done
                )
            }
            outcome => write!(f, ": {outcome:?}"),
        }
    }
}

impl Operation {
    /// An operation that is sent at this step and time.
    fn new(key: Vec<u8>, kind: Kind, process: ProcessId, asked: u64, asked_at: u64) -> Operation {
        Operation {
            key,
            kind,
            process,
            reign: None,
            asked,
            done: u64::MAX,
            outcome: Outcome::Unknown,
            asked_at,
            pipeline: asked,
            is_readonly: false,
            is_promised: false,
        }
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        matches!(self.outcome, Outcome::Acknowledged(_))
    }

    /// The value of a reply that is one.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        match &self.outcome {
            Outcome::Acknowledged(value) => value.as_deref(),
            _ => None,
        }
    }
}

/// The reign of a process.
#[derive(Clone, Debug)]
pub(crate) struct Reign {
    /// The process; for slots that were handed over those, too, that have continued it.
    pub(crate) processes: Vec<ProcessId>,
    /// When it began, in steps of the oracle.
    pub(crate) since: u64,
}

/// The record of a run.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    /// The documents of a run with search, and whether their clients begin nothing more.
    pub(crate) documents: Option<documents::Documents>,
    pub(crate) are_searchers_stopped: bool,
    /// Counts what is recorded.
    step: u64,
    pub(crate) operations: Vec<Operation>,
    pub(crate) reigns: Vec<Reign>,
    /// The reign of each process that is a primary.
    present: BTreeMap<ProcessId, u64>,
    exceptions: Exceptions,
    /// For each slot: the latest reign that has replied, and since when.
    latest: BTreeMap<Slot, (u64, u64)>,
    /// Slots that move key by key. Two shards answer for them, so [`Rule::Stale`] cannot order
    /// their reigns.
    pub(crate) opened: SlotSet,
    pub(crate) logs: Logs,
    pub(crate) promises: Promises,
    /// The write that a connection has waited for when it was last answered.
    waits: BTreeMap<(ProcessId, LinkId), (ReplId, Offset)>,
    /// The step of each process's last FLUSHALL, or eviction of a client's key.
    flushes: BTreeMap<ProcessId, u64>,
    /// When an operator last forced a failover in each host's shard.
    forced_at: BTreeMap<HostId, u64>,
    /// The clients' workload is the strict one.
    pub(crate) is_strict: bool,
    /// The promise of durable writes covers what is asked now.
    pub(crate) is_promised: bool,
    /// The slots that it does not cover, because the test has accepted the loss of their data.
    pub(crate) lost: SlotSet,
    pub(crate) counts: Counts,
    violations: Vec<Violation>,
}

impl Oracle {
    pub(crate) fn next_step(&mut self) -> u64 {
        self.step += 1;
        self.step
    }

    /// The time of something that happens now. No two are the same.
    pub(crate) fn time(&mut self, now: u64) -> Duration {
        Duration::from_millis(now) + Duration::from_nanos(self.next_step())
    }

    pub(crate) fn violated(&mut self, rule: Rule, at: u64, text: String) {
        self.violations.push(Violation { rule, at, text });
    }

    /// The process is a primary from now on.
    pub(crate) fn reign_begins(&mut self, process: ProcessId) -> u64 {
        let number = self.new_reign(process);
        self.exceptions.forget(process);
        self.present.insert(process, number);
        number
    }

    fn new_reign(&mut self, process: ProcessId) -> u64 {
        let (number, since) = (self.reigns.len() as u64, self.next_step());
        self.reigns.push(Reign { processes: vec![process], since });
        number
    }

    /// The process is no primary any more, or has dropped data on order.
    pub(crate) fn reign_ends(&mut self, process: ProcessId) {
        self.present.remove(&process);
        self.exceptions.forget(process);
    }

    /// The reign of a process, which begins now if it is the first look at it.
    fn reign_of(&mut self, process: ProcessId) -> u64 {
        match self.present.get(&process) {
            Some(reign) => *reign,
            None => self.reign_begins(process),
        }
    }

    pub(crate) fn forced(&mut self, host: HostId, now: u64) {
        self.forced_at.insert(host, now);
    }

    fn was_forced(&self, host: HostId, now: u64) -> bool {
        self.forced_at.get(&host).is_some_and(|at| now - at < EXCUSED)
    }

    /// Whether the promise of durable writes holds for a slot now.
    fn covers(&self, slot: Slot) -> bool {
        self.is_promised && !self.lost.contains(slot)
    }

    /// A client has asked. Gives the operation's number. `is_primary`: whether the node asked is
    /// one, as far as its own data goes.
    pub(crate) fn asked(
        &mut self,
        (key, kind): (Vec<u8>, Kind),
        process: ProcessId,
        is_primary: bool,
        now: u64,
    ) -> usize {
        let slot = Slot::of_key(&key);
        let reign = if is_primary { self.reign_over(process, slot) } else { None };
        let asked = self.next_step();
        let operation = Operation::new(key, kind, process, asked, now);
        self.operations.push(Operation { reign, is_promised: self.covers(slot), ..operation });
        self.operations.len() - 1
    }

    /// A client was answered, or has given up.
    pub(crate) fn replied(&mut self, number: usize, outcome: Outcome, now: u64) {
        let step = self.next_step();
        let slot = Slot::of_key(&self.operations[number].key);
        let is_covered = self.covers(slot);
        let operation = &mut self.operations[number];
        match outcome {
            Outcome::Unknown => self.counts.unknown += 1,
            Outcome::Refused => self.counts.refused += 1,
            Outcome::Acknowledged(_) => self.counts.acknowledged += 1,
        }
        // A reply that comes after the promise has ended promises nothing.
        let is_late = operation.is_promised && !is_covered;
        operation.outcome = if is_late { Outcome::Unknown } else { outcome };
        if operation.outcome == Outcome::Unknown {
            operation.reign = None;
            return;
        }
        operation.done = step;
        if self.is_strict {
            return;
        }
        let mut operation = operation.clone();
        if operation.is_acknowledged() {
            self.check_given(&operation, slot, now);
        }
        let present = match operation.reign {
            Some(_) if operation.is_acknowledged() => self.present_over(operation.process, slot),
            _ => None,
        };
        if present.is_none() || operation.reign != present {
            operation.reign = None;
        }
        self.operations[number].reign = operation.reign;
        self.check_stale(&operation, slot, now);
        self.check_promises(&operation, now);
    }

    fn check_stale(&mut self, operation: &Operation, slot: Slot, now: u64) {
        let Some(reign) = operation.reign else { return };
        let (latest, since) = *self.latest.entry(slot).or_insert((reign, now));
        if reign > latest {
            self.latest.insert(slot, (reign, now));
        }
        let is_excused = self.was_forced(operation.process.0, now) || self.opened.contains(slot);
        if reign < latest && operation.asked_at > since + MOMENT && !is_excused {
            let key = String::from_utf8_lossy(&operation.key);
            let text = format!(
                "{:?} answers for {key} what was asked at {}; {:?} has answered since {since}",
                operation.process, operation.asked_at, self.reigns[latest as usize].processes,
            );
            self.violated(Rule::Stale, now, text);
        }
    }

    /// A node has answered WAIT.
    pub(crate) fn wait_completed(
        &mut self,
        (process, link): (ProcessId, LinkId),
        position: Option<(ReplId, Offset)>,
    ) {
        match position {
            Some(position) => self.waits.insert((process, link), position),
            None => self.waits.remove(&(process, link)),
        };
    }

    /// The write of which a client knows now that WAIT has acknowledged it.
    pub(crate) fn waited(&self, process: ProcessId, link: LinkId) -> Option<(ReplId, Offset)> {
        self.waits.get(&(process, link)).copied()
    }

    /// A command of the primary has failed on a replica.
    pub(crate) fn failed_here(&mut self, process: ProcessId, text: &str, at: u64) {
        self.violated(Rule::Fork, at, format!("{process:?} cannot apply: {text}"));
    }

    /// Looks at the whole record, and gives all that was broken.
    pub(crate) fn verdict(&mut self, now: u64) -> Vec<Violation> {
        let mut all = self.violations.clone();
        all.append(&mut self.logs.violations.clone());
        if self.is_strict {
            let found = strict::check(&self.operations).into_iter();
            all.extend(found.map(|text| Violation { rule: Rule::Durable, at: now, text }));
            return all;
        }
        let found = reads::check(&self.operations).into_iter();
        all.extend(found.map(|text| Violation { rule: Rule::Invented, at: now, text }));
        let found = register::check(&self.operations, &self.reigns).into_iter();
        all.extend(found.map(|text| Violation { rule: Rule::Reign, at: now, text }));
        all
    }
}
