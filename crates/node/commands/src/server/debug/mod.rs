//! DEBUG: what tests of servers need. Only where `enable-debug-command` allows it.

mod digest;
mod lists;
mod protocol;
mod reload;
mod values;

use super::{ALWAYS, SERVER};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_engine::exec::admission::check_debug_allowed;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, DebugRequest, Mode};
use tessera_slot::NodeId;
use tessera_table::{Args, Done, Fail, Flags, KeyUse, Role};

const FLAGS: Flags = ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT);

pub(super) const DEBUG: CommandEntry = CommandEntry::new("debug", -2, container)
    .flags(FLAGS)
    .doc(SERVER, "1.0.0", "Depends on subcommand.", "Provides hooks for testing.", "")
    .subcommands(&[
        CommandEntry::new("aof-flush-sleep", 3, aof_flush_sleep).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Delays each write to the append-only file.",
            "microseconds",
        ),
        CommandEntry::new("change-repl-id", 2, change_repl_id).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Generates a new replication ID.",
            "",
        ),
        CommandEntry::new("close-cluster-link-on-packet-drop", 3, close_on_drop).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Sets whether dropping a bus packet closes its link.",
            "<0|1>",
        ),
        CommandEntry::new("digest", 2, digest::digest).flags(FLAGS.union(Flags::WALKS)).doc(
            SERVER,
            "1.0.0",
            "O(N) for N keys",
            "Returns a digest of all data.",
            "",
        ),
        CommandEntry::new("dict-resizing", 3, values::dict_resizing).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Does nothing; resizing cannot be disabled.",
            "<0|1>",
        ),
        CommandEntry::new("config-rewrite-force-all", 2, rewrite_all).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Writes all directives to the configuration file.",
            "",
        ),
        CommandEntry::new("digest-value", -2, digest::digest_value)
            .flags(FLAGS)
            .keys(2, -1, 1)
            .uses(&[KeyUse::RO])
            .role(Role::Inspect)
            .doc(
                SERVER,
                "5.0.0",
                "O(N) in the values' size",
                "Returns a digest of each key's value.",
                "[key ...]",
            ),
        CommandEntry::new("clusterlink", 5, cluster_link).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Closes the bus links to a node.",
            "KILL <TO|FROM|ALL> node-id",
        ),
        CommandEntry::new("disable-cluster-random-ping", 3, disable_random_ping).flags(FLAGS).doc(
            SERVER,
            "8.1.0",
            "O(1)",
            "Stops or resumes pinging a random node each second.",
            "<0|1>",
        ),
        CommandEntry::new("drop-cluster-packet-filter", 3, drop_packets).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Drops incoming bus packets of this type.",
            "type",
        ),
        CommandEntry::new("error", 3, error).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Replies with this error.",
            "message",
        ),
        CommandEntry::new("help", 2, show_help).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("htstats", -3, values::htstats).flags(FLAGS).doc(
            SERVER,
            "3.2.0",
            "O(1)",
            "Describes the tables of a database.",
            "db [FULL]",
        ),
        CommandEntry::new("htstats-key", -3, values::htstats_key)
            .flags(FLAGS)
            .keys(2, 2, 1)
            .uses(&[KeyUse::RO])
            .role(Role::Inspect)
            .doc(
                SERVER,
                "5.0.0",
                "O(N) in the value's size",
                "Describes the table of a large value.",
                "key [FULL]",
            ),
        CommandEntry::new("hold", 4, hold).flags(FLAGS.union(Flags::YIELDS)).keys(2, 2, 1).doc(
            SERVER,
            "7.2.4",
            "O(1)",
            "Locks a key's slot temporarily, like a slow script.",
            "key seconds",
        ),
        CommandEntry::new("jmap", 2, jmap).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Does nothing.",
            "",
        ),
        CommandEntry::new("listpack", 3, values::listpack)
            .flags(FLAGS)
            .keys(2, 2, 1)
            .uses(&[KeyUse::RO])
            .role(Role::Inspect)
            .doc(SERVER, "7.0.0", "O(1)", "Checks whether a value is a listpack.", "key"),
        CommandEntry::new("loadaof", 2, load_aof).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(N) for N keys",
            "Reloads all data from the append-only file.",
            "",
        ),
        CommandEntry::new("log", 3, log).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Writes a line to the log.",
            "message",
        ),
        CommandEntry::new("object", -3, values::object)
            .flags(FLAGS)
            .keys(2, 2, 1)
            .uses(&[KeyUse::RO])
            .role(Role::Inspect)
            .doc(SERVER, "1.0.0", "O(1)", "Describes how a value is stored.", "key [FAST]"),
        CommandEntry::new("slotmigration", 4, slot_migration).flags(FLAGS).doc(
            SERVER,
            "9.0.0",
            "O(1)",
            "Stalls slot migrations before their final steps.",
            "<PREVENT-PAUSE|PREVENT-FAILOVER> <0|1>",
        ),
        CommandEntry::new("pause-cron", 3, pause_cron).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Sets whether a requested shutdown is delayed.",
            "<0|1>",
        ),
        CommandEntry::new("populate", -3, digest::populate).flags(FLAGS.union(Flags::WALKS)).doc(
            SERVER,
            "1.0.0",
            "O(N) for N keys",
            "Creates the given number of keys.",
            "count [prefix [size]]",
        ),
        CommandEntry::new("protocol", 3, protocol::protocol).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Replies with a value of this type.",
            "type",
        ),
        CommandEntry::new("panic", 2, panic).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Crashes the server with a panic.",
            "",
        ),
        CommandEntry::new("segfault", 2, segfault).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Crashes the server as an invalid memory access would.",
            "",
        ),
        CommandEntry::new("set-disable-deny-scripts", 3, allow_all_in_scripts).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Sets whether scripts may call any command.",
            "<0|1>",
        ),
        CommandEntry::new("quicklist-packed-threshold", 3, lists::packed_threshold)
            .flags(FLAGS)
            .doc(
                SERVER,
                "7.0.0",
                "O(1)",
                "Sets the size at which a list element gets its own node.",
                "size",
            ),
        CommandEntry::new("quicklist", -3, values::quicklist)
            .flags(FLAGS)
            .keys(2, 2, 1)
            .uses(&[KeyUse::RO])
            .role(Role::Inspect)
            .doc(
                SERVER,
                "7.0.0",
                "O(N) for N nodes",
                "Describes the nodes of a list.",
                "key [0|1]",
            ),
        CommandEntry::new("reload", -2, reload::reload).flags(FLAGS.union(Flags::EXCLUSIVE)).doc(
            SERVER,
            "1.0.0",
            "O(N) for N keys",
            "Writes all data as RDB and reads it back.",
            "[MERGE] [NOFLUSH] [NOSAVE]",
        ),
        CommandEntry::new("replicate", -3, replicate).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Replicates a command without running it locally.",
            "command [argument ...]",
        ),
        CommandEntry::new("replybuffer", 4, reply_buffer).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Does nothing; no timer resizes reply buffers.",
            "RESIZING <0|1>",
        ),
        CommandEntry::new("set-active-expire", 3, set_active_expire).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Turns active expiry on or off.",
            "<0|1>",
        ),
        CommandEntry::new("set-skip-checksum-validation", 3, values::skip_checksums)
            .flags(FLAGS)
            .doc(SERVER, "6.2.0", "O(1)", "Sets whether RESTORE ignores checksums.", "<0|1>"),
        CommandEntry::new("sleep", 3, sleep).flags(FLAGS).doc(
            SERVER,
            "1.0.0",
            "O(1)",
            "Puts this thread to sleep.",
            "seconds",
        ),
        CommandEntry::new("stringmatch-len", 4, values::stringmatch_len).flags(FLAGS).doc(
            SERVER,
            "6.0.0",
            "O(N) for N bytes",
            "Matches a pattern against a string of the given length.",
            "length pattern",
        ),
    ]);

fn check_allowed(cx: &Cx<'_>) -> Done {
    check_debug_allowed(cx.config, cx.session)
}

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    help(
        cx,
        "DEBUG",
        &[
            "CHANGE-REPL-ID",
            "    Goes on under a new replication id.",
            "CLOSE-CLUSTER-LINK-ON-PACKET-DROP (0|1)",
            "    Whether a dropped packet of the cluster bus ends its link.",
            "DICT-RESIZING (0|1)",
            "    Does nothing: tables have no other way to grow.",
            "DIGEST",
            "    A digest of all data.",
            "DIGEST-VALUE <key> [<key> ...]",
            "    A digest of each key's value and expiry.",
            "DROP-CLUSTER-PACKET-FILTER <type>",
            "    Drop packets of this type that come over the cluster bus; -1: none, -2: all.",
            "ERROR <message>",
            "    Answers with this error.",
            "HTSTATS <db> [full]",
            "    The tables of a database.",
            "HTSTATS-KEY <key> [full]",
            "    The table of a large set, hash or sorted set.",
            "JMAP",
            "    Does nothing.",
            "LISTPACK <key>",
            "    Whether the value is a listpack.",
            "LOG <message>",
            "    Writes a line to the log.",
            "OBJECT <key>",
            "    How the key's value is kept.",
            "POPULATE <count> [<prefix> [<size>]]",
            "    Make so many keys.",
            "PROTOCOL <type>",
            "    Answers with a value of this type: string, integer, double, bignum, null, array, set, map,",
            "    attrib, push, verbatim, true, false.",
            "QUICKLIST-PACKED-THRESHOLD <size>",
            "    Elements of lists from this length on have a node for themselves; 0: as configured.",
            "QUICKLIST <key> [<0|1>]",
            "    The nodes of a list.",
            "RELOAD [MERGE] [NOFLUSH] [NOSAVE]",
            "    Write all data as RDB, drop it, and read it back. NOSAVE reads the file that is there;",
            "    NOFLUSH drops nothing; MERGE lets what was written win over what is there.",
            "REPLICATE <command> [<argument> ...]",
            "    Tells replicas of a command that is not carried out here: their data differs then.",
            "REPLYBUFFER RESIZING (0|1)",
            "    Does nothing: no timer resizes the buffers of replies.",
            "SEGFAULT",
            "    Ends the server as a bad memory access does.",
            "SET-ACTIVE-EXPIRE (0|1)",
            "    Whether expired keys are looked for.",
            "SET-SKIP-CHECKSUM-VALIDATION (0|1)",
            "    Whether RESTORE takes payloads with wrong checksums.",
            "SLOTMIGRATION (PREVENT-PAUSE|PREVENT-FAILOVER) (0|1)",
            "    Keeps migrations of slots from their last steps.",
            "SLEEP <seconds>",
            "    Stops the thread that reads this.",
            "STRINGMATCH-LEN <length> <pattern>",
            "    Whether the pattern matches a string of so many 'a'.",
        ],
    );
    Ok(())
}

fn error(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.reply.error(args.at(2));
    Ok(())
}

fn log(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let line = String::from_utf8_lossy(args.at(2)).into_owned();
    cx.defer(Task::Debug(DebugRequest::Log(line)))
}

fn rewrite_all(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::RewriteAll))
}

fn segfault(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::Segfault))
}

fn panic(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::Panic))
}

fn aof_flush_sleep(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let micros = u64::try_from(tessera_table::values::integer(args.at(2))?);
    let micros = micros.map_err(|_| Fail::text("ERR value is out of range, must be positive"))?;
    cx.defer(Task::Debug(DebugRequest::AofFlushSleep(micros)))
}

fn load_aof(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::LoadAof))
}

fn slot_migration(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let migrations = &cx.engine.migration.slots;
    let flag = match () {
        () if args.is(2, "prevent-pause") => &migrations.prevents_pause,
        () if args.is(2, "prevent-failover") => &migrations.prevents_failover,
        () => return Err(Fail::Syntax),
    };
    flag.store(args.at(3) != b"0", Relaxed);
    cx.reply.ok();
    Ok(())
}

fn pause_cron(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::PauseCron(args.at(2) != b"0")))
}

/// Tests switch the resizing off so that an idle client's memory stays the same. Here it always
/// does, since a buffer is given back as soon as it is sent.
fn reply_buffer(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    if !args.is(2, "resizing") {
        return Err(Fail::text("ERR only RESIZING is supported: reply buffers have no peak here"));
    }
    cx.reply.ok();
    Ok(())
}

fn change_repl_id(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::ChangeReplicationId))
}

fn cluster_link(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let Some(view) = cx.engine.host().routing() else {
        return Err(Fail::text("ERR Debug option only available for cluster mode enabled setup!"));
    };
    let (to, from) = match () {
        () if !args.is(2, "kill") => return Err(Fail::Syntax),
        () if args.is(3, "to") => (true, false),
        () if args.is(3, "from") => (false, true),
        () if args.is(3, "all") => (true, true),
        () => return Err(Fail::Syntax),
    };
    let node = NodeId::from_hex(args.at(4)).ok().and_then(|id| view.node(id));
    let node = node.ok_or(Fail::text("ERR Unknown node"))?;
    cx.engine.host().close_links(node.id, to, from);
    cx.reply.ok();
    Ok(())
}

fn drop_packets(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let kind =
        i32::try_from(tessera_table::values::integer(args.at(2))?).map_err(|_| Fail::NotInteger)?;
    cx.defer(Task::Debug(DebugRequest::DropPackets(kind)))
}

fn disable_random_ping(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::RandomPings(args.at(2) == b"0")))
}

fn close_on_drop(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.defer(Task::Debug(DebugRequest::CloseOnDrop(args.at(2) != b"0")))
}

fn replicate(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    if cx.engine.mode().intersects(Mode::REPLICA) {
        return Err(Fail::text("ERR a replica passes on what its primary says"));
    }
    let command: Vec<_> = args.from(2).collect();
    cx.engine.log.append_command(db.index as u32, &command);
    cx.reply.ok();
    Ok(())
}

fn jmap(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.reply.ok();
    Ok(())
}

fn allow_all_in_scripts(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.engine.scripting.scripts.allows_all.store(args.at(2) != b"0", Relaxed);
    cx.reply.ok();
    Ok(())
}

fn set_active_expire(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    cx.engine.debug.active_expiry.store(args.at(2) != b"0", Relaxed);
    cx.reply.ok();
    Ok(())
}

/// How long DEBUG HOLD sleeps before it lets others run.
const HOLD_PAUSE: Duration = Duration::from_micros(500);

fn hold(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let seconds: Option<f64> =
        std::str::from_utf8(args.at(3)).ok().and_then(|text| text.parse().ok());
    let time = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let time = time.ok_or(Fail::NotFloat)?.as_micros() as u64;
    let host = cx.engine.host();
    let started = host.clock_us();
    while host.clock_us().saturating_sub(started) < time {
        host.stall(HOLD_PAUSE)?;
        cx.let_others_run();
    }
    cx.reply.ok();
    Ok(())
}

fn sleep(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_allowed(cx)?;
    let seconds = std::str::from_utf8(args.at(2)).ok().and_then(|text| text.parse().ok());
    let time = Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default();
    cx.engine.host().stall(time)?;
    // The rest of the iteration (of a transaction, clients that waited) is that much later. To a
    // script the time stands still.
    if !db.is_in_script() {
        db.now = db.now.plus(time.as_millis() as u64);
    }
    cx.reply.ok();
    Ok(())
}
