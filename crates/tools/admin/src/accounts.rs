//! A node's two accounts of memory, from its INFO.
//!
//! Redis, Valkey and earlier releases have no budget, but report the bytes that eviction ignores.

use std::cmp::Reverse;

use tessera_client::info_field;

use crate::size::human;

/// The known consumers of working memory, each with its field.
const CONSUMERS: [(&str, &str); 12] = [
    ("requests", "mem_reserved_requests"),
    ("replies", "mem_reserved_replies"),
    ("forwarding", "mem_reserved_forwarding"),
    ("queries", "mem_reserved_queries"),
    ("cursors", "mem_reserved_cursors"),
    ("scripts", "mem_reserved_scripts"),
    ("commands", "mem_reserved_commands"),
    ("replication log", "mem_total_replication_buffers"),
    ("snapshot values", "mem_snapshot_values"),
    ("transfer queues", "mem_transfer_queues"),
    ("pending frees", "mem_pending_frees"),
    ("pub/sub queues", "mem_pubsub_queues"),
];
/// More consumers than this do not fit on a line.
const LARGEST: usize = 3;

/// The bytes that count toward `maxmemory`.
pub fn data_memory(info: &str) -> i64 {
    (bytes(info, "used_memory") - bytes(info, "mem_not_counted_for_evict")).max(0)
}

fn bytes(info: &str, field: &str) -> i64 {
    info_field(info, field).and_then(|value| value.parse().ok()).unwrap_or(0).max(0)
}

/// The memory that does not count toward `maxmemory`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkingMemory {
    /// Its bytes.
    pub bytes: i64,
    /// The bytes of its budget; `None`: the node has none.
    pub budget: Option<i64>,
    /// The number of requests that wait for room.
    pub waiters: i64,
    /// The largest known consumers with their bytes, in descending order.
    pub largest: Vec<(&'static str, i64)>,
}

impl WorkingMemory {
    /// Reads INFO.
    pub fn read(info: &str) -> WorkingMemory {
        let budget = info_field(info, "mem_working_budget").and_then(|value| value.parse().ok());
        let mut largest = CONSUMERS.map(|(name, field)| (name, bytes(info, field))).to_vec();
        // Without a budget, the log is not all working memory.
        largest.retain(|(_, bytes)| *bytes > 0 && budget.is_some());
        largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
        largest.truncate(LARGEST);
        WorkingMemory {
            bytes: bytes(info, "mem_not_counted_for_evict"),
            budget,
            waiters: bytes(info, "mem_working_waiters"),
            largest,
        }
    }

    /// Whether it takes more than its budget.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.budget.is_some_and(|budget| self.bytes > budget)
    }

    /// Such as `9.0 MiB with a budget of 20.0 MiB (replies 7.0 MiB, scripts 1.0 MiB)`.
    pub fn describe(&self) -> String {
        let mut text = human(self.bytes);
        text.extend(self.budget.map(|bytes| format!(" with a budget of {}", human(bytes))));
        let named = self.largest.iter().map(|(name, bytes)| format!("{name} {}", human(*bytes)));
        let named = named.collect::<Vec<_>>().join(", ");
        if named.is_empty() { text } else { format!("{text} ({named})") }
    }

    /// For programs.
    pub fn json(&self) -> serde_json::Value {
        let consumer =
            |(name, bytes): &(&str, i64)| serde_json::json!({"name": name, "bytes": bytes});
        serde_json::json!({
            "bytes": self.bytes,
            "budget": self.budget,
            "waiters": self.waiters,
            "largest": self.largest.iter().map(consumer).collect::<Vec<_>>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_server_has_two_accounts_and_only_tessera_has_consumers() {
        let stock = "used_memory:900\r\nmem_not_counted_for_evict:300\r\n\
                     mem_total_replication_buffers:20\r\n";
        assert_eq!((data_memory(stock), data_memory("used_memory:7\r\n")), (600, 7));
        let working = WorkingMemory::read(stock);
        assert_eq!((working.describe().as_str(), working.is_over_budget()), ("300 B", false));

        let own = "mem_working_budget:299\r\nmem_reserved_requests:1\r\n\
                   mem_reserved_cursors:200\r\nmem_pending_frees:30\r\n";
        let working = WorkingMemory::read(&format!("{stock}{own}"));
        assert!(working.is_over_budget());
        assert_eq!(
            working.describe(),
            "300 B with a budget of 299 B (cursors 200 B, pending frees 30 B, replication log 20 B)"
        );
    }
}
