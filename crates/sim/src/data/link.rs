//! Following a primary: the driver of [`ReplicaLink`].
//!
//! The engine's [`Applier`] applies the stream, as in the server.
//! A payload is loaded by `tessera_dataset::load`,
//! but only when it has come whole, for there is no thread that could wait for its rest. Until then
//! the node has no data, and says so, as the server does.

use super::digest::Touched;
use super::node::Node;
use super::{Bug, Ctx, Output};
use crate::net::HostId;
use std::sync::Arc;
use tessera_cluster::{Event, LinkId};
use tessera_dataset::{LoadOptions, Target};
use tessera_engine::{Applier, ApplyHooks, ClientInfo, ClientKind, Mode, Session, StreamCommand};
use tessera_log::ReplId;
use tessera_replication::{LinkConfig, LinkEffect, LinkEvent, LinkPhase, Position, ReplicaLink};
use tessera_slot::{Millis, Offset};

/// The replica's side of replication.
pub(crate) struct Receiver {
    pub(crate) primary: HostId,
    link: ReplicaLink,
    /// The primary as a client of this node.
    session: Session,
    /// The connection, made or being made.
    socket: Option<LinkId>,
    applier: Applier,
    /// The payload, as far as it has come, and whether it is whole.
    payload: Vec<u8>,
    payload_ended: bool,
    /// A full synchronisation has begun and not ended.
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
    pub(crate) fn new(node: &Node, primary: HostId, now: Millis) -> Receiver {
        let mut session = primary_session();
        let log = &node.engine.log;
        session.db = log.stream_db() as usize;
        let position =
            log.is_active().then(|| Position { id: log.identity().id, offset: log.offset() });
        let config = LinkConfig {
            listening_port: crate::net::CLIENT_PORT,
            announce_ip: None,
            node_id: None,
            primary_id: None,
            user: None,
            password: None,
            version: "7.2.0".to_owned(),
            timeout_ms: node.options.repl_timeout,
            fails_over: false,
        };
        Receiver {
            primary,
            link: ReplicaLink::new(config, position, now),
            session,
            socket: None,
            applier: Applier::default(),
            payload: Vec::new(),
            payload_ended: false,
            loading: None,
        }
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    /// Whether the link is up and the data complete.
    pub(crate) fn is_up(&self, now: Millis) -> bool {
        self.link.status(now).phase == LinkPhase::Connected && !self.is_loading()
    }

    fn drop_connection(&mut self) {
        self.socket = None;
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
        self.touched.note(&command.prepared, command.args);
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
        self.link_event(LinkEvent::Tick, &[], ctx);
    }

    pub(crate) fn request_ack(&mut self, ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::AckRequested, &[], ctx);
    }

    /// More of the log is on disk.
    pub(crate) fn note_synced(&mut self, ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::Stored { fsynced: self.synced(ctx), sync: None }, &[], ctx);
    }

    pub(crate) fn connected_to_primary(&mut self, ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::Connected, &[], ctx);
    }

    /// Bytes of the primary have come.
    pub(crate) fn primary_says(&mut self, bytes: &[u8], ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::Received(bytes), bytes, ctx);
        let has_payload = |receiver: &Receiver| receiver.is_loading() && receiver.payload_ended;
        if self.receiver.as_ref().is_some_and(has_payload) {
            self.load(ctx);
        }
        self.apply(ctx);
        self.send_to_all(ctx);
    }

    /// The connection to the primary has ended.
    pub(crate) fn lost_primary(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(receiver) = &mut self.receiver {
            receiver.drop_connection();
        }
        self.link_event(LinkEvent::Closed, &[], ctx);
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
    fn link_event(&mut self, event: LinkEvent<'_>, received: &[u8], ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let mut effects = Vec::new();
        receiver.link.handle(ctx.now.mono, event, &mut effects);
        if receiver.is_up(ctx.now.mono) {
            self.last_io = Some(receiver.link.last_io());
            self.has_other_data = false;
        }
        for effect in effects {
            self.link_effect(effect, received, ctx);
        }
    }

    fn link_effect(&mut self, effect: LinkEffect, received: &[u8], ctx: &mut Ctx<'_>) {
        let link = self.fresh_link();
        let Some(receiver) = &mut self.receiver else { return };
        match effect {
            LinkEffect::Connect => {
                receiver.socket = Some(link);
                ctx.out.push(Output::Connect { link, host: receiver.primary });
            }
            LinkEffect::Send(bytes) => {
                if let Some(link) = receiver.socket {
                    ctx.out.push(Output::Send { link, bytes });
                }
            }
            LinkEffect::BeginFullSync { id, offset, .. } => {
                self.begin_loading(Position { id, offset }, ctx);
            }
            LinkEffect::Payload(range) => receiver.payload.extend_from_slice(&received[range]),
            LinkEffect::PayloadHeld(bytes) => receiver.payload.extend(bytes),
            LinkEffect::EndPayload => receiver.payload_ended = true,
            LinkEffect::Resume { id, renamed } => {
                if renamed {
                    let (before, at) = (self.engine.log.identity().id, self.engine.log.offset());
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

    /// Begins to load a snapshot. The old data is dropped at the start.
    fn begin_loading(&mut self, grant: Position, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        if !ctx.may_lose_data && ctx.bug != Some(Bug::DropsDataWhenElected) {
            if let Some(link) = receiver.socket {
                ctx.out.push(Output::Close { link });
            }
            return self.lost_primary(ctx);
        }
        receiver.payload.clear();
        receiver.payload_ended = false;
        receiver.loading = Some(grant);
        self.engine.set_mode(Mode::LOADING, true);
        self.incomplete = true;
        self.forget_all(ctx);
    }

    /// Drops the data, and the replication log with it: no replica may continue from it.
    fn forget_all(&mut self, ctx: &mut Ctx<'_>) {
        self.flush();
        self.appender = None;
        ctx.oracle.data_replaced(ctx.me);
        self.engine.log.adopt(ctx.random_id(), Offset(0), 0);
        self.disconnect_replicas(ctx);
    }

    /// The payload will never be whole.
    fn give_up_loading(&mut self, ctx: &mut Ctx<'_>) {
        let is_loading = |receiver: &mut Receiver| receiver.loading.take().is_some();
        if self.receiver.as_mut().is_some_and(is_loading) {
            self.engine.set_mode(Mode::LOADING, false);
            self.forget_all(ctx);
            self.link_event(LinkEvent::LoadFailed, &[], ctx);
        }
    }

    fn load(&mut self, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let payload = std::mem::take(&mut receiver.payload);
        let engine = Arc::clone(&self.engine);
        let options = LoadOptions::of(&engine.config(), ctx.now.unix);
        let mut target = Target::Shared { keyspace: &engine.keyspace, thread: 0 };
        let loaded = tessera_dataset::load(&payload[..], &mut target, &options, &mut ());
        let Ok(loaded) = loaded else {
            return self.give_up_loading(ctx);
        };
        let Some(grant) = receiver.loading.take() else { return };
        engine.log.adopt(grant.id, grant.offset, loaded.stream_db as u32);
        receiver.session.db = loaded.stream_db;
        let open_slots = loaded.origin.open_slots.clone().unwrap_or_default();
        let claimants = loaded.origin.stale_claimants.clone().unwrap_or_default();
        let retained = loaded.origin.retained_slots.clone();
        let event = Event::Synchronised { open_slots, claimants, retained };
        self.host.with_core(|core, now| core.handle(now, event));
        engine.adopt_imports(loaded.origin.slot_imports.as_deref().unwrap_or_default());
        self.digest.compute(&engine.keyspace);
        self.replace_file(Some(payload), ctx);
        self.incomplete = false;
        engine.set_mode(Mode::LOADING, false);
        ctx.oracle.counts.loads += 1;
        self.note_moment(ctx);
        self.link_event(LinkEvent::Loaded, &[], ctx);
    }

    /// Runs the whole commands that have come, and reports how far the replication log is applied.
    fn apply(&mut self, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let is_deaf = ctx.bug == Some(Bug::TakesNoStream);
        if receiver.is_loading() || receiver.applier.waiting() == 0 || is_deaf {
            return;
        }
        let (engine, mut seen) = (&self.engine, Seen::default());
        let applied =
            receiver.applier.apply(engine, &mut receiver.session, (0, ctx.now.unix), &mut seen);
        seen.complaints.iter().for_each(|text| ctx.oracle.failed_here(ctx.me, text, ctx.at));
        if ctx.bug == Some(Bug::LosesKeys) && ctx.rng.one_in(50) {
            self.flush();
        }
        self.digest.look_after(&self.engine.keyspace, seen.touched);
        self.note_moment(ctx);
        let offset = self.engine.log.offset();
        self.link_event(LinkEvent::Applied { offset, stamp: None }, &[], ctx);
        if applied.ack_requested {
            self.request_ack(ctx);
        }
        self.note_synced(ctx);
    }

    /// The name of the node's replication log, and its end.
    pub(crate) fn position(&self) -> Option<(ReplId, Offset)> {
        let log = &self.engine.log;
        log.is_active().then(|| (log.identity().id, log.offset()))
    }
}
