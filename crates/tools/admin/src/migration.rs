//! Reads the state of a node's atomic slot migrations.

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use crate::Query;

/// An atomic slot migration that runs or has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// The name that both nodes know it by.
    pub name: String,
    /// The slots that it moves.
    pub slots: SlotSet,
    /// The id of the node that gets them.
    pub target: String,
    /// How far it is, in the node's words.
    pub state: String,
    /// Why it has ended.
    pub message: String,
}

impl Migration {
    /// Whether it is still under way.
    pub fn is_active(&self) -> bool {
        !["success", "failed", "cancelled"].contains(&self.state.as_str())
    }
}

/// A node's slot exports, newest first; `None`: it does not support atomic slot migration.
pub fn exports<Q: Query>(session: &mut Q) -> Result<Option<Vec<Migration>>, Q::Error> {
    migrations(session, "EXPORT")
}

/// A node's slot imports, in the same way.
pub fn imports<Q: Query>(session: &mut Q) -> Result<Option<Vec<Migration>>, Q::Error> {
    migrations(session, "IMPORT")
}

fn migrations<Q: Query>(
    session: &mut Q,
    operation: &str,
) -> Result<Option<Vec<Migration>>, Q::Error> {
    let reply = session.ask(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
    let Some(all) = reply.array() else { return Ok(None) };
    let read = |one: &Reply| {
        let field = |name: &str| one.field(name).and_then(Reply::text).unwrap_or_default();
        Migration {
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

/// How many percent of the keys have been sent; `None`: the node does not report it.
pub fn percent<Q: Query>(session: &mut Q, name: &str) -> Result<Option<u8>, Q::Error> {
    let reply = session.ask(&["CLUSTER", "MIGRATION", "STATUS", "ID", name])?;
    let status = reply.array().and_then(|all| all.first());
    let progress = status.and_then(|one| one.field("progress")).and_then(Reply::integer);
    Ok(progress.and_then(|percent| u8::try_from(percent).ok()))
}

/// Slots as nodes write them: `0-10 20` or `0-10,20`.
pub(crate) fn read_slots(ranges: &str) -> SlotSet {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    ranges.split([' ', ',']).filter_map(range).flatten().filter_map(Slot::new).collect()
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
