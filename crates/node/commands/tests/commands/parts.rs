//! A participant's parts of transactions across shards, as a coordinator's link drives them.

use crate::harness::Client;
use crate::routing::{SETTLED, client_of, id, set_state, view};
use std::borrow::Cow;
use tessera_engine::{Mode, SlotHold};
use tessera_peer::wire::{
    self, Anchor, Call, Detour, Ended, Frame, Lock, Name, Origin, Request, Response, TransactionId,
    TransactionPart, Verb,
};
use tessera_slot::{Slot, SlotSet, SlotState};

const ID: TransactionId = TransactionId { coordinator: 7, number: 9 };
const OWN: Anchor = Anchor { slot: Slot::MIN, part: 0 };
const DECIDER: Anchor = Anchor { slot: Slot::MAX, part: 1 };
const COMMIT: Verb<'static> = Verb::Settle { id: ID, anchor: OWN, commits: true };

fn ask(link: &mut Client, verb: Verb<'_>) -> Response {
    let mut payload = Vec::new();
    let request = Request { caller: Cow::default(), asking: Cow::default(), verb };
    wire::encode(&(request, wire::Conditions::default()), &mut payload);
    let reply = link.command(&[&b"PEER"[..], &payload]);
    let start = reply.iter().position(|&byte| byte == b'\n').expect("a bulk string") + 1;
    match wire::decode(&reply[start..reply.len() - 2]) {
        Some(Frame::Response(response)) => response,
        other => panic!("{other:?} in {}", reply.escape_ascii()),
    }
}

/// A link to node 1, where a part with these calls on the key `b` is prepared.
fn prepared(lines: &[&str]) -> Client {
    let mut link = client_of(1, SETTLED);
    assert!(link.run(&format!("PEER HELLO {} {}", wire::VERSION, id(2))).starts_with(':'));
    let call = |line: &&str| Call::new(0, Origin::Client, line.split(' ').map(str::as_bytes));
    let calls: Vec<Call> = lines.iter().map(call).collect();
    let lock = Lock {
        id: ID,
        keys: vec![Name::new(0, b"b")],
        is_wide: calls.iter().any(Call::uses_all_keys),
        is_exclusive: true,
        extends: false,
        unused: None,
        watched: 0,
        checks: Vec::new(),
        looks: Vec::new(),
        copies: Vec::new(),
        patterns: Vec::new(),
        copy_bytes: 0,
    };
    let locked = ask(&mut link, Verb::Lock(Cow::Owned(lock)));
    assert!(matches!(locked, Response::Locked { .. }), "{locked:?}");
    let part = Cow::Owned(TransactionPart { id: ID, anchor: OWN, calls, events: Vec::new() });
    assert_eq!(ask(&mut link, Verb::Prepare { part, decider: DECIDER }), Response::Done);
    link
}

#[test]
fn a_prepared_part_commits_although_its_node_refuses_new_writes() {
    let parts: [(&[&str], &[u8]); 2] = [
        (&["INCR b"], b"*1\r\n:1\r\n"),
        // DBSIZE needs the global lock.
        (&["INCR b", "DBSIZE"], b"*2\r\n:1\r\n:1\r\n"),
    ];
    for mode in [Mode::FEW_IN_SYNC, Mode::NO_WITNESSES, Mode::FEW_REPLICAS, Mode::DISK_ERROR] {
        for (lines, replies) in parts {
            let mut link = prepared(lines);
            link.engine.set_mode(mode, true);
            let committed = Response::Ended(Ended::Committed(Some(replies.to_vec().into())));
            assert_eq!(ask(&mut link, COMMIT), committed, "{mode:?}, {lines:?}");
            let mut client = link.another();
            assert_eq!(client.run("GET b"), "$1|1", "{mode:?}, {lines:?}");
            assert!(client.run("INCR b").starts_with('-'), "{mode:?}, {lines:?}");
        }
    }
}

#[test]
fn a_prepared_part_waits_for_the_end_of_a_failover() {
    let mut link = prepared(&["INCR b", "DBSIZE"]);
    link.engine.set_mode(Mode::WRITES_PAUSED, true);
    assert!(matches!(ask(&mut link, COMMIT), Response::Detour(Detour::Down(_))));
    link.engine.set_mode(Mode::WRITES_PAUSED, false);
    assert!(matches!(ask(&mut link, COMMIT), Response::Ended(Ended::Committed(_))));
}

#[test]
fn a_prepared_part_is_not_dropped_in_the_middle_of_a_change_of_role() {
    let slot = Slot::of_key(b"b");
    let mut link = prepared(&["INCR b"]);
    link.engine.set_mode(Mode::CHANGING_ROLE, true);
    assert!(matches!(ask(&mut link, COMMIT), Response::Detour(Detour::Down(_))));
    link.engine.set_mode(Mode::CHANGING_ROLE, false);

    // A request that was admitted before the change sees the view of a replica, or of a primary.
    set_state(&link, slot, SlotState::Remote { owner: Some(id(3)) });
    for node in [3, 1] {
        *link.host.routing.lock().unwrap() = Some(view(node, SETTLED));
        assert_eq!(ask(&mut link, COMMIT), Response::Detour(Detour::Moving));
    }

    set_state(&link, slot, SlotState::Served);
    assert!(matches!(ask(&mut link, COMMIT), Response::Ended(Ended::Committed(Some(_)))));
    assert_eq!(link.another().run("GET b"), "$1|1");
}

#[test]
fn a_source_that_has_not_heard_the_claim_of_its_target_denies_no_decision() {
    let mut link = client_of(1, SETTLED);
    assert!(link.run(&format!("PEER HELLO {} {}", wire::VERSION, id(2))).starts_with(':'));
    let status = || Verb::Status { id: ID, anchor: OWN };

    // During the cutover, the target may already serve the slot and have committed.
    let cutover = SlotHold::new(&link.engine, id(9), &SlotSet::from_iter([OWN.slot]));
    assert_eq!(ask(&mut link, status()), Response::Detour(Detour::Moving));

    drop(cutover);
    assert_eq!(ask(&mut link, status()), Response::Unknown);
}

#[test]
fn a_link_may_offer_another_version_after_a_refusal() {
    let mut link = client_of(1, SETTLED);
    let hello = |version| format!("PEER HELLO {version} {}", id(2));
    for (version, is_outdated) in [(wire::VERSION + 1, false), (3, true), (1, true)] {
        let reply = link.run(&hello(version));
        assert!(reply.starts_with("-NOPROTO"), "{reply}");
        assert_eq!(reply.contains("older than 0.4.0"), is_outdated, "{reply}");
    }
    assert!(link.run(&hello(wire::VERSION)).starts_with(':'));
}

#[test]
fn a_part_is_listed_while_it_is_in_doubt() {
    let mut link = prepared(&["INCR b"]);
    let listed = "*1|*8|$2|id|$18|0000000000000007-9|$6|age-ms|:0|$12|decider-slot|:16383|\
        $5|slots|*1|:3300";
    assert_eq!(link.another().run("CLUSTER TRANSACTIONS"), listed);
    ask(&mut link, COMMIT);
    assert_eq!(link.another().run("CLUSTER TRANSACTIONS"), "*0");
}
