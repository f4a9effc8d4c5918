//! Settles the transactions that a coordinator has left open on this node, or that this node has
//! inherited from a former primary.
//!
//! If that takes long, the link to another participant may be down. The node then asks the other
//! nodes in turn to act as its *relay*. A relay sends the same requests as the node itself would.
//! They are idempotent, so any number of nodes may settle a transaction at once.

use crate::link::Lane;
use crate::task::Task;
use crate::transaction::seek;
use crate::{Effect, LinkId};
use std::collections::BTreeMap;
use tessera_cluster::RoutingView;
use tessera_peer::wire::{Anchor, Ended, Relay, Response, TransactionId, Unsettled, Verb};
use tessera_slot::{Millis, NodeId};

/// The most transactions that are being settled at a time. Other nodes get at most half of that.
const MOST: usize = 1024;
/// The time before the first relay is asked, and between two relays, in milliseconds.
const RELAY_INTERVAL: u64 = 200;
/// The longest wait for a link, in milliseconds.
const LINK_TIMEOUT: u64 = 500;

/// The search for a relay for one transaction.
struct Rotation {
    next_at: Millis,
    asked: usize,
}

/// This node's overdue transactions.
#[derive(Default)]
pub(crate) struct Recovery {
    rotations: BTreeMap<Unsettled, Rotation>,
}

impl Recovery {
    /// Starts the work that is due, for this node and for those that have asked it.
    pub(crate) fn step(&mut self, task: &Task) {
        let unix = task.hub().unix;
        let overdue = task.shared.engine.overdue_transactions(unix);
        let Ok(view) = task.view() else { return };
        let now = task.now();
        let next_at = now.plus(RELAY_INTERVAL);
        let mut before = std::mem::take(&mut self.rotations);
        for unsettled in overdue {
            spawn_once(task, &view, view.myself().id, unsettled.clone());
            let mut rotation = before.remove(&unsettled).unwrap_or(Rotation { next_at, asked: 0 });
            if now >= rotation.next_at && self.rotations.len() < MOST {
                ask_relay(task, &view, &unsettled, rotation.asked);
                rotation = Rotation { next_at, asked: rotation.asked + 1 };
            }
            self.rotations.insert(unsettled, rotation);
        }
        for Relay { node, unsettled, owners } in task.shared.engine.transactions.take_relays() {
            // Without durable writes, a replaced primary could deny its successor's decision.
            if live_owners(&view, &unsettled) == Some(owners) {
                spawn_once(task, &view, node, unsettled);
            }
        }
    }
}

/// The owners of the other participants' anchors; `None` if one is unknown or has failed.
fn live_owners(view: &RoutingView, unsettled: &Unsettled) -> Option<Vec<NodeId>> {
    let anchors = match unsettled {
        Unsettled::Part { decider, .. } => std::slice::from_ref(decider),
        Unsettled::Decision { prepared, .. } => prepared,
    };
    let owner = |anchor: &Anchor| view.owner(anchor.slot).filter(|it| !it.failed).map(|it| it.id);
    anchors.iter().map(owner).collect()
}

/// Asks the next node to act as a relay, after `asked` others.
fn ask_relay(task: &Task, view: &RoutingView, unsettled: &Unsettled, asked: usize) {
    let Some(owners) = live_owners(view, unsettled) else { return };
    let me = view.myself().id;
    let live = view.nodes.iter().filter(|node| !node.failed).map(|node| node.id);
    let candidates: Vec<NodeId> = live.filter(|&node| node != me && owners != [node]).collect();
    if candidates.is_empty() {
        return;
    }
    let candidate = candidates[asked % candidates.len()];
    let relay = Relay { node: me, unsettled: unsettled.clone(), owners };
    let own = task.clone();
    task.hub().spawn(async move {
        let Some(link) = link_to(&own, candidate).await else { return };
        own.tell(link, Verb::Relay(Box::new(relay)));
    });
}

/// Starts to settle a part or a decision of `node`, unless that is under way.
fn spawn_once(task: &Task, view: &RoutingView, node: NodeId, unsettled: Unsettled) {
    let is_own = node == view.myself().id;
    let limit = if is_own { MOST } else { MOST / 2 };
    let mut hub = task.hub();
    if hub.settling.len() >= limit || !hub.settling.insert((node, unsettled.clone())) {
        return;
    }
    let settler = Settler { task: task.clone(), node, is_own };
    hub.spawn(async move {
        // After a failure the transaction is still overdue at the next step.
        match &unsettled {
            Unsettled::Part { id, anchor, decider } => {
                settler.ask_decider(*id, *anchor, *decider).await
            }
            Unsettled::Decision { id, anchor, prepared } => {
                settler.deliver(*id, *anchor, prepared).await
            }
        };
        settler.task.hub().settling.remove(&(node, unsettled));
    });
}

async fn link_to(task: &Task, node: NodeId) -> Option<LinkId> {
    task.link_until(node, Lane::Recovery, task.now().plus(LINK_TIMEOUT)).await.ok()
}

/// A task that settles a part or a decision.
struct Settler {
    task: Task,
    /// The node that has the record.
    node: NodeId,
    /// The record is this node's own.
    is_own: bool,
}

impl Settler {
    /// Sends a request to the node that has the record.
    async fn ask(&self, verb: Verb<'_>) -> Option<Response> {
        let link = link_to(&self.task, self.node).await?;
        self.task.response(self.task.ask(link, &[], verb)).await.ok()
    }

    fn log(&self, text: String) {
        self.task.hub().effects.push(Effect::Recovery(text));
    }

    /// Ends a prepared part as its decider says.
    async fn ask_decider(&self, id: TransactionId, anchor: Anchor, decider: Anchor) -> Option<()> {
        if self.is_own {
            self.log(format!(
                "Transaction {id} is in doubt. Its keys are blocked until the owner of slot {} \
                 tells the decision. CLUSTER TRANSACTIONS lists all such transactions.",
                decider.slot
            ));
        }
        let status = seek(&self.task, decider, Verb::Status { id, anchor: decider }).await?;
        let commits = matches!(status, Response::Ended(Ended::Committed(_)));
        let outcome = match self.ask(Verb::Settle { id, anchor, commits }).await? {
            Response::Ended(Ended::Committed(_)) => "committed",
            Response::Ended(Ended::Aborted) => "aborted",
            _ => return None,
        };
        self.log(match self.is_own {
            true => format!("Transaction {id} is {outcome}."),
            false => format!("Relayed to node {} that transaction {id} is {outcome}.", self.node),
        });
        Some(())
    }

    /// Sends a decision to the prepared parts, and then lets the decider discard it.
    async fn deliver(&self, id: TransactionId, decider: Anchor, prepared: &[Anchor]) -> Option<()> {
        // A failover could still undo the decision. Its status is told only when none can.
        let status = self.ask(Verb::Status { id, anchor: decider }).await?;
        if !matches!(status, Response::Ended(Ended::Committed(_))) {
            return None;
        }
        for &anchor in prepared {
            seek(&self.task, anchor, Verb::Settle { id, anchor, commits: true }).await?;
        }
        self.ask(Verb::Forget(id)).await.map(drop)
    }
}
