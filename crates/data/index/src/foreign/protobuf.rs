//! Reads messages in the wire format of Protocol Buffers.

use super::malformed;
use crate::bytes::{take_counted, take_varint};
use crate::error::Result;

#[derive(Clone, Copy)]
enum Wire<'a> {
    /// A varint, or the bits of a number with a fixed size.
    Number(u64),
    Bytes(&'a [u8]),
}

/// A message whose framing has been checked. An absent field reads as zero or empty.
#[derive(Clone, Copy)]
pub(super) struct Message<'a>(&'a [u8]);

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u64, Wire<'a>)> {
    let tag = take_varint(bytes)?;
    let fixed = |bytes: &[u8]| bytes.iter().rfold(0, |bits, &byte| bits << 8 | u64::from(byte));
    let value = match tag & 7 {
        0 => Wire::Number(take_varint(bytes)?),
        1 => Wire::Number(fixed(bytes.split_off(..8)?)),
        2 => Wire::Bytes(take_counted(bytes)?),
        5 => Wire::Number(fixed(bytes.split_off(..4)?)),
        _ => return None,
    };
    Some((tag >> 3, value))
}

impl<'a> Message<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Message<'a>> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take_field(&mut rest).ok_or_else(malformed)?;
        }
        Ok(Message(bytes))
    }

    fn values(mut self, field: u64) -> impl Iterator<Item = Wire<'a>> {
        let all = std::iter::from_fn(move || take_field(&mut self.0));
        all.filter(move |it| it.0 == field).map(|it| it.1)
    }

    /// The lowest number of a field beyond the `last` one that is known.
    pub(super) fn field_after(mut self, last: u64) -> Option<u64> {
        let all = std::iter::from_fn(move || take_field(&mut self.0));
        all.map(|it| it.0).filter(|&field| field > last).min()
    }

    pub(super) fn has(self, field: u64) -> bool {
        self.values(field).next().is_some()
    }

    pub(super) fn number(self, field: u64) -> u64 {
        if let Some(Wire::Number(number)) = self.values(field).last() { number } else { 0 }
    }

    pub(super) fn strings(self, field: u64) -> impl Iterator<Item = &'a [u8]> {
        self.values(field)
            .filter_map(|it| if let Wire::Bytes(bytes) = it { Some(bytes) } else { None })
    }

    pub(super) fn string(self, field: u64) -> &'a [u8] {
        self.strings(field).last().unwrap_or_default()
    }

    pub(super) fn message(self, field: u64) -> Result<Message<'a>> {
        Message::new(self.string(field))
    }
}
