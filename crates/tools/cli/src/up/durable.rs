//! `up --durable`: the directive in the nodes' files, and whether a shard is ready.

use tessera_admin::durability::Durability;
use tessera_client::{ClientError, Reply};

use super::directory::{NodeFiles, set_directive};
use super::process::{Node, configured};
use super::{UpError, listed};

/// The directive that turns durable writes on.
pub(super) const DIRECTIVE: &str = "target-sync-replicas";

/// Its value for all replicas.
pub(super) const ALL_REPLICAS: &str = "-1";

/// Turns the mode on or off in a node's redis.conf, and in the node if it runs.
pub(super) fn switch(
    files: &NodeFiles,
    running: Option<&mut Node>,
    is_on: bool,
) -> Result<(), UpError> {
    let value = if is_on { ALL_REPLICAS } else { "0" };
    let is_turned_on =
        is_on && configured(files, DIRECTIVE).is_none_or(|it| it == b"0" || it == b"auto");
    let adds_sync = is_turned_on && configured(files, "appendfsync").is_none();
    if let Some(node) = running {
        let mut words = vec!["CONFIG", "SET", DIRECTIVE, value];
        if adds_sync {
            words.extend(["appendfsync", "always"]);
        }
        node.ask(&words).map_err(|source| UpError::Node { port: node.port, source })?;
    }
    if adds_sync {
        set_directive(&files.config, "appendfsync", Some("always"))?;
    }
    set_directive(&files.config, DIRECTIVE, Some(value))
}

/// The line for the user if some nodes would not trust their files after a reboot.
pub(super) fn reboot_warning(nodes: &mut [Node]) -> Option<String> {
    let mut ports = Vec::new();
    for node in nodes {
        if matches!(setting(node, "appendfsync"), Ok(Some(policy)) if policy != "always") {
            ports.push(node.port);
        }
    }
    (!ports.is_empty()).then(|| {
        format!(
            "The nodes {} lack `appendfsync always` in their redis.conf: after a crash of this \
             machine, their shards wait for you to accept a loss.",
            listed(ports.iter())
        )
    })
}

/// A node's id, unless its user has edited its redis.conf to keep it out of the in-sync set.
pub(super) fn id_if_eligible(node: &mut Node) -> Result<Option<String>, ClientError> {
    match setting(node, "sync-eligible")?.as_deref() {
        Some("no") => Ok(None),
        _ => Ok(node.ask(&["CLUSTER", "MYID"])?.text()),
    }
}

/// The reason why a node's shard is not ready yet; `None` if it is, or if the node leads none.
/// Only the `eligible` nodes are expected to be in sync.
pub(super) fn lacking(node: &mut Node, eligible: &[String]) -> Result<Option<String>, ClientError> {
    let seen = node.cluster_nodes()?;
    let Some(own) = seen.iter().find(|one| one.myself && !one.ranges.is_empty()) else {
        return Ok(None);
    };
    let info = node.ask(&["INFO", "replication"])?.text().unwrap_or_default();
    let report = Durability::read(&info)
        .ok_or_else(|| ClientError::Refused("it does not know durable writes".to_owned()))?;
    let target = setting(node, DIRECTIVE)?.and_then(|target| target.parse::<usize>().ok());
    if target == Some(0) {
        let why = format!("its redis.conf lacks `{DIRECTIVE} {ALL_REPLICAS}`; add the line");
        return Err(ClientError::Refused(format!("{why}, or run `up --no-durable`")));
    }
    if !report.holds {
        return Ok(Some(report.reason));
    }
    let replicas = seen.iter().filter(|one| one.primary.as_ref() == Some(&own.id));
    let replicas = replicas.filter(|replica| eligible.contains(&replica.id));
    let replicas = replicas.filter(|replica| !report.left_out.contains(&replica.id)).count();
    let wanted = target.map_or(replicas, |target| target.min(replicas));
    let in_sync = report.members.len().saturating_sub(1);
    Ok((in_sync < wanted).then(|| format!("{in_sync} of its {wanted} replicas are in sync")))
}

/// As [`lacking`] for a cluster without `--durable`, whose shards may be asynchronous on purpose.
pub(super) fn lacking_by_default(
    node: &mut Node,
    eligible: &[String],
) -> Result<Option<String>, ClientError> {
    let info = node.ask(&["INFO", "replication"])?.text().unwrap_or_default();
    match Durability::read(&info) {
        Some(report) if !report.auto_rule.is_empty() && !report.is_off_on_purpose() => {
            lacking(node, eligible)
        }
        _ => Ok(None),
    }
}

fn setting(node: &mut Node, name: &str) -> Result<Option<String>, ClientError> {
    Ok(node.ask(&["CONFIG", "GET", name])?.field(name).and_then(Reply::text))
}
