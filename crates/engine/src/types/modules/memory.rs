//! The memory that a command may take, where that can be far more than the size of its request.
//!
//! Keys cannot be evicted while a command holds its slot, and a cache is always full. A command
//! may therefore exceed `maxmemory` by a margin, which eviction takes back afterwards.

use crate::keys::evict::uncounted_memory;
use crate::{Cx, Done, Fail, Mode};
use std::borrow::Cow;

use tessera_store::used_memory;

pub(super) const OOM: Fail =
    Fail::Text(Cow::Borrowed("OOM command not allowed when used memory > 'maxmemory'."));

/// The bytes by which any command that was admitted may grow a value.
pub(super) const GROWTH_MIN: usize = 1 << 20;
/// The bytes that any command may use while it runs.
const SCRATCH_MIN: usize = 4 << 20;
/// The margin, as a divisor of `maxmemory`.
const MARGIN: usize = 20;

/// The bytes that a command may allocate.
pub(super) struct Allowance {
    /// All memory while it runs, including its reply.
    pub(super) scratch: usize,
    /// The memory that stays in values.
    pub(super) growth: usize,
}

/// Whether `maxmemory` can refuse the command. Replayed writes and the effects of a run on copies
/// have been accepted already.
#[inline]
pub(super) fn may_refuse(cx: &Cx<'_>) -> bool {
    cx.config.memory.maxmemory.0 != 0 && !cx.session.follows()
}

/// The command's allowance, or `None` if it is unlimited. This reads the counters of all threads,
/// so simple commands avoid it.
pub(super) fn allowance(cx: &Cx<'_>) -> Option<Allowance> {
    if !may_refuse(cx) {
        return None;
    }
    let limit = cx.config.memory.maxmemory.0 as usize;
    let mut used = used_memory().saturating_sub(uncounted_memory(cx.engine) as usize);
    if cx.engine.mode().intersects(Mode::REPLICA) {
        // A replica may stay above its limit, and must serve the same reads as a full primary.
        used = used.min(limit);
    }
    if cx.session.has_foreign_keys() {
        // The keys' owners cannot refuse the effects, and may be full although this node is not.
        used = used.max(limit);
    }
    let room = limit.saturating_add(limit / MARGIN).saturating_sub(used);
    Some(Allowance { scratch: room.max(SCRATCH_MIN), growth: room.min(limit).max(GROWTH_MIN) })
}

/// Fails unless the command may add so many bytes to the data.
pub(crate) fn check_growth(cx: &Cx<'_>, bytes: usize) -> Done {
    if bytes > GROWTH_MIN && allowance(cx).is_some_and(|it| bytes > it.growth) {
        return Err(OOM);
    }
    Ok(())
}

/// Gives a copy its own memory if there is a limit. Otherwise a short write could duplicate all
/// shared parts at once, and evicting either key would free nothing. A replayed copy stays shared,
/// because release 0.2.0 accepted copies that fit only while they are shared.
pub(crate) fn allocate_copy(cx: &Cx<'_>, copy: &mut super::Module) -> Done {
    if may_refuse(cx) {
        check_growth(cx, copy.value().allocated())?;
        copy.unshare();
    }
    Ok(())
}
