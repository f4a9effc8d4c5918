//! Samples in requests and replies.

use crate::Sample;
use tessera_collections::{Digits, DoubleText, canonical_integer, parse_double_lossy};
use tessera_resp::{Protocol, Reply};

/// From here on, a double has no fraction.
const WHOLE_FROM: f64 = (1_u64 << 52) as f64;
/// From here on, the doubles are more than ten apart.
const SPARSE_FROM: f64 = (1_u64 << 56) as f64;

/// Reads a time or a duration.
pub(crate) fn parse_time(text: &[u8]) -> Option<u64> {
    canonical_integer(text)?.try_into().ok()
}

/// Reads the value of a sample: a finite number as JSON writes it, or NaN.
pub(crate) fn parse_value(text: &[u8]) -> Option<f64> {
    if let Some(integer) = canonical_integer(text) {
        return Some(integer as f64);
    }
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let is_json = match unsigned {
        [b'0', b'0'..=b'9' | b'x' | b'X', ..] => false,
        [b'0'..=b'9', ..] => {
            let point = unsigned.iter().position(|&byte| byte == b'.');
            point.is_none_or(|at| unsigned.get(at + 1).is_some_and(u8::is_ascii_digit))
        }
        _ => false,
    };
    if is_json {
        return parse_double_lossy(text).filter(|value| value.is_finite());
    }
    let word = text.strip_prefix(b"+").unwrap_or(unsigned);
    word.eq_ignore_ascii_case(b"nan").then_some(f64::NAN)
}

/// Replies with a time and its values.
pub(crate) fn reply_row(reply: &mut Reply, time: u64, values: &[f64]) {
    reply.array(1 + values.len());
    reply.integer(time.cast_signed());
    values.iter().for_each(|&value| reply_value(reply, value));
}

/// The bytes that nearly all values take at most in a reply.
const USUAL_REPLY_BYTES: usize = 32;

#[inline]
pub(crate) fn reply_value(reply: &mut Reply, value: f64) {
    if reply.protocol == Protocol::Resp3 {
        reply.double_text(DoubleText::default().format(value));
    } else if reply.has_room_for(USUAL_REPLY_BYTES) {
        reply.buf.push(b'+');
        write_value(&mut reply.buf, value);
        reply.buf.extend_from_slice(b"\r\n");
    }
}

/// Replies with a sample, or with an empty array.
pub(crate) fn reply_sample(reply: &mut Reply, sample: Option<Sample>) {
    match sample {
        Some(sample) => reply_row(reply, sample.time, &[sample.value]),
        None => reply.array(0),
    }
}

/// Writes a value as Redis does in RESP2: `12.5`, but `5E-1` and `1E20`.
fn write_value(out: &mut Vec<u8>, value: f64) {
    if value.is_nan() {
        return out.extend_from_slice(b"NaN");
    }
    if value.is_sign_negative() {
        out.push(b'-');
    }
    let size = value.abs();
    let whole = size as i64;
    if size.is_infinite() {
        out.extend_from_slice(b"Infinity");
    } else if size < WHOLE_FROM && whole as f64 == size {
        out.extend_from_slice(Digits::default().format(whole));
    } else if (1.0..WHOLE_FROM).contains(&size) {
        out.extend_from_slice(zmij::Buffer::new().format_finite(size).as_bytes());
    } else {
        write_scientific(out, size);
    }
}

fn write_scientific(out: &mut Vec<u8>, size: f64) {
    let mut buffer = zmij::Buffer::new();
    let text = buffer.format_finite(size);
    let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let mut exponent = exponent.parse::<i64>().expect("it has been written as a number");
    let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let start = out.len();
    let digits = integer.bytes().chain(fraction.bytes());
    out.extend(digits.skip_while(|&digit| digit == b'0'));
    exponent += (out.len() - start) as i64 - fraction.len() as i64 - 1;
    while out.pop_if(|digit| *digit == b'0').is_some() {}
    let len = out.len() - start;
    if (WHOLE_FROM..SPARSE_FROM).contains(&size) && exponent + 1 == len as i64 {
        return;
    }
    if len > 1 {
        out.insert(start + 1, b'.');
    }
    out.push(b'E');
    out.extend_from_slice(Digits::default().format(exponent));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_redis_writes_them() {
        for text in [
            "0",
            "-0",
            "100",
            "12.5",
            "5E-1",
            "-1.25E-3",
            "1E-7",
            "4503599627370495.5",
            "4503599627370497",
            "4.5035996273705E15",
            "1E20",
            "1.7976931348623157E308",
            "5E-324",
            "NaN",
            "-Infinity",
        ] {
            let mut out = Vec::new();
            write_value(&mut out, text.parse().unwrap());
            assert_eq!(str::from_utf8(&out), Ok(text));
        }
    }

    #[test]
    fn values_are_read_as_json_numbers() {
        for text in ["0", "-0", "0.5", "-1e3", "1E+2", "1e-999", "NaN", "-nan", "+nan"] {
            assert!(parse_value(text.as_bytes()).is_some(), "{text}");
        }
        for text in ["", "+1", "01", ".5", "1.", "1.e3", "1e", "0x1", "inf", "1e999", "1 ", "-"] {
            assert!(parse_value(text.as_bytes()).is_none(), "{text}");
        }
    }
}
