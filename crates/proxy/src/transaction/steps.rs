//! Transactions that run step by step: each command runs tentatively at the owner of its keys.
//!
//! The owners return the effects, which become their parts. So a command costs what it changes,
//! whatever the size of its values.
//!
//! An undeclared key is not taken in order, so it is not waited for. The attempt retreats, and the
//! next one takes all keys that are known by then from the start.

use super::attempt::Attempt;
use super::guide::Guide;
use super::plan::Merge;
use super::{Method, Setback};
use crate::link::{Arrived, Lane};
use crate::task::{Failure, Ticket, home, is_script, lost_link, name};
use crate::{LinkId, reply};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tessera_config::table::proxy::DEFAULT_HOLD_TIME;
use tessera_engine::wire::{
    Call, Detour, Lock, Name, Response, STEPS_VERSION, Step, Stepped, TOO_LONG, TOO_MANY_BYTES,
    TOO_MANY_KEYS, Verb,
};
use tessera_slot::{Millis, NodeId, Slot};

/// The most bytes of a transaction's effects. A part must fit into one request.
const MOST_EFFECT_BYTES: usize = 511 << 20;
/// A transaction that runs out of time after so many round trips may be quicker on copies.
const MANY_ROUND_TRIPS: u32 = 16;
/// A script that has waited so many milliseconds for its keys tries copies after so many round
/// trips. Otherwise the clients at the end of the queue would time out.
const LONG_WAIT: u64 = 100;
const CONTENDED_ROUND_TRIPS: u32 = 256;
/// The most redirections that one command follows before the transaction starts again.
const HOPS: u32 = 8;

/// An attempt that holds the keys which its calls declare.
pub(super) struct Steps<'s, 'a, 't> {
    pub(super) attempt: &'s mut Attempt<'a, 't>,
    /// The protocol of the next replies, and whether a script has made the calls.
    pub(super) is_resp3: bool,
    pub(super) is_scripted: bool,
    /// How many more bytes may be copied.
    pub(super) room: u64,
    /// When the hold time began, and the milliseconds that large copies have added to it.
    pub(super) begun: Millis,
    pub(super) extra_time: u32,
    /// The milliseconds before the last renewal of the intents.
    renewed_after: u64,
    is_contended: bool,
    round_trips: u32,
    effect_bytes: usize,
    /// The calls of PUBLISH. One participant sends them all, so they keep their order.
    messages: Vec<Call>,
    /// The importing slot that SCAN is walking.
    scanned_import: Option<Slot>,
}

impl Attempt<'_, '_> {
    /// Runs the calls step by step, and returns their replies.
    pub(super) async fn run_in_steps(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        self.connect().await?;
        let calls = self.transaction.calls.clone();
        for call in calls.iter().filter(|call| is_script(call)) {
            self.prepare_script(call).await?;
        }
        for node in self.nodes() {
            self.link_for_steps(node).await?;
        }
        let queued_at = self.task.now();
        if self.transaction.is_wide {
            self.lock_all().await?;
        } else {
            for node in self.nodes() {
                self.lock(node, &self.checked_lock_for(node)).await?;
            }
        }
        let room = self.task.hub().config.proxy.max_copy_bytes.0;
        let mut steps = Steps {
            is_resp3: self.task.caller.is_resp3,
            is_scripted: false,
            room,
            begun: self.task.now(),
            extra_time: 0,
            renewed_after: 0,
            is_contended: self.has_waited && self.task.now().since(queued_at) > LONG_WAIT,
            round_trips: 0,
            effect_bytes: 0,
            messages: Vec::new(),
            scanned_import: None,
            attempt: self,
        };
        let replies = steps.run_all(&calls).await.map_err(|setback| steps.explain(setback))?;
        for message in steps.messages {
            let last = self.last_anchored();
            // Nobody looks for a part that is decided alone.
            self.anchor(last, Slot::MIN);
            self.assign(last, message);
        }
        self.commit().await?;
        Ok(replies)
    }

    /// The link to a node. If that is of an older release, the transaction runs on copies.
    pub(super) async fn link_for_steps(&mut self, node: NodeId) -> Result<LinkId, Setback> {
        let link = match self.participants.get(&node).and_then(|participant| participant.link) {
            Some(link) => link,
            None => self.task.link(node, Lane::Commands).await.map_err(|why| why.detour(node))?,
        };
        let version = self.task.hub().links.version(link).ok_or_else(lost_link)?;
        if version < STEPS_VERSION { Err(self.fall_back(Method::Copies)) } else { Ok(link) }
    }

    /// Whether large work may extend the hold time. A time that an operator has set is a limit.
    pub(super) fn may_hold_longer(&self) -> bool {
        self.task.hub().config.proxy.max_hold_time == DEFAULT_HOLD_TIME
    }

    /// Ends the attempt. The next one uses another method.
    pub(super) fn fall_back(&mut self, method: Method) -> Setback {
        self.transaction.method = method;
        Detour::NeedsCopies.into()
    }
}

impl Steps<'_, '_, '_> {
    async fn run_all(&mut self, mut calls: &[Call]) -> Result<Vec<Vec<u8>>, Setback> {
        let mut replies = Vec::with_capacity(calls.len());
        while let Some(call) = calls.first() {
            let plain = calls.iter().take_while(|call| self.is_plain(call)).count();
            if plain > 0 {
                replies.extend(self.run_plain(&calls[..plain]).await?);
            } else if is_script(call) {
                replies.push(self.run_script(call).await?);
            } else {
                replies.push(self.run_held(call, calls.len() == 1).await?);
            }
            calls = &calls[plain.max(1)..];
        }
        Ok(replies)
    }

    /// Whether a call is the sum of its pieces, and can be undone.
    fn is_plain(&self, call: &Call) -> bool {
        self.attempt.has_pieces(call) && !name(call).starts_with("flush")
    }

    /// The time for which the steps may hold their keys, in milliseconds.
    fn hold_time(&self) -> u64 {
        u64::from(self.attempt.task.hub().config.proxy.max_hold_time) + u64::from(self.extra_time)
    }

    pub(super) fn is_late(&self) -> bool {
        self.attempt.task.now().since(self.begun) > self.hold_time()
    }

    /// Keeps a transaction from starting again in vain.
    fn explain(&mut self, setback: Setback) -> Setback {
        // The intents are a little older than the steps.
        let is_late = self.attempt.task.now().since(self.begun) > self.hold_time() * 9 / 10;
        let has_expired = is_late && matches!(setback, Setback::Detour(Detour::Lost));
        if has_expired
            && self.round_trips >= MANY_ROUND_TRIPS
            && self.attempt.transaction.method == Method::Steps
        {
            return self.attempt.fall_back(Method::SmallCopies);
        }
        setback
    }

    /// Renews the intents of a long script when that is due. It gets half of the time that other
    /// commands wait for its keys.
    async fn renew(&mut self) -> Result<(), Setback> {
        let task = self.attempt.task;
        let now = task.now();
        if now.since(self.begun) < self.hold_time() / 4 {
            return Ok(());
        }
        task.check_wanted()?;
        self.renewed_after += now.since(self.begun);
        if self.renewed_after > task.hub().timeout() / 2 {
            return Err(Failure::refused(TOO_LONG).into());
        }
        self.begun = now;
        self.broadcast(Step { renews: true, ..self.new_step() }).await
    }

    /// Runs a step without calls at all participants.
    pub(super) async fn broadcast(&mut self, step: Step) -> Result<(), Setback> {
        let steps = self.attempt.nodes().into_iter().map(|node| (node, step.clone())).collect();
        self.exchange(steps).await.map(drop)
    }

    /// Runs a script's command, whose keys may not be held yet.
    pub(super) async fn run_command(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        if call.uses_all_keys() && !std::mem::replace(&mut self.attempt.transaction.is_wide, true) {
            return Err(Detour::NeedsCopies.into());
        }
        if self.attempt.transaction.method == Method::LongSteps {
            self.renew().await?;
        } else if self.is_contended
            && self.round_trips > CONTENDED_ROUND_TRIPS
            && !self.attempt.transaction.has_tried_quick_copies
        {
            self.attempt.transaction.has_tried_quick_copies = true;
            return Err(self.attempt.fall_back(Method::QuickCopies));
        }
        for _ in 0..HOPS {
            match self.hold_and_run(call).await {
                Err(Setback::Detour(Detour::Ask { keys, to })) => {
                    keys.iter().for_each(|key| self.attempt.transaction.search.assume(key, to));
                }
                result => return result,
            }
        }
        Err(Detour::Moving.into())
    }

    /// Nothing has run if this fails with [`Detour::Ask`].
    async fn hold_and_run(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let Attempt { transaction, places, view, task, .. } = &mut *self.attempt;
        let databases = task.shared.engine.keyspace.databases();
        let mut nodes = BTreeSet::new();
        let mut new_keys = BTreeMap::<NodeId, Vec<Name>>::new();
        for key in call.keys() {
            if key.db as usize >= databases {
                return Ok(reply::error("ERR DB index is out of range"));
            }
            let held_at = places.get(&key).copied();
            let node = held_at.map_or_else(|| transaction.search.node(view, &key), Ok)?;
            nodes.insert(node);
            if held_at.is_none() {
                transaction.reached.insert(key.clone());
                new_keys.entry(node).or_default().push(key);
            }
        }
        if transaction.reached.len() > task.hub().config.proxy.max_keys as usize {
            return Err(Failure::refused(TOO_MANY_KEYS).into());
        }
        let is_one_step = nodes.len() == 1 && !call.uses_all_keys();
        for (node, keys) in new_keys {
            let mut step = self.new_step();
            step.lock = Some(self.further_lock(node, keys.clone()));
            step.calls.extend(is_one_step.then(|| call.clone()));
            let stepped = self.exchange_one(node, step).await?;
            self.attempt.places.extend(keys.into_iter().map(|key| (key, node)));
            if is_one_step {
                return self.keep(node, stepped)?.pop().ok_or(lost_link().into());
            }
        }
        self.run_held(call, false).await
    }

    fn further_lock(&mut self, node: NodeId, keys: Vec<Name>) -> Lock {
        let extends = self.attempt.participant(node).link.is_some();
        self.attempt.anchor(node, keys[0].slot());
        let is_exclusive = self.attempt.transaction.writes;
        Lock { id: self.attempt.id, keys, is_exclusive, extends, ..Lock::default() }
    }

    /// Runs a command whose keys are held. `is_last`: no later step needs to see its writes.
    async fn run_held(&mut self, call: &Call, is_last: bool) -> Result<Vec<u8>, Setback> {
        if self.is_plain(call) {
            let mut replies = self.run_plain(std::slice::from_ref(call)).await?;
            return replies.pop().ok_or(lost_link().into());
        }
        if name(call) == "scan" {
            return Box::pin(self.scan(call)).await;
        }
        if call.uses_all_keys() || is_script(call) {
            return Err(self.attempt.fall_back(Method::Copies));
        }
        let Some(guide) = Guide::of(call).filter(|_| !has_bad_timeout(call)) else {
            return Box::pin(self.combine(call, is_last)).await;
        };
        let seen = self.run_plain(&guide.looks(call)).await?;
        let seen: Vec<&[u8]> = seen.iter().map(Vec::as_slice).collect();
        let (acts, merge) = guide.acts(call, &seen, self.is_resp3);
        let replies = self.run_plain(&acts).await?;
        merge.reply(Some(replies.iter().map(Vec::as_slice).collect())).ok_or(lost_link().into())
    }

    /// Runs plain calls in one round trip. The intents hide the order in which the nodes do so.
    pub(super) async fn run_plain(&mut self, calls: &[Call]) -> Result<Vec<Vec<u8>>, Setback> {
        let mut steps = BTreeMap::<NodeId, Step>::new();
        let mut plan: Vec<(Merge, Vec<(NodeId, usize)>)> = Vec::new();
        let own = home(self.attempt.view);
        let is_near = self.attempt.participants.contains_key(&own);
        let keyless = if is_near { own } else { self.attempt.last_anchored() };
        for call in calls {
            let (merge, pieces) = self.attempt.pieces(call, keyless);
            let mut positions = Vec::new();
            for (node, piece) in pieces {
                let step = steps.entry(node).or_insert_with(|| self.new_step());
                positions.push((node, step.calls.len()));
                step.calls.push(piece);
            }
            plan.push((merge, positions));
        }
        let mut replies = BTreeMap::new();
        for (node, stepped) in self.exchange(steps).await? {
            replies.insert(node, self.keep(node, stepped)?);
        }
        let piece = |(node, at): &(NodeId, usize)| replies[node].get(*at).map(Vec::as_slice);
        let merged =
            plan.iter().map(|(merge, pieces)| merge.reply(pieces.iter().map(piece).collect()));
        merged.collect::<Option<_>>().ok_or(lost_link().into())
    }

    /// Adds the effects of a step to its node's part. Returns the replies.
    fn keep(&mut self, node: NodeId, stepped: Stepped) -> Result<Vec<Vec<u8>>, Setback> {
        for effect in stepped.effects {
            self.add_effect(node, effect)?;
        }
        self.attempt.participant(node).events.extend(stepped.events);
        Ok(reply::elements(&stepped.replies).map(<[u8]>::to_vec).collect())
    }

    pub(super) fn add_effect(&mut self, node: NodeId, effect: Call) -> Result<(), Setback> {
        self.effect_bytes += effect.args().bytes() + 8 * effect.args().len();
        if self.effect_bytes > MOST_EFFECT_BYTES {
            return Err(Failure::refused(TOO_MANY_BYTES).into());
        }
        match name(&effect) {
            "publish" => self.messages.push(effect),
            _ => self.attempt.participant(node).calls.push(effect),
        }
        Ok(())
    }

    pub(super) fn new_step(&self) -> Step {
        Step {
            id: self.attempt.id,
            is_resp3: self.is_resp3,
            is_scripted: self.is_scripted,
            copy_bytes: self.room,
            extra_time: self.extra_time,
            ..Step::default()
        }
    }

    /// Runs a step at each of some nodes, in parallel.
    pub(super) async fn exchange(
        &mut self,
        steps: BTreeMap<NodeId, Step>,
    ) -> Result<Vec<(NodeId, Stepped)>, Setback> {
        self.round_trips += 1;
        let mut tickets = Vec::with_capacity(steps.len());
        for (&node, step) in &steps {
            tickets.push(self.send(node, step).await?);
        }
        let mut results = Vec::with_capacity(steps.len());
        for ((&node, step), ticket) in steps.iter().zip(tickets) {
            results.push((node, self.receive(node, step, ticket).await?));
        }
        Ok(results)
    }

    pub(super) async fn exchange_one(
        &mut self,
        node: NodeId,
        step: Step,
    ) -> Result<Stepped, Setback> {
        self.round_trips += 1;
        let ticket = self.send(node, &step).await?;
        self.receive(node, &step, ticket).await
    }

    async fn send(&mut self, node: NodeId, step: &Step) -> Result<Ticket, Setback> {
        if self.is_late() {
            return Err(Detour::Lost.into());
        }
        let link = self.attempt.link_for_steps(node).await?;
        self.attempt.participant(node).link = Some(link);
        let search = &self.attempt.transaction.search;
        let keys = step.lock.iter().flat_map(|lock| &lock.keys);
        let asked = keys.filter(|key| search.is_asked(key)).map(Name::slot);
        let asking: Vec<Slot> = asked.chain(self.scanned_import).collect();
        Ok(self.attempt.task.ask(link, &asking, Verb::Step(Box::new(Cow::Borrowed(step)))))
    }

    async fn receive(
        &mut self,
        node: NodeId,
        step: &Step,
        mut ticket: Ticket,
    ) -> Result<Stepped, Setback> {
        let task = self.attempt.task;
        loop {
            let deadline = task.now().plus(self.hold_time());
            let response = match task.arrival(ticket, Some(deadline)).await {
                Some(Arrived::Response(response)) => response,
                // A copy may just be too large for the hold time. Otherwise the node is stalled.
                None if step.guests.is_some() || !step.copies.is_empty() => {
                    return Err(Detour::Lost.into());
                }
                _ => return Err(lost_link().into()),
            };
            match response {
                Response::Stepped(stepped) => return Ok(stepped),
                Response::Contended => return Err(self.attempt.transaction.retreat()),
                // Another thread has a slot locked.
                Response::Detour(Detour::Busy) => task.nap(1).await,
                Response::Detour(Detour::NeedsCopies) => {
                    return Err(self.attempt.fall_back(Method::Copies));
                }
                Response::Detour(detour) => return Err(detour.into()),
                _ => return Err(lost_link().into()),
            }
            ticket = self.send(node, step).await?;
        }
    }

    /// SCAN, with the cursors that it has outside a transaction.
    async fn scan(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let mut walk = match crate::scan::Walk::new(call) {
            Ok(walk) => walk,
            Err(failure) => return Ok(self.attempt.task.reply_to(&failure)),
        };
        loop {
            let slot = walk.slot();
            let owner = || self.attempt.transaction.search.owner(self.attempt.view, slot);
            let node = walk.target.map_or_else(owner, Ok)?;
            let step =
                Step { calls: vec![walk.next_call(call)], is_scripted: false, ..self.new_step() };
            self.scanned_import = walk.target.map(|_| slot);
            let stepped = self.exchange_one(node, step).await?;
            self.scanned_import = None;
            let reply = reply::body(&stepped.replies);
            if reply::is_error(reply) {
                return Ok(reply.to_vec());
            }
            if let Some(reply) = walk.advance(crate::scan::Step::parse(reply)?) {
                return Ok(reply);
            }
        }
    }
}

/// Whether a call is a blocking move that its handler must refuse. Its guide ignores the timeout.
fn has_bad_timeout(call: &Call) -> bool {
    let args = call.args();
    matches!(name(call), "blmove" | "brpoplpush")
        && tessera_engine::deadline_in_seconds(args.at(args.len() - 1), Millis(0)).is_err()
}
