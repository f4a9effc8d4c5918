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
//! A waiter is *called* when its turn has come: its client is woken, and asks again. The ticket
//! runs out if that takes long. Only the head of a key's line is called, so the cost of a turn does
//! not depend on the number of waiters.

use super::line::{Kind, Line, Place};
use super::steps::Progress;
use super::wire::{ByteBuf, RENEW_TICKET, TransactionId};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use tessera_slot::{Millis, Slot};

/// How long the ticket of a called command lasts, in milliseconds.
pub(super) const COMMAND_TICKET: u64 = 50;
/// The same for a called transaction.
const TRANSACTION_TICKET: u64 = 500;
/// The kinds of tickets that hold nothing yet.
const WAITERS: &[Kind] = &[Kind::Called, Kind::Waiting, Kind::Command];
/// The kinds of tickets for which a command is left asleep.
const TAKERS: &[Kind] = &[Kind::Held, Kind::Called];
/// The ticket of an owner that has none. It is behind all others.
const NO_TICKET: u64 = u64::MAX;
/// Slots share so many counters.
const COUNTERS: usize = 1024;

/// Where a waiting client is woken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address {
    /// The thread of its connection.
    pub thread: usize,
    /// The id and the place of that connection.
    pub connection: (u64, usize),
    /// If the connection is a link: the client's id at the other end.
    pub client: Option<u64>,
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
pub struct Scope {
    /// The keys that it names.
    pub keys: Vec<ByteBuf>,
    /// It covers all keys of the node.
    pub is_wide: bool,
    /// It excludes other intents on its keys, since it may write.
    pub is_exclusive: bool,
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
    /// It has ended, and holds its keys until its tentative writes are rolled back.
    Revoked,
}

#[derive(Debug)]
pub(super) struct Intent {
    pub(super) owner: Owner,
    pub(super) scope: Scope,
    /// Only [`Queue::hold`] ends [`Stage::Waiting`].
    pub(super) stage: Stage,
    /// When it was granted, called or last asked for; Unix ms.
    pub(super) since: Millis,
    /// The time at which its transaction runs here, once that has used a key; Unix ms.
    pub(super) time: Option<Millis>,
    pub(super) address: Option<Address>,
    pub(super) progress: Option<Box<Progress>>,
    kind: Kind,
    /// Its client is expected to ask again at once.
    is_due: bool,
}

impl Intent {
    pub(super) fn new(
        owner: Owner,
        scope: Scope,
        stage: Stage,
        since: Millis,
        address: Option<Address>,
    ) -> Intent {
        let kind = match (owner, stage) {
            (Owner::Command(..), _) => Kind::Command,
            (Owner::Transaction(_), Stage::Waiting) => Kind::Waiting,
            (Owner::Transaction(_), _) => Kind::Held,
        };
        Intent {
            owner,
            scope,
            stage,
            since,
            time: None,
            address,
            progress: None,
            kind,
            is_due: false,
        }
    }

    pub(super) fn has_writes(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.has_writes)
    }

    fn extra_time(&self) -> u64 {
        self.progress.as_ref().map_or(0, |progress| progress.extra_time)
    }

    /// Whether it waits, and its client has not been woken.
    pub(super) fn is_asleep(&self) -> bool {
        self.stage == Stage::Waiting && !self.is_due
    }

    fn place(&self, ticket: u64) -> Place {
        Place { kind: self.kind, is_exclusive: self.scope.is_exclusive, ticket }
    }

    /// A clock that was set back ends it too.
    fn has_run_out(&self, now: Millis) -> bool {
        let lasts = match (self.stage, self.owner) {
            (Stage::Kept | Stage::Revoked, _) => return false,
            (Stage::Granted(lasts), _) => lasts + self.extra_time(),
            (Stage::Waiting, _) if !self.is_due => 2 * RENEW_TICKET,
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
    by_key: BTreeMap<ByteBuf, Line>,
    /// The wide intents, and all intents.
    wide: Line,
    all: Line,
    pub(super) counts: Arc<Counts>,
    /// The tickets that have been called, and whose clients are still to be woken.
    called: Vec<u64>,
    /// The clients that have lost their tickets.
    dismissed: Vec<Address>,
}

impl Queue {
    /// Asserts that the indexes and the counts agree with the intents.
    pub(super) fn validate(&self) {
        let len = self.by_ticket.len();
        assert_eq!(self.by_owner.len(), len, "each owner has one intent");
        assert_eq!(self.all.len(), len, "each intent has one place");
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
        own.stage != Stage::Waiting && self.conflict(&[Kind::Held], &own.scope, *ticket).is_some()
    }

    pub(super) fn get(&mut self, owner: Owner) -> Option<&mut Intent> {
        self.by_ticket.get_mut(self.by_owner.get(&owner)?)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Intent> {
        self.by_ticket.values()
    }

    /// The intents that hold their keys.
    pub(super) fn held(&self) -> impl Iterator<Item = &Intent> {
        let tickets = self.all.tickets(Kind::Held, false).chain(self.all.tickets(Kind::Held, true));
        tickets.map(|ticket| &self.by_ticket[&ticket])
    }

    /// Adds an intent behind all others. Its owner has none.
    pub(super) fn add(&mut self, mut intent: Intent) {
        self.next += 1;
        let (owner, keys) = (intent.owner, std::mem::take(&mut intent.scope.keys));
        if intent.scope.is_wide {
            self.wide.insert(intent.place(self.next));
            self.counts.wide.fetch_add(1, Relaxed);
        }
        self.all.insert(intent.place(self.next));
        self.counts.all.fetch_add(1, Relaxed);
        self.by_owner.insert(owner, self.next);
        self.by_ticket.insert(self.next, intent);
        self.extend(owner, keys);
    }

    /// Adds keys to an intent.
    pub(super) fn extend(&mut self, owner: Owner, keys: Vec<ByteBuf>) {
        let Some(&ticket) = self.by_owner.get(&owner) else { return };
        let intent = self.by_ticket.get_mut(&ticket).expect("it has an owner");
        if intent.scope.is_wide {
            return;
        }
        for key in keys {
            if self.by_key.entry(key.clone()).or_default().insert(intent.place(ticket)) {
                self.counts.of_key(&key).fetch_add(1, Relaxed);
                intent.scope.keys.push(key);
            }
        }
    }

    /// Lets the owner's intent hold its keys. `None`: it has none.
    pub(super) fn hold(&mut self, owner: Owner, stage: Stage) -> Option<&mut Intent> {
        let intent = self.set_kind(*self.by_owner.get(&owner)?, Kind::Held);
        intent.stage = stage;
        Some(intent)
    }

    /// Renews the ticket of a waiter that has asked in vain. Returns whether it will be called,
    /// which requires that an intent is in its way.
    pub(super) fn renew(&mut self, owner: Owner, now: Millis) -> bool {
        let Some(&ticket) = self.by_owner.get(&owner) else { return false };
        if self.by_ticket[&ticket].kind == Kind::Called {
            let scope = self.set_kind(ticket, Kind::Waiting).scope.clone();
            self.call_commands(&scope);
        }
        let has_obstacle = self.obstacle(owner, &self.by_ticket[&ticket].scope).is_some();
        let intent = self.by_ticket.get_mut(&ticket).expect("it has an owner");
        intent.since = now;
        intent.is_due = !has_obstacle;
        has_obstacle
    }

    fn set_kind(&mut self, ticket: u64, kind: Kind) -> &mut Intent {
        let intent = self.by_ticket.get_mut(&ticket).expect("the ticket is in the queue");
        let old = intent.place(ticket);
        if old.kind == kind {
            return intent;
        }
        intent.kind = kind;
        let update = |line: &mut Line| {
            line.remove(old);
            line.insert(Place { kind, ..old });
        };
        update(&mut self.all);
        if intent.scope.is_wide {
            update(&mut self.wide);
        }
        for key in &intent.scope.keys {
            update(self.by_key.get_mut(key).expect("it was added with its keys"));
        }
        intent
    }

    /// Removes an intent, and calls the waiters whose turn has come.
    /// One that has tentative writes is only revoked.
    pub(super) fn remove(&mut self, owner: Owner) -> Option<Intent> {
        if let Some(intent) = self.get(owner).filter(|intent| intent.has_writes()) {
            intent.stage = Stage::Revoked;
            return None;
        }
        let ticket = self.by_owner.remove(&owner)?;
        let mut intent = self.by_ticket.remove(&ticket).expect("it had an owner");
        let place = intent.place(ticket);
        let mut contended = Scope { is_wide: intent.scope.is_wide, ..Scope::default() };
        for key in &mut intent.scope.keys {
            self.counts.of_key(key).fetch_sub(1, Relaxed);
            let Entry::Occupied(mut line) = self.by_key.entry(std::mem::take(key)) else {
                unreachable!("it was added with its keys")
            };
            line.get_mut().remove(place);
            if line.get().is_empty() {
                *key = line.remove_entry().0;
            } else {
                key.clone_from(line.key());
                contended.keys.push(key.clone());
            }
        }
        if intent.scope.is_wide {
            self.wide.remove(place);
            self.counts.wide.fetch_sub(1, Relaxed);
        }
        self.all.remove(place);
        self.counts.all.fetch_sub(1, Relaxed);
        self.call_transactions(&contended);
        if TAKERS.contains(&intent.kind) {
            self.call_commands(&contended);
        }
        Some(intent)
    }

    /// Calls the transactions at the heads of a scope's lines, if nothing else is in their way.
    fn call_transactions(&mut self, scope: &Scope) {
        let mut heads = Vec::new();
        for line in self.lines_within(scope) {
            if line.conflict(TAKERS, false, NO_TICKET).is_some() {
                continue;
            }
            let writer = line.conflict(WAITERS, false, NO_TICKET).unwrap_or(NO_TICKET);
            heads.extend(line.tickets(Kind::Waiting, false).take_while(|&ticket| ticket < writer));
            heads.extend(line.tickets(Kind::Waiting, true).next());
        }
        heads.sort_unstable();
        heads.dedup();
        for ticket in heads {
            let waiter = &self.by_ticket[&ticket];
            if self.obstacle(waiter.owner, &waiter.scope).is_none() {
                self.set_kind(ticket, Kind::Called).is_due = false;
                self.called.push(ticket);
            }
        }
    }

    /// Calls the commands in a scope's lines whose keys no transaction holds or is about to take.
    fn call_commands(&mut self, scope: &Scope) {
        let mut tickets = Vec::new();
        for line in self.lines_within(scope) {
            for is_exclusive in [false, true] {
                if line.conflict(TAKERS, is_exclusive, NO_TICKET).is_none() {
                    tickets.extend(line.tickets(Kind::Command, is_exclusive));
                }
            }
        }
        tickets.sort_unstable();
        tickets.dedup();
        for ticket in tickets {
            let waiter = &self.by_ticket[&ticket];
            if !waiter.is_due && self.conflict(TAKERS, &waiter.scope, ticket).is_none() {
                self.called.push(ticket);
            }
        }
    }

    /// Returns the clients to wake. The time for their next requests starts `now`.
    pub(super) fn take_woken(&mut self, now: impl Fn() -> Millis) -> Vec<Address> {
        let mut woken = std::mem::take(&mut self.dismissed);
        for ticket in self.called.drain(..) {
            if let Some(intent) = self.by_ticket.get_mut(&ticket)
                && intent.is_asleep()
            {
                intent.is_due = true;
                intent.since = now();
                woken.extend(intent.address);
            }
        }
        woken
    }

    /// Removes an intent that its owner has not given up. A waiter is woken, to ask again.
    pub(super) fn dismiss(&mut self, owner: Owner) {
        if let Some(intent) = self.remove(owner)
            && intent.is_asleep()
        {
            self.dismissed.extend(intent.address);
        }
    }

    /// Dismisses the intents for which `is_over` holds.
    pub(super) fn remove_if(&mut self, is_over: impl Fn(&Intent) -> bool) {
        let over: Vec<Owner> = self.iter().filter(|it| is_over(it)).map(|it| it.owner).collect();
        over.into_iter().for_each(|owner| self.dismiss(owner));
    }

    /// Removes the intents that have run out. A coordinator that has missed the turn of a
    /// transaction loses all its places, since each of them would stall the line again.
    pub(super) fn expire(&mut self, now: Millis) {
        let link_of = |intent: &Intent| intent.address.map(|address| address.connection);
        let missed = self.iter().filter(|it| it.kind == Kind::Called && it.has_run_out(now));
        let silent: BTreeSet<_> = missed.map(link_of).collect();
        self.remove_if(|it| {
            it.has_run_out(now) || it.stage == Stage::Waiting && silent.contains(&link_of(it))
        });
    }

    /// Whether `owner` must wait for these keys. Obstacles that have run out are removed.
    pub(super) fn blocks(&mut self, owner: Owner, scope: &Scope, now: Millis) -> bool {
        while let Some(obstacle) = self.obstacle(owner, scope) {
            if !obstacle.has_run_out(now) {
                return true;
            }
            self.expire(now);
        }
        false
    }

    /// Whether a granted intent covers a key.
    pub(super) fn holds(&self, key: &[u8]) -> bool {
        self.has_conflict(key, &[Kind::Held], true)
    }

    /// Whether an intent that has tentative writes covers a key.
    pub(super) fn has_writes_on(&self, key: &[u8]) -> bool {
        let lines = self.by_key.get(serde_bytes::Bytes::new(key)).into_iter().chain([&self.wide]);
        let mut holders = lines.flat_map(|line| line.tickets(Kind::Held, true));
        holders.any(|ticket| self.by_ticket[&ticket].has_writes())
    }

    /// Whether a new intent on a key would have to wait.
    pub(super) fn is_wanted(&self, key: &[u8], is_exclusive: bool) -> bool {
        self.has_conflict(key, &[Kind::Held], is_exclusive)
            || self.has_conflict(key, WAITERS, is_exclusive)
    }

    fn has_conflict(&self, key: &[u8], kinds: &[Kind], is_exclusive: bool) -> bool {
        let line = self.by_key.get(serde_bytes::Bytes::new(key));
        let mut lines = line.into_iter().chain([&self.wide]);
        lines.any(|line| line.conflict(kinds, is_exclusive, NO_TICKET).is_some())
    }

    /// Whether the owner's intent has a key.
    pub(super) fn covers(&self, owner: Owner, key: &[u8]) -> bool {
        let Some(&ticket) = self.by_owner.get(&owner) else { return false };
        let intent = &self.by_ticket[&ticket];
        let line = self.by_key.get(serde_bytes::Bytes::new(key));
        intent.scope.is_wide || line.is_some_and(|line| line.contains(intent.place(ticket)))
    }

    /// The milliseconds by which the owner's intent was extended.
    pub(super) fn extra_time_of(&self, owner: Owner) -> u64 {
        self.by_owner.get(&owner).map_or(0, |ticket| self.by_ticket[ticket].extra_time())
    }

    /// Whether the owner's intent shares a key with a scope.
    pub(super) fn overlaps(&self, owner: Owner, scope: &Scope) -> bool {
        let Some(&ticket) = self.by_owner.get(&owner) else { return false };
        let place = self.by_ticket[&ticket].place(ticket);
        let has = |key| self.by_key.get(key).is_some_and(|line| line.contains(place));
        scope.is_wide || scope.keys.iter().any(has)
    }

    fn obstacle(&self, owner: Owner, scope: &Scope) -> Option<&Intent> {
        let own = self.by_owner.get(&owner).copied().unwrap_or(NO_TICKET);
        let waiters = if matches!(owner, Owner::Transaction(_)) { WAITERS } else { &[] };
        let ticket = self.lines_against(scope).find_map(|line| {
            let earlier = || line.conflict(waiters, scope.is_exclusive, own).filter(|&it| it < own);
            line.conflict(&[Kind::Held], scope.is_exclusive, own).or_else(earlier)
        })?;
        Some(&self.by_ticket[&ticket])
    }

    /// A ticket of these kinds, other than `own`, that conflicts with a scope.
    fn conflict(&self, kinds: &[Kind], scope: &Scope, own: u64) -> Option<u64> {
        self.lines_against(scope).find_map(|line| line.conflict(kinds, scope.is_exclusive, own))
    }

    /// The fewest lines that have all intents which share a key with a scope.
    fn lines_against(&self, scope: &Scope) -> impl Iterator<Item = &Line> {
        let general = if scope.is_wide { &self.all } else { &self.wide };
        [general].into_iter().chain(scope.keys.iter().filter_map(|key| self.by_key.get(key)))
    }

    /// The same intents, in lines whose members also share a key with each other.
    fn lines_within(&self, scope: &Scope) -> impl Iterator<Item = &Line> {
        let of_all_keys = scope.is_wide.then(|| self.by_key.values()).into_iter().flatten();
        let of_own_keys = scope.keys.iter().filter_map(|key| self.by_key.get(key));
        of_all_keys.chain(of_own_keys).chain([&self.wide]).filter(|line| !line.is_empty())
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
        queue.add(Intent::new(owner, scope(keys), stage, NOW, address));
    }

    fn woken(queue: &mut Queue) -> Vec<u64> {
        queue.take_woken(|| NOW).into_iter().filter_map(|address| address.client).collect()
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
    fn each_waiter_is_woken_once_and_finds_its_keys_free() {
        const SCOPES: [&str; 9] = ["A", "a", "AB", "ab", "BC", "c", "C", "*", "*A"];
        for seed in 0..20 {
            let choice = |it: u64| xxhash_rust::xxh3::xxh3_64_with_seed(&it.to_le_bytes(), seed);
            let keys = |client| SCOPES[choice(client) as usize % SCOPES.len()];
            let is_command = |client| choice(client) % 2 == 0;
            let owner =
                |it| if is_command(it) { Owner::Command(it, None) } else { transaction(it) };
            let mut queue = Queue::default();
            add(&mut queue, transaction(0), "*A", Stage::Kept, 0);
            (1..=100).for_each(|it| add(&mut queue, owner(it), keys(it), Stage::Waiting, it));
            let mut holders = vec![transaction(0)];
            while let Some(holder) = holders.pop() {
                queue.remove(holder);
                for client in woken(&mut queue) {
                    assert!(!holders.contains(&owner(client)), "seed {seed}");
                    if is_command(client) {
                        holders.push(owner(client));
                    } else {
                        queue.hold(owner(client), Stage::Kept);
                        holders.insert(0, owner(client));
                    }
                    assert!(!queue.blocks(owner(client), &scope(keys(client)), NOW), "seed {seed}");
                }
                queue.validate();
            }
            assert!(queue.counts.is_empty(), "seed {seed} leaves waiters asleep");
        }
    }

    #[test]
    fn a_coordinator_that_misses_a_turn_loses_all_its_places() {
        let mut queue = Queue::default();
        add(&mut queue, transaction(1), "A", Stage::Kept, 1);
        (2..5).for_each(|it| add(&mut queue, transaction(it), "A", Stage::Waiting, it));
        queue.expire(NOW.plus(RENEW_TICKET));
        queue.remove(transaction(1));
        assert_eq!(woken(&mut queue), [2]);
        assert!(!queue.blocks(transaction(5), &scope("A"), NOW.plus(TRANSACTION_TICKET + 1)));
        assert_eq!(woken(&mut queue), [3, 4]);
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
