//! The channels that somebody has subscribed to.

use super::subscriber::{Subscriber, Subscribers};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_collections::hasher::{KeyHasher, hasher};

/// Publishers to channels of different shards do not wait for each other.
const SHARDS: usize = 64;

type Shard = HashMap<Box<[u8]>, Subscribers, &'static KeyHasher>;

/// The channels, in shards with a mutex each.
pub struct Channels {
    shards: Box<[Mutex<Shard>]>,
    /// How many channels there are: where there are none, nothing has to be locked.
    count: AtomicUsize,
}

impl Default for Channels {
    fn default() -> Channels {
        let shards = (0..SHARDS).map(|_| Mutex::new(HashMap::with_hasher(hasher())));
        Channels { shards: shards.collect(), count: AtomicUsize::new(0) }
    }
}

impl Channels {
    fn shard(&self, channel: &[u8]) -> &Mutex<Shard> {
        &self.shards[hasher().hash(channel).0 as usize % SHARDS]
    }

    pub fn len(&self) -> usize {
        self.count.load(Relaxed)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Does something with a channel's subscribers, if it has any, while nobody else publishes to
    /// it.
    pub(crate) fn with<R>(&self, channel: &[u8], act: impl FnOnce(Option<&Subscribers>) -> R) -> R {
        act(self.shard(channel).lock().get(channel))
    }

    /// Adds a client of this thread, which has not subscribed to the channel.
    pub(crate) fn add(&self, channel: &[u8], thread: usize, subscriber: Subscriber) {
        let mut shard = self.shard(channel).lock();
        if let Some(subscribers) = shard.get_mut(channel) {
            return subscribers.add(thread, subscriber);
        }
        let mut subscribers = Subscribers::default();
        subscribers.add(thread, subscriber);
        shard.insert(channel.into(), subscribers);
        self.count.fetch_add(1, Relaxed);
    }

    /// Removes a client of this thread.
    pub(crate) fn remove(&self, channel: &[u8], thread: usize, client: u64) {
        let mut shard = self.shard(channel).lock();
        let Some(subscribers) = shard.get_mut(channel) else { return };
        subscribers.remove(thread, client);
        if subscribers.is_empty() {
            shard.remove(channel);
            self.count.fetch_sub(1, Relaxed);
        }
    }

    /// How many have subscribed to a channel.
    pub fn subscribers(&self, channel: &[u8]) -> usize {
        self.with(channel, |subscribers| subscribers.map_or(0, Subscribers::len))
    }

    /// The names of the channels that are wanted.
    pub fn names(&self, wanted: impl Fn(&[u8]) -> bool) -> Vec<Box<[u8]>> {
        let mut names = Vec::new();
        for shard in &self.shards {
            names.extend(shard.lock().keys().filter(|name| wanted(name)).cloned());
        }
        names
    }

    /// Removes a channel with its subscribers, which `act` gets while nobody publishes to it.
    pub(crate) fn close(&self, channel: &[u8], act: impl FnOnce(&Subscribers)) {
        let mut shard = self.shard(channel).lock();
        if let Some(subscribers) = shard.remove(channel) {
            self.count.fetch_sub(1, Relaxed);
            act(&subscribers);
        }
    }
}
