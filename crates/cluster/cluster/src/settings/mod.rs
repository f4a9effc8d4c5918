//! Shared settings: a map of keys to values that the whole cluster agrees on.
//!
//! A register of the whole cluster names the latest revision. A node stores a record only together
//! with its content: the committed settings (`document.rs`) and at most one pending change. So
//! whoever wins a ballot has everything that may be committed. Only committed settings are applied.
//!
//! The node that gets a change (`requests.rs`) takes the ballot and writes it (`lead.rs`). Pings
//! carry the register and the revision, and a node that lags asks for the rest (`exchange.rs`).
//!
//! Deliberately not here: the meaning of keys and values, which is the driver's.

mod document;
mod exchange;
mod file;
mod lead;
mod logins;
mod message;
mod requests;

use crate::context::{Context, Step};
use crate::nodes::Nodes;
use crate::register::ClusterRegister;
use crate::{Effect, LogLevel};
pub use document::Revision;
use document::{Change, Document};
use exchange::Peer;
use file::SettingsFile;
pub use file::{SettingsFileError, SettingsSave};
use logins::Logins;
pub use message::SettingsKey;
pub use requests::OWN_TICKET;
use requests::Requests;
pub use requests::{ChangeError, Edit};
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{Millis, NodeId};

/// This node's copy of the shared settings.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    register: ClusterRegister<Revision>,
    document: Document,
    /// The change that the record names, unless it is known to be committed.
    pending: Option<Change>,
    file: SettingsFile,
    /// The revision that the driver was last given, and the last one that it has applied.
    published: Revision,
    applied: Revision,
    /// The nodes that have proved the secret and belong to this cluster.
    peers: BTreeMap<NodeId, Peer>,
    /// The members that have another secret, or the settings of another cluster.
    strangers: BTreeSet<NodeId>,
    /// The node that the next message asks for an update, and when another may be asked.
    source: Option<NodeId>,
    fetch_at: Millis,
    /// The nodes that are to be pinged.
    to_ping: BTreeSet<NodeId>,
    requests: Requests,
    logins: Logins,
}

impl std::fmt::Debug for Settings {
    /// Prints no values, which may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings").field("register", &self.register).finish_non_exhaustive()
    }
}

impl Settings {
    pub(crate) fn entries(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.document.entries
    }

    pub(crate) fn is_founded(&self) -> bool {
        self.register.record().is_some()
    }

    /// Whether this node has caught up since it started or joined, and applied the result.
    pub(crate) fn is_current(&self) -> bool {
        !matches!(self.logins, Logins::Held { .. })
    }

    /// Whether a change that this node knows of has yet to be decided or applied.
    pub(crate) fn is_changing(&self) -> bool {
        self.pending.is_some()
            || self.requests.are_waiting()
            || self.applied != self.document.revision
    }

    pub(crate) fn witnesses(&self) -> impl Iterator<Item = NodeId> {
        self.register.record().into_iter().flat_map(|record| record.all_witnesses())
    }

    pub(crate) fn has_witness(&self, id: NodeId) -> bool {
        self.witnesses().any(|it| it == id)
    }

    /// The fields for CLUSTER INFO. There are none before the first record.
    pub(crate) fn info(&self) -> Vec<(&'static str, String)> {
        let Some(record) = self.register.record() else { return Vec::new() };
        let voters: Vec<String> = record.witnesses.iter().map(NodeId::to_string).collect();
        vec![
            ("cluster_settings_id", self.register.name().to_string()),
            ("cluster_settings_revision", self.document.revision.number.to_string()),
            ("cluster_settings_bytes", self.document.bytes.to_string()),
            ("cluster_settings_voters", voters.join(",")),
        ]
    }

    /// Continues from the content of the file.
    pub(crate) fn load(&mut self, bytes: &[u8], nodes: &Nodes) -> Result<(), SettingsFileError> {
        let (document, state) = file::read(bytes)?;
        let register = ClusterRegister::parse(&state.register);
        let register = register.filter(|it| has_content(it, &document, state.pending.as_ref()));
        self.register = register.ok_or(SettingsFileError::Damaged(bytes.len()))?;
        self.file.revision = document.revision;
        self.document = document;
        self.pending = state.pending;
        self.drop_decided_change();
        let is_witness =
            self.register.record().is_some_and(|it| it.witnesses.contains(&nodes.my_id()));
        if nodes.len() == 1 && !is_witness {
            // nodes.conf was removed, so this is a new node.
            self.leave();
        }
        Ok(())
    }

    /// This node leaves its cluster. It keeps the values, and with them its passwords, until it
    /// joins another.
    pub(crate) fn leave(&mut self) {
        self.register.clear();
        self.document.restart_at(Revision::default());
        self.pending = None;
        self.applied = Revision::default();
        self.peers.clear();
    }

    /// An operator has removed a node from the cluster.
    pub(crate) fn forget(&mut self, node: NodeId, nodes: &Nodes) {
        self.peers.remove(&node);
        self.strangers.remove(&node);
        self.register.forget(node, nodes);
    }

    /// Makes this node the only witness if the majority is lost. True if so.
    pub(crate) fn recover(&mut self, nodes: &Nodes, context: &mut Context) -> bool {
        let Some(record) = self.register.record() else { return false };
        let takes_part = |id: &NodeId| self.takes_part(*id, nodes) && nodes.reaches(*id, context);
        if !is_on(context) || record.is_quorum(&record.all_witnesses().filter(takes_part).collect())
        {
            return false;
        }
        let text = format!(
            "Recovering the shared settings without their majority. Changes after revision {} may \
             be lost.",
            self.document.revision.number
        );
        context.log(LogLevel::Warning, text);
        self.register.recover(nodes.my_id());
        context.want(Step::Settings);
        true
    }

    fn takes_part(&self, id: NodeId, nodes: &Nodes) -> bool {
        id == nodes.my_id() || self.peers.contains_key(&id)
    }

    fn drop_decided_change(&mut self) {
        let named = self.register.record().map(|record| record.content);
        let committed = self.document.revision;
        self.pending.take_if(|it| Some(it.revision) != named || committed.has_reached(it.revision));
    }

    /// The driver has applied a revision. The node that has written it waits for that.
    pub(crate) fn note_applied(&mut self, revision: Revision) {
        self.applied = revision;
        self.to_ping.extend(self.register.record().map(|record| record.ballot.node));
    }

    /// Takes the steps that are due, and returns the nodes to ping.
    pub(crate) fn proceed(&mut self, nodes: &Nodes, context: &mut Context) -> BTreeSet<NodeId> {
        self.resolve_requests(context);
        if is_on(context) {
            self.lead(nodes, context);
        }
        self.reply_if_applied(nodes, context);
        self.hold_logins(nodes, context);
        std::mem::take(&mut self.to_ping)
    }

    /// Has the driver save and apply what has changed.
    pub(crate) fn publish(&mut self, context: &mut Context) {
        let revision = self.document.revision;
        if self.register.take_change() || self.file.revision != revision {
            let save = self.file.save(self.register.text(), self.pending.clone(), &self.document);
            context.push(Effect::SaveSettings(save));
        }
        if is_on(context) && (self.published != revision || !self.document.unapplied.is_empty()) {
            self.published = revision;
            let mut changes = Vec::new();
            for key in std::mem::take(&mut self.document.unapplied) {
                let value = self.document.entries.get(&key).cloned();
                changes.push((key, value));
            }
            context.push(Effect::ApplySettings { revision, changes });
        }
    }

    /// Checks the invariant that holds between any two calls of the core.
    pub(crate) fn validate(&self) {
        let is_whole = has_content(&self.register, &self.document, self.pending.as_ref());
        assert!(is_whole, "a record of the settings without its content");
    }
}

fn is_on(context: &Context) -> bool {
    context.config().settings_key.is_some()
}

/// Whether these settings and this change make up the revision that a register names. After a
/// recovery the settings may have taken another course than the change assumes, which voids it.
fn has_content(
    register: &ClusterRegister<Revision>,
    document: &Document,
    pending: Option<&Change>,
) -> bool {
    let Some(record) = register.record() else { return true };
    let change = pending.filter(|change| change.revision == record.content);
    document.revision.has_reached(record.content)
        || change.is_some_and(|change| document.revision >= change.previous)
}
