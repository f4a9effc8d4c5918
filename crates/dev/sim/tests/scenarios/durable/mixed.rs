//! Stock nodes in a durable cluster: its shards become asynchronous, and durable again.
//!
//! A node without the features of the bus plays Redis or Valkey. It elects and votes by Tessera's
//! asynchronous rules, so `tessera/tests/peers/durable.rs` repeats the main stories with real ones.

use super::anomalies::{FIRST, KEY, PRIMARY, SECOND, ask, counts, drop_from_set, read, write};
use super::{await_that, begin_with, config, fail, hosts, options, state};
use crate::night::seeds;
use tessera_cluster::{ClusterConfig, SyncFlaw, SyncState};
use tessera_config::table::persistence::AppendFsync::{self, Always};
use tessera_sim::{DataOptions, HostId, Setup, Simulation};

/// The primary of the last shard.
const OTHER: HostId = 2;
/// Longer than any election waits for a better replica, in milliseconds.
const LONG: u64 = 12_000;

/// A durable cluster of three copies, whose key is `old`. Only the script writes.
fn cluster(seed: u64, append_fsync: Option<AppendFsync>, least_in_sync: usize) -> Simulation {
    // Nothing but the ending then stops a replica that has long been disconnected.
    let config = ClusterConfig { replica_validity_factor: 0, ..config() };
    let options = DataOptions { least_in_sync, ..options(append_fsync) };
    let mut sim = begin_with(seed, Setup { shards: 3, replicas: 2 }, config, options);
    sim.stop_clients();
    sim.expect_durable(false);
    write(&mut sim, PRIMARY, "old");
    sim
}

/// Starts a stock node, and waits until it is a member.
fn add_stock_node(sim: &mut Simulation) -> HostId {
    let stock = sim.add_idle_host();
    sim.configure(stock, |it| (it.durable_writes, it.slot_versions) = (false, false));
    sim.set_durable(stock, false);
    sim.start(stock);
    await_that(sim, "it takes commands", |sim| !sim.is_busy(stock));
    sim.meet(stock, OTHER);
    let knows = |sim: &Simulation, view, host| {
        sim.snapshot(view).zip(sim.id(host)).is_some_and(|(view, id)| view.member(id).is_some())
    };
    await_that(sim, "it is a member", |sim| {
        hosts(sim).all(|host| knows(sim, host, stock) && knows(sim, stock, host))
    });
    sim.run_for(3000);
    stock
}

fn replicate(sim: &mut Simulation, replica: HostId, primary: HostId) {
    let id = sim.id(primary).expect("it runs");
    sim.command(replica, &format!("REPLICATE {id}"));
}

fn flaw(sim: &Simulation, host: HostId) -> Option<SyncFlaw> {
    sim.cluster(host).and_then(|node| node.sync_status().flaw)
}

fn await_asynchronous(sim: &mut Simulation, primary: HostId) {
    await_that(sim, "the shard is asynchronous", |sim| state(sim, primary) == Some(SyncState::Off));
}

/// CLUSTER FAILOVER, which must succeed at its first attempt.
fn fail_over_to(sim: &mut Simulation, replica: HostId) {
    sim.run_for(5000);
    sim.command(replica, "FAILOVER");
    if sim.run_while(2000, |sim| !sim.takes_writes(replica)).is_none() {
        fail(sim, &format!("host {replica} does not take over"));
    }
}

/// Makes a stock node the primary of the last shard.
fn add_stock_primary(sim: &mut Simulation) -> HostId {
    let stock = add_stock_node(sim);
    replicate(sim, stock, OTHER);
    fail_over_to(sim, stock);
    stock
}

fn forget(sim: &mut Simulation, host: HostId) {
    let id = sim.id(host).expect("it runs");
    sim.kill(host);
    for other in hosts(sim).filter(|other| *other != host) {
        sim.command(other, &format!("FORGET {id}"));
    }
}

/// Waits until one of these hosts serves the key, which must have this value.
#[track_caller]
fn must_serve(sim: &mut Simulation, among: &[HostId], value: &str) -> HostId {
    let deadline = sim.now + 60_000;
    while sim.now < deadline {
        sim.run_for(100);
        let Some(&host) = among.iter().find(|host| sim.takes_writes(**host)) else { continue };
        match read(sim, host) {
            Some(found) if found == value => return host,
            Some(found) => fail(sim, &format!("host {host} serves '{found}', not '{value}'")),
            None => {}
        }
    }
    fail(sim, &format!("none of {among:?} serves"));
}

#[track_caller]
fn must_wait(sim: &mut Simulation, among: &[HostId]) {
    if sim.run_while(LONG, |sim| !among.iter().any(|host| sim.takes_writes(*host))).is_some() {
        fail(sim, &format!("one of {among:?} is elected without a durable write"));
    }
}

#[test]
fn a_shard_fails_over_beside_a_stock_primary_and_becomes_durable_again() {
    for seed in seeds(4) {
        let sim = &mut cluster(seed, Some(Always), seed as usize % 2);
        let stock = add_stock_primary(sim);
        await_asynchronous(sim, PRIMARY);
        assert_eq!(flaw(sim, PRIMARY), sim.id(stock).map(SyncFlaw::Voter), "seed {seed}");

        // The last copy takes writes, whatever min-sync-replicas says.
        sim.kill(PRIMARY);
        sim.kill(SECOND);
        must_serve(sim, &[FIRST], "old");
        write(sim, FIRST, "new");

        // After a restart it knows why, before it has heard the stock node.
        sim.kill(FIRST);
        sim.start(FIRST);
        assert_eq!(flaw(sim, FIRST), sim.id(stock).map(SyncFlaw::Voter), "seed {seed}");
        sim.heal();
        must_serve(sim, &[FIRST], "new");

        fail_over_to(sim, OTHER);
        await_that(sim, "the first shard is durable", |sim| counts(sim, FIRST, PRIMARY));
        assert_eq!(flaw(sim, OTHER), sim.id(stock).map(SyncFlaw::Replica), "seed {seed}");
        forget(sim, stock);
        await_that(sim, "all are", |sim| (0..stock).all(|host| flaw(sim, host).is_none()));
        must_serve(sim, &[FIRST], "new");
    }
}

#[test]
fn a_replica_that_lacks_a_durable_write_does_not_win_wherever_the_switch_is_interrupted() {
    for seed in seeds(2) {
        for delay in [None, Some(0), Some(1), Some(2), Some(4), Some(8), Some(20), Some(3000)] {
            let sim = &mut cluster(seed, Some(Always), 0);
            let stock = add_stock_node(sim);
            drop_from_set(sim, SECOND);
            write(sim, PRIMARY, "new");

            // The stock replica gets no data, and only the primary's word about its role.
            sim.set_disk_delay(PRIMARY, 2);
            replicate(sim, stock, PRIMARY);
            sim.run_while_looking_every(1, 1000, |sim| flaw(sim, PRIMARY).is_none());
            sim.cut(PRIMARY, stock);
            if let Some(delay) = delay {
                let has_begun = |(.., text): &(_, _, String)| text.contains("Ending durable");
                sim.run_while_looking_every(1, 1000, |sim| !sim.log.iter().any(has_begun));
                sim.run_for(delay);
            }
            sim.pause(FIRST);
            sim.kill(PRIMARY);
            let is_behind = |host: &HostId| sim.offset(*host) < sim.offset(FIRST);
            let lacking: Vec<_> = [SECOND, stock].into_iter().filter(is_behind).collect();
            assert!(lacking.contains(&SECOND), "seed {seed}");
            if lacking.contains(&stock) {
                must_wait(sim, &lacking);
            }
            sim.resume(FIRST);
            must_serve(sim, &[FIRST, SECOND, stock], "new");
        }
    }
}

#[test]
fn a_replica_that_lacks_a_durable_write_waits_until_it_has_caught_up() {
    for seed in seeds(3) {
        let sim = &mut cluster(seed, Some(Always), 0);
        let stock = add_stock_node(sim);
        drop_from_set(sim, SECOND);
        write(sim, PRIMARY, "new");
        replicate(sim, stock, OTHER);
        fail_over_to(sim, stock);
        await_asynchronous(sim, PRIMARY);

        let holder = sim.id(PRIMARY).expect("it runs");
        sim.kill(FIRST);
        sim.kill(PRIMARY);
        must_wait(sim, &[SECOND]);
        let awaited = sim.cluster(SECOND).expect("it runs").sync_status().waiting_for;
        assert!(awaited.contains(&holder), "seed {seed}");

        sim.mend_network();
        sim.start(PRIMARY);
        must_serve(sim, &[PRIMARY], "new");
        await_that(sim, "it catches up", |sim| sim.offset(SECOND) == sim.offset(PRIMARY));
        sim.run_for(500);
        sim.kill(PRIMARY);
        must_serve(sim, &[SECOND], "new");
    }
}

#[test]
fn a_deposed_primary_with_a_longer_log_does_not_win() {
    for seed in seeds(3) {
        // Given: the first primary has a long write that was never committed.
        let sim = &mut cluster(seed, Some(Always), 0);
        let stock = add_stock_node(sim);
        sim.isolate(PRIMARY);
        ask(sim, PRIMARY, &format!("SET {KEY} {}", "x".repeat(5000)));
        let successor = must_serve(sim, &[FIRST, SECOND], "old");
        let holder = FIRST + SECOND - successor;
        write(sim, successor, "new");
        replicate(sim, stock, OTHER);
        fail_over_to(sim, stock);
        await_asynchronous(sim, successor);
        sim.run_for(500);
        assert!(sim.offset(PRIMARY) > sim.offset(successor), "seed {seed}");

        // When it returns as a replica of a primary that has failed.
        sim.pause(holder);
        sim.kill(successor);
        sim.mend_network();
        await_that(sim, "it is a replica", |sim| {
            sim.cluster(PRIMARY).is_some_and(|node| !node.claims().is_primary)
        });
        must_wait(sim, &[PRIMARY]);
        sim.resume(holder);
        must_serve(sim, &[PRIMARY, holder], "new");
    }
}

#[test]
fn a_shard_that_has_lost_its_data_since_fails_over_again() {
    for seed in seeds(3) {
        let sim = &mut cluster(seed, None, 0);
        write(sim, PRIMARY, &"x".repeat(5000));
        add_stock_primary(sim);
        await_asynchronous(sim, PRIMARY);
        for host in [SECOND, FIRST, PRIMARY] {
            sim.kill(host);
        }
        sim.heal();
        write(sim, PRIMARY, "new");
        sim.run_for(5000);
        sim.kill(PRIMARY);
        must_serve(sim, &[FIRST, SECOND], "new");
    }
}

#[test]
fn a_shard_that_becomes_durable_again_refuses_no_write_and_can_fail_over_at_any_moment() {
    for seed in seeds(2) {
        for writes in [0, 1, 2, 3, 5, 8, 13, 200] {
            let sim = &mut cluster(seed, None, 1);
            let stock = add_stock_node(sim);
            replicate(sim, stock, PRIMARY);
            await_asynchronous(sim, PRIMARY);
            write(sim, PRIMARY, "new");
            sim.run_for(3000);

            forget(sim, stock);
            sim.run_while_looking_every(1, 1000, |sim| {
                flaw(sim, PRIMARY) != Some(SyncFlaw::NotYet)
            });
            for _ in 0..writes {
                assert_eq!(ask(sim, PRIMARY, &format!("SET {KEY} new")), "+OK\r\n", "seed {seed}");
            }
            assert!(writes < 200 || counts(sim, PRIMARY, FIRST), "seed {seed}");
            sim.kill(PRIMARY);
            must_serve(sim, &[FIRST, SECOND], "new");
        }
    }
}

#[test]
fn a_shard_stays_asynchronous_while_its_first_witnesses_are_missing() {
    for seed in seeds(3) {
        let sim = &mut cluster(seed, None, 1);
        let stock = add_stock_node(sim);
        replicate(sim, stock, PRIMARY);
        await_asynchronous(sim, PRIMARY);
        sim.isolate(PRIMARY);
        forget(sim, stock);
        sim.run_for(200);
        assert_eq!(flaw(sim, PRIMARY), Some(SyncFlaw::NotYet), "seed {seed}");
        assert_eq!(ask(sim, PRIMARY, &format!("SET {KEY} new")), "+OK\r\n", "seed {seed}");
        sim.mend_network();
        await_that(sim, "the shard is durable", |sim| counts(sim, PRIMARY, FIRST));
    }
}

#[test]
fn a_shard_fails_over_wherever_its_switch_for_a_stock_primary_is_interrupted() {
    for seed in seeds(1) {
        for delay in [0, 1, 2, 4, 8, 20] {
            let sim = &mut cluster(seed, Some(Always), 1);
            sim.set_disk_delay(PRIMARY, 2);
            add_stock_primary(sim);
            sim.run_while_looking_every(1, 1000, |sim| flaw(sim, PRIMARY).is_none());
            sim.run_for(delay);
            sim.kill(PRIMARY);
            let successor = must_serve(sim, &[FIRST, SECOND], "old");
            await_asynchronous(sim, successor);
        }
    }
}

#[test]
fn a_durable_write_outlasts_random_faults_and_switches() {
    for seed in seeds(4) {
        let sim = &mut cluster(seed, Some(Always), seed as usize % 2);
        let stock = add_stock_node(sim);
        drop_from_set(sim, SECOND);
        write(sim, PRIMARY, "new");
        for _ in 0..30 {
            let (host, other) = (sim.rng.below(9) as HostId, sim.rng.below(3) as HostId);
            match sim.rng.below(8) {
                0 | 1 => {
                    let primary =
                        sim.shard_members(other).into_iter().find(|it| sim.takes_writes(*it));
                    primary.into_iter().for_each(|primary| replicate(sim, stock, primary));
                }
                2 => sim.kill(host),
                3 => sim.kill([PRIMARY, FIRST, SECOND][other]),
                4 => sim.cut(host, other),
                5 => drop(sim.command(host, "FAILOVER")),
                _ => hosts(sim).for_each(|host| sim.start(host)),
            }
            let time = [2, 50, 500, 4000][sim.rng.below(4) as usize];
            sim.run_for(time);
        }
        sim.heal();
        sim.run_for(LONG);
        let shard = sim.shard_members(stock);
        if sim.cluster(stock).is_some_and(|node| !node.claims().slots.is_empty()) {
            fail_over_to(sim, shard[0]);
            sim.run_for(3000);
        }
        forget(sim, stock);
        await_that(sim, "all are durable", |sim| (0..stock).all(|host| flaw(sim, host).is_none()));
        must_serve(sim, &[PRIMARY, FIRST, SECOND], "new");
    }
}
