//! A slot moves as a whole while the source's replica is down. That replica takes over afterwards.

use crate::closed_log::{KEY, SHARDS, SOURCE, TARGET, begin_move, has_key, wait, with_key};
use crate::key_by_key::set_slot;
use tessera_sim::{HostId, World};
use tessera_slot::Slot;

const STALE: HostId = SOURCE + SHARDS;

fn slot() -> Slot {
    Slot::of_key(KEY.as_bytes())
}

fn move_whole(world: &mut World, from: HostId, to: HostId) {
    let before = world.hand_overs().len();
    begin_move(world, from, to);
    wait(world, |world| world.hand_overs().len() > before);
    world.run_for(500);
}

fn missed() -> World {
    let mut world = with_key();
    world.kill(STALE);
    move_whole(&mut world, SOURCE, TARGET);
    world
}

/// The replica takes over before it hears anybody, by an epoch above all others.
fn take_over(world: &mut World) {
    world.kill(SOURCE);
    let conf = world.copy_of_disk(STALE).expect("a start saves the file");
    world.restore_old_disk(STALE, conf.replace("currentEpoch ", "currentEpoch 10"));
    world.command(STALE, "FAILOVER TAKEOVER");
    assert!(owns(world, STALE));
}

fn owns(world: &World, host: HostId) -> bool {
    world.cluster(host).is_some_and(|node| node.claims().slots.contains(slot()))
}

#[track_caller]
fn must_end_at(world: &mut World, owner: HostId) {
    world.run_for(6000);
    for host in (0..world.host_count()).filter(|&host| world.id(host).is_some()) {
        assert_eq!(owns(world, host), host == owner, "host {host}");
        assert_eq!(has_key(world, host), host % SHARDS == owner % SHARDS, "host {host}");
    }
}

#[test]
fn the_target_keeps_the_slot_and_can_give_it_back() {
    let mut world = missed();
    take_over(&mut world);
    must_end_at(&mut world, TARGET);
    move_whole(&mut world, TARGET, STALE);
    must_end_at(&mut world, STALE);
}

#[test]
fn the_successor_of_the_target_keeps_the_slot() {
    let mut world = missed();
    world.kill(TARGET);
    wait(&mut world, |world| world.takes_writes(TARGET + SHARDS));
    take_over(&mut world);
    must_end_at(&mut world, TARGET + SHARDS);
}

#[test]
fn the_slot_moves_back_either_way_while_the_replica_is_down() {
    for is_whole in [true, false] {
        let mut world = missed();
        let [source, target] = [SOURCE, TARGET].map(|host| world.id(host).expect("it runs"));
        if is_whole {
            move_whole(&mut world, TARGET, SOURCE);
        } else {
            assert!(set_slot(&mut world, SOURCE, slot(), &format!("IMPORTING {target}")));
            assert!(set_slot(&mut world, TARGET, slot(), &format!("MIGRATING {source}")));
            assert!(world.move_key(KEY.as_bytes(), TARGET, SOURCE));
            assert!(set_slot(&mut world, SOURCE, slot(), &format!("NODE {source}")));
        }
        must_end_at(&mut world, SOURCE);
        for node in (0..world.host_count()).filter_map(|host| world.cluster(host)) {
            assert_eq!(node.slot_rivals(), "");
        }
    }
}
