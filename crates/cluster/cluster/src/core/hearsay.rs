//! Processes the body of a ping: unknown nodes, reports about known nodes, addresses and names.

use super::Cluster;
use crate::ClientAddress;
use crate::admission::Credential;
use crate::bus::{Extension, Gossip, Header, NodeFlags};
use crate::context::Step;
use crate::gossip::address_in;
use crate::links::has_working_ip;
use crate::node::{Health, Node, Role, ShardId, Source};
use crate::voters::accepts_named;
use tessera_slot::NodeId;

impl Cluster {
    /// Takes the gossip section of a known node.
    pub(super) fn take_gossip(&mut self, sender: NodeId, section: &[Gossip]) {
        let sender_votes = self.nodes.is_voter(sender);
        let mut quorum = None;
        let mut has_place = true;
        for entry in section {
            if entry.node == self.id() || entry.flags.contains(NodeFlags::HANDSHAKE) {
                continue;
            }
            let Some(node) = self.nodes.get(entry.node) else {
                if has_place && self.may_add(sender, entry) {
                    has_place = self.add_gossiped(sender, entry);
                }
                continue;
            };
            let is_unreachable = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
            let is_lost = self.is_lost(node, entry);
            if !is_unreachable && !is_lost && node.reports.is_empty() {
                continue;
            }
            if sender_votes {
                self.detection().take_report(sender, entry.node, is_unreachable);
            }
            if sender_votes && is_unreachable {
                let quorum = *quorum.get_or_insert_with(|| self.nodes.least_votes());
                let finding = self.detection().fail_if_agreed(entry.node, quorum);
                self.act_on_finding(entry.node, finding);
            }
            self.take_gossiped_address(entry);
        }
    }

    /// Whether the sender of this entry may know better where the node is. After a restart the
    /// addresses of nodes.conf may be old ones, so a timeout is not waited for.
    fn is_lost(&self, node: &Node, entry: &Gossip) -> bool {
        let was_never_reached = !node.links.reached && self.links.to(node).is_none();
        let replies_to_sender = entry.ping_sent == 0 && entry.pong_received != 0;
        !node.is_healthy() || node.address.ip.is_none() || was_never_reached && replies_to_sender
    }

    /// A node that we cannot reach may have moved: others who reach it say where it is.
    fn take_gossiped_address(&mut self, entry: &Gossip) {
        let Some(node) = self.nodes.get(entry.node) else { return };
        let reachable_to_sender = !entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
        let address = address_in(entry, self.context.config());
        let is_needed =
            self.is_lost(node, entry) && !has_working_ip(node, address.ip, &self.context);
        if is_needed && reachable_to_sender && address.ip.is_some() {
            self.links.set_address(&mut self.nodes, &mut self.context, entry.node, address);
        }
    }

    fn may_add(&mut self, sender: NodeId, entry: &Gossip) -> bool {
        // The sender may know nodes that must not become members before Redis' rule is in force.
        let may_join = self.nodes.follows_redis_rule()
            || self.nodes.electorate().names(entry.node)
            || self.nodes.get(sender).is_some_and(accepts_named);
        may_join
            && entry.ip.is_some()
            && !entry.flags.contains(NodeFlags::NOADDR)
            && !self.forgotten.is_banned(entry.node, self.context.now())
            && !self.is_retired(entry.node)
    }

    /// A node that we have not heard of. The sender is one of us, so it is too: but until it has
    /// answered it is hearsay. False if there is no place for it.
    fn add_gossiped(&mut self, sender: NodeId, entry: &Gossip) -> bool {
        let now = self.context.now();
        let source = Source::Gossip(sender);
        if !self.make_place(source) {
            return false;
        }
        let shard = ShardId(self.context.rng().node_id());
        let mut node = Node::new(entry.node, shard, now);
        node.handshake.source = Some(source);
        node.address = address_in(entry, self.context.config());
        node.role = Role::from_flags(entry.flags);
        if self.admission.has_secret() {
            node.credential = Credential::Unknown;
        }
        if entry.flags.contains(NodeFlags::FAIL) {
            node.health = Health::Failed { since: now, gone: false };
        }
        self.nodes.insert(node);
        self.context.learned();
        true
    }

    /// Takes the extensions of a known node's ping.
    pub(super) fn take_extensions(&mut self, sender: NodeId, extensions: Vec<Extension>) {
        let has_extensions = !extensions.is_empty();
        let (mut hostname, mut human_name, mut shard) = (String::new(), String::new(), None);
        let (mut for_clients, mut zone) = (ClientAddress::default(), String::new());
        for extension in extensions {
            match extension {
                Extension::Hostname(text) => hostname = text,
                Extension::HumanNodename(text) => human_name = text,
                Extension::ShardId(id) => shard = Some(ShardId(id)),
                Extension::ForgottenNode { node, ttl } => self.forget_on_request(node, ttl),
                Extension::ClientIpv4(ip) => for_clients.ipv4 = ip,
                Extension::ClientIpv6(ip) => for_clients.ipv6 = ip,
                Extension::ClientPort(port) => for_clients.port = port,
                Extension::ClientTlsPort(port) => for_clients.tls_port = port,
                Extension::AvailabilityZone(text) => zone = text,
                Extension::InSync(_)
                | Extension::Handover(_)
                | Extension::Voters(_)
                | Extension::Settings(_)
                | Extension::Autopilot(_)
                | Extension::Status(_)
                | Extension::Admission(_)
                | Extension::Other(_) => {}
            }
        }
        let Some(node) = self.nodes.get_mut(sender) else { return };
        // Nodes with light headers leave the shard out of their first pings only.
        node.dialect.names_no_shard = shard.is_none() && !node.has_light_headers();
        if has_extensions {
            node.announced.zone = zone;
        }
        let known =
            (&node.announced.hostname, &node.announced.human_name, &node.announced.for_clients);
        if has_extensions && known != (&hostname, &human_name, &for_clients) {
            (node.announced.hostname, node.announced.human_name, node.announced.for_clients) =
                (hostname, human_name, for_clients);
            if !node.slots.is_empty() {
                // Redirections must name the address that CLUSTER SLOTS shows from now on.
                self.context.want(Step::View);
            }
            self.context.learned();
        }
        self.take_shard(sender, shard);
    }

    /// Notes what a ping says of its sender's shard, before its claim is judged. This node may have
    /// missed that the sender joined its shard, and would mistake a failover for a move of slots.
    /// Returns the shard that a primary has named.
    pub(super) fn note_claimant_shard(
        &mut self,
        sender: NodeId,
        header: &Header,
        extensions: &[Extension],
    ) -> Option<ShardId> {
        let named = extensions.iter().find_map(|extension| match extension {
            Extension::ShardId(id) => Some(ShardId(*id)),
            _ => None,
        });
        if let Some(node) = self.nodes.get_mut(sender) {
            node.reported.omits_shard = named.is_none();
        }
        let own = self.nodes.me().shard;
        if header.primary.is_none() && named == Some(own) && self.nodes.set_shard(sender, own) {
            self.context.changed();
        }
        if header.primary.is_none() { named } else { None }
    }

    /// Takes the shard that a node has named. A replica that names none is in its primary's.
    ///
    /// The replica of a primary that names no shard has made its id up. That id is ignored, or its
    /// failover would look like a move of slots. A primary that is known only from nodes.conf may
    /// be such a one.
    fn take_shard(&mut self, sender: NodeId, named: Option<ShardId>) {
        let primary = self.nodes.get(sender).and_then(Node::primary);
        let primary = primary.and_then(|id| self.nodes.get(id));
        let may_name_none = |primary: &Node| {
            primary.dialect.names_no_shard || primary.is_unheard() && !primary.is_unproven()
        };
        let named = named.filter(|_| !primary.is_some_and(may_name_none));
        if let Some(shard) = named.or(primary.map(|primary| primary.shard))
            && self.nodes.set_shard(sender, shard)
        {
            self.context.learned();
            if self.has_entries() {
                self.context.want(Step::InSync);
            }
        }
    }

    fn forget_on_request(&mut self, id: NodeId, ttl_seconds: u64) {
        let mine = self.nodes.me().is_replica_of(id);
        if id == self.id() || mine || self.nodes.get(id).is_none() {
            return;
        }
        let until = self.context.now().plus(ttl_seconds.saturating_mul(1000));
        self.forgotten.ban(id, until);
        self.remove_node(id);
    }
}
