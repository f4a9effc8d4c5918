//! Shared settings: passes messages between pings and `settings/`.

use super::Cluster;
use crate::SettingsFileError;
use crate::bus::Extension;
use crate::node::{Node, Support};
use std::collections::BTreeMap;
use tessera_slot::NodeId;

impl Cluster {
    /// Continues from the file of the shared settings. To be called before the first event.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn load_settings(&mut self, file: &[u8]) -> Result<(), SettingsFileError> {
        self.settings.load(file, &self.nodes)?;
        self.settle();
        Ok(())
    }

    /// The committed shared settings.
    pub fn settings(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        self.settings.entries()
    }

    /// Whether shared settings are on, and no member is too old for them.
    pub fn shares_settings(&self) -> bool {
        self.context.config().settings_key.is_some()
            && !self.nodes.members().any(Node::lacks_named_voters)
    }

    pub(super) fn settings_for(&mut self, receiver: NodeId) -> Option<Extension> {
        if self.nodes.get(receiver)?.dialect.shared_settings != Support::Yes {
            return None;
        }
        self.settings
            .message_for(self.nodes.my_id(), receiver, &self.context)
            .map(Extension::Settings)
    }

    /// Takes the message in a known node's ping, before that is answered.
    pub(super) fn take_settings(&mut self, sender: NodeId, extensions: &[Extension]) {
        let message = extensions.iter().find_map(|extension| match extension {
            Extension::Settings(bytes) => Some(bytes),
            _ => None,
        });
        let shares = |node: &Node| node.dialect.shared_settings == Support::Yes;
        match message {
            Some(bytes) => self.settings.take(sender, bytes, &self.nodes, &mut self.context),
            // The first ping after a restart has no extensions.
            None if extensions.is_empty() && self.nodes.get(sender).is_some_and(shares) => {}
            None => self.settings.drop_peer(sender),
        }
    }

    /// Takes the steps of the shared settings that are due.
    pub(super) fn run_settings(&mut self) {
        for id in self.settings.proceed(&self.nodes, &mut self.context) {
            self.ping(id);
        }
    }
}
