//! Moves slots as a whole (CLUSTER MIGRATESLOTS): clients see one owner before and one after.
//!
//! Both nodes must know it: Tessera and Valkey 9 do. The nodes do the work; here it is asked for
//! and awaited. If it is interrupted, they finish or abort the move by themselves.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_client::cluster::LinkError;
use tessera_slot::{Slot, SlotSet};

use super::nodes::{LiveCluster, Node};
use super::released::{self, Outcome};
use super::{Context, Error};
use crate::migration::{exports, imports, percent};
use crate::view::SeenNode;

/// How often a node is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a source may take to learn of a new target.
const JOINING: Duration = Duration::from_secs(5);

/// How long a target may take to delete the keys of a failed move.
const CLEANUP: Duration = Duration::from_secs(30);

/// How long released slots may stay undecided. The target's shard may have to fail over first.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a move is still awaited once a stop is wanted. The nodes end it by themselves.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The beginning of the message of an export that has ended before its handover.
const UNDECIDED: &str = "The handover is not decided";

/// The reason that replaces that message once the slots have returned.
const DECLINED: &str = "The target has given the slots back";

/// The reason of a failed move, if it is that the source cannot reach the target, log in or write
/// there. The source uses the settings of a replica for that: `masterauth`, `masteruser` and
/// `tls-replication`. MIGRATE does not, so the slots can still move key by key.
///
/// Waits until the target has ended its side of the move.
pub(super) fn refused_access(
    target: &mut Node,
    slots: &SlotSet,
    failure: &Error,
) -> Result<Option<String>, Error> {
    const SIGNS: [&str; 4] = ["NOAUTH", "NOPERM", "Failed to AUTH", "Unable to connect"];
    let reason = match failure {
        Error::SlotsStayed(why) => why.clone(),
        Error::Link(LinkError::Refused(refusal)) => refusal.to_string(),
        _ => return Ok(None),
    };
    let begun = Instant::now();
    let import = loop {
        let imports = imports(target.link())?.unwrap_or_default();
        match imports.into_iter().find(|import| import.slots == *slots) {
            Some(import) if import.is_active() && begun.elapsed() < CLEANUP => sleep(LOOK_EVERY),
            import => break import,
        }
    };
    let mut reasons = [reason].into_iter().chain(import.map(|import| import.message));
    Ok(reasons.find(|reason| SIGNS.iter().any(|sign| reason.contains(sign))))
}

/// Moves slots, each from the node at its place, to the one at `target`. `on_progress` gets the
/// slots that are moving and how many percent are done; `None`: they have arrived.
pub(super) fn move_slots(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    moves: &[(Slot, usize)],
    target: usize,
    on_progress: &mut dyn FnMut(&SlotSet, Option<u8>),
) -> Result<(), Error> {
    let mut sources: Vec<usize> = moves.iter().map(|(_, source)| *source).collect();
    sources.dedup();
    for source in sources {
        let own = moves.iter().filter(|(_, from)| *from == source);
        let slots: SlotSet = own.map(|(slot, _)| *slot).collect();
        let [from, to] = [source, target].map(|at| cluster.nodes[at].place());
        for range in slots.ranges() {
            cx.detail(format!("Moving slot range {range} from {from} to {to} as a whole\n"));
        }
        migrate(cx, cluster, (source, target), &slots, &mut |percent| {
            on_progress(&slots, Some(percent))
        })?;
        on_progress(&slots, None);
    }
    Ok(())
}

/// Moves slots between the nodes at these places. `on_progress` hears how many percent are done.
pub(super) fn migrate(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    (source, target): (usize, usize),
    slots: &SlotSet,
    on_progress: &mut dyn FnMut(u8),
) -> Result<(), Error> {
    migrate_as(cx, cluster, (source, target), slots, &[], on_progress)
}

/// Moves slots with the operator's login at the target. False if the source does not take a login,
/// or if that does not help.
pub(super) fn migrate_with_login(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    ends: (usize, usize),
    slots: &SlotSet,
) -> Result<bool, Error> {
    let Some(password) = cx.connector.password.as_deref() else { return Ok(false) };
    let login = [b"AUTH", cx.connector.user.as_deref().unwrap_or(b"default"), password];
    match migrate_as(cx, cluster, ends, slots, &login, &mut |_| {}) {
        Ok(()) => Ok(true),
        Err(Error::Link(LinkError::Refused(_))) => Ok(false),
        Err(failure) => {
            let why = refused_access(&mut cluster.nodes[ends.1], slots, &failure)?;
            why.map(|_| false).ok_or(failure)
        }
    }
}

fn migrate_as(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    (source, target): (usize, usize),
    slots: &SlotSet,
    login: &[&[u8]],
    on_progress: &mut dyn FnMut(u8),
) -> Result<(), Error> {
    let id = cluster.nodes[target].id.clone();
    let mut words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].map(str::to_owned).to_vec();
    for range in slots.ranges() {
        words.extend([range.start.to_string(), range.end.to_string()]);
    }
    words.extend(["NODE".to_owned(), id]);
    let words: Vec<&[u8]> =
        words.iter().map(String::as_bytes).chain(login.iter().copied()).collect();
    begin(&mut cluster.nodes[source], &words)?;
    await_end(cx, &mut cluster.nodes[source], slots, on_progress)?;
    for slot in slots.iter() {
        cluster.nodes[source].slots.remove(slot);
        cluster.nodes[target].slots.insert(slot);
    }
    Ok(())
}

/// Sends the order. A target that has just joined is in CLUSTER NODES a tick before the source
/// takes it as a target.
fn begin(source: &mut Node, order: &[&[u8]]) -> Result<(), Error> {
    let deadline = Instant::now() + JOINING;
    loop {
        match source.link().ask(order)? {
            Reply::Error(why)
                if why.starts_with(b"ERR Unknown node") && Instant::now() < deadline =>
            {
                sleep(LOOK_EVERY);
            }
            Reply::Error(why) => return Err(source.refusal(&why)),
            _ => return Ok(()),
        }
    }
}

fn stayed(why: &str) -> Result<(), Error> {
    Err(Error::SlotsStayed(why.to_owned()))
}

/// Waits until the node's last move of these slots is over.
pub(super) fn await_end(
    cx: &Context<'_>,
    node: &mut Node,
    slots: &SlotSet,
    on_progress: &mut dyn FnMut(u8),
) -> Result<(), Error> {
    let mut is_decided = false;
    let mut stopped_at = None;
    loop {
        let all = exports(node.link())?.unwrap_or_default();
        // Once the slots are released, the target decides, whatever has become of the export.
        match released::await_decision(node.link(), slots, FAILOVER_TIMEOUT)? {
            Outcome::NoneReleased => {}
            Outcome::Decided => {
                is_decided = true;
                continue;
            }
            Outcome::Undecided(slots) => {
                return Err(Error::Undecided(released::undecided(node, &slots).to_string()));
            }
        }
        let Some(last) = all.into_iter().find(|export| export.slots == *slots) else {
            return stayed("the node does not say why");
        };
        if last.is_active() {
            if cx.operator.is_stop_wanted()
                && stopped_at.get_or_insert_with(Instant::now).elapsed() > STOP_TIMEOUT
            {
                return Err(Error::Stopped);
            }
            on_progress(percent(node.link(), &last.name)?.unwrap_or(0));
            sleep(LOOK_EVERY);
        } else if last.state == "success" {
            return Ok(());
        } else if is_decided {
            if has_left(&node.view()?, slots, &last.target) {
                return Ok(());
            }
            return stayed(if last.message.starts_with(UNDECIDED) {
                DECLINED
            } else {
                &last.message
            });
        } else if last.message.starts_with(UNDECIDED) {
            return Err(Error::Undecided(last.message));
        } else {
            return stayed(&last.message);
        }
    }
}

/// Whether the source's CLUSTER NODES lists the slots outside of the source's shard. A source that
/// has given its last slot away may follow the target.
fn has_left(nodes: &[SeenNode], slots: &SlotSet, target: &str) -> bool {
    let Some(slot) = slots.iter().next() else { return false };
    let Some(owner) = nodes.iter().find(|node| node.slots().contains(slot)) else { return false };
    let shard = || nodes.iter().filter(|it| *it.primary.as_ref().unwrap_or(&it.id) == owner.id);
    shard().any(|node| node.id == target) || !shard().any(|node| node.myself)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::parse_nodes;

    #[test]
    fn the_owner_after_the_decision_tells_whether_the_slots_have_moved() {
        let slots: SlotSet = Slot::all().take(6).collect();
        // In this order: the source's primary, the node that lists the slots.
        for (primary, owner, expected) in [
            ("-", "source", false),
            ("-", "target", true),
            ("-", "successor", true),
            ("target", "target", true),
            ("successor", "successor", false),
        ] {
            let line = |id: &str, flags: &str, primary: &str| {
                let ranges = if id == owner { "0-5" } else { "" };
                format!("{id} host:1@2 {flags} {primary} 0 0 1 connected {ranges}\n")
            };
            let nodes = [
                line("source", "myself", primary),
                line("target", "master", "-"),
                line("successor", "master", "-"),
            ];
            let seen = parse_nodes(&nodes.concat()).expect("three nodes");
            assert_eq!(has_left(&seen, &slots, "target"), expected, "{nodes:?}");
        }
    }
}
