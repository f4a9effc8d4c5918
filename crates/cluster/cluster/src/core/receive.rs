//! Packets in: the sender is identified, then one handler per type.

use super::Cluster;
use crate::autopilot::message::{Message, Regard};
use crate::bus::{
    self, Body, DecodeError, Extension, Gossip, Header, MessageFlags, NodeFlags, Packet, PingKind,
    compact,
};
use crate::context::Step;
use crate::membership::Responder;
use crate::node::Node;
use crate::status::Status;
use crate::{Effect, LinkId, LogLevel, LogTopic};
use tessera_slot::{Epoch, NodeId};

/// Whether the handlers after a step still have something to do.
enum Go {
    On,
    Stop,
}

impl Cluster {
    /// Counts a packet as received that the driver drops on purpose, as Redis does for its tests.
    /// A compact one is read all the same, since later ones build on it.
    pub fn count_dropped(&mut self, link: LinkId, bytes: &[u8]) {
        if compact::is_compact(bytes) {
            let _ = self.decode_compact(link, bytes);
        } else {
            let _ = self.decode_full(bytes);
        }
    }

    pub(super) fn receive(&mut self, link: LinkId, bytes: &[u8]) {
        if self.links.get(link).is_none() {
            return;
        }
        if self.is_duplicate() {
            return self.close_link(link);
        }
        if let Err(error) = self.take_packet(link, bytes) {
            return self.hang_up(link, &format!("an invalid packet: {error}"));
        }
        self.links.trust_if_known(&self.nodes, &mut self.context, link);
    }

    fn take_packet(&mut self, link: LinkId, bytes: &[u8]) -> Result<(), DecodeError> {
        let offers_compact = self.context.config().compact_bus;
        if offers_compact && compact::is_compact(bytes) {
            let (header, message) = self.decode_compact(link, bytes)?;
            self.receive_compact(link, &header, message);
            return Ok(());
        }
        match self.decode_full(bytes)? {
            Packet::Light(publish) => self.receive_light(link, publish),
            Packet::Full(header, body) => {
                if offers_compact && header.message_flags.contains(MessageFlags::COMPACT) {
                    self.links.make_compact(link);
                }
                self.receive_with_header(link, &header, body);
            }
        }
        Ok(())
    }

    /// Reads a packet that is not compact, and counts it.
    fn decode_full(&mut self, bytes: &[u8]) -> Result<Packet, DecodeError> {
        let packet = bus::decode(bytes)?;
        if let Some(kind) = packet.message_type() {
            self.links.count_received(kind, bytes.len());
        }
        Ok(packet)
    }

    pub(super) fn receive_with_header(&mut self, link: LinkId, header: &Header, body: Body) {
        if self.links.get(link).is_none() {
            // An earlier part of the same packet has closed it.
        } else if !self.is_same_speaker(link, header, &body) {
            self.hang_up(link, "a packet under another name than before");
        } else if header.sender == self.id() {
            self.receive_own(link, &body);
        } else {
            self.receive_guarded(link, header, body);
        }
    }

    /// Closes a link on which something has come that no sound node sends.
    fn hang_up(&mut self, link: LinkId, what: &str) {
        let peer = self.links.get(link).and_then(|known| known.peer);
        let peer = peer.map_or_else(|| "an unknown address".to_owned(), |ip| ip.to_string());
        let text = format!("Closing the link to {peer}: it has sent {what}");
        self.context.log_limited(LogTopic::Packet, LogLevel::Warning, text);
        self.close_link(link);
    }

    /// Whether a link's other end speaks by the name that it had at first. On a link that we have
    /// opened a ping's name is looked at where it is known which node was to be reached.
    fn is_same_speaker(&mut self, link: LinkId, header: &Header, body: &Body) -> bool {
        let looked_at = matches!((link, body), (LinkId::Outgoing(_), Body::Ping { .. }));
        self.links.is_same_speaker(link, header.sender) || looked_at
    }

    fn receive_light(&mut self, link: LinkId, publish: bus::Publish) {
        let sender = self.links.node_of(link);
        let heard = self.attention.hearing_time(self.context.now());
        let known =
            sender.and_then(|id| self.nodes.get_mut(id)).filter(|node| !node.in_handshake());
        let Some(node) = known else {
            let is_refused =
                self.links.get(link).is_some_and(|it| it.admission.challenge.is_some());
            if is_refused || self.links.is_challenge_answered(link).is_some() {
                // Its sender may be about to show its pass or its run token.
                return;
            }
            self.hang_up(link, "a light message before its name");
            return;
        };
        node.heard(heard);
        self.publish_locally(publish);
    }

    fn publish_locally(&mut self, publish: bus::Publish) {
        let bus::Publish { sharded, channel, message } = publish;
        self.context.push(Effect::Published { channel, message, sharded });
    }

    /// This node has reached itself, and answers. If it was asked to meet itself, it then drops the
    /// record of the handshake. If it has got the address of another node, that node is elsewhere.
    fn receive_own(&mut self, link: LinkId, body: &Body) {
        match body {
            Body::Ping { kind: PingKind::Pong, .. } => {
                let Some(id) = self.links.node_of(link).filter(|id| *id != self.id()) else {
                    return;
                };
                if let Some(address) = self.probed_address(link) {
                    self.autopilot.seeds.note_reply(
                        address,
                        self.nodes.my_id(),
                        Default::default(),
                    );
                }
                if self.nodes.get(id).is_some_and(Node::in_handshake) {
                    self.remove_node(id);
                } else if let LinkId::Outgoing(_) = link {
                    self.membership().drop_address(id, link);
                }
            }
            Body::Ping { .. } => self.send_ping(link, PingKind::Pong),
            _ => {}
        }
    }

    /// The known node that speaks: the link's own, or by its name for a link without one.
    fn sender_of(&mut self, link: LinkId, header: &Header) -> Option<NodeId> {
        let bound = self.links.get(link)?.node;
        let settled =
            bound.and_then(|id| self.nodes.get_mut(id)).filter(|node| !node.in_handshake());
        if let Some(node) = settled {
            node.handshake.returned_at.take_if(|_| node.links.inbound == Some(link));
            // Another node may listen where it was.
            return (node.id == header.sender).then_some(node.id);
        }
        let named = self.nodes.get(header.sender)?.id;
        if bound.is_none() {
            self.links.bind(&mut self.nodes, &mut self.context, named, link);
        }
        Some(named)
    }

    pub(super) fn receive_full(&mut self, link: LinkId, header: &Header, body: Body) {
        if !self.has_believable_epochs(header, &body) {
            self.hang_up(link, "an epoch that nobody can have reached");
            return;
        }
        if let Body::Ping { kind, gossip, extensions } = body {
            let status = Status::find(&extensions);
            let asks_again = status.as_ref().is_some_and(|it| self.lacked_own_token(it));
            if self.admits_process(link, header, Some(kind), status.as_ref())
                && self.admits_release(link, header, &extensions)
            {
                self.receive_ping(link, header, (kind, status), &gossip, extensions);
            }
            if asks_again && self.link_to(header.sender) == Some(link) {
                self.ping(header.sender);
            }
            return;
        }
        if !self.admits_process(link, header, None, None) {
            return;
        }
        let sender = self.take_sender(link, header);
        match (body, sender) {
            (Body::Fail(node), Some(sender)) => {
                let finding = self.detection().take_fail(sender, node);
                self.act_on_finding(node, finding);
            }
            (Body::Fail(node), None) => {
                let from = header.sender;
                let text = format!("Ignoring FAIL message from unknown node {from} about {node}");
                self.context.log_limited(LogTopic::Report, LogLevel::Notice, text);
            }
            (Body::Publish(publish), Some(_)) => self.publish_locally(publish),
            (Body::AuthRequest, Some(sender)) => {
                self.hear_new_role(sender, header);
                self.candidacy().hear_request(header.primary, header.current_epoch);
                let claim = self.corrected(header, None);
                self.take_auth_request(sender, &claim);
            }
            (Body::AuthAck, Some(sender)) => {
                self.candidacy().take_vote(sender, header.current_epoch);
            }
            (Body::MfStart, Some(sender)) => {
                self.hear_new_role(sender, header);
                self.take_failover_start(sender);
            }
            (Body::Update { node, config_epoch, slots }, Some(_)) => {
                let outcomes = self.ownership().take_update(node, config_epoch, &slots);
                self.act_on_claims(outcomes);
            }
            (Body::Ping { .. } | Body::Module | Body::Unknown(_), _) => {}
            // Nobody whom this node does not know has a say.
            (
                Body::Publish(_)
                | Body::AuthRequest
                | Body::AuthAck
                | Body::MfStart
                | Body::Update { .. },
                None,
            ) => {}
        }
    }

    /// Takes the header of a known node, and returns that node.
    fn take_sender(&mut self, link: LinkId, header: &Header) -> Option<NodeId> {
        let sender = self.sender_of(link, header)?;
        self.take_header(sender, header);
        Some(sender)
    }

    fn receive_ping(
        &mut self,
        link: LinkId,
        header: &Header,
        (kind, status): (PingKind, Option<Status>),
        gossip: &[Gossip],
        extensions: Vec<Extension>,
    ) {
        let message = Message::find(&extensions);
        if let Err(why) = message {
            self.context.log_unreadable("autopilot", header.sender, why);
            // The message may say that a stranger belongs to another cluster.
            if self.nodes.get(header.sender).is_none() {
                return;
            }
        }
        let is_readable = message.is_ok();
        let message = message.unwrap_or_default();
        if !self.admits_across_recovery(link, header, (kind, status.as_ref()), message.as_ref())
            || !self.admits_ping(link, header, kind, message.as_ref())
        {
            return;
        }
        self.note_process(link, header, kind, status.as_ref());
        let sender = self.take_sender(link, header);
        if let Some((sender, status)) = sender.zip(status.as_ref()) {
            self.confirm_handshake(sender, status, message.as_ref());
        }
        // Such a reply has none of the extensions for members, which would count as withdrawn.
        let is_refusal = status.as_ref().is_some_and(|it| self.lacked_own_token(it));
        if let Some(sender) = sender.filter(|_| !is_refusal) {
            self.take_announcement(sender, &extensions);
            self.take_settings(sender, &extensions);
            self.take_registers(sender, &extensions, status.as_ref());
            self.take_inheritance(sender);
            self.take_messages(sender, kind, &extensions);
            if is_readable {
                self.note_standing(sender, &extensions, message.as_ref());
            } else {
                self.autopilot.unreadable_peers.insert(sender);
            }
            if let Some(message) = message {
                self.take_autopilot(sender, kind, message);
            }
        }
        let go = self.take_ping(link, sender, header, kind);
        self.autopilot.polled = None;
        if let (Go::On, Some(sender)) = (go, sender) {
            let shard = self.note_claimant_shard(sender, header, &extensions);
            let claim = self.corrected(header, shard);
            self.take_claims(sender, &claim);
            self.take_gossip(sender, gossip);
            // Gossip cannot have removed a node, but extensions can.
            self.take_extensions(sender, extensions);
            self.take_offer(sender);
        } else if sender.is_none() && self.links.node_of(link) == Some(header.sender) {
            // The handshake has just ended. The host name is saved with the node.
            self.take_extensions(header.sender, extensions);
        }
        self.exchange_verdicts(link, header, kind);
    }

    /// Repeats MEET until a node that this one has met knows it too, or has been told to forget it.
    fn confirm_handshake(&mut self, sender: NodeId, status: &Status, message: Option<&Message>) {
        let Some(node) = self.nodes.get_mut(sender).filter(|it| it.handshake.is_unconfirmed) else {
            return;
        };
        if status.refusal.is_some() && message.is_some_and(|it| it.regard == Regard::Stranger) {
            node.handshake.met_at.get_or_insert(self.context.now());
        } else {
            node.handshake.is_unconfirmed = false;
            node.handshake.met_at = None;
        }
    }

    /// A new node that wants its primary's place may have become a replica a moment ago. Then this
    /// packet is the first to say so. A node with slots has first to tell who has them now.
    fn hear_new_role(&mut self, sender: NodeId, header: &Header) {
        let is_new = |node: &Node| node.is_primary() && node.slots.is_empty();
        if self.nodes.get(sender).is_some_and(is_new) && header.primary.is_some() {
            self.take_claims(sender, header);
        }
    }

    fn has_believable_epochs(&mut self, header: &Header, body: &Body) -> bool {
        let of_body = match body {
            Body::Update { config_epoch, .. } => *config_epoch,
            _ => Epoch(0),
        };
        let highest = header.current_epoch.max(header.config_epoch).max(of_body);
        self.epochs.is_believable(highest, self.context.now())
    }

    /// Takes in the header, which every packet of a known node has.
    fn take_header(&mut self, sender: NodeId, header: &Header) {
        let heard = self.attention.hearing_time(self.context.now());
        let Some(node) = self.nodes.get_mut(sender) else { return };
        node.heard(heard);
        let was_old = node.lacks_named_voters();
        node.note_header(header);
        if node.lacks_named_voters() && !was_old {
            self.context.want(Step::Voters);
        }
        if node.in_handshake() {
            return;
        }
        if !node.has_failed() {
            node.reported.samples.note(header.offset, self.context.now());
        }
        self.ownership().take_epochs(sender, header);
        if header.message_flags.contains(MessageFlags::PAUSED) {
            self.primary_has_paused(sender, header.offset);
        }
    }

    fn take_ping(
        &mut self,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
        kind: PingKind,
    ) -> Go {
        let is_provisional = header.message_flags.contains(MessageFlags::PROVISIONAL);
        if kind != PingKind::Pong {
            let is_refused = sender.is_none()
                && kind == PingKind::Meet
                && !self.receive_unverified(link, header);
            if !is_refused {
                self.membership().learn_own_ip(link, kind);
            }
            // The pong for a provisional claim has a verdict, so it follows the claim.
            match (is_provisional, sender, kind) {
                (true, _, _) => {}
                (false, None, PingKind::Ping) => self.reply_to_stranger(link, header),
                // Its handshake must see this node's cluster id, even if there is no place for it.
                (false, None, _) if header.message_flags.contains(MessageFlags::AUTOPILOT) => {
                    self.reply_to_stranger(link, header);
                }
                (false, _, _) => self.send_ping(link, PingKind::Pong),
            }
        }
        if let Some(id) = sender {
            self.membership().handshake_done(id);
        }
        if let LinkId::Outgoing(_) = link {
            match self.membership().check_name(link, sender, header) {
                Responder::Expected => {}
                Responder::KnownAlready { handshake } | Responder::Stranger { handshake } => {
                    self.remove_node(handshake);
                    return Go::Stop;
                }
                Responder::Postponed | Responder::Other => return Go::Stop,
            }
        }
        if let Some(id) = sender {
            if let Some(node) = self.nodes.get_mut(id) {
                node.failover.no_failover = header.flags.contains(NodeFlags::NOFAILOVER);
                node.reported.is_provisional = is_provisional;
                node.reported.is_loading = node.failover.no_failover
                    && header.message_flags.contains(MessageFlags::LOADING);
            }
            if kind == PingKind::Ping {
                self.membership().take_address(id, link, header);
            }
        }
        if kind == PingKind::Pong {
            self.take_pong(link);
        }
        Go::On
    }

    /// Somebody unknown has introduced itself. False if it is refused.
    fn receive_unverified(&mut self, link: LinkId, header: &Header) -> bool {
        let Some((address, source)) = self.membership().unverified(link, header) else {
            return false;
        };
        let has_place = self.make_place(source);
        if has_place {
            self.membership().meet_unverified(link, header, (address, source));
        }
        has_place
    }

    fn take_pong(&mut self, link: LinkId) {
        let LinkId::Outgoing(_) = link else { return };
        let Some(id) = self.links.node_of(link) else { return };
        let heard = self.attention.hearing_time(self.context.now());
        self.membership().take_pong(id, heard);
        self.detection().clear_suspicion(id);
    }
}
