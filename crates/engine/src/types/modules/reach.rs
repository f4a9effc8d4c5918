//! Keys that a command does not name.

use crate::keys::db::Key;
use crate::{Cx, Db, Fail, Mode};

/// Locks the slot of such a key. Returns false if it lies in another slot of a cluster.
pub(super) fn reach(db: &mut Db<'_, '_>, cx: &Cx<'_>, key: Key<'_>) -> Result<bool, Fail> {
    let slot = key.hash.slot();
    if cx.engine.mode().intersects(Mode::CLUSTER) {
        return Ok(db.hashes.iter().any(|hash| hash.slot() == slot));
    }
    if !db.locks.covers(slot) {
        db.locks.extend(db.keyspace, slot)?;
    }
    Ok(true)
}
