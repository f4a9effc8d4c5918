//! Calls that cannot run in steps ([`Method`]). They run on copies of their keys, under intents.
//!
//! One participant runs them, and gives their effects. A run that has reached for further keys has
//! changed nothing. Those keys are then held and copied too, and it runs again. Such a key is not
//! taken in order, so it is not waited for: the next attempt asks for it from the start. After a
//! few of those retreats the transaction holds all keys of the cluster, which cannot fail again.

use super::attempt::Attempt;
use super::plan::Plan;
use super::{Method, Setback};
use crate::reply;
use crate::task::{Failure, Lost, home, lost_link, name};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tessera_engine::wire::{
    ByteBuf, Call, Detour, Evaluation, KeyCopy, KeyEvent, Lock, Name, Response, TOO_LONG,
    TOO_MANY_BYTES, TOO_MANY_KEYS, Verb,
};
use tessera_slot::NodeId;

/// The most bytes of [`Method::SmallCopies`].
const SMALL: u64 = 16 << 20;
/// The most bytes and runs of [`Method::QuickCopies`].
const QUICK_BYTES: u64 = 1 << 20;
const QUICK_RUNS: u32 = 4;
/// The time stands still for an attempt's further runs after so many.
const FRESH_RUNS: u32 = 2;

/// The copies of an attempt.
struct Copies {
    by_name: BTreeMap<Name, KeyCopy>,
    /// How many more bytes may be copied.
    room: u64,
}

impl Attempt<'_, '_> {
    pub(super) async fn run_on_copies(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        let room = self.task.hub().config.proxy.max_copy_bytes.0;
        if self.transaction.method == Method::Copies {
            return self.run_within(room).await;
        }
        let is_quick = self.transaction.method == Method::QuickCopies;
        match self.run_within(room.min(if is_quick { QUICK_BYTES } else { SMALL })).await {
            Err(Setback::Detour(Detour::Refused(why))) if why == TOO_MANY_BYTES => {}
            // It has needed many runs to find its keys.
            Err(Setback::Fatal(Failure::Refused(why))) if why == TOO_LONG => {}
            Err(Setback::Detour(Detour::Lost)) if self.was_too_slow() => {}
            result => return result,
        }
        if is_quick {
            return Err(self.fall_back(Method::Steps));
        }
        if !self.may_hold_longer() {
            return Err(Failure::refused(TOO_LONG).into());
        }
        Err(self.fall_back(Method::LongSteps))
    }

    /// Runs the calls on copies of at most `room` bytes.
    async fn run_within(&mut self, room: u64) -> Result<Vec<Vec<u8>>, Setback> {
        let limits = self.task.hub().config.proxy.clone();
        let mut copies = Copies { by_name: BTreeMap::new(), room };
        let mut copied = self.copied_calls();
        self.hold_and_copy(&copied, &mut copies).await?;
        let deadline = self.task.now().plus(limits.max_hold_time.into());
        // A script may make the names of its keys from random numbers, or from the time.
        let (seed, mut now, mut runs) = (self.task.shared.engine.random(), None, 0);
        loop {
            runs += 1;
            if runs > QUICK_RUNS && self.transaction.method == Method::QuickCopies {
                return Err(Failure::refused(TOO_LONG).into());
            }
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
                    let transaction = &mut *self.transaction;
                    transaction.reached.extend(keys);
                    transaction.patterns.extend(patterns.iter().cloned());
                    transaction.copies_all |= is_wide;
                    if transaction.reached.len() > limits.max_keys as usize {
                        return Err(Failure::refused(TOO_MANY_KEYS).into());
                    }
                    if is_wide && !std::mem::replace(&mut transaction.is_wide, true) {
                        return Err(Detour::NeedsCopies.into());
                    }
                    copied = self.copied_calls();
                    self.copy_more(self.copied_keys(&copied), patterns, &mut copies).await?;
                }
                _ => return Err(lost_link().into()),
            }
        }
    }

    /// Takes the intents in order, with the copies that are known to be needed.
    async fn hold_and_copy(&mut self, copied: &[bool], copies: &mut Copies) -> Result<(), Setback> {
        self.connect().await?;
        let wanted = self.copied_keys(copied);
        for node in self.nodes() {
            let mut lock = self.checked_lock_for(node);
            lock.copies = lock.keys.iter().filter(|key| wanted.contains(key)).cloned().collect();
            lock.patterns = self.transaction.patterns.iter().cloned().collect();
            lock.copy_bytes = copies.room;
            let granted = self.lock(node, &lock).await?;
            self.keep(node, granted.copies, copies);
        }
        if self.transaction.is_wide { self.check_coverage() } else { Ok(()) }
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
            by_node.entry(self.transaction.search.node(self.view, &key)?).or_default().push(key);
        }
        for node in self.nodes().into_iter().filter(|_| !patterns.is_empty()) {
            by_node.entry(node).or_default();
        }
        for (node, keys) in by_node {
            let extends = self.participant(node).link.is_some();
            let lock = Lock {
                keys: keys.clone(),
                copies: keys,
                patterns: patterns.clone(),
                copy_bytes: copies.room,
                is_wide: !patterns.is_empty(),
                extends,
                watched: 0,
                ..self.lock_for(node, self.transaction.writes)
            };
            let ticket = self.ask_lock(node, &lock).await?;
            let response = self.task.response(ticket).await;
            let Some(granted) = self.granted(node, response)? else {
                return Err(self.transaction.retreat());
            };
            self.keep(node, granted.copies, copies);
        }
        Ok(())
    }

    fn keep(&mut self, node: NodeId, found: Vec<KeyCopy>, copies: &mut Copies) {
        for copy in found {
            copies.room = copies.room.saturating_sub(copy.payload.len() as u64);
            self.task.count(|stats| &stats.copied_bytes, copy.payload.len() as u64);
            self.places.insert(copy.name.clone(), node);
            copies.by_name.insert(copy.name.clone(), copy);
        }
    }

    /// Has a participant run the `copied` calls: this node's primary, if that is one.
    async fn evaluate(
        &mut self,
        copied: &[bool],
        copies: &Copies,
        (seed, now): (u64, Option<u64>),
    ) -> Result<Response, Setback> {
        let (task, own) = (self.task, home(self.view));
        let node = if self.participants.contains_key(&own) { own } else { self.nodes()[0] };
        let lane = task.hub().script_lane(node);
        let link = task.link(node, lane).await.map_err(|why| why.detour(node))?;
        let calls = self.transaction.calls.iter().zip(copied).filter(|(_, is_copied)| **is_copied);
        let evaluation = Evaluation {
            calls: calls.map(|(call, _)| call.clone()).collect(),
            copies: copies.by_name.values().cloned().collect(),
            patterns: self.transaction.patterns.iter().cloned().collect(),
            is_wide: self.transaction.is_wide && !copied.contains(&false),
            seed,
            now,
        };
        // The copies' reads are tracked at their owners, so this lane needs no session.
        let mut runner = task.clone();
        (runner.caller.is_kept, runner.caller.tracks) = (false, false);
        match runner.response(runner.ask(link, &[], Verb::Evaluate(Cow::Owned(evaluation)))).await {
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
        self.anchor(last, tessera_slot::Slot::MIN);
        // A read can only have seen keys expire, which their owners see by themselves.
        for effect in effects.into_iter().filter(|_| self.transaction.writes).collect::<Vec<_>>() {
            let node = match effect.keys().first() {
                Some(key) => self.place_of(key, &effect).ok_or(Detour::Lost)?,
                None if name(&effect) == "publish" => last,
                None => {
                    self.participants.values_mut().for_each(|it| it.calls.push(effect.clone()));
                    continue;
                }
            };
            self.assign(node, effect);
        }
        let plan = Plan::new(self, copied);
        self.assign_events(events);
        self.commit().await?;
        Ok(plan.replies(self, reply::elements(replies).map(<[u8]>::to_vec).collect())?)
    }
}
