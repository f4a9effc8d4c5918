//! One client's subscriptions.

use std::collections::BTreeSet;
use tessera_peer::wire::Space;

/// The channels, patterns and shard channels that a client has subscribed to.
#[derive(Debug, Default)]
pub struct Subscriptions([BTreeSet<Box<[u8]>>; 3]);

impl Subscriptions {
    pub(crate) fn of(&self, space: Space) -> &BTreeSet<Box<[u8]>> {
        &self.0[space as usize]
    }

    /// True: the name is new.
    pub(crate) fn add(&mut self, space: Space, name: &[u8]) -> bool {
        self.0[space as usize].insert(name.into())
    }

    /// True: the name was there.
    pub(crate) fn remove(&mut self, space: Space, name: &[u8]) -> bool {
        self.0[space as usize].remove(name)
    }

    /// The number that clients are reported with a name of this kind: channels and patterns count
    /// together, shard channels apart.
    pub(crate) fn count(&self, space: Space) -> usize {
        match space {
            Space::ShardChannels => self.of(space).len(),
            Space::Channels | Space::Patterns => {
                self.of(Space::Channels).len() + self.of(Space::Patterns).len()
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(BTreeSet::is_empty)
    }
}
