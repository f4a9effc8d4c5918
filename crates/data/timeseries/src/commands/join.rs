//! TS.NRANGE and TS.NREVRANGE, which join the ranges of several series by their timestamps.

use super::read::latest;
use super::required;
use crate::Series;
use crate::number::reply_value;
use crate::range::{EMPTY_MAX, Range, TOO_MANY_EMPTY};
use tessera_collections::canonical_integer;
use tessera_datatype::words::position;
use tessera_datatype::{Call, Done, Error};
use tessera_resp::Reply;

/// The most values of one reply. A row has values for every key, so without a limit the reply would
/// grow with the product of keys and samples.
const VALUES_MAX: usize = 20_000_000;
const TOO_MANY_VALUES: Error = Error::new(
    "ERR TSDB: the reply would have more than 20000000 values; use a shorter range, fewer keys or \
     COUNT",
);
const AGGREGATORS_PER_KEY: Error =
    Error::new("ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys");

/// The rows of one series.
struct Column {
    /// The values in each row.
    width: usize,
    times: Vec<u64>,
    values: Vec<f64>,
}

pub(super) fn nrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    join(call, args, false)
}

pub(super) fn nrevrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    join(call, args, true)
}

fn join(call: &mut Call<'_>, args: &[&[u8]], is_reversed: bool) -> Done {
    let count = canonical_integer(args[1]).filter(|&count| count > 0);
    let count = count.ok_or(Error::new("ERR TSDB: numkeys must be a positive integer"))?;
    let split = args[2..].split_at_checked(count as usize).filter(|it| it.1.len() >= 2);
    let (keys, rest) = split.ok_or(Error::Arity)?;
    let (mut range, aggregators) = parse(rest, keys.len(), is_reversed)?;
    let mut columns = Vec::with_capacity(keys.len());
    let (mut empty_values, mut held) = (0, 0);
    for (at, key) in keys.iter().enumerate() {
        if let Some(list) = aggregators.get(at) {
            range.set_aggregators(list)?;
        }
        let latest = if range.wants_latest { latest(call, key)? } else { None };
        let width = range.aggregators().len().max(1);
        let mut column = Column { width, times: Vec::new(), values: Vec::new() };
        required(call.read(key, |series: &Series, _| {
            range.run(series, latest, &mut empty_values, &mut |time, values| {
                held += values.len();
                if held <= VALUES_MAX {
                    column.times.push(time);
                    column.values.extend_from_slice(values);
                }
            });
            Ok(())
        }))?;
        if empty_values > EMPTY_MAX || held > VALUES_MAX {
            return Err(if held > VALUES_MAX { TOO_MANY_VALUES } else { TOO_MANY_EMPTY });
        }
        columns.push(column);
    }
    reply_rows(call.cx().reply(), &columns, &range)
}

/// Reads `from to [option ...]`, where AGGREGATION has a list of aggregators for each key. The
/// range has the first list.
fn parse<'a>(
    args: &'a [&'a [u8]],
    keys: usize,
    is_reversed: bool,
) -> Result<(Range, &'a [&'a [u8]]), Error> {
    let Some(at) = position(args, "AGGREGATION").filter(|_| keys > 1) else {
        return Ok((Range::parse(args, is_reversed)?, &[]));
    };
    let rest = &args[at + 1..];
    if rest.iter().position(|word| canonical_integer(word).is_some()) != Some(keys) {
        return Err(AGGREGATORS_PER_KEY);
    }
    let single = [&args[..at + 2], &rest[keys..]].concat();
    Ok((Range::parse(&single, is_reversed)?, &rest[..keys]))
}

/// The distinct times of all columns in their order, up to COUNT.
fn times(columns: &[Column], range: &Range) -> Vec<u64> {
    let mut times: Vec<u64> = columns.iter().flat_map(|column| &column.times).copied().collect();
    // The stable sort merges the runs that are in order already.
    times.sort_by_key(|&time| if range.is_reversed { !time } else { time });
    times.dedup();
    times.truncate(range.count);
    times
}

/// A series without a row at some time has NaN there.
fn reply_rows(reply: &mut Reply, columns: &[Column], range: &Range) -> Done {
    let times = times(columns, range);
    let width: usize = columns.iter().map(|column| column.width).sum();
    if times.len().saturating_mul(width) > VALUES_MAX {
        return Err(TOO_MANY_VALUES);
    }
    let mut rows = vec![0; columns.len()];
    reply.array(times.len());
    for time in times {
        reply.array(2);
        reply.integer(time.cast_signed());
        reply.array(width);
        for (column, row) in columns.iter().zip(&mut rows) {
            let is_present = column.times.get(*row) == Some(&time);
            let first = *row * column.width;
            for at in 0..column.width {
                reply_value(reply, if is_present { column.values[first + at] } else { f64::NAN });
            }
            *row += usize::from(is_present);
        }
    }
    Ok(())
}
