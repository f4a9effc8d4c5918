//! Telling clients what they should forget.

use super::{Tracker, Tracking, prefixes_of};
use crate::push::pubsub::{Kind, Subscriber};
use crate::{ClientInfo, Db, Engine};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::wire::{ByteBuf, Note};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};
use tessera_store::{ChangedKey, ExclusiveGuard};

/// The number of keys invalidated at once when too many are tracked.
const GIVEN_UP: usize = 100;

impl Tracking {
    /// Whether [`Engine::limit_tracked_keys`] has something to do.
    #[inline]
    pub fn has_too_many_keys(&self, most: u64) -> bool {
        most > 0 && self.keys() as u64 > most
    }
}

impl Engine {
    /// Notifies the clients that may have cached what a client's command has changed.
    #[cold]
    pub(crate) fn invalidate_changed_by(&self, client: u64, db: &mut Db<'_, '_>) {
        let (changed, retired) = (std::mem::take(&mut db.changed), std::mem::take(&mut db.retired));
        let retired = BTreeSet::from_iter(retired);
        let is_retired = |changed: &ChangedKey| retired.contains(&changed.key);
        let (retired, changed): (Vec<_>, Vec<_>) = changed.into_iter().partition(is_retired);
        for (by, changed) in [(None, retired), (Some(client), changed)] {
            if !changed.is_empty() {
                self.invalidate_changed(by, &changed);
            }
        }
    }

    /// Notifies the clients that may have cached these keys. `by`: the client that has changed
    /// them.
    #[cold]
    pub(crate) fn invalidate_changed(&self, by: Option<u64>, changed: &[ChangedKey]) {
        self.push.tracking.forget(changed);
        let trackers = self.push.tracking.trackers.read();
        for ChangedKey { key, readers } in changed {
            let trackers = readers.iter().filter_map(|reader| trackers.get(reader));
            // One that has turned to BCAST since is notified of its prefixes.
            let recipients =
                trackers.filter(|tracker| !tracker.broadcast && !tracker.knows_of_changes(by));
            self.invalidate(recipients, Invalidated::Keys(&[key]));
        }
        let prefixes = self.push.tracking.prefixes.read();
        // A transaction may have changed a key several times.
        let mut by_prefix = BTreeMap::<&[u8], BTreeSet<&[u8]>>::new();
        for ChangedKey { key, .. } in changed {
            for prefix in prefixes_of(&prefixes, key) {
                by_prefix.entry(prefix).or_default().insert(key);
            }
        }
        for (prefix, keys) in by_prefix {
            let keys = Vec::from_iter(keys);
            let trackers = prefixes[prefix].iter().filter_map(|client| trackers.get(client));
            let recipients = trackers.filter(|tracker| !tracker.knows_of_changes(by));
            self.invalidate(recipients, Invalidated::Keys(&keys));
        }
    }

    /// All keys are gone, or all of a database, which is the same to caches: whoever tracks is
    /// asked to forget everything.
    pub fn invalidate_all(&self, global: &mut ExclusiveGuard<'_>) {
        if self.push.tracking.keys() > 0 {
            let mut forgotten = Vec::new();
            Slot::all().for_each(|slot| global.lock(slot).untrack(usize::MAX, &mut forgotten));
            self.push.tracking.forget(&forgotten);
        }
        if self.push.tracking.is_on() {
            self.invalidate(self.push.tracking.trackers.read().values(), Invalidated::All);
        }
    }

    /// Asks BCAST clients to forget everything, since nobody knows which keys they have read.
    pub fn invalidate_broadcast(&self) {
        let trackers = self.push.tracking.trackers.read();
        self.invalidate(trackers.values().filter(|tracker| tracker.broadcast), Invalidated::All);
    }

    /// Asks clients to forget what they have read in these slots, misses too. Returns the slots
    /// that were locked. `thread` is the number of the calling thread, which is not under the
    /// global lock.
    pub(crate) fn try_invalidate_slots(&self, thread: usize, slots: &SlotSet) -> SlotSet {
        let mut busy = SlotSet::EMPTY;
        for slot in slots.iter() {
            let mut read = Vec::new();
            let untracked = self.keyspace.try_enter(thread).and_then(|global| {
                global.try_lock(slot)?.untrack(usize::MAX, &mut read);
                Some(())
            });
            if untracked.is_none() {
                busy.insert(slot);
            } else if !read.is_empty() {
                self.invalidate_changed(None, &read);
            }
        }
        busy
    }

    /// Keeps the number of tracked keys within `tracking-table-max-keys`: some are given up, as if
    /// they had changed. `thread` is the number of the calling thread, which is not under the
    /// global lock.
    #[cold]
    pub fn limit_tracked_keys(&self, thread: usize) {
        let most = self.config().observe.tracking_table_max_keys as usize;
        let Some(mut cursor) = self.push.tracking.cursor.try_lock() else { return };
        let mut given_up = Vec::new();
        for _ in 0..SLOT_COUNT {
            let over = self.push.tracking.keys().saturating_sub(most + given_up.len());
            if most == 0 || over == 0 || given_up.len() >= GIVEN_UP {
                break;
            }
            *cursor = cursor.wrapping_add(1);
            let global = self.keyspace.enter(thread);
            if let Some(mut guard) = global.try_lock(Slot::from_low_bits(*cursor)) {
                guard.untrack(over, &mut given_up);
            }
        }
        if !given_up.is_empty() {
            self.invalidate_changed(None, &given_up);
        }
    }

    /// Passes a shard's invalidation on to a client of the proxy port; `None`: of all keys.
    pub(crate) fn invalidate_relayed(&self, client: u64, keys: Option<&[ByteBuf]>) {
        let keys: Option<Vec<&[u8]>> = keys.map(|keys| keys.iter().map(|key| &key[..]).collect());
        let invalidated = keys.as_deref().map_or(Invalidated::All, Invalidated::Keys);
        self.send_invalidation(
            self.push.tracking.trackers.read().get(&client).into_iter(),
            invalidated,
        );
    }

    /// Tells trackers of a change here. One that acts for another node's client gets a note.
    fn invalidate<'a>(
        &self,
        trackers: impl Iterator<Item = &'a Tracker>,
        invalidated: Invalidated<'_>,
    ) {
        let own = trackers.filter(|tracker| {
            let Some(address) = tracker.info.via else { return !tracker.is_proxied };
            let keys = match invalidated {
                Invalidated::Keys(keys) => Some(keys.iter().map(|it| it.to_vec().into()).collect()),
                Invalidated::All => None,
            };
            self.send_note(address, Note::Invalid(keys));
            false
        });
        self.send_invalidation(own, invalidated);
    }

    /// Sends all trackers the same invalidation, which is encoded once for those of one thread.
    fn send_invalidation<'a>(
        &self,
        trackers: impl Iterator<Item = &'a Tracker>,
        invalidated: Invalidated<'_>,
    ) {
        let mut bytes = Vec::new();
        if let Invalidated::Keys(keys) = invalidated {
            bytes.push(b'*');
            tessera_resp::encode_parts(&mut bytes, keys);
        }
        let kind = |redirected| match invalidated {
            Invalidated::Keys(_) => Kind::Invalid { redirected },
            Invalidated::All => Kind::Flushed { redirected },
        };
        let mut own = Vec::new();
        for tracker in trackers {
            if tracker.redirect == 0 {
                own.push((tracker.info.thread(), subscriber(&tracker.info)));
            } else if let Some(target) = self.clients.get(tracker.redirect) {
                // Clients may redirect to the same one, which is told for each of them.
                self.send_to(target.thread(), kind(true), vec![subscriber(&target)], &bytes);
            } else {
                tracker.info.tracking.note_broken_redirect();
                let (info, id) = (&tracker.info, tracker.redirect.to_string());
                let to = vec![subscriber(info)];
                self.send_to(info.thread(), Kind::RedirectBroken, to, id.as_bytes());
            }
        }
        self.send_by_thread(own, kind(false), &bytes);
    }

    /// Queues a message for clients, each of which is given with its thread.
    fn send_by_thread(&self, mut clients: Vec<(usize, Subscriber)>, kind: Kind, bytes: &[u8]) {
        clients.sort_unstable_by_key(|(thread, to)| (*thread, to.client));
        for group in clients.chunk_by(|(thread, _), (other, _)| thread == other) {
            let to = group.iter().map(|(_, to)| *to).collect();
            self.send_to(group[0].0, kind, to, bytes);
        }
    }

    /// Queues a message for clients of one thread, in the order of their ids.
    fn send_to(&self, thread: usize, kind: Kind, to: Vec<Subscriber>, bytes: &[u8]) {
        if self.push.pubsub.queue(thread).push_raw(kind, &Arc::new(to), bytes) {
            self.host().wake(thread);
        }
    }
}

fn subscriber(client: &ClientInfo) -> Subscriber {
    Subscriber { client: client.id, place: client.place.load(Relaxed) }
}

/// The keys that a client must drop from its cache.
#[derive(Clone, Copy)]
enum Invalidated<'a> {
    Keys(&'a [&'a [u8]]),
    All,
}
