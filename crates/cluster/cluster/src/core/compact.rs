//! Heartbeats between Tessera nodes. They carry a digest in place of random gossip.
//!
//! A node that sees another digest than its own replies with the hashes of its buckets. The peer
//! then tells of its nodes in the buckets that differ. Suspected nodes are in every heartbeat.

use super::Cluster;
use crate::LinkId;
use crate::bus::compact::{Heartbeat, Message};
use crate::bus::{Body, DecodeError, Extension, Header, PingKind};
use crate::digest::BucketSet;
use crate::gossip;
use crate::node::Node;
use tessera_slot::NodeId;

impl Cluster {
    /// The next heartbeat of a compact link. `receiver` is `None` for a stranger.
    pub(super) fn heartbeat(
        &mut self,
        (link, receiver): (LinkId, Option<NodeId>),
        kind: PingKind,
        extensions: Vec<Extension>,
    ) -> Message {
        self.digest.refresh(&self.nodes, self.context.now());
        let digest = self.digest.whole();
        let mut heartbeat =
            Heartbeat { kind, digest, buckets: None, gossip: Vec::new(), extensions };
        if let (Some(receiver), Some(compact)) = (receiver, self.links.compact(link)) {
            let differing = std::mem::take(&mut compact.differing);
            heartbeat.gossip =
                gossip::difference(&self.nodes, &mut self.context, receiver, differing);
            // Nothing follows a pong that was not asked for.
            let is_last = kind == PingKind::Pong && matches!(link, LinkId::Outgoing(_));
            if compact.peer_digest != Some(digest) && !is_last {
                heartbeat.buckets = Some(Box::new(*self.digest.buckets()));
            }
        }
        Message::Heartbeat(heartbeat)
    }

    /// Reads a compact packet, and counts it.
    pub(super) fn decode_compact(
        &mut self,
        link: LinkId,
        bytes: &[u8],
    ) -> Result<(Box<Header>, Message), DecodeError> {
        let compact = self.links.make_compact(link).ok_or(DecodeError::Short)?;
        let (header, message) = compact.received.decode(bytes)?;
        self.links.count_received(message.message_type(), bytes.len());
        Ok((header, message))
    }

    pub(super) fn receive_compact(&mut self, link: LinkId, header: &Header, message: Message) {
        match message {
            Message::Heartbeat(heartbeat) => self.receive_heartbeat(link, header, heartbeat),
            Message::AuthRequest => self.receive_with_header(link, header, Body::AuthRequest),
            Message::Fail(mut nodes) => {
                nodes.retain(|node| self.nodes.get(*node).is_some());
                nodes.truncate(self.nodes.len());
                for node in nodes {
                    self.receive_with_header(link, header, Body::Fail(node));
                }
            }
        }
    }

    fn receive_heartbeat(&mut self, link: LinkId, header: &Header, heartbeat: Heartbeat) {
        let Heartbeat { kind, digest, buckets, gossip, extensions } = heartbeat;
        self.digest.refresh(&self.nodes, self.context.now());
        let known_to_differ = match buckets {
            Some(theirs) => Some(self.digest.difference(&theirs)),
            None => (digest == self.digest.whole()).then(BucketSet::default),
        };
        let differing = known_to_differ.unwrap_or_default();
        if let Some(compact) = self.links.compact(link) {
            (compact.peer_digest, compact.differing) = (Some(digest), differing);
        }
        if known_to_differ.is_some() && self.links.node_of(link) == Some(header.sender) {
            self.detection().withdraw_reports_about_healthy(header.sender, differing);
        }
        self.receive_with_header(link, header, Body::Ping { kind, gossip, extensions });
        let is_reply = kind == PingKind::Pong && matches!(link, LinkId::Outgoing(_));
        let peer = self.links.node_of(link).and_then(|id| self.nodes.get(id));
        if is_reply && !differing.is_empty() && !peer.is_none_or(Node::in_handshake) {
            self.send_ping(link, PingKind::Pong);
        }
    }
}
