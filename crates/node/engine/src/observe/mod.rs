//! Seeing into a running node: how long its commands take, which of them stand out, what clients
//! send.
//!
//! Each I/O thread counts the times of its commands by itself ([`histogram`]). A call that took
//! long, or had much to ask or to reply, is kept for people ([`command_log`]), and so is each kind
//! of work that held something up ([`latency`]). Clients in MONITOR are sent what others do
//! ([`monitor`]). Slots are charged for the commands on their keys ([`slot_use`]), and so are
//! single keys while somebody looks for hot ones ([`hot_keys`]).
//!
//! Whoever runs commands times them: the I/O threads, the follower, EXEC and scripts. [`Limits`]
//! tells them which calls to time one by one. Most brief ones are timed together with their
//! neighbors, since reading even the processor's counter for each would be felt.
//!
//! Not here: the commands (`tessera-commands`), counters (`stats.rs`).

mod audit;
mod cluster_wide;
pub mod command_log;
pub mod defrag;
pub mod histogram;
pub mod hot_keys;
pub mod latency;
pub(crate) mod monitor;
pub mod overhead;
pub(crate) mod slot_figures;
pub mod slot_use;
pub(crate) mod spanning;
pub mod working;

use crate::iteration::CallContext;
use crate::{ClientInfo, Engine};
use command_log::{About, CommandLog, Entry};
use hot_keys::{HotKeys, Noted};
use latency::{Latency, Sample};
use monitor::Monitors;
use tessera_config::Config;
use tessera_slot::Millis;
use tessera_table::OwnedArgs;
use tessera_table::{Args, Command, Flags};

/// The text shown in place of a secret argument.
pub(crate) const REDACTED: &[u8] = b"(redacted)";

/// All that was noted.
#[derive(Default)]
pub struct Observed {
    logs: [CommandLog; About::ALL.len()],
    /// This node's share of the proxy port's slow log.
    pub cluster_log: CommandLog,
    /// The delays, by their kind.
    pub latency: Latency,
    /// The sampling of hot keys.
    pub hot_keys: HotKeys,
    pub(crate) monitors: Monitors,
    /// The memory of the hash tables.
    pub key_overhead: overhead::KeyOverhead,
    /// The scripts that have spanned shards.
    pub spanning_scripts: spanning::SpanningScripts,
    /// The average times to live.
    pub ttls: crate::keys::ttl::Ttls,
    /// Each slot's bytes and load.
    pub slots: slot_figures::SlotFigures,
    /// The statistics of active defragmentation.
    pub defrag: defrag::DefragStats,
}

impl Observed {
    /// The command log of this kind.
    pub fn log(&self, about: About) -> &CommandLog {
        &self.logs[about as usize]
    }

    /// From where on calls stand out now: all do while somebody looks for hot keys.
    pub fn limits(&self, config: &Config) -> Limits {
        let limits = Limits::of(config);
        match self.hot_keys.is_timing() {
            true => Limits { request: 0, ..limits },
            false => limits,
        }
    }

    /// Notes for LATENCY that some work took so many microseconds, if that is as long as
    /// `latency-monitor-threshold` says.
    pub fn note_delay(&self, event: &'static str, micros: u64, config: &Config, now: Millis) {
        let threshold = config.observe.latency_monitor_threshold;
        let took = micros / 1000;
        if threshold > 0 && took >= threshold {
            self.latency.add(event, Sample { time: now.0 / 1000, took });
        }
    }
}

/// From where on a call stands out: it is timed by itself, and perhaps logged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Nanoseconds.
    pub nanos: u64,
    /// Bytes of the request; 0: every call is timed by itself.
    pub request: usize,
    /// Bytes of the reply.
    pub reply: usize,
}

impl Limits {
    /// No call stands out.
    pub const NONE: Limits = Limits { nanos: u64::MAX, request: usize::MAX, reply: usize::MAX };

    /// Whoever wants to know of such short times gets each call's own, at its price.
    const FINE_NANOS: u64 = 1_000_000;
    /// Calls with so many bytes to read or to write are not brief.
    const MANY_BYTES: usize = 16 << 10;

    /// The limits that the configuration sets.
    pub fn of(config: &Config) -> Limits {
        let observe = &config.observe;
        let threshold = |about: About| about.threshold(observe).unwrap_or(u64::MAX);
        let slow = threshold(About::Slow).saturating_mul(1000);
        let delay = match observe.latency_monitor_threshold {
            0 => u64::MAX,
            milliseconds => milliseconds.saturating_mul(1_000_000),
        };
        let nanos = slow.min(delay);
        let bytes = |about| (threshold(about) as usize).min(Limits::MANY_BYTES);
        let request = if nanos < Limits::FINE_NANOS { 0 } else { bytes(About::LargeRequest) };
        Limits { nanos, request, reply: bytes(About::LargeReply) }
    }

    /// Bytes of a request from which on a call of this command is timed by itself; 0: each is.
    pub fn single(&self, command: &Command) -> usize {
        if command.flags.intersects(Flags::BRIEF) { self.request } else { 0 }
    }

    /// Whether a call may have to be logged.
    #[inline]
    pub fn stands_out(&self, call: &FinishedCall<'_>) -> bool {
        call.nanos >= self.nanos || call.request >= self.request || call.reply >= self.reply
    }
}

/// A call that has run.
#[derive(Clone, Copy)]
pub struct FinishedCall<'a> {
    /// Its entry's index in the command table.
    pub index: u32,
    /// Its arguments.
    pub args: Args<'a>,
    /// How long it took, nanoseconds.
    pub nanos: u64,
    /// Bytes of the request.
    pub request: usize,
    /// Bytes of the reply.
    pub reply: usize,
    /// A script has called it.
    pub is_nested: bool,
}

/// A call that has run and whose client waits for the reply.
pub struct WaitingCall {
    index: u32,
    args: OwnedArgs,
    nanos: u64,
    request: usize,
}

impl std::fmt::Debug for WaitingCall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WaitingCall").field("nanos", &self.nanos).finish_non_exhaustive()
    }
}

impl WaitingCall {
    /// Keeps a call.
    pub fn of(call: &FinishedCall<'_>) -> WaitingCall {
        let &FinishedCall { index, args, nanos, request, .. } = call;
        WaitingCall { index, args: OwnedArgs::new(args), nanos, request }
    }

    /// The call when its client is answered: after so many more nanoseconds, in so many bytes.
    pub fn finish(&self, nanos: u64, reply: usize) -> FinishedCall<'_> {
        let (index, args) = (self.index, self.args.args());
        let nanos = self.nanos + nanos;
        FinishedCall { index, args, nanos, request: self.request, reply, is_nested: false }
    }
}

impl Engine {
    /// Counts how long a call took, and logs it if it stands out.
    pub(crate) fn note_call(
        &self,
        client: &ClientInfo,
        CallContext { config, now, stats, hooks }: CallContext<'_>,
        call: &FinishedCall<'_>,
    ) {
        let stopwatch = hooks.stopwatch;
        stats.took(call.index, call.nanos, 1, stopwatch.tracks);
        if stopwatch.limits.stands_out(call) {
            self.log_call(client, config, now, call);
        }
    }

    /// Logs a call where the configuration wants that. To be asked if it [stands
    /// out](Limits::stands_out).
    #[cold]
    pub fn log_call(
        &self,
        client: &ClientInfo,
        config: &Config,
        now: Millis,
        call: &FinishedCall<'_>,
    ) {
        let command = tessera_table::index::entry(call.index);
        if self.observed.hot_keys.note(client.thread(), command, call, now) == Noted::Over {
            self.renew_limits();
        }
        let micros = call.nanos / 1000;
        let event = if command.flags.contains(Flags::FAST) { "fast-command" } else { "command" };
        self.observed.note_delay(event, micros, config, now);
        if command.flags.contains(Flags::SKIP_SLOWLOG) {
            return;
        }
        for about in About::ALL {
            let value = match about {
                About::Slow => micros,
                About::LargeRequest => call.request as u64,
                About::LargeReply => call.reply as u64,
            };
            if about.threshold(&config.observe).is_none_or(|from| value < from) {
                continue;
            }
            let entry = Entry {
                id: 0,
                time: now.0 / 1000,
                value,
                args: command_log::shown(command, call.args, &config.observe),
                addr: client.socket.addr.clone(),
                name: client.names.lock().name.clone(),
            };
            if about == About::Slow {
                self.share_slow_call(client, &config.observe, call, &entry);
            }
            self.observed.log(about).add(about, &config.observe, entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_config::table::observe::Observe;

    #[test]
    fn who_asks_for_short_times_gets_each_call_timed() {
        let limits = |change: fn(&mut Observe)| {
            let mut config = Config::default();
            change(&mut config.observe);
            Limits::of(&config)
        };
        let usual = limits(|_| {});
        assert_eq!((usual.nanos, usual.request), (10_000_000, Limits::MANY_BYTES));
        assert_eq!(limits(|observe| observe.slowlog_log_slower_than = 100).request, 0);
        assert_eq!(limits(|observe| observe.slowlog_log_slower_than = -1).nanos, u64::MAX);
        assert_eq!(limits(|observe| observe.latency_monitor_threshold = 2).nanos, 2_000_000);
        assert_eq!(limits(|observe| observe.commandlog_request_larger_than = 10).request, 10);
        assert_eq!(limits(|observe| observe.commandlog_reply_larger_than = 10).reply, 10);
    }
}
