//! The messages of a link between two nodes.
//!
//! A link is a connection to a node's client port that has said `PEER HELLO`. Each [`Request`] and
//! its [`Conditions`] are then the one argument of a `PEER` command, and each [`Frame`] is one bulk
//! string. Both are encoded with postcard. Responses come in the order of their requests, and no
//! request waits: one that cannot be served gets a [`Detour`].
//!
//! The order of variants and fields is the format. Add at the end, and raise [`VERSION`].

pub use super::call::{Call, Origin};
pub use super::conditions::{Conditions, Time};
pub use super::step_messages::{Excerpt, Extent, MEMORY_PER_BYTE, Step, Stepped};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
pub use serde_bytes::ByteBuf;
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use tessera_config::Config;
use tessera_slot::{NodeId, Slot};

/// The version of these messages, since release 0.4.0.
pub const VERSION: u32 = 4;
/// A queued request is repeated after at most so many milliseconds without a wake-up.
pub const RENEW_TICKET: u64 = 15_000;

/// Appends the bytes of a message.
pub fn encode(message: &impl Serialize, out: &mut Vec<u8>) {
    postcard::serialize_with_flavor(message, out).expect("a vector takes all");
}

/// The message that these bytes are; `None`: they are none.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::take_from_bytes(bytes).ok().filter(|(_, rest)| rest.is_empty()).map(|(it, _)| it)
}

/// The proof that a node knows the names which `rename-command` has given; `None`: there are none.
/// Calls travel under their usual names, so whoever has a link can make any.
pub fn proof_of_names(config: &Config) -> Option<String> {
    let lines = config.renamed_commands.iter().map(|it| [&it.from[..], &it.to].join(&b' '));
    let text = lines.collect::<Vec<_>>().join(&b'\n').to_ascii_lowercase();
    let hex = |byte: &u8| format!("{byte:02x}");
    (!text.is_empty()).then(|| Sha256::digest(text).iter().map(hex).collect())
}

/// One attempt of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, Default)]
pub struct TransactionId {
    /// A random number of the coordinator's thread.
    pub coordinator: u64,
    /// Counts the attempts of that thread.
    pub number: u64,
}

impl std::fmt::Display for TransactionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}-{}", self.coordinator, self.number)
    }
}

/// The name of a transaction's part, by which it is found after a failover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Anchor {
    /// A slot of the part's shard. It does not leave that shard while the part is open.
    pub slot: Slot,
    /// The part's number. The two ends of a migrating slot may both have one.
    pub part: u16,
}

/// A key in a database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Name {
    /// The key, or a pattern of keys.
    pub key: ByteBuf,
    /// The number of the database.
    pub db: u32,
}

impl Name {
    /// The name of a key.
    pub fn new(db: u32, key: &[u8]) -> Name {
        Name { key: key.to_vec().into(), db }
    }

    /// The key's hash slot.
    pub fn slot(&self) -> Slot {
        Slot::of_key(&self.key)
    }
}

/// The client for which a request is made.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Caller {
    /// Its id at the coordinator; 0: the coordinator itself, with the link's rights.
    pub client: u64,
    /// Its user; empty: the default one.
    pub user: ByteBuf,
    /// For scripts: the digest of that user's rights. A script's commands are checked only where it
    /// runs, so each node that takes part must have the same.
    pub rights: Option<u64>,
    /// It speaks RESP3.
    pub is_resp3: bool,
    /// CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// It may cache what it reads now.
    pub tracks: bool,
    /// The participant keeps a session for it, until [`Verb::End`] or the end of the link.
    pub is_kept: bool,
    /// Its library. Only the coordinator knows it.
    #[serde(skip)]
    pub library: tessera_search::Library,
}

/// A coordinator's request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Request<'a> {
    /// For whom.
    pub caller: Cow<'a, Caller>,
    /// Slots for which another node has said [`Detour::Ask`].
    pub asking: Cow<'a, [Slot]>,
    /// The request itself.
    pub verb: Verb<'a>,
}

/// The kind of a request. Each variant names its response, beside [`Response::Detour`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Verb<'a> {
    /// Runs calls one by one, up to the first that cannot run: [`Response::Ran`].
    Run(Cow<'a, [Call]>),
    /// Runs calls as one, if the client's `watched` keys are unchanged: [`Response::Replies`].
    Exec {
        /// The calls.
        calls: Cow<'a, [Call]>,
        /// How many keys the client watches here.
        watched: u32,
    },
    /// Takes an intent, or adds keys to one: [`Response::Locked`].
    Lock(Cow<'a, Lock>),
    /// Logs the part of a transaction that holds its intent: [`Response::Done`].
    Prepare {
        /// The part.
        part: Cow<'a, TransactionPart>,
        /// The anchor of the participant that decides.
        decider: Anchor,
    },
    /// Commits a transaction, and runs the part that holds its intent: [`Response::Replies`].
    Decide {
        /// The part.
        part: Cow<'a, TransactionPart>,
        /// The anchors of the prepared parts.
        prepared: Vec<Anchor>,
    },
    /// Ends a part: [`Response::Ended`], or [`Response::Unknown`].
    Settle {
        /// The transaction.
        id: TransactionId,
        /// The part's anchor.
        anchor: Anchor,
        /// The decision.
        commits: bool,
    },
    /// Asks for a decision: [`Response::Ended`]. After [`Response::Unknown`] this node makes none.
    Status {
        /// The transaction.
        id: TransactionId,
        /// The anchor of the participant that decides.
        anchor: Anchor,
    },
    /// Gives up an intent that is not prepared: [`Response::Done`] if it has held until now.
    Release(TransactionId),
    /// All parts are settled, so the decision is needed no longer: [`Response::Done`].
    Forget(TransactionId),
    /// Runs calls on copies of keys: [`Response::Evaluated`], or [`Response::Needs`].
    Evaluate(Cow<'a, Evaluation>),
    /// Queues the client at keys, until [`Verb::Leave`]: [`Response::Awaiting`].
    Await(Cow<'a, [(Name, Want)]>),
    /// Takes the client out of those queues: [`Response::Done`].
    Leave,
    /// The client watches nothing any more: [`Response::Done`].
    Unwatch,
    /// Changes which messages are relayed to the client: [`Response::Done`].
    Listen(Cow<'a, [Interest]>),
    /// The client is gone: [`Response::Done`].
    End,
    /// Asks how many clients would get a message of this channel: [`Response::Count`].
    Count(ByteBuf),
    /// Asks the node to settle a transaction for the sender: [`Response::Done`], before it tries.
    Relay(Box<Relay>),
    /// Runs SLOWLOG on the node's share of the cluster's log: [`Response::Replies`], its reply.
    SlowLog(Cow<'a, Call>),
    /// As [`Verb::Await`], but it does not wait for intents, and a key is not worth a try if
    /// earlier waiters will empty it. In those cases the response is [`Response::Enqueued`].
    Enqueue {
        /// The keys.
        wants: Cow<'a, [(Name, Want)]>,
        /// A try would be a [`Verb::Run`], which cannot pass earlier waiters however long a key is.
        in_order: bool,
    },
    /// Takes an intent for as many of a pipeline's calls as can run as one now:
    /// [`Response::Count`]. After any response the intent has to be used or released.
    Reserve {
        /// The intent, without keys.
        lock: Cow<'a, Lock>,
        /// The calls.
        calls: Cow<'a, [Call]>,
        /// No call follows those whose replies may have so many bytes.
        room: u32,
    },
    /// Runs calls tentatively, under an intent: [`Response::Stepped`], or [`Response::Contended`].
    Step(Box<Cow<'a, Step>>),
    /// Asks for a checksum of the library that has this function: [`Response::Count`].
    Library(ByteBuf),
}

/// A record that its coordinator has left open for too long.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Unsettled {
    /// A prepared part that lacks its decision.
    Part {
        /// The transaction.
        id: TransactionId,
        /// The part's anchor.
        anchor: Anchor,
        /// The decider's anchor.
        decider: Anchor,
    },
    /// A commit that some parts may not know of.
    Decision {
        /// The transaction.
        id: TransactionId,
        /// The decider's anchor.
        anchor: Anchor,
        /// The anchors of the prepared parts.
        prepared: Vec<Anchor>,
    },
}

/// The request of a participant that cannot reach another one.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Relay {
    /// The sender.
    pub node: NodeId,
    /// Its record.
    pub unsettled: Unsettled,
    /// The owners of the other participants' anchors. A node that sees other owners does nothing.
    pub owners: Vec<NodeId>,
}

/// The request for an intent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, Default)]
pub struct Lock {
    /// The transaction.
    pub id: TransactionId,
    /// The keys.
    pub keys: Vec<Name>,
    /// The intent covers all keys of the node.
    pub is_wide: bool,
    /// The transaction may write here.
    pub is_exclusive: bool,
    /// The keys are added to an intent that is held already. That does not wait in a queue.
    pub extends: bool,
    /// Always `None`. It keeps the positions of the following fields.
    pub unused: Option<u64>,
    /// How many keys the client watches here. They are among `keys`.
    pub watched: u32,
    /// Calls that the client must be allowed to make here.
    pub checks: Vec<Call>,
    /// Reads that run at once.
    pub looks: Vec<Call>,
    /// Keys that are held and copied.
    pub copies: Vec<Name>,
    /// Keys that match these patterns are copied too. The intent must be wide.
    pub patterns: Vec<Name>,
    /// The most bytes of the copies.
    pub copy_bytes: u64,
}

/// The work of a transaction at one participant.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TransactionPart {
    /// The transaction.
    pub id: TransactionId,
    /// Its name.
    pub anchor: Anchor,
    /// The calls, which run as one.
    pub calls: Vec<Call>,
    /// The keyspace events of its effects.
    pub events: Vec<KeyEvent>,
}

/// A keyspace event of a run on copies.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct KeyEvent {
    /// The key.
    pub name: Name,
    /// The letter of the event's class.
    pub class: u8,
    /// The event.
    pub event: String,
    /// The fields of a hash that it is about.
    pub fields: Vec<ByteBuf>,
}

/// The copy of a key.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct KeyCopy {
    /// The key.
    pub name: Name,
    /// Its value as DUMP has it; empty: there is no such key.
    pub payload: ByteBuf,
    /// When it expires, Unix ms.
    pub expiry: Option<u64>,
}

/// The request for a run on copies.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Evaluation {
    /// The calls.
    pub calls: Vec<Call>,
    /// The keys that are known.
    pub copies: Vec<KeyCopy>,
    /// All keys that match these patterns are among the copies.
    pub patterns: Vec<Name>,
    /// All keys of the cluster are held.
    pub is_wide: bool,
    /// The seed of the random numbers of scripts.
    pub seed: u64,
    /// The time of the run, Unix ms; `None`: the participant's.
    pub now: Option<u64>,
}

/// The thing in a key that a blocked client waits for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Want {
    /// An element of a list.
    List,
    /// A member of a sorted set.
    SortedSet,
    /// An entry of a stream behind this id; `None`: behind the last one.
    Entry(Option<(u64, u64)>),
    /// An entry that this group has not read.
    Group(ByteBuf),
    /// At least so many elements of a list.
    Elements(u64),
}

/// The kinds of names that a client subscribes to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Space {
    /// SUBSCRIBE.
    Channels,
    /// PSUBSCRIBE.
    Patterns,
    /// SSUBSCRIBE.
    ShardChannels,
}

impl Space {
    /// All of them.
    pub const ALL: [Space; 3] = [Space::Channels, Space::Patterns, Space::ShardChannels];
}

/// A change of the messages that a client wants from all shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Interest {
    /// Keyspace events, or the messages of a shard channel.
    Subscribe(Space, ByteBuf),
    /// Ends a subscription.
    Unsubscribe(Space, ByteBuf),
    /// Invalidations.
    Track {
        /// NOLOOP.
        noloop: bool,
        /// BCAST, with these prefixes.
        prefixes: Option<Vec<ByteBuf>>,
    },
    /// Ends the invalidations.
    Untrack,
    /// MONITOR, if this user may run it at the node.
    Monitor(ByteBuf),
    /// Ends MONITOR.
    Unmonitor,
}

/// A message of a participant.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Frame {
    /// The response to the oldest request without one.
    Response(Response),
    /// A note for the clients with these ids.
    Note(Vec<u64>, Note),
}

/// A message that no request has asked for.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Note {
    /// The client's keys may be ready now.
    Wake,
    /// A message for a subscription.
    Message {
        /// The subscription.
        of: (Space, ByteBuf),
        /// The channel.
        channel: ByteBuf,
        /// The message.
        message: ByteBuf,
    },
    /// The client is to forget these keys; `None`: all.
    Invalid(Option<Vec<ByteBuf>>),
    /// A line of MONITOR.
    Monitored(ByteBuf),
    /// The slow calls of the request whose response follows.
    Slow(Vec<Timing>),
}

/// The time of a slow call at a participant. The call may be a piece of the client's command.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Timing {
    /// Microseconds.
    pub micros: u64,
    /// The name of its command; empty: it is the time of a whole request.
    pub name: String,
    /// The digest of its words.
    pub digest: u64,
    /// The slot of its first key.
    pub slot: Option<Slot>,
}

impl Timing {
    /// The most that are kept for one request, or for one job.
    pub const MOST: usize = 4096;
}

/// The response to a request. Replies are in the client's protocol.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Response {
    /// Nothing was done.
    Detour(Detour),
    /// It was done.
    Done,
    /// The first calls have run.
    Ran {
        /// Their replies.
        replies: ByteBuf,
        /// Where each of them ends.
        ends: Vec<usize>,
        /// Why the next call has not run; `None`: it can be sent again at once.
        detour: Option<Detour>,
    },
    /// The replies of all calls, as an array.
    Replies(ByteBuf),
    /// The intent is held.
    Locked {
        /// The replies of the looks, as an array.
        looks: ByteBuf,
        /// The copies.
        copies: Vec<KeyCopy>,
        /// For a wide intent: how many slots the node owns, and one in which it may have keys.
        slots: (u32, Option<Slot>),
    },
    /// Never sent. It keeps the numbers of the following variants.
    Unused,
    /// The transaction has ended so.
    Ended(Ended),
    /// The node serves the anchor, and knows nothing of the transaction.
    Unknown,
    /// The calls have run on the copies.
    Evaluated {
        /// Their replies, as an array.
        replies: ByteBuf,
        /// Their writes, each of one key or none, and their messages.
        effects: Vec<Call>,
        /// Their keyspace events.
        events: Vec<KeyEvent>,
    },
    /// The calls have reached for more than the copies.
    Needs {
        /// These keys.
        keys: Vec<Name>,
        /// All keys that match these patterns.
        patterns: Vec<Name>,
        /// An intent on all keys.
        is_wide: bool,
    },
    /// The client is queued. For each key: whether it is worth a try now, and what is wanted.
    Awaiting(Vec<(bool, Want)>),
    /// A number.
    Count(u64),
    /// As [`Response::Awaiting`], but it does not prove that any key is empty.
    Enqueued(Vec<(bool, Want)>),
    /// The step has run.
    Stepped(Stepped),
    /// The step has not run, because its further keys are not free.
    Contended,
}

/// The end of a transaction.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Ended {
    /// It has no effect.
    Aborted,
    /// It has taken effect. The part's replies as an array, unless they were too long to keep.
    Committed(Option<ByteBuf>),
}

/// Why a request, or a call, has had no effect.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Detour {
    /// Others hold the keys. The request keeps its place if it comes again soon.
    Busy,
    /// The keys are on their way to another node. That move may wait for other intents.
    Moving,
    /// The node does not serve now, for this reason.
    Down(String),
    /// The slot is not this node's.
    Moved {
        /// The slot.
        slot: Slot,
        /// Its owner, as far as the node knows.
        to: Option<NodeId>,
    },
    /// These keys, or the anchor, are at the target of their slot.
    Ask {
        /// The keys.
        keys: Vec<Name>,
        /// The target.
        to: NodeId,
    },
    /// A script needs keys of other nodes.
    NeedsCopies,
    /// The node lacks the script with this digest.
    NoScript(ByteBuf),
    /// The intent is not held.
    Lost,
    /// A watched key has changed.
    Changed,
    /// The client gets this error.
    Refused(String),
    /// As [`Detour::Busy`], and [`Note::Wake`] follows when the request's turn has come.
    Queued,
    /// A script needs the numbers of subscribers of these channels ([`Conditions::subscribers`]).
    NeedsSubscribers(Vec<ByteBuf>),
    /// A reply has so many bytes, and was dropped or undone ([`Conditions::lacks_memory`]).
    NeedsRoom(u64),
}

impl Detour {
    /// Other clients have the working memory. Coordinators of all releases try again for a while.
    pub fn lack_of_memory() -> Detour {
        Detour::Down(format!("ERR {}", tessera_memory::Shortage::Busy))
    }
}

/// A coordinator reserves room for a read's reply of more bytes.
pub const LARGE_REPLY: usize = 256 << 10;
/// CLIENT LIST shows this as the address of a link from the node itself.
pub const OWN_ADDRESS: &str = "proxy-port:0";

/// The error of a command that would take memory on a full node.
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// The error of a transaction beyond `proxy-max-copy-bytes`.
pub const TOO_MANY_BYTES: &str = "ERR This command would copy more bytes than \
    proxy-max-copy-bytes allows. Nothing was changed";
/// The error of a transaction beyond `proxy-max-keys`.
pub const TOO_MANY_KEYS: &str = "ERR This command would hold more keys on several shards than \
    proxy-max-keys allows. Nothing was changed";
/// The error of a transaction beyond `proxy-max-hold-time`.
pub const TOO_LONG: &str = "ERR This command would hold its keys for longer than \
    proxy-max-hold-time allows. Nothing was changed";
/// The error of a command that a shutdown has kept from running. A node also ends its links with
/// it, to say that it has run no request that is still without a response.
pub const STOPPING: &str = "CLUSTERDOWN The node is shutting down. Nothing was changed";
/// The error of a command whose keys were held, or whose shard was paused, for too long.
pub const NOT_FREE: &str = "BUSY The keys were not free within proxy-timeout. Nothing was changed";
