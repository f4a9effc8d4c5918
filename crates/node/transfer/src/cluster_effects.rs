//! Applies the cluster core's effects to this node's data and role. The server and the simulator
//! both run this code, and supply their threads, links and files as an [`EffectHost`].

use std::net::IpAddr;
use std::sync::Arc;
use tessera_cluster::{Effect, Event, Now, RoutingView};
use tessera_engine::migration::handover::{check_slot, close_slots};
use tessera_engine::{Departure, Engine, Mode, Operation};
use tessera_log::ReplId;
use tessera_slot::{Millis, NodeId, Offset, SlotSet, SyncDuty, SyncRole};

/// The driver's part in the effects.
pub trait EffectHost {
    /// The calling thread's shard of the global lock.
    fn thread(&self) -> usize;
    /// Both clocks.
    fn now(&self) -> Now;
    /// A new name for a replication log.
    fn random_id(&mut self) -> ReplId;
    /// Passes an event to the core.
    fn report(&mut self, event: Event);
    /// Commands are routed by this view from now on.
    fn set_routing(&mut self, view: Arc<RoutingView>);
    /// Replicates a primary. `from_elsewhere`: this node's data is of another shard.
    fn follow(&mut self, primary: NodeId, ip: Option<IpAddr>, port: u16, from_elsewhere: bool);
    /// Stops replicating.
    fn promote(&mut self);
    /// Begins a [`Deletion`](crate::deletion::Deletion) of these slots.
    fn drop_keys(&mut self, slots: &SlotSet);
    /// All keys are gone, and the files must follow. The exclusive global lock is held.
    fn note_flushed(&mut self);
    /// Keeps a copy of these slots' keys, and then reports [`Event::SetAside`].
    fn set_aside(&mut self, slots: &SlotSet);
    /// Gives the commit its duty. The exclusive global lock may be held.
    fn set_duty(&mut self, duty: SyncDuty);
    /// Whether the log takes no pings either.
    fn set_log_closed(&mut self, is_closed: bool);
    /// The log ends at `end` until that time. The core is to hear so once that is committed.
    fn begin_pause(&mut self, end: Offset, until: Millis);
    /// Writes are about to go on.
    fn end_pause(&mut self);
    /// Clients that wait may go on.
    fn wake_clients(&mut self);
    /// The log has grown.
    fn wake_senders(&mut self);
}

/// Applies an effect.
///
/// # Panics
/// If it concerns the bus, the log file or the shared settings.
pub fn apply_effect(engine: &Engine, host: &mut impl EffectHost, effect: Effect) {
    let thread = host.thread();
    match effect {
        Effect::SetSlots(changes) => {
            engine.announce_states(&changes);
            let ranges = changes.into_iter();
            engine.set_states(
                ranges.flat_map(|(range, state)| range.slots().map(move |slot| (slot, state))),
            );
            engine.redirect_blocked(thread);
        }
        Effect::DropKeys(slots) => host.drop_keys(&engine.migration.slots.without_coming(&slots)),
        Effect::DropAllKeys => drop_all_keys(engine, host),
        Effect::Follow { primary, host: ip, port, from_elsewhere } => {
            host.follow(primary, ip, port, from_elsewhere);
        }
        Effect::Promote => host.promote(),
        Effect::Routing(view) => route(engine, host, &view),
        Effect::PauseWrites { longest } => pause_writes(engine, host, longest),
        Effect::ResumeWrites => resume_writes(engine, host),
        Effect::InSync(duty) => take_duty(engine, host, duty),
        Effect::RepeatMigrations(slots) => {
            engine.repeat_migrations(thread, &slots);
            host.wake_senders();
        }
        Effect::CloseSlots(slots) => {
            close_slots(engine, thread, &slots);
            host.wake_senders();
        }
        Effect::SetAside(slots) => host.set_aside(&slots),
        Effect::CheckSlot(check) => {
            host.report(Event::SlotChecked(check_slot(engine, thread, check)));
        }
        Effect::OpenLink { .. }
        | Effect::CloseLink { .. }
        | Effect::LinkKnown { .. }
        | Effect::Send { .. }
        | Effect::Resolve { .. }
        | Effect::SaveSettings(_)
        | Effect::ApplySettings { .. }
        | Effect::SettingsChanged { .. }
        | Effect::HoldLogins(_)
        | Effect::Published { .. }
        | Effect::Log { .. } => unreachable!("the driver of the bus keeps it"),
    }
}

/// Looks whether it is known by now what became of imports that this primary has inherited. The
/// keys of the `dropped` slots were just deleted.
pub fn end_inherited_imports(
    engine: &Engine,
    thread: usize,
    view: &RoutingView,
    dropped: &SlotSet,
) {
    if !engine.migration.slots.active(Operation::Import).is_empty() {
        let _global = engine.keyspace.enter(thread);
        engine.end_inherited_imports(|slot| view.is_surely_mine(slot), dropped);
    }
}

fn route(engine: &Engine, host: &mut impl EffectHost, view: &Arc<RoutingView>) {
    // First, so that the push precedes the MOVED of the writes that have waited.
    engine.announce_view(view, host.now().unix);
    let before = engine.host().routing();
    host.set_routing(Arc::clone(view));
    let lost = before.filter(|_| engine.push.tracking.is_on()).map(|it| view.lost_since(&it));
    if let Some(lost) = lost.filter(|lost| !lost.is_empty()) {
        engine.invalidate_broadcast();
        engine.invalidate_slots(host.thread(), &lost);
    }
    engine.settle_claims(view);
    engine.redirect_blocked(host.thread());
    engine.close_shard_channels();
    end_inherited_imports(engine, host.thread(), view, &SlotSet::EMPTY);
    host.wake_clients();
}

/// Empties a replica that has just become a primary without a shard.
fn drop_all_keys(engine: &Engine, host: &mut impl EffectHost) {
    let mut global = engine.enter_exclusive();
    let flushed = global.flush(None);
    engine.invalidate_all(&mut global);
    // Otherwise the append-only file would bring back parts that the former shard has run since.
    if let Some(note) = engine.transactions.closing_note() {
        engine.log.append_control(&[&b"PING"[..], &note]);
    }
    engine.replace_transactions(None);
    engine.forget_indexes();
    engine.log.append_control(&["FLUSHALL"]);
    engine.end_inherited_imports(|_| false, &SlotSet::FULL);
    host.note_flushed();
    drop(global);
    engine.keyspace.discards().flushed(flushed);
}

fn pause_writes(engine: &Engine, host: &mut impl EffectHost, longest: u64) {
    engine.announce_departure(Departure::Failover, &SlotSet::FULL);
    engine.waits.pause.note_failover_end(host.now().unix.plus(longest));
    engine.set_mode(Mode::WRITES_PAUSED, true);
    host.set_log_closed(true);
    // Taking the global lock exclusively waits for every write that is under way.
    drop(engine.enter_exclusive());
    let until = host.now().mono.plus(longest);
    host.begin_pause(engine.log.offset(), until);
}

fn resume_writes(engine: &Engine, host: &mut impl EffectHost) {
    host.end_pause();
    engine.announce_end(Departure::Failover);
    host.set_log_closed(false);
    engine.set_mode(Mode::WRITES_PAUSED, false);
    host.wake_clients();
}

fn take_duty(engine: &Engine, host: &mut impl EffectHost, duty: SyncDuty) {
    // Commands that have not noted their dependence end before the log's end is taken.
    let begins = matches!(duty.role, SyncRole::Starting | SyncRole::Following(_))
        && !(engine.mode().intersects(Mode::IN_SYNC) && engine.log.is_active());
    let global = begins.then(|| engine.enter_exclusive());
    if begins && duty.role == SyncRole::Starting {
        engine.log.activate(host.random_id());
    }
    host.set_duty(duty);
    drop(global);
}
