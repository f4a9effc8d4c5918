//! A connection's replies, from when they are written until they have left.
//!
//! All replies leave by [`Output::send`]. A gate ([`super::gates`]) holds what is written after it,
//! and so does a reply that waits for its commit ([`super::held`]). What was written before leaves.
//!
//! Not here: the stream of a replica (`sender.rs`), which follows the replies.

use super::held::Holding;
use super::shared::{PARTS, SharedStrings};
use super::spare::{KEEP_BUFFER, PIECE, Spare};
use crate::net::socket::ClientSocket;
use rustix::io::Errno;
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_config::special::OutputLimit;
use tessera_engine::Excess;
use tessera_engine::{ClientInfo, ClientKind};
use tessera_replication::{Held, HeldReplies, Release};
use tessera_resp::Reply;
use tessera_slot::{Millis, Offset};
use tessera_store::SharedBytes;

/// How much output is sent before the iteration ends, if the peer takes it: a part of the
/// second-level cache.
pub(super) const MUCH_OUTPUT: usize = 256 << 10;
/// Shared strings take neither cache nor new memory, so a client that keeps up gets them in writes
/// that are this many times larger.
const SHARED_DISCOUNT: usize = 4;
/// So much output does not count against a client: elsewhere every client has a buffer of this
/// size, which its limit is not about.
const SMALL_OUTPUT: usize = 16 << 10;

/// A connection's replies.
pub(crate) struct Output {
    /// Where commands write.
    pub(crate) reply: Reply,
    /// Answers that come before those of `reply`, in pieces.
    queue: VecDeque<Vec<u8>>,
    /// Their bytes.
    queued: usize,
    /// Bytes that their buffers take.
    queue_room: usize,
    /// Bytes of the first piece, or of `reply` if there is none, that were sent.
    sent: usize,
    /// The large strings that belong into the gaps of all those bytes.
    shared: SharedStrings,
    /// All bytes that have left. Gates and holds stand at positions that count from the first one.
    gone: u64,
    /// The position of the gate of WAIT, while it is closed.
    gate: Option<u64>,
    pub(super) held: HeldReplies,
    /// The position up to which the holds let output leave when they were last looked at.
    released: Release,
    /// Whether too much of it is pending.
    excess: Excess,
    /// How much output is sent before the iteration ends.
    much_output: usize,
    /// The client has taken something since this was last asked.
    has_taken: bool,
    /// The socket has taken much output at once, and no output has had to wait since.
    keeps_up: bool,
    /// The socket was full when something was last sent.
    is_stuck: bool,
}

impl Default for Output {
    fn default() -> Output {
        Output {
            reply: Reply::default(),
            queue: VecDeque::new(),
            queued: 0,
            queue_room: 0,
            sent: 0,
            shared: SharedStrings::default(),
            gone: 0,
            gate: None,
            held: HeldReplies::default(),
            released: Release::All,
            excess: Excess::default(),
            much_output: MUCH_OUTPUT,
            has_taken: false,
            keeps_up: false,
            is_stuck: false,
        }
    }
}

/// How far sending came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sending {
    /// All has left.
    Done,
    /// All has left that stands before a closed gate.
    Held,
    /// The socket takes no more for now.
    Full,
    /// A hold has failed in a way that no reply can tell. The connection is to be closed.
    Failed,
}

impl Output {
    /// Takes a spare buffer for replies, if there is none. Without this each iteration would leave
    /// one more buffer than the one before.
    #[inline]
    pub(super) fn take_buffer(&mut self, spare: &mut Spare) {
        if self.reply.buf.capacity() == 0
            && let Some(buffer) = spare.pop()
        {
            self.reply.buf = buffer;
        }
    }

    /// Bytes that have not left.
    pub(crate) fn pending(&self) -> usize {
        self.queued + self.reply.buf.len() - self.sent + self.shared.pending()
    }

    /// The output's own bytes that have left.
    fn own_gone(&self) -> u64 {
        self.gone - self.shared.gone
    }

    /// The output's own bytes before this place in `reply`.
    fn own_before(&self, at: usize) -> u64 {
        self.own_gone() + (self.queued + at) as u64 - self.sent as u64
    }

    /// Takes the strings for the gaps in `reply`.
    #[inline(never)]
    pub(super) fn take_shared(&mut self, strings: &mut Vec<(usize, SharedBytes)>) {
        strings.drain(..).for_each(|(at, string)| self.shared.push(self.own_before(at), string));
    }

    /// Whether so much is to be sent that it should not wait for the end of the iteration: the same
    /// cached memory then serves for what follows.
    #[inline]
    pub(super) fn is_much(&self) -> bool {
        self.weight() >= self.much_output
    }

    /// The bytes that count toward [`MUCH_OUTPUT`].
    #[inline]
    fn weight(&self) -> usize {
        let shared = self.shared.kept();
        self.reply.buf.len() + if self.keeps_up { shared / SHARED_DISCOUNT } else { shared }
    }

    /// Closes a gate behind what was written so far: what follows stays until it is opened.
    pub(super) fn close_gate(&mut self) {
        self.gate = Some(self.end());
    }

    /// Opens the gate that was closed by [`Output::close_gate`].
    pub(super) fn open_gate(&mut self) {
        self.gate = None;
    }

    /// The position behind all that was written.
    pub(super) fn end(&self) -> u64 {
        self.gone + self.pending() as u64
    }

    /// Holds what was written behind `start` in `reply`, until the log is committed up to `offset`.
    #[inline(never)]
    pub(super) fn hold(
        &mut self,
        kind: Held,
        start: usize,
        (generation, offset): (u64, Offset),
        holding: &mut Holding,
    ) {
        let (end, start) = (self.end(), start.min(self.reply.buf.len()));
        let len = self.reply.buf.len() - start + self.shared.behind(self.own_before(start));
        self.held.hold(kind, end - len as u64..end, offset, generation);
        holding.forget_time();
    }

    /// Lets go of the holds that the gate admits. True if more may leave, or one has failed.
    pub(super) fn is_moved_by(&mut self, holding: &mut Holding) -> bool {
        let (gate, now) = holding.look();
        let waits = &mut holding.waits;
        let released = self.held.release(&gate, now, |wait| *waits = (waits.0 + 1, waits.1 + wait));
        std::mem::replace(&mut self.released, released) != released || released == Release::Failed
    }

    /// The position up to which the holds let output leave, and whether the connection ends there.
    #[inline(never)]
    fn release(&mut self, holding: &mut Holding) -> (u64, bool) {
        loop {
            self.is_moved_by(holding);
            let position = self.held.start().unwrap_or(u64::MAX);
            if self.released != Release::Failed {
                return (position, false);
            }
            if self.fail(holding).is_none() {
                return (position, true);
            }
        }
    }

    /// Replaces the replies that have failed by errors; `None`: the connection must end instead.
    #[cold]
    fn fail(&mut self, holding: &mut Holding) -> Option<()> {
        let mut bytes: Vec<u8> = self.queue.drain(..).flatten().collect();
        bytes.append(&mut self.reply.buf);
        bytes.drain(..std::mem::take(&mut self.sent));
        if !self.shared.is_empty() {
            bytes = self.shared.among(&bytes, self.own_gone()).collect::<Vec<_>>().concat();
            self.shared.take_buffers().for_each(drop);
        }
        (self.queued, self.queue_room) = (0, 0);
        let behind_gate = self.gate.map(|gate| self.gone + bytes.len() as u64 - gate);
        let (gate, now) = holding.look();
        let (errors, must_close) = self.held.fail(&mut bytes, self.gone, &gate, now);
        holding.failed += errors;
        self.reply.buf = bytes;
        self.gate = behind_gate.map(|behind| self.end().saturating_sub(behind));
        (!must_close).then_some(())
    }

    /// Sends what may leave.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(super) fn send(
        &mut self,
        socket: &mut ClientSocket,
        info: &ClientInfo,
        spare: &mut Spare,
    ) -> Result<Sending, Errno> {
        spare.sent.largest = spare.sent.largest.max(self.pending());
        let (released, must_end) =
            if self.held.is_empty() { (u64::MAX, false) } else { self.release(&mut spare.holding) };
        let until = self.gate.map_or(released, |gate| gate.min(released));
        let sending = self.send_until(until, socket, info, spare)?;
        Ok(if must_end { Sending::Failed } else { sending })
    }

    /// Sends the bytes before a position.
    #[inline]
    fn send_until(
        &mut self,
        until: u64,
        socket: &mut ClientSocket,
        info: &ClientInfo,
        spare: &mut Spare,
    ) -> Result<Sending, Errno> {
        loop {
            let piece = self.queue.front().unwrap_or(&self.reply.buf);
            if self.sent == piece.len() {
                let Some(piece) = self.queue.pop_front() else { break };
                self.queued -= piece.len();
                self.queue_room -= piece.capacity();
                spare.give_back(piece);
                self.sent = 0;
                continue;
            }
            let bytes = &piece[self.sent..];
            let may_leave = until.saturating_sub(self.gone) as usize;
            if may_leave == 0 {
                self.put_by();
                return Ok(self.stop(Sending::Held, info, spare));
            }
            let taken = if self.shared.is_empty() {
                socket.send(&bytes[..may_leave.min(bytes.len())])?
            } else {
                let (own, mut parts) = ((bytes, self.own_gone()), [IoSlice::new(&[]); PARTS]);
                socket.send_parts(self.shared.gather(own, may_leave, &mut parts))?
            };
            let Some(count) = taken else {
                self.put_by();
                return Ok(self.stop(Sending::Full, info, spare));
            };
            self.count(count, info, spare);
        }
        (self.sent, self.is_stuck) = (0, false);
        self.much_output = spare.much_output;
        if self.reply.buf.capacity() > 0 {
            spare.give_back(std::mem::take(&mut self.reply.buf));
        }
        self.reply.room.settle(0, 0);
        self.note(info);
        Ok(if self.held.is_empty() { Sending::Done } else { Sending::Held })
    }

    /// Why some output stays unsent.
    fn stop(&mut self, sending: Sending, info: &ClientInfo, spare: &Spare) -> Sending {
        (self.keeps_up, self.is_stuck) = (false, sending == Sending::Full);
        self.much_output = self.weight() + spare.much_output;
        self.reserve();
        self.note(info);
        sending
    }

    /// Reserves its own buffers. Shared strings are data, or serve several owners. A small buffer
    /// that only waits for a commit is not worth the budget's lock.
    fn reserve(&mut self) {
        let (buffer, queue) = (self.reply.buf.capacity(), self.queue_room);
        match self.is_stuck || buffer + queue > KEEP_BUFFER {
            true => self.reply.room.settle(buffer, queue),
            false => self.reply.room.settle(0, 0),
        }
    }

    /// Gives up the room of its buffer, to which nothing is added for now.
    pub(super) fn fit(&mut self) {
        if self.queue.is_empty() {
            self.reply.buf.drain(..std::mem::take(&mut self.sent));
        }
        self.reply.buf.shrink_to_fit();
        self.reserve();
    }

    /// Whether output piles up, because the socket is full or much of it waits for a commit.
    pub(super) fn piles_up(&self) -> bool {
        self.is_stuck || !self.held.is_empty() && self.pending() > KEEP_BUFFER
    }

    /// Whether the socket was full when something was last sent.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Records that `bytes` bytes were sent.
    fn count(&mut self, bytes: usize, info: &ClientInfo, spare: &mut Spare) {
        self.sent += match self.shared.is_empty() {
            true => bytes,
            false => self.shared.advance(self.own_gone(), bytes, spare),
        };
        self.gone += bytes as u64;
        self.has_taken = true;
        self.keeps_up |= bytes >= MUCH_OUTPUT;
        // Only the connection's thread counts, so no atomic addition is needed.
        info.activity
            .total_out
            .store(info.activity.total_out.load(Relaxed) + bytes as u64, Relaxed);
        match info.kind() == ClientKind::Replica {
            true => spare.sent.to_replicas.add(bytes),
            false => spare.sent.to_clients.add(bytes),
        }
    }

    /// No more leaves for now. A large buffer becomes a piece of the queue, so that no
    /// reply ever has to move what waits before it, and the room of a piece that is sent is free.
    fn put_by(&mut self) {
        if self.reply.buf.len() >= PIECE {
            let piece = std::mem::take(&mut self.reply.buf);
            self.queued += piece.len();
            self.queue_room += piece.capacity();
            self.queue.push_back(piece);
        } else if self.queue.is_empty() && self.sent >= self.reply.buf.len() / 2 {
            // Moving half of a small buffer at most once for each half costs constant time a byte.
            self.reply.buf.drain(..self.sent);
            self.sent = 0;
        }
    }

    /// Lets others see how much output waits.
    fn note(&self, info: &ClientInfo) {
        info.buffers.reply_bytes.store(self.pending(), Relaxed);
        let room = self.queue_room + self.reply.buf.capacity() + self.shared.kept();
        info.buffers.reply_room.store(room, Relaxed);
    }

    /// Whether the client has taken something since this was last asked.
    pub(super) fn take_has_taken(&mut self) -> bool {
        std::mem::take(&mut self.has_taken)
    }

    /// Whether too much output has piled up, by `client-output-buffer-limit`. `stream`: bytes that
    /// wait besides.
    pub(super) fn is_over_limit(
        &mut self,
        kind: ClientKind,
        stream: u64,
        config: &Config,
        now: Millis,
    ) -> bool {
        let limits = &config.network.client_output_buffer_limit;
        let limit = match kind {
            // A replica that resumes may be a whole backlog behind. A lower limit would cut it off
            // after each partial resynchronization, and would free no memory.
            ClientKind::Replica if limits.replica.hard_bytes > 0 => {
                let backlog = config.replication.repl_backlog_size.0;
                OutputLimit { hard_bytes: limits.replica.hard_bytes.max(backlog), ..limits.replica }
            }
            ClientKind::Replica => limits.replica,
            // Its clients have their limits at the coordinator, and its notes one of their own.
            ClientKind::Link => return false,
            ClientKind::PubSub => limits.pubsub,
            ClientKind::Normal | ClientKind::Primary => limits.normal,
        };
        let replies = match self.pending() {
            0..=SMALL_OUTPUT => 0,
            bytes => bytes as u64,
        };
        self.excess.is_too_much(replies + stream, &limit, now)
    }

    /// Whether so little is pending that no limit matters. Too much has not been pending since
    /// before this moment, then.
    #[inline]
    pub(super) fn is_within_any_limit(&mut self) -> bool {
        let is_little = self.pending() <= SMALL_OUTPUT;
        if is_little {
            self.excess = Excess::default();
        }
        is_little
    }

    /// Drops all output: the connection is about to be closed.
    pub(super) fn discard(&mut self) {
        *self = Output::default();
    }

    /// Takes all buffers: the connection is closed.
    pub(super) fn take_buffers(&mut self) -> impl Iterator<Item = Vec<u8>> {
        let own = [std::mem::take(&mut self.reply.buf)].into_iter();
        own.chain(std::mem::take(&mut self.queue)).chain(self.shared.take_buffers())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Read};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use tessera_replication::Gate;

    struct Peer {
        output: Output,
        socket: ClientSocket,
        info: ClientInfo,
        spare: Spare,
        far: UnixStream,
    }

    fn a_peer() -> Peer {
        let (near, far) = UnixStream::pair().expect("two sockets");
        far.set_nonblocking(true).expect("a socket can");
        Peer {
            output: Output::default(),
            socket: OwnedFd::from(near).into(),
            info: ClientInfo::new(1, String::new(), String::new(), 0, 0, 0),
            spare: Spare::default(),
            far,
        }
    }

    impl Peer {
        fn write(&mut self, text: &str) {
            self.output.reply.buf.extend_from_slice(text.as_bytes());
        }

        fn write_held(&mut self, text: &str, offset: u64) {
            let start = self.output.reply.buf.len();
            self.write(text);
            self.output.hold(Held::Reply, start, (0, Offset(offset)), &mut self.spare.holding);
        }

        fn write_shared(&mut self, text: &str) {
            let gap = self.output.reply.bulk_with_gap(text.len());
            self.output.take_shared(&mut vec![(gap, text.as_bytes().to_vec().into())]);
        }

        fn commit(&mut self, generation: u64, offset: u64) {
            self.spare.holding.shared.set(Gate {
                generation,
                offset: Some(Offset(offset)),
                ..Gate::OPEN
            });
            self.spare.holding.forget_time();
        }

        fn send(&mut self) -> Sending {
            self.output
                .send(&mut self.socket, &self.info, &mut self.spare)
                .expect("it is connected")
        }

        fn received(&mut self) -> String {
            let mut bytes = vec![0; 8 << 20];
            match self.far.read(&mut bytes) {
                Ok(count) => String::from_utf8_lossy(&bytes[..count]).into_owned(),
                Err(error) if error.kind() == ErrorKind::WouldBlock => String::new(),
                Err(error) => panic!("{error}"),
            }
        }
    }

    #[test]
    fn a_replica_may_be_a_whole_backlog_behind() {
        let mut config = Config::default();
        config.network.client_output_buffer_limit.replica.hard_bytes = 1000;
        let backlog = config.replication.repl_backlog_size.0;
        let is_over = |behind| {
            Output::default().is_over_limit(ClientKind::Replica, behind, &config, Millis(0))
        };
        assert_eq!([backlog - 1, backlog].map(is_over), [false, true]);
    }

    #[test]
    fn a_gate_holds_what_is_written_after_it() {
        let mut peer = a_peer();
        peer.write("before");
        peer.output.close_gate();
        peer.write("after");
        assert_eq!(peer.send(), Sending::Held);
        assert_eq!(peer.received(), "before");
        peer.write("wards");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        assert_eq!(peer.output.pending(), "afterwards".len());
        assert_eq!(peer.info.buffers.reply_bytes.load(Relaxed), "afterwards".len());

        peer.output.open_gate();
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "afterwards"));
        assert_eq!(peer.output.pending(), 0);
    }

    #[test]
    fn a_peer_that_is_always_behind_does_not_make_the_buffer_grow() {
        const PIECE: usize = 64 << 10;
        const WINDOW: usize = 1 << 20;
        let mut peer = a_peer();
        peer.far.set_nonblocking(false).expect("a socket can");
        peer.output.reply.buf.resize(WINDOW, 0);
        // When as much as is read is answered again, many times the window.
        let (mut written, mut read, mut piece) = (WINDOW, 0usize, vec![0; PIECE]);
        for round in 0..40 * WINDOW / PIECE {
            assert_eq!(peer.send(), Sending::Full, "{round}");
            peer.far.read_exact(&mut piece).expect("it is there");
            assert!(piece.iter().enumerate().all(|(at, &byte)| byte == byte_at(read + at)));
            read += PIECE;
            peer.output.reply.buf.extend((written..written + PIECE).map(byte_at));
            written += PIECE;
            // Then the buffers hold what is not read, and little more.
            let buffers = peer.output.queue.iter().chain([&peer.output.reply.buf]);
            let capacity: usize = buffers.map(Vec::capacity).sum();
            assert!(capacity <= 4 * WINDOW, "{capacity}");
            assert!(peer.output.pending() <= written - read, "what is sent does not wait");
        }

        /// The first window is zeros; what follows tells places apart.
        fn byte_at(at: usize) -> u8 {
            if at < WINDOW { 0 } else { (at % 251) as u8 }
        }
    }

    #[test]
    fn a_reply_leaves_when_what_it_depends_on_is_committed() {
        let mut peer = a_peer();
        peer.commit(0, 5);
        peer.write_held("old", 5);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "old"));
        peer.write_held("ten", 10);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        peer.write_held("twelve", 12);
        // WAIT, which is answered behind all of it.
        peer.output.close_gate();
        peer.commit(0, 10);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, "ten"));
        peer.output.open_gate();
        peer.write("waited");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        peer.commit(0, 12);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "twelvewaited"));
    }

    #[test]
    fn a_reply_of_a_replaced_log_becomes_an_error_and_the_others_stay() {
        let mut peer = a_peer();
        peer.commit(0, 5);
        peer.write("+first\r\n");
        peer.write_held("+OK\r\n", 10);
        peer.write("+PONG\r\n");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, "+first\r\n"));
        peer.commit(1, 100);
        assert_eq!(peer.send(), Sending::Done);
        let received = peer.received();
        let lines: Vec<&str> = received.lines().collect();
        assert!(
            matches!(lines[..], [error, "+PONG"] if error.starts_with("-UNCOMMITTED ")),
            "{lines:?}"
        );
    }

    #[test]
    fn a_pop_leaves_before_a_failed_message_ends_the_connection() {
        let mut peer = a_peer();
        peer.commit(0, 5);
        for (kind, text) in [(Held::Pop, "+job\r\n"), (Held::Message, "+event\r\n")] {
            let start = peer.output.reply.buf.len();
            peer.write(text);
            peer.output.hold(kind, start, (0, Offset(10)), &mut peer.spare.holding);
        }
        peer.write("+PONG\r\n");
        assert_eq!(peer.send(), Sending::Held);
        peer.commit(1, 10);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Failed, "+job\r\n"));
    }

    #[test]
    fn shared_strings_leave_in_their_places_and_are_counted_until_then() {
        let (mut peer, mut expected, mut all) = (a_peer(), String::new(), String::new());
        for (round, len) in [5, 700_000, 1, 40_000, 3 << 20].into_iter().enumerate() {
            // More strings than one call sends, and more own bytes than stay in one buffer.
            for letter in ('a'..='z').cycle().take(if len < 50_000 { 100 } else { 2 }) {
                let text = letter.to_string().repeat(len);
                peer.write_shared(&text);
                expected += &format!("${len}\r\n{text}\r\n");
            }
            let own = "-".repeat(round * PIECE / 2);
            peer.write(&own);
            expected += &own;
            peer.send();
            all += &peer.received();
            assert_eq!(peer.output.pending(), expected.len() - all.len());
            assert!(peer.info.buffers.reply_room.load(Relaxed) >= peer.output.pending());
        }
        while all.len() < expected.len() {
            peer.send();
            all += &peer.received();
        }
        assert!(all == expected && peer.output.pending() == 0);
    }

    #[test]
    fn a_held_reply_keeps_its_shared_string_back_and_may_fail_with_it() {
        let mut peer = a_peer();
        peer.commit(0, 5);
        peer.write_shared("early");
        let start = peer.output.reply.buf.len();
        peer.write_shared("held");
        peer.output.hold(Held::Reply, start, (0, Offset(10)), &mut peer.spare.holding);
        peer.write_shared("late");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, "$5\r\nearly\r\n"));
        peer.commit(1, 100);
        assert_eq!(peer.send(), Sending::Done);
        let received = peer.received();
        let lines: Vec<&str> = received.lines().collect();
        assert!(matches!(lines[..], [error, "$4", "late"] if error.starts_with("-UNCOMMITTED ")));
    }

    #[test]
    fn a_gate_holds_behind_a_socket_that_was_full() {
        const LARGE: usize = 3 << 20;
        let mut peer = a_peer();
        peer.write(&"x".repeat(LARGE));
        assert_eq!(peer.send(), Sending::Full, "the socket takes less");
        peer.output.close_gate();
        peer.write("held");
        let mut all = String::new();
        while all.len() < LARGE {
            peer.send();
            all += &peer.received();
        }
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        assert_eq!((all.len(), peer.output.pending()), (LARGE, 4));
        peer.output.open_gate();
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "held"));
    }
}
