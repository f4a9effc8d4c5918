//! MEET, FORGET, RESET, and the epochs.

use super::context::{
    CommandContext, CommandResult, integer, node_named, ok, printable, unknown_node,
};
use super::error::CommandError;
use crate::context::Step;
use crate::core::Cluster;
use crate::epochs::JUMP;
use crate::node::{Address, ShardId};
use crate::unverified::expiring_meet;
use crate::{ClusterConfig, LogLevel};
use std::net::IpAddr;
use tessera_resp::Value;
use tessera_slot::{Epoch, NodeId};

pub(super) fn meet(cluster: &mut Cluster, _: &CommandContext<'_>, argv: &[&[u8]]) -> CommandResult {
    let port = integer(argv[1]).ok_or_else(|| CommandError::InvalidPort(printable(argv[1])))?;
    let bus_port = match argv.get(2) {
        Some(text) => integer(text).ok_or_else(|| CommandError::InvalidBusPort(printable(text)))?,
        None => port.saturating_add(i64::from(ClusterConfig::BUS_PORT_OFFSET)),
    };
    let ip = std::str::from_utf8(argv[0]).ok().and_then(|text| text.parse::<IpAddr>().ok());
    let valid = |port: i64| u16::try_from(port).ok().filter(|port| *port != 0);
    let (Some(ip), Some(port), Some(bus_port)) = (ip, valid(port), valid(bus_port)) else {
        let (ip, port) = (printable(argv[0]), printable(argv[1]));
        return Err(CommandError::InvalidAddress { ip, port });
    };
    let base_is_tls = cluster.context.config().base_port_is_tls();
    let address = Address::from_wire(Some(ip), (port, 0), bus_port, base_is_tls);
    // An earlier handshake makes this MEET do nothing, and may end before it connects again.
    if let Some(handshake) = expiring_meet(&cluster.nodes, &address, &cluster.context) {
        cluster.remove_node(handshake);
    }
    cluster.membership().meet(address);
    ok()
}

pub(super) fn forget(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let Some(id) = node_named(cluster, argv[0]) else {
        let banned = NodeId::from_hex(argv[0]).is_ok_and(|id| cluster.forgotten.contains(id));
        return if banned { ok() } else { Err(unknown_node(argv[0])) };
    };
    if id == cluster.id() {
        return Err(CommandError::ForgetsItself);
    }
    if cluster.nodes.me().is_replica_of(id) {
        return Err(CommandError::ForgetsItsPrimary);
    }
    let until = cluster.context.now().plus(cluster.context.config().blacklist_ttl);
    cluster.forgotten.ban(id, until);
    cluster.remove_node(id);
    ok()
}

pub(super) fn recover(cluster: &mut Cluster, _: &CommandContext<'_>, _: &[&[u8]]) -> CommandResult {
    cluster.recover()?;
    ok()
}

pub(super) fn count_failure_reports(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let id = node_named(cluster, argv[0]).ok_or_else(|| unknown_node(argv[0]))?;
    Ok(Value::Integer(cluster.detection().reports_about(id) as i64))
}

pub(super) fn bump_epoch(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    if cluster.open.has_provisional_claim() {
        // The claim could beat an election that this node has not heard of.
        return Err(CommandError::ProvisionalSlots);
    }
    let bumped = cluster.ownership().bump_epoch();
    if bumped {
        cluster.context.want(Step::Announce);
    }
    let word = if bumped { "BUMPED" } else { "STILL" };
    Ok(Value::Simple(format!("{word} {}", cluster.nodes.me().config_epoch)))
}

pub(super) fn set_config_epoch(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let Some(number) = integer(argv[0]) else {
        return Err(CommandError::NotInteger);
    };
    // Beyond that no other node would believe it.
    let Some(epoch) = u64::try_from(number).ok().filter(|epoch| *epoch <= JUMP) else {
        return Err(CommandError::InvalidEpoch(number));
    };
    if cluster.nodes.len() > 1 {
        return Err(CommandError::KnowsOtherNodes);
    }
    if cluster.nodes.me().config_epoch != Epoch(0) {
        return Err(CommandError::HasEpoch);
    }
    cluster.ownership().set_epoch(Epoch(epoch));
    ok()
}

/// A time in the future counts as now, so that a wrong clock cannot silence an alert.
pub(super) fn set_backup_time(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let seconds = integer(argv[0]).and_then(|seconds| u64::try_from(seconds).ok());
    let now = cluster.context.clocks().unix.0 / 1000;
    cluster.last_backup = seconds.ok_or(CommandError::NotInteger)?.min(now);
    cluster.context.save_durably();
    ok()
}

pub(super) fn save_config(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    cluster.context.save_durably();
    cluster.context.want(Step::WriteFile);
    ok()
}

pub(super) fn reset(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let hard = match argv.first().map(|word| word.to_ascii_lowercase()).as_deref() {
        Some(b"hard") => true,
        Some(b"soft") | None => false,
        Some(_) => return Err(CommandError::Syntax),
    };
    if cluster.nodes.me().is_primary() && !context.keyspace.is_empty() {
        return Err(CommandError::ResetWithKeys);
    }
    if cluster.guards_released_keys() {
        return Err(CommandError::HasReleasedKeys);
    }
    let was_replica = cluster.nodes.me().is_replica();
    let had_entries = cluster.has_entries();
    cluster.leave_cluster();
    cluster.voters.cluster_id = None;
    cluster.last_backup = 0;
    if hard {
        reset_identity(cluster);
    } else if was_replica || had_entries {
        // With its old shard id, this node would be taken for a primary of that shard.
        let shard = ShardId(cluster.context.rng().node_id());
        cluster.nodes.set_shard(cluster.id(), shard);
    }
    cluster.context.changed_durably();
    ok()
}

/// A new name, and epochs from the beginning.
fn reset_identity(cluster: &mut Cluster) {
    let name = cluster.context.rng().node_id();
    cluster.take_new_name(name);
    cluster.ownership().reset_epochs();
    let id = cluster.id();
    cluster.context.log(LogLevel::Notice, "configEpoch set to 0 via CLUSTER RESET HARD");
    cluster.context.log(LogLevel::Notice, format!("Node hard reset, now I'm {id}"));
}
