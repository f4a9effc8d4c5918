//! The replies of one connection that wait for a commit.
//!
//! The connection's output is one sequence of bytes. A *hold* is a range of it that depends on the
//! replication log. Nothing behind a hold leaves before it. If its commit does not come, each of
//! its replies becomes an error.
//!
//! The reply to a blocking pop has the only copy of its element, so an error would lose that. It
//! waits for minutes, through any change of role, until the fate of its write is known.

use std::collections::VecDeque;
use std::ops::Range;
use tessera_slot::{Millis, Offset};

/// The reply to a command whose outcome is unknown. Clients do not retry it.
const UNCOMMITTED: &str =
    "UNCOMMITTED This command could not be committed. It may or may not take effect.";

/// A client that has more than this waiting is not read from: replies, bytes of replies, and bytes
/// of the log before its last write.
const MOST_REPLIES: u64 = 16 << 10;
const MOST_BYTES: u64 = 4 << 20;
const MOST_LOG: u64 = 16 << 20;
/// The same bytes of the log for a slot import. The shard's other writes are committed behind them.
const MOST_IMPORTED: u64 = 1 << 20;

/// A pop whose outcome is open waits at least this long, in microseconds. A node whose disk hangs
/// may never learn it, and must not keep its workers forever.
const POP_PATIENCE: u64 = 300_000_000;

/// Which replies may leave.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gate {
    /// Replies that were made under a lower number fail, unless `former` is theirs.
    pub generation: u64,
    /// The log has only grown since this generation, so its offsets have kept their meaning.
    pub same_log_since: u64,
    /// The log is committed up to here; `None`: no reply may leave.
    pub offset: Option<Offset>,
    /// No other node has served the shard until this time.
    pub lease: Millis,
    /// A reply fails when it has waited this many milliseconds since `moved_at`.
    pub longest_hold: u64,
    /// When the commit last advanced, or only waited for work that was under way.
    pub moved_at: Millis,
    /// The gate for the replies that this node held when it was replaced.
    pub former: Option<FormerGate>,
}

/// Which replies of a reign that has ended may leave.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FormerGate {
    /// Their generation.
    pub generation: u64,
    /// The successor has committed their log up to here; `None`: it has not said so yet.
    pub offset: Option<Offset>,
    /// No other node had served the shard until this time.
    pub lease: Millis,
    /// They wait for the successor until this time.
    pub until: Millis,
}

impl Gate {
    /// The gate at which nothing waits.
    pub const OPEN: Gate = Gate {
        generation: 0,
        same_log_since: 0,
        offset: Some(Offset(u64::MAX)),
        lease: Millis(u64::MAX),
        longest_hold: u64::MAX,
        moved_at: Millis(0),
        former: None,
    };

    /// Whether no other node can have taken over. Otherwise a primary adds no PING to its log,
    /// which would cost a full resync for each copy that has it.
    pub fn is_leased(&self, now: Millis) -> bool {
        self.offset.is_some() && self.lease > now
    }

    /// Whether something that has waited here since this time must fail.
    pub fn has_expired(&self, since: Millis, now: Millis) -> bool {
        now.since(since.max(self.moved_at)) >= self.longest_hold
    }
}

/// The content of a hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Held {
    /// The reply to a command. It is empty under CLIENT REPLY OFF.
    Reply,
    /// The reply to a blocking command that has changed data.
    Pop,
    /// A message that the client has not asked for.
    Message,
}

impl Held {
    /// The kind of a command's reply.
    #[inline]
    pub fn of_reply(has_popped: bool) -> Held {
        if has_popped { Held::Pop } else { Held::Reply }
    }
}

#[derive(Debug)]
struct Hold {
    bytes: Range<u64>,
    /// The number of commands or messages.
    count: u64,
    kind: Held,
    offset: Offset,
    generation: u64,
    /// A time after the commands have run, in microseconds. The first look sets it.
    since: Option<u64>,
}

impl Hold {
    /// Whether this node's commit offset can still release it, whatever has become of its reign.
    /// A message that failed would end the connection, so it shares the patience of later pops.
    fn is_patient(&self, gate: &Gate, has_pops: bool) -> bool {
        has_pops && self.kind != Held::Reply && self.generation >= gate.same_log_since
    }

    /// Only a read needs a lease. A committed write precedes all that a successor has served.
    fn may_leave(&self, gate: &Gate, since: u64, has_pops: bool) -> bool {
        let passes = |offset, lease: Millis| {
            offset >= Some(self.offset) && (self.kind != Held::Reply || lease.0 > since / 1000)
        };
        if self.is_patient(gate, has_pops) && passes(gate.offset, gate.lease) {
            return true;
        }
        match self.generation == gate.generation {
            true => passes(gate.offset, gate.lease),
            false => self.former(gate).is_some_and(|it| passes(it.offset, it.lease)),
        }
    }

    fn former(&self, gate: &Gate) -> Option<FormerGate> {
        gate.former.filter(|it| it.generation == self.generation && it.generation < gate.generation)
    }

    fn has_failed(&self, gate: &Gate, now: u64, has_pops: bool) -> bool {
        let since = self.since.unwrap_or(now);
        let is_over = match self.former(gate) {
            Some(former) if former.offset.is_some() => true,
            _ if self.is_patient(gate, has_pops) && now < since + POP_PATIENCE => false,
            Some(former) => now / 1000 >= former.until.0,
            None if self.generation != gate.generation => true,
            None => gate.has_expired(Millis(since / 1000), Millis(now / 1000)),
        };
        is_over && !self.may_leave(gate, since, has_pops)
    }
}

/// How far a connection's output may leave.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// All of it.
    All,
    /// The bytes before this position.
    Until(u64),
    /// A hold has failed: [`HeldReplies::fail`] is to be called first.
    Failed,
}

/// The holds of a connection, in their order. Times are microseconds of the commit's clock.
#[derive(Debug, Default)]
pub struct HeldReplies {
    holds: VecDeque<Hold>,
    count: u64,
    /// The number of holds that are pops.
    pops: usize,
    /// The connection brings slots.
    is_import: bool,
}

impl HeldReplies {
    /// Asserts the invariants in debug builds. Only the newest holds are compared, so that a step
    /// takes constant time.
    #[inline]
    fn validate(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert_eq!(self.count == 0, self.holds.is_empty(), "the count is that of the holds");
        assert!(self.count >= self.holds.len() as u64, "a hold has no reply");
        assert!(self.pops <= self.holds.len(), "a pop has no hold");
        let mut newest = self.holds.iter().rev();
        if let Some(last) = newest.next()
            && let Some(before) = newest.next()
        {
            assert!(before.bytes.end <= last.bytes.start, "holds overlap");
            assert!(before.since.is_some() || last.since.is_none(), "a hold can never time out");
        }
    }

    /// The connection brings slots. A failed hold would end the whole import, so its holds have no
    /// time limit while this node leads. The import has its own timeout.
    pub fn note_import(&mut self) {
        self.is_import = true;
    }

    /// The gate as it applies to this connection.
    #[inline]
    fn own(&self, gate: &Gate) -> Gate {
        let is_unlimited = self.is_import && gate.offset.is_some();
        Gate { longest_hold: if is_unlimited { u64::MAX } else { gate.longest_hold }, ..*gate }
    }

    /// Whether nothing waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.holds.is_empty()
    }

    /// The number of replies and messages that wait.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Holds bytes that depend on the log up to `offset`. `generation` is the gate's from before
    /// the command ran.
    #[inline]
    pub fn hold(&mut self, kind: Held, bytes: Range<u64>, offset: Offset, generation: u64) {
        self.count += 1;
        if let Some(last) = self.holds.back_mut()
            && last.since.is_none()
            && (last.bytes.end, last.kind, last.generation) == (bytes.start, kind, generation)
            && last.bytes.is_empty() == bytes.is_empty()
        {
            last.bytes.end = bytes.end;
            last.count += 1;
            last.offset = last.offset.max(offset);
            return;
        }
        self.pops += usize::from(kind == Held::Pop);
        self.holds.push_back(Hold { bytes, count: 1, kind, offset, generation, since: None });
        self.validate();
    }

    /// Removes the first hold if `is_due` says so, which is told whether any pop waits.
    #[inline]
    fn take_first_if(&mut self, is_due: impl FnOnce(&Hold, bool) -> bool) -> Option<Hold> {
        let hold = self.holds.pop_front_if(|hold| is_due(hold, self.pops > 0))?;
        self.count -= hold.count;
        self.pops -= usize::from(hold.kind == Held::Pop);
        Some(hold)
    }

    /// The bytes of the last [`HeldReplies::hold`] have so many replies beyond the first.
    #[inline]
    pub fn count_more(&mut self, replies: u64) {
        self.holds.back_mut().expect("a hold has just been made").count += replies;
        self.count += replies;
    }

    /// Lets go of the holds that the gate admits. `now` must have been read after their commands
    /// ran: a lease that covers it shows that no other node had served by then. `waited` gets the
    /// wait of each hold that did not pass at its first look.
    pub fn release(&mut self, gate: &Gate, now: u64, mut waited: impl FnMut(u64)) -> Release {
        let may_leave = |hold: &Hold, pops| hold.may_leave(gate, hold.since.unwrap_or(now), pops);
        while let Some(hold) = self.take_first_if(may_leave) {
            hold.since.into_iter().for_each(|since| waited(now.saturating_sub(since)));
        }
        let new = self.holds.iter_mut().rev().take_while(|hold| hold.since.is_none());
        new.for_each(|hold| hold.since = Some(now));
        self.validate();
        match self.holds.front() {
            None => Release::All,
            Some(hold) if hold.has_failed(&self.own(gate), now, self.pops > 0) => Release::Failed,
            Some(hold) => Release::Until(hold.bytes.start),
        }
    }

    /// The position of the first byte that waits.
    pub fn start(&self) -> Option<u64> {
        self.holds.front().map(|hold| hold.bytes.start)
    }

    /// Replaces the replies of the failed holds by errors. `output` has the bytes from position
    /// `first` on. Gives the number of errors, and whether the connection must end after them: it
    /// has missed a message, or a failure that no reply can tell.
    pub fn fail(&mut self, output: &mut Vec<u8>, first: u64, gate: &Gate, now: u64) -> (u64, bool) {
        let gate = &self.own(gate);
        let old = std::mem::take(output);
        let (mut copied, mut errors, mut must_close) = (0, 0, false);
        while let Some(hold) = self.take_first_if(|hold, pops| hold.has_failed(gate, now, pops)) {
            output.extend_from_slice(&old[copied..(hold.bytes.start - first) as usize]);
            copied = (hold.bytes.end - first) as usize;
            if hold.kind == Held::Message {
                must_close = true;
            } else if hold.bytes.is_empty() {
                // Any later reply would pass for the acknowledgement of these commands.
                *self = HeldReplies::default();
                return (errors, true);
            } else {
                let error = format!("-{UNCOMMITTED}\r\n");
                (0..hold.count).for_each(|_| output.extend_from_slice(error.as_bytes()));
                errors += hold.count;
            }
        }
        let moved = |at: u64| at - copied as u64 + output.len() as u64;
        self.holds.iter_mut().for_each(|it| it.bytes = moved(it.bytes.start)..moved(it.bytes.end));
        output.extend_from_slice(&old[copied..]);
        self.validate();
        (errors, must_close)
    }

    /// Whether so much waits that the client's next commands must wait too.
    pub fn is_full(&self, gate: &Gate) -> bool {
        let (Some(front), Some(back)) = (self.holds.front(), self.holds.back()) else {
            return false;
        };
        let most_log = if self.is_import { MOST_IMPORTED } else { MOST_LOG };
        self.count > MOST_REPLIES
            || back.bytes.end - front.bytes.start > MOST_BYTES
            || back.offset.0.saturating_sub(gate.offset.unwrap_or(front.offset).0) > most_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(offset: u64, lease: u64) -> Gate {
        Gate {
            generation: 0,
            offset: Some(Offset(offset)),
            lease: Millis(lease),
            longest_hold: 100,
            ..Gate::OPEN
        }
    }

    #[test]
    fn a_reply_needs_its_offset_and_a_lease_for_the_time_of_its_first_look() {
        let mut held = HeldReplies::default();
        held.hold(Held::Reply, 3..8, Offset(10), 0);
        let mut waits = Vec::new();
        let mut release = |gate, now| held.release(&gate, now, |wait| waits.push(wait));
        assert_eq!(release(gate(9, 1000), 20_000), Release::Until(3));
        assert_eq!(release(gate(10, 20), 30_000), Release::Until(3));
        assert_eq!(release(gate(10, 21), 40_000), Release::All, "the lease may be over by now");
        assert_eq!(waits, [20_000]);
    }

    #[test]
    fn a_reply_waits_for_as_long_as_the_commit_moves() {
        let mut held = HeldReplies::default();
        held.hold(Held::Reply, 0..5, Offset(10), 0);
        held.release(&gate(0, 0), 0, drop);
        let moved = Gate { moved_at: Millis(5000), ..gate(9, 0) };
        assert_eq!(held.release(&moved, 5_099_000, drop), Release::Until(0));
        assert_eq!(held.release(&moved, 5_100_000, drop), Release::Failed);
    }

    #[test]
    fn an_offset_of_another_generation_releases_nothing() {
        let mut held = HeldReplies::default();
        held.hold(Held::Reply, 0..5, Offset(10), 0);
        let later = Gate { generation: 1, ..Gate::OPEN };
        assert_eq!(held.release(&later, 0, drop), Release::Failed);
    }

    #[test]
    fn a_pop_and_the_messages_before_it_wait_until_their_log_is_committed_or_replaced() {
        let late = POP_PATIENCE - 1;
        let follows = |offset| Gate { generation: 2, ..gate(offset, 0) };
        for (outcome, at, expected) in [
            (follows(10), late, Release::All),
            (Gate { same_log_since: 2, ..follows(10) }, late, Release::Failed),
            (follows(8), POP_PATIENCE, Release::Failed),
        ] {
            let mut held = HeldReplies::default();
            held.hold(Held::Message, 0..5, Offset(9), 0);
            held.hold(Held::Pop, 5..9, Offset(10), 0);
            for (gate, now) in [(gate(0, 0), 0), (gate(0, 0), late), (follows(8), late)] {
                assert_eq!(held.release(&gate, now, drop), Release::Until(0));
            }
            assert_eq!(held.release(&outcome, at, drop), expected);
        }
    }

    #[test]
    fn only_the_failed_replies_become_errors() {
        let (mut held, mut output) =
            (HeldReplies::default(), b"+A\r\n:1\r\n:2\r\n+B\r\n:3\r\n".to_vec());
        held.hold(Held::Reply, 104..108, Offset(1), 0);
        held.hold(Held::Reply, 108..112, Offset(2), 0);
        assert_eq!(held.release(&gate(0, 0), 0, drop), Release::Until(104));
        held.hold(Held::Reply, 116..120, Offset(3), 0);
        assert_eq!(held.release(&gate(0, 0), 100_000, drop), Release::Failed);
        assert_eq!(held.fail(&mut output, 100, &gate(0, 0), 100_000), (2, false));
        let error = format!("-{UNCOMMITTED}\r\n");
        assert_eq!(output, format!("+A\r\n{error}{error}+B\r\n:3\r\n").as_bytes());
        let last = 100 + output.len() as u64 - 4;
        assert_eq!(
            (held.release(&gate(0, 0), 100_000, drop), held.count()),
            (Release::Until(last), 1)
        );
    }

    #[test]
    fn a_failure_that_no_reply_can_tell_ends_the_connection() {
        let deposed = Gate { generation: 1, ..Gate::OPEN };
        for (kind, bytes, left) in [(Held::Message, 2..4, "abef"), (Held::Reply, 2..2, "ab")] {
            let (mut held, mut output) = (HeldReplies::default(), b"abcdef".to_vec());
            held.hold(kind, bytes, Offset(1), 0);
            assert_eq!(held.fail(&mut output, 0, &deposed, 0), (0, true));
            assert_eq!(output, left.as_bytes());
        }
    }

    #[test]
    fn what_waits_has_limits() {
        let is_full = |replies: u64, len: u64, offset: u64| {
            let mut held = HeldReplies::default();
            (0..replies)
                .for_each(|at| held.hold(Held::Reply, at * len..(at + 1) * len, Offset(offset), 0));
            held.is_full(&gate(0, 0))
        };
        assert!(!is_full(MOST_REPLIES, 5, MOST_LOG));
        assert!(
            is_full(MOST_REPLIES + 1, 5, 1)
                && is_full(2, MOST_BYTES, 1)
                && is_full(1, 5, MOST_LOG + 1)
        );
    }

    #[test]
    fn an_import_waits_for_a_late_commit_and_stays_close_to_it() {
        let mut held = HeldReplies::default();
        held.note_import();
        held.hold(Held::Reply, 0..0, Offset(2 * MOST_IMPORTED), 0);
        let open = Gate { generation: 0, ..gate(0, u64::MAX) };
        assert_eq!(held.release(&open, 0, drop), Release::Until(0));
        assert!(held.is_full(&open));
        assert!(!held.is_full(&Gate { offset: Some(Offset(MOST_IMPORTED)), ..open }));
        for (gate, expected) in [
            (open, Release::Until(0)),
            (Gate { offset: None, ..open }, Release::Failed),
            (Gate { generation: 1, ..open }, Release::Failed),
        ] {
            assert_eq!(held.release(&gate, 3_600_000_000, drop), expected, "{gate:?}");
        }
    }
}
