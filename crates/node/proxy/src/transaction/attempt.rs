//! One attempt of a transaction: its participants, and the calls that each has to run.

use super::{Setback, Transaction};
use crate::link::{Lane, Unreachable};
use crate::task::{Task, Ticket, home, owners, primaries};
use crate::{LinkId, reply};
use std::collections::BTreeMap;
use tessera_cluster::RoutingView;
use tessera_peer::wire::{Anchor, Call, Conditions, KeyEvent, Name, Time, TransactionId, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// A participant, and the position of a reply among its replies.
pub(super) type Piece = (NodeId, usize);

/// A node that an attempt needs.
#[derive(Default)]
pub(super) struct Participant {
    /// All its requests take this link.
    pub(super) link: Option<LinkId>,
    /// The keys that it is asked to hold.
    pub(super) keys: Vec<Name>,
    pub(super) anchor: Option<Anchor>,
    /// The writes that its part begins with, and their keyspace events.
    pub(super) effects: Vec<Call>,
    pub(super) events: Vec<KeyEvent>,
    /// The calls that have not run yet, and the replies of the earlier ones.
    pub(super) calls: Vec<Call>,
    pub(super) replies: Vec<Vec<u8>>,
}

impl Participant {
    /// Takes the array of the replies to its calls, which have run.
    pub(super) fn take_replies(&mut self, array: &[u8]) {
        self.calls.clear();
        self.replies.extend(reply::elements(array).map(<[u8]>::to_vec));
    }

    /// The same for its part.
    pub(super) fn take_replies_of_part(&mut self, array: &[u8]) {
        self.replies.extend(reply::elements(array).skip(self.effects.len()).map(<[u8]>::to_vec));
    }

    pub(super) fn writes(&self) -> bool {
        !self.effects.is_empty() || self.calls.iter().any(Call::writes)
    }
}

/// How far an attempt is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Acquiring,
    /// It holds the intents on all keys that it knows.
    Holding,
    /// Only the decider may end it now.
    Deciding,
}

pub(super) struct Attempt<'a, 't> {
    pub(super) transaction: &'a mut Transaction<'t>,
    pub(super) task: &'t Task,
    pub(super) view: &'a RoutingView,
    pub(super) id: TransactionId,
    /// The node of each key.
    pub(super) places: BTreeMap<Name, NodeId>,
    pub(super) participants: BTreeMap<NodeId, Participant>,
    pub(super) stage: Stage,
    /// The requests of the commit's first phase, once they are sent.
    pub(super) first_phase: Option<Vec<(NodeId, Ticket)>>,
    anchors: u16,
    /// When its first intent was granted, or all were last renewed.
    pub(super) held_since: Option<Millis>,
    /// The milliseconds for which it has waited for others; `None`: it has not.
    pub(super) waited: Option<u64>,
    /// The Unix time at which it runs, and the monotonic clock at that moment.
    time: Option<(Millis, Millis)>,
}

impl<'a, 't> Attempt<'a, 't> {
    pub(super) fn new(
        transaction: &'a mut Transaction<'t>,
        view: &'a RoutingView,
        places: BTreeMap<Name, NodeId>,
    ) -> Attempt<'a, 't> {
        let task = transaction.task;
        let id = task.hub().next_transaction();
        let mut attempt = Attempt {
            transaction,
            task,
            view,
            id,
            places: BTreeMap::new(),
            participants: BTreeMap::new(),
            stage: Stage::Acquiring,
            first_phase: None,
            anchors: 0,
            held_since: None,
            waited: None,
            time: None,
        };
        for (name, &node) in &places {
            attempt.anchor(node, name.slot());
            attempt.participant(node).keys.push(name.clone());
        }
        attempt.places = places;
        if attempt.transaction.is_wide() {
            // A primary without slots may be importing its first one.
            for node in primaries(view).chain(owners(view).into_keys()) {
                attempt.participant(node);
            }
        }
        if attempt.participants.is_empty() {
            attempt.participant(home(view));
        }
        attempt
    }

    pub(super) fn participant(&mut self, node: NodeId) -> &mut Participant {
        self.participants.entry(node).or_default()
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.participants.keys().copied().collect()
    }

    pub(super) fn link(&self, node: NodeId) -> LinkId {
        self.participants[&node].link.expect("it is connected before it is asked")
    }

    /// Gives a participant an anchor, unless it has one.
    pub(super) fn anchor(&mut self, node: NodeId, slot: Slot) {
        if self.participant(node).anchor.is_none() {
            self.participant(node).anchor = Some(Anchor { slot, part: self.anchors });
            self.anchors += 1;
        }
    }

    /// The participant for calls without keys.
    pub(super) fn last_anchored(&self) -> NodeId {
        let anchored = self.participants.iter().rfind(|(_, it)| it.anchor.is_some());
        *anchored.or(self.participants.last_key_value()).expect("there is a participant").0
    }

    /// Adds a call to a participant's. Returns where its reply will be.
    pub(super) fn assign(&mut self, node: NodeId, call: Call) -> Piece {
        let Participant { calls, replies, .. } = self.participant(node);
        calls.push(call);
        (node, replies.len() + calls.len() - 1)
    }

    /// Assigns each event to the node of its key.
    pub(super) fn assign_events(&mut self, events: Vec<KeyEvent>) {
        for event in events {
            if let Some(&node) = self.places.get(&event.name) {
                self.participant(node).events.push(event);
            }
        }
    }

    /// The replies to some calls; `None`: one is lost.
    pub(super) fn replies_of(&self, pieces: &[Piece]) -> Option<Vec<&[u8]>> {
        let reply = |(node, at): &Piece| self.participants[node].replies.get(*at);
        pieces.iter().map(|piece| reply(piece).map(Vec::as_slice)).collect()
    }

    /// Sees that all participants can be reached, before any key is held.
    pub(super) async fn connect(&mut self) -> Result<(), Setback> {
        let nodes = self.nodes();
        nodes.iter().for_each(|&node| drop(self.task.hub().link(node, Lane::Commands)));
        for node in nodes {
            match self.task.link(node, Lane::Commands).await {
                Ok(link) => self.participant(node).link = Some(link),
                // Were it importing a slot, the slot's owner would say so.
                Err(why)
                    if self.participants[&node].keys.is_empty()
                        && self.transaction.is_wide()
                        && !self.view.has_slots(node)
                        && (why == Unreachable::Foreign || !self.transaction.writes) =>
                {
                    self.participants.remove(&node);
                }
                Err(why) => return Err(why.detour(node).into()),
            }
        }
        Ok(())
    }

    /// The Unix time at which the calls run on all shards. The first call of this fixes it.
    pub(super) fn time(&mut self) -> Millis {
        let hub = self.task.hub();
        self.time.get_or_insert((hub.unix, hub.now)).0
    }

    /// Sends a request that runs calls at the attempt's time.
    pub(super) fn ask_to_run(
        &mut self,
        node: NodeId,
        asking: &[Slot],
        verb: Verb<'_>,
        needs_memory: bool,
    ) -> Ticket {
        debug_assert_ne!(self.stage, Stage::Deciding, "calls are sent after the decision");
        let unix = self.time().0;
        let link = self.link(node);
        let elapsed = self.time.map_or(0, |(_, at)| self.task.now().since(at));
        let time = Some(Time { unix, age: elapsed + self.task.hub().links.round_trip(link) });
        // A write that is undone under an intent would count as a change of a watched key.
        let lacks_memory = matches!(verb, Verb::Step(_) | Verb::Decide { .. })
            && self.transaction.watches.is_empty()
            && self.transaction.refuses_large_response(link);
        let conditions = Conditions { time, needs_memory, lacks_memory, ..Conditions::default() };
        self.task.ask_under(link, asking, verb, &conditions)
    }

    /// Ends the attempt. After a setback it gives back what it holds. A participant that does not
    /// hear of that asks the decider.
    pub(super) fn end(&self, setback: Option<&Setback>) {
        if self.stage == Stage::Deciding {
            let is_retried = matches!(setback, Some(Setback::Detour(_)));
            debug_assert!(!is_retried, "a transaction could commit twice");
        } else if setback.is_some() {
            for Participant { link, anchor, .. } in self.participants.values() {
                let abort = |anchor| Verb::Settle { id: self.id, anchor, commits: false };
                if let Some(link) = *link {
                    self.task.tell(link, anchor.map_or(Verb::Release(self.id), abort));
                }
            }
        }
    }
}
