//! A primary hands its role over. No copy that can be reached needs a full resync, and every pop
//! that survives delivers its element.

use super::anomalies::{FIRST, PRIMARY, SECOND, ask};
use super::sick_hosts::{THREE_COPIES, any_primary, production, replicas_of};
use super::{await_that, begin_with, fail, is_whole, must_end_well, options, state};
use crate::night::{number, test_seeds};
use tessera_cluster::{ClusterConfig, SyncState};
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{Call, DataOptions, HostId, Plane, Setup, Sickness, Simulation, Workload};
use tessera_slot::Slot;

const SETUP: Setup = Setup { shards: 3, replicas: 2 };
const REPLICAS: [HostId; 2] = [FIRST, SECOND];
/// A node of another shard, whose proxy port the workers may use.
const PROXY: HostId = 1;
const JOBS: usize = 40;

/// The first shard, with three copies and `min-sync-replicas 1`, and a queue of jobs in it.
struct Shard {
    sim: Simulation,
    queue: String,
    is_proxied: bool,
    pops: Vec<Call>,
    /// The full resyncs before the story.
    resyncs: u64,
}

impl Shard {
    /// The workers use the proxy port in every other run.
    fn new(seed: u64) -> Shard {
        let is_proxied = seed % 2 == 1;
        let workload = if is_proxied { Workload::Transactions } else { Workload::Strict };
        let options =
            DataOptions { least_in_sync: 1, workload, ..options(Some(AppendFsync::Always)) };
        let config = ClusterConfig { allow_replica_migration: false, ..ClusterConfig::default() };
        let mut sim = begin_with(seed, SETUP, config, options);
        sim.prints_log = number("TESSERA_SIM_SEED").is_some();
        sim.run_for(3000);
        let is_first = |slot: &Slot| usize::from(slot.number()) < SETUP.slots_of(1).0;
        let slot = sim.slots_in_use().into_iter().find(is_first).expect("clients use each shard");
        let queue = format!("{{{}}}jobs", slot.tag());
        let jobs: Vec<String> = (0..JOBS).map(|job| format!("job-{job}")).collect();
        let pushed = ask(&mut sim, PRIMARY, &format!("LPUSH {queue} {}", jobs.join(" ")));
        assert_eq!(pushed, format!(":{JOBS}\r\n"));
        let resyncs = sim.counts().full_syncs;
        let mut shard = Shard { sim, queue, is_proxied, pops: Vec::new(), resyncs };
        shard.pop();
        shard.await_replies();
        shard
    }

    /// As [`Shard::new`], but only the workers write, so a pop is the first command to be held.
    fn quiet(seed: u64) -> Shard {
        let mut shard = Shard::new(seed);
        shard.sim.stop_clients();
        shard.sim.run_for(2000);
        shard
    }

    /// A new worker asks for a job.
    fn pop(&mut self) -> Call {
        let host = if self.is_proxied { PROXY } else { PRIMARY };
        let call = self.sim.call(host, &format!("BRPOP {} 0", self.queue), self.is_proxied);
        self.pops.push(call);
        self.sim.run_for(50);
        call
    }

    fn silence(&mut self, from: HostId, to: HostId) {
        self.sim.silence(from, to, Plane::Data);
    }

    fn successor(&self) -> Option<HostId> {
        REPLICAS.into_iter().find(|host| self.sim.takes_writes(*host))
    }

    /// Workers keep coming until a replica has taken over.
    #[track_caller]
    fn pop_until_replaced(&mut self) -> HostId {
        while self.successor().is_none() {
            if self.pops.len() == JOBS {
                fail(&self.sim, "no replica takes over");
            }
            self.pop();
            self.sim.run_for(250);
        }
        self.await_successor()
    }

    /// Waits until a replica has taken over, and acknowledges writes.
    #[track_caller]
    fn await_successor(&mut self) -> HostId {
        await_that(&mut self.sim, "a replica has taken over", |sim| {
            REPLICAS.iter().any(|host| sim.takes_writes(*host))
        });
        let successor = self.successor().expect("it has just been seen");
        let probe = self.sim.call(successor, &format!("SET {}:probe 1", self.queue), false);
        await_that(&mut self.sim, "it replies", |sim| sim.reply_of(probe).is_some());
        assert_eq!(self.sim.reply_of(probe).unwrap(), "+OK\r\n", "seed {}", self.sim.seed);
        successor
    }

    #[track_caller]
    fn await_replies(&mut self) -> Vec<String> {
        let pops = &self.pops;
        await_that(&mut self.sim, "all workers have replies", |sim| {
            pops.iter().all(|pop| sim.reply_of(*pop).is_some())
        });
        pops.iter().filter_map(|pop| self.sim.reply_of(*pop)).collect()
    }

    /// Each job must be with one worker or still in the queue. Returns the workers' errors.
    #[track_caller]
    fn must_have_every_job(&mut self, primary: HostId) -> Vec<String> {
        let mut replies = self.await_replies();
        let left = ask(&mut self.sim, primary, &format!("LRANGE {} 0 -1", self.queue));
        let all = replies.concat() + &left;
        if let Some(job) = (0..JOBS).find(|job| all.matches(&format!("job-{job}\r")).count() != 1) {
            fail(&self.sim, &format!("job {job} is lost or doubled: {replies:?}"));
        }
        replies.retain(|reply| reply.starts_with('-') && !reply.starts_with("-MOVED"));
        replies
    }

    #[track_caller]
    fn must_have_had_no_resync(&self) {
        if self.sim.counts().full_syncs != self.resyncs {
            fail(&self.sim, "a copy has needed a full resync");
        }
    }

    /// No worker may have had an error, and no copy a full resync, when all are in sync again.
    #[track_caller]
    fn must_end_cleanly(mut self, successor: HostId) {
        let errors = self.must_have_every_job(successor);
        if !errors.is_empty() {
            fail(&self.sim, &format!("workers have had errors: {errors:?}"));
        }
        must_end_well(&mut self.sim);
        self.must_have_had_no_resync();
    }
}

test_seeds!(a_slow_disk_costs_no_resync_and_no_job, 8);
fn a_slow_disk_costs_no_resync_and_no_job(seed: u64) {
    let mut shard = Shard::new(seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    if seed % 4 >= 2 {
        // Its promise to the successor takes as long.
        shard.sim.set_disk_delay(PRIMARY, 4000);
    }
    let successor = shard.pop_until_replaced();
    shard.must_end_cleanly(successor);
}

test_seeds!(a_primary_that_stalls_after_its_replacement_still_delivers_its_jobs, 4);
fn a_primary_that_stalls_after_its_replacement_still_delivers_its_jobs(seed: u64) {
    let mut shard = Shard::quiet(seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.pop();
    shard.sim.run_for(200);
    shard.pop();
    await_that(&mut shard.sim, "the primary follows its successor", |sim| {
        state(sim, PRIMARY) == Some(SyncState::InSync)
    });
    // The record that removes it from the set arrives before the successor's report.
    shard.sim.set_disk_delay(PRIMARY, 6000);
    let successor = shard.await_successor();
    shard.must_end_cleanly(successor);
}

test_seeds!(a_manual_failover_from_a_slow_disk_costs_no_job, 4);
fn a_manual_failover_from_a_slow_disk_costs_no_job(seed: u64) {
    let mut shard = Shard::new(seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.pop();
    shard.sim.command(FIRST, "FAILOVER");
    let successor = shard.pop_until_replaced();
    shard.must_end_cleanly(successor);
}

test_seeds!(the_successor_waits_for_a_write_that_it_lacks, 4);
fn the_successor_waits_for_a_write_that_it_lacks(seed: u64) {
    let mut shard = Shard::quiet(seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.pop();
    shard.sim.run_for(2400);
    REPLICAS.into_iter().for_each(|replica| shard.silence(PRIMARY, replica));
    shard.pop();
    await_that(&mut shard.sim, "writes are paused", |sim| sim.has_paused_writes(PRIMARY));
    shard.sim.run_for(200);
    shard.sim.mend_network();
    let successor = shard.await_successor();
    shard.must_end_cleanly(successor);
}

test_seeds!(the_successor_finishes_a_long_command_first, 8);
fn the_successor_finishes_a_long_command_first(seed: u64) {
    let mut shard = Shard::quiet(2 * seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.pop();
    shard.sim.run_for(2400);
    let millis = 2500 + 1000 * (seed % 8);
    REPLICAS.into_iter().for_each(|replica| shard.sim.hold_stream(replica, millis));
    shard.pop();
    let successor = shard.await_successor();
    shard.must_end_cleanly(successor);
}

test_seeds!(replies_wait_for_a_successor_whose_only_replica_is_busy, 4);
fn replies_wait_for_a_successor_whose_only_replica_is_busy(seed: u64) {
    let mut shard = Shard::quiet(seed);
    shard.sim.set_patience(30_000);
    shard.sim.hold_stream(SECOND, 26_000);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.pop();
    await_that(&mut shard.sim, "writes are paused", |sim| sim.has_paused_writes(PRIMARY));
    // The old primary cannot stand in for the busy replica.
    shard.silence(PRIMARY, FIRST);
    shard.sim.run_for(20_000);
    assert_eq!(shard.sim.reply_of(shard.pops[1]), None, "seed {seed}");
    assert_eq!(shard.must_have_every_job(FIRST), [""; 0], "seed {seed}");
    must_end_well(&mut shard.sim);
}

test_seeds!(the_successor_fetches_the_end_of_the_log_from_its_sibling, 4);
fn the_successor_fetches_the_end_of_the_log_from_its_sibling(seed: u64) {
    let mut shard = Shard::quiet(seed);
    // The second replica leaves the set, but still gets the stream.
    shard.silence(SECOND, PRIMARY);
    await_that(&mut shard.sim, "one replica has left the set", |sim| {
        sim.cluster(PRIMARY).is_some_and(|it| it.sync_status().set.len() == 2)
    });
    shard.silence(PRIMARY, FIRST);
    shard.silence(FIRST, PRIMARY);
    // No lease covers this pop.
    shard.sim.run_for(600);
    let pop = shard.pop();
    assert!(shard.sim.offset(SECOND) > shard.sim.offset(FIRST), "seed {seed}");
    assert_eq!(shard.await_successor(), FIRST);
    assert_eq!(shard.must_have_every_job(FIRST), [""; 0], "seed {seed}");
    assert!(shard.sim.reply_of(pop).is_some_and(|reply| reply.contains("job-1")), "seed {seed}");
    shard.must_have_had_no_resync();
    must_end_well(&mut shard.sim);
}

test_seeds!(only_the_pops_that_the_successor_lacks_fail, 4);
fn only_the_pops_that_the_successor_lacks_fail(seed: u64) {
    let mut shard = Shard::quiet(seed);
    REPLICAS.into_iter().for_each(|replica| shard.silence(replica, PRIMARY));
    let survivor = shard.pop();
    REPLICAS.into_iter().for_each(|replica| shard.silence(PRIMARY, replica));
    shard.pop();
    let begun = shard.sim.now;
    let successor = shard.await_successor();
    assert!(shard.sim.now - begun < 7000, "seed {seed}: it has waited for a dead link");
    let errors = shard.must_have_every_job(successor);
    assert!(matches!(&errors[..], [error] if error.starts_with("-UNCOMMITTED")), "{errors:?}");
    assert!(shard.sim.reply_of(survivor).is_some_and(|reply| reply.contains("job-1")));
    shard.must_have_had_no_resync();
    must_end_well(&mut shard.sim);
}

test_seeds!(a_pop_outlasts_a_primary_that_is_marked_as_failed, 8);
fn a_pop_outlasts_a_primary_that_is_marked_as_failed(seed: u64) {
    let mut shard = Shard::quiet(seed);
    REPLICAS.into_iter().for_each(|replica| shard.silence(replica, PRIMARY));
    if seed % 4 >= 2 {
        // No lease covers this pop, and the successor has no stamp either.
        shard.sim.run_for(600);
    }
    shard.pop();
    shard.sim.pause(PRIMARY);
    let successor = shard.await_successor();
    shard.sim.run_for(3000);
    shard.sim.mend_network();
    shard.sim.resume(PRIMARY);
    shard.must_end_cleanly(successor);
}

test_seeds!(a_pop_outlasts_a_long_partition, 4);
fn a_pop_outlasts_a_long_partition(seed: u64) {
    let mut shard = Shard::quiet(2 * seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.sim.set_disk_delay(PRIMARY, 4000);
    shard.pop();
    shard.sim.isolate(PRIMARY);
    let successor = shard.await_successor();
    shard.sim.run_for(40_000);
    shard.sim.mend_network();
    assert_eq!(shard.must_have_every_job(successor), [""; 0], "seed {seed}");
    must_end_well(&mut shard.sim);
}

test_seeds!(a_pop_that_takes_effect_below_the_minimum_delivers_its_job, 4);
fn a_pop_that_takes_effect_below_the_minimum_delivers_its_job(seed: u64) {
    let mut shard = Shard::quiet(seed);
    REPLICAS.into_iter().for_each(|replica| shard.sim.pause(replica));
    let write = shard.sim.call(PRIMARY, &format!("SET {}:other 1", shard.queue), false);
    shard.pop();
    assert_eq!(shard.must_have_every_job(PRIMARY), [""; 0], "seed {seed}");
    let refusal = shard.sim.reply_of(write).unwrap_or_default();
    assert!(refusal.starts_with("-UNCOMMITTED"), "seed {seed}: {refusal}");
    REPLICAS.into_iter().for_each(|replica| shard.sim.resume(replica));
    must_end_well(&mut shard.sim);
}

test_seeds!(a_proxy_port_waits_for_a_pop_as_long_as_its_node_answers, 4);
fn a_proxy_port_waits_for_a_pop_as_long_as_its_node_answers(seed: u64) {
    let mut shard = Shard::quiet(2 * seed + 1);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.sim.set_disk_delay(PRIMARY, 200_000);
    let pop = shard.pop();
    let successor = shard.await_successor();
    shard.sim.run_for(20_000);
    // Its own port gets no error either, although its pause has lasted too long.
    let read = shard.sim.call(PRIMARY, &format!("LLEN {}", shard.queue), true);
    shard.sim.run_for(1000);
    assert_eq!([pop, read].map(|it| shard.sim.reply_of(it)), [None, None], "seed {seed}");
    shard.sim.run_for(20_000);
    assert_eq!(shard.must_have_every_job(successor), [""; 0], "seed {seed}");
}

test_seeds!(a_dead_host_keeps_no_worker_of_a_proxy_port, 2);
fn a_dead_host_keeps_no_worker_of_a_proxy_port(seed: u64) {
    let mut shard = Shard::quiet(2 * seed + 1);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    let pop = shard.pop();
    shard.sim.isolate(PRIMARY);
    shard.sim.run_for(31_000);
    let reply = shard.sim.reply_of(pop).unwrap_or_default();
    assert!(reply.starts_with("-UNCOMMITTED"), "seed {seed}: {reply}");
}

test_seeds!(a_primary_whose_disk_hangs_holds_no_writer_forever, 2);
fn a_primary_whose_disk_hangs_holds_no_writer_forever(seed: u64) {
    let mut shard = Shard::quiet(2 * seed);
    shard.sim.sicken(PRIMARY, Sickness::SlowDisk);
    shard.sim.set_disk_delay(PRIMARY, 3_600_000);
    let write = shard.sim.call(PRIMARY, &format!("SET {}:other 1", shard.queue), false);
    shard.pop();
    await_that(&mut shard.sim, "writes are paused", |sim| sim.has_paused_writes(PRIMARY));
    shard.pop();
    shard.await_successor();
    shard.sim.run_for(16_000);
    // Any client makes the node look at its pulse.
    ask(&mut shard.sim, PRIMARY, "PING");
    shard.sim.run_for(100);
    let reply = |sim: &Simulation, call| sim.reply_of(call).unwrap_or_default();
    assert!(reply(&shard.sim, write).starts_with("-UNCOMMITTED"), "seed {seed}");
    assert!(reply(&shard.sim, shard.pops[2]).starts_with("-CLUSTERDOWN"), "seed {seed}");
    // The pop that has run waits five minutes for its disk.
    assert_eq!(reply(&shard.sim, shard.pops[1]), "", "seed {seed}");
    shard.sim.run_for(285_000);
    ask(&mut shard.sim, PRIMARY, "PING");
    let replies = shard.await_replies();
    assert!(replies[1].starts_with("-UNCOMMITTED"), "{replies:?}");
}

test_seeds!(a_wrong_clock_costs_no_resync, 4);
fn a_wrong_clock_costs_no_resync(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let primary = any_primary(&mut sim);
    let (replicas, resyncs) = (replicas_of(&sim, primary), sim.counts().full_syncs);
    // The oracle would miss the keys that expire until the primary has moved.
    sim.expect_durable(false);
    sim.sicken(primary, Sickness::WrongClock);
    await_that(&mut sim, "a replica has taken over", |sim| {
        replicas.iter().any(|replica| sim.takes_writes(*replica))
    });
    await_that(&mut sim, "all copies are in sync", is_whole);
    assert_eq!(sim.counts().full_syncs, resyncs, "seed {seed}");
}

test_seeds!(lossy_links_cost_the_other_replica_no_resync, 12);
fn lossy_links_cost_the_other_replica_no_resync(seed: u64) {
    let mut shard = Shard::new(2 * seed);
    shard.sim.sicken(PRIMARY, Sickness::LossyLinks);
    await_that(&mut shard.sim, "a replica has taken over", |sim| {
        REPLICAS.iter().any(|host| sim.takes_writes(*host))
    });
    // The old primary may have writes that it could not send in time, so it is kept away.
    REPLICAS.into_iter().for_each(|replica| shard.silence(PRIMARY, replica));
    shard.await_successor();
    shard.must_have_had_no_resync();
    must_end_well(&mut shard.sim);
}
