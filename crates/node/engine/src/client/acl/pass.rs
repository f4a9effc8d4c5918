//! The keys that one call may use without naming them.

use super::{Account, Acl, access};
use crate::{Engine, Session};
use smallvec::SmallVec;
use std::sync::Arc;
use tessera_acl::{Selected, Selector, User};
use tessera_peer::wire::Call;
use tessera_table::{Args, Command, Flags, KeyUse, Rights};

/// The keys that a user may use in one call, by the [`Rights`] of its command.
pub enum Pass {
    /// It allows every key.
    All,
    /// It allows no key.
    Nothing,
    /// It allows the keys that one of the user's selectors allows for this use.
    Some {
        /// The client's user.
        user: Arc<User>,
        /// The positions of the selectors that allow the call.
        selectors: SmallVec<usize, 4>,
        /// How the command uses the keys.
        key_use: KeyUse,
    },
}

impl Pass {
    /// The pass of a call that a session is running.
    #[inline]
    pub(crate) fn of_session(
        engine: &Engine,
        session: &Session,
        entry: impl FnOnce() -> (&'static Command, u32),
        args: Args<'_>,
    ) -> Pass {
        let account = engine.acl.of(session);
        // An effect was checked when it ran on copies, and a follower's writes on their primary.
        if account.is_unrestricted() || session.follows() || session.applies_effect {
            return Pass::All;
        }
        Pass::new(account, entry(), args, access::selected(engine, session))
    }

    fn new(account: &Account, entry: (&Command, u32), args: Args<'_>, selected: Selected) -> Pass {
        let user = account.user();
        let allows = |at: &usize| user.selectors[*at].check(entry, args, selected).is_ok();
        let selectors: SmallVec<_, _> = (0..user.selectors.len()).filter(allows).collect();
        let key_use = match entry.0.rights {
            _ if selectors.is_empty() => return Pass::Nothing,
            _ if entry.0.flags.contains(Flags::ADMIN) => return Pass::All,
            Rights::Administers => return Pass::All,
            Rights::NamedOnly => return Pass::Nothing,
            Rights::Others(key_use) => key_use,
            Rights::Indexes => KeyUse::RO_ACCESS,
            Rights::Names => KeyUse::RO,
        };
        Pass::Some { user, selectors, key_use }
    }

    /// The pass of a call that runs on a search thread, for the user with this name; empty: the
    /// default one.
    ///
    /// # Errors
    /// The reply, if the user may not make the call on this node.
    pub fn of(acl: &Acl, name: &[u8], call: &Call) -> Result<Pass, String> {
        let name = if name.is_empty() { tessera_acl::DEFAULT } else { name };
        let denied = |why: &str| format!("NOPERM User {} {why}", String::from_utf8_lossy(name));
        let account = acl.get(name).ok_or_else(|| denied("does not exist on every shard"))?;
        if account.is_unrestricted() {
            return Ok(Pass::All);
        }
        let entry = call.entry().ok_or_else(|| denied("may not run this command"))?;
        // Search indexes cover only database 0.
        let index = if entry.0.rights == Rights::Indexes { 0 } else { call.db as usize };
        match Pass::new(&account, entry, call.args(), Selected { index, count: index + 1 }) {
            Pass::Nothing => {
                Err(denied(&format!("may not run this command in database {index} of every shard")))
            }
            pass => Ok(pass),
        }
    }

    /// The pass for another use of the keys.
    pub fn for_use(&self, key_use: KeyUse) -> Pass {
        match self {
            Pass::All => Pass::All,
            Pass::Nothing => Pass::Nothing,
            Pass::Some { user, selectors, .. } => {
                Pass::Some { user: Arc::clone(user), selectors: selectors.clone(), key_use }
            }
        }
    }

    #[inline]
    fn any(&self, allows: impl Fn(&Selector, KeyUse) -> bool) -> bool {
        match self {
            Pass::All => true,
            Pass::Nothing => false,
            Pass::Some { user, selectors, key_use } => {
                selectors.iter().any(|&at| allows(&user.selectors[at], *key_use))
            }
        }
    }

    /// Whether it allows a key.
    #[inline]
    pub fn allows(&self, key: &[u8]) -> bool {
        self.any(|selector, key_use| selector.allows_key(key, key_use))
    }

    /// Whether it allows every key that begins with one of these prefixes.
    pub fn covers(&self, prefixes: &[Vec<u8>]) -> bool {
        let covers = |prefix: &Vec<u8>| self.any(|it, key_use| it.allows_prefix(prefix, key_use));
        prefixes.iter().all(covers)
    }

    /// Whether it allows every key.
    pub fn covers_all(&self) -> bool {
        self.covers(&[Vec::new()])
    }

    /// A number that changes with the keys that it allows.
    pub fn digest(&self) -> u64 {
        let Pass::Some { user, selectors, .. } = self else { return 0 };
        let patterns: Vec<_> =
            selectors.iter().map(|&at| user.selectors[at].describe_keys()).collect();
        xxhash_rust::xxh3::xxh3_64(&patterns.join(&b'\n'))
    }
}
