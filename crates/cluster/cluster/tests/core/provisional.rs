//! A claim to whole slots counts once a majority has confirmed it.

use crate::common::{Node, at, header, id, sent, three_shards};
use crate::stale_claimants::{claim, hear, pass_in_majority, ping, restarted};
use tessera_cluster::bus::{Body, Header, MessageFlags, Packet, PingKind};
use tessera_cluster::{CannotTake, Effect, LinkId};
use tessera_slot::{Epoch, Slot, SlotSet, SlotState};

/// The reply of a Redis or Valkey node.
const NO_VERDICT: MessageFlags = MessageFlags::empty();

pub(crate) fn started(me: u8) -> Node {
    let mut node = Node::from_conf(&three_shards(me));
    pass_in_majority(&mut node, 3000);
    node
}

/// Node 3 has claimed slot 0 of node 1. Gives its link to node 2, where two older pings wait.
fn target() -> (Node, LinkId) {
    target_linked_to(17_002)
}

fn target_linked_to(port: u16) -> (Node, LinkId) {
    let mut node = started(3);
    let link = node.connect_all().into_iter().rfind(|(_, addr)| addr.port() == port);
    let slots = SlotSet::from_iter([Slot::MIN]);
    assert_eq!(node.cluster.take_slots(at(node.now), &slots, id(1)), Err(CannotTake::NotYet));
    hear(&mut node, Header { current_epoch: Epoch(10), ..header(2) });
    assert_eq!(node.cluster.take_slots(at(node.now), &slots, id(1)), Ok(()));
    (node, link.expect("it connects").0)
}

/// Whether node 2's pong makes the target serve the slot.
fn serves_after(node: &mut Node, link: LinkId, message_flags: MessageFlags, epoch: u64) -> bool {
    let header = Header { message_flags, current_epoch: Epoch(epoch), ..header(2) };
    node.receive(link, header, ping(PingKind::Pong));
    let serves =
        |effect: &Effect| matches!(effect, Effect::SetSlots(to) if to[0].1 == SlotState::Served);
    node.effects().iter().any(serves)
}

fn awaiting_a_verdict() -> (Node, LinkId) {
    let (mut node, link) = target();
    for _ in 0..2 {
        assert!(!serves_after(&mut node, link, MessageFlags::ACCEPTS, 10), "an older ping's pong");
    }
    (node, link)
}

#[test]
fn a_target_serves_when_a_majority_accepts() {
    let (mut node, link) = awaiting_a_verdict();
    assert!(!serves_after(&mut node, link, MessageFlags::DISPUTES, 10));
    assert!(serves_after(&mut node, link, MessageFlags::ACCEPTS, 20));
}

#[test]
fn a_confirmation_is_on_disk_before_the_slots_are_served() {
    let (mut node, link) = awaiting_a_verdict();
    let accepts = Header { message_flags: MessageFlags::ACCEPTS, ..header(2) };
    node.receive(link, accepts, ping(PingKind::Pong));
    let saved = node.batches().into_iter().find_map(|batch| batch.save).expect("it saves");
    assert_eq!(saved.way, tessera_cluster::SaveWay::Journal, "clients wait for it");
    assert!(saved.durable && !saved.text.contains("provisionalSlots"), "{}", saved.text);
}

#[test]
fn a_source_without_verdicts_confirms_the_claim_by_giving_the_slots_up() {
    for (message_flags, serves) in [(NO_VERDICT, true), (MessageFlags::DISPUTES, false)] {
        let (mut node, link) = target_linked_to(17_001);
        // The epoch is that of a possible election, so the pong alone accepts nothing.
        let pong = Header { message_flags, current_epoch: Epoch(30), ..claim(1, 1, false) };
        for _ in 0..3 {
            node.receive(link, pong.clone(), ping(PingKind::Pong));
        }
        assert_eq!(pong_flags(&mut node, header(2)).contains(MessageFlags::PROVISIONAL), !serves);
    }
}

#[test]
fn a_replica_of_the_source_confirms_nothing_by_following_the_target() {
    let (mut node, link) = target_linked_to(17_004);
    for _ in 0..3 {
        node.receive(link, Header { primary: Some(id(3)), ..header(4) }, ping(PingKind::Pong));
    }
    assert!(pong_flags(&mut node, header(2)).contains(MessageFlags::PROVISIONAL));
}

#[test]
fn no_command_raises_the_epoch_of_a_provisional_claim() {
    let (mut node, _) = target();
    assert!(node.error("BUMPEPOCH").contains("yet to confirm"));
}

#[test]
fn a_voter_without_verdicts_gets_time_to_tell_of_a_newer_epoch() {
    let (mut node, link) = awaiting_a_verdict();
    assert!(serves_after(&mut node, link, NO_VERDICT, 10));

    let (mut node, link) = awaiting_a_verdict();
    assert!(!serves_after(&mut node, link, NO_VERDICT, 11));
    pass_in_majority(&mut node, 1000);
    assert!(serves_after(&mut node, link, NO_VERDICT, 11));
}

/// The flags of the pong that answers a ping.
fn pong_flags(node: &mut Node, header: Header) -> MessageFlags {
    node.effects();
    hear(node, header);
    match sent(&node.effects()).pop() {
        Some((_, Packet::Full(header, _))) => header.message_flags,
        other => panic!("no pong: {other:?}"),
    }
}

#[test]
fn a_claim_is_still_provisional_after_a_restart_and_yields_to_an_election() {
    let mut node = restarted(target().0);
    assert!(pong_flags(&mut node, header(2)).contains(MessageFlags::PROVISIONAL));
    hear(&mut node, claim(4, 10, true));
    assert!(!node.cluster.claims().slots.contains(Slot::MIN));
}

fn provisional_claim() -> Header {
    Header { message_flags: MessageFlags::PROVISIONAL, ..claim(3, 6, true) }
}

#[test]
fn a_voter_disputes_a_claim_while_its_vote_may_give_the_slots_away() {
    let mut node = Node::from_conf(&three_shards(2));
    assert!(pong_flags(&mut node, provisional_claim()).contains(MessageFlags::ACCEPTS));

    for restarts in [false, true] {
        let mut node = Node::from_conf(&three_shards(2));
        let (link, message_flags) = (node.accept(), MessageFlags::FORCE_ACK);
        let request = Header { message_flags, current_epoch: Epoch(11), ..header(4) };
        node.receive(link, request, Body::AuthRequest);
        let mut node = if restarts { restarted(node) } else { node };
        assert!(
            pong_flags(&mut node, provisional_claim()).contains(MessageFlags::DISPUTES),
            "{restarts}"
        );
        node.pass(4000);
        assert!(
            pong_flags(&mut node, provisional_claim()).contains(MessageFlags::ACCEPTS),
            "{restarts}"
        );
    }
}

#[test]
fn a_reset_ends_the_votes() {
    let mut node = Node::from_conf(&three_shards(2));
    let (link, message_flags) = (node.accept(), MessageFlags::FORCE_ACK);
    let request = Header { message_flags, current_epoch: Epoch(11), ..header(4) };
    node.receive(link, request, Body::AuthRequest);
    let has_votes = |node: &mut Node| {
        let saved = node.batches().into_iter().rev().find_map(|batch| batch.save);
        saved.expect("it saves").text.contains("openVotes")
    };
    assert!(has_votes(&mut node));
    node.command("RESET HARD");
    assert!(!has_votes(&mut node));
}

#[test]
fn a_source_keeps_its_keys_until_the_claim_is_confirmed() {
    let mut node = started(1);
    let mut drops = |header| {
        hear(&mut node, header);
        node.effects().contains(&Effect::DropKeys(Box::new(SlotSet::from_iter([Slot::MIN]))))
    };
    assert!(!drops(provisional_claim()));
    assert!(!drops(header(3)), "an older packet");
    assert!(drops(claim(3, 6, true)));
}
