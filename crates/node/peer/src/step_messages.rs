//! The messages of transactions that run step by step. The order of fields is the format.

use super::wire::{ByteBuf, Call, KeyCopy, KeyEvent, Lock, Name, TransactionId};
use serde::{Deserialize, Serialize};

/// A value of a core type takes up to so many times more memory than its copy has bytes.
pub const MEMORY_PER_BYTE: u64 = 16;

/// Calls that run tentatively. Later steps see their writes, and nobody else does.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The transaction.
    pub id: TransactionId,
    /// Further keys, which are taken first if they are free.
    pub lock: Option<Lock>,
    /// The calls.
    pub calls: Vec<Call>,
    /// Their replies are in RESP3.
    pub is_resp3: bool,
    /// A script has made them.
    pub is_scripted: bool,
    /// Copies of other nodes' keys. With these it is a dry run, whose writes no later step sees.
    pub remote_keys: Option<Vec<KeyCopy>>,
    /// Keys that are copied.
    pub copies: Vec<Name>,
    /// The part of them that is needed.
    pub extent: Extent,
    /// The most bytes of the copies.
    pub copy_bytes: u64,
    /// The milliseconds for which the intent lasts beyond `proxy-max-hold-time`.
    pub extra_time: u32,
    /// The time of the intent starts again.
    pub renews: bool,
}

/// The part of a value that is needed.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub enum Extent {
    /// Its type and its expiry. A small value is copied whole.
    #[default]
    Sample,
    /// The members that it shares with the set or sorted set that has this DUMP payload.
    Members(ByteBuf),
    /// All of it.
    Whole,
    /// As [`Extent::Sample`], and a value is also small up to so many bytes of memory.
    SampleUpTo(u64),
}

/// A copy of at least the needed part of a key.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Excerpt {
    /// The copy.
    pub copy: KeyCopy,
    /// It has the whole value.
    pub is_whole: bool,
    /// The estimated memory of the whole value, in bytes.
    pub memory: u64,
}

/// The results of a step.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Stepped {
    /// The replies of its calls, as an array.
    pub replies: ByteBuf,
    /// Their writes, each within one slot, and their messages.
    pub effects: Vec<Call>,
    /// Their keyspace events.
    pub events: Vec<KeyEvent>,
    /// The copies.
    pub copies: Vec<Excerpt>,
}
