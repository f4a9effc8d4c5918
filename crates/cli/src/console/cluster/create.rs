//! `create`: makes a cluster of new nodes.
//!
//! Primaries and replicas are spread over the hosts, so that the loss of one takes no shard with it
//! as far as that is possible.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::{info_field, without_login};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::check::check;
use super::nodes::{Cluster, Node, show};
use super::{Manager, Tone, read_place};
use crate::console::options::text;
use crate::console::session::Failure;
use crate::up::view::parse_nodes;

/// The penalty for a replica on its primary's host. Replicas that share a host cost 1.
const SAME_HOST: usize = 10_000;

/// How often the nodes are asked whether they know each other.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// After how long the user hears what may be wrong.
const WARN_AFTER: Duration = Duration::from_secs(20);

/// The slots of each primary, and the primary of each replica. Nodes are given by index.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// The primaries with their slots.
    pub(super) primaries: Vec<(usize, SlotSet)>,
    /// The replicas with their primaries.
    pub(super) replicas: Vec<(usize, usize)>,
}

/// Makes the cluster.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut cluster = Cluster { nodes: Vec::new(), missing: Vec::new() };
    for word in words {
        let Some((host, port)) = read_place(word) else {
            let word = text(word);
            return Err(Failure::Said(format!("Invalid address format: {}", without_login(&word))));
        };
        let (mut node, _) = Node::connect(manager, &host, port)?;
        expect_empty(manager, &mut node)?;
        cluster.nodes.push(node);
    }
    let (count, replicas) = (cluster.nodes.len(), manager.options.replicas);
    let primaries = (count / (replicas + 1)).max(1);
    if primaries < 3 {
        let (word, other) = (manager.names.primaries(), manager.names.replica());
        manager.say(
            Tone::Step,
            &format!(
                "Requested to create a cluster with {primaries} {word} and {replicas} {other}s per \
                 {}.",
                manager.names.primary()
            ),
        );
        let question = format!(
            "{} cluster requires at least 3 {} nodes for automatic failover. Are you sure?",
            manager.names.product,
            manager.names.primary()
        );
        if !manager.confirm(&question, false)? {
            return Err(Failure::Silent);
        }
    }
    manager.step(&format!("Performing hash slots allocation on {count} node(s)..."));
    let hosts: Vec<&str> = cluster.nodes.iter().map(|node| node.host.as_str()).collect();
    let plan = plan(&hosts, primaries);
    show_plan(manager, &cluster, &plan);
    if !manager.confirm("Can I set the above configuration?", false)? {
        return Ok(());
    }
    carry_out(manager, &mut cluster, &plan)?;
    let first = &cluster.nodes[0];
    let mut cluster = Cluster::load(manager, &first.host, first.port)?;
    check(manager, &mut cluster, false, false)?;
    Ok(())
}

/// Fails if a node has keys, or knows others.
pub(super) fn expect_empty(manager: &Manager, node: &mut Node) -> Result<(), Failure> {
    let keys = node.ask(&["DBSIZE"])?.integer();
    let info = node.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    if keys == Some(0) && info_field(&info, "cluster_known_nodes") == Some("1") {
        return Ok(());
    }
    manager.fail(&format!(
        "[ERR] Node {} is not empty. Either the node already knows other nodes (check with CLUSTER \
         NODES) or contains some key in database 0.",
        node.place()
    ))
}

/// Deals the slots and the replicas, with so many primaries on these hosts.
pub(super) fn plan(hosts: &[&str], count: usize) -> Plan {
    // One node of each host after the other.
    let mut order: Vec<usize> = (0..hosts.len()).collect();
    order.sort_by_key(|&at| hosts[..at].iter().filter(|host| **host == hosts[at]).count());
    let (primaries, others) = order.split_at(count.min(order.len()));
    let share = SLOT_COUNT as f64 / count as f64;
    let edge = |number: usize| (share * number as f64).round() as usize;
    let slots = |number: usize| {
        Slot::all().skip(edge(number)).take(edge(number + 1) - edge(number)).collect()
    };
    let mut replicas: Vec<(usize, usize)> = others
        .iter()
        .enumerate()
        .map(|(number, &replica)| (replica, primaries[number % primaries.len()]))
        .collect();
    improve(hosts, &mut replicas);
    Plan {
        primaries: primaries.iter().enumerate().map(|(at, &node)| (node, slots(at))).collect(),
        replicas,
    }
}

/// How bad it is if a host fails; 0: no shard loses two nodes.
fn cost(hosts: &[&str], replicas: &[(usize, usize)]) -> usize {
    let mut cost = 0;
    for (at, &(replica, primary)) in replicas.iter().enumerate() {
        cost += SAME_HOST * usize::from(hosts[replica] == hosts[primary]);
        let before = replicas[..at].iter();
        let shares =
            |other: &&(usize, usize)| other.1 == primary && hosts[other.0] == hosts[replica];
        cost += before.filter(shares).count();
    }
    cost
}

/// Exchanges the primaries of two replicas as long as that helps.
fn improve(hosts: &[&str], replicas: &mut [(usize, usize)]) {
    let mut best = cost(hosts, replicas);
    let mut has_changed = true;
    while has_changed && best > 0 {
        has_changed = false;
        for first in 0..replicas.len() {
            for second in first + 1..replicas.len() {
                let before = (replicas[first].1, replicas[second].1);
                (replicas[first].1, replicas[second].1) = (before.1, before.0);
                let now = cost(hosts, replicas);
                if now < best {
                    (best, has_changed) = (now, true);
                } else {
                    (replicas[first].1, replicas[second].1) = before;
                }
            }
        }
    }
}

fn show_plan(manager: &Manager, cluster: &Cluster, plan: &Plan) {
    let mut word = manager.names.primary().to_owned();
    word[..1].make_ascii_uppercase();
    let place = |at: usize| cluster.nodes[at].place();
    let mut lines = String::new();
    for (number, (_, slots)) in plan.primaries.iter().enumerate() {
        for range in slots.ranges() {
            let (first, last) = (range.start, range.end);
            lines.push_str(&format!("{word}[{number}] -> Slots {first} - {last}\n"));
        }
    }
    for &(replica, primary) in &plan.replicas {
        lines.push_str(&format!("Adding replica {} to {}\n", place(replica), place(primary)));
    }
    manager.print(lines);
    let hosts: Vec<&str> = cluster.nodes.iter().map(|node| node.host.as_str()).collect();
    let (replica, primary) = (manager.names.replica(), manager.names.primary());
    match cost(&hosts, &plan.replicas) {
        0 => {}
        SAME_HOST.. => manager.say(
            Tone::Warning,
            &format!("[WARNING] Some {replica}s are in the same host as their {primary}"),
        ),
        _ => manager.say(
            Tone::Warning,
            &format!("[WARNING] Some {replica}s of the same {primary} are in the same host"),
        ),
    }
    let mut lines = String::new();
    for (at, node) in cluster.nodes.iter().enumerate() {
        let (id, place) = (&node.id, node.place());
        let own = plan.primaries.iter().find(|(primary, _)| *primary == at);
        let follows = plan.replicas.iter().find(|(replica, _)| *replica == at);
        if let Some((_, slots)) = own {
            let (ranges, count, flags) = (show(slots), slots.len(), node.flags());
            lines
                .push_str(&format!("M: {id} {place}\n   slots:{ranges} ({count} slots) {flags}\n"));
        } else if let Some((_, primary)) = follows {
            let primary = &cluster.nodes[*primary].id;
            lines.push_str(&format!("S: {id} {place}\n   replicates {primary}\n"));
        }
    }
    manager.print(lines);
}

fn carry_out(manager: &Manager, cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    for (at, slots) in &plan.primaries {
        serve(&mut cluster.nodes[*at], slots)?;
    }
    manager.step("Nodes configuration updated");
    manager.step("Assign a different config epoch to each node");
    for (at, node) in cluster.nodes.iter_mut().enumerate() {
        set_epoch(node, at + 1)?;
    }
    manager.step("Sending CLUSTER MEET messages to join the cluster");
    let meet = meet(manager, &cluster.nodes[0])?;
    for node in &mut cluster.nodes[1..] {
        node.ask(&meet)?;
    }
    await_join(manager, cluster)?;
    for &(replica, primary) in &plan.replicas {
        let id = cluster.nodes[primary].id.clone();
        cluster.nodes[replica].follow(&id)?;
    }
    Ok(())
}

/// Gives a node slots that nobody has.
pub(super) fn serve(node: &mut Node, slots: &SlotSet) -> Result<(), Failure> {
    let mut words = vec!["CLUSTER".to_owned(), "ADDSLOTS".to_owned()];
    words.extend(slots.iter().map(|slot| slot.to_string()));
    node.ask(&words).map(|_| ())
}

/// Gives a new node an epoch of its own, unless it has one.
pub(super) fn set_epoch(node: &mut Node, epoch: usize) -> Result<(), Failure> {
    node.try_ask(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()]).map(|_| ())
}

/// The command that makes others meet a node. It takes addresses only, no names.
pub(super) fn meet(manager: &Manager, node: &Node) -> Result<Vec<String>, Failure> {
    let prefers_ipv6 = manager.connecting.family == Some(6);
    let address = tessera_client::resolve(&node.host, node.port, prefers_ipv6);
    let Ok(Some(address)) = address.map(|all| all.first().copied()) else {
        let host = &node.host;
        return Err(Failure::Said(format!("Invalid IP address or hostname specified: {host}")));
    };
    let mut words: Vec<String> = ["CLUSTER", "MEET"].map(str::to_owned).into();
    words.extend([address.ip().to_string(), node.port.to_string()]);
    if node.bus_port != 0 && node.bus_port != node.port.wrapping_add(10_000) {
        words.push(node.bus_port.to_string());
    }
    Ok(words)
}

/// Waits until new nodes are known to all.
pub(super) fn await_join(manager: &Manager, cluster: &mut Cluster) -> Result<(), Failure> {
    manager.print("Waiting for the cluster to join\n");
    if !await_agreement(manager, cluster, &mut || Ok(()))? {
        manager.print("\n");
    }
    Ok(())
}

/// Waits until all nodes know each other, and agree about the slots. `goes_on`: fails if the user
/// wants the end. Gives whether it took so long that a line of dots was shown.
pub(super) fn await_agreement(
    manager: &Manager,
    cluster: &mut Cluster,
    goes_on: &mut dyn FnMut() -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let mut has_dots = false;
    let mut start = Instant::now();
    let mut dots = Instant::now();
    while let Some((place, unknown)) = strangers(cluster)? {
        goes_on()?;
        if dots.elapsed() > Duration::from_secs(1) {
            manager.print(".");
            has_dots = true;
            dots = Instant::now();
        }
        if start.elapsed() > WARN_AFTER {
            manager.say(
                Tone::Bad,
                &format!(
                    "\nWarning: {place} does not reach {unknown} yet. Nodes talk to each other by \
                     ports of their own, usually 10000 above those for clients. These must be open \
                     between all nodes. If they have a cluster-bus-secret, all need the same."
                ),
            );
            start = Instant::now();
        }
        sleep(LOOK_EVERY);
    }
    if has_dots {
        manager.print("\n");
    }
    Ok(has_dots)
}

/// A node, and another that it does not know yet; `None`: all know each other and agree.
fn strangers(cluster: &mut Cluster) -> Result<Option<(String, String)>, Failure> {
    let all: Vec<(String, String)> =
        cluster.nodes.iter().map(|node| (node.id.clone(), node.place())).collect();
    for node in &mut cluster.nodes {
        let answer = node.ask(&["CLUSTER", "NODES"])?;
        let seen = parse_nodes(&answer.text().unwrap_or_default()).unwrap_or_default();
        let knows = |id: &String| {
            seen.iter().any(|other| other.id == *id && !other.handshake && other.linked)
        };
        if let Some((_, place)) = all.iter().find(|(id, _)| !knows(id)) {
            return Ok(Some((node.place(), place.clone())));
        }
    }
    if super::check::agree(cluster)? {
        return Ok(None);
    }
    Ok(Some((all[0].1.clone(), "all others".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_dealt_as_scripts_expect() {
        let plan = plan(&["a"; 6], 3);
        let slots: Vec<String> = plan.primaries.iter().map(|(_, slots)| show(slots)).collect();
        assert_eq!(slots, ["[0-5460]", "[5461-10922]", "[10923-16383]"]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn no_host_takes_a_shard_with_it() {
        for (hosts, count) in [
            (vec!["a", "a", "b", "b", "c", "c"], 3),
            (vec!["a", "b", "c", "a", "b", "c", "a", "b", "c"], 3),
            (vec!["a", "a", "a", "b", "b", "b"], 3),
        ] {
            let plan = plan(&hosts, count);
            assert!(cost(&hosts, &plan.replicas) < SAME_HOST, "{hosts:?}: {plan:?}");
            assert_eq!(plan.primaries.len() + plan.replicas.len(), hosts.len());
        }
    }
}
