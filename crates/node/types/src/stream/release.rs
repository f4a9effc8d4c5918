//! XNACK: a consumer gives entries back, so that others can claim them at once.

use super::propagated::Propagated;
use super::{STREAM, WRITE_FAST, ids, no_group};
use tessera_collections::{MAX_STREAM_COUNT, Stream, StreamId};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const XNACK: CommandEntry = CommandEntry::new("xnack", -7, xnack)
    .flags(WRITE_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        STREAM,
        "8.8.0",
        "O(log N) per ID, with N pending entries",
        "Releases pending entries so that any consumer can claim them immediately.",
        "key group <SILENT|FAIL|FATAL> IDS <numids id...> [RETRYCOUNT count] [FORCE]",
    );

/// The change of the number of an entry's deliveries.
#[derive(Clone, Copy)]
enum Deliveries {
    /// SILENT: the last one does not count.
    OneLess,
    /// FAIL.
    Same,
    /// FATAL, RETRYCOUNT.
    Set(u64),
}

struct Options {
    deliveries: Deliveries,
    ids: Vec<StreamId>,
    /// Entries that are not pending become so.
    force: bool,
}

impl Options {
    fn parse(args: Args<'_>) -> Result<Options, Fail> {
        let mut deliveries = match () {
            () if args.is(3, "silent") => Deliveries::OneLess,
            () if args.is(3, "fail") => Deliveries::Same,
            () if args.is(3, "fatal") => Deliveries::Set(MAX_STREAM_COUNT),
            () => return Err(Fail::text("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let (mut places, mut force, mut at) = (None, false, 4);
        while at < args.len() {
            let value = args.get(at + 1);
            if args.is(at, "force") {
                force = true;
                at += 1;
            } else if let Some(value) = value.filter(|_| args.is(at, "ids")) {
                let count =
                    integer(value).ok().filter(|count| (1..=i32::MAX.into()).contains(count));
                let count = count.ok_or(Fail::text("ERR numids must be a positive integer"))?;
                at += 2;
                if count as u64 > (args.len() - at) as u64 {
                    return Err(Fail::text("ERR number of IDs doesn't match numids"));
                }
                places = Some(at..at + count as usize);
                at += count as usize;
            } else if let Some(value) = value.filter(|_| args.is(at, "retrycount")) {
                let count = u64::try_from(integer(value)?);
                let text = "ERR Invalid RETRYCOUNT value, must be >= 0";
                deliveries = Deliveries::Set(count.map_err(|_| Fail::text(text))?);
                at += 2;
            } else {
                let option = String::from_utf8_lossy(args.at(at));
                return Err(Fail::text(format!("ERR Unrecognized XNACK option '{option}'")));
            }
        }
        let places = places.ok_or(Fail::text("ERR syntax error, expected IDS keyword"))?;
        Ok(Options { deliveries, ids: ids::within(args, places)?, force })
    }
}

fn xnack(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, name) = (db.key(args.at(1), 0), args.at(2));
    let found = db.find_as::<Stream>(key)?.filter(|found| found.get().groups.contains_key(name));
    let mut found = found.ok_or_else(|| no_group(key.bytes, name))?;
    let options = Options::parse(args)?;
    let (mut released, mut propagated) = (0, Propagated::new(cx));
    for id in options.ids {
        let is_there = found.get().entries.contains(id);
        let before = match found.get().groups[name].pending_at(id) {
            Some(pending) => pending.count,
            None if options.force && is_there => 0,
            None => continue,
        };
        let count = match options.deliveries {
            Deliveries::OneLess => before.saturating_sub(1),
            Deliveries::Same => before,
            Deliveries::Set(count) => count,
        };
        let mut stream = found.edit();
        let group = stream.groups.get_mut(name).expect("it was seen");
        if is_there || cx.session.is_primary {
            let pending = group.release(id, count);
            propagated.claimed(key, (name, group), id, pending);
        } else {
            // Nobody can claim a deleted entry, and the XCLAIM that replicas get would drop it.
            group.acknowledge(id);
            propagated.acknowledged(key, name, id);
        }
        released += 1;
    }
    if released > 0 {
        cx.changed(released);
        cx.ready(key);
        propagated.propagate(cx);
    }
    cx.reply.integer(released as i64);
    Ok(())
}
