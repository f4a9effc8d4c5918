//! Strings of one slot, collected for one MSET. Their expiries follow it as commands of their own.

use super::{CHUNK, ELEMENTS, put_argument, put_header};
use tessera_collections::Digits;
use tessera_slot::{Millis, Slot};

/// The keys and values of an MSET.
#[derive(Default)]
pub(super) struct Pairs {
    /// `None`: there are none.
    slot: Option<Slot>,
    count: usize,
    arguments: Vec<u8>,
    /// PEXPIREAT commands.
    expiries: Vec<u8>,
}

impl Pairs {
    /// Whether a key of this slot may join these.
    pub(super) fn takes(&self, slot: Slot) -> bool {
        self.slot == Some(slot) && self.count < ELEMENTS && self.arguments.len() < CHUNK
    }

    pub(super) fn push(&mut self, slot: Slot, key: &[u8], text: &[u8], expiry: Option<Millis>) {
        self.slot = Some(slot);
        self.count += 1;
        put_argument(&mut self.arguments, key);
        put_argument(&mut self.arguments, text);
        if let Some(at) = expiry {
            put_header(&mut self.expiries, b'*', 3);
            for argument in [b"PEXPIREAT", key, Digits::default().format(at.0.cast_signed())] {
                put_argument(&mut self.expiries, argument);
            }
        }
    }

    /// Appends the commands to `out`, and begins again.
    pub(super) fn move_to(&mut self, out: &mut Vec<u8>) {
        if self.slot.take().is_some() {
            put_header(out, b'*', 1 + 2 * std::mem::take(&mut self.count));
            put_argument(out, b"MSET");
            out.append(&mut self.arguments);
            out.append(&mut self.expiries);
        }
    }
}
