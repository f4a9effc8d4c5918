//! A connection's replies, from when they are written until they have left.
//!
//! All replies leave by [`Output::send`]. A gate ([`super::gates`]) holds what is written after it;
//! what was written before leaves.
//!
//! Not here: the stream of a replica (`sender.rs`), which follows the replies.

use super::spare::{PIECE, Spare};
use crate::net::output_limit::Excess;
use crate::net::socket::ClientSocket;
use rustix::io::Errno;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_config::special::OutputLimit;
use tessera_engine::{ClientInfo, ClientKind};
use tessera_resp::Reply;
use tessera_slot::{Millis, Offset};

/// How much output is sent before the iteration ends, if the peer takes it: a part of the
/// second-level cache.
const MUCH_OUTPUT: usize = 256 << 10;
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
    /// Closed gates, in their order.
    gates: VecDeque<Gate>,
    /// Bytes that had not left when sending was last tried, and have not since.
    tried: usize,
    /// Whether too much of it is pending.
    excess: Excess,
    /// How much output is sent before the iteration ends.
    much_output: usize,
    /// The client has taken something since this was last asked.
    has_taken: bool,
}

impl Default for Output {
    fn default() -> Output {
        Output {
            reply: Reply::default(),
            queue: VecDeque::new(),
            queued: 0,
            queue_room: 0,
            sent: 0,
            gates: VecDeque::new(),
            tried: 0,
            excess: Excess::default(),
            much_output: MUCH_OUTPUT,
            has_taken: false,
        }
    }
}

/// A closed gate.
#[derive(Clone, Copy, Debug)]
struct Gate {
    /// How many bytes stand before it, of those that have not left.
    before: usize,
    until: Until,
}

/// The condition that opens a gate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Until {
    /// Whoever has closed it.
    Opened,
    /// The replication log up to here is on disk.
    Durable(Offset),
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
        self.queued + self.reply.buf.len() - self.sent
    }

    /// Whether so much is to be sent that it should not wait for the end of the iteration: the same
    /// cached memory then serves for what follows.
    #[inline]
    pub(super) fn is_much(&self) -> bool {
        self.reply.buf.len() >= self.much_output
    }

    /// Closes a gate behind what was written so far: what follows stays until it is opened.
    pub(super) fn close_gate(&mut self) {
        self.gates.push_back(Gate { before: self.pending(), until: Until::Opened });
    }

    /// Opens the gate that was closed by [`Output::close_gate`].
    pub(super) fn open_gate(&mut self) {
        if let Some(at) = self.gates.iter().position(|gate| gate.until == Until::Opened) {
            self.gates.remove(at);
        }
    }

    /// Holds the output written since the last attempt to send, until the replication log up to
    /// `depends` is on disk.
    #[cold]
    fn hold_new(&mut self, depends: Offset) {
        if self.pending() > self.tried {
            let gate = Gate { before: self.tried, until: Until::Durable(depends) };
            let behind = self.gates.partition_point(|other| other.before <= gate.before);
            self.gates.insert(behind, gate);
        }
    }

    /// The offset that must be on disk before more may leave; `None`: nothing waits for the disk.
    pub(super) fn waits_for(&self) -> Option<Offset> {
        match self.gates.front()?.until {
            Until::Durable(offset) => Some(offset),
            Until::Opened => None,
        }
    }

    /// No gate waits for more than a replication log that ends at `end`.
    #[cold]
    pub(super) fn shorten_log(&mut self, end: Offset) {
        for gate in &mut self.gates {
            if let Until::Durable(offset) = &mut gate.until {
                *offset = (*offset).min(end);
            }
        }
    }

    /// Sends what may leave. `depends`: what was written since the last call depends on the
    /// replication log up to here.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(super) fn send(
        &mut self,
        socket: &mut ClientSocket,
        info: &ClientInfo,
        spare: &mut Spare,
        depends: Offset,
    ) -> Result<Sending, Errno> {
        spare.sent.largest = spare.sent.largest.max(self.pending());
        if depends > spare.durable {
            self.hold_new(depends);
        }
        while self.waits_for().is_some_and(|offset| offset <= spare.durable) {
            self.gates.pop_front();
        }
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
            let may_leave =
                self.gates.front().map_or(bytes.len(), |gate| gate.before.min(bytes.len()));
            if may_leave == 0 {
                return Ok(self.stop(Sending::Held, info));
            }
            let Some(count) = socket.send(&bytes[..may_leave])? else {
                self.put_by();
                return Ok(self.stop(Sending::Full, info));
            };
            self.count(count, info, spare);
        }
        (self.sent, self.tried) = (0, 0);
        self.much_output = MUCH_OUTPUT;
        if self.reply.buf.capacity() > 0 {
            spare.give_back(std::mem::take(&mut self.reply.buf));
        }
        self.note(info);
        Ok(Sending::Done)
    }

    /// Why some output stays unsent.
    fn stop(&mut self, sending: Sending, info: &ClientInfo) -> Sending {
        self.much_output = self.reply.buf.len() + MUCH_OUTPUT;
        self.tried = self.pending();
        self.note(info);
        sending
    }

    /// Records that `bytes` bytes were sent.
    fn count(&mut self, bytes: usize, info: &ClientInfo, spare: &mut Spare) {
        self.sent += bytes;
        self.gates.iter_mut().for_each(|gate| gate.before -= bytes);
        self.has_taken = true;
        // Only the connection's thread counts, so no atomic addition is needed.
        info.activity
            .total_out
            .store(info.activity.total_out.load(Relaxed) + bytes as u64, Relaxed);
        match info.kind() == ClientKind::Replica {
            true => spare.sent.to_replicas.add(bytes),
            false => spare.sent.to_clients.add(bytes),
        }
    }

    /// The peer takes no more for now. A large buffer becomes a piece of the queue, so that no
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
        info.buffers.reply_room.store(self.queue_room + self.reply.buf.capacity(), Relaxed);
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
            // after each partial resynchronisation, and would free no memory.
            ClientKind::Replica if limits.replica.hard_bytes > 0 => {
                let backlog = config.replication.repl_backlog_size.0;
                OutputLimit { hard_bytes: limits.replica.hard_bytes.max(backlog), ..limits.replica }
            }
            ClientKind::Replica => limits.replica,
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

    /// Takes all buffers: the connection is closed.
    pub(super) fn take_buffers(&mut self) -> impl Iterator<Item = Vec<u8>> {
        [std::mem::take(&mut self.reply.buf)].into_iter().chain(std::mem::take(&mut self.queue))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Read};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    struct Peer {
        output: Output,
        socket: ClientSocket,
        info: ClientInfo,
        spare: Spare,
        depends: Offset,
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
            depends: Offset(0),
            far,
        }
    }

    impl Peer {
        fn write(&mut self, text: &str) {
            self.output.reply.buf.extend_from_slice(text.as_bytes());
        }

        fn send(&mut self) -> Sending {
            self.output
                .send(&mut self.socket, &self.info, &mut self.spare, self.depends)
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
        // When as much as is read is answered anew, many times the window.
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
    fn what_depends_on_a_longer_log_waits_for_all_of_this_one() {
        let mut peer = a_peer();
        peer.spare.durable = Offset(5);
        peer.depends = Offset(100);
        peer.write("answer");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        peer.output.shorten_log(Offset(7));
        peer.depends = Offset(7);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        peer.spare.durable = Offset(7);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "answer"));
    }

    #[test]
    fn what_depends_on_the_disk_leaves_when_that_is_there() {
        let mut peer = a_peer();
        peer.spare.durable = Offset(5);
        peer.depends = Offset(5);
        peer.write("old");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "old"));
        peer.depends = Offset(10);
        peer.write("ten");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        peer.depends = Offset(12);
        peer.write("twelve");
        assert_eq!(peer.output.waits_for(), Some(Offset(10)));
        // WAIT, which is answered behind all of it.
        peer.output.close_gate();
        peer.spare.durable = Offset(10);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, "ten"));
        peer.output.open_gate();
        peer.write("waited");
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Held, ""));
        assert_eq!(peer.output.waits_for(), Some(Offset(12)));
        peer.spare.durable = Offset(12);
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "twelvewaited"));
    }

    #[test]
    fn gates_are_opened_in_their_order() {
        let mut peer = a_peer();
        for text in ["one", "two", "three"] {
            peer.write(text);
            peer.output.close_gate();
        }
        for (text, sending) in [("one", Sending::Held), ("two", Sending::Held)] {
            assert_eq!((peer.send(), peer.received().as_str()), (sending, text));
            peer.output.open_gate();
        }
        // Nothing stands behind the last one.
        assert_eq!((peer.send(), peer.received().as_str()), (Sending::Done, "three"));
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
