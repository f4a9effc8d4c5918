//! Whether a node serves a resync.

use crate::SyncPermission;

/// The state of a node when a replica asks it for a resync.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncConditions {
    /// It is handing over to a replica.
    pub is_failing_over: bool,
    /// It holds no data.
    pub is_arbiter: bool,
    /// The replica may mean another node that had this address.
    pub may_be_mistaken: bool,
    /// Both are replicas in a shard with durable writes, and the other is about to take over.
    pub lends_log: bool,
    /// It is a replica, and its own link is down.
    pub is_own_link_down: bool,
    /// It has restarted, and a replica may have data that it has lost.
    pub withholds_data: bool,
}

impl SyncConditions {
    /// The answer to the replica.
    pub fn permission(self) -> SyncPermission {
        if self.is_failing_over {
            SyncPermission::FailingOver
        } else if self.is_arbiter {
            SyncPermission::Arbiter
        } else if self.may_be_mistaken {
            SyncPermission::Mistaken
        } else if self.lends_log {
            SyncPermission::ResumeOnly
        } else if self.is_own_link_down || self.withholds_data {
            SyncPermission::OwnLinkDown
        } else {
            SyncPermission::Granted
        }
    }
}
