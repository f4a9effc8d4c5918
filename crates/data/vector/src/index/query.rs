//! Queries: the choice between a scan and a walk, and the exact ranking of what they find.
//!
//! A query holds the read lock, and lets waiting writers in every few microseconds. A scan goes by
//! id, so it misses no id whose vector is replaced or renumbered meanwhile. A walk also looks at
//! the nodes that were not linked when it began, and at the ids that have changed since.

use super::lock::Reader;
use super::results::Results;
use super::state::State;
use super::{Filter, QueryError, QueryInput, VectorIndex};
use crate::graph::{Lists, Scored, Walk, descend};
use crate::options::Algorithm;
use crate::storage::{Point, Precision};

/// Up to this many admitted ids are always scanned, which is exact.
const ALWAYS_SCANNED: usize = 1024;

/// About how many distances a walk computes for each node that it keeps.
const DISTANCES_PER_CANDIDATE: usize = 12;

/// The fewest candidates of a walk. With fewer, their spread says too little about the codes.
const MIN_EF: usize = 10;

/// The most candidates of a walk, which keeps them in a sorted array.
const MAX_EF: usize = 32_768;

/// The fewest candidates of a range query's first walk.
const MIN_RANGE_EF: usize = 32;

/// The bytes of vectors that a scan reads between pauses.
const BATCH_BYTES: usize = 128 * 1024;

/// How many nodes ahead a scan starts to load codes.
const CODES_AHEAD: usize = 8;

/// How many nodes ahead a scan starts to load vectors.
const VECTORS_AHEAD: usize = 2;

/// More hits than this are sorted without the lock.
const MAX_SORTED_UNDER_LOCK: usize = 4096;

/// The nodes that a query looks for.
#[derive(Clone, Copy)]
enum Goal {
    Nearest(usize),
    /// Walks go on until they see enough nodes beyond `horizon`.
    Within {
        radius: f64,
        horizon: f64,
    },
}

impl VectorIndex {
    /// The `k` nearest ids and all that tie with the last, by ascending distance and id. `ef`
    /// overrides the index's `ef_runtime`.
    pub fn nearest(
        &self,
        search: QueryInput<'_>,
        k: usize,
        ef: Option<usize>,
    ) -> Result<Vec<(u32, f64)>, QueryError> {
        let ef = ef.unwrap_or(self.defaults().0);
        self.query(search, Goal::Nearest(k), ef.max(k).max(MIN_EF))
    }

    /// The ids at a distance of at most `radius`, by ascending distance and id. `epsilon`
    /// overrides the index's.
    pub fn within(
        &self,
        search: QueryInput<'_>,
        radius: f64,
        epsilon: Option<f64>,
    ) -> Result<Vec<(u32, f64)>, QueryError> {
        let (ef, default_epsilon) = self.defaults();
        let horizon = radius + radius.abs() * epsilon.unwrap_or(default_epsilon).max(0.0);
        self.query(search, Goal::Within { radius, horizon }, ef.max(MIN_RANGE_EF))
    }

    fn defaults(&self) -> (usize, f64) {
        match self.options.algorithm {
            Algorithm::Flat => (0, 0.0),
            Algorithm::Hnsw { ef_runtime, epsilon, .. } => (ef_runtime, epsilon),
        }
    }

    fn query(
        &self,
        search: QueryInput<'_>,
        goal: Goal,
        ef: usize,
    ) -> Result<Vec<(u32, f64)>, QueryError> {
        self.options.validate(search.query)?;
        let results = match goal {
            Goal::Nearest(0) => return Ok(Vec::new()),
            Goal::Nearest(k) => Results::new(k, f64::INFINITY),
            Goal::Within { radius, .. } => Results::new(usize::MAX, radius),
        };
        let point = Point::new(&self.options, search.query);
        let count = search.filter.map_or(usize::MAX, Filter::count);
        let state = self.state.read();
        let batch = (BATCH_BYTES / self.options.vector_size()).clamp(1, 128);
        let admitted = count.min(state.ids);
        let mut query = Query { state, search, point, results, admitted, batch };
        if !query.try_graph(goal, ef)? {
            query.scan()?;
        }
        drop(query.state);
        Ok(query.results.finish())
    }
}

struct Query<'a> {
    state: Reader<'a, State>,
    search: QueryInput<'a>,
    point: Point<'a>,
    results: Results,
    /// About how many ids the filter admits.
    admitted: usize,
    /// The vectors between pauses.
    batch: usize,
}

impl Query<'_> {
    fn pause(&mut self) -> Result<(), QueryError> {
        // `stop` may wait for long.
        if self.state.unlocked(self.search.stop) { Err(QueryError::Stopped) } else { Ok(()) }
    }

    fn cut(&mut self) {
        if self.results.len() > MAX_SORTED_UNDER_LOCK {
            self.state.unlocked(|| self.results.cut());
        } else {
            self.results.cut();
        }
    }

    fn admits(&self, id: u32) -> bool {
        self.search.filter.is_none_or(|filter| filter.contains(id))
    }

    /// Ranks pairs of an id and a node, and empties the list. It holds all nodes of each id.
    fn rank(&mut self, pairs: &mut Vec<(u32, u32)>) {
        let storage = &self.state.storage;
        let limit = self.results.limit();
        let mut near = Vec::with_capacity(pairs.len());
        pairs.iter().take(CODES_AHEAD).for_each(|pair| storage.prefetch(pair.1));
        for (at, &(id, node)) in pairs.iter().enumerate() {
            if let Some(ahead) = pairs.get(at + CODES_AHEAD) {
                storage.prefetch(ahead.1);
            }
            if storage.may_be_within(&self.point, node, limit) {
                near.push((id, node));
            }
        }
        pairs.clear();

        near.iter().take(VECTORS_AHEAD).for_each(|pair| storage.prefetch_vector(pair.1));
        for (at, &(id, node)) in near.iter().enumerate() {
            if let Some(ahead) = near.get(at + VECTORS_AHEAD) {
                storage.prefetch_vector(ahead.1);
            }
            self.results.offer(id, storage.distance(self.point.vector, node));
        }
        if self.results.should_cut() {
            self.cut();
        }
    }

    fn scan(&mut self) -> Result<(), QueryError> {
        match self.search.filter {
            // Looking an id up costs about as much as passing eight.
            Some(filter) if self.admitted < self.state.ids / 8 => self.scan_ids(filter),
            _ => self.scan_all(),
        }
    }

    fn scan_all(&mut self) -> Result<(), QueryError> {
        let mut pairs = Vec::with_capacity(self.batch);
        let mut cursor = Some(0);
        while let Some(start) = cursor.take() {
            self.pause()?;
            let mut previous = start;
            for (seen, (id, node)) in self.state.nodes_of_id.starting_at(start).enumerate() {
                if seen >= self.batch && id != previous {
                    cursor = Some(id);
                    break;
                }
                previous = id;
                if self.admits(id) {
                    pairs.push((id, node));
                }
            }
            self.rank(&mut pairs);
        }
        Ok(())
    }

    fn scan_ids(&mut self, filter: &dyn Filter) -> Result<(), QueryError> {
        let mut pairs = Vec::with_capacity(self.batch);
        let mut ids = filter.ids().peekable();
        while ids.peek().is_some() {
            self.pause()?;
            for id in ids.by_ref().take(self.batch).filter(|&id| filter.contains(id)) {
                pairs.extend(self.state.nodes_of_id.values(id).map(|node| (id, node)));
            }
            self.rank(&mut pairs);
        }
        Ok(())
    }

    /// Ranks the ids of `nodes`. The first k set a limit, which spares most of the others their
    /// exact distance.
    fn rank_nodes(&mut self, nodes: &[u32]) -> Result<(), QueryError> {
        let mut pairs = Vec::with_capacity(nodes.len().min(self.batch));
        let (first, rest) = nodes.split_at(nodes.len().min(self.results.k()));
        for batch in first.chunks(self.batch).chain(rest.chunks(self.batch)) {
            self.pause()?;
            for &node in batch {
                let state = &*self.state;
                let ids = state.ids_of(node).filter(|&id| self.admits(id));
                if state.nodes_of_id.len() == state.ids {
                    pairs.extend(ids.map(|id| (id, node)));
                } else {
                    // An id may have a nearer vector, which the walk has missed.
                    for id in ids {
                        pairs.extend(state.nodes_of_id.values(id).map(|node| (id, node)));
                    }
                }
                if pairs.len() > self.batch {
                    self.rank(&mut pairs);
                    self.pause()?;
                }
            }
            self.rank(&mut pairs);
        }
        Ok(())
    }

    /// Whether a walk is likely to cost less than a scan. It passes the nodes that are not
    /// admitted too, so its cost grows as a filter gets more selective, while a scan's falls.
    fn walk_pays(&self, ef: usize) -> bool {
        let nodes = self.state.nodes.len() as usize - self.state.vacant.len();
        let distances = ef.saturating_mul(DISTANCES_PER_CANDIDATE).saturating_mul(nodes);
        self.admitted > ALWAYS_SCANNED
            && ef <= MAX_EF
            && (distances / self.admitted).max(ef) < self.admitted.min(nodes)
    }

    /// Answers from the graph. Returns false if the query needs a scan instead.
    fn try_graph(&mut self, goal: Goal, mut ef: usize) -> Result<bool, QueryError> {
        if self.state.graph.is_none() || !self.walk_pays(ef) || !self.point.vector.is_moderate() {
            return Ok(false);
        }
        let began = self.state.changes;
        let unlinked: Vec<u32> = {
            let backlog = self.state.backlog.lock();
            if backlog.len() > self.admitted / 2 {
                return Ok(false);
            }
            backlog.waiting.iter().chain(&backlog.linking).copied().collect()
        };
        let mut precision = Precision::Codes;
        loop {
            let found = self.walk(ef, precision)?;
            if found.len() < ef {
                return Ok(false);
            }
            if precision == Precision::Codes && self.is_blurred(&found) {
                precision = Precision::Exact;
                ef *= 2;
                continue;
            }
            let nodes: Vec<u32> = found.iter().map(|scored| scored.node()).collect();
            self.rank_nodes(&nodes)?;
            if self.has_reached(goal, &nodes) {
                break;
            }
            ef = ef.saturating_mul(3);
            if !self.walk_pays(ef) {
                return Ok(false);
            }
        }
        self.rank_nodes(&unlinked)?;

        // There is no pause from here on, so no change can slip through.
        let mut pairs = Vec::new();
        for id in self.state.changed_since(began).filter(|&id| self.admits(id)) {
            pairs.extend(self.state.nodes_of_id.values(id).map(|node| (id, node)));
        }
        self.rank(&mut pairs);
        Ok(true)
    }

    /// The `ef` nearest admitted nodes that a walk finds. It gives up and returns none when it
    /// costs more than a scan, as happens when a filter admits nothing near the query.
    fn walk(&mut self, ef: usize, precision: Precision) -> Result<Vec<Scored>, QueryError> {
        self.pause()?;
        let graph = self.state.hnsw();
        let Some(entry) = graph.entry() else { return Ok(Vec::new()) };
        if precision == Precision::Codes {
            let target = self.state.storage.toward(&self.point, precision);
            return self.walk_layer(descend(graph, &target, entry, 0), 0, ef, precision);
        }
        // Among tight clusters, a greedy descent often ends in the wrong one.
        let mut start = entry;
        for level in (1..=graph.level(entry)).rev() {
            let found = self.walk_layer(start, level, ef, precision)?;
            start = found.first().map_or(start, |scored| scored.node());
        }
        self.walk_layer(start, 0, ef, precision)
    }

    fn walk_layer(
        &mut self,
        start: u32,
        level: usize,
        ef: usize,
        precision: Precision,
    ) -> Result<Vec<Scored>, QueryError> {
        let mut walk = Walk::new(self.state.hnsw(), start, level, ef);
        loop {
            let state = &*self.state;
            let admits_all = level > 0 || (self.search.filter.is_none() && state.dead.is_empty());
            let admits = |node| admits_all || state.ids_of(node).any(|id| self.admits(id));
            if walk.step(state.hnsw(), &state.storage.toward(&self.point, precision), admits) {
                return Ok(walk.finish());
            }
            if walk.measured() > self.admitted {
                return Ok(Vec::new());
            }
            self.pause()?;
        }
    }

    /// Whether the candidates' distances differ by little more than the noise of their codes. That
    /// happens to a tight cluster far from the query, where the codes lead a walk astray.
    fn is_blurred(&self, found: &[Scored]) -> bool {
        let middle = found[found.len() / 2];
        let last = found[found.len() - 1];
        let probe = self.state.storage.toward(&self.point, Precision::Codes);
        last.node() < self.state.nodes.len()
            && last.distance() - middle.distance() < 2.0 * probe.noise(last.node())
    }

    /// Whether a walk that has found `nodes` was wide enough.
    fn has_reached(&mut self, goal: Goal, nodes: &[u32]) -> bool {
        match goal {
            // Several nodes can belong to one id.
            Goal::Nearest(k) => {
                if self.results.limit() == f64::INFINITY {
                    self.cut();
                }
                self.results.len() >= k
            }
            // A walk is least reliable for its farthest nodes, so half must lie outside.
            Goal::Within { horizon, .. } => {
                let middle = nodes[nodes.len() / 2];
                middle < self.state.nodes.len()
                    && self.state.storage.distance(self.point.vector, middle) > horizon
            }
        }
    }
}
