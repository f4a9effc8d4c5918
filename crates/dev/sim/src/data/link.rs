//! Following a primary: the driver of [`Follower`].
//!
//! The engine's [`Applier`] applies the stream, as in the server.
//! A payload is loaded by `tessera_dataset::load`,
//! but only when it has come whole, for there is no thread that could wait for its rest. Until then
//! the node has no data, and says so, as the server does.

use super::digest::{Digest, Touched};
use super::node::Node;
use super::{Bug, Ctx, Output};
use crate::net::HostId;
use std::sync::Arc;
use tessera_cluster::LinkId;
use tessera_dataset::{LoadOptions, Target};
use tessera_engine::{ClientInfo, ClientKind, Mode, Session};
use tessera_log::ReplId;
use tessera_replication::{
    CoreState, FollowEffect, FollowEvent, Follower, LinkConfig, LinkEffect, Position,
};
use tessera_slot::{Millis, NodeId, Offset};
use tessera_transfer::{Applied, Applier, ApplyHooks, StreamCommand};

/// The replica's side of replication.
pub(crate) struct Receiver {
    pub(crate) primary: (HostId, NodeId),
    follower: Follower,
    /// The primary as a client of this node.
    session: Session,
    /// The connection, made or being made.
    socket: Option<LinkId>,
    /// The bytes that wait in the socket, because this replica is slow.
    unread: Vec<u8>,
    applier: Applier,
    /// The payload, as far as it has come, and whether it is whole.
    payload: Vec<u8>,
    payload_ended: bool,
    /// The position of the payload that is to be loaded.
    loading: Option<Position>,
}

/// The session of the client that may write on a replica.
pub(super) fn primary_session() -> Session {
    let info = ClientInfo::new(1, String::new(), String::new(), -1, 0, 0);
    info.set_kind(ClientKind::Primary);
    let mut session = Session::new(Arc::new(info), true);
    session.is_primary = true;
    session
}

impl Receiver {
    pub(crate) fn new(node: &Node, primary: (HostId, NodeId), ctx: &Ctx<'_>) -> Receiver {
        let mut session = primary_session();
        let log = &node.engine.log;
        session.db = log.stream_db() as usize;
        let position = node.replica.position(log);
        let config = LinkConfig {
            listening_port: crate::net::CLIENT_PORT,
            announce_ip: None,
            node_id: Some(ctx.id),
            primary_id: Some(primary.1),
            user: None,
            password: None,
            version: "7.2.0".to_owned(),
            types: tessera_types::modules::type_names().collect(),
            timeout_ms: node.options.repl_timeout,
            fails_over: false,
        };
        Receiver {
            primary,
            follower: Follower::new(config, position, ctx.now.mono),
            session,
            socket: None,
            unread: Vec::new(),
            applier: Applier::default(),
            payload: Vec::new(),
            payload_ended: false,
            loading: None,
        }
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.follower.is_loading()
    }

    /// Whether the link is up and the data complete.
    pub(crate) fn is_up(&self, now: Millis) -> bool {
        self.follower.is_up(now)
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(super) fn unapplied(&self) -> u64 {
        self.applier.waiting() as u64
    }

    fn drop_connection(&mut self) {
        self.socket = None;
        self.unread.clear();
        self.applier = Applier::default();
    }
}

/// The observations of one round of applying.
#[derive(Default)]
pub(super) struct Seen {
    touched: Touched,
    complaints: Vec<String>,
}

impl ApplyHooks for Seen {
    fn before(&mut self, _: &Session, _: &StreamCommand<'_>) {}

    fn after(&mut self, _: &mut Session, command: &StreamCommand<'_>) {
        self.touched.note(command.prepared, command.args);
    }

    fn pause(&mut self) {}

    fn complain(&mut self, complaint: &str) {
        self.complaints.push(complaint.to_owned());
    }
}

impl Node {
    pub(crate) fn is_to_primary(&self, link: LinkId) -> bool {
        self.receiver.as_ref().is_some_and(|receiver| receiver.socket == Some(link))
    }

    pub(crate) fn tick_receiver(&mut self, ctx: &mut Ctx<'_>) {
        if self.load.holds_stream(ctx.now.mono) {
            return;
        }
        self.follow_event(FollowEvent::Tick, &[], ctx);
        self.go_on_loading(ctx);
    }

    pub(crate) fn request_ack(&mut self, ctx: &mut Ctx<'_>) {
        self.follow_event(FollowEvent::AckRequested, &[], ctx);
    }

    /// Tells the link how far the log is stored.
    pub(crate) fn acknowledge(&mut self, ctx: &mut Ctx<'_>) {
        let is_free = !self.load.holds_stream(ctx.now.mono);
        let Some(receiver) = self.receiver.as_ref().filter(|_| is_free) else { return };
        let primary = receiver.primary.1;
        let is_saving = self.commit.is_on() && (ctx.is_core_busy || self.host.noted().core_acted);
        let sync = self.change_commit(ctx, |commit, local| commit.acknowledgement(primary, local));
        let fsynced = self.file_progress(ctx).map(|file| file.synced);
        self.follow_event(FollowEvent::Stored { fsynced, sync, is_saving }, &[], ctx);
    }

    /// Whether a full resync has dropped the data, or may do so at any moment.
    pub(crate) fn has_given_up_data(&self) -> bool {
        let keeps_copy = self.receiver.as_ref().is_some_and(|it| it.follower.keeps_copy());
        self.replica.is_incomplete && !keeps_copy
    }

    pub(crate) fn connected_to_primary(&mut self, ctx: &mut Ctx<'_>) {
        self.follow_event(FollowEvent::Connected, &[], ctx);
    }

    /// Bytes of the primary have come.
    pub(crate) fn primary_says(&mut self, bytes: &[u8], ctx: &mut Ctx<'_>) {
        self.receiver.iter_mut().for_each(|receiver| receiver.unread.extend_from_slice(bytes));
        if !self.load.delays_stream(ctx.now.mono) {
            self.read_stream(usize::MAX, ctx);
        }
    }

    /// Tells the primary that this replica is busy.
    pub(super) fn send_heartbeat(&mut self, ctx: &mut Ctx<'_>) {
        let link = self.receiver.as_ref().and_then(|receiver| receiver.socket);
        ctx.out.extend(link.map(|link| Output::Send { link, bytes: b"\n".to_vec() }));
    }

    /// Handles at most so many of the bytes that wait in the socket.
    pub(super) fn read_stream(&mut self, most: usize, ctx: &mut Ctx<'_>) {
        let Some(receiver) = self.receiver.as_mut().filter(|it| it.has_unread()) else { return };
        let bytes: Vec<u8> = receiver.unread.drain(..most.min(receiver.unread.len())).collect();
        self.follow_event(FollowEvent::Received(&bytes), &bytes, ctx);
        self.go_on_loading(ctx);
        self.apply(ctx);
        self.send_to_all(ctx);
    }

    /// The connection to the primary has ended.
    pub(crate) fn lost_primary(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(receiver) = &mut self.receiver {
            receiver.drop_connection();
        }
        self.follow_event(FollowEvent::Closed, &[], ctx);
        self.give_up_loading(ctx);
    }

    /// Nobody is followed any more, or somebody else will be.
    pub(crate) fn stop_following(&mut self, ctx: &mut Ctx<'_>) {
        self.give_up_loading(ctx);
        if let Some(link) = self.receiver.take().and_then(|receiver| receiver.socket) {
            ctx.out.push(Output::Close { link });
        }
    }

    /// Hands an event to the state machine and carries out what it wants.
    fn follow_event(&mut self, event: FollowEvent<'_>, received: &[u8], ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let mut effects = Vec::new();
        receiver.follower.handle(ctx.now.mono, event, &mut self.replica, &mut effects);
        receiver.follower.note_link(ctx.now.mono, &mut self.replica);
        for effect in effects {
            match effect {
                FollowEffect::Link(effect) => self.link_effect(effect, received, ctx),
                FollowEffect::AskCore { gives_up } => self.ask_core(gives_up, ctx),
                FollowEffect::ReplaceData(grant) => {
                    self.receiver.iter_mut().for_each(|receiver| receiver.loading = Some(grant));
                    self.engine.set_mode(Mode::LOADING, true);
                    self.forget_all(ctx);
                }
                FollowEffect::KeepData => self.follow_event(FollowEvent::LoadEnded, &[], ctx),
                FollowEffect::DropData => {
                    self.receiver.iter_mut().for_each(|receiver| receiver.loading = None);
                    self.engine.set_mode(Mode::LOADING, false);
                    self.forget_all(ctx);
                }
            }
        }
    }

    fn ask_core(&mut self, gives_up: bool, ctx: &mut Ctx<'_>) {
        let ignores_core = ctx.bug == Some(Bug::DropsDataWhenElected);
        let has_given_up = gives_up
            && (ignores_core || self.host.with_core(tessera_engine::give_up_copy) == Some(true));
        // The core's new effects are carried out only after this call.
        let is_saving = self.commit.is_on() && (ctx.is_core_busy || has_given_up);
        let is_replica = ctx.may_lose_data || ignores_core;
        let core = CoreState { has_given_up, is_replica, is_saving };
        self.follow_event(FollowEvent::Core(core), &[], ctx);
    }

    fn link_effect(&mut self, effect: LinkEffect, received: &[u8], ctx: &mut Ctx<'_>) {
        let link = self.fresh_link();
        let Some(receiver) = &mut self.receiver else { return };
        match effect {
            LinkEffect::Connect => {
                receiver.socket = Some(link);
                ctx.out.push(Output::Connect { link, host: receiver.primary.0 });
            }
            LinkEffect::Send(bytes) => {
                if let Some(link) = receiver.socket {
                    ctx.out.push(Output::Send { link, bytes });
                }
            }
            LinkEffect::BeginFullSync { .. } => {
                receiver.payload.clear();
                receiver.payload_ended = false;
            }
            LinkEffect::Payload(range) => receiver.payload.extend_from_slice(&received[range]),
            LinkEffect::PayloadHeld(bytes) => receiver.payload.extend(bytes),
            LinkEffect::EndPayload => receiver.payload_ended = true,
            LinkEffect::Resume { id } => {
                if id != self.engine.log.identity().id {
                    let (before, at) = self.engine.log.resume_position();
                    self.engine.log.shift_replication_id(id);
                    ctx.oracle.logs.renamed(id, before, at, ctx.at);
                    self.disconnect_replicas(ctx);
                }
                self.note_moment(ctx);
            }
            LinkEffect::Stream(range) => receiver.applier.receive(&received[range]),
            LinkEffect::Close(_) => {
                if let Some(link) = receiver.socket {
                    ctx.out.push(Output::Close { link });
                }
                receiver.drop_connection();
                self.give_up_loading(ctx);
            }
        }
    }

    /// Takes a full synchronization as far as it can go.
    fn go_on_loading(&mut self, ctx: &mut Ctx<'_>) {
        let waits = |it: &Receiver| it.follower.grant().is_some() || it.follower.is_releasing();
        if self.receiver.as_ref().is_some_and(waits) {
            self.follow_event(FollowEvent::Release, &[], ctx);
        }
        let has_payload = |receiver: &Receiver| receiver.is_loading() && receiver.payload_ended;
        if self.receiver.as_ref().is_some_and(has_payload) {
            self.load(ctx);
        }
    }

    /// Drops the data, and the replication log with it: no replica may continue from it.
    fn forget_all(&mut self, ctx: &mut Ctx<'_>) {
        drop(self.engine.drop_replicated(&mut self.engine.enter_exclusive(), ctx.random_id()));
        self.digest = Digest::default();
        self.appender = None;
        ctx.oracle.data_replaced(ctx.me);
        self.note_log_replaced(ctx);
        self.disconnect_replicas(ctx);
    }

    /// The payload will never be whole.
    fn give_up_loading(&mut self, ctx: &mut Ctx<'_>) {
        self.follow_event(FollowEvent::Failed, &[], ctx);
        self.follow_event(FollowEvent::LoadEnded, &[], ctx);
    }

    fn load(&mut self, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let payload = std::mem::take(&mut receiver.payload);
        let engine = Arc::clone(&self.engine);
        let options =
            LoadOptions::of(&engine.config(), tessera_types::modules::loaders(), ctx.now.unix);
        let mut target = Target::Shared { keyspace: &engine.keyspace, thread: 0 };
        let loaded = tessera_dataset::load(&payload[..], &mut target, &options, &mut ());
        let Ok(loaded) = loaded else {
            return self.give_up_loading(ctx);
        };
        let Some(grant) = receiver.loading.take() else { return };
        engine.adopt_log(&mut engine.enter_exclusive(), grant, &loaded);
        receiver.session.db = loaded.stream_db;
        let tell_core = |event| _ = self.host.with_core(|core, now| core.handle(now, event));
        engine.adopt_origin(&loaded, Some(tell_core));
        self.digest.compute(&engine);
        self.replace_file(Some(payload), ctx);
        self.note_log_replaced(ctx);
        self.follow_event(FollowEvent::Replaced, &[], ctx);
        engine.set_mode(Mode::LOADING, false);
        ctx.oracle.counts.loads += 1;
        self.note_moment(ctx);
        self.follow_event(FollowEvent::LoadEnded, &[], ctx);
    }

    /// Runs the whole commands that have come, and reports how far the replication log is applied.
    fn apply(&mut self, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let is_deaf = ctx.bug == Some(Bug::TakesNoStream);
        if !receiver.follower.may_apply() || receiver.applier.waiting() == 0 || is_deaf {
            return;
        }
        let (engine, mut seen) = (&self.engine, Seen::default());
        let applied =
            receiver.applier.apply(engine, &mut receiver.session, (0, ctx.now.unix), &mut seen);
        let primary = receiver.primary.1;
        seen.complaints.iter().for_each(|text| ctx.oracle.failed_here(ctx.me, text, ctx.at));
        if ctx.bug == Some(Bug::LosesKeys) && ctx.rng.one_in(50) {
            self.flush();
        }
        self.digest.look_after(&self.engine, seen.touched);
        self.note_moment(ctx);
        let offset = self.engine.log.offset();
        let stamp = applied.notice.map(|notice| {
            self.change_commit(ctx, |commit, local| {
                commit.noticed(notice, primary, local.now, offset)
            });
            notice.stamp
        });
        let Applied { ack_requested, concerns_cluster, .. } = applied;
        let event = FollowEvent::Applied { offset, stamp, ack_requested, concerns_cluster };
        self.follow_event(event, &[], ctx);
        self.acknowledge(ctx);
    }

    /// The name of the node's replication log, and its end.
    pub(crate) fn position(&self) -> Option<(ReplId, Offset)> {
        let log = &self.engine.log;
        log.is_active().then(|| (log.identity().id, log.offset()))
    }
}
