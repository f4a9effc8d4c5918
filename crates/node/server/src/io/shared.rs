//! Large strings among a connection's replies. They are sent from where their keys have them.
//!
//! The output's own bytes have a gap for each. A gap's position counts the own bytes before it,
//! from the connection's first one. The line end of a string follows its gap in the same buffer.

use super::spare::Spare;
use std::collections::VecDeque;
use std::io::IoSlice;
use tessera_store::SharedBytes;

/// The most parts that one system call sends.
pub(super) const PARTS: usize = 65;

/// The strings that have not left, oldest first.
#[derive(Default)]
pub(super) struct SharedStrings {
    strings: VecDeque<(u64, SharedBytes)>,
    /// Their bytes, and those of the first one that were sent.
    kept: usize,
    sent: usize,
    /// All bytes of strings that have left.
    pub(super) gone: u64,
}

impl SharedStrings {
    pub(super) fn push(&mut self, position: u64, string: SharedBytes) {
        self.kept += string.len();
        self.strings.push_back((position, string));
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.kept == 0
    }

    /// The bytes that the connection keeps in memory.
    #[inline]
    pub(super) fn kept(&self) -> usize {
        self.kept
    }

    /// The bytes that have not left.
    #[inline]
    pub(super) fn pending(&self) -> usize {
        self.kept - self.sent
    }

    /// The bytes of the strings behind a position.
    #[inline]
    pub(super) fn behind(&self, position: u64) -> usize {
        let last = self.strings.iter().rev().take_while(|(at, _)| *at > position);
        last.map(|(_, string)| string.len()).sum()
    }

    /// The output in its order. `own` are own bytes that begin at position `at`.
    pub(super) fn among<'a>(&'a self, own: &'a [u8], at: u64) -> impl Iterator<Item = &'a [u8]> {
        let gaps = self.strings.iter().map(move |(gap, string)| ((gap - at) as usize, &**string));
        let gaps = gaps.take_while(|(gap, _)| *gap < own.len()).chain([(own.len(), &[][..])]);
        let parts = gaps.scan((0, self.sent), |(from, sent), (gap, string)| {
            let unsent = string.get(std::mem::take(sent)..).unwrap_or_default();
            Some([&own[std::mem::replace(from, gap)..gap], unsent])
        });
        parts.flatten().filter(|part| !part.is_empty())
    }

    /// Fills `parts` with the first `most` bytes of [`SharedStrings::among`], as far as they fit.
    pub(super) fn gather<'a, 'p>(
        &'a self,
        (own, at): (&'a [u8], u64),
        mut most: usize,
        parts: &'p mut [IoSlice<'a>; PARTS],
    ) -> &'p [IoSlice<'a>] {
        let mut count = 0;
        for (place, part) in parts.iter_mut().zip(self.among(own, at)) {
            *place = IoSlice::new(&part[..part.len().min(most)]);
            (most, count) = (most - place.len(), count + 1);
            if most == 0 {
                break;
            }
        }
        &parts[..count]
    }

    /// Notes that `count` bytes have left, from position `at` on. Gives the own ones among them.
    pub(super) fn advance(&mut self, at: u64, mut count: usize, spare: &mut Spare) -> usize {
        let mut own = 0;
        while let Some((gap, string)) = self.strings.front() {
            let before = count.min((gap - at) as usize - own);
            let within = (count - before).min(string.len() - self.sent);
            (own, count) = (own + before, count - before - within);
            self.sent += within;
            self.gone += within as u64;
            if self.sent < string.len() {
                break;
            }
            self.kept -= std::mem::take(&mut self.sent);
            if let Some(buffer) = self.strings.pop_front().and_then(|it| it.1.into_buffer().ok()) {
                spare.free(buffer);
            }
        }
        own + count
    }

    /// Forgets the strings. Gives the buffers of those that nobody else has.
    pub(super) fn take_buffers(&mut self) -> impl Iterator<Item = Vec<u8>> + use<> {
        (self.kept, self.sent) = (0, 0);
        let strings = std::mem::take(&mut self.strings).into_iter();
        strings.filter_map(|(_, string)| string.into_buffer().ok())
    }
}
