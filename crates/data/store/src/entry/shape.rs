//! The layout of an entry.
//!
//! | size | what |
//! | --- | --- |
//! | 2 | flags in the low 4 bits: [`HAS_EXPIRY`], [`EDITED`], [`WIDE`], [`NOTED`]. Above them the length of an embedded value, or [`MAX_EMBEDDED`] plus any other [`Form`] |
//! | 1 | snapshot epoch: the last snapshot that has, or need not have, this entry |
//! | 1 | length of the key, bytes; not with `WIDE` |
//! | 4 | access clock, for eviction |
//! | 4 | length of the key, bytes; only with `WIDE` |
//! | 0, 6 or 8 | nothing for an embedded value; or the pointer to the value; or the integer |
//! | 8 | expiry time, Unix ms; only with `HAS_EXPIRY` |
//! | | the key, then the embedded value |
//!
//! So a 16-byte key with a 64-byte value takes 88 bytes, and a 17-byte key of a collection 32,
//! sizes which the allocator has. Behind the header nothing is aligned.

use crate::alloc::block_size;
use std::alloc::Layout;
use tessera_collections::Kind;

pub(super) const HAS_EXPIRY: u16 = 1;
/// The string was changed in place (APPEND, SETRANGE …): shown as encoding `raw`, as Redis does.
pub(super) const EDITED: u16 = 2;
/// The key's length has four bytes.
pub(super) const WIDE: u16 = 4;
/// It is noted that the value has grown.
pub(super) const NOTED: u16 = 8;
/// The largest allocation with an embedded value. Above, the value has an allocation of its own.
/// This leaves 64 of the header's 4096 numbers for the other forms.
pub(super) const MAX_EMBEDDED: usize = 4096 - 64;
const FLAG_BITS: u32 = 4;

const HEADER: usize = size_of::<Header>();
/// Bytes of a key's length that is wide.
const WIDE_LEN: usize = 4;
const INTEGER: usize = 8;
/// Bytes of a pointer: addresses in user space are below 2^48, and tables rest on that too.
pub(super) const POINTER: usize = 6;

/// The form of the value: the type in the upper three bits, its form in the lower three.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(transparent)]
pub(super) struct Form(u8);

impl Form {
    pub(super) const INTEGER: Form = Form::of(Kind::String, 0);
    pub(super) const EMBEDDED: Form = Form::of(Kind::String, 1);
    /// A string with an allocation of its own: the pointer is that of its `SharedBytes`.
    pub(super) const BOXED: Form = Form::of(Kind::String, 2);

    pub(super) const fn of(kind: Kind, form: u8) -> Form {
        Form((kind as u8) << 3 | form)
    }

    #[inline]
    pub(super) fn kind(self) -> Kind {
        match self.0 >> 3 {
            0 => Kind::String,
            1 => Kind::List,
            2 => Kind::Set,
            3 => Kind::Hash,
            4 => Kind::SortedSet,
            5 => Kind::Stream,
            6 => Kind::Module,
            other => unreachable!("no kind {other}"),
        }
    }

    /// The form within the type.
    #[inline]
    pub(super) fn within(self) -> u8 {
        self.0 & 7
    }
}

/// The first eight bytes of every entry.
#[repr(C)]
pub(super) struct Header {
    /// The flags, and the form or the length of the value.
    bits: u16,
    pub(super) epoch: u8,
    /// The length of a key that is not wide.
    pub(super) key_len: u8,
    pub(super) access: u32,
}

const _: () = assert!(HEADER == 8);

impl Header {
    #[inline]
    pub(super) fn new(shape: Shape, access: u32) -> Header {
        let key_len = u8::try_from(shape.key_len).unwrap_or(0);
        let mut header = Header { bits: 0, epoch: 0, key_len, access };
        header.set_flag(HAS_EXPIRY, shape.has_expiry);
        header.set_flag(WIDE, shape.is_wide());
        match shape.form {
            Form::EMBEDDED => header.set_embedded(shape.value_len),
            form => header.set_form(form),
        }
        header
    }

    #[inline]
    pub(super) fn has(&self, flag: u16) -> bool {
        self.bits & flag != 0
    }

    #[inline]
    pub(super) fn set_flag(&mut self, flag: u16, is_set: bool) {
        self.bits = if is_set { self.bits | flag } else { self.bits & !flag };
    }

    #[inline]
    fn number(&self) -> usize {
        usize::from(self.bits >> FLAG_BITS)
    }

    #[inline]
    fn set_number(&mut self, number: usize) {
        self.bits = self.bits & ((1 << FLAG_BITS) - 1) | (number as u16) << FLAG_BITS;
    }

    #[inline]
    pub(super) fn form(&self) -> Form {
        self.number().checked_sub(MAX_EMBEDDED).map_or(Form::EMBEDDED, |form| Form(form as u8))
    }

    /// The value is not embedded.
    #[inline]
    pub(super) fn set_form(&mut self, form: Form) {
        debug_assert!(form != Form::EMBEDDED && form.0 < 64);
        self.set_number(MAX_EMBEDDED + usize::from(form.0));
    }

    /// The length of an embedded value; 0 for the other forms.
    #[inline]
    pub(super) fn embedded_len(&self) -> usize {
        if self.number() < MAX_EMBEDDED { self.number() } else { 0 }
    }

    /// The value is embedded, and has this length.
    #[inline]
    pub(super) fn set_embedded(&mut self, len: usize) {
        debug_assert!(len < MAX_EMBEDDED);
        self.set_number(len);
    }
}

/// The facts that decide the layout of an entry.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) form: Form,
    pub(super) has_expiry: bool,
    pub(super) key_len: usize,
    pub(super) value_len: usize,
}

impl Shape {
    #[inline]
    pub(super) fn is_wide(self) -> bool {
        self.key_len > usize::from(u8::MAX)
    }

    /// The length of a wide key.
    pub(super) const WIDE_LEN_AT: usize = HEADER;

    /// The pointer or the integer, where the key is wide or not.
    #[inline]
    pub(super) fn word_offset(is_wide: bool) -> usize {
        HEADER + if is_wide { WIDE_LEN } else { 0 }
    }

    #[inline]
    pub(super) fn expiry_offset(self) -> usize {
        let word = match self.form {
            Form::EMBEDDED => 0,
            Form::INTEGER => INTEGER,
            _ => POINTER,
        };
        Shape::word_offset(self.is_wide()) + word
    }

    #[inline]
    pub(super) fn key_offset(self) -> usize {
        self.expiry_offset() + if self.has_expiry { 8 } else { 0 }
    }

    #[inline]
    pub(super) fn value_offset(self) -> usize {
        self.key_offset() + self.key_len
    }

    /// The size of its block, in which a value of similar length can take this one's place.
    #[inline]
    pub(super) fn size(self) -> usize {
        block_size(self.value_offset() + self.value_len)
    }

    #[inline]
    pub(super) fn layout(self) -> Layout {
        Layout::from_size_align(self.size(), 8).expect("key and value are below 4 GiB each")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(form: Form, has_expiry: bool, key_len: usize, value_len: usize) -> usize {
        Shape { form, has_expiry, key_len, value_len }.size()
    }

    #[test]
    fn small_entries_take_little() {
        assert_eq!(size(Form::EMBEDDED, false, 16, 64), 88);
        assert_eq!(size(Form::INTEGER, false, 16, 0), 32);
        assert_eq!(size(Form::of(Kind::List, 0), false, 17, 0), 32);
        assert_eq!(size(Form::of(Kind::List, 0), true, 17, 0), 40);
        assert_eq!(size(Form::of(Kind::List, 0), false, 256, 0), 288);
    }
}
