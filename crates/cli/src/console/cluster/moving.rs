//! Moves a slot with its keys from one node to another.
//!
//! The target is set to IMPORTING first, then the source to MIGRATING. Keys go
//! in small groups (MIGRATE), while clients are sent from one node to the other. The owner is
//! changed on the target first: if it dies before others know, the slot has the owner that it had.

use tessera_client::Reply;
use tessera_slot::Slot;

use super::nodes::{Cluster, Node};
use super::{Manager, Tone};
use crate::console::options::text;
use crate::console::session::Failure;

/// The errors that the source may return when it learns the new owner. They are harmless: the
/// source gave away its last slot and became a replica.
const ACCEPTABLE: [&str; 4] = [
    "ERR Please use SETSLOT only with masters.",
    "ERR Please use SETSLOT only with primaries.",
    "UNBLOCKED",
    "NOREPLICAS",
];

/// The reply of DEBUG DIGEST-VALUE for a missing key.
const NO_VALUE: &str = "0000000000000000000000000000000000000000";

/// How a slot moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveMode {
    /// With a line, and a dot for each key.
    Shown,
    /// Prints nothing.
    Quiet,
    /// The keys only, with a line: the slot has the target for its owner already.
    KeysOnly,
}

/// Moves a slot between the nodes at these places.
pub(super) fn move_slot(
    manager: &Manager,
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slot: Slot,
    mode: MoveMode,
) -> Result<(), Failure> {
    let is_quiet = mode == MoveMode::Quiet;
    let target_id = cluster.nodes[target].id.clone();
    if !is_quiet {
        let [from, to] = [source, target].map(|at| cluster.nodes[at].place());
        manager.print(format!("Moving slot {slot} from {from} to {to}: "));
    }
    if mode != MoveMode::KeysOnly {
        let source_id = cluster.nodes[source].id.clone();
        cluster.nodes[target].set_slot(slot, "IMPORTING", &source_id)?;
        cluster.nodes[source].set_slot(slot, "MIGRATING", &target_id)?;
    }
    let moved = move_keys(manager, cluster, (source, target), slot, !is_quiet);
    if !is_quiet {
        manager.print("\n");
    }
    moved?;
    if mode == MoveMode::KeysOnly {
        return Ok(());
    }
    cluster.nodes[target].set_slot(slot, "NODE", &target_id)?;
    notify_former_owner(&mut cluster.nodes[source], slot, &target_id)?;
    // The others hear it from the target soon. Until then they would send clients to the source.
    // One that has given its last slot away earlier has become a replica since.
    for at in cluster.primaries() {
        if at != source && at != target {
            notify_former_owner(&mut cluster.nodes[at], slot, &target_id)?;
        }
    }
    cluster.nodes[source].slots.remove(slot);
    cluster.nodes[target].slots.insert(slot);
    Ok(())
}

/// Names the new owner of a slot to a node that may have no other slots.
pub(super) fn notify_former_owner(node: &mut Node, slot: Slot, owner: &str) -> Result<(), Failure> {
    match node.try_ask(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", owner])? {
        Reply::Error(why) if !ACCEPTABLE.iter().any(|begin| why.starts_with(begin.as_bytes())) => {
            Err(node.refusal(&why))
        }
        _ => Ok(()),
    }
}

/// Moves all keys of a slot.
fn move_keys(
    manager: &Manager,
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slot: Slot,
    shows: bool,
) -> Result<(), Failure> {
    let databases = databases(&mut cluster.nodes[source])?;
    for database in 0..databases {
        if databases > 1 {
            cluster.nodes[source].ask(&["SELECT", &database.to_string()])?;
        }
        loop {
            let pipeline = manager.options.pipeline.to_string();
            let words = ["CLUSTER", "GETKEYSINSLOT", &slot.to_string(), &pipeline];
            let keys = cluster.nodes[source].ask(&words)?;
            let keys = keys.array().unwrap_or_default().iter().filter_map(Reply::bytes);
            let keys: Vec<Vec<u8>> = keys.map(<[u8]>::to_vec).collect();
            if keys.is_empty() {
                break;
            }
            let group = Group { database, keys: &keys, replaces: false, is_retried: false };
            migrate(manager, cluster, (source, target), slot, group)?;
            if shows {
                manager.print(".".repeat(keys.len()));
            }
        }
    }
    Ok(())
}

/// How many databases a node of a cluster has: one, but for Valkey 9, which may have more.
fn databases(node: &mut Node) -> Result<u64, Failure> {
    let reply = node.try_ask(&["CONFIG", "GET", "cluster-databases"])?;
    let count = reply.field("cluster-databases").and_then(Reply::text);
    Ok(count.and_then(|count| count.parse().ok()).unwrap_or(1))
}

/// Keys that move at once.
#[derive(Clone, Copy)]
struct Group<'a> {
    database: u64,
    keys: &'a [Vec<u8>],
    /// Whether keys of the same names on the target are replaced.
    replaces: bool,
    /// Whether this is a retry, after the cause of a failure was dealt with.
    is_retried: bool,
}

/// Moves keys. What stands in the way is dealt with as far as nothing can be lost.
fn migrate(
    manager: &Manager,
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slot: Slot,
    group: Group<'_>,
) -> Result<(), Failure> {
    let words = request(manager, &cluster.nodes[target], group);
    let Reply::Error(why) = cluster.nodes[source].try_ask(&words)? else { return Ok(()) };
    let is_there = text(&why).contains("BUSYKEY");
    if group.is_retried {
        return Err(cluster.nodes[source].refusal(&why));
    }
    if is_there {
        manager.print("\n");
        manager.warn("Target key exists");
        if !manager.options.replaces {
            manager.warn("Checking key values on both nodes...");
            compare(manager, cluster, (source, target), group.keys)?;
        }
        manager.warn("Replacing target keys...");
        let group = Group { replaces: true, is_retried: true, ..group };
        return migrate(manager, cluster, (source, target), slot, group);
    }
    // A source that does not know the owner of its keys' slot cannot send them. It learns it here.
    if !has_owner(&mut cluster.nodes[source], slot)? {
        let (id, place) = (cluster.nodes[target].id.clone(), cluster.nodes[target].place());
        manager.warn(&format!("Slot was not served, setting owner to node {place}."));
        cluster.nodes[source].set_slot(slot, "NODE", &id)?;
        let group = Group { is_retried: true, ..group };
        return migrate(manager, cluster, (source, target), slot, group);
    }
    Err(cluster.nodes[source].refusal(&why))
}

/// The command that moves keys to a node.
fn request(manager: &Manager, target: &Node, group: Group<'_>) -> Vec<Vec<u8>> {
    let word = |word: &str| word.as_bytes().to_vec();
    let (port, database) = (target.port.to_string(), group.database.to_string());
    let timeout = manager.options.timeout.to_string();
    let mut words: Vec<Vec<u8>> =
        ["MIGRATE", &target.host, &port, "", &database, &timeout].map(word).into();
    if group.replaces {
        words.push(word("REPLACE"));
    }
    words.extend(manager.credentials());
    words.push(word("KEYS"));
    words.extend(group.keys.iter().cloned());
    words
}

impl Manager {
    /// The arguments that MIGRATE needs to log in at another node.
    pub(super) fn credentials(&self) -> Vec<Vec<u8>> {
        match (&self.connecting.user, &self.connecting.password) {
            (_, None) => Vec::new(),
            (None, Some(password)) => vec![b"AUTH".to_vec(), password.clone()],
            (Some(user), Some(password)) => {
                vec![b"AUTH2".to_vec(), user.clone(), password.clone()]
            }
        }
    }
}

/// Whether a node knows an owner of a slot.
fn has_owner(node: &mut Node, slot: Slot) -> Result<bool, Failure> {
    let ranges = node.ask(&["CLUSTER", "SLOTS"])?;
    let number = slot.index() as i64;
    Ok(ranges.array().unwrap_or_default().iter().any(|range| {
        let range = range.array().unwrap_or_default();
        let edge = |at: usize| range.get(at).and_then(Reply::integer);
        edge(0).is_some_and(|first| first <= number) && edge(1).is_some_and(|last| number <= last)
    }))
}

/// Fails if a key has different values on both nodes.
fn compare(
    manager: &Manager,
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    keys: &[Vec<u8>],
) -> Result<(), Failure> {
    let mut words = vec![b"DEBUG".to_vec(), b"DIGEST-VALUE".to_vec()];
    words.extend(keys.iter().cloned());
    let mut digests = Vec::new();
    for at in [source, target] {
        let node = &mut cluster.nodes[at];
        let reply = node.try_ask(&words)?;
        if let Reply::Error(why) = reply {
            manager.say(Tone::Bad, &node.refusal(&why).to_string());
            return manager.fail(
                "*** Value check failed!\n\
                 The values cannot be compared. --cluster-replace replaces those of the target.",
            );
        }
        let reply = reply.array().unwrap_or_default().iter();
        digests.push(reply.map(|digest| digest.text().unwrap_or_default()).collect::<Vec<_>>());
    }
    let differ = |at: &usize| {
        let [first, second] = [0, 1].map(|node: usize| digests[node].get(*at));
        first != second && ![first, second].contains(&Some(&NO_VALUE.to_owned()))
    };
    let different: Vec<usize> = (0..keys.len()).filter(differ).collect();
    if different.is_empty() {
        return Ok(());
    }
    let [from, to] = [source, target].map(|at| cluster.nodes[at].place());
    let names: Vec<String> =
        different.iter().map(|&at| format!("    - {}\n", text(&keys[at]))).collect();
    manager.fail(&format!(
        "*** Found {} key(s) in both source node and target node having different values.\n    \
         Source node: {from}\n    Target node: {to}\n    Keys(s):\n{}\
         Delete those that are wrong and try again, or replace those of the target by \
         --cluster-replace.",
        different.len(),
        names.concat()
    ))
}
