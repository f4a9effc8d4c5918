//! SLOWLOG. Each node keeps the slow commands of its own clients, and these logs are merged. A node
//! that does not reply soon is left out.

use crate::everywhere::{SOON, check_rights, links_to, live_nodes};
use crate::link::{Arrived, Lane, Unreachable};
use crate::reply;
use crate::task::{Failure, Task, name, primaries};
use std::borrow::Cow;
use std::cmp::Reverse;
use tessera_engine::Work;
use tessera_peer::wire::{Call, Detour, Name, Response, Timing, Verb};

/// The number of entries that SLOWLOG GET returns by default.
const DEFAULT_COUNT: usize = 10;

/// Logs the slow commands of a job that has ended.
pub(crate) fn note_job(task: &Task, work: &Work) {
    let timings = task.with_client(|it| std::mem::take(&mut it.timings)).unwrap_or_default();
    if timings.is_empty() {
        return;
    }
    let engine = &task.shared.engine;
    let client = task.caller.client;
    match work {
        Work::Calls(calls) => engine.log_forwarded(client, calls.iter(), &timings),
        Work::Exec(calls) => engine.log_forwarded(client, calls.iter().flatten(), &timings),
        Work::Listen(..) | Work::Info(_) => {}
    }
}

/// Logs a command that took so many milliseconds over a plain lane, which reports no timings.
pub(crate) fn note_plain(task: &Task, call: &Call, millis: u64) {
    let micros = millis * 1000;
    if is_slow(task, micros) {
        let timing = Timing { micros, ..Timing::default() };
        task.shared.engine.log_forwarded(task.caller.client, std::iter::once(call), &[timing]);
    }
}

/// Notes that this node has run a script for so many milliseconds, its round trips included.
pub(crate) fn note_script(task: &Task, call: &Call, millis: u64) {
    let micros = millis * 1000;
    if is_slow(task, micros) {
        let slot = call.keys().first().map(Name::slot);
        let timing = Timing { micros, name: name(call).to_owned(), slot, ..Timing::default() };
        task.with_client(|client| client.timings.push(timing));
    }
}

fn is_slow(task: &Task, micros: u64) -> bool {
    let threshold = task.hub().config.observe.slowlog_log_slower_than;
    u64::try_from(threshold).is_ok_and(|least| micros >= least)
}

/// SLOWLOG GET, LEN and RESET.
pub(crate) async fn run(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let mut replies = ask_nodes(task, call).await?;
    if let Some(at) = replies.iter().position(|it| reply::is_error(it)) {
        return Ok(replies.swap_remove(at));
    }
    let first = replies.first().ok_or_else(|| Failure::refused("CLUSTERDOWN No node replies"))?;
    let longest = task.hub().config.observe.slowlog_max_len;
    Ok(match name(call) {
        "len" => {
            let len: i64 = replies.iter().filter_map(|it| reply::number(it)).sum();
            reply::integer(len.min(longest.try_into().unwrap_or(i64::MAX)))
        }
        "get" => {
            // The nodes have checked the count, so only -1 does not parse.
            let parse = |count| String::from_utf8_lossy(count).parse().unwrap_or(usize::MAX);
            let count = call.args().get(2).map_or(DEFAULT_COUNT, parse);
            newest(&replies, count.min(longest as usize))
        }
        _ => first.clone(),
    })
}

/// The newest entries of several replies to SLOWLOG GET, by time and then by id.
fn newest(replies: &[Vec<u8>], count: usize) -> Vec<u8> {
    let mut entries: Vec<&[u8]> = replies.iter().flat_map(|it| reply::elements(it)).collect();
    entries.sort_by_cached_key(|entry| {
        Reverse([1, 0].map(|at| reply::elements(entry).nth(at).and_then(reply::number)))
    });
    reply::array(entries.into_iter().take(count))
}

/// The replies of all nodes. Redis and Valkey primaries give their own log.
async fn ask_nodes(task: &Task, call: &Call) -> Result<Vec<Vec<u8>>, Failure> {
    let soon = || task.now().plus(SOON);
    let is_primary = |node| task.view().is_ok_and(|view| primaries(&view).any(|it| it == node));
    let mut linked = Vec::new();
    let mut foreign = Vec::new();
    for (node, link) in links_to(task, &live_nodes(task), Lane::Commands, soon()).await {
        match link {
            Ok(link) => linked.push((node, link)),
            Err(Unreachable::Foreign) if is_primary(node) => foreign.push(node),
            Err(_) => {}
        }
    }
    let plain = links_to(task, &foreign, task.plain_lane(0, false), soon()).await;
    let plain =
        plain.into_iter().filter_map(|(node, link)| Some((node, link.ok()?, false))).collect();
    let mut tickets = Vec::new();
    for (node, link, _) in check_rights(task, call, plain).await? {
        tickets.push((node, task.command(link, &call.args().to_vec())));
    }
    for (node, link) in linked {
        tickets.push((node, task.ask(link, &[], Verb::SlowLog(Cow::Borrowed(call)))));
    }
    let deadline = soon();
    let mut replies = Vec::new();
    for (node, ticket) in tickets {
        let reply = match task.arrival(ticket, Some(deadline)).await {
            Some(Arrived::Reply(reply)) => reply,
            Some(Arrived::Response(Response::Replies(reply))) => reply.into_vec(),
            Some(Arrived::Response(Response::Detour(Detour::Refused(why)))) => reply::error(&why),
            _ => continue,
        };
        // A user need not exist on replicas.
        if is_primary(node) || !reply::is_error(&reply) {
            replies.push(reply);
        }
    }
    Ok(replies)
}
