//! Collects each node's report about itself, for `status` and `doctor`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use tessera_client::{Reply, info_field};
use tessera_slot::SlotSet;

use super::nodes::{Cluster, Missing};
use crate::console::options::text;
use crate::console::session::{Failure, Session};
use crate::up::view::{SeenNode, parse_nodes};

/// One node's report about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Facts {
    pub(super) place: String,
    pub(super) host: String,
    pub(super) id: String,
    /// Its primary's id; `None`: it is one.
    pub(super) follows: Option<String>,
    pub(super) slots: SlotSet,
    /// Whether slots are on their way from it or to it.
    pub(super) has_open_slots: bool,
    pub(super) keys: i64,
    /// Bytes.
    pub(super) memory: i64,
    /// Bytes; 0: no limit.
    pub(super) memory_limit: i64,
    /// The eviction policy that applies at that limit.
    pub(super) policy: String,
    /// Commands a second.
    pub(super) rate: i64,
    /// How much of the history it has, in bytes.
    pub(super) offset: i64,
    /// A replica: whether it is connected to its primary.
    pub(super) is_linked: bool,
    /// Such as `tessera 0.1.0`.
    pub(super) version: String,
    /// How far its clock is before that of this machine, in milliseconds.
    pub(super) clock: i64,
    /// Where it is, in its own words; empty: it does not say.
    pub(super) zone: String,
    /// The nodes that it does not reach, by their addresses.
    pub(super) unreached: Vec<String>,
    /// Why it refuses writes; `None`: it takes them. Only `status` and `doctor` ask.
    pub(super) refusal: Option<String>,
}

/// A whole cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Survey {
    /// Shard by shard: the primary, then its replicas.
    pub(super) nodes: Vec<Facts>,
    /// The nodes that cannot be reached.
    pub(super) missing: Vec<Missing>,
    pub(super) agrees: bool,
}

impl Survey {
    /// Asks all nodes.
    pub(super) fn make(cluster: &mut Cluster) -> Result<Survey, Failure> {
        let agrees = super::check::agree(cluster)?;
        let mut nodes = Vec::new();
        for node in &mut cluster.nodes {
            let (host, port) = (node.host.clone(), node.port);
            let facts = ask(node.session(), &host, port)?.0;
            let refusal = if facts.slots.is_empty() { None } else { refusal(node.session())? };
            nodes.push(Facts { refusal, ..facts });
        }
        Ok(Survey::of(nodes, cluster.missing.clone(), agrees))
    }

    /// Puts the nodes into their order.
    pub(super) fn of(mut nodes: Vec<Facts>, missing: Vec<Missing>, agrees: bool) -> Survey {
        let first_slots: BTreeMap<String, usize> =
            nodes.iter().map(|node| (node.id.clone(), first_slot(node))).collect();
        nodes.sort_by_key(|node| {
            let primary = node.follows.as_ref().unwrap_or(&node.id);
            let slot = first_slots.get(primary).copied().unwrap_or(usize::MAX);
            (slot, primary.clone(), node.follows.is_some(), node.place.clone())
        });
        Survey { nodes, missing, agrees }
    }

    /// The primaries, each with its replicas.
    pub(super) fn shards(&self) -> Vec<(&Facts, Vec<&Facts>)> {
        let primaries = self.nodes.iter().filter(|node| node.follows.is_none());
        let replicas = |id: &String| {
            self.nodes.iter().filter(|node| node.follows.as_ref() == Some(id)).collect()
        };
        primaries.map(|primary| (primary, replicas(&primary.id))).collect()
    }
}

/// Asks a node about itself; gives how it sees the cluster, too.
pub(super) fn ask(
    session: &mut Session,
    host: &str,
    port: u16,
) -> Result<(Facts, Vec<SeenNode>), Failure> {
    let mut answer = |words: &[&str]| match session.ask(words)? {
        Reply::Error(why) => {
            Err(Failure::Said(format!("Node {host}:{port} replied with error:\n{}", text(&why))))
        }
        reply => Ok(reply.text().unwrap_or_default()),
    };
    let sent = SystemTime::now();
    let info = answer(&["INFO"])?;
    // The answer was made half-way between question and answer.
    let now = sent + sent.elapsed().unwrap_or_default() / 2;
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    let seen = parse_nodes(&answer(&["CLUSTER", "NODES"])?).unwrap_or_default();
    let unreached = seen.iter().filter(|other| !other.linked && other.port != 0);
    let unreached = unreached.map(|other| format!("{}:{}", other.host, other.port)).collect();
    let mut facts = read(&info, now);
    if let Some(own) = seen.iter().find(|node| node.myself) {
        facts.id = own.id.clone();
        facts.follows = own.primary.clone();
        facts.slots = own.slots();
        facts.has_open_slots = !own.migrating.is_empty() || !own.importing.is_empty();
    }
    Ok((Facts { place: format!("{host}:{port}"), host: host.to_owned(), unreached, ..facts }, seen))
}

/// A directive's value; `None`: the node does not tell.
fn setting(session: &mut Session, name: &str) -> Result<Option<String>, Failure> {
    Ok(session.ask(&["CONFIG", "GET", name])?.field(name).and_then(Reply::text))
}

/// The `min-replicas-to-write` of a primary that has fewer good replicas than that.
pub(super) fn lacks_replicas(session: &mut Session) -> Result<Option<u64>, Failure> {
    let info = session.ask(&["INFO", "replication"])?.text().unwrap_or_default();
    // INFO has this field only if at least one replica is wanted.
    let good = info_field(&info, "min_slaves_good_slaves").and_then(|good| good.parse().ok());
    let Some(good): Option<u64> = good else { return Ok(None) };
    let wanted = setting(session, "min-replicas-to-write")?.and_then(|count| count.parse().ok());
    Ok(Some(wanted.unwrap_or(1)).filter(|wanted| *wanted > good))
}

/// Why a primary refuses writes.
fn refusal(session: &mut Session) -> Result<Option<String>, Failure> {
    if let Some(wanted) = lacks_replicas(session)? {
        let why = format!("min-replicas-to-write is {wanted}, and fewer replicas are good");
        return Ok(Some(format!("{why} (NOREPLICAS)")));
    }
    let info = session.ask(&["INFO"])?.text().unwrap_or_default();
    let is = |name: &str, value: &str| info_field(&info, name) == Some(value);
    let facts = read(&info, 0);
    // These policies evict only keys that expire.
    let has_no_victim = facts.policy.starts_with("volatile") && info.contains(",expires=0,");
    let why = if is("aof_enabled", "1") && is("aof_last_write_status", "err") {
        "it cannot write its append-only file (MISCONF)"
    } else if is("rdb_last_bgsave_status", "err")
        && setting(session, "stop-writes-on-bgsave-error")?.is_none_or(|stops| stops == "yes")
        && setting(session, "save")?.is_none_or(|rules| !rules.is_empty())
    {
        "its last snapshot has failed (MISCONF)"
    } else if has_no_victim && (1..facts.memory).contains(&facts.memory_limit) {
        "its memory is full, and maxmemory-policy finds no key to evict (OOM)"
    } else {
        return Ok(None);
    };
    Ok(Some(why.to_owned()))
}

fn first_slot(node: &Facts) -> usize {
    node.slots.iter().next().map_or(usize::MAX, |slot| slot.index())
}

/// Reads INFO. `now`: this machine's clock at that moment, in milliseconds since 1970.
fn read(info: &str, now: i64) -> Facts {
    let text = |name| info_field(info, name).unwrap_or_default().to_owned();
    let number = |name| info_field(info, name).and_then(|value| value.parse().ok()).unwrap_or(0);
    let versions = ["tessera_version", "valkey_version", "redis_version"];
    let version = versions.iter().find_map(|name| {
        let product = name.split('_').next()?;
        info_field(info, name).map(|version| format!("{product} {version}"))
    });
    let keys = info.lines().find_map(|line| line.strip_prefix("db0:keys="));
    let keys = keys.and_then(|line| line.split(',').next()?.parse().ok());
    let is_replica = info_field(info, "role") == Some("slave");
    let clock = number("server_time_usec") / 1000;
    Facts {
        keys: keys.unwrap_or(0),
        memory: number("used_memory"),
        memory_limit: number("maxmemory"),
        policy: text("maxmemory_policy"),
        rate: number("instantaneous_ops_per_sec"),
        offset: number(if is_replica { "slave_repl_offset" } else { "master_repl_offset" }),
        is_linked: info_field(info, "master_link_status") == Some("up"),
        version: version.unwrap_or_default(),
        // Old servers do not tell the time here.
        clock: if clock == 0 { 0 } else { clock - now },
        zone: text("availability_zone"),
        ..Facts::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_becomes_facts() {
        let info = "redis_version:7.2.4\r\nvalkey_version:9.1.0\r\nserver_time_usec:5000000\r\n\
                    used_memory:100\r\nmaxmemory:200\r\nmaxmemory_policy:noeviction\r\n\
                    role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:7\r\n\
                    db0:keys=3,expires=0,avg_ttl=0\r\n";
        let facts = read(info, 4000);
        assert_eq!((facts.keys, facts.memory, facts.memory_limit, facts.offset), (3, 100, 200, 7));
        assert_eq!((facts.version.as_str(), facts.clock), ("valkey 9.1.0", 1000));
        assert!(facts.is_linked);
        assert_eq!(read("redis_version:6.2.0\r\n", 4000).clock, 0);
    }
}
