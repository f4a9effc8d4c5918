//! Shared settings: the users and directives that all nodes of a cluster have in common.
//!
//! The cluster core replicates a map of bytes, and [`entry`] says what they mean. [`change`] turns
//! a command into edits of that map, and [`apply`] puts committed edits into effect. A shared value
//! hides the node's own, which is kept: it is what files get, and it returns when the setting is no
//! longer shared. Only the thread for deferred commands changes any of this.
//!
//! Deliberately not here: consensus, files, and waiting for a change.

pub(crate) mod apply;
pub mod change;
pub mod entry;
mod node_login;
pub mod report;
pub(crate) mod saved;

use entry::Key;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tessera_acl::User;
use tessera_config::{Config, SetContext};

/// The shared settings as this node has applied them.
#[derive(Default)]
pub struct SharedSettings {
    is_on: AtomicBool,
    /// A leaf.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The replicated map.
    entries: BTreeMap<Key, Vec<u8>>,
    /// The hidden values of directives, as CONFIG GET shows them.
    own_directives: BTreeMap<&'static str, Vec<u8>>,
    /// The hidden users; `None`: this node has no user of that name.
    own_users: BTreeMap<Box<[u8]>, Option<Arc<User>>>,
    /// The entries that are not in effect, and why.
    failures: BTreeMap<Key, String>,
}

impl SharedSettings {
    /// Whether the proxy port changes the shared settings.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Notes whether the cluster shares its settings now.
    pub fn set_on(&self, is_on: bool) {
        self.is_on.store(is_on, Relaxed);
    }

    /// Whether the directive with this name has a shared value.
    pub fn has_directive(&self, name: &[u8]) -> bool {
        self.state.lock().entries.contains_key(&Key::Directive(name.to_vec()))
    }

    /// The number of shared settings that this node could not apply.
    pub fn failure_count(&self) -> usize {
        self.state.lock().failures.len()
    }

    /// Whether sharing was turned off while values were shared. They stay in effect, and count as
    /// the node's own when it writes its files.
    pub fn are_left_over(&self, config: &Config) -> bool {
        !config.cluster.shared_settings && !self.state.lock().entries.is_empty()
    }

    /// The configuration that this node would have without shared settings.
    pub fn own_config(&self, in_effect: &Config) -> Config {
        let mut config = in_effect.clone();
        if self.are_left_over(in_effect) {
            return config;
        }
        let own = self.state.lock().own_directives.clone();
        for pair in own {
            let restored = config.set(&[pair], SetContext::default());
            debug_assert!(restored.is_ok(), "a directive accepts a value that it has had");
        }
        config
    }

    /// Replaces the shared users among `users` with this node's own.
    pub(super) fn restore_own_users(&self, users: &mut BTreeMap<Box<[u8]>, Arc<User>>) {
        for (name, own) in &self.state.lock().own_users {
            match own {
                Some(user) => users.insert(name.clone(), Arc::clone(user)),
                None => users.remove(name),
            };
        }
    }

    /// Keeps `users` as this node's own, and lets the shared ones take their places.
    pub(super) fn override_users(&self, users: &mut BTreeMap<Box<[u8]>, User>) {
        let entries = self.state.lock().entries.clone();
        let mut own = BTreeMap::new();
        for (key, stored) in &entries {
            let Key::User(name) = key else { continue };
            own.insert(name[..].into(), users.remove(&name[..]).map(Arc::new));
            if let Some(user) = entry::user(name, stored).unwrap_or_else(|_| Some(User::disabled()))
            {
                users.insert(name[..].into(), user);
            }
        }
        self.state.lock().own_users = own;
    }

    fn stored(&self, key: &Key) -> Option<Vec<u8>> {
        self.state.lock().entries.get(key).cloned()
    }
}
