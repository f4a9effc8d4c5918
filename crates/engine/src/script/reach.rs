//! Keys that a script has not declared.
//!
//! A script's source shows whether it uses only its declared keys ([`Reach::of_source`]). Such a
//! script locks their slots and nothing else. Any other script locks further slots while it runs,
//! and takes the exclusive global lock for KEYS and its like. It keeps all locks to its end.
//!
//! These locks are not taken in order, so three rules prevent deadlocks:
//! - A run without effects does not wait. It begins anew if it cannot have a lock soon.
//! - A run takes the *write token* before its first effect: a write or a published message. Only
//!   one thread has the write token, and it waits for locks as long as it takes. A transaction with
//!   such a script takes the write token before its first command.
//! - If the write token is taken, the run or its transaction goes on with an undo log (`undo.rs`).
//!   Its writes and messages then do not count as effects. So a script that hides its declared keys
//!   from the analysis need not wait.
//!
//! A script that has locked a further slot and then had to give way takes the write token first
//! from then on. A script that keeps to its declared keys is never marked like this.
//!
//! In a cluster a script's keys are expected in one slot. It takes the write token only if it has
//! the flag `allow-cross-slot-keys`, or has used another slot before. A run that waits without the
//! write token fails after some seconds, and says so. A script of a proxy port never takes the
//! token (`run/forwarded.rs`).

use super::slow;
use crate::commands::index;
use crate::table::command::{Command, Flags, Keys, Role, ScriptBy};
use crate::{Args, Db, Engine, Mode};
use parking_lot::{ReentrantMutex, ReentrantMutexGuard};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;
use tessera_resp::Span;
use tessera_script::{Operand, ScriptFlags, calls_of, functions_calling};
use tessera_slot::Slot;
use tessera_store::Busy;

/// The access that a script needs beyond the keys that it declares.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub(crate) enum Reach {
    /// The script uses only its declared keys.
    Declared = 0,
    /// The source does not show it. The script needs the write token or an undo log to write.
    Unknown = 1,
    /// Further slots. The script takes the write token before it begins.
    Slots = 2,
    /// The whole keyspace. The script begins with the exclusive global lock.
    Everything = 3,
}

/// How long a thread waits for the write token.
const WAIT: Duration = Duration::from_micros(200);

/// The right to wait for locks while others are held.
#[derive(Default)]
pub(crate) struct Reaching(ReentrantMutex<()>);

/// This thread has the write token. A transaction and its script may both have it.
pub(crate) type ReachingGuard<'e> = ReentrantMutexGuard<'e, ()>;

impl Reaching {
    /// The write token, if it can be had soon.
    pub(crate) fn write_token(&self) -> Option<ReachingGuard<'_>> {
        self.0.try_lock_for(WAIT)
    }

    /// Whether any thread has the write token just now.
    pub(crate) fn is_taken(&self) -> bool {
        self.0.is_locked()
    }

    /// Whether this thread has the write token.
    pub(super) fn is_mine(&self) -> bool {
        self.0.is_owned_by_current_thread()
    }
}

impl Reach {
    /// The reach of a script. `source` has no shebang line.
    pub(super) fn of_source(source: &[u8]) -> Reach {
        let Some(calls) = calls_of(source) else { return Reach::Unknown };
        calls.iter().map(|call| Reach::of_call(call)).max().unwrap_or(Reach::Declared)
    }

    /// The reach of each function of a library, by its name. `source` has no shebang line.
    pub(super) fn of_functions(source: &[u8]) -> impl Fn(&[u8]) -> Reach {
        let unknown = functions_calling(source, |call| Reach::of_call(call) != Reach::Declared);
        move |name| match &unknown {
            Some(unknown) if !unknown.contains(name) => Reach::Declared,
            _ => Reach::Unknown,
        }
    }

    /// The reach of a script with this source that declares `flags`.
    pub(super) fn with(self, flags: Option<ScriptFlags>) -> Reach {
        let crosses = flags.is_some_and(|flags| flags.contains(ScriptFlags::ALLOW_CROSS_SLOT_KEYS));
        if crosses && self == Reach::Unknown { Reach::Slots } else { self }
    }

    fn of_call(operands: &[Operand<'_>]) -> Reach {
        let (mut bytes, mut spans) = (Vec::new(), Vec::new());
        for operand in operands {
            // SORT takes a star for a pattern of keys, and any other operand may have one.
            let text = if let Operand::Literal(text) = operand { *text } else { b"*" };
            spans.push(Span { start: bytes.len() as u32, len: text.len() as u32 });
            bytes.extend_from_slice(text);
        }
        let args = Args::new(&bytes, &spans);
        match operands.first().and_then(|_| index::find(args)) {
            Some((command, _)) if command.flags.contains(Flags::NOSCRIPT) => Reach::Declared,
            Some((command, _))
                if command.flags.intersects(Flags::WALKS.union(Flags::EXCLUSIVE)) =>
            {
                Reach::Everything
            }
            // A declared name is another key in another database.
            Some((command, _)) if command.role == Role::Select => Reach::Unknown,
            Some((command, _)) if has_declared_keys(command, args, operands) => Reach::Declared,
            _ => Reach::Unknown,
        }
    }

    /// The recorded reach of a script or function.
    #[inline]
    pub(super) fn known(of: &AtomicU8) -> Reach {
        match of.load(Relaxed) {
            0 => Reach::Declared,
            1 => Reach::Unknown,
            2 => Reach::Slots,
            _ => Reach::Everything,
        }
    }

    /// Remembers what it needs.
    #[cold]
    pub(super) fn note(self, of: &AtomicU8) {
        of.fetch_max(self as u8, Relaxed);
    }
}

/// Whether all keys of a call are declared ones. `args` has the operands that are literals.
fn has_declared_keys(command: &Command, args: Args<'_>, operands: &[Operand<'_>]) -> bool {
    let is_key = |at: usize| {
        matches!(operands.get(at).or(operands.last()), Some(Operand::Key | Operand::Keys))
    };
    let is_open = matches!(operands.last(), Some(Operand::Keys | Operand::Values));
    // An unknown value may be a word such as STORE, which makes the next argument a key.
    let is_known = !is_open && !operands.contains(&Operand::Value);
    if command.alone_if.is_some_and(|alone_if| !is_known || alone_if(args)) {
        return false;
    }
    match command.keys {
        Keys::None => true,
        Keys::Range { first, last: ..0, step } if is_open => {
            (first..operands.len() + step).step_by(step).all(is_key)
        }
        Keys::Search { .. } if !is_known || !command.takes(args.len()) => false,
        keys => keys.positions(args).is_ok_and(|places| places.into_iter().all(is_key)),
    }
}

/// Prepares a script or a transaction for its first effect. Gives the write token if it needs
/// that. `slot`: the slot of its keys so far.
///
/// # Errors
/// The obstacle. The caller runs again later.
#[cold]
pub(crate) fn admit_reach<'e>(
    engine: &'e Engine,
    reach: Reach,
    db: &mut Db<'_, '_>,
    slot: Option<Slot>,
) -> Result<Option<ReachingGuard<'e>>, Busy> {
    if reach == Reach::Unknown && engine.mode().intersects(Mode::CLUSTER) {
        let held = slot.filter(|&slot| {
            engine.migration.held_keys.may_be_in(slot)
                || engine.waits_for_transactions(Some(slot), db.now)
        });
        return held.map_or(Ok(None), |slot| Err(Busy::slot(slot)));
    }
    // The slow script that this thread has interrupted could never give up its slots.
    if engine.keyspace.is_interrupted(db.thread) {
        return Err(Busy::GLOBAL);
    }
    // A transaction that can use an undo log does not wait in vain for a slow script.
    if reach == Reach::Unknown && slow::has_token_elsewhere(engine, db.thread) {
        return Err(busy_token(engine, slot));
    }
    let write_token =
        engine.scripting.scripts.reaching.write_token().ok_or_else(|| busy_token(engine, slot))?;
    if engine.mode().intersects(Mode::HOLDS_KEYS) || engine.waits_for_transactions(None, db.now) {
        return Err(Busy::slot(slot.unwrap_or(Slot::MIN)));
    }
    // The thread that applies a primary's stream keeps its slots while it waits for more.
    if engine.mode().intersects(Mode::REPLICA) {
        db.locks.upgrade(db.keyspace, db.thread)?;
    }
    Ok(Some(write_token))
}

/// The obstacle of a command that waits for the write token. `slot`: a slot of its own.
pub(crate) fn busy_token(engine: &Engine, slot: Option<Slot>) -> Busy {
    // A client that waits for the global lock hears BUSY from a slow script.
    match engine.mode().intersects(Mode::SCRIPT_BUSY) {
        true => Busy::GLOBAL,
        false => Busy::slot(slot.unwrap_or(Slot::MIN)),
    }
}

/// The reach of the script or function that a command runs, as far as it is known.
#[cold]
pub(crate) fn script_reach(engine: &Engine, command: &Command, args: Args<'_>) -> Reach {
    if command.role != Role::Script(ScriptBy::Function) {
        return engine.scripting.scripts.reach_of(args.at(1));
    }
    let libraries = engine.scripting.functions.libraries();
    libraries
        .find(args.at(1))
        .map_or(Reach::Unknown, |(library, index)| Reach::known(&library.functions[*index].reach))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_shows_the_reach_of_its_commands() {
        for (text, reach) in [
            ("return redis.call('get', KEYS[1])", Reach::Declared),
            ("return redis.call('KEYS', '*')", Reach::Everything),
            ("redis.call(\"flushall\")", Reach::Everything),
            ("return redis.call('scan', 0)", Reach::Everything),
            ("local run = redis.call return run ('dbsize')", Reach::Everything),
            ("redis.register_function('scan', function() log('info') end)", Reach::Declared),
            ("return redis.call('time')", Reach::Declared),
            ("return redis.call('hget', KEYS[1], 'keys')", Reach::Declared),
            ("redis.call('rpush', KEYS[1], unpack(ARGV))", Reach::Declared),
            ("redis.call('del', unpack(KEYS))", Reach::Declared),
            ("redis.call('mset', KEYS[1], ARGV[1], KEYS[2], 2)", Reach::Declared),
            ("redis.call('zunionstore', KEYS[1], 2, KEYS[2], KEYS[3])", Reach::Declared),
            ("redis.call('mset', KEYS[1], unpack(ARGV))", Reach::Unknown),
            ("redis.call('select', 1) redis.call('get', KEYS[1])", Reach::Unknown),
            ("redis.call('rename', KEYS[1], 'other')", Reach::Unknown),
            ("redis.call('sort', KEYS[1], 'by', 'w*')", Reach::Unknown),
            ("redis.call('sort', KEYS[1], 'by', KEYS[2])", Reach::Unknown),
            ("redis.call('sort', KEYS[1], ARGV[1], ARGV[2])", Reach::Unknown),
            ("redis.call(ARGV[1], KEYS[1])", Reach::Unknown),
            ("redis.call('zunion') redis.call('get') redis.call()", Reach::Unknown),
        ] {
            assert_eq!(Reach::of_source(text.as_bytes()), reach, "{text}");
        }
    }
}
