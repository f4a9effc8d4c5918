//! Open connections to the nodes of a cluster, on which operations act.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tessera_client::cluster::{Connector, Link, LinkError};
use tessera_client::{Reply, info_field};
use tessera_slot::{Slot, SlotSet};

use super::{Context, Error, Finding, Obstacle, Place, text};
use crate::handover::Handover;
use crate::survey::{self, Missing, NodeStatus, Survey};
use crate::usage::NodeUsage;
use crate::view::{SeenNode, show_slots};
use crate::voting::Voting;
use crate::{Refusal, concurrent, names};

/// Flags of nodes that take no part.
const ABSENT: [&str; 3] = ["noaddr", "disconnected", "fail"];

/// How many requests are sent before their replies are checked for errors.
const AT_ONCE: usize = 1000;

/// A durable node refuses an import with this error until the source's next ping.
const UNHEARD_CLAIM: &[u8] = b"ERR This node has not heard the source claim";

/// How long that ping is awaited.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// The refusal of a node that announces its proxy port as its normal one.
const IS_PROXY: &str = "is a proxy port, where a normal port was announced.";

/// Why a node cannot be asked.
enum Absence {
    /// It does not reply.
    Silence(LinkError),
    /// It refuses the login with this error.
    Login(String),
    /// It refuses to describe itself with this error.
    Refusal(String),
    /// The address is a proxy port. The node has this host and normal port.
    Proxy(String, u16),
}

impl From<LinkError> for Absence {
    fn from(error: LinkError) -> Absence {
        match error {
            LinkError::Login(refusal) => Absence::Login(refusal.reply),
            LinkError::Refused(refusal) => Absence::Refusal(refusal.reply),
            error => Absence::Silence(error),
        }
    }
}

/// A node, with a connection to it.
pub struct Node {
    /// Its host, as it was named.
    pub host: String,
    /// The host name that it announces; empty if it has none.
    hostname: String,
    /// Its port for clients.
    pub port: u16,
    pub(super) bus_port: u16,
    /// Its node id.
    pub id: String,
    flags: Vec<String>,
    pub(super) epoch: u64,
    /// The primary that it follows.
    pub primary: Option<String>,
    /// The slots that it serves.
    pub slots: SlotSet,
    /// Slots that it gives away, and to whom.
    pub(super) migrating: BTreeMap<Slot, String>,
    /// Slots that it gets, and from whom.
    pub(super) importing: BTreeMap<Slot, String>,
    /// Its latest report about the voters.
    pub(super) voting: Voting,
    link: Link,
}

impl Node {
    /// Connects to a node, which is asked about itself. The others that it knows come with it.
    pub(super) fn connect(
        cx: &Context<'_>,
        host: &str,
        port: u16,
    ) -> Result<(Node, Vec<SeenNode>), Error> {
        let opened = match Node::open(&cx.connector, host, port) {
            Err(Absence::Proxy(host, port)) => Node::open(&cx.connector, &host, port),
            opened => opened,
        };
        let unusable = |why| Obstacle::Unusable { host: host.to_owned(), port, why }.into();
        opened.map_err(|absence| match absence {
            Absence::Silence(error) => error.into(),
            Absence::Login(why) => Error::Login(why),
            Absence::Refusal(why) => unusable(why),
            Absence::Proxy(..) => unusable(IS_PROXY.to_owned()),
        })
    }

    fn open(
        connector: &Connector,
        host: &str,
        port: u16,
    ) -> Result<(Node, Vec<SeenNode>), Absence> {
        let mut link = connector.open(host, port)?;
        let refused = |why: &[u8]| Err(Absence::Refusal(text(why)));
        let info = link.call(&["INFO", "cluster"])?.text().unwrap_or_default();
        if let Some((host, port)) = node_behind_proxy(&info, host) {
            return Err(Absence::Proxy(host, port));
        }
        if info_field(&info, "cluster_enabled") != Some("1") {
            return refused(b"is not configured as a cluster node.");
        }
        let mut seen = link.view()?;
        let Some(own) = seen.iter().position(|node| node.myself) else {
            return refused(b"does not say who it is: invalid CLUSTER NODES reply");
        };
        let own = seen.remove(own);
        let mut node = Node {
            host: host.to_owned(),
            hostname: own.hostname.clone(),
            port,
            bus_port: own.bus_port,
            id: own.id.clone(),
            flags: Vec::new(),
            epoch: 0,
            primary: None,
            slots: SlotSet::EMPTY,
            migrating: BTreeMap::new(),
            importing: BTreeMap::new(),
            voting: Voting::ask(&mut link)?,
            link,
        };
        node.learn(own);
        Ok((node, seen))
    }

    /// Takes in what it says of itself.
    fn learn(&mut self, own: SeenNode) {
        let open = |slots: Vec<(u16, String)>| {
            slots.into_iter().filter_map(|(slot, id)| Some((Slot::new(slot)?, id))).collect()
        };
        self.slots = own.slots();
        self.flags = own.flags.into_iter().filter(|flag| flag != "myself").collect();
        self.epoch = own.epoch;
        self.primary = own.primary;
        self.migrating = open(own.migrating);
        self.importing = open(own.importing);
    }

    /// All nodes, as it sees them now.
    pub(super) fn view(&mut self) -> Result<Vec<SeenNode>, Error> {
        Ok(self.link.view()?)
    }

    /// Asks it about itself again.
    pub(super) fn look_again(&mut self) -> Result<(), Error> {
        if let Some(own) = self.view()?.into_iter().find(|node| node.myself) {
            self.learn(own);
        }
        Ok(())
    }

    /// Asks it for its status.
    pub(super) fn status(&mut self) -> Result<NodeStatus, Error> {
        let link = &mut self.link;
        let (mut status, seen) = survey::ask(link, &self.host, self.port)?;
        // The user may know the first node's host by another name than the cluster does.
        if let Some(own) = seen.into_iter().find(|node| node.myself && !node.host.is_empty()) {
            status.host = own.host;
        }
        if !status.slots.is_empty() {
            status.refusal = survey::write_refusal(link)?;
            status.usage = NodeUsage::ask_for_doctor(link, &status)?;
        }
        if status.durability.is_some() {
            status.sync_settings = survey::sync_settings(link)?;
            let handover = Handover::ask(link)?;
            status.released = handover.released;
            status.incoming = handover.incoming;
        }
        Ok(status)
    }

    /// Its address as `host:port`.
    pub fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Whether it can serve slots. An arbiter only looks like a primary.
    pub fn is_primary(&self) -> bool {
        self.primary.is_none() && !self.is_arbiter()
    }

    pub(super) fn is_arbiter(&self) -> bool {
        self.voting.arbiters.contains(&self.id)
    }

    /// Sends a command, and gives the reply, whatever it is.
    pub fn try_ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Error> {
        Ok(self.link.ask(words)?)
    }

    /// Sends a command; an error as the reply is a failure.
    pub fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Error> {
        Ok(self.link.call(words)?)
    }

    /// The failure that an error as the reply is.
    pub(super) fn refusal(&self, why: &[u8]) -> Error {
        Refusal::new(self.place(), why).into()
    }

    /// The link to it.
    pub fn link(&mut self) -> &mut Link {
        &mut self.link
    }

    /// A number in a section of its INFO; 0 if it does not report it.
    pub(super) fn info_number(&mut self, section: &str, field: &str) -> Result<u64, Error> {
        let info = self.try_ask(&["INFO", section])?.text().unwrap_or_default();
        Ok(info_field(&info, field).and_then(|value| value.parse().ok()).unwrap_or(0))
    }

    /// The bytes that count toward its `maxmemory`.
    pub(super) fn data_memory(&mut self) -> Result<u64, Error> {
        let info = self.try_ask(&["INFO", "memory"])?.text().unwrap_or_default();
        Ok(crate::accounts::data_memory(&info).unsigned_abs())
    }

    /// Sends many commands; gives their replies in this order. An error as the reply is a failure.
    pub(super) fn ask_all<A: AsRef<[u8]>>(
        &mut self,
        requests: &[Vec<A>],
    ) -> Result<Vec<Reply>, Error> {
        let mut replies = Vec::with_capacity(requests.len());
        for requests in requests.chunks(AT_ONCE) {
            for reply in self.link.ask_all(requests)? {
                if let Reply::Error(why) = reply {
                    return Err(self.refusal(&why));
                }
                replies.push(reply);
            }
        }
        Ok(replies)
    }

    /// Database 0, and the others in which it has keys.
    pub(super) fn used_databases(&mut self) -> Result<BTreeSet<u64>, Error> {
        let info = self.ask(&["INFO", "keyspace"])?.text().unwrap_or_default();
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(info.lines().filter_map(number).chain([0]).collect())
    }

    /// Does some work in a database. The link is in database 0 before and after.
    pub(super) fn in_database<T>(
        &mut self,
        database: u64,
        work: impl FnOnce(&mut Node) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if database == 0 {
            return work(self);
        }
        self.ask(&["SELECT", &database.to_string()])?;
        let outcome = work(self);
        if !matches!(outcome, Err(Error::Link(LinkError::Broken(_)))) {
            self.ask(&["SELECT", "0"])?;
        }
        outcome
    }

    /// How many keys it has in each of these slots, in all databases. Empty slots are left out.
    pub(super) fn key_counts(&mut self, slots: &SlotSet) -> Result<BTreeMap<Slot, u64>, Error> {
        let mut slots = slots.clone();
        if slots.len() > 1
            && let Some(usage) = NodeUsage::ask(&mut self.link, Some(0))?
        {
            let may_have_keys = self.slots.combined(&usage.foreign, |own, foreign| own | foreign);
            slots = slots.combined(&may_have_keys, |asked, filled| asked & filled);
        }
        let request =
            |slot: Slot| vec!["CLUSTER".into(), "COUNTKEYSINSLOT".into(), slot.to_string()];
        let requests: Vec<Vec<String>> = slots.iter().map(request).collect();
        let mut counts = BTreeMap::new();
        for database in self.used_databases()? {
            let replies = self.in_database(database, |node| node.ask_all(&requests))?;
            for (slot, reply) in slots.iter().zip(replies) {
                if let Some(count @ 1..) = reply.integer() {
                    *counts.entry(slot).or_default() += count.unsigned_abs();
                }
            }
        }
        Ok(counts)
    }

    /// How many keys of a slot it has, in all databases.
    pub(super) fn count_keys(&mut self, slot: Slot) -> Result<u64, Error> {
        Ok(self.key_counts(&SlotSet::from_iter([slot]))?.values().sum())
    }

    /// Makes it a replica of the node with this id.
    pub(super) fn replicate(&mut self, id: &str) -> Result<(), Error> {
        self.ask(&["CLUSTER", "REPLICATE", id])?;
        self.primary = Some(id.to_owned());
        Ok(())
    }

    /// Sets the state of a slot: `NODE`, `MIGRATING` or `IMPORTING` with a node's id.
    pub(super) fn set_slot(&mut self, slot: Slot, state: &str, id: &str) -> Result<(), Error> {
        let deadline = Instant::now() + PING_TIMEOUT;
        loop {
            match self.try_ask(&["CLUSTER", "SETSLOT", &slot.to_string(), state, id])? {
                Reply::Error(why)
                    if why.starts_with(UNHEARD_CLAIM) && Instant::now() < deadline =>
                {
                    std::thread::sleep(Duration::from_millis(50));
                }
                Reply::Error(why) => return Err(self.refusal(&why)),
                _ => return Ok(()),
            }
        }
    }

    /// Ends the move of a slot where it stands.
    pub(super) fn close_slot(&mut self, slot: Slot) -> Result<(), Error> {
        self.ask(&["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"]).map(|_| ())
    }

    /// Some lines about it. `replicas`: how many follow it.
    pub fn describe(&self, indent: &str, replicas: usize) -> String {
        let mark = if self.primary.is_none() { 'M' } else { 'S' };
        let (id, place, slots) = (&self.id, self.place(), show_slots(&self.slots));
        let (count, flags) = (self.slots.len(), self.flags.join(","));
        let mut lines = format!(
            "{indent}{mark}: {id} {place}\n{indent}   slots:{slots} ({count} slots) {flags}"
        );
        if let Some(primary) = &self.primary {
            lines.push_str(&format!("\n{indent}   replicates {primary}"));
        } else if replicas > 0 {
            lines.push_str(&format!("\n{indent}   {replicas} additional replica(s)"));
        }
        lines.push('\n');
        lines
    }

    /// Its flags but for `myself`.
    pub fn flags(&self) -> String {
        self.flags.join(",")
    }
}

fn is_absent(node: &SeenNode) -> bool {
    ABSENT.iter().any(|flag| node.has_flag(flag))
}

/// The host of a node; empty if the cluster has lost it.
fn host_of<'a>(node: &'a SeenNode, first_host: &'a str) -> &'a str {
    if node.has_flag("noaddr") { &node.host } else { node.host_or(first_host) }
}

/// A connection to each node that can be reached, with the role and slots that an operation
/// updates as it changes them. [`LiveCluster::survey`] gives a description to show or judge.
pub struct LiveCluster {
    /// The first is the one that was named.
    pub nodes: Vec<Node>,
    /// The nodes that cannot be reached.
    pub missing: Vec<Missing>,
}

impl LiveCluster {
    /// Asks a node for the others, and each for itself.
    pub fn load(cx: &Context<'_>, (host, port): &Place) -> Result<LiveCluster, Error> {
        let (first, mut others) = Node::connect(cx, host, *port)?;
        let mut cluster = LiveCluster { nodes: vec![first], missing: Vec::new() };
        let Context { connector, asks_failed_nodes, .. } = cx;
        // A handshake that is absent is only an address that was given to CLUSTER MEET.
        others.retain(|other| !(*asks_failed_nodes && other.handshake && is_absent(other)));
        cx.check_stop()?;
        let opened = concurrent::each(&others, |other| {
            let host = host_of(other, host);
            let is_asked =
                !host.is_empty() && other.port != 0 && (!is_absent(other) || *asks_failed_nodes);
            is_asked.then(|| Node::open(connector, host, other.port).map(|(node, _)| node))
        });
        cx.check_stop()?;
        for (other, opened) in others.into_iter().zip(opened) {
            cluster.add(cx, other, host, opened);
        }
        for node in &cluster.nodes {
            if let Some(primary) = &node.primary
                && cluster.find(primary).is_none()
                && !(cx.expects_faults && cluster.find_missing(primary).is_some())
            {
                let (place, replica) = (node.place(), cx.replica());
                cx.warn(&format!(
                    "WARNING: {place} claims to be {replica} of unknown node ID {primary}."
                ));
            }
        }
        Ok(cluster)
    }

    /// Adds a node that the first one knows, or notes it as missing. `None`: it was not asked.
    fn add(
        &mut self,
        cx: &Context<'_>,
        other: SeenNode,
        first_host: &str,
        opened: Option<Result<Node, Absence>>,
    ) {
        let host = host_of(&other, first_host);
        let place = match (host, other.port) {
            // Another node has taken its address, and a port alone would not identify it.
            ("", 1..) => other.id.clone(),
            _ => format!("{host}:{}", other.port),
        };
        let mut refusal = None;
        if let Some(opened) = opened {
            match opened {
                // A node in a handshake has a provisional id, and may be a known one.
                Ok(node) if node.id == other.id || other.handshake => {
                    if self.find(&node.id).is_none() {
                        self.nodes.push(node);
                    }
                    return;
                }
                Ok(node) => cx.aside(&format!("{place} is node {} now, not {}", node.id, other.id)),
                Err(Absence::Silence(_)) if is_absent(&other) => {}
                Err(Absence::Silence(why @ LinkError::Unreachable(..))) => {
                    cx.aside(&why.to_string())
                }
                Err(Absence::Silence(failure)) => cx.aside(&format!("{place}: {failure}")),
                Err(Absence::Proxy(..)) => cx.aside(&format!("{place} {IS_PROXY}")),
                Err(Absence::Login(why)) => refusal = Some(Error::Login(why).to_string()),
                Err(Absence::Refusal(why)) => refusal = Some(why),
            }
        }
        if let Some(why) = refusal.clone()
            && !cx.asks_failed_nodes
        {
            cx.found(Finding::Refuses { place: place.clone(), why });
        }
        let host = host.to_owned();
        self.missing.push(Missing { place, host, refusal, ..Missing::of(other) });
    }

    /// The nodes at two different places.
    pub(super) fn pair(&mut self, (source, target): (usize, usize)) -> [&mut Node; 2] {
        self.nodes.get_disjoint_mut([source, target]).expect("two different nodes")
    }

    /// Asks all nodes about themselves again.
    pub(super) fn look_again(&mut self) -> Result<(), Error> {
        self.ask_nodes(Node::look_again).map(drop)
    }

    /// Asks all nodes at the same time. The answers are in the order of `nodes`.
    pub(super) fn ask_nodes<T: Send>(
        &mut self,
        ask: impl Fn(&mut Node) -> Result<T, Error> + Sync,
    ) -> Result<Vec<T>, Error> {
        concurrent::each(&mut self.nodes, ask).into_iter().collect()
    }

    /// The same for the primaries. Each answer comes with its node's place in `nodes`.
    pub(super) fn ask_primaries<T: Send>(
        &mut self,
        ask: impl Fn(&mut Node) -> Result<T, Error> + Sync,
    ) -> Result<Vec<(usize, T)>, Error> {
        let primaries = self.nodes.iter_mut().enumerate().filter(|(_, node)| node.is_primary());
        concurrent::each(primaries, |(at, node)| Ok((at, ask(node)?))).into_iter().collect()
    }

    /// Reads the slots of all nodes again. A missing node gets the unserved slots that any node
    /// lists under it, because a decline returns slots even to a dead source.
    pub(super) fn refresh_slots(&mut self) -> Result<(), Error> {
        self.look_again()?;
        let served: SlotSet = self.nodes.iter().flat_map(|node| node.slots.iter()).collect();
        let ids: BTreeSet<String> = self.missing.iter().map(|node| node.id.clone()).collect();
        let mut listed = BTreeMap::<String, SlotSet>::new();
        let is_missing = |seen: &SeenNode| ids.contains(&seen.id) && !seen.ranges.is_empty();
        let views = self.ask_nodes(|node| {
            Ok(node.view()?.into_iter().filter(is_missing).collect::<Vec<SeenNode>>())
        })?;
        for seen in views.into_iter().flatten() {
            let slots = listed.entry(seen.id.clone()).or_default();
            *slots = slots.combined(&seen.slots(), |before, more| before | more);
        }
        for missing in &mut self.missing {
            let slots = listed.remove(&missing.id).unwrap_or_default();
            missing.slots = slots.combined(&served, |listed, served| listed & !served);
        }
        Ok(())
    }

    /// Asks each node for its status.
    pub fn survey(&mut self) -> Result<Survey, Error> {
        let agrees = super::check::agree(self)?;
        let nodes = self.ask_nodes(Node::status)?;
        Ok(Survey::of(nodes, self.missing.clone(), agrees))
    }

    /// Asks each node a question. Any but the first counts as missing if its connection fails, as
    /// on a host that loses packets.
    pub(super) fn ask_each<T: Send>(
        &mut self,
        cx: &Context<'_>,
        ask: impl Fn(&mut Node) -> Result<T, Error> + Sync,
    ) -> Result<Vec<T>, Error> {
        let mut answers = Vec::new();
        for answer in concurrent::each(&mut self.nodes, ask) {
            match answer {
                Err(Error::Link(why @ LinkError::Broken(_))) if !answers.is_empty() => {
                    let node = self.nodes.remove(answers.len());
                    let place = node.place();
                    cx.aside(&format!("{place}: {why}"));
                    let Node { host, hostname, id, primary, slots, .. } = node;
                    let refusal = None;
                    self.missing.push(Missing {
                        place,
                        host,
                        hostname,
                        id,
                        primary,
                        slots,
                        refusal,
                    });
                }
                answer => answers.push(answer?),
            }
        }
        Ok(answers)
    }

    /// How many primaries cannot be reached.
    pub(super) fn missing_primaries(&self) -> usize {
        let missing = self.missing.iter();
        missing.filter(|node| node.primary.is_none() && !self.is_arbiter(&node.id)).count()
    }

    /// Whether the node with this id is an arbiter. It may be missing.
    pub(super) fn is_arbiter(&self, id: &str) -> bool {
        self.nodes.iter().flat_map(|node| &node.voting.arbiters).any(|arbiter| arbiter == id)
    }

    /// The place of the node with this id in `nodes`.
    pub fn find(&self, id: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.id.eq_ignore_ascii_case(id))
    }

    /// The node with this id, if it cannot be reached.
    pub(super) fn find_missing(&self, id: &str) -> Option<&Missing> {
        self.missing.iter().find(|node| node.id.eq_ignore_ascii_case(id))
    }

    /// The node that cannot be reached and has this `hostname:port`, unless several have it.
    pub(super) fn find_missing_by_name(&self, name: &str) -> Option<&Missing> {
        let has_name = |node: &&Missing| {
            names::on_host(&node.place, &node.hostname).eq_ignore_ascii_case(name)
        };
        let mut all = self.missing.iter().filter(has_name);
        let first = all.next()?;
        all.next().is_none().then_some(first)
    }

    /// The places of all primaries in `nodes`.
    pub fn primaries(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&at| self.nodes[at].is_primary()).collect()
    }

    /// How many replicas the node at this place has.
    pub fn replicas_of(&self, at: usize) -> usize {
        let id = Some(&self.nodes[at].id);
        self.nodes.iter().filter(|node| node.primary.as_ref() == id).count()
    }

    /// The primary with the fewest replicas.
    pub(super) fn neediest_primary(&self) -> Option<usize> {
        self.primaries().into_iter().min_by_key(|&at| self.replicas_of(at))
    }

    /// Lines about all nodes.
    pub fn describe(&self) -> String {
        let lines = self.nodes.iter().enumerate();
        lines.map(|(at, node)| node.describe("", self.replicas_of(at))).collect()
    }
}

/// The normal port that the INFO of a proxy port at `host` names. The node's own IP comes first,
/// since `host` may be a load balancer.
fn node_behind_proxy(info: &str, host: &str) -> Option<Place> {
    let (ip, port) = read_place(info_field(info, "proxy_node_address")?.as_bytes())?;
    Some((if ip.is_empty() { host.to_owned() } else { ip }, port))
}

/// `host:port`, with or without `@bus`. A URI is none: its password would pass for the port.
pub fn read_place(word: &[u8]) -> Option<Place> {
    let word = text(word);
    let word = word.split('@').next().filter(|word| !word.contains("://"))?;
    let (host, port) = word.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
    // redis-cli ignores any text after the digits.
    let digits: String = port.chars().take_while(char::is_ascii_digit).collect();
    Some((host.to_owned(), format!("0{digits}").parse().ok()?))
}

/// The normal port of the node behind a proxy address. Any other address is returned as it is,
/// and so is one that does not reply.
pub fn resolve_proxy(cx: &Context<'_>, (host, port): Place) -> Place {
    let link = cx.expecting_faults().connector.open(&host, port);
    let info = link.and_then(|mut link| link.ask(&["INFO", "cluster"]));
    info.ok().and_then(|info| node_behind_proxy(&info.text()?, &host)).unwrap_or((host, port))
}
