//! The commands of a transaction that run before its atomic part, on a normal port.
//!
//! EXEC leaves one of them to a search thread, and runs again with its reply, until none is left.
//! `order.rs` chooses them.

use super::order::{self, Holding, Order};
use super::{Source, Transaction};
use crate::exec::execute::Refusal;
use crate::exec::route::{NEEDS_ALL_SHARDS, Route};
use crate::indexes::job::SearchJob;
use crate::wait::deferred::{self, Deferred, Gap, Task};
use crate::{DelayedReply, Engine, Iteration, Mode, Park, Session};
use tessera_collections::Kind;
use tessera_peer::wire::{Call, Name, Origin};
use tessera_resp::Protocol;
use tessera_store::SharedGuard;
use tessera_table::{Fail, Flags};

/// How far a transaction is with its early commands.
#[derive(Default)]
pub(super) struct Early {
    /// The commands without a reply, the next one last. `None`: they have not been chosen.
    left: Option<Vec<(usize, Call)>>,
    /// One that makes a change has been started.
    has_begun: bool,
    /// One of them has had an effect.
    has_changed: bool,
}

impl Transaction {
    /// Whether EXEC must call [`Transaction::run_early`] first.
    #[inline]
    pub(super) fn may_have_early(&self, session: &Session) -> bool {
        self.some.contains(Flags::DEFERS) && !session.follows() && session.remote.is_none()
    }

    /// Runs the commands that come before the atomic part.
    ///
    /// # Errors
    /// The reply to EXEC if the order cannot be kept, or the wait for a command's reply.
    #[cold]
    pub(super) fn run_early<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &Iteration<'_>,
        session: &Session,
        protocol: Protocol,
    ) -> Result<(), Refusal> {
        if self.early.left.is_none() {
            let global = global.get_or_insert_with(|| engine.keyspace.enter(iteration.thread));
            self.early.left = Some(self.choose_early(engine, global, iteration, session)?);
        }
        while let Some((at, call)) = self.early.left.as_ref().and_then(|left| left.last()) {
            let index = self.queue[*at].index as usize;
            let counters = &engine.stats.thread(iteration.thread).by_command[index];
            crate::stats::bump(&counters.calls, 1);
            self.early.has_begun |= order::is_change(call);
            let job = SearchJob::of_client(engine, session, call.clone(), protocol);
            let gaps = vec![Gap { at: 0, index, task: Task::Search(Box::new(job)) }];
            let offset = session.last_write;
            let reply = DelayedReply { offset, ..DelayedReply::default() };
            match engine.host().defer(&session.info, Deferred::new(reply, protocol, gaps)) {
                Some(deferred) => {
                    self.note_early(deferred::carry_out(engine, iteration.thread, deferred).bytes)
                }
                None => return Err(Refusal::Wait(Park::Early)),
            }
        }
        Ok(())
    }

    fn choose_early(
        &self,
        engine: &Engine,
        global: &mut SharedGuard<'_>,
        iteration: &Iteration<'_>,
        session: &Session,
    ) -> Result<Vec<(usize, Call)>, Fail> {
        let mut db = session.db;
        let mut calls = Vec::new();
        for queued in &self.queue {
            let (command, args) = (queued.command, queued.args());
            if engine.mode().intersects(Mode::CLUSTER)
                && Route::of((command, queued.index), args) == Route::Search
            {
                return Err(super::discarded(&Fail::text(NEEDS_ALL_SHARDS)));
            }
            db = queued.selects(engine).unwrap_or(db);
            calls.push(Some(Call::by_table(db as u32, Origin::Client, command, args)));
        }
        let is_conditional = self.conditions.is_some() || !session.watched.is_empty();
        let order = Order { engine, calls: &calls, is_proxied: false, is_conditional };
        if !order.is_open() {
            return Ok(Vec::new());
        }
        let mut obstacle = None;
        let mut look = |name: &Name| {
            let hash = engine.keyspace.locate(&name.key);
            let guard = global.lock_within(hash.slot(), iteration.wait_budget);
            let Ok(guard) = guard.map_err(|busy| obstacle = Some(busy)) else {
                return Holding::Nothing;
            };
            let entry = guard.entry(name.db as usize, &name.key, hash);
            match entry.map(|entry| entry.any_collection().map(|it| it.kind())) {
                None => Holding::Nothing,
                Some(Some(Kind::Hash | Kind::Module)) => Holding::Document,
                Some(_) => Holding::Other,
            }
        };
        let early = order.early(&engine.search.catalog(), &mut look);
        obstacle.map_or(Ok(()), Err)?;
        let take = |at: usize| Some((at, calls[at].take()?));
        Ok(early.map_err(Fail::text)?.into_iter().rev().filter_map(take).collect())
    }

    fn note_early(&mut self, reply: Vec<u8>) {
        let Some((at, call)) = self.early.left.as_mut().and_then(Vec::pop) else { return };
        self.early.has_changed |= order::is_change(&call) && !reply.starts_with(b"-");
        // EXEC has been admitted, and a transaction that has begun does not run out of memory.
        self.some.remove(Flags::DENYOOM);
        self.queue[at].source = Source::Replied(reply.into());
    }

    /// The refusal of an EXEC that does not run its atomic part because of `cause`.
    pub(crate) fn explain(&self, cause: Fail) -> Fail {
        match self.early.has_changed {
            true => Fail::text(order::partly_run(&cause.to_string())),
            false => cause,
        }
    }
}

impl Session {
    /// Whether its EXEC may have made a change, and must run to its end even without a client.
    pub fn must_finish_exec(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.early.has_begun)
    }

    /// Takes the reply that a client has waited for with [`Park::Early`].
    pub fn finish_early(&mut self, reply: Vec<u8>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.note_early(reply);
        }
    }
}
