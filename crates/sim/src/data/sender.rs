//! The primary's side of a replica's connection: the driver of [`Sender`].
//!
//! A socket takes a limited number of bytes while the network is cut. Then the stream waits in the
//! log, and a replica that is too far behind is disconnected (`client-output-buffer-limit`).

use super::conn::number_of;
use super::node::Node;
use super::sync::Pipe;
use super::{Bug, Ctx, Output};
use std::convert::Infallible;
use std::sync::Arc;
use tessera_cluster::LinkId;
use tessera_engine::Args;
use tessera_replication::{ReplicaSession, Sender, SessionEffect, SessionEvent, SyncPermission};

/// Bytes that a socket takes while nothing of them arrives.
const SOCKET: usize = 4 << 10;
/// Bytes that are kept for a replica at most.
const OUTPUT_LIMIT: u64 = 256 << 10;

/// The sender of one replica's snapshot and stream.
pub(crate) type ReplicaSender = Sender<Pipe>;

impl Node {
    /// Runs REPLCONF, PSYNC or SYNC.
    pub(crate) fn replication_command(&mut self, link: LinkId, args: Args<'_>, ctx: &mut Ctx<'_>) {
        let permission = self.permission(ctx);
        let timeout = self.options.repl_timeout;
        let Some(conn) = self.conns.get_mut(&link) else { return };
        conn.sender.get_or_insert_with(|| {
            Sender::new(ReplicaSession::new(ctx.now.mono, timeout).with_own_id(Some(ctx.id)))
        });
        let words: Vec<&[u8]> = args.from(1).collect();
        let event = if args.is(0, "replconf") {
            SessionEvent::Replconf(&words)
        } else if args.is(0, "psync") {
            SessionEvent::Psync(&words, permission)
        } else {
            SessionEvent::Sync(permission)
        };
        self.session_event(link, event, ctx);
    }

    fn permission(&self, ctx: &Ctx<'_>) -> SyncPermission {
        let is_usable = self.receiver.as_ref().is_none_or(|receiver| receiver.is_up(ctx.now.mono));
        match is_usable && !ctx.withholds {
            true => SyncPermission::Granted,
            false => SyncPermission::OwnLinkDown,
        }
    }

    pub(crate) fn sign_of_life(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        self.session_event(link, SessionEvent::Newline, ctx);
    }

    fn sender(&mut self, link: LinkId) -> Option<&mut ReplicaSender> {
        self.conns.get_mut(&link)?.sender.as_mut()
    }

    /// Hands an event to a replica's session and carries out what it wants.
    fn session_event(&mut self, link: LinkId, event: SessionEvent<'_>, ctx: &mut Ctx<'_>) {
        let Some(sender) = self.sender(link) else { return };
        let mut effects = Vec::new();
        sender.handle(ctx.now.mono, event, &mut effects);
        self.session_effects(link, effects, ctx);
    }

    fn session_effects(&mut self, link: LinkId, effects: Vec<SessionEffect>, ctx: &mut Ctx<'_>) {
        for effect in effects {
            let log = Arc::clone(&self.engine.log);
            let Some(sender) = self.sender(link) else { return };
            match effect {
                SessionEffect::Acknowledged(node, ack) => {
                    self.change_commit(ctx, |commit, local| {
                        commit.acknowledged(number_of(link), node, ack, local);
                    })
                }
                SessionEffect::AckRequested => self.request_ack(ctx),
                SessionEffect::TryResume { id, offset } => {
                    let is_any = ctx.bug == Some(Bug::ResumesAnyLog);
                    let (id, mut more) = (if is_any { log.identity().id } else { id }, Vec::new());
                    let resumed = sender.resume(ctx.now.mono, &log, (id, offset), &mut more);
                    ctx.oracle.counts.partial_syncs += u64::from(resumed.is_ok());
                    self.session_effects(link, more, ctx);
                }
                SessionEffect::StartFullSync { .. } => {
                    ctx.oracle.counts.full_syncs += 1;
                    let pipe = Arc::new(Pipe::default());
                    sender.await_payload(Arc::clone(&pipe));
                    if let Some(node) = sender.session.node_id() {
                        self.change_commit(ctx, |commit, _| commit.needs_resync(node));
                    }
                    self.waiting.push(pipe);
                }
                SessionEffect::Send(_) | SessionEffect::StartStream => {}
                SessionEffect::TakeOver { .. } => unreachable!("no link here hands over"),
                SessionEffect::Close(_) => self.close(link, ctx),
            }
        }
        self.note_acknowledged(link);
    }

    /// Tells WAIT how far the replica is.
    fn note_acknowledged(&self, link: LinkId) {
        let sender = self.conns.get(&link).and_then(|conn| conn.sender.as_ref());
        if let Some(sender) = sender.filter(|sender| sender.session.is_online()) {
            self.host.noted().acknowledged.insert(link, sender.session.acked());
        }
    }

    /// Lets the senders see the time, and their snapshots.
    pub(crate) fn pump_senders(&mut self, ctx: &mut Ctx<'_>) {
        for link in self.senders() {
            let Some(sender) = self.sender(link) else { continue };
            let mut effects = Vec::new();
            sender.tick(ctx.now.mono, || *ctx.random_id().as_bytes(), &mut effects);
            self.session_effects(link, effects, ctx);
        }
    }

    /// Gives the replicas' streams the notices that are due.
    pub(crate) fn notify_replicas(&mut self, ctx: &Ctx<'_>) {
        for (link, conn) in &mut self.conns {
            if let Some(sender) = &mut conn.sender
                && let Some(notice) = self.commit.notice(number_of(*link), ctx.now.mono)
            {
                sender.notify(notice);
            }
        }
    }

    fn senders(&self) -> Vec<LinkId> {
        let with_sender = self.conns.iter().filter(|(_, conn)| conn.sender.is_some());
        with_sender.map(|(link, _)| *link).collect()
    }

    /// Sends all replicas what there is.
    pub(crate) fn send_to_all(&mut self, ctx: &mut Ctx<'_>) {
        for link in self.senders() {
            let Some(sender) = self.sender(link) else { continue };
            let (has_room, mut bytes) = (ctx.stalled(link) < SOCKET, Vec::new());
            let socket = |more: &[u8]| {
                let taken = has_room.then(|| bytes.extend_from_slice(more));
                Ok::<_, Infallible>(taken.map(|()| more.len()))
            };
            let sent = sender.send(ctx.now.mono, socket, usize::MAX);
            let stays = sent.is_ok() && sender.pending() <= OUTPUT_LIMIT;
            if !bytes.is_empty() {
                ctx.out.push(Output::Send { link, bytes });
            }
            if !stays {
                self.close(link, ctx);
            }
        }
    }
}
