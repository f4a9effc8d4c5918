//! SLOWLOG and COMMANDLOG: calls that took long, or had much to ask or to reply.

use super::{ALWAYS, SERVER};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::observe::command_log::{About, CommandLog, Entry};
use tessera_engine::{CommandEntry, Cx, Db, Handler};
use tessera_resp::Reply;
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags};

const ADMIN: Flags = ALWAYS.union(Flags::ADMIN);
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "nondeterministic_output"];
const SUM: &[&str] =
    &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"];
const ALL_SUCCEED: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

/// The number of entries shown by default.
const SHOWN: usize = 10;

const fn sub(
    (name, since): (&'static str, &'static str),
    arity: i32,
    handler: Handler,
    complexity: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, handler)
        .flags(ADMIN)
        .doc(SERVER, since, complexity, summary, syntax)
}

pub(super) const SLOWLOG: CommandEntry = CommandEntry::new("slowlog", -2, container)
    .doc(SERVER, "2.2.12", "Depends on subcommand.", "Inspects the slow log.", "")
    .subcommands(&[
        sub(
            ("get", "2.2.12"),
            -2,
            slowlog_get,
            "O(N) for N entries returned",
            "Lists the newest entries.",
            "[count]",
        )
        .tips(ALL_NODES),
        CommandEntry::new("help", 2, slowlog_help).flags(ALWAYS).doc(
            SERVER,
            "6.2.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        sub(
            ("len", "2.2.12"),
            2,
            |_, cx, _| count(cx, About::Slow),
            "O(1)",
            "Counts the entries.",
            "",
        )
        .tips(SUM),
        sub(
            ("reset", "2.2.12"),
            2,
            |_, cx, _| reset(cx, About::Slow),
            "O(N) for N entries",
            "Clears the slow log.",
            "",
        )
        .tips(ALL_SUCCEED),
    ]);

pub(super) const COMMANDLOG: CommandEntry = CommandEntry::new("commandlog", -2, container)
    .doc(
        SERVER,
        "8.1.0",
        "Depends on subcommand.",
        "Inspects the logs of slow and large commands.",
        "",
    )
    .subcommands(&[
        sub(
            ("get", "8.1.0"),
            4,
            |_, cx, args| {
                // The number is looked at first.
                let count = count_of(args.at(2))?;
                entries(cx, about(args.at(3))?, count)
            },
            "O(N) for N entries returned",
            "Lists the newest entries of a log.",
            "count <SLOW|LARGE-REQUEST|LARGE-REPLY>",
        )
        .tips(ALL_NODES),
        CommandEntry::new("help", 2, commandlog_help).flags(ALWAYS).doc(
            SERVER,
            "8.1.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        sub(
            ("len", "8.1.0"),
            3,
            |_, cx, args| count(cx, about(args.at(2))?),
            "O(1)",
            "Counts a log's entries.",
            "<SLOW|LARGE-REQUEST|LARGE-REPLY>",
        )
        .tips(SUM),
        sub(
            ("reset", "8.1.0"),
            3,
            |_, cx, args| reset(cx, about(args.at(2))?),
            "O(N) for N entries",
            "Clears a log.",
            "<SLOW|LARGE-REQUEST|LARGE-REPLY>",
        )
        .tips(ALL_SUCCEED),
    ]);

fn slowlog_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "SLOWLOG",
        &[
            "GET [<count>]",
            "    The newest entries (10 by default, -1: all). Each has its id, the Unix time, the",
            "    microseconds that the command took, its arguments, the client's address and name.",
            "LEN",
            "    How many entries there are.",
            "RESET",
            "    Forget all entries.",
        ],
    );
    Ok(())
}

fn commandlog_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "COMMANDLOG",
        &[
            "GET <count> <type>",
            "    The newest entries of a log (-1: all). Each has its id, the Unix time, microseconds",
            "    (slow) or bytes (the others), the arguments, the client's address and name.",
            "    Types: slow, large-request, large-reply.",
            "LEN <type>",
            "    How many entries a log has.",
            "RESET <type>",
            "    Forget all entries of a log.",
        ],
    );
    Ok(())
}

/// The log of this name.
fn about(word: &[u8]) -> Result<About, Fail> {
    let is_it = |about: &About| word.eq_ignore_ascii_case(about.word().as_bytes());
    About::ALL.into_iter().find(is_it).ok_or(Fail::text(
        "ERR type should be one of the following: slow, large-request, large-reply",
    ))
}

/// How many entries are wanted; -1 stands for all.
fn count_of(arg: &[u8]) -> Result<usize, Fail> {
    match integer(arg) {
        Ok(-1) => Ok(usize::MAX),
        Ok(count @ 0..) => Ok(count as usize),
        _ => Err(Fail::text("ERR count should be greater than or equal to -1")),
    }
}

fn slowlog_get(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 3 {
        let name = String::from_utf8_lossy(args.at(1));
        return Err(Fail::text(format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try SLOWLOG HELP."
        )));
    }
    entries(cx, About::Slow, args.get(2).map_or(Ok(SHOWN), count_of)?)
}

/// The log that the client sees. Only SLOWLOG comes over a link.
fn log<'c>(cx: &'c Cx<'_>, about: About) -> &'c CommandLog {
    let observed = &cx.engine.observed;
    if cx.session.remote.is_some() { &observed.cluster_log } else { observed.log(about) }
}

fn entries(cx: &mut Cx<'_>, about: About, count: usize) -> Done {
    let entries = log(cx, about).newest(count);
    cx.reply.array(entries.len());
    entries.iter().for_each(|entry| write(cx.reply, entry));
    Ok(())
}

fn write(reply: &mut Reply, entry: &Entry) {
    reply.array(6);
    [entry.id, entry.time, entry.value].into_iter().for_each(|value| reply.integer(value as i64));
    reply.array(entry.args.len());
    entry.args.iter().for_each(|arg| reply.bulk(arg));
    reply.bulk(entry.addr.as_bytes());
    reply.bulk(&entry.name);
}

fn count(cx: &mut Cx<'_>, about: About) -> Done {
    let len = log(cx, about).count();
    cx.reply.integer(len as i64);
    Ok(())
}

fn reset(cx: &mut Cx<'_>, about: About) -> Done {
    cx.engine.observed.log(about).clear();
    if about == About::Slow {
        cx.engine.observed.cluster_log.clear();
    }
    cx.reply.ok();
    Ok(())
}
