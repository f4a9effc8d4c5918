//! The best hits of a query so far.

/// Collects the `k` nearest ids within a radius, and all that tie with the last.
pub(super) struct Results {
    k: usize,
    /// No hit that is farther can be part of the result.
    limit: f64,
    /// Until the next cut, these are in no order and can repeat an id.
    hits: Vec<(u32, f64)>,
    cut_at: usize,
}

impl Results {
    /// `k` is at least 1.
    pub(super) fn new(k: usize, radius: f64) -> Self {
        Results { k, limit: radius, hits: Vec::new(), cut_at: k }
    }

    pub(super) fn k(&self) -> usize {
        self.k
    }

    pub(super) fn limit(&self) -> f64 {
        self.limit
    }

    pub(super) fn len(&self) -> usize {
        self.hits.len()
    }

    pub(super) fn offer(&mut self, id: u32, distance: f64) {
        if distance <= self.limit {
            self.hits.push((id, distance));
        }
    }

    /// Whether the hits have doubled, so that a cut is worth its time.
    pub(super) fn should_cut(&self) -> bool {
        self.hits.len() >= self.cut_at
    }

    /// Keeps the nearest hit of each id, sorts them, and drops those beyond the k-th distance.
    pub(super) fn cut(&mut self) {
        self.sort(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        self.hits.dedup_by_key(|hit| hit.0);
        self.sort(|a, b| a.1.total_cmp(&b.1).then(a.0.cmp(&b.0)));
        if let Some(&(_, last)) = self.hits.get(self.k - 1) {
            self.limit = last;
            self.hits.truncate(self.hits.partition_point(|hit| hit.1 <= last));
        }
        self.cut_at = self.k.max(2 * self.hits.len());
    }

    /// Both orders share one instance of the sorting code.
    fn sort(&mut self, order: fn(&(u32, f64), &(u32, f64)) -> std::cmp::Ordering) {
        self.hits.sort_unstable_by(order);
    }

    pub(super) fn finish(mut self) -> Vec<(u32, f64)> {
        self.cut();
        self.hits
    }
}
