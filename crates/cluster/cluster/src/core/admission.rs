//! Keeps strangers out of the cluster, and shows this node's passes and proofs to others. The rules
//! are in [`crate::admission`].

use super::Cluster;
use crate::admission::{Credential, Message, Token, check_of};
use crate::bus::{Body, Extension, Header, MessageFlags, PingKind};
use crate::node::Node;
use crate::status::Refusal;
use crate::{ClusterConfig, LinkId, LogLevel, LogTopic};
use tessera_slot::{NodeId, RunToken};

impl Cluster {
    /// Passes a packet on if its link is believed.
    pub(super) fn receive_guarded(&mut self, link: LinkId, header: &Header, mut body: Body) {
        let (kind, shown) = match &mut body {
            Body::Ping { kind, extensions, .. } => (Some(*kind), Message::take(extensions)),
            _ => (None, Message::default()),
        };
        if !self.admission.has_secret() {
            return self.receive_full(link, header, body);
        }
        if let Some(state) = self.links.admission(link) {
            state.is_tessera = header.message_flags.contains(MessageFlags::DURABLE_WRITES);
        }
        match link {
            LinkId::Outgoing(_) if kind == Some(PingKind::Pong) => {
                self.receive_reply(link, header, body, &shown);
            }
            LinkId::Outgoing(_) => self.receive_full(link, header, body),
            LinkId::Accepted(_) if self.believes(link, header.sender, &shown) => {
                self.set_challenge(link, None);
                self.receive_full(link, header, body);
            }
            LinkId::Accepted(number) => {
                if let Some(kind @ (PingKind::Ping | PingKind::Meet)) = kind {
                    self.refuse_link(link, header, kind, self.admission.challenge(number));
                }
            }
        }
    }

    /// Whether an accepted link may speak under a name.
    fn believes(&self, link: LinkId, name: NodeId, shown: &Message) -> bool {
        let Some(state) = self.links.get(link) else { return false };
        // A link is bound to a node only after it was believed.
        if state.node.is_some() || self.admission.trusts(state.peer) {
            return true;
        }
        let is_member = self.nodes.get(name).is_some_and(|node| match node.credential {
            Credential::Name => !node.in_handshake(),
            Credential::Unknown => false,
            Credential::Pass(check) => shown.pass.map(check_of) == Some(check),
        });
        let challenge = state.admission.challenge;
        is_member || challenge.is_some_and(|it| self.admission.is_proven(it, &shown.proofs))
    }

    /// Returns the link's previous challenge.
    fn set_challenge(&mut self, link: LinkId, challenge: Option<Token>) -> Option<Token> {
        let state = self.links.admission(link)?;
        state.is_believed = challenge.is_none();
        std::mem::replace(&mut state.challenge, challenge)
    }

    /// Replies to a ping that is not believed.
    fn refuse_link(&mut self, link: LinkId, header: &Header, kind: PingKind, challenge: Token) {
        let is_repeated = self.set_challenge(link, Some(challenge)).is_some();
        let is_tessera = header.message_flags.contains(MessageFlags::DURABLE_WRITES);
        let node = self.nodes.get(header.sender);
        let (now, timeout) = (self.context.now(), self.context.config().node_timeout);
        // Members ping each other before gossip has introduced them, and before they have replied.
        let is_early = node.map_or(kind == PingKind::Ping, |node| {
            node.credential == Credential::Unknown && now.since(node.handshake.created) <= timeout
        });
        let is_member = node.is_some();
        if !is_early && (is_repeated || !is_tessera) {
            self.log_unadmitted(link, header);
        }
        // A member must not count the reply toward its majority, since this node does not hear it.
        match (is_member, is_tessera) {
            (false, _) => self.reply_to_stranger(link, header),
            (true, true) => self.refuse_ping(link, header, Refusal::OtherRun(RunToken(0))),
            (true, false) => self.close_link(link),
        }
    }

    fn log_unadmitted(&mut self, link: LinkId, header: &Header) {
        let Some(peer) = self.links.get(link).and_then(|link| link.peer) else { return };
        let mut place = format!("{} {}", header.ip.unwrap_or(peer).to_canonical(), header.port);
        if header.port.checked_add(ClusterConfig::BUS_PORT_OFFSET) != Some(header.bus_port) {
            place += &format!(" {}", header.bus_port);
        }
        let text = format!(
            "Cluster bus: refusing node {} from {peer}, which has not proved that it has this \
             node's password. If it belongs to the cluster, run here: CLUSTER MEET {place}",
            header.sender
        );
        self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
    }

    /// Takes a pong over a link that this node has opened. Only such a pong can change what a
    /// member has to show, because it comes from an address that this node trusts.
    fn receive_reply(&mut self, link: LinkId, header: &Header, body: Body, shown: &Message) {
        let node = self.links.node_of(link).and_then(|id| self.nodes.get(id));
        let is_expected = node.is_some_and(|node| node.in_handshake() || node.id == header.sender);
        let is_meeting = node.is_some_and(|node| node.handshake.met_at.is_some());
        let was_challenged = self.set_challenge(link, shown.challenge).is_some();
        if is_expected && shown.challenge.is_some() && !was_challenged {
            // The first ping could not answer the challenge, so the reply to the second one counts.
            self.links.count_pong(link);
            self.send_ping(link, if is_meeting { PingKind::Meet } else { PingKind::Ping });
        } else {
            self.receive_full(link, header, body);
        }
        let credential = shown.check.map_or(Credential::Name, Credential::Pass);
        if let Some(node) = self.nodes.get_mut(header.sender).filter(|_| is_expected)
            && std::mem::replace(&mut node.credential, credential) != credential
        {
            self.context.save_lazily();
        }
    }

    /// This node's part in admission, for a ping over a link.
    pub(super) fn admission_for(&self, link: LinkId, kind: PingKind) -> Option<Extension> {
        let known = self.links.get(link).filter(|_| self.admission.has_secret())?;
        let node = known.node.and_then(|id| self.nodes.get(id)).filter(|it| !it.in_handshake());
        let peer = node.map(|node| node.id).or(known.speaker)?;
        let (state, pass) = (known.admission, || self.admission.pass_for(peer));
        let has_passes = |node: &Node| matches!(node.credential, Credential::Pass(_));
        let mut message = Message::default();
        match link {
            LinkId::Accepted(_) if state.is_tessera => {
                (message.check, message.challenge) = (pass().map(check_of), state.challenge);
            }
            LinkId::Outgoing(_)
                if state.challenge.is_some()
                    || !state.is_believed && node.is_some_and(has_passes) =>
            {
                message.pass = pass();
                // Guesses can be tested against a proof, so only a node that is being met gets one.
                if let Some(challenge) = state.challenge.filter(|_| kind == PingKind::Meet) {
                    message.proofs = self.admission.proofs(challenge).collect();
                }
            }
            LinkId::Accepted(_) | LinkId::Outgoing(_) => {}
        }
        message.to_extension()
    }
}
