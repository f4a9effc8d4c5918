//! The nodes of the target cluster: who owns which slot, and a connection to each.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use tessera_admin::Refusal;
use tessera_admin::view::{SeenNode, parse_nodes};
use tessera_admin::voting::Voting;
use tessera_client::{Connection, Reply, info_field};
use tessera_slot::{SLOT_COUNT, Slot};

use super::super::{Manager, connect};
use super::Error;
use crate::console::options::{Options, text};
use crate::console::session::{Failure, Session};

/// The pause before a node is asked again.
pub(super) const RETRY_EVERY: Duration = Duration::from_millis(50);

/// How long connecting may take, unless an option says otherwise.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that has been idle for so long is replaced, since a node's `timeout` may close it.
pub(super) const IDLE: Duration = Duration::from_millis(500);

/// All nodes that were ever named. A node is known by its index, which stays the same.
pub(super) struct Links {
    options: Options,
    /// How long a reply may take, and how long the cluster may be down.
    pub(super) timeout: Duration,
    nodes: Vec<Link>,
    /// The ids of the nodes that the cluster has named so far.
    members: BTreeSet<String>,
    primaries: Vec<usize>,
    owners: Vec<usize>,
}

struct Link {
    host: String,
    port: u16,
    /// The session for commands whose replies are awaited, and its database.
    session: Option<(Session, u32)>,
    used: Instant,
    /// Its [`Links::identity`] when the cluster was last discovered.
    identity: Option<String>,
}

impl Link {
    fn new(host: String, port: u16) -> Link {
        Link { host, port, session: None, used: Instant::now(), identity: None }
    }
}

impl Links {
    /// Learns the cluster from one node. A wrong address or an unfinished cluster fails at once.
    pub(super) fn open(manager: &Manager, host: String, port: u16) -> Result<Links, Error> {
        let timeout = Duration::from_millis(manager.options.timeout.max(1) as u64);
        let mut options = manager.connecting.clone();
        options.reply_timeout = Some(timeout);
        options.connect_timeout.get_or_insert(CONNECT_TIMEOUT);
        let nodes = vec![Link::new(host, port)];
        let owners = vec![0; SLOT_COUNT];
        let members = BTreeSet::new();
        let mut links = Links { options, timeout, nodes, members, primaries: Vec::new(), owners };
        let covered: usize = links.view(0)?.iter().map(|node| node.slots().len()).sum();
        if covered < SLOT_COUNT {
            let missing = SLOT_COUNT - covered;
            return Err(Error::Said(format!(
                "{missing} slots have no owner. Make the cluster with `cluster create`, or repair \
                 it with `cluster fix`."
            )));
        }
        Ok(links)
    }

    /// Connects anew, and waits until every slot has a primary that serves it.
    pub(super) fn discover(&mut self) -> Result<(), Error> {
        let begun = Instant::now();
        let mut guide = 0;
        loop {
            self.nodes.iter_mut().for_each(|link| link.session = None);
            let Err(why) = self.learn_from(guide % self.nodes.len()) else { return Ok(()) };
            if begun.elapsed() > self.timeout {
                let seconds = self.timeout.as_secs_f64();
                return Err(Error::Said(format!(
                    "The cluster is not ready after {seconds} s: {why}"
                )));
            }
            guide += 1;
            std::thread::sleep(RETRY_EVERY);
        }
    }

    fn learn_from(&mut self, guide: usize) -> Result<(), Error> {
        let mut primaries = Vec::new();
        let mut covered = 0;
        let info = self.ask(guide, &["CLUSTER", "INFO"])?.text().unwrap_or_default();
        let arbiters = Voting::read(&info).arbiters;
        for seen in self.view(guide)?.iter().filter(|seen| seen.port != 0 && !seen.handshake) {
            let node = if seen.myself { guide } else { self.find(guide, &seen.host, seen.port) };
            let slots = seen.slots();
            slots.iter().for_each(|slot| self.owners[slot.index()] = node);
            covered += slots.len();
            let is_primary = seen.primary.is_none() && !arbiters.contains(&seen.id);
            if is_primary && !(slots.is_empty() && (seen.failing || !seen.linked)) {
                primaries.push(node);
            }
        }
        if covered < SLOT_COUNT {
            return Err(Error::Said(format!("{} slots have no owner.", SLOT_COUNT - covered)));
        }
        for &node in &primaries {
            let state = self.ask(node, &["CLUSTER", "INFO"])?.text().unwrap_or_default();
            self.nodes[node].identity = self.identity(node)?;
            if info_field(&state, "cluster_state") != Some("ok")
                || self.nodes[node].identity.is_none()
            {
                return Err(Error::Said(format!("{} does not serve its slots.", self.place(node))));
            }
        }
        self.primaries = primaries;
        Ok(())
    }

    fn view(&mut self, node: usize) -> Result<Vec<SeenNode>, Error> {
        let nodes = self.ask(node, &["CLUSTER", "NODES"])?.text().unwrap_or_default();
        let place = self.place(node);
        let seen = parse_nodes(&nodes)
            .ok_or_else(|| Error::Said(format!("{place}: invalid CLUSTER NODES.")))?;
        self.members.extend(seen.iter().map(|node| node.id.clone()));
        Ok(seen)
    }

    /// A text that changes when a primary restarts, or follows another node; `None` for a replica.
    pub(super) fn identity(&mut self, node: usize) -> Result<Option<String>, Error> {
        let info = self.ask(node, &["INFO", "server", "replication"])?.text().unwrap_or_default();
        let field = |name| info_field(&info, name).unwrap_or_default();
        Ok((field("role") == "master").then(|| [field("run_id"), field("master_replid2")].concat()))
    }

    /// The identity that a node had before this round's writes, if it was a primary then.
    pub(super) fn discovered_identity(&self, node: usize) -> Option<String> {
        self.nodes[node].identity.clone()
    }

    /// The node at an address that `source` has named. An empty host is that of `source`.
    pub(super) fn find(&mut self, source: usize, host: &str, port: u16) -> usize {
        let host = if host.is_empty() { &self.nodes[source].host } else { host }.to_owned();
        let known = self.nodes.iter().position(|link| link.host == host && link.port == port);
        known.unwrap_or_else(|| {
            self.nodes.push(Link::new(host, port));
            self.nodes.len() - 1
        })
    }

    pub(super) fn primaries(&self) -> Vec<usize> {
        self.primaries.clone()
    }

    pub(super) fn shards(&self) -> usize {
        self.primaries.iter().filter(|node| self.owners.contains(node)).count()
    }

    pub(super) fn owner(&self, slot: Slot) -> usize {
        self.owners[slot.index()]
    }

    pub(super) fn set_owner(&mut self, slot: Slot, node: usize) {
        self.owners[slot.index()] = node;
    }

    /// A node's address as `host:port`.
    pub(super) fn place(&self, node: usize) -> String {
        format!("{}:{}", self.nodes[node].host, self.nodes[node].port)
    }

    /// A new session with a node. Fails if an unrelated server has taken its address.
    pub(super) fn connect(&self, node: usize) -> Result<Session, Failure> {
        let mut session = connect(&self.options, &self.nodes[node].host, self.nodes[node].port)?;
        if self.members.is_empty() {
            // This is the node that the user has named.
            return Ok(session);
        }
        let place = self.place(node);
        let seen = match session.ask(&["CLUSTER", "NODES"])? {
            Reply::Error(why) => return Err(Refusal::new(place, &why).into()),
            reply => parse_nodes(&reply.text().unwrap_or_default()).unwrap_or_default(),
        };
        // A node that has just joined is not known yet, but it knows the others.
        if !seen.iter().any(|node| self.members.contains(&node.id)) {
            return Err(Failure::Said(format!("{place} belongs to another cluster.")));
        }
        Ok(session)
    }

    /// The node's connection, with this database selected.
    pub(super) fn connection(
        &mut self,
        node: usize,
        database: u32,
    ) -> Result<&mut Connection, Failure> {
        let used = std::mem::replace(&mut self.nodes[node].used, Instant::now());
        let kept = self.nodes[node].session.take().filter(|_| used.elapsed() < IDLE);
        let (mut session, selected) = match kept {
            Some(kept) => kept,
            None => (self.connect(node)?, 0),
        };
        if selected != database
            && let Reply::Error(why) = session.ask(&["SELECT", &database.to_string()])?
        {
            return Err(Failure::Said(format!("SELECT {database} failed: {}", text(&why))));
        }
        self.nodes[node].session.insert((session, database)).0.connection()
    }

    /// Drops a connection that may have unread replies.
    pub(super) fn disconnect(&mut self, node: usize) {
        self.nodes[node].session = None;
    }

    /// Sends a command in database 0, and gives the reply, whatever it is.
    pub(super) fn try_ask<A: AsRef<[u8]>>(
        &mut self,
        node: usize,
        words: &[A],
    ) -> Result<Reply, Error> {
        let reply = self.connection(node, 0).and_then(|connection| Ok(connection.ask(words)?));
        reply.map_err(|failure| {
            self.disconnect(node);
            match failure {
                Failure::Broken(fault) => Error::Said(format!("{}: {fault}", self.place(node))),
                failure => failure.into(),
            }
        })
    }

    /// As [`Links::try_ask`], but an error as the reply is an error.
    pub(super) fn ask(&mut self, node: usize, words: &[&str]) -> Result<Reply, Error> {
        match self.try_ask(node, words)? {
            Reply::Error(why) => {
                let (place, command) = (self.place(node), words.join(" "));
                Err(Error::Said(format!("{place} refuses {command}: {}", text(&why))))
            }
            reply => Ok(reply),
        }
    }

    pub(super) fn info(&mut self, node: usize, section: &str) -> Result<String, Error> {
        Ok(self.ask(node, &["INFO", section])?.text().unwrap_or_default())
    }
}
