//! Accepted links on which no known node has spoken yet.
//!
//! Any program that reaches the port can open one. Without a limit they would take all descriptors,
//! and the memory that a first packet may fill. But all peers of a restarted node come at once, and
//! a link that is closed in its handshake has wasted the time of both nodes.

use std::collections::VecDeque;
use tessera_cluster::LinkId;
use tessera_slot::Millis;

/// The number that are kept, beside one for each known node. It is less than the descriptors that
/// are kept from clients.
const LIMIT: usize = 100;
/// A link that has sent something is kept for at least this many milliseconds.
const INTRODUCTION: u64 = 2000;

/// The links and the times of their arrival, the oldest first.
#[derive(Default)]
pub(super) struct Strangers(VecDeque<(LinkId, Millis)>);

impl Strangers {
    /// Takes a new link in. Returns the one that is to be closed for it, which may be itself.
    pub(super) fn add(
        &mut self,
        link: LinkId,
        now: Millis,
        known_nodes: usize,
        has_spoken: impl Fn(LinkId) -> bool,
    ) -> Option<LinkId> {
        self.0.push_back((link, now));
        if self.0.len() <= LIMIT + known_nodes {
            return None;
        }
        let may_go =
            |&(link, at): &(LinkId, Millis)| now.since(at) >= INTRODUCTION || !has_spoken(link);
        let at = self.0.iter().position(may_go).unwrap_or(self.0.len() - 1);
        self.0.remove(at).map(|(link, _)| link)
    }

    /// The link has ended, or its node is known.
    pub(super) fn remove(&mut self, link: LinkId) {
        self.0.retain(|stranger| stranger.0 != link);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_or_old_link_goes_for_a_new_one_and_a_handshake_does_not() {
        const KNOWN: usize = 1000;
        let link = |number: usize| LinkId::Accepted(number as u64);
        let mut strangers = Strangers::default();
        let mut add = |number, at| {
            strangers.add(link(number), Millis(at), KNOWN, |it| it != link(7) && it != link(number))
        };
        assert!((0..LIMIT + KNOWN).all(|number| add(number, 0).is_none()));
        assert_eq!(add(5000, 1), Some(link(7)));
        assert_eq!(add(5001, 1), Some(link(5001)));
        assert_eq!(add(5002, INTRODUCTION), Some(link(0)));
    }
}
