//! TS.MRANGE, TS.MREVRANGE, TS.MGET, TS.QUERYINDEX and TS.QUERYLABELS, which select series by their
//! labels.
//!
//! Each shard filters and aggregates its own series. The node that was asked sorts them, and
//! reduces the groups.

mod filter;
mod part;
mod reply;

use crate::aggregate::Aggregator;
use crate::range::Range;
use crate::{Series, packed};
use filter::Filter;
pub use part::FoundSeries;
use part::{Entry, put_row, row_bytes};
pub(crate) use reply::{reply_label, reply_pairs};
use tessera_datatype::Error;
use tessera_datatype::words::{after, has, position};

const SELECTED_MAX: usize = 50;
/// The words that end the list of SELECTED_LABELS.
const KEYWORDS: [&str; 10] = [
    "AGGREGATION",
    "COUNT",
    "EXCLUDEEMPTY",
    "FILTER",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "GROUPBY",
    "LIMIT",
    "REDUCE",
    "WITHLABELS",
];

/// A label query.
#[derive(Debug)]
pub struct Query {
    filter: Filter,
    samples: Samples,
    labels: Labels,
    grouping: Option<Grouping>,
}

/// The samples that the reply has for each series.
#[derive(Debug)]
enum Samples {
    None,
    Last { wants_latest: bool },
    Range { range: Range, excludes_empty: bool },
}

/// The labels that the reply has for each series.
#[derive(Debug)]
enum Labels {
    All,
    /// Their names match in any case.
    Selected(Vec<Vec<u8>>),
    /// The reply has only the distinct names of the labels.
    DistinctNames,
    /// The reply has only the distinct values of this label.
    DistinctValues(Vec<u8>),
}

/// GROUPBY. As in Redis, the series are aggregated forward, and only the groups are reversed.
#[derive(Debug)]
struct Grouping {
    label: Vec<u8>,
    reducer: Aggregator,
    is_reversed: bool,
    count: usize,
}

impl Query {
    /// Reads one of the commands, beginning with its name.
    ///
    /// # Errors
    /// The reply to wrong arguments.
    pub fn parse(args: &[&[u8]]) -> Result<Query, Error> {
        let (name, args) = args.split_first().ok_or(Error::Arity)?;
        match &name.to_ascii_lowercase()[..] {
            b"ts.queryindex" if !args.is_empty() => Ok(Query {
                filter: Filter::parse(args)?,
                samples: Samples::None,
                labels: Labels::Selected(Vec::new()),
                grouping: None,
            }),
            b"ts.querylabels" => Query::parse_distinct(args),
            b"ts.mget" if args.len() >= 2 => {
                let (options, conditions) =
                    args.split_at(position(args, "FILTER").ok_or(Error::Arity)?);
                Ok(Query {
                    labels: parse_labels(options)?,
                    filter: Filter::parse(&conditions[1..])?,
                    samples: Samples::Last { wants_latest: has(options, "LATEST") },
                    grouping: None,
                })
            }
            b"ts.mrange" if args.len() >= 3 => Query::parse_range(args, false),
            b"ts.mrevrange" if args.len() >= 3 => Query::parse_range(args, true),
            _ => Err(Error::Arity),
        }
    }

    /// Reads `<LABELS | VALUES label> [FILTER condition ...]`.
    fn parse_distinct(args: &[&[u8]]) -> Result<Query, Error> {
        let (kind, rest) = args.split_first().ok_or(Error::Arity)?;
        let (labels, rest) = match (&kind.to_ascii_lowercase()[..], rest) {
            (b"labels", rest) => (Labels::DistinctNames, rest),
            (b"values", [name, rest @ ..]) => (Labels::DistinctValues(name.to_vec()), rest),
            (b"values", []) => return Err(Error::Arity),
            _ => return Err(Error::new("ERR TSDB: unknown subtype, must be one of LABELS|VALUES")),
        };
        let filter = match rest {
            [] => Filter::default(),
            [word, ..] if !word.eq_ignore_ascii_case(b"FILTER") => {
                return Err(Error::new("ERR TSDB: unknown argument, expected FILTER"));
            }
            [_] => return Err(Error::new("ERR TSDB: FILTER given with no filter expressions")),
            [_, conditions @ ..] => Filter::parse(conditions)?,
        };
        Ok(Query { filter, samples: Samples::None, labels, grouping: None })
    }

    fn parse_range(args: &[&[u8]], is_reversed: bool) -> Result<Query, Error> {
        let filter_at = position(&args[2..], "FILTER").map(|at| at + 2);
        let options = &args[..filter_at.unwrap_or(args.len())];
        let mut range = Range::parse(options, is_reversed)?;
        let rest = &args[filter_at.ok_or(Error::new("ERR TSDB: missing FILTER argument"))? + 1..];
        let labels = parse_labels(options)?;
        if has(options, "GROUPBY") {
            return Err(Error::new("ERR TSDB: GROUPBY should always come after filter"));
        }
        let (conditions, group) = rest.split_at(position(rest, "GROUPBY").unwrap_or(rest.len()));
        let is_flag = |word: &&[u8]| word.eq_ignore_ascii_case(b"EXCLUDEEMPTY");
        // The label of GROUPBY may have any name.
        let mut flags = options.iter().chain(conditions).chain(group.iter().skip(2));
        let excludes_empty = flags.any(is_flag);
        if excludes_empty && !group.is_empty() {
            return Err(Error::new("ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY"));
        }
        let conditions: Vec<_> = conditions.iter().copied().filter(|it| !is_flag(it)).collect();
        if conditions.is_empty() {
            return Err(Error::new("ERR TSDB: missing labels for filter argument"));
        }
        let filter = Filter::parse(&conditions)?;
        let grouping = if group.is_empty() { None } else { Some(parse_grouping(group, &range)?) };
        if grouping.is_some() && is_reversed {
            range.is_reversed = false;
            range.count = usize::MAX;
        }
        Ok(Query { filter, samples: Samples::Range { range, excludes_empty }, labels, grouping })
    }

    /// Whether the reply has samples, and not just the names of keys.
    fn reads_samples(&self) -> bool {
        !matches!(self.samples, Samples::None)
    }

    /// Shows the keys that may match, each once. They include keys that no longer exist, and those
    /// of other databases. No lock is held meanwhile.
    pub fn candidates(&self, see: &mut dyn FnMut(&[u8])) {
        self.filter.candidates(see);
    }

    /// Whether the labels of a series meet the conditions.
    pub fn matches(&self, series: &Series) -> bool {
        self.filter.matches(&series.identity)
    }

    /// The key whose series [`Query::add`] needs as the source, because of LATEST.
    pub fn latest_source<'a>(&self, series: &'a Series) -> Option<&'a [u8]> {
        let wants_latest = match &self.samples {
            Samples::None => false,
            Samples::Last { wants_latest } => *wants_latest,
            Samples::Range { range, .. } => range.wants_latest,
        };
        if wants_latest { series.source.as_deref() } else { None }
    }

    /// Adds a series that matches to a part.
    pub fn add(
        &self,
        part: &mut FoundSeries,
        key: &[u8],
        series: &Series,
        source: Option<&Series>,
    ) {
        let mut labels = Vec::new();
        for (name, value) in series.identity.labels().filter(|label| self.needs_label(label.0)) {
            packed::put(&mut labels, name);
            packed::put(&mut labels, value);
        }
        let needs_labels = self.grouping.is_some() || self.lists_labels();
        if needs_labels && labels.is_empty() {
            return;
        }
        let latest = self.latest_source(series).and(source).and_then(|it| it.latest_for(key));
        let mut rows = Vec::new();
        let mut put = |time, values: &[f64]| put_row(&mut rows, time, values);
        match &self.samples {
            Samples::None => {}
            Samples::Last { .. } => {
                latest.or(series.chunks.last()).iter().for_each(|it| put(it.time, &[it.value]));
            }
            Samples::Range { range, .. } => {
                range.run(series, latest, &mut part.empty_values, &mut put)
            }
        }
        // A row can only be among the last ones of its group if it is among those of its series.
        let count = self.grouping.as_ref().map_or(usize::MAX, |it| it.count);
        let rows = &rows[rows.len().saturating_sub(count.saturating_mul(row_bytes(1)))..];
        part.push(Entry { key, labels: &labels, rows });
    }

    fn lists_labels(&self) -> bool {
        matches!(self.labels, Labels::DistinctNames | Labels::DistinctValues(_))
    }

    fn needs_label(&self, name: &[u8]) -> bool {
        match (&self.grouping, &self.labels) {
            (Some(grouping), _) => grouping.label == name,
            (None, Labels::All | Labels::DistinctNames) => true,
            (None, Labels::DistinctValues(wanted)) => wanted == name,
            (None, Labels::Selected(names)) => names.iter().any(|it| it.eq_ignore_ascii_case(name)),
        }
    }
}

fn parse_labels(options: &[&[u8]]) -> Result<Labels, Error> {
    let names = match (has(options, "WITHLABELS"), after(options, "SELECTED_LABELS")) {
        (true, None) => return Ok(Labels::All),
        (false, None) => return Ok(Labels::Selected(Vec::new())),
        (true, Some(_)) => {
            return Err(Error::new(
                "ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together",
            ));
        }
        (false, Some(names)) => names,
    };
    let is_name =
        |name: &&&[u8]| !KEYWORDS.iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes()));
    let names: Vec<_> = names.iter().take_while(is_name).map(|name| name.to_vec()).collect();
    match names.len() {
        0 => Err(Error::new("ERR TSDB: SELECT_LABELS should have at least 1 parameter")),
        1..=SELECTED_MAX => Ok(Labels::Selected(names)),
        _ => Err(Error::new("ERR TSDB: reached max size for SELECT_LABELS")),
    }
}

/// Reads `GROUPBY label REDUCE reducer`.
fn parse_grouping(args: &[&[u8]], range: &Range) -> Result<Grouping, Error> {
    let [_, label, word, reducer] = args else { return Err(Error::Arity) };
    if !word.eq_ignore_ascii_case(b"REDUCE") {
        return Err(Error::Arity);
    }
    let reducer = match Aggregator::of(reducer) {
        None | Some(Aggregator::First | Aggregator::Last | Aggregator::Twa) => {
            return Err(Error::new("ERR TSDB: Invalid reducer type"));
        }
        Some(reducer) => reducer,
    };
    if range.aggregators().len() > 1 {
        return Err(Error::new(
            "ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified",
        ));
    }
    Ok(Grouping {
        label: label.to_vec(),
        reducer,
        is_reversed: range.is_reversed,
        count: range.count,
    })
}
