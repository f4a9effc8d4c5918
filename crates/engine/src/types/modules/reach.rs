//! Keys that a command does not name.

use crate::keys::db::Key;
use crate::{Cx, Db, Fail, Mode};
use tessera_slot::Slot;

/// Locks the slot of such a key. Returns false if it lies in another slot of a cluster.
pub(super) fn reach(
    db: &mut Db<'_, '_>,
    cx: &Cx<'_>,
    home: Slot,
    key: Key<'_>,
) -> Result<bool, Fail> {
    let slot = key.hash.slot();
    if cx.engine.mode().intersects(Mode::CLUSTER) {
        return Ok(slot == home);
    }
    if !db.locks.covers(slot) {
        db.locks.extend(db.keyspace, slot)?;
    }
    Ok(true)
}
