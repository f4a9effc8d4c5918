//! A cluster of real processes, each in a network namespace of its own, with a firewall for each.
//! It needs root, `ip` and `iptables`.

use std::ffi::OsString;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tessera_admin::view::{SeenNode, parse_nodes};

use crate::common::{TESSERA, TEST_TIMEOUT, eventually, print_tail};
use tessera_testkit::{Reply, Wire, field_of};

pub(crate) const SHARDS: u8 = 3;
pub(crate) const PORT: u16 = 7000;

/// How long a node that may have failed gets for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The iptables match for a flag that all rules of a node share.
const TRIGGER: &str = "-m recent --name trigger --mask 0.0.0.0";

/// The words that run a subcommand of the program, or of the one that `TESSERA_PROGRAM` names.
pub(crate) fn tessera(subcommand: &str) -> Vec<OsString> {
    vec![std::env::var_os("TESSERA_PROGRAM").unwrap_or(TESSERA.into()), subcommand.into()]
}

/// Runs a program; its words are of one line.
fn run(line: &str) -> bool {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Sends a signal to a process of the test.
pub(crate) fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).expect("the process is ours");
}

/// The packets that a firewall blocks, as its node sees them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    In,
    Out,
    Both,
}

/// How a firewall blocks packets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Block {
    Drop,
    Reset,
    /// Drops them after the packet that [`Network::trigger_at`] waits for.
    DropOnceTriggered,
}

impl Block {
    /// The end of an iptables rule.
    fn action(self) -> String {
        match self {
            Block::Drop => "-j DROP".to_owned(),
            Block::Reset => "-j REJECT --reject-with tcp-reset".to_owned(),
            Block::DropOnceTriggered => format!("{TRIGGER} --rcheck -j DROP"),
        }
    }
}

/// The nodes, numbered from 1, on one bridge. The test stands on the bridge, too.
///
/// Nodes 1 to 3 begin as the primaries. Node `n + 3` is in the shard of node `n`.
pub(crate) struct Network {
    /// The beginning of the names of its namespaces and links.
    name: String,
    subnet: u8,
    count: u8,
    /// The words that start a node.
    server: Vec<OsString>,
    processes: Vec<Mutex<Child>>,
    dir: TempDir,
}

impl Network {
    /// Forms a cluster whose primaries have so many replicas, with more lines for each node's
    /// configuration.
    pub(crate) fn start(mut server: Vec<OsString>, replicas: u8, config: &[&str]) -> Network {
        let mut network = Network::without_nodes(SHARDS * (1 + replicas));
        let file = network.dir().join("node.conf");
        let own = "bind 0.0.0.0\nprotected-mode no\nsave \"\"\ncluster-enabled yes";
        let text = format!("port {PORT}\n{own}\n{}\n", config.join("\n"));
        std::fs::write(&file, text).expect("writable");
        server.push(file.into());
        network.server = server;
        for node in network.nodes() {
            network.processes.push(Mutex::new(network.spawn(node)));
        }
        network.form();
        network
    }

    /// Makes so many namespaces, in which the test starts its own processes.
    pub(crate) fn without_nodes(count: u8) -> Network {
        let dir = tempfile::tempdir().expect("a directory");
        // A bridge's name reserves its subnet against all tests that run at the same time.
        let pid = std::process::id();
        let mut subnets = (pid..pid + 32).map(|number| (number % 250) as u8);
        let subnet = subnets.find(|subnet| run(&format!("ip link add tf{subnet}b type bridge")));
        let network = subnet.map(|subnet| {
            static MADE: Mutex<u32> = Mutex::new(0);
            let mut made = MADE.lock().expect("nothing panics under it");
            *made += 1;
            let name = format!("tf{pid:x}x{made}");
            Network { name, subnet, count, server: Vec::new(), processes: Vec::new(), dir }
        });
        network.filter(Network::make).expect("network namespaces need root, ip and iptables")
    }

    fn make(&self) -> bool {
        let (name, subnet) = (&self.name, self.subnet);
        let bridge = [
            format!("ip addr add 10.231.{subnet}.254/24 dev tf{subnet}b"),
            format!("ip link set tf{subnet}b up"),
        ];
        let node = |node: u8| {
            let inside = format!("ip netns exec {name}n{node}");
            [
                format!("ip netns add {name}n{node}"),
                format!("ip link add {name}v{node} type veth peer name eth0 netns {name}n{node}"),
                format!("ip link set {name}v{node} master tf{subnet}b up"),
                format!("{inside} ip addr add 10.231.{subnet}.{node}/24 dev eth0"),
                format!("{inside} ip link set eth0 up"),
                format!("{inside} ip link set lo up"),
                format!("{inside} iptables -L INPUT -n"),
            ]
        };
        bridge.into_iter().chain(self.nodes().flat_map(node)).all(|line| run(&line))
    }

    /// A command that runs its arguments in a node's namespace.
    pub(crate) fn command_in(&self, node: u8) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &format!("{}n{node}", self.name)]);
        command
    }

    fn spawn(&self, node: u8) -> Child {
        let dir = self.dir().join(node.to_string());
        std::fs::create_dir_all(&dir).expect("writable");
        let log =
            || File::options().create(true).append(true).open(self.log(node)).expect("writable");
        let mut command = self.command_in(node);
        command.args(&self.server);
        command.current_dir(dir).stdin(Stdio::null()).stdout(log()).stderr(log());
        command.spawn().expect("it can be started")
    }

    fn form(&self) {
        for node in self.nodes() {
            eventually("the node has loaded its files", || self.ask(node, "PING"));
            assert_eq!(self.say(node, &format!("CLUSTER SET-CONFIG-EPOCH {node}")).text(), "OK");
        }
        for (node, slots) in [(1, "0 5460"), (2, "5461 10922"), (3, "10923 16383")] {
            assert_eq!(self.say(node, &format!("CLUSTER ADDSLOTSRANGE {slots}")).text(), "OK");
        }
        for node in self.others(1) {
            let meet = format!("CLUSTER MEET {} {PORT}", self.ip(node));
            let id = self.say(node, "CLUSTER MYID").text();
            // A handshake is dropped after the node timeout, which a busy machine can exceed.
            eventually("the nodes have met", || {
                let known = self.ask(1, "CLUSTER NODES")?.text();
                if known.contains(id.as_str()) {
                    return Ok(());
                }
                self.ask(1, &meet)?;
                Err(known)
            });
        }
        for node in SHARDS + 1..=self.count {
            let primary = self.say(self.shard_of(node)[0], "CLUSTER MYID").text();
            eventually("the node knows its primary", || {
                self.ask(node, &format!("CLUSTER REPLICATE {primary}"))
            });
        }
        self.await_well();
    }

    /// The directory with the nodes' files. It is kept if the test fails.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn log(&self, node: u8) -> PathBuf {
        self.dir().join(node.to_string()).join("log")
    }

    pub(crate) fn nodes(&self) -> RangeInclusive<u8> {
        1..=self.count
    }

    pub(crate) fn others(&self, node: u8) -> Vec<u8> {
        self.nodes().filter(|other| *other != node).collect()
    }

    /// The members of a node's shard, with the node itself.
    pub(crate) fn shard_of(&self, node: u8) -> Vec<u8> {
        self.nodes().filter(|other| other % SHARDS == node % SHARDS).collect()
    }

    pub(crate) fn ip(&self, node: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 231, self.subnet, node)
    }

    pub(crate) fn address(&self, node: u8) -> SocketAddr {
        (self.ip(node), PORT).into()
    }

    /// Asks a node that runs or is starting.
    #[track_caller]
    pub(crate) fn say(&self, node: u8, line: &str) -> Reply {
        let mut wire = eventually("the node answers", || {
            Wire::connect_to(self.address(node), TEST_TIMEOUT)
                .map_err(|why| format!("{node}: {why}"))
        });
        wire.say(line)
    }

    /// Asks a node that may fail or refuse.
    pub(crate) fn ask(&self, node: u8, line: &str) -> Result<Reply, String> {
        let words: Vec<&str> = line.split(' ').collect();
        let wire = Wire::connect_to(self.address(node), REPLY_TIMEOUT);
        match wire.and_then(|mut wire| wire.try_ask(&words)) {
            Ok(Reply::Error(why)) => Err(format!("node {node}, {line}: {why}")),
            reply => reply.map_err(|why| format!("node {node}, {line}: {why}")),
        }
    }

    /// Succeeds if the fields in a node's reply have these values.
    pub(crate) fn has(&self, node: u8, line: &str, fields: &[(&str, &str)]) -> Result<(), String> {
        let text = self.ask(node, line)?.text();
        let has_all = fields.iter().all(|(name, value)| field_of(&text, name) == *value);
        has_all.then_some(()).ok_or_else(|| format!("node {node} lacks {fields:?}:\n{text}"))
    }

    /// The cluster as a node sees it.
    pub(crate) fn seen_by(&self, node: u8) -> Result<Vec<SeenNode>, String> {
        let text = self.ask(node, "CLUSTER NODES")?.text();
        parse_nodes(&text).ok_or(text)
    }

    /// Waits until all nodes agree, suspect nobody, and follow their primaries. Gives the primaries
    /// of the shards of nodes 1 to 3.
    #[track_caller]
    pub(crate) fn await_well(&self) -> Vec<u8> {
        eventually("the cluster is well", || {
            let (mut primaries, mut views) = (Vec::new(), Vec::new());
            for node in self.nodes() {
                self.has(node, "CLUSTER INFO", &[("cluster_state", "ok")])?;
                let mut seen = self.seen_by(node)?;
                if seen.len() != usize::from(self.count)
                    || seen.iter().any(|one| one.failing || !one.linked)
                {
                    return Err(format!("node {node} misses another: {seen:#?}"));
                }
                match seen.iter().any(|one| one.myself && one.primary.is_none()) {
                    true => primaries.push(node),
                    false => self.has(node, "INFO replication", &[("master_link_status", "up")])?,
                }
                seen.sort_by(|one, other| one.id.cmp(&other.id));
                let roles = seen.into_iter().map(|one| (one.id, one.primary, one.ranges));
                views.push(roles.collect::<Vec<_>>());
            }
            views.dedup();
            primaries.sort_by_key(|node| (node - 1) % SHARDS);
            let is_settled = views.len() == 1 && primaries.len() == usize::from(SHARDS);
            is_settled.then_some(primaries).ok_or_else(|| format!("{views:?}"))
        })
    }

    /// The firewall of a node blocks its traffic with these nodes. Clients still reach it.
    pub(crate) fn block(&self, node: u8, peers: &[u8], direction: Direction, block: Block) {
        let chains: &[&str] = match direction {
            Direction::In => &["INPUT -s"],
            Direction::Out => &["OUTPUT -d"],
            Direction::Both => &["INPUT -s", "OUTPUT -d"],
        };
        let action = block.action();
        let peers: Vec<String> = peers.iter().map(|peer| self.ip(*peer).to_string()).collect();
        for chain in chains {
            self.iptables(node, &format!("-A {chain} {} -p tcp {action}", peers.join(",")));
        }
    }

    /// The firewall of a node blocks the connections that others have made to its bus port.
    pub(crate) fn block_bus_port(&self, node: u8, block: Block) {
        let port = PORT + 10_000;
        self.iptables(node, &format!("-A INPUT -p tcp --dport {port} {}", block.action()));
    }

    /// The firewall of a node drops all packets to its client port from these nodes.
    pub(crate) fn close_client_port(&self, node: u8, peers: &[u8]) {
        for peer in peers.iter().map(|peer| self.ip(*peer)) {
            self.iptables(node, &format!("-A INPUT -s {peer} -p tcp --dport {PORT} -j DROP"));
        }
    }

    /// Gives a node a second address, and returns it.
    pub(crate) fn add_address(&self, node: u8) -> Ipv4Addr {
        let ip = self.ip(node + 100);
        assert!(run(&format!("ip -n {}n{node} addr add {ip}/24 dev eth0", self.name)));
        ip
    }

    /// Triggers a node's earlier rules once it has sent or received a command with this word.
    pub(crate) fn trigger_at(&self, node: u8, word: &str) {
        let has_word = format!("-m string --algo bm --hex-string |0a|{word}|0d|");
        for chain in ["INPUT", "OUTPUT"] {
            self.iptables(node, &format!("-A {chain} {has_word} {TRIGGER} --set"));
        }
    }

    pub(crate) fn is_triggered(&self, node: u8) -> bool {
        run(&format!("ip netns exec {}n{node} grep -q . /proc/net/xt_recent/trigger", self.name))
    }

    /// The firewall of a node blocks nothing any more.
    pub(crate) fn lift(&self, node: u8) {
        self.iptables(node, "-F");
    }

    fn iptables(&self, node: u8, words: &str) {
        let line = format!("ip netns exec {}n{node} iptables -w {words}", self.name);
        assert!(run(&line), "{line}");
    }

    /// Plugs or unplugs the cable of a node, for clients too.
    pub(crate) fn set_link(&self, node: u8, is_up: bool) {
        assert!(run(&format!(
            "ip link set {}v{node} {}",
            self.name,
            if is_up { "up" } else { "down" }
        )));
    }

    pub(crate) fn process(&self, node: u8) -> MutexGuard<'_, Child> {
        let process = self.processes[usize::from(node) - 1].lock();
        process.unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Kills a node as `kill -9` does.
    pub(crate) fn kill(&self, node: u8) {
        let mut process = self.process(node);
        // Fails only if it has ended already.
        let _ = process.kill();
        let _ = process.wait();
    }

    /// Starts a killed node again, with the files that it left.
    pub(crate) fn restart(&self, node: u8) {
        *self.process(node) = self.spawn(node);
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.nodes().take(self.processes.len()).for_each(|node| self.kill(node));
        for node in self.nodes() {
            if std::thread::panicking() {
                print_tail(&self.log(node));
            }
            run(&format!("ip netns del {}n{node}", self.name));
        }
        run(&format!("ip link del tf{}b", self.subnet));
        if std::thread::panicking() {
            self.dir.disable_cleanup(true);
            println!("The nodes' logs and files are kept in {}", self.dir().display());
        }
    }
}
