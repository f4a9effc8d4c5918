//! FT.HYBRID: a text query and a vector query, whose rankings are fused.
//!
//! Each shard sends its best documents of both queries. The coordinator ranks them, so ranks are
//! those of the whole cluster, and then runs the pipeline on the fused rows.

use super::options::Options;
use super::selection::{Selection, column_of, keep_best};
use super::{Plan, unknown_in};
use crate::answer::{Command, Layout};
use crate::args::{Args, integer, is};
use crate::error::shown;
use crate::meter::Meter;
use crate::pipeline::{self, Builder, Columns, Source};
use crate::shard::Best;
use crate::value::{Row, Value};
use crate::{Error, Shard, ShardResult, Statistics};
use std::sync::Arc;
use tessera_index::vector::Metric;
use tessera_index::{Kind, Near};

/// Redis' defaults.
const K_DEFAULT: usize = 10;
const WINDOW_DEFAULT: usize = 20;
const RRF_DEFAULT: Method = Method::Ranks { constant: 60.0 };
const WEIGHTS_DEFAULT: [f64; 2] = [0.3, 0.7];

const NO_DIALECT: &str = "DIALECT is not supported in FT.HYBRID or any of its subqueries. \
                          Please check the documentation on search-default-dialect configuration.";

/// The vector query, and how its ranking is fused with that of the text query.
pub(super) struct Hybrid {
    vector: Selection,
    metric: Metric,
    /// The documents of the vector query that are ranked.
    count: usize,
    /// The documents of the text query that are ranked.
    window: usize,
    method: Method,
    /// The column of the vector score's alias.
    similarity: Option<usize>,
}

#[derive(Clone, Copy)]
enum Method {
    /// RRF: the sum of 1 / (constant + rank).
    Ranks { constant: f64 },
    /// LINEAR: the weighted sum of the text score and the vector score.
    Linear([f64; 2]),
}

/// The clause VSIM.
struct Similar<'a> {
    field: &'a [u8],
    parameter: &'a [u8],
    near: Near,
    filter: &'a [u8],
    alias: Option<&'a [u8]>,
}

/// The clause COMBINE.
struct Combine<'a> {
    method: Method,
    window: usize,
    alias: Option<&'a [u8]>,
}

pub(super) fn parse<'a>(mut args: Args<'a>, options: &mut Options<'a>) -> Result<Plan, Error> {
    let (text, text_alias) = read_search(&mut args, options)?;
    let similar = read_similar(&mut args)?;
    let (combine, builder) = read_rest(&mut args, options)?;
    options.dialect = options.dialect.max(2);
    options.query.scores_tags = false;
    options.refuse_all_matches("FT.HYBRID")?;
    let mut selection = subquery(text, "SEARCH", options)?;
    selection.has_scores = true;

    let mut columns = Columns::new(Some(options.definition));
    columns.add(Source::Score)?;
    columns.add(Source::Distance(0))?;
    let fused = columns.add(Source::Fused)?;
    if let Some(name) = text_alias {
        columns.add_named(name, Source::Score)?;
    }
    let similarity =
        similar.alias.map(|name| columns.add_named(name, Source::Computed)).transpose()?;
    if !builder.has_load() {
        columns.add_named(b"__key", Source::Key)?;
    }
    if let Some(name) = combine.alias.or((!builder.has_load()).then_some(b"__score")) {
        columns.add_named(name, Source::Fused)?;
    }
    let special = |path: &[u8]| (path == b"__score").then_some(Source::Fused);
    let (pipeline, output) = builder.build(columns, Some(fused), &special)?;

    let Combine { method, window, .. } = combine;
    let (vector, metric, count) = similar.select(window, options)?;
    let hybrid = Some(Hybrid { vector, metric, count, window, method, similarity });
    let layout = Arc::new(Layout { command: Command::Hybrid, output });
    Ok(Plan { selection, hybrid, pipeline, layout })
}

/// Parses the text query or the filter, which must not have vector queries of their own.
fn subquery(text: &[u8], clause: &str, options: &mut Options<'_>) -> Result<Selection, Error> {
    let selection = options.select(text)?;
    if !selection.query.distance_names().is_empty() {
        return Err(Error::new(format!(
            "Vector expressions are not allowed in FT.HYBRID {clause}"
        )));
    }
    Ok(selection)
}

/// Reads the clause SEARCH, and returns its query and the alias of its score.
fn read_search<'a>(
    args: &mut Args<'a>,
    options: &mut Options<'a>,
) -> Result<(&'a [u8], Option<&'a [u8]>), Error> {
    if args.peek().and_then(integer).is_some() && !args.eat("2") {
        return Err(Error::new("FT.HYBRID currently supports only two subqueries"));
    }
    if !args.eat("SEARCH") {
        return Err(Error::new("SEARCH keyword is required"));
    }
    let text = args.next().ok_or_else(|| Error::new("No query string provided for SEARCH"))?;
    let mut alias = None;
    loop {
        match args.next() {
            Some(arg) if is(arg, "VSIM") => return Ok((text, alias)),
            Some(arg) if is(arg, "SCORER") => options.scorer = args.text("SCORER")?,
            Some(arg) if is(arg, "YIELD_SCORE_AS") => alias = Some(args.text("YIELD_SCORE_AS")?),
            Some(arg) if is(arg, "DIALECT") => return Err(Error::new(NO_DIALECT)),
            Some(arg) => return Err(unknown_in(arg, "SEARCH")),
            None => return Err(Error::new("VSIM argument is required")),
        }
    }
}

/// Reads a count and so many names and values. Returns the values in the order of `names`.
fn read_pairs<'a, const N: usize>(
    args: &mut Args<'a>,
    clause: &str,
    names: [&str; N],
) -> Result<[Option<Args<'a>>; N], Error> {
    let mut list = args.list(clause)?;
    let count = list.rest().len();
    if count == 0 || count % 2 == 1 {
        return Err(Error::new(format!(
            "Invalid argument count: {count} (must be a positive even number for key/value pairs)"
        )));
    }
    let mut values = [None; N];
    while let Some(name) = list.next() {
        let position = names.iter().position(|known| is(name, known));
        let position = position.ok_or_else(|| unknown_in(name, clause))?;
        if values[position].replace(list.take(1, clause)?).is_some() {
            return Err(Error::new(format!("Duplicate {} argument", names[position])));
        }
    }
    Ok(values)
}

fn positive(value: Option<Args<'_>>, name: &str) -> Result<Option<usize>, Error> {
    let invalid = |_| Error::new(format!("Invalid {name} value"));
    value.map(|mut value| value.at_least(1, name).map_err(invalid)).transpose()
}

fn at_least(min: f64, value: Option<Args<'_>>, name: &str) -> Result<Option<f64>, Error> {
    match value.map(|mut value| value.number(name)) {
        None => Ok(None),
        Some(Ok(number)) if number >= min => Ok(Some(number)),
        Some(_) => Err(Error::new(format!("Invalid {name} value"))),
    }
}

fn read_similar<'a>(args: &mut Args<'a>) -> Result<Similar<'a>, Error> {
    let field = args.next().and_then(|field| field.strip_prefix(b"@"));
    let field = field.ok_or_else(|| Error::new("Missing @ prefix for vector field name"))?;
    let parameter = args.next().and_then(|name| name.strip_prefix(b"$")).ok_or_else(|| {
        Error::new("Invalid vector argument, expected a parameter name starting with $")
    })?;
    let required = |name| Error::new(format!("Missing required argument {name}"));
    let near = if args.eat("KNN") {
        // SHARD_K_RATIO lets shards send fewer than K documents. They always send K.
        let [k, ef, ratio] = read_pairs(args, "KNN", ["K", "EF_RUNTIME", "SHARD_K_RATIO"])?;
        at_least(f64::MIN_POSITIVE, ratio, "SHARD_K_RATIO")?;
        let k = positive(k, "K")?.ok_or_else(|| required("K"))?;
        Near::Count { k, ef: positive(ef, "EF_RUNTIME")? }
    } else if args.eat("RANGE") {
        let [radius, epsilon] = read_pairs(args, "RANGE", ["RADIUS", "EPSILON"])?;
        let radius = at_least(0.0, radius, "RADIUS")?.ok_or_else(|| required("RADIUS"))?;
        Near::Radius { radius, epsilon: at_least(f64::MIN_POSITIVE, epsilon, "EPSILON")? }
    } else {
        Near::Count { k: K_DEFAULT, ef: None }
    };
    let filter = if args.eat("FILTER") { read_filter(args)? } else { b"*" };
    let alias = args.eat("YIELD_SCORE_AS").then(|| args.text("YIELD_SCORE_AS")).transpose()?;
    Ok(Similar { field, parameter, near, filter, alias })
}

/// Reads the filter of VSIM. Its POLICY and BATCH_SIZE are hints, and the index needs none.
fn read_filter<'a>(args: &mut Args<'a>) -> Result<&'a [u8], Error> {
    if args.peek().and_then(integer).is_none() {
        return args.text("FILTER");
    }
    let mut list = args.list("FILTER")?;
    let filter = list.text("FILTER")?;
    while let Some(arg) = list.next() {
        if is(arg, "BATCH_SIZE") {
            list.at_least(1, "BATCH_SIZE")?;
        } else if !is(arg, "POLICY") {
            return Err(unknown_in(arg, "FILTER"));
        } else if !list.eat("ADHOC") && !list.eat("BATCHES") {
            return Err(Error::new("POLICY: Invalid value for argument"));
        }
    }
    Ok(filter)
}

/// Reads all that follows the two queries.
fn read_rest<'a>(
    args: &mut Args<'a>,
    options: &mut Options<'a>,
) -> Result<(Combine<'a>, Builder<'a>), Error> {
    let max = options.settings.search_results_max;
    let mut combine = None;
    let mut builder = Builder::default();
    let mut is_unsorted = false;
    while let Some(arg) = args.peek() {
        if combine.is_none() && args.eat("COMBINE") {
            combine = Some(read_combine(args)?);
        } else if args.eat("NOSORT") {
            is_unsorted = true;
        } else if is(arg, "DIALECT") {
            return Err(Error::new(NO_DIALECT));
        } else if !builder.read(args, max)? && !options.read_common(args)? {
            args.refuse(&["WITHCURSOR", "WITHSCORES"])
                .map_err(|it| Error::new(format!("{it} on FT.HYBRID")))?;
            return Err(Error::new(format!("{}: Unknown argument", shown(arg))));
        }
    }
    if !is_unsorted {
        builder.limit_by_default();
    } else if builder.has_sort() {
        return Err(Error::new("NOSORT is not allowed with SORTBY"));
    }
    let default = Combine { method: RRF_DEFAULT, window: WINDOW_DEFAULT, alias: None };
    let combine = combine.unwrap_or(default);
    if combine.window > max.max(WINDOW_DEFAULT) {
        return Err(Error::new(format!("WINDOW exceeds maximum of {max}")));
    }
    Ok((combine, builder))
}

fn read_combine<'a>(args: &mut Args<'a>) -> Result<Combine<'a>, Error> {
    let (method, window, alias) = if args.eat("RRF") {
        let names = ["CONSTANT", "WINDOW", "YIELD_SCORE_AS"];
        let [constant, window, alias] = read_pairs(args, "RRF", names)?;
        let constant = at_least(0.0, constant, "CONSTANT")?;
        (constant.map_or(RRF_DEFAULT, |constant| Method::Ranks { constant }), window, alias)
    } else if args.eat("LINEAR") {
        let names = ["ALPHA", "BETA", "WINDOW", "YIELD_SCORE_AS"];
        let [alpha, beta, window, alias] = read_pairs(args, "LINEAR", names)?;
        let weights = match (alpha, beta) {
            (None, None) => WEIGHTS_DEFAULT,
            (Some(mut alpha), Some(mut beta)) => [alpha.number("ALPHA")?, beta.number("BETA")?],
            (Some(_), None) => return Err(Error::new("Missing value for BETA")),
            (None, Some(_)) => return Err(Error::new("Missing value for ALPHA")),
        };
        (Method::Linear(weights), window, alias)
    } else {
        let method = shown(args.text("COMBINE")?);
        return Err(Error::new(format!("Unknown COMBINE method `{method}`")));
    };
    let window = positive(window, "WINDOW")?.unwrap_or(WINDOW_DEFAULT);
    Ok(Combine { method, window, alias: alias.and_then(|alias| alias.peek()) })
}

impl Similar<'_> {
    /// The vector query, its metric, and the number of its documents that are ranked.
    fn select(
        self,
        window: usize,
        options: &mut Options<'_>,
    ) -> Result<(Selection, Metric, usize), Error> {
        let definition = options.definition;
        let name = shown(self.field);
        let metric = match definition.field(self.field).map(|(_, field)| &field.kind) {
            Some(Kind::Vector(vector)) => vector.metric,
            Some(_) => return Err(Error::new(format!("Expected a VECTOR field `{name}`"))),
            None => return Err(Error::new(format!("Unknown field `{name}`"))),
        };
        let filter = subquery(self.filter, "VSIM FILTER", options)?.query;
        let Some((_, vector)) = options.query.params.iter().find(|it| it.0 == self.parameter)
        else {
            return Err(Error::new(format!("No such parameter `{}`", shown(self.parameter))));
        };
        let (near, count) = match self.near {
            Near::Count { k, ef } => (Near::Count { k: k.min(window), ef }, k.min(window)),
            radius => (radius, window),
        };
        let query = filter.near(definition, self.field, vector, near, b"__distance")?;
        Ok((Selection::new(query, false), metric, count))
    }
}

impl Hybrid {
    /// A shard's half. Rows of the text query have a score, and the others a distance.
    pub(super) fn run(
        &self,
        plan: &Plan,
        shard: &dyn Shard,
        statistics: &Statistics,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        let best = |selection: &Selection, by, count| {
            let scan = selection.scan(&plan.pipeline, shard, statistics, meter)?;
            scan.best(Best { by: Some(by), count, skip: 0, needs_total: false })
        };
        let mut rows = best(&plan.selection, (&Source::Score, true), self.window)?.rows;
        rows.extend(best(&self.vector, (&Source::Distance(0), false), self.count)?.rows);
        Ok(ShardResult::of(rows))
    }

    /// Ranks the rows of all shards, and returns one for each document, best first.
    pub(super) fn fuse(
        &self,
        plan: &Plan,
        part: ShardResult,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        let pipeline = &plan.pipeline;
        let score = column_of(pipeline, &Source::Score);
        let distance = column_of(pipeline, &Source::Distance(0));
        let fused = column_of(pipeline, &Source::Fused);
        let (mut rows, mut nearest): (Vec<Row>, Vec<Row>) =
            part.rows.into_iter().partition(|row| row.get(distance).is_missing());
        keep_best(&mut rows, score, true, self.window, meter)?;
        keep_best(&mut nearest, distance, false, self.count, meter)?;
        plan.selection.normalize(pipeline, &mut rows);
        for (rank, row) in rows.iter_mut().enumerate() {
            let score = row.get(score).number().unwrap_or(0.0);
            row.set(fused, Value::Number(self.method.share(0, rank, score)));
        }
        for (rank, row) in nearest.iter_mut().enumerate() {
            let similarity = similarity(self.metric, row.get(distance).number().unwrap_or(0.0));
            row.set(fused, Value::Number(self.method.share(1, rank, similarity)));
            self.similarity.inspect(|&column| row.set(column, Value::Number(similarity)));
        }

        // The sort is stable, so a document's text row precedes its vector row.
        rows.append(&mut nearest);
        pipeline::sort(&mut rows, &[], true, meter)?;
        rows.dedup_by(|vector, text| {
            if vector.key != text.key {
                return false;
            }
            let sum = [&*text, &*vector].iter().filter_map(|row| row.get(fused).number()).sum();
            text.set(fused, Value::Number(sum));
            self.similarity.inspect(|&column| text.set(column, vector.get(column).clone()));
            true
        });
        for (column, _) in pipeline.sources.iter().enumerate().filter(|it| *it.1 == Source::Fused) {
            meter.work(rows.len())?;
            rows.iter_mut().for_each(|row| row.set(column, row.get(fused).clone()));
        }
        keep_best(&mut rows, fused, true, usize::MAX, meter)?;
        Ok(ShardResult::of(rows))
    }
}

impl Method {
    /// The score that a document gets from one of the two queries. Ranks count from 0.
    fn share(self, query: usize, rank: usize, score: f64) -> f64 {
        match self {
            Method::Ranks { constant } => 1.0 / (constant + (rank + 1) as f64),
            Method::Linear(weights) => weights[query] * score,
        }
    }
}

/// The score of a distance, which is 1 for equal unit vectors and falls with the distance.
fn similarity(metric: Metric, distance: f64) -> f64 {
    match metric {
        Metric::L2 => 1.0 / (1.0 + distance),
        Metric::Ip | Metric::Cosine => (1.0 + (1.0 - distance)) / 2.0,
    }
}
