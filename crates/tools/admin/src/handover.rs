//! The state of slot handovers, as a node reports it in CLUSTER INFO.

use tessera_client::info_field;
use tessera_slot::SlotSet;

use crate::Query;
use crate::migration::read_slots;

/// A node's report about handovers. It is empty if the user may not run CLUSTER INFO.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handover {
    /// Whether config epochs decide its moves, as in Redis, instead of committed records.
    pub is_by_epoch: bool,
    /// The slots that its shard has released, and that the target has neither acquired nor
    /// declined. CLUSTER NODES lists them under the target, but the source still needs its keys.
    pub released: SlotSet,
    /// The undecided slots that other shards have released to its shard.
    pub incoming: SlotSet,
}

impl Handover {
    /// Asks a node.
    pub fn ask<Q: Query>(session: &mut Q) -> Result<Handover, Q::Error> {
        Ok(Handover::read(&session.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default()))
    }

    fn read(info: &str) -> Handover {
        let has_replied = info_field(info, "cluster_state").is_some();
        // Redis and Valkey lack the field.
        let is_committed = info_field(info, "cluster_slot_handover") == Some("committed");
        Handover {
            is_by_epoch: has_replied && !is_committed,
            released: read_slots(info_field(info, "cluster_slots_released").unwrap_or_default()),
            incoming: read_slots(info_field(info, "cluster_slots_incoming").unwrap_or_default()),
        }
    }

    /// The undecided slots of its shard, in both directions.
    pub fn undecided(&self) -> SlotSet {
        self.released.iter().chain(self.incoming.iter()).collect()
    }
}

/// The remedy for released slots whose source has lost its primary.
pub(crate) const LOST_SOURCE_ADVICE: &str = "Start the source's primary again. If it is gone for good, \
    run CLUSTER FAILOVER TAKEOVER on its in-sync replica, and only then remove it with `tessera \
    cluster del-node`.";

/// The remedy for released slots that no node of the source's shard reports.
pub(crate) const UNKNOWN_SOURCE_ADVICE: &str = "Start the source's primary again, or run CLUSTER FAILOVER \
    TAKEOVER on its in-sync replica. If the whole shard is gone for good, its keys are lost: send \
    CLUSTER FORGET for its nodes to all others, and then run `tessera cluster fix`.";

/// The command with which a source takes released slots back from a lost target.
pub(crate) fn take_back_command(slots: &SlotSet) -> String {
    let ranges = slots.ranges().map(|range| format!("{} {}", range.start, range.end));
    format!("CLUSTER ADDSLOTSRANGE {}", ranges.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::show_slots;

    #[test]
    fn cluster_info_becomes_a_report() {
        for (fields, is_by_epoch, released) in [
            ("", true, ""),
            ("cluster_slot_handover:by-epoch\r\n", true, ""),
            ("cluster_slot_handover:committed\r\n", false, ""),
            ("cluster_slot_handover:committed\r\ncluster_slots_released:0-5,9", false, "[0-5],[9]"),
        ] {
            let report = Handover::read(&format!("cluster_state:ok\r\n{fields}"));
            assert_eq!(report.is_by_epoch, is_by_epoch, "{fields}");
            assert_eq!(show_slots(&report.released), released);
        }
        assert_eq!(Handover::read("NOPERM no permissions"), Handover::default());
    }
}
