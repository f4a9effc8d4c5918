//! Connections of the bus: which node each leads to, when it is opened again, what its end says.

use crate::admission::LinkAdmission;
use crate::backoff::{RETRY, STALLED_AFTER};
use crate::bus::MessageType;
use crate::bus::compact::Codec;
use crate::context::Context;
use crate::digest::BucketSet;
use crate::node::{Address, Node, Refusals};
use crate::nodes::Nodes;
use crate::unverified::pause_before_retry;
use crate::unverified::{handshake_timeout, note_lost_return};
use crate::{Effect, LinkDownReason, LinkId, LogLevel, LogTopic, Now};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tessera_slot::{Millis, NodeId};

/// A link in the other direction is tried at every so many refusals.
const PROBE_EVERY: u32 = 10;

/// One connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) node: Option<NodeId>,
    /// The name by which its other end has spoken.
    pub(crate) speaker: Option<NodeId>,
    pub(crate) admission: LinkAdmission,
    pub(crate) created: Millis,
    /// The creation time as Unix time, for display.
    pub(crate) since: Millis,
    pub(crate) up: bool,
    /// The peer's host has accepted it, and a handshake with TLS or the secret has begun.
    pub(crate) has_handshake: bool,
    /// The driver knows that the node is known.
    trusted: bool,
    pub(crate) peer: Option<IpAddr>,
    pub(crate) local: Option<IpAddr>,
    /// The pings that were sent over it, MEET included, and the pongs that came.
    pub(crate) pings: u64,
    pongs: u64,
    /// Its other end uses the name of a node that seems to run elsewhere. That node was pinged
    /// then: the link, and the number of the ping.
    challenge: Option<(LinkId, u64)>,
    /// `None` until its other end has shown that it takes compact packets.
    compact: Option<Box<Compact>>,
}

impl Link {
    /// Whether a link that this node has opened has used both nodes' time in vain.
    pub(crate) fn has_stalled(&self, now: Millis) -> bool {
        self.has_handshake && self.pongs == 0 && now.since(self.created) >= STALLED_AFTER
    }
}

/// The state of a link with compact packets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compact {
    pub(crate) sent: Codec,
    pub(crate) received: Codec,
    /// The digest in the last heartbeat of the other end.
    pub(crate) peer_digest: Option<u64>,
    /// The buckets that the next heartbeat is to tell of.
    pub(crate) differing: BucketSet,
}

/// Packets by type, for CLUSTER INFO.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    pub(crate) sent: [u64; MessageType::ALL.len()],
    pub(crate) received: [u64; MessageType::ALL.len()],
    /// The bytes of these packets.
    pub(crate) sent_bytes: [u64; MessageType::ALL.len()],
    pub(crate) received_bytes: [u64; MessageType::ALL.len()],
    /// Links that were closed since too much waited to be sent.
    pub(crate) overfull: u64,
}

/// The meaning of a closed link for the node at its other end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// Nothing that is not noted already.
    Plain,
    /// The node's process is gone.
    Gone(NodeId),
    /// Our connection is refused, but the node's own link to us stands. If its other end is gone,
    /// sending shows it.
    Probe(LinkId),
}

/// Whether `ip` is a loopback address of a node that also has the `other` one. Autopilot probes the
/// seeds by name, and a machine's own name often stands for a loopback address there.
pub(crate) fn is_only_local(ip: Option<IpAddr>, other: Option<IpAddr>, context: &Context) -> bool {
    context.config().autopilot.is_some()
        && ip.is_some_and(|ip| ip.is_loopback())
        && other.is_some_and(|ip| !ip.is_loopback())
}

/// Whether a node is reached at its present IP address, and the `other` one is no better.
pub(crate) fn has_working_ip(node: &Node, other: Option<IpAddr>, context: &Context) -> bool {
    let is_local = |ip: Option<IpAddr>| ip.is_some_and(|ip| ip.is_loopback());
    // Clients on other hosts cannot use a loopback address.
    let is_worse = is_local(node.address.ip) && !is_local(other);
    node.links.is_outbound_up && !node.is_silent(context) && !is_worse
}

/// All connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Links {
    table: BTreeMap<LinkId, Link>,
    next: u64,
    stats: Stats,
    /// The nodes that have refused a connection lately, and perhaps some that did before.
    refused: BTreeSet<NodeId>,
}

impl Links {
    pub(crate) fn get(&self, link: LinkId) -> Option<&Link> {
        self.table.get(&link)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.table.iter().map(|(id, link)| (*id, link))
    }

    pub(crate) fn admission(&mut self, link: LinkId) -> Option<&mut LinkAdmission> {
        Some(&mut self.table.get_mut(&link)?.admission)
    }

    /// The state of a link's compact packets, if it has them.
    pub(crate) fn compact(&mut self, link: LinkId) -> Option<&mut Compact> {
        self.table.get_mut(&link)?.compact.as_deref_mut()
    }

    /// A link has compact packets from now on.
    pub(crate) fn make_compact(&mut self, link: LinkId) -> Option<&mut Compact> {
        Some(self.table.get_mut(&link)?.compact.get_or_insert_default())
    }

    /// The node that a link leads to.
    pub(crate) fn node_of(&self, link: LinkId) -> Option<NodeId> {
        self.get(link)?.node
    }

    /// A node's own link, if it is up.
    pub(crate) fn to(&self, node: &Node) -> Option<LinkId> {
        node.links.outbound.filter(|link| self.get(*link).is_some_and(|known| known.up))
    }

    /// When the first node is to be tried again whose host refuses connections.
    pub(crate) fn next_retry(&self, nodes: &Nodes) -> Option<Millis> {
        let waits = |node: &&Node| node.links.refusals.is_some() && node.links.outbound.is_none();
        let refused = self.refused.iter().filter_map(|id| nodes.get(*id)).filter(waits);
        refused.map(|node| node.links.retry_at).min()
    }

    /// Forgets the nodes that do not refuse connections any more.
    pub(crate) fn forget_refusals(&mut self, nodes: &Nodes) {
        self.refused.retain(|id| nodes.get(*id).is_some_and(|node| node.links.refusals.is_some()));
    }

    pub(crate) fn reset_stats(&mut self) {
        self.stats = Stats::default();
    }

    pub(crate) fn stats(&self) -> &Stats {
        &self.stats
    }

    pub(crate) fn count_received(&mut self, kind: MessageType, bytes: usize) {
        self.stats.received[kind as usize] += 1;
        self.stats.received_bytes[kind as usize] += bytes as u64;
    }

    pub(crate) fn count_ping(&mut self, link: LinkId) {
        self.table.entry(link).and_modify(|known| known.pings += 1);
    }

    /// Counts a pong, and gives its number on the link, from 1.
    pub(crate) fn count_pong(&mut self, link: LinkId) -> u64 {
        let Some(known) = self.table.get_mut(&link) else { return 0 };
        known.pongs += 1;
        known.pongs
    }

    /// Whether the ping that was noted for a link has been answered; `None`: there is none, or its
    /// link is gone.
    pub(crate) fn is_challenge_answered(&self, link: LinkId) -> Option<bool> {
        let (asked, nth) = self.get(link)?.challenge?;
        Some(self.get(asked)?.pongs >= nth)
    }

    /// Notes for a link that the node whose name it uses has just been pinged over `asked`.
    pub(crate) fn note_challenge(&mut self, link: LinkId, asked: LinkId) {
        let challenge = self.get(asked).map(|known| (asked, known.pings));
        self.table.entry(link).and_modify(|known| known.challenge = challenge);
    }

    pub(crate) fn open(&mut self, nodes: &mut Nodes, context: &mut Context, id: NodeId) {
        let now = context.now();
        let Some(node) = nodes.get_mut(id) else { return };
        let Some(addr) = node.address.bus() else { return };
        let link = LinkId::Outgoing(self.next);
        self.next += 1;
        node.links.outbound = Some(link);
        node.links.retry_at = now.plus(pause_before_retry(node, now, RETRY));
        if !node.in_handshake() {
            // A node that never answers its connect must time out like one that never replies.
            node.heartbeat.ping_sent.get_or_insert(now);
        }
        let state = Link {
            node: Some(id),
            speaker: None,
            admission: LinkAdmission::default(),
            created: now,
            since: context.clocks().unix,
            up: false,
            has_handshake: false,
            trusted: false,
            pings: 0,
            pongs: 0,
            challenge: None,
            compact: None,
            peer: Some(addr.ip()),
            local: None,
        };
        self.table.insert(link, state);
        context.push(Effect::OpenLink { link, addr });
    }

    pub(crate) fn close(&mut self, nodes: &mut Nodes, context: &mut Context, link: LinkId) {
        if self.detach(nodes, link).is_some() {
            context.push(Effect::CloseLink { link });
        }
    }

    /// Closes both links of a node.
    pub(crate) fn close_of(&mut self, nodes: &mut Nodes, context: &mut Context, id: NodeId) {
        let Some(node) = nodes.get(id) else { return };
        for link in [node.links.outbound, node.links.inbound].into_iter().flatten() {
            self.close(nodes, context, link);
        }
    }

    /// Forgets a link; gives what was known of it.
    fn detach(&mut self, nodes: &mut Nodes, link: LinkId) -> Option<Link> {
        let known = self.table.remove(&link)?;
        if let Some(node) = known.node.and_then(|id| nodes.get_mut(id)) {
            if node.links.outbound == Some(link) {
                node.links.outbound = None;
                node.links.is_outbound_up = false;
            }
            if node.links.inbound == Some(link) {
                node.links.inbound = None;
            }
        }
        Some(known)
    }

    /// Binds an accepted link to the node that speaks over it; an older one of that node is closed.
    pub(crate) fn bind(
        &mut self,
        nodes: &mut Nodes,
        context: &mut Context,
        id: NodeId,
        link: LinkId,
    ) {
        let before = self.node_of(link);
        if let Some(node) = before.and_then(|before| nodes.get_mut(before))
            && node.links.inbound == Some(link)
        {
            node.links.inbound = None;
        }
        let Some(node) = nodes.get_mut(id) else { return };
        let older = node.links.inbound.replace(link);
        node.handshake.returned_at = node.handshake.met_at.take().map(|_| context.now());
        node.links.hung_up = false;
        // It runs, so a long pause would only delay the link in return.
        node.links.retry_at = node.links.retry_at.min(context.now().plus(RETRY));
        if let Some(known) = self.table.get_mut(&link) {
            known.node = Some(id);
        }
        if let Some(older) = older.filter(|older| *older != link) {
            self.table.remove(&older);
            context.push(Effect::CloseLink { link: older });
        }
    }

    /// Whether a link's other end speaks by the name that it had at first, which it has from now
    /// on if it has not spoken before.
    pub(crate) fn is_same_speaker(&mut self, link: LinkId, name: NodeId) -> bool {
        let known = self.table.get_mut(&link);
        known.is_some_and(|known| *known.speaker.get_or_insert(name) == name)
    }

    /// Tells the driver once when the node at the other end of a link is known.
    pub(crate) fn trust_if_known(&mut self, nodes: &Nodes, context: &mut Context, link: LinkId) {
        let Some(known) = self.table.get_mut(&link).filter(|known| !known.trusted) else { return };
        let node = known.node.and_then(|id| nodes.get(id));
        if node.is_some_and(|node| !node.in_handshake()) {
            known.trusted = true;
            context.push(Effect::LinkKnown { link });
        }
    }

    /// A node has announced its name.
    pub(crate) fn rename(&mut self, old: NodeId, new: NodeId) {
        for link in self.table.values_mut().filter(|link| link.node == Some(old)) {
            link.node = Some(new);
        }
    }

    pub(crate) fn note_opening(&mut self, link: LinkId) {
        self.table.entry(link).and_modify(|known| known.has_handshake = true);
    }

    /// Replaces a node's link that does not work: at once, unless its handshake has stalled.
    pub(crate) fn reconnect(&mut self, nodes: &mut Nodes, context: &mut Context, id: NodeId) {
        let Some(link) = nodes.get(id).and_then(|node| node.links.outbound) else { return };
        let now = context.now();
        let has_stalled = self.get(link).is_some_and(|known| known.has_stalled(now));
        self.close(nodes, context, link);
        let pair = [nodes.my_id(), id];
        match nodes.get_mut(id).filter(|_| has_stalled) {
            Some(node) => {
                let pause = node.links.backoff.fail(true, pair, context.config().node_timeout);
                node.links.retry_at = now.plus(pause);
            }
            None => self.open(nodes, context, id),
        }
    }

    /// A link that this node has opened is up. Gives the node that it leads to.
    pub(crate) fn connected(&mut self, link: LinkId, local: SocketAddr) -> Option<NodeId> {
        let known = self.table.get_mut(&link)?;
        known.up = true;
        known.local = Some(local.ip());
        known.node
    }

    pub(crate) fn accepted(&mut self, link: LinkId, peer: SocketAddr, local: SocketAddr, now: Now) {
        let state = Link {
            node: None,
            speaker: None,
            admission: LinkAdmission::default(),
            created: now.mono,
            since: now.unix,
            up: true,
            has_handshake: false,
            trusted: false,
            pings: 0,
            pongs: 0,
            challenge: None,
            compact: None,
            peer: Some(peer.ip()),
            local: Some(local.ip()),
        };
        self.table.insert(link, state);
    }

    /// A link is gone.
    pub(crate) fn down(
        &mut self,
        nodes: &mut Nodes,
        context: &mut Context,
        link: LinkId,
        reason: LinkDownReason,
    ) -> End {
        self.stats.overfull += u64::from(reason == LinkDownReason::Overfull);
        let Some(known) = self.detach(nodes, link) else { return End::Plain };
        let Some(id) = known.node else { return End::Plain };
        let now = context.now();
        let fast = context.config().fast_failover;
        let pair = [nodes.my_id(), id];
        let Some(node) = nodes.get_mut(id) else { return End::Plain };
        if known.up && reason == LinkDownReason::Eof {
            node.links.hung_up = true;
            node.links.hung_up_at = Some(now);
        }
        let LinkId::Outgoing(_) = link else {
            note_lost_return(node, now, handshake_timeout(context.config()));
            return End::Plain;
        };
        let was_up_for = if known.up { now.since(known.created) } else { 0 };
        let has_stalled = known.has_stalled(now);
        let pause = node.links.backoff.fail(has_stalled, pair, context.config().node_timeout);
        match reason {
            LinkDownReason::Eof | LinkDownReason::Reset
                if fast && was_up_for >= RETRY && !has_stalled =>
            {
                // The process may be gone: its host knows, so ask it at once.
                node.links.retry_at = now;
                self.open(nodes, context, id);
                End::Plain
            }
            LinkDownReason::Refused if fast && !known.up && node.links.reached => {
                let refusals = node.links.refusals.get_or_insert(Refusals { since: now, count: 0 });
                refusals.count = refusals.count.saturating_add(1);
                let is_probed = refusals.count % PROBE_EVERY == 1;
                node.links.retry_at = now.plus(pause);
                self.refused.insert(id);
                if node.is_gone(now) {
                    return End::Gone(id);
                }
                node.links.inbound.filter(|_| is_probed).map_or(End::Plain, End::Probe)
            }
            _ => {
                node.links.refusals = None;
                node.links.retry_at = node.links.retry_at.max(now.plus(pause));
                End::Plain
            }
        }
    }

    /// Takes an address at which a node was seen. A host may have several, so one that works is
    /// kept, unless the node announces or has announced its address itself.
    pub(crate) fn note_address(
        &mut self,
        nodes: &mut Nodes,
        context: &mut Context,
        id: NodeId,
        (mut address, is_announced): (Address, bool),
    ) {
        let Some(node) = nodes.get_mut(id) else { return };
        let was_announced = std::mem::replace(&mut node.links.is_ip_announced, is_announced);
        if !is_announced && !was_announced && has_working_ip(node, address.ip, context) {
            address.ip = node.address.ip;
        }
        self.set_address(nodes, context, id, address);
    }

    /// Takes a node's new address. True if it is another than before.
    pub(crate) fn set_address(
        &mut self,
        nodes: &mut Nodes,
        context: &mut Context,
        id: NodeId,
        address: Address,
    ) -> bool {
        let Some(node) = nodes.get_mut(id) else { return false };
        if node.address == address || is_only_local(address.ip, node.address.ip, context) {
            return false;
        }
        // Other ports for clients are no reason to repeat a handshake.
        let has_moved = node.address.bus() != address.bus();
        let old_link = node.links.outbound.filter(|_| has_moved);
        node.address = address;
        node.links.retry_at = Millis(0);
        let port = address.client_port(context.config().base_port_is_tls());
        let place = format!("now {}:{port}", node.ip_text());
        if let Some(link) = old_link {
            self.close(nodes, context, link);
        }
        let name = nodes.name_of(id);
        let text = format!("Address updated for node {name}, {place}");
        context.log_limited(LogTopic::Address, LogLevel::Notice, text);
        context.changed();
        true
    }

    /// Sends an encoded packet over a link.
    pub(crate) fn send(
        &mut self,
        context: &mut Context,
        link: LinkId,
        kind: Option<MessageType>,
        bytes: Arc<[u8]>,
    ) {
        if let Some(kind) = kind {
            self.stats.sent[kind as usize] += 1;
            self.stats.sent_bytes[kind as usize] += bytes.len() as u64;
        }
        context.push(Effect::Send { link, bytes });
    }
}
