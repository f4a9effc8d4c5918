//! Asks a cluster for its shared settings and its identity.

use tessera_client::{Reply, info_field};

use crate::ops::manifest::Claim;
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::{Error, SavedSettings, text};

/// The shared settings at the time of a backup.
pub(super) enum Shared {
    Off,
    /// The node's error for a user who may not read them.
    Refused(String),
    Saved(SavedSettings),
}

/// A claim without a folder.
pub(super) fn claim(cluster: &mut LiveCluster) -> Claim {
    // Any one node can tell the id, and the backup copes with those that fail.
    let id = |node: &mut Node| Some(info_field(&info(node).ok()?, "cluster_settings_id")?.into());
    let settings_id = cluster.nodes.iter_mut().find_map(id);
    let nodes = cluster.nodes.iter().map(|node| node.id.clone()).collect();
    Claim { folder: String::new(), settings_id, nodes }
}

/// Reads the settings from the primary that has the latest.
pub(super) fn settings(cluster: &mut LiveCluster) -> Result<Shared, Error> {
    let mut sharing = Vec::new();
    for node in cluster.nodes.iter_mut().filter(|node| node.is_primary()) {
        let info = info(node)?;
        if info_field(&info, "cluster_shared_settings").is_some_and(|state| state != "no") {
            let revision = info_field(&info, "cluster_settings_revision");
            sharing.push((revision.and_then(|number| number.parse::<u64>().ok()), node));
        }
    }
    let Some((_, node)) = sharing.into_iter().max_by_key(|(revision, _)| *revision) else {
        return Ok(Shared::Off);
    };
    let directives = node.try_ask(&["CONFIG", "SHARED", "GET", "*"])?;
    let users = node.try_ask(&["ACL", "SHARED", "LIST"])?;
    if let (Reply::Error(why), _) | (_, Reply::Error(why)) = (&directives, &users) {
        let is_final = why.starts_with(b"NOPERM") || why.starts_with(b"ERR");
        return if is_final { Ok(Shared::Refused(text(why))) } else { Err(node.refusal(why)) };
    }
    let saved = SavedSettings::of(&directives, &users);
    saved.map(Shared::Saved).ok_or_else(|| node.refusal(b"invalid list of shared settings"))
}

fn info(node: &mut Node) -> Result<String, Error> {
    Ok(node.try_ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default())
}
