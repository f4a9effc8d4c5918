//! `verify`: runs clients against a cluster or a single server, and checks what they were told.
//!
//! `workload` has the keys and their commands, `client` sends them, and `verdict` has the
//! result. The history and its checker are in [`crate::verify`]. `transactions` has the
//! clients of `--transactions`.

mod client;
mod transactions;
mod verdict;
mod workload;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tessera_client::cluster::{Addresses, ClusterClient, Connector, RoutingTable};

use super::{Context, Error, Place};
use crate::verify::{History, Key, check};
use client::{Client, Habit, Record};
pub use verdict::{Counts, Verdict};
use workload::Target;

/// The most clients of a run. Each is a thread.
pub const CLIENTS_MAX: usize = 1000;

/// A client's pause between two operations, unless `-i` sets it. It limits the history's growth.
const PAUSE: Duration = Duration::from_millis(1);

/// The state that all clients of a run share.
struct Run {
    connector: Connector,
    /// All keys of the run begin with this.
    prefix: String,
    targets: Vec<Target>,
    addresses: Addresses,
    /// The cluster at the start.
    routes: RoutingTable,
    start: Instant,
    /// The value of the next write.
    next_value: AtomicU64,
    pause: Duration,
    is_over: AtomicBool,
}

/// Runs the clients and checks their history. A `pause` of zero stands for the default.
pub fn run(cx: &Context<'_>, entry: Place, pause: Duration) -> Result<Verdict, Error> {
    let run = Run::prepare(cx, entry, pause)?;
    if cx.options.verifies_transactions {
        return transactions::verify(cx, &run);
    }
    let nodes = run.routes.nodes();
    let mut records = run.work(cx, |number, pause| {
        Client::new(&run, Habit::of(number, &nodes), 1 + number as u64).work(pause)
    })?;
    let elapsed = run.start.elapsed();

    cx.step("Reading all keys a last time");
    let mut last = Client::new(&run, Habit::Finishes, 0);
    let unread = last.read_all();
    if last.delete_all() > 0 {
        cx.warn(&format!("Some keys under {} could not be deleted.", run.prefix));
    }
    records.push(last.record);
    let (history, errors) = run.history(records);
    let mut counts = Counts::default();
    history.keys.iter().flat_map(|key| &key.operations).for_each(|one| counts.note(&one.event));
    Ok(Verdict::new(counts, check(&history), errors, (unread, history.keys.len()), elapsed))
}

impl Run {
    /// Asks the named node about its cluster, and chooses the keys.
    fn prepare(cx: &Context<'_>, (host, port): Place, pause: Duration) -> Result<Run, Error> {
        let addresses = Addresses::default();
        let connector = cx.expecting_faults().connector;
        let routes = RoutingTable::discover(&mut connector.open(&host, port)?, &addresses)?;
        if routes.shards.is_empty() {
            return Err(Error::NoSlots { host, port });
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let prefix = format!("verify:{:x}-{:x}:", now.as_micros(), std::process::id());
        // Transactions use two strings in the slot of each target.
        let count = cx.options.keys.div_ceil(1 + usize::from(cx.options.verifies_transactions));
        cx.operator.defer_stops()?;
        Ok(Run {
            targets: workload::targets(&prefix, count, &routes),
            connector,
            prefix,
            addresses,
            routes,
            start: Instant::now(),
            next_value: AtomicU64::new(1),
            pause: if pause.is_zero() { PAUSE } else { pause },
            is_over: AtomicBool::new(false),
        })
    }

    /// Runs the clients until the time is up, or a stop. Each gets its number and its pause.
    fn work<T: Send>(
        &self,
        cx: &Context<'_>,
        client: impl Fn(usize, Duration) -> T + Sync,
    ) -> Result<Vec<T>, Error> {
        let count = (4 * self.routes.nodes().len()).clamp(8, 256);
        let (count, duration) = (cx.options.clients.unwrap_or(count), cx.options.duration);
        cx.step(&format!(
            "Running clients for {} s: {count} of them, with keys under {}",
            duration.as_secs_f64(),
            self.prefix
        ));
        let client = &client;
        let pause = self.pause;
        thread::scope(|scope| {
            let spawn = |at| thread::Builder::new().spawn_scoped(scope, move || client(at, pause));
            let clients: Result<Vec<_>, _> = (0..count).map(spawn).collect();
            while clients.is_ok()
                && !cx.operator.is_stop_wanted()
                && self.start.elapsed() < duration
            {
                thread::sleep(Duration::from_millis(20));
            }
            self.is_over.store(true, Ordering::Relaxed);
            Ok(clients?.into_iter().map(|one| one.join().expect("no client panics")).collect())
        })
    }

    /// A client whose replies may take so long.
    fn client(&self, timeout: Duration) -> ClusterClient {
        let mut connector = self.connector.with_timeout(timeout);
        connector.options.timeout = connector.options.timeout.min(Some(timeout));
        ClusterClient::new(connector, self.addresses.clone())
    }

    /// Joins the records of all clients.
    fn history(&self, records: Vec<Record>) -> (History, client::Errors) {
        let key = |target: &Target| Key {
            name: target.names[0].clone(),
            shape: target.shape,
            operations: Vec::new(),
        };
        let mut keys: Vec<Key> = self.targets.iter().map(key).collect();
        let mut errors = client::Errors::new();
        for record in records {
            for (target, operation) in record.operations {
                keys[target].operations.push(operation);
            }
            for (error, count) in record.errors {
                *errors.entry(error).or_default() += count;
            }
        }
        (History { nodes: self.addresses.names(), keys }, errors)
    }
}
