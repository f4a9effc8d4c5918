//! The tickets of the intents on one key, indexed so that no question walks all of them.

use smallvec::SmallVec;

/// The state of a ticket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    /// A transaction holds the key.
    Held,
    /// A transaction has been woken, and is about to take the key.
    Called,
    /// A transaction waits.
    Waiting,
    /// A command waits.
    Command,
}

/// An intent's entry in a line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Place {
    pub(super) kind: Kind,
    pub(super) is_exclusive: bool,
    pub(super) ticket: u64,
}

/// A sorted set of places. Most keys have one.
#[derive(Default, Debug)]
pub(super) struct Line(SmallVec<Place, 1>);

impl Line {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, place: Place) -> bool {
        self.0.binary_search(&place).is_ok()
    }

    /// Returns whether the place is new.
    pub(super) fn insert(&mut self, place: Place) -> bool {
        let Err(at) = self.0.binary_search(&place) else { return false };
        self.0.insert(at, place);
        true
    }

    pub(super) fn remove(&mut self, place: Place) {
        let at = self.0.binary_search(&place).expect("an intent is in the lines of its keys");
        self.0.remove(at);
    }

    /// The exclusive or the shared tickets of a kind, oldest first.
    pub(super) fn tickets(&self, kind: Kind, is_exclusive: bool) -> impl Iterator<Item = u64> {
        let first = Place { kind, is_exclusive, ticket: 0 };
        self.0[self.0.partition_point(|place| *place < first)..]
            .iter()
            .take_while(move |place| place.kind == kind && place.is_exclusive == is_exclusive)
            .map(|place| place.ticket)
    }

    /// The oldest ticket of these kinds, other than `own`, that conflicts with an exclusive or a
    /// shared intent.
    pub(super) fn conflict(&self, kinds: &[Kind], is_exclusive: bool, own: u64) -> Option<u64> {
        if self.is_empty() {
            return None;
        }
        let modes: &[bool] = if is_exclusive { &[true, false] } else { &[true] };
        let oldest = |kind, mode| self.tickets(kind, mode).find(|&ticket| ticket != own);
        let of_kind = |&kind| modes.iter().filter_map(move |&mode| oldest(kind, mode));
        kinds.iter().flat_map(of_kind).min()
    }
}
