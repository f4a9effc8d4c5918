//! A register of the whole cluster. Any node may take its ballot, and does so when it has something
//! to write.
//!
//! The first record gives the register a random name, which tells two clusters apart. It needs the
//! promise of every founder, since there are no witnesses yet.

use super::{Ballot, Content, HIGHEST, Record, Register};
use crate::context::Context;
use crate::nodes::Nodes;
use std::collections::BTreeSet;
use tessera_slot::{Millis, NodeId};

/// Nodes that have not replied are asked again this often, in milliseconds.
const ASK_EVERY: u64 = 200;
/// How long another node's unfinished ballot is respected at least, in milliseconds.
const GRACE: u64 = 1000;
/// A recovery skips so many terms. It must beat ballots that this node has not heard of.
const RECOVERY_STEP: u64 = 1 << 40;

/// How far this node is with a ballot of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stance {
    /// It has none, or a higher one has beaten it.
    None,
    /// It asks for promises.
    Standing,
    /// It has written a record, and asks for confirmations.
    Leading,
    /// Its last record is committed. It writes another only when a quorum has replied again, since
    /// a record that cannot be committed would still spread later.
    Idle,
}

/// This node's copy of the register, and its own ballot.
#[derive(Clone, Debug)]
pub(crate) struct ClusterRegister<C> {
    name: NodeId,
    register: Register<C>,
    /// The text of both, which every ping carries. It is empty before the first ballot.
    text: String,
    stance: Stance,
    /// The nodes that have shown exactly this register.
    agreed: BTreeSet<NodeId>,
    ask_at: Millis,
    /// Until when another node's unfinished ballot is respected.
    yields_until: Millis,
    has_changed: bool,
}

impl<C> Default for ClusterRegister<C> {
    fn default() -> ClusterRegister<C> {
        ClusterRegister {
            name: NodeId::default(),
            register: Register::default(),
            text: String::new(),
            stance: Stance::None,
            agreed: BTreeSet::new(),
            ask_at: Millis(0),
            yields_until: Millis(0),
            has_changed: false,
        }
    }
}

impl<C: Content> ClusterRegister<C> {
    /// Reads [`ClusterRegister::text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<ClusterRegister<C>> {
        if text.is_empty() {
            return Some(ClusterRegister::default());
        }
        let (name, register) = Register::parse(text)?;
        Some(ClusterRegister { name, register, text: text.to_owned(), ..Default::default() })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn name(&self) -> NodeId {
        self.name
    }

    pub(crate) fn promised(&self) -> Ballot {
        self.register.promised
    }

    pub(crate) fn record(&self) -> Option<&Record<C>> {
        self.register.record.as_ref()
    }

    /// The number of recoveries that the register has seen.
    pub(crate) fn recoveries(&self) -> u64 {
        self.register.promised.term / RECOVERY_STEP
    }

    /// Whether the register has changed since the last call. It must then be saved before anything
    /// is sent.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Whether the two belong to different clusters.
    pub(crate) fn is_foreign_to(&self, other: &ClusterRegister<C>) -> bool {
        self.record().is_some() && other.record().is_some() && self.name != other.name
    }

    pub(crate) fn has_older_record_than(&self, other: &ClusterRegister<C>) -> bool {
        self.register.has_older_record_than(&other.register)
    }

    /// Merges the register that a node of this cluster has sent. True if that is news.
    pub(crate) fn merge(
        &mut self,
        sender: NodeId,
        theirs: &ClusterRegister<C>,
        context: &mut Context,
    ) -> bool {
        assert!(!self.is_foreign_to(theirs), "the registers of two clusters are merged");
        if theirs.register.promised.term > HIGHEST / 2 {
            // No sound node gets this far, and later ballots must stay readable.
            return false;
        }
        let is_beaten = theirs.register.promised > self.register.promised;
        let has_changed = self.register.merge(&theirs.register);
        if has_changed {
            if theirs.record().is_some() {
                self.name = theirs.name;
            }
            if is_beaten || self.stance != Stance::Standing {
                self.stance = Stance::None;
            }
            self.yields_until = context.now().plus(GRACE + context.rng().below(GRACE));
            self.note_change();
        }
        self.register.agrees_with(&theirs.register) && self.confirm(sender) || has_changed
    }

    /// A node has shown exactly this register. True if this node was waiting for that.
    pub(crate) fn confirm(&mut self, sender: NodeId) -> bool {
        self.is_busy() && self.agreed.insert(sender)
    }

    /// A node's confirmation no longer counts.
    pub(crate) fn doubt(&mut self, node: NodeId) {
        self.agreed.remove(&node);
    }

    pub(crate) fn is_confirmed_by(&self, node: NodeId) -> bool {
        self.agreed.contains(&node)
    }

    fn note_change(&mut self) {
        self.text = self.register.to_text(self.name);
        self.has_changed = true;
        self.ask_again();
    }

    fn ask_again(&mut self) {
        self.agreed.clear();
        self.ask_at = Millis(0);
    }

    /// Whether this node has begun a ballot or a record, and has yet to finish.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self.stance, Stance::Standing | Stance::Leading)
    }

    /// Whether another node has changed the register a moment ago, and may not be done.
    pub(crate) fn is_in_use(&self, now: Millis) -> bool {
        self.stance == Stance::None && now < self.yields_until
    }

    /// Whether the highest ballot has got beyond its first record, which only repeats the last one.
    pub(crate) fn has_used_ballot(&self) -> bool {
        self.record().is_some_and(|it| it.ballot == self.register.promised && it.version > 1)
    }

    /// Whether this node maintains the register: it is the first of the fit witnesses in reach.
    pub(crate) fn is_maintained_here(
        &self,
        nodes: &Nodes,
        context: &Context,
        is_fit: impl Fn(NodeId) -> bool,
    ) -> bool {
        let witnesses = self.record().into_iter().flat_map(Record::all_witnesses);
        let present = witnesses.filter(|id| nodes.reaches(*id, context) && is_fit(*id));
        present.min() == Some(nodes.my_id())
    }

    /// Whether a quorum of the witnesses is in reach, or there are none yet.
    pub(crate) fn reaches_quorum(&self, nodes: &Nodes, context: &Context) -> bool {
        self.record().is_none_or(|record| {
            let reached = record.all_witnesses().filter(|id| nodes.reaches(*id, context));
            record.is_quorum(&reached.collect())
        })
    }

    fn stand(&mut self, me: NodeId, step: u64) {
        self.register.promised = Ballot { term: self.register.promised.term + step, node: me };
        self.stance = Stance::Standing;
        self.note_change();
    }

    /// Takes the next step toward the first record. True if all founders have promised.
    pub(crate) fn prepare_founding(&mut self, me: NodeId, founders: &[NodeId]) -> bool {
        if self.stance == Stance::None {
            self.stand(me, 1);
        }
        self.agreed.insert(me);
        founders.iter().all(|id| self.agreed.contains(id))
    }

    /// Writes the first record, after [`ClusterRegister::prepare_founding`].
    pub(crate) fn found(&mut self, name: NodeId, content: C, witnesses: Vec<NodeId>) {
        assert!(self.record().is_none(), "a register is founded twice");
        self.name = name;
        let ballot = self.register.promised;
        self.write(Record { ballot, version: 0, content, witnesses, joining: Vec::new() });
    }

    /// Takes the next step toward a committed record under this node's ballot, and returns that
    /// record once there is one. Of nodes that stand at once, the highest `priority` wins.
    pub(crate) fn lead(&mut self, me: NodeId, priority: u64) -> Option<Record<C>> {
        let record = self.record()?.clone();
        match self.stance {
            Stance::None => self.stand(me, 1 + priority),
            Stance::Idle => {
                self.stance = Stance::Leading;
                self.ask_again();
            }
            Stance::Standing | Stance::Leading => {}
        }
        self.agreed.insert(me);
        if !record.is_quorum(&self.agreed) {
            return None;
        }
        if self.stance == Stance::Leading {
            return Some(record);
        }
        self.write(Record { ballot: self.register.promised, version: 0, ..record });
        self.lead(me, priority)
    }

    /// Writes the successor of the record that [`ClusterRegister::lead`] has returned.
    pub(crate) fn write(&mut self, mut record: Record<C>) {
        assert!(self.is_busy(), "a record without a ballot");
        assert_eq!(record.ballot, self.register.promised, "a record under a beaten ballot");
        record.version += 1;
        self.register.record = Some(record);
        self.stance = Stance::Leading;
        self.note_change();
    }

    /// The record that [`ClusterRegister::lead`] has returned is the last one for now.
    pub(crate) fn finish(&mut self) {
        assert_eq!(self.stance, Stance::Leading, "only a leader finishes");
        self.stance = Stance::Idle;
    }

    /// The nodes that are due for a ping: witnesses and `others` whose confirmation is missing.
    pub(crate) fn nodes_to_ask(&mut self, others: &[NodeId], now: Millis) -> BTreeSet<NodeId> {
        if !self.is_busy() || now < self.ask_at {
            return BTreeSet::new();
        }
        self.ask_at = now.plus(ASK_EVERY);
        let witnesses = self.record().into_iter().flat_map(Record::all_witnesses);
        witnesses.chain(others.iter().copied()).filter(|id| !self.agreed.contains(id)).collect()
    }

    /// Makes this node the only witness, without asking anybody.
    pub(crate) fn recover(&mut self, me: NodeId) {
        let Some(content) = self.record().map(|record| record.content.clone()) else { return };
        self.stand(me, RECOVERY_STEP);
        let ballot = self.register.promised;
        self.write(Record {
            ballot,
            version: 0,
            content,
            witnesses: vec![me],
            joining: Vec::new(),
        });
    }

    /// An operator has removed a node from the cluster. It is no witness any more. A primary with
    /// slots takes the place of the last one.
    pub(crate) fn forget(&mut self, node: NodeId, nodes: &Nodes) {
        let Some(record) = &mut self.register.record else { return };
        if record.witnesses != [node] {
            if record.forget(node) {
                self.note_change();
            }
        } else if nodes.me().serves_slots() {
            self.recover(nodes.my_id());
        }
    }

    /// This node leaves the register's cluster.
    pub(crate) fn clear(&mut self) {
        let has_changed = self.has_changed || !self.text.is_empty();
        *self = ClusterRegister { has_changed, ..ClusterRegister::default() };
    }
}
