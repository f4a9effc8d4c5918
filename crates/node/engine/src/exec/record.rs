//! From a command's changes to the log.

use super::effects;
use crate::context::{Cx, Propagate};
use crate::keys::db::Db;
use crate::observe::slot_use;
use crate::{Engine, Mode};
use tessera_log::WriteBatch;
use tessera_table::Args;

impl Engine {
    /// Counts the changes of a command that has run, and logs it.
    #[inline(always)] // it is part of `Engine::call`
    pub(super) fn record_call(&self, cx: &mut Cx<'_>, db: &mut Db<'_, '_>, args: Args<'_>) {
        if cx.session.remote.is_some() {
            return self.record_forwarded(cx, db, args);
        }
        cx.stats.bump(|stats| &stats.dirty, cx.dirty);
        if self.log.is_active() {
            self.record(cx, db, args);
        }
    }

    /// Appends a write to the log, which is kept, under the locks of its slots; in a transaction it
    /// is kept for later.
    fn record(&self, cx: &mut Cx<'_>, db: &mut Db<'_, '_>, args: Args<'_>) {
        // A replica's replication log is its primary's: what clients write to a writable replica
        // stays there.
        if cx.session.is_primary || self.mode().intersects(Mode::REPLICA) {
            return;
        }
        slot_use::charge_replicas(self, cx, db, args);
        let index = db.index;
        let batch = db.batch.as_deref_mut();
        // It is not moved: the processor would wait for the stores that have just made it.
        match &mut cx.propagate {
            Propagate::Done => {}
            Propagate::AsIs => match batch {
                Some(batch) if db.is_pipeline => push_request(batch, index, args),
                _ => args.with_words(|words| self.add_write(batch, index, words, args)),
            },
            Propagate::Instead(command) => match batch {
                Some(batch) => batch.push(index, command),
                None => drop(self.log.append_command(index as u32, command)),
            },
            Propagate::Rewritten(write) => {
                write.with_words(args, |words| self.add_write(batch, index, words, args));
            }
            Propagate::Many(commands) => {
                let mut writes = WriteBatch::default();
                commands.drain(..).for_each(|command| writes.push(index, &command));
                self.add_transaction(batch, db.is_pipeline, &mut writes);
            }
            Propagate::InDatabases(writes) => self.add_transaction(batch, db.is_pipeline, writes),
        }
        if !matches!(cx.propagate, Propagate::AsIs) {
            cx.propagate = Propagate::AsIs;
        }
    }

    /// Adds a write that is made of `args`. The log shares a large one of them.
    #[inline]
    fn add_write(
        &self,
        batch: Option<&mut WriteBatch>,
        db: usize,
        words: &[&[u8]],
        args: Args<'_>,
    ) {
        match (batch, args.large()) {
            (Some(batch), _) => batch.push(db, words),
            (None, Some(large)) => drop(self.log.append_sharing(db as u32, words, large)),
            (None, None) => drop(self.log.append_command(db as u32, words)),
        }
    }

    /// Adds writes that replicas must apply as one.
    fn add_transaction(
        &self,
        batch: Option<&mut WriteBatch>,
        is_pipeline: bool,
        writes: &mut WriteBatch,
    ) {
        match batch {
            Some(batch) if !is_pipeline => batch.extend(writes),
            // The batch of a pipeline is not a transaction, so its writes go first.
            Some(batch) => {
                self.log.append_batch(batch);
                self.log.append_transaction(writes);
            }
            None => drop(self.log.append_transaction(writes)),
        }
    }

    /// As [`Engine::record`], for a write of a proxy port's client, which may span slots.
    #[inline(never)]
    fn record_forwarded(&self, cx: &mut Cx<'_>, db: &mut Db<'_, '_>, args: Args<'_>) {
        let is_on_copies = cx.session.has_foreign_keys();
        // Effects count when they are applied.
        if !cx.session.returns_effects() {
            cx.stats.bump(|stats| &stats.dirty, cx.dirty);
        }
        if !cx.is_recorded() {
            return;
        }
        if db.hashes.len() < 2 && !is_on_copies {
            return self.record(cx, db, args);
        }
        let outer = db.batch.replace(Box::default());
        self.record(cx, db, args);
        let own = std::mem::replace(&mut db.batch, outer).unwrap_or_default();
        let mut batch = WriteBatch::default();
        for (index, words) in own.writes() {
            let words = words.into_iter().map(<[u8]>::to_vec).collect();
            let writes = effects::by_key(db, (index as usize, words), is_on_copies);
            writes.into_iter().for_each(|(index, words)| batch.push(index, &words));
        }
        self.add_transaction(db.batch.as_deref_mut(), false, &mut batch);
    }

    /// Appends what serving a waiting client has changed.
    pub(crate) fn record_served(&self, cx: &mut Cx<'_>, db: &mut Db<'_, '_>) {
        debug_assert!(
            !self.log.is_active()
                || cx.propagate != Propagate::AsIs
                || self.mode().intersects(Mode::REPLICA),
            "the form of a blocking command that does not block is propagated instead"
        );
        cx.stats.bump(|stats| &stats.dirty, cx.dirty);
        if self.log.is_active() {
            self.record(cx, db, Args::new(&[], &[]));
        }
    }
}

/// Adds a client's request to the batch of its pipeline.
#[inline]
pub(super) fn push_request(batch: &mut WriteBatch, db: usize, args: Args<'_>) {
    match args.as_array() {
        Some(request) => batch.push_encoded(db, request),
        None => args.with_words(|words| batch.push(db, words)),
    }
}
