//! Walking through all keys.

use super::{GENERIC, READ};
use tessera_config::Glob;
use tessera_engine::client::acl::Pass;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_resp::Reply;
use tessera_slot::{SLOT_COUNT, Slot};
use tessera_store::{Busy, Entry, ScanCursor};
use tessera_table::{Args, Categories, Done, Flags, Rights};
use tessera_types::element_scan::{self, Options, Scanned};

pub(super) const RANDOMKEY: CommandEntry = CommandEntry::new("randomkey", 1, random_key)
    .flags(READ.union(Flags::WALKS))
    .rights(Rights::Names)
    .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
    .doc(GENERIC, "1.0.0", "O(1)", "Returns a random key.", "");
pub(super) const KEYS: CommandEntry = CommandEntry::new("keys", 2, keys)
    .flags(READ.union(Flags::WALKS))
    .rights(Rights::Names)
    .categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
    .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
    .doc(
        GENERIC,
        "1.0.0",
        "O(N) for N keys in the database",
        "Returns all keys that match a pattern.",
        "pattern",
    );
pub(super) const SCAN: CommandEntry = CommandEntry::new("scan", -2, scan)
    .flags(READ.union(Flags::WALKS))
    .rights(Rights::Names)
    .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
    .doc(
        GENERIC,
        "2.8.0",
        "O(1) per call, O(N) to scan N keys",
        "Scans keys with a cursor.",
        "cursor [MATCH pattern] [COUNT count] [TYPE type]",
    );

fn keys(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = Filter { pattern: element_scan::pattern(args.at(1)), kind: None };
    let mut found = Found::default();
    // Expired keys are left to other commands: all slots together may hold any number of them.
    walk(db, ScanCursor::default(), Slot::MAX, usize::MAX, &filter, &mut found, |_| {})?;
    found.become_reply(cx.reply);
    Ok(())
}

/// The keys that are answered.
#[derive(Default)]
pub(super) struct Filter<'a> {
    pub(super) pattern: Option<Glob>,
    /// The type, and the keys whose type the client may know.
    pub(super) kind: Option<(&'a [u8], Pass)>,
}

impl Filter<'_> {
    #[inline]
    fn lets_through(&self, entry: &Entry) -> bool {
        self.kind.as_ref().is_none_or(|(kind, pass)| {
            kind.eq_ignore_ascii_case(entry.type_name().as_bytes()) && pass.allows(entry.key())
        }) && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(entry.key()))
    }
}

/// Keys already in the form of the reply, whose number is not known before the walk is over.
#[derive(Default)]
pub(super) struct Found {
    keys: Reply,
    count: usize,
    /// The length of the first key.
    first: usize,
}

impl Found {
    fn add(&mut self, key: &[u8]) {
        if self.count == 0 {
            self.first = key.len();
        }
        self.keys.bulk(key);
        self.count += 1;
    }

    /// The first key; empty if there is none.
    fn first(&self) -> &[u8] {
        let start = self.keys.buf.iter().position(|&byte| byte == b'\n').map_or(0, |at| at + 1);
        &self.keys.buf[start..start + self.first]
    }

    /// As [`Found::send_reply`], where there may be millions: the keys are not copied.
    fn become_reply(mut self, reply: &mut Reply) {
        if !reply.buf.is_empty() {
            return self.send_reply(reply);
        }
        reply.array(self.count);
        if reply.has_room_for(self.keys.buf.len()) {
            self.keys.buf.splice(0..0, reply.buf.drain(..));
            reply.buf = self.keys.buf;
        }
    }

    pub(super) fn send_reply(self, reply: &mut Reply) {
        reply.array(self.count);
        if reply.has_room_for(self.keys.buf.len()) {
            reply.buf.extend_from_slice(&self.keys.buf);
        }
    }
}

/// Walks on from `cursor` through the database up to a slot, each slot under its own lock. `due` is
/// shown those of the keys that match whose time has come.
///
/// # Errors
/// If somebody has a slot locked for longer than the thread waits.
pub(super) fn walk(
    db: &mut Db<'_, '_>,
    cursor: ScanCursor,
    last: Slot,
    count: usize,
    filter: &Filter<'_>,
    found: &mut Found,
    mut due: impl FnMut(&[u8]),
) -> Result<ScanCursor, Busy> {
    let (index, now, shows_expired) = (db.index, db.now, db.is_live(Some(db.now)));
    let wait_budget = db.wait_budget;
    db.global().scan(index, cursor, count, last, wait_budget, |entry| {
        if !filter.lets_through(entry) {
            return;
        }
        if !shows_expired && entry.expiry().is_some_and(|at| at <= now) {
            due(entry.key());
        } else {
            found.add(entry.key());
        }
    })
}

fn scan(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let cursor = ScanCursor(element_scan::cursor(args.at(1))?);
    let options = Options::parse(args, 2, Scanned::Keys)?;
    let filter =
        Filter { pattern: options.pattern, kind: options.kind.map(|kind| (kind, cx.pass(args))) };
    if cx.session.remote.is_some() && !db.is_in_script() && !cx.session.is_on_copies() {
        return super::proxy_scan::scan(db, cx, cursor.0, options.count, &filter);
    }
    let mut found = Found::default();
    let mut due: Vec<Vec<u8>> = Vec::new();
    let note = |key: &[u8]| due.push(key.to_vec());
    let next = walk(db, cursor, Slot::MAX, options.count, &filter, &mut found, note)?;
    due.iter().for_each(|key| db.remove_due(key));
    cx.reply.array(2);
    cx.reply.bulk(itoa::Buffer::new().format(next.0).as_bytes());
    found.send_reply(cx.reply);
    Ok(())
}

/// How many slots RANDOMKEY tries before it counts them all.
const LUCK: usize = 32;
/// How often RANDOMKEY tries again when it has picked a key whose time has come.
const RETRY_LIMIT: usize = 100;

fn random_key(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    for _ in 0..RETRY_LIMIT {
        let Some(slot) = random_slot(db, cx)? else {
            cx.reply.null();
            return Ok(());
        };
        let (index, now, shows_expired) = (db.index, db.now, db.is_live(Some(db.now)));
        let (engine, mut key, mut due) = (cx.engine, None, None);
        let guard = db.lock_slot(slot)?;
        // Some buckets of a table that is not empty may be.
        while !guard.is_empty(index)
            && !guard.random_entry(index, engine.random(), |entry| {
                let live = shows_expired || entry.expiry().is_none_or(|at| at > now);
                let chosen = if live { &mut key } else { &mut due };
                *chosen = Some(entry.key().to_vec());
            })
        {}
        drop(guard);
        if let Some(due) = due {
            db.remove_due(&due);
        }
        if let Some(key) = key {
            cx.reply.bulk(&key);
            return Ok(());
        }
    }
    first_key(db, cx)
}

/// Replies with the first key whose time has not come: nearly all others wait to be removed.
fn first_key(db: &mut Db<'_, '_>, cx: &mut Cx<'_>) -> Done {
    let mut cursor = ScanCursor::default();
    loop {
        let mut found = Found::default();
        cursor = walk(db, cursor, Slot::MAX, 1, &Filter::default(), &mut found, |_| {})?;
        if found.count > 0 {
            cx.reply.bulk(found.first());
            return Ok(());
        }
        if cursor == ScanCursor::default() {
            cx.reply.null();
            return Ok(());
        }
    }
}

/// A slot with keys of the database. If most slots have some, any will do; otherwise they are
/// counted, so that a sparse database is picked from evenly too.
fn random_slot(db: &mut Db<'_, '_>, cx: &Cx<'_>) -> Result<Option<Slot>, Busy> {
    let index = db.index;
    for _ in 0..LUCK {
        let slot = Slot::from_low_bits((cx.engine.random() >> 40) as u16);
        if cx.engine.keyspace.is_hidden(slot) {
            continue;
        }
        if db.lock_slot(slot).is_ok_and(|guard| !guard.is_empty(index)) {
            return Ok(Some(slot));
        }
    }
    let mut lens = Vec::with_capacity(SLOT_COUNT);
    for slot in Slot::all() {
        let is_hidden = cx.engine.keyspace.is_hidden(slot);
        lens.push(if is_hidden { 0 } else { db.lock_slot(slot)?.len(index) as u64 });
    }
    let total: u64 = lens.iter().sum();
    let Some(mut pick) = (cx.engine.random() >> 16).checked_rem(total) else { return Ok(None) };
    let found = lens.iter().enumerate().find(|(_, len)| {
        let here = pick < **len;
        pick = pick.saturating_sub(**len);
        here
    });
    Ok(found.and_then(|(at, _)| Slot::new(at as u16)))
}
