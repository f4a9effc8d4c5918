//! A participant's step of a SCAN through the proxy port.
//!
//! The cursor names a slot, so the walk goes on wherever that slot is. A step goes through the
//! slots that this node serves in a row. It shows a small slot whole. Within a large one the cursor
//! has a position too, and a mark of the order of that slot's keys. A node with another order
//! begins the slot again.
//!
//! ```text
//! cursor: 0 (1) | position (24) | mark (14) | slot (14)       so that a double holds it
//! reply:  [cursor, keys, keys looked at, target]
//! ```
//!
//! A step ends behind a migrating slot, and names its target. Keys only move that way, so the
//! coordinator finds there what was not here.

use super::scan::{Filter, Found};
use tessera_engine::exec::forwarded::placement::{check_slot, wait_for};
use tessera_engine::{Cx, Db};
use tessera_slot::{NodeId, Slot, SlotState};
use tessera_store::ScanCursor;
use tessera_table::Done;

const SLOT_BITS: u32 = 14;
const MARK_BITS: u32 = 14;
const POSITION_BITS: u32 = 24;
/// A slot with up to so many keys is shown whole.
const SMALL: usize = 1000;

/// How a step has ended.
#[derive(Default)]
struct Step {
    /// The next cursor.
    cursor: u64,
    seen: usize,
    target: Option<NodeId>,
}

pub(super) fn scan(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    cursor: u64,
    count: usize,
    filter: &Filter<'_>,
) -> Done {
    let asking = cx.session.remote.as_ref().map_or_else(Vec::new, |remote| remote.asking.clone());
    let first = Slot::from_low_bits(cursor as u16);
    let mark_of =
        |db: &Db<'_, '_>, slot| u64::from(db.keyspace.order_mark(slot)) % (1 << MARK_BITS);
    let is_known = (cursor >> SLOT_BITS) % (1 << MARK_BITS) == mark_of(db, first);
    let mut position = if is_known { cursor >> (SLOT_BITS + MARK_BITS) } else { 0 };
    let (mut step, mut found) = (Step::default(), Found::default());
    for slot in Slot::all().skip(first.index()) {
        let (index, guard) = (db.index, db.lock_slot(slot)?);
        let (state, len) = (guard.state(), guard.len(index));
        drop(guard);
        step.cursor = slot.number().into();
        match check_slot(cx.engine, (slot, state), &asking, false) {
            Err(detour) if slot == first => return Err(wait_for(cx.session, detour, None)),
            Ok(()) if step.seen < count || len == 0 => {}
            _ => break,
        }
        let is_whole = len <= SMALL || matches!(state, SlotState::Importing { .. });
        let mut is_first = len > 0;
        while std::mem::take(&mut is_first) || position >> POSITION_BITS != 0 && len > 0 {
            let (from, wanted) =
                (ScanCursor::of(slot, position), if is_whole { usize::MAX } else { count });
            position =
                super::scan::walk(db, from, slot, wanted, filter, &mut found, |_| {})?.parts().1;
            step.seen += len.min(wanted);
        }
        // A slot that has begun to leave meanwhile may have lost keys unseen.
        if db.lock_slot(slot)?.state() != state {
            return Err(tessera_store::Busy::slot(slot).into());
        }
        if position != 0 && len > 0 {
            step.cursor |= (position << MARK_BITS | mark_of(db, slot)) << SLOT_BITS;
            break;
        }
        if let SlotState::Migrating { to } = state {
            step.target = Some(to);
            break;
        }
        (position, step.cursor) = (0, (step.cursor + 1) % (1 << SLOT_BITS));
    }
    cx.reply.array(4);
    cx.reply.integer(step.cursor as i64);
    found.send_reply(cx.reply);
    cx.reply.integer(step.seen as i64);
    cx.reply.bulk(step.target.map(|id| id.to_string()).unwrap_or_default().as_bytes());
    Ok(())
}
