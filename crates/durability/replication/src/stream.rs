//! A replica's stream: the part of the log that it has not been sent yet.

use crate::{Notice, SessionFault};
use tessera_log::{LogLost, Reader};
use tessera_slot::Offset;

/// Why a replica's connection is to be closed. `E` is the error of its socket.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum SendError<E> {
    #[error("{0}")]
    Socket(E),
    #[error(transparent)]
    Log(#[from] LogLost),
    #[error(transparent)]
    Session(#[from] SessionFault),
    #[error("the history has got another name")]
    LogRenamed,
    #[error("the snapshot failed")]
    Snapshot,
}

/// The traffic of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sent {
    /// The bytes that were sent.
    pub bytes: u64,
    /// The number of writes that sent them.
    pub writes: u64,
}

impl Sent {
    /// One more write has sent so many bytes.
    #[inline]
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        self.writes += 1;
    }

    /// The combined result of two sends.
    #[inline]
    pub fn and(self, other: Sent) -> Sent {
        Sent { bytes: self.bytes + other.bytes, writes: self.writes + other.writes }
    }
}

/// How far sending came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// All there is.
    All,
    /// The socket takes no more for now.
    Full,
    /// As much as was to be sent at most.
    Enough,
}

/// The log from where a replica is, on its way to that replica.
#[derive(Debug)]
pub struct LogStream {
    reader: Reader,
    /// The unsent bytes of a notice, and its place: the end of an append.
    notice: (Vec<u8>, Offset),
    is_full: bool,
    sent: Sent,
}

impl LogStream {
    /// The stream from where this reader stands.
    pub fn new(reader: Reader) -> LogStream {
        let notice = (Vec::new(), Offset(0));
        LogStream { reader, notice, is_full: false, sent: Sent::default() }
    }

    /// Has a notice sent behind what the log holds now. It replaces one that is still far ahead.
    pub fn notify(&mut self, notice: Notice) {
        let ((bytes, place), at) = (&mut self.notice, self.reader.offset());
        if bytes.is_empty() {
            *place = at.plus(self.reader.lag());
        } else if *place > at {
            bytes.clear();
        } else {
            return;
        }
        notice.encode(bytes);
    }

    /// Bytes that are not sent.
    #[inline]
    pub fn lag(&self) -> u64 {
        self.reader.lag()
    }

    /// The stream's place in the log.
    #[inline]
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Whether the socket took no more when it was last tried.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// The traffic since the last call.
    #[inline]
    pub fn take_sent(&mut self) -> Sent {
        std::mem::take(&mut self.sent)
    }

    /// Sends what there is, up to `budget` bytes. `send` is the socket's: it gives how many bytes
    /// it has taken, `None` for none for now.
    ///
    /// # Errors
    /// Why the connection is to be closed.
    pub fn send<E>(
        &mut self,
        mut send: impl FnMut(&[u8]) -> Result<Option<usize>, E>,
        mut budget: usize,
    ) -> Result<Progress, SendError<E>> {
        let progress = loop {
            let mut found = self.reader.peek()?.len();
            if let (notice, place) = &mut self.notice
                && !notice.is_empty()
            {
                found = found.min((place.0 - self.reader.offset().0) as usize);
                if *place == self.reader.offset() {
                    let taken = send(notice).map_err(SendError::Socket)?;
                    let Some(count) = taken else { break Progress::Full };
                    self.sent.add(count);
                    notice.drain(..count);
                    continue;
                }
            }
            if found == 0 {
                break Progress::All;
            }
            if self.reader.is_renamed() {
                // The replica would count this to the old replication log, and could not resume.
                return Err(SendError::LogRenamed);
            }
            let bytes = &self.reader.peek()?[..found];
            if budget == 0 {
                break Progress::Enough;
            }
            let bytes = &bytes[..bytes.len().min(budget)];
            let Some(count) = send(bytes).map_err(SendError::Socket)? else { break Progress::Full };
            budget -= count;
            self.sent.add(count);
            self.reader.advance(count);
        };
        self.is_full = progress == Progress::Full;
        Ok(progress)
    }
}
