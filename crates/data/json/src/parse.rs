//! From text to a document. serde_json reads the text, so errors have the words that Redis shows.

use crate::build::Builder;
use crate::{Digits, Document, Error, Limits, Number, Precision};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::io::{BufReader, Read};

/// The marks of UTF-8, UTF-16 and UTF-32. RFC 8259 forbids them, and Redis refuses them.
const BYTE_ORDER_MARKS: [&[u8]; 4] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff", b"\0\0\xfe\xff"];

impl Document {
    /// Reads JSON text. A precision rounds each array that has only numbers.
    ///
    /// # Errors
    /// If the text is no JSON, or the value exceeds a limit.
    pub fn parse(
        text: &[u8],
        limits: &Limits,
        precision: Option<(Precision, Digits)>,
    ) -> Result<Document, Error> {
        if BYTE_ORDER_MARKS.iter().any(|mark| text.starts_with(mark)) {
            let why = "expected value at line 1 column 1: the text begins with a byte order mark \
                       (BOM). Send it as UTF-8 without one";
            return Err(Error::Text(why.into()));
        }
        let text = str::from_utf8(text)
            .map_err(|_| Error::Text("Couldn't parse as UTF-8 string".into()))?;
        let mut builder = Builder::new(text.len(), limits.depth);
        let mut reader = serde_json::Deserializer::from_str(text);
        // The builder counts the levels.
        reader.disable_recursion_limit();
        let read = Value { builder: &mut builder, precision }.deserialize(&mut reader);
        read.and_then(|()| reader.end()).map_err(|error| Error::Text(error.to_string().into()))?;
        let document = builder.finish();
        // Text grows when it is written again only by its numbers: 1e15 has 18 bytes then.
        if text.len() > limits.text_len / 8 && document.node().text_len() > limits.text_len {
            return Err(Error::Size);
        }
        Ok(document)
    }

    /// As [`Document::parse`] with [`Limits::STORED`], for text that is not in one buffer.
    pub(crate) fn read_stored(text: BufReader<&mut dyn Read>) -> Option<Document> {
        let mut builder = Builder::new(text.capacity(), Limits::STORED.depth);
        let mut reader = serde_json::Deserializer::from_reader(text);
        reader.disable_recursion_limit();
        Value { builder: &mut builder, precision: None }.deserialize(&mut reader).ok()?;
        reader.end().ok()?;
        Some(builder.finish())
    }
}

struct Value<'b> {
    builder: &'b mut Builder,
    precision: Option<(Precision, Digits)>,
}

impl Value<'_> {
    fn inner(&mut self) -> Value<'_> {
        Value { builder: self.builder, precision: self.precision }
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.builder.null();
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.builder.boolean(value);
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.builder.number(Number::Integer(value));
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.builder.number(i64::try_from(value).map_or(Number::Unsigned(value), Number::Integer));
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.builder.number(Number::Float(value));
        Ok(())
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.builder.string(value);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut values: A) -> Result<(), A::Error> {
        let mut open = self.builder.open(false).map_err(de::Error::custom)?;
        while values.next_element_seed(self.inner())?.is_some() {
            // Rounding needs all values in the buffer.
            if self.precision.is_none() {
                self.builder.spill(&mut open);
            }
        }
        if let Some((precision, digits)) = self.precision
            && self.builder.narrow(&open, precision, digits).is_none()
        {
            return Err(de::Error::custom(format_args!("value out of range for {precision:?}")));
        }
        self.builder.close(open);
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<(), A::Error> {
        let open = self.builder.open(true).map_err(de::Error::custom)?;
        while members.next_key_seed(Name(self.builder))?.is_some() {
            members.next_value_seed(self.inner())?;
        }
        self.builder.close(open);
        Ok(())
    }
}

struct Name<'b>(&'b mut Builder);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<(), E> {
        self.0.name(name);
        Ok(())
    }
}
