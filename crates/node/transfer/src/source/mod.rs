//! The source's side: what it says to the target, when it holds writes back, and when it lets them
//! go on.
//!
//! [`SlotSource`] only decides. The export (`export/`) tells it what happens, and carries out its
//! orders.
//!
//! ```text
//! sending ─► replicating ─► draining ─► paused ─► released ─► acquired or declined
//!    snapshot sent   little left   all sent   wanted
//! ```
//!
//! Before it holds writes back, the source waits until a majority of the voters answers its pings.
//! A majority that is cut off may have elected the source's replica already.
//!
//! Before the release, whatever goes wrong ends the migration, and writes go on here. After it the
//! target's shard decides (`release.rs`). Mixed clusters have another cutover (`by_epoch.rs`).

mod by_epoch;
mod release;
mod word;

use by_epoch::Question;
use release::Released;
use tessera_cluster::{Release, ReleaseProgress, RoutingView, ViewRole};
use tessera_engine::{Phase, SILENT, SlotMigration};
use tessera_slot::Millis;
pub use word::TargetWord;

/// How often the target is told that this node is alive, milliseconds.
const SAY_EVERY: u64 = 1000;
/// The same while writes wait for the target's claim. Its reply tells if the claim was beaten.
const ASK_TARGET_EVERY: u64 = 50;
/// The target runs what it gets without delay if it replies within this time, milliseconds.
const PROMPT: u64 = 5;
/// How long a target that replies later is waited for, milliseconds. Valkey replies once a second,
/// whatever it has run.
const LATE_REPLY_TIMEOUT: u64 = 1000;
/// How often the voters are pinged before the pause, in milliseconds.
const ASK_VOTERS_EVERY: u64 = 100;
/// How long a voter's reply counts, in milliseconds.
const REPLY_LASTS: u64 = 2 * ASK_VOTERS_EVERY;
/// The message of a migration whose target has not claimed the slots in time.
const UNPAUSED: &str = "Unpaused before migration completed";
/// The message of a migration whose slots another node has got.
const LOST: &str = "Slots are no longer owned by myself";
/// The message of a migration whose source is cut off.
const NO_MAJORITY: &str = "Unable to reach the majority of the primaries";
/// The message of a migration whose slots have returned after the cutover began.
const GIVEN_BACK: &str = "The target has given the slots back";
/// The message of a migration whose outcome the source does not know.
const UNCONFIRMED: &str =
    "The target has claimed the slots, but was not heard to have a majority. See CLUSTER NODES";

/// The owner of a migration's slots, as its source sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Holder {
    /// All of them are this node's.
    Here,
    /// Their handover is not decided, or their latest claim waits for a majority.
    Provisional,
    /// The target has them, or whoever has replaced it.
    There,
    /// Another node of this shard has replaced this one.
    Successor,
}

impl Holder {
    /// The owner of a migration's slots, by the current routing.
    pub(super) fn of(migration: &SlotMigration, view: &RoutingView) -> Holder {
        let lost = migration.slots.iter().find(|&slot| !view.is_surely_mine(slot));
        let Some(lost) = lost else { return Holder::Here };
        let owner = view.owner(lost).map(|owner| owner.id);
        let is_replica = matches!(view.myself().role, ViewRole::Replica(_));
        // A node that has given its last slot away may follow the target.
        match is_replica && view.my_primary() == owner && owner != Some(migration.target) {
            true => Holder::Successor,
            false if view.provisional.contains(lost) => Holder::Provisional,
            false if view.undecided.contains(lost) => Holder::Provisional,
            false => Holder::There,
        }
    }
}

/// The current state that a source bases its decisions on.
#[derive(Clone, Copy, Debug)]
pub(super) struct SourceView {
    /// By the monotonic clock.
    pub(super) now: Millis,
    /// The owner of the slots.
    pub(super) holder: Holder,
    /// This shard has committed every write that preceded the hold.
    pub(super) is_committed: bool,
    /// How far the release is. It is not needed while [`SlotSource::is_sending`].
    pub(super) release: Option<ReleaseProgress>,
    /// Somebody has ended the migration.
    pub(super) is_cancelled: bool,
    /// Bytes of writes that the target still lacks.
    pub(super) lag: u64,
    /// Writes may be held back: no test forbids it.
    pub(super) may_pause: bool,
    /// When the target has last answered over the cluster bus, by the monotonic clock.
    pub(super) replied: Option<Millis>,
    /// Since when a majority of the voters has answered pings, by the monotonic clock. It is needed
    /// only while [`SlotSource::is_asking_voters`].
    pub(super) majority_replied: Option<Millis>,
    /// `repl-timeout`, in milliseconds.
    pub(super) silence: u64,
    /// Bytes that the target may lack when writes are held back.
    pub(super) may_lack: u64,
    /// How long writes may be held back (`cluster-manual-failover-timeout`), in milliseconds.
    pub(super) longest_hold: u64,
    /// `cluster-node-timeout`, in milliseconds.
    pub(super) node_timeout: u64,
}

/// An input to the source's state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SourceEvent {
    /// Time has passed.
    Tick,
    /// The target has said something.
    Heard(TargetWord),
    /// The connection has ended, or nothing can be sent any more, for this reason.
    Failed(String),
    /// The snapshot was sent, all of it.
    SnapshotSent,
    /// After [`SourceOrder::Hold`]: everything was sent that was written before.
    Drained,
    /// The reply to [`SourceOrder::Release`].
    Release(Release),
    /// After [`SourceOrder::Reclaim`]: this node has claimed its slots again.
    Reclaimed,
}

/// An effect that a source requests. Effects are carried out in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SourceOrder {
    /// Send `CLUSTER SYNCSLOTS` with these words, after all that was to be sent before.
    Say(&'static str),
    /// Show how far the migration is.
    Enter(Phase),
    /// Hold writes to the slots back, wait for those that are under way, and send what was written
    /// until then. Writes go on with [`SourceOrder::End`].
    Hold,
    /// Ask the cluster core to release the slots.
    Release,
    /// Tell the cluster core that the target may claim the slots by a config epoch.
    Grant,
    /// Ask the target over the cluster bus what it claims.
    Ask,
    /// Ping the voters over the cluster bus.
    AskVoters,
    /// Claim this node's slots by an epoch that beats a claim of the target. If the cluster core
    /// refuses that, because it may not be up to date, it is ordered again.
    Reclaim,
    /// The migration is over.
    End(SourceEnd),
}

/// How a migration has ended for its source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SourceEnd {
    /// The slots have moved.
    Moved,
    /// Somebody has ended it.
    Cancelled,
    /// The migration has failed.
    Failed(String),
}

impl SourceEnd {
    fn failed(why: &str) -> SourceEnd {
        SourceEnd::Failed(why.to_owned())
    }

    /// The phase in which the migration ends, and why, for people.
    pub fn phase(&self) -> (Phase, &str) {
        match self {
            SourceEnd::Moved => (Phase::Success, ""),
            SourceEnd::Cancelled => (Phase::Cancelled, ""),
            SourceEnd::Failed(why) => (Phase::Failed, why),
        }
    }
}

/// How far it is. Times are by the monotonic clock.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    Sending,
    Replicating,
    /// Writes are held back since then.
    Draining(Millis),
    Paused(Millis),
    Released(Released),
    /// The target may claim the slots.
    Granted {
        held: Millis,
        granted: Millis,
    },
    /// The migration is to end so, but the target may have claimed the slots.
    InDoubt {
        end: SourceEnd,
        granted: Millis,
        question: Question,
    },
    /// The target's claim waits for a majority since then.
    Claimed(Millis),
    Over,
}

/// When the voters were pinged, by the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Pings {
    first: Millis,
    last: Millis,
}

/// The source of a migration that its target has agreed to.
#[derive(Clone, Debug)]
pub(super) struct SlotSource {
    stage: Stage,
    /// When the target was last heard.
    heard: Millis,
    /// When this node last said that it is alive; how often it has, and how often that was
    /// answered.
    said: Millis,
    asked: u64,
    replied: u64,
    /// The last question was answered, and how long that took, in milliseconds.
    has_reply: bool,
    reply_time: u64,
    wants_pause: Option<Millis>,
    /// `None` until the target is ready for the pause.
    pings: Option<Pings>,
    wants_slots: bool,
    is_waiting_shown: bool,
}

impl SlotSource {
    /// The target has agreed just now.
    pub(super) fn new(now: Millis, out: &mut Vec<SourceOrder>) -> SlotSource {
        let mut source = SlotSource {
            stage: Stage::Sending,
            heard: now,
            said: now,
            asked: 0,
            replied: 0,
            has_reply: true,
            reply_time: 0,
            wants_pause: None,
            pings: None,
            wants_slots: false,
            is_waiting_shown: false,
        };
        source.say_alive(now, out);
        out.push(SourceOrder::Enter(Phase::WaitingToSnapshot));
        source
    }

    /// Whether the target needs to hear of further writes: it may not claim the slots yet.
    pub(super) fn is_sending(&self) -> bool {
        !self.is_drained() || matches!(self.stage, Stage::Paused(_))
    }

    /// Whether the target has been told that it has everything. Keys may still expire or be evicted
    /// after that. The target is not told: it expires them itself, and may keep the others.
    pub(super) fn is_drained(&self) -> bool {
        !matches!(self.stage, Stage::Sending | Stage::Replicating | Stage::Draining(_))
    }

    /// Whether writes are about to be held back, as soon as the target lacks little.
    pub(super) fn is_catching_up(&self) -> bool {
        self.stage == Stage::Replicating && self.wants_pause.is_some()
    }

    /// Whether the voters were pinged, and the pause has not begun yet.
    pub(super) fn is_asking_voters(&self) -> bool {
        self.stage == Stage::Replicating && self.pings.is_some()
    }

    /// Takes an event, and appends what is to be done.
    pub(super) fn handle(
        &mut self,
        event: SourceEvent,
        view: &SourceView,
        out: &mut Vec<SourceOrder>,
    ) {
        // A release that is not possible yet is asked for again with the next event.
        if self.stage == Stage::Over || event == SourceEvent::Release(Release::NotYet) {
            return;
        }
        let went_on = self.take(event, view.now, out).and_then(|()| self.proceed(view, out));
        if let Err(end) = went_on {
            self.stop(end, view.now, out);
        }
    }

    /// The target has shown at this time that it is alive, for example by taking data.
    pub(super) fn note_progress(&mut self, at: Millis) {
        self.heard = self.heard.max(at);
    }

    pub(super) fn say_alive(&mut self, now: Millis, out: &mut Vec<SourceOrder>) {
        (self.said, self.has_reply) = (now, false);
        self.asked += 1;
        out.push(SourceOrder::Say("ACK"));
    }

    fn take(
        &mut self,
        event: SourceEvent,
        now: Millis,
        out: &mut Vec<SourceOrder>,
    ) -> Result<(), SourceEnd> {
        match event {
            SourceEvent::Tick => {}
            SourceEvent::Heard(word) => {
                self.heard = now;
                return self.hear(word, now);
            }
            SourceEvent::Failed(why) => return Err(SourceEnd::Failed(why)),
            SourceEvent::SnapshotSent => {
                self.stage = Stage::Replicating;
                out.push(SourceOrder::Say("SNAPSHOT-EOF"));
                out.push(SourceOrder::Enter(Phase::Replicating));
            }
            SourceEvent::Drained => {
                if let Stage::Draining(since) = self.stage {
                    self.stage = Stage::Paused(since);
                    out.push(SourceOrder::Say("PAUSED"));
                    out.push(SourceOrder::Enter(Phase::Paused));
                }
            }
            SourceEvent::Release(release) => match (release, &self.stage) {
                (Release::Proposed, &Stage::Paused(held)) => {
                    self.stage = Stage::Released(Released::new(held));
                }
                (Release::ByEpoch, &Stage::Paused(held)) => {
                    self.stage = Stage::Granted { held, granted: now };
                    out.push(SourceOrder::Grant);
                    out.push(SourceOrder::Say("FAILOVER-GRANTED"));
                    out.push(SourceOrder::Enter(Phase::Granted));
                }
                _ => {}
            },
            SourceEvent::Reclaimed => {
                if let Stage::InDoubt { end, question: Question::Reclaim, .. } = &self.stage {
                    out.push(SourceOrder::End(end.clone()));
                    self.stage = Stage::Over;
                }
            }
        }
        Ok(())
    }

    fn hear(&mut self, word: TargetWord, now: Millis) -> Result<(), SourceEnd> {
        match word {
            TargetWord::Ok | TargetWord::Id(_) => {}
            TargetWord::Refused(why) => return Err(SourceEnd::Failed(why)),
            TargetWord::Ack => {
                self.replied += 1;
                self.reply_time = now.since(self.said);
                self.has_reply = true;
            }
            TargetWord::RequestPause => {
                self.wants_pause = Some(now);
                // Earlier replies say nothing of the writes that have followed the snapshot.
                self.reply_time = u64::MAX;
            }
            TargetWord::RequestFailover => self.wants_slots = true,
        }
        Ok(())
    }

    /// The migration cannot go on.
    fn stop(&mut self, end: SourceEnd, now: Millis, out: &mut Vec<SourceOrder>) {
        match self.stage {
            Stage::Granted { granted, .. } => {
                self.say_alive(now, out);
                let question = Question::OverConnection { acks: self.asked };
                self.stage = Stage::InDoubt { end, granted, question };
            }
            Stage::Released(ref mut released) => {
                released.abort.get_or_insert(end);
            }
            // The first reason counts, and a claim cannot be taken back.
            Stage::InDoubt { .. } | Stage::Claimed(_) | Stage::Over => {}
            _ => {
                out.push(SourceOrder::End(end));
                self.stage = Stage::Over;
            }
        }
    }

    fn proceed(&mut self, view: &SourceView, out: &mut Vec<SourceOrder>) -> Result<(), SourceEnd> {
        match self.stage {
            Stage::Over => return Ok(()),
            Stage::Released(_) => {
                self.await_decision(view, out);
                return Ok(());
            }
            Stage::Granted { .. } | Stage::InDoubt { .. } if view.holder == Holder::Provisional => {
                self.stage = Stage::Claimed(view.now);
                return Ok(());
            }
            Stage::Claimed(since) => {
                out.push(SourceOrder::End(match view.holder {
                    Holder::Provisional if view.now.since(since) <= view.longest_hold => {
                        return Ok(());
                    }
                    Holder::Provisional => SourceEnd::failed(UNCONFIRMED),
                    Holder::Here => SourceEnd::failed(GIVEN_BACK),
                    Holder::Successor => SourceEnd::failed(LOST),
                    Holder::There => SourceEnd::Moved,
                }));
                self.stage = Stage::Over;
                return Ok(());
            }
            Stage::InDoubt { .. } => {
                self.resolve(view, out);
                return Ok(());
            }
            _ => {}
        }
        self.check(view)?;
        let is_granted = matches!(self.stage, Stage::Granted { .. }) && self.has_reply;
        let silence = if is_granted { ASK_TARGET_EVERY } else { SAY_EVERY };
        if view.now.since(self.said) >= silence {
            self.say_alive(view.now, out);
        }
        match self.stage {
            Stage::Replicating => {
                self.pause_if_due(view, out);
                self.ask_voters_again(view, out)?;
            }
            Stage::Paused(_) if self.wants_slots && view.is_committed => {
                out.push(SourceOrder::Release);
            }
            Stage::Granted { .. } if view.holder == Holder::There => {
                self.stage = Stage::Over;
                out.push(SourceOrder::End(SourceEnd::Moved));
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the migration goes on.
    fn check(&self, view: &SourceView) -> Result<(), SourceEnd> {
        let is_granted = matches!(self.stage, Stage::Granted { .. });
        if view.is_cancelled {
            return Err(SourceEnd::Cancelled);
        }
        if view.holder == Holder::Successor || view.holder != Holder::Here && !is_granted {
            return Err(SourceEnd::failed(LOST));
        }
        if view.now.since(self.heard) > view.silence {
            return Err(SourceEnd::failed(SILENT));
        }
        match self.stage {
            Stage::Draining(held) | Stage::Paused(held) | Stage::Granted { held, .. }
                if view.now.since(held) > view.longest_hold && view.holder == Holder::Here =>
            {
                Err(SourceEnd::failed(UNPAUSED))
            }
            _ => Ok(()),
        }
    }

    /// Holds writes back if the target wants that, lacks little, and runs what it gets without
    /// delay. A majority must have replied since the target was first ready, and lately.
    fn pause_if_due(&mut self, view: &SourceView, out: &mut Vec<SourceOrder>) {
        let Some(since) = self.wants_pause else { return };
        if !std::mem::replace(&mut self.is_waiting_shown, true) {
            out.push(SourceOrder::Enter(Phase::WaitingToPause));
        }
        if !view.may_pause {
            return;
        }
        let is_prompt = self.has_reply && self.reply_time <= PROMPT;
        let is_late = view.now.since(since) > LATE_REPLY_TIMEOUT;
        if view.lag <= view.may_lack && (is_prompt || is_late) {
            let first = self.pings.map_or(view.now, |pings| pings.first);
            let counts = |at| at >= first && view.now.since(at) <= REPLY_LASTS;
            if view.majority_replied.is_some_and(counts) {
                self.stage = Stage::Draining(view.now);
                out.push(SourceOrder::Hold);
            } else if self.pings.is_none() {
                self.pings = Some(Pings { first, last: first });
                out.push(SourceOrder::AskVoters);
            }
        } else if self.has_reply {
            self.say_alive(view.now, out);
        }
    }

    /// Keeps the voters' replies fresh until the pause, however long they travel. The wait for a
    /// majority has a limit, because writers may be slowed down meanwhile.
    fn ask_voters_again(
        &mut self,
        view: &SourceView,
        out: &mut Vec<SourceOrder>,
    ) -> Result<(), SourceEnd> {
        let (Stage::Replicating, Some(pings)) = (&self.stage, &mut self.pings) else {
            return Ok(());
        };
        let silent_since = view.majority_replied.map_or(pings.first, |at| at.max(pings.first));
        if view.now.since(silent_since) > view.node_timeout + REPLY_LASTS {
            return Err(SourceEnd::failed(NO_MAJORITY));
        }
        if view.now.since(pings.last) >= ASK_VOTERS_EVERY {
            pings.last = view.now;
            out.push(SourceOrder::AskVoters);
        }
        Ok(())
    }
}

/// The bytes of writes that a target may lack when they are held back, as configured: at least a
/// little, so that a migration ends under load.
pub(super) fn may_lack(configured: i64) -> u64 {
    const NEARLY_ALL: u64 = 64 << 10;
    u64::try_from(configured).map_or(u64::MAX, |bytes| bytes.max(NEARLY_ALL))
}

#[cfg(test)]
mod tests;
