//! WAIT and WAITAOF: the lowest count of the shards that the client has written to.
//!
//! Each shard is asked over a link of the client's own, where the command may block. It covers the
//! shard's whole log up to then.

use crate::link::{Lane, Unreachable};
use crate::locator::Locator;
use crate::task::{Failure, Lost, Task, home, primaries};
use crate::{LinkId, reply};
use std::collections::BTreeSet;
use tessera_peer::wire::Call;
use tessera_slot::NodeId;

/// A shard without links is asked for so many milliseconds at a time, since others share that lane.
const SLICE: &[u8] = b"20";

pub(crate) async fn run(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let zero = || match call.args().is(0, "wait") {
        true => reply::integer(0),
        false => reply::array([&b":0\r\n"[..]; 2]),
    };
    let Some(nodes) = shards(task) else { return Ok(zero()) };
    let (mut asked, mut replies, mut locator) = (Vec::new(), Vec::new(), Locator::default());
    for node in nodes {
        if task.link(node, Lane::Commands).await == Err(Unreachable::Foreign) {
            replies.push(wait_foreign(task, node, call).await.unwrap_or_else(|Lost| zero()));
            continue;
        }
        let link = loop {
            match task.link(node, task.plain_lane(0, true)).await {
                Ok(link) => break link,
                Err(why) => locator.follow(task, why.detour(node)).await?,
            }
        };
        // Any command makes the end of the log the connection's last write.
        task.hub().send_command(link, &[b"PING"], None);
        asked.push((link, task.command(link, &call.args().to_vec())));
    }
    let links: Vec<LinkId> = asked.iter().map(|(link, _)| *link).collect();
    for (_, ticket) in asked {
        let Some(reply) = task.blocked_reply(&ticket).await else {
            links.into_iter().for_each(|link| task.hub().close_own(link));
            return Ok(task.unblocked(zero()));
        };
        // A primary that is replaced meanwhile may have lost the writes.
        let is_replaced = |reply: &Vec<u8>| {
            reply.starts_with(b"-UNBLOCKED") || reply.starts_with(b"-CLUSTERDOWN")
        };
        replies.push(reply.ok().filter(|reply| !is_replaced(reply)).unwrap_or_else(zero));
    }
    Ok(lowest(&replies).unwrap_or_else(zero))
}

/// The primaries that have the client's writes. `None`: a failover may have lost some.
fn shards(task: &Task) -> Option<BTreeSet<NodeId>> {
    // Under `auto`, this node cannot tell whether the replaced primary had durable writes.
    let (view, is_durable) =
        (task.view().ok()?, task.hub().config.replication.target_sync_replicas.is_explicit());
    let serving: BTreeSet<NodeId> = primaries(&view).collect();
    task.with_client(|client| {
        let (mut nodes, mut is_whole) = (BTreeSet::new(), true);
        for (node, slot) in std::mem::take(&mut client.written) {
            is_whole &= serving.contains(&node) || is_durable;
            for node in [Some(node), view.owner(slot).map(|owner| owner.id)].into_iter().flatten() {
                if serving.contains(&node) {
                    nodes.insert(node);
                    client.written.insert(node, slot);
                }
            }
        }
        nodes.extend(nodes.is_empty().then(|| home(&view)));
        is_whole.then_some(nodes)
    })?
}

/// The lowest of the numbers, or of each number of the arrays.
fn lowest(replies: &[Vec<u8>]) -> Option<Vec<u8>> {
    if let Some(error) = replies.iter().find(|reply| reply::is_error(reply)) {
        return Some(error.clone());
    }
    if replies.first()?.starts_with(b":") {
        return replies.iter().filter_map(|reply| reply::number(reply)).min().map(reply::integer);
    }
    let column =
        |at| replies.iter().filter_map(|it| reply::number(reply::elements(it).nth(at)?)).min();
    Some(reply::array([&reply::integer(column(0)?)[..], &reply::integer(column(1)?)]))
}

/// Waits on the lane that has carried the client's writes, since only that one counts there.
async fn wait_foreign(task: &Task, node: NodeId, call: &Call) -> Result<Vec<u8>, Lost> {
    let mut words = call.args().to_vec();
    let number = |word: &[u8]| str::from_utf8(word).ok()?.parse::<u64>().ok();
    let wanted: Vec<Option<u64>> = words[1..].iter().map(|word| number(word)).collect();
    let Some((&Some(timeout), wanted)) = wanted.split_last() else {
        return Ok(reply::error("ERR timeout is not an integer or out of range"));
    };
    *words.last_mut().expect("it has a timeout") = SLICE;
    let deadline = task.now().plus(if timeout == 0 { u64::MAX / 2 } else { timeout });
    loop {
        let link = task.link(node, task.plain_lane(call.db, false)).await.map_err(|_| Lost)?;
        let reply = task.reply(task.command(link, &words)).await?;
        let counts: Vec<&[u8]> =
            if wanted.len() == 1 { vec![&reply] } else { reply::elements(&reply).collect() };
        let lacks = |(count, wanted): (&&[u8], &Option<u64>)| {
            reply::number(count).map(|it| it as u64) < *wanted
        };
        let is_over = task.now() >= deadline || task.with_client(|it| it.is_gone) != Some(false);
        if is_over || reply::is_error(&reply) || !counts.iter().zip(wanted).any(lacks) {
            return Ok(reply);
        }
    }
}
