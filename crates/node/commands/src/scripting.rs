//! Scripts: EVAL and its kin, SCRIPT. How a script runs: `script/`.

use tessera_engine::handlers::container::{container, help};
use tessera_engine::script::{EvalOptions, call, declared_keys, digest_of, eval, load};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, Fail, Flags, Group, KeyPlace, KeyUse, Keys, Role, ScriptBy};

const SCRIPTING: Group = Group::Scripting;
const COST: &str = "Depends on the script";
const WRITER: Flags = Flags::NOSCRIPT
    .union(Flags::SKIP_MONITOR)
    .union(Flags::MAY_REPLICATE)
    .union(Flags::NO_MANDATORY_KEYS)
    .union(Flags::STALE);
const READER: Flags = Flags::NOSCRIPT
    .union(Flags::SKIP_MONITOR)
    .union(Flags::NO_MANDATORY_KEYS)
    .union(Flags::STALE)
    .union(Flags::READONLY);
const SCRIPT: Flags = Flags::NOSCRIPT.union(Flags::STALE);

/// A command that runs a script, whose number of keys is the second argument.
const fn runner(
    name: &'static str,
    by: ScriptBy,
    handler: tessera_engine::Handler,
    flags: Flags,
    specs: &'static [(KeyPlace, KeyUse)],
) -> CommandEntry {
    CommandEntry::new(name, -3, handler)
        .finds_keys(Keys::Search { find: |args| Ok(declared_keys(args).collect()), specs })
        .flags(flags)
        .role(Role::Script(by))
}

const WRITES: &[(KeyPlace, KeyUse)] = &[(KeyPlace::Counted(2), KeyUse::RW_ACCESS_UPDATE)];
const WRITE_USE: &[KeyUse] = &[KeyUse::RW_ACCESS_UPDATE];
const READS: &[(KeyPlace, KeyUse)] = &[(KeyPlace::Counted(2), KeyUse::RO_ACCESS)];

pub(super) const COMMANDS: &[CommandEntry] = &[
    runner(
        "eval",
        ScriptBy::Text,
        |db, cx, args| eval(db, cx, args, mode(false, false)),
        WRITER,
        WRITES,
    )
    .uses(WRITE_USE)
    .doc(
        SCRIPTING,
        "2.6.0",
        COST,
        "Runs a script.",
        "script numkeys [key [key ...]] [arg [arg ...]]",
    ),
    runner(
        "evalsha",
        ScriptBy::Digest,
        |db, cx, args| eval(db, cx, args, mode(true, false)),
        WRITER,
        WRITES,
    )
    .uses(WRITE_USE)
    .doc(
        SCRIPTING,
        "2.6.0",
        COST,
        "Runs a cached script by its digest.",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    ),
    runner(
        "eval_ro",
        ScriptBy::Text,
        |db, cx, args| eval(db, cx, args, mode(false, true)),
        READER,
        READS,
    )
    .doc(
        SCRIPTING,
        "7.0.0",
        COST,
        "Runs a read-only script.",
        "script numkeys [key [key ...]] [arg [arg ...]]",
    ),
    runner(
        "evalsha_ro",
        ScriptBy::Digest,
        |db, cx, args| eval(db, cx, args, mode(true, true)),
        READER,
        READS,
    )
    .doc(
        SCRIPTING,
        "7.0.0",
        COST,
        "Runs a cached read-only script by its digest.",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    ),
    runner("fcall", ScriptBy::Function, |db, cx, args| call(db, cx, args, false), WRITER, WRITES)
        .uses(WRITE_USE)
        .doc(
            SCRIPTING,
            "7.0.0",
            "Depends on the function",
            "Calls a function.",
            "function numkeys [key [key ...]] [arg [arg ...]]",
        ),
    runner("fcall_ro", ScriptBy::Function, |db, cx, args| call(db, cx, args, true), READER, READS)
        .doc(
            SCRIPTING,
            "7.0.0",
            "Depends on the function",
            "Calls a read-only function.",
            "function numkeys [key [key ...]] [arg [arg ...]]",
        ),
    super::function::FUNCTION,
    CommandEntry::new("script", -2, container)
        .doc(SCRIPTING, "2.6.0", "Depends on subcommand.", "Manages the script cache.", "")
        .subcommands(&[
            CommandEntry::new("debug", 3, debug).flags(Flags::NOSCRIPT).doc(
                SCRIPTING,
                "3.2.0",
                "O(1)",
                "Accepted for compatibility; there is no debugger.",
                "<YES|SYNC|NO>",
            ),
            CommandEntry::new("exists", -3, exists).flags(SCRIPT).tips(ALL_SHARDS_AND).doc(
                SCRIPTING,
                "2.6.0",
                "O(N) for N scripts",
                "Checks which scripts are cached.",
                "sha1 [sha1 ...]",
            ),
            CommandEntry::new("flush", -2, flush).flags(SCRIPT).tips(ALL_NODES).doc(
                SCRIPTING,
                "2.6.0",
                "O(N) for N cached scripts",
                "Empties the script cache.",
                "[ASYNC|SYNC]",
            ),
            CommandEntry::new("help", 2, show_help).flags(Flags::LOADING.union(Flags::STALE)).doc(
                SCRIPTING,
                "5.0.0",
                "O(1)",
                "Shows the subcommands.",
                "",
            ),
            CommandEntry::new("kill", 2, kill)
                .flags(Flags::NOSCRIPT.union(Flags::ALLOW_BUSY))
                .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
                .doc(SCRIPTING, "2.6.0", "O(1)", "Stops a long-running script.", ""),
            CommandEntry::new("load", 3, load_script).flags(SCRIPT).tips(ALL_NODES).doc(
                SCRIPTING,
                "2.6.0",
                "O(N) for N bytes",
                "Caches a script and returns its digest.",
                "script",
            ),
            CommandEntry::new("show", 3, show).flags(SCRIPT).doc(
                SCRIPTING,
                "8.0.0",
                "O(1)",
                "Returns a script's source.",
                "sha1",
            ),
        ]),
];

const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const ALL_SHARDS_AND: &[&str] = &["request_policy:all_shards", "response_policy:agg_logical_and"];

const fn mode(by_digest: bool, read_only: bool) -> EvalOptions {
    EvalOptions { by_digest, read_only }
}

fn debug(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if !["yes", "sync", "no"].iter().any(|word| args.is(2, word)) {
        return Err(Fail::text("ERR Use SCRIPT DEBUG YES/SYNC/NO"));
    }
    if !args.is(2, "no") {
        return Err(Fail::text("ERR there is no debugger for scripts here"));
    }
    cx.reply.ok();
    Ok(())
}

fn exists(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.reply.array(args.len() - 2);
    for name in args.from(2) {
        let script = digest_of(name).and_then(|digest| cx.engine.scripting.scripts.get(&digest));
        cx.reply.integer(script.is_some().into());
    }
    Ok(())
}

fn flush(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 3 || args.len() == 3 && !args.is(2, "sync") && !args.is(2, "async") {
        return Err(Fail::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    cx.engine.scripting.scripts.flush();
    cx.engine.stats.forget_lua_memory();
    cx.reply.ok();
    Ok(())
}

fn kill(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.engine.scripting.scripts.slow.kill(false)?;
    cx.reply.ok();
    Ok(())
}

fn load_script(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let digest = load(cx, args.at(2))?;
    cx.reply.bulk(&digest);
    Ok(())
}

fn show(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let script = digest_of(args.at(2)).and_then(|digest| cx.engine.scripting.scripts.get(&digest));
    let script = script.ok_or(Fail::text("NOSCRIPT No matching script. Please use EVAL."))?;
    cx.reply.bulk(&script.body);
    Ok(())
}

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let lines = [
        "DEBUG (YES|SYNC|NO)",
        "    Accepts NO: there is no debugger.",
        "EXISTS <sha1> [<sha1> ...]",
        "    Says of each script whether it is known.",
        "FLUSH [ASYNC|SYNC]",
        "    Forgets all scripts.",
        "KILL",
        "    Ends the script that has been running for longest, if it has written nothing.",
        "LOAD <script>",
        "    Keeps a script without running it.",
        "SHOW <sha1>",
        "    Shows the text of a script.",
    ];
    help(cx, "SCRIPT", &lines);
    Ok(())
}
