//! The description of a command: the one place that everything about it is read from (execution,
//! COMMAND, ACL categories).

use crate::args::Args;
use crate::categories::word_set;
pub(crate) use crate::categories::{Categories, KeyUse};
use crate::error::Fail;
pub(crate) use crate::rights::Rights;

word_set! {
    /// Properties of a command, as COMMAND INFO shows them.
    Flags(u32) {
        0 WRITE "write", "May change keys.";
        1 READONLY "readonly", "Reads keys, and changes none.";
        2 DENYOOM "denyoom", "May need memory: refused when there is none left.";
        3 ADMIN "admin", "Administers the server.";
        4 PUBSUB "pubsub", "Belongs to publish/subscribe.";
        5 NOSCRIPT "noscript", "Not allowed in scripts.";
        6 BLOCKING "blocking", "May make its client wait.";
        7 LOADING "loading", "Allowed while the data is being loaded.";
        8 STALE "stale", "Allowed on a replica that has lost its primary.";
        9 SKIP_MONITOR "skip_monitor", "Not shown by MONITOR.";
        10 SKIP_SLOWLOG "skip_slowlog", "Not in the slow log.";
        11 ASKING "asking", "Allowed on a slot that is being imported.";
        12 FAST "fast", "Constant or logarithmic time.";
        13 NO_AUTH "no_auth", "Allowed before authentication.";
        14 MAY_REPLICATE "", "May be sent to replicas though it writes nothing. Not shown.";
        15 NO_MANDATORY_KEYS "no_mandatory_keys", "Works without any key too.";
        16 NO_ASYNC_LOADING "no_async_loading", "Not allowed during a load beside the old data.";
        17 NO_MULTI "no_multi", "Not allowed in a transaction.";
        18 ALLOW_BUSY "allow_busy", "Allowed while a script is busy.";
        19 EXCLUSIVE "", "Runs under the exclusive global lock. Not shown.";
        20 YIELDS "", "May run for long, and lets its thread's other clients run. Not shown.";
        21 SAYS_HEALTH "", "Its answer says that the server is well. Not shown.";
        22 IN_PUBSUB "", "Allowed to a RESP2 client with subscriptions. Not shown.";
        23 WALKS "", "Looks at keys that are not among its arguments. Not shown.";
        24 BRIEF "", "As quick as its kind, unless it has much to read or write. Not shown.";
        25 OTHER_DATABASE "", "May write to its keys in another database. Not shown.";
        26 FOLLOWS_LINKS "", "May use the keys to which its values link. Not shown.";
        27 DEFERS "", "Uses data after its locks are released, also in a transaction. Not shown.";
    }
}

/// The positions of the keys among the arguments.
#[derive(Clone, Copy)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// From `first` to `last` (negative: counted from the end), every `step`-th argument.
    Range {
        /// The first key.
        first: usize,
        /// The last key; -1 is the last argument.
        last: i32,
        /// The distance from key to key.
        step: usize,
    },
    /// Found by looking at the arguments.
    Search {
        /// The positions of the keys.
        find: fn(Args<'_>) -> Result<Vec<usize>, Fail>,
        /// The same for clients, as far as it can be said: places, and how the keys there are used.
        specs: &'static [(KeyPlace, KeyUse)],
    },
}

/// The place to look for keys, in the terms of COMMAND's key specifications.
#[derive(Clone, Copy)]
pub enum KeyPlace {
    /// One key, at this position.
    At(usize),
    /// The keys behind this position, as many as the number there says.
    Counted(usize),
    /// The same, with a value behind each key.
    CountedPairs(usize),
    /// One key behind this word, which is looked for from this position on.
    Behind(&'static str, usize),
    /// The first half of what follows this word, which is looked for from this position on.
    HalfBehind(&'static str, usize),
    /// All that follows this word, which is looked for from this position on, or from so far before
    /// the end.
    AllBehind(&'static str, i64),
    /// The positions depend on the command.
    Unknown,
}

impl Keys {
    /// The positions of the keys in these arguments, whose number fits the command's arity.
    ///
    /// # Errors
    /// If the arguments do not say where the keys are.
    pub fn positions(self, args: Args<'_>) -> Result<Vec<usize>, Fail> {
        match self {
            Keys::None => Ok(Vec::new()),
            Keys::Range { first, last, step } => {
                Ok((first..=range_end(last, args.len())).step_by(step).collect())
            }
            Keys::Search { find, .. } => find(args),
        }
    }

    /// The position of the first key, if it is the same in all calls.
    #[inline]
    pub fn first(self) -> Option<usize> {
        match self {
            Keys::Range { first, .. } => Some(first),
            _ => None,
        }
    }

    /// Whether there is exactly one key, at the position [`Keys::first`].
    #[inline]
    pub fn is_one(self) -> bool {
        matches!(self, Keys::Range { first, last, .. } if last == first as i32)
    }
}

/// The position of the last key of a range.
pub fn range_end(last: i32, len: usize) -> usize {
    if last < 0 { (len as i64 + i64::from(last)).max(0) as usize } else { last as usize }
}

/// The family of a command, as COMMAND DOCS names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    /// Commands on any type.
    Generic,
    /// Strings.
    String,
    /// Lists.
    List,
    /// Sets.
    Set,
    /// Hashes.
    Hash,
    /// Sorted sets.
    SortedSet,
    /// Positions on the earth, in sorted sets.
    Geo,
    /// Streams.
    Stream,
    /// Arrays.
    Array,
    /// Bits of strings.
    Bitmap,
    /// Cardinality estimates in strings.
    HyperLogLog,
    /// The connection itself.
    Connection,
    /// Administration.
    Server,
    /// The cluster.
    Cluster,
    /// Scripts and functions.
    Scripting,
    /// Transactions.
    Transactions,
    /// Publish/subscribe.
    PubSub,
    /// The Sentinel role.
    Sentinel,
    /// A type that Redis has as a module.
    Module(&'static Family),
}

/// A module of Redis that is built in.
#[derive(PartialEq, Eq, Debug)]
pub struct Family {
    /// The name in MODULE LIST.
    pub name: &'static str,
    /// The version there: that of the module whose commands these are.
    pub version: i64,
    /// The ACL category of its commands, with the `@`.
    pub category: &'static str,
    /// The files that `loadmodule` may name, without `lib` and the ending.
    pub files: &'static [&'static str],
}

impl Group {
    /// The name in COMMAND DOCS.
    pub fn name(self) -> &'static str {
        match self {
            Group::Generic => "generic",
            Group::String => "string",
            Group::List => "list",
            Group::Set => "set",
            Group::Hash => "hash",
            Group::SortedSet => "sorted-set",
            Group::Geo => "geo",
            Group::Stream => "stream",
            Group::Array => "array",
            Group::Bitmap => "bitmap",
            Group::HyperLogLog => "hyperloglog",
            Group::Connection => "connection",
            Group::Server => "server",
            Group::Cluster => "cluster",
            Group::Scripting => "scripting",
            Group::Transactions => "transactions",
            Group::PubSub => "pubsub",
            Group::Sentinel => "sentinel",
            Group::Module(family) => &family.category[1..],
        }
    }

    /// The ACL category of the family, if it has one.
    fn category(self) -> Categories {
        match self {
            Group::Generic => Categories::KEYSPACE,
            Group::String => Categories::STRING,
            Group::List => Categories::LIST,
            Group::Set => Categories::SET,
            Group::Hash => Categories::HASH,
            Group::SortedSet => Categories::SORTEDSET,
            Group::Geo => Categories::GEO,
            Group::Stream => Categories::STREAM,
            Group::Array => Categories::ARRAY,
            Group::Bitmap => Categories::BITMAP,
            Group::HyperLogLog => Categories::HYPERLOGLOG,
            Group::Connection => Categories::CONNECTION,
            Group::Scripting => Categories::SCRIPTING,
            Group::Transactions => Categories::TRANSACTION,
            Group::PubSub => Categories::PUBSUB,
            Group::Server | Group::Cluster | Group::Sentinel | Group::Module(_) => {
                Categories::empty()
            }
        }
    }
}

/// The description of a command, or of a subcommand.
#[derive(Clone, Copy)]
pub struct Command {
    /// The name in lower case, a subcommand's without its parent's.
    pub name: &'static str,
    /// The number of arguments with the name (and the parent's name); negative: at least so many.
    pub arity: i32,
    /// Properties.
    pub flags: Flags,
    /// The positions of the keys.
    pub keys: Keys,
    /// How the keys are used: one entry for all keys, or one for each. Empty: what follows from the
    /// flags.
    pub key_uses: &'static [KeyUse],
    /// How a call uses its keys, where that depends on its arguments.
    pub use_by: Option<fn(Args<'_>) -> KeyUse>,
    /// Its use of the keys that it does not name.
    pub rights: Rights,
    /// The channels among the arguments.
    pub channels: ChannelUse,
    /// The calls that run with the exclusive global lock, outside cluster mode; beside
    /// [`Flags::EXCLUSIVE`].
    pub alone_if: Option<fn(Args<'_>) -> bool>,
    /// The part of its first key's value that it reads first.
    pub touches: Touches,
    /// The family.
    pub group: Group,
    /// The version of Redis that brought it.
    pub since: &'static str,
    /// The cost, in words.
    pub complexity: &'static str,
    /// A sentence about its effect.
    pub summary: &'static str,
    /// Its arguments, in the notation of `syntax.rs`.
    pub syntax: &'static str,
    /// ACL categories beyond those that follow from the flags; none: the family's.
    pub categories: Categories,
    /// Whether the argument at this position is nobody else's business, such as a password.
    pub secrets: Option<fn(Args<'_>, usize) -> bool>,
    /// The role by which the engine recognizes the command.
    pub role: Role,
    /// Hints for clients and proxies.
    pub tips: &'static [&'static str],
    /// The number of its subcommands, which follow it in the index.
    pub subcommands: usize,
}

/// A command that is more to the engine than its handler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Just a handler.
    Usual,
    /// EXEC: runs the transaction.
    Exec,
    /// DISCARD: drops the transaction.
    Discard,
    /// QUIT and RESET: run at once, transaction or not.
    AtOnce,
    /// ASKING: holds for the next command, which does not take it back.
    Asking,
    /// SELECT: the commands behind it in a transaction have their keys in another database.
    Select,
    /// EVAL and the like: run a script, which calls other commands.
    Script(ScriptBy),
    /// MIGRATE: takes keys of slots that are on the move, which of them are here or not.
    Migrate,
    /// DEBUG DIGEST-VALUE and its like: look at this node's own keys, whoever serves their slots.
    /// `redis-cli --cluster fix` compares a key on two nodes so. They must change nothing.
    Inspect,
    /// REPLCONF: the server carries it out, so it is no part of a transaction.
    Replconf,
    /// PEER: on a link it carries a coordinator's request.
    Peer,
}

impl Role {
    /// Whether the command runs a script or a function.
    #[inline]
    pub fn is_script(self) -> bool {
        matches!(self, Role::Script(_))
    }
}

/// How a command's first argument names the script to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScriptBy {
    /// EVAL: by its source text.
    Text,
    /// EVALSHA: by its SHA-1 digest.
    Digest,
    /// FCALL: by the name of a function.
    Function,
}

/// The channels among a command's arguments to which its user needs a right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChannelUse {
    /// There are none. Unsubscribing needs no right.
    None,
    /// The first argument is a channel to publish to.
    Publish,
    /// All arguments are channels to subscribe to.
    Subscribe,
    /// All arguments are patterns to subscribe to.
    SubscribePatterns,
}

/// The part of its first key's value that a command reads first, as far as that is known before it
/// runs: a batch prefetches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Touches {
    /// The key alone, and what lies beside it.
    Key,
    /// The value: its ends, where it has some.
    Value,
    /// The member or field that stands at this place among the arguments.
    Member(u8),
}

impl Command {
    /// A command without properties, keys and documentation.
    pub const fn new(name: &'static str, arity: i32) -> Command {
        Command {
            name,
            arity,
            flags: Flags::empty(),
            keys: Keys::None,
            key_uses: &[],
            use_by: None,
            rights: Rights::NamedOnly,
            channels: ChannelUse::None,
            alone_if: None,
            touches: Touches::Key,
            group: Group::Generic,
            since: "1.0.0",
            complexity: "O(1)",
            summary: "",
            syntax: "",
            categories: Categories::empty(),
            secrets: None,
            role: Role::Usual,
            tips: &[],
            subcommands: 0,
        }
    }

    /// Whether its handler may build values. MIGRATE only sends them. Blocking commands only edit
    /// them, and keep their arguments for as long as they wait.
    #[inline(always)]
    pub fn builds_values(&self) -> bool {
        self.flags.intersection(Flags::WRITE.union(Flags::BLOCKING)) == Flags::WRITE
            && self.role == Role::Usual
            && !matches!(self.keys, Keys::None)
    }

    /// Whether a call runs with the exclusive global lock.
    #[inline]
    pub fn runs_alone(&self, args: Args<'_>, is_cluster: bool) -> bool {
        self.flags.contains(Flags::EXCLUSIVE)
            || !is_cluster && self.alone_if.is_some_and(|alone_if| alone_if(args))
    }

    /// Whether a call reads or changes keys that it does not name.
    pub fn uses_all_keys(&self, args: Args<'_>) -> bool {
        self.flags.contains(Flags::READONLY.union(Flags::WALKS))
            || self.flags.contains(Flags::WRITE.union(Flags::EXCLUSIVE))
                && self.group != Group::Scripting
            || self.alone_if.is_some_and(|alone_if| alone_if(args))
    }

    /// The database and the key to which COPY or MOVE writes, if the call names a database.
    pub fn destination<'a>(&self, args: Args<'a>) -> Option<(usize, &'a [u8])> {
        let (index, key) = match self.name == "move" {
            true => (2, 1),
            false => ((4..args.len()).rfind(|at| args.is(at - 1, "db"))?, 2),
        };
        Some((usize::try_from(super::values::int32(args.at(index)).ok()?).ok()?, args.at(key)))
    }

    /// Whether key number `ordinal` may be changed.
    pub fn may_change_key(&self, ordinal: usize) -> bool {
        !self.key_use(ordinal).contains(KeyUse::RO)
    }

    /// Whether it has keys, and not only arguments that choose a slot as a key does.
    pub fn has_keys(&self) -> bool {
        match self.keys {
            Keys::None => false,
            Keys::Range { .. } => self.key_uses != [KeyUse::NOT_KEY],
            Keys::Search { specs, .. } => !matches!(specs, [(_, KeyUse::NOT_KEY)]),
        }
    }

    /// How key number `ordinal` is used.
    pub fn key_use(&self, ordinal: usize) -> KeyUse {
        match self.key_uses {
            [] if self.flags.contains(Flags::WRITE) => KeyUse::RW_ACCESS_UPDATE,
            [] => KeyUse::RO_ACCESS,
            uses => uses[ordinal.min(uses.len() - 1)],
        }
    }

    /// Whether any argument can be hidden.
    pub(crate) fn has_secrets(&self) -> bool {
        self.secrets.is_some()
    }

    /// Whether the argument at this position is hidden.
    pub fn hides(&self, args: Args<'_>, at: usize) -> bool {
        self.secrets.is_some_and(|is_secret| is_secret(args, at))
    }

    /// Whether this number of arguments fits.
    #[inline]
    pub fn takes(&self, args: usize) -> bool {
        if self.arity >= 0 { args == self.arity as usize } else { args >= -self.arity as usize }
    }

    /// The module that has it in Redis.
    pub fn family(&self) -> Option<&'static Family> {
        if let Group::Module(family) = self.group { Some(family) } else { None }
    }

    /// The names of all its ACL categories, each with the `@`.
    pub fn category_names(&self) -> impl Iterator<Item = &'static str> {
        self.all_categories().words().chain(self.family().map(|family| family.category))
    }

    /// All ACL categories, but that of a module.
    pub fn all_categories(&self) -> Categories {
        let by_flag = [
            (Flags::WRITE, Categories::WRITE),
            (Flags::ADMIN, Categories::ADMIN.union(Categories::DANGEROUS)),
            (Flags::PUBSUB, Categories::PUBSUB),
            (Flags::BLOCKING, Categories::BLOCKING),
            (Flags::FAST, Categories::FAST),
        ];
        let mut all = self.categories;
        for (flag, categories) in by_flag {
            if self.flags.contains(flag) {
                all |= categories;
            }
        }
        // The right to read keys does not include the right to run scripts.
        if self.flags.contains(Flags::READONLY) && !self.role.is_script() {
            all = all.union(Categories::READ);
        }
        if !self.flags.contains(Flags::FAST) {
            all = all.union(Categories::SLOW);
        }
        if self.categories.is_empty() && self.subcommands == 0 {
            all |= self.group.category();
        }
        all
    }
}
