//! The thread that writes the append-only file.

use super::syncing::{Synced, Syncer};
use super::{Beginning, MOST_BEHIND, MOST_KEPT, Order, directory};
use crate::persistence::disk::OsDisk;
use crate::persistence::snapshots::SaveError;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::{Duration, Instant};
use tessera_config::Config;
use tessera_config::table::persistence::AppendFsync;
use tessera_engine::Mode;
use tessera_log::{LogLost, Reader};
use tessera_persist::{AofWriter, BaseKind, Fault};
use tessera_replication::FileProgress;
use tessera_slot::{Millis, Offset, Stored};

/// How long the thread rests after it has written, if nobody waits for the disk: what comes
/// meanwhile is written at once. A process that is killed loses so much.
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
/// Manifest history files that are removed before the next look at the log.
const REMOVED_AT_ONCE: usize = 1;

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
    let synced_at = time::monotonic();
    let mut thread = Writing { server: Arc::clone(server), file: None, syncer, synced_at };
    while thread.step() {}
    server.persistence.aof.writer_status.lock().has_ended = true;
}

/// The file as the thread has it.
struct File {
    writer: AofWriter<OsDisk>,
    reader: Reader,
    /// Keeps the log from where the file is on disk: after a failed sync that is written again.
    kept: Reader,
    /// The replication log has been replaced; an order says how to go on.
    is_cut_off: bool,
    /// The snapshot under way belongs to this file's present increment.
    expects_base: bool,
}

struct Writing {
    server: Arc<Server>,
    file: Option<File>,
    syncer: Syncer,
    /// When the last sync ended, by the monotonic clock.
    synced_at: Millis,
}

/// The thread's next action after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    /// There may be more to do.
    GoOn,
    /// Nothing for so long, unless somebody wakes the thread.
    Rest(Duration),
    /// Ends the thread.
    Quit,
}

impl Writing {
    /// Does what there is to do, and waits for more. False: it is over.
    fn step(&mut self) -> bool {
        let next = match self.work() {
            Ok(next) => next,
            Err(fault) => {
                self.note_fault(&fault);
                let is_quit = self.server.persistence.aof.orders.lock().is_quit;
                if is_quit { Next::Quit } else { Next::Rest(RETRY) }
            }
        };
        match next {
            Next::GoOn => true,
            Next::Rest(time) => {
                self.rest(time);
                true
            }
            Next::Quit => false,
        }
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
        }
        // The end first: an order that comes later is about a later place.
        let end = server.engine.log.offset();
        while let Some(order) = self.next_order()? {
            self.carry_out(order)?;
        }
        let is_quit = aof.orders.lock().is_quit;
        let Some(file) = &mut self.file else {
            return Ok(if is_quit { Next::Quit } else { Next::Rest(WITHOUT_FILE) });
        };
        if file.is_cut_off {
            return Ok(if is_quit { Next::Quit } else { Next::Rest(REST) });
        }
        if let Some(seconds) = present_time(&config)
            && file.writer.written() < end
        {
            file.writer.annotate_time(seconds);
        }
        let before = file.writer.written();
        self.write_until(end)?;
        let Some(file) = &mut self.file else { return Ok(Next::GoOn) };
        if file.is_cut_off {
            return Ok(Next::GoOn);
        }
        let written = file.writer.written().0.saturating_sub(before.0);
        let policy = config.persistence.appendfsync;
        let level = server.commits.level();
        let policy = if level == Stored::Synced { AppendFsync::Always } else { policy };
        let skips_sync = config.persistence.no_appendfsync_on_rewrite
            && level != Stored::Synced
            && server.snapshots.progress.keys().is_some();
        if is_quit || policy == AppendFsync::Always && !skips_sync {
            self.annotate_checksum(end)?;
            self.sync()?;
        } else if self.is_sync_due(policy == AppendFsync::Everysec && !skips_sync) {
            self.annotate_checksum(end)?;
            self.begin_sync()?;
        }
        self.publish(skips_sync);
        self.note_good();
        if is_quit && self.is_settled() {
            return Ok(Next::Quit);
        }
        let Some(file) = &mut self.file else { return Ok(Next::GoOn) };
        if file.writer.history_files() > 0 && !config.persistence.aof_disable_auto_gc {
            file.writer.remove_history(REMOVED_AT_ONCE)?;
            return Ok(Next::GoOn);
        }
        if file.writer.is_without_base() && !file.expects_base {
            aof.rewrites.ask_again(&server);
        }
        Ok(Next::Rest(match (policy, written) {
            // Replies wait for the next write, so whoever appends wakes the thread.
            _ if level != Stored::Memory => LONGEST_REST,
            (AppendFsync::Always, _) | (_, 0) => LONGEST_REST,
            (_, ..MUCH) => REST,
            _ => REST_AFTER_MUCH,
        }))
    }

    /// Adds a checksum for the next sync, if the file has come to the `end` of a whole append.
    fn annotate_checksum(&mut self, end: Offset) -> Result<(), Fault> {
        if self.is_settled() {
            return Ok(());
        }
        let file = self.file.as_mut().filter(|file| file.writer.written() == end);
        file.map_or(Ok(()), |file| file.writer.annotate_checksum())
    }

    /// Whether a sync is to begin in the background now. Takes a client's wish for one.
    fn is_sync_due(&self, is_everysec: bool) -> bool {
        if self.syncer.is_busy() {
            return false;
        }
        let unsynced = self.file.as_ref().map_or(0, File::unsynced);
        let is_old = time::monotonic().since(self.synced_at) >= SYNC_EVERY;
        self.server.persistence.aof.wants_sync.swap(false, Ordering::AcqRel)
            || unsynced >= SYNC_AT_MOST
            || self.server.engine.mode().intersects(Mode::DISK_BEHIND)
            || is_everysec && (is_old || unsynced >= SYNC_EARLY)
    }

    /// The next order, if the file is where it applies.
    fn next_order(&mut self) -> Result<Option<Order>, Fault> {
        let server = Arc::clone(&self.server);
        loop {
            let place = {
                let orders = server.persistence.aof.orders.lock();
                match orders.queue.front() {
                    None => return Ok(None),
                    Some(Order::Snapshot(mark)) => mark.offset,
                    Some(Order::Renamed(offset, _)) => *offset,
                    Some(Order::Begin(_) | Order::Base(..) | Order::NoBase | Order::End) => {
                        Offset(0)
                    }
                }
            };
            // Most orders sync, or end the file. If this sync fails, the order is still there.
            self.finish_sync()?;
            let written = self.file.as_ref().map_or(place, |file| file.writer.written());
            let is_cut_off = self.file.as_ref().is_none_or(|file| file.is_cut_off);
            if written >= place || is_cut_off {
                return Ok(server.persistence.aof.orders.lock().queue.pop_front());
            }
            self.write_until(place)?;
        }
    }

    fn carry_out(&mut self, order: Order) -> Result<(), Fault> {
        match order {
            Order::Begin(beginning) => self.begin(*beginning),
            Order::Snapshot(mark) => {
                let Some(file) = &mut self.file else { return Ok(()) };
                // Ignore a snapshot of a replication log that has since been replaced.
                if file.is_cut_off || file.writer.written() != mark.offset {
                    return Ok(());
                }
                file.expects_base = true;
                if file.writer.is_without_base() {
                    file.writer.start_over(mark);
                } else if let Err(fault) = file.writer.rotate(mark) {
                    file.expects_base = false;
                    self.server.persistence.aof.rewrites.fail(SaveError::from(&fault));
                    return Err(fault);
                }
                Ok(())
            }
            Order::Base(temporary, kind) => self.install(&temporary, kind),
            Order::NoBase => {
                if let Some(file) = &mut self.file {
                    file.expects_base = false;
                }
                Ok(())
            }
            Order::Renamed(offset, identity) => {
                if let Some(file) = self.file.as_mut().filter(|file| !file.is_cut_off) {
                    file.writer.rename_log(identity, offset);
                }
                Ok(())
            }
            Order::End => {
                // Whatever becomes of that: nobody would try the disk again.
                let ended = self.write_rest();
                self.file = None;
                ended
            }
        }
    }

    /// Brings all that the log has to disk.
    fn write_rest(&mut self) -> Result<(), Fault> {
        let end = self.server.engine.log.offset();
        self.write_until(end)?;
        self.annotate_checksum(end)?;
        if !self.is_settled() {
            tracing::info!("Calling fsync() on the AOF file.");
            self.sync()?;
        }
        Ok(())
    }

    fn begin(&mut self, beginning: Beginning) -> Result<(), Fault> {
        let Beginning { writer, mark, reader, base } = beginning;
        let before = self.file.take().map(|file| file.writer);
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
        // A writer that has begun elsewhere stands at the same offset.
        debug_assert_eq!(writer.written(), reader.offset());
        let Ok(kept) = reader.duplicate() else {
            // The replication log was replaced since: another order follows.
            return Ok(());
        };
        let mut file = File { writer, reader, kept, is_cut_off: false, expects_base: false };
        let installed = base.map(|base| file.writer.install_base(&base.take(), BaseKind::Rdb));
        let size = file.writer.total_size();
        self.file = Some(file);
        // If it fails, a rewrite takes its place.
        if let Some(installed) = installed {
            installed?;
            self.server.persistence.aof.rewrites.note_base(size);
        }
        Ok(())
    }

    /// Puts a snapshot in place as the base.
    fn install(&mut self, temporary: &str, kind: BaseKind) -> Result<(), Fault> {
        let server = Arc::clone(&self.server);
        let rewrites = &server.persistence.aof.rewrites;
        let file = self.file.as_mut().filter(|file| file.expects_base && !file.is_cut_off);
        let Some(file) = file else {
            let _ = std::fs::remove_file(
                OsDisk::at(&server.engine.config().general.dir).path(temporary),
            );
            rewrites.end(&server, Err(SaveError::Outdated));
            return Ok(());
        };
        file.expects_base = false;
        let installed = file.writer.install_base(temporary, kind);
        match &installed {
            Ok(()) => rewrites.end(&server, Ok(file.writer.total_size())),
            Err(fault) => rewrites.end(&server, Err(fault.into())),
        }
        if file.writer.has_lost_files() && !file.writer.is_without_base() {
            // They were removed during the rewrite, so nothing that is written is kept.
            rewrites.ask(&server);
        }
        installed
    }

    /// Copies the log up to this offset into the file.
    fn write_until(&mut self, end: Offset) -> Result<(), Fault> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let sleep = self.server.persistence.aof.sleep.load(Ordering::Relaxed);
        if sleep > 0 && file.writer.written() < end {
            std::thread::sleep(Duration::from_micros(sleep));
        }
        let mut placeholder = None;
        while !file.is_cut_off && file.writer.written() < end {
            file.realign();
            let Ok(bytes) = next_bytes(&mut file.reader, &mut placeholder, end) else {
                file.is_cut_off = true;
                return Ok(());
            };
            if bytes.is_empty() {
                // The end is that of a longer replication log, which was replaced since.
                return Ok(());
            }
            let started = Instant::now();
            let written = file.writer.write(bytes);
            self.server.note_delay("aof-write", started.elapsed());
            let done = file.writer.written().0 - file.reader.offset().0;
            file.reader.advance(done as usize);
            self.server.persistence.aof.written.store(file.writer.written().0, Ordering::Release);
            written?;
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.file
            .as_ref()
            .is_none_or(|file| file.is_cut_off || file.writer.synced() >= file.writer.written())
    }

    /// Syncs the file, and waits for that.
    fn sync(&mut self) -> Result<(), Fault> {
        self.finish_sync()?;
        if self.is_settled() {
            return Ok(());
        }
        let Some(file) = &mut self.file else { return Ok(()) };
        self.server.persistence.aof.writer_status.lock().is_syncing = true;
        let started = Instant::now();
        let synced = file.writer.sync();
        self.note_sync(started.elapsed());
        synced
    }

    /// Has the file synced, and goes on meanwhile.
    fn begin_sync(&mut self) -> Result<(), Fault> {
        if self.is_settled() {
            return Ok(());
        }
        let Some(file) = &mut self.file else { return Ok(()) };
        if let Some(open) = file.writer.begin_sync()? {
            self.server.persistence.aof.writer_status.lock().is_syncing = true;
            self.syncer.begin(open);
        }
        Ok(())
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
        match &mut self.file {
            Some(file) => file.writer.end_sync(outcome),
            None => Ok(()),
        }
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

    /// Tells others how far the file is.
    fn publish(&mut self, skips_sync: bool) {
        let Some(file) = &mut self.file else { return };
        let aof = &self.server.persistence.aof;
        file.keep_from_synced();
        let orders = aof.orders.lock();
        if orders.queue.iter().any(|order| matches!(order, Order::Begin(_))) {
            // The numbers are those of another replication log by now.
            return;
        }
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
            self.server.look_at_commit();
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
    }

    /// Waits until somebody has something to do, or for so long.
    fn rest(&mut self, time: Duration) {
        let aof = &self.server.persistence.aof;
        let is_short = time <= REST_AFTER_MUCH;
        let mut orders = aof.orders.lock();
        if (!orders.queue.is_empty() || orders.is_quit) && time != RETRY {
            return;
        }
        if is_short || time == RETRY {
            // Writes that arrive meanwhile wait for the next step.
            aof.changed.wait_for(&mut orders, time);
            return;
        }
        aof.is_idle.store(true, Ordering::Release);
        fence(Ordering::SeqCst);
        let end = self.server.engine.log.offset();
        let is_behind = self.file.as_ref().is_some_and(|file| file.writer.written() < end);
        if !is_behind {
            let until = Instant::now() + self.until_sync().map_or(time, |sync| sync.min(time));
            while aof.is_idle.load(Ordering::Acquire) {
                if aof.changed.wait_until(&mut orders, until).timed_out() {
                    break;
                }
            }
        }
        aof.is_idle.store(false, Ordering::Release);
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
        let before =
            self.server.persistence.aof.writer_status.lock().fault.replace(fault.error.to_string());
        if let Some(file) = &mut self.file {
            file.realign();
        }
        if before.is_none() {
            self.server.persistence.note_disk(&self.server);
        }
    }

    fn note_good(&mut self) {
        if self.server.persistence.aof.writer_status.lock().fault.take().is_some() {
            tracing::warn!("AOF write error looks solved. The server can write again.");
            self.server.persistence.note_disk(&self.server);
        }
    }
}

impl File {
    /// After a failed sync the file begins again where it is on disk for certain: so does the
    /// reader.
    fn realign(&mut self) {
        let at = self.writer.written();
        if self.is_cut_off || self.reader.offset() == at {
            return;
        }
        // Data that is not on disk is still in the log.
        let Ok(mut reader) = self.kept.duplicate() else {
            self.is_cut_off = true;
            return;
        };
        advance_to(&mut reader, at);
        self.reader = reader;
    }

    /// Bytes that are written and not on disk for certain.
    fn unsynced(&self) -> u64 {
        self.writer.written().0 - self.writer.synced().0
    }

    /// Lets the log forget what is on disk.
    fn keep_from_synced(&mut self) {
        advance_to(&mut self.kept, self.writer.synced());
    }
}

/// The next bytes for the file, before `end`: those of the log, or of the placeholder for a command
/// that is left out. `placeholder` keeps the latest one, with its offset.
fn next_bytes<'a>(
    reader: &'a mut Reader,
    placeholder: &'a mut Option<(u64, Option<Vec<u8>>)>,
    end: Offset,
) -> Result<&'a [u8], LogLost> {
    let (at, omission) = (reader.offset().0, reader.next_omission()?);
    let bytes = reader.peek()?;
    let count = |until: u64| (bytes.len() as u64).min(until.min(end.0) - at) as usize;
    let Some(omission) = omission else { return Ok(&bytes[..count(end.0)]) };
    let Range { start, end } = omission.range;
    if at < start {
        return Ok(&bytes[..count(start)]);
    }
    placeholder.take_if(|(of, _)| *of != start);
    let (_, command) = placeholder.get_or_insert_with(|| (start, omission.placeholder()));
    let bytes = command.as_ref().map_or(bytes, |command| &command[(at - start) as usize..]);
    Ok(&bytes[..count(end)])
}

/// Moves a reader forward, if its replication log is still there.
fn advance_to(reader: &mut Reader, at: Offset) {
    while reader.offset() < at {
        let left = (at.0 - reader.offset().0) as usize;
        let count = match reader.peek() {
            Ok(bytes) => bytes.len().min(left),
            Err(_) => return,
        };
        reader.advance(count);
    }
}
