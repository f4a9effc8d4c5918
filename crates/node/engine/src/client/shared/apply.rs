//! Committed settings take effect on this node.
//!
//! A directive that cannot take effect keeps its value. A user whose rules cannot be read is
//! disabled, since the change may have been meant to revoke something.

use super::entry::{self, Key};
use crate::client::acl::Expelled;
use crate::{Engine, Mode};
use std::sync::Arc;
use tessera_acl::{DEFAULT, User};
use tessera_config::{Directive, SetContext, SetError};

/// Applies committed changes. Called with nothing locked, by the thread with this number.
///
/// Clients that lose their user or their right to listen are disconnected, unless `closes_later`
/// takes care of their ids.
pub fn apply_shared(
    engine: &Engine,
    thread: usize,
    changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    mut closes_later: impl FnMut(u64) -> bool,
) {
    let mut directives = Vec::new();
    let mut deleted = Vec::new();
    for (key, stored) in changes {
        let Some(key) = Key::decode(&key) else { continue };
        if !record(engine, &key, stored.clone()) {
            continue;
        }
        match &key {
            Key::Directive(_) => directives.push(key),
            Key::User(name) => match wanted_user(engine, name, stored.as_deref()) {
                Some(user) => {
                    engine.replace_user(thread, name, user).disconnect(engine, &mut closes_later);
                }
                None => deleted.push(name.clone()),
            },
        }
    }
    if engine.acl.delete_users(&deleted) > 0 {
        Expelled::of_users(engine, &deleted).disconnect(engine, closes_later);
    }
    directives.iter().for_each(|key| hide_own_directive(engine, key));
    // Some belong together, such as `primaryuser` and `primaryauth`.
    if !directives.is_empty() && set_directives(engine, &directives).is_err() {
        directives.iter().for_each(|key| set_directive(engine, key));
    }
}

/// Tries again to set the directives that are refused while the node loads its data. Returns
/// whether any are left.
pub fn retry_shared(engine: &Engine) -> bool {
    let waiting = || -> Vec<Key> {
        let is_waiting = |key: &&Key| key.shareable().is_some_and(|it| it.spec.deny_loading);
        engine.shared.state.lock().failures.keys().filter(is_waiting).cloned().collect()
    };
    waiting().iter().for_each(|key| set_directive(engine, key));
    !waiting().is_empty()
}

/// Changes this node's own value of a directive, which a shared one may hide. Called like
/// [`apply_shared`].
///
/// # Errors
/// As CONFIG SET.
pub fn set_own_directive(engine: &Engine, name: &str, value: &str) -> Result<(), SetError> {
    if let Some(own) = engine.shared.state.lock().own_directives.get_mut(name) {
        *own = value.into();
        return Ok(());
    }
    set_values(engine, &[(name, value.into())])
}

/// Updates an entry. Returns whether it has changed.
fn record(engine: &Engine, key: &Key, stored: Option<Vec<u8>>) -> bool {
    let mut state = engine.shared.state.lock();
    if state.entries.get(key) == stored.as_ref() {
        return false;
    }
    state.failures.remove(key);
    match stored {
        Some(stored) => state.entries.insert(key.clone(), stored),
        None => state.entries.remove(key),
    };
    true
}

/// The user that is to have this name from now on. The node's own one is hidden or brought back.
fn wanted_user(engine: &Engine, name: &[u8], stored: Option<&[u8]>) -> Option<User> {
    let Some(stored) = stored else {
        let own = engine.shared.state.lock().own_users.remove(name).flatten();
        assert!(own.is_some() || name != DEFAULT, "every node has a default user of its own");
        return own.map(Arc::unwrap_or_clone);
    };
    let key = Key::User(name.to_vec());
    let present = engine.acl.get(name).map(|account| account.user());
    let own = engine.shared.state.lock().own_users.entry(name.into()).or_insert(present).clone();
    if own.is_some_and(|own| own.describe() != entry::text(stored)) {
        note_override(engine, &key);
    }
    entry::user(name, stored).unwrap_or_else(|reason| {
        note_failure(engine, &key, reason);
        Some(User::disabled())
    })
}

fn hide_own_directive(engine: &Engine, key: &Key) {
    let Some(directive) = key.shareable() else { return };
    let Some(stored) = engine.shared.stored(key) else { return };
    let present = directive.text(&engine.config());
    let own =
        engine.shared.state.lock().own_directives.entry(directive.name).or_insert(present).clone();
    if own != entry::text(&stored) {
        note_override(engine, key);
    }
}

fn set_directive(engine: &Engine, key: &Key) {
    let reason = match set_directives(engine, std::slice::from_ref(key)) {
        Ok(()) => return,
        Err(SetError::Unknown(_)) => "this version cannot share it".to_owned(),
        Err(SetError::Refused { reason, .. }) => reason,
        Err(SetError::Loading) => "it has to wait until the data is loaded".to_owned(),
    };
    note_failure(engine, key, reason);
}

/// Gives directives their shared values, or else the node's own: all or none.
fn set_directives(engine: &Engine, keys: &[Key]) -> Result<(), SetError> {
    let config = engine.config();
    let mut pairs = Vec::new();
    for key in keys {
        if let Some((directive, value)) = wanted_value(engine, key)?
            && directive.text(&config) != value
        {
            pairs.push((directive.name, value));
        }
    }
    set_values(engine, &pairs)?;
    let mut state = engine.shared.state.lock();
    for key in keys {
        state.failures.remove(key);
        if let Some(directive) = key.shareable()
            && !state.entries.contains_key(key)
        {
            state.own_directives.remove(directive.name);
        }
    }
    Ok(())
}

fn set_values(engine: &Engine, pairs: &[(&str, Vec<u8>)]) -> Result<(), SetError> {
    let mut config = (*engine.config()).clone();
    let loading = engine.mode().intersects(Mode::LOADING | Mode::ASYNC_LOADING);
    let changed = config.set(pairs, SetContext { loading, local_client: false })?;
    let change = engine.host().prepare_config(&changed, &mut config)?;
    // A shared `requirepass` comes with a shared default user, which may have changed since.
    engine.set_directives(config);
    change.commit();
    Ok(())
}

fn wanted_value(
    engine: &Engine,
    key: &Key,
) -> Result<Option<(&'static Directive, Vec<u8>)>, SetError> {
    let state = engine.shared.state.lock();
    match (key.shareable(), state.entries.get(key)) {
        (Some(directive), Some(stored)) => Ok(Some((directive, entry::text(stored).to_vec()))),
        (Some(directive), None) => {
            Ok(state.own_directives.get(directive.name).map(|own| (directive, own.clone())))
        }
        (None, Some(_)) => Err(SetError::Unknown(key.to_string())),
        (None, None) => Ok(None),
    }
}

fn note_override(engine: &Engine, key: &Key) {
    engine.host().warn(&format!("The shared setting '{key}' overrides this node's own value"));
}

fn note_failure(engine: &Engine, key: &Key, reason: String) {
    let before = engine.shared.state.lock().failures.insert(key.clone(), reason.clone());
    if before.as_ref() != Some(&reason) {
        engine.host().warn(&format!("The shared setting '{key}' cannot be applied: {reason}"));
    }
}
