//! The TOPK commands.

use super::heap::Name;
use super::{Shape, TopK};
use crate::arguments::{done, exists, positive, reply_fields};
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::KeyUse::{Insert, Read, ReadUpdate};
use tessera_datatype::{Call, Command, Done, Error};
use tessera_resp::Reply;

const INCREMENT_MAX: u32 = 100_000;
const NO_KEY: Error = Error::new("TopK: key does not exist");
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0    \
                             \x20                       and smaller or equal to 100,000";
const UPDATE: &str = "O(D + log K) for each item, with depth D";

pub(super) const COMMANDS: &[Command] = &[
    Command::new("topk.add", -3, ReadUpdate, add).doc(
        UPDATE,
        "Counts items in a top-k sketch, and returns those that leave its list.",
        "key item [item ...]",
    ),
    Command::new("topk.count", -3, Read, count).doc(
        "O(D) for each item, with depth D",
        "Estimates the counts of items in a top-k sketch.",
        "key item [item ...]",
    ),
    Command::new("topk.incrby", -4, ReadUpdate, incrby).doc(
        UPDATE,
        "Counts items several times in a top-k sketch, and returns those that leave its list.",
        "key <item increment>...",
    ),
    Command::new("topk.info", 2, Read, info).fast().doc("O(1)", "Describes a top-k sketch.", "key"),
    Command::new("topk.list", -2, Read, list).doc(
        "O(K log K)",
        "Returns the most frequent items of a top-k sketch.",
        "key [WITHCOUNT]",
    ),
    Command::new("topk.query", -3, Read, query).doc(
        "O(1) for each item",
        "Tests whether items are in the list of a top-k sketch.",
        "key item [item ...]",
    ),
    Command::new("topk.reserve", -3, Insert, reserve).fast().doc(
        "O(1)",
        "Creates an empty top-k sketch.",
        "key topk [width depth decay]",
    ),
];

fn reserve(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() != 3 && args.len() != 6 {
        return Err(Error::Arity);
    }
    match exists::<TopK>(call, args[1]) {
        Ok(true) | Err(Error::WrongType) => return Err(Error::new("TopK: key already exists")),
        other => other?,
    };
    let size = |text, name| {
        let number = positive(text).filter(|it| *it <= u32::MAX.into());
        number.ok_or_else(|| format!("TopK: invalid {name}"))
    };
    let mut shape = Shape { k: size(args[2], "k")?, width: 8, depth: 7, decay: 0.9 };
    if let [width, depth, decay] = args[3..] {
        shape.width = size(width, "width")?;
        shape.depth = size(depth, "depth")?;
        shape.decay = parse_double(decay)
            .filter(|it| *it > 0.0 && *it <= 1.0)
            .ok_or(Error::new("TopK: invalid decay value. must be '<= 1' & '> 0'"))?;
    }
    let bytes = shape.bytes();
    let bytes = bytes.ok_or(Error::new("ERR Insufficient memory to create topk data structure"))?;
    call.cx().check_growth(bytes)?;
    call.create(args[1], TopK::new(shape))?;
    done(call.cx())
}

fn reply_expelled(reply: &mut Reply, expelled: Option<Name>) {
    match expelled {
        Some(name) => reply.bulk(name.item()),
        None => reply.null(),
    }
}

fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let items = &args[2..];
    let found = call.edit(args[1], |sketch: &mut TopK, cx| {
        sketch.buckets.check_writes(items.len() * sketch.depth as usize, cx)?;
        cx.changed(items.len() as u64);
        let reply = cx.reply();
        reply.array(items.len());
        items.iter().for_each(|item| reply_expelled(reply, sketch.add(item, 1)));
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

/// As in Redis, it stops at an invalid increment. That pair and the later ones get an error each.
fn incrby(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (pairs, []) = args[2..].as_chunks::<2>() else { return Err(Error::Arity) };
    let found = call.edit(args[1], |sketch: &mut TopK, cx| {
        sketch.buckets.check_writes(pairs.len() * sketch.depth as usize, cx)?;
        let reply = cx.reply();
        reply.array(pairs.len());
        let mut applied = 0;
        for [item, text] in pairs {
            let increment = canonical_integer(text).and_then(|it| u32::try_from(it).ok());
            let Some(increment @ ..=INCREMENT_MAX) = increment else { break };
            reply_expelled(reply, sketch.add(item, increment));
            applied += 1;
        }
        (applied..pairs.len()).for_each(|_| reply.error(BAD_INCREMENT));
        cx.changed(applied as u64);
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn answer_each(call: &mut Call<'_>, args: &[&[u8]], answer: fn(&TopK, &[u8], &mut Reply)) -> Done {
    let items = &args[2..];
    let found = call.read(args[1], |sketch: &TopK, cx| {
        let reply = cx.reply();
        reply.array(items.len());
        items.iter().for_each(|item| answer(sketch, item, reply));
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn query(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |sketch, item, reply| reply.boolean(sketch.is_listed(item)))
}

fn count(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    answer_each(call, args, |sketch, item, reply| reply.integer(sketch.estimate(item).into()))
}

fn list(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    // Redis accepts any prefix of the keyword.
    let is_keyword = |word: &[u8]| {
        b"WITHCOUNT".get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word))
    };
    let with_counts = match args[2..] {
        [] => false,
        [word] if is_keyword(word) => true,
        [_] => return Err(Error::new("WITHCOUNT keyword expected")),
        _ => return Err(Error::Arity),
    };
    let found = call.read(args[1], |sketch: &TopK, cx| {
        // The highest count comes first, and equal ones in the order of the heap.
        let counted = sketch.heap.all(0).filter(|it| it.count > 0);
        let mut order: Vec<_> =
            counted.map(|it| u64::from(!it.count) << 32 | u64::from(it.position)).collect();
        order.sort_unstable();
        let reply = cx.reply();
        reply.array(order.len() * (1 + usize::from(with_counts)));
        for listed in order.iter().filter_map(|rank| sketch.heap.at(*rank as u32 as usize)) {
            reply.bulk(listed.name.item());
            if with_counts {
                reply.integer(listed.count.into());
            }
        }
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |sketch: &TopK, cx| {
        let k = sketch.heap.k() as u64;
        let sizes = [("k", k), ("width", sketch.width.into()), ("depth", sketch.depth.into())];
        cx.reply().map(sizes.len() + 1);
        reply_fields(cx.reply(), &sizes);
        cx.reply().simple("decay");
        cx.reply_double(sketch.decay.rate);
        Ok(())
    });
    found?.ok_or(NO_KEY)
}
