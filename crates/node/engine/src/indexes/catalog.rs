//! The catalog of this node: its changes, and its place in the log and in snapshots.
//!
//! A primary logs the changed entries as the argument of a PING. A snapshot has the whole catalog
//! in an auxiliary field before its keys, and the vector graphs in further ones behind them.

use crate::indexes::{Definitions, Graphs};
use crate::{Engine, Mode, Session};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_dataset::{ModuleDialect, Origin};
use tessera_peer::search as wire;
use tessera_search::{Catalog, Error, Takeover};
use tessera_slot::Millis;
use tessera_table::Args;

/// The level of a warning, for lines that are logged under a lock.
const WARNING: u8 = 3;

impl Engine {
    /// Changes the catalog as `plan` says, and logs that. The caller is under the global lock.
    pub fn change_catalog(
        &self,
        thread: usize,
        plan: impl FnOnce(&Catalog) -> Result<Catalog, Error>,
    ) -> Result<(), Error> {
        let mut definitions = self.search.definitions.lock();
        let changes = plan(&definitions.catalog)?;
        if changes.is_empty() {
            return Ok(());
        }
        if self.mode().intersects(Mode::REPLICA) {
            self.keys.replica.note_change();
        } else {
            self.log.append_control(&[&b"PING"[..], &changes.encode()]);
        }
        self.stats.thread(thread).dirty.fetch_add(1, Relaxed);
        definitions.apply(changes);
        self.search.is_used.store(true, Relaxed);
        Ok(())
    }

    /// Changes the catalog as a primary or a file says.
    fn follow_catalog(&self, changes: Catalog) {
        if changes.is_empty() {
            return;
        }
        let mut definitions = self.search.definitions.lock();
        definitions.apply(changes);
        if self.mode().intersects(Mode::LOADING) {
            definitions.loaded.get_or_insert_default();
        }
        self.search.is_used.store(true, Relaxed);
    }

    /// Takes the argument of a PING from a primary or a file, which may have changes of the
    /// catalog. Without any it empties the catalog.
    pub fn take_search_note(&self, note: &[u8]) {
        match Catalog::decode(note) {
            Some(changes) if changes.is_empty() => self.search.clear(),
            Some(changes) => self.follow_catalog(changes),
            None if Catalog::is_meant(note) => self.host().log(
                WARNING,
                "Skipping definitions of search indexes that are damaged, or from a newer release",
            ),
            None => {}
        }
    }

    /// This node leaves its cluster, and must not bring the indexes to another one.
    pub fn forget_indexes(&self) {
        let mut definitions = self.search.definitions.lock();
        if !definitions.catalog.is_empty() {
            self.log.append_control(&[&b"PING"[..], &Catalog::default().encode()]);
            *definitions = Definitions::default();
        }
    }

    /// Takes over the definitions and graphs of a snapshot whose keys were loaded.
    pub fn adopt_indexes(&self, origin: &Origin) {
        self.search.clear();
        let mut graphs: BTreeMap<Vec<u8>, Graphs> = BTreeMap::new();
        let chunks = origin.graphs.iter().filter_map(|it| wire::decode::<(ByteBuf, ByteBuf)>(it));
        for (name, chunk) in chunks {
            Arc::make_mut(graphs.entry(name.into_vec()).or_default()).push(chunk.into_vec());
        }
        origin.indexes.iter().for_each(|note| self.take_search_note(note));
        for aux in &origin.module_aux {
            let takeover = Takeover::of_aux(&self.search.catalog(), aux);
            self.follow_catalog(self.report(takeover));
        }
        let mut definitions = self.search.definitions.lock();
        definitions.loaded = (!definitions.catalog.is_empty()).then_some(graphs);
    }

    /// Runs a search command of another server's stream. False: it is none that can be followed.
    /// The caller is under the global lock.
    pub fn follow_search_command(&self, thread: usize, session: &Session, args: Args<'_>) -> bool {
        let takeover = Takeover::of_command(&self.search.catalog(), session.db, &args.to_vec());
        let Some(changes) = takeover.map(|takeover| self.report(takeover)) else { return false };
        if session.is_primary {
            self.follow_catalog(changes);
        } else {
            self.change_catalog(thread, |_| Ok(changes)).expect("the plan does not fail");
        }
        true
    }

    fn report(&self, takeover: Takeover) -> Catalog {
        takeover.warnings.iter().for_each(|warning| self.host().log(WARNING, warning));
        takeover.changes
    }

    /// Database 0 was flushed. As in Redis that drops the indexes, but in a cluster only together
    /// with the flushes of all other shards.
    pub fn note_flush_for_indexes(&self, session: &Session, now: Millis) {
        let is_of_redis = session.is_primary
            && matches!(
                *self.module_dialect.lock(),
                ModuleDialect::Redis | ModuleDialect::Redis812 | ModuleDialect::RedisStack
            );
        let mut definitions = self.search.definitions.lock();
        if is_of_redis || !self.mode().intersects(Mode::CLUSTER) {
            let changes = definitions.catalog.dropping_up_to(u64::MAX);
            definitions.apply(changes);
        } else if !self.mode().intersects(Mode::LOADING) {
            definitions.flushed = Some((now, definitions.catalog.newest()));
        }
    }
}
