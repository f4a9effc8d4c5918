//! Does what a plan says, step by step.
//!
//! Ctrl-C ends it after the slots that are just moving; pressed again, it ends the program at once.
//! Either way the plan that is made next time is the rest.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::plan::Step;
use tessera_admin::size::{Size, sum};
use tessera_admin::{migration, survey};
use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use super::progress::Progress;
use super::{Moving, total};
use crate::console::cluster::evictions::Evictions;
use crate::console::cluster::moving::{MoveMode, move_slot};
use crate::console::cluster::nodes::{Cluster, Node};
use crate::console::cluster::{Manager, create, fix, members, released, replicas, voters, whole};
use crate::console::session::Failure;
use crate::console::stop::Stop;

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
    manager: &'a Manager,
    pub(super) cluster: Cluster,
    /// The ids of the members, as the steps number them.
    ids: Vec<String>,
    /// The size of each slot.
    sizes: &'a [Size],
    stop: &'a Stop,
    progress: Progress,
    /// The members that have joined, and that not all nodes know yet.
    joining: Vec<usize>,
    /// Replicas that do not have all data yet, maybe.
    pub(super) syncing: Vec<String>,
}

impl<'a> Work<'a> {
    pub(super) fn new(
        manager: &'a Manager,
        (cluster, ids): (Cluster, Vec<String>),
        sizes: &'a [Size],
        stop: &'a Stop,
    ) -> Work<'a> {
        Work {
            manager,
            cluster,
            ids,
            sizes,
            stop,
            progress: Progress::new(Size::default()),
            joining: Vec::new(),
            syncing: Vec::new(),
        }
    }

    /// Ends moves that were interrupted.
    pub(super) fn finish(&mut self, unfinished: &[Moving]) -> Result<(), Failure> {
        for Moving { from, slots, is_whole, .. } in unfinished {
            let from = self.find(*from)?;
            if *is_whole {
                let node = &mut self.cluster.nodes[from];
                whole::await_end(node, slots, &mut |_| {})?;
                continue;
            }
            for slot in slots.iter() {
                ended_by(self.stop)?;
                fix::close(self.manager, &mut self.cluster, slot)?;
            }
        }
        self.await_agreement()
    }

    /// Does everything. Gives a sentence for each node that has evicted keys to make room.
    pub(super) fn run(&mut self, steps: &[Step]) -> Result<Vec<String>, Failure> {
        let evictions = Evictions::of(&mut self.cluster)?;
        self.progress = Progress::new(total(steps, self.sizes));
        let outcome = self.take_all(steps);
        self.progress.end_line(self.manager);
        let targets = self.cluster.primaries().into_iter().filter(|&at| {
            let id = &self.cluster.nodes[at].id;
            steps.iter().any(|step| matches!(step, Step::Move { to, .. } if self.ids[*to] == *id))
        });
        let targets: Vec<usize> = targets.collect();
        if let Err(failure) = outcome {
            // The first failure is the one to report, if the nodes do not reply any more.
            let _ = evictions.warn(self.manager, &mut self.cluster, &targets);
            return Err(failure);
        }
        evictions.since(&mut self.cluster, &targets)
    }

    fn take_all(&mut self, steps: &[Step]) -> Result<(), Failure> {
        if matches!(steps.first(), Some(Step::Serve { .. })) {
            create::form(self.manager, &mut self.cluster, steps, Some(self.stop))?;
            for step in steps {
                if let Step::Replicate { node, .. } = step {
                    self.note_new_replica(*node)?;
                }
            }
            return self.await_ready();
        }
        for step in steps {
            ended_by(self.stop)?;
            if !matches!(step, Step::Move { .. }) {
                self.progress.end_line(self.manager);
            }
            if !matches!(step, Step::Join { .. }) {
                self.settle()?;
            }
            self.take(step)?;
        }
        self.settle()?;
        self.await_ready()
    }

    fn take(&mut self, step: &Step) -> Result<(), Failure> {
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
    fn find(&self, member: usize) -> Result<usize, Failure> {
        let id = &self.ids[member];
        let gone = || Failure::Said(format!("[ERR] Node {id} is not there any more"));
        self.cluster.find(id).ok_or_else(gone)
    }

    fn await_agreement(&mut self) -> Result<(), Failure> {
        let stop = self.stop;
        create::await_agreement(self.manager, &mut self.cluster, &mut |_| ended_by(stop))?;
        Ok(())
    }

    /// Waits until all know what has changed.
    fn settle(&mut self) -> Result<(), Failure> {
        if self.joining.is_empty() {
            return Ok(());
        }
        self.manager.step("Waiting until all nodes know each other");
        let joining = std::mem::take(&mut self.joining).into_iter().map(|node| self.find(node));
        let joining = joining.collect::<Result<Vec<_>, _>>()?;
        let meet = create::meet(self.manager, &self.cluster.nodes[0])?;
        let mut met_at = Instant::now();
        create::await_agreement(self.manager, &mut self.cluster, &mut |cluster| {
            if met_at.elapsed() > MEET_EVERY {
                for &at in &joining {
                    cluster.nodes[at].ask(&meet)?;
                }
                met_at = Instant::now();
            }
            ended_by(self.stop)
        })?;
        Ok(())
    }

    fn join(&mut self, node: usize, learns: bool) -> Result<(), Failure> {
        let at = self.find(node)?;
        if learns {
            let source = members::function_source(&self.cluster);
            let [known, new] = self.cluster.pair((source, at));
            members::copy_functions(self.manager, known, new)?;
        }
        // The first is a member, or the one that a new cluster begins with.
        let meet = create::meet(self.manager, &self.cluster.nodes[0])?;
        self.cluster.nodes[at].ask(&meet)?;
        self.joining.push(node);
        Ok(())
    }

    fn move_slots(&mut self, from: usize, to: usize, slots: &SlotSet) -> Result<(), Failure> {
        let ends = (self.find(from)?, self.find(to)?);
        self.await_data()?;
        if survey::lacks_replicas(self.cluster.nodes[ends.1].session())?.is_some() {
            // The target would refuse the keys, or the clients that come after them.
            self.await_good_replicas(ends.1)?;
        }
        self.progress.begin();
        let mut knows = |at: usize| {
            migration::exports(self.cluster.nodes[at].session()).map(|exports| exports.is_some())
        };
        if knows(ends.0)? && knows(ends.1)? {
            let Some(why) = self.move_whole(ends, slots)? else { return Ok(()) };
            self.progress.end_line(self.manager);
            self.manager.warn(&format!("The slots move key by key, not as a whole: {why}"));
        }
        for slot in slots.iter() {
            if self.cluster.nodes[ends.1].slots.contains(slot) {
                continue;
            }
            move_slot(self.manager, &mut self.cluster, ends, slot, MoveMode::Quiet)?;
            self.progress.add(self.manager, self.sizes[slot.index()]);
            ended_by(self.stop)?;
        }
        Ok(())
    }

    /// Gives the reason if the rest of the slots must move key by key.
    fn move_whole(
        &mut self,
        ends: (usize, usize),
        slots: &SlotSet,
    ) -> Result<Option<String>, Failure> {
        for part in parts(slots, self.sizes) {
            let size = sum(&part, self.sizes);
            let (manager, progress) = (self.manager, &mut self.progress);
            let on_progress = &mut |percent| progress.show(manager, size, percent);
            if let Err(failure) = whole::migrate(&mut self.cluster, ends, &part, on_progress) {
                let why = whole::refused_access(&mut self.cluster.nodes[ends.1], &part, &failure);
                return why.ok().flatten().map(Some).ok_or(failure);
            }
            self.progress.add(manager, size);
            ended_by(self.stop)?;
        }
        Ok(None)
    }

    /// Gives a primary's replicas, if it has any, some time to count for `min-replicas-to-write`.
    fn await_good_replicas(&mut self, primary: usize) -> Result<(), Failure> {
        let replicas = self.cluster.replicas_of(primary) as u64;
        self.wait(Some(USUAL_SYNC), |cluster| {
            let wanted = survey::lacks_replicas(cluster.nodes[primary].session())?;
            Ok(wanted.is_none_or(|wanted| wanted > replicas))
        })?;
        Ok(())
    }

    /// Waits for something. `limit`: how long.
    fn wait(
        &mut self,
        limit: Option<Duration>,
        mut has_come: impl FnMut(&mut Cluster) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let begun = Instant::now();
        while !has_come(&mut self.cluster)? {
            ended_by(self.stop)?;
            if limit.is_some_and(|limit| begun.elapsed() > limit) {
                return Ok(false);
            }
            sleep(LOOK_EVERY);
        }
        Ok(true)
    }

    /// Waits until the cluster is ready for a failure: replicas have data, and voters are chosen.
    pub(super) fn await_ready(&mut self) -> Result<(), Failure> {
        self.await_data()?;
        voters::await_settled(self.manager, &mut self.cluster, Some(self.stop))?;
        Ok(())
    }

    /// Waits until new replicas have the data of their primaries.
    fn await_data(&mut self) -> Result<(), Failure> {
        let syncing = std::mem::take(&mut self.syncing);
        let replicas = syncing.iter().filter_map(|id| self.cluster.find(id)).collect();
        replicas::await_data(self.manager, &mut self.cluster, replicas, self.stop)
    }

    fn note_new_replica(&mut self, member: usize) -> Result<(), Failure> {
        let place = self.cluster.nodes[self.find(member)?].place();
        self.manager.step(&format!("{place} copies the data of its primary"));
        self.syncing.push(self.ids[member].clone());
        Ok(())
    }

    fn take_over(&mut self, node: usize, from: usize) -> Result<(), Failure> {
        self.await_data()?;
        let (heir, old) = (self.find(node)?, self.find(from)?);
        let [place, other] = [heir, old].map(|at| self.cluster.nodes[at].place());
        self.manager.step(&format!("{place} takes over from {other}"));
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
        self.manager.fail(&format!("[ERR] {place} does not take over. Its log says why."))
    }

    fn leave(&mut self, node: usize) -> Result<(), Failure> {
        self.await_data()?;
        // Roles may have changed: who has given its last slot away is a replica now.
        self.cluster.look_again()?;
        let id = self.ids[node].clone();
        if let Some(text) = released::removal_error(&mut self.cluster, &id)? {
            return self.manager.fail(&text);
        }
        voters::prepare_removal(self.manager, &mut self.cluster, &id, Some(self.stop))?;
        let mut gone: Option<Node> = self.cluster.find(&id).map(|at| self.cluster.nodes.remove(at));
        members::forget(self.manager, &mut self.cluster, &id)?;
        gone.as_mut().map_or(Ok(()), |gone| members::reset(self.manager, gone))
    }
}

/// Fails if the user wants the end.
pub(in super::super) fn ended_by(stop: &Stop) -> Result<(), Failure> {
    match stop.is_wanted() {
        true => Err(Failure::Said("Interrupted. The same command goes on from here.".to_owned())),
        false => Ok(()),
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
