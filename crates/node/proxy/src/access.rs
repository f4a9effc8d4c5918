//! Commands that grant or revoke access: ACL SETUSER, DELUSER and LOAD, a new `requirepass`, and
//! CLIENT KILL for a user.
//!
//! Every node accepts logins, whether or not it has slots. So such a command succeeds only if all
//! have run it. Otherwise it keeps its effect on the others, and the error names the missing nodes.

use crate::everywhere::{self, SOON, ask, check_rights, links_to, live_nodes};
use crate::link::Arrived;
use crate::reply;
use crate::task::{Failure, Task, name};
use tessera_cluster::RoutingView;
use tessera_engine::Route;
use tessera_peer::wire::Call;
use tessera_slot::NodeId;

/// The most nodes that an error names.
const MOST_NAMED: usize = 5;

pub(crate) async fn change(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let call = &with_node_login(task, call);
    let (reply, changed) = everywhere::change(task, call, Route::Nodes).await?;
    let (Ok(view), false) = (task.view(), reply::is_error(&reply)) else { return Ok(reply) };
    if let Some(missed) = missed(&view, &changed) {
        return Ok(reply::error(&format!(
            "ERR This change of access has taken effect on the other nodes, but not on {missed}. \
             Repeat it when all nodes are up, or use shared settings"
        )));
    }
    if name(call) != "load" {
        return Ok(reply);
    }
    // Each node has read its own file. Redis and Valkey describe the same rules in other words.
    let question: &[u8] = if view.nodes.iter().any(|it| it.is_stock) { b"USERS" } else { b"LIST" };
    let users = ask(task, &changed, &[b"ACL", question]).await;
    let differs = |node: &&NodeId| {
        let users_of = |node| users.iter().find(|(of, _)| *of == node).map(|(_, users)| users);
        users_of(**node) != users_of(changed[0])
    };
    let different: Vec<NodeId> = changed.iter().filter(differs).copied().collect();
    if different.is_empty() {
        return Ok(reply);
    }
    Ok(reply::error(&format!(
        "ERR Every node has loaded its own ACL file, and other users than here are now in effect \
         on {}. Give all nodes the same file, and repeat ACL LOAD",
        list(&different)
    )))
}

/// Disconnects a user's clients on all nodes, and replies with their number.
pub(crate) async fn kill_clients(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let view = task.view().map_err(|_| Failure::refused("CLUSTERDOWN The cluster is down"))?;
    let (me, soon) = (view.myself().id, || task.now().plus(SOON));
    let links = links_to(task, &live_nodes(task), task.plain_lane(0, false), soon()).await;
    let links = links.into_iter().filter_map(|(node, link)| Some((node, link.ok()?, false)));
    let (own, others): (Vec<_>, Vec<_>) =
        check_rights(task, call, links.collect()).await?.into_iter().partition(|it| it.0 == me);
    let (args, id) = (call.args(), task.caller.client.to_string());
    let skipme = (3..args.len()).rfind(|&at| args.is(at - 1, "skipme"));
    let mut own_words = args.to_vec();
    if !skipme.is_some_and(|at| args.is(at, "no")) {
        own_words.extend([b"NOT-ID", id.as_bytes()]);
    }
    let (mut count, mut done) = (0, Vec::new());
    // This node comes last, since the command may end its own client.
    for (links, words) in [(others, args.to_vec()), (own, own_words)] {
        let tickets: Vec<_> = links.iter().map(|it| (it.0, task.command(it.1, &words))).collect();
        let deadline = soon();
        for (node, ticket) in tickets {
            let Some(Arrived::Reply(reply)) = task.arrival(ticket, Some(deadline)).await else {
                continue;
            };
            if node == me && reply::is_error(&reply) {
                return Ok(reply);
            }
            if !reply::is_error(&reply) || reply.starts_with(b"-ERR No such user") {
                count += reply::number(&reply).unwrap_or(0);
                done.push(node);
            }
        }
    }
    Ok(match missed(&view, &done) {
        Some(missed) => reply::error(&format!(
            "ERR The user's clients were disconnected on the other nodes, but not on {missed}. \
             Repeat this command when all nodes are up"
        )),
        None => reply::integer(count),
    })
}

/// Names the nodes that are not among `reached`, if there are any.
fn missed(view: &RoutingView, reached: &[NodeId]) -> Option<String> {
    let all = view.nodes.iter().map(|node| node.id);
    let missed: Vec<NodeId> = all.filter(|node| !reached.contains(node)).collect();
    (!missed.is_empty()).then(|| list(&missed))
}

/// A change of `requirepass` also changes `primaryauth` if the nodes log in with that password.
fn with_node_login(task: &Task, call: &Call) -> Call {
    let args = call.args();
    let value_of = |directive: &str| {
        (3..args.len()).step_by(2).rfind(|&at| args.is(at - 1, directive)).map(|at| args.at(at))
    };
    let names_login = ["masteruser", "primaryuser", "masterauth", "primaryauth"];
    let is_default_user = matches!(&*task.hub().config.replication.masteruser, "" | "default");
    match value_of("requirepass") {
        Some(password)
            if name(call) == "set"
                && is_default_user
                && names_login.into_iter().all(|it| value_of(it).is_none()) =>
        {
            Call::new(call.db, call.origin, args.from(0).chain([&b"masterauth"[..], password]))
        }
        _ => call.clone(),
    }
}

fn list(nodes: &[NodeId]) -> String {
    let named: Vec<String> = nodes.iter().take(MOST_NAMED).map(NodeId::to_string).collect();
    match nodes.len() {
        1 => format!("node {}", named[0]),
        count if count <= MOST_NAMED => format!("the nodes {}", named.join(", ")),
        count => format!("the nodes {} and {} more", named.join(", "), count - MOST_NAMED),
    }
}
