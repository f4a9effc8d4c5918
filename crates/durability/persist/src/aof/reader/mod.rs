//! Reading files of commands: increments, bases in the form of commands, and old append-only files.
//!
//! [`CommandReader`] gives commands in batches, as positions in one buffer, so that they can be
//! looked up and prefetched together before they are run. It is strict: arrays of bulk strings and
//! annotations, nothing else. A length that the file claims is not believed until its bytes have
//! come, and one that goes beyond the file's end is known at once to be cut short.
//!
//! How much of the file is valid is known at every point: up to the end of the last command outside
//! a transaction.

mod batch;
mod checksums;
mod log_end;
mod zeros;

pub use batch::{Batch, Command};
pub use checksums::correct_checksums;
pub use log_end::LogEnd;

use super::checksum::{Checksum, LINE_LEN};
use super::mark::{ANNOTATION_MAX, Annotation, LogMark, select_command};
use batch::Placed;
use std::io::{ErrorKind, Read};
use tessera_log::{Identity, is_placeholder};
use tessera_resp::{Limits, ProtocolError, RequestParser, Span, Step};
use tessera_slot::Offset;

/// Bytes that are read at a time.
const PORTION: usize = 256 << 10;

/// A buffer that is larger than this is given back when the long command is through.
const KEEP_BYTES: usize = 4 << 20;

/// Arguments kept from batch to batch; a larger list is given back.
const KEEP_SPANS: usize = 4096;

/// Why reading stopped. Offsets are bytes from the beginning of the file.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file ends within a command or a transaction, as after a crash.
    #[error("the file is cut short: it is valid up to byte {valid_up_to}")]
    Truncated {
        /// The end of the last whole command outside a transaction.
        valid_up_to: u64,
    },
    /// Bytes that cannot be there.
    #[error("bad file format at byte {at}: {what}; the file is valid up to byte {valid_up_to}")]
    Corrupt {
        /// The beginning of the command or annotation that is wrong.
        at: u64,
        /// The end of the last whole command outside a transaction.
        valid_up_to: u64,
        /// The description of the fault.
        what: String,
    },
    /// The file differs from what was written.
    #[error("the bytes from {checked_up_to} to {at} do not match their checksum")]
    Mismatch {
        /// The beginning of the checksum.
        at: u64,
        /// The end of the last whole command before the checksum before it.
        checked_up_to: u64,
    },
    /// The file cannot be read.
    #[error("can't read: {0}")]
    Io(#[source] std::io::Error),
}

/// Where reading begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Start {
    /// The position in the file at which the source stands: 0, or the end of an RDB preamble.
    pub from: u64,
    /// Bytes that the file has in all.
    pub len: u64,
    /// The longest argument, in bytes (directive `proto-max-bulk-len`).
    pub max_bulk: u64,
    /// Where the replication log stands behind the file before this one, if that is known.
    pub position: Option<(Identity, Offset)>,
}

impl Start {
    /// The beginning of a file of `len` bytes, with nothing known about the replication log.
    /// Arguments may be as long as the parser allows, 4 GiB.
    pub fn of(len: u64) -> Start {
        Start { from: 0, len, max_bulk: u32::MAX.into(), position: None }
    }
}

/// The state after the last whole command outside a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tail {
    /// Its end: bytes from the beginning of the file.
    pub len: u64,
    /// The names of the replication log there, and its offset, if marks say so.
    pub position: Option<(Identity, Offset)>,
    /// The database that is selected there.
    pub db: u32,
    /// The checksum of the commands and annotations up to there.
    pub checksum: Checksum,
}

impl Tail {
    /// The tail of a base that is an RDB file of `len` bytes, and nothing else.
    pub fn of_rdb(len: u64) -> Tail {
        Tail { len, position: None, db: 0, checksum: Checksum::default() }
    }
}

/// One step of reading.
#[derive(Debug)]
pub enum Event<'a> {
    /// Commands, in order. Those between MULTI and EXEC may come in several batches, and EXEC never
    /// if the file is cut short: they are to be queued, as a client's are.
    Commands(Batch<'a>),
    /// The following commands begin at this point of the replication log.
    Mark(LogMark),
    /// The following commands were written at this time, Unix seconds, or later.
    Time(u64),
    /// The file holds changes that the replication log does not tell.
    OwnChanges,
    /// The number of the dialect of JSON and Bloom commands.
    ModuleDialect(u64),
}

/// Where the reader stands within an atomic batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AtomicState {
    /// Between commands.
    None,
    /// Between a mark and the SELECT of this database, which belongs to it.
    Select(u32),
    /// Between MULTI and EXEC.
    Transaction,
}

/// Reads the commands and annotations of one file.
#[derive(Debug)]
pub struct CommandReader<R> {
    source: R,
    limits: Limits,
    parser: RequestParser,
    buffer: Vec<u8>,
    /// The bytes of the buffer before this have been taken.
    taken: usize,
    /// The bytes of the buffer before this have been read.
    filled: usize,
    /// The position in the file of the buffer's first byte.
    buffer_at: u64,
    /// Bytes of the file that have not been read; fewer may come.
    left: u64,
    spans: Vec<Span>,
    commands: Vec<Placed>,
    atomic: AtomicState,
    /// The names of the replication log, and the offset minus the position in the file, wrapping.
    position: Option<(Identity, u64)>,
    db: u32,
    /// Whether the file has a mark, or anything else, before what comes.
    is_begun: bool,
    tail: Tail,
    log_end: LogEnd,
    /// The checksum of the file up to `summed_to`, which lies in the buffer.
    checksum: Checksum,
    summed_to: u64,
    /// The length of the tail at the last checksum.
    checked_to: u64,
    /// The wrong checksums that were passed over, and the right ones; `None`: they are errors.
    corrections: Option<Vec<(u64, Checksum)>>,
    /// The error that ended reading. It follows the commands that were returned last.
    failed: Option<ReadError>,
    is_over: bool,
}

/// The item at the start of the buffer.
enum Found {
    Command,
    Event(Event<'static>),
    /// An annotation that says nothing.
    Passed,
    /// Not there yet: at least so many more bytes belong to it.
    Incomplete(usize),
}

impl<R: Read> CommandReader<R> {
    /// A reader of what `source` gives, which stands at `start.from` in the file.
    pub fn new(source: R, start: Start) -> CommandReader<R> {
        let position = start.position;
        CommandReader {
            source,
            limits: Limits { max_bulk: start.max_bulk, authenticated: true },
            parser: RequestParser::new(),
            buffer: Vec::new(),
            taken: 0,
            filled: 0,
            buffer_at: start.from,
            left: start.len.saturating_sub(start.from),
            spans: Vec::new(),
            commands: Vec::new(),
            atomic: AtomicState::None,
            position: position
                .map(|(identity, offset)| (identity, offset.0.wrapping_sub(start.from))),
            db: 0,
            is_begun: false,
            tail: Tail { position, ..Tail::of_rdb(start.from) },
            log_end: LogEnd::default(),
            checksum: Checksum::default(),
            summed_to: start.from,
            checked_to: start.from,
            corrections: None,
            failed: None,
            is_over: false,
        }
    }

    /// The last bytes of the log, which may begin in the file before. None are kept at first.
    pub fn log_end(&mut self) -> &mut LogEnd {
        &mut self.log_end
    }

    /// The next step; `None` at the end of the file. A batch has at least one command, and up to
    /// `most`.
    ///
    /// # Errors
    /// [`ReadError`]. Nothing follows it.
    pub fn next(&mut self, most: usize) -> Result<Option<Event<'_>>, ReadError> {
        self.commands.clear();
        if self.spans.capacity() > KEEP_SPANS {
            self.spans = Vec::new();
        }
        self.spans.clear();
        if self.is_over {
            return self.failed.take().map_or(Ok(None), Err);
        }
        let filled = self.fill(most.max(1));
        self.sum_up();
        let event = match filled {
            Ok(event) => event,
            Err(error) => {
                self.is_over = true;
                if self.commands.is_empty() {
                    return Err(error);
                }
                self.failed = Some(error);
                None
            }
        };
        if self.commands.is_empty() {
            return Ok(event);
        }
        let (bytes, spans) = (&self.buffer[..self.filled], &self.spans);
        Ok(Some(Event::Commands(Batch {
            bytes,
            spans,
            commands: &self.commands,
            at: self.buffer_at,
        })))
    }

    /// Takes commands until there are `most`, or what follows is an annotation, or is not in the
    /// buffer; gives an annotation if there is one first.
    fn fill(&mut self, most: usize) -> Result<Option<Event<'static>>, ReadError> {
        while self.commands.len() < most {
            if !self.commands.is_empty() && self.is_at_annotation() {
                break;
            }
            match self.find()? {
                Found::Command | Found::Passed => {}
                Found::Event(event) => return Ok(Some(event)),
                Found::Incomplete(_) if !self.commands.is_empty() => break,
                Found::Incomplete(missing) => {
                    if !self.read_on(missing)? {
                        return self.end().map(|()| None);
                    }
                }
            }
        }
        Ok(None)
    }

    /// The state after the last whole command that was returned outside a transaction.
    pub fn tail(&self) -> Tail {
        self.tail
    }

    /// The position in the file up to which it was given: for showing progress.
    pub fn position(&self) -> u64 {
        self.buffer_at + self.taken as u64
    }

    /// Whether MULTI was given, and its EXEC was not.
    pub fn is_in_transaction(&self) -> bool {
        self.atomic == AtomicState::Transaction
    }

    /// The bytes that were read but not returned. After an error they begin with the bad data.
    pub(super) fn rest(&self) -> &[u8] {
        &self.buffer[self.taken..self.filled]
    }

    /// Checksums cause no event. They may follow each command, and must not end its batch.
    fn is_at_annotation(&self) -> bool {
        let rest = self.rest();
        let is_checksum = || rest.get(..LINE_LEN).and_then(Checksum::parse).is_some();
        rest.first() == Some(&b'#') && !is_checksum()
    }

    /// Takes what the buffer begins with.
    #[inline]
    fn find(&mut self) -> Result<Found, ReadError> {
        let bytes = &mut self.buffer[self.taken..self.filled];
        match bytes.first() {
            None => return Ok(Found::Incomplete(1)),
            Some(b'*') => {}
            Some(b'#') => return self.find_annotation(),
            Some(&byte) => return Err(self.bad_start(byte)),
        }
        match self.parser.next(bytes, self.limits, &mut self.spans) {
            Ok(Step::Incomplete { missing }) => Ok(Found::Incomplete(missing)),
            Err(ProtocolError::InvalidCrlf) => {
                Err(self.corrupt("an argument does not end with its line"))
            }
            Err(error) => Err(self.corrupt(&error.to_string())),
            Ok(Step::Command { len, args }) => {
                let spans = args.of(&self.spans);
                if spans.is_empty() {
                    return Err(self.corrupt("a command without a name"));
                }
                let placed = Placed { start: self.taken, len, args };
                self.take_command(placed)?;
                self.commands.push(placed);
                Ok(Found::Command)
            }
        }
    }

    /// Keeps account of a command: of what belongs together, and of the selected database.
    #[inline]
    fn take_command(&mut self, command: Placed) -> Result<(), ReadError> {
        let bytes = &self.buffer[command.start..][..command.len];
        let spans = command.args.of(&self.spans);
        let name = spans[0].of(bytes);
        let is = |word: &[u8]| name.eq_ignore_ascii_case(word);
        // The margin is for annotations.
        let is_near_end = self.left.saturating_sub(PORTION as u64) < self.log_end.most;
        if let Some((_, delta)) = self.position.filter(|_| self.is_begun)
            && is_near_end
            && !matches!(self.atomic, AtomicState::Select(_))
            && !(spans.len() == 2 && is_placeholder(name, spans[1].of(bytes)))
        {
            self.log_end.push(Offset(self.position().wrapping_add(delta)), bytes);
        }
        if let AtomicState::Select(db) = self.atomic {
            let [select, number] = select_command(db);
            if spans.len() != 2 || !is(&select) || spans[1].of(bytes) != number {
                return Err(self.corrupt("a history mark without the SELECT that it announces"));
            }
            self.atomic = AtomicState::None;
            self.db = db;
            self.leave_out(command.len);
        } else if matches!(name.len(), 4..=6) {
            if is(b"multi") {
                if self.atomic == AtomicState::Transaction {
                    return Err(self.corrupt("MULTI within MULTI"));
                }
                self.atomic = AtomicState::Transaction;
            } else if is(b"exec") {
                if self.atomic != AtomicState::Transaction {
                    return Err(self.corrupt("EXEC without MULTI"));
                }
                self.atomic = AtomicState::None;
            } else if is(b"select") {
                let number = spans.get(1).and_then(|span| std::str::from_utf8(span.of(bytes)).ok());
                match number.and_then(|number| number.parse().ok()) {
                    Some(db) => self.db = db,
                    None => return Err(self.corrupt("SELECT without the number of a database")),
                }
            }
        }
        if !self.is_begun {
            // Some other server has written this file.
            self.position = None;
            self.is_begun = true;
        }
        self.advance(command.len);
        Ok(())
    }

    /// Goes on behind the next `len` bytes.
    #[inline]
    fn advance(&mut self, len: usize) {
        self.taken += len;
        if self.atomic == AtomicState::None {
            let len = self.buffer_at + self.taken as u64;
            let offset =
                |(identity, delta): (Identity, u64)| (identity, Offset(len.wrapping_add(delta)));
            self.tail = Tail { len, position: self.position.map(offset), db: self.db, ..self.tail };
        }
    }

    /// The next `len` bytes are no part of the replication log.
    fn leave_out(&mut self, len: usize) {
        if let Some((_, delta)) = &mut self.position {
            *delta = delta.wrapping_sub(len as u64);
        }
    }

    fn find_annotation(&mut self) -> Result<Found, ReadError> {
        let bytes = &self.buffer[self.taken..self.filled];
        let longest = bytes.len().min(ANNOTATION_MAX);
        let Some(end) = bytes[..longest].iter().position(|&byte| byte == b'\n') else {
            if bytes.len() >= ANNOTATION_MAX {
                return Err(self.corrupt("an annotation that is too long"));
            }
            return Ok(Found::Incomplete(1));
        };
        let line = &bytes[..=end];
        let len = line.len();
        let Some(annotation) = Annotation::parse(line) else {
            return Err(self.corrupt("a history mark that cannot be read"));
        };
        if let AtomicState::Select(_) = self.atomic {
            return Err(self.corrupt("a history mark without the SELECT that it announces"));
        }
        match annotation {
            Annotation::Unknown => {
                self.leave_out(len);
                self.advance(len);
                Ok(Found::Passed)
            }
            Annotation::Checksum(stored) => self.take_checksum(stored, len),
            Annotation::Time(seconds) => {
                self.leave_out(len);
                self.advance(len);
                Ok(Found::Event(Event::Time(seconds)))
            }
            Annotation::OwnChanges => {
                self.leave_out(len);
                self.advance(len);
                Ok(Found::Event(Event::OwnChanges))
            }
            Annotation::ModuleDialect(dialect) => {
                self.leave_out(len);
                self.advance(len);
                Ok(Found::Event(Event::ModuleDialect(dialect)))
            }
            Annotation::Position { identity, offset, select } => {
                self.take_mark(identity, offset, select, len)
            }
        }
    }

    fn take_mark(
        &mut self,
        identity: Identity,
        offset: Offset,
        select: Option<u32>,
        len: usize,
    ) -> Result<Found, ReadError> {
        if self.atomic == AtomicState::Transaction {
            return Err(self.corrupt("a history mark within a transaction"));
        }
        let at = self.position();
        let is_there = |(_, delta): (Identity, u64)| at.wrapping_add(delta) == offset.0;
        if !self.position.is_none_or(is_there) {
            let (_, delta) = self.position.unwrap_or((identity, 0));
            let before = at.wrapping_add(delta);
            return Err(self.corrupt(&format!(
                "a part of the history is missing: this is offset {}, what stands before it ends \
                 at {before}",
                offset.0
            )));
        }
        self.is_begun = true;
        self.position = Some((identity, offset.0.wrapping_sub(at)));
        self.leave_out(len);
        let db = select.unwrap_or(self.db);
        if let Some(db) = select {
            self.atomic = AtomicState::Select(db);
        }
        self.advance(len);
        Ok(Found::Event(Event::Mark(LogMark { identity, offset, db })))
    }

    /// Reads more of the file; false at its end. `missing`: at least so many bytes belong to what
    /// the buffer ends with.
    fn read_on(&mut self, missing: usize) -> Result<bool, ReadError> {
        if missing > PORTION && missing as u64 > self.left {
            // The declared length reaches past the end of the file, so reading on is pointless.
            return Ok(false);
        }
        self.sum_up();
        self.buffer.copy_within(self.taken..self.filled, 0);
        self.buffer_at += self.taken as u64;
        self.filled -= self.taken;
        self.taken = 0;
        if self.buffer.len() > KEEP_BYTES && self.filled <= PORTION {
            self.buffer.truncate(self.filled);
            self.buffer.shrink_to(2 * PORTION);
        }
        // The buffer grows with what is there, and not with what is claimed.
        let room = self.filled.max(PORTION);
        if self.buffer.len() < self.filled + room {
            self.buffer.resize(self.filled + room, 0);
        }
        loop {
            match self.source.read(&mut self.buffer[self.filled..]) {
                Ok(0) => return Ok(false),
                Ok(count) => {
                    self.filled += count;
                    self.left = self.left.saturating_sub(count as u64);
                    return Ok(true);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(ReadError::Io(error)),
            }
        }
    }

    /// The file ends here.
    fn end(&mut self) -> Result<(), ReadError> {
        let is_whole = self.taken == self.filled && self.atomic == AtomicState::None;
        if is_whole {
            return Ok(());
        }
        match self.has_checksum_ahead().map_err(ReadError::Io)? {
            false => Err(self.truncated()),
            true => Err(ReadError::Corrupt {
                at: self.position(),
                valid_up_to: self.tail.len,
                what: "a length reaches past the end of the file, and past a checksum".to_owned(),
            }),
        }
    }

    fn truncated(&self) -> ReadError {
        ReadError::Truncated { valid_up_to: self.tail.len }
    }

    /// The command or annotation that begins here is wrong.
    #[cold]
    fn corrupt(&mut self, what: &str) -> ReadError {
        match self.ends_in_zeros() {
            Err(error) => ReadError::Io(error),
            // The file system has noted its length, but its last bytes were not written.
            Ok(true) => self.truncated(),
            Ok(false) => ReadError::Corrupt {
                at: self.position(),
                valid_up_to: self.tail.len,
                what: what.to_owned(),
            },
        }
    }

    #[cold]
    fn bad_start(&mut self, byte: u8) -> ReadError {
        self.corrupt(&format!("a command begins with '*', not with '{}'", byte.escape_ascii()))
    }
}
