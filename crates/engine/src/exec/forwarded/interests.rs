//! A participant keeps these for a client between its requests: its place in the queues of keys,
//! its watched keys, its subscriptions and its tracking.

use super::{Served, Serving};
use crate::peer::wire::{ByteBuf, Detour, Interest, Name, Response, Want};
use crate::push::tracking::{self, Choice};
use crate::wait::blocking::ReadyKey;
use crate::{Engine, Session};
use tessera_slot::Millis;
use tessera_store::SharedGuard;

/// The tracking of a remote session. Each request says whether its reads count.
pub(super) fn tracking_mode(noloop: bool, prefixes: Option<&[ByteBuf]>) -> tracking::Mode {
    let choice = if prefixes.is_some() { Choice::All } else { Choice::OptIn };
    let prefixes = prefixes.map(|all| all.iter().map(|prefix| prefix[..].into()).collect());
    tracking::Mode { redirect: 0, choice, noloop, prefixes, caching: false }
}

/// Forgets all that a remote session has here.
pub(super) fn forget(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    moment: (usize, Millis),
    session: &mut Session,
) {
    engine.leave_signalled(global, moment, session, &[]);
    engine.unwatch_all(global, session);
    tracking::untrack(engine, session);
    engine.end_monitoring(session);
    let address = session.address();
    for (space, name) in session.remote.iter_mut().flat_map(|it| std::mem::take(&mut it.relayed)) {
        engine.push.relay.remove(space, &name, address);
    }
}

impl Serving<'_, '_, '_> {
    fn with_global(
        &mut self,
        work: impl FnOnce(&mut SharedGuard<'_>, (usize, Millis), &mut Session),
    ) {
        let (thread, now) = (self.iteration.thread, self.iteration.now);
        let global = self.global.get_or_insert_with(|| self.engine.keyspace.enter(thread));
        work(global, (thread, now), self.session);
    }

    pub(super) fn await_keys(&mut self, wants: &[(Name, Want)]) -> Served {
        let engine = self.engine;
        self.check_role(false)?;
        let used = self.used(wants.iter().map(|(name, _)| name))?;
        let keys = used.keys.iter().map(|&(db, key)| ReadyKey::of(db, key));
        let wants: Vec<_> = keys.zip(wants.iter().map(|(_, want)| want.clone())).collect();
        self.with_global(|global, moment, session| {
            engine.leave_signalled(global, moment, session, &wants);
        });
        let found =
            self.with_keys(&used, |db, session| match used.obstacle(engine, db, session) {
                Some(obstacle) => Err(obstacle),
                None if wants.is_empty() => Err(Detour::Lost),
                None => Ok(engine.await_signal(db, session, wants)),
            })?;
        // A timeout will tell the client that the keys were empty.
        self.depend_on_all();
        Ok(Response::Awaiting(found))
    }

    pub(super) fn leave(&mut self) -> Response {
        let engine = self.engine;
        self.with_global(|global, moment, session| {
            engine.leave_signalled(global, moment, session, &[])
        });
        Response::Done
    }

    pub(super) fn unwatch(&mut self) -> Response {
        let engine = self.engine;
        self.with_global(|global, _, session| engine.unwatch_all(global, session));
        Response::Done
    }

    pub(super) fn end_session(&mut self) -> Response {
        let engine = self.engine;
        self.with_global(|global, moment, session| forget(engine, global, moment, session));
        Response::Done
    }

    pub(super) fn listen(&mut self, changes: &[Interest]) -> Response {
        let (engine, address) = (self.engine, self.session.address());
        for change in changes {
            match change {
                Interest::Subscribe(space, name) => {
                    if self.remote().relayed.insert((*space, name.clone())) {
                        engine.push.relay.add(*space, name, address);
                    }
                }
                Interest::Unsubscribe(space, name) => {
                    if self.remote().relayed.remove(&(*space, name.clone())) {
                        engine.push.relay.remove(*space, name, address);
                    }
                }
                Interest::Track { noloop, prefixes } => {
                    tracking::untrack(engine, self.session);
                    tracking::track(
                        engine,
                        self.session,
                        tracking_mode(*noloop, prefixes.as_deref()),
                    );
                }
                Interest::Monitor(user) => self.monitor(user),
                Interest::Unmonitor => engine.end_monitoring(self.session),
                Interest::Untrack => tracking::untrack(engine, self.session),
            }
        }
        Response::Done
    }
}
