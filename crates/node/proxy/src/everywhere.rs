//! Commands that concern all nodes or all shards.
//!
//! Commands about the nodes themselves go to each as a client's would. They are not atomic. A node
//! that has no slots is left out if it does not reply soon.

use crate::link::{Arrived, Lane, Unreachable};
use crate::locator::Locator;
use crate::room::Room;
use crate::task::{Failure, Lost, Task, Ticket, lost_link, name, owners, primaries, shards};
use crate::transaction::{self, Merge};
use crate::{LinkId, access, reply, slow_log};
use std::collections::BTreeSet;
use tessera_engine::{Route, changes_access};
use tessera_peer::wire::{Call, Detour, Response, Verb};
use tessera_slot::{Millis, NodeId};

/// How long a node is waited for that can be left out, in milliseconds.
pub(crate) const SOON: u64 = 1000;
/// The same for its number of subscribers.
const COUNT_WITHIN: u64 = 250;
/// About so many questions for such numbers are under way at a time.
const MOST_QUESTIONS: usize = 1024;

/// The links of a lane to those of these nodes that have one until the deadline.
pub(crate) async fn links_to(
    task: &Task,
    nodes: &[NodeId],
    lane: Lane,
    deadline: Millis,
) -> Vec<(NodeId, Result<LinkId, Unreachable>)> {
    let mut links = Vec::new();
    nodes.iter().for_each(|&node| drop(task.hub().link(node, lane)));
    for &node in nodes {
        let now = task.now();
        let is_stalled = task.hub().links.is_stalled(node, lane, now);
        links.push((
            node,
            task.link_until(node, lane, if is_stalled { now } else { deadline }).await,
        ));
    }
    links
}

/// The nodes that have not failed, this one first.
pub(crate) fn live_nodes(task: &Task) -> Vec<NodeId> {
    let Ok(view) = task.view() else { return Vec::new() };
    let others = view.nodes.iter().filter(|node| !node.failed && node.id != view.myself().id);
    [view.myself().id].into_iter().chain(others.map(|node| node.id)).collect()
}

/// Sends a command to the nodes that reply soon, and gives their replies.
async fn ask_all(task: &Task, words: &[&[u8]]) -> Vec<Vec<u8>> {
    ask(task, &live_nodes(task), words).await.into_iter().map(|(_, reply)| reply).collect()
}

/// The same for some nodes. Each reply comes with its node.
pub(crate) async fn ask(task: &Task, nodes: &[NodeId], words: &[&[u8]]) -> Vec<(NodeId, Vec<u8>)> {
    let (deadline, mut replies) = (task.now().plus(SOON), Vec::new());
    let links = links_to(task, nodes, task.plain_lane(0, false), deadline).await;
    let send = |(node, link): (_, Result<LinkId, _>)| Some((node, task.command(link.ok()?, words)));
    let tickets: Vec<(NodeId, Ticket)> = links.into_iter().filter_map(send).collect();
    let deadline = task.now().plus(SOON);
    for (node, ticket) in tickets {
        if let Some(Arrived::Reply(reply)) = task.arrival(ticket, Some(deadline)).await {
            replies.push((node, reply));
        }
    }
    replies
}

/// Runs a command of [`Route::Nodes`] or [`Route::Primaries`].
pub(crate) async fn run(task: &Task, call: &Call, route: Route) -> Result<Vec<u8>, Failure> {
    if call.args().is(0, "slowlog") {
        return slow_log::run(task, call).await;
    }
    if call.args().is(0, "client") {
        return access::kill_clients(task, call).await;
    }
    if call.args().is(0, "pubsub") || matches!(name(call), "exists" | "kill") {
        let replies = ask_all(task, &call.args().to_vec()).await;
        return merge_answers(name(call), &replies)
            .ok_or_else(|| Failure::refused("CLUSTERDOWN No node replies"));
    }
    if call.entry().is_some_and(|(command, _)| changes_access(command, call.args())) {
        return access::change(task, call).await;
    }
    Ok(change(task, call, route).await?.0)
}

/// Runs a command that changes nodes. Returns its reply, and the nodes that have accepted it.
pub(crate) async fn change(
    task: &Task,
    call: &Call,
    route: Route,
) -> Result<(Vec<u8>, Vec<NodeId>), Failure> {
    let nodes = |task: &Task| match (route, task.view()) {
        (Route::Primaries, Ok(view)) => {
            // A spare may have missed a change, so it must not be the one that judges.
            let spares = primaries(&view).filter(|&node| !view.has_slots(node));
            shards(&view).chain(spares).collect()
        }
        _ => live_nodes(task),
    };
    let links = check_rights(task, call, connect(task, 0, nodes).await?).await?;
    // One node judges the arguments, before any other changes.
    let Some(((judge, first, _), others)) = links.split_first() else {
        return Err(Failure::refused("CLUSTERDOWN No node replies"));
    };
    let words = call.args().to_vec();
    let begun = task.now();
    let reply = task.reply(task.command(*first, &words)).await.map_err(|Lost| Failure::Unknown)?;
    slow_log::note_plain(task, call, task.now().since(begun));
    // One shard's functions stand for those of all.
    if reply::is_error(&reply) || matches!(name(call), "list" | "dump") {
        return Ok((reply, Vec::new()));
    }
    let mut changed = vec![*judge];
    let tickets: Vec<Ticket> =
        others.iter().map(|(_, link, _)| task.command(*link, &words)).collect();
    let deadline = task.now().plus(SOON);
    for (&(node, _, is_needed), ticket) in others.iter().zip(tickets) {
        let arrived = task.arrival(ticket, (!is_needed).then_some(deadline)).await;
        match arrived.map_or(Err(Lost), Arrived::into_reply).map(|reply| reply::error_text(&reply))
        {
            // A replica that has not saved would lose the settings at its next start.
            Ok(Some(why)) if is_needed || matches!(name(call), "rewrite" | "save") => {
                let text = format!("ERR Node {node} has refused what other nodes have done: {why}");
                return Ok((reply::error(&text), changed));
            }
            Ok(None) => changed.push(node),
            Err(Lost) if is_needed => return Err(Failure::Unknown),
            _ => {}
        }
    }
    Ok((reply, changed))
}

/// Plain links to some nodes, each with whether it owns slots. It waits for all that do.
async fn connect(
    task: &Task,
    db: u32,
    nodes: impl Fn(&Task) -> Vec<NodeId> + Send,
) -> Result<Vec<(NodeId, LinkId, bool)>, Failure> {
    let mut locator = Locator::default();
    loop {
        let owning = task.view().map(|view| owners(&view)).unwrap_or_default();
        let (mut wanted, deadline) = (nodes(task), task.now().plus(SOON));
        let failed: Vec<NodeId> =
            owning.keys().filter(|it| !wanted.contains(it)).copied().collect();
        wanted.extend(failed);
        let (mut links, mut detour) = (Vec::new(), None);
        for (node, link) in links_to(task, &wanted, task.plain_lane(db, false), deadline).await {
            match link {
                Ok(link) => links.push((node, link, owning.contains_key(&node))),
                Err(why) if owning.contains_key(&node) => detour = Some(why.detour(node)),
                Err(_) => {}
            }
        }
        match detour {
            Some(detour) => locator.follow(task, detour).await?,
            None => return Ok(links),
        }
    }
}

/// Fails unless the client's user may make a call at each node, since the links have all rights.
/// Gives the links without those that can be left out and do not reply.
pub(crate) async fn check_rights(
    task: &Task,
    call: &Call,
    links: Vec<(NodeId, LinkId, bool)>,
) -> Result<Vec<(NodeId, LinkId, bool)>, Failure> {
    let user: &[u8] = if task.caller.user.is_empty() { b"default" } else { &task.caller.user };
    let words = [&[b"ACL", &b"DRYRUN"[..], user][..], &call.args().to_vec()].concat();
    let tickets: Vec<Ticket> = links.iter().map(|it| task.command(it.1, &words)).collect();
    let (deadline, mut allowed) = (task.now().plus(SOON), Vec::new());
    for (link @ (node, _, is_needed), ticket) in links.into_iter().zip(tickets) {
        match task.arrival(ticket, (!is_needed).then_some(deadline)).await {
            Some(Arrived::Reply(it))
                if reply::string(&it).is_none() && !it.ends_with(b"not found\r\n") =>
            {
                allowed.push(link);
            }
            Some(Arrived::Reply(_)) => {
                let user = String::from_utf8_lossy(user);
                let text = format!("NOPERM User {user} may not run this command on node {node}");
                return Err(Failure::Refused(text));
            }
            _ if is_needed => {
                return Err(Failure::Refused(format!("CLUSTERDOWN Node {node} does not reply")));
            }
            _ => {}
        }
    }
    task.check_wanted()?;
    Ok(allowed)
}

/// One reply of those of all nodes to a question.
fn merge_answers(subcommand: &str, replies: &[Vec<u8>]) -> Option<Vec<u8>> {
    let first = replies.first()?;
    let good: Vec<&[u8]> =
        replies.iter().map(Vec::as_slice).filter(|it| !reply::is_error(it)).collect();
    let column =
        |at: usize| good.iter().filter_map(move |it| reply::number(reply::elements(it).nth(at)?));
    Some(match subcommand {
        "kill" => {
            let is_busy = |reply: &&Vec<u8>| !reply.starts_with(b"-NOTBUSY");
            good.first()
                .copied()
                .or(replies.iter().find(is_busy).map(Vec::as_slice))
                .unwrap_or(first)
                .to_vec()
        }
        _ if reply::is_error(first) => first.clone(),
        "numpat" => Merge::Sum.reply(Some(good))?,
        "channels" | "shardchannels" => {
            reply::array(good.iter().flat_map(|it| reply::elements(it)).collect::<BTreeSet<_>>())
        }
        // SCRIPT EXISTS has a flag for each script, NUMSUB a name and a number for each channel.
        _ => {
            let merge = |(at, element): (usize, &[u8])| match subcommand {
                "exists" => reply::integer(column(at).max().unwrap_or(0)),
                _ if at % 2 == 1 => reply::integer(column(at).sum()),
                _ => element.to_vec(),
            };
            let merged: Vec<Vec<u8>> = reply::elements(first).enumerate().map(merge).collect();
            reply::array(merged.iter().map(Vec::as_slice))
        }
    })
}

/// Loads a script at a node, if any node has it.
pub(crate) async fn bring_script(task: &Task, node: NodeId, digest: &[u8]) -> bool {
    let replies = ask_all(task, &[b"SCRIPT", b"SHOW", digest]).await;
    let Some(body) = replies.iter().find_map(|reply| reply::string(reply)) else { return false };
    if let Ok(link) = task.link(node, task.plain_lane(0, false)).await {
        // The call finds out whether that has helped.
        let _ = task.reply(task.command(link, &[b"SCRIPT", b"LOAD", body])).await;
    }
    true
}

/// FLUSHALL, FLUSHDB, DBSIZE and KEYS. They are atomic unless a shard has no links.
pub(crate) async fn keyspace(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let owning =
        |task: &Task| task.view().map(|it| owners(&it).into_keys().collect()).unwrap_or_default();
    let (nodes, deadline): (Vec<NodeId>, _) = (owning(task), task.now().plus(SOON));
    let links = links_to(task, &nodes, Lane::Commands, deadline).await;
    if links.iter().all(|(_, link)| *link != Err(Unreachable::Foreign)) {
        let mut room = Room::default();
        let reply = transaction::one(task, call, Locator::default(), false, &mut room).await?;
        // The reply is kept in any case. Its room lasts until the driver has it.
        room.take(task, reply.len());
        room.release(task);
        return Ok(reply);
    }
    let (links, words) = (connect(task, call.db, owning).await?, call.args().to_vec());
    let links = check_rights(task, call, links).await?;
    let tickets: Vec<Ticket> =
        links.iter().map(|(_, link, _)| task.command(*link, &words)).collect();
    let mut replies = Vec::new();
    for ticket in tickets {
        replies.push(task.reply(ticket).await.map_err(|Lost| Failure::Unknown)?);
    }
    let merged = Merge::of_shards(call)
        .and_then(|it| it.reply(Some(replies.iter().map(Vec::as_slice).collect())));
    merged.ok_or(Failure::Unknown)
}

/// For each channel: how many clients of the other nodes, or of `all`, would get a message.
pub(crate) async fn count_subscribers(task: &Task, channels: &[&[u8]], all: bool) -> Vec<u64> {
    let (nodes, deadline) = (live_nodes(task), task.now().plus(COUNT_WITHIN));
    let nodes = nodes.get(usize::from(!all)..).unwrap_or_default();
    let (mut links, mut foreign) = (Vec::new(), Vec::new());
    for (node, link) in links_to(task, nodes, Lane::Commands, deadline).await {
        match link {
            Ok(link) => links.push(link),
            Err(Unreachable::Foreign) => foreign.push(node),
            Err(_) => {}
        }
    }
    let deadline = task.now().plus(COUNT_WITHIN);
    let plain = links_to(task, &foreign, task.plain_lane(0, false), deadline).await;
    let mut plain: Vec<LinkId> = plain.into_iter().filter_map(|(_, link)| link.ok()).collect();
    let mut counts = Vec::with_capacity(channels.len());
    for some in channels.chunks(MOST_QUESTIONS.div_ceil(nodes.len().max(1))) {
        let mut tickets = Vec::new();
        for (at, channel) in (counts.len()..).zip(some) {
            for &link in &links {
                tickets.push((at, link, task.ask(link, &[], Verb::Count(channel.to_vec().into()))));
            }
            for &link in &plain {
                tickets.push((at, link, task.command(link, &[b"PUBSUB", b"NUMSUB", channel])));
            }
        }
        counts.resize(counts.len() + some.len(), 0);
        let deadline = task.now().plus(COUNT_WITHIN);
        for (at, link, ticket) in tickets {
            match task.arrival(ticket, Some(deadline)).await {
                Some(Arrived::Response(Response::Count(count))) => counts[at] += count,
                Some(Arrived::Reply(reply)) => {
                    let count = reply::elements(&reply).last().and_then(reply::number);
                    counts[at] += count.unwrap_or(0).cast_unsigned();
                }
                _ => {
                    links.retain(|&it| it != link);
                    plain.retain(|&it| it != link);
                }
            }
        }
    }
    counts
}

/// PUBLISH. The cluster bus carries the message. The receivers are counted first, since one may
/// leave as soon as it has the message.
pub(crate) async fn publish(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let others = count_subscribers(task, &[call.args().at(1)], false).await[0].cast_signed();
    let mut locator = Locator::default();
    loop {
        let detour = match task.view().map(|view| view.myself().id) {
            Ok(me) => match run_at(task, me, &[], call).await {
                Ok(Some(reply)) if reply::is_error(&reply) => return Ok(reply),
                Ok(Some(reply)) => {
                    return Ok(reply::integer(reply::number(&reply).unwrap_or(0) + others));
                }
                Ok(None) => return Err(Failure::Unknown),
                Err(detour) => detour,
            },
            Err(detour) => detour,
        };
        locator.follow(task, detour).await?;
    }
}

/// Runs a call at a node. `None`: its reply is lost.
pub(crate) async fn run_at(
    task: &Task,
    node: NodeId,
    asking: &[tessera_slot::Slot],
    call: &Call,
) -> Result<Option<Vec<u8>>, Detour> {
    let link = task.link(node, Lane::Commands).await.map_err(|why| why.detour(node))?;
    match task.response(task.ask(link, asking, Verb::Run(std::slice::from_ref(call).into()))).await
    {
        Ok(Response::Ran { replies, detour: None, .. }) => Ok(Some(replies.into_vec())),
        Ok(Response::Ran { detour: Some(detour), .. } | Response::Detour(detour)) => Err(detour),
        Ok(_) => Err(lost_link()),
        Err(Lost) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answers_of_all_nodes_become_one() {
        for (subcommand, replies, merged) in [
            ("exists", ["*2|:0|:0|", "*2|:1|:0|"], "*2|:1|:0|"),
            ("numsub", ["*2|$1|a|:2|", "*2|$1|a|:3|"], "*2|$1|a|:5|"),
            ("channels", ["*1|$1|b|", "*2|$1|a|$1|b|"], "*2|$1|a|$1|b|"),
            ("kill", ["-NOTBUSY no|", "+OK|"], "+OK|"),
            ("kill", ["-NOTBUSY no|", "-UNKILLABLE no|"], "-UNKILLABLE no|"),
            ("numpat", [":1|", "-ERR unknown|"], ":1|"),
        ] {
            let replies = replies.map(|reply| reply.replace('|', "\r\n").into_bytes());
            assert_eq!(
                merge_answers(subcommand, &replies),
                Some(merged.replace('|', "\r\n").into_bytes())
            );
        }
    }
}
