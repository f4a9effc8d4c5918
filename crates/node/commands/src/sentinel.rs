//! SENTINEL, and the other commands that a Sentinel has. The crate `sentinel` does the work.

use tessera_engine::handlers::container::container;
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::index::SENTINEL;
use tessera_table::{Args, Done, Flags, Group};

pub(super) const COMMANDS: &[CommandEntry] = &[CommandEntry::new(SENTINEL, -2, container)
    .flags(Flags::ADMIN)
    .doc(Group::Sentinel, "2.8.4", "Depends on subcommand.", "The Sentinel role.", "")
    .subcommands(SUBCOMMANDS)];

const fn sub(
    name: &'static str,
    arity: i32,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, to_the_core).flags(Flags::ADMIN).doc(
        Group::Sentinel,
        "2.8.4",
        "O(N) for N instances",
        summary,
        syntax,
    )
}

const ADDRESS: &str = "Returns the address of a primary.";
const OPINION: &str = "Asks whether a primary is down and requests a vote.";
const OPINION_SYNTAX: &str = "ip port current-epoch runid";

const SUBCOMMANDS: &[CommandEntry] = &[
    sub("ckquorum", 3, "Checks that enough Sentinels are up for a failover.", "name"),
    sub("config", -4, "Shows or sets global directives.", "<GET pattern...|SET <name value>...>"),
    sub("debug", -2, "Shows or sets timers.", "[<name milliseconds>...]"),
    sub("failover", -3, "Replaces a primary.", "name [COORDINATED]"),
    sub("flushconfig", 2, "Writes the configuration file.", ""),
    sub("get-master-addr-by-name", 3, ADDRESS, "name"),
    sub("get-primary-addr-by-name", 3, ADDRESS, "name"),
    CommandEntry::new("help", 2, help).flags(Flags::LOADING.union(Flags::STALE)).doc(
        Group::Sentinel,
        "6.2.0",
        "O(1)",
        "Shows the subcommands.",
        "",
    ),
    sub("info-cache", -3, "Returns the last INFO of a primary and its replicas.", "name..."),
    sub("is-master-down-by-addr", 6, OPINION, OPINION_SYNTAX),
    sub("is-primary-down-by-addr", 6, OPINION, OPINION_SYNTAX),
    sub("master", 3, "Describes a primary.", "name"),
    sub("masters", 2, "Describes all primaries.", ""),
    sub("monitor", 6, "Starts monitoring a primary.", "name ip port quorum"),
    sub("myid", 2, "Returns this Sentinel's ID.", ""),
    sub("pending-scripts", 2, "Lists running and queued scripts.", ""),
    sub("primaries", 2, "Describes all primaries.", ""),
    sub("primary", 3, "Describes a primary.", "name"),
    sub("remove", 3, "Stops monitoring a primary.", "name"),
    sub("replicas", 3, "Describes the replicas of a primary.", "name"),
    sub("reset", 3, "Forgets the replicas and Sentinels of primaries.", "pattern"),
    sub("sentinels", 3, "Describes the other Sentinels of a primary.", "name"),
    sub("set", -5, "Sets directives of a primary.", "name <option value>..."),
    sub(
        "simulate-failure",
        -3,
        "Crashes this Sentinel during its next failover.",
        "<CRASH-AFTER-ELECTION|CRASH-AFTER-PROMOTION|HELP>...",
    ),
    sub("slaves", 3, "Describes the replicas of a primary.", "name"),
];

fn help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let lines =
        SUBCOMMANDS.iter().map(|it| &it.command).filter(|it| it.name != "help").flat_map(|it| {
            let call = format!("{} {}", it.name.to_ascii_uppercase(), it.syntax);
            [call.trim_end().to_owned(), format!("    {}", it.summary)]
        });
    let lines: Vec<String> = lines.collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    tessera_engine::handlers::container::help(cx, "SENTINEL", &lines);
    Ok(())
}

fn to_the_core(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    defer(cx, SENTINEL, args)
}

/// Leaves a command for the core. `name` is its usual name, whatever it is called here.
pub(super) fn defer(cx: &mut Cx<'_>, name: &str, args: Args<'_>) -> Done {
    let words = [name.as_bytes()].into_iter().chain(args.from(1));
    let user = cx.engine.acl.of(cx.session).name.to_vec();
    cx.defer(Task::Sentinel(user, words.map(<[u8]>::to_vec).collect()))
}
