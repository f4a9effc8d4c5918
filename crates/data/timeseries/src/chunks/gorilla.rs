//! Gorilla compression (Pelkonen et al., VLDB 2015), with the code lengths of Redis' files.
//!
//! Bits fill 64-bit words from the lowest one up. A chunk's first sample is not among them. Each
//! later sample is a time followed by a value:
//! - The time is the change of the distance between samples. Up to six ones, ended by a zero if
//!   there are fewer, choose its width in [`TIME_WIDTHS`]. It follows in two's complement.
//! - The value is XORed with the previous one. `0` means equal. `1 0` is followed by the bits in
//!   the previous window. `1 1` starts a new window: 5 bits of leading zeros, 6 bits of width minus
//!   one, and then the bits in it.

use crate::Sample;

const TIME_WIDTHS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
const PREFIX_MAX: u32 = 6;
const LEADING_BITS: u32 = 5;
const WINDOW_BITS: u32 = LEADING_BITS + 6;
const LEADING_MAX: u32 = (1 << LEADING_BITS) - 1;

/// The state of the encoder and the decoder after a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    /// The number of bits so far.
    pub(super) bits: usize,
    pub(super) time: u64,
    /// The distance from the sample before.
    pub(super) distance: u64,
    pub(super) value: u64,
    /// The zeros on either side of the window.
    pub(super) leading: u8,
    pub(super) trailing: u8,
}

/// The bits of one sample: a prefix and a field for the time, and the same for the value.
pub(super) struct Code([(u64, u32); 4]);

impl State {
    /// The state after a chunk's first sample. Its window is empty.
    pub(super) fn first(sample: Sample) -> State {
        let value = sample.value.to_bits();
        State { bits: 0, time: sample.time, distance: 0, value, leading: 32, trailing: 32 }
    }

    #[inline(always)]
    pub(super) fn sample(&self) -> Sample {
        Sample { time: self.time, value: f64::from_bits(self.value) }
    }

    #[inline(always)]
    fn window(&self) -> u32 {
        u64::BITS - u32::from(self.leading + self.trailing)
    }

    /// Advances to a later sample, and returns its bits.
    #[inline(always)]
    pub(super) fn encode(&mut self, sample: Sample) -> Code {
        let distance = sample.time - self.time;
        let change = distance.wrapping_sub(self.distance);
        let mut ones = 0;
        while sign_extended(change, TIME_WIDTHS[ones as usize]) != change {
            ones += 1;
        }
        let prefix = ((1 << ones) - 1, ones + u32::from(ones < PREFIX_MAX));
        let width = TIME_WIDTHS[ones as usize];
        let [control, bits] = self.encode_value(sample.value.to_bits());
        let code = Code([prefix, (low_bits(change, width), width), control, bits]);
        self.bits += (prefix.1 + width + control.1 + bits.1) as usize;
        self.time = sample.time;
        self.distance = distance;
        code
    }

    #[inline(always)]
    fn encode_value(&mut self, value: u64) -> [(u64, u32); 2] {
        let xor = value ^ std::mem::replace(&mut self.value, value);
        if xor == 0 {
            return [(0, 1), (0, 0)];
        }
        let leading = xor.leading_zeros().min(LEADING_MAX);
        let trailing = xor.trailing_zeros();
        let width = u64::BITS - leading - trailing;
        let is_inside = leading >= self.leading.into() && trailing >= self.trailing.into();
        if is_inside && self.window() < WINDOW_BITS + width {
            return [(0b01, 2), (xor >> self.trailing, self.window())];
        }
        self.leading = leading as u8;
        self.trailing = trailing as u8;
        let window = leading | (width - 1) << LEADING_BITS;
        [((0b11 | window << 2).into(), 2 + WINDOW_BITS), (xor >> trailing, width)]
    }

    /// Advances to the next sample in `words`. Damaged or missing bits decode to something.
    #[inline(always)]
    pub(super) fn decode(&mut self, words: &[u64]) {
        let mut ahead = peek(words, self.bits);
        if ahead & 1 == 0 {
            self.bits += 1;
            ahead >>= 1;
        } else {
            let ones = (ahead & !(1 << PREFIX_MAX)).trailing_ones();
            let width = TIME_WIDTHS[ones as usize];
            let mut change = ahead >> (ones + 1);
            if ones < PREFIX_MAX {
                self.bits += (ones + 1 + width) as usize;
                ahead = change >> width;
                change = sign_extended(change, width);
            } else {
                change = peek(words, self.bits + PREFIX_MAX as usize);
                self.bits += (PREFIX_MAX + width) as usize;
                ahead = peek(words, self.bits);
            }
            self.distance = self.distance.wrapping_add(change);
        }
        self.time = self.time.wrapping_add(self.distance);
        if ahead & 1 == 0 {
            self.bits += 1;
            return;
        }
        self.bits += 2;
        if ahead & 2 != 0 {
            let window = low_bits(ahead >> 2, WINDOW_BITS) as u32;
            let leading = window & LEADING_MAX;
            self.leading = leading as u8;
            self.trailing = (63 - leading).saturating_sub(window >> LEADING_BITS) as u8;
            self.bits += WINDOW_BITS as usize;
        }
        self.value ^= low_bits(peek(words, self.bits), self.window()) << self.trailing;
        self.bits += self.window() as usize;
    }
}

impl Code {
    /// Writes the bits from position `at` on, where `words` has only zeros.
    #[inline(always)]
    pub(super) fn write(&self, words: &mut [u64], mut at: usize) {
        for &(field, width) in &self.0 {
            if field != 0 {
                words[at / 64] |= field << (at % 64);
                if at % 64 + width as usize > 64 {
                    words[at / 64 + 1] |= field >> (64 - at % 64);
                }
            }
            at += width as usize;
        }
    }
}

/// Clears all bits from position `at` on.
pub(super) fn clear_from(words: &mut [u64], at: usize) {
    if let Some([partial, rest @ ..]) = words.get_mut(at / 64..) {
        *partial = low_bits(*partial, (at % 64) as u32);
        rest.fill(0);
    }
}

/// The 64 bits from position `at` on.
#[inline(always)]
fn peek(words: &[u64], at: usize) -> u64 {
    let index = at / 64;
    if index + 1 < words.len() {
        ((u128::from(words[index]) | u128::from(words[index + 1]) << 64) >> (at % 64)) as u64
    } else if index < words.len() {
        words[index] >> (at % 64)
    } else {
        0
    }
}

#[inline(always)]
fn low_bits(number: u64, width: u32) -> u64 {
    number & !u64::MAX.unbounded_shl(width)
}

#[inline(always)]
fn sign_extended(number: u64, width: u32) -> u64 {
    let unused = u64::BITS - width;
    number.unbounded_shl(unused).cast_signed().unbounded_shr(unused).cast_unsigned()
}
