//! The primary's side of a replica's connection: the driver of [`Sender`].
//!
//! A socket takes a limited number of bytes while the network is cut. Then the stream waits in the
//! log. Unless that spills, a replica that is too far behind is disconnected
//! (`client-output-buffer-limit`).

use super::conn::number_of;
use super::node::Node;
use super::{Bug, Ctx, Output};
use std::convert::Infallible;
use std::sync::Arc;
use tessera_cluster::LinkId;
use tessera_replication::{
    PayloadQueue, ReplicaSession, Sender, SenderEffect, SessionEvent, SyncConditions,
};
use tessera_table::Args;

/// Bytes that a socket takes while nothing of them arrives.
const SOCKET: usize = 4 << 10;
/// Bytes that are kept for a replica at most.
const OUTPUT_LIMIT: u64 = 256 << 10;

/// The sender of one replica's snapshot and stream.
pub(crate) type ReplicaSender = Sender<PayloadQueue>;

impl Node {
    /// Runs REPLCONF, PSYNC or SYNC.
    pub(crate) fn replication_command(&mut self, link: LinkId, args: Args<'_>, ctx: &mut Ctx<'_>) {
        let permission = self.conditions(link, ctx).permission();
        let timeout = self.options.repl_timeout;
        let log = &*self.engine.log;
        let Some(conn) = self.conns.get_mut(&link) else { return };
        conn.sender.get_or_insert_with(|| {
            let session = ReplicaSession::new(ctx.now.mono, timeout).with_own_id(Some(ctx.id));
            Sender::new(session, log.clone())
        });
        let own_id = log.identity().id;
        let mut words: Vec<&[u8]> = args.from(1).collect();
        if ctx.bug == Some(Bug::ResumesAnyLog) && args.is(0, "psync") && words[0] != b"?" {
            words[0] = own_id.as_bytes();
        }
        let event = if args.is(0, "replconf") {
            SessionEvent::Replconf(&words)
        } else if args.is(0, "psync") {
            SessionEvent::Psync(&words, permission)
        } else {
            SessionEvent::Sync(permission)
        };
        self.session_event(link, event, ctx);
    }

    fn conditions(&mut self, link: LinkId, ctx: &Ctx<'_>) -> SyncConditions {
        let replica = self.sender(link).and_then(|sender| sender.session.node_id());
        let noted = self.host.noted();
        let named = noted.core.as_ref().zip(replica);
        SyncConditions {
            may_be_mistaken: named.is_some_and(|(core, replica)| core.may_be_mistaken_by(replica)),
            lends_log: named.is_some_and(|(core, replica)| core.may_lend_log_to(replica)),
            is_own_link_down: self.receiver.as_ref().is_some_and(|it| !it.is_up(ctx.now.mono)),
            withholds_data: ctx.withholds,
            ..SyncConditions::default()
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

    fn session_effects(&mut self, link: LinkId, effects: Vec<SenderEffect>, ctx: &mut Ctx<'_>) {
        for effect in effects {
            if self.sender(link).is_none() {
                return;
            }
            match effect {
                SenderEffect::Acknowledged(node, ack) => {
                    self.change_commit(ctx, |commit, local| {
                        commit.acknowledged(number_of(link), node, ack, local);
                    })
                }
                SenderEffect::Busy => self.commit.note_busy(number_of(link), ctx.now.mono),
                SenderEffect::AckRequested => self.request_ack(ctx),
                SenderEffect::Resumed(..) => ctx.oracle.counts.partial_syncs += 1,
                SenderEffect::NeedsResync(node) => {
                    self.change_commit(ctx, |commit, local| commit.needs_resync(node, local.now));
                }
                SenderEffect::StartSnapshot { contents, .. } => {
                    ctx.oracle.counts.full_syncs += 1;
                    let payload = Arc::new(PayloadQueue::new(self.queue(), contents.has_stream));
                    self.waiting.push(Arc::clone(&payload));
                    self.sender(link).expect("it is there").await_payload(payload);
                }
                SenderEffect::NotResumed(..) | SenderEffect::Streaming => {}
                SenderEffect::TakeOver(_) => unreachable!("no link here hands over"),
                SenderEffect::Close(_) => self.close(link, ctx),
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
            sender.measure(ctx.now.mono, None);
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
