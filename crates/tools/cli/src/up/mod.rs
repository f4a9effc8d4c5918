//! `tessera up`: a whole cluster on this machine, on one command.
//!
//! [`check`] looks at everything that can be wrong before anything is started ([`plan`],
//! [`directory`]); [`Checked::start`] starts each node as a process of its own ([`process`]), forms
//! the cluster by the protocol ([`form`]) or, on a second run, waits until the one in the directory
//! has found itself again. The result is a [`RunningCluster`]: tests kill and restart its nodes,
//! the command watches it ([`watch`]) until Ctrl-C.
//!
//! With `--listen`, `relay` gives the cluster one address that outlasts any node.
//!
//! With `--sentinel` there is no cluster: `sentinel` runs one primary with replicas and Sentinels.
//!
//! Deliberately not here: any knowledge of the server's insides. The nodes may be any program that
//! takes a redis.conf and speaks the protocol.

mod act;
mod autopilot;
pub mod certificates;
pub mod command;
mod dashboard;
pub mod directory;
mod durable;
pub mod form;
mod live;
mod login;
mod memory;
mod orphans;
mod persistence;
pub mod plan;
mod ports;
pub mod process;
mod proxy;
mod relay;
mod scale;
mod sentinel;
mod taken;
pub mod watch;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tessera_admin::view::{self, Shard};
use tessera_client::ClientError;

use directory::{Directory, Found};
use plan::Plan;
use process::{End, Node};

/// How long nodes may take to come up, form, or find each other again.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a node may take to end by itself before it is killed. Above `shutdown-timeout`'s 10 s,
/// for which a primary may wait for its replicas.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The server's executable: a path, or a name that is looked up as a shell does.
    pub program: PathBuf,
    /// Arguments before the path of the configuration file, such as `server`.
    pub program_args: Vec<String>,
    /// The nodes keep their data on disk, if their configuration files want that.
    pub persistence: bool,
    /// Primaries; `None`: what the directory says, or 3.
    pub masters: Option<u16>,
    /// Replicas of each primary; `None`: what the directory says, or 1.
    pub replicas: Option<u16>,
    /// First port; the nodes take it and those that follow. `None`: what the directory says, or
    /// 7000.
    pub port: Option<u16>,
    /// The directory of the nodes' files.
    pub dir: PathBuf,
    /// Remove what an earlier run left in `dir` first.
    pub reset: bool,
    /// The program is Tessera. Each node gets a metrics port and a proxy port, and the nodes of a
    /// new cluster get a bus secret, shared settings and 16 databases.
    pub metrics: bool,
    /// A new cluster speaks TLS with everybody.
    pub tls: bool,
    /// Whether writes are durable; `None`: what the directory says, or no.
    pub durable: Option<bool>,
    /// A new cluster forms, heals and resizes itself.
    pub autopilot: bool,
    /// More lines for each node's redis.conf, when it is written.
    pub config: Vec<String>,
}

/// Why a cluster does not come up. Each text is one line for the user.
#[derive(Debug, thiserror::Error)]
pub enum UpError {
    /// Fewer than three primaries cannot agree on a failover.
    #[error("a cluster needs at least 3 masters, not {0}: fewer cannot agree on a failover")]
    TooFewMasters(u16),
    /// There are not that many ports, or slots.
    #[error(
        "{0} nodes from port {1} on are too many: ports end at 65535, and bus ports are 10000 above"
    )]
    TooManyNodes(u32, u16),
    /// Somebody listens there.
    #[error("port {port} is in use{}", port_note(*.bus, *.airplay))]
    PortInUse {
        /// The port that is in use.
        port: u16,
        /// Whether it is a bus port.
        bus: bool,
        /// Whether the AirPlay Receiver of macOS is the likely listener.
        airplay: bool,
    },
    /// The system does not let us listen there.
    #[error("cannot listen on port {port}: {source}")]
    PortDenied {
        /// The port that was asked for.
        port: u16,
        /// The system's error.
        source: io::Error,
    },
    /// The address of `--listen` cannot be bound.
    #[error("cannot listen on {address}: {source}; choose another address with --listen")]
    Listen {
        /// The address that was asked for.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// `--listen` would open a new cluster without a password to other hosts.
    #[error(
        "other hosts can reach {0}, so the cluster needs a password; set one with --password-from-env or --password"
    )]
    NeedsPassword(SocketAddr),
    /// `--listen` would open a resumed cluster without a password to other hosts.
    #[error(
        "{0} holds a cluster without a password, which --listen does not open to other hosts; run without --listen and set `requirepass`, or choose another directory with --dir"
    )]
    HoldsOpenCluster(PathBuf),
    /// `--listen` has no node to relay to.
    #[error("--listen needs a node with a proxy port, but each one's is turned off or in use")]
    NoProxyPort,
    /// The variable of `--password-from-env` holds no password.
    #[error(
        "--password-from-env: the environment variable {0} is not set, is empty or is not UTF-8"
    )]
    NoPasswordIn(String),
    /// The directory holds something that `up` has not made.
    #[error("{0} was not made by `up`, so it is left alone; choose another directory with --dir")]
    NotOurs(PathBuf),
    /// Another `up` runs there.
    #[error(
        "another `up`{} runs in {dir}; stop it with Ctrl-C or SIGTERM, or choose another directory with --dir",
        pid_note(*.pid)
    )]
    Busy {
        /// The cluster's directory.
        dir: PathBuf,
        /// Its process id, if it has said so.
        pid: Option<u32>,
    },
    /// Nodes which are to be removed still run.
    #[error(
        "{} of {dir} still run, left by an `up` that was killed; {}",
        nodes_note(.ports),
        way_out(*.formed, .pids)
    )]
    StillRunning {
        /// The cluster's directory.
        dir: PathBuf,
        /// The nodes' ports.
        ports: Vec<u16>,
        /// Their process ids.
        pids: Vec<u32>,
        /// Whether they are a cluster that can be resumed.
        formed: bool,
    },
    /// The number of processes is so large that it is hardly meant.
    #[error("this starts {0} processes; say --yes if that is what you want")]
    Many(u16),
    /// The directory holds another cluster than asked for.
    #[error(
        "{dir} holds a cluster of {found}; run without --masters, --replicas and --port to resume it, or with --reset to start afresh"
    )]
    Different {
        /// The cluster's directory.
        dir: PathBuf,
        /// The cluster that it holds.
        found: Plan,
    },
    /// The directory holds a cluster that does not speak TLS.
    #[error(
        "{0} holds a cluster without TLS; run without --tls to resume it, or with --reset to start afresh"
    )]
    Plain(PathBuf),
    /// The directory holds a cluster that `up` has formed itself.
    #[error(
        "{0} holds a cluster without autopilot; run without --autopilot to resume it, or with --reset to start afresh"
    )]
    Manual(PathBuf),
    /// `up --sentinel` has met the directory of a cluster.
    #[error("{0} holds a cluster; run without --sentinel, or choose another directory with --dir")]
    HoldsCluster(PathBuf),
    /// A command for a cluster has met the directory of `up --sentinel`.
    #[error(
        "{0} holds Sentinels and no cluster; resume them with `up --sentinel`, or choose another directory with --dir"
    )]
    HoldsSentinels(PathBuf),
    /// The directory of `up --sentinel` has other ports than asked for.
    #[error(
        "{dir} holds servers and Sentinels from port {port} on; run without --port to resume them, or with --reset to start afresh"
    )]
    OtherPorts {
        /// The directory.
        dir: PathBuf,
        /// Its first port.
        port: u16,
    },
    /// The ports of `up --sentinel` do not all exist.
    #[error("--sentinel needs six ports in a row, so --port must be from 1 to 65530, not {0}")]
    NoSixPorts(u16),
    /// An action was combined with `--sentinel`.
    #[error("the commands of `up` act on a cluster, and cannot be used with --sentinel")]
    ActionOnSentinels,
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The program cannot be started.
    #[error("cannot start {program}: {source}")]
    Program {
        /// The path of the server's program.
        program: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A node ended while the cluster was coming up.
    #[error("node {port} ended ({status}): {last_line} (more in {log})")]
    NodeEnded {
        /// The node's port for clients.
        port: u16,
        /// How it ended.
        status: End,
        /// The last line of its log.
        last_line: String,
        /// The path of its log.
        log: PathBuf,
    },
    /// A node does not do what it is asked.
    #[error("node {port}: {source}")]
    Node {
        /// The node's port for clients.
        port: u16,
        /// Its reply.
        source: ClientError,
    },
    /// It takes too long.
    #[error("gave up after {} s: {what}", WAIT_TIMEOUT.as_secs())]
    Timeout {
        /// The state that was waited for, and the nodes that are late.
        what: String,
    },
    /// No node of the cluster has this port.
    #[error("no node that runs has port {0}; --dir says where its cluster is")]
    NoSuchNode(u16),
    /// The directory holds no cluster.
    #[error("there is no cluster in {0}; `tessera up` makes one, and --dir says where one is")]
    NoCluster(PathBuf),
    /// The cluster has no node with this port.
    #[error("the cluster has no node {port}: it has {plan}")]
    NotInPlan {
        /// The port that was asked for.
        port: u16,
        /// The cluster's nodes.
        plan: Plan,
    },
    /// Something listens on a node's port, and does not say that it is the node.
    #[error("port {0} is in use, but the node does not answer there; it may be halted or loading")]
    Silent(u16),
    /// `up scale` without an `up` that starts and ends the nodes.
    #[error("no `up` runs a cluster in {0}; start it there, and scale it from another terminal")]
    NotRunning(PathBuf),
    /// A primary that is to leave has no replica among those that stay.
    #[error(
        "node {0} would leave, and no node that stays has its data; give it a replica by CLUSTER REPLICATE"
    )]
    NoHeir(u16),
    /// Slots do not move. The reason, if it was not shown already.
    #[error("the slots are not all where they should be; the same command goes on. {0}")]
    Slots(String),
    /// Ctrl-C while the cluster was coming up.
    #[error("interrupted")]
    Interrupted,
}

fn port_note(bus: bool, airplay: bool) -> &'static str {
    match (bus, airplay) {
        (true, _) => " (a cluster bus port: a node's port plus 10000)",
        (false, true) => {
            ", probably by AirPlay Receiver, which you can turn off in System Settings"
        }
        (false, false) => "",
    }
}

fn pid_note(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" (process {pid})")).unwrap_or_default()
}

fn listed(numbers: impl Iterator<Item = impl ToString>) -> String {
    numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(" ")
}

fn nodes_note(ports: &[u16]) -> String {
    format!("the nodes {}", listed(ports.iter()))
}

fn way_out(formed: bool, pids: &[u32]) -> String {
    let pids = listed(pids.iter());
    if formed {
        format!("run `up` without --reset to go on with them, or end them first: kill {pids}")
    } else {
        format!("end them first: kill {pids}")
    }
}

impl UpError {
    fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> UpError {
        let path = path.into();
        move |source| UpError::File { path, source }
    }
}

/// A cluster whose nodes are children of this process. Dropping it kills those that still run;
/// [`RunningCluster::stop`] ends them properly.
#[derive(Debug)]
pub struct RunningCluster {
    /// The nodes that it consists of.
    pub plan: Plan,
    /// Whether it was resumed from its directory, not newly formed.
    pub resumed: bool,
    pub(crate) nodes: Vec<Node>,
    /// Holds the directory's lock while the cluster runs.
    directory: Directory,
}

/// The ports of nodes that have come and gone with a new plan.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) joined: Vec<u16>,
    pub(crate) left: Vec<u16>,
}

/// A cluster of which all has been checked that can be, and nothing has been started.
#[derive(Debug)]
pub struct Checked {
    /// The nodes that it consists of.
    pub plan: Plan,
    /// Whether the directory holds it already, so that it is resumed and not formed.
    pub resumed: bool,
    /// Whether an earlier run has come as far as to announce it.
    is_formed: bool,
    /// Nodes that an earlier `up`, which was killed, has left running.
    left: Vec<Node>,
    directory: Directory,
}

/// How many processes [`check`] and [`Checked::start`] would start for a cluster that is not there
/// yet; none if the directory holds one.
pub(crate) fn nodes_to_make(options: &Options) -> Result<u16, UpError> {
    let plan = directory::plan_for(options)?;
    Ok(plan.map_or(0, |plan| plan.node_count()))
}

/// Checks the plan, the ports and the directory, and locks the directory. Nothing is started.
pub fn check(options: &Options) -> Result<Checked, UpError> {
    let (mut directory, found) = Directory::open(options)?;
    let left = directory.take_left();
    let (plan, resumed, is_formed) = match found {
        Found::Formed(plan) => (plan, true, true),
        Found::Begun(plan) => (plan, true, false),
        Found::Nothing(plan) => (plan, false, false),
    };
    Ok(Checked { plan, resumed, is_formed, left, directory })
}

/// Starts a cluster, or resumes the one in the directory, and waits until every node says
/// `cluster_state:ok` and every replica follows its primary.
pub fn start(options: &Options) -> Result<RunningCluster, UpError> {
    check(options)?.start(options, &|| false, &mut |_| {})
}

impl Checked {
    /// The ports of nodes that need not be started, since an earlier `up` has left them running.
    pub fn left_running(&self) -> Vec<u16> {
        self.left.iter().map(|node| node.port).collect()
    }

    /// Starts the nodes and waits until all is well. Gives up, and ends what it has started, once
    /// `interrupted` says so. If the waiting takes long, `progress` hears the reason.
    pub fn start(
        self,
        options: &Options,
        interrupted: &dyn Fn() -> bool,
        progress: &mut dyn FnMut(&str),
    ) -> Result<RunningCluster, UpError> {
        let Checked { mut plan, resumed, is_formed, mut left, mut directory } = self;
        if !resumed {
            directory.prepare(&plan, options)?;
        } else if left.is_empty() && directory.renew_certificates()? {
            progress("The certificates would have run out. Clients need the new ca.crt.");
        }
        // The files are written even if the plan agrees, since a run may have ended half-way.
        if let Some(is_on) = options.durable.filter(|_| resumed) {
            for port in plan.ports() {
                let running = left.iter_mut().find(|node| node.port == port);
                durable::switch(&directory.node(port), running, is_on)?;
            }
            plan.durable = is_on;
            directory.mark(&plan, is_formed)?;
        }
        ports::move_buses(plan.ports(), |port| directory.node(port))?;
        if plan.autopilot && !is_formed {
            autopilot::configure(&directory, &plan)?;
        }
        let starts_empty = !options.persistence && left.is_empty();
        let mut cluster = RunningCluster { nodes: Vec::new(), plan, resumed, directory };
        for port in cluster.plan.ports() {
            let node = match left.iter().position(|node| node.port == port) {
                Some(at) => left.swap_remove(at),
                None => Node::start(port, cluster.directory.node(port), options)?,
            };
            cluster.nodes.push(node);
        }
        let formation = form::Formation::new(&mut cluster.nodes, WAIT_TIMEOUT, interrupted);
        let mut formation = formation.reporting_to(progress);
        formation.await_replies()?;
        if !is_formed {
            formation.form(&cluster.plan, resumed)?;
        }
        if resumed {
            formation.await_in_sync_copies(starts_empty)?;
            if !cluster.plan.autopilot && formation.has_newcomers()? {
                // The formation, or `up scale`, had not come to its end.
                formation.settle(&cluster.plan)?;
            }
        }
        formation.await_ok(&cluster.plan)?;
        if !is_formed {
            cluster.directory.mark(&cluster.plan, true)?;
        }
        Ok(cluster)
    }
}

impl RunningCluster {
    /// The ports of all nodes.
    pub fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(|node| node.port).collect()
    }

    /// The process id of the node, while it runs.
    pub fn pid(&mut self, port: u16) -> Result<Option<u32>, UpError> {
        Ok(self.node(port)?.pid())
    }

    /// Kills a node as `kill -9` does and waits until its process is gone.
    pub fn kill(&mut self, port: u16) -> Result<(), UpError> {
        self.node(port)?.kill();
        Ok(())
    }

    /// Halts a node as SIGSTOP does: it lives, and does nothing.
    pub fn pause(&mut self, port: u16) -> Result<(), UpError> {
        self.node(port)?.signal(rustix::process::Signal::STOP);
        Ok(())
    }

    /// Lets a halted node go on.
    pub fn unpause(&mut self, port: u16) -> Result<(), UpError> {
        self.node(port)?.signal(rustix::process::Signal::CONT);
        Ok(())
    }

    /// Starts a node again that has ended, with the files that it left, and waits until it
    /// replies. A node that runs is left as it is.
    pub fn restart(&mut self, port: u16) -> Result<(), UpError> {
        let node = self.node(port)?;
        node.restart()?;
        form::Formation::new(std::slice::from_mut(node), WAIT_TIMEOUT, &|| false).await_replies()
    }

    /// Waits until every running node says that all is well, all nodes are known and linked, and
    /// every replica follows its primary.
    pub fn await_ok(&mut self) -> Result<(), UpError> {
        let plan = self.plan.clone();
        form::Formation::new(&mut self.nodes, WAIT_TIMEOUT, &|| false).await_ok(&plan)
    }

    /// Whether `up scale` has written the plan again, which is taken then.
    pub(crate) fn has_new_plan(&mut self) -> bool {
        let plan = self.directory.new_plan();
        let is_new = plan.is_some();
        self.plan = plan.unwrap_or(self.plan.clone());
        is_new
    }

    /// Brings the nodes to the plan: starts new ones, which join, and ends those that have left.
    pub(crate) fn adapt(
        &mut self,
        options: &Options,
        interrupted: &dyn Fn() -> bool,
    ) -> Result<Changes, UpError> {
        let mut changes = Changes::default();
        for port in self.plan.ports() {
            match self.node(port) {
                Ok(node) => {
                    // All must be there. One may have been started again by hand.
                    if let Err(ClientError::Io(_)) = node.ask(&["PING"]) {
                        node.restart()?;
                    }
                }
                Err(_) => {
                    self.nodes.push(Node::start(port, self.directory.node(port), options)?);
                    changes.joined.push(port);
                }
            }
        }
        let mut leaving: Vec<Node> =
            self.nodes.extract_if(.., |node| !self.plan.has(node.port)).collect();
        let mut formation = form::Formation::new(&mut self.nodes, WAIT_TIMEOUT, interrupted);
        if let Err(error) = formation.settle(&self.plan) {
            // They go on until the next try.
            self.nodes.append(&mut leaving);
            return Err(error);
        }
        // Autopilot forgets a drained node once it has stopped.
        let to_forget = if self.plan.autopilot { &mut [][..] } else { &mut leaving[..] };
        for node in to_forget {
            let Ok(Some(id)) = node.ask(&["CLUSTER", "MYID"]).map(|id| id.text()) else { continue };
            for other in &mut self.nodes {
                // A node that has already forgotten it replies with an error, which is harmless.
                let _ = other.ask(&["CLUSTER", "FORGET", &id]);
            }
        }
        changes.left = leaving.iter().map(|node| node.port).collect();
        stop_all(leaving.iter_mut().collect());
        changes.left.iter().try_for_each(|port| self.directory.remove_node(*port))?;
        Ok(changes)
    }

    /// The shards as the first node that replies sees them, by their first slot.
    pub fn shards(&mut self) -> Result<Vec<Shard>, UpError> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let mut is_any_slow = false;
            let mut failure = UpError::Timeout { what: "no node answers".to_owned() };
            for node in &mut self.nodes {
                match node.cluster_nodes() {
                    Ok(seen) => return Ok(view::shards(&seen)),
                    Err(source) if source.is_timeout() => is_any_slow = true,
                    Err(source) => failure = UpError::Node { port: node.port, source },
                }
            }
            if !is_any_slow || Instant::now() > deadline {
                return Err(failure);
            }
        }
    }

    /// Leaves the nodes running, as a process does that is killed: nothing here holds them or the
    /// directory any more. Gives their process ids.
    pub fn abandon(mut self) -> Vec<u32> {
        self.nodes.iter_mut().filter_map(Node::abandon).collect()
    }

    /// Whether clients need a password.
    pub(crate) fn wants_password(&self) -> bool {
        self.nodes.first().is_some_and(|node| login::Login::of(&node.files).password.is_some())
    }

    /// The certificate of the authority that clients must trust, if the cluster speaks TLS.
    pub(crate) fn authority(&self) -> Option<&Path> {
        let certificates = self.nodes.first()?.files.certificates.as_ref()?;
        Some(&certificates.authority)
    }

    /// The port at which the first node listens for monitoring, if there is one.
    pub(crate) fn metrics_port(&mut self) -> Option<u16> {
        self.nodes.first_mut()?.listens_at("metrics-port")
    }

    /// The proxy port of the first node that has one.
    pub(crate) fn proxy_port(&mut self) -> Option<u16> {
        self.nodes.iter_mut().find_map(|node| node.listens_at(proxy::directive(&node.files)))
    }

    /// How many keys the primaries hold that are lost when the cluster stops, since their nodes
    /// keep nothing on disk; `None` if all keep it.
    pub(crate) fn unsaved_keys(&mut self) -> Option<i64> {
        let mut keys = None;
        for node in &mut self.nodes {
            if !node.is_replica() && node.is_in_memory_only() {
                keys = Some(keys.unwrap_or(0) + node.key_count());
            }
        }
        keys
    }

    /// Ends all nodes: replicas first, so that none takes over from a primary that is asked to end.
    /// Nodes that do not end in time are killed. Gives the ports of these.
    pub fn stop(mut self) -> Vec<u16> {
        stop_in_order(&mut self.nodes)
    }

    fn node(&mut self, port: u16) -> Result<&mut Node, UpError> {
        self.nodes.iter_mut().find(|node| node.port == port).ok_or(UpError::NoSuchNode(port))
    }
}

/// As [`stop_all`], for the replicas first.
fn stop_in_order(nodes: &mut [Node]) -> Vec<u16> {
    let mut replicas = Vec::new();
    let mut primaries = Vec::new();
    for node in nodes {
        if node.is_replica() { replicas.push(node) } else { primaries.push(node) }
    }
    [replicas, primaries].into_iter().flat_map(stop_all).collect()
}

/// Asks all to end, waits, kills the rest and gives their ports.
fn stop_all(mut nodes: Vec<&mut Node>) -> Vec<u16> {
    for node in &mut nodes {
        node.ask_to_end();
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    let mut killed = Vec::new();
    for node in nodes {
        if !node.await_end(deadline) {
            node.kill();
            killed.push(node.port);
        }
    }
    killed
}
