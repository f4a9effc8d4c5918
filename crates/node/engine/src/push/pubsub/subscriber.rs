//! Clients as publishers see them.

use std::sync::Arc;

/// A client that gets messages: where its thread finds it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Subscriber {
    /// Its id.
    pub client: u64,
    /// The number that its thread has given it ([`ClientInfo::place`](crate::ClientInfo::place)).
    pub place: usize,
}

/// The subscribers of a channel or pattern, by thread. A message on its way shares its thread's
/// list; whoever subscribes meanwhile makes a new one.
#[derive(Debug, Default)]
pub(crate) struct Subscribers(Vec<(usize, Arc<Vec<Subscriber>>)>);

impl Subscribers {
    /// Adds a client of this thread, which is not among them.
    pub(crate) fn add(&mut self, thread: usize, subscriber: Subscriber) {
        let at = self.0.iter().position(|&(of, _)| of == thread).unwrap_or_else(|| {
            self.0.push((thread, Arc::default()));
            self.0.len() - 1
        });
        let clients = Arc::make_mut(&mut self.0[at].1);
        let behind = clients.partition_point(|other| other.client < subscriber.client);
        clients.insert(behind, subscriber);
    }

    /// Removes a client of this thread.
    pub(crate) fn remove(&mut self, thread: usize, client: u64) {
        let Some(at) = self.0.iter().position(|&(of, _)| of == thread) else { return };
        let clients = Arc::make_mut(&mut self.0[at].1);
        if let Ok(found) = clients.binary_search_by_key(&client, |other| other.client) {
            clients.remove(found);
        }
        if clients.is_empty() {
            self.0.swap_remove(at);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|(_, clients)| clients.len()).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each thread with its clients, in the order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &Arc<Vec<Subscriber>>)> {
        self.0.iter().map(|(thread, clients)| (*thread, clients))
    }
}
