//! CLIENT: the connections, this one and all others.

use super::filter::{self, FilterUse};
use super::{kill, pause, tracking, unblock};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db, Handler, ReplyMode};
use tessera_resp::Protocol;
use tessera_table::{Args, Done, Fail, Flags, Group};

const OWN: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const ADMIN: Flags = OWN.union(Flags::ADMIN);
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const fn sub(
    name: &'static str,
    arity: i32,
    handler: Handler,
    since: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, handler).flags(OWN).doc(
        Group::Connection,
        since,
        "O(1)",
        summary,
        syntax,
    )
}

pub(super) const CLIENT: CommandEntry = CommandEntry::new("client", -2, container)
    .doc(Group::Connection, "2.4.0", "Depends on subcommand.", "Manages client connections.", "")
    .subcommands(&[
        sub(
            "caching",
            3,
            tracking::caching,
            "6.0.0",
            "Turns key tracking on or off for the next command.",
            "<YES|NO>",
        ),
        sub("capa", -3, tracking::capa, "8.0.0", "Declares the client's capabilities.", "capability [capability ...]"),
        sub("getname", 2, getname, "2.6.9", "Returns the connection's name.", ""),
        sub("getredir", 2, tracking::getredir, "6.0.0", "Returns the ID of the client that receives invalidations.", ""),
        sub("help", 2, show_help, "5.0.0", "Shows the subcommands.", "")
            .flags(Flags::LOADING.union(Flags::STALE)),
        sub("id", 2, id, "5.0.0", "Returns the connection's ID.", ""),
        sub(
            "import-source",
            3,
            import_source,
            "8.1.0",
            "Marks the connection as a data source for import-mode.",
            "<ON|OFF>",
        ),
        sub("info", 2, info, "6.2.0", "Describes the connection.", "")
            .tips(&["nondeterministic_output"]),
        sub(
            "kill",
            -3,
            kill::kill,
            "2.4.0",
            "Disconnects clients.",
            filter::KILL_SYNTAX,
        )
        .flags(ADMIN),
        sub(
            "list",
            -2,
            list,
            "2.4.0",
            "Describes clients, one per line.",
            filter::LIST_SYNTAX,
        )
        .flags(ADMIN)
        .tips(&["nondeterministic_output"]),
        sub(
            "maint_notifications",
            -3,
            maint_notifications,
            "8.8.0",
            "Controls notifications of slot moves and planned failovers.",
            "<ON|OFF> [MOVING-ENDPOINT-TYPE type]",
        ),
        sub("no-evict", 3, no_evict, "7.0.0", "Exempts the connection from client eviction.", "<ON|OFF>")
            .flags(ADMIN),
        sub("no-touch", 3, no_touch, "7.2.0", "Stops reads from updating key access times.", "<ON|OFF>"),
        sub(
            "pause",
            -3,
            pause::pause,
            "3.0.0",
            "Pauses client commands temporarily.",
            "timeout [WRITE|ALL]",
        )
        .flags(ADMIN),
        sub("reply", 3, reply, "3.2.0", "Turns replies on or off.", "<ON|OFF|SKIP>"),
        sub(
            "setinfo",
            4,
            setinfo,
            "7.2.0",
            "Sets the client library's name or version.",
            "<LIB-NAME libname|LIB-VER libver>",
        )
        .tips(ALL_NODES),
        sub("setname", 3, setname, "2.6.9", "Names the connection.", "connection-name").tips(ALL_NODES),
        sub(
            "tracking",
            -3,
            tracking::tracking,
            "6.0.0",
            "Controls invalidation messages for client-side caching.",
            "<ON|OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
        ),
        sub("trackinginfo", 2, tracking::trackinginfo, "6.2.0", "Returns the connection's tracking settings.", ""),
        sub(
            "unblock",
            -3,
            unblock::unblock,
            "5.0.0",
            "Wakes a blocked client.",
            "client-id [TIMEOUT|ERROR]",
        )
        .flags(ADMIN),
        sub("unpause", 2, pause::unpause, "6.2.0", "Ends CLIENT PAUSE.", "").flags(ADMIN),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "CLIENT",
        &[
            "CACHING (YES|NO)",
            "    Whether the keys of the next command are tracked, under OPTIN or OPTOUT.",
            "CAPA <capability> [<capability> ...]",
            "    What the client can do: redirect.",
            "GETNAME",
            "    The name of this connection.",
            "GETREDIR",
            "    Where invalidation messages go; -1: nowhere.",
            "ID",
            "    The id of this connection.",
            "IMPORT-SOURCE (ON|OFF)",
            "    Whether this connection brings data from another server, and sees expired keys.",
            "INFO",
            "    A line about this connection.",
            "KILL <ip:port>",
            "    Disconnect the client with this address.",
            "KILL <option> <value> [<option> <value> [...]]",
            "    Disconnect the clients that meet all conditions: ID <id> [<id> ...], USER <name>,",
            "    TYPE (NORMAL|PRIMARY|REPLICA|PUBSUB), ADDR <ip:port>, LADDR <ip:port>, IP <ip>,",
            "    NAME <name>, LIB-NAME <name>, LIB-VER <version>, DB <index>, FLAGS <letters>,",
            "    CAPA <letters>, each of these with NOT- before it, MAXAGE <seconds>,",
            "    IDLE <seconds>, SKIPME (YES|NO).",
            "LIST [<option> <value> [...]]",
            "    A line about each client that meets all conditions. They are those of KILL.",
            "MAINT_NOTIFICATIONS (ON|OFF) [MOVING-ENDPOINT-TYPE <type>]",
            "    Whether this connection is told of moves of slots and of planned failovers.",
            "NO-EVICT (ON|OFF)",
            "    Spare this connection when clients are evicted.",
            "NO-TOUCH (ON|OFF)",
            "    Let reads of this connection leave the access clock alone.",
            "PAUSE <milliseconds> [WRITE|ALL]",
            "    Hold back all commands of clients for so long, or those that write.",
            "REPLY (ON|OFF|SKIP)",
            "    Whether commands of this connection are answered.",
            "SETINFO (LIB-NAME|LIB-VER) <value>",
            "    What the client library is.",
            "SETNAME <name>",
            "    Name this connection.",
            "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]] [OPTIN] [OPTOUT] [NOLOOP]",
            "    Whether this connection hears of changes of the keys that it has read.",
            "TRACKINGINFO",
            "    Whether keys are tracked for this connection.",
            "UNBLOCK <client-id> [TIMEOUT|ERROR]",
            "    End the waiting of a client in a blocking command, as if its time were up or with an error.",
            "UNPAUSE",
            "    End CLIENT PAUSE.",
        ],
    );
    Ok(())
}

/// Fails if a name would break the lines of CLIENT LIST.
pub(super) fn check_name(name: &[u8]) -> Done {
    check_printable(name, "Client names")
}

fn check_printable(text: &[u8], what: &str) -> Done {
    if text.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(());
    }
    Err(Fail::text(format!("ERR {what} cannot contain spaces, newlines or special characters.")))
}

fn setname(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_name(args.at(2))?;
    cx.session.info.names.lock().name = args.at(2).to_vec();
    cx.reply.ok();
    Ok(())
}

fn getname(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    match &*cx.session.info.names.lock().name {
        [] => cx.reply.null(),
        name => cx.reply.bulk(name),
    }
    Ok(())
}

fn setinfo(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let mut names = cx.session.info.names.lock();
    let (field, what) = if args.is(2, "lib-name") {
        (&mut names.library, "lib-name")
    } else if args.is(2, "lib-ver") {
        (&mut names.library_version, "lib-ver")
    } else {
        let option = String::from_utf8_lossy(args.at(2)).into_owned();
        return Err(Fail::text(format!("ERR Unrecognized option '{option}'")));
    };
    check_printable(args.at(3), what)?;
    *field = args.at(3).to_vec();
    let library = tessera_search::Library::named(&names.library);
    drop(names);
    cx.session.library = library;
    cx.reply.ok();
    Ok(())
}

fn id(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.integer(cx.session.info.id as i64);
    Ok(())
}

fn info(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let line = cx.session.info.line(cx.now.0) + "\n";
    cx.reply.verbatim("txt", line.as_bytes());
    Ok(())
}

fn list(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = filter::parse(cx, args, db.keyspace().databases(), FilterUse::List)?;
    let mut lines = String::new();
    for client in cx.engine.clients.matching(&filter, cx.now.0) {
        lines.push_str(&client.line(cx.now.0));
        lines.push('\n');
    }
    cx.reply.verbatim("txt", lines.as_bytes());
    Ok(())
}

fn on_or_off(args: Args<'_>) -> Result<bool, Fail> {
    match () {
        () if args.is(2, "on") => Ok(true),
        () if args.is(2, "off") => Ok(false),
        () => Err(Fail::Syntax),
    }
}

fn switch(
    cx: &mut Cx<'_>,
    on: bool,
    flag: impl Fn(&tessera_engine::ClientInfo) -> &AtomicBool,
) -> Done {
    flag(&cx.session.info).store(on, Relaxed);
    cx.reply.ok();
    Ok(())
}

fn no_evict(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let on = on_or_off(args)?;
    switch(cx, on, |client| &client.options.no_evict)
}

fn no_touch(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.session.no_touch = on_or_off(args)?;
    let on = cx.session.no_touch;
    switch(cx, on, |client| &client.options.no_touch)
}

fn import_source(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let on = on_or_off(args)?;
    if on && !cx.config.general.import_mode {
        return Err(Fail::text("ERR Server is not in import mode"));
    }
    cx.session.is_import_source = on;
    switch(cx, on, |client| &client.options.import_source)
}

fn maint_notifications(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    const TYPES: [&str; 5] =
        ["internal-ip", "internal-fqdn", "external-ip", "external-fqdn", "none"];
    let on = on_or_off(args)?;
    // The type chooses the address in MOVING, which is never sent.
    match args.len() {
        3 => {}
        5 if args.is(3, "moving-endpoint-type") => {
            if !TYPES.iter().any(|name| args.is(4, name)) {
                let types = TYPES.join(", ");
                return Err(Fail::text(format!("ERR moving-endpoint-type must be one of {types}")));
            }
        }
        _ => return Err(Fail::Syntax),
    }
    if !on {
        cx.engine.end_maintenance_notices(cx.session);
    } else if cx.reply.protocol != Protocol::Resp3 {
        return Err(Fail::text("ERR maintenance notifications need RESP3: send HELLO 3 first"));
    } else if cx.session.side.is_none() && cx.session.remote.is_none() {
        // Clients of the proxy port see one server, which has nothing to tell.
        cx.engine.begin_maintenance_notices(cx.session);
    }
    cx.reply.ok();
    Ok(())
}

fn reply(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.is(2, "on") {
        cx.session.reply_mode = ReplyMode::On;
        cx.reply.ok();
    } else if args.is(2, "off") {
        cx.session.reply_mode = ReplyMode::Off;
    } else if args.is(2, "skip") {
        if cx.session.reply_mode != ReplyMode::Off {
            cx.session.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return Err(Fail::Syntax);
    }
    Ok(())
}
