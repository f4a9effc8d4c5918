//! Full caches under faults, with greedy clients: only data evicts keys or causes OOM replies.
//!
//! This is a program of its own, because its nodes need the allocator that counts.

#[allow(unused, reason = "the scenarios use the rest")]
#[path = "scenarios/night.rs"]
mod night;

use night::{FEW, seeds};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use tessera_cluster::{ClusterConfig, ViewRole};
use tessera_config::table::memory::MaxmemoryPolicy::{self, *};
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{Bug, CacheOptions, Counts, DataOptions, HostId, Rule, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

#[global_allocator]
static ALLOCATOR: tessera_store::CountingAlloc = tessera_store::CountingAlloc;

const DEFAULT_SEEDS: u64 = 30;
/// Fewer than have counters of their own in `tessera_memory`.
const MOST_THREADS: usize = 64;
const SETUP: Setup = Setup { shards: 3, replicas: 1 };
const POLICIES: [MaxmemoryPolicy; 5] =
    [AllkeysLru, Noeviction, AllkeysRandom, VolatileLru, AllkeysLfu];
/// The number of names for the keys that fill a slot.
const NAMES: u64 = 30;
/// All nodes must agree, and have the same data, within this many milliseconds after the faults.
const SAME_WITHIN: u64 = 60_000;
/// It allocates several times `maxmemory`. Requests are split at spaces, so it has tabs.
const SCRIPT: &str = "local\tt={}for\ti=1,40\tdo\t\
                      t[i]=string.rep('x',1e4+i)..(redis.call('GET',KEYS[1])or'')end\treturn\tt";

/// A run, and the events that show that it has tested something.
struct Run {
    sim: Simulation,
    tags: Vec<String>,
    saves: u64,
    unread_bytes: usize,
}

impl Run {
    fn begin(seed: u64, bug: Option<Bug>) -> Run {
        let config = ClusterConfig {
            node_timeout: 2000,
            allow_replica_migration: false,
            ..ClusterConfig::default()
        };
        let policy = POLICIES[seed as usize % POLICIES.len()];
        let options = DataOptions {
            clients: 3,
            backlog: if seed.is_multiple_of(3) { 0 } else { 1 << 20 },
            value_bytes: if seed.is_multiple_of(2) { 20 } else { 3000 },
            spill_limit: (seed % 4 == 3).then_some(10 << 20),
            cache: Some(CacheOptions { maxmemory: (64 + seed % 7 * 8) << 10, policy }),
            bug,
            ..DataOptions::default()
        };
        let mut sim = SETUP.resumed_with_data(seed, config, options);
        sim.run_for(3000);
        Run { tags: sim.keys_in_use(), sim, saves: 0, unread_bytes: 0 }
    }

    /// A hash tag, and a node that serves it.
    fn pick(&mut self) -> Option<(String, HostId)> {
        let tag = self.tags[self.sim.rng.below(self.tags.len() as u64) as usize].clone();
        let slot = Slot::of_key(tag.as_bytes());
        let owns = |host: &HostId| {
            let view = self.sim.cluster(*host).and_then(|cluster| cluster.routing_view());
            view.is_some_and(|view| view.is_mine(slot))
        };
        Some((tag, (0..SETUP.nodes()).find(owns)?))
    }

    /// Writes values of up to 6 kB, half of which may be evicted under a volatile policy.
    fn fill(&mut self, count: usize) {
        for _ in 0..count {
            let Some((tag, host)) = self.pick() else { continue };
            let name = self.sim.rng.below(NAMES);
            let value = "v".repeat(1 + self.sim.rng.below(6000) as usize);
            let line = match self.sim.rng.below(20) {
                0 => format!("DEL {{{tag}}}{name}"),
                1..10 => format!("SET {{{tag}}}{name} {value}"),
                _ => format!("SET {{{tag}}}{name} {value} EX 10000000"),
            };
            self.sim.order(host, &line);
        }
    }

    /// Takes much working memory on one node, and writes nothing.
    fn be_greedy(&mut self) {
        let Some((tag, host)) = self.pick() else { return };
        let keys: Vec<String> = (0..4 * NAMES).map(|n| format!("{{{tag}}}{}", n % NAMES)).collect();
        let read = format!("MGET {}", keys.join(" "));
        let write = format!("SET {} {}", keys[0], "w".repeat(50_000));
        let lines = match self.sim.rng.below(5) {
            0 => vec![read; 3],
            1 => vec![format!("EVAL_RO {SCRIPT} 1 {}", keys[0])],
            2 => vec!["MULTI".to_owned(), read.clone(), read, "EXEC".to_owned()],
            // The transaction stays queued.
            3 => vec!["MULTI".to_owned(), write.clone(), write.clone(), write],
            _ => return self.saves += u64::from(self.sim.begin_save(host)),
        };
        self.unread_bytes += self.sim.ask_without_reading(host, &lines);
    }

    fn move_slot(&mut self) -> Option<bool> {
        let (tag, from) = self.pick()?;
        let (members, id) = (self.sim.snapshot(from)?.members, self.sim.id(from)?);
        let others = members.iter().filter(|it| it.role == ViewRole::Primary && it.id != id);
        let to = others.cycle().nth(self.sim.rng.below(2) as usize)?.id;
        Some(self.sim.move_slots(from, &SlotSet::from_iter([Slot::of_key(tag.as_bytes())]), to))
    }

    /// Everything at once: writes, greedy clients, slot moves and faults.
    fn suffer(&mut self) {
        self.fill(120);
        for _ in 0..12 {
            self.fill(8);
            self.be_greedy();
            if self.sim.rng.below(3) == 0 {
                self.move_slot();
            }
            let pause = self.sim.rng.below(700);
            self.sim.run_for(pause);
            self.sim.one_fault();
        }
        self.sim.heal();
        self.sim.run_for(3000);
        self.sim.stop_clients();
        self.settle();
    }

    fn settle(&mut self) {
        self.sim.run_for(1500);
        let is_unsettled = |sim: &Simulation| disagreement(sim).is_some() || sim.migrations() > 0;
        let settled = self.sim.run_while_looking_every(250, SAME_WITHIN, is_unsettled);
        assert!(settled.is_some(), "seed {}: {:?}", self.sim.seed, disagreement(&self.sim));
        self.sim.expect_convergence(SAME_WITHIN);
    }

    /// On full nodes, greedy clients and a full resync must not add a single byte of data.
    fn read_only(&mut self) {
        let seed = self.sim.seed;
        self.fill(120);
        self.settle();
        let primaries = Vec::from_iter((0..SETUP.nodes()).filter(|&it| self.sim.takes_writes(it)));
        let figures = |sim: &Simulation| -> Vec<_> {
            primaries.iter().map(|&host| sim.cache_figures(host).expect("it runs")).collect()
        };
        let (before, evicted) = (figures(&self.sim), self.sim.counts().evicted);
        assert!(before.iter().any(|figures| figures.served_keys > 0), "seed {seed}");
        let replica = (0..SETUP.nodes()).find(|host| !primaries.contains(host)).expect("one is");
        self.sim.kill(replica);
        self.sim.start(replica);
        for _ in 0..12 {
            self.be_greedy();
            self.sim.run_for(100);
        }
        self.settle();
        for (before, after) in before.iter().zip(figures(&self.sim)) {
            let is_same = after.served_keys == before.served_keys && after.data <= before.data;
            assert!(is_same, "seed {seed}: {before:?} has become {after:?}");
        }
        assert_eq!(self.sim.counts().evicted, evicted, "seed {seed}");
        // The digests, which were compared, leave out the keys that expire.
        for &primary in &primaries {
            let keys = |host| self.sim.cache_figures(host).map(|figures| figures.keys);
            let members = self.sim.shard_members(primary);
            assert!(members.into_iter().all(|host| keys(host) == keys(primary)), "seed {seed}");
        }
    }
}

fn run(seed: u64) -> Run {
    let mut run = Run::begin(seed, None);
    run.suffer();
    run.read_only();
    assert_eq!(run.sim.verdict().first(), None, "seed {seed}");
    run
}

#[test]
fn only_data_evicts() {
    for seed in seeds(FEW) {
        let Run { sim, unread_bytes, .. } = run(seed);
        let Counts { evicted, out_of_memory, .. } = sim.counts();
        assert!(evicted + out_of_memory > 0 && unread_bytes > 0, "seed {seed}: {:?}", sim.counts());
    }
}

/// A primary is replaced while one slot leaves it and another arrives, and then restarts.
#[test]
fn a_primary_that_is_replaced_between_two_moves_becomes_a_replica() {
    let Run { sim, .. } = run(50_774);
    let members = sim.snapshot(0).expect("it runs").members;
    assert_eq!(members.iter().filter(|it| it.role == ViewRole::Primary).count(), SETUP.shards);
}

/// A slot with values of very different sizes leaves while a snapshot still needs it.
#[test]
fn a_slot_that_only_a_snapshot_keeps_evicts_nothing() {
    assert!(run(71_937).saves > 0);
}

#[test]
fn a_run_with_eviction_is_a_function_of_its_seed() {
    let story = || {
        let Run { sim, .. } = run(2);
        let figures = Vec::from_iter((0..SETUP.nodes()).map(|host| sim.cache_figures(host)));
        (sim.counts(), sim.data_fingerprint(), figures, sim.log)
    };
    assert_eq!(story(), story());
}

#[test]
fn the_oracle_finds_working_memory_that_counts_as_data() {
    for (seed, what) in [(5, "evicts"), (1, "replies OOM")] {
        let mut run = Run::begin(seed, Some(Bug::CountsWorkingMemory));
        run.fill(60);
        (0..10).for_each(|_| run.be_greedy());
        run.fill(10);
        let verdict = run.sim.verdict();
        let is_found = verdict.iter().any(|it| it.rule == Rule::Eviction && it.text.contains(what));
        assert!(is_found, "seed {seed}: {verdict:?}");
    }
}

/// Runs on all cores, and goes on after a failure. The threads are reused, because only the first
/// ones of a process have counters of their own.
#[test]
#[ignore = "full tier: long"]
fn sweep() {
    let (seeds, next) = (seeds(DEFAULT_SEEDS), AtomicUsize::new(0));
    let work = || {
        let (mut failed, mut sums) = (Vec::new(), [0; 5]);
        while let Some(&seed) = seeds.get(next.fetch_add(1, Relaxed)) {
            let Ok(Run { sim, saves, .. }) = std::panic::catch_unwind(|| run(seed)) else {
                failed.push(seed);
                continue;
            };
            let Counts { evicted, out_of_memory, loads, moved, .. } = sim.counts();
            let events = [evicted, out_of_memory, loads, moved, saves];
            sums.iter_mut().zip(events).for_each(|(sum, count)| *sum += count);
        }
        (failed, sums)
    };
    let cores = thread::available_parallelism().map_or(1, usize::from).min(MOST_THREADS);
    let results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|it| it.join().expect("failures are caught")).collect()
    });
    let sums = [0, 1, 2, 3, 4].map(|at| results.iter().map(|(_, sums)| sums[at]).sum::<u64>());
    println!("evictions, OOM replies, full resyncs, slot moves and saves: {sums:?}");
    let failed: Vec<u64> = results.into_iter().flat_map(|(failed, _)| failed).collect();
    assert!(failed.is_empty(), "these of {} seeds have failed: {failed:?}", seeds.len());
    assert!(night::are_few(&seeds) || !sums.contains(&0), "too few events: {sums:?}");
}
