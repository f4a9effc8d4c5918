//! The memory that a command may take, where that can be far more than the size of its request.
//!
//! *Growth* stays in values, and is judged by the data account alone. Keys cannot be evicted while
//! a command holds its slot, and a cache is always full. A command may therefore exceed `maxmemory`
//! by a margin, which eviction takes back afterward.
//!
//! *Scratch* memory is freed when the command ends, and is reserved in the budget.

use std::borrow::Cow;
use tessera_datatype::GROWTH_GRANTED;
use tessera_engine::exec::scratch::{Scratch, UNRESERVED_SCRATCH};
use tessera_engine::{Cx, Mode};
use tessera_memory::Consumer;
use tessera_table::{Done, Fail};

pub(super) const OOM: Fail =
    Fail::Text(Cow::Borrowed("OOM command not allowed when used memory > 'maxmemory'."));

/// A command that lacks scratch memory runs again with so many times as much. That keeps the number
/// of runs small.
const SCRATCH_STEP: usize = 4;
/// The margin, as a divisor of `maxmemory`.
const MARGIN: usize = 20;

/// Whether `maxmemory` can refuse the command. Replayed writes and the effects of a run on copies
/// have been accepted already.
#[inline]
fn may_refuse(cx: &Cx<'_>) -> bool {
    cx.config.memory.maxmemory.bytes != 0 && !cx.session.follows()
}

/// The bytes that are left below `maxmemory` and its margin, beside so much data.
fn room_beside(cx: &Cx<'_>, data: usize) -> usize {
    let limit = cx.config.memory.maxmemory.bytes as usize;
    // A replica may stay above its limit, and must serve the same reads as a full primary.
    let data = if cx.engine.mode().intersects(Mode::REPLICA) { data.min(limit) } else { data };
    limit.saturating_add(limit / MARGIN).saturating_sub(data)
}

/// The bytes that the command may add to the data. With `maxmemory` this reads the counters of all
/// threads, so simple commands avoid it.
pub(super) fn growth_allowed(cx: &Cx<'_>) -> usize {
    if !may_refuse(cx) {
        return usize::MAX;
    }
    let limit = cx.config.memory.maxmemory.bytes as usize;
    let mut data = cx.engine.budget.usage().data as usize;
    if cx.session.has_foreign_keys() {
        // The keys' owners cannot refuse the effects, and may be full although this node is not.
        data = data.max(limit);
    }
    room_beside(cx, data).min(limit).max(GROWTH_GRANTED)
}

/// Fails unless the command may add so many bytes to the data.
pub fn check_growth(cx: &Cx<'_>, bytes: usize) -> Done {
    if bytes > GROWTH_GRANTED && bytes > growth_allowed(cx) {
        return Err(OOM);
    }
    Ok(())
}

/// The scratch bytes that the handler may take in this run of [`with_scratch`].
#[inline]
pub(super) fn scratch_allowed(cx: &Cx<'_>) -> usize {
    if cx.session.follows() { usize::MAX } else { cx.scratch.max(UNRESERVED_SCRATCH) }
}

/// Runs a handler that does not know its need in advance. It changes nothing and fails with
/// [`Fail::AwaitsMemory`] if [`scratch_allowed`] is too little, and then runs again with more.
#[inline]
pub(super) fn with_scratch(cx: &mut Cx<'_>, mut handler: impl FnMut(&mut Cx<'_>) -> Done) -> Done {
    let start = cx.reply.buf.len();
    match handler(cx) {
        Err(Fail::AwaitsMemory) => run_with_more(cx, &mut handler, start),
        done => done,
    }
}

#[cold]
fn run_with_more(
    cx: &mut Cx<'_>,
    handler: &mut dyn FnMut(&mut Cx<'_>) -> Done,
    start: usize,
) -> Done {
    let (mut scratch, budget) = (Scratch::new(Consumer::Commands), &*cx.engine.budget);
    loop {
        debug_assert!(cx.dirty == 0, "a command that lacks scratch memory changes nothing");
        cx.reply.buf.truncate(start);
        if cx.reply.is_refused() {
            return Err(Fail::AwaitsMemory);
        }
        // The limit under `maxmemory` depends on data alone, so other clients cause no OOM error.
        let (usage, had) = (budget.usage(), scratch_allowed(cx));
        let most = (budget.size() as usize).max(room_beside(cx, usage.data as usize));
        if may_refuse(cx) && had >= most {
            return Err(OOM);
        }
        let mut wanted = had.saturating_mul(SCRATCH_STEP);
        if may_refuse(cx) {
            wanted = wanted.min(most);
        }
        // Near the machine's limit the steps are smaller, since the last one may be refused.
        let free = budget.ceiling().saturating_sub(usage.total()) as usize;
        cx.scratch = wanted.min((free / 2).max(had.saturating_add(had / 4)));
        scratch.reserve(cx, cx.scratch)?;
        match handler(cx) {
            Err(Fail::AwaitsMemory) => {}
            done => return done,
        }
    }
}

/// Gives a copy its own memory if there is a limit. Otherwise a short write could duplicate all
/// shared parts at once, and evicting either key would free nothing. A replayed copy stays shared,
/// because release 0.2.0 accepted copies that fit only while they are shared.
pub fn allocate_copy(cx: &Cx<'_>, copy: &mut super::Module) -> Done {
    if may_refuse(cx) {
        check_growth(cx, copy.value().allocated())?;
        copy.unshare();
    }
    Ok(())
}
