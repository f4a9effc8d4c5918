//! WAIT and WAITAOF: until replicas, or disks, have this client's writes.

use super::GENERIC;
use tessera_engine::{CommandEntry, Cx, Db, Level, Mode, Outcome, Park, Promise};
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags};

pub(super) const WAIT: CommandEntry = CommandEntry::new("wait", 3, wait)
    .flags(Flags::BLOCKING)
    .categories(Categories::CONNECTION)
    .tips(&["request_policy:all_shards", "response_policy:agg_min"])
    .doc(
        GENERIC,
        "3.0.0",
        "O(1)",
        "Waits for replicas to acknowledge this connection's writes.",
        "numreplicas timeout",
    );
pub(super) const WAITAOF: CommandEntry = CommandEntry::new("waitaof", 4, wait_aof)
    .flags(Flags::BLOCKING)
    .categories(Categories::CONNECTION)
    .tips(&["request_policy:all_shards", "response_policy:agg_min"])
    .doc(
        GENERIC,
        "7.2.0",
        "O(1)",
        "Waits for this connection's writes to reach local and replica disks.",
        "numlocal numreplicas timeout",
    );

/// The reply to WAITAOF for this node's own disk while it keeps no append-only file.
pub const WITHOUT_AOF: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

fn wait(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.engine.mode().intersects(Mode::REPLICA) {
        return Err(Fail::text(
            "ERR WAIT cannot be used with replica instances. Please also note that if a replica is configured to be \
             writable (which is not the default) writes to replicas are just local and are not propagated.",
        ));
    }
    let wanted = integer(args.at(1))?;
    let timeout = timeout(cx, args.at(2))?;
    wait_for(cx, Level::Received, usize::try_from(wanted).unwrap_or(0), timeout)
}

fn wait_aof(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let local = integer(args.at(1))?;
    if !(0..=1).contains(&local) {
        return Err(Fail::text("ERR value is out of range, value must between 0 and 1"));
    }
    let replicas = integer(args.at(2)).ok().and_then(|replicas| usize::try_from(replicas).ok());
    let replicas = replicas.ok_or(Fail::text("ERR value is out of range, must be positive"))?;
    let timeout = timeout(cx, args.at(3))?;
    if cx.engine.mode().intersects(Mode::REPLICA) {
        return Err(Fail::text(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just \
             local and are not propagated.",
        ));
    }
    let level = if local == 1 { Level::OnDiskHereToo } else { Level::OnDisk };
    if local == 1 && cx.engine.host().is_on_disk(cx.session.last_write).is_none() {
        return Err(Fail::text(WITHOUT_AOF));
    }
    wait_for(cx, level, replicas, timeout)
}

/// The time that a client is ready to wait, in milliseconds; 0: any.
fn timeout(cx: &Cx<'_>, arg: &[u8]) -> Result<u64, Fail> {
    let timeout =
        integer(arg).map_err(|_| Fail::text("ERR timeout is not an integer or out of range"))?;
    let timeout = u64::try_from(timeout).map_err(|_| Fail::text("ERR timeout is negative"))?;
    if i64::try_from(cx.now.0).ok().and_then(|now| now.checked_add(timeout as i64)).is_none() {
        return Err(Fail::text("ERR timeout is out of range"));
    }
    Ok(timeout)
}

fn wait_for(cx: &mut Cx<'_>, level: Level, replicas: usize, timeout: u64) -> Done {
    // An offset of a replication log that has been left means nothing in this one.
    let offset = cx.session.last_write.min(cx.engine.log.offset());
    let promise = Promise { level, replicas, offset };
    let host = cx.engine.host();
    let acknowledged = host.acknowledged(promise);
    let is_here = host.is_on_disk(offset).unwrap_or(false);
    let is_kept = acknowledged >= replicas && (level != Level::OnDiskHereToo || is_here);
    if is_kept || !cx.may_block {
        reply_to_wait(cx.reply, promise, acknowledged, is_here);
        return Ok(());
    }
    let deadline: Option<Millis> = (timeout > 0).then(|| cx.now.plus(timeout));
    cx.outcome = Outcome::Wait(Park::Acknowledged { promise, deadline, runs_again: false });
    Ok(())
}

/// Replies to a client that has waited: at how many replicas its writes are, and whether they are
/// on this node's disk.
pub fn reply_to_wait(reply: &mut Reply, promise: Promise, replicas: usize, is_here: bool) {
    if promise.level == Level::Received {
        return reply.integer(replicas as i64);
    }
    reply.array(2);
    reply.integer(i64::from(is_here));
    reply.integer(replicas as i64);
}
