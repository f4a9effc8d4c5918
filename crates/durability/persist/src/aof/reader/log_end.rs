//! The last bytes of the replication log, as the files have them.
//!
//! They become the backlog of a restarted server, so that replicas which are behind can resume.

use std::collections::VecDeque;
use tessera_slot::Offset;

/// The last bytes of the replication log that were read without a gap.
#[derive(Debug, Default)]
pub struct LogEnd {
    pub(super) most: u64,
    bytes: VecDeque<u8>,
    /// The offset behind them.
    end: Offset,
}

impl LogEnd {
    /// Keeps at most so many bytes.
    pub fn new(most: u64) -> LogEnd {
        LogEnd { most, ..LogEnd::default() }
    }

    /// Adds bytes that begin at this offset. Earlier ones are dropped unless they end there.
    pub(super) fn push(&mut self, at: Offset, bytes: &[u8]) {
        let most = usize::try_from(self.most).unwrap_or(usize::MAX);
        let new = &bytes[bytes.len().saturating_sub(most)..];
        let room = if at == self.end { most - new.len() } else { 0 };
        self.bytes.drain(..self.bytes.len().saturating_sub(room));
        self.bytes.extend(new);
        self.end = Offset(at.0.wrapping_add(bytes.len() as u64));
    }

    /// The bytes that end at this offset. An unfinished transaction may lie beyond it.
    pub fn until(mut self, end: Offset) -> Vec<u8> {
        let beyond = self.end.0.checked_sub(end.0).unwrap_or(u64::MAX);
        let len = (self.bytes.len() as u64).saturating_sub(beyond);
        self.bytes.truncate(len as usize);
        self.bytes.into()
    }
}
