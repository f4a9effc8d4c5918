//! A connection to a node's clients' port, at the node: requests are run as they arrive.
//!
//! The peer is a client or a replica; what makes it a replica is its [`ReplicaSender`]. Replicas
//! are sent the stream before the client gets its reply, as in the server.

use super::digest::Touched;
use super::node::Node;
use super::sender::ReplicaSender;
use super::{Bug, Ctx, Output};
use std::ops::Range;
use std::sync::Arc;
use tessera_cluster::LinkId;
use tessera_engine::{ClientInfo, DelayedReply, Mode, Outcome, Park, Session};
use tessera_log::ReplId;
use tessera_replication::{Gate, Held, HeldReplies, Release};
use tessera_resp::{Limits, Reply, RequestParser, Step};
use tessera_slot::{Millis, Offset};
use tessera_table::{Args, Flags};

/// The limits on a connection's requests.
pub(crate) const LIMITS: Limits = Limits { max_bulk: 512 << 20, authenticated: true };

/// A connection.
pub(crate) struct Conn {
    pub(crate) session: Session,
    pub(super) input: Vec<u8>,
    pub(super) parser: RequestParser,
    parked: Option<Park>,
    /// The replies that have not left, the number of bytes before them, and their holds.
    output: Vec<u8>,
    gone: u64,
    pub(crate) held: HeldReplies,
    pub(crate) sender: Option<ReplicaSender>,
    /// Where in which replication log this client's last write stands.
    last_write: Option<(ReplId, Offset)>,
    /// The keys of the transaction that is being queued.
    touched: Touched,
}

impl Conn {
    fn new(id: u64, now: u64) -> Conn {
        let info = ClientInfo::new(id, String::new(), String::new(), -1, 0, now);
        Conn {
            session: Session::new(Arc::new(info), true),
            input: Vec::new(),
            parser: RequestParser::new(),
            parked: None,
            output: Vec::new(),
            gone: 0,
            held: HeldReplies::default(),
            sender: None,
            last_write: None,
            touched: Touched::default(),
        }
    }

    /// Holds a reply that depends on the log. Its place is counted from the output's end.
    pub(super) fn hold(
        &mut self,
        kind: Held,
        place: Range<usize>,
        depends: Option<Offset>,
        gate: &Gate,
    ) {
        let at = |at: usize| self.gone + (self.output.len() + at) as u64;
        if self.session.brings_slots() {
            self.held.note_import();
        }
        if let Some(offset) = depends {
            self.held.hold(kind, at(place.start)..at(place.end), offset, gate.generation);
        }
    }

    /// Takes the output that the gate lets go. True: the connection must end after it.
    fn release(&mut self, gate: &Gate, now: Millis) -> (Vec<u8>, bool) {
        let mut must_close = false;
        let len = loop {
            match self.held.release(gate, now.0 * 1000, drop) {
                Release::All => break self.output.len(),
                Release::Until(end) => break (end - self.gone) as usize,
                Release::Failed => {
                    must_close |= self.held.fail(&mut self.output, self.gone, gate, now.0 * 1000).1;
                }
            }
        };
        self.gone += len as u64;
        (self.output.drain(..len).collect(), must_close)
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.sender.as_ref().is_some_and(|sender| sender.session.state().name().is_some())
    }
}

/// The number of a client behind a link.
pub(crate) fn number_of(link: LinkId) -> u64 {
    let (LinkId::Outgoing(number) | LinkId::Accepted(number)) = link;
    2 * number + u64::from(matches!(link, LinkId::Outgoing(_)))
}

impl Node {
    /// Closes the connections whose clients the engine has killed.
    pub(crate) fn close_killed(&mut self, ctx: &mut Ctx<'_>) {
        let killed = self.conns.iter().filter(|(_, conn)| conn.session.info.is_killed());
        let links: Vec<LinkId> = killed.map(|(link, _)| *link).collect();
        links.into_iter().for_each(|link| self.close(link, ctx));
    }

    /// Takes a new connection.
    pub(crate) fn accepted(&mut self, link: LinkId, ctx: &Ctx<'_>) -> &mut Conn {
        self.conns.entry(link).or_insert(Conn::new(number_of(link), ctx.now.unix.0))
    }

    /// Runs a command of an operator, who does not wait. Gives the reply.
    pub(crate) fn order(&mut self, words: &[&[u8]], ctx: &mut Ctx<'_>) -> Vec<u8> {
        let (link, reply) = self.ask(&super::encoded(words), ctx);
        self.forget(link);
        reply.buf
    }

    /// Runs requests on a new connection, and returns the replies instead of sending them.
    pub(super) fn ask(&mut self, requests: &[u8], ctx: &mut Ctx<'_>) -> (LinkId, Reply) {
        let link = self.fresh_link();
        self.accepted(link, ctx).input.extend_from_slice(requests);
        self.check_pulse(ctx);
        let mut reply = Reply::default();
        self.run(link, &mut reply, ctx);
        self.send_to_all(ctx);
        (link, reply)
    }

    /// Begins a command of an operator who waits for the reply. An earlier one is given up.
    pub(crate) fn begin_request(&mut self, request: &[u8], ctx: &mut Ctx<'_>) {
        let link = self.replace_request();
        self.accepted(link, ctx);
        self.received(link, request, ctx);
    }

    /// Drops the operator's last request, and returns the link for the next one.
    pub(super) fn replace_request(&mut self) -> LinkId {
        let link = self.fresh_link();
        if let Some((earlier, _)) = self.request.replace((link, Vec::new())) {
            self.forget(earlier);
        }
        link
    }

    /// Bytes have come over an accepted connection.
    pub(crate) fn received(&mut self, link: LinkId, bytes: &[u8], ctx: &mut Ctx<'_>) {
        let Some(conn) = self.conns.get_mut(&link) else { return };
        conn.input.extend_from_slice(bytes);
        if self.load.runs_command() && !conn.is_replica() {
            return;
        }
        self.check_pulse(ctx);
        let mut reply = Reply::default();
        self.run(link, &mut reply, ctx);
        self.send_to_all(ctx);
        self.send_reply(link, reply, ctx);
        self.look_at_parked(ctx);
        self.send_to_all(ctx);
    }

    /// Serves what has come during a slow command.
    pub(super) fn run_all_input(&mut self, ctx: &mut Ctx<'_>) {
        for link in self.conns.keys().copied().collect::<Vec<_>>() {
            self.received(link, &[], ctx);
        }
    }

    pub(super) fn send_reply(&mut self, link: LinkId, reply: Reply, ctx: &mut Ctx<'_>) {
        let Some(conn) = self.conns.get_mut(&link) else { return };
        conn.output.extend(reply.buf);
        if self.load.runs_command() {
            return;
        }
        let (bytes, must_close) = conn.release(&self.gate, ctx.now.mono);
        if let Some((_, response)) = self.request.as_mut().filter(|(of, _)| *of == link) {
            response.extend(bytes);
        } else if let Some(replies) = self.timed_replies.get_mut(&link) {
            replies.extend(bytes);
        } else if !bytes.is_empty() {
            ctx.out.push(Output::Send { link, bytes });
        }
        if must_close {
            self.close(link, ctx);
        }
    }

    /// Sends the held replies that may leave now, or have failed.
    pub(crate) fn release_replies(&mut self, ctx: &mut Ctx<'_>) {
        let holding = self.conns.iter().filter(|(_, conn)| !conn.held.is_empty());
        for link in holding.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.send_reply(link, Reply::default(), ctx);
        }
        let waits = self.conns.values().any(|conn| !conn.held.is_empty());
        if waits && self.commit.note_readers(ctx.now.mono) {
            self.acknowledge(ctx);
        }
    }

    /// Runs the whole requests that have come, until one has to wait.
    fn run(&mut self, link: LinkId, reply: &mut Reply, ctx: &mut Ctx<'_>) {
        loop {
            let Some(conn) = self.conns.get_mut(&link).filter(|conn| conn.parked.is_none()) else {
                return;
            };
            let mut spans = Vec::new();
            let len = match conn.parser.next(&mut conn.input, LIMITS, &mut spans) {
                Ok(Step::Command { len, .. }) => len,
                Ok(Step::Incomplete { .. }) => return,
                Err(_) => return self.close(link, ctx),
            };
            let raw = conn.input[..len].to_vec();
            if spans.is_empty() {
                conn.input.drain(..len);
                self.sign_of_life(link, ctx);
                continue;
            }
            let args = Args::new(&raw, &spans);
            let outcome = self.execute(link, args, reply, ctx);
            let Some(conn) = self.conns.get_mut(&link) else { return };
            match outcome {
                Outcome::Wait(park) if park.runs_again() => conn.parked = Some(park),
                outcome => {
                    conn.input.drain(..len);
                    self.go_on(link, args, outcome, ctx);
                }
            }
            if let Outcome::Wait(park @ Park::Proxy { .. }) = outcome {
                self.submit_job(link, park, ctx);
            }
        }
    }

    fn go_on(&mut self, link: LinkId, args: Args<'_>, outcome: Outcome, ctx: &mut Ctx<'_>) {
        match outcome {
            Outcome::Next => {}
            Outcome::Wait(mut park) => {
                // A time-out is told by the wall clock, and kept by the other.
                if let Park::Blocked { deadline: Some(deadline) } = &mut park {
                    *deadline = ctx.now.mono.plus(deadline.since(ctx.now.unix));
                }
                if let Some(conn) = self.conns.get_mut(&link) {
                    conn.parked = Some(park);
                }
            }
            Outcome::Replication => self.replication_command(link, args, ctx),
            Outcome::Close | Outcome::Foreign => self.close(link, ctx),
        }
    }

    /// Runs one command of a client.
    fn execute(
        &mut self,
        link: LinkId,
        args: Args<'_>,
        reply: &mut Reply,
        ctx: &mut Ctx<'_>,
    ) -> Outcome {
        let engine = Arc::clone(&self.engine);
        let Some(mut conn) = self.conns.remove(&link) else { return Outcome::Close };
        let room = self.make_room(ctx);
        let (before, start) = (engine.log.offset(), reply.buf.len());
        let prepared = engine.prepare(args);
        let is_write = prepared.command.is_some_and(|command| command.flags.contains(Flags::WRITE));
        if ctx.bug == Some(Bug::ForgetsWrites) && args.is(0, "set") && ctx.rng.one_in(20) {
            reply.ok();
            self.conns.insert(link, conn);
            return Outcome::Next;
        }
        let outcome = self.with_iteration(ctx.now.unix, |iteration| {
            let mut global = Some(engine.keyspace.enter(0));
            engine.execute(&mut global, iteration, &mut conn.session, prepared, args, reply)
        });
        self.judge_room(room, reply.buf.get(start..).unwrap_or_default(), ctx);
        conn.touched.note(&prepared, args);
        if !conn.session.is_in_transaction() {
            self.digest.look_after(&engine, std::mem::take(&mut conn.touched));
        }
        if args.is(0, "flushall") && outcome == Outcome::Next {
            ctx.oracle.flushed(ctx.me);
        }
        self.note_append(before, ctx);
        if is_write && engine.log.offset() > before {
            conn.last_write = Some((engine.log.identity().id, engine.log.offset()));
        }
        if args.is(0, "wait") && outcome == Outcome::Next {
            ctx.oracle.wait_completed((ctx.me, link), conn.last_write);
        }
        if ctx.bug == Some(Bug::RefusesWhatItDoes) && is_write && ctx.rng.one_in(50) {
            reply.buf.truncate(start);
            reply.error("ERR no");
        }
        if !matches!(outcome, Outcome::Wait(_)) {
            let depends = conn.session.depends.take();
            let kind = Held::of_reply(std::mem::take(&mut conn.session.has_popped));
            conn.hold(kind, start..reply.buf.len(), depends, &self.gate);
        }
        self.conns.insert(link, conn);
        outcome
    }

    /// Lets clients go on whose condition has come true.
    pub(crate) fn look_at_parked(&mut self, ctx: &mut Ctx<'_>) {
        if self.load.runs_command() {
            return;
        }
        let parked: Vec<(LinkId, Park)> = self
            .conns
            .iter()
            .filter_map(|(link, conn)| conn.parked.map(|park| (*link, park)))
            .collect();
        for (link, park) in parked {
            match park {
                Park::Acknowledged { .. } if self.engine.mode().intersects(Mode::REPLICA) => {
                    let mut reply = Reply::default();
                    reply.error("UNBLOCKED force unblock from blocking operation");
                    self.send_reply(link, reply, ctx);
                    self.close(link, ctx);
                }
                Park::Acknowledged { promise, deadline, runs_again } => {
                    let before = self.engine.log.offset();
                    let reached = self.engine.host().acknowledged(promise);
                    self.note_append(before, ctx);
                    if reached >= promise.replicas || deadline.is_some_and(|at| at <= ctx.now.unix)
                    {
                        let mut reply = Reply::default();
                        if runs_again && let Some(conn) = self.conns.get_mut(&link) {
                            conn.session.replicas_confirmed = Some(reached >= promise.replicas);
                            self.unpark(link, reply, ctx);
                            continue;
                        }
                        reply.integer(reached as i64);
                        self.wait_ends(link, reply, ctx);
                    }
                }
                Park::Blocked { deadline: Some(deadline) } if deadline <= ctx.now.mono => {
                    let info = self.conns.get(&link).map(|conn| &conn.session.info);
                    if let Some(reply) = info.and_then(|info| self.engine.time_out(0, info)) {
                        self.unblock(link, reply, ctx);
                    }
                }
                Park::Locked(_) | Park::Memory { .. } => self.unpark(link, Reply::default(), ctx),
                Park::WritesPaused if !self.engine.mode().awaits_failover() => {
                    self.unpark(link, Reply::default(), ctx);
                }
                Park::Backlog if !self.engine.mode().awaits_commit() => {
                    self.unpark(link, Reply::default(), ctx);
                }
                _ => {}
            }
        }
    }

    /// Gives blocked clients the replies that the engine has for them.
    pub(crate) fn deliver_replies(&mut self, ctx: &mut Ctx<'_>) {
        loop {
            let replies = std::mem::take(&mut self.host.noted().replies);
            if replies.is_empty() {
                return;
            }
            for (client, reply) in replies {
                if let Some(link) =
                    self.conns.keys().copied().find(|link| number_of(*link) == client)
                {
                    self.unblock(link, reply, ctx);
                }
            }
        }
    }

    fn unblock(&mut self, link: LinkId, delayed: DelayedReply, ctx: &mut Ctx<'_>) {
        let reply = Reply { buf: delayed.bytes, ..Reply::default() };
        if let Some(conn) = self.conns.get_mut(&link) {
            let kind = Held::of_reply(delayed.has_popped);
            conn.hold(kind, 0..reply.buf.len(), delayed.depends, &self.gate);
        }
        if delayed.close {
            self.send_reply(link, reply, ctx);
            return self.close(link, ctx);
        }
        self.unpark(link, reply, ctx);
    }

    fn wait_ends(&mut self, link: LinkId, reply: Reply, ctx: &mut Ctx<'_>) {
        let Some(conn) = self.conns.get(&link) else { return };
        ctx.oracle.wait_completed((ctx.me, link), conn.last_write);
        self.unpark(link, reply, ctx);
    }

    pub(super) fn unpark(&mut self, link: LinkId, mut reply: Reply, ctx: &mut Ctx<'_>) {
        if let Some(conn) = self.conns.get_mut(&link) {
            conn.parked = None;
            self.run(link, &mut reply, ctx);
            self.send_to_all(ctx);
            self.send_reply(link, reply, ctx);
        }
    }
}
