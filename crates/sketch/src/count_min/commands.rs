//! The CMS commands.

use super::{COUNTER_BYTES, CountMin, Shape};
use crate::arguments::{done, exists, position, positive, reply_info, words};
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::KeyUse::{Insert, Read, ReadUpdate, Update};
use tessera_datatype::{Call, Command, Done, Error, Keys};

const NO_KEY: Error = Error::new("CMS: key does not exist");
const INVALID_ARGUMENTS: Error = Error::new("CMS: invalid init arguments");
const EACH_ROW: &str = "O(D) for each item, with depth D";

pub(super) const COMMANDS: &[Command] = &[
    Command::new("cms.incrby", -4, ReadUpdate, incrby).doc(
        EACH_ROW,
        "Counts items in a count-min sketch, and returns their estimates.",
        "key <item increment>...",
    ),
    Command::new("cms.info", 2, Read, info).fast().doc(
        "O(1)",
        "Describes a count-min sketch.",
        "key",
    ),
    Command::new("cms.initbydim", 4, Insert, initbydim).fast().doc(
        "O(1)",
        "Creates a count-min sketch of a given size.",
        "key width depth",
    ),
    Command::new("cms.initbyprob", 4, Insert, initbyprob).fast().doc(
        "O(1)",
        "Creates a count-min sketch for a given error and its probability.",
        "key error probability",
    ),
    Command::new("cms.merge", -4, Update, merge).keys(Keys::Merge).doc(
        "O(W * D) for each source, with width W and depth D",
        "Overwrites a count-min sketch with the weighted sum of others.",
        "destination numkeys key [key ...] [WEIGHTS weight [weight ...]]",
    ),
    Command::new("cms.query", -3, Read, query).doc(
        EACH_ROW,
        "Estimates the counts of items in a count-min sketch.",
        "key item [item ...]",
    ),
];

fn initbydim(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    check_absent(call, args[1])?;
    let width = positive(args[2]).ok_or(Error::new("CMS: invalid width"))?;
    let depth = positive(args[3]).ok_or(Error::new("CMS: invalid depth"))?;
    create(call, args[1], width, depth)
}

fn initbyprob(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    check_absent(call, args[1])?;
    let fraction = |text| parse_double(text).filter(|it| *it > 0.0 && *it < 1.0);
    let error = fraction(args[2]).ok_or(Error::new("CMS: invalid overestimation value"))?;
    let probability = fraction(args[3]).ok_or(Error::new("CMS: invalid prob value"))?;
    let width = (2.0 / error).ceil() as u64;
    // Redis uses single precision. Logarithms vary by platform, so replicas get the result.
    let depth = ((probability as f32).log10() / 0.5_f32.log10()).ceil() as u64;
    create(call, args[1], width, depth)?;
    let dimensions = format!("{width} {depth}");
    call.cx().propagate_instead(&|| vec![words("CMS.INITBYDIM", args[1], &dimensions)]);
    Ok(())
}

fn check_absent(call: &mut Call<'_>, key: &[u8]) -> Done {
    match exists::<CountMin>(call, key) {
        Ok(true) | Err(Error::WrongType) => Err(Error::new("CMS: key already exists")),
        other => other.map(drop),
    }
}

fn create(call: &mut Call<'_>, key: &[u8], width: u64, depth: u64) -> Done {
    if !(1..=i64::MAX.cast_unsigned()).contains(&width.saturating_mul(depth)) {
        return Err(INVALID_ARGUMENTS);
    }
    let shape = Shape::new(width, depth);
    let shape = shape.ok_or(Error::new("CMS: Insufficient memory to create the key"))?;
    call.cx().check_growth(shape.counters() * COUNTER_BYTES)?;
    call.create(key, CountMin::new(shape))?;
    done(call.cx())
}

fn increment(text: &[u8]) -> Result<u64, Error> {
    let number = canonical_integer(text).ok_or(Error::new("CMS: Cannot parse number"))?;
    number.try_into().map_err(|_| Error::new("CMS: Number cannot be negative"))
}

fn incrby(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (pairs, []) = args[2..].as_chunks::<2>() else { return Err(Error::Arity) };
    if let Some(error) = pairs.iter().find_map(|[_, text]| increment(text).err()) {
        return Err(if exists::<CountMin>(call, args[1])? { error } else { NO_KEY });
    }
    let found = call.edit(args[1], |sketch: &mut CountMin, cx| {
        sketch.counters.check_writes(pairs.len() * sketch.shape.depth as usize, cx)?;
        cx.changed(pairs.len() as u64);
        let reply = cx.reply();
        reply.array(pairs.len());
        for [item, text] in pairs {
            match sketch.add(item, increment(text).expect("it was checked")) {
                u32::MAX => reply.error("CMS: INCRBY overflow"),
                estimate => reply.integer(estimate.into()),
            }
        }
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn query(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let items = &args[2..];
    let found = call.read(args[1], |sketch: &CountMin, cx| {
        let reply = cx.reply();
        reply.array(items.len());
        items.iter().for_each(|item| reply.integer(sketch.estimate(item).into()));
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |sketch: &CountMin, cx| {
        let Shape { width, depth } = sketch.shape;
        let fields = [("width", width.into()), ("depth", depth.into()), ("count", sketch.total)];
        reply_info(cx.reply(), &fields);
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn merge(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let shape = call.peek(args[1], |sketch: &CountMin, _| Ok(sketch.shape))?.ok_or(NO_KEY)?;
    let count = source_count(args[2], &args[3..])?;
    let (sources, weights) = args[3..].split_at(count);
    let mut terms = Vec::with_capacity(count);
    for (at, key) in sources.iter().enumerate() {
        let weight = weights.get(1 + at).map_or(Some(1), |text| canonical_integer(text));
        let weight = weight.ok_or(Error::new("CMS: invalid weight value"))?;
        let source = call.peek(key, |sketch: &CountMin, _| Ok(sketch.clone()))?.ok_or(NO_KEY)?;
        if source.shape != shape {
            return Err(Error::new("CMS: width/depth is not equal"));
        }
        terms.push((source, weight));
    }
    call.cx().check_growth(shape.counters() * COUNTER_BYTES)?;
    let sum = CountMin::sum(shape, &terms).ok_or(Error::new("CMS: MERGE overflow"))?;
    call.edit(args[1], |sketch: &mut CountMin, _| {
        *sketch = sum;
        Ok(())
    })?;
    done(call.cx())
}

/// Reads the number of sources, and checks it against the keys and weights that follow.
fn source_count(text: &[u8], rest: &[&[u8]]) -> Result<usize, Error> {
    let count = canonical_integer(text).ok_or(Error::new("CMS: invalid numkeys"))?;
    if count <= 0 {
        return Err(Error::new("CMS: Number of keys must be positive"));
    }
    let count = count as usize;
    match position(rest, "WEIGHTS") {
        None if rest.len() != count => Err(Error::new("CMS: wrong number of keys")),
        Some(at) if at != count || rest.len() != 2 * count + 1 => {
            Err(Error::new("CMS: wrong number of keys/weights"))
        }
        _ => Ok(count),
    }
}
