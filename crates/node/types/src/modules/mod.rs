//! The types beyond the six core ones: arrays, and those that Redis has as modules. Each implements
//! [`tessera_datatype::DataType`], and has a line in [`TYPES`].
//!
//! Expiry, eviction, files, replication, moves of slots and the proxy port then work for it. A
//! type's crate brings its commands, which `host.rs` runs.

mod host;
mod keys;
mod listed;
mod memory;
mod parts;
mod reach;
pub mod registered;
pub mod series;

pub use host::fail_of;
pub use keys::check_replicas;
pub use listed::TIME_SERIES;
pub use memory::{allocate_copy, check_growth};
pub use parts::RESTORE_PART;
use registered::Registered;
pub use registered::{ModuleType, Peer, TYPE_COUNT};
pub use tessera_collections::module::{Module, ModuleId};
use tessera_engine::{CommandEntry, Engine};
use tessera_table::{Family, Group};

use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::module::Loader;
use tessera_config::{Config, ModuleLine, ParseError};
use tessera_dataset::Versions;
use tessera_datatype::Type;

/// All such types.
const TYPES: &[Registered] = &[
    Registered::of::<tessera_bloom::Filter>(),
    Registered::of::<tessera_sketch::Cuckoo>(),
    Registered::of::<tessera_sketch::CountMin>(),
    Registered::of::<tessera_sketch::TopK>(),
    Registered::of::<tessera_sketch::TDigest>(),
    Registered::of::<tessera_json::Document>(),
    Registered::of::<tessera_timeseries::Series>(),
    Registered::of::<tessera_vectorset::VectorSet>(),
    Registered::of::<tessera_array::Array>(),
    Registered::of::<tessera_suggest::Suggestions>(),
];

/// The module that has the search commands in Redis. Its only type is that of suggestions.
pub const SEARCH: Family = Family {
    name: "search",
    version: 80800,
    category: "@search",
    files: &["redisearch", "search", "module-oss"],
};

/// All types.
pub fn types() -> impl Iterator<Item = &'static Type> {
    TYPES.iter().map(|registered| &registered.data_type)
}

/// The commands of each type.
pub fn commands() -> impl Iterator<Item = &'static [CommandEntry]> {
    TYPES.iter().map(|registered| registered.commands)
}

/// The families of commands that Redis has in modules. Those of one module are adjacent.
pub(crate) fn families() -> impl Iterator<Item = &'static Family> {
    let family = |registered: &Registered| match registered.group {
        Group::Module(family) => Some(family),
        _ => None,
    };
    TYPES.iter().filter_map(family)
}

/// One family of each module that is built in.
pub fn built_in() -> Vec<&'static Family> {
    let mut all: Vec<_> = families().collect();
    all.dedup_by_key(|family| family.name);
    all
}

/// The way from their values in files to values in the keyspace.
pub fn loaders() -> &'static [Loader] {
    static ALL: LazyLock<Vec<Loader>> = LazyLock::new(|| types().map(|it| it.loader).collect());
    &ALL
}

/// Their names. A replica announces them as capabilities.
pub fn type_names() -> impl Iterator<Item = &'static str> {
    types().map(|it| it.name)
}

/// The versions of RDB for files, and for readers of which nothing is known.
pub fn rdb_versions(engine: &Engine, config: &Config) -> Versions {
    let is_of_redis = engine.is_of_redis.load(Relaxed) || has_types_of_redis();
    Versions::of(config.persistence.rdb_save_version, is_of_redis)
}

/// Whether some value has a type that only Redis can load, beside Tessera.
fn has_types_of_redis() -> bool {
    let has_values = |census: tessera_datatype::Census| census.made != census.dropped;
    ModuleType::all().any(|it| it.oldest_peer() > Peer::Valkey && has_values(it.census()))
}

/// The warning for a `loadmodule` line of a module that is built in.
///
/// # Errors
/// If the line names another module. Its users may rely on it, so the server does not start.
pub fn check_line(line: &ModuleLine) -> Result<String, ParseError> {
    let stem = line.stem();
    let Some(family) = families().find(|family| family.files.contains(&stem.as_str())) else {
        let names = built_in().iter().map(|family| family.name).collect::<Vec<_>>().join(", ");
        let why = format!("modules are not available in this version. Only {names} are built in");
        return Err(line.refused(why));
    };
    Ok(format!("The module {} is built in. {} is not loaded", family.name, line.file()))
}
