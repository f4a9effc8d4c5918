//! Between MULTI and EXEC: commands are checked and kept.

use super::{Queued, Transaction, exec};
use crate::client::acl::access;
use crate::context::Holds;
use crate::exec::execute::{Prepared, Refusal};
use crate::exec::route::Route;
use crate::observe::monitor::Origin;
use crate::{Engine, Iteration, Mode, Outcome, Session};
use std::sync::atomic::Ordering::Relaxed;
use tessera_resp::Reply;
use tessera_slot::SlotState;
use tessera_store::SharedGuard;
use tessera_table::{Args, Command, Fail, Flags, Role};

/// Whether a command is barred from transactions: by its flag, or because the server carries it out
/// after its reply.
fn is_barred(command: &Command) -> bool {
    command.flags.contains(Flags::NO_MULTI) || command.role == Role::Replconf
}

/// Whether a call has more arguments than Redis allows, other than the option that Valkey has added
/// to its command. As in Redis, that aborts a transaction.
fn has_stray_argument(command: &Command, args: Args<'_>) -> bool {
    let option = match command.name {
        "move" => "replace",
        "sismember" => "xx",
        _ => return false,
    };
    args.len() > 3 + usize::from(args.is(3, option))
}

impl Session {
    /// How many bytes of commands wait for EXEC.
    pub fn queued_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.memory)
    }

    /// Ends the transaction of another server without running it.
    pub fn discard_transaction(&mut self) {
        self.set_transaction(None);
    }

    /// Begins a transaction, or ends it without running it.
    pub fn set_transaction(&mut self, transaction: Option<Box<Transaction>>) {
        self.transaction = transaction;
        self.note_queue();
    }

    /// Lets others see how much is queued.
    fn note_queue(&self) {
        let queued = self.transaction.as_ref().map_or(-1, |queue| queue.queue.len() as i64);
        self.info.transaction.queued.store(queued, Relaxed);
        self.info.transaction.queued_bytes.store(self.queued_bytes(), Relaxed);
    }
}

/// A command between MULTI and EXEC, EXEC and DISCARD included.
#[cold]
// the pieces of one iteration, all borrowed from different owners
#[allow(clippy::too_many_arguments)]
pub(crate) fn in_transaction<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    session: &mut Session,
    prepared: Prepared,
    command: &'static Command,
    args: Args<'_>,
    reply: &mut Reply,
) -> Outcome {
    let index = Some(prepared.index);
    match command.role {
        Role::Exec => {
            // The coordinator has checked the conditions of a proxy port's client.
            if args.len() > 1
                && !session.is_proxied()
                && let Some(transaction) = &mut session.transaction
            {
                transaction.conditions = Some(Box::new(Queued::new(command, prepared.index, args)));
            }
            let outcome = exec::exec(engine, global, iteration, session, prepared.index, reply);
            if engine.mode().intersects(Mode::MONITORED) && session.transaction.is_none() {
                engine.show_to_monitors(session, command, args, (Origin::Client, iteration.now));
            }
            return outcome;
        }
        Role::Discard => {
            session.set_transaction(None);
            engine.unwatch_all(
                global.get_or_insert_with(|| engine.keyspace.enter(iteration.thread)),
                session,
            );
            reply.ok();
            if engine.mode().intersects(Mode::MONITORED) {
                engine.show_to_monitors(session, command, args, (Origin::Client, iteration.now));
            }
            return Outcome::Next;
        }
        _ if is_barred(command) => {
            let fail = Fail::text("ERR Command not allowed inside a transaction");
            return engine.refuse(session, reply, iteration, index, fail);
        }
        _ if has_stray_argument(command, args) => {
            let fail = Fail::Arity(command.name.into());
            return engine.refuse(session, reply, iteration, index, fail);
        }
        _ => {}
    }
    if engine.mode().intersects(Mode::CLUSTER)
        && !session.is_proxied()
        && let Err(fail) = check_slots(engine, global, iteration, session, prepared, command, args)
    {
        return match fail.into() {
            Refusal::Wait(park) => Outcome::Wait(park),
            Refusal::Fail(fail) => engine.refuse(session, reply, iteration, index, fail),
        };
    }
    let flags = queued_flags(engine, (command, prepared.index), args);
    let selected =
        (command.role == Role::Select).then(|| access::selected(engine, session).named(args.at(1)));
    if let Some(transaction) = &mut session.transaction {
        transaction.selected = selected.flatten().or(transaction.selected);
        transaction.push(command, prepared, args, flags);
    }
    session.note_queue();
    reply.simple("QUEUED");
    Outcome::Next
}

/// The properties of a queued command.
fn queued_flags(engine: &Engine, entry: (&'static Command, u32), args: Args<'_>) -> Flags {
    let mut flags = engine.flags_of(entry.0, args);
    // In a cluster a label query needs the coordinator, as a search does.
    if flags.contains(Flags::WALKS) && Route::of(entry, args) == Route::Search {
        flags.set(Flags::DEFERS, engine.mode().intersects(Mode::CLUSTER));
    }
    flags
}

/// In cluster mode: fails if the command's keys are not served here just now. EXEC looks again.
pub(crate) fn check_slots<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    session: &mut Session,
    prepared: Prepared,
    command: &'static Command,
    args: Args<'_>,
) -> Result<(), Fail> {
    if command.keys.positions(args).is_err() {
        // The error itself belongs to the command's own reply.
        return Ok(());
    }
    let locks = engine.lock(global, iteration, session, prepared.first, command, args)?;
    let mut db = engine.db(iteration, session, engine.mode(), locks, command.flags);
    let is_left_to_exec = match db.hashes.first().map(|hash| db.locks.guard(hash.slot()).state()) {
        // With durable writes an ASK must hold for all keys. The target may have a copy of one that
        // is still here, and the next MIGRATE would undo the transaction's write to that copy.
        Some(SlotState::Migrating { .. }) if engine.mode().intersects(Mode::IN_SYNC) => true,
        // Behind a SELECT only EXEC can tell whether the keys of a slot on the move are here.
        Some(SlotState::Migrating { .. } | SlotState::Importing { .. }) => {
            session.transaction.as_ref().is_some_and(|transaction| transaction.selected.is_some())
        }
        _ => false,
    };
    if is_left_to_exec {
        return Ok(());
    }
    engine.redirect(&mut db, session, command, args, Holds::Await).map_or(Ok(()), Err)
}
