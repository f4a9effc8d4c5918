//! The messages of durable writes on a replica's link: no bytes commit what the log lacks.

use crate::Vary;
use std::sync::LazyLock;
use tessera_engine::Doubts;
use tessera_replication::{
    Commit, CommitConfig, Local, Notice, ReplicaSession, SessionEffect, SessionEvent,
    SyncPermission,
};
use tessera_slot::{DataCopy, InSyncSet, Incarnation, Millis, NodeId, Offset, SyncDuty, SyncRole};

static VALID: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let lines = [
        "ACK 100 FACK 90 SYNC 7,100,9000,er",
        "ACK 100 SYNC 7,18446744073709551615,18446744073709551615,e",
        "COMMIT 100 STAMP 9000",
        "in-doubt 12 ffffffffffffffff 1a",
    ];
    lines.map(|line| line.as_bytes().to_vec()).to_vec()
});

const REPLICA: NodeId = NodeId([0x11; 20]);
const NOW: Millis = Millis(10_000);

/// The effects of a REPLCONF from a replica that is online.
fn effects_of(words: &[&[u8]]) -> Vec<SessionEffect> {
    let (mut session, mut effects) = (ReplicaSession::new(NOW, 60_000), Vec::new());
    let name = REPLICA.to_hex();
    for event in [
        SessionEvent::Replconf(&[b"set-cluster-node-id", &name]),
        SessionEvent::Psync(&[&name, b"1"], SyncPermission::Granted),
        SessionEvent::Resumed(tessera_log::ReplId::from_random([1; 20])),
    ] {
        session.handle(NOW, event, &mut effects);
    }
    assert!(session.is_online());
    session.handle(NOW, SessionEvent::Replconf(words), &mut effects);
    effects
}

/// Acknowledgements, notices, and notes of keys in doubt.
pub fn commit_messages(bytes: &[u8]) {
    let input = Vary::new(bytes).input(&VALID);
    let words: Vec<&[u8]> = input.split(|byte| *byte == b' ').collect();
    Doubts::default().take_note(&input);
    let (is_eligible, syncs_always) = (true, false);
    let config = CommitConfig {
        most_replicas: 1,
        least_replicas: 0,
        timeout: 2000,
        is_eligible,
        syncs_always,
        writes_first: false,
    };
    let local = Local {
        now: NOW,
        end: Offset(100),
        file: None,
        has_disk_error: false,
        takes_writes: true,
        config,
    };
    let incarnation = Incarnation(7);
    let replicas = vec![DataCopy { node: REPLICA, incarnation }];
    for role in [
        SyncRole::Leading(InSyncSet { reign: 1, request: 0, replicas }),
        SyncRole::Following(REPLICA),
    ] {
        let (mut commit, leads) = (Commit::new(Millis(0)), matches!(role, SyncRole::Leading(_)));
        commit.set_duty(
            SyncDuty { role, incarnation: Some(incarnation), ..SyncDuty::default() },
            &local,
        );
        for effect in effects_of(&words) {
            if let SessionEffect::Acknowledged(node, ack) = effect {
                commit.acknowledged(1, node, ack, &local);
            }
        }
        if let Some(notice) = Notice::parse(&words) {
            commit.noticed(notice, REPLICA, NOW, local.end);
        }
        commit.look(&local, &mut Vec::new());
        let gate = commit.gate(&local);
        assert!(gate.offset <= Some(local.end), "{gate:?}");
        assert!(!leads || gate.offset.is_none() || gate.lease < NOW.plus(1000), "{gate:?}");
    }
}
