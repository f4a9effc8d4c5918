//! Collects each node's report about itself, for `status`, `doctor` and `watch`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use tessera_client::{Reply, info_field};
use tessera_config::cgroup::MemoryLimit;
use tessera_slot::{Slot, SlotSet};

use crate::accounts::{WorkingMemory, data_memory};
use crate::autopilot::Autopilot;
use crate::checkup::Checkup;
use crate::durability::{Durability, SyncSettings};
use crate::transfer::{self, Transfer};
use crate::view::{SeenNode, myself, parse_nodes};
use crate::voting::Voting;
use crate::{Query, Refusal};

/// One node's report about itself, from INFO, CLUSTER INFO and CLUSTER NODES.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeStatus {
    /// Its address as `host:port`, or its name after [`Survey::use_host_names`].
    pub place: String,
    /// The host of its address.
    pub host: String,
    /// Its `cluster-announce-hostname`; empty if it has none.
    pub hostname: String,
    /// Its node id.
    pub id: String,
    /// Its primary's id; `None`: it is one.
    pub replica_of: Option<String>,
    /// The slots that it serves.
    pub slots: SlotSet,
    /// Whether slots are on their way from it or to it.
    pub has_open_slots: bool,
    /// The undecided slots that its shard has released. Only `status` and `doctor` ask.
    pub released: SlotSet,
    /// The undecided slots that were released to its shard. Only `status` and `doctor` ask.
    pub incoming: SlotSet,
    /// The number of keys in database 0.
    pub keys: i64,
    /// The bytes of its data, which count toward `maxmemory`.
    pub memory: i64,
    /// The rest of its `used_memory`.
    pub working: WorkingMemory,
    /// Its `maxmemory`, in bytes; 0: no limit.
    pub memory_limit: i64,
    /// The node has derived that limit from its machine, and evicts nothing.
    pub has_automatic_limit: bool,
    /// Its `maxmemory-policy`.
    pub policy: String,
    /// The memory limit of its cgroup; `None`: it has none, or does not report it.
    pub cgroup_limit: Option<MemoryLimit>,
    /// The memory of its machine, in bytes; 0: it does not report it.
    pub machine_memory: i64,
    /// The size of its data directory's file system, in bytes; 0: it does not report it.
    pub disk_size: i64,
    /// The device number of that file system.
    pub disk_device: String,
    /// Commands a second.
    pub rate: i64,
    /// Its replication offset, in bytes.
    pub offset: i64,
    /// A replica: whether it is connected to its primary.
    pub is_linked: bool,
    /// Whether `cluster-replica-no-failover` keeps it from being elected.
    pub never_fails_over: bool,
    /// Whether it has run scripts across shards.
    pub has_spanning_scripts: bool,
    /// Its report about the voters.
    pub voting: Voting,
    /// Its report about autopilot; `None`: that is off.
    pub autopilot: Option<Autopilot>,
    /// The resyncs, backups and slot moves that it is sending.
    pub transfers: Vec<Transfer>,
    /// Such as `tessera 0.1.0`.
    pub version: String,
    /// How far its clock is before that of this machine, in milliseconds.
    pub clock: i64,
    /// Its availability zone; empty: it does not say.
    pub zone: String,
    /// The nodes that it does not reach, by their addresses.
    pub unreached: Vec<String>,
    /// The ids of the nodes that it reaches, and still counts as failed.
    pub distrusted: Vec<String>,
    /// Why it refuses writes; `None`: it takes them. Only `status` and `doctor` ask.
    pub refusal: Option<String>,
    /// Its totals and its heaviest slots; `None`: it does not measure them, or has no slots. Only
    /// `status` and `doctor` ask.
    pub usage: Option<crate::usage::NodeUsage>,
    /// Whether it writes an append-only file.
    pub has_append_only_file: bool,
    /// Whether its last write to that file, or its last snapshot, has failed.
    pub has_disk_error: bool,
    /// The state of durable writes; `None`: it does not know them.
    pub durability: Option<Durability>,
    /// Its directives for them; `None`: it does not say. Only `status` and `doctor` ask.
    pub sync_settings: Option<SyncSettings>,
    /// Its certificates and undecided transactions. Only `status` and `doctor` ask.
    pub checkup: Checkup,
    /// The numbers of its keys that no client can reach, by slot. Only `status` and `doctor` ask.
    pub unreachable_keys: BTreeMap<Slot, u64>,
}

impl NodeStatus {
    /// Its directives for durable writes, unless they are off or its shard cannot follow them.
    pub(crate) fn sync_settings_in_force(&self) -> Option<SyncSettings> {
        let is_off = |report: &Durability| report.is_suspended() || report.is_off_on_purpose();
        let is_off = self.durability.as_ref().is_some_and(is_off);
        self.sync_settings.filter(|settings| settings.target != 0 && !is_off)
    }

    /// Takes the figures that change all the time from a newer reply to INFO.
    pub fn refresh(&mut self, info: &str) {
        let new = read(info, 0);
        (self.keys, self.memory, self.rate) = (new.keys, new.memory, new.rate);
        self.working = new.working;
        (self.offset, self.is_linked, self.durability) =
            (new.offset, new.is_linked, new.durability);
    }

    /// Takes its view of the others, at this time of its clock in Unix milliseconds.
    fn note_links(&mut self, seen: &[SeenNode], now: i64) {
        /// A node that is reached answers a ping within this many milliseconds.
        const ANSWERS_WITHIN: i64 = 1000;
        for other in seen.iter().filter(|other| other.port != 0 && !other.host.is_empty()) {
            let is_late = other.ping_sent > 0 && now - other.ping_sent as i64 > ANSWERS_WITHIN;
            if !other.linked || other.has_flag("fail?") || other.failing && is_late {
                self.unreached.push(format!("{}:{}", other.host, other.port));
            } else if other.failing {
                self.distrusted.push(other.id.clone());
            }
        }
    }

    /// Whether it only votes, and refuses slots and replicas.
    pub fn is_arbiter(&self) -> bool {
        self.voting.arbiters.contains(&self.id)
    }

    /// The id of its shard's primary, which may be its own.
    pub(crate) fn primary_id(&self) -> &str {
        self.replica_of.as_ref().unwrap_or(&self.id)
    }
}

/// A node that cannot be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Its address as `host:port`.
    pub place: String,
    /// The host of that address; empty if the cluster has lost it (`noaddr`).
    pub host: String,
    /// The host name that it has announced; empty if it has none.
    pub hostname: String,
    /// Its node id.
    pub id: String,
    /// The primary that it followed, as others say.
    pub primary: Option<String>,
    /// The slots that others hold to be its own.
    pub slots: SlotSet,
    /// The error with which it refuses to be asked, although it runs.
    pub refusal: Option<String>,
}

impl Missing {
    /// A node as another one describes it.
    pub(crate) fn of(seen: SeenNode) -> Missing {
        let (place, slots) = (format!("{}:{}", seen.host, seen.port), seen.slots());
        let SeenNode { host, hostname, id, primary, .. } = seen;
        Missing { place, host, hostname, id, primary, slots, refusal: None }
    }
}

/// The status of all nodes of a cluster. Everything that shows or judges a cluster reads this.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Survey {
    /// Shard by shard: the primary, then its replicas. Arbiters come last.
    pub nodes: Vec<NodeStatus>,
    /// The nodes that cannot be reached.
    pub missing: Vec<Missing>,
    /// Whether all nodes agree on who serves which slots.
    pub agrees: bool,
}

impl Survey {
    /// Puts the nodes into their order.
    pub fn of(mut nodes: Vec<NodeStatus>, missing: Vec<Missing>, agrees: bool) -> Survey {
        let first_slots: BTreeMap<String, usize> =
            nodes.iter().map(|node| (node.id.clone(), first_slot(node))).collect();
        nodes.sort_by_key(|node| {
            let primary = node.replica_of.as_ref().unwrap_or(&node.id);
            let slot = first_slots.get(primary).copied().unwrap_or(usize::MAX);
            (
                slot,
                node.is_arbiter(),
                primary.clone(),
                node.replica_of.is_some(),
                node.place.clone(),
            )
        });
        Survey { nodes, missing, agrees }
    }

    /// The primaries, each with its replicas. Arbiters and spares are not among them.
    pub fn shards(&self) -> Vec<(&NodeStatus, Vec<&NodeStatus>)> {
        let primaries =
            self.nodes.iter().filter(|node| node.replica_of.is_none() && !node.is_arbiter());
        let primaries = primaries.filter(|node| !self.is_spare(node));
        let replicas = |id: &String| {
            self.nodes.iter().filter(|node| node.replica_of.as_ref() == Some(id)).collect()
        };
        primaries.map(|primary| (primary, replicas(&primary.id))).collect()
    }

    /// The rule in force and the voters.
    pub fn voting(&self) -> Voting {
        Voting::prevailing(&self.nodes)
    }

    /// Whether durable writes are on or suspended in any shard.
    pub fn is_durable(&self) -> bool {
        let mut reports = self.nodes.iter().filter_map(|node| node.durability.as_ref());
        reports.any(|report| report.is_on() || report.is_suspended())
    }

    /// The ids of the nodes that shards wait for, by the id of each shard's primary. Only the
    /// reports of the chosen nodes count.
    pub(crate) fn waiting_shards(
        &self,
        is_chosen: impl Fn(&NodeStatus) -> bool,
    ) -> BTreeMap<&str, BTreeSet<&String>> {
        let mut shards: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| is_chosen(node)) {
            for awaited in node.durability.iter().flat_map(|report| &report.waiting_for) {
                shards.entry(node.primary_id()).or_default().insert(awaited);
            }
        }
        shards
    }

    /// The address of the node with this id, or the id itself if no node has it.
    pub(crate) fn place_of<'a>(&'a self, id: &'a str) -> &'a str {
        let replying = self.nodes.iter().map(|node| (&node.id, &node.place));
        let mut all = replying.chain(self.missing.iter().map(|node| (&node.id, &node.place)));
        all.find(|(known, _)| *known == id).map_or(id, |(_, place)| place)
    }

    /// The addresses of the nodes with these ids, in order and with commas between them.
    pub fn places_of<'a>(&'a self, ids: impl IntoIterator<Item = &'a String>) -> String {
        let mut places: Vec<&str> = ids.into_iter().map(|id| self.place_of(id)).collect();
        places.sort_unstable();
        places.join(", ")
    }
}

/// Asks a node about itself; gives how it sees the cluster, too.
pub fn ask<Q: Query>(
    session: &mut Q,
    host: &str,
    port: u16,
) -> Result<(NodeStatus, Vec<SeenNode>), Q::Error> {
    let mut ask = |words: &[&str]| match session.ask(words)? {
        Reply::Error(why) => Err(Q::Error::from(Refusal::new(format!("{host}:{port}"), &why))),
        reply => Ok(reply.text().unwrap_or_default()),
    };
    let sent = SystemTime::now();
    let info = ask(&["INFO"])?;
    // The node read its clock about half-way through the round trip.
    let now = sent + sent.elapsed().unwrap_or_default() / 2;
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    let seen = parse_nodes(&ask(&["CLUSTER", "NODES"])?).unwrap_or_default();
    let mut status = read(&info, now);
    status.note_links(&seen, now + status.clock);
    let cluster = session.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    status.voting = Voting::read(&cluster);
    status.autopilot = Autopilot::ask(session, &cluster)?;
    if transfer::are_reported(&status) {
        status.transfers = transfer::ask(session)?;
    }
    if let Some(own) = myself(&seen) {
        status.id = own.id.clone();
        status.hostname = own.hostname.clone();
        status.replica_of = own.primary.clone();
        status.slots = own.slots();
        status.never_fails_over = own.has_flag("nofailover");
        status.has_open_slots = !own.migrating.is_empty() || !own.importing.is_empty();
    }
    Ok((NodeStatus { place: format!("{host}:{port}"), host: host.to_owned(), ..status }, seen))
}

/// A directive's value; `None`: the node does not report it.
pub(crate) fn setting<Q: Query>(session: &mut Q, name: &str) -> Result<Option<String>, Q::Error> {
    Ok(session.ask(&["CONFIG", "GET", name])?.field(name).and_then(Reply::text))
}

/// A node's directives for durable writes; `None`: it does not report them.
pub fn sync_settings<Q: Query>(session: &mut Q) -> Result<Option<SyncSettings>, Q::Error> {
    let count = |value: String| if value == "auto" { Some(-1) } else { value.parse().ok() };
    let Some(target) = setting(session, "target-sync-replicas")?.and_then(count) else {
        return Ok(None);
    };
    let minimum = setting(session, "min-sync-replicas")?.and_then(|count| count.parse().ok());
    let is_eligible = setting(session, "sync-eligible")?.is_none_or(|value| value == "yes");
    Ok(Some(SyncSettings { target, minimum: minimum.unwrap_or(0), is_eligible }))
}

/// The `min-replicas-to-write` of a primary that has fewer good replicas than that.
pub(crate) fn lacks_replicas<Q: Query>(session: &mut Q) -> Result<Option<u64>, Q::Error> {
    let info = session.ask(&["INFO", "replication"])?.text().unwrap_or_default();
    // INFO has this field only if at least one replica is wanted.
    let good = info_field(&info, "min_slaves_good_slaves").and_then(|good| good.parse().ok());
    let Some(good): Option<u64> = good else { return Ok(None) };
    let wanted = setting(session, "min-replicas-to-write")?.and_then(|count| count.parse().ok());
    Ok(Some(wanted.unwrap_or(1)).filter(|wanted| *wanted > good))
}

/// Why a primary refuses writes; `None`: it accepts them.
pub fn write_refusal<Q: Query>(session: &mut Q) -> Result<Option<String>, Q::Error> {
    if let Some(wanted) = lacks_replicas(session)? {
        let why = format!("min-replicas-to-write is {wanted}, and fewer replicas are good");
        return Ok(Some(format!("{why} (NOREPLICAS)")));
    }
    let info = session.ask(&["INFO"])?.text().unwrap_or_default();
    let is = |name: &str, value: &str| info_field(&info, name) == Some(value);
    let status = read(&info, 0);
    // These policies evict only keys that expire.
    let has_no_victim = status.policy.starts_with("volatile") && info.contains(",expires=0,");
    let why = if is("aof_enabled", "1") && is("aof_last_write_status", "err") {
        "it cannot write its append-only file (MISCONF)"
    } else if is("rdb_last_bgsave_status", "err")
        && setting(session, "stop-writes-on-bgsave-error")?.is_none_or(|stops| stops == "yes")
        && setting(session, "save")?.is_none_or(|rules| !rules.is_empty())
    {
        "its last snapshot has failed (MISCONF)"
    } else if has_no_victim && (1..status.memory).contains(&status.memory_limit) {
        "its memory is full, and maxmemory-policy finds no key to evict (OOM)"
    } else {
        return Ok(None);
    };
    Ok(Some(why.to_owned()))
}

/// How many bytes a replica lacks; `None`: it is a primary.
pub fn lag(survey: &Survey, node: &NodeStatus) -> Option<i64> {
    let primary = survey.nodes.iter().find(|one| Some(&one.id) == node.replica_of.as_ref())?;
    Some((primary.offset - node.offset).max(0))
}

/// All nodes, for programs.
pub fn nodes_json(survey: &Survey) -> serde_json::Value {
    survey.nodes.iter().map(|node| json(survey, node)).collect()
}

fn json(survey: &Survey, node: &NodeStatus) -> serde_json::Value {
    let ranges: Vec<String> = node.slots.ranges().map(|range| range.to_string()).collect();
    let mut all = serde_json::json!({
        "id": node.id,
        "address": node.place,
        "hostname": node.hostname,
        "follows": node.replica_of,
        "slots": ranges,
        "keys": node.keys,
        "memory": node.memory.saturating_add(node.working.bytes),
        "data_memory": node.memory,
        "working_memory": node.working.json(),
        "memory_limit": node.memory_limit,
        "commands_per_second": node.rate,
        "lag": lag(survey, node),
        "linked": node.replica_of.as_ref().map(|_| node.is_linked),
        "version": node.version,
        "zone": node.zone,
    });
    if survey.is_durable() {
        all["durability"] = node.durability.as_ref().map(Durability::json).into();
    }
    all
}

fn first_slot(node: &NodeStatus) -> usize {
    node.slots.iter().next().map_or(usize::MAX, |slot| slot.index())
}

/// Reads INFO. `now`: this machine's clock at that moment, in milliseconds since 1970.
fn read(info: &str, now: i64) -> NodeStatus {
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
    let cgroup_limit = number("cgroup_memory_limit");
    NodeStatus {
        keys: keys.unwrap_or(0),
        memory: data_memory(info),
        working: WorkingMemory::read(info),
        memory_limit: number("maxmemory"),
        has_automatic_limit: text("maxmemory_source") == "auto",
        policy: text("maxmemory_policy"),
        cgroup_limit: (cgroup_limit > 0).then_some(MemoryLimit(cgroup_limit as u64)),
        machine_memory: number("total_system_memory"),
        disk_size: number("data_disk_bytes"),
        disk_device: text("data_disk_device"),
        rate: number("instantaneous_ops_per_sec"),
        offset: number(if is_replica { "slave_repl_offset" } else { "master_repl_offset" }),
        is_linked: info_field(info, "master_link_status") == Some("up"),
        version: version.unwrap_or_default(),
        // Old servers do not tell the time here.
        clock: if clock == 0 { 0 } else { clock - now },
        zone: text("availability_zone"),
        has_spanning_scripts: number("proxy_scripts") > 0,
        has_append_only_file: number("aof_enabled") == 1,
        has_disk_error: text("aof_last_write_status") == "err"
            || text("rdb_last_bgsave_status") == "err",
        durability: Durability::read(info),
        ..NodeStatus::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_becomes_a_status() {
        let info = "redis_version:7.2.4\r\nvalkey_version:9.1.0\r\nserver_time_usec:5000000\r\n\
                    used_memory:350\r\nmem_not_counted_for_evict:250\r\n\
                    maxmemory:200\r\nmaxmemory_policy:noeviction\r\n\
                    role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:7\r\n\
                    db0:keys=3,expires=0,avg_ttl=0\r\n";
        let status = read(info, 4000);
        assert_eq!(
            (status.keys, status.memory, status.memory_limit, status.offset),
            (3, 100, 200, 7)
        );
        assert_eq!((status.version.as_str(), status.clock), ("valkey 9.1.0", 1000));
        assert!(status.is_linked);
        assert_eq!(status.cgroup_limit, None);
        assert_eq!(read("cgroup_memory_limit:0\r\n", 0).cgroup_limit, None);
        assert_eq!(read("cgroup_memory_limit:9\r\n", 0).cgroup_limit, Some(MemoryLimit(9)));
        assert_eq!(read("redis_version:6.2.0\r\n", 4000).clock, 0);
    }
}
