//! A fault strikes within a hand-over of whole slots. In the end one node serves the slot.
//! It has the older key, and each write that a majority's node has acknowledged since.

use crate::closed_log::{KEY, SOURCE, begin_move, wait};
use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, SaveFault, Setup, World};
use tessera_slot::Slot;

/// Five shards keep a majority without source and target.
const SHARDS: usize = 5;
const TARGET: HostId = 1;
const SOURCE_REPLICA: HostId = SOURCE + SHARDS;
const TARGET_REPLICA: HostId = TARGET + SHARDS;
const INVOLVED: [HostId; 4] = [SOURCE, TARGET, SOURCE_REPLICA, TARGET_REPLICA];

fn owns(world: &World, host: HostId) -> bool {
    let slot = Slot::of_key(KEY.as_bytes());
    world.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

fn with_key(seed: u64) -> World {
    let config = ClusterConfig { node_timeout: 1000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 0, repl_timeout: 3000, ..DataOptions::default() };
    let mut world = Setup { shards: SHARDS, replicas: 1 }.resumed_with_data(seed, config, options);
    world.run_for(3000);
    world.order(SOURCE, &format!("SET {KEY} 1"));
    wait(&mut world, |world| world.has_key(SOURCE_REPLICA, KEY.as_bytes()));
    // Disks of different speeds spread the steps out.
    for host in 0..world.host_count() {
        let delay = world.rng.below(4);
        world.set_disk_delay(host, delay);
    }
    world
}

fn moving(seed: u64) -> World {
    let mut world = with_key(seed);
    begin_move(&mut world, SOURCE, TARGET);
    world
}

/// The seed chooses a moment from just before the claim to just after its confirmation.
fn within_the_hand_over(seed: u64) -> World {
    let mut world = moving(seed);
    let claim = world.run_while_looking_every(1, 20_000, |world| !owns(world, TARGET));
    let Some(claim) = claim else {
        print_log(&world);
        panic!("seed {seed}: {:?}", world.order(TARGET, "CLUSTER GETSLOTMIGRATIONS"));
    };
    let mut world = moving(seed);
    world.run_for(claim + (5 * seed) % 16 - 4);
    world
}

fn print_log(world: &World) {
    let lines = world.log.iter().filter(|(_, host, _)| INVOLVED.contains(host));
    lines.for_each(|(at, host, text)| eprintln!("{at:>8} host {host}: {text}"));
}

fn cut_off(world: &mut World, group: &[HostId]) {
    for other in (0..world.host_count()).filter(|host| !group.contains(host)) {
        group.iter().for_each(|&host| world.cut(host, other));
    }
}

/// Writes to the slot on these hosts for a while. Gives the keys that were acknowledged.
fn write(world: &mut World, hosts: &[HostId], millis: u64) -> Vec<String> {
    let mut written = Vec::new();
    for _ in 0..millis / 50 {
        for &host in hosts {
            let key = format!("{KEY}{host}:{}", world.now);
            let answer = world.order(host, &format!("SET {key} 1"));
            written.extend(answer.is_some_and(|answer| answer.starts_with("+OK")).then_some(key));
        }
        world.run_for(50);
    }
    written
}

/// Ends the fault after a while. `doomed`: primaries whose writes a failover loses, move or not.
fn must_lose_nothing(mut world: World, doomed: &[HostId]) {
    let hosts: Vec<_> = INVOLVED.into_iter().filter(|host| !doomed.contains(host)).collect();
    let duration = [300, 2500, 6000][world.rng.below(3) as usize];
    let mut keys = write(&mut world, &hosts, duration);
    world.mend_network();
    for host in INVOLVED {
        world.resume(host);
        world.start(host);
    }
    keys.extend(write(&mut world, &hosts, 8000));
    keys.push(KEY.to_owned());
    let is_served = !write(&mut world, &INVOLVED, 50).is_empty();
    let owners: Vec<_> = (0..world.host_count()).filter(|&host| owns(&world, host)).collect();
    keys.retain(|key| !owners.iter().any(|&host| world.has_key(host, key.as_bytes())));
    let is_undone = !world.hand_overs().is_empty() && owners.iter().any(|at| at % SHARDS != TARGET);
    let copies = INVOLVED.iter().filter(|&&host| world.has_key(host, KEY.as_bytes())).count();
    if owners.len() != 1 || !keys.is_empty() || is_undone || !is_served || copies != 2 {
        print_log(&world);
        let (seed, lost) = (world.seed, keys.len());
        panic!(
            "seed {seed}: owners {owners:?}, served {is_served}, undone {is_undone}, \
             {copies} copies, {lost} keys lost from {:?} on",
            keys.first()
        );
    }
}

fn at_each_step(doomed: &[HostId], fault: impl Fn(&mut World)) {
    for seed in seeds(8) {
        let mut world = within_the_hand_over(seed);
        fault(&mut world);
        must_lose_nothing(world, doomed);
    }
}

#[test]
fn source_and_target_are_cut_off_together() {
    at_each_step(&[SOURCE, TARGET], |world| cut_off(world, &[SOURCE, TARGET]));
}

#[test]
fn the_source_is_cut_off_with_the_target_shard() {
    at_each_step(&[SOURCE], |world| cut_off(world, &[SOURCE, TARGET, TARGET_REPLICA]));
}

#[test]
fn the_target_is_cut_off_with_the_source_shard() {
    at_each_step(&[TARGET], |world| cut_off(world, &[SOURCE, SOURCE_REPLICA, TARGET]));
}

#[test]
fn the_target_shard_is_cut_off() {
    at_each_step(&[], |world| cut_off(world, &[TARGET, TARGET_REPLICA]));
}

#[test]
fn both_shards_are_cut_off_apart() {
    at_each_step(&[], |world| {
        cut_off(world, &[SOURCE, SOURCE_REPLICA]);
        cut_off(world, &[TARGET, TARGET_REPLICA]);
    });
}

#[test]
fn only_the_source_hears_the_target_and_then_dies() {
    at_each_step(&[SOURCE], |world| {
        for other in (2..world.host_count()).filter(|&host| host != TARGET_REPLICA) {
            world.cut(other, TARGET);
            world.cut(other, TARGET_REPLICA);
        }
        world.run_for(100);
        world.kill(SOURCE);
    });
}

#[test]
fn the_source_dies() {
    at_each_step(&[], |world| world.kill(SOURCE));
}

#[test]
fn the_target_dies() {
    at_each_step(&[], |world| world.kill(TARGET));
}

#[test]
fn the_target_dies_when_it_has_saved_its_claim() {
    for seed in seeds(6) {
        let mut world = moving(seed);
        world.die_at_save(TARGET, SaveFault::After);
        wait(&mut world, |world| world.id(TARGET).is_none());
        must_lose_nothing(world, &[]);
    }
}

/// Runs until the source has heard the target's claim, which no majority confirms.
fn claim_unheard_by_voters(world: &mut World) {
    // With slow disks no voter answers before the cut.
    (2..SHARDS).for_each(|voter| world.set_disk_delay(voter, 20));
    wait(world, |world| owns(world, TARGET));
    (2..SHARDS).for_each(|voter| world.cut(voter, TARGET));
    wait(world, |world| !owns(world, SOURCE));
    world.run_for(100);
}

#[test]
fn a_lone_target_that_restarts_empty_gives_the_slot_back() {
    for seed in seeds(3) {
        let mut world = with_key(seed);
        world.kill(TARGET_REPLICA);
        world.run_for(100);
        begin_move(&mut world, SOURCE, TARGET);
        claim_unheard_by_voters(&mut world);
        world.kill(TARGET);
        world.start(TARGET);
        must_lose_nothing(world, &[]);
    }
}

#[test]
fn a_source_keeps_its_role_until_the_claim_to_its_last_slots_is_confirmed() {
    for (seed, dies) in seeds(2).into_iter().flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut world = with_key(seed);
        world.kill(TARGET_REPLICA);
        world.run_for(100);
        let all = world.cluster(SOURCE).expect("it runs").claims().slots.clone();
        assert!(world.move_slots(SOURCE, &all, world.id(TARGET).expect("it runs")));
        claim_unheard_by_voters(&mut world);
        if dies {
            world.kill(TARGET);
            world.start(TARGET);
        }
        world.mend_network();
        world.run_for(8000);
        assert!(owns(&world, if dies { SOURCE } else { TARGET }), "seed {seed}");
        // The source's shard has the key in both cases: as its owner, or as the target's replicas.
        for host in [SOURCE, SOURCE_REPLICA] {
            assert!(world.has_key(host, KEY.as_bytes()), "seed {seed}, host {host}");
        }
    }
}

#[test]
fn the_target_dies_unheard_by_its_replica() {
    at_each_step(&[TARGET], |world| {
        world.cut(TARGET, TARGET_REPLICA);
        world.run_for(8);
        world.kill(TARGET);
    });
}

#[test]
fn both_die() {
    at_each_step(&[], |world| [SOURCE, TARGET].into_iter().for_each(|host| world.kill(host)));
}

#[test]
fn the_source_dies_and_the_target_stands_still() {
    at_each_step(&[TARGET], |world| {
        world.kill(SOURCE);
        world.pause(TARGET);
    });
}

#[test]
fn a_failover_of_the_source_is_forced() {
    at_each_step(&[SOURCE], |world| drop(world.command(SOURCE_REPLICA, "FAILOVER FORCE")));
}

#[test]
fn a_failover_of_the_target_is_forced() {
    at_each_step(&[TARGET], |world| drop(world.command(TARGET_REPLICA, "FAILOVER FORCE")));
}

#[test]
fn a_source_in_the_minority_hands_nothing_over() {
    for seed in seeds(3) {
        let mut world = with_key(seed);
        cut_off(&mut world, &[SOURCE, TARGET]);
        begin_move(&mut world, SOURCE, TARGET);
        assert_eq!(world.run_while(3000, |world| !owns(world, TARGET)), None, "seed {seed}");
        must_lose_nothing(world, &[SOURCE]);
    }
}

#[test]
fn a_replica_that_has_missed_the_move_cannot_take_the_slot_back() {
    for seed in seeds(3) {
        let mut world = with_key(seed);
        cut_off(&mut world, &[SOURCE_REPLICA]);
        begin_move(&mut world, SOURCE, TARGET);
        wait(&mut world, |world| !world.hand_overs().is_empty());
        // The replica learns the current epoch from a node that does not tell it of the move.
        world.mend(SOURCE_REPLICA, 2 + SHARDS);
        world.run_for(1000);
        world.command(SOURCE_REPLICA, "FAILOVER TAKEOVER");
        assert!(owns(&world, SOURCE_REPLICA), "seed {seed}");
        must_lose_nothing(world, &[SOURCE, SOURCE_REPLICA]);
    }
}

#[test]
fn slots_that_move_at_the_same_time_all_arrive() {
    let moves = [(0, 1), (1, 0), (1, 2), (2, 0), (3, 0), (4, 0), (0, 3), (2, 1)];
    for seed in seeds(8) {
        let mut world = with_key(seed);
        for (from, to) in moves {
            let owned = world.cluster(from).expect("it runs").claims().slots;
            let slots = owned.iter().skip(to).take(1).collect();
            assert!(world.move_slots(from, &slots, world.id(to).expect("it runs")));
        }
        world.run_for(4000);
        assert_eq!(world.hand_overs().len(), moves.len(), "seed {seed}");
    }
}
