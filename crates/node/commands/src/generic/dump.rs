//! DUMP and RESTORE: a value as bytes that other servers read too.

use super::{GENERIC, READ, WRITE};
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::{AnyCollection, Stream};
use tessera_config::Config;
use tessera_dataset::{
    Payload, Refused, Thresholds, left_out, neutral_payload, take_in, version_check,
};
use tessera_engine::keys::payload::{compression, payload_of};
use tessera_engine::{CommandEntry, Cx, Db, EventClass, Handler};
use tessera_rdb::{Checksum, DumpBody, Encode, Encoder, Error, Limits, Version};
use tessera_slot::{Millis, SlotState};
use tessera_store::{Entry, Lookup, NewValue, Value};
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags, KeyUse};
use tessera_types::modules;

pub(super) const DUMP: CommandEntry = CommandEntry::new("dump", 2, dump)
    .flags(READ)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO_ACCESS])
    .tips(&["nondeterministic_output"])
    .doc(GENERIC, "2.6.0", "O(N) in the value's size", "Serializes a value for RESTORE.", "key");
pub(super) const RESTORE: CommandEntry =
    restore_command("restore", "2.6.0", restore).flags(WRITE.union(Flags::DENYOOM));
/// The command that MIGRATE of Redis sends to a node that is importing the slot.
pub(super) const RESTORE_ASKING: CommandEntry =
    restore_command("restore-asking", "3.0.0", restore_asking)
        .flags(WRITE.union(Flags::DENYOOM).union(Flags::ASKING));

/// The factor by which a module value may exceed its payload without a check of `maxmemory`.
const ORDINARY_COMPRESSION: usize = 2;

const fn restore_command(
    name: &'static str,
    since: &'static str,
    handler: Handler,
) -> CommandEntry {
    CommandEntry::new(name, -4, handler)
        .keys(1, 1, 1)
        .uses(&[KeyUse::OW_UPDATE])
        .categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .doc(
            GENERIC,
            since,
            "O(N) in the value's size; O(N*log(N)) for sorted sets",
            "Creates a key from a DUMP payload.",
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        )
}

/// Bytes of an entry's value in an RDB file.
pub(crate) fn serialized_length(entry: &Entry, config: &Config) -> usize {
    let mut bytes = Vec::new();
    Payload::of(entry).encode(&mut Encoder::new(&mut bytes, compression(config).into()));
    bytes.len()
}

fn dump(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let aging = cx.engine.dump_versions(cx.config).aging;
    match db.read(db.key(args.at(1), 0)) {
        Some(found) => cx.reply.bulk(&payload_of(&found.entry(), cx.config, aging)),
        None => cx.reply.null(),
    }
    Ok(())
}

#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(args: Args<'_>) -> Result<Options, Fail> {
        let mut options = Options::default();
        let mut at = 4;
        while at < args.len() {
            let value = args.get(at + 1);
            if args.is(at, "replace") {
                options.replace = true;
            } else if args.is(at, "absttl") {
                options.absolute = true;
            } else if let Some(value) = value.filter(|_| args.is(at, "idletime"))
                && options.frequency.is_none()
            {
                let idle = u64::try_from(integer(value)?);
                options.idle =
                    Some(idle.map_err(|_| Fail::text("ERR Invalid IDLETIME value, must be >= 0"))?);
                at += 1;
            } else if let Some(value) = value.filter(|_| args.is(at, "freq"))
                && options.idle.is_none()
            {
                let frequency = u8::try_from(integer(value)?);
                options.frequency =
                    Some(frequency.map_err(|_| {
                        Fail::text("ERR Invalid FREQ value, must be >= 0 and <= 255")
                    })?);
                at += 1;
            } else {
                return Err(Fail::Syntax);
            }
            at += 1;
        }
        Ok(options)
    }
}

/// Checks the version and the checksum at the end of a payload.
pub(crate) fn verify<'a>(
    payload: &'a [u8],
    checksum: Checksum,
    config: &Config,
) -> Result<DumpBody<'a>, Fail> {
    const WRONG: &str = "ERR DUMP payload version or checksum are wrong";
    DumpBody::verify_with(payload, checksum, version_check(config)).map_err(|error| match error {
        // No release is near a version of three digits, and Valkey's tests expect the bare text.
        Error::NewerVersion { version: ..100 } => Fail::text(format!("{WRONG}: {error}")),
        _ => Fail::text(WRONG),
    })
}

/// A payload's value for a key, and whether servers of any version of this decade read the payload.
fn parse(cx: &Cx<'_>, key: &[u8], payload: &[u8]) -> Result<(Value, bool), Fail> {
    let checksum =
        if cx.engine.debug.skip_checksums.load(Relaxed) { Checksum::Off } else { Checksum::On };
    let body = verify(payload, checksum, cx.config)?;
    let longest = cx.config.network.proto_max_bulk_len.0;
    let limits = Limits { string: if cx.session.follows() { u32::MAX.into() } else { longest } };
    let value = body.parse(limits).map_err(|error| match error {
        Error::UnsupportedPayload { .. } | Error::UnsupportedOpcode { .. } => {
            Fail::text(format!("ERR Bad data format: {error}"))
        }
        Error::UnknownOpcode { .. } if body.version().number() > Version::V10.number() => {
            Fail::text(format!("ERR Bad data format: {error}"))
        }
        _ => bad_format(),
    })?;
    if let tessera_rdb::Value::Bitmap(bitmap) = &value {
        modules::check_growth(cx, bitmap.string_len())?;
    }
    if let tessera_rdb::Value::Module(id, items) = &value
        && let Some(registered) = modules::types().find(|it| (it.loader.reads)(*id))
    {
        modules::check_replicas(cx, registered.name)?;
        let mut unpacked = 0;
        items.for_each(|item| unpacked += (registered.allocated_for)(&item));
        // Like other writes, it may take memory in proportion to its request.
        if unpacked > ORDINARY_COMPRESSION * payload.len() {
            modules::check_growth(cx, unpacked)?;
        }
    }
    let value = take_in(value, &Thresholds::of(cx.config, modules::loaders()));
    let mut value = value.map_err(|refused| match refused {
        Refused::Module(_) => Fail::text(format!("ERR Bad data format: {refused}")),
        _ => bad_format(),
    })?;
    if let Value::Collection(AnyCollection::Module(module)) = &mut value {
        module.store_as(key);
    }
    Ok((value, body.is_neutral()))
}

fn bad_format() -> Fail {
    Fail::text("ERR Bad data format")
}

fn restore_asking(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    // In a slot that is not being imported, the key comes from outside the cluster.
    let slot = db.key(args.at(1), 0).hash.slot();
    cx.session.migrates_keys = matches!(db.locks.guard(slot).state(), SlotState::Importing { .. });
    let done = restore(db, cx, args);
    cx.session.migrates_keys = false;
    done
}

fn restore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let options = Options::parse(args)?;
    let key = db.key(args.at(1), 0);
    let old = db.find(key).map(|found| found.kind());
    if old.is_some() && !options.replace {
        return Err(Fail::text("BUSYKEY Target key name already exists."));
    }
    let ttl = u64::try_from(integer(args.at(2))?)
        .map_err(|_| Fail::text("ERR Invalid TTL value, must be >= 0"))?;
    let (value, is_old) = parse(cx, key.bytes, args.at(3))?;
    let expiry = match (ttl, options.absolute) {
        (0, _) => None,
        (at, true) => Some(Millis(at)),
        (ttl, false) => Some(Millis(db.now.0.saturating_add(ttl))),
    };
    if expiry.is_some_and(|at| db.is_past(at)) {
        if let Some(found) = db.find(key) {
            found.delete();
            cx.notify(EventClass::Generic, "del", key.bytes);
            let verb = tessera_engine::deletion(cx.config.memory.lazyfree_lazy_server_del);
            cx.propagate_instead(|| vec![verb.to_vec(), key.bytes.to_vec()]);
            cx.changed(1);
        }
        cx.reply.ok();
        return Ok(());
    }
    let access = db.access_of(options.idle, options.frequency);
    let config = cx.config;
    if old.is_none() {
        cx.notify_new(key.bytes);
    }
    let found = match db.lookup(key) {
        Lookup::Found(mut found) => {
            found.replace(NewValue::Owned(value), expiry, access);
            found.set_access(access);
            found
        }
        Lookup::Vacant(vacant) => vacant.fill(NewValue::Owned(value), expiry, access),
    };
    // Replicas get the moment of the expiry, and what the oldest of them can read.
    cx.propagate_many(|| {
        let mut command: Vec<Vec<u8>> = args.from(0).map(<[u8]>::to_vec).collect();
        if let Some(at) = expiry {
            command[2] = at.to_string().into_bytes();
            if !options.absolute {
                command.push(b"ABSTTL".to_vec());
            }
        }
        let (entry, mut commands) = (found.entry(), vec![command]);
        // A stream's records of producers may stand behind the value of any version.
        let has_producers = found.collection::<Stream>().is_some_and(|it| it.idempotence.is_some());
        match entry.any_collection() {
            _ if is_old && !has_producers => {}
            None => commands[0][3] = payload_of(&entry, config, None),
            Some(collection) => {
                commands[0][3] = neutral_payload(&collection, compression(config).into());
                left_out(key.bytes, &collection, |words| {
                    commands.push(words.iter().map(|word| word.to_vec()).collect());
                });
            }
        }
        commands
    });
    cx.notify(EventClass::Generic, "restore", key.bytes);
    cx.notify_replaced(cx.session.db, key.bytes, old, found.kind());
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}
