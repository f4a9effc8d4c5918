//! Subscribing and publishing, as commands and the server do it.

use super::confirm;
use super::{Crowded, Kind, PubSub, Published, Subscriber};
use crate::notify::outbox::{self, Held};
use crate::push::relay::is_relayed;
use crate::{ClientInfo, ClientKind, Engine, Session};
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::wire::{Interest, Space};
use tessera_resp::Reply;
use tessera_slot::Offset;
use tessera_table::{Command, Fail};

/// Fails if a client with subscriptions may not run a command: under RESP2 it could not tell
/// replies from messages.
#[cold]
pub(crate) fn check_mode(session: &Session, command: &'static Command) -> Result<(), Fail> {
    if session.info.options.resp.load(Relaxed) > 2 {
        return Ok(());
    }
    let name = tessera_table::index::full_name(command);
    Err(Fail::text(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )))
}

impl ClientInfo {
    /// Where publishers find the client.
    pub(crate) fn subscriber(&self) -> Subscriber {
        Subscriber { client: self.id, place: self.place.load(Relaxed) }
    }
}

impl Session {
    /// Whether the client gets messages or invalidations among its own replies.
    #[inline]
    pub fn takes_pushes(&self) -> bool {
        self.subscriptions.is_some()
            || self.has_tracking() && self.info.options.resp.load(Relaxed) > 2
    }

    /// The number that the client is reported with a name that it subscribes to.
    pub fn subscription_count(&self, space: Space) -> usize {
        self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.count(space))
    }

    /// Lets others see what the client has subscribed to.
    fn note_subscriptions(&mut self) {
        if self.subscriptions.as_ref().is_some_and(|subscriptions| subscriptions.is_empty()) {
            self.subscriptions = None;
        }
        for (space, shown) in Space::ALL.into_iter().zip(&self.info.subscriptions.counts) {
            let names = self.subscriptions.as_ref().map(|subscriptions| subscriptions.of(space));
            shown.store(names.map_or(0, |names| names.len()), Relaxed);
        }
        let kind = match self.subscriptions {
            Some(_) => ClientKind::PubSub,
            None => ClientKind::Normal,
        };
        if matches!(self.info.kind(), ClientKind::Normal | ClientKind::PubSub) {
            self.info.set_kind(kind);
        }
    }
}

impl PubSub {
    /// The client gets what is published under this name from now on.
    pub fn subscribe(&self, session: &mut Session, space: Space, name: &[u8]) {
        if !session.subscriptions.get_or_insert_default().add(space, name) {
            return;
        }
        let (thread, subscriber) = (session.info.thread(), session.info.subscriber());
        match space {
            Space::Channels => self.channels.add(name, thread, subscriber),
            Space::Patterns => self.patterns.add(name, thread, subscriber),
            // The channel's shard relays its messages.
            Space::ShardChannels if session.is_proxied() => {}
            Space::ShardChannels => self.shard_channels.add(name, thread, subscriber),
        }
        if is_relayed(space, name) {
            session.note_interest(|| Interest::Subscribe(space, name.to_vec().into()));
        }
        session.info.subscriptions.bytes.fetch_add(name_memory(name), Relaxed);
        session.note_subscriptions();
    }

    /// The client gets nothing more under this name.
    pub fn unsubscribe(&self, session: &mut Session, space: Space, name: &[u8]) {
        let Some(subscriptions) = &mut session.subscriptions else { return };
        if !subscriptions.remove(space, name) {
            return;
        }
        let (thread, client) = (session.info.thread(), session.info.id);
        match space {
            Space::Channels => self.channels.remove(name, thread, client),
            Space::Patterns => self.patterns.remove(name, thread, client),
            Space::ShardChannels if session.is_proxied() => {}
            Space::ShardChannels => self.shard_channels.remove(name, thread, client),
        }
        if is_relayed(space, name) {
            session.note_interest(|| Interest::Unsubscribe(space, name.to_vec().into()));
        }
        session.info.subscriptions.bytes.fetch_sub(name_memory(name), Relaxed);
        session.note_subscriptions();
    }

    /// The client gets nothing more at all.
    pub fn unsubscribe_all(&self, session: &mut Session) {
        for space in Space::ALL {
            for name in session.subscribed_names(space) {
                self.unsubscribe(session, space, &name);
            }
        }
    }

    /// Writes a client's queued messages and invalidations, so that they come before its next
    /// reply. Its own thread calls this before each of its commands. The result is that of
    /// [`super::Delivery::write`].
    #[inline]
    pub fn write_pushes(&self, session: &mut Session, reply: &mut Reply) -> bool {
        session.takes_pushes() && self.queue(session.info.thread()).catch_up(session, reply)
    }
}

impl Engine {
    /// Writes the messages that a client was sent before into its present reply.
    pub fn catch_up(&self, session: &mut Session, reply: &mut Reply) {
        if self.push.pubsub.queue(session.info.thread()).catch_up(session, reply)
            && let depends @ Some(_) = self.message_dependence()
        {
            (session.depends, session.has_messages_in_reply) = (depends, true);
        }
    }

    /// Publishes a message of a transaction or script to this node's subscribers, and to those of
    /// the cluster; gives how many there are here. `sharded`: to a shard channel.
    pub fn publish(&self, channel: &[u8], message: &[u8], sharded: bool) -> usize {
        self.publish_after(channel, message, sharded, None)
    }

    /// As [`Engine::publish`], for a message that waits until the log is committed up to `depends`.
    pub(crate) fn publish_after(
        &self,
        channel: &[u8],
        message: &[u8],
        sharded: bool,
        depends: Option<Offset>,
    ) -> usize {
        self.broadcast(channel, message, sharded, depends);
        let kind = if depends.is_some() { Kind::OfWrite } else { Kind::Push };
        self.send(Published { channel, message, sharded, kind }, false).unwrap_or(0)
    }

    /// As [`Engine::publish`], for a command that may still be undone. A message that is held back
    /// counts the subscribers of this moment.
    pub fn publish_or_hold(&self, channel: &[u8], message: &[u8], sharded: bool) -> usize {
        let held = || Held::Message { channel: channel.into(), message: message.into(), sharded };
        match outbox::hold(held) {
            true if sharded => self.shard_subscribers(channel),
            true => self.push.pubsub.receivers(channel, false),
            false => self.publish(channel, message, sharded),
        }
    }

    /// The number of clients that listen to a shard channel here, or are relayed its messages.
    pub fn shard_subscribers(&self, channel: &[u8]) -> usize {
        let relayed = self.push.relay.shard_subscribers(channel);
        let is_relayed = relayed > 0
            && !self.is_foreign(channel)
            && !self.mode().intersects(crate::Mode::REPLICA);
        self.push.pubsub.receivers(channel, true) + if is_relayed { relayed } else { 0 }
    }

    /// Publishes a client's own message, if nobody has to wait for it.
    pub fn try_publish(
        &self,
        channel: &[u8],
        message: &[u8],
        sharded: bool,
    ) -> Result<usize, Crowded> {
        let receivers =
            self.send(Published { channel, message, sharded, kind: Kind::Push }, true)?;
        self.broadcast(channel, message, sharded, None);
        Ok(receivers)
    }

    /// Publishes another node's message to this node's subscribers.
    pub fn publish_here(&self, channel: &[u8], message: &[u8], sharded: bool) -> usize {
        self.send(Published { channel, message, sharded, kind: Kind::Push }, false).unwrap_or(0)
    }

    /// Publishes a keyspace event to this node's subscribers.
    pub(crate) fn publish_change(&self, channel: &[u8], message: &[u8], is_migration: bool) {
        let published = Published { channel, message, sharded: false, kind: Kind::Event };
        self.send(published, false).expect("nobody waits");
        if !is_migration {
            self.relay(channel, message, false);
        }
    }

    fn broadcast(&self, channel: &[u8], message: &[u8], sharded: bool, depends: Option<Offset>) {
        if self.mode().intersects(crate::Mode::CLUSTER) {
            self.host().broadcast(channel, message, sharded, depends);
        }
    }

    fn send(&self, published: Published<'_>, may_wait: bool) -> Result<usize, Crowded> {
        let sent = self.push.pubsub.publish(published, may_wait)?;
        sent.wake.into_iter().for_each(|thread| self.host().wake(thread));
        let Published { channel, message, sharded, .. } = published;
        Ok(sent.receivers + if sharded { self.relay(channel, message, sharded) } else { 0 })
    }

    /// Ends the subscriptions to the shard channels whose slots are not of this shard any more. To
    /// be called after the routing has changed.
    pub fn close_shard_channels(&self) {
        let channels = &self.push.pubsub.shard_channels;
        if channels.is_empty() {
            return;
        }
        for channel in channels.names(|name| self.is_foreign(name)) {
            let mut wake = Vec::new();
            channels.close(&channel, |subscribers| {
                for (thread, clients) in subscribers.iter() {
                    if self.push.pubsub.queue(thread).push_raw(Kind::Closed, clients, &channel) {
                        wake.push(thread);
                    }
                }
            });
            wake.into_iter().for_each(|thread| self.host().wake(thread));
        }
    }

    /// Whether a shard channel belongs to another shard.
    pub fn is_foreign(&self, channel: &[u8]) -> bool {
        let Some(routing) = self.host().routing() else { return false };
        !routing.is_of_my_shard(self.keyspace.locate(channel).slot())
    }
}

impl Session {
    /// A shard channel has left this shard: the client is told that it listens no more. Publishers
    /// know already.
    #[cold]
    pub(super) fn lose_shard_channel(&mut self, channel: &[u8], reply: &mut Reply) {
        let Some(subscriptions) = &mut self.subscriptions else { return };
        if subscriptions.remove(Space::ShardChannels, channel) {
            self.info.subscriptions.bytes.fetch_sub(name_memory(channel), Relaxed);
            let count = self.subscription_count(Space::ShardChannels);
            confirm(reply, b"sunsubscribe", Some(channel), count);
            self.note_subscriptions();
        }
    }

    /// The names that the client has subscribed to.
    pub fn subscribed_names(&self, space: Space) -> Vec<Box<[u8]>> {
        let subscriptions = self.subscriptions.as_ref();
        subscriptions.map_or_else(Vec::new, |all| all.of(space).iter().cloned().collect())
    }
}

/// About what a subscription takes beside its name: its entries here and there.
pub(crate) fn name_memory(name: &[u8]) -> usize {
    const ENTRIES: usize = 64;
    ENTRIES + 2 * name.len()
}
