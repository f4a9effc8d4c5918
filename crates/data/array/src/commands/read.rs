//! The commands that read elements by index, and those that describe an array.

use super::{SYNTAX, answer, index, is, limit, reply_element, reply_unsigned};
use crate::Array;
use crate::tree::LEAF_ELEMENTS;
use tessera_datatype::{Call, Context, Done, Error};
use tessera_resp::Reply;

/// The most indexes in ARGETRANGE, which has to reply even for those without an element.
const RANGE_MAX: u64 = 1_000_000;

pub(super) fn arget(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer(call, args[1], &mut |array, reply| {
        let index = index(args[2])?;
        reply_element(reply, array.and_then(|array| array.elements.get(index)));
        Ok(())
    })
}

pub(super) fn armget(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer(call, args[1], &mut |array, reply| {
        reply.array(args.len() - 2);
        for arg in &args[2..] {
            let index = index(arg)?;
            reply_element(reply, array.and_then(|array| array.elements.get(index)));
        }
        Ok(())
    })
}

pub(super) fn arlen(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer(call, args[1], &mut |array, reply| {
        reply_unsigned(reply, array.map_or(0, Array::len));
        Ok(())
    })
}

pub(super) fn arcount(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer(call, args[1], &mut |array, reply| {
        reply_unsigned(reply, array.map_or(0, Array::count));
        Ok(())
    })
}

pub(super) fn argetrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let start = index(args[2])?;
    let end = index(args[3])?;
    answer(call, args[1], &mut |array, reply| {
        if start.abs_diff(end) >= RANGE_MAX {
            return Err(format!("ERR range exceeds maximum of {RANGE_MAX} items").into());
        }
        reply.array(start.abs_diff(end) as usize + 1);
        reply_range(array, start, end, reply);
        Ok(())
    })
}

/// Replies with an element or a null for each index from `start` to `end`, in either direction.
pub(super) fn reply_range(array: Option<&Array>, start: u64, end: u64, reply: &mut Reply) {
    let mut replied = 0;
    if let Some(array) = array {
        array.elements.visit(start, end, &mut |index, value| {
            (replied..start.abs_diff(index)).for_each(|_| reply.null());
            value.reply(reply);
            replied = start.abs_diff(index) + 1;
            true
        });
    }
    (replied..=start.abs_diff(end)).for_each(|_| reply.null());
}

pub(super) fn arscan(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let start = index(args[2])?;
    let end = index(args[3])?;
    let limit = match args[4..] {
        [] => usize::MAX,
        [word, count] if is(word, "LIMIT") => limit(count)?,
        [_, _] => return Err(SYNTAX),
        _ => return Err(Error::Arity),
    };
    answer(call, args[1], &mut |array, reply| {
        let header = reply.buf.len();
        let mut found = 0;
        if let Some(array) = array {
            array.elements.visit(start, end, &mut |index, value| {
                reply.array(2);
                reply_unsigned(reply, index);
                value.reply(reply);
                found += 1;
                found < limit
            });
        }
        reply.put_before(header, |reply| reply.array(found));
        Ok(())
    })
}

/// Redis' slices are reported from the leaves, and its directories from the branches.
pub(super) fn arinfo(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let is_full = match args[2..] {
        [] => false,
        [word] if is(word, "FULL") => true,
        _ => return Err(SYNTAX),
    };
    let described = call.read(args[1], |array: &Array, cx| {
        let totals = array.elements.totals();
        let reply = cx.reply();
        reply.map(if is_full { 12 } else { 7 });
        for (name, number) in [
            ("count", totals.elements),
            ("len", array.len()),
            ("next-insert-index", array.next_index().unwrap_or(0)),
            ("slices", totals.leaves),
            ("directory-size", totals.leaves),
            ("super-dir-entries", totals.branches),
            ("slice-size", LEAF_ELEMENTS as u64),
        ] {
            reply.bulk(name.as_bytes());
            reply_unsigned(reply, number);
        }
        if is_full {
            describe_leaves(array, cx);
        }
        Ok(())
    })?;
    described.ok_or(Error::new("ERR no such key"))
}

fn describe_leaves(array: &Array, cx: &mut dyn Context) {
    // Each is a number of leaves, and the number of their elements.
    let mut dense = (0, 0);
    let mut sparse = (0, 0);
    array.elements.visit_leaves(&mut |elements, is_dense| {
        let sums = if is_dense { &mut dense } else { &mut sparse };
        sums.0 += 1;
        sums.1 += elements;
    });
    for (name, leaves) in [("dense-slices", dense.0), ("sparse-slices", sparse.0)] {
        cx.reply().bulk(name.as_bytes());
        cx.reply().integer(leaves);
    }
    let average = |(leaves, elements): (i64, usize)| elements as f64 / leaves.max(1) as f64;
    for (name, number) in [
        ("avg-dense-size", average(dense)),
        ("avg-dense-fill", if dense.0 > 0 { 1.0 } else { 0.0 }),
        ("avg-sparse-size", average(sparse)),
    ] {
        cx.reply().bulk(name.as_bytes());
        cx.reply_double(number);
    }
}
