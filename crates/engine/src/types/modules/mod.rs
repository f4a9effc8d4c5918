//! The types that Redis has as modules. Each implements [`DataType`], and has a line in [`TYPES`].
//!
//! Expiry, eviction, files, replication, moves of slots and the proxy port then work for it. Its
//! handlers reach their keys through `keys.rs`.

pub mod bloom;
mod census;
mod data_type;
mod json;
mod keys;
mod memory;

pub use census::{Census, ModuleType, TYPE_COUNT};
pub(crate) use data_type::{DataType, Items, Registered, Text, value_of};
pub(crate) use keys::check_replicas;
pub(crate) use memory::{allocate_copy, check_growth};
pub use tessera_collections::module::{Module, ModuleId};
pub use tessera_dataset::ModuleDialect;

use crate::Cx;
use crate::table::command::Family;
use std::sync::LazyLock;
use tessera_collections::module::Loader;
use tessera_config::{ModuleLine, ParseError};

/// All such types.
pub(crate) const TYPES: &[Registered] = &[bloom::TYPE, json::TYPE];

/// The module that has the search commands in Redis. It adds no type.
pub(crate) const SEARCH: Family = Family {
    name: "search",
    version: 80800,
    category: "@search",
    files: &["redisearch", "search", "module-oss"],
};

/// All modules that are built in.
pub(crate) fn families() -> impl Iterator<Item = &'static Family> {
    TYPES.iter().map(|registered| registered.family).chain([&SEARCH])
}

/// The way from their values in files to values in the keyspace.
pub fn loaders() -> &'static [Loader] {
    static ALL: LazyLock<Vec<Loader>> =
        LazyLock::new(|| TYPES.iter().map(|it| it.loader).collect());
    &ALL
}

/// Their names. A replica announces them as capabilities.
pub fn type_names() -> impl Iterator<Item = &'static str> {
    TYPES.iter().map(|registered| registered.name)
}

/// The dialect of a command from another server or the append-only file; `None` for a client's.
fn dialect(cx: &Cx<'_>) -> Option<ModuleDialect> {
    if let Some(import) = &cx.session.import {
        // Valkey is the only other server that sends whole slots.
        let is_valkey = cx.engine.host().routing()?.node(import.source)?.is_stock;
        return is_valkey.then_some(ModuleDialect::Valkey);
    }
    cx.session.is_primary.then(|| *cx.engine.module_dialect.lock())
}

/// The warning for a `loadmodule` line of a module that is built in.
///
/// # Errors
/// If the line names another module. Its users may rely on it, so the server does not start.
pub fn check_line(line: &ModuleLine) -> Result<String, ParseError> {
    let stem = line.stem();
    let Some(family) = families().find(|family| family.files.contains(&stem.as_str())) else {
        let names = families().map(|family| family.name).collect::<Vec<_>>().join(", ");
        let why = format!("modules are not available in this version. Only {names} are built in");
        return Err(line.refused(why));
    };
    Ok(format!("The module {} is built in. {} is not loaded", family.name, line.file()))
}
