//! Counters of rare paths, which show that a set of runs has reached each of them.

use crate::steps::Step;
use std::collections::BTreeMap;

/// A rare path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mark {
    /// A node has reached this step of a handover.
    Step(Step),
    /// A step has triggered a fault.
    TriggeredFault,
    /// Faults have lasted for [`LONG`](crate::faults::LONG).
    LongFault,
    /// Faults have lasted for [`LONGEST`](crate::faults::LONGEST).
    LongestFault,
    /// A one-way cut has stalled a packet of the bus.
    SilentBus,
    /// A one-way cut has stalled a packet of a data connection.
    SilentData,
    /// A blocked bus port has stalled a packet.
    BlockedBusPort,
    /// A request has reached a node between two effects of a batch.
    RequestWithinBatch,
    /// Several migrations of whole slots have run at once.
    ConcurrentMigrations,
    /// Several slots have been open for moves key by key.
    ConcurrentOpenSlots,
    /// A replica has taken over.
    Promotion,
    /// A replica has left its shard for an orphaned primary.
    ReplicaMigration,
    /// A machine or a zone has failed as a whole.
    Outage,
    /// A machine or a zone has fallen sick.
    Sickness,
    /// A node has heard that the named voters change.
    VotersChange,
    /// A change of shared settings was confirmed.
    SettingChanged,
    /// Another change of the same setting has come first.
    SettingsConflict,
}

/// How often each path was reached.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Marks(BTreeMap<Mark, u64>);

impl Mark {
    fn all() -> impl Iterator<Item = Mark> {
        Step::ALL.into_iter().map(Mark::Step).chain([
            Mark::TriggeredFault,
            Mark::LongFault,
            Mark::LongestFault,
            Mark::SilentBus,
            Mark::SilentData,
            Mark::BlockedBusPort,
            Mark::RequestWithinBatch,
            Mark::ConcurrentMigrations,
            Mark::ConcurrentOpenSlots,
            Mark::Promotion,
            Mark::ReplicaMigration,
            Mark::Outage,
            Mark::Sickness,
            Mark::VotersChange,
            Mark::SettingChanged,
            Mark::SettingsConflict,
        ])
    }
}

impl Marks {
    /// Counts a path once more.
    pub fn hit(&mut self, mark: Mark) {
        *self.0.entry(mark).or_default() += 1;
    }

    /// How often a path was reached.
    pub fn count(&self, mark: Mark) -> u64 {
        self.0.get(&mark).copied().unwrap_or(0)
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Marks) {
        for (mark, count) in &other.0 {
            *self.0.entry(*mark).or_default() += count;
        }
    }

    /// The paths that were never reached.
    pub fn missed(&self) -> Vec<Mark> {
        Mark::all().filter(|mark| self.count(*mark) == 0).collect()
    }
}

impl std::fmt::Display for Marks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        Mark::all().try_for_each(|mark| writeln!(f, "{:>10} {mark:?}", self.count(mark)))
    }
}
