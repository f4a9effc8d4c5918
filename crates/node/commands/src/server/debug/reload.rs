//! DEBUG RELOAD: all data is written as RDB, dropped, and read back. That happens in memory and
//! under the global lock, so that no client sees a part of it; then the snapshot's file is written,
//! which RELOAD NOSAVE loads. For tests.

use super::check_allowed;
use std::io;
use tessera_config::Config;
use tessera_dataset::{EntryFormat, Existing, LoadOptions, Target, load};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{Cx, Db, DebugRequest};
use tessera_rdb::{Checksum, Version, Writer};
use tessera_slot::{Millis, Slot};
use tessera_store::ExclusiveGuard;
use tessera_table::{Args, Done, Fail};

pub(super) fn reload(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let (mut flush, mut merge, mut save) = (true, false, true);
    for at in 2..args.len() {
        if args.is(at, "merge") {
            merge = true;
        } else if args.is(at, "noflush") {
            flush = false;
        } else if args.is(at, "nosave") {
            save = false;
        } else {
            return Err(Fail::text(
                "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
            ));
        }
    }
    if !save {
        return cx.defer(Task::Debug(DebugRequest::Reload { flush, merge }));
    }
    let now = db.now;
    let global = db.exclusive();
    let file = write(global, cx.config, now).expect("memory takes all bytes");
    if flush {
        let flushed = global.flush(None);
        cx.engine.host().free_later(flushed);
    } else if !merge && !cx.engine.scripting.functions.codes().is_empty() {
        // Libraries stay as they are, also where keys are dropped.
        return Err(Fail::text(format!("{FAILED}: a library of functions is there already")));
    }
    let existing = if merge { Existing::Replace } else { Existing::Refuse };
    let options = LoadOptions {
        existing,
        ..LoadOptions::of(cx.config, tessera_types::modules::loaders(), now)
    };
    load(&*file, &mut Target::Alone(global), &options, &mut ())
        .map_err(|error| Fail::text(format!("{FAILED}: {error}")))?;
    cx.defer(Task::Debug(DebugRequest::Save))
}

const FAILED: &str = "ERR Error trying to load the RDB dump";

/// The whole keyspace as a file of the newest version, which holds most.
fn write(global: &mut ExclusiveGuard<'_>, config: &Config, now: Millis) -> io::Result<Vec<u8>> {
    let format = EntryFormat::of(config, global.keyspace(), Version::V80, now);
    let mut writer = Writer::new(Vec::new(), Version::V80, Checksum::On)?;
    for db in 0..global.keyspace().databases() {
        let mut entries = Vec::new();
        for slot in Slot::all() {
            global.lock(slot).for_each(db, |entry| format.encode(&mut entries, entry));
        }
        if !entries.is_empty() {
            writer.select_db(db as u32)?;
            writer.entries(&entries)?;
        }
    }
    writer.finish()
}
