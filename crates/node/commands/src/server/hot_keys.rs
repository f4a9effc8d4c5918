//! HOTKEYS: the keys that take most time, or most bytes of the network.

use super::{ALWAYS, SERVER};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::observe::hot_keys::{Ranking, Sampling, Wanted};
use tessera_engine::{CommandEntry, Cx, Db, Handler};
use tessera_slot::{SLOT_COUNT, Slot, SlotRange, SlotSet};
use tessera_table::values::{integer, slot};
use tessera_table::{Args, Done, Fail, Flags};

const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);

/// How many kinds of figures there are.
const METRICS: i64 = 2;
/// How many keys are found, unless COUNT says otherwise.
const COUNT: usize = 10;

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
        .doc(SERVER, "8.6.0", complexity, summary, syntax)
}

pub(super) const HOTKEYS: CommandEntry = CommandEntry::new("hotkeys", -2, container)
    .doc(SERVER, "8.6.0", "Depends on subcommand.", "Finds the busiest keys.", "")
    .subcommands(&[
        sub(
            "get",
            2,
            get,
            "O(K) for K keys returned",
            "Returns the hot keys and totals for all calls.",
            "",
        ),
        CommandEntry::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "8.6.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        sub("reset", 2, reset, "O(1)", "Clears the hot key results.", ""),
        sub(
            "start",
            -2,
            start,
            "O(1)",
            "Starts tracking hot keys.",
            "<METRICS count [CPU] [NET]> [COUNT k] [DURATION seconds] [SAMPLE ratio] \
             [SLOTS count slot [slot ...]]",
        ),
        sub("stop", 2, stop, "O(1)", "Stops tracking hot keys.", ""),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "HOTKEYS",
        &[
            "GET",
            "    The keys that take most, and what all calls took.",
            "RESET",
            "    Forget what was found.",
            "START METRICS <count> [CPU] [NET] [COUNT <keys>] [DURATION <seconds>]",
            "      [SAMPLE <ratio>] [SLOTS <count> <slot> [<slot> ...]]",
            "    Look for the keys that take most processor time, or most bytes of the network.",
            "    SAMPLE looks at one call of so many, SLOTS at the keys of some slots only.",
            "STOP",
            "    End the search. What was found stays.",
        ],
    );
    Ok(())
}

/// An integer between two bounds.
fn within(arg: Option<&[u8]>, low: i64, high: i64, otherwise: &'static str) -> Result<i64, Fail> {
    let number = arg.and_then(|arg| integer(arg).ok());
    number.filter(|number| (low..=high).contains(number)).ok_or(Fail::text(otherwise))
}

/// Reads `METRICS count [CPU] [NET]`. Words that mean nothing here may be those of a later version.
/// Gives where the next option stands.
fn read_metrics(args: Args<'_>, wanted: &mut Wanted) -> Result<usize, Fail> {
    if args.len() < 4 || !args.is(2, "metrics") {
        return Err(Fail::text("ERR METRICS parameter is required"));
    }
    let too_many = "ERR METRICS count must be > 0 and <= 2";
    let count = within(args.get(3), 1, METRICS, too_many)? as usize;
    if args.len() < 4 + count {
        let fail = "ERR METRICS count does not match number of metric types provided";
        return Err(Fail::text(fail));
    }
    for at in 4..4 + count {
        for (word, is_wanted) in [("CPU", &mut wanted.cpu), ("NET", &mut wanted.net)] {
            if args.is(at, &word.to_ascii_lowercase()) && std::mem::replace(is_wanted, true) {
                return Err(Fail::text(format!("ERR METRICS {word} defined more than once!")));
            }
        }
    }
    if !wanted.cpu && !wanted.net {
        return Err(Fail::text("ERR METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    Ok(4 + count)
}

/// Reads the slots behind SLOTS, which stands at `at`.
fn read_slots(cx: &Cx<'_>, args: Args<'_>, at: usize) -> Result<SlotSet, Fail> {
    if !cx.config.cluster.enabled {
        return Err(Fail::text("ERR SLOTS parameter cannot be used in non-cluster mode"));
    }
    let out_of_range = "ERR SLOTS count must be between 1 and 16384";
    let count = within(args.get(at + 1), 1, SLOT_COUNT as i64, out_of_range)? as usize;
    if args.len() < at + 2 + count {
        return Err(Fail::text("ERR not enough slot numbers provided"));
    }
    let (routing, mut slots) = (cx.engine.host().routing(), SlotSet::default());
    for arg in args.from(at + 2).take(count) {
        let slot = slot(arg)?;
        if !routing.as_ref().is_some_and(|routing| routing.is_of_my_shard(slot)) {
            return Err(Fail::text(format!("ERR slot {slot} not handled by this node")));
        }
        if !slots.insert(slot) {
            return Err(Fail::text("ERR duplicate slot number"));
        }
    }
    Ok(slots)
}

fn read(cx: &Cx<'_>, args: Args<'_>) -> Result<Wanted, Fail> {
    let mut wanted = Wanted { count: COUNT, ratio: 1, ..Wanted::default() };
    let mut at = read_metrics(args, &mut wanted)?;
    while at < args.len() {
        let value = args.get(at + 1);
        let is = |word: &str| value.is_some() && args.is(at, word);
        if is("count") {
            let fail = "ERR COUNT must be between 1 and 64";
            wanted.count = within(value, 1, 64, fail)? as usize;
        } else if is("duration") {
            let fail = "ERR DURATION must be between 0 and 1000000";
            wanted.duration = within(value, 0, 1_000_000, fail)? as u64 * 1000;
        } else if is("sample") {
            let fail = "ERR SAMPLE ratio must be positive";
            wanted.ratio = within(value, 1, i64::from(i32::MAX), fail)? as u64;
        } else if is("slots") {
            if wanted.slots.is_some() {
                return Err(Fail::text("ERR SLOTS parameter already specified"));
            }
            let slots = read_slots(cx, args, at)?;
            at += slots.len();
            wanted.slots = Some(slots);
        } else {
            return Err(Fail::Syntax);
        }
        at += 2;
    }
    Ok(wanted)
}

fn start(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let engine = cx.engine;
    if engine.observed.hot_keys.is_searching(cx.now) {
        return Err(Fail::text("ERR hotkey tracking session already in progress"));
    }
    let wanted = read(cx, args)?;
    let search = Sampling::new(wanted, engine.host().status().cpu, engine.stats.threads(), cx.now);
    engine.observed.hot_keys.set(Some(search));
    engine.renew_limits();
    cx.reply.ok();
    Ok(())
}

fn stop(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    if cx.engine.observed.hot_keys.stop(cx.now) {
        cx.engine.renew_limits();
        cx.reply.ok();
    } else {
        cx.reply.null();
    }
    Ok(())
}

fn reset(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let hot_keys = &cx.engine.observed.hot_keys;
    if hot_keys.is_searching(cx.now) {
        let fail = "ERR hotkey tracking session in progress, stop tracking first";
        return Err(Fail::text(fail));
    }
    hot_keys.set(None);
    cx.reply.ok();
    Ok(())
}

/// A field of HOTKEYS GET.
enum Field {
    Number(u64),
    /// Ranges of slots, those of one slot without their end.
    Slots(Vec<SlotRange>),
    Keys(Ranking),
}

fn get(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let Some(search) = cx.engine.observed.hot_keys.search() else {
        cx.reply.null();
        return Ok(());
    };
    let fields = fields(cx, &search);
    // An array of maps, so that the replies of several nodes can be put together.
    cx.reply.array(1);
    cx.reply.map(fields.len());
    for (name, field) in fields {
        cx.reply.bulk(name.as_bytes());
        match field {
            Field::Number(number) => cx.reply.integer(number as i64),
            Field::Slots(slots) => {
                cx.reply.array(slots.len());
                for range in slots {
                    let ends = [range.start, range.end].map(|slot| i64::from(slot.number()));
                    let ends = if ends[0] == ends[1] { &ends[..1] } else { &ends[..] };
                    cx.reply.array(ends.len());
                    ends.iter().for_each(|&end| cx.reply.integer(end));
                }
            }
            Field::Keys(keys) => {
                cx.reply.array(keys.len() * 2);
                for (key, weight) in keys {
                    cx.reply.bulk(&key);
                    cx.reply.integer(weight as i64);
                }
            }
        }
    }
    Ok(())
}

/// The fields, in the order of Redis 8.6.
fn fields(cx: &Cx<'_>, search: &Sampling) -> Vec<(&'static str, Field)> {
    use Field::Number;
    let (wanted, totals) = (&search.wanted, search.totals());
    let (has_slots, has_samples) = (wanted.slots.is_some(), wanted.ratio > 1);
    let routing = cx.engine.host().routing();
    let is_here = |slot: &Slot| routing.as_ref().is_none_or(|view| view.is_of_my_shard(*slot));
    let own = || Slot::all().filter(is_here).collect::<SlotSet>().ranges().collect();
    let slots = wanted.slots.as_ref().map_or_else(own, |slots| slots.ranges().collect());
    let cpu = cx.engine.host().status().cpu;
    let user = cpu.user.saturating_sub(search.cpu_before.user);
    let system = cpu.system.saturating_sub(search.cpu_before.system);
    let all = [
        (true, "tracking-active", Number(u64::from(search.is_active(cx.now)))),
        (true, "sample-ratio", Number(wanted.ratio)),
        (true, "selected-slots", Field::Slots(slots)),
        (
            has_slots && has_samples,
            "sampled-commands-selected-slots-us",
            Number(totals.sampled.nanos / 1000),
        ),
        (has_slots, "all-commands-selected-slots-us", Number(totals.selected.nanos / 1000)),
        (true, "all-commands-all-slots-us", Number(totals.all.nanos / 1000)),
        (
            has_slots && has_samples,
            "net-bytes-sampled-commands-selected-slots",
            Number(totals.sampled.bytes),
        ),
        (has_slots, "net-bytes-all-commands-selected-slots", Number(totals.selected.bytes)),
        (true, "net-bytes-all-commands-all-slots", Number(totals.all.bytes)),
        (true, "collection-start-time-unix-ms", Number(search.started.0)),
        (true, "collection-duration-ms", Number(search.took(cx.now))),
        (wanted.cpu, "total-cpu-time-user-ms", Number(user.as_millis() as u64)),
        (wanted.cpu, "total-cpu-time-sys-ms", Number(system.as_millis() as u64)),
        (wanted.net, "total-net-bytes", Number(totals.sampled.bytes.saturating_mul(wanted.ratio))),
        (wanted.cpu, "by-cpu-time-us", Field::Keys(search.by_time())),
        (wanted.net, "by-net-bytes", Field::Keys(search.by_bytes())),
    ];
    let shown = all.into_iter().filter(|(is_shown, ..)| *is_shown);
    shown.map(|(_, name, field)| (name, field)).collect()
}
