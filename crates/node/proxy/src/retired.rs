//! Links to nodes that have failed or were replaced, and that still owe replies to blocking pops.
//!
//! Such a node may only be slow, and then has the one copy of each element. So its other requests
//! count as lost at once, but the connection is read on. It is closed when the node has not even
//! answered a probe for `proxy-timeout`, so that a dead host keeps no worker for long.

use crate::hub::{Hub, TaskId};
use crate::link::{Arrived, Incoming};
use crate::reply::Scanner;
use crate::{Effect, LinkId};
use std::collections::{BTreeSet, VecDeque};
use tessera_slot::{Millis, NodeId};

/// A silent node is probed this often, in milliseconds.
const PROBE_EVERY: u64 = 1000;
/// The least time for which a link is kept, in milliseconds. It is enough for one probe.
const SHORTEST_WAIT: u64 = 2000;
/// The longest time, which is how long a node holds a pop whose outcome is open.
const LONGEST_WAIT: u64 = 300_000;

/// A link that takes no more requests.
pub(crate) struct Retired {
    node: NodeId,
    input: Vec<u8>,
    scanner: Scanner,
    /// The ticket for each reply that is owed; `None` unless it is a pop's.
    pending: VecDeque<Option<(TaskId, u64)>>,
    /// When its node last sent bytes, or answered a probe.
    heard: Millis,
    retired_at: Millis,
}

impl Retired {
    /// `input` is the start of the next reply.
    pub(crate) fn new(
        node: NodeId,
        input: Vec<u8>,
        mut pending: VecDeque<Option<(TaskId, u64)>>,
        heard: Millis,
        retired_at: Millis,
    ) -> Retired {
        while pending.pop_back_if(|ticket| ticket.is_none()).is_some() {}
        Retired { node, input, scanner: Scanner::default(), pending, heard, retired_at }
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

    /// Probes the nodes of silent links, and closes the links that have waited for too long.
    pub(crate) fn look_at_retired(&mut self) {
        let (now, timeout) = (self.now, self.timeout());
        let silent = self.links.retired.values().filter(|it| now.since(it.heard) >= PROBE_EVERY);
        let mut running: BTreeSet<NodeId> = silent.map(|link| link.node).collect();
        running.retain(|&node| self.probe(node));
        let mut over = Vec::new();
        for (&id, link) in &mut self.links.retired {
            if running.contains(&link.node) {
                link.heard = now;
                // A host that has restarted answers this empty command with a reset.
                self.effects.push(Effect::Send { link: id, bytes: b"\r\n".to_vec() });
            }
            let limit = if now.since(link.heard) > timeout { SHORTEST_WAIT } else { LONGEST_WAIT };
            over.extend((now.since(link.retired_at) > limit).then_some(id));
        }
        over.into_iter().for_each(|id| self.close_retired(id));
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
