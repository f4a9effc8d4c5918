//! The commands that read one series.

use super::links::Links;
use super::required;
use crate::chunks::Chunk;
use crate::number::{parse_time, reply_row, reply_sample};
use crate::query::{reply_label, reply_pairs};
use crate::range::{EMPTY_MAX, Range, TOO_MANY_EMPTY};
use crate::{Sample, Series};
use tessera_collections::canonical_integer;
use tessera_datatype::words::has;
use tessera_datatype::{Call, Context, DataType, Done, Error, Intent};
use tessera_resp::{Protocol, Reply};

pub(super) fn get(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 3 {
        return Err(Error::Arity);
    }
    let wants_latest = args.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"LATEST"));
    let latest = if wants_latest { latest(call, args[1])? } else { None };
    required(call.read(args[1], |series: &Series, cx| {
        if args.len() == 3 && !wants_latest {
            return Err(Error::new("ERR TSDB: wrong 3rd argument"));
        }
        reply_sample(cx.reply(), latest.or(series.chunks.last()));
        Ok(())
    }))
}

/// The open bucket of the rule that feeds a key.
pub(super) fn latest(call: &mut Call<'_>, key: &[u8]) -> Result<Option<Sample>, Error> {
    let source = required(call.read(key, |series: &Series, _| Ok(series.source.clone())))?;
    let Some(source) = source else { return Ok(None) };
    if !call.reach(key, &source)? {
        return Ok(None);
    }
    let found = call.read(&source, |series: &Series, _| Ok(series.latest_for(key)));
    Ok(found.ok().flatten().flatten())
}

pub(super) fn range(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    reply_range(call, args[1], Range::parse(&args[2..], false))
}

pub(super) fn revrange(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    reply_range(call, args[1], Range::parse(&args[2..], true))
}

/// A missing key is reported before wrong arguments.
fn reply_range(call: &mut Call<'_>, key: &[u8], range: Result<Range, Error>) -> Done {
    let wants_latest = range.as_ref().is_ok_and(|range| range.wants_latest);
    let latest = if wants_latest { latest(call, key)? } else { None };
    required(call.read(key, |series: &Series, cx| reply_rows(cx.reply(), series, &range?, latest)))
}

fn reply_rows(reply: &mut Reply, series: &Series, range: &Range, latest: Option<Sample>) -> Done {
    let start = reply.buf.len();
    let mut rows = 0;
    let mut empty_values = 0;
    range.run(series, latest, &mut empty_values, &mut |time, values| {
        rows += 1;
        reply_row(reply, time, values);
    });
    if empty_values > EMPTY_MAX {
        return Err(TOO_MANY_EMPTY);
    }
    reply.put_before(start, |reply| reply.array(rows));
    Ok(())
}

pub(super) fn read(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let count = match &args[3..] {
        [] => usize::MAX,
        options if has(options, "BLOCK") => {
            return Err(Error::new("ERR TSDB: BLOCK is not supported; poll with TS.READ instead"));
        }
        [name, count] if name.eq_ignore_ascii_case(b"MAX_COUNT") => {
            let count = canonical_integer(count).filter(|&count| count > 0);
            count.ok_or(Error::new("TSDB: MAX_COUNT must be a positive integer"))? as usize
        }
        _ => return Err(Error::Arity),
    };
    let from = match args[2] {
        b"-" | b"+" | b"$" => 0,
        text => parse_time(text).ok_or(Error::new("TSDB: invalid timestamp"))?,
    };
    let found = call.read(args[1], |series: &Series, cx| {
        let from = match (args[2], series.chunks.last()) {
            (b"+", Some(last)) => last.time,
            (b"$", Some(last)) => last.time.saturating_add(1),
            _ => from,
        };
        reply_rows(cx.reply(), series, &Range::since(from, count), None)
    });
    if found?.is_none() {
        call.cx().reply().array(0);
    }
    Ok(())
}

pub(super) fn info(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    if args.len() > 3 {
        return Err(Error::Arity);
    }
    let key = args[1];
    let is_debug = args.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"DEBUG"));
    let links = required(call.read(key, |series, _| Ok(Links::of(series))))?;
    let live = links.live(call, key, key, Intent::Read)?;
    required(call.read(key, |series: &Series, cx| {
        cx.reply().map(if is_debug { 16 } else { 14 });
        reply_settings(cx.reply(), series);
        reply_links(cx.reply(), series, &live);
        reply_number(cx.reply(), "ignoreMaxTimeDiff", series.settings.ignore.0);
        cx.reply().simple("ignoreMaxValDiff");
        cx.reply_double(series.settings.ignore.1);
        if is_debug {
            cx.reply().simple("keySelfName");
            cx.reply().bulk(series.identity.name());
            cx.reply().simple("Chunks");
            cx.reply().array(series.chunks.totals().chunks);
            series.chunks.starting_at(0).for_each(|chunk| reply_chunk(cx, chunk));
        }
        Ok(())
    }))
}

fn reply_number(reply: &mut Reply, name: &str, number: u64) {
    reply.simple(name);
    reply.integer(number.cast_signed());
}

fn reply_settings(reply: &mut Reply, series: &Series) {
    let totals = series.chunks.totals();
    let (expired, first_time) = series.chunks.count_before(series.kept_from());
    reply_number(reply, "totalSamples", (totals.samples - expired) as u64);
    reply_number(reply, "memoryUsage", series.memory(0) as u64);
    reply_number(reply, "firstTimestamp", first_time);
    reply_number(reply, "lastTimestamp", series.last_or_zero().time);
    reply_number(reply, "retentionTime", series.settings.retention);
    reply_number(reply, "chunkCount", totals.chunks as u64);
    reply_number(reply, "chunkSize", series.settings.chunk_size as u64);
    reply.simple("chunkType");
    reply.simple(series.encoding().word());
    reply.simple("duplicatePolicy");
    match series.settings.policy {
        Some(policy) => reply.simple(policy.word()),
        None => reply.null(),
    }
    reply.simple("labels");
    reply_pairs(reply, series.identity.label_count());
    series.identity.labels().for_each(|(name, value)| reply_label(reply, name, Some(value)));
}

fn reply_links(reply: &mut Reply, series: &Series, live: &Links) {
    reply.simple("sourceKey");
    match &live.source {
        Some(source) => reply.bulk(source),
        None => reply.null(),
    }
    reply.simple("rules");
    let rules = series.rules.iter().filter(|rule| live.destinations.contains(&rule.destination));
    reply_pairs(reply, rules.clone().count());
    for rule in rules {
        if reply.protocol == Protocol::Resp3 {
            reply.bulk(&rule.destination);
            reply.array(3);
        } else {
            reply.array(4);
            reply.bulk(&rule.destination);
        }
        reply.integer(rule.grid.duration.cast_signed());
        reply.simple(&rule.accumulator.aggregator().word().to_ascii_uppercase());
        reply.integer(rule.grid.alignment.cast_signed());
    }
}

fn reply_chunk(cx: &mut dyn Context, chunk: &Chunk) {
    let is_empty = chunk.count() == 0;
    let reply = cx.reply();
    reply.map(5);
    for (name, time) in
        [("startTimestamp", chunk.first_time()), ("endTimestamp", chunk.last().time)]
    {
        reply.simple(name);
        reply.integer(if is_empty { -1 } else { time.cast_signed() });
    }
    reply_number(reply, "samples", chunk.count() as u64);
    reply_number(reply, "size", chunk.size() as u64);
    reply.simple("bytesPerSample");
    let bytes = if is_empty { 0.0 } else { chunk.size() as f32 / chunk.count() as f32 };
    cx.reply_double(bytes.into());
}
