//! A query on this node: for all slots outside a cluster, and otherwise for those that it is asked.
//!
//! Slots move while a query runs. For a slot whose keys may have left, the part names the keys
//! that it has answered for. The coordinator then asks the slot's next node without those. So each
//! key counts once, and no move has to wait for a query.

use super::attempt::{Attempt, Setback};
use super::indexer::{Lag, Worker};
use super::records::{self, Unreadable, Wanted};
use super::{deletion, series};
use foldhash::HashSet;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use tessera_engine::indexes::job::{Progress, SearchKind};
use tessera_engine::indexes::{Current, Instance};
use tessera_index::{Index, Record, Scope};
use tessera_peer::search::{
    Command, Content, Holdings, PartRequest, PartResponse, Slots, Unfinished,
};
use tessera_search::{Answer, Error, Request, Shard, Statistics};
use tessera_slot::{NodeId, Slot, SlotSet, SlotState};
use tessera_store::SlotStates;
use xxhash_rust::xxh3::xxh3_64;

/// A query helps to index for so many microseconds, before it lets other jobs have its thread.
const TURN: u64 = 500;
/// FT.INFO helps for so many, before it reports an index that is still being built.
const INFO_TURN: u64 = 20_000;
/// The buckets of a migrating slot that are listed under one lock.
const BUCKETS: usize = 256;

pub(super) type KeyTest<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The index and the keys that a part sees.
pub(super) struct View<'a> {
    attempt: &'a Attempt<'a>,
    instance: &'a Instance,
    slots: &'a SlotSet,
    may_read: Option<KeyTest<'a>>,
    is_private: bool,
    stop: &'a dyn Fn() -> bool,
    is_alone: bool,
    /// The slots whose counted keys are recorded, and the digests of those keys.
    watched: Option<&'a SlotSet>,
    counted: RefCell<BTreeMap<Slot, Vec<u64>>>,
    /// A document could not be loaded, and the thread could not wait for it.
    must_repeat: Cell<bool>,
}

impl Shard for View<'_> {
    fn index(&self) -> &Index {
        &self.instance.index
    }

    fn scope(&self) -> Scope<'_> {
        Scope {
            slots: self.slots,
            may_read: self.may_read,
            is_private: self.is_private,
            stop: self.stop,
        }
    }

    fn load(&self, key: &[u8], fields: Option<&[Vec<u8>]>) -> Result<Option<Record>, Error> {
        let Attempt { engine, thread, driver, .. } = *self.attempt;
        let wanted = Wanted { key_type: self.index().definition().key_type, fields };
        loop {
            match records::read(engine, thread, key, wanted) {
                Ok(record) => return Ok(record),
                Err(Unreadable) if self.attempt.must_stop() => return Err(Error::Timeout),
                Err(Unreadable) if driver.wait() => {}
                Err(Unreadable) => {
                    self.must_repeat.set(true);
                    return Err(Error::Timeout);
                }
            }
        }
    }

    fn clock_us(&self) -> u64 {
        self.attempt.engine.host().clock_us()
    }

    fn progress(&self) -> Option<f64> {
        self.instance.progress()
    }

    fn is_alone(&self) -> bool {
        self.is_alone
    }

    fn watched_slots(&self) -> Option<&SlotSet> {
        self.watched
    }

    fn counted(&self, key: &[u8], slot: Slot) {
        self.counted.borrow_mut().entry(slot).or_default().push(xxh3_64(key));
    }
}

/// The keys that a part may count.
struct Reach<'a> {
    slots: &'a SlotSet,
    excluded: HashSet<u64>,
    watched: Option<&'a SlotSet>,
    is_alone: bool,
}

/// The digests of the keys that a part has counted in its watched slots.
pub(super) type Counted = BTreeMap<Slot, Vec<u64>>;

impl Attempt<'_> {
    fn worker(&self) -> Worker<'_> {
        Worker { engine: self.engine, thread: self.thread }
    }

    /// Waits until an index has every write to these slots that was acknowledged before the query.
    /// FT.INFO does not wait for a scan, since it reports how far that is.
    pub(super) fn await_index(
        &self,
        (instance, slots): (&Instance, &SlotSet),
        command: &Command,
        progress: &mut Option<Box<Progress>>,
    ) -> Result<(), Setback> {
        let (engine, worker) = (self.engine, self.worker());
        let progress = progress.get_or_insert_with(|| {
            let prepared = engine.transactions.prepared_writers(|key| instance.covers(key));
            Box::new(Progress {
                position: worker.position(),
                now: engine.host().now().0,
                prepared,
                states: 0,
            })
        });
        let is_info = command.call.args().is(0, "ft.info");
        let turn_end = engine.host().clock_us() + if is_info { INFO_TURN } else { TURN };
        loop {
            let lag = if progress.prepared.is_empty() {
                match worker.catch_up(instance, slots, (&progress.position, progress.now)) {
                    Ok(()) => return Ok(()),
                    Err(lag) => lag,
                }
            } else if progress.prepared.iter().any(|id| engine.transactions.is_prepared(*id)) {
                Lag::Others
            } else {
                progress.prepared.clear();
                progress.position = worker.position();
                continue;
            };
            let has_had_turn = engine.host().clock_us() >= turn_end;
            if is_info && instance.progress().is_some() && (has_had_turn || lag == Lag::Memory) {
                return Ok(());
            }
            if lag == Lag::Memory || self.must_stop() {
                return Err(Setback::Refused(lateness(instance, lag)));
            }
            if has_had_turn || lag == Lag::Others && !self.driver.wait() {
                return Err(Setback::Later);
            }
        }
    }

    /// Lets `run` see an index that is current.
    fn with_view<T>(
        &self,
        (instance, reach): (&Instance, &Reach<'_>),
        command: &Command,
        run: impl FnOnce(&View<'_>) -> Result<T, Error>,
    ) -> Result<(Result<T, Error>, Counted), Setback> {
        let pass = self.pass(command)?;
        let is_private = !pass.covers(&instance.index.definition().prefixes);
        let Reach { slots, excluded, watched, is_alone } = reach;
        let may_read = |key: &[u8]| {
            pass.allows(key) && (excluded.is_empty() || !excluded.contains(&xxh3_64(key)))
        };
        let sees_all = !is_private && excluded.is_empty();
        let view = View {
            attempt: self,
            instance,
            slots,
            may_read: (!sees_all).then_some(&may_read),
            is_private,
            stop: &|| self.must_stop(),
            is_alone: *is_alone,
            watched: *watched,
            counted: RefCell::default(),
            must_repeat: Cell::new(false),
        };
        let result = run(&view);
        self.check_role()?;
        if view.must_repeat.get() || instance.is_retired() {
            return Err(Setback::Later);
        }
        Ok((result, view.counted.into_inner()))
    }
}

/// The error of a query whose index has not become current.
fn lateness(instance: &Instance, lag: Lag) -> String {
    let Some(progress) = instance.progress() else { return Error::Timeout.to_string() };
    let percent = (progress * 100.0) as u32;
    if lag == Lag::Memory || instance.is_paused() {
        format!("OOM The index is built to {percent} %, and needs more memory than 'maxmemory'")
    } else {
        format!("{}: the index is still being built ({percent} %)", Error::Timeout)
    }
}

/// Runs a query outside a cluster. Returns the name of its index, and its result.
pub(super) fn run_alone(
    attempt: &Attempt<'_>,
    command: &Command,
    progress: &mut Option<Box<Progress>>,
) -> Result<(Vec<u8>, Answer), Setback> {
    attempt.check_role()?;
    let current = attempt.engine.current_indexes();
    attempt.check_role()?;
    let (instance, request) = (current.instance(command)?, current.request(command)?);
    attempt.limit_to(request.timeout());
    attempt.meter(command);
    let slots = &SlotSet::FULL;
    attempt.await_index((instance, slots), command, progress)?;
    let reach = Reach { slots, excluded: HashSet::default(), watched: None, is_alone: true };
    let (part, _) = attempt.with_view((instance, &reach), command, |it| request.run(it, None))?;
    let answer = attempt.merge_parts(command, &request, vec![part?], &current.catalog)?;
    Ok((instance.index.name().to_vec(), answer))
}

/// Runs a query for those of the request's slots that are here.
pub(super) fn run_for_slots(
    attempt: &Attempt<'_>,
    request: &PartRequest,
    progress: &mut Option<Box<Progress>>,
) -> Result<PartResponse, Setback> {
    let engine = attempt.engine;
    attempt.backdate(request.elapsed);
    attempt.check_role()?;
    let states = slot_states(attempt);
    let slots = slots_here(request, &states);
    let refusal = |slot| engine.host().routing()?.refusal(slot, false);
    if let Some(why) = slots.iter().next().and_then(refusal) {
        return Err(Setback::Unavailable(why.to_owned()));
    }
    // A slot may have arrived since the last attempt, and with it writes that were not waited for.
    progress.take_if(|progress| progress.states != states.version());
    let part = SlotPart { attempt, request, states: &states, slots: &slots };
    let result = match SearchKind::of(request.command.call.args()) {
        Some(SearchKind::Series) => series::run(&part),
        _ => part.search(progress),
    };
    if let Some(progress) = progress {
        progress.states = states.version();
    }
    result
}

fn slot_states(attempt: &Attempt<'_>) -> Arc<SlotStates> {
    let (keyspace, cached) = (&attempt.engine.keyspace, &attempt.engine.search.states);
    cached.load_full().filter(|states| states.are_current(keyspace)).unwrap_or_else(|| {
        let states = Arc::new(keyspace.slot_states());
        cached.store(Some(Arc::clone(&states)));
        states
    })
}

fn slots_here(request: &PartRequest, states: &SlotStates) -> SlotSet {
    let both = |first: &SlotSet, second: &SlotSet| first.combined(second, |a, b| a & b);
    let either = |first: &SlotSet, second: &SlotSet| first.combined(second, |a, b| a | b);
    let importing = request.importing.to_set();
    let owned = either(&states.served, &states.migrating);
    let asked = either(&request.slots.to_set(), &importing);
    either(&both(&asked, &owned), &both(&importing, &states.importing))
}

/// One attempt at a shard's part.
pub(super) struct SlotPart<'a> {
    pub(super) attempt: &'a Attempt<'a>,
    pub(super) request: &'a PartRequest,
    states: &'a SlotStates,
    pub(super) slots: &'a SlotSet,
}

impl SlotPart<'_> {
    fn search(&self, progress: &mut Option<Box<Progress>>) -> Result<PartResponse, Setback> {
        let engine = self.attempt.engine;
        let current = engine.current_indexes();
        self.attempt.check_role()?;
        let (content, unfinished) = self.run(&current, progress)?;
        let catalog = current.catalog.excerpt(self.request.command.call.args().at(1));
        let basis = Holdings { catalog, flushed: engine.search.recent_flush(engine.host().now()) };
        Ok(PartResponse { basis, slots: Slots::of(self.slots), unfinished, content })
    }

    fn run(
        &self,
        current: &Current,
        progress: &mut Option<Box<Progress>>,
    ) -> Result<(Content, Vec<Unfinished>), Setback> {
        let SlotPart { attempt, request: PartRequest { command, .. }, slots, .. } = *self;
        let failed = |error: Error| Ok((Content::Error(error.to_string()), Vec::new()));
        let instance = match current.instance(command) {
            Ok(_) if slots.is_empty() => return Ok((Content::Nothing, Vec::new())),
            Ok(instance) => instance,
            Err(error) => return failed(error),
        };
        if SearchKind::of(command.call.args()) == Some(SearchKind::Delete) {
            attempt.driver.outlive_client();
            attempt.await_index((instance, slots), command, progress)?;
            deletion::delete(attempt, (instance, slots), command)?;
            return Ok((
                Content::Nothing,
                self.unfinished(&|key| instance.covers(key), Counted::new())?,
            ));
        }
        // The coordinator of FT.SYNUPDATE makes sure that all shards know the command.
        if SearchKind::of(command.call.args()) == Some(SearchKind::Change) {
            return Ok((Content::Nothing, Vec::new()));
        }
        let query = match current.request(command) {
            Ok(query) => query,
            Err(error) => return failed(error),
        };
        attempt.limit_to(query.timeout());
        attempt.meter(command);
        attempt.await_index((instance, slots), command, progress)?;
        self.query(instance, &query)
    }

    fn query(
        &self,
        instance: &Instance,
        query: &Request,
    ) -> Result<(Content, Vec<Unfinished>), Setback> {
        let SlotPart { attempt, request, states, slots, .. } = *self;
        let command = &request.command;
        let migrating = states.migrating.combined(slots, |a, b| a & b);
        // Keys can be left out of a count only where it is made key by key.
        let watched = if request.excluded.is_empty() { &migrating } else { slots };
        let mut reach = Reach {
            slots,
            excluded: request.excluded.iter().copied().collect(),
            watched: (!watched.is_empty()).then_some(watched),
            is_alone: false,
        };
        let statistics =
            request.statistics.as_ref().map(|it| Statistics::decode(it)).transpose()?;
        if statistics.is_none() && query.needs_statistics() {
            let (statistics, _) =
                attempt.with_view((instance, &reach), command, |view| query.statistics(view))?;
            // A slot that has moved meanwhile would count twice if it were asked for again.
            let mut unfinished = self.unfinished(&|key| instance.covers(key), Counted::new())?;
            unfinished.retain(|slot| slot.target.is_some());
            return Ok((Content::Statistics(statistics?.encode().into()), unfinished));
        }
        // Recording the keys costs time, so it is done for all slots only after one has moved.
        loop {
            let (part, counted) = attempt.with_view((instance, &reach), command, |view| {
                query.run(view, statistics.as_ref())
            })?;
            let (part, unfinished) =
                (part?, self.unfinished(&|key| instance.covers(key), counted)?);
            let is_watched = |it: &Unfinished| reach.watched.is_some_and(|by| by.contains(it.slot));
            if unfinished.iter().all(is_watched) {
                attempt.reserve(part.encoded_bound())?;
                return Ok((Content::Rows(part.encode().into()), unfinished));
            }
            reach.watched = Some(slots);
        }
    }

    /// The slots whose keys may have left by now. `covers` tells the keys that the query concerns.
    pub(super) fn unfinished(
        &self,
        covers: KeyTest<'_>,
        mut counted: Counted,
    ) -> Result<Vec<Unfinished>, Setback> {
        let mut targets = BTreeMap::new();
        for slot in self.states.migrating.combined(self.slots, |a, b| a & b).iter() {
            let mut present = Vec::new();
            targets
                .insert(slot, self.list_keys(covers, slot, &mut present)?.map(|to| (to, present)));
        }
        let changed = self.states.changed(&self.attempt.engine.keyspace, self.slots);
        targets.extend(changed.iter().map(|slot| (slot, None)));
        let unfinished = |(slot, target): (Slot, Option<(NodeId, Vec<u64>)>)| {
            let (target, present) = target.unzip();
            let mut answered = counted.remove(&slot).unwrap_or_default();
            answered.extend(present.unwrap_or_default());
            answered.sort_unstable();
            answered.dedup();
            Unfinished { slot, target, answered }
        };
        Ok(targets.into_iter().map(unfinished).collect())
    }

    /// Lists the keys that a migrating slot still has, and returns its target. That may have old
    /// copies of them from an interrupted MIGRATE, which must not count.
    fn list_keys(
        &self,
        covers: KeyTest<'_>,
        slot: Slot,
        digests: &mut Vec<u64>,
    ) -> Result<Option<NodeId>, Setback> {
        let Attempt { engine, thread, driver, .. } = *self.attempt;
        let mut cursor = 0;
        loop {
            if self.attempt.must_stop() {
                return Err(Error::Timeout.into());
            }
            let mut global = engine.keyspace.enter(thread);
            let Some(guard) = global.lock_or_yield(slot) else {
                drop(global);
                if driver.wait() {
                    continue;
                }
                return Err(Setback::Later);
            };
            let SlotState::Migrating { to } = guard.state() else { return Ok(None) };
            cursor = guard.documents_from(cursor, BUCKETS, |key| {
                digests.extend(covers(key).then(|| xxh3_64(key)));
            });
            if cursor == 0 {
                return Ok(Some(to));
            }
        }
    }
}
