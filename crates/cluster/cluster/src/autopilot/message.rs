//! The ping extension of autopilot: a [`Message`] in the [`versioned`] encoding.

use super::{AutopilotState, SlowTransfer, Summary};
use crate::bus::Extension;
use crate::versioned::{self, Fields, Unreadable};
use serde::{Deserialize, Serialize};
use tessera_plan::shape::Hindrance;
use tessera_slot::{NodeId, Slot};

/// The tag of [`Report::slow_transfers`].
const SLOW_TRANSFERS: u32 = 1;
/// The tag of [`Report::unix_time`].
const UNIX_TIME: u32 = 2;
/// The tag of [`Poll::cluster_time`].
const CLUSTER_TIME: u32 = 3;
/// The tag of [`Report::activity`].
const ACTIVITY: u32 = 4;
/// The tag of [`Report::usage`].
const USAGE: u32 = 5;
/// The tag of [`Poll::usage_age`].
const USAGE_AGE: u32 = 6;
/// The tag of [`Report::hindrance`], which is sent as its index in [`HINDRANCES`].
const HINDRANCE: u32 = 7;
/// The tag of [`Summary::is_replicated`].
const IS_REPLICATED: u32 = 8;

/// New entries go at the end. A reader takes one that it does not know for the first.
const HINDRANCES: [Hindrance; 6] = [
    Hindrance::Indexing,
    Hindrance::FewReplicas,
    Hindrance::SlowDisk,
    Hindrance::WrongClock,
    Hindrance::DiskError,
    Hindrance::Stopping,
];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) standing: Standing,
    pub(crate) regard: Regard,
    pub(crate) poll: Option<Poll>,
    pub(crate) report: Option<Report>,
}

impl Message {
    pub(crate) fn to_extension(&self) -> Extension {
        let mut fields = Fields::default();
        if let Some(report) = self.report.as_ref().filter(|it| !it.slow_transfers.is_empty()) {
            fields.push(SLOW_TRANSFERS, &report.slow_transfers);
        }
        if let Some(time) = self.report.as_ref().and_then(|report| report.unix_time) {
            fields.push(UNIX_TIME, &time);
        }
        if let Some(time) = self.poll.as_ref().and_then(|poll| poll.cluster_time) {
            fields.push(CLUSTER_TIME, &time);
        }
        if let Some(activity) = self.report.as_ref().and_then(|report| report.activity) {
            fields.push(ACTIVITY, &activity);
        }
        if let Some(usage) = self.report.as_ref().and_then(|report| report.usage.as_ref()) {
            fields.push(USAGE, usage);
        }
        if let Some(age) = self.poll.as_ref().and_then(|poll| poll.usage_age) {
            fields.push(USAGE_AGE, &age);
        }
        if let Some(why) = self.report.as_ref().and_then(|report| report.hindrance) {
            let index = HINDRANCES.iter().position(|known| *known == why);
            fields.push(HINDRANCE, &index.expect("each hindrance is listed"));
        }
        if let Some(summary) = self.poll.as_ref().and_then(|poll| poll.summary.as_ref()) {
            fields.push(IS_REPLICATED, &summary.is_replicated);
        }
        Extension::Autopilot(versioned::encode_with_fields(self, &fields))
    }

    fn decode(bytes: &[u8]) -> Result<Message, Unreadable> {
        let (mut message, fields): (Message, Fields) = versioned::decode_with_fields(bytes)?;
        if let Some(report) = &mut message.report {
            report.slow_transfers = fields.get(SLOW_TRANSFERS).unwrap_or_default();
            report.unix_time = fields.get(UNIX_TIME);
            report.activity = fields.get(ACTIVITY);
            report.usage = fields.get(USAGE);
            let listed = |index: usize| *HINDRANCES.get(index).unwrap_or(&HINDRANCES[0]);
            report.hindrance = fields.get(HINDRANCE).map(listed);
        }
        if let Some(poll) = &mut message.poll {
            poll.cluster_time = fields.get(CLUSTER_TIME);
            poll.usage_age = fields.get(USAGE_AGE);
            if let Some(summary) = &mut poll.summary {
                let is_idle = summary.state == AutopilotState::Idle;
                summary.is_replicated = fields.get(IS_REPLICATED).unwrap_or(is_idle);
            }
        }
        Ok(message)
    }

    pub(crate) fn find(extensions: &[Extension]) -> Result<Option<Message>, Unreadable> {
        let found = extensions.iter().find_map(|extension| match extension {
            Extension::Autopilot(bytes) => Some(Message::decode(bytes)),
            _ => None,
        });
        found.transpose()
    }
}

/// A node's place, which decides whether another may join it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) cluster: Option<NodeId>,
    pub(crate) is_on: bool,
    /// Some node that it knows has slots.
    pub(crate) knows_slots: bool,
    /// It knows no slots, and has no keys.
    pub(crate) is_vacant: bool,
    /// It is in no cluster, and has keys or is still loading.
    pub(crate) has_own_data: bool,
    /// A hash of its `cluster-seeds`; 0 if it is alone, and so may just have foreign data.
    pub(crate) seeds: u64,
}

impl Standing {
    /// Whether the two have different cluster ids.
    pub(crate) fn is_foreign_to(self, other: Standing) -> bool {
        self.cluster.zip(other.cluster).is_some_and(|(one, other)| one != other)
    }

    /// Whether a handshake would merge a cluster that has an id with another cluster, or would
    /// bring in foreign data.
    pub(crate) fn would_merge_with(self, other: Standing) -> bool {
        let is_cluster = |it: Standing| it.cluster.is_some() || it.knows_slots;
        self.has_own_data
            || other.has_own_data
            || self.cluster != other.cluster && is_cluster(self) && is_cluster(other)
    }
}

/// The sender's view of the receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Regard {
    Member,
    Stranger,
    /// An operator has removed it a moment ago.
    Banned,
    /// Autopilot has removed it. `is_dispensable`: live nodes serve all slots.
    Retired {
        is_dispensable: bool,
    },
}

/// The leader asks for a report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Poll {
    /// The name of the voters' register.
    pub(crate) register: NodeId,
    /// The leader's clock.
    pub(crate) stamp: u64,
    pub(crate) summary: Option<Summary>,
    pub(crate) order: Option<Order>,
    /// The Unix time of most hosts, in milliseconds. A tagged field.
    #[serde(skip)]
    pub(crate) cluster_time: Option<u64>,
    /// The figures of the slots are wanted, with bytes that are at most so many milliseconds old.
    /// A tagged field.
    #[serde(skip)]
    pub(crate) usage_age: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The term of the leader's ballot.
    pub(crate) term: u64,
    /// The stamp of the receiver's report on which the order rests.
    pub(crate) report: u64,
    pub(crate) task: Task,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    Replicate {
        primary: NodeId,
    },
    TakeOver {
        from: NodeId,
    },
    /// Take a replica out of the in-sync set, provided that the `remaining` ones are in it.
    Dismiss {
        replica: NodeId,
        remaining: Vec<NodeId>,
    },
    /// Leave a shard. `primary` has dismissed the receiver; `None`: the shard has no slots.
    Leave {
        primary: Option<NodeId>,
    },
    /// Send the first slots of these ranges, with at most `room` bytes.
    Move {
        target: NodeId,
        ranges: Vec<(Slot, Slot)>,
        room: u64,
    },
}

impl Task {
    pub(crate) fn repeats(&self, other: &Task) -> bool {
        match (self, other) {
            (Task::Move { ranges, .. }, Task::Move { ranges: before, .. }) => ranges == before,
            _ => self == other,
        }
    }
}

/// A node's own state. Most fields are those of [`tessera_plan::shape::Condition`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The stamp of the poll.
    pub(crate) poll: u64,
    /// The sender's clock.
    pub(crate) stamp: u64,
    /// Its `cluster-shards` and `cluster-replicas`; `None` while it lacks the shared settings.
    pub(crate) shape: Option<(Option<u16>, Option<u8>)>,
    pub(crate) least_replicas: u8,
    pub(crate) primary: Option<NodeId>,
    pub(crate) slots: u16,
    /// Bytes in use, bytes of data, and the limit.
    pub(crate) memory: [u64; 3],
    pub(crate) joined_ago: Option<u64>,
    pub(crate) is_stable: bool,
    pub(crate) is_ready: bool,
    pub(crate) is_eligible: bool,
    pub(crate) is_durable: bool,
    pub(crate) is_empty: bool,
    pub(crate) is_busy: bool,
    /// An operator is changing its slots or its role.
    pub(crate) is_operated: bool,
    /// The target of its migration, or of a release that it may yet commit.
    pub(crate) exports_to: Option<NodeId>,
    /// The replica whose removal from the in-sync set it has committed.
    pub(crate) dismissed: Option<NodeId>,
    /// The nodes that its shard's record names; `None` while that is not committed.
    pub(crate) counted: Option<Vec<NodeId>>,
    /// Why its last order has failed.
    pub(crate) refusal: Option<String>,
    pub(crate) troubles: Vec<Trouble>,
    /// A tagged field, which release 0.3.0 neither writes nor reads.
    #[serde(skip)]
    pub(crate) slow_transfers: Vec<SlowTransfer>,
    /// The sender's wall clock, in milliseconds. A tagged field.
    #[serde(skip)]
    pub(crate) unix_time: Option<u64>,
    /// A tagged field, which only releases that measure their slots have.
    #[serde(skip)]
    pub(crate) activity: Option<Activity>,
    /// The bytes and the load of each slot that has any, if they were asked for. A tagged field.
    #[serde(skip)]
    pub(crate) usage: Option<Vec<(Slot, u64, u64)>>,
    /// A tagged field.
    #[serde(skip)]
    pub(crate) hindrance: Option<Hindrance>,
}

/// The part of a report on which balancing rests.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Activity {
    /// Its `cluster-balance`.
    pub(crate) balances: bool,
    pub(crate) evicts: bool,
    pub(crate) is_backing_up: bool,
    pub(crate) load: u64,
}

/// A member that is down or not stable. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Trouble {
    pub(crate) id: NodeId,
    pub(crate) shard: NodeId,
    pub(crate) down_for: Option<u64>,
    pub(crate) failed_for: Option<u64>,
    /// Another node has its address.
    pub(crate) is_superseded: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_transfers_travel_behind_a_body_that_older_releases_read() {
        let encoded = |slow_transfers| {
            let report = Some(Report { slow_transfers, ..Report::default() });
            let standing = Standing::default();
            let message = Message { standing, regard: Regard::Member, poll: None, report };
            let Extension::Autopilot(bytes) = message.to_extension() else { unreachable!() };
            (postcard::to_vec(&message).unwrap(), bytes)
        };
        let slow =
            SlowTransfer { receiver: NodeId([1; 20]), is_move: true, rate: 1, write_rate: 2 };
        let (old_body, _) = encoded(Vec::new());
        let (_, bytes) = encoded(vec![slow]);
        assert!(bytes.starts_with(&old_body));
        let read = |bytes| Message::decode(bytes).unwrap().report.unwrap().slow_transfers;
        assert_eq!(read(&bytes), [slow]);
        assert_eq!(read(&old_body), []);
    }

    #[test]
    fn each_hindrance_arrives() {
        for hindrance in HINDRANCES.map(Some).into_iter().chain([None]) {
            let report = Some(Report { hindrance, ..Report::default() });
            let standing = Standing::default();
            let message = Message { standing, regard: Regard::Member, poll: None, report };
            let read = Message::find(&[message.to_extension()]).unwrap().unwrap();
            assert_eq!(read.report.unwrap().hindrance, hindrance);
        }
    }
}
