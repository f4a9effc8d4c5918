//! LATENCY: how long commands take, and when the server was slow.

mod doctor;
mod graph;

use super::{ALWAYS, SERVER};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::observe::histogram::Distribution;
use tessera_engine::{CommandEntry, Cx, Db, Engine, Handler};
use tessera_table::{Args, Done, Fail, Flags, index};

const ADMIN: Flags = ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT);
const SPECIAL: &[&str] =
    &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"];
const SUM: &[&str] = &["request_policy:all_nodes", "response_policy:agg_sum"];

const fn sub(
    name: &'static str,
    arity: i32,
    handler: Handler,
    complexity: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, handler)
        .flags(ADMIN)
        .tips(SPECIAL)
        .doc(SERVER, "2.8.13", complexity, summary, syntax)
}

pub(super) const LATENCY: CommandEntry = CommandEntry::new("latency", -2, container)
    .doc(
        SERVER,
        "2.8.13",
        "Depends on subcommand.",
        "Inspects command latency and latency spikes.",
        "",
    )
    .subcommands(&[
        sub("doctor", 2, doctor::doctor, "O(1)", "Explains latency spikes in plain text.", ""),
        sub("graph", 3, graph, "O(1)", "Plots an event's recent latency spikes.", "event"),
        CommandEntry::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "2.8.13",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        sub(
            "histogram",
            -2,
            histogram,
            "O(N) for N commands",
            "Returns latency histograms by command.",
            "[COMMAND...]",
        )
        .since("7.0.0"),
        sub("history", 3, history, "O(1)", "Lists an event's recent latency spikes.", "event"),
        sub("latest", 2, latest, "O(1)", "Lists each event's latest latency spike.", ""),
        sub("reset", -2, reset, "O(1)", "Clears recorded latency spikes.", "[event...]").tips(SUM),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "LATENCY",
        &[
            "DOCTOR",
            "    Explain what was slow.",
            "GRAPH <event>",
            "    Draw the latest delays of an event.",
            "HISTOGRAM [<command> ...]",
            "    How many calls took how long, by powers of two of microseconds.",
            "HISTORY <event>",
            "    The latest delays of an event: Unix time and milliseconds.",
            "LATEST",
            "    For each event the time and length of its latest delay, and its longest.",
            "RESET [<event> ...]",
            "    Forget the delays of events, or of all.",
        ],
    );
    Ok(())
}

fn latest(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let events = cx.engine.observed.latency.all();
    cx.reply.array(events.len());
    for (event, series) in events {
        let latest = series.latest();
        cx.reply.array(6);
        cx.reply.bulk(event.as_bytes());
        for number in [latest.time, latest.took, series.longest, series.sum, series.count] {
            cx.reply.integer(number as i64);
        }
    }
    Ok(())
}

fn history(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let samples = cx.engine.observed.latency.get(args.at(2)).map(|(_, series)| series.samples);
    let samples = samples.unwrap_or_default();
    cx.reply.array(samples.len());
    for sample in samples {
        cx.reply.array(2);
        cx.reply.integer(sample.time as i64);
        cx.reply.integer(sample.took as i64);
    }
    Ok(())
}

fn graph(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let Some((event, series)) = cx.engine.observed.latency.get(args.at(2)) else {
        let event = String::from_utf8_lossy(args.at(2));
        return Err(Fail::text(format!("ERR No samples available for event '{event}'")));
    };
    cx.reply.verbatim("txt", graph::draw(event, &series, cx.now.0 / 1000).as_bytes());
    Ok(())
}

fn reset(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let is_meant =
        |event: &str| args.len() == 2 || args.from(2).any(|name| name == event.as_bytes());
    cx.reply.integer(cx.engine.observed.latency.forget(is_meant) as i64);
    Ok(())
}

fn histogram(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let shown: Vec<(String, Distribution)> = match args.len() {
        2 => times(cx.engine, |_| true),
        _ => args.from(2).flat_map(|name| times_of(cx.engine, name)).collect(),
    };
    cx.reply.map(shown.len());
    for (name, times) in shown {
        cx.reply.bulk(name.as_bytes());
        cx.reply.map(2);
        cx.reply.bulk(b"calls");
        cx.reply.integer(times.calls() as i64);
        cx.reply.bulk(b"histogram_usec");
        let powers = times.powers();
        cx.reply.map(powers.len());
        for (micros, calls) in powers {
            cx.reply.integer(micros as i64);
            cx.reply.integer(calls as i64);
        }
    }
    Ok(())
}

/// The times of a command; of one with subcommands, those of all of them.
fn times_of(engine: &Engine, name: &[u8]) -> Vec<(String, Distribution)> {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    let parent = format!("{name}|");
    times(engine, |known| known == name || known.starts_with(&parent))
}

/// The times of the commands that have run and whose names are wanted.
pub(crate) fn times(
    engine: &Engine,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<(String, Distribution)> {
    let wanted = index::counted().into_iter().filter(|(name, _)| is_wanted(name));
    wanted.filter_map(|(name, entries)| Some((name, engine.stats.times_of(entries)?))).collect()
}
