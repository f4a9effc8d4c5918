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
use tessera_cluster::{Cluster, Event, LinkId, PrimaryLink};
use tessera_dataset::{LoadOptions, Target};
use tessera_engine::{Applier, ApplyHooks, ClientInfo, ClientKind, Mode, Session, StreamCommand};
use tessera_log::ReplId;
use tessera_replication::{LinkConfig, LinkEffect, LinkEvent, LinkPhase, Position, ReplicaLink};
use tessera_slot::{Millis, NodeId, Offset};

/// How long an in-sync replica waits for its removal before a full synchronisation, in ms.
const REMOVAL_TIMEOUT: u64 = 1000;

/// The replica's side of replication.
pub(crate) struct Receiver {
    pub(crate) primary: (HostId, NodeId),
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
    /// A full synchronisation waits until the core lets the old data go.
    granted: Option<Grant>,
    /// A CLUSTER command of the primary has run, and nodes.conf may lack it still.
    awaits_core: bool,
}

/// A full synchronisation that has not dropped the old data yet.
#[derive(Clone, Copy)]
struct Grant {
    position: Position,
    until: Millis,
    /// The core has given the copy up, and is saving that.
    is_given_up: bool,
    /// The data was incomplete before. Otherwise it is whole again if the loading never begins.
    was_incomplete: bool,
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
        let position =
            log.is_active().then(|| Position { id: log.identity().id, offset: log.offset() });
        let config = LinkConfig {
            listening_port: crate::net::CLIENT_PORT,
            announce_ip: None,
            node_id: Some(ctx.id),
            primary_id: Some(primary.1),
            user: None,
            password: None,
            version: "7.2.0".to_owned(),
            types: tessera_engine::modules::type_names().collect(),
            timeout_ms: node.options.repl_timeout,
            fails_over: false,
        };
        Receiver {
            primary,
            link: ReplicaLink::new(config, position, ctx.now.mono),
            session,
            socket: None,
            applier: Applier::default(),
            payload: Vec::new(),
            payload_ended: false,
            loading: None,
            granted: None,
            awaits_core: false,
        }
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    /// Whether the link is up and the data complete.
    pub(crate) fn is_up(&self, now: Millis) -> bool {
        self.link.status(now).phase == LinkPhase::Connected
            && !self.is_loading()
            && self.granted.is_none()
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
        self.go_on_loading(ctx);
    }

    pub(crate) fn request_ack(&mut self, ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::AckRequested, &[], ctx);
    }

    /// Tells the link how far the log is stored.
    pub(crate) fn acknowledge(&mut self, ctx: &mut Ctx<'_>) {
        let is_busy = ctx.is_core_busy || self.host.noted().core_acted;
        let Some(receiver) = &mut self.receiver else { return };
        receiver.awaits_core &= self.commit.is_on() && is_busy;
        if receiver.awaits_core {
            return;
        }
        let primary = receiver.primary.1;
        let sync = self.change_commit(ctx, |commit, local| commit.acknowledgement(primary, local));
        let fsynced = self.file_progress(ctx).map(|file| file.synced);
        self.link_event(LinkEvent::Stored { fsynced, sync }, &[], ctx);
    }

    pub(crate) fn connected_to_primary(&mut self, ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::Connected, &[], ctx);
    }

    /// Bytes of the primary have come.
    pub(crate) fn primary_says(&mut self, bytes: &[u8], ctx: &mut Ctx<'_>) {
        self.link_event(LinkEvent::Received(bytes), bytes, ctx);
        self.go_on_loading(ctx);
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
                ctx.out.push(Output::Connect { link, host: receiver.primary.0 });
            }
            LinkEffect::Send(bytes) => {
                if let Some(link) = receiver.socket {
                    ctx.out.push(Output::Send { link, bytes });
                }
            }
            LinkEffect::BeginFullSync { id, offset, .. } => {
                let (position, until) =
                    (Position { id, offset }, ctx.now.mono.plus(REMOVAL_TIMEOUT));
                let was_incomplete = self.incomplete;
                receiver.granted =
                    Some(Grant { position, until, is_given_up: false, was_incomplete });
                receiver.payload.clear();
                receiver.payload_ended = false;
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

    /// Takes a full synchronisation as far as it can go.
    fn go_on_loading(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(grant) = self.receiver.as_ref().and_then(|receiver| receiver.granted) {
            self.begin_loading(grant, ctx);
        }
        let has_payload = |receiver: &Receiver| receiver.is_loading() && receiver.payload_ended;
        if self.receiver.as_ref().is_some_and(has_payload) {
            self.load(ctx);
        }
    }

    /// Begins to load a snapshot if the core lets the old data go. That is dropped at the start.
    fn begin_loading(&mut self, grant: Grant, ctx: &mut Ctx<'_>) {
        let Some(receiver) = &mut self.receiver else { return };
        let gives_up = |core: &mut Cluster, now| {
            let gives_up = core.gives_up_copy(now);
            gives_up
                .then(|| core.handle(now, Event::PrimaryLink(PrimaryLink::Incomplete)))
                .is_some()
        };
        let is_given_up = grant.is_given_up
            || ctx.bug == Some(Bug::DropsDataWhenElected)
            || self.host.with_core(gives_up) == Some(true);
        self.incomplete |= is_given_up;
        let is_saved = !self.commit.is_on() || grant.is_given_up && !ctx.is_core_busy;
        if is_given_up && is_saved {
            (receiver.granted, receiver.loading) = (None, Some(grant.position));
            self.engine.set_mode(Mode::LOADING, true);
            self.forget_all(ctx);
        } else if is_given_up || ctx.may_lose_data && ctx.now.mono < grant.until {
            receiver.granted = Some(Grant { is_given_up, ..grant });
        } else {
            ctx.out.extend(receiver.socket.map(|link| Output::Close { link }));
            self.lost_primary(ctx);
        }
    }

    /// Drops the data, and the replication log with it: no replica may continue from it.
    fn forget_all(&mut self, ctx: &mut Ctx<'_>) {
        self.flush();
        self.appender = None;
        ctx.oracle.data_replaced(ctx.me);
        self.engine.log.adopt(ctx.random_id(), Offset(0), 0);
        self.note_log_replaced(ctx);
        self.disconnect_replicas(ctx);
    }

    /// The payload will never be whole.
    fn give_up_loading(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(grant) = self.receiver.as_mut().and_then(|receiver| receiver.granted.take()) {
            self.incomplete = grant.was_incomplete;
            self.link_event(LinkEvent::LoadFailed, &[], ctx);
        }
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
        let options =
            LoadOptions::of(&engine.config(), tessera_engine::modules::loaders(), ctx.now.unix);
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
        engine.replace_transactions(loaded.origin.transactions.as_deref());
        engine.adopt_imports(loaded.origin.slot_imports.as_deref().unwrap_or_default());
        self.digest.compute(&engine);
        self.replace_file(Some(payload), ctx);
        self.note_log_replaced(ctx);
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
        if receiver.is_loading()
            || receiver.granted.is_some()
            || receiver.applier.waiting() == 0
            || is_deaf
        {
            return;
        }
        let (engine, mut seen) = (&self.engine, Seen::default());
        let applied =
            receiver.applier.apply(engine, &mut receiver.session, (0, ctx.now.unix), &mut seen);
        receiver.awaits_core |= applied.concerns_cluster;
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
        self.link_event(LinkEvent::Applied { offset, stamp }, &[], ctx);
        if applied.ack_requested {
            self.request_ack(ctx);
        }
        self.acknowledge(ctx);
    }

    /// The name of the node's replication log, and its end.
    pub(crate) fn position(&self) -> Option<(ReplId, Offset)> {
        let log = &self.engine.log;
        log.is_active().then(|| (log.identity().id, log.offset()))
    }
}
