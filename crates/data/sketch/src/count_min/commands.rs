//! The CMS commands.

use super::{CELL_SIZES, CountMin, DEFAULT_CELL, Shape};
use crate::arguments::{done, exists, positive, reply_info, words};
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::KeyUse::{Insert, Read, ReadUpdate, Update};
use tessera_datatype::words::position;
use tessera_datatype::{Call, Command, Dialect, Done, Error, Keys};

const NO_KEY: Error = Error::new("CMS: key does not exist");
const INVALID_ARGUMENTS: Error = Error::new("CMS: invalid init arguments");
const OVERFLOW: &str = "CMS: INCRBY overflow";
const UNDERFLOW: &str = "CMS: INCRBY underflow";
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
    Command::new("cms.initbydim", -4, Insert, initbydim).fast().doc(
        "O(1)",
        "Creates a count-min sketch of a given size.",
        "key width depth [CELL_SIZE bytes]",
    ),
    Command::new("cms.initbyprob", -4, Insert, initbyprob).fast().doc(
        "O(1)",
        "Creates a count-min sketch for a given error and its probability.",
        "key error probability [CELL_SIZE bytes]",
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
    let cell = parse_cell(&args[4..])?;
    check_absent(call, args[1])?;
    let width = positive(args[2]).ok_or(Error::new("CMS: invalid width"))?;
    let depth = positive(args[3]).ok_or(Error::new("CMS: invalid depth"))?;
    create(call, args[1], width, depth, cell)
}

fn initbyprob(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let cell = parse_cell(&args[4..])?;
    check_absent(call, args[1])?;
    let fraction = |text| parse_double(text).filter(|it| *it > 0.0 && *it < 1.0);
    let error = fraction(args[2]).ok_or(Error::new("CMS: invalid overestimation value"))?;
    let probability = fraction(args[3]).ok_or(Error::new("CMS: invalid prob value"))?;
    let width = (2.0 / error).ceil() as u64;
    // Redis uses single precision. Logarithms vary by platform, so replicas get the result.
    let depth = ((probability as f32).log10() / 0.5_f32.log10()).ceil() as u64;
    create(call, args[1], width, depth, cell)?;
    let option = if cell == DEFAULT_CELL { String::new() } else { format!(" CELL_SIZE {cell}") };
    let dimensions = format!("{width} {depth}{option}");
    call.cx().propagate_instead(&|| vec![words("CMS.INITBYDIM", args[1], &dimensions)]);
    Ok(())
}

fn parse_cell(options: &[&[u8]]) -> Result<u64, Error> {
    match options {
        [] => Ok(DEFAULT_CELL),
        [name, bytes] if name.eq_ignore_ascii_case(b"CELL_SIZE") => {
            let cell = positive(bytes).filter(|cell| CELL_SIZES.contains(cell));
            cell.ok_or(Error::new("CMS: CELL_SIZE must be 1, 2, 4 or 8"))
        }
        [_, _] => Err(Error::new("CMS: unknown argument")),
        _ => Err(Error::Arity),
    }
}

fn check_absent(call: &mut Call<'_>, key: &[u8]) -> Done {
    match exists::<CountMin>(call, key) {
        Ok(true) | Err(Error::WrongType) => Err(Error::new("CMS: key already exists")),
        other => other.map(drop),
    }
}

fn create(call: &mut Call<'_>, key: &[u8], width: u64, depth: u64, cell: u64) -> Done {
    if !(1..=i64::MAX.cast_unsigned()).contains(&width.saturating_mul(depth)) {
        return Err(INVALID_ARGUMENTS);
    }
    let shape = Shape::new(width, depth, cell);
    let shape = shape.ok_or(Error::new("CMS: Insufficient memory to create the key"))?;
    call.cx().check_growth(shape.bytes())?;
    call.create(key, CountMin::new(shape))?;
    done(call.cx())
}

fn increment(text: &[u8]) -> Result<i64, Error> {
    match canonical_integer(text).ok_or(Error::new("CMS: Cannot parse number"))? {
        i64::MIN => Err(Error::new("CMS: invalid increment")),
        number => Ok(number),
    }
}

fn incrby(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (pairs, []) = args[2..].as_chunks::<2>() else { return Err(Error::Arity) };
    if let Some(error) = pairs.iter().find_map(|[_, text]| increment(text).err()) {
        return Err(if exists::<CountMin>(call, args[1])? { error } else { NO_KEY });
    }
    let found = call.edit(args[1], |sketch: &mut CountMin, cx| {
        sketch.counters.check_writes(pairs.len() * sketch.shape.depth as usize, cx)?;
        let saturates = cx.is_replayed() && cx.dialect() != Some(Dialect::Redis812);
        let mut refused = Vec::new();
        let reply = cx.reply();
        reply.array(pairs.len());
        for (at, [item, text]) in pairs.iter().enumerate() {
            let increment = increment(text).expect("it was checked");
            match (sketch.add(item, increment), u64::try_from(increment)) {
                (Some(estimate), _) => reply.integer(estimate.cast_signed()),
                (None, Ok(increment)) if saturates => {
                    sketch.add_saturating(item, increment);
                    reply.integer(sketch.estimate(item).cast_signed());
                }
                (None, _) => {
                    refused.push(at);
                    reply.error(if increment < 0 { UNDERFLOW } else { OVERFLOW });
                }
            }
        }
        cx.changed((pairs.len() - refused.len()) as u64);
        // A replica would let the counters of a refused increment saturate.
        if (1..pairs.len()).contains(&refused.len()) {
            cx.propagate_instead(&|| {
                let kept = (0..pairs.len()).filter(|at| refused.binary_search(at).is_err());
                let words = args[..2].iter().chain(kept.flat_map(|at| &pairs[at]));
                vec![words.map(|word| word.to_vec()).collect()]
            });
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
        items.iter().for_each(|item| reply.integer(sketch.estimate(item).cast_signed()));
        Ok(())
    });
    found?.ok_or(NO_KEY)
}

fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |sketch: &CountMin, cx| {
        let Shape { width, depth, .. } = sketch.shape;
        let mut fields =
            vec![("width", width.into()), ("depth", depth.into()), ("count", sketch.total)];
        fields.extend(sketch.shape.special_cell().map(|cell| ("cell_size", cell)));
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
        if (source.shape.width, source.shape.depth) != (shape.width, shape.depth) {
            return Err(Error::new("CMS: width/depth is not equal"));
        }
        if source.shape.cell != shape.cell {
            return Err(Error::new("CMS: cell size is not equal"));
        }
        terms.push((source, weight));
    }
    call.cx().check_growth(shape.bytes())?;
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
