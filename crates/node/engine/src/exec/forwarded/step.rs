//! One step of a transaction: calls that run tentatively, under its intent.
//!
//! Their writes, messages and events go to the coordinator, which sends them back in this node's
//! part. Until then the writes stay in the keyspace for the next steps (`tentative.rs`).
//!
//! A *dry run* is rolled back before its slots are unlocked. It may use copies of other nodes'
//! keys, so a command that combines values can run where the largest of them is.

use super::placement::Used;
use super::run::Memory;
use super::tentative::muted;
use super::{Served, Serving, copies, workspace};
use crate::client::remote::Stepping;
use crate::context::PROPAGATED;
use crate::iteration::CallContext;
use crate::keys::db::{Db, ExpiredKeys, Hashes, store};
use crate::keys::undo::Undo;
use crate::notify::outbox;
use crate::{Engine, FinishedCall, Session};
use std::collections::BTreeSet;
use std::ops::Range;
use tessera_peer::wire::{
    Call, Detour, Name, Origin, Response, Step, Stepped, TOO_MANY_BYTES, TransactionId,
};
use tessera_resp::{Protocol, Reply};
use tessera_slot::Slot;
use tessera_store::NewValue;
use tessera_table::{Command, Flags, Group};

/// Values take up to so many times more memory in an undo log than their copies have bytes.
const UNDO_OVERHEAD: u64 = 4;

type Entry = (&'static Command, u32);

/// A step whose slots are locked.
struct Running<'r> {
    engine: &'r Engine,
    context: CallContext<'r>,
    step: &'r Step,
    /// For each call: its entry, and the range of its keys among the iteration's hashes.
    entries: &'r [(Entry, Range<usize>)],
}

impl Serving<'_, '_, '_> {
    /// Runs a step. The response is not held back: the commit confirms what it tells.
    pub(super) fn step(&mut self, step: &Step) -> Served {
        if let Some(lock) = &step.lock {
            match self.lock_and_look(lock) {
                Err(Detour::Busy | Detour::Queued) => return Ok(Response::Contended),
                locked => drop(locked?),
            }
        }
        self.check_memory()?;
        let mut names = step.copies.clone();
        let mut entries = Vec::with_capacity(step.calls.len());
        let mut needs_global = false;
        self.iteration.hashes.clear();
        for call in &step.calls {
            let keys = call.keys();
            let entry @ (command, _) = self.admit_step(call, keys.is_empty())?;
            needs_global |=
                keys.is_empty() && !matches!(command.group, Group::Connection | Group::PubSub);
            let hashes = &mut *self.iteration.hashes;
            let first = hashes.len();
            let positions = command.keys.positions(call.args()).unwrap_or_default();
            hashes.extend(
                positions.iter().map(|&at| self.engine.keyspace.locate(call.args().at(at))),
            );
            entries.push((entry, first..hashes.len()));
            names.extend(keys);
        }
        // The handler refuses a database that does not exist.
        names.retain(|name| (name.db as usize) < self.engine.keyspace.databases());
        let remote_keys = step.remote_keys.iter().flatten().map(|copy| &copy.name);
        let remote_keys: BTreeSet<&Name> = remote_keys.collect();
        names.retain(|name| !remote_keys.contains(name));
        let mut used = self.used(names.iter().chain(remote_keys))?;
        used.is_wide = needs_global;
        used.writes = entries.iter().any(|((command, _), _)| command.flags.intersects(PROPAGATED));
        self.check_role(used.writes)?;
        let stepped = self.run_step(step, &entries, &names, &used);
        // SCAN has come to a slot that is not here.
        self.remote().detour.take().map_or(stepped, Err).map(Response::Stepped)
    }

    /// The entry of a call that may run now.
    fn admit_step(&mut self, call: &Call, is_keyless: bool) -> Result<Entry, Detour> {
        let is_undoable = |(command, _): &Entry| {
            !command.role.is_script() && !command.flags.intersects(Flags::EXCLUSIVE | Flags::ADMIN)
        };
        let entry = call.entry().filter(is_undoable).ok_or(Detour::NeedsCopies)?;
        if !is_keyless || call.origin == Origin::Client {
            self.admit_calls(std::slice::from_ref(call), Memory::Granted)?;
        } else if call.db as usize >= self.engine.keyspace.databases() {
            return Err(Detour::Refused("ERR DB index is out of range".to_owned()));
        }
        Ok(entry)
    }

    /// Locks the slots, and runs the step if the intent holds the keys with these `names`.
    fn run_step(
        &mut self,
        step: &Step,
        entries: &[(Entry, Range<usize>)],
        names: &[Name],
        used: &Used<'_>,
    ) -> Result<Stepped, Detour> {
        let engine = self.engine;
        let crate::Iteration { config, now, hooks, thread, .. } = *self.iteration;
        let slots: Vec<Slot> = used.keys.iter().map(|(_, key)| key.hash.slot()).collect();
        let time = self.time_of(step.id);
        let keeps = used.writes && step.remote_keys.is_none();
        self.with_keys(used, |db, session| {
            // The undo log is taken first, so nobody rolls it back after the intent was checked.
            let mut writes = engine.tentative.lock().remove(&step.id);
            let begun = engine.transactions.lock().begin_step(step, names, keeps, now);
            let result = begun.ok_or(Detour::Lost).and_then(|is_exclusive| {
                db.now = time;
                take_linked_keys(engine, db, step.id, names)?;
                if keeps {
                    writes.get_or_insert_default();
                } else if !is_exclusive {
                    check_unexpired(engine, db, step.id, names)?;
                }
                let context =
                    CallContext { config, now: time, hooks, stats: engine.stats.thread(thread) };
                let running = Running { engine, context, step, entries };
                muted(db, &slots, |db| running.run(db, session, writes.as_mut()))
            });
            engine.tentative.lock().extend(writes.map(|writes| (step.id, writes)));
            result
        })
    }
}

/// Adds the keys to which these link to the intent. A write to one of those may change a named key,
/// and a rollback would lose that change.
fn take_linked_keys(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    id: TransactionId,
    names: &[Name],
) -> Result<(), Detour> {
    let mut are_free = true;
    for name in names {
        for key in db.linked_in_slot(name.db as usize, &name.key) {
            are_free &= engine.transactions.lock().take_if_free(id, &key);
        }
    }
    if are_free { Ok(()) } else { Err(Detour::Lost) }
}

/// Fails if a key has expired since an earlier step saw it. Readers share their keys, and another
/// one may have removed it.
fn check_unexpired(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    id: TransactionId,
    names: &[Name],
) -> Result<(), Detour> {
    for name in names {
        db.index = name.db as usize;
        let exists = db.peek_hiding(db.place(&name.key)).is_some();
        if !engine.transactions.lock().note_read(id, name, exists) {
            return Err(Detour::Lost);
        }
    }
    Ok(())
}

impl Running<'_> {
    fn run(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        writes: Option<&mut Box<Undo>>,
    ) -> Result<Stepped, Detour> {
        let copies = copies::excerpts(self.engine, db, session, self.step)?;
        let stepped = match (&self.step.remote_keys, writes) {
            (Some(_), _) => self.dry_run(db, session)?,
            (None, Some(undo)) => {
                let stepped = self.run_calls(db, session, undo);
                let limit = UNDO_OVERHEAD * self.context.config.proxy.max_copy_bytes.0;
                if undo.bytes() as u64 > limit {
                    return Err(Detour::Refused(TOO_MANY_BYTES.to_owned()));
                }
                stepped
            }
            // Reads may remove expired keys, or update a cache. Later commands will do that again.
            (None, None) => Stepped { effects: Vec::new(), ..self.dry_run(db, session)? },
        };
        Ok(Stepped { copies, ..stepped })
    }

    /// Runs the calls with the remote keys in the keyspace, and leaves it as it was.
    fn dry_run(&self, db: &mut Db<'_, '_>, session: &mut Session) -> Result<Stepped, Detour> {
        let remote_keys = self.step.remote_keys.as_deref().unwrap_or_default();
        // The copies are gone again at the end, and must cost no key meanwhile.
        let (_unsettled, mut displaced) = (tessera_memory::Unsettled::begin(), Vec::new());
        // A slot that is being imported or deleted may have a key with the same name.
        for remote_key in remote_keys {
            db.index = remote_key.name.db as usize;
            if let Some(found) = db.peek_due(db.place(&remote_key.name.key)) {
                let access = found.entry().access();
                displaced.push((&remote_key.name, access, found.remove()));
            }
        }
        let loaded = remote_keys
            .iter()
            .try_for_each(|it| copies::load(self.engine, db, self.context.config, it));
        let mut undo = Box::default();
        let stepped = loaded.map(|()| self.run_calls(db, session, &mut undo));
        undo.roll_back(db);
        for remote_key in remote_keys {
            db.index = remote_key.name.db as usize;
            if let Some(found) = db.peek_due(db.place(&remote_key.name.key)) {
                found.delete();
            }
        }
        for (name, access, (value, expiry)) in displaced {
            let lookup = db.lookup_in(name.db as usize, db.place(&name.key));
            store(lookup, NewValue::Owned(value), expiry, access);
        }
        stepped
    }

    fn run_calls(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        undo: &mut Box<Undo>,
    ) -> Stepped {
        let Step { calls, remote_keys, is_resp3, .. } = self.step;
        let mut reply = Reply::new(if *is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 });
        reply.array(calls.len());
        db.batch = Some(Box::default());
        db.undo = Some(std::mem::take(undo));
        let stepping =
            if remote_keys.is_some() { Stepping::WithRemoteKeys } else { Stepping::OnOwnKeys };
        let remote = session.remote.get_or_insert_default();
        remote.stepping = Some(stepping);
        remote.step_of = Some(self.step.id);
        outbox::open();
        let Hashes::Found(hashes) = db.hashes else { unreachable!("no call has run yet") };
        for (call, (entry, keys)) in calls.iter().zip(self.entries) {
            db.hashes = match self.step.is_scripted {
                true => Hashes::Own(hashes[keys.clone()].to_vec()),
                false => Hashes::Found(&hashes[keys.clone()]),
            };
            self.run_call(db, session, call, *entry, &mut reply);
        }
        let held = outbox::take();
        let remote = session.remote.get_or_insert_default();
        remote.stepping = None;
        remote.step_of = None;
        *undo = db.undo.take().expect("it was set above");
        let (effects, events) = workspace::effects_of(*db.batch.take().unwrap_or_default(), held);
        Stepped { replies: reply.buf.into(), effects, events, copies: Vec::new() }
    }

    fn run_call(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        call: &Call,
        entry: Entry,
        reply: &mut Reply,
    ) {
        db.index = call.db as usize;
        session.db = db.index;
        let expired = db.expired;
        if call.origin == Origin::Effect {
            session.applies_effect = true;
            db.expired = ExpiredKeys::Show;
        }
        let start = reply.buf.len();
        let stopwatch = self.context.hooks.stopwatch;
        let begun = (stopwatch.ticks)();
        self.engine.call(db, self.context, session, entry, call.args(), reply, false);
        if stopwatch.is_running() {
            let finished = FinishedCall {
                index: entry.1,
                args: call.args(),
                nanos: stopwatch.nanos(begun, (stopwatch.ticks)()),
                request: call.args().bytes(),
                reply: reply.buf.len() - start,
                is_nested: self.step.is_scripted,
            };
            self.engine.note_call(&session.info, self.context, &finished);
        }
        if reply.buf.len() == start {
            reply.ok();
        }
        session.applies_effect = false;
        db.expired = expired;
    }
}
