//! The vectors of nodes, in their original bytes and as codes, and the distances between them.
//!
//! Storage knows neither ids nor links. It gives the graph its distances, from codes where they are
//! accurate enough and from the original bytes otherwise.

mod codes;

use codes::{Estimate, Scale};

use crate::exact::{self, Vector};
use crate::graph::{Scored, Space, Target};
use crate::options::{Algorithm, Element, Metric, Options};
use crate::pages::Pages;
use crate::simd::{self, Isa, Line};

/// The processor's own prefetcher takes over after this many cache lines of a row.
const PREFETCHED_LINES: usize = 24;

/// A valid vector with all that is derived from it. Making one needs no lock.
pub(crate) struct Point<'a> {
    pub(crate) vector: Vector<'a>,
    code: Vec<Line>,
    scale: Scale,
}

impl<'a> Point<'a> {
    pub(crate) fn new(options: &Options, bytes: &'a [u8]) -> Self {
        let vector = Vector::new(options.element, bytes);
        let (code, scale) = match options.algorithm {
            Algorithm::Flat => Default::default(),
            Algorithm::Hnsw { .. } => codes::quantize(options.element, options.metric, vector),
        };
        Point { vector, code, scale }
    }
}

/// One vector for each node.
pub(crate) struct Storage {
    element: Element,
    metric: Metric,
    isa: Isa,
    bytes: Pages<u8>,
    norms: Pages<f64>,
    /// In a flat index, the rows of codes and scales have no items.
    codes: Pages<Line>,
    scales: Pages<Scale>,
    has_codes: bool,
}

impl Storage {
    pub(crate) fn new(options: &Options) -> Self {
        let has_codes = options.algorithm != Algorithm::Flat;
        Storage {
            element: options.element,
            metric: options.metric,
            isa: Isa::best(),
            bytes: Pages::new(options.vector_size()),
            norms: Pages::new(1),
            codes: Pages::new(if has_codes { options.dimension.div_ceil(64) } else { 0 }),
            scales: Pages::new(has_codes.into()),
            has_codes,
        }
    }

    pub(crate) fn push(&mut self) {
        self.bytes.push();
        self.norms.push();
        self.codes.push();
        self.scales.push();
    }

    pub(crate) fn pop(&mut self) {
        self.bytes.pop();
        self.norms.pop();
        self.codes.pop();
        self.scales.pop();
    }

    pub(crate) fn put(&mut self, node: u32, point: &Point<'_>) {
        self.bytes.row_mut(node).copy_from_slice(point.vector.bytes);
        *self.norms.item_mut(node) = point.vector.norm;
        self.codes.row_mut(node).copy_from_slice(&point.code);
        self.scales.row_mut(node).fill(point.scale);
    }

    pub(crate) fn copy(&mut self, from: u32, to: u32) {
        let bytes = self.bytes.row(from).to_vec();
        let point = Point {
            vector: Vector { bytes: &bytes, norm: *self.norms.item(from) },
            code: self.codes.row(from).to_vec(),
            scale: self.scales.row(from).first().copied().unwrap_or_default(),
        };
        self.put(to, &point);
    }

    pub(crate) fn memory(&self) -> usize {
        self.bytes.memory() + self.norms.memory() + self.codes.memory() + self.scales.memory()
    }

    pub(crate) fn vector(&self, node: u32) -> Vector<'_> {
        Vector { bytes: self.bytes.row(node), norm: *self.norms.item(node) }
    }

    /// The distance that clients see.
    pub(crate) fn distance(&self, query: Vector<'_>, node: u32) -> f64 {
        exact::distance(self.element, self.metric, query, self.vector(node))
    }

    /// Whether the codes leave it possible that `node` is within `limit` of `query`.
    #[inline]
    pub(crate) fn may_be_within(&self, query: &Point<'_>, node: u32, limit: f64) -> bool {
        !self.has_codes
            || self.estimate(&query.code, query.scale, node).lower_bound(self.metric) <= limit
    }

    /// Starts to load what `may_be_within` or an estimate will read.
    #[inline(always)]
    pub(crate) fn prefetch(&self, node: u32) {
        self.scales.row(node).iter().for_each(simd::prefetch);
        self.codes.row(node).iter().take(PREFETCHED_LINES).for_each(simd::prefetch);
    }

    /// Starts to load what `distance` will read.
    pub(crate) fn prefetch_vector(&self, node: u32) {
        simd::prefetch(self.norms.item(node));
        self.bytes.row(node).iter().step_by(64).take(PREFETCHED_LINES).for_each(simd::prefetch);
    }

    /// Distances from `query` for a walk. They order nodes as the metric does, in other units.
    pub(crate) fn toward<'a>(&'a self, query: &'a Point<'a>, precision: Precision) -> Probe<'a> {
        let measure = if self.metric == Metric::Ip { Measure::Product } else { Measure::Gap };
        let Point { vector, ref code, scale } = *query;
        Probe { storage: self, vector, code, scale, measure, precision }
    }

    #[inline(always)]
    fn estimate(&self, code: &[Line], scale: Scale, node: u32) -> Estimate {
        let dot = self.isa.dot_codes(self.codes.row(node), code, scale.sum);
        Estimate::new(scale, *self.scales.item(node), dot)
    }
}

impl Space for Storage {
    fn around(&self, node: u32) -> impl Target {
        Probe {
            storage: self,
            vector: self.vector(node),
            code: self.codes.row(node),
            scale: *self.scales.item(node),
            measure: if self.metric == Metric::Ip { Measure::InvertedGap } else { Measure::Gap },
            precision: Precision::Codes,
        }
    }
}

/// Where a walk gets its distances.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Precision {
    Codes,
    Exact,
}

#[derive(Clone, Copy)]
enum Measure {
    /// The squared Euclidean distance; for the cosine, that of the normalized vectors.
    Gap,
    /// The negated dot product.
    Product,
    /// The gap after mapping each vector x to x / |x|^2, which links a graph for inner products.
    /// These are no metric: every node would want links to the same few long vectors. The mapping
    /// gathers the long vectors near the origin, where they are linked to each other (Zhou et al.,
    /// "Möbius Transformation for Fast Inner Product Search on Graph", 2019).
    InvertedGap,
}

/// Distances from one vector to the nodes.
pub(crate) struct Probe<'a> {
    storage: &'a Storage,
    vector: Vector<'a>,
    code: &'a [Line],
    scale: Scale,
    measure: Measure,
    precision: Precision,
}

impl Probe<'_> {
    /// The standard deviation of the distance to `node` when it comes from codes.
    pub(crate) fn noise(&self, node: u32) -> f32 {
        self.storage.estimate(self.code, self.scale, node).noise(self.storage.metric)
    }

    #[inline(always)]
    fn estimated(&self, estimate: Estimate, node: u32) -> f32 {
        let distance = match self.measure {
            _ if self.precision == Precision::Exact => None,
            Measure::Gap => estimate.squared_gap(),
            Measure::Product => estimate.dot().map(|dot| -dot),
            Measure::InvertedGap => {
                let squares = self.scale.square * self.storage.scales.item(node).square;
                estimate.squared_gap().map(|gap| gap / squares)
            }
        };
        distance.unwrap_or_else(|| self.exact(node))
    }

    #[cold]
    fn exact(&self, node: u32) -> f32 {
        let element = self.storage.element;
        let (a, b) = (self.vector, self.storage.vector(node));
        let distance = match self.measure {
            Measure::Gap if self.storage.metric == Metric::Cosine => {
                2.0 * exact::cosine(element, a, b)
            }
            Measure::Gap => exact::squared_l2(element, a, b),
            Measure::Product => -exact::dot(element, a, b),
            Measure::InvertedGap => exact::squared_l2(element, a, b) / (a.norm * b.norm).powi(2),
        };
        // This also replaces a NaN.
        (distance as f32).min(f32::MAX)
    }
}

impl Target for Probe<'_> {
    fn distance(&self, node: u32) -> f32 {
        self.estimated(self.storage.estimate(self.code, self.scale, node), node)
    }

    fn score(&self, nodes: &[u32], out: &mut Vec<Scored>) {
        let Storage { isa, codes, scales, .. } = self.storage;
        nodes.iter().for_each(|&node| self.storage.prefetch(node));
        out.clear();
        let (fours, rest) = nodes.as_chunks::<4>();
        for &[a, b, c, d] in fours {
            let rows = [codes.row(a), codes.row(b), codes.row(c), codes.row(d)];
            let dots = isa.dot_four_codes(rows, self.code, self.scale.sum);
            out.extend([a, b, c, d].into_iter().zip(dots).map(|(node, dot)| {
                let estimate = Estimate::new(self.scale, *scales.item(node), dot);
                Scored::new(self.estimated(estimate, node), node)
            }));
        }
        out.extend(rest.iter().map(|&node| Scored::new(self.distance(node), node)));
    }
}
