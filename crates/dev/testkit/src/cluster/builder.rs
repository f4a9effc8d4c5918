//! The description of a cluster: its shape, and the program and arguments of each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::steps::{await_replica, begin_replication, equal_shares, join_with, meet};
use super::{Cluster, owned};
use crate::Server;

/// Describes a [`Cluster`]. Its nodes are numbered from 0: the primaries in the order of their
/// slots, then the replicas, then the spares.
#[must_use]
pub struct ClusterBuilder {
    /// The first and last slot of each shard.
    ranges: Vec<(u16, u16)>,
    /// The shard of each replica.
    replicas: Vec<usize>,
    spares: usize,
    args: Vec<String>,
    tessera_args: Vec<String>,
    node_args: BTreeMap<usize, Vec<String>>,
    peers: BTreeMap<usize, PathBuf>,
    has_proxy_ports: bool,
    awaits_in_sync: bool,
}

impl ClusterBuilder {
    pub(super) fn new(shards: usize) -> ClusterBuilder {
        ClusterBuilder {
            ranges: equal_shares(shards),
            replicas: Vec::new(),
            spares: 0,
            args: Vec::new(),
            tessera_args: Vec::new(),
            node_args: BTreeMap::new(),
            peers: BTreeMap::new(),
            has_proxy_ports: false,
            awaits_in_sync: false,
        }
    }

    /// Gives each shard this first and last slot instead of an equal share.
    pub fn slot_ranges(mut self, ranges: &[(u16, u16)]) -> Self {
        assert_eq!(ranges.len(), self.ranges.len(), "each shard has one range");
        self.ranges = ranges.to_vec();
        self
    }

    /// Adds a replica to each of these shards. A shard may be named more than once.
    pub fn replicas_of(mut self, shards: &[usize]) -> Self {
        self.replicas.extend(shards);
        self
    }

    /// Adds so many members without slots.
    pub fn spares(mut self, count: usize) -> Self {
        self.spares = count;
        self
    }

    /// Adds arguments for all nodes. `--cluster-enabled yes` may be omitted.
    pub fn args(mut self, args: &[&str]) -> Self {
        self.args.extend(owned(args));
        self
    }

    /// Adds arguments for all nodes but the peers.
    pub fn tessera_args(mut self, args: &[&str]) -> Self {
        self.tessera_args.extend(owned(args));
        self
    }

    /// Adds arguments for one node. They come last, so they override the others.
    pub fn node_args(mut self, node: usize, args: &[&str]) -> Self {
        self.node_args.entry(node).or_default().extend(owned(args));
        self
    }

    /// Runs a redis-server, valkey-server or the like as this node. `None` leaves it to Tessera.
    pub fn peer<'a>(mut self, node: usize, program: impl Into<Option<&'a Path>>) -> Self {
        self.peers.extend(program.into().map(|program| (node, program.to_owned())));
        self
    }

    /// Gives each Tessera node a proxy port.
    pub fn with_proxy_ports(mut self) -> Self {
        self.has_proxy_ports = true;
        self
    }

    /// Also waits until every replica is in its primary's in-sync set, for durable writes.
    pub fn until_in_sync(mut self) -> Self {
        self.awaits_in_sync = true;
        self
    }

    /// Starts the nodes and forms the cluster, as [`ClusterBuilder::form`] does.
    #[track_caller]
    pub fn start(self) -> Cluster {
        let mut cluster = self.without_nodes();
        for node in 0..self.node_count() {
            let own = self.node_args.get(&node).into_iter().flatten();
            let own: Vec<&str> = own.map(String::as_str).collect();
            cluster.start_node(self.peers.get(&node).map(PathBuf::as_path), &own);
        }
        self.form(&cluster.all());
        cluster
    }

    /// The directory and the arguments alone, for a test that must prepare each node.
    pub fn without_nodes(&self) -> Cluster {
        Cluster {
            nodes: Vec::new(),
            proxy_ports: Vec::new(),
            args: self.args.clone(),
            tessera_args: self.tessera_args.clone(),
            has_proxy_ports: self.has_proxy_ports,
            temp: tempfile::tempdir().expect("a directory"),
        }
    }

    /// Gives running servers this shape. Waits until all know each other and the owner of each
    /// slot, and until each replica has the data and is known to its primary.
    #[track_caller]
    pub fn form(&self, nodes: &[&Server]) {
        assert_eq!(nodes.len(), self.node_count(), "each node has a role");
        let (primaries, others) = nodes.split_at(self.ranges.len());
        join_with(primaries, &self.ranges);
        if !others.is_empty() {
            meet(primaries, others);
        }
        // All begin before any is awaited, so that the delays before their resyncs overlap.
        for (replica, &shard) in others.iter().zip(&self.replicas) {
            begin_replication(replica, primaries[shard]);
        }
        for (replica, &shard) in others.iter().zip(&self.replicas) {
            await_replica(replica, primaries[shard]);
            if self.awaits_in_sync {
                let count = self.replicas.iter().filter(|&&other| other == shard).count();
                primaries[shard].await_info("sync_replicas", &count.to_string());
            }
        }
    }

    fn node_count(&self) -> usize {
        self.ranges.len() + self.replicas.len() + self.spares
    }
}
