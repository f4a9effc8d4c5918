//! One attempt of a transaction: its participants, and their intents.

use super::guide::Guide;
use super::plan::Plan;
use super::{Method, Setback, Transaction};
use crate::cancellation::Wait;
use crate::link::Lane;
use crate::search::busy;
use crate::task::{Failure, Lost, Task, Ticket, lost_link, owners, primaries, writes};
use crate::{LinkId, reply};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tessera_cluster::RoutingView;
use tessera_engine::wire::{
    Anchor, Call, Detour, KeyCopy, KeyEvent, Lock, Name, Response, TransactionId, Verb,
};
use tessera_slot::{Millis, NodeId, Slot};

/// A node that an attempt needs.
#[derive(Default)]
pub(super) struct Participant {
    /// Its link, once it has been asked for an intent. All later requests take the same one.
    pub(super) link: Option<LinkId>,
    /// The keys that it is asked to hold.
    pub(super) keys: Vec<Name>,
    pub(super) anchor: Option<Anchor>,
    /// Its calls.
    pub(super) calls: Vec<Call>,
    pub(super) events: Vec<KeyEvent>,
    /// The replies of those calls; `None`: they are lost.
    pub(super) replies: Option<Vec<Vec<u8>>>,
}

impl Participant {
    pub(super) fn take_replies(&mut self, array: &[u8]) {
        self.replies = Some(reply::elements(array).map(<[u8]>::to_vec).collect());
    }
}

/// The response of a granted intent.
#[derive(Default)]
pub(super) struct Granted {
    pub(super) looks: Vec<u8>,
    pub(super) copies: Vec<KeyCopy>,
}

pub(super) struct Attempt<'a, 't> {
    pub(super) transaction: &'a mut Transaction<'t>,
    pub(super) task: &'t Task,
    pub(super) view: &'a RoutingView,
    pub(super) id: TransactionId,
    /// The node of each key.
    pub(super) places: BTreeMap<Name, NodeId>,
    pub(super) participants: BTreeMap<NodeId, Participant>,
    /// The slots that the participants of a wide attempt own.
    slots: u32,
    anchors: u16,
    /// When its first intent was granted.
    held_since: Option<Millis>,
    pub(super) has_waited: bool,
    /// The participant of its last request for an intent will announce its turn.
    is_queued: bool,
    /// Only the decider may end it now.
    pub(super) is_deciding: bool,
}

impl<'a, 't> Attempt<'a, 't> {
    pub(super) fn new(
        transaction: &'a mut Transaction<'t>,
        view: &'a RoutingView,
        places: BTreeMap<Name, NodeId>,
    ) -> Attempt<'a, 't> {
        let mut participants = BTreeMap::<NodeId, Participant>::new();
        for (name, node) in &places {
            participants.entry(*node).or_default().keys.push(name.clone());
        }
        if transaction.is_wide {
            // A primary without slots may be importing its first one.
            for node in primaries(view).chain(owners(view).into_keys()) {
                participants.entry(node).or_default();
            }
        }
        if participants.is_empty() {
            participants.insert(crate::task::home(view), Participant::default());
        }
        let task = transaction.task;
        let id = task.hub().next_transaction();
        Attempt {
            transaction,
            task,
            view,
            id,
            places,
            participants,
            slots: 0,
            anchors: 0,
            held_since: None,
            has_waited: false,
            is_queued: false,
            is_deciding: false,
        }
    }

    /// Asserts the invariants in debug builds: before each request, and at the end.
    pub(super) fn validate(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let mut parts = BTreeSet::new();
        for (node, participant) in &self.participants {
            if let Some(Anchor { part, .. }) = participant.anchor {
                assert!(part < self.anchors && parts.insert(part), "part {part} is not unique");
            }
            let was_asked = participant.link.is_some();
            assert!(was_asked || participant.replies.is_none(), "{node} has replied unasked");
            if self.is_deciding && !participant.calls.is_empty() {
                assert!(was_asked, "the decision leaves out {node}");
                assert!(participant.anchor.is_some(), "recovery cannot find the part of {node}");
            }
        }
    }

    pub(super) fn participant(&mut self, node: NodeId) -> &mut Participant {
        self.participants.entry(node).or_default()
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.participants.keys().copied().collect()
    }

    /// The participant for calls without keys.
    pub(super) fn last_anchored(&self) -> NodeId {
        let anchored = self.participants.iter().rfind(|(_, it)| it.anchor.is_some());
        *anchored.or(self.participants.last_key_value()).expect("there is a participant").0
    }

    /// Runs the calls, and gives their replies.
    pub(super) async fn run(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        if !self.transaction.calls.iter().all(|call| self.has_pieces(call)) {
            return match self.transaction.method {
                Method::Steps | Method::LongSteps => Box::pin(self.run_in_steps()).await,
                Method::Copies | Method::QuickCopies | Method::SmallCopies => {
                    Box::pin(self.run_on_copies()).await
                }
            };
        }
        self.connect().await?;
        let Transaction { writes, is_wide, .. } = *self.transaction;
        if is_wide {
            self.lock_all().await?;
        }
        let plan = Plan::new(self, &[]);
        match (writes, is_wide) {
            (true, false) => self.commit_in_one_pass().await?,
            (true, true) => self.commit().await?,
            (false, true) => self.read_all().await?,
            (false, false) => self.look().await?,
        }
        Ok(plan.replies(self, Vec::new())?)
    }

    /// Runs the participants' calls, which only read.
    async fn look(&mut self) -> Result<(), Setback> {
        for node in self.nodes() {
            let looks = std::mem::take(&mut self.participant(node).calls);
            let lock = Lock { looks, ..self.lock_for(node, false) };
            let granted = self.lock(node, &lock).await?;
            self.participant(node).take_replies(&granted.looks);
        }
        self.commit().await
    }

    /// Runs one command: looks at its keys, and has the participants do what follows from that.
    pub(super) async fn run_guided(&mut self, guide: Guide) -> Result<Vec<Vec<u8>>, Setback> {
        self.connect().await?;
        let call = self.transaction.calls[0].clone();
        let looks = self.distribute(guide.looks(&call));
        for node in self.nodes() {
            let looks = std::mem::take(&mut self.participant(node).calls);
            let lock = Lock { looks, checks: vec![call.clone()], ..self.lock_for(node, true) };
            let granted = self.lock(node, &lock).await?;
            self.participant(node).take_replies(&granted.looks);
        }
        let seen = self.replies_of(&looks).ok_or(Detour::Lost)?;
        let (acts, merge) = guide.acts(&call, &seen, self.task.caller.is_resp3);
        self.participants.values_mut().for_each(|participant| participant.replies = None);
        let acts = self.distribute(acts);
        self.commit().await?;
        Ok(vec![merge.reply(self.replies_of(&acts)).ok_or(Failure::RepliesLost)?])
    }

    /// Adds a call to a participant's. Gives where its reply will be.
    pub(super) fn assign(&mut self, node: NodeId, call: Call) -> (NodeId, usize) {
        let calls = &mut self.participant(node).calls;
        calls.push(call);
        (node, calls.len() - 1)
    }

    /// Assigns each event to the node of its key.
    pub(super) fn assign_events(&mut self, events: Vec<KeyEvent>) {
        for event in events {
            if let Some(&node) = self.places.get(&event.name) {
                self.participant(node).events.push(event);
            }
        }
    }

    /// Assigns each call to the node of its first key.
    fn distribute(&mut self, calls: Vec<Call>) -> Vec<(NodeId, usize)> {
        calls.into_iter().map(|call| self.assign(self.places[&call.keys()[0]], call)).collect()
    }

    pub(super) fn replies_of(&self, pieces: &[(NodeId, usize)]) -> Option<Vec<&[u8]>> {
        let reply =
            |(node, at): &(NodeId, usize)| self.participants[node].replies.as_ref()?.get(*at);
        pieces.iter().map(|piece| reply(piece).map(Vec::as_slice)).collect()
    }

    /// Sees that all participants can be reached, before any key is held.
    pub(super) async fn connect(&mut self) -> Result<(), Setback> {
        let nodes = self.nodes();
        nodes.iter().for_each(|&node| drop(self.task.hub().link(node, Lane::Commands)));
        let mut owning = None;
        for node in nodes {
            if let Err(why) = self.task.link(node, Lane::Commands).await {
                // Were it importing a slot, the slot's owner would say so.
                let is_idle = self.participants[&node].keys.is_empty()
                    && self.transaction.is_wide
                    && (why == crate::link::Unreachable::Foreign || !self.transaction.writes)
                    && !owning.get_or_insert_with(|| owners(self.view)).contains_key(&node);
                if !is_idle {
                    return Err(why.detour(node).into());
                }
                self.participants.remove(&node);
            }
        }
        Ok(())
    }

    /// The request for the intent on a participant's keys.
    pub(super) fn lock_for(&self, node: NodeId, is_exclusive: bool) -> Lock {
        let watched = self.transaction.watches.values().filter(|watch| watch.node == node);
        Lock {
            id: self.id,
            keys: self.participants[&node].keys.clone(),
            is_wide: self.transaction.is_wide,
            is_exclusive,
            extends: false,
            epoch: None,
            watched: watched.count() as u32,
            checks: Vec::new(),
            looks: Vec::new(),
            copies: Vec::new(),
            patterns: Vec::new(),
            copy_bytes: 0,
        }
    }

    /// The same, and the participant checks the calls that use its keys, which it does not run.
    pub(super) fn checked_lock_for(&self, node: NodeId) -> Lock {
        let uses_node = |call: &&Call| call.keys().iter().any(|key| self.places[key] == node);
        let checks = self.transaction.calls.iter().filter(uses_node).cloned().collect();
        Lock { checks, ..self.lock_for(node, self.transaction.writes) }
    }

    /// Asks a participant for an intent.
    pub(super) async fn ask_lock(&mut self, node: NodeId, lock: &Lock) -> Result<Ticket, Setback> {
        let link = match self.participant(node).link {
            Some(link) => link,
            None => self.task.link(node, Lane::Commands).await.map_err(|why| why.detour(node))?,
        };
        self.participant(node).link = Some(link);
        if let Some(name) = lock.keys.first() {
            self.anchor(node, name.slot());
        }
        self.validate();
        debug_assert!(!self.is_deciding, "an intent is requested after the decision");
        let asking = self.transaction.search.asking(node);
        Ok(self.task.ask(link, &asking, Verb::Lock(Cow::Borrowed(lock))))
    }

    /// Gives a participant an anchor, unless it has one.
    pub(super) fn anchor(&mut self, node: NodeId, slot: Slot) -> Anchor {
        let next = Anchor { slot, part: self.anchors };
        let anchor = *self.participant(node).anchor.get_or_insert(next);
        self.anchors += u16::from(anchor == next);
        anchor
    }

    /// Reads the response to a request for an intent. `None`: it waits in the queue.
    pub(super) fn granted(
        &mut self,
        node: NodeId,
        response: Result<Response, Lost>,
    ) -> Result<Option<Granted>, Setback> {
        self.is_queued = matches!(response, Ok(Response::Detour(Detour::Queued)));
        match response {
            Ok(Response::Locked { looks, copies, slots: (owned, anchor) }) => {
                self.slots += owned;
                self.held_since.get_or_insert(self.task.now());
                if let Some(slot) = anchor {
                    self.anchor(node, slot);
                }
                Ok(Some(Granted { looks: looks.into_vec(), copies }))
            }
            Ok(Response::Detour(Detour::Busy | Detour::Queued)) => Ok(None),
            Ok(Response::Detour(detour)) => Err(detour.into()),
            Ok(Response::Stale(epoch)) => {
                let (link, mut hub) = (self.participant(node).link, self.task.hub());
                link.and_then(|link| hub.links.epoch(link)).into_iter().for_each(|it| *it = epoch);
                Err(Detour::Lost.into())
            }
            Ok(_) | Err(Lost) => Err(lost_link().into()),
        }
    }

    /// Takes an intent, and waits for its turn.
    pub(super) async fn lock(&mut self, node: NodeId, lock: &Lock) -> Result<Granted, Setback> {
        loop {
            let ticket = self.ask_lock(node, lock).await?;
            let response = self.task.response(ticket).await;
            if let Some(granted) = self.granted(node, response)? {
                return Ok(granted);
            }
            self.await_turn(Wait::Keys).await?;
        }
    }

    /// Waits for a next try. The attempt ends if it has held other keys for too long meanwhile.
    pub(super) async fn await_turn(&mut self, wait: Wait) -> Result<(), Setback> {
        (self.transaction.has_conflict, self.has_waited) = (true, true);
        if self.has_held_too_long() {
            return Err(Detour::Busy.into());
        }
        if self.is_queued {
            let hold_time = u64::from(self.task.hub().config.proxy.max_hold_time);
            let limit = self.held_since.map(|since| since.plus(hold_time + 1));
            return Ok(self.transaction.search.await_wake(self.task, limit).await?);
        }
        Ok(self.transaction.search.pause(self.task, wait, busy()).await?)
    }

    fn has_held_too_long(&self) -> bool {
        let (now, limit) = (self.task.now(), self.task.hub().config.proxy.max_hold_time);
        self.held_since.is_some_and(|since| now.since(since) > limit.into())
    }

    /// Whether it has held keys for too long without waiting for others.
    pub(super) fn was_too_slow(&self) -> bool {
        !self.has_waited && self.has_held_too_long()
    }

    /// Fails unless the participants of a wide attempt have all slots that have an owner. Those
    /// that can have no keys are left out from here on.
    pub(super) fn check_coverage(&mut self) -> Result<(), Setback> {
        let owned = Slot::all().filter(|&slot| self.view.owner(slot).is_some()).count();
        if std::mem::take(&mut self.slots) as usize != owned || owned == 0 {
            return Err(Detour::Moving.into());
        }
        for (_, empty) in self.participants.extract_if(.., |_, it| it.anchor.is_none()) {
            empty.link.into_iter().for_each(|link| self.task.tell(link, Verb::Release(self.id)));
        }
        Ok(())
    }

    /// Whether a participant's calls may write.
    pub(super) fn writes_at(&self, node: NodeId) -> bool {
        self.participants[&node].calls.iter().any(writes)
    }

    /// Gives back what the attempt holds. A participant that does not hear of it asks the decider.
    pub(super) fn abort(&mut self) {
        for participant in self.participants.values().filter(|_| !self.is_deciding) {
            let Some(link) = participant.link else { continue };
            self.task.tell(
                link,
                match participant.anchor {
                    Some(anchor) => Verb::Settle { id: self.id, anchor, commits: false },
                    None => Verb::Release(self.id),
                },
            );
        }
    }
}
