//! Slots move key by key under random faults. The oracle judges what clients see.
//!
//! Replication is asynchronous, so a shard may lose its latest writes, and keys that have just
//! arrived are among them. A *witness* tells such a loss from a fault of the move. It is a key in a
//! slot that never moves, written to the shard right after a step. A shard that still has the
//! witness must still have the result of the step.

use crate::key_by_key::{must_end_well, shards_for};
use crate::night::{number, seeds};
use std::collections::BTreeMap;
use tessera_cluster::ClusterConfig;
use tessera_sim::faults::Faults;
use tessera_sim::{DataOptions, HostId, Setup, World};
use tessera_slot::Slot;

const DEFAULT_SEEDS: u64 = 18;
/// A hash tag for each shard, whose slot never moves.
const TAGS: [&str; 3] = ["b", "c", "a"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Import,
    Migrate,
    /// Moves one of [`keys_beside`].
    Key(usize),
    TellTarget,
    TellSource,
}

const STEPS: [Step; 7] = {
    use Step::{Import, Key, Migrate, TellSource, TellTarget};
    [Import, Migrate, Key(0), Key(1), Key(2), TellTarget, TellSource]
};

/// A client's key, between two keys of its slot that no client touches.
fn keys_beside(key: &str) -> [String; 3] {
    [format!("{{{key}}}first"), key.to_owned(), format!("{{{key}}}last")]
}

fn owns(world: &World, host: HostId, key: &str) -> bool {
    let slot = Slot::of_key(key.as_bytes());
    world.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
}

fn is_served(world: &World, key: &str) -> bool {
    (0..world.host_count())
        .any(|host| owns(world, host, key) && world.has_key(host, key.as_bytes()))
}

/// One attempt to move a slot.
#[derive(Clone, Copy)]
struct Attempt {
    from: HostId,
    to: HostId,
    step: usize,
    /// The node whose answer to SETSLOT is awaited.
    asked: Option<HostId>,
}

/// Moves slots one after another. After an error it begins the move anew, as `--cluster fix` does.
struct Operator {
    setup: Setup,
    /// A client's key for each slot that is still to move.
    left: Vec<String>,
    attempt: Option<Attempt>,
    /// By key, the witness of its last arrival.
    arrivals: BTreeMap<String, String>,
    /// By a client's key, the witness of the target's answer to SETSLOT NODE.
    hand_overs: BTreeMap<String, String>,
}

fn write_witness(world: &mut World, host: HostId) -> String {
    let witness = format!("{{{}}}{}", TAGS[host % TAGS.len()], world.rng.below(1 << 60));
    world.order(host, &format!("SET {witness} 1"));
    witness
}

impl Operator {
    fn new(world: &mut World, setup: Setup) -> Operator {
        let keys = world.movable_keys();
        let left: Vec<String> = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
        let mut arrivals = BTreeMap::new();
        for key in &left {
            let ([first, _, last], [owner, _]) = (keys_beside(key), shards_for(key.as_bytes()));
            for key in [first, last] {
                assert_eq!(world.order(owner, &format!("SET {key} 1")).as_deref(), Some("+OK\r\n"));
                arrivals.insert(key, write_witness(world, owner));
            }
        }
        Operator { setup, left, attempt: None, arrivals, hand_overs: BTreeMap::new() }
    }

    /// Works for so many milliseconds.
    fn work(&mut self, world: &mut World, millis: u64) {
        for _ in 0..millis {
            world.run_for(1);
            let Some(key) = self.left.last().cloned() else { return };
            let attempt = self.attempt.or_else(|| self.begin(world, &key));
            self.attempt = attempt.and_then(|attempt| self.proceed(world, &key, attempt));
            if self.attempt.take_if(|attempt| attempt.step == STEPS.len()).is_some() {
                self.left.pop();
            }
        }
    }

    fn begin(&self, world: &World, key: &str) -> Option<Attempt> {
        let [from, to] = shards_for(key.as_bytes()).map(|shard| {
            let mut hosts = (shard..self.setup.nodes()).step_by(self.setup.shards);
            hosts.find(|&host| world.takes_writes(host))
        });
        let step = if owns(world, to?, key) { STEPS.len() - 1 } else { 0 };
        Some(Attempt { from: from?, to: to?, step, asked: None })
    }

    /// Takes the attempt further; `None`: it has failed.
    fn proceed(&mut self, world: &mut World, key: &str, attempt: Attempt) -> Option<Attempt> {
        let Attempt { from, to, step, asked } = attempt;
        let next = Attempt { step: step + 1, asked: None, ..attempt };
        if !world.takes_writes(from) || !world.takes_writes(to) {
            return None;
        }
        if let Some(host) = asked {
            let Some(is_done) = world.set_slot_outcome(host) else { return Some(attempt) };
            if is_done && STEPS[step] == Step::TellTarget {
                self.hand_overs.insert(key.to_owned(), write_witness(world, to));
            }
            return is_done.then_some(next);
        }
        let (source, target) = (world.id(from)?, world.id(to)?);
        let (host, order) = match STEPS[step] {
            Step::Import => (to, format!("IMPORTING {source}")),
            Step::Migrate => (from, format!("MIGRATING {target}")),
            Step::TellTarget => (to, format!("NODE {target}")),
            Step::TellSource => (from, format!("NODE {target}")),
            Step::Key(index) => {
                let key = &keys_beside(key)[index];
                if world.has_key(from, key.as_bytes()) {
                    world.move_key(key.as_bytes(), from, to).then_some(())?;
                    self.arrivals.insert(key.clone(), write_witness(world, to));
                }
                return Some(next);
            }
        };
        world.begin_set_slot(host, Slot::of_key(key.as_bytes()), &order);
        Some(Attempt { asked: Some(host), ..attempt })
    }
}

/// Runs one seed. Gives the number of hand-overs under faults that had to last.
fn run(world: &mut World, setup: Setup) -> usize {
    let seed = world.seed;
    let mut operator = Operator::new(world, setup);
    let all = operator.left.clone();
    let every = [100, 300, 900][seed as usize % 3];
    world.suffer_while(Faults { duration: 8000, every }, |world| {
        let millis = world.rng.below(40);
        operator.work(world, millis);
    });
    must_end_well(world);

    operator.hand_overs.retain(|_, witness| is_served(world, witness));
    for (key, witness) in &operator.hand_overs {
        let has_both = |host| owns(world, host, key) && owns(world, host, witness);
        assert!((0..setup.nodes()).any(has_both), "seed {seed}: the move of {key} is undone");
    }
    let lasting = operator.hand_overs.len();

    // The operator ends the moves that faults have left open.
    (operator.left, operator.attempt) = (all, None);
    operator.work(world, 5000);
    assert_eq!(operator.left.last(), None, "seed {seed}: a move cannot be ended");
    for (key, witness) in &operator.arrivals {
        assert!(is_served(world, key) || !is_served(world, witness), "seed {seed}: {key} is lost");
    }
    lasting
}

#[test]
fn keys_move_under_faults_and_only_replication_loses_any() {
    let mut lasting = 0;
    for seed in seeds(DEFAULT_SEEDS) {
        let setup = Setup { shards: 3, replicas: 1 + seed as usize % 2 };
        // Nodes stay in their shards, so that the operator finds them.
        let allow_replica_migration = false;
        let config = ClusterConfig {
            node_timeout: 2000,
            allow_replica_migration,
            ..ClusterConfig::default()
        };
        let options = DataOptions { repl_timeout: 3000, ..DataOptions::default() };
        let mut world = setup.resumed_with_data(seed, config, options);
        world.run_for(5000);
        lasting += run(&mut world, setup);
    }
    println!("{lasting} hand-overs under faults were checked");
    assert!(lasting > 0 || number("TESSERA_SIM_SEED").is_some(), "no slot was moved");
}
