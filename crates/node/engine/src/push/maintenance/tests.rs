use super::notices::{Departure, Notice, Notices, Owner, Owners};
use std::collections::BTreeSet;
use tessera_cluster::{ClientAddress, ClientWay, NodeView, ViewRole};
use tessera_slot::{Epoch, NodeId, Slot, SlotRange, SlotSet, SlotState};

fn id(node: u8) -> NodeId {
    NodeId([node; 20])
}

fn range(first: u16, last: u16) -> SlotRange {
    SlotRange { start: Slot::from_low_bits(first), end: Slot::from_low_bits(last) }
}

fn slots(first: u16, last: u16) -> SlotSet {
    range(first, last).slots().collect()
}

/// Each owner is a node, its config epoch, and its first and last slot.
fn owners(owners: &[(u8, u64, u16, u16)]) -> Owners {
    let owner = |&(node, epoch, first, last): &(u8, u64, u16, u16)| {
        let view = NodeView {
            id: id(node),
            ip: None,
            port: node.into(),
            tls_port: u16::from(node) + 100,
            hostname: String::new(),
            endpoints: ["h".to_owned(), "h6".to_owned()],
            for_clients: ClientAddress::default(),
            role: ViewRole::Primary,
            failed: false,
            is_stock: false,
            has_slow_disk: false,
            is_inheriting: false,
            is_arbiter: false,
            config_epoch: Epoch(epoch),
        };
        (id(node), Owner { node: view, ranges: vec![range(first, last)] })
    };
    owners.iter().map(owner).collect()
}

const BEFORE: &[(u8, u64, u16, u16)] = &[(1, 1, 0, 9), (2, 2, 10, 19)];
const AFTER: &[(u8, u64, u16, u16)] = &[(1, 1, 0, 7), (2, 3, 8, 19)];

/// A node that knows [`BEFORE`].
fn node(me: u8) -> Notices {
    let mut notices = Notices::new(me.into());
    assert_eq!(notices.note_owners(id(me), owners(BEFORE)), []);
    notices
}

/// The strings of the pushes.
fn words(notices: &[Notice]) -> String {
    let text = |notice: &Notice| String::from_utf8(notice.encode(ClientWay::default())).unwrap();
    let all: String = notices.iter().map(text).collect();
    all.lines().filter(|line| !line.starts_with(['>', '*', '$', ':'])).collect::<Vec<_>>().join(" ")
}

fn number(notice: &Notice) -> u64 {
    let (Notice::Migrating(number, _)
    | Notice::Migrated(number, _)
    | Notice::FailingOver(number)
    | Notice::FailedOver(number)) = notice;
    *number
}

#[test]
fn a_move_has_one_start_and_one_end() {
    let (mut source, export) = (node(1), Departure::Export(id(9)));
    assert_eq!(words(&source.begin(export, &slots(8, 9))), "SMIGRATING 8-9");
    let ends = source.note_owners(id(1), owners(AFTER));
    let wanted = format!(
        ">3|$9|SMIGRATED|:{}|*1|*3|$6|h6:101|$6|h6:102|$3|8-9|",
        number_of_the_move_in_all_versions()
    );
    let push = ends[0].encode(ClientWay { tls: true, ipv6: true });
    assert_eq!(String::from_utf8_lossy(&push).replace("\r\n", "|"), wanted);
    assert_eq!((ends.len(), source.end(export), source.open()), (1, vec![], None));
}

fn number_of_the_move_in_all_versions() -> u64 {
    let facts = format!("{} 1 {} 8-9", "01".repeat(20), "02".repeat(20));
    xxhash_rust::xxh3::xxh3_64(facts.as_bytes()) % (1 << 53)
}

#[test]
fn all_nodes_give_a_move_the_same_number_in_whatever_order_they_hear_of_it() {
    let ways: [&[&[_]]; 3] = [
        &[AFTER],
        // SETSLOT comes before the new epoch.
        &[&[(1, 1, 0, 7), (2, 2, 8, 19)], AFTER],
        // The slots have no owner for a while.
        &[&[(1, 5, 0, 7), (2, 2, 10, 19)], &[(1, 5, 0, 7), (2, 3, 10, 19)], AFTER],
    ];
    for (me, views) in (1..).zip(ways) {
        let mut node = node(me);
        let told: Vec<_> =
            views.iter().flat_map(|it| node.note_owners(id(me), owners(it))).collect();
        assert_eq!(words(&told), "SMIGRATED h:1 h:2 8-9");
        assert_eq!(number(&told[0]), number_of_the_move_in_all_versions());
    }
}

#[test]
fn no_number_comes_twice_when_slots_go_back_and_forth_or_nodes_restart() {
    let (mut numbers, mut told) = (BTreeSet::new(), Vec::new());
    for round in 0..50 {
        let (epoch, mut node) = (2 * round, Notices::new(round));
        node.note_owners(id(1), owners(&[(1, epoch, 0, 9)]));
        told.extend(node.begin(Departure::Failover, &SlotSet::FULL));
        told.extend(node.end(Departure::Failover));
        told.extend(node.note_owners(id(1), owners(&[(2, epoch + 1, 0, 9)])));
        told.extend(node.note_owners(id(1), owners(&[(1, epoch + 2, 0, 9)])));
    }
    numbers.extend(told.iter().map(number));
    assert_eq!((told.len(), numbers.len()), (200, 200));
    assert!(numbers.last() < Some(&(1 << 53)));
}

#[test]
fn a_move_that_is_given_up_gets_its_end() {
    let mut source = node(1);
    let migrating = [(range(3, 3), SlotState::Migrating { to: id(2) })];
    assert_eq!(words(&source.note_states(&migrating)), "SMIGRATING 3");
    assert_eq!(
        words(&source.note_states(&[(range(3, 3), SlotState::Served)])),
        "SMIGRATED h:1 h:1 3"
    );
    assert_eq!(words(&source.begin(Departure::Failover, &SlotSet::FULL)), "SMIGRATING 0-9");
    assert_eq!(words(&source.end(Departure::Failover)), "SMIGRATED h:1 h:1 0-9");
    assert_eq!(source.end(Departure::Failover), []);
}

#[test]
fn a_slot_that_has_left_key_by_key_ends_with_its_move() {
    let mut source = node(1);
    source.note_states(&[(range(8, 9), SlotState::Migrating { to: id(2) })]);
    assert_eq!(source.note_states(&[(range(8, 9), SlotState::Remote { owner: Some(id(2)) })]), []);
    assert_eq!(words(&source.note_owners(id(1), owners(AFTER))), "SMIGRATED h:1 h:2 8-9");
    assert_eq!(words(&source.note_owners(id(1), owners(BEFORE))), "SMIGRATED h:2 h:1 8-9");
}

#[test]
fn the_start_is_repeated_after_the_end_of_another_move() {
    let (mut source, first, second) = (node(1), Departure::Export(id(8)), Departure::Export(id(9)));
    assert_eq!(words(&source.begin(first, &slots(0, 1))), "SMIGRATING 0-1");
    assert_eq!(source.begin(second, &slots(3, 3)), []);
    let moved = source.note_owners(id(1), owners(AFTER));
    assert_eq!(words(&moved), "SMIGRATED h:1 h:2 8-9 SMIGRATING 0-1,3");
    assert_eq!(words(&source.end(first)), "SMIGRATED h:1 h:1 0-1 SMIGRATING 3");
    assert_eq!(words(&source.end(second)), "SMIGRATED h:1 h:1 3");
}

#[test]
fn slots_of_one_node_that_go_to_two_are_two_moves() {
    let split = owners(&[(3, 4, 0, 4), (2, 3, 5, 19)]);
    let told = node(4).note_owners(id(4), split);
    assert_eq!(words(&told), "SMIGRATED h:1 h:2 5-9 SMIGRATED h:1 h:3 0-4");
}

#[test]
fn outside_a_cluster_a_failover_has_its_own_words() {
    let mut server = Notices::new(1);
    assert_eq!(words(&server.begin(Departure::Failover, &SlotSet::FULL)), r#"FAILING_OVER ["1"]"#);
    assert_eq!(words(&server.end(Departure::Failover)), r#"FAILED_OVER ["1"]"#);
}
