//! The server's metrics: what it counts and measures, each with its name, unit and meaning.
//!
//! The table (`table.rs`, `stats.rs`) has a row for each. INFO shows them by their
//! names, in the order in which they stand there. Prometheus gets the same ones by the names that
//! users of redis_exporter know (`exposition.rs`). Neither is read out of the other's text.
//!
//! Not here: counters of single commands and error codes, whose number is not known before
//! (`families.rs`), and what INFO says in words.

mod autopilot;
mod durable;
mod exposition;
pub(crate) mod families;
mod proxy;
mod search;
mod sentinel;
mod stats;
mod table;

pub use families::expose;

pub use autopilot::AUTOPILOT;
pub use durable::DURABLE;
pub use exposition::Exposition;
pub use proxy::PROXY;
pub use search::SEARCH;
pub use sentinel::SENTINEL;
pub use stats::STATS;
use std::cell::OnceCell;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
pub use table::{CLIENTS, CPU, MEMORY, PERSISTENCE, REPLICAS, REPLICATION, SERVER, TRANSFERS};
use tessera_cluster::AutopilotStatus;
use tessera_config::Config;
use tessera_engine::observe::slot_use;
use tessera_engine::{ClientKind, Engine, Health, HostStatus, Replication, ThreadStats};
use tessera_memory::Usage;
use tessera_slot::Millis;

/// How a metric moves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricKind {
    /// It only grows, until CONFIG RESETSTAT if that is about it.
    Counter,
    /// It goes up and down.
    Gauge,
}

/// The unit of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// A number of things.
    Count,
    /// Bytes.
    Bytes,
    /// Microseconds.
    Microseconds,
    /// Milliseconds.
    Milliseconds,
    /// Seconds.
    Seconds,
    /// Parts of a hundred.
    Percent,
    /// A number of things in a second.
    PerSecond,
    /// 1024 bytes in a second.
    KilobytesPerSecond,
    /// A share of something, or a yes (1) or no (0).
    Ratio,
}

/// A metric's value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum MetricValue {
    /// A whole number.
    Whole(u64),
    /// A whole number that may be negative.
    Signed(i64),
    /// A number that is shown with two digits behind the point.
    Part(f64),
    /// Seconds, shown with microseconds.
    Time(Duration),
    /// How something went: a word in INFO, 1 or 0 elsewhere.
    Health(Health),
    /// There is nothing to measure now. It is left out.
    Nothing,
}

impl fmt::Display for MetricValue {
    /// As INFO shows it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MetricValue::Whole(number) => write!(f, "{number}"),
            MetricValue::Signed(number) => write!(f, "{number}"),
            MetricValue::Part(number) => write!(f, "{number:.2}"),
            MetricValue::Time(time) => write!(f, "{}.{:06}", time.as_secs(), time.subsec_micros()),
            MetricValue::Health(health) => f.write_str(health.word()),
            MetricValue::Nothing => Ok(()),
        }
    }
}

impl MetricValue {
    /// A yes or no.
    pub(crate) fn flag(yes: bool) -> MetricValue {
        MetricValue::Whole(u64::from(yes))
    }

    /// Seconds, or -1 where there is nothing to measure.
    pub(crate) fn seconds(time: Option<u64>) -> MetricValue {
        MetricValue::Signed(time.map_or(-1, |time| time as i64))
    }

    /// The value as a number, if there is one.
    pub fn number(self) -> Option<f64> {
        Some(match self {
            MetricValue::Whole(number) => number as f64,
            MetricValue::Signed(number) => number as f64,
            MetricValue::Part(number) => number,
            MetricValue::Time(time) => time.as_secs_f64(),
            MetricValue::Health(health) => f64::from(u8::from(health == Health::Good)),
            MetricValue::Nothing => return None,
        })
    }
}

/// Where metrics are read from, at one moment.
pub struct Source<'a> {
    /// The engine.
    pub engine: &'a Engine,
    /// The figures that the host supplies.
    pub status: &'a HostStatus,
    /// The configuration.
    pub config: &'a Config,
    /// The time, Unix ms.
    pub now: Millis,
    /// Bytes in use and their peak, read before the report itself takes any.
    pub memory: (u64, u64),
    /// The same bytes in use, by account.
    usage: Usage,
    clients: OnceCell<ClientSums>,
    replication: OnceCell<Replication>,
    autopilot: OnceCell<Option<AutopilotStatus>>,
}

/// Totals over all clients.
#[derive(Clone, Copy, Default)]
struct ClientSums {
    /// Clients that are neither replicas nor the primary.
    connected: u64,
    subscribers: u64,
    watching: u64,
    watched_keys: u64,
    most_query_bytes: u64,
    most_reply_bytes: u64,
}

impl<'a> Source<'a> {
    /// The figures of this moment.
    pub fn new(
        engine: &'a Engine,
        status: &'a HostStatus,
        config: &'a Config,
        now: Millis,
    ) -> Source<'a> {
        let (usage, peak) = engine.accounts();
        Source {
            engine,
            status,
            config,
            now,
            memory: (usage.total(), peak),
            usage,
            clients: OnceCell::new(),
            replication: OnceCell::new(),
            autopilot: OnceCell::new(),
        }
    }

    /// The state of replication, which is asked for once.
    pub fn replication(&self) -> &Replication {
        self.replication.get_or_init(|| self.engine.host().replication())
    }

    /// Bytes that are no data of clients: `overhead.total` of MEMORY STATS, with the keys' part
    /// from the last `survey_overhead`.
    pub fn overhead(&self) -> u64 {
        let tables = self.engine.memory.startup + self.engine.observed.key_overhead.bytes();
        self.usage.working + tables.min(self.usage.data)
    }

    /// The state of autopilot; `None`: it is off. This locks the cluster core.
    pub fn autopilot(&self) -> Option<&AutopilotStatus> {
        if !self.config.cluster.autopilot {
            return None;
        }
        self.autopilot.get_or_init(|| self.engine.host().autopilot_status()).as_ref()
    }

    fn defrag(&self) -> tessera_engine::observe::defrag::DefragStatus {
        self.engine.observed.defrag.status()
    }

    /// The sum of a counter over all threads.
    fn sum(&self, counter: impl Fn(&ThreadStats) -> &AtomicU64) -> u64 {
        self.engine.stats.sum(counter)
    }

    /// The totals over all clients, computed once.
    fn clients(&self) -> ClientSums {
        *self.clients.get_or_init(|| {
            let mut sums = ClientSums {
                most_query_bytes: self.engine.clients.input_peak.bytes(self.now),
                most_reply_bytes: self.engine.clients.output_peak.bytes(self.now),
                ..ClientSums::default()
            };
            for client in self.engine.clients.matching(&Default::default(), self.now.0) {
                let kind = client.kind();
                let watched = client.transaction.watching.load(Relaxed) as u64;
                let query = client.buffers.query_bytes.load(Relaxed) as u64;
                let reply = client.buffers.reply_bytes.load(Relaxed) as u64;
                let is_client = matches!(kind, ClientKind::Normal | ClientKind::PubSub);
                sums.connected += u64::from(is_client && !client.options.is_node.load(Relaxed));
                sums.subscribers += u64::from(kind == ClientKind::PubSub);
                sums.watching += u64::from(watched > 0);
                sums.watched_keys += watched;
                sums.most_query_bytes = sums.most_query_bytes.max(query);
                sums.most_reply_bytes = sums.most_reply_bytes.max(reply);
            }
            sums
        })
    }
}

/// A metric.
pub struct Metric {
    /// Its name in INFO.
    pub name: &'static str,
    /// Its name for Prometheus, behind `redis_`.
    pub exported: &'static str,
    /// How the value changes over time.
    pub kind: MetricKind,
    /// The metric's unit.
    pub unit: Unit,
    /// The metric's description.
    pub doc: &'static str,
    /// Whether CONFIG RESETSTAT sets it to zero.
    pub resets: bool,
    /// Whether this version has its subject. A metric without one keeps its neutral value.
    pub has_subject: bool,
    /// Whether INFO has a second line, `NAME_human`, with the bytes as people like them.
    pub for_people: bool,
    read: fn(&Source<'_>) -> MetricValue,
}

impl fmt::Debug for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metric").field("name", &self.name).field("kind", &self.kind).finish()
    }
}

impl Metric {
    /// Its value now.
    pub fn read(&self, source: &Source<'_>) -> MetricValue {
        (self.read)(source)
    }

    /// A number of things at present.
    const fn gauge(
        name: &'static str,
        doc: &'static str,
        read: fn(&Source<'_>) -> MetricValue,
    ) -> Metric {
        Metric {
            name,
            exported: name,
            kind: MetricKind::Gauge,
            unit: Unit::Count,
            doc,
            resets: false,
            has_subject: true,
            for_people: false,
            read,
        }
    }

    /// A counter of things since the start, or since CONFIG RESETSTAT.
    const fn counter(
        name: &'static str,
        doc: &'static str,
        read: fn(&Source<'_>) -> MetricValue,
    ) -> Metric {
        Metric { kind: MetricKind::Counter, resets: true, ..Metric::gauge(name, doc, read) }
    }

    /// Bytes at present.
    const fn bytes(
        name: &'static str,
        doc: &'static str,
        read: fn(&Source<'_>) -> MetricValue,
    ) -> Metric {
        Metric::gauge(name, doc, read).unit(Unit::Bytes)
    }

    /// A yes or no.
    const fn flag(
        name: &'static str,
        doc: &'static str,
        read: fn(&Source<'_>) -> MetricValue,
    ) -> Metric {
        Metric::gauge(name, doc, read).unit(Unit::Ratio)
    }

    /// A metric whose subject this version does not have.
    const fn absent(name: &'static str, doc: &'static str) -> Metric {
        Metric { has_subject: false, ..Metric::gauge(name, doc, |_| MetricValue::Whole(0)) }
    }

    const fn unit(self, unit: Unit) -> Metric {
        Metric { unit, ..self }
    }

    /// CONFIG RESETSTAT leaves it as it is.
    const fn kept(self) -> Metric {
        Metric { resets: false, ..self }
    }

    /// Prometheus gets it by another name than INFO.
    const fn exported(self, name: &'static str) -> Metric {
        Metric { exported: name, ..self }
    }

    const fn for_people(self) -> Metric {
        Metric { for_people: true, ..self }
    }
}

/// The metrics of a section of INFO, or of a part of one.
pub type Metrics = &'static [Metric];

/// All metrics, by the name of their section of INFO.
pub(crate) const SECTIONS: &[(&str, Metrics)] = &[
    ("server", SERVER),
    ("clients", CLIENTS),
    ("memory", MEMORY),
    ("persistence", PERSISTENCE),
    ("stats", STATS),
    ("stats", PROXY),
    ("replication", REPLICAS),
    ("replication", REPLICATION),
    ("transfers", TRANSFERS),
    ("replication", DURABLE),
    ("cpu", CPU),
    ("search", SEARCH),
    ("cluster", AUTOPILOT),
    ("sentinel", SENTINEL),
];

/// All metrics, by the name of their section of INFO.
pub fn metrics() -> &'static [(&'static str, Metrics)] {
    SECTIONS
}

/// CONFIG RESETSTAT.
pub fn reset_stats(engine: &Engine) {
    engine.stats.reset();
    tessera_slot::Slot::all().for_each(|slot| slot_use::reset_slot_usage(engine, slot));
    engine.keys.eviction.reset();
    engine.observed.defrag.reset();
    engine.observed.spanning_scripts.reset();
    engine.keyspace.discards().reset_freed();
    engine.scripting.scripts.evicted.store(0, Relaxed);
    engine.host().reset_stats();
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_metric_has_names_of_its_own_and_says_what_it_is() {
        let all: Vec<&Metric> = SECTIONS.iter().flat_map(|(_, metrics)| metrics.iter()).collect();
        assert!(all.len() > 100, "only {}", all.len());
        let (mut names, mut exported) = (HashSet::new(), HashSet::new());
        for metric in all {
            assert!(names.insert(metric.name), "{} is there twice", metric.name);
            assert!(exported.insert(metric.exported), "{} is there twice", metric.exported);
            let is_good =
                |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            assert!(metric.exported.bytes().all(is_good), "{}", metric.exported);
            assert!(metric.doc.ends_with('.') && metric.doc.len() > 10, "{}", metric.name);
            assert!(
                !metric.resets || metric.kind == MetricKind::Counter,
                "{}: CONFIG RESETSTAT is about counters",
                metric.name
            );
        }
    }
}
