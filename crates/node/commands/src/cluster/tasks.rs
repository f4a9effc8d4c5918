//! CLUSTER MIGRATION: whole slots, as Redis 8.4 moves them. The node that is to get them is told.

use super::check_enabled;
use tessera_engine::migration::atomic::task;
use tessera_engine::{Cx, Db, Operation};
use tessera_slot::{SlotRange, SlotSet};
use tessera_table::values::slot;
use tessera_table::{Args, Done, Fail};

fn arity() -> Fail {
    Fail::Arity("cluster|migration".into())
}

fn unknown() -> Fail {
    Fail::text("ERR unknown argument")
}

pub(super) fn migration(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    if args.is(2, "import") {
        let slots = slots(args)?;
        let id = task::import_slots(cx.engine, slots, cx.now)?;
        cx.reply.bulk(&id.to_hex());
    } else if args.is(2, "status") {
        status(cx, wanted(args)?);
    } else if args.is(2, "cancel") {
        let count = task::cancel_migrations(cx.engine, wanted(args)?, cx.now);
        cx.reply.integer(count as i64);
    } else {
        return Err(unknown());
    }
    Ok(())
}

/// `IMPORT start end [start end ...]`.
fn slots(args: Args<'_>) -> Result<SlotSet, Fail> {
    if args.len() < 5 || args.len().is_multiple_of(2) {
        return Err(arity());
    }
    let mut slots = SlotSet::EMPTY;
    for at in (3..args.len()).step_by(2) {
        let (start, end) = (slot(args.at(at))?, slot(args.at(at + 1))?);
        if start > end {
            return Err(Fail::text(format!(
                "ERR start slot number {start} is greater than end slot number {end}"
            )));
        }
        let range = SlotRange { start, end };
        if let Some(slot) = range.slots().find(|&slot| !slots.insert(slot)) {
            return Err(Fail::text(format!("ERR Slot {slot} specified multiple times")));
        }
    }
    Ok(slots)
}

/// `ID id` or `ALL`, which is `None`.
fn wanted(args: Args<'_>) -> Result<Option<&[u8]>, Fail> {
    match args.len() {
        4 if args.is(3, "all") => Ok(None),
        5 if args.is(3, "id") => Ok(Some(args.at(4))),
        4 | 5 if !args.is(3, "all") && !args.is(3, "id") => Err(unknown()),
        _ => Err(arity()),
    }
}

/// Times are in Unix milliseconds.
fn status(cx: &mut Cx<'_>, id: Option<&[u8]>) {
    let mut all = task::migrations_shown(cx.engine);
    if let Some(id) = id {
        // The newest of them: a source may have begun several times.
        all.retain(|shown| shown.id.to_hex() == id);
        all.truncate(1);
    }
    cx.reply.array(all.len());
    for shown in all {
        let operation = match shown.operation {
            Operation::Import => "import",
            Operation::Export => "migrate",
        };
        let (source, target) = shown.nodes;
        let texts = [
            ("id", shown.id.to_string()),
            ("slots", shown.slots),
            ("source", source.to_string()),
            ("dest", target.to_string()),
            ("operation", operation.to_owned()),
            ("state", shown.state.to_owned()),
            ("last_error", shown.error),
        ];
        let numbers = [
            ("retries", shown.retries),
            ("create_time", shown.created.0),
            ("start_time", shown.started.0),
            ("end_time", shown.ended.0),
            ("write_pause_ms", shown.paused),
            ("progress", shown.progress),
            ("keys_done", shown.keys.0),
            ("keys_left", shown.keys.1.saturating_sub(shown.keys.0)),
            ("bytes_done", shown.bytes.0),
            ("bytes_left", shown.bytes.1),
        ];
        cx.reply.map(texts.len() + numbers.len());
        for (name, text) in texts {
            cx.reply.bulk(name.as_bytes());
            cx.reply.bulk(text.as_bytes());
        }
        for (name, number) in numbers {
            cx.reply.bulk(name.as_bytes());
            cx.reply.integer(number as i64);
        }
    }
}
