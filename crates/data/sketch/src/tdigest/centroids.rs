//! A list of centroids that is sorted by their means, and by their arrival where those are equal.
//!
//! New centroids go into a short list, which is merged into the long one from time to time. Clones
//! share the long one. The split between the two has no effect on any result.

use std::sync::Arc;
use tessera_datatype::Defrag;

/// The short list holds this many centroids, and one more for this many in the long one.
const RECENT_MIN: usize = 256;

/// Some observations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Centroid {
    /// A finite number.
    pub(super) mean: f64,
    /// Their number, which is positive. RDB has it as a double, so it has at most 53 significant
    /// bits while it is in a list.
    pub(super) weight: u64,
}

impl Centroid {
    /// The union with a centroid whose mean is not lower.
    #[inline]
    pub(super) fn joined_with(self, next: Centroid) -> Centroid {
        let weight = self.weight + next.weight;
        let mut mean = self.mean + (next.mean - self.mean) * next.weight as f64 / weight as f64;
        if !mean.is_finite() {
            let share = next.weight as f64 / weight as f64;
            mean = self.mean * (1.0 - share) + next.mean * share;
        }
        // Rounding must not disturb the order.
        Centroid { mean: between(self.mean, mean, next.mean), weight }
    }

    /// Rounds the weight down to a double.
    pub(super) fn rounded(self) -> Centroid {
        let excess = (u64::BITS - f64::MANTISSA_DIGITS).saturating_sub(self.weight.leading_zeros());
        Centroid { weight: self.weight >> excess << excess, ..self }
    }
}

/// Clamps a number, and turns NaN into `low`. Unlike `f64::max`, it has a rule for zeros' signs.
#[inline]
pub(super) fn between(low: f64, number: f64, high: f64) -> f64 {
    match number {
        _ if number > high => high,
        _ if number >= low => number,
        _ => low,
    }
}

#[derive(Clone, Default, Debug)]
pub(super) struct Centroids {
    older: Arc<[Centroid]>,
    recent: Vec<Centroid>,
    weight: u64,
}

/// The remaining centroids of both lists.
pub(super) struct Iter<'a> {
    older: &'a [Centroid],
    recent: &'a [Centroid],
}

impl Iterator for Iter<'_> {
    type Item = Centroid;

    #[inline]
    fn next(&mut self) -> Option<Centroid> {
        match (self.older.first(), self.recent.first()) {
            (Some(older), Some(recent)) if recent.mean < older.mean => {
                self.recent.split_off_first()
            }
            (Some(_), _) => self.older.split_off_first(),
            (None, _) => self.recent.split_off_first(),
        }
        .copied()
    }
}

impl Centroids {
    pub(super) fn of_sorted(sorted: Vec<Centroid>) -> Centroids {
        let weight = sorted.iter().map(|it| it.weight).sum();
        Centroids { older: sorted.into(), recent: Vec::new(), weight }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.older.len() + self.recent.len()
    }

    /// The sum of all weights.
    #[inline]
    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    pub(super) fn iter(&self) -> Iter<'_> {
        Iter { older: &self.older, recent: &self.recent }
    }

    /// The centroids from a position on.
    pub(super) fn iter_from(&self, position: usize) -> Iter<'_> {
        let older_before = |it: &Centroid| self.older.partition_point(|old| old.mean <= it.mean);
        let positions = self.recent.iter().enumerate().map(|(at, it)| at + older_before(it));
        let recent = positions.take_while(|at| *at < position).count();
        Iter { older: &self.older[position - recent..], recent: &self.recent[recent..] }
    }

    /// The highest mean.
    pub(super) fn max(&self) -> Option<f64> {
        let last = |list: &[Centroid]| list.len().saturating_sub(1);
        let older = &self.older[last(&self.older)..];
        let recent = &self.recent[last(&self.recent)..];
        Iter { older, recent }.last().map(|it| it.mean)
    }

    #[inline]
    pub(super) fn insert(&mut self, centroid: Centroid) {
        if self.recent.len() >= RECENT_MIN + self.older.len() / RECENT_MIN {
            let mut all = self.iter();
            let next = |_| all.next().expect("both lists are counted");
            self.older = (0..self.len()).map(next).collect();
            self.recent.clear();
        }
        let position = self.recent.partition_point(|it| it.mean <= centroid.mean);
        self.recent.insert(position, centroid);
        self.weight += centroid.weight;
    }

    pub(super) fn memory(&self) -> usize {
        (self.older.len() + self.recent.capacity()) * size_of::<Centroid>()
    }

    pub(super) fn unshare(&mut self) {
        Arc::make_mut(&mut self.older);
    }

    pub(super) fn defrag(&mut self, defrag: &mut Defrag) {
        defrag.vec(&mut self.recent);
        let older = &mut self.older;
        if Arc::strong_count(older) == 1
            && defrag.wants(older.as_ptr().cast(), size_of_val(&**older))
        {
            *older = Arc::from(&**older);
        }
    }
}
