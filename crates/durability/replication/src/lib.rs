//! PSYNC, version 2, from both sides, without I/O.
//!
//! - [`ReplicaLink`] is a replica's side: connect, handshake, full or partial resync, acknowledge,
//!   reconnect.
//! - [`Follower`] drives a link, and decides what becomes of the replica's data.
//! - [`ReplicaSession`] is a primary's state for one replica: its announcements, the
//!   progress of its resync, the offset that it has acknowledged.
//! - [`Sender`] drives a session, and sends its replies, its payload and its [`LogStream`].
//! - [`Positions`] says how much of the log is kept for the members of the shard that are away.
//! - [`PingSchedule`] says when the stream wants a PING.
//! - [`Commit`] says how far writes are committed, and [`HeldReplies`] keeps replies until then.
//!
//! Both machines take the time and an event and give effects; the driver carries the effects out
//! and reports back by further events. Effects are plain data. Bytes that were received are passed
//! on as ranges of the received buffer, so nothing is copied.
//!
//! In `commit/`, `backlog.rs`, `patience.rs` and `effort.rs` make writers wait for a busy replica
//! instead of dropping it, and `disk.rs` notices an impaired node. The commit logic and the cluster
//! core exchange the messages of `tessera_slot`'s `in_sync.rs`.
//!
//! Deliberately not here: sockets, files, clocks, randomness, the replication log itself
//! (`tessera-log`) and the format of the payload (`tessera-rdb`). Falling back to SYNC (before
//! Redis 2.8) as a replica is not supported.

mod commit;
mod follower;
mod link;
mod payload;
mod ping;
mod positions;
mod sender;
mod session;
mod stream;

pub use commit::{
    Acknowledgement, Commit, CommitConfig, FileProgress, FormerGate, Gate, Held, HeldReplies,
    Local, Notice, Obstacle, Release, Usage,
};
pub use follower::{CoreState, FollowEffect, FollowEvent, Follower, ReplicaData};
pub use link::{
    LinkConfig, LinkEffect, LinkEvent, LinkFault, LinkPhase, LinkStatus, PROMPT_FOR, Position,
    ReplicaLink, Transfer,
};
pub use payload::{Payload, PayloadPiece, PayloadQueue, PayloadStart};
pub use ping::PingSchedule;
pub use positions::{MemberName, Positions, ShardView};
pub use sender::{Sender, SenderEffect, SyncConditions};
pub use session::{
    Contents, Framing, ReplicaSession, SessionEffect, SessionEvent, SessionFault, SessionState,
    SessionStatus, Software, SyncPermission, TakeOverError,
};
pub use stream::{LogStream, Progress, SendError, Sent};

/// The refusal of `REPLCONF primary-node-id` by a server that has another name.
pub const WRONG_NODE: &str = "This server is not the node that you follow";
