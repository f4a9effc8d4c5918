//! Two-phase commit, as the coordinator drives it.
//!
//! The last participant that has calls is the *decider*. The others with calls prepare their parts,
//! and those without only confirm that their intents have held. The decider then runs its part, and
//! logs the decision with it. So the coordinator keeps nothing that anybody else needs.

use super::Setback;
use super::attempt::Attempt;
use crate::cancellation::Wait;
use crate::link::{Lane, Unreachable};
use crate::search::Search;
use crate::task::{Failure, Lost, Task, Ticket, lost_link};
use std::borrow::Cow;
use tessera_engine::wire::{Anchor, Detour, Ended, Lock, Part, Response, Verb};
use tessera_slot::NodeId;

impl Attempt<'_, '_> {
    fn anchor_of(&self, node: NodeId) -> Anchor {
        self.participants[&node].anchor.expect("a participant with calls has keys or slots")
    }

    pub(super) fn ask(&self, node: NodeId, verb: Verb<'_>) -> Ticket {
        self.validate();
        let commits = matches!(verb, Verb::Settle { commits: true, .. });
        debug_assert_eq!(commits, self.is_deciding, "commits, and only they, follow the decision");
        let link = self.participants[&node].link.expect("it was asked for its intent");
        self.task.ask(link, &[], verb)
    }

    /// Sends a participant its part: to be prepared, or to be decided if it is the last of `nodes`.
    pub(super) fn ask_part(&self, node: NodeId, nodes: &[NodeId]) -> Result<Ticket, Failure> {
        self.task.check_wanted()?;
        let (participant, (&decider, others)) =
            (&self.participants[&node], nodes.split_last().expect("this one is among them"));
        let (calls, events) = (participant.calls.clone(), participant.events.clone());
        let part = Cow::Owned(Part { id: self.id, anchor: self.anchor_of(node), calls, events });
        let verb = match node == decider {
            true => Verb::Decide {
                part,
                prepared: others.iter().map(|&it| self.anchor_of(it)).collect(),
            },
            false => Verb::Prepare { part, decider: self.anchor_of(decider) },
        };
        Ok(self.ask(node, verb))
    }

    /// Commits the calls of participants that hold their intents.
    pub(super) async fn commit(&mut self) -> Result<(), Setback> {
        let (mut writers, readers): (Vec<NodeId>, Vec<NodeId>) =
            self.nodes().into_iter().partition(|node| !self.participants[node].calls.is_empty());
        // A prepared part is logged twice, so one with megabytes of calls should be the decider's.
        writers.sort_by_cached_key(|node| {
            self.participants[node].calls.iter().map(|call| call.args().bytes()).sum::<usize>()
                >> 20
        });
        let prepared = writers.split_last().map_or(&[][..], |(_, others)| others);
        let releases = readers.iter().map(|&node| Ok(self.ask(node, Verb::Release(self.id))));
        let prepares = prepared.iter().map(|&node| self.ask_part(node, &writers));
        for ticket in releases.chain(prepares).collect::<Result<Vec<_>, _>>()? {
            confirmed(self.task.response(ticket).await)?;
        }
        let Some(&decider) = writers.last() else { return Ok(()) };
        let response = self.task.response(self.ask_part(decider, &writers)?).await;
        self.finish(&writers, response).await
    }

    /// Takes the intents and commits calls that are known beforehand. Each part travels with the
    /// request for its intent.
    pub(super) async fn commit_in_one_pass(&mut self) -> Result<(), Setback> {
        let nodes = self.nodes();
        let &decider = nodes.last().expect("there is a participant");
        for &node in &nodes {
            self.anchor(node, self.participants[&node].keys[0].slot());
        }
        let link =
            self.task.link(decider, Lane::Commands).await.map_err(|why| why.detour(decider))?;
        self.participant(decider).link = Some(link);
        // As it is before any part is prepared.
        let epoch = self.task.hub().links.epoch(link).copied();
        for &node in &nodes {
            let epoch = epoch.filter(|_| node == decider);
            let lock = Lock { epoch, ..self.lock_for(node, self.writes_at(node)) };
            let asked = self.ask_lock(node, &lock).await?;
            let part = self.ask_part(node, &nodes)?;
            let (granted, mut response) =
                (self.task.response(asked).await, self.task.response(part).await);
            let granted = self.granted(node, granted);
            if let Ok(Response::Detour(_)) = response
                && granted?.is_none()
            {
                self.await_turn(Wait::Keys).await?;
                self.lock(node, &lock).await?;
                response = self.task.response(self.ask_part(node, &nodes)?).await;
            }
            if node == decider {
                return self.finish(&nodes, response).await;
            }
            confirmed(response)?;
        }
        unreachable!("the decider is among the nodes")
    }

    /// Goes on from the decider's response. It is the last of `nodes`, and the others are prepared.
    pub(super) async fn finish(
        &mut self,
        nodes: &[NodeId],
        mut response: Result<Response, Lost>,
    ) -> Result<(), Setback> {
        let (&decider, prepared) = nodes.split_last().expect("there is a decider");
        while let Ok(Response::Detour(Detour::Busy)) = response {
            self.await_turn(Wait::Shard).await?;
            response = self.task.response(self.ask_part(decider, nodes)?).await;
        }
        let replies = match response {
            Ok(Response::Replies(replies)) => Some(replies),
            Ok(Response::Detour(detour)) => return Err(detour.into()),
            Ok(_) | Err(Lost) => self.find_decision(decider, prepared).await?,
        };
        self.is_deciding = true;
        replies.into_iter().for_each(|array| self.participant(decider).take_replies(&array));
        for &node in nodes.iter().filter(|&&node| self.writes_at(node)) {
            self.task.note_write(node, self.anchor_of(node).slot);
        }
        let settle =
            |node| Verb::Settle { id: self.id, anchor: self.anchor_of(node), commits: true };
        let tickets: Vec<Ticket> = prepared.iter().map(|&it| self.ask(it, settle(it))).collect();
        let mut is_delivered = true;
        for (&node, ticket) in prepared.iter().zip(tickets) {
            let (id, anchor) = (self.id, self.anchor_of(node));
            let response = match self.task.response(ticket).await {
                Ok(ended @ Response::Ended(_)) => Some(ended),
                _ => seek(self.task, anchor, Verb::Settle { id, anchor, commits: true }).await,
            };
            is_delivered &= response.is_some();
            match response {
                Some(Response::Ended(Ended::Committed(Some(array)))) => {
                    self.participant(node).take_replies(&array);
                }
                // Asynchronous replication has lost the decision, and the part has asked for it.
                Some(Response::Ended(Ended::Aborted)) => return Err(Failure::Unknown.into()),
                _ => {}
            }
        }
        if let Some(link) =
            self.participants[&decider].link.filter(|_| is_delivered && !prepared.is_empty())
        {
            self.task.tell(link, Verb::Forget(self.id));
        }
        Ok(())
    }

    /// Finds out what a decider has done whose response is lost. Gives its replies if it has
    /// committed, as far as they were kept.
    async fn find_decision(
        &mut self,
        decider: NodeId,
        prepared: &[NodeId],
    ) -> Result<Option<tessera_engine::wire::ByteBuf>, Setback> {
        self.is_deciding = true;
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
                self.is_deciding = false;
                Err(Detour::Lost.into())
            }
            Some(Response::Ended(Ended::Committed(_))) => Ok(None),
            _ => Err(Failure::Unknown.into()),
        }
    }
}

pub(super) fn confirmed(response: Result<Response, Lost>) -> Result<(), Detour> {
    match response {
        Ok(Response::Done) => Ok(()),
        Ok(Response::Detour(detour)) => Err(detour),
        Ok(_) | Err(Lost) => Err(lost_link()),
    }
}

/// Sends a request about a part to whichever node serves its anchor. `None`: no node did in time.
pub(crate) async fn seek(task: &Task, anchor: Anchor, verb: Verb<'static>) -> Option<Response> {
    let (task, mut search, mut target) = (Task::of_node(&task.shared), Search::default(), None);
    loop {
        let asking = target.map(|_| anchor.slot);
        let node = target.take().map_or_else(|| search.owner(&*task.view()?, anchor.slot), Ok);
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
            Response::Detour(detour) => search.follow(&task, detour).await.ok()?,
            response => return Some(response),
        }
    }
}
