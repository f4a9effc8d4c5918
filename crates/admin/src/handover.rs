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
}

impl Handover {
    /// Asks a node.
    pub fn ask<Q: Query>(session: &mut Q) -> Result<Handover, Q::Error> {
        Ok(Handover::read(&session.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default()))
    }

    fn read(info: &str) -> Handover {
        let has_replied = info_field(info, "cluster_state").is_some();
        // Redis, Valkey and older Tessera nodes lack the field.
        let is_committed = info_field(info, "cluster_slot_handover") == Some("committed");
        Handover {
            is_by_epoch: has_replied && !is_committed,
            released: read_slots(info_field(info, "cluster_slots_released").unwrap_or_default()),
        }
    }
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
