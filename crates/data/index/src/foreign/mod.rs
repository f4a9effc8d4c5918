//! The definitions of indexes in the snapshots and replication streams of other servers.
//!
//! Each function yields arguments of FT.CREATE. What cannot be taken over is left out and named, so
//! that the rest of an index still works. The caller reads the file, and hands over its items.

mod commands;
mod payload;
mod protobuf;
mod redis;
mod valkey;

pub use commands::{redis_altered, redis_created, valkey_created};
pub use redis::{redis_aux, redis_dictionaries, redis_restored};
pub use valkey::{Update, valkey_aux, valkey_update};

use crate::error::{Result, invalid, shown};
use crate::{Definition, Error, Field};

/// One value that a module has saved.
#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    /// From `SaveUnsigned`.
    Unsigned(u64),
    /// From `SaveSigned`. Redis writes these with the opcode of unsigned numbers.
    Signed(i64),
    /// From `SaveFloat`.
    Float(f32),
    /// From `SaveDouble`.
    Double(f64),
    /// From `SaveString` or `SaveStringBuffer`.
    String(Vec<u8>),
}

/// A name, and the words that belong to it.
pub type NamedList = (Vec<u8>, Vec<Vec<u8>>);

/// An index of another server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Foreign {
    /// Its name.
    pub name: Vec<u8>,
    /// The database of its keys.
    pub database: u32,
    /// The arguments of FT.CREATE after the name. [`Definition::parse`] may still refuse them.
    pub args: Vec<Vec<u8>>,
    /// Its aliases.
    pub aliases: Vec<Vec<u8>>,
    /// Its synonyms: words, each with its groups.
    pub synonyms: Vec<NamedList>,
    /// The parts that the arguments lack, in words for the operator.
    pub left_out: Vec<String>,
}

impl Foreign {
    fn leave_out(&mut self, what: &str, field: &Field) {
        self.left_out.push(format!("{what} of field `{}`", shown(&field.name)));
    }

    fn with(self, definition: &Definition) -> Foreign {
        Foreign { args: definition.to_args(), ..self }
    }
}

fn malformed() -> Error {
    invalid!("the definition of a search index is malformed")
}

/// A loop over a count from the file takes an item in each round, so it ends with the items.
struct Items<'a>(&'a mut dyn Iterator<Item = Item>);

impl Items<'_> {
    fn number(&mut self) -> Result<u64> {
        match self.0.next() {
            Some(Item::Unsigned(number)) => Ok(number),
            Some(Item::Signed(number)) => Ok(number as u64),
            _ => Err(malformed()),
        }
    }

    fn skip_numbers(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    fn double(&mut self) -> Result<f64> {
        match self.0.next() {
            Some(Item::Double(number)) => Ok(number),
            Some(Item::Float(number)) => Ok(number.into()),
            _ => Err(malformed()),
        }
    }

    /// A string of RediSearch, which has a zero byte at its end.
    fn name(&mut self) -> Result<Vec<u8>> {
        let mut name = self.string()?;
        name.pop_if(|byte| *byte == 0);
        Ok(name)
    }

    fn string(&mut self) -> Result<Vec<u8>> {
        if let Some(Item::String(bytes)) = self.0.next() { Ok(bytes) } else { Err(malformed()) }
    }
}
