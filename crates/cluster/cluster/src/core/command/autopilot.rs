//! AUTOPILOT STATUS, DRAIN and UNDRAIN.

use super::context::{CommandContext, CommandResult, node_named, ok, unknown_node};
use super::error::CommandError;
use crate::AutopilotStatus;
use crate::core::Cluster;
use tessera_resp::Value;
use tessera_slot::NodeId;

pub(super) fn autopilot(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    match (&argv[0].to_ascii_lowercase()[..], &argv[1..]) {
        (b"status", []) => Ok(status(cluster.autopilot_status())),
        (verb @ (b"drain" | b"undrain"), [name]) => {
            let id = node_named(cluster, name).ok_or_else(|| unknown_node(name))?;
            cluster.set_draining(id, verb == b"drain")?;
            ok()
        }
        _ => Err(CommandError::Syntax),
    }
}

fn status(status: AutopilotStatus) -> Value {
    let id = |id: Option<NodeId>| Value::bulk(id.map(|id| id.to_string()).unwrap_or_default());
    let ids = |ids: Vec<NodeId>| Value::Array(ids.into_iter().map(Some).map(id).collect());
    let fields = [
        ("state", Value::bulk(status.state.word())),
        ("text", Value::bulk(status.text)),
        ("cluster-id", id(status.cluster_id)),
        ("leader", id(status.leader)),
        ("shards", Value::Integer(status.shards as i64)),
        ("replicas", Value::Integer(status.replicas as i64)),
        ("spares", ids(status.spares)),
        ("draining", ids(status.draining)),
        ("drained", ids(status.drained)),
        ("steps", Value::Integer(status.steps as i64)),
        ("not-ready", Value::bulk(status.not_ready.unwrap_or_default())),
    ];
    Value::Map(fields.into_iter().map(|(name, value)| (Value::bulk(name), value)).collect())
}
