//! The event loop of an I/O thread.

use super::accepting::Accepting;
use super::batch::Batch;
use super::buffers::Holders;
use super::conn::{Conn, Flushed, State};
use super::conns::{ConnId, Conns};
use super::drain::{Drain, DrainStage};
use super::forwarding::Throttle;
use super::held::Holding;
use super::linger::Lingering;
use super::long::LongCommands;
use super::proxy::Coordinator;
use super::spare::{KEEP_BUFFER, Spare, UncountedTraffic};
use super::waiting::Waiting;
use crate::net::accept::{Accepted, Listener, Place, PlaceKind, Transport};
use crate::server::Server;
use crate::server::mailbox::{Mailbox, Message};
use crate::system::logging::limited;
use crate::system::ticks::Rate;
use crate::system::time;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_config::Config;
use tessera_engine::{ClientInfo, Iteration, Limits, Mail, Park, Session, client_memory_limit};
use tessera_platform::poll::{EventFlags, Events, Poller};
use tessera_slot::Millis;

/// Events taken from the poller at a time.
pub(super) const EVENTS: usize = 256;
/// This many times 256 KiB of output is made in a loop iteration, 16 MiB, for the clients that ask
/// for so much. Without the limit replies that are not read would cost the thread's other clients
/// any time, the more such clients there are.
const SHARES: u32 = 64;
/// Bytes of requests longer than a buffer that are read in a loop iteration.
const READ_BUDGET: usize = 2 << 20;
/// Tokens of listeners begin here; those of connections are below.
pub(super) const LISTENER: u64 = 1 << 32;
/// The token of the mailbox.
const MAILBOX: u64 = 1 << 33;
/// Tokens of connections that are closed in one direction begin here.
const LINGERING: u64 = 1 << 34;
/// Tokens of the coordinator's links begin here.
pub(super) const LINKS: u64 = 1 << 35;

/// An I/O thread.
pub(crate) struct IoThread {
    pub(super) index: usize,
    pub(super) server: Arc<Server>,
    pub(super) inbox: Inbox,
    pub(super) poller: Poller,
    pub(super) accepting: Accepting,
    pub(super) settings: Settings,
    pub(super) conns: Conns,
    pub(super) clock: Clock,
    pub(super) lists: Lists,
    pub(super) waiting: Waiting,
    pub(super) budget: Budget,
    pub(super) holders: Holders,
    pub(super) throttle: Throttle,
    /// The connections that have places beyond `maxclients`.
    pub(super) reserved: Vec<ConnId>,
    pub(super) batch: Batch,
    pub(super) long: LongCommands,
    /// Connections that are closed in one direction.
    pub(super) lingering: Lingering,
    pub(super) drain: Drain,
    /// Empty buffers.
    pub(super) spare: Spare,
    pub(super) pace: Pace,
    /// `None` until the proxy port, or a transaction that spans shards, needs one.
    pub(super) coordinator: Option<Box<Coordinator>>,
}

/// Messages from other threads.
pub(super) struct Inbox {
    mailbox: Arc<Mailbox>,
    /// The messages for subscribers that were delivered last. Their buffers serve the next ones.
    pub(super) published: Mail,
    /// The thread was asked to end.
    pub(super) quit: bool,
}

/// The time, as it is read once in a loop iteration.
pub(super) struct Clock {
    /// Unix ms. Commands go by it.
    pub(super) now: Millis,
    /// The monotonic clock. Time limits go by it, since nobody can set it.
    pub(super) steady: Millis,
    /// The rate of the processor's counter, which times commands.
    pub(super) rate: Rate,
    /// The value of that counter when the clocks were read.
    read_at: u64,
}

impl Clock {
    fn new() -> Clock {
        let (now, steady) = (time::unix(), time::monotonic());
        Clock { now, steady, rate: Rate::default(), read_at: crate::system::ticks::now() }
    }

    /// Whether the clocks were read too long before the counter has reached `ticks`.
    #[inline]
    pub(super) fn is_stale(&self, ticks: u64) -> bool {
        let nanos = ticks.saturating_sub(self.read_at) as f64 * self.rate.nanos_per_tick;
        nanos >= Iteration::CLOCK_NANOS as f64
    }

    pub(super) fn read(&mut self, ticks: u64) {
        (self.now, self.steady, self.read_at) = (time::unix(), time::monotonic(), ticks);
    }
}

/// The configuration, as this thread last loaded it.
pub(super) struct Settings {
    pub(super) config: Arc<Config>,
    /// The same, for a command that others run in the middle of.
    lent: Option<Arc<Config>>,
    version: u64,
    /// `maxmemory-clients`.
    pub(super) client_memory_limit: usize,
    /// Which calls stand out.
    pub(super) limits: Limits,
}

impl Settings {
    fn of(server: &Server) -> Settings {
        let config = server.engine.config();
        let client_memory_limit = client_memory_limit(&config);
        let (lent, limits) = (Some(Arc::clone(&config)), server.engine.observed.limits(&config));
        let version = server.engine.config_version();
        Settings { config, lent, version, client_memory_limit, limits }
    }

    /// The configuration, for a command during which the thread may load another one.
    pub(super) fn lend(&mut self) -> Arc<Config> {
        self.lent.take().unwrap_or_else(|| Arc::clone(&self.config))
    }

    pub(super) fn take_back(&mut self, config: Arc<Config>) {
        if Arc::ptr_eq(&config, &self.config) {
            self.lent = Some(config);
        }
    }
}

/// Connections with which something is to be done in this iteration.
#[derive(Default)]
pub(super) struct Lists {
    /// They have input to parse.
    pub(super) ready: Vec<ConnId>,
    /// Room for `run_ready`.
    pub(super) more: Vec<ConnId>,
    /// Their input has changed.
    pub(super) touched: Vec<ConnId>,
    /// They are to be flushed at the end of the iteration.
    pub(super) dirty: Vec<ConnId>,
    /// An empty list, for the next one that is worked through.
    spare: Vec<ConnId>,
    /// Their commands of the present batch wait.
    pub(super) parks: Vec<(Park, ConnId)>,
    /// The commands that the current batch has left to the server, with their connections.
    pub(super) replication_commands: Vec<(ConnId, Vec<Vec<u8>>)>,
    /// The connections of replicas.
    pub(super) senders: Vec<ConnId>,
    /// A client that waited has got its reply in this iteration.
    pub(super) replies_to_waiters: bool,
}

/// The budget of one iteration, shared by all clients of the thread.
#[derive(Default)]
pub(super) struct Budget {
    /// How often much output (`MUCH_OUTPUT`) may still be made in this iteration.
    pub(super) shares: u32,
    /// The arguments that slot migrations have run in this iteration.
    pub(super) imported: usize,
    /// Connections that rest until the next iteration.
    pub(super) resting: Vec<ConnId>,
    /// Connections that rest until the next iteration and got nothing of this one: they come first
    /// then.
    pub(super) passed_over: Vec<ConnId>,
    /// Bytes of large requests that may still be read in this iteration.
    pub(super) read: usize,
    /// Steps of TLS handshakes that may still be made in this iteration.
    pub(super) handshakes: u32,
    /// Loop iterations in which not all could be read.
    iterations: usize,
    /// A connection has got so much input in this iteration that the memory of clients is looked at
    /// before it is run.
    pub(super) much_input: bool,
}

/// The schedule of periodic work.
#[derive(Default)]
pub(super) struct Pace {
    /// The end of the last iteration, by the processor's counter.
    pub(super) iteration_ended: Millis,
    pub(super) next_scan: Millis,
    pub(super) work: super::spread::Work,
    /// Clients are not chosen to be evicted again before this time.
    pub(super) next_eviction: Millis,
    /// The last round of giving memory back that this thread took part in.
    pub(super) purged: u64,
}

impl IoThread {
    /// A thread which serves `listeners` (the first thread does) and what its mailbox brings.
    pub(crate) fn new(
        index: usize,
        server: Arc<Server>,
        listeners: Vec<Listener>,
    ) -> std::io::Result<IoThread> {
        let poller = Poller::new()?;
        let mailbox = Arc::clone(&server.mailboxes[index]);
        poller.add(mailbox.descriptor(), MAILBOX, EventFlags::IN)?;
        let lingering = Lingering::of_one_of(server.io_threads);
        let budget = Budget { shares: SHARES, read: READ_BUDGET, ..Budget::default() };
        let accepting = Accepting { listeners: Vec::new(), next_thread: index, resume_at: None };
        let spare = Spare::new(Holding::at(Arc::clone(&server.commits.gate)));
        let mut thread = IoThread {
            index,
            settings: Settings::of(&server),
            server,
            inbox: Inbox { mailbox, published: Mail::default(), quit: false },
            poller,
            accepting,
            conns: Conns::default(),
            clock: Clock::new(),
            lists: Lists::default(),
            waiting: Waiting::default(),
            budget,
            batch: Batch::default(),
            long: LongCommands::default(),
            lingering,
            drain: Drain::default(),
            spare,
            pace: Pace::default(),
            holders: Holders::default(),
            throttle: Throttle::default(),
            reserved: Vec::new(),
            coordinator: None,
        };
        thread.listen(Transport::Tcp, listeners)?;
        Ok(thread)
    }

    /// Serves until told to quit. `before_closing` is called when the listeners are closed, and the
    /// connections are still open.
    pub(crate) fn run(mut self, before_closing: impl FnOnce()) {
        super::deliver::begin(self.index);
        let mut events = Events::with_capacity(EVENTS);
        while !self.inbox.quit {
            if let Err(error) = self.step(&mut events) {
                tracing::error!("The event loop cannot wait: {error}");
                break;
            }
        }
        self.accepting.listeners.clear();
        before_closing();
    }

    /// Waits until something is to be done, and does it. `events` is room for what the poller
    /// tells.
    pub(super) fn step(&mut self, events: &mut Events) -> rustix::io::Result<()> {
        let wait = if self.long.depth > 0 { 0 } else { self.wait_ms() };
        match self.poller.wait(events, Duration::from_millis(wait)) {
            Ok(()) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error),
        }
        if !self.is_admin() {
            self.server.halt.wait();
        }
        let began = crate::system::ticks::now();
        self.clock.read(began);
        let steady = self.clock.steady;
        self.inbox.mailbox.busy_since.store(steady.0, Relaxed);
        self.note_generation();
        self.waiting.wait_budget.renew();
        self.load_config();
        if let Some(cluster) = &self.server.cluster {
            let node_timeout = self.settings.config.cluster.node_timeout;
            cluster.check_pulse(&self.server.engine, self.clock.steady, node_timeout);
        }
        self.advance_coordinator();
        // A client that was not read from in this iteration is the first in the next one.
        if self.budget.read == 0 {
            self.budget.iterations = self.budget.iterations.wrapping_add(1);
            let first = self.budget.iterations % events.iter().len().max(1);
            events.rotate_left(first);
        }
        self.budget.read = READ_BUDGET;
        self.budget.handshakes = self.settings.config.network.max_new_tls_connections_per_cycle;
        for event in events.iter() {
            self.on_event(event.token, event.flags);
        }
        self.iterate();
        let nanos = self.note_iteration(began);
        self.pace.iteration_ended = steady.plus(nanos / 1_000_000);
        self.pace.work.nanos += nanos;
        self.inbox.mailbox.busy_since.store(u64::MAX, Relaxed);
        Ok(())
    }

    /// The part of a loop iteration after the events: run, flush, look at who waits.
    pub(super) fn iterate(&mut self) {
        if !self.lists.ready.is_empty() {
            self.server.receiver.gauges.level();
        }
        if std::mem::take(&mut self.budget.much_input) {
            self.look_at_client_memory();
        }
        let before = self.server.engine.log.offset();
        self.wake_resting();
        if self.accepting.resume_at.is_some_and(|at| self.clock.steady >= at) {
            self.accepting.resume_at = None;
            self.watch_listeners(EventFlags::IN);
        }
        if self.serves_replicas() {
            self.take_acknowledgements();
        } else {
            if self.server.engine.waits.cleanups.is_pending() {
                self.server.engine.run_cleanup(self.index, self.clock.now);
            }
            self.limit_tracked_keys();
        }
        // Whoever asks after a message was published gets the message before the reply.
        self.deliver();
        self.run_ready();
        // Before the look: whoever changes after it what is waited for knows that somebody waits.
        self.server.note_parked(self.index, self.parked_count());
        self.look_at_waiting();
        self.run_coordinator();
        if self.drain.token.is_some() {
            self.continue_drain();
        }
        let mut touched = std::mem::take(&mut self.lists.touched);
        for index in touched.drain(..) {
            if let Some(conn) = self.conns.get_mut(index) {
                conn.finish_input(&mut self.spare, &self.settings.config);
            }
            self.mark_dirty(index);
        }
        self.lists.touched = touched;
        // A waiter's reply was written by another thread, which may not have fed the replicas yet.
        let has_news = std::mem::take(&mut self.lists.replies_to_waiters);
        self.send_out(has_news || self.server.engine.log.offset() != before);
        self.review_holders();
        if self.throttle.has_large_requests() {
            self.review_large_requests();
        }
        if !self.reserved.is_empty() {
            self.review_reserved();
        }
        self.look_at_client_memory();
        if self.clock.steady >= self.pace.next_scan {
            self.scan();
        }
        self.spare.free_large(&self.server.engine);
        self.count_sent();
        if self.has_more_mail() {
            self.wake_itself();
        }
        self.conns.end_iteration();
    }

    /// Sends the log to the replicas and the append-only file, and the replies to their clients.
    fn send_out(&mut self, has_grown: bool) {
        if has_grown {
            self.server.wake_senders(self.index);
        }
        // Replicas first: whoever has read a reply here and asks a replica next is to find it
        // there.
        self.pump_senders();
        if has_grown {
            self.write_for_replies();
        }
        self.spare.holding.forget_time();
        self.deliver();
        self.flush_dirty();
        if !has_grown && self.spare.holding.count() > 0 {
            self.write_for_replies();
        }
        self.server.note_parked(self.index, self.parked_count());
        self.look_at_held();
    }

    /// Has the next iteration come at once.
    pub(super) fn wake_itself(&self) {
        self.inbox.mailbox.wake();
    }

    /// Has a connection flushed at the end of the iteration.
    pub(super) fn mark_dirty(&mut self, index: ConnId) {
        if let Some(conn) = self.conns.get_mut(index) {
            conn.mark_dirty(index, &mut self.lists.dirty);
        }
    }

    /// Adds what was sent in this iteration to the thread's counters.
    fn count_sent(&mut self) {
        let UncountedTraffic { to_clients, to_replicas, largest } =
            std::mem::take(&mut self.spare.sent);
        if largest > KEEP_BUFFER {
            self.server.engine.clients.output_peak.note(largest, self.clock.now);
        }
        let stats = self.server.engine.stats.thread(self.index);
        stats.bump(|stats| &stats.net_out, to_clients.bytes);
        stats.bump(|stats| &stats.net_repl_out, to_replicas.bytes);
        stats.bump(|stats| &stats.writes, to_clients.writes + to_replicas.writes);
    }

    /// Lets the clients go on that had their share of the last iteration.
    fn wake_resting(&mut self) {
        (self.budget.shares, self.budget.imported) = (SHARES, 0);
        let first = std::mem::take(&mut self.budget.passed_over);
        for index in first.into_iter().chain(std::mem::take(&mut self.budget.resting)) {
            let Some(conn) = self.conns.get_mut(index) else { continue };
            conn.go_on();
            self.lists.ready.push(index);
            self.lists.touched.push(index);
        }
    }

    pub(super) fn load_config(&mut self) {
        let version = self.server.engine.config_version();
        if version != self.settings.version {
            self.settings = Settings::of(&self.server);
        }
    }

    fn on_event(&mut self, token: u64, flags: EventFlags) {
        if token >= LINKS {
            return self.on_link(tessera_proxy::LinkId(token - LINKS), flags);
        }
        if token >= LINGERING {
            return self.lingering.read(token - LINGERING);
        }
        if token == MAILBOX {
            return self.on_mail();
        }
        if token >= LISTENER {
            return self.on_accept((token - LISTENER) as usize);
        }
        let index = ConnId::from_token(token);
        if flags.contains(EventFlags::OUT) {
            self.mark_dirty(index);
        }
        if flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR) {
            self.note_hang_up(index);
        }
        let is_import = self.conns.get_mut(index).is_some_and(|conn| conn.session.brings_slots());
        if is_import && self.detach_import(index) {
            return;
        }
        let is_throttled = self.conns.get_mut(index).is_some_and(|it| it.state == State::Throttled);
        if is_throttled && flags.intersects(EventFlags::HUP | EventFlags::ERR) {
            self.close(index);
        } else if flags.intersects(EventFlags::HUP | EventFlags::ERR)
            || flags.contains(EventFlags::IN) && self.admits_input(index)
        {
            self.on_input(index);
        }
    }

    /// Tells the poller what a connection waits for.
    pub(super) fn watch(&mut self, index: ConnId) {
        let is_open = |conn: &&mut Conn| !conn.info().is_closed.load(Relaxed);
        let Some(conn) = self.conns.get_mut(index).filter(is_open) else { return };
        let token = index.token();
        if let Err(error) = self.poller.modify(conn.descriptor(), token, conn.wanted_events()) {
            tracing::warn!("A socket cannot be watched: {error}");
            self.close(index);
        }
    }

    pub(super) fn on_mail(&mut self) {
        let mut somebody_is_killed = false;
        for message in self.inbox.mailbox.clone().take() {
            match message {
                // Such a connection is owed no reply, and must not run a command any more.
                Message::Accept(_) | Message::Adopt(_) | Message::Listen(..)
                    if self.drain.stage == DrainStage::CloseAll => {}
                Message::Accept(accepted) => drop(self.serve(accepted)),
                Message::Adopt(conn) => {
                    somebody_is_killed |= conn.info().is_killed();
                    let _ = self.adopt(*conn);
                }
                Message::Disconnect => somebody_is_killed = true,
                Message::Complete { client, reply } => {
                    if let Some(index) = self.conns.of_client(client) {
                        self.complete(index, |conn| conn.output.reply.value(&reply));
                    }
                }
                Message::DelayedReply { client, reply } => {
                    if let Some(index) = self.conns.of_client(client) {
                        self.lists.replies_to_waiters = true;
                        self.send_reply(index, reply);
                        let conn = self.conns.get_mut(index);
                        somebody_is_killed |= conn.is_some_and(|conn| conn.info().is_killed());
                    }
                }
                Message::EndWait { client } => {
                    if let Some(index) = self.conns.of_client(client) {
                        self.end_cut_wait(index);
                    }
                }
                Message::Listen(transport, listeners) => {
                    // Whoever waits at the old ones would be reset.
                    (0..self.accepting.listeners.len()).for_each(|at| self.on_accept(at));
                    if let Err(error) = self.listen(transport, listeners) {
                        tracing::warn!("A socket cannot be watched: {error}");
                    }
                }
                Message::Drain(stage, token) => self.begin_drain(stage, token),
                Message::Quit => self.inbox.quit = true,
            }
        }
        // Once for all of them: each look goes through all connections.
        if somebody_is_killed {
            self.disconnect_killed();
        }
    }

    /// Takes a new connection in.
    pub(super) fn serve(&mut self, mut accepted: Accepted) -> Option<ConnId> {
        let clients = &self.server.engine.clients;
        let id = clients.next_id();
        let (fd, thread) = (accepted.socket.number(), self.index);
        let mut info =
            ClientInfo::new(id, accepted.peer, accepted.local, fd, thread, self.clock.now.0);
        info.socket.local = accepted.is_local;
        info.socket.unix = accepted.transport == Transport::Unix;
        info.socket.tls = accepted.transport.is_encrypted();
        info.socket.admin = self.is_admin();
        info.options.no_evict = info.socket.admin.into();
        let info = Arc::new(info);
        let mut session =
            Session::new(Arc::clone(&info), self.server.engine.acl.admits_everybody());
        // Outside a cluster the proxy port is one more port.
        if accepted.transport.is_proxy() && self.server.cluster.is_some() {
            session.be_proxied();
            // The first reply to a client that has closed must not stop the rest of its pipeline.
            accepted.socket.discard_when_broken();
        }
        let is_applicant = accepted.place.is_reserved();
        let budget = &self.server.engine.budget;
        let conn = Conn::new(accepted.socket, accepted.place, session, budget, self.clock.steady);
        let index = self.conns.add(conn);
        info.place.store(index.place(), Relaxed);
        let conn = self.conns.get_mut(index).expect("just added");
        let token = index.token();
        if let Err(error) = self.poller.add(conn.descriptor(), token, conn.wanted_events()) {
            limited!(warn, "Error registering fd event for the new client: {error}");
            self.conns.remove(index);
            return None;
        }
        if crate::system::logging::is_verbose() {
            limited!(debug, "Accepted {}", info.socket.addr);
        }
        self.server.engine.clients.add(info);
        self.server.engine.stats.thread(self.index).bump(|stats| &stats.connections, 1);
        if is_applicant {
            self.add_applicant(index);
        }
        Some(index)
    }

    /// Flushes all connections that are marked.
    pub(super) fn flush_dirty(&mut self) {
        let spare = std::mem::take(&mut self.lists.spare);
        let mut dirty = std::mem::replace(&mut self.lists.dirty, spare);
        for index in dirty.drain(..) {
            self.flush(index);
        }
        self.lists.spare = dirty;
    }

    /// Sends what a connection has to send, and closes it where that is due.
    pub(super) fn flush(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        conn.dirty = false;
        // A loop iteration's replies count as they are, even if the socket would take them all.
        if conn.sender.is_none()
            && conn.is_over_limit(&self.server.engine, &self.settings.config, self.clock.steady)
        {
            return self.close_over_limit(index);
        }
        let mut flushed = conn.flush(&mut self.spare, self.clock.steady);
        conn.note_sender(&mut self.spare);
        conn.note_taken(self.clock.now, self.clock.steady);
        match conn.share_stream(&self.server) {
            Ok(true) => self.inbox.mailbox.wake(),
            Ok(false) => {}
            Err(_) => flushed = Flushed::End,
        }
        if conn.is_over_limit(&self.server.engine, &self.settings.config, self.clock.steady)
            || conn.is_deaf_stranger(&self.server.engine)
        {
            return self.close_over_limit(index);
        }
        if flushed == Flushed::End {
            return match conn.state == State::Closing {
                true => self.close_in_order(index),
                false => self.close(index),
            };
        }
        self.server.engine.clients.account(conn.info());
        if conn.session.is_proxied() {
            IoThread::resume_job(&mut self.coordinator, conn, &self.throttle.allowance);
        }
        if conn.place.kind != PlaceKind::Node
            && self.server.cluster.is_some()
            && conn.session.is_node()
        {
            conn.place = Place::of_node();
        }
        let wants_write = flushed == Flushed::Part;
        let has_holds = !conn.output.held.is_empty() || conn.state == State::Throttled;
        let is_holder = conn.is_holder();
        if wants_write != conn.wants_write {
            conn.wants_write = wants_write;
            self.watch(index);
        }
        if has_holds {
            self.note_held(index);
        }
        if is_holder {
            self.pace_reader(index);
        }
    }

    /// Closes a connection whose output is beyond its limit.
    #[cold]
    pub(super) fn close_over_limit(&mut self, index: ConnId) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        let client = conn.info().line(self.clock.now.0);
        limited!(
            warn,
            "Client {client} scheduled to be closed ASAP for overcoming of output buffer limits."
        );
        let stats = self.server.engine.stats.thread(self.index);
        stats.bump(|stats| &stats.output_limit_disconnections, 1);
        self.close(index);
    }

    /// Closes a connection. Its descriptor leaves the poller by being closed. Another thread may
    /// still be sending a replica's stream: until it lets go of its copy of the descriptor, an
    /// event of this socket may find the next connection with this index, which then reads and
    /// finds nothing.
    pub(super) fn close(&mut self, index: ConnId) {
        drop(self.forget(index));
    }

    /// Closes a connection whose peer may be in the middle of a command, so that the peer sees the
    /// end of the stream and not a reset.
    pub(super) fn close_in_order(&mut self, index: ConnId) {
        if let Some(conn) = self.forget(index) {
            self.lingering.add(&self.poller, LINGERING, conn.into_socket(), self.clock.steady);
        }
    }

    /// Forgets all about a connection, which is to be closed. If its EXEC has to finish first, it
    /// only loses its peer, and is closed later as a killed one.
    fn forget(&mut self, index: ConnId) -> Option<Box<Conn>> {
        if let Some(conn) = self.conns.get_mut(index).filter(|it| it.session.must_finish_exec()) {
            if !conn.info().is_closed.swap(true, Relaxed) {
                self.server.engine.clients.kill(conn.info());
                let _ = self.poller.delete(conn.descriptor());
                let _ = rustix::net::shutdown(conn.descriptor(), rustix::net::Shutdown::Both);
            }
            return None;
        }
        let mut conn = self.conns.remove(index)?;
        if conn.state == State::Resting {
            // The next iteration's client with this index is another one.
            self.budget.resting.retain(|&resting| resting != index);
            self.budget.passed_over.retain(|&resting| resting != index);
        }
        conn.info().is_closed.store(true, Relaxed);
        self.server.engine.clients.remove(conn.info());
        if let State::Waiting(park) = conn.state {
            self.unpark(park, index);
        }
        if let Some(coordinator) = &mut self.coordinator {
            IoThread::end_job(&self.server, &mut conn);
            coordinator.proxy.disconnect(conn.info().id);
        }
        if conn.is_listed_held {
            self.forget_held(index);
        }
        self.server.engine.forget(self.index, &mut conn.session);
        if conn.sender.is_some() {
            self.lists.senders.retain(|&sender| sender != index);
            self.server.replicas.remove(conn.info().id);
            self.server.streams.remove(conn.info().id);
            self.server.engine.transfers.remove(tessera_engine::TransferId::Client(conn.info().id));
            self.server.engine.spill.wake();
            self.server.commits.with(|commit| commit.lost(conn.info().id, time::boot()));
            self.server.note_sender_thread(self.index, !self.lists.senders.is_empty());
            conn.note_sender(&mut self.spare);
        }
        self.reserved.retain(|&reserved| reserved != index);
        self.throttle.forget(index);
        conn.take_large_buffers().into_iter().for_each(|buffer| self.spare.free(buffer));
        self.spare.free_large(&self.server.engine);
        Some(conn)
    }
}
