//! A primary restarts before, during or after its failover.

use super::world::World;

fn agrees(world: &mut World) -> bool {
    world.agreed_primary().is_some()
}

#[test]
fn replicas_that_are_empty_or_were_cut_off_wait_for_the_timeout() {
    for restarts in [true, false] {
        let mut world = World::new(1, 3, &[]);
        world.cuts.insert((0, 1));
        world.run_for(2000);
        world.kill(0);
        world.kill(2);
        world.start(2);
        world.run_for(25_000);
        assert!(!world.has_said("+try-failover"));
        if restarts {
            world.start(0);
        }
        world.run_for(10_000);
        assert_eq!(world.agreed_primary(), Some(if restarts { 0 } else { 1 }));
    }
}

#[test]
fn a_connected_replica_goes_before_a_preferred_one_that_was_cut_off() {
    let mut world = World::new(1, 3, &[]);
    world.hosts[1].priority = 1;
    world.cuts.insert((0, 1));
    world.run_for(2000);
    world.kill(0);
    world.run_for(3000);
    assert_eq!(world.agreed_primary(), Some(2));
}

#[test]
fn a_primary_that_returns_stays_or_is_demoted_at_once_and_delays_no_failover() {
    let mut aborts = 0;
    for down_for in (300..1000).step_by(25).chain([2000, 20_000]) {
        let mut world = World::new(down_for, 3, &[]);
        world.kill(0);
        world.run_for(down_for);
        world.start(0);
        world.run_for(1000);
        let primary = world.agreed_primary().unwrap_or_else(|| panic!("{:#?}", world.events));
        aborts += usize::from(world.has_said("-failover-abort-master-is-back"));
        world.run_for(2000);
        world.kill(primary);
        assert!(world.run_until(2000, agrees).is_some(), "{down_for}: {:#?}", world.events);
    }
    assert!(aborts > 0, "no primary has returned during its failover");
}

#[test]
fn a_fast_attempt_whose_replica_dies_is_repeated_soon() {
    for sentinels in [1, 3] {
        let mut world = World::new(1, sentinels, &[]);
        world.kill(0);
        world.run_until(2000, |world| world.has_said("+selected-slave slave 10.0.0.1"));
        world.kill(1);
        assert!(world.run_until(8000, agrees).is_some(), "{:#?}", world.events);
    }
}
