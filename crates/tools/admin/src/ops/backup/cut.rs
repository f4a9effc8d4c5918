//! The cut: all primaries begin their snapshots while no write runs anywhere.
//!
//! Tessera nodes hold writes with CLUSTER CUT. Other nodes get a CLIENT PAUSE that runs out by
//! itself. Each step is sent to all nodes before a reply is read, so a large cluster waits no
//! longer than a small one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use tessera_client::cluster::{Link, LinkError};
use tessera_client::snapshot::read_line;
use tessera_client::{Reply, info_field};
use tessera_slot::SlotSet;

use super::Setback;
use crate::ops::manifest::Cut;
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::{Context, Error, text};

/// The longest wait of writes in the first attempt, in milliseconds. A pause lasts all of it.
const FIRST_WAIT: u64 = 125;
/// How often that wait is doubled.
const DOUBLINGS: u32 = 4;
/// How long other snapshots are waited for.
const LONGEST_SAVE: Duration = Duration::from_secs(3600);
const DELAY: &str = "repl-diskless-sync-delay";

/// How a node keeps writes away from the cut.
#[derive(Clone, PartialEq, Eq)]
enum Way {
    Hold,
    /// With the value of [`DELAY`], which is 0 during the cut.
    Pause(String),
    None,
}

/// A primary, and the connection on which its snapshot comes.
pub(super) struct Source {
    /// Its place among the cluster's nodes.
    pub(super) node: usize,
    pub(super) stream: Link,
    /// The first line of the reply to SYNC or PSYNC.
    pub(super) first_line: Vec<u8>,
    /// The bytes of the node's data, as an estimate of the snapshot's size.
    pub(super) data_memory: u64,
    way: Way,
}

/// A cut whose snapshots have begun.
pub(super) struct Taken {
    pub(super) kind: Cut,
    pub(super) time: SystemTime,
    /// How long writes have waited at most.
    pub(super) held: Duration,
    /// The time within which all snapshots have begun.
    pub(super) spread: Duration,
}

/// The longest wait of writes after so many attempts whose wait was too short.
pub(super) fn wait_after(late: u32) -> Duration {
    Duration::from_millis(FIRST_WAIT << late.min(DOUBLINGS))
}

/// The kind of cut that these sources can give.
pub(super) fn kind_of(sources: &[Source]) -> Cut {
    match () {
        () if sources.iter().all(|source| source.way == Way::Hold) => Cut::Consistent,
        () if sources.iter().all(|source| source.way != Way::None) => Cut::Paused,
        () => Cut::Separate,
    }
}

/// Connects to the primaries, and waits until each could begin a snapshot at once.
pub(super) fn prepare(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    is_separate: bool,
    delays: &mut BTreeMap<String, String>,
) -> Result<Vec<Source>, Setback> {
    let mut sources = Vec::new();
    for (at, node) in cluster.nodes.iter_mut().enumerate().filter(|(_, node)| node.is_primary()) {
        let way = if is_separate { Way::None } else { way_of(node, delays)? };
        let stream = cx.connector.open(&node.host, node.port)?;
        let data_memory = node.data_memory()?;
        sources.push(Source { node: at, stream, first_line: Vec::new(), data_memory, way });
    }
    if kind_of(&sources) == Cut::Separate {
        sources.iter_mut().for_each(|source| source.way = Way::None);
    }
    for source in &mut sources {
        let cut = (source.way == Way::Hold).then_some(["rdb-cut", "1"]);
        for [option, value] in [["capa", "eof"], ["rdb-only", "1"]].into_iter().chain(cut) {
            // A user who may not send REPLCONF still gets a snapshot, but none of a cut.
            let reply = source.stream.ask(&["REPLCONF", option, value])?;
            if let (Reply::Error(why), Some(_)) = (reply, cut) {
                cx.warn(&cluster.nodes[source.node].refusal(&why).to_string());
                return prepare(cx, cluster, true, delays);
            }
        }
    }
    await_idle(cx, cluster, &sources)?;
    Ok(sources)
}

fn way_of(node: &mut Node, delays: &mut BTreeMap<String, String>) -> Result<Way, Setback> {
    match node.try_ask(&["CLUSTER", "CUT", "ANNOUNCE"])? {
        Reply::Error(why) if why.starts_with(b"LOADING") || why.starts_with(b"BUSY") => {
            return Err(node.refusal(&why).into());
        }
        Reply::Error(_) => {}
        _ => return Ok(Way::Hold),
    }
    let delay = match node.try_ask(&["CONFIG", "GET", DELAY])? {
        Reply::Array(pair) => pair.get(1).and_then(Reply::text),
        _ => None,
    };
    let Some(delay) = delay else { return Ok(Way::None) };
    // An earlier attempt may have left its own value behind.
    let delay = delays.entry(node.id.clone()).or_insert(delay).clone();
    // These change nothing, and show whether the user has the rights.
    for probe in [["CONFIG", "SET", DELAY, &delay], ["CLIENT", "PAUSE", "0", "WRITE"]] {
        if matches!(node.try_ask(&probe)?, Reply::Error(_)) {
            return Ok(Way::None);
        }
    }
    Ok(Way::Pause(delay))
}

/// Waits until no primary writes a snapshot. Tessera nodes begin no automatic one meanwhile.
fn await_idle(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    sources: &[Source],
) -> Result<(), Setback> {
    const SIGNS: [&str; 3] =
        ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "current_save_keys_total"];
    let (begun, mut is_said) = (Instant::now(), false);
    loop {
        cx.check_stop()?;
        let mut busy = None;
        for source in sources.iter().filter(|source| source.way != Way::None) {
            let node = &mut cluster.nodes[source.node];
            if source.way == Way::Hold {
                node.ask(&["CLUSTER", "CUT", "ANNOUNCE"])?;
            }
            let info = node.try_ask(&["INFO", "persistence"])?.text().unwrap_or_default();
            if SIGNS.iter().any(|sign| info_field(&info, sign).is_some_and(|it| it != "0")) {
                busy = Some(node.place());
            }
        }
        let Some(place) = busy else { return Ok(()) };
        if begun.elapsed() > LONGEST_SAVE {
            return Err(Setback::Fatal(Error::AlwaysSaving { place }));
        }
        if begun.elapsed().as_secs() > 0 && !std::mem::replace(&mut is_said, true) {
            cx.step(&format!("Waiting until node {place} has written another snapshot..."));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Makes all snapshots begin. The nodes then have the slots that they had at the cut, which must
/// include `wanted`. `late`: the earlier attempts whose wait was too short.
pub(super) fn take(
    cluster: &mut LiveCluster,
    sources: &mut [Source],
    wanted: &SlotSet,
    late: u32,
) -> Result<Taken, Setback> {
    let roles =
        |cluster: &LiveCluster| cluster.nodes.iter().map(Node::is_primary).collect::<Vec<_>>();
    let (kind, roles_before) = (kind_of(sources), roles(cluster));
    let slots_before: Vec<SlotSet> = cluster.nodes.iter().map(|node| node.slots.clone()).collect();
    let owned: SlotSet = slots_before.iter().flat_map(SlotSet::iter).collect();
    if let Some(slot) = wanted.iter().find(|&slot| !owned.contains(slot)) {
        return Err(Setback::Changed(format!("slot {slot} has no primary")));
    }
    let wait = wait_after(late);
    let mut cutter = Cutter { cluster, sources, wait, begun: Instant::now(), spread: wait };
    let begun = cutter.set_delays(Some("0")).and_then(|()| cutter.begin());
    let time = SystemTime::now();
    let sent = cutter.send(&["CLUSTER", "CUT", "RELEASE"]);
    let (elapsed, spread) = (cutter.begun.elapsed(), cutter.spread);
    let released = sent.and_then(|()| cutter.replies());
    let restored = cutter.set_delays(None);
    begun?;
    let (released, ()) = (released?, restored?);
    if kind == Cut::Paused && elapsed >= wait {
        return Err(Setback::Late("the snapshots have not begun during the pause".to_owned()));
    }
    cluster.ask_nodes(|node| {
        // A replica that has failed has not taken over.
        node.look_again().or_else(|failure| if node.is_primary() { Err(failure) } else { Ok(()) })
    })?;
    if roles(cluster) != roles_before {
        return Err(Setback::Changed("a shard has failed over".to_owned()));
    }
    let mut others = sources.iter().filter(|source| matches!(source.way, Way::Pause(_)));
    if others.any(|source| cluster.nodes[source.node].slots != slots_before[source.node]) {
        return Err(moved());
    }
    if kind != Cut::Separate {
        assign_slots(cluster, &released, wanted)?;
    }
    let held = match kind {
        Cut::Consistent => elapsed,
        Cut::Paused => wait,
        Cut::Separate | Cut::Partial => Duration::ZERO,
    };
    Ok(Taken { kind, time, held, spread })
}

fn moved() -> Setback {
    Setback::Changed("slots have changed their owner during the cut".to_owned())
}

/// The steps during which writes wait.
struct Cutter<'a> {
    cluster: &'a mut LiveCluster,
    sources: &'a mut [Source],
    wait: Duration,
    begun: Instant,
    spread: Duration,
}

impl Cutter<'_> {
    /// Sets the time for which the paused nodes wait for further replicas; `None`: as it was.
    fn set_delays(&mut self, delay: Option<&str>) -> Result<(), Setback> {
        let mut outcome = Ok(());
        for source in &*self.sources {
            let Way::Pause(own) = &source.way else { continue };
            let words = ["CONFIG", "SET", DELAY, delay.unwrap_or(own)];
            outcome = outcome.and(self.cluster.nodes[source.node].ask(&words).map(drop));
        }
        Ok(outcome?)
    }

    /// Holds writes back, waits until all nodes are quiet, and makes the snapshots begin.
    fn begin(&mut self) -> Result<(), Setback> {
        let wait = self.wait.as_millis().to_string();
        self.begun = Instant::now();
        for source in self.sources.iter().filter(|source| matches!(source.way, Way::Pause(_))) {
            self.cluster.nodes[source.node].ask(&["CLIENT", "PAUSE", &wait, "WRITE"])?;
        }
        // A quiet node stays quiet.
        loop {
            self.send(&["CLUSTER", "CUT", "HOLD", &wait])?;
            let replies = self.replies()?;
            let Some((at, _)) = replies.iter().find(|(_, it)| it.integer() != Some(1)) else {
                break;
            };
            if self.begun.elapsed() > self.wait / 2 {
                let place = self.cluster.nodes[*at].place();
                let why = format!("node {place} has a transaction or a MIGRATE under way");
                return Err(Setback::Late(why));
            }
            std::thread::sleep(Duration::from_micros(500));
        }
        let asked = Instant::now();
        for source in &mut *self.sources {
            // Redis tells the moment of its fork only in the reply to PSYNC.
            let is_paused = matches!(source.way, Way::Pause(_));
            let words: &[&str] = if is_paused { &["PSYNC", "?", "-1"] } else { &["SYNC"] };
            source.stream.connection.send(words)?;
        }
        for source in &mut *self.sources {
            source.first_line = read_line(&mut source.stream.connection)?;
            if let Some(why) = source.first_line.strip_prefix(b"-") {
                let failure = Error::Link(LinkError::Sync(text(why)));
                let is_final = why.starts_with(b"NOPERM") || why.starts_with(b"ERR unknown");
                return Err(if is_final { Setback::Fatal(failure) } else { failure.into() });
            }
        }
        self.spread = asked.elapsed();
        Ok(())
    }

    /// Sends a command to each node that holds, even if one is gone.
    fn send(&mut self, words: &[&str]) -> Result<(), Setback> {
        let mut outcome = Ok(());
        for source in self.sources.iter().filter(|source| source.way == Way::Hold) {
            outcome = outcome.and(self.cluster.nodes[source.node].link().connection.send(words));
        }
        Ok(outcome?)
    }

    /// The replies of the nodes that hold, by their places in the cluster.
    fn replies(&mut self) -> Result<Vec<(usize, Reply)>, Setback> {
        let (mut replies, mut setback) = (Vec::new(), None);
        for source in self.sources.iter().filter(|source| source.way == Way::Hold) {
            let node = &mut self.cluster.nodes[source.node];
            let place = node.place();
            match node.link().connection.receive() {
                Err(fault) => return Err(Setback::Changed(format!("node {place}: {fault}"))),
                Ok(Reply::Error(why)) => {
                    let is_late = why.ends_with(b"run out") || why.ends_with(b"the hold");
                    let why = format!("node {place}: {}", text(&why));
                    setback =
                        Some(if is_late { Setback::Late(why) } else { Setback::Changed(why) });
                }
                Ok(reply) => replies.push((source.node, reply)),
            }
        }
        setback.map_or(Ok(replies), Err)
    }
}

/// The served, migrating and importing slots in the reply to RELEASE.
fn slots_of(reply: &Reply) -> Option<[SlotSet; 3]> {
    let Reply::Array(bitmaps) = reply else { return None };
    let read = |at: usize| Some(SlotSet::from_bitmap(bitmaps.get(at)?.bytes()?.try_into().ok()?));
    Some([read(0)?, read(1)?, read(2)?])
}

/// Gives each slot to the primary that has served it at the cut. At the end of a move key by key,
/// the source and the target may disagree for long. The target then has all keys.
fn assign_slots(
    cluster: &mut LiveCluster,
    released: &[(usize, Reply)],
    wanted: &SlotSet,
) -> Result<(), Setback> {
    let mut claims = Vec::new();
    for (at, node) in cluster.nodes.iter().enumerate().filter(|(_, node)| node.is_primary()) {
        let sets = match released.iter().find(|(node, _)| *node == at) {
            Some((_, reply)) => slots_of(reply).ok_or_else(moved)?,
            None => [
                node.slots.iter().filter(|slot| !node.migrating.contains_key(slot)).collect(),
                node.migrating.keys().copied().collect(),
                node.importing.keys().copied().collect(),
            ],
        };
        claims.push((at, sets));
    }
    let mut owners = vec![None; usize::from(tessera_slot::Slot::MAX.number()) + 1];
    claims.iter().for_each(|&(at, _)| cluster.nodes[at].slots = SlotSet::EMPTY);
    for rank in 0..3 {
        for (at, sets) in &claims {
            for slot in sets[rank].iter() {
                match owners[usize::from(slot.number())] {
                    Some(_) if rank == 0 => return Err(moved()),
                    Some(_) => {}
                    None => {
                        owners[usize::from(slot.number())] = Some(*at);
                        cluster.nodes[*at].slots.insert(slot);
                    }
                }
            }
        }
    }
    let owner = |slot: tessera_slot::Slot| owners[usize::from(slot.number())];
    for (at, [_, migrating, importing]) in &claims {
        // The keys that have left a slot must be in the cut too.
        let has_target = |slot| {
            let named = cluster.nodes[*at].migrating.get(&slot);
            named.is_some_and(|id| cluster.nodes.iter().any(|node| node.id == *id))
                || claims.iter().any(|(_, sets)| sets[0].contains(slot) || sets[2].contains(slot))
        };
        if !migrating.iter().all(has_target) {
            return Err(moved());
        }
        let sources = importing.iter().filter_map(|slot| Some((slot, owner(slot)?)));
        let sources = sources.filter(|(_, source)| source != at);
        let importing = sources.map(|(slot, at)| (slot, cluster.nodes[at].id.clone())).collect();
        cluster.nodes[*at].importing = importing;
        cluster.nodes[*at].migrating.retain(|slot, _| migrating.contains(*slot));
    }
    if wanted.iter().all(|slot| owner(slot).is_some()) { Ok(()) } else { Err(moved()) }
}
