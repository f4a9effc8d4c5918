//! Decides whether the commands of a client that has hung up still run.
//!
//! A client that times out closes its connection, and sends the command again on another. The first
//! copy must not run later: it would undo newer writes, or pop an element for nobody. But a client
//! may also close right after its last command, as `nc -N` does, and expect all to run. TCP shows
//! both in the same way, so commands are canceled only if they have had to wait.

use tessera_slot::Millis;

/// A client that hangs up after so many milliseconds without a reply has timed out.
const SILENCE: u64 = 250;
/// The same for a command that waits for its keys.
const CONTENTION: u64 = 20;
/// How long the command of a client that has closed at once waits for keys, for a link or for a
/// query, in milliseconds.
pub const GRACE: u64 = 1000;

/// The reason why a command waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wait {
    /// Keys that are held or are moving, as is usual in a healthy cluster.
    Keys,
    /// A shard that is down, paused or silent.
    Shard,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum State {
    #[default]
    Connected,
    /// The client has closed its side, and its commands still run.
    HungUp,
    /// None of its commands starts any more.
    Cancelled,
}

/// The state of one client.
#[derive(Default, Debug)]
pub(crate) struct Cancellation {
    state: State,
    /// From when a hang-up counts as a timeout; `None`: no command is under way.
    late_at: Option<Millis>,
    /// When the current command first had to wait.
    waiting_since: Option<Millis>,
    /// The current command is useless without a client that reads its reply.
    needs_reader: bool,
    /// The current command may have had a part of its effect, so it runs to its end.
    must_finish: bool,
}

impl Cancellation {
    pub(crate) fn is_connected(&self) -> bool {
        self.state == State::Connected
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.state == State::Cancelled && !self.must_finish
    }

    /// Sets whether the current command runs to its end, and returns whether it did before.
    pub(crate) fn set_must_finish(&mut self, must_finish: bool) -> bool {
        std::mem::replace(&mut self.must_finish, must_finish)
    }

    /// Whether nobody waits for a query any more, which has run for so many milliseconds.
    pub(crate) fn has_left_query(&mut self, elapsed: u64) -> bool {
        if self.state == State::HungUp && elapsed >= GRACE {
            self.cancel();
        }
        self.state == State::Cancelled
    }

    /// Whether the client has hung up, and its command may still wait for [`GRACE`].
    pub(crate) fn has_grace(&self) -> bool {
        self.state == State::HungUp && !self.needs_reader
    }

    /// Whether the current command is a blocking one.
    pub(crate) fn needs_reader(&self) -> bool {
        self.needs_reader
    }

    pub(crate) fn cancel(&mut self) {
        self.state = State::Cancelled;
    }

    pub(crate) fn begin_command(&mut self, now: Millis) {
        self.end_command();
        self.late_at = Some(now.plus(SILENCE));
    }

    pub(crate) fn end_command(&mut self) {
        *self = Cancellation { state: self.state, ..Cancellation::default() };
    }

    /// The current command is a blocking one. It gets no grace.
    pub(crate) fn require_reader(&mut self) {
        self.needs_reader = true;
    }

    pub(crate) fn hang_up(&mut self, now: Millis) {
        if self.state == State::Connected {
            let is_late = self.late_at.is_some_and(|at| now >= at);
            self.state = if is_late { State::Cancelled } else { State::HungUp };
        }
    }

    /// The current command has to wait, or to go on waiting. Its grace counts from `served_at`,
    /// when a client with grace was last served, since a burst of them waits for itself.
    pub(crate) fn wait(&mut self, wait: Wait, now: Millis, served_at: Millis) {
        let since = *self.waiting_since.get_or_insert(now);
        let is_usual = wait == Wait::Keys && !self.needs_reader;
        let late_at = if is_usual { since.plus(CONTENTION) } else { now };
        self.late_at = self.late_at.min(Some(late_at));
        if self.state == State::HungUp && (!is_usual || now.since(since.max(served_at)) >= GRACE) {
            self.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_have_had_to_wait_are_cancelled() {
        let cases: [(&[(&str, u64)], bool); 12] = [
            (&[("close", 1)], false),
            (&[("close", SILENCE)], true),
            (&[("shard", 1), ("close", 1)], true),
            (&[("close", 1), ("shard", 1), ("next", 2)], true),
            (&[("keys", 1), ("close", 2), ("keys", GRACE)], false),
            (&[("keys", 1), ("close", 2), ("keys", GRACE + 1)], true),
            (&[("close", 1), ("keys", 1), ("served", 900), ("keys", GRACE + 899)], false),
            (&[("close", 1), ("keys", 1), ("served", 900), ("keys", GRACE + 900)], true),
            (&[("keys", 1), ("close", CONTENTION + 1)], true),
            (&[("pop", 0), ("close", 1), ("keys", 1)], true),
            (&[("shard", 1), ("next", 5000), ("close", 5001)], false),
            (&[("shard", 1), ("keys", 60_000)], false),
        ];
        for (events, is_cancelled) in cases {
            let mut client = Cancellation::default();
            client.begin_command(Millis(0));
            let mut served_at = Millis(0);
            for &(event, at) in events {
                match event {
                    "close" => client.hang_up(Millis(at)),
                    "keys" => client.wait(Wait::Keys, Millis(at), served_at),
                    "shard" => client.wait(Wait::Shard, Millis(at), served_at),
                    "served" => served_at = Millis(at),
                    "pop" => client.require_reader(),
                    _ => client.begin_command(Millis(at)),
                }
            }
            assert_eq!(client.is_cancelled(), is_cancelled, "{events:?}");
        }
    }
}
