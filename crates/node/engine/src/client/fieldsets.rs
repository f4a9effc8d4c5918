//! The lists of field names that a client has prepared for HIMPORT SET.

use crate::Session;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::wire::{self, ByteBuf};
use tessera_table::{Args, Fail};

/// Each field with the number of its value. Short names come first, as in Redis.
pub type Fieldset = Vec<(ByteBuf, usize)>;

/// The approximate bytes that a fieldset or a field takes besides its name.
const OVERHEAD: usize = 64;

/// A client's fieldsets.
#[derive(Clone, Default, Debug)]
pub struct Fieldsets {
    by_name: BTreeMap<Box<[u8]>, Arc<Fieldset>>,
    bytes: usize,
}

impl Fieldsets {
    /// The fieldset with this name.
    pub fn get(&self, name: &[u8]) -> Option<Arc<Fieldset>> {
        self.by_name.get(name).cloned()
    }

    /// A fieldset as it travels to the key's owner in place of its name, since the owner does not
    /// have the session of a proxy port's client. A missing one has no bytes.
    pub(crate) fn encode(&self, name: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Some(fieldset) = self.by_name.get(name) {
            wire::encode(&**fieldset, &mut bytes);
        }
        bytes
    }

    /// Runs the subcommand PREPARE, DISCARD or DISCARDALL, and returns how many it has discarded.
    ///
    /// # Errors
    /// If a field is named twice.
    pub fn change(&mut self, args: Args<'_>) -> Result<usize, Fail> {
        if args.is(1, "discardall") {
            return Ok(std::mem::take(self).by_name.len());
        }
        let name = args.at(2);
        let new = args.is(1, "prepare").then(|| parse(args)).transpose()?;
        let old = match new {
            Some(new) => {
                self.bytes += memory(name, &new);
                self.by_name.insert(name.into(), Arc::new(new))
            }
            None => self.by_name.remove(name),
        };
        self.bytes -= old.as_ref().map_or(0, |old| memory(name, old));
        Ok(usize::from(old.is_some()))
    }
}

fn parse(args: Args<'_>) -> Result<Fieldset, Fail> {
    let mut fields: Fieldset = args.from(3).map(ByteBuf::from).zip(0..).collect();
    fields.sort_unstable_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
    if fields.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err(Fail::text("ERR duplicate field name in fieldset"));
    }
    Ok(fields)
}

fn memory(name: &[u8], fieldset: &Fieldset) -> usize {
    let fields: usize = fieldset.iter().map(|(field, _)| OVERHEAD + field.len()).sum();
    OVERHEAD + name.len() + fields
}

impl Session {
    /// Makes changed fieldsets count as memory of the client.
    pub fn note_fieldsets(&self) {
        self.info.buffers.fieldset_bytes.store(self.fieldsets.bytes, Relaxed);
    }
}
