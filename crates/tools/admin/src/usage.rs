//! The bytes and the load of slots, as their primaries measure them (CLUSTER SLOT-USAGE).

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use crate::Query;
use crate::plan::shape::ShardUse;
use crate::plan::{Memory, SlotUsage};
use crate::survey::{NodeStatus, setting};

/// The pauses in milliseconds while a node measures. After them its earlier figures count.
const PAUSES: [u64; 12] = [30, 70, 100, 100, 200, 500, 1000, 2000, 3000, 5000, 8000, 10_000];
/// The doctor waits for so many of them, and only for a node that uses this part of its limit.
const DOCTORS_PAUSES: usize = 7;
const TIGHT: f64 = 0.7;

/// One of the largest keys of a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LargeKey {
    /// Its name, or the beginning of that.
    pub name: Vec<u8>,
    /// Its database.
    pub db: u64,
    /// Its memory.
    pub bytes: u64,
}

/// The figures of one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotFigures {
    /// The slot.
    pub slot: Slot,
    /// Its keys in all databases.
    pub keys: u64,
    /// Its bytes and load.
    pub usage: SlotUsage,
    /// Its largest keys, if only the heaviest slots were asked for.
    pub largest: Vec<LargeKey>,
}

/// A primary's figures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeUsage {
    /// Its memory and load.
    pub total: ShardUse,
    /// The bytes of all its slots.
    pub bytes: u64,
    /// The slots that have keys or load, or the heaviest of them.
    pub slots: Vec<SlotFigures>,
    /// The slots of other shards in which it has keys.
    pub foreign: SlotSet,
    /// Its `cluster-balance`. Only the doctor asks.
    pub balances: bool,
}

impl NodeUsage {
    /// The latest figures; `None` if the node does not have the command. With a `limit`, only so
    /// many slots with the most bytes are listed, and as many with the most load.
    pub fn ask<Q: Query>(
        session: &mut Q,
        limit: Option<usize>,
    ) -> Result<Option<NodeUsage>, Q::Error> {
        NodeUsage::ask_patiently(session, limit, &[])
    }

    /// All slots, with bytes that are measured after this call.
    pub(crate) fn measure<Q: Query>(session: &mut Q) -> Result<Option<NodeUsage>, Q::Error> {
        NodeUsage::ask_patiently(session, None, &PAUSES)
    }

    /// The heaviest slots, with the names of some keys.
    pub(crate) fn ask_for_doctor<Q: Query>(
        session: &mut Q,
        node: &NodeStatus,
    ) -> Result<Option<NodeUsage>, Q::Error> {
        let is_tight =
            node.memory_limit > 0 && node.memory as f64 >= node.memory_limit as f64 * TIGHT;
        let pauses = if is_tight { &PAUSES[..DOCTORS_PAUSES] } else { &[] };
        if !node.version.starts_with("tessera") {
            return Ok(None);
        }
        let Some(mut usage) = NodeUsage::ask_patiently(session, Some(1), pauses)? else {
            return Ok(None);
        };
        usage.balances = setting(session, "cluster-balance")?.is_some_and(|value| value == "yes");
        Ok(Some(usage))
    }

    fn ask_patiently<Q: Query>(
        session: &mut Q,
        limit: Option<usize>,
        pauses: &[u64],
    ) -> Result<Option<NodeUsage>, Q::Error> {
        let limit = limit.map(|limit| limit.to_string());
        let mut words = vec!["CLUSTER", "SLOT-USAGE"];
        words.extend(limit.iter().flat_map(|limit| ["LIMIT", limit]));
        let began = Instant::now();
        for &pause in pauses {
            let age = began.elapsed().as_millis().to_string();
            match session.ask(&[&words[..], &["MAXAGE", &age]].concat())? {
                Reply::Error(why) if why.starts_with(b"TRYAGAIN") => {
                    sleep(Duration::from_millis(pause))
                }
                reply => return Ok(read(&reply)),
            }
        }
        Ok(read(&session.ask(&words)?))
    }
}

fn number(reply: &Reply) -> Option<u64> {
    u64::try_from(reply.integer()?).ok()
}

fn slot_number(reply: &Reply) -> Option<Slot> {
    Slot::new(u16::try_from(number(reply)?).ok()?)
}

fn read(reply: &Reply) -> Option<NodeUsage> {
    let field = |name| number(reply.field(name)?);
    let memory = Memory {
        used: field("used-memory")?,
        data: field("data-memory")?,
        limit: field("maxmemory")?,
        evicts: field("evicts")? > 0,
    };
    Some(NodeUsage {
        total: ShardUse { memory, load: field("load")? },
        bytes: field("bytes")?,
        slots: reply.field("slots")?.array()?.iter().filter_map(read_slot).collect(),
        foreign: reply.field("foreign-slots")?.array()?.iter().filter_map(slot_number).collect(),
        balances: false,
    })
}

fn read_slot(reply: &Reply) -> Option<SlotFigures> {
    let [slot, keys, bytes, load, largest, ..] = reply.array()? else { return None };
    let key = |reply: &Reply| {
        let [name, db, bytes, ..] = reply.array()? else { return None };
        Some(LargeKey { name: name.bytes()?.to_vec(), db: number(db)?, bytes: number(bytes)? })
    };
    Some(SlotFigures {
        slot: slot_number(slot)?,
        keys: number(keys)?,
        usage: SlotUsage { bytes: number(bytes)?, load: number(load)? },
        largest: largest.array()?.iter().filter_map(key).collect(),
    })
}
