//! A host: its disk, and the process that runs on it.

use crate::data::{DataFile, Node};
use crate::net::HostId;
use crate::settings::Applied;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use tessera_cluster::{Batch, Cluster, ClusterConfig, Effect, Event, PrimaryLink};
use tessera_slot::{Millis, Slot, SlotRange, SlotSet, SlotState};

/// The first value of the monotonic clocks.
pub(crate) const MONO_START: u64 = 1_000_000;
/// How long a failover without the primary's consent is an excuse, in milliseconds.
pub(crate) const EXCUSED: u64 = 20_000;

/// The disk of a host, which survives its process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The file as a process on this host reads it.
    pub(crate) file: Option<String>,
    /// The file as a power cut leaves it.
    pub(crate) synced: Option<String>,
    /// The append-only file.
    pub(crate) data: Option<DataFile>,
    /// The file of the shared settings; empty if there is none.
    pub(crate) settings: Vec<u8>,
    /// The append-only file does not match its checksums.
    pub(crate) is_damaged: bool,
}

/// The point at which the next durable save is interrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SaveFault {
    /// The process dies before the file is written.
    Before,
    /// The process dies after the file is written, before anything else is done.
    After,
}

/// A machine.
#[derive(Debug, Default)]
pub(crate) struct Host {
    pub(crate) process: Option<Process>,
    /// Counts the processes that have run here.
    pub(crate) generation: u64,
    pub(crate) disk: Disk,
    /// The node's directives, if they differ from those of the run.
    pub(crate) config: Option<ClusterConfig>,
    /// SIGSTOP: events pile up.
    pub(crate) paused: bool,
    pub(crate) inbox: Vec<Event>,
    pub(crate) save_fault: Option<SaveFault>,
    /// How long a durable save takes, in milliseconds; the process does nothing else meanwhile.
    pub(crate) disk_delay: u64,
    /// How much longer a sync of the append-only file takes, in milliseconds.
    pub(crate) sync_delay: u64,
    /// When a fault last befell the host, its process or its network. A slow disk and a lagging
    /// copy are none here.
    pub(crate) troubled_at: u64,
    /// The error of the wall clock, in milliseconds.
    pub(crate) clock_error: i64,
    /// It has had a slow disk or a wrong clock.
    pub(crate) was_made_unfit: bool,
    /// The configuration asks for durable writes.
    pub(crate) is_durable: bool,
    /// The node sends full packets only, as Redis and Valkey do.
    pub(crate) has_full_packets: bool,
    pub(crate) power_cuts: u64,
    /// The limit that the node reports to autopilot; 0 if it has none.
    pub(crate) memory_limit: u64,
    /// A process has ended here without saving its data.
    pub(crate) has_crashed: bool,
    /// A later process than the first has found no data here.
    pub(crate) has_restarted_empty: bool,
    /// How much faster the clocks run than they should, in thousandths.
    pub(crate) drift: u64,
    /// How much a replica's copy lags, in ticks.
    pub(crate) lag: u64,
    /// When an operator last forced a failover in the node's shard.
    pub(crate) forced_at: Option<u64>,
    /// The node has followed a primary of another shard.
    pub(crate) has_changed_shard: bool,
}

impl Host {
    /// The data of the process, if there are both.
    pub(crate) fn node(&self) -> Option<&Node> {
        self.process.as_ref()?.data.as_deref()
    }

    /// The milliseconds that the host's clocks have counted at a moment of the run.
    pub(crate) fn elapsed(&self, now: u64) -> u64 {
        now * (1000 + self.drift) / 1000
    }

    /// The node's shard, as its nodes.conf names it.
    pub(crate) fn shard_id(&self) -> Option<&str> {
        let line = self.disk.file.as_ref()?.lines().find(|line| line.contains("myself"))?;
        line.split_once("shard-id=")?.1.split([' ', ',']).next()
    }

    pub(crate) fn was_forced(&self, now: u64) -> bool {
        self.forced_at.is_some_and(|at| now - at < EXCUSED)
    }

    /// Whether durable writes are in effect on the node.
    pub(crate) fn commits_writes(&self) -> bool {
        self.node().is_some_and(|node| node.commit.is_on())
    }

    /// Whether the node has the lease that replies need, or needs none.
    pub(crate) fn may_acknowledge(&self, now: u64) -> bool {
        let mono = Millis(MONO_START + self.elapsed(now));
        self.node().is_none_or(|node| node.gate.offset.is_some() && node.gate.lease > mono)
    }

    /// Whether the node executes writes to a slot as its owner.
    pub(crate) fn runs_writes(&self, slot: Slot) -> bool {
        self.process.as_ref().is_some_and(|process| process.owned.contains(slot))
            && self.node().is_none_or(|node| !node.exports.iter().any(|it| it.holds(slot)))
    }
}

/// A node's cluster core. The data has it while it runs commands, which may want something of it.
#[derive(Debug)]
pub(crate) struct Core(pub(crate) Option<Box<Cluster>>);

const LENT: &str = "the data gives it back before anybody looks";

impl Deref for Core {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.0.as_deref().expect(LENT)
    }
}

impl DerefMut for Core {
    fn deref_mut(&mut self) -> &mut Cluster {
        self.0.as_deref_mut().expect(LENT)
    }
}

/// A running node.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) cluster: Core,
    pub(crate) next_accept: u64,
    pub(crate) tick_at: u64,
    pub(crate) offset: u64,
    /// The host that this node replicates, by the core's order.
    pub(crate) following: Option<HostId>,
    /// The process of that host that the link leads to, while it is up.
    pub(crate) linked_to: u64,
    pub(crate) primary_link: PrimaryLink,
    /// The link when the core decided on the batch that is being carried out.
    pub(crate) link_at_decision: PrimaryLink,
    /// How many ticks more a full synchronization takes once the primary can be read.
    pub(crate) sync_ticks: u64,
    pub(crate) writes_paused: bool,
    /// The batch that is carried out when the file is on disk, or the rest of a stalled one.
    pub(crate) saving: Option<Batch>,
    /// The batches that wait for their turn.
    pub(crate) batches: VecDeque<Batch>,
    /// The data has wanted something of the core, whose batches are not carried out yet.
    pub(crate) has_acted: bool,
    /// The slots for which clients' writes are taken, by what has been carried out.
    pub(crate) serves: SlotSet,
    /// The slots whose state lets commands run here without ASKING.
    pub(crate) owned: SlotSet,
    pub(crate) settings: Applied,
    /// While its files are damaged: the effects on the data, which wait as during any load.
    pub(crate) deferred: Option<Vec<Effect>>,
    /// The data, if the run has any. Otherwise `offset` stands for it.
    pub(crate) data: Option<Box<Node>>,
}

impl Process {
    /// Takes the core's batches at once, as the server does. That fixes their nodes.conf.
    pub(crate) fn queue_batches(&mut self) {
        self.batches.extend(std::iter::from_fn(|| self.cluster.poll_batch()));
    }

    pub(crate) fn set_slots(&mut self, changes: &[(SlotRange, SlotState)]) {
        for (range, state) in changes {
            let is_owned = matches!(state, SlotState::Served | SlotState::Migrating { .. });
            for slot in range.slots() {
                if is_owned {
                    self.owned.insert(slot);
                } else {
                    self.owned.remove(slot);
                }
            }
        }
    }
}
