//! TS.CREATE and TS.ALTER, and the creation of a series by its first sample.
//!
//! Every creation is propagated as TS.CREATE with all settings. That command depends on no
//! directive, here or in Redis.

use super::{Words, announce, exists, required, words};
use crate::aggregate::Grid;
use crate::labels::Identity;
use crate::rule::Rule;
use crate::series::Settings;
use crate::{Series, packed};
use tessera_collections::{DoubleText, canonical_integer, parse_double};
use tessera_config::Config;
use tessera_config::series::{CHUNK_SIZES, ChunkEncoding, Compaction, DuplicatePolicy};
use tessera_datatype::words::{after, has};
use tessera_datatype::{Call, Done, Error};

type Parsed<T> = Result<T, Error>;

/// The options that were given. As in Redis, those behind LABELS count as labels too.
struct Options {
    /// In their [`packed`] form.
    labels: Option<Vec<u8>>,
    retention: Option<u64>,
    chunk_size: Option<usize>,
    encoding: ChunkEncoding,
    policy: Option<DuplicatePolicy>,
    ignore: Option<(u64, f64)>,
}

pub(super) fn create(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let options = Options::parse(&args[2..])?;
    if exists(call, args[1]) {
        return Err(Error::new("ERR TSDB: key already exists"));
    }
    let series = options.series(args[1], call.cx().config());
    call.create(args[1], series.clone())?;
    let cx = call.cx();
    cx.propagate_instead(&|| vec![create_command(&series)]);
    announce(cx, "ts.create", args[1]);
    cx.reply().ok();
    Ok(())
}

pub(super) fn alter(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let options = Options::parse(&args[2..])?;
    required(call.edit(args[1], |series: &mut Series, cx| {
        series.settings = options.over(series.settings);
        if let Some(labels) = &options.labels {
            series.identity = Identity::new(args[1], labels);
        }
        announce(cx, "ts.alter", args[1]);
        cx.reply().ok();
        Ok(())
    }))
}

/// Creates a series for a sample, and the destinations of `ts-compaction-policy`. Returns copies of
/// them all, the series first. A destination is left out if its key is taken.
///
/// One in another slot is an error, unless Redis has accepted the write and left it out.
pub(super) fn create_with_rules(
    call: &mut Call<'_>,
    key: &[u8],
    options: &[&[u8]],
) -> Parsed<Vec<Series>> {
    let mut made = vec![Options::parse(options)?.series(key, call.cx().config())];
    for compaction in call.cx().config().data.ts_compaction_policy.0.clone() {
        let name = destination_name(key, &compaction);
        let is_reached = call.reach(key, &name)?;
        if !is_reached && !call.cx().is_replayed() {
            return Err(Error::new(
                "ERR TSDB: the destinations of ts-compaction-policy must be in the key's slot; \
                 give the key a hash tag, or create it with TS.CREATE",
            ));
        }
        if !is_reached || made[0].rule_for(&name).is_some() || exists(call, &name) {
            continue;
        }
        let Compaction { aggregator, duration, alignment, .. } = compaction;
        made[0].rules.push(Rule::new(&name, aggregator, Grid { duration, alignment }));
        made.push(destination(&made[0], &name, &compaction, call.cx().config()));
    }
    for series in &made {
        call.create(series.identity.name(), series.clone())?;
    }
    Ok(made)
}

fn destination_name(key: &[u8], compaction: &Compaction) -> Vec<u8> {
    let aggregator = compaction.aggregator.word().to_ascii_uppercase();
    let mut suffix = format!("_{aggregator}_{}", compaction.duration);
    if compaction.alignment > 0 {
        suffix += &format!("_{}", compaction.alignment);
    }
    [key, suffix.as_bytes()].concat()
}

fn destination(source: &Series, name: &[u8], compaction: &Compaction, config: &Config) -> Series {
    let mut labels = source.identity.packed_labels().to_vec();
    let aggregator = compaction.aggregator.word().to_ascii_uppercase();
    for text in ["aggregation", &aggregator, "time_bucket", &compaction.duration.to_string()] {
        packed::put(&mut labels, text.as_bytes());
    }
    let settings =
        Settings { retention: compaction.retention, ignore: (0, 0.0), ..defaults(config) };
    let is_compressed = config.data.ts_encoding == ChunkEncoding::Compressed;
    let series = Series::new(Identity::new(name, &labels), settings, is_compressed);
    Series { source: Some(source.identity.name().into()), ..series }
}

/// The commands that make the result of [`create_with_rules`].
pub(super) fn creation_commands(made: &[Series]) -> Vec<Words> {
    let mut commands: Vec<_> = made.iter().map(create_command).collect();
    for source in made {
        commands.extend(source.rules.iter().map(|rule| {
            words(&[
                b"TS.CREATERULE",
                source.identity.name(),
                &rule.destination,
                b"AGGREGATION",
                rule.accumulator.aggregator().word().as_bytes(),
                rule.grid.duration.to_string().as_bytes(),
                rule.grid.alignment.to_string().as_bytes(),
            ])
        }));
    }
    commands
}

fn create_command(series: &Series) -> Words {
    let Settings { retention, chunk_size, policy, ignore } = series.settings;
    let mut command = words(&[
        b"TS.CREATE",
        series.identity.name(),
        b"RETENTION",
        retention.to_string().as_bytes(),
        b"ENCODING",
        series.encoding().word().as_bytes(),
        b"CHUNK_SIZE",
        chunk_size.to_string().as_bytes(),
        b"DUPLICATE_POLICY",
        policy.expect("a new series has a policy").word().as_bytes(),
        b"IGNORE",
        ignore.0.to_string().as_bytes(),
        DoubleText::default().format(ignore.1).as_bytes(),
    ]);
    if series.identity.label_count() > 0 {
        command.push(b"LABELS".into());
        series.identity.labels().for_each(|(name, value)| command.extend(words(&[name, value])));
    }
    command
}

fn defaults(config: &Config) -> Settings {
    let data = &config.data;
    Settings {
        retention: data.ts_retention_policy,
        chunk_size: data.ts_chunk_size_bytes.0 as usize,
        policy: Some(data.ts_duplicate_policy),
        ignore: (data.ts_ignore_max_time_diff, data.ts_ignore_max_val_diff.0),
    }
}

impl Options {
    fn parse(args: &[&[u8]]) -> Parsed<Options> {
        Ok(Options {
            labels: after(args, "LABELS").map(parse_labels).transpose()?,
            retention: after(args, "RETENTION").map(parse_retention).transpose()?,
            chunk_size: after(args, "CHUNK_SIZE").map(parse_chunk_size).transpose()?,
            encoding: parse_encoding(args)?,
            policy: after(args, "DUPLICATE_POLICY").map(parse_policy).transpose()?,
            ignore: after(args, "IGNORE").map(parse_ignore).transpose()?,
        })
    }

    fn over(&self, settings: Settings) -> Settings {
        Settings {
            retention: self.retention.unwrap_or(settings.retention),
            chunk_size: self.chunk_size.unwrap_or(settings.chunk_size),
            policy: self.policy.or(settings.policy),
            ignore: self.ignore.unwrap_or(settings.ignore),
        }
    }

    fn series(&self, key: &[u8], config: &Config) -> Series {
        let identity = Identity::new(key, self.labels.as_deref().unwrap_or_default());
        let is_compressed = self.encoding == ChunkEncoding::Compressed;
        Series::new(identity, self.over(defaults(config)), is_compressed)
    }
}

fn parse_labels(values: &[&[u8]]) -> Parsed<Vec<u8>> {
    let mut labels = Vec::new();
    for [name, value] in values.as_chunks().0 {
        if name.is_empty() || value.is_empty() || value.iter().any(|byte| b"(),".contains(byte)) {
            return Err(Error::new("ERR TSDB: Couldn't parse LABELS"));
        }
        packed::put(&mut labels, name);
        packed::put(&mut labels, value);
    }
    Ok(labels)
}

fn first_integer(values: &[&[u8]]) -> Option<i64> {
    canonical_integer(values.first()?)
}

fn parse_retention(values: &[&[u8]]) -> Parsed<u64> {
    let number = first_integer(values).ok_or(Error::new("ERR TSDB: Couldn't parse RETENTION"))?;
    number.try_into().map_err(|_| Error::new("TSDB: Couldn't parse RETENTION"))
}

fn parse_chunk_size(values: &[&[u8]]) -> Parsed<usize> {
    let number = first_integer(values).ok_or(Error::new("ERR TSDB: Couldn't parse CHUNK_SIZE"))?;
    match u32::try_from(number) {
        Ok(size) if CHUNK_SIZES.contains(&size) && size.is_multiple_of(8) => Ok(size as usize),
        _ => Err(Error::new(
            "ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]",
        )),
    }
}

fn parse_encoding(args: &[&[u8]]) -> Parsed<ChunkEncoding> {
    match after(args, "ENCODING") {
        Some(values) => ChunkEncoding::of(values.first().ok_or(Error::Arity)?)
            .ok_or(Error::new("ERR TSDB: unknown ENCODING parameter")),
        None if has(args, "UNCOMPRESSED") => Ok(ChunkEncoding::Uncompressed),
        None => Ok(ChunkEncoding::Compressed),
    }
}

pub(super) fn parse_policy(values: &[&[u8]]) -> Parsed<DuplicatePolicy> {
    let word = values.first().ok_or(Error::new("ERR TSDB: Couldn't parse DUPLICATE_POLICY"))?;
    DuplicatePolicy::of(word).ok_or(Error::new("ERR TSDB: Unknown DUPLICATE_POLICY"))
}

fn parse_ignore(values: &[&[u8]]) -> Parsed<(u64, f64)> {
    match (first_integer(values), values.get(1).and_then(|text| parse_double(text))) {
        (Some(distance @ 0..), Some(difference @ 0.0..)) => Ok((distance as u64, difference)),
        (Some(_), Some(_)) => Err(Error::new("ERR TSDB: IGNORE arguments cannot be negative")),
        _ => Err(Error::new("ERR TSDB: Couldn't parse IGNORE")),
    }
}
