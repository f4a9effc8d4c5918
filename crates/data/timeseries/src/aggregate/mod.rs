//! The aggregators, which turn the samples of a bucket into one value.
//!
//! Ranges, compaction rules and GROUPBY share them. A rule saves its [`Accumulator`], so the state
//! of each aggregator is the one that Redis' files hold.

mod bucket;
mod weighted;

use crate::Sample;
pub(crate) use bucket::{Bucket, Grid};
pub(crate) use tessera_config::series::Aggregator;
use tessera_datatype::{Item, Items};
use weighted::Weighted;
pub(crate) use weighted::interpolate;

/// The first versions in RDB with these changes of the state.
const FLAG_OF_FIRST_SINCE: u16 = 3;
const OVERFLOW_SINCE: u16 = 4;
const PLAIN_EXTREMES_SINCE: u16 = 6;
const PLAIN_VALUES_SINCE: u16 = 7;

/// An aggregator at work on one bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accumulator {
    aggregator: Aggregator,
    /// Whether it has accepted a sample. Most aggregators skip NaN.
    has_samples: bool,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Value(f64),
    Extremes {
        max: f64,
        min: f64,
    },
    /// `total` is the sum until that would overflow, and then the mean.
    Mean {
        total: f64,
        count: f64,
        has_overflowed: bool,
    },
    Moments {
        sum: f64,
        squares: f64,
        count: u64,
    },
    Weighted(Weighted),
}

impl Accumulator {
    pub(crate) fn new(aggregator: Aggregator) -> Accumulator {
        use Aggregator::*;
        let state = match aggregator {
            Sum | Count | CountNan | CountAll | First => State::Value(0.0),
            Last => State::Value(f64::NAN),
            Min | Max | Range => State::Extremes { max: f64::MIN, min: f64::MAX },
            Avg => State::Mean { total: 0.0, count: 0.0, has_overflowed: false },
            StdP | StdS | VarP | VarS => State::Moments { sum: 0.0, squares: 0.0, count: 0 },
            Twa => State::Weighted(Weighted::default()),
        };
        Accumulator { aggregator, has_samples: false, state }
    }

    pub(crate) fn aggregator(&self) -> Aggregator {
        self.aggregator
    }

    pub(crate) fn has_samples(&self) -> bool {
        self.has_samples
    }

    /// Starts a bucket that the samples enter and leave at `edges`. TWA takes its last sample as
    /// the neighbor before the bucket, unless one is given. LAST keeps its value.
    pub(crate) fn open(&mut self, edges: [u64; 2], neighbor: Option<Sample>) {
        self.has_samples = false;
        if let State::Weighted(weighted) = &mut self.state {
            *weighted = Weighted::new(edges, neighbor.or(weighted.last()));
        } else if self.aggregator != Aggregator::Last {
            *self = Accumulator::new(self.aggregator);
        }
    }

    /// Gives TWA the neighbor behind the bucket.
    pub(crate) fn close(&mut self, neighbor: Sample) {
        if let State::Weighted(weighted) = &mut self.state
            && !neighbor.value.is_nan()
        {
            weighted.close(neighbor);
        }
    }

    pub(crate) fn add(&mut self, samples: &[Sample]) {
        let mut numbers = samples.iter().filter(|sample| !sample.value.is_nan()).peekable();
        let had_samples = self.has_samples;
        let mut accepts = numbers.peek().is_some();
        match &mut self.state {
            State::Value(value) => match self.aggregator {
                Aggregator::Sum => numbers.for_each(|sample| *value += sample.value),
                Aggregator::First if had_samples => {}
                Aggregator::First => *value = numbers.next().map_or(*value, |it| it.value),
                Aggregator::Last => *value = numbers.next_back().map_or(*value, |it| it.value),
                counter => {
                    let count = match counter {
                        Aggregator::Count => numbers.count(),
                        Aggregator::CountNan => samples.len() - numbers.count(),
                        _ => samples.len(),
                    };
                    *value += count as f64;
                    accepts = count > 0;
                }
            },
            State::Extremes { max, min } => numbers.for_each(|&Sample { value, .. }| {
                *max = if value > *max { value } else { *max };
                *min = if value < *min { value } else { *min };
            }),
            State::Mean { total, count, has_overflowed } => numbers.for_each(|sample| {
                *count += 1.0;
                let sum = *total + sample.value;
                if *has_overflowed {
                    *total = next_mean(*total, sample.value, *count);
                } else if sum.is_infinite() {
                    *total = *total / *count + sample.value / *count;
                    *has_overflowed = true;
                } else {
                    *total = sum;
                }
            }),
            State::Moments { sum, squares, count } => numbers.for_each(|sample| {
                *sum += sample.value;
                *squares += sample.value * sample.value;
                *count = count.saturating_add(1);
            }),
            State::Weighted(weighted) => numbers.for_each(|&sample| weighted.add(sample)),
        }
        self.has_samples |= accepts;
    }

    /// The value of the bucket, if it has accepted a sample.
    pub(crate) fn result(&self) -> Option<f64> {
        self.has_samples.then(|| match self.state {
            State::Value(value) => value,
            State::Extremes { max, min } => match self.aggregator {
                Aggregator::Max => max,
                Aggregator::Min => min,
                _ => max - min,
            },
            State::Mean { total, has_overflowed: true, .. } => total,
            State::Mean { total, count, .. } => total / count,
            State::Moments { sum, squares, count } => {
                spread(self.aggregator, sum, squares, count as f64)
            }
            State::Weighted(weighted) => weighted.result(),
        })
    }

    /// The value that EMPTY reports for a bucket without samples, unless its neighbors decide.
    pub(crate) fn empty_result(&self) -> f64 {
        use Aggregator::*;
        if matches!(self.aggregator, Sum | Count | CountNan | CountAll) { 0.0 } else { f64::NAN }
    }

    /// Shows the items of its state.
    pub(crate) fn save(&self, put: &mut dyn FnMut(Item<'_>)) {
        let (doubles, number): (&[f64], _) = match self.state {
            State::Value(value) if self.aggregator == Aggregator::First => {
                (&[value], Some((!self.has_samples).into()))
            }
            State::Value(value) => (&[value], None),
            State::Extremes { max, min } => (&[max, min], None),
            State::Mean { total, count, has_overflowed } => {
                (&[total, count], Some(has_overflowed.into()))
            }
            State::Moments { sum, squares, count } => (&[sum, squares], Some(count)),
            State::Weighted(weighted) => return weighted.save(put),
        };
        doubles.iter().for_each(|&double| put(Item::Double(double)));
        number.into_iter().for_each(|number| put(Item::Unsigned(number)));
    }

    /// Reads the items of its state. `has_samples` is overruled by a state that knows better.
    pub(crate) fn load(
        aggregator: Aggregator,
        mut has_samples: bool,
        version: u16,
        items: &mut Items,
    ) -> Result<Accumulator, &'static str> {
        let mut state = Accumulator::new(aggregator).state;
        match &mut state {
            State::Value(value) => {
                *value = items.double()?;
                let is_first = aggregator == Aggregator::First;
                if version >= FLAG_OF_FIRST_SINCE && (is_first || version < PLAIN_VALUES_SINCE) {
                    let is_reset = items.unsigned()? != 0;
                    has_samples &= !(is_first && is_reset);
                }
            }
            State::Extremes { max, min } => {
                *max = items.double()?;
                *min = items.double()?;
                if version < PLAIN_EXTREMES_SINCE {
                    items.bytes()?;
                }
            }
            State::Mean { total, count, has_overflowed } => {
                *total = items.double()?;
                *count = items.double()?.max(0.0);
                *has_overflowed = version >= OVERFLOW_SINCE && items.unsigned()? != 0;
                has_samples &= *count > 0.0;
            }
            State::Moments { sum, squares, count } => {
                *sum = items.double()?;
                *squares = items.double()?;
                *count = items.unsigned()?;
                has_samples &= *count > 0;
            }
            State::Weighted(weighted) => {
                *weighted = Weighted::load(items)?;
                has_samples &= weighted.last().is_some();
            }
        }
        Ok(Accumulator { aggregator, has_samples, state })
    }
}

/// The mean of `count` values, given the last one and the mean of the others.
fn next_mean(mean: f64, value: f64, count: f64) -> f64 {
    if mean.is_finite() { mean + (value / count - mean / count) } else { mean + value }
}

/// A variance or a standard deviation. The order of the operations gives Redis' last digits.
fn spread(aggregator: Aggregator, sum: f64, squares: f64, count: f64) -> f64 {
    let mean = sum / count;
    let of_population = (squares - 2.0 * sum * sum / count + mean * mean * count) / count;
    let of_sample = if count > 1.0 { of_population * count / (count - 1.0) } else { 0.0 };
    match aggregator {
        Aggregator::VarP => of_population,
        Aggregator::VarS => of_sample,
        Aggregator::StdP => of_population.sqrt(),
        _ => of_sample.sqrt(),
    }
}
