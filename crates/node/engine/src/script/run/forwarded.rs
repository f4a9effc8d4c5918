//! Scripts that a proxy port has forwarded.
//!
//! Such a script first runs on the keys of one shard, under an undo log. If it reaches for a key of
//! another shard it is rolled back, and its coordinator runs it (`suspended.rs`). If it has to run
//! on copies instead, it notes the keys that it lacks.
//!
//! PUBLISH returns the number of subscribers on all nodes, which only the coordinator can find out.
//! A script that needs such numbers is rolled back at its end, and runs again with them.

use super::Run;
use crate::context::PROPAGATED;
use crate::notify::outbox;
use crate::script::undo;
use tessera_peer::wire::{Conditions, Detour, TOO_MANY_BYTES};
use tessera_resp::Reply;
use tessera_script::Refusal;
use tessera_slot::Slot;
use tessera_store::Busy;
use tessera_table::{Args, Command, Flags, Group, Role};

/// How long a run on copies goes on that lacks keys, in microseconds. It may loop on their absence.
const SEARCH: u64 = 50_000;

impl Run<'_, '_, '_, '_> {
    /// As [`Run::admit_keys`].
    #[inline(never)]
    pub(super) fn admit_forwarded(
        &mut self,
        (command, index): (&'static Command, u32),
        args: Args<'_>,
    ) -> Result<(), Refusal> {
        if command.role == Role::Migrate {
            return self.refuse(Some(index), super::NOT_ON_PROXY_PORT.into());
        }
        let (engine, db) = (self.cx.engine, self.cx.session.db);
        self.db.index = db;
        if let Some(workspace) =
            self.cx.session.remote.as_mut().and_then(|it| it.workspace.as_mut())
        {
            workspace.note_call(command, args, db);
            return self.place_keys(command, args);
        }
        // PUBSUB tells of the subscribers on all nodes.
        let needs_all_nodes = command.group == Group::PubSub
            && !matches!(command.name, "publish" | "spublish" | "help");
        if command.flags.contains(Flags::WALKS) || command.uses_all_keys(args) || needs_all_nodes {
            return Err(self.leave(Detour::NeedsCopies));
        }
        self.place_keys(command, args)?;
        // No undo log covers a write whose keys are not known, as for wrong arguments.
        if command.flags.contains(Flags::WRITE) && self.db.hashes.is_empty() {
            return Err(self.leave(Detour::NeedsCopies));
        }
        if engine.obstacle_of(self.db, self.cx.session, command, args).is_some() {
            let detour = match self.cx.session.remote.as_mut().and_then(|it| it.detour.take()) {
                Some(Detour::Moved { .. } | Detour::Ask { .. }) | None => Detour::NeedsCopies,
                Some(detour) => detour,
            };
            return Err(self.leave(detour));
        }
        if self.may_be_at_source(command, args) {
            return Err(self.leave(Detour::NeedsCopies));
        }
        if command.flags.intersects(PROPAGATED) && self.db.undo.is_none() {
            undo::begin(engine, self.db, self.cx.session);
        }
        if self.db.undo.is_some() && !undo::covers(self.db, command) || self.holds_too_much() {
            return Err(self.leave(Detour::Refused(TOO_MANY_BYTES.to_owned())));
        }
        self.check_undo()
    }

    /// Replaces the reply to PUBLISH, which begins at `start`.
    #[inline(never)]
    pub(super) fn count_subscribers_of_all_nodes(
        &mut self,
        channel: &[u8],
        reply: &mut Reply,
        start: usize,
    ) {
        let Some(remote) = &mut self.cx.session.remote else { return };
        let Conditions { subscribers, .. } = &remote.conditions;
        let found = subscribers.binary_search_by(|(known, _)| known[..].cmp(channel));
        if found.is_err() {
            remote.uncounted.insert(channel.to_vec().into());
        }
        reply.buf.truncate(start);
        // A script may stop at a count of 0. With 1 it goes on, and shows its further channels.
        reply.integer(found.map_or(1, |at| subscribers[at].1.cast_signed()));
    }

    /// Ends a run that has published without knowing all subscribers.
    pub(super) fn ask_for_subscribers(&mut self) {
        let Some(remote) = &mut self.cx.session.remote else { return };
        if !remote.uncounted.is_empty() && remote.workspace.is_none() && self.ended.is_none() {
            let channels = Vec::from_iter(std::mem::take(&mut remote.uncounted));
            self.leave(Detour::NeedsSubscribers(channels));
        }
    }

    /// Whether the messages and the undo log exceed their limit. Within the declared slots, the
    /// log is limited only by the data that it covers.
    fn holds_too_much(&self) -> bool {
        let Some(undo) = &self.db.undo else { return false };
        let copied = if self.has_reached { undo.bytes() } else { 0 };
        // Data takes more memory than it has bytes on a link.
        (copied + outbox::memory()) as u64 / 4 > self.cx.config.proxy.max_copy_bytes.0
    }

    /// Ends the run, which is rolled back. The coordinator is told why.
    fn leave(&mut self, detour: Detour) -> Refusal {
        if let Some(remote) = &mut self.cx.session.remote {
            remote.detour = Some(detour);
        }
        self.give_up(Busy::slot(Slot::MIN))
    }

    /// Why a run on copies ends at this time, by the monotonic clock in microseconds.
    pub(super) fn ends_on_copies(&mut self, now: u64) -> Option<&'static str> {
        let limits = &self.cx.config.proxy;
        let workspace = self.cx.session.remote.as_mut()?.workspace.as_mut()?;
        let took = now.saturating_sub(workspace.begun);
        workspace.is_late = took / 1000 > limits.max_hold_time.into();
        let has_searched = workspace.lacks_something() && took > SEARCH
            || workspace.missing_keys.len() > limits.max_keys as usize;
        (workspace.is_late || has_searched).then_some(super::ENDED)
    }
}
