//! Where a command of the proxy port runs.

use crate::Engine;
use std::sync::LazyLock;
use tessera_cluster::RoutingView;
use tessera_table::values::integer;
use tessera_table::{Args, Command, Flags, Group, Keys, index};

/// The error of a command that only a cluster's coordinator can run.
pub const NEEDS_ALL_SHARDS: &str = "ERR This command concerns all shards. Scripts cannot \
                                           run it, and transactions need the proxy port";

/// Where a command of the proxy port runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// At the node that the client speaks to.
    Here,
    /// Nowhere: it concerns one node, and belongs to the normal port.
    Refused,
    /// At the owners of its keys.
    Keys,
    /// The same, and it may wait for them.
    Blocking,
    /// At the owners of the keys that the script uses.
    Script,
    /// WATCH.
    Watch,
    /// At all shards, as one: FLUSHALL, FLUSHDB, DBSIZE, KEYS.
    Keyspace,
    /// SCAN.
    Scan,
    /// RANDOMKEY.
    RandomKey,
    /// PUBLISH.
    Publish,
    /// WAIT and WAITAOF.
    Wait,
    /// At each node.
    Nodes,
    /// At each primary.
    Primaries,
    /// A search command. It has this route on the normal ports of a cluster too.
    Search,
}

/// The commands whose route does not follow from their entry in the table.
const NAMED: &[(Route, &str)] = &[
    (Route::Here, "ssubscribe sunsubscribe exec"),
    // Their handlers refuse, as on a standalone server.
    (Route::Here, "cluster clusterscan trimslots"),
    (Route::Refused, "replicaof slaveof failover replconf psync sync migrate peer"),
    (Route::Watch, "watch"),
    (Route::Keyspace, "flushall flushdb dbsize keys"),
    (Route::Scan, "scan"),
    (Route::RandomKey, "randomkey"),
    (Route::Publish, "publish"),
    (Route::Wait, "wait waitaof"),
    (Route::Nodes, "script|load script|flush script|exists script|kill function|kill"),
    (Route::Nodes, "config|set acl|setuser acl|deluser config|rewrite acl|save acl|load"),
    (Route::Nodes, "client|kill"),
    (Route::Nodes, "pubsub|channels pubsub|numsub pubsub|shardchannels pubsub|shardnumsub"),
    (Route::Nodes, "pubsub|numpat slowlog|get slowlog|len slowlog|reset"),
    (Route::Nodes, "debug|set-active-expire debug|quicklist-packed-threshold"),
    (Route::Nodes, "debug|set-disable-deny-scripts debug|set-skip-checksum-validation"),
    (Route::Search, "ts.mrange ts.mrevrange ts.mget ts.queryindex ts.querylabels"),
    (Route::Primaries, "debug|reload"),
    (Route::Primaries, "function|load function|delete function|flush function|restore"),
    (Route::Primaries, "function|list function|dump"),
];

/// The directives that say how data and the slow log behave, or their beginnings. CONFIG SET of
/// these alone reaches every node.
const DATA_DIRECTIVES: &[&str] = &[
    "notify-keyspace-events",
    "maxmemory",
    "min-replicas-",
    "min-slaves-",
    "tracking-table-max-keys",
    "sanitize-dump-payload",
    "busy-reply-threshold",
    "lua-time-limit",
    "proto-max-bulk-len",
    "hll-sparse-max-bytes",
    "hash-max-",
    "list-max-",
    "list-compress-depth",
    "set-max-",
    "zset-max-",
    "stream-node-max-",
    "lazyfree-",
    "slowlog-",
];

/// The directives that decide who may log in, and with which rights. They too reach every node.
const ACCESS_DIRECTIVES: &[&str] = &[
    "requirepass",
    "acl-pubsub-default",
    "masteruser",
    "primaryuser",
    "masterauth",
    "primaryauth",
];

/// By index.
static ROUTES: LazyLock<Box<[Route]>> = LazyLock::new(|| {
    let route = |(command, parent): (&Command, Option<&Command>)| {
        let (full, family) = (index::joined_name(command, parent), parent.unwrap_or(command).name);
        let names_it = |names: &str| names.split(' ').any(|name| name == full || name == family);
        match NAMED.iter().find(|(_, names)| names_it(names)) {
            Some((route, _)) => *route,
            None if command.name.starts_with("ft.") && !command.has_keys() => Route::Search,
            None if command.role.is_script() => Route::Script,
            None if matches!(command.keys, Keys::None) => Route::Here,
            None if command.flags.contains(Flags::BLOCKING) => Route::Blocking,
            None => Route::Keys,
        }
    };
    index::all().map(route).collect()
});

impl Route {
    /// The route of a call with this entry of the command table.
    #[inline]
    pub fn of((command, index): (&Command, u32), args: Args<'_>) -> Route {
        match ROUTES[index as usize] {
            // The handler says what is wrong with the arguments.
            Route::Keys | Route::Blocking if has_no_keys(command, args) => Route::Here,
            Route::Nodes if command.name == "set" && !sets_data_directives(args) => Route::Here,
            Route::Nodes if command.group == Group::Connection && !kills_user(args) => Route::Here,
            route => route,
        }
    }

    /// The route at the node that the client speaks to, which changes shared settings itself.
    #[inline]
    pub(crate) fn for_client(engine: &Engine, entry: (&Command, u32), args: Args<'_>) -> Route {
        let is_setting = || matches!(entry.0.name, "set" | "setuser" | "deluser");
        match Route::of(entry, args) {
            Route::Nodes if is_setting() && engine.shared.is_on() => Route::Here,
            Route::Primaries if matches!(entry.0.name, "list" | "dump") && is_in_shard(engine) => {
                Route::Here
            }
            route => route,
        }
    }

    /// Whether the coordinator runs it.
    pub(crate) fn is_forwarded(self) -> bool {
        !matches!(self, Route::Here | Route::Refused)
    }
}

/// Whether this node has a shard's functions. A spare or an arbiter may have missed a change.
fn is_in_shard(engine: &Engine) -> bool {
    let has_slots =
        |view: &RoutingView| view.has_slots(view.my_primary().unwrap_or(view.myself().id));
    engine.host().routing().is_none_or(|view| has_slots(&view) || view.ranges().next().is_none())
}

fn has_no_keys(command: &Command, args: Args<'_>) -> bool {
    command.keys.first().is_none() && command.keys.positions(args).unwrap_or_default().is_empty()
}

/// Whether a CLIENT KILL is for the clients of a user, on whichever node they are. An id means a
/// client of one node.
fn kills_user(args: Args<'_>) -> bool {
    let (mut at, mut names_user) = (2, false);
    while at + 1 < args.len() {
        if args.is(at, "id") {
            return false;
        }
        names_user |= args.is(at, "user");
        let more_ids = args.from(at + 2).take_while(|word| integer(word).is_ok()).count();
        at += 2 + more_ids;
    }
    names_user
}

/// Whether a CONFIG SET reaches every node even without shared settings.
pub fn sets_data_directives(args: Args<'_>) -> bool {
    args.from(2).step_by(2).all(|name| {
        let name = name.to_ascii_lowercase();
        let mut shared = DATA_DIRECTIVES.iter().chain(ACCESS_DIRECTIVES);
        shared.any(|shared| name.starts_with(shared.as_bytes()))
    })
}

/// Whether a call grants or revokes access.
pub fn changes_access(command: &Command, args: Args<'_>) -> bool {
    let is_password = |name: &[u8]| name.eq_ignore_ascii_case(b"requirepass");
    match command.name {
        "setuser" | "deluser" => true,
        "load" => command.flags.contains(Flags::ADMIN),
        "set" => command.flags.contains(Flags::ADMIN) && args.from(2).step_by(2).any(is_password),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_names_exist() {
        tessera_commands::install();
        for name in NAMED.iter().flat_map(|(_, names)| names.split(' ')) {
            assert!(index::entry_named(name).is_some(), "there is no {name}");
        }
        for shared in
            DATA_DIRECTIVES.iter().chain(ACCESS_DIRECTIVES).filter(|name| !name.ends_with('-'))
        {
            assert!(tessera_config::find(shared.as_bytes()).is_some(), "there is no {shared}");
        }
    }

    /// Such a command would show, or change, the keys of one shard only.
    #[test]
    fn no_command_about_data_stays_here() {
        tessera_commands::install();
        let stays = |(command, _): &(&Command, _), route: &Route| {
            *route == Route::Here && command.flags.intersects(Flags::WRITE | Flags::READONLY)
        };
        let here = index::all().zip(ROUTES.iter()).filter(|(entry, route)| stays(entry, route));
        let names: Vec<_> = here.map(|((command, _), _)| command.name).collect();
        // All but LOLWUT are refused by their handlers.
        assert_eq!(names, ["clusterscan", "swapdb", "lolwut", "trimslots", "flushslot"]);
    }
}
