//! CLUSTER HELP.

use super::context::{CommandContext, CommandResult};
use crate::core::Cluster;
use tessera_resp::Value;

/// Each subcommand, and what it does.
static TEXT: &[(&str, &str)] = &[
    ("ADDSLOTS <slot> [<slot> ...]", "Make this node the owner of unassigned slots."),
    ("ADDSLOTSRANGE <start> <end> [<start> <end> ...]", "The same for ranges, ends included."),
    ("AUTOPILOT STATUS", "What autopilot is doing, or what it waits for."),
    ("AUTOPILOT DRAIN|UNDRAIN <node-id>", "Ask autopilot to empty a node, or to use it again."),
    ("BUMPEPOCH", "Give this node a new config epoch, unless it has the highest."),
    ("CANCELSLOTMIGRATIONS", "End the migrations of slots from this node."),
    ("COUNT-FAILURE-REPORTS <node-id>", "How many voters report a node as unreachable."),
    ("COUNTKEYSINSLOT <slot>", "How many keys this node holds in a slot."),
    ("DELSLOTS <slot> [<slot> ...]", "Make slots unassigned, as far as this node knows."),
    ("DELSLOTSRANGE <start> <end> [<start> <end> ...]", "The same for ranges, ends included."),
    ("FAILOVER [FORCE|TAKEOVER]", "Let this replica take over from its primary."),
    ("FLUSHSLOT <slot> [ASYNC|SYNC]", "Delete all keys of a slot."),
    ("FLUSHSLOTS", "Make all slots of this node unassigned."),
    (
        "FORGET <node-id>",
        "Remove a node from this node's table, and keep it out of gossip for a while.",
    ),
    ("GETKEYSINSLOT <slot> <count>", "Names of keys that this node holds in a slot."),
    ("GETSLOTMIGRATIONS", "The migrations of slots from and to this node, and how far they are."),
    ("INFO", "State, slots, epochs and message counts."),
    ("KEYSLOT <key>", "The slot that a key belongs to."),
    ("LINKS", "The connections of the cluster bus."),
    ("MEET <ip> <port> [<bus-port>]", "Join the cluster of another node."),
    (
        "MIGRATESLOTS SLOTSRANGE <start> <end> [<start> <end> ...] NODE <node-id> [SLOTSRANGE ...]",
        "Move slots with all their keys to another node.",
    ),
    (
        "MIGRATION (IMPORT <start> <end> [<start> <end> ...]|STATUS|CANCEL (ID <id>|ALL))",
        "Have this node get slots with all their keys, see how far that is, end it.",
    ),
    ("MYID", "This node's name."),
    ("MYSHARDID", "The name of this node's shard."),
    ("NODES", "All nodes, one a line: id address flags primary ping pong epoch link slots."),
    ("RECOVER", "Replace the voters, whose majority is gone for good, by this node."),
    ("REPLICAS <node-id>", "The replicas of a primary, as in NODES."),
    ("REPLICATE <node-id>", "Make this node a replica of a primary."),
    ("REPLICATE NO ONE", "Make this replica an empty primary in a shard of its own."),
    ("RESET [HARD|SOFT]", "Forget the cluster; with HARD also this node's name and epochs."),
    ("SAVECONFIG", "Write nodes.conf now."),
    ("SET-BACKUP-TIME <unix-time>", "Record the time of the last complete backup; 0 clears it."),
    ("SET-CONFIG-EPOCH <epoch>", "Set the config epoch of a node that knows no other."),
    (
        "SETSLOT <slot> (IMPORTING|MIGRATING|NODE <node-id>|STABLE) [TIMEOUT <ms>]",
        "Open a slot for a move, give it to a node, or end its move.",
    ),
    ("SHARDS", "The shards with their slots and nodes."),
    (
        "SLOT-STATS (SLOTSRANGE <start> <end>|ORDERBY <metric> [LIMIT <count>] [ASC|DESC])",
        "Keys, processor time and bytes of slots of this node's shard.",
    ),
    ("SLOT-USAGE [MAXAGE <ms>] [LIMIT <count>]", "Bytes and load of slots of this node's shard."),
    ("SLOTS", "The slot ranges with the nodes that serve them."),
    ("TRANSACTIONS", "The transactions across shards that are in doubt on this node."),
    ("HELP", "This text."),
];

pub(super) fn help(_: &mut Cluster, _: &CommandContext<'_>, _: &[&[u8]]) -> CommandResult {
    let intro = "CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:";
    let lines = TEXT.iter().flat_map(|(usage, what)| [(*usage).to_owned(), format!("    {what}")]);
    let lines = std::iter::once(intro.to_owned()).chain(lines);
    Ok(Value::Array(lines.map(Value::Simple).collect()))
}
