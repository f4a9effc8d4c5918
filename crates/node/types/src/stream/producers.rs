//! Idempotent producers: IDMP and IDMPAUTO of XADD, XCFGSET and XIDMPRECORD.
//!
//! Replicas get every change of the records as a note ([`tessera_rdb::value::idempotence_note`]),
//! which servers without such records pass over.

use super::propagated::Propagated;
use super::{STREAM, WRITE_FAST, ids};
use std::borrow::Cow;
use std::ops::RangeInclusive;
use tessera_collections::{Idempotence, MAX_STREAM_COUNT, Retention, Stream, StreamBody, StreamId};
use tessera_engine::{CommandEntry, Cx, Db, Key};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, KeyUse};
use xxhash_rust::xxh3::Xxh3Default;

pub(super) const XCFGSET: CommandEntry = CommandEntry::new("xcfgset", -2, xcfgset)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        STREAM,
        "8.6.0",
        "O(N) for N IDs discarded",
        "Sets the time and size limits for deduplicating messages.",
        "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]",
    );
pub(super) const XIDMPRECORD: CommandEntry = CommandEntry::new("xidmprecord", 5, xidmprecord)
    .flags(WRITE_FAST.union(Flags::DENYOOM))
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        STREAM,
        "8.6.2",
        "O(1)",
        "Records an entry's idempotent ID; used in append-only files.",
        "key producer-id idempotent-id id",
    );

/// The producer of a message, and its id for it.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a> {
    producer: &'a [u8],
    /// `None`: IDMPAUTO, the content decides.
    message: Option<&'a [u8]>,
}

impl<'a> Sender<'a> {
    /// Takes IDMP or IDMPAUTO at `at`; gives where the next option stands. `None`: it is another.
    pub(super) fn take(
        said: &mut Option<Sender<'a>>,
        args: Args<'a>,
        at: usize,
    ) -> Result<Option<usize>, Fail> {
        let (word, message) = match args.len() - 1 - at {
            1.. if args.is(at, "idmpauto") => ("IDMPAUTO", None),
            2.. if args.is(at, "idmp") => ("IDMP", Some(args.at(at + 2))),
            _ => return Ok(None),
        };
        let producer = args.at(at + 1);
        let problem = if said.is_some() {
            "IDMP/IDMPAUTO specified multiple times".to_owned()
        } else if producer.is_empty() {
            format!("{word} requires a non-empty producer ID")
        } else if message.is_some_and(<[u8]>::is_empty) {
            format!("{word} requires a non-empty idempotent ID")
        } else {
            *said = Some(Sender { producer, message });
            return Ok(Some(at + 2 + usize::from(message.is_some())));
        };
        Err(Fail::text(format!("ERR syntax error, {problem}")))
    }

    /// The message with these fields and values.
    pub(super) fn message(self, pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Message<'a> {
        let id = self.message.map_or_else(|| content_id(pairs).to_vec().into(), Cow::from);
        Message { producer: self.producer, id }
    }
}

/// The id that IDMPAUTO gives a message, whatever the order of its fields. It is that of Redis 8.6,
/// whose snapshots hold such ids: XXH3-128 of each field, its length and its value; of these the
/// sum, mixed with the exclusive or, in halves of 64 bits.
fn content_id<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> [u8; 16] {
    let (mut low, mut high, mut xor) = (0u64, 0u64, 0u128);
    for (field, value) in pairs {
        let mut hasher = Xxh3Default::new();
        for part in [field, &(field.len() as u64).to_le_bytes(), value] {
            hasher.update(part);
        }
        let hash = hasher.digest128();
        (low, high) = (low.wrapping_add(hash as u64), high.wrapping_add((hash >> 64) as u64));
        xor ^= hash;
    }
    low ^= ((xor >> 64) as u64).rotate_left(1);
    high ^= (xor as u64).rotate_left(1);
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

/// A message of an idempotent producer.
pub(super) struct Message<'a> {
    producer: &'a [u8],
    id: Cow<'a, [u8]>,
}

impl Message<'_> {
    /// The entry that it has become before, if the stream remembers one.
    pub(super) fn entry(&self, stream: &StreamBody, cx: &Cx<'_>) -> Option<StreamId> {
        stream.idempotence.as_ref()?.find(self.producer, &self.id, cx.now.0)
    }

    /// The change of the records after it has become this entry.
    pub(super) fn added(&self, stream: &StreamBody, cx: &Cx<'_>, entry: StreamId) -> Idempotence {
        let mut change = no_change(stream, cx);
        change.record(self.producer, &self.id, entry);
        change.added = change.added.saturating_add(1).min(MAX_STREAM_COUNT);
        change
    }
}

/// The change of the records after a duplicate was refused.
pub(super) fn one_duplicate(stream: &StreamBody, cx: &Cx<'_>) -> Idempotence {
    let mut change = no_change(stream, cx);
    change.duplicates = change.duplicates.saturating_add(1).min(MAX_STREAM_COUNT);
    change
}

/// The stream's retention and counters. It takes the configured retention with its first record.
fn no_change(stream: &StreamBody, cx: &Cx<'_>) -> Idempotence {
    let data = &cx.config.data;
    let retention =
        Retention { seconds: data.stream_idmp_duration, records: data.stream_idmp_maxsize };
    let known = stream.idempotence.as_deref();
    known.map_or_else(|| Idempotence::new(retention), Idempotence::without_records)
}

/// Changes the records of a stream, and those of its replicas.
pub(super) fn merge(
    stream: &mut StreamBody,
    cx: &mut Cx<'_>,
    key: Key<'_>,
    change: &Idempotence,
    propagated: &mut Propagated,
) {
    stream.merge_idempotence(change, cx.now.0);
    propagated.noted(key, change);
    cx.changed(1);
}

/// As [`merge`], where that is all that the command does.
pub(super) fn merge_alone(
    stream: &mut StreamBody,
    cx: &mut Cx<'_>,
    key: Key<'_>,
    change: &Idempotence,
) {
    let mut propagated = Propagated::new(cx);
    merge(stream, cx, key, change, &mut propagated);
    propagated.propagate(cx);
}

/// Reads the value of an option of XCFGSET.
fn setting(
    said: &mut Option<u64>,
    arg: &[u8],
    (option, unit): (&str, &str),
    range: RangeInclusive<u64>,
) -> Done {
    if said.is_some() {
        return Err(Fail::text(format!("ERR {option} specified multiple times")));
    }
    *said = u64::try_from(integer(arg)?).ok().filter(|value| range.contains(value));
    let (least, most) = range.into_inner();
    let refusal = || Fail::text(format!("ERR {option} must be between {least} and {most} {unit}"));
    said.map(drop).ok_or_else(refusal)
}

fn xcfgset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let key = db.key(args.at(1), 0);
    let mut found = db.find_as::<Stream>(key)?.ok_or(Fail::NoSuchKey)?;
    if args.len() == 2 {
        return Err(Fail::text("ERR At least one parameter must be specified"));
    }
    let (mut seconds, mut records) = (None, None);
    for at in (2..args.len()).step_by(2) {
        let value = args.get(at + 1).ok_or(Fail::Syntax)?;
        if args.is(at, "idmp-duration") {
            setting(&mut seconds, value, ("IDMP-DURATION", "seconds"), Retention::SECONDS)?;
        } else if args.is(at, "idmp-maxsize") {
            setting(&mut records, value, ("IDMP-MAXSIZE", "entries"), Retention::RECORDS)?;
        } else {
            return Err(Fail::Syntax);
        }
    }
    let before = no_change(&found.get(), cx);
    let mut change = Idempotence::new(Retention {
        seconds: seconds.unwrap_or(before.retention().seconds),
        records: records.unwrap_or(before.retention().records),
    });
    (change.added, change.duplicates) = (before.added, before.duplicates);
    if change != before || found.get().idempotence.is_none() {
        merge_alone(&mut found.edit(), cx, key, &change);
    }
    cx.reply.ok();
    Ok(())
}

fn xidmprecord(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let entry = ids::id(args.at(4), 0)?;
    let message = Message { producer: args.at(2), id: args.at(3).into() };
    if message.producer.is_empty() {
        return Err(Fail::text("ERR producer ID must be non-empty"));
    }
    if message.id.is_empty() {
        return Err(Fail::text("ERR idempotent ID must be non-empty"));
    }
    let key = db.key(args.at(1), 0);
    let mut found = db.find_as::<Stream>(key)?.ok_or(Fail::NoSuchKey)?;
    // An append-only file of Redis also has the records of entries that were trimmed since.
    if !cx.session.is_primary && !found.get().entries.contains(entry) {
        return Err(Fail::text("ERR No such message in stream"));
    }
    let known = message.entry(&found.get(), cx);
    if !cx.session.is_primary && known.is_some_and(|known| known != entry) {
        let text = "ERR IID already exists for this producer with a different stream ID";
        return Err(Fail::text(text));
    }
    if known != Some(entry) {
        let change = message.added(&found.get(), cx, entry);
        merge_alone(&mut found.edit(), cx, key, &change);
    }
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_contents_are_those_of_redis() {
        // Read from payloads of Redis 8.8.
        let (first, second) = ((&b"aa"[..], &b"1"[..]), (&b"b"[..], &b"222"[..]));
        for (pairs, expected) in [
            (&[first][..], 0xc5804cfdde96ebb92b301d04885a4113),
            (&[first, second], 0xc304bd6bcd9369ffc91bc78a11de16a7),
            (&[second, first], 0xc304bd6bcd9369ffc91bc78a11de16a7),
            (&[first, first], 0x0a95633779be900c404afd66e2c9a33f),
        ] {
            assert_eq!(u128::from_be_bytes(content_id(pairs.iter().copied())), expected);
        }
    }
}
