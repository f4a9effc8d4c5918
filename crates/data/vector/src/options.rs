//! The options of an index, and the validation of vectors.

use crate::exact::{self, Vector};

/// The largest dimension. Dot products of 8-bit codes stay within 32 bits up to here.
pub const MAX_DIMENSION: usize = 32_768;

/// The type of a vector's components, which are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// `FLOAT32`.
    F32,
    /// `FLOAT64`.
    F64,
    /// `FLOAT16`: IEEE 754 half precision.
    F16,
    /// `BFLOAT16`: the upper half of a `FLOAT32`.
    BF16,
    /// `INT8`.
    I8,
    /// `UINT8`.
    U8,
}

impl Element {
    /// The bytes of one component.
    pub fn size(self) -> usize {
        match self {
            Element::F64 => 8,
            Element::F32 => 4,
            Element::F16 | Element::BF16 => 2,
            Element::I8 | Element::U8 => 1,
        }
    }

    /// Appends `number`, rounded to this type. Returns false, and appends nothing, if it is out of
    /// range, or if it has a fraction and the type is an integer.
    pub fn encode(self, number: f64, out: &mut Vec<u8>) -> bool {
        let single = number as f32;
        let is_integer = number.fract() == 0.0;
        match self {
            Element::F64 if number.is_finite() => out.extend(number.to_le_bytes()),
            Element::F32 if single.is_finite() => out.extend(single.to_le_bytes()),
            Element::F16 if number.abs() < 65_520.0 => out.extend(to_half(number).to_le_bytes()),
            Element::BF16 if single.abs() < f32::from_bits(0x7f7f_8000) => {
                let bits = single.to_bits();
                let rounded = (bits + 0x7fff + (bits >> 16 & 1)) >> 16;
                out.extend((rounded as u16).to_le_bytes());
            }
            Element::I8 if is_integer && (-128.0..=127.0).contains(&number) => {
                out.push(number as i8 as u8);
            }
            Element::U8 if is_integer && (0.0..=255.0).contains(&number) => out.push(number as u8),
            _ => return false,
        }
        true
    }

    fn are_finite(self, bytes: &[u8]) -> bool {
        // An exponent of all ones marks an infinity or a NaN. It lies in the last two bytes.
        fn check<const N: usize>(bytes: &[u8], exponent: u16) -> bool {
            let top = |c: &[u8; N]| u16::from_le_bytes([c[N - 2], c[N - 1]]);
            bytes.as_chunks().0.iter().fold(true, |all, c| all & (top(c) & exponent != exponent))
        }
        match self {
            Element::F64 => check::<8>(bytes, 0x7ff0),
            Element::F32 => check::<4>(bytes, 0x7f80),
            Element::F16 => check::<2>(bytes, 0x7c00),
            Element::BF16 => check::<2>(bytes, 0x7f80),
            Element::I8 | Element::U8 => true,
        }
    }
}

/// Rounds a number within the range of half precision to the nearest value, ties to even.
fn to_half(number: f64) -> u16 {
    let exponent = ((number.abs().to_bits() >> 52) as i32 - 1023).max(-14);
    let per_unit = f64::from_bits(((1023 + 10 - exponent) as u64) << 52);
    // The leading one of a normal number carries into the exponent's field.
    let units = (number.abs() * per_unit).round_ties_even() as u16;
    u16::from(number.is_sign_negative()) << 15 | ((((exponent + 14) as u16) << 10) + units)
}

/// How distances are measured. They are the ones that Redis reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The squared Euclidean distance.
    L2,
    /// One minus the dot product.
    Ip,
    /// One minus the cosine. A vector of zeros is at distance 1 from everything.
    Cosine,
}

/// How an index is searched.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    /// Every query scans all vectors.
    Flat,
    /// Queries walk a graph, unless a scan costs less.
    Hnsw {
        /// The links of a node in each upper layer; twice as many in the lowest. A value outside
        /// 4 to 128 counts as the nearest within.
        m: usize,
        /// The candidates for the links of a new node. At most 4,096 are used.
        ef_construction: usize,
        /// The candidates of a query that does not name its own number.
        ef_runtime: usize,
        /// How far a range query looks beyond its radius, as a fraction of it.
        epsilon: f64,
    },
}

/// The fixed properties of an index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Options {
    /// The components of a vector, from 1 to [`MAX_DIMENSION`].
    pub dimension: usize,
    /// The type of the components.
    pub element: Element,
    /// How distances are measured.
    pub metric: Metric,
    /// How the index is searched.
    pub algorithm: Algorithm,
}

impl Options {
    /// The bytes of one vector.
    pub fn vector_size(&self) -> usize {
        self.dimension * self.element.size()
    }

    /// Checks that `vector` is exactly one vector of finite numbers.
    pub fn validate(&self, vector: &[u8]) -> Result<(), InvalidVector> {
        if vector.len() != self.vector_size() {
            return Err(InvalidVector::Size { actual: vector.len(), expected: self.vector_size() });
        }
        if self.element.are_finite(vector) { Ok(()) } else { Err(InvalidVector::NotFinite) }
    }

    /// The distance from `query` to the nearest of `vectors`, exactly as an index reports it.
    /// `None` if there is no valid vector, or if the query is invalid.
    pub fn distance(&self, query: &[u8], vectors: &[u8]) -> Option<f64> {
        self.validate(query).ok()?;
        let query = Vector::new(self.element, query);
        let valid = vectors.chunks(self.vector_size()).filter(|v| self.validate(v).is_ok());
        valid
            .map(|v| {
                exact::distance(self.element, self.metric, query, Vector::new(self.element, v))
            })
            .reduce(f64::min)
    }
}

/// Why bytes are not a vector of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidVector {
    /// The length does not fit the dimension and the element type.
    #[error("vector blob size ({actual}) does not match index's expected size ({expected})")]
    Size {
        /// The bytes given.
        actual: usize,
        /// The bytes of one vector.
        expected: usize,
    },
    /// A component is infinite or not a number.
    #[error("vector contains a value that is not a finite number")]
    NotFinite,
}
