//! The commands that need only the names of elements.

use crate::set::VectorSet;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use tessera_collections::canonical_integer;
use tessera_datatype::{Call, Context, Done, Error};

/// The longest reply to a negative count, which the size of the set does not limit.
const REPEATED_BYTES_MAX: usize = 512 << 20;
/// The bytes that a reply adds to a short name.
const FRAMING: usize = 6;

const OUT_OF_RANGE: Error = Error::new("ERR COUNT value is out of range");

pub(super) fn vcard(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let len = call.read(args[1], |set: &VectorSet, _| Ok(set.len()))?;
    call.cx().reply().integer(len.unwrap_or(0).into());
    Ok(())
}

pub(super) fn vismember(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let node = call.read(args[1], |set: &VectorSet, _| Ok(set.find(args[2])))?;
    call.cx().reply().boolean(node.flatten().is_some());
    Ok(())
}

pub(super) fn vrandmember(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    const INVALID: Error = Error::new("ERR COUNT value is not an integer");
    let count = match args[2..] {
        [] => None,
        [count] => Some(canonical_integer(count).ok_or(INVALID)?),
        _ => return Err(Error::Arity),
    };
    if count == Some(i64::MIN) {
        return Err(OUT_OF_RANGE);
    }
    // Redis does not look at the key for a count of 0.
    let has_replied = count != Some(0)
        && call.read(args[1], |set, cx| reply_random(set, count, cx))? == Some(true);
    match count {
        _ if has_replied => {}
        Some(_) => call.cx().reply().array(0),
        None => call.cx().reply().null(),
    }
    Ok(())
}

/// Returns false, without a reply, if the set is empty. Only a loaded one can be.
fn reply_random(set: &VectorSet, count: Option<i64>, cx: &mut dyn Context) -> Result<bool, Error> {
    match count {
        _ if set.len() == 0 => return Ok(false),
        None => {
            let node = random_below(set.len(), cx);
            cx.reply().bulk(set.element(node).name());
        }
        Some(count @ 0..) => reply_distinct(set, count.min(set.len().into()) as u32, cx),
        Some(count) => {
            reply_repeated(set, count.unsigned_abs().try_into().unwrap_or(usize::MAX), cx)?;
        }
    }
    Ok(true)
}

fn random_below(end: u32, cx: &mut dyn Context) -> u32 {
    (cx.random() % u64::from(end)) as u32
}

/// Shuffles the first `count` positions of a list of all nodes, which stores only what has moved.
fn reply_distinct(set: &VectorSet, count: u32, cx: &mut dyn Context) {
    cx.reply().array(count as usize);
    if count == set.len() {
        return (0..count).for_each(|node| cx.reply().bulk(set.element(node).name()));
    }
    let mut moved = BTreeMap::<u64, u32>::new();
    for position in 0..count {
        let drawn = position + random_below(set.len() - position, cx);
        let displaced = moved.get(&position.into()).copied().unwrap_or(position);
        let node = moved.insert(drawn.into(), displaced).unwrap_or(drawn);
        cx.reply().bulk(set.element(node).name());
    }
}

fn reply_repeated(set: &VectorSet, count: usize, cx: &mut dyn Context) -> Done {
    let mut bytes = count.saturating_mul(FRAMING);
    let mut granted = 0;
    cx.reply().array(count.min(REPEATED_BYTES_MAX));
    for _ in 0..count {
        let name = set.element(random_below(set.len(), cx)).name();
        bytes = bytes.saturating_add(name.len());
        if bytes > REPEATED_BYTES_MAX {
            return Err(OUT_OF_RANGE);
        }
        if bytes > granted {
            granted = 2 * bytes;
            cx.check_growth(granted)?;
        }
        cx.reply().bulk(name);
    }
    Ok(())
}

/// One end of a range. Both `-` and `+` are unbounded.
fn bound(argument: &[u8]) -> Option<Bound<&[u8]>> {
    match argument {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Some(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Some(Bound::Excluded(name)),
        _ => None,
    }
}

pub(super) fn vrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let count = match args[4..] {
        [] => -1,
        [count] => canonical_integer(count).ok_or(Error::new("ERR invalid COUNT value"))?,
        _ => return Err(Error::Arity),
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let start = bound(args[2]).ok_or(Error::new("ERR invalid start range format"))?;
    let end = bound(args[3]).ok_or(Error::new("ERR invalid end range format"))?;
    if args[2] == b"+" || args[3] == b"-" {
        return Err(Error::new("ERR '-' can only be used as first argument, '+' only as second"));
    }
    let position = call.cx().reply().buf.len();
    let mut replied = 0;
    call.read(args[1], |set: &VectorSet, cx| {
        set.scan(&args[2][1..], &mut |node| {
            let name = set.element(node).name();
            let goes_on =
                replied < count && RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), name);
            if goes_on && start != Bound::Excluded(name) {
                cx.reply().bulk(name);
                replied += 1;
            }
            goes_on
        });
        Ok(())
    })?;
    call.cx().reply().put_before(position, |reply| reply.array(replied));
    Ok(())
}
