//! The running transfers of this node, for INFO and the log.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId, TransferKind, TransferReport, TransferState};

/// The time between two warnings about one transfer, in milliseconds. A new stall does not wait.
const WARN_EVERY: u64 = 30_000;

/// The name of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransferId {
    /// The client id of a replica or a backup.
    Client(u64),
    /// The name of a slot migration.
    Migration(NodeId),
}

/// A transfer to another node or a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transfer {
    /// Its purpose.
    pub kind: TransferKind,
    /// The receiver's address, as `IP:PORT`.
    pub peer: String,
    /// The receiver's name, if it is a node of the cluster.
    pub node: Option<NodeId>,
    /// Its progress.
    pub report: TransferReport,
}

impl Transfer {
    /// Its line in INFO.
    pub fn line(&self) -> String {
        let TransferReport { percent, sent, lag, rate, write_rate, .. } = self.report;
        let node = self.node.map(|node| node.to_string()).unwrap_or_default();
        let remaining = self.report.remaining_seconds.map_or(-1, i128::from);
        // A replica chooses the address that it announces.
        let peer = self.peer.replace([',', '='], "?");
        format!(
            "kind={},peer={peer},node={node},percent={percent},sent_bytes={sent},lag_bytes={lag},\
             rate={rate},write_rate={write_rate},remaining_seconds={remaining},state={}",
            self.kind.name(),
            self.report.state.name(),
        )
    }

    fn warning(&self) -> Option<String> {
        let Transfer { kind, peer, report, .. } = self;
        let problem = match report.state {
            TransferState::Ok => return None,
            TransferState::Slow => "is slower than the writes, and cannot finish at these rates",
            TransferState::Stalled => "has stalled",
        };
        Some(format!(
            "The {kind} to {peer} {problem}: the receiver takes {} bytes/s, and writes add {} \
             bytes/s. It lacks {} bytes of writes.",
            report.rate, report.write_rate, report.lag
        ))
    }
}

struct Entry {
    transfer: Transfer,
    warned_at: Option<Millis>,
}

/// The running transfers. Their senders store; anybody reads. The mutex is a leaf.
#[derive(Default)]
pub struct Transfers(Mutex<BTreeMap<TransferId, Entry>>);

impl Transfers {
    /// Stores a transfer's latest report. Returns a warning for the log, if one is due.
    #[must_use]
    pub fn set(&self, id: TransferId, transfer: Transfer) -> Option<String> {
        let now = transfer.report.at;
        let mut all = self.0.lock();
        let warned_at = all.get(&id).and_then(|entry| entry.warned_at);
        let is_stalled = |it: &Transfer| it.report.state == TransferState::Stalled;
        let was_stalled = all.get(&id).is_some_and(|entry| is_stalled(&entry.transfer));
        let is_due = warned_at.is_none_or(|at| now.since(at) >= WARN_EVERY)
            || is_stalled(&transfer) && !was_stalled;
        let warning = if is_due { transfer.warning() } else { None };
        let warned_at = if warning.is_some() { Some(now) } else { warned_at };
        all.insert(id, Entry { transfer, warned_at });
        warning
    }

    /// Forgets a transfer that has ended, if it is known.
    pub fn remove(&self, id: TransferId) {
        self.0.lock().remove(&id);
    }

    /// All transfers.
    pub fn all(&self) -> Vec<Transfer> {
        self.0.lock().values().map(|entry| entry.transfer.clone()).collect()
    }
}
