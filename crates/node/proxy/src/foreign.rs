//! Shards without links: those of Redis, Valkey and older releases.
//!
//! They get the commands of one slot, as a cluster client would send them. Those run with the
//! rights of `primaryuser`, after this node has checked the client's.

use crate::hub::Watch;
use crate::link::{Arrived, Unreachable};
use crate::locator::{Locator, Place};
use crate::task::{Failure, Lost, Task, Ticket, is_script, lost_link};
use crate::transaction::Setback;
use crate::{LinkId, reply};
use std::collections::BTreeMap;
use tessera_cluster::{NodeView, RoutingView};
use tessera_peer::wire::{Call, Detour, Name, Note};
use tessera_slot::{NodeId, Slot};

/// How long a withdrawn command waits for the link that unblocks it, in milliseconds.
const UNBLOCK_TIMEOUT: u64 = 1000;
/// CLIENT UNBLOCK is repeated after so many milliseconds.
const UNBLOCK_AGAIN: u64 = 20;

/// Fails unless a node can run calls with these keys for the client.
fn check(task: &Task, node: NodeId, calls: &[Call], keys: &[Name]) -> Result<(), Setback> {
    if keys.iter().any(|key| key.slot() != keys[0].slot())
        || calls.iter().any(|it| it.db != calls[0].db)
    {
        return Err(Unreachable::Foreign.detour(node).into());
    }
    if task.is_restricted && calls.iter().any(is_script) {
        let text =
            format!("NOPERM Node {node} would run this script with more rights than the user has");
        return Err(Failure::Refused(text).into());
    }
    Ok(())
}

async fn link(task: &Task, node: NodeId, db: u32, is_own: bool) -> Result<LinkId, Detour> {
    task.link(node, task.plain_lane(db, is_own)).await.map_err(|why| why.detour(node))
}

fn send(task: &Task, link: LinkId, words: &[&[u8]], asks: bool) -> Ticket {
    if asks {
        task.hub().send_command(link, &[b"ASKING"], None);
    }
    task.command(link, words)
}

/// The node that a redirection names.
fn node_at(view: &RoutingView, address: &str) -> Option<NodeId> {
    let (host, port) = address.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let has_host = |node: &NodeView| {
        host.is_empty()
            || node.hostname == host
            || node.endpoints.iter().any(|it| it == host)
            || node.ip.is_some_and(|ip| ip.to_string() == host)
    };
    let is_it = |node: &&NodeView| [node.port, node.tls_port].contains(&port) && has_host(node);
    view.nodes.iter().find(is_it).map(|node| node.id)
}

/// The detour that a reply stands for, if it does. `keys` are those of the call.
fn detour_of(task: &Task, reply: &[u8], keys: &[Name]) -> Option<Detour> {
    let text = reply::error_text(reply)?;
    let text = text.strip_prefix("EXECABORT Transaction discarded because of: ").unwrap_or(&text);
    let words: Vec<&str> = text.split(' ').collect();
    let node = |address| node_at(&*task.view().ok()?, address);
    match words[..] {
        // A script's error may begin with anything, after it has written.
        _ if text.contains("script") => None,
        ["MOVED", slot, to] => {
            Some(Detour::Moved { slot: Slot::new(slot.parse().ok()?)?, to: node(to) })
        }
        ["ASK", _, to] => {
            Some(node(to).map_or(Detour::Moving, |to| Detour::Ask { keys: keys.to_vec(), to }))
        }
        ["TRYAGAIN", ..] => Some(Detour::Moving),
        ["CLUSTERDOWN" | "LOADING" | "MASTERDOWN", ..] => Some(Detour::Down(text.to_owned())),
        _ => None,
    }
}

/// Judges the reply to some calls, and notes what they have done.
fn judge(
    task: &Task,
    node: NodeId,
    calls: &[Call],
    keys: &[Name],
    reply: Result<Vec<u8>, Lost>,
) -> Result<Vec<u8>, Setback> {
    let may_write = calls.iter().any(Call::writes);
    let reply = reply.map_err(|Lost| match may_write {
        true => Setback::Fatal(Failure::Unknown),
        false => lost_link().into(),
    })?;
    if let Some(detour) = detour_of(task, &reply, keys) {
        return Err(detour.into());
    }
    if let Some(key) = keys.first().filter(|_| may_write) {
        task.note_write(node, key.slot());
    }
    // Nobody would tell the client of a change.
    if task.caller.tracks && !keys.is_empty() {
        let keys = keys.iter().map(|name| name.key.clone()).collect();
        task.hub().take_note(&task.shared.engine, task.caller.client, Note::Invalid(Some(keys)));
    }
    Ok(reply)
}

/// Runs a call. One that would block replies as if its time were up.
pub(crate) async fn run(
    task: &Task,
    node: NodeId,
    call: &Call,
    asks: bool,
) -> Result<Vec<u8>, Setback> {
    let (calls, keys) = (std::slice::from_ref(call), call.keys());
    if crate::route_of(call) == tessera_engine::Route::Blocking {
        let array = multi(task, node, calls, &BTreeMap::new(), asks).await?;
        return Ok(reply::elements(&array).next().unwrap_or(&array).to_vec());
    }
    check(task, node, calls, &keys)?;
    let link = link(task, node, call.db, false).await?;
    let ticket = send(task, link, &call.args().to_vec(), asks);
    let reply = task.reply_while_wanted(link, ticket, call.writes()).await;
    let reply = judge(task, node, calls, &keys, reply)?;
    task.count(|stats| &stats.forwarded, 1);
    Ok(reply)
}

/// WATCH, on the client's own link.
pub(crate) async fn watch(
    task: &Task,
    node: NodeId,
    call: &Call,
    asks: bool,
) -> Result<(LinkId, Vec<u8>), Setback> {
    let link = link(task, node, call.db, true).await?;
    let reply = task.reply(send(task, link, &call.args().to_vec(), asks)).await;
    Ok((link, judge(task, node, &[], &call.keys(), reply)?))
}

/// Runs calls between MULTI and EXEC. Gives the array of their replies.
pub(crate) async fn multi(
    task: &Task,
    node: NodeId,
    calls: &[Call],
    watches: &BTreeMap<Name, Watch>,
    asks: bool,
) -> Result<Vec<u8>, Setback> {
    let keys: Vec<Name> = calls.iter().flat_map(Call::keys).collect();
    check(task, node, calls, &keys)?;
    let db = calls.first().map(|call| call.db).or(watches.keys().next().map(|name| name.db));
    let link = link(task, node, db.unwrap_or(0), !watches.is_empty()).await?;
    if watches.values().any(|watch| watch.link != link) {
        return Err(Failure::Changed.into());
    }
    let mut queued = vec![send(task, link, &[b"MULTI"], asks)];
    queued.extend(calls.iter().map(|call| task.command(link, &call.args().to_vec())));
    let exec = task.command(link, &[b"EXEC"]);
    let mut reply = task.reply_while_wanted(link, exec, calls.iter().any(Call::writes)).await;
    for ticket in queued {
        // EXEC does not say why a command was not queued.
        if let Some(Arrived::Reply(refusal)) = task.arrival(ticket, Some(task.now())).await
            && reply::is_error(&refusal)
        {
            reply = Ok(refusal);
        }
    }
    let reply = match judge(task, node, calls, &keys, reply) {
        // The node has ended the watch with that EXEC.
        Err(Setback::Detour(_)) if !watches.is_empty() => return Err(Failure::Changed.into()),
        judged => judged?,
    };
    match reply::error_text(&reply) {
        Some(text) => Err(Failure::Refused(text).into()),
        None if reply::is_null(&reply) => Err(Failure::Changed.into()),
        None => Ok(reply),
    }
}

/// Ends the wait of a command that is withdrawn, and gives its reply unless that is empty. Closing
/// its link instead would lose an element that is on its way. `id` asks for the link's client id.
async fn unblock(
    task: &Task,
    node: NodeId,
    id: Ticket,
    command: Ticket,
) -> Option<Result<Vec<u8>, Lost>> {
    let id = reply::number(&task.reply(id).await.ok()?)?.to_string();
    loop {
        let lane = task.plain_lane(0, false);
        let link = task.link_until(node, lane, task.now().plus(UNBLOCK_TIMEOUT)).await.ok()?;
        let unblocked = task.command(link, &[b"CLIENT", b"UNBLOCK", id.as_bytes()]);
        reply::number(&task.reply(unblocked).await.ok()?)?;
        // The command may not have reached the node yet.
        if task.arrives_by(&command, task.now().plus(UNBLOCK_AGAIN)).await {
            let reply = task.reply(command).await;
            return (!reply.as_deref().is_ok_and(reply::is_null)).then_some(reply);
        }
    }
}

/// Runs a blocking command on the client's own link, where it waits.
pub(crate) async fn block(
    task: &Task,
    call: &Call,
    timed_out: impl Fn() -> Vec<u8> + Send,
) -> Result<Vec<u8>, Failure> {
    let (mut locator, calls, keys) = (Locator::default(), std::slice::from_ref(call), call.keys());
    loop {
        let attempt = async {
            let view = task.view()?;
            let Place::One(node, _) = locator.place(&view, call)? else {
                let text = "ERR These keys are on several shards, and one of them is Redis, Valkey \
                    or an older Tessera, which take no part in such commands";
                return Err(Failure::refused(text).into());
            };
            check(task, node, calls, &keys)?;
            let link = link(task, node, call.db, true).await?;
            let id = task.command(link, &[b"CLIENT", b"ID"]);
            let ticket = send(task, link, &call.args().to_vec(), !locator.asking(node).is_empty());
            let reply = match task.blocked_reply(&ticket).await {
                None if task.with_client(|client| client.is_withdrawn) == Some(true) => {
                    unblock(task, node, id, ticket).await
                }
                reply => reply,
            };
            let Some(reply) = reply else {
                task.hub().close_own(link);
                return Ok(None);
            };
            judge(task, node, calls, &keys, reply).map(Some)
        };
        match attempt.await {
            Ok(reply) => return Ok(reply.unwrap_or_else(timed_out)),
            Err(Setback::Detour(detour)) => locator.follow(task, detour).await?,
            Err(Setback::Fatal(failure)) => return Err(failure),
        }
    }
}
