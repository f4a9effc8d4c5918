//! The append-only file: a reader of the log that writes to disk.
//!
//! The log's bytes are copied to the last increment (`writing.rs`, `file.rs`), and synced on
//! another thread as `appendfsync` wants it (`syncing.rs`). Replies wait for the offsets that
//! [`Aof::progress`] says. A rewrite (`rewrite.rs`) is a snapshot that becomes the base of a new
//! increment.
//!
//! Whoever changes the replication log as a whole, or its name, does so with the exclusive global
//! lock, and leaves an order with the offset before others come in again. The thread carries it out
//! when it has written up to there.
//!
//! Not here: the files (`tessera-persist`), and loading them (`replay.rs`).

mod file;
mod rewrite;
mod syncing;
mod writing;

use crate::persistence::disk::OsDisk;
use crate::persistence::snapshots::KeptFile;
use crate::server::{Server, random_id};
use crate::system::logging::limited;
use crate::system::time;
use crossbeam_utils::atomic::AtomicCell;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::time::Duration;
use tessera_config::Config;
use tessera_engine::{AofStatus, Health, Mode};
use tessera_log::{Identity, Reader};
use tessera_persist::{AofDir, AofWriter, BaseKind, LogMark};
use tessera_replication::FileProgress;
use tessera_slot::Offset;
use tessera_store::ExclusiveGuard;
use writing::Inline;

pub(crate) use rewrite::Rewrites;
pub(crate) use writing::run;

/// Bytes of the log that may wait to be written. Beyond that, writes wait.
const MOST_BEHIND: u64 = 128 << 20;
/// Bytes of the log that may be kept since they are not on disk: after a failed sync they are
/// written again. Beyond that, writes wait.
const MOST_KEPT: u64 = 512 << 20;

/// An order for the thread. Orders run in sequence, each once the log is written up to its offset.
enum Order {
    /// The append-only file begins, or begins again with another replication log.
    Begin(Box<Beginning>),
    /// A snapshot was taken at this moment: what follows goes into another increment.
    Snapshot(LogMark),
    /// The snapshot is in this file, in this form.
    Base(String, BaseKind),
    /// There will be no such snapshot.
    NoBase,
    /// From this offset on the replication log has these names.
    Renamed(Offset, Identity),
    /// The file is turned off: what was written so far is brought to disk.
    End,
}

/// With what the thread begins.
struct Beginning {
    /// Goes on in what was loaded; `None`: the file is new.
    writer: Option<AofWriter<OsDisk>>,
    /// The present moment of the replication log.
    mark: LogMark,
    /// Reads the replication log from `mark` on.
    reader: Reader,
    /// The data of that moment, if it is in a file already.
    base: Option<KeptFile>,
}

/// The handle of the thread that writes the append-only file.
pub(crate) struct Aof {
    is_on: AtomicBool,
    /// The thread waits: whoever has something for it wakes it.
    is_idle: AtomicBool,
    /// The replication log up to here is in the file; the thread's, read by others.
    written: AtomicU64,
    /// The log is kept from here on, since the increment is not on disk beyond.
    kept_from: AtomicU64,
    /// How far the file is; `None` while it is off or has no base. Changed under `orders`.
    progress: AtomicCell<Option<FileProgress>>,
    /// The replication log up to here is on disk, whatever `appendfsync` says.
    synced: AtomicU64,
    /// Somebody waits for the disk, whatever `appendfsync` says.
    wants_sync: AtomicBool,
    /// Without a base what is written is of no use.
    is_without_base: AtomicBool,
    /// The base that a start or a full resync should have left has failed. Writes are refused.
    is_base_overdue: AtomicBool,
    /// The manifest is changing, so a rotation would have to wait.
    is_changing_files: AtomicBool,
    /// It comes before the other locks of the file. I/O threads never wait for it.
    writing: Mutex<Option<writing::Writing>>,
    /// DEBUG AOF-FLUSH-SLEEP, in microseconds.
    sleep: AtomicU64,
    /// `writer_status` alone is locked under it.
    orders: Mutex<Orders>,
    changed: Condvar,
    /// The status that the thread reports. The mutex is a leaf.
    writer_status: Mutex<WriterStatus>,
    pub(crate) rewrites: Rewrites,
}

#[derive(Default)]
struct Orders {
    queue: VecDeque<Order>,
    is_quit: bool,
    /// [`Aof::wake`] was called since the thread last waited.
    is_woken: bool,
}

/// The status that the thread reports.
#[derive(Clone, Default)]
struct WriterStatus {
    size: u64,
    is_syncing: bool,
    delayed: u64,
    /// Why the last write or sync failed, if it did.
    fault: Option<String>,
    /// The thread has ended in good order.
    has_ended: bool,
}

impl Aof {
    pub(super) fn new() -> Aof {
        Aof {
            is_on: AtomicBool::new(false),
            is_idle: AtomicBool::new(false),
            written: AtomicU64::new(0),
            kept_from: AtomicU64::new(0),
            progress: AtomicCell::new(None),
            synced: AtomicU64::new(0),
            wants_sync: AtomicBool::new(false),
            is_without_base: AtomicBool::new(false),
            is_base_overdue: AtomicBool::new(false),
            is_changing_files: AtomicBool::new(false),
            writing: Mutex::new(None),
            sleep: AtomicU64::new(0),
            orders: Mutex::default(),
            changed: Condvar::new(),
            writer_status: Mutex::default(),
            rewrites: Rewrites::default(),
        }
    }

    /// Whether the file is on.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }

    /// Whether the file is on and its first base is still being written.
    pub(crate) fn is_without_base(&self) -> bool {
        self.is_on() && self.is_without_base.load(Ordering::Acquire)
    }

    /// DEBUG AOF-FLUSH-SLEEP.
    pub(crate) fn sleep_before_writes(&self, micros: u64) {
        self.sleep.store(micros, Ordering::Relaxed);
    }

    /// How far the file is. Without a base a restart finds nothing, whatever is on disk: so it is
    /// `None` then, as for a file that is off.
    pub(crate) fn progress(&self) -> Option<FileProgress> {
        self.progress.load().filter(|_| self.is_on())
    }

    /// The replication log up to here is on disk; `None`: the file is off.
    pub(crate) fn synced(&self) -> Option<Offset> {
        self.is_on().then(|| Offset(self.synced.load(Ordering::Acquire)))
    }

    /// As [`Aof::note_growth`], on the I/O thread `own` or the receiver (`usize::MAX`), with
    /// nothing locked. If replies wait for the write, that thread may do it.
    #[inline]
    pub(crate) fn write_for_replies(&self, server: &Server, own: usize, config: &Config) {
        if !self.is_on() || self.written.load(Ordering::Acquire) >= server.engine.log.offset().0 {
            return;
        }
        let write = || self.writing.try_lock()?.as_mut().map(|it| it.write_inline(own, config));
        // The threads for administrators and replicas must outlast a disk that hangs.
        let may_write =
            server.commits.awaits_file() && !(server.io_threads..usize::MAX).contains(&own);
        if may_write && write() == Some(Inline::WantsSync) {
            self.wake();
        }
        self.note_growth(server);
    }

    /// The log has grown, perhaps.
    #[inline]
    pub(crate) fn note_growth(&self, server: &Server) {
        if !self.is_on() {
            return;
        }
        if self.is_behind(server, MOST_BEHIND, MOST_KEPT) {
            self.hold_writes(server);
        }
        // Pairs with the one of the thread, before it looks at the log for the last time.
        fence(Ordering::SeqCst);
        if self.is_idle.load(Ordering::Relaxed)
            && self.written.load(Ordering::Acquire) < server.engine.log.offset().0
            && self.is_idle.swap(false, Ordering::AcqRel)
        {
            drop(self.orders.lock());
            self.changed.notify_one();
        }
    }

    /// Whether more of the log than this is not in the file, or not on disk. A machine that is
    /// nearly full has room for less.
    fn is_behind(&self, server: &Server, written: u64, kept: u64) -> bool {
        let end = server.engine.log.offset().0;
        let behind = |at: &AtomicU64| end.saturating_sub(at.load(Ordering::Relaxed));
        behind(&self.written) > written
            || behind(&self.kept_from) > kept
            || server.engine.lacks_room_for_lag(behind(&self.kept_from))
    }

    #[cold]
    fn hold_writes(&self, server: &Server) {
        server.engine.set_mode(Mode::DISK_BEHIND, true);
        let behind = server.engine.log.offset().0 - self.kept_from.load(Ordering::Relaxed);
        limited!(
            warn,
            "The disk is {} MiB behind with the append-only file: writes wait for it.",
            behind >> 20
        );
    }

    /// Turns the file on, for the data as it is. It is of use when the first snapshot is in it,
    /// which is asked for here. Called with nothing locked.
    pub(crate) fn turn_on(&self, server: &Arc<Server>) {
        let mut global = server.engine.enter_exclusive();
        self.begin(server, &mut global);
        drop(global);
        server.persistence.note_disk(server);
        tracing::info!("The append-only file is on. AOF background was scheduled.");
        self.rewrites.ask(server);
    }

    /// As [`Aof::turn_on`], without the snapshot, for a caller who has the exclusive global lock.
    pub(crate) fn begin(&self, server: &Server, _: &mut ExclusiveGuard<'_>) {
        let log = &server.engine.log;
        log.activate(random_id());
        let (_, reader) = log.start_full_sync();
        self.start(server, (None, None), reader);
    }

    /// Goes on in what was loaded, from the present end of the log. The caller has the exclusive
    /// global lock.
    pub(crate) fn resume(
        &self,
        server: &Server,
        writer: AofWriter<OsDisk>,
        _: &mut ExclusiveGuard<'_>,
    ) {
        let (_, reader) = server.engine.log.start_full_sync();
        self.start(server, (Some(writer), None), reader);
    }

    fn start(
        &self,
        server: &Server,
        (writer, base): (Option<AofWriter<OsDisk>>, Option<KeptFile>),
        reader: Reader,
    ) {
        let mark = present_mark(server);
        let durable = writer.as_ref().and_then(AofWriter::durable).unwrap_or(Offset(0));
        // With the order: the thread tells nothing of the replication log before from here on.
        let mut orders = self.orders.lock();
        for (number, value) in
            [(&self.written, mark.offset), (&self.kept_from, mark.offset), (&self.synced, durable)]
        {
            number.store(value.0, Ordering::Release);
        }
        let progress = FileProgress { written: mark.offset, synced: durable, durable };
        self.progress.store(writer.is_some().then_some(progress));
        self.is_without_base.store(writer.is_none(), Ordering::Release);
        self.is_changing_files.store(false, Ordering::Release);
        self.is_on.store(true, Ordering::Release);
        let beginning = Beginning { writer, mark, reader, base };
        orders.queue.push_back(Order::Begin(Box::new(beginning)));
        drop(orders);
        self.note_policy(server);
    }

    /// Turns the file off. What was written so far is brought to disk.
    pub(crate) fn turn_off(&self, server: &Server) {
        self.is_on.store(false, Ordering::Release);
        self.is_base_overdue.store(false, Ordering::Release);
        self.note_policy(server);
        if self.rewrites.cancel() {
            tracing::info!("Killing AOF child: the rewrite under way is given up");
        }
        server.engine.set_mode(Mode::DISK_BEHIND, false);
        self.order(Order::End);
        server.persistence.note_disk(server);
        server.wake_waiting();
    }

    /// Has commands know whether their replies wait for the disk.
    pub(crate) fn note_policy(&self, server: &Server) {
        server.look_at_commit();
        self.wake();
    }

    /// The data was replaced by another replication log's, if the file is on. `base` holds it, if
    /// it is in a file already. The caller has the exclusive global lock. True: he then calls
    /// [`Rewrites::ask`].
    pub(crate) fn note_replaced(
        &self,
        server: &Server,
        _: &mut ExclusiveGuard<'_>,
        base: Option<KeptFile>,
    ) -> bool {
        server.note_log_replaced();
        if !self.is_on() {
            return false;
        }
        // It is one of the old data.
        self.rewrites.cancel();
        let needs_base = base.is_none();
        let log = &server.engine.log;
        log.activate(random_id());
        let (_, reader) = log.start_full_sync();
        self.start(server, (None, base), reader);
        needs_base
    }

    /// The replication log goes on under another name from its present end on. The caller has the
    /// exclusive global lock.
    pub(crate) fn note_renamed(&self, server: &Server, _: &mut ExclusiveGuard<'_>) {
        if self.is_on() {
            let LogMark { offset, identity, .. } = present_mark(server);
            self.order(Order::Renamed(offset, identity));
        }
    }

    fn order(&self, order: Order) {
        self.orders.lock().queue.push_back(order);
        self.wake();
    }

    /// Has the thread look at its work.
    pub(crate) fn wake(&self) {
        self.is_idle.store(false, Ordering::Release);
        self.orders.lock().is_woken = true;
        self.changed.notify_all();
    }

    /// Ends the thread when everything is written and on disk.
    pub(crate) fn quit(&self) {
        self.orders.lock().is_quit = true;
        self.wake();
    }

    /// Waits until everything that is in the log by now is on disk. False: the disk does not take
    /// it. Called with nothing locked.
    pub(crate) fn flush(&self, server: &Server, timeout: Duration) -> bool {
        let end = server.engine.log.offset();
        let deadline = time::monotonic().plus(timeout.as_millis() as u64);
        while self.is_on() && Offset(self.synced.load(Ordering::Acquire)) < end {
            if time::monotonic() >= deadline || self.fault().is_some() {
                return false;
            }
            self.wants_sync.store(true, Ordering::Release);
            self.wake();
            std::thread::sleep(Duration::from_millis(1));
        }
        true
    }

    /// Waits until the manifest has settled after the last rewrite, or the next one is `cancelled`.
    fn await_manifest(&self, cancelled: &AtomicBool) {
        while self.is_on()
            && self.is_changing_files.load(Ordering::Acquire)
            && self.fault().is_none()
            && !cancelled.load(Ordering::Relaxed)
        {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Why the file takes no writes, such as the failure of the last write or sync.
    pub(crate) fn fault(&self) -> Option<String> {
        let overdue = || self.is_overdue().then(|| "its first snapshot has failed".to_owned());
        if self.is_on() { self.writer_status.lock().fault.clone().or_else(overdue) } else { None }
    }

    /// Whether the server has refused all writes to its data, for lack of the first base.
    pub(crate) fn is_overdue(&self) -> bool {
        self.is_base_overdue.load(Ordering::Acquire) && self.is_without_base()
    }

    /// Makes the lack of the first base a fault, since a kill would lose all writes until then.
    pub(crate) fn refuse_writes_until_base(&self, server: &Server) {
        self.is_base_overdue.store(true, Ordering::Release);
        server.persistence.note_disk(server);
    }

    pub(super) fn status(&self, server: &Server) -> AofStatus {
        let writer_status = self.writer_status.lock().clone();
        let end = server.engine.log.offset().0;
        let behind = end.saturating_sub(self.written.load(Ordering::Acquire));
        let health = if writer_status.fault.is_some() { Health::Bad } else { Health::Good };
        AofStatus {
            enabled: self.is_on(),
            write_health: health,
            size: writer_status.size,
            behind: if self.is_on() { behind } else { 0 },
            syncing: writer_status.is_syncing,
            delayed: writer_status.delayed,
            ..self.rewrites.status()
        }
    }

    /// Once a second or so: begins a rewrite if one is due.
    pub(super) fn tick(&self, server: &Arc<Server>) {
        if !self.is_without_base() && self.is_base_overdue.swap(false, Ordering::AcqRel) {
            // Replies wait for the file before writes are admitted.
            server.look_at_commit();
            server.persistence.note_disk(server);
        }
        if self.is_on() {
            let size = self.writer_status.lock().size;
            self.rewrites.tick(server, size);
        }
    }
}

/// The present end of the replication log. The caller has the exclusive global lock.
fn present_mark(server: &Server) -> LogMark {
    let log = &server.engine.log;
    LogMark { identity: log.identity(), offset: log.offset(), db: log.stream_db() }
}

/// The directory of the append-only file, with what is there.
pub(super) fn directory(config: &Config) -> Result<AofDir<OsDisk>, tessera_persist::OpenError> {
    let persistence = &config.persistence;
    let disk = OsDisk::at(&config.general.dir);
    let dir = AofDir::open(disk, &persistence.appenddirname, &persistence.appendfilename)?;
    Ok(dir.with_offsets(persistence.aof_manifest_offsets))
}
