//! Filters are made, and items are added.
//!
//! Replicas get the parameters of a new filter in full, since their directives may differ.

use super::NOT_FOUND;
use crate::filter::{Filter, NoRoom, Plan};
use std::ops::RangeInclusive;
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::{Call, Context, Dialect, Done, Error, GROWTH_GRANTED, Held};

const CAPACITIES: RangeInclusive<i64> = 1..=1 << 30;
const EXPANSIONS: RangeInclusive<i64> = 0..=1 << 15;
/// A higher error counts as this one.
const HIGHEST_ERROR: f64 = 0.25;

/// The options of valkey-bloom, each with a value. They tune a layout that is not used here.
const VALKEY_OPTIONS: [&str; 3] = ["tightening", "seed", "validatescaleto"];

impl NoRoom {
    fn text(self) -> &'static str {
        match self {
            NoRoom::Full => "ERR non scaling filter is full",
            NoRoom::TooLarge => "ERR problem inserting into filter: it cannot grow beyond 3 GiB",
        }
    }
}

/// The plan of the directives.
fn default_plan(cx: &dyn Context) -> Plan {
    let data = &cx.config().data;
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
pub(super) fn store(call: &mut Call<'_>, key: &[u8], filter: Filter, items: usize) -> Done {
    if let Some(limit) = call.cx().memory_limit() {
        if filter.bytes() > limit {
            return Err(Error::new(
                "ERR Insufficient memory to create filter: it exceeds maxmemory",
            ));
        }
        check_new_layers(call.cx(), &filter, items, filter.bytes() as usize)?;
    }
    call.create(key, filter)
}

/// Fails if the items need layers that do not fit. Stopping halfway is no option, since replicas
/// would add the remaining items. Capacity that was reserved is never refused.
#[inline]
fn check_items(cx: &mut dyn Context, filter: &Held<'_, Filter>, items: &[&[u8]]) -> Done {
    if cx.memory_limit().is_none() {
        return Ok(());
    }
    filter.with(|filter| {
        if filter.growth(items.len()) <= GROWTH_GRANTED {
            return Ok(());
        }
        check_new_layers(cx, filter, items.iter().filter(|it| !filter.may_have(it)).count(), 0)
    })
}

/// Fails unless `maxmemory` has room for what so many new items allocate in new layers. `created`
/// is the size of the layers that the command has created already.
fn check_new_layers(cx: &mut dyn Context, filter: &Filter, items: usize, created: usize) -> Done {
    let layers = filter.growth(items);
    // Such a filter would evict all other keys, and then itself.
    if layers > GROWTH_GRANTED
        && filter.bytes() + layers as u64 > cx.config().memory.maxmemory.bytes
    {
        return Err(Error::OUT_OF_MEMORY);
    }
    cx.check_growth(filter.sparse_growth(items).min(created + layers))
}

/// Makes the filter, and sends its events.
fn create(call: &mut Call<'_>, key: &[u8], plan: Plan, items: usize) -> Done {
    let too_large = |_| Error::new("ERR could not create filter: it would be larger than 3 GiB");
    store(call, key, Filter::new(plan).map_err(too_large)?, items)?;
    call.cx().changed(1);
    call.cx().notify("bloom.reserve", key);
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

fn propagate_reserve(cx: &mut dyn Context, key: &[u8], plan: Plan) {
    let Plan { error, capacity, .. } = plan;
    cx.propagate_instead(&|| {
        vec![words("BF.RESERVE", key, &format!("{error:e} {capacity} {}", scaling(plan)))]
    });
}

pub(super) fn reserve(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 7 {
        return Err(Error::Arity);
    }
    let error = parse_double(args[2]).ok_or(Error::new("ERR bad error rate"))?;
    let error = error_rate(error)
        .ok_or(Error::new("ERR error rate must be in the range (0.000000, 1.000000)"))?;
    let capacity = canonical_integer(args[3]).ok_or(Error::new("ERR bad capacity"))?;
    let capacity = within(capacity, CAPACITIES)
        .ok_or(Error::new("ERR capacity must be in the range [1, 1073741824]"))?;
    let (mut expansion, mut is_fixed, mut options) = (None, false, args[4..].iter());
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"expansion") {
            let factor = options.next().ok_or(Error::new("ERR no expansion"))?;
            let factor = canonical_integer(factor).ok_or(Error::new("ERR bad expansion"))?;
            let why = "ERR expansion must be in the range [0, 32768]";
            expansion = Some(within(factor, EXPANSIONS).ok_or(Error::new(why))?);
        } else if option.eq_ignore_ascii_case(b"nonscaling") {
            is_fixed = true;
        } else if !call.cx().is_from_primary() {
            // Redis skips other words.
            return Err(Error::SYNTAX);
        }
    }
    let expansion = match (expansion, is_fixed) {
        (Some(1..), true) => return Err(Error::new("Nonscaling filters cannot expand")),
        (_, true) => 0,
        (factor, false) => factor.unwrap_or(call.cx().config().data.bf_expansion_factor),
    };
    let (key, plan) = (args[1], Plan { error, capacity: capacity.into(), expansion });
    if call.peek(key, |_: &Filter, _| Ok(()))?.is_some() {
        return Err(Error::new("ERR item exists"));
    }
    create(call, key, plan, 0)?;
    propagate_reserve(call.cx(), key, plan);
    call.cx().reply().ok();
    Ok(())
}

/// Adds an item; whether it was new.
#[inline]
fn add_item(cx: &dyn Context, filter: &mut Held<'_, Filter>, item: &[u8]) -> Result<bool, NoRoom> {
    let new = filter.with(|filter| {
        let probe = filter.probe(item);
        filter.prefetch_bits(probe);
        (!filter.contains(probe)).then(|| Ok((probe, filter.next_layer()?))).transpose()
    });
    // Valkey's hash gives other false positives, so its filter may still have had room. An import
    // fails instead, since this node's replicas would refuse the item.
    if new.is_err() && cx.is_from_primary() && cx.dialect() == Some(Dialect::Valkey) {
        filter.edit(0, |filter| filter.overfill(item));
        return Ok(true);
    }
    let Some((probe, next)) = new? else { return Ok(false) };
    filter.edit_with_inverse(0, |filter| filter.insert(probe, next));
    Ok(true)
}

/// Makes the filter for a command with these items.
#[cold]
fn create_for(call: &mut Call<'_>, key: &[u8], items: &[&[u8]], plan: Plan) -> Done {
    create(call, key, plan, items.len())?;
    if items.is_empty() {
        propagate_reserve(call.cx(), key, plan);
        return Ok(());
    }
    call.cx().propagate_instead(&|| {
        let Plan { error, capacity, .. } = plan;
        let options = format!("CAPACITY {capacity} ERROR {error:e} {} ITEMS", scaling(plan));
        let mut words = words("BF.INSERT", key, &options);
        words.extend(items.iter().map(|item| item.to_vec()));
        vec![words]
    });
    Ok(())
}

fn note_added(cx: &mut dyn Context, key: &[u8], count: u64) {
    if count > 0 {
        cx.changed(count);
        cx.notify("bloom.add", key);
    }
}

pub(super) fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.hold(args[1], |mut filter, cx| {
        check_items(cx, &filter, &args[2..])?;
        let is_new = match add_item(cx, &mut filter, args[2]) {
            // Redis replicates the command although it has failed.
            Err(NoRoom::Full) if cx.is_from_primary() => false,
            added => added.map_err(|why| Error::new(why.text()))?,
        };
        note_added(cx, args[1], is_new.into());
        cx.reply().boolean(is_new);
        Ok(())
    })?;
    if found.is_some() {
        return Ok(());
    }
    let plan = default_plan(call.cx());
    create_for(call, args[1], &args[2..], plan)?;
    add(call, args)
}

pub(super) fn madd(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let plan = default_plan(call.cx());
    add_many(call, args[1], &args[2..], Some(plan))
}

/// Adds items. The reply ends with the first one that finds no room.
fn add_many(call: &mut Call<'_>, key: &[u8], items: &[&[u8]], plan: Option<Plan>) -> Done {
    let found = call.hold(key, |filter, cx| {
        check_items(cx, &filter, items)?;
        add_checked(cx, filter, key, items)
    })?;
    if found.is_some() {
        return Ok(());
    }
    create_for(call, key, items, plan.ok_or(NOT_FOUND)?)?;
    call.hold(key, |filter, cx| add_checked(cx, filter, key, items))?.ok_or(NOT_FOUND)
}

/// Adds items for which there is enough memory.
fn add_checked(
    cx: &mut dyn Context,
    mut filter: Held<'_, Filter>,
    key: &[u8],
    items: &[&[u8]],
) -> Done {
    let (start, mut replies, mut added) = (cx.reply().buf.len(), 0, 0);
    for item in items {
        replies += 1;
        match add_item(cx, &mut filter, item) {
            Ok(is_new) => {
                added += u64::from(is_new);
                cx.reply().boolean(is_new);
            }
            Err(why) => {
                cx.reply().error(why.text());
                break;
            }
        }
    }
    cx.reply().put_before(start, |reply| reply.array(replies));
    note_added(cx, key, added);
    Ok(())
}

pub(super) fn insert(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let cx = call.cx();
    let (mut plan, mut is_fixed, mut may_create) = (default_plan(cx), false, true);
    let (is_from_primary, is_replicated) = (cx.is_from_primary(), cx.is_replayed());
    let is_word = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
    // Redis tells the options by their first letters, and replicates them as they came.
    let is = |at: usize, word: &str, letters: usize| {
        let start = args[at].get(..letters).filter(|_| is_from_primary);
        is_word(at, word)
            || start.is_some_and(|it| it.eq_ignore_ascii_case(&word.as_bytes()[..letters]))
    };
    let mut at = 2;
    while at < args.len() && !is(at, "items", 1) {
        if is(at, "nocreate", 3) || is(at, "nonscaling", 3) {
            may_create &= !is(at, "nocreate", 3);
            is_fixed |= is(at, "nonscaling", 3);
            at += 1;
            continue;
        }
        let value = args.get(at + 1).ok_or(Error::Arity)?;
        let number = |range: RangeInclusive<i64>, why| {
            // Valkey's limits are higher.
            let most = if is_replicated { *range.end() } else { i64::MAX };
            canonical_integer(value)
                .and_then(|it| within(it.min(most), range))
                .ok_or(Error::new(why))
        };
        if is(at, "capacity", 1) {
            plan.capacity = number(CAPACITIES, "Bad capacity")?.into();
        } else if is(at, "expansion", 2) {
            plan.expansion = number(EXPANSIONS, "Bad expansion")?;
        } else if is(at, "error", 2) {
            plan.error =
                parse_double(value).and_then(error_rate).ok_or(Error::new("Bad error rate"))?;
        } else if !(is_replicated && VALKEY_OPTIONS.iter().any(|name| is_word(at, name))) {
            return Err(Error::new("Unknown argument received"));
        }
        at += 2;
    }
    // Valkey replicates BF.RESERVE as a BF.INSERT without items.
    let first = args.len().min(at + 1);
    if first == args.len() && !is_replicated {
        return Err(Error::Arity);
    }
    plan.expansion *= u32::from(!is_fixed);
    add_many(call, args[1], &args[first..], may_create.then_some(plan))
}
