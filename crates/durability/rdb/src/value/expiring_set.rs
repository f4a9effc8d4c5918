//! Sets whose members can expire (Redis 8.12). Only those in which none does are read: Redis keeps
//! the encoding after SPERSIST.
//!
//! Both types begin with the earliest expiry, in Unix ms (8 bytes). One goes on with a listpack of
//! member, expiry, member …, and the other with a count and then expiry, member, expiry …
//! An expiry of 0 is none.
//!
//! Sources: the changelog of librdb, and RedisShake's parser. Not verified against a server.

use std::io::Read;

use tessera_collections::{Digits, Element, Listpack};

use super::{Set, Strings, Value};
use crate::error::Error;
use crate::format::ValueType;
use crate::input::Input;

/// The times at which a member can expire, in Unix ms.
const TIMES: std::ops::Range<u64> = 1..1 << 48;

/// Reads a set; `None` if a member expires.
pub(super) fn parse<R: Read>(
    input: &mut Input<R>,
    kind: ValueType,
) -> Result<Option<Value>, Error> {
    if TIMES.contains(&u64::from_le_bytes(input.array()?)) {
        return Ok(None);
    }
    let mut members = Strings::new();
    if kind == ValueType::SetExpiry {
        for _ in 0..input.plain_length()? {
            if input.plain_length()? != 0 {
                return Ok(None);
            }
            members.push_with(|bytes| input.append_string(bytes))?;
        }
    } else {
        let bytes = input.listpack()?;
        let malformed = || input.corrupt("a malformed set with expiring members");
        let listpack = Listpack::from_bytes(&bytes).map_err(|_| malformed())?;
        let mut elements = listpack.iter();
        while let Some(member) = elements.next() {
            if elements.next().ok_or_else(malformed)? != Element::Integer(0) {
                return Ok(None);
            }
            members.push(member.text(&mut Digits::default()));
        }
    }
    Ok(Some(Value::Set(Set::Members(members))))
}
