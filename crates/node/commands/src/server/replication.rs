//! Primary and replica: who is what, and the commands of which replication is made.

use super::{ALWAYS, ALWAYS_FAST, SERVER};
use tessera_engine::script::slow;
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, FailoverRequest, Outcome};
use tessera_replication::LinkPhase;
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags, Role};

const REPLICAOF_FLAGS: Flags =
    Flags::NO_ASYNC_LOADING.union(Flags::ADMIN).union(Flags::NOSCRIPT).union(Flags::STALE);
const STREAM: Flags =
    Flags::NO_ASYNC_LOADING.union(Flags::ADMIN).union(Flags::NO_MULTI).union(Flags::NOSCRIPT);

pub(super) const ROLE: CommandEntry = CommandEntry::new("role", 1, role)
    .flags(ALWAYS_FAST.union(Flags::NOSCRIPT))
    .categories(Categories::ADMIN.union(Categories::DANGEROUS))
    .doc(SERVER, "2.8.12", "O(1)", "Reports whether this server is a primary or a replica.", "");
pub(super) const REPLICAOF: CommandEntry =
    CommandEntry::new("replicaof", 3, replicaof).flags(REPLICAOF_FLAGS).doc(
        SERVER,
        "5.0.0",
        "O(1)",
        "Makes this server a replica or a primary.",
        "<<host port>|<NO ONE>>",
    );
pub(super) const SLAVEOF: CommandEntry = CommandEntry::new("slaveof", 3, replicaof)
    .flags(REPLICAOF_FLAGS)
    .doc(SERVER, "1.0.0", "O(1)", "The old name of REPLICAOF.", "<<host port>|<NO ONE>>");
pub(super) const FAILOVER: CommandEntry = CommandEntry::new("failover", -1, failover)
    .flags(Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE))
    .doc(
        SERVER,
        "6.2.0",
        "O(1)",
        "Swaps roles with a replica without losing writes.",
        "[TO <host port [FORCE]>] [ABORT] [TIMEOUT milliseconds]",
    );
pub(super) const REPLCONF: CommandEntry = CommandEntry::new("replconf", -1, to_replication)
    .role(Role::Replconf)
    .flags(ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT).union(Flags::ALLOW_BUSY))
    .doc(SERVER, "3.0.0", "O(1)", "Used internally to configure replication.", "");
pub(super) const PSYNC: CommandEntry = CommandEntry::new("psync", -3, to_replication)
    .flags(STREAM)
    .doc(SERVER, "2.8.0", "O(1)", "Starts or resumes replication.", "replicationid offset");
pub(super) const SYNC: CommandEntry = CommandEntry::new("sync", 1, to_replication)
    .flags(STREAM)
    .doc(SERVER, "1.0.0", "O(1)", "Starts replication with the legacy protocol.", "");

fn role(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    if cx.config.sentinel.is_some() {
        let primaries = cx.engine.host().status().sentinel.unwrap_or_default().primaries;
        cx.reply.array(2);
        cx.reply.bulk(b"sentinel");
        cx.reply.array(primaries.len());
        primaries.iter().for_each(|primary| cx.reply.bulk(primary.name.as_bytes()));
        return Ok(());
    }
    let replication = cx.engine.host().replication();
    let offset = cx.engine.log.offset().0 as i64;
    if let Some(primary) = replication.primary.as_ref().filter(|_| !cx.session.is_proxied()) {
        let phase = primary.link.map_or(LinkPhase::Connect, |link| link.phase);
        cx.reply.array(5);
        cx.reply.bulk(b"slave");
        cx.reply.bulk(primary.host.as_bytes());
        cx.reply.integer(i64::from(primary.port));
        cx.reply.bulk(phase.name().as_bytes());
        cx.reply.integer(if phase == LinkPhase::Connected { offset } else { -1 });
        return Ok(());
    }
    cx.reply.array(3);
    cx.reply.bulk(b"master");
    cx.reply.integer(offset);
    if cx.session.is_proxied() {
        // The normal port of a replica would reply MOVED.
        cx.reply.array(0);
        return Ok(());
    }
    cx.reply.array(replication.online());
    for replica in replication.replicas.iter().filter(|replica| replica.is_online) {
        cx.reply.array(3);
        cx.reply.bulk(replica.ip.as_bytes());
        cx.reply.bulk(replica.port.to_string().as_bytes());
        cx.reply.bulk(replica.offset.to_string().as_bytes());
    }
    Ok(())
}

fn replicaof(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.config.cluster.enabled {
        return Err(Fail::text("ERR REPLICAOF not allowed in cluster mode."));
    }
    if let Some(busy) = slow::busy_health(cx.engine) {
        // The change of role would wait for the script.
        return Err(busy);
    }
    let client = &cx.session.info;
    cx.outcome = if args.is(1, "no") && args.is(2, "one") {
        cx.engine.host().replicate(client, None, cx.may_block)?
    } else {
        let port = integer(args.at(2)).ok().and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or(Fail::text("ERR Invalid master port"))?;
        let host =
            std::str::from_utf8(args.at(1)).map_err(|_| Fail::text("ERR Invalid master host"))?;
        cx.engine.host().replicate(client, Some((host, port)), cx.may_block)?
    };
    if cx.outcome == Outcome::Next {
        cx.reply.ok();
    }
    Ok(())
}

fn parse_failover(args: Args<'_>) -> Result<FailoverRequest, Fail> {
    let mut request = FailoverRequest::default();
    if args.len() == 2 && args.is(1, "abort") {
        request.abort = true;
        return Ok(request);
    }
    let mut at = 1;
    while at < args.len() {
        if args.is(at, "timeout") && at + 1 < args.len() && request.timeout == 0 {
            let timeout = u64::try_from(integer(args.at(at + 1))?).unwrap_or(0);
            if timeout == 0 {
                return Err(Fail::text("ERR FAILOVER timeout must be greater than 0"));
            }
            request.timeout = timeout;
            at += 2;
        } else if args.is(at, "to") && at + 2 < args.len() && request.to.is_none() {
            let port = u16::try_from(integer(args.at(at + 2))?);
            let port = port.map_err(|_| Fail::text("ERR value is out of range"))?;
            request.to = Some((String::from_utf8_lossy(args.at(at + 1)).into_owned(), port));
            at += 3;
        } else if args.is(at, "force") && !request.force {
            request.force = true;
            at += 1;
        } else {
            return Err(Fail::Syntax);
        }
    }
    Ok(request)
}

fn failover(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.config.cluster.enabled {
        return Err(Fail::text("ERR FAILOVER not allowed in cluster mode."));
    }
    cx.defer(Task::FailOver(parse_failover(args)?))
}

/// The connection itself changes its nature, which is not the engine's business.
fn to_replication(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.outcome = Outcome::Replication;
    Ok(())
}
