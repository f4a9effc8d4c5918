//! The state of one client, beside its bytes.

use crate::ClientInfo;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The choice of CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReplyMode {
    /// Every command is answered.
    #[default]
    On,
    /// Nothing gets a reply.
    Off,
    /// The command after CLIENT REPLY SKIP is not answered.
    SkipNext,
    /// This command is not answered.
    Skipping,
}

/// A client's state as commands see and change it. Owned by the client's connection.
#[derive(Debug)]
pub struct Session {
    /// The selected database.
    pub db: usize,
    /// Whether the client may run commands that need authentication.
    pub authenticated: bool,
    /// Whether it was authenticated before a RESET.
    pub(crate) was_authenticated: bool,
    /// The account for which it acts; `None`: the default one.
    pub(crate) account: Option<Arc<crate::client::acl::Account>>,
    /// The account's user, as the last command found it.
    pub(crate) user: crate::client::acl::CachedUser,
    /// Until then the logins in its transactions are refused untried, Unix ms.
    pub barred_until: tessera_slot::Millis,
    /// READONLY: a replica may answer reads of its primary's slots.
    pub readonly: bool,
    /// ASKING: the next command may use a slot that is being imported.
    pub asking: bool,
    /// Set when the command runs again after its propagation: whether enough replicas confirmed.
    pub replicas_confirmed: Option<bool>,
    /// The mode set by CLIENT REPLY.
    pub reply_mode: ReplyMode,
    /// Up to here the reply is settled: EXEC's reply goes out as a whole, whatever its commands
    /// chose.
    kept: usize,
    /// CLIENT NO-TOUCH: reads leave the access clock alone.
    pub no_touch: bool,
    /// CLIENT IMPORT-SOURCE: the client brings data from another server. Under `import-mode` keys
    /// are there for it though their time has come.
    pub is_import_source: bool,
    /// The link from the primary: its writes are applied as they are, even where clients may not
    /// write.
    pub is_primary: bool,
    /// The migration whose slots' data this client brings.
    pub import: Option<Arc<crate::SlotMigration>>,
    /// There was no memory left when the command began. Only scripts look at it.
    pub(crate) lacks_memory: bool,
    /// The log's offset after this client's last write, for WAIT.
    pub last_write: tessera_slot::Offset,
    /// The last reply must wait until the replication log is committed up to here. The driver takes
    /// it after each reply.
    pub depends: Option<tessera_slot::Offset>,
    /// The reply contains messages that tell of writes.
    pub has_messages_in_reply: bool,
    /// The reply is that of a blocking command which has changed data. Taken with `depends`.
    pub has_popped: bool,
    /// The large strings of the present reply.
    pub shared: SharedReply,
    /// The commands since MULTI.
    pub(crate) transaction: Option<Box<crate::exec::transaction::Transaction>>,
    /// See [`Session::take_failed_in_exec`].
    pub(crate) failed_in_exec: Vec<(usize, crate::NotApplied)>,
    /// The command was rolled back, and needs the write token to run again.
    pub(crate) was_rolled_back: bool,
    /// The node's state when its last EXEC began.
    pub(crate) mode_at_exec: crate::Mode,
    /// Its script has given way for lack of working memory.
    pub(crate) script_wait: Option<crate::client::script_wait::ScriptWait>,
    /// Its command waits behind an intent. [`crate::Host::end_wait`] announces its turn.
    pub is_queued: bool,
    /// Keys of WATCH.
    pub watched: BTreeMap<crate::wait::blocking::ReadyKey, crate::exec::transaction::Watched>,
    /// The client's subscriptions; `None`: it has none.
    pub subscriptions: Option<Box<crate::push::pubsub::Subscriptions>>,
    /// The fieldsets of HIMPORT.
    pub fieldsets: crate::client::fieldsets::Fieldsets,
    /// Client-side caching; `None`: the client has none.
    pub tracking: Option<Box<crate::push::tracking::TrackingMode>>,
    /// Clients in MONITOR know of the script that the client has called and that has to run again.
    pub(crate) is_shown_to_monitors: bool,
    /// CLIENT MAINT_NOTIFICATIONS ON.
    pub(crate) hears_maintenance: bool,
    /// CLIENT CAPA redirect: the client can be sent from a replica to its primary.
    pub takes_redirects: bool,
    /// The number of the first message to its thread that it has not got yet, if it has caught up
    /// with them.
    pub(crate) mail_seen: u64,
    /// It is a client of the proxy port, or a link from a coordinator.
    pub side: Option<Box<crate::client::remote::Side>>,
    /// It acts for a client of another node's proxy port.
    pub remote: Option<Box<crate::client::remote::Remote>>,
    /// The search command that a normal port of a cluster has left for the coordinator.
    pub search_call: Option<Box<tessera_peer::wire::Call>>,
    /// Its library, on which some replies of search depend.
    pub library: tessera_search::Library,
    /// The present command is an effect of a run on copies.
    pub(crate) applies_effect: bool,
    /// The present command adds or removes keys that only change nodes.
    pub migrates_keys: bool,
    /// The usage that CLUSTER SLOT-STATS has yet to count, if it is enabled.
    pub metered: crate::Metered,
    /// The public state of the client.
    pub info: Arc<ClientInfo>,
}

/// The strings that a reply has gaps for, in place of copies.
#[derive(Debug, Default)]
pub struct SharedReply {
    /// The driver takes the strings after each command, and sends them.
    pub is_wanted: bool,
    /// Each string with the position of its gap in the reply's buffer.
    pub strings: Vec<(usize, tessera_store::SharedBytes)>,
}

impl SharedReply {
    /// Their bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.strings.iter().map(|(_, string)| string.len()).sum()
    }
}

impl Session {
    /// A new client's state.
    pub fn new(info: Arc<ClientInfo>, authenticated: bool) -> Session {
        Session {
            db: 0,
            authenticated,
            was_authenticated: false,
            account: None,
            user: Default::default(),
            barred_until: tessera_slot::Millis(0),
            readonly: false,
            asking: false,
            replicas_confirmed: None,
            reply_mode: ReplyMode::On,
            kept: 0,
            no_touch: false,
            is_import_source: false,
            is_primary: false,
            import: None,
            lacks_memory: false,
            last_write: tessera_slot::Offset(0),
            depends: None,
            has_messages_in_reply: false,
            has_popped: false,
            shared: SharedReply::default(),
            transaction: None,
            failed_in_exec: Vec::new(),
            was_rolled_back: false,
            mode_at_exec: crate::Mode::empty(),
            script_wait: None,
            is_queued: false,
            watched: BTreeMap::new(),
            subscriptions: None,
            fieldsets: Default::default(),
            tracking: None,
            is_shown_to_monitors: false,
            hears_maintenance: false,
            takes_redirects: false,
            mail_seen: 0,
            side: None,
            remote: None,
            search_call: None,
            library: tessera_search::Library::default(),
            applies_effect: false,
            migrates_keys: false,
            metered: Default::default(),
            info,
        }
    }

    /// Whether a command runs when it comes, and does not wait for EXEC.
    #[inline]
    pub fn runs_now(&self, prepared: &crate::Prepared) -> bool {
        match &self.transaction {
            None => !prepared.is_exec(),
            // EXEC of a transaction that may take long.
            Some(transaction) => prepared.is_exec() && transaction.yields(),
        }
    }

    /// Whether another node sends these commands, which knows when keys expire.
    #[inline]
    pub fn follows(&self) -> bool {
        self.is_primary || self.import.is_some() || self.applies_effect
    }

    /// Whether no list of receivers names the client by its thread.
    pub fn may_change_thread(&self) -> bool {
        self.subscriptions.is_none()
            && self.side.is_none()
            && self.tracking.is_none()
            && !self.info.options.monitors.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// The connection has come to another thread, which numbers its messages by itself.
    pub fn on_new_thread(&mut self) {
        self.mail_seen = 0;
        self.info.end_move();
    }

    /// Whether the client is the source of a slot migration.
    #[inline]
    pub fn brings_slots(&self) -> bool {
        self.import.is_some()
    }

    /// Whether the client's commands wait for EXEC.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Applies CLIENT REPLY to a reply that begins at `start`. Once for each command, when it gets
    /// its reply.
    #[inline]
    pub fn settle_reply(&mut self, reply: &mut tessera_resp::Reply, start: usize) {
        if self.reply_mode == ReplyMode::On {
            return;
        }
        let start = start.max(std::mem::take(&mut self.kept));
        match self.reply_mode {
            ReplyMode::On => {}
            ReplyMode::Off => reply.buf.truncate(start),
            ReplyMode::SkipNext => self.reply_mode = ReplyMode::Skipping,
            ReplyMode::Skipping => {
                reply.buf.truncate(start);
                self.reply_mode = ReplyMode::On;
            }
        }
    }

    /// The settled part comes later, wherever it will stand then.
    pub(crate) fn keep_whole_reply(&mut self) {
        if self.kept > 0 {
            self.kept = usize::MAX;
        }
    }

    /// The present reply is settled, and goes out.
    pub fn keep_reply(&mut self, reply: &tessera_resp::Reply) {
        if self.reply_mode != ReplyMode::On {
            self.kept = reply.buf.len();
        }
    }
}
