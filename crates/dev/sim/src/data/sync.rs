//! Snapshots for replicas: the driver of [`Walk`], which takes some steps with every tick.
//!
//! All replicas that wait when a walk begins share it. In between, clients write, and hand over
//! what they change. How long a walk takes is chance's.

use super::Ctx;
use super::node::Node;
use std::sync::Arc;
use tessera_rdb::Version;
use tessera_replication::PayloadQueue;
use tessera_slot::{NodeId, SLOT_COUNT};
use tessera_transfer::{Encoding, Extent, Walk, WalkPlan};

/// The longest walk, in ticks.
const LONGEST_WALK: u64 = 60;

/// A snapshot under way.
pub(crate) struct Job {
    /// `None`: it has ended, and only its last bytes wait for room.
    walk: Option<Walk>,
    /// All bytes so far.
    bytes: Vec<u8>,
    /// The replicas' payloads, each with the number of bytes that it has taken.
    replicas: Vec<(Arc<PayloadQueue>, usize)>,
    /// The migration that it is for, if it is one of some slots.
    export: Option<NodeId>,
    /// Whether it goes on without a replica, as for a file.
    is_save: bool,
    /// The steps through the keyspace in a tick.
    pace: usize,
}

impl Job {
    /// Gives the replicas' payloads what they have room for. Returns whether all have everything.
    pub(crate) fn push(&mut self) -> bool {
        self.replicas.retain_mut(|(payload, taken)| {
            let pushed = payload.push(&self.bytes[*taken..]);
            *taken += pushed.unwrap_or(0);
            pushed.is_some()
        });
        self.replicas.iter().all(|(_, taken)| *taken == self.bytes.len())
    }

    /// Takes the walk on. Returns false if the snapshot has failed.
    fn step(&mut self) -> bool {
        let Some(walk) = &mut self.walk else { return true };
        let has_more = walk.step(0, self.pace).is_some();
        self.bytes.append(walk.output());
        if has_more {
            return true;
        }
        let tail = walk.finish();
        self.walk = None;
        tail.map(|tail| self.bytes.extend(tail)).is_ok()
    }
}

impl Node {
    /// Takes the walk on, or begins one if somebody waits.
    pub(crate) fn walk(&mut self, ctx: &mut Ctx<'_>) {
        let Some(mut job) = self.job.take() else {
            if let Some((name, slots)) = self.wanted_slots() {
                self.begin_walk(Some(name), Extent::Slots(&slots), ctx);
            } else if !self.waiting.is_empty() {
                self.begin_walk(None, Extent::All, ctx);
            }
            return;
        };
        if job.push() && !job.step() {
            return job.replicas.iter().for_each(|(payload, _)| payload.finish(false));
        }
        let is_complete = job.push() && job.walk.is_none();
        match job.export {
            Some(name) if is_complete => self.walk_ends(name, &job.bytes, ctx),
            None if is_complete || job.replicas.is_empty() && !job.is_save => {
                job.replicas.iter().for_each(|(payload, _)| payload.finish(true));
            }
            _ => self.job = Some(job),
        }
    }

    /// Begins a snapshot that nobody receives, unless another one is under way.
    pub(super) fn begin_save(&mut self, ctx: &mut Ctx<'_>) -> bool {
        let may_begin = self.job.is_none() && self.waiting.is_empty() && !self.is_replica();
        if may_begin {
            self.begin_walk(None, Extent::All, ctx);
            self.job.iter_mut().for_each(|job| job.is_save = true);
        }
        may_begin
    }

    /// Begins the snapshot of a migration's slots, or one for all replicas that wait.
    fn begin_walk(&mut self, export: Option<NodeId>, extent: Extent<'_>, ctx: &mut Ctx<'_>) {
        let engine = Arc::clone(&self.engine);
        let encoding = if export.is_some() { Encoding::Commands } else { Encoding::Rdb };
        let version = Version::V11;
        let now = ctx.now.unix;
        let plan = WalkPlan { extent, encoding, version, types: version, is_transfer: true, now };
        let mut global = engine.enter_exclusive();
        engine.log.activate(ctx.random_id());
        let walk = Walk::start(&engine, &mut global, plan);
        let mut walk = walk.expect("there is one job at a time");
        let mut replicas = Vec::new();
        match export {
            Some(name) => {
                let reader = engine.log.start_transfer().1;
                self.walk_begins(name, reader, ctx);
            }
            None => replicas = std::mem::take(&mut self.waiting),
        }
        replicas.iter().for_each(|payload| payload.begin(&engine.log));
        drop(global);
        let ticks = 1 + ctx.rng.below(LONGEST_WALK);
        self.job = Some(Job {
            bytes: std::mem::take(walk.output()),
            walk: Some(walk),
            replicas: replicas.into_iter().map(|payload| (payload, 0)).collect(),
            export,
            is_save: false,
            pace: (2 * SLOT_COUNT).div_ceil(ticks as usize),
        });
        self.note_moment(ctx);
    }
}
