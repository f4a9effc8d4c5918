//! Why an operation ends early. A `place` is a node's `host:port`.

#![expect(missing_docs, reason = "each variant's message documents it")]

use std::io;

use tessera_client::cluster::LinkError;
use tessera_client::{Fault, reason};
use tessera_slot::Slot;

use super::Risk;
use crate::Refusal;
use crate::handover::{LOST_SOURCE_ADVICE, UNKNOWN_SOURCE_ADVICE};
use crate::plan::PlanError;

/// The failure of an operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("AUTH failed: {0}")]
    Login(String),
    #[error("Error: {}", reason(.0))]
    Io(#[from] io::Error),
    #[error(transparent)]
    Blocked(#[from] Obstacle),
    #[error("The operation was not confirmed.")]
    Declined,
    #[error("The cluster has problems. `tessera cluster check` lists them.")]
    Unhealthy,
    #[error("The slots stay where they were: {0}")]
    SlotsStayed(String),
    /// A move has ended before its handover was decided.
    #[error("{0}")]
    Undecided(String),
    #[error("Invalid IP address or hostname specified: {host}")]
    UnknownHost { host: String },
    #[error(
        "The primaries do not agree on cluster_current_epoch. Check that they reach each other on \
         the cluster bus, and try again."
    )]
    EpochsDiffer,
    #[error("{place} has keys of slots whose owners it does not hear.")]
    OwnersUnheard { place: String },
    #[error("Node {id} is not there any more")]
    Gone { id: String },
    #[error("Interrupted. The same command goes on from here.")]
    Stopped,
    #[error("Invalid address format: {address}")]
    InvalidAddress { address: String },
    #[error(
        "Node {place} does not measure the load of its slots. This turns it on, on all \
         nodes:\n    tessera cluster call {place} config set cluster-slot-stats-enabled yes"
    )]
    NoSlotStats { place: String },
    #[error("Node {place} has been writing other snapshots for an hour.")]
    AlwaysSaving { place: String },
    #[error("Error writing data to '{path}': {why}")]
    Unwritten { path: String, why: String },
    #[error("{0}")]
    InvalidStorage(String),
    #[error("Interrupted. No backup was written.")]
    BackupStopped,
    #[error("There is no data: {why}.")]
    NoData { why: String },
    #[error(
        "The backup would lack a shard, since {why}. It does not replace the one in {path}: name \
         another directory."
    )]
    WouldLackShard { why: String, path: String },
    #[error("{host}:{port} knows no node that serves a slot.")]
    NoSlots { host: String, port: u16 },
    #[error("--transactions needs a node with {directive}, and none has it.")]
    NoProxyPort { directive: &'static str },
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Error {
        Error::Link(fault.into())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error::Link(refusal.into())
    }
}

/// A state of the cluster, or a request, that the operator must change first.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("{0}.")]
    Plan(PlanError),
    #[error("{0} Then run the same command again.")]
    Unlinked(Risk),
    #[error("Done, but keys are lost. {0}")]
    KeysLost(String),
    #[error(
        "Node {place} is not empty. Either the node already knows other nodes (check with CLUSTER \
         NODES) or contains some key in database 0."
    )]
    NotEmpty { place: String },
    #[error("Node {place} runs Tessera older than 0.4.0 and must be upgraded through 0.4.0.")]
    Outdated { place: String },
    #[error("The arbiter {host}:{port} cannot be a replica.")]
    ArbiterAsReplica { host: String, port: u16 },
    #[error("No such {word} ID {id}")]
    NoSuchPrimary { word: &'static str, id: String },
    #[error("There is no {word}")]
    NoPrimary { word: &'static str },
    #[error(
        "New node already contains functions and can not be added to the cluster. Use FUNCTION \
         FLUSH and try again."
    )]
    HasFunctions,
    #[error("Node {place} is not empty! It has keys of an unfinished move: run fix first.")]
    HasImportedKeys { place: String },
    #[error("No such node ID {id}")]
    NoSuchId { id: String },
    #[error("Node {place} is not empty! Reshard data away and try again.")]
    HasSlots { place: String },
    #[error(
        "Node {place} is not empty, and does not answer. Let a replica take over, or give its \
         slots up by fix --cluster-fix-with-unreachable-masters."
    )]
    DownWithSlots { place: String },
    #[error("The voter {place} cannot leave until they have.")]
    VoterNeeded { place: String },
    #[error(
        "Slot {slot} is moving to node {id}, which does not reply and may have some of its keys. \
         Start it again, or give them up with `fix --cluster-fix-with-unreachable-masters`."
    )]
    TargetDown { slot: Slot, id: String },
    #[error("Can't select a slot owner. Impossible to fix.")]
    NoCandidate,
    #[error(
        "{place} reports that the slots {slots} are released, and that their target has neither \
         acquired nor declined them. `tessera cluster doctor` says what to do."
    )]
    Undecided { place: String, slots: String },
    #[error(
        "Node {place} has released the slots {slots}, and its shard may have the only copy of \
         their keys. {LOST_SOURCE_ADVICE}"
    )]
    SourceDown { place: String, slots: String },
    #[error(
        "The released slots {slots} wait for {place}, which does not reply. Start it, or let a \
         replica take over. If its shard is gone for good, run `{command}` on {owner} and try \
         again. That shard's writes to these slots are lost then."
    )]
    AwaitedTarget { place: String, slots: String, command: String, owner: String },
    #[error(
        "Node {place} may have the only copy of the released slots {slots}. \
         {UNKNOWN_SOURCE_ADVICE}"
    )]
    PossibleSource { place: String, slots: String },
    #[error(
        "{place} has keys that no client can reach, and they would be lost. Run `tessera cluster \
         fix` first."
    )]
    UnreachableKeys { place: String },
    #[error("The cluster has changed meanwhile. Run the command again.")]
    Changed,
    #[error("{why}. Nothing was changed.")]
    NotLost { why: String },
    #[error("{complaint}. `tessera cluster doctor` says more.")]
    Stalled { complaint: String },
    #[error("Please fix your cluster problems before rebalancing")]
    NeedsFix,
    #[error("invalid input {word}")]
    InvalidWeight { word: String },
    #[error("No such {word} node {id}")]
    UnknownWeighted { word: &'static str, id: String },
    #[error("No node has a weight, so there is nowhere to move slots to.")]
    NoWeights,
    #[error(
        "Found {count} key(s) in both source node and target node having different values.\n    \
         Source node: {from}\n    Target node: {to}\n    Keys(s):\n{keys}Clients see the values \
         of the {visible}. To keep those, send ASKING and DEL for each key to the {hidden}, and \
         try again. --cluster-replace replaces the values of the target."
    )]
    Conflicts {
        count: usize,
        from: String,
        to: String,
        keys: String,
        visible: &'static str,
        hidden: &'static str,
    },
    #[error(
        "The keys would no longer be durable: {why} Configure it like that shard, or use \
         --cluster-allow-durability-loss."
    )]
    EndsDurability { why: Risk },
    #[error("{why} To move them anyway, use --cluster-allow-durability-loss.")]
    RisksDurability { why: Risk },
    #[error("{place} does not take over. Its log says why.")]
    NoTakeover { place: String },
    #[error(
        "The nodes do not agree about who serves which slots. `tessera cluster doctor` says more."
    )]
    Disagreement,
    #[error("The cluster has no node {name}")]
    NoSuchNode { name: String },
    #[error("Node {host}:{port} {why}")]
    Unusable { host: String, port: u16, why: String },
    #[error("Could not save nodes to: {path}: {why}")]
    NodesUnsaved { path: String, why: String },
    #[error("Could not complete the backup in {path}: {why}")]
    BackupIncomplete { path: String, why: String },
    #[error("Could not make the directory {path}: {why}")]
    NoDirectory { path: String, why: String },
    #[error("The backup in {path} is partial: it lacks a shard.")]
    BackupPartial { path: String },
    #[error("Cannot write a backup to {path}: {why}")]
    NoStorage { path: String, why: String },
    #[error("The backup in {path} is written, but an older one could not be removed: {why}")]
    OldBackupStays { path: String, why: String },
    #[error("No backup could be taken: {why}")]
    NoBackup { why: String },
}
