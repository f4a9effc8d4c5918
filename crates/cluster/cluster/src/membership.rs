//! How nodes get known: handshakes, and the names and addresses by which nodes answer.

use crate::bus::{Header, MessageFlags, PingKind};
use crate::context::{Context, Step};
use crate::forgotten::Forgotten;
use crate::links::{Links, is_only_local};
use crate::node::{Address, Node, Role, ShardId, Source, Stage};
use crate::nodes::Nodes;
use crate::unverified::handshake_in_progress;
use crate::{LinkId, LogLevel, LogTopic};
use std::net::SocketAddr;
use tessera_slot::{Millis, NodeId};

/// The peer that has replied on a link that this node has opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Responder {
    /// The node that was to be reached, or a new one, which has announced its name.
    Expected,
    /// A node that is known already: the record of its handshake is to be removed.
    KnownAlready { handshake: NodeId },
    /// A node that is not known, where one was looked for that is. The record of its handshake is
    /// to be removed, too.
    Stranger { handshake: NodeId },
    /// A new node that knows only Redis' rule. Its handshake goes on until that is in force.
    Postponed,
    /// Another node. The link is closed.
    Other,
}

/// Changes the table of nodes and their links.
pub(crate) struct Membership<'a> {
    pub(crate) nodes: &'a mut Nodes,
    pub(crate) links: &'a mut Links,
    pub(crate) forgotten: &'a mut Forgotten,
    pub(crate) context: &'a mut Context,
}

impl Membership<'_> {
    /// The operator asks for a node's acquaintance.
    pub(crate) fn meet(&mut self, address: Address) {
        if !handshake_in_progress(self.nodes, &address, false) {
            let id = self.begin_handshake(address, None);
            self.links.open(self.nodes, self.context, id);
        }
    }

    /// A node that is known may be at this address of the bus: asks who is there.
    pub(crate) fn look_at(&mut self, bus: SocketAddr) {
        let address = Address { ip: Some(bus.ip()), bus_port: bus.port(), ..Address::default() };
        if !handshake_in_progress(self.nodes, &address, true) {
            let id = self.begin_handshake(address, Some(Source::Probe));
            self.links.open(self.nodes, self.context, id);
        }
    }

    /// Somebody unknown has introduced itself: its address and source, unless it is not to be met,
    /// or is being met already.
    pub(crate) fn unverified(&self, link: LinkId, header: &Header) -> Option<(Address, Source)> {
        let address = self.address_in(link, header);
        let source = Source::Unverified(self.links.get(link)?.peer?);
        let is_new = self.links.node_of(link).is_none()
            && address.ip.is_some()
            && !handshake_in_progress(self.nodes, &address, false);
        is_new.then_some((address, source))
    }

    /// Meets an unverified node in turn, to learn its name over a link that this node has opened
    /// itself.
    pub(crate) fn meet_unverified(
        &mut self,
        link: LinkId,
        header: &Header,
        (address, source): (Address, Source),
    ) {
        let id = self.begin_handshake(address, Some(source));
        if let Some(node) = self.nodes.get_mut(id) {
            node.dialect.extensions = header.message_flags.contains(MessageFlags::EXT_DATA);
        }
        self.links.bind(self.nodes, self.context, id, link);
        self.links.open(self.nodes, self.context, id);
    }

    fn begin_handshake(&mut self, address: Address, source: Option<Source>) -> NodeId {
        let (id, shard) = (self.context.rng().node_id(), ShardId(self.context.rng().node_id()));
        let mut node = Node::new(id, shard, self.context.now());
        node.handshake.stage = Stage::Handshake;
        node.handshake.source = source;
        node.handshake.send_meet = source.is_none();
        node.address = address;
        // Neither clients nor the file learn of it before its name is known.
        self.nodes.insert(node);
        id
    }

    /// A node that was met has spoken.
    pub(crate) fn handshake_done(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        if std::mem::take(&mut node.handshake.send_meet) {
            let name = self.nodes.name_of(id);
            let text = format!("Successfully completed handshake with {name}");
            self.context.log_limited(LogTopic::Handshake, LogLevel::Notice, text);
        }
    }

    /// On a link that we have opened: is this the node we wanted to reach? `sender` is the known
    /// node that speaks.
    pub(crate) fn check_name(
        &mut self,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
    ) -> Responder {
        let Some(id) = self.links.node_of(link) else { return Responder::Other };
        let follows_redis_rule = self.nodes.follows_redis_rule();
        let Some(node) = self.nodes.get_mut(id) else { return Responder::Other };
        if node.in_handshake() {
            if let Some(known) = sender {
                // It may not know this node, so a MEET is repeated until it opens a link in return.
                let met_at = node.handshake.met_at;
                if let Some(known) = self.nodes.get_mut(known)
                    && known.links.inbound.is_none()
                {
                    known.handshake.met_at = met_at.or(known.handshake.met_at);
                }
                // Met again, perhaps at a new address.
                let address = self.address_in(link, header);
                let seen = (address, header.ip.is_some());
                self.links.note_address(self.nodes, self.context, known, seen);
                return Responder::KnownAlready { handshake: id };
            }
            if node.is_probe() {
                return Responder::Stranger { handshake: id };
            }
            node.note_header(header);
            if node.lacks_named_voters() {
                self.context.want(Step::Voters);
                if !follows_redis_rule {
                    node.handshake.created = self.context.now();
                    node.heartbeat.ping_sent = None;
                    return Responder::Postponed;
                }
            }
            self.context.want(Step::Settings);
            let is_unverified = node.handshake.source.is_some();
            node.role = Role::from_flags(header.flags);
            node.handshake.is_unconfirmed = node.has_durable_writes();
            self.forgotten.lift(header.sender);
            self.rename(id, header.sender);
            self.nodes.prove(header.sender);
            self.context.learned();
            // Gossip brings all other nodes back after a crash, but no other may know this one yet.
            // It would not introduce itself again, and the pings of strangers are not believed.
            match is_unverified {
                true => self.context.save_for_unverified(),
                false => self.context.save_durably(),
            }
        } else if id != header.sender {
            self.drop_address(id, link);
            return Responder::Other;
        }
        Responder::Expected
    }

    /// Another node has replied on the link to this one, so its address is not known any more.
    pub(crate) fn drop_address(&mut self, id: NodeId, link: LinkId) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        node.address.ip = None;
        let text = format!("PONG contains mismatching sender ID. About node {id}");
        self.context.log_limited(LogTopic::Packet, LogLevel::Notice, text);
        self.links.close(self.nodes, self.context, link);
        self.context.changed();
    }

    /// A node has another name: its record and its links get it.
    pub(crate) fn rename(&mut self, old: NodeId, new: NodeId) {
        self.nodes.rename(old, new);
        self.links.rename(old, new);
    }

    /// A node that pings us from another address than we know has moved.
    pub(crate) fn take_address(&mut self, id: NodeId, link: LinkId, header: &Header) {
        let own_link = self.nodes.get(id).and_then(|node| node.links.outbound);
        if own_link != Some(link) {
            let address = self.address_in(link, header);
            self.links.note_address(self.nodes, self.context, id, (address, header.ip.is_some()));
        }
    }

    pub(crate) fn address_in(&self, link: LinkId, header: &Header) -> Address {
        let peer = self.links.get(link).and_then(|known| known.peer);
        let ports = (header.port, header.secondary_port);
        let base_is_tls = self.context.config().base_port_is_tls();
        Address::from_wire(header.ip.or(peer), ports, header.bus_port, base_is_tls)
    }

    /// Where a peer has reached this node shows its own address.
    pub(crate) fn learn_own_ip(&mut self, link: LinkId, kind: PingKind) {
        let me = self.nodes.me();
        let local = self.links.get(link).and_then(|known| known.local);
        // The address of before a restart may be an old one.
        let wanted = kind == PingKind::Meet
            || me.address.ip.is_none()
            || !me.links.reached
            || is_only_local(me.address.ip, local, self.context);
        let announced = self.context.config().announce_ip.parse::<std::net::IpAddr>().is_ok();
        self.nodes.me_mut().links.reached = true;
        let me = self.nodes.me();
        if let Some(ip) = local
            && wanted
            && !announced
            && me.address.ip != Some(ip)
        {
            self.nodes.me_mut().address.ip = Some(ip);
            let text = format!("IP address for this node updated to {ip}");
            self.context.log_limited(LogTopic::Address, LogLevel::Notice, text);
            self.context.changed();
        }
    }

    /// A node has answered a ping over the link that this node has opened; its reply arrived at the
    /// time `heard` at the latest.
    pub(crate) fn take_pong(&mut self, id: NodeId, heard: Millis) {
        if let Some(node) = self.nodes.get_mut(id) {
            node.heartbeat.pong_received = Some(self.context.now());
            node.heard(heard);
            if let Some(sent) = node.heartbeat.ping_sent.take() {
                node.heartbeat.distance.note_round_trip(self.context.now().since(sent));
            }
            node.links.reached = true;
            node.links.backoff = Default::default();
            node.links.hung_up = false;
        }
        self.nodes.prove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, header, id, node, three_shards};

    /// Node 2, which has a link to a node at some address.
    struct Member {
        nodes: Nodes,
        links: Links,
        forgotten: Forgotten,
        context: Context,
    }

    const LINK: LinkId = LinkId::Outgoing(0);

    impl Member {
        fn new() -> Member {
            let (links, forgotten) = (Links::default(), Forgotten::default());
            Member { nodes: three_shards(2), links, forgotten, context: context() }
        }

        fn borrow(&mut self) -> Membership<'_> {
            Membership {
                nodes: &mut self.nodes,
                links: &mut self.links,
                forgotten: &mut self.forgotten,
                context: &mut self.context,
            }
        }
    }

    fn address(last: u8) -> Address {
        Address { ip: Some([10, 0, 0, last].into()), port: 7000, tls_port: 0, bus_port: 17_000 }
    }

    #[test]
    fn a_node_that_was_met_is_known_by_the_name_that_it_tells() {
        let mut member = Member::new();
        member.forgotten.ban(id(9), Millis(u64::MAX));
        member.borrow().meet(address(9));
        member.borrow().meet(address(9));
        assert_eq!(member.nodes.len(), 6, "it is met once");
        let mut header = header(&member.nodes, 1);
        (header.sender, header.flags) = (id(9), crate::bus::NodeFlags::PRIMARY);
        assert_eq!(member.borrow().check_name(LINK, None, &header), Responder::Expected);
        let node = node(&mut member.nodes, 9);
        assert!(node.is_primary() && !node.is_unproven());
        assert_eq!(member.links.node_of(LINK), Some(id(9)));
        assert!(!member.forgotten.contains(id(9)), "the operator wants it back");
    }

    #[test]
    fn a_node_that_is_met_again_has_moved() {
        let mut member = Member::new();
        member.borrow().meet(address(1));
        let handshake = member.links.node_of(LINK).expect("it was opened");
        let header = header(&member.nodes, 1);
        let answerer = member.borrow().check_name(LINK, Some(id(1)), &header);
        assert_eq!(answerer, Responder::KnownAlready { handshake });
        assert_eq!(node(&mut member.nodes, 1).address, address(1));
    }

    #[test]
    fn a_link_outlasts_a_change_of_the_clients_port() {
        let mut member = Member::new();
        node(&mut member.nodes, 1).address = address(1);
        member.links.open(&mut member.nodes, &mut member.context, id(1));
        for (new, stays) in [(Address { port: 7001, ..address(1) }, true), (address(2), false)] {
            member.links.set_address(&mut member.nodes, &mut member.context, id(1), new);
            assert_eq!(node(&mut member.nodes, 1).address, new);
            assert_eq!(member.links.get(LINK).is_some(), stays);
        }
    }

    #[test]
    fn only_nodes_that_are_known_are_taken_in_where_one_was_looked_for() {
        for (byte, is_known) in [(1, true), (9, false)] {
            let mut member = Member::new();
            member.borrow().look_at(([10, 0, 0, 7], 17_000).into());
            let handshake = member.links.node_of(LINK).expect("it was opened");
            let mut header = header(&member.nodes, 1);
            header.sender = id(byte);
            let sender = is_known.then_some(id(byte));
            let answerer = member.borrow().check_name(LINK, sender, &header);
            let wanted = match is_known {
                true => Responder::KnownAlready { handshake },
                false => Responder::Stranger { handshake },
            };
            assert_eq!(answerer, wanted);
            let place = member.nodes.get(id(1)).and_then(|node| node.address.ip);
            assert_eq!(place == Some([10, 0, 0, 7].into()), is_known);
        }
    }

    #[test]
    fn an_address_at_which_another_node_answers_is_dropped() {
        let mut member = Member::new();
        node(&mut member.nodes, 1).address = address(1);
        member.links.open(&mut member.nodes, &mut member.context, id(1));
        let header = header(&member.nodes, 3);
        assert_eq!(member.borrow().check_name(LINK, Some(id(3)), &header), Responder::Other);
        assert_eq!(node(&mut member.nodes, 1).address, Address { ip: None, ..address(1) });
        assert!(member.links.get(LINK).is_none());
    }
}
