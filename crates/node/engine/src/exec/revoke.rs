//! Applies reduced permissions to connected clients. A client that is subscribed to a forbidden
//! channel is disconnected. A client that is blocked on a forbidden key gets an error.

use crate::client::acl::Expelled;
use crate::push::pubsub::Subscribers;
use crate::wait::blocking::Ending;
use crate::{Engine, Waiter};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_acl::{Denied, User};
use tessera_peer::wire::Space;
use tessera_table::{Fail, KeyUse};

impl Engine {
    /// Takes from the clients of a user what the user, as it is now, does not allow.
    pub(crate) fn revoke(&self, thread: usize, name: &[u8], user: &User) -> Expelled {
        if user.is_unrestricted() {
            return Expelled::default();
        }
        if self.waits.blocking.has_clients() {
            self.end_where(thread, |_, waiter| {
                let client = waiter.client();
                if client.names.lock().user_name() != name {
                    return None;
                }
                let denied = denied_wait(user, waiter)?;
                let command = tessera_table::index::entry(waiter.entry()?);
                let text = format!("NOPERM {}", denied.in_words(name, command));
                Some(Ending::Denied(Fail::text(text)))
            });
        }
        let mut expelled = denied_monitors(self, name, user);
        let pubsub = &self.push.pubsub;
        if pubsub.is_idle() && pubsub.shard_channels.is_empty() {
            return expelled;
        }
        let clients = self.clients.of_users(&[name]);
        let mut note = |subscribers: &Subscribers| {
            let all = subscribers.iter().flat_map(|(_, clients)| clients.iter());
            let denied = all.filter_map(|subscriber| clients.get(&subscriber.client));
            expelled.0.extend(denied.map(|client| (client.id, Arc::clone(client))));
        };
        pubsub.patterns.each(|text, subscribers| {
            if !user.allows_channel(text, true) {
                note(subscribers);
            }
        });
        for space in [Space::Channels, Space::ShardChannels] {
            let channels = pubsub.of(space);
            for channel in channels.names(|channel| !user.allows_channel(channel, false)) {
                channels.with(&channel, |subscribers| subscribers.into_iter().for_each(&mut note));
            }
        }
        expelled
    }
}

/// The clients in MONITOR whose user may not call that any more.
fn denied_monitors(engine: &Engine, name: &[u8], user: &User) -> Expelled {
    let no_args = tessera_table::Args::new(&[], &[]);
    let is_allowed = |index| user.selectors.iter().any(|one| one.commands.allow(index, no_args));
    if tessera_table::index::entry_named("monitor").is_none_or(|(index, _)| is_allowed(index)) {
        return Expelled::default();
    }
    let mut clients = engine.clients.of_users(&[name]);
    clients.retain(|_, client| client.options.monitors.load(Relaxed));
    Expelled(clients)
}

/// Why a user may not wait as this one does.
fn denied_wait(user: &User, waiter: &Waiter) -> Option<Denied> {
    let index = waiter.entry()?;
    let command = tessera_table::index::entry(index);
    let no_args = tessera_table::Args::new(&[], &[]);
    let database = waiter.database()?;
    let selectors = || user.selectors.iter().filter(|one| one.databases.contains(database));
    if selectors().next().is_none() {
        return Some(Denied::Database(0));
    }
    if !selectors().any(|selector| selector.commands.allow(index, no_args)) {
        return Some(Denied::Command);
    }
    let may_use = |key: &[u8], key_use: KeyUse| selectors().any(|one| one.allows_key(key, key_use));
    let is_denied = waiter.keys().any(|key| !may_use(key, command.key_use(0)))
        || waiter.other_key().is_some_and(|key| !may_use(&key, command.key_use(1)));
    is_denied.then_some(Denied::Key(0))
}
