//! The vectors of a vector set, and the distances between them.
//!
//! There are two distances, both from 0 to 2. Clients see that of Redis, which takes rounded
//! vectors for unit vectors. Its error can exceed the gaps between close vectors, so the graph uses
//! 1 minus the true cosine of what is stored.

use tessera_datatype::{Defrag, SharedRows};

use super::quantize::{Quantization, StoredVector};
use crate::graph::{Scored, Space, Target};
use crate::options::Element;
use crate::simd::{self, Isa, Line, Sum, Term};

/// The processor's own prefetcher takes over after this many cache lines of a row.
const PREFETCHED_LINES: usize = 24;

/// A normalized vector has a range of at least 1/256. One below this was too short to normalize.
const LEAST_RANGE: f32 = 1e-6;

/// The numbers that go with a row.
#[derive(Clone, Copy, Default)]
struct Scale {
    norm: f32,
    range: f32,
    /// The factor that makes the row a unit vector. It is 0 if the row has no direction, because it
    /// is zero or not finite.
    unit: f32,
    /// The sum of the bytes, which a kernel needs.
    sum: i32,
}

/// A vector that is ready to be stored or compared.
pub(super) struct Point {
    row: Vec<Line>,
    scale: Scale,
}

/// One vector for each node.
#[derive(Clone)]
pub(super) struct Vectors {
    pub(super) quantization: Quantization,
    pub(super) dimension: usize,
    isa: Isa,
    /// Each row is filled up with zeros.
    rows: SharedRows<Line>,
    scales: SharedRows<Scale>,
}

impl Vectors {
    pub(super) fn new(quantization: Quantization, dimension: usize) -> Self {
        let rows = SharedRows::new(quantization.size(dimension).div_ceil(size_of::<Line>()));
        Vectors { quantization, dimension, isa: Isa::best(), rows, scales: SharedRows::new(1) }
    }

    /// The bytes of a stored vector.
    pub(super) fn size(&self) -> usize {
        self.quantization.size(self.dimension)
    }

    pub(super) fn quantize(&self, components: &[f32]) -> Point {
        assert_eq!(components.len(), self.dimension, "the caller checks the dimension");
        self.point(self.quantization.encode(components, &mut Vec::new()))
    }

    /// The point of a vector that has the right size, but may come from anywhere.
    pub(super) fn point(&self, vector: StoredVector<'_>) -> Point {
        let is_byte = self.quantization == Quantization::Byte;
        // The kernels cannot multiply -128, which quantizing never gives.
        let least = if is_byte { -127 } else { i8::MIN };
        let mut row = vec![Line::default(); self.rows.width()];
        for (line, bytes) in row.iter_mut().zip(vector.bytes.chunks(size_of::<Line>())) {
            for (place, byte) in line.0.iter_mut().zip(bytes) {
                *place = byte.cast_signed().max(least);
            }
        }
        let mut scale = Scale { norm: vector.norm, ..Scale::default() };
        if is_byte {
            scale.range = vector.range;
            scale.sum = row.iter().map(|it| it.0.iter().map(|&c| i32::from(c)).sum::<i32>()).sum();
        }
        let square = self.product(&row, &row, scale.sum);
        if square.is_normal() && (!is_byte || scale.range > LEAST_RANGE) {
            scale.unit = 1.0 / square.sqrt();
        }
        Point { row, scale }
    }

    pub(super) fn push(&mut self, point: &Point) {
        self.rows.push().copy_from_slice(&point.row);
        self.scales.push()[0] = point.scale;
    }

    pub(super) fn put(&mut self, node: u32, point: &Point) {
        self.rows.row_mut(node as usize).copy_from_slice(&point.row);
        self.scales.row_mut(node as usize)[0] = point.scale;
    }

    /// Drops the vector of `node`, and gives its number to the last one.
    pub(super) fn swap_remove(&mut self, node: u32) {
        let last = self.rows.len() as u32 - 1;
        self.put(node, &Point { row: self.row(last).to_vec(), scale: self.scale(last) });
        self.rows.pop();
        self.scales.pop();
    }

    #[inline(always)]
    fn row(&self, node: u32) -> &[Line] {
        self.rows.row(node as usize)
    }

    #[inline(always)]
    fn scale(&self, node: u32) -> Scale {
        self.scales.row(node as usize)[0]
    }

    pub(super) fn stored(&self, node: u32) -> StoredVector<'_> {
        let Scale { norm, range, .. } = self.scale(node);
        StoredVector { bytes: &Line::bytes(self.row(node))[..self.size()], norm, range }
    }

    pub(super) fn toward<'a>(&'a self, point: &'a Point) -> Probe<'a> {
        Probe { vectors: self, row: &point.row, scale: point.scale }
    }

    #[inline]
    pub(super) fn probe(&self, node: u32) -> Probe<'_> {
        Probe { vectors: self, row: self.row(node), scale: self.scale(node) }
    }

    /// The dot product of two rows. For bits, it is the number of those that differ.
    #[inline(always)]
    fn product(&self, a: &[Line], b: &[Line], sum_of_b: i32) -> f32 {
        match self.quantization {
            Quantization::Byte => self.isa.dot_codes(a, b, sum_of_b) as f32,
            Quantization::Bit => self.isa.differing_bits(a, b) as f32,
            Quantization::Float => {
                let sum = Sum { element: Element::F32, term: Term::Product, double: false };
                let size = 4 * self.dimension;
                self.isa.sum(sum, &Line::bytes(a)[..size], &Line::bytes(b)[..size]) as f32
            }
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.rows.memory() + self.scales.memory()
    }

    pub(super) fn unshare(&mut self) {
        self.rows.unshare();
        self.scales.unshare();
    }

    /// As [`SharedRows::defrag`], for the rows.
    pub(super) fn defrag_rows(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        self.rows.defrag(next_page, defrag, &mut |_, _| {})
    }

    /// As [`SharedRows::defrag`], for the scales.
    pub(super) fn defrag_scales(&mut self, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        self.scales.defrag(next_page, defrag, &mut |_, _| {})
    }
}

impl Space for Vectors {
    #[inline]
    fn around(&self, node: u32) -> impl Target {
        self.probe(node)
    }
}

/// Distances from one vector to the nodes.
pub(super) struct Probe<'a> {
    vectors: &'a Vectors,
    row: &'a [Line],
    scale: Scale,
}

impl Probe<'_> {
    #[inline(always)]
    fn product(&self, node: u32) -> f32 {
        self.vectors.product(self.vectors.row(node), self.row, self.scale.sum)
    }

    /// The distance that clients see. For floats, rounding can take it slightly below 0.
    pub(super) fn reported(&self, node: u32) -> f32 {
        let product = self.product(node);
        let distance = match self.vectors.quantization {
            Quantization::Bit => self.of_product(product, node),
            Quantization::Float => 1.0 - product,
            Quantization::Byte => {
                let steps = self.scale.range / 127.0 * (self.vectors.scale(node).range / 127.0);
                (1.0 - product * steps).clamp(0.0, 2.0)
            }
        };
        if distance.is_finite() { distance } else { 1.0 }
    }

    /// Whether the graph cannot tell `node` from this vector.
    pub(super) fn is_twin(&self, node: u32) -> bool {
        let unit = self.vectors.scale(node).unit;
        let has_direction = unit != 0.0 || self.vectors.quantization == Quantization::Bit;
        unit == self.scale.unit
            && (!has_direction || Line::bytes(self.row) == Line::bytes(self.vectors.row(node)))
    }

    /// The distance in the graph. Vectors without a direction lie together, at a right angle to
    /// all others.
    #[inline(always)]
    fn of_product(&self, product: f32, node: u32) -> f32 {
        if self.vectors.quantization == Quantization::Bit {
            return product * 2.0 / self.vectors.dimension as f32;
        }
        let unit = self.vectors.scale(node).unit;
        if unit == 0.0 || self.scale.unit == 0.0 {
            return if unit == self.scale.unit { 0.0 } else { 1.0 };
        }
        (1.0 - product * (unit * self.scale.unit)).max(0.0)
    }
}

impl Target for Probe<'_> {
    fn distance(&self, node: u32) -> f32 {
        self.of_product(self.product(node), node)
    }

    fn score(&self, mut nodes: &[u32], out: &mut Vec<Scored>) {
        let vectors = self.vectors;
        for &node in nodes {
            if vectors.quantization != Quantization::Bit {
                vectors.scales.row(node as usize).iter().for_each(simd::prefetch);
            }
            vectors.row(node).iter().take(PREFETCHED_LINES).for_each(simd::prefetch);
        }
        out.clear();
        if vectors.quantization == Quantization::Byte {
            let (fours, rest) = nodes.as_chunks::<4>();
            for &[a, b, c, d] in fours {
                let rows = [vectors.row(a), vectors.row(b), vectors.row(c), vectors.row(d)];
                let products = vectors.isa.dot_four_codes(rows, self.row, self.scale.sum);
                let scored = |(node, dot)| Scored::new(self.of_product(dot as f32, node), node);
                out.extend([a, b, c, d].into_iter().zip(products).map(scored));
            }
            nodes = rest;
        }
        out.extend(nodes.iter().map(|&node| Scored::new(self.distance(node), node)));
    }
}
