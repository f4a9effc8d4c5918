//! Checks a file against its checksums while it is read.

use super::{CommandReader, Found, PORTION, ReadError, Start};
use crate::aof::checksum::{Checksum, LINE_LEN};
use std::io::{self, Read};

/// Commands that are passed over together.
const BATCH: usize = 64;

/// Accepts a file that was edited on purpose. `correct` gets the position of each wrong checksum,
/// and the line of the same length that must replace it. Reading ends at any other fault.
///
/// # Errors
/// Any error of the source or of `correct`.
pub fn correct_checksums(
    source: impl Read,
    start: Start,
    mut correct: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut reader = CommandReader::new(source, start);
    reader.corrections = Some(Vec::new());
    loop {
        let has_more = match reader.next(BATCH) {
            Err(ReadError::Io(error)) => return Err(error),
            outcome => matches!(outcome, Ok(Some(_))),
        };
        for (at, checksum) in reader.corrections.iter_mut().flat_map(|all| all.drain(..)) {
            correct(at, &checksum.to_line())?;
        }
        if !has_more {
            return Ok(());
        }
    }
}

impl<R: Read> CommandReader<R> {
    /// Adds all bytes that have been taken to the checksum, and gives the tail its own.
    pub(super) fn sum_up(&mut self) {
        if self.tail.len >= self.summed_to {
            self.sum_to(self.tail.len);
            self.tail.checksum = self.checksum;
        }
        self.sum_to(self.position());
    }

    fn sum_to(&mut self, end: u64) {
        let start = std::mem::replace(&mut self.summed_to, end);
        if start < end {
            let in_buffer = |at: u64| (at - self.buffer_at) as usize;
            self.checksum.update(&self.buffer[in_buffer(start)..in_buffer(end)]);
        }
    }

    /// The buffer begins with this checksum, in a line of `len` bytes.
    pub(super) fn take_checksum(
        &mut self,
        stored: Checksum,
        len: usize,
    ) -> Result<Found, ReadError> {
        self.sum_up();
        if stored != self.checksum {
            let at = self.position();
            let Some(corrections) = &mut self.corrections else {
                return Err(ReadError::Mismatch { at, checked_up_to: self.checked_to });
            };
            corrections.push((at, self.checksum));
            // Later checksums cover this one.
            self.buffer[self.taken..][..len].copy_from_slice(&self.checksum.to_line());
        }
        self.leave_out(len);
        self.advance(len);
        self.checked_to = self.tail.len;
        Ok(Found::Passed)
    }

    /// Whether a checksum follows the start of the unfinished command. A crash cuts a file short
    /// after its last checksum, so the command's length is damaged then. Reading cannot go on.
    pub(super) fn has_checksum_ahead(&mut self) -> io::Result<bool> {
        let mut window = Vec::new();
        let unread = self.source.by_ref().take(self.left);
        let mut rest = (&self.buffer[self.taken..self.filled]).chain(unread);
        while rest.by_ref().take(PORTION as u64).read_to_end(&mut window)? > 0 {
            if Checksum::is_among(&window) {
                return Ok(true);
            }
            window.drain(..window.len().saturating_sub(LINE_LEN));
        }
        Ok(false)
    }
}
