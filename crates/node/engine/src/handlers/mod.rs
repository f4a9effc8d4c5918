//! The handlers that an engine runs. They are in the crates above, and are passed in at startup.

pub mod container;
pub mod entry;
pub(crate) mod renamed;

use crate::indexes::job::RunJob;
use crate::{CommandEntry, Cx, Handler};
use tessera_collections::module::Loader;
use tessera_table::values::int32;
use tessera_table::{Fail, index};

/// Everything that an engine calls in the crates above it.
#[derive(Clone)]
pub struct Handlers {
    /// By the index of their commands.
    pub commands: Box<[Handler]>,
    /// The ways from module values in files to values in the keyspace.
    pub loaders: &'static [Loader],
    /// Runs search commands.
    pub search: RunJob,
}

impl Handlers {
    /// Makes these entries the command table of the process.
    ///
    /// # Panics
    /// If there is one already.
    pub fn install(
        entries: impl Iterator<Item = &'static CommandEntry>,
        loaders: &'static [Loader],
        search: RunJob,
    ) -> Handlers {
        let entries = entries.flat_map(|entry| std::iter::once(entry).chain(entry.subcommands));
        let (all, commands): (Vec<_>, Vec<_>) = entries.map(|it| (&it.command, it.handler)).unzip();
        index::install(&all);
        Handlers { commands: commands.into(), loaders, search }
    }
}

/// The number of a database. In cluster mode there is only number 0.
pub fn database(cx: &Cx<'_>, arg: &[u8]) -> Result<usize, Fail> {
    usize::try_from(int32(arg)?)
        .ok()
        .filter(|&index| index < cx.engine.keyspace.databases())
        .ok_or(Fail::text("ERR DB index is out of range"))
}
