//! A fast path for the most common commands: GET, and SET with at most an expiry.
//!
//! It does what their handlers do in a [pipeline](super::pipeline), without building a context.
//! Every other case is left to the handlers, before anything has changed.

use super::record::push_request;
use crate::context::PlainSet;
use crate::keys::db::store;
use crate::keys::time_form::TimeForm;
use crate::{Engine, Iteration, Session};
use tessera_log::WriteBatch;
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_store::{Found, KeyHash, Lookup, SlotGuard, StringRef};
use tessera_table::{Args, Command, Group};

/// A string of so many bytes is shared with its reply, not copied.
pub const SHARED_FROM: usize = 4000;

/// A request for the fast path.
#[derive(Clone, Copy)]
pub(super) struct Plain<'a> {
    args: Args<'a>,
    /// `None` for GET.
    set: Option<PlainSet>,
}

impl<'a> Plain<'a> {
    #[inline(always)]
    pub(super) fn of(command: &Command, args: Args<'a>, now: Millis) -> Option<Plain<'a>> {
        let expiring = |value: usize, form: TimeForm, time: usize| {
            let until = form.moment(args.at(time), now, "set").ok().filter(|&until| until > now)?;
            Some(PlainSet { value, until: Some(until), keeps_expiry: false })
        };
        let set = match (command.name, args.len()) {
            // HIMPORT has a subcommand SET.
            _ if !matches!(command.group, Group::String) => return None,
            ("get", 2) => None,
            ("set", 3) => Some(PlainSet { value: 2, until: None, keeps_expiry: false }),
            ("set", 5) if args.is(3, "ex") => Some(expiring(2, TimeForm::Ex, 4)?),
            ("set", 5) if args.is(3, "px") => Some(expiring(2, TimeForm::Px, 4)?),
            ("set", 5) if args.is(3, "pxat") => Some(expiring(2, TimeForm::PxAt, 4)?),
            ("setex", 4) => Some(expiring(3, TimeForm::Ex, 2)?),
            ("psetex", 4) => Some(expiring(3, TimeForm::Px, 2)?),
            _ => return None,
        };
        Some(Plain { args, set })
    }

    #[inline(always)]
    pub(super) fn is_write(&self) -> bool {
        self.set.is_some()
    }

    /// Adds the command to a batch, if it is a write.
    #[inline(always)]
    pub(super) fn record(&self, batch: &mut WriteBatch, db: usize) {
        match self.set {
            None => {}
            // The log has only absolute times.
            Some(set) if set.until.is_none() || self.args.len() == 5 && self.args.is(3, "pxat") => {
                push_request(batch, db, self.args);
            }
            Some(set) => set.with_words(self.args, |words| batch.push(db, words)),
        }
    }

    /// Runs the command in its locked slot, without logging it. `None`: it needs its handler.
    #[inline(always)]
    pub(super) fn run(
        &self,
        engine: &Engine,
        (guard, hash): (&mut SlotGuard<'_>, KeyHash),
        iteration: &Iteration<'_>,
        session: &Session,
        reply: &mut Reply,
    ) -> Option<()> {
        let Plain { args, set } = self;
        if set.is_some() && guard.is_marked() {
            return None;
        }
        let stats = engine.stats.thread(iteration.thread);
        match (guard.lookup(session.db, args.at(1), hash), set) {
            (Lookup::Found(found), _) if found.expiry().is_some_and(|at| at <= iteration.now) => {
                return None;
            }
            (lookup, Some(set)) => {
                let access = engine.keyspace.fresh_access(iteration.now);
                store(lookup, args.string(set.value), set.until, access);
                stats.bump(|stats| &stats.dirty, 1);
                reply.ok();
            }
            (Lookup::Found(found), None) => {
                read(engine, found, iteration, session, reply)?;
                stats.bump(|stats| &stats.hits, 1);
            }
            (Lookup::Vacant(_), None) => {
                reply.null();
                stats.bump(|stats| &stats.misses, 1);
            }
        }
        Some(())
    }
}

/// Replies with a small string. `None`: the value is something else.
#[inline(always)]
fn read(
    engine: &Engine,
    mut found: Found<'_, '_>,
    iteration: &Iteration<'_>,
    session: &Session,
    reply: &mut Reply,
) -> Option<()> {
    match found.string()? {
        StringRef::Bytes(bytes) if bytes.len() >= SHARED_FROM => return None,
        StringRef::Bytes(bytes) => reply.bulk(bytes),
        StringRef::Integer(number) => reply.bulk_integer(number),
    }
    if !session.no_touch && iteration.config.memory.maxmemory_policy.counts_reads() {
        found.touch(engine.keyspace.fresh_access(iteration.now));
    }
    Some(())
}
