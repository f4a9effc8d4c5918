//! The ping extension in which a node describes its process: words such as `name=value`, separated
//! by single spaces. A reader skips the words that it does not know.
//!
//! The text changes rarely, so that compact packets can leave it out.

use crate::bus::Extension;
use crate::in_sync::{CommitMark, Ending, Loads, Remnant};
use crate::node::ShardId;
use std::fmt::{self, Write};
use tessera_slot::{Incarnation, Inheritance, LogName, Millis, NodeId, Offset, RunToken};

/// The most commit marks, or endings, in a ping: those of the sender's and the receiver's shard.
const MOST_MARKS: usize = 2;

/// The sender's reason not to believe a ping.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// It does not know the receiver's name.
    Stranger,
    /// It knows that name as this process, and the ping did not show that it came from there.
    OtherRun(RunToken),
    /// The same, and that process has replied since the receiver's first ping.
    Duplicate(RunToken),
}

/// A node's description of its process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Status {
    pub(crate) run: Option<RunToken>,
    /// It is shutting down.
    pub(crate) is_stopping: bool,
    /// Another node should become the primary, if one can.
    pub(crate) is_unfit: bool,
    /// It is unfit only because it has recently given its role away.
    pub(crate) is_resting: bool,
    /// Its disk is slow, so it may hold replies long after it was replaced.
    pub(crate) has_slow_disk: bool,
    /// It has loaded its files, and is not yet linked with its shard.
    pub(crate) has_restarted: bool,
    /// The replica that is to replace this primary.
    pub(crate) offer: Option<NodeId>,
    /// The receiver's primary, if that has named the receiver in an offer to the sender.
    pub(crate) relayed_offer: Option<NodeId>,
    /// It has paused writes for a failover, at this time of its commit's clock.
    pub(crate) stamp: Option<Millis>,
    /// It has replaced a primary, and is about to report what it has inherited.
    pub(crate) is_inheriting: bool,
    /// It leads, and has committed the log that it inherited.
    pub(crate) inheritance: Option<Inheritance>,
    /// The terms of its shard that began with a node's files.
    pub(crate) loads: Loads,
    /// The slots whose primaries its proxy port cannot reach; `None`: it has no such port.
    pub(crate) missed_slots: Option<usize>,
    /// The name of its voters' register, and the recoveries that this has seen.
    pub(crate) recoveries: Option<(NodeId, u64)>,
    pub(crate) marks: Vec<(ShardId, CommitMark)>,
    pub(crate) endings: Vec<(ShardId, Ending)>,
    /// It knows `target-sync-replicas auto`.
    pub(crate) knows_automatic_mode: bool,
    /// It has an append-only file, or saves snapshots.
    pub(crate) has_data_files: bool,
    /// Its data, while its shard is down and it cannot take over.
    pub(crate) remnant: Option<Remnant>,
    /// This primary keeps the receiver out of the in-sync set, because better replicas are in it.
    pub(crate) leaves_out: bool,
    /// Its shard is asynchronous for now, and no in-sync set is committed yet.
    pub(crate) is_suspended: bool,
    /// This linked replica's data, for the first in-sync set after that.
    pub(crate) copy: Option<Incarnation>,
    pub(crate) refusal: Option<Refusal>,
    /// With a refusal: the sender sees a live primary for every slot.
    pub(crate) are_slots_served: bool,
}

impl Status {
    /// The status in a ping; `None` if it has none.
    pub(crate) fn find(extensions: &[Extension]) -> Option<Status> {
        extensions.iter().find_map(|extension| match extension {
            Extension::Status(text) => Some(Status::parse(text)),
            _ => None,
        })
    }

    pub(crate) fn to_extension(&self) -> Extension {
        let mut text = String::new();
        self.write(&mut text).expect("a string has room");
        text.pop();
        Extension::Status(text)
    }

    /// Writes each word, and a space after it.
    fn write(&self, out: &mut String) -> fmt::Result {
        if let Some(RunToken(run)) = self.run {
            write!(out, "run={run} ")?;
        }
        let flags = [
            (self.is_stopping, "stopping "),
            (self.is_unfit, "unfit "),
            (self.is_resting, "resting "),
            (self.has_slow_disk, "slow-disk "),
            (self.has_restarted, "restarted "),
            (self.are_slots_served, "served "),
            (self.is_suspended, "suspended "),
            (self.is_inheriting, "inheriting "),
            (self.knows_automatic_mode, "auto "),
            (self.has_data_files, "files "),
            (self.leaves_out, "left-out "),
        ];
        out.extend(flags.into_iter().filter_map(|(is_set, word)| is_set.then_some(word)));
        if let Some(replica) = self.offer {
            write!(out, "offer={replica} ")?;
        }
        if let Some(primary) = self.relayed_offer {
            write!(out, "relay={primary} ")?;
        }
        if let Some(Millis(stamp)) = self.stamp {
            write!(out, "stamp={stamp} ")?;
        }
        if let Some(Inheritance { log: LogName(log), end, echo }) = self.inheritance {
            let echo = echo.map(|(RunToken(run), Millis(stamp))| format!("/{run}/{stamp}"));
            write!(out, "inherited={log:016x}/{end}{} ", echo.unwrap_or_default())?;
        }
        if !self.loads.is_empty() {
            write!(out, "loads={} ", self.loads.to_text())?;
        }
        if let Some(count) = self.missed_slots {
            write!(out, "missed={count} ")?;
        }
        if let Some((register, count)) = self.recoveries {
            write!(out, "recoveries={register}/{count} ")?;
        }
        for (shard, mark) in &self.marks {
            write!(out, "commit={} ", mark.to_text(*shard))?;
        }
        for (shard, ending) in &self.endings {
            write!(out, "ended={} ", ending.to_text(*shard))?;
        }
        if let Some(Incarnation(copy)) = self.copy {
            write!(out, "copy={copy} ")?;
        }
        if let Some(remnant) = self.remnant {
            write!(out, "remnant={} ", remnant.to_text())?;
        }
        match self.refusal {
            None => Ok(()),
            Some(Refusal::Stranger) => write!(out, "stranger "),
            Some(Refusal::OtherRun(RunToken(run))) => write!(out, "other={run} "),
            Some(Refusal::Duplicate(RunToken(run))) => write!(out, "duplicate={run} "),
        }
    }

    /// A malformed word counts as unknown.
    fn parse(text: &str) -> Status {
        let mut status = Status::default();
        for word in text.split(' ') {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let token = || value.parse().ok().map(RunToken);
            match name {
                "run" => status.run = token(),
                "stopping" => status.is_stopping = true,
                "unfit" => status.is_unfit = true,
                "resting" => status.is_resting = true,
                "slow-disk" => status.has_slow_disk = true,
                "restarted" => status.has_restarted = true,
                "served" => status.are_slots_served = true,
                "offer" => status.offer = value.parse().ok(),
                "relay" => status.relayed_offer = value.parse().ok(),
                "stamp" => status.stamp = value.parse().ok().map(Millis),
                "inheriting" => status.is_inheriting = true,
                "inherited" => status.inheritance = inheritance(value),
                "loads" => status.loads = Loads::parse(value).unwrap_or_default(),
                "missed" => status.missed_slots = value.parse().ok(),
                "recoveries" => status.recoveries = recoveries(value),
                "commit" if status.marks.len() < MOST_MARKS => {
                    status.marks.extend(CommitMark::parse(value));
                }
                "ended" if status.endings.len() < MOST_MARKS => {
                    status.endings.extend(Ending::parse(value));
                }
                "auto" => status.knows_automatic_mode = true,
                "files" => status.has_data_files = true,
                "remnant" => status.remnant = Remnant::parse(value),
                "left-out" => status.leaves_out = true,
                "suspended" => status.is_suspended = true,
                "copy" => status.copy = value.parse().ok().map(Incarnation),
                "stranger" => status.refusal = Some(Refusal::Stranger),
                "other" => status.refusal = token().map(Refusal::OtherRun),
                "duplicate" => status.refusal = token().map(Refusal::Duplicate),
                _ => {}
            }
        }
        status
    }

    /// Whether the cluster of this status has been recovered since that of another was current.
    pub(crate) fn is_recovered_since(&self, other: &Status) -> bool {
        let both = self.recoveries.zip(other.recoveries);
        both.is_some_and(|(ours, theirs)| ours.0 == theirs.0 && ours.1 > theirs.1)
    }
}

fn inheritance(text: &str) -> Option<Inheritance> {
    let mut fields = text.split('/');
    let log = LogName(u64::from_str_radix(fields.next()?, 16).ok()?);
    let mut number = || fields.next()?.parse().ok();
    let end = Offset(number()?);
    let echo = number().map(RunToken).zip(number().map(Millis));
    Some(Inheritance { log, end, echo })
}

fn recoveries(text: &str) -> Option<(NodeId, u64)> {
    let (register, count) = text.split_once('/')?;
    Some((register.parse().ok()?, count.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::register::Ballot;
    use crate::testing::id;

    #[test]
    fn a_status_is_read_as_it_was_written() {
        let ballot = Ballot { term: 4, node: id(6) };
        let full = Status {
            run: Some(RunToken(7)),
            is_stopping: true,
            is_unfit: true,
            is_resting: true,
            has_slow_disk: true,
            has_restarted: true,
            offer: Some(id(1)),
            relayed_offer: Some(id(5)),
            stamp: Some(Millis(11)),
            is_inheriting: true,
            inheritance: Some(Inheritance {
                log: LogName(0xab),
                end: Offset(12),
                echo: Some((RunToken(13), Millis(14))),
            }),
            loads: Loads::parse("1/7/0,3/8/9").unwrap(),
            missed_slots: Some(0),
            recoveries: Some((id(2), 1)),
            marks: vec![(ShardId(id(3)), CommitMark { ballot, offset: Offset(5) })],
            endings: vec![Ending::parse(&format!("{0}/4/{1}/2/5/{1}", id(3), id(6))).unwrap()],
            knows_automatic_mode: true,
            has_data_files: true,
            remnant: Some(Remnant::parse(&format!("4/{}/2/70/lc", id(6))).unwrap()),
            leaves_out: true,
            is_suspended: true,
            copy: Some(Incarnation(9)),
            refusal: Some(Refusal::Duplicate(RunToken(8))),
            are_slots_served: true,
        };
        for status in [Status::default(), full] {
            assert_eq!(Status::find(&[status.to_extension()]), Some(status));
        }
    }

    #[test]
    fn unknown_and_malformed_words_are_skipped() {
        let expected = Status { run: Some(RunToken(1)), ..Status::default() };
        assert_eq!(Status::parse("later=2 run=1 offer=x commit=1/2  recoveries="), expected);
    }
}
