//! SORT: the elements of a list, set or sorted set in order.
//!
//! Locks: the keys that BY and GET name depend on the elements, so they are not among the command's
//! keys. In cluster mode their patterns must lie in the slot of the command's key, which is locked.
//! Otherwise they may be anywhere: such a call has the exclusive global lock
//! ([`Command::alone_if`]), since slots that are known only while others are locked cannot be
//! locked in order. Calls without such patterns lock the slots of their keys, as any command.

mod order;
mod pattern;
mod source;
mod weight;

use super::GENERIC;
use order::{Row, Sorting};
use pattern::Pattern;
use std::ops::Range;
use tessera_collections::{Kind, ListBuilder};
use tessera_engine::exec::scratch::Scratch;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_memory::Consumer;
use tessera_table::values::integer;
use tessera_table::{Args, Categories, Done, Fail, Flags, KeyPlace, KeyUse, Keys, Rights};
use tessera_types::list;

/// The elements from which the size of a row is estimated.
const SAMPLES: usize = 5;
const COST: &str = "O(N+M*log(M)) to return M of N elements; O(N) without sorting";
const SORTED: (KeyPlace, KeyUse) = (KeyPlace::At(1), KeyUse::RO_ACCESS);
/// The keys that BY and GET speak of are named by elements.
const NAMED: (KeyPlace, KeyUse) = (KeyPlace::Unknown, KeyUse::RO_ACCESS);
const STORED: (KeyPlace, KeyUse) = (KeyPlace::Unknown, KeyUse::OW_UPDATE);
const CATEGORIES: Categories = Categories::SET
    .union(Categories::SORTEDSET)
    .union(Categories::LIST)
    .union(Categories::DANGEROUS);

pub(super) const SORT: CommandEntry = CommandEntry::new("sort", -2, sort).finds_keys(Keys::Search { find: sort_keys, specs: &[SORTED, NAMED, STORED] })
        .flags(Flags::WRITE.union(Flags::DENYOOM)).rights(Rights::Others(KeyUse::RO_ACCESS))
        .uses(&[KeyUse::RO_ACCESS, KeyUse::OW_UPDATE])
        .alone_if(names_other_keys)
        .categories(CATEGORIES)
        .doc(
            GENERIC,
            "1.0.0",
            COST,
            "Sorts a list, set or sorted set, and returns or stores the result.",
            "key [BY by-pattern] [LIMIT <offset count>] [<GET get-pattern>...] [ASC|DESC] [ALPHA] [STORE destination]",
        );
pub(super) const SORT_RO: CommandEntry = CommandEntry::new("sort_ro", -2, sort_ro)
    .finds_keys(Keys::Search { find: |_| Ok(vec![1]), specs: &[SORTED, NAMED] })
    .flags(Flags::READONLY)
    .rights(Rights::Others(KeyUse::RO_ACCESS))
    .alone_if(names_other_keys)
    .categories(CATEGORIES)
    .doc(
        GENERIC,
        "7.0.0",
        COST,
        "Like SORT, but read-only.",
        "key [BY by-pattern] [LIMIT <offset count>] [<GET get-pattern>...] [ASC|DESC] [ALPHA]",
    );

/// How many arguments an option has.
fn arguments_of(args: Args<'_>, at: usize) -> usize {
    match () {
        () if args.is(at, "limit") => 2,
        () if ["by", "get", "store"].iter().any(|word| args.is(at, word)) => 1,
        () => 0,
    }
}

/// The key, and the last one that is named by STORE.
fn sort_keys(args: Args<'_>) -> Result<Vec<usize>, Fail> {
    let (mut keys, mut at) = (vec![1], 2);
    while at < args.len() {
        if args.is(at, "store") && at + 1 < args.len() {
            keys.truncate(1);
            keys.push(at + 1);
        }
        at += 1 + arguments_of(args, at);
    }
    Ok(keys)
}

/// Whether values of other keys are needed.
fn names_other_keys(args: Args<'_>) -> bool {
    let mut at = 2;
    while at < args.len() {
        let is_pattern = args.is(at, "by") || args.is(at, "get");
        if is_pattern && args.get(at + 1).is_some_and(|text| Pattern::of(text).names_keys()) {
            return true;
        }
        at += 1 + arguments_of(args, at);
    }
    false
}

struct Options<'a> {
    descending: bool,
    alpha: bool,
    /// Elements to be passed over, and how many are wanted; negative: all.
    limit: (i64, i64),
    by: Option<Pattern<'a>>,
    /// BY named no keys: the elements stay in the order that they have.
    unsorted: bool,
    get: Vec<Pattern<'a>>,
    store: Option<&'a [u8]>,
    /// The client may cache the reply, which depends on the keys that BY and GET name.
    is_tracked: bool,
}

fn options<'a>(cx: &Cx<'_>, args: Args<'a>, may_store: bool) -> Result<Options<'a>, Fail> {
    let mut options = Options {
        descending: false,
        alpha: false,
        limit: (0, -1),
        by: None,
        unsorted: false,
        get: Vec::new(),
        store: None,
        is_tracked: !may_store && cx.session.tracks_reads() && !cx.session.is_on_copies(),
    };
    let mut at = 2;
    while at < args.len() {
        let arguments = arguments_of(args, at);
        if at + arguments >= args.len() {
            return Err(Fail::Syntax);
        }
        if args.is(at, "asc") {
            options.descending = false;
        } else if args.is(at, "desc") {
            options.descending = true;
        } else if args.is(at, "alpha") {
            options.alpha = true;
        } else if args.is(at, "limit") {
            options.limit = (integer(args.at(at + 1))?, integer(args.at(at + 2))?);
        } else if may_store && args.is(at, "store") {
            options.store = Some(args.at(at + 1));
        } else if args.is(at, "by") {
            let pattern = Pattern::of(args.at(at + 1));
            options.unsorted |= !pattern.has_star();
            if pattern.has_star() {
                check_slot(cx, args, &pattern, "BY")?;
                check_access(cx, args, "BY")?;
            }
            options.by = Some(pattern);
        } else if args.is(at, "get") {
            let pattern = Pattern::of(args.at(at + 1));
            if !pattern.is_element() {
                check_slot(cx, args, &pattern, "GET")?;
                check_access(cx, args, "GET")?;
            }
            options.get.push(pattern);
        } else {
            return Err(Fail::Syntax);
        }
        at += 1 + arguments;
    }
    Ok(options)
}

/// In cluster mode: fails unless all keys that a pattern can name are in the slot of the command's
/// key.
fn check_slot(cx: &Cx<'_>, args: Args<'_>, pattern: &Pattern<'_>, option: &str) -> Done {
    let slot = tessera_slot::Slot::of_key(args.at(1));
    // A pattern without a star names no key.
    let is_proxied =
        cx.session.is_on_copies() || cx.session.remote.is_some() && !pattern.has_star();
    if !cx.config.cluster.enabled || is_proxied || pattern.slot() == Some(slot) {
        return Ok(());
    }
    Err(Fail::text(format!(
        "ERR {option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
    )))
}

/// Fails unless the client may read all keys: nobody knows yet which the elements will name.
fn check_access(cx: &Cx<'_>, args: Args<'_>, option: &str) -> Done {
    if cx.pass(args).covers_all() {
        return Ok(());
    }
    Err(Fail::text(format!(
        "ERR {option} option of SORT denied due to insufficient ACL permissions."
    )))
}

/// The range of elements that is asked for, among this many in order.
fn wanted((offset, count): (i64, i64), len: usize) -> Range<usize> {
    let start = usize::try_from(offset).unwrap_or(0).min(len);
    let end = match usize::try_from(count) {
        Ok(count) => start.saturating_add(count).min(len),
        Err(_) => len,
    };
    start..end
}

fn sort(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    sort_and_reply(db, cx, args, true)
}

fn sort_ro(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    sort_and_reply(db, cx, args, false)
}

fn sort_and_reply(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, may_store: bool) -> Done {
    let mut options = options(cx, args, may_store)?;
    let mut scratch = Scratch::new(Consumer::Commands);
    let rows = rows(db, cx, args, &mut options, &mut scratch)?;
    match options.store {
        Some(key) => store(db, cx, key, &rows, &options.get),
        None => send_reply(db, cx, &rows, &options.get),
    }
    if options.is_tracked {
        options.get.iter().for_each(|pattern| track(db, cx, &rows, pattern));
    }
    Ok(())
}

/// Tracks the keys that a pattern has named.
fn track(db: &mut Db<'_, '_>, cx: &Cx<'_>, rows: &[Row], pattern: &Pattern<'_>) {
    for key in rows.iter().filter_map(|row| pattern.key_of(&row.element)) {
        cx.engine.push.tracking.note_client_read(db, db.place(&key), cx.session.info.id, false);
    }
}

/// The elements that are asked for, in order.
fn rows(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    options: &mut Options<'_>,
    scratch: &mut Scratch,
) -> Result<Vec<Row>, Fail> {
    let is_in_script = db.is_in_script();
    let Some(found) = db.read(db.place(args.at(1))) else { return Ok(Vec::new()) };
    let entry = found.entry();
    let collection = entry.any_collection().ok_or(Fail::WrongType)?;
    if !matches!(collection.kind(), Kind::List | Kind::Set | Kind::SortedSet) {
        return Err(Fail::WrongType);
    }
    let is_set = collection.kind() == Kind::Set;
    if options.unsorted && is_set && (options.store.is_some() || is_in_script) {
        // A set has no order: what is stored must be the same on all replicas. Scripts get the same
        // order each time, as they do elsewhere.
        (options.unsorted, options.alpha, options.by) = (false, true, None);
    }
    let wanted = wanted(options.limit, collection.len());
    let is_part = options.unsorted && !is_set;
    let row = size_of::<Row>() + entry.memory(SAMPLES) / collection.len().max(1);
    scratch.reserve(cx, row * if is_part { wanted.len() } else { collection.len() })?;
    if is_part {
        return Ok(source::part(&collection, wanted, options.descending));
    }
    let mut rows = source::all(&collection);
    if !options.unsorted {
        let is_stored = options.store.is_some();
        let sorting = Sorting { alpha: options.alpha, descending: options.descending, is_stored };
        if is_set && is_stored && sorting.alpha && options.by.is_some() {
            // A set has no order, which equal weights would keep: as above.
            rows.sort_unstable_by(|a, b| a.element.cmp(&b.element));
        }
        order::weigh(db, &mut rows, options.by.as_ref(), sorting)?;
        if let Some(by) = options.by.as_ref().filter(|_| options.is_tracked) {
            track(db, cx, &rows, by);
        }
        order::sort(&mut rows, wanted.clone(), sorting, options.by.is_some());
    }
    rows.truncate(wanted.end);
    rows.drain(..wanted.start);
    Ok(rows)
}

/// Shows what is asked for of each row: the element itself, or what GET names.
fn each(
    db: &mut Db<'_, '_>,
    rows: &[Row],
    get: &[Pattern<'_>],
    is_stored: bool,
    mut show: impl FnMut(Option<&[u8]>),
) {
    for row in rows {
        if get.is_empty() {
            show(Some(&row.element));
        }
        for pattern in get {
            pattern.value(db, &row.element, is_stored, &mut show);
        }
    }
}

fn send_reply(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, rows: &[Row], get: &[Pattern<'_>]) {
    // Without STORE it only reads.
    cx.reply.begin_refusable();
    cx.reply.array(rows.len() * get.len().max(1));
    each(db, rows, get, false, |value| match value {
        Some(value) => cx.reply.bulk(value),
        None => cx.reply.null(),
    });
}

fn store(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, key: &[u8], rows: &[Row], get: &[Pattern<'_>]) {
    let mut stored = ListBuilder::new(list::limits(cx));
    each(db, rows, get, true, |value| stored.push(value.unwrap_or_default()));
    let count = stored.len();
    let old = db.put(db.place(key), stored.finish());
    if count > 0 {
        cx.notify_stored(key, old, tessera_collections::Kind::List);
        cx.notify(EventClass::List, "sortstore", key);
        cx.changed(count as u64);
    } else if old.is_some() {
        cx.notify(EventClass::Generic, "del", key);
        cx.changed(1);
    }
    cx.reply.integer(count as i64);
}

#[cfg(test)]
mod tests {
    use super::wanted;

    #[test]
    fn limits_are_cut_to_what_there_is() {
        for (limit, len, range) in [
            ((0, -1), 5, 0..5),
            ((1, 2), 5, 1..3),
            ((-3, 2), 5, 0..2),
            ((4, 100), 5, 4..5),
            ((9, 1), 5, 5..5),
            ((0, 0), 5, 0..0),
            ((2, i64::MAX), 5, 2..5),
            ((i64::MAX, i64::MAX), 5, 5..5),
            ((0, -1), 0, 0..0),
        ] {
            assert_eq!(wanted(limit, len), range, "{limit:?} of {len}");
        }
    }
}
