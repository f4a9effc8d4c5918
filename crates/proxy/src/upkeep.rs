//! The work of a node's first thread that no client has asked for.
//!
//! It settles the transactions that their coordinators have left open here, or that this node has
//! inherited from a former primary. And it gives a primary that joins the cluster what clients of
//! the proxy port have set on the others.

use crate::link::Lane;
use crate::task::{Task, owners, primaries};
use crate::transaction::seek;
use crate::{Effect, reply};
use std::collections::BTreeSet;
use std::sync::Arc;
use tessera_cluster::RoutingView;
use tessera_engine::Mode;
use tessera_engine::wire::{Anchor, Ended, Response, TransactionId, Verb};
use tessera_slot::NodeId;

/// How often it looks, in milliseconds.
const PERIOD: u64 = 100;
/// The most transactions that are being settled at a time.
const MOST: usize = 1024;
/// How often a primary that joins is tried.
const TRIES: usize = 50;
const EVENTS: &[u8] = b"notify-keyspace-events";

pub(crate) async fn run(task: Task) {
    let (mut welcomed, mut seen) = (BTreeSet::new(), None);
    loop {
        if task.shared.engine.mode().intersects(Mode::INTENTS) {
            settle_overdue(&task);
        }
        if let Ok(view) = task.view()
            && seen.as_ref().is_none_or(|seen| !Arc::ptr_eq(seen, &view))
        {
            welcome_joiners(&task, &view, seen.as_deref(), &mut welcomed);
            seen = Some(view);
        }
        task.nap(PERIOD).await;
    }
}

fn settle_overdue(task: &Task) {
    let now = task.hub().unix;
    let overdue = task.shared.engine.overdue_transactions(now);
    for (id, anchor, decider) in overdue.in_doubt {
        spawn_once(task, (id, false), ask_decider(task.clone(), id, anchor, decider));
    }
    for (id, own, prepared) in overdue.undelivered {
        spawn_once(task, (id, true), deliver(task.clone(), id, own, prepared));
    }
}

fn spawn_once(
    task: &Task,
    what: (TransactionId, bool),
    work: impl Future<Output = Option<()>> + Send + 'static,
) {
    let (mut hub, task) = (task.hub(), task.clone());
    if hub.settling.len() < MOST && hub.settling.insert(what) {
        hub.spawn(async move {
            // A step that has failed is still overdue at the next look.
            work.await;
            task.hub().settling.remove(&what);
        });
    }
}

/// Sends a request to this node itself.
async fn ask_myself(task: &Task, verb: Verb<'_>) -> Option<Response> {
    let link = task.link(task.view().ok()?.myself().id, Lane::Recovery).await.ok()?;
    task.response(task.ask(link, &[], verb)).await.ok()
}

/// Ends a prepared part of this node as its decider says.
async fn ask_decider(task: Task, id: TransactionId, anchor: Anchor, decider: Anchor) -> Option<()> {
    let log = |text| task.hub().effects.push(Effect::Recovery(text));
    log(format!(
        "Transaction {id} is in doubt. Its keys are blocked until the owner of slot {} tells the \
         decision. CLUSTER TRANSACTIONS lists all such transactions.",
        decider.slot
    ));
    let status = seek(&task, decider, Verb::Status { id, anchor: decider }).await?;
    let commits = matches!(status, Response::Ended(Ended::Committed(_)));
    match ask_myself(&task, Verb::Settle { id, anchor, commits }).await? {
        Response::Ended(Ended::Committed(_)) => log(format!("Transaction {id} is committed.")),
        Response::Ended(Ended::Aborted) => log(format!("Transaction {id} is aborted.")),
        _ => return None,
    }
    Some(())
}

/// Tells the prepared parts of this node's decision, and forgets that.
async fn deliver(task: Task, id: TransactionId, own: Anchor, prepared: Vec<Anchor>) -> Option<()> {
    // A failover could still undo the decision. Its status is told only when none can.
    let Response::Ended(Ended::Committed(_)) =
        ask_myself(&task, Verb::Status { id, anchor: own }).await?
    else {
        return None;
    };
    for anchor in prepared {
        seek(&task, anchor, Verb::Settle { id, anchor, commits: true }).await?;
    }
    ask_myself(&task, Verb::Forget(id)).await.map(drop)
}

/// A primary joins if it has no slots, or if it was not known `before`. One that only comes back
/// may have missed a deletion, and must not bring its functions to the others.
fn welcome_joiners(
    task: &Task,
    view: &RoutingView,
    before: Option<&RoutingView>,
    welcomed: &mut BTreeSet<NodeId>,
) {
    let (config, me) = (Arc::clone(&task.hub().config), view.myself().id);
    let has_news = task.shared.engine.scripting.functions.has_libraries()
        || !config.observe.notify_keyspace_events.is_empty();
    if config.proxy.port == 0 && config.proxy.tls_port == 0 || !has_news {
        return;
    }
    let owning = owners(view);
    welcomed.retain(|&node| view.node(node).is_some());
    if !owning.contains_key(&view.my_primary().unwrap_or(me)) {
        return;
    }
    let joins =
        |node| !owning.contains_key(&node) || before.is_some_and(|it| it.node(node).is_none());
    for node in primaries(view).filter(|&node| joins(node) && welcomed.insert(node)) {
        let own = task.clone();
        task.hub().spawn(async move {
            for _ in 0..TRIES {
                if welcome(&own, me, node).await.is_some() {
                    return;
                }
                own.nap(PERIOD).await;
            }
        });
    }
}

/// Gives a node this one's functions and keyspace events, as far as it has none of its own.
async fn welcome(task: &Task, me: NodeId, node: NodeId) -> Option<()> {
    let ask = async |node, words: &[&[u8]]| {
        let link = task.link(node, task.plain_lane(0, false)).await.ok()?;
        task.reply(task.command(link, words)).await.ok().filter(|reply| !reply::is_error(reply))
    };
    if reply::number(&ask(node, &[b"FUNCTION", b"LIST"]).await?) == Some(0)
        && task.shared.engine.scripting.functions.has_libraries()
    {
        let dump = ask(me, &[b"FUNCTION", b"DUMP"]).await?;
        ask(node, &[b"FUNCTION", b"RESTORE", reply::string(&dump)?]).await?;
    }
    let (own, other) = (
        ask(me, &[b"CONFIG", b"GET", EVENTS]).await?,
        ask(node, &[b"CONFIG", b"GET", EVENTS]).await?,
    );
    let value = |reply| reply::elements(reply).last().and_then(reply::string);
    if value(&other)?.is_empty() && !value(&own)?.is_empty() {
        ask(node, &[b"CONFIG", b"SET", EVENTS, value(&own)?]).await?;
    }
    Some(())
}
