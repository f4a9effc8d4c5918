//! The target's wait for its replicas to have the snapshot.
//!
//! The source's shard deletes its keys after the cutover. A replica that lacks the snapshot would
//! lose them all if it took over. So the target waits as long as its replicas catch up, also by a
//! full synchronization: the import itself may have overrun their output limit. It does not wait
//! for a replica that stalls or stays away, since that would stop every migration.

use crate::Replication;
use tessera_slot::{Millis, Offset};

/// How long replicas may stall, in milliseconds. They acknowledge once a second.
const STALL_TIMEOUT: u64 = 2000;

/// How far the target's replicas are with a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    /// Where the snapshot ends in the target's replication log.
    end: Offset,
    /// How many replicas the target had when the import began.
    expected: usize,
    /// Until then a full synchronization counts as progress, Unix ms.
    syncs_until: Millis,
    /// The bytes that the online replicas lacked together at the last look.
    missing: u64,
    /// When the replicas last made progress, Unix ms.
    advanced: Millis,
}

impl CatchUp {
    /// The snapshot has ended at `end` just now. `longest_sync` is in milliseconds.
    pub fn new(end: Offset, expected: usize, longest_sync: u64, now: Millis) -> CatchUp {
        let syncs_until = now.plus(longest_sync);
        CatchUp { end, expected, syncs_until, missing: u64::MAX, advanced: now }
    }

    /// Whether the replicas have the snapshot, or have stalled for too long.
    pub fn is_over(&mut self, replication: &Replication, now: Millis) -> bool {
        let online = replication.replicas.iter().filter(|replica| replica.is_online);
        let missing = online.map(|replica| self.end.0.saturating_sub(replica.offset.0)).sum();
        let is_syncing = replication.online() < replication.replicas.len();
        if missing < self.missing || is_syncing && now < self.syncs_until {
            self.advanced = now;
        }
        self.missing = missing;
        let is_complete = missing == 0 && !is_syncing && replication.online() >= self.expected;
        is_complete || now.since(self.advanced) >= STALL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaStatus;

    /// Replicas at these offsets. `None` is in a full synchronization.
    fn at(offsets: &[Option<u64>]) -> Replication {
        let replica = |offset: &Option<u64>| ReplicaStatus {
            ip: String::new(),
            port: 0,
            state: "",
            is_online: offset.is_some(),
            offset: Offset(offset.unwrap_or(0)),
            lag: 0,
        };
        Replication { replicas: offsets.iter().map(replica).collect(), ..Replication::default() }
    }

    #[test]
    fn replicas_are_awaited_as_long_as_one_of_them_catches_up() {
        // Each story has a look every second, and the wait ends at its last one.
        let stories: [(&str, &[&[Option<u64>]]); 7] = [
            ("it has the snapshot", &[&[Some(100)]]),
            ("it is slow", &[&[Some(1)], &[Some(2)], &[Some(3)], &[Some(4)], &[Some(120)]]),
            ("it stands still", &[&[Some(1)], &[Some(1)], &[Some(1)]]),
            ("it stays away", &[&[], &[], &[]]),
            ("it is dropped, and comes back", &[&[], &[], &[None], &[None], &[Some(100)]]),
            ("its synchronization never ends", &[&[None][..]; 7]),
            (
                "a second one comes",
                &[
                    &[Some(1)],
                    &[Some(2), Some(0)],
                    &[Some(3), Some(0)],
                    &[Some(4), Some(0)],
                    &[Some(100), Some(100)],
                ],
            ),
        ];
        for (story, looks) in stories {
            let mut wait = CatchUp::new(Offset(100), 1, 5000, Millis(0));
            for (second, offsets) in looks.iter().enumerate() {
                let is_over = wait.is_over(&at(offsets), Millis(second as u64 * 1000));
                assert_eq!(is_over, second + 1 == looks.len(), "{story}, second {second}");
            }
        }
    }
}
