//! The reducers of GROUPBY.
//!
//! A reducer's state can be exported as a value, and merged into another state. The result does not
//! depend on how the rows were divided, because every reducer is exact.

use super::sum::Sum;
use crate::Error;
use crate::args::{Args, property};
use crate::error::shown;
use crate::meter::Meter;
use crate::value::{Row, Value};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The size of a random sample at most, as in Redis.
const SAMPLE_MAX: usize = 1000;

/// A reducer, and the column that it reads.
#[derive(Debug)]
pub(crate) struct Reducer {
    kind: Kind,
    column: usize,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Count,
    Sum,
    Average,
    Deviation,
    Min,
    Max,
    Quantile(f64),
    CountDistinct,
    ToList,
    First { by: Option<usize>, descending: bool },
    Sample(usize),
}

/// A reducer's state for one group.
#[derive(Debug)]
pub(super) enum State {
    Moments {
        count: f64,
        sum: Sum,
        squares: Sum,
    },
    Extreme(f64),
    Numbers(Vec<f64>),
    Distinct(BTreeSet<Value>),
    /// The best picks so far, best first.
    Picks(Vec<Pick>),
}

/// The value of one row. Picks are ordered by rank, and then by the position of their rows.
#[derive(Debug)]
pub(super) struct Pick {
    rank: Value,
    position: Value,
    value: Value,
}

impl Pick {
    fn memory(&self) -> usize {
        self.rank.memory() + self.position.memory() + self.value.memory()
    }
}

impl Reducer {
    /// Reads a reducer's arguments. `resolve` finds the column of a property.
    pub(super) fn parse(
        name: &[u8],
        mut args: Args<'_>,
        resolve: &mut dyn FnMut(&[u8]) -> Result<usize, Error>,
    ) -> Result<Reducer, Error> {
        let upper = shown(name).to_ascii_uppercase();
        let mut column = |args: &mut Args<'_>| match args.next() {
            Some(name) => resolve(property(name)),
            None => Err(Error::new(format!("Missing arguments for {upper}"))),
        };
        let mut kind = match upper.as_str() {
            "COUNT" if args.peek().is_none() => {
                return Ok(Reducer { kind: Kind::Count, column: 0 });
            }
            "COUNT" => return Err(Error::new("Count accepts 0 values only")),
            "SUM" => Kind::Sum,
            "AVG" => Kind::Average,
            "STDDEV" => Kind::Deviation,
            "MIN" => Kind::Min,
            "MAX" => Kind::Max,
            "QUANTILE" => Kind::Quantile(0.0),
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Kind::CountDistinct,
            "TOLIST" => Kind::ToList,
            "FIRST_VALUE" => Kind::First { by: None, descending: false },
            "RANDOM_SAMPLE" => Kind::Sample(0),
            "HLL" | "HLL_SUM" | "COLLECT" => return Err(Error::unsupported(&upper)),
            _ => return Err(Error::new(format!("No such reducer: {}", shown(name)))),
        };
        let source = column(&mut args)?;
        match &mut kind {
            Kind::Quantile(fraction) => {
                *fraction = args.number(&upper)?;
                if !(0.0..=1.0).contains(fraction) {
                    return Err(Error::new("Percentage must be between 0.0 and 1.0"));
                }
                // An exact quantile is within any resolution.
                if args.peek().is_some() {
                    args.at_least(1, "<resolution>")?;
                }
            }
            Kind::First { by, descending } if args.eat("BY") => {
                *by = Some(column(&mut args)?);
                *descending = !args.eat("ASC") && args.eat("DESC");
            }
            Kind::Sample(size) => {
                *size = args.count("<sample size>")?;
                if *size > SAMPLE_MAX {
                    return Err(Error::new("Sample size too large"));
                }
            }
            _ => {}
        }
        args.end(&upper)?;
        Ok(Reducer { kind, column: source })
    }

    pub(super) fn start(&self) -> State {
        match self.kind {
            Kind::Count | Kind::Sum | Kind::Average | Kind::Deviation => {
                State::Moments { count: 0.0, sum: Sum::default(), squares: Sum::default() }
            }
            Kind::Min => State::Extreme(f64::INFINITY),
            Kind::Max => State::Extreme(f64::NEG_INFINITY),
            Kind::Quantile(_) => State::Numbers(Vec::new()),
            Kind::CountDistinct | Kind::ToList => State::Distinct(BTreeSet::new()),
            Kind::First { .. } | Kind::Sample(_) => State::Picks(Vec::new()),
        }
    }

    /// Adds a row. Rows have distinct positions, whose byte order is the order of the rows.
    pub(super) fn add(
        &self,
        state: &mut State,
        row: &Row,
        position: &[u8],
        meter: &Meter<'_>,
    ) -> Result<(), Error> {
        let value = row.get(self.column);
        meter.pass(value.memory())?;
        let pick = |rank, value| Pick { rank, position: Value::Text(position.to_vec()), value };
        match (self.kind, state) {
            (Kind::Count, State::Moments { count, .. }) => *count += 1.0,
            (Kind::First { by, .. }, State::Picks(picks)) => {
                let rank = by.map_or(Value::Missing, |by| row.get(by).clone());
                let rank = if rank == Value::Null { Value::Missing } else { rank };
                let value = if value.is_missing() { Value::Null } else { value.clone() };
                self.offer(picks, pick(rank, value), meter)?;
            }
            (Kind::Sample(_), State::Picks(picks)) if !value.is_missing() => {
                self.offer(picks, pick(Value::Number(lot(position)), value.clone()), meter)?;
            }
            (Kind::Deviation | Kind::Quantile(_) | Kind::ToList, state) => {
                value.items().iter().try_for_each(|item| self.include(state, item, meter))?;
            }
            (_, state) if !matches!(value, Value::Missing | Value::Null) => {
                self.include(state, value, meter)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn include(&self, state: &mut State, value: &Value, meter: &Meter<'_>) -> Result<(), Error> {
        if let State::Distinct(values) = state {
            if !values.contains(value) {
                // The nodes of a B-tree are about half full.
                meter.hold(size_of::<Value>() + value.memory())?;
                values.insert(value.clone());
            }
            return Ok(());
        }
        let Some(number) = value.number() else { return Ok(()) };
        match (self.kind, state) {
            (kind, State::Moments { count, sum, squares }) => {
                *count += 1.0;
                sum.add(number);
                if matches!(kind, Kind::Deviation) {
                    squares.add_product(number, number);
                }
            }
            (Kind::Min, State::Extreme(min)) => *min = min.min(number),
            (_, State::Extreme(max)) => *max = max.max(number),
            (_, State::Numbers(numbers)) => {
                // It becomes a value when it is exported.
                meter.hold(size_of::<Value>())?;
                numbers.push(number);
            }
            (_, State::Distinct(_) | State::Picks(_)) => {}
        }
        Ok(())
    }

    fn offer(&self, picks: &mut Vec<Pick>, new: Pick, meter: &Meter<'_>) -> Result<(), Error> {
        let size = if let Kind::Sample(size) = self.kind { size } else { 1 };
        let descending = matches!(self.kind, Kind::First { descending: true, .. });
        let place = picks.partition_point(|old| {
            let by_rank = super::order(&old.rank, &new.rank, descending);
            by_rank.then_with(|| old.position.cmp(&new.position)) == Ordering::Less
        });
        if place < size {
            if picks.len() == size {
                meter.release(picks.pop().map_or(0, |worst| worst.memory()));
            }
            meter.hold(new.memory())?;
            picks.insert(place, new);
        }
        Ok(())
    }

    /// Adds a state that another shard has exported.
    pub(super) fn merge(
        &self,
        state: &mut State,
        exported: &Value,
        meter: &Meter<'_>,
    ) -> Result<(), Error> {
        meter.pass(exported.memory())?;
        match (state, exported.items()) {
            (State::Moments { count, sum, squares }, [Value::Number(more), parts, of_squares]) => {
                *count += more;
                parts.items().iter().filter_map(Value::number).for_each(|it| sum.add(it));
                of_squares.items().iter().filter_map(Value::number).for_each(|it| squares.add(it));
            }
            (State::Moments { .. }, _) => return Err(Error::malformed()),
            (State::Picks(picks), items) => {
                for [rank, position, value] in items.as_chunks().0.iter().cloned() {
                    self.offer(picks, Pick { rank, position, value }, meter)?;
                }
            }
            (state, items) => items.iter().try_for_each(|it| self.include(state, it, meter))?,
        }
        Ok(())
    }

    pub(super) fn result(&self, state: State) -> Value {
        Value::Number(match (self.kind, state) {
            (Kind::Count, State::Moments { count, .. }) => count,
            (Kind::Deviation, State::Moments { count, sum, squares }) => {
                deviation(count, &sum, &squares)
            }
            (_, State::Moments { count: 0.0, .. }) => f64::NAN,
            (Kind::Average, State::Moments { count, sum, .. }) => sum.rounded() / count,
            (_, State::Moments { sum, .. }) => sum.rounded(),
            (_, State::Extreme(number)) => number,
            (Kind::Quantile(fraction), State::Numbers(mut numbers)) if !numbers.is_empty() => {
                let rank = (fraction * numbers.len() as f64).ceil() as usize;
                *numbers.select_nth_unstable_by(rank.saturating_sub(1), f64::total_cmp).1
            }
            (_, State::Numbers(_)) => f64::NAN,
            (Kind::CountDistinct, State::Distinct(values)) => values.len() as f64,
            (_, State::Distinct(values)) => return Value::List(values.into_iter().collect()),
            (Kind::Sample(_), State::Picks(picks)) => {
                return Value::List(picks.into_iter().map(|pick| pick.value).collect());
            }
            (_, State::Picks(mut picks)) => return picks.pop().map_or(Value::Null, |it| it.value),
        })
    }
}

impl State {
    /// The value that [`Reducer::merge`] takes.
    pub(super) fn export(self) -> Value {
        let list =
            |numbers: &[f64]| Value::List(numbers.iter().map(|&it| Value::Number(it)).collect());
        match self {
            State::Moments { count, sum, squares } => {
                Value::List(vec![Value::Number(count), list(sum.parts()), list(squares.parts())])
            }
            State::Extreme(number) => Value::Number(number),
            State::Numbers(numbers) => list(&numbers),
            State::Distinct(values) => Value::List(values.into_iter().collect()),
            State::Picks(picks) => Value::List(
                picks.into_iter().flat_map(|pick| [pick.rank, pick.position, pick.value]).collect(),
            ),
        }
    }
}

/// The standard deviation of a sample. The subtraction is exact, so it cancels no digits.
fn deviation(count: f64, sum: &Sum, squares: &Sum) -> f64 {
    if count < 2.0 {
        return 0.0;
    }
    let mut spread = Sum::default();
    squares.parts().iter().for_each(|&part| spread.add_product(count, part));
    for &left in sum.parts() {
        sum.parts().iter().for_each(|&right| spread.add_product(-left, right));
    }
    (spread.rounded().abs() / (count * (count - 1.0))).sqrt()
}

/// A number that looks random, and is the same on every shard. The rows with the lowest form a
/// sample. The constants are those of SplitMix64.
fn lot(position: &[u8]) -> f64 {
    let mix = |state: u64, &byte: &u8| {
        let state = (state ^ u64::from(byte)).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        state ^ state >> 31
    };
    position.iter().fold(0, mix) as f64
}
