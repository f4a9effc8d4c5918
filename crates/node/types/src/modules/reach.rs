//! Keys that a command does not name, because its values link to them.
//!
//! In a cluster a link stays within its slot, which is locked already. A standalone server locks
//! further slots. A single command can give way if one is busy, and callers that cannot have locked
//! the slots of `keys/links.rs` beforehand. So only a link that is new has to wait here.

use tessera_engine::{Cx, Db, Key, Mode};
use tessera_peer::wire::Detour;
use tessera_slot::{Slot, SlotState};
use tessera_store::Busy;
use tessera_table::{Args, Fail, Flags};

/// How long a client's transaction waits for a slot, in microseconds. The wait may be a deadlock.
const LONGEST_WAIT: u64 = 1_000_000;

/// Gets access to a key that is linked to one in the slot `home`. Returns false if there is none.
///
/// A read does not see a link that its user may not follow. A write is refused instead, because
/// replicas would follow the link.
pub(super) fn reach(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    home: Slot,
    key: Key<'_>,
) -> Result<bool, Fail> {
    let is_cluster = cx.engine.mode().intersects(Mode::CLUSTER);
    if is_cluster && key.hash.slot() != home {
        return Ok(false);
    }
    if !cx.pass(args).allows(key.bytes) {
        return match cx.entry().0.flags.contains(Flags::WRITE) {
            true => Err(Fail::text("NOPERM No permissions to access a key that a rule links to")),
            false => Ok(false),
        };
    }
    if !is_cluster {
        lock(db, cx, key.hash.slot())?;
        return Ok(true);
    }
    if cx.session.is_on_copies() {
        return Ok(db.peek(key).is_some());
    }
    admit(db, cx, key)?;
    Ok(true)
}

fn lock(db: &mut Db<'_, '_>, cx: &Cx<'_>, slot: Slot) -> Result<(), Busy> {
    let mut begun = None;
    while !db.locks.covers(slot) {
        let Err(busy) = db.locks.extend(db.keyspace, slot) else { break };
        let now = cx.engine.host().clock_us();
        let is_late = now.saturating_sub(*begun.get_or_insert(now)) > LONGEST_WAIT;
        // A host without a clock says 0.
        if cx.may_block || is_late && !cx.session.follows() || now == 0 {
            return Err(busy);
        }
    }
    Ok(())
}

/// Fails if a transaction across shards has the key, or if it is moving to another node.
fn admit(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, key: Key<'_>) -> Result<(), Fail> {
    let (engine, slot) = (cx.engine, key.hash.slot());
    if let Some(remote) = &mut cx.session.remote {
        if let Some(id) = remote.step_of {
            if engine.transactions.lock().take_if_free(id, key.bytes) {
                return Ok(());
            }
            remote.leave(Detour::Lost);
            return Err(Busy::slot(slot).into());
        }
        // A part of a transaction that is decided must run.
        if remote.has_intent {
            return Ok(());
        }
    }
    if cx.session.follows() || engine.mode().intersects(Mode::REPLICA) {
        return Ok(());
    }
    let is_in_flight = engine.mode().intersects(Mode::HOLDS_KEYS)
        && engine.migration.held_keys.has(key.bytes, key.hash);
    if is_in_flight || engine.transactions.may_be_tentative(slot, key.bytes) {
        return Err(Busy::slot(slot).into());
    }
    let state = db.locks.guard(slot).state();
    let is_open = matches!(state, SlotState::Migrating { .. } | SlotState::Importing { .. });
    if !is_open || db.peek(key).is_some() {
        return Ok(());
    }
    match &mut cx.session.remote {
        Some(remote) if cx.may_block => {
            remote.leave(Detour::Moving);
            Err(Busy::slot(slot).into())
        }
        _ => Err(Fail::text("TRYAGAIN Multiple keys request during rehashing of slot")),
    }
}
