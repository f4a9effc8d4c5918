//! A connection: what its client has asked, what it is answered, and how far it is.

use super::batch::Request;
use super::buffers::Claim;
use super::conns::ConnId;
use super::held::Holding;
use super::input::{Input, Parsed};
use super::output::{Output, Sending};
use super::proxy::JobState;
use super::spare::{PIECE, Spare};
use super::timing::PendingCall;
use crate::io::sender::ReplicaSender;
use crate::net::accept::Place;
use crate::net::socket::{ClientSocket, Received};
use crate::server::Server;
use crate::system::logging::limited;
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_engine::{ClientInfo, ClientKind, Engine, Kept, Park, Session};
use tessera_memory::{Budget, Consumer, Owner};
use tessera_platform::poll::{EventFlags, Pollable};
use tessera_replication::Held;
use tessera_resp::{Limits, ProtocolError, Reply, Span};
use tessera_slot::Millis;
use tessera_table::Args;
use tessera_tls::{Fault, Names};

/// One client may have this many times `MUCH_OUTPUT` answered in a loop iteration, 2 MiB, so that
/// clients which ask for more take turns.
const SHARES: u32 = 8;

/// How far a connection is. It is in one of these states at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// Commands are read and run.
    Open,
    /// The client has had its share of this iteration: what follows waits for the next one.
    Resting,
    /// Too many of its replies wait for their commit, or it forwards too much (`forwarding.rs`). It
    /// is not read from meanwhile.
    Throttled,
    /// Too many of its replies are unread (`buffers.rs`). It is still read from.
    Unread,
    /// A command of this connection is about to be carried out outside the batch; what follows
    /// waits for it.
    Held,
    /// The client waits; its further commands stay in the input.
    Waiting(Park),
    /// The rest of the replies is sent, then the connection is closed.
    Closing,
}

/// The outcome of [`Conn::flush`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Flushed {
    /// Nothing is left that may be sent now.
    All,
    /// The peer takes no more for now, or the iteration sends no more of a replica's stream.
    Part,
    /// The connection is to be closed.
    End,
}

/// A client's connection.
pub(crate) struct Conn {
    socket: ClientSocket,
    pub(super) place: Place,
    pub(crate) session: Session,
    pub(crate) state: State,
    input: Input,
    pub(super) output: Output,
    pub(super) claim: Claim,
    /// How often in this iteration much output was there to be sent.
    shares: u32,
    /// Its commands when the thread last published its load.
    pub(super) counted_commands: u64,
    /// Epoll is to tell when the socket can be written to.
    pub(crate) wants_write: bool,
    /// The input has ended while a reply is on its way, so the poller does not watch it.
    pub(super) ignores_input: bool,
    /// Among the connections that the iteration flushes.
    pub(crate) dirty: bool,
    /// Among the connections whose replies wait for a commit.
    pub(super) is_listed_held: bool,
    /// The gate's generation in which a parked command has run.
    ran_in: Option<u64>,
    /// When the client last sent or took something, by the monotonic clock.
    pub(crate) active_at: Millis,
    /// The call whose answer the client waits for, if it may have to be logged.
    pub(super) pending_call: Option<PendingCall>,
    /// Messages that came while the reply to a blocking command was on its way: they follow it.
    pub(super) kept: Vec<Kept>,
    /// The state of its job at the coordinator.
    pub(super) job: JobState,
    /// The coordinator knows that the client has closed its side. Input may still be unread.
    pub(super) has_hung_up: bool,
    /// Much of its input has piled up while a job waited for a shard.
    pub(super) has_delayed_input: bool,
    /// Its large request waits for room in the budget.
    pub(super) is_postponed: bool,
    /// A shutdown waits until this client of the proxy port has run all that it has sent.
    pub(super) finishes_pipeline: bool,
    /// The bytes of a link's notes, or of maintenance notifications, since the output was last
    /// empty.
    pub(super) note_bytes: usize,
    /// The data that a replica is sent after its replies.
    pub(crate) sender: Option<Box<ReplicaSender>>,
}

impl Conn {
    pub(crate) fn new(
        socket: ClientSocket,
        place: Place,
        mut session: Session,
        budget: &Arc<Budget>,
        now: Millis,
    ) -> Conn {
        // Encryption copies anyway, and makes fewer records of one buffer.
        session.shared.is_wanted = !socket.is_encrypted();
        let (mut output, owner) = (Output::default(), Owner(session.info.id));
        output.reply.room.set_reservation(budget.reservation(Consumer::Replies, owner));
        Conn {
            socket,
            place,
            session,
            state: State::Open,
            input: Input::default(),
            output,
            claim: Claim::new(budget, owner),
            shares: 0,
            counted_commands: 0,
            wants_write: false,
            ignores_input: false,
            dirty: false,
            is_listed_held: false,
            ran_in: None,
            active_at: now,
            pending_call: None,
            kept: Vec::new(),
            job: JobState::default(),
            has_hung_up: false,
            has_delayed_input: false,
            is_postponed: false,
            finishes_pipeline: false,
            note_bytes: 0,
            sender: None,
        }
    }

    /// The descriptor, for the poller.
    pub(crate) fn descriptor(&self) -> &Pollable<OwnedFd> {
        self.socket.descriptor()
    }

    /// The events that the poller is to report.
    pub(super) fn wanted_events(&self) -> EventFlags {
        let mut flags = EventFlags::empty();
        let waits = self.state == State::Throttled || self.claim.postpones_input();
        flags.set(EventFlags::IN, !self.ignores_input && !waits);
        flags.set(EventFlags::OUT, self.wants_write);
        let awaits_end = self.session.is_proxied() || self.has_job() && self.ignores_input;
        flags.set(EventFlags::RDHUP, awaits_end && !self.has_hung_up);
        // A broken connection would be reported again and again while its last commands run.
        flags.set(EventFlags::EDGE, self.has_hung_up && self.ignores_input);
        flags
    }

    pub(super) fn into_socket(self) -> ClientSocket {
        self.socket
    }

    /// Whether the client has yet to end its TLS handshake.
    #[inline]
    pub(super) fn is_handshaking(&self) -> bool {
        self.socket.is_handshaking()
    }

    /// Whether the peer has yet to begin its TLS handshake.
    pub(super) fn awaits_hello(&self) -> bool {
        self.socket.awaits_hello()
    }

    /// Why its TLS cannot go on.
    pub(super) fn fault(&self) -> Option<&Fault> {
        self.socket.fault()
    }

    /// The names in the certificate that the client has shown.
    pub(super) fn peer_names(&self) -> Option<Names> {
        self.socket.peer_names()
    }

    pub(crate) fn info(&self) -> &Arc<ClientInfo> {
        &self.session.info
    }

    /// Whether its replication goes on by itself, without anything that comes.
    pub(super) fn is_sending(&self) -> bool {
        self.is_replica() || self.sender.as_ref().is_some_and(|sender| sender.is_taking_over())
    }

    /// Whether the peer is a replica.
    pub(super) fn is_replica(&self) -> bool {
        self.info().kind() == ClientKind::Replica
    }

    /// Reads what is there, up to a chunk. `spare` has a buffer to use if the connection has none.
    pub(crate) fn read(&mut self, spare: &mut Spare) -> Received {
        let received = self.input.read(&mut self.socket, spare);
        if let Received::Bytes(bytes) = received {
            let total = &self.info().activity.total_in;
            total.store(total.load(Relaxed) + bytes as u64, Relaxed);
        }
        received
    }

    /// Adds the connection, whose number is `id`, to those that are flushed at the end of the
    /// iteration.
    #[inline]
    pub(super) fn mark_dirty(&mut self, id: ConnId, dirty: &mut Vec<ConnId>) {
        if !self.dirty {
            self.dirty = true;
            dirty.push(id);
        }
    }

    /// Whether the client waits in a blocking command whose reply is on its way.
    pub(super) fn is_getting_reply(&self) -> bool {
        matches!(self.state, State::Waiting(Park::Blocked { .. })) && !self.info().wait.is_waiting()
            || self.job.keeps_messages
    }

    /// Whether the connection's commands may run now.
    pub(crate) fn may_run(&self) -> bool {
        self.state == State::Open
    }

    /// Whether more of the input may be parsed now.
    pub(crate) fn may_parse(&self) -> bool {
        self.may_run() && self.input.has_more()
    }

    /// Whether there is input behind what was parsed.
    pub(super) fn has_more_input(&self) -> bool {
        self.input.has_more()
    }

    /// An empty line or array was parsed: nothing to execute. To a primary it is a replica's sign
    /// of life.
    pub(crate) fn pass_over(&mut self, start: usize, len: usize) {
        self.input.pass_over(start, len);
        if let Some(sender) = &mut self.sender {
            sender.sign_of_life();
        }
    }

    /// Replies to what is no request, and closes the connection after that.
    pub(crate) fn protocol_error(&mut self, error: ProtocolError) {
        self.input.fail(error);
    }

    /// Finds the next command and appends its arguments to `spans`.
    #[inline(always)] // it has several callers, and one is the hot path
    pub(crate) fn parse(
        &mut self,
        max_bulk: u64,
        spans: &mut Vec<Span>,
    ) -> Result<Parsed, ProtocolError> {
        let limits = Limits { max_bulk, authenticated: self.session.authenticated };
        self.input.parse(limits, spans)
    }

    /// The context of a command: its own bytes and no others, the session, the replies.
    #[inline]
    pub(crate) fn parts(&mut self, start: usize, len: usize) -> (&[u8], &mut Session, &mut Reply) {
        (self.input.command(start, len), &mut self.session, &mut self.output.reply)
    }

    /// As [`Conn::parts`], with the request's arguments. `spans`: those of its batch.
    #[inline]
    pub(super) fn call<'a>(
        &'a mut self,
        request: &Request,
        spans: &'a [Span],
    ) -> (Args<'a>, &'a mut Session, &'a mut Reply) {
        let bytes = self.input.command(request.start, request.len);
        let args = Args::new(bytes, request.args.of(spans)).with_large(self.input.large());
        (args, &mut self.session, &mut self.output.reply)
    }

    /// As [`Conn::parts`], for several requests.
    #[inline]
    pub(super) fn input_and_replies(&mut self) -> (&Input, &mut Session, &mut Reply) {
        (&self.input, &mut self.session, &mut self.output.reply)
    }

    /// Takes the strings for the gaps that a command has left in its reply.
    #[inline]
    pub(super) fn take_shared(&mut self) {
        if !self.session.shared.strings.is_empty() {
            self.output.take_shared(&mut self.session.shared.strings);
        }
    }

    /// Whether the request that was parsed last shares its buffer.
    #[inline]
    pub(super) fn shares_input(&self) -> bool {
        self.input.large().is_some()
    }

    /// The command up to `end` has been executed.
    #[inline]
    pub(crate) fn executed(&mut self, end: usize) {
        self.input.executed(end);
    }

    /// Holds back the requests that are parsed but not executed. `state` gives the reason.
    pub(super) fn hold_up(&mut self, state: State) {
        self.input.rewind();
        self.state = state;
    }

    /// Resumes the requests that were held back.
    pub(super) fn go_on(&mut self) {
        debug_assert_ne!(self.state, State::Closing, "it is held up by itself");
        self.state = State::Open;
    }

    /// At the end of a loop iteration: drops executed commands from the input, and answers what
    /// could not be parsed.
    pub(crate) fn finish_input(&mut self, spare: &mut Spare, config: &Config) {
        // Otherwise something waits, and the input was rewound to it.
        if self.may_run() {
            if let Some((error, request)) = self.input.malformed() {
                self.log_protocol_error(error, request, config);
                self.output.take_buffer(spare);
                self.output.reply.error(format!("ERR Protocol error: {error}"));
                self.state = State::Closing;
            }
            self.input.settle();
        }
        self.shares = 0;
        self.input.end_iteration(spare);
        self.release_input();
        self.note_input();
    }

    /// Logs the kind of a protocol error. Its bytes are shown only if that is configured.
    #[cold]
    fn log_protocol_error(&self, error: ProtocolError, request: &[u8], config: &Config) {
        if !crate::system::logging::is_verbose() {
            return;
        }
        let error = match error {
            ProtocolError::ExpectedBulk(_) => ProtocolError::ExpectedBulk(b'?'),
            other => other,
        };
        let (id, addr) = (self.info().id, &self.info().socket.addr);
        let shows = !config.general.hide_user_data_from_log;
        let excerpt =
            shows.then(|| super::malformed::excerpt(request, &config.renamed_commands)).flatten();
        let excerpt = excerpt.as_deref().unwrap_or("*redacted*");
        limited!(
            debug,
            "Protocol error ({error}) from client: id={id} addr={addr}. Query buffer: {excerpt}"
        );
    }

    /// Lets others see how much input waits.
    pub(crate) fn note_input(&self) {
        self.input.note(self.info());
    }

    /// Whether so much input waits that it is looked at before it is run.
    pub(crate) fn has_much_input(&self) -> bool {
        self.input.is_much()
    }

    /// Whether much input waits, or has been announced.
    pub(super) fn has_large_request(&self) -> bool {
        self.input.is_much() || self.input.expects_much()
    }

    /// See [`Input::large_size`].
    pub(super) fn large_input(&self) -> Option<usize> {
        self.input.large_size()
    }

    /// See [`Input::expected`].
    #[inline]
    pub(super) fn expected_input(&self) -> usize {
        self.input.expected()
    }

    /// The arguments of the unfinished request that have arrived.
    pub(super) fn unfinished(&self) -> Args<'_> {
        self.input.unfinished()
    }

    /// Bytes of input which wait.
    pub(crate) fn input_bytes(&self) -> usize {
        self.input.pending()
    }

    /// Whether the client has had as much answered in this iteration as is fair; to be asked each
    /// time that there is much output.
    pub(crate) fn has_had_its_share(&mut self) -> bool {
        self.shares += 1;
        self.shares >= SHARES
    }

    /// Whether the client has not taken what it was sent before.
    pub(crate) fn is_behind(&self) -> bool {
        self.wants_write
    }

    /// The connection's large buffers, which somebody else is to free: the connection is closed.
    pub(super) fn take_large_buffers(&mut self) -> Vec<Vec<u8>> {
        let all = self.output.take_buffers().chain([self.input.take_buffer()]);
        all.filter(|buffer| buffer.capacity() >= PIECE).collect()
    }

    /// Sends replies.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(crate) fn send_replies(&mut self, spare: &mut Spare) -> Result<Sending, Errno> {
        let stream = self.sender.as_ref().and_then(|sender| sender.stream());
        // No thread sends a replica its stream in the middle of a reply.
        let _held = stream.as_ref().map(|stream| stream.hold());
        self.output.send(&mut self.socket, &self.session.info, spare)
    }

    /// Prepares for a command's reply. The client's queued messages come before it.
    #[inline]
    pub(super) fn begin_reply(&mut self, engine: &Engine, spare: &mut Spare) {
        self.output.take_buffer(spare);
        self.write_messages(engine, spare, |to, reply| engine.push.pubsub.write_pushes(to, reply));
    }

    /// Holds `count` replies that begin at `start`, if they depend on the replication log.
    #[inline]
    pub(super) fn hold_replies(&mut self, start: usize, count: u64, spare: &mut Spare) {
        if self.session.depends.is_some() {
            self.hold_dependent(start, count, &mut spare.holding);
        }
    }

    #[inline(never)]
    fn hold_dependent(&mut self, start: usize, count: u64, holding: &mut Holding) {
        let generation = self.ran_in.take().unwrap_or(holding.generation);
        if matches!(self.state, State::Waiting(_)) {
            // A parked command keeps its dependence until its reply comes.
            self.ran_in = Some(generation);
        } else if let Some(offset) = self.session.depends.take() {
            let kind = Held::of_reply(std::mem::take(&mut self.session.has_popped));
            self.output.hold(kind, start, (generation, offset), holding);
            self.output.held.count_more(count - 1);
            if std::mem::take(&mut self.session.has_messages_in_reply) {
                // One error cannot stand for them. An empty hold that fails ends the connection.
                self.output.hold(Held::Reply, usize::MAX, (generation, offset), holding);
            }
        }
    }

    /// Writes messages among the replies. `write` says whether they tell of a write: they are held
    /// then.
    #[inline]
    pub(super) fn write_messages(
        &mut self,
        engine: &Engine,
        spare: &mut Spare,
        write: impl FnOnce(&mut Session, &mut Reply) -> bool,
    ) {
        let start = self.output.reply.buf.len();
        if write(&mut self.session, &mut self.output.reply)
            && let Some(offset) = engine.message_dependence()
            && self.output.reply.buf.len() > start
        {
            self.output.hold(
                Held::Message,
                start,
                (spare.holding.generation, offset),
                &mut spare.holding,
            );
        }
    }

    /// Sends replies, and then, to a replica, the stream.
    #[inline]
    pub(crate) fn flush(&mut self, spare: &mut Spare, now: Millis) -> Flushed {
        let flushed = self.send_all(spare, now);
        match self.socket.finish() {
            Ok(true) => flushed,
            // The last replies are waited for.
            Ok(false) if flushed != Flushed::End || self.state == State::Closing => Flushed::Part,
            Ok(false) | Err(_) => Flushed::End,
        }
    }

    fn send_all(&mut self, spare: &mut Spare, now: Millis) -> Flushed {
        let stream = self.sender.as_ref().and_then(|sender| sender.stream());
        let mut held = stream.as_ref().map(|stream| stream.hold());
        match self.output.send(&mut self.socket, &self.session.info, spare) {
            Ok(Sending::Done) => {}
            Ok(Sending::Held) => return Flushed::All,
            Ok(Sending::Full) => return Flushed::Part,
            Ok(Sending::Failed) | Err(_) => return Flushed::End,
        }
        // A replica that was killed gets nothing that is written after that.
        if self.state == State::Closing || self.sender.is_some() && self.info().is_killed() {
            return Flushed::End;
        }
        match &mut self.sender {
            None => Flushed::All,
            Some(sender) => match sender.send(&mut self.socket, held.as_deref_mut(), now) {
                Ok(true) => Flushed::All,
                Ok(false) => Flushed::Part,
                Err(reason) => {
                    limited!(
                        warn,
                        "Connection with replica {} lost: {reason}",
                        self.info().socket.addr
                    );
                    Flushed::End
                }
            },
        }
    }

    /// Lets other threads send a replica its stream, once that has begun. Whether it begins to do
    /// so now: this thread then looks at the stream once more, for others might have had something
    /// for it before.
    ///
    /// # Errors
    /// If the process has no descriptor for it: the connection is to be closed.
    pub(crate) fn share_stream(&mut self, server: &Server) -> Result<bool, Errno> {
        let Some(sender) = &mut self.sender else { return Ok(false) };
        let client = Arc::clone(&self.session.info);
        sender.share_stream(server, client, &self.socket).inspect_err(|error| {
            let addr = &self.session.info.socket.addr;
            limited!(warn, "Replica {addr} is disconnected: its stream has no descriptor: {error}");
        })
    }

    /// Notes what a replica was sent since this was last done, by whichever thread, and what it
    /// still lacks.
    pub(crate) fn note_sender(&mut self, spare: &mut Spare) {
        if let Some(sender) = &mut self.sender {
            let (sent, total) = (sender.take_sent(), &self.session.info.activity.total_out);
            total.store(total.load(Relaxed) + sent.bytes, Relaxed);
            spare.sent.to_replicas = spare.sent.to_replicas.and(sent);
            self.session.info.buffers.stream_bytes.store(sender.pending() as usize, Relaxed);
        }
    }

    /// The client has sent something just now, `now` by the Unix clock, `steady` by the other.
    pub(crate) fn note_active(&mut self, now: Millis, steady: Millis) {
        self.active_at = steady;
        self.info().activity.last_active.store(now.0, Relaxed);
    }

    /// As [`Conn::note_active`], if it has taken something: a client that gets a reply after a long
    /// wait, or reads a long one, is not idle.
    pub(crate) fn note_taken(&mut self, now: Millis, steady: Millis) {
        if self.output.take_has_taken() {
            self.note_active(now, steady);
        }
    }

    /// After a flush: whether a client without the password has left too many refusals unread.
    /// `client-output-buffer-limit` does not stop that, since it has no limit by default.
    pub(crate) fn is_deaf_stranger(&self, engine: &Engine) -> bool {
        const MOST_UNSENT: usize = 64 << 10;
        self.output.pending() > MOST_UNSENT && engine.acl.is_stranger(&self.session)
    }

    /// Whether the client has let too much output pile up, by `client-output-buffer-limit` or
    /// for the machine's memory.
    pub(crate) fn is_over_limit(&mut self, engine: &Engine, config: &Config, now: Millis) -> bool {
        let stream = self.sender.as_ref().map_or(0, |sender| sender.pending());
        if stream == 0 && self.output.is_within_any_limit() {
            return false;
        }
        if engine.lacks_room_for_replica(stream) {
            return true;
        }
        // A client in MONITOR gets messages as subscribers do.
        let kind = match self.info().options.monitors.load(Relaxed) {
            true => ClientKind::PubSub,
            false => self.info().kind(),
        };
        self.output.is_over_limit(kind, stream, config, now)
    }
}
