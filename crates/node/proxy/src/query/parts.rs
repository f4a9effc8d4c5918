//! The parts of a query: every slot is answered for, and every key once.
//!
//! Each owner is asked for its slots, and says for which of them it has answered. The others are
//! asked for again. So is a slot whose keys may have left during the part, but without the keys
//! that the part has answered for. Keys move from a source to a target, and are asked for in that
//! order, so none is missed.

use super::Query;
use super::catalog::flushed_everywhere;
use super::exchange::{Miss, Question, ask_all, nonsense};
use crate::task::Failure;
use std::collections::BTreeMap;
use tessera_cluster::RoutingView;
use tessera_peer::search::{
    Content, Holdings, PartRequest, PartResponse, Request, Response, Slots,
};
use tessera_peer::wire::ByteBuf;
use tessera_search::{Catalog, Statistics};
use tessera_slot::{NodeId, Slot, SlotSet};

/// The slots that a node is asked for.
#[derive(Clone)]
struct Share {
    owned: SlotSet,
    importing: SlotSet,
}

/// The slots that a query still lacks, and the parts that it has.
struct Coverage {
    open: SlotSet,
    /// The open slots whose sources have named a target.
    targets: BTreeMap<Slot, NodeId>,
    /// The digests of the keys that are answered for, in open slots.
    answered: BTreeMap<Slot, Vec<u64>>,
    bases: Vec<Holdings>,
    contents: Vec<Content>,
}

impl Coverage {
    fn new() -> Coverage {
        let (targets, answered, bases, contents) = Default::default();
        Coverage { open: SlotSet::FULL, targets, answered, bases, contents }
    }

    /// The open slots, by the node to ask. Slots without an owner are missing.
    fn shares(&self, view: &RoutingView) -> BTreeMap<NodeId, Share> {
        let nothing = Share { owned: SlotSet::EMPTY, importing: SlotSet::EMPTY };
        let mut shares: BTreeMap<NodeId, Share> = BTreeMap::new();
        for (range, owner) in view.ranges().filter(|(range, _)| self.open.meets(*range)) {
            shares.entry(owner.id).or_insert_with(|| nothing.clone()).owned.insert_range(range);
        }
        let targeted: SlotSet = self.targets.keys().copied().collect();
        let of_owners = self.open.combined(&targeted, |open, targeted| open & !targeted);
        for share in shares.values_mut() {
            share.owned = share.owned.combined(&of_owners, |a, b| a & b);
        }
        shares.retain(|_, share| !share.owned.is_empty());
        for (&slot, &target) in &self.targets {
            shares.entry(target).or_insert_with(|| nothing.clone()).importing.insert(slot);
        }
        shares
    }

    fn excluded(&self, share: &Share) -> Vec<u64> {
        let is_asked = |slot: Slot| share.owned.contains(slot) || share.importing.contains(slot);
        let asked = self.answered.iter().filter(|(slot, _)| is_asked(**slot));
        asked.flat_map(|(_, keys)| keys).copied().collect()
    }

    /// Takes a node's part. Returns whether it has answered for all of its share.
    fn add(&mut self, share: &Share, part: PartResponse) -> bool {
        let (slots, asked) =
            (part.slots.to_set(), share.owned.combined(&share.importing, |a, b| a | b));
        if slots.is_empty() || !slots.combined(&asked, |a, b| a & !b).is_empty() {
            return false;
        }
        self.open = self.open.combined(&slots, |open, answered| open & !answered);
        for slot in part.unfinished.into_iter().filter(|it| slots.contains(it.slot)) {
            self.open.insert(slot.slot);
            self.targets.extend(slot.target.map(|target| (slot.slot, target)));
            self.answered.entry(slot.slot).or_default().extend(slot.answered);
        }
        self.bases.push(part.basis);
        self.contents.push(part.content);
        slots == asked
    }

    /// Whether the shards disagree about the index, or have all been flushed since its creation.
    fn needs_new_catalog(&self) -> bool {
        let Some(Holdings { catalog, .. }) = self.bases.first() else { return false };
        let flushed = flushed_everywhere(&self.bases).filter(|_| self.open.is_empty());
        self.bases.iter().any(|basis| basis.catalog != *catalog)
            || flushed.is_some_and(|version| !catalog.dropping_up_to(version).is_empty())
    }
}

impl Query<'_> {
    /// The rows of all shards, and the entries of the catalog that they were made with.
    pub(super) async fn rows(&mut self) -> Result<(Catalog, Vec<ByteBuf>), Failure> {
        let mut statistics = None;
        loop {
            let (catalog, contents) = self.gather(statistics.take()).await?;
            let (mut rows, mut sum) = (Vec::new(), None::<Statistics>);
            for content in contents {
                match content {
                    Content::Rows(part) => rows.push(part),
                    Content::Statistics(part) => {
                        let part = Statistics::decode(&part);
                        let part = part.map_err(|error| Failure::Refused(error.to_string()))?;
                        sum.get_or_insert_default().add(&part);
                    }
                    Content::Nothing | Content::Error(_) => {}
                }
            }
            match sum {
                Some(sum) => statistics = Some(sum.encode().into()),
                None => return Ok((catalog, rows)),
            }
        }
    }

    /// Gets a part for every slot, all made with the same definition.
    pub(super) async fn gather(
        &mut self,
        statistics: Option<ByteBuf>,
    ) -> Result<(Catalog, Vec<Content>), Failure> {
        let mut coverage = Coverage::new();
        while !coverage.open.is_empty() {
            let obstacle = self.ask_for_open_slots(&mut coverage, &statistics).await?;
            if coverage.needs_new_catalog() {
                self.current_catalog(true).await?;
                self.pause("CLUSTERDOWN The shards do not agree on the index".to_owned()).await?;
                coverage = Coverage::new();
            } else if let Some(why) = obstacle {
                self.pause(why).await?;
            }
        }
        for content in &coverage.contents {
            if let Content::Error(error) = content {
                return Err(Failure::refused(error));
            }
        }
        Ok((coverage.bases.swap_remove(0).catalog, coverage.contents))
    }

    /// Asks each node once. Returns the reason if some slot was not answered for.
    async fn ask_for_open_slots(
        &mut self,
        coverage: &mut Coverage,
        statistics: &Option<ByteBuf>,
    ) -> Result<Option<String>, Failure> {
        self.task.check_wanted()?;
        let shares = self.task.view().map(|view| coverage.shares(&view)).unwrap_or_default();
        let request = |(&node, share): (&NodeId, &Share)| {
            Request::Part(Box::new(PartRequest {
                command: self.command_for(node),
                slots: Slots::of(&share.owned),
                importing: Slots::of(&share.importing),
                excluded: coverage.excluded(share),
                statistics: statistics.clone(),
                elapsed: self.elapsed(),
            }))
        };
        let requests: Vec<Request> = shares.iter().map(request).collect();
        let deadline = self.last_moment();
        let question = |(&node, request)| Question { node, request, deadline };
        let questions: Vec<_> = shares.keys().zip(&requests).map(question).collect();
        if let Some(room) = self.room.as_mut().filter(|_| coverage.contents.is_empty()) {
            room.taken = 0;
        }
        let responses = ask_all(self.task, &questions, self.room.as_mut()).await;
        // If a target does not answer, the slot's owner says again where its keys go.
        coverage.targets.clear();
        let not_served = || "CLUSTERDOWN Hash slot not served".to_owned();
        let mut obstacle = shares.is_empty().then(not_served);
        for ((&node, share), response) in shares.iter().zip(responses) {
            match response {
                Ok(Response::Part(part)) => {
                    if !coverage.add(share, *part) {
                        obstacle.get_or_insert_with(not_served);
                    }
                }
                Ok(_) => return Err(nonsense(node)),
                Err(Miss::Refused(error)) => return Err(Failure::Refused(error)),
                Err(Miss::NotDone(why) | Miss::Unknown(why)) => obstacle = Some(why),
            }
        }
        Ok(obstacle)
    }
}
