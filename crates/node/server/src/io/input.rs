//! A connection's requests, from when they are read until they have been executed.
//!
//! Requests are parsed where they were read. What was parsed but not executed can be parsed again:
//! a client that has to wait leaves the rest of its input for later.
//!
//! A request that is mostly one large argument gets a buffer of its own size. That buffer is shared
//! while the request runs, so a key and the log can keep the argument where it was read.
//!
//! Not here: how many bytes of input a client may have (`thread.rs`), what the requests do.

use super::spare::{KEEP_BUFFER, PIECE, Spare};
use crate::net::socket::{ClientSocket, Received};
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::ClientInfo;
use tessera_resp::{ArgRange, Limits, ProtocolError, RequestParser, Span, Step};
use tessera_store::SharedBytes;
use tessera_table::Args;

/// Bytes read from a connection in one iteration, so that one client cannot keep the others
/// waiting.
const READ_CHUNK: usize = 16 * 1024;

/// Few requests of so many bytes fit a chunk.
const MEDIUM: usize = READ_CHUNK / 2;
/// An argument of so many bytes is large.
const LARGE: usize = 32 << 10;
/// Room for the arguments behind a large one, such as the options of SET.
const OPTIONS: usize = 64;
/// A large argument gets all its room when a part of it has come: one byte in so many. At most so
/// many bytes are believed.
const BELIEVED: (usize, usize) = (64, 2 << 20);

/// A connection's requests.
pub(crate) struct Input {
    parser: RequestParser,
    buf: Vec<u8>,
    /// The large argument of the request that was parsed last. It has the bytes of `buf` then.
    large: Option<SharedBytes>,
    /// The inline commands parsed in this iteration as they came, each with where it begins in
    /// `buf`: parsing has overwritten them there.
    lines: Vec<(usize, Box<[u8]>)>,
    /// The first byte of `buf` that no executed command has used.
    done: usize,
    /// The first byte that is not parsed; `done` or further.
    parsed: usize,
    /// Why a request could not be parsed. It gets its reply after the commands before it.
    wrong: Option<ProtocolError>,
    /// A lower bound of the bytes that the unfinished command still needs.
    missing: usize,
}

impl Default for Input {
    fn default() -> Input {
        Input {
            parser: RequestParser::new(),
            buf: Vec::new(),
            large: None,
            lines: Vec::new(),
            done: 0,
            parsed: 0,
            wrong: None,
            missing: 0,
        }
    }
}

/// The outcome of [`Input::parse`].
pub(crate) enum Parsed {
    /// A command: where it begins in the input, its length, and its arguments.
    Command { start: usize, len: usize, args: ArgRange },
    /// No whole command.
    Nothing,
}

impl Input {
    /// Reads what is there, up to a chunk. `spare` has a buffer to use if there is none.
    pub(super) fn read(&mut self, socket: &mut ClientSocket, spare: &mut Spare) -> Received {
        self.end_sharing();
        if self.buf.capacity() == 0 {
            self.buf = spare.pop().unwrap_or_default();
        }
        if self.missing == 0 || !(self.fit_large(spare) || self.fit_medium()) {
            self.make_room();
        }
        socket.receive(&mut self.buf)
    }

    /// Gives an unfinished request that is mostly one large argument the room that it needs, and no
    /// more. False: it is another request, or too little of it has come.
    fn fit_large(&mut self, spare: &mut Spare) -> bool {
        let (len, head) = (self.buf.len() - self.done, self.parser.parsed());
        let whole = len + self.missing;
        if whole < LARGE || self.parsed != self.done {
            return false;
        }
        if self.buf.capacity() - self.buf.len() >= self.missing {
            return true;
        }
        let believed = (len * BELIEVED.0).min(BELIEVED.1).max(len + len / 8);
        if head == 0 || head > whole / 16 || self.missing > believed {
            return false;
        }
        if self.done == 0 && len > KEEP_BUFFER {
            self.buf.reserve_exact(self.missing + OPTIONS);
            return true;
        }
        let mut fitted = Vec::with_capacity(whole + OPTIONS);
        fitted.extend_from_slice(&self.buf[self.done..]);
        spare.give_back(std::mem::replace(&mut self.buf, fitted));
        (self.done, self.parsed) = (0, 0);
        self.lines.clear();
        true
    }

    /// Gives an unfinished request of some kilobytes the largest buffer that is kept, so that one
    /// read brings several of its kind. False: it is another request.
    fn fit_medium(&mut self) -> bool {
        let whole = self.buf.len() - self.done + self.missing;
        if !(MEDIUM..LARGE).contains(&whole) || self.parsed != self.done {
            return false;
        }
        self.buf.drain(..self.done);
        (self.done, self.parsed) = (0, 0);
        self.lines.clear();
        self.buf.reserve_exact(KEEP_BUFFER - self.buf.len());
        true
    }

    /// Shares the buffer if one of these arguments of its first request fills nearly all of it.
    #[cold]
    fn begin_sharing(&mut self, args: &[Span]) {
        let least = LARGE.max(self.buf.capacity() / 8 * 7);
        if let Some(arg) = args.iter().find(|arg| arg.len as usize >= least) {
            let range = arg.start as usize..(arg.start + arg.len) as usize;
            self.large = Some(SharedBytes::within(std::mem::take(&mut self.buf), range));
        }
    }

    /// Takes the buffer back. If others have kept it, what is still needed of it is copied.
    #[inline]
    fn end_sharing(&mut self) {
        #[cold]
        fn take_back(input: &mut Input, large: SharedBytes) {
            input.buf = large.into_buffer().unwrap_or_else(|large| {
                // Requests that are parsed and have not run keep their positions.
                let gone = if input.done == input.parsed { input.done } else { 0 };
                (input.done, input.parsed) = (input.done - gone, input.parsed - gone);
                large.buffer()[gone..].to_vec()
            });
        }
        if self.large.is_some()
            && let Some(large) = self.large.take()
        {
            take_back(self, large);
        }
    }

    /// The large argument of the request that was parsed last, if it may be kept.
    #[inline]
    pub(super) fn large(&self) -> Option<&SharedBytes> {
        self.large.as_ref()
    }

    #[inline]
    fn bytes(&self) -> &[u8] {
        self.large.as_ref().map_or(&self.buf, SharedBytes::buffer)
    }

    /// Makes room for what is read next. A large argument gets room for as much again as has
    /// arrived, or for all that it announced once that is little more. Sizes have eight steps to
    /// the next power of two, so that many large arguments cost linear time, and little more than
    /// they need is taken.
    fn make_room(&mut self) {
        let (len, spare) = (self.buf.len(), self.buf.capacity() - self.buf.len());
        if self.missing == 0 || len < KEEP_BUFFER {
            self.buf.reserve(READ_CHUNK);
        } else if spare == 0 || spare < self.missing.min(READ_CHUNK) {
            let is_near = self.missing <= len + len / 8;
            let wanted = len + if is_near { self.missing } else { len };
            let step = 1 << (wanted.ilog2() - 3);
            self.buf.reserve_exact(wanted.next_multiple_of(step) - len);
        }
    }

    /// Whether the unfinished request has announced much more than a kept buffer holds.
    pub(super) fn expects_much(&self) -> bool {
        self.missing > KEEP_BUFFER
    }

    /// The bytes that wait or have been announced, if they are as many as a large argument has.
    pub(super) fn large_size(&self) -> Option<usize> {
        Some(self.bytes().len() - self.done + self.missing).filter(|&bytes| bytes >= LARGE)
    }

    /// Its bytes, with the room that the next read may fill or makes for an announced argument.
    #[inline]
    pub(super) fn expected(&self) -> usize {
        let len = self.bytes().len();
        let believed = (len * BELIEVED.0).min(BELIEVED.1).max(len + len / 8);
        let room = if len > KEEP_BUFFER { self.buf.capacity() } else { 0 };
        room.max(len + self.missing.min(believed)) + self.parser.memory()
    }

    /// The arguments of the unfinished request that have arrived.
    pub(super) fn unfinished(&self) -> Args<'_> {
        Args::new(&self.bytes()[self.parsed..], self.parser.parsed_args())
    }

    /// Whether there may be more to parse.
    pub(super) fn has_more(&self) -> bool {
        self.wrong.is_none() && self.parsed < self.bytes().len()
    }

    /// An empty line or array was parsed: nothing to execute.
    pub(super) fn pass_over(&mut self, start: usize, len: usize) {
        if self.done == start {
            self.done = start + len;
        }
    }

    /// Records a protocol error. Nothing more is parsed until the error is answered.
    pub(super) fn fail(&mut self, error: ProtocolError) {
        self.wrong = Some(error);
    }

    /// The error of a request that could not be parsed, and the input from that request on.
    pub(super) fn malformed(&self) -> Option<(ProtocolError, &[u8])> {
        self.wrong.map(|error| (error, &self.buf[self.parsed..]))
    }

    /// Finds the next command and appends its arguments to `spans`.
    #[inline(always)] // it has several callers, and one is the hot path
    pub(super) fn parse(
        &mut self,
        limits: Limits,
        spans: &mut Vec<Span>,
    ) -> Result<Parsed, ProtocolError> {
        self.end_sharing();
        let start = self.parsed;
        let step = self.parser.next(&mut self.buf[start..], limits, spans);
        if let Some(line) = self.parser.take_line() {
            self.lines.push((start, line));
        }
        match step? {
            Step::Command { len, args } => {
                self.parsed += len;
                self.missing = 0;
                if len >= LARGE && start == 0 && self.lines.is_empty() {
                    self.begin_sharing(args.of(spans));
                }
                Ok(Parsed::Command { start, len, args })
            }
            Step::Incomplete { missing } => {
                self.missing = missing;
                Ok(Parsed::Nothing)
            }
        }
    }

    /// A command's own bytes and no others.
    #[inline]
    pub(super) fn command(&self, start: usize, len: usize) -> &[u8] {
        &self.bytes()[start..][..len]
    }

    /// The command up to `end` has been executed.
    #[inline]
    pub(super) fn executed(&mut self, end: usize) {
        self.done = end;
    }

    /// Forgets what was parsed but not executed: it is parsed again when the client goes on.
    pub(super) fn rewind(&mut self) {
        for (start, line) in std::mem::take(&mut self.lines) {
            self.buf[start..start + line.len()].copy_from_slice(&line);
        }
        (self.parsed, self.missing) = (self.done, 0);
        self.wrong = None;
        self.parser = RequestParser::new();
    }

    /// Everything that was parsed has been executed. A request that could not be parsed is
    /// dropped, with all that came after it.
    pub(super) fn settle(&mut self) {
        if self.wrong.take().is_some() {
            self.parsed = self.buf.len();
        }
        self.done = self.parsed;
    }

    /// At the end of a loop iteration: drops executed commands, and gives an empty buffer back to
    /// `spare`.
    pub(super) fn end_iteration(&mut self, spare: &mut Spare) {
        self.end_sharing();
        // An executed request is never rewound to.
        self.lines = Vec::new();
        if self.done == self.buf.len() {
            spare.give_back(std::mem::take(&mut self.buf));
        } else if self.done >= self.buf.len() - self.done {
            // Only now: a client that runs a few commands per iteration would have all that waits
            // behind them moved each time.
            self.buf.drain(..self.done);
            let needed = self.buf.len() + self.missing;
            if self.buf.capacity() >= PIECE && needed < self.buf.capacity() / 4 {
                self.buf.shrink_to(needed);
            }
        } else {
            return;
        }
        self.parsed -= self.done;
        self.done = 0;
    }

    /// Lets others see how much input waits.
    pub(super) fn note(&self, info: &ClientInfo) {
        let parsed = self.parser.parsed();
        info.buffers.parsed_bytes.store(parsed, Relaxed);
        let rest = self.bytes().len().saturating_sub(self.parsed + parsed);
        info.buffers.query_bytes.store(rest, Relaxed);
        let room = self.large.as_ref().map_or(self.buf.capacity(), SharedBytes::memory);
        info.buffers.query_room.store(room + self.parser.memory(), Relaxed);
    }

    /// Whether so much input waits that it is looked at before it is run.
    pub(super) fn is_much(&self) -> bool {
        self.bytes().len() > KEEP_BUFFER
    }

    /// Bytes which wait.
    pub(super) fn pending(&self) -> usize {
        self.bytes().len() - self.done + self.parser.memory()
    }

    /// Takes the buffer: the connection is closed.
    pub(super) fn take_buffer(&mut self) -> Vec<u8> {
        self.end_sharing();
        std::mem::take(&mut self.buf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    const LIMITS: Limits = Limits { max_bulk: u64::MAX, authenticated: true };

    /// Reads a request as it comes, in pieces; how often the buffer was made larger on the way.
    fn read_in_pieces(input: &mut Input, request: &[u8]) -> usize {
        let (near, mut far) = UnixStream::pair().expect("two sockets");
        near.set_nonblocking(true).expect("a socket can");
        let mut socket = OwnedFd::from(near).into();
        let (mut spare, mut spans, mut growths) = (Spare::default(), Vec::new(), 0);
        for piece in request.chunks(10_000) {
            far.write_all(piece).expect("there is room");
            while {
                let before = input.buf.capacity();
                let outcome = input.read(&mut socket, &mut spare);
                growths += usize::from(input.buf.capacity() != before);
                assert_ne!(outcome, Received::Gone);
                matches!(outcome, Received::Bytes(_))
            } {
                spans.clear();
                let parsed = input.parse(LIMITS, &mut spans).expect("a request");
                assert!(matches!(parsed, Parsed::Nothing), "its last byte is missing");
            }
        }
        growths
    }

    #[test]
    fn a_large_command_takes_little_more_room_than_it_needs_and_linear_time() {
        const LARGE: usize = 2 << 20;
        let mut input = Input::default();
        let mut one = format!("*2\r\n$4\r\nECHO\r\n${LARGE}\r\n").into_bytes();
        one.resize(one.len() + LARGE, b'x');
        let growths = read_in_pieces(&mut input, &one);
        assert!(input.buf.capacity() <= LARGE * 9 / 8, "{}", input.buf.capacity());
        assert!(growths <= 10, "{growths}");

        const MANY: usize = 100;
        let mut input = Input::default();
        let mut many = format!("*{}\r\n$4\r\nMGET\r\n", MANY + 2).into_bytes();
        for _ in 0..MANY {
            many.extend(format!("${}\r\n", LARGE / MANY).into_bytes());
            many.resize(many.len() + LARGE / MANY, b'x');
            many.extend(b"\r\n");
        }
        let growths = read_in_pieces(&mut input, &many);
        assert!(input.buf.capacity() < many.len() * 5 / 4, "{}", input.buf.capacity());
        assert!(growths <= 40, "{growths}");
    }

    #[test]
    fn what_waits_is_not_moved_for_each_command_before_it() {
        const COMMANDS: usize = 10_000;
        const COMMAND: &[u8] = b"*1\r\n$4\r\nPING\r\n";
        let info = ClientInfo::new(1, String::new(), String::new(), 0, 0, 0);
        let mut input = Input { buf: COMMAND.repeat(COMMANDS), ..Input::default() };
        let (mut spare, mut spans, mut moves) = (Spare::default(), Vec::new(), 0);
        for left in (0..COMMANDS).rev() {
            // One is run, and one more was parsed in vain.
            let parsed = [(); 2].map(|()| input.parse(LIMITS, &mut spans).expect("a request"));
            let Parsed::Command { start, len, .. } = parsed[0] else { panic!("there is one") };
            assert_eq!(input.command(start, len), COMMAND);
            input.executed(start + len);
            input.rewind();
            input.end_iteration(&mut spare);
            input.note(&info);
            assert_eq!(input.pending() - input.parser.memory(), left * COMMAND.len());
            assert_eq!(info.buffers.query_bytes.load(Relaxed), left * COMMAND.len());
            moves += usize::from(input.done == 0);
        }
        assert!(moves <= 14, "{moves}");
    }
}
