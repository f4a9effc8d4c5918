//! The expressions of APPLY, FILTER and FT.CREATE's FILTER.
//!
//! Properties are resolved to columns while the text is parsed. Evaluation recurses over the
//! levels of an expression, which the parser limits.

mod functions;
mod parse;
#[cfg(test)]
mod tests;
mod time;

use crate::Error;
use crate::error::shown;
use crate::meter::Meter;
use crate::value::{Row, Value};
use functions::Function;
use std::borrow::Cow;
use std::cmp::Ordering;

/// A parsed expression.
#[derive(Debug)]
pub(crate) enum Expression {
    Literal(Value),
    /// A column, and its name for errors.
    Property(usize, Vec<u8>),
    Not(Box<Expression>),
    /// Operations that apply from left to right. A long sum is thus only one level deep.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Call(&'static Function, Vec<Expression>),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    /// True if the operands have an order that the function accepts.
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

/// The row and the rules of one evaluation.
pub(crate) struct Context<'a> {
    pub(crate) row: &'a Row,
    pub(crate) meter: &'a Meter<'a>,
    /// Whether a comparison with a missing property is false. Otherwise it is an error.
    pub(crate) allows_missing: bool,
}

type Evaluated<'a> = Result<Cow<'a, Value>, Error>;

impl Expression {
    /// Its value, which is never `Missing`.
    pub(crate) fn evaluate<'a>(&'a self, context: &Context<'a>) -> Evaluated<'a> {
        let value = match self {
            Expression::Literal(value) => Cow::Borrowed(value),
            Expression::Property(column, name) => match context.row.get(*column) {
                Value::Missing => return Err(missing(name)),
                value => Cow::Borrowed(value),
            },
            Expression::Not(operand) => {
                Cow::Owned(Value::of_bool(!operand.evaluate(context)?.is_true()))
            }
            Expression::Chain(first, rest) => {
                let mut left = first.operand(context)?;
                for (operator, right) in rest {
                    left = Cow::Owned(operator.apply(&left, right, context)?);
                }
                left
            }
            Expression::Call(function, args) => Cow::Owned(function.call(args, context)?),
        };
        context.meter.pass(value.memory())?;
        Ok(value)
    }

    /// Its value as an operand, which is `Missing` only where the context allows that.
    fn operand<'a>(&'a self, context: &Context<'a>) -> Evaluated<'a> {
        match self {
            Expression::Property(column, _) if context.allows_missing => {
                Ok(Cow::Borrowed(context.row.get(*column)))
            }
            _ => self.evaluate(context),
        }
    }
}

impl Operator {
    fn apply(
        self,
        left: &Value,
        right: &Expression,
        context: &Context<'_>,
    ) -> Result<Value, Error> {
        let right = || right.operand(context);
        let truth = match self {
            Operator::Or => left.is_true() || right()?.is_true(),
            Operator::And => left.is_true() && right()?.is_true(),
            Operator::Arithmetic(operation) => {
                return match (left.number(), right()?.number()) {
                    (Some(left), Some(right)) => Ok(Value::Number(operation(left, right))),
                    _ => Err(Error::new("Could not convert value to a number")),
                };
            }
            comparison => comparison.holds(left, &*right()?)?,
        };
        Ok(Value::of_bool(truth))
    }

    fn holds(self, left: &Value, right: &Value) -> Result<bool, Error> {
        if left.is_missing() || right.is_missing() {
            return Ok(false);
        }
        match (self, compare(left, right)) {
            (Operator::Order(accepts), Some(order)) => Ok(accepts(order)),
            (Operator::Order(_), None) => {
                let text = shown(left.text().or(right.text()).unwrap_or_default());
                Err(Error::new(format!("Error converting string '{text}' to number")))
            }
            (Operator::NotEqual, order) => Ok(order != Some(Ordering::Equal)),
            (_, order) => Ok(order == Some(Ordering::Equal)),
        }
    }
}

/// The order of two values. Beside a number, the other value must be null or spell a number.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) => Some(left.cmp(right)),
        (Value::Number(_), _) | (_, Value::Number(_)) => {
            Some(Value::Number(left.number()?).cmp(&Value::Number(right.number()?)))
        }
        _ => Some(left.cmp(right)),
    }
}

fn missing(name: &[u8]) -> Error {
    Error::new(format!(
        "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
        shown(name)
    ))
}
