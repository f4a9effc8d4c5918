//! T-digests (Dunning and Ertl, 2019), which estimate the quantiles of a stream of numbers.
//!
//! A digest is a sorted list of centroids, each the mean of some values and their number. A new
//! value is a centroid of its own. When the list is full, it is compressed: neighbors are joined,
//! and the nearer they are to the median the more of them. The first and the last centroid are
//! never joined, so they are the minimum and the maximum.
//!
//! Reads answer from a compressed copy, which is kept until the next write. The list is saved as it
//! is, so neither reads nor snapshots affect later results.

mod centroids;
mod commands;
mod saved;
mod summary;

use centroids::{Centroid, Centroids};
use libm::log as ln;
use std::f64::consts::TAU;
use std::sync::OnceLock;
use summary::Summary;

/// A full digest then has 600,010 centroids, which a read or a write may have to go through.
const COMPRESSION_MAX: u64 = 100_000;
/// The most observations. Replies have them as signed numbers.
const WEIGHT_MAX: u64 = i64::MAX.cast_unsigned();

/// A t-digest.
#[derive(Clone, Debug)]
pub struct TDigest {
    compression: u64,
    centroids: Centroids,
    compressions: u64,
    /// The centroids and their weight after the last compression or load. Only for TDIGEST.INFO.
    merged: (usize, u64),
    summary: OnceLock<Summary>,
}

/// The observations of a digest would exceed [`WEIGHT_MAX`].
struct Overflow;

impl TDigest {
    /// An empty digest; `None` if the compression is out of range.
    fn new(compression: u64) -> Option<TDigest> {
        (1..=COMPRESSION_MAX).contains(&compression).then(|| TDigest {
            compression,
            centroids: Centroids::default(),
            compressions: 0,
            merged: (0, 0),
            summary: OnceLock::new(),
        })
    }

    /// The most centroids, as in Redis.
    fn capacity(&self) -> usize {
        6 * self.compression as usize + 10
    }

    fn check_room(&self, weight: u64) -> Result<(), Overflow> {
        if weight > WEIGHT_MAX - self.centroids.weight() { Err(Overflow) } else { Ok(()) }
    }

    /// Adds a centroid for whose weight there is room.
    #[inline]
    fn add(&mut self, centroid: Centroid) {
        self.summary.take();
        if self.centroids.len() + 1 >= self.capacity() {
            self.compress();
        }
        self.centroids.insert(centroid);
    }

    /// Adds the observations of another digest to one that the same command has made.
    fn absorb(&mut self, other: &TDigest) -> Result<(), Overflow> {
        self.check_room(other.centroids.weight())?;
        if self.centroids.len() > self.merged.0 && self.centroids.weight() > 1 {
            self.compress();
        }
        other.compressed().into_iter().for_each(|centroid| self.add(centroid));
        Ok(())
    }

    #[cold]
    fn compress(&mut self) {
        self.centroids = Centroids::of_sorted(self.compressed());
        self.compressions = self.compressions.wrapping_add(1);
        self.note_merged();
    }

    fn note_merged(&mut self) {
        self.merged = (self.centroids.len(), self.centroids.weight());
    }

    /// The centroids after a compression. Another compression would leave them as they are.
    fn compressed(&self) -> Vec<Centroid> {
        let mut compression = self.compression as f64;
        loop {
            let joined = join(&self.centroids, compression);
            // The smallest capacities do not suffice for every distribution of weights.
            if joined.len() + 1 < self.capacity() {
                return joined;
            }
            compression /= 2.0;
        }
    }

    /// `None` if it is empty.
    fn summary(&self) -> Option<&Summary> {
        let summarize = || Summary::new(&self.compressed());
        (self.centroids.len() > 0).then(|| self.summary.get_or_init(summarize))
    }
}

/// Joins neighbors while their weight is at most proportional to q (1 - q), for the quantiles q of
/// both their ends. The factor is that of Redis.
fn join(centroids: &Centroids, compression: f64) -> Vec<Centroid> {
    let mut rest = centroids.iter();
    let Some(mut current) = rest.next() else { return Vec::new() };
    let all = centroids.weight();
    let total = all as f64;
    let scale = compression / (TAU * total * ln(total));
    // The difference is exact, so the limit is 0 only at the two ends, however large the total is.
    let limit_at = |rank: u64| (rank as f64 / total) * ((all - rank) as f64 / total);
    let mut joined = Vec::with_capacity(centroids.len().min(compression as usize + 16));
    let mut before = 0;
    let mut left_limit = 0.0;
    for next in rest {
        let weight = current.weight + next.weight;
        let size = weight as f64 * scale;
        if size <= left_limit && size <= limit_at(before + weight) {
            current = current.joined_with(next);
        } else {
            before += current.weight;
            left_limit = limit_at(before);
            joined.push(current.rounded());
            current = next;
        }
    }
    joined.push(current);
    joined
}
