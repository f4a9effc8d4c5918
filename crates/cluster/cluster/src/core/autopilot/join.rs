//! Which nodes become members: empty ones join through the seeds, and other clusters stay apart.

use crate::autopilot::message::{Message, Regard};
use crate::autopilot::next_name;
use crate::bus::{Extension, Header, MessageFlags, PingKind};
use crate::context::Step;
use crate::core::Cluster;
use crate::node::{Address, Node, Source};
use crate::{LinkId, LogLevel, LogTopic};
use std::net::SocketAddr;
use tessera_slot::{NodeId, SlotSet};

/// A node that knows no slots tries the seeds this often, in milliseconds...
const JOIN_EVERY: u64 = 400;
/// ...and the leader this often. A seed that has lost its disk may know no other seed.
const VISIT_EVERY: u64 = 5000;

impl Cluster {
    pub(super) fn look_for_seeds(&mut self) {
        // A node with damaged files asks the seeds whether the cluster does without them.
        if self.nodes.size() == 0 && (self.may_join() || self.lost_data.damaged_since().is_some()) {
            self.autopilot.seeds.resolve(JOIN_EVERY, &mut self.context);
        } else if self.autopilot.leader.is_some() {
            self.autopilot.seeds.resolve(VISIT_EVERY, &mut self.context);
        }
    }

    /// Whether an operator has drained this node, and then reset it.
    pub(super) fn was_removed(&self) -> bool {
        self.voters.cluster_id.is_none() && self.autopilot.record.draining.contains(&self.id())
    }

    /// Whether this node brings no foreign data into a cluster that it joins.
    pub(super) fn may_join(&self) -> bool {
        let is_harmless = match self.voters.cluster_id {
            Some(_) => self.nodes.size() == 0 || self.is_empty_primary(),
            None => self.standing().is_vacant && !self.was_removed(),
        };
        // An unreadable record may say that this node was removed.
        self.is_autopilot_on() && is_harmless && self.autopilot.record_error.is_none()
    }

    /// Looks at a ping before anything in it is believed. False if it is to be ignored.
    pub(in crate::core) fn admits_ping(
        &mut self,
        link: LinkId,
        header: &Header,
        kind: PingKind,
        message: Option<&Message>,
    ) -> bool {
        let is_known = self.nodes.get(header.sender).is_some();
        if !is_known && kind != PingKind::Pong && self.is_retired(header.sender) {
            self.reply_to_stranger(link, header);
            return false;
        }
        if !is_known && kind == PingKind::Ping {
            // The sender may be a replaced node, which would count a reply toward its majority.
            if self.autopilot.record_error.is_some() {
                return false;
            }
            self.look_at_visitor(link, header);
        }
        let is_probe = self.take_probe_reply(link, header, message);
        let Some(message) = message else { return true };
        let mine = self.standing();
        let ends_handshake = !is_known && !is_probe && self.handshake_of(link).is_some();
        if is_known && mine.is_foreign_to(message.standing)
            || ends_handshake && mine.would_merge_with(message.standing)
        {
            self.turn_away(link, header.sender);
            return false;
        }
        if let Regard::Retired { is_dispensable } = message.regard
            && mine.cluster.is_some()
            && mine.cluster == message.standing.cluster
        {
            let address = self.membership().address_in(link, header);
            self.hear_retirement(address, is_dispensable);
            return false;
        }
        if let Some(id) = message.standing.cluster
            && (is_known || ends_handshake)
        {
            self.adopt_cluster_id(id);
        }
        true
    }

    /// The node that this one is getting to know over a link that it has opened.
    fn handshake_of(&self, link: LinkId) -> Option<&Node> {
        let node = self.nodes.get(self.links.node_of(link)?)?;
        (node.in_handshake() && node.links.outbound == Some(link)).then_some(node)
    }

    /// The address at which this node is looking for others over a link.
    pub(in crate::core) fn probed_address(&self, link: LinkId) -> Option<SocketAddr> {
        self.handshake_of(link).filter(|node| node.is_probe())?.address.bus()
    }

    /// A stranger has pinged this node, perhaps in search of its predecessor at this address.
    fn look_at_visitor(&mut self, link: LinkId, header: &Header) {
        let knows_autopilot = header.message_flags.contains(MessageFlags::AUTOPILOT);
        let is_in_cluster = header.cluster_ok || !header.slots.is_empty();
        if knows_autopilot
            && is_in_cluster
            && self.nodes.size() == 0
            && self.may_join()
            && let Some(address) = self.membership().address_in(link, header).bus()
            && self.make_place(Source::Probe)
        {
            self.membership().look_at(address);
        }
    }

    /// Meets the node that a probe has found, if the two belong together. False for other links.
    fn take_probe_reply(
        &mut self,
        link: LinkId,
        header: &Header,
        message: Option<&Message>,
    ) -> bool {
        let Some(probed) = self.probed_address(link) else { return false };
        let theirs = message.map(|message| message.standing).unwrap_or_default();
        self.autopilot.seeds.note_reply(probed, header.sender, theirs);
        let mine = self.standing();
        let regard = message.map(|message| message.regard);
        let is_welcome = matches!(regard, Some(Regard::Member | Regard::Stranger));
        let belongs = match mine.cluster {
            Some(_) => {
                mine.cluster == theirs.cluster
                    && (regard == Some(Regard::Member) || self.may_join())
            }
            None => {
                let seeds = &self.autopilot.seeds;
                let shares_seeds = theirs.seeds != 0
                    && theirs.seeds == self.context.seeds_hash()
                    && seeds.foreign_to(theirs).is_none();
                self.may_join()
                    && (theirs.cluster.is_some() || theirs.is_vacant)
                    && (seeds.contains(probed) || shares_seeds)
            }
        };
        if mine.is_on
            && theirs.is_on
            && belongs
            && is_welcome
            && self.regard(header.sender) == Regard::Stranger
            && self.autopilot.seeds.is_common(probed, &self.context)
        {
            let address = self.membership().address_in(link, header);
            self.membership().meet(address);
        }
        true
    }

    /// Notes a member's standing. An empty node introduces itself again if it is unknown there.
    pub(in crate::core) fn note_standing(
        &mut self,
        sender: NodeId,
        extensions: &[Extension],
        message: Option<&Message>,
    ) {
        self.autopilot.unreadable_peers.remove(&sender);
        // A node sends Tessera's extensions only after it has seen the receiver's flags.
        let is_complete = extensions.iter().any(|it| matches!(it, Extension::Voters(_)));
        if let Some(message) = message {
            self.autopilot.peers.insert(sender, message.standing);
        } else if self.is_autopilot_on() && is_complete {
            self.autopilot.peers.insert(sender, Default::default());
        }
        let is_unknown = message.is_some_and(|it| {
            it.regard == Regard::Stranger && it.standing.cluster == self.voters.cluster_id
        });
        if is_unknown
            && self.may_join()
            && !self.autopilot.record.draining.contains(&self.id())
            && let Some(node) = self.nodes.get_mut(sender)
        {
            node.handshake.met_at.get_or_insert(self.context.now());
        }
    }

    fn turn_away(&mut self, link: LinkId, sender: NodeId) {
        let text =
            format!("Refusing node {sender}: the two nodes have data of different clusters.");
        self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
        if let Some(handshake) = self.handshake_of(link).map(|node| node.id) {
            self.remove_node(handshake);
        }
        self.membership().drop_address(sender, link);
        self.links.close_of(&mut self.nodes, &mut self.context, sender);
    }

    pub(super) fn adopt_cluster_id(&mut self, id: NodeId) {
        if self.voters.cluster_id.is_some() {
            return;
        }
        self.voters.join_cluster(id);
        self.follow_register();
        self.autopilot.joined_at = Some(self.context.now());
        self.autopilot.has_seen_all_voters = false;
        self.context.log(LogLevel::Notice, format!("This node belongs to cluster {id}."));
        self.context.changed_durably();
        self.context.want(Step::Announce);
    }

    /// The cluster has replaced this node. It keeps its data while any slot is not served.
    pub(in crate::core) fn hear_retirement(&mut self, member: Address, is_dispensable: bool) {
        if !is_dispensable || !self.is_autopilot_on() || self.lost_data.awaits_files() {
            let text = "The cluster has replaced this node. It keeps its old data until all slots \
                        are served and cluster-autopilot is on.";
            self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
            return;
        }
        if !self.only_copy.allows_dropping(&SlotSet::FULL, &mut self.context) {
            return;
        }
        let text = "The cluster has replaced this node. It drops its old data, and joins again.";
        self.context.log(LogLevel::Warning, text);
        self.leave_cluster();
        self.take_new_name(next_name(self.id()));
        self.autopilot.joined_at = Some(self.context.now());
        self.autopilot.has_seen_all_voters = false;
        self.membership().meet(member);
    }
}
