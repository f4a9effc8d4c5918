//! SCAN and RANDOMKEY.
//!
//! A cursor of SCAN names a slot, so any node can go on with it. The engine's `proxy_scan.rs` has
//! its layout. A shard without links is walked with its own SCAN when the walk comes to its first
//! slot. Its cursor then stands above that slot, and [`FOREIGN`] is set.

use crate::everywhere::run_at;
use crate::link::{Lane, Unreachable};
use crate::locator::Locator;
use crate::task::{Failure, Task, lost_link, owners};
use crate::transaction::Setback;
use crate::{foreign, reply};
use tessera_cluster::{ClusterState, RoutingView};
use tessera_peer::wire::{Call, Detour};
use tessera_slot::{NodeId, Slot};

const SLOT_BITS: u32 = 14;
/// The highest bit of a positive `i64`, which is how many clients store a cursor.
const FOREIGN: u64 = 1 << 62;
/// The most steps for one reply.
const STEPS: usize = 64;

/// The result of asking one node.
#[derive(Default)]
pub(crate) struct Step {
    cursor: u64,
    /// The reply's array of keys, and the number of keys that were looked at.
    keys: Vec<u8>,
    seen: usize,
    /// The cursor's slot is to be walked at this node too.
    target: Option<NodeId>,
}

impl Step {
    /// Reads the reply of a node that has links.
    pub(crate) fn parse(reply: &[u8]) -> Result<Step, Detour> {
        let [cursor, keys, seen, target] = reply::elements(reply).collect::<Vec<_>>()[..] else {
            return Err(lost_link());
        };
        Ok(Step {
            cursor: reply::number(cursor).unwrap_or(0) as u64,
            keys: keys.to_vec(),
            seen: reply::number(seen).unwrap_or(0) as usize,
            target: reply::string(target).and_then(|id| str::from_utf8(id).ok()?.parse().ok()),
        })
    }
}

/// The steps of one SCAN command.
pub(crate) struct Walk {
    cursor: u64,
    /// The node of the next step, if that is not the slot's owner.
    pub(crate) target: Option<NodeId>,
    /// The number of keys that are still to be looked at.
    wanted: usize,
    found: Vec<Vec<u8>>,
}

impl Walk {
    pub(crate) fn new(call: &Call) -> Result<Walk, Failure> {
        let args = call.args();
        let number = |arg: &[u8]| str::from_utf8(arg).ok()?.parse::<u64>().ok();
        let cursor = number(args.at(1)).ok_or_else(|| Failure::refused("ERR invalid cursor"))?;
        let count = (2..args.len()).step_by(2).rfind(|&at| args.is(at, "count"));
        let wanted = count.and_then(|at| number(args.get(at + 1)?)).unwrap_or(10) as usize;
        Ok(Walk { cursor, target: None, wanted, found: Vec::new() })
    }

    pub(crate) fn slot(&self) -> Slot {
        Slot::from_low_bits(self.cursor as u16)
    }

    pub(crate) fn next_call(&self, call: &Call) -> Call {
        with_cursor(call, self.cursor)
    }

    /// Takes the result of a step. Returns the command's reply once it is complete.
    pub(crate) fn advance(&mut self, step: Step) -> Option<Vec<u8>> {
        self.cursor = step.cursor;
        self.target = step.target;
        self.wanted = self.wanted.saturating_sub(step.seen);
        self.found.push(step.keys);
        let has_enough = self.cursor == 0 || self.wanted == 0 || self.found.len() >= STEPS;
        if self.target.is_some() || !has_enough {
            return None;
        }
        let cursor = reply::make(false, |reply| reply.bulk(self.cursor.to_string().as_bytes()));
        let keys = reply::array(self.found.iter().flat_map(|keys| reply::elements(keys)));
        Some(reply::array([&cursor[..], &keys]))
    }
}

pub(crate) async fn scan(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let mut walk = Walk::new(call)?;
    let mut locator = Locator::default();
    loop {
        match step(task, call, walk.cursor, walk.target.take(), &locator).await {
            Ok(step) => match walk.advance(step) {
                Some(reply) => return Ok(reply),
                None => locator.note_progress(),
            },
            Err(Setback::Detour(detour)) => locator.follow(task, detour).await?,
            Err(Setback::Fatal(failure)) => return Err(failure),
        }
    }
}

fn with_cursor(call: &Call, cursor: u64) -> Call {
    let (cursor, mut words) = (cursor.to_string(), call.args().to_vec());
    words[1] = cursor.as_bytes();
    Call::new(call.db, call.origin, words)
}

/// The cursor at the first slot behind `slot` that has another owner.
fn behind(view: &RoutingView, slot: Slot) -> u64 {
    let owner = |slot| view.owner(slot).map(|node| node.id);
    let next = Slot::all().skip(slot.index()).find(|&next| owner(next) != owner(slot));
    next.map_or(0, |next| next.number().into())
}

async fn step(
    task: &Task,
    call: &Call,
    cursor: u64,
    target: Option<NodeId>,
    locator: &Locator,
) -> Result<Step, Setback> {
    let (view, slot) = (task.view()?, Slot::from_low_bits(cursor as u16));
    if view.owner(slot).is_none() && view.state == ClusterState::Ok {
        return Ok(Step { cursor: behind(&view, slot), ..Step::default() });
    }
    let node = target.map_or_else(|| locator.owner(&view, slot), Ok)?;
    if task.link(node, Lane::Commands).await == Err(Unreachable::Foreign) {
        return foreign_step(task, call, &view, node, cursor).await;
    }
    let cursor = if cursor & FOREIGN == 0 { cursor } else { slot.number().into() };
    let asking = target.map(|_| slot);
    let reply = run_at(task, node, asking.as_slice(), &with_cursor(call, cursor)).await?;
    let reply = checked(reply.ok_or_else(lost_link)?)?;
    Ok(Step::parse(&reply)?)
}

fn checked(reply: Vec<u8>) -> Result<Vec<u8>, Failure> {
    reply::error_text(&reply).map_or(Ok(reply), |text| Err(Failure::Refused(text)))
}

async fn foreign_step(
    task: &Task,
    call: &Call,
    view: &RoutingView,
    node: NodeId,
    cursor: u64,
) -> Result<Step, Setback> {
    let slot = Slot::from_low_bits(cursor as u16);
    let end = if view.owner(slot).is_some_and(|it| it.id == node) {
        behind(view, slot)
    } else {
        (cursor + 1) % (1 << SLOT_BITS)
    };
    if cursor & FOREIGN == 0 && owners(view).get(&node) != Some(&slot) {
        return Ok(Step { cursor: end, ..Step::default() });
    }
    let own = if cursor & FOREIGN == 0 { 0 } else { (cursor & !FOREIGN) >> SLOT_BITS };
    let reply = checked(foreign::run(task, node, &with_cursor(call, own), false).await?)?;
    let [next, keys] = reply::elements(&reply).collect::<Vec<_>>()[..] else {
        return Err(lost_link().into());
    };
    let next = reply::string(next).and_then(|next| str::from_utf8(next).ok()?.parse::<u64>().ok());
    let cursor = next
        .filter(|&next| next != 0)
        .map(|next| FOREIGN | next << SLOT_BITS | u64::from(slot.number()));
    let seen = if cursor.is_some() { usize::MAX / 2 } else { reply::elements(keys).count() };
    Ok(Step { cursor: cursor.unwrap_or(end), keys: keys.to_vec(), seen, target: None })
}

/// Asks the shards in turn, from a random one on, until one has a key.
pub(crate) async fn random_key(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let mut locator = Locator::default();
    loop {
        match ask_shards(task, call).await {
            Ok(reply) => return Ok(reply),
            Err(Setback::Detour(detour)) => locator.follow(task, detour).await?,
            Err(Setback::Fatal(failure)) => return Err(failure),
        }
    }
}

async fn ask_shards(task: &Task, call: &Call) -> Result<Vec<u8>, Setback> {
    let mut nodes: Vec<NodeId> = owners(&*task.view()?).into_keys().collect();
    let start = (task.shared.engine.random() >> 32).checked_rem(nodes.len() as u64);
    nodes.rotate_left(start.ok_or(Detour::Moving)? as usize);
    for node in nodes {
        let reply = match task.link(node, Lane::Commands).await {
            Err(Unreachable::Foreign) => foreign::run(task, node, call, false).await?,
            _ => run_at(task, node, &[], call).await?.ok_or_else(lost_link)?,
        };
        if !reply::is_null(&reply) {
            return Ok(reply);
        }
    }
    Ok(reply::make(task.caller.is_resp3, |reply| reply.null()))
}
