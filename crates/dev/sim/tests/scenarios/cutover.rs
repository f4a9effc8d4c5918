//! A fault strikes within a cutover of whole slots. In the end one node serves the slot.
//! It has the older key, and each write that a majority's node has acknowledged since.

use crate::closed_log::{KEY, SOURCE, begin_move, wait};
use crate::night::{has_slot_versions, seeds, test_seeds};
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, SaveFault, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

/// Five shards keep a majority without source and target.
const SHARDS: usize = 5;
const TARGET: HostId = 1;
const SOURCE_REPLICA: HostId = SOURCE + SHARDS;
const TARGET_REPLICA: HostId = TARGET + SHARDS;
const INVOLVED: [HostId; 4] = [SOURCE, TARGET, SOURCE_REPLICA, TARGET_REPLICA];

fn owns(sim: &Simulation, host: HostId) -> bool {
    let slot = Slot::of_key(KEY.as_bytes());
    sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

fn with_key(seed: u64) -> Simulation {
    let config = ClusterConfig {
        node_timeout: 1000,
        slot_versions: has_slot_versions(seed),
        ..ClusterConfig::default()
    };
    let options = DataOptions { clients: 0, repl_timeout: 3000, ..DataOptions::default() };
    let mut sim = Setup { shards: SHARDS, replicas: 1 }.resumed_with_data(seed, config, options);
    if !has_slot_versions(seed) {
        // A failover can undo a move by config epoch.
        sim.allow_two_owners(&SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]));
    }
    sim.run_for(3000);
    sim.order(SOURCE, &format!("SET {KEY} 1"));
    wait(&mut sim, |sim| sim.has_key(SOURCE_REPLICA, KEY.as_bytes()));
    // Disks of different speeds spread the steps out.
    for host in 0..sim.host_count() {
        let delay = sim.rng.below(4);
        sim.set_disk_delay(host, delay);
    }
    sim
}

fn moving(seed: u64) -> Simulation {
    let mut sim = with_key(seed);
    begin_move(&mut sim, SOURCE, TARGET);
    sim
}

/// The seed chooses a moment from just before the claim to just after its confirmation.
fn within_the_cutover(seed: u64) -> Simulation {
    let mut sim = moving(seed);
    let claim = sim.run_while_looking_every(1, 20_000, |sim| !owns(sim, TARGET));
    let Some(claim) = claim else {
        print_log(&sim);
        panic!("seed {seed}: {:?}", sim.order(TARGET, "CLUSTER GETSLOTMIGRATIONS"));
    };
    let mut sim = moving(seed);
    sim.run_for(claim + (5 * seed) % 16 - 4);
    sim
}

fn print_log(sim: &Simulation) {
    let lines = sim.log.iter().filter(|(_, host, _)| INVOLVED.contains(host));
    lines.for_each(|(at, host, text)| eprintln!("{at:>8} host {host}: {text}"));
}

fn cut_off(sim: &mut Simulation, group: &[HostId]) {
    for other in (0..sim.host_count()).filter(|host| !group.contains(host)) {
        group.iter().for_each(|&host| sim.cut(host, other));
    }
}

/// Writes to the slot on these hosts for a while. Gives the keys that were acknowledged.
fn write(sim: &mut Simulation, hosts: &[HostId], millis: u64) -> Vec<String> {
    let mut written = Vec::new();
    for _ in 0..millis / 50 {
        for &host in hosts {
            let key = format!("{KEY}{host}:{}", sim.now);
            let reply = sim.order(host, &format!("SET {key} 1"));
            written.extend(reply.is_some_and(|reply| reply.starts_with("+OK")).then_some(key));
        }
        sim.run_for(50);
    }
    written
}

/// Ends the fault after a while. `doomed`: primaries whose writes a failover loses, move or not.
fn must_lose_nothing(mut sim: Simulation, doomed: &[HostId]) {
    let hosts: Vec<_> = INVOLVED.into_iter().filter(|host| !doomed.contains(host)).collect();
    let duration = [300, 2500, 6000][sim.rng.below(3) as usize];
    let mut keys = write(&mut sim, &hosts, duration);
    sim.mend_network();
    for host in INVOLVED {
        sim.resume(host);
        sim.start(host);
    }
    keys.extend(write(&mut sim, &hosts, 8000));
    keys.push(KEY.to_owned());
    let is_served = !write(&mut sim, &INVOLVED, 50).is_empty();
    let owners: Vec<_> = (0..sim.host_count()).filter(|&host| owns(&sim, host)).collect();
    keys.retain(|key| !owners.iter().any(|&host| sim.has_key(host, key.as_bytes())));
    let is_undone = !sim.cutovers().is_empty() && owners.iter().any(|at| at % SHARDS != TARGET);
    let copies = INVOLVED.iter().filter(|&&host| sim.has_key(host, KEY.as_bytes())).count();
    if owners.len() != 1 || !keys.is_empty() || is_undone || !is_served || copies != 2 {
        print_log(&sim);
        let (seed, lost) = (sim.seed, keys.len());
        panic!(
            "seed {seed}: owners {owners:?}, served {is_served}, undone {is_undone}, \
             {copies} copies, {lost} keys lost from {:?} on",
            keys.first()
        );
    }
}

fn at_each_step(doomed: &[HostId], fault: impl Fn(&mut Simulation)) {
    for seed in seeds(8) {
        let mut sim = within_the_cutover(seed);
        fault(&mut sim);
        must_lose_nothing(sim, doomed);
    }
}

#[test]
#[ignore = "full tier: long"]
fn source_and_target_are_cut_off_together() {
    at_each_step(&[SOURCE, TARGET], |sim| cut_off(sim, &[SOURCE, TARGET]));
}

#[test]
#[ignore = "full tier: long"]
fn the_source_is_cut_off_with_the_target_shard() {
    at_each_step(&[SOURCE], |sim| cut_off(sim, &[SOURCE, TARGET, TARGET_REPLICA]));
}

#[test]
#[ignore = "full tier: long"]
fn the_target_is_cut_off_with_the_source_shard() {
    at_each_step(&[TARGET], |sim| cut_off(sim, &[SOURCE, SOURCE_REPLICA, TARGET]));
}

#[test]
#[ignore = "full tier: long"]
fn the_target_shard_is_cut_off() {
    at_each_step(&[], |sim| cut_off(sim, &[TARGET, TARGET_REPLICA]));
}

#[test]
#[ignore = "full tier: long"]
fn both_shards_are_cut_off_apart() {
    at_each_step(&[], |sim| {
        cut_off(sim, &[SOURCE, SOURCE_REPLICA]);
        cut_off(sim, &[TARGET, TARGET_REPLICA]);
    });
}

#[test]
#[ignore = "full tier: long"]
fn only_the_source_hears_the_target_and_then_dies() {
    at_each_step(&[SOURCE], |sim| {
        for other in (2..sim.host_count()).filter(|&host| host != TARGET_REPLICA) {
            sim.cut(other, TARGET);
            sim.cut(other, TARGET_REPLICA);
        }
        sim.run_for(100);
        sim.kill(SOURCE);
    });
}

test_seeds!(the_source_dies, 8);
fn the_source_dies(seed: u64) {
    let mut sim = within_the_cutover(seed);
    sim.kill(SOURCE);
    must_lose_nothing(sim, &[]);
}

#[test]
#[ignore = "full tier: long"]
fn the_target_dies() {
    at_each_step(&[], |sim| sim.kill(TARGET));
}

test_seeds!(the_target_dies_when_it_has_saved_its_claim, 6);
fn the_target_dies_when_it_has_saved_its_claim(seed: u64) {
    let mut sim = moving(seed);
    sim.die_at_save(TARGET, SaveFault::After);
    wait(&mut sim, |sim| sim.id(TARGET).is_none());
    must_lose_nothing(sim, &[]);
}

/// Runs until the source has heard the target's claim, which no majority confirms.
fn claim_unheard_by_voters(sim: &mut Simulation) {
    // With slow disks no voter replies before the cut.
    (2..SHARDS).for_each(|voter| sim.set_disk_delay(voter, 20));
    wait(sim, |sim| owns(sim, TARGET));
    (2..SHARDS).for_each(|voter| sim.cut(voter, TARGET));
    wait(sim, |sim| !owns(sim, SOURCE));
    sim.run_for(100);
}

#[test]
fn a_lone_target_that_restarts_empty_gives_the_slot_back() {
    for seed in seeds(3) {
        let mut sim = with_key(seed);
        sim.kill(TARGET_REPLICA);
        sim.run_for(100);
        begin_move(&mut sim, SOURCE, TARGET);
        claim_unheard_by_voters(&mut sim);
        sim.kill(TARGET);
        sim.start(TARGET);
        must_lose_nothing(sim, &[]);
    }
}

#[test]
fn a_source_keeps_its_role_until_the_claim_to_its_last_slots_is_confirmed() {
    for (seed, dies) in seeds(2).into_iter().flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut sim = with_key(seed);
        sim.kill(TARGET_REPLICA);
        sim.run_for(100);
        let all = sim.cluster(SOURCE).expect("it runs").claims().slots.clone();
        assert!(sim.move_slots(SOURCE, &all, sim.id(TARGET).expect("it runs")));
        claim_unheard_by_voters(&mut sim);
        if dies {
            sim.kill(TARGET);
            sim.start(TARGET);
        }
        sim.mend_network();
        sim.run_for(8000);
        assert!(owns(&sim, if dies { SOURCE } else { TARGET }), "seed {seed}");
        // The source's shard has the key in both cases: as its owner, or as the target's replicas.
        for host in [SOURCE, SOURCE_REPLICA] {
            assert!(sim.has_key(host, KEY.as_bytes()), "seed {seed}, host {host}");
        }
    }
}

#[test]
#[ignore = "full tier: long"]
fn the_target_dies_unheard_by_its_replica() {
    at_each_step(&[TARGET], |sim| {
        sim.cut(TARGET, TARGET_REPLICA);
        sim.run_for(8);
        sim.kill(TARGET);
    });
}

#[test]
#[ignore = "full tier: long"]
fn both_die() {
    at_each_step(&[], |sim| [SOURCE, TARGET].into_iter().for_each(|host| sim.kill(host)));
}

#[test]
#[ignore = "full tier: long"]
fn the_source_dies_and_the_target_stands_still() {
    at_each_step(&[TARGET], |sim| {
        sim.kill(SOURCE);
        sim.pause(TARGET);
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_failover_of_the_source_is_forced() {
    at_each_step(&[SOURCE], |sim| drop(sim.command(SOURCE_REPLICA, "FAILOVER FORCE")));
}

#[test]
#[ignore = "full tier: long"]
fn a_failover_of_the_target_is_forced() {
    at_each_step(&[TARGET], |sim| drop(sim.command(TARGET_REPLICA, "FAILOVER FORCE")));
}

#[test]
fn a_source_in_the_minority_hands_nothing_over() {
    for seed in seeds(3) {
        let mut sim = with_key(seed);
        cut_off(&mut sim, &[SOURCE, TARGET]);
        begin_move(&mut sim, SOURCE, TARGET);
        assert_eq!(sim.run_while(3000, |sim| !owns(sim, TARGET)), None, "seed {seed}");
        must_lose_nothing(sim, &[SOURCE]);
    }
}

#[test]
fn a_replica_that_has_missed_the_move_cannot_take_the_slot_back() {
    for seed in seeds(3) {
        let mut sim = with_key(seed);
        cut_off(&mut sim, &[SOURCE_REPLICA]);
        begin_move(&mut sim, SOURCE, TARGET);
        wait(&mut sim, |sim| !sim.cutovers().is_empty());
        // The replica learns the current epoch from a third node. Only entries tell of the move.
        sim.mend(SOURCE_REPLICA, 2 + SHARDS);
        sim.run_for(1000);
        sim.command(SOURCE_REPLICA, "FAILOVER TAKEOVER");
        assert_eq!(owns(&sim, SOURCE_REPLICA), !has_slot_versions(seed), "seed {seed}");
        must_lose_nothing(sim, &[SOURCE, SOURCE_REPLICA]);
    }
}

#[test]
fn an_asynchronous_shard_hands_nothing_over_until_its_lost_witnesses_are_forgotten() {
    let slot = SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]);
    let seed = (0..).find(|seed| has_slot_versions(*seed)).expect("most seeds have them");
    let mut sim = moving(seed);
    wait(&mut sim, |sim| owns(sim, TARGET) && !sim.has_key(SOURCE, KEY.as_bytes()));
    sim.run_for(2000);
    let lost: Vec<_> = (2..SHARDS).map(|host| (host, sim.id(host).expect("it runs"))).collect();
    lost.iter().for_each(|&(host, _)| sim.kill(host));
    sim.run_for(3000);
    for (host, _) in &lost {
        sim.command(host + SHARDS, "FAILOVER TAKEOVER");
        sim.run_for(500);
    }
    sim.run_for(5000);

    let source = sim.id(SOURCE).expect("it runs");
    assert!(sim.move_slots(TARGET, &slot, source));
    sim.run_for(10_000);
    assert!(owns(&sim, TARGET) && sim.has_key(TARGET, KEY.as_bytes()));
    assert!(sim.log.iter().any(|(.., line)| line.contains("without these witnesses")));

    for host in 0..sim.host_count() {
        lost.iter().for_each(|(_, id)| drop(sim.command(host, &format!("FORGET {id}"))));
    }
    sim.run_for(1000);
    begin_move(&mut sim, TARGET, SOURCE);
    wait(&mut sim, |sim| owns(sim, SOURCE) && !sim.has_key(TARGET, KEY.as_bytes()));
    assert!(sim.has_key(SOURCE, KEY.as_bytes()));
}

test_seeds!(slots_that_move_at_the_same_time_all_arrive, 8);
fn slots_that_move_at_the_same_time_all_arrive(seed: u64) {
    let moves = [(0, 1), (1, 0), (1, 2), (2, 0), (3, 0), (4, 0), (0, 3), (2, 1)];
    let mut sim = with_key(seed);
    let mut left: Vec<(usize, usize, SlotSet)> = Vec::new();
    for (from, to) in moves {
        let owned = sim.cluster(from).expect("it runs").claims().slots;
        left.push((from, to, owned.iter().skip(to).take(1).collect()));
    }
    // A target gives slots back if it needs a new epoch to defend others. That is rare.
    for most_left in [1, 0] {
        for (from, to, slots) in &left {
            assert!(sim.move_slots(*from, slots, sim.id(*to).expect("it runs")));
        }
        sim.run_for(4000);
        left.retain(|(.., slots)| sim.cutovers().iter().all(|done| done.slots != *slots));
        assert!(left.len() <= most_left, "seed {seed}: {left:?}");
    }
}
