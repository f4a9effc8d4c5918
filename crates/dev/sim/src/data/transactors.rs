//! The clients of [`Workload::Transactions`](super::Workload). Their requests and their oracle are
//! those of `tessera cluster verify --transactions`.
//!
//! Most clients speak to the proxy port of any node, and keep to it until it fails them. The others
//! are cluster clients. Each has a home, as in `client.rs`.

use super::oracle::{Oracle, Rule};
use super::{Data, DataOptions, SLOW_CLIENTS};
use crate::Setup;
use crate::net::{CLIENTS, DATA_LINKS, End, HostId, PROXY_PORT, addr_of, host_at, ip_of};
use crate::simulation::{Happening, Simulation};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tessera_admin::verify::transactions::{Port, Request, Workload};
use tessera_admin::verify::{code, refusal};
use tessera_client::ReplyParser;
use tessera_cluster::{Event, LinkId};
use tessera_slot::Slot;

/// How long a client waits for its replies, in milliseconds: at least, and up to so much more.
const REPLY_TIMEOUT: (u64, u64) = (500, 5000);
/// How long a client does nothing between two requests, in milliseconds.
const PAUSE: u64 = 60;
/// The errors that only a cluster client may get.
const REDIRECTIONS: [&str; 4] = ["MOVED", "ASK", "TRYAGAIN", "CROSSSLOT"];

/// A request that is under way.
struct Pending {
    request: Request,
    begin: Duration,
    /// How many replies it has when its present round is over.
    awaited: usize,
    is_final: bool,
    redirections: u32,
}

struct Client {
    home: HostId,
    port: Port,
    /// The host that it speaks to, and the connection, made or being made.
    host: HostId,
    link: Option<LinkId>,
    parser: ReplyParser,
    pending: Option<Pending>,
    /// The owners of slots, as a cluster client has heard of them.
    belief: BTreeMap<Slot, HostId>,
    alarm: u64,
    links: u64,
}

/// All such clients.
pub(crate) struct Transactors {
    clients: Vec<Client>,
    pub(super) slots: Vec<Slot>,
    pub(super) workload: Workload,
    /// Counts the workloads of the run.
    workloads: u64,
    pub(super) are_stopped: bool,
    /// The final reads that no client is making.
    unread: Vec<Request>,
}

impl Transactors {
    /// The keys are in two slots of each shard.
    pub(super) fn new(setup: Setup, options: DataOptions) -> Transactors {
        let of_shard = |shard| [0, 1000].map(|at| (setup.slots_of(shard).0 + at) as u16);
        let slots: Vec<Slot> = (0..setup.shards).flat_map(of_shard).filter_map(Slot::new).collect();
        let client = |number: usize| Client {
            home: number % setup.nodes(),
            port: if number % 4 == 3 { Port::Cluster } else { Port::Proxy },
            host: number % setup.nodes(),
            link: None,
            parser: ReplyParser::default(),
            pending: None,
            belief: BTreeMap::new(),
            alarm: 0,
            links: 0,
        };
        Transactors {
            clients: (0..options.clients).map(client).collect(),
            workload: Workload::new("0", slots.clone()),
            slots,
            workloads: 0,
            are_stopped: false,
            unread: Vec::new(),
        }
    }

    /// Tells the oracle of the anomalies so far. The requests under way have unknown outcomes.
    pub(super) fn judge(&self, oracle: &mut Oracle, hosts: usize, now: u64) {
        if !oracle.is_promised {
            return;
        }
        let (mut workload, end) = (self.workload.clone(), oracle.time(now));
        for client in &self.clients {
            if let Some(Pending { request, begin, .. }) = &client.pending {
                workload.record(request, client.host, [*begin, end]);
            }
        }
        workload.forget(&oracle.lost);
        let nodes: Vec<String> = (0..hosts).map(|host| format!("host {host}")).collect();
        for found in workload.check(&nodes) {
            let (kind, evidence) = (found.kind.name(), found.evidence.join("\n  "));
            let text = format!("{kind} in {}: {}\n  {evidence}", found.key, found.summary);
            oracle.violated(Rule::Serializable, found.at.as_millis() as u64, text);
        }
    }
}

impl Simulation {
    fn transactors(&mut self) -> (&mut Transactors, &mut Oracle) {
        let Some(Data { transactors: Some(all), oracle, .. }) = &mut self.data else {
            unreachable!("the run has another workload")
        };
        (all, oracle)
    }

    fn transactor(&mut self, number: usize) -> &mut Client {
        &mut self.transactors().0.clients[number]
    }

    fn set_transactor_alarm(&mut self, number: usize, (least, more): (u64, u64)) {
        let at = self.now + least + self.rng.below(more);
        let client = self.transactor(number);
        client.alarm += 1;
        let (host, alarm) = (client.home, client.alarm);
        self.schedule(at, host, CLIENTS, Happening::Client { number, alarm });
    }

    pub(super) fn transactor_alarm(&mut self, number: usize, alarm: u64) {
        match self.transactor(number) {
            client if client.alarm != alarm => {}
            Client { pending: Some(_), .. } => self.leave_node(number),
            _ => self.begin_transaction(number),
        }
    }

    /// An idle client sends a request to this host at once.
    pub(super) fn hurry_transactor(&mut self, host: HostId) {
        let clients = &self.transactors().0.clients;
        let idle: Vec<usize> =
            (0..clients.len()).filter(|&it| clients[it].pending.is_none()).collect();
        if idle.is_empty() {
            return;
        }
        let number = idle[self.rng.below(idle.len() as u64) as usize];
        if self.transactor(number).host != host {
            self.disconnect_transactor(number);
        }
        let client = self.transactor(number);
        client.host = host;
        client.belief.clear();
        self.begin_transaction(number);
    }

    fn begin_transaction(&mut self, number: usize) {
        let (mut rng, now) = (self.rng.clone(), self.now);
        let (all, oracle) = self.transactors();
        let client = &mut all.clients[number];
        let request = match all.are_stopped {
            true => all.unread.pop_if(|_| client.port == Port::Proxy),
            false => {
                Some(all.workload.choose(client.port, &mut |it| rng.below(it as u64) as usize))
            }
        };
        let Some(request) = request else { return };
        let host = client.belief.get(&request.slot()).copied().unwrap_or(client.host);
        let (begin, is_final) = (oracle.time(now), all.are_stopped);
        client.pending = Some(Pending { request, begin, awaited: 0, is_final, redirections: 0 });
        self.rng = rng;
        self.set_transactor_alarm(number, REPLY_TIMEOUT);
        self.send_request_to(number, host);
    }

    fn send_request_to(&mut self, number: usize, host: HostId) {
        let client = self.transactor(number);
        if client.host == host && client.link.is_some() {
            return self.send_round(number);
        }
        self.disconnect_transactor(number);
        let client = self.transactor(number);
        client.links += 1;
        let link = LinkId::Outgoing(DATA_LINKS + ((number as u64) << 20) + client.links);
        (client.host, client.link) = (host, Some(link));
        let end = End { host: client.home, generation: CLIENTS, link };
        let is_proxy = client.port == Port::Proxy;
        self.open(end, if is_proxy { (ip_of(host), PROXY_PORT).into() } else { addr_of(host) });
    }

    fn disconnect_transactor(&mut self, number: usize) {
        let client = self.transactor(number);
        client.parser = ReplyParser::default();
        if let Some(link) = client.link.take() {
            let end = End { host: client.home, generation: CLIENTS, link };
            self.close(end);
        }
    }

    /// The client gives its node up, and its request.
    fn leave_node(&mut self, number: usize) {
        self.end_request(number);
        self.disconnect_transactor(number);
        let other = self.rng.below(self.hosts.len() as u64) as HostId;
        let client = self.transactor(number);
        let left = std::mem::replace(&mut client.host, other);
        client.belief.retain(|_, owner| *owner != left);
    }

    /// Sends the next commands of a request, or ends it.
    fn send_round(&mut self, number: usize) {
        let Client { pending: Some(pending), link: Some(link), home, belief, port, .. } =
            self.transactor(number)
        else {
            return;
        };
        let (commands, slot) = (pending.request.next_round(), pending.request.slot());
        if !commands.is_empty() {
            pending.awaited = pending.request.replies.len() + commands.len();
            let (mut bytes, end) =
                (Vec::new(), End { host: *home, generation: CLIENTS, link: *link });
            commands.iter().for_each(|command| tessera_client::encode(&mut bytes, command));
            return self.send(end, bytes.into());
        }
        if *port == Port::Cluster
            && pending.redirections < 4
            && let Some(to) = pending.request.redirect()
            && let Some(host) = to.host.parse().ok().and_then(host_at)
        {
            pending.redirections += 1;
            belief.extend((!to.asks).then_some((slot, host)));
            return self.send_request_to(number, host);
        }
        let has_error = pending.request.errors().next().is_some();
        // Now and then a client tries another node for no reason.
        match has_error || self.rng.one_in(30) {
            true => self.leave_node(number),
            false => self.end_request(number),
        }
    }

    /// Records a request, if there is one, and lets the client rest.
    fn end_request(&mut self, number: usize) {
        let Some(Pending { mut request, begin, is_final, .. }) =
            self.transactor(number).pending.take()
        else {
            return;
        };
        let owner = |key: &str| self.owner_of(Slot::of_key(key.as_bytes()));
        let (spans, now) = (request.keys().map(owner).collect::<BTreeSet<_>>().len() > 1, self.now);
        let (all, oracle) = self.transactors();
        let Client { host, port, .. } = all.clients[number];
        for error in request.errors() {
            let is_lawful = match refusal(error) {
                Some(code) => port == Port::Cluster || !REDIRECTIONS.contains(&code),
                None => matches!(code(error), b"UNCOMMITTED" | b"UNBLOCKED"),
            };
            if !is_lawful {
                let text = format!("host {host} replies {} to {request:?}", error.escape_ascii());
                oracle.violated(Rule::Serializable, now, text);
            }
        }
        let is_done = all.workload.record(&request, host, [begin, oracle.time(now)]);
        oracle.counts.acknowledged += u64::from(is_done);
        oracle.counts.spanning += u64::from(is_done && spans && request.is_atomic_write());
        if is_final && !is_done {
            request.replies.clear();
            all.unread.push(request);
        }
        self.set_transactor_alarm(number, (1, self.slowed(PAUSE, SLOW_CLIENTS)));
    }

    /// A host that takes the writes of a slot.
    fn owner_of(&self, slot: Slot) -> Option<HostId> {
        let serves = |process: &crate::process::Process| process.serves.contains(slot);
        self.hosts.iter().position(|host| host.process.as_ref().is_some_and(serves))
    }

    /// Something happened to a client's connection.
    pub(super) fn transactor_event(&mut self, number: usize, event: Event) {
        let client = self.transactor(number);
        match event {
            _ if client.link != crate::net::link_of(&event) => {}
            Event::LinkConnected { .. } => self.send_round(number),
            Event::Packet { bytes, .. } => {
                client.parser.feed(&bytes);
                let pending = client.pending.as_mut().expect("nobody replies unasked");
                while let Some(reply) = client.parser.next_reply().expect("a node speaks RESP") {
                    pending.request.replies.push(reply);
                }
                assert!(pending.request.replies.len() <= pending.awaited, "{:?}", pending.request);
                if pending.request.replies.len() == pending.awaited {
                    self.send_round(number);
                }
            }
            _ => self.leave_node(number),
        }
    }

    /// The history so far is judged, and the clients go on with new keys in the same slots.
    pub(super) fn renew_workload(&mut self) {
        let (hosts, now) = (self.hosts.len(), self.now);
        let (all, oracle) = self.transactors();
        all.judge(oracle, hosts, now);
        (0..all.clients.len()).for_each(|number| self.leave_node(number));
        let (all, _) = self.transactors();
        all.workloads += 1;
        all.workload = Workload::new(&all.workloads.to_string(), all.slots.clone());
    }

    /// The clients end their requests, and read all keys. Gives the first key of each read that
    /// they could not make within this time, in milliseconds.
    pub(super) fn make_final_reads(&mut self, limit: u64) -> Vec<String> {
        let open = |sim: &Simulation| -> Vec<String> {
            let all = sim.data.iter().flat_map(|data| &data.transactors);
            let pending = all.clone().flat_map(|all| &all.clients).flat_map(|it| &it.pending);
            let requests = pending.map(|it| &it.request).chain(all.flat_map(|all| &all.unread));
            requests.flat_map(|request| request.keys().next().map(str::to_owned)).collect()
        };
        self.transactors().0.are_stopped = true;
        self.run_while(limit, |sim| !open(sim).is_empty());
        let (all, _) = self.transactors();
        all.unread = all.workload.final_reads();
        (0..all.clients.len()).for_each(|number| self.set_transactor_alarm(number, (1, 1)));
        self.run_while(limit, |sim| !open(sim).is_empty());
        open(self)
    }
}
