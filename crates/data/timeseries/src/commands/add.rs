//! The commands that add and delete samples.

use super::create::{create_with_rules, creation_commands, parse_policy};
use super::links::{apply, reach_destinations};
use super::{WRONG_TYPE, Words, announce, exists, required, words};
use crate::number::{parse_time, parse_value};
use crate::range::parse_bounds;
use crate::series::Changes;
use crate::{Name, Sample, Series};
use tessera_collections::{canonical_integer, parse_double};
use tessera_config::series::DuplicatePolicy;
use tessera_datatype::words::after;
use tessera_datatype::{Call, Context, Done, Error};

const NOT_A_SERIES: Error = Error::new("ERR TSDB: the key is not a TSDB key");
const INVALID_TIME: Error = Error::new("ERR TSDB: invalid timestamp");

/// A sample on its way into a series.
#[derive(Clone, Copy)]
struct Write {
    sample: Sample,
    /// Overrides the policy of the series.
    policy: Option<DuplicatePolicy>,
    /// Whether the value is to be added to the last one.
    is_increment: bool,
}

/// The result of a [`Write`].
#[derive(Clone, Copy)]
enum Outcome {
    /// With the policy, if it came from the directive.
    Stored(Option<DuplicatePolicy>),
    /// IGNORE has dropped it in favor of the sample at this time.
    Ignored(u64),
    /// Nothing has happened, because the destinations must be reached first.
    NeedsDestinations,
}

impl Write {
    /// Runs it on a key; `None` if that does not exist. `live` has the destinations, once reached.
    fn run(
        mut self,
        call: &mut Call<'_>,
        key: &[u8],
        live: Option<&[Name]>,
    ) -> Result<Option<Outcome>, Error> {
        let mut changes = Changes::new();
        let outcome = call.edit(key, |series: &mut Series, cx| {
            if self.is_increment {
                self.sample.value = incremented(series.last_or_zero(), self.sample)?;
            }
            let chosen = self.policy.or(series.settings.policy);
            let policy = chosen.unwrap_or_else(|| cx.config().data.ts_duplicate_policy);
            let Some(sample) = series.admit(self.sample, policy)? else {
                return Ok(Outcome::Ignored(series.last_or_zero().time));
            };
            if live.is_none() && series.may_compact(sample.time) {
                return Ok(Outcome::NeedsDestinations);
            }
            series.store(sample, &mut changes);
            cx.changed(1);
            Ok(Outcome::Stored(chosen.is_none().then_some(policy)))
        })?;
        if !changes.is_empty() {
            apply(call, live.unwrap_or_default(), changes);
        }
        Ok(outcome)
    }

    /// Runs it as a command of its own, and replies. Returns the series that it has created too.
    fn run_alone(
        self,
        call: &mut Call<'_>,
        key: &[u8],
        options: &[&[u8]],
    ) -> Result<(Outcome, Vec<Series>), Error> {
        let mut made = Vec::new();
        let mut outcome = self.run(call, key, None)?;
        if outcome.is_none() {
            made = create_with_rules(call, key, options)?;
            // A first sample changes no destination.
            outcome = self.run(call, key, Some(&[]))?;
        } else if let Some(Outcome::NeedsDestinations) = outcome {
            let live = reach_destinations(call, key)?;
            outcome = self.run(call, key, Some(&live))?;
        }
        let outcome = outcome.expect("the key exists");
        call.cx().reply().integer(self.time_in_reply(outcome));
        Ok((outcome, made))
    }

    fn time_in_reply(self, outcome: Outcome) -> i64 {
        let time = if let Outcome::Ignored(time) = outcome { time } else { self.sample.time };
        time.cast_signed()
    }
}

fn incremented(last: Sample, increment: Sample) -> Result<f64, Error> {
    if increment.time < last.time {
        return Err(Error::new(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    }
    if last.value.is_nan() {
        return Err(Error::new("ERR TSDB: cannot increment/decrement NaN value"));
    }
    Ok(last.value + increment.value)
}

fn parse_sample(call: &mut Call<'_>, time: &[u8], value: &[u8]) -> Result<Sample, Error> {
    let value = parse_value(value).ok_or(Error::new("ERR TSDB: invalid value"))?;
    if time == b"*" {
        return Ok(Sample { time: call.cx().now(), value });
    }
    match canonical_integer(time).ok_or(INVALID_TIME)?.try_into() {
        Ok(time) => Ok(Sample { time, value }),
        Err(_) => Err(Error::new("ERR TSDB: invalid timestamp, must be a nonnegative integer")),
    }
}

fn add_command(key: &[u8], time: u64, value: &[u8], policy: Option<DuplicatePolicy>) -> Words {
    let mut command = words(&[b"TS.ADD", key, time.to_string().as_bytes(), value]);
    if let Some(policy) = policy {
        command.extend(words(&[b"ON_DUPLICATE", policy.word().as_bytes()]));
    }
    command
}

fn renaming_wrong_type(error: Error, instead: Error) -> Error {
    if error == Error::WrongType { instead } else { error }
}

pub(super) fn add(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let options = &args[4..];
    let sample = parse_sample(call, args[2], args[3])?;
    let policy = match after(options, "ON_DUPLICATE").map(parse_policy).transpose() {
        // The option is not looked at for a new series.
        Err(_) if !exists(call, key) => None,
        policy => policy?,
    };
    let written = Write { sample, policy, is_increment: false }.run_alone(call, key, options);
    let (outcome, made) = written.map_err(|error| renaming_wrong_type(error, NOT_A_SERIES))?;
    if let Outcome::Stored(default) = outcome
        && (default.is_some() || !made.is_empty() || args[2] == b"*")
    {
        call.cx().propagate_instead(&|| {
            let mut commands = creation_commands(&made);
            commands.push(add_command(key, sample.time, args[3], policy.or(default)));
            commands
        });
    }
    call.cx().notify("ts.add", key);
    Ok(())
}

pub(super) fn madd(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (triples, []) = args[1..].as_chunks::<3>() else { return Err(Error::Arity) };
    let mut live = Vec::with_capacity(triples.len());
    for [key, ..] in triples {
        live.push(reach_destinations(call, key)?);
    }
    call.cx().reply().array(triples.len());
    let mut stored = Vec::with_capacity(triples.len());
    for (&[key, time, value], live) in triples.iter().zip(&live) {
        match add_one(call, [key, time, value], live) {
            Ok((write, outcome)) => {
                call.cx().reply().integer(write.time_in_reply(outcome));
                if let Outcome::Stored(default) = outcome {
                    stored.push((key, write.sample.time, value, default));
                }
            }
            Err(Error::Text(text)) => call.cx().reply().error(&*text),
            Err(error) => return Err(error),
        }
    }
    let cx = call.cx();
    if stored.iter().any(|it| it.3.is_some()) {
        cx.propagate_instead(&|| {
            stored.iter().map(|it| add_command(it.0, it.1, it.2, it.3)).collect()
        });
    } else if stored.len() < triples.len() || triples.iter().any(|[_, time, _]| time == b"*") {
        cx.propagate_instead(&|| {
            let mut command = words(&args[..1]);
            for (key, time, value, _) in &stored {
                command.extend(words(&[key, time.to_string().as_bytes(), value]));
            }
            vec![command]
        });
    }
    triples.iter().for_each(|[key, ..]| cx.notify("ts.add", key));
    Ok(())
}

fn add_one(
    call: &mut Call<'_>,
    [key, time, value]: [&[u8]; 3],
    live: &[Name],
) -> Result<(Write, Outcome), Error> {
    let sample = parse_sample(call, time, value)?;
    let write = Write { sample, policy: None, is_increment: false };
    let outcome = write.run(call, key, Some(live));
    let outcome = outcome.map_err(|error| renaming_wrong_type(error, NOT_A_SERIES))?;
    Ok((write, outcome.ok_or(NOT_A_SERIES)?))
}

pub(super) fn incrby(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    increment(call, args, 1.0, "ts.incrby")
}

pub(super) fn decrby(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    increment(call, args, -1.0, "ts.decrby")
}

fn increment(call: &mut Call<'_>, args: &[&[u8]], sign: f64, event: &'static str) -> Done {
    let key = args[1];
    let options = &args[3..];
    let value =
        parse_double(args[2]).ok_or(Error::new("ERR TSDB: invalid increase/decrease value"))?;
    let given = match after(options, "TIMESTAMP") {
        None | Some([b"*", ..]) => None,
        Some(values) => Some(values.first().and_then(|text| parse_time(text)).ok_or(INVALID_TIME)?),
    };
    let mut time = given.unwrap_or_else(|| call.cx().now());
    if call.cx().is_replayed() {
        // Redis up to 8.8 leaves the time to its replicas, whose clocks may be behind or ahead.
        let last = call.peek(key, |series: &Series, _| Ok(series.last_or_zero().time));
        time = time.max(last.ok().flatten().unwrap_or(0));
    }
    let sample = Sample { time, value: sign * value };
    let write = Write { sample, policy: Some(DuplicatePolicy::Last), is_increment: true };
    let written = write.run_alone(call, key, options);
    let (_, made) = written.map_err(|error| renaming_wrong_type(error, WRONG_TYPE))?;
    if given.is_none() || !made.is_empty() {
        call.cx().propagate_instead(&|| {
            let mut commands = creation_commands(&made);
            let time = sample.time.to_string();
            commands.push(words(&[args[0], key, args[2], b"TIMESTAMP", time.as_bytes()]));
            commands
        });
    }
    call.cx().notify(event, key);
    Ok(())
}

pub(super) fn del(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let [from, to] = parse_bounds(&args[2..])?;
    let live = reach_destinations(call, key)?;
    let has_samples = required(call.peek(key, |series: &Series, _| {
        // A bucket cannot be computed again once some of its samples have expired.
        let mut rules = series.rules.iter().filter(|rule| live.contains(&rule.destination));
        if rules.any(|rule| rule.grid.bucket(from).start < series.kept_from()) {
            return Err(Error::new(
                "ERR TSDB: When a series has compactions, deleting samples or compaction buckets \
                 beyond the series retention period is not possible",
            ));
        }
        let mut has_samples = false;
        series.chunks.scan(from, to, false, &mut |_| {
            has_samples = true;
            false
        });
        Ok(has_samples)
    }))?;
    let mut count = 0;
    if has_samples {
        let mut changes = Changes::new();
        let delete =
            |series: &mut Series, _: &mut dyn Context| Ok(series.delete(from, to, &mut changes));
        count = required(call.edit(key, delete))?;
        apply(call, &live, changes);
        announce(call.cx(), "ts.del", key);
    } else {
        call.cx().notify("ts.del", key);
    }
    call.cx().reply().integer(count as i64);
    Ok(())
}
