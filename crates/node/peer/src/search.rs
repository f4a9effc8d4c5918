//! The messages between the coordinator of a search command and the nodes.
//!
//! A request is the argument of `PEER SEARCH`, and its response is one bulk string. Both are
//! encoded with postcard. The order of variants and fields is the format: add variants at the end.

use crate::wire::{ByteBuf, Call, encode};
use serde::{Deserialize, Serialize};
use tessera_resp::Protocol;
use tessera_search::{Catalog, Library};
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet};

pub use crate::wire::decode;

/// The slot whose owner decides the changes of the catalog, one at a time.
pub const CATALOG_SLOT: Slot = Slot::MIN;

/// The bytes of a message.
pub fn to_bytes(message: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(message, &mut bytes);
    bytes
}

/// A client's command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Command {
    /// Its words.
    pub call: Call,
    /// The client's user; empty: the default one.
    pub user: ByteBuf,
    /// The client speaks RESP3.
    pub is_resp3: bool,
    /// They follow the request that has the command.
    #[serde(skip)]
    pub extras: Extras,
}

impl Command {
    /// The protocol of its reply.
    pub fn protocol(&self) -> Protocol {
        if self.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 }
    }
}

/// The parts of a command that release 0.4.0 lacks. It refuses a request that has any.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Extras {
    /// The client's library, where the node that runs the request needs it.
    pub library: Library,
    /// The options of FT.CONFIG that the directives of the client's node set, with their values.
    pub defaults: Vec<(String, String)>,
    /// The client's id, if the request is for its own node. Its reservations there have one owner.
    pub client: Option<u64>,
    /// The number of the `Handover` that has the parts and gets the
    /// reply, in such a request.
    pub handover: Option<u64>,
}

/// The refusal of a request that a node cannot decode.
pub const UNREADABLE: &str = "ERR This node cannot read the search request";

impl Request {
    /// Its bytes, and then those of its command's extras, if there are any.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = to_bytes(self);
        let command = match self {
            Request::Part(part) => &part.command,
            Request::Finish { command, .. } => command,
            _ => return bytes,
        };
        if command.extras != Extras::default() {
            encode(&command.extras, &mut bytes);
        }
        bytes
    }

    /// The request that these bytes are, if any.
    pub fn decode(bytes: &[u8]) -> Option<Request> {
        let (mut request, rest) = postcard::take_from_bytes(bytes).ok()?;
        match &mut request {
            _ if rest.is_empty() => {}
            Request::Part(part) => part.command.extras = decode(rest)?,
            Request::Finish { command, .. } => command.extras = decode(rest)?,
            _ => return None,
        }
        Some(request)
    }
}

/// A coordinator's request. Each variant names its response, beside the two for failures.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for a checksum of the catalog: [`Response::Digest`].
    Digest,
    /// Offers entries, which may be none: [`Response::Holdings`].
    Merge(Catalog),
    /// The same, and then the owner of [`CATALOG_SLOT`] runs a change: [`Response::Holdings`].
    Change(Catalog, Command),
    /// Runs a query for some slots: [`Response::Part`].
    Part(Box<PartRequest>),
    /// Makes the client's reply: [`Response::Reply`].
    Finish {
        /// The command.
        command: Command,
        /// The entries that it depends on.
        catalog: Catalog,
        /// The parts of a query.
        parts: Vec<ByteBuf>,
        /// The milliseconds that it has taken so far.
        elapsed: u64,
    },
}

/// The request for a shard's part of a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartRequest {
    /// The query, or FT.DROPINDEX for the deletion of the documents.
    pub command: Command,
    /// The slots that the node seems to own.
    pub slots: Slots,
    /// The slots whose owners have answered for their own keys, and have named this node.
    pub importing: Slots,
    /// The digests of the keys in these slots that another part has answered for.
    pub excluded: Vec<u64>,
    /// The term statistics of the cluster. Without them the part has those of its slots, if the
    /// query needs any.
    pub statistics: Option<ByteBuf>,
    /// The milliseconds that the query has taken so far.
    pub elapsed: u64,
}

/// The response to a request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Response {
    /// The client gets this error.
    Refused(String),
    /// Nothing was done, for this reason. The request can be sent again.
    Unavailable(String),
    /// A checksum.
    Digest(u64),
    /// The node's catalog.
    Holdings(Holdings),
    /// A shard's part.
    Part(Box<PartResponse>),
    /// The client's reply.
    Reply(ByteBuf),
    /// The node's catalog after a change of a dictionary, and the client's reply.
    Counted(Holdings, u64),
}

/// The catalog of a node.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Holdings {
    /// Its entries.
    pub catalog: Catalog,
    /// The highest version that a recent flush of its shard has covered.
    pub flushed: Option<u64>,
}

/// A shard's part of a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartResponse {
    /// The entries that the query depends on. All parts must have the same.
    pub basis: Holdings,
    /// The slots for which the node has answered.
    pub slots: Slots,
    /// The slots among them that may have further keys elsewhere.
    pub unfinished: Vec<Unfinished>,
    /// The result.
    pub content: Content,
}

/// The result of a part.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Content {
    /// There is nothing to merge.
    Nothing,
    /// The term statistics of its slots.
    Statistics(ByteBuf),
    /// Its rows.
    Rows(ByteBuf),
    /// The query fails with the definition that this node has.
    Error(String),
}

/// A slot whose keys were leaving during a part.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Unfinished {
    /// The slot.
    pub slot: Slot,
    /// The node to which its keys move one by one; `None`: its owner must be asked again.
    pub target: Option<NodeId>,
    /// The digests of the keys that the part has answered for.
    pub answered: Vec<u64>,
}

/// A set of slots, as the first and the last of each range.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Slots(Vec<(Slot, Slot)>);

impl Slots {
    /// The ranges of a set.
    pub fn of(slots: &SlotSet) -> Slots {
        Slots(slots.ranges().map(|range| (range.start, range.end)).collect())
    }

    /// The set.
    pub fn to_set(&self) -> SlotSet {
        let mut slots = SlotSet::EMPTY;
        for &(start, end) in self.0.iter().filter(|(start, end)| start <= end) {
            slots.insert_range(SlotRange { start, end });
        }
        slots
    }
}

/// The bits of a cursor's id that are random. Those above name its node.
pub const CURSOR_BITS: u32 = 32;

/// The high bits of the ids of a node's cursors. An id fits the numbers of JavaScript.
pub fn cursor_tag(node: NodeId) -> u64 {
    let [a, b, c, ..] = node.0;
    u64::from(u32::from_be_bytes([0, a, b, c]) >> 4)
}

/// Whether FT.CURSOR may mean a cursor of this node.
pub fn may_have_cursor(node: NodeId, call: &Call) -> bool {
    let id = tessera_search::Cursors::id_of(&call.args().to_vec());
    id.is_some_and(|id| id >> CURSOR_BITS == cursor_tag(node))
}
