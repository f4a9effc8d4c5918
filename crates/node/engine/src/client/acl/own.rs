//! This node's own users, as the lines that CONFIG REWRITE and ACL SAVE write.

use super::Acl;
use crate::Engine;
use std::collections::BTreeMap;
use std::sync::Arc;
use tessera_acl::{DEFAULT, User, line, words};

/// The users as `user` lines of the configuration: the name, and the rules. The default user
/// is among them if it had a line before, or if `requirepass` does not say all about it.
pub fn config_users(engine: &Engine) -> Vec<Vec<Vec<u8>>> {
    let config = engine.shared.own_config(&engine.config());
    let usual = User::unrestricted(&config.general.requirepass).describe();
    let has_line = config.users.iter().any(|line| line[0] == DEFAULT);
    let mut users = Vec::new();
    for (name, user) in own_users(engine) {
        let rules = user.describe();
        if *name != *DEFAULT || has_line || rules != usual {
            users.push(words(&name, &rules));
        }
    }
    users
}

/// The lines that ACL SAVE writes.
pub(crate) fn file_lines(engine: &Engine) -> Vec<Vec<u8>> {
    own_users(engine).iter().map(|(name, user)| line(name, user)).collect()
}

/// The users that this node would have without shared settings.
fn own_users(engine: &Engine) -> BTreeMap<Box<[u8]>, Arc<User>> {
    let mut users = engine.acl.all().iter().map(|it| (it.name.clone(), it.user())).collect();
    if !engine.shared.are_left_over(&engine.config()) {
        engine.shared.restore_own_users(&mut users);
    }
    users
}

impl Acl {
    /// The lines of ACL LIST: `user name rule …`.
    pub fn user_lines(&self) -> Vec<Vec<u8>> {
        self.all().iter().map(|account| line(&account.name, &account.user())).collect()
    }
}
