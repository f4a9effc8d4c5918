//! The Sentinel role under faults. The world checks in every step that an epoch has one leader, and
//! that a vote is on disk before it is sent.

mod addresses;
mod passwords;
mod restarts;
mod world;

use crate::night::seeds;
use world::{SERVERS, World};

fn one_fault(world: &mut World) {
    let count = world.hosts.len() as u64;
    let [host, other] = [(); 2].map(|()| world.rng.below(count) as usize);
    match world.rng.below(12) {
        0 | 1 => world.kill(host),
        2..=4 => world.start(host),
        5 => world.hosts[host].is_paused ^= world.hosts[host].is_up,
        6 => world.cuts.extend((0..count as usize).map(|it| (it.min(host), it.max(host)))),
        7 => drop(world.cuts.insert((host.min(other), host.max(other)))),
        8 => world.cuts.clear(),
        9 => world.hosts[host].is_disk_full ^= true,
        10 => world.hosts[host].clock_error = world.rng.below(10_000) as i64 - 5000,
        _ => world.kill(other % SERVERS),
    }
}

#[test]
fn there_is_one_primary_after_partitions_restarts_and_clock_jumps() {
    let (seeds, mut switches) = (seeds(40), 0);
    for &seed in &seeds {
        let lines = ["down-after-milliseconds m 1500", "failover-timeout m 4000"];
        let mut world = World::new(seed, if seed % 3 == 0 { 5 } else { 3 }, &lines);
        for _ in 0..30 {
            one_fault(&mut world);
            let pause = world.rng.below(2500);
            world.run_for(pause);
        }
        world.cuts.clear();
        for host in 0..world.hosts.len() {
            (world.hosts[host].is_paused, world.hosts[host].is_disk_full) = (false, false);
            world.start(host);
        }
        // TILT mode may last for 30 s, and a failover that has begun must end.
        world.run_for(35_000);
        let took = world.run_until(120_000, |world| world.agreed_primary().is_some());
        let last = &world.events[world.events.len().saturating_sub(60)..];
        assert!(took.is_some(), "no agreement, seed {seed}: {last:#?}");
        switches += world.events.iter().filter(|it| it.starts_with("+switch-master")).count();
    }
    assert!(switches > 0 || seeds.len() == 1, "no primary was replaced");
}

#[test]
fn a_primary_whose_process_has_died_is_replaced_at_once_unless_that_is_turned_off() {
    for (line, times) in [("fast-failover yes", 300..1500), ("fast-failover no", 29_000..33_000)] {
        for seed in seeds(5) {
            let mut world = World::new(seed, 3, &[line]);
            world.kill(0);
            let took = world.run_until(40_000, |world| world.agreed_primary().is_some());
            assert!(took.is_some_and(|it| times.contains(&it)), "{line}, seed {seed}: {took:?}");
        }
    }
}

#[test]
fn the_replica_is_chosen_by_priority_and_then_by_offset() {
    for (priorities, chosen) in [([100, 100], 2), ([1, 100], 1), ([100, 0], 1)] {
        let mut world = World::new(1, 3, &[]);
        [world.hosts[1].priority, world.hosts[2].priority] = priorities;
        world.hosts[2].offset = 7;
        world.kill(0);
        world.run_for(3000);
        assert_eq!(world.agreed_primary(), Some(chosen), "{priorities:?}");
    }
}

#[test]
fn a_forged_hello_changes_no_primary_and_discloses_no_password() {
    let mut world = World::new(1, 3, &["auth-pass m secret"]);
    for (named, epoch) in [(99, 5), (1, 6), (0, u64::MAX)] {
        let sender = format!("10.0.0.3,26379,{:040}", 3);
        world.publish(0, &format!("{sender},{epoch},m,10.0.0.{named},6379,{epoch}"));
        world.run_for(3000);
        assert_eq!(world.agreed_primary(), Some(0), "{named}");
    }
    assert!(!world.reached.contains(&99));
    world.kill(0);
    let took = world.run_until(3000, |world| world.agreed_primary().is_some());
    assert!(took.is_some(), "epochs are not used up");
}

#[test]
fn only_listed_addresses_get_credentials() {
    let lines =
        ["auth-pass m secret", "sentinel-pass x", "allow-credentials-to 10.0.0.0/31 10.0.0.4"];
    assert_eq!(World::new(1, 3, &lines).told_password, [0, 1, 4].into());
}

#[test]
fn sentinels_that_were_halted_or_cannot_save_begin_no_failover() {
    for is_halted in [true, false] {
        let mut world = World::new(1, 3, &[]);
        let set = |world: &mut World, is_paused, is_disk_full| {
            for host in &mut world.hosts[SERVERS..] {
                (host.is_paused, host.is_disk_full) = (is_paused, is_disk_full);
            }
        };
        set(&mut world, is_halted, !is_halted);
        world.run_for(3000);
        set(&mut world, false, !is_halted);
        world.kill(0);
        world.run_for(25_000);
        assert!(world.hosts[1..SERVERS].iter().all(|replica| replica.follows == Some(0)));
        set(&mut world, false, false);
        assert!(world.run_until(15_000, |world| world.agreed_primary().is_some()).is_some());
    }
}

#[test]
fn dead_replicas_on_record_make_room_for_live_ones() {
    let lines: Vec<_> = (1..=256).map(|port| format!("known-replica m 10.0.0.99 {port}")).collect();
    let mut world = World::new(1, 1, &lines.iter().map(String::as_str).collect::<Vec<_>>());
    world.kill(0);
    assert!(world.run_until(3000, |world| world.agreed_primary().is_some()).is_some());
}
