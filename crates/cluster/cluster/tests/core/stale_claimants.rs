//! The limits of the defense of an imported slot: it must undo neither a failover nor a later move.

use crate::common::{Node, at, header, id, sent, three_shards};
use tessera_cluster::bus::{Body, Header, MessageFlags, Packet, PingKind};
use tessera_cluster::{CannotTake, Effect, Event};
use tessera_slot::{Epoch, Slot, SlotSet};

/// Node 1 has imported this slot from node 3.
const IMPORTED: Slot = Slot::from_low_bits(0);

pub(crate) fn ping(kind: PingKind) -> Body {
    Body::Ping { kind, gossip: Vec::new(), extensions: Vec::new() }
}

pub(crate) fn hear(node: &mut Node, header: Header) {
    let link = node.accept();
    node.receive(link, header, ping(PingKind::Ping));
}

/// A primary's claim to its usual slots, with or without the imported one.
pub(crate) fn claim(byte: u8, epoch: u64, has_slot: bool) -> Header {
    let usual = header(byte).slots;
    let rest = usual.iter().filter(|slot| *slot != IMPORTED);
    let slots = rest.chain(has_slot.then_some(IMPORTED)).collect();
    Header { slots, config_epoch: Epoch(epoch), primary: None, ..header(byte) }
}

pub(crate) fn pass_in_majority(node: &mut Node, millis: u64) {
    for _ in 0..millis / 100 {
        hear(node, header(2));
        node.pass(100);
    }
}

/// Node 1 or its replica 4, with node 3 as a stale claimant. Node 1 has outbid it by epoch 5.
pub(crate) fn with_claimant(me: u8) -> Node {
    let text = format!("{} slotRivals {}:{IMPORTED}\n", three_shards(me).trim_end(), id(3));
    let mut node = Node::from_conf(&text);
    pass_in_majority(&mut node, 3000);
    node
}

/// The node as it starts from the last nodes.conf that it has written.
pub(crate) fn restarted(mut node: Node) -> Node {
    let saved = node.batches().into_iter().rev().find_map(|batch| batch.save);
    let mut node = Node::from_conf(&node.cluster.last_save().or(saved).expect("a change").text);
    pass_in_majority(&mut node, 3000);
    node
}

fn epoch(node: &Node) -> u64 {
    node.cluster.claims().config_epoch.0
}

/// Node 1 takes a slot from node 2 as a whole, by epoch 8.
pub(crate) fn take_whole(node: &mut Node) {
    node.cluster.expect_slots(at(node.now), id(2), id(0));
    hear(node, Header { current_epoch: Epoch(9), ..header(2) });
    let slots = SlotSet::from_iter([Slot::from_low_bits(7000)]);
    assert_eq!(node.cluster.take_slots(at(node.now), &slots, id(2)), Ok(()));
}

fn must_refuse_slots(node: &mut Node) {
    let taken = node.cluster.take_slots(at(node.now), &header(2).slots, id(2));
    assert_eq!(taken, Err(CannotTake::Behind));
    node.command(&format!("setslot 6000 importing {}", id(2)));
    assert!(node.error(&format!("setslot 6000 node {}", id(1))).contains("Try again"));
}

#[test]
fn a_primary_that_wakes_up_does_not_outbid_its_successor() {
    // A forced failover needs less than the node timeout.
    for (sleep, ticks) in [(5000, 0), (1500, 0), (1500, 1)] {
        let mut node = with_claimant(1);
        node.now += sleep;
        node.pass(100 * ticks);
        hear(&mut node, claim(3, 8, true));
        hear(&mut node, claim(4, 7, true));
        assert!(node.cluster.claims().slots.is_empty(), "{sleep} ms, {ticks} ticks");
    }
}

#[test]
fn a_primary_that_wakes_up_takes_no_epoch_for_a_cutover() {
    let mut node = with_claimant(1);
    take_whole(&mut node);
    node.now += 5000;
    hear(&mut node, claim(2, 20, false));
    assert_eq!(epoch(&node), 8);

    let mut node = with_claimant(1);
    node.now += 5000;
    must_refuse_slots(&mut node);
}

#[test]
fn a_primary_takes_no_epoch_while_its_replica_may_be_elected() {
    for request in [Body::MfStart, Body::AuthRequest] {
        let mut node = with_claimant(1);
        let link = node.accept();
        node.receive(link, Header { current_epoch: Epoch(7), ..header(4) }, request);
        hear(&mut node, claim(3, 6, true));
        assert_eq!(epoch(&node), 5);
        must_refuse_slots(&mut node);

        // The failover comes to nothing.
        pass_in_majority(&mut node, 5500);
        assert_eq!(epoch(&node), 8);
        assert!(node.cluster.claims().slots.contains(IMPORTED));
    }
}

#[test]
fn a_replaced_primary_with_a_last_slot_leaves_its_imports_to_its_successor() {
    let (mut imported, mut released) = (claim(4, 8, false), header(3));
    imported.slots.insert(Slot::MAX);
    released.slots = released.slots.iter().filter(|slot| *slot != Slot::MAX).collect();
    for (news, restarts) in [(imported.clone(), false), (imported, true), (released, false)] {
        let mut node = with_claimant(1);
        node.command(&format!("setslot {} importing {}", Slot::MAX, id(3)));
        hear(&mut node, claim(4, 7, false));
        if restarts {
            node = restarted(node);
        }
        hear(&mut node, news);
        assert_eq!(node.cluster.claims().slots.iter().collect::<Vec<_>>(), [IMPORTED]);
    }
}

#[test]
fn a_replaced_primary_keeps_its_keys_as_long_as_it_is_behind() {
    let mut node = Node::from_conf(&three_shards(1));
    let links = node.connect_all();
    let (link, _) = links.iter().find(|(_, to)| to.port() == 17_004).expect("it has a replica");
    let mut drops_keys = |pass: fn(&mut Node, u64)| {
        for _ in 0..50 {
            node.receive(*link, claim(4, 7, false), ping(PingKind::Pong));
            pass(&mut node, 100);
        }
        node.effects().iter().any(|effect| matches!(effect, Effect::DropKeys(_)))
    };
    assert!(!drops_keys(Node::pass));
    assert!(drops_keys(pass_in_majority));
}

#[test]
fn a_replica_forgets_a_stale_claimant_only_when_its_primary_has_given_the_slot_back() {
    // The primary's claims to the slot before and after the stale claimant's.
    for (before, after, resumes) in [(true, true, true), (false, false, true), (true, false, false)]
    {
        let mut node = with_claimant(4);
        hear(&mut node, claim(1, 5, before));
        hear(&mut node, claim(3, 6, true));
        hear(&mut node, claim(1, 5, after));
        node.command("failover takeover");
        let shown = format!("{:?}", node.command("nodes"));
        assert_eq!(shown.contains("[0-<-"), resumes, "{before}, {after}: {shown}");
    }
}

#[test]
fn a_slot_that_is_granted_to_a_stale_claimant_is_not_defended_against_it() {
    for (target, keeps) in [(2, true), (3, false)] {
        let mut node = with_claimant(1);
        node.cluster.grant_slots(at(node.now), &SlotSet::from_iter([IMPORTED]), id(target));
        hear(&mut node, claim(3, 6, true));
        assert_eq!(node.cluster.claims().slots.contains(IMPORTED), keeps, "node {target}");
    }
}

/// Node 1 has just taken a slot from node 2 as a whole, and its replica asks for its place.
fn asked_after_a_cutover(request: Body) -> Node {
    let mut node = with_claimant(1);
    take_whole(&mut node);
    let link = node.accept();
    node.receive(link, Header { current_epoch: Epoch(13), ..header(4) }, request);
    node
}

#[test]
fn a_manual_failover_waits_until_the_former_owner_is_outdone() {
    let mut node = asked_after_a_cutover(Body::MfStart);
    let pauses = |node: &mut Node| {
        node.pass(100);
        node.effects().iter().any(|effect| matches!(effect, Effect::PauseWrites { .. }))
    };
    assert!(!pauses(&mut node));
    hear(&mut node, claim(2, 8, false));
    assert_eq!(epoch(&node), 9);
    assert!(pauses(&mut node));
}

#[test]
fn a_former_owner_is_not_outdone_during_a_forced_failover() {
    let mut node = asked_after_a_cutover(Body::AuthRequest);
    hear(&mut node, claim(2, 20, false));
    assert_eq!(epoch(&node), 8);
}

/// Whether a replica opens the import again when it takes over after the stale claimant's claim.
fn resumes_import(mut node: Node) -> bool {
    hear(&mut node, claim(3, 6, true));
    node.command("failover takeover");
    format!("{:?}", node.command("nodes")).contains("[0-<-")
}

#[test]
fn a_replica_forgets_a_stale_claimant_if_the_slot_has_moved_back_during_its_restart() {
    let mut node = with_claimant(4);
    hear(&mut node, claim(1, 5, true));
    let mut node = restarted(node);
    hear(&mut node, claim(3, 6, true));
    hear(&mut node, claim(1, 5, false));
    assert!(!resumes_import(node));
}

#[test]
fn a_full_synchronisation_replaces_the_stale_claimants_of_a_replica() {
    let without_claimant = |me| Node::from_conf(&three_shards(me));
    let cases = [
        (with_claimant(1), without_claimant(4), true),
        (without_claimant(1), with_claimant(4), false),
    ];
    for (primary, mut replica, resumes) in cases {
        let claimants = primary.cluster.stale_claimants();
        replica.handle(Event::Synchronised {
            open_slots: String::new(),
            claimants,
            retained: None,
        });
        assert_eq!(resumes_import(replica), resumes);
    }
}

#[test]
fn a_replica_that_misses_setslot_node_learns_the_stale_claimant_from_the_claim() {
    let mut node = Node::from_conf(&three_shards(4));
    hear(&mut node, claim(3, 3, true));
    let open_slots = format!("{IMPORTED}<{},", id(3));
    node.handle(Event::Synchronised { open_slots, claimants: String::new(), retained: None });
    hear(&mut node, claim(1, 5, true));
    assert!(resumes_import(node));
}

#[test]
fn a_candidate_that_has_missed_a_move_does_not_win_the_slot_back() {
    // Node 3 has taken the slot, with or without a new epoch. Node 1 has a higher one by now.
    for taken_in in [3, 5] {
        let [mut voter, mut replica] = [2, 4].map(|me| Node::from_conf(&three_shards(me)));
        voter.connect_all();
        hear(&mut voter, claim(3, taken_in, true));
        hear(&mut voter, claim(1, 6, false));
        hear(&mut replica, claim(1, 6, false));

        let mut request = Header { current_epoch: Epoch(7), config_epoch: Epoch(6), ..header(4) };
        request.message_flags |= MessageFlags::FORCE_ACK;
        let (to_voter, to_replica) = (voter.accept(), replica.accept());
        voter.batches();
        voter.receive(to_voter, request, Body::AuthRequest);
        let (_, first) = sent(&voter.effects()).remove(0);
        let Packet::Full(header, body) = first else { panic!("{first:?}") };
        replica.receive(to_replica, *header, body);

        replica.command("failover takeover");
        assert_eq!(*replica.cluster.claims().slots, claim(1, 6, false).slots, "epoch {taken_in}");
    }
}

#[test]
fn an_imported_slot_that_its_former_owner_has_disowned_does_not_go_to_an_old_claim() {
    let mut node = Node::from_conf(&three_shards(2));
    hear(&mut node, claim(1, 1, false));
    for _ in 0..30 {
        hear(&mut node, header(3));
        node.pass(100);
    }
    node.command(&format!("setslot {IMPORTED} importing {}", id(3)));
    node.command(&format!("setslot {IMPORTED} node {}", id(2)));
    hear(&mut node, claim(1, 1, true));
    assert!(node.cluster.claims().slots.contains(IMPORTED));
}
