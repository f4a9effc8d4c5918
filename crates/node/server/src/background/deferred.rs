//! The thread that carries out what commands leave for when nothing is locked: CONFIG SET, CONFIG
//! REWRITE and what else reads or writes files, opens sockets or writes into the log.
//!
//! One thread does it, in the order in which clients have asked: so it is also the only one that
//! changes the configuration, and needs no lock for that. Another thread sends keys to other
//! servers (`migrate.rs`) and counts them for INFO keysizes, which may take long.
//!
//! The first thread also applies the cluster's shared settings, ahead of any client's command.

use super::minimum::{self, Copies};
use super::shared_changes::{Request, SharedChanges};
use crate::server::Server;
use crate::server::searches::SearchJob;
use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tessera_cluster::{ChangeError, Event, Revision};
use tessera_engine::{ClientInfo, Deferred, Engine, Mode, Progress};
use tessera_slot::Millis;

/// How often a shared directive is tried while the node loads its data, in milliseconds.
const APPLY_RETRY: u64 = 100;

/// An effect of the cluster core that concerns the shared settings.
pub(crate) enum SettingsTask {
    Apply { revision: Revision, changes: Vec<(Vec<u8>, Option<Vec<u8>>)> },
    Finish { ticket: u64, outcome: Result<(), ChangeError> },
    AdmitLogins,
    Follow(Copies),
}

/// The queue of deferred tasks.
#[derive(Default)]
pub(crate) struct DeferredQueue {
    /// A leaf. A client waits for its own, so there are at most as many as clients.
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<(Arc<ClientInfo>, Deferred)>,
    settings: VecDeque<SettingsTask>,
    /// The last value of [`DeferredQueue::note_copies`].
    copies: Option<Copies>,
    /// Certificates are to be read again.
    renews_certificates: bool,
    is_closed: bool,
}

impl DeferredQueue {
    /// Leaves what is to be carried out for a client.
    pub(crate) fn push(&self, client: Arc<ClientInfo>, deferred: Deferred) {
        self.state.lock().waiting.push_back((client, deferred));
        self.changed.notify_one();
    }

    /// Leaves a task that follows all earlier ones of its kind.
    pub(crate) fn push_settings(&self, task: SettingsTask) {
        self.state.lock().settings.push_back(task);
        self.changed.notify_one();
    }

    /// Has `min-sync-replicas` follow the copies, if they have changed.
    pub(crate) fn note_copies(&self, copies: Copies) {
        if self.state.lock().copies.replace(copies) != Some(copies) {
            self.push_settings(SettingsTask::Follow(copies));
        }
    }

    /// Makes logins wait, until the next [`SettingsTask::AdmitLogins`] that is pushed.
    pub(crate) fn hold_logins(&self, engine: &Engine) {
        let mut state = self.state.lock();
        state.settings.retain(|task| !matches!(task, SettingsTask::AdmitLogins));
        engine.set_mode(Mode::HOLDS_LOGINS, true);
    }

    /// Certificates are read again by the thread, if their files have changed.
    pub(crate) fn renew_certificates(&self) {
        self.state.lock().renews_certificates = true;
        self.changed.notify_one();
    }

    /// Ends the thread.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// The next task; `None`: the thread must exit.
    fn next(&self, engine: &Engine, until: Option<Millis>) -> Option<Task> {
        let mut state = self.state.lock();
        loop {
            if state.is_closed {
                return None;
            }
            if std::mem::take(&mut state.renews_certificates) {
                return Some(Task::Certificates);
            }
            if let Some(task) = state.settings.pop_front() {
                // Under the mutex, so that it cannot end a later hold.
                if matches!(task, SettingsTask::AdmitLogins) {
                    engine.set_mode(Mode::HOLDS_LOGINS, false);
                }
                return Some(Task::Settings(task));
            }
            let left = until.map(|until| until.since(time::monotonic()));
            if left == Some(0) {
                return Some(Task::Retry);
            }
            if let Some((client, deferred)) = state.waiting.pop_front() {
                return Some(Task::Deferred(client, Box::new(deferred)));
            }
            match left {
                Some(left) => _ = self.changed.wait_for(&mut state, Duration::from_millis(left)),
                None => self.changed.wait(&mut state),
            }
        }
    }
}

/// A task for the thread.
enum Task {
    /// To carry out what a client waits for.
    Deferred(Arc<ClientInfo>, Box<Deferred>),
    /// To read certificates again.
    Certificates,
    Settings(SettingsTask),
    /// To try again what is due.
    Retry,
}

/// Carries out what comes until the queue, one of the server's, is closed. `thread` is the number
/// of its counters, and its shard of the global lock.
pub(crate) fn run(server: &Server, queue: &DeferredQueue, thread: usize) {
    let mut worker = Worker { server, thread, changes: SharedChanges::default(), apply_at: None };
    while let Some(task) = queue.next(&server.engine, worker.retry_at()) {
        match task {
            Task::Deferred(client, deferred) => {
                let deferred = *deferred;
                worker.advance(Request { client, deferred, refused_at: None });
            }
            Task::Certificates => server.tls.renew(&server.engine.config()),
            Task::Settings(task) => worker.handle(task),
            Task::Retry => worker.retry(),
        }
    }
}

/// The state of a queue's thread.
struct Worker<'a> {
    server: &'a Server,
    thread: usize,
    changes: SharedChanges,
    /// When to try the shared directives again that could not be applied.
    apply_at: Option<Millis>,
}

impl Worker<'_> {
    /// Carries out a client's commands, up to the next change of the shared settings.
    fn advance(&mut self, Request { client, deferred, refused_at }: Request) {
        let engine = &self.server.engine;
        // An administrator does not wait for a node that has halted.
        let concerns_cluster = deferred.concerns_cluster() && !client.socket.admin;
        let reply = match tessera_engine::advance(engine, self.thread, deferred) {
            Progress::Done(reply) if concerns_cluster => {
                engine.host().after_cluster(&client, reply)
            }
            Progress::Done(reply) => Some(reply),
            Progress::Searches(deferred) => {
                return self.server.searches.push(SearchJob::new(client, deferred));
            }
            Progress::Proposes(deferred, edits) => {
                let ticket = self.changes.add(Request { client, deferred, refused_at });
                self.notify_core(Event::ChangeSettings { ticket, edits });
                return;
            }
        };
        if let Some(reply) = reply {
            self.server.send_reply(&client, reply);
        }
    }

    fn handle(&mut self, task: SettingsTask) {
        match task {
            SettingsTask::Apply { revision, changes } => {
                let closes_later = |client| self.changes.close_after_reply(client);
                tessera_engine::apply_shared(
                    &self.server.engine,
                    self.thread,
                    changes,
                    closes_later,
                );
                self.notify_core(Event::SettingsApplied(revision));
                self.apply_at.get_or_insert(time::monotonic().plus(APPLY_RETRY));
            }
            SettingsTask::Finish { ticket, outcome } => {
                if let Some(request) = self.changes.finish(ticket, outcome) {
                    self.advance(request);
                }
            }
            SettingsTask::AdmitLogins => self.server.wake_waiting(),
            SettingsTask::Follow(copies) => minimum::follow(&self.server.engine, copies),
        }
    }

    fn retry_at(&self) -> Option<Millis> {
        self.changes.retry_at().into_iter().chain(self.apply_at).min()
    }

    fn retry(&mut self) {
        if let Some(request) = self.changes.take_due() {
            self.advance(request);
        }
        if self.apply_at.take_if(|at| *at <= time::monotonic()).is_some()
            && tessera_engine::retry_shared(&self.server.engine)
        {
            self.apply_at = Some(time::monotonic().plus(APPLY_RETRY));
        }
    }

    fn notify_core(&self, event: Event) {
        self.server.cluster.as_ref().expect("only a cluster shares settings").event(event);
    }
}
