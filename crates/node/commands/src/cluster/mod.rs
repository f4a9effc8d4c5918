//! CLUSTER, and what clients of a cluster tell a node.
//!
//! Questions about keys are answered here; everything else is the cluster core's and goes through
//! the host.

mod cut;
mod migrations;
mod slots;
mod tasks;
mod transactions;
mod usage;

use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::handlers::container::container;
use tessera_engine::{CommandEntry, Cx, Db, Handler, Level, Outcome, Park, Promise};
use tessera_slot::Slot;
use tessera_table::values::integer;
use tessera_table::values::slot;
use tessera_table::{Args, Categories, Done, Fail, Flags, Group, Rights, Role};

const CLUSTER: Group = Group::Cluster;
const FAST: Flags = Flags::FAST.union(Flags::LOADING).union(Flags::STALE);
const CONNECTION: Categories = Categories::CONNECTION;
const CHANGING: &[&str] = &["nondeterministic_output"];
/// Changes the cluster.
const CHANGE: Flags = Flags::NO_ASYNC_LOADING.union(Flags::ADMIN).union(Flags::STALE);
/// Only for administrators.
const ADMIN: Flags = Flags::ADMIN.union(Flags::STALE);
/// Describes the cluster.
const SHOW: Flags = Flags::LOADING.union(Flags::STALE);

const N_SLOTS: &str = "O(N) for N slots";
const N_NODES: &str = "O(N) for N nodes";
const N_KEYS: &str = "O(N) for N keys requested";
const N_BYTES: &str = "O(N) for N bytes";

pub(super) const COMMANDS: &[CommandEntry] = &[
    CommandEntry::new("asking", 1, asking)
        .role(Role::Asking)
        .flags(Flags::FAST)
        .categories(CONNECTION)
        .doc(
            CLUSTER,
            "3.0.0",
            "O(1)",
            "Lets the next command use a slot that is being imported.",
            "",
        ),
    CommandEntry::new("readonly", 1, readonly).flags(FAST).categories(CONNECTION).doc(
        CLUSTER,
        "3.0.0",
        "O(1)",
        "Lets a replica serve this connection's reads.",
        "",
    ),
    CommandEntry::new("readwrite", 1, readwrite).flags(FAST).categories(CONNECTION).doc(
        CLUSTER,
        "3.0.0",
        "O(1)",
        "Cancels READONLY.",
        "",
    ),
    CommandEntry::new("trimslots", -5, slots::trimslots)
        .flags(Flags::WRITE.union(Flags::EXCLUSIVE))
        .rights(Rights::Administers)
        .categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .doc(
            Group::Server,
            "8.4.0",
            "O(N) for N keys in the slots",
            "Deletes the keys of slots that this node does not serve.",
            "RANGES numranges <startslot endslot>...",
        ),
    CommandEntry::new("cluster", -2, container)
        .doc(CLUSTER, "3.0.0", "Depends on subcommand.", "Manages the cluster.", "")
        .subcommands(SUBCOMMANDS),
];

const fn sub(
    name: &'static str,
    arity: i32,
    flags: Flags,
    since: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    here(name, arity, flags, to_the_core, since, summary, syntax)
}

const fn here(
    name: &'static str,
    arity: i32,
    flags: Flags,
    handler: Handler,
    since: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, handler)
        .flags(flags)
        .doc(CLUSTER, since, "O(1)", summary, syntax)
}

const SUBCOMMANDS: &[CommandEntry] = &[
    sub("addslots", -3, CHANGE, "3.0.0", "Assigns slots to this node.", "slot [slot ...]")
        .costs(N_SLOTS),
    sub(
        "addslotsrange",
        -4,
        CHANGE,
        "7.0.0",
        "Assigns ranges of slots to this node.",
        "<start-slot end-slot>...",
    )
    .costs(N_SLOTS),
    sub(
        "autopilot",
        -3,
        ADMIN.union(Flags::LOADING),
        "7.2.0",
        "Shows autopilot's work, or has it drain a node.",
        "<STATUS | DRAIN node-id | UNDRAIN node-id>",
    )
    .costs(N_NODES)
    .tips(CHANGING),
    sub("bumpepoch", 2, CHANGE, "3.0.0", "Raises this node's config epoch.", "").tips(CHANGING),
    here(
        "cancelslotmigrations",
        2,
        CHANGE,
        migrations::cancelslotmigrations,
        "9.0.0",
        "Cancels this node's outgoing slot migrations.",
        "",
    ),
    sub(
        "count-failure-reports",
        3,
        ADMIN,
        "3.0.0",
        "Counts the nodes that report a node as failing.",
        "node-id",
    )
    .costs(N_NODES)
    .tips(CHANGING),
    here(
        "countkeysinslot",
        3,
        Flags::STALE.union(Flags::WALKS),
        countkeysinslot,
        "3.0.0",
        "Returns the number of keys in a slot.",
        "slot",
    ).rights(Rights::Names),
    here(
        "cut",
        -3,
        Flags::ADMIN.union(Flags::EXCLUSIVE).union(Flags::NOSCRIPT).union(Flags::NO_MULTI),
        cut::cut,
        "7.2.0",
        "Pauses writes while a backup takes a consistent cut.",
        "<ANNOUNCE|<HOLD milliseconds>|RELEASE>",
    ),
    sub("delslots", -3, CHANGE, "3.0.0", "Unassigns slots.", "slot [slot ...]").costs(N_SLOTS),
    sub(
        "delslotsrange",
        -4,
        CHANGE,
        "7.0.0",
        "Unassigns ranges of slots.",
        "<start-slot end-slot>...",
    )
    .costs(N_SLOTS),
    here(
        "failover",
        -2,
        CHANGE,
        to_the_core,
        "3.0.0",
        "Makes this replica the primary.",
        "[FORCE|TAKEOVER]",
    ),
    sub("flushslots", 2, CHANGE, "3.0.0", "Unassigns all of this node's slots.", "").costs(N_SLOTS),
    here(
        "flushslot",
        -3,
        Flags::WRITE.union(Flags::NO_ASYNC_LOADING).union(Flags::ADMIN).union(Flags::EXCLUSIVE),
        slots::flushslot,
        "9.0.0",
        "Deletes all keys in a slot.",
        "slot [ASYNC|SYNC]",
    )
    .costs("O(N) for N keys in the slot")
    .categories(Categories::KEYSPACE),
    sub("forget", 3, CHANGE, "3.0.0", "Removes a node from this node's table.", "node-id"),
    here(
        "getkeysinslot",
        4,
        Flags::STALE.union(Flags::WALKS),
        getkeysinslot,
        "3.0.0",
        "Lists keys in a slot.",
        "slot count",
    ).rights(Rights::Names)
    .costs(N_KEYS)
    .tips(CHANGING),
    here(
        "getslotmigrations",
        2,
        SHOW.union(Flags::ADMIN),
        migrations::getslotmigrations,
        "9.0.0",
        "Describes incoming and outgoing slot migrations.",
        "",
    )
    .tips(CHANGING),
    sub("help", 2, SHOW, "5.0.0", "Shows the subcommands.", ""),
    sub("info", 2, SHOW, "3.0.0", "Describes the state of the cluster.", "").tips(CHANGING),
    here("keyslot", 3, Flags::STALE, keyslot, "3.0.0", "Returns the slot of a key.", "key-name")
        .costs(N_BYTES),
    sub("links", 2, Flags::STALE, "7.0.0", "Describes the cluster bus links.", "")
        .costs(N_NODES)
        .tips(CHANGING),
    sub("meet", -4, CHANGE, "3.0.0", "Introduces this node to another.", "ip port [bus-port]"),
    here(
        "migrateslots",
        -4,
        CHANGE,
        migrations::migrateslots,
        "9.0.0",
        "Moves slots with all their keys to another node.",
        "<SLOTSRANGE start-slot end-slot [start-slot end-slot ...] NODE node-id [AUTH username password]>...",
    )
    .hides_if(|args, at| (at.saturating_sub(2)..at).any(|before| args.is(before, "auth")))
    .costs(N_SLOTS),
    here(
        "migration",
        -4,
        CHANGE,
        tasks::migration,
        "8.4.0",
        "Starts, inspects or cancels a slot import.",
        "<IMPORT <start-slot end-slot>...|STATUS <ID task-id|ALL>|CANCEL <ID task-id|ALL>>",
    )
    .costs(N_SLOTS)
    .tips(CHANGING),
    sub("myid", 2, SHOW, "3.0.0", "Returns this node's ID.", ""),
    sub("myshardid", 2, SHOW, "7.2.0", "Returns this node's shard ID.", "").tips(CHANGING),
    sub("nodes", 2, SHOW, "3.0.0", "Lists the nodes in nodes.conf format.", "")
        .costs(N_NODES)
        .tips(CHANGING),
    sub("recover", 2, CHANGE, "7.2.0", "Replaces voters whose majority is gone for good.", ""),
    sub("replicas", 3, ADMIN, "5.0.0", "Describes the replicas of a primary.", "node-id")
        .costs(N_NODES)
        .tips(CHANGING),
    sub(
        "replicate",
        -3,
        CHANGE,
        "3.0.0",
        "Sets or clears this node's primary.",
        "<node-id|NO ONE>",
    ),
    here(
        "reset",
        -2,
        ADMIN.union(Flags::NOSCRIPT),
        reset,
        "3.0.0",
        "Makes this node forget the cluster.",
        "[HARD|SOFT]",
    )
    .costs(N_NODES),
    sub("saveconfig", 2, CHANGE, "3.0.0", "Writes nodes.conf.", ""),
    sub("set-backup-time", 3, CHANGE, "7.2.0", "Records the time of the last backup.", "unix-time"),
    sub(
        "set-config-epoch",
        3,
        CHANGE,
        "3.0.0",
        "Sets the config epoch of a new node.",
        "config-epoch",
    ),
    here(
        "setslot",
        -4,
        CHANGE.union(Flags::MAY_REPLICATE),
        setslot,
        "3.0.0",
        "Sets a slot's owner or migration state.",
        "slot <IMPORTING node-id|MIGRATING node-id|NODE node-id|STABLE> [TIMEOUT timeout]",
    ),
    sub("shards", 2, SHOW, "7.0.0", "Describes the shards.", "").costs(N_NODES).tips(CHANGING),
    sub("slaves", 3, ADMIN, "3.0.0", "The old name of CLUSTER REPLICAS.", "node-id")
        .costs(N_NODES)
        .tips(CHANGING),
    here(
        "slot-stats",
        -4,
        SHOW,
        slots::slot_stats,
        "8.0.0",
        "Returns statistics for this shard's slots.",
        "<<SLOTSRANGE start-slot end-slot>|<ORDERBY metric [LIMIT limit] [ASC|DESC]>>",
    )
    .costs("O(N) for N slots; O(N*log(N)) with ORDERBY")
    .tips(&["nondeterministic_output", "request_policy:all_shards"]),
    here(
        "slot-usage",
        -2,
        SHOW,
        usage::slot_usage,
        "7.2.0",
        "Returns the bytes and the load of this shard's slots.",
        "[MAXAGE milliseconds] [LIMIT count]",
    )
    .costs(N_SLOTS)
    .tips(&["nondeterministic_output", "request_policy:all_shards"]),
    here(
        "syncslots",
        -3,
        CHANGE.union(Flags::NOSCRIPT).union(Flags::MAY_REPLICATE),
        migrations::syncslots,
        "9.0.0",
        "Used internally for slot migration.",
        "arg [arg ...]",
    ),
    sub("slots", 2, SHOW, "3.0.0", "Describes which node serves which slots.", "")
        .costs(N_NODES)
        .tips(CHANGING),
    here(
        "scripts",
        2,
        ADMIN,
        transactions::scripts,
        "7.2.0",
        "Lists the scripts that this node has lately run across shards.",
        "",
    ),
    here(
        "transactions",
        2,
        ADMIN,
        transactions::transactions,
        "7.2.0",
        "Lists this node's in-doubt cross-shard transactions.",
        "",
    )
    .costs("O(N) for N keys involved")
    .tips(CHANGING),
];

pub(super) fn check_enabled(cx: &Cx<'_>) -> Done {
    if cx.config.cluster.enabled && !cx.session.is_proxied() {
        return Ok(());
    }
    Err(Fail::text("ERR This instance has cluster support disabled"))
}

fn asking(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_enabled(cx)?;
    cx.session.asking = true;
    cx.reply.ok();
    Ok(())
}

/// Outside cluster mode too, where it means nothing yet: clients that send it to every server must
/// not fail.
fn set_readonly(cx: &mut Cx<'_>, on: bool) -> Done {
    cx.session.readonly = on;
    cx.session.info.options.readonly.store(on, Relaxed);
    cx.reply.ok();
    Ok(())
}

fn readonly(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    set_readonly(cx, true)
}

fn readwrite(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    set_readonly(cx, false)
}

fn to_the_core(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    cx.outcome = cx.engine.host().cluster(&cx.session.info, args, cx.may_block, cx.reply);
    Ok(())
}

/// A replica forgets its indexes later, together with its keys.
fn reset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (start, is_replica) =
        (cx.reply.buf.len(), cx.engine.mode().intersects(tessera_engine::Mode::REPLICA));
    to_the_core(db, cx, args)?;
    if !is_replica && cx.reply.buf.get(start) != Some(&b'-') {
        cx.engine.forget_indexes();
    }
    Ok(())
}

/// Replicas get the order before it is carried out here: if this primary fails then, whoever
/// replaces it knows what this one has told the other nodes.
fn setslot(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if !cx.session.is_primary {
        check_enabled(cx)?;
    }
    if cx.engine.mode().intersects(tessera_engine::Mode::IN_SYNC)
        && cx.session.replicas_confirmed.is_none()
    {
        note_opening(db, cx, args)?;
    }
    if cx.session.is_primary {
        if !cx.config.cluster.enabled {
            // A copy of the data that is no node.
            return Ok(());
        }
        return to_the_core(db, cx, args);
    }
    migrations::check_no_migration(cx)?;
    if let Some(is_known) = cx.session.replicas_confirmed.take() {
        repeat_open_slot(db, cx, args, is_known)?;
        if !is_known {
            return Err(Fail::text("NOREPLICAS Not enough good replicas to write."));
        }
        return to_the_core(db, cx, args);
    }
    let host = cx.engine.host();
    if args.is(3, "node")
        && cx.may_block
        && host.hand_slot_over(&cx.session.info, args)?.is_pending()
    {
        return Err(tessera_store::Busy::slot(slot(args.at(2))?).into());
    }
    let Some((replicas, timeout)) = host.replicas_for_setslot(&cx.session.info, args)? else {
        return to_the_core(db, cx, args);
    };
    let is_durable = cx.engine.mode().intersects(tessera_engine::Mode::IN_SYNC);
    let (level, replicas) =
        if is_durable { (Level::Committed, 1) } else { (Level::Received, replicas) };
    if !cx.may_block {
        // In a transaction nobody waits for replicas.
        cx.force_propagation();
        return to_the_core(db, cx, args);
    }
    let offset = cx.engine.log.append_command(cx.session.db as u32, &args.to_vec());
    let promise = Promise { level, replicas, offset };
    host.acknowledged(promise);
    let deadline = (timeout > 0).then(|| cx.now.plus(timeout));
    cx.outcome = Outcome::Wait(Park::Acknowledged { promise, deadline, runs_again: true });
    Ok(())
}

/// With durable writes: logs that a slot is open, after SETSLOT has waited for its commit. A full
/// resync that began meanwhile lacks the order. And replicas run an order that has failed here.
fn repeat_open_slot(db: &mut Db<'_, '_>, cx: &Cx<'_>, args: Args<'_>, runs: bool) -> Done {
    let (engine, mode) = (cx.engine, cx.engine.mode());
    if !mode.intersects(tessera_engine::Mode::IN_SYNC)
        || mode.intersects(tessera_engine::Mode::REPLICA)
    {
        return Ok(());
    }
    let slot = plain_slot(args.at(2))?;
    let guard = db.lock_slot(slot)?;
    let end = match guard.state() {
        _ if runs && (args.is(3, "migrating") || args.is(3, "importing")) => {
            engine.repeat_setslot(slot, args.at(3), args.at(4))
        }
        tessera_slot::SlotState::Migrating { to } if !runs && args.is(3, "stable") => {
            engine.repeat_setslot(slot, b"MIGRATING", to.to_string().as_bytes())
        }
        _ => return Ok(()),
    };
    // ASK waits for its commit, as for that of a write.
    engine.waits.slot_offsets.look_at(slot, end, true);
    Ok(())
}

/// Notes that no key is in doubt, if SETSLOT is about to open a slot that was closed.
fn note_opening(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let opens = args.is(3, "migrating")
        && !args.is(args.len() - 1, tessera_engine::migration::by_key::REPEATED);
    let Some(slot) = plain_slot(args.at(2)).ok().filter(|_| opens) else {
        return Ok(());
    };
    let state = match cx.session.is_primary {
        true => cx.engine.host().routing().map(|routing| routing.replicated_state(slot)),
        false => Some(db.lock_slot(slot)?.state()),
    };
    if state == Some(tessera_slot::SlotState::Served) {
        cx.engine.migration.doubts.open(slot);
    }
    Ok(())
}

/// Outside cluster mode too: a key's slot is the same everywhere.
fn keyslot(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.reply.integer(i64::from(Slot::of_key(args.at(2)).number()));
    Ok(())
}

fn plain_slot(arg: &[u8]) -> Result<Slot, Fail> {
    let number = u16::try_from(integer(arg)?).ok();
    number.and_then(Slot::new).ok_or(Fail::text("ERR Invalid slot"))
}

/// A tool ends a slot's move when it finds no keys. So transactions that pin the slot end first.
fn await_transactions(db: &mut Db<'_, '_>, cx: &Cx<'_>, slot: Slot) -> Done {
    let is_leaving =
        matches!(db.lock_slot(slot)?.state(), tessera_slot::SlotState::Migrating { .. });
    match is_leaving && cx.engine.waits_for_transactions(Some(slot), cx.now) {
        true => Err(tessera_store::Busy::slot(slot).into()),
        false => Ok(()),
    }
}

fn countkeysinslot(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let slot = plain_slot(args.at(2))?;
    await_transactions(db, cx, slot)?;
    let keys = db.keys_in_slot(slot)?;
    cx.reply.integer(keys as i64);
    cx.engine.note_look(cx.session);
    Ok(())
}

fn getkeysinslot(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let invalid = Fail::text("ERR Invalid slot or number of keys");
    let number = integer(args.at(2))?;
    let limit = integer(args.at(3))?;
    let slot = u16::try_from(number).ok().and_then(Slot::new).ok_or(invalid.clone())?;
    let limit = usize::try_from(limit).map_err(|_| invalid)?;
    await_transactions(db, cx, slot)?;
    let index = db.index;
    let guard = db.lock_slot(slot)?;
    cx.reply.array(limit.min(guard.len(index)));
    guard.keys(index, limit, |key| cx.reply.bulk(key));
    cx.engine.note_look(cx.session);
    Ok(())
}
