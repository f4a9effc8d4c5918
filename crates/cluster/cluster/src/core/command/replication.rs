//! REPLICATE, REPLICAS, FAILOVER.

use super::context::{CommandContext, CommandResult, node_named, ok, refuse_arbiter, unknown_node};
use super::error::CommandError;
use crate::LogLevel;
use crate::bus::Body;
use crate::core::Cluster;
use crate::describe::Reader;
use crate::in_sync::Eligibility;
use tessera_resp::Value;
use tessera_slot::{NodeId, Offset};

pub(super) fn replicate(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    if cluster.guards_released_keys() {
        return Err(CommandError::HasReleasedKeys);
    }
    if let [no, one] = argv {
        let is_no_one = no.eq_ignore_ascii_case(b"no") && one.eq_ignore_ascii_case(b"one");
        return if is_no_one {
            leave_shard(cluster)
        } else {
            Err(CommandError::Arity("replicate"))
        };
    }
    let id = node_named(cluster, argv[0]).ok_or_else(|| unknown_node(argv[0]))?;
    if id == cluster.id() {
        return Err(CommandError::ReplicatesItself);
    }
    if cluster.nodes.get(id).is_some_and(|node| node.is_replica()) {
        return Err(CommandError::ReplicatesReplica);
    }
    refuse_arbiter(cluster, id)?;
    refuse_arbiter(cluster, cluster.id())?;
    let me = cluster.nodes.me();
    let may_have_slots = !me.slots.is_empty() || !cluster.open.undecided.all().is_empty();
    if me.is_primary() && (may_have_slots || !context.keyspace.is_empty()) {
        return Err(CommandError::NotEmpty);
    }
    if !me.is_replica_of(id) {
        cluster.become_replica_of(id);
        cluster.broadcast_pong(|_| true);
    }
    ok()
}

/// A replica drops its keys, and becomes a primary without slots.
fn leave_shard(cluster: &mut Cluster) -> CommandResult {
    if cluster.nodes.me().is_replica() {
        cluster.leave_shard();
    }
    ok()
}

pub(super) fn replicas(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let id = node_named(cluster, argv[0]).ok_or_else(|| unknown_node(argv[0]))?;
    if cluster.nodes.get(id).is_some_and(|node| node.is_replica()) {
        return Err(CommandError::NotPrimary);
    }
    let reader = Reader::Client(context.way);
    let lines = cluster.nodes.replicas_of(id).map(|node| cluster.register().line(node, reader));
    Ok(Value::Array(lines.map(Value::bulk).collect()))
}

/// How a replica takes over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FailoverMode {
    /// With its primary's consent, and all its data.
    Plain,
    /// By an election, without asking the primary.
    Force,
    /// Without asking the other nodes.
    Takeover,
}

pub(super) fn failover(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let mode = match argv.first().map(|word| word.to_ascii_lowercase()).as_deref() {
        None => FailoverMode::Plain,
        Some(b"force") => FailoverMode::Force,
        // Valkey 9.1 passes its own takeover on to its replicas if it ends an import.
        Some(b"takeover") if context.by_primary => return ok(),
        Some(b"takeover") => FailoverMode::Takeover,
        Some(_) => return Err(CommandError::Syntax),
    };
    // A primary that is about to end sends this to all of its replicas.
    let by = match argv.get(1..).unwrap_or_default() {
        [] => "user",
        [word, id] if word.eq_ignore_ascii_case(b"replicaid") => {
            if NodeId::from_hex(id) != Ok(cluster.id()) {
                return ok();
            }
            if cluster.context.config().replica_no_failover {
                let text = "Ignoring shutdown failover request because \
                            cluster-replica-no-failover is set to yes";
                cluster.context.log(LogLevel::Notice, text.to_owned());
                return ok();
            }
            "primary"
        }
        _ => return Err(CommandError::Syntax),
    };
    if cluster.nodes.me().is_primary() {
        if mode == FailoverMode::Takeover && cluster.in_sync.is_unsure() {
            cluster.take_shard_over();
            cluster.note_takeover();
            return ok();
        }
        return Err(CommandError::FailoverOnPrimary);
    }
    let primary = cluster.nodes.me().primary().and_then(|id| cluster.nodes.get(id));
    let Some(primary) = primary.map(|node| (node.id, node.has_failed())) else {
        return Err(CommandError::UnknownPrimary);
    };
    let (id, failed) = primary;
    if mode == FailoverMode::Plain && (failed || cluster.link_to(id).is_none()) {
        return Err(CommandError::PrimaryDown);
    }
    let is_barred = cluster.in_sync.eligibility(cluster.id()) == Eligibility::OutOfSync;
    if mode == FailoverMode::Force && failed && is_barred {
        return Err(CommandError::OutOfSync);
    }
    let is_emptied = cluster.progress.is_incomplete() && cluster.progress.offset() == Offset(0);
    if mode == FailoverMode::Takeover && is_emptied {
        return Err(CommandError::Emptied);
    }
    begin_failover(cluster, mode, id, (by, context.client));
    ok()
}

/// Begins to replace the primary `id`. `by` and `client` say who has asked, for the log.
fn begin_failover(
    cluster: &mut Cluster,
    mode: FailoverMode,
    id: NodeId,
    (by, client): (&str, &str),
) {
    match mode {
        FailoverMode::Plain => {
            let text =
                format!("Manual failover user request accepted (user request from '{client}').");
            cluster.context.log(LogLevel::Notice, text);
            cluster.manual.begin(&mut cluster.context);
            cluster.send_to(id, Body::MfStart);
        }
        FailoverMode::Force => {
            let text =
                format!("Forced failover {by} request accepted ({by} request from '{client}').");
            cluster.context.log(LogLevel::Notice, text);
            let next = cluster.manual.begin_forced(&mut cluster.context);
            cluster.act_on_manual_failover(next);
        }
        FailoverMode::Takeover => {
            let text = format!("Taking over the primary (user request from '{client}').");
            cluster.context.log(LogLevel::Notice, text);
            cluster.take_shard_over();
            cluster.ownership().bump_epoch();
            cluster.replace_primary(None);
            cluster.note_takeover();
        }
    }
}
