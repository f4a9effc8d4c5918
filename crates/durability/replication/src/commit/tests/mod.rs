mod load;
mod succession;

use super::*;

use tessera_slot::{DataCopy, InSyncSet, Incarnation, Presence, RunToken, ShardPeer};

const CONFIG: CommitConfig = CommitConfig {
    most_replicas: usize::MAX,
    least_replicas: 0,
    timeout: 2000,
    is_eligible: true,
    syncs_always: false,
    writes_first: false,
};

fn copy(byte: u8) -> DataCopy {
    DataCopy { node: NodeId([byte; 20]), incarnation: Incarnation(1) }
}

/// A primary that has inherited the log up to offset 100, long after its start.
struct Primary {
    commit: Commit,
    local: Local,
    /// The nodes of its shard, as the core sees them. At first, nodes 1 to 3 are absent.
    peers: Vec<ShardPeer>,
    /// The health that it has reported last.
    health: CommitHealth,
}

impl Primary {
    fn leading(replicas: &[u8]) -> Primary {
        let local = Local {
            now: Millis(10_000),
            end: Offset(100),
            file: None,
            has_disk_error: false,
            takes_writes: true,
            config: CONFIG,
        };
        let absent = |replica| ShardPeer {
            node: copy(replica).node,
            presence: Presence::Absent,
            run: None,
            has_outlived_primary: false,
            is_impaired: false,
            is_second_choice: false,
        };
        let mut primary = Primary {
            commit: Commit::new(Millis(0)),
            local,
            peers: (1..=3).map(absent).collect(),
            health: CommitHealth::default(),
        };
        primary.confirm(0, replicas);
        primary
    }

    fn confirm(&mut self, request: u64, replicas: &[u8]) {
        let set =
            InSyncSet { reign: 1, request, replicas: replicas.iter().copied().map(copy).collect() };
        self.set_role(SyncRole::Leading(set));
    }

    fn set_role(&mut self, role: SyncRole) {
        let duty = SyncDuty {
            role,
            incarnation: Some(Incarnation(9)),
            stored: self.commit.told,
            dismissed: None,
            is_beginning: false,
            is_ending: false,
            run: RunToken(9),
            peers: self.peers.clone(),
        };
        self.commit.set_duty(duty, &self.local);
    }

    /// A primary with `min-sync-replicas`, whose replicas all run and have acknowledged.
    fn with_minimum(least_replicas: usize, replicas: &[u8]) -> Primary {
        let mut primary = Primary::leading(replicas);
        primary.local.config.least_replicas = least_replicas;
        for &replica in replicas {
            primary.see(replica, Presence::Running);
            primary.ack(replica, 100);
        }
        primary
    }

    /// A primary with `min-sync-replicas 1` that has restarted, while replicas 1 and 2 have not.
    fn restarted() -> Primary {
        let mut primary = Primary::leading(&[1, 2]);
        primary.local.config.least_replicas = 1;
        [1, 2].into_iter().for_each(|replica| primary.see(replica, Presence::Running));
        primary.peers.iter_mut().for_each(|peer| peer.has_outlived_primary = true);
        primary.confirm(0, &[1, 2]);
        primary
    }

    fn needs_resync(&mut self, replica: u8) -> Vec<SyncRequest> {
        self.commit.needs_resync(copy(replica).node, self.local.now);
        self.look()
    }

    fn see(&mut self, replica: u8, presence: Presence) {
        let node = copy(replica).node;
        self.peers.retain(|peer| peer.node != node);
        let run = Some(RunToken(replica.into()));
        self.peers.push(ShardPeer {
            node,
            presence,
            run,
            has_outlived_primary: false,
            is_impaired: false,
            is_second_choice: false,
        });
        self.set_role(self.commit.duty.role.clone());
    }

    /// Lets time pass while these replicas acknowledge the whole log.
    fn pass_with(&mut self, millis: u64, replicas: &[u8]) -> Vec<SyncRequest> {
        let mut requests = Vec::new();
        for _ in 0..millis / 100 {
            requests.extend(self.pass(100));
            requests.extend(replicas.iter().flat_map(|it| self.ack(*it, self.local.end.0)));
        }
        requests
    }

    /// A replica acknowledges, and echoes the present time.
    fn ack(&mut self, replica: u8, offset: u64) -> Vec<SyncRequest> {
        self.ack_with_lag(replica, offset, 0)
    }

    /// The same with a time that is so many milliseconds old.
    fn ack_with_lag(&mut self, replica: u8, offset: u64, lag: u64) -> Vec<SyncRequest> {
        let DataCopy { node, incarnation } = copy(replica);
        let (offset, stamp) = (Offset(offset), Some(Millis(self.local.now.0 - lag)));
        let run = Some(RunToken(replica.into()));
        let ack = Acknowledgement {
            incarnation,
            offset,
            stamp,
            is_eligible: true,
            has_readers: false,
            run,
        };
        self.commit.acknowledged(replica.into(), node, ack, &self.local);
        self.look()
    }

    /// The requests, without the reports of health and of the commit offset.
    fn look(&mut self) -> Vec<SyncRequest> {
        let mut requests = Vec::new();
        self.commit.look(&self.local, &mut requests);
        requests.retain(|request| {
            if let SyncRequest::Health(health) = request {
                self.health.clone_from(health);
            }
            matches!(request, SyncRequest::Replicas(_) | SyncRequest::Stores(..))
        });
        requests
    }

    fn pass(&mut self, millis: u64) -> Vec<SyncRequest> {
        let step = |_| {
            self.local.now = self.local.now.plus(100);
            self.look()
        };
        (0..millis / 100).flat_map(step).collect()
    }

    fn committed(&self) -> Option<u64> {
        self.commit.gate(&self.local).offset.map(|offset| offset.0)
    }
}

fn request(request: u64, replicas: &[u8]) -> SyncRequest {
    let replicas = replicas.iter().copied().map(copy).collect();
    SyncRequest::Replicas(InSyncSet { reign: 1, request, replicas })
}

#[test]
fn nothing_leaves_before_all_members_have_the_inherited_log() {
    let mut primary = Primary::leading(&[1, 2]);
    primary.ack(1, 100);
    primary.ack(2, 99);
    assert_eq!(primary.committed(), None);
    primary.ack(2, 100);
    assert_eq!(primary.committed(), Some(100));
    assert_eq!(primary.commit.gate(&primary.local).lease, Millis(10_000 + USED_LEASE));
}

#[test]
fn a_silent_replica_counts_until_the_witnesses_have_stored_its_removal() {
    let mut primary = Primary::leading(&[1]);
    primary.ack(1, 100);
    primary.local.end = Offset(200);
    assert_eq!(primary.pass(1900), []);
    assert_eq!(primary.pass(100), [request(1, &[])]);
    primary.pass(1000);
    assert_eq!(primary.commit.obstacle(&primary.local), Some(Obstacle::Backlog));
    primary.pass(1100);
    assert_eq!(primary.committed(), Some(100));
    assert_eq!(primary.commit.obstacle(&primary.local), Some(Obstacle::NoWitnesses));
    primary.confirm(1, &[]);
    primary.look();
    assert_eq!(primary.committed(), Some(200));
}

#[test]
fn slow_witnesses_hinder_no_write_while_the_replica_that_leaves_keeps_up() {
    let mut primary = Primary::leading(&[1]);
    primary.ack(1, 100);
    primary.local.config.most_replicas = 0;
    assert_eq!(primary.look(), [request(1, &[])]);
    for end in 101..200 {
        primary.local.end = Offset(end);
        primary.pass(100);
        primary.ack(1, end);
        assert_eq!(primary.commit.obstacle(&primary.local), None);
    }
    assert_eq!(primary.committed(), Some(199));
}

#[test]
fn a_node_that_the_cluster_does_not_know_neither_joins_nor_slows_the_commit() {
    let mut primary = Primary::leading(&[]);
    assert_eq!(primary.pass_with(1000, &[7]), []);
    primary.local.end = Offset(1000);
    assert_eq!((primary.ack(7, 110), primary.committed()), (Vec::new(), Some(1000)));
    primary.see(7, Presence::Running);
    assert_eq!(primary.ack(7, 1000), [request(1, &[7])]);
}

#[test]
fn a_replica_slows_the_commit_until_it_has_caught_up_and_is_counted_from_then_on() {
    let mut primary = Primary::leading(&[]);
    primary.ack(1, 10);
    primary.ack(1, 20);
    primary.local.end = Offset(1000);
    assert_eq!((primary.ack(1, 60), primary.committed()), (Vec::new(), Some(120)));
    assert_eq!(primary.ack(1, 130), [request(1, &[1])]);
    assert_eq!(primary.committed(), Some(130));

    // It falls silent at once. The witnesses may have stored the first request meanwhile.
    assert_eq!(primary.pass(2000), [request(2, &[])]);
    primary.confirm(1, &[1]);
    primary.look();
    assert_eq!(primary.committed(), Some(130));
}

#[test]
fn another_incarnation_acknowledges_nothing_for_a_member() {
    let mut primary = Primary::leading(&[1]);
    let ack = Acknowledgement {
        incarnation: Incarnation(2),
        offset: Offset(100),
        stamp: None,
        is_eligible: true,
        has_readers: false,
        run: None,
    };
    primary.commit.acknowledged(1, copy(1).node, ack, &primary.local);
    assert_eq!((primary.look(), primary.committed()), (vec![request(1, &[])], None));
}

#[test]
fn a_new_primary_waits_for_the_lease_of_the_old_one_or_for_its_acknowledgement() {
    for is_planned in [false, true] {
        let mut primary = Primary::leading(&[]);
        primary.set_role(SyncRole::Following(copy(7).node));
        let (notice, now) = (
            Notice { committed: Offset(100), stamp: Millis(1), is_moving: false },
            primary.local.now,
        );
        primary.commit.noticed(notice, copy(7).node, now, Offset(100));
        primary.confirm(0, &[]);
        primary.pass(LEASE);
        assert_eq!(primary.committed(), None);
        drop(if is_planned { primary.ack(7, 100) } else { primary.pass(100) });
        assert_eq!(primary.committed(), Some(100));
    }
}

#[test]
fn a_primary_that_gives_its_lease_up_does_not_end_that_of_the_one_before() {
    let mut primary = Primary::leading(&[]);
    let (notice, now) =
        (Notice { committed: Offset(100), stamp: Millis(1), is_moving: false }, primary.local.now);
    for node in [copy(6).node, copy(7).node] {
        primary.set_role(SyncRole::Following(node));
        primary.commit.noticed(notice, node, now, Offset(100));
    }
    assert_eq!(primary.commit.acknowledgement(copy(6).node, &primary.local), None);
    assert!(primary.commit.acknowledgement(copy(7).node, &primary.local).is_some());
    primary.confirm(0, &[]);
    primary.ack(7, 100);
    assert_eq!(primary.committed(), None);
}

#[test]
fn a_primary_that_is_alone_promises_its_disk_first() {
    let mut primary = Primary::leading(&[1]);
    let (written, synced) = (Offset(100), Offset(50));
    primary.local.file = Some(FileProgress { written, synced, durable: synced });
    assert_eq!(primary.ack(1, 100), [SyncRequest::Stores(Stored::Written, Offset(100))]);
    assert_eq!(primary.committed(), None, "nodes.conf does not say so yet");
    primary.confirm(0, &[1]);
    primary.commit.lost(1, primary.local.now);
    primary.look();
    assert_eq!(primary.committed(), Some(100));

    primary.local.end = Offset(200);
    primary.local.file = Some(FileProgress { written: Offset(200), synced, durable: synced });
    assert_eq!(
        primary.pass(500),
        [SyncRequest::Stores(Stored::Synced, Offset(200)), request(1, &[])]
    );
    primary.confirm(1, &[]);
    primary.look();
    assert_eq!(primary.committed(), Some(100));
}

#[test]
fn waiting_replies_fail_when_the_set_falls_below_its_minimum_or_the_primary_is_deposed() {
    let mut primary = Primary::leading(&[1]);
    primary.local.config.least_replicas = 1;
    primary.pass(500);
    assert_eq!(primary.commit.obstacle(&primary.local), Some(Obstacle::FewReplicas));
    primary.confirm(1, &[]);
    primary.look();
    assert_eq!(primary.commit.gate(&primary.local).generation, 1);
    primary.set_role(SyncRole::Starting);
    assert_eq!((primary.commit.gate(&primary.local).generation, primary.committed()), (2, None));
}

#[test]
fn writes_that_have_waited_for_a_reign_with_too_few_replicas_fail() {
    let mut primary = Primary::leading(&[]);
    primary.local.config.least_replicas = 1;
    primary.look();
    assert_eq!(primary.commit.gate(&primary.local).generation, 1);
}

#[test]
fn turning_durable_writes_on_requires_only_what_a_slow_disk_has_acknowledged() {
    let mut primary = Primary::leading(&[]);
    primary.set_role(SyncRole::Off);
    let (written, synced) = (Offset(100), Offset(50));
    primary.local.file = Some(FileProgress { written, synced, durable: synced });
    primary.local.config.syncs_always = true;
    primary.look();
    primary.set_role(SyncRole::Starting);
    assert_eq!(primary.look(), [SyncRequest::Stores(Stored::Synced, synced)]);
}

#[test]
fn a_primary_that_goes_on_alone_requires_only_what_its_file_has_acknowledged() {
    for (written, required) in [(150, 150), (70, 100)] {
        let mut primary = Primary::leading(&[1]);
        let file = |at| {
            Some(FileProgress { written: Offset(at), synced: Offset(50), durable: Offset(50) })
        };
        primary.local.file = file(60);
        assert_eq!(primary.ack(1, 100), [SyncRequest::Stores(Stored::Written, Offset(100))]);
        primary.confirm(0, &[1]);
        primary.commit.lost(1, primary.local.now);
        (primary.local.end, primary.local.file) = (Offset(200), file(written));
        assert_eq!(primary.pass(500)[0], SyncRequest::Stores(Stored::Synced, Offset(required)));
    }
}

#[test]
fn the_note_of_the_file_follows_its_growth() {
    let mut primary = Primary::leading(&[]);
    let file = |at| Some(FileProgress { written: at, synced: at, durable: at });
    primary.local.file = file(Offset(100));
    primary.look();
    primary.confirm(0, &[]);
    assert_eq!(primary.pass(2 * NOTE_EVERY), []);
    (primary.local.end, primary.local.file) = (Offset(300), file(Offset(200)));
    assert_eq!(primary.look(), [SyncRequest::Stores(Stored::Synced, Offset(200))]);
    primary.local.file = file(Offset(300));
    assert_eq!(primary.pass(NOTE_EVERY - 100), []);
}

#[test]
fn a_primary_that_has_stood_still_does_not_blame_its_replicas() {
    let mut primary = Primary::leading(&[1]);
    primary.ack(1, 100);
    primary.local.now = primary.local.now.plus(60_000);
    assert_eq!(primary.pass(1000), []);
}

#[test]
fn both_messages_are_read_as_they_were_written() {
    let (incarnation, offset) = (Incarnation(3), Offset(4));
    for (stamp, flag) in [(None, false), (Some(Millis(5)), true)] {
        let ack = Acknowledgement {
            incarnation,
            offset,
            stamp,
            is_eligible: flag,
            has_readers: !flag,
            run: flag.then_some(RunToken(6)),
        };
        assert_eq!(Acknowledgement::parse(ack.to_text().as_bytes()), Some(ack));
    }
    assert_eq!(Acknowledgement::parse(b"1,2,x,e"), None);
    let notice = Notice::parse(&[b"COMMIT", b"4", b"STAMP", b"5"]);
    assert_eq!(notice, Some(Notice { committed: offset, stamp: Millis(5), is_moving: false }));
    let moving = Notice::parse(&[b"COMMIT", b"4", b"STAMP", b"5", b"MOVING"]);
    assert_eq!(moving, notice.map(|notice| Notice { is_moving: true, ..notice }));
    assert_eq!(Notice::parse(&[b"GETACK", b"*"]), None);
}

#[test]
fn the_set_does_not_shrink_below_its_minimum_on_the_primarys_word() {
    let mut primary = Primary::with_minimum(1, &[1, 2]);
    assert_eq!(primary.pass_with(2000, &[2]), [request(1, &[2])]);
    primary.confirm(1, &[2]);
    assert_eq!(primary.pass(2000), []);
    assert_eq!(primary.commit.obstacle(&primary.local), Some(Obstacle::Backlog));
    assert_eq!(primary.pass(2000), []);
    assert_eq!(primary.commit.obstacle(&primary.local), Some(Obstacle::FewReplicas));
    assert_eq!(primary.health, CommitHealth::default());

    assert_eq!(primary.pass(2000), []);
    let impairment = Some(Impairment::FewReplicas);
    assert_eq!(
        primary.health,
        CommitHealth { impairment, successors: vec![copy(2).node], is_busy: false }
    );

    primary.see(2, Presence::Absent);
    assert_eq!(primary.look(), [request(2, &[])]);
    assert_eq!(primary.health, CommitHealth::default());
}

#[test]
fn an_impaired_member_of_a_full_set_is_swapped_only_for_a_sound_replica() {
    let mut primary = Primary::with_minimum(1, &[1]);
    primary.local.config.most_replicas = 1;
    primary.see(2, Presence::Running);
    assert_eq!(primary.pass_with(500, &[1, 2]), []);
    for (impaired, expected) in [(&[1, 2][..], vec![]), (&[1], vec![request(1, &[2])])] {
        for peer in &mut primary.peers {
            peer.is_impaired = impaired.iter().any(|it| copy(*it).node == peer.node);
        }
        primary.confirm(0, &[1]);
        assert_eq!(primary.pass_with(500, &[1, 2]), expected);
    }
}

#[test]
fn a_late_member_is_swapped_for_a_replica_that_has_caught_up() {
    let mut primary = Primary::with_minimum(1, &[1]);
    primary.local.config.most_replicas = 1;
    primary.see(2, Presence::Running);
    assert_eq!(primary.pass_with(1900, &[2]), []);
    assert_eq!(primary.pass_with(100, &[2]), [request(1, &[2])]);
}

#[test]
fn a_replica_that_falls_behind_again_and_again_waits_longer_each_time() {
    let mut primary = Primary::with_minimum(0, &[1]);
    for (round, delay) in [(0, 0), (1, 1000), (2, 2000)] {
        let number = 2 * round + 1;
        assert_eq!(primary.pass(2000), [request(number, &[])]);
        primary.confirm(number, &[]);
        assert_eq!(primary.pass_with(delay.max(100) - 100, &[1]), []);
        assert_eq!(primary.pass_with(100, &[1]), [request(number + 1, &[1])]);
        primary.confirm(number + 1, &[1]);
    }
}

#[test]
fn a_primary_is_impaired_if_its_replicas_are_late_in_turn_but_not_if_one_always_is() {
    for (prompt_ones, is_impaired) in [([1, 2, 1, 2], true), ([1, 2, 2, 2], false)] {
        let mut primary = Primary::with_minimum(1, &[1, 2]);
        for (round, prompt) in (0..).zip(prompt_ones) {
            assert_eq!(primary.health, CommitHealth::default());
            let number = 2 * round + 1;
            assert_eq!(primary.pass_with(2000, &[prompt]), [request(number, &[prompt])]);
            primary.confirm(number, &[prompt]);
            assert_eq!(primary.pass_with(2000, &[1, 2]), [request(number + 1, &[1, 2])]);
            primary.confirm(number + 1, &[1, 2]);
        }
        assert_eq!(primary.health.impairment, is_impaired.then_some(Impairment::FewReplicas));
        primary.pass_with(16_000, &[1, 2]);
        assert_eq!(primary.health, CommitHealth::default());
    }
}

#[test]
fn a_lag_that_hovers_around_the_timeout_for_a_moment_is_one_stall() {
    let mut primary = Primary::with_minimum(1, &[1, 2]);
    primary.pass(2000);
    for _ in 0..5 {
        primary.ack_with_lag(1, 100, 1950);
        primary.pass(200);
        assert_eq!(primary.health, CommitHealth::default());
    }
    // A lag that lasts still impairs it.
    for _ in 0..20 {
        primary.ack_with_lag(1, 100, 1950);
        primary.pass(200);
    }
    assert_eq!(primary.health.impairment, Some(Impairment::FewReplicas));
}

#[test]
fn a_member_that_has_shut_down_stays_until_a_client_waits_or_some_seconds_pass() {
    for has_client in [false, true] {
        let mut primary = Primary::with_minimum(0, &[1]);
        primary.see(1, Presence::Stopping);
        primary.commit.lost(1, primary.local.now);
        assert_eq!(primary.pass(8000), []);
        assert!(primary.commit.keeps_stopped_member());
        if has_client {
            primary.commit.note_waiting(primary.local.now);
        }
        let requests = if has_client { primary.look() } else { primary.pass(100) };
        assert_eq!(requests, [request(1, &[])]);
    }
}

#[test]
fn a_second_process_with_a_members_name_neither_acknowledges_nor_dismisses_it() {
    let mut primary = Primary::with_minimum(0, &[1]);
    primary.local.end = Offset(200);
    let DataCopy { node, incarnation } = copy(1);
    let ack = Acknowledgement {
        incarnation,
        offset: Offset(200),
        stamp: Some(primary.local.now),
        is_eligible: true,
        has_readers: false,
        run: Some(RunToken(77)),
    };
    primary.commit.acknowledged(50, node, ack, &primary.local);
    primary.commit.needs_resync(node, primary.local.now);
    assert_eq!((primary.look(), primary.committed()), (Vec::new(), Some(100)));
}

#[test]
fn a_restarted_primary_offers_its_role_if_no_member_can_resume() {
    let mut primary = Primary::restarted();
    assert_eq!([primary.needs_resync(1), primary.needs_resync(2), primary.pass(500)].concat(), []);
    let (impairment, successors) = (Some(Impairment::Restarted), vec![copy(1).node, copy(2).node]);
    assert_eq!(primary.health, CommitHealth { impairment, successors, is_busy: false });

    // A replica that cannot take over gets its resync.
    primary.see(1, Presence::Running);
    assert_eq!(primary.look(), [request(1, &[2])]);
}

#[test]
fn a_restarted_primary_resyncs_a_member_once_another_has_resumed() {
    let mut primary = Primary::restarted();
    assert_eq!(primary.needs_resync(1), []);
    assert_eq!(primary.ack(2, 100), [request(1, &[2])]);
    assert_eq!(primary.health, CommitHealth::default());
}

#[test]
fn a_member_that_has_asked_for_a_resync_before_the_reign_leaves_at_once() {
    let mut primary = Primary::leading(&[1, 2]);
    primary.set_role(SyncRole::Starting);
    assert_eq!(primary.needs_resync(1), []);
    primary.confirm(0, &[1, 2]);
    assert_eq!(primary.look(), [request(1, &[2])]);
}

#[test]
fn a_primary_with_a_slow_disk_and_bad_links_names_all_members() {
    let mut primary = Primary::with_minimum(1, &[1, 2]);
    let at = Offset(100);
    primary.local.file = Some(FileProgress { written: at, synced: at, durable: at });
    primary.look();
    primary.confirm(0, &[1, 2]);
    primary.local.end = Offset(200);
    primary.pass(8000);
    let successors = vec![copy(1).node, copy(2).node];
    assert_eq!(
        primary.health,
        CommitHealth { impairment: Some(Impairment::SlowDisk), successors, is_busy: false }
    );
}

#[test]
fn a_primary_with_a_slow_disk_names_only_members_that_keep_up() {
    let mut primary = Primary::with_minimum(2, &[1, 2]);
    let file = |at| Some(FileProgress { written: at, synced: at, durable: at });
    primary.local.file = file(Offset(100));
    primary.look();
    primary.confirm(0, &[1, 2]);
    primary.local.end = Offset(200);
    primary.pass_with(4000, &[2]);
    assert_eq!(primary.health, CommitHealth::default());
    primary.pass_with(100, &[2]);
    let impairment = Some(Impairment::SlowDisk);
    assert_eq!(
        primary.health,
        CommitHealth { impairment, successors: vec![copy(2).node], is_busy: false }
    );

    primary.local.file = file(Offset(200));
    primary.pass_with(100, &[1, 2]);
    assert_eq!(primary.health, CommitHealth { impairment, successors: Vec::new(), is_busy: false });
    primary.pass_with(15_000, &[1, 2]);
    assert_eq!(primary.health.impairment, impairment, "no write has been stored in time");
    primary.local.end = Offset(300);
    primary.local.file = file(Offset(300));
    primary.pass_with(100, &[1, 2]);
    assert_eq!(primary.health, CommitHealth::default());
}

#[test]
fn a_disk_error_must_last_before_the_role_is_offered() {
    let mut primary = Primary::with_minimum(0, &[1]);
    primary.local.has_disk_error = true;
    primary.pass_with(1500, &[1]);
    assert_eq!(primary.health.impairment, Some(Impairment::DiskError));
    assert_eq!(primary.health.successors, []);
    primary.pass_with(100, &[1]);
    assert_eq!(primary.health.successors, [copy(1).node]);
}
