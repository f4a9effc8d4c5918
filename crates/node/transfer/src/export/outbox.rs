//! The bytes on their way to a migration's target, and how far the target is with them.
//!
//! Socket buffers hide megabytes. Tessera answers each ACK once it has run and committed all that
//! came before, so its replies tell how much is still in them.

use std::collections::VecDeque;
use tessera_slot::Millis;

/// A target is behind if a reply takes longer than this, in milliseconds.
const BEHIND_AFTER: u64 = 100;

/// The bytes that stay free for the messages of one iteration, such as an ACK. They would otherwise
/// double a buffer that a large value has filled exactly.
const MESSAGE_ROOM: usize = 4 << 10;

/// An ACK that is not answered yet.
#[derive(Clone, Copy, Debug)]
struct Question {
    asked: Millis,
    /// The bytes of data that precede it.
    data: u64,
}

/// Whole commands for the target. Times are by the monotonic clock.
#[derive(Debug, Default)]
pub struct Outbox {
    bytes: Vec<u8>,
    /// How many of them the connection has taken.
    taken: usize,
    /// The bytes that the connection has taken since it was opened.
    total: u64,
    /// Since when the connection has refused bytes.
    full_since: Option<Millis>,
    /// When the target last answered a question, or made room in a full connection.
    advanced: Millis,
    /// The bytes of the snapshot and of writes so far, and those that the target has confirmed.
    data: u64,
    confirmed: u64,
    questions: VecDeque<Question>,
    /// How long the last reply took, in milliseconds.
    reply_time: u64,
}

impl Outbox {
    /// The bytes that the connection has not taken yet.
    pub fn unsent(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    /// The connection has taken the first `count` bytes of [`Outbox::unsent`].
    pub fn note_taken(&mut self, count: usize, now: Millis) {
        self.taken += count;
        self.total += count as u64;
        if self.full_since.take().is_some() {
            self.advanced = now;
        }
    }

    /// The connection takes nothing now.
    pub fn note_full(&mut self, now: Millis) {
        self.full_since.get_or_insert(now);
    }

    /// The buffer to which whole commands are appended.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        self.drop_taken();
        &mut self.bytes
    }

    fn drop_taken(&mut self) {
        // A slow target never lets the buffer run empty.
        if self.taken >= self.unsent().len() {
            self.bytes.drain(..self.taken);
            self.taken = 0;
        }
    }

    fn has_room(&self, more: usize) -> bool {
        self.bytes.capacity() - self.bytes.len() >= more + MESSAGE_ROOM
    }

    pub(super) fn push_data(&mut self, commands: &[u8]) {
        self.drop_taken();
        if !self.has_room(commands.len()) {
            self.bytes.reserve(commands.len() + 2 * MESSAGE_ROOM);
        }
        self.bytes.extend_from_slice(commands);
        self.data += commands.len() as u64;
    }

    /// An ACK was appended, which the target answers.
    pub(super) fn note_question(&mut self, now: Millis) {
        self.questions.push_back(Question { asked: now, data: self.data });
    }

    pub(super) fn note_reply(&mut self, now: Millis) {
        if let Some(question) = self.questions.pop_front() {
            self.confirmed = question.data;
            self.reply_time = now.since(question.asked);
            self.advanced = now;
        }
    }

    /// The target's ACKs are not replies, and so confirm nothing.
    pub(super) fn forget_questions(&mut self) {
        self.questions.clear();
        self.reply_time = 0;
    }

    /// The bytes of data that follow the last question.
    pub(super) fn unasked(&self) -> u64 {
        self.data - self.questions.back().map_or(self.confirmed, |question| question.data)
    }

    /// The bytes that the target still has to run. What has left counts only if it is behind.
    pub(super) fn outstanding(&self, now: Millis) -> u64 {
        let waited = self.questions.front().map_or(0, |question| now.since(question.asked));
        let is_behind = waited.max(self.reply_time) > BEHIND_AFTER;
        let unconfirmed = if is_behind { self.data - self.confirmed } else { 0 };
        unconfirmed.max(self.unsent().len() as u64)
    }

    /// For how many milliseconds the target has been awaited without any progress.
    pub(super) fn stalled_for(&self, now: Millis) -> u64 {
        let asked = self.questions.front().map(|question| question.asked);
        let awaited = self.full_since.into_iter().chain(asked).min();
        awaited.map_or(0, |since| now.since(since.max(self.advanced)))
    }

    pub(super) fn advanced(&self) -> Millis {
        self.advanced
    }

    pub(super) fn is_full(&self) -> bool {
        self.full_since.is_some()
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    pub(super) fn validate(&self) {
        assert!(self.taken <= self.bytes.len(), "the connection has taken more than there was");
        let oldest = self.questions.front().map_or(self.data, |question| question.data);
        assert!(self.confirmed <= oldest && oldest <= self.data, "questions are out of order");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_after_a_large_value_does_not_double_the_buffer() {
        let mut outbox = Outbox::default();
        outbox.push_data(&vec![0; 1 << 20]);
        outbox.buffer().extend_from_slice(&[0; 50]);
        assert!(outbox.bytes.capacity() < 3 << 19);
    }
}
