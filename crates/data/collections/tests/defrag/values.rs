//! Values of every type, built from numbered elements.

use std::sync::Arc;
use tessera_collections::set::{self, Probe};
use tessera_collections::{
    AnyCollection, Collection, End, Expiry, Group, Hash, HashLimits, Idempotence, IntSet, List,
    ListLimits, Pending, Retention, Set, SortedSet, Stream, StreamId, StreamLimits, sorted_set,
};

const HASH: HashLimits = HashLimits { entries: 4, value: 1000 };
const SET: set::Limits =
    set::Limits { intset_entries: 4, listpack_entries: 4, listpack_value: 1000 };
const SORTED_SET: sorted_set::Limits = sorted_set::Limits { entries: 4, value: 1000 };
const STREAM: StreamLimits = StreamLimits { node_bytes: 0, node_entries: 2 };

/// Constructors of an empty value of each type.
pub(crate) const TYPES: [fn() -> AnyCollection; 5] = [
    || List::new().into(),
    || Set::Ints(IntSet::new()).into(),
    || Hash::new().into(),
    || SortedSet::new().into(),
    || Stream::new().into(),
];

/// Limits under which a list has packed, plain and compressed nodes.
fn list_limits() -> ListLimits {
    ListLimits::new(3, 40).with_packed_threshold(500)
}

fn text(number: usize) -> Vec<u8> {
    let width = if number % 61 == 1 { 600 } else { 1 };
    format!("{number:width$}").into_bytes()
}

/// Adds an element. Numbers must ascend.
pub(crate) fn add(value: &mut AnyCollection, number: usize) {
    let text = text(number);
    match value {
        AnyCollection::List(list) => list.push(End::Right, [&*text].into_iter(), list_limits()),
        AnyCollection::Set(set) => _ = set.insert(&mut Probe::text_of(&text), &SET),
        AnyCollection::Hash(hash) => {
            let expiry = if number % 3 == 2 { Expiry::At(number as u64) } else { Expiry::Never };
            hash.set(&text, &text, expiry, 0, HASH);
        }
        AnyCollection::SortedSet(set) => {
            let seat = set.find(&text);
            set.put(&text, seat, (number % 50) as f64, SORTED_SET);
        }
        AnyCollection::Stream(stream) => add_to_stream(stream, number),
        AnyCollection::Module(_) => unreachable!("not among the types"),
    }
}

/// A group, consumer or producer: one of them has most elements, and many have a single one.
fn owner(number: usize, one_in: usize) -> Vec<u8> {
    text(if number.is_multiple_of(one_in) { number } else { 5 })
}

fn id(number: usize) -> StreamId {
    StreamId::new(number as u64, 1)
}

fn add_to_stream(stream: &mut Stream, number: usize) {
    let text = text(number);
    stream.entries.append(id(number), [(&*text, &*text)].into_iter(), STREAM).unwrap();
    let name = owner(number, 17);
    if !stream.groups.contains_key(&*name) {
        stream.groups.insert(name.clone().into(), Group::default());
    }
    let group = stream.groups.get_mut(&name).unwrap();
    let (consumer, _) = group.find_or_make(&owner(number, 7), 0);
    group.assign(id(number), Pending { consumer, time: number as i64 % 50, count: 1 });
    group.order_by_time();
    let records =
        stream.idempotence.get_or_insert_with(|| Idempotence::new(Retention::DEFAULT).into());
    let records = Arc::make_mut(records);
    records.record(&owner(number, 11), &text, id(number));
    records.sweep(0);
}

/// Removes an element, if it is there.
pub(crate) fn remove(value: &mut AnyCollection, number: usize) {
    let text = text(number);
    match value {
        AnyCollection::List(list) => {
            list.remove_range(number % list.len().max(1), 1, list_limits());
        }
        AnyCollection::Set(set) => _ = set.remove(&mut Probe::text_of(&text)),
        AnyCollection::Hash(hash) => _ = hash.remove(&text, 0),
        AnyCollection::SortedSet(set) => {
            let seat = set.find(&text);
            set.remove(&text, seat);
        }
        AnyCollection::Stream(stream) => {
            stream.entries.delete(&[id(number)]);
            let Some(group) = stream.groups.get_mut(&owner(number, 17)) else { return };
            group.acknowledge(id(number));
            if number.is_multiple_of(3) {
                group.delete_consumer(&text);
                stream.groups.remove(&text);
            }
        }
        AnyCollection::Module(_) => unreachable!("not among the types"),
    }
}

pub(crate) fn filled(mut value: AnyCollection, len: usize) -> AnyCollection {
    (0..len).for_each(|number| add(&mut value, number));
    value
}

/// A value from which seven of eight elements were removed.
pub(crate) fn thinned(value: AnyCollection, len: usize) -> AnyCollection {
    let mut value = filled(value, len);
    (0..len).filter(|number| number % 8 != 0).for_each(|number| remove(&mut value, number));
    value
}
