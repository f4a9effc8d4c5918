//! Access control: which client may run which commands, on which databases, keys and channels.
//!
//! A connection acts for an [`Account`]: the default one, until it authenticates as another. The
//! account has a [`User`], who has passwords and selectors. A change puts another user in the
//! place of the old one, so that every command sees one of them whole.
//!
//! Commands are checked when they come ([`access`]), again in EXEC, and when a script calls them.
//! [`Mode::RESTRICTED`] says that some user is or was restricted. Until then a command pays for
//! none of this. The keys that a command does not name need its [`Pass`].
//!
//! Deliberately not here: users and their rules (`tessera-acl`), files (the host reads and writes
//! them), and the commands (`tessera-commands`).

pub mod access;
pub(crate) mod certificate;
mod expelled;
mod log;
pub(crate) mod own;
mod pass;

pub(crate) use access::DeniedCall;
pub use expelled::Expelled;
pub(crate) use log::{Context, Log};
pub use pass::Pass;

use crate::{Engine, Mode, Session};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use tessera_acl::{DEFAULT, RuleFault, User, Users, has_all_channels};
use tessera_config::Config;
use tessera_config::value::Secret;
use tessera_slot::Millis;
use tessera_table::Fail;

/// A name under which clients authenticate.
#[derive(Debug)]
pub struct Account {
    /// The user's name.
    pub name: Box<[u8]>,
    user: ArcSwap<User>,
    /// Raised after each change of `user`, so that sessions know when their copy is old.
    version: AtomicU64,
    /// The user may do everything.
    is_unrestricted: AtomicBool,
    /// The user was deleted: nobody authenticates as this one any more.
    is_gone: AtomicBool,
}

impl Account {
    fn new(name: &[u8], user: User) -> Account {
        Account {
            name: name.into(),
            is_unrestricted: AtomicBool::new(user.is_unrestricted()),
            is_gone: AtomicBool::new(false),
            user: ArcSwap::from_pointee(user),
            version: AtomicU64::new(0),
        }
    }

    /// Whether the user may do everything.
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.load(Relaxed)
    }

    /// A number that is the same on all nodes that give the user the same rules.
    pub(crate) fn digest_of_rights(&self) -> u64 {
        if self.is_unrestricted() {
            return 0;
        }
        let rules: Vec<Vec<u8>> = self.user().selectors.iter().map(|it| it.describe()).collect();
        xxhash_rust::xxh3::xxh3_64(&rules.join(&b'\n'))
    }

    /// The user's current permissions.
    pub fn user(&self) -> Arc<User> {
        self.user.load_full()
    }

    fn set(&self, user: User) {
        self.is_unrestricted.store(user.is_unrestricted(), Relaxed);
        self.user.store(Arc::new(user));
        self.version.fetch_add(1, Release);
    }
}

/// A session's copy of its account's user, with the version. Loading the user for each command
/// would take two atomic writes.
#[derive(Debug, Default)]
pub(crate) struct CachedUser(RefCell<Option<(u64, Arc<User>)>>);

impl CachedUser {
    /// Reads the present user of `account`, which is the same account in every call.
    #[inline]
    fn with<T>(&self, account: &Account, read: impl FnOnce(&User) -> T) -> T {
        let version = account.version.load(Acquire);
        let mut cached = self.0.borrow_mut();
        cached.take_if(|(of, _)| *of != version);
        read(&cached.get_or_insert_with(|| (version, account.user())).1)
    }
}

type Accounts = BTreeMap<Box<[u8]>, Arc<Account>>;

/// All accounts, and what was denied.
pub struct Acl {
    /// By name. Whoever changes a user holds this mutex, which is a leaf.
    accounts: Mutex<Accounts>,
    default: Arc<Account>,
    /// The node itself. It is not among the accounts, so nobody logs in as it.
    own: Arc<Account>,
    /// The calls and logins that were denied.
    pub log: Log,
    /// When the last wrong password is answered, Unix ms.
    last_refusal: AtomicU64,
    /// Raised after each change of the users.
    changes: AtomicU64,
}

/// The time between the replies to wrong passwords, of all clients, in milliseconds.
const BETWEEN_REFUSALS: u64 = 10;
/// The longest time after which a wrong password is answered, in milliseconds.
pub const LATEST_REFUSAL: u64 = 1000;

impl Acl {
    /// The default user alone, who may do everything, with the password of the configuration.
    pub(crate) fn new(config: &Config) -> Acl {
        let user = User::unrestricted(&config.general.requirepass);
        let default = Arc::new(Account::new(DEFAULT, user));
        let accounts = Accounts::from([(DEFAULT.into(), Arc::clone(&default))]);
        Acl {
            accounts: Mutex::new(accounts),
            default,
            own: Arc::new(Account::new(b"(node)", User::unrestricted(&Secret::default()))),
            log: Log::default(),
            last_refusal: AtomicU64::new(0),
            changes: AtomicU64::new(0),
        }
    }

    /// An account by its name.
    pub fn get(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.accounts.lock().get(name).cloned()
    }

    /// All accounts, by name.
    pub fn all(&self) -> Vec<Arc<Account>> {
        self.accounts.lock().values().cloned().collect()
    }

    /// The account for which a client acts.
    #[inline]
    pub fn of<'a>(&'a self, session: &'a Session) -> &'a Account {
        session.account.as_deref().unwrap_or(&self.default)
    }

    /// How long the reply to a wrong password waits, in milliseconds. The first comes at once, and
    /// each of many a little after the one before.
    pub fn delay_of_refusal(&self, now: Millis) -> u64 {
        let next = |last: u64| {
            (last + BETWEEN_REFUSALS).clamp(now.0, now.0.saturating_add(LATEST_REFUSAL))
        };
        let last = self.last_refusal.try_update(Relaxed, Relaxed, |last| Some(next(last)));
        next(last.unwrap_or_else(|last| last)) - now.0
    }

    /// `requirepass` is the password of the default user.
    pub(crate) fn set_default_password(&self, password: &Secret) {
        let _accounts = self.accounts.lock();
        let mut user = User::clone(&self.default.user());
        user.set_only_password(password);
        self.default.set(user);
        self.note_change();
    }

    /// A number that grows whenever a user is added, changed or deleted.
    pub fn changes(&self) -> u64 {
        self.changes.load(Acquire)
    }

    fn note_change(&self) {
        self.changes.fetch_add(1, Release);
    }

    /// The SHA-256 hashes of the passwords with which a client may run CLUSTER MEET. Those of the
    /// default user come first.
    pub fn passwords_for_meet(&self) -> Vec<[u8; 32]> {
        let mut accounts = self.all();
        accounts.sort_by_key(|account| *account.name != *DEFAULT);
        accounts.iter().flat_map(|account| account.user().passwords_for_meet()).collect()
    }

    /// Whether a client need not authenticate: the default user wants no password.
    pub fn admits_everybody(&self) -> bool {
        let user = self.default.user.load();
        user.is_on && user.takes_any_password
    }

    /// Begins to act for the user of this name, if the password is right.
    ///
    /// # Errors
    /// The reply to a wrong name or password. It does not tell which is wrong.
    pub fn authenticate(
        &self,
        session: &mut Session,
        name: &[u8],
        password: &[u8],
    ) -> Result<(), Fail> {
        let Some(account) = self.get(name) else {
            // It takes as long as with a name that exists.
            User::unrestricted(&Secret::default()).accepts(password);
            return Err(wrong_password());
        };
        if !account.user.load().accepts(password) || !self.act_for(session, account) {
            return Err(wrong_password());
        }
        Ok(())
    }

    /// Begins to act for this account. False: its user has just been deleted.
    fn act_for(&self, session: &mut Session, account: Arc<Account>) -> bool {
        let is_default = Arc::ptr_eq(&account, &self.default);
        // Whoever deletes the user says so first, and then looks for clients with this name.
        session.info.names.lock().user =
            if is_default { Vec::new() } else { account.name.to_vec() };
        if account.is_gone.load(Relaxed) {
            self.be_nobody(session);
            return false;
        }
        session.account = (!is_default).then_some(account);
        session.user = CachedUser::default();
        session.authenticated = true;
        true
    }

    /// Acts for the user of this name without a password; empty: the default one. False: there is
    /// no such user.
    #[inline]
    pub fn act_as(&self, session: &mut Session, name: &[u8]) -> bool {
        let name = if name.is_empty() { DEFAULT } else { name };
        let present = self.of(session);
        *present.name == *name
            && !present.is_gone.load(Relaxed)
            && !std::ptr::eq(present, &*self.own)
            || self.get(name).is_some_and(|account| self.act_for(session, account))
    }

    /// Gives a session of the node itself all rights.
    pub fn trust(&self, session: &mut Session) {
        (session.account, session.user) = (Some(Arc::clone(&self.own)), CachedUser::default());
        session.authenticated = true;
    }

    /// Whether a client needs a password, and has never been authenticated.
    pub fn is_stranger(&self, session: &Session) -> bool {
        !session.authenticated && !session.was_authenticated && !self.admits_everybody()
    }

    /// The client is as one that has just connected.
    pub fn be_nobody(&self, session: &mut Session) {
        session.account = None;
        session.user = CachedUser::default();
        session.info.names.lock().user.clear();
        session.was_authenticated |= session.authenticated;
        session.authenticated = self.admits_everybody();
    }

    /// Deletes users, and gives how many there were. Their clients are to be disconnected by the
    /// caller.
    pub(crate) fn delete_users(&self, names: &[Vec<u8>]) -> usize {
        let mut accounts = self.accounts.lock();
        let mut deleted = 0;
        for name in names {
            if let Some(account) = accounts.remove(name.as_slice()) {
                account.is_gone.store(true, Relaxed);
                deleted += 1;
            }
        }
        self.note_change();
        deleted
    }

    /// Whether this is one of a user's passwords. A user that takes any password has none.
    pub fn has_password(&self, name: &[u8], password: &[u8]) -> bool {
        let user = self.get(name).map(|account| account.user());
        user.is_some_and(|user| !user.takes_any_password && user.accepts(password))
    }

    /// Whether the default user takes any password.
    pub fn has_no_password(&self) -> bool {
        self.default.user.load().takes_any_password
    }
}

/// The reply to a login that is refused.
pub fn wrong_password() -> Fail {
    Fail::text("WRONGPASS invalid username-password pair or user is disabled.")
}

impl Engine {
    /// Creates or changes a user: all rules hold, or none.
    ///
    /// # Errors
    /// The first rule that cannot be, and why.
    pub(crate) fn set_user(
        &self,
        thread: usize,
        name: &[u8],
        rules: &[Vec<u8>],
    ) -> Result<Expelled, RuleFault> {
        let all_channels = has_all_channels(&self.config());
        let mut user = match self.acl.get(name) {
            Some(account) => User::clone(&account.user()),
            None => User::new(all_channels),
        };
        user.apply(rules, all_channels)?;
        Ok(self.replace_user(thread, name, user))
    }

    /// Creates or replaces a user. Its clients continue as far as they still may.
    pub(crate) fn replace_user(&self, thread: usize, name: &[u8], user: User) -> Expelled {
        self.note_restrictions(&user);
        let mut accounts = self.acl.accounts.lock();
        let Some(account) = accounts.get(name).cloned() else {
            accounts.insert(name.into(), Arc::new(Account::new(name, user)));
            self.acl.note_change();
            return Expelled::default();
        };
        account.set(user);
        self.acl.note_change();
        drop(accounts);
        self.revoke(thread, name, &account.user())
    }

    /// Puts these users in the place of all that there are. Clients of those that remain go on as
    /// far as they still may. Shared users outrank them.
    pub fn put_users(&self, thread: usize, users: Users) -> Expelled {
        let mut users = users.into_map(&self.shared.own_config(&self.config()));
        self.shared.override_users(&mut users);
        let mut accounts = self.acl.accounts.lock();
        let (mut kept, mut gone) = (Vec::new(), Vec::new());
        users.values().for_each(|user| self.note_restrictions(user));
        accounts.retain(|name, account| {
            let Some(user) = users.remove(name) else {
                account.is_gone.store(true, Relaxed);
                gone.push(name.clone());
                return false;
            };
            kept.push(Arc::clone(account));
            account.set(user);
            true
        });
        for (name, user) in users {
            let account = Arc::new(Account::new(&name, user));
            accounts.insert(name, account);
        }
        self.acl.note_change();
        drop(accounts);
        let mut expelled = Expelled::of_users(self, &gone);
        let connected = self.clients.connected_users();
        for account in kept.iter().filter(|account| connected.contains(&*account.name)) {
            expelled.add(self.revoke(thread, &account.name, &account.user()));
        }
        expelled
    }

    /// The mode is never taken back: a client of a deleted user may still run a script or a batch.
    fn note_restrictions(&self, user: &User) {
        if !user.is_unrestricted() {
            self.set_mode(Mode::RESTRICTED, true);
        }
    }
}
