//! Messages for the clients of other nodes' proxy ports.
//!
//! The cluster bus brings published messages to every node. Keyspace events, the messages of shard
//! channels and invalidations arise at a key's primary only. So a coordinator names its clients'
//! interests to each primary, which relays such messages over the link as notes. The coordinator
//! passes them on. Its own shard is no exception.

use crate::push::pubsub::{Kind, Subscriber};
use crate::{Engine, Mode, Session};
use parking_lot::RwLock;
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_config::Glob;
use tessera_peer::intents::Address;
use tessera_peer::transactions::Table;
use tessera_peer::wire::{self, ByteBuf, Frame, Note, Space};
use tessera_resp::Reply;
use tessera_slot::{Millis, Slot};

/// The channels of keyspace events begin with one of these.
const EVENT_CHANNELS: [&[u8]; 2] = [b"__key", b"__subkey"];

/// Whether the messages of a subscription may arise at other shards only.
pub(crate) fn is_relayed(space: Space, name: &[u8]) -> bool {
    let special = name.iter().position(|byte| b"*?[\\".contains(byte));
    let fits = |prefix: &&[u8]| match special.filter(|_| space == Space::Patterns) {
        Some(end) => prefix.starts_with(&name[..end]) || name[..end].starts_with(prefix),
        None => name.starts_with(prefix),
    };
    space == Space::ShardChannels || EVENT_CHANNELS.iter().any(fits)
}

/// The subscribers of one name in the order of their links, and its glob if it is a pattern.
type Listeners = (Vec<Address>, Option<Glob>);

/// The subscriptions that this node relays. The lock may be taken with slots locked.
#[derive(Default)]
pub struct Relay {
    /// By [`Space`], and by name.
    tables: RwLock<[BTreeMap<ByteBuf, Listeners>; 3]>,
    count: AtomicUsize,
}

impl Relay {
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.count.load(Relaxed) == 0
    }

    pub(crate) fn add(&self, space: Space, name: &ByteBuf, address: Address) {
        let glob = || (space == Space::Patterns).then(|| Glob::new(name, false));
        let table = &mut self.tables.write()[space as usize];
        let (listeners, _) = table.entry(name.clone()).or_insert_with(|| (Vec::new(), glob()));
        let place = listeners.partition_point(|other| other.connection <= address.connection);
        listeners.insert(place, address);
        self.count.fetch_add(1, Relaxed);
    }

    /// Takes back an [`Relay::add`].
    pub(crate) fn remove(&self, space: Space, name: &ByteBuf, address: Address) {
        let table = &mut self.tables.write()[space as usize];
        let Some((listeners, _)) = table.get_mut(name) else { return };
        listeners.retain(|&listener| listener != address);
        if listeners.is_empty() {
            table.remove(name);
        }
        self.count.fetch_sub(1, Relaxed);
    }

    /// The shard channels with subscribers.
    pub fn shard_channels(&self) -> Vec<ByteBuf> {
        self.tables.read()[Space::ShardChannels as usize].keys().cloned().collect()
    }

    /// The number of subscribers of a shard channel.
    pub(crate) fn shard_subscribers(&self, channel: &[u8]) -> usize {
        let table = &self.tables.read()[Space::ShardChannels as usize];
        table.get(Bytes::new(channel)).map_or(0, |(listeners, _)| listeners.len())
    }
}

impl Session {
    /// Where the client is woken.
    pub(crate) fn address(&self) -> Address {
        let own = || {
            let Subscriber { client, place } = self.info.subscriber();
            Address { thread: self.info.thread(), connection: (client, place), client: None }
        };
        let address = self.info.via.unwrap_or_else(own);
        Address { client: self.remote.as_ref().map(|remote| remote.client), ..address }
    }
}

impl Engine {
    /// Relays a keyspace event or the message of a shard channel. Gives the number of receivers.
    pub(crate) fn relay(&self, channel: &[u8], message: &[u8], sharded: bool) -> usize {
        if self.push.relay.is_idle() || self.mode().intersects(Mode::REPLICA) {
            return 0;
        }
        let tables = self.push.relay.tables.read();
        let space = if sharded { Space::ShardChannels } else { Space::Channels };
        let named = tables[space as usize].get_key_value(Bytes::new(channel));
        let matching = tables[Space::Patterns as usize].iter().filter(|(_, (_, glob))| {
            !sharded && glob.as_ref().is_some_and(|glob| glob.matches(channel))
        });
        let all = named.map(|it| (space, it)).into_iter();
        let mut receivers = 0;
        for (space, (name, (listeners, _))) in all.chain(matching.map(|it| (Space::Patterns, it))) {
            let (channel, message) = (channel.to_vec().into(), message.to_vec().into());
            let note = Note::Message { of: (space, name.clone()), channel, message };
            for of_link in listeners.chunk_by(|one, other| one.connection == other.connection) {
                let clients = of_link.iter().filter_map(|listener| listener.client).collect();
                self.send_frame(of_link[0], clients, note.clone());
            }
            receivers += listeners.len();
        }
        receivers
    }

    /// Sends a note over a client's link. A client of this node is only woken.
    pub(crate) fn send_note(&self, to: Address, note: Note) {
        match to.client {
            Some(client) => self.send_frame(to, vec![client], note),
            None => {
                if let Some(client) = self.clients.get(to.connection.0) {
                    self.host().end_wait(&client);
                }
                self.host().wake(to.thread);
            }
        }
    }

    /// Sends one note for several clients of a link.
    fn send_frame(&self, to: Address, clients: Vec<u64>, note: Note) {
        let kind = Kind::Note { is_of_write: !matches!(note, Note::Wake | Note::Monitored(_)) };
        let (mut payload, mut frame) = (Vec::new(), Reply::default());
        wire::encode(&Frame::Note(clients, note), &mut payload);
        frame.bulk(&payload);
        let link = vec![Subscriber { client: to.connection.0, place: to.connection.1 }];
        if self.push.pubsub.queue(to.thread).push_raw(kind, &Arc::new(link), &frame.buf) {
            self.host().wake(to.thread);
        }
    }

    /// Passes a participant's note on to clients of this node's proxy port. They share a thread.
    pub fn pass_on(&self, clients: &[u64], note: &Note) {
        match note {
            Note::Wake | Note::Slow(_) => {}
            Note::Monitored(line) => {
                for client in clients.iter().filter_map(|&id| self.clients.get(id)) {
                    let to = Arc::new(vec![client.subscriber()]);
                    if self.push.pubsub.queue(client.thread()).push_raw(Kind::Monitored, &to, line)
                    {
                        self.host().wake(client.thread());
                    }
                }
            }
            Note::Invalid(keys) => {
                clients.iter().for_each(|&client| self.invalidate_relayed(client, keys.as_deref()));
            }
            Note::Message { of: (space, name), channel, message } => {
                let clients: Vec<_> =
                    clients.iter().filter_map(|&id| self.clients.get(id)).collect();
                let Some(thread) = clients.first().map(|client| client.thread()) else { return };
                let parts: &[&[u8]] = match space {
                    Space::Channels => &[b"message", channel, message],
                    Space::Patterns => &[b"pmessage", name, channel, message],
                    Space::ShardChannels => &[b"smessage", channel, message],
                };
                let to = Arc::new(clients.iter().map(|client| client.subscriber()).collect());
                if self.push.pubsub.queue(thread).push(Kind::Push, &to, parts) {
                    self.host().wake(thread);
                }
            }
        }
    }

    /// Whether transactions that span shards pin a slot; `None`: any. They get no new intents in it
    /// while the caller keeps asking.
    pub fn waits_for_transactions(&self, slot: Option<Slot>, now: Millis) -> bool {
        self.mode().intersection(Mode::INTENTS | Mode::REPLICA) == Mode::INTENTS
            && self.transactions.lock().drain(slot, now)
    }

    /// Works on the table of transactions, and wakes the clients whose turn has come by that.
    pub(crate) fn with_transactions<T>(&self, work: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.transactions.lock();
        let result = work(&mut table);
        let woken = table.take_woken(|| Millis(self.host().unix_us() / 1000));
        drop(table);
        woken.into_iter().for_each(|address| self.send_note(address, Note::Wake));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_a_keyspace_event_is_relayed() {
        for (space, name, relayed) in [
            (Space::Channels, "__keyspace@0__:k", true),
            (Space::Channels, "__subkeyevent@0__:hset", true),
            (Space::Channels, "__*", false),
            (Space::Channels, "news", false),
            (Space::Patterns, "*", true),
            (Space::Patterns, "__k?y*", true),
            (Space::Patterns, "__keyevent@*", true),
            (Space::Patterns, "__k", false),
            (Space::Patterns, "news.*", false),
            (Space::ShardChannels, "news", true),
        ] {
            assert_eq!(is_relayed(space, name.as_bytes()), relayed, "{name}");
        }
    }
}
