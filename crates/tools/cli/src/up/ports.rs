//! The bus port and the metrics port of a node.
//!
//! The metrics ports of a cluster at 7000 are the bus ports of one at 8000. The cluster that starts
//! later takes spare ports.

use super::UpError;
use super::directory::{NodeFiles, set_directive};
use super::plan::{BUS_OFFSET, METRICS_OFFSET};
use super::process::configured;
use super::taken::is_free;

/// How far above its port a node has its spare ports. Users choose round ports, so these are not.
const SPARE_BUS_OFFSET: u16 = 13_330;
const SPARE_METRICS_OFFSET: u16 = 13_770;

fn configured_port(files: &NodeFiles, directive: &str) -> Option<u16> {
    String::from_utf8(configured(files, directive)?).ok()?.parse().ok().filter(|port| *port != 0)
}

/// The bus port of a node.
pub(super) fn bus_port(node: u16, files: &NodeFiles) -> u16 {
    configured_port(files, "cluster-port").unwrap_or(node + BUS_OFFSET)
}

/// A free bus port for a node that is down, if its usual one is another cluster's metrics port.
pub(super) fn spare_bus_port(node: u16) -> Option<u16> {
    let neighbour = node.checked_sub(METRICS_OFFSET - BUS_OFFSET)?;
    if is_free(node + BUS_OFFSET) || is_free(neighbour) || !is_free(node) {
        return None;
    }
    node.checked_add(SPARE_BUS_OFFSET).filter(|port| is_free(*port))
}

/// Writes spare bus ports into the redis.conf of those of these nodes that need one.
pub(super) fn move_buses(
    nodes: impl Iterator<Item = u16>,
    files_of: impl Fn(u16) -> NodeFiles,
) -> Result<(), UpError> {
    let usual = nodes.filter(|&node| configured_port(&files_of(node), "cluster-port").is_none());
    let moves: Vec<_> = usual.filter_map(|node| Some((node, spare_bus_port(node)?))).collect();
    let seeds: Vec<_> = moves.iter().map(|(node, bus)| format!("127.0.0.1:{node}@{bus}")).collect();
    for (node, bus) in moves {
        let files = files_of(node);
        // Its nodes.conf still has the old bus ports of the others.
        if files.dir.join("nodes.conf").exists() {
            set_directive(&files.config, "cluster-seeds", Some(&seeds.join(" ")))?;
        }
        set_directive(&files.config, "cluster-port", Some(&bus.to_string()))?;
    }
    Ok(())
}

/// A node's spare metrics port, if it is free.
pub(super) fn spare_metrics_port(node: u16) -> Option<u16> {
    node.checked_add(SPARE_METRICS_OFFSET).filter(|port| is_free(*port))
}

/// The metrics port for one start of a node, if the one in its redis.conf is in use.
pub(super) fn substitute_metrics_port(node: u16, files: &NodeFiles) -> Option<u16> {
    match is_free(configured_port(files, "metrics-port")?) {
        true => None,
        false => spare_metrics_port(node),
    }
}
