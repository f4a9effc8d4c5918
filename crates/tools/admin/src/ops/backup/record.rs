//! Tells the nodes the time of a complete backup, for their metric and for `doctor`.

use tessera_client::info_field;
use tessera_slot::SlotSet;

use crate::ops::manifest::Manifest;
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::{Context, Error};

/// The newest time that any node has counts, so one node is enough.
pub(super) fn time_of(cx: &Context<'_>, cluster: &LiveCluster, manifest: &Manifest) {
    let shards = manifest.files.iter().filter_map(|file| file.shard.as_ref());
    let saved: SlotSet = shards.flat_map(|shard| shard.slots.iter()).collect();
    if manifest.is_partial() || saved != SlotSet::FULL {
        return;
    }
    let seconds = (manifest.time_ms / 1000).to_string();
    let tell = |node: &Node| -> Result<(), Error> {
        // The backup's own connections have carried snapshots, or may have timed out.
        let (mut node, _) = Node::connect(cx, &node.host, node.port)?;
        let info = node.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
        if info_field(&info, "cluster_last_backup_time").is_some() {
            node.ask(&["CLUSTER", "SET-BACKUP-TIME", &seconds])?;
        }
        Ok(())
    };
    let errors: Vec<Error> = cluster.nodes.iter().filter_map(|node| tell(node).err()).collect();
    if let Some(error) = errors.first().filter(|_| errors.len() == cluster.nodes.len()) {
        cx.warn(&format!("The backup is complete, but no node has recorded its time: {error}"));
    }
}
