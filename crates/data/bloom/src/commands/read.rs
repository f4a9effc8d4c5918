//! Questions about items and filters.

use super::NOT_FOUND;
use crate::filter::{Filter, Options};
use tessera_collections::significant_digits;
use tessera_datatype::{Call, Done, Error};

/// The bytes that BF.INFO counts beside the bits, as Redis does: for a filter, and for a layer.
const OVERHEAD: (u64, u64) = (32, 64);

/// As in Redis, a key of another type has no items.
pub(super) fn exists(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let items = &args[2..];
    let found = call.read(args[1], |filter: &Filter, cx| {
        let reply = cx.reply();
        items.iter().for_each(|item| reply.boolean(filter.may_have(item)));
        Ok(())
    });
    if found != Ok(Some(())) {
        items.iter().for_each(|_| call.cx().reply().boolean(false));
    }
    Ok(())
}

pub(super) fn mexists(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    call.cx().reply().array(args.len() - 2);
    exists(call, args)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(super) fn card(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let items = call.read(args[1], |filter: &Filter, _| Ok(filter.items()))?;
    call.cx().reply().integer(signed(items.unwrap_or(0)));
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

pub(super) fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 3 {
        return Err(Error::Arity);
    }
    let facts = call.read(args[1], |filter: &Filter, _| Ok(facts(filter)))?.ok_or(NOT_FOUND)?;
    let is_asked =
        |word: &str| args.get(2).is_none_or(|it| it.eq_ignore_ascii_case(word.as_bytes()));
    let asked = || facts.iter().filter(|(word, ..)| is_asked(word));
    let cx = call.cx();
    let has_names = args.len() == 2 || cx.is_resp3();
    match asked().count() {
        0 => return Err(Error::new("Invalid information value")),
        count if has_names => cx.reply().map(count),
        count => cx.reply().array(count),
    }
    for (_, name, value) in asked() {
        if has_names {
            cx.reply().simple(name);
        }
        match value {
            Some(number) => cx.reply().integer(signed(*number)),
            None => cx.reply().null(),
        }
    }
    Ok(())
}

pub(super) fn debug(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |filter: &Filter, cx| {
        let width = if filter.options.contains(Options::WIDE_HASH) { 64 } else { 32 };
        cx.reply().array(1 + filter.layers.len());
        cx.reply().bulk(format!("size:{}", filter.items()).as_bytes());
        for layer in &filter.layers {
            let (bits, ratio) = (layer.bits(), significant_digits(layer.error, 6));
            let sizes = format!("bytes:{} bits:{bits} hashes:{}", bits / 8, layer.hashes);
            let counts = format!("capacity:{} size:{}", layer.capacity, layer.items);
            cx.reply().bulk(format!("{sizes} hashwidth:{width} {counts} ratio:{ratio}").as_bytes());
        }
        Ok(())
    });
    found?.ok_or(NOT_FOUND)
}
