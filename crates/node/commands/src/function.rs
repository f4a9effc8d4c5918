//! Functions: FUNCTION, and the calls of functions. How one runs: `script/`.

use tessera_config::Glob;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::script::{RestorePolicy, functions};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_rdb::{Checksum, Limits, dump_functions};
use tessera_table::{Args, Done, Fail, Flags, Group, Rights};

const SCRIPTING: Group = Group::Scripting;
/// Libraries change with the exclusive global lock, so that the replication log has the changes in
/// their order.
const CHANGE: Flags = Flags::NOSCRIPT.union(Flags::WRITE).union(Flags::EXCLUSIVE);
const LOAD: Flags = CHANGE.union(Flags::DENYOOM);
const SUCCEEDED: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

pub(super) const FUNCTION: CommandEntry = CommandEntry::new("function", -2, container)
    .doc(SCRIPTING, "7.0.0", "Depends on subcommand.", "Manages function libraries.", "")
    .subcommands(&[
        CommandEntry::new("delete", 3, delete)
            .flags(CHANGE)
            .rights(Rights::Administers)
            .tips(SUCCEEDED)
            .doc(SCRIPTING, "7.0.0", "O(1)", "Deletes a library.", "library-name"),
        CommandEntry::new("dump", 2, dump).flags(Flags::NOSCRIPT).doc(
            SCRIPTING,
            "7.0.0",
            "O(N) for N functions",
            "Serializes all libraries for FUNCTION RESTORE.",
            "",
        ),
        CommandEntry::new("flush", -2, flush)
            .flags(CHANGE)
            .rights(Rights::Administers)
            .tips(SUCCEEDED)
            .doc(
                SCRIPTING,
                "7.0.0",
                "O(N) for N functions deleted",
                "Deletes all libraries.",
                "[ASYNC|SYNC]",
            ),
        CommandEntry::new("help", 2, show_help).flags(Flags::LOADING.union(Flags::STALE)).doc(
            SCRIPTING,
            "7.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("kill", 2, kill)
            .flags(Flags::NOSCRIPT.union(Flags::ALLOW_BUSY))
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
            .doc(SCRIPTING, "7.0.0", "O(1)", "Stops a long-running function.", ""),
        CommandEntry::new("list", -2, list)
            .flags(Flags::NOSCRIPT)
            .tips(&["nondeterministic_output_order"])
            .doc(
                SCRIPTING,
                "7.0.0",
                "O(N) for N functions",
                "Describes the libraries.",
                "[LIBRARYNAME library-name-pattern] [WITHCODE]",
            ),
        CommandEntry::new("load", -3, load)
            .flags(LOAD)
            .rights(Rights::Administers)
            .tips(SUCCEEDED)
            .doc(
                SCRIPTING,
                "7.0.0",
                "O(1), excluding compilation",
                "Loads a library and returns its name.",
                "[REPLACE] function-code",
            ),
        CommandEntry::new("restore", -3, restore)
            .flags(LOAD)
            .rights(Rights::Administers)
            .tips(SUCCEEDED)
            .doc(
                SCRIPTING,
                "7.0.0",
                "O(N) for N functions",
                "Loads libraries from a FUNCTION DUMP payload.",
                "serialized-value [FLUSH|APPEND|REPLACE]",
            ),
        CommandEntry::new("stats", 2, stats)
            .flags(Flags::NOSCRIPT.union(Flags::ALLOW_BUSY))
            .tips(&[
                "nondeterministic_output",
                "request_policy:all_shards",
                "response_policy:special",
            ])
            .doc(SCRIPTING, "7.0.0", "O(1)", "Shows the running function and library counts.", ""),
    ]);

fn load(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let mut may_replace = false;
    for at in 2..args.len() - 1 {
        if !args.is(at, "replace") {
            let option = String::from_utf8_lossy(args.at(at));
            return Err(Fail::text(format!("ERR Unknown option given: {option}")));
        }
        may_replace = true;
    }
    let name = functions::load_library(cx.engine, args.at(args.len() - 1), may_replace)?;
    cx.changed(1);
    cx.reply.bulk(&name);
    Ok(())
}

fn delete(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.engine.scripting.functions.delete_library(args.at(2))?;
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}

fn flush(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 3 {
        return Err(wrong_arguments("flush"));
    }
    if args.len() == 3 && !args.is(2, "sync") && !args.is(2, "async") {
        return Err(Fail::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
    }
    cx.engine.scripting.functions.flush_libraries();
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}

fn wrong_arguments(subcommand: &str) -> Fail {
    Fail::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try FUNCTION HELP."
    ))
}

fn dump(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.bulk(&dump_functions(&cx.engine.scripting.functions.codes()));
    cx.engine.note_look(cx.session);
    Ok(())
}

fn restore(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let policy = match args.len() {
        3 => RestorePolicy::Append,
        4 if args.is(3, "append") => RestorePolicy::Append,
        4 if args.is(3, "replace") => RestorePolicy::Replace,
        4 if args.is(3, "flush") => RestorePolicy::Flush,
        4 => {
            let text = "ERR Wrong restore policy given, value should be either FLUSH, APPEND or \
                        REPLACE.";
            return Err(Fail::text(text));
        }
        _ => return Err(wrong_arguments("restore")),
    };
    let body = super::generic::verify_payload(args.at(2), Checksum::On, cx.config)?;
    let codes = body
        .parse_functions(Limits::default())
        .map_err(|error| Fail::text(format!("ERR {error}")))?;
    functions::restore_libraries(cx.engine, &codes, policy)?;
    // Replicas and the append-only file get a version that they read without being told to.
    cx.propagate_instead(|| {
        let mut command: Vec<Vec<u8>> = args.from(0).map(<[u8]>::to_vec).collect();
        command[2] = dump_functions(&codes);
        command
    });
    cx.changed(1);
    cx.reply.ok();
    Ok(())
}

fn list(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (mut with_code, mut pattern, mut at) = (false, None, 2);
    while at < args.len() {
        if !with_code && args.is(at, "withcode") {
            with_code = true;
        } else if pattern.is_none() && args.is(at, "libraryname") {
            at += 1;
            let name = args.get(at);
            let name = name.ok_or(Fail::text("ERR library name argument was not given"))?;
            pattern = Some(Glob::new(name, true));
        } else {
            let argument = String::from_utf8_lossy(args.at(at));
            return Err(Fail::text(format!("ERR Unknown argument {argument}")));
        }
        at += 1;
    }
    let libraries = cx.engine.scripting.functions.libraries();
    let fits = |name: &[u8]| pattern.as_ref().is_none_or(|pattern| pattern.matches(name));
    let shown: Vec<_> = libraries.by_name.values().filter(|library| fits(&library.name)).collect();
    cx.reply.array(shown.len());
    for library in shown {
        cx.reply.map(if with_code { 4 } else { 3 });
        cx.reply.bulk(b"library_name");
        cx.reply.bulk(&library.name);
        cx.reply.bulk(b"engine");
        cx.reply.bulk(b"LUA");
        cx.reply.bulk(b"functions");
        cx.reply.array(library.functions.len());
        for function in &library.functions {
            cx.reply.map(3);
            cx.reply.bulk(b"name");
            cx.reply.bulk(&function.name);
            cx.reply.bulk(b"description");
            match &function.description {
                Some(description) => cx.reply.bulk(description),
                None => cx.reply.null(),
            }
            cx.reply.bulk(b"flags");
            cx.reply.set(function.flags.names().count());
            function.flags.names().for_each(|name| cx.reply.simple(name));
        }
        if with_code {
            cx.reply.bulk(b"library_code");
            cx.reply.bulk(&library.code);
        }
    }
    cx.engine.note_look(cx.session);
    Ok(())
}

fn kill(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.engine.scripting.scripts.slow.kill(true)?;
    cx.reply.ok();
    Ok(())
}

fn stats(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.map(2);
    cx.reply.bulk(b"running_script");
    match cx.engine.scripting.scripts.slow.first().filter(|script| script.is_function) {
        Some(script) => {
            cx.reply.map(3);
            cx.reply.bulk(b"name");
            cx.reply.bulk(&script.name);
            cx.reply.bulk(b"command");
            cx.reply.array(script.command.len());
            script.command.iter().for_each(|arg| cx.reply.bulk(arg));
            cx.reply.bulk(b"duration_ms");
            let now = cx.engine.host().clock_us();
            cx.reply.integer((now.saturating_sub(script.begun) / 1000) as i64);
        }
        None => cx.reply.null(),
    }
    let libraries = cx.engine.scripting.functions.libraries();
    cx.reply.bulk(b"engines");
    cx.reply.map(1);
    cx.reply.bulk(b"LUA");
    cx.reply.map(2);
    cx.reply.bulk(b"libraries_count");
    cx.reply.integer(libraries.by_name.len() as i64);
    cx.reply.bulk(b"functions_count");
    cx.reply.integer(libraries.function_count() as i64);
    Ok(())
}

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let lines = [
        "DELETE <LIBRARY NAME>",
        "    Forgets a library.",
        "DUMP",
        "    Answers all libraries in a form that RESTORE takes.",
        "FLUSH [ASYNC|SYNC]",
        "    Forgets all libraries.",
        "KILL",
        "    Ends the function that has been running for longest, if it has written nothing.",
        "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
        "    Describes the libraries.",
        "LOAD [REPLACE] <FUNCTION CODE>",
        "    Keeps a library.",
        "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
        "    Keeps the libraries of a payload. Those that are there stay (APPEND), give way to others",
        "    of their names (REPLACE), or are forgotten (FLUSH).",
        "STATS",
        "    Says which function runs, and how many there are.",
    ];
    help(cx, "FUNCTION", &lines);
    Ok(())
}
