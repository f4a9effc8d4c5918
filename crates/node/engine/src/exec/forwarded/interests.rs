//! A participant keeps these for a client between its requests: its place in the queues of keys,
//! its watched keys, its subscriptions and its tracking.

use super::{Served, Serving};
use crate::push::tracking::{self, Choice};
use crate::wait::blocking::{ReadyKey, Yields};
use crate::{Engine, Session};
use tessera_peer::wire::{ByteBuf, Detour, Interest, Name, Response, Want};
use tessera_slot::Millis;
use tessera_store::SharedGuard;

/// The tracking of a remote session. Each request says whether its reads count.
pub(super) fn tracking_mode(noloop: bool, prefixes: Option<&[ByteBuf]>) -> tracking::TrackingMode {
    let choice = if prefixes.is_some() { Choice::All } else { Choice::OptIn };
    let prefixes = prefixes.map(|all| all.iter().map(|prefix| prefix[..].into()).collect());
    tracking::TrackingMode { redirect: 0, choice, noloop, prefixes, caching: false }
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

/// Drops the ticket of a blocked client's last try. Transactions would wait until it runs out.
fn withdraw(engine: &Engine, session: &Session) {
    if !engine.transactions.is_idle() {
        engine.with_transactions(|table| table.withdraw(session.address()));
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

    /// Queues the client at keys. One that yields to other waiters does not wait for intents.
    pub(super) fn await_keys(&mut self, wants: &[(Name, Want)], yields: Yields) -> Served {
        let engine = self.engine;
        self.check_role(false)?;
        let used = self.used(wants.iter().map(|(name, _)| name))?;
        let keys = used.keys.iter().map(|&(db, key)| ReadyKey::of(db, key));
        let wants: Vec<_> = keys.zip(wants.iter().map(|(_, want)| want.clone())).collect();
        self.with_global(|global, moment, session| {
            engine.leave_signalled(global, moment, session, &wants);
        });
        // This starts the upkeep that wakes the waiters of migrating slots.
        engine.begin_intents();
        let response = self.with_keys(&used, |db, session| {
            let mut is_held = false;
            if yields != Yields::Never && used.is_at_rest(engine, db) {
                withdraw(engine, session);
                for &(index, key) in &used.keys {
                    is_held |= engine.recheck_if_held(index, key);
                }
            } else if let Some(obstacle) = used.obstacle(engine, db, session) {
                return Err(obstacle);
            }
            if wants.is_empty() {
                return Err(Detour::Lost);
            }
            let (found, has_yielded) = engine.await_signal(db, session, wants, yields);
            Ok(if is_held || has_yielded {
                Response::Enqueued(found)
            } else {
                Response::Awaiting(found)
            })
        })?;
        // A timeout will tell the client that the keys were empty.
        self.depend_on_all();
        Ok(response)
    }

    pub(super) fn leave(&mut self) -> Response {
        let engine = self.engine;
        withdraw(engine, self.session);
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
