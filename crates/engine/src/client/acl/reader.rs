//! The keys that a search may show to a user.

use super::Acl;
use super::databases::Selected;
use super::user::User;
use crate::peer::wire::Call;
use crate::table::categories::KeyUse;
use std::sync::Arc;

/// A user's rights during one search command.
pub(crate) struct Reader {
    user: Arc<User>,
    /// The positions of its selectors that allow the command in its database; `None`: it reads all.
    selectors: Option<Vec<usize>>,
}

impl Reader {
    /// The rights of the user with this name; empty: the default one.
    ///
    /// # Errors
    /// The reply, if the user may not make the call on this node.
    pub(crate) fn of(acl: &Acl, name: &[u8], call: &Call) -> Result<Reader, String> {
        let name = if name.is_empty() { super::DEFAULT } else { name };
        let denied = |why: &str| format!("NOPERM User {} {why}", String::from_utf8_lossy(name));
        let user = acl.get(name).ok_or_else(|| denied("does not exist on every shard"))?.user();
        if user.is_unrestricted() {
            return Ok(Reader { user, selectors: None });
        }
        // Search indexes cover only database 0.
        let is_search = call.args().at(0).starts_with(b"ft.");
        let index = if is_search { 0 } else { call.db as usize };
        let allows = |at: &usize| {
            let selected = Selected { index, count: index + 1 };
            call.entry()
                .is_some_and(|it| user.selectors[*at].check(it, call.args(), selected).is_ok())
        };
        let selectors: Vec<usize> = (0..user.selectors.len()).filter(allows).collect();
        if selectors.is_empty() {
            return Err(denied(&format!(
                "may not run this command in database {index} of every shard"
            )));
        }
        let reads_all = selectors.iter().any(|&at| user.selectors[at].reads_all_keys());
        Ok(Reader { user, selectors: (!reads_all).then_some(selectors) })
    }

    pub(crate) fn reads_all(&self) -> bool {
        self.selectors.is_none()
    }

    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        let allows = |at: &usize| self.user.selectors[*at].allows_key(key, KeyUse::RO_ACCESS);
        self.selectors.as_ref().is_none_or(|selectors| selectors.iter().any(allows))
    }
}
