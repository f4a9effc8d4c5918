//! The messages that this node sends and takes with pings.

use super::document::Revision;
use super::message::{Message, State};
use super::{Settings, has_content};
use crate::LogLevel;
use crate::context::{Context, Step};
use crate::nodes::Nodes;
use crate::register::ClusterRegister;
use crate::versioned::{self, Unreadable};
use tessera_slot::{Millis, NodeId};

/// The writer of a record sends at most so many changes without being asked.
const PUSHED_CHANGES: usize = 4;
/// How long an update is awaited before another node is asked, in milliseconds.
const FETCH_TIMEOUT: u64 = 1000;

/// Another node's copy, by its last message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Peer {
    pub(super) revision: Revision,
    pub(super) applied: Revision,
    /// This process has had all that the node had at some time.
    pub(super) was_matched: bool,
    wants_update: bool,
}

/// A message, and the register in it.
fn decode(plain: &[u8]) -> Result<(Message, ClusterRegister<Revision>), Unreadable> {
    let message: Message = versioned::decode(plain)?;
    let register = ClusterRegister::parse(&message.state.register).ok_or(Unreadable::Malformed)?;
    Ok((message, register))
}

impl Settings {
    /// The message for a ping. It has settings only if the receiver has proved the secret.
    pub(crate) fn message_for(
        &mut self,
        me: NodeId,
        receiver: NodeId,
        context: &Context,
    ) -> Option<Vec<u8>> {
        let key = context.config().settings_key.as_ref()?;
        let document = &self.document;
        let mut state =
            State { register: self.register.text().to_owned(), pending: None, update: None };
        if let Some(peer) = self.peers.get_mut(&receiver) {
            state.pending.clone_from(&self.pending);
            let lags = peer.revision < document.revision;
            if std::mem::take(&mut peer.wants_update) && lags {
                let changes = document.changes_since(peer.revision, usize::MAX);
                state.update = Some(changes.unwrap_or_else(|| document.snapshot()));
            } else if lags && self.register.record().is_some_and(|it| it.ballot.node == me) {
                state.update = document.changes_since(peer.revision, PUSHED_CHANGES);
            }
        }
        let message = Message {
            revision: document.revision,
            applied: self.applied,
            is_empty: document.entries.is_empty(),
            wants_update: self.source.take_if(|source| *source == receiver).is_some(),
            state,
        };
        Some(key.encrypt(me, receiver, &versioned::encode(&message)))
    }

    /// A node has stopped sharing settings with this one.
    pub(crate) fn drop_peer(&mut self, id: NodeId) {
        self.peers.remove(&id);
    }

    /// Takes the message in a known node's ping.
    pub(crate) fn take(
        &mut self,
        sender: NodeId,
        bytes: &[u8],
        nodes: &Nodes,
        context: &mut Context,
    ) {
        let Some(key) = &context.config().settings_key else { return };
        let Some(plain) = key.decrypt(sender, nodes.my_id(), bytes) else {
            let why = "has another cluster-bus-secret, or expects another node at this address";
            self.refuse(sender, why, context);
            return;
        };
        let (message, theirs) = match decode(&plain) {
            Ok(decoded) => decoded,
            Err(why) => {
                context.log_unreadable("settings", sender, why);
                self.drop_peer(sender);
                return;
            }
        };
        if self.register.is_foreign_to(&theirs) {
            let is_outranked = !message.is_empty || theirs.name() < self.register.name();
            if !self.document.entries.is_empty() || !is_outranked {
                self.refuse(sender, "has the settings of another cluster", context);
                return;
            }
            self.leave();
        }
        self.strangers.remove(&sender);
        let is_merged = self.merge(sender, &theirs, message.state, context);
        let lags = self.document.revision < message.revision;
        if lags && context.now() >= self.fetch_at {
            self.fetch_at = context.now().plus(FETCH_TIMEOUT);
            self.source = Some(sender);
            self.to_ping.insert(sender);
            context.want(Step::Settings);
        }
        let was_matched = self.peers.get(&sender).is_some_and(|peer| peer.was_matched);
        let peer = Peer {
            revision: message.revision,
            applied: message.applied,
            was_matched: was_matched || is_merged && !lags,
            wants_update: message.wants_update,
        };
        if self.peers.insert(sender, peer) != Some(peer) {
            context.want(Step::Settings);
        }
        if peer.wants_update {
            // The request may have come in a pong, which gets no reply.
            self.to_ping.insert(sender);
        }
    }

    /// Takes another node's state. False if its record cannot be stored for lack of content.
    fn merge(
        &mut self,
        sender: NodeId,
        theirs: &ClusterRegister<Revision>,
        state: State,
        context: &mut Context,
    ) -> bool {
        let before = self.document.revision;
        if let Some(update) = state.update {
            self.document.update(update);
        }
        if self.document.revision != before {
            self.fetch_at = Millis(0);
            context.want(Step::Settings);
        }
        let is_newer = self.register.has_older_record_than(theirs);
        let can_store = !is_newer || has_content(theirs, &self.document, state.pending.as_ref());
        if can_store && is_newer {
            self.pending = state.pending;
        }
        if can_store && self.register.merge(sender, theirs, context) {
            context.want(Step::Settings);
        }
        self.drop_decided_change();
        can_store
    }

    fn refuse(&mut self, sender: NodeId, why: &str, context: &mut Context) {
        self.peers.remove(&sender);
        if self.strangers.insert(sender) {
            let text = format!("Not sharing settings with node {sender}: it {why}.");
            context.log(LogLevel::Warning, text);
        }
    }
}
