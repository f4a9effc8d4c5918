//! Disks that are copied, restored from old snapshots or damaged, under autopilot.

use super::sick_hosts::{
    THREE_COPIES, TWO_COPIES, any_primary, must_go_on_without, production, replicas_of,
};
use super::{await_that, fail, hosts, is_whole, must_be_safe, must_end_well};
use crate::autopilot::{MACHINES, must_settle};
use crate::night::test_seeds;
use tessera_sim::{HostId, Outage, Simulation};
use tessera_slot::SlotSet;

fn has_logged(sim: &Simulation, host: HostId, text: &str) -> bool {
    sim.log.iter().any(|(_, at, line)| *at == host && line.contains(text))
}

test_seeds!(copies_of_disks_do_not_disturb_the_originals, 8);
fn copies_of_disks_do_not_disturb_the_originals(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    let originals: Vec<HostId> = match seed % 3 {
        0 => hosts(&sim).collect(),
        1 => vec![any_primary(&mut sim)],
        _ => sim.domain_of(0),
    };
    let copies: Vec<HostId> = originals.into_iter().map(|host| sim.clone_host(host)).collect();
    let millis = sim.rng.below(2000);
    sim.run_for(millis);
    copies.iter().for_each(|&host| sim.start(host));
    must_go_on_without(&mut sim, &copies, 10);
    if let Some(host) = copies.iter().find(|&&it| !has_logged(&sim, it, "my files are a copy")) {
        fail(&sim, &format!("host {host} does not know that it is a copy"));
    }
    copies.iter().for_each(|&host| sim.replace_node(host));
    must_settle(&mut sim, TWO_COPIES);
    assert_eq!(sim.read_all_keys(10_000), [""; 0]);
    must_be_safe(&mut sim);
}

test_seeds!(a_machine_that_has_moved_is_found, 6);
fn a_machine_that_has_moved_is_found(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    let old = sim.domain_of(0);
    if seed.is_multiple_of(2) {
        sim.partition(&old);
    }
    old.iter().for_each(|&host| sim.cut_power(host));
    for &host in &old {
        let new = sim.clone_host(host);
        sim.start(new);
    }
    await_that(&mut sim, "all nodes are ready", |sim| {
        let mut nodes = hosts(sim).filter_map(|host| sim.cluster(host));
        nodes.all(|node| node.autopilot_status().not_ready.is_none())
    });
    must_go_on_without(&mut sim, &old, 3);
}

test_seeds!(an_old_snapshot_does_not_replace_a_copy_that_boots_later, 9);
fn an_old_snapshot_does_not_replace_a_copy_that_boots_later(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    let [old, late] = [0, 1].map(|step| sim.domain_of((seed as usize + step) % MACHINES));
    let images: Vec<_> = old.iter().map(|&host| (host, sim.disk_image(host))).collect();
    sim.run_for(4000);
    sim.write_back();
    sim.run_for(1000);
    images.into_iter().for_each(|(host, image)| sim.restore_disk(host, image));
    hosts(&sim).for_each(|host| sim.cut_power(host));
    hosts(&sim).filter(|host| !late.contains(host)).for_each(|host| sim.start(host));
    sim.idle_for(20_000);
    must_end_well(&mut sim);
}

/// Cuts the power of a restarted primary's machine within four seconds.
fn must_survive_the_loss_of(sim: &mut Simulation, primary: HostId) {
    let is_alone = |sim: &Simulation| {
        let set = sim.cluster(primary).map(|it| (it.id(), it.sync_status().set));
        set.is_some_and(|(id, set)| set == [id])
    };
    for _ in 0..sim.rng.below(400) {
        sim.run_for(10);
        if is_alone(sim) {
            fail(sim, "the restarted primary has removed both replicas");
        }
    }
    let machine = sim.domain_of(primary);
    sim.lose_domain(primary, Outage::PowerCut);
    sim.run_for(10_000);
    must_go_on_without(sim, &machine, 3);
    must_end_well(sim);
}

// The snapshot has every write, but not the name that the first restart gives to the log.
test_seeds!(an_old_snapshot_of_an_idle_primary_does_not_resync_all_its_replicas, 4);
fn an_old_snapshot_of_an_idle_primary_does_not_resync_all_its_replicas(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    sim.stop_clients();
    sim.run_for(1000);
    let primary = any_primary(&mut sim);
    let image = sim.disk_image(primary);
    for millis in [sim.rng.below(500), 0] {
        sim.restore_disk(primary, image.clone());
        sim.start(primary);
        sim.run_for(millis);
    }
    must_survive_the_loss_of(&mut sim, primary);
}

/// Restarts a primary with writes that no replica has got.
fn crash_ahead(sim: &mut Simulation, primary: HostId, has_backlog: bool) {
    for replica in replicas_of(sim, primary) {
        sim.refuse(replica, primary);
    }
    sim.order(primary, "FUNCTION FLUSH");
    sim.run_for(100);
    sim.kill(primary);
    if !has_backlog {
        sim.lose_backlog(primary);
    }
    sim.heal();
}

test_seeds!(a_primary_that_restarts_ahead_of_its_replicas_costs_no_resync, 4);
fn a_primary_that_restarts_ahead_of_its_replicas_costs_no_resync(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let (primary, resyncs) = (any_primary(&mut sim), sim.counts().full_syncs);
    crash_ahead(&mut sim, primary, true);
    sim.run_for(5000);
    await_that(&mut sim, "the cluster is whole", is_whole);
    if sim.counts().full_syncs != resyncs {
        fail(&sim, "a copy has needed a full resync");
    }
    must_end_well(&mut sim);
}

test_seeds!(a_primary_that_restarts_without_a_backlog_does_not_resync_all_replicas, 4);
fn a_primary_that_restarts_without_a_backlog_does_not_resync_all_replicas(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let primary = any_primary(&mut sim);
    crash_ahead(&mut sim, primary, false);
    must_survive_the_loss_of(&mut sim, primary);
}

test_seeds!(a_restarted_primary_hands_over_to_replicas_that_have_just_done_the_same, 4);
fn a_restarted_primary_hands_over_to_replicas_that_have_just_done_the_same(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let mut primary = any_primary(&mut sim);
    let members = sim.shard_members(primary);
    for _ in 0..2 {
        crash_ahead(&mut sim, primary, false);
        sim.run_for(5000);
        await_that(&mut sim, "the cluster is whole", is_whole);
        primary = *members.iter().find(|&&host| sim.takes_writes(host)).expect("one leads");
    }
    crash_ahead(&mut sim, primary, false);
    must_survive_the_loss_of(&mut sim, primary);
}

// The two old disks make a majority that cannot know what it lacks, so writes are missing. Both
// histories may use the same terms.
test_seeds!(a_second_history_from_old_disks_ends_with_a_copy_set_aside, 8);
fn a_second_history_from_old_disks_ends_with_a_copy_set_aside(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let [old, stale, sound] = [0, 1, 2].map(|it| sim.domain_of((seed as usize + it) % MACHINES));
    let images: Vec<_> = old.iter().map(|&host| (host, sim.disk_image(host))).collect();
    stale.iter().for_each(|&host| sim.cut_power(host));
    sim.run_for(8000);
    sim.write_back();
    sim.expect_durable(false);
    sim.allow_loss(&SlotSet::FULL);
    sound.iter().for_each(|&host| sim.cut_power(host));
    images.into_iter().for_each(|(host, image)| sim.restore_disk(host, image));
    old.iter().chain(&stale).for_each(|&host| sim.start(host));
    sim.run_for(25_000);
    sim.heal();
    must_settle(&mut sim, THREE_COPIES);
    for &host in &sound {
        let mut members = sim.shard_members(host).into_iter();
        if !members.any(|it| has_logged(&sim, it, "may have the only copy")) {
            fail(&sim, &format!("the shard of host {host} has dropped one history"));
        }
    }
}

test_seeds!(a_node_with_damaged_files_rejoins, 8);
fn a_node_with_damaged_files_rejoins(seed: u64) {
    let mut sim = production(seed, [TWO_COPIES, THREE_COPIES][seed as usize % 2]);
    let host = sim.rng.below(sim.host_count() as u64) as HostId;
    sim.damage_data(host);
    sim.start(host);
    must_end_well(&mut sim);
    assert!(!sim.has_damaged_data(host));
}

test_seeds!(damaged_files_stay_while_no_other_copy_serves, 6);
fn damaged_files_stay_while_no_other_copy_serves(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    let primary = any_primary(&mut sim);
    let shard = sim.shard_members(primary);
    shard.iter().for_each(|&host| sim.kill(host));
    let damaged = shard[seed as usize % 2];
    sim.damage_data(damaged);
    sim.start(damaged);
    sim.idle_for(20_000);
    if !sim.has_damaged_data(damaged) {
        fail(&sim, "the files are gone");
    }
    must_end_well(&mut sim);
}

// A file of release 0.3.0 has no checksum, and neither has one that Redis has written since.
test_seeds!(a_wrong_shard_id_without_a_checksum_deletes_no_keys, 8);
fn a_wrong_shard_id_without_a_checksum_deletes_no_keys(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    let victim = any_primary(&mut sim);
    let shard = sim.shard_id(victim).unwrap().to_owned();
    let is_unrelated = |it: &HostId| !sim.takes_writes(*it) && sim.shard_id(*it) != Some(&shard);
    let host = hosts(&sim).find(is_unrelated).unwrap();
    let mut file = sim.copy_of_disk(host).unwrap();
    let checksum = file.find(" checksum ").unwrap();
    file.replace_range(checksum..checksum + " checksum ".len() + 16, "");
    let table = file.find(" slotVersions ").unwrap();
    let digit = table + file[table..].find(&shard).unwrap() + 20;
    // Entries of one version are ordered by their owners, so both directions matter.
    let wrong = match (&file[digit..=digit], seed % 2) {
        ("0", _) => "1",
        ("f", _) => "e",
        (_, 0) => "f",
        _ => "0",
    };
    file.replace_range(digit..=digit, wrong);
    sim.restore_old_disk(host, file);
    sim.run_for(5000);
    must_end_well(&mut sim);
}
