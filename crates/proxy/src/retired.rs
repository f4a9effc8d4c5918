//! Links to nodes that have failed or were replaced, and that still owe replies to blocking pops.
//!
//! Such a node may only be slow, and then has the one copy of each element. So its other requests
//! count as lost at once, but the connection is read until it has been silent for `proxy-timeout`.

use crate::hub::{Hub, TaskId};
use crate::link::{Arrived, Incoming};
use crate::reply::Scanner;
use crate::{Effect, LinkId};
use std::collections::VecDeque;
use tessera_slot::Millis;

/// A link that takes no more requests.
pub(crate) struct Retired {
    input: Vec<u8>,
    scanner: Scanner,
    /// The ticket for each reply that is owed; `None` unless it is a pop's.
    pending: VecDeque<Option<(TaskId, u64)>>,
    heard: Millis,
}

impl Retired {
    /// `input` is the start of the next reply.
    pub(crate) fn new(
        input: Vec<u8>,
        mut pending: VecDeque<Option<(TaskId, u64)>>,
        heard: Millis,
    ) -> Retired {
        while pending.pop_back_if(|ticket| ticket.is_none()).is_some() {}
        Retired { input, scanner: Scanner::default(), pending, heard }
    }

    pub(crate) fn memory(&self) -> usize {
        self.input.capacity()
    }

    /// Collects the replies to pops. Returns whether more will come.
    fn receive(&mut self, bytes: &[u8], replies: &mut Vec<((TaskId, u64), Arrived)>) -> bool {
        self.input.extend_from_slice(bytes);
        let mut taken = 0;
        while !self.pending.is_empty() {
            let Ok(found) = self.scanner.scan(&self.input[taken..]) else { return false };
            let Some(len) = found else { break };
            match Incoming::parse(&self.input[taken..taken + len]) {
                Some(Incoming::Reply(arrived)) => {
                    replies.extend(self.pending.pop_front().flatten().map(|it| (it, arrived)));
                }
                Some(Incoming::Stopping) => {
                    replies
                        .extend(self.pending.drain(..).flatten().map(|it| (it, Arrived::Unsent)));
                }
                Some(Incoming::Note(..)) => {}
                None => return false,
            }
            taken += len;
        }
        self.input.drain(..taken);
        !self.pending.is_empty()
    }
}

impl Hub {
    #[cold]
    pub(crate) fn received_on_retired(&mut self, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.links.retired.get_mut(&id) else { return };
        let (before, mut replies) = (link.memory(), Vec::new());
        let is_open = link.receive(bytes, &mut replies);
        link.heard = self.now;
        self.links.memory += link.memory() - before;
        replies.into_iter().for_each(|(ticket, arrived)| self.deliver(ticket, arrived));
        if !is_open {
            self.close_retired(id);
        }
    }

    /// Closes the retired links that have been silent for too long.
    pub(crate) fn look_at_retired(&mut self) {
        let is_silent = |link: &Retired| self.now.since(link.heard) > self.timeout();
        let silent = self.links.retired.iter().filter(|(_, link)| is_silent(link));
        for id in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close_retired(id);
        }
    }

    fn close_retired(&mut self, id: LinkId) {
        self.effects.push(Effect::Close(id));
        self.end_retired(id);
    }

    /// The connection of a link has ended, which may be a retired one.
    pub(crate) fn end_retired(&mut self, id: LinkId) {
        let Some(link) = self.links.retired.remove(&id) else { return };
        self.links.memory -= link.memory();
        link.pending.into_iter().flatten().for_each(|ticket| self.deliver(ticket, Arrived::Lost));
    }
}
