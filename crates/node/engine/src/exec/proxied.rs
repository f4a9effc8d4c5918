//! The commands of a proxy port's client, at the node that it speaks to.
//!
//! They are admitted here as any command is. Those that need other nodes become a [`Job`] for the
//! thread's coordinator, and the client is parked. MULTI queues here. EXEC runs twice: first it
//! leaves a job, and then it joins the replies of that job with those of its local commands.

use super::admission;
use super::execute::Prepared;
use super::route::{Route, changes_access};
use super::transaction::queue;
use crate::client::fieldsets::Fieldsets;
use crate::client::remote::{Job, Side, Work};
use crate::keys::evict;
use crate::{Engine, Iteration, Outcome, Park, ReplyMode, Session};
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_peer::wire::{Call, Caller, OUT_OF_MEMORY, Origin};
use tessera_resp::Reply;
use tessera_slot::Slot;
use tessera_store::SharedGuard;
use tessera_table::{Args, Command, Fail, Flags, Group, Role, index};

/// Runs an admitted command, or leaves it for the coordinator.
#[inline(never)]
#[allow(clippy::too_many_arguments)] // the pieces of one iteration, from different owners
pub(super) fn dispatch<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    session: &mut Session,
    prepared: Prepared,
    command: &'static Command,
    args: Args<'_>,
    reply: &mut Reply,
) -> Outcome {
    let route = Route::for_client(engine, (command, prepared.index), args);
    if let Some(fail) = refusal(engine, session, iteration.config, route, command, args) {
        return engine.refuse(session, reply, iteration, Some(prepared.index), fail);
    }
    let is_queued = session.transaction.is_some() && command.role != Role::AtOnce;
    // One server refuses such a command when it is queued. The keys' owners look again at EXEC.
    if is_queued
        && command.flags.contains(Flags::DENYOOM)
        && evict::room_for(engine, global, iteration, session, command) == evict::Room::None
    {
        let fail = Fail::text(OUT_OF_MEMORY);
        return engine.refuse(session, reply, iteration, Some(prepared.index), fail);
    }
    if route.is_forwarded() && !is_queued {
        session.info.activity.last_command.store(prepared.index as usize + 1, Relaxed);
        engine.observe_forwarded(session, command, args, iteration.now);
        let call = call_of(engine, session.db, &session.fieldsets, command, args);
        return leave(session, Work::Calls(vec![call]), false);
    }
    if command.role == Role::Exec
        && let Some(mut calls) =
            session.transaction.as_ref().and_then(|it| it.to_forward(engine, session))
    {
        if args.len() > 1 {
            calls.push(Some(call_of(engine, session.db, &session.fieldsets, command, args)));
        }
        return leave(session, Work::Exec(calls), true);
    }
    let start = reply.buf.len();
    let ends_watching = match is_queued {
        true => matches!(command.role, Role::Exec | Role::Discard),
        false => matches!(command.name, "unwatch" | "reset"),
    };
    let outcome = match is_queued {
        true => queue::in_transaction(
            engine, global, iteration, session, prepared, command, args, reply,
        ),
        false => engine.run(global, iteration, session, prepared, command, args, reply),
    };
    let Some(proxied) = session.proxied() else { return outcome };
    proxied.is_watching &= !ends_watching;
    let is_info = || !is_queued && command.name == "info" && args.is(0, "info");
    let work = match outcome {
        Outcome::Next if !proxied.changes.is_empty() => {
            Work::Listen(std::mem::take(&mut proxied.changes), reply.buf.split_off(start))
        }
        Outcome::Next if is_info() => Work::Info(reply.buf.split_off(start)),
        _ => return outcome,
    };
    session.keep_whole_reply();
    leave(session, work, false)
}

/// Why a command may not leave this node, or run on it.
fn refusal(
    engine: &Engine,
    session: &Session,
    config: &Config,
    route: Route,
    command: &'static Command,
    args: Args<'_>,
) -> Option<Fail> {
    match route {
        Route::Here if changes_access(command, args) && !engine.shared.is_on() => {
            let text = "ERR Passwords change on all nodes, so they cannot be set together with \
                        directives of one node";
            (command.name == "set").then(|| Fail::text(text))
        }
        Route::Refused => Some(Fail::text(format!(
            "ERR '{}' concerns one node, and is not available on the proxy port",
            command.name
        ))),
        // The other nodes would judge the link's address, and not the client's.
        _ if command.flags.contains(Flags::ADMIN)
            && index::full_name(command).starts_with("debug|") =>
        {
            admission::check_debug_allowed(config, session).err().filter(|_| route.is_forwarded())
        }
        _ => None,
    }
}

fn leave(session: &mut Session, work: Work, runs_again: bool) -> Outcome {
    if let Some(proxied) = session.proxied() {
        proxied.work = Some(work);
    }
    Outcome::Wait(Park::Proxy { runs_again })
}

/// A client's call, under the name that the command table has for it.
pub(super) fn call_of(
    engine: &Engine,
    db: usize,
    fieldsets: &Fieldsets,
    command: &'static Command,
    args: Args<'_>,
) -> Call {
    if matches!(command.group, Group::Hash) && command.name == "set" {
        let head = [b"HIMPORT", args.at(1), args.at(2), &fieldsets.encode(args.at(3))];
        return Call::new(db as u32, Origin::Client, head.into_iter().chain(args.from(4)));
    }
    if engine.renamed.is_none() {
        return Call::of(db, args);
    }
    Call::by_table(db as u32, Origin::Client, command, args)
}

impl Engine {
    /// Adds a parked client's next request to its job, if the two can travel together.
    pub fn join_job(
        &self,
        iteration: &Iteration<'_>,
        session: &mut Session,
        args: Args<'_>,
    ) -> bool {
        let is_plain = |entry, args| Route::of(entry, args) == Route::Keys;
        let Some(entry) = args.get(0).and_then(|_| self.find(args)) else { return false };
        let is_caching = session.tracking.as_ref().is_some_and(|mode| mode.caching);
        if session.reply_mode != ReplyMode::On
            || is_caching
            || !admission::admits(self, session, entry, args, iteration)
            || !is_plain(entry, args)
        {
            return false;
        }
        let call = call_of(self, session.db, &session.fieldsets, entry.0, args);
        let Some(Work::Calls(calls)) = session.proxied().and_then(|it| it.work.as_mut()) else {
            return false;
        };
        let joins =
            calls.len() > 1 || calls[0].entry().is_some_and(|it| is_plain(it, calls[0].args()));
        if joins {
            calls.push(call);
            self.observe_forwarded(session, entry.0, args, iteration.now);
        }
        joins
    }

    /// The slot of a request that has not arrived completely, if it has one key and that is known.
    /// A transaction has the slot of its first command, if its last one has the same.
    pub fn slot_of_unfinished(&self, session: &Session, args: Args<'_>) -> Option<Slot> {
        let slot_of = |args: Args<'_>| {
            let (command, _) = args.get(0).and_then(|_| self.find(args))?;
            let first = command.keys.first().filter(|_| command.keys.is_one())?;
            args.get(first).map(Slot::of_key)
        };
        match session.transaction.as_ref().and_then(|it| it.ends()) {
            Some([first, last]) => slot_of(first).filter(|&slot| slot_of(last) == Some(slot)),
            None => slot_of(args),
        }
    }

    /// The job of a client that was parked with [`Park::Proxy`].
    pub fn take_job(&self, session: &mut Session) -> Option<Job> {
        let search = session.search_call.take().map(|call| Work::Calls(vec![*call]));
        let account = self.acl.of(session);
        let is_restricted = !account.is_unrestricted();
        let is_script = |call: &Call| call.entry().is_some_and(|it| it.0.role.is_script());
        let work = match session.side.as_deref() {
            Some(Side::Proxied(proxied)) => proxied.work.as_ref(),
            _ => search.as_ref(),
        };
        let has_script = match work? {
            Work::Calls(calls) => is_script(&calls[0]),
            Work::Exec(calls) => calls.iter().flatten().any(is_script),
            Work::Listen(..) | Work::Info(_) => false,
        };
        let caller = Caller {
            rights: has_script.then(|| account.digest_of_rights()),
            client: session.info.id,
            user: session.account.as_ref().map(|it| it.name.to_vec()).unwrap_or_default().into(),
            is_resp3: session.info.options.resp.load(Relaxed) > 2,
            no_touch: session.no_touch,
            tracks: session.tracks_reads(),
            is_kept: session.has_tracking(),
            library: session.library,
        };
        if let Some(work) = search {
            return Some(Job { caller, is_restricted, is_watching: false, is_single: true, work });
        }
        let proxied = session.proxied()?;
        let (work, is_watching) = (proxied.work.take()?, proxied.is_watching);
        if let Work::Calls(calls) = &work {
            proxied.is_watching |= calls[0].args().is(0, "watch");
            session.end_caching(None);
        }
        Some(Job { caller, is_restricted, is_watching, is_single: false, work })
    }
}
