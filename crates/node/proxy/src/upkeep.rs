//! The work of a node's first thread that no client has asked for.
//!
//! It drives the recovery of transactions (`recovery.rs`). It also gives a primary that joins the
//! cluster what clients of the proxy port have set on the others, and starts the comparison of the
//! definitions of indexes.

use crate::blocking::RENEW;
use crate::recovery::Recovery;
use crate::task::{Task, owners, primaries};
use crate::{query, reply};
use std::collections::BTreeSet;
use std::sync::Arc;
use tessera_cluster::RoutingView;
use tessera_engine::Mode;
use tessera_slot::NodeId;

/// How often it looks, in milliseconds.
const PERIOD: u64 = 100;
/// How often a primary that joins is tried.
const TRIES: usize = 50;
/// How often unused memory is freed, in milliseconds.
const TIDY: u64 = 1000;
const EVENTS: &[u8] = b"notify-keyspace-events";

pub(crate) async fn run(task: Task) {
    let (mut welcomed, mut seen) = (BTreeSet::new(), None);
    let mut recovery = Recovery::default();
    let (mut next_wake, mut next_tidy) = (task.now(), task.now());
    let mut compares_catalogs = false;
    loop {
        if !compares_catalogs && task.shared.engine.search.is_used() {
            compares_catalogs = true;
            task.hub().spawn(query::catalog::keep_in_step(task.clone()));
        }
        if task.now() >= next_wake {
            next_wake = task.now().plus(RENEW);
            task.shared.engine.wake_displaced(task.shared.thread);
        }
        if task.now() >= next_tidy {
            next_tidy = task.now().plus(TIDY);
            let timeout = task.hub().timeout();
            task.shared.engine.forget_ended_parts(task.now(), timeout);
            task.shared.engine.free_workspaces();
        }
        if task.shared.engine.mode().intersects(Mode::INTENTS) {
            recovery.step(&task);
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
    if task.shared.engine.shared.has_directive(EVENTS) {
        return Some(());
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
