//! A host: its disk, and the process that runs on it.

use crate::data::{DataFile, Node};
use crate::net::HostId;
use std::ops::{Deref, DerefMut};
use tessera_cluster::{Batch, Cluster, Event, PrimaryLink};
use tessera_slot::SlotSet;

/// The disk of a host, which survives its process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The file as a process on this host reads it.
    pub(crate) file: Option<String>,
    /// The file as a power cut leaves it.
    pub(crate) synced: Option<String>,
    /// The append-only file.
    pub(crate) data: Option<DataFile>,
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
    /// SIGSTOP: events pile up.
    pub(crate) paused: bool,
    pub(crate) inbox: Vec<Event>,
    pub(crate) save_fault: Option<SaveFault>,
    /// How long a durable save takes, in milliseconds; the process does nothing else meanwhile.
    pub(crate) disk_delay: u64,
    /// When a fault last befell the host, its process or its network. A slow disk and a lagging
    /// copy are none here.
    pub(crate) troubled_at: u64,
    /// The error of the wall clock, in milliseconds.
    pub(crate) clock_error: i64,
    /// The configuration asks for durable writes.
    pub(crate) is_durable: bool,
    /// The node sends full packets only, as Redis and Valkey do.
    pub(crate) has_full_packets: bool,
    pub(crate) power_cuts: u64,
    /// A process has ended here without saving its data.
    pub(crate) has_crashed: bool,
    /// A later process than the first has found no data here.
    pub(crate) has_restarted_empty: bool,
    /// How much faster the clocks run than they should, in thousandths.
    pub(crate) drift: u64,
    /// How much a replica's copy lags, in ticks.
    pub(crate) lag: u64,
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
    /// How many ticks more a full synchronisation takes once the primary can be read.
    pub(crate) sync_ticks: u64,
    pub(crate) writes_paused: bool,
    /// The batch that is carried out when the file is on disk.
    pub(crate) saving: Option<Batch>,
    /// The data has wanted something of the core, whose batches are not taken yet.
    pub(crate) has_acted: bool,
    /// The slots for which clients' writes are taken, by what has been carried out.
    pub(crate) serves: SlotSet,
    /// The data, if the run has any. Otherwise `offset` stands for it.
    pub(crate) data: Option<Box<Node>>,
}
