//! Work that takes time: slow commands, and replicas that cannot apply their stream as it arrives.
//!
//! As in the server, a slow command holds up its node's clients and new connections, but not the
//! links to replicas. On a replica it holds up the stream, but not the heartbeat.

use super::Ctx;
use super::node::Node;
use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_replication::{Commit, Usage};
use tessera_slot::Millis;

/// The work of a process.
#[derive(Default)]
pub(crate) struct Load {
    /// The end of the command that the I/O thread is running.
    command_until: Option<Millis>,
    /// The end of the command that holds up the stream.
    stream_until: Millis,
    /// The most bytes of the stream that it applies in a millisecond.
    apply_rate: Option<u64>,
    /// The process gets no processor time, although it has work.
    is_starved: bool,
    cpu: u64,
    ticked_at: Millis,
    beat_at: Millis,
}

impl Load {
    pub(super) fn runs_command(&self) -> bool {
        self.command_until.is_some()
    }

    /// Whether the thread that follows the primary is in a long command.
    pub(super) fn holds_stream(&self, now: Millis) -> bool {
        now < self.stream_until
    }

    /// Whether the stream waits in its socket until a tick.
    pub(super) fn delays_stream(&self, now: Millis) -> bool {
        self.holds_stream(now) || self.apply_rate.is_some()
    }
}

impl Node {
    /// Reads this many bytes of the log. The primary's notices among them take no time.
    fn read_log(&mut self, bytes: u64, ctx: &mut Ctx<'_>) {
        let position = |node: &Node| {
            let receiver = node.receiver.as_ref().filter(|it| it.has_unread())?;
            Some(node.offset().0 + receiver.unapplied())
        };
        let Some(goal) = position(self).map(|it| it + bytes) else { return };
        while let Some(reached) = position(self).filter(|it| *it < goal) {
            self.read_stream((goal - reached) as usize, ctx);
        }
    }

    /// Lets the work advance.
    pub(super) fn tick_load(&mut self, ctx: &mut Ctx<'_>) {
        let now = ctx.now.mono;
        let passed = now.since(std::mem::replace(&mut self.load.ticked_at, now));
        if self.load.command_until.take_if(|until| now >= *until).is_some() {
            self.run_all_input(ctx);
        } else if self.load.runs_command() {
            self.commit.note_long_command(now);
        }
        match self.load.apply_rate {
            _ if self.load.holds_stream(now) => {}
            Some(rate) => self.read_log(rate * passed, ctx),
            None => self.read_stream(usize::MAX, ctx),
        }
        let Some(receiver) = self.receiver.as_ref().filter(|it| it.is_up(now)) else { return };
        let is_applying = self.load.holds_stream(now) || receiver.has_unread();
        self.load.cpu += if is_applying && !self.load.is_starved { passed } else { 0 };
        if now.since(self.load.beat_at) >= Commit::BUSY_EVERY {
            self.load.beat_at = now;
            let usage = Usage { is_applying, cpu: self.load.cpu, unapplied: receiver.unapplied() };
            if self.change_commit(ctx, |commit, local| commit.is_busy(usage, local)) {
                self.send_heartbeat(ctx);
            }
        }
    }
}

impl Simulation {
    fn change_load(&mut self, host: HostId, text: String, change: impl FnOnce(&mut Load, Millis)) {
        self.note(host, format!("Load: {text}"));
        self.with_node(host, |node, ctx| change(&mut node.load, ctx.now.mono));
    }

    /// A client's command takes this many milliseconds. The node's other clients wait.
    pub fn run_slow_command(&mut self, host: HostId, millis: u64) {
        self.change_load(host, format!("a command takes {millis} ms"), |load, now| {
            load.command_until = load.command_until.max(Some(now.plus(millis)));
        });
    }

    /// A replica needs this many milliseconds for its primary's next command, or for its locks.
    pub fn hold_stream(&mut self, host: HostId, millis: u64) {
        self.change_load(host, format!("the stream waits for {millis} ms"), |load, now| {
            load.stream_until = load.stream_until.max(now.plus(millis));
        });
    }

    /// A replica applies at most this many bytes in a millisecond; `None`: any number.
    pub fn set_apply_rate(&mut self, host: HostId, rate: Option<u64>) {
        let text = format!("it applies {rate:?} bytes in a millisecond");
        self.change_load(host, text, |load, _| load.apply_rate = rate);
    }

    /// A process gets no processor time for its stream from now on.
    pub fn starve(&mut self, host: HostId) {
        self.change_load(host, "it is starved".to_owned(), |load, _| load.is_starved = true);
    }

    /// Clients wait this many milliseconds longer for a reply.
    pub fn set_patience(&mut self, millis: u64) {
        self.data.iter_mut().for_each(|data| data.clients.patience = millis);
    }
}
