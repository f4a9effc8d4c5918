//! Slots that move as a whole: MIGRATESLOTS, GETSLOTMIGRATIONS, CANCELSLOTMIGRATIONS, and what only
//! nodes send, SYNCSLOTS.

use super::check_enabled;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::{CannotTake, RoutingView, ViewRole};
use tessera_engine::migration::atomic::{CatchUp, GRANT_LASTS};
use tessera_engine::{
    Cx, Db, Level, MigrationLogin as Login, Operation, Outcome, Park, Phase, Promise, SILENT,
    SlotMigration,
};
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet};
use tessera_store::{Busy, canonical_integer};
use tessera_table::values::slot;
use tessera_table::{Args, Done, Fail};

/// How long this node's replicas may take to have the data of slots that it is about to claim, in
/// milliseconds. Their clients' writes wait meanwhile.
const REPLICAS_TIMEOUT: u64 = 50;
/// How long the source's connection waits for the replicas to have the snapshot, in milliseconds.
/// After that its writes go on, and the replicas are looked at with each ACK.
const SNAPSHOT_TIMEOUT: u64 = 500;
const ARBITER: &str = "ERR An arbiter holds no data, and takes no slots";

/// Reads the ranges behind SLOTSRANGE, from the argument `at` on. Gives where they end.
fn ranges(args: Args<'_>, mut at: usize) -> Result<(SlotSet, usize), Fail> {
    let mut before: Vec<SlotRange> = Vec::new();
    while args.get(at).is_some_and(|arg| canonical_integer(arg).is_some()) {
        let start = slot(args.at(at))?;
        let end = args.get(at + 1);
        let end = slot(end.ok_or(Fail::text("ERR No end slot for final slot range"))?)?;
        if start > end {
            return Err(Fail::text(format!(
                "ERR Start slot number {start} is greater than end slot number {end}"
            )));
        }
        let overlaps = |other: &&SlotRange| start <= other.end && other.start <= end;
        if let Some(other) = before.iter().find(overlaps) {
            return Err(Fail::text(format!(
                "ERR Slot range {start}-{end} overlaps with previous range {}-{}",
                other.start, other.end
            )));
        }
        before.push(SlotRange { start, end });
        at += 2;
    }
    if before.is_empty() {
        return Err(Fail::text("ERR No slot ranges specified"));
    }
    Ok((before.into_iter().flat_map(SlotRange::slots).collect(), at))
}

fn routing(cx: &Cx<'_>) -> Result<Arc<RoutingView>, Fail> {
    cx.engine.host().routing().ok_or(Fail::text("CLUSTERDOWN The cluster is down"))
}

/// Whether slots are on the move key by key, which goes with no other way.
fn check_open_slots(cx: &Cx<'_>) -> Done {
    let open = cx.engine.host().open_slots();
    match (open.contains('>'), open.contains('<')) {
        (true, _) => Err(Fail::text("ERR Slots are being manually migrated")),
        (_, true) => Err(Fail::text("ERR Slots are being manually imported")),
        _ => Ok(()),
    }
}

/// The reply to SETSLOT while slots move as a whole.
pub(super) fn check_no_migration(cx: &Cx<'_>) -> Done {
    let is_active = |operation| !cx.engine.migration.slots.active(operation).is_empty();
    if is_active(Operation::Import) {
        return Err(Fail::text("ERR Slot import in progress"));
    }
    if is_active(Operation::Export) {
        return Err(Fail::text("ERR Slot export in progress"));
    }
    Ok(())
}

/// `SLOTSRANGE start end [start end ...] NODE id [AUTH user password]`, once or more. A node that
/// was asked to get the slots sends `NAME name` behind it, and is told their number of keys.
pub(super) fn migrateslots(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let view = routing(cx)?;
    if view.myself().role != ViewRole::Primary {
        return Err(Fail::text("ERR Slot migration can only be used on primary nodes."));
    }
    if view.myself().is_arbiter {
        return Err(Fail::text(ARBITER));
    }
    check_open_slots(cx)?;
    let named = args.len().checked_sub(2).filter(|&at| args.is(at, "name"));
    let last = named.unwrap_or(args.len());
    let (mut orders, mut at, mut all) = (Vec::new(), 2, SlotSet::EMPTY);
    while at < last {
        // valkey-cli 9.1.0 sends the word with the zero byte that ends it in C.
        if !args.is(at, "slotsrange") && args.at(at) != b"SLOTSRANGE\0" {
            return Err(Fail::Syntax);
        }
        let (slots, end) = ranges(args, at + 1)?;
        check_owner(&view, &slots)?;
        if !args.is(end, "node") || last <= end + 1 {
            return Err(Fail::Syntax);
        }
        let target = target(&view, args.at(end + 1))?;
        if !slots.iter().all(|slot| view.is_mine(slot)) {
            return Err(Fail::text("ERR Slots are not served by this node"));
        }
        if let Some(slot) = slots.iter().find(|slot| view.provisional.contains(*slot)) {
            return Err(match view.refusal(slot, true) {
                Some(refusal) => Fail::text(refusal),
                None => Busy::slot(slot).into(),
            });
        }
        if let Some(slot) = slots.iter().find(|slot| view.undecided.contains(*slot)) {
            return Err(Fail::text(format!("ERR I am already migrating slot {slot}.")));
        }
        if !slots.iter().all(|slot| all.insert(slot)) {
            return Err(Fail::text("ERR Slot ranges in migrations overlap"));
        }
        at = end + 2;
        let mut login = None;
        if args.is(at, "auth") && at + 3 <= last {
            login = Some([args.at(at + 1).to_vec(), args.at(at + 2).to_vec()]);
            at += 3;
        }
        orders.push((slots, target, login));
    }
    if let Some(slot) = cx.engine.migration.slots.busy_slot(Operation::Export, &all) {
        return Err(Fail::text(format!("ERR I am already migrating slot {slot}.")));
    }
    let me = view.myself().id;
    if let Some(at) = named {
        let name = NodeId::from_hex(args.at(at + 1)).map_err(|_| Fail::Syntax)?;
        let Ok([(slots, target, login)]) = <[_; 1]>::try_from(orders) else {
            return Err(Fail::Syntax);
        };
        let keys = begin_export(cx, name, slots, (me, target), login)?;
        cx.reply.integer(keys as i64);
        return Ok(());
    }
    for (slots, target, login) in orders {
        let mut name = NodeId::default();
        cx.engine.host().fill_random(&mut name.0)?;
        begin_export(cx, name, slots, (me, target), login)?;
    }
    cx.reply.ok();
    Ok(())
}

/// Begins to send slots. Gives the number of their keys.
fn begin_export(
    cx: &Cx<'_>,
    name: NodeId,
    slots: SlotSet,
    nodes: (NodeId, NodeId),
    login: Option<[Vec<u8>; 2]>,
) -> Result<u64, Fail> {
    let keys = slots.iter().map(|slot| cx.engine.keyspace.peek_len(slot) as u64).sum();
    let mut job = SlotMigration::new(name, Operation::Export, slots, nodes, cx.now);
    job.login = login.map(Login);
    tessera_engine::migration::planned::begin_export(cx.engine, job, keys)?;
    Ok(keys)
}

/// Slots that are to move together have one owner.
fn check_owner(view: &RoutingView, slots: &SlotSet) -> Done {
    let mut owner = None;
    for slot in slots.iter() {
        let Some(node) = view.owner(slot) else {
            return Err(Fail::text(format!("ERR Slot {slot} has no node served")));
        };
        if *owner.get_or_insert(node.id) != node.id {
            return Err(Fail::text("ERR Requested slots span multiple shards"));
        }
    }
    Ok(())
}

fn target(view: &RoutingView, name: &[u8]) -> Result<NodeId, Fail> {
    let id = NodeId::from_hex(name).map_err(|_| Fail::text("ERR Invalid node name"))?;
    let node = view.node(id).ok_or(Fail::text("ERR Unknown node name"))?;
    if id == view.myself().id {
        return Err(Fail::text("ERR Target node can not be this node"));
    }
    if node.is_arbiter {
        return Err(Fail::text(ARBITER));
    }
    if node.role != ViewRole::Primary {
        return Err(Fail::text("ERR Target node is not a primary"));
    }
    Ok(id)
}

pub(super) fn getslotmigrations(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_enabled(cx)?;
    let jobs = cx.engine.migration.slots.all();
    cx.reply.array(jobs.len());
    for job in jobs {
        let status = job.status();
        let texts = [
            ("name", job.name.to_string()),
            ("operation", job.operation.word().to_owned()),
            ("slot_ranges", job.ranges()),
            ("target_node", job.target.to_string()),
            ("source_node", job.source.to_string()),
        ];
        let times = [
            ("create_time", job.created),
            ("last_update_time", status.updated),
            ("last_ack_time", status.acknowledged),
        ];
        cx.reply.map(texts.len() + times.len() + 4);
        for (name, text) in texts {
            cx.reply.bulk(name.as_bytes());
            cx.reply.bulk(text.as_bytes());
        }
        for (name, time) in times {
            cx.reply.bulk(name.as_bytes());
            cx.reply.integer((time.0 / 1000) as i64);
        }
        for (name, text) in [("state", status.phase.word()), ("message", &status.message)] {
            cx.reply.bulk(name.as_bytes());
            cx.reply.bulk(text.as_bytes());
        }
        // There is no fork whose pages would be copied.
        for (name, bytes) in [("cow_size", 0), ("remaining_repl_size", status.remaining)] {
            cx.reply.bulk(name.as_bytes());
            cx.reply.integer(bytes as i64);
        }
    }
    Ok(())
}

pub(super) fn cancelslotmigrations(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_enabled(cx)?;
    let jobs = cx.engine.migration.slots.active(Operation::Export);
    if jobs.is_empty() {
        return Err(Fail::text("ERR No migrations ongoing"));
    }
    for job in jobs {
        job.cancel_export("", cx.now);
    }
    cx.reply.ok();
    Ok(())
}

/// Handles the messages that a migration's source sends to its target, and that the target's
/// replicas receive in turn.
pub(super) fn syncslots(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.session.is_primary {
        return hear(cx, args);
    }
    check_enabled(cx)?;
    if args.is(2, "establish") {
        return establish(cx, args);
    }
    let words = ["ack", "snapshot-eof", "paused", "failover-granted"];
    let replies = ["request-pause", "request-failover"];
    let Some(word) = words.iter().chain(&replies).find(|word| args.is(2, word)) else {
        return Err(Fail::Syntax);
    };
    let Some(job) = cx.session.import.clone() else {
        let word = word.to_ascii_uppercase();
        return Err(Fail::text(format!(
            "ERR CLUSTER SYNCSLOTS {word} should only be used by slot migration clients"
        )));
    };
    let is_released = *word == "failover-granted" && args.is(3, "released");
    if args.len() != 3 + usize::from(is_released) {
        return Err(Fail::Syntax);
    }
    job.acknowledge(cx.now);
    match (*word, job.phase()) {
        ("ack", phase) => {
            say(cx, "ACK");
            if phase == Phase::WaitingForAck {
                job.enter(Phase::ReceivingSnapshot, cx.now);
            } else if phase == Phase::ReceivingSnapshot {
                request_pause_if_due(cx, &job);
            } else if phase == Phase::Granted {
                cx.engine.host().expect_slots(&job);
            } else if phase == Phase::Failed {
                // The source may never have heard the claim, and its writers wait. The error comes
                // second, so the connection stays open for the source's next question.
                cx.reply.error(format!("ERR {}", job.status().message));
                cx.session.keep_reply(cx.reply);
            }
        }
        ("snapshot-eof", Phase::WaitingForAck | Phase::ReceivingSnapshot) => {
            cx.session.no_touch = false;
            let longest_sync = u64::from(cx.config.replication.repl_timeout) * 1000;
            let wait = CatchUp::new(cx.engine.log.offset(), job.replicas, longest_sync, cx.now);
            job.catch_up.lock().get_or_insert(wait);
            if !awaits_replicas(cx, SNAPSHOT_TIMEOUT) {
                request_pause_if_due(cx, &job);
            }
        }
        ("paused", Phase::WaitingForPaused)
            if cx.engine.mode().intersects(tessera_engine::Mode::IN_SYNC) =>
        {
            request_once_committed(cx, &job);
        }
        ("paused", Phase::WaitingForPaused) => {
            if !awaits_replicas(cx, REPLICAS_TIMEOUT) {
                job.enter(Phase::Requested, cx.now);
                say(cx, "REQUEST-FAILOVER");
            }
        }

        ("failover-granted", Phase::Requested) => claim(cx, &job, is_released)?,
        _ => return Err(Fail::text("ERR the source is out of step")),
    }
    Ok(())
}

/// Replicas get at least this long to store the last keys of an import, in milliseconds.
const SHORTEST_COMMIT_WAIT: u64 = 4000;

/// Asks for the slots when all their keys are committed here.
fn request_once_committed(cx: &mut Cx<'_>, job: &Arc<SlotMigration>) {
    match cx.session.replicas_confirmed.take() {
        None => {
            let offset = cx.engine.log.offset();
            let promise = Promise { level: Level::Committed, replicas: 1, offset };
            let timeout = u64::from(cx.config.replication.sync_replica_timeout);
            let deadline = Some(cx.now.plus(SHORTEST_COMMIT_WAIT.max(2 * timeout)));
            cx.outcome = Outcome::Wait(Park::Acknowledged { promise, deadline, runs_again: true });
        }
        Some(true) => {
            job.enter(Phase::Requested, cx.now);
            say(cx, "REQUEST-FAILOVER");
        }
        Some(false) => cx.engine.fail_import(job, "The keys could not be committed in my shard"),
    }
}

/// Asks the source to hold writes back, if the snapshot has ended and no replica is awaited.
fn request_pause_if_due(cx: &mut Cx<'_>, job: &Arc<SlotMigration>) {
    let replication = cx.engine.host().replication();
    let ended = job.catch_up.lock().take_if(|wait| wait.is_over(&replication, cx.now));
    if ended.is_some() {
        job.enter(Phase::WaitingForPaused, cx.now);
        cx.engine.host().expect_slots(job);
        say(cx, "REQUEST-PAUSE");
    }
}

/// Sends a command back to the source, whose own commands are not answered.
fn say(cx: &mut Cx<'_>, word: &str) {
    cx.reply.array(3);
    ["CLUSTER", "SYNCSLOTS", word].iter().for_each(|word| cx.reply.bulk(word.as_bytes()));
    cx.session.keep_reply(cx.reply);
}

/// Lets the command wait until the replicas have all that came, for at most `timeout` milliseconds.
/// This node may fail as soon as it serves the slots. True: the command runs again.
fn awaits_replicas(cx: &mut Cx<'_>, timeout: u64) -> bool {
    let host = cx.engine.host();
    let replicas = host.replication().online();
    if cx.session.replicas_confirmed.take().is_none() && replicas > 0 {
        let promise = Promise { level: Level::Received, replicas, offset: cx.engine.log.offset() };
        if host.acknowledged(promise) < replicas {
            let deadline = Some(cx.now.plus(timeout));
            cx.outcome = Outcome::Wait(Park::Acknowledged { promise, deadline, runs_again: true });
            return true;
        }
    }
    false
}

/// Takes the slots, which the source has released or lets this node claim. A grant does not last
/// long, since the source then lets writes go on.
fn claim(cx: &mut Cx<'_>, job: &Arc<SlotMigration>, is_released: bool) -> Done {
    let engine = cx.engine;
    let timeout = match is_released {
        true => u64::from(cx.config.cluster.manual_failover_timeout),
        false => GRANT_LASTS,
    };
    if engine.migration.slots.prevents_failover.load(Relaxed) {
        job.enter(Phase::Granted, cx.now);
    } else if cx.now.since(job.status().updated) >= timeout {
        engine.fail_import(job, SILENT);
    } else {
        match engine.claim_import(job, is_released) {
            Ok(()) => {}
            Err(CannotTake::NotYet) => {
                return Err(Busy::slot(job.slots.iter().next().unwrap_or(Slot::MIN)).into());
            }
            Err(why) => engine.fail_import(job, &why.to_string()),
        }
    }
    Ok(())
}

/// `ESTABLISH SOURCE id NAME name SLOTSRANGE start end [start end ...]`, in any order.
fn parse_establish(args: Args<'_>) -> Result<(NodeId, NodeId, SlotSet), Fail> {
    let (mut source, mut name, mut slots, mut at) = (None, None, None, 3);
    while at < args.len() {
        let id =
            || NodeId::from_hex(args.get(at + 1).unwrap_or_default()).map_err(|_| Fail::Syntax);
        if args.is(at, "source") && source.is_none() {
            source = Some(id()?);
            at += 2;
        } else if args.is(at, "name") && name.is_none() {
            name = Some(id()?);
            at += 2;
        } else if args.is(at, "slotsrange") && slots.is_none() {
            let (listed, end) = ranges(args, at + 1)?;
            slots = Some(listed);
            at = end;
        } else {
            return Err(Fail::Syntax);
        }
    }
    match (source, name, slots) {
        (Some(source), Some(name), Some(slots)) => Ok((source, name, slots)),
        _ => Err(Fail::Syntax),
    }
}

/// A source announces the slots that it sends from here on.
fn establish(cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (source, name, slots) = parse_establish(args)?;
    let view = routing(cx)?;
    if view.myself().role != ViewRole::Primary {
        return Err(Fail::text("ERR Slot migration can only be used on primary nodes"));
    }
    if view.myself().is_arbiter {
        return Err(Fail::text(ARBITER));
    }
    if view.node(source).is_none() {
        return Err(Fail::text("ERR Target node does not know the source node"));
    }
    let owns = |slot: Slot| view.owner(slot).is_some_and(|owner| owner.id == source);
    if !slots.iter().all(owns) {
        return Err(Fail::text("ERR Target node does not agree about current slot ownership"));
    }
    check_open_slots(cx)?;
    if cx.engine.migration.slots.busy_slot(Operation::Import, &slots).is_some() {
        return Err(Fail::text(
            "ERR Slot is already being imported on the target by a different migration",
        ));
    }
    if cx.session.import.is_some() || cx.session.is_in_transaction() {
        return Err(Fail::Syntax);
    }
    let dropping = cx.engine.migration.slots.dropping();
    if cx.engine.host().is_dropping_keys() || slots.iter().any(|slot| dropping.contains(slot)) {
        // They may be old ones of these slots.
        return Err(Busy::GLOBAL.into());
    }
    // Only now does the view show all that the cluster core knows.
    let view = routing(cx)?;
    if slots.iter().any(|slot| view.undecided.contains(slot) || view.is_mine(slot)) {
        return Err(Fail::text("ERR An earlier handover of these slots is not decided yet"));
    }
    let nodes = (source, view.myself().id);
    let job = SlotMigration::new(name, Operation::Import, slots, nodes, cx.now);
    let retained = cx.engine.host().retained_slots();
    let has_keys = |slot: &Slot| cx.engine.keyspace.peek_len(*slot) > 0;
    if let Some(slot) = job.slots.iter().filter(|slot| retained.contains(*slot)).find(has_keys) {
        return Err(Fail::text(format!(
            "ERR The target has keys in slot {slot} from an unfinished move, and they may be the \
             only copy. To keep them, send the target CLUSTER SETSLOT {slot} IMPORTING {source}, \
             MIGRATE them back, and close the slot by CLUSTER SETSLOT {slot} STABLE. To delete \
             them, send it CLUSTER FLUSHSLOT {slot}."
        )));
    }
    if job.slots.iter().any(|slot| has_keys(&slot)) {
        // Orphaned keys go first. The source may have deleted them, and they would come back.
        cx.engine.host().clean_up(&Arc::new(job));
        return Err(Busy::GLOBAL.into());
    }
    // The voters are asked for a ballot while the data comes, and not while writes wait.
    cx.engine.host().expect_slots(&job);
    cx.reply.ok();
    cx.engine.begin_import(cx.session, job)?;
    cx.session.keep_reply(cx.reply);
    cx.force_propagation();
    Ok(())
}

/// A replica, or a server that loads its append-only file, hears of an import.
fn hear(cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.is(2, "establish") {
        let (source, name, slots) = parse_establish(args)?;
        let target = routing(cx).ok().and_then(|view| view.my_primary()).unwrap_or_default();
        let nodes = (source, target);
        cx.engine.hear_import(SlotMigration::new(name, Operation::Import, slots, nodes, cx.now));
    } else if args.is(2, "finish") {
        // Valkey sends the options in another order, and adds MESSAGE.
        let value_of = |name| (4..args.len()).step_by(2).find(|&at| args.is(at - 1, name));
        let (Some(name), Some(state)) = (value_of("name"), value_of("state")) else {
            return Err(Fail::Syntax);
        };
        let phase = if args.is(state, "success") { Phase::Success } else { Phase::Failed };
        cx.engine.hear_end(args.at(name), phase, cx.now);
    }
    Ok(())
}
