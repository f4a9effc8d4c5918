//! The threads that run search commands, and those that keep the indexes current.
//!
//! A server without indexes has only one of the former, asleep. The threads end with the process.
//! They yield the processor between short steps, so that I/O threads do not wait for a time slice.

use crate::server::Server;
use crate::server::searches::SearchJob;
use parking_lot::{Condvar, Mutex};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tessera_engine::search::{self, Driver};
use tessera_engine::{ClientInfo, Mode};

/// A job is long after this time, and from then on yields this often.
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
    loop {
        match server.searches.begin(IDLE) {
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

fn run_job(server: &Server, thread: usize, (client, mut deferred): SearchJob) {
    let turn = Turn::new(server, thread, &client);
    let is_done = deferred.search(&server.engine, thread, &turn);
    if !is_done && !turn.is_long.get() {
        turn.wait();
    }
    turn.send_writes();
    let rest =
        if is_done { deferred.send(&server.engine, thread, &client) } else { Some(deferred) };
    server.searches.end(turn.is_long.get());
    match rest {
        Some(rest) if rest.is_search() => server.searches.push((client, rest)),
        Some(rest) => server.deferred.push(client, rest),
        None => {}
    }
}

/// One turn of a job on its thread.
struct Turn<'a> {
    server: &'a Server,
    thread: usize,
    client: &'a ClientInfo,
    yielded_at: Cell<Instant>,
    is_long: Cell<bool>,
    is_gone: Cell<bool>,
    /// The changes that search threads had made when the log's readers were last woken.
    changes: Cell<u64>,
}

impl<'a> Turn<'a> {
    fn new(server: &'a Server, thread: usize, client: &'a ClientInfo) -> Turn<'a> {
        Turn {
            server,
            thread,
            client,
            yielded_at: Cell::new(Instant::now()),
            is_long: Cell::new(false),
            is_gone: Cell::new(false),
            changes: Cell::new(server.engine.stats.thread(thread).dirty.load(Relaxed)),
        }
    }

    fn send_writes(&self) {
        let changes = self.server.engine.stats.thread(self.thread).dirty.load(Relaxed);
        if self.changes.replace(changes) != changes {
            self.server.wake_senders(usize::MAX);
        }
    }

    fn note_long(&self) {
        if !self.is_long.replace(true) {
            self.server.searches.note_long();
        }
        self.is_gone.set(self.server.engine.clients.get(self.client.id).is_none());
    }
}

impl Driver for Turn<'_> {
    fn is_wanted(&self) -> bool {
        if self.yielded_at.get().elapsed() >= SLICE {
            self.note_long();
            self.send_writes();
            std::thread::yield_now();
            self.yielded_at.set(Instant::now());
        }
        !self.is_gone.get()
    }

    fn wait(&self) -> bool {
        self.note_long();
        std::thread::sleep(WAIT);
        true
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
