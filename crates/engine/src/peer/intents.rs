//! The queue of intents: who holds which keys, and who comes next.
//!
//! An intent names keys, whatever their database, or is *wide* and covers all. Two intents
//! conflict if they share a key and one of them is exclusive. A transaction gets a ticket for all
//! its keys of this node at once, and is granted when no earlier or granted intent conflicts. So
//! transactions cannot deadlock here, and each gets its turn.
//!
//! A command on its own holds nothing, since it runs under its slots' locks. It waits for granted
//! intents only. Its ticket keeps later transactions from overtaking it.
//!
//! Whoever waits asks again and again, and a ticket that is not renewed runs out.

use super::wire::{ByteBuf, TransactionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use tessera_slot::{Millis, Slot};

/// How long the ticket of a waiting command lasts, in milliseconds.
pub(super) const COMMAND_TICKET: u64 = 50;
/// The same for a waiting transaction.
const TRANSACTION_TICKET: u64 = 500;
/// Slots share so many counters.
const COUNTERS: usize = 1024;

/// Where a waiting client is woken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    /// The thread of its connection.
    pub(crate) thread: usize,
    /// The id and the place of that connection.
    pub(crate) connection: (u64, usize),
    /// If the connection is a link: the client's id at the other end.
    pub(crate) client: Option<u64>,
}

/// Whose an intent is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Owner {
    Transaction(TransactionId),
    /// A command, by the connection and the client of its [`Address`].
    Command(u64, Option<u64>),
}

/// The keys of an intent.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub(crate) keys: Vec<ByteBuf>,
    pub(crate) is_wide: bool,
    pub(crate) is_exclusive: bool,
}

impl Scope {
    /// Whether it has a key of a slot for which `is_meant` holds.
    pub(super) fn touches(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.is_wide || self.keys.iter().any(|key| is_meant(Slot::of_key(key)))
    }
}

/// How far an intent is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Waiting,
    /// It runs out after so many milliseconds.
    Granted(u64),
    /// It is prepared, or its part is running. It does not run out.
    Kept,
}

#[derive(Debug)]
pub(super) struct Intent {
    pub(super) owner: Owner,
    pub(super) scope: Scope,
    pub(super) stage: Stage,
    /// When it was granted, or last asked for; Unix ms.
    pub(super) since: Millis,
    pub(super) address: Option<Address>,
}

impl Intent {
    /// A clock that was set back ends it too.
    fn has_run_out(&self, now: Millis) -> bool {
        let lasts = match (self.stage, self.owner) {
            (Stage::Kept, _) => return false,
            (Stage::Granted(lasts), _) => lasts,
            (Stage::Waiting, Owner::Command(..)) => COMMAND_TICKET,
            (Stage::Waiting, Owner::Transaction(_)) => TRANSACTION_TICKET,
        };
        now.0.abs_diff(self.since.0) > lasts
    }
}

/// Counts of intents that are read without the queue's mutex, under the lock of a slot.
#[derive(Debug)]
pub(super) struct Counts {
    by_slot: [AtomicU32; COUNTERS],
    wide: AtomicU32,
    all: AtomicU32,
}

impl Default for Counts {
    fn default() -> Counts {
        let zero = || AtomicU32::new(0);
        Counts { by_slot: std::array::from_fn(|_| zero()), wide: zero(), all: zero() }
    }
}

impl Counts {
    #[inline]
    pub(super) fn may_be_in(&self, slot: Slot) -> bool {
        self.by_slot[slot.index() % COUNTERS].load(Relaxed) | self.wide.load(Relaxed) != 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.load(Relaxed) == 0
    }

    fn of_key(&self, key: &[u8]) -> &AtomicU32 {
        &self.by_slot[Slot::of_key(key).index() % COUNTERS]
    }
}

/// All intents of a node.
#[derive(Debug, Default)]
pub(super) struct Queue {
    next: u64,
    by_ticket: BTreeMap<u64, Intent>,
    by_owner: BTreeMap<Owner, u64>,
    by_key: BTreeMap<ByteBuf, Vec<u64>>,
    wide: Vec<u64>,
    pub(super) counts: Arc<Counts>,
    /// The clients whose turn may have come.
    pub(super) woken: Vec<Address>,
}

impl Queue {
    /// Asserts that the indexes and the counts agree with the intents.
    pub(super) fn validate(&self) {
        let len = self.by_ticket.len();
        assert_eq!(self.by_owner.len(), len, "each owner has one intent");
        assert_eq!(self.counts.all.load(Relaxed) as usize, len, "all intents are counted");
        let wide = self.counts.wide.load(Relaxed) as usize;
        assert_eq!(wide, self.wide.len(), "all wide intents are counted");
        assert!(len > wide || self.by_key.is_empty(), "a key has outlived its intent");
    }

    pub(super) fn stage_of(&self, owner: Owner) -> Option<Stage> {
        Some(self.by_ticket[self.by_owner.get(&owner)?].stage)
    }

    /// Whether the owner holds an intent that conflicts with another held one.
    pub(super) fn is_contested(&self, owner: Owner) -> bool {
        let Some(ticket) = self.by_owner.get(&owner) else { return false };
        let own = &self.by_ticket[ticket];
        let mut others = self.conflicts(&own.scope).filter(|(other, _)| other != ticket);
        own.stage != Stage::Waiting && others.any(|(_, other)| other.stage != Stage::Waiting)
    }

    pub(super) fn get(&mut self, owner: Owner) -> Option<&mut Intent> {
        self.by_ticket.get_mut(self.by_owner.get(&owner)?)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Intent> {
        self.by_ticket.values()
    }

    /// Adds an intent behind all others. Its owner has none.
    pub(super) fn add(&mut self, mut intent: Intent) {
        self.next += 1;
        let (owner, keys) = (intent.owner, std::mem::take(&mut intent.scope.keys));
        if intent.scope.is_wide {
            self.wide.push(self.next);
            self.counts.wide.fetch_add(1, Relaxed);
        }
        self.counts.all.fetch_add(1, Relaxed);
        self.by_owner.insert(owner, self.next);
        self.by_ticket.insert(self.next, intent);
        self.extend(owner, keys);
    }

    /// Adds keys to an intent.
    pub(super) fn extend(&mut self, owner: Owner, keys: Vec<ByteBuf>) {
        let Some(&ticket) = self.by_owner.get(&owner) else { return };
        let scope = &mut self.by_ticket.get_mut(&ticket).expect("it has an owner").scope;
        for key in keys.into_iter().filter(|_| !scope.is_wide) {
            let tickets = self.by_key.entry(key.clone()).or_default();
            if let Err(at) = tickets.binary_search(&ticket) {
                tickets.insert(at, ticket);
                self.counts.of_key(&key).fetch_add(1, Relaxed);
                scope.keys.push(key);
            }
        }
    }

    /// Removes an intent, and notes whose turn has come.
    pub(super) fn remove(&mut self, owner: Owner) -> Option<Intent> {
        let ticket = self.by_owner.remove(&owner)?;
        let intent = self.by_ticket.remove(&ticket).expect("it had an owner");
        for key in &intent.scope.keys {
            let tickets = self.by_key.get_mut(key).expect("it was added with its keys");
            tickets.retain(|&other| other != ticket);
            if tickets.is_empty() {
                self.by_key.remove(key);
            }
            self.counts.of_key(key).fetch_sub(1, Relaxed);
        }
        if intent.scope.is_wide {
            self.wide.retain(|&other| other != ticket);
            self.counts.wide.fetch_sub(1, Relaxed);
        }
        self.counts.all.fetch_sub(1, Relaxed);
        let mut next: Vec<u64> = self.conflicts(&intent.scope).map(|(ticket, _)| ticket).collect();
        next.sort_unstable();
        next.dedup();
        for waiter in next.iter().map(|ticket| &self.by_ticket[ticket]) {
            if waiter.stage == Stage::Waiting
                && self.obstacle(waiter.owner, &waiter.scope).is_none()
            {
                self.woken.extend(waiter.address);
            }
        }
        Some(intent)
    }

    /// Removes the intents for which `is_over` holds.
    pub(super) fn remove_if(&mut self, is_over: impl Fn(&Intent) -> bool) {
        let over: Vec<Owner> = self.iter().filter(|it| is_over(it)).map(|it| it.owner).collect();
        over.into_iter().for_each(|owner| drop(self.remove(owner)));
    }

    /// Removes the intents that have run out.
    pub(super) fn expire(&mut self, now: Millis) {
        self.remove_if(|intent| intent.has_run_out(now));
    }

    /// Whether `owner` must wait for these keys. Obstacles that have run out are removed.
    pub(super) fn blocks(&mut self, owner: Owner, scope: &Scope, now: Millis) -> bool {
        while let Some(obstacle) = self.obstacle(owner, scope) {
            if !obstacle.has_run_out(now) {
                return true;
            }
            self.remove(obstacle.owner);
        }
        false
    }

    /// Whether a granted intent covers a key.
    pub(super) fn holds(&self, key: &[u8]) -> bool {
        let tickets = self.by_key.get(serde_bytes::Bytes::new(key)).into_iter().flatten();
        tickets.chain(&self.wide).any(|ticket| self.by_ticket[ticket].stage != Stage::Waiting)
    }

    /// Whether the owner's intent shares a key with a scope.
    pub(super) fn overlaps(&self, owner: Owner, scope: &Scope) -> bool {
        let Some(ticket) = self.by_owner.get(&owner) else { return false };
        let has = |key| self.by_key.get(key).is_some_and(|all| all.binary_search(ticket).is_ok());
        scope.is_wide || scope.keys.iter().any(has)
    }

    fn obstacle(&self, owner: Owner, scope: &Scope) -> Option<&Intent> {
        let own = self.by_owner.get(&owner).copied().unwrap_or(u64::MAX);
        let takes_turns = matches!(owner, Owner::Transaction(_));
        let stands_before = |(ticket, other): &(u64, &Intent)| {
            *ticket != own && (other.stage != Stage::Waiting || takes_turns && *ticket < own)
        };
        self.conflicts(scope).find(stands_before).map(|(_, other)| other)
    }

    /// The intents that conflict with a scope, some of them several times.
    fn conflicts<'q>(&'q self, scope: &Scope) -> impl Iterator<Item = (u64, &'q Intent)> {
        let all = self.by_ticket.keys().take_while(|_| scope.is_wide);
        let by_key = scope.keys.iter().filter_map(|key| self.by_key.get(key)).flatten();
        let tickets = all.chain(&self.wide).chain(by_key);
        let intents = tickets.map(|&ticket| (ticket, &self.by_ticket[&ticket]));
        intents.filter(|(_, other)| scope.is_exclusive || other.scope.is_exclusive)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(1000);

    fn transaction(number: u64) -> Owner {
        Owner::Transaction(TransactionId { coordinator: 0, number })
    }

    /// `*` is wide, and capitals are exclusive.
    fn scope(text: &str) -> Scope {
        let keys = text.to_lowercase().into_bytes().into_iter().filter(u8::is_ascii_lowercase);
        Scope {
            keys: keys.map(|key| vec![key].into()).collect(),
            is_wide: text.contains('*'),
            is_exclusive: text.contains(char::is_uppercase),
        }
    }

    fn add(queue: &mut Queue, owner: Owner, keys: &str, stage: Stage, client: u64) {
        let address = Some(Address { thread: 0, connection: (0, 0), client: Some(client) });
        queue.add(Intent { owner, scope: scope(keys), stage, since: NOW, address });
    }

    fn woken(queue: &mut Queue) -> Vec<u64> {
        queue.woken.drain(..).filter_map(|address| address.client).collect()
    }

    #[test]
    fn intents_conflict_where_they_share_a_key_and_one_is_exclusive() {
        for (held, asked, waits) in [
            ("AB", "BC", true),
            ("AB", "b", true),
            ("ab", "B", true),
            ("ab", "bc", false),
            ("AB", "CD", false),
            ("*", "c", false),
            ("*", "C", true),
            ("A", "*", true),
        ] {
            let mut queue = Queue::default();
            add(&mut queue, transaction(1), held, Stage::Kept, 1);
            assert_eq!(queue.blocks(transaction(2), &scope(asked), NOW), waits, "{held} {asked}");
        }
    }

    #[test]
    fn everybody_gets_a_turn() {
        let (mut queue, command) = (Queue::default(), Owner::Command(7, None));
        add(&mut queue, transaction(1), "A", Stage::Kept, 1);
        add(&mut queue, command, "A", Stage::Waiting, 2);
        add(&mut queue, transaction(3), "AB", Stage::Waiting, 3);
        assert!(queue.blocks(transaction(4), &scope("B"), NOW), "it does not overtake the third");
        assert!(!queue.blocks(Owner::Command(8, None), &scope("B"), NOW), "a command may");

        queue.remove(transaction(1));
        assert_eq!(woken(&mut queue), [2]);
        assert!(queue.blocks(transaction(3), &scope("AB"), NOW));
        queue.remove(command);
        assert_eq!(woken(&mut queue), [3]);
        queue.remove(transaction(3));
        assert!(queue.counts.is_empty() && !queue.counts.may_be_in(Slot::of_key(b"a")));
    }

    #[test]
    fn only_a_kept_intent_outlasts_its_time() {
        for (stage, holds) in [(Stage::Granted(100), false), (Stage::Kept, true)] {
            let mut queue = Queue::default();
            add(&mut queue, transaction(1), "A", stage, 1);
            assert!(queue.blocks(transaction(2), &scope("a"), NOW.plus(100)));
            assert_eq!(queue.blocks(transaction(2), &scope("a"), NOW.plus(101)), holds);
            assert_eq!(queue.holds(b"a"), holds);
        }
    }
}
