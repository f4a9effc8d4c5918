//! The text of a large document in pieces, so that saving and loading never hold a joined copy.

use crate::node::Form;
use crate::write::{write_escaped, write_string};
use crate::{Document, Node, Shape, Style, Writer};
use std::io::{self, BufReader, Cursor, Read};

impl Document {
    /// Its compact text in pieces of about `size` bytes. Later changes do not affect them.
    pub fn text_pieces(&self, size: usize) -> impl Iterator<Item = Vec<u8>> + Clone + use<> {
        let mut out = Vec::new();
        let mut levels = Vec::from_iter(begin(self.node(), &mut out));
        std::iter::from_fn(move || {
            while out.len() < size
                && let Some(level) = levels.last_mut()
            {
                match level.write(&mut out, size) {
                    Stop::Full => {}
                    Stop::Child(child) => levels.push(child),
                    Stop::End => drop(levels.pop()),
                }
            }
            (!out.is_empty()).then(|| std::mem::take(&mut out))
        })
    }

    /// Reads stored JSON text, and drops each piece after it. Returns `None` if it is malformed.
    pub fn from_text_pieces(pieces: impl Iterator<Item: AsRef<[u8]>>) -> Option<Document> {
        Document::read_stored(BufReader::new(&mut Joined { rest: pieces, current: None }))
    }
}

/// A large value whose text has begun.
#[derive(Clone)]
struct Level {
    value: Document,
    /// The entries, or the bytes of a string, that are written.
    done: usize,
}

enum Stop {
    Full,
    Child(Level),
    End,
}

/// Writes a small value, or the first character of a large one.
fn begin(node: Node<'_>, out: &mut Vec<u8>) -> Option<Level> {
    match node.0 {
        Form::Packed(_) => {
            Writer::new(out, &Style::default(), usize::MAX).node(node).expect("there is no limit");
            return None;
        }
        Form::String(_) => out.push(b'"'),
        Form::Large(large) => out.push(if large.is_object() { b'{' } else { b'[' }),
    }
    Some(Level { value: node.to_document(), done: 0 })
}

impl Level {
    fn write(&mut self, out: &mut Vec<u8>, size: usize) -> Stop {
        let node = self.value.node();
        if let Shape::String(text) = node.shape() {
            let end = text.len().min(self.done + size - out.len());
            write_escaped(out, &text[self.done..end]);
            self.done = end;
            if end < text.len() {
                return Stop::Full;
            }
            out.push(b'"');
            return Stop::End;
        }
        for (name, value) in node.entries_from(self.done) {
            if out.len() >= size {
                return Stop::Full;
            }
            if self.done > 0 {
                out.push(b',');
            }
            self.done += 1;
            if node.is_object() {
                write_string(out, name);
                out.push(b':');
            }
            if let Some(child) = begin(value, out) {
                return Stop::Child(child);
            }
        }
        out.push(if node.is_object() { b'}' } else { b']' });
        Stop::End
    }
}

struct Joined<I: Iterator> {
    current: Option<Cursor<I::Item>>,
    rest: I,
}

impl<I: Iterator<Item: AsRef<[u8]>>> Read for Joined<I> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.current.as_mut().map_or(Ok(0), |piece| piece.read(out))?;
            if count > 0 || out.is_empty() {
                return Ok(count);
            }
            let Some(piece) = self.rest.next() else { return Ok(0) };
            self.current = Some(Cursor::new(piece));
        }
    }
}
