//! The commands that set and delete elements by index.

use super::{index, reply_unsigned, store};
use crate::value::Value;
use crate::{Array, INDEX_MAX};
use tessera_datatype::{Call, Done, Error};

/// The index of the last of `count` consecutive elements, unless it is too high.
pub(super) fn last_of(start: u64, count: usize) -> Option<u64> {
    start.checked_add(count as u64 - 1).filter(|&last| last <= INDEX_MAX)
}

/// Sets consecutive elements, which must fit.
pub(super) fn set_all(array: &mut Array, start: u64, values: &[&[u8]]) {
    for (offset, text) in values.iter().enumerate() {
        array.elements.set(start + offset as u64, Value::of(text));
    }
}

pub(super) fn arset(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let start = index(args[2])?;
    let values = &args[3..];
    last_of(start, values.len()).ok_or(Error::new("ERR array index overflow"))?;
    store(call, args[1], "arset", values.len(), &|array, _| {
        let before = array.count();
        set_all(array, start, values);
        Ok(array.count() - before)
    })
}

pub(super) fn armset(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (pairs, []) = args[2..].as_chunks::<2>() else { return Err(Error::Arity) };
    for [at, _] in pairs {
        index(at)?;
    }
    store(call, args[1], "armset", pairs.len(), &|array, _| {
        let before = array.count();
        for [at, text] in pairs {
            array.elements.set(index(at)?, Value::of(text));
        }
        Ok(array.count() - before)
    })
}

pub(super) fn ardel(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    delete(call, args, "ardel", 1)
}

pub(super) fn ardelrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if !args.len().is_multiple_of(2) {
        return Err(Error::Arity);
    }
    delete(call, args, "ardelrange", 2)
}

/// Deletes the ranges that the arguments give, in `words` words each.
fn delete(call: &mut Call<'_>, args: &[&[u8]], event: &'static str, words: usize) -> Done {
    let key = args[1];
    for arg in &args[2..] {
        index(arg)?;
    }
    let ranges = args[2..].chunks(words).filter_map(|ends| {
        let start = index(ends[0]).ok()?;
        let end = index(ends[words - 1]).ok()?;
        Some((start.min(end), start.max(end)))
    });
    let finds_any = call.peek(key, |array: &Array, _| {
        Ok(ranges.clone().any(|(low, high)| array.elements.count(low, high) > 0))
    })?;
    if finds_any != Some(true) {
        call.cx().reply().integer(0);
        return Ok(());
    }
    let left = call.edit(key, |array: &mut Array, cx| {
        let before = array.count();
        ranges.for_each(|(low, high)| array.elements.remove(low, high));
        cx.changed(before - array.count());
        cx.notify(event, key);
        reply_unsigned(cx.reply(), before - array.count());
        Ok(array.count())
    })?;
    if left == Some(0) {
        call.delete(key);
    }
    Ok(())
}
