//! A thread's part in a shutdown: it delivers the replies that it owes, and closes its connections.
//!
//! A client that finds its connection closed sends its command again. So a command either gets its
//! reply, or has had no effect. A waiting command that has had none is *withdrawn*: the connection
//! ends in place of its reply.
//!
//! Not here: when each [`DrainStage`] begins, and how long it may take (`process/shutdown.rs`).

use super::conn::{Conn, State};
use super::conns::ConnId;
use super::links::OWN_ADDRESS;
use super::thread::IoThread;
use std::sync::Arc;
use tessera_engine::{Job, Park, Work};
use tessera_peer::wire;
use tessera_proxy::Withdrawal;

/// How often a draining thread looks at its connections, in milliseconds.
pub(super) const DRAIN_WAIT: u64 = 2;

/// How far a shutdown has restricted the clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum DrainStage {
    /// All are served.
    #[default]
    Off,
    /// Clients of the proxy port finish the pipelines that they have begun, but for blocking pops.
    /// Any further command for a shard is withdrawn.
    FinishPipelines,
    /// They finish only the commands that have reached a shard.
    FinishJobs,
    /// The listeners are closed, and so is each connection after its last reply. This is final.
    CloseAll,
}

/// A thread's progress in a shutdown.
#[derive(Default)]
pub(super) struct Drain {
    pub(super) stage: DrainStage,
    /// The thread holds this until it has finished the stage.
    pub(super) token: Option<Arc<()>>,
}

impl Conn {
    /// Whether all commands that its client has sent have run.
    fn has_run_all(&self) -> bool {
        let is_read =
            || !rustix::io::ioctl_fionread(self.descriptor()).is_ok_and(|bytes| bytes > 0);
        self.state == State::Closing
            || self.state == State::Open && self.input_bytes() == 0 && is_read()
    }

    /// Whether it stays open until the process ends. Jobs need the links to this node itself.
    fn outlasts_clients(&self) -> bool {
        self.is_sending() || self.info().socket.addr == OWN_ADDRESS
    }
}

impl IoThread {
    #[cold]
    pub(super) fn begin_drain(&mut self, stage: DrainStage, token: Arc<()>) {
        self.drain = Drain { stage, token: Some(token) };
        self.lingering.keep_all(stage != DrainStage::Off);
        if stage == DrainStage::CloseAll {
            self.accepting.listeners.clear();
        }
        for index in self.conns.ids() {
            if let Some(conn) = self.conns.get_mut(index) {
                conn.finishes_pipeline =
                    stage == DrainStage::FinishPipelines && conn.session.is_proxied();
            }
        }
    }

    /// Whether a client's new job is withdrawn before it starts.
    pub(super) fn refuses_job(stage: DrainStage, conn: &Conn, job: &Job) -> bool {
        stage != DrainStage::Off
            && !conn.finishes_pipeline
            && matches!(job.work, Work::Calls(_) | Work::Exec(_))
    }

    /// Ends a waiting client's connection after its earlier replies.
    pub(super) fn withdraw(&mut self, index: ConnId) {
        self.complete(index, |conn| conn.state = State::Closing);
        self.mark_dirty(index);
    }

    /// Takes the stage as far as it can go. It runs before the replies of an iteration leave, so a
    /// client that waits for them has not sent its next pipeline yet.
    #[cold]
    pub(super) fn continue_drain(&mut self) {
        let is_finished = match self.drain.stage {
            DrainStage::Off => true,
            DrainStage::FinishPipelines => self.finish_jobs(Withdrawal::Pops),
            DrainStage::FinishJobs => self.finish_jobs(Withdrawal::All),
            DrainStage::CloseAll => self.finish_jobs(Withdrawal::All) & self.close_all(),
        };
        if is_finished {
            self.drain.token = None;
        }
    }

    /// Returns whether the coordinator has no job left, and gets none.
    fn finish_jobs(&mut self, withdrawal: Withdrawal) -> bool {
        let mut is_finished = true;
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.proxy.withdraw(withdrawal);
            is_finished = !coordinator.proxy.has_jobs();
        }
        for index in self.conns.ids() {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            if conn.finishes_pipeline {
                conn.finishes_pipeline =
                    !conn.has_run_all() && !self.server.stop.is_asked_by(conn.info().id);
                is_finished &= !conn.finishes_pipeline;
            }
        }
        is_finished
    }

    /// Returns whether all replies have reached their clients.
    fn close_all(&mut self) -> bool {
        // The connection of a long command is not in the list while that runs.
        let mut is_finished = self.long.depth == 0;
        for index in self.conns.ids() {
            is_finished &= self.close_after_replies(index);
        }
        is_finished && self.lingering.has_delivered()
    }

    /// Takes a connection toward its end. Returns whether nothing is left to do for it.
    fn close_after_replies(&mut self, index: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(index) else { return true };
        if conn.outlasts_clients() {
            return true;
        }
        match conn.state {
            // The end of the process is the reply to SHUTDOWN.
            State::Waiting(Park::Elsewhere) if self.server.stop.is_asked_by(conn.info().id) => {
                return conn.output.pending() == 0;
            }
            // Each of these is about to change.
            State::Closing | State::Held | State::Resting | State::Throttled => {}
            State::Waiting(Park::Elsewhere | Park::Early | Park::Proxy { .. }) => {}
            // This EXEC has had its effect at the shards.
            State::Waiting(_) if conn.session.is_proxied() && conn.session.is_in_transaction() => {}
            State::Waiting(Park::Blocked { .. }) => {
                // Otherwise an element is on its way to the client.
                if self.server.engine.time_out(self.index, conn.info()).is_some() {
                    self.withdraw(index);
                }
            }
            State::Waiting(_) | State::Unread => self.close_between_commands(index),
            State::Open if self.lists.ready.contains(&index) => {}
            State::Open => self.close_between_commands(index),
        }
        false
    }

    /// Runs no further command of a connection. A link is told so: its coordinator would otherwise
    /// not know the outcome of the requests that are on their way.
    fn close_between_commands(&mut self, index: ConnId) {
        self.withdraw(index);
        let Some(conn) = self.conns.get_mut(index) else { return };
        conn.state = State::Closing;
        if conn.session.is_link() {
            conn.output.take_buffer(&mut self.spare);
            conn.output.reply.error(wire::STOPPING);
        }
    }
}
