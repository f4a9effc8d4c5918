//! How close the clauses of an intersection are. Each is a sorted list of positions, never empty.

use crate::error::Meter;

#[derive(Clone, Copy)]
pub(super) enum Proximity {
    /// A phrase.
    Adjacent,
    /// In order, with at most so many other words between them in total.
    Ordered(u32),
    /// The same in any order.
    Unordered(u32),
}

impl Proximity {
    pub(super) fn holds(self, lists: &mut [&[u32]], meter: &Meter<'_>) -> bool {
        match self {
            _ if lists.len() < 2 => true,
            Proximity::Adjacent => in_order(lists, 0, 1, meter),
            // As in Redis, one word may stand for two clauses in a row.
            Proximity::Ordered(slop) => in_order(lists, slop, 0, meter),
            Proximity::Unordered(slop) => in_any_order(lists, slop, meter),
        }
    }
}

/// Each clause must come at least `step` after the one before.
fn in_order(lists: &mut [&[u32]], slop: u32, step: i64, meter: &Meter<'_>) -> bool {
    let (starts, rest) = lists.split_first_mut().expect("there are two lists");
    'starts: for &start in *starts {
        let mut last = i64::from(start);
        let mut gaps = 0;
        for list in &mut *rest {
            while list.first().is_some_and(|&position| i64::from(position) < last + step) {
                *list = &list[1..];
            }
            let Some(&position) = list.first().filter(|_| meter.allows(1)) else { return false };
            gaps += i64::from(position) - last - 1;
            last = position.into();
            if gaps > i64::from(slop) {
                continue 'starts;
            }
        }
        return true;
    }
    false
}

fn in_any_order(lists: &mut [&[u32]], slop: u32, meter: &Meter<'_>) -> bool {
    let span_max = u64::from(slop) + lists.len() as u64 - 1;
    while meter.allows(1 + lists.len() / 16) {
        let last = lists.iter().map(|list| list[0]).max().expect("there are two lists");
        let first = lists.iter_mut().min_by_key(|list| list[0]).expect("there are two lists");
        if first[0] < last && u64::from(last - first[0]) <= span_max {
            return true;
        }
        *first = &first[1..];
        if first.is_empty() {
            break;
        }
    }
    false
}

/// The divisor of the TFIDF and BM25 scorers: the norm of the distances within pairs of clauses.
/// `clauses` also counts those without positions.
pub(super) fn spread(lists: &[&[u32]], clauses: usize) -> f64 {
    let squares: f64 = lists.as_chunks().0.iter().map(|[a, b]| distance(a, b).powi(2)).sum();
    if squares > 0.0 { squares.sqrt().floor() } else { clauses.saturating_sub(1).max(1) as f64 }
}

fn distance<'a>(mut left: &'a [u32], mut right: &'a [u32]) -> f64 {
    let mut least = u32::MAX;
    while let (Some(a), Some(b)) = (left.first(), right.first()) {
        least = least.min(a.abs_diff(*b));
        let behind = if a < b { &mut left } else { &mut right };
        *behind = &behind[1..];
    }
    least.into()
}
