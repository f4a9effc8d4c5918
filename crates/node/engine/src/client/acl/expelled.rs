//! Disconnects clients after a change of users.

use crate::{ClientInfo, Engine};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The clients that must leave after a change of users, by id.
#[must_use = "they stay connected until `disconnect` is called"]
#[derive(Default)]
pub struct Expelled(pub(crate) BTreeMap<u64, Arc<ClientInfo>>);

impl Expelled {
    /// The clients of users that were deleted.
    pub(crate) fn of_users<N: AsRef<[u8]>>(engine: &Engine, names: &[N]) -> Expelled {
        if names.is_empty() {
            return Expelled::default();
        }
        let names: Vec<&[u8]> = names.iter().map(AsRef::as_ref).collect();
        Expelled(engine.clients.of_users(&names))
    }

    pub(crate) fn add(&mut self, others: Expelled) {
        self.0.extend(others.0);
    }

    /// Disconnects them, unless `closes_later` takes care of their ids. A client that has asked for
    /// the change must get its reply first.
    pub fn disconnect(self, engine: &Engine, mut closes_later: impl FnMut(u64) -> bool) {
        for (id, client) in self.0 {
            if !closes_later(id) && engine.clients.kill(&client) {
                engine.host().disconnect(&client);
            }
        }
    }
}
