//! Resyncs, backups and slot moves whose receivers do not keep up.

use super::Find;
use crate::survey::{NodeStatus, Survey};

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    for node in &survey.nodes {
        for transfer in node.transfers.iter().filter(|transfer| !transfer.is_ok()) {
            let (problem, advice) = match (transfer.state.as_str(), transfer.kind.as_str()) {
                ("stalled", _) => (
                    "has stalled",
                    "It fails after repl-timeout. Look at the receiver's log, its disk and the \
                     network.",
                ),
                (_, "slot_move") => (
                    "cannot finish at these rates",
                    "Writes to its slots will be slowed down until it ends. Give the receiver a \
                     faster network, disk or processor, or move the slots when there are fewer \
                     writes.",
                ),
                _ => (
                    "cannot finish at these rates",
                    "Give the receiver a faster network, disk or processor, or reduce the shard's \
                     writes.",
                ),
            };
            let [rate, write_rate] = transfer.rates();
            let what = format!(
                "The {} from {} to {} {problem}: the receiver takes {rate}, and writes add \
                 {write_rate}",
                transfer.title(),
                node.place,
                transfer.receiver(survey),
            );
            find(false, what, advice);
        }
    }
}

/// Whether this replica is receiving its snapshot or loading it.
pub(super) fn is_resyncing(primary: &NodeStatus, replica: &NodeStatus) -> bool {
    primary.transfers.iter().any(|it| it.kind == "full_resync" && it.node == replica.id)
}
