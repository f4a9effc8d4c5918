//! Arguments that many commands take.

use crate::error::Fail;
use tessera_slot::Slot;

/// A 64-bit integer argument, as strict as Redis: no spaces, no sign `+`, no leading zeros.
pub fn integer(arg: &[u8]) -> Result<i64, Fail> {
    tessera_store::canonical_integer(arg).ok_or(Fail::NotInteger)
}

/// A 32-bit integer argument.
pub fn int32(arg: &[u8]) -> Result<i32, Fail> {
    i32::try_from(integer(arg)?).map_err(|_| {
        Fail::text("ERR value is out of range, value must between -2147483648 and 2147483647")
    })
}

/// The number of a slot.
pub fn slot(arg: &[u8]) -> Result<Slot, Fail> {
    let number = integer(arg).ok().and_then(|number| u16::try_from(number).ok());
    number.and_then(Slot::new).ok_or(Fail::text("ERR Invalid or out of range slot"))
}
