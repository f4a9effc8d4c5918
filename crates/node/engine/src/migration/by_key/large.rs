//! The command that takes a key with a large value to another server, piece by piece.
//!
//! The command says how long the value is before it comes. So the value is read twice: first to be
//! measured, then to be sent. Its slot is locked for a piece at a time, and no more than a piece is
//! in memory. Nobody changes it meanwhile, since its key is held; but it may vanish.

use crate::{Engine, Mode};
use std::io::Write;
use tessera_dataset::LargePayload;
use tessera_log::ReplId;
use tessera_store::{Busy, KeyHash, Reading, Shown, WaitBudget};

/// How the other server is asked to take a key.
pub(super) struct Order {
    pub(super) verb: &'static str,
    /// Milliseconds that the key has still to live; 0: no end.
    pub(super) ttl: String,
    pub(super) replace: bool,
}

impl Order {
    /// Appends what stands before the payload, which has this length.
    pub(super) fn begin(&self, key: &[u8], len: usize, out: &mut Vec<u8>) {
        let args = if self.replace { 5 } else { 4 };
        put(out, format_args!("*{args}\r\n${}\r\n{}\r\n", self.verb.len(), self.verb));
        put(out, format_args!("${}\r\n", key.len()));
        out.extend_from_slice(key);
        put(out, format_args!("\r\n${}\r\n{}\r\n${len}\r\n", self.ttl.len(), self.ttl));
    }

    /// Appends what stands behind the payload.
    pub(super) fn end(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"\r\n");
        if self.replace {
            out.extend_from_slice(b"$7\r\nREPLACE\r\n");
        }
    }
}

fn put(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to memory does not fail");
}

/// The outcome of [`LargeParcel::write_on`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Piece {
    /// There is more.
    More,
    /// The command is complete.
    Last,
    /// The value has vanished, and nothing of the command has been appended yet.
    Nothing,
    /// The value has vanished in the middle of the command, which cannot be completed.
    Torn,
}

/// The command for a large value, as far as it is written.
pub struct LargeParcel<'e> {
    engine: &'e Engine,
    /// The number of the thread that writes it.
    thread: usize,
    hash: KeyHash,
    order: Order,
    reading: Reading,
    /// `None`: a round begins.
    payload: Option<LargePayload>,
    /// The rest of the payload is written without the slot.
    is_shown: bool,
    /// Bytes of the payload in this round.
    len: usize,
    /// The length of the payload, once it is measured.
    measured: Option<usize>,
    /// The replication log in which the value was found: another one has other values.
    repl_id: ReplId,
}

impl<'e> LargeParcel<'e> {
    pub(super) fn new(
        engine: &'e Engine,
        thread: usize,
        hash: KeyHash,
        order: Order,
        reading: Reading,
    ) -> LargeParcel<'e> {
        let repl_id = engine.log.identity().id;
        let (payload, len, measured) = (None, 0, None);
        LargeParcel {
            engine,
            thread,
            hash,
            order,
            reading,
            payload,
            is_shown: false,
            len,
            measured,
            repl_id,
        }
    }

    /// Measures the next piece, or appends it. The calling thread is the one that has packed the
    /// key, and is not under the global lock.
    ///
    /// # Errors
    /// If the slot is locked for longer than a thread waits: it is to be tried again.
    pub fn write_on(&mut self, out: &mut Vec<u8>) -> Result<Piece, Busy> {
        let (mut piece, begins) = (Vec::new(), self.payload.is_none());
        let Some(more) = self.read_on(&mut piece)? else {
            return Ok(if self.measured.is_some() { Piece::Torn } else { Piece::Nothing });
        };
        self.len += piece.len();
        let Some(measured) = self.measured else {
            if !more {
                self.measured = Some(std::mem::take(&mut self.len));
            }
            return Ok(Piece::More);
        };
        if begins {
            self.order.begin(&self.reading.head().key, measured, out);
        }
        out.extend_from_slice(&piece);
        if more {
            return Ok(Piece::More);
        }
        if self.len != measured {
            return Ok(Piece::Torn);
        }
        self.order.end(out);
        Ok(Piece::Last)
    }

    /// Appends the next piece of the payload. False: it was the last. `None`: the value is gone.
    fn read_on(&mut self, piece: &mut Vec<u8>) -> Result<Option<bool>, Busy> {
        if self.is_shown {
            return Ok(Some(self.write_rest(piece)));
        }
        let wait_budget = WaitBudget::for_iteration();
        let mut global = self.engine.keyspace.enter(self.thread);
        let is_same = !self.engine.mode().intersects(Mode::REPLICA.union(Mode::LOADING))
            && self.engine.log.identity().id == self.repl_id;
        let mut guard = global.lock_within(self.hash.slot(), &wait_budget)?;
        let head = self.reading.head().clone();
        let payload = self.payload.get_or_insert_with(|| LargePayload::begin(&head, piece));
        let see = |shown: Shown<'_>| payload.put(&head, shown, piece);
        let more = match is_same {
            true => guard.read_on(self.hash, &mut self.reading, see),
            false => None,
        };
        let is_last = more == Some(false);
        let remains = is_last.then(|| guard.read_again(self.hash, &mut self.reading));
        drop(guard);
        drop(global);
        drop(remains);
        Ok(if is_last { Some(self.write_rest(piece)) } else { more })
    }

    /// Appends the next piece of a value that has been shown in full. False: it was the last.
    fn write_rest(&mut self, piece: &mut Vec<u8>) -> bool {
        let mut payload = self.payload.take().expect("it has begun");
        self.is_shown = payload.put_deferred(piece);
        if self.is_shown {
            self.payload = Some(payload);
        } else {
            payload.end(piece);
        }
        self.is_shown
    }
}

impl Drop for LargeParcel<'_> {
    fn drop(&mut self) {
        let mut global = self.engine.keyspace.enter(self.thread);
        let remains = loop {
            if let Some(mut guard) = global.lock_or_yield(self.hash.slot()) {
                break guard.end_reading(self.hash, &self.reading);
            }
        };
        drop(global);
        drop(remains);
    }
}
