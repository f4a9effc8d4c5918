//! Commands that lie in one buffer.

use tessera_resp::{ArgRange, Span};

/// Where a command lies in the reader's buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Placed {
    pub(super) start: usize,
    pub(super) len: usize,
    pub(super) args: ArgRange,
}

/// One command.
#[derive(Clone, Copy, Debug)]
pub struct Command<'a> {
    /// Its bytes.
    pub bytes: &'a [u8],
    /// Its arguments, as positions in its bytes. There is at least one.
    pub spans: &'a [Span],
    /// Where it begins in its file, in bytes.
    pub at: u64,
}

impl<'a> Command<'a> {
    /// Its arguments.
    pub fn args(self) -> impl Iterator<Item = &'a [u8]> {
        self.spans.iter().map(move |span| span.of(self.bytes))
    }
}

/// Commands that were read together.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) spans: &'a [Span],
    pub(super) commands: &'a [Placed],
    /// Where `bytes` begin in the file.
    pub(super) at: u64,
}

impl<'a> Batch<'a> {
    /// The commands, in order. They may be asked for again.
    #[inline]
    pub fn commands(self) -> impl ExactSizeIterator<Item = Command<'a>> {
        self.commands.iter().map(move |placed| Command {
            bytes: &self.bytes[placed.start..][..placed.len],
            spans: placed.args.of(self.spans),
            at: self.at + placed.start as u64,
        })
    }
}
