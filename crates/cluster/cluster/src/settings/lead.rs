//! The records that this node writes: the first one, changes, and other witnesses.

use super::Settings;
use super::document::{Change, Revision};
use crate::LogLevel;
use crate::context::Context;
use crate::node::{Node, Support};
use crate::nodes::Nodes;
use crate::register::Record;
use crate::voters::{choose, is_founder};
use std::collections::BTreeMap;
use tessera_slot::NodeId;

impl Settings {
    /// Whether a node can be a witness.
    pub(super) fn fitness(&self, node: &Node, nodes: &Nodes) -> Support {
        if self.takes_part(node.id, nodes) {
            Support::Yes
        } else if node.links.reached {
            Support::No
        } else {
            Support::Unknown
        }
    }

    /// Whether a node may take part, as far as this one knows.
    pub(super) fn may_share(&self, node: &Node) -> bool {
        node.dialect.shared_settings != Support::No && !self.strangers.contains(&node.id)
    }

    /// The named voters if they all share settings, and otherwise nodes that are chosen alike.
    fn wanted_witnesses(
        &self,
        present: &[NodeId],
        nodes: &Nodes,
        context: &Context,
    ) -> Vec<NodeId> {
        let is_fit =
            |id: &NodeId| nodes.get(*id).is_some_and(|it| self.fitness(it, nodes) != Support::No);
        match nodes.electorate().named() {
            Some(voters) if !nodes.reaches_most_of(voters, context) => present.to_vec(),
            Some(voters) if voters.iter().all(is_fit) => voters.to_vec(),
            _ => choose(nodes, context, present, |node| self.fitness(node, nodes)),
        }
    }

    /// Whether this node sees no change of the witnesses that is still due.
    pub(crate) fn is_settled(&self, nodes: &Nodes, context: &Context) -> bool {
        self.register.record().is_none_or(|record| {
            record.joining.is_empty()
                && self.wanted_witnesses(&record.witnesses, nodes, context) == record.witnesses
        })
    }

    pub(super) fn lead(&mut self, nodes: &Nodes, context: &mut Context) {
        if self.register.record().is_none() {
            self.found(nodes, context);
        }
        while self.has_work(nodes, context) {
            let priority = self.requests.waited(context.now()).unwrap_or(0);
            let Some(record) = self.register.lead(nodes.my_id(), priority) else { break };
            self.continue_after(record, nodes, context);
        }
        self.to_ping.extend(self.register.nodes_to_ask(&[], context.now()));
    }

    /// Writes the first record once most members share settings, and all of those have promised.
    fn found(&mut self, nodes: &Nodes, context: &mut Context) {
        let sharing = nodes.members().filter(|node| self.may_share(node));
        let founders: Vec<NodeId> = sharing.map(|node| node.id).collect();
        if founders.len() > nodes.members().count() / 2
            && is_founder(nodes, context, |node| self.may_share(node))
        {
            self.found_with(&founders, None, nodes, context);
        }
    }

    /// Takes the next step toward the first record. Competing founders with one `name` write the
    /// same revision, so their ballots decide between them.
    pub(crate) fn found_with(
        &mut self,
        founders: &[NodeId],
        name: Option<NodeId>,
        nodes: &Nodes,
        context: &mut Context,
    ) {
        if self.register.is_in_use(context.now()) {
            return;
        }
        if !self.register.prepare_founding(nodes.my_id(), founders) {
            self.to_ping.extend(self.register.nodes_to_ask(founders, context.now()));
            return;
        }
        let mut revision = self.next_revision(context);
        if name.is_some() {
            revision.tag = 0;
        }
        self.document.restart_at(revision);
        let witnesses = self.wanted_witnesses(&[nodes.my_id()], nodes, context);
        self.register.found(name.unwrap_or_else(|| context.rng().node_id()), revision, witnesses);
        context.log(LogLevel::Notice, "The cluster shares its settings from now on.");
    }

    fn has_work(&self, nodes: &Nodes, context: &Context) -> bool {
        let Some(record) = self.register.record() else { return false };
        if self.register.is_busy() {
            return true;
        }
        let is_finished =
            self.register.has_used_ballot() && self.pending.is_none() && record.joining.is_empty();
        if self.register.is_in_use(context.now()) && !is_finished {
            return false;
        }
        self.requests.waited(context.now()).is_some()
            || self.register.is_maintained_here(nodes, context, |id| self.takes_part(id, nodes))
                && (self.pending.is_some() || !self.is_settled(nodes, context))
    }

    /// Acts on a record that this node has committed.
    fn continue_after(
        &mut self,
        mut record: Record<Revision>,
        nodes: &Nodes,
        context: &mut Context,
    ) {
        if let Some(change) = self.pending.take() {
            self.document.apply(change);
            self.resolve_requests(context);
            self.to_ping.extend(self.peers.keys());
            if record.version > 1 && record.content == self.document.revision {
                // Other nodes get a chance to take the ballot between two changes.
                self.register.finish();
                return;
            }
        }
        let before = record.clone();
        record.approach(self.wanted_witnesses(&before.witnesses, nodes, context));
        if record == before {
            self.pending = self.next_change(context);
        }
        record.content = self.pending.as_ref().map_or(self.document.revision, |it| it.revision);
        // A second record tells the other nodes that they need not wait for this ballot.
        if record != before || record.version == 1 {
            self.register.write(record);
        } else {
            self.register.finish();
            self.to_ping.extend(self.peers.keys());
        }
    }

    fn next_change(&mut self, context: &mut Context) -> Option<Change> {
        let previous = self.document.revision;
        let empty =
            Change { previous, revision: self.next_revision(context), writes: BTreeMap::new() };
        if previous.recoveries < empty.revision.recoveries {
            // The lost nodes must not bring their settings back if they return.
            return Some(empty);
        }
        self.propose_request(empty, context)
    }

    fn next_revision(&self, context: &mut Context) -> Revision {
        let Revision { recoveries, number, .. } = self.document.revision;
        Revision {
            recoveries: recoveries.max(self.register.recoveries()),
            number: number.saturating_add(1),
            tag: context.rng().next(),
        }
    }
}
