//! Moves a slot with its keys from one node to another.
//!
//! The target is set to IMPORTING first, then the source to MIGRATING. Keys go
//! in small groups (MIGRATE), while clients are sent from one node to the other. The owner is
//! changed on the target first: if it dies before others know, the slot has the owner that it had.

use std::collections::BTreeSet;

use tessera_client::Reply;
use tessera_client::cluster::parse_slots;
use tessera_slot::Slot;

use super::nodes::{LiveCluster, Node};
use super::{Context, Error, Event, Obstacle, text, values};
use crate::durability::Durability;

/// The errors that the source may return when it learns the new owner. They are harmless: the
/// source gave away its last slot and became a replica.
const ACCEPTABLE: [&str; 4] = [
    "ERR Please use SETSLOT only with masters.",
    "ERR Please use SETSLOT only with primaries.",
    "UNBLOCKED",
    "NOREPLICAS",
];

/// How many keys an error names.
const KEYS_SHOWN: usize = 100;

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
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    (source, target): (usize, usize),
    slot: Slot,
    mode: MoveMode,
) -> Result<(), Error> {
    let is_quiet = mode == MoveMode::Quiet;
    let target_id = cluster.nodes[target].id.clone();
    if !is_quiet {
        let [from, to] = [source, target].map(|at| cluster.nodes[at].place());
        cx.detail(format!("Moving slot {slot} from {from} to {to}: "));
    }
    if mode != MoveMode::KeysOnly {
        let source_id = cluster.nodes[source].id.clone();
        cluster.nodes[target].set_slot(slot, "IMPORTING", &source_id)?;
        cluster.nodes[source].set_slot(slot, "MIGRATING", &target_id)?;
    }
    let moved = move_keys(cx, cluster.pair((source, target)), slot, mode);
    if !is_quiet {
        cx.detail("\n");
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
pub(super) fn notify_former_owner(node: &mut Node, slot: Slot, owner: &str) -> Result<(), Error> {
    match node.try_ask(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", owner])? {
        Reply::Error(why) if !ACCEPTABLE.iter().any(|begin| why.starts_with(begin.as_bytes())) => {
            Err(node.refusal(&why))
        }
        _ => Ok(()),
    }
}

/// Moves all keys of a slot. Fails at the end if some have another value on the target.
fn move_keys(
    cx: &Context<'_>,
    [source, target]: [&mut Node; 2],
    slot: Slot,
    mode: MoveMode,
) -> Result<(), Error> {
    let mut names = Vec::new();
    for database in databases(source)? {
        let conflicts = source.in_database(database, |source| {
            Transfer { cx, source, target, slot, database, mode }.run()
        })?;
        let name = |key: &Vec<u8>| format!("    - {} (database {database})\n", text(key));
        names.extend(conflicts.iter().map(name));
    }
    if names.is_empty() {
        return Ok(());
    }
    let (visible, hidden) = match mode {
        MoveMode::KeysOnly => ("target", "source"),
        MoveMode::Shown | MoveMode::Quiet => ("source", "target"),
    };
    Err(Obstacle::Conflicts {
        count: names.len(),
        from: source.place(),
        to: target.place(),
        keys: names[..names.len().min(KEYS_SHOWN)].concat(),
        visible,
        hidden,
    }
    .into())
}

/// The databases in which a node may have keys. Redis has only one in a cluster.
fn databases(node: &mut Node) -> Result<BTreeSet<u64>, Error> {
    let reply = node.try_ask(&["CONFIG", "GET", "cluster-databases"])?;
    if let Reply::Error(_) = reply {
        return node.used_databases();
    }
    let count = reply.field("cluster-databases").and_then(Reply::text);
    Ok((0..count.and_then(|count| count.parse().ok()).unwrap_or(1)).collect())
}

/// The move of a slot's keys in one database, which the source has selected.
struct Transfer<'a> {
    cx: &'a Context<'a>,
    source: &'a mut Node,
    target: &'a mut Node,
    slot: Slot,
    database: u64,
    mode: MoveMode,
}

impl Transfer<'_> {
    /// Moves the keys. Gives those that stay, since they have another value on the target.
    fn run(&mut self) -> Result<BTreeSet<Vec<u8>>, Error> {
        let mut conflicts = BTreeSet::new();
        loop {
            let count = self.cx.options.pipeline.saturating_add(conflicts.len() as i64);
            let words = ["CLUSTER", "GETKEYSINSLOT", &self.slot.to_string(), &count.to_string()];
            let reply = self.source.ask(&words)?;
            let keys = reply.array().unwrap_or_default().iter().filter_map(Reply::bytes);
            let keys: Vec<&[u8]> = keys.filter(|key| !conflicts.contains(*key)).collect();
            if keys.is_empty() {
                return Ok(conflicts);
            }
            conflicts.extend(self.migrate(&keys)?);
            if self.mode != MoveMode::Quiet {
                self.cx.report(Event::KeysMoved(keys.len()));
            }
        }
    }

    /// The same for a group of keys.
    fn migrate(&mut self, keys: &[&[u8]]) -> Result<Vec<Vec<u8>>, Error> {
        let words = self.request(keys, false);
        let Reply::Error(why) = self.source.try_ask(&words)? else { return Ok(Vec::new()) };
        if text(&why).contains("BUSYKEY") {
            return self.resolve_duplicates(keys);
        }
        if has_owner(self.source, self.slot)? {
            return Err(self.source.refusal(&why));
        }
        // A source that does not know the owner of its keys' slot cannot send them.
        let place = self.target.place();
        self.cx.warn(&format!("Slot was not served, setting owner to node {place}."));
        self.source.set_slot(self.slot, "NODE", &self.target.id)?;
        self.source.ask(&words)?;
        Ok(Vec::new())
    }

    /// The target has some of these keys too. Gives those for which the user must choose a value.
    fn resolve_duplicates(&mut self, keys: &[&[u8]]) -> Result<Vec<Vec<u8>>, Error> {
        self.cx.detail("\n");
        self.cx.warn("Target key exists");
        if self.cx.options.replaces || self.has_durable_source()? {
            self.replace(keys)?;
            return Ok(Vec::new());
        }
        self.cx.warn("Checking key values on both nodes...");
        let mut conflicts = Vec::new();
        for &key in keys {
            let Some(ours) = values::digest(self.source, key)? else { continue };
            match self.target.in_database(self.database, |node| values::digest(node, key))? {
                None => {
                    self.source.ask(&self.request(&[key], false))?;
                }
                Some(theirs) if theirs != ours => conflicts.push(key.to_vec()),
                // Clients use the target's copy, so REPLACE could undo a write.
                Some(_) if self.mode == MoveMode::KeysOnly => {
                    self.source.ask(&["ASKING"])?;
                    self.source.ask(&[b"DEL", key])?;
                }
                Some(_) => self.replace(&[key])?,
            }
        }
        Ok(conflicts)
    }

    /// A durable owner sends clients to the target only after the key's deletion is committed. So
    /// its own copy, while it has one, has every acknowledged write.
    fn has_durable_source(&mut self) -> Result<bool, Error> {
        let info = self.source.ask(&["INFO", "replication"])?.text().unwrap_or_default();
        let is_durable = Durability::read(&info).is_some_and(|report| report.holds);
        Ok(is_durable && self.mode != MoveMode::KeysOnly)
    }

    fn replace(&mut self, keys: &[&[u8]]) -> Result<(), Error> {
        self.cx.warn("Replacing target keys...");
        self.source.ask(&self.request(keys, true)).map(drop)
    }

    /// The command that moves keys to the target.
    fn request(&self, keys: &[&[u8]], replaces: bool) -> Vec<Vec<u8>> {
        let word = |word: &str| word.as_bytes().to_vec();
        let port = self.target.port.to_string();
        let database = self.database.to_string();
        let timeout = self.cx.options.timeout.to_string();
        let mut words: Vec<Vec<u8>> =
            ["MIGRATE", &self.target.host, &port, "", &database, &timeout].map(word).into();
        if replaces {
            words.push(word("REPLACE"));
        }
        words.extend(self.cx.credentials());
        words.push(word("KEYS"));
        words.extend(keys.iter().map(|key| key.to_vec()));
        words
    }
}

impl Context<'_> {
    /// The arguments that MIGRATE needs to log in at another node.
    pub fn credentials(&self) -> Vec<Vec<u8>> {
        match (&self.connector.user, &self.connector.password) {
            (_, None) => Vec::new(),
            (None, Some(password)) => vec![b"AUTH".to_vec(), password.clone()],
            (Some(user), Some(password)) => {
                vec![b"AUTH2".to_vec(), user.clone(), password.clone()]
            }
        }
    }
}

/// Whether a node knows an owner of a slot.
fn has_owner(node: &mut Node, slot: Slot) -> Result<bool, Error> {
    let nodes = parse_slots(&node.ask(&["CLUSTER", "SLOTS"])?).unwrap_or_default();
    Ok(nodes.iter().any(|node| node.slots().contains(slot)))
}
