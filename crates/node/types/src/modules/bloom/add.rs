//! Filters are made, and items are added.
//!
//! Replicas get the parameters of a new filter in full, since their directives may differ.

use super::filter::{Filter, NoRoom, Plan};
use super::{BLOOM, NOT_FOUND, WRITE};
use crate::modules::keys::{self, Held};
use crate::modules::{ModuleDialect, dialect, memory};
use std::ops::RangeInclusive;
use tessera_collections::parse_double;
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

const CAPACITIES: RangeInclusive<i64> = 1..=1 << 30;
const EXPANSIONS: RangeInclusive<i64> = 0..=1 << 15;
/// A higher error counts as this one.
const HIGHEST_ERROR: f64 = 0.25;

/// The options of valkey-bloom, each with a value. They tune a layout that is not used here.
const VALKEY_OPTIONS: [&str; 3] = ["tightening", "seed", "validatescaleto"];

const EACH_ITEM: &str = "O(K*N) for K hashes and N items";
const INSERTS: &[KeyUse] = &[KeyUse::RW_INSERT];

pub(super) const RESERVE: CommandEntry = CommandEntry::new("bf.reserve", -4, reserve)
    .flags(WRITE.union(Flags::FAST))
    .keys(1, 1, 1)
    .uses(INSERTS)
    .doc(
        BLOOM,
        "8.0.0",
        "O(1)",
        "Creates an empty Bloom filter.",
        "key error_rate capacity [EXPANSION expansion] [NONSCALING]",
    );
pub(super) const ADD: CommandEntry = CommandEntry::new("bf.add", 3, add)
    .flags(WRITE.union(Flags::FAST))
    .keys(1, 1, 1)
    .uses(INSERTS)
    .doc(
        BLOOM,
        "8.0.0",
        "O(K) for K hashes",
        "Adds an item, creating the Bloom filter if needed.",
        "key item",
    );
pub(super) const MADD: CommandEntry =
    CommandEntry::new("bf.madd", -3, madd).flags(WRITE).keys(1, 1, 1).uses(INSERTS).doc(
        BLOOM,
        "8.0.0",
        EACH_ITEM,
        "Adds items, creating the Bloom filter if needed.",
        "key item [item ...]",
    );
pub(super) const INSERT: CommandEntry =
    CommandEntry::new("bf.insert", -4, insert).flags(WRITE).keys(1, 1, 1).uses(INSERTS).doc(
        BLOOM,
        "8.0.0",
        EACH_ITEM,
        "Adds items, creating the Bloom filter with these options if needed.",
        "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] \
         ITEMS item [item ...]",
    );

impl From<NoRoom> for Fail {
    fn from(why: NoRoom) -> Fail {
        Fail::text(match why {
            NoRoom::Full => "ERR non scaling filter is full",
            NoRoom::TooLarge => "ERR problem inserting into filter: it cannot grow beyond 3 GiB",
        })
    }
}

/// The plan of the directives.
fn default_plan(cx: &Cx<'_>) -> Plan {
    let data = &cx.config.data;
    let error = data.bf_error_rate.parse().map_or(HIGHEST_ERROR, |it: f64| it.min(HIGHEST_ERROR));
    Plan { error, capacity: data.bf_initial_size, expansion: data.bf_expansion_factor }
}

fn error_rate(number: f64) -> Option<f64> {
    (number > 0.0 && number < 1.0).then(|| number.min(HIGHEST_ERROR))
}

fn within(number: i64, range: RangeInclusive<i64>) -> Option<u32> {
    range.contains(&number).then_some(number as u32)
}

/// Gives a new filter to a key. There must also be memory for the first `items`.
pub(super) fn store(
    db: &mut Db<'_, '_>,
    cx: &Cx<'_>,
    key: &[u8],
    filter: Filter,
    items: usize,
) -> Done {
    if (1..filter.bytes()).contains(&cx.config.memory.maxmemory.bytes) && !cx.session.follows() {
        return Err(Fail::text("ERR Insufficient memory to create filter: it exceeds maxmemory"));
    }
    if memory::may_refuse(cx) {
        check_new_layers(cx, &filter, items, filter.bytes() as usize)?;
    }
    keys::create(db, cx, db.key(key, 0), filter)
}

/// Fails if the items from `first` on need layers that do not fit. Stopping halfway is no option,
/// since replicas would add the remaining items. Capacity that was reserved is never refused.
#[inline]
fn check_items(cx: &Cx<'_>, filter: &Filter, args: Args<'_>, first: usize) -> Done {
    if !memory::may_refuse(cx) || filter.growth(args.len() - first) <= memory::GROWTH_MIN {
        return Ok(());
    }
    let items = args.from(first).filter(|item| !filter.may_have(item)).count();
    check_new_layers(cx, filter, items, 0)
}

/// Fails unless `maxmemory` has room for what so many new items allocate in new layers. `created`
/// is the size of the layers that the command has created already.
fn check_new_layers(cx: &Cx<'_>, filter: &Filter, items: usize, created: usize) -> Done {
    let layers = filter.growth(items);
    // Such a filter would evict all other keys, and then itself.
    if layers > memory::GROWTH_MIN
        && filter.bytes() + layers as u64 > cx.config.memory.maxmemory.bytes
    {
        return Err(memory::OOM);
    }
    memory::check_growth(cx, filter.sparse_growth(items).min(created + layers))
}

/// Makes the filter, and sends its events.
fn create(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, key: &[u8], plan: Plan, items: usize) -> Done {
    let too_large = |_| Fail::text("ERR could not create filter: it would be larger than 3 GiB");
    store(db, cx, key, Filter::new(plan).map_err(too_large)?, items)?;
    cx.changed(1);
    cx.notify(EventClass::Module, "bloom.reserve", key);
    Ok(())
}

/// The words of a command for replicas: its name, its key, and a text without arguments of users.
fn words(name: &str, key: &[u8], rest: &str) -> Vec<Vec<u8>> {
    [name.as_bytes(), key]
        .into_iter()
        .chain(rest.split(' ').map(str::as_bytes))
        .map(Vec::from)
        .collect()
}

fn scaling(plan: Plan) -> String {
    match plan.expansion {
        0 => "NONSCALING".to_owned(),
        factor => format!("EXPANSION {factor}"),
    }
}

fn propagate_reserve(cx: &mut Cx<'_>, key: &[u8], plan: Plan) {
    let Plan { error, capacity, .. } = plan;
    cx.propagate_instead(|| {
        words("BF.RESERVE", key, &format!("{error:e} {capacity} {}", scaling(plan)))
    });
}

fn reserve(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 7 {
        return Err(Fail::Arity("bf.reserve".into()));
    }
    let error = parse_double(args.at(2)).ok_or(Fail::text("ERR bad error rate"))?;
    let error = error_rate(error)
        .ok_or(Fail::text("ERR error rate must be in the range (0.000000, 1.000000)"))?;
    let capacity = integer(args.at(3)).map_err(|_| Fail::text("ERR bad capacity"))?;
    let capacity = within(capacity, CAPACITIES)
        .ok_or(Fail::text("ERR capacity must be in the range [1, 1073741824]"))?;
    let (mut expansion, mut is_fixed, mut at) = (None, false, 4);
    while at < args.len() {
        if args.is(at, "expansion") {
            at += 1;
            let factor = args.from(at).next().ok_or(Fail::text("ERR no expansion"))?;
            let factor = integer(factor).map_err(|_| Fail::text("ERR bad expansion"))?;
            let why = "ERR expansion must be in the range [0, 32768]";
            expansion = Some(within(factor, EXPANSIONS).ok_or(Fail::text(why))?);
        } else if args.is(at, "nonscaling") {
            is_fixed = true;
        } else if !cx.session.is_primary {
            // Redis passes over other words.
            return Err(Fail::Syntax);
        }
        at += 1;
    }
    let expansion = match (expansion, is_fixed) {
        (Some(1..), true) => return Err(Fail::text("Nonscaling filters cannot expand")),
        (_, true) => 0,
        (factor, false) => factor.unwrap_or(cx.config.data.bf_expansion_factor),
    };
    let (key, plan) = (args.at(1), Plan { error, capacity: capacity.into(), expansion });
    if keys::find::<Filter>(db, db.key(key, 0))?.is_some() {
        return Err(Fail::text("ERR item exists"));
    }
    create(db, cx, key, plan, 0)?;
    propagate_reserve(cx, key, plan);
    cx.reply.ok();
    Ok(())
}

/// Adds an item; whether it was new.
#[inline]
fn add_item(cx: &Cx<'_>, filter: &mut Held<'_, '_, Filter>, item: &[u8]) -> Result<bool, NoRoom> {
    let new = filter.with(|filter| {
        let probe = filter.probe(item);
        filter.prefetch_bits(probe);
        (!filter.contains(probe)).then(|| Ok((probe, filter.next_layer()?))).transpose()
    });
    // Valkey's hash gives other false positives, so its filter may still have had room. An import
    // fails instead, since this node's replicas would refuse the item.
    if new.is_err() && cx.session.is_primary && dialect(cx) == Some(ModuleDialect::Valkey) {
        filter.edit(0, |filter| filter.overfill(item));
        return Ok(true);
    }
    let Some((probe, next)) = new? else { return Ok(false) };
    filter.edit_with_inverse(0, |filter| filter.insert(probe, next));
    Ok(true)
}

/// Makes the filter for a command whose items begin at `first`.
#[cold]
fn create_for(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    first: usize,
    plan: Plan,
) -> Done {
    create(db, cx, args.at(1), plan, args.len() - first)?;
    if first == args.len() {
        propagate_reserve(cx, args.at(1), plan);
        return Ok(());
    }
    cx.propagate_instead(|| {
        let Plan { error, capacity, .. } = plan;
        let options = format!("CAPACITY {capacity} ERROR {error:e} {} ITEMS", scaling(plan));
        let mut words = words("BF.INSERT", args.at(1), &options);
        words.extend(args.from(first).map(Vec::from));
        words
    });
    Ok(())
}

fn note_added(cx: &mut Cx<'_>, key: &[u8], count: u64) {
    if count > 0 {
        cx.changed(count);
        cx.notify(EventClass::Module, "bloom.add", key);
    }
}

fn add(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let Some(mut filter) = keys::find::<Filter>(db, db.key(args.at(1), 0))? else {
        create_for(db, cx, args, 2, default_plan(cx))?;
        return add(db, cx, args);
    };
    filter.with(|filter| check_items(cx, filter, args, 2))?;
    let is_new = match add_item(cx, &mut filter, args.at(2)) {
        // Redis replicates the command although it has failed.
        Err(NoRoom::Full) if cx.session.is_primary => false,
        added => added?,
    };
    note_added(cx, args.at(1), is_new.into());
    cx.reply.boolean(is_new);
    Ok(())
}

fn madd(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    add_many(db, cx, args, 2, Some(default_plan(cx)))
}

/// Adds the items from `first` on. The reply ends with the first one that finds no room.
fn add_many(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    first: usize,
    plan: Option<Plan>,
) -> Done {
    let key = db.key(args.at(1), 0);
    if let Some(filter) = keys::find::<Filter>(db, key)? {
        filter.with(|filter| check_items(cx, filter, args, first))?;
        return add_checked(cx, filter, args, first);
    }
    create_for(db, cx, args, first, plan.ok_or(Fail::text(NOT_FOUND))?)?;
    add_checked(cx, keys::find(db, key)?.ok_or(Fail::text(NOT_FOUND))?, args, first)
}

/// Adds items for which there is enough memory.
fn add_checked(
    cx: &mut Cx<'_>,
    mut filter: Held<'_, '_, Filter>,
    args: Args<'_>,
    first: usize,
) -> Done {
    let (start, mut replies, mut added) = (cx.reply.buf.len(), 0, 0);
    for item in args.from(first) {
        replies += 1;
        match add_item(cx, &mut filter, item) {
            Ok(is_new) => {
                added += u64::from(is_new);
                cx.reply.boolean(is_new);
            }
            Err(why) => {
                cx.reply.error(Fail::from(why).to_string());
                break;
            }
        }
    }
    cx.reply.put_before(start, |reply| reply.array(replies));
    note_added(cx, args.at(1), added);
    Ok(())
}

fn insert(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (mut plan, mut is_fixed, mut may_create) = (default_plan(cx), false, true);
    let arity = || Fail::Arity("bf.insert".into());
    // Redis tells the options by their first letters, and replicates them as they came.
    let is = |at, word: &str, letters: usize| {
        let start = args.at(at).get(..letters).filter(|_| cx.session.is_primary);
        args.is(at, word)
            || start.is_some_and(|it| it.eq_ignore_ascii_case(&word.as_bytes()[..letters]))
    };
    let is_replicated = cx.session.follows();
    let mut at = 2;
    while at < args.len() && !is(at, "items", 1) {
        if is(at, "nocreate", 3) || is(at, "nonscaling", 3) {
            may_create &= !is(at, "nocreate", 3);
            is_fixed |= is(at, "nonscaling", 3);
            at += 1;
            continue;
        }
        let value = args.from(at + 1).next().ok_or_else(arity)?;
        let number = |range: RangeInclusive<i64>, why| {
            // Valkey's limits are higher.
            let most = if is_replicated { *range.end() } else { i64::MAX };
            integer(value).ok().and_then(|it| within(it.min(most), range)).ok_or(Fail::text(why))
        };
        if is(at, "capacity", 1) {
            plan.capacity = number(CAPACITIES, "Bad capacity")?.into();
        } else if is(at, "expansion", 2) {
            plan.expansion = number(EXPANSIONS, "Bad expansion")?;
        } else if is(at, "error", 2) {
            plan.error =
                parse_double(value).and_then(error_rate).ok_or(Fail::text("Bad error rate"))?;
        } else if !(is_replicated && VALKEY_OPTIONS.iter().any(|name| args.is(at, name))) {
            return Err(Fail::text("Unknown argument received"));
        }
        at += 2;
    }
    // Valkey replicates BF.RESERVE as a BF.INSERT without items.
    let first = args.len().min(at + 1);
    if first == args.len() && !is_replicated {
        return Err(arity());
    }
    plan.expansion *= u32::from(!is_fixed);
    add_many(db, cx, args, first, may_create.then_some(plan))
}
