//! The log, in the line format that operators and tools of Redis know:
//! `pid:role date time level message`, or as `key=value` pairs or JSON (`log-format`).

use crate::system::syslog::Syslog;
use chrono::{DateTime, Local, SecondsFormat};
use parking_lot::Mutex;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI32, AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Sender, channel};
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;
use tessera_config::table::general::{General, LogFormat, LogLevel, LogTimestampFormat};
use tessera_slot::Millis;
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

/// The least important level that is written.
static LEAST: AtomicU8 = AtomicU8::new(LogLevel::Notice as u8);
static FORMAT: AtomicU8 = AtomicU8::new(LogFormat::Legacy as u8);
static TIMES: AtomicU8 = AtomicU8::new(LogTimestampFormat::Legacy as u8);
static ROLE: AtomicU8 = AtomicU8::new(Role::Primary as u8);
static FILE: OnceLock<Mutex<LogFile>> = OnceLock::new();
/// The descriptor of `FILE`, or of standard output.
static DESCRIPTOR: AtomicI32 = AtomicI32::new(rustix::stdio::raw_stdout());
static SYSLOG: OnceLock<Syslog> = OnceLock::new();

/// How long a crash report waits for another thread that is writing to the log.
const CRASH_LOG_TIMEOUT: Duration = Duration::from_secs(1);

/// The log file. It follows its path, so logrotate may move it away and needs to send no signal.
struct LogFile {
    path: PathBuf,
    /// It stays open, so that a server without a free descriptor can still say so.
    file: File,
    /// The device and the inode of `file`.
    identity: (u64, u64),
}

impl LogFile {
    fn open(path: PathBuf) -> std::io::Result<LogFile> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let metadata = file.metadata()?;
        Ok(LogFile { path, file, identity: (metadata.dev(), metadata.ino()) })
    }

    fn append(&mut self, text: &str) -> std::io::Result<()> {
        let at_path = std::fs::metadata(&self.path).map(|found| (found.dev(), found.ino()));
        if at_path.ok() != Some(self.identity)
            && let Ok(new) = LogFile::open(self.path.clone())
        {
            DESCRIPTOR.store(new.file.as_raw_fd(), Relaxed);
            *self = new;
        }
        self.file.write_all(text.as_bytes())
    }
}

/// Takes up the directives that may change while the server runs.
pub(crate) fn configure(general: &General) {
    LEAST.store(general.loglevel as u8, Relaxed);
    FORMAT.store(general.log_format as u8, Relaxed);
    TIMES.store(general.log_timestamp_format as u8, Relaxed);
    crate::system::crash::set_logged(general.crash_log_enabled);
}

/// The role of the process, as the letter before the time.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Role {
    Primary = b'M',
    Replica = b'S',
    Sentinel = b'X',
}

pub(crate) fn set_role(role: Role) {
    ROLE.store(role as u8, Relaxed);
}

/// Starts logging; into `logfile`, or to standard output where that is empty, and to syslog.
///
/// # Errors
/// If the file cannot be opened.
pub(crate) fn start(general: &General) -> std::io::Result<()> {
    configure(general);
    if !general.logfile.is_empty() {
        // CONFIG SET dir may take the process elsewhere.
        let log = LogFile::open(std::path::absolute(&general.logfile)?)?;
        let log = FILE.get_or_init(|| Mutex::new(log));
        DESCRIPTOR.store(log.lock().file.as_raw_fd(), Relaxed);
    }
    if let Some(syslog) = Syslog::of(general) {
        let _ = SYSLOG.set(syslog);
    }
    // A second server in one process (in tests) shares the first one's log.
    let _ = tracing_subscriber::registry().with(Lines).try_init();
    Ok(())
}

/// The log's descriptor, for a signal handler, which must not lock.
pub(crate) fn descriptor() -> RawFd {
    DESCRIPTOR.load(Relaxed)
}

/// Writes a text as it is, whatever is locked: the process ends after it.
pub(crate) fn last_words(text: &str) {
    let text = format!("{text}\n");
    let file = FILE.get().map(|file| file.try_lock_for(CRASH_LOG_TIMEOUT));
    let _ = match file {
        Some(Some(mut file)) => file.append(&text),
        // Somebody writes who does not come to an end, or there is no file.
        Some(None) | None => std::io::stderr().write_all(text.as_bytes()),
    };
}

/// Has a script's line written by another thread, since the script holds slots. `level` goes from
/// 0 (debug) to 3 (warning). Lines are left out, and counted, while too many wait.
pub(crate) fn from_script(level: u8, line: &str) {
    /// The further lines that may wait. A bounded channel would allocate room for all of them.
    static ROOM: AtomicUsize = AtomicUsize::new(8192);
    /// The longest line, in bytes, as in Redis.
    const LONGEST: usize = 1024;
    static LEFT_OUT: AtomicU64 = AtomicU64::new(0);
    static QUEUE: LazyLock<Sender<(u8, String)>> = LazyLock::new(|| {
        let (queue, lines) = channel();
        // The thread ends with the process. If it cannot start, scripts go on without a log.
        let _ = std::thread::Builder::new().name("script-log".to_owned()).spawn(move || {
            for (level, line) in lines {
                ROOM.fetch_add(1, Relaxed);
                let left_out = LeftOut(LEFT_OUT.swap(0, Relaxed));
                match level {
                    0 => tracing::trace!("{line}{left_out}"),
                    1 => tracing::debug!("{line}{left_out}"),
                    2 => tracing::info!("{line}{left_out}"),
                    _ => tracing::warn!("{line}{left_out}"),
                }
            }
        });
        queue
    });
    let line = &line[..line.floor_char_boundary(LONGEST)];
    let is_queued = || {
        ROOM.try_update(Relaxed, Relaxed, |room| room.checked_sub(1)).is_ok()
            && QUEUE.send((level, line.to_owned())).is_ok()
    };
    if level >= LEAST.load(Relaxed) && !is_queued() {
        LEFT_OUT.fetch_add(1, Relaxed);
    }
}

/// Redis' levels, from those of tracing.
fn importance(level: &Level) -> LogLevel {
    match *level {
        Level::TRACE => LogLevel::Debug,
        Level::DEBUG => LogLevel::Verbose,
        Level::INFO => LogLevel::Notice,
        Level::WARN | Level::ERROR => LogLevel::Warning,
    }
}

/// Writes a line that a stranger can cause as often as they like, but not as often as that: the
/// place in the code where it stands has a [`Limit`].
macro_rules! limited {
    ($level:ident, $($message:tt)+) => {{
        static LIMIT: $crate::system::logging::Limit = $crate::system::logging::Limit::USUAL;
        if let Some(left_out) = LIMIT.admit($crate::system::time::monotonic()) {
            tracing::$level!("{}{left_out}", format_args!($($message)+));
        }
    }};
}
pub(crate) use limited;

/// Whether lines of the level `verbose` are written. Frequent events ask before they use a limit.
pub(crate) fn is_verbose() -> bool {
    LogLevel::Verbose as u8 >= LEAST.load(Relaxed)
}

/// A token bucket. It limits how often something is written, mostly lines of one kind, and counts
/// how often it was not.
pub(crate) struct Limit {
    /// How many are written in a row.
    burst: u64,
    /// After this long one more is, milliseconds.
    period: u64,
    budget: Mutex<Budget>,
}

struct Budget {
    lines: u64,
    /// Until when lines have been added.
    filled: Millis,
    left_out: u64,
}

/// How many lines of a kind were not written since the last one that was.
pub(crate) struct LeftOut(u64);

impl Limit {
    /// The limit of most lines: twenty in a row, and one each second.
    #[allow(
        clippy::declare_interior_mutable_const,
        reason = "each use is the start of a static of its own"
    )]
    pub(crate) const USUAL: Limit = Limit::new(20, 1000);

    pub(crate) const fn new(burst: u64, period: u64) -> Limit {
        let budget = Mutex::new(Budget { lines: burst, filled: Millis(0), left_out: 0 });
        Limit { burst, period, budget }
    }

    /// Whether a line may be written at this time; what it is to end with.
    pub(crate) fn admit(&self, now: Millis) -> Option<LeftOut> {
        let mut budget = self.budget.lock();
        let more = now.since(budget.filled) / self.period;
        if more > 0 {
            budget.lines = budget.lines.saturating_add(more).min(self.burst);
            budget.filled = now;
        }
        match budget.lines.checked_sub(1) {
            Some(lines) => {
                budget.lines = lines;
                Some(LeftOut(std::mem::take(&mut budget.left_out)))
            }
            None => {
                budget.left_out += 1;
                None
            }
        }
    }
}

impl std::fmt::Display for LeftOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " ({count} more lines like this one were left out)"),
        }
    }
}

struct Lines;

impl<S: Subscriber> Layer<S> for Lines {
    /// Has each line ask again: without this the level at its first time would hold for ever.
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        match metadata.target().starts_with("tessera") {
            true => Interest::sometimes(),
            false => Interest::never(),
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.target().starts_with("tessera")
            && importance(metadata.level()) as u8 >= LEAST.load(Relaxed)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        tessera_store::assert_unlocked("a line in the log");
        let (level, time) = (importance(event.metadata().level()), Local::now());
        let mut message = String::new();
        event.record(&mut Message(&mut message));
        if let Some(syslog) = SYSLOG.get() {
            syslog.send(level, time, &message);
        }
        let role = char::from(ROLE.load(Relaxed));
        let line = match FORMAT.load(Relaxed) {
            form if form == LogFormat::Logfmt as u8 => logfmt_line,
            form if form == LogFormat::Json as u8 => json_line,
            _ => legacy_line,
        };
        let line = line(level, time, role, &message);
        // A log that cannot be written has nobody to complain to.
        let _ = match FILE.get() {
            Some(file) => file.lock().append(&line),
            None => std::io::stdout().write_all(line.as_bytes()),
        };
    }
}

fn legacy_line(level: LogLevel, time: DateTime<Local>, role: char, message: &str) -> String {
    let mark = match level {
        LogLevel::Debug => '.',
        LogLevel::Verbose => '-',
        LogLevel::Notice => '*',
        LogLevel::Warning | LogLevel::Nothing => '#',
    };
    format!("{}:{role} {} {mark} {message}\n", std::process::id(), timestamp(time))
}

fn logfmt_line(level: LogLevel, time: DateTime<Local>, role: char, message: &str) -> String {
    let (role, level) = role_and_level(role, level);
    let (time, message) = (timestamp(time), message.replace('"', "'"));
    let pid = std::process::id();
    format!("pid={pid} role={role} timestamp=\"{time}\" level={level} message=\"{message}\"\n")
}

fn json_line(level: LogLevel, time: DateTime<Local>, role: char, message: &str) -> String {
    let (role, level) = role_and_level(role, level);
    let (pid, time) = (std::process::id(), timestamp(time));
    let message = serde_json::Value::from(message);
    let head = format!(r#""pid":{pid},"role":"{role}","timestamp":"{time}","level":"{level}""#);
    format!("{{{head},\"message\":{message}}}\n")
}

/// The words for both in structured lines.
fn role_and_level(role: char, level: LogLevel) -> (&'static str, &'static str) {
    let level = match level {
        LogLevel::Debug => "debug",
        LogLevel::Verbose => "info",
        LogLevel::Notice => "notice",
        LogLevel::Warning | LogLevel::Nothing => "warning",
    };
    let role = match role {
        'S' => "replica",
        'X' => "sentinel",
        _ => "primary",
    };
    (role, level)
}

fn timestamp(time: DateTime<Local>) -> String {
    let form = TIMES.load(Relaxed);
    if form == LogTimestampFormat::Iso8601 as u8 {
        time.to_rfc3339_opts(SecondsFormat::Millis, false)
    } else if form == LogTimestampFormat::Milliseconds as u8 {
        time.timestamp_millis().to_string()
    } else {
        time.format("%d %b %Y %H:%M:%S%.3f").to_string()
    }
}

/// Collects an event's message; line breaks would make two lines of it.
struct Message<'a>(&'a mut String);

impl Visit for Message<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            let start = self.0.len();
            let _ = write!(self.0, "{value:?}");
            if self.0[start..].contains('\n') {
                let clean = self.0[start..].replace('\n', " ");
                self.0.truncate(start);
                self.0.push_str(&clean);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_lines_is_one_line_a_second_and_counted() {
        let limit = Limit::USUAL;
        let admitted = |from: u64, to: u64| -> Vec<String> {
            let lines = (from..to).filter_map(|ms| limit.admit(Millis(ms)));
            lines.map(|left_out| left_out.to_string()).collect()
        };
        // A line each millisecond.
        let first = admitted(5000, 6000);
        assert_eq!(first, vec![String::new(); 20]);
        let later = admitted(6000, 16_000);
        assert_eq!(later.len(), 10);
        assert_eq!(later[0], " (980 more lines like this one were left out)");
        assert_eq!(later[1], " (999 more lines like this one were left out)");
        // Once it is over a few may follow each other again.
        assert_eq!(admitted(100_000, 100_010).len(), 10);
    }
}
