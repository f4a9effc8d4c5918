//! From a command's changes to the log.

use super::context::{Cx, Propagate};
use super::effects;
use crate::keys::atomic_batch::AtomicBatch;
use crate::keys::db::Db;
use crate::observe::slot_use;
use crate::{Args, Engine, Mode};
use tessera_slot::Offset;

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
        if db.batch.is_none() {
            // It is not moved: the processor would wait for the stores that have just made it.
            match &mut cx.propagate {
                Propagate::Done => {}
                Propagate::AsIs => {
                    self.append(index as u32, args);
                    return;
                }
                Propagate::Instead(command) => {
                    self.log.append_command(index as u32, command);
                }
                Propagate::Set(set) => {
                    set.with_words(args, |words| self.append_words(index as u32, words, args));
                }
                Propagate::Many(commands) => {
                    let mut batch = AtomicBatch::default();
                    commands.drain(..).for_each(|command| batch.push(index, command));
                    batch.append_to(&self.log);
                }
                Propagate::InDatabases(batch) => batch.append_to(&self.log),
            }
            cx.propagate = Propagate::default();
            return;
        }
        let batch = db.batch.as_mut().expect("just looked at");
        match std::mem::take(&mut cx.propagate) {
            Propagate::Done => {}
            Propagate::AsIs => batch.push(index, args.from(0).map(<[u8]>::to_vec).collect()),
            Propagate::Instead(command) => batch.push(index, command),
            Propagate::Set(set) => set.with_words(args, |words| {
                batch.push(index, words.iter().map(|word| word.to_vec()).collect());
            }),
            Propagate::Many(commands) => {
                commands.into_iter().for_each(|command| batch.push(index, command));
            }
            Propagate::InDatabases(writes) => batch.extend(writes),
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
        let mut batch = AtomicBatch::default();
        for (index, words) in own.into_writes() {
            let writes = effects::by_key(db, (index as usize, words), is_on_copies);
            writes.into_iter().for_each(|(index, words)| batch.push(index, words));
        }
        match &mut db.batch {
            Some(outer) => outer.extend(batch),
            None => batch.append_to(&self.log),
        }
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

    /// Appends a command as it came. Short ones, which are nearly all, without an allocation.
    fn append(&self, db: u32, args: Args<'_>) -> Offset {
        const FEW: usize = 8;
        let mut few: [&[u8]; FEW] = [&[]; FEW];
        match few.get_mut(..args.len()) {
            Some(few) => {
                few.iter_mut().zip(args.from(0)).for_each(|(place, arg)| *place = arg);
                self.append_words(db, few, args)
            }
            None => self.append_words(db, &args.to_vec(), args),
        }
    }

    /// Appends a command that is made of `args`. A large one of them is not copied.
    pub(super) fn append_words(&self, db: u32, words: &[&[u8]], args: Args<'_>) -> Offset {
        match args.large() {
            Some(large) => self.log.append_sharing(db, words, large),
            None => self.log.append_command(db, words),
        }
    }
}
