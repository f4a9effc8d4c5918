//! MIGRATE: sends keys to another server, and deletes them here.
//!
//! The handler only finds out whether there is anything to send. The rest takes a connection, so
//! it is done when nothing is locked ([`Task::Migrate`]).

use super::{GENERIC, WRITE};
use std::collections::{BTreeSet, VecDeque};
use tessera_engine::migration::arguments::{KEY, Options, is_login, keys};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, Migration};
use tessera_slot::SlotState;
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags, KeyPlace, KeyUse, Keys, Rights, Role};

pub(super) const MIGRATE: CommandEntry = CommandEntry::new("migrate", -6, migrate)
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
    .finds_keys(Keys::Search {
        find: |args| Ok(keys(args).collect()),
        specs: &[
            (KeyPlace::At(KEY), KeyUse::RW_ACCESS_DELETE),
            (KeyPlace::AllBehind("KEYS", -2), KeyUse::RW_ACCESS_DELETE.union(KeyUse::INCOMPLETE)),
        ],
    });

fn migrate(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if db.is_in_script() {
        return Err(Fail::text("ERR MIGRATE is not allowed in scripts, which wait for nobody"));
    }
    let Options { copy, replace, login, timeout_ms, target_db } = Options::parse(args)?;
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
        timeout_ms,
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
