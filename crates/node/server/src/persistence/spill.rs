//! The thread that keeps data in transit on disk: the driver of [`Spiller`] and [`Positions`].
//!
//! It measures the disk and the memory, and gives the spiller its limits. It also lets writers go
//! on that have waited for it (`server/transit.rs`).

use super::temporary_name;
use crate::server::{Flag, ReplicaEntry, Server};
use crate::system::logging::{Limit, limited};
use crate::system::time;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::sync::Arc;
use std::time::Duration;
use tessera_config::Config;
use tessera_engine::Mode;
use tessera_log::{DiskSpace, MemoryUse, SpillDisk, SpillFile, SpillLimits, Spiller};
use tessera_replication::{MemberName, Positions, ShardView};
use tessera_slot::Millis;

/// The size of a write to a file.
const BLOCK: usize = 512 << 10;
/// The log is kept for an absent member up to the size of the data, but at least up to this size.
/// A full resync has costs that do not depend on the data, such as a rewrite of the files.
const LEAST_RETAINED: u64 = 512 << 20;
/// The time between two checks of the shard and the disk, in milliseconds.
const LOOK_EVERY: u64 = 50;
/// The same while nothing spills.
const LOOK_WHILE_OFF: u64 = 1000;
/// How long the files do not grow after a failed write, in milliseconds.
const RETRY: u64 = 1000;
/// The longest sleep while writers wait, in milliseconds.
const WHILE_WRITERS_WAIT: u64 = 1;
/// The time between two measurements of the disk's size, in milliseconds. A volume can grow.
const MEASURE_EVERY: u64 = 5000;

/// The file system of the data directory. Its numbers are 0 if they are unknown.
#[derive(Clone, Copy)]
pub(crate) struct DataDisk {
    pub(crate) bytes: u64,
    pub(crate) device: u64,
}

impl DataDisk {
    pub(super) fn measure() -> DataDisk {
        DataDisk {
            bytes: rustix::fs::statvfs(".").map_or(0, |disk| disk.f_blocks * disk.f_frsize),
            device: std::fs::metadata(".").map_or(0, |directory| directory.dev()),
        }
    }
}

/// The data directory, which is the working directory.
struct Directory;

impl SpillDisk for Directory {
    fn create(&mut self) -> io::Result<Box<dyn SpillFile>> {
        // If the process ends before the removal, the next start removes the empty file.
        let name = temporary_name("spill.rdb");
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create_new(true).mode(0o600).open(&name)?;
        std::fs::remove_file(&name)?;
        Ok(Box::new(UnlinkedFile(file)))
    }
}

struct UnlinkedFile(File);

impl SpillFile for UnlinkedFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, at)
    }

    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.0.read_exact_at(out, at)
    }
}

/// The thread.
pub(crate) fn run(server: &Server, quit: &Flag) {
    let spill = &server.engine.spill;
    let this = std::thread::current();
    spill.set_waker(move || this.unpark());
    let mut thread = Spilling {
        server,
        spiller: Spiller::new(Arc::clone(spill), Box::new(Directory)),
        positions: Positions::default(),
        disk: None,
        looked_at: Millis(0),
        measure_at: Millis(0),
        replicas: 0,
        failed_at: None,
    };
    while !quit.is_set() {
        if let Some(rest) = thread.step() {
            std::thread::park_timeout(Duration::from_millis(rest));
        }
    }
}

struct Spilling<'a> {
    server: &'a Server,
    spiller: Spiller,
    positions: Positions,
    /// The disk at the last look. `None`: nothing is to spill.
    disk: Option<DiskSpace>,
    looked_at: Millis,
    measure_at: Millis,
    /// The number of connected replicas at the last look.
    replicas: usize,
    failed_at: Option<Millis>,
}

impl Spilling<'_> {
    /// Does some work. Returns how long to sleep, in milliseconds, if there was none.
    fn step(&mut self) -> Option<u64> {
        let (engine, now) = (&self.server.engine, time::monotonic());
        if now >= self.measure_at {
            self.measure_at = now.plus(MEASURE_EVERY);
            let disk = DataDisk::measure();
            *self.server.persistence.data_disk.lock() = disk;
        }
        let config = engine.config();
        let spills = engine.spills(&config);
        let replicas = self.server.replicas.count();
        if now.since(self.looked_at) >= LOOK_EVERY
            || replicas != self.replicas
            || spills != self.disk.is_some()
        {
            (self.looked_at, self.replicas) = (now, replicas);
            self.disk = spills.then(|| self.disk_space(&config));
            let is_loaded = !engine.mode().intersects(Mode::LOADING);
            let shard = (spills && is_loaded).then(|| shard_view(self.server));
            self.positions.update(&engine.log, shard.as_ref());
        }
        let has_read = self.spiller.read_ahead();
        let memory = engine.transit_memory(&config);
        let is_memory_short = spills && memory.is_short();
        self.hold_writes(is_memory_short);
        let limits = self.limits(&memory, now);
        let aborted = engine.spill.aborted();
        let has_written = self.spiller.write(limits.as_ref()).unwrap_or_else(|error| {
            limited!(warn, "Data in transit cannot be written to disk: {error}");
            self.failed_at = Some(now);
            true
        });
        if has_read || engine.spill.aborted() != aborted {
            self.server.wake_threads(usize::MAX, |serves_replicas| serves_replicas);
        }
        if has_read || has_written {
            None
        } else if is_memory_short {
            Some(WHILE_WRITERS_WAIT)
        } else if spills {
            Some(LOOK_EVERY)
        } else {
            Some(LOOK_WHILE_OFF)
        }
    }

    fn hold_writes(&self, is_memory_short: bool) {
        // This runs every millisecond while writers wait.
        static WARNINGS: Limit = Limit::new(1, 10_000);
        let engine = &self.server.engine;
        let was_short = engine.mode().intersects(Mode::SPILL_BEHIND);
        if is_memory_short && WARNINGS.admit(time::monotonic()).is_some() {
            tracing::warn!("Data in transit has used up its memory: writes wait for the disk.");
        }
        if is_memory_short != was_short {
            engine.set_mode(Mode::SPILL_BEHIND, is_memory_short);
            self.server.wake_waiting();
        }
    }

    fn limits(&self, memory: &MemoryUse, now: Millis) -> Option<SpillLimits> {
        let disk = self.disk?;
        let has_failed = self.failed_at.is_some_and(|at| now.since(at) < RETRY);
        Some(SpillLimits {
            target: if has_failed { 0 } else { disk.target() },
            most: disk.most(),
            window: MemoryUse::window(memory.budget),
            block: BLOCK,
            is_memory_short: memory.is_short(),
        })
    }

    fn disk_space(&self, config: &Config) -> DiskSpace {
        let (total, free) = match rustix::fs::statvfs(".") {
            Ok(disk) => (disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize),
            Err(error) => {
                limited!(warn, "Nothing can spill, since the free disk space is unknown: {error}");
                (0, 0)
            }
        };
        DiskSpace {
            total,
            available: free + self.server.engine.spill.disk_bytes(),
            next_rewrite: data_size(self.server),
            configured: Some(config.replication.repl_spill_limit.0).filter(|&limit| limit > 0),
        }
    }
}

/// An estimate of the size of a snapshot, which is rarely larger than the keys in memory.
fn data_size(server: &Server) -> u64 {
    server.engine.budget.usage().data
}

fn shard_view(server: &Server) -> ShardView {
    let named =
        |replica: &ReplicaEntry| Some((name_of(server, replica)?, replica.status.resumes_at));
    ShardView {
        is_primary: !server.engine.mode().intersects(Mode::REPLICA),
        members: server.cluster.as_ref().map(|cluster| cluster.shard_offsets()),
        replicas: server.replicas.all().iter().filter_map(named).collect(),
        most: data_size(server).max(LEAST_RETAINED),
    }
}

/// `None`: it is a tool, which does not come back.
fn name_of(server: &Server, replica: &ReplicaEntry) -> Option<MemberName> {
    let (ip, port) = replica.endpoint();
    match &server.cluster {
        // Replicas before Valkey 9 do not say their name.
        Some(cluster) => {
            let id = replica.status.node_id.or_else(|| cluster.replica_at(ip.parse().ok()?, port));
            id.map(MemberName::Node)
        }
        None => (port != 0).then_some(MemberName::Address(ip, port)),
    }
}
