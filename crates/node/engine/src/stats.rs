//! Counters. Each I/O thread has its own, so that counting never contends.

use crate::observe::histogram::{Distribution, Histogram};
use crate::observe::slot_use::SlotUse;
use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_table::Role;

/// Counters of one command.
#[derive(Default, Debug)]
pub struct CommandStats {
    /// How often the command has run.
    pub calls: AtomicU64,
    /// The runs that were timed: nearly all. The others count as long as these.
    timed: AtomicU64,
    /// Their time in nanoseconds.
    nanos: AtomicU64,
    /// Calls that were refused before the handler, or sent away while they were blocked.
    pub rejected: AtomicU64,
    /// Runs that answered an error.
    pub failed: AtomicU64,
}

/// Declares the counters of a thread, and which of them CONFIG RESETSTAT sets to zero.
macro_rules! thread_stats {
    (
        reset { $($(#[doc = $doc:literal])+ $counter:ident,)* }
        kept { $($(#[doc = $kept_doc:literal])+ $kept:ident,)* }
    ) => {
        /// Counters of one thread; only that thread stores.
        #[derive(Debug)]
        pub struct ThreadStats {
            $($(#[doc = $doc])+ pub $counter: AtomicU64,)*
            $($(#[doc = $kept_doc])+ pub $kept: AtomicU64,)*
            /// By index into the command table.
            pub by_command: Box<[CommandStats]>,
            /// The counters of each slot.
            pub slots: SlotUse,
            /// By index into the command table: how long calls took. One is made with the first
            /// call.
            histograms: Box<[OnceLock<Box<Histogram>>]>,
        }

        impl ThreadStats {
            fn new() -> ThreadStats {
                ThreadStats {
                    $($counter: AtomicU64::new(0),)*
                    $($kept: AtomicU64::new(0),)*
                    by_command: (0..tessera_table::index::count())
                        .map(|_| CommandStats::default())
                        .collect(),
                    slots: SlotUse::default(),
                    histograms: (0..tessera_table::index::count()).map(|_| OnceLock::new()).collect(),
                }
            }

            /// Sets to zero what CONFIG RESETSTAT is about.
            fn reset(&self) {
                $(self.$counter.store(0, Relaxed);)*
                self.by_command.iter().for_each(CommandStats::reset);
                let histograms = self.histograms.iter().filter_map(OnceLock::get);
                histograms.for_each(|histogram| histogram.reset());
                self.resets.fetch_add(1, Relaxed);
            }
        }
    };
}

thread_stats! {
    reset {
        /// Commands run.
        commands,
        /// Reads that found their key.
        hits,
        /// Reads that did not.
        misses,
        /// Keys removed because their time had come.
        expired,
        /// Fields of hashes removed because their time had come.
        expired_fields,
        /// Walks in search of expired keys that ended because their time was up.
        expiry_cut_short,
        /// Microseconds that these walks have taken.
        expiry_micros,
        /// Keys removed for want of memory.
        evicted,
        /// Error replies.
        errors,
        /// Commands of the primary's stream that failed here.
        unexpected_errors,
        /// Bytes received, but for those of `net_repl_in`.
        net_in,
        /// Bytes sent, but for those of `net_repl_out`.
        net_out,
        /// Bytes received from the primary.
        net_repl_in,
        /// Bytes sent to replicas.
        net_repl_out,
        /// Reads from clients' sockets.
        reads,
        /// Writes to clients' sockets.
        writes,
        /// Iterations of the thread's event loop.
        iterations,
        /// Their time in nanoseconds, without waiting.
        iteration_nanos,
        /// The part of it that clients' commands took.
        command_nanos,
        /// Connections accepted.
        connections,
        /// Connections refused for `maxclients`, or by protected mode.
        rejected_connections,
        /// Clients disconnected for `maxmemory-clients`.
        evicted_clients,
        /// Clients disconnected for `client-query-buffer-limit`.
        query_limit_disconnections,
        /// Clients disconnected for `client-output-buffer-limit`.
        output_limit_disconnections,
        /// Commands of the proxy port that went to the owner of their keys.
        forwarded,
        /// The forwarded commands that ran in batches of pipelines.
        batched,
        /// Its transactions that spanned shards.
        transactions,
        /// The transactions among them that waited for keys, or began again.
        conflicts,
        /// The runs of scripts whose commands went to several shards.
        spanning_scripts,
        /// The commands that have combined values of several shards in a dry run.
        dry_runs,
        /// The runs on copies of keys.
        runs_on_copies,
        /// Bytes of values that they have copied.
        copied_bytes,
        /// Its commands whose outcome is not known.
        unknown_outcomes,
        /// Names and passwords that were refused.
        denied_logins,
        /// Commands that their client's user may not run.
        denied_commands,
        /// Commands refused because their client's user may not use a key.
        denied_keys,
        /// Commands refused because their client's user may not use a channel.
        denied_channels,
        /// Commands refused because their client's user may not use a database.
        denied_databases,
        /// Clients whose certificate has no user's name.
        denied_certificates,
        /// Full synchronizations of replicas begun.
        full_syncs,
        /// Partial synchronizations granted.
        partial_syncs,
        /// Partial synchronizations refused.
        refused_partial_syncs,
    }
    kept {
        /// Changes since the start, for `rdb_changes_since_last_save`.
        dirty,
        /// Bytes that the thread's interpreter for EVAL takes.
        lua_memory,
        /// Bytes that its interpreter for functions takes.
        function_memory,
        /// How often CONFIG RESETSTAT has set counters to zero.
        resets,
    }
}

/// A call that takes so many times as long as those before it was held up.
const HELD_UP: u64 = 16;

impl CommandStats {
    /// The time that a call has taken so far on average, nanoseconds.
    fn usual_nanos(&self) -> u64 {
        self.nanos.load(Relaxed).checked_div(self.timed.load(Relaxed)).unwrap_or(u64::MAX)
    }

    fn all(&self) -> [&AtomicU64; 5] {
        [&self.calls, &self.timed, &self.nanos, &self.rejected, &self.failed]
    }

    fn reset(&self) {
        self.all().iter().for_each(|counter| counter.store(0, Relaxed));
    }
}

/// Adds to a counter that only this thread stores to.
#[inline]
pub(crate) fn bump(counter: &AtomicU64, by: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed);
}

/// How often a command had run at some moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Runs {
    /// Since the counters were last set to zero.
    pub calls: u64,
    resets: u64,
}

impl Runs {
    /// How often it has run since an earlier moment.
    pub fn since(self, before: Runs) -> u64 {
        // A change of role counts blocked calls from another thread, which can undo an increment.
        let earlier = if self.resets == before.resets { before.calls } else { 0 };
        self.calls.saturating_sub(earlier)
    }
}

impl ThreadStats {
    /// Adds the time that calls of a command took together; they are counted as calls already. Only
    /// the thread of these counters does so. `tracks`: times are also counted by their length.
    ///
    /// Several calls count as equally long, unless that is much longer than usual: then one of them
    /// was held up.
    #[inline]
    pub fn took(&self, index: u32, nanos: u64, calls: u64, tracks: bool) {
        let command = &self.by_command[index as usize];
        if tracks && calls > 0 {
            let histogram = self.histograms[index as usize].get_or_init(Box::default);
            let usual = if calls > 1 { command.usual_nanos() } else { u64::MAX };
            if calls == 1 {
                histogram.add(nanos, 1);
            } else if nanos / calls / HELD_UP < usual {
                histogram.add(nanos / calls, calls);
            } else {
                histogram.add(usual, calls - 1);
                histogram.add(nanos - usual * (calls - 1), 1);
            }
        }
        bump(&command.timed, calls);
        bump(&command.nanos, nanos);
    }

    /// How often the command with this index has run.
    #[inline]
    pub fn runs(&self, index: u32) -> Runs {
        let calls = self.by_command[index as usize].calls.load(Relaxed);
        Runs { calls, resets: self.resets.load(Relaxed) }
    }

    /// Adds to one of this thread's counters.
    #[inline]
    pub fn bump(&self, counter: impl FnOnce(&ThreadStats) -> &AtomicU64, by: u64) {
        bump(counter(self), by);
    }
}

/// A command's counters, summed over all threads.
pub struct CommandSums {
    /// The calls that ran.
    pub calls: u64,
    /// How long they took.
    pub micros: f64,
    /// The calls that were refused before they ran.
    pub rejected: u64,
    /// The calls that ran and replied with an error.
    pub failed: u64,
}

/// The counters of all threads.
pub struct Stats {
    threads: Box<[CachePadded<ThreadStats>]>,
    /// Error replies by their code word. One mutex for all: errors are rare.
    error_codes: Mutex<BTreeMap<String, u64>>,
    /// Held while a slot's traffic is read, or moves to a thread's table. Only that table is locked
    /// under it.
    pub(crate) carrying: Mutex<()>,
}

/// The number of error codes that are counted separately. Scripts can invent any number of codes,
/// so further ones share one counter.
const ERROR_CODES_MAX: usize = 128;
const OTHER_ERROR_CODES: &str = "ERRORSTATS_OVERFLOW";
/// The length of the longest error code, in bytes.
const ERROR_CODE_BYTES_MAX: usize = 30;

/// The first word of an error, fit for a field name of INFO. An error of one word, or with a very
/// long first word, counts as `ERR`, as in Redis.
fn error_code(text: &[u8]) -> Cow<'_, str> {
    let mut line = text.iter().take(ERROR_CODE_BYTES_MAX + 1).take_while(|&&byte| byte != b'\r');
    let Some(end) = line.position(|&byte| byte == b' ') else { return "ERR".into() };
    let code = String::from_utf8_lossy(&text[..end]);
    let is_odd = |c: char| {
        matches!(c, ':' | '#' | char::REPLACEMENT_CHARACTER) || c.is_control() || c.is_whitespace()
    };
    if code.contains(is_odd) { code.replace(is_odd, "_").into() } else { code }
}

impl Stats {
    /// Counters for this many threads.
    pub fn new(threads: usize) -> Stats {
        Stats {
            threads: (0..threads.max(1)).map(|_| CachePadded::new(ThreadStats::new())).collect(),
            carrying: Mutex::default(),
            error_codes: Mutex::default(),
        }
    }

    /// How many threads have counters.
    pub fn threads(&self) -> usize {
        self.threads.len()
    }

    /// One thread's counters.
    #[inline]
    pub fn thread(&self, index: usize) -> &ThreadStats {
        // A division would take longer than what is counted.
        self.threads.get(index).unwrap_or(&self.threads[0])
    }

    /// The sum of one counter over all threads.
    pub fn sum(&self, counter: impl Fn(&ThreadStats) -> &AtomicU64) -> u64 {
        self.threads.iter().map(|thread| counter(thread).load(Relaxed)).sum()
    }

    /// Counts an error reply, whose text begins with its code word.
    pub(crate) fn count_error(&self, thread: usize, text: &[u8]) {
        self.note_error(self.thread(thread), text);
    }

    /// The interpreters of all threads are gone.
    pub fn forget_lua_memory(&self) {
        for thread in &self.threads {
            thread.lua_memory.store(0, Relaxed);
            thread.function_memory.store(0, Relaxed);
        }
    }

    /// As [`Stats::count_error`], with the counters of the calling thread.
    pub fn note_error(&self, thread: &ThreadStats, text: &[u8]) {
        self.note_code(thread, text, usize::MAX);
    }

    /// As [`Stats::note_error`], for the reply of a command with this role: scripts may invent
    /// errors.
    pub(crate) fn note_failure(&self, thread: &ThreadStats, role: Role, text: &[u8]) {
        let most = if role.is_script() { ERROR_CODES_MAX } else { usize::MAX };
        self.note_code(thread, text, most);
    }

    /// `most`: a new code word is counted by itself only if there are fewer.
    fn note_code(&self, thread: &ThreadStats, text: &[u8], most: usize) {
        thread.bump(|stats| &stats.errors, 1);
        let code = error_code(text);
        let mut codes = self.error_codes.lock();
        if let Some(count) = codes.get_mut(&*code) {
            *count += 1;
        } else if codes.len() < most {
            codes.insert(code.into_owned(), 1);
        } else {
            *codes.entry(OTHER_ERROR_CODES.to_owned()).or_default() += 1;
        }
    }

    /// The code words of error replies, each with how often it was answered.
    pub fn error_codes(&self) -> Vec<(String, u64)> {
        self.error_codes.lock().iter().map(|(code, count)| (code.clone(), *count)).collect()
    }

    /// The summed counters of the commands with these indices.
    pub fn of_commands(&self, indices: Range<usize>) -> CommandSums {
        let mut sums = [0; 5];
        for command in self.threads.iter().flat_map(|t| &t.by_command[indices.clone()]) {
            for (sum, counter) in sums.iter_mut().zip(command.all()) {
                *sum += counter.load(Relaxed);
            }
        }
        let [calls, timed, nanos, rejected, failed] = sums;
        let each = nanos as f64 / timed.max(1) as f64;
        CommandSums { calls, micros: each * calls as f64 / 1000.0, rejected, failed }
    }

    /// How long calls of the commands with these indices took; `None`: there were none.
    pub fn times_of(&self, indices: Range<usize>) -> Option<Distribution> {
        let histograms = self.threads.iter().flat_map(|t| &t.histograms[indices.clone()]);
        let mut made = histograms.filter_map(OnceLock::get).peekable();
        made.peek()?;
        let mut all = Distribution::default();
        made.for_each(|histogram| all.add(histogram));
        let sum = |counter: fn(&CommandStats) -> &AtomicU64| {
            let commands = self.threads.iter().flat_map(|t| &t.by_command[indices.clone()]);
            commands.map(|command| counter(command).load(Relaxed)).sum()
        };
        all.stretch(sum(|command| &command.calls), sum(|command| &command.timed));
        (all.calls() > 0).then_some(all)
    }

    /// The threads' part of a slot's usage: nanoseconds, bytes received, bytes sent.
    pub(crate) fn of_slot(&self, slot: Slot) -> [u64; 3] {
        let uses = self.threads.iter().map(|thread| thread.slots.of(slot));
        uses.fold([0; 3], |sum, one| std::array::from_fn(|at| sum[at].wrapping_add(one[at])))
    }

    /// A slot has come or gone: what it has used does not count any more.
    pub(crate) fn reset_slot(&self, slot: Slot) {
        self.threads.iter().for_each(|thread| thread.slots.reset(slot));
    }

    /// CONFIG RESETSTAT. Counts of the same moment may be lost or survive.
    pub fn reset(&self) {
        self.error_codes.lock().clear();
        self.threads.iter().for_each(|thread| thread.reset());
    }
}
