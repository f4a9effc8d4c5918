//! Commands whose keys are on one shard.
//!
//! A client's pipelined commands go in *rounds*. A round takes the next commands for one node as
//! one request, and that node stops at the first that cannot run. So they take effect in their
//! order. With `proxy-order relaxed` a round has a request for each node. Otherwise, commands
//! that change the node often go in batches (`transaction/batch.rs`).

use crate::link::Unreachable;
use crate::locator::{Locator, Place};
use crate::room::Room;
use crate::task::{Failure, LATE, Lost, Task, Ticket, lost_link};
use crate::transaction::batch;
use crate::{everywhere, foreign, transaction};
use std::borrow::Cow;
use tessera_config::table::proxy::ProxyOrder;
use tessera_memory::Shortage;
use tessera_peer::wire::{Call, Detour, Response, Verb};
use tessera_slot::{NodeId, Slot};
use tessera_table::Flags;

/// Replies of this many bytes go to the client before further commands run.
const MUCH_OUTPUT: usize = 256 << 10;
/// The most calls of a round. After a detour they are sent again.
const ROUND: usize = 128;

/// The calls of a round for one node.
struct Group {
    node: NodeId,
    /// The slot of its first call.
    slot: Slot,
    /// Their positions.
    calls: Vec<usize>,
    ticket: Option<Ticket>,
}

/// Commands of one client, and their replies so far.
struct Pipeline<'c> {
    task: &'c Task,
    calls: &'c [Call],
    locator: Locator,
    /// The first call without a reply, and the replies before it.
    next: usize,
    output: Vec<u8>,
    /// The replies of later calls; empty if the order is strict.
    early: Vec<Option<Vec<u8>>>,
    room: Room,
}

/// Runs a client's commands. Gives the replies that it has not been sent yet.
pub(crate) async fn run(task: &Task, calls: &[Call]) -> Vec<u8> {
    let mut pipeline = Pipeline::new(task, calls);
    if calls.len() > 1 && task.hub().config.proxy.order == ProxyOrder::Relaxed {
        pipeline.early.resize(calls.len(), None);
    }
    let mut pace = None;
    if calls.len() >= batch::FEWEST_CALLS && pipeline.early.is_empty() {
        pace = task.with_client(|client| client.pace);
        task.hub().pipelines += usize::from(pace.is_some());
    }
    let mut begun = 0;
    while pipeline.next < calls.len() {
        if pipeline.output.len() >= MUCH_OUTPUT {
            task.with_client(|client| client.cancellation.end_command());
            pipeline.flush().await;
        }
        if pipeline.next > begun {
            begun = pipeline.next;
            task.begin_command();
        }
        let rest = &calls[begun..];
        match &mut pace {
            _ if pipeline.room.is_reserved() => pipeline.round().await,
            Some(pace) if pace.pause > 0 => {
                pipeline.round().await;
                task.hub().credit.note_round();
                pace.pause = pace.pause.saturating_sub(pipeline.next - begun);
            }
            Some(pace) if rest.len() >= batch::FEWEST_CALLS && task.check_wanted().is_ok() => {
                pipeline.next += Box::pin(batch::run(task, rest, pace, &mut pipeline.output)).await;
            }
            _ => pipeline.round().await,
        }
    }
    if let Some(pace) = pace {
        task.with_client(|client| client.pace = pace);
        task.hub().pipelines -= 1;
    }
    pipeline.output
}

/// Runs one command, and gives its reply.
pub(crate) async fn one(task: &Task, call: &Call) -> Vec<u8> {
    run(task, std::slice::from_ref(call)).await
}

impl<'c> Pipeline<'c> {
    fn new(task: &'c Task, calls: &'c [Call]) -> Pipeline<'c> {
        Pipeline {
            task,
            calls,
            locator: Locator::default(),
            next: 0,
            output: Vec::new(),
            early: Vec::new(),
            room: Room::default(),
        }
    }

    fn reply(&mut self, at: usize, reply: &[u8]) {
        if at > self.next {
            return self.early[at] = Some(reply.to_vec());
        }
        self.output.extend_from_slice(reply);
        self.next += 1;
        self.room.deadline = None;
        while let Some(reply) = self.early.get_mut(self.next).and_then(Option::take) {
            self.output.extend_from_slice(&reply);
            self.next += 1;
        }
    }

    fn fail(&mut self, at: usize, failure: &Failure) {
        self.reply(at, &self.task.reply_to(failure));
    }

    /// Sends the client the replies so far.
    async fn flush(&mut self) {
        if !self.output.is_empty() {
            self.task.output(std::mem::take(&mut self.output)).await;
        }
    }

    async fn round(&mut self) {
        if let Err(failure) = self.task.check_wanted() {
            self.room.release(self.task);
            return self.fail(self.next, &failure);
        }
        let mut groups = match self.groups() {
            Ok(groups) if groups.is_empty() => return self.span(self.next, false).await,
            Ok(groups) => groups,
            Err(detour) => return self.follow(self.next, None, detour).await,
        };
        let mut detours = Vec::new();
        for group in &mut groups {
            let first = self.calls[group.calls[0]].entry().map(|(command, _)| command);
            let lane = self.task.lane(group.node, first.is_some_and(|it| it.role.is_script()));
            match self.task.link(group.node, lane).await {
                Ok(link) => {
                    let asking = self.locator.asking(group.node);
                    let verb = Verb::Run(self.calls_of(group));
                    let mut conditions = self.locator.conditions();
                    conditions.lacks_memory =
                        !self.room.is_reserved() && !self.task.hub().risks_large_reply(link);
                    group.ticket = Some(self.task.ask_under(link, &asking, verb, &conditions));
                    if first.is_some_and(|it| it.flags.contains(Flags::BLOCKING | Flags::WRITE)) {
                        self.task.hub().links.note_pop(link);
                    }
                }
                Err(Unreachable::Foreign) => {
                    detours.extend(Box::pin(self.run_foreign(group)).await)
                }
                Err(why) => detours.push((group.calls[0], group.node, why.detour(group.node))),
            }
        }
        for mut group in groups {
            let Some(ticket) = group.ticket.take() else { continue };
            if !self.output.is_empty()
                && !self.task.arrives_by(&ticket, self.task.now().plus(LATE)).await
            {
                self.flush().await;
            }
            let response = self.task.response(ticket).await;
            detours.extend(self.take_response(&group, response));
        }
        self.room.release(self.task);
        for (at, node, detour) in detours {
            self.follow(at, Some(node), detour).await;
        }
    }

    /// The requests of the next round; none if the next call needs several nodes.
    fn groups(&self) -> Result<Vec<Group>, Detour> {
        let (view, mut groups) = (self.task.view()?, Vec::<Group>::new());
        for at in self.next..self.calls.len().min(self.next + ROUND) {
            if self.early.get(at).is_some_and(Option::is_some) {
                continue;
            }
            let (node, slot) = match self.locator.place(&view, &self.calls[at]) {
                Ok(Place::One(node, slot)) => (node, slot),
                Err(detour) if groups.is_empty() => return Err(detour),
                Ok(Place::Several) | Err(_) => break,
            };
            match groups.iter().position(|group| group.node == node) {
                Some(group) => groups[group].calls.push(at),
                None if self.early.is_empty() && !groups.is_empty() => break,
                None => groups.push(Group { node, slot, calls: vec![at], ticket: None }),
            }
        }
        Ok(groups)
    }

    fn calls_of(&self, group: &Group) -> Cow<'c, [Call]> {
        let (first, count) = (group.calls[0], group.calls.len());
        match group.calls[count - 1] == first + count - 1 {
            true => Cow::Borrowed(&self.calls[first..first + count]),
            false => group.calls.iter().map(|&at| self.calls[at].clone()).collect(),
        }
    }

    /// Takes the replies of a group. Gives the detour of its first call without one.
    fn take_response(
        &mut self,
        group: &Group,
        response: Result<Response, Lost>,
    ) -> Option<(usize, NodeId, Detour)> {
        let (ran, detour) = match response {
            Ok(Response::Ran { replies, mut ends, mut detour }) => {
                // A large reply ends a round, so only the last one can be large.
                let last_start = ends.iter().rev().nth(1).map_or(0, |&end| end);
                let bytes = ends.last().map_or(0, |end| end.saturating_sub(last_start));
                let last = ends.len().checked_sub(1).and_then(|last| group.calls.get(last));
                if last.is_some_and(|&at| !self.keeps(at, bytes)) {
                    ends.pop();
                    detour = Some(Detour::NeedsRoom(bytes as u64));
                }
                let mut start = 0;
                for (&at, &end) in group.calls.iter().zip(&ends) {
                    self.reply(at, replies.get(start..end).unwrap_or(b"-ERR no reply\r\n"));
                    start = end;
                }
                (ends.len().min(group.calls.len()), detour)
            }
            Ok(Response::Detour(detour)) => (0, Some(detour)),
            // A read can run again, unless it would then follow a later write.
            Ok(_) | Err(Lost) => {
                match group.calls.iter().rposition(|&at| self.calls[at].writes()) {
                    Some(last) => {
                        group.calls[..=last]
                            .iter()
                            .for_each(|&at| self.fail(at, &Failure::Unknown));
                        (last + 1, None)
                    }
                    None => (0, Some(lost_link())),
                }
            }
        };
        if ran > 0 {
            self.locator.note_progress();
            self.task.count(|stats| &stats.forwarded, ran as u64);
        }
        if group.calls[..ran].iter().any(|&at| self.calls[at].writes()) {
            self.task.note_write(group.node, group.slot);
        }
        Some((*group.calls.get(ran)?, group.node, detour?))
    }

    /// Whether a call's reply of so many bytes is kept. If not, the call is a read and runs again.
    fn keeps(&mut self, at: usize, bytes: usize) -> bool {
        self.room.take(self.task, bytes) || self.calls[at].writes()
    }

    /// Runs the first call of a group at a node without links.
    async fn run_foreign(&mut self, group: &Group) -> Option<(usize, NodeId, Detour)> {
        let (at, asks) = (group.calls[0], !self.locator.asking(group.node).is_empty());
        match foreign::run(self.task, group.node, &self.calls[at], asks).await {
            Ok(reply) => self.reply(at, &reply),
            Err(transaction::Setback::Fatal(failure)) => self.fail(at, &failure),
            Err(transaction::Setback::Detour(detour)) => return Some((at, group.node, detour)),
        }
        self.locator.note_progress();
        None
    }

    /// Acts on the detour of a call at a node.
    async fn follow(&mut self, at: usize, node: Option<NodeId>, detour: Detour) {
        self.room.release(self.task);
        match detour {
            Detour::Down(_) | Detour::NeedsRoom(_) => self.flush().await,
            Detour::Queued if self.calls.len() > 1 => self.task.hub().credit.note_wait(),
            _ => {}
        }
        let followed = match (&detour, node) {
            (Detour::NeedsRoom(bytes), _) => self.room.wait(self.task, *bytes as usize).await,
            (Detour::Down(_), _) if detour == Detour::lack_of_memory() => {
                match self.room.check_time(self.task) {
                    Ok(()) => self.locator.follow(self.task, detour).await,
                    late => late,
                }
            }
            (Detour::NeedsCopies, _) => return self.span(at, true).await,
            (Detour::NeedsSubscribers(_), _) if self.locator.has_counted_often() => {
                return self.span(at, true).await;
            }
            (Detour::NoScript(digest), Some(node))
                if !Box::pin(everywhere::bring_script(self.task, node, digest)).await =>
            {
                Err(Failure::refused("NOSCRIPT No matching script. Please use EVAL."))
            }
            _ => self.locator.follow(self.task, detour).await,
        };
        if let Err(failure) = followed {
            self.fail(at, &failure);
        }
    }

    /// Runs a call that needs several nodes.
    async fn span(&mut self, at: usize, has_reached: bool) {
        let (task, call) = (self.task, &self.calls[at]);
        let done = loop {
            let locator = std::mem::take(&mut self.locator);
            let ran = Box::pin(transaction::one(task, call, locator, has_reached, &mut self.room));
            let bytes = match ran.await {
                Ok(reply) if !self.keeps(at, reply.len()) => reply.len(),
                done => break done,
            };
            self.room.release(task);
            self.flush().await;
            if let Err(failure) = self.room.wait(task, bytes).await {
                break Err(failure);
            }
        };
        self.room.release(task);
        match done {
            Ok(reply) => self.reply(at, &reply),
            Err(failure) => {
                self.fail(at, &failure);
                // The next command may wait as long.
                if failure == Shortage::Busy.into() && self.next < self.calls.len() {
                    self.flush().await;
                }
            }
        }
    }
}
