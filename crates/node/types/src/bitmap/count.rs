//! Bits counted, and found.

use super::range::Asked;
use super::{BITMAP, READ};
use crate::repeated::Room;
use crate::string::{string_of, text};
use tessera_bits::words::{count_ones, find};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail};

pub(super) const BITCOUNT: CommandEntry =
    CommandEntry::new("bitcount", -2, bitcount).flags(READ).keys(1, 1, 1).doc(
        BITMAP,
        "2.6.0",
        "O(N) for N bytes in the range",
        "Counts the set bits in a string or range.",
        "key [start [end [BYTE|BIT]]]",
    );
pub(super) const BITPOS: CommandEntry =
    CommandEntry::new("bitpos", -3, bitpos).flags(READ).keys(1, 1, 1).doc(
        BITMAP,
        "2.8.7",
        "O(N) for N bytes in the range",
        "Finds the first 1 or 0 bit in a string or range.",
        "key bit [start [end [BYTE|BIT]]]",
    );
pub(super) const BITRANGEINTARRAY: CommandEntry =
    CommandEntry::new("bitrangeintarray", -4, bitrangeintarray).flags(READ).keys(1, 1, 1).doc(
        BITMAP,
        "8.12.0",
        "O(N) for N bytes in the range",
        "Lists the positions of the 1 or 0 bits in a range.",
        "key start end [BYTE|BIT] [LIMIT limit] [ZEROS]",
    );

fn bitcount(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let asked = Asked::parse(args, 2)?;
    let count = match db.read(db.key(args.at(1), 0)) {
        Some(found) => {
            let (entry, mut buffer) = (found.entry(), itoa::Buffer::new());
            let bytes = text(string_of(&entry)?, &mut buffer);
            let range = asked.bits(bytes.len()).filter(|_| !asked.is_reversed());
            range.map_or(0, |range| count_ones(bytes, range))
        }
        None => 0,
    };
    cx.reply.integer(count as i64);
    Ok(())
}

fn bitpos(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let wanted = match integer(args.at(2))? {
        0 => false,
        1 => true,
        _ => return Err(Fail::text("ERR The bit argument must be 1 or 0.")),
    };
    let asked = Asked::parse(args, 3)?;
    let position = match db.read(db.key(args.at(1), 0)) {
        // Without a key there are clear bits only.
        None => (!wanted).then_some(0),
        Some(found) => {
            let (entry, mut buffer) = (found.entry(), itoa::Buffer::new());
            let bytes = text(string_of(&entry)?, &mut buffer);
            let beyond = (!wanted && !asked.has_end()).then_some(bytes.len() as u64 * 8);
            asked.bits(bytes.len()).and_then(|range| find(bytes, range, wanted).or(beyond))
        }
    };
    cx.reply.integer(position.map_or(-1, |position| position as i64));
    Ok(())
}

fn bitrangeintarray(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (start, end) = (integer(args.at(2))?, integer(args.at(3))?);
    let (mut in_bits, mut wanted, mut limit, mut at) = (false, true, usize::MAX, 4);
    while at < args.len() {
        if args.is(at, "bit") || args.is(at, "byte") {
            in_bits = args.is(at, "bit");
        } else if args.is(at, "zeros") {
            wanted = false;
        } else {
            let value = args.get(at + 1).filter(|_| args.is(at, "limit")).ok_or(Fail::Syntax)?;
            let number = usize::try_from(integer(value)?);
            limit = number.map_err(|_| Fail::text("ERR LIMIT can't be negative"))?;
            at += 1;
        }
        at += 1;
    }
    let asked = Asked::between(start, end, in_bits);
    let Some(found) = db.read(db.key(args.at(1), 0)) else {
        cx.reply.array(0);
        return Ok(());
    };
    let (entry, mut buffer) = (found.entry(), itoa::Buffer::new());
    let bytes = text(string_of(&entry)?, &mut buffer);
    let range = asked.bits(bytes.len()).filter(|_| !asked.is_reversed() && limit > 0);
    let mut rest = range.unwrap_or(0..0);
    let (room, reply_start, mut count) = (Room::of(cx), cx.reply.buf.len(), 0);
    while !rest.is_empty()
        && let Some(position) = find(bytes, rest.clone(), wanted)
    {
        if !room.is_left(cx.reply) {
            return room.used_up();
        }
        cx.reply.integer(position as i64);
        count += 1;
        rest.start = position + 1;
        if count == limit {
            // A range of bytes ends with a whole byte, so the next call can begin at the next one.
            rest.end = if in_bits { rest.start } else { rest.start.next_multiple_of(8) };
        }
    }
    cx.reply.put_before(reply_start, |reply| reply.array(count));
    Ok(())
}
