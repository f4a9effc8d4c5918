//! The arguments of a range.

use super::{Aggregation, Range};
use crate::aggregate::{Aggregator, Grid};
use crate::number::parse_time;
use tessera_collections::{canonical_integer, parse_double};
use tessera_datatype::Error;
use tessera_datatype::words::{after, has, position};

const AGGREGATORS_MAX: usize = 16;
const UNKNOWN_AGGREGATOR: Error = Error::new("ERR TSDB: Unknown aggregation type");

type Parsed<T> = Result<T, Error>;

impl Range {
    /// Reads `from to [option ...]`.
    pub(crate) fn parse(args: &[&[u8]], is_reversed: bool) -> Parsed<Range> {
        let [from, to] = parse_bounds(args)?;
        let options = &args[2..];
        let count = parse_count(options)?;
        let mut aggregation = parse_aggregation(options)?;
        if let Some(values) = after(options, "ALIGN") {
            let word = values.first().ok_or(Error::Arity)?;
            let alignment = parse_alignment(word, args, aggregation.is_some())?;
            aggregation.iter_mut().for_each(|it| it.grid.alignment = alignment);
        }
        Ok(Range {
            from,
            to,
            is_reversed,
            wants_latest: has(options, "LATEST"),
            count,
            values: after(options, "FILTER_BY_VALUE").map(parse_values).transpose()?,
            times: after(options, "FILTER_BY_TS").map_or(Ok(Vec::new()), parse_times)?,
            aggregation,
        })
    }

    /// The samples from a time on, without filters.
    pub(crate) fn since(from: u64, count: usize) -> Range {
        let (is_reversed, wants_latest) = (false, false);
        let (times, values, aggregation) = (Vec::new(), None, None);
        Range { from, to: u64::MAX, is_reversed, wants_latest, count, times, values, aggregation }
    }

    /// Replaces the aggregators, if it has any, with those of a list.
    pub(crate) fn set_aggregators(&mut self, list: &[u8]) -> Parsed<()> {
        if let Some(aggregation) = &mut self.aggregation {
            aggregation.aggregators = parse_list(list)?;
        }
        Ok(())
    }
}

/// Reads the first two arguments as the ends of a range.
pub(crate) fn parse_bounds(args: &[&[u8]]) -> Parsed<[u64; 2]> {
    let from = if args[0] == b"-" { Some(0) } else { parse_time(args[0]) };
    let to = if args[1] == b"+" { Some(i64::MAX as u64) } else { parse_time(args[1]) };
    Ok([
        from.ok_or(Error::new("ERR TSDB: wrong fromTimestamp"))?,
        to.ok_or(Error::new("ERR TSDB: wrong toTimestamp"))?,
    ])
}

fn parse_count(options: &[&[u8]]) -> Parsed<usize> {
    // There is an aggregator of the same name.
    let aggregator = position(options, "AGGREGATION").map(|at| at + 1);
    let is_count =
        |&at: &usize| options[at].eq_ignore_ascii_case(b"COUNT") && Some(at) != aggregator;
    let Some(at) = (0..options.len()).find(is_count) else { return Ok(usize::MAX) };
    let text = options.get(at + 1).ok_or(Error::new("ERR TSDB: COUNT argument is missing"))?;
    match canonical_integer(text) {
        Some(count @ 1..) => Ok(count as usize),
        Some(_) => Err(Error::new("ERR TSDB: Invalid COUNT value")),
        None => Err(Error::new("ERR TSDB: Couldn't parse COUNT")),
    }
}

/// Reads what follows AGGREGATION: aggregators with commas between them, and the duration.
pub(crate) fn parse_aggregators(values: &[&[u8]]) -> Parsed<(Vec<Aggregator>, u64)> {
    let duration = values.get(1).and_then(|text| canonical_integer(text));
    let duration = duration.ok_or(Error::new("ERR TSDB: Couldn't parse AGGREGATION"))?;
    let aggregators = parse_list(values[0])?;
    if duration <= 0 {
        return Err(Error::new("ERR TSDB: bucketDuration must be greater than zero"));
    }
    Ok((aggregators, duration as u64))
}

fn parse_list(list: &[u8]) -> Parsed<Vec<Aggregator>> {
    let mut aggregators = Vec::new();
    for word in list.split(|&byte| byte == b',') {
        if word.is_empty() && !list.is_empty() {
            return Err(Error::new("ERR TSDB: Empty aggregation type in list"));
        }
        if aggregators.len() == AGGREGATORS_MAX {
            return Err(Error::new("ERR TSDB: Too many aggregation types"));
        }
        aggregators.push(Aggregator::of(word).ok_or(UNKNOWN_AGGREGATOR)?);
    }
    Ok(aggregators)
}

fn parse_aggregation(options: &[&[u8]]) -> Parsed<Option<Aggregation>> {
    let Some(at) = position(options, "AGGREGATION") else { return Ok(None) };
    let (aggregators, duration) = parse_aggregators(&options[at + 1..])?;
    let empty = position(options, "EMPTY");
    if empty.is_some_and(|empty| empty != at + 3 && empty != at + 5) {
        return Err(Error::new(
            "ERR TSDB: EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag",
        ));
    }
    let mut offset = 0;
    if let Some(option) = position(options, "BUCKETTIMESTAMP") {
        if option != at + 3 && option != at + 4 {
            return Err(Error::new(
                "ERR TSDB: BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION \
                 flag",
            ));
        }
        offset = match &options.get(option + 1).ok_or(Error::Arity)?.to_ascii_lowercase()[..] {
            b"start" | b"-" => 0,
            b"mid" | b"~" => duration / 2,
            b"end" | b"+" => duration,
            _ => return Err(Error::new("ERR TSDB: unknown BUCKETTIMESTAMP parameter")),
        };
    }
    let grid = Grid { duration, alignment: 0 };
    Ok(Some(Aggregation { aggregators, grid, reports_empty: empty.is_some(), offset }))
}

fn parse_alignment(word: &[u8], bounds: &[&[u8]], is_aggregated: bool) -> Parsed<u64> {
    let alignment = match &word.to_ascii_lowercase()[..] {
        b"start" | b"-" => parse_time(bounds[0]).ok_or(Error::new(
            "ERR TSDB: start alignment can only be used with explicit start timestamp",
        )),
        b"end" | b"+" => parse_time(bounds[1]).ok_or(Error::new(
            "ERR TSDB: end alignment can only be used with explicit end timestamp",
        )),
        _ => Ok(parse_time(word).ok_or(Error::new("ERR TSDB: unknown ALIGN parameter"))?),
    };
    if !is_aggregated {
        return Err(Error::new("ERR TSDB: ALIGN parameter can only be used with AGGREGATION"));
    }
    alignment
}

fn parse_values(values: &[&[u8]]) -> Parsed<[f64; 2]> {
    let [min, max, ..] = values else {
        return Err(Error::new("ERR TSDB: FILTER_BY_VALUE one or more arguments are missing"));
    };
    Ok([
        parse_double(min).ok_or(Error::new("ERR TSDB: Couldn't parse MIN"))?,
        parse_double(max).ok_or(Error::new("ERR TSDB: Couldn't parse MAX"))?,
    ])
}

fn parse_times(values: &[&[u8]]) -> Parsed<Vec<u64>> {
    let mut times: Vec<_> = values.iter().map_while(|text| parse_time(text)).collect();
    if times.is_empty() {
        return Err(Error::new("ERR TSDB: FILTER_BY_TS one or more arguments are missing"));
    }
    times.sort_unstable();
    Ok(times)
}
