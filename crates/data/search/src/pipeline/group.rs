//! GROUPBY: the table of groups.

use super::reducer::{Reducer, State};
use crate::Error;
use crate::meter::Meter;
use crate::value::{Row, Value, memory_of};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A GROUPBY step. Its rows have a column for each property, and then one for each reducer.
#[derive(Debug)]
pub(crate) struct Group {
    pub(super) columns: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

/// The groups of a step, in the order of their values.
pub(super) struct Groups<'a> {
    step: &'a Group,
    meter: &'a Meter<'a>,
    states: BTreeMap<Vec<Value>, Vec<State>>,
}

impl<'a> Groups<'a> {
    pub(super) fn new(step: &'a Group, meter: &'a Meter<'a>) -> Groups<'a> {
        Groups { step, meter, states: BTreeMap::new() }
    }

    /// Adds a row to its group. A row with lists is in a group for each combination of elements.
    pub(super) fn add(&mut self, row: &Row, position: &[u8]) -> Result<(), Error> {
        let Groups { step, meter, .. } = *self;
        let choices = |column: usize| match row.get(column).items() {
            [] => &[Value::Null],
            items => items,
        };
        let combinations = (step.columns.iter())
            .try_fold(1usize, |product, &column| product.checked_mul(choices(column).len()))
            .ok_or_else(|| Error::new("A row belongs to too many groups"))?;
        for mut combination in 0..combinations {
            let values = step.columns.iter().map(|&column| {
                let choices = choices(column);
                let value = choices[combination % choices.len()].clone();
                combination /= choices.len();
                value
            });
            for (reducer, state) in step.reducers.iter().zip(self.states_of(values.collect())?) {
                reducer.add(state, row, position, meter)?;
            }
        }
        Ok(())
    }

    /// Adds a group that a shard has exported.
    pub(super) fn merge(&mut self, mut row: Row) -> Result<(), Error> {
        let Groups { step, meter, .. } = *self;
        if row.values.len() != step.columns.len() + step.reducers.len() {
            return Err(Error::malformed());
        }
        let exported = row.values.split_off(step.columns.len());
        let states = self.states_of(row.values)?;
        for ((reducer, state), exported) in step.reducers.iter().zip(states).zip(&exported) {
            reducer.merge(state, exported, meter)?;
        }
        Ok(())
    }

    fn states_of(&mut self, values: Vec<Value>) -> Result<&mut Vec<State>, Error> {
        let memory = memory_of(&values);
        self.meter.pass(memory)?;
        match self.states.entry(values) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                let reducers = &self.step.reducers;
                // The second half allows for the small blocks that a state allocates.
                let states = reducers.len() * 2 * size_of::<State>();
                self.meter.hold(2 * size_of::<Row>() + memory + states)?;
                Ok(entry.insert(reducers.iter().map(Reducer::start).collect()))
            }
        }
    }

    /// The groups with their states, for [`Groups::merge`].
    pub(super) fn export(self) -> Result<Vec<Row>, Error> {
        self.into_rows(&|_, state| state.export())
    }

    /// The groups with their results.
    pub(super) fn results(self) -> Result<Vec<Row>, Error> {
        self.into_rows(&Reducer::result)
    }

    fn into_rows(self, convert: &dyn Fn(&Reducer, State) -> Value) -> Result<Vec<Row>, Error> {
        let mut rows = Vec::with_capacity(self.states.len());
        for (mut values, states) in self.states {
            let states = self.step.reducers.iter().zip(states);
            values.extend(states.map(|(reducer, state)| convert(reducer, state)));
            self.meter.pass(memory_of(&values))?;
            rows.push(Row { key: Vec::new(), values });
        }
        Ok(rows)
    }
}
