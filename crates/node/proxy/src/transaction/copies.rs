//! Calls that run on copies of their keys, under intents ([`CopyReason`]).
//!
//! One participant runs them, and gives their effects. A run that has reached for further keys has
//! changed nothing. Those keys are then held and copied too, and it runs again. Such a key is not
//! taken in order, so it is not waited for: the next attempt asks for it from the start. After a
//! few of those retreats the transaction holds all keys of the cluster, which cannot fail again.

use super::attempt::Attempt;
use super::pieces::Planned;
use super::{Setback, Transaction, Way};
use crate::reply;
use crate::task::{Failure, Lost, lost_link, name};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tessera_peer::wire::{
    ByteBuf, Call, Conditions, Detour, Evaluation, KeyCopy, KeyEvent, Lock, Name, Response,
    TOO_LONG, TOO_MANY_BYTES, TOO_MANY_KEYS, Verb,
};
use tessera_slot::{NodeId, Slot};

/// Steps give way to copies when they have used up the hold time in at least so many round trips.
const MANY_ROUND_TRIPS: u64 = 16;
/// They do so earlier, after so many round trips, if they have queued for so many milliseconds.
/// Otherwise the clients at the end of that queue would time out.
const QUEUED_ROUND_TRIPS: u64 = 256;
const LONG_WAIT: u64 = 100;
/// The most bytes of the copies that replace steps.
const SMALL: u64 = 16 << 20;
/// The time stands still for an attempt's further runs after so many.
const FRESH_RUNS: u32 = 2;

/// Why a transaction runs on copies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CopyReason {
    /// Steps cannot run it, for example because the keys of a command cannot be listed.
    Required,
    /// Its steps take too many round trips. It returns to them if its values are not small.
    ManyCalls,
}

/// The copies of an attempt.
struct Copies {
    by_name: BTreeMap<Name, KeyCopy>,
    /// All keys that match these patterns are among them.
    patterns: Vec<Name>,
    /// How many more bytes may be copied.
    room: u64,
}

impl Transaction<'_> {
    /// Whether a full participant must refuse effects that take memory. Scripts on copies do not
    /// know of it, and get another run that does.
    pub(super) fn effects_need_memory(&self) -> bool {
        matches!(self.way, Way::OnCopies(_)) && self.has_script() && !self.lacks_memory
    }
}

impl Attempt<'_, '_> {
    /// Whether copies may be quicker than steps that have taken `elapsed` milliseconds so far.
    pub(super) fn should_try_copies(&self, round_trips: u64, elapsed: u64) -> bool {
        // The intents are a little older than the steps.
        let is_slow = round_trips >= MANY_ROUND_TRIPS && elapsed > self.hold_time() * 9 / 10;
        let holds_up_queue = round_trips > QUEUED_ROUND_TRIPS && self.waited > Some(LONG_WAIT);
        self.transaction.way == Way::InPlace { has_tried_copies: false }
            && (is_slow || holds_up_queue)
    }

    pub(super) async fn run_on_copies(
        &mut self,
        reason: CopyReason,
    ) -> Result<Vec<Vec<u8>>, Setback> {
        let room = self.task.hub().config.proxy.max_copy_bytes.0;
        if reason == CopyReason::Required {
            return self.run_within(room).await;
        }
        match self.run_within(room.min(SMALL)).await {
            Err(Setback::Detour(Detour::Refused(why))) if why == TOO_MANY_BYTES => {}
            // All participants together have too much, or it has needed many runs to find its keys.
            // One run that takes too long is final, since steps would take even longer.
            Err(Setback::Fatal(Failure::Refused(why)))
                if why == TOO_MANY_BYTES || why == TOO_LONG => {}
            Err(Setback::Detour(Detour::Lost)) if self.was_too_slow() => {}
            result => return result,
        }
        Err(self.transaction.switch_to(Way::InPlace { has_tried_copies: true }))
    }

    /// Runs the calls on copies of at most `room` bytes.
    async fn run_within(&mut self, room: u64) -> Result<Vec<Vec<u8>>, Setback> {
        let mut copies = Copies { by_name: BTreeMap::new(), patterns: Vec::new(), room };
        let mut copied = self.copied_calls();
        let reads = self.assign_conditions()?;
        self.hold_and_copy(&copied, &mut copies).await?;
        self.check_conditions(&reads).await?;
        let deadline = self.task.now().plus(self.hold_time());
        // A script may make the names of its keys from random numbers, or from the time.
        let (seed, mut now, mut runs) = (self.task.shared.engine.random(), None, 0);
        loop {
            runs += 1;
            if runs == FRESH_RUNS + 1 {
                now = Some(self.task.hub().unix.0);
            }
            let response = self.evaluate(&copied, &copies, (seed, now)).await?;
            if self.task.now() > deadline {
                return Err(Failure::refused(TOO_LONG).into());
            }
            match response {
                Response::Evaluated { replies, effects, events } => {
                    return self.apply(&copied, &replies, effects, events).await;
                }
                Response::Needs { keys, patterns, is_wide } => {
                    let undeclared = &mut self.transaction.undeclared;
                    undeclared.extend(keys);
                    if undeclared.len() > self.task.hub().config.proxy.max_keys as usize {
                        return Err(Failure::refused(TOO_MANY_KEYS).into());
                    }
                    if is_wide {
                        self.transaction.require_all_keys()?;
                    }
                    copied = self.copied_calls();
                    self.copy_more(self.copied_keys(&copied), patterns, &mut copies).await?;
                }
                Response::Detour(Detour::NeedsSubscribers(channels)) => {
                    self.transaction.locator.count_subscribers(self.task, channels).await;
                }
                _ => return Err(lost_link().into()),
            }
        }
    }

    /// For each call, whether it runs on copies: it must, or it shares a key with one that does.
    fn copied_calls(&self) -> Vec<bool> {
        let calls = &self.transaction.calls;
        if self.transaction.is_wide() {
            return vec![true; calls.len()];
        }
        let keys: Vec<Vec<Name>> = calls.iter().map(Call::keys).collect();
        let mut copied: Vec<bool> = calls.iter().map(|call| !self.has_pieces(call)).collect();
        let mut users = BTreeMap::<&Name, Vec<usize>>::new();
        for (at, of_call) in keys.iter().enumerate() {
            of_call.iter().for_each(|key| users.entry(key).or_default().push(at));
        }
        let of_copied = keys.iter().zip(&copied).filter(|(_, is_copied)| **is_copied);
        let mut open: Vec<&Name> = of_copied.flat_map(|(keys, _)| keys).collect();
        open.extend(&self.transaction.undeclared);
        while let Some(key) = open.pop() {
            for at in users.remove(key).unwrap_or_default() {
                if !std::mem::replace(&mut copied[at], true) {
                    open.extend(&keys[at]);
                }
            }
        }
        copied
    }

    /// The keys of which a run of the `copied` calls needs copies.
    fn copied_keys(&self, copied: &[bool]) -> BTreeSet<Name> {
        let calls = self.transaction.calls.iter().zip(copied).filter(|(_, is_copied)| **is_copied);
        let declared = calls.flat_map(|(call, _)| call.keys());
        declared.chain(self.transaction.undeclared.iter().cloned()).collect()
    }

    /// Takes the intents, with the copies that are known to be needed.
    async fn hold_and_copy(&mut self, copied: &[bool], copies: &mut Copies) -> Result<(), Setback> {
        self.connect().await?;
        let wanted = self.copied_keys(copied);
        let copy_bytes = copies.room;
        let found = self.hold(|attempt, node| {
            let lock = attempt.checked_lock_for(node);
            let copies = lock.keys.iter().filter(|key| wanted.contains(key)).cloned().collect();
            Lock { copies, copy_bytes, ..lock }
        });
        for (node, copy) in found.await? {
            self.keep_copy(node, copy, copies)?;
        }
        Ok(())
    }

    /// Holds and copies further keys, without waiting for any.
    async fn copy_more(
        &mut self,
        wanted: BTreeSet<Name>,
        patterns: Vec<Name>,
        copies: &mut Copies,
    ) -> Result<(), Setback> {
        let mut by_node = BTreeMap::<NodeId, Vec<Name>>::new();
        for key in wanted.into_iter().filter(|key| !copies.by_name.contains_key(key)) {
            by_node.entry(self.transaction.locator.node(self.view, &key)?).or_default().push(key);
        }
        for node in self.nodes().into_iter().filter(|_| !patterns.is_empty()) {
            by_node.entry(node).or_default();
        }
        for (node, keys) in by_node {
            let slot = keys.first().map_or(Slot::MIN, Name::slot);
            let lock = Lock {
                id: self.id,
                extends: self.add_participant(node, slot).await?,
                keys: keys.clone(),
                copies: keys,
                patterns: patterns.clone(),
                copy_bytes: copies.room,
                is_wide: !patterns.is_empty(),
                is_exclusive: self.transaction.writes,
                ..Lock::default()
            };
            let found = match self.task.response(self.ask_lock(node, &lock)).await {
                Ok(Response::Locked { copies, .. }) => copies,
                Ok(Response::Detour(Detour::Busy | Detour::Queued)) => {
                    return Err(self.transaction.retreat());
                }
                Ok(Response::Detour(detour)) => return Err(detour.into()),
                Ok(_) | Err(Lost) => return Err(lost_link().into()),
            };
            found.into_iter().try_for_each(|copy| self.keep_copy(node, copy, copies))?;
        }
        copies.patterns.extend(patterns);
        Ok(())
    }

    fn keep_copy(
        &mut self,
        node: NodeId,
        copy: KeyCopy,
        copies: &mut Copies,
    ) -> Result<(), Failure> {
        let bytes = copy.payload.len() as u64;
        self.task.count(|stats| &stats.copied_bytes, bytes);
        self.places.insert(copy.name.clone(), node);
        // A pattern may match a key that has been copied before.
        if copies.by_name.insert(copy.name.clone(), copy).is_none() {
            let room = copies.room.checked_sub(bytes);
            copies.room = room.ok_or_else(|| Failure::refused(TOO_MANY_BYTES))?;
        }
        Ok(())
    }

    /// Has a participant run the `copied` calls: this node's primary, if that is one.
    async fn evaluate(
        &mut self,
        copied: &[bool],
        copies: &Copies,
        (seed, now): (u64, Option<u64>),
    ) -> Result<Response, Setback> {
        let (task, node) = (self.task, self.nearest_shard());
        let lane = task.hub().script_lane(node);
        let link = task.link(node, lane).await.map_err(|why| why.detour(node))?;
        let calls = self.transaction.calls.iter().zip(copied).filter(|(_, is_copied)| **is_copied);
        let evaluation = Evaluation {
            calls: calls.map(|(call, _)| call.clone()).collect(),
            copies: copies.by_name.values().cloned().collect(),
            patterns: copies.patterns.clone(),
            is_wide: self.transaction.is_wide(),
            seed,
            now,
        };
        // The copies' reads are tracked at their owners, so this lane needs no session.
        let mut runner = task.clone();
        (runner.caller.is_kept, runner.caller.tracks) = (false, false);
        let lacks_memory = self.transaction.lacks_memory;
        let conditions = Conditions { lacks_memory, ..self.transaction.locator.conditions() };
        let verb = Verb::Evaluate(Cow::Owned(evaluation));
        task.count(|stats| &stats.runs_on_copies, 1);
        match runner.response(runner.ask_under(link, &[], verb, &conditions)).await {
            Ok(response @ Response::Detour(Detour::NeedsSubscribers(_))) => Ok(response),
            Ok(Response::Detour(detour)) => Err(self.transaction.prepare_for(node, detour).await),
            Ok(response) => Ok(response),
            Err(Lost) => Err(lost_link().into()),
        }
    }

    /// The node of an effect's key. A shard channel is the same in all databases.
    fn place_of(&self, key: &Name, effect: &Call) -> Option<NodeId> {
        let (found, node) = self.places.range(key..).next()?;
        (found == key || found.key == key.key && name(effect) == "spublish").then_some(*node)
    }

    /// Commits the effects of a run, together with the calls that were not `copied`.
    async fn apply(
        &mut self,
        copied: &[bool],
        replies: &ByteBuf,
        effects: Vec<Call>,
        events: Vec<KeyEvent>,
    ) -> Result<Vec<Vec<u8>>, Setback> {
        let last = self.last_anchored();
        // A script without keys may publish. Nobody looks for a part that is decided alone.
        self.anchor(last, Slot::MIN);
        // A read can only have seen keys expire, which their owners see by themselves.
        for effect in effects.into_iter().filter(|_| self.transaction.writes).collect::<Vec<_>>() {
            let node = match effect.keys().first() {
                Some(key) => self.place_of(key, &effect).ok_or(Detour::Lost)?,
                None if name(&effect) == "publish" => last,
                None => {
                    self.participants.values_mut().for_each(|it| it.effects.push(effect.clone()));
                    continue;
                }
            };
            self.participant(node).effects.push(effect);
        }
        self.assign_events(events);
        let mut of_copies = reply::elements(replies);
        let mut plan = Vec::new();
        for (call, is_copied) in Arc::clone(&self.transaction.calls).iter().zip(copied) {
            plan.push(match is_copied {
                true => Planned::known(of_copies.next().ok_or_else(lost_link)?.to_vec()),
                false => self.assign_pieces(call, last),
            });
        }
        self.commit().await?;
        Ok(plan.iter().map(|planned| self.reply_to(planned)).collect::<Result<_, _>>()?)
    }
}
