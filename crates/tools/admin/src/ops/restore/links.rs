//! The nodes of the target cluster: who owns which slot, and a connection to each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tessera_client::cluster::{Addresses, ClusterClient, Link, LinkError, SeenNode, parse_nodes};
use tessera_client::{Reply, info_field};
use tessera_slot::{SLOT_COUNT, Slot};

use super::Error;
use crate::ops::{Context, text};
use crate::voting::Voting;

/// The pause before a node is asked again.
pub(super) const RETRY_EVERY: Duration = Duration::from_millis(50);

/// How long connecting may take, unless an option says otherwise.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that has been idle for so long is replaced, since a node's `timeout` may close it.
pub(super) const IDLE: Duration = Duration::from_millis(500);

/// All nodes that were ever named. A node is known by its index, which stays the same.
pub(super) struct Links {
    pub(super) client: ClusterClient,
    /// How long a reply may take, and how long the cluster may be down.
    pub(super) timeout: Duration,
    /// When each node's link was last used.
    used: BTreeMap<usize, Instant>,
    /// The ids of the nodes that the cluster has named so far.
    members: BTreeSet<String>,
    primaries: Vec<usize>,
    /// Each node's [`Links::identity`] when the cluster was last discovered.
    identities: BTreeMap<usize, Option<String>>,
}

impl Links {
    /// Learns the cluster from one node. A wrong address or an unfinished cluster fails at once.
    pub(super) fn open(cx: &Context<'_>, host: String, port: u16) -> Result<Links, Error> {
        let timeout = Duration::from_millis(cx.options.timeout.max(1) as u64);
        let connector = cx.connector.with_timeout(CONNECT_TIMEOUT);
        let client = ClusterClient::new(connector.with_timeout(timeout), Addresses::default());
        let first = client.addresses.number(&host, port);
        let (used, members, primaries, identities) = Default::default();
        let mut links = Links { client, timeout, used, members, primaries, identities };
        let covered: usize = links.view(first)?.iter().map(|node| node.slots().len()).sum();
        if covered < SLOT_COUNT {
            let missing = SLOT_COUNT - covered;
            return Err(Error::Said(format!(
                "{missing} slots have no owner. Make the cluster with `cluster create`, or repair \
                 it with `cluster fix`."
            )));
        }
        Ok(links)
    }

    /// Connects again, and waits until every slot has a primary that serves it.
    pub(super) fn discover(&mut self) -> Result<(), Error> {
        let begun = Instant::now();
        let mut guide = 0;
        loop {
            let count = self.client.addresses.count();
            (0..count).for_each(|node| self.client.disconnect(node));
            let Err(why) = self.learn_from(guide % count) else { return Ok(()) };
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
        for seen in self.view(guide)?.iter().filter(|seen| seen.is_listening_member()) {
            let (node, slots) = (self.client.learn(guide, seen), seen.slots());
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
            let identity = self.identity(node)?;
            self.identities.insert(node, identity.clone());
            if info_field(&state, "cluster_state") != Some("ok") || identity.is_none() {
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
        self.identities.get(&node)?.clone()
    }

    pub(super) fn primaries(&self) -> Vec<usize> {
        self.primaries.clone()
    }

    pub(super) fn shards(&self) -> usize {
        self.primaries
            .iter()
            .filter(|node| Slot::all().any(|slot| self.owner(slot) == **node))
            .count()
    }

    pub(super) fn owner(&self, slot: Slot) -> usize {
        self.client.owner(slot).unwrap_or(0)
    }

    /// A node's address as `host:port`.
    pub(super) fn place(&self, node: usize) -> String {
        self.client.addresses.names().swap_remove(node)
    }

    /// A separate link to a node.
    pub(super) fn connect(&self, node: usize) -> Result<Link, Error> {
        let mut link = self.client.open(node)?;
        expect_member(&self.members, &mut link)?;
        Ok(link)
    }

    /// The node's connection, with this database selected.
    pub(super) fn connection(&mut self, node: usize, database: u32) -> Result<&mut Link, Error> {
        if self.used.insert(node, Instant::now()).is_some_and(|used| used.elapsed() >= IDLE) {
            self.client.disconnect(node);
        }
        let link = self.client.link_with(node, |link| expect_member(&self.members, link))?;
        match link.select(database) {
            Ok(()) => Ok(link),
            Err(LinkError::Refused(why)) => {
                Err(Error::Said(format!("SELECT {database} failed: {}", why.reply)))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a command in database 0, and gives the reply, whatever it is.
    pub(super) fn try_ask<A: AsRef<[u8]>>(
        &mut self,
        node: usize,
        words: &[A],
    ) -> Result<Reply, Error> {
        let reply = self.connection(node, 0).and_then(|connection| Ok(connection.ask(words)?));
        reply.map_err(|failure| {
            self.client.disconnect(node);
            match failure {
                Error::Link(LinkError::Broken(fault)) => {
                    Error::Said(format!("{}: {fault}", self.place(node)))
                }
                failure => failure,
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

/// Fails if an unrelated server has taken a node's address.
fn expect_member(members: &BTreeSet<String>, link: &mut Link) -> Result<(), Error> {
    // The first node is the user's choice. One that has just joined knows the others.
    if members.is_empty() || link.view()?.iter().any(|node| members.contains(&node.id)) {
        return Ok(());
    }
    Err(Error::Said(format!("{} belongs to another cluster.", link.place())))
}
