//! The commit of writes: how far the replication log is safe, and which replies may leave.
//!
//! A write is *committed* when it is wherever the configuration wants it: in the append-only file,
//! on the disk under `appendfsync always`, and on every in-sync replica in a shard with durable
//! writes. Commands run at once, and their replies wait at the [`Gate`] (`held.rs`).
//!
//! [`Commit`] takes its duty from the cluster core. A primary counts acknowledgements, and asks the
//! core for changes of the in-sync set (`reign.rs`). A replica learns the commit offset from
//! notices, and grants its primary a lease by echoing their stamps (`notice.rs`).
//!
//! Load delays writers, and fails nothing. A reply fails only when the commit has stopped for
//! another reason than work, which a replica reports by itself (`effort.rs`).
//!
//! A node that cannot commit says so. A primary then names the members that could replace it.
//! The replies that it holds then wait for its successor (`succession.rs`).
//!
//! Times are those of a clock that goes on while the machine sleeps. Not here: who is in the set,
//! and who leads the shard (`tessera_cluster`).

mod backlog;
mod disk;
mod effort;
mod ending;
mod held;
mod notice;
mod patience;
mod probation;
mod reign;
mod succession;
#[cfg(test)]
mod tests;

use disk::DiskWatch;
use effort::Effort;
pub use effort::Usage;
pub use held::{FormerGate, Gate, Held, HeldReplies, Release};
pub use notice::{Acknowledgement, Notice};
use reign::{Reign, Shard};
use std::mem::discriminant;
use succession::Succession;
use tessera_slot::{
    CommitHealth, DataCopy, Impairment, Millis, NodeId, Offset, Stored, SyncDuty, SyncRequest,
    SyncRole,
};

/// How long a replica leaves the shard to a primary whose stamp it has echoed, in milliseconds.
const LEASE: u64 = 500;
/// The part of that on which the primary relies. The rest allows for clocks that differ by 10 %.
const USED_LEASE: u64 = 450;
/// How long a replica asks for prompt notices after a read has waited there, in milliseconds.
const READERS_STAY: u64 = 1000;
/// A held reply outlasts the removal of a silent replica by this much, in milliseconds.
const HOLD_MARGIN: u64 = 2000;
/// How often nodes.conf learns how far the file is, in milliseconds. So a start sees through an
/// older copy of the file.
const NOTE_EVERY: u64 = 10_000;
/// How often the cluster core learns the commit offset, in milliseconds.
const REPORT_EVERY: u64 = 250;
/// How often [`Gate::moved_at`] changes at most, in milliseconds. Each change wakes threads.
const MOVED_EVERY: u64 = 250;

/// The directives of durable writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitConfig {
    /// `target-sync-replicas`: the most replicas in the set.
    pub most_replicas: usize,
    /// `min-sync-replicas`.
    pub least_replicas: usize,
    /// `sync-replica-timeout`, in milliseconds.
    pub timeout: u64,
    /// `sync-eligible`, unless the data differs from the primary's.
    pub is_eligible: bool,
    /// `appendonly yes` and `appendfsync always`.
    pub syncs_always: bool,
    /// `target-sync-replicas auto`: a replica acknowledges only what its file has, so that its copy
    /// survives the end of its process.
    pub writes_first: bool,
}

impl CommitConfig {
    /// A held reply fails when the commit has stalled for this many milliseconds.
    fn longest_hold(&self) -> u64 {
        self.timeout + HOLD_MARGIN
    }
}

/// How far the append-only file is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileProgress {
    /// The log up to here is written.
    pub written: Offset,
    /// The log up to here is on the disk.
    pub synced: Offset,
    /// The same, as far as `appendfsync always` wants it. It may skip syncs during a rewrite.
    pub durable: Offset,
}

/// The node's state at the moment of a call.
#[derive(Clone, Copy, Debug)]
pub struct Local {
    /// The time.
    pub now: Millis,
    /// The end of the replication log.
    pub end: Offset,
    /// The append-only file; `None` if there is none, or it has no base yet.
    pub file: Option<FileProgress>,
    /// Writes are refused because of an error of the disk.
    pub has_disk_error: bool,
    /// This node is a primary, and its append-only file has not failed.
    pub takes_writes: bool,
    /// The directives.
    pub config: CommitConfig,
}

/// Why a primary runs no writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// Fewer replicas than `min-sync-replicas` are in the set and keep up.
    FewReplicas,
    /// A replica is silent, and the witnesses do not confirm its removal.
    NoWitnesses,
    /// The commit is behind. Writes are not refused, but wait.
    Backlog,
}

/// The leases that this node has granted by echoing stamps.
#[derive(Clone, Copy, Debug)]
struct Granted {
    /// The primary whose stamp was echoed last, and the end of its lease.
    last: Option<(NodeId, Millis)>,
    /// The end of all other leases. A start counts as an echo to anybody.
    earlier: Millis,
}

impl Granted {
    fn renew(&mut self, primary: NodeId, now: Millis) {
        if let Some((_, until)) = self.last.filter(|(node, _)| *node != primary) {
            self.earlier = self.earlier.max(until);
        }
        self.last = Some((primary, now.plus(LEASE + 1)));
    }

    fn end(&self) -> Millis {
        self.last.map_or(self.earlier, |(_, until)| until.max(self.earlier))
    }
}

/// The commit of writes on one node.
#[derive(Debug)]
pub struct Commit {
    duty: SyncDuty,
    reign: Option<Reign>,
    /// The replicas that have asked this primary for a full resync before its reign.
    early_resyncs: Vec<NodeId>,
    /// Raised whenever replies that wait can never be committed.
    generation: u64,
    /// [`Gate::same_log_since`].
    same_log_since: u64,
    /// The commit offset.
    offset: Offset,
    /// No reply leaves before the log is committed up to here. Slots do not know older writes.
    base: Offset,
    granted: Granted,
    /// The level that the core was last told. Only one such request is under way at a time.
    told: Stored,
    /// When it was told, and the offset.
    noted: (Millis, Offset),
    /// The node is shutting down, and acknowledges nothing beyond this offset.
    limit: Option<Offset>,
    /// The node is about to shut down.
    is_stopping: bool,
    disk: DiskWatch,
    effort: Effort,
    /// When this replica was last busy.
    busy_at: Option<Millis>,
    /// [`Gate::moved_at`].
    moved_at: Millis,
    /// At the last look, durable writes were off and `appendfsync always` was in effect.
    was_off: bool,
    /// At the last look, durable writes were off and [`Commit::awaits_file`] held.
    awaited_file: bool,
    /// The health that the core was last told.
    health: CommitHealth,
    /// When the core was last told the commit offset, and that offset.
    reported: (Millis, Offset),
    /// When a reply last waited on this replica.
    readers_at: Option<Millis>,
    /// The last reign whose end the core was told.
    ended_reign: Option<u64>,
    succession: Succession,
}

impl Commit {
    /// The period of [`Commit::is_busy`], in milliseconds.
    pub const BUSY_EVERY: u64 = 100;

    /// The state of a process that starts now.
    pub fn new(now: Millis) -> Commit {
        Commit {
            duty: SyncDuty::default(),
            reign: None,
            early_resyncs: Vec::new(),
            generation: 0,
            same_log_since: 0,
            offset: Offset(0),
            base: Offset(0),
            granted: Granted { last: None, earlier: now.plus(LEASE + 1) },
            told: Stored::Memory,
            was_off: false,
            awaited_file: false,
            noted: (now, Offset(0)),
            limit: None,
            is_stopping: false,
            disk: DiskWatch::default(),
            effort: Effort::default(),
            busy_at: None,
            moved_at: now,
            health: CommitHealth::default(),
            reported: (now, Offset(0)),
            readers_at: None,
            ended_reign: None,
            succession: Succession::default(),
        }
    }

    /// Asserts the invariants in debug builds.
    fn validate(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        match (&self.duty.role, &self.reign) {
            (SyncRole::Leading(set), Some(reign)) => reign.validate(set),
            (SyncRole::Leading(_), None) => panic!("a leader has no reign"),
            (role, reign) => assert!(reign.is_none(), "a reign continues as {role:?}"),
        }
    }

    /// Whether the shard has durable writes.
    pub fn is_on(&self) -> bool {
        self.duty.role != SyncRole::Off
    }

    /// Whether this node leads a shard with durable writes.
    pub fn leads(&self) -> bool {
        self.reign.is_some()
    }

    /// The commit offset of a shard with durable writes.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Takes a new duty. A promotion before it must have been carried out.
    pub fn set_duty(&mut self, duty: SyncDuty, local: &Local) {
        use SyncRole::{Following, Leading, Off, Starting, Waiting};
        match (&self.duty.role, &duty.role) {
            (Leading(_), Leading(set)) if self.reign.as_mut().is_some_and(|it| it.confirm(set)) => {
            }
            (before, now) => {
                let has_ended = match before {
                    Leading(_) => *now != Off,
                    Starting | Waiting => matches!(now, Following(_)),
                    Off | Following(_) => false,
                };
                let has_changed = discriminant(before) != discriminant(now);
                if has_ended {
                    self.await_successor(local);
                }
                if has_ended || has_changed {
                    self.generation += u64::from(has_ended);
                    (self.offset, self.base) = (self.offset.min(local.end), local.end);
                }
                if *now == Off {
                    // The open gate says nothing about the log, which a resync may yet replace.
                    self.same_log_since = self.generation;
                }
                self.reign = match now {
                    Leading(set) => Some(Reign::new(set, self.granted, local)),
                    Off | Starting | Waiting | Following(_) => None,
                };
                if self.leads() {
                    self.succession.begin_reign(self.base);
                }
            }
        }
        if self.duty.incarnation != duty.incarnation {
            self.told = duty.stored;
        }
        self.duty = duty;
        if self.duty.role != Starting {
            for node in std::mem::take(&mut self.early_resyncs) {
                self.needs_resync(node, local.now);
            }
        }
        self.validate();
    }

    /// The data and the replication log were replaced. The new log ends at `end`.
    pub fn replace_log(&mut self, end: Offset) {
        self.generation += 1;
        self.same_log_since = self.generation;
        (self.offset, self.base) = (Offset(0), end);
        self.reported.1 = Offset(0);
        self.disk.forget_backlog();
        if self.leads() {
            self.succession.forget_log();
        }
        self.reign.iter_mut().for_each(Reign::forget_acknowledgements);
        self.validate();
    }

    /// The node acknowledges nothing beyond `limit`, since it shuts down; `None`: it goes on.
    pub fn set_limit(&mut self, limit: Option<Offset>) {
        self.limit = limit;
    }

    /// Whether the node is about to shut down. A primary then removes members only for clients.
    pub fn set_stopping(&mut self, is_stopping: bool) {
        self.is_stopping = is_stopping;
    }

    /// Whether a member stays in the set only until [`Commit::note_waiting`] is called.
    pub fn keeps_stopped_member(&self) -> bool {
        self.reign.as_ref().is_some_and(Reign::keeps_stopped_member)
    }

    /// A client waits for a commit or a lease.
    pub fn note_waiting(&mut self, now: Millis) {
        self.reign.iter_mut().for_each(|reign| reign.note_waiting(now));
    }

    /// Moves the commit offset on, and appends the requests for the cluster core. To be called
    /// after every other change, when the file has grown, and at least every 100 ms.
    pub fn look(&mut self, local: &Local, requests: &mut Vec<SyncRequest>) {
        let local = &self.in_force(local);
        self.look_at_file(local);
        self.advance(local, requests);
        requests.extend(self.look_at_succession(local));
    }

    fn advance(&mut self, local: &Local, requests: &mut Vec<SyncRequest>) {
        let needed = self.offset.max(self.base);
        let (is_stopping, awaits_disk) = (self.is_stopping, self.disk.is_behind(local));
        let shard = Shard { peers: &self.duty.peers, is_stopping, awaits_disk };
        let change = self.reign.as_mut().and_then(|reign| reign.look(local, shard, needed));
        // It goes first: a primary must have promised its level by the time that it is alone.
        requests.extend(self.request_for_level(local));
        requests.extend(change.map(SyncRequest::Replicas));
        requests.extend(self.request_for_health(local));
        let own = self.own_offset(local);
        let Some(reign) = &mut self.reign else { return };
        if reign.take_shortfall(local) {
            // Waiting writes would be acknowledged with fewer copies than the operator wants. They
            // still take effect, so pops deliver their elements.
            self.generation += 1;
        }
        let before = self.offset;
        if self.told <= self.duty.stored && reign.serves(local.now) {
            self.offset = self.offset.max(reign.acknowledged().min(own));
        }
        reign.note_committed(local, self.offset);
        if local.now.since(self.moved_at) >= MOVED_EVERY
            && (self.offset > before
                || self.disk.is_loaded(local.now)
                || self.succession.is_pausing
                || !awaits_disk && reign.awaits_work(local))
        {
            self.moved_at = local.now;
        }
        let (reported_at, reported) = self.reported;
        let is_news = self.offset >= self.base && self.offset != reported;
        if is_news && local.now.since(reported_at) >= REPORT_EVERY {
            self.reported = (local.now, self.offset);
            requests.push(SyncRequest::Committed { reign: reign.number(), offset: self.offset });
        }
        requests.extend(self.report_of_end(local));
        self.validate();
    }

    /// The report of this node's health, if that has changed.
    fn request_for_health(&mut self, local: &Local) -> Option<SyncRequest> {
        let is_busy = self.busy_at.is_some_and(|at| local.now.since(at) <= 3 * Commit::BUSY_EVERY);
        let mut health = CommitHealth { is_busy, ..CommitHealth::default() };
        if self.is_on() {
            self.disk.look(local, local.file.map(|_| self.stored_offset(local)));
            health.impairment = self.disk.impairment(local.now);
        }
        if let Some(reign) = &self.reign {
            if self.disk.blocks_writes(local.now) {
                health.successors = reign.prompt_members(local);
            }
            // This node's links may be bad, whether or not its disk is.
            if health.successors.is_empty() && reign.is_stuck(local) {
                health.impairment.get_or_insert(Impairment::FewReplicas);
                health.successors = reign.members();
            }
            if reign.keeps_better_copy() {
                health.impairment = Some(Impairment::Restarted);
                health.successors = reign.members();
            }
        }
        if health == self.health {
            return None;
        }
        self.health.clone_from(&health);
        Some(SyncRequest::Health(health))
    }

    /// The level at which this node must store writes before it acknowledges them.
    pub fn level(&self) -> Stored {
        self.told.max(self.duty.stored)
    }

    /// The next change of the note in nodes.conf, if one is due.
    fn request_for_level(&mut self, local: &Local) -> Option<SyncRequest> {
        let syncs = local.config.syncs_always && local.file.is_some();
        let was_off =
            std::mem::replace(&mut self.was_off, syncs && self.duty.role == SyncRole::Off);
        if self.told != self.duty.stored || self.limit.is_some() {
            return None;
        }
        let (wanted, stored) = (self.wanted_level(local), self.own_offset(local));
        let is_old = local.now.since(self.noted.0) >= NOTE_EVERY && stored > self.noted.1;
        let offset = match wanted == self.told {
            true => (is_old && wanted != Stored::Memory).then_some(stored)?,
            // Every acknowledged write is synced. Were the rest of the log required too, a power
            // cut before a slow disk has it would leave the shard without a member.
            false if was_off && syncs => local.file.map_or(local.end, |file| file.synced),
            false if self.duty.role == SyncRole::Off => {
                local.file.map_or(local.end, |it| it.written)
            }
            // The same holds for a kill. The last note covers what was acknowledged from memory.
            false => stored.max(self.noted.1.min(local.end)),
        };
        (self.told, self.noted) = (wanted, (local.now, offset));
        Some(SyncRequest::Stores(wanted, offset))
    }

    fn wanted_level(&self, local: &Local) -> Stored {
        let is_alone = self.reign.as_ref().is_some_and(Reign::wants_to_be_alone);
        match self.duty.role {
            _ if local.file.is_none() || self.duty.incarnation.is_none() => Stored::Memory,
            SyncRole::Off if !self.duty.is_beginning => Stored::Memory,
            _ if local.config.syncs_always || is_alone => Stored::Synced,
            SyncRole::Following(_) if !local.config.writes_first => Stored::Memory,
            SyncRole::Off | SyncRole::Following(_) | SyncRole::Leading(_) => Stored::Written,
            SyncRole::Starting | SyncRole::Waiting => self.told,
        }
    }

    /// The offset up to which this node has the log as it has promised.
    fn stored_offset(&self, local: &Local) -> Offset {
        match (self.level(), local.file) {
            (Stored::Memory, _) => local.end,
            (Stored::Written, Some(file)) => file.written,
            (Stored::Synced, Some(file)) => file.synced,
            (_, None) => Offset(0),
        }
    }

    /// The offset that this node acknowledges.
    fn own_offset(&self, local: &Local) -> Offset {
        let stored = self.stored_offset(local);
        self.limit.map_or(stored, |limit| limit.min(stored))
    }

    /// Which replies may leave.
    pub fn gate(&self, local: &Local) -> Gate {
        let Commit { generation, same_log_since, moved_at, .. } = *self;
        let former = self.succession.former;
        let open = Gate { generation, same_log_since, moved_at, former, ..Gate::OPEN };
        let committed = (self.offset >= self.base).then_some(self.offset);
        let longest_hold = local.config.longest_hold();
        match (&self.duty.role, &self.reign) {
            // nodes.conf may still promise a level. That no longer concerns any client.
            (SyncRole::Off, _) => match local.file {
                Some(file) if local.config.syncs_always => {
                    Gate { offset: Some(file.durable), ..open }
                }
                Some(file) if local.takes_writes => Gate { offset: Some(file.written), ..open },
                _ => open,
            },
            (SyncRole::Following(_), _) => Gate { offset: committed, longest_hold, ..open },
            (_, Some(reign)) if reign.serves(local.now) => {
                let longest_hold = longest_hold + self.succession.extra_hold(local.now);
                Gate { offset: committed, lease: reign.lease(), longest_hold, ..open }
            }
            (SyncRole::Waiting, _) => Gate { offset: None, longest_hold: 0, ..open },
            _ => Gate { offset: None, longest_hold, ..open },
        }
    }

    /// Whether replies wait until the file is written, and not for its sync.
    pub fn awaits_file(&self, local: &Local) -> bool {
        match self.duty.role {
            SyncRole::Off => {
                local.file.is_some() && local.takes_writes && !local.config.syncs_always
            }
            _ => self.level() == Stored::Written,
        }
    }

    /// Fails the replies that wait for a file which has failed. Its gate opens, so reads go on.
    fn look_at_file(&mut self, local: &Local) {
        let is_off = self.duty.role == SyncRole::Off;
        let awaits_file = is_off && self.awaits_file(local);
        let has_awaited = std::mem::replace(&mut self.awaited_file, awaits_file);
        if has_awaited && is_off && !local.takes_writes && local.has_disk_error {
            self.generation += 1;
        }
    }

    /// Whether a write is committed once it is in the log. Writers call [`Commit::look`] then.
    pub fn awaits_nobody(&self) -> bool {
        self.level() == Stored::Memory && self.reign.as_ref().is_some_and(Reign::counts_nobody)
    }

    /// Why this primary runs no writes.
    pub fn obstacle(&self, local: &Local) -> Option<Obstacle> {
        self.reign.as_ref()?.obstacle(&self.in_force(local), self.moved_at)
    }

    /// A thread that accepts connections is in a long command.
    pub fn note_long_command(&mut self, now: Millis) {
        self.reign.iter_mut().for_each(|reign| reign.note_busy(None, now));
    }

    // ---- the primary's side of a link

    /// A replica has acknowledged over a link. Later links have higher numbers.
    pub fn acknowledged(&mut self, link: u64, node: NodeId, ack: Acknowledgement, local: &Local) {
        // A copy of a replica's files has its incarnation, but cannot be elected in its place.
        let known = self.duty.peers.iter().find(|peer| peer.node == node).and_then(|it| it.run);
        if known.is_some() && known != ack.run {
            return;
        }
        if let Some(reign) = &mut self.reign {
            let is_eligible = ack.is_eligible && self.duty.dismissed != Some(node);
            reign.acknowledged_by(link, node, Acknowledgement { is_eligible, ..ack }, local);
        }
        self.validate();
    }

    /// The replica of a link has said that it is busy ([`Commit::is_busy`]).
    pub fn note_busy(&mut self, link: u64, now: Millis) {
        self.reign.iter_mut().for_each(|reign| reign.note_busy(Some(link), now));
    }

    /// A replica's link has ended.
    pub fn lost(&mut self, link: u64, now: Millis) {
        self.reign.iter_mut().for_each(|reign| reign.lost(link, now));
        self.validate();
    }

    /// A replica needs a full resync. It refuses that as long as it is in the set.
    pub fn needs_resync(&mut self, node: NodeId, now: Millis) {
        if self.duty.role == SyncRole::Starting && self.early_resyncs.len() < DataCopy::MOST {
            self.early_resyncs.push(node);
        }
        self.reign.iter_mut().for_each(|reign| reign.dismiss(node, now));
        self.validate();
    }

    /// Whether a replica wants a notice of each commit.
    pub fn has_readers(&self) -> bool {
        self.reign.as_ref().is_some_and(Reign::has_readers)
    }

    /// The notice that is due on a link, if any.
    pub fn notice(&mut self, link: u64, now: Millis) -> Option<Notice> {
        let committed = if self.offset >= self.base { self.offset } else { Offset(0) };
        let is_moving = now.since(self.moved_at) < 2 * MOVED_EVERY;
        self.reign.as_mut()?.notice(link, Notice { committed, stamp: now, is_moving })
    }

    // ---- the replica's side

    /// A notice has come from this primary, behind the stream up to `end`.
    pub fn noticed(&mut self, notice: Notice, primary: NodeId, now: Millis, end: Offset) {
        self.granted.renew(primary, now);
        if self.reign.is_none() {
            self.offset = self.offset.max(notice.committed.min(end));
            self.note_moving(notice.is_moving, now);
        }
    }

    /// Whether this replica must tell its primary that it is busy. To be called every
    /// [`Commit::BUSY_EVERY`] milliseconds, also during a long command.
    pub fn is_busy(&mut self, usage: Usage, local: &Local) -> bool {
        let promised = self.stored_offset(local).0;
        // The stream also waits for a file that is far behind, although no commit does.
        let written = local.file.filter(|_| self.level() == Stored::Memory).map(|it| it.written.0);
        let stored = promised + written.unwrap_or(0);
        let unstored = local.end.0.saturating_sub(written.unwrap_or(promised));
        let is_busy = matches!(self.duty.role, SyncRole::Following(_))
            && self.effort.is_busy(local.now, usage, stored, unstored);
        self.note_moving(is_busy, local.now);
        self.busy_at = is_busy.then_some(local.now).or(self.busy_at);
        is_busy
    }

    fn note_moving(&mut self, is_moving: bool, now: Millis) {
        if is_moving && now.since(self.moved_at) >= MOVED_EVERY {
            self.moved_at = now;
        }
    }

    /// A reply waits on this replica. True if its primary must be told so.
    pub fn note_readers(&mut self, now: Millis) -> bool {
        let before = self.readers_at.replace(now);
        matches!(self.duty.role, SyncRole::Following(_))
            && before.is_none_or(|at| now.since(at) > READERS_STAY)
    }

    /// This replica's acknowledgement to a primary; `None` unless that leads a shard with durable
    /// writes. The link adds the stamp.
    pub fn acknowledgement(&self, primary: NodeId, local: &Local) -> Option<Acknowledgement> {
        let (config, is_leader) = (&local.config, self.duty.role == SyncRole::Following(primary));
        Some(Acknowledgement {
            incarnation: self.duty.incarnation.filter(|_| is_leader)?,
            offset: self.own_offset(local),
            stamp: None,
            run: Some(self.duty.run),
            is_eligible: config.is_eligible && !(config.syncs_always && local.file.is_none()),
            has_readers: self.readers_at.is_some_and(|at| local.now.since(at) <= READERS_STAY),
        })
    }
}
