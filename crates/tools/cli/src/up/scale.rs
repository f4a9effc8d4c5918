//! `up scale`: more or fewer primaries for a cluster that another `up` runs.
//!
//! The plan in the directory says which nodes there are, and the `up` that runs them follows it
//! ([`super::RunningCluster::adapt`]): it starts the new ones, which join, and ends those that are
//! too many. Here the plan is changed, and slots are moved while clients go on: to the new nodes
//! once they have joined, and away from the last ones before they leave.
//!
//! Each step looks at what is there. So the same command goes on where an interrupted one was.

use std::io::Write;

use tessera_admin::view::Shard;

use super::command::say;
use super::directory::Shared;
use super::form::Formation;
use super::login::Login;
use super::plan::Plan;
use super::process::Node;
use super::watch::show_shards;
use super::{Options, UpError, WAIT_TIMEOUT};
use crate::console::{self, Names};

/// Changes the number of primaries, each with as many replicas as the others have.
pub(super) fn run(
    masters: u16,
    options: &Options,
    yes: bool,
    out: &mut dyn Write,
) -> Result<(), UpError> {
    let shared = Shared::open(options)?;
    let before = shared.plan.clone();
    let wanted = Plan { masters, ..before.clone() };
    wanted.check_size()?;
    super::command::confirm(wanted.node_count().saturating_sub(before.node_count()), yes)?;
    let is_larger = masters >= before.masters;
    if is_larger {
        // Also if the number stays as it is: an interrupted call may have left something to do.
        shared.prepare(&wanted)?;
        let new: Vec<u16> = wanted.ports().skip(before.node_count().into()).collect();
        if !new.is_empty() {
            say(out, format_args!("New nodes: {}", listed(&new)));
        }
    }
    let present = if is_larger { &wanted } else { &before };
    let ports = present.ports();
    let mut nodes: Vec<Node> =
        ports.map(|port| Node::elsewhere(port, shared.node(port), options)).collect();
    let progress = &mut |line: &str| say(out, format_args!("{line}"));
    let mut formation = Formation::new(&mut nodes, WAIT_TIMEOUT, &|| false).reporting_to(progress);
    formation.await_ok(present)?;
    if wanted.autopilot {
        super::autopilot::scale(&shared, &wanted, &mut nodes, out)?;
        return show_result(&mut nodes, &wanted, out);
    }
    formation.await_end_of_moves()?;
    let shards = formation.await_agreement()?;
    let leaving = leaving(&shards, &wanted);
    for shard in shards.iter().filter(|shard| !leaving.contains(&shard.primary)) {
        if !wanted.has(shard.primary) {
            let heir = shard.replicas.iter().copied().find(|port| wanted.has(*port));
            formation.fail_over(heir.ok_or(UpError::NoHeir(shard.primary))?)?;
        }
    }
    formation.await_agreement()?;
    rebalance(&mut nodes, &leaving)?;
    if !is_larger {
        let shards = Formation::new(&mut nodes, WAIT_TIMEOUT, &|| false).await_agreement()?;
        if let Some(shard) = shards.iter().find(|shard| !wanted.has(shard.primary)) {
            let port = shard.primary;
            return Err(UpError::Slots(format!("Node {port} still has some.")));
        }
        let gone: Vec<u16> = present.ports().skip(wanted.node_count().into()).collect();
        say(out, format_args!("Nodes that leave: {}", listed(&gone)));
        shared.write(&wanted)?;
        let mut gone = nodes.split_off(wanted.node_count().into());
        Formation::new(&mut gone, WAIT_TIMEOUT, &|| false).await_silence()?;
    }
    show_result(&mut nodes, &wanted, out)
}

fn show_result(nodes: &mut [Node], wanted: &Plan, out: &mut dyn Write) -> Result<(), UpError> {
    super::memory::divide(nodes)?;
    let mut formation = Formation::new(nodes, WAIT_TIMEOUT, &|| false);
    formation.await_ok(wanted)?;
    let shards = formation.await_agreement()?;
    say(
        out,
        format_args!("\nThe cluster has {} shards:\n\n{}", shards.len(), show_shards(&shards)),
    );
    Ok(())
}

fn listed(ports: &[u16]) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

/// The primaries that are to give all their slots away: first those whose whole shard leaves, then
/// those that leave themselves, then those with the highest ports.
fn leaving(shards: &[Shard], wanted: &Plan) -> Vec<u16> {
    let mut order: Vec<(bool, bool, u16)> = shards
        .iter()
        .map(|shard| {
            let stays = wanted.has(shard.primary);
            let has_heir = stays || shard.replicas.iter().any(|port| wanted.has(*port));
            (has_heir, stays, u16::MAX - shard.primary)
        })
        .collect();
    order.sort_unstable();
    let too_many = shards.len().saturating_sub(wanted.masters.into());
    order.into_iter().take(too_many).map(|(.., port)| u16::MAX - port).collect()
}

/// How the client connects to the cluster of this node.
pub(super) fn connecting(node: &Node) -> console::options::Options {
    let names = Names { program: "tessera up", product: "Tessera" };
    let mut connecting = console::options::Options::new(names, false);
    connecting.port = node.port;
    let login = Login::of(&node.files);
    connecting.user = login.user;
    connecting.password = login.password;
    if let Some(certificates) = &node.files.certificates {
        connecting.tls = true;
        connecting.tls_files.ca_cert_file = certificates.authority.display().to_string();
    }
    connecting
}

/// Gives all primaries their shares of the slots, and those that leave none.
fn rebalance(nodes: &mut [Node], leaving: &[u16]) -> Result<(), UpError> {
    let mut without = Vec::new();
    for node in nodes.iter_mut().filter(|node| leaving.contains(&node.port)) {
        let id = node.ask(&["CLUSTER", "MYID"]);
        let id = id.map_err(|source| UpError::Node { port: node.port, source })?;
        without.extend(id.text());
    }
    let connecting = connecting(&nodes[0]);
    // A reason that was shown already is no text.
    console::rebalance(connecting, &without).map_err(|failure| UpError::Slots(failure.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_shards_leave_before_parts_of_others() {
        let shard = |primary: u16, replicas: &[u16]| Shard {
            ranges: vec![(primary, primary)],
            primary,
            replicas: replicas.to_vec(),
        };
        let plan = |masters, replicas| Plan {
            masters,
            replicas,
            port: 0,
            durable: false,
            autopilot: false,
        };
        // As 3 -> 4 has made it: the last shard is what is too much.
        let grown = [shard(0, &[3]), shard(1, &[4]), shard(2, &[5]), shard(6, &[7])];
        assert_eq!(leaving(&grown, &plan(3, 1)), [6]);
        assert!(leaving(&grown, &plan(4, 1)).is_empty());
        // Made with four: the last primary gives its slots away, and becomes a replica.
        let made = [shard(0, &[4]), shard(1, &[5]), shard(2, &[6]), shard(3, &[7])];
        assert_eq!(leaving(&made, &plan(3, 1)), [3]);
        // After failovers: 7 leaves as a primary, and 6 is replaced by its replica.
        let failed = [shard(0, &[4]), shard(1, &[5]), shard(6, &[2]), shard(7, &[3])];
        assert_eq!(leaving(&failed, &plan(3, 1)), [7]);
        let alone = [0, 1, 2, 3, 4].map(|port| shard(port, &[]));
        assert_eq!(leaving(&alone, &plan(3, 0)), [4, 3]);
    }
}
