//! SETSLOT NODE, which ends a move key by key.
//!
//! Stock tools send it to the target first, so the target asks the source over the bus. The source
//! stops serving the slot, checks that it is empty, and releases it. The target always acquires
//! such a slot, since it has the only copy of the keys.

use super::gossip::Message;
use crate::context::Step;
use crate::core::{Cluster, CommandError};
use crate::node::ShardId;
use crate::ownership::entry::{Owner, Transfer};
use crate::{Effect, LogLevel};
use std::task::Poll;
use tessera_slot::{Millis, NodeId, Offset, Slot, SlotSet};

/// How often the source is asked, in milliseconds.
const ASK_EVERY: u64 = 100;
/// A command that has not run again for this long has lost its client, in milliseconds.
const ABANDONED_AFTER: u64 = 500;
/// How long an asynchronous shard waits before it follows Redis' rule, in milliseconds.
const ASYNCHRONOUS_TIMEOUT: u64 = 1000;
/// How long clients wait for the check of a slot at most, in milliseconds.
const LONGEST_CHECK: u64 = 1000;

/// The driver's findings about a slot that is to be released.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotContent {
    /// A command or a transaction may still change it.
    Unknown,
    /// It has keys.
    Keys,
    /// It is empty, but the log is not committed up to this offset yet.
    EmptyAt(Offset),
    /// It is empty on every node that can lead the shard.
    Empty,
}

/// The check of a slot. The driver returns it with newer findings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCheck {
    /// The slot.
    pub slot: Slot,
    /// The findings so far.
    pub content: SlotContent,
    /// Tells this check from earlier ones, after which the slot was served again.
    number: u64,
}

/// A slot that this node releases if it is empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Check {
    state: SlotCheck,
    target: NodeId,
    shard: ShardId,
    since: Millis,
    /// When the driver is asked next; `None`: it has been asked.
    due: Option<Millis>,
}

/// A SETSLOT NODE that waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    since: Millis,
    polled: Millis,
    ask_at: Millis,
    is_refused: bool,
}

impl Cluster {
    /// The other node of the handover that SETSLOT NODE calls for here, if it calls for one.
    pub(crate) fn handover_peer(&self, slot: Slot, to: NodeId) -> Option<NodeId> {
        let owner = self.lister_of(slot)?;
        let peer = match (owner == self.id(), to == self.id()) {
            (true, false) => to,
            (false, true) => owner,
            _ => return None,
        };
        self.hands_over_with(self.nodes.get(peer)?).then_some(peer)
    }

    /// Takes the handover for SETSLOT NODE a step further. A `timeout` of 0 sets no limit.
    pub(crate) fn poll_handover(
        &mut self,
        slot: Slot,
        to: NodeId,
        timeout: u64,
    ) -> Poll<Result<(), CommandError>> {
        let now = self.context.now();
        self.handovers.requests.retain(|_, request| now.since(request.polled) < ABANDONED_AFTER);
        let new = Request { since: now, polled: now, ask_at: now, is_refused: false };
        let mut request = self.handovers.requests.remove(&slot).unwrap_or(new);
        let peer = self.handover_peer(slot, to);
        let is_undecided = self.open.undecided.all().contains(slot);
        if peer.is_none() && !is_undecided {
            return Poll::Ready(Ok(()));
        }
        let waited = now.since(request.since);
        if !self.in_sync.is_on() {
            let is_silent =
                peer.and_then(|id| self.nodes.get(id)).is_some_and(|it| !it.is_healthy());
            if request.is_refused || is_silent || waited >= ASYNCHRONOUS_TIMEOUT {
                return Poll::Ready(Ok(()));
            }
        } else if request.is_refused {
            return Poll::Ready(Err(CommandError::ReleaseRefused(slot)));
        } else if timeout > 0 && waited >= timeout {
            return Poll::Ready(Err(CommandError::NotHandedOver(slot)));
        }
        if let Some(peer) = peer
            && !is_undecided
            && now >= request.ask_at
        {
            request.ask_at = now.plus(ASK_EVERY);
            self.prepare_handover(peer);
            match peer == to {
                true => self.begin_check(slot, to),
                false => self.send_message(peer, &Message::Request(slot, self.version_of(slot))),
            }
        }
        self.handovers.requests.insert(slot, Request { polled: now, ..request });
        Poll::Pending
    }

    fn version_of(&self, slot: Slot) -> u64 {
        self.entries().get(slot).map_or(0, |entry| entry.version)
    }

    /// A node asks for a slot, of which it knows this version.
    pub(super) fn take_request(&mut self, target: NodeId, slot: Slot, version: u64) {
        if version == self.version_of(slot) && self.prepare_handover(target) {
            self.begin_check(slot, target);
        }
    }

    pub(super) fn take_refusal(&mut self, slot: Slot) {
        if let Some(request) = self.handovers.requests.get_mut(&slot) {
            request.is_refused = true;
        }
    }

    fn refuse(&mut self, slot: Slot, target: NodeId, why: &str) {
        let name = self.nodes.name_of(target);
        self.context.log(LogLevel::Notice, format!("Slot {slot} is not released to {name}: {why}"));
        self.take_refusal(slot);
        self.send_message(target, &Message::Refusal(slot));
    }

    fn begin_check(&mut self, slot: Slot, target: NodeId) {
        let Some(node) = self.nodes.get(target).filter(|node| node.is_primary()) else { return };
        let shard = node.shard;
        let is_fit = node.has_slot_versions() && shard != self.nodes.me().shard;
        if !is_fit || self.in_sync.is_unsure() || !self.serves(&SlotSet::from_iter([slot])) {
            return;
        }
        if self.open.migrating().get(&slot).is_some_and(|to| !self.nodes.same_shard(*to, target)) {
            self.refuse(slot, target, "it is migrating to another shard");
            return;
        }
        self.handovers.checks_begun += 1;
        let number = self.handovers.checks_begun;
        let state = SlotCheck { slot, content: SlotContent::Unknown, number };
        let since = self.context.now();
        self.handovers.checks.insert(slot, Check { state, target, shard, since, due: Some(since) });
        self.context.want(Step::InSync);
    }

    pub(crate) fn take_check(&mut self, state: SlotCheck) {
        let check = self.handovers.checks.get_mut(&state.slot);
        if let Some(check) = check.filter(|check| check.state.number == state.number) {
            check.state = state;
            check.due = (state.content != SlotContent::Empty).then(|| self.context.now().plus(1));
            self.context.want(Step::InSync);
        }
    }

    /// When the driver is to check a slot again.
    pub(crate) fn next_check(&self) -> Option<Millis> {
        self.handovers.checks.values().filter_map(|check| check.due).min()
    }

    pub(super) fn run_checks(&mut self) {
        let now = self.context.now();
        for (slot, mut check) in std::mem::take(&mut self.handovers.checks) {
            let is_owner = self.nodes.me().slots.contains(slot) && !self.in_sync.is_unsure();
            let is_proposed = self.open.undecided.proposed.contains(slot);
            if !is_owner || is_proposed || now.since(check.since) >= LONGEST_CHECK {
                continue;
            }
            match check.state.content {
                SlotContent::Keys => self.refuse(slot, check.target, "it still has keys"),
                SlotContent::Empty if self.may_propose() => {
                    self.propose_release(&SlotSet::from_iter([slot]), check.shard, Transfer::ByKey);
                }
                _ => {
                    if check.due.take_if(|due| *due <= now).is_some() {
                        self.context.push(Effect::CheckSlot(check.state));
                    }
                    self.handovers.checks.insert(slot, check);
                }
            }
        }
    }

    /// Closes the open slots that have been handed over. Replicas learn that from the log, since an
    /// entry may reach them after the SETSLOT of the slot's next move.
    pub(super) fn close_moved_slots(&mut self) {
        if self.entries().is_empty() || self.in_sync.is_unsure() || self.is_contested() {
            return;
        }
        let mine = self.nodes.me().shard;
        let is_here = |slot: Slot| match self.entries().get(slot)?.owner {
            Owner::Shard(shard) if !self.open.undecided.proposed.contains(slot) => {
                Some(shard == mine)
            }
            _ => None,
        };
        let arrived = self.open.importing().keys().filter(|slot| is_here(**slot) == Some(true));
        let left = self.open.migrating().keys().filter(|slot| is_here(**slot) == Some(false));
        let closed: Vec<Slot> = arrived.chain(left).copied().collect();
        if closed.is_empty() {
            return;
        }
        for &slot in &closed {
            self.open.end_import(slot);
            self.open.end_migration(slot);
        }
        self.context.push(Effect::CloseSlots(closed));
        self.context.changed();
    }
}
