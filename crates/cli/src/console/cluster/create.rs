//! `create`: makes a cluster of new nodes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::create::{self, NewNodes, Stage};
use tessera_admin::plan::{Layout, Overlap, PlanError, Step};
use tessera_admin::view::{parse_nodes, show_slots};
use tessera_admin::voting::will_be_named;
use tessera_client::{info_field, without_login};

use super::check::check;
use super::nodes::{Cluster, Node};
use super::plan::{ended_by, look};
use super::replicas::warn_of_unlinked;
use super::{Manager, Tone, read_place, voters};
use crate::console::options::text;
use crate::console::session::Failure;
use crate::console::stop::Stop;

/// How often the nodes are asked whether they know each other.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// After how long the user hears what may be wrong.
const WARN_AFTER: Duration = Duration::from_secs(20);

/// Shows the layout, asks for consent, creates the cluster and checks it.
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
    let members = look::members(&mut cluster, &[])?;
    let plan = Layout::spread(&members, 0..count, replicas);
    let primaries = plan.primaries.len();
    if primaries == 0 {
        return manager.fail(&format!("[ERR] {}.", PlanError::OnlyArbiters));
    }
    if primaries < 3 && (count < 3 || !will_be_named(cluster.nodes.iter_mut().map(Node::session))?)
    {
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
    show_plan(manager, &cluster, &plan, Overlap::of(&members, &plan.replicas));
    if !manager.confirm("Can I set the above configuration?", false)? {
        return Ok(());
    }
    form(manager, &mut cluster, &plan.steps(), None)?;
    warn_of_unlinked(manager, &mut cluster, plan.replicas.iter().map(|&(at, _)| at).collect());
    voters::await_settled(manager, &mut cluster, None)?;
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

fn show_plan(manager: &Manager, cluster: &Cluster, plan: &Layout, overlap: Overlap) {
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
    for &arbiter in &plan.arbiters {
        lines.push_str(&format!("Adding arbiter {}\n", place(arbiter)));
    }
    manager.print(lines);
    warn_of_overlap(manager, overlap);
    let mut lines = String::new();
    for (at, node) in cluster.nodes.iter().enumerate() {
        let (id, place) = (&node.id, node.place());
        let own = plan.primaries.iter().find(|(primary, _)| *primary == at);
        let replica_of = plan.replicas.iter().find(|(replica, _)| *replica == at);
        if let Some((_, slots)) = own {
            let (ranges, count, flags) = (show_slots(slots), slots.len(), node.flags());
            lines
                .push_str(&format!("M: {id} {place}\n   slots:{ranges} ({count} slots) {flags}\n"));
        } else if let Some((_, primary)) = replica_of {
            let primary = &cluster.nodes[*primary].id;
            lines.push_str(&format!("S: {id} {place}\n   replicates {primary}\n"));
        }
    }
    manager.print(lines);
}

fn warn_of_overlap(manager: &Manager, overlap: Overlap) {
    let primary = manager.names.primary();
    let what = match overlap {
        Overlap { primary_host: 1.., .. } => format!("are in the same host as their {primary}"),
        Overlap { primary_zone: 1.., .. } => format!("are in the same zone as their {primary}"),
        Overlap { replica_host: 1.., .. } => format!("of the same {primary} are in the same host"),
        Overlap { replica_zone: 1.., .. } => format!("of the same {primary} are in the same zone"),
        _ => return,
    };
    manager.say(Tone::Warning, &format!("[WARNING] Some {}s {what}", manager.names.replica()));
}

/// Creates the cluster. `apply` passes its `stop`; `create` has none, and prints redis-cli's texts.
pub(super) fn form(
    manager: &Manager,
    cluster: &mut Cluster,
    steps: &[Step],
    stop: Option<&Stop>,
) -> Result<(), Failure> {
    create::form(&mut Creation { manager, cluster, stop, has_joined: false }, steps)
}

struct Creation<'a> {
    manager: &'a Manager,
    cluster: &'a mut Cluster,
    stop: Option<&'a Stop>,
    has_joined: bool,
}

impl NewNodes for Creation<'_> {
    type Error = Failure;

    fn count(&self) -> usize {
        self.cluster.nodes.len()
    }

    fn id(&mut self, node: usize) -> Result<String, Failure> {
        Ok(self.cluster.nodes[node].id.clone())
    }

    fn run(&mut self, node: usize, words: &[&str]) -> Result<(), Failure> {
        self.stop.map_or(Ok(()), ended_by)?;
        self.cluster.nodes[node].ask(words).map(drop)
    }

    fn try_run(&mut self, node: usize, words: &[&str]) -> Result<(), Failure> {
        self.cluster.nodes[node].try_ask(words).map(drop)
    }

    fn meet(&mut self, node: usize) -> Result<(), Failure> {
        self.has_joined = true;
        let words = meet(self.manager, &self.cluster.nodes[0])?;
        self.run(node, &words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn await_join(&mut self) -> Result<(), Failure> {
        let Some(stop) = self.stop else { return await_join(self.manager, self.cluster) };
        if self.has_joined {
            self.manager.step("Waiting until all nodes know each other");
            await_agreement(self.manager, self.cluster, &mut |_| ended_by(stop))?;
        }
        Ok(())
    }

    fn begin(&mut self, stage: Stage) {
        match stage {
            _ if self.stop.is_some() => {}
            Stage::Epochs => {
                self.manager.step("Nodes configuration updated");
                self.manager.step("Assign a different config epoch to each node");
            }
            Stage::Meet => self.manager.step("Sending CLUSTER MEET messages to join the cluster"),
        }
    }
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
    if !await_agreement(manager, cluster, &mut |_| Ok(()))? {
        manager.print("\n");
    }
    Ok(())
}

/// Waits until all nodes know each other, and agree about the slots. `goes_on`: fails if the user
/// wants the end. Gives whether it took so long that a line of dots was shown.
pub(super) fn await_agreement(
    manager: &Manager,
    cluster: &mut Cluster,
    goes_on: &mut dyn FnMut(&mut Cluster) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let mut has_dots = false;
    let mut start = Instant::now();
    let mut dots = Instant::now();
    while let Some((place, unknown)) = first_unknown(cluster)? {
        goes_on(cluster)?;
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
                     between all nodes. If they have a cluster-bus-secret, all need the same. \
                     A node that was just removed is banned for cluster-blacklist-ttl (60 s by \
                     default)."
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
fn first_unknown(cluster: &mut Cluster) -> Result<Option<(String, String)>, Failure> {
    let all: Vec<(String, String)> =
        cluster.nodes.iter().map(|node| (node.id.clone(), node.place())).collect();
    for node in &mut cluster.nodes {
        let reply = node.ask(&["CLUSTER", "NODES"])?;
        let seen = parse_nodes(&reply.text().unwrap_or_default()).unwrap_or_default();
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
