//! Moves slots as a whole (CLUSTER MIGRATESLOTS): clients see one owner before and one after.
//!
//! Both nodes must know it: Tessera and Valkey 9 do. The nodes do the work; here it is asked for
//! and awaited. If it is interrupted, the slots stay where they were.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use super::Manager;
use super::nodes::{Cluster, Node};
use crate::console::session::{Failure, Session};

/// How often a node is asked how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a target may take to delete the keys of a failed move.
const CLEANUP: Duration = Duration::from_secs(30);

/// The beginning of the message about a failed move.
const STAYED: &str = "[ERR] The slots stay where they were: ";

/// Slots that a node gives away, or has given away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Export {
    pub(super) name: String,
    pub(super) slots: SlotSet,
    /// The id of the node that gets them.
    pub(super) target: String,
    /// How far it is, in the node's words.
    pub(super) state: String,
    /// Why it has ended.
    message: String,
}

impl Export {
    /// Whether it is still under way.
    pub(super) fn is_active(&self) -> bool {
        !["success", "failed", "cancelled"].contains(&self.state.as_str())
    }
}

/// A node's slot exports, newest first; `None`: it does not support atomic slot migration.
pub(super) fn exports(session: &mut Session) -> Result<Option<Vec<Export>>, Failure> {
    migrations(session, "EXPORT")
}

/// The same for either `operation`: `EXPORT` or `IMPORT`.
fn migrations(session: &mut Session, operation: &str) -> Result<Option<Vec<Export>>, Failure> {
    let answer = session.ask(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
    let Some(all) = answer.array() else { return Ok(None) };
    let read = |one: &Reply| {
        let field = |name: &str| one.field(name).and_then(Reply::text).unwrap_or_default();
        Export {
            name: field("name"),
            slots: read_slots(&field("slot_ranges")),
            target: field("target_node"),
            state: field("state"),
            message: field("message"),
        }
    };
    let is_wanted = |one: &&Reply| {
        one.field("operation").and_then(Reply::text).is_some_and(|own| own == operation)
    };
    Ok(Some(all.iter().filter(is_wanted).map(read).collect()))
}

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
        let imports = migrations(target.session(), "IMPORT")?.unwrap_or_default();
        match imports.into_iter().find(|import| import.slots == *slots) {
            Some(import) if import.is_active() && begun.elapsed() < CLEANUP => sleep(LOOK_EVERY),
            import => break import,
        }
    };
    let reasons = [said.trim_start_matches(STAYED).to_owned()].into_iter();
    let mut reasons = reasons.chain(import.map(|import| import.message));
    Ok(reasons.find(|reason| SIGNS.iter().any(|sign| reason.contains(sign))))
}

/// How many percent of the keys have been sent; `None`: the node does not tell.
pub(super) fn percent(session: &mut Session, name: &str) -> Result<Option<u8>, Failure> {
    let answer = session.ask(&["CLUSTER", "MIGRATION", "STATUS", "ID", name])?;
    let status = answer.array().and_then(|all| all.first());
    let progress = status.and_then(|one| one.field("progress")).and_then(Reply::integer);
    Ok(progress.and_then(|percent| u8::try_from(percent).ok()))
}

/// Slots as nodes write them: `0-10 20`.
fn read_slots(ranges: &str) -> SlotSet {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    ranges.split(' ').filter_map(range).flatten().filter_map(Slot::new).collect()
}

/// Moves slots, each from the node at its place, to the one at `target`. `tell` hears which slots
/// are moving and how many percent are done; `None`: they have arrived.
pub(super) fn move_slots(
    manager: &Manager,
    cluster: &mut Cluster,
    moves: &[(Slot, usize)],
    target: usize,
    tell: &mut dyn FnMut(&SlotSet, Option<u8>),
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
        migrate(cluster, (source, target), &slots, &mut |percent| tell(&slots, Some(percent)))?;
        tell(&slots, None);
    }
    Ok(())
}

/// Moves slots between the nodes at these places. `tell` hears how many percent are done.
pub(super) fn migrate(
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slots: &SlotSet,
    tell: &mut dyn FnMut(u8),
) -> Result<(), Failure> {
    let id = cluster.nodes[target].id.clone();
    let mut words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].map(str::to_owned).to_vec();
    for range in slots.ranges() {
        words.extend([range.start.to_string(), range.end.to_string()]);
    }
    words.extend(["NODE".to_owned(), id]);
    cluster.nodes[source].ask(&words)?;
    await_end(&mut cluster.nodes[source], slots, tell)?;
    for slot in slots.iter() {
        cluster.nodes[source].slots.remove(slot);
        cluster.nodes[target].slots.insert(slot);
    }
    Ok(())
}

fn stayed(why: &str) -> Result<(), Failure> {
    Err(Failure::Said(format!("{STAYED}{why}")))
}

/// Waits until the node's last move of these slots is over.
pub(super) fn await_end(
    node: &mut Node,
    slots: &SlotSet,
    tell: &mut dyn FnMut(u8),
) -> Result<(), Failure> {
    loop {
        let all = exports(node.session())?.unwrap_or_default();
        let Some(last) = all.into_iter().find(|export| export.slots == *slots) else {
            return stayed("the node does not say why");
        };
        if last.is_active() {
            tell(percent(node.session(), &last.name)?.unwrap_or(0));
            sleep(LOOK_EVERY);
        } else if last.state == "success" {
            return Ok(());
        } else {
            return stayed(&last.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_read_as_nodes_write_them() {
        let slots = read_slots("0-2 7 16383-16383");
        assert_eq!(
            slots.ranges().map(|range| range.to_string()).collect::<Vec<_>>(),
            ["0-2", "7", "16383"]
        );
        assert_eq!(read_slots(""), SlotSet::EMPTY);
    }
}
