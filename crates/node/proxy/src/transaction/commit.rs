//! Two-phase commit, as the coordinator drives it.
//!
//! It starts once all intents are held. The last participant that writes is the *decider*. The
//! other writers prepare their parts, and the readers confirm that their intents have held, all in
//! one round trip. The decider then runs its part, and logs the decision with it. So the
//! coordinator keeps nothing that anybody else needs.

use super::Setback;
use super::attempt::{Attempt, Participant, Stage};
use crate::cancellation::Wait;
use crate::link::{Lane, Unreachable};
use crate::locator::Locator;
use crate::task::{Failure, Lost, Task, Ticket, lost_link, takes_memory};
use std::borrow::Cow;
use tessera_peer::wire::{
    Anchor, ByteBuf, Call, Detour, Ended, Lock, Response, TransactionPart, Verb,
};
use tessera_slot::NodeId;

impl Attempt<'_, '_> {
    fn anchor_of(&self, node: NodeId) -> Anchor {
        self.participants[&node].anchor.expect("a participant that writes has keys or slots")
    }

    /// Commits the participants' effects and calls.
    pub(super) async fn commit(&mut self) -> Result<(), Setback> {
        let mut writers = self.writers();
        // A prepared part is logged twice, so one with megabytes of calls should be the decider's.
        writers.sort_by_cached_key(|node| {
            let Participant { effects, calls, .. } = &self.participants[node];
            effects.iter().chain(calls).map(Call::memory).sum::<usize>() >> 20
        });
        let tickets = self.first_phase.take().map_or_else(|| self.prepare(&writers), Ok)?;
        for (node, ticket) in tickets {
            let response = self.task.response(ticket).await;
            self.confirm(node, response)?;
        }
        let Some(&decider) = writers.last() else { return Ok(()) };
        loop {
            let ticket = self.ask_part(decider, &writers)?;
            match self.task.response(ticket).await {
                Ok(Response::Detour(Detour::Busy)) => {
                    self.await_turn(Detour::Busy, Wait::Shard).await?;
                }
                response => return self.finish(&writers, response).await,
            }
        }
    }

    pub(super) fn writers(&self) -> Vec<NodeId> {
        self.participants.iter().filter(|(_, it)| it.writes()).map(|(node, _)| *node).collect()
    }

    /// Sends the requests of the first phase. Each response goes to [`Attempt::confirm`].
    pub(super) fn prepare(&mut self, writers: &[NodeId]) -> Result<Vec<(NodeId, Ticket)>, Failure> {
        debug_assert_eq!(self.stage, Stage::Holding, "a prepared part must not wait for an intent");
        let mut tickets = Vec::new();
        for node in self.nodes() {
            if writers.last() == Some(&node) {
                continue;
            }
            if self.participants[&node].writes() {
                tickets.push((node, self.ask_part(node, writers)?));
                continue;
            }
            let looks = std::mem::take(&mut self.participant(node).calls);
            if !looks.is_empty() {
                let lock = Lock { id: self.id, looks, extends: true, ..Lock::default() };
                tickets.push((node, self.ask_lock(node, &lock)));
            }
            tickets.push((node, self.task.ask(self.link(node), &[], Verb::Release(self.id))));
        }
        Ok(tickets)
    }

    pub(super) fn confirm(
        &mut self,
        node: NodeId,
        response: Result<Response, Lost>,
    ) -> Result<(), Detour> {
        match response {
            Ok(Response::Locked { looks, .. }) => self.participant(node).take_replies(&looks),
            Ok(Response::Done) => {}
            Ok(Response::Detour(detour)) => return Err(detour),
            Ok(_) | Err(Lost) => return Err(lost_link()),
        }
        Ok(())
    }

    /// Sends a writer its part: to be prepared, or to be decided if it is the last of `writers`.
    pub(super) fn ask_part(&mut self, node: NodeId, writers: &[NodeId]) -> Result<Ticket, Failure> {
        self.task.check_wanted()?;
        let (&decider, others) = writers.split_last().expect("this one is among them");
        let Participant { effects, calls, events, .. } = &self.participants[&node];
        let needs_memory =
            self.transaction.effects_need_memory() && effects.iter().any(takes_memory);
        let part = Cow::Owned(TransactionPart {
            id: self.id,
            anchor: self.anchor_of(node),
            calls: effects.iter().chain(calls).cloned().collect(),
            events: events.clone(),
        });
        let verb = match node == decider {
            true => Verb::Decide {
                part,
                prepared: others.iter().map(|&it| self.anchor_of(it)).collect(),
            },
            false => Verb::Prepare { part, decider: self.anchor_of(decider) },
        };
        Ok(self.ask_to_run(node, &[], verb, needs_memory))
    }

    /// Goes on from the decider's response. It is the last of `writers`, whose others are prepared.
    pub(super) async fn finish(
        &mut self,
        writers: &[NodeId],
        response: Result<Response, Lost>,
    ) -> Result<(), Setback> {
        let (&decider, prepared) = writers.split_last().expect("there is a decider");
        let replies = match response {
            Ok(Response::Replies(replies)) => Some(replies),
            Ok(Response::Detour(detour)) => return Err(detour.into()),
            Ok(_) | Err(Lost) => self.find_decision(decider, prepared).await?,
        };
        self.stage = Stage::Deciding;
        if let Some(array) = replies {
            self.participant(decider).take_replies_of_part(&array);
        }
        for &node in writers.iter().filter(|node| self.participants[node].writes()) {
            self.task.note_write(node, self.anchor_of(node).slot);
        }
        let id = self.id;
        let settle = |anchor| Verb::Settle { id, anchor, commits: true };
        let ask = |&node| self.task.ask(self.link(node), &[], settle(self.anchor_of(node)));
        let tickets: Vec<Ticket> = prepared.iter().map(ask).collect();
        let mut is_delivered = true;
        for (&node, ticket) in prepared.iter().zip(tickets) {
            let anchor = self.anchor_of(node);
            let response = match self.task.response(ticket).await {
                Ok(ended @ Response::Ended(_)) => Some(ended),
                _ => seek(self.task, anchor, settle(anchor)).await,
            };
            is_delivered &= response.is_some();
            match response {
                Some(Response::Ended(Ended::Committed(Some(array)))) => {
                    self.participant(node).take_replies_of_part(&array);
                }
                // Asynchronous replication has lost the decision, and the part has asked for it.
                Some(Response::Ended(Ended::Aborted)) => return Err(Failure::Unknown.into()),
                _ => {}
            }
        }
        if is_delivered && !prepared.is_empty() {
            self.task.tell(self.link(decider), Verb::Forget(id));
        }
        Ok(())
    }

    /// Finds out what a decider has done whose response is lost. Gives its replies if it has
    /// committed, as far as they were kept.
    async fn find_decision(
        &mut self,
        decider: NodeId,
        prepared: &[NodeId],
    ) -> Result<Option<ByteBuf>, Setback> {
        self.stage = Stage::Deciding;
        let (id, anchor) = (self.id, self.anchor_of(decider));
        let &witness = prepared.first().ok_or(Failure::Unknown)?;
        match seek(self.task, anchor, Verb::Status { id, anchor }).await {
            Some(Response::Ended(Ended::Committed(replies))) => return Ok(replies),
            Some(_) => {}
            None => return Err(Failure::Unknown.into()),
        }
        // A decision that all parts know of is forgotten. So only a part can prove the abort.
        let anchor = self.anchor_of(witness);
        match seek(self.task, anchor, Verb::Settle { id, anchor, commits: false }).await {
            Some(Response::Ended(Ended::Aborted)) => {
                self.stage = Stage::Holding;
                Err(Detour::Lost.into())
            }
            Some(Response::Ended(Ended::Committed(_))) => Ok(None),
            _ => Err(Failure::Unknown.into()),
        }
    }
}

/// Sends a request about a part to whichever node serves its anchor. `None`: no node did in time.
pub(crate) async fn seek(task: &Task, anchor: Anchor, verb: Verb<'static>) -> Option<Response> {
    let (task, mut locator, mut target) = (Task::of_node(&task.shared), Locator::default(), None);
    loop {
        let asking = target.map(|_| anchor.slot);
        let node = target.take().map_or_else(|| locator.owner(&*task.view()?, anchor.slot), Ok);
        let response = match node {
            Ok(node) => match task.link(node, Lane::Recovery).await {
                Ok(link) => task.response(task.ask(link, asking.as_slice(), verb.clone())).await,
                // A replica of another make has taken over. It has kept no record.
                Err(Unreachable::Foreign) => Ok(Response::Unknown),
                Err(why) => Ok(Response::Detour(why.detour(node))),
            },
            Err(detour) => Ok(Response::Detour(detour)),
        };
        match response.unwrap_or_else(|Lost| Response::Detour(lost_link())) {
            Response::Detour(Detour::Ask { to, .. }) if asking.is_none() => target = Some(to),
            Response::Detour(detour) => locator.follow(&task, detour).await.ok()?,
            response => return Some(response),
        }
    }
}
