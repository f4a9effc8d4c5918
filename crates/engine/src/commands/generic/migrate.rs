//! MIGRATE: sends keys to another server, and deletes them here.
//!
//! The arguments are read here, and whether there is anything to send. The rest takes a connection,
//! so it is done when nothing is locked ([`Task::Migrate`]).

use super::{GENERIC, WRITE};
use crate::migration::by_key::{Login, Migration};
use crate::table::command::{Categories, Command, Flags, KeyPlace, KeyUse, Keys, Rights, Role};
use crate::table::values::integer;
use crate::wait::deferred::Task;
use crate::{Args, Cx, Db, Done, Fail};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use tessera_slot::SlotState;

/// The position of the only key, or of an empty text if keys stand behind KEYS.
const KEY: usize = 3;
/// The position of the first option.
const OPTIONS: usize = 6;
/// The time limit in milliseconds where none is given.
const TIMEOUT: u64 = 1000;

pub(super) const MIGRATE: Command = Command {
    keys: Keys::Search {
        find: |args| Ok(keys(args).collect()),
        specs: &[
            (KeyPlace::At(KEY), KeyUse::RW_ACCESS_DELETE),
            (KeyPlace::AllBehind("KEYS", -2), KeyUse::RW_ACCESS_DELETE.union(KeyUse::INCOMPLETE)),
        ],
    },
    ..Command::new("migrate", -6, migrate)
        .flags(WRITE.union(Flags::DEFERS))
        .uses(&[KeyUse::RW_ACCESS_DELETE])
        .rights(Rights::Others(KeyUse::RW_ACCESS_DELETE))
        .role(Role::Migrate)
        .hides_if(is_login)
        .categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .tips(&["nondeterministic_output"])
        .doc(
            GENERIC,
            "2.6.0",
            "O(N) in the values' size",
            "Moves keys to another server.",
            "host port <key|\"\"> destination-db timeout [COPY] [REPLACE] \
             [AUTH password|<AUTH2 username password>] [KEYS key...]",
        )
};

/// Whether an argument is a name or password for the other server.
fn is_login(args: Args<'_>, at: usize) -> bool {
    let is_behind = |word, distance| at >= OPTIONS + distance && args.is(at - distance, word);
    is_behind("auth", 1) || is_behind("auth2", 1) || is_behind("auth2", 2)
}

/// The positions of the keys.
fn keys(args: Args<'_>) -> Range<usize> {
    let mut at = OPTIONS;
    while at < args.len() && args.at(KEY).is_empty() {
        if args.is(at, "keys") {
            return at + 1..args.len();
        }
        at += 1 + values_of(args, at);
    }
    KEY..KEY + 1
}

/// How many values belong to an option.
fn values_of(args: Args<'_>, at: usize) -> usize {
    if args.is(at, "auth") { 1 } else { 2 * usize::from(args.is(at, "auth2")) }
}

#[derive(Default)]
struct Options {
    copy: bool,
    replace: bool,
    login: Option<Login>,
}

impl Options {
    fn parse(args: Args<'_>) -> Result<Options, Fail> {
        let mut options = Options::default();
        let mut at = OPTIONS;
        while at < args.len() {
            let values = values_of(args, at);
            if at + values >= args.len() {
                return Err(Fail::Syntax);
            }
            if values > 0 {
                let user = (values == 2).then(|| args.at(at + 1).to_vec());
                options.login = Some(Login { user, password: args.at(at + values).to_vec() });
            } else if args.is(at, "copy") {
                options.copy = true;
            } else if args.is(at, "replace") {
                options.replace = true;
            } else if args.is(at, "keys") {
                if !args.at(KEY).is_empty() {
                    return Err(Fail::text(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the \
                         empty string",
                    ));
                }
                break;
            } else {
                return Err(Fail::Syntax);
            }
            at += 1 + values;
        }
        Ok(options)
    }
}

fn migrate(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if db.is_in_script() {
        return Err(Fail::text("ERR MIGRATE is not allowed in scripts, which wait for nobody"));
    }
    let Options { copy, replace, login } = Options::parse(args)?;
    let timeout = u64::try_from(integer(args.at(5))?).unwrap_or(0);
    let target_db = integer(args.at(4))?;
    let mut is_any_here = false;
    for (ordinal, at) in keys(args).enumerate() {
        is_any_here |= db.read(db.key(args.at(at), ordinal)).is_some();
    }
    if !is_any_here {
        cx.reply.simple("NOKEY");
        return Ok(());
    }
    let mut keys: Vec<_> = keys(args).map(|at| args.at(at).to_vec()).collect();
    if !copy {
        let all = with_linked_keys(db, keys.clone());
        let pass = cx.pass(args);
        if all.iter().all(|key| pass.allows(key)) {
            keys = all;
        }
    }
    cx.defer(Task::Migrate(Migration {
        host: String::from_utf8_lossy(args.at(1)).into_owned(),
        // No server listens on port 0.
        port: integer(args.at(2)).ok().and_then(|port| u16::try_from(port).ok()).unwrap_or(0),
        target_db,
        timeout_ms: if timeout == 0 { TIMEOUT } else { timeout },
        copy,
        replace,
        login,
        db: db.index,
        keys,
    }))
}

/// Adds the keys to which these link, if their slot is migrating. A time series and the
/// destinations of its rules can be written only while they are on one node.
fn with_linked_keys(db: &mut Db<'_, '_>, named: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut known: BTreeSet<Vec<u8>> = named.iter().cloned().collect();
    let mut pending = VecDeque::from(named);
    let mut all = Vec::new();
    while let Some(key) = pending.pop_front() {
        let slot = db.place(&key).hash.slot();
        if matches!(db.locks.guard(slot).state(), SlotState::Migrating { .. }) {
            for linked in db.linked_in_slot(db.index, &key) {
                if known.insert(linked.clone()) {
                    pending.push_front(linked);
                }
            }
        }
        all.push(key);
    }
    all
}
