//! Transactions and slot moves in a durable cluster, under cuts that outlast every timer.
//!
//! The environment chooses the rounds as in `rounds.rs`. `TESSERA_CUT_SECONDS` sets the length of
//! a cut.

use std::sync::atomic::AtomicBool;
use std::thread::sleep;
use std::time::Duration;

use super::moves::{self, Way};
use super::rounds::{Fault, Harness, SetOnDrop};
use super::verifier::Verifier;
use crate::common::chance::Chance;
use crate::common::eventually;
use crate::network::{Block, Direction, Network, SHARDS};

/// The longest timers in this configuration, such as `proxy-timeout`, run for 10 s.
const CUT_SECONDS: u64 = 15;
/// The most slots that move in a round.
const MOVES: usize = 4;
/// A round is tried this often, because a move can time out before its cutover on a busy machine.
const ATTEMPTS: usize = 5;

const CONFIG: [&str; 6] = [
    "target-sync-replicas -1",
    "sync-replica-timeout 1000",
    "appendonly yes",
    "appendfsync always",
    "proxy-port 16400",
    "io-threads 1",
];

/// The nodes from which a cut separates one end of a move.
#[derive(Clone, Copy, Debug)]
enum Extent {
    OtherEnd,
    /// The other end, and all connections to its own bus port.
    OtherEndAndBus,
    OtherShards,
    All,
}

/// The faults of a round. The ends of the first move are 0, the source, and 1, the target.
#[derive(Debug)]
struct Round {
    way: Way,
    shard: usize,
    cut_end: usize,
    extent: Extent,
    direction: Direction,
    /// The time from the start of the moves to the cut; `None`: it begins at the first cutover.
    delay: Option<Duration>,
    /// The end that is killed during the cut, and restarted before the cut is over.
    killed_end: Option<usize>,
}

impl Round {
    /// Any 16 rounds in a row have each combination of way, extent and end.
    fn new(number: u64) -> Round {
        use Direction::{Both, In, Out};
        use Extent::{All, OtherEnd, OtherEndAndBus, OtherShards};
        let mut chance = Chance(number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Round {
            way: [Way::Whole, Way::KeyByKey][(number % 2) as usize],
            extent: [OtherEndAndBus, OtherEnd, OtherShards, All][(number / 2 % 4) as usize],
            cut_end: (number / 8 % 2) as usize,
            shard: chance.below(SHARDS.into()) as usize,
            direction: [Both, Both, In, Out][chance.below(4) as usize],
            delay: (chance.below(4) == 0).then(|| Duration::from_millis(chance.below(200))),
            killed_end: (chance.below(3) == 0).then(|| chance.below(2) as usize),
        }
    }

    /// Sets up the cut. It takes effect at the cutover, or when the test triggers it.
    fn arm(&self, network: &Network, ends: [u8; 2]) {
        let node = ends[self.cut_end];
        let mut peers = network.others(node);
        peers.retain(|peer| match self.extent {
            Extent::OtherEnd | Extent::OtherEndAndBus => ends.contains(peer),
            Extent::OtherShards => !network.shard_of(node).contains(peer),
            Extent::All => true,
        });
        network.block(node, &peers, self.direction, Block::DropOnceTriggered);
        if matches!(self.extent, Extent::OtherEndAndBus) {
            network.block_bus_port(node, Block::DropOnceTriggered);
        }
        match (self.delay, self.way) {
            (None, Way::Whole) => network.trigger_at(node, "FAILOVER-GRANTED"),
            (None, Way::KeyByKey) => network.trigger_at(node, "NODE"),
            (Some(_), _) => network.trigger_at(node, "CUT"),
        }
    }

    /// Returns false if the cut was aimed at a cutover, but the moves have ended without one.
    fn run(&self, harness: &Harness, length: Duration) -> bool {
        let network = &harness.network;
        let primaries = harness.settle();
        let next = (self.shard + 1) % primaries.len();
        let mut plan = eventually("both shards have keys", || {
            let plan = moves::plan(network, primaries[self.shard], primaries[next]);
            if plan.is_empty() { Err(format!("{primaries:?}")) } else { Ok(plan) }
        });
        // A shard with few slots in use only receives one, so that it does not run out of keys.
        plan.truncate(if plan.len() > MOVES { MOVES } else { 1 });
        println!("  {plan:?}");
        let ends = plan[0].ends();
        let node = ends[self.cut_end];
        self.arm(network, ends);
        assert!(!network.is_triggered(node), "the cut has begun before the moves");
        let is_over = AtomicBool::new(false);
        let (is_cut, open) = std::thread::scope(|scope| {
            let mover = scope.spawn(|| moves::make(network, self.way, &plan, &is_over));
            let ends_moves = SetOnDrop(&is_over);
            if let Some(delay) = self.delay {
                sleep(delay);
                network.say(node, "ECHO CUT");
                assert!(network.is_triggered(node), "the cut has not begun");
            }
            eventually("the moves reach a cutover or end", || {
                let is_decided = mover.is_finished() || network.is_triggered(node);
                is_decided.then_some(()).ok_or_else(|| format!("{plan:?}"))
            });
            let is_cut = network.is_triggered(node);
            if is_cut {
                match self.killed_end {
                    Some(end) => harness.during(Fault::Kill, ends[end], || sleep(length / 4)),
                    None => sleep(length / 4),
                }
                sleep(length * 3 / 4);
            }
            drop(ends_moves);
            network.lift(node);
            (is_cut, mover.join().expect("it does not panic"))
        });
        if let Some(open) = open {
            open.finish(network);
        }
        is_cut
    }
}

/// Waits until the cluster has settled, and the clients have written to every shard.
fn await_service(harness: &Harness) {
    std::thread::scope(|scope| {
        for primary in harness.settle() {
            scope.spawn(move || harness.await_writes(primary));
        }
    });
}

#[test]
fn transactions_and_moves_survive_long_cuts() {
    let wanted = std::env::var("TESSERA_CUT_SECONDS");
    let seconds = wanted.map_or(CUT_SECONDS, |text| text.parse().expect("a number"));
    let harness = Harness::start(1, &CONFIG);
    let network = &harness.network;
    let options: Vec<&str> = "--transactions --keys 24 --clients 12 -i 0.05".split(' ').collect();
    harness.settle();
    let mut numbers = harness.round_numbers(1);
    // At least one round aims at a cutover.
    let is_aimed = |number: &u64| Round::new(*number).delay.is_none();
    if !numbers.iter().any(is_aimed) {
        numbers.extend((numbers[0]..).find(is_aimed));
    }
    for number in numbers {
        let round = Round::new(number);
        println!("round {number}: {round:?}");
        let verifier = Verifier::start_with(network.dir(), network.address(1), &options);
        await_service(&harness);
        let is_hit = (0..ATTEMPTS).any(|_| round.run(&harness, Duration::from_secs(seconds)));
        await_service(&harness);
        verifier.interrupt().assert_clean();
        assert!(is_hit, "round {number}: the cut has missed the cutover {ATTEMPTS} times");
    }
}
