use super::*;
use proptest::prelude::*;

const MIB: usize = 1 << 20;

/// A budget whose accounts the test sets, in MiB.
struct Node {
    budget: Arc<Budget>,
    usage: Arc<Mutex<Usage>>,
}

impl Node {
    fn new(maxmemory: usize, ceiling: usize) -> Node {
        let (budget, usage) = (Arc::<Budget>::default(), Arc::<Mutex<Usage>>::default());
        let shared = Arc::clone(&usage);
        budget.measure_with(move || *shared.lock());
        budget.set_maxmemory((maxmemory * MIB) as u64);
        budget.set_ceiling((ceiling * MIB) as u64);
        Node { budget, usage }
    }

    /// A full cache with a budget of 22 MiB, on a machine that has 900 MiB more.
    fn full() -> Node {
        let node = Node::new(160, 1060);
        node.has(160, 0);
        node
    }

    fn has(&self, data: usize, working: usize) {
        *self.usage.lock() = Usage { data: (data * MIB) as u64, working: (working * MIB) as u64 };
    }

    fn of(&self, owner: u64) -> Reservation {
        self.budget.reservation(Consumer::Queries, Owner(owner))
    }
}

#[test]
fn writers_wait_for_others_above_the_ceiling_but_not_for_their_own_requests() {
    let node = Node::new(160, 200);
    for (consumer, working, must_wait) in [
        (Consumer::Scripts, 40, false),
        (Consumer::Scripts, 41, true),
        (Consumer::Requests, 41, false),
    ] {
        let mut reservation = node.budget.reservation(consumer, Owner(1));
        reservation.force(30 * MIB);
        node.has(160, working);
        assert_eq!(node.budget.awaits_consumers(), must_wait, "{consumer:?} {working}");
    }
}

#[test]
fn a_modest_request_waits_on_a_full_machine_and_lets_others_pass() {
    let node = Node::new(160, 170);
    node.has(160, 0);
    let request = |owner| node.budget.reservation(Consumer::Requests, Owner(owner));
    let (mut first, mut second, mut third) = (request(1), request(2), request(3));
    first.force(2 * MIB);
    let mut replies = node.of(4);
    replies.force(2 * MIB);
    node.has(160, 10);
    assert!(node.budget.is_nearly_full());
    assert_eq!(second.resize(MIB), Err(Shortage::Busy));
    assert_eq!(third.resize(MIB), Err(Shortage::Busy));
    assert_eq!(second.resize(MIB), Err(Shortage::Busy));
    assert_eq!(third.resize(20 * MIB), Err(Shortage::Machine));
    drop((first, replies));
    node.has(160, 6);
    assert_eq!(second.resize(MIB), Ok(()));
}

#[test]
fn the_size_follows_the_data_and_the_machine() {
    for (maxmemory, ceiling, data, size) in [
        (100, 1000, 0, 116),
        (100, 1000, 100, 16),
        (100, 1000, 150, 16),
        (100, 130, 100, 15),
        (0, 1000, 200, 400),
        (0, 100, 200, 4),
    ] {
        let node = Node::new(maxmemory, ceiling);
        node.has(data, 7);
        assert_eq!(node.budget.size(), (size * MIB) as u64, "{maxmemory} {ceiling} {data}");
    }
}

#[test]
fn one_owner_at_a_time_exceeds_the_budget_and_leaves_it_to_the_others() {
    let node = Node::full();
    let [mut first, mut second, mut third, mut small] = [1, 2, 3, 4].map(|it| node.of(it));
    assert_eq!(first.resize(500 * MIB), Ok(()));
    assert!(first.is_beyond() && node.budget.waiting() == 0);
    assert_eq!(node.of(1).resize(100 * MIB), Ok(()), "an owner does not wait for itself");
    assert_eq!(second.resize(23 * MIB), Err(Shortage::Busy));
    assert_eq!(third.resize(23 * MIB), Err(Shortage::Busy));
    assert_eq!(small.resize(22 * MIB), Ok(()));
    assert!(node.budget.waiting() == 2 && !small.is_beyond());

    drop(first);
    assert_eq!(third.resize(23 * MIB), Err(Shortage::Busy), "it came later");
    assert_eq!(second.resize(23 * MIB), Ok(()));
    drop(small);
    assert_eq!(second.resize(MIB), Ok(()));
    assert_eq!(third.resize(23 * MIB), Ok(()));
    assert_eq!((node.budget.waiting(), node.budget.reserved(Consumer::Queries) >> 20), (0, 24));
}

#[test]
fn a_consumer_that_does_not_stay_in_the_queue_is_noticed_once() {
    let (node, mut seen) = (Node::full(), 0);
    let mut first = node.of(1);
    assert_eq!((first.resize(30 * MIB), node.budget.demand(&mut seen)), (Ok(()), 0));
    assert_eq!(node.of(2).resize(30 * MIB), Err(Shortage::Busy));
    assert_eq!([(); 2].map(|()| node.budget.demand(&mut seen)), [1, 0]);
}

#[test]
fn nobody_exceeds_the_machine() {
    let node = Node::full();
    let (mut first, mut second) = (node.of(1), node.of(2));
    assert_eq!(first.resize(901 * MIB), Err(Shortage::Machine));
    assert_eq!(first.resize(890 * MIB), Ok(()));
    assert_eq!(second.resize(11 * MIB), Err(Shortage::Busy));
    assert_eq!(second.resize(1061 * MIB), Err(Shortage::Machine));
    assert_eq!(second.insist(11 * MIB), Err(Shortage::Machine));
    assert_eq!((node.budget.waiting(), first.bytes()), (0, 890 * MIB));
    node.has(180, 890);
    assert_eq!(node.budget.pressure(), Pressure::Critical);
}

#[test]
fn a_consumer_waits_for_those_who_have_the_machines_memory() {
    let node = Node::full();
    let (mut small, mut large) = (node.of(1), node.of(2));
    assert_eq!([small.resize(20 * MIB), large.resize(890 * MIB)], [Ok(()), Err(Shortage::Busy)]);
    drop(small);
    assert_eq!(large.resize(890 * MIB), Ok(()));
}

#[test]
fn unreserved_memory_takes_at_most_half_of_the_headroom_from_reservations() {
    let node = Node::full();
    for (unreserved, room) in [(0, 22), (5, 17), (300, 11)] {
        node.has(160, unreserved);
        assert_eq!(node.of(1).resize_within(room * MIB), Ok(()));
        assert_eq!(node.of(1).resize_within(room * MIB + 1), Err(Shortage::Busy));
    }
}

#[test]
fn force_and_growing_data_raise_the_pressure() {
    let node = Node::new(160, 1060);
    let (mut alone, mut other) = (node.of(1), node.of(2));
    alone.force(200 * MIB);
    for (data, bytes, pressure) in [
        (60, 61, Pressure::Low),
        (60, 62, Pressure::Tight),
        (131, 62, Pressure::Tight),
        (132, 62, Pressure::Overrun),
        (160, 33, Pressure::Tight),
        (160, 34, Pressure::Overrun),
    ] {
        node.has(data, 0);
        other.force(bytes * MIB);
        assert_eq!(node.budget.pressure(), pressure, "{data} {bytes}");
        assert_eq!(node.budget.is_overrun(), pressure == Pressure::Overrun);
    }
    drop(other);
    assert!(!node.budget.is_overrun());
}

#[test]
fn requests_leave_half_of_the_budget_to_others() {
    let node = Node::full();
    let request = |owner| node.budget.reservation(Consumer::Requests, Owner(owner));
    let [mut first, mut second, mut third] = [1, 2, 3].map(request);
    assert_eq!([first.resize(11 * MIB), second.resize(MIB)], [Ok(()); 2]);
    assert!(second.is_beyond() && third.resize(MIB) == Err(Shortage::Busy));
    assert_eq!(node.of(4).resize(11 * MIB), Ok(()));
    assert_eq!([first.resize(10 * MIB), third.resize(MIB)], [Ok(()); 2]);
}

#[test]
fn requests_and_other_work_exceed_the_budget_in_turn() {
    let node = Node::full();
    let request = |owner| node.budget.reservation(Consumer::Requests, Owner(owner));
    let mut all = vec![request(1), request(2), request(3), node.of(4), node.of(5)];
    let mut served = Vec::new();
    while !all.is_empty() {
        let results = Vec::from_iter(all.iter_mut().map(|it| it.resize(30 * MIB)));
        served.push(all.remove(results.iter().position(Result::is_ok).unwrap()).owner.0);
    }
    assert_eq!(served, [1, 4, 2, 5, 3]);
}

#[test]
fn during_an_overrun_only_work_that_has_begun_exceeds_the_budget() {
    let node = Node::new(160, 1060);
    let [mut held, mut begun, mut new] = [1, 2, 3].map(|it| node.of(it));
    assert_eq!([held.resize(40 * MIB), begun.resize(MIB)], [Ok(()); 2]);
    node.has(160, 0);
    assert_eq!([new.resize(MIB), begun.resize(2 * MIB)], [Err(Shortage::Busy), Ok(())]);
    drop(begun);
    held.force(41 * MIB);
    assert!(held.is_beyond(), "memory that is in use does not queue up");
}

proptest! {
    #[test]
    fn any_series_of_requests_keeps_the_limits(
        steps in prop::collection::vec((0..6usize, 0..4u8, 0..40usize), 0..200),
    ) {
        let node = Node::full();
        let mut all: Vec<Reservation> = (0..6).map(|at| node.of(at / 2)).collect();
        for (at, kind, size) in steps {
            let size = if size < 35 { size } else { size * size / 3 } * MIB;
            let before = all[at].bytes();
            let expected = match kind {
                0 | 1 => all[at].resize(size).map_or(before, |()| size),
                2 => all[at].resize_within(size).map_or(before, |()| size),
                _ => {
                    all[at] = node.of(at as u64 / 2);
                    0
                }
            };
            prop_assert_eq!(all[at].bytes(), expected);
            let (beyond, within): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.is_beyond());
            let sum = |some: &[&Reservation]| some.iter().map(|it| it.bytes()).sum::<usize>();
            prop_assert!(beyond.iter().all(|it| it.owner == beyond[0].owner));
            prop_assert!(sum(&within) <= 22 * MIB && sum(&within) + sum(&beyond) <= 900 * MIB);
            let reserved = node.budget.reserved(Consumer::Queries);
            prop_assert_eq!(reserved as usize, sum(&within) + sum(&beyond));
            prop_assert_eq!(node.budget.waiting(), all.iter().filter(|it| it.is_waiting()).count());
        }
    }
}
