//! MEMORY: what keys cost, and where the memory is.

mod stats;

use super::{ALWAYS, SERVER};
use tessera_collections::Hash;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, KeyUse, Rights};

pub(super) const MEMORY: CommandEntry = CommandEntry::new("memory", -2, container)
    .doc(SERVER, "4.0.0", "Depends on subcommand.", "Inspects memory usage.", "")
    .subcommands(&[
        CommandEntry::new("doctor", 2, stats::doctor)
            .flags(Flags::WALKS)
            .rights(Rights::Administers)
            .tips(REPORT)
            .doc(SERVER, "4.0.0", "O(1)", "Diagnoses memory problems.", ""),
        CommandEntry::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "4.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("malloc-stats", 2, malloc_stats).flags(Flags::LOADING).tips(REPORT).doc(
            SERVER,
            "4.0.0",
            "Can be slow with a large heap",
            "Returns allocator statistics.",
            "",
        ),
        CommandEntry::new("purge", 2, purge).flags(Flags::LOADING).tips(PURGE_TIPS).doc(
            SERVER,
            "4.0.0",
            "Can be slow with a large heap",
            "Releases free memory to the system.",
            "",
        ),
        CommandEntry::new("stats", 2, stats::stats)
            .flags(Flags::WALKS)
            .rights(Rights::Administers)
            .tips(REPORT)
            .doc(SERVER, "4.0.0", "O(1)", "Returns a breakdown of memory usage.", ""),
        CommandEntry::new("usage", -3, usage)
            .flags(Flags::READONLY)
            .rights(Rights::Others(KeyUse::RO_ACCESS))
            .keys(2, 2, 1)
            .uses(&[KeyUse::RO])
            .doc(
                SERVER,
                "4.0.0",
                "O(N) for N samples",
                "Estimates the bytes used by a key and its value.",
                "key [SAMPLES count]",
            ),
    ]);

const REPORT: &[&str] =
    &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];
const PURGE_TIPS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

/// Bytes of a table's bucket for each entry: a word, at the usual load of 6.5 in 8.
const PER_ENTRY: usize = 10;

/// Elements of a large collection that are looked at, unless SAMPLES says another number; 0: all.
const SAMPLES: usize = 5;

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "MEMORY",
        &[
            "DOCTOR",
            "    What is wrong with the memory, in words.",
            "MALLOC-STATS",
            "    What the allocator tells of itself.",
            "PURGE",
            "    Give free memory back to the system.",
            "STATS",
            "    Where the memory is.",
            "USAGE <key> [SAMPLES <count>]",
            "    Bytes of memory that the key and its value take. Of a large collection so many elements are",
            "    looked at (5 unless said; 0: all).",
        ],
    );
    Ok(())
}

fn malloc_stats(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.verbatim("txt", tessera_store::allocator_report().as_bytes());
    Ok(())
}

fn purge(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    tessera_store::give_back_freed();
    cx.engine.host().purge_memory();
    cx.reply.ok();
    Ok(())
}

fn usage(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let mut samples = SAMPLES;
    for at in (3..args.len()).step_by(2) {
        let count = args.get(at + 1).ok_or(Fail::Syntax)?;
        if !args.is(at, "samples") {
            return Err(Fail::Syntax);
        }
        samples = usize::try_from(integer(count)?).map_err(|_| Fail::Syntax)?;
    }
    let Some(found) = db.peek(db.key(args.at(2), 0)) else {
        cx.reply.null();
        return Ok(());
    };
    let entry = found.entry();
    // A small hash shares its field names if many others have the same. Its real size would tell
    // which names those have.
    let hash = entry.collection::<Hash>().filter(|_| !cx.pass(args).covers_all());
    let bytes = match hash.as_ref().and_then(|hash| hash.as_listpack()) {
        Some(listpack) => entry.key().len() + listpack.as_bytes().len(),
        None => entry.memory(samples),
    };
    cx.reply.integer((bytes + PER_ENTRY) as i64);
    Ok(())
}
