//! Makes and changes the values of keys, whatever their type.

use super::ModuleType;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::module::Module;
use tessera_engine::{Cx, Db, FoundAs, Key};
use tessera_store::taken_by_thread;
use tessera_table::{Done, Fail};

/// Changes a value, and counts the memory that this leaves to the copies of snapshots. `linked`
/// is the memory that `edit` adds without allocating it. `edit` records the way back itself.
#[inline]
pub(super) fn edit_module<R>(
    found: &mut FoundAs<'_, '_, Module>,
    linked: usize,
    edit: impl FnOnce(&mut Module) -> R,
) -> R {
    let mut module = found.edit();
    let before = module.has_copies().then(|| memory_outside(&module));
    let result = edit(&mut module);
    if let Some(before) = before {
        let kept = memory_outside(&module) - before + linked as i64;
        module.count_old_parts(kept.max(0) as usize);
    }
    result
}

/// This thread's memory without the value's. A change raises it by the parts that it replaces and
/// cannot free, because a copy shares them.
#[cold]
fn memory_outside(module: &Module) -> i64 {
    taken_by_thread() - module.value().memory(1) as i64
}

/// Gives a value to a key that has none, and sends the event `new`. [`check_replicas`] comes before
/// the value is made, because any value that the census has counted disconnects such a replica.
pub(super) fn create_module(db: &mut Db<'_, '_>, cx: &Cx<'_>, key: Key<'_>, value: Module) {
    db.put(key, value);
    cx.notify_new(key.bytes);
}

/// Fails if a replica would miss a new value of the named type. Writes that other nodes have made
/// already cannot be refused: the server disconnects such a replica then.
pub fn check_replicas(cx: &Cx<'_>, name: &str) -> Done {
    let is_decided = cx.session.is_primary
        || cx.session.remote.as_ref().is_some_and(|remote| remote.ending.is_some());
    if is_decided || cx.engine.replicas_lacking[ModuleType::named(name).index()].load(Relaxed) == 0
    {
        return Ok(());
    }
    Err(Fail::text(format!(
        "NOREPLICAS A replica may lack this data type ({name}). Upgrade it, or set \
         replicas-have-modules if it has that module."
    )))
}
