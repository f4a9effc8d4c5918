//! Questions about items and filters.

use super::filter::{Filter, Options};
use super::{BLOOM, NOT_FOUND, READ};
use crate::modules::keys;
use tessera_collections::significant_digits;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_resp::Protocol;
use tessera_table::{Args, Done, Fail, KeyUse};

pub(super) const EXISTS: CommandEntry =
    CommandEntry::new("bf.exists", 3, exists).flags(READ).keys(1, 1, 1).doc(
        BLOOM,
        "8.0.0",
        "O(K) for K hashes",
        "Checks whether an item may be in a Bloom filter.",
        "key item",
    );
pub(super) const MEXISTS: CommandEntry =
    CommandEntry::new("bf.mexists", -3, mexists).flags(READ).keys(1, 1, 1).doc(
        BLOOM,
        "8.0.0",
        "O(K*N) for K hashes and N items",
        "Checks whether each item may be in a Bloom filter.",
        "key item [item ...]",
    );
pub(super) const CARD: CommandEntry = CommandEntry::new("bf.card", 2, card)
    .flags(READ)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(BLOOM, "8.0.0", "O(1)", "Returns the number of items added to a Bloom filter.", "key");
pub(super) const INFO: CommandEntry =
    CommandEntry::new("bf.info", -2, info).flags(READ).keys(1, 1, 1).uses(&[KeyUse::RO]).doc(
        BLOOM,
        "8.0.0",
        "O(1)",
        "Describes a Bloom filter.",
        "key [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]",
    );
pub(super) const DEBUG: CommandEntry = CommandEntry::new("bf.debug", 2, debug)
    .flags(READ)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(BLOOM, "8.0.0", "O(1)", "Describes each layer of a Bloom filter.", "key");

/// The bytes that BF.INFO counts beside the bits, as Redis does: for a filter, and for a layer.
const OVERHEAD: (u64, u64) = (32, 64);

/// As in Redis, a key of another type has no items.
fn exists(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = keys::read::<Filter>(db, db.key(args.at(1), 0)).ok().flatten();
    for item in args.from(2) {
        let has = |filter: &Filter| filter.may_have(item);
        cx.reply.boolean(filter.as_ref().is_some_and(|filter| filter.with(has)));
    }
    Ok(())
}

fn mexists(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    cx.reply.array(args.len() - 2);
    exists(db, cx, args)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn card(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = keys::read::<Filter>(db, db.key(args.at(1), 0))?;
    cx.reply.integer(signed(filter.map_or(0, |filter| filter.with(Filter::items))));
    Ok(())
}

/// The fields of BF.INFO: the argument that asks for one, its name, and its value.
fn facts(filter: &Filter) -> [(&'static str, &'static str, Option<u64>); 5] {
    let layers = filter.layers.len() as u64;
    let capacity = filter.layers.iter().fold(0u64, |sum, it| sum.saturating_add(it.capacity));
    let scales = !filter.options.contains(Options::NONSCALING);
    [
        ("capacity", "Capacity", Some(capacity)),
        ("size", "Size", Some(OVERHEAD.0 + OVERHEAD.1 * layers + filter.bytes())),
        ("filters", "Number of filters", Some(layers)),
        ("items", "Number of items inserted", Some(filter.items())),
        ("expansion", "Expansion rate", scales.then_some(filter.expansion.into())),
    ]
}

fn info(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if args.len() > 3 {
        return Err(Fail::Arity("bf.info".into()));
    }
    let filter = keys::read::<Filter>(db, db.key(args.at(1), 0))?.ok_or(Fail::text(NOT_FOUND))?;
    let facts = filter.with(facts);
    let asked = || facts.iter().filter(|(word, ..)| args.len() == 2 || args.is(2, word));
    let has_names = args.len() == 2 || cx.reply.protocol == Protocol::Resp3;
    match asked().count() {
        0 => return Err(Fail::text("Invalid information value")),
        count if has_names => cx.reply.map(count),
        count => cx.reply.array(count),
    }
    for (_, name, value) in asked() {
        if has_names {
            cx.reply.simple(name);
        }
        match value {
            Some(number) => cx.reply.integer(signed(*number)),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn debug(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = keys::read::<Filter>(db, db.key(args.at(1), 0))?.ok_or(Fail::text(NOT_FOUND))?;
    filter.with(|filter| {
        let width = if filter.options.contains(Options::WIDE_HASH) { 64 } else { 32 };
        cx.reply.array(1 + filter.layers.len());
        cx.reply.bulk(format!("size:{}", filter.items()).as_bytes());
        for layer in &filter.layers {
            let (bits, ratio) = (layer.bits(), significant_digits(layer.error, 6));
            let sizes = format!("bytes:{} bits:{bits} hashes:{}", bits / 8, layer.hashes);
            let counts = format!("capacity:{} size:{}", layer.capacity, layer.items);
            cx.reply.bulk(format!("{sizes} hashwidth:{width} {counts} ratio:{ratio}").as_bytes());
        }
    });
    Ok(())
}
