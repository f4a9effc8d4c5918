//! The state of a replica's data. It outlives the links to its primaries.

use crate::Position;
use tessera_log::Log;
use tessera_slot::{Millis, Offset};

/// The facts about a replica's data on which resyncs and elections depend.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ReplicaData {
    /// A full resync is about to replace the data, or has begun to and has not succeeded.
    pub is_incomplete: bool,
    /// Why the replica has stopped before a command of its primary.
    pub halted: Option<String>,
    /// The data is that of a shard which this node has left. Its new link was not up yet.
    pub is_of_other_shard: bool,
    /// When something last came from any primary over a link that was up.
    pub last_io: Option<Millis>,
}

impl ReplicaData {
    /// The position from which a new link asks to resume. A former primary's own writes are part of
    /// its log, and so is an empty log's name: the new primary may know both.
    pub fn position(&self, log: &Log) -> Option<Position> {
        let may_resume = log.is_active() && self.halted.is_none();
        let (id, offset) = log.resume_position();
        may_resume.then_some(Position { id, offset })
    }

    /// Whether the replica must not be elected.
    pub fn is_unfit(&self) -> bool {
        self.is_incomplete || self.halted.is_some()
    }

    /// The offset that ranks the node in elections, if its log ends at `end`.
    pub fn offset(&self, end: Offset, is_loading: bool) -> Offset {
        if is_loading || self.is_of_other_shard { Offset(0) } else { end }
    }

    /// When the data was last known to be that of this shard's primary.
    pub fn current_at(&self) -> Option<Millis> {
        self.last_io.filter(|_| !self.is_of_other_shard)
    }
}
