//! The state of durable writes, as a node reports it in INFO.

use serde_json::{Value, json};
use tessera_client::info_field;

/// A node's report about durable writes. Redis and Valkey have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durability {
    /// Whether the promise holds for its shard.
    pub holds: bool,
    /// Why it does not hold; empty if it does.
    pub reason: String,
    /// The rule of `target-sync-replicas auto` that applies; empty with another value.
    pub auto_rule: String,
    /// Its `sync_state`, such as `off`, `leading` or `in-sync`.
    pub state: String,
    /// The term of its shard.
    pub term: i64,
    /// The ids of the in-sync set, with the primary.
    pub members: Vec<String>,
    /// The ids of the nodes without which its shard does not go on.
    pub waiting_for: Vec<String>,
    /// The ids of its replicas that are over 10 ms away.
    pub far_replicas: Vec<String>,
    /// The ids of its replicas that stay out of the set, because a better one is in it.
    pub left_out: Vec<String>,
    /// The offset up to which all members have the log, in bytes.
    pub commit_offset: i64,
    /// The replies that wait for a commit.
    pub held_replies: i64,
    /// How many replies were `-UNCOMMITTED`.
    pub uncommitted_replies: i64,
    /// The recent mean time from a write to its commit, in microseconds.
    pub commit_latency: i64,
    /// Why it is a poor primary, such as `slow-disk`; empty if it is not.
    pub impairment: String,
    /// The copies of its data in the folder `set-aside`.
    pub set_aside_copies: i64,
    /// It cannot write such a copy, and waits.
    pub is_set_aside_failing: bool,
}

impl Durability {
    /// Whether its shard is down until a node with all acknowledged writes is back.
    pub(crate) fn awaits_data(&self) -> bool {
        !self.waiting_for.is_empty() && self.state != "leading"
    }

    /// Reads INFO; `None`: the node does not know durable writes.
    pub fn read(info: &str) -> Option<Durability> {
        let text = |name| info_field(info, name).unwrap_or_default();
        let number = |name| text(name).parse().unwrap_or(0);
        let ids = |name| text(name).split_terminator(',').map(str::to_owned).collect();
        Some(Durability {
            holds: info_field(info, "durable_writes")? == "yes",
            reason: text("durable_writes_reason").to_owned(),
            state: info_field(info, "sync_state")?.to_owned(),
            auto_rule: text("sync_auto_rule").to_owned(),
            far_replicas: ids("sync_far_replicas"),
            left_out: ids("sync_left_out"),
            term: number("sync_term"),
            members: ids("sync_set"),
            waiting_for: ids("sync_waiting_for"),
            commit_offset: number("sync_commit_offset"),
            held_replies: number("sync_held_replies"),
            uncommitted_replies: number("sync_uncommitted_replies"),
            commit_latency: number("sync_commit_latency_usec"),
            impairment: text("sync_impairment").to_owned(),
            set_aside_copies: number("set_aside_copies"),
            is_set_aside_failing: number("set_aside_failing") == 1,
        })
    }

    /// Whether the mode is on in its shard.
    pub fn is_on(&self) -> bool {
        self.state != "off"
    }

    /// Whether its directive lets its shard replicate asynchronously.
    pub fn is_off_on_purpose(&self) -> bool {
        !self.is_on()
            && (self.reason == "off" || self.stays_off() || self.auto_rule == "no-replicas")
    }

    /// Whether `auto` would leave its shard asynchronous even with replicas.
    pub(crate) fn stays_off(&self) -> bool {
        self.auto_rule == "cache" || self.awaits_upgrade()
    }

    /// Whether `auto` waits until every member runs Tessera 0.5.0.
    pub(crate) fn awaits_upgrade(&self) -> bool {
        self.auto_rule == "older-member"
    }

    /// Whether its shard is asynchronous although its directive asks for durable writes.
    pub fn is_suspended(&self) -> bool {
        !self.is_on() && !self.reason.is_empty() && !self.is_off_on_purpose()
    }

    /// The report for programs.
    pub(crate) fn json(&self) -> Value {
        json!({
            "holds": self.holds,
            "reason": (!self.holds).then_some(&self.reason),
            "state": self.state,
            "term": self.term,
            "in_sync": self.members,
            "waiting_for": self.waiting_for,
            "commit_offset": self.commit_offset,
            "held_replies": self.held_replies,
            "uncommitted_replies": self.uncommitted_replies,
            "commit_latency_usec": self.commit_latency,
            "impairment": (!self.impairment.is_empty()).then_some(&self.impairment),
            "set_aside_copies": self.set_aside_copies,
        })
    }
}

/// A node's directives for durable writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncSettings {
    /// Its `target-sync-replicas`: 0 is off, and -1 is all eligible replicas or `auto`.
    pub target: i64,
    /// Its `min-sync-replicas`.
    pub minimum: usize,
    /// Its `sync-eligible`.
    pub is_eligible: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_becomes_a_report() {
        let info = "durable_writes:no\r\ndurable_writes_reason:replica b is old: 7.0\r\n\
                    sync_state:leading\r\nsync_term:3\r\nsync_set:a,b\r\nsync_waiting_for:\r\n\
                    sync_commit_offset:70\r\nsync_held_replies:2\r\n\
                    sync_uncommitted_replies:1\r\nsync_commit_latency_usec:85\r\n\
                    sync_impairment:slow-disk\r\nset_aside_copies:4\r\n";
        let expected = json!({
            "holds": false,
            "reason": "replica b is old: 7.0",
            "state": "leading",
            "term": 3,
            "in_sync": ["a", "b"],
            "waiting_for": [],
            "commit_offset": 70,
            "held_replies": 2,
            "uncommitted_replies": 1,
            "commit_latency_usec": 85,
            "impairment": "slow-disk",
            "set_aside_copies": 4,
        });
        assert_eq!(Durability::read(info).map(|report| report.json()), Some(expected));
        let off = Durability::read("durable_writes:no\r\nsync_state:off\r\n");
        assert!(off.is_some_and(|report| !report.is_on() && report.members.is_empty()));
        assert_eq!(Durability::read("role:master\r\n"), None);
    }
}
