//! The library `struct`: numbers and strings as C lays them out, after Roberto Ierusalimschy's
//! library of that name.
//!
//! A format is a row of options: `b` `h` `l` `i4` signed integers, `B` `H` `L` `I4` `T` unsigned
//! ones, `f` `d` floating point, `s` a string that ends with a zero byte, `c4` one of so many bytes
//! (`c0`: of the length that was read before), `x` a zero byte; `<` `>` the order of bytes, `!4` an
//! alignment.

use crate::lua::{Frame, Kind, Outcome, Raise};

/// The largest integer, in bytes.
const LARGEST: usize = 32;

/// How values are laid out, which options change on the way.
struct Layout<'f> {
    /// The options that are left.
    format: &'f [u8],
    is_big: bool,
    align: usize,
}

/// An option that stands for a value, or for bytes without one.
struct Item {
    option: u8,
    /// Its size in bytes; 0 for `s` and `c0`.
    size: usize,
    /// Bytes before it.
    padding: usize,
}

impl<'f> Layout<'f> {
    fn new(format: &'f [u8]) -> Layout<'f> {
        let end = format.iter().position(|&byte| byte == 0).unwrap_or(format.len());
        Layout { format: &format[..end], is_big: cfg!(target_endian = "big"), align: 1 }
    }

    /// The number at this place of the format.
    fn number(&mut self, default: usize) -> Result<usize, Raise> {
        let digits = self.format.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (number, rest) = self.format.split_at(digits);
        self.format = rest;
        if number.is_empty() {
            return Ok(default);
        }
        let number = std::str::from_utf8(number).ok().and_then(|text| text.parse::<i32>().ok());
        Ok(number.ok_or(Raise::text("integral size overflow"))? as usize)
    }

    /// The next item, which begins at `at`.
    fn next(&mut self, at: usize) -> Result<Option<Item>, Raise> {
        while let Some((&option, rest)) = self.format.split_first() {
            self.format = rest;
            let size = match option {
                b'B' | b'b' | b'x' => 1,
                b'H' | b'h' => 2,
                b'L' | b'l' | b'T' | b'd' => 8,
                b'f' => 4,
                b's' => 0,
                b'c' => self.number(1)?,
                b'i' | b'I' => match self.number(4)? {
                    size @ ..=LARGEST => size,
                    size => {
                        let text = "is larger than limit of";
                        return Err(Raise::text(format!("integral size {size} {text} {LARGEST}")));
                    }
                },
                control => {
                    self.control(control)?;
                    continue;
                }
            };
            let aligned = if option == b'c' || size == 0 { 1 } else { size.min(self.align) };
            // A size that is no power of two is aligned as C would: by its bits.
            let padding = (aligned.wrapping_sub(at & (aligned - 1))) & (aligned - 1);
            return Ok(Some(Item { option, size, padding }));
        }
        Ok(None)
    }

    fn control(&mut self, option: u8) -> Result<(), Raise> {
        match option {
            b' ' => {}
            b'>' => self.is_big = true,
            b'<' => self.is_big = false,
            b'!' => {
                let align = self.number(8)?;
                if !align.is_power_of_two() {
                    let text = format!("alignment {align} is not a power of 2");
                    return Err(Raise::text(text));
                }
                self.align = align;
            }
            other => {
                let text = format!("invalid format option '{}'", char::from(other));
                return Err(Raise::Argument(1, text.into()));
            }
        }
        Ok(())
    }

    /// Puts bytes, of which the lowest comes first, into the order of the layout; and back.
    fn order(&self, bytes: &mut [u8]) {
        if self.is_big {
            bytes.reverse();
        }
    }
}

/// The longest result, bytes.
const LONGEST: usize = 512 << 20;

/// `struct.pack(format, value, …)`.
fn pack(frame: &mut Frame<'_>) -> Outcome {
    let format = frame.expect_bytes(1)?.to_vec();
    let mut layout = Layout::new(&format);
    let (mut packed, mut arg) = (Vec::new(), 2);
    while let Some(Item { option, size, padding }) = layout.next(packed.len())? {
        packed.resize(packed.len() + padding, 0);
        match option {
            b'x' => packed.push(0),
            b's' | b'c' => {
                let bytes = frame.expect_bytes(arg)?;
                let size = if size == 0 { bytes.len() } else { size };
                let Some(bytes) = bytes.get(..size) else {
                    return Err(Raise::Argument(arg + 1, "string too short".into()));
                };
                packed.extend_from_slice(bytes);
                if option == b's' {
                    packed.push(0);
                }
            }
            _ => {
                let mut bytes = number_bytes(frame.expect_number(arg)?, option, size);
                layout.order(&mut bytes[..size]);
                packed.extend_from_slice(&bytes[..size]);
            }
        }
        if packed.len() > LONGEST {
            return Err(Raise::NO_MEMORY);
        }
        frame.reserve_memory(packed.len())?;
        arg += i32::from(option != b'x');
    }
    frame.push_bytes(packed)?;
    Ok(1)
}

/// A number in so many bytes, the lowest first.
fn number_bytes(number: f64, option: u8, size: usize) -> [u8; LARGEST] {
    let mut bytes = [0; LARGEST];
    match option {
        b'f' => bytes[..4].copy_from_slice(&(number as f32).to_le_bytes()),
        b'd' => bytes[..8].copy_from_slice(&number.to_le_bytes()),
        _ => {
            let value = if number < 0.0 { number as i64 as u64 } else { number as u64 };
            let len = size.min(8);
            bytes[..len].copy_from_slice(&value.to_le_bytes()[..len]);
        }
    }
    bytes
}

/// `struct.unpack(format, bytes [, position])`.
fn unpack(frame: &mut Frame<'_>) -> Outcome {
    let format = frame.expect_bytes(1)?.to_vec();
    let data = frame.expect_bytes(2)?.to_vec();
    let position = match frame.kind(3) {
        Kind::None | Kind::Nil => 1,
        _ => frame.expect_number(3)? as i64,
    };
    if position <= 0 {
        return Err(Raise::Argument(3, "offset must be 1 or greater".into()));
    }
    frame.truncate(2);
    let mut layout = Layout::new(&format);
    let mut at = position as usize - 1;
    let too_short = || Raise::Argument(2, "data string too short".into());
    while let Some(Item { option, mut size, padding }) = layout.next(at)? {
        at += padding;
        let rest = data.get(at..).ok_or_else(too_short)?;
        if option == b'c' && size == 0 {
            let last = frame.top();
            let Some(len) = frame.number(last).filter(|_| last > 2) else {
                return Err(Raise::text("format 'c0' needs a previous size"));
            };
            frame.pop();
            size = len as usize;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        match option {
            b'x' => {}
            b'c' => frame.push_bytes(bytes)?,
            b's' => {
                let end = rest.iter().position(|&byte| byte == 0);
                let end = end.ok_or(Raise::text("unfinished string in data"))?;
                frame.push_bytes(&rest[..end])?;
                size = end + 1;
            }
            _ => {
                let mut ordered = [0; LARGEST];
                ordered[..size].copy_from_slice(bytes);
                layout.order(&mut ordered[..size]);
                frame.push_number(number_of(&ordered, option, size))?;
            }
        }
        at += size;
    }
    frame.push_number((at + 1) as f64)?;
    Ok(frame.top() - 2)
}

/// The number in so many bytes, the lowest first.
fn number_of(bytes: &[u8; LARGEST], option: u8, size: usize) -> f64 {
    let mut word = [0; 8];
    word.copy_from_slice(&bytes[..8]);
    let value = u64::from_le_bytes(word);
    match option {
        b'f' => f64::from(f32::from_bits(value as u32)),
        b'd' => f64::from_bits(value),
        b'b' | b'h' | b'l' | b'i' => {
            let unused = 64 - 8 * size.clamp(1, 8) as u32;
            ((value << unused) as i64 >> unused) as f64
        }
        _ => value as f64,
    }
}

/// `struct.size(format)`.
fn size(frame: &mut Frame<'_>) -> Outcome {
    let format = frame.expect_bytes(1)?.to_vec();
    let mut layout = Layout::new(&format);
    let mut at = 0usize;
    while let Some(Item { option, size, padding }) = layout.next(at)? {
        match (option, size) {
            (b's', _) => return Err(Raise::Argument(1, "option 's' has no fixed size".into())),
            (b'c', 0) => return Err(Raise::Argument(1, "option 'c0' has no fixed size".into())),
            _ => at = at.saturating_add(padding + size),
        }
    }
    frame.push_number(at as f64)?;
    Ok(1)
}

/// Pushes the library.
pub(crate) fn push_library(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.push_table(0, 3)?;
    let table = frame.top();
    frame.push_native(pack)?;
    frame.set_field(table, "pack")?;
    frame.push_native(unpack)?;
    frame.set_field(table, "unpack")?;
    frame.push_native(size)?;
    frame.set_field(table, "size")
}
