//! Reply gates: a reply leaves only when the log has reached what the reply promises.
//!
//! A gate stands in a connection's output ([`super::output::Output`]), behind what may leave
//! already. The thread's closed gates are here, by what they wait for, so that a loop iteration
//! looks at those alone that may open.
//!
//! WAIT and WAITAOF are answered by a gate: the reply says where the client's last write is.
//! Replies that wait for this node's disk have gates too (`Output::send`, `waiting.rs`).
//!
//! Not here: how far the replicas are (`server.rs`), time limits (`timers.rs`), what the client
//! gets its reply when its gate opens (`waiting.rs`).

use super::conns::ConnId;
use std::collections::BTreeSet;
use std::collections::btree_set::Range;
use std::ops::Bound;
use tessera_engine::{Level, Promise};
use tessera_slot::Offset;

/// The closed gates of a thread's connections.
#[derive(Default)]
pub(super) struct Gates(BTreeSet<(Promise, ConnId)>);

impl Gates {
    /// A connection's output is held from now on.
    pub(super) fn close(&mut self, promise: Promise, conn: ConnId) {
        self.0.insert((promise, conn));
    }

    /// A connection's output is held no longer.
    pub(super) fn forget(&mut self, promise: Promise, conn: ConnId) {
        self.0.remove(&(promise, conn));
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The connections whose promise is kept. `reached` says which offset so many replicas have
    /// reached, or `None` if there are fewer; it is asked once for each number.
    pub(super) fn kept(
        &self,
        reached: impl Fn(Level, usize) -> Option<Offset>,
    ) -> Vec<(Promise, ConnId)> {
        let mut kept = Vec::new();
        for (level, replicas) in self.kinds() {
            if let Some(offset) = reached(level, replicas) {
                kept.extend(self.of(level, replicas, offset));
            }
        }
        kept
    }

    /// The highest offset that somebody waits for; `None`: nobody waits.
    pub(super) fn highest(&self) -> Option<Offset> {
        let last = |(level, replicas)| self.of(level, replicas, Offset(u64::MAX)).next_back();
        self.kinds().filter_map(last).map(|(promise, _)| promise.offset).max()
    }

    /// The distinct pairs of level and replica count that clients wait for.
    fn kinds(&self) -> impl Iterator<Item = (Level, usize)> {
        let kind = |&(promise, _): &(Promise, ConnId)| (promise.level, promise.replicas);
        let after = move |(level, replicas)| {
            let last = Promise { level, replicas, offset: Offset(u64::MAX) };
            let behind = (Bound::Excluded((last, ConnId::LAST)), Bound::Unbounded);
            self.0.range(behind).next().map(kind)
        };
        std::iter::successors(self.0.first().map(kind), move |&before| after(before))
    }

    /// The clients that wait for this level and replica count, up to an offset.
    fn of(&self, level: Level, replicas: usize, until: Offset) -> Range<'_, (Promise, ConnId)> {
        let [first, last] = [Offset(0), until].map(|offset| Promise { level, replicas, offset });
        self.0.range((first, ConnId::FIRST)..=(last, ConnId::LAST))
    }

    /// All connections whose output is held.
    pub(super) fn all(&self) -> Vec<ConnId> {
        self.0.iter().map(|&(_, conn)| conn).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promise(replicas: usize, offset: u64) -> Promise {
        Promise { level: Level::Received, replicas, offset: Offset(offset) }
    }

    #[test]
    fn a_gate_opens_when_enough_replicas_have_acknowledged_its_offset() {
        let mut gates = Gates::default();
        let conns: Vec<ConnId> = (0..6).map(ConnId::from_token).collect();
        let promises = [(1, 10), (1, 20), (2, 10), (2, 20), (3, 5), (usize::MAX, 0)];
        for (&conn, (replicas, offset)) in conns.iter().zip(promises) {
            gates.close(promise(replicas, offset), conn);
        }
        // Three replicas, which have acknowledged 20, 10 and 0.
        let acknowledged = |_: Level, replicas: usize| match replicas {
            1 => Some(Offset(20)),
            2 => Some(Offset(10)),
            3 => Some(Offset(0)),
            _ => None,
        };
        let kept = |gates: &Gates| -> Vec<ConnId> {
            gates.kept(acknowledged).into_iter().map(|(_, conn)| conn).collect()
        };
        assert_eq!(kept(&gates), [conns[0], conns[1], conns[2]]);
        assert_eq!(gates.highest(), Some(Offset(20)));

        gates.forget(promise(1, 10), conns[0]);
        assert_eq!(kept(&gates), [conns[1], conns[2]]);
        assert_eq!((gates.len(), gates.all().len()), (5, 5));
        assert_eq!(gates.kept(|_, _| Some(Offset(u64::MAX))).len(), 5, "all are kept");

        // On disk is another thing.
        let on_disk = Promise { level: Level::OnDisk, replicas: 1, offset: Offset(30) };
        gates.close(on_disk, conns[0]);
        assert_eq!(gates.highest(), Some(Offset(30)));
        let only_on_disk = |level: Level, _| (level == Level::OnDisk).then_some(Offset(30));
        assert_eq!(gates.kept(only_on_disk), [(on_disk, conns[0])]);
    }
}
