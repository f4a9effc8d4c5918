//! A node that starts or joins accepts no logins until it has the cluster's settings.

use super::{Settings, is_on};
use crate::attention::TICK;
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::{Effect, LogLevel};
use tessera_slot::{Millis, NodeId};

/// A node that finds no majority uses its saved copy after so many milliseconds...
const MAJORITY_TIMEOUT: u64 = 3000;
/// ...or after so many, if a node in reach has newer settings.
const UPDATE_TIMEOUT: u64 = 60_000;
/// The other nodes are asked this often meanwhile, in milliseconds.
const ASK_EVERY: u64 = 90;

/// Whether this node accepts logins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Logins {
    /// It does, since it shares settings with no other node.
    #[default]
    Alone,
    /// It has asked the other nodes for so many milliseconds, and last at this time.
    Held {
        waited: u64,
        asked_at: Millis,
    },
    Accepted,
}

impl Settings {
    pub(crate) fn hold_logins(&mut self, nodes: &Nodes, context: &mut Context) {
        let now = context.now();
        let was_held = matches!(self.logins, Logins::Held { .. });
        self.logins = match self.logins {
            _ if !is_on(context) || nodes.members().nth(1).is_none() => Logins::Alone,
            Logins::Alone => Logins::Held { waited: 0, asked_at: now },
            Logins::Held { waited, .. } if self.ends_wait(waited, nodes, context) => {
                Logins::Accepted
            }
            Logins::Held { waited, asked_at } if now.since(asked_at) >= ASK_EVERY => {
                let awaited = nodes.members().filter(|node| self.is_awaited(node, nodes));
                // A node that has yet to meet this one would not answer the question.
                let met = awaited.filter(|node| node.handshake.met_at.is_none());
                let due = met.filter(|node| node.heartbeat.ping_sent.is_none());
                let ids: Vec<NodeId> = due.map(|node| node.id).collect();
                self.to_ping.extend(ids);
                // A slow start or a stall gives the others no time to reply.
                Logins::Held { waited: waited + now.since(asked_at).min(2 * TICK), asked_at: now }
            }
            logins => logins,
        };
        let is_held = matches!(self.logins, Logins::Held { .. });
        if is_held != was_held {
            context.push(Effect::HoldLogins(is_held));
        }
    }

    fn has_matched(&self, id: NodeId, nodes: &Nodes) -> bool {
        id == nodes.my_id() || self.peers.get(&id).is_some_and(|peer| peer.was_matched)
    }

    fn is_awaited(&self, node: &Node, nodes: &Nodes) -> bool {
        self.may_share(node) && !self.has_matched(node.id, nodes)
    }

    fn ends_wait(&self, waited: u64, nodes: &Nodes, context: &mut Context) -> bool {
        let mut unmatched = self.peers.iter().filter(|(_, peer)| !peer.was_matched);
        let is_updating = self.applied != self.document.revision
            || unmatched.any(|(id, _)| *id != nodes.my_id() && nodes.reaches(*id, context));
        let has_asked_enough = match self.register.record() {
            Some(record) => {
                let matched = record.all_witnesses().filter(|id| self.has_matched(*id, nodes));
                record.is_quorum(&matched.collect())
            }
            None => !nodes.members().any(|node| self.is_awaited(node, nodes)),
        };
        if has_asked_enough && !is_updating {
            return true;
        }
        let timeout = if is_updating { UPDATE_TIMEOUT } else { MAJORITY_TIMEOUT };
        if waited < timeout {
            return false;
        }
        let text = "No majority has confirmed the shared settings. Using the saved copy.";
        context.log(LogLevel::Warning, text);
        true
    }
}
