//! The steps between matching documents and a reply: APPLY, FILTER, GROUPBY, SORTBY and LIMIT.
//!
//! A shard runs the steps that look at one row at a time, up to the first GROUPBY, SORTBY or LIMIT.
//! It also runs half of that step, and sends partial groups or its best rows. The coordinator
//! merges them, and runs the remaining steps.
//!
//! Documents enter in the order of their keys, and groups in the order of their values. Sorting
//! keeps the order of equal rows. The result is therefore the same for any number of shards.

mod columns;
mod group;
mod parse;
mod reducer;
mod sum;

pub(crate) use columns::{Columns, Output, Source};
pub(crate) use parse::{Alias, Builder};

use crate::expression::{Context, Expression};
use crate::meter::Meter;
use crate::value::{Row, Value};
use crate::{Error, ShardResult};
use group::{Group, Groups};
use std::cmp::Ordering;

/// The rows that a shard collects at least before it drops those beyond a LIMIT.
const TRIM_MIN: usize = 16;
/// The rows that are sorted between two looks at the clock, at first.
const FIRST_RUN: usize = 1024;

/// The steps of a request.
#[derive(Debug)]
pub(crate) struct Pipeline {
    /// Where each column of a document's row comes from.
    pub(crate) sources: Vec<Source>,
    steps: Vec<Step>,
}

#[derive(Debug)]
enum Step {
    /// Stores an expression's value in a column.
    Apply(Expression, usize),
    Filter(Expression),
    Group(Group),
    Arrange(Arrange),
}

/// SORTBY and LIMIT, which are one step.
#[derive(Debug, Default)]
pub(crate) struct Arrange {
    pub(crate) keys: Vec<SortKey>,
    pub(crate) offset: usize,
    /// The rows that it keeps, or `None` for the default.
    pub(crate) count: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct SortKey {
    pub(crate) column: usize,
    pub(crate) descending: bool,
}

/// The order of two values. Missing values are last in both directions.
pub(crate) fn order(left: &Value, right: &Value, descending: bool) -> Ordering {
    let is_reversed = descending && !left.is_missing() && !right.is_missing();
    if is_reversed { right.cmp(left) } else { left.cmp(right) }
}

/// Sorts rows. Equal rows are ordered by their keys if `by_key` is set, and else keep their order.
pub(crate) fn sort(
    rows: &mut [Row],
    keys: &[SortKey],
    by_key: bool,
    meter: &Meter<'_>,
) -> Result<(), Error> {
    let compare = |left: &Row, right: &Row| {
        let of = |key: &SortKey| order(left.get(key.column), right.get(key.column), key.descending);
        match keys.iter().map(of).find(|order| order.is_ne()) {
            Some(order) => order,
            None if by_key => left.key.cmp(&right.key),
            None => Ordering::Equal,
        }
    };
    // One sort cannot be interrupted. These are short, since each merges a few sorted runs.
    let mut run = FIRST_RUN;
    loop {
        for chunk in rows.chunks_mut(run) {
            chunk.sort_by(compare);
            meter.work(chunk.len())?;
        }
        if run >= rows.len() {
            return Ok(());
        }
        run *= 4;
    }
}

impl Arrange {
    /// The position behind the last row that it keeps. As in Redis, the default count is 10.
    pub(crate) fn end(&self) -> usize {
        self.offset.saturating_add(self.count.unwrap_or(10))
    }

    /// Keeps the wanted rows of a sorted part.
    fn cut(&self, part: &mut ShardResult) {
        part.rows.truncate(self.end().saturating_sub(part.skipped));
        part.rows.drain(..self.offset.saturating_sub(part.skipped).min(part.rows.len()));
        part.skipped = 0;
    }
}

impl Step {
    fn is_for_one_row(&self) -> bool {
        matches!(self, Step::Apply(..) | Step::Filter(_))
    }

    /// Runs APPLY or FILTER, and tells whether the row stays.
    fn process(&self, row: &mut Row, meter: &Meter<'_>) -> Result<bool, Error> {
        let context = Context { row, meter, allows_missing: false };
        match self {
            Step::Apply(expression, column) => {
                let value = expression.evaluate(&context)?.into_owned();
                row.set(*column, value);
                meter.check(row.memory())?;
                Ok(true)
            }
            Step::Filter(expression) => Ok(expression.evaluate(&context)?.is_true()),
            Step::Group(_) | Step::Arrange(_) => Ok(true),
        }
    }

    /// Runs the step on all rows. The total counts rows before they are cut by a LIMIT.
    fn run(&self, part: &mut ShardResult, meter: &Meter<'_>) -> Result<(), Error> {
        match self {
            Step::Apply(..) | Step::Filter(_) => {
                for mut row in std::mem::take(&mut part.rows) {
                    meter.release(row.memory());
                    if self.process(&mut row, meter)? {
                        meter.hold(row.memory())?;
                        part.rows.push(row);
                    } else {
                        part.total = part.total.saturating_sub(1);
                    }
                }
            }
            Step::Group(group) => {
                let mut groups = Groups::new(group, meter);
                for (position, row) in (0u64..).zip(std::mem::take(&mut part.rows)) {
                    meter.release(row.memory());
                    groups.add(&row, &position.to_be_bytes())?;
                }
                *part = ShardResult::of(groups.results()?);
            }
            Step::Arrange(arrange) => {
                sort(&mut part.rows, &arrange.keys, false, meter)?;
                arrange.cut(part);
            }
        }
        Ok(())
    }
}

impl Pipeline {
    /// The pipeline of FT.SEARCH, which only sorts and limits.
    pub(crate) fn of_page(sources: Vec<Source>, arrange: Arrange) -> Pipeline {
        Pipeline { sources, steps: vec![Step::Arrange(arrange)] }
    }

    /// The first step, if it is SORTBY or LIMIT.
    pub(crate) fn leading_arrange(&self) -> Option<&Arrange> {
        if let Some(Step::Arrange(arrange)) = self.steps.first() { Some(arrange) } else { None }
    }

    /// The steps that a shard runs in full, and the others.
    fn halves(&self) -> (&[Step], &[Step]) {
        self.steps.split_at(self.steps.iter().take_while(|step| step.is_for_one_row()).count())
    }

    /// The shard's half.
    pub(crate) fn collector<'a>(&'a self, meter: &'a Meter<'a>) -> Collector<'a> {
        let (steps, rest) = self.halves();
        let mut collector = Collector::plain(meter);
        collector.steps = steps;
        match rest.first() {
            Some(Step::Group(group)) => collector.groups = Some(Groups::new(group, meter)),
            Some(Step::Arrange(arrange)) => collector.best = Some((&arrange.keys, arrange.end())),
            _ => {}
        }
        collector
    }

    /// The coordinator's half, for the joined parts of all shards.
    pub(crate) fn merge(
        &self,
        mut part: ShardResult,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        let (_, mut rest) = self.halves();
        match rest.split_off_first() {
            Some(Step::Group(group)) => {
                let mut groups = Groups::new(group, meter);
                for row in part.rows {
                    meter.release(row.memory());
                    groups.merge(row)?;
                }
                part = ShardResult::of(groups.results()?);
            }
            Some(Step::Arrange(arrange)) => {
                sort(&mut part.rows, &arrange.keys, true, meter)?;
                arrange.cut(&mut part);
            }
            _ => sort(&mut part.rows, &[], true, meter)?,
        }
        rest.iter().try_for_each(|step| step.run(&mut part, meter))?;
        Ok(part)
    }

    /// Runs all steps, on rows that the shards have not processed.
    pub(crate) fn run(
        &self,
        mut part: ShardResult,
        meter: &Meter<'_>,
    ) -> Result<ShardResult, Error> {
        self.steps.iter().try_for_each(|step| step.run(&mut part, meter))?;
        Ok(part)
    }
}

/// Takes a shard's documents in any order, and reduces them to its part.
pub(crate) struct Collector<'a> {
    meter: &'a Meter<'a>,
    steps: &'a [Step],
    groups: Option<Groups<'a>>,
    /// The order and the number of the rows that are wanted.
    best: Option<(&'a [SortKey], usize)>,
    /// The position of the last wanted row, once worse rows have been dropped.
    worst: Option<usize>,
    part: ShardResult,
}

impl<'a> Collector<'a> {
    /// A collector that keeps all rows as they are.
    pub(crate) fn plain(meter: &'a Meter<'a>) -> Collector<'a> {
        Collector {
            meter,
            steps: &[],
            groups: None,
            best: None,
            worst: None,
            part: ShardResult::default(),
        }
    }

    /// Counts a document without its row, if the value that it is sorted by rules it out.
    pub(crate) fn skips(
        &mut self,
        value: &dyn Fn(usize) -> Result<Value, Error>,
    ) -> Result<bool, Error> {
        let ([], Some(([key, ..], _)), Some(worst)) = (self.steps, self.best, self.worst) else {
            return Ok(false);
        };
        let bound = self.part.rows[worst].get(key.column);
        let is_beyond = order(&value(key.column)?, bound, key.descending).is_gt();
        self.part.total += u64::from(is_beyond);
        Ok(is_beyond)
    }

    pub(crate) fn add(&mut self, mut row: Row) -> Result<(), Error> {
        for step in self.steps {
            if !step.process(&mut row, self.meter)? {
                return Ok(());
            }
        }
        self.part.total += 1;
        if let Some(groups) = &mut self.groups {
            return groups.add(&row, &row.key);
        }
        self.meter.hold(row.memory())?;
        self.part.rows.push(row);
        match self.best {
            Some((_, end)) if self.part.rows.len() >= end.saturating_mul(2).max(TRIM_MIN) => {
                self.trim()
            }
            _ => Ok(()),
        }
    }

    fn trim(&mut self) -> Result<(), Error> {
        let Some((keys, end)) = self.best else { return Ok(()) };
        let rows = &mut self.part.rows;
        sort(rows, keys, true, self.meter)?;
        if rows.len() > end {
            rows.drain(end..).for_each(|row| self.meter.release(row.memory()));
            self.worst = end.checked_sub(1);
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<ShardResult, Error> {
        self.trim()?;
        match self.groups {
            Some(groups) => Ok(ShardResult::of(groups.export()?)),
            None => Ok(self.part),
        }
    }
}
