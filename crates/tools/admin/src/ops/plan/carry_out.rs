//! Does what a plan says, step by step.
//!
//! A stop ends it after the slots that are moving. The next plan then has the remaining steps.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use super::{Moving, total};
use crate::ops::evictions::Evictions;
use crate::ops::moving::{MoveMode, move_slot};
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::progress::Tracker;
use crate::ops::{
    Context, Error, Obstacle, Risk, create, fix, members, released, replicas, voters, whole,
};
use crate::plan::Step;
use crate::size::{Size, sum};
use crate::{migration, survey};

/// How often a node is asked whether it has come so far.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a replica may take to become primary after CLUSTER FAILOVER. Servers stop sooner.
const TAKEOVER: Duration = Duration::from_secs(10);

/// How often CLUSTER MEET is repeated. The cluster drops a removed node again until its ban ends.
const MEET_EVERY: Duration = Duration::from_secs(5);

/// How often CLUSTER FAILOVER is sent.
const ATTEMPTS: usize = 3;

/// How long a small replica takes at most to get its data.
const USUAL_SYNC: Duration = Duration::from_secs(20);

/// Slots that move as a whole do so in parts: as many as have that many bytes, or this part of all.
/// So there is progress to see, and an interruption loses little.
const PART: (u64, u64) = (32 << 20, 50);

/// A plan under way.
pub(super) struct Work<'a> {
    cx: &'a Context<'a>,
    pub(super) cluster: LiveCluster,
    /// The ids of the members, as the steps number them.
    ids: Vec<String>,
    /// The size of each slot.
    sizes: &'a [Size],
    progress: Tracker,
    /// The members that have joined, and that not all nodes know yet.
    joining: Vec<usize>,
    /// Replicas that do not have all data yet, maybe.
    pub(super) syncing: Vec<String>,
}

impl<'a> Work<'a> {
    pub(super) fn new(
        cx: &'a Context<'a>,
        (cluster, ids): (LiveCluster, Vec<String>),
        sizes: &'a [Size],
    ) -> Work<'a> {
        Work {
            cx,
            cluster,
            ids,
            sizes,
            progress: Tracker::new(Size::default()),
            joining: Vec::new(),
            syncing: Vec::new(),
        }
    }

    /// Ends moves that were interrupted.
    pub(super) fn finish(&mut self, unfinished: &[Moving]) -> Result<(), Error> {
        for Moving { from, slots, is_whole, .. } in unfinished {
            let from = self.find(*from)?;
            if *is_whole {
                let node = &mut self.cluster.nodes[from];
                whole::await_end(self.cx, node, slots, &mut |_| {})?;
                continue;
            }
            for slot in slots.iter() {
                self.cx.check_stop()?;
                fix::close(self.cx, &mut self.cluster, slot)?;
            }
        }
        self.await_agreement()
    }

    /// Does everything. Gives a risk for each node that has evicted keys to make room.
    pub(super) fn run(&mut self, steps: &[Step]) -> Result<Vec<Risk>, Error> {
        let evictions = Evictions::of(&mut self.cluster)?;
        self.progress = Tracker::new(total(steps, self.sizes));
        let outcome = self.take_all(steps);
        let targets = self.cluster.primaries().into_iter().filter(|&at| {
            let id = &self.cluster.nodes[at].id;
            steps.iter().any(|step| matches!(step, Step::Move { to, .. } if self.ids[*to] == *id))
        });
        let targets: Vec<usize> = targets.collect();
        if let Err(failure) = outcome {
            // The first failure is the one to report, if the nodes do not reply any more.
            let _ = evictions.warn(self.cx, &mut self.cluster, &targets);
            return Err(failure);
        }
        evictions.since(&mut self.cluster, &targets)
    }

    fn take_all(&mut self, steps: &[Step]) -> Result<(), Error> {
        if matches!(steps.first(), Some(Step::Serve { .. })) {
            create::form(self.cx, &mut self.cluster, steps, true)?;
            for step in steps {
                if let Step::Replicate { node, .. } = step {
                    self.note_new_replica(*node)?;
                }
            }
            return self.await_ready();
        }
        for step in steps {
            self.cx.check_stop()?;
            if !matches!(step, Step::Join { .. }) {
                self.settle()?;
            }
            self.take(step)?;
        }
        self.settle()?;
        self.await_ready()
    }

    fn take(&mut self, step: &Step) -> Result<(), Error> {
        match step {
            Step::Serve { .. } => unreachable!("only the plan of a new cluster has this step"),
            Step::Join { node, learns } => self.join(*node, *learns),
            Step::Replicate { node, primary } => {
                let (at, id) = (self.find(*node)?, self.ids[*primary].clone());
                self.note_new_replica(*node)?;
                self.cluster.nodes[at].replicate(&id)
            }
            Step::Move { from, to, slots } => self.move_slots(*from, *to, slots),
            Step::TakeOver { node, from } => self.take_over(*node, *from),
            Step::Leave { node } => self.leave(*node),
        }
    }

    /// The place of a member among the nodes that can be reached.
    fn find(&self, member: usize) -> Result<usize, Error> {
        let id = &self.ids[member];
        let gone = || Error::Gone { id: id.clone() };
        self.cluster.find(id).ok_or_else(gone)
    }

    fn await_agreement(&mut self) -> Result<(), Error> {
        create::await_agreement(self.cx, &mut self.cluster, &mut |_| Ok(()))?;
        Ok(())
    }

    /// Waits until all know what has changed.
    fn settle(&mut self) -> Result<(), Error> {
        if self.joining.is_empty() {
            return Ok(());
        }
        self.cx.step("Waiting until all nodes know each other");
        let joining = std::mem::take(&mut self.joining).into_iter().map(|node| self.find(node));
        let joining = joining.collect::<Result<Vec<_>, _>>()?;
        let meet = create::meet(self.cx, &self.cluster.nodes[0])?;
        let mut met_at = Instant::now();
        create::await_agreement(self.cx, &mut self.cluster, &mut |cluster| {
            if met_at.elapsed() > MEET_EVERY {
                for &at in &joining {
                    cluster.nodes[at].ask(&meet)?;
                }
                met_at = Instant::now();
            }
            Ok(())
        })?;
        Ok(())
    }

    fn join(&mut self, node: usize, learns: bool) -> Result<(), Error> {
        let at = self.find(node)?;
        if learns {
            let source = members::function_source(&self.cluster);
            let [known, new] = self.cluster.pair((source, at));
            members::copy_functions(self.cx, known, new)?;
        }
        // The first is a member, or the one that a new cluster begins with.
        create::introduce(self.cx, &mut self.cluster, at)?;
        self.joining.push(node);
        Ok(())
    }

    fn move_slots(&mut self, from: usize, to: usize, slots: &SlotSet) -> Result<(), Error> {
        let ends = (self.find(from)?, self.find(to)?);
        self.await_data()?;
        if survey::lacks_replicas(self.cluster.nodes[ends.1].link())?.is_some() {
            // The target would refuse the keys, or the clients that come after them.
            self.await_good_replicas(ends.1)?;
        }
        self.progress.begin();
        let mut knows = |at: usize| {
            migration::exports(self.cluster.nodes[at].link()).map(|exports| exports.is_some())
        };
        if knows(ends.0)? && knows(ends.1)? {
            let Some(why) = self.move_whole(ends, slots)? else { return Ok(()) };
            self.cx.warn(&format!("The slots move key by key, not as a whole: {why}"));
            self.hand_over_empty(ends, slots)?;
        }
        for slot in slots.iter() {
            if self.cluster.nodes[ends.1].slots.contains(slot) {
                continue;
            }
            move_slot(self.cx, &mut self.cluster, ends, slot, MoveMode::Quiet)?;
            self.progress.add(self.cx, self.sizes[slot.index()]);
            self.cx.check_stop()?;
        }
        Ok(())
    }

    /// Moves the empty ones of these slots together, if the nodes allow it.
    fn hand_over_empty(&mut self, ends: (usize, usize), slots: &SlotSet) -> Result<(), Error> {
        let source = &self.cluster.nodes[ends.0];
        let is_empty =
            |slot: &Slot| self.sizes[slot.index()].keys == 0 && source.slots.contains(*slot);
        let empty: SlotSet = slots.iter().filter(is_empty).collect();
        if !empty.is_empty() && whole::migrate_with_login(self.cx, &mut self.cluster, ends, &empty)?
        {
            self.progress.add(self.cx, sum(&empty, self.sizes));
        }
        Ok(())
    }

    /// Gives the reason if the rest of the slots must move key by key.
    fn move_whole(
        &mut self,
        ends: (usize, usize),
        slots: &SlotSet,
    ) -> Result<Option<String>, Error> {
        for part in parts(slots, self.sizes) {
            let size = sum(&part, self.sizes);
            let (cx, progress) = (self.cx, &mut self.progress);
            let on_progress = &mut |percent| progress.show(cx, size, percent);
            if let Err(failure) = whole::migrate(cx, &mut self.cluster, ends, &part, on_progress) {
                let why = whole::refused_access(&mut self.cluster.nodes[ends.1], &part, &failure);
                return why.ok().flatten().map(Some).ok_or(failure);
            }
            self.progress.add(cx, size);
            self.cx.check_stop()?;
        }
        Ok(None)
    }

    /// Gives a primary's replicas, if it has any, some time to count for `min-replicas-to-write`.
    fn await_good_replicas(&mut self, primary: usize) -> Result<(), Error> {
        let replicas = self.cluster.replicas_of(primary) as u64;
        self.wait(Some(USUAL_SYNC), |cluster| {
            let wanted = survey::lacks_replicas(cluster.nodes[primary].link())?;
            Ok(wanted.is_none_or(|wanted| wanted > replicas))
        })?;
        Ok(())
    }

    /// Waits for something. `limit`: how long.
    fn wait(
        &mut self,
        limit: Option<Duration>,
        mut has_come: impl FnMut(&mut LiveCluster) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let begun = Instant::now();
        while !has_come(&mut self.cluster)? {
            self.cx.check_stop()?;
            if limit.is_some_and(|limit| begun.elapsed() > limit) {
                return Ok(false);
            }
            sleep(LOOK_EVERY);
        }
        Ok(true)
    }

    /// Waits until the cluster is ready for a failure: replicas have data, and voters are chosen.
    pub(super) fn await_ready(&mut self) -> Result<(), Error> {
        self.await_data()?;
        voters::await_settled(self.cx, &mut self.cluster)?;
        Ok(())
    }

    /// Waits until new replicas have the data of their primaries.
    fn await_data(&mut self) -> Result<(), Error> {
        let syncing = std::mem::take(&mut self.syncing);
        let replicas = syncing.iter().filter_map(|id| self.cluster.find(id)).collect();
        replicas::await_data(self.cx, &mut self.cluster, replicas)
    }

    fn note_new_replica(&mut self, member: usize) -> Result<(), Error> {
        let place = self.cluster.nodes[self.find(member)?].place();
        self.cx.step(&format!("{place} copies the data of its primary"));
        self.syncing.push(self.ids[member].clone());
        Ok(())
    }

    fn take_over(&mut self, node: usize, from: usize) -> Result<(), Error> {
        self.await_data()?;
        let (heir, old) = (self.find(node)?, self.find(from)?);
        let [place, other] = [heir, old].map(|at| self.cluster.nodes[at].place());
        self.cx.step(&format!("{place} takes over from {other}"));
        for _ in 0..ATTEMPTS {
            // It may not know yet that it is a replica, or have begun already.
            let reply = self.cluster.nodes[heir].try_ask(&["CLUSTER", "FAILOVER"])?;
            let is_done = self.wait(Some(TAKEOVER), |cluster| {
                cluster.nodes[heir].look_again()?;
                cluster.nodes[old].look_again()?;
                Ok(cluster.nodes[heir].is_primary() && !cluster.nodes[old].is_primary())
            })?;
            if is_done {
                return self.await_agreement();
            }
            if let Reply::Error(why) = reply {
                return Err(self.cluster.nodes[heir].refusal(&why));
            }
        }
        Err(Obstacle::NoTakeover { place }.into())
    }

    fn leave(&mut self, node: usize) -> Result<(), Error> {
        self.await_data()?;
        // Roles may have changed: who has given its last slot away is a replica now.
        self.cluster.look_again()?;
        let id = self.ids[node].clone();
        if let Some(obstacle) = released::removal_error(&mut self.cluster, &id)? {
            return Err(obstacle.into());
        }
        voters::prepare_removal(self.cx, &mut self.cluster, &id)?;
        let mut gone: Option<Node> = self.cluster.find(&id).map(|at| self.cluster.nodes.remove(at));
        members::forget(self.cx, &mut self.cluster, &id)?;
        gone.as_mut().map_or(Ok(()), |gone| members::reset(self.cx, gone))
    }
}

/// The parts in which slots move as a whole.
fn parts(slots: &SlotSet, sizes: &[Size]) -> Vec<SlotSet> {
    let limit = PART.0.max(sizes.iter().map(|size| size.bytes).sum::<u64>() / PART.1);
    let mut parts: Vec<Vec<Slot>> = Vec::new();
    let mut bytes = limit;
    for slot in slots.iter() {
        if bytes >= limit {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += sizes[slot.index()].bytes;
        parts.last_mut().expect("one was added").push(slot);
    }
    parts.into_iter().map(|part| part.into_iter().collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_slot::SLOT_COUNT;

    #[test]
    fn many_bytes_move_in_parts() {
        let slots: SlotSet = Slot::all().take(10).collect();
        let small = vec![Size { slots: 1, keys: 1, bytes: 100 }; SLOT_COUNT];
        assert_eq!(parts(&slots, &small).len(), 1);
        let large = vec![Size { slots: 1, keys: 1, bytes: 1 << 30 }; SLOT_COUNT];
        assert_eq!(parts(&slots, &large).len(), 1, "a fiftieth of all");
        let mut uneven = small.clone();
        uneven[3].bytes = 1 << 30;
        let found = parts(&slots, &uneven);
        assert_eq!(found.iter().map(SlotSet::len).collect::<Vec<_>>(), [4, 6]);
        assert_eq!(parts(&SlotSet::EMPTY, &small), []);
    }
}
