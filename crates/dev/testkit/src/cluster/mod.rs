//! Clusters of real processes on 127.0.0.1, formed with CLUSTER commands.
//!
//! ```text
//! let cluster = Cluster::shards(2).replicas_of(&[1]).args(&["--appendonly", "yes"]).start();
//! let [source, target, replica] = cluster.each();
//! ```
//!
//! Each node is a [`Server`], which has its address, id and connections, and can be killed and
//! restarted. Deliberately not here: clusters that `tessera up`, a tool or autopilot forms.

mod builder;
mod steps;

use std::path::Path;

use tempfile::TempDir;

pub use builder::ClusterBuilder;
pub use steps::{await_well, join, meet, replicate};

use crate::{Server, Wire, free_ports};

/// The nodes of a cluster. They are killed when the test ends, however it ends.
pub struct Cluster {
    /// The nodes, in the order in which they were started.
    pub nodes: Vec<Server>,
    /// The proxy ports of the nodes that have one, in the same order.
    pub proxy_ports: Vec<u16>,
    args: Vec<String>,
    tessera_args: Vec<String>,
    has_proxy_ports: bool,
    /// This field is dropped last, because the nodes print their logs when a test fails.
    temp: TempDir,
}

impl Cluster {
    /// Begins to describe a cluster of so many shards, which get equal shares of the slots.
    pub fn shards(count: usize) -> ClusterBuilder {
        ClusterBuilder::new(count)
    }

    /// The directory that contains those of the nodes. A test may put its own files there.
    pub fn root(&self) -> &Path {
        self.temp.path()
    }

    /// All nodes.
    pub fn all(&self) -> Vec<&Server> {
        self.nodes.iter().collect()
    }

    /// All nodes, for a pattern that names them.
    #[track_caller]
    pub fn each<const N: usize>(&self) -> &[Server; N] {
        self.nodes.as_array().expect("the pattern names every node")
    }

    /// The directory and the nodes, for a test that kills or restarts them by name.
    #[track_caller]
    pub fn into_parts<const N: usize>(self) -> (TempDir, [Server; N]) {
        let Ok(nodes) = self.nodes.try_into() else { panic!("the pattern must name every node") };
        (self.temp, nodes)
    }

    /// A new client of a node's proxy port.
    #[track_caller]
    pub fn client(&self, node: usize) -> Wire {
        Wire::connect(self.proxy_ports[node]).expect("the proxy port is open")
    }

    /// Adds arguments for the Tessera nodes that are started from now on.
    pub fn extend_args(&mut self, args: &[&str]) {
        self.tessera_args.extend(owned(args));
    }

    /// Starts another Tessera node with more arguments. It is not a member yet.
    #[track_caller]
    pub fn spawn(&mut self, more: &[&str]) {
        self.start_node(None, more);
    }

    /// Adds a member without slots.
    #[track_caller]
    pub fn add(&mut self) {
        self.spawn(&[]);
        self.meet_last();
    }

    /// Makes the last node a member, and waits until all know each other.
    #[track_caller]
    pub fn meet_last(&self) {
        let all = self.all();
        let (members, new) = all.split_at(all.len() - 1);
        meet(members, new);
    }

    /// Makes the last node a replica of this one, and waits until it has the data.
    #[track_caller]
    pub fn replicate(&self, primary: usize) {
        replicate(self.nodes.last().expect("there are nodes"), &self.nodes[primary]);
    }

    #[track_caller]
    fn start_node(&mut self, peer: Option<&Path>, more: &[&str]) {
        let mut args = self.args.clone();
        if peer.is_none() {
            args.extend_from_slice(&self.tessera_args);
            if self.has_proxy_ports {
                let port = free_ports(1);
                args.extend(["--proxy-port".to_owned(), port.to_string()]);
                self.proxy_ports.push(port);
            }
        }
        let mut args: Vec<&str> = args.iter().map(String::as_str).collect();
        args.extend(more);
        if !args.contains(&"--cluster-enabled") {
            args.extend(["--cluster-enabled", "yes"]);
        }
        self.nodes.push(match peer {
            Some(program) => Server::peer(program, self.root(), &args),
            None => Server::tessera(self.root(), &args),
        });
    }
}

fn owned(args: &[&str]) -> Vec<String> {
    args.iter().map(|&arg| arg.to_owned()).collect()
}
