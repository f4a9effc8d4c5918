//! Which process may speak under a node's name.
//!
//! A copy of a node's files has its name and its promises. So each process picks a run token, and
//! its peers believe only one process for a name at a time. They take another when the first has
//! stopped replying. A process that hears that the first still replies leaves the bus for good.
//!
//! A node that has been away across CLUSTER RECOVER, and was forgotten, is retired. No list of such
//! nodes is needed: it has seen fewer recoveries than any member.

use super::Cluster;
use crate::autopilot::message::Message;
use crate::bus::{Header, PingKind};
use crate::context::Step;
use crate::node::{Exclusion, Node};
use crate::status::{Refusal, Status};
use crate::{LinkId, LogLevel, LogTopic};
use tessera_slot::{RunToken, SlotSet};

impl Cluster {
    pub(super) fn is_duplicate(&self) -> bool {
        self.nodes.me().failover.exclusion == Some(Exclusion::Duplicate)
    }

    /// Whether a packet comes from the process that has its sender's name, and does not say that
    /// another has this node's. `kind` is `None` unless it is a ping.
    pub(super) fn admits_process(
        &mut self,
        link: LinkId,
        header: &Header,
        kind: Option<PingKind>,
        status: Option<&Status>,
    ) -> bool {
        let Some(node) = self.nodes.get(header.sender) else { return true };
        let shown = status.and_then(|status| status.run);
        if let Some(known) = node.running_process(&self.context)
            && !self.is_from(node, known, link, header, shown)
        {
            self.turn_process_away(link, header, kind, known);
            return false;
        }
        match status.and_then(|status| status.refusal) {
            Some(Refusal::OtherRun(run)) if run != self.context.run() => {}
            Some(Refusal::Duplicate(run)) if run != self.context.run() => {
                self.hear_duplicate(header);
            }
            _ => return true,
        }
        // The refusal is no sign that a majority is with this node. The next tick asks again.
        self.links.count_pong(link);
        if let Some(node) = self.nodes.get_mut(header.sender) {
            node.note_header(header);
            node.heartbeat.ping_sent.take_if(|_| node.links.outbound == Some(link));
        }
        false
    }

    /// Whether a pong says that the ping would have been believed with this process' token.
    pub(super) fn lacked_own_token(&self, status: &Status) -> bool {
        let own = self.context.run();
        matches!(status.refusal, Some(Refusal::OtherRun(run) | Refusal::Duplicate(run)) if run == own)
    }

    fn is_from(
        &self,
        node: &Node,
        known: RunToken,
        link: LinkId,
        header: &Header,
        shown: Option<RunToken>,
    ) -> bool {
        if node.links.outbound == Some(link) {
            // Whoever replies at the node's address has replaced the process that was there.
            return true;
        }
        if let Some(shown) = shown {
            return shown == known;
        }
        // The first ping on a link may have no extensions, and other packets never have any.
        let peer = self.links.get(link).and_then(|link| link.peer);
        let is_at_home = peer == node.address.ip && header.bus_port == node.address.bus_port;
        node.links.inbound.map_or(is_at_home, |inbound| inbound == link)
    }

    /// A packet has a running node's name, but not its token.
    fn turn_process_away(
        &mut self,
        link: LinkId,
        header: &Header,
        kind: Option<PingKind>,
        known: RunToken,
    ) {
        if let Some(id) = self.links.node_of(link) {
            let is_handshake = self.nodes.get(id).is_some_and(Node::in_handshake);
            return if is_handshake { self.remove_node(id) } else { self.close_link(link) };
        }
        if matches!(kind, None | Some(PingKind::Pong)) {
            return;
        }
        let is_answered = self.links.is_challenge_answered(link);
        if is_answered.is_none()
            && let Some(asked) = self.link_to(header.sender)
        {
            self.send_ping(asked, PingKind::Ping);
            self.links.note_challenge(link, asked);
        }
        if is_answered != Some(true) {
            return self.refuse_ping(link, header, Refusal::OtherRun(known));
        }
        let peer = self.links.get(link).and_then(|link| link.peer);
        let text = format!(
            "Refusing a second process with the name of node {}, at {}. The first still replies.",
            header.sender,
            peer.map_or_else(String::new, |ip| ip.to_string())
        );
        self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
        self.refuse_ping(link, header, Refusal::Duplicate(known));
    }

    /// A node says that another process runs under this one's name. A peer that has just started
    /// may have met the copy first, so a process that most nodes have accepted stays.
    fn hear_duplicate(&mut self, header: &Header) {
        let reached = self.nodes.others().filter(|node| node.links.reached).count();
        if 2 * reached > self.nodes.members().count() - 1 {
            let text = format!("Node {} knows a second process with my name.", header.sender);
            return self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
        }
        let text = format!(
            "Node {} says that another process runs under my name, so my files are a copy. I stay \
             out of the cluster. To make a new node of this one, stop it and remove nodes.conf.",
            header.sender
        );
        self.context.log(LogLevel::Warning, text);
        self.exclude(Exclusion::Duplicate);
        let links: Vec<LinkId> = self.links.iter().map(|(link, _)| link).collect();
        links.into_iter().for_each(|link| self.close_link(link));
    }

    fn exclude(&mut self, exclusion: Exclusion) {
        self.nodes.me_mut().failover.exclusion = Some(exclusion);
        self.context.want(Step::State);
        self.context.want(Step::View);
    }

    /// Keeps the status in an admitted ping. It comes before the ping's header, which is a sign of
    /// life that the process before must not get.
    pub(super) fn note_process(
        &mut self,
        link: LinkId,
        header: &Header,
        kind: PingKind,
        status: Option<&Status>,
    ) {
        let Some(node) = self.nodes.get_mut(header.sender) else { return };
        let is_reply = node.links.outbound == Some(link) && kind == PingKind::Pong;
        if status.is_none() && !is_reply && node.running_process(&self.context).is_some() {
            return;
        }
        let before = std::mem::replace(&mut node.status, status.cloned().unwrap_or_default());
        match status {
            Some(status) => node.dialect.automatic_mode = status.knows_automatic_mode.into(),
            // The first ping after a restart has no status, but the files are still there.
            None => node.status.has_data_files = before.has_data_files,
        }
        let for_shard = |status: &Status| (status.run, status.is_stopping, status.remnant);
        if for_shard(&before) != for_shard(&node.status) {
            self.context.want(Step::InSync);
        }
        let in_view = |status: &Status| (status.has_slow_disk, status.is_inheriting);
        if in_view(&before) != in_view(&node.status) {
            self.context.want(Step::View);
        }
    }

    /// Keeps the nodes that a recovery has left behind apart from its survivors. False if the ping
    /// is to be ignored.
    pub(super) fn admits_across_recovery(
        &mut self,
        link: LinkId,
        header: &Header,
        (kind, status): (PingKind, Option<&Status>),
        message: Option<&Message>,
    ) -> bool {
        let Some(theirs) = status else { return true };
        let is_unknown_there = theirs.refusal == Some(Refusal::Stranger);
        if is_unknown_there && theirs.are_slots_served {
            self.served_without_me_at = Some(self.context.now());
        }
        let is_known = self.nodes.get(header.sender).is_some();
        if is_known && !is_unknown_there {
            return true;
        }
        let mine = self.status();
        if is_known && theirs.is_recovered_since(&mine) {
            self.retire();
            if message.is_some_and(|message| message.standing.is_on) {
                let address = self.membership().address_in(link, header);
                self.hear_retirement(address, theirs.are_slots_served);
            }
            return false;
        }
        if is_known || !mine.is_recovered_since(theirs) {
            return true;
        }
        if kind != PingKind::Pong {
            self.reply_to_stranger(link, header);
        } else if let Some(id) = self.links.node_of(link) {
            match self.nodes.get(id).is_some_and(Node::in_handshake) {
                true => self.remove_node(id),
                false => self.membership().drop_address(id, link),
            }
        }
        false
    }

    fn retire(&mut self) {
        if self.nodes.me().failover.exclusion.is_some() {
            return;
        }
        let text = "The cluster has been recovered without this node, so it serves nothing. Under \
                    autopilot it joins again as a new node; otherwise reset it or remove it.";
        self.context.log(LogLevel::Warning, text);
        self.exclude(Exclusion::Retired);
        let why = "the cluster has been recovered without it";
        self.only_copy.mark(&SlotSet::FULL, why, &mut self.context);
    }
}
