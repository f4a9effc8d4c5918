//! WATCH and EXEC.
//!
//! A key is watched at its owner, in a session that lives as long as its link. EXEC takes it for
//! changed if it is elsewhere by then, or if that session is gone.

use crate::hub::Watch;
use crate::link::{Lane, Unreachable};
use crate::locator::Locator;
use crate::room::Room;
use crate::task::{Failure, Lost, Task, lost_link, name};
use crate::transaction::{self, Setback};
use crate::{LinkId, everywhere, foreign, forward, query, reply, route_of};
use std::collections::BTreeSet;
use tessera_engine::Route;
use tessera_engine::exec::transaction::order::{self, Holding, Order};
use tessera_peer::wire::{Call, Name, Origin, Response, Verb};
use tessera_search::Catalog;
use tessera_slot::NodeId;
use tessera_table::Flags;

pub(crate) async fn watch(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let mut task = task.clone();
    task.caller.is_kept = true;
    let (mut open, mut locator) = (BTreeSet::from_iter(call.keys()), Locator::default());
    task.with_client(|client| open.retain(|key| !client.watches.contains_key(key)));
    while !open.is_empty() {
        match watch_at_one(&task, call, &mut open, &locator).await {
            Ok(()) => locator.note_progress(),
            Err(Setback::Detour(detour)) => locator.follow(&task, detour).await?,
            Err(Setback::Fatal(failure)) => return Err(failure),
        }
    }
    Ok(b"+OK\r\n".to_vec())
}

/// Watches those of the `open` keys that are at the node of the first.
async fn watch_at_one(
    task: &Task,
    call: &Call,
    open: &mut BTreeSet<Name>,
    locator: &Locator,
) -> Result<(), Setback> {
    let view = task.view()?;
    let first = open.first().expect("some are open").clone();
    let node = locator.node(&view, &first)?;
    let link = task.link(node, Lane::Commands).await;
    // A node without links takes the keys of one slot at a time.
    let is_near = |key: &&Name| {
        locator.node(&view, key) == Ok(node) && (link.is_ok() || key.slot() == first.slot())
    };
    let keys: Vec<Name> = open.iter().filter(is_near).cloned().collect();
    let words = [&b"WATCH"[..]].into_iter().chain(keys.iter().map(|name| &name.key[..]));
    let call = Call::new(call.db, call.origin, words);
    let (link, reply) = match link {
        Ok(link) => (link, watch_by(task, link, node, call, locator).await?),
        Err(Unreachable::Foreign) => {
            foreign::watch(task, node, &call, !locator.asking(node).is_empty()).await?
        }
        Err(why) => return Err(why.detour(node).into()),
    };
    if let Some(text) = reply::error_text(&reply) {
        return Err(Failure::Refused(text).into());
    }
    open.retain(|key| keys.binary_search(key).is_err());
    task.with_client(|it| {
        it.watches.extend(keys.into_iter().map(|key| (key, Watch { node, link })))
    });
    Ok(())
}

async fn watch_by(
    task: &Task,
    link: LinkId,
    node: NodeId,
    call: Call,
    locator: &Locator,
) -> Result<Vec<u8>, Setback> {
    match task.response(task.ask(link, &locator.asking(node), Verb::Run(vec![call].into()))).await {
        Ok(Response::Ran { replies, detour: None, .. }) => Ok(replies.into_vec()),
        Ok(Response::Ran { detour: Some(detour), .. } | Response::Detour(detour)) => {
            Err(detour.into())
        }
        Ok(_) | Err(Lost) => {
            // The node may count keys that this one does not. EXEC then finds a change.
            task.tell(link, Verb::Unwatch);
            Err(lost_link().into())
        }
    }
}

/// As [`exec`]. A transaction that only reads, and watches nothing, waits for room for its replies.
pub(crate) async fn exec_in_room(
    task: &Task,
    calls: &[Option<Call>],
) -> Result<Vec<Option<Vec<u8>>>, Vec<u8>> {
    let reads = |call: &Call| call.entry().is_some_and(|it| it.0.flags.contains(Flags::READONLY));
    let may_repeat = task.with_client(|client| client.watches.is_empty()) == Some(true);
    let mut room = Room::default();
    loop {
        let replies = exec(task, calls.to_vec(), &mut room).await?;
        let bytes = replies.iter().flatten().map(Vec::len).sum();
        let is_kept = room.take(task, bytes) || !may_repeat || !calls.iter().flatten().all(reads);
        room.release(task);
        if is_kept {
            return Ok(replies);
        }
        drop(replies);
        room.wait(task, bytes).await.map_err(|failure| aborted(task, failure))?;
    }
}

/// The reply to a transaction that has failed.
fn aborted(task: &Task, failure: Failure) -> Vec<u8> {
    match failure {
        Failure::Refused(why) if !why.starts_with("EXECABORT") => {
            reply::error(&format!("EXECABORT Transaction discarded because of: {why}"))
        }
        failure => task.reply_to(&failure),
    }
}

/// Runs the forwarded calls of a transaction. Searches, and those that concern the nodes
/// themselves, are no part of it. SCRIPT LOAD runs before it, and [`Order`] places the others.
async fn exec(
    task: &Task,
    mut calls: Vec<Option<Call>>,
    room: &mut Room,
) -> Result<Vec<Option<Vec<u8>>>, Vec<u8>> {
    let conditions = calls.pop_if(|last| last.as_ref().is_some_and(|call| name(call) == "exec"));
    let mut replies: Vec<Option<Vec<u8>>> = vec![None; calls.len()];
    let ran = async {
        let mut has_changed = false;
        for at in early_calls(task, &calls, conditions.is_some()).await? {
            let call = calls[at].take().expect("it was chosen among them");
            if order::is_change(&call) {
                task.check_wanted()?;
                task.set_must_finish(true);
            }
            let reply = on_nodes(task, &call).await;
            has_changed |= order::is_change(&call) && !reply::is_error(&reply);
            replies[at] = Some(reply);
        }
        match run_rest(task, calls, conditions.flatten(), &mut replies, room).await {
            Err(Failure::Refused(why)) if has_changed => {
                Ok(Some(reply::error(&order::partly_run(&why))))
            }
            result => result.map(|()| None),
        }
    };
    let ran = ran.await;
    task.hub().unwatch(task.caller.client);
    match ran {
        Ok(None) => Ok(replies),
        Ok(Some(reply)) => Err(reply),
        Err(failure) => Err(aborted(task, failure)),
    }
}

/// The positions of the calls that must run before the transaction's atomic part.
async fn early_calls(
    task: &Task,
    calls: &[Option<Call>],
    has_conditions: bool,
) -> Result<Vec<usize>, Failure> {
    let is_apart = |call: &Call| matches!(route_of(call), Route::Search | Route::Primaries);
    let Some(first) = calls.iter().flatten().find(|call| is_apart(call)) else {
        return Ok(Vec::new());
    };
    let is_watching = task.with_client(|client| !client.watches.is_empty()) == Some(true);
    let (engine, is_conditional) = (&*task.shared.engine, has_conditions || is_watching);
    let order = Order { engine, calls, is_proxied: true, is_conditional };
    if !order.is_open() {
        return Ok(Vec::new());
    }
    let catalog = match calls.iter().flatten().any(|call| route_of(call) == Route::Search) {
        true => query::catalog_of_cluster(task, first).await?,
        false => Catalog::default(),
    };
    // The types of keys are asked for only if the transaction would be refused without them.
    let mut doubtful = BTreeSet::new();
    let mut assume_document = |name: &Name| {
        doubtful.insert(name.clone());
        Holding::Document
    };
    if let Ok(early) = order.early(&catalog, &mut assume_document) {
        return Ok(early);
    }
    let mut others = BTreeSet::new();
    for name in doubtful {
        let call = Call::new(name.db, Origin::Client, [&b"TYPE"[..], &name.key]);
        let reply = forward::one(task, &call).await;
        let types = ["none", "string", "list", "set", "zset", "stream"];
        if types.iter().any(|it| reply == format!("+{it}\r\n").as_bytes()) {
            others.insert(name);
        }
    }
    let mut look =
        |name: &Name| if others.contains(name) { Holding::Other } else { Holding::Document };
    order.early(&catalog, &mut look).map_err(Failure::Refused)
}

/// Runs the atomic part, and then the calls that are no part of it.
async fn run_rest(
    task: &Task,
    calls: Vec<Option<Call>>,
    conditions: Option<Call>,
    replies: &mut [Option<Vec<u8>>],
    room: &mut Room,
) -> Result<(), Failure> {
    let (mut positions, mut inner, mut later) = (Vec::new(), Vec::new(), Vec::new());
    let mut flushes_scripts = false;
    for (at, call) in calls.into_iter().enumerate().filter_map(|(at, call)| Some((at, call?))) {
        let is_script = |subcommand| call.args().is(0, "script") && name(&call) == subcommand;
        flushes_scripts |= is_script("flush");
        match route_of(&call) {
            Route::Nodes if is_script("load") => {
                replies[at] = Some(on_nodes(task, &call).await);
                // The script must outlast a flush that the client has sent before it.
                later.extend(flushes_scripts.then_some((at, call)));
            }
            Route::Nodes | Route::Primaries | Route::Search => later.push((at, call)),
            _ => {
                positions.push(at);
                inner.push(call);
            }
        }
    }
    let published = positions.iter().zip(&inner).filter(|(_, call)| name(call) == "publish");
    let channels: BTreeSet<&[u8]> = published.clone().map(|(_, it)| it.args().at(1)).collect();
    let channels = Vec::from_iter(channels);
    let counts = match channels.is_empty() {
        true => Vec::new(),
        false => everywhere::count_subscribers(task, &channels, true).await,
    };
    let count_of = |call: &Call| counts[channels.partition_point(|it| *it < call.args().at(1))];
    let published: Vec<_> =
        published.map(|(at, call)| (*at, count_of(call).cast_signed())).collect();
    let watches = task.with_client(|client| client.watches.clone()).unwrap_or_default();
    let ran = match inner.is_empty() && watches.is_empty() && conditions.is_none() {
        true => Vec::new(),
        false => transaction::multi(task, inner, watches, conditions, room).await?,
    };
    if ran.len() != positions.len() {
        return Err(Failure::RepliesLost);
    }
    positions.into_iter().zip(ran).for_each(|(at, reply)| replies[at] = Some(reply));
    for (at, count) in published {
        replies[at]
            .iter_mut()
            .filter(|it| !reply::is_error(it))
            .for_each(|it| *it = reply::integer(count));
    }
    // The atomic part has run, so the rest does even if the client has left.
    task.set_must_finish(true);
    for (at, call) in later {
        replies[at] = Some(on_nodes(task, &call).await);
    }
    Ok(())
}

async fn on_nodes(task: &Task, call: &Call) -> Vec<u8> {
    let done = match route_of(call) {
        Route::Search => query::run(task, call).await,
        route => everywhere::run(task, call, route).await,
    };
    done.unwrap_or_else(|failure| task.reply_to(&failure))
}
