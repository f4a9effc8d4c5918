//! Two-phase commit at a participant.
//!
//! A record is in the log before the table shows it. Meanwhile its part counts as running, and
//! questions about it have to come again. Every response waits for the commit of the whole log.

use super::placement::check_slot;
use super::run::Memory;
use super::{Served, Serving};
use crate::client::remote::Ending;
use crate::keys::db::Db;
use crate::notify::events::{EventClass, Notifier};
use crate::{Engine, Mode, Session};
use std::borrow::Cow;
use std::sync::Arc;
use tessera_cluster::ViewRole;
use tessera_config::Config;
use tessera_config::table::general::PropagationErrorBehavior;
use tessera_peer::transactions::{Decision, KEPT_REPLIES, PreparedPart, Record, UnreadableRecord};
use tessera_peer::wire::{
    Anchor, ByteBuf, Call, Detour, Ended, NOT_FREE, Relay, Response, TransactionId,
    TransactionPart, Unsettled,
};
use tessera_resp::Protocol;
use tessera_slot::{Millis, Slot, SlotState};

impl Serving<'_, '_, '_> {
    /// Logs a part. From then on its calls cannot be refused.
    pub(super) fn prepare(&mut self, part: TransactionPart, decider: Anchor) -> Served {
        self.check_part(&part)?;
        if self.engine.mode().intersects(Mode::STOPPING) {
            return Err(Detour::Down(tessera_peer::wire::STOPPING.to_owned()));
        }
        let scope = self.engine.transactions.lock().begin(part.id).cloned().ok_or(Detour::Lost)?;
        let now = self.time_of(part.id);
        let is_resp3 = self.protocol == Protocol::Resp3;
        self.log(Record::Prepare(Arc::new(PreparedPart {
            part,
            scope,
            decider,
            now: now.0,
            is_resp3,
        })));
        Ok(Response::Done)
    }

    /// Runs the decider's part. Its writes and the decision are one atomic batch.
    pub(super) fn decide(&mut self, part: TransactionPart, prepared: Vec<Anchor>) -> Served {
        // The other parts stay prepared during a pause, and are not logged again at each try.
        self.check_part(&part).map_err(|detour| match detour {
            Detour::Down(why) if why == NOT_FREE => Detour::Busy,
            other => other,
        })?;
        let TransactionPart { id, anchor, calls, events } = part;
        self.engine.transactions.lock().begin(id).ok_or(Detour::Lost)?;
        let decision = Some(Decision { id, anchor, prepared });
        let ending = Ending { id, anchor, decision, events };
        self.run_part(&calls, self.time_of(id), ending).map(Response::Replies)
    }

    fn check_part(&mut self, part: &TransactionPart) -> Result<(), Detour> {
        self.check_role(true)?;
        self.check_cut()?;
        if self.engine.mode().intersects(Mode::CLUSTER_DOWN) {
            return Err(Detour::Down("CLUSTERDOWN The cluster is down".to_owned()));
        }
        self.end_steps(part.id)?;
        // It has waited for eviction before taking its keys. Other parts may be prepared by now.
        self.check_memory()?;
        self.admit_calls(&part.calls, Memory::ForClientCalls).map(drop)
    }

    /// Makes a transaction start again during a cut. If it waited, its prepared parts would keep
    /// other nodes from becoming quiet.
    pub(super) fn check_cut(&self) -> Result<(), Detour> {
        if self.engine.holds_for_cut(self.iteration.now) { Err(Detour::Lost) } else { Ok(()) }
    }

    /// Runs a part that has begun.
    fn run_part(&mut self, calls: &[Call], now: Millis, ending: Ending) -> Result<ByteBuf, Detour> {
        let id = ending.id;
        self.remote().ending = Some(ending);
        let replies = self.run_held(calls, now);
        if self.remote().ending.take().is_some() {
            self.postpone(id);
        }
        self.depend_on_all();
        replies
    }

    /// A part that has begun cannot run now.
    fn postpone(&self, id: TransactionId) {
        let lasts = self.iteration.config.proxy.max_hold_time.into();
        self.engine.transactions.lock().postpone(id, lasts);
    }

    /// Commits or aborts a prepared part. An abort also ends an intent that is not prepared.
    pub(super) fn settle(&mut self, id: TransactionId, anchor: Anchor, commits: bool) -> Served {
        if !commits {
            self.give_up(id);
        }
        self.check_role(true)?;
        let mut table = self.engine.transactions.lock();
        if table.is_running(id) {
            return Err(Detour::Busy);
        }
        let (prepared, ended) = (table.begin_end(id, anchor), table.end_of(id, anchor));
        drop(table);
        let Some(prepared) = prepared else { return self.tell(ended, anchor) };
        if !commits {
            self.log(Record::End(id, anchor, Ended::Aborted));
            return Ok(Response::Ended(Ended::Aborted));
        }
        self.protocol = if prepared.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        let calls = self.without_departed(&prepared.part.calls);
        let calls = calls.inspect_err(|_| self.postpone(id))?;
        let ending = Ending { id, anchor, decision: None, events: prepared.part.events.clone() };
        let replies = self.run_part(&calls, Millis(prepared.now), ending)?;
        let are_whole = calls.len() == prepared.part.calls.len();
        Ok(Response::Ended(Ended::Committed(are_whole.then_some(replies))))
    }

    /// The calls whose slots are still here. A slot has left only after a former primary has run
    /// them, and has taken their writes along.
    fn without_departed<'c>(&mut self, calls: &'c [Call]) -> Result<Cow<'c, [Call]>, Detour> {
        let mut staying = Vec::with_capacity(calls.len());
        for call in calls {
            match call.keys().first() {
                Some(key) if self.has_departed(key.slot())? => {}
                _ => staying.push(call),
            }
        }
        if staying.len() == calls.len() {
            return Ok(calls.into());
        }
        Ok(staying.into_iter().cloned().collect())
    }

    /// Whether a slot belongs to another shard. Its state alone does not show that: all slots of a
    /// replica are remote. The routing view has the role and the owners of one moment.
    fn has_departed(&mut self, slot: Slot) -> Result<bool, Detour> {
        let SlotState::Remote { owner } = self.state_of(slot)? else { return Ok(false) };
        let view = self.engine.host().routing().ok_or(Detour::Moving)?;
        if view.myself().role != ViewRole::Primary || view.is_mine(slot) {
            return Err(Detour::Moving);
        }
        Ok(owner.is_some())
    }

    fn state_of(&mut self, slot: Slot) -> Result<SlotState, Detour> {
        let wait_budget = self.iteration.wait_budget;
        Ok(self.global().lock_within(slot, wait_budget).map_err(|_| Detour::Busy)?.state())
    }

    /// Says what was decided. Without a decision there will be none.
    pub(super) fn status(&mut self, id: TransactionId, anchor: Anchor) -> Served {
        self.check_role(false)?;
        let ended = self.engine.with_transactions(|table| {
            if table.is_running(id) {
                return Err(Detour::Busy);
            }
            let ended = table.end_of(id, anchor);
            if ended.is_none() {
                table.fence(id);
            }
            Ok(ended)
        })?;
        self.tell(ended, anchor)
    }

    /// The response about a part that is not open here. It may be wherever its anchor is served.
    fn tell(&mut self, ended: Option<Ended>, anchor: Anchor) -> Served {
        self.depend_on_all();
        if let Some(ended) = ended {
            return Ok(Response::Ended(ended));
        }
        // In a cutover the target may serve the slot already, unheard. The hold is read first: it
        // ends after the slot's state has changed.
        if self.engine.migration.slots.held.has(anchor.slot) {
            return Err(Detour::Moving);
        }
        let state = self.state_of(anchor.slot)?;
        check_slot(self.engine, (anchor.slot, state), &self.remote().asking, true)?;
        match state {
            SlotState::Migrating { to } => Err(Detour::Ask { keys: Vec::new(), to }),
            _ => Ok(Response::Unknown),
        }
    }

    pub(super) fn forget(&mut self, id: TransactionId) -> Served {
        self.check_role(true)?;
        if self.engine.transactions.lock().has_decision(id) {
            self.log(Record::Forget(id));
            // Nothing follows from this response.
            self.depends = None;
        }
        Ok(Response::Done)
    }

    /// Passes a request to this node's coordinator, which looks for such work once intents are on.
    pub(super) fn relay(&self, relay: Relay) -> Response {
        self.engine.transactions.add_relay(relay);
        self.engine.begin_intents();
        Response::Done
    }

    /// Appends a record to the log, under the global lock, and applies it.
    fn log(&mut self, record: Record) {
        let (engine, now) = (self.engine, self.iteration.now);
        if engine.log.is_active() {
            engine
                .log
                .append_control(&[&b"PING"[..], &Record::note(std::slice::from_ref(&record))]);
        }
        engine.with_transactions(|table| table.apply(record, Some(now)));
        self.depend_on_all();
    }
}

/// The end of a part, between its atomic batch and the table.
pub(in crate::exec) struct PartEnd(TransactionId, Vec<Record>);

/// Adds the records of a part that has run to its atomic batch. `replies` are those of its calls.
#[cold]
pub(in crate::exec) fn record_end(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &mut Session,
    replies: &[u8],
) -> Option<PartEnd> {
    let mut ending = session.remote.as_mut()?.ending.take()?;
    let decision = ending.decision.take();
    if decision.as_ref().is_some_and(|decision| decision.prepared.is_empty()) {
        return Some(PartEnd(ending.id, Vec::new()));
    }
    let replies = (replies.len() <= KEPT_REPLIES).then(|| replies.to_vec().into());
    let end = Record::End(ending.id, ending.anchor, Ended::Committed(replies));
    let records: Vec<Record> = decision.map(Record::Decide).into_iter().chain([end]).collect();
    if let Some(batch) = db.batch.as_mut().filter(|_| engine.log.is_active()) {
        batch.push(db.index, &[&b"PING"[..], &Record::note(&records)]);
    }
    Some(PartEnd(ending.id, records))
}

/// Frees the keys of a part whose batch is in the log. Its slots are locked.
#[cold]
pub(in crate::exec) fn end_part(engine: &Engine, PartEnd(id, records): PartEnd) {
    // The part has run at the time of its intent, which may be long ago.
    let now = Millis(engine.host().unix_us() / 1000);
    engine.with_transactions(|table| {
        records.into_iter().for_each(|record| table.apply(record, Some(now)));
        table.finish(id);
    });
}

/// Sends the keyspace events of a part's effects, which precede those of its other calls. The part
/// is about to run, and its slots are locked.
#[cold]
pub(in crate::exec) fn send_events(engine: &Engine, config: &Config, session: &mut Session) {
    let Some(ending) = session.remote.as_mut().and_then(|it| it.ending.as_mut()) else { return };
    let events = std::mem::take(&mut ending.events);
    let notifier = Notifier::new(config.observe.notify_keyspace_events, &engine.push.events);
    for event in events {
        let Some(class) = EventClass::of_letter(event.class) else { continue };
        let fields: Vec<Vec<u8>> = event.fields.into_iter().map(ByteBuf::into_vec).collect();
        notifier.pass_on(event.name.db as usize, class, &event.event, &event.name.key, &fields);
    }
}

impl Engine {
    /// From now on commands look for intents.
    pub(crate) fn begin_intents(&self) {
        if !self.mode().intersects(Mode::INTENTS) {
            self.set_mode(Mode::INTENTS, true);
            self.host().wake_for_cleanup();
        }
    }

    /// Takes the argument of a PING from a primary or a file, which may have records.
    ///
    /// # Errors
    /// If its records cannot be read. None of them has taken effect then.
    pub fn take_transaction_note(&self, note: &[u8]) -> Result<(), UnreadableRecord> {
        if Record::is_note(note) {
            self.take_records(Record::of_note(note)?);
        }
        Ok(())
    }

    fn take_records(&self, records: Vec<Record>) {
        if self.mode().intersects(Mode::CLUSTER) {
            self.begin_intents();
            self.with_transactions(|table| {
                records.into_iter().for_each(|it| table.apply(it, None))
            });
        }
    }

    /// Checks what a snapshot says of transactions, before its data is accepted.
    ///
    /// # Errors
    /// If the records cannot be read, unless `propagation-error-behavior` is `ignore`.
    pub fn check_transactions(&self, note: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        if self.config().general.propagation_error_behavior != PropagationErrorBehavior::Ignore {
            note.map(Record::of_note).transpose()?;
        }
        Ok(())
    }

    /// The data was replaced. `note` has passed [`Engine::check_transactions`].
    pub fn replace_transactions(&self, note: Option<&[u8]>) {
        self.with_transactions(|table| table.clear());
        if let Some(Ok(records)) = note.map(Record::of_note) {
            self.take_records(records);
        }
    }

    /// Forgets the results of parts for which no coordinator waits after `timeout` milliseconds.
    pub fn forget_ended_parts(&self, now: Millis, timeout: u64) {
        self.transactions.lock().forget_ends(now, timeout);
    }

    /// Ends the intents that have run out. Gives what this node has to settle by itself.
    /// Only thread 0 calls it.
    pub fn overdue_transactions(&self, now: Millis) -> Vec<Unsettled> {
        let limit = self.config().proxy.max_hold_time.into();
        let overdue = self.with_transactions(|table| table.overdue(now, limit));
        self.free_revoked(0);
        match self.mode().intersects(Mode::REPLICA.union(Mode::LOADING)) {
            true => Vec::new(),
            false => overdue,
        }
    }
}
