//! A source takes a higher epoch while its target may claim slots. It must not serve them again
//! once that claim is confirmed.

use crate::common::{Node, TESSERA, at, header, id};
use crate::provisional::started;
use crate::stale_claimants::{claim, hear, pass_in_majority, take_whole, with_claimant};
use tessera_cluster::CannotTake;
use tessera_cluster::bus::{Header, MessageFlags};
use tessera_slot::{Slot, SlotSet};

/// The flags of a Tessera node's claim.
const CONFIRMED: MessageFlags = TESSERA;
const PROVISIONAL: MessageFlags = CONFIRMED.union(MessageFlags::PROVISIONAL);

/// Node 1 allows node 3 to claim slot 0.
fn grant(node: &mut Node) {
    node.cluster.grant_slots(at(node.now), &SlotSet::from_iter([Slot::MIN]), id(3));
}

fn reclaim(node: &mut Node, slot: Slot) -> Result<(), CannotTake> {
    node.cluster.reclaim_slots(at(node.now), &SlotSet::from_iter([slot]))
}

/// Whether node 1 still has slot 0 after node 3 has claimed it.
fn keeps_after(node: &mut Node, epoch: u64, message_flags: MessageFlags) -> bool {
    hear(node, Header { message_flags, ..claim(3, epoch, true) });
    node.cluster.claims().slots.contains(Slot::MIN)
}

/// Node 1 has granted slot 0, and has taken epoch 5 since.
fn source() -> Node {
    let mut node = started(1);
    grant(&mut node);
    node.command("bumpepoch");
    node
}

#[test]
fn a_source_that_takes_other_slots_meanwhile_yields_to_the_confirmed_claim() {
    // Redis and Valkey set no flag, and would yield to the source's epoch themselves.
    for (flags, keeps) in [(CONFIRMED, false), (PROVISIONAL, true), (MessageFlags::empty(), true)] {
        let mut node = started(1);
        grant(&mut node);
        take_whole(&mut node);
        assert_eq!(keeps_after(&mut node, 6, flags), keeps, "{flags:?}");
    }
}

#[test]
fn a_source_yields_to_a_target_that_has_not_heard_its_epoch() {
    let mut node = started(1);
    take_whole(&mut node);
    grant(&mut node);
    assert!(!keeps_after(&mut node, 6, CONFIRMED));
}

#[test]
fn a_claim_from_before_the_grant_takes_nothing() {
    // Node 3 has owned the slot before, and may have been heard without it since.
    for (is_heard, epoch) in [(false, 4), (true, 3)] {
        let mut node = with_claimant(1);
        if is_heard {
            hear(&mut node, header(3));
        }
        grant(&mut node);
        assert!(keeps_after(&mut node, epoch, CONFIRMED), "{is_heard}");
        assert_eq!(reclaim(&mut node, Slot::MIN), Ok(()), "{is_heard}");
    }
}

#[test]
fn a_reclaim_ends_only_the_grant_of_its_own_slots() {
    for (reclaimed, keeps) in [(Slot::MIN, true), (Slot::from_low_bits(1), false)] {
        let mut node = source();
        assert_eq!(reclaim(&mut node, reclaimed), Ok(()));
        assert_eq!(keeps_after(&mut node, 4, CONFIRMED), keeps, "slot {reclaimed}");
    }
}

#[test]
fn a_source_reclaims_nothing_until_the_target_gives_up_or_is_silent() {
    let ends: [fn(&mut Node); 2] =
        [|node| hear(node, claim(3, 4, false)), |node| pass_in_majority(node, 2100)];
    for end in ends {
        let mut node = source();
        assert!(keeps_after(&mut node, 4, PROVISIONAL));
        assert_eq!(reclaim(&mut node, Slot::MIN), Err(CannotTake::NotYet));
        end(&mut node);
        assert_eq!(reclaim(&mut node, Slot::MIN), Ok(()));
    }
}
