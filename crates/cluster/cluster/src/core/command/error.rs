//! The errors of the CLUSTER subcommands.

use crate::Unreadable;
use tessera_slot::Slot;

/// Why a CLUSTER subcommand is refused. The text is the error reply, without its `-`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum CommandError {
    #[error("ERR wrong number of arguments for 'cluster|{0}' command")]
    Arity(&'static str),
    #[error("ERR wrong number of arguments for 'cluster' command")]
    NoSubcommand,
    #[error("ERR unknown subcommand '{0}'. Try CLUSTER HELP.")]
    UnknownSubcommand(String),
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    #[error("ERR Unknown node {0}")]
    UnknownNode(String),
    #[error("ERR Invalid base port specified: {0}")]
    InvalidPort(String),
    #[error("ERR Invalid bus port specified: {0}")]
    InvalidBusPort(String),
    #[error("ERR Invalid node address specified: {ip}:{port}")]
    InvalidAddress { ip: String, port: String },
    #[error("ERR I tried hard but I can't forget myself...")]
    ForgetsItself,
    #[error("ERR Can't forget my master!")]
    ForgetsItsPrimary,
    #[error("ERR A majority has yet to confirm slots of this node. Try again later")]
    ProvisionalSlots,
    #[error("ERR Invalid config epoch specified: {0}")]
    InvalidEpoch(i64),
    #[error(
        "ERR The user can assign a config epoch only when the node does not know any other node."
    )]
    KnowsOtherNodes,
    #[error("ERR Node config epoch is already non-zero")]
    HasEpoch,
    #[error("ERR CLUSTER RESET can't be called with master nodes containing keys")]
    ResetWithKeys,
    #[error("ERR Can't replicate myself")]
    ReplicatesItself,
    #[error("ERR I can only replicate a master, not a replica.")]
    ReplicatesReplica,
    #[error("ERR To set a master the node must be empty and without assigned slots.")]
    NotEmpty,
    #[error("ERR The specified node is not a master")]
    NotPrimary,
    #[error("ERR You should send CLUSTER FAILOVER to a replica")]
    FailoverOnPrimary,
    #[error("ERR I'm a replica but my master is unknown to me")]
    UnknownPrimary,
    #[error("ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")]
    PrimaryDown,
    #[error("ERR Invalid or out of range slot")]
    InvalidSlot,
    #[error("ERR start slot number {start} is greater than end slot number {end}")]
    ReversedRange { start: Slot, end: Slot },
    #[error("ERR Slot {0} is already unassigned")]
    SlotUnassigned(Slot),
    #[error("ERR Slot {0} is already busy")]
    SlotBusy(Slot),
    #[error("ERR Slot {0} specified multiple times")]
    SlotRepeated(Slot),
    #[error(
        "ERR This replica is not in sync, and may lack acknowledged writes. CLUSTER FAILOVER \
         TAKEOVER accepts their loss."
    )]
    OutOfSync,
    #[error(
        "ERR A full resync has emptied this replica, so it would replace every other copy by \
         nothing. Use another node of the shard, or restart this one to load its files."
    )]
    Emptied,
    #[error("ERR A replica can't own slots")]
    SlotsOnReplica,
    #[error("ERR An arbiter holds no data: it takes no slots, has no replicas and is no replica")]
    Arbiter,
    #[error("ERR There is nothing to recover: no named voters have lost their majority")]
    HasMajority,
    #[error("ERR This node is not in a cluster with cluster-autopilot on")]
    NoAutopilot,
    #[error("ERR This node cannot read autopilot's record: {0}")]
    UnreadableAutopilotRecord(Unreadable),
    #[error("ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")]
    FlushWithKeys,
    #[error("ERR Please use SETSLOT only with masters.")]
    SetSlotOnReplica,
    #[error("ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP")]
    InvalidAction,
    #[error("ERR Missing timeout value")]
    MissingTimeout,
    #[error("ERR timeout is not an integer or out of range")]
    InvalidTimeout,
    #[error("ERR timeout is negative")]
    NegativeTimeout,
    #[error("ERR I don't know about node {0}")]
    UnknownPeer(String),
    #[error("ERR Target node is not a master")]
    TargetNotPrimary,
    #[error("ERR I'm not the owner of hash slot {0}")]
    NotOwner(Slot),
    #[error("ERR I'm already the owner of hash slot {0}")]
    AlreadyOwner(Slot),
    #[error("ERR Can't migrate a slot to myself")]
    MigratesToItself,
    #[error("ERR Hash slot {0} is being handed over. Try again when its owner has answered")]
    HandedOver(Slot),
    #[error(
        "ERR This node has not caught up with the majority of the primaries. Try again in a \
         moment. If primaries are gone for good, remove them with CLUSTER FORGET."
    )]
    NotCaughtUp,
    #[error("ERR This node has not heard the source claim hash slot {0}. Try again in a moment.")]
    UnheardClaim(Slot),
    #[error(
        "ERR Can't assign hashslot {0} to a different node while I still hold keys for this hash \
         slot."
    )]
    HoldsKeys(Slot),
    #[error(
        "ERR The owner of hash slot {0} does not release it: it still has keys there, or migrates \
         the slot to another shard."
    )]
    ReleaseRefused(Slot),
    #[error(
        "ERR The handover of hash slot {0} is not committed. Try again, outside MULTI, when both \
         shards reply. If one is gone for good, remove its nodes with CLUSTER FORGET."
    )]
    NotHandedOver(Slot),
    #[error(
        "ERR This replica may have the last copy of slots whose handover is not decided. Start its \
         primary again, or promote it with CLUSTER FAILOVER TAKEOVER."
    )]
    HasReleasedKeys,
}
