//! A t-digest as a type of the keyspace.
//!
//! | form | layout |
//! | --- | --- |
//! | RDB | the header; the means of all centroids; their weights |
//! | header | doubles: compression, minimum, maximum; integers: capacity, merged and unmerged |
//! | | centroids, compressions; doubles: merged and unmerged weight |
//! | first part | compression, compressions |
//! | later part | the next centroids, each as two doubles: mean, weight |
//!
//! Redis compresses a digest before it saves it, and cannot load unmerged centroids. We save all
//! centroids as merged ones instead. They are sorted, which is all that Redis needs.

use super::centroids::{Centroid, Centroids};
use super::summary::Summary;
use super::{TDigest, WEIGHT_MAX, commands};
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress, STEP_BYTES,
};

const STEP_CENTROIDS: usize = STEP_BYTES / size_of::<Centroid>();
const BAD_COMPRESSION: &str = "a t-digest's compression is out of range";
const TOO_MANY: &str = "a t-digest has too many centroids";

impl DataType for TDigest {
    const NAME: &'static str = "TDIS-TYPE";
    const VERSIONS: &'static [u16] = &[0];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.full_bytes().max(self.allocated())
    }

    fn allocated(&self) -> usize {
        self.centroids.memory() + self.summary.get().map_or(0, Summary::memory)
    }

    fn allocated_for(_: &Item<'_>) -> usize {
        size_of::<f64>()
    }

    fn unshare(&mut self) {
        self.summary.take();
        self.centroids.unshare();
    }

    fn defrag(&mut self, _: &mut Cursor, defrag: &mut Defrag) -> bool {
        self.summary.take();
        self.centroids.defrag(defrag);
        false
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if progress.phase == 0 && progress.index == 0 {
            self.save_header(put);
        }
        let is_means = progress.phase == 0;
        let has_more = self.visit(&mut progress.index, &mut |centroid| {
            put(Item::Double(if is_means { centroid.mean } else { centroid.weight as f64 }));
        });
        if !has_more {
            progress.phase += 1;
            progress.index = 0;
        }
        has_more || is_means
    }

    fn load(_: u16, items: &mut Items) -> Result<TDigest, &'static str> {
        let mut digest = TDigest::new(items.double()? as u64).ok_or(BAD_COMPRESSION)?;
        let min = items.double()?;
        let _max = items.double()?;
        let _capacity = items.unsigned()?;
        let merged = items.unsigned()?;
        let unmerged = items.unsigned()?;
        digest.compressions = items.unsigned()?;
        let _weights = [items.double()?, items.double()?];
        if merged > digest.capacity() as u64 {
            return Err(TOO_MANY);
        }
        let mut pairs = Vec::new();
        for _ in 0..merged {
            pairs.push((items.double()?, 0.0));
        }
        for (_, weight) in &mut pairs {
            *weight = items.double()?;
        }
        if merged == 0 && unmerged == 1 {
            // Redis does not merge a single observation, so it saves it only as the minimum.
            pairs.push((min, 1.0));
        }
        digest.append(&pairs)?;
        Ok(digest)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            put(Item::Unsigned(self.compression));
            put(Item::Unsigned(self.compressions));
            return true;
        }
        self.visit(&mut progress.index, &mut |centroid| {
            put(Item::Double(centroid.mean));
            put(Item::Double(centroid.weight as f64));
        })
    }

    fn load_first_part(items: &mut Items) -> Result<TDigest, &'static str> {
        let digest = TDigest::new(items.unsigned()?).ok_or(BAD_COMPRESSION)?;
        Ok(TDigest { compressions: items.unsigned()?, ..digest })
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        let mut pairs = Vec::new();
        while !items.is_empty() {
            pairs.push((items.double()?, items.double()?));
        }
        self.append(&pairs)
    }
}

impl TDigest {
    /// The bytes of its centroids when it is full.
    pub(super) fn full_bytes(&self) -> usize {
        self.capacity() * size_of::<Centroid>()
    }

    fn save_header(&self, put: &mut dyn FnMut(Item<'_>)) {
        put(Item::Double(self.compression as f64));
        put(Item::Double(self.centroids.iter().next().map_or(f64::MAX, |it| it.mean)));
        put(Item::Double(self.centroids.max().unwrap_or(f64::MIN)));
        for number in [self.capacity() as u64, self.centroids.len() as u64, 0, self.compressions] {
            put(Item::Unsigned(number));
        }
        // Redis converts it to an integer, so it must not be rounded up to 2^63.
        let total = Centroid { mean: 0.0, weight: self.centroids.weight() }.rounded();
        put(Item::Double(total.weight as f64));
        put(Item::Double(0.0));
    }

    /// Shows a step's worth of centroids from position `next` on, and returns whether more follow.
    fn visit(&self, next: &mut u64, see: &mut dyn FnMut(Centroid)) -> bool {
        self.centroids.iter_from(*next as usize).take(STEP_CENTROIDS).for_each(see);
        *next += STEP_CENTROIDS as u64;
        *next < self.centroids.len() as u64
    }

    /// Appends means with their weights.
    fn append(&mut self, pairs: &[(f64, f64)]) -> Result<(), &'static str> {
        let len = self.centroids.len() + pairs.len();
        if len > self.capacity() {
            return Err(TOO_MANY);
        }
        let mut all = Vec::with_capacity(len);
        all.extend(self.centroids.iter());
        let mut room = WEIGHT_MAX - self.centroids.weight();
        for &(mean, weight) in pairs {
            if !mean.is_finite() || weight.is_nan() || weight < 0.0 {
                return Err("a t-digest has an invalid centroid");
            }
            let weight = weight as u64;
            room = room.checked_sub(weight).ok_or("a t-digest has too many observations")?;
            // In Redis, rounding can put a mean below its predecessor, and a weight can be 0.
            let lowest = all.last().map_or(mean, |it| it.mean);
            if weight > 0 {
                all.push(Centroid { mean: if mean < lowest { lowest } else { mean }, weight });
            }
        }
        self.centroids = Centroids::of_sorted(all);
        self.summary.take();
        self.note_merged();
        Ok(())
    }
}
