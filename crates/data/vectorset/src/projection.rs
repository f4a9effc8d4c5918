//! The matrix with which REDUCE shortens vectors.

use crate::element::text_item;
use std::sync::Arc;
use tessera_datatype::Item;

/// A row of little-endian floats for each component of the result.
#[derive(Clone, Debug)]
pub(crate) struct Projection {
    input_dimension: usize,
    matrix: Arc<[u8]>,
}

impl Projection {
    /// The bytes of a matrix.
    pub(crate) fn size(input_dimension: usize, dimension: usize) -> usize {
        input_dimension.saturating_mul(dimension).saturating_mul(size_of::<f32>())
    }

    /// The matrix that Redis makes: the first rows of a scaled Hadamard matrix.
    pub(crate) fn new(input_dimension: usize, dimension: usize) -> Projection {
        let scale = (1.0 / (input_dimension as f64).sqrt()) as f32;
        let mut matrix: Arc<[u8]> =
            std::iter::repeat_n(0, Projection::size(input_dimension, dimension)).collect();
        let entries = Arc::get_mut(&mut matrix).expect("it is new").as_chunks_mut().0;
        for (row, entries) in entries.chunks_mut(input_dimension).enumerate() {
            for (column, entry) in entries.iter_mut().enumerate() {
                let is_positive = (row & column).count_ones().is_multiple_of(2);
                *entry = if is_positive { scale } else { -scale }.to_le_bytes();
            }
        }
        Projection { input_dimension, matrix }
    }

    /// A saved matrix, which may have any entries. The caller checks its size.
    pub(crate) fn of_saved(input_dimension: usize, matrix: &[u8]) -> Projection {
        Projection { input_dimension, matrix: matrix.into() }
    }

    pub(crate) fn input_dimension(&self) -> usize {
        self.input_dimension
    }

    pub(crate) fn item(&self) -> Item<'_> {
        text_item(&self.matrix, 0..self.matrix.len())
    }

    pub(crate) fn memory(&self) -> usize {
        self.matrix.len()
    }

    pub(crate) fn unshare(&mut self) {
        Arc::make_mut(&mut self.matrix);
    }

    /// Shortens a vector. The products are added one by one, so that the bits equal those of Redis.
    pub(crate) fn apply(&self, input: &[f32]) -> Vec<f32> {
        let product = |row: &[[u8; 4]]| {
            row.iter().zip(input).fold(0.0, |sum, (&entry, x)| sum + f32::from_le_bytes(entry) * x)
        };
        self.matrix.as_chunks().0.chunks(self.input_dimension).map(product).collect()
    }
}
