//! `verify --transactions`: clients of the proxy ports, and some cluster clients on the same keys.
//!
//! Their requests and their checker are in [`crate::verify::transactions`].

use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_client::cluster::{ClusterClient, Link, LinkError};

use super::Run;
use super::client::{DELETE_TIMEOUT, Errors, FINAL_READ_TIMEOUT, REDIRECTIONS_MAX, RETRY_PAUSE};
use super::verdict::{Counts, Verdict};
use crate::Refusal;
use crate::ops::{Context, Error, text};
use crate::random::Random;
use crate::verify::code;
use crate::verify::transactions::{Port, Request, Workload};

/// How long a client waits for a reply. A proxy port lets commands wait through a failover.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that the clients share, beside the [`Run`].
struct Shared<'a> {
    run: &'a Run,
    /// The proxy ports, as numbers of addresses.
    proxies: Vec<usize>,
    workload: Mutex<Workload>,
    errors: Mutex<Errors>,
}

struct Client<'a> {
    shared: &'a Shared<'a>,
    port: Port,
    random: Random,
    /// The node that it asks, unless it has heard of a slot's owner.
    node: usize,
    nodes: ClusterClient,
}

pub(super) fn verify(cx: &Context<'_>, run: &Run) -> Result<Verdict, Error> {
    let slots = run.targets.iter().map(|target| target.slot).collect();
    let workload = Mutex::new(Workload::new(&run.prefix, slots));
    let shared = Shared { run, proxies: proxies(run)?, workload, errors: Mutex::default() };
    run.work(cx, |number, pause| {
        let is_direct = run.routes.is_cluster && number % 4 == 3;
        Client::new(&shared, if is_direct { Port::Cluster } else { Port::Proxy }, number)
            .work(pause);
    })?;
    let elapsed = run.start.elapsed();

    cx.step("Reading all keys a last time");
    let (mut last, reads) = (Client::new(&shared, Port::Proxy, 0), shared.workload().final_reads());
    let unread = insist(&reads, FINAL_READ_TIMEOUT, |read| last.perform(read.clone()));
    if insist(&reads, DELETE_TIMEOUT, |read| last.delete(read)) > 0 {
        cx.warn(&format!("Some keys under {} could not be deleted.", run.prefix));
    }
    let (workload, errors) = (shared.workload(), lock(&shared.errors).clone());
    let mut counts = Counts::default();
    workload.history().iter().for_each(|one| counts.note_transaction(one));
    let keys = reads.iter().map(|read| read.keys().count()).sum();
    let found = workload.check(&run.addresses.names());
    Ok(Verdict::new(counts, found, errors, (unread, keys), elapsed))
}

/// The proxy ports of a cluster's nodes. A server that says it is alone may be one itself.
fn proxies(run: &Run) -> Result<Vec<usize>, Error> {
    let (nodes, mut proxies) = (run.routes.nodes(), Vec::new());
    if !run.routes.is_cluster {
        return Ok(nodes);
    }
    let directive =
        if run.connector.options.tls.is_some() { "tls-proxy-port" } else { "proxy-port" };
    for (host, port) in nodes.into_iter().map(|node| run.addresses.get(node)) {
        let asked = run
            .connector
            .open(&host, port)
            .and_then(|mut it| it.ask(&["CONFIG", "GET", directive]));
        if let Ok(Reply::Error(why)) = &asked {
            return Err(Refusal::new(format!("{host}:{port}"), why).into());
        }
        let port = asked.ok().and_then(|reply| reply.field(directive)?.text()?.parse().ok());
        proxies
            .extend(port.filter(|port| *port != 0).map(|port| run.addresses.number(&host, port)));
    }
    if proxies.is_empty() {
        return Err(Error::NoProxyPort { directive });
    }
    Ok(proxies)
}

/// Tries something with each read until it succeeds. Gives how many keys are left once nothing has
/// succeeded for `timeout`.
fn insist(reads: &[Request], timeout: Duration, mut act: impl FnMut(&Request) -> bool) -> usize {
    for (at, read) in reads.iter().enumerate() {
        let start = Instant::now();
        while !act(read) {
            if start.elapsed() >= timeout {
                return reads[at..].iter().map(|read| read.keys().count()).sum();
            }
            thread::sleep(RETRY_PAUSE);
        }
    }
    0
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no client panics")
}

impl Shared<'_> {
    fn workload(&self) -> MutexGuard<'_, Workload> {
        lock(&self.workload)
    }

    fn note_error(&self, label: String) {
        *lock(&self.errors).entry(label).or_default() += 1;
    }
}

impl<'a> Client<'a> {
    fn new(shared: &'a Shared<'a>, port: Port, number: usize) -> Client<'a> {
        let random = Random::new(number as u64);
        let nodes = shared.run.client(REPLY_TIMEOUT);
        let mut client = Client { shared, port, random, node: 0, nodes };
        client.choose_node();
        client
    }

    fn choose_node(&mut self) {
        let nodes = match self.port {
            Port::Proxy => &self.shared.proxies,
            Port::Cluster => &self.shared.run.routes.nodes(),
        };
        self.node = nodes[self.random.below(nodes.len() as u64) as usize];
    }

    /// Sends requests until the run is over.
    fn work(mut self, pause: Duration) {
        while !self.shared.run.is_over.load(Ordering::Relaxed) {
            let mut below = |bound: usize| self.random.below(bound as u64) as usize;
            let request = self.shared.workload().choose(self.port, &mut below);
            thread::sleep(if self.perform(request) { pause } else { pause.max(RETRY_PAUSE) });
        }
    }

    /// Sends a request, and records it. Gives whether it has succeeded.
    fn perform(&mut self, mut request: Request) -> bool {
        let (shared, run, slot) = (self.shared, self.shared.run, request.slot());
        let (mut node, begin) = (self.nodes.owner(slot).unwrap_or(self.node), run.start.elapsed());
        for redirections in 0.. {
            let Ok(link) = self.nodes.link(node) else {
                shared.note_error("no connection".to_owned());
                self.leave(node);
                return false;
            };
            let has_replied = exchange(link, &mut request).is_ok();
            let error = request.errors().next().map(|why| text(code(why)));
            let error = if has_replied { error } else { Some("no reply".to_owned()) };
            let Some(error) = error else { break };
            shared.note_error(error);
            let follows =
                has_replied && self.port == Port::Cluster && redirections < REDIRECTIONS_MAX;
            let Some(to) = follows.then(|| request.redirect()).flatten() else {
                self.leave(node);
                break;
            };
            node = self.nodes.follow(node, slot, &to);
        }
        let end = run.start.elapsed();
        shared.workload().record(&request, node, [begin, end])
    }

    /// Deletes the keys of a read. Gives whether that has succeeded.
    fn delete(&mut self, read: &Request) -> bool {
        let words: Vec<&str> = ["UNLINK"].into_iter().chain(read.keys()).collect();
        let reply = self.nodes.ask(self.node, &words);
        let is_done = matches!(reply, Ok(Reply::Integer(_)));
        if !is_done {
            self.leave(self.node);
        }
        is_done
    }

    /// Closes the connection to a node, since a late reply would pass for the next one.
    fn leave(&mut self, node: usize) {
        self.nodes.forget(node);
        self.choose_node();
    }
}

/// Sends all rounds of a request, which keeps their replies.
fn exchange(link: &mut Link, request: &mut Request) -> Result<(), LinkError> {
    let connection = &mut link.connection;
    loop {
        let commands = request.next_round();
        if commands.is_empty() {
            return Ok(());
        }
        connection.send_all(&commands)?;
        for _ in commands {
            request.replies.push(connection.receive()?);
        }
    }
}
