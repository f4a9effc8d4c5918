//! One migration, as one of its two nodes knows it.

use crate::ClientInfo;
use parking_lot::Mutex;
use std::fmt::Write;
use std::sync::Arc;
use tessera_cluster::RoutingView;
use tessera_slot::{Millis, NodeId, Slot, SlotRange, SlotSet};

/// The message of an import whose slots went to another node after the claim.
const UNCONFIRMED: &str = "The claim to the slots was not confirmed. See CLUSTER NODES";

/// The part that a node plays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// It gives the slots away.
    Export,
    /// This node receives the slots.
    Import,
}

impl Operation {
    /// The word of CLUSTER GETSLOTMIGRATIONS.
    pub fn word(self) -> &'static str {
        match self {
            Operation::Export => "EXPORT",
            Operation::Import => "IMPORT",
        }
    }
}

/// How far a migration is. The first ones are the source's, the next ones the target's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The connection comes about.
    Connecting,
    /// Other snapshots come first.
    WaitingToSnapshot,
    /// The data is being sent.
    Snapshotting,
    /// The writes made in the meantime are being sent.
    Replicating,
    /// The target wants the slots as soon as it has nearly everything.
    WaitingToPause,
    /// Writes are held back.
    Paused,
    /// The target may claim the slots.
    Granted,
    /// The source has not begun.
    WaitingForAck,
    /// The data is coming.
    ReceivingSnapshot,
    /// The source still takes writes.
    WaitingForPaused,
    /// The source is asked for the slots.
    Requested,
    /// This node has claimed the slots, and waits for a majority.
    Claimed,
    /// It has failed, and what came is being deleted.
    CleaningUp,
    /// This node's primary is the target.
    OnPrimary,
    /// The slots have moved.
    Success,
    /// The migration failed: the slots have not moved.
    Failed,
    /// Somebody has ended it.
    Cancelled,
}

impl Phase {
    /// The word of CLUSTER GETSLOTMIGRATIONS.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Connecting => "connecting",
            Phase::WaitingToSnapshot => "waiting-to-snapshot",
            Phase::Snapshotting => "snapshotting",
            Phase::Replicating => "replicating",
            Phase::WaitingToPause => "waiting-to-pause",
            Phase::Paused => "failover-paused",
            Phase::Granted => "failover-granted",
            Phase::WaitingForAck => "waiting-for-ack",
            Phase::ReceivingSnapshot => "receiving-snapshot",
            Phase::WaitingForPaused => "waiting-for-paused",
            Phase::Requested => "failover-requested",
            Phase::Claimed => "waiting-for-majority",
            Phase::CleaningUp => "cleaning-up",
            Phase::OnPrimary => "occurring-on-primary",
            Phase::Success => "success",
            Phase::Failed => "failed",
            Phase::Cancelled => "cancelled",
        }
    }

    /// Whether it has come to its end.
    pub fn is_over(self) -> bool {
        matches!(self, Phase::Success | Phase::Failed | Phase::Cancelled)
    }

    /// Whether it can still fail or be canceled. After the claim only the cluster decides.
    pub(super) fn is_active(self) -> bool {
        !self.is_over() && self != Phase::Claimed
    }
}

/// The state of a migration. Times are Unix ms.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// How far it is.
    pub phase: Phase,
    /// Why it has ended; empty if there is nothing to say.
    pub message: String,
    /// When the phase began.
    pub updated: Millis,
    /// When the other side was last heard.
    pub acknowledged: Millis,
    /// Bytes of writes that the target still lacks.
    pub remaining: u64,
    /// Bytes that the source has sent: the snapshot and later writes.
    pub sent: u64,
    /// Keys that the source has sent, and keys in the slots when it began.
    pub keys: (u64, u64),
    /// How long writes were held back at the end, in milliseconds.
    pub paused: u64,
    /// A view of the cluster has shown the claim. Older views may arrive after it was made.
    was_provisional: bool,
    /// Somebody has canceled an export, for this reason. The slots may move all the same.
    cancelled: Option<&'static str>,
}

/// A migration of slots.
#[derive(Debug)]
pub struct SlotMigration {
    /// Its name, which both sides use.
    pub name: NodeId,
    /// This node's part.
    pub operation: Operation,
    /// The slots.
    pub slots: SlotSet,
    /// The node that gives them away.
    pub source: NodeId,
    /// The node that gets them.
    pub target: NodeId,
    /// When it began, Unix ms.
    pub created: Millis,
    /// The connection that brings the data to this node.
    pub(super) client: Option<Arc<ClientInfo>>,
    /// This node was asked to get the slots, and shows that task in its place.
    pub(super) is_of_task: bool,
    /// Autopilot has ordered this export.
    pub(crate) is_planned: bool,
    /// The login at the target, if the order has given one in place of `primaryauth`.
    pub login: Option<Login>,
    /// How many replicas the target had when the import began.
    pub replicas: usize,
    /// The target's wait for its replicas, from the end of the snapshot on. A leaf.
    pub catch_up: Mutex<Option<super::CatchUp>>,
    /// A leaf, but for [`SlotMigration::claim`].
    status: Mutex<Status>,
}

/// A user's name and password.
pub struct Login(pub [Vec<u8>; 2]);

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Login(..)")
    }
}

impl SlotMigration {
    /// A migration that begins now, from the first to the second node.
    pub fn new(
        name: NodeId,
        operation: Operation,
        slots: SlotSet,
        (source, target): (NodeId, NodeId),
        now: Millis,
    ) -> SlotMigration {
        let phase = match operation {
            Operation::Export => Phase::Connecting,
            Operation::Import => Phase::WaitingForAck,
        };
        let status = Status {
            phase,
            message: String::new(),
            updated: now,
            acknowledged: now,
            remaining: 0,
            sent: 0,
            keys: (0, 0),
            paused: 0,
            was_provisional: false,
            cancelled: None,
        };
        SlotMigration {
            name,
            operation,
            slots,
            source,
            target,
            created: now,
            client: None,
            is_of_task: false,
            is_planned: false,
            login: None,
            replicas: 0,
            catch_up: Mutex::default(),
            status: Mutex::new(status),
        }
    }

    /// The current state.
    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// How far it is.
    pub fn phase(&self) -> Phase {
        self.status.lock().phase
    }

    /// Whether this node receives the data itself, and not its primary.
    pub(super) fn is_driven_here(&self) -> bool {
        self.client.is_some() && self.phase() != Phase::OnPrimary
    }

    /// Whether it brings keys to this node, and no view of the cluster has shown its claim yet.
    pub(super) fn brings_keys(&self) -> bool {
        let status = self.status.lock();
        let is_own = self.operation == Operation::Import && status.phase != Phase::OnPrimary;
        is_own && !status.phase.is_over() && !status.was_provisional
    }

    /// Goes on to another phase. False: it was over, or the slots were claimed.
    pub fn enter(&self, phase: Phase, now: Millis) -> bool {
        self.enter_with(phase, "", now)
    }

    /// As [`SlotMigration::enter`], with a reason. The first reason stays.
    pub fn enter_with(&self, phase: Phase, why: &str, now: Millis) -> bool {
        let mut status = self.status.lock();
        if !status.phase.is_active() {
            return false;
        }
        status.phase = phase;
        status.updated = now;
        if status.message.is_empty() {
            let why = status.cancelled.filter(|_| phase == Phase::Cancelled).unwrap_or(why);
            why.clone_into(&mut status.message);
        }
        true
    }

    /// Cancels an export. During the cutover the target may claim the slots all the same. Then the
    /// export stays in its phase until the source knows who has them.
    pub fn cancel_export(&self, why: &'static str, now: Millis) {
        let mut status = self.status.lock();
        if !status.phase.is_active() {
            return;
        }
        status.cancelled = Some(why);
        if !matches!(status.phase, Phase::Paused | Phase::Granted) {
            (status.phase, status.updated) = (Phase::Cancelled, now);
            why.clone_into(&mut status.message);
        }
    }

    /// Whether somebody has canceled this export.
    pub fn is_cancelled(&self) -> bool {
        self.status.lock().cancelled.is_some()
    }

    /// The source lets this node have the slots: claims them, if the migration is still under way.
    /// It cannot fail in between, which would delete the keys of slots that are this node's. So the
    /// cluster core is locked while the status is.
    /// `is_shown`: the routing view lists the slots here already. False: the migration is over.
    pub(super) fn claim<E>(
        &self,
        now: Millis,
        is_shown: bool,
        take: impl FnOnce() -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut status = self.status.lock();
        if status.phase != Phase::Requested {
            return Ok(false);
        }
        take()?;
        status.was_provisional = is_shown;
        (status.phase, status.updated) = (Phase::Claimed, now);
        Ok(true)
    }

    /// Ends the migration if this view shows what became of its claim.
    pub(super) fn settle(&self, view: &RoutingView, now: Millis) {
        let mut status = self.status.lock();
        if status.phase != Phase::Claimed {
            return;
        }
        let is_mine = |slot| view.is_of_my_shard(slot);
        if self.slots.iter().any(|slot| is_mine(slot) && view.provisional.contains(slot)) {
            status.was_provisional = true;
        } else if self.slots.iter().all(is_mine) {
            (status.phase, status.updated) = (Phase::Success, now);
        } else if status.was_provisional {
            (status.phase, status.updated) = (Phase::Failed, now);
            UNCONFIRMED.clone_into(&mut status.message);
        }
    }

    /// The other side was heard.
    pub fn acknowledge(&self, now: Millis) {
        self.status.lock().acknowledged = now;
    }

    /// The target still lacks so many bytes of writes.
    pub fn set_remaining(&self, bytes: u64) {
        self.status.lock().remaining = bytes;
    }

    /// Notes the bytes that the source has sent so far.
    pub fn set_sent(&self, bytes: u64) {
        self.status.lock().sent = bytes;
    }

    /// The source has sent so many keys, of so many.
    pub fn set_keys(&self, sent: u64, all: u64) {
        self.status.lock().keys = (sent, all);
    }

    /// Writes were held back for so many milliseconds.
    pub fn set_paused(&self, millis: u64) {
        self.status.lock().paused = millis;
    }

    /// The slots, as CLUSTER GETSLOTMIGRATIONS shows them: `0-5 7-7`.
    pub fn ranges(&self) -> String {
        ranges(&self.slots)
    }

    /// Appends the command by which the source announces the slots to the target.
    pub fn establish(&self, out: &mut Vec<u8>) {
        let ranges = self.slots.ranges().flat_map(|range| [range.start, range.end]);
        let (source, name) = (self.source.to_string(), self.name.to_string());
        let head = ["CLUSTER", "SYNCSLOTS", "ESTABLISH", "SOURCE", &source, "NAME", &name];
        let mut words: Vec<String> = head.map(str::to_owned).into();
        words.push("SLOTSRANGE".to_owned());
        words.extend(ranges.map(|slot| slot.to_string()));
        tessera_log::encode_command(out, &words);
    }

    /// The migration for a replica, with the data of a full synchronization.
    pub(super) fn write_to(&self, field: &mut String) {
        write!(field, "{} {} {} {};", self.name, self.source, self.target, self.ranges())
            .expect("writing to a string does not fail");
    }

    /// Reads what [`SlotMigration::write_to`] has written, without the semicolon.
    pub(super) fn read_from(field: &str, now: Millis) -> Option<SlotMigration> {
        let mut words = field.split(' ');
        let mut node = || words.next()?.parse::<NodeId>().ok();
        let (name, source, target) = (node()?, node()?, node()?);
        let mut slots = SlotSet::EMPTY;
        for range in words {
            let (start, end) = range.split_once('-')?;
            let slot = |text: &str| text.parse().ok().and_then(Slot::new);
            let range = SlotRange { start: slot(start)?, end: slot(end)? };
            range.slots().for_each(|slot| {
                slots.insert(slot);
            });
        }
        Some(SlotMigration::new(name, Operation::Import, slots, (source, target), now))
    }
}

/// The ranges of a set of slots.
pub(super) fn ranges(slots: &SlotSet) -> String {
    let range = |range: SlotRange| format!("{}-{}", range.start, range.end);
    slots.ranges().map(range).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_survives_as_a_field_and_what_is_malformed_does_not() {
        let node = |byte| NodeId([byte; 20]);
        let slots = [0, 1, 2, 9].map(Slot::from_low_bits);
        let slots = SlotSet::from_iter(slots);
        let nodes = (node(2), node(3));
        let job = SlotMigration::new(node(1), Operation::Import, slots.clone(), nodes, Millis(1));
        assert_eq!(job.ranges(), "0-2 9-9");
        let mut field = String::new();
        job.write_to(&mut field);
        let field = field.strip_suffix(';').expect("it ends so");
        let read = SlotMigration::read_from(field, Millis(2)).expect("it can be read");
        assert_eq!((read.name, read.source, read.target), (node(1), node(2), node(3)));
        assert_eq!(read.slots, slots);
        for broken in ["", "x", &field[1..], &format!("{field} 5"), &format!("{field} 5-16384")] {
            assert!(SlotMigration::read_from(broken, Millis(2)).is_none(), "{broken}");
        }
    }

    #[test]
    fn an_export_that_is_cancelled_during_its_cutover_shows_how_it_has_ended() {
        let (name, nodes) = (NodeId([3; 20]), (NodeId([1; 20]), NodeId([2; 20])));
        for (cancelled_in, end, shown) in [
            (Phase::Replicating, Phase::Failed, (Phase::Cancelled, "enough")),
            (Phase::Paused, Phase::Cancelled, (Phase::Cancelled, "enough")),
            (Phase::Paused, Phase::Success, (Phase::Success, "")),
            (Phase::Granted, Phase::Success, (Phase::Success, "")),
        ] {
            let job = SlotMigration::new(name, Operation::Export, SlotSet::FULL, nodes, Millis(1));
            job.enter(cancelled_in, Millis(2));
            job.cancel_export("enough", Millis(3));
            assert!(job.is_cancelled());
            job.enter(end, Millis(4));
            let status = job.status();
            assert_eq!((status.phase, status.message.as_str()), shown, "{cancelled_in:?}");
        }
    }

    #[test]
    fn what_is_over_stays_so_with_its_first_reason() {
        let nodes = (NodeId([1; 20]), NodeId([2; 20]));
        let name = NodeId([3; 20]);
        let job = SlotMigration::new(name, Operation::Export, SlotSet::FULL, nodes, Millis(1));
        assert!(job.enter_with(Phase::CleaningUp, "first", Millis(2)));
        assert!(job.enter_with(Phase::Failed, "second", Millis(3)));
        assert!(!job.enter(Phase::Success, Millis(4)));
        let status = job.status();
        assert_eq!((status.phase, status.updated), (Phase::Failed, Millis(3)));
        assert_eq!(status.message, "first");
    }
}
