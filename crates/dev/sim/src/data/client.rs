//! Simulated clients: they ask the node that they believe owns a key, follow MOVED and ASK, and
//! give up after a while.
//!
//! A client has a home, which is a host: its packets take that host's ways, so that some clients
//! are on the side of a primary that is cut off. Its process' troubles are not the client's. A
//! client has one request or pipeline under way. It never sends one again: what it does not know
//! stays unknown.

use super::oracle::{Kind, Outcome};
use super::workload::{self, ClientReply, Workload};
use super::{Data, DataOptions, SLOW_CLIENTS, encoded};
use crate::Setup;
use crate::net::{CLIENTS, DATA_LINKS, End, HostId, addr_of, host_at};
use crate::rng::Rng;
use crate::simulation::{Happening, Simulation};
use std::collections::VecDeque;
use tessera_cluster::{Event, LinkId};
use tessera_slot::Slot;

/// The most requests in a pipeline.
const PIPELINE: u64 = 3;
/// How long a client waits for a reply, in milliseconds: at least, and up to so much more.
const REPLY_TIMEOUT: (u64, u64) = (300, 1200);
/// How long a client does nothing between two requests, in milliseconds.
const PAUSE: u64 = 60;
/// WAIT's own time-out, in milliseconds.
const WAIT: &[u8] = b"500";

/// The requests that are to be sent together.
#[derive(Clone, Debug)]
struct Plan {
    /// The number of their key.
    key: usize,
    kinds: Vec<Kind>,
    /// A read of whatever node.
    readonly: bool,
    /// It follows an ASK redirection.
    asking: bool,
}

/// A client's current activity.
#[derive(Clone, Debug, Default)]
enum Doing {
    #[default]
    Nothing,
    Connecting(Plan),
    /// The operations that await their replies, each behind so many that mean nothing.
    Operations {
        pending: VecDeque<(usize, usize)>,
        plan: Plan,
    },
    /// WAIT for the operation with this number.
    Wait {
        number: usize,
    },
}

#[derive(Clone, Debug)]
struct Client {
    home: HostId,
    /// The connection, and the host that it leads to.
    link: Option<(LinkId, HostId)>,
    is_connected: bool,
    doing: Doing,
    received: Vec<u8>,
    /// By key, the host that owns it.
    belief: Vec<HostId>,
    /// By key, the host to which ASK has sent the next request.
    detour: Vec<Option<HostId>>,
    alarm: u64,
    links: u64,
    written: u64,
}

/// All clients.
pub(crate) struct Clients {
    clients: Vec<Client>,
    keys: Vec<Vec<u8>>,
    /// The keys that are still to be read, while clients do nothing else.
    unread: Vec<usize>,
    /// The number of the first operation that counts as such a read.
    last_reads: usize,
    setup: Setup,
    options: DataOptions,
    are_stopped: bool,
    /// How much longer they wait for a reply, in milliseconds.
    pub(super) patience: u64,
}

impl Clients {
    pub(crate) fn new(setup: Setup, options: DataOptions) -> Clients {
        let (keys, owners) = options.workload.keys(setup);
        let client = |number: usize| Client {
            home: number % setup.nodes(),
            link: None,
            is_connected: false,
            doing: Doing::Nothing,
            received: Vec::new(),
            belief: owners.clone(),
            detour: vec![None; owners.len()],
            alarm: 0,
            links: 0,
            written: 0,
        };
        Clients {
            clients: (0..options.clients).map(client).collect(),
            keys,
            setup,
            unread: Vec::new(),
            last_reads: 0,
            options,
            are_stopped: false,
            patience: 0,
        }
    }

    /// The slots of all keys.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.keys.iter().map(|key| Slot::of_key(key)).collect()
    }

    pub(crate) fn keys(&self) -> &[Vec<u8>] {
        &self.keys
    }

    /// The keys that no client deletes, and that are alone in their slots.
    pub(crate) fn lasting_keys(&self) -> Vec<Vec<u8>> {
        let slots = self.slots();
        let is_alone =
            |key: &[u8]| slots.iter().filter(|&&of| of == Slot::of_key(key)).count() == 1;
        self.keys.iter().filter(|key| key[0] != b'r' && is_alone(key)).cloned().collect()
    }

    pub(crate) fn stop(&mut self) {
        self.are_stopped = true;
    }

    /// Chooses a client's next requests, for the key with this number or for any.
    fn plan(&mut self, number: usize, key: Option<usize>, rng: &mut Rng) -> Plan {
        if !self.unread.is_empty() {
            let key = self.unread[rng.below(self.unread.len() as u64) as usize];
            return Plan { key, kinds: vec![Kind::Get], readonly: false, asking: false };
        }
        let key = key.unwrap_or_else(|| rng.below(self.keys.len() as u64) as usize);
        let client = &mut self.clients[number];
        let is_pipeline = self.options.workload == Workload::Strict && rng.one_in(3);
        let count = if is_pipeline { 2 + rng.below(PIPELINE - 1) } else { 1 };
        let mut choose = |_| {
            let token = format!("{:02}.{:07}", number % 100, client.written).into_bytes();
            client.written += 1;
            workload::choose(&self.keys[key], token, self.options.value_bytes, rng)
        };
        let kinds: Vec<Kind> = (0..count).map(&mut choose).collect();
        let readonly = kinds == [Kind::Get]
            && rng.one_in(if self.options.workload == Workload::Strict { 3 } else { 8 });
        Plan { key, kinds, readonly, asking: false }
    }
}

impl Client {
    /// The connection's end here.
    fn end(&self, link: LinkId) -> End {
        End { host: self.home, generation: CLIENTS, link }
    }
}

impl Simulation {
    fn client(&mut self, number: usize) -> Option<&mut Client> {
        self.data.as_mut()?.clients.clients.get_mut(number)
    }

    fn has_transactors(&self) -> bool {
        self.data.as_ref().is_some_and(|data| data.transactors.is_some())
    }

    /// The client's alarm rings after this time.
    fn set_alarm(&mut self, number: usize, after: u64) {
        let at = self.now + after;
        let Some(client) = self.client(number) else { return };
        client.alarm += 1;
        let (host, alarm) = (client.home, client.alarm);
        self.schedule(at, host, CLIENTS, Happening::Client { number, alarm });
    }

    /// The client rests, and then asks for something else.
    fn rest(&mut self, number: usize) {
        if let Some(client) = self.client(number) {
            client.doing = Doing::Nothing;
        }
        let pause = 1 + self.rng.below(PAUSE);
        self.set_alarm(number, self.slowed(pause, SLOW_CLIENTS));
    }

    /// An idle client sends a request to this host at once, preferably for a slot on the move.
    pub(crate) fn hurry_client(&mut self, host: HostId) {
        if self.has_transactors() {
            return self.hurry_transactor(host);
        }
        let Some(Data { clients: all, .. }) = &mut self.data else { return };
        let is_idle = |client: &&mut Client| matches!(client.doing, Doing::Nothing);
        let slots = all.slots();
        let Some((number, client)) = all.clients.iter_mut().enumerate().find(|(_, it)| is_idle(it))
        else {
            return;
        };
        let moves = self.moves.iter().rev();
        let mut own = moves.filter(|(_, it)| it.source == host || it.target == host);
        let moving = own.find_map(|(moved, _)| slots.iter().position(|it| moved.contains(*it)));
        let key = match moving {
            Some(key) if !self.rng.one_in(3) => key,
            _ => self.rng.below(slots.len() as u64) as usize,
        };
        client.belief[key] = host;
        self.begin(number, Some(key));
    }

    pub(crate) fn client_alarm(&mut self, number: usize, alarm: u64) {
        if self.has_transactors() {
            return self.transactor_alarm(number, alarm);
        }
        let Some(client) = self.client(number).filter(|client| client.alarm == alarm) else {
            return;
        };
        match std::mem::take(&mut client.doing) {
            Doing::Nothing => return self.begin(number, None),
            Doing::Connecting(_) | Doing::Wait { .. } => {}
            Doing::Operations { pending, .. } => self.give_up(pending),
        }
        self.believe_somebody(number);
        self.hang_up_client(number);
        self.rest(number);
    }

    fn settle(&mut self, operation: usize, outcome: Outcome) {
        let now = self.now;
        if let Some(data) = &mut self.data {
            data.oracle.replied(operation, outcome, now);
        }
    }

    fn give_up(&mut self, pending: VecDeque<(usize, usize)>) {
        pending.into_iter().for_each(|(_, operation)| self.settle(operation, Outcome::Unknown));
    }

    /// The client's beliefs have led nowhere.
    fn believe_somebody(&mut self, number: usize) {
        let hosts = self.hosts.len() as u64;
        let keys = self.data.as_ref().map_or(1, |data| data.clients.keys.len() as u64);
        let host = self.rng.below(hosts) as HostId;
        // Whoever believes in a node that is gone would do so for each of its keys in turn.
        let key = self.rng.below(keys) as usize;
        if let Some(client) = self.client(number) {
            let believed = client.belief[key];
            client.belief.iter_mut().filter(|of| **of == believed).for_each(|of| *of = host);
        }
    }

    fn hang_up_client(&mut self, number: usize) {
        let Some(client) = self.client(number) else { return };
        client.is_connected = false;
        client.received.clear();
        if let Some((link, _)) = client.link.take() {
            let end = client.end(link);
            self.close(end);
        }
    }

    /// The client asks for something.
    fn begin(&mut self, number: usize, key: Option<usize>) {
        let mut rng = self.rng.clone();
        let hosts = self.hosts.len() as u64;
        let Some(data) = &mut self.data else { return };
        if data.clients.are_stopped && data.clients.unread.is_empty() {
            return;
        }
        let mut plan = data.clients.plan(number, key, &mut rng);
        let (is_strict, setup) = (data.oracle.is_strict, data.clients.setup);
        let (shards, nodes) = (setup.shards, setup.nodes());
        let client = &mut data.clients.clients[number];
        let detour = client.detour[plan.key].take().filter(|_| !plan.readonly);
        plan.asking = detour.is_some();
        let target = match plan.readonly {
            // The hosts of a shard are those with one remainder, as long as no slot has moved.
            true if is_strict && !rng.one_in(4) => {
                (client.belief[plan.key] + shards * rng.below(hosts) as HostId) % nodes
            }
            true => rng.below(hosts) as HostId,
            false => detour.unwrap_or(client.belief[plan.key]),
        };
        let is_there = client.is_connected && !plan.readonly;
        let is_there = is_there && client.link.is_some_and(|(_, host)| host == target);
        let timeout = REPLY_TIMEOUT.0 + rng.below(REPLY_TIMEOUT.1) + data.clients.patience;
        self.rng = rng;
        self.set_alarm(number, timeout);
        if is_there {
            return self.ask(number, plan);
        }
        self.hang_up_client(number);
        let Some(client) = self.client(number) else { return };
        client.links += 1;
        let link = LinkId::Outgoing(DATA_LINKS + ((number as u64) << 20) + client.links);
        client.link = Some((link, target));
        client.doing = Doing::Connecting(plan);
        let end = client.end(link);
        self.open(end, addr_of(target));
    }

    /// Sends the request over the connection.
    fn ask(&mut self, number: usize, plan: Plan) {
        let Some(client) = self.client(number) else { return };
        let Some((link, _)) = client.link else { return };
        let near = client.end(link);
        let Some((connection, _)) = self.net.find(near.host, near.generation, link) else {
            return;
        };
        let far = self.net.connections[&connection].ends[1];
        let process = (far.host, far.generation);
        let node = self.hosts[far.host].process.as_ref().and_then(|process| process.data.as_ref());
        let is_primary = self.hosts[far.host].generation == far.generation
            && node.is_some_and(|node| !node.is_replica());
        let now = self.now;
        let Some(data) = &mut self.data else { return };
        let key = &data.clients.keys[plan.key];
        let (mut pending, mut bytes, mut pipeline) = (VecDeque::new(), Vec::new(), None);
        for kind in &plan.kinds {
            let at = data.oracle.asked((key.clone(), kind.clone()), process, is_primary, now);
            let operation = &mut data.oracle.operations[at];
            operation.pipeline = *pipeline.get_or_insert(operation.asked);
            operation.is_readonly = plan.readonly;
            let first: Option<&[u8]> = match (plan.readonly, plan.asking) {
                (true, _) => Some(b"READONLY"),
                (false, asking) => asking.then_some(b"ASKING"),
            };
            first.inspect(|word| bytes.extend_from_slice(&encoded(&[word])));
            let commands = workload::encode(key, kind, &mut bytes);
            pending.push_back((usize::from(first.is_some()) + commands - 1, at));
        }
        self.send(near, bytes.into());
        if let Some(client) = self.client(number) {
            client.doing = Doing::Operations { pending, plan };
        }
    }

    /// Something happened to a client's connection.
    pub(crate) fn client_event(&mut self, event: Event) {
        let Some(LinkId::Outgoing(name)) = crate::net::link_of(&event) else { return };
        let number = ((name - DATA_LINKS) >> 20) as usize;
        if self.has_transactors() {
            return self.transactor_event(number, event);
        }
        let is_present =
            |client: &Client| client.link.is_some_and(|(link, _)| link == LinkId::Outgoing(name));
        let Some(client) = self.client(number).filter(|client| is_present(client)) else { return };
        match event {
            Event::LinkConnected { .. } => {
                client.is_connected = true;
                if let Doing::Connecting(plan) = std::mem::take(&mut client.doing) {
                    self.ask(number, plan);
                }
            }
            Event::Packet { bytes, .. } => {
                client.received.extend_from_slice(&bytes);
                self.read_replies(number);
            }
            Event::LinkDown { .. } => {
                client.link = None;
                client.is_connected = false;
                client.received.clear();
                match std::mem::take(&mut client.doing) {
                    Doing::Nothing => return,
                    Doing::Connecting(_) | Doing::Wait { .. } => {}
                    Doing::Operations { pending, .. } => self.give_up(pending),
                }
                self.believe_somebody(number);
                self.rest(number);
            }
            _ => {}
        }
    }

    fn read_replies(&mut self, number: usize) {
        while let Some(client) = self.client(number)
            && !client.received.is_empty()
            && let Some((reply, len)) = workload::parse(&client.received)
        {
            client.received.drain(..len);
            match std::mem::take(&mut client.doing) {
                Doing::Operations { pending, plan } => self.replied(number, pending, plan, reply),
                Doing::Wait { number: operation } => {
                    if let Ok(Some(count)) = reply {
                        self.wait_completed(number, operation, &count);
                    }
                    self.rest(number);
                }
                Doing::Nothing | Doing::Connecting(_) => {}
            }
        }
    }

    /// The next reply to a client's requests has come.
    fn replied(
        &mut self,
        number: usize,
        mut pending: VecDeque<(usize, usize)>,
        plan: Plan,
        reply: ClientReply,
    ) {
        let (skip, operation) = pending.pop_front().expect("nobody replies unasked");
        let is_done = reply.is_ok();
        // The reason for EXECABORT is in an earlier reply.
        // A replica's ASK is good only for the read that got it, since the replica may lag.
        let teaches = |error: &&String| {
            !(error.starts_with("EXECABORT") || plan.readonly && error.starts_with("ASK "))
        };
        if let Some(error) = reply.as_ref().err().filter(teaches) {
            self.learn(number, plan.key, error);
        }
        let Some(data) = &mut self.data else { return };
        // A redirection ends a transaction with EXECABORT.
        let is_redirection =
            |it: &str| ["MOVED", "ASK", "EXECABORT"].iter().any(|to| it.starts_with(to));
        data.oracle.counts.errors += u64::from(reply.as_ref().is_err_and(|it| !is_redirection(it)));
        let (kind, is_strict) =
            (data.oracle.operations[operation].kind.clone(), data.oracle.is_strict);
        match reply {
            _ if skip > 0 => pending.push_front((skip - 1, operation)),
            Ok(value) => {
                let is_last_read =
                    kind == Kind::Get && !plan.readonly && operation >= data.clients.last_reads;
                data.clients.unread.retain(|key| !is_last_read || *key != plan.key);
                self.settle(operation, Outcome::Acknowledged(workload::judged(&kind, value)));
            }
            Err(error) if error.starts_with("UNCOMMITTED") => {
                self.settle(operation, Outcome::Unknown)
            }
            Err(_) => self.settle(operation, Outcome::Refused),
        }
        if let Some(client) = self.client(number).filter(|_| !pending.is_empty()) {
            client.doing = Doing::Operations { pending, plan };
            return;
        }
        if plan.readonly {
            self.hang_up_client(number);
        }
        if is_done && kind != Kind::Get && !is_strict && self.rng.one_in(3) {
            return self.ask_wait(number, operation);
        }
        self.rest(number);
    }

    /// The clients read each key from its primary, and then stop. Gives the keys that they could
    /// not read within this time, in milliseconds.
    pub fn read_all_keys(&mut self, limit: u64) -> Vec<String> {
        if self.has_transactors() {
            return self.make_final_reads(limit);
        }
        let Some(Data { clients, oracle, .. }) = &mut self.data else { return Vec::new() };
        (clients.unread, clients.last_reads) =
            ((0..clients.keys.len()).collect(), oracle.operations.len());
        if std::mem::replace(&mut clients.are_stopped, true) {
            (0..clients.clients.len()).for_each(|number| self.rest(number));
        }
        let unread = |sim: &Simulation| -> Vec<String> {
            let clients = sim.data.iter().map(|data| &data.clients);
            let keys = clients.flat_map(|all| all.unread.iter().map(|&key| &all.keys[key]));
            keys.map(|key| key.escape_ascii().to_string()).collect()
        };
        self.run_while_looking_every(100, limit, |sim| !unread(sim).is_empty());
        unread(self)
    }

    /// The promise of durable writes begins or ends for the oracle. The clients go on with new keys
    /// in the same slots.
    pub fn expect_durable(&mut self, is_promised: bool) {
        if self.has_transactors() {
            self.renew_workload();
        }
        let Some(data) = &mut self.data else { return };
        data.oracle.is_promised = is_promised;
        data.clients.keys.iter_mut().for_each(|key| key.push(b'.'));
    }

    /// An error says who owns the key, or that this node does not know.
    fn learn(&mut self, number: usize, key: usize, error: &str) {
        let asked = error.strip_prefix("ASK ");
        let address =
            error.strip_prefix("MOVED ").or(asked).and_then(|rest| rest.split(' ').nth(1));
        let ip = address.and_then(|address| address.rsplit_once(':')?.0.parse().ok());
        match ip.and_then(host_at) {
            Some(owner) => {
                if let Some(client) = self.client(number) {
                    match asked {
                        Some(_) => client.detour[key] = Some(owner),
                        None => client.belief[key] = owner,
                    }
                }
            }
            None => self.believe_somebody(number),
        }
    }

    fn ask_wait(&mut self, number: usize, operation: usize) {
        let Some(data) = &self.data else { return };
        let replicas = data.clients.setup.replicas.to_string();
        let Some(client) = self.client(number) else { return };
        let Some((link, _)) = client.link else { return };
        client.doing = Doing::Wait { number: operation };
        let end = client.end(link);
        self.send(end, encoded(&[b"WAIT", replicas.as_bytes(), WAIT]));
        let timeout = REPLY_TIMEOUT.0 + self.rng.below(REPLY_TIMEOUT.1);
        self.set_alarm(number, timeout);
    }

    /// WAIT was answered: if the reply means every process that follows the primary, that is a
    /// promise.
    fn wait_completed(&mut self, number: usize, operation: usize, count: &[u8]) {
        let Some(client) = self.client(number) else { return };
        let Some((link, _)) = client.link else { return };
        let near = client.end(link);
        let Some((connection, _)) = self.net.find(near.host, near.generation, link) else {
            return;
        };
        let far = self.net.connections[&connection].ends[1];
        let count = std::str::from_utf8(count).ok().and_then(|count| count.parse().ok());
        let follows = |host: &HostId| {
            let process = self.hosts[*host].process.as_ref();
            process.is_some_and(|process| process.following == Some(far.host))
        };
        let replicas = (0..self.hosts.len()).filter(follows);
        let mut holders: Vec<_> =
            replicas.map(|host| (host, self.hosts[host].generation)).collect();
        let is_all =
            !holders.is_empty() && count.is_some_and(|count: usize| count >= holders.len());
        holders.push((far.host, far.generation));
        let Some(data) = &mut self.data else { return };
        if is_all && let Some(moment) = data.oracle.waited((far.host, far.generation), far.link) {
            data.oracle.promised(operation, moment, holders);
        }
    }
}
