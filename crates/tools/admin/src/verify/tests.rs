//! Small histories with each kind of anomaly, and random ones of a correct store.

use proptest::prelude::*;

use super::AnomalyKind::*;
use super::Outcome::{Done, Refused, Unknown};
use super::Source::{Final, Primary, Replica};
use super::*;

fn write(value: Value, place: usize) -> Event {
    Event::Write(value, Done([place, place]))
}

fn unknown(value: Value) -> Event {
    Event::Write(value, Unknown)
}

fn refused(value: Value) -> Event {
    Event::Write(value, Refused("CLUSTERDOWN"))
}

fn read(source: Source, values: &[Value]) -> Event {
    read_two(source, values, values)
}

fn read_two(source: Source, first: &[Value], second: &[Value]) -> Event {
    Event::Read(source, [first.to_vec(), second.to_vec()])
}

fn take(value: Value) -> Event {
    Event::Take(Done(Some(value)))
}

fn operation(node: usize, begin: u64, end: u64, event: Event) -> Operation {
    let [begin, end] = [begin, end].map(Duration::from_millis);
    Operation { node, begin, end, event }
}

fn anomalies(shape: Shape, operations: Vec<Operation>) -> Vec<Anomaly> {
    let keys = vec![Key { name: "k".to_owned(), shape, operations }];
    check(&History { nodes: vec!["old".to_owned(), "new".to_owned()], keys })
}

/// Checks events of which each ends before the next begins.
#[track_caller]
fn expect(shape: Shape, events: &[Event], expected: &[AnomalyKind]) {
    let in_turn = (1..).zip(events).map(|(at, one)| operation(0, 2 * at, 2 * at + 1, one.clone()));
    let found = anomalies(shape, in_turn.collect());
    assert_eq!(found.iter().map(|one| one.kind).collect::<Vec<_>>(), expected, "{found:#?}");
}

#[test]
fn anomalies_of_registers() {
    let expect = |events: &[Event], kinds: &[AnomalyKind]| expect(Shape::Register, events, kinds);
    let [one, two] = [write(1, 0), write(2, 0)];
    expect(&[one.clone(), two.clone(), read(Final, &[1])], &[LostWrite]);
    expect(&[one.clone(), read(Final, &[])], &[LostWrite]);
    expect(&[one.clone(), two.clone(), read(Primary, &[1]), read(Final, &[2])], &[StaleRead]);
    expect(&[one.clone(), read(Primary, &[]), read(Final, &[1])], &[StaleRead]);
    expect(&[one.clone(), unknown(2), read(Replica, &[2]), read(Final, &[1])], &[UndoneRead]);
    expect(&[refused(1), read(Primary, &[1]), read(Final, &[1])], &[RefusedWrite]);
    expect(&[read(Final, &[7])], &[ForeignValue]);
    // A replica may lag, and a write with an unknown outcome may come late or never.
    expect(&[one.clone(), two, read(Replica, &[1]), read(Replica, &[]), read(Final, &[2])], &[]);
    expect(&[unknown(2), unknown(3), one, read(Primary, &[1]), read(Final, &[2])], &[]);
}

#[test]
fn anomalies_of_lists() {
    let expect = |events: &[Event], kinds: &[AnomalyKind]| expect(Shape::List, events, kinds);
    expect(&[write(1, 1), write(2, 1), read(Final, &[2])], &[LostWrite]);
    expect(&[write(1, 1), read(Primary, &[]), read(Final, &[1])], &[StaleRead]);
    expect(&[unknown(1), read(Replica, &[1]), read(Primary, &[]), read(Final, &[1])], &[StaleRead]);
    expect(
        &[unknown(1), read(Replica, &[1]), read(Primary, &[1]), read(Final, &[])],
        &[UndoneRead],
    );
    expect(&[refused(1), read(Final, &[1])], &[RefusedWrite]);
    expect(&[unknown(1), read(Final, &[1, 1])], &[Duplicate]);
    expect(&[write(1, 2), write(2, 1), read(Final, &[2, 1])], &[WrongOrder]);
    expect(&[unknown(1), write(2, 1), read(Final, &[1, 2])], &[WrongOrder]);
    expect(&[unknown(1), unknown(2), read(Replica, &[2]), read(Final, &[1, 2])], &[WrongOrder]);
    expect(&[unknown(1), unknown(2), write(3, 1), read(Replica, &[]), read(Final, &[3, 1])], &[]);
}

#[test]
fn anomalies_of_pairs() {
    let expect = |events: &[Event], kinds: &[AnomalyKind]| expect(Shape::Pair, events, kinds);
    let end = read(Final, &[1, 2]);
    expect(&[unknown(1), read_two(Final, &[1], &[])], &[HalfTransaction]);
    expect(&[write(1, 1), Event::Write(2, Done([2, 1])), end.clone()], &[HalfTransaction]);
    let half = read_two(Replica, &[1, 2], &[1]);
    expect(&[write(1, 1), write(2, 2), half, end.clone()], &[HalfTransaction]);
    expect(&[write(1, 1), write(2, 2), read_two(Replica, &[1, 2], &[]), end], &[]);
}

#[test]
fn anomalies_of_queues() {
    let expect = |events: &[Event], kinds: &[AnomalyKind]| expect(Shape::Queue, events, kinds);
    let end = |waiting: &[Value], taken: &[Value]| read_two(Final, waiting, taken);
    let (maybe, empty) = (Event::Take(Unknown), Event::Take(Done(None)));
    expect(&[write(1, 1), maybe.clone(), end(&[], &[])], &[LostWrite]);
    expect(&[write(1, 1), take(1), empty.clone(), take(1), end(&[], &[1])], &[Duplicate]);
    expect(&[write(1, 1), take(1), end(&[1], &[])], &[UndoneRead]);
    expect(&[write(1, 1), Event::Take(Refused("MOVED")), end(&[], &[1])], &[RefusedWrite]);
    expect(&[write(1, 1), empty.clone(), take(1), end(&[], &[1])], &[StaleRead]);
    expect(&[write(1, 1), write(2, 2), take(2), take(1), end(&[], &[1, 2])], &[WrongOrder]);
    expect(&[maybe, write(1, 1), empty, write(2, 1), end(&[2], &[1])], &[]);
}

#[test]
fn a_lost_write_is_explained_by_its_nodes_and_times() {
    let found = anomalies(
        Shape::List,
        vec![
            operation(0, 1000, 1001, write(7, 1)),
            operation(1, 2500, 2502, write(8, 1)),
            operation(1, 9000, 9001, read(Final, &[8])),
        ],
    );
    assert_eq!(found[0].summary, "7 was acknowledged, but is missing at the end.");
    let expected = [
        "1.0000 to 1.0010 s: old acknowledged the write of 7 as element 1",
        "2.5000 to 2.5020 s: new acknowledged the write of 8 as element 1",
        "9.0000 to 9.0010 s: new showed 8 in the final read",
    ];
    assert_eq!(found[0].evidence, expected);
}

/// The history of a correct store. Each step takes effect at its own time, and has a choice of
/// what to do and how long before and after that time its client waits.
fn correct_history(shape: Shape, steps: &[(u8, u64, u64)]) -> Vec<Operation> {
    let (mut values, mut taken, mut operations) = (Vec::new(), 0, Vec::new());
    let tail = if shape == Shape::Register { 1 } else { TAIL };
    for (now, &(choice, before, after)) in (100..).zip(steps) {
        let mut end = now + after;
        let event = match (choice, shape) {
            (0 | 1, _) => {
                values.push(now);
                write(now, values.len() - taken)
            }
            (2, _) => {
                values.push(now);
                // The client gave up before the write took effect.
                end = now - before;
                unknown(now)
            }
            (3, _) => unknown(now),
            (4, _) => refused(now),
            (_, Shape::Queue) => {
                let value = values.get(taken).copied();
                taken += usize::from(value.is_some());
                Event::Take(if choice == 5 { Unknown } else { Done(value) })
            }
            (5, _) => {
                let old = &values[..values.len().saturating_sub(before as usize)];
                read(Replica, &old[old.len().saturating_sub(tail)..])
            }
            _ => read(Primary, &values[values.len().saturating_sub(tail)..]),
        };
        operations.push(operation(0, now - before, end, event));
    }
    let end = match shape {
        Shape::Register => read(Final, &values[values.len().saturating_sub(1)..]),
        Shape::List | Shape::Pair => read(Final, &values),
        Shape::Queue => read_two(Final, &values[taken..], &values[..taken]),
    };
    operations.push(operation(0, 1000, 1001, end));
    operations
}

/// Whether some order of a register's operations explains them, by trying all.
fn is_linearizable(left: &[&Operation], value: Option<Value>) -> bool {
    let is_optional = |one: &&Operation| matches!(one.event, Event::Write(_, Unknown));
    let can_be_next = |at: usize| {
        let rest = [&left[..at], &left[at + 1..]].concat();
        rest.iter().all(|other| other.done_by() >= left[at].sees_from())
            && match &left[at].event {
                Event::Write(new, _) => is_linearizable(&rest, Some(*new)),
                Event::Read(_, [seen, _]) => {
                    seen.first().copied() == value && is_linearizable(&rest, value)
                }
                Event::Take(_) => false,
            }
    };
    left.iter().all(is_optional) || (0..left.len()).any(can_be_next)
}

proptest! {
    #[test]
    fn a_correct_store_has_no_anomaly(
        steps in prop::collection::vec((0..9u8, 0..6u64, 0..6u64), 0..80),
    ) {
        for shape in [Shape::Register, Shape::List, Shape::Pair, Shape::Queue] {
            prop_assert_eq!(anomalies(shape, correct_history(shape, &steps)), []);
        }
    }

    #[test]
    fn a_register_is_judged_as_a_search_of_all_orders_does(
        steps in prop::collection::vec((0..5u8, 1..12u64, 0..4u64, 0..4u64), 1..7),
    ) {
        let operations: Vec<Operation> = (0..).zip(&steps).map(|(at, &(choice, begin, took, seen))| {
            let seen = if seen == 3 { vec![] } else { vec![seen] };
            let event = match choice {
                0 | 1 => write(at, 0),
                2 => unknown(at),
                3 => read(Primary, &seen),
                _ => read(Replica, &seen),
            };
            // No two times are equal, as with a clock of nanoseconds.
            operation(0, 20 * begin + at, 20 * (begin + took) + 10 + at, event)
        }).collect();
        let expected = is_linearizable(&operations.iter().collect::<Vec<_>>(), None);
        prop_assert_eq!(anomalies(Shape::Register, operations).is_empty(), expected);
    }
}
