//! Slots move key by key under random faults. The oracle judges what clients see.
//!
//! Replication is asynchronous, so a shard may lose its latest writes, and keys that have just
//! arrived are among them. A *witness* tells such a loss from a fault of the move. It is a key in a
//! slot that never moves, written to the shard right after a step. A shard that still has the
//! witness must still have the result of the step.

use crate::key_by_key::{must_end_well, shards_for};
use crate::night::{FEW, are_few, has_slot_versions, seeds};
use std::collections::BTreeMap;
use tessera_cluster::ClusterConfig;
use tessera_sim::faults::Faults;
use tessera_sim::{DataOptions, HostId, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

const DEFAULT_SEEDS: u64 = 18;
/// A hash tag for each shard, whose slot never moves.
const TAGS: [&str; 3] = ["b", "c", "a"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Import,
    Migrate,
    /// Moves one of [`key_with_neighbours`].
    Key(usize),
    SetSlotOnTarget,
    SetSlotOnSource,
}

const STEPS: [Step; 7] = {
    use Step::{Import, Key, Migrate, SetSlotOnSource, SetSlotOnTarget};
    [Import, Migrate, Key(0), Key(1), Key(2), SetSlotOnTarget, SetSlotOnSource]
};

/// A client's key, between two keys of its slot that no client touches.
fn key_with_neighbours(key: &str) -> [String; 3] {
    [format!("{{{key}}}first"), key.to_owned(), format!("{{{key}}}last")]
}

fn owns(sim: &Simulation, host: HostId, key: &str) -> bool {
    let slot = Slot::of_key(key.as_bytes());
    sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

fn is_served(sim: &Simulation, key: &str) -> bool {
    (0..sim.host_count()).any(|host| owns(sim, host, key) && sim.has_key(host, key.as_bytes()))
}

/// One attempt to move a slot.
#[derive(Clone, Copy)]
struct Attempt {
    from: HostId,
    to: HostId,
    step: usize,
    /// The node whose reply to SETSLOT is awaited.
    asked: Option<HostId>,
}

/// Moves slots one after another. After an error it begins the move again, as `--cluster fix` does.
struct Operator {
    setup: Setup,
    /// A client's key for each slot that is still to move.
    left: Vec<String>,
    attempt: Option<Attempt>,
    /// By key, the witness of its last arrival.
    arrivals: BTreeMap<String, String>,
    /// By a client's key, the witness of the target's reply to SETSLOT NODE.
    cutovers: BTreeMap<String, String>,
}

fn write_witness(sim: &mut Simulation, host: HostId) -> String {
    let witness = format!("{{{}}}{}", TAGS[host % TAGS.len()], sim.rng.below(1 << 60));
    sim.order(host, &format!("SET {witness} 1"));
    witness
}

impl Operator {
    fn new(sim: &mut Simulation, setup: Setup) -> Operator {
        let keys = sim.movable_keys();
        let left: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
        let mut arrivals = BTreeMap::new();
        for key in &left {
            let ([first, _, last], [owner, _]) =
                (key_with_neighbours(key), shards_for(key.as_bytes()));
            for key in [first, last] {
                assert_eq!(sim.order(owner, &format!("SET {key} 1")).as_deref(), Some("+OK\r\n"));
                arrivals.insert(key, write_witness(sim, owner));
            }
        }
        Operator { setup, left, attempt: None, arrivals, cutovers: BTreeMap::new() }
    }

    /// Works for so many milliseconds.
    fn work(&mut self, sim: &mut Simulation, millis: u64) {
        for _ in 0..millis {
            sim.run_for(1);
            let Some(key) = self.left.last().cloned() else { return };
            let attempt = self.attempt.or_else(|| self.begin(sim, &key));
            self.attempt = attempt.and_then(|attempt| self.proceed(sim, &key, attempt));
            if self.attempt.take_if(|attempt| attempt.step == STEPS.len()).is_some() {
                self.left.pop();
            }
        }
    }

    fn begin(&self, sim: &Simulation, key: &str) -> Option<Attempt> {
        let [from, to] = shards_for(key.as_bytes()).map(|shard| {
            let mut hosts = (shard..self.setup.nodes()).step_by(self.setup.shards);
            hosts.find(|&host| sim.takes_writes(host))
        });
        let step = if owns(sim, to?, key) { STEPS.len() - 1 } else { 0 };
        Some(Attempt { from: from?, to: to?, step, asked: None })
    }

    /// Takes the attempt further; `None`: it has failed.
    fn proceed(&mut self, sim: &mut Simulation, key: &str, attempt: Attempt) -> Option<Attempt> {
        let Attempt { from, to, step, asked } = attempt;
        let next = Attempt { step: step + 1, asked: None, ..attempt };
        if !sim.takes_writes(from) || !sim.takes_writes(to) {
            return None;
        }
        if let Some(host) = asked {
            let Some(is_done) = sim.set_slot_outcome(host) else { return Some(attempt) };
            if is_done && STEPS[step] == Step::SetSlotOnTarget {
                self.cutovers.insert(key.to_owned(), write_witness(sim, to));
            }
            return is_done.then_some(next);
        }
        let (source, target) = (sim.id(from)?, sim.id(to)?);
        let (host, order) = match STEPS[step] {
            Step::Import => (to, format!("IMPORTING {source}")),
            Step::Migrate => (from, format!("MIGRATING {target}")),
            Step::SetSlotOnTarget => (to, format!("NODE {target}")),
            Step::SetSlotOnSource => (from, format!("NODE {target}")),
            Step::Key(index) => {
                let key = &key_with_neighbours(key)[index];
                if sim.has_key(from, key.as_bytes()) {
                    sim.move_key(key.as_bytes(), from, to).then_some(())?;
                    self.arrivals.insert(key.clone(), write_witness(sim, to));
                }
                return Some(next);
            }
        };
        let slot = Slot::of_key(key.as_bytes());
        if STEPS[step] == Step::SetSlotOnTarget && !has_slot_versions(sim.seed) {
            // A failover can undo a move by config epoch.
            sim.allow_two_owners(&SlotSet::from_iter([slot]));
        }
        sim.begin_set_slot(host, slot, &order);
        Some(Attempt { asked: Some(host), ..attempt })
    }
}

/// Runs one seed. Gives the number of cutovers under faults that had to last.
fn run(sim: &mut Simulation, setup: Setup) -> usize {
    let seed = sim.seed;
    let mut operator = Operator::new(sim, setup);
    let all = operator.left.clone();
    let every = [100, 300, 900][seed as usize % 3];
    sim.suffer_while(Faults { duration: 8000, every }, |sim| {
        let millis = sim.rng.below(40);
        operator.work(sim, millis);
    });
    must_end_well(sim);

    operator.cutovers.retain(|_, witness| is_served(sim, witness));
    for (key, witness) in &operator.cutovers {
        let has_both = |host| owns(sim, host, key) && owns(sim, host, witness);
        assert!((0..setup.nodes()).any(has_both), "seed {seed}: the move of {key} is undone");
    }
    let lasting = operator.cutovers.len();

    // The operator ends the moves that faults have left open.
    (operator.left, operator.attempt) = (all, None);
    operator.work(sim, 5000);
    assert_eq!(operator.left.last(), None, "seed {seed}: a move cannot be ended");
    for (key, witness) in &operator.arrivals {
        assert!(is_served(sim, key) || !is_served(sim, witness), "seed {seed}: {key} is lost");
    }
    lasting
}

fn run_seeds(seeds: &[u64]) {
    let mut lasting = 0;
    for &seed in seeds {
        let setup = Setup { shards: 3, replicas: 1 + seed as usize % 2 };
        // Nodes stay in their shards, so that the operator finds them.
        let allow_replica_migration = false;
        let config = ClusterConfig {
            node_timeout: 2000,
            slot_versions: has_slot_versions(seed),
            allow_replica_migration,
            ..ClusterConfig::default()
        };
        let options = DataOptions { repl_timeout: 3000, ..DataOptions::default() };
        let mut sim = setup.resumed_with_data(seed, config, options);
        sim.run_for(5000);
        lasting += run(&mut sim, setup);
    }
    println!("{lasting} hand-overs under faults were checked");
    assert!(lasting > 0 || are_few(seeds), "no slot was moved");
}

#[test]
fn keys_move_under_faults_and_only_replication_loses_any() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}
