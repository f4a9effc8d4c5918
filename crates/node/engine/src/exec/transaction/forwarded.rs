//! The transactions of a proxy port: at the node that the client speaks to, and at a participant.

use super::{Queued, Source, Transaction};
use crate::exec::proxied::call_of;
use crate::exec::route::Route;
use crate::{Engine, Session};
use std::borrow::Cow;
use tessera_peer::wire::Call;
use tessera_table::{Command, Flags, Group};

/// How far the coordinator is with a client's transaction.
pub(super) enum Stage {
    /// It has not seen it.
    Queued,
    /// The forwarded calls have their replies.
    Done,
    /// Nothing has run. This is the reply to EXEC.
    Failed(Vec<u8>),
}

impl Transaction {
    /// The calls for the coordinator, with `None` for those that run here; `None`: EXEC runs now.
    pub(in crate::exec) fn to_forward(
        &self,
        engine: &Engine,
        session: &Session,
    ) -> Option<Vec<Option<Call>>> {
        if self.is_broken || !matches!(self.forwarded, Stage::Queued) {
            return None;
        }
        let mut db = session.db;
        let mut fieldsets = Cow::Borrowed(&session.fieldsets);
        let forward = |queued: &Queued| {
            let (command, args) = (queued.command, queued.args());
            db = queued.selects(engine).unwrap_or(db);
            // HIMPORT SET needs the fieldsets as the commands before it will have left them.
            if matches!(command.group, Group::Hash)
                && matches!(command.name, "prepare" | "discard" | "discardall")
            {
                let _ = fieldsets.to_mut().change(args);
            }
            // In a transaction WAIT does not wait.
            let route = Route::for_client(engine, (command, queued.index), args);
            (route.is_forwarded() && route != Route::Wait)
                .then(|| call_of(engine, db, &fieldsets, command, args))
        };
        Some(self.queue.iter().map(forward).collect())
    }

    /// The arguments of its first command and of its last.
    pub(in crate::exec) fn ends(&self) -> Option<[tessera_table::Args<'_>; 2]> {
        Some([self.queue.first()?.args(), self.queue.last()?.args()])
    }

    /// Keeps a coordinator's call with these properties.
    pub(in crate::exec) fn push_forwarded(
        &mut self,
        (command, index): (&'static Command, u32),
        call: &Call,
        flags: Flags,
    ) {
        let source = Source::Forwarded(call.db as usize, call.origin);
        self.queue.push(Queued { source, ..Queued::new(command, index, call.args()) });
        self.some |= flags;
        self.all &= flags;
    }
}

impl Session {
    /// Takes the result of a [`Work::Exec`](crate::Work::Exec): a reply in the place of each call,
    /// or the reply to EXEC if nothing has run.
    pub fn finish_exec(&mut self, result: Result<Vec<Option<Vec<u8>>>, Vec<u8>>) {
        let Some(transaction) = &mut self.transaction else { return };
        // The remaining commands must not wait, or fail, once the others have run.
        (transaction.some, transaction.all) = (Flags::empty(), Flags::LOADING.union(Flags::STALE));
        transaction.forwarded = match result {
            Ok(replies) => {
                for (queued, reply) in transaction.queue.iter_mut().zip(replies) {
                    // This node writes its file again, after the transaction's local changes.
                    let writes_file = matches!(queued.command.name, "rewrite" | "save");
                    queued.source = match reply {
                        Some(reply) if writes_file && reply.starts_with(b"+") => Source::Client,
                        Some(reply) => Source::Replied(reply.into()),
                        None => Source::Client,
                    };
                }
                Stage::Done
            }
            Err(reply) => Stage::Failed(reply),
        };
    }
}
