//! A participant: it serves the requests of a link ([`tessera_peer::wire`]).
//!
//! Each request runs in a session that acts for the coordinator's client, with the rights that its
//! user has here. No request waits, so no client holds up the others of its link. The link's own
//! reply waits for the commit of whatever the request depends on.
//!
//! | file | requests |
//! | --- | --- |
//! | `run.rs` | commands and transactions of this shard alone |
//! | `reserve.rs` | intents for the batches of pipelines |
//! | `lock.rs`, `copies.rs` | intents, and copies of their keys |
//! | `step.rs`, `tentative.rs` | tentative writes, and their rollback |
//! | `commit.rs` | two-phase commit |
//! | `workspace.rs` | runs on copies |
//! | `interests.rs` | blocked clients, subscriptions and tracking |
//! | `observe.rs` | MONITOR and SLOWLOG |
//! | `placement.rs` | whether keys are here and free |

mod commit;
mod copies;
mod interests;
mod lock;
mod observe;
pub mod placement;
mod reserve;
mod run;
mod step;
mod tentative;
mod workspace;

pub(super) use commit::{end_part, record_end, send_events};

use crate::client::remote::{Link, Remote, Side};
use crate::push::tracking;
use crate::wait::blocking::Yields;
use crate::{ClientInfo, Engine, Iteration, Mode, Outcome, Session};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::intents::Address;
use tessera_peer::wire::{
    self, Call, Caller, Conditions, Detour, Frame, LARGE_REPLY, Request, Response, TransactionId,
    Verb,
};
use tessera_resp::{Protocol, Reply};
use tessera_slot::Millis;
use tessera_store::SharedGuard;
use tessera_table::{Args, Fail};

/// The response to a request; an error has had no effect.
type Served = Result<Response, Detour>;

/// A request that is being served.
struct Serving<'s, 'i, 'k> {
    engine: &'k Engine,
    global: &'s mut Option<SharedGuard<'k>>,
    iteration: &'s mut Iteration<'i>,
    /// The session that acts for the client.
    session: &'s mut Session,
    protocol: Protocol,
    /// The response waits until the log is committed up to here.
    depends: Option<tessera_slot::Offset>,
}

/// Serves the request of a link.
#[inline(never)]
pub(super) fn serve<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    link: &mut Session,
    args: Args<'_>,
    reply: &mut Reply,
) -> Outcome {
    // The request is copied when it is decoded, and again when its calls run as one.
    let _copies = engine.forwarding.claim_for(2 * args.bytes());
    let payload = args.get(1).filter(|_| args.len() == 2);
    let request = payload.and_then(wire::decode::<(Request<'static>, Conditions)>);
    let is_trusted = engine.acl.of(link).is_unrestricted();
    let Some((Request { caller, asking, verb }, conditions)) = request.filter(|_| is_trusted)
    else {
        let fail = Fail::text("ERR This is no request that the link may make");
        engine.refuse(link, reply, iteration, None, fail);
        return Outcome::Close;
    };
    let is_kept =
        caller.is_kept || matches!(verb, Verb::Await(_) | Verb::Enqueue { .. } | Verb::Listen(_));
    let (mut session, was_kept) = take_session(engine, link, caller.client, is_kept);
    let ends = verb == Verb::End;
    let lacks_room = conditions.lacks_memory
        && match &verb {
            Verb::Exec { calls, watched } => *watched == 0 && !calls.iter().any(Call::writes),
            verb => matches!(verb, Verb::Lock(_) | Verb::Step(_)),
        };
    let protocol = if caller.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
    let session_ref = &mut *session;
    let mut serving =
        Serving { engine, global, iteration, session: session_ref, protocol, depends: None };
    // A client of this node may be beyond the budget already, and must not wait for itself.
    let is_own = link.info.socket.addr == wire::OWN_ADDRESS;
    serving.remote().owner = if is_own { caller.client } else { link.info.id };
    serving.remote().asking = asking.into_owned();
    serving.remote().conditions = conditions;
    serving.remote().uncounted.clear();
    let response = serving.serve_timed(&caller, verb).unwrap_or_else(Response::Detour);
    // ASK tells that keys have left.
    if let Response::Detour(Detour::Ask { .. })
    | Response::Ran { detour: Some(Detour::Ask { .. }), .. } = response
    {
        serving.depend_on_all();
    }
    link.depends = serving.depends;
    link.has_popped = std::mem::take(&mut session.has_popped);
    observe::report_timings(&session, caller.client, reply);
    reply.bulk(&payload_of(response, lacks_room));
    if let Some(Side::Link(link)) = link.side.as_deref_mut() {
        match is_kept || was_kept {
            true if ends => {}
            true => drop(link.kept.insert(caller.client, session)),
            false => link.shared = Some(session),
        }
    }
    Outcome::Next
}

/// Encodes a response. If a request without a lasting effect `lacks_room`, it gets the size of a
/// large one instead. Its coordinator then releases the intent, as after any detour.
fn payload_of(response: Response, lacks_room: bool) -> Vec<u8> {
    let mut payload = Vec::new();
    wire::encode(&Frame::Response(response), &mut payload);
    if lacks_room && payload.len() > LARGE_REPLY {
        return payload_of(Response::Detour(Detour::NeedsRoom(payload.len() as u64)), false);
    }
    payload
}

/// The session for a client, and whether the link has kept one for it.
fn take_session(
    engine: &Engine,
    link: &mut Session,
    client: u64,
    is_kept: bool,
) -> (Box<Session>, bool) {
    let address = Address { client: Some(client), ..link.address() };
    let (found, was_kept) = match link.side.as_deref_mut() {
        Some(Side::Link(Link { kept, shared, .. })) => match kept.remove(&client) {
            Some(session) => (Some(session), true),
            None => (shared.take_if(|_| !is_kept), false),
        },
        _ => (None, false),
    };
    let mut session = found.unwrap_or_else(|| {
        let (peer, own) = (link.info.socket.addr.clone(), link.info.socket.laddr.clone());
        let mut info = ClientInfo::new(engine.clients.next_id(), peer, own, -1, address.thread, 0);
        info.via = Some(address);
        Box::new(Session::new(Arc::new(info), true))
    });
    session.remote.get_or_insert_default().client = client;
    (session, was_kept)
}

impl<'k> Serving<'_, '_, 'k> {
    fn serve(&mut self, caller: &Caller, verb: Verb<'_>) -> Served {
        let needs_user = matches!(
            verb,
            Verb::Run(_)
                | Verb::Exec { .. }
                | Verb::Lock(_)
                | Verb::Reserve { .. }
                | Verb::Evaluate(_)
                | Verb::Await(_)
                | Verb::Step(_)
                | Verb::Enqueue { .. }
        );
        let exists = self.act_for(caller);
        let differs = |rights| rights != self.engine.acl.of(self.session).digest_of_rights();
        if needs_user && (!exists || caller.rights.is_some_and(differs)) {
            let user = if caller.user.is_empty() { b"default" } else { &caller.user[..] };
            return Err(Detour::Refused(format!(
                "NOPERM User {} {} on the node that has these keys",
                String::from_utf8_lossy(user),
                if exists { "needs the same rules for scripts" } else { "does not exist" },
            )));
        }
        match verb {
            Verb::Run(calls) => Ok(self.run(&calls, caller)),
            Verb::Exec { calls, watched } => self.exec(&calls, watched),
            Verb::Step(step) => self.step(&step),
            Verb::Library(function) => Ok(Response::Count(self.engine.library_checksum(&function))),
            Verb::Lock(lock) => self.lock(&lock),
            Verb::Reserve { lock, calls, room } => self.reserve(&lock, &calls, room as usize),
            Verb::Prepare { part, decider } => self.prepare(part.into_owned(), decider),
            Verb::Decide { part, prepared } => self.decide(part.into_owned(), prepared),
            Verb::Settle { id, anchor, commits } => self.settle(id, anchor, commits),
            Verb::Status { id, anchor } => self.status(id, anchor),
            Verb::Release(id) => self.release(id),
            Verb::Forget(id) => self.forget(id),
            Verb::Relay(relay) => Ok(self.relay(*relay)),
            Verb::Evaluate(evaluation) => self.evaluate(evaluation.into_owned()),
            Verb::Await(wants) => self.await_keys(&wants, Yields::Never),
            Verb::Enqueue { wants, in_order: true } => self.await_keys(&wants, Yields::Always),
            Verb::Enqueue { wants, .. } => self.await_keys(&wants, Yields::IfScarce),
            Verb::Leave => Ok(self.leave()),
            Verb::Unwatch => Ok(self.unwatch()),
            Verb::Listen(changes) => Ok(self.listen(&changes)),
            Verb::SlowLog(call) => self.slow_log(caller, &call),
            Verb::End => Ok(self.end_session()),
            Verb::Count(channel) => {
                Ok(Response::Count(self.engine.push.pubsub.receivers(&channel, false) as u64))
            }
        }
    }

    /// Gives the session the state of its client. False: the user does not exist here.
    fn act_for(&mut self, caller: &Caller) -> bool {
        let (engine, session) = (self.engine, &mut *self.session);
        session.no_touch = caller.no_touch;
        session.info.options.resp.store(2 + usize::from(caller.is_resp3), Relaxed);
        if caller.tracks && caller.is_kept && !session.has_tracking() {
            tracking::track(engine, session, interests::tracking_mode(false, None));
        }
        self.set_caching(caller);
        if caller.client == 0 {
            engine.acl.trust(self.session);
            return true;
        }
        engine.acl.act_as(self.session, &caller.user)
    }

    /// The next command's reads are tracked if the client's are.
    fn set_caching(&mut self, caller: &Caller) {
        if let Some(mode) = &mut self.session.tracking {
            mode.caching = caller.tracks && mode.prefixes.is_none();
        }
    }

    fn remote(&mut self) -> &mut Remote {
        self.session.remote.get_or_insert_default()
    }

    fn conditions(&self) -> Option<&Conditions> {
        self.session.remote.as_ref().map(|remote| &remote.conditions)
    }

    /// The time at which a transaction that holds its intent runs here.
    fn time_of(&self, id: TransactionId) -> Millis {
        let proposed = self.conditions().and_then(|conditions| conditions.time);
        self.engine.transactions.lock().time_of(id, proposed, self.iteration.now)
    }

    fn global(&mut self) -> &mut SharedGuard<'k> {
        self.global.get_or_insert_with(|| self.engine.keyspace.enter(self.iteration.thread))
    }

    /// The response may tell of any write so far, and needs the shard's lease.
    fn depend_on_all(&mut self) {
        self.depends = self.depends.max(self.engine.whole_dependence());
    }

    /// Fails unless this node is a primary that serves reads, or with `writes` may add to its log.
    /// That holds for as long as the global lock does.
    fn check_role(&mut self, writes: bool) -> Result<(), Detour> {
        self.global();
        let mode = self.engine.mode();
        let why = match () {
            () if mode.intersects(Mode::LOADING) => {
                "LOADING Redis is loading the dataset in memory"
            }
            () if mode.intersects(Mode::REPLICA | Mode::CHANGING_ROLE) => {
                "CLUSTERDOWN The shard has no primary"
            }
            () if writes && mode.intersects(Mode::WRITES_PAUSED) => {
                "CLUSTERDOWN The shard's failover has not ended"
            }
            () => return Ok(()),
        };
        Err(Detour::Down(why.to_owned()))
    }
}

impl Engine {
    /// Forgets a link that has ended, and its clients. `thread` is the number of the calling
    /// thread, which is not under the global lock.
    pub(crate) fn forget_link(&self, thread: usize, link: &mut Session) {
        let Some(Side::Link(Link { kept, .. })) = link.side.as_deref_mut() else { return };
        let now = Millis(self.host().unix_us() / 1000);
        for mut session in std::mem::take(kept).into_values() {
            interests::forget(self, &mut self.keyspace.enter(thread), (thread, now), &mut session);
        }
        self.with_transactions(|table| table.lose_link(link.info.id));
        self.free_revoked(thread);
    }
}
