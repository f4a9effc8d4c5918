//! The link as INFO and ROLE show it.

use tessera_slot::Millis;

use super::{Ending, ReplicaLink, State};

/// How far the link is, in the words of ROLE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkPhase {
    /// The link is not connected; a new attempt is due.
    Connect,
    /// The connection is being made.
    Connecting,
    /// Connected; talking about how to synchronize.
    Handshake,
    /// A full resync.
    Sync,
    /// The link is up.
    Connected,
}

impl LinkPhase {
    /// The word that ROLE gives.
    pub fn name(self) -> &'static str {
        match self {
            LinkPhase::Connect => "connect",
            LinkPhase::Connecting => "connecting",
            LinkPhase::Handshake => "handshake",
            LinkPhase::Sync => "sync",
            LinkPhase::Connected => "connected",
        }
    }
}

/// How much of a full resync's payload has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transfer {
    /// Bytes in all, if the primary knew it or all have come (`master_sync_total_bytes`).
    pub total: Option<u64>,
    /// Bytes received (`master_sync_read_bytes`).
    pub read: u64,
    /// Seconds since bytes came (`master_sync_last_io_seconds_ago`).
    pub last_io_seconds: u64,
}

/// The fields of INFO about a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkStatus {
    /// How far it is. `Connected` is `master_link_status:up`, `Sync` is
    /// `master_sync_in_progress:1`.
    pub phase: LinkPhase,
    /// Seconds since the primary was heard of (`master_last_io_seconds_ago`); `None` while not up.
    pub last_io_seconds: Option<u64>,
    /// Seconds since the link was lost (`master_link_down_since_seconds`); `None` if it is up or
    /// never was.
    pub down_seconds: Option<u64>,
    /// The payload, while it is awaited, comes or is loaded.
    pub transfer: Option<Transfer>,
}

impl ReplicaLink {
    /// The link as INFO and ROLE show it.
    pub fn status(&self, now: Millis) -> LinkStatus {
        let phase = self.phase();
        let up = phase == LinkPhase::Connected;
        LinkStatus {
            phase,
            last_io_seconds: up.then(|| now.since(self.last_io) / 1000),
            down_seconds: self.down_since.map(|since| now.since(since) / 1000),
            transfer: self.transfer(now),
        }
    }

    /// When the primary was last heard of, or the present attempt to connect began.
    pub fn last_io(&self) -> Millis {
        self.last_io
    }

    fn phase(&self) -> LinkPhase {
        match self.state {
            State::Waiting { .. } => LinkPhase::Connect,
            State::Connecting => LinkPhase::Connecting,
            State::Handshake { .. } | State::AwaitPsync => LinkPhase::Handshake,
            State::AwaitPayload { .. } | State::Payload { .. } | State::Loading { .. } => {
                LinkPhase::Sync
            }
            State::Streaming { .. } => LinkPhase::Connected,
        }
    }

    fn transfer(&self, now: Millis) -> Option<Transfer> {
        let (total, read) = match self.state {
            State::AwaitPayload { .. } => (None, 0),
            State::Payload { ending: Ending::Length { left, total }, .. } => {
                (Some(total), total - left)
            }
            State::Payload { ending: Ending::Mark { read, .. }, .. } => (None, read),
            State::Loading { length, .. } => (Some(length), length),
            _ => return None,
        };
        Some(Transfer { total, read, last_io_seconds: now.since(self.last_io) / 1000 })
    }
}
