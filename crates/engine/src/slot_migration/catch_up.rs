//! The target's wait for its replicas to have the snapshot.
//!
//! The source's shard deletes its keys after the hand-over. A replica that lacks the snapshot would
//! lose them all if it took over. So the target waits as long as its replicas catch up. It does not
//! wait for a replica that stands still, since that would stop every migration.

use crate::Replication;
use tessera_slot::{Millis, Offset};

/// How far the target's replicas are with a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUp {
    /// Where the snapshot ends in the target's history.
    end: Offset,
    /// The fewest bytes that the replicas have lacked together.
    missing: u64,
    /// When `missing` last fell, Unix ms.
    advanced: Millis,
}

impl CatchUp {
    /// How long replicas may stand still, in milliseconds. They acknowledge once a second.
    pub(crate) const PATIENCE: u64 = 2000;

    /// The snapshot has ended at `end` just now.
    pub(crate) fn new(end: Offset, replication: &Replication, now: Millis) -> CatchUp {
        CatchUp { end, missing: missing(end, replication), advanced: now }
    }

    /// Whether the replicas have the snapshot, or have stood still for too long.
    pub(crate) fn is_over(&mut self, replication: &Replication, now: Millis) -> bool {
        let missing = missing(self.end, replication);
        if missing < self.missing {
            (self.missing, self.advanced) = (missing, now);
        }
        missing == 0 || now.since(self.advanced) >= Self::PATIENCE
    }
}

/// The bytes before `end` that the online replicas lack together.
fn missing(end: Offset, replication: &Replication) -> u64 {
    let online = replication.replicas.iter().filter(|replica| replica.is_online);
    online.map(|replica| end.0.saturating_sub(replica.offset.0)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaFacts;

    fn at(offsets: &[u64]) -> Replication {
        let replica = |&offset| ReplicaFacts {
            ip: String::new(),
            port: 0,
            state: "online",
            is_online: true,
            offset: Offset(offset),
            lag: 0,
        };
        Replication { replicas: offsets.iter().map(replica).collect(), ..Replication::default() }
    }

    #[test]
    fn replicas_are_awaited_as_long_as_one_of_them_catches_up() {
        for (why, first, second, is_over) in [
            ("both have it", [10, 50], [100, 120], true),
            ("one advances", [10, 50], [10, 60], false),
            ("both stand still", [10, 50], [10, 50], true),
            ("only later writes arrive", [10, 100], [10, 900], true),
        ] {
            let mut wait = CatchUp::new(Offset(100), &at(&[0, 0]), Millis(0));
            assert!(!wait.is_over(&at(&first), Millis(5000)), "{why}");
            assert_eq!(wait.is_over(&at(&second), Millis(7000)), is_over, "{why}");
        }
        assert!(CatchUp::new(Offset(100), &at(&[]), Millis(0)).is_over(&at(&[]), Millis(0)));
    }
}
