//! The part of a snapshot that comes before its keys.

use super::IN_MEMORY;
use std::sync::atomic::Ordering::Relaxed;
use tessera_dataset::{
    INDEXES, MODULE_DIALECT, ModuleDialect, OF_REDIS, OWN_CHANGES, TRANSACTIONS, WRITER,
};
use tessera_engine::Engine;
use tessera_log::Identity;
use tessera_rdb::{Checksum, Compression, Version, Writer};
use tessera_slot::{Millis, Offset};

/// The version of Redis that snapshots name as their writer. It is not the one that is announced to
/// clients: tools take 7.4 to mean RDB 12.
const REDIS_VERSION: &str = "7.2.4";

/// Where a snapshot stands in the replication log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Moment {
    /// The place in the replication log; `None`: no replication log is kept.
    pub place: Option<(Identity, Offset)>,
    /// The database in which the stream stands. A replica that follows a replica cannot know
    /// otherwise: SELECT may have come long ago.
    pub stream_db: u32,
    /// Changes of the data since the server started.
    pub dirty: u64,
    /// The data holds changes that a replica has made by itself: the replication log does not tell
    /// of them.
    pub has_own_changes: bool,
    /// Fields of some hashes expire.
    pub has_aging: bool,
}

/// The data of a snapshot that is no key.
#[derive(Debug)]
pub struct Head {
    /// Where the snapshot stands.
    pub moment: Moment,
    now: Millis,
    /// The code of the libraries of functions.
    pub(super) functions: Vec<Vec<u8>>,
    /// The open transactions that span shards.
    pub(super) transactions: Option<Vec<u8>>,
    /// The definitions of search indexes.
    pub(super) indexes: Option<Vec<u8>>,
}

impl Head {
    /// The head of this moment, at Unix time `now`. The caller has the exclusive global lock.
    pub fn of(engine: &Engine, has_aging: bool, now: Millis) -> Head {
        let log = &engine.log;
        let moment = Moment {
            place: log.is_active().then(|| (log.identity(), log.offset())),
            stream_db: log.stream_db(),
            dirty: engine.stats.sum(|thread| &thread.dirty),
            has_own_changes: engine.keys.replica.has_own_changes(),
            has_aging,
        };
        let functions = engine.scripting.functions.codes();
        let transactions = engine.transactions.note();
        Head { moment, now, functions, transactions, indexes: engine.search.note() }
    }

    /// Begins an RDB file. Nothing may be locked, since the cluster core is asked.
    pub fn write(&self, engine: &Engine, version: Version) -> Writer<Vec<u8>> {
        let checksum = match engine.config().persistence.rdbchecksum {
            true => Checksum::On,
            false => Checksum::Off,
        };
        let mut writer = Writer::new(Vec::new(), version, checksum).expect(IN_MEMORY);
        for (name, value) in self.fields(engine) {
            writer.aux(name.as_bytes(), value.as_bytes()).expect(IN_MEMORY);
        }
        if let Some(note) = &self.transactions {
            writer.aux(TRANSACTIONS.as_bytes(), note).expect(IN_MEMORY);
        }
        if let Some(note) = &self.indexes {
            writer.aux(INDEXES.as_bytes(), note).expect(IN_MEMORY);
        }
        for code in &self.functions {
            writer.function(code, Compression::Off).expect(IN_MEMORY);
        }
        writer
    }

    fn fields(&self, engine: &Engine) -> Vec<(&'static str, String)> {
        let (used, _) = engine.memory();
        let mut fields = vec![
            ("redis-ver", REDIS_VERSION.to_owned()),
            ("redis-bits", "64".to_owned()),
            (WRITER, env!("CARGO_PKG_VERSION").to_owned()),
            (OF_REDIS, u8::from(engine.is_of_redis.load(Relaxed)).to_string()),
            ("ctime", (self.now.0 / 1000).to_string()),
            ("used-mem", used.to_string()),
        ];
        if let Some((identity, offset)) = self.moment.place {
            fields.push(("repl-stream-db", self.moment.stream_db.to_string()));
            fields.push(("repl-id", identity.id.to_string()));
            fields.push(("repl-offset", offset.to_string()));
            // For replicas: a file says nothing that its reader would believe.
            let host = engine.host();
            let of_cluster = [
                ("cluster-slot-states", host.open_slots()),
                ("cluster-slot-imports", engine.migration.slots.imports_field()),
                ("cluster-slot-rivals", host.stale_claimants()),
            ];
            fields.extend(of_cluster.into_iter().filter(|(_, value)| !value.is_empty()));
            fields.extend(host.retained_field().map(|slots| ("cluster-slots-spared", slots)));
        }
        let dialect = *engine.module_dialect.lock();
        if dialect != ModuleDialect::Tessera {
            fields.push((MODULE_DIALECT, (dialect as u64).to_string()));
        }
        if self.moment.has_own_changes {
            fields.push((OWN_CHANGES, "1".to_owned()));
        }
        fields.push(("aof-base", "0".to_owned()));
        fields
    }
}
