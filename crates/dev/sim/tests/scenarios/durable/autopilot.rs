//! Autopilot under random faults, with lost disks and changing shapes. Nobody repairs anything.

use super::nemesis::Nemesis;
use super::{WHOLE_WITHIN, fail, hosts, must_be_safe, must_end_well, options, pick, sweep};
use crate::autopilot::skew::{LIMIT, add_tenants, peak};
use crate::autopilot::{MACHINES, config, flaw, must_settle, must_stand_still, settle};
use crate::autopilot::{start_all, status, want};
use crate::night::{are_few, number, seeds};
use std::collections::{BTreeMap, BTreeSet};
use tessera_cluster::SlotUsage;
use tessera_config::table::persistence::AppendFsync;
use tessera_resp::Value;
use tessera_sim::{DataOptions, HostId, Rng, Setup, Simulation, Workload};

/// The operator's changes in a run...
const CHANGES: usize = 3;
/// ...each after at most this many milliseconds of faults. A long fault adds to that.
const FAULTS_FOR: u64 = 3000;
/// A cluster that has its shape is watched for longer than a node takes to be stable.
const WATCHED_FOR: u64 = 17_000;
/// A slow disk that gets no more writes counts as slow for 120 s. A primary that was impaired rests
/// for 30 s, and its host gets no primary for another 30 s.
const SICK_FOR: u64 = 180_000;
/// Balancing for load waits longer after each round.
const BALANCES_WITHIN: u64 = 300_000;

struct Run {
    shape: Setup,
    /// The names of the nodes whose disks were replaced.
    destroyed: BTreeSet<String>,
    has_drained: bool,
    /// The slots have uneven bytes and load.
    is_skewed: bool,
    is_durable: bool,
}

/// A shape that leaves one of these nodes as a spare.
fn random_shape(rng: &mut Rng, nodes: usize) -> Setup {
    let replicas = pick(rng, &[0, 1, 1, 1, 1, 1, 2, 2]);
    let most = ((nodes - 1) / (1 + replicas)).min(4);
    Setup { shards: 1 + rng.below(most as u64) as usize, replicas }
}

/// A variable of a host's nodes.conf; empty if there is none.
fn variable(sim: &Simulation, host: HostId, name: &str) -> String {
    let file = sim.copy_of_disk(host).unwrap_or_default();
    file.split_whitespace().skip_while(|word| *word != name).nth(1).unwrap_or("").to_owned()
}

/// The fields of the newest record of each register in a variable, on any disk.
fn newest_records(sim: &Simulation, name: &str) -> Vec<Vec<String>> {
    let texts: Vec<String> = hosts(sim).map(|host| variable(sim, host, name)).collect();
    let registers = texts.iter().flat_map(|text| text.split(','));
    let mut all: Vec<Vec<String>> =
        registers.map(|it| it.split('/').map(Into::into).collect()).collect();
    all.retain(|fields| fields.len() == 9);
    all.sort_by_key(|it| {
        (it[3].parse::<u64>().unwrap(), it[4].clone(), it[5].parse::<u64>().unwrap())
    });
    let newest: BTreeMap<_, _> = all.into_iter().map(|it| (it[0].clone(), it)).collect();
    newest.into_values().collect()
}

impl Run {
    fn change(&mut self, sim: &mut Simulation) {
        let nodes = sim.host_count();
        let host = sim.rng.below(nodes as u64) as HostId;
        match sim.rng.below(9) {
            0 => self.replace_disk(sim, host),
            1 => sim.domain_of(host).into_iter().for_each(|it| self.replace_disk(sim, it)),
            2 => {
                sim.heal();
                sim.kill(host);
                let millis = 2000 + sim.rng.below(8000);
                sim.endure(millis);
            }
            3 if !self.has_drained => {
                self.has_drained = true;
                sim.command(host, &format!("AUTOPILOT DRAIN {}", sim.id(host).unwrap_or_default()));
            }
            _ => self.reshape(sim),
        }
    }

    fn reshape(&mut self, sim: &mut Simulation) {
        let nodes = sim.host_count();
        let before = self.shape.shards;
        while self.shape.shards == before {
            self.shape = random_shape(&mut sim.rng, nodes);
        }
        want(sim, self.shape);
    }

    /// One seed always keeps the cluster id.
    fn replace_disk(&mut self, sim: &mut Simulation, host: HostId) {
        if (0..MACHINES).any(|seed| seed != host && !variable(sim, seed, "clusterId").is_empty()) {
            let file = sim.copy_of_disk(host).unwrap_or_default();
            let own = file.lines().find(|line| line.contains("myself"));
            self.destroyed.extend(own.map(|line| line[..40].to_owned()));
            sim.replace_node(host);
        }
    }

    fn has_lost_majority(&self, ids: &str) -> bool {
        let ids: Vec<&str> = ids.split_terminator(['+', ',']).collect();
        let lost = ids.iter().filter(|id| self.destroyed.contains(**id)).count();
        lost > 0 && 2 * lost >= ids.len()
    }

    /// Whether the faults have destroyed a majority, or every in-sync copy of a shard. A copy that
    /// autopilot has dropped does not count as destroyed.
    fn needs_operator(&self, sim: &mut Simulation) -> bool {
        let infos: Vec<_> = hosts(sim).filter_map(|host| sim.command(host, "INFO")).collect();
        let has_lost_settings = infos.iter().any(|info| {
            let Value::Verbatim(_, text) = info else { return false };
            let mut voters =
                text.lines().filter_map(|it| it.strip_prefix("cluster_settings_voters:"));
            voters.any(|ids| self.has_lost_majority(ids))
        });
        let owners: String = hosts(sim).map(|host| variable(sim, host, "slotVersions")).collect();
        let mut shards = newest_records(sim, "inSync");
        shards.retain(|fields| owners.contains(&fields[0]));
        let has_lost_data = |fields: &Vec<String>| {
            fields[6].split_terminator('+').all(|copy| {
                let id = &copy[..40];
                let host = hosts(sim).find(|&it| sim.id(it).is_some_and(|it| it.to_string() == id));
                let has_lost_files = |host| {
                    sim.has_restarted_empty(host)
                        && sim.shard_id(host) == Some(&fields[0])
                        && !variable(sim, host, "keptCopy").starts_with(&copy[41..])
                };
                self.destroyed.contains(id) || host.is_some_and(has_lost_files)
            })
        };
        let voters = newest_records(sim, "voters");
        let mut witnesses = voters.iter().chain(&shards).flat_map(|fields| &fields[7..]);
        has_lost_settings
            || witnesses.any(|ids| self.has_lost_majority(ids))
            || self.is_durable && shards.iter().any(has_lost_data)
    }

    /// Whether the shape needs a host whose clock a fault has made wrong: as a further primary, or
    /// as the target of slots in a shard whose primary no failover replaces.
    fn lacks_right_clocks(&self, sim: &Simulation) -> bool {
        let wrong: Vec<HostId> = hosts(sim).filter(|&host| sim.has_wrong_clock(host)).collect();
        let stays_primary = |&host: &HostId| {
            let Some(node) = sim.cluster(host) else { return false };
            let in_sync = node.sync_status().set;
            let can_succeed =
                |it| !wrong.contains(&it) && sim.id(it).is_some_and(|id| in_sync.contains(&id));
            !node.claims().slots.is_empty() && !hosts(sim).any(can_succeed)
        };
        sim.host_count() < self.shape.shards + wrong.len() + usize::from(self.has_drained)
            || wrong.iter().any(stays_primary)
    }

    /// Whether a destroyed node still has slots. An asynchronous replica takes over only if it has
    /// heard from its primary since its start.
    fn has_lost_primary(&self, sim: &Simulation) -> bool {
        let mut members =
            hosts(sim).filter_map(|host| sim.snapshot(host)).flat_map(|it| it.members);
        members.any(|it| !it.slots.is_empty() && self.destroyed.contains(&it.id.to_string()))
    }

    /// Ends the run. False if only an operator could go on.
    fn end(&self, sim: &mut Simulation) -> bool {
        sim.idle_for(6000);
        if self.needs_operator(sim) {
            // The oracle would see a shard that serves again without its writes.
            sim.endure(WATCHED_FOR);
            must_be_safe(sim);
            return false;
        }
        if self.lacks_right_clocks(sim) && settle(sim, self.shape).is_some() {
            sim.set_clocks();
        }
        if let Some(flaw) = settle(sim, self.shape) {
            must_be_safe(sim);
            if self.needs_operator(sim) || !self.is_durable && self.has_lost_primary(sim) {
                return false;
            }
            for host in hosts(sim) {
                eprintln!("host {host} moves {:?}", sim.order(host, "CLUSTER GETSLOTMIGRATIONS"));
            }
            fail(sim, &format!("the cluster does not reach {:?}: {flaw}", self.shape));
        }
        if sim.has_made_a_host_unfit() {
            sim.idle_for(SICK_FOR);
        } else if sim.log.iter().any(|(.., text)| text.contains("This node is impaired")) {
            fail(
                sim,
                "a node has called itself impaired, although all disks and clocks were sound",
            );
        }
        if self.is_skewed {
            must_balance(sim, self.shape);
        }
        // The last summary may be a second old.
        sim.idle_for(1500);
        must_settle(sim, self.shape);
        must_stand_still(sim, |sim| {
            if self.is_durable {
                must_end_well(sim);
            } else {
                assert_eq!(sim.read_all_keys(WHOLE_WITHIN), [""; 0]);
                sim.expect_convergence(WHOLE_WITHIN);
                must_be_safe(sim);
            }
            sim.idle_for(WATCHED_FOR);
        });
        assert_eq!(flaw(sim, self.shape), None);
        assert_eq!(status(sim, 0).drained, status(sim, 0).draining);
        true
    }
}

/// Runs until no shard is beyond the thresholds of balancing.
fn must_balance(sim: &mut Simulation, shape: Setup) {
    let is_balanced = |sim: &Simulation| {
        let (load, average) = peak(sim, |usage| usage.load);
        shape.shards == 1
            || peak(sim, |usage| usage.bytes).0 < LIMIT / 10 * 7 && 2 * load <= 3 * average
    };
    let deadline = sim.now + BALANCES_WITHIN;
    while !is_balanced(sim) || flaw(sim, shape).is_some() {
        if sim.now > deadline {
            fail(sim, "the cluster stays uneven");
        }
        sim.idle_for(1000);
    }
}

fn suffer(seed: u64, is_durable: bool, is_skewed: bool) -> (Simulation, bool) {
    let rng = &mut Rng::new(!seed);
    let nodes = pick(rng, &[5, 6, 7, 7, 9]);
    let shape = random_shape(rng, nodes);
    let mut config = config(shape, pick(rng, &[0, 2000, 5000]));
    config.fast_failover = rng.below(4) > 0;
    config.require_full_coverage = rng.below(4) == 0;
    let most_in_sync = pick(rng, &[1, 32, 32]);
    config.autopilot.iter_mut().for_each(|it| it.most_in_sync = most_in_sync);
    let workload = pick(rng, &[Workload::Strict, Workload::Strict, Workload::Transactions]);
    let workload = if is_durable { workload } else { Workload::Strict };
    let options = DataOptions {
        workload,
        most_in_sync,
        is_durable,
        clients: 3,
        ..options(Some(AppendFsync::Always))
    };
    let keys = Setup { shards: 4, replicas: 0 };
    let mut sim = Simulation::with_data(seed, nodes, config, keys, options);
    sim.prints_log = number("TESSERA_SIM_SEED").is_some();
    hosts(&sim).for_each(|host| sim.set_drift(host, rng.below(50)));
    start_all(&mut sim);
    must_settle(&mut sim, shape);
    sim.expect_durable(is_durable);
    sim.stalls_batches = rng.below(3) > 0;
    let every = pick(rng, &[300, 800, 2000]);
    let mut nemesis = Nemesis::new(rng, every, true, false);
    let destroyed = BTreeSet::new();
    let mut run = Run { shape, destroyed, has_drained: false, is_skewed, is_durable };
    if is_skewed {
        // All data fits into one shard, so that every shape can be reached.
        let total = SlotUsage { bytes: LIMIT / 10 * 8, load: pick(rng, &[0, 0, 50_000]) };
        add_tenants(&mut sim, 4000, total);
    }
    if !is_skewed || rng.below(2) == 0 {
        run.reshape(&mut sim);
    }
    for _ in 0..CHANGES {
        if sim.rng.below(3) == 0 {
            sim.heal();
        }
        nemesis.arm(&mut sim);
        sim.run_for(800);
        (0..sim.rng.below(FAULTS_FOR)).for_each(|_| nemesis.pass(&mut sim));
        run.change(&mut sim);
    }
    nemesis.prolong(&mut sim);
    sim.disarm();
    sim.heal();
    let is_kept = run.end(&mut sim);
    (sim, is_kept)
}

fn run_seeds(seeds: &[u64], run_seed: fn(u64) -> (Simulation, bool)) {
    let tally = sweep::run(seeds, run_seed);
    if !are_few(seeds) {
        tally.must_have_tested_something();
    }
}

#[test]
#[ignore = "full tier: long"]
fn autopilot_loses_no_write_and_reaches_its_shape() {
    run_seeds(&seeds(12), |seed| suffer(seed, true, false));
}

/// In this run, writes reach a replaced primary between the effects with which it starts again.
#[test]
fn a_replaced_primary_acknowledges_no_write_while_it_drops_its_data() {
    assert!(suffer(1_300_142, true, false).1, "the run has ended before its checks");
}

#[test]
#[ignore = "full tier: long"]
fn an_asynchronous_cluster_reaches_its_shape() {
    run_seeds(&seeds(6), |seed| suffer(seed, false, false));
}

#[test]
#[ignore = "full tier: long"]
fn a_skewed_cluster_becomes_even_and_stays_still() {
    run_seeds(&seeds(6), |seed| suffer(seed, true, true));
}
