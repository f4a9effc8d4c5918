//! A busy shard is not a sick one.

use super::*;

impl Primary {
    fn obstacle(&self) -> Option<Obstacle> {
        self.commit.obstacle(&self.local)
    }

    /// Whether a reply that has waited since this time fails now.
    fn fails_reply_of(&self, since: Millis) -> bool {
        self.commit.gate(&self.local).has_expired(since, self.local.now)
    }

    /// Lets time pass while some replicas only say that they are busy, and others keep up.
    fn pass_busy(&mut self, millis: u64, busy: &[u8], prompt: &[u8]) -> Vec<SyncRequest> {
        let step = |_| {
            busy.iter().for_each(|&it| self.commit.note_busy(it.into(), self.local.now));
            self.pass_with(100, prompt)
        };
        (0..millis / 100).flat_map(step).collect()
    }

    /// A primary with `min-sync-replicas 1`, whose two replicas lack a write.
    fn with_backlog() -> Primary {
        let mut primary = Primary::with_minimum(1, &[1, 2]);
        primary.local.end = Offset(200);
        primary.look();
        primary
    }
}

#[test]
fn writers_wait_for_busy_replicas_however_long_they_take() {
    let mut primary = Primary::with_backlog();
    let since = primary.local.now;
    assert_eq!((primary.pass_busy(900, &[1, 2], &[]), primary.obstacle()), (vec![], None));
    assert_eq!(primary.pass_busy(60_000, &[1, 2], &[]), []);
    assert_eq!(primary.obstacle(), Some(Obstacle::Backlog));
    assert!(!primary.fails_reply_of(since) && primary.health == CommitHealth::default());
    // One of them needs three times as long.
    assert_eq!(primary.pass_busy(120_000, &[1], &[2]), []);
    primary.ack(1, 200);
    assert_eq!((primary.committed(), primary.obstacle()), (Some(200), None));
}

#[test]
fn a_busy_replica_is_late_if_writers_wait_for_it_alone() {
    let mut primary = Primary::with_backlog();
    assert_eq!(primary.pass_busy(2800, &[1], &[2]), []);
    assert_eq!(primary.pass_busy(200, &[1], &[2]), [request(1, &[2])]);
}

#[test]
fn replicas_that_fall_silent_under_load_are_late_as_soon_as_idle_ones() {
    let mut primary = Primary::with_backlog();
    let since = primary.local.now;
    primary.pass_busy(10_000, &[1, 2], &[]);
    primary.pass(3500);
    assert_eq!(primary.obstacle(), Some(Obstacle::Backlog));
    assert!(!primary.fails_reply_of(since));
    primary.pass(2500);
    assert_eq!(primary.obstacle(), Some(Obstacle::FewReplicas));
    assert_eq!(primary.health.impairment, Some(Impairment::FewReplicas));
    assert!(!primary.fails_reply_of(since), "a successor may yet commit the write");
    primary.pass(5000);
    assert!(primary.fails_reply_of(since));
}

#[test]
fn writers_wait_behind_many_bytes_until_half_of_the_limit_is_left() {
    let mut primary = Primary::with_minimum(1, &[1]);
    primary.local.end = Offset(40 << 20);
    let obstacles = [100, 20 << 20, 25 << 20].map(|offset| {
        primary.ack(1, offset);
        primary.obstacle()
    });
    assert_eq!(obstacles, [Some(Obstacle::Backlog), Some(Obstacle::Backlog), None]);
}

#[test]
fn a_large_write_gets_time_to_reach_all_disks() {
    let mut primary = Primary::with_minimum(1, &[1, 2]);
    let (at, since) = (Offset(100), primary.local.now);
    primary.local.file = Some(FileProgress { written: at, synced: at, durable: at });
    primary.look();
    primary.confirm(0, &[1, 2]);
    primary.local.end = Offset(320_000_000);
    let mut wait = |millis: u64| {
        for _ in 0..millis / 100 {
            assert_eq!([primary.pass(100), primary.ack(1, 100), primary.ack(2, 100)].concat(), []);
        }
        (primary.health.impairment, primary.fails_reply_of(since))
    };
    assert_eq!(wait(13_000), (None, false));
    assert_eq!(wait(1500), (Some(Impairment::SlowDisk), true));
}
