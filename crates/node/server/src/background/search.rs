//! The threads that run search commands, and those that keep the indexes current.
//!
//! A server without indexes has only one of the former, asleep. The threads end with the process.
//! They yield the processor between short steps, so that I/O threads do not wait for a time slice.

use crate::server::Server;
use crate::server::searches::{Class, Patience, REVIEW_EVERY, SearchJob};
use parking_lot::{Condvar, Mutex};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tessera_engine::{ClientInfo, Deferred, Mode};
use tessera_engine::{Driver, Interruption};
use tessera_indexer as search;

/// A job yields the processor this often.
const SLICE: Duration = Duration::from_micros(500);
/// A job that waits for a key or for other threads looks again after this time.
const WAIT: Duration = Duration::from_micros(200);
/// A thread for queries ends when it has had no job for so long.
const IDLE: Duration = Duration::from_secs(5);
/// How often one thread looks for changes. Queries do not depend on that.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The other threads help it after so many steps in a row.
const STEPS_ALONE: usize = 8;

/// Starts a thread for queries, unless one is idle. All share the number `thread`.
pub(crate) fn add_searcher(server: &Arc<Server>, thread: usize) {
    if !server.searches.reserve_thread() {
        return;
    }
    let own = Arc::clone(server);
    let builder = std::thread::Builder::new().name("search".to_owned());
    if let Err(error) = builder.spawn(move || run_searches(&own, thread)) {
        server.searches.cancel_thread();
        crate::system::logging::limited!(warn, "No further thread for searches: {error}");
    }
}

fn run_searches(server: &Arc<Server>, thread: usize) {
    let is_over =
        |job: &SearchJob| server.engine.host().clock_us() >= job.deadline || job.is_abandoned();
    let mut purged = 0;
    loop {
        server.purge.take_part(&mut purged);
        match server.searches.begin(IDLE, &is_over) {
            Some(job) => {
                add_searcher(server, thread);
                run_job(server, thread, job);
                start_indexers(server, thread);
            }
            None => {
                tessera_store::flush_thread_cache();
                if server.searches.dismiss_thread() {
                    return;
                }
            }
        }
    }
}

fn run_job(server: &Server, thread: usize, mut job: SearchJob) {
    let client = Arc::clone(&job.client);
    let turn = Turn::new(server, thread, &client, &job);
    let begun = Instant::now();
    let is_done = job.deferred.search(&server.engine, thread, &turn);
    if !is_done && begun.elapsed() < WAIT {
        std::thread::sleep(WAIT);
    }
    turn.send_writes();
    (job.class, job.deadline, job.patience) =
        (turn.class.get(), turn.deadline.get(), turn.patience.get());
    let rest = match is_done {
        true => job.deferred.send(&server.engine, thread, &client).map(Rest::Tasks),
        false => Some(Rest::Same(job)),
    };
    server.searches.end(turn.has_place.get().then_some(turn.class.get()));
    match rest {
        Some(Rest::Same(job)) => server.searches.push(job),
        Some(Rest::Tasks(rest)) if rest.is_search() => {
            server.searches.push(SearchJob::new(client, rest));
        }
        Some(Rest::Tasks(rest)) => server.deferred.push(client, rest),
        None => {}
    }
}

/// The rest of a job after its turn.
enum Rest {
    Same(SearchJob),
    /// The further tasks of a transaction.
    Tasks(Deferred),
}

/// One turn of a job on its thread.
struct Turn<'a> {
    server: &'a Server,
    thread: usize,
    client: &'a ClientInfo,
    /// As in [`SearchJob`].
    patience: Cell<Option<Patience>>,
    deadline: Cell<u64>,
    class: Cell<Class>,
    /// It runs in its class, and since when. Otherwise it has to give up its thread.
    has_place: Cell<bool>,
    placed_at: Cell<Instant>,
    yielded_at: Cell<Instant>,
    /// The changes that search threads had made when the log's readers were last woken.
    changes: Cell<u64>,
}

impl<'a> Turn<'a> {
    fn new(server: &'a Server, thread: usize, client: &'a ClientInfo, job: &SearchJob) -> Turn<'a> {
        let now = Instant::now();
        Turn {
            server,
            thread,
            client,
            patience: Cell::new(job.patience),
            deadline: Cell::new(job.deadline),
            class: Cell::new(job.class),
            has_place: Cell::new(true),
            placed_at: Cell::new(now),
            yielded_at: Cell::new(now),
            changes: Cell::new(server.engine.stats.thread(thread).dirty.load(Relaxed)),
        }
    }

    fn send_writes(&self) {
        let changes = self.server.engine.stats.thread(self.thread).dirty.load(Relaxed);
        if self.changes.replace(changes) != changes {
            self.server.wake_senders(usize::MAX);
        }
    }

    /// Moves to the next class, and waits for a place there. False: it has got none.
    fn move_on(&self) -> bool {
        let searches = &self.server.searches;
        let Some(ticket) = searches.promote(self.class.replace(self.class.get().next())) else {
            return false;
        };
        while !searches.resume(ticket) {
            if self.is_abandoned() || self.server.engine.host().clock_us() >= self.deadline.get() {
                searches.withdraw(ticket);
                return false;
            }
            std::thread::park_timeout(REVIEW_EVERY);
        }
        self.placed_at.set(Instant::now());
        true
    }
}

impl Driver for Turn<'_> {
    fn interruption(&self) -> Option<Interruption> {
        if self.has_place.get() && self.yielded_at.get().elapsed() >= SLICE {
            self.send_writes();
            if self.placed_at.get().elapsed() >= self.class.get().allowance() {
                self.has_place.set(self.move_on());
            } else if self.class.get() != Class::default() {
                std::thread::yield_now();
            }
            self.yielded_at.set(Instant::now());
        }
        if self.is_abandoned() {
            return Some(Interruption::Abandoned);
        }
        (!self.has_place.get()).then_some(Interruption::Preempted)
    }

    fn is_abandoned(&self) -> bool {
        self.patience.get().is_some_and(|patience| patience.has_left(self.client))
    }

    fn wait(&self) -> bool {
        std::thread::sleep(WAIT);
        self.interruption() != Some(Interruption::Preempted)
    }

    fn give_back_freed(&self) {
        tessera_store::give_back_freed();
    }

    fn note_deadline(&self, deadline: u64) {
        self.deadline.set(deadline);
    }

    fn outlive_client(&self) {
        self.patience.set(None);
    }
}

/// Starts a thread for each core that keeps the indexes current, once there is an index.
pub(crate) fn start_indexers(server: &Arc<Server>, thread: usize) {
    let is_started = &server.has_indexers;
    if !server.engine.search.is_used() || is_started.load(Relaxed) || is_started.swap(true, Relaxed)
    {
        return;
    }
    let help = Arc::new((Mutex::new(()), Condvar::new()));
    for number in 0..server.searches.cores {
        let (own, help) = (Arc::clone(server), Arc::clone(&help));
        let run = move || run_indexer(&own, thread, number == 0, &help);
        if let Err(error) = std::thread::Builder::new().name(format!("index-{number}")).spawn(run) {
            tracing::warn!("No further thread for indexing: {error}");
            is_started.store(number > 0, Relaxed);
            return;
        }
    }
}

/// Only the first thread looks for work. The others sleep until it has much.
fn run_indexer(server: &Server, thread: usize, is_first: bool, help: &(Mutex<()>, Condvar)) {
    let mut purged = 0;
    loop {
        let mut steps = 0;
        while search::work(&server.engine, thread) {
            steps += 1;
            if steps % STEPS_ALONE == 0 {
                help.1.notify_all();
                server.purge.take_part(&mut purged);
            }
            std::thread::yield_now();
        }
        server.purge.take_part(&mut purged);
        tessera_store::flush_thread_cache();
        match is_first {
            // Writers wait, and another thread has the last of the work.
            true if server.engine.mode().intersects(Mode::INDEXES_BEHIND) => {
                std::thread::sleep(WAIT)
            }
            true => std::thread::sleep(LOOK_EVERY),
            false => help.1.wait(&mut help.0.lock()),
        }
    }
}
