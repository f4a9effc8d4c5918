//! VSIM.

use super::arguments::{self, INVALID_VECTOR, number, take_vector};
use crate::filter::{self, Expression};
use crate::set::VectorSet;
use tessera_collections::parse_double;
use tessera_datatype::words::{Words, is};
use tessera_datatype::{Call, Context, Done, Error};
use tessera_vector::Query;

const DEFAULT_COUNT: usize = 10;
const DEFAULT_EF: usize = 100;
/// The default of FILTER-EF, for each element that is asked for.
const EFFORT_PER_ELEMENT: usize = 100;

/// The options of VSIM.
#[derive(Default)]
struct Options<'a> {
    with_scores: bool,
    with_attributes: bool,
    is_exact: bool,
    count: Option<usize>,
    /// The most by which a score may be below 1.
    epsilon: Option<f32>,
    ef: Option<usize>,
    filter: Option<Expression<'a>>,
    effort: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(mut rest: Words<'a>) -> Result<Options<'a>, Error> {
        const INVALID: Error = Error::new("ERR syntax error in VSIM command");
        let positive = |text, error| number(text, 1..=usize::MAX).ok_or(Error::new(error));
        let mut options = Options::default();
        while let Some(option) = rest.next() {
            let mut value = || rest.next().ok_or(INVALID);
            if is(option, "WITHSCORES") {
                options.with_scores = true;
            } else if is(option, "WITHATTRIBS") {
                options.with_attributes = true;
            } else if is(option, "TRUTH") {
                options.is_exact = true;
            } else if is(option, "COUNT") {
                options.count = Some(positive(value()?, "ERR invalid COUNT")?);
            } else if is(option, "EPSILON") {
                let epsilon = parse_double(value()?).filter(|&epsilon| epsilon > 0.0);
                options.epsilon = Some(epsilon.ok_or(Error::new("ERR invalid EPSILON"))? as f32);
            } else if is(option, "EF") {
                options.ef = Some(arguments::ef(value()?)?);
            } else if is(option, "FILTER") {
                options.filter = Some(filter::parse(value()?)?);
            } else if is(option, "FILTER-EF") {
                options.effort = Some(positive(value()?, "ERR invalid FILTER-EF")?);
            } else if !is(option, "NOTHREAD") {
                return Err(INVALID);
            }
        }
        Ok(options)
    }

    /// The nodes to reply with, and their distances.
    fn search(&self, set: &VectorSet, components: &[f32]) -> Vec<(u32, f32)> {
        let matches = |node| match (&self.filter, set.element(node).attributes()) {
            (Some(filter), Some(attributes)) => filter.matches(attributes),
            _ => false,
        };
        let count = self.count.unwrap_or(DEFAULT_COUNT);
        let mut hits = set.index().nearest(&Query {
            components,
            count,
            ef: if self.is_exact { usize::MAX } else { self.ef.unwrap_or(DEFAULT_EF) },
            filter: if self.filter.is_some() { Some(&matches) } else { None },
            effort: self.effort.unwrap_or(count.saturating_mul(EFFORT_PER_ELEMENT)),
        });
        if let Some(epsilon) = self.epsilon {
            hits.retain(|&(_, distance)| distance / 2.0 <= epsilon);
        }
        hits
    }

    fn reply(&self, set: &VectorSet, hits: &[(u32, f32)], cx: &mut dyn Context) {
        let details = usize::from(self.with_scores) + usize::from(self.with_attributes);
        let is_map = details > 0 && cx.is_resp3();
        if is_map {
            cx.reply().map(hits.len());
        } else {
            cx.reply().array(hits.len() * (1 + details));
        }
        for &(node, distance) in hits {
            let element = set.element(node);
            cx.reply().bulk(element.name());
            if is_map && details > 1 {
                cx.reply().array(details);
            }
            if self.with_scores {
                cx.reply_double(score(distance));
            }
            match element.attributes() {
                _ if !self.with_attributes => {}
                Some(attributes) => cx.reply().bulk(attributes),
                None => cx.reply().null(),
            }
        }
    }
}

/// The similarity from 0 to 1 that a distance stands for.
pub(super) fn score(distance: f32) -> f64 {
    1.0 - f64::from(distance) / 2.0
}

/// Takes the vector to search for, in the dimension of the set.
fn take_query(set: &VectorSet, rest: &mut Words<'_>) -> Result<Vec<f32>, Error> {
    if rest.eat("ELE") {
        let node = rest.next().and_then(|name| set.find(name));
        let node = node.ok_or(Error::new("ERR element not found in set"))?;
        return Ok(set.index().components(node));
    }
    let components = take_vector(rest).ok_or(INVALID_VECTOR)?;
    let given = components.len();
    let dimension = set.index().dimension();
    match set.projection() {
        // A vector of this size counts as reduced already, as in Redis.
        _ if given == dimension => Ok(components),
        Some(matrix) if given == matrix.input_dimension() => Ok(matrix.apply(&components)),
        Some(matrix) => Err(arguments::input_mismatch(given, matrix.input_dimension())),
        None => Err(arguments::dimension_mismatch(given, dimension)),
    }
}

pub(super) fn vsim(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |set, cx| {
        let mut rest = Words::new(&args[2..]);
        let components = take_query(set, &mut rest)?;
        let options = Options::parse(rest)?;
        options.reply(set, &options.search(set, &components), cx);
        Ok(())
    })?;
    if found.is_none() {
        call.cx().reply().array(0);
    }
    Ok(())
}
