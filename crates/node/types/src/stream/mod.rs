//! Streams.

mod acknowledge;
mod add;
mod budget;
mod claim;
mod delete;
mod deliver;
mod full;
mod group;
mod ids;
mod info;
mod pending;
mod producers;
mod propagated;
mod range;
mod read;
mod references;
mod release;
mod trim;

pub use budget::ReadBudget;
pub use read::READ_OPTIONS_WITH_VALUE;

use tessera_collections::{
    Consumer, Element, Group, IdText, Pending, RELEASED, StreamEntry, StreamId,
};
use tessera_engine::{CommandEntry, Cx, EventClass, Key};
use tessera_resp::Reply;
use tessera_table::{Fail, Flags, Group as Family};

const STREAM: Family = Family::Stream;
const READ: Flags = Flags::READONLY;
const READ_FAST: Flags = READ.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE;
const WRITE_FAST: Flags = WRITE.union(Flags::FAST);
/// The tips of commands whose reply is another each time.
const VARIES: &[&str] = &["nondeterministic_output"];

pub(crate) const COMMANDS: &[CommandEntry] = &[
    add::XADD,
    range::XLEN,
    range::XRANGE,
    range::XREVRANGE,
    read::XREAD,
    deliver::XREADGROUP,
    delete::XDEL,
    delete::XTRIM,
    delete::XSETID,
    references::XDELEX,
    references::XACKDEL,
    producers::XCFGSET,
    producers::XIDMPRECORD,
    group::XGROUP,
    acknowledge::XACK,
    release::XNACK,
    pending::XPENDING,
    claim::XCLAIM,
    claim::XAUTOCLAIM,
    info::XINFO,
];

/// Replies with an id.
#[inline]
fn reply_id(reply: &mut Reply, id: StreamId) {
    reply.bulk(id.text(&mut IdText::default()));
}

/// Replies with a field or a value.
#[inline]
fn reply_element(reply: &mut Reply, element: Element<'_>) {
    match element {
        Element::Bytes(bytes) => reply.bulk(bytes),
        Element::Integer(number) => reply.bulk_integer(number),
    }
}

/// Replies with an entry: its id, and its fields and values.
fn reply_entry(reply: &mut Reply, entry: &StreamEntry<'_>) {
    reply.array(2);
    reply_entry_parts(reply, entry);
}

/// The two elements that the reply about an entry begins with.
fn reply_entry_parts(reply: &mut Reply, entry: &StreamEntry<'_>) {
    reply_id(reply, entry.id);
    reply.array(entry.len() * 2);
    for (field, value) in entry.pairs() {
        reply_element(reply, field);
        reply_element(reply, value);
    }
}

/// Replies with entries as an array, at most `count`, until the budget is spent.
fn reply_entries<'a>(
    reply: &mut Reply,
    entries: impl Iterator<Item = StreamEntry<'a>>,
    count: usize,
    budget: &mut ReadBudget,
) {
    let start = reply.buf.len();
    let mut len = 0;
    for entry in entries.take(count) {
        budget.spend_on(reply, |reply| reply_entry(reply, &entry));
        len += 1;
        if budget.is_spent() {
            break;
        }
    }
    reply.put_before(start, |reply| reply.array(len));
}

/// The consumers that clients see.
fn shown_consumers(group: &Group) -> impl Iterator<Item = &Consumer> {
    group.iter().filter(|consumer| consumer.name() != RELEASED)
}

/// How many consumers clients see.
fn shown_consumer_count(group: &Group) -> usize {
    group.consumers() - usize::from(group.find(RELEASED).is_some())
}

/// The name of the consumer that has a pending entry. `None`: the entry is released.
fn owner(group: &Group, pending: Pending) -> Option<&[u8]> {
    Some(group.consumer(pending.consumer).name()).filter(|&name| name != RELEASED)
}

/// The time of the iteration as the times of deliveries are kept, Unix ms.
fn now(cx: &Cx<'_>) -> i64 {
    cx.now.0 as i64
}

/// A COUNT as the number of elements that are answered at most.
fn limit(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

/// Notifies of an event.
fn notify(cx: &Cx<'_>, event: &'static str, key: Key<'_>) {
    cx.notify(EventClass::Stream, event, key.bytes);
}

/// There is no such key or no such group.
fn no_group(key: &[u8], group: &[u8]) -> Fail {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    Fail::text(format!("NOGROUP No such key '{key}' or consumer group '{group}'"))
}

/// The key is there, but it has no such group.
fn no_group_of(key: &[u8], group: &[u8]) -> Fail {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    Fail::text(format!("NOGROUP No such consumer group '{group}' for key name '{key}'"))
}

/// The arguments do not fit the subcommand.
fn unfit(parent: &str, subcommand: &[u8]) -> Fail {
    let shown = String::from_utf8_lossy(&subcommand[..subcommand.len().min(128)]);
    Fail::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{shown}'. Try {parent} HELP."
    ))
}
