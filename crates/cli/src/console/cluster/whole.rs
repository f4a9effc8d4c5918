//! Moves slots as a whole (CLUSTER MIGRATESLOTS): clients see one owner before and one after.
//!
//! Both nodes must know it: Tessera and Valkey 9 do. The nodes do the work; here it is asked for
//! and awaited. If it is interrupted, the slots stay where they were.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::migration::{exports, imports, percent};
use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use super::Manager;
use super::nodes::{Cluster, Node};
use crate::console::session::Failure;

/// How often a node is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a source may take to learn of a new target.
const JOINING: Duration = Duration::from_secs(5);

/// How long a target may take to delete the keys of a failed move.
const CLEANUP: Duration = Duration::from_secs(30);

/// The beginning of the message about a failed move.
const STAYED: &str = "[ERR] The slots stay where they were: ";

/// The reason of a failed move, if it is that the source cannot reach the target, log in or write
/// there. The source uses the settings of a replica for that: `masterauth`, `masteruser` and
/// `tls-replication`. MIGRATE does not, so the slots can still move key by key.
///
/// Waits until the target has ended its side of the move.
pub(super) fn refused_access(
    target: &mut Node,
    slots: &SlotSet,
    failure: &Failure,
) -> Result<Option<String>, Failure> {
    const SIGNS: [&str; 4] = ["NOAUTH", "NOPERM", "Failed to AUTH", "Unable to connect"];
    let Failure::Said(said) = failure else { return Ok(None) };
    let begun = Instant::now();
    let import = loop {
        let imports = imports(target.session())?.unwrap_or_default();
        match imports.into_iter().find(|import| import.slots == *slots) {
            Some(import) if import.is_active() && begun.elapsed() < CLEANUP => sleep(LOOK_EVERY),
            import => break import,
        }
    };
    let reasons = [said.trim_start_matches(STAYED).to_owned()].into_iter();
    let mut reasons = reasons.chain(import.map(|import| import.message));
    Ok(reasons.find(|reason| SIGNS.iter().any(|sign| reason.contains(sign))))
}

/// Moves slots, each from the node at its place, to the one at `target`. `on_progress` gets the
/// slots that are moving and how many percent are done; `None`: they have arrived.
pub(super) fn move_slots(
    manager: &Manager,
    cluster: &mut Cluster,
    moves: &[(Slot, usize)],
    target: usize,
    on_progress: &mut dyn FnMut(&SlotSet, Option<u8>),
) -> Result<(), Failure> {
    let mut sources: Vec<usize> = moves.iter().map(|(_, source)| *source).collect();
    sources.dedup();
    for source in sources {
        let own = moves.iter().filter(|(_, from)| *from == source);
        let slots: SlotSet = own.map(|(slot, _)| *slot).collect();
        let [from, to] = [source, target].map(|at| cluster.nodes[at].place());
        for range in slots.ranges() {
            manager.print(format!("Moving slot range {range} from {from} to {to} as a whole\n"));
        }
        migrate(cluster, (source, target), &slots, &mut |percent| {
            on_progress(&slots, Some(percent))
        })?;
        on_progress(&slots, None);
    }
    Ok(())
}

/// Moves slots between the nodes at these places. `on_progress` hears how many percent are done.
pub(super) fn migrate(
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slots: &SlotSet,
    on_progress: &mut dyn FnMut(u8),
) -> Result<(), Failure> {
    let id = cluster.nodes[target].id.clone();
    let mut words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].map(str::to_owned).to_vec();
    for range in slots.ranges() {
        words.extend([range.start.to_string(), range.end.to_string()]);
    }
    words.extend(["NODE".to_owned(), id]);
    begin(&mut cluster.nodes[source], &words)?;
    await_end(&mut cluster.nodes[source], slots, on_progress)?;
    for slot in slots.iter() {
        cluster.nodes[source].slots.remove(slot);
        cluster.nodes[target].slots.insert(slot);
    }
    Ok(())
}

/// Sends the order. A target that has just joined is in CLUSTER NODES a tick before the source
/// takes it as a target.
fn begin(source: &mut Node, order: &[String]) -> Result<(), Failure> {
    let deadline = Instant::now() + JOINING;
    loop {
        match source.session().ask(order)? {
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

fn stayed(why: &str) -> Result<(), Failure> {
    Err(Failure::Said(format!("{STAYED}{why}")))
}

/// Waits until the node's last move of these slots is over.
pub(super) fn await_end(
    node: &mut Node,
    slots: &SlotSet,
    on_progress: &mut dyn FnMut(u8),
) -> Result<(), Failure> {
    loop {
        let all = exports(node.session())?.unwrap_or_default();
        let Some(last) = all.into_iter().find(|export| export.slots == *slots) else {
            return stayed("the node does not say why");
        };
        if last.is_active() {
            on_progress(percent(node.session(), &last.name)?.unwrap_or(0));
            sleep(LOOK_EVERY);
        } else if last.state == "success" {
            return Ok(());
        } else {
            return stayed(&last.message);
        }
    }
}
