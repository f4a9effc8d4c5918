//! The three forms in which Redis stores the vectors of a vector set.
//!
//! A vector is divided by its norm first. The arithmetic has single precision and a fixed order, so
//! that the bytes equal those of Redis on every processor.

/// The form of the stored components.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quantization {
    /// Little-endian floats.
    Float,
    /// Signed bytes, in which 127 stands for the largest magnitude.
    Byte,
    /// A bit that is set for a positive component, from the lowest on, padded to 64.
    Bit,
}

/// A vector as it is stored and saved.
#[derive(Clone, Copy, Debug)]
pub struct StoredVector<'a> {
    /// The components of the normalized vector.
    pub bytes: &'a [u8],
    /// The Euclidean norm of the original, or 1 if that is 0.
    pub norm: f32,
    /// The magnitude that a byte of 127 stands for. It is 0 in the other forms.
    pub range: f32,
}

impl Quantization {
    /// The bytes of a vector.
    pub(super) fn size(self, dimension: usize) -> usize {
        match self {
            Quantization::Float => 4 * dimension,
            Quantization::Byte => dimension,
            Quantization::Bit => dimension.div_ceil(64) * 8,
        }
    }

    /// The stored form of a vector, whose bytes are appended to an empty buffer.
    pub(super) fn encode<'a>(self, original: &[f32], bytes: &'a mut Vec<u8>) -> StoredVector<'a> {
        let norm = norm(original);
        let components: Vec<f32> = original.iter().map(|c| portable_nan(c / norm)).collect();
        let mut range = 0.0;
        match self {
            Quantization::Float => bytes.extend(components.iter().flat_map(|c| c.to_le_bytes())),
            Quantization::Byte => {
                range = components.iter().fold(0.0, |largest, c| c.abs().max(largest));
                let factor = 127.0 / range;
                bytes.extend(components.iter().map(|c| nearest_byte(c * factor)));
            }
            Quantization::Bit => {
                bytes.resize(self.size(original.len()), 0);
                for (at, &component) in components.iter().enumerate() {
                    bytes[at / 8] |= u8::from(component > 0.0) << (at % 8);
                }
            }
        }
        StoredVector { bytes, norm, range }
    }

    /// The original components, as far as they are known. Bits give 1 and -1.
    pub(super) fn decode(self, vector: StoredVector<'_>, dimension: usize) -> Vec<f32> {
        let StoredVector { bytes, norm, range } = vector;
        match self {
            Quantization::Float => {
                bytes.as_chunks().0.iter().map(|&c| f32::from_le_bytes(c) * norm).collect()
            }
            Quantization::Byte => {
                bytes.iter().map(|c| f32::from(c.cast_signed()) * range / 127.0 * norm).collect()
            }
            Quantization::Bit => {
                let sign = |at: usize| if bytes[at / 8] >> (at % 8) & 1 == 1 { 1.0 } else { -1.0 };
                (0..dimension).map(sign).collect()
            }
        }
    }
}

/// The squares are added in groups of four.
fn norm(components: &[f32]) -> f32 {
    let (fours, rest) = components.as_chunks::<4>();
    let groups = fours.iter().map(|[a, b, c, d]| a * a + b * b + c * c + d * d);
    let square = groups.chain(rest.iter().map(|c| c * c)).fold(0.0, |sum, term| sum + term);
    if square == 0.0 { 1.0 } else { portable_nan(square.sqrt()) }
}

/// Processors give different bits to a NaN, and replicas must store the same.
fn portable_nan(number: f32) -> f32 {
    if number.is_nan() { f32::from_bits(0x7fc0_0000) } else { number }
}

/// Rounds halves away from zero. The sum is exact in double precision, and needs no library call.
fn nearest_byte(number: f32) -> u8 {
    let number = if number.is_finite() { f64::from(number) } else { 0.0 };
    ((number + 0.5_f64.copysign(number)) as i8).cast_unsigned()
}
