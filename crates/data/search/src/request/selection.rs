//! Which rows a shard sends for a query, and how the coordinator merges them.
//!
//! | query | a shard sends | the coordinator runs |
//! | --- | --- | --- |
//! | KNN | its nearest documents | all steps, on the nearest of all shards |
//! | scores divided by the largest | its documents, or the best by score | all steps |
//! | a first step that sorts as the index can | its best documents | the remaining steps |
//! | any other | what its half of the pipeline leaves | the remaining steps |

use crate::load::{Excerpt, Loader};
use crate::meter::Meter;
use crate::pipeline::{self, Collector, Pipeline, SortKey, Source};
use crate::shard::{Best, Scan};
use crate::value::{Row, Value};
use crate::{Error, Shard, ShardResult, Statistics};
use tessera_index::Query;

/// A query, and what its rows need.
pub(super) struct Selection {
    pub(super) query: Query,
    pub(super) has_scores: bool,
    /// Whether the scorer is BM25STD.NORM.
    is_relative: bool,
    pub(super) excerpts: Vec<Excerpt>,
    /// The column that FT.SEARCH sorts by.
    pub(super) sort_column: Option<usize>,
}

impl Selection {
    pub(super) fn new(query: Query, is_relative: bool) -> Selection {
        Selection { query, has_scores: false, is_relative, excerpts: Vec::new(), sort_column: None }
    }

    pub(super) fn needs_statistics(&self) -> bool {
        self.has_scores && self.query.needs_statistics()
    }

    fn divides_scores(&self) -> bool {
        self.has_scores && self.is_relative
    }

    pub(super) fn scan<'a>(
        &'a self,
        pipeline: &'a Pipeline,
        shard: &'a dyn Shard,
        statistics: &'a Statistics,
        meter: &'a Meter<'a>,
    ) -> Result<Scan<'a>, Error> {
        let loader = Loader {
            definition: shard.index().definition(),
            query: &self.query,
            sources: &pipeline.sources,
            excerpts: &self.excerpts,
            sort_column: self.sort_column,
            has_scores: self.has_scores,
            meter,
        };
        Scan::new(shard, loader, self.has_scores.then_some(&statistics.0))
    }

    /// A shard's half.
    pub(super) fn run(
        &self,
        pipeline: &Pipeline,
        shard: &dyn Shard,
        statistics: &Statistics,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        let scan = self.scan(pipeline, shard, statistics, meter)?;
        let page = first_page(pipeline);
        if let Some((k, position)) = self.query.nearest() {
            let by = Some((&Source::Distance(position), false));
            // Watched slots and the largest score need all neighbors, and not only their number.
            let needs_all = shard.watched_slots().is_some() || self.divides_scores();
            let count = match page {
                Some(page) if (page.by == by || page.count == 0) && !needs_all => page.count.min(k),
                _ => k,
            };
            return scan.best(Best { by, count, skip: 0, needs_total: false });
        }
        match page {
            Some(page) if !self.divides_scores() => {
                scan.best(if shard.is_alone() { page } else { Best { skip: 0, ..page } })
            }
            Some(page) if page.by == Some((&Source::Score, true)) => {
                scan.best(Best { skip: 0, ..page })
            }
            _ if self.divides_scores() => scan.all(Collector::plain(meter)),
            _ => scan.all(pipeline.collector(meter)),
        }
    }

    /// The coordinator's half.
    pub(super) fn merge(
        &self,
        pipeline: &Pipeline,
        mut part: ShardResult,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        if let Some((k, position)) = self.query.nearest() {
            keep_best(
                &mut part.rows,
                column_of(pipeline, &Source::Distance(position)),
                false,
                k,
                meter,
            )?;
            part.total = part.total.min(k as u64);
        } else if self.divides_scores() {
            pipeline::sort(&mut part.rows, &[], true, meter)?;
        } else {
            return pipeline.merge(part, meter);
        }
        self.normalize(pipeline, &mut part.rows);
        pipeline.run(part, meter)
    }

    /// Divides all scores by the largest, if the scorer does so.
    pub(super) fn normalize(&self, pipeline: &Pipeline, rows: &mut [Row]) {
        if !self.divides_scores() {
            return;
        }
        for (column, _) in pipeline.sources.iter().enumerate().filter(|it| *it.1 == Source::Score) {
            let max = rows.iter().filter_map(|row| row.get(column).number()).fold(0.0, f64::max);
            for value in rows.iter_mut().filter_map(|row| row.values.get_mut(column)) {
                if let Value::Number(score) = value
                    && max > 0.0
                {
                    *score /= max;
                }
            }
        }
    }
}

/// The documents that the first step keeps, if the index can find them by itself.
fn first_page(pipeline: &Pipeline) -> Option<Best<'_>> {
    let arrange = pipeline.leading_arrange()?;
    let by = match arrange.keys[..] {
        _ if arrange.end() == 0 => None,
        [] => None,
        [key] => Some((&pipeline.sources[key.column], key.descending)),
        _ => return None,
    };
    let best = Best { by, count: arrange.end(), skip: arrange.offset, needs_total: true };
    best.order().map(|_| best)
}

/// The first column with this source. Requests have one for each distance and for the score.
pub(super) fn column_of(pipeline: &Pipeline, source: &Source) -> usize {
    pipeline.sources.iter().position(|it| it == source).expect("the request has the column")
}

/// Sorts rows by a column and then by key, and keeps the first `count`.
pub(super) fn keep_best(
    rows: &mut Vec<Row>,
    column: usize,
    descending: bool,
    count: usize,
    meter: &Meter<'_>,
) -> Result<(), Error> {
    pipeline::sort(rows, &[SortKey { column, descending }], true, meter)?;
    rows.truncate(count);
    Ok(())
}
