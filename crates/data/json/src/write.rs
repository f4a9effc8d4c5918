//! From a document to text.

use crate::{Error, Limits, Node, Number, Shape};

/// The white space of a text. The default is none.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style<'a> {
    /// The indentation of one level.
    pub indent: &'a [u8],
    /// The end of a line.
    pub newline: &'a [u8],
    /// The space behind a colon.
    pub space: &'a [u8],
}

impl Style<'_> {
    /// Whether it has no white space.
    #[inline]
    pub fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }

    /// An upper bound of the length of a value's text in this style that is quick to find.
    pub fn text_bound(&self, node: Node<'_>) -> usize {
        let line = self.newline.len() + self.indent.len() * (Limits::STORED.depth + 2);
        node.text_bound().saturating_mul(1 + line + self.space.len())
    }

    /// The bytes of white space within a value that is indented by `level`.
    pub(crate) fn white_space_len(&self, node: Node<'_>, level: usize) -> usize {
        if self.is_compact() || node.is_empty() {
            return 0;
        }
        let last_line = self.newline.len() + level * self.indent.len();
        let space = if node.is_object() { self.space.len() } else { 0 };
        let each = last_line + self.indent.len() + space;
        node.entries().fold(last_line, |sum, (_, value)| {
            sum.saturating_add(each).saturating_add(self.white_space_len(value, level + 1))
        })
    }
}

/// Appends JSON text to a buffer. Its methods fail with [`Error::Reply`] once the text is too long.
pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    style: &'a Style<'a>,
    level: usize,
    /// The length of the buffer at most.
    end: usize,
}

impl<'a> Writer<'a> {
    /// A writer that lets `out` grow to about `end` bytes.
    #[inline]
    pub fn new(out: &'a mut Vec<u8>, style: &'a Style<'a>, end: usize) -> Writer<'a> {
        Writer { out, style, level: 0, end }
    }

    /// Writes a value.
    pub fn node(&mut self, node: Node<'_>) -> Result<(), Error> {
        match node.shape() {
            Shape::Null => self.out.extend_from_slice(b"null"),
            Shape::Bool(true) => self.out.extend_from_slice(b"true"),
            Shape::Bool(false) => self.out.extend_from_slice(b"false"),
            Shape::Number(number) => number.write(|part| self.out.extend_from_slice(part)),
            Shape::String(text) => write_string(self.out, text),
            Shape::Array => self.array(node.entries().map(|(_, value)| value), Writer::node)?,
            Shape::Object => self.object(node.entries(), Writer::node)?,
        }
        Ok(())
    }

    /// Writes a number, or `null`.
    pub fn number(&mut self, number: Option<Number>) -> Result<(), Error> {
        match number {
            Some(number) => number.write(|part| self.out.extend_from_slice(part)),
            None => self.out.extend_from_slice(b"null"),
        }
        Ok(())
    }

    /// Writes an array, whose values `write` writes.
    pub fn array<T>(
        &mut self,
        values: impl Iterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.list(*b"[]", values, write)
    }

    /// Writes an object, whose values `write` writes.
    pub fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.list(*b"{}", members, |writer, (name, value)| {
            write_string(writer.out, name);
            writer.out.push(b':');
            writer.white_space(writer.style.space, 1)?;
            write(writer, value)
        })
    }

    fn list<T>(
        &mut self,
        [open, close]: [u8; 2],
        items: impl Iterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.out.push(open);
        self.level += 1;
        let mut is_empty = true;
        for item in items {
            if !std::mem::take(&mut is_empty) {
                self.out.push(b',');
            }
            self.new_line()?;
            write(self, item)?;
        }
        self.level -= 1;
        if !is_empty {
            self.new_line()?;
        }
        self.out.push(close);
        Ok(())
    }

    #[inline]
    fn new_line(&mut self) -> Result<(), Error> {
        self.white_space(self.style.newline, 1)?;
        self.white_space(self.style.indent, self.level)
    }

    #[inline]
    fn white_space(&mut self, text: &[u8], times: usize) -> Result<(), Error> {
        if self.out.len() + text.len() * times > self.end {
            return Err(Error::Reply);
        }
        if !text.is_empty() {
            (0..times).for_each(|_| self.out.extend_from_slice(text));
        }
        Ok(())
    }
}

impl Node<'_> {
    /// Its compact text.
    pub fn to_text(self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text_bound());
        let written = Writer::new(&mut text, &Style::default(), usize::MAX).node(self);
        written.expect("there is no limit");
        text
    }
}

#[inline]
fn needs_escape(byte: u8) -> bool {
    byte < 0x20 || byte == b'"' || byte == b'\\'
}

/// The letter of a byte's short escape.
fn escape_letter(byte: u8) -> Option<u8> {
    Some(match byte {
        b'"' | b'\\' => byte,
        0x08 => b'b',
        0x0c => b'f',
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        _ => return None,
    })
}

/// The length of a string's text, with its quotes.
pub(crate) fn string_text_len(text: &[u8]) -> usize {
    let escaped = text.iter().filter(|&&byte| needs_escape(byte));
    2 + text.len() + escaped.map(|&byte| escape_letter(byte).map_or(5, |_| 1)).sum::<usize>()
}

pub(crate) fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    out.reserve(text.len() + 2);
    out.push(b'"');
    write_escaped(out, text);
    out.push(b'"');
}

#[inline]
pub(crate) fn write_escaped(out: &mut Vec<u8>, mut text: &[u8]) {
    while let Some(at) = text.iter().position(|&byte| needs_escape(byte)) {
        out.extend_from_slice(&text[..at]);
        let hex = |digit: u8| b"0123456789abcdef"[usize::from(digit)];
        match escape_letter(text[at]) {
            Some(letter) => out.extend([b'\\', letter]),
            None => out.extend([b'\\', b'u', b'0', b'0', hex(text[at] >> 4), hex(text[at] & 15)]),
        }
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
}
