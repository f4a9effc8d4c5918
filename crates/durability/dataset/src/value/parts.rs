//! Large values, written part by part as a snapshot shows them.
//!
//! Deliberately not here: which parts there are, and when they come
//! (`tessera_collections::capture`).

use super::{hash, list, put_module, stream};
use tessera_collections::capture::ValuePart;
use tessera_collections::{FieldRef, Kind, StreamHistory};
use tessera_rdb::{Encoder, ValueType, Version};
use tessera_store::LargeHead;

/// The base of field expiry times, Unix ms. It is 0 because the earliest expiry is not known until
/// the last field has been seen.
const EARLIEST: u64 = 0;

/// The type as which a large value is written.
pub(crate) fn large_value_type(head: &LargeHead, version: Version) -> ValueType {
    match head.kind {
        Kind::String => ValueType::String,
        Kind::List => ValueType::ListQuicklist,
        Kind::Set => ValueType::Set,
        Kind::Hash => hash::table_type(head.is_aging, version),
        Kind::SortedSet => ValueType::ZsetBinary,
        Kind::Stream => stream::value_type(version),
        Kind::Module => head.module.map_or(ValueType::Module, ValueType::of_module),
    }
}

/// Appends a part of a collection, in the order in which they are shown.
pub(crate) fn put_part(head: &LargeHead, part: ValuePart<'_>, encoder: &mut Encoder<'_>) {
    match part {
        ValuePart::Length(count) => {
            let value_type = large_value_type(head, encoder.version());
            hash::put_start(value_type, EARLIEST, count, encoder);
        }
        ValuePart::Consumers(count) => encoder.length(count),
        ValuePart::ListNode(node) => list::put_node(node, encoder),
        ValuePart::Member(member) => encoder.string(member),
        ValuePart::Field { name, value, expiry } => {
            let value_type = large_value_type(head, encoder.version());
            let field = FieldRef { name, value, expiry };
            hash::put_field(value_type, EARLIEST, field, encoder);
        }
        ValuePart::Scored { member, score } => {
            encoder.string(member);
            encoder.double(score);
        }
        ValuePart::Node { first, listpack } => {
            encoder.node_id(first);
            encoder.string(listpack);
        }
        ValuePart::History { history, first_id, groups } => {
            let StreamHistory { len, last_id, counters } = history;
            let (max_deleted, added) = counters.unwrap_or_default();
            encoder.length(len);
            encoder.id(last_id);
            encoder.id(first_id);
            encoder.id(max_deleted);
            encoder.length(added);
            encoder.length(groups);
        }
        ValuePart::Group { name, last_id, entries_read, pending } => {
            encoder.string(name);
            encoder.id(last_id);
            encoder.entries_read(entries_read);
            encoder.length(pending);
        }
        ValuePart::Pending { id, time, count } => {
            encoder.raw_id(id);
            encoder.time(stream::millis(time));
            encoder.length(count);
        }
        ValuePart::Consumer { name, seen, active, pending } => {
            encoder.string(name);
            encoder.time(stream::millis(seen));
            if stream::value_type(encoder.version()) == ValueType::Stream3 {
                encoder.time(active.and_then(stream::millis));
            }
            encoder.length(pending);
        }
        ValuePart::Owned(id) => encoder.raw_id(id),
        ValuePart::Idempotence(idempotence) => encoder.idempotence(idempotence),
        ValuePart::Module(module, _) => put_module(module, encoder),
    }
}
