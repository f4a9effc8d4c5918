//! The order of a thread's blocking commands that take from the same keys of several shards.
//!
//! Their transactions exclude each other. Hundreds that poll the shards would leave no time for the
//! one that holds the keys, so they wait here, and only the first of a queue runs.

use crate::cancellation::Wait;
use crate::task::{Failure, Task};
use crate::{forward, reply};
use std::collections::{BTreeSet, VecDeque};
use tessera_peer::wire::{Call, Name};
use tessera_slot::Millis;

/// The most keys of a pop for which [`busy_prefix`] looks, since that takes quadratic time.
const MOST_KEYS: usize = 64;
/// A queue that stalls for so many milliseconds may wait for a shard that a new pop does not
/// need.
const STALLED: u64 = 250;

#[derive(Default)]
pub(crate) struct PopQueue {
    clients: VecDeque<u64>,
    /// When its first client began to run.
    moved_at: Millis,
}

/// Why a client stops waiting in a queue.
enum End {
    First,
    /// An earlier client has found the keys empty.
    Dismissed,
    GivenUp,
}

/// The position of the last key of a prefix of the call's keys for which other clients queue.
pub(crate) fn busy_prefix(task: &Task, call: &Call) -> Option<usize> {
    let hub = task.hub();
    let mut prefix = BTreeSet::new();
    call.keys().into_iter().take(MOST_KEYS).position(|key| {
        prefix.insert(key);
        hub.pop_queues.get(&prefix).is_some_and(|queue| hub.now.since(queue.moved_at) < STALLED)
    })
}

/// Runs a call in its turn, and returns its reply. After a null the caller must look at the keys.
/// `None`: the deadline has come first, or the client has given up.
pub(crate) async fn run(task: &Task, call: &Call, deadline: Option<Millis>) -> Option<Vec<u8>> {
    let keys = BTreeSet::from_iter(call.keys());
    let id = task.caller.client;
    task.hub().pop_queues.entry(keys.clone()).or_default().clients.push_back(id);
    if task.hub().pop_queues[&keys].clients.len() > 1 {
        task.note_wait(Wait::Keys);
    }
    let end = task.until(deadline, |hub| {
        let client = hub.waiting_client(id)?;
        if client.cancellation.is_cancelled() || client.is_unblocked.is_some() {
            return Some(End::GivenUp);
        }
        match hub.pop_queues.get_mut(&keys) {
            Some(queue) if queue.clients.front() == Some(&id) => {
                queue.moved_at = hub.now;
                Some(End::First)
            }
            Some(queue) if queue.clients.contains(&id) => None,
            _ => Some(End::Dismissed),
        }
    });
    let reply = match end.await {
        Some(End::First) => Some(forward::one(task, call).await),
        Some(End::Dismissed) => return Some(task.reply_to(&Failure::TimedOut)),
        Some(End::GivenUp) | None => None,
    };
    leave(task, &keys, reply.as_deref().is_some_and(reply::is_null));
    reply
}

/// Takes the client out of a queue, and wakes the next one, or all if it `found_nothing`.
fn leave(task: &Task, keys: &BTreeSet<Name>, found_nothing: bool) {
    let mut hub = task.hub();
    let Some(PopQueue { clients: queue, .. }) = hub.pop_queues.get_mut(keys) else { return };
    if let Some(position) = queue.iter().position(|&client| client == task.caller.client) {
        queue.remove(position);
    }
    match queue.front() {
        Some(&next) if !found_nothing => hub.change_client(next, |_| {}),
        _ => {
            for client in hub.pop_queues.remove(keys).unwrap_or_default().clients {
                hub.change_client(client, |_| {});
            }
        }
    }
}
