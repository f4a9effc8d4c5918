//! Packets out: the header that all of them carry, and whom they go to.

use super::Cluster;
use crate::LinkId;
use crate::attention::TICK;
use crate::bus::compact::Message;
use crate::bus::{
    self, Body, Extension, Header, MessageFlags, NodeFlags, Packet, PingKind, Publish,
};
use crate::context::Step;
use crate::forgotten::Forgotten;
use crate::gossip;
use crate::node::Node;
use crate::status::{Refusal, Status};
use std::sync::Arc;
use tessera_slot::NodeId;

impl Cluster {
    pub(super) fn send_ping(&mut self, link: LinkId, kind: PingKind) {
        self.send_ping_with(link, kind, MessageFlags::default());
    }

    pub(super) fn send_ping_with(&mut self, link: LinkId, kind: PingKind, flags: MessageFlags) {
        let extensions = self.extensions_for(link);
        self.send_ping_of(link, kind, flags, extensions);
    }

    pub(super) fn extensions_for(&mut self, link: LinkId) -> Vec<Extension> {
        let now = self.context.now();
        let node = self.links.node_of(link);
        match node.and_then(|id| self.nodes.get(id)) {
            Some(node) if node.dialect.extensions => {
                // A node that supports light headers speaks Valkey's dialect.
                let (me, knows_clients) = (self.nodes.me(), node.has_light_headers());
                let mut extensions = gossip::extensions(me, &self.forgotten, now, knows_clients);
                if node.has_durable_writes() && self.context.config().durable_writes {
                    let registers = self.in_sync.texts_for(node, &self.nodes);
                    extensions.extend(registers.map(Extension::InSync));
                    extensions.push(self.status_for(node).to_extension());
                }
                let (id, announcement) = (node.id, self.announcement_for(node));
                extensions.extend(self.entries_for(id));
                extensions.extend(announcement);
                extensions.extend(self.settings_for(id));
                extensions.extend(self.autopilot_for(id));
                extensions
            }
            _ => Vec::new(),
        }
    }

    /// Replies to the ping of a node that this one does not know. After CLUSTER RESET the others
    /// still know this node, and only this reply tells them its new shard.
    pub(super) fn reply_to_stranger(&mut self, link: LinkId, header: &Header) {
        self.refuse_ping(link, header, Refusal::Stranger);
    }

    /// Replies to a ping that is not believed. The reply promises nothing.
    pub(super) fn refuse_ping(&mut self, link: LinkId, header: &Header, refusal: Refusal) {
        let mut extensions = Vec::new();
        if header.message_flags.contains(MessageFlags::EXT_DATA) {
            let knows_clients = header.flags.contains(NodeFlags::LIGHT_HEADERS);
            let (me, now) = (self.nodes.me(), self.context.now());
            extensions = gossip::extensions(me, &Forgotten::default(), now, knows_clients);
        }
        if header.message_flags.contains(MessageFlags::AUTOPILOT) {
            extensions.push(self.autopilot_message(header.sender));
        }
        if header.message_flags.contains(MessageFlags::DURABLE_WRITES) {
            let are_slots_served = self.are_slots_served();
            let status = Status { refusal: Some(refusal), are_slots_served, ..self.status() };
            extensions.push(status.to_extension());
        }
        self.send_ping_of(link, PingKind::Pong, MessageFlags::default(), extensions);
    }

    pub(super) fn send_ping_of(
        &mut self,
        link: LinkId,
        kind: PingKind,
        flags: MessageFlags,
        mut extensions: Vec<Extension>,
    ) {
        let now = self.context.now();
        let node = self.links.node_of(link);
        if kind == PingKind::Ping
            && let (LinkId::Outgoing(_), Some(node)) = (link, node)
            && let Some(node) = self.nodes.get_mut(node)
        {
            node.heartbeat.ping_sent.get_or_insert(now);
        }
        if !self.links.get(link).is_some_and(|known| known.up) {
            return;
        }
        if kind != PingKind::Pong {
            self.links.count_ping(link);
        }
        extensions.extend(self.admission_for(link, kind));
        // A stranger has no use for gossip: it does not believe a node that it does not know.
        let is_stranger = node.and_then(|id| self.nodes.get(id)).is_none_or(Node::in_handshake);
        if self.links.compact(link).is_some() {
            let message = self.heartbeat((link, node.filter(|_| !is_stranger)), kind, extensions);
            return self.send_compact(link, &self.header_with(flags), &message);
        }
        let gossip = match (is_stranger, link) {
            (true, LinkId::Accepted(_)) => Vec::new(),
            _ => gossip::section(&self.nodes, &mut self.context, node),
        };
        let packet = self.packet(Body::Ping { kind, gossip, extensions }, flags);
        self.send_to_links(&[link], &packet);
    }

    /// Pings a node, if its link is up.
    pub(super) fn ping(&mut self, id: NodeId) {
        if let Some(link) = self.link_to(id) {
            self.send_ping(link, PingKind::Ping);
        }
    }

    /// Pings the nodes of a kind.
    pub(super) fn ping_all(&mut self, wanted: impl Fn(&Node) -> bool) {
        for link in self.targets(wanted) {
            self.send_ping(link, PingKind::Ping);
        }
    }

    /// Announces this node's state to the nodes of a kind.
    pub(super) fn broadcast_pong(&mut self, wanted: impl Fn(&Node) -> bool) {
        for link in self.targets(wanted) {
            self.send_ping(link, PingKind::Pong);
        }
    }

    /// Tells all of what a command has changed: at once, but once in a tick at most, since an
    /// operator may give thousands of slots one by one.
    pub(super) fn announce_if_due(&mut self) {
        let now = self.context.now();
        let is_due = self.last_announcement.is_none_or(|at| now.since(at) >= TICK);
        if is_due && self.context.take_wanted(Step::Announce) {
            self.last_announcement = Some(now);
            self.broadcast_pong(|_| true);
        }
    }

    pub(super) fn send_to(&mut self, id: NodeId, body: Body) {
        if let Some(link) = self.link_to(id) {
            let packet = self.packet(body, MessageFlags::default());
            self.send_to_links(&[link], &packet);
        }
    }

    /// Tells all nodes that these have failed.
    pub(super) fn broadcast_failures(&mut self, failed: Vec<NodeId>) {
        if !failed.is_empty() {
            let bodies = failed.iter().copied().map(Body::Fail).collect();
            self.broadcast(&Message::Fail(failed), bodies, MessageFlags::default());
        }
    }

    pub(super) fn broadcast_auth_request(&mut self, flags: MessageFlags) {
        self.broadcast(&Message::AuthRequest, vec![Body::AuthRequest], flags);
    }

    /// Sends to every node whose handshake is complete: one compact packet, or these full ones.
    fn broadcast(&mut self, message: &Message, bodies: Vec<Body>, flags: MessageFlags) {
        let (compact, full): (Vec<_>, Vec<_>) = self
            .targets(|_| true)
            .into_iter()
            .partition(|link| self.links.compact(*link).is_some());
        let header = self.header_with(flags);
        for link in compact {
            self.send_compact(link, &header, message);
        }
        for body in bodies.into_iter().filter(|_| !full.is_empty()) {
            self.send_to_links(&full, &self.packet(body, flags));
        }
    }

    fn send_compact(&mut self, link: LinkId, header: &Header, message: &Message) {
        let Some(compact) = self.links.compact(link) else { return };
        let bytes = compact.sent.encode(header, message).into();
        self.links.send(&mut self.context, link, Some(message.message_type()), bytes);
    }

    /// Passes a client's message to the other nodes; with SPUBLISH to those of this shard.
    pub(super) fn publish(&mut self, channel: Vec<u8>, message: Vec<u8>, sharded: bool) {
        let shard = self.nodes.me().shard;
        let is_wanted = |node: &Node| !sharded || node.shard == shard;
        let light = self.targets(|node| is_wanted(node) && node.has_light_headers());
        let full = self.targets(|node| is_wanted(node) && !node.has_light_headers());
        let publish = Publish { sharded, channel, message };
        if !full.is_empty() {
            let packet = self.packet(Body::Publish(publish.clone()), MessageFlags::default());
            self.send_to_links(&full, &packet);
        }
        if !light.is_empty() {
            self.send_to_links(&light, &Packet::Light(publish));
        }
    }

    fn send_to_links(&mut self, links: &[LinkId], packet: &Packet) {
        let bytes: Arc<[u8]> = bus::encode(packet).into();
        for link in links {
            self.links.send(&mut self.context, *link, packet.message_type(), Arc::clone(&bytes));
        }
    }

    /// A node's own link, if it is up.
    pub(super) fn link_to(&self, id: NodeId) -> Option<LinkId> {
        self.links.to(self.nodes.get(id)?)
    }

    /// The links, up, to known nodes of a kind.
    fn targets(&self, wanted: impl Fn(&Node) -> bool) -> Vec<LinkId> {
        self.nodes
            .others()
            .filter(|node| !node.in_handshake() && wanted(node))
            .filter_map(|node| self.links.to(node))
            .collect()
    }

    fn packet(&self, body: Body, flags: MessageFlags) -> Packet {
        Packet::Full(Box::new(self.header_with(flags)), body)
    }

    pub(super) fn header_with(&self, flags: MessageFlags) -> Header {
        let mut header = self.header();
        header.message_flags |= flags;
        header
    }

    /// The header of every packet that this node sends now.
    pub(super) fn header(&self) -> Header {
        let me = self.nodes.me();
        let config = self.context.config();
        let speaks_for = me.primary().and_then(|id| self.nodes.get(id)).unwrap_or(me);
        let (port, secondary_port) = me.address.wire_ports(config.base_port_is_tls());
        let mut message_flags = MessageFlags::EXT_DATA;
        message_flags.set(MessageFlags::DURABLE_WRITES, config.durable_writes);
        message_flags.set(MessageFlags::SLOT_VERSIONS, config.slot_versions);
        message_flags.set(MessageFlags::NAMED_VOTERS, config.slot_versions);
        message_flags.set(MessageFlags::AUTOPILOT, config.slot_versions);
        message_flags.set(MessageFlags::ARBITER, config.is_arbiter);
        message_flags.set(MessageFlags::SHARED_SETTINGS, config.settings_key.is_some());
        message_flags.set(MessageFlags::COMPACT, config.compact_bus);
        message_flags.set(MessageFlags::OUT_OF_SYNC, me.reported.is_out_of_sync);
        if me.is_primary() && self.manual.has_paused_writes() {
            message_flags |= MessageFlags::PAUSED;
        }
        if self.lost_data.is_loading() {
            message_flags |= MessageFlags::LOADING;
        }
        if self.open.has_provisional_claim() {
            message_flags |= MessageFlags::PROVISIONAL;
        }
        Header {
            sender: me.id,
            current_epoch: self.epochs.current(),
            config_epoch: speaks_for.config_epoch,
            offset: self.progress.offset(),
            slots: speaks_for.slots.set().clone(),
            primary: me.primary(),
            ip: config.announce_ip.parse().ok(),
            port,
            secondary_port,
            bus_port: me.address.bus_port,
            flags: me.flags(true),
            cluster_ok: self.state.is_ok(),
            message_flags,
        }
    }
}
