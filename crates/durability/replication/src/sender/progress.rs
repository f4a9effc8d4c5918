//! How far one replica is with its snapshot and with the log.

use tessera_log::Log;
use tessera_slot::{Millis, Offset, TransferKind, TransferMeter, TransferReport, TransferSample};

/// A replica is catching up once it lacks more bytes than this.
const FAR_BEHIND: u64 = 4 << 20;
/// Its transfer has ended when it lacks no more than this.
const CAUGHT_UP: u64 = 256 << 10;
/// A replica that lacks more than this part of the backlog may have full sockets, whose contents
/// it would lose in a restart.
const BACKLOG_PART: u64 = 8;

/// The state of a replica's snapshot.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Snapshot {
    Awaited,
    /// This part of it was sent.
    Sending(f64),
    /// All of it was sent, and the replica has not acknowledged it.
    Loading,
    /// The replica follows the stream.
    Loaded,
}

#[derive(Debug)]
struct Transfer {
    kind: TransferKind,
    meter: TransferMeter,
    payload_bytes: u64,
    /// The replica's place in the log when the transfer began.
    from: Option<Offset>,
}

impl Transfer {
    fn new(kind: TransferKind) -> Transfer {
        Transfer { kind, meter: TransferMeter::default(), payload_bytes: 0, from: None }
    }
}

/// The progress of one replica.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    transfer: Option<Transfer>,
    /// The offset of the snapshot, or where the replica has resumed.
    start: Offset,
    is_behind: bool,
}

impl Tracker {
    pub(super) fn begin(&mut self, kind: TransferKind) {
        self.transfer = Some(Transfer::new(kind));
    }

    /// The replica gets the log from this offset on. It counts as behind until it is measured.
    pub(super) fn start_at(&mut self, offset: Offset) {
        self.start = offset;
        self.is_behind = self.transfer.as_ref().is_none_or(|it| it.kind != TransferKind::Backup);
    }

    pub(super) fn note_payload(&mut self, bytes: usize) {
        if let Some(transfer) = &mut self.transfer {
            transfer.payload_bytes += bytes as u64;
        }
    }

    /// As [`SessionStatus::resumes_at`](crate::SessionStatus::resumes_at).
    pub(super) fn resumes_at(&self, acked: Offset) -> Option<Offset> {
        self.is_behind.then_some(acked.max(self.start))
    }

    /// `position` is the offset up to which the log was sent; `None`: none is kept for the replica.
    pub(super) fn measure(
        &mut self,
        now: Millis,
        log: &Log,
        snapshot: Snapshot,
        position: Option<Offset>,
    ) -> Option<(TransferKind, TransferReport)> {
        let end = log.offset();
        let lag = position.map_or(0, |position| end.0.saturating_sub(position.0));
        if snapshot == Snapshot::Loaded {
            self.is_behind = lag > log.backlog_limit() / BACKLOG_PART;
            if lag <= CAUGHT_UP {
                self.transfer = None;
            } else if lag > FAR_BEHIND && self.transfer.is_none() {
                self.begin(TransferKind::CatchUp);
            }
        }
        let transfer = self.transfer.as_mut()?;
        let of_log = position.map_or(0, |at| at.0 - transfer.from.get_or_insert(at).0);
        let sample = TransferSample {
            snapshot_done: match snapshot {
                Snapshot::Awaited => 0.0,
                Snapshot::Sending(done) => done,
                Snapshot::Loading | Snapshot::Loaded => 1.0,
            },
            sent: transfer.payload_bytes + of_log,
            lag,
            written: of_log + lag,
            is_paused: matches!(snapshot, Snapshot::Awaited | Snapshot::Loading),
        };
        Some((transfer.kind, transfer.meter.sample(now, sample)))
    }
}
