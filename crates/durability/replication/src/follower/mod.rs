//! A replica's decisions about its data while it follows one primary.
//!
//! [`Follower`] owns the [`ReplicaLink`]. It decides when a full resync may replace the data, what
//! is left after one that fails, and when the stream may be applied and acknowledged.
//!
//! ```text
//!       BeginFullSync           Release             ReplaceData            Replaced
//! Idle ──────────────► Granted ─────────► Releasing ───────────► Replacing ─────────► Ended
//!   ▲                     └── Failed ─────────┴── or KeepData ───────┴── DropData ──────┤
//!   └───────────────────────────────────── LoadEnded ───────────────────────────────────┘
//! ```
//!
//! The driver sends `Release` when it needs the room: before it loads the payload, or after it has
//! loaded that beside the old data. Not here: how a payload is stored and parsed.

mod data;
#[cfg(test)]
mod tests;

pub use data::ReplicaData;

use crate::{Acknowledgement, LinkConfig, LinkEffect, LinkEvent, LinkPhase, Position, ReplicaLink};
use tessera_slot::{Millis, Offset};

/// How long the primary may take to remove this replica from the in-sync set, and then the disk to
/// save that, in milliseconds.
const RELEASE_TIMEOUT: u64 = 1000;

/// The events of a follower.
#[derive(Clone, Copy, Debug)]
pub enum FollowEvent<'a> {
    /// [`LinkEvent::Tick`].
    Tick,
    /// [`LinkEvent::Busy`].
    Busy,
    /// [`LinkEvent::Connected`].
    Connected,
    /// [`LinkEvent::Closed`]. A full resync goes on until the driver reports its end.
    Closed,
    /// [`LinkEvent::Received`].
    Received(&'a [u8]),
    /// A replica of this replica wants to know how far everybody is.
    AckRequested,
    /// The stream was applied. [`FollowEvent::Stored`] is to follow.
    Applied {
        /// The end of what was applied.
        offset: Offset,
        /// The stamp of its last notice, which [`crate::Commit::noticed`] has taken.
        stamp: Option<Millis>,
        /// It had a REPLCONF GETACK.
        ack_requested: bool,
        /// It had a CLUSTER command.
        concerns_cluster: bool,
    },
    /// How far the log is stored.
    Stored {
        /// The offset up to which the append-only file is on disk, if there is one.
        fsynced: Option<Offset>,
        /// The result of [`crate::Commit::acknowledgement`].
        sync: Option<Acknowledgement>,
        /// As in [`CoreState`].
        is_saving: bool,
    },
    /// The payload needs the place of the old data. Repeat it while [`Follower::is_releasing`].
    Release,
    /// The reply to [`FollowEffect::AskCore`].
    Core(CoreState),
    /// The payload's data and log are in place.
    Replaced,
    /// The payload cannot be received or loaded.
    Failed,
    /// Clients are served again after `Replaced`, `Failed` or [`FollowEffect::KeepData`].
    LoadEnded,
}

/// The cluster core, as far as a full resync depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoreState {
    /// It has just given up this node's copy, and stands for no election from now on.
    pub has_given_up: bool,
    /// It has not been elected.
    pub is_replica: bool,
    /// The shard has durable writes, and the core has effects that are not carried out yet.
    pub is_saving: bool,
}

impl CoreState {
    /// The state of a node outside a cluster.
    pub const ABSENT: CoreState =
        CoreState { has_given_up: true, is_replica: true, is_saving: false };
}

/// The requests to the driver, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowEffect {
    /// An effect of the link.
    Link(LinkEffect),
    /// Report [`FollowEvent::Core`].
    AskCore {
        /// First ask the core to give up this node's copy.
        gives_up: bool,
    },
    /// Replace the data by the payload's, and the log by one that begins here.
    ReplaceData(Position),
    /// The old data must stay: this node was elected, or may have the last in-sync copy.
    KeepData,
    /// Drop what has been loaded, and begin a log under a new name.
    DropData,
}

/// The progress of a full resync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Resync {
    Idle,
    /// The payload is on its way, and the old data is untouched.
    Granted(Position),
    Releasing(Releasing),
    /// The old data is gone, or about to be.
    Replacing,
    /// The link learns of the outcome once clients are served again.
    Ended {
        is_loaded: bool,
    },
}

/// A full resync that waits until the cluster core lets the old data go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Releasing {
    grant: Position,
    until: Millis,
    /// The core has given up the copy, and is saving that.
    is_given_up: bool,
    /// Otherwise the data is complete again if it is never replaced.
    was_incomplete: bool,
}

/// The state machine of a replica that follows one primary.
#[derive(Debug)]
pub struct Follower {
    link: ReplicaLink,
    resync: Resync,
    /// A CLUSTER command of the primary has run, and nodes.conf may still lack it.
    awaits_core: bool,
    /// Room for the link's effects.
    link_effects: Vec<LinkEffect>,
}

impl Follower {
    /// A follower that connects at its first tick. `position` is [`ReplicaData::position`].
    pub fn new(config: LinkConfig, position: Option<Position>, now: Millis) -> Follower {
        let link = ReplicaLink::new(config, position, now);
        Follower { link, resync: Resync::Idle, awaits_core: false, link_effects: Vec::new() }
    }

    /// The link, for its status and its deadline.
    pub fn link(&self) -> &ReplicaLink {
        &self.link
    }

    /// [`ReplicaLink::config_mut`].
    pub fn config_mut(&mut self) -> &mut LinkConfig {
        self.link.config_mut()
    }

    /// [`ReplicaLink::forget_position`].
    pub fn forget_position(&mut self) {
        self.link.forget_position();
    }

    /// Whether the link is up and the data complete.
    pub fn is_up(&self, now: Millis) -> bool {
        self.may_apply() && self.link.status(now).phase == LinkPhase::Connected
    }

    /// Whether the stream may be applied. It can arrive before its payload is loaded.
    pub fn may_apply(&self) -> bool {
        self.resync == Resync::Idle
    }

    /// The position of a full resync that has begun, until [`FollowEvent::Release`].
    pub fn grant(&self) -> Option<Position> {
        if let Resync::Granted(grant) = self.resync { Some(grant) } else { None }
    }

    /// Whether a full resync waits for the cluster core.
    pub fn is_releasing(&self) -> bool {
        matches!(self.resync, Resync::Releasing(_))
    }

    /// Whether the data counts as incomplete only because the core has yet to give it up.
    pub fn keeps_copy(&self) -> bool {
        matches!(self.resync, Resync::Releasing(it) if !it.is_given_up && !it.was_incomplete)
    }

    /// Whether a payload is being loaded in place of the old data.
    pub fn is_loading(&self) -> bool {
        self.resync == Resync::Replacing
    }

    /// Whether acknowledgements wait for the cluster core. [`FollowEvent::Stored`] is due soon.
    pub fn awaits_core(&self) -> bool {
        self.awaits_core
    }

    /// Records in `data` that the link is up, if it is. Only the current primary's follower may.
    pub fn note_link(&self, now: Millis, data: &mut ReplicaData) {
        if self.is_up(now) {
            data.last_io = Some(self.link.last_io());
            data.is_of_other_shard = false;
        }
    }

    /// Takes an event and appends what is to be done to `effects`.
    pub fn handle(
        &mut self,
        now: Millis,
        event: FollowEvent<'_>,
        data: &mut ReplicaData,
        effects: &mut Vec<FollowEffect>,
    ) {
        match event {
            FollowEvent::Tick => self.tell_link(now, LinkEvent::Tick, effects),
            FollowEvent::Busy => self.tell_link(now, LinkEvent::Busy, effects),
            FollowEvent::Connected => self.tell_link(now, LinkEvent::Connected, effects),
            FollowEvent::Closed => self.tell_link(now, LinkEvent::Closed, effects),
            FollowEvent::Received(bytes) => {
                self.tell_link(now, LinkEvent::Received(bytes), effects);
            }
            FollowEvent::AckRequested => self.tell_link(now, LinkEvent::AckRequested, effects),
            FollowEvent::Applied { offset, stamp, ack_requested, concerns_cluster } => {
                debug_assert!(self.may_apply(), "the stream is applied during a full resync");
                self.awaits_core |= concerns_cluster;
                self.tell_link(now, LinkEvent::Applied { offset, stamp }, effects);
                if ack_requested {
                    self.tell_link(now, LinkEvent::AckRequested, effects);
                }
            }
            FollowEvent::Stored { fsynced, sync, is_saving } => {
                // A restart would forget a CLUSTER command that the primary has committed.
                self.awaits_core &= is_saving;
                if !self.awaits_core {
                    self.tell_link(now, LinkEvent::Stored { fsynced, sync }, effects);
                }
            }
            FollowEvent::Release => self.on_release(now, data, effects),
            FollowEvent::Core(core) => self.on_core(now, core, data, effects),
            FollowEvent::Replaced => {
                debug_assert!(self.is_loading(), "data is replaced without the core's consent");
                (data.is_incomplete, data.halted) = (false, None);
                self.resync = Resync::Ended { is_loaded: true };
            }
            FollowEvent::Failed => self.on_failed(data, effects),
            FollowEvent::LoadEnded => self.on_load_ended(now, effects),
        }
        self.validate(data);
    }

    /// Asserts the invariants in debug builds.
    fn validate(&self, data: &ReplicaData) {
        if self.is_releasing() || self.is_loading() {
            debug_assert!(data.is_incomplete, "a replica could be elected without its data");
        }
        if self.resync != Resync::Idle {
            debug_assert_eq!(self.link.position(), None, "a link could resume on other data");
        }
    }

    fn tell_link(&mut self, now: Millis, event: LinkEvent<'_>, effects: &mut Vec<FollowEffect>) {
        self.link.handle(now, event, &mut self.link_effects);
        for effect in self.link_effects.drain(..) {
            if let LinkEffect::BeginFullSync { id, offset, .. } = effect {
                debug_assert_eq!(self.resync, Resync::Idle, "two full resyncs overlap");
                self.resync = Resync::Granted(Position { id, offset });
            }
            effects.push(FollowEffect::Link(effect));
        }
    }

    fn on_release(&mut self, now: Millis, data: &mut ReplicaData, effects: &mut Vec<FollowEffect>) {
        if let Resync::Granted(grant) = self.resync {
            // This comes first, so that no report contradicts the core once that has agreed.
            let was_incomplete = std::mem::replace(&mut data.is_incomplete, true);
            let until = now.plus(RELEASE_TIMEOUT);
            self.resync =
                Resync::Releasing(Releasing { grant, until, is_given_up: false, was_incomplete });
        }
        if let Resync::Releasing(releasing) = self.resync {
            effects.push(FollowEffect::AskCore { gives_up: !releasing.is_given_up });
        }
    }

    fn on_core(
        &mut self,
        now: Millis,
        core: CoreState,
        data: &mut ReplicaData,
        effects: &mut Vec<FollowEffect>,
    ) {
        let Resync::Releasing(releasing) = &mut self.resync else { return };
        if core.has_given_up && !releasing.is_given_up {
            releasing.is_given_up = true;
            releasing.until = now.plus(RELEASE_TIMEOUT);
        }
        // nodes.conf must not vouch for files that are about to be replaced.
        if releasing.is_given_up && !core.is_saving {
            effects.push(FollowEffect::ReplaceData(releasing.grant));
            self.resync = Resync::Replacing;
        } else if now >= releasing.until || !core.is_replica {
            self.on_failed(data, effects);
            effects.push(FollowEffect::KeepData);
        }
    }

    fn on_failed(&mut self, data: &mut ReplicaData, effects: &mut Vec<FollowEffect>) {
        match self.resync {
            Resync::Idle | Resync::Ended { .. } => return,
            Resync::Granted(_) => {}
            Resync::Releasing(releasing) => data.is_incomplete = releasing.was_incomplete,
            Resync::Replacing => effects.push(FollowEffect::DropData),
        }
        self.resync = Resync::Ended { is_loaded: false };
    }

    fn on_load_ended(&mut self, now: Millis, effects: &mut Vec<FollowEffect>) {
        if let Resync::Ended { is_loaded } = self.resync {
            self.resync = Resync::Idle;
            let event = if is_loaded { LinkEvent::Loaded } else { LinkEvent::LoadFailed };
            self.tell_link(now, event, effects);
        }
    }
}
