//! Plans for clusters in any state: the wish comes true, and a plan that was interrupted anywhere
//! is followed by its rest.

use std::collections::BTreeSet;

use proptest::prelude::*;
use tessera_slot::Slot;

use super::*;

static EVEN: [f64; SLOT_COUNT] = [1.0; SLOT_COUNT];

fn member(at: usize) -> Member {
    Member {
        id: at.to_string(),
        place: format!("h{at}:7000"),
        host: format!("h{at}"),
        is_new: true,
        ..Member::default()
    }
}

/// Makes `count` nodes that do not know each other.
fn new_nodes(count: usize) -> Vec<Member> {
    (0..count).map(member).collect()
}

/// The steps that move no slots, and the number of slots that the other steps move.
fn outline(steps: &[Step]) -> (Vec<&Step>, usize) {
    let moved = |step: &Step| if let Step::Move { slots, .. } = step { slots.len() } else { 0 };
    let others = steps.iter().filter(|step| !matches!(step, Step::Move { .. })).collect();
    (others, steps.iter().map(moved).sum())
}

/// Makes the plan, and does it step by step. After each step the plan again is the rest.
fn carry_out(members: &[Member], goal: &Goal) -> Vec<Member> {
    let steps = plan(members, goal, &EVEN).expect("it can be done");
    for done in 1..=steps.len() {
        // A node that has left cannot be named any more.
        if steps[..done].iter().any(|step| matches!(step, Step::Leave { .. })) {
            break;
        }
        let present = after(members, &steps[..done]);
        let rest = plan(&present, goal, &EVEN).expect("it can go on");
        assert_eq!(outline(&rest), outline(&steps[done..]), "after {done} of {steps:?}");
    }
    after(members, &steps)
}

/// A cluster of so many shards of two, in which the replicas come last.
fn cluster(shards: usize) -> Vec<Member> {
    carry_out(&new_nodes(2 * shards), &Goal::Create(1))
}

fn slots(members: &[Member]) -> Vec<usize> {
    members.iter().map(|member| member.slots.len()).collect()
}

#[test]
fn a_cluster_is_created_from_any_state_in_between() {
    let members = cluster(3);
    assert_eq!(slots(&members), [5461, 5462, 5461, 0, 0, 0]);
    let replica_of: Vec<Option<usize>> = members.iter().map(|member| member.replica_of).collect();
    assert!(replica_of[..3].iter().all(Option::is_none));
    assert_eq!(
        replica_of[3..].iter().flatten().collect::<BTreeSet<_>>().len(),
        3,
        "{replica_of:?}"
    );
    assert_eq!(plan(&members, &Goal::Create(1), &EVEN), Ok(vec![]), "nothing is left to do");
    assert!(plan(&members, &Goal::Create(0), &EVEN).is_err(), "it was made otherwise");
}

#[test]
fn new_nodes_get_replicas_first_and_then_slots() {
    let mut members = cluster(3);
    members.extend([member(6), member(7)]);
    let goal = Goal::Grow(vec![6, 7], 1);
    let steps = plan(&members, &goal, &EVEN).expect("it can be done");
    assert_eq!(
        steps[..3],
        [
            Step::Join { node: 6, learns: true },
            Step::Join { node: 7, learns: false },
            Step::Replicate { node: 7, primary: 6 },
        ]
    );
    assert!(steps[3..].iter().all(|step| matches!(step, Step::Move { to: 6, .. })), "{steps:?}");
    assert_eq!(slots(&carry_out(&members, &goal)), [4096, 4096, 4096, 0, 0, 0, 4096, 0]);
}

#[test]
fn a_primary_leaves_and_its_replica_stays() {
    let members = cluster(4);
    let replica = members.iter().position(|one| one.replica_of == Some(1)).expect("each has one");
    let after = carry_out(&members, &Goal::Shrink(vec![1]));
    let mut has = slots(&after)[..4].to_vec();
    has.sort_unstable();
    assert_eq!(has, [0, 5461, 5461, 5462]);
    assert!([0, 2, 3].map(Some).contains(&after[replica].replica_of), "{:?}", after[replica]);
}

#[test]
fn an_arbiter_only_joins_and_leaves() {
    let arbiter = |at| Member { is_arbiter: true, ..member(at) };
    assert_eq!(plan(&[arbiter(0)], &Goal::Create(0), &EVEN), Err(PlanError::OnlyArbiters));
    let mut members = carry_out(&[arbiter(0), member(1), member(2)], &Goal::Create(1));
    assert_eq!(slots(&members), [0, SLOT_COUNT, 0]);
    assert_eq!([members[0].replica_of, members[2].replica_of], [None, Some(1)]);

    members.extend([arbiter(3), member(4)]);
    let join = Step::Join { node: 3, learns: false };
    assert_eq!(plan(&members, &Goal::Grow(vec![3], 0), &EVEN), Ok(vec![join.clone()]));
    assert_eq!(slots(&carry_out(&members, &Goal::Grow(vec![3, 4], 0))), [0, 8192, 0, 0, 8192]);
    assert_eq!(
        plan(&members, &Goal::Replace(0, 3), &EVEN),
        Ok(vec![join, Step::Leave { node: 0 }])
    );
    for goal in [Goal::Replace(0, 4), Goal::Replace(2, 3)] {
        assert!(matches!(plan(&members, &goal, &EVEN), Err(PlanError::OneArbiter(_))));
    }
}

#[test]
fn who_cannot_leave_stays() {
    let members = cluster(3);
    assert!(plan(&members, &Goal::Shrink(vec![0, 1, 2]), &EVEN).is_err());
}

#[test]
fn a_node_takes_anothers_place() {
    let mut members = cluster(3);
    members.push(member(6));
    // A primary, with its slots and its replicas.
    let after = carry_out(&members, &Goal::Replace(0, 6));
    assert_eq!((after[6].slots.clone(), after[6].replica_of), (members[0].slots.clone(), None));
    assert_eq!(after.iter().filter(|member| member.replica_of == Some(6)).count(), 1);
    // A replica.
    let after = carry_out(&members, &Goal::Replace(3, 6));
    assert_eq!(after[6].replica_of, members[3].replica_of);
    // A failed node whose slots others have taken over; and one that still has them.
    members[3].is_down = true;
    let steps = plan(&members, &Goal::Replace(3, 6), &EVEN).expect("it can be done");
    assert!(!steps.iter().any(|step| matches!(step, Step::TakeOver { .. })), "{steps:?}");
    members[0].is_down = true;
    assert!(plan(&members, &Goal::Replace(0, 6), &EVEN).is_err());
}

#[test]
fn a_failed_primary_without_slots_is_replaced_where_replicas_are_missing() {
    let mut members = cluster(3);
    members.push(member(6));
    let replica = members.iter().position(|one| one.replica_of == Some(1)).expect("each has one");
    // Its replica has taken over.
    members[replica].slots = std::mem::take(&mut members[1].slots);
    (members[replica].replica_of, members[1].is_down) = (None, true);
    let after = carry_out(&members, &Goal::Replace(1, 6));
    assert_eq!(after[6].replica_of, Some(replica));
}

#[test]
fn slots_without_a_living_owner_are_named() {
    let mut members = cluster(3);
    assert_eq!(uncovered(&members), None);
    members[1].is_down = true;
    assert!(uncovered(&members).is_some_and(|why| why.to_string().contains("5462 slots")));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Whatever comes after what: all slots stay covered, and the shares stay even.
    #[test]
    fn any_history_leaves_an_even_cluster(
        shards in 1usize..5,
        history in proptest::collection::vec((0u8..3, any::<prop::sample::Index>()), 0..6),
    ) {
        let mut members = cluster(shards);
        for (kind, which) in history {
            let serving: Vec<usize> =
                (0..members.len()).filter(|at| members[*at].is_serving()).collect();
            let one = *which.get(&serving);
            let goal = match kind {
                0 if serving.len() > 1 => Goal::Shrink(vec![one]),
                1 => {
                    members.push(member(members.len()));
                    Goal::Replace(one, members.len() - 1)
                }
                _ => {
                    members.push(member(members.len()));
                    Goal::Grow(vec![members.len() - 1], 0)
                }
            };
            members = carry_out(&members, &goal);
            prop_assert_eq!(uncovered(&members), None);
            let has = slots(&members);
            let (least, most) = (has.iter().filter(|count| **count > 0).min(), has.iter().max());
            prop_assert!(most.zip(least).is_some_and(|(most, least)| most - least <= 1), "{has:?}");
        }
    }
}

#[test]
fn how_uneven_a_cluster_is() {
    let mut members = cluster(2);
    let parts = [(0, 1.0), (1, 1.0)];
    assert_eq!(imbalance(&members, &parts, &EVEN), 0.0);
    for slot in Slot::all().skip(8192).take(819) {
        members[1].slots.remove(slot);
        members[0].slots.insert(slot);
    }
    let off = imbalance(&members, &parts, &EVEN);
    assert!((9.9..10.0).contains(&off), "{off}");
    assert_eq!(imbalance(&members, &parts, &[0.0; SLOT_COUNT]), 0.0);
}
