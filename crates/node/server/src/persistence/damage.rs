//! A start with damaged files. Under autopilot the node sets them aside and gets its data from its
//! shard, but only once another copy serves. Until then the files stay in place, for an operator
//! who must repair them.

use super::set_aside;
use crate::server::Server;
use anyhow::{Context, Error, Result, bail};
use std::sync::Arc;
use tessera_cluster::Event;
use tessera_dataset::ModuleDialect;

/// How often the cluster core is asked, in milliseconds.
const ASK_EVERY: u64 = 50;
const DAMAGED_IDENTITY: &str = "nodes.conf or nodes.conf.settings is damaged";

/// Returns when the files are out of the way, and the node is empty. `error` is why the data files
/// cannot be loaded; `None`: the node's identity is damaged.
///
/// # Errors
/// If this node must not do that, or cannot.
pub(super) fn start_empty(server: &Arc<Server>, error: Option<Error>) -> Result<()> {
    let engine = &server.engine;
    let config = engine.config();
    let may_heal = config.cluster.autopilot && !server.stop.is_asked();
    let cluster = server.cluster.as_ref().filter(|it| may_heal && it.may_have_other_copy());
    let Some(cluster) = cluster else {
        return Err(error.unwrap_or_else(|| Error::msg(DAMAGED_IDENTITY)));
    };
    let reason = error.map_or_else(|| DAMAGED_IDENTITY.to_owned(), |it| format!("{it:#}"));
    tracing::error!(
        "{reason}. This node sets its files aside as soon as another copy serves its shard."
    );
    let mut global = engine.enter_exclusive();
    let flushed = global.flush(None);
    engine.scripting.functions.flush_libraries();
    engine.replace_transactions(None);
    engine.search.clear();
    engine.adopt_imports(Default::default());
    engine.keys.replica.take_own_changes();
    *engine.module_dialect.lock() = ModuleDialect::Tessera;
    drop(global);
    engine.keyspace.discards().flushed(flushed);
    cluster.event(Event::Damaged);
    while !cluster.may_replace_files() {
        if server.stop.is_asked() {
            bail!("the server was told to stop");
        }
        server.stop.wait_for(ASK_EVERY);
    }
    set_aside::move_files(server, &reason).context("The damaged files cannot be set aside")
}
