//! The rules of `target-sync-replicas auto`, each as a story of the first shard.
//!
//! The simulator checks every restart of a shard from its best copy: see `data/salvage.rs`.

use super::anomalies::{FIRST, KEY, PRIMARY, SECOND, ask, counts, drop_from_set, must_keep};
use super::anomalies::{read, write};
use super::slots_of_shard;
use super::{await_that, begin_with, config, fail, hosts, is_whole, must_end_well, options, state};
use crate::night::seeds;
use crate::voters::are_settled;
use tessera_cluster::{AutoRule, ClusterConfig, SyncFlaw, SyncState, SyncStatus, VoterRule};
use tessera_config::table::persistence::AppendFsync::{self, Everysec, No};
use tessera_sim::{DataOptions, HostId, Outage, Setup, Simulation};
use tessera_slot::SlotSet;

const NODE_TIMEOUT: u64 = 2000;

fn automatic(append_fsync: Option<AppendFsync>) -> DataOptions {
    DataOptions { is_automatic: true, ..options(append_fsync) }
}

/// A whole cluster of three shards, whose key is `old` on every disk. Only the script writes.
fn cluster(seed: u64, replicas: usize, append_fsync: Option<AppendFsync>) -> Simulation {
    let mut sim =
        begin_with(seed, Setup { shards: 3, replicas }, config(), automatic(append_fsync));
    await_that(&mut sim, "the voters are settled", are_settled);
    sim.stop_clients();
    write(&mut sim, PRIMARY, "old");
    sim.run_for(1500);
    sim.write_back();
    hosts(&sim).for_each(|host| sim.write_data_back(host));
    sim
}

fn status(sim: &Simulation, host: HostId) -> SyncStatus {
    sim.cluster(host).map(|node| node.sync_status()).unwrap_or_default()
}

#[track_caller]
fn await_rule(sim: &mut Simulation, rule: AutoRule, state: SyncState) {
    await_that(sim, rule.word(), |sim| {
        let status = status(sim, PRIMARY);
        (status.auto_rule, status.state) == (Some(rule), state)
    });
}

#[track_caller]
fn must_wait(sim: &mut Simulation, host: HostId) {
    if sim.run_while(6 * NODE_TIMEOUT, |sim| !sim.takes_writes(host)).is_some() {
        fail(sim, &format!("host {host} serves without a member that may have more"));
    }
}

/// The milliseconds that a write takes.
fn time_write(sim: &mut Simulation, host: HostId) -> u64 {
    let before = sim.now;
    assert_eq!(ask(sim, host, &format!("SET {KEY} new")), "+OK\r\n", "seed {}", sim.seed);
    sim.now - before
}

#[test]
fn a_shard_is_durable_only_while_it_has_a_replica() {
    for seed in seeds(2) {
        let setup = Setup { shards: 3, replicas: 0 };
        let sim = &mut setup.resumed_with_data(seed, config(), automatic(Some(No)));
        sim.stop_clients();
        write(sim, PRIMARY, "old");
        sim.run_for(3000);
        await_rule(sim, AutoRule::NoReplicas, SyncState::Off);
        assert_eq!(sim.cluster(PRIMARY).unwrap().electorate().rule, VoterRule::Primaries);

        let (replica, primary) = (sim.add_host(), sim.id(PRIMARY).unwrap());
        await_that(sim, "it takes commands", |sim| !sim.is_busy(replica));
        sim.meet(replica, PRIMARY);
        sim.run_for(2000);
        sim.command(replica, &format!("REPLICATE {primary}"));
        while !counts(sim, PRIMARY, replica) {
            time_write(sim, PRIMARY);
            assert!(sim.now < 60_000, "seed {seed}: the replica does not join");
        }
        await_rule(sim, AutoRule::AllReplicas, SyncState::Leading);

        let id = sim.id(replica).unwrap();
        sim.kill(replica);
        (0..3).for_each(|host| drop(sim.command(host, &format!("FORGET {id}"))));
        await_rule(sim, AutoRule::NoReplicas, SyncState::Off);
        assert_eq!(read(sim, PRIMARY).as_deref(), Some("new"), "seed {seed}");
    }
}

#[test]
fn slots_move_to_a_shard_while_it_gets_its_first_replica() {
    for seed in seeds(1) {
        for delay in [0, 3, 10, 30] {
            let setup = Setup { shards: 3, replicas: 1 };
            let sim = &mut begin_with(seed, setup, config(), automatic(Some(Everysec)));
            let [target, replica] = [sim.add_host(), sim.add_host()];
            for host in [target, replica] {
                await_that(sim, "it takes commands", |sim| !sim.is_busy(host));
                sim.meet(host, PRIMARY);
            }
            sim.run_for(NODE_TIMEOUT);
            let (id, slots) = (sim.id(target).unwrap(), slots_of_shard(sim, PRIMARY));
            let slots: SlotSet = slots.iter().skip(1).collect();
            assert!(sim.move_slots(PRIMARY, &slots, id), "seed {seed}");
            sim.run_for(delay);
            await_that(sim, "it takes commands", |sim| !sim.is_busy(replica));
            sim.command(replica, &format!("REPLICATE {id}"));
            await_that(sim, "they have moved", |sim| slots_of_shard(sim, target) == slots);
            must_end_well(sim);
        }
    }
}

#[test]
fn a_cache_and_a_cluster_with_an_older_member_are_asynchronous() {
    for seed in seeds(2) {
        let sim = &mut cluster(seed, 1, Some(Everysec));
        sim.expect_durable(false);
        hosts(sim).for_each(|host| sim.configure(host, |it| it.is_cache = true));
        await_rule(sim, AutoRule::Cache, SyncState::Off);

        // The older member is a replica of another shard, and counts even while it is down.
        let older = FIRST + 1;
        let flaw = sim.id(older).map(SyncFlaw::Older);
        sim.configure(older, |it| it.automatic_mode = false);
        sim.set_durable(older, false);
        sim.run_for(NODE_TIMEOUT);
        hosts(sim).for_each(|host| sim.configure(host, |it| it.is_cache = false));
        await_rule(sim, AutoRule::OlderMember, SyncState::Off);
        sim.run_for(1000);
        sim.kill(older);
        sim.shut_down(PRIMARY);
        sim.start(PRIMARY);
        sim.run_for(3 * NODE_TIMEOUT);
        for host in sim.shard_members(PRIMARY) {
            let status = status(sim, host);
            assert_eq!((status.flaw, status.state), (flaw, SyncState::Off), "seed {seed}");
        }

        sim.configure(older, |it| it.automatic_mode = true);
        sim.set_durable(older, true);
        must_keep(sim, "old");
    }
}

#[test]
fn killing_every_process_loses_nothing_even_if_the_primary_stays_away() {
    for seed in seeds(3) {
        let sim = &mut cluster(seed, 1, Some(No));
        write(sim, PRIMARY, "new");
        hosts(sim).for_each(|host| sim.kill(host));
        hosts(sim).filter(|host| *host != PRIMARY).for_each(|host| sim.start(host));
        await_that(sim, "the replica takes over", |sim| {
            state(sim, FIRST) == Some(SyncState::Leading)
        });
        must_keep(sim, "new");
        assert_eq!(sim.salvages(), 0, "seed {seed}");
    }
}

#[test]
fn after_a_power_failure_the_best_copy_serves_once_all_members_are_back() {
    for seed in seeds(3) {
        for best in [PRIMARY, SECOND] {
            // Given: only one disk has the last write.
            let sim = &mut cluster(seed, 2, Some(No));
            write(sim, PRIMARY, "new");
            sim.write_data_back(best);
            hosts(sim).for_each(|host| sim.cut_power(host));

            hosts(sim).filter(|host| *host != best).for_each(|host| sim.start(host));
            must_wait(sim, FIRST);
            assert_eq!(sim.salvages(), 2, "seed {seed}: the others have all their members");
            must_keep(sim, "new");
            assert!(status(sim, best).last_loss.is_some() && sim.takes_writes(best), "seed {seed}");
            assert_eq!(sim.salvages(), 3, "seed {seed}");
            must_end_well(sim);
        }
    }
}

#[test]
fn a_known_loss_is_reported_and_a_copy_that_returns_with_more_is_set_aside() {
    for seed in seeds(3) {
        // Given: a replica outside the set has a write that the members have lost.
        let sim = &mut cluster(seed, 2, Some(No));
        write(sim, PRIMARY, "new");
        sim.run_for(3000);
        sim.isolate(SECOND);
        await_that(sim, "it leaves the set", |sim| !counts(sim, PRIMARY, SECOND));
        sim.write_back();
        for host in [PRIMARY, FIRST] {
            sim.cut_power(host);
            sim.start(host);
        }
        await_that(sim, "the shard restarts", |sim| sim.salvages() == 1);
        let loss = [PRIMARY, FIRST].into_iter().find_map(|host| status(sim, host).last_loss);
        assert!(loss.is_some_and(|loss| loss.known_bytes > 0), "seed {seed}: {loss:?}");
        must_keep(sim, "old");
        assert!(sim.counts().set_aside > 0, "seed {seed}");
    }
}

#[test]
fn an_absent_member_is_awaited_only_if_it_has_data_files() {
    for seed in seeds(3) {
        for append_fsync in [None, Some(Everysec)] {
            let sim = &mut cluster(seed, 1, append_fsync);
            drop_from_set(sim, FIRST);
            write(sim, PRIMARY, "new");
            sim.isolate(PRIMARY);
            if append_fsync.is_some() {
                must_wait(sim, FIRST);
                must_keep(sim, "new");
            } else if sim.run_while(2 * NODE_TIMEOUT, |sim| !sim.takes_writes(FIRST)).is_none() {
                fail(sim, "the shard waits for more than two node timeouts");
            } else {
                assert!(!sim.takes_writes(PRIMARY), "seed {seed}");
                must_keep(sim, "old");
                assert!(sim.counts().set_aside > 0, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_replica_that_may_not_be_elected_does_not_keep_its_restarted_primary_down() {
    for seed in seeds(2) {
        let sim = &mut cluster(seed, 1, Some(Everysec));
        sim.configure(FIRST, |it| it.replica_no_failover = true);
        sim.cut_power(PRIMARY);
        must_keep(sim, "old");
        assert!(sim.takes_writes(PRIMARY), "seed {seed}");

        // An empty primary would replace all the data, so that is left to a person.
        sim.lose_disk(PRIMARY);
        sim.start(PRIMARY);
        must_wait(sim, PRIMARY);
        // A write without keys does not make it a copy with data.
        ask(sim, PRIMARY, "FUNCTION FLUSH");
        must_wait(sim, PRIMARY);
        sim.command(FIRST, "FAILOVER FORCE");
        must_keep(sim, "old");
    }
}

#[test]
fn writes_wait_for_a_far_or_barred_replica_only_while_no_near_one_is_in_sync() {
    for seed in seeds(2) {
        for is_far in [true, false] {
            let sim = &mut cluster(seed, 2, None);
            match is_far {
                true => sim.move_away(SECOND, 60),
                false => sim.configure(SECOND, |it| it.replica_no_failover = true),
            }
            await_rule(sim, AutoRule::NearReplicas, SyncState::Leading);
            assert!(counts(sim, PRIMARY, FIRST) && !counts(sim, PRIMARY, SECOND), "seed {seed}");
            assert_eq!(status(sim, PRIMARY).far.len(), usize::from(is_far), "seed {seed}");
            assert!(time_write(sim, PRIMARY) < 20, "seed {seed}");

            sim.kill(FIRST);
            await_that(sim, "the other one joins", |sim| {
                counts(sim, PRIMARY, SECOND) && status(sim, PRIMARY).set.len() == 2
            });
            await_rule(sim, AutoRule::AllReplicas, SyncState::Leading);
            let millis = time_write(sim, PRIMARY);
            if (millis >= 60) != is_far {
                fail(sim, &format!("a write takes {millis} ms"));
            }
            sim.start(FIRST);
            await_rule(sim, AutoRule::NearReplicas, SyncState::Leading);

            // An operator can still move the shard there.
            sim.command(SECOND, "FAILOVER");
            if sim.run_while(2000, |sim| !sim.takes_writes(SECOND)).is_none() {
                fail(sim, "the replica that was left out does not take over");
            }
            must_keep(sim, "new");
        }
    }
}

/// With named voters, the host that has their majority goes on alone. Under Redis' rule only the
/// host of a sole primary did.
#[test]
fn one_and_two_shards_on_two_hosts_need_no_person() {
    for seed in seeds(1) {
        for (shards, append_fsync) in [(1, None), (1, Some(No)), (2, None), (2, Some(No))] {
            let setup = Setup { shards, replicas: 1 };
            let config = ClusterConfig { require_full_coverage: true, ..config() };
            let sim = &mut setup.resumed_with_data(seed, config, automatic(append_fsync));
            for host in hosts(sim) {
                sim.place(host, (setup.shard_of(host) + host / shards) % 2, None);
            }
            await_that(sim, "it is whole", |sim| is_whole(sim) && are_settled(sim));
            sim.expect_durable(true);
            for outage in Outage::ALL {
                for host in [0, shards] {
                    let is_needed = has_most_voters(sim, host);
                    let has_survived = survives(sim, setup, host, outage);
                    assert_eq!(has_survived, !is_needed, "seed {seed}: {shards}, {outage:?}");
                }
            }
            assert!(append_fsync.is_none() || sim.salvages() == 0, "seed {seed}");
            hosts(sim).for_each(|host| sim.cut_power(host));
            must_end_well(sim);
        }
    }
}

fn has_most_voters(sim: &Simulation, host: HostId) -> bool {
    let voters = &sim.cluster(host).unwrap().electorate().voters;
    let votes = |it: &HostId| sim.id(*it).is_some_and(|id| voters.contains(&id));
    2 * sim.domain_of(host).into_iter().filter(votes).count() >= voters.len()
}

/// Whether all shards serve without the machine of a host. They must do so once it is back.
fn survives(sim: &mut Simulation, setup: Setup, host: HostId, outage: Outage) -> bool {
    let lost = sim.domain_of(host);
    let is_sole_primary = setup.shards == 1 && sim.takes_writes(host);
    assert!(!is_sole_primary || has_most_voters(sim, host), "a sole primary needs no replica");
    sim.lose_domain(host, outage);
    sim.run_for(4 * NODE_TIMEOUT);
    let serves = |it: &HostId| !lost.contains(it) && sim.acknowledges_writes(*it);
    let has_survived = hosts(sim).filter(serves).count() == setup.shards;
    sim.heal();
    await_that(sim, "it is whole again", |sim| is_whole(sim) && are_settled(sim));
    has_survived
}
