//! Values of Lua as JSON.

use super::{DEEPEST, InvalidNumbers, Settings, expect_one};
use crate::lua::{Frame, Kind, Outcome, Raise};
use tessera_collections::significant_digits;

/// `cjson.encode(value)`.
pub(crate) fn encode(frame: &mut Frame<'_>) -> Outcome {
    expect_one(frame)?;
    let mut writer = Writer { text: Vec::new(), settings: frame.json_settings() };
    writer.value(frame, 1, 0)?;
    frame.push_bytes(writer.text)?;
    Ok(1)
}

struct Writer {
    text: Vec<u8>,
    settings: Settings,
}

fn refuse(kind: &str, reason: &str) -> Raise {
    Raise::text(format!("Cannot serialise {kind}: {reason}"))
}

/// How a table is written.
enum Shape {
    Object,
    Array(i32),
}

impl Writer {
    fn value(&mut self, frame: &mut Frame<'_>, at: i32, depth: i32) -> Result<(), Raise> {
        frame.count_value(self.text.len())?;
        match frame.kind(at) {
            Kind::String => self.string(frame, at)?,
            Kind::Number => self.number(frame.number(at).unwrap_or_default())?,
            Kind::Boolean if frame.truth(at) => self.text.extend_from_slice(b"true"),
            Kind::Boolean => self.text.extend_from_slice(b"false"),
            Kind::Nil => self.text.extend_from_slice(b"null"),
            Kind::Other if frame.is_null(at) => self.text.extend_from_slice(b"null"),
            Kind::Table => self.table(frame, at, depth + 1)?,
            kind => return Err(refuse(kind.name(), "type not supported")),
        }
        Ok(())
    }

    fn table(&mut self, frame: &mut Frame<'_>, at: i32, depth: i32) -> Result<(), Raise> {
        if depth > self.settings.encode_depth.min(DEEPEST) {
            return Err(Raise::text(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        match self.shape(frame, at)? {
            Shape::Array(len) => self.array(frame, at, len, depth),
            Shape::Object => self.object(frame, at, depth),
        }
    }

    /// An array has only positive whole numbers as keys, and at least one.
    fn shape(&self, frame: &mut Frame<'_>, at: i32) -> Result<Shape, Raise> {
        let (mut longest, mut items, mut is_array) = (0f64, 0f64, true);
        let top = frame.top();
        frame.for_each_pair(at, |frame, key| {
            match frame.number(key) {
                Some(index) if index >= 1.0 && index.floor() == index => {
                    longest = longest.max(index);
                    items += 1.0;
                }
                _ => is_array = false,
            }
            Ok(())
        })?;
        frame.truncate(top);
        if !is_array || items == 0.0 {
            return Ok(Shape::Object);
        }
        let Settings { sparse_ratio, sparse_safe, sparse_becomes_object, .. } = self.settings;
        if sparse_ratio > 0
            && longest > items * f64::from(sparse_ratio)
            && longest > f64::from(sparse_safe)
        {
            return match sparse_becomes_object {
                true => Ok(Shape::Object),
                false => Err(refuse("table", "excessively sparse array")),
            };
        }
        // A longer one is sparse, or has more elements than memory has room for.
        Ok(if longest <= f64::from(i32::MAX) {
            Shape::Array(longest as i32)
        } else {
            Shape::Object
        })
    }

    fn array(&mut self, frame: &mut Frame<'_>, at: i32, len: i32, depth: i32) -> Result<(), Raise> {
        let top = frame.top();
        self.text.push(b'[');
        for index in 1..=len {
            if index > 1 {
                self.text.push(b',');
            }
            frame.push_element(at, index)?;
            self.value(frame, top + 1, depth)?;
            frame.truncate(top);
        }
        self.text.push(b']');
        Ok(())
    }

    fn object(&mut self, frame: &mut Frame<'_>, at: i32, depth: i32) -> Result<(), Raise> {
        let top = frame.top();
        let mut is_first = true;
        self.text.push(b'{');
        frame.for_each_pair(at, |frame, key| {
            if !std::mem::take(&mut is_first) {
                self.text.push(b',');
            }
            match frame.kind(key) {
                Kind::String => self.string(frame, key)?,
                Kind::Number => {
                    self.text.push(b'"');
                    self.number(frame.number(key).unwrap_or_default())?;
                    self.text.push(b'"');
                }
                kind => return Err(refuse(kind.name(), "table key must be a number or string")),
            }
            self.text.push(b':');
            self.value(frame, key + 1, depth)
        })?;
        frame.truncate(top);
        self.text.push(b'}');
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), Raise> {
        if !number.is_finite() {
            let text = match self.settings.encode_invalid {
                InvalidNumbers::Refused => {
                    return Err(refuse("number", "must not be NaN or Inf"));
                }
                InvalidNumbers::Null => "null",
                InvalidNumbers::Written if number.is_nan() => "nan",
                InvalidNumbers::Written if number > 0.0 => "inf",
                InvalidNumbers::Written => "-inf",
            };
            self.text.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        let digits = self.settings.precision;
        self.text.extend_from_slice(significant_digits(number, digits).as_bytes());
        Ok(())
    }

    fn string(&mut self, frame: &mut Frame<'_>, at: i32) -> Result<(), Raise> {
        /// Bytes between two checks of the limits. Escapes make a string up to six times as long.
        const PIECE: usize = 4096;
        self.text.push(b'"');
        for start in (0..).step_by(PIECE) {
            let rest = &frame.bytes(at).unwrap_or_default()[start..];
            self.escape(&rest[..rest.len().min(PIECE)]);
            if rest.len() <= PIECE {
                break;
            }
            frame.check_room(self.text.len())?;
            frame.spend(PIECE)?;
        }
        self.text.push(b'"');
        Ok(())
    }

    fn escape(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            match byte {
                b'"' | b'\\' | b'/' => self.text.extend([b'\\', byte]),
                0x08 => self.text.extend_from_slice(b"\\b"),
                b'\t' => self.text.extend_from_slice(b"\\t"),
                b'\n' => self.text.extend_from_slice(b"\\n"),
                0x0C => self.text.extend_from_slice(b"\\f"),
                b'\r' => self.text.extend_from_slice(b"\\r"),
                0..0x20 | 0x7F => self.text.extend(format!("\\u{byte:04x}").bytes()),
                byte => self.text.push(byte),
            }
        }
    }
}
