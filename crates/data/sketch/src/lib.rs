//! Cuckoo filters, count-min sketches, top-k and t-digest, with their commands.
//!
//! Each summarizes a stream in little memory, and answers approximately. Hashes and saved forms are
//! RedisBloom's, so values move between Tessera and Redis in both directions.
//!
//! Deliberately not here: anything that could make a replica differ from its primary. Top-k draws
//! its random numbers from its saved state, reads never merge a t-digest, and logarithms come
//! from `libm`, because the last bit of `f64::ln` varies by platform.

mod arguments;
mod count_min;
mod cuckoo;
mod table;
mod tdigest;
mod top_k;

pub use count_min::CountMin;
pub use cuckoo::Cuckoo;
pub use tdigest::TDigest;
pub use top_k::TopK;

/// The most bytes of a value's tables. Bloom filters have the same limit.
const BYTES_MAX: u64 = 3 << 30;
/// The most rows of a count-min or top-k sketch. Each item is hashed once for each row.
const DEPTH_MAX: u64 = 1 << 16;
