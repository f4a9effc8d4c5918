//! Scripts whose keys are on several shards. They run here, and each of their commands is a step.
//!
//! An undeclared key is not taken in order, so it is not waited for. The attempt retreats, and the
//! next one takes all keys that are known by then from the start.

use super::attempt::Attempt;
use super::steps::Steps;
use super::{CopyReason, Setback, Way};
use crate::hub::TaskId;
use crate::task::{Failure, Task, home, lost_link, name};
use crate::{everywhere, reply, route_of, scan, slow_log};
use std::collections::{BTreeMap, VecDeque};
use tessera_engine::{Route, ScriptRun, ScriptStep, SuspendedScript};
use tessera_memory::Shortage;
use tessera_peer::wire::{Call, Detour, Lock, Name, Response, Step, TOO_MANY_KEYS, Verb};
use tessera_slot::NodeId;

/// The most scripts that a thread runs at once. Each has an interpreter of its own.
const MOST_SCRIPTS: usize = 64;
/// How often a node waits for a library that the primaries have, and for how many milliseconds.
const LIBRARY_TRIES: u32 = 10;
const LIBRARY_WAIT: u64 = 10;
/// The most redirections that one command follows before the transaction starts again.
const HOPS: u32 = 8;

/// The tasks that want to run a script, at most one for each client. The first ones do.
pub(crate) type ScriptQueue = VecDeque<TaskId>;

impl Attempt<'_, '_> {
    /// Makes sure that this node has the script, or the current version of the function.
    pub(super) async fn prepare_script(&mut self, call: &Call) -> Result<(), Setback> {
        let task = self.task;
        let me = self.view.myself().id;
        let script = call.args().at(1);
        if task.shared.engine.lacks_script(call) {
            let detour = Detour::NoScript(script.to_vec().into());
            return Err(self.transaction.prepare_for(me, detour).await);
        }
        let shard = self.nearest_shard();
        if !name(call).starts_with("fcall") || shard == me {
            return Ok(());
        }
        // A replica gets its libraries a little after its primary, and a spare may have missed one.
        self.require_link(shard)?;
        for _ in 0..LIBRARY_TRIES {
            let ticket = task.ask(self.link(shard), &[], Verb::Library(script.to_vec().into()));
            let Ok(Response::Count(checksum)) = task.response(ticket).await else {
                return Err(lost_link().into());
            };
            if checksum == task.shared.engine.library_checksum(script) {
                return Ok(());
            }
            task.nap(LIBRARY_WAIT).await;
        }
        Err(self.transaction.switch_to(Way::OnCopies(CopyReason::Required)))
    }

    /// A participant that has slots, if there is one: this node's primary, if possible.
    pub(super) fn nearest_shard(&self) -> NodeId {
        let own = home(self.view);
        let rank = |node: &NodeId| (self.view.has_slots(*node), *node == own);
        self.participants.keys().copied().max_by_key(rank).expect("there is a participant")
    }
}

impl Steps<'_, '_, '_> {
    /// Runs a script, and returns its reply.
    pub(super) async fn run_script(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let task = self.attempt.task;
        self.run_assigned(Vec::new()).await?;
        let arrived = task.now();
        enter(task).await;
        let entered = task.now();
        self.begun = self.begun.plus(entered.since(arrived));
        self.checked = entered;
        if entered > arrived {
            self.attempt.waited.get_or_insert(0);
        }
        let earlier_round_trips = self.round_trips;
        self.is_scripted = true;
        let result = self.drive(call).await;
        self.is_scripted = false;
        self.needs_memory = false;
        self.is_resp3 = task.caller.is_resp3;
        leave(task);
        let millis = task.now().since(entered);
        self.note_run(call, self.round_trips - earlier_round_trips, millis);
        if result.is_ok() {
            slow_log::note_script(task, call, millis);
        }
        result
    }

    fn note_run(&self, call: &Call, round_trips: u64, millis: u64) {
        let Attempt { task, places, .. } = &*self.attempt;
        let engine = &task.shared.engine;
        let ends = places.first_key_value().zip(places.last_key_value());
        let keys = ends.map(|(first, last)| [&first.0.key[..], &last.0.key[..]]);
        let run = ScriptRun { name: engine.script_name(call), round_trips, millis, keys };
        engine.note_script_run(run, task.hub().unix);
        task.count(|stats| &stats.spanning_scripts, 1);
    }

    async fn drive(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let Task { shared, caller, .. } = self.attempt.task;
        let now = self.attempt.time();
        let lacks_memory = self.attempt.transaction.lacks_memory;
        let script =
            SuspendedScript::new(&shared.engine, shared.thread, caller, call, now, lacks_memory);
        let mut script = script.map_err(|fail| Failure::Refused(fail.to_string()))?;
        let mut reply = Vec::new();
        loop {
            match script.resume(std::mem::take(&mut reply)) {
                ScriptStep::Call { call, is_resp3, needs_memory } => {
                    self.is_resp3 = is_resp3;
                    self.needs_memory = needs_memory;
                    reply = self.run_command(&call).await?;
                }
                ScriptStep::Pause => {
                    self.attempt.task.nap(1).await;
                    self.exchange(Vec::new()).await?;
                }
                ScriptStep::Done(reply) => return Ok(reply),
                // The transaction gives up its keys before it waits.
                ScriptStep::LacksMemory(Shortage::Busy) => {
                    return Err(Detour::lack_of_memory().into());
                }
                ScriptStep::LacksMemory(shortage) => return Err(Failure::from(shortage).into()),
            }
        }
    }

    /// Runs a script's command, whose keys may not be held yet.
    async fn run_command(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let task = self.attempt.task;
        if call.uses_all_keys() {
            self.attempt.transaction.require_all_keys()?;
        }
        if call.args().is(0, "pubsub") && route_of(call) == Route::Nodes {
            self.exchange(Vec::new()).await?;
            self.round_trips += 1;
            return Ok(Box::pin(everywhere::run(task, call, Route::Nodes)).await?);
        }
        for _ in 0..HOPS {
            match self.hold_and_run(call).await {
                Err(Setback::Detour(Detour::Ask { keys, to })) => {
                    keys.iter().for_each(|key| self.attempt.transaction.locator.assume(key, to));
                }
                Ok(reply) if name(call) == "publish" && !reply::is_error(&reply) => {
                    let locator = &mut self.attempt.transaction.locator;
                    let count = Box::pin(locator.subscribers_of(task, call.args().at(1))).await;
                    return Ok(reply::integer(count.cast_signed()));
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
        let mut new_keys = BTreeMap::<NodeId, Vec<Name>>::new();
        for key in call.keys() {
            if key.db as usize >= databases {
                return Ok(reply::error("ERR DB index is out of range"));
            }
            let held_at = places.get(&key).copied();
            let node = held_at.map_or_else(|| transaction.locator.node(view, &key), Ok)?;
            let at_node = new_keys.entry(node).or_default();
            if held_at.is_none() {
                transaction.undeclared.insert(key.clone());
                at_node.push(key);
            }
        }
        if transaction.undeclared.len() > task.hub().config.proxy.max_keys as usize {
            return Err(Failure::refused(TOO_MANY_KEYS).into());
        }
        let is_one_step = new_keys.len() == 1 && !call.uses_all_keys();
        for (node, keys) in new_keys.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            let lock = Lock {
                id: self.attempt.id,
                keys: keys.clone(),
                is_exclusive: self.attempt.transaction.writes,
                extends: self.attempt.add_participant(node, keys[0].slot()).await?,
                ..Lock::default()
            };
            let calls = Vec::from_iter(is_one_step.then(|| call.clone()));
            let step = Step { lock: Some(lock), calls, ..self.new_step() };
            let stepped = self.exchange_one(node, step).await?;
            self.attempt.places.extend(keys.into_iter().map(|key| (key, node)));
            if is_one_step {
                self.keep_effects(node, stepped.effects)?;
                self.attempt.participant(node).events.extend(stepped.events);
                return Ok(reply::body(&stepped.replies).to_vec());
            }
        }
        let calls = std::slice::from_ref(call);
        let planned = self.plan(calls, self.attempt.nearest_shard()).await?.remove(0);
        self.run_assigned(Vec::new()).await?;
        let reply = self.attempt.reply_to(&planned).map_err(|_| lost_link())?;
        for &(node, position) in &planned.pieces {
            self.attempt.participant(node).replies[position] = Vec::new();
        }
        Ok(reply)
    }

    /// SCAN, with the cursors that it has outside a transaction.
    pub(super) async fn scan(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        self.run_assigned(Vec::new()).await?;
        let mut walk = match scan::Walk::new(call) {
            Ok(walk) => walk,
            Err(failure) => return Ok(self.attempt.task.reply_to(&failure)),
        };
        loop {
            let slot = walk.slot();
            let owner = || self.attempt.transaction.locator.owner(self.attempt.view, slot);
            let node = walk.target.map_or_else(owner, Ok)?;
            if !self.attempt.participants.contains_key(&node) {
                return Err(Detour::Moving.into());
            }
            let step =
                Step { calls: vec![walk.next_call(call)], is_scripted: false, ..self.new_step() };
            self.scanned_import = walk.target.map(|_| slot);
            let stepped = self.exchange_one(node, step).await?;
            self.scanned_import = None;
            let reply = reply::body(&stepped.replies);
            if reply::is_error(reply) {
                return Ok(reply.to_vec());
            }
            if let Some(reply) = walk.advance(scan::Step::parse(reply)?) {
                return Ok(reply);
            }
        }
    }
}

/// Waits until the task may run a script. A running one waits for no keys, so it ends soon.
async fn enter(task: &Task) {
    let id = task.hub().current;
    task.hub().scripts.push_back(id);
    task.until(None, |hub| hub.scripts.iter().take(MOST_SCRIPTS).position(|&it| it == id)).await;
}

fn leave(task: &Task) {
    let mut hub = task.hub();
    let position = hub.scripts.iter().position(|&id| id == hub.current);
    hub.scripts.remove(position.expect("it has entered"));
    if let Some(&next) = hub.scripts.get(MOST_SCRIPTS - 1) {
        hub.wake(next);
    }
}
