//! The queue of search commands, and the count of the threads that serve it.
//!
//! As many short queries run at once as there are cores. One that turns out to be long no longer
//! counts, so another thread takes the next. The system then shares the cores among them.

use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tessera_engine::{ClientInfo, Deferred};

/// The most long queries that run beside the short ones.
const MOST_LONG: usize = 64;

/// A client, and its commands.
pub(crate) type SearchJob = (Arc<ClientInfo>, Deferred);

pub(crate) struct Searches {
    /// A leaf. A client waits for its own job, so there are at most as many as clients.
    state: Mutex<State>,
    changed: Condvar,
    pub(crate) cores: usize,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<SearchJob>,
    /// The threads, those of them that have a job, and those whose job is still short.
    threads: usize,
    busy: usize,
    short: usize,
}

impl Default for Searches {
    fn default() -> Searches {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Searches { state: Mutex::default(), changed: Condvar::new(), cores }
    }
}

impl Searches {
    pub(crate) fn push(&self, job: SearchJob) {
        let mut state = self.state.lock();
        state.waiting.push_back(job);
        let can_start = state.short < self.cores;
        drop(state);
        if can_start {
            self.changed.notify_one();
        }
    }

    /// Waits at most so long for a job. [`Searches::end`] must follow it.
    pub(crate) fn begin(&self, wait: Duration) -> Option<SearchJob> {
        let mut state = self.state.lock();
        while state.waiting.is_empty() || state.short >= self.cores {
            if self.changed.wait_for(&mut state, wait).timed_out() {
                return None;
            }
        }
        state.busy += 1;
        state.short += 1;
        state.waiting.pop_front()
    }

    /// A job has turned out to be long.
    pub(crate) fn note_long(&self) {
        self.state.lock().short -= 1;
        self.changed.notify_one();
    }

    pub(crate) fn end(&self, is_long: bool) {
        let mut state = self.state.lock();
        state.busy -= 1;
        state.short -= usize::from(!is_long);
    }

    /// Whether the caller is to start a thread, since none is left for the next job.
    pub(crate) fn reserve_thread(&self) -> bool {
        let mut state = self.state.lock();
        let is_needed = state.busy == state.threads && state.threads < self.cores + MOST_LONG;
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
        let is_spare = state.waiting.is_empty() && state.threads > state.busy + 1;
        state.threads -= usize::from(is_spare);
        is_spare
    }
}
