//! Roaring bitmaps (Redis 8.12), as the strings that have the same bits.
//!
//! A value is the string's length in bytes, and an RDB string in the 64-bit portable format of
//! RoaringFormatSpec. That is a count (u64) of buckets, each for 2^32 bits:
//!
//! | part | content, little-endian |
//! | --- | --- |
//! | number | u32: the upper half of its bits' offsets |
//! | cookie | u32 12346 and u32 count of containers; or u16 12347, u16 count - 1, and run flags |
//! | headers | for each container of 2^16 bits: u16 number, u16 set bits - 1 |
//! | offsets | u32 for each container; absent with run flags and fewer than four containers |
//! | runs | u16 count, and for each run u16 first bit, u16 length - 1 |
//! | or array | u16 for each of up to 4096 set bits |
//! | or bitset | 8192 bytes, the lowest bit first |
//!
//! Sources: RoaringFormatSpec, and librdb's description of RDB 16. Not verified against a server.

use std::io::Read;

use crate::error::Error;
use crate::input::Input;

/// The longest string that a bitmap becomes, in bytes. SETBIT has this limit by default.
const LEN_MAX: u64 = 512 << 20;
/// The bytes of the string that one container covers.
const CONTAINER_LEN: usize = 8192;
const COOKIE_WITHOUT_RUNS: u16 = 12346;
const COOKIE_WITH_RUNS: u16 = 12347;
/// A bucket with run flags has offsets from this many containers on.
const OFFSETS_FROM: usize = 4;
/// The most set bits of a container that is an array.
const ARRAY_MAX: usize = 4096;

/// A bitmap that has been checked. It stays compressed, because its string can be far longer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bitmap {
    len: usize,
    roaring: Vec<u8>,
}

/// The set bits of 2^16 consecutive ones.
#[derive(Clone, Copy)]
enum Container<'a> {
    Runs(&'a [u8]),
    Array(&'a [u8]),
    Bitset(&'a [u8]),
}

impl Bitmap {
    pub(super) fn parse<R: Read>(input: &mut Input<R>) -> Result<Bitmap, Error> {
        let len = input.plain_length()?;
        if len > LEN_MAX {
            let what = "a Roaring bitmap of more than 2^32 bits";
            return Err(Error::UnsupportedOpcode { offset: input.offset(), what });
        }
        input.check_limit(len)?;
        let roaring = input.string()?;
        let is_within = |(start, container): &(usize, Container<'_>)| {
            container.last_bit().is_some_and(|last| ((start + last / 8) as u64) < len)
        };
        if !containers(&roaring).is_some_and(|all| all.iter().all(is_within)) {
            return Err(input.corrupt("a malformed Roaring bitmap"));
        }
        Ok(Bitmap { len: len as usize, roaring })
    }

    /// The length of its string, in bytes.
    pub fn string_len(&self) -> usize {
        self.len
    }

    /// The string that has the same bits.
    pub fn expand(&self) -> Vec<u8> {
        let mut string = vec![0; self.len];
        for (start, container) in containers(&self.roaring).expect("it was checked") {
            container.set_bits(&mut string[start..]);
        }
        string
    }

    /// Shows that string in pieces, at least one.
    pub(crate) fn pieces<E>(&self, mut see: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let all = containers(&self.roaring).expect("it was checked");
        let mut all = all.into_iter().peekable();
        for start in (0..self.len.max(1)).step_by(CONTAINER_LEN) {
            let mut piece = [0; CONTAINER_LEN];
            if let Some((_, container)) = all.next_if(|&(own, _)| own == start) {
                container.set_bits(&mut piece);
            }
            see(&piece[..CONTAINER_LEN.min(self.len - start)])?;
        }
        Ok(())
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = usize> {
    bytes.as_chunks().0.iter().map(|&pair| usize::from(u16::from_le_bytes(pair)))
}

/// The pairs of a u16 and the u16 behind it.
fn pairs(bytes: &[u8]) -> impl Iterator<Item = (usize, usize)> {
    numbers(bytes).step_by(2).zip(numbers(bytes).skip(1).step_by(2))
}

/// The containers in ascending order, each with the position of its first byte in the string.
/// `None`: they are malformed, or lie beyond [`LEN_MAX`].
fn containers(mut rest: &[u8]) -> Option<Vec<(usize, Container<'_>)>> {
    let mut all = Vec::new();
    for _ in 0..u64::from_le_bytes(take(&mut rest)?) {
        let is_first_bucket = u32::from_le_bytes(take(&mut rest)?) == 0;
        let cookie = u16::from_le_bytes(take(&mut rest)?);
        let (count, run_flags) = match (cookie, u16::from_le_bytes(take(&mut rest)?)) {
            (COOKIE_WITHOUT_RUNS, 0) => (u32::from_le_bytes(take(&mut rest)?) as usize, None),
            (COOKIE_WITH_RUNS, last) => {
                let count = usize::from(last) + 1;
                (count, Some(rest.split_off(..count.div_ceil(8))?))
            }
            _ => return None,
        };
        let headers = rest.split_off(..count.checked_mul(4)?)?;
        if run_flags.is_none() || count >= OFFSETS_FROM {
            rest = rest.get(headers.len()..)?;
        }
        for (index, (number, more_bits)) in pairs(headers).enumerate() {
            let start = number * CONTAINER_LEN;
            if !is_first_bucket || all.last().is_some_and(|&(before, _)| before >= start) {
                return None;
            }
            let has_runs = run_flags.is_some_and(|flags| flags[index / 8] >> (index % 8) & 1 == 1);
            all.push((start, Container::take(&mut rest, has_runs, more_bits + 1)?));
        }
    }
    rest.is_empty().then_some(all)
}

impl<'a> Container<'a> {
    fn take(rest: &mut &'a [u8], has_runs: bool, bits: usize) -> Option<Container<'a>> {
        if has_runs {
            let count = usize::from(u16::from_le_bytes(take(rest)?));
            rest.split_off(..count * 4).map(Container::Runs)
        } else if bits <= ARRAY_MAX {
            rest.split_off(..bits * 2).map(Container::Array)
        } else {
            let bytes = rest.split_off(..CONTAINER_LEN)?;
            let found: usize = bytes.iter().map(|byte| byte.count_ones() as usize).sum();
            (found == bits).then_some(Container::Bitset(bytes))
        }
    }

    /// The highest set bit. `None`: there is none, or the bits are out of order or range.
    fn last_bit(self) -> Option<usize> {
        let behind =
            |end: usize, (first, more): (usize, usize)| (first >= end).then_some(first + more + 1);
        let end = match self {
            Container::Runs(runs) => pairs(runs).try_fold(0, behind)?,
            Container::Array(bits) => numbers(bits).map(|bit| (bit, 0)).try_fold(0, behind)?,
            Container::Bitset(bytes) => {
                let last = bytes.iter().rposition(|&byte| byte != 0)?;
                last * 8 + 8 - bytes[last].leading_zeros() as usize
            }
        };
        end.checked_sub(1).filter(|&last| last < CONTAINER_LEN * 8)
    }

    /// Sets its bits in zeroed bytes, which reach at least to the last of them.
    fn set_bits(self, string: &mut [u8]) {
        match self {
            Container::Runs(runs) => {
                for (first, more) in pairs(runs) {
                    let last = first + more;
                    let head = 0xff >> (first % 8);
                    let tail = 0xff << (7 - last % 8);
                    match &mut string[first / 8..=last / 8] {
                        [only] => *only |= head & tail,
                        [start, middle @ .., end] => {
                            *start |= head;
                            middle.fill(0xff);
                            *end |= tail;
                        }
                        [] => unreachable!("a run has a bit"),
                    }
                }
            }
            Container::Array(bits) => {
                numbers(bits).for_each(|bit| string[bit / 8] |= 0x80 >> (bit % 8));
            }
            Container::Bitset(bytes) => {
                string.iter_mut().zip(bytes).for_each(|(to, from)| *to = from.reverse_bits());
            }
        }
    }
}
