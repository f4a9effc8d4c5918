//! The replication log itself, as the rest of the node sees it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tessera_collections::SharedBytes;
use tessera_slot::Offset;

use crate::append::{Appender, encode_around, encode_command, encode_into, encoded_len};
use crate::batch::WriteBatch;
use crate::identity::{CannotServe, Identity, ReplId};
use crate::inner::{CHUNK, Inner};
use crate::omission::is_for_nodes;
use crate::reader::Reader;
use crate::spill::Waker;
use crate::sync::{Mutex, MutexGuard};
use crate::tail::Tail;

/// The state that readers and appenders share.
pub(crate) struct Shared {
    active: AtomicBool,
    /// A copy of [`Inner::is_replicated`].
    is_replicated: AtomicBool,
    pub(crate) tail: Tail,
    /// Raised whenever the bytes are replaced by another log; under the mutex.
    pub(crate) generation: AtomicU64,
    /// Raised whenever the log goes on under another name; under the mutex.
    pub(crate) names: AtomicU64,
    inner: Mutex<Inner>,
    /// Bytes of chunks that the log does not have any more, and that are not freed yet. Raised
    /// under the mutex.
    dropped: AtomicU64,
    /// As [`Log::spill_limit`], with 0 for `None`.
    spill_limit: AtomicU64,
    /// Wakes the thread that reads spilled bytes back.
    pub(crate) waker: Arc<Waker>,
}

impl Shared {
    pub(crate) fn spill_limit(&self) -> Option<u64> {
        Some(self.spill_limit.load(Ordering::Relaxed)).filter(|&limit| limit > 0)
    }

    pub(crate) fn set_spill_limit(&self, limit: Option<u64>) {
        // Writers read this cache line, so it is written only when the value changes.
        if limit != self.spill_limit() {
            self.spill_limit.store(limit.unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Takes the mutex. Writers may go on appending to the last chunk.
    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.inner.lock();
        inner.end = self.tail.end();
        inner
    }

    /// As [`Shared::change`], while nobody appends. Writers see the change in their next append.
    fn change_alone<T>(&self, how: impl FnOnce(&mut Inner) -> T) -> T {
        let writers = self.tail.exclude_writers();
        self.change(|inner| {
            let result = self.tail.closed(inner, how);
            drop(writers);
            result
        })
    }

    /// Changes what the mutex guards; what that drops is freed when the mutex is no longer held.
    #[inline]
    pub(crate) fn change<T>(&self, how: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock();
        let result = how(&mut inner);
        if inner.has_garbage() {
            self.free_garbage(inner);
        }
        result
    }

    #[cold]
    fn free_garbage(&self, mut inner: MutexGuard<'_, Inner>) {
        let garbage = inner.take_garbage();
        let bytes = garbage.iter().map(|chunk| chunk.capacity() as u64).sum();
        self.dropped.fetch_add(bytes, Ordering::Relaxed);
        drop(inner);
        // Chunk by chunk: of what a slow replica has kept that takes milliseconds, and all the
        // while it is memory of the log.
        for chunk in garbage {
            let bytes = chunk.capacity() as u64;
            drop(chunk);
            self.dropped.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

/// Writes from this size on (bytes) are encoded before the mutex is taken: a value of hundreds of
/// megabytes must not stop the other writers of the node while it is copied.
const ENCODE_BEFOREHAND: usize = CHUNK;

const MULTI: &[&str] = &["MULTI"];
const EXEC: &[&str] = &["EXEC"];

/// The ordered log of writes. Cheap to clone; all clones are the same log.
///
/// Appends of one key come in order because the caller holds the key's slot locked. The calls that
/// replace the whole log ([`Log::activate`], [`Log::adopt`], [`Log::start_full_sync`]) need the
/// global lock, so that no write falls between the data and the log.
#[derive(Clone)]
pub struct Log {
    pub(crate) shared: Arc<Shared>,
}

impl Log {
    /// An inactive log called `id`, which will keep at least `backlog_limit` bytes (directive
    /// `repl-backlog-size`).
    pub fn new(id: ReplId, backlog_limit: u64) -> Log {
        Log::with_waker(id, backlog_limit, Arc::default())
    }

    pub(crate) fn with_waker(id: ReplId, backlog_limit: u64, waker: Arc<Waker>) -> Log {
        Log {
            shared: Arc::new(Shared {
                active: AtomicBool::new(false),
                is_replicated: AtomicBool::new(false),
                tail: Tail::new(),
                generation: AtomicU64::new(0),
                names: AtomicU64::new(0),
                dropped: AtomicU64::new(0),
                spill_limit: AtomicU64::new(0),
                waker,
                inner: Mutex::new(Inner::new(backlog_limit, Identity::new(id))),
            }),
        }
    }

    /// Whether the log is needed. If not, appends do nothing.
    #[inline]
    pub fn is_active(&self) -> bool {
        // Relaxed: it changes under the global lock, which orders it with every write.
        self.shared.active.load(Ordering::Relaxed)
    }

    /// The end of the log.
    #[inline]
    pub fn offset(&self) -> Offset {
        Offset(self.shared.tail.end())
    }

    /// Adds one write in database `db`. Returns the end of the log after it.
    #[inline]
    pub fn append_command<A: AsRef<[u8]>>(&self, db: u32, args: &[A]) -> Offset {
        if !self.is_active() {
            return self.offset();
        }
        let len = encoded_len(args);
        if is_for_nodes(args) {
            return self.append(|to| to.command(db, args));
        }
        if len < ENCODE_BEFOREHAND {
            let fill = |space: &mut [u8]| _ = encode_into(space, args);
            let end = self.shared.tail.append(&self.shared.inner, (db, len), fill);
            return end.map_or_else(|| self.append(|to| to.command(db, args)), Offset);
        }
        let mut encoded = Vec::with_capacity(len);
        encode_command(&mut encoded, args);
        self.append(|to| to.encoded(db, encoded))
    }

    /// As [`Log::append_command`]. If `string` is one of the arguments, it is not copied.
    pub fn append_sharing(&self, db: u32, args: &[&[u8]], string: &SharedBytes) -> Offset {
        match encode_around(args, string).filter(|_| !is_for_nodes(args)) {
            Some(parts) => self.append(|to| to.shared(db, parts)),
            None => self.append_command(db, args),
        }
    }

    /// Adds the writes of a batch, and empties it. Returns the end of the log after them.
    #[inline]
    pub fn append_batch(&self, batch: &mut WriteBatch) -> Offset {
        self.append_writes(batch, false)
    }

    /// As [`Log::append_batch`], between MULTI and EXEC if there are several writes.
    pub fn append_transaction(&self, batch: &mut WriteBatch) -> Offset {
        self.append_writes(batch, batch.len() > 1)
    }

    /// As [`Log::append_transaction`], for one that is too large to grow in a single buffer.
    pub fn append_parts(&self, parts: &mut [WriteBatch]) -> Offset {
        if self.is_active() { self.append_locked(parts, true) } else { self.offset() }
    }

    #[inline]
    fn append_writes(&self, batch: &mut WriteBatch, is_framed: bool) -> Offset {
        let end = if batch.is_empty() || !self.is_active() {
            self.offset()
        } else {
            self.try_append_reserved(batch, is_framed)
                .unwrap_or_else(|| self.append_locked(std::slice::from_mut(batch), is_framed))
        };
        batch.clear();
        end
    }

    /// `None`: the batch needs the log's mutex.
    #[inline]
    fn try_append_reserved(&self, batch: &WriteBatch, is_framed: bool) -> Option<Offset> {
        let db = batch.only_database().filter(|_| !batch.may_have_omissions())?;
        let frame = if is_framed { encoded_len(MULTI) + encoded_len(EXEC) } else { 0 };
        let fill = |mut space: &mut [u8]| {
            if is_framed {
                space = encode_into(space, MULTI);
                encode_into(&mut space[batch.bytes().len()..], EXEC);
            }
            space[..batch.bytes().len()].copy_from_slice(batch.bytes());
        };
        let len = batch.bytes().len() + frame;
        self.shared.tail.append(&self.shared.inner, (db, len), fill).map(Offset)
    }

    fn append_locked(&self, parts: &mut [WriteBatch], is_framed: bool) -> Offset {
        let is_large =
            |it: &WriteBatch| it.bytes().len() >= ENCODE_BEFOREHAND && !it.may_have_omissions();
        let large = parts.iter_mut().enumerate().filter(|(_, part)| is_large(part));
        let large: Vec<_> = large.map(|(at, part)| (at, part.take_runs())).collect();
        let mut large = large.into_iter().peekable();
        // MULTI comes before the SELECT of the first write, as in Redis' own stream.
        self.append(|to| {
            if is_framed {
                to.control(MULTI);
            }
            for (at, part) in parts.iter().enumerate() {
                if let Some((_, runs)) = large.next_if(|it| it.0 == at) {
                    runs.into_iter().for_each(|(db, bytes)| to.encoded(db, bytes));
                } else if part.may_have_omissions() {
                    part.writes().for_each(|(db, words)| to.command(db, &words));
                } else {
                    part.runs().for_each(|(db, bytes)| to.copied(db, bytes));
                }
            }
            if is_framed {
                to.control(EXEC);
            }
        })
    }

    /// Adds a command that belongs to no database, such as PING or REPLCONF GETACK.
    pub fn append_control<A: AsRef<[u8]>>(&self, args: &[A]) -> Offset {
        self.append(|to| to.control(args))
    }

    /// Adds bytes of the primary's stream, as they are: a replica's log is its primary's. After
    /// them it stands in database `db`.
    pub fn append_raw(&self, db: u32, bytes: &[u8]) -> Offset {
        self.append(|to| to.raw(db, bytes))
    }

    /// Adds what `fill` adds, as one step that readers see whole or not at all. The mutex is held
    /// meanwhile: `fill` only copies, and does not use this log. Does nothing if inactive.
    #[inline]
    pub fn append(&self, fill: impl FnOnce(&mut Appender<'_>)) -> Offset {
        if !self.is_active() {
            return self.offset();
        }
        self.shared.change(|inner| {
            if inner.active {
                self.shared.tail.closed(inner, |inner| fill(&mut Appender::new(inner)));
            }
            Offset(inner.end)
        })
    }

    /// Begins to keep the log, under a name of its own since no past can be vouched for. Returns
    /// false and changes nothing if it is kept already. The global lock is held.
    pub fn activate(&self, fresh: ReplId) -> bool {
        let mut inner = self.shared.lock();
        if inner.active {
            return false;
        }
        inner.identity = Identity::new(fresh);
        self.set_active(&mut inner, true);
        true
    }

    /// Stops keeping the log and frees it (`repl-backlog-ttl`). Readers are cut off.
    /// The global lock is held.
    pub fn deactivate(&self) {
        self.shared.change_alone(|inner| {
            let end = inner.end;
            self.replace(inner, end);
            self.set_active(inner, false);
        });
    }

    /// From now on this is the log of a primary, of which the data at `offset` was loaded, where
    /// its stream stands in database `db`: a full resync as a replica. Readers are cut off and need
    /// a full resync too. The global lock is held.
    pub fn adopt(&self, id: ReplId, offset: Offset, db: u32) {
        self.shared.change_alone(|inner| {
            inner.identity = Identity::new(id);
            self.replace(inner, offset.0);
            inner.stream_db = db;
            self.set_active(inner, true);
        });
    }

    /// From now on this is a log of which the data at `offset` was loaded from a file, with the
    /// names that the file says, and with the stream in database `db`. The log was not kept before.
    /// `backlog` has its last bytes, as far as they are known. The global lock is held.
    pub fn resume(&self, identity: Identity, offset: Offset, db: u32, backlog: &[u8]) {
        self.shared.change_alone(|inner| {
            inner.identity = identity;
            self.replace(inner, offset.0 - backlog.len() as u64);
            inner.put(backlog);
            inner.stream_db = db;
            self.set_active(inner, true);
        });
    }

    /// The next command selects its database in any case: a new reader does not know which one was
    /// selected before.
    pub fn select_next(&self) {
        self.shared.change_alone(|inner| inner.select_next = true);
    }

    /// The log goes on under a new name: at promotion, and when a primary answers PSYNC with a new
    /// id. The old name stays good for what was written until now.
    pub fn shift_replication_id(&self, new: ReplId) {
        self.shared.change_alone(|inner| {
            inner.identity.shift(new, Offset(inner.end));
            inner.is_name_private = false;
            self.shared.names.fetch_add(1, Ordering::Release);
            inner.select_next = true;
        });
    }

    /// As [`Log::shift_replication_id`], for a primary that has just loaded exactly the data at the
    /// log's end. It may have been replaced meanwhile, by a node that knows only the old name.
    pub fn shift_after_restart(&self, new: ReplId) {
        self.shift_replication_id(new);
        self.shared.lock().is_name_private = true;
    }

    /// The name and the offset with which this node asks a primary to resume. The name is the one
    /// from before a restart, if the new one has not been used.
    pub fn resume_position(&self) -> (ReplId, Offset) {
        let inner = self.shared.lock();
        let end = Offset(inner.end);
        match inner.identity.second {
            Some(old) if inner.is_name_private && old.until == end => (old.id, end),
            _ => (inner.identity.id, end),
        }
    }

    /// The database in which the stream stands at the end of the log: in which a reader that
    /// continues from there has to begin, if its next command is a write without a SELECT before
    /// it.
    pub fn stream_db(&self) -> u32 {
        self.shared.lock().stream_db
    }

    /// The names of the log.
    pub fn identity(&self) -> Identity {
        self.shared.lock().identity
    }

    /// A reader that continues at `offset` of the log called `id`; the bytes from there on are kept
    /// for it, and may spill. What is there by chance, beyond the backlog's size, is not served.
    pub fn open_reader(&self, id: &ReplId, offset: Offset) -> Result<Reader, CannotServe> {
        self.trim();
        let mut inner = self.shared.lock();
        inner.check(id, offset)?;
        inner.is_name_private = false;
        Ok(self.reader_at(&mut inner, offset.0, true))
    }

    /// The beginning of a full resync: the current name, and a reader at the current end. The
    /// writes that a primary adds there begin with SELECT; those that a replica passes on do not
    /// ([`Log::stream_db`]). The log is active and the global lock is held, so that the snapshot is
    /// of this very moment.
    pub fn start_full_sync(&self) -> (ReplId, Reader) {
        self.shared.change_alone(|inner| {
            inner.select_next = true;
            (inner.identity.id, self.reader_at(inner, inner.end, false))
        })
    }

    /// As [`Log::start_full_sync`], for another node, which learns the name. Its bytes may spill.
    pub fn start_transfer(&self) -> (ReplId, Reader) {
        let (id, reader) = self.start_full_sync();
        self.shared.lock().is_name_private = false;
        (id, reader.allow_spilling())
    }

    /// The oldest offset that can be served; INFO shows the number of the byte after it
    /// (`repl_backlog_first_byte_offset`).
    pub fn first_offset(&self) -> Offset {
        Offset(self.shared.lock().first())
    }

    /// The bytes by which a reader that [may spill](Log::start_transfer) can lag before it is
    /// cut off. `None`: nothing spills, and such a reader's bytes stay in memory.
    pub fn spill_limit(&self) -> Option<u64> {
        self.shared.spill_limit()
    }

    /// Keeps the log from `offset` on for replicas that are away, as far as it is still there. It
    /// is dropped first when the disk runs short.
    pub fn retain(&self, offset: Option<Offset>) {
        self.shared.lock().retained = offset.map(|offset| offset.0);
    }

    /// How many bytes are kept for replicas that come back.
    pub fn backlog_limit(&self) -> u64 {
        self.shared.lock().limit
    }

    /// How many of those bytes are kept at present ([`Log::set_replicated`]).
    pub fn backlog_size(&self) -> u64 {
        self.shared.lock().backlog_size()
    }

    /// Says whether this node is a replica, or has had one lately. Otherwise only a part of a large
    /// backlog is kept.
    pub fn set_replicated(&self, is_replicated: bool) {
        let mut inner = self.shared.lock();
        inner.is_replicated = is_replicated;
        self.shared.is_replicated.store(is_replicated, Ordering::Relaxed);
    }

    /// As [`Log::set_replicated`] has said.
    #[inline]
    pub fn is_replicated(&self) -> bool {
        self.shared.is_replicated.load(Ordering::Relaxed)
    }

    /// Changes how many bytes are kept; surplus ones are freed at once.
    pub fn set_backlog_limit(&self, bytes: u64) {
        self.shared.change(|inner| {
            inner.limit = bytes;
            inner.trim();
        });
    }

    /// Frees the chunks that neither the backlog nor a reader needs. Appends mostly reuse them
    /// instead, so this is to be called every second or so. Strings that keys share with the log
    /// then count as the keys' memory.
    pub fn trim(&self) {
        self.shared.change(|inner| {
            inner.trim();
            inner.recount();
        });
    }

    /// Bytes of memory that the log takes, with those that are dropped but not freed yet.
    pub fn bytes(&self) -> u64 {
        let inner = self.shared.lock();
        inner.memory() + self.shared.dropped.load(Ordering::Relaxed)
    }

    /// The bytes that stay in memory for the backlog or the slowest reader, or are being freed.
    pub fn kept(&self) -> u64 {
        let inner = self.shared.lock();
        inner.end - inner.memory_needed_from() + self.shared.dropped.load(Ordering::Relaxed)
    }

    /// How many readers there are.
    pub fn reader_count(&self) -> usize {
        self.shared.lock().reader_count()
    }

    fn set_active(&self, inner: &mut Inner, active: bool) {
        inner.active = active;
        self.shared.active.store(active, Ordering::Relaxed);
    }

    fn replace(&self, inner: &mut Inner, end: u64) {
        inner.reset(end);
        self.shared.generation.fetch_add(1, Ordering::Release);
    }

    fn reader_at(&self, inner: &mut Inner, offset: u64, may_spill: bool) -> Reader {
        Reader::new(Arc::clone(&self.shared), inner.register(offset, may_spill), may_spill)
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("active", &self.is_active())
            .field("offset", &self.offset())
            .finish_non_exhaustive()
    }
}
