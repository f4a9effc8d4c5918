//! The changes that this node's clients wait for: first for the commit, one after the other, and
//! then until the nodes in reach have applied them.

use super::document::{Change, Revision};
use super::{Settings, is_on};
use crate::Effect;
use crate::context::{Context, Step};
use crate::node::Node;
use crate::nodes::Nodes;
use std::collections::VecDeque;
use tessera_slot::{Millis, NodeId};

/// The most bytes of all keys and values...
const MOST_BYTES: usize = 16 << 20;
/// ...and of those in one change.
const MOST_CHANGE_BYTES: usize = 1 << 20;
/// The most changes that wait at one node.
const MOST_REQUESTS: usize = 256;
/// A change fails when this node has committed none for so many milliseconds.
const COMMIT_TIMEOUT: u64 = 4000;
/// How long the nodes may take to apply a change, in milliseconds.
const APPLY_TIMEOUT: u64 = 6000;
/// They are asked this often meanwhile, in milliseconds.
const ASK_EVERY: u64 = 50;
/// How long a node without a link is awaited after a sign of life, in milliseconds.
const JUST_SEEN: u64 = 1000;
/// The ticket of the core's own changes, for which no client waits.
pub const OWN_TICKET: u64 = u64::MAX;

/// The change of one shared setting. `None` stands for a key without a value.
#[derive(Clone, PartialEq, Eq)]
pub struct Edit {
    /// The setting.
    pub key: Vec<u8>,
    /// The value that it must have for the change to take place.
    pub expected: Option<Vec<u8>>,
    /// Its new value.
    pub value: Option<Vec<u8>>,
}

impl std::fmt::Debug for Edit {
    /// Prints no values, which may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Edit({})", self.key.escape_ascii())
    }
}

/// Why a change of the shared settings is not confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum ChangeError {
    #[error("The setting was changed by someone else meanwhile. Nothing was changed")]
    Conflict,
    #[error("No majority of the voters has replied. Nothing was changed")]
    NoMajority,
    #[error("No majority of the voters has confirmed the change. It may still take effect")]
    Unknown,
    #[error("The change is committed, but node {0} has not applied it yet")]
    NotApplied(NodeId),
    #[error("Shared settings are limited to 16 MiB, and one change to 1 MiB. Nothing was changed")]
    TooLarge,
    #[error("Too many changes of shared settings are waiting. Nothing was changed")]
    Busy,
    #[error(
        "Shared settings begin when the slots are assigned, most nodes have \
         cluster-shared-settings on, and all nodes reply. Nothing was changed"
    )]
    NotReady,
    #[error("cluster-shared-settings is off on this node")]
    Off,
}

#[derive(Clone, Debug)]
struct Request {
    ticket: u64,
    edits: Vec<Edit>,
    arrived: Millis,
    /// The revision of a record that has the change and may be committed.
    proposed: Option<Revision>,
}

#[derive(Clone, Copy, Debug)]
struct Committed {
    ticket: u64,
    revision: Revision,
    at: Millis,
}

/// The changes that are not answered yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Requests {
    queue: VecDeque<Request>,
    committed: VecDeque<Committed>,
    last_commit: Millis,
    ask_at: Millis,
}

fn reply(ticket: u64, outcome: Result<(), ChangeError>, context: &mut Context) {
    if ticket != OWN_TICKET {
        context.push(Effect::SettingsChanged { ticket, outcome });
    }
}

impl Requests {
    pub(super) fn are_waiting(&self) -> bool {
        !self.queue.is_empty()
    }

    /// How long the first change has waited for its turn, in milliseconds.
    pub(super) fn waited(&self, now: Millis) -> Option<u64> {
        self.queue.front().map(|request| now.since(request.arrived.max(self.last_commit)))
    }

    fn fail_first(&mut self, error: ChangeError, context: &mut Context) {
        if let Some(Request { ticket, .. }) = self.queue.pop_front() {
            reply(ticket, Err(error), context);
        }
    }
}

impl Settings {
    /// A client wants a change.
    pub(crate) fn request(&mut self, ticket: u64, edits: Vec<Edit>, context: &mut Context) {
        let bytes =
            edits.iter().map(|edit| edit.key.len() + edit.value.as_ref().map_or(0, Vec::len));
        let requests = &mut self.requests;
        let error = if !is_on(context) {
            ChangeError::Off
        } else if bytes.sum::<usize>() > MOST_CHANGE_BYTES {
            ChangeError::TooLarge
        } else if requests.queue.len() + requests.committed.len() >= MOST_REQUESTS {
            ChangeError::Busy
        } else {
            requests.queue.push_back(Request {
                ticket,
                edits,
                arrived: context.now(),
                proposed: None,
            });
            context.want(Step::Settings);
            return;
        };
        reply(ticket, Err(error), context);
    }

    /// Fills an empty change with the first request that can be carried out. This node has just
    /// committed a record, so an earlier proposal that is not decided by now never will be.
    pub(super) fn propose_request(
        &mut self,
        mut change: Change,
        context: &mut Context,
    ) -> Option<Change> {
        loop {
            let request = self.requests.queue.front_mut()?;
            let holds =
                |edit: &Edit| self.document.entries.get(&edit.key) == edit.expected.as_ref();
            change.writes =
                request.edits.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
            if !request.edits.iter().all(holds) {
                self.requests.fail_first(ChangeError::Conflict, context);
            } else if self.document.bytes_after(&change) > MOST_BYTES {
                self.requests.fail_first(ChangeError::TooLarge, context);
            } else {
                request.proposed = Some(change.revision);
                return Some(change);
            }
        }
    }

    /// Notes the fate of the proposed change, and fails the changes that have waited too long.
    pub(super) fn resolve_requests(&mut self, context: &mut Context) {
        let requests = &mut self.requests;
        let now = context.now();
        if let Some(request) = requests.queue.front_mut()
            && let Some(revision) =
                request.proposed.take_if(|it| self.document.revision.has_reached(*it))
        {
            match self.document.has_committed(revision) {
                Some(true) => {
                    requests.committed.push_back(Committed {
                        ticket: request.ticket,
                        revision,
                        at: now,
                    });
                    requests.queue.pop_front();
                    requests.last_commit = now;
                }
                Some(false) => {}
                None => requests.fail_first(ChangeError::Unknown, context),
            }
        }
        while requests.waited(now).is_some_and(|waited| waited >= COMMIT_TIMEOUT) {
            let error = match requests.queue[0].proposed {
                Some(_) => ChangeError::Unknown,
                None if self.register.record().is_none() => ChangeError::NotReady,
                None => ChangeError::NoMajority,
            };
            requests.fail_first(error, context);
        }
    }

    pub(super) fn reply_if_applied(&mut self, nodes: &Nodes, context: &mut Context) {
        let now = context.now();
        while let Some(&Committed { ticket, revision, at }) = self.requests.committed.front() {
            let awaited = self.awaited_nodes(revision, nodes, context);
            let outcome = match awaited.first() {
                None => Ok(()),
                Some(node) if now.since(at) >= APPLY_TIMEOUT => Err(ChangeError::NotApplied(*node)),
                Some(_) => {
                    if now >= self.requests.ask_at {
                        self.requests.ask_at = now.plus(ASK_EVERY);
                        self.to_ping.extend(awaited);
                    }
                    return;
                }
            };
            self.requests.committed.pop_front();
            reply(ticket, outcome, context);
        }
    }

    /// The nodes that have yet to apply a revision: those in reach, and a quorum of the witnesses
    /// in any case, since a node that starts asks those.
    fn awaited_nodes(&self, revision: Revision, nodes: &Nodes, context: &Context) -> Vec<NodeId> {
        let has_applied = |id: &NodeId| match self.peers.get(id) {
            Some(peer) => peer.applied >= revision,
            None => *id == nodes.my_id() && self.applied >= revision,
        };
        let is_joining = |node: &Node| {
            self.may_share(node) && context.now().since(node.handshake.created) < APPLY_TIMEOUT / 2
        };
        let sharing =
            nodes.members().filter(|node| self.takes_part(node.id, nodes) || is_joining(node));
        // A node that has just joined or restarted serves clients before the link to it is up.
        let is_alive = |node: &&Node| {
            let seen = node.heartbeat.data_received.unwrap_or(node.handshake.created);
            nodes.reaches(node.id, context) || context.now().since(seen) < JUST_SEEN
        };
        let mut awaited: Vec<NodeId> = sharing.filter(is_alive).map(|node| node.id).collect();
        if let Some(record) = self.register.record()
            && !record.is_quorum(&record.all_witnesses().filter(has_applied).collect())
        {
            awaited.extend(record.all_witnesses());
        }
        awaited.retain(|id| !has_applied(id));
        awaited
    }
}
