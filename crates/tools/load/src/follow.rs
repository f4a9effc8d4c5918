//! A load follows its cluster: slots move, primaries are replaced, and the load goes on.
//!
//! Commands that were sent elsewhere ([`super::again`]) take a detour. Their connection is made
//! again to the other node, and then back to where it belongs. They count once, and from when they
//! were sent first. Meanwhile the map of the slots is renewed ([`Map`]), so that later commands go
//! to the right node at once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::again::{Next, Unit, sort_out};
use super::generator::{Generator, SILENCE_MAX};
use super::nodes::Node;
use super::{LoadError, News};

/// How long a connection waits before it tries again what no node has taken.
const PAUSE: Duration = Duration::from_millis(20);

/// The nodes, with the slots that each serves.
#[derive(Debug)]
pub(super) struct Map {
    /// Larger for each newer map; at least 1.
    pub(super) version: u64,
    pub(super) nodes: Vec<Arc<Node>>,
}

impl Map {
    /// The node for one of `total` connections.
    fn home(&self, number: usize, total: usize) -> &Arc<Node> {
        &self.nodes[number * self.nodes.len() / total]
    }
}

/// The commands of a batch that must go again. Empty but for moments after slots have moved.
#[derive(Debug, Default)]
pub(super) struct Detour {
    /// The commands that wait to be sent again.
    waiting: Vec<Unit>,
    /// The commands in flight, all to one node.
    sent: Vec<Unit>,
    /// The same as bytes.
    bytes: Vec<u8>,
    /// How many replies they get.
    replies: u64,
    /// Since when no node takes them, and why.
    lost: Option<(Instant, LoadError)>,
}

impl Detour {
    /// The bytes to send instead of a batch.
    pub(super) fn bytes(&self) -> Option<&[u8]> {
        if self.sent.is_empty() { None } else { Some(&self.bytes) }
    }
}

impl Generator<'_> {
    /// Takes the newest map of the slots.
    pub(super) fn look_at_map(&mut self) {
        if self.common.version.load(Relaxed) != self.map.version {
            self.map = self.common.map();
        }
    }

    /// Sees to it that a connection is with the node where it belongs. False: it is on its way, or
    /// there is nothing left to do.
    pub(super) fn is_home(&mut self, at: usize, now: Instant) -> Result<bool, LoadError> {
        let connection = &mut self.connections[at];
        if connection.version == self.map.version {
            return Ok(true);
        }
        let is_late = self.deadline.is_some_and(|deadline| now >= deadline);
        if is_late || self.common.left.load(Relaxed) == 0 {
            return Ok(false);
        }
        connection.version = self.map.version;
        let home = self.map.home(connection.number, self.total);
        connection.batch.serve(home.slots.as_ref());
        let is_there = connection.node.address == home.address && connection.detour.lost.is_none();
        connection.node = Arc::clone(home);
        if is_there {
            return Ok(true);
        }
        self.reconnect(at).map(|()| false)
    }

    /// Whether commands of a batch must go again although all of it is completed. They do then.
    pub(super) fn is_sent_on(&mut self, at: usize) -> Result<bool, LoadError> {
        let connection = &mut self.connections[at];
        if !connection.counter.errors.is_empty() {
            return self.sort_out(at).map(|()| true);
        }
        if !connection.detour.waiting.is_empty() {
            return self.take_detour(at).map(|()| true);
        }
        if !connection.detour.sent.is_empty() {
            // All have found their nodes, and the connection returns to its own.
            connection.detour = Detour::default();
            connection.version = 0;
        }
        Ok(false)
    }

    /// A connection is broken, or cannot be made. In a cluster its commands go again, since another
    /// node may take the place of this one.
    pub(super) fn broken(&mut self, at: usize, error: LoadError) -> Result<(), LoadError> {
        let is_lost = matches!(error, LoadError::Closed | LoadError::Unreachable(..));
        if !is_lost || !self.is_started || self.news.is_none() {
            return Err(error);
        }
        let connection = &mut self.connections[at];
        // Otherwise the end of the connection would be reported again and again.
        let _ = self.poller.delete(connection.wire.descriptor());
        connection.detour.lost.get_or_insert_with(|| (Instant::now(), error));
        if connection.is_greeting {
            connection.is_greeting = false;
            self.greeting -= 1;
            let detour = &mut connection.detour;
            detour.waiting.append(&mut detour.sent);
            // The node that they were sent to is not there.
            detour.waiting.iter_mut().for_each(|unit| unit.next = Next::Home);
        } else if connection.in_flight > 0 {
            return self.sort_out(at);
        }
        self.report_move(at);
        self.rest(at)
    }

    /// Finds out which commands on their way must go again, and where.
    fn sort_out(&mut self, at: usize) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        let detour = &mut connection.detour;
        let (sent, replies) = match detour.sent.is_empty() {
            true => (connection.batch.units(connection.in_flight), connection.in_flight as u64),
            false => (std::mem::take(&mut detour.sent), detour.replies),
        };
        let begin = connection.complete_at - replies;
        let errors = std::mem::take(&mut connection.counter.errors);
        let errors: Vec<_> =
            errors.into_iter().map(|(place, text)| (place - begin, text)).collect();
        let replied = connection.counter.replies - begin;
        let again = sort_out(sent, replied, &errors, connection.node.address)?;
        self.sent_again += again.iter().map(|unit| unit.commands.len() as u64).sum::<u64>();
        let is_refused = again.iter().any(|unit| unit.next == Next::Home);
        if let Some((_, error)) = errors.into_iter().next().filter(|_| is_refused) {
            detour.lost.get_or_insert_with(|| (Instant::now(), LoadError::Refused(error)));
        }
        detour.waiting.extend(again);
        self.report_move(at);
        if is_refused { self.rest(at) } else { self.take_detour(at) }
    }

    /// Has the map renewed, because of what the node of a connection has said or done.
    fn report_move(&self, at: usize) {
        if let Some(news) = &self.news {
            let witness = self.connections[at].node.address;
            // Nobody listens any more when the load is over.
            let _ = news.send(News::Moved { version: self.map.version, witness });
        }
    }

    /// Has a connection wait a moment before it tries again.
    fn rest(&mut self, at: usize) -> Result<(), LoadError> {
        let now = Instant::now();
        let connection = &mut self.connections[at];
        connection.version = 0;
        match connection.detour.lost.take_if(|(since, _)| now - *since > SILENCE_MAX) {
            Some((_, error)) => Err(error),
            None => {
                self.rest_until(now + PAUSE, at);
                Ok(())
            }
        }
    }

    /// Whether commands wait to go again. They do then.
    pub(super) fn goes_again(&mut self, at: usize) -> Result<bool, LoadError> {
        let waits = !self.connections[at].detour.waiting.is_empty();
        if waits {
            self.take_detour(at)?;
        }
        Ok(waits)
    }

    /// Connects to where the first of the waiting commands goes, for all that go there.
    fn take_detour(&mut self, at: usize) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        let home = self.map.home(connection.number, self.total);
        let detour = &mut connection.detour;
        let Some(next) = detour.waiting.first().map(|unit| unit.next) else { return Ok(()) };
        let waiting = std::mem::take(&mut detour.waiting);
        (detour.sent, detour.waiting) = waiting.into_iter().partition(|unit| unit.next == next);
        detour.bytes.clear();
        detour.replies = detour.sent.iter().map(|unit| unit.write(&mut detour.bytes)).sum();
        connection.node = match next {
            Next::Home => Arc::clone(home),
            Next::Moved(address) | Next::Ask(address) => {
                Arc::new(Node::new(address, home.connect_options.clone()))
            }
        };
        self.reconnect(at)
    }

    /// Sends what goes again, once there is a connection for it. False: there is nothing.
    pub(super) fn sends_again(&mut self, at: usize) -> Result<bool, LoadError> {
        let connection = &mut self.connections[at];
        if connection.detour.sent.is_empty() {
            return Ok(false);
        }
        connection.complete_at = connection.counter.replies + connection.detour.replies;
        connection.sent = 0;
        self.send(at).map(|()| true)
    }
}
