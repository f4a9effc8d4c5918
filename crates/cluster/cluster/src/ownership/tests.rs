//! Tests of conflicting claims to a slot: which node wins, and which nodes are told.

use super::*;
use crate::ClusterConfig;
use crate::testing::three_shards;
use crate::testing::{
    SLOTS, config, context, context_with, effects, epochs, header, id, node, pass, slots,
};
use tessera_slot::Slot;

struct Owner {
    nodes: Nodes,
    open: OpenSlots,
    epochs: Epochs,
    context: Context,
}

impl Owner {
    fn new(me: u8) -> Owner {
        let (open, context) = (OpenSlots::default(), context());
        Owner { nodes: three_shards(me), open, epochs: epochs(), context }
    }

    fn borrow(&mut self) -> Ownership<'_> {
        Ownership {
            is_behind: false,
            is_contested: false,
            nodes: &mut self.nodes,
            open: &mut self.open,
            epochs: &mut self.epochs,
            context: &mut self.context,
        }
    }

    /// A primary claims slots by a config epoch, as its header says it.
    fn claim(&mut self, byte: u8, epoch: u64, slots: SlotSet) -> Vec<Outcome> {
        let mut header = header(&self.nodes, byte);
        (header.config_epoch, header.slots, header.primary) = (Epoch(epoch), slots, None);
        self.take(&header)
    }

    fn take(&mut self, header: &Header) -> Vec<Outcome> {
        self.borrow().take_epochs(header.sender, header);
        self.borrow().take_claims(header.sender, header)
    }

    fn owner(&self, slot: u16) -> Option<NodeId> {
        let slot = Slot::from_low_bits(slot);
        self.nodes.iter().find(|node| node.slots.contains(slot)).map(|node| node.id)
    }
}

#[test]
fn slots_that_are_taken_over_are_claimed_by_a_higher_epoch() {
    // Given: node 1 has the lowest epoch of all.
    let mut owner = Owner::new(1);
    let taken = slots(6000..=6001);

    // When it takes slots of node 2 over.
    owner.borrow().take_over(&taken, id(2), Epoch(4));

    // Then its claim is on disk before anybody hears of it, and beats that of the former owner...
    assert!(effects(&mut owner.context).1);
    assert!(owner.nodes.me().config_epoch > owner.nodes.epoch_of(id(2)));
    assert_eq!(owner.claim(2, 2, slots(SLOTS[1].clone())).len(), 1, "it is told so");
    assert_eq!(
        [5999, 6000, 6001, 6002].map(|slot| owner.owner(slot)),
        [id(2), id(1), id(1), id(2)].map(Some)
    );

    // ...also where that one turns out to have a higher epoch than was known.
    let mut owner = Owner::new(1);
    owner.borrow().take_over(&taken, id(2), Epoch(4));
    owner.claim(2, 90, slots(SLOTS[1].clone()));
    assert!(owner.nodes.me().config_epoch > Epoch(90));
    assert_eq!(owner.owner(6000), Some(id(1)));
}

fn update(of: u8, epoch: u64, slots: SlotSet) -> Body {
    Body::Update { node: id(of), config_epoch: Epoch(epoch), slots: Box::new(slots) }
}

fn with(set: &SlotSet, slot: u16) -> SlotSet {
    let mut set = set.clone();
    set.insert(Slot::from_low_bits(slot));
    set
}

fn without(set: &SlotSet, slot: u16) -> SlotSet {
    minus(set, &slots(slot..=slot))
}

#[test]
fn the_higher_config_epoch_has_the_slot() {
    // Slot 0 is node 1's, by epoch 1. Node 3 claims it too, by this epoch.
    for (epoch, owner) in [(9, 3), (2, 3), (1, 1), (0, 1)] {
        let mut third = Owner::new(2);
        node(&mut third.nodes, 3).config_epoch = Epoch(0);
        let claimed = with(&slots(SLOTS[2].clone()), 0);
        third.claim(3, epoch, claimed);
        assert_eq!(third.owner(0), Some(id(owner)), "epoch {epoch}");
        assert_eq!(third.owner(10_923), Some(id(3)), "what is its own stays its own");
    }
}

#[test]
fn a_slot_without_owner_goes_to_whoever_claims_it() {
    let mut third = Owner::new(2);
    third.borrow().delete_slots(&slots(0..=0));
    assert_eq!(third.owner(0), None);
    effects(&mut third.context);
    third.claim(3, 3, with(&slots(SLOTS[2].clone()), 0));
    assert_eq!(third.owner(0), Some(id(3)));
    assert!(effects(&mut third.context).1, "owners are on disk before others hear of it");
}

#[test]
fn a_slot_that_its_owner_has_given_away_goes_to_whoever_claims_it() {
    let mut third = Owner::new(2);
    third.claim(3, 3, without(&slots(SLOTS[2].clone()), 16_383));
    assert_eq!(third.owner(16_383), Some(id(3)), "somebody must be asked for it");
    third.claim(1, 1, with(&slots(SLOTS[0].clone()), 16_383));
    assert_eq!(third.owner(16_383), Some(id(1)));
}

#[test]
fn a_node_that_has_got_a_slot_wins_over_the_old_owner_whenever_it_hears_of_a_higher_epoch() {
    for by_another in [false, true] {
        let mut owner = Owner::new(1);
        owner.borrow().add_slots(&slots(16_383..=16_383));
        owner.open.note_former_owner(id(3));
        owner.borrow().bump_epoch();
        // A late packet does not show that the old owner is beaten.
        owner.claim(3, 3, slots(SLOTS[2].clone()));
        let outcomes = match by_another {
            true => owner.borrow().take_update(id(3), Epoch(8), &slots(SLOTS[2].clone())),
            false => owner.claim(3, 8, slots(SLOTS[2].clone())),
        };
        assert_eq!(outcomes.first(), Some(&Outcome::AnnounceToAll));
        assert_eq!(owner.nodes.me().config_epoch, Epoch(9));
        assert_eq!(owner.owner(16_383), Some(id(1)));
    }
}

#[test]
fn a_replica_that_was_elected_in_the_primary_s_own_epoch_replaces_it() {
    let mut loser = Owner::new(1);
    node(&mut loser.nodes, 1).config_epoch = Epoch(6);
    let outcomes = loser.claim(4, 6, slots(SLOTS[0].clone()));
    assert_eq!(outcomes, [Outcome::NowReplica, Outcome::Announce(id(4))]);
}

#[test]
fn a_stale_claim_is_corrected() {
    let mut third = Owner::new(2);
    let outcomes = third.claim(1, 1, with(&slots(SLOTS[0].clone()), 10_923));
    let correct = Outcome::Correct { node: id(1), update: update(3, 3, slots(SLOTS[2].clone())) };
    assert_eq!(outcomes, [correct]);

    // An owner that no longer claims the slot does not speak for it.
    third.claim(3, 3, without(&slots(SLOTS[2].clone()), 16_383));
    let outcomes = third.claim(1, 1, with(&slots(SLOTS[0].clone()), 10_923));
    let claimed = without(&slots(SLOTS[2].clone()), 16_383);
    let correct = Outcome::Correct { node: id(1), update: update(3, 3, claimed) };
    assert_eq!(outcomes, [correct]);
}

#[test]
fn a_primary_that_has_forgotten_its_claim_is_reminded() {
    let mut third = Owner::new(2);
    let outcomes = third.claim(3, 2, slots(SLOTS[2].clone()));
    let remind = Outcome::Correct { node: id(3), update: update(3, 3, slots(SLOTS[2].clone())) };
    assert_eq!(outcomes, [remind]);
}

#[test]
fn a_reminder_is_believed_where_nobody_has_a_newer_claim() {
    let mut loser = Owner::new(1);
    loser.borrow().delete_slots(&slots(0..=5460));
    loser.nodes.assign(&slots(5461..=5461), Some(id(1)));
    loser.nodes.assign(&slots(3..=3), Some(id(3)));
    node(&mut loser.nodes, 3).config_epoch = Epoch(8);
    assert_eq!(
        loser.borrow().take_update(id(1), Epoch(7), &slots(0..=9)),
        [Outcome::AnnounceToAll]
    );
    assert_eq!((loser.owner(0), loser.owner(3)), (Some(id(1)), Some(id(3))));
    assert_eq!(loser.nodes.me().config_epoch, Epoch(7));
    assert_eq!(loser.epochs.current(), Epoch(7));
    assert_eq!(loser.borrow().take_update(id(1), Epoch(7), &slots(0..=9)), [], "it is known now");
}

#[test]
fn a_primary_that_has_lost_its_last_slot_follows_the_winner() {
    let mut loser = Owner::new(1);
    let outcomes = loser.claim(4, 9, slots(SLOTS[0].clone()));
    assert_eq!(outcomes, [Outcome::NowReplica, Outcome::Announce(id(4))]);
    assert!(loser.nodes.me().is_replica_of(id(4)));
    let (effects, is_durable) = effects(&mut loser.context);
    assert!(effects.is_empty(), "its keys are its new primary's: {effects:?}");
    assert!(is_durable);
}

#[test]
fn a_primary_that_has_lost_a_slot_drops_the_keys() {
    let mut loser = Owner::new(1);
    assert_eq!(loser.claim(3, 9, with(&slots(SLOTS[2].clone()), 7)), []);
    let dropped = vec![Effect::DropKeys(Box::new(slots(7..=7)))];
    assert_eq!(effects(&mut loser.context).0, dropped);
    assert_eq!(loser.nodes.me().slots.len(), 5460);
}

#[test]
fn a_primary_without_slots_follows_a_newer_one_of_its_shard() {
    for (epoch, follows) in [(9, true), (1, false)] {
        let mut empty = Owner::new(1);
        empty.borrow().flush_slots();
        let outcomes = empty.claim(4, epoch, SlotSet::EMPTY);
        assert_eq!(outcomes.contains(&Outcome::NowReplica), follows, "epoch {epoch}");
    }
    let mut serving = Owner::new(1);
    assert_eq!(serving.claim(4, 9, SlotSet::EMPTY), [], "one with slots does not");
}

#[test]
fn a_replaced_primary_follows_when_no_claim_has_taken_its_last_slot() {
    for (epoch, is_durable, follows) in [(9, false, true), (9, true, false), (8, false, false)] {
        // Given: its successor has all slots but one, which then goes without a claim.
        let mut former = Owner::new(1);
        let rest = without(&slots(SLOTS[0].clone()), 0);
        former.claim(4, 9, rest.clone());
        former.claim(4, 9, rest.clone());
        assert!(former.nodes.me().is_primary());
        former.nodes.assign(&slots(0..=0), Some(id(2)));
        former.nodes.me_mut().failover.is_durable = is_durable;
        former.nodes.me_mut().config_epoch = Epoch(8);

        former.claim(4, epoch, rest);

        assert_eq!(former.nodes.me().is_replica_of(id(4)), follows, "{epoch}, {is_durable}");
    }
}

#[test]
fn a_primary_follows_into_another_shard_only_where_replicas_migrate() {
    for allow_replica_migration in [true, false] {
        let mut loser = Owner::new(1);
        loser.context = context_with(ClusterConfig { allow_replica_migration, ..config() });
        let outcomes = loser.claim(3, 9, SlotSet::FULL);
        assert_eq!(!outcomes.is_empty(), allow_replica_migration);
        assert_eq!(loser.nodes.me().is_replica_of(id(3)), allow_replica_migration);
        let shard = node(&mut loser.nodes, 3).shard;
        assert_eq!(loser.nodes.me().shard == shard, allow_replica_migration);
    }
}

#[test]
fn a_primary_that_has_become_a_replica_hands_its_slots_on() {
    let mut third = Owner::new(2);
    let mut header = header(&third.nodes, 1);
    (header.primary, header.config_epoch) = (Some(id(4)), Epoch(9));
    assert_eq!(third.take(&header), []);
    assert_eq!(third.owner(0), Some(id(4)), "to the primary that it follows");
    assert_eq!(node(&mut third.nodes, 4).config_epoch, Epoch(9));
    assert!(node(&mut third.nodes, 1).is_replica_of(id(4)));

    // A message that was overtaken does not demote it.
    let mut third = Owner::new(2);
    node(&mut third.nodes, 1).config_epoch = Epoch(10);
    let remind = Outcome::Correct { node: id(1), update: update(1, 10, slots(SLOTS[0].clone())) };
    assert_eq!(third.take(&header), [remind]);
    assert!(node(&mut third.nodes, 1).is_primary());
}

#[test]
fn a_replica_of_a_replica_moves_up() {
    let mut replica = Owner::new(5);
    let mut header = header(&replica.nodes, 1);
    (header.primary, header.config_epoch) = (Some(id(4)), Epoch(9));
    assert_eq!(replica.take(&header), [Outcome::NowReplica]);
    assert!(replica.nodes.me().is_replica_of(id(4)));
}

#[test]
fn a_replica_that_moves_up_keeps_its_open_slots_only_within_its_shard() {
    for (above, open) in [(4, 1), (3, 0)] {
        let mut replica = Owner::new(5);
        replica.open.import(Slot::from_low_bits(6000), id(2));
        let mut header = header(&replica.nodes, 1);
        (header.primary, header.config_epoch) = (Some(id(above)), Epoch(9));
        assert_eq!(replica.take(&header), [Outcome::NowReplica]);
        assert_eq!(replica.open.importing().len(), open, "under node {above}");
    }
}

#[test]
fn an_elected_replica_takes_role_slots_and_epoch() {
    let mut replica = Owner::new(4);
    assert_eq!(replica.borrow().replace_primary(Some(Epoch(6))), Some(id(1)));
    let me = replica.nodes.me();
    assert!(me.is_primary());
    assert_eq!((me.config_epoch, me.slots.len()), (Epoch(6), 5461));
    assert!(effects(&mut replica.context).1);
    assert_eq!(replica.borrow().replace_primary(None), None, "it has no primary any more");
}

#[test]
fn of_two_with_one_epoch_the_smaller_name_takes_another() {
    for (me, taken) in [(1, Epoch(6)), (3, Epoch(4))] {
        let mut owner = Owner::new(me);
        owner.nodes.me_mut().config_epoch = Epoch(4);
        owner.borrow().resolve_epoch_collision(id(2), Epoch(4));
        assert_eq!(owner.nodes.me().config_epoch, taken, "node {me}");
    }
}

#[test]
fn an_epoch_is_bumped_unless_it_is_the_highest() {
    let mut owner = Owner::new(2);
    assert!(owner.borrow().bump_epoch());
    assert_eq!(owner.nodes.me().config_epoch, Epoch(6));
    assert!(!owner.borrow().bump_epoch(), "it has the highest");
    owner.epochs.see(Epoch::HIGHEST, &mut owner.context);
    assert!(!owner.borrow().bump_epoch(), "there is none beyond");
}

#[test]
fn moves_of_a_slot_end_or_follow_when_it_changes_hands() {
    let slot = Slot::from_low_bits;
    let mut owner = Owner::new(3);
    owner.open.migrate(slot(16_000), id(1));
    owner.open.migrate(slot(16_001), id(2));
    owner.open.import(slot(0), id(1));
    owner.open.import(slot(1), id(2));
    // Node 4 takes over from node 1: what moves to and from that one moves to and from it now.
    owner.claim(4, 9, slots(SLOTS[0].clone()));
    let migrating = [(slot(16_000), id(4)), (slot(16_001), id(2))];
    assert_eq!(owner.open.migrating().clone(), migrating.into());
    assert_eq!(owner.open.importing().clone(), [(slot(0), id(4))].into());
    // Node 2 takes a slot that was on its way.
    owner.claim(2, 10, with(&slots(SLOTS[1].clone()), 16_001));
    assert_eq!(owner.open.migrating().clone(), [(slot(16_000), id(4))].into());
}

#[test]
fn who_is_said_to_own_a_slot_of_this_node_is_asked_itself() {
    let claimed = with(&slots(SLOTS[2].clone()), 7);
    let announced = || {
        let mut owner = Owner::new(1);
        assert_eq!(owner.borrow().take_update(id(3), Epoch(9), &claimed), [Outcome::Ask(id(3))]);
        assert_eq!(owner.borrow().take_update(id(3), Epoch(9), &claimed), [], "it is asked once");
        assert_eq!(owner.owner(7), Some(id(1)));
        owner
    };

    // It speaks for itself: it does not claim the slot, or it does.
    for (claims, taker) in [(slots(SLOTS[2].clone()), 1), (claimed.clone(), 3)] {
        let mut owner = announced();
        owner.claim(3, 9, claims);
        assert_eq!(owner.owner(7), Some(id(taker)));
        pass(&mut owner.context, CONFIRM_TIMEOUT);
        assert_eq!(owner.borrow().take_overdue_update(), []);
        assert_eq!(owner.owner(7), Some(id(taker)));
    }

    // It is silent: the others are believed.
    let mut owner = announced();
    assert_eq!(owner.borrow().take_overdue_update(), []);
    assert_eq!(owner.owner(7), Some(id(1)));
    pass(&mut owner.context, CONFIRM_TIMEOUT);
    owner.borrow().take_overdue_update();
    assert_eq!(owner.owner(7), Some(id(3)));

    // A replica that has replaced this node is not waited for.
    let mut owner = Owner::new(1);
    owner.borrow().take_update(id(4), Epoch(9), &slots(SLOTS[0].clone()));
    assert!(owner.nodes.me().is_replica_of(id(4)));
}

#[test]
fn a_slot_that_its_owner_has_only_inherited_goes_to_whoever_claims_it() {
    for has_claimed in [false, true] {
        // Given: node 4 has replaced node 1, by the word of that one.
        let mut third = Owner::new(2);
        let mut header = header(&third.nodes, 1);
        (header.primary, header.config_epoch) = (Some(id(4)), Epoch(9));
        third.take(&header);
        if has_claimed {
            third.claim(4, 9, slots(SLOTS[0].clone()));
        }

        // When node 3 claims a slot by a lower epoch, which it has got of node 1 before.
        third.claim(3, 3, with(&slots(SLOTS[2].clone()), 0));

        // Then it has it, unless node 4 claims it too.
        let owner = if has_claimed { 4 } else { 3 };
        assert_eq!(third.owner(0), Some(id(owner)));
        assert_eq!(third.owner(1), Some(id(4)));
    }
}

#[test]
fn a_new_primary_keeps_slots_that_its_predecessor_was_not_heard_to_claim() {
    let mut replica = Owner::new(4);
    let owned = slots(SLOTS[0].clone());
    replica.open.hear_claim(&owned, &without(&owned, 0));
    replica.borrow().replace_primary(Some(Epoch(6)));
    replica.claim(3, 3, with(&slots(SLOTS[2].clone()), 0));
    assert_eq!(replica.owner(0), Some(id(4)));
}

#[test]
fn a_primary_that_was_replaced_during_a_migration_follows_its_successor() {
    let claims =
        [(4, 7, without(&slots(SLOTS[0].clone()), 0)), (2, 6, with(&slots(SLOTS[1].clone()), 0))];
    // The former primary and its other replica hear of both claims in either order.
    for (me, order) in [(1, [0, 1]), (1, [1, 0]), (5, [0, 1]), (5, [1, 0])] {
        let mut former = Owner::new(me);
        former.context = context_with(ClusterConfig { allow_replica_migration: false, ..config() });
        for (node, epoch, slots) in order.map(|at| claims[at].clone()) {
            former.claim(node, epoch, slots);
        }
        assert_eq!(former.nodes.me().primary(), Some(id(4)), "node {me}, {order:?}");
    }
}

#[test]
fn a_promoted_replica_resumes_the_imports_that_its_primary_never_claimed() {
    let mut owner = Owner::new(4);
    owner.open.defend(&owner.nodes, id(3), &slots(16_382..=16_383));
    owner.nodes.assign(&slots(16_382..=16_382), Some(id(4)));
    owner.open.resume_unclaimed(&owner.nodes);
    let importing = owner.open.importing().iter().map(|(slot, from)| (slot.number(), *from));
    assert_eq!(importing.collect::<Vec<_>>(), [(16_383, id(3))]);
}

#[test]
fn an_imported_slot_is_defended_until_the_stale_claimant_gives_it_up_or_has_outbid_too_often() {
    for (gives_up, bids) in [(true, 1), (false, 8)] {
        let (mut owner, theirs) = (Owner::new(1), slots(SLOTS[2].clone()));
        owner.borrow().add_slots(&slots(16_383..=16_383));
        owner.open.defend(&owner.nodes, id(3), &slots(16_383..=16_383));
        let outbids = |round: &u64| {
            owner.claim(3, 10 * round, theirs.clone());
            let has_bid = owner.borrow().outbid_claimants().is_some();
            if gives_up {
                let without_slot = header(&owner.nodes, 3);
                owner.borrow().hear_claimant(id(3), &without_slot);
            }
            has_bid
        };
        assert_eq!((1..20).filter(outbids).count(), bids);
        assert_eq!(owner.owner(16_383), Some(id(3)));
    }
}

#[test]
fn a_node_that_may_have_been_replaced_takes_no_epoch_for_an_imported_slot() {
    for is_behind in [false, true] {
        let mut owner = Owner::new(1);
        owner.open.import(Slot::MAX, id(3));
        owner.open.defend(&owner.nodes, id(2), &slots(0..=0));
        let mut released = header(&owner.nodes, 3);
        released.slots = without(&released.slots, 16_383);
        let mut ownership = Ownership { is_behind, ..owner.borrow() };
        ownership.take_claims(id(3), &released);
        ownership.outbid_claimants();
        assert_eq!(owner.nodes.me().config_epoch == Epoch(1), is_behind);
        assert_eq!(owner.owner(16_383) == Some(id(3)), is_behind);
    }
}

#[test]
fn an_old_packet_of_a_new_owner_does_not_release_its_slot() {
    // Given: `--cluster fix` has named node 2 as the owner, and has this node send its keys there.
    let mut owner = Owner::new(1);
    let old = header(&owner.nodes, 2);
    owner.borrow().give_slot(Slot::MAX, id(2), 0);
    owner.open.import(Slot::MAX, id(2));
    let new = header(&owner.nodes, 2);

    // Then the slot is released only after node 2 has claimed it.
    for (heard, expected) in [(&old, 2), (&new, 2), (&old, 1)] {
        owner.borrow().take_claims(id(2), heard);
        assert_eq!(owner.owner(16_383), Some(id(expected)));
    }
}

#[test]
fn a_node_that_may_have_been_replaced_lets_an_epoch_collision_wait() {
    for is_behind in [false, true] {
        let mut owner = Owner::new(1);
        owner.nodes.me_mut().failover.had_replicas = true;
        Ownership { is_behind, ..owner.borrow() }.resolve_epoch_collision(id(2), Epoch(1));
        assert_eq!(owner.nodes.me().config_epoch == Epoch(1), is_behind);
    }
}

#[test]
fn the_leader_of_a_durable_shard_ends_an_epoch_collision_with_its_predecessor() {
    // Given: the deposed primary has the smaller name, and has taken the epoch of the election.
    let mut leader = Owner::new(4);
    leader.borrow().replace_primary(Some(Epoch(6)));
    leader.nodes.me_mut().failover.is_latest_primary = true;
    leader.claim(1, 6, slots(SLOTS[0].clone()));
    assert!(!leader.nodes.me().failover.is_challenged);

    leader.borrow().resolve_epoch_collision(id(1), Epoch(6));
    assert!(leader.nodes.me().failover.is_challenged);
    assert_eq!(leader.nodes.me().config_epoch, Epoch(6), "the witnesses have not replied yet");

    assert_eq!(leader.borrow().outbid_own_shard(), Some(Outcome::AnnounceToAll));
    assert_eq!(leader.nodes.me().config_epoch, Epoch(7));
}

#[test]
fn a_late_claim_of_the_former_primary_in_the_epoch_of_the_election_does_not_undo_it() {
    let mut winner = Owner::new(4);
    winner.borrow().replace_primary(Some(Epoch(6)));
    node(&mut winner.nodes, 1).role = Role::Replica { of: Some(id(4)) };
    winner.claim(1, 6, slots(SLOTS[0].clone()));
    assert_eq!(winner.owner(0), Some(id(4)));
}

#[test]
fn a_replaced_primary_keeps_its_keys_while_it_has_not_heard_of_its_last_slot() {
    let mut loser = Owner::new(1);
    let most = without(&slots(SLOTS[0].clone()), 0);
    let mut ownership = Ownership { is_behind: true, ..loser.borrow() };
    assert_eq!(ownership.take_update(id(4), Epoch(9), &most), [Outcome::HasOrphans]);
    let (effects, _) = effects(&mut loser.context);
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::DropKeys(_))));
}

#[test]
fn a_slot_that_the_former_primary_has_imported_goes_to_its_successor() {
    let mut heir = Owner::new(4);
    heir.borrow().replace_primary(Some(Epoch(7)));
    heir.open.import(Slot::MAX, id(3));
    heir.claim(1, 6, with(&slots(SLOTS[0].clone()), 16_383));
    assert_eq!(heir.owner(16_383), Some(id(4)));
}
