//! Load for a server or a whole cluster, and what it measures.
//!
//! Each connection sends a batch of commands, waits for the replies, and sends the next batch. A
//! thread serves many connections from one poller ([`generator`]), and makes requests by changing
//! digits in a buffer ([`requests`]). So the load costs little more than the system calls that it
//! needs.
//!
//! With a way to renew the map of the slots, a load follows its cluster ([`follow`]).
//!
//! It has its own sockets and reads replies in place ([`replies`]), for speed. [`tessera_client`]
//! encodes its commands, starts its TLS sessions, and parses the slot map and redirections.
//!
//! `tessera bench` and the developers' harness (`bench/`) both use this. Deliberately not here:
//! what is done with the figures.

mod again;
mod follow;
mod generator;
mod keys;
mod nodes;
mod replies;
mod requests;
mod wire;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tessera_client::{encode, reason};

pub use generator::histogram;
pub use keys::{Order, Random, Zipf};
pub use nodes::{Node, Roles, cluster, of_slots, single};
pub use replies::{NotResp, ReplyCounter};
pub use requests::{Places, Template, TemplateError};

use follow::Map;
use generator::Measurements;
use keys::Turns;
use requests::Recipe;

/// How often [`run_watched`] tells how far the load is.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Why there is no outcome.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A server cannot be reached: its address, and the reason.
    #[error("Could not connect to {0}: {1}")]
    Unreachable(String, String),
    /// A server has replied with this error. Figures with errors in them would mean nothing.
    #[error("Error from server: {0}")]
    Refused(String),
    /// A server has ended a connection.
    #[error("Error: Server closed the connection")]
    Closed,
    /// A server does not reply.
    #[error("Error: no answer for {} s", .0.as_secs())]
    Silent(Duration),
    /// None of the keys belong to this node.
    #[error("None of the keys belong to {0}. Use more of them, or {{tag}} in their names.")]
    NoKey(String),
    /// A server speaks something else.
    #[error("Error: {0}")]
    NotResp(#[from] NotResp),
    /// The cluster's description of itself is unusable.
    #[error("{0}")]
    Cluster(String),
    /// A system call has failed.
    #[error("Error: {}", reason(.0))]
    Io(#[from] io::Error),
}

/// The commands that each connection sends first. They are not measured.
#[derive(Clone, Debug, Default)]
pub struct Greeting {
    bytes: Vec<u8>,
    replies: u64,
}

impl Greeting {
    /// Commands, as lines with spaces between the words.
    pub fn new(lines: &[&str]) -> Greeting {
        let mut greeting = Greeting::default();
        lines.iter().for_each(|line| greeting.say(&line.split(' ').collect::<Vec<_>>()));
        greeting
    }

    /// Adds a command.
    pub fn say<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        encode(&mut self.bytes, words);
        self.replies += 1;
    }
}

/// When requests are sent, if not as fast as they are completed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// A fixed number of commands per second, whatever the server does. A request that is delayed
    /// by the previous one is measured from when it was due.
    Fixed(f64),
    /// At most so many commands a second.
    AtMost(f64),
}

/// The load to make.
#[derive(Clone, Debug)]
pub struct Load {
    /// The commands that each connection sends first.
    pub greeting: Greeting,
    /// The commands, in turn.
    pub templates: Vec<Template>,
    /// How often each comes, if they do not come in turn.
    pub weights: Vec<u64>,
    /// The smallest and the largest value, in bytes, where templates have places for values.
    pub value_sizes: (usize, usize),
    /// Connections, over all nodes.
    pub connections: usize,
    /// Threads that serve them.
    pub threads: usize,
    /// Commands that a connection sends at once.
    pub pipeline: usize,
    /// The keys, and their order.
    pub order: Order,
    /// How many commands, over all connections; `None`: no limit.
    pub requests: Option<u64>,
    /// For how long; `None`: until the requests or the keys come to an end.
    pub duration: Option<Duration>,
    /// Seed of random keys.
    pub seed: u64,
    /// Whether to keep the latency of each batch; with one thread.
    pub keep: bool,
    /// `None`: as many as are completed.
    pub pace: Option<Pace>,
    /// A new connection for each batch.
    pub reconnects: bool,
}

impl Default for Load {
    fn default() -> Load {
        Load {
            greeting: Greeting::default(),
            templates: Vec::new(),
            weights: Vec::new(),
            value_sizes: (0, 0),
            connections: 1,
            threads: 1,
            pipeline: 1,
            order: Order::Random { space: 1 },
            requests: None,
            duration: None,
            seed: 0,
            keep: false,
            pace: None,
            reconnects: false,
        }
    }
}

/// The outcome of a load.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Commands completed.
    pub commands: u64,
    /// From the first command sent to the last reply.
    pub elapsed: Duration,
    /// Latencies in nanoseconds, one sample for each command.
    pub latencies: Histogram<u64>,
    /// With [`Pace::Fixed`]: the same from when each command was sent. Empty otherwise.
    pub response_times: Histogram<u64>,
    /// If they are kept: the latency of each batch in microseconds, by its place. The n-th batch of
    /// a connection has the same place in every run of a load.
    pub batches: Vec<u32>,
    /// Nulls among the replies: keys that were not there.
    pub nulls: u64,
    /// Commands that were sent to another node, since the first did not take them: slots had moved.
    pub sent_again: u64,
    /// CPU time that the generator itself took. Close to `elapsed` for each thread, the figures are
    /// those of the generator and not of the server.
    pub own_cpu: Duration,
}

impl Outcome {
    /// The part of a core that the generator used, 0 to 1 for each thread.
    pub fn own_share(&self) -> f64 {
        self.own_cpu.as_secs_f64() / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// Commands per second.
    pub fn throughput(&self) -> f64 {
        self.commands as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// A quantile of the latency, in microseconds; 1.0 is the largest.
    pub fn latency_us(&self, quantile: f64) -> f64 {
        self.latencies.value_at_quantile(quantile) as f64 / 1000.0
    }
}

/// How far a load is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Connections that are open.
    pub connections: u64,
    /// Commands completed so far.
    pub commands: u64,
    /// Their latencies in all, in nanoseconds.
    pub latency: u64,
}

/// The state that the threads of a load share.
#[derive(Debug)]
pub(crate) struct Common {
    recipe: Arc<Recipe>,
    turns: Turns,
    /// Commands that are still to be sent.
    left: AtomicU64,
    /// A thread has failed, or nobody waits any more.
    is_over: AtomicBool,
    connections: AtomicU64,
    commands: AtomicU64,
    latency: AtomicU64,
    /// The map from slots to nodes, with its version.
    map: Mutex<Arc<Map>>,
    version: AtomicU64,
}

/// A report from a load thread.
#[derive(Debug)]
enum News {
    /// A thread has finished.
    Over(Box<Result<Measurements, LoadError>>),
    /// A node has not taken a command, by the map of this version.
    Moved {
        version: u64,
        /// The node.
        witness: SocketAddr,
    },
}

impl Common {
    /// The newest map of the slots.
    fn map(&self) -> Arc<Map> {
        Arc::clone(&self.map.lock().expect("nobody panics with it"))
    }

    /// Takes the nodes as a newer map, if they are others than before.
    fn renew(&self, nodes: Vec<Node>) {
        let mut map = self.map.lock().expect("nobody panics with it");
        let is_same =
            |(old, new): (&Arc<Node>, &Node)| old.address == new.address && old.slots == new.slots;
        if map.nodes.len() != nodes.len() || !map.nodes.iter().zip(&nodes).all(is_same) {
            let nodes = nodes.into_iter().map(Arc::new).collect();
            *map = Arc::new(Map { version: map.version + 1, nodes });
            self.version.store(map.version, Relaxed);
        }
    }
    /// Takes at most so many of the commands that are left.
    fn take(&self, wanted: usize) -> usize {
        let less = |left: u64| Some(left - left.min(wanted as u64));
        let left = self.left.try_update(Relaxed, Relaxed, less).unwrap_or_default();
        left.min(wanted as u64) as usize
    }

    fn progress(&self) -> Progress {
        Progress {
            connections: self.connections.load(Relaxed),
            commands: self.commands.load(Relaxed),
            latency: self.latency.load(Relaxed),
        }
    }
}

/// Makes the load and measures it.
///
/// # Errors
/// If a server cannot be reached, ends a connection, or replies with an error.
pub fn run(nodes: &[Node], load: &Load) -> Result<Outcome, LoadError> {
    run_watched(nodes, load, |_| true, None)
}

/// The same for the primaries of a cluster. The load follows it when slots move or a primary is
/// replaced.
///
/// # Errors
/// As [`run`].
pub fn run_in_cluster(nodes: &[Node], load: &Load) -> Result<Outcome, LoadError> {
    let ask = |first: SocketAddr| {
        let others = nodes.iter().map(|node| node.address);
        std::iter::once(first).chain(others).find_map(|node| cluster(&node.to_string()).ok())
    };
    run_watched(nodes, load, |_| true, Some(&ask))
}

/// Asks a cluster for its nodes; first the one at this address, which may be down.
pub type Ask<'a> = &'a dyn Fn(SocketAddr) -> Option<Vec<Node>>;

/// The same, and tells from time to time how far it is; `look` says whether to go on. With `ask`
/// the load follows its cluster when slots move or a primary is replaced.
pub fn run_watched(
    nodes: &[Node],
    load: &Load,
    mut look: impl FnMut(Progress) -> bool,
    ask: Option<Ask<'_>>,
) -> Result<Outcome, LoadError> {
    let recipe = Recipe::new(&load.templates, &load.weights, load.pipeline, load.value_sizes);
    let common = Common {
        recipe: Arc::new(recipe),
        turns: Turns::default(),
        left: AtomicU64::new(load.requests.unwrap_or(u64::MAX)),
        is_over: AtomicBool::new(false),
        connections: AtomicU64::new(0),
        commands: AtomicU64::new(0),
        latency: AtomicU64::new(0),
        map: Mutex::new(Arc::new(Map {
            version: 1,
            nodes: nodes.iter().cloned().map(Arc::new).collect(),
        })),
        version: AtomicU64::new(1),
    };
    let threads = load.threads.clamp(1, load.connections.max(nodes.len()));
    let (sender, receiver) = channel();
    let mut measured = Vec::new();
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let (common, sender) = (&common, sender.clone());
            let news = ask.map(|_| sender.clone());
            scope.spawn(move || {
                let one = generator::run(load, common, (thread, threads), news);
                // It is waited for.
                let _ = sender.send(News::Over(Box::new(one)));
            });
        }
        // Only the threads have one now, so that a panic of theirs is noticed.
        drop(sender);
        while measured.len() < threads {
            match receiver.recv_timeout(LOOK_EVERY) {
                Ok(News::Over(one)) => {
                    common.is_over.fetch_or(one.is_err(), Relaxed);
                    measured.push(*one);
                }
                Ok(News::Moved { version, witness }) => {
                    let is_news = version == common.version.load(Relaxed);
                    let nodes = ask.filter(|_| is_news).and_then(|ask| ask(witness));
                    nodes.into_iter().for_each(|nodes| common.renew(nodes));
                }
                Err(RecvTimeoutError::Timeout) => {
                    common.is_over.fetch_or(!look(common.progress()), Relaxed);
                }
                // A thread has panicked, which the end of the scope tells.
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
    });
    let measured = measured.into_iter().collect::<Result<Vec<Measurements>, _>>()?;
    Ok(together(measured))
}

/// One outcome of those of all threads.
fn together(measured: Vec<Measurements>) -> Outcome {
    let now = Instant::now();
    let started = measured.iter().map(|one| one.started).min().unwrap_or(now);
    let ended = measured.iter().map(|one| one.last_reply).max().unwrap_or(now);
    let mut all = Outcome {
        commands: 0,
        elapsed: ended.saturating_duration_since(started),
        latencies: generator::histogram(),
        response_times: generator::histogram(),
        batches: Vec::new(),
        nulls: 0,
        sent_again: 0,
        own_cpu: Duration::ZERO,
    };
    for one in measured {
        all.commands += one.latencies.len();
        all.latencies.add(&one.latencies).expect("all have the same bounds");
        all.response_times.add(&one.response_times).expect("all have the same bounds");
        all.batches.extend(one.batches);
        all.nulls += one.nulls;
        all.sent_again += one.sent_again;
        all.own_cpu += one.own_cpu;
    }
    all
}

#[cfg(test)]
mod tests;
