//! The numbers of a node that go into charts, from INFO.

use std::time::Instant;

use tessera_admin::accounts::data_memory;
use tessera_client::info_field;

/// The commands with which nodes and tools watch a node. They would hide the clients' own.
const WATCHING: [&str; 10] = [
    "info", "cluster", "auth", "ping", "replconf", "config", "role", "client", "slowlog", "hotkeys",
];

/// A node's latest numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Figures {
    /// Whether the user may read INFO.
    pub(super) are_known: bool,
    pub(super) keys: u64,
    /// The bytes of data, and of working memory.
    pub(super) memory: u64,
    pub(super) working_memory: u64,
    pub(super) clients: u64,
    /// Bytes per second, in and out.
    pub(super) network: [f64; 2],
    /// Commands per second.
    pub(super) commands: f64,
    /// The microseconds that they take per second.
    pub(super) busy: f64,
    /// The microseconds for which a reply waits for its commit; 0 if none has lately.
    pub(super) commit_wait: f64,
    /// The commit offset at the last look, and whether it has grown since the last sample.
    committed: (u64, bool),
    /// The time of the last probe, in microseconds.
    pub(super) round_trip: u64,
    /// The totals of calls and microseconds, and when they were read.
    totals: Option<(Instant, u64, u64)>,
}

impl Figures {
    pub(super) fn read_info(&mut self, info: &str) {
        let number =
            |name| info_field(info, name).and_then(|text| text.parse().ok()).unwrap_or(0.0);
        self.are_known = !info.is_empty();
        self.keys = keys_by_database(info).map(|(_, keys)| keys).sum();
        self.memory = data_memory(info).unsigned_abs();
        self.working_memory = number("mem_not_counted_for_evict") as u64;
        self.clients = number("connected_clients") as u64;
        self.network = ["instantaneous_input_kbps", "instantaneous_output_kbps"]
            .map(|name| number(name) * 1024.0);
        let offset = number("sync_commit_offset") as u64;
        self.committed = (offset, self.committed.1 || offset > self.committed.0);
        self.commit_wait = if self.committed.1 { number("sync_commit_latency_usec") } else { 0.0 };
    }

    /// Reads INFO commandstats. Totals that were reset give no rate.
    pub(super) fn read_commands(&mut self, info: &str, now: Instant) {
        let (mut calls, mut time) = (0_u64, 0_u64);
        let lines = info.lines().filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':'));
        for (name, fields) in lines {
            if !WATCHING.contains(&name.split('|').next().unwrap_or(name)) {
                calls = calls.saturating_add(field(fields, "calls=").unwrap_or(0));
                time = time.saturating_add(field(fields, "usec=").unwrap_or(0));
            }
        }
        self.committed.1 = false;
        if let Some((then, old_calls, old_time)) = self.totals.replace((now, calls, time)) {
            let seconds = now.saturating_duration_since(then).as_secs_f64().max(0.001);
            self.commands = calls.saturating_sub(old_calls) as f64 / seconds;
            self.busy = time.saturating_sub(old_time) as f64 / seconds;
        }
    }
}

fn field(fields: &str, prefix: &str) -> Option<u64> {
    fields.split(',').find_map(|field| field.strip_prefix(prefix)?.parse().ok())
}

/// The databases in INFO, each with its number of keys.
pub(crate) fn keys_by_database(info: &str) -> impl Iterator<Item = (u64, u64)> {
    info.lines().filter_map(|line| {
        let (database, fields) = line.strip_prefix("db")?.split_once(':')?;
        Some((database.parse().ok()?, field(fields, "keys=")?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn rates_leave_out_the_commands_that_watch() {
        let (mut figures, start) = (Figures::default(), Instant::now());
        let mut read = |seconds, gets: u64| {
            let info = format!(
                "cmdstat_get:calls={gets},usec={},usec_per_call=3.00\r\n\
                 cmdstat_cluster|info:calls={seconds},usec=9{seconds}\r\n",
                gets * 3
            );
            figures.read_commands(&info, start + Duration::from_secs(seconds));
            (figures.commands, figures.busy)
        };
        assert_eq!(read(0, 1000), (0.0, 0.0));
        assert_eq!(read(2, 1200), (100.0, 300.0));
        assert_eq!(read(4, 5), (0.0, 0.0), "after CONFIG RESETSTAT");
    }
}
