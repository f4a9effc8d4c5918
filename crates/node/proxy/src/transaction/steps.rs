//! Steps: calls that run tentatively at the owners of their keys, before the commit.
//!
//! The owners return the effects, which become their parts. So a command costs what it changes,
//! whatever the size of its values. Steps renew the intents, up to [`Steps::longest_hold`].

use super::attempt::{Attempt, Stage};
use super::{CopyReason, History, Setback, Way};
use crate::link::{Arrived, Lane};
use crate::task::{Failure, Ticket, lost_link, name};
use std::borrow::Cow;
use std::collections::BTreeSet;
use tessera_config::table::proxy::DEFAULT_HOLD_TIME;
use tessera_peer::wire::{
    Call, Detour, Excerpt, Name, Response, Step, Stepped, TOO_LONG, TOO_MANY_BYTES, Verb,
};
use tessera_slot::{Millis, NodeId, Slot};

/// The most bytes of a transaction's effects. A part must fit into one request.
const MOST_EFFECT_BYTES: usize = 511 << 20;

/// The steps of an attempt.
pub(super) struct Steps<'s, 'a, 't> {
    pub(super) attempt: &'s mut Attempt<'a, 't>,
    /// The protocol of the next replies, and whether a script has made the calls.
    pub(super) is_resp3: bool,
    pub(super) is_scripted: bool,
    /// The next steps are the last of a transaction that only reads, so the participants confirm
    /// their intents in the same round trip.
    pub(super) is_final_read: bool,
    /// Whether the script's current command needs memory, and the nodes that have had enough.
    pub(super) needs_memory: bool,
    nodes_with_memory: BTreeSet<NodeId>,
    /// How many more bytes may be copied.
    pub(super) room: u64,
    /// When the steps began, and when they last looked at the time.
    pub(super) begun: Millis,
    pub(super) checked: Millis,
    /// The milliseconds that large values add to the hold time, and those that the nodes know of.
    pub(super) extra_time: u32,
    announced_time: u32,
    pub(super) round_trips: u64,
    effect_bytes: usize,
    /// The calls of PUBLISH. One participant sends them all, so they keep their order.
    messages: Vec<Call>,
    /// The importing slot that SCAN is walking.
    pub(super) scanned_import: Option<Slot>,
}

impl<'s, 'a, 't> Steps<'s, 'a, 't> {
    pub(super) fn new(attempt: &'s mut Attempt<'a, 't>) -> Steps<'s, 'a, 't> {
        let task = attempt.task;
        let room = task.hub().config.proxy.max_copy_bytes.0;
        Steps {
            attempt,
            is_resp3: task.caller.is_resp3,
            is_scripted: false,
            is_final_read: false,
            needs_memory: false,
            nodes_with_memory: BTreeSet::new(),
            room,
            begun: task.now(),
            checked: task.now(),
            extra_time: 0,
            announced_time: 0,
            round_trips: 0,
            effect_bytes: 0,
            messages: Vec::new(),
            scanned_import: None,
        }
    }

    pub(super) fn finish(self) {
        let last = self.attempt.last_anchored();
        if !self.messages.is_empty() {
            // Nobody looks for a part that is decided alone.
            self.attempt.anchor(last, Slot::MIN);
            self.attempt.participant(last).effects.extend(self.messages);
        }
    }

    /// Whether the intents may last longer than the hold time. A short time is meant as a limit.
    pub(super) fn may_extend(&self) -> bool {
        self.attempt.hold_time() >= DEFAULT_HOLD_TIME.into()
    }

    /// The milliseconds for which the intents last without a renewal.
    fn lease(&self) -> u64 {
        self.attempt.hold_time() + u64::from(self.extra_time)
    }

    /// The milliseconds for which the steps may hold their keys. They get half of the time that
    /// other commands wait for those.
    fn longest_hold(&self) -> u64 {
        let half_of_timeout = self.attempt.task.hub().timeout() / 2;
        if self.may_extend() { self.lease().max(half_of_timeout) } else { self.lease() }
    }

    /// Ends an attempt that has taken too long. Returns whether the intents must be renewed.
    fn check_time(&mut self) -> Result<bool, Setback> {
        let now = self.attempt.task.now();
        let elapsed = now.since(self.begun);
        // This node or a participant has stalled, which says nothing about the transaction.
        if now.since(std::mem::replace(&mut self.checked, now)) > self.lease() {
            return Err(Detour::Lost.into());
        }
        if self.attempt.should_try_copies(self.round_trips, elapsed) {
            return Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::ManyCalls)));
        }
        if elapsed > self.longest_hold() {
            return Err(Failure::refused(TOO_LONG).into());
        }
        let held = self.attempt.held_since.map_or(0, |since| now.since(since));
        let is_due = self.may_extend() && held >= self.attempt.hold_time() / 4;
        Ok(is_due || self.extra_time != self.announced_time)
    }

    pub(super) fn new_step(&self) -> Step {
        Step {
            id: self.attempt.id,
            is_resp3: self.is_resp3,
            is_scripted: self.is_scripted,
            copy_bytes: self.room,
            ..Step::default()
        }
    }

    /// Runs the calls that the participants were assigned, and then some further `steps`, in one
    /// round trip. Returns the copies of those.
    pub(super) async fn run_assigned(
        &mut self,
        mut steps: Vec<(NodeId, Step)>,
    ) -> Result<Vec<Excerpt>, Setback> {
        let only_reads = steps.is_empty() && self.attempt.writers().is_empty();
        let is_contended = self.attempt.transaction.history == History::Contended;
        if self.attempt.stage == Stage::Acquiring && (only_reads || is_contended) {
            self.attempt.hold(Attempt::checked_lock_for).await?;
            self.begun = self.attempt.task.now();
            self.checked = self.begun;
        }
        let assigned = self.attempt.participants.iter().filter(|(_, it)| !it.calls.is_empty());
        let step = |calls: &[Call]| Step { calls: calls.to_vec(), ..self.new_step() };
        steps.splice(..0, assigned.map(|(node, it)| (*node, step(&it.calls))));
        let is_flush = |call: &Call| name(call).starts_with("flush");
        if steps.iter().any(|(_, step)| step.calls.iter().any(is_flush)) {
            return Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::Required)));
        }
        let mut copies = Vec::new();
        for (node, stepped) in self.exchange(steps).await? {
            self.attempt.participant(node).take_replies(&stepped.replies);
            self.keep_effects(node, stepped.effects)?;
            self.attempt.participant(node).events.extend(stepped.events);
            copies.extend(stepped.copies);
        }
        Ok(copies)
    }

    /// Adds the effects of a step to its node's part.
    pub(super) fn keep_effects(&mut self, node: NodeId, effects: Vec<Call>) -> Result<(), Setback> {
        for effect in effects {
            self.count_effect(&effect)?;
            match name(&effect) {
                "publish" => self.messages.push(effect),
                _ => self.attempt.participant(node).effects.push(effect),
            }
        }
        Ok(())
    }

    pub(super) fn count_effect(&mut self, effect: &Call) -> Result<(), Failure> {
        self.effect_bytes += effect.args().bytes() + 8 * effect.args().len();
        if self.effect_bytes > MOST_EFFECT_BYTES {
            return Err(Failure::refused(TOO_MANY_BYTES));
        }
        Ok(())
    }

    pub(super) async fn exchange_one(
        &mut self,
        node: NodeId,
        step: Step,
    ) -> Result<Stepped, Setback> {
        Ok(self.exchange(vec![(node, step)]).await?.remove(0).1)
    }

    /// Runs steps in one round trip. They take the intents along, or renew them, if that is due.
    pub(super) async fn exchange(
        &mut self,
        mut steps: Vec<(NodeId, Step)>,
    ) -> Result<Vec<(NodeId, Stepped)>, Setback> {
        let wanted = steps.len();
        let renews = self.check_time()?;
        let sent = self.attempt.task.now();
        let acquires = self.attempt.stage == Stage::Acquiring;
        if renews || acquires {
            self.attempt.task.check_wanted()?;
            for node in self.attempt.nodes() {
                let first = steps.iter().position(|(to, _)| *to == node).unwrap_or_else(|| {
                    steps.push((node, self.new_step()));
                    steps.len() - 1
                });
                steps[first].1.renews = renews;
                if acquires {
                    steps[first].1.lock = Some(self.attempt.checked_lock_for(node));
                }
            }
        }
        self.round_trips += u64::from(wanted > 0);
        let mut tickets = Vec::with_capacity(steps.len());
        for (node, step) in &mut steps {
            step.extra_time = self.extra_time;
            tickets.push(self.send(*node, step)?);
        }
        if self.is_final_read {
            self.attempt.first_phase = Some(self.attempt.prepare(&[])?);
        }
        let mut results = Vec::with_capacity(steps.len());
        let mut repeated = BTreeSet::new();
        for ((node, step), ticket) in steps.iter().zip(tickets) {
            let mut stepped = self.receive(step, ticket).await;
            // A node's later steps change nothing, and came too early if its first is repeated.
            if repeated.contains(node) {
                stepped = Ok(None);
            }
            let stepped = loop {
                if let Some(stepped) = stepped? {
                    break stepped;
                }
                repeated.insert(*node);
                self.attempt.task.nap(1).await;
                self.check_time()?;
                let ticket = self.send(*node, step)?;
                stepped = self.receive(step, ticket).await;
            };
            self.nodes_with_memory.extend(self.needs_memory.then_some(*node));
            results.push((*node, stepped));
        }
        if renews || acquires {
            self.attempt.stage = Stage::Holding;
            self.attempt.held_since = Some(sent);
            self.announced_time = self.extra_time;
        }
        results.truncate(wanted);
        Ok(results)
    }

    fn send(&mut self, node: NodeId, step: &Step) -> Result<Ticket, Setback> {
        self.attempt.require_link(node)?;
        let locator = &self.attempt.transaction.locator;
        let keys = step.lock.iter().flat_map(|lock| &lock.keys);
        let asked = keys.filter(|key| locator.is_asked(key)).map(Name::slot);
        let asking: Vec<Slot> = asked.chain(self.scanned_import).collect();
        // Asking only once keeps the script's own writes from stopping it halfway.
        let needs_memory = self.needs_memory && !self.nodes_with_memory.contains(&node);
        let verb = Verb::Step(Box::new(Cow::Borrowed(step)));
        Ok(self.attempt.ask_to_run(node, &asking, verb, needs_memory))
    }

    /// The result of a step. `None`: another thread has a slot locked, so it has to be repeated.
    async fn receive(&mut self, step: &Step, ticket: Ticket) -> Result<Option<Stepped>, Setback> {
        let task = self.attempt.task;
        let response = match task.arrival(ticket, Some(task.now().plus(self.lease()))).await {
            Some(Arrived::Response(response)) => response,
            // A copy may just be too large for the hold time. Otherwise the node is stalled.
            None if step.remote_keys.is_some() || !step.copies.is_empty() => {
                return Err(Detour::Lost.into());
            }
            _ => return Err(lost_link().into()),
        };
        match response {
            Response::Stepped(stepped) => Ok(Some(stepped)),
            Response::Detour(Detour::Busy) => Ok(None),
            // The next attempt queues for its keys before it sends steps.
            Response::Contended if self.attempt.stage == Stage::Acquiring => {
                Err(Detour::Lost.into())
            }
            Response::Contended => Err(self.attempt.transaction.retreat()),
            Response::Detour(Detour::NeedsCopies) => {
                Err(self.attempt.transaction.switch_to(Way::OnCopies(CopyReason::Required)))
            }
            Response::Detour(detour) => Err(detour.into()),
            _ => Err(lost_link().into()),
        }
    }
}

impl Attempt<'_, '_> {
    /// Ends the attempt if a participant's link has closed.
    pub(super) fn require_link(&self, node: NodeId) -> Result<(), Detour> {
        self.task.hub().links.lane_of(self.link(node)).map(drop).ok_or_else(lost_link)
    }

    /// Makes a node a participant, for a key that was not known in advance. Returns whether it has
    /// been one before.
    pub(super) async fn add_participant(
        &mut self,
        node: NodeId,
        slot: Slot,
    ) -> Result<bool, Setback> {
        let is_known = self.participants.contains_key(&node);
        if !is_known {
            let link =
                self.task.link(node, Lane::Commands).await.map_err(|why| why.detour(node))?;
            self.participant(node).link = Some(link);
        }
        self.anchor(node, slot);
        Ok(is_known)
    }
}
