//! The proxy port: the driver of [`Proxy`], as `server/src/io/proxy.rs` and `links.rs` are.
//!
//! Links go over the simulated network, that to the node itself too.
//!
//! Deliberately not here: clients that do not read, which pause their jobs.

use super::conn::{LIMITS, number_of};
use super::node::Node;
use super::{Ctx, Output};
use crate::net::{HostId, PROXY_LINKS, host_at};
use crate::simulation::{Happening, Simulation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_client::ReplyParser;
use tessera_cluster::{Event, LinkId};
use tessera_engine::{Engine, Mail, Park};
use tessera_proxy::{Effect, JobResult, Proxy};
use tessera_replication::Held;
use tessera_resp::{Reply, Step};
use tessera_slot::NodeId;
use tessera_table::Args;

/// A node's coordinator.
pub(crate) struct Coordinator {
    pub(super) proxy: Proxy,
    /// The open links, each with the bytes that wait until it is connected.
    links: BTreeMap<LinkId, Option<Vec<u8>>>,
    /// When it will be polled at the latest, in milliseconds since the run began.
    alarm: Option<u64>,
}

impl Coordinator {
    pub(super) fn new(engine: &Arc<Engine>, seed: u64) -> Coordinator {
        let proxy = Proxy::new(Arc::clone(engine), 0, seed);
        Coordinator { proxy, links: BTreeMap::new(), alarm: None }
    }
}

fn link_of(link: tessera_proxy::LinkId) -> LinkId {
    LinkId::Outgoing(PROXY_LINKS + link.0)
}

/// The coordinator's name for the link of an event, if it is one of its own.
pub(super) fn own_link(event: &Event) -> Option<tessera_proxy::LinkId> {
    let Some(LinkId::Outgoing(number)) = crate::net::link_of(event) else { return None };
    number.checked_sub(PROXY_LINKS).map(tessera_proxy::LinkId)
}

impl Node {
    pub(crate) fn advance_coordinator(&mut self, ctx: &Ctx<'_>) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.proxy.advance(ctx.now.mono, ctx.now.unix);
        }
    }

    /// Something has happened to a link of the coordinator.
    pub(super) fn on_link(&mut self, own: tessera_proxy::LinkId, event: Event, ctx: &mut Ctx<'_>) {
        let (Some(coordinator), link) = (&mut self.coordinator, link_of(own)) else { return };
        match (event, coordinator.links.get_mut(&link)) {
            (Event::LinkConnected { .. }, Some(waiting)) => {
                ctx.out.extend(waiting.take().map(|bytes| Output::Send { link, bytes }));
            }
            (Event::LinkConnected { .. }, None) => ctx.out.push(Output::Close { link }),
            (Event::Packet { bytes, .. }, Some(_)) => coordinator.proxy.received(own, &bytes),
            (Event::LinkDown { .. }, Some(_)) => {
                coordinator.links.remove(&link);
                coordinator.proxy.closed(own, "the connection has ended");
            }
            _ => {}
        }
    }

    /// Gives the coordinator the job of a client that has been parked for it, with the next
    /// commands that can travel together.
    pub(super) fn submit_job(&mut self, link: LinkId, park: Park, ctx: &Ctx<'_>) {
        let Some(mut conn) = self.conns.remove(&link) else { return };
        let mut spans = Vec::new();
        while !park.runs_again()
            && let Ok(Step::Command { len, .. }) =
                conn.parser.next(&mut conn.input, LIMITS, &mut spans)
            && self.with_iteration(ctx.now.unix, |iteration| {
                let args = Args::new(&conn.input[..len], &spans);
                self.engine.join_job(iteration, &mut conn.session, args)
            })
        {
            conn.input.drain(..len);
            spans.clear();
        }
        let job = self.engine.take_job(&mut conn.session).expect("it was parked with one");
        self.coordinator.as_mut().expect("the run has a proxy port").proxy.submit(job, true);
        self.conns.insert(link, conn);
    }

    /// Lets the coordinator go on, and with it the clients whose jobs are done.
    pub(crate) fn run_coordinator(&mut self, ctx: &mut Ctx<'_>) {
        self.advance_coordinator(ctx);
        while let Some(coordinator) = &mut self.coordinator {
            let mut effects = Vec::new();
            let stats = self.engine.stats.thread(0);
            let counts = &mut ctx.oracle.counts;
            let counters = [
                (&stats.batched, &mut counts.batched),
                (&stats.conflicts, &mut counts.contended),
                (&stats.spanning_scripts, &mut counts.scripts),
                (&stats.dry_runs, &mut counts.dry_runs),
                (&stats.runs_on_copies, &mut counts.runs_on_copies),
            ];
            let before = counters.each_ref().map(|(counter, _)| counter.load(Relaxed));
            coordinator.proxy.poll(&mut effects);
            for ((counter, count), before) in counters.into_iter().zip(before) {
                *count += counter.load(Relaxed) - before;
            }
            if effects.is_empty() {
                return self.deliver_notes(ctx);
            }
            effects.into_iter().for_each(|effect| self.carry_out(effect, ctx));
        }
    }

    fn carry_out(&mut self, effect: Effect, ctx: &mut Ctx<'_>) {
        let Some(Coordinator { proxy, links, .. }) = &mut self.coordinator else { return };
        match effect {
            Effect::Connect { link: own, node } => {
                let view = self.host.noted().routing.clone();
                let host_of = |node: NodeId| host_at(view?.node(node)?.ip?);
                let Some(host) = node.map_or(Some(ctx.me.0), host_of) else {
                    return proxy.closed(own, "it has no address");
                };
                links.insert(link_of(own), Some(Vec::new()));
                ctx.out.push(Output::Connect { link: link_of(own), host });
            }
            Effect::Send { link, bytes } => match links.get_mut(&link_of(link)) {
                Some(Some(waiting)) => waiting.extend(bytes),
                Some(None) => ctx.out.push(Output::Send { link: link_of(link), bytes }),
                None => {}
            },
            Effect::Close(link) | Effect::Reset(link) => {
                links.remove(&link_of(link));
                ctx.out.push(Output::Close { link: link_of(link) });
            }
            Effect::Output { client, bytes } => {
                proxy.resume(client);
                let Some(&link) = self.conns.keys().find(|it| number_of(**it) == client) else {
                    return;
                };
                let reply = Reply { buf: bytes, ..Reply::default() };
                self.send_reply(link, reply, ctx);
            }
            Effect::Blocked(_) | Effect::Delayed(_) => {}
            Effect::Recovery(_) => ctx.oracle.counts.recovery_steps += 1,
            Effect::Done { client, result } => {
                let is_its = |(link, _): &(&LinkId, _)| number_of(**link) == client;
                let Some((&link, conn)) = self.conns.iter_mut().find(is_its) else { return };
                let mut reply = Reply::default();
                match result {
                    JobResult::Replies(bytes) => reply.buf = bytes,
                    JobResult::Exec(result) => conn.session.finish_exec(result),
                }
                self.unpark(link, reply, ctx);
            }
            // Only runs with autopilot give an address to another node while coordinators work.
            Effect::Warn(text)
                if ctx.has_autopilot && text.ends_with("another server has its address") => {}
            Effect::Warn(text) => panic!("host {} warns: {text}", ctx.me.0),
        }
    }

    /// Writes the notes for other coordinators among the responses of their links.
    fn deliver_notes(&mut self, ctx: &mut Ctx<'_>) {
        let (engine, mut mail) = (Arc::clone(&self.engine), Mail::default());
        let queue = engine.push.pubsub.queue(0);
        if queue.has_mail() {
            queue.take(&mut mail);
        }
        for delivery in mail.deliveries() {
            for to in delivery.receivers() {
                let is_its = |(link, _): &(&LinkId, _)| number_of(**link) == to.client;
                let Some((&link, conn)) = self.conns.iter_mut().find(is_its) else { continue };
                let mut reply = Reply::default();
                let is_of_write = delivery.write(&mut conn.session, &mut reply);
                let depends = engine.message_dependence().filter(|_| is_of_write);
                conn.hold(Held::Message, 0..reply.buf.len(), depends, &self.gate);
                self.send_reply(link, reply, ctx);
            }
        }
    }
}

impl Simulation {
    fn coordinator(&mut self, host: HostId) -> Option<&mut Coordinator> {
        self.hosts[host].process.as_mut()?.data.as_mut()?.coordinator.as_mut()
    }

    /// Sees that a node's coordinator is polled when it is due.
    pub(super) fn set_proxy_alarm(&mut self, host: HostId) {
        let Some(due) = self.coordinator(host).and_then(|it| it.proxy.next_due()) else { return };
        let (now, at) = (self.now, self.moment_of(host, due).max(self.now + 1));
        let Some(Coordinator { alarm, .. }) = self.coordinator(host) else { return };
        if alarm.is_none_or(|set| set <= now || at < set) {
            *alarm = Some(at);
            self.schedule(at, host, self.hosts[host].generation, Happening::ProxyDue);
        }
    }

    pub(crate) fn proxy_alarm(&mut self, host: HostId) {
        let now = self.now;
        if self.is_running(host) && self.coordinator(host).is_some_and(|it| it.alarm == Some(now)) {
            self.with_node(host, |_, _| {});
        }
    }

    /// Sets `proxy-max-hold-time` on all running nodes, until they restart.
    pub fn set_hold_time(&mut self, millis: u32) {
        for node in self.hosts.iter().filter_map(|host| host.node()) {
            let mut config = (*node.engine.config()).clone();
            config.proxy.max_hold_time = millis;
            node.engine.set_config(config);
        }
    }

    /// Sends each pipeline over its own connection to a running host's proxy port, all at once.
    /// Returns the milliseconds until each has had its replies, and the last of those.
    ///
    /// # Panics
    /// If that takes more than a minute.
    pub fn time_pipelines(
        &mut self,
        host: HostId,
        pipelines: &[Vec<Vec<String>>],
    ) -> Vec<(u64, tessera_client::Reply)> {
        let mut links = Vec::new();
        self.with_node(host, |node, ctx| {
            for commands in pipelines {
                let mut bytes = Vec::new();
                commands.iter().for_each(|command| tessera_client::encode(&mut bytes, command));
                let link = node.fresh_link();
                node.timed_replies.insert(link, Vec::new());
                node.accepted(link, ctx).session.be_proxied();
                node.received(link, &bytes, ctx);
                links.push((link, ReplyParser::default(), commands.len()));
            }
        });
        let begun = self.now;
        let mut results = vec![None; pipelines.len()];
        while results.contains(&None) {
            assert!(self.now - begun < 60_000, "replies are missing: {results:?}");
            self.run_for(1);
            let node = self.hosts[host].process.as_mut().and_then(|it| it.data.as_mut());
            let replies = &mut node.expect("the host runs").timed_replies;
            for ((link, parser, missing), result) in links.iter_mut().zip(&mut results) {
                parser.feed(&replies.insert(*link, Vec::new()).unwrap_or_default());
                while let Some(reply) = parser.next_reply().expect("a node speaks RESP") {
                    *missing -= 1;
                    *result = (*missing == 0).then_some((self.now - begun, reply));
                }
            }
        }
        results.into_iter().flatten().collect()
    }

    /// Whether a transaction holds keys at a running primary, or has left a decision there.
    pub fn has_open_transactions(&self) -> bool {
        let nodes = self.hosts.iter().filter(|host| !host.paused);
        let nodes = nodes.filter_map(|host| host.process.as_ref()?.data.as_deref());
        nodes.filter(|node| !node.is_replica()).any(|node| node.engine.transactions.pin(|_| true))
    }
}
