//! Threads that serve clients do not hang behind those that hold slots, or the global lock, for
//! long.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use tessera_slot::{Slot, SlotState};
use tessera_store::{
    AllSlots, Busy, Counted, Keyspace, KeyspaceOptions, Lookup, NewValue, Placement, WaitBudget,
};

const THREADS: usize = 4;

fn keyspace() -> Keyspace {
    let placement = Placement::Cluster;
    Keyspace::new(KeyspaceOptions { databases: 2, placement, seed: 3, threads: THREADS })
}

fn slot(number: u16) -> Slot {
    Slot::new(number).expect("there is such a slot")
}

#[test]
fn a_slot_that_is_held_is_refused_and_all_others_are_not() {
    let keyspace = keyspace();
    let (mut holder, mut global) = (keyspace.enter(0), keyspace.enter(1));
    let held = holder.lock(slot(7));
    let wait_budget = WaitBudget::for_iteration();
    let started = Instant::now();
    for _ in 0..100_000 {
        assert_eq!(global.lock_within(slot(7), &wait_budget).err(), Some(Busy::slot(slot(7))));
        assert!(global.lock_within(slot(8), &wait_budget).is_ok());
    }
    // A thread waits in vain a few times in a loop iteration, and not each time.
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());

    // When some of several slots are held, then none of them is kept.
    let mut many = vec![slot(9), slot(7), slot(6)];
    assert_eq!(global.lock_many_within(&mut many, &wait_budget).err(), Some(Busy::slot(slot(7))));
    drop(held);
    assert!(keyspace.is_free(slot(6)) && keyspace.is_free(slot(7)));
    assert!(global.lock_many_within(&mut many, &wait_budget).is_ok());
}

#[test]
fn keys_of_a_held_slot_count_as_they_were_counted_last() {
    let keyspace = keyspace();
    let wait_budget = WaitBudget::for_iteration();
    let mut global = keyspace.enter(1);
    let hash = keyspace.locate(b"key");
    for (key, count) in [(&b"{key}1"[..], 1), (b"{key}2", 2)] {
        match global.lock(hash.slot()).lookup(0, key, keyspace.locate(key)) {
            Lookup::Vacant(vacant) => vacant.insert(NewValue::String(b"v"), None, 0),
            Lookup::Found(_) => panic!("it is new"),
        }
        assert_eq!(global.count(0..1, &wait_budget)[0].keys, count);
    }
    let mut holder = keyspace.enter(0);
    let _held = holder.lock(hash.slot());
    let counted = Counted { keys: 2, expiring: 0, aging: 0 };
    assert_eq!(global.count(0..2, &wait_budget), [counted, Counted::default()]);
    assert_eq!(keyspace.peek_len(hash.slot()), 2);
}

#[test]
#[ignore = "full tier: depends on wall-clock time"]
fn an_exclusive_waiter_does_not_stop_others_behind_a_long_command() {
    let keyspace = keyspace();
    let (is_alone, done) = (AtomicBool::new(false), AtomicBool::new(false));
    let (entered, is_entered) = channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let long = keyspace.enter(2);
            entered.send(()).expect("somebody listens");
            std::thread::sleep(Duration::from_secs(2));
            assert!(!is_alone.load(SeqCst), "nobody was alone meanwhile");
            drop(long);
        });
        is_entered.recv().expect("it has entered");
        scope.spawn(|| {
            let alone = keyspace.enter_exclusive();
            is_alone.store(true, SeqCst);
            std::thread::sleep(Duration::from_millis(20));
            is_alone.store(false, SeqCst);
            drop(alone);
            done.store(true, SeqCst);
        });
        // When a thread with a wait budget wants it too, then it is refused.
        let refused = keyspace.enter_exclusive_within(&WaitBudget::for_iteration()).err();
        assert_eq!(refused, Some(Busy::GLOBAL));
        let (mut rounds, mut slowest) = (0, Duration::ZERO);
        while !done.load(SeqCst) {
            let started = Instant::now();
            let global = keyspace.enter(0);
            assert!(!is_alone.load(SeqCst), "somebody was alone, but was not");
            slowest = slowest.max(started.elapsed());
            rounds += 1;
            drop(global);
            std::thread::yield_now();
        }
        assert!(rounds > 100, "{rounds} turns while others waited");
        assert!(slowest < Duration::from_millis(1500), "one took {slowest:?}");
    });
}

#[test]
#[ignore = "full tier: depends on wall-clock time"]
fn an_exclusive_waiter_gets_the_lock_from_many_busy_threads() {
    // Batches of three milliseconds, one directly after the other: never are none under way.
    const BUSY: usize = 64;
    const TIMES: usize = 5;
    let placement = Placement::Cluster;
    let keyspace =
        Keyspace::new(KeyspaceOptions { databases: 1, placement, seed: 3, threads: BUSY + 1 });
    let (stop, inside) = (AtomicBool::new(false), AtomicUsize::new(0));
    let started = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..BUSY {
            let (keyspace, stop, inside) = (&keyspace, &stop, &inside);
            scope.spawn(move || {
                while !stop.load(SeqCst) {
                    let global = keyspace.enter(thread);
                    inside.fetch_add(1, SeqCst);
                    std::thread::sleep(Duration::from_millis(3));
                    inside.fetch_sub(1, SeqCst);
                    drop(global);
                }
            });
        }
        for _ in 0..TIMES {
            let alone = keyspace.enter_exclusive();
            assert_eq!(inside.load(SeqCst), 0, "alone means alone");
            drop(alone);
        }
        stop.store(true, SeqCst);
    });
    let each = started.elapsed() / TIMES as u32;
    // Some milliseconds; 0.2 s where batches begin while others are waited for.
    assert!(each < Duration::from_millis(100), "it took {each:?} each time");
}

#[test]
fn a_thread_in_the_middle_of_a_command_may_enter_again() {
    let keyspace = keyspace();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mut outer = keyspace.enter(0);
        let held = outer.lock(slot(1));
        scope.spawn(|| {
            drop(keyspace.enter_exclusive());
            done.store(true, SeqCst);
        });
        // When somebody waits for the exclusive global lock, then this thread still enters it,
        // again and again.
        std::thread::sleep(Duration::from_millis(50));
        for _ in 0..1000 {
            let _interrupted = keyspace.interrupt(0);
            let mut inner = keyspace.enter(0);
            assert!(inner.lock_within(slot(1), &WaitBudget::none()).is_err());
            assert!(inner.lock_within(slot(2), &WaitBudget::none()).is_ok());
        }
        assert!(!done.load(SeqCst));
        drop(held);
        drop(outer);
    });
    assert!(done.load(SeqCst));
}

#[test]
fn nobody_finds_a_slot_in_a_state_that_it_should_not_have_any_more() {
    const ROUNDS: u16 = 3000;
    let keyspace = keyspace();
    let owner = |round: u16| SlotState::Migrating { to: node(round) };
    // The latest round whose state was requested for slot 3.
    let wanted = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for thread in 1..THREADS {
            let (keyspace, wanted, stop) = (&keyspace, &wanted, &stop);
            scope.spawn(move || {
                while !stop.load(SeqCst) {
                    let before = wanted.load(SeqCst);
                    let mut global = keyspace.enter(thread);
                    let guard = global.lock(slot(3));
                    let SlotState::Migrating { to } = guard.state() else { continue };
                    let found = number(to);
                    assert!(found >= before, "state {found} is older than {before}");
                    drop(guard);
                    std::thread::yield_now();
                }
            });
        }
        for round in 1..=ROUNDS {
            if !keyspace.set_state_soon(slot(3), owner(round)) {
                // The next who locks the slot gives it this state.
            }
            wanted.store(usize::from(round), SeqCst);
        }
        stop.store(true, SeqCst);
    });
    assert!(keyspace.settle_states());
    assert_eq!(keyspace.enter(0).lock(slot(3)).state(), owner(ROUNDS));
}

fn node(round: u16) -> tessera_slot::NodeId {
    let mut bytes = [b'0'; 40];
    bytes[..5].copy_from_slice(format!("{round:05}").as_bytes());
    tessera_slot::NodeId::from_hex(&bytes).expect("forty hex digits")
}

fn number(node: tessera_slot::NodeId) -> usize {
    node.to_string()[..5].parse().expect("digits")
}

#[test]
fn a_held_slot_has_its_new_state_for_whoever_comes_next() {
    let keyspace = keyspace();
    let mut holder = keyspace.enter(0);
    let held = holder.lock(slot(5));
    let before = held.state();
    let state = SlotState::Remote { owner: None };
    assert!(!keyspace.set_state_soon(slot(5), state) && !keyspace.settle_states());
    assert_eq!(held.state(), before, "who has it locked goes on as before");
    drop(held);
    assert_eq!(holder.lock(slot(5)).state(), state);
    assert!(keyspace.settle_states());
}

#[test]
fn many_threads_with_and_without_a_wait_budget_come_through() {
    const EACH: usize = 3000;
    let keyspace = keyspace();
    let (inside, alone) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let got = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (keyspace, inside, alone, got) = (&keyspace, &inside, &alone, &got);
            scope.spawn(move || {
                let mut random = 0x9e37_79b9u32.wrapping_mul(thread as u32 + 1) | 1;
                let wait_budget =
                    if thread == 0 { WaitBudget::unlimited() } else { WaitBudget::for_iteration() };
                for _ in 0..EACH {
                    random ^= random << 13;
                    random ^= random >> 17;
                    random ^= random << 5;
                    if thread != 0 {
                        wait_budget.renew();
                    }
                    if random.is_multiple_of(16) {
                        if let Ok(global) = keyspace.enter_exclusive_within(&wait_budget) {
                            assert_eq!(alone.fetch_add(1, SeqCst), 0, "alone means alone");
                            assert_eq!(inside.load(SeqCst), 0, "nobody is inside");
                            alone.fetch_sub(1, SeqCst);
                            drop(global);
                            got.fetch_add(1, SeqCst);
                        }
                        continue;
                    }
                    let mut global = keyspace.enter(thread);
                    inside.fetch_add(1, SeqCst);
                    let mut slots: Vec<Slot> =
                        (0..3).map(|at| slot((random >> (8 * at)) as u16 % 8)).collect();
                    if let Ok(guards) = global.lock_many_within(&mut slots, &wait_budget) {
                        std::hint::spin_loop();
                        drop(guards);
                    }
                    inside.fetch_sub(1, SeqCst);
                }
            });
        }
    });
    assert!(got.load(SeqCst) > EACH / 16, "only {} were alone", got.load(SeqCst));
}

#[test]
fn a_thread_that_waits_for_a_slot_lets_the_holder_of_all_be_alone_again() {
    let keyspace = keyspace();
    let mut all = AllSlots::new(keyspace.enter_exclusive());
    all.let_others_in(0);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| keyspace.enter_to_wait(1).lock(slot(7)).slot());
        std::thread::sleep(Duration::from_millis(50));
        assert!(!waiter.is_finished());
        let is_alone = (0..1000).any(|_| all.be_alone_again(0).is_ok());
        drop(all);
        assert!(is_alone);
        assert_eq!(waiter.join().unwrap(), slot(7));
    });
}
