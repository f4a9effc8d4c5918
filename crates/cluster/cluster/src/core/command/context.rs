//! The context that the subcommands share: the client and its data, arguments, replies.

use super::error::CommandError;
use crate::core::Cluster;
use crate::{ClientWay, LinkId};
use tessera_resp::Value;
use tessera_slot::{NodeId, Slot};

/// The questions that CLUSTER subcommands ask about the data, and about the driver.
pub trait Keyspace {
    /// The number of keys in a slot.
    fn keys_in_slot(&self, slot: Slot) -> usize;
    /// Whether there is no key at all.
    fn is_empty(&self) -> bool;
    /// How many migrations of whole slots are under way.
    fn slot_migrations(&self) -> usize {
        0
    }
    /// Bytes that wait to be sent over a link of the bus.
    fn unsent(&self, link: LinkId) -> usize {
        let _ = link;
        0
    }
}

/// The client that sends a CLUSTER subcommand.
#[derive(Clone, Copy)]
pub struct CommandContext<'a> {
    /// This node's data.
    pub keyspace: &'a dyn Keyspace,
    /// How the client is connected: it gets addresses of the same kind.
    pub way: ClientWay,
    /// The command comes from the primary that this replica follows.
    pub by_primary: bool,
    /// The client as the log should name it.
    pub client: &'a str,
}

/// The outcome of a subcommand.
pub(super) type CommandResult = Result<Value, CommandError>;

/// The node that an argument names.
pub(super) fn node_named(cluster: &Cluster, name: &[u8]) -> Option<NodeId> {
    let id = NodeId::from_hex(name).ok()?;
    cluster.nodes.get(id).map(|node| node.id)
}

/// An argument in an error text: at most 128 bytes, one line.
pub(super) fn printable(argument: &[u8]) -> String {
    let cut = &argument[..argument.len().min(128)];
    String::from_utf8_lossy(cut).replace(['\r', '\n'], " ")
}

pub(super) fn integer(argument: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(argument).ok()?;
    let number: i64 = text.parse().ok()?;
    // As strict as Redis: no sign, blank or zero in front.
    (number.to_string() == text).then_some(number)
}

pub(super) fn slot(argument: &[u8]) -> Result<Slot, CommandError> {
    let number = integer(argument).and_then(|number| u16::try_from(number).ok());
    number.and_then(Slot::new).ok_or(CommandError::InvalidSlot)
}

pub(super) fn ok() -> CommandResult {
    Ok(Value::ok())
}

pub(super) fn unknown_node(name: &[u8]) -> CommandError {
    CommandError::UnknownNode(printable(name))
}

/// Fails if a node that is to get or give data is an arbiter.
pub(super) fn refuse_arbiter(cluster: &Cluster, id: NodeId) -> Result<(), CommandError> {
    match cluster.nodes.get(id) {
        Some(node) if node.announced.is_arbiter => Err(CommandError::Arbiter),
        _ => Ok(()),
    }
}
