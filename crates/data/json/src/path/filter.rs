//! The evaluation of filters.

use super::expression::{Comparison, Operand, Query, Test};
use super::select::Evaluation;
use super::{Match, Matches};
use crate::{Document, Error, Node, Number, Shape};
use std::cmp::Ordering;

/// The values of an operand.
enum Values<'d, 'p> {
    Selected(Matches<'d>),
    Literal(&'p Document),
    Computed(Document),
}

impl Values<'_, '_> {
    fn of_count(count: usize) -> Self {
        Values::Computed(Document::of(Shape::Number(Number::Integer(count as i64))))
    }

    fn nodes(&self) -> impl Iterator<Item = Node<'_>> {
        let (matches, own): (&[Match<'_>], _) = match self {
            Values::Selected(matches) => (matches, None),
            Values::Literal(value) => (&[], Some(value.node())),
            Values::Computed(value) => (&[], Some(value.node())),
        };
        matches.iter().map(|it| it.node).chain(own)
    }

    /// The value, if there is exactly one.
    fn only(&self) -> Option<Node<'_>> {
        let mut nodes = self.nodes();
        nodes.next().filter(|_| nodes.next().is_none())
    }
}

impl<'d> Evaluation<'d, '_> {
    /// Whether a test is true of a value.
    pub(super) fn holds(&mut self, test: &Test<'_>, current: Node<'d>) -> Result<bool, Error> {
        self.work.spend(2)?;
        match test {
            Test::Any(parts) | Test::All(parts) => {
                let decisive = matches!(test, Test::Any(_));
                for part in parts {
                    if self.holds(part, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Test::Not(test) => Ok(!self.holds(test, current)?),
            Test::Exists(operand) => Ok(self.values(operand, current)?.nodes().next().is_some()),
            Test::Compare(how, operands) => {
                let left = self.values(&operands[0], current)?;
                let right = self.values(&operands[1], current)?;
                match how {
                    Comparison::NotEqual => Ok(!self.any_pair(Comparison::Equal, &left, &right)?),
                    _ => self.any_pair(*how, &left, &right),
                }
            }
        }
    }

    fn query(&mut self, query: &Query<'_>, current: Node<'d>) -> Result<Matches<'d>, Error> {
        self.select(if query.is_absolute { self.root } else { current }, &query.segments)
    }

    fn values<'p>(
        &mut self,
        operand: &'p Operand<'_>,
        current: Node<'d>,
    ) -> Result<Values<'d, 'p>, Error> {
        self.work.spend(1)?;
        let nothing = || Values::Selected(Matches::new());
        Ok(match operand {
            Operand::Literal(value) => Values::Literal(value),
            Operand::Query(query) => Values::Selected(self.query(query, current)?),
            Operand::Count(query) => Values::of_count(self.query(query, current)?.len()),
            Operand::Value(query) => match self.query(query, current)? {
                one if one.len() == 1 => Values::Selected(one),
                _ => nothing(),
            },
            Operand::Length(operand) => {
                let values = self.values(operand, current)?;
                match values.only().map(|node| (node, node.shape())) {
                    Some((node, Shape::Array | Shape::Object)) => {
                        self.work.spend(node.len().min(1024) / 8)?;
                        Values::of_count(node.len())
                    }
                    Some((_, Shape::String(text))) => {
                        self.work.spend(text.len() / 32)?;
                        Values::of_count(text.iter().filter(|&&byte| byte & 0xc0 != 0x80).count())
                    }
                    _ => nothing(),
                }
            }
        })
    }

    /// Whether a comparison holds for any value on the left and any on the right. As in Redis, and
    /// unlike in the RFC, two missing values are not equal.
    fn any_pair(
        &mut self,
        how: Comparison,
        left: &Values<'_, '_>,
        right: &Values<'_, '_>,
    ) -> Result<bool, Error> {
        for left in left.nodes() {
            for right in right.nodes() {
                if self.compare(how, left, right)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn compare(&mut self, how: Comparison, left: Node<'_>, right: Node<'_>) -> Result<bool, Error> {
        self.work.spend(1)?;
        let order = match (left.shape(), right.shape()) {
            (Shape::String(text), Shape::String(pattern))
                if matches!(how, Comparison::Search | Comparison::Match) =>
            {
                return self.patterns.matches(pattern, how == Comparison::Match, text, self.work);
            }
            (Shape::String(left), Shape::String(right)) => {
                self.work.spend(left.len().min(right.len()) / 64)?;
                Some(left.cmp(right))
            }
            (Shape::Number(left), Shape::Number(right)) => Some(left.compare(right)),
            (Shape::Array, Shape::Array) | (Shape::Object, Shape::Object) => {
                let (left_len, right_len) = (left.text_len(), right.text_len());
                self.work
                    .spend((left_len.min(right_len) + left_len.max(right_len).min(8192)) / 4)?;
                left.equals(right, |a, b| a.compare(b).is_eq()).then_some(Ordering::Equal)
            }
            (left, right) => (left == right).then_some(Ordering::Equal),
        };
        Ok(order.is_some_and(|order| match how {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
            Comparison::Search | Comparison::Match => false,
        }))
    }
}
