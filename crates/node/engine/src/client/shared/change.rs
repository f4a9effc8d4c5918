//! A command becomes edits of the shared settings.
//!
//! Each edit names the value from which it was computed. If another change comes first, the cluster
//! refuses all of them, and they are computed again.

use super::entry::{self, Key};
use super::node_login;
use crate::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tessera_acl::{DEFAULT, User, has_all_channels};
use tessera_cluster::Edit;
use tessera_config::{SetContext, SetError};
use tessera_table::{Done, Fail};

/// A change that a client asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Sets directives, given by their names and values.
    SetDirectives(Vec<(Vec<u8>, Vec<u8>)>),
    /// Creates or changes a user.
    SetUser {
        /// The user's name.
        name: Vec<u8>,
        /// The rules, as in ACL SETUSER.
        rules: Vec<Vec<u8>>,
    },
    /// Deletes the users with these names.
    DeleteUsers(Vec<Vec<u8>>),
    /// Each node's own values return.
    Unset(Vec<Key>),
}

/// The edits of a change.
pub(crate) struct Proposal {
    pub(crate) edits: Vec<Edit>,
    /// The reply once they are committed; `None`: OK.
    pub(crate) count: Option<usize>,
}

impl Change {
    /// Checks it, and changes nothing. Called with nothing locked.
    pub(crate) fn propose(&self, engine: &Engine) -> Result<Proposal, Fail> {
        if !engine.shared.is_on() {
            return Err(not_shared());
        }
        let mut draft = Draft::new(engine);
        let mut count = None;
        match self {
            Change::SetDirectives(pairs) => draft.set_directives(pairs)?,
            Change::SetUser { name, rules } => draft.set_user(name, rules)?,
            Change::DeleteUsers(names) => count = Some(draft.delete_users(names)),
            Change::Unset(keys) => count = Some(draft.unset(keys)?),
        }
        node_login::preserve(&mut draft)?;
        Ok(Proposal { edits: draft.into_edits(), count })
    }
}

/// The reply to a change while settings are not shared.
pub fn not_shared() -> Fail {
    Fail::text(
        "ERR Settings are not shared. That needs 'cluster-shared-settings yes', and a cluster \
         without Redis, Valkey or older Tessera nodes",
    )
}

/// Whether release 0.4.0 knows a directive, but not this value of it.
fn is_new_value(name: &str, value: &[u8]) -> bool {
    name == "target-sync-replicas" && value == b"auto"
}

/// The settings as they would be after a change.
pub(super) struct Draft<'a> {
    pub(super) engine: &'a Engine,
    /// The new texts; `None`: no longer shared.
    pub(super) writes: BTreeMap<Key, Option<Vec<u8>>>,
    /// Further entries on which the change depends.
    pub(super) reads: BTreeSet<Key>,
    /// The passwords that the command gives in clear text.
    pub(super) passwords: Vec<Vec<u8>>,
}

impl Draft<'_> {
    pub(super) fn new(engine: &Engine) -> Draft<'_> {
        Draft { engine, writes: BTreeMap::new(), reads: BTreeSet::new(), passwords: Vec::new() }
    }

    /// The text that a setting would have if it is shared.
    fn shared_text(&self, key: &Key) -> Option<Vec<u8>> {
        match self.writes.get(key) {
            Some(written) => written.clone(),
            None => self.engine.shared.stored(key).map(|stored| entry::text(&stored).to_vec()),
        }
    }

    /// The shared user of this name, or else this node's own.
    pub(super) fn user(&self, name: &[u8]) -> Result<Option<User>, Fail> {
        let Some(rules) = self.shared_text(&Key::User(name.to_vec())) else {
            let hidden = self.engine.shared.state.lock().own_users.get(name).cloned();
            let own = hidden.unwrap_or_else(|| self.engine.acl.get(name).map(|it| it.user()));
            return Ok(own.map(Arc::unwrap_or_clone));
        };
        if rules.is_empty() {
            return Ok(None);
        }
        let unreadable = "ERR This node cannot read the shared user's rule";
        User::parse(&rules).map(Some).map_err(|fault| Fail::text(fault.in_words(unreadable)))
    }

    /// The shared value of a directive, or else this node's own.
    pub(super) fn directive(&self, name: &str) -> Vec<u8> {
        let hidden = || self.engine.shared.state.lock().own_directives.get(name).cloned();
        let present = || Some(tessera_config::find(name.as_bytes())?.text(&self.engine.config()));
        self.shared_text(&Key::directive(name)).or_else(hidden).or_else(present).unwrap_or_default()
    }

    fn set_directives(&mut self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Done {
        let failed = |error: SetError| Fail::text(error.to_string());
        let mut config = (*self.engine.config()).clone();
        let changed = config.set(pairs, SetContext::default()).map_err(failed)?;
        for directive in pairs.iter().filter_map(|(name, _)| tessera_config::find(name)) {
            if !directive.is_shareable() {
                let reason = "it belongs to one node, and cannot be shared".to_owned();
                return Err(failed(SetError::Refused { name: directive.name.to_owned(), reason }));
            }
            let value = directive.text(&config);
            if is_new_value(directive.name, &value)
                && let Some(figures) = self.engine.host().cluster_figures()
                && let Some(node) = figures.older_member
            {
                let reason =
                    format!("node {node} may not know this value, which needs Tessera 0.5.0");
                return Err(failed(SetError::Refused { name: directive.name.to_owned(), reason }));
            }
            // Each node derives an automatic limit by itself, so `auto` ends the sharing.
            let is_own = directive.name == "maxmemory" && config.memory.maxmemory.is_automatic;
            self.writes.insert(Key::directive(directive.name), (!is_own).then_some(value));
        }
        // A value that this node could not apply is refused. Dropping undoes the preparations.
        drop(self.engine.host().prepare_config(&changed, &mut config).map_err(failed)?);
        if self.writes.contains_key(&Key::directive("requirepass")) {
            let mut user = self.user(DEFAULT)?.unwrap_or_else(User::disabled);
            user.set_only_password(&config.general.requirepass);
            self.passwords.push(self.directive("requirepass"));
            self.write_user(DEFAULT, &user)?;
        }
        Ok(())
    }

    fn set_user(&mut self, name: &[u8], rules: &[Vec<u8>]) -> Done {
        let all_channels = has_all_channels(&self.engine.config());
        let mut user = self.user(name)?.unwrap_or_else(|| User::new(all_channels));
        user.apply(rules, all_channels).map_err(|fault| fault.in_setuser())?;
        let passwords = rules.iter().filter_map(|rule| rule.strip_prefix(b">"));
        self.passwords.extend(passwords.map(<[u8]>::to_vec));
        self.write_user(name, &user)
    }

    fn write_user(&mut self, name: &[u8], user: &User) -> Done {
        let rules = user.describe();
        // A pattern that ends with `)` would close its selector early.
        if !User::parse(&rules).is_ok_and(|read| read.describe() == rules) {
            return Err(Fail::text("ERR These rules cannot be saved, and so cannot be shared"));
        }
        self.writes.insert(Key::User(name.to_vec()), Some(rules));
        Ok(())
    }

    /// Returns how many of them exist here. The others are deleted too: another node may have them.
    fn delete_users(&mut self, names: &[Vec<u8>]) -> usize {
        let names: BTreeSet<&Vec<u8>> = names.iter().collect();
        for &name in &names {
            self.writes.insert(Key::User(name.clone()), Some(Vec::new()));
        }
        names.iter().filter(|name| self.engine.acl.get(name).is_some()).count()
    }

    /// Returns how many of them were shared.
    fn unset(&mut self, keys: &[Key]) -> Result<usize, Fail> {
        let shared = &self.engine.shared;
        for key in keys {
            let key = match key.shareable() {
                Some(directive) => Key::directive(directive.name),
                None if matches!(key, Key::User(_)) || shared.stored(key).is_some() => key.clone(),
                None => {
                    return Err(Fail::text(format!("ERR '{key}' is not a shareable directive")));
                }
            };
            self.writes.insert(key, None);
        }
        let is_removed = |key: &Key| self.writes.contains_key(key) && shared.stored(key).is_some();
        let count = self.writes.keys().filter(|key| is_removed(key)).count();
        let default_user = [Key::directive("requirepass"), Key::User(DEFAULT.to_vec())];
        if default_user.iter().any(is_removed) {
            self.writes.extend(default_user.map(|key| (key, None)));
        }
        Ok(count)
    }

    fn into_edits(self) -> Vec<Edit> {
        let keys: BTreeSet<&Key> = self.writes.keys().chain(&self.reads).collect();
        let edit = |key: &Key| {
            let expected = self.engine.shared.stored(key);
            let value = match self.writes.get(key) {
                Some(text) => text.as_ref().map(|text| entry::store(expected.as_deref(), text)),
                None => expected.clone(),
            };
            Edit { key: key.encode(), expected, value }
        };
        keys.into_iter().map(edit).collect()
    }
}
