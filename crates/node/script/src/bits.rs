//! The library `bit`: numbers as 32 bits, after LuaBitOp.

use crate::lua::{Frame, Kind, Outcome, Raise};

/// An argument as 32 bits: rounded, and what does not fit is cut off.
fn bits(frame: &Frame<'_>, at: i32) -> Result<u32, Raise> {
    let number = frame.expect_number(at)?;
    // Adding this puts the bits of a whole number at the end of its fraction, rounded to even.
    const SHIFT: f64 = 6_755_399_441_055_744.0;
    Ok((number + SHIFT).to_bits() as u32)
}

fn push_result(frame: &mut Frame<'_>, bits: u32) -> Outcome {
    frame.push_number(f64::from(bits as i32))?;
    Ok(1)
}

fn fold(frame: &mut Frame<'_>, combine: fn(u32, u32) -> u32) -> Outcome {
    let mut all = bits(frame, 1)?;
    for at in 2..=frame.top() {
        all = combine(all, bits(frame, at)?);
    }
    push_result(frame, all)
}

fn shift(frame: &mut Frame<'_>, by: fn(u32, u32) -> u32) -> Outcome {
    let (value, count) = (bits(frame, 1)?, bits(frame, 2)? & 31);
    push_result(frame, by(value, count))
}

fn tohex(frame: &mut Frame<'_>) -> Outcome {
    let value = bits(frame, 1)?;
    let digits = match frame.kind(2) {
        Kind::None => 8,
        _ => bits(frame, 2)? as i32,
    };
    let mut text = format!("{value:08x}");
    if digits < 0 {
        text.make_ascii_uppercase();
    }
    let shown = digits.unsigned_abs().min(8) as usize;
    frame.push_bytes(&text[8 - shown..])?;
    Ok(1)
}

/// Pushes the library.
pub(crate) fn push_library(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.push_table(0, 12)?;
    let table = frame.top();
    macro_rules! functions {
        ($($name:literal $function:expr;)*) => {
            $(frame.push_native($function)?; frame.set_field(table, $name)?;)*
        };
    }
    functions! {
        "tobit" |frame: &mut Frame<'_>| push_result(frame, bits(frame, 1)?);
        "bnot" |frame: &mut Frame<'_>| push_result(frame, !bits(frame, 1)?);
        "band" |frame: &mut Frame<'_>| fold(frame, |a, b| a & b);
        "bor" |frame: &mut Frame<'_>| fold(frame, |a, b| a | b);
        "bxor" |frame: &mut Frame<'_>| fold(frame, |a, b| a ^ b);
        "lshift" |frame: &mut Frame<'_>| shift(frame, |value, by| value << by);
        "rshift" |frame: &mut Frame<'_>| shift(frame, |value, by| value >> by);
        "arshift" |frame: &mut Frame<'_>| shift(frame, |value, by| (value as i32 >> by) as u32);
        "rol" |frame: &mut Frame<'_>| shift(frame, u32::rotate_left);
        "ror" |frame: &mut Frame<'_>| shift(frame, u32::rotate_right);
        "bswap" |frame: &mut Frame<'_>| push_result(frame, bits(frame, 1)?.swap_bytes());
        "tohex" tohex;
    }
    Ok(())
}
