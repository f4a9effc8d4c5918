//! Writing the append-only file. Its thread carries out orders, begins syncs, and writes what
//! nobody else has. An I/O thread whose replies wait writes by itself if it can, which saves two
//! switches of threads.

use super::file::{File, NextBase};
use super::syncing::{Synced, Syncer};
use super::{Aof, Beginning, MOST_BEHIND, MOST_KEPT, Order, directory};
use crate::persistence::Persistence;
use crate::persistence::disk::OsDisk;
use crate::persistence::snapshots::SaveError;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use std::io::Error;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::{Duration, Instant};
use tessera_config::Config;
use tessera_config::table::persistence::AppendFsync;
use tessera_engine::Mode;
use tessera_persist::{Action, AofWriter, BaseKind, Disk, DiskFile, Fault, Flush, LogMark};
use tessera_replication::FileProgress;
use tessera_slot::{Millis, Offset, Stored};

/// How long the thread rests after it has written, if no reply waits for the file, as on a replica.
/// All that comes meanwhile is written at once.
const REST: Duration = Duration::from_millis(1);
/// The same after a step that has written [`MUCH`]. Larger writes take less processor time.
const REST_AFTER_MUCH: Duration = Duration::from_millis(4);
const MUCH: u64 = 64 << 10;
/// The longest time between two looks.
const LONGEST_REST: Duration = Duration::from_millis(100);
/// The time between two looks where there is no file: whoever orders one wakes the thread.
const WITHOUT_FILE: Duration = Duration::from_secs(3600);
/// How long after a failure the disk is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// `appendfsync everysec`, in milliseconds.
const SYNC_EVERY: u64 = 1000;
/// `appendfsync everysec` syncs earlier after this many bytes. The log and the page cache then
/// reuse a small amount of memory (`tessera-bench appendfsync`).
const SYNC_EARLY: u64 = 8 << 20;
/// The number of unsynced bytes that forces a sync, whatever `appendfsync` says. The log must keep
/// these bytes until they are synced.
const SYNC_AT_MOST: u64 = 64 << 20;
/// A sync that takes longer than this holds the next one up, which is counted.
const SLOW_SYNC: Duration = Duration::from_secs(2);
/// An I/O thread writes at most this many bytes. Its other clients would notice more.
const INLINE_BYTES: u64 = 512 << 10;
/// It writes nothing once a sync has run this long, since a sick disk may block writes too...
const INLINE_SYNC: Duration = Duration::from_millis(250);
/// ...nor for a second after a write that has taken this long.
const INLINE_WRITE: Duration = Duration::from_millis(20);

/// The time that the file is to have, Unix seconds (`aof-timestamp-enabled`).
fn present_time(config: &Config) -> Option<u64> {
    config.persistence.aof_timestamp_enabled.then(|| time::unix().0 / 1000)
}

/// The thread. It ends when it is told to, and everything is on disk.
pub(crate) fn run(server: &Arc<Server>) {
    let syncer = match Syncer::start(server) {
        Ok(syncer) => syncer,
        Err(error) => {
            tracing::error!("Fatal: the thread that syncs the AOF file cannot start: {error}");
            std::process::exit(1);
        }
    };
    let (aof, synced_at, slow_at) = (&server.persistence.aof, time::monotonic(), None);
    let writing = Writing { server: Arc::clone(server), file: None, syncer, synced_at, slow_at };
    *aof.writing.lock() = Some(writing);
    loop {
        let next = aof.writing.lock().as_mut().map_or(Next::Quit, Writing::step);
        match next {
            Next::GoOn => {}
            Next::Pause(time) => aof.pause(time),
            Next::Idle(time) => aof.idle(server, time),
            Next::Quit => break,
        }
    }
    *aof.writing.lock() = None;
    aof.writer_status.lock().has_ended = true;
}

/// The state of whoever writes the file.
pub(super) struct Writing {
    server: Arc<Server>,
    file: Option<File>,
    syncer: Syncer,
    /// When the last sync ended, by the monotonic clock.
    synced_at: Millis,
    /// When a write was last slow.
    slow_at: Option<Instant>,
}

/// The outcome of [`Writing::write_inline`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Inline {
    Written,
    /// So much is written that the file's thread should look whether a sync is due.
    WantsSync,
    /// The write is left to that thread.
    Left,
}

/// The thread's next action after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    /// There may be more to do.
    GoOn,
    /// Nothing for so long. Writes that arrive meanwhile wait for the next step.
    Pause(Duration),
    /// Nothing for so long, unless the log grows.
    Idle(Duration),
    /// Ends the thread.
    Quit,
}

impl Aof {
    fn pause(&self, time: Duration) {
        let mut orders = self.orders.lock();
        if !std::mem::take(&mut orders.is_woken) || time == RETRY {
            self.changed.wait_for(&mut orders, time);
        }
    }

    fn idle(&self, server: &Server, time: Duration) {
        let mut orders = self.orders.lock();
        if std::mem::take(&mut orders.is_woken) {
            return;
        }
        self.is_idle.store(true, Ordering::Release);
        fence(Ordering::SeqCst);
        let until = Instant::now() + time;
        let is_behind = self.written.load(Ordering::Acquire) < server.engine.log.offset().0;
        while !is_behind && self.is_idle.load(Ordering::Acquire) {
            if self.changed.wait_until(&mut orders, until).timed_out() {
                break;
            }
        }
        self.is_idle.store(false, Ordering::Release);
    }
}

impl Writing {
    /// Writes the log on the thread `own`, unless that could take long.
    pub(super) fn write_inline(&mut self, own: usize, config: &Config) -> Inline {
        let (server, now) = (&self.server, Instant::now());
        let aof = &server.persistence.aof;
        // The end first: an order that comes later is about a later place.
        let end = server.engine.log.offset();
        let is_usable = |file: &&mut File| !file.is_cut_off && !file.writer.is_without_base();
        let Some(file) = self.file.as_mut().filter(is_usable) else { return Inline::Left };
        let before = file.writer.written();
        if end.0.saturating_sub(before.0) > INLINE_BYTES
            || self.slow_at.is_some_and(|at| now < at + RETRY)
            || self.syncer.busy_since().is_some_and(|since| now > since + INLINE_SYNC)
            || aof.sleep.load(Ordering::Relaxed) > 0
            || !aof.orders.lock().queue.is_empty()
        {
            return Inline::Left;
        }
        if let Some(seconds) = present_time(config).filter(|_| before < end) {
            file.writer.annotate_time(seconds);
        }
        if let Err(fault) = self.write_until(end).and_then(|()| self.publish(own, config)) {
            self.note_fault(&fault);
            return Inline::Left;
        }
        match before.0 / SYNC_EARLY == end.0 / SYNC_EARLY {
            true => Inline::Written,
            false => Inline::WantsSync,
        }
    }

    /// Does what there is to do.
    fn step(&mut self) -> Next {
        self.work().unwrap_or_else(|fault| {
            self.note_fault(&fault);
            let is_quit = self.server.persistence.aof.orders.lock().is_quit;
            if is_quit { Next::Quit } else { Next::Pause(RETRY) }
        })
    }

    fn work(&mut self) -> Result<Next, Fault> {
        let server = Arc::clone(&self.server);
        let aof = &server.persistence.aof;
        if let Some(synced) = self.syncer.take() {
            self.end_sync(synced)?;
        }
        let config = server.engine.config();
        if let Some(file) = &mut self.file {
            file.writer.set_time(present_time(&config));
            file.writer.set_offsets(config.persistence.aof_manifest_offsets);
            file.writer.set_removes_history(!config.persistence.aof_disable_auto_gc);
        }
        // The end first: an order that comes later is about a later place.
        let end = server.engine.log.offset();
        while let Some(order) = self.next_order()? {
            self.carry_out(order)?;
        }
        let is_quit = aof.orders.lock().is_quit;
        let Some(file) = self.file.as_mut().filter(|file| !file.is_cut_off) else {
            let time = if self.file.is_some() { REST } else { WITHOUT_FILE };
            return Ok(if is_quit { Next::Quit } else { Next::Pause(time) });
        };
        if let Some(seconds) = present_time(&config)
            && file.writer.written() < end
        {
            file.writer.annotate_time(seconds);
        }
        let written = end.0.saturating_sub(file.writer.written().0);
        self.write_until(end)?;
        if self.file.as_ref().is_none_or(|file| file.is_cut_off) {
            return Ok(Next::GoOn);
        }
        self.offer_base();
        let policy = self.policy(&config);
        if is_quit || policy == AppendFsync::Always {
            self.sync()?;
        } else if self.is_sync_due(policy == AppendFsync::Everysec) {
            self.begin_sync()?;
        }
        self.publish(usize::MAX, &config)?;
        self.note_good();
        let Some(file) = &self.file else { return Ok(Next::GoOn) };
        if is_quit && self.is_settled() {
            return Ok(Next::Quit);
        }
        if file.writer.is_without_base() && file.base == NextBase::None {
            aof.rewrites.ask_again(&server);
        }
        let has_files_to_change =
            file.writer.changes_files() || matches!(file.base, NextBase::Finished(..));
        let is_awaited = policy == AppendFsync::Always || server.commits.awaits_file();
        Ok(match written {
            _ if has_files_to_change && !self.syncer.is_busy() => Next::GoOn,
            1..MUCH if !is_awaited => Next::Pause(REST),
            MUCH.. if !is_awaited => Next::Pause(REST_AFTER_MUCH),
            _ => Next::Idle(self.until_sync().map_or(LONGEST_REST, |it| it.min(LONGEST_REST))),
        })
    }

    /// When the file is synced, at this moment.
    fn policy(&self, config: &Config) -> AppendFsync {
        match self.server.commits.level() {
            Stored::Synced => AppendFsync::Always,
            _ if self.skips_sync(config) => AppendFsync::No,
            _ => config.persistence.appendfsync,
        }
    }

    fn skips_sync(&self, config: &Config) -> bool {
        config.persistence.no_appendfsync_on_rewrite
            && self.server.commits.level() != Stored::Synced
            && self.server.snapshots.progress.keys().is_some()
    }

    /// Whether a sync is to begin in the background now. Takes a client's wish for one.
    fn is_sync_due(&self, is_everysec: bool) -> bool {
        if self.syncer.is_busy() {
            return false;
        }
        let unsynced = self.file.as_ref().map_or(0, File::unsynced);
        let is_old = time::monotonic().since(self.synced_at) >= SYNC_EVERY;
        self.server.persistence.aof.wants_sync.swap(false, Ordering::AcqRel)
            || self.file.as_ref().is_some_and(|file| file.writer.changes_files())
            || unsynced >= SYNC_AT_MOST
            || self.server.engine.mode().intersects(Mode::DISK_BEHIND)
            || is_everysec && (is_old || unsynced >= SYNC_EARLY)
    }

    /// The next order, if the file is where it applies. If this fails, the order is still there.
    fn next_order(&mut self) -> Result<Option<Order>, Fault> {
        let server = Arc::clone(&self.server);
        loop {
            let (place, rotates, ends) = match server.persistence.aof.orders.lock().queue.front() {
                None => return Ok(None),
                Some(Order::Snapshot(mark)) => (mark.offset, true, false),
                Some(Order::Renamed(offset, _)) => (*offset, false, false),
                Some(Order::Begin(_) | Order::End) => (Offset(0), false, true),
                Some(Order::Base(..) | Order::NoBase) => (Offset(0), false, false),
            };
            if ends {
                self.finish_sync()?;
                self.clear_directory()?;
            } else if rotates {
                self.prepare_rotation()?;
            }
            let written = self.file.as_ref().map_or(place, |file| file.writer.written());
            let is_cut_off = self.file.as_ref().is_none_or(|file| file.is_cut_off);
            if written >= place || is_cut_off {
                return Ok(server.persistence.aof.orders.lock().queue.pop_front());
            }
            self.write_until(place)?;
        }
    }

    /// Before a file begins, one with other data must be out of its way.
    fn clear_directory(&self) -> Result<(), Fault> {
        let Persistence { aof, set_aside, .. } = &self.server.persistence;
        if !matches!(aof.orders.lock().queue.front(), Some(Order::Begin(_))) {
            return Ok(());
        }
        let Err(error) = set_aside.move_displaced(&self.server) else { return Ok(()) };
        let fault = self.fault_in_directory(Action::CreateDir, error);
        let queue = &mut aof.orders.lock().queue;
        let end = queue.iter().position(|order| matches!(order, Order::End)).ok_or(fault)?;
        // The file has been turned off since, so it need not begin.
        let mut later = queue.split_off(end);
        queue.retain(|order| !matches!(order, Order::Begin(_)));
        queue.append(&mut later);
        Ok(())
    }

    fn fault_in_directory(&self, action: Action, error: Error) -> Fault {
        Fault { action, file: self.server.engine.config().persistence.appenddirname.clone(), error }
    }

    /// Waits for the disk in the rare cases that need it. [`Aof::await_manifest`] avoids most.
    fn prepare_rotation(&mut self) -> Result<(), Fault> {
        let Some(File { writer, .. }) = &self.file else { return Ok(()) };
        if writer.is_without_base() || writer.is_changing_files() || writer.has_lost_files() {
            self.finish_sync()?;
        }
        match self.file.as_ref().is_some_and(|it| !it.is_cut_off && it.writer.is_changing_files()) {
            true => self.sync(),
            false => Ok(()),
        }
    }

    fn carry_out(&mut self, order: Order) -> Result<(), Fault> {
        match order {
            Order::Begin(beginning) => return self.begin(*beginning),
            Order::Snapshot(mark) => return self.rotate(mark),
            Order::Base(temporary, kind) => self.take_base(temporary, kind),
            Order::NoBase => self.file.iter_mut().for_each(|file| file.base = NextBase::None),
            Order::Renamed(offset, identity) => {
                if let Some(file) = self.file.as_mut().filter(|file| !file.is_cut_off) {
                    file.writer.rename_log(identity, offset);
                }
            }
            Order::End => {
                // Whatever becomes of that: nobody would try the disk again.
                let ended = self.write_rest();
                self.take_writer();
                return ended;
            }
        }
        Ok(())
    }

    fn rotate(&mut self, mark: LogMark) -> Result<(), Fault> {
        // Ignore a snapshot of a replication log that has since been replaced.
        let is_at_mark =
            |file: &&mut File| !file.is_cut_off && file.writer.written() == mark.offset;
        let Some(file) = self.file.as_mut().filter(is_at_mark) else { return Ok(()) };
        let rewrites = &self.server.persistence.aof.rewrites;
        file.writer.rotate(mark).inspect_err(|fault| rewrites.fail(fault.into()))?;
        file.base = NextBase::Expected;
        Ok(())
    }

    /// Brings all that the log has to disk.
    fn write_rest(&mut self) -> Result<(), Fault> {
        self.write_until(self.server.engine.log.offset())?;
        if !self.is_settled() {
            tracing::info!("Calling fsync() on the AOF file.");
            self.sync()?;
        }
        Ok(())
    }

    /// Closes the file, and ends a rewrite whose base it has not installed.
    fn take_writer(&mut self) -> Option<AofWriter<OsDisk>> {
        let File { mut writer, base, .. } = self.file.take()?;
        writer.discard_base();
        match base {
            NextBase::None | NextBase::Expected => {}
            NextBase::Finished(temporary, _) => self.refuse_base(&temporary),
            NextBase::Offered => self.end_rewrite(Err(SaveError::Outdated)),
        }
        Some(writer)
    }

    fn begin(&mut self, beginning: Beginning) -> Result<(), Fault> {
        let Beginning { writer, mark, reader, base } = beginning;
        let before = self.take_writer();
        let config = self.server.engine.config();
        let mut writer = match (writer, before) {
            (Some(writer), _) => writer,
            (None, Some(mut writer)) => {
                writer.start_over(mark);
                writer
            }
            (None, None) => match directory(&config) {
                Ok(dir) => AofWriter::start_fresh(dir, mark),
                Err(error) => {
                    tracing::error!("The append-only file cannot be written: {error}");
                    self.server.persistence.aof.writer_status.lock().fault =
                        Some(error.to_string());
                    return Ok(());
                }
            },
        };
        writer.set_time(present_time(&config));
        writer.set_module_dialect(*self.server.engine.module_dialect.lock() as u64);
        // Without a file, the replication log was replaced since: another order follows.
        self.file = File::new(writer, reader);
        if let Some((file, base)) = self.file.as_mut().zip(base) {
            // If it fails, a rewrite takes its place.
            let aof = &self.server.persistence.aof;
            let installed = file.writer.install_base(&base.take(), BaseKind::Rdb);
            installed.inspect_err(|_| aof.refuse_writes_until_base(&self.server))?;
            aof.rewrites.note_base(file.writer.total_size());
        }
        Ok(())
    }

    /// A snapshot is finished, and is to become the base.
    fn take_base(&mut self, temporary: String, kind: BaseKind) {
        match self.file.as_mut().filter(|it| it.base == NextBase::Expected && !it.is_cut_off) {
            Some(file) => file.base = NextBase::Finished(temporary, kind),
            None => self.refuse_base(&temporary),
        }
    }

    /// Gives a finished base to the writer, if that can take it by now.
    fn offer_base(&mut self) {
        let Some(file) = self.file.as_mut().filter(|it| !it.writer.is_flushing_files()) else {
            return;
        };
        let NextBase::Finished(temporary, kind) = file.base.clone() else { return };
        if file.writer.expects_base() {
            file.writer.offer_base(&temporary, kind);
            file.base = NextBase::Offered;
        } else {
            // A failed sync has undone the rotation.
            file.base = NextBase::None;
            self.refuse_base(&temporary);
        }
    }

    fn refuse_base(&self, temporary: &str) {
        // A leftover file is removed at the next start.
        let _ = OsDisk::at(&self.server.engine.config().general.dir).remove(temporary);
        self.end_rewrite(Err(SaveError::Outdated));
    }

    fn end_rewrite(&self, size: Result<u64, SaveError>) {
        self.server.persistence.aof.rewrites.end(&self.server, size);
    }

    /// Copies the log up to this offset into the file.
    fn write_until(&mut self, end: Offset) -> Result<(), Fault> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let sleep = self.server.persistence.aof.sleep.load(Ordering::Relaxed);
        if sleep > 0 && file.writer.written() < end {
            std::thread::sleep(Duration::from_micros(sleep));
        }
        let started = Instant::now();
        file.write_until(&self.server, end)?;
        if started.elapsed() > INLINE_WRITE {
            self.slow_at = Some(Instant::now());
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.file.as_ref().is_none_or(|file| file.is_cut_off || !file.writer.needs_flush())
    }

    /// Syncs the file, and waits for that.
    fn sync(&mut self) -> Result<(), Fault> {
        self.finish_sync()?;
        let (started, Some(flush)) = (Instant::now(), self.next_flush()?) else { return Ok(()) };
        let outcome = flush.run(DiskFile::sync);
        self.end_sync(Synced { outcome, took: started.elapsed() })
    }

    /// Has the file synced, and goes on meanwhile.
    fn begin_sync(&mut self) -> Result<(), Fault> {
        self.next_flush()?.into_iter().for_each(|flush| self.syncer.begin(flush));
        Ok(())
    }

    fn next_flush(&mut self) -> Result<Option<Flush<OsDisk>>, Fault> {
        let is_settled = self.is_settled();
        let Some(file) = self.file.as_mut().filter(|_| !is_settled) else { return Ok(None) };
        let flush = file.writer.begin_sync()?;
        self.server.persistence.aof.writer_status.lock().is_syncing = true;
        Ok(Some(flush))
    }

    /// Waits for the sync that is under way, if one is.
    fn finish_sync(&mut self) -> Result<(), Fault> {
        match self.syncer.wait() {
            Some(synced) => self.end_sync(synced),
            None => Ok(()),
        }
    }

    fn end_sync(&mut self, Synced { outcome, took }: Synced) -> Result<(), Fault> {
        self.note_sync(took);
        let Some(file) = &mut self.file else { return Ok(()) };
        let ended = file.writer.end_sync(outcome);
        if file.base == NextBase::Offered && !file.writer.has_offered_base() {
            file.base = NextBase::None;
            let size = ended.as_ref().map(|()| file.writer.total_size()).map_err(SaveError::from);
            let has_lost_files = file.writer.has_lost_files() && !file.writer.is_without_base();
            // Whoever sees the rewrite end must find the file in force. The step reports a fault.
            let _ = self.publish(usize::MAX, &self.server.engine.config());
            self.end_rewrite(size);
            if has_lost_files {
                // They were removed during the rewrite, so nothing that is written is kept.
                self.server.persistence.aof.rewrites.ask(&self.server);
            }
        }
        ended
    }

    /// A sync has ended, which took so long.
    fn note_sync(&mut self, took: Duration) {
        self.synced_at = time::monotonic();
        if self.server.engine.config().persistence.appendfsync == AppendFsync::Always {
            self.server.note_delay("aof-fsync-always", took);
        }
        let mut writer_status = self.server.persistence.aof.writer_status.lock();
        writer_status.is_syncing = false;
        if took >= SLOW_SYNC {
            writer_status.delayed += 1;
            drop(writer_status);
            limited!(
                warn,
                "AOF fsync is taking too long (disk is busy?): it took {} ms. This may slow down the server.",
                took.as_millis()
            );
        }
    }

    /// Tells others how far the file is. The I/O thread `own` looks at the gate by itself.
    fn publish(&mut self, own: usize, config: &Config) -> Result<(), Fault> {
        let skips_sync = self.skips_sync(config);
        self.file.iter_mut().for_each(File::keep_from_synced);
        let Some(file) = &self.file else { return Ok(()) };
        let aof = &self.server.persistence.aof;
        let is_first_base = aof.progress().is_none() && !file.writer.is_without_base();
        // No save may end between the note and the news that it has to keep the note current.
        let pairing = is_first_base.then(|| self.server.persistence.pair_with_snapshot(config));
        let _pairing =
            pairing.transpose().map_err(|error| self.fault_in_directory(Action::Write, error))?;
        let orders = aof.orders.lock();
        if orders.queue.iter().any(|order| matches!(order, Order::Begin(_))) {
            // The numbers are those of another replication log by now.
            return Ok(());
        }
        let is_changing = file.writer.is_changing_files() || file.writer.changes_files();
        aof.is_changing_files.store(is_changing, Ordering::Release);
        aof.written.store(file.writer.written().0, Ordering::Release);
        aof.kept_from.store(file.writer.synced().0, Ordering::Relaxed);
        aof.writer_status.lock().size = file.writer.total_size();
        let (written, synced) = (file.writer.written(), file.writer.durable());
        aof.synced.store(synced.unwrap_or(Offset(0)).0, Ordering::Release);
        // The operator has chosen to skip syncs.
        let durable = |synced| if skips_sync { written } else { synced };
        let progress =
            synced.map(|synced| FileProgress { written, synced, durable: durable(synced) });
        let before = aof.progress.swap(progress);
        aof.is_without_base.store(file.writer.is_without_base(), Ordering::Release);
        drop(orders);
        let has_synced = before.map(|it| it.synced) != synced;
        if before != progress && (has_synced || self.server.engine.mode().intersects(Mode::DURABLE))
        {
            self.server.change_commit(own, |_, _| {});
            self.server.receiver.note_stored();
        }
        if has_synced {
            self.server.wake_waiting();
        }
        if self.server.engine.mode().intersects(Mode::DISK_BEHIND)
            && !aof.is_behind(&self.server, MOST_BEHIND / 2, MOST_KEPT / 2)
        {
            self.server.engine.set_mode(Mode::DISK_BEHIND, false);
            self.server.wake_waiting();
        }
        Ok(())
    }

    /// How long until `appendfsync everysec` wants a sync; `None`: nothing is to be synced.
    fn until_sync(&self) -> Option<Duration> {
        let since = time::monotonic().since(self.synced_at);
        (!self.syncer.is_busy() && !self.is_settled())
            .then(|| Duration::from_millis(SYNC_EVERY.saturating_sub(since).max(1)))
    }

    fn note_fault(&mut self, fault: &Fault) {
        let text = match fault.is_disk_full() {
            true => format!("{fault}. Free some room: it goes on by itself then."),
            false => fault.to_string(),
        };
        limited!(error, "Error writing to the AOF file: {text}");
        if fault.is_disk_full() && self.server.engine.mode().intersects(Mode::REPLICA) {
            crate::persistence::make_room(&self.server.engine.config());
        }
        let before =
            self.server.persistence.aof.writer_status.lock().fault.replace(fault.error.to_string());
        if let Some(file) = &mut self.file {
            file.realign();
        }
        self.slow_at = Some(Instant::now());
        if before.is_none() {
            self.server.persistence.note_disk(&self.server);
            self.server.look_at_commit();
        }
    }

    fn note_good(&mut self) {
        if self.server.persistence.aof.writer_status.lock().fault.take().is_some() {
            tracing::warn!("AOF write error looks solved. The server can write again.");
            // Replies wait for the file again before writes are admitted.
            self.server.look_at_commit();
            self.server.persistence.note_disk(&self.server);
        }
    }
}
