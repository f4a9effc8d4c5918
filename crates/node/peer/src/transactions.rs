//! A participant's side of two-phase commit: intents, prepared parts and decisions.
//!
//! Prepared parts and decisions are data of the shard. Each change is a [`Record`] in the log, so
//! replicas and files have them. A record travels as the argument of a PING, which other servers
//! pass over. A snapshot has the records of what is still open.
//!
//! A node that says that it knows of no decision drops the transaction's intent, so a request that
//! was delayed until then commits nothing.

use super::forwarding::ForwardedBytes;
use super::intents::{Address, COMMAND_TICKET, Counts, Intent, Owner, Queue, Scope, Stage};
use super::wire::{self, Anchor, ByteBuf, Ended, Relay, TransactionId, TransactionPart, Unsettled};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use tessera_slot::{Millis, Slot};

/// The beginning of a PING's argument that has records.
const NOTE: &[u8] = b"transactions-1 ";
/// The same for records of any version.
const ANY_NOTE: &[u8] = b"transactions-";
/// The longest replies of a part that are kept for a coordinator that has missed them, in bytes.
pub const KEPT_REPLIES: usize = 16 << 10;
/// How many ends are remembered, and how many bytes of their replies.
const MOST_ENDS: usize = 16_384;
const MOST_END_BYTES: usize = 4 << 20;
/// The same for ends that are older than a coordinator's timeout.
const MOST_OLD_ENDS: usize = 256;
const MOST_OLD_END_BYTES: usize = 128 << 10;
/// The most relay requests that wait for the coordinator.
const MOST_RELAYS: usize = 1024;
/// An anchor that no part has. Parts are numbered from 0, and each is at another node.
const NO_PART: Anchor = Anchor { slot: Slot::MAX, part: u16::MAX };

/// A part that waits for its decision.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PreparedPart {
    /// Its calls.
    pub part: TransactionPart,
    /// The keys that it holds.
    pub scope: Scope,
    /// The anchor of the participant that decides.
    pub decider: Anchor,
    /// The time at which its calls run, Unix ms.
    pub now: u64,
    /// Its replies are in RESP3.
    pub is_resp3: bool,
}

impl PreparedPart {
    fn memory(&self) -> usize {
        self.part.calls.iter().map(wire::Call::memory).sum()
    }
}

/// A commit that some parts may not know of.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Decision {
    /// The transaction.
    pub id: TransactionId,
    /// The anchor of the part that has decided.
    pub anchor: Anchor,
    /// The anchors of the prepared parts.
    pub prepared: Vec<Anchor>,
}

/// A change of the state that outlives a node. The order of variants and fields is the format.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Record {
    /// A part is prepared.
    Prepare(Arc<PreparedPart>),
    /// A transaction has committed.
    Decide(Decision),
    /// The part with this anchor has ended.
    End(TransactionId, Anchor, Ended),
    /// All parts know of the decision.
    Forget(TransactionId),
}

impl Record {
    /// The argument of a PING with these records.
    pub fn note(records: &[Record]) -> Vec<u8> {
        let mut note = NOTE.to_vec();
        wire::encode(&records, &mut note);
        note
    }

    /// Whether the argument of a PING is meant to have records.
    pub fn is_note(argument: &[u8]) -> bool {
        argument.starts_with(ANY_NOTE)
    }

    /// The records of a note.
    pub fn of_note(note: &[u8]) -> Result<Vec<Record>, UnreadableRecord> {
        note.strip_prefix(NOTE).and_then(wire::decode).ok_or(UnreadableRecord)
    }
}

/// A record does not decode. Skipping it could lose one shard's part of a committed transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a transaction record cannot be decoded: it is damaged, or from a newer release")]
pub struct UnreadableRecord;

/// The result of asking for an intent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grant {
    /// The transaction has it.
    Held,
    /// The transaction is in the queue for it.
    Waits,
    /// The intent that was to be extended is not held.
    Lost,
}

/// The terms on which an intent is asked for.
#[derive(Clone, Copy)]
pub struct Terms {
    /// Where its coordinator is told that it may go on.
    pub address: Option<Address>,
    /// It adds to an intent that the transaction holds.
    pub extends: bool,
    /// Something else than intents is in the way just now.
    pub must_wait: bool,
    /// How long a grant lasts, in milliseconds.
    pub lasts: u64,
}

/// The transactions of a node. The mutex is a leaf.
pub struct Transactions {
    table: Mutex<Table>,
    counts: Arc<Counts>,
}

impl Transactions {
    /// The transactions that a node has after it has read this note and no other.
    pub fn of_note(note: &[u8]) -> Transactions {
        let transactions = Transactions::new(None);
        let records = Record::of_note(note).unwrap_or_default();
        records.into_iter().for_each(|record| transactions.lock().apply(record, None));
        transactions
    }

    /// The claim is for the prepared parts.
    pub fn new(claim: Option<ForwardedBytes>) -> Transactions {
        let table = Table { claim, ..Table::default() };
        Transactions { counts: Arc::clone(&table.queue.counts), table: Mutex::new(table) }
    }

    /// Whether a locked slot may have intents.
    #[inline]
    pub fn may_be_in(&self, slot: Slot) -> bool {
        self.counts.may_be_in(slot)
    }

    /// Whether there is no intent.
    pub fn is_idle(&self) -> bool {
        self.counts.is_empty()
    }

    /// Whether no part is prepared or running.
    pub fn is_settled(&self) -> bool {
        self.lock().is_settled()
    }

    /// Whether a transaction holds a key of a locked slot. It must not expire or be evicted then.
    #[inline]
    pub fn holds(&self, slot: Slot, key: &[u8]) -> bool {
        self.may_be_in(slot) && self.table.lock().queue.holds(key)
    }

    /// Whether a key of a locked slot may have a write that will be rolled back.
    pub fn may_be_tentative(&self, slot: Slot, key: &[u8]) -> bool {
        self.may_be_in(slot) && self.table.lock().queue.has_writes_on(key)
    }

    /// The prepared transactions that may write to a key for which `is_meant` holds.
    pub fn prepared_writers(&self, is_meant: impl Fn(&[u8]) -> bool) -> Vec<TransactionId> {
        if self.is_idle() {
            return Vec::new();
        }
        let writes = |Scope { keys, is_wide, is_exclusive }: &Scope| {
            *is_exclusive && (*is_wide || keys.iter().any(|key| is_meant(key)))
        };
        let parts = self.lock().prepared();
        parts.iter().filter(|it| writes(&it.scope)).map(|it| it.part.id).collect()
    }

    /// Whether a transaction has a prepared part here.
    pub fn is_prepared(&self, id: TransactionId) -> bool {
        self.lock().prepared.contains_key(&id)
    }

    /// How many of the first keys a new intent would get at once. Their slots are locked.
    pub fn count_free<'k>(
        &self,
        keys: impl Iterator<Item = (Slot, &'k [u8])>,
        is_exclusive: bool,
    ) -> usize {
        let is_wanted = |key| self.table.lock().queue.is_wanted(key, is_exclusive);
        keys.take_while(|&(slot, key)| !(self.may_be_in(slot) && is_wanted(key))).count()
    }

    /// Whether slots must stay here: an intent is held in one, or a decision is anchored there.
    pub fn pin(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.lock().pins(is_meant)
    }

    /// The records of all that is open, for a snapshot. The caller has the exclusive global lock.
    pub fn note(&self) -> Option<Vec<u8>> {
        let table = self.lock();
        let prepared = table.prepared.values().map(|(it, _)| Record::Prepare(Arc::clone(it)));
        let decided = table.decisions.values().map(|(it, _)| Record::Decide(it.clone()));
        let records: Vec<Record> = prepared.chain(decided).collect();
        (!records.is_empty()).then(|| Record::note(&records))
    }

    /// The records that close all that is open, when the node leaves its shard. It does not know
    /// how the parts end, so each end names an anchor that nobody asks about.
    pub fn closing_note(&self) -> Option<Vec<u8>> {
        let table = self.lock();
        let ends = table.prepared.keys().map(|&id| Record::End(id, NO_PART, Ended::Aborted));
        let forgotten = table.decisions.keys().map(|&id| Record::Forget(id));
        let records: Vec<Record> = ends.chain(forgotten).collect();
        (!records.is_empty()).then(|| Record::note(&records))
    }

    /// Queues another node's request. It is dropped if the queue is full: the sender asks again.
    pub fn add_relay(&self, relay: Relay) {
        let mut table = self.lock();
        if table.relays.len() < MOST_RELAYS {
            table.relays.push(relay);
        }
    }

    /// The relay requests that have arrived since the last call.
    pub fn take_relays(&self) -> Vec<Relay> {
        std::mem::take(&mut self.lock().relays)
    }

    /// The table. Whoever may free keys goes through `Engine::with_transactions` instead.
    pub fn lock(&self) -> TableGuard<'_> {
        TableGuard(self.table.lock())
    }
}

/// The locked table. Debug builds validate it before they unlock it.
pub struct TableGuard<'t>(MutexGuard<'t, Table>);

impl Deref for TableGuard<'_> {
    type Target = Table;

    fn deref(&self) -> &Table {
        &self.0
    }
}

impl DerefMut for TableGuard<'_> {
    fn deref_mut(&mut self) -> &mut Table {
        &mut self.0
    }
}

impl Drop for TableGuard<'_> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            self.0.validate();
        }
    }
}

/// The state of [`Transactions`].
#[derive(Default)]
pub struct Table {
    pub(super) queue: Queue,
    /// Each with the time since which its coordinator is waited for; `None`: that one is gone.
    prepared: BTreeMap<TransactionId, (Arc<PreparedPart>, Option<Millis>)>,
    /// The memory of their calls.
    prepared_bytes: usize,
    claim: Option<ForwardedBytes>,
    decisions: BTreeMap<TransactionId, (Decision, Option<Millis>)>,
    /// The parts that are running or being logged just now.
    running: Vec<TransactionId>,
    /// The latest ends, for coordinators that have missed a response.
    ends: BTreeMap<(TransactionId, Anchor), Ended>,
    /// Each with the time at which [`Table::forget_ends`] first saw it.
    end_order: VecDeque<((TransactionId, Anchor), Option<Millis>)>,
    end_bytes: usize,
    /// Slots that get no new intents, since somebody has waited for them then; `None`: all.
    draining: Vec<(Option<Slot>, Millis)>,
    /// When a transaction last had to wait for a script. It has the next turn.
    passed_over: Option<Millis>,
    /// The transactions that other nodes have asked this one to settle.
    relays: Vec<Relay>,
}

impl Table {
    /// Asserts the invariants. They hold whatever records have been applied.
    fn validate(&self) {
        self.queue.validate();
        for id in self.prepared.keys().chain(&self.running) {
            let stage = self.queue.stage_of(Owner::Transaction(*id));
            assert_eq!(stage, Some(Stage::Kept), "the open part of {id} must keep its keys");
        }
        for (index, id) in self.running.iter().enumerate() {
            assert!(!self.running[..index].contains(id), "the part of {id} runs twice");
        }
        for intent in self.queue.held() {
            let Owner::Transaction(id) = intent.owner else { panic!("a command holds keys") };
            let is_open = self.prepared.contains_key(&id) || self.is_running(id);
            assert!(is_open || intent.stage != Stage::Kept, "nothing will free the keys of {id}");
            assert!(
                !is_open || !intent.has_writes(),
                "the part of {id} would run on its own writes"
            );
        }
        assert_eq!(self.ends.len(), self.end_order.len(), "every end must be evictable");
        assert!(self.ends.len() <= MOST_ENDS && self.end_bytes <= MOST_END_BYTES, "too many ends");
    }

    /// The clients whose turn may have come since this was last asked.
    pub fn take_woken(&mut self, now: impl Fn() -> Millis) -> Vec<Address> {
        self.queue.take_woken(now)
    }

    /// Whether a command may use these keys now. It gets a ticket otherwise.
    pub fn admit(&mut self, address: Address, scope: Scope, now: Millis) -> bool {
        let owner = Owner::Command(address.connection.0, address.client);
        let is_blocked = self.queue.blocks(owner, &scope, now);
        // A script may have come further before, and have a ticket for other keys.
        let is_known = self.queue.overlaps(owner, &scope);
        if is_blocked && is_known && self.queue.renew(owner, now) {
            return false;
        }
        if is_blocked || is_known {
            self.queue.remove(owner);
        }
        if is_blocked {
            self.queue.add(Intent::new(owner, scope, Stage::Waiting, now, Some(address)));
        }
        !is_blocked
    }

    /// Drops the ticket of a command that will not be sent again.
    pub fn withdraw(&mut self, address: Address) {
        self.queue.remove(Owner::Command(address.connection.0, address.client));
    }

    /// Asks for an intent, with the slots of its keys locked.
    pub fn acquire(&mut self, id: TransactionId, scope: Scope, terms: Terms, now: Millis) -> Grant {
        let owner = Owner::Transaction(id);
        match (self.queue.get(owner).map(|intent| intent.stage), terms.extends) {
            (Some(Stage::Granted(_)), false) => return Grant::Held,
            (Some(Stage::Granted(_)), true) => {
                if terms.must_wait || self.queue.blocks(owner, &scope, now) {
                    return Grant::Waits;
                }
                self.queue.extend(owner, scope.keys);
                return Grant::Held;
            }
            (Some(Stage::Kept | Stage::Revoked), _) | (_, true) => return Grant::Lost,
            (None | Some(Stage::Waiting), false) => {}
        }
        self.draining.retain(|(_, since)| now.0.abs_diff(since.0) <= COMMAND_TICKET);
        let is_drained = |(slot, _): &(Option<Slot>, _)| {
            scope.touches(|own| slot.is_none_or(|slot| slot == own))
        };
        let waits = terms.must_wait
            || self.draining.iter().any(is_drained)
            || self.queue.blocks(owner, &scope, now);
        if terms.must_wait || !waits {
            self.passed_over = terms.must_wait.then_some(now);
        }
        let stage = if waits { Stage::Waiting } else { Stage::Granted(terms.lasts) };
        if self.queue.stage_of(owner).is_none() {
            self.queue.add(Intent::new(owner, scope, stage, now, terms.address));
        }
        if waits {
            self.queue.renew(owner, now);
            return Grant::Waits;
        }
        self.queue.hold(owner, stage).expect("it has been added").since = now;
        Grant::Held
    }

    /// Whether a transaction waits, and its client will be woken for its turn.
    pub fn will_wake(&mut self, id: TransactionId) -> bool {
        self.queue.get(Owner::Transaction(id)).is_some_and(|intent| intent.is_asleep())
    }

    /// Gives up an intent that is not prepared. True: it was held.
    pub fn release(&mut self, id: TransactionId) -> bool {
        let owner = Owner::Transaction(id);
        let stage = self.queue.get(owner).map(|intent| intent.stage);
        if stage != Some(Stage::Kept) {
            self.queue.remove(owner);
        }
        matches!(stage, Some(Stage::Granted(_)))
    }

    /// A part begins to run, or to be logged. Returns its keys; `None`: its intent is not held.
    pub fn begin(&mut self, id: TransactionId) -> Option<&Scope> {
        let owner = Owner::Transaction(id);
        debug_assert!(!self.queue.is_contested(owner), "another intent holds a key of {id}");
        let intent = self.queue.get(owner)?;
        let Stage::Granted(_) = intent.stage else { return None };
        intent.stage = Stage::Kept;
        self.running.push(id);
        Some(&intent.scope)
    }

    /// The prepared part with this anchor begins to end.
    pub fn begin_end(&mut self, id: TransactionId, anchor: Anchor) -> Option<Arc<PreparedPart>> {
        let (prepared, _) = self.prepared.get(&id).filter(|(it, _)| it.part.anchor == anchor)?;
        self.running.push(id);
        Some(Arc::clone(prepared))
    }

    /// A part that has begun could not run. An intent that is not prepared lasts so long again.
    pub fn postpone(&mut self, id: TransactionId, lasts: u64) {
        self.running.retain(|&running| running != id);
        if let Some(intent) = self.queue.get(Owner::Transaction(id))
            && !self.prepared.contains_key(&id)
        {
            intent.stage = Stage::Granted(lasts);
        }
    }

    /// A part has run without a record: it was the only one that writes.
    pub fn finish(&mut self, id: TransactionId) {
        self.running.retain(|&running| running != id);
        self.queue.remove(Owner::Transaction(id));
    }

    /// Whether a part of the transaction is running here.
    pub fn is_running(&self, id: TransactionId) -> bool {
        self.running.contains(&id)
    }

    /// How the part with this anchor has ended, if that is known.
    pub fn end_of(&self, id: TransactionId, anchor: Anchor) -> Option<Ended> {
        let is_decided = self.decisions.get(&id).is_some_and(|(it, _)| it.anchor == anchor);
        self.ends.get(&(id, anchor)).cloned().or(is_decided.then_some(Ended::Committed(None)))
    }

    /// The number of prepared parts.
    pub fn in_doubt(&self) -> usize {
        self.prepared.len()
    }

    /// The prepared parts.
    pub fn prepared(&self) -> Vec<Arc<PreparedPart>> {
        self.prepared.values().map(|(prepared, _)| Arc::clone(prepared)).collect()
    }

    /// Whether no part is prepared or running.
    pub fn is_settled(&self) -> bool {
        self.prepared.is_empty() && self.running.is_empty()
    }

    /// Whether this node keeps the decision to commit the transaction.
    pub fn has_decision(&self, id: TransactionId) -> bool {
        self.decisions.contains_key(&id)
    }

    /// This node will not decide a transaction any more.
    pub fn fence(&mut self, id: TransactionId) {
        let owner = Owner::Transaction(id);
        if self.queue.stage_of(owner) != Some(Stage::Kept) {
            self.queue.dismiss(owner);
        }
    }

    /// Takes a record that is in the log. `now` is `None` if another process has written it.
    pub fn apply(&mut self, record: Record, now: Option<Millis>) {
        match record {
            Record::Prepare(prepared) => {
                let (id, scope) = (prepared.part.id, &prepared.scope);
                let (owner, stage, since) = (Owner::Transaction(id), Stage::Kept, Millis(0));
                self.running.retain(|&running| running != id);
                if self.queue.hold(owner, stage).is_none() {
                    self.queue.add(Intent::new(owner, scope.clone(), stage, since, None));
                }
                self.prepared_bytes += prepared.memory();
                self.remove_prepared(id);
                self.prepared.insert(id, (prepared, now));
            }
            Record::Decide(decision) => drop(self.decisions.insert(decision.id, (decision, now))),
            Record::End(id, anchor, ended) => {
                self.remove_prepared(id);
                self.finish(id);
                self.remember((id, anchor), ended);
            }
            Record::Forget(id) => drop(self.decisions.remove(&id)),
        }
    }

    fn remove_prepared(&mut self, id: TransactionId) {
        if let Some((prepared, _)) = self.prepared.remove(&id) {
            self.prepared_bytes -= prepared.memory();
        }
        self.claim.iter_mut().for_each(|claim| claim.set(self.prepared_bytes));
    }

    fn remember(&mut self, part: (TransactionId, Anchor), ended: Ended) {
        self.end_bytes += bytes_of(&ended);
        match self.ends.insert(part, ended) {
            Some(before) => self.end_bytes -= bytes_of(&before),
            None => self.end_order.push_back((part, None)),
        }
        while self.ends.len() > MOST_ENDS || self.end_bytes > MOST_END_BYTES {
            self.forget_oldest_end();
        }
    }

    fn forget_oldest_end(&mut self) {
        let (oldest, _) = self.end_order.pop_front().expect("there are too many ends");
        self.end_bytes -= self.ends.remove(&oldest).as_ref().map_or(0, bytes_of);
    }

    /// Forgets all but a few of the ends that are older than `timeout` milliseconds.
    pub fn forget_ends(&mut self, now: Millis, timeout: u64) {
        let new = self.end_order.iter_mut().rev().take_while(|(_, seen)| seen.is_none());
        new.for_each(|(_, seen)| *seen = Some(now));
        while (self.ends.len() > MOST_OLD_ENDS || self.end_bytes > MOST_OLD_END_BYTES)
            && self.end_order[0].1.is_some_and(|seen| now.0.abs_diff(seen.0) > timeout)
        {
            self.forget_oldest_end();
        }
        self.end_order.shrink_to(4 * self.end_order.len().max(MOST_OLD_ENDS));
    }

    /// The data was replaced.
    pub fn clear(&mut self) {
        self.queue.remove_if(|_| true);
        let queue = std::mem::take(&mut self.queue);
        self.claim.iter_mut().for_each(|claim| claim.set(0));
        *self = Table { queue, claim: self.claim.take(), ..Table::default() };
    }

    /// Slots come or go. Another node may have served them since their intents were granted.
    pub fn note_slots(&mut self, has_changed: impl Fn(Slot) -> bool) {
        self.queue.remove_if(|it| it.stage != Stage::Kept && it.scope.touches(&has_changed));
    }

    /// A link has ended. Nobody waits for its coordinator any more.
    pub fn lose_link(&mut self, link: u64) {
        let is_its = |it: &Intent| it.address.is_some_and(|address| address.connection.0 == link);
        self.queue.remove_if(|intent| is_its(intent) && intent.stage != Stage::Kept);
        for intent in self.queue.iter().filter(|intent| is_its(intent)) {
            if let Owner::Transaction(id) = intent.owner
                && let Some((_, since)) = self.prepared.get_mut(&id)
            {
                *since = None;
            }
        }
    }

    fn pins(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.queue.held().any(|it| it.scope.touches(&is_meant))
            || self.decisions.values().any(|(decision, _)| is_meant(decision.anchor.slot))
    }

    /// Whether a slot is pinned; `None`: any. It gets no new intents while this is asked again.
    pub fn drain(&mut self, slot: Option<Slot>, now: Millis) -> bool {
        self.draining.retain(|(drained, _)| *drained != slot);
        if slot.is_none()
            && self.passed_over.is_some_and(|at| now.0.abs_diff(at.0) <= COMMAND_TICKET)
        {
            return true;
        }
        let is_pinned = self.pins(|other| slot.is_none_or(|slot| slot == other));
        self.draining.extend(is_pinned.then_some((slot, now)));
        is_pinned
    }

    /// Ends the intents that have run out. Gives what has been open for longer than `limit`.
    pub fn overdue(&mut self, now: Millis, limit: u64) -> Vec<Unsettled> {
        self.queue.expire(now);
        let is_due = |since: Option<Millis>, extra_time| {
            since.is_none_or(|at| now.0.abs_diff(at.0) > limit + extra_time)
        };
        let prepared = self.prepared.values().filter(|(it, since)| {
            is_due(*since, self.queue.extra_time_of(Owner::Transaction(it.part.id)))
        });
        let decided = self.decisions.values().filter(|(_, since)| is_due(*since, 0));
        let parts = prepared.map(|(it, _)| Unsettled::Part {
            id: it.part.id,
            anchor: it.part.anchor,
            decider: it.decider,
        });
        let decisions = decided.map(|(it, _)| Unsettled::Decision {
            id: it.id,
            anchor: it.anchor,
            prepared: it.prepared.clone(),
        });
        parts.chain(decisions).collect()
    }
}

/// The bytes of an end's replies.
fn bytes_of(ended: &Ended) -> usize {
    match ended {
        Ended::Committed(replies) => replies.as_ref().map_or(0, |replies| replies.len()),
        Ended::Aborted => 0,
    }
}

impl Scope {
    /// The scope of these keys.
    pub fn of<'k>(keys: impl Iterator<Item = &'k [u8]>, is_exclusive: bool) -> Scope {
        let keys = keys.map(|key| ByteBuf::from(key.to_vec())).collect();
        Scope { keys, is_wide: false, is_exclusive }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Call, Origin};

    const ID: TransactionId = TransactionId { coordinator: 7, number: 9 };
    const OWN: Anchor = Anchor { slot: Slot::MIN, part: 0 };
    const OTHER: Anchor = Anchor { slot: Slot::MAX, part: 1 };
    const TERMS: Terms = Terms { address: None, extends: false, must_wait: false, lasts: 100 };

    fn scope() -> Scope {
        Scope::of([&b"k"[..]].into_iter(), true)
    }

    fn records() -> Vec<Record> {
        let calls = vec![Call::new(3, Origin::Client, [&b"INCR"[..], b"k"])];
        let part = TransactionPart { id: ID, anchor: OWN, calls, events: Vec::new() };
        let prepared =
            PreparedPart { part, scope: scope(), decider: OTHER, now: 5, is_resp3: true };
        let id = TransactionId { number: 10, ..ID };
        let decision = Decision { id, anchor: OWN, prepared: vec![OTHER] };
        vec![Record::Prepare(Arc::new(prepared)), Record::Decide(decision)]
    }

    /// Files have these bytes, so they never change.
    #[test]
    fn records_keep_their_format() {
        let mut records = records();
        records.push(Record::End(ID, OWN, Ended::Committed(Some(b"*0".to_vec().into()))));
        records.extend([Record::End(ID, OWN, Ended::Aborted), Record::Forget(ID)]);
        let note: &[u8] = b"transactions-1 \x05\
            \x00\x07\x09\x00\x00\x01\x03\x00\x02\x04INCR\x01k\x00\x01\x01k\x00\x01\xff\x7f\x01\x05\x01\
            \x01\x07\x0a\x00\x00\x01\xff\x7f\x01\
            \x02\x07\x09\x00\x00\x01\x01\x02*0\
            \x02\x07\x09\x00\x00\x00\
            \x03\x07\x09";
        assert_eq!(
            Record::note(&records).escape_ascii().to_string(),
            note.escape_ascii().to_string()
        );
        assert_eq!(Record::of_note(note), Ok(records));
    }

    #[test]
    fn a_successor_holds_what_was_prepared_and_takes_it_for_overdue() {
        let successor = Transactions::new(None);
        records().into_iter().for_each(|record| successor.lock().apply(record, None));
        assert!(successor.holds(Slot::of_key(b"k"), b"k") && successor.pin(|it| it == Slot::MIN));
        assert_eq!(successor.note(), Some(Record::note(&records())));
        let overdue = successor.lock().overdue(Millis(0), 1000);
        assert_eq!(overdue[0], Unsettled::Part { id: ID, anchor: OWN, decider: OTHER });
        assert!(matches!(overdue[1..], [Unsettled::Decision { .. }]));
    }

    #[test]
    fn a_closing_note_ends_everything_and_tells_no_outcome() {
        let transactions = Transactions::of_note(&Record::note(&records()));
        let closing = Record::of_note(&transactions.closing_note().unwrap()).unwrap();
        closing.into_iter().for_each(|record| transactions.lock().apply(record, None));
        assert!(transactions.is_idle() && transactions.note().is_none());
        assert_eq!(transactions.lock().end_of(ID, OWN), None);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "must keep its keys")]
    fn freeing_the_keys_of_a_prepared_part_violates_an_invariant() {
        Transactions::of_note(&Record::note(&records())).lock().finish(ID);
    }

    #[test]
    fn only_the_latest_ends_outlast_the_timeout() {
        let mut table = Table::default();
        let id = |number| TransactionId { number, ..ID };
        (0..1000).for_each(|it| table.apply(Record::End(id(it), OWN, Ended::Aborted), None));
        for (now, kept) in [(5000, 1000), (5100, 1000), (5101, MOST_OLD_ENDS)] {
            table.forget_ends(Millis(now), 100);
            assert_eq!(table.ends.len(), kept);
        }
        assert_eq!(table.end_of(id(999), OWN), Some(Ended::Aborted));
    }

    #[test]
    fn a_fenced_transaction_is_not_decided() {
        let mut table = Table::default();
        assert_eq!(table.acquire(ID, scope(), TERMS, Millis(0)), Grant::Held);
        table.fence(ID);
        assert!(table.begin(ID).is_none());
        let extension = Terms { extends: true, ..TERMS };
        assert_eq!(table.acquire(ID, scope(), extension, Millis(0)), Grant::Lost);
    }

    #[test]
    fn scripts_and_transactions_take_turns() {
        let (mut table, behind_script) = (Table::default(), Terms { must_wait: true, ..TERMS });
        assert_eq!(table.acquire(ID, scope(), behind_script, Millis(0)), Grant::Waits);
        assert!(table.drain(None, Millis(1)));
        assert_eq!(table.acquire(ID, scope(), TERMS, Millis(2)), Grant::Held);
        assert!(table.release(ID) && !table.drain(None, Millis(3)));
    }

    #[test]
    fn a_draining_slot_gets_no_new_intent() {
        let (mut table, slot) = (Table::default(), Some(Slot::of_key(b"k")));
        let next = TransactionId { number: 10, ..ID };
        table.acquire(ID, scope(), TERMS, Millis(0));
        assert!(table.drain(slot, Millis(0)));
        assert!(table.release(ID));
        assert_eq!(table.acquire(next, scope(), TERMS, Millis(1)), Grant::Waits);
        assert!(!table.drain(slot, Millis(1)));
        assert_eq!(table.acquire(next, scope(), TERMS, Millis(1)), Grant::Held);
    }
}
