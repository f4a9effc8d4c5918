//! Copies of keys for other nodes: whole, or only the part that a command needs.

use crate::keys::db::{Db, store};
use crate::{Engine, Session};
use std::collections::BTreeSet;
use tessera_collections::module::Progress;
use tessera_collections::set::Probe;
use tessera_collections::table::Item;
use tessera_collections::{AnyCollection, Digits, Element};
use tessera_config::Config;
use tessera_dataset::{Payload, Thresholds, take_in};
use tessera_peer::wire::{
    Detour, Excerpt, Extent, KeyCopy, MEMORY_PER_BYTE, Name, Step, TOO_MANY_BYTES,
};
use tessera_rdb::{Checksum, Compression, DumpBody, Limits, Options, Version, VersionCheck, value};
use tessera_slot::Millis;
use tessera_store::{Entry, NewValue, Value};

/// The elements from which the size of a collection is estimated.
pub(super) const SAMPLES: usize = 16;
/// Copying a value of so much memory costs less than a round trip, in bytes.
const SMALL: u64 = 2 << 10;

type Members = BTreeSet<Vec<u8>>;

/// The copies that a step asks for. Their keys are locked.
pub(super) fn excerpts(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &Session,
    step: &Step,
) -> Result<Vec<Excerpt>, Detour> {
    let members = match &step.extent {
        Extent::Members(payload) if !payload.is_empty() => {
            match parse(engine, &engine.config(), payload)? {
                Value::Collection(pivot) => first_members(&pivot, usize::MAX),
                _ => Members::new(),
            }
        }
        _ => Members::new(),
    };
    // The coordinator counts only the samples that it uses.
    let (mut room, whole_up_to) = match step.extent {
        Extent::Sample => (u64::MAX, SMALL),
        Extent::SampleUpTo(memory) => (u64::MAX, memory.max(SMALL)),
        Extent::Members(_) => (step.copy_bytes, SMALL),
        Extent::Whole => (step.copy_bytes, u64::MAX),
    };
    let mut excerpts = Vec::new();
    for name in step.copies.iter().filter(|name| (name.db as usize) < engine.keyspace.databases()) {
        db.index = name.db as usize;
        let found = db.peek_hiding(db.place(&name.key));
        let memory = found.map_or(0, |found| found.entry().memory(SAMPLES) as u64);
        let is_whole = memory <= whole_up_to;
        let only = if is_whole { None } else { Some(&members) };
        let copy = copy(engine, db, session, name, only, &mut room)?;
        excerpts.push(Excerpt { copy, is_whole, memory });
    }
    Ok(excerpts)
}

/// Up to `count` members of a set or a sorted set.
fn first_members(collection: &AnyCollection, count: usize) -> Members {
    let text = |member: Element<'_>| member.text(&mut Digits::default()).to_vec();
    match collection {
        AnyCollection::Set(set) => set.iter().take(count).map(text).collect(),
        AnyCollection::SortedSet(set) => set.iter().take(count).map(|it| text(it.0)).collect(),
        _ => Members::new(),
    }
}

/// A subset with at least the `wanted` members that a set or a sorted set has. Other values become
/// placeholders, which commands may only overwrite or refuse.
fn reduced(entry: &Entry, wanted: &Members) -> value::Value {
    let Some(collection) = entry.any_collection() else { return value::Value::String(Vec::new()) };
    // An empty collection would have no type.
    let any = first_members(&collection, 1);
    let candidates = wanted.union(&any);
    match &*collection {
        AnyCollection::Set(set) => {
            let members = candidates.filter(|member| set.contains(&mut Probe::text_of(member)));
            value::Value::Set(value::Set::Members(members.collect()))
        }
        AnyCollection::SortedSet(set) => {
            let (members, scores): (Vec<_>, _) =
                candidates.filter_map(|member| Some((member, set.score(member)?))).unzip();
            let members = members.into_iter().collect();
            value::Value::SortedSet(value::SortedSet::Members { members, scores })
        }
        AnyCollection::Hash(_) => {
            let texts = ["", ""].into_iter().collect();
            value::Value::Hash(value::Hash::Fields { texts, expiries: Vec::new() })
        }
        _ => value::Value::List(value::List::Elements([""].into_iter().collect())),
    }
}

/// Whether the copy of a value would clearly have more than `room` bytes.
fn exceeds(entry: &Entry, room: u64) -> bool {
    let memory = entry.memory(SAMPLES) as u64;
    match entry.any_collection().as_deref() {
        Some(AnyCollection::Module(module)) if memory > room => {
            let mut bytes = 0;
            let mut progress = Progress::default();
            while bytes <= room
                && module
                    .value()
                    .save(&mut progress, &mut |it| bytes += it.text_len().max(1) as u64)
            {
            }
            bytes > room
        }
        _ => memory / MEMORY_PER_BYTE > room,
    }
}

/// The copy of a locked key, or of `only` some members. Its bytes are taken from `room`.
pub(super) fn copy(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &Session,
    name: &Name,
    only: Option<&Members>,
    room: &mut u64,
) -> Result<KeyCopy, Detour> {
    let too_large = || Detour::Refused(TOO_MANY_BYTES.to_owned());
    let key = db.place(&name.key);
    db.index = name.db as usize;
    let mut copy = KeyCopy { name: name.clone(), payload: Default::default(), expiry: None };
    if let Some(found) = db.peek_hiding(key) {
        let entry = found.entry();
        if only.is_none() && exceeds(&entry, *room) {
            return Err(too_large());
        }
        let version = if entry.is_aging() { Version::V12 } else { Version::V11 };
        let options = Options { version, compression: Compression::Off };
        copy.payload = match only {
            Some(members) => tessera_rdb::dump(reduced(&entry, members), options).into(),
            None => tessera_rdb::dump(Payload::of(&entry), options).into(),
        };
        copy.expiry = entry.expiry().map(|at| at.0);
        *room = room.checked_sub(copy.payload.len() as u64).ok_or_else(too_large)?;
    }
    if session.tracks_reads() {
        engine.push.tracking.note_client_read(db, key, session.info.id, true);
    }
    Ok(copy)
}

/// Puts a copy into a locked slot.
pub(super) fn load(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    config: &Config,
    copy: &KeyCopy,
) -> Result<(), Detour> {
    if copy.payload.is_empty() {
        return Ok(());
    }
    let _scope = tessera_memory::Scope::data();
    let value = parse(engine, config, &copy.payload)?;
    let access = db.access();
    let lookup = db.lookup_in(copy.name.db as usize, db.place(&copy.name.key));
    store(lookup, NewValue::Owned(value), copy.expiry.map(Millis), access);
    Ok(())
}

fn parse(engine: &Engine, config: &Config, payload: &[u8]) -> Result<Value, Detour> {
    let thresholds = Thresholds::of(config, engine.handlers.loaders);
    DumpBody::verify_with(payload, Checksum::Off, VersionCheck::Strict)
        .ok()
        .and_then(|body| body.parse(Limits { string: u32::MAX.into() }).ok())
        .and_then(|value| take_in(value, &thresholds).ok())
        .ok_or_else(|| Detour::Refused("ERR A key's copy cannot be read".to_owned()))
}
