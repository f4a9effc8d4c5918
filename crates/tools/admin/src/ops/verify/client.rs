//! One client: it chooses keys and nodes, sends requests, and records the replies.
//!
//! No write is sent twice. After a redirection the client writes a new value, so that the refused
//! one must never show up.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use tessera_client::cluster::{ClusterClient, Link, LinkError, RoutingTable};
use tessera_client::{Redirection, Reply};

use super::Run;
use super::workload::Request;
use crate::ops::text;
use crate::random::Random;
use crate::verify::{Event, Operation, Shape, Source, code};

/// How many redirections a request follows.
pub(super) const REDIRECTIONS_MAX: usize = 4;

/// How often a client asks a node for the slots. After an error it asks sooner.
const REFRESH_EVERY: Duration = Duration::from_millis(500);
const REFRESH_AFTER_ERROR: Duration = Duration::from_millis(100);

/// How long a roaming client avoids a node that has not replied. It works on the others meanwhile.
const AVOID_FOR: Duration = Duration::from_millis(500);

/// The pause after a request that has failed.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How long the final reads wait for a cluster that is not served.
pub(super) const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the deletion of the keys waits for it.
pub(super) const DELETE_TIMEOUT: Duration = Duration::from_secs(5);

/// How a client chooses its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// It uses all keys, and follows redirections and failovers as a cluster library does.
    Roams,
    /// It believes only this node, even one that was replaced, and waits long for held replies.
    Sticks(usize),
    /// It does the same but only reads, so that no held write keeps it from asking.
    SticksAndReads(usize),
    /// It roams, and waits as long as the read of a whole key may take.
    Finishes,
}

impl Habit {
    /// Every second client sticks to a node. They take the nodes in turn.
    pub(super) fn of(number: usize, nodes: &[usize]) -> Habit {
        let (node, lap) = (nodes[number / 2 % nodes.len()], number / 2 / nodes.len());
        match (number % 2, lap % 2) {
            (0, _) => Habit::Roams,
            (_, 0) => Habit::Sticks(node),
            _ => Habit::SticksAndReads(node),
        }
    }

    fn home(self) -> Option<usize> {
        match self {
            Habit::Roams | Habit::Finishes => None,
            Habit::Sticks(node) | Habit::SticksAndReads(node) => Some(node),
        }
    }

    fn reply_timeout(self) -> Duration {
        Duration::from_millis(match self {
            Habit::Roams => 1000,
            Habit::Sticks(_) | Habit::Finishes => 5000,
            Habit::SticksAndReads(_) => 300,
        })
    }
}

/// How often each error was met, by its code.
pub(super) type Errors = BTreeMap<String, u64>;

/// The part of the history that one client has seen.
#[derive(Default)]
pub(super) struct Record {
    /// Each operation, with the index of its target.
    pub(super) operations: Vec<(usize, Operation)>,
    pub(super) errors: Errors,
}

pub(super) struct Client<'a> {
    run: &'a Run,
    habit: Habit,
    random: Random,
    routes: RoutingTable,
    refreshed_at: Instant,
    nodes: ClusterClient,
    /// The same nodes, on READONLY connections.
    readonly: ClusterClient,
    /// The nodes whose last request got no reply, and since when.
    silent: HashMap<usize, Instant>,
    pub(super) record: Record,
}

impl<'a> Client<'a> {
    pub(super) fn new(run: &'a Run, habit: Habit, seed: u64) -> Client<'a> {
        Client {
            run,
            habit,
            random: Random::new(seed),
            routes: run.routes.clone(),
            refreshed_at: run.start,
            nodes: run.client(habit.reply_timeout()),
            readonly: run.client(habit.reply_timeout()),
            silent: HashMap::new(),
            record: Record::default(),
        }
    }

    /// Sends requests until the run is over.
    pub(super) fn work(mut self, pause: Duration) -> Record {
        while !self.run.is_over.load(Ordering::Relaxed) {
            let chosen = (0..64).find_map(|_| self.choose());
            let is_done = chosen.is_some_and(|(at, node, request)| self.perform(at, node, request));
            // A home that wakes up is to find a request on a key first.
            let is_home_silent =
                self.habit.home().is_some_and(|home| self.silent.contains_key(&home));
            if chosen.is_none() || !is_home_silent {
                self.refresh(if is_done { REFRESH_EVERY } else { REFRESH_AFTER_ERROR });
            }
            thread::sleep(if is_done { pause } else { pause.max(RETRY_PAUSE) });
        }
        self.record
    }

    /// Reads each key a last time. Gives the number of keys that no node has served.
    pub(super) fn read_all(&mut self) -> usize {
        self.insist((0..self.run.targets.len()).collect(), Request::FinalRead, FINAL_READ_TIMEOUT)
    }

    /// Deletes the keys that the final read has not found empty. Gives how many remain.
    pub(super) fn delete_all(&mut self) -> usize {
        let mut left: BTreeSet<usize> = (0..self.run.targets.len()).collect();
        for (at, operation) in &self.record.operations {
            if operation.event == Event::Read(Source::Final, Default::default()) {
                left.remove(at);
            }
        }
        self.insist(left.into_iter().collect(), Request::Delete, DELETE_TIMEOUT)
    }

    /// Repeats a request for each of these targets until it succeeds. Gives how many are left,
    /// once none has succeeded for `timeout`.
    fn insist(&mut self, mut left: Vec<usize>, request: Request, timeout: Duration) -> usize {
        let mut progress_at = Instant::now();
        while !left.is_empty() && progress_at.elapsed() < timeout {
            self.refresh(REFRESH_AFTER_ERROR);
            left.retain(|&at| {
                let slot = self.run.targets[at].slot;
                let shard = self.routes.shard_of(slot);
                let node = shard.map(|shard| shard.primary).filter(|node| !self.avoids(*node));
                let is_done = node.is_some_and(|node| self.perform(at, node, request));
                if is_done {
                    progress_at = Instant::now();
                }
                !is_done
            });
            thread::sleep(RETRY_PAUSE);
        }
        left.len()
    }

    /// Draws a target, a node and a request; `None` if the target does not suit this client.
    fn choose(&mut self) -> Option<(usize, usize, Request)> {
        let at = self.random.below(self.run.targets.len() as u64) as usize;
        let target = &self.run.targets[at];
        let shard = self.routes.shard_of(target.slot)?;
        let node = self.habit.home().unwrap_or(shard.primary);
        let request = match self.habit {
            _ if shard.replicas.contains(&node) => Request::ReplicaRead,
            _ if node != shard.primary || self.avoids(node) => return None,
            Habit::SticksAndReads(_) => Request::Read,
            _ => Request::any(target.shape, &mut self.random),
        };
        let is_read = matches!(request, Request::Read | Request::ReplicaRead);
        (target.shape != Shape::Queue || !is_read).then_some((at, node, request))
    }

    fn avoids(&self, node: usize) -> bool {
        let is_silent = self.silent.get(&node).is_some_and(|since| since.elapsed() < AVOID_FOR);
        is_silent && self.habit.home().is_none()
    }

    /// Asks a node for the slots, if the last time is longer ago than `age`.
    fn refresh(&mut self, age: Duration) {
        if !self.routes.is_cluster || self.refreshed_at.elapsed() < age {
            return;
        }
        let addresses = &self.run.addresses;
        let any = self.random.below(addresses.count() as u64) as usize;
        let node = self.habit.home().unwrap_or(any);
        if self.avoids(node) {
            return;
        }
        match self.link(node, false).and_then(|one| RoutingTable::of_cluster(one, addresses)) {
            Ok(routes) if !routes.shards.is_empty() => self.routes = routes,
            _ => self.disconnect(node),
        }
        self.refreshed_at = Instant::now();
    }

    /// Sends a request and follows its redirections. Gives whether it has succeeded.
    fn perform(&mut self, at: usize, mut node: usize, request: Request) -> bool {
        let mut asks = false;
        for _ in 0..=REDIRECTIONS_MAX {
            let why = match self.attempt(at, node, request, asks) {
                Ok(()) => return true,
                Err(why) => why,
            };
            *self.record.errors.entry(why.label()).or_default() += 1;
            let Miss::Error(error) = why else {
                self.disconnect(node);
                return false;
            };
            let Some(to) = Redirection::read(&error) else { return false };
            if request == Request::ReplicaRead || (self.habit.home().is_some() && !to.asks) {
                return false;
            }
            node = self.run.addresses.target_of(node, &to);
            asks = to.asks;
        }
        false
    }

    /// Sends a request to one node, and records it.
    fn attempt(
        &mut self,
        at: usize,
        node: usize,
        request: Request,
        asks: bool,
    ) -> Result<(), Miss> {
        let (run, target) = (self.run, &self.run.targets[at]);
        let value = run.next_value.fetch_add(1, Ordering::Relaxed);
        let commands = request.commands(target, value);
        let link = self.link(node, request == Request::ReplicaRead);
        let link = link.map_err(|_| Miss::NoConnection)?;
        if asks {
            prepare(link, "ASKING")?;
        }
        // The commands would run one by one if they were sent behind a MULTI that is refused.
        if commands.len() > 1 {
            prepare(link, "MULTI")?;
        }
        let begin = run.start.elapsed();
        let reply = exchange(link, &commands).ok();
        let end = run.start.elapsed();
        let event = request.event(target.shape, value, reply.as_ref());
        let is_understood = event.is_some() || request == Request::Delete;
        self.record
            .operations
            .extend(event.map(|event| (at, Operation { node, begin, end, event })));
        let reply = reply.ok_or(Miss::NoReply)?;
        self.silent.remove(&node);
        match reply {
            Reply::Error(why) => Err(Miss::Error(why)),
            _ if is_understood => Ok(()),
            _ => Err(Miss::Unexpected),
        }
    }

    fn link(&mut self, node: usize, is_readonly: bool) -> Result<&mut Link, LinkError> {
        match is_readonly {
            true => self.readonly.link_with(node, |link| link.ask(&["READONLY"]).map(drop)),
            false => self.nodes.link(node),
        }
    }

    /// Closes the connections to a node, since a late reply would pass for the next one.
    fn disconnect(&mut self, node: usize) {
        self.nodes.disconnect(node);
        self.readonly.disconnect(node);
        self.silent.insert(node, Instant::now());
    }
}

/// Why a request has not succeeded.
enum Miss {
    NoConnection,
    NoReply,
    Error(Vec<u8>),
    /// The reply has another form than the command's.
    Unexpected,
}

impl Miss {
    fn label(&self) -> String {
        match self {
            Miss::NoConnection => "no connection".to_owned(),
            Miss::NoReply => "no reply".to_owned(),
            Miss::Error(why) => text(code(why)),
            Miss::Unexpected => "unexpected reply".to_owned(),
        }
    }
}

/// Sends a command that changes only the connection.
fn prepare(link: &mut Link, command: &str) -> Result<(), Miss> {
    match link.ask(&[command]).map_err(|_| Miss::NoReply)? {
        Reply::Error(why) => Err(Miss::Error(why)),
        _ => Ok(()),
    }
}

/// Sends one command, or the rest of a transaction, and gives the reply that says how it has ended.
fn exchange(link: &mut Link, commands: &[Vec<String>]) -> Result<Reply, LinkError> {
    if let [command] = commands {
        return link.ask(command);
    }
    let connection = &mut link.connection;
    connection.send_all(&[commands, &[vec!["EXEC".to_owned()]]].concat())?;
    let mut redirection = None;
    for _ in commands {
        if let Some(why) = connection.receive_error()?
            && Redirection::read(&why).is_some()
        {
            redirection = Some(why);
        }
    }
    Ok(match (connection.receive()?, redirection) {
        (Reply::Error(why), Some(cause)) if code(&why) == b"EXECABORT" => Reply::Error(cause),
        (reply, _) => reply,
    })
}
