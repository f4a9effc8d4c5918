//! The keys to which values link, such as the destinations of a time series' compaction rules.

use crate::keys::db::Db;
use smallvec::SmallVec;
use tessera_collections::module::Module;
use tessera_slot::Slot;
use tessera_table::{Args, Command, Flags};

impl Db<'_, '_> {
    /// Shows the keys to which the value of a key links. Its slot must be locked.
    pub fn linked_keys(&mut self, index: usize, key: &[u8], see: &mut dyn FnMut(&[u8])) {
        let hash = self.keyspace.locate(key);
        if let Some(entry) = self.locks.guard(hash.slot()).entry(index, key, hash)
            && let Some(module) = entry.collection::<Module>()
        {
            module.value().linked_keys(see);
        }
    }

    /// The linked keys that lie in the key's own slot.
    pub fn linked_in_slot(&mut self, index: usize, key: &[u8]) -> Vec<Vec<u8>> {
        let mut linked = Vec::new();
        self.linked_keys(index, key, &mut |other| linked.push(other.to_vec()));
        let slot_of = |key: &[u8]| self.keyspace.locate(key).slot();
        linked.retain(|other| slot_of(other) == slot_of(key));
        linked
    }

    /// The slots that a command on a standalone server may need beyond those of its keys, which
    /// must be locked.
    #[inline(never)]
    pub(crate) fn linked_slots(&mut self, command: &Command, args: Args<'_>) -> SmallVec<Slot, 4> {
        debug_assert!(command.flags.contains(Flags::FOLLOWS_LINKS));
        let mut slots = SmallVec::new();
        let keyspace = self.keyspace;
        let mut add = |at: usize| {
            let see = &mut |key: &[u8]| slots.push(keyspace.locate(key).slot());
            self.linked_keys(self.index, args.at(at), see);
        };
        match command.keys.first().filter(|_| command.keys.is_one()) {
            Some(at) => add(at),
            None => command.keys.positions(args).unwrap_or_default().into_iter().for_each(add),
        }
        slots
    }
}
