//! Requests: the commands that every shard takes part in.

mod aggregate;
mod hybrid;
mod info;
mod options;
mod profile;
mod search;
mod selection;
mod spelling;

pub(crate) use info::Info;
pub(crate) use profile::Profile;
pub(crate) use spelling::Corrections;

use crate::answer::{Answer, Content, Layout, Table};
use crate::args::{Args, is, wrong_arity};
use crate::error::shown;
use crate::meter::Meter;
use crate::pipeline::{self, Pipeline};
use crate::value::Row;
use crate::{Catalog, Error, Settings, Shard, ShardResult, Statistics};
use hybrid::Hybrid;
use options::Options;
use profile::Figures;
use selection::Selection;
use spelling::Check;
use std::sync::Arc;
use std::time::Duration;
use tessera_index::{Definition, Kind, spelled};
use tessera_resp::Reply;

/// A parsed FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.PROFILE, FT.SPELLCHECK, FT.TAGVALS or FT.INFO.
pub struct Request {
    definition: Arc<Definition>,
    task: Task,
    is_profiled: bool,
    timeout_ms: usize,
    bytes_max: usize,
    rows_max: usize,
    cursors_max: usize,
}

enum Task {
    Rows(Box<Plan>),
    Tags { field: usize },
    Info,
    Spelling(Box<Check>),
}

/// How a command gets from documents to the rows of its reply.
struct Plan {
    selection: Selection,
    /// In FT.HYBRID, `selection` is the text query and this is the rest.
    hybrid: Option<Hybrid>,
    pipeline: Pipeline,
    layout: Arc<Layout>,
}

impl Request {
    /// Parses a whole command line, for the index that its second argument names. The catalog has
    /// its synonyms.
    pub fn parse(
        args: &[&[u8]],
        definition: &Arc<Definition>,
        settings: &Settings,
        catalog: &Catalog,
    ) -> Result<Request, Error> {
        let [command, index, rest @ ..] = args else { return Err(wrong_arity(args)) };
        let is_profiled = is(command, "FT.PROFILE");
        let mut head = Args::new(rest);
        let command = if is_profiled { profile::read_head(&mut head)? } else { *command };
        let rest = head.rest();
        let mut options = Options::new(definition, settings, catalog.synonyms(index));
        let mut rows_max = usize::MAX;
        let rows = |plan| Task::Rows(Box::new(plan));
        let task = match *rest {
            [_, ..] if is(command, "FT.SEARCH") => {
                rows(search::parse(Args::new(rest), &mut options)?)
            }
            [_, ..] if is(command, "FT.AGGREGATE") => {
                rows_max = settings.aggregate_results_max;
                rows(aggregate::parse(Args::new(rest), &mut options)?)
            }
            [_, ..] if is(command, "FT.HYBRID") => {
                rows(hybrid::parse(Args::new(rest), &mut options)?)
            }
            [_, ..] if is(command, "FT.SPELLCHECK") => {
                Task::Spelling(Box::new(Check::parse(Args::new(rest), &mut options)?))
            }
            [name] if is(command, "FT.TAGVALS") => match definition.field(name) {
                Some((field, it)) if matches!(it.kind, Kind::Tag { .. }) => Task::Tags { field },
                Some(_) => return Err(Error::new("Not a tag field")),
                None => return Err(Error::new("No such field")),
            },
            _ if is(command, "FT.INFO") => {
                info::check_options(Args::new(rest))?;
                Task::Info
            }
            _ => return Err(wrong_arity(args)),
        };
        if is_profiled && matches!(&task, Task::Rows(plan) if plan.layout.cursor().is_some()) {
            return Err(Error::new("FT.PROFILE does not support cursor"));
        }
        Ok(Request {
            definition: Arc::clone(definition),
            task,
            is_profiled,
            timeout_ms: options.timeout_ms,
            bytes_max: settings.query_bytes_max,
            rows_max,
            cursors_max: settings.cursors_max,
        })
    }

    /// Its time limit, if it has one.
    pub fn timeout(&self) -> Option<Duration> {
        (self.timeout_ms > 0).then(|| Duration::from_millis(self.timeout_ms as u64))
    }

    /// The names of the dictionaries that it reads.
    pub fn dictionaries(&self) -> Vec<Vec<u8>> {
        let Task::Spelling(check) = &self.task else { return Vec::new() };
        check.dictionaries().cloned().collect()
    }

    /// Whether its scores depend on the statistics of all shards.
    pub fn needs_statistics(&self) -> bool {
        matches!(&self.task, Task::Rows(plan) if plan.selection.needs_statistics())
    }

    /// The statistics of one shard.
    pub fn statistics(&self, shard: &dyn Shard) -> Result<Statistics, Error> {
        match &self.task {
            Task::Rows(plan) if plan.selection.needs_statistics() => {
                Ok(Statistics(shard.index().statistics(&plan.selection.query, &shard.scope())?))
            }
            _ => Ok(Statistics::default()),
        }
    }

    /// Runs a shard's half. Without the sum of all statistics, the shard uses its own.
    pub fn run(
        &self,
        shard: &dyn Shard,
        statistics: Option<&Statistics>,
    ) -> Result<ShardResult, Error> {
        let scope = shard.scope();
        let meter = Meter::new(scope.stop, self.bytes_max);
        let plan = match &self.task {
            Task::Rows(plan) => plan,
            Task::Info => return info::part(shard),
            Task::Spelling(check) => return check.run(shard, &meter),
            Task::Tags { field } => {
                let tags = shard.index().tag_values(*field, &scope)?.into_iter();
                let rows: Vec<Row> = tags.map(|key| Row { key, values: Vec::new() }).collect();
                rows.iter().try_for_each(|row| meter.hold(row.memory()))?;
                return Ok(ShardResult::of(rows));
            }
        };
        let begun = self.is_profiled.then(|| shard.clock_us());
        let statistics = match statistics {
            Some(statistics) => statistics,
            None => &self.statistics(shard)?,
        };
        let mut part = match &plan.hybrid {
            Some(hybrid) => hybrid.run(plan, shard, statistics, &meter)?,
            None => plan.selection.run(&plan.pipeline, shard, statistics, &meter)?,
        };
        if let Some(begun) = begun {
            Figures::append(&mut part, shard.clock_us().saturating_sub(begun), &meter);
        }
        Ok(part)
    }

    /// Runs the coordinator's half, on the parts of all shards in any order. The catalog has its
    /// dictionaries.
    pub fn finish(
        &self,
        mut parts: Vec<ShardResult>,
        catalog: &Catalog,
        stop: &dyn Fn() -> bool,
    ) -> Result<Answer, Error> {
        let meter = Meter::new(stop, self.bytes_max);
        let profiled = parts.iter_mut().filter(|_| self.is_profiled);
        let shards = profiled.map(Figures::take).collect::<Result<_, _>>()?;
        let mut part = ShardResult::join(parts, &meter)?;
        let plan = match &self.task {
            Task::Rows(plan) => plan,
            Task::Info => {
                let info = Info::of(Arc::clone(&self.definition), &part, self.cursors_max)?;
                return Ok(Answer(Content::Info(Box::new(info))));
            }
            Task::Spelling(check) => {
                return Ok(Answer(Content::Corrections(check.finish(part, catalog, &meter)?)));
            }
            Task::Tags { field } => {
                let kind = &self.definition.fields[*field].kind;
                if matches!(kind, Kind::Tag { case_sensitive: false, .. }) {
                    part.rows.iter_mut().for_each(|row| row.key = spelled(&row.key));
                }
                pipeline::sort(&mut part.rows, &[], true, &meter)?;
                part.rows.dedup();
                return Ok(Answer(Content::Tags(part.rows)));
            }
        };
        let ShardResult { total, rows, .. } = match &plan.hybrid {
            Some(hybrid) => plan.pipeline.run(hybrid.fuse(plan, part, &meter)?, &meter)?,
            None => plan.selection.merge(&plan.pipeline, part, &meter)?,
        };
        if rows.len() > self.rows_max {
            let max = self.rows_max;
            return Err(Error::new(format!(
                "The result has more than {max} rows (MAXAGGREGATERESULTS)"
            )));
        }
        // Rows do not hold the names that the reply repeats.
        let names = rows.len().saturating_mul(plan.layout.output.name_bytes());
        Meter::new(stop, self.bytes_max).check(names)?;
        let table = Table { layout: Arc::clone(&plan.layout), total, rows };
        if !self.is_profiled {
            return Ok(Answer(Content::Rows(table)));
        }
        let query = plan.selection.query.explain(&self.definition);
        Ok(Answer(Content::Profile(Box::new(Profile { table, shards, query, is_flat: false }))))
    }
}

/// Runs a whole FT.EXPLAIN or FT.EXPLAINCLI command line, which needs no shard.
pub fn explain(
    args: &[&[u8]],
    definition: &Arc<Definition>,
    settings: &Settings,
    catalog: &Catalog,
    reply: &mut Reply,
) -> Result<(), Error> {
    let [command, index, _, ..] = args else { return Err(wrong_arity(args)) };
    let mut options = Options::new(definition, settings, catalog.synonyms(index));
    let plan = search::parse(Args::new(&args[2..]), &mut options)?;
    let text = plan.selection.query.explain(definition);
    if !is(command, "FT.EXPLAINCLI") {
        reply.bulk(&text);
        return Ok(());
    }
    let lines = text.split(|&byte| byte == b'\n');
    reply.array(lines.clone().count());
    lines.for_each(|line| write_name(line, reply));
    Ok(())
}

/// Writes a simple string as Redis does, or a bulk string if the bytes cannot be one.
fn write_name(bytes: &[u8], reply: &mut Reply) {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(['\r', '\n']) => reply.simple(text),
        _ => reply.bulk(bytes),
    }
}

/// The error for an argument that a clause of FT.HYBRID does not know.
fn unknown_in(arg: &[u8], clause: &str) -> Error {
    Error::new(format!("Unknown argument `{}` in {clause}", shown(arg)))
}
