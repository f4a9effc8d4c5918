//! `up --autopilot`: `up` only starts and stops the nodes, and they do the rest.

use std::cell::RefCell;
use std::io::{self, Write};

use tessera_admin::ops::maintain::{self, Maintenance};
use tessera_admin::ops::{self, Context, Event, Operator, Question};
use tessera_admin::view;
use tessera_client::{ClientError, Reply};

use super::command::say;
use super::directory::{Directory, Shared, set_directive};
use super::form::Formation;
use super::plan::Plan;
use super::process::Node;
use super::{UpError, WAIT_TIMEOUT, ports, scale};
use crate::console::cluster::connector;

/// How many nodes are seeds. `up scale` never removes the first three.
const SEEDS: usize = 3;

/// Gives all nodes of a new cluster the same lines. Their bus ports must be chosen by now.
pub(super) fn configure(directory: &Directory, plan: &Plan) -> Result<(), UpError> {
    let seed = |port| format!("127.0.0.1:{port}@{}", ports::bus_port(port, &directory.node(port)));
    let lines = [
        ("cluster-autopilot", "yes".to_owned()),
        ("cluster-balance", "yes".to_owned()),
        ("cluster-seeds", plan.ports().take(SEEDS).map(seed).collect::<Vec<_>>().join(" ")),
        ("cluster-shards", plan.masters.to_string()),
        ("cluster-replicas", plan.replicas.to_string()),
    ];
    for port in plan.ports() {
        for (name, value) in &lines {
            set_directive(&directory.node(port).config, name, Some(value))?;
        }
    }
    Ok(())
}

/// A field of a node's CLUSTER AUTOPILOT STATUS.
fn status(node: &mut Node, field: &str) -> Result<String, ClientError> {
    let reply = node.ask(&["CLUSTER", "AUTOPILOT", "STATUS"])?;
    Ok(reply.field(field).and_then(Reply::text).unwrap_or_default())
}

/// The explanation of the first node that replies.
pub(super) fn explanation(nodes: &mut [Node]) -> Option<String> {
    nodes.iter_mut().find_map(|node| status(node, "text").ok())
}

/// Waits until all nodes see the shards and replicas of the plan, and autopilot takes no step.
pub(super) fn await_shape(formation: &mut Formation<'_>, plan: &Plan) -> Result<(), UpError> {
    formation.until("autopilot has shaped the cluster", |node| {
        let shards = view::shards(&node.cluster_nodes()?);
        let is_shaped = shards.len() == usize::from(plan.masters)
            && shards.iter().all(|shard| shard.replicas.len() >= usize::from(plan.replicas))
            && status(node, "state")? != "working";
        if is_shaped { Ok(None) } else { status(node, "text").map(Some) }
    })
}

/// Sets the wanted shape, and drains and stops the nodes that the plan has no room for.
pub(super) fn scale(
    shared: &Shared,
    wanted: &Plan,
    nodes: &mut Vec<Node>,
    out: &mut dyn Write,
) -> Result<(), UpError> {
    let Plan { masters, replicas, .. } = *wanted;
    let line = format!("CONFIG SHARED SET cluster-shards {masters} cluster-replicas {replicas}");
    Formation::new(nodes, WAIT_TIMEOUT, &|| false)
        .command(0, &line.split(' ').collect::<Vec<_>>())?;
    let failed = |error: &dyn std::fmt::Display| UpError::Slots(error.to_string());
    let connector = connector(&scale::connecting(&nodes[0])).map_err(|error| failed(&error))?;
    let options = ops::Options::default();
    let transcript = Transcript(RefCell::new(out));
    let context = Context::new(connector, &options, &transcript);
    let mut leaving = nodes.split_off(wanted.node_count().into());
    let outcome = reshape(&context, wanted, &leaving);
    outcome.map_err(|error| failed(&error))?;
    if !leaving.is_empty() {
        shared.write(wanted)?;
    }
    Formation::new(&mut leaving, WAIT_TIMEOUT, &|| false).await_silence()
}

fn reshape(context: &Context<'_>, wanted: &Plan, leaving: &[Node]) -> Result<(), maintain::Error> {
    let cluster = &mut Maintenance::open(context, &("127.0.0.1".to_owned(), wanted.port))?;
    // An interrupted shrink may have left requests behind.
    for port in wanted.ports() {
        maintain::set_draining(cluster, &format!("127.0.0.1:{port}"), false)?;
    }
    let mut members = Vec::new();
    for node in leaving {
        members.extend(maintain::set_draining(cluster, &format!("127.0.0.1:{}", node.port), true)?);
    }
    members.iter().try_for_each(|member| maintain::await_drained(cluster, member))?;
    cluster.await_shards(wanted.masters.into())
}

/// Prints the events of an operation.
struct Transcript<'a>(RefCell<&'a mut dyn Write>);

impl Operator for Transcript<'_> {
    fn report(&self, event: Event<'_>) {
        say(*self.0.borrow_mut(), format_args!("{event}"));
    }

    fn confirm(&self, _: Question) -> io::Result<bool> {
        Ok(false)
    }

    fn is_stop_wanted(&self) -> bool {
        false
    }
}
