//! Three primaries with a replica each, and the steps of an operator who upgrades them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use tessera_admin::voting::Voting;

use crate::common::autopilot::status;
use crate::common::cluster::seen_by;
use crate::common::{TESSERA, eventually, free_ports, http};
use tessera_testkit::{Cluster, Server, Wire, field_of};

/// How the cluster replicates.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    /// No directive for files or replication, so the upgrade changes both.
    Default,
    Asynchronous,
    Durable,
    /// Durable writes, in a cluster that autopilot forms.
    Autopilot,
}

/// A node. Its proxy port and its metrics port follow its client port.
pub(crate) struct Node {
    pub(crate) server: Server,
}

fn run(program: &Path, port: u16, dir: PathBuf) -> Server {
    Server::run(program, vec!["server".to_owned(), "redis.conf".to_owned()], port, dir)
}

impl Node {
    fn start(program: &Path, root: &Path, mode: Mode, port: u16, seed: u16) -> Node {
        let dir = root.join(port.to_string());
        let mut config = format!(
            "port {port}\nproxy-port {}\nmetrics-port {}\nbind 127.0.0.1\ncluster-enabled yes\n\
             enable-debug-command yes\n",
            port + 1,
            port + 2
        );
        config += match mode {
            Mode::Default => "",
            Mode::Asynchronous => "appendonly yes\ntarget-sync-replicas 0\n",
            _ => "appendonly yes\ntarget-sync-replicas -1\nappendfsync always\n",
        };
        if mode == Mode::Autopilot {
            config += &format!(
                "cluster-autopilot yes\ncluster-bus-secret 0123456789abcdef\n\
                 cluster-seeds 127.0.0.1:{seed}\n"
            );
        }
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("redis.conf"), config).unwrap();
        Node { server: run(program, port, dir) }
    }

    pub(crate) fn restart(&mut self, program: &Path) {
        println!("restarting {} as {}", self.address(), program.display());
        self.server.signal(Signal::TERM);
        assert!(self.server.await_end().success());
        self.server = run(program, self.server.port, self.server.dir.clone());
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }

    pub(crate) fn proxy(&self) -> Wire {
        Wire::connect(self.server.port + 1).unwrap()
    }

    /// A numeric field of INFO.
    pub(crate) fn number(&self, field: &str) -> u64 {
        self.server.wire().info("everything", field).parse().expect(field)
    }

    /// Whether its process runs the program under test.
    pub(crate) fn is_upgraded(&self) -> bool {
        let program = fs::read_link(format!("/proc/{}/exe", self.server.pid())).unwrap();
        program == fs::canonicalize(TESSERA).unwrap()
    }

    /// Runs the program under test in the node's directory. It must succeed.
    #[track_caller]
    pub(crate) fn tool(&self, args: &[&str]) {
        let output = Command::new(TESSERA).args(args).current_dir(&self.server.dir).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{args:?}: {output:?}");
    }
}

/// The cluster.
pub(crate) struct Nodes {
    /// The current primaries, and then their replicas in the same order.
    pub(crate) all: [Node; 6],
    mode: Mode,
}

impl Nodes {
    pub(crate) fn start(program: &Path, root: &Path, mode: Mode) -> Nodes {
        let ports = [(); 6].map(|()| free_ports(3));
        let all = ports.map(|port| Node::start(program, root, mode, port, ports[0]));
        if mode == Mode::Autopilot {
            let mut nodes = Nodes { all, mode };
            nodes.await_shape(3);
            return nodes;
        }
        Cluster::shards(3).replicas_of(&[0, 1, 2]).form(&all.each_ref().map(|node| &node.server));
        let nodes = Nodes { all, mode };
        nodes.await_ready();
        nodes
    }

    /// Restarts a shard's replica with the program under test.
    pub(crate) fn upgrade_replica(&mut self, shard: usize) {
        assert!(!self.all[shard + 3].is_upgraded());
        self.restart_replica(shard, Path::new(TESSERA));
    }

    pub(crate) fn restart_replica(&mut self, shard: usize, program: &Path) {
        self.all[shard + 3].restart(program);
        self.await_ready();
    }

    pub(crate) fn fail_over(&mut self, shard: usize) {
        self.all.swap(shard, shard + 3);
        let successor = &self.all[shard];
        println!("failing over to {}", successor.address());
        successor.server.run_all(&["CLUSTER FAILOVER"]);
        successor.server.await_info("role", "master");
        self.await_ready();
    }

    /// Waits until autopilot is idle with so many fully replicated shards, and sorts the nodes.
    pub(crate) fn await_shape(&mut self, shards: usize) {
        eventually("the cluster has its shape", || {
            let mut in_sync = 0;
            for node in &self.all {
                let info = node.server.say("INFO replication cluster_info").text();
                let is = |field, value: &str| field_of(&info, field) == value;
                let is_settled = is("cluster_state", "ok")
                    && is("cluster_size", &shards.to_string())
                    && is("cluster_voters_settled", "1")
                    && is("cluster_autopilot", "idle");
                if !is_settled {
                    return Err(format!("{:?}: {info}", status(&node.server, "text")));
                }
                in_sync += usize::from(is("sync_state", "in-sync"));
            }
            if in_sync == shards { Ok(()) } else { Err(format!("{in_sync} replicas are in sync")) }
        });
        self.await_agreement();
        self.all.sort_by_cached_key(|node| {
            let role = node.server.wire().info("replication", "role");
            (role, node.server.say("CLUSTER MYSHARDID").text())
        });
    }

    fn await_ready(&self) {
        for replica in &self.all[3..] {
            replica.server.await_info("master_link_status", "up");
        }
        for node in &self.all {
            eventually("the node is ready", || match http::get(node.server.port + 2, "/readyz") {
                Ok((200, _)) => Ok(()),
                other => Err(format!("{}: {other:?}", node.address())),
            });
            if self.is_durable() {
                node.server.await_info("sync_replicas", "1");
                node.server.await_info("durable_writes", "yes");
            }
        }
        self.await_agreement();
    }

    /// Whether the cluster should have durable writes now.
    fn is_durable(&self) -> bool {
        match self.mode {
            Mode::Default => self.all.iter().all(Node::is_upgraded),
            mode => mode != Mode::Asynchronous,
        }
    }

    /// The voter rule that the cluster should have now, unless it was told another.
    pub(crate) fn usual_rule(&self) -> &'static str {
        if self.is_durable() { "named" } else { "primaries" }
    }

    /// Waits until all nodes report durable writes, or none in an asynchronous cluster.
    pub(crate) fn await_promise(&self) {
        let word = if self.is_durable() { "yes" } else { "no" };
        self.all.iter().for_each(|node| node.server.await_info("durable_writes", word));
    }

    /// Sets `cluster-voters` on all nodes, and waits until they have switched.
    pub(crate) fn switch_to(&self, rule: &str) {
        let first = &self.all[0];
        first.tool(&["cluster", "call", &first.address(), "CONFIG", "SET", "cluster-voters", rule]);
        self.await_rule(rule);
    }

    /// Waits until all nodes report this voter rule, and no change that is due.
    pub(crate) fn await_rule(&self, rule: &str) {
        for node in &self.all {
            eventually(rule, || {
                let voting = Voting::read(&node.server.say("CLUSTER INFO").text());
                let is_settled = voting.rule.word() == rule && !voting.is_changing;
                if is_settled { Ok(()) } else { Err(format!("{voting:?}")) }
            });
        }
    }

    /// Waits until all nodes see the same primaries, replicas and slots.
    pub(crate) fn await_agreement(&self) {
        eventually("the nodes agree", || {
            let mut views = Vec::new();
            for node in &self.all {
                views.push(tessera_admin::view::shards(&seen_by(node.server.port)?));
            }
            views.dedup();
            if views.len() == 1 { Ok(()) } else { Err(format!("{views:?}")) }
        });
    }

    pub(crate) fn await_equal_replicas(&self) {
        eventually("each replica has its primary's data", || {
            let digests = self.all.each_ref().map(|node| node.server.say("DEBUG DIGEST"));
            assert!(!digests[0].is_error(""), "{digests:?}");
            if digests[..3] == digests[3..] { Ok(()) } else { Err(format!("{digests:?}")) }
        });
    }
}
