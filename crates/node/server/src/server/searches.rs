//! The order in which search commands get the processor, and the count of their threads.
//!
//! Nobody knows in advance how long a query takes. So each starts in the first *class*, and moves
//! to the next when it has used up that class's time. A class runs as many jobs at once as there
//! are cores, in the order of their arrival. A query therefore waits only behind queries of about
//! its own length, and the system shares the cores among the classes.
//!
//! A job that finds its new class full is *suspended* on its thread. If too many are, it gives up
//! its thread and its work so far, and starts again in its turn.

use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::Thread;
use std::time::{Duration, Instant};
use tessera_engine::{ClientInfo, Deferred};

const CLASSES: usize = 6;
/// The time of the first class. Each further one has eight times as much, and the last no limit.
const FIRST_ALLOWANCE: Duration = Duration::from_millis(1);
/// The most jobs that keep their threads and their memory while they wait.
const MOST_SUSPENDED: usize = 64;
/// How often waiting jobs are checked for timeouts and for clients that have left.
pub(crate) const REVIEW_EVERY: Duration = Duration::from_millis(50);

/// A client, and its commands.
pub(crate) struct SearchJob {
    pub(crate) client: Arc<ClientInfo>,
    pub(crate) deferred: Deferred,
    pub(crate) class: Class,
    /// When its query times out, by the engine's clock in microseconds.
    pub(crate) deadline: u64,
    /// `None`: it runs to its end without its client.
    pub(crate) patience: Option<Patience>,
}

/// The jobs of about the same length.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Class(usize);

impl Class {
    /// How long a job may run in it.
    pub(crate) fn allowance(self) -> Duration {
        if self.0 + 1 == CLASSES { Duration::MAX } else { FIRST_ALLOWANCE * (1 << (3 * self.0)) }
    }

    pub(crate) fn next(self) -> Class {
        Class(self.0 + 1)
    }
}

/// A suspended job's place in the line of its class.
#[derive(Clone, Copy)]
pub(crate) struct Ticket(Class, u64);

pub(crate) struct Searches {
    /// A leaf.
    state: Mutex<State>,
    changed: Condvar,
    pub(crate) cores: usize,
}

enum Waiting {
    Queued(Box<SearchJob>),
    Suspended(Thread),
}

/// The jobs of a class.
#[derive(Default)]
struct Line {
    running: usize,
    /// By ticket. A client waits for its own job, so there are at most as many as clients.
    waiting: BTreeMap<u64, Waiting>,
}

struct State {
    lines: [Line; CLASSES],
    last_ticket: u64,
    reviewed_at: Instant,
    /// The threads, those of them that have a job, and those whose job is suspended.
    threads: usize,
    busy: usize,
    suspended: usize,
}

impl State {
    fn enqueue(&mut self, class: Class, waiting: Waiting) -> Ticket {
        self.last_ticket += 1;
        self.lines[class.0].waiting.insert(self.last_ticket, waiting);
        Ticket(class, self.last_ticket)
    }

    fn queued(&self) -> usize {
        self.lines.iter().map(|line| line.waiting.len()).sum::<usize>() - self.suspended
    }

    /// Takes a job that may start.
    fn take(&mut self, cores: usize) -> Option<SearchJob> {
        let mut with_room = self.lines.iter_mut().filter(|line| line.running < cores);
        with_room.find_map(|line| {
            let first = line.waiting.first_entry();
            let first = first.filter(|first| matches!(first.get(), Waiting::Queued(_)))?;
            line.running += 1;
            first.remove().into_job()
        })
    }

    /// Moves the jobs that are over to the first class, where they fail without a wait.
    fn hurry(&mut self, is_over: &dyn Fn(&SearchJob) -> bool) {
        let [first, later @ ..] = &mut self.lines;
        let is_over =
            |_: &u64, it: &mut Waiting| matches!(it, Waiting::Queued(job) if is_over(job));
        for (ticket, mut waiting) in
            later.iter_mut().flat_map(|it| it.waiting.extract_if(.., is_over))
        {
            if let Waiting::Queued(job) = &mut waiting {
                job.class = Class::default();
            }
            first.waiting.insert(ticket, waiting);
        }
    }
}

impl Waiting {
    fn into_job(self) -> Option<SearchJob> {
        match self {
            Waiting::Queued(job) => Some(*job),
            Waiting::Suspended(_) => None,
        }
    }
}

impl Default for Searches {
    fn default() -> Searches {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let state = State {
            lines: Default::default(),
            last_ticket: 0,
            reviewed_at: Instant::now(),
            threads: 0,
            busy: 0,
            suspended: 0,
        };
        Searches { state: Mutex::new(state), changed: Condvar::new(), cores }
    }
}

impl SearchJob {
    pub(crate) fn new(client: Arc<ClientInfo>, deferred: Deferred) -> SearchJob {
        // A client may close its side right after sending, and still read. A coordinator closes
        // only to give up.
        let grace = if deferred.is_for_coordinator() { 0 } else { tessera_proxy::GRACE };
        let patience = Some(Patience(Instant::now() + Duration::from_millis(grace)));
        SearchJob { client, deferred, class: Class::default(), deadline: u64::MAX, patience }
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.patience.is_some_and(|patience| patience.has_left(&self.client))
    }
}

/// Until when a client that has hung up is taken to wait for its reply.
#[derive(Clone, Copy)]
pub(crate) struct Patience(Instant);

impl Patience {
    pub(crate) fn has_left(self, client: &ClientInfo) -> bool {
        client.is_closed.load(Relaxed)
            || client.has_hung_up.load(Relaxed) && Instant::now() >= self.0
    }
}

impl Searches {
    pub(crate) fn push(&self, job: SearchJob) {
        let mut state = self.state.lock();
        let class = job.class;
        state.enqueue(class, Waiting::Queued(Box::new(job)));
        // An idle thread may sleep for too long to review it.
        if class != Class::default() {
            self.changed.notify_one();
        }
        self.wake(&state, class);
    }

    /// Wakes the first job of a class, if it may run.
    fn wake(&self, state: &State, class: Class) {
        let line = &state.lines[class.0];
        match line.waiting.values().next().filter(|_| line.running < self.cores) {
            Some(Waiting::Queued(_)) => _ = self.changed.notify_one(),
            Some(Waiting::Suspended(thread)) => thread.unpark(),
            None => {}
        }
    }

    /// The jobs that run or wait.
    pub(crate) fn count(&self) -> usize {
        let state = self.state.lock();
        state.busy + state.queued()
    }

    /// Waits for a job, for `idle` if there are none. [`Searches::end`] must follow it. `is_over`
    /// tells the jobs that would fail at once.
    pub(crate) fn begin(
        &self,
        idle: Duration,
        is_over: &dyn Fn(&SearchJob) -> bool,
    ) -> Option<SearchJob> {
        let mut state = self.state.lock();
        loop {
            if state.queued() > 0 && state.reviewed_at.elapsed() >= REVIEW_EVERY {
                state.reviewed_at = Instant::now();
                state.hurry(is_over);
                (1..CLASSES).for_each(|class| self.wake(&state, Class(class)));
            }
            if let Some(job) = state.take(self.cores) {
                state.busy += 1;
                // This thread may have been woken for another class.
                (0..CLASSES).for_each(|class| self.wake(&state, Class(class)));
                return Some(job);
            }
            let wait = if state.queued() > 0 { REVIEW_EVERY } else { idle };
            if self.changed.wait_for(&mut state, wait).timed_out() && wait == idle {
                return None;
            }
        }
    }

    /// The calling thread's job has used up the time of its class, and leaves it. With a ticket it
    /// is suspended until [`Searches::resume`] succeeds. Without one it has to start again.
    pub(crate) fn promote(&self, class: Class) -> Option<Ticket> {
        let mut state = self.state.lock();
        state.lines[class.0].running -= 1;
        self.wake(&state, class);
        let next = &state.lines[class.next().0];
        let has_room = next.running < self.cores && next.waiting.is_empty();
        (has_room || state.suspended < MOST_SUSPENDED).then(|| {
            state.suspended += 1;
            state.enqueue(class.next(), Waiting::Suspended(std::thread::current()))
        })
    }

    /// Whether a suspended job runs in its class from now on. Its thread is unparked when it may.
    pub(crate) fn resume(&self, Ticket(class, number): Ticket) -> bool {
        let mut state = self.state.lock();
        let line = &mut state.lines[class.0];
        if line.running >= self.cores || line.waiting.keys().next() != Some(&number) {
            return false;
        }
        line.running += 1;
        self.leave_line(&mut state, Ticket(class, number));
        true
    }

    /// A suspended job waits no longer, and is in no class.
    pub(crate) fn withdraw(&self, ticket: Ticket) {
        self.leave_line(&mut self.state.lock(), ticket);
    }

    fn leave_line(&self, state: &mut State, Ticket(class, number): Ticket) {
        state.lines[class.0].waiting.remove(&number);
        state.suspended -= 1;
        self.wake(state, class);
    }

    /// The calling thread has no job any more. `class` is the one in which that was running. The
    /// thread calls [`Searches::begin`] next, so only a suspended job needs to be woken.
    pub(crate) fn end(&self, class: Option<Class>) {
        let mut state = self.state.lock();
        state.busy -= 1;
        let Some(Class(class)) = class else { return };
        state.lines[class].running -= 1;
        if let Some(Waiting::Suspended(thread)) = state.lines[class].waiting.values().next() {
            thread.unpark();
        }
    }

    /// Whether the caller is to start a thread, since none is left for the next job. The limits on
    /// running and suspended jobs also limit the threads.
    pub(crate) fn reserve_thread(&self) -> bool {
        let mut state = self.state.lock();
        let is_needed = state.busy == state.threads;
        state.threads += usize::from(is_needed);
        is_needed
    }

    /// A thread that was reserved could not be started.
    pub(crate) fn cancel_thread(&self) {
        self.state.lock().threads -= 1;
    }

    /// Whether an idle thread may end. One stays for the next job.
    pub(crate) fn dismiss_thread(&self) -> bool {
        let mut state = self.state.lock();
        let is_spare = state.queued() == 0 && state.threads > state.busy + 1;
        state.threads -= usize::from(is_spare);
        is_spare
    }
}
