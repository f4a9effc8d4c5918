//! The cluster core's requests about the keys and the log, during a handover of slots.

use crate::{Engine, Level, Mode, Promise};
use tessera_cluster::{SlotCheck, SlotContent};
use tessera_slot::{Offset, Slot, SlotState};
use tessera_store::WaitBudget;

/// Whether the log is committed up to an offset. Without durable writes nothing waits for that.
pub(super) fn is_committed(engine: &Engine, offset: Offset) -> bool {
    // With no replica wanted, the host appends no question to the log.
    let promise = Promise { level: Level::Committed, replicas: 0, offset };
    !engine.mode().intersects(Mode::IN_SYNC) || engine.host().acknowledged(promise) > 0
}

/// Carries out [`tessera_cluster::Effect::CheckSlot`]. `thread` is the number of the calling
/// thread, which is not under the global lock.
pub fn check_slot(engine: &Engine, thread: usize, mut check: SlotCheck) -> SlotCheck {
    if check.content == SlotContent::Unknown {
        check.content = content_of(engine, thread, check.slot);
    }
    if matches!(check.content, SlotContent::EmptyAt(end) if is_committed(engine, end)) {
        check.content = SlotContent::Empty;
    }
    check
}

fn content_of(engine: &Engine, thread: usize, slot: Slot) -> SlotContent {
    let mut global = engine.keyspace.enter(thread);
    let Ok(guard) = global.lock_within(slot, &WaitBudget::for_iteration()) else {
        return SlotContent::Unknown;
    };
    if guard.state() != SlotState::Provisional
        || engine.waits_for_transactions(Some(slot), engine.host().now())
    {
        return SlotContent::Unknown;
    }
    match (0..guard.databases()).any(|db| guard.len(db) > 0) {
        true => SlotContent::Keys,
        false => SlotContent::EmptyAt(engine.log.offset()),
    }
}

/// Carries out [`tessera_cluster::Effect::CloseSlots`]. `thread` is as for [`check_slot`].
pub fn close_slots(engine: &Engine, thread: usize, slots: &[Slot]) {
    let _global = engine.keyspace.enter(thread);
    if engine.mode().intersects(Mode::REPLICA) || !engine.log.is_active() {
        return;
    }
    for slot in slots {
        engine.log.append_control(&["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"]);
    }
}
