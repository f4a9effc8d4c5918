//! A series, and the rules by which it accepts a sample.

use crate::chunks::Chunks;
use crate::labels::Identity;
use crate::rule::{Change, Rule};
use crate::{Name, Sample};
use tessera_config::series::{ChunkEncoding, DuplicatePolicy};
use tessera_datatype::Error;
use triomphe::Arc;

const TOO_OLD: Error = Error::new("ERR TSDB: Timestamp is older than retention");
const DUPLICATE: Error = Error::new(
    "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK \
     mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM",
);

/// A time series.
#[derive(Clone, Debug)]
pub struct Series {
    pub(crate) chunks: Chunks,
    pub(crate) settings: Settings,
    pub(crate) rules: Vec<Rule>,
    /// The key whose rule feeds it.
    pub(crate) source: Option<Name>,
    pub(crate) identity: Arc<Identity>,
}

/// The options that TS.ALTER can change, apart from the labels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// How far a sample may lie before the last one, in ms; 0: without limit.
    pub(crate) retention: u64,
    /// The bytes of a new chunk.
    pub(crate) chunk_size: usize,
    /// `None`, which only Redis' files have, stands for the directive.
    pub(crate) policy: Option<DuplicatePolicy>,
    /// The distance and the difference from the last sample up to which a new one is ignored.
    pub(crate) ignore: (u64, f64),
}

/// The changes that rules ask of their destinations.
pub(crate) type Changes = Vec<(Name, Change)>;

impl Series {
    pub(crate) fn new(identity: Arc<Identity>, settings: Settings, is_compressed: bool) -> Series {
        let chunks = Chunks::new(settings.chunk_size, is_compressed);
        Series { chunks, settings, rules: Vec::new(), source: None, identity }
    }

    pub(crate) fn encoding(&self) -> ChunkEncoding {
        let is_compressed = self.chunks.newest().is_compressed();
        if is_compressed { ChunkEncoding::Compressed } else { ChunkEncoding::Uncompressed }
    }

    /// The last sample, or zeros.
    #[inline]
    pub(crate) fn last_or_zero(&self) -> Sample {
        self.chunks.newest().last()
    }

    /// The oldest time within the retention. Older samples are hidden until their chunk is dropped.
    #[inline]
    pub(crate) fn kept_from(&self) -> u64 {
        match self.settings.retention {
            0 => 0,
            retention => self.last_or_zero().time.saturating_sub(retention),
        }
    }

    /// Shows the samples within the retention, as [`Chunks::scan`] does.
    pub(crate) fn scan(
        &self,
        from: u64,
        to: u64,
        is_reversed: bool,
        see: &mut dyn FnMut(&mut Vec<Sample>) -> bool,
    ) {
        self.chunks.scan(from.max(self.kept_from()), to, is_reversed, see);
    }

    /// The nearest sample that is not NaN: before `time`, or else from `time` on.
    pub(crate) fn neighbor(&self, time: u64, is_before: bool) -> Option<Sample> {
        self.neighbor_where(time, is_before, |_| true)
    }

    /// The same among the samples that pass a test.
    pub(crate) fn neighbor_where(
        &self,
        time: u64,
        is_before: bool,
        passes: impl Fn(&Sample) -> bool,
    ) -> Option<Sample> {
        let (from, to) = if is_before { (0, time.checked_sub(1)?) } else { (time, u64::MAX) };
        let mut found = None;
        self.scan(from, to, is_before, &mut |batch| {
            found = batch.iter().find(|sample| !sample.value.is_nan() && passes(sample)).copied();
            found.is_none()
        });
        found
    }

    pub(crate) fn rule_for(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|rule| *rule.destination == *destination)
    }

    /// The sample that the open bucket would give to a destination.
    pub(crate) fn latest_for(&self, destination: &[u8]) -> Option<Sample> {
        self.rule_for(destination)?.latest()
    }

    pub(crate) fn has_source(&self, key: &[u8]) -> bool {
        self.source.as_deref() == Some(key)
    }

    /// Whether a sample at `time` can change a destination.
    #[inline]
    pub(crate) fn may_compact(&self, time: u64) -> bool {
        let last = self.last_or_zero().time;
        self.rules.iter().any(|rule| !rule.is_open_at(time) || !rule.is_open_at(last))
    }

    /// The sample that is to be stored for a new one; `None` if IGNORE drops it.
    #[inline]
    pub(crate) fn admit(
        &self,
        sample: Sample,
        policy: DuplicatePolicy,
    ) -> Result<Option<Sample>, Error> {
        let Some(last) = self.chunks.last() else { return Ok(Some(sample)) };
        let (distance, difference) = self.settings.ignore;
        if policy == DuplicatePolicy::Last
            && sample.time.checked_sub(last.time).is_some_and(|it| it <= distance)
            && (sample.value - last.value).abs() <= difference
        {
            return Ok(None);
        }
        if sample.time > last.time {
            return Ok(Some(sample));
        }
        if sample.time < self.kept_from() {
            return Err(TOO_OLD);
        }
        if policy == DuplicatePolicy::Last && !sample.value.is_nan() {
            return Ok(Some(sample));
        }
        let Some(old) = self.chunks.value_at(sample.time) else { return Ok(Some(sample)) };
        let value = merge(policy, old, sample.value).ok_or(DUPLICATE)?;
        Ok(Some(Sample { value, ..sample }))
    }

    /// Stores a sample, and runs the rules.
    #[inline]
    pub(crate) fn store(&mut self, sample: Sample, changes: &mut Changes) {
        let is_appended = self.write(sample);
        for index in 0..self.rules.len() {
            let change = if is_appended {
                self.rules[index].append(sample)
            } else {
                self.correct(index, sample.time)
            };
            changes.extend(change.map(|change| (self.rules[index].destination.clone(), change)));
        }
    }

    /// Stores a sample without running the rules. Returns whether it is later than all others.
    #[inline]
    pub(crate) fn write(&mut self, mut sample: Sample) -> bool {
        // Processors differ in the bits of the NaN that they compute.
        if sample.value.is_nan() {
            sample.value = f64::from_bits(0x7ff8 << 48);
        }
        let is_appended = self.chunks.last().is_none_or(|last| last.time < sample.time);
        if is_appended {
            self.chunks.push(sample, self.settings.chunk_size, self.kept_from());
        } else {
            self.chunks.set(sample, self.settings.chunk_size);
        }
        is_appended
    }

    /// Takes another name.
    pub(crate) fn rename(&mut self, key: &[u8]) {
        self.identity = Identity::new(key, self.identity.packed_labels());
    }
}

/// The value for a time that has one already; `None` if the policy refuses.
fn merge(policy: DuplicatePolicy, old: f64, new: f64) -> Option<f64> {
    match policy {
        DuplicatePolicy::Block => None,
        DuplicatePolicy::First => Some(if old.is_nan() { new } else { old }),
        DuplicatePolicy::Last => Some(if new.is_nan() { old } else { new }),
        _ if old.is_nan() != new.is_nan() => None,
        DuplicatePolicy::Min => Some(if old < new { old } else { new }),
        DuplicatePolicy::Max => Some(if old > new { old } else { new }),
        DuplicatePolicy::Sum => Some(old + new),
    }
}
