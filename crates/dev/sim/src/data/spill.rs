//! Data in transit on a slow and unreliable disk: the driver of [`Spiller`] and [`Positions`].
//!
//! All limits are some kilobytes, so that a short fault reaches them.

use super::Ctx;
use super::node::Node;
use std::sync::Arc;
use tessera_engine::{Engine, Mode};
use tessera_log::{MemoryDisk, MemoryUse, SpillLimits, SpillQueue, Spiller};
use tessera_replication::{MemberName, Positions, ShardView};

/// The memory budget of data in transit, in bytes. The log's window is half of it.
const BUDGET: u64 = 8 << 10;
const BLOCK: usize = 3000;
/// The bytes of a payload that stay in memory, with and without spilling.
const SMALL_QUEUE: u64 = 8 << 10;
const LARGE_QUEUE: u64 = 8 << 20;
/// The bytes that are kept for an absent member.
const RETAINED: u64 = 200 << 10;
/// The most steps of the spiller in a tick. In one tick of [`IDLE_TICKS`] it takes none.
const STEPS: u64 = 60;
const IDLE_TICKS: u64 = 4;
/// The mean number of steps between two faults of the disk.
const STEPS_PER_FAULT: u64 = 1000;

/// The spill thread of a process.
pub(crate) struct Spilling {
    spiller: Spiller,
    positions: Positions,
    disk: MemoryDisk,
    /// The size of the disk, in bytes.
    limit: u64,
}

impl Spilling {
    pub(crate) fn new(engine: &Engine, limit: u64) -> Spilling {
        let disk = MemoryDisk::default();
        let spiller = Spiller::new(Arc::clone(&engine.spill), Box::new(disk.clone()));
        Spilling { spiller, positions: Positions::default(), disk, limit }
    }

    /// One step of the spiller. Returns whether it has read, and whether it has written.
    fn step(&mut self, is_memory_short: bool) -> (bool, bool) {
        let has_read = self.spiller.read_ahead();
        let mut limits = SpillLimits {
            target: self.limit,
            most: self.limit,
            window: MemoryUse::window(BUDGET),
            block: BLOCK,
            is_memory_short,
        };
        let written = self.spiller.write(Some(&limits)).or_else(|_| {
            self.disk.set_full(false);
            limits.target = 0;
            self.spiller.write(Some(&limits))
        });
        (has_read, written.expect("nothing is written without a target"))
    }
}

impl Node {
    /// A queue for a payload.
    pub(crate) fn queue(&self) -> Arc<SpillQueue> {
        let capacity = if self.spilling.is_some() { SMALL_QUEUE } else { LARGE_QUEUE };
        self.engine.spill.queue(capacity, || ())
    }

    /// Lets the spill thread work for a tick.
    pub(crate) fn spill(&mut self, ctx: &mut Ctx<'_>) {
        let Some(mut spilling) = self.spilling.take() else { return };
        let spill = Arc::clone(&self.engine.spill);
        let (written, aborted) = (spill.written_bytes(), spill.aborted());
        spilling.positions.update(&self.engine.log, self.shard_view(ctx).as_ref());
        let steps = if ctx.rng.one_in(IDLE_TICKS) { 0 } else { ctx.rng.below(STEPS) };
        for _ in 0..steps {
            self.job.iter_mut().for_each(|job| _ = job.push());
            let (has_read, has_written) = spilling.step(self.is_memory_short());
            if has_read {
                ctx.oracle.counts.blocks_read_back += 1;
                self.send_to_all(ctx);
            } else if !has_written {
                break;
            }
            match ctx.rng.below(2 * STEPS_PER_FAULT) {
                0 => spilling.disk.set_full(true),
                1 => spilling.disk.damage_next_read(),
                _ => {}
            }
        }
        assert!(spill.disk_bytes() <= spilling.limit, "the files stay within their limit");
        ctx.oracle.counts.spilled_bytes += spill.written_bytes() - written;
        ctx.oracle.counts.aborted_transfers += spill.aborted() - aborted;
        self.engine.set_mode(Mode::SPILL_BEHIND, self.is_memory_short());
        self.spilling = Some(spilling);
    }

    fn is_memory_short(&self) -> bool {
        self.engine.transit_memory_within(0, BUDGET).is_short()
    }

    fn shard_view(&self, ctx: &Ctx<'_>) -> Option<ShardView> {
        let senders = self.conns.values().filter_map(|conn| conn.sender.as_ref());
        let statuses = senders.filter_map(|sender| sender.status(ctx.now.mono));
        let replicas =
            statuses.filter_map(|it| Some((MemberName::Node(it.node_id?), it.resumes_at)));
        let view = ShardView {
            is_primary: !self.is_replica(),
            members: Some(self.host.noted().core.as_ref()?.shard_offsets()),
            replicas: replicas.collect(),
            most: RETAINED,
        };
        (!self.engine.mode().intersects(Mode::LOADING)).then_some(view)
    }
}
