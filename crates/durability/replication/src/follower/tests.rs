use super::FollowEffect::{AskCore, DropData, KeepData, Link, ReplaceData};
use super::*;
use crate::LinkFault;
use tessera_log::ReplId;

const MEMBER: CoreState = CoreState { has_given_up: false, is_replica: true, is_saving: false };
const ELECTED: CoreState = CoreState { is_replica: false, ..MEMBER };
const SAVING: CoreState = CoreState { is_saving: true, ..CoreState::ABSENT };

struct Replica {
    follower: Follower,
    data: ReplicaData,
    now: Millis,
}

fn grant() -> Position {
    Position { id: ReplId::from_random([2; 20]), offset: Offset(7) }
}

impl Replica {
    /// A replica that has received the whole payload of a full resync.
    fn granted(data: ReplicaData) -> Replica {
        let config = LinkConfig {
            listening_port: 1,
            announce_ip: None,
            node_id: None,
            primary_id: None,
            user: None,
            password: None,
            version: "7.2.0".to_owned(),
            types: Vec::new(),
            timeout_ms: 60_000,
            fails_over: false,
        };
        let now = Millis(0);
        let mut replica = Replica { follower: Follower::new(config, None, now), data, now };
        replica.on(FollowEvent::Tick);
        replica.on(FollowEvent::Connected);
        let mut reply = &b"+PONG\r\n"[..];
        while !sends(&replica.on(FollowEvent::Received(reply)), "PSYNC") {
            assert_eq!(replica.follower.link.status(now).phase, LinkPhase::Handshake);
            reply = b"+OK\r\n";
        }
        let reply = format!("+FULLRESYNC {} 7\r\n$1\r\nx", grant().id);
        replica.on(FollowEvent::Received(reply.as_bytes()));
        assert!(replica.follower.grant() == Some(grant()) && !replica.follower.may_apply());
        replica
    }

    fn on(&mut self, event: FollowEvent<'_>) -> Vec<FollowEffect> {
        let mut effects = Vec::new();
        self.follower.handle(self.now, event, &mut self.data, &mut effects);
        effects
    }

    /// Tries to release the data at this time, and returns the decision.
    fn release(&mut self, at: u64, core: CoreState) -> Vec<FollowEffect> {
        self.now = Millis(at);
        assert!(matches!(self.on(FollowEvent::Release)[..], [AskCore { .. }]));
        self.on(FollowEvent::Core(core))
    }
}

fn sends(effects: &[FollowEffect], word: &str) -> bool {
    let has_word = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(word);
    effects.iter().any(|it| matches!(it, Link(LinkEffect::Send(bytes)) if has_word(bytes)))
}

#[test]
fn data_is_replaced_only_after_the_core_has_saved_that_it_gives_it_up() {
    let halted = Some("a reason".to_owned());
    let data = ReplicaData { halted, is_of_other_shard: true, ..ReplicaData::default() };
    let mut replica = Replica::granted(data);
    assert_eq!(replica.release(0, MEMBER), []);
    assert!(replica.follower.keeps_copy() && replica.data.is_incomplete);
    assert_eq!(replica.release(999, SAVING), []);
    assert!(!replica.follower.keeps_copy());
    assert_eq!(replica.on(FollowEvent::Release), [AskCore { gives_up: false }]);
    assert_eq!(replica.release(1998, MEMBER), [ReplaceData(grant())]);

    assert_eq!(replica.on(FollowEvent::Replaced), []);
    assert!(!replica.data.is_unfit() && !replica.follower.may_apply());
    assert!(sends(&replica.on(FollowEvent::LoadEnded), "ACK"));
    replica.follower.note_link(replica.now, &mut replica.data);
    assert_eq!(replica.data, ReplicaData { last_io: Some(replica.now), ..ReplicaData::default() });
    assert_eq!(replica.follower.link.position(), Some(grant()));
}

#[test]
fn data_that_the_core_does_not_release_stays_as_it_was() {
    let cases = [(MEMBER, 1000, MEMBER), (MEMBER, 1, ELECTED), (SAVING, 1000, SAVING)];
    for (first, at, last) in cases {
        for is_incomplete in [false, true] {
            let data = ReplicaData { is_incomplete, ..ReplicaData::default() };
            let mut replica = Replica::granted(data.clone());
            assert_eq!(replica.release(0, first), []);
            assert_eq!(replica.release(at, last), [KeepData]);
            assert_eq!(replica.data, data);
            let close = Link(LinkEffect::Close(LinkFault::LoadFailed));
            assert_eq!(replica.on(FollowEvent::LoadEnded), [close]);
        }
    }
}

#[test]
fn a_failed_load_drops_data_only_if_it_has_begun_to_replace_it() {
    for (core, is_dropped) in
        [(None, false), (Some(MEMBER), false), (Some(CoreState::ABSENT), true)]
    {
        let mut replica = Replica::granted(ReplicaData::default());
        if let Some(core) = core {
            replica.release(0, core);
        }
        assert_eq!(replica.on(FollowEvent::Failed) == [DropData], is_dropped);
        replica.on(FollowEvent::LoadEnded);
        assert_eq!(replica.data.is_incomplete, is_dropped);
        assert!(replica.follower.may_apply() && !replica.follower.is_up(replica.now));
    }
}

#[test]
fn a_cluster_command_counts_as_stored_only_when_the_core_has_saved_it() {
    let mut replica = Replica::granted(ReplicaData::default());
    replica.release(0, CoreState::ABSENT);
    replica.on(FollowEvent::Replaced);
    replica.on(FollowEvent::LoadEnded);
    let mut acknowledges = |offset, concerns_cluster, is_saving| {
        let offset = Offset(offset);
        let stamp = None;
        replica.on(FollowEvent::Applied { offset, stamp, ack_requested: true, concerns_cluster });
        let stored = FollowEvent::Stored { fsynced: Some(offset), sync: None, is_saving };
        sends(&replica.on(stored), "ACK")
    };
    assert!(acknowledges(10, false, true));
    assert!(!acknowledges(20, true, true));
    assert!(!acknowledges(30, false, true));
    assert!(acknowledges(40, false, false));
}
