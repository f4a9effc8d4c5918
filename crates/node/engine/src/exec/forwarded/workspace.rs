//! Runs on copies of keys.
//!
//! The copies stand in a keyspace of their own, where the usual handlers work on them. The writes,
//! messages and events of the run are collected, and the coordinator sends them to the keys'
//! owners. The run itself changes nothing.

use super::copies::load;
use super::{Served, Serving};
use crate::Engine;
use crate::client::remote::Workspace;
use crate::keys::db::{Hashes, Locks};
use crate::notify::outbox::{self, Held};
use tessera_log::WriteBatch;
use tessera_memory::Scope;
use tessera_peer::wire::{
    ByteBuf, Call, Detour, Evaluation, KeyCopy, KeyEvent, Name, Origin, Response, TOO_LONG,
};
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_store::{AllSlots, Keyspace, KeyspaceOptions, Lookup, Placement};
use tessera_table::Flags;

impl Serving<'_, '_, '_> {
    pub(super) fn evaluate(&mut self, evaluation: Evaluation) -> Served {
        let Evaluation { calls, copies, patterns, is_wide, seed, now } = evaluation;
        self.check_role(false)?;
        self.check_calls(&calls)?;
        for call in &calls {
            self.check_script(self.entry_of(call)?, call)?;
        }
        self.used(copies.iter().map(|copy| &copy.name))?;
        let (engine, begun) = (self.engine, self.engine.host().clock_us());
        let keys = copies.iter().map(|copy| copy.name.clone()).collect();
        self.remote().workspace =
            Some(Workspace { keys, patterns, is_wide, begun, seed, ..Workspace::default() });
        let keyspace = engine.workspaces.lock().pop().unwrap_or_else(|| new_keyspace(engine));
        self.remote().detour = None;
        outbox::open();
        let present = self.iteration.now;
        self.iteration.now = now.map_or(present, Millis);
        let evaluated = Scope::copies(|| self.run_on(&keyspace, &copies, &calls));
        self.iteration.now = present;
        let held = outbox::take();
        let workspace = self.remote().workspace.take().expect("it was set above");
        Scope::copies(|| empty(&keyspace, workspace.keys.iter().chain(&workspace.missing_keys)));
        engine.workspaces.lock().push(keyspace);
        let (replies, writes) = evaluated?;
        // A script has found no memory.
        if let Some(detour) = self.remote().detour.take() {
            return Err(detour);
        }
        if workspace.lacks_something() {
            let Workspace { missing_keys, missing_patterns, needs_wide, .. } = workspace;
            let (keys, patterns) = (Vec::from_iter(missing_keys), Vec::from_iter(missing_patterns));
            return Ok(Response::Needs { keys, patterns, is_wide: needs_wide });
        }
        let uncounted = std::mem::take(&mut self.remote().uncounted);
        if !uncounted.is_empty() {
            return Err(Detour::NeedsSubscribers(Vec::from_iter(uncounted)));
        }
        if workspace.is_late {
            return Err(Detour::Refused(TOO_LONG.to_owned()));
        }
        let (effects, events) = effects_of(writes, held);
        Ok(Response::Evaluated { replies, effects, events })
    }

    /// Runs calls on copies in an empty keyspace. Gives their replies and their writes.
    fn run_on(
        &mut self,
        keyspace: &Keyspace,
        copies: &[KeyCopy],
        calls: &[Call],
    ) -> Result<(ByteBuf, WriteBatch), Detour> {
        let entries =
            calls.iter().map(|call| self.entry_of(call)).collect::<Result<Vec<_>, _>>()?;
        let hashes: Vec<Vec<_>> = (calls.iter().zip(&entries))
            .map(|(call, (command, _))| {
                let positions = command.keys.positions(call.args()).unwrap_or_default();
                positions.into_iter().map(|at| keyspace.locate(call.args().at(at))).collect()
            })
            .collect();
        self.session.lacks_memory = self.conditions().is_some_and(|it| it.lacks_memory);
        let (engine, iteration, session) = (self.engine, &*self.iteration, &mut *self.session);
        let locks = Locks::All(AllSlots::new(keyspace.enter_exclusive()));
        let mut db = engine.db(iteration, session, engine.mode(), locks, Flags::WRITE);
        (db.keyspace, db.expired) = (keyspace, crate::keys::db::ExpiredKeys::Remove);
        db.batch = Some(Box::default());
        copies.iter().try_for_each(|copy| load(self.engine, &mut db, iteration.config, copy))?;
        let mut reply = Reply::new(self.protocol);
        reply.array(calls.len());
        for ((call, &entry), hashes) in calls.iter().zip(&entries).zip(&hashes) {
            let (args, index, start) = (call.args(), call.db as usize, reply.buf.len());
            if let Some(workspace) = session.remote.as_mut().and_then(|it| it.workspace.as_mut()) {
                workspace.note_call(entry.0, args, index);
            }
            (session.db, db.index, db.hashes) = (index, index, Hashes::Found(hashes));
            engine.call(
                &mut db,
                iteration.context(engine),
                session,
                entry,
                args,
                &mut reply,
                false,
            );
            if reply.buf.len() == start {
                reply.ok();
            }
        }
        Ok((reply.buf.into(), *db.batch.take().unwrap_or_default()))
    }
}

impl Engine {
    /// Frees the keyspaces that runs on copies have left for the next ones.
    pub fn free_workspaces(&self) {
        let _unused = std::mem::take(&mut *self.workspaces.lock());
    }
}

fn new_keyspace(engine: &Engine) -> Keyspace {
    let (databases, seed) = (engine.keyspace.databases(), engine.random());
    Keyspace::new(KeyspaceOptions { databases, placement: Placement::Local, seed, threads: 1 })
}

/// Deletes all keys that a run may have made. That is quicker than a walk through all slots.
fn empty<'n>(keyspace: &Keyspace, names: impl Iterator<Item = &'n Name>) {
    let mut global = keyspace.enter_exclusive();
    for name in names.filter(|name| (name.db as usize) < keyspace.databases()) {
        let hash = keyspace.locate(&name.key);
        let mut guard = global.lock(hash.slot());
        if let Lookup::Found(found) = guard.lookup(name.db as usize, &name.key, hash) {
            found.delete();
        }
    }
}

/// The effects and the events of a run, from its writes and from all that it has `held` back.
pub(super) fn effects_of(writes: WriteBatch, held: Vec<Held>) -> (Vec<Call>, Vec<KeyEvent>) {
    let effect = |(db, words): (u32, Vec<&[u8]>)| Call::new(db, Origin::Effect, words);
    let mut effects: Vec<Call> = writes.writes().map(effect).collect();
    let mut events = Vec::new();
    for held in held {
        match held {
            Held::Message { channel, message, sharded } => {
                let verb: &[u8] = if sharded { b"SPUBLISH" } else { b"PUBLISH" };
                effects.push(Call::new(0, Origin::Effect, [verb, &channel, &message]));
            }
            Held::Event { event, name, key, fields } => events.push(KeyEvent {
                name: Name::new(event.db as u32, &key),
                class: event.class.letter(),
                event: name,
                fields: fields.into_iter().map(ByteBuf::from).collect(),
            }),
            Held::Monitored { .. } => {}
        }
    }
    (effects, events)
}
