//! A node's saved copy of the shared settings, read while the node does not run yet.

use super::apply::apply_shared;
use super::entry::{self, Key};
use crate::Engine;
use std::collections::BTreeMap;
use tessera_acl::{DEFAULT, Users};
use tessera_cluster::{Cluster, ClusterConfig, Now, SettingsFileError};
use tessera_config::{Config, SetContext};
use tessera_slot::Millis;

/// The committed settings in a file.
#[derive(Default)]
pub struct SavedSettings(BTreeMap<Vec<u8>, Vec<u8>>);

impl SavedSettings {
    /// Reads the content of a file.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn read(file: &[u8]) -> Result<SavedSettings, SettingsFileError> {
        // The node's own core cannot do this, since it is configured by the result.
        let now = Now { mono: Millis(0), unix: Millis(0) };
        let core = Cluster::new(ClusterConfig::default(), None, now, 0);
        let mut core = core.expect("there is no nodes.conf to refuse");
        core.load_settings(file)?;
        Ok(SavedSettings(core.settings().clone()))
    }

    /// Whether autopilot has run in the cluster.
    pub fn are_of_autopilot(&self) -> bool {
        self.0.contains_key(tessera_cluster::AUTOPILOT_KEY)
    }

    /// Sets the directives in the configuration with which a node is about to start.
    pub fn override_config(&self, config: &mut Config) {
        for (key, stored) in &self.0 {
            if let Some(directive) = Key::decode(key).and_then(|key| key.shareable()) {
                // `apply` finds the same error, and reports it.
                let _ = config.set(&[(directive.name, entry::text(stored))], SetContext::default());
            }
        }
    }

    /// Gives a new engine its own users, and then these settings. `own` is its configuration before
    /// [`SavedSettings::override_config`].
    pub fn apply(self, engine: &Engine, own: &Config, users: Users) {
        let directives = self.0.keys().filter_map(|key| Key::decode(key)?.shareable());
        engine.shared.state.lock().own_directives =
            directives.map(|directive| (directive.name, directive.text(own))).collect();
        engine.put_users(0, users).disconnect(engine, |_| false);
        let changes = self.0.into_iter().map(|(key, stored)| (key, Some(stored))).collect();
        apply_shared(engine, 0, changes, |_| false);
    }

    /// A user name and a password for a tool on the node's machine; each is empty if it is not
    /// needed. `None`: the default user is the node's own.
    pub fn login(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let stored = self.0.get(&Key::User(DEFAULT.to_vec()).encode())?;
        let user = entry::user(DEFAULT, stored).ok()??;
        let value = |name| {
            let stored = self.0.get(&Key::directive(name).encode());
            stored.map_or(Vec::new(), |stored| entry::text(stored).to_vec())
        };
        match [Vec::new(), value("requirepass")].into_iter().find(|it| user.accepts(it)) {
            Some(password) => Some((Vec::new(), password)),
            None => Some((value("masteruser"), value("masterauth"))),
        }
    }
}
