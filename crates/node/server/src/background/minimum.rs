//! `min-sync-replicas-auto`: the minimum follows the number of copies that the cluster has had.
//!
//! A minimum of 1 would refuse writes at each restart while shards have two copies, as they do
//! until the new nodes of an upgrade are in sync. Once it has risen it must stay, above all while a
//! copy is down, so a marker beside nodes.conf keeps it across restarts.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use tessera_cluster::AutopilotStatus;
use tessera_config::Config;
use tessera_engine::Engine;

/// The copies of the cluster's shards, as far as they decide the minimum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Copies {
    /// Fewer than three are wanted.
    Few,
    /// Every shard has at least three in sync.
    Enough,
    /// Some are missing, or the node cannot tell.
    Unsettled,
}

impl Copies {
    pub(crate) fn of(config: &Config, status: &AutopilotStatus) -> Copies {
        if (0..2).contains(&config.cluster.replicas) {
            Copies::Few
        } else if status.is_replicated && status.replicas >= 2 {
            Copies::Enough
        } else {
            Copies::Unsettled
        }
    }
}

/// Raises or lowers the minimum, on the thread that changes the configuration.
pub(super) fn follow(engine: &Engine, copies: Copies) {
    let config = engine.config();
    let marker = Path::new(&config.cluster.config_file).with_added_extension("three-copies");
    let was_raised = marker.exists();
    let is_raised = copies == Copies::Enough || copies == Copies::Unsettled && was_raised;
    if is_raised != was_raised
        && let Err(error) = mark(&marker, is_raised)
    {
        tracing::warn!("Cannot update {}: {error}", marker.display());
    }
    let own = engine.shared.own_config(&config).replication.min_sync_replicas;
    let wanted = match (own, copies) {
        (0, _) if is_raised => "1",
        (1, Copies::Few) => "0",
        _ => return,
    };
    match tessera_engine::set_own_directive(engine, "min-sync-replicas", wanted) {
        Ok(()) => tracing::info!("The number of copies sets min-sync-replicas to {wanted}"),
        Err(error) => tracing::warn!("Cannot set min-sync-replicas to {wanted}: {error}"),
    }
}

fn mark(marker: &Path, is_raised: bool) -> io::Result<()> {
    if is_raised { File::create(marker).map(drop) } else { fs::remove_file(marker) }?;
    let path = std::path::absolute(marker)?;
    tessera_platform::file::sync_directory(path.parent().unwrap_or(&path))
}
