//! A series as a type of the keyspace: its memory, its items in RDB, and its parts.
//!
//! The items of version 9 are:
//! 1. The key, retention, chunk size and encoding. The last time and value, the number of samples,
//!    and the duplicate policy. A flag and the source. The two limits of IGNORE.
//! 2. The number of labels, and their names and values.
//! 3. The number of rules. Each has its destination, duration, alignment and aggregator, the start
//!    of its open bucket, whether that has samples, and the aggregator's state.
//! 4. The number of chunks, and the chunks.
//!
//! A part has chunks up to its end. The first part has 1 to 3 before them.

use crate::aggregate::{Accumulator, Aggregator, Grid};
use crate::chunks::{Chunk, SAMPLE_BYTES};
use crate::labels::Identity;
use crate::rule::Rule;
use crate::series::Settings;
use crate::{Name, Sample, Series, commands, packed};
use tessera_config::series::{CHUNK_SIZES, DuplicatePolicy};
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress, STEP_BYTES,
};

/// The first versions that have these items.
const ENCODING_SINCE: u16 = 1;
const CHUNKS_SINCE: u16 = 2;
const POLICY_SINCE: u16 = 3;
const ALIGNMENT_SINCE: u16 = 6;
const IGNORE_SINCE: u16 = 8;
const NAN_SINCE: u16 = 9;

const UNCOMPRESSED: u64 = 1;
const COMPRESSED: u64 = 2;
const NO_BUCKET: u64 = u64::MAX;

type Loaded<T> = Result<T, &'static str>;

impl DataType for Series {
    const NAME: &'static str = "TSDB-TYPE";
    const VERSIONS: &'static [u16] = &[9, 8, 7, 6, 5, 4, 3, 2, 1, 0];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;
    const HAS_LINKS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.overhead() + self.chunks.totals().size
    }

    fn allocated(&self) -> usize {
        self.overhead() + self.chunks.totals().allocated
    }

    fn unshare(&mut self) {
        self.chunks.unshare();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        defrag.vec(&mut self.rules);
        self.chunks.defrag(&mut cursor.index, defrag)
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            self.save_head(put);
            put(Item::Unsigned(self.chunks.totals().chunks as u64));
        }
        self.save_chunks(&mut progress.index, put)
    }

    fn load(version: u16, items: &mut Items) -> Loaded<Series> {
        let mut series = Series::load_head(version, items)?;
        for _ in 0..items.unsigned()? {
            if version >= CHUNKS_SINCE {
                series.load_chunk(items)?;
            } else {
                series.write(Sample { time: items.unsigned()?, value: items.double()? });
            }
        }
        Ok(series)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if std::mem::replace(&mut progress.phase, 1) == 0 {
            self.save_head(put);
        }
        self.save_chunks(&mut progress.index, put)
    }

    fn load_first_part(items: &mut Items) -> Loaded<Series> {
        // Append-only files keep parts, so their layout stays at this version.
        let mut series = Series::load_head(NAN_SINCE, items)?;
        series.load_part(items)?;
        Ok(series)
    }

    fn load_part(&mut self, items: &mut Items) -> Loaded<()> {
        while !items.is_empty() {
            self.load_chunk(items)?;
        }
        Ok(())
    }

    fn linked_keys(&self, see: &mut dyn FnMut(&[u8])) {
        self.source.iter().for_each(|source| see(source));
        self.rules.iter().for_each(|rule| see(&rule.destination));
    }

    fn store_as(&mut self, key: &[u8]) {
        if self.identity.name() != key {
            self.rename(key);
            self.source = None;
            self.rules = Vec::new();
        }
    }
}

impl Series {
    /// Its bytes without the samples.
    fn overhead(&self) -> usize {
        size_of::<Series>()
            + self.identity.memory()
            + self.rules.capacity() * size_of::<Rule>()
            + (self.chunks.totals().chunks - 1) * size_of::<Chunk>()
    }

    fn save_head(&self, put: &mut dyn FnMut(Item<'_>)) {
        let Settings { retention, chunk_size, policy, ignore } = self.settings;
        let is_compressed = self.chunks.newest().is_compressed();
        put(Item::Text(self.identity.name().into()));
        put(Item::Unsigned(retention));
        put(Item::Unsigned(chunk_size as u64));
        put(Item::Unsigned(if is_compressed { COMPRESSED } else { UNCOMPRESSED }));
        put(Item::Unsigned(self.last_or_zero().time));
        put(Item::Double(self.last_or_zero().value));
        put(Item::Unsigned(self.chunks.totals().samples as u64));
        put(Item::Unsigned(policy.map_or(0, |policy| policy as u64 + 1)));
        put(Item::Unsigned(self.source.is_some().into()));
        if let Some(source) = &self.source {
            put(Item::Text(source[..].into()));
        }
        put(Item::Unsigned(ignore.0));
        put(Item::Double(ignore.1));
        put(Item::Unsigned(self.identity.label_count() as u64));
        for (name, value) in self.identity.labels() {
            put(Item::Text(name.into()));
            put(Item::Text(value.into()));
        }
        put(Item::Unsigned(self.rules.len() as u64));
        for rule in &self.rules {
            put(Item::Text(rule.destination[..].into()));
            put(Item::Unsigned(rule.grid.duration));
            put(Item::Unsigned(rule.grid.alignment));
            put(Item::Unsigned(rule.accumulator.aggregator() as u64 + 1));
            put(Item::Unsigned(rule.open.map_or(NO_BUCKET, |bucket| bucket.start)));
            put(Item::Unsigned(rule.accumulator.has_samples().into()));
            rule.accumulator.save(put);
        }
    }

    /// Shows a step's worth of chunks from the time `next` on, and returns whether more follow.
    fn save_chunks(&self, next: &mut u64, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let mut bytes = 0;
        for chunk in self.chunks.starting_at(*next) {
            if bytes >= STEP_BYTES {
                *next = chunk.first_time();
                return true;
            }
            bytes += size_of::<Chunk>() + chunk.size();
            chunk.save(put);
        }
        false
    }

    fn load_head(version: u16, items: &mut Items) -> Loaded<Series> {
        let name = items.bytes()?.into_owned();
        let retention = items.unsigned()?;
        let mut chunk_size = items.unsigned()?;
        let encoding = if version >= ENCODING_SINCE { items.unsigned()? } else { UNCOMPRESSED };
        let mut policy = None;
        let mut source = None;
        if version >= CHUNKS_SINCE {
            // The last sample and the number of samples follow from the chunks.
            items.unsigned()?;
            items.double()?;
            items.unsigned()?;
            policy = if version >= POLICY_SINCE { load_policy(items)? } else { None };
            source = if items.unsigned()? != 0 { Some(load_name(items)?) } else { None };
        } else {
            chunk_size = chunk_size.saturating_mul(SAMPLE_BYTES as u64);
        }
        // Old versions had no limits.
        let chunk_size =
            chunk_size.clamp(SAMPLE_BYTES as u64, (*CHUNK_SIZES.end()).into()) as usize;
        let has_ignore = version >= IGNORE_SINCE;
        let ignore = if has_ignore { (items.unsigned()?, items.double()?) } else { (0, 0.0) };
        let mut labels = Vec::new();
        for _ in 0..items.unsigned()? {
            packed::put(&mut labels, &items.bytes()?);
            packed::put(&mut labels, &items.bytes()?);
        }
        let settings = Settings { retention, chunk_size, policy, ignore };
        let is_compressed = encoding & UNCOMPRESSED == 0;
        let mut series = Series::new(Identity::new(&name, &labels), settings, is_compressed);
        series.source = source;
        for _ in 0..items.unsigned()? {
            series.rules.push(load_rule(version, items)?);
        }
        Ok(series)
    }

    fn load_chunk(&mut self, items: &mut Items) -> Loaded<()> {
        let chunk = Chunk::load(self.chunks.newest().is_compressed(), items)?;
        self.chunks.push_chunk(chunk).then_some(()).ok_or("the chunks of a time series overlap")
    }
}

fn load_name(items: &mut Items) -> Loaded<Name> {
    Ok(Name::from(&*items.bytes()?))
}

/// The word that a number stands for, counted from 1.
fn word_at(words: &[&'static str], number: u64) -> Option<&'static [u8]> {
    words.get(usize::try_from(number.checked_sub(1)?).ok()?).map(|word| word.as_bytes())
}

fn load_policy(items: &mut Items) -> Loaded<Option<DuplicatePolicy>> {
    let number = items.unsigned()?;
    let policy = word_at(DuplicatePolicy::WORDS, number).and_then(DuplicatePolicy::of);
    if policy.is_none() && number != 0 {
        return Err("a time series has an unknown duplicate policy");
    }
    Ok(policy)
}

fn load_rule(version: u16, items: &mut Items) -> Loaded<Rule> {
    let destination = load_name(items)?;
    let duration = items.unsigned()?;
    let alignment = if version >= ALIGNMENT_SINCE { items.unsigned()? } else { 0 };
    if duration.cast_signed() <= 0 {
        return Err("a compaction rule has an invalid duration");
    }
    let aggregator = word_at(Aggregator::WORDS, items.unsigned()?).and_then(Aggregator::of);
    let aggregator = aggregator.ok_or("a compaction rule has an unknown aggregator")?;
    let grid = Grid { duration, alignment };
    let start = items.unsigned()?;
    let open = (start != NO_BUCKET).then(|| grid.bucket(start));
    let has_samples = if version >= NAN_SINCE { items.unsigned()? != 0 } else { open.is_some() };
    let accumulator = Accumulator::load(aggregator, has_samples, version, items)?;
    Ok(Rule { destination, grid, open, accumulator })
}
