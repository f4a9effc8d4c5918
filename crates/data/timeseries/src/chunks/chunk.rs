//! A run of samples in one buffer, compressed or not.
//!
//! A chunk has a size in bytes, which decides when it is full, and which files hold in full. Its
//! buffer grows toward that size, so a series with few samples is small.

use super::gorilla::{self, State};
use crate::Sample;
use tessera_datatype::{Defrag, Item, Items, LongText, PIECE, STEP_BYTES};
use triomphe::Arc;

const WORD_BYTES: usize = size_of::<u64>();
/// An uncompressed sample is its time and its value.
pub(crate) const SAMPLE_BYTES: usize = 2 * WORD_BYTES;
const SAMPLE_BITS: usize = 8 * SAMPLE_BYTES;
/// The bytes by which a full compressed chunk grows for a sample in its middle.
const GROWTH_BYTES: usize = 32;
const DAMAGED: &str = "a chunk of a time series is damaged";

#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    /// The bits behind those in use are zeros.
    words: Option<Arc<[u64]>>,
    first: Sample,
    /// The state after the last sample.
    end: State,
    count: usize,
    size: usize,
    is_compressed: bool,
}

impl Chunk {
    pub(super) fn new(size: usize, is_compressed: bool) -> Chunk {
        let first = Sample::default();
        let size = size.next_multiple_of(WORD_BYTES).max(SAMPLE_BYTES);
        Chunk { words: None, first, end: State::first(first), count: 0, size, is_compressed }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.is_compressed
    }

    /// The time of the first sample, or 0.
    pub(crate) fn first_time(&self) -> u64 {
        self.first.time
    }

    /// The last sample, or zeros.
    #[inline]
    pub(crate) fn last(&self) -> Sample {
        self.end.sample()
    }

    /// The bytes of its buffer.
    pub(super) fn allocated(&self) -> usize {
        size_of_val(self.words())
    }

    #[inline]
    fn words(&self) -> &[u64] {
        self.words.as_deref().unwrap_or_default()
    }

    /// Its own buffer, with room for at least `bits`.
    #[inline(always)]
    fn words_mut(&mut self, bits: usize) -> &mut [u64] {
        let needed = bits.div_ceil(64);
        if !self.words.as_ref().is_some_and(|words| words.len() >= needed && words.is_unique()) {
            self.reallocate((needed + needed / 2 + 4).min(self.size / WORD_BYTES));
        }
        self.words.as_mut().and_then(Arc::get_mut).expect("it is not shared")
    }

    #[cold]
    fn reallocate(&mut self, len: usize) {
        let old = self.words();
        self.words = Some((0..len).map(|at| old.get(at).copied().unwrap_or(0)).collect());
    }

    /// Appends a sample that is later than all others. Returns false if there is no room.
    #[inline]
    pub(super) fn push(&mut self, sample: Sample) -> bool {
        let start = self.end.bits;
        let mut end = self.end;
        if !self.is_compressed {
            end = State { bits: start + SAMPLE_BITS, ..State::first(sample) };
            if end.bits > 8 * self.size {
                return false;
            }
            let pair = [sample.time, sample.value.to_bits()];
            self.words_mut(end.bits)[start / 64..][..2].copy_from_slice(&pair);
        } else if self.count == 0 {
            end = State::first(sample);
        } else {
            let code = end.encode(sample);
            if end.bits > 8 * self.size {
                return false;
            }
            code.write(self.words_mut(end.bits), start);
        }
        if self.count == 0 {
            self.first = sample;
        }
        self.end = end;
        self.count += 1;
        true
    }

    /// Appends samples, and exceeds its size if necessary.
    pub(super) fn extend(&mut self, samples: &[Sample]) {
        for &sample in samples {
            while !self.push(sample) {
                self.size += if self.is_compressed { GROWTH_BYTES } else { SAMPLE_BYTES };
            }
        }
    }

    fn pairs(&self) -> &[[u64; 2]] {
        &self.words().as_chunks().0[..self.count]
    }

    /// Appends the samples from `from` to `to` to `out`.
    pub(super) fn read(&self, from: u64, to: u64, out: &mut Vec<Sample>) {
        if !self.is_compressed {
            let pairs = &self.pairs()[self.pairs().partition_point(|pair| pair[0] < from)..];
            let pairs = &pairs[..pairs.partition_point(|pair| pair[0] <= to)];
            return out.extend(pairs.iter().map(sample_of));
        }
        if self.count > 0 && from == self.end.time && from <= to {
            return out.push(self.last());
        }
        let words = self.words();
        let mut state = State::first(self.first);
        out.reserve(if from < to { self.count } else { 0 });
        for _ in 0..self.count {
            if state.time > to {
                break;
            }
            if state.time >= from {
                out.push(state.sample());
            }
            state.decode(words);
        }
    }

    /// Removes the samples from `from` on, and returns them.
    pub(super) fn split_off(&mut self, from: u64) -> Vec<Sample> {
        let mut rest = Vec::new();
        if from <= self.first.time {
            self.read(from, u64::MAX, &mut rest);
            *self = Chunk::new(self.size, self.is_compressed);
        } else if from <= self.end.time {
            self.end = self.read_behind(from - 1, &mut rest);
            self.count -= rest.len();
            let bits = self.end.bits;
            gorilla::clear_from(self.words_mut(bits), bits);
        }
        rest
    }

    /// Appends the samples after `time` to `out`, and returns the state before them. There are
    /// samples on both sides.
    fn read_behind(&self, time: u64, out: &mut Vec<Sample>) -> State {
        if !self.is_compressed {
            self.read(time + 1, u64::MAX, out);
            return self.state_of_pairs(self.count - out.len());
        }
        let words = self.words();
        let mut state = State::first(self.first);
        let mut before = state;
        for _ in 1..self.count {
            state.decode(words);
            if state.time <= time {
                before = state;
            } else {
                out.push(state.sample());
            }
        }
        before
    }

    /// The state after a positive number of uncompressed samples.
    fn state_of_pairs(&self, count: usize) -> State {
        State { bits: count * SAMPLE_BITS, ..State::first(sample_of(&self.pairs()[count - 1])) }
    }

    /// Finds the state after `count` samples, of which there is at least one; `None` if they are
    /// out of order.
    fn decoded_end(&self) -> Option<State> {
        if !self.is_compressed {
            let is_sorted = self.pairs().is_sorted_by(|one, next| one[0] < next[0]);
            return is_sorted.then(|| self.state_of_pairs(self.count));
        }
        let words = self.words();
        let mut state = State::first(self.first);
        for _ in 1..self.count {
            let before = state.time;
            state.decode(words);
            if state.time <= before {
                return None;
            }
        }
        Some(state)
    }

    /// Two chunks with half of its samples each, and with little room.
    pub(super) fn halves(&self) -> [Chunk; 2] {
        let mut samples = Vec::with_capacity(self.count);
        self.read(0, u64::MAX, &mut samples);
        <[_; 2]>::from(samples.split_at(self.count.div_ceil(2))).map(|samples| {
            let mut half = Chunk::new(self.size, self.is_compressed);
            half.extend(samples);
            let used = half.end.bits.div_ceil(8);
            if !half.is_compressed {
                half.size = used;
            } else if half.size > used + 1 {
                half.size = (used + 2).next_multiple_of(WORD_BYTES);
            }
            half.size = half.size.max(SAMPLE_BYTES);
            half.reallocate(used.div_ceil(WORD_BYTES));
            half
        })
    }

    pub(super) fn unshare(&mut self) {
        if self.words.as_ref().is_some_and(|words| !words.is_unique()) {
            self.reallocate(self.words().len());
        }
    }

    pub(super) fn defrag(&mut self, defrag: &mut Defrag) {
        let Some(words) = &self.words else { return };
        if words.is_unique() && defrag.wants(words.as_ptr().cast(), self.allocated()) {
            self.reallocate(words.len());
        }
    }

    /// Shows its items in RDB.
    pub(crate) fn save(&self, put: &mut dyn FnMut(Item<'_>)) {
        let Chunk { first, end, .. } = self;
        let size = self.size as u64;
        let count = self.count as u64;
        let numbers: &[u64] = if self.is_compressed {
            &[
                size,
                count,
                end.bits as u64,
                first.value.to_bits(),
                first.time,
                end.time,
                end.distance,
                end.value,
                end.leading.into(),
                end.trailing.into(),
            ]
        } else {
            &[first.time, count, size]
        };
        numbers.iter().for_each(|&number| put(Item::Unsigned(number)));
        if self.size <= STEP_BYTES {
            return put(Item::Text(self.bytes(0, self.size).into()));
        }
        let chunk = self.clone();
        let piece = move |start: usize| chunk.bytes(start, PIECE.min(chunk.size - start)).into();
        put(Item::Long(LongText::new(self.size, (0..self.size).step_by(PIECE).map(piece))));
    }

    fn bytes(&self, start: usize, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        let words = self.words().iter().skip(start / WORD_BYTES);
        for (place, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
            *place = word.to_le_bytes();
        }
        bytes
    }

    /// Reads its items. The encoder's state is not trusted, but found by decoding the samples.
    pub(crate) fn load(is_compressed: bool, items: &mut Items) -> Result<Chunk, &'static str> {
        let mut numbers = [0; 10];
        for number in &mut numbers[..if is_compressed { 10 } else { 3 }] {
            *number = items.unsigned()?;
        }
        let [_, count, bits, value, time, ..] = numbers;
        let bytes = items.bytes()?;
        let bits = if is_compressed { bits } else { count.saturating_mul(SAMPLE_BITS as u64) };
        // Each sample but the first takes at least two bits.
        if bits > 8 * bytes.len() as u64 || count > bits / 2 + 1 {
            return Err(DAMAGED);
        }
        let mut chunk = Chunk::new(bytes.len(), is_compressed);
        if count == 0 {
            return Ok(chunk);
        }
        let bits = bits as usize;
        chunk.count = count as usize;
        chunk.words = Some(bytes.chunks(WORD_BYTES).take(bits.div_ceil(64)).map(word_of).collect());
        gorilla::clear_from(chunk.words_mut(bits), bits);
        let first = if is_compressed { [time, value] } else { chunk.pairs()[0] };
        chunk.first = sample_of(&first);
        chunk.end = chunk.decoded_end().filter(|end| end.bits == bits).ok_or(DAMAGED)?;
        Ok(chunk)
    }
}

#[inline]
fn sample_of(&[time, value]: &[u64; 2]) -> Sample {
    Sample { time, value: f64::from_bits(value) }
}

fn word_of(bytes: &[u8]) -> u64 {
    let mut word = [0; WORD_BYTES];
    word[..bytes.len()].copy_from_slice(bytes);
    u64::from_le_bytes(word)
}
