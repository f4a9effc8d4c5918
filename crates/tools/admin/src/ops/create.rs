//! `create`: makes a cluster of new nodes.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::info_field;

use super::check::check;
use super::nodes::{LiveCluster, Node};
use super::plan::look;
use super::replicas::warn_of_unlinked;
use super::{Context, Error, Event, Finding, Obstacle, voters};
use crate::create::{self, NewNodes, Stage};
use crate::plan::{Layout, Overlap, PlanError, Step};
use crate::voting::will_be_named;

/// How often the nodes are asked whether they know each other.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// After how long the user hears what may be wrong.
const WARN_AFTER: Duration = Duration::from_secs(20);

/// The layout of a new cluster, which waits for the operator's consent.
pub struct Proposal {
    /// The empty nodes.
    pub cluster: LiveCluster,
    /// Their roles and slots.
    pub layout: Layout,
    /// The copies of a shard that share a host or a zone.
    pub overlap: Overlap,
    /// Whether there are too few voters for a failover.
    pub lacks_voters: bool,
}

impl Proposal {
    /// Connects to the nodes at these addresses, and spreads the shards over them.
    pub fn make(cx: &Context<'_>, addresses: &[String]) -> Result<Proposal, Error> {
        let mut cluster = LiveCluster { nodes: Vec::new(), missing: Vec::new() };
        for address in addresses {
            let (mut node, _) = look::connect(cx, address)?;
            expect_empty(&mut node)?;
            cluster.nodes.push(node);
        }
        let members = look::members(&mut cluster, &[])?;
        let layout = Layout::spread(&members, 0..members.len(), cx.options.replicas);
        if layout.primaries.is_empty() {
            return Err(Obstacle::Plan(PlanError::OnlyArbiters).into());
        }
        let lacks_voters = layout.primaries.len() < 3
            && (members.len() < 3 || !will_be_named(cluster.nodes.iter_mut().map(Node::link))?);
        let overlap = Overlap::of(&members, &layout.replicas);
        Ok(Proposal { cluster, layout, overlap, lacks_voters })
    }

    /// Creates the cluster and checks it.
    pub fn apply(self, cx: &Context<'_>) -> Result<(), Error> {
        let Proposal { mut cluster, layout, .. } = self;
        form(cx, &mut cluster, &layout.steps(), false)?;
        warn_of_unlinked(cx, &mut cluster, layout.replicas.iter().map(|&(at, _)| at).collect());
        voters::await_settled(cx, &mut cluster)?;
        let first = &cluster.nodes[0];
        let mut cluster = LiveCluster::load(cx, &(first.host.clone(), first.port))?;
        check(cx, &mut cluster, false, false).map(drop)
    }
}

/// Fails if a node has keys, knows others, or runs an unsupported release.
pub(super) fn expect_empty(node: &mut Node) -> Result<(), Error> {
    expect_supported(node)?;
    let keys = node.ask(&["DBSIZE"])?.integer();
    let info = node.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    if keys == Some(0) && info_field(&info, "cluster_known_nodes") == Some("1") {
        return Ok(());
    }
    Err(Obstacle::NotEmpty { place: node.place() }.into())
}

/// Creates the cluster. `is_quiet`: without redis-cli's texts.
pub(super) fn form(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    steps: &[Step],
    is_quiet: bool,
) -> Result<(), Error> {
    create::form(&mut Creation { cx, cluster, is_quiet, has_joined: false }, steps)
}

struct Creation<'a> {
    cx: &'a Context<'a>,
    cluster: &'a mut LiveCluster,
    is_quiet: bool,
    has_joined: bool,
}

impl NewNodes for Creation<'_> {
    type Error = Error;

    fn count(&self) -> usize {
        self.cluster.nodes.len()
    }

    fn id(&mut self, node: usize) -> Result<String, Error> {
        Ok(self.cluster.nodes[node].id.clone())
    }

    fn run(&mut self, node: usize, words: &[&str]) -> Result<(), Error> {
        self.cx.check_stop()?;
        self.cluster.nodes[node].ask(words).map(drop)
    }

    fn try_run(&mut self, node: usize, words: &[&str]) -> Result<(), Error> {
        self.cluster.nodes[node].try_ask(words).map(drop)
    }

    fn meet(&mut self, node: usize) -> Result<(), Error> {
        self.has_joined = true;
        self.cx.check_stop()?;
        introduce(self.cx, self.cluster, node)
    }

    fn await_join(&mut self) -> Result<(), Error> {
        if !self.is_quiet {
            return await_join(self.cx, self.cluster);
        }
        if self.has_joined {
            self.cx.step("Waiting until all nodes know each other");
            await_agreement(self.cx, self.cluster, &mut repeat_meet(self.cx))?;
        }
        Ok(())
    }

    fn begin(&mut self, stage: Stage) {
        match stage {
            _ if self.is_quiet => {}
            Stage::Epochs => {
                self.cx.step("Nodes configuration updated");
                self.cx.step("Assign a different config epoch to each node");
            }
            Stage::Meet => self.cx.step("Sending CLUSTER MEET messages to join the cluster"),
        }
    }
}

/// Has a new node meet the first one.
pub(super) fn introduce(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    new: usize,
) -> Result<(), Error> {
    expect_supported(&mut cluster.nodes[0])?;
    let words = meet(cx, &cluster.nodes[0])?;
    // A member with a password refuses a node that cannot prove it, unless it is told to meet it.
    if cx.connector.password.is_some()
        && guards_bus(&mut cluster.nodes[0])?
        && !guards_bus(&mut cluster.nodes[new])?
    {
        let invitation = meet(cx, &cluster.nodes[new])?;
        cluster.nodes[0].ask(&invitation)?;
    }
    cluster.nodes[new].ask(&words).map(drop)
}

/// Whether a node runs Tessera 0.5.0 or later, which asks for and gives proofs of the password.
pub(super) fn guards_bus(node: &mut Node) -> Result<bool, Error> {
    Ok(release_of(node)?.is_some_and(|release| release >= (0, 5)))
}

/// Fails if a node runs a release that current nodes refuse.
fn expect_supported(node: &mut Node) -> Result<(), Error> {
    match release_of(node)? {
        Some(release) if release < (0, 4) => Err(Obstacle::Outdated { place: node.place() }.into()),
        _ => Ok(()),
    }
}

/// The major and minor version of a Tessera node. `None` for Redis and Valkey, or without INFO.
fn release_of(node: &mut Node) -> Result<Option<(u32, u32)>, Error> {
    let info = node.try_ask(&["INFO", "server"])?.text().unwrap_or_default();
    let version = info_field(&info, "tessera_version").unwrap_or_default();
    let mut numbers = version.split('.').map_while(|number| number.parse().ok());
    Ok(numbers.next().zip(numbers.next()))
}

/// The command that makes others meet a node. It takes addresses only, no names.
pub(super) fn meet(cx: &Context<'_>, node: &Node) -> Result<Vec<String>, Error> {
    let prefers_ipv6 = cx.connector.options.prefers_ipv6;
    let address = tessera_client::resolve(&node.host, node.port, prefers_ipv6);
    let Ok(Some(address)) = address.map(|all| all.first().copied()) else {
        let host = &node.host;
        return Err(Error::UnknownHost { host: host.clone() });
    };
    let mut words: Vec<String> = ["CLUSTER", "MEET"].map(str::to_owned).into();
    words.extend([address.ip().to_string(), node.port.to_string()]);
    if node.bus_port != 0 && node.bus_port != node.port.wrapping_add(10_000) {
        words.push(node.bus_port.to_string());
    }
    Ok(words)
}

/// Sends MEET again to the nodes that know no other. A node gives up a handshake that takes long.
fn repeat_meet(cx: &Context<'_>) -> impl FnMut(&mut LiveCluster) -> Result<(), Error> {
    const MEET_EVERY: Duration = Duration::from_secs(5);
    let mut met_at = Instant::now();
    move |cluster| {
        if met_at.elapsed() < MEET_EVERY {
            return Ok(());
        }
        met_at = Instant::now();
        let meet = meet(cx, &cluster.nodes[0])?;
        let first = cluster.nodes[0].id.clone();
        cluster.ask_nodes(|node| {
            if node.id != first && node.view()?.len() == 1 {
                node.ask(&meet)?;
            }
            Ok(())
        })?;
        Ok(())
    }
}

/// Waits until new nodes are known to all.
pub(super) fn await_join(cx: &Context<'_>, cluster: &mut LiveCluster) -> Result<(), Error> {
    cx.detail("Waiting for the cluster to join\n");
    if !await_agreement(cx, cluster, &mut repeat_meet(cx))? {
        cx.detail("\n");
    }
    Ok(())
}

/// Waits until all nodes know each other, and agree about the slots. `retry` is called between
/// two looks. Gives whether it took so long that a line of dots was shown.
pub(super) fn await_agreement(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    retry: &mut dyn FnMut(&mut LiveCluster) -> Result<(), Error>,
) -> Result<bool, Error> {
    let mut has_dots = false;
    let mut start = Instant::now();
    let mut dots = Instant::now();
    while let Some((place, unknown)) = first_unknown(cluster)? {
        cx.check_stop()?;
        retry(cluster)?;
        if dots.elapsed() > Duration::from_secs(1) {
            cx.report(Event::Waiting);
            has_dots = true;
            dots = Instant::now();
        }
        if start.elapsed() > WARN_AFTER {
            cx.found(Finding::Unmet { place, unknown });
            start = Instant::now();
        }
        sleep(LOOK_EVERY);
    }
    if has_dots {
        cx.detail("\n");
    }
    Ok(has_dots)
}

/// A node, and another that it does not know yet; `None`: all know each other and agree.
fn first_unknown(cluster: &mut LiveCluster) -> Result<Option<(String, String)>, Error> {
    let all: Vec<(String, String)> =
        cluster.nodes.iter().map(|node| (node.id.clone(), node.place())).collect();
    let unknown = cluster.ask_nodes(|node| {
        let seen = node.view()?.into_iter().filter(|other| !other.handshake && other.linked);
        let known: BTreeSet<String> = seen.map(|other| other.id).collect();
        let unknown = all.iter().find(|(id, _)| !known.contains(id));
        Ok(unknown.map(|(_, place)| (node.place(), place.clone())))
    })?;
    if let Some(pair) = unknown.into_iter().flatten().next() {
        return Ok(Some(pair));
    }
    if super::check::agree(cluster)? {
        return Ok(None);
    }
    Ok(Some((all[0].1.clone(), "all others".to_owned())))
}
