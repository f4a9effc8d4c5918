//! Which part of the replication log a reply depends on, where replies wait for its commit: with
//! durable writes, and with an append-only file.
//!
//! A write depends on what it has appended. A read depends on the last write to the slots that it
//! has looked at, by whomever: so it waits only if one of them is not committed yet. What looks at
//! the whole keyspace depends on all of the replication log. Other commands depend on nothing.
//!
//! Not here: the waiting itself, which the driver does ([`crate::Session::depends`]).

use crate::keys::db::Locks;
use crate::notify::outbox;
use crate::{Engine, Mode, Session};
use tessera_slot::{Offset, Slot, SlotState};
use tessera_table::Flags;

/// Commands that look at keys.
const LOOKS: Flags = Flags::READONLY.union(Flags::WRITE);

/// The offset that a reply depends on, if it has looked at the keyspace.
fn dependence(
    engine: &Engine,
    locks: &mut Locks<'_, '_>,
    flags: Flags,
    has_changed: bool,
) -> Option<Offset> {
    let end = engine.shown_end();
    let look_at = |slot: Slot| engine.waits.slot_offsets.look_at(slot, end, has_changed);
    let looks = has_changed || flags.intersects(LOOKS);
    match locks {
        _ if !looks && flags.contains(Flags::PUBSUB) => None,
        Locks::One(guard) => Some(look_at(guard.slot())),
        Locks::Many(guards) => guards.iter_mut().map(|guard| look_at(guard.slot())).max(),
        Locks::All(_) if has_changed => Slot::all().map(look_at).max(),
        // A script or a transaction may have looked.
        Locks::All(_) => (looks || !flags.contains(Flags::ADMIN)).then_some(end),
        Locks::Nothing | Locks::SharedGuard(_) => looks.then_some(end),
    }
}

impl Engine {
    /// The end of the replication log, with the command that a replica is running.
    #[inline]
    pub(crate) fn shown_end(&self) -> Offset {
        self.waits.slot_offsets.applying().max(self.log.offset())
    }

    /// The dependence of a reply that may tell of any write; `None` where replies do not wait.
    pub fn whole_dependence(&self) -> Option<Offset> {
        self.mode().intersects(Mode::DURABLE).then(|| self.shown_end())
    }

    /// The dependence of a message that tells of a write; `None` without durable writes.
    pub fn message_dependence(&self) -> Option<Offset> {
        self.mode().intersects(Mode::IN_SYNC).then(|| self.shown_end())
    }

    /// A command that is no read by its flags has looked at data just now.
    pub fn note_look(&self, session: &mut Session) {
        session.depends = session.depends.max(self.message_dependence());
    }

    /// Notes what the reply of a command, or a transaction, with these flags depends on, and sends
    /// the messages that it has held back. Its slots are locked still.
    #[cold]
    pub(crate) fn note_dependence(
        &self,
        locks: &mut Locks<'_, '_>,
        session: &mut Session,
        flags: Flags,
        has_changed: bool,
    ) {
        let offset = dependence(self, locks, flags, has_changed);
        // An administrator is told how things are, also if the disk takes nothing.
        if !session.info.socket.admin {
            session.depends = session.depends.max(offset);
        }
        outbox::send(self, offset);
    }

    /// Notes the dependence of a redirection. ASK and TRYAGAIN tell that keys have left.
    #[cold]
    pub(crate) fn note_redirection(&self, locks: &mut Locks<'_, '_>, session: &mut Session) {
        let is_leaving = |state| matches!(state, SlotState::Migrating { .. });
        let tells = match locks {
            Locks::One(guard) => is_leaving(guard.state()),
            Locks::Many(guards) => guards.iter_mut().any(|guard| is_leaving(guard.state())),
            Locks::All(_) => !self.mode().intersects(Mode::REPLICA),
            Locks::Nothing | Locks::SharedGuard(_) => false,
        };
        if tells
            && self.mode().intersects(Mode::IN_SYNC)
            && !self.mode().intersects(Mode::CLUSTER_DOWN)
        {
            self.note_dependence(locks, session, Flags::READONLY, false);
        }
    }
}
