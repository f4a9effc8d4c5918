//! The views that ask the nodes on demand, on new connections with the user's rights.

pub(crate) mod keys;
pub(crate) mod nodes;
pub(crate) mod slots;
pub(crate) mod values;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tessera_slot::Slot;

use crate::failure::{Code, Failure};
use crate::link::{Link, Place};
use crate::monitor::{Member, Monitor};
use crate::text::{hex, shown};

/// How many nodes one request asks at the same time.
pub(crate) const THREADS_MAX: usize = 32;

/// How much of a key's name is shown, in bytes.
const NAME_SHOWN: usize = 1024;

/// The replies of the nodes, in the order of the nodes, and a gap for each that gave none.
struct Gathered<'a, T> {
    replies: Vec<(&'a Member, T)>,
    gaps: Vec<Value>,
}

/// Asks several nodes at once. It does not wait for those that are known to be down.
fn gather<'a, T: Send>(
    monitor: &Monitor,
    members: &[&'a Member],
    ask: impl Fn(&mut Link, &Member) -> Result<T, Failure> + Sync,
) -> Gathered<'a, T> {
    let (next, outcomes) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let at = next.fetch_add(1, Relaxed);
            let Some(member) = members.get(at) else { return };
            let outcome = open(monitor, member).and_then(|mut link| ask(&mut link, member));
            outcomes.lock().push((at, outcome));
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..members.len().min(THREADS_MAX) {
            // Without another thread the others take its part.
            let _ = std::thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    let mut outcomes = outcomes.into_inner();
    outcomes.sort_by_key(|(at, _)| *at);
    let mut gathered = Gathered { replies: Vec::new(), gaps: Vec::new() };
    for (at, outcome) in outcomes {
        match outcome {
            Ok(reply) => gathered.replies.push((members[at], reply)),
            Err(failure) => gathered.gaps.push(failure.gap(&members[at].place.to_string())),
        }
    }
    gathered
}

fn open(monitor: &Monitor, member: &Member) -> Result<Link, Failure> {
    match member.is_up {
        true => monitor.open(&member.place),
        false => Err(Code::Unreachable.because(format!("{} does not answer.", member.place))),
    }
}

/// The type `KeyName` of the interface.
fn key_name(key: &[u8], node: &Place) -> Value {
    json!({
        "id": hex(key),
        "name": shown(key, NAME_SHOWN),
        "slot": Slot::of_key(key).number(),
        "node": node.to_string(),
    })
}
