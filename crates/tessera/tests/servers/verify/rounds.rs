//! Seeded rounds of faults, beside the clients of `cluster verify`.
//!
//! `TESSERA_CRASH_ROUNDS=100` is the long form. A round's number decides all that the test does in
//! it. `TESSERA_FAULT_SEED` is the number of the first round.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use super::moves::{self, Way};
use super::verifier::{Verdict, Verifier};
use crate::common::chance::{Chance, rounds};
use crate::common::cluster::tag_in;
use crate::common::{await_halted, eventually};
use crate::network::{Block, Direction, Network, SHARDS, signal, tessera};
use tessera_testkit::field_of;

/// `cluster-node-timeout`, in milliseconds.
const NODE_TIMEOUT: u64 = 1000;

/// The directives of all nodes. Shards keep their members, and serve while another one is down.
pub(super) const CONFIG: [&str; 6] = [
    "cluster-node-timeout 1000",
    "cluster-allow-replica-migration no",
    "cluster-require-full-coverage no",
    "repl-diskless-sync-delay 0",
    // A reset that reaches only the primary can leave its replica waiting for this timeout.
    "repl-timeout 5",
    "repl-ping-replica-period 1",
];

/// How many rounds one run of `cluster verify` covers. A test stops at the first bad verdict.
const ROUNDS_PER_VERDICT: u64 = 5;

/// A fault of one node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Cut(Peers, Direction, Block),
    Flap,
    Halt,
    Kill,
}

/// The nodes that a node is cut off from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Peers {
    All,
    OwnShard,
    OtherShards,
}

/// The faults of a round.
#[derive(Clone, Copy, Debug)]
enum Story {
    One(Fault),
    /// A fault of the primary, and then one of a replica, which may have taken over.
    TwoInARow,
    /// The same, but the second begins before the first ends.
    TwoAtOnce,
    LonePrimary,
}

/// The stories take turns. Their number has no factor in common with the period of the slot moves,
/// so 66 rounds have each story with both ways to move.
const STORIES: [Story; 11] = [
    Story::One(Fault::Cut(Peers::All, Direction::Both, Block::Drop)),
    Story::One(Fault::Kill),
    Story::TwoInARow,
    Story::One(Fault::Cut(Peers::All, Direction::In, Block::Drop)),
    Story::One(Fault::Halt),
    Story::LonePrimary,
    Story::One(Fault::Cut(Peers::All, Direction::Both, Block::Reset)),
    Story::One(Fault::Flap),
    Story::TwoAtOnce,
    Story::One(Fault::Cut(Peers::All, Direction::Out, Block::Drop)),
    Story::One(Fault::Cut(Peers::OwnShard, Direction::Both, Block::Drop)),
];

/// A cluster under faults.
pub(super) struct Harness {
    pub(super) network: Network,
    /// The nodes run in durable mode.
    is_durable: bool,
    /// A killed node keeps all that it has acknowledged.
    syncs_always: bool,
}

impl Harness {
    /// Forms a cluster whose nodes have these directives, too. It is asynchronous unless they say
    /// otherwise.
    pub(super) fn start(replicas: u8, more: &[&str]) -> Harness {
        let harness =
            Harness::with_default_mode(replicas, &[&["target-sync-replicas 0"], more].concat());
        Harness { is_durable: more.contains(&"target-sync-replicas -1"), ..harness }
    }

    /// The same without a value for `target-sync-replicas`.
    pub(super) fn with_default_mode(replicas: u8, more: &[&str]) -> Harness {
        let network = Network::start(tessera("server"), replicas, &[&CONFIG, more].concat());
        let syncs_always = more.contains(&"appendonly yes") && more.contains(&"appendfsync always");
        Harness { network, is_durable: true, syncs_always }
    }

    /// Waits until no slot moves and all replicas are in sync. Gives the primaries.
    pub(super) fn settle(&self) -> Vec<u8> {
        let replicas = (self.network.shard_of(1).len() - 1).to_string();
        let in_sync = [("durable_writes", "yes"), ("sync_replicas", replicas.as_str())];
        eventually("the cluster has settled", || {
            let primaries = self.network.await_well();
            for &primary in &primaries {
                moves::is_idle(&self.network, primary)?;
                if self.is_durable {
                    self.network.has(primary, "INFO replication", &in_sync)?;
                }
            }
            Ok(primaries)
        })
    }

    /// Does something while `cluster verify` runs, from one settled state to the next.
    pub(super) fn verify(&self, faults: impl FnOnce()) -> Verdict {
        let primaries = self.settle();
        let verifier = Verifier::start(self.network.dir(), self.network.address(1));
        primaries.iter().for_each(|primary| self.await_writes(*primary));
        faults();
        self.settle();
        verifier.interrupt()
    }

    /// Waits until the clients have written some more to a primary.
    pub(super) fn await_writes(&self, primary: u8) {
        let offset = || {
            let text = self.network.ask(primary, "INFO replication")?.text();
            field_of(&text, "master_repl_offset").parse::<u64>().map_err(|_| text)
        };
        let before = eventually("the node has an offset", offset);
        eventually("clients write", || match offset()? {
            now if now > before + 10_000 => Ok(()),
            now => Err(format!("node {primary}: from {before} to {now}")),
        });
    }

    /// The numbers of so many rounds, or of those that the environment asks for.
    pub(super) fn round_numbers(&self, in_ci: u64) -> Vec<u64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        let wanted = std::env::var("TESSERA_FAULT_SEED").ok();
        let seed =
            wanted.map_or(now.subsec_micros().into(), |text| text.parse().expect("a number"));
        println!("TESSERA_FAULT_SEED={seed}, logs in {}", self.network.dir().display());
        (seed..seed + rounds(in_ci)).collect()
    }

    /// Runs those rounds, and has each verdict judged.
    pub(super) fn suffer(&self, in_ci: u64, judge: impl Fn(&Verdict)) {
        for numbers in self.round_numbers(in_ci).chunks(ROUNDS_PER_VERDICT as usize) {
            let start = Instant::now();
            judge(&self.verify(|| numbers.iter().for_each(|number| self.round(*number, start))));
        }
    }

    /// One round. `start` is close to the time from which `cluster verify` counts.
    fn round(&self, number: u64, start: Instant) {
        let (network, primaries) = (&self.network, self.settle());
        let chance = &mut Chance(number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let story = STORIES[(number % STORIES.len() as u64) as usize];
        let way = match number % 6 {
            0 => Some(Way::Whole),
            3 => Some(Way::KeyByKey),
            _ => None,
        };
        let shard = chance.below(SHARDS.into()) as usize;
        let (primary, next) = (primaries[shard], primaries[(shard + 1) % primaries.len()]);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs_f64();
        println!(
            "round {number} at {:.1} s (Unix time {now:.3}): {story:?}, primary {primary} of \
             {primaries:?}, moves: {way:?}",
            start.elapsed().as_secs_f64()
        );
        let is_over = &AtomicBool::new(false);
        let open = std::thread::scope(|scope| {
            let mover = way.map(|way| {
                let plan = moves::plan(network, primary, next);
                scope.spawn(move || moves::make(network, way, &plan, is_over))
            });
            let _ends_moves = SetOnDrop(is_over);
            sleep(Duration::from_millis(50 + chance.below(250)));
            self.tell(story, primary, chance);
            is_over.store(true, Ordering::Relaxed);
            mover.and_then(|mover| mover.join().expect("it does not panic"))
        });
        open.inspect(|open| open.finish(network));
    }

    fn tell(&self, story: Story, primary: u8, chance: &mut Chance) {
        let mut replicas = self.network.shard_of(primary);
        replicas.retain(|node| *node != primary);
        let replica = replicas[chance.below(replicas.len() as u64) as usize];
        // Half of the faults end before the other nodes notice them, or just then.
        let hold =
            |chance: &mut Chance| Duration::from_millis(200 + chance.below(2 * NODE_TIMEOUT));
        match story {
            Story::One(fault) => {
                let victim = if chance.below(4) == 0 { replica } else { primary };
                let time = hold(chance);
                self.during(fault, victim, || sleep(time));
            }
            Story::TwoInARow | Story::TwoAtOnce => {
                // After the first fault any node may be the last one in sync.
                let faults = [any_fault(chance, true), any_fault(chance, self.syncs_always)];
                let times = [hold(chance), hold(chance)];
                let second = || self.during(faults[1], replica, || sleep(times[1]));
                if matches!(story, Story::TwoAtOnce) {
                    self.during(faults[0], primary, || {
                        sleep(times[0]);
                        second();
                    });
                } else {
                    self.during(faults[0], primary, || sleep(times[0]));
                    sleep(Duration::from_millis(chance.below(NODE_TIMEOUT / 2)));
                    second();
                }
            }
            Story::LonePrimary => {
                let is_killed = self.syncs_always && chance.below(2) == 0;
                self.lone_primary(primary, if is_killed { Fault::Kill } else { Fault::Halt });
            }
        }
    }

    /// A node has a fault for as long as `meanwhile` runs.
    pub(super) fn during(&self, fault: Fault, node: u8, meanwhile: impl FnOnce()) {
        let (network, start) = (&self.network, Instant::now());
        match fault {
            Fault::Cut(peers, direction, block) => {
                let (mut cut, shard) = (network.others(node), network.shard_of(node));
                cut.retain(|other| match peers {
                    Peers::All => true,
                    Peers::OwnShard => shard.contains(other),
                    Peers::OtherShards => !shard.contains(other),
                });
                network.block(node, &cut, direction, block);
                meanwhile();
                network.lift(node);
            }
            Fault::Flap => self.flap(node, meanwhile),
            Fault::Halt => {
                signal(&network.process(node), Signal::STOP);
                await_halted(network.process(node).id());
                meanwhile();
                signal(&network.process(node), Signal::CONT);
            }
            Fault::Kill => {
                network.kill(node);
                meanwhile();
                network.restart(node);
            }
        }
        println!("  node {node}: {fault:?} for {} ms", start.elapsed().as_millis());
    }

    fn flap(&self, node: u8, meanwhile: impl FnOnce()) {
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let pauses = [(300, 100), (80, 150), (700, 60), (40, 40)].into_iter().cycle();
                for (down, up) in pauses.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    self.network.set_link(node, false);
                    sleep(Duration::from_millis(down));
                    self.network.set_link(node, true);
                    sleep(Duration::from_millis(up));
                }
            });
            let _ends_flapping = SetOnDrop(&is_over);
            meanwhile();
        });
    }

    /// The replicas are cut off, the primary goes on alone, and then it falls silent. In durable
    /// mode the shard must stay down until the primary is back. Without it a replica takes over.
    pub(super) fn lone_primary(&self, primary: u8, silence: Fault) {
        let network = &self.network;
        let mut replicas = network.shard_of(primary);
        replicas.retain(|node| *node != primary);
        for &replica in &replicas {
            network.block(replica, &network.others(replica), Direction::Both, Block::Drop);
        }
        eventually("the primary goes on alone", || {
            if self.is_durable {
                network.has(primary, "INFO replication", &[("sync_replicas", "0")])?;
            }
            // Slots that have moved here lie alone, and may move on.
            let own = network.seen_by(primary)?.into_iter().find(|node| node.myself);
            let ranges = own.map(|own| own.ranges).unwrap_or_default();
            let range =
                ranges.iter().find(|(first, last)| first < last).ok_or("it has no slots")?;
            network.ask(primary, &format!("SET {{{}}}alone yes", tag_in(&[*range])))
        });
        self.await_writes(primary);
        // The cut keeps the kernel of a halted primary from sending the replicas what they lack.
        let cut = Fault::Cut(Peers::All, Direction::Both, Block::Drop);
        self.during(cut, primary, || {
            self.during(silence, primary, || {
                replicas.iter().for_each(|replica| network.lift(*replica));
                self.watch_election(primary, &replicas);
            });
        });
    }

    /// Waits until the replicas know that their primary has failed, and sees if one takes over.
    fn watch_election(&self, primary: u8, replicas: &[u8]) {
        let network = &self.network;
        let role = [("role", "master")];
        let elected =
            || replicas.iter().find(|one| network.has(**one, "INFO replication", &role).is_ok());
        if !self.is_durable {
            eventually("a replica takes over", || elected().ok_or_else(String::new));
            return;
        }
        let host = network.ip(primary).to_string();
        eventually("the replicas know of the failure", || {
            replicas.iter().try_for_each(|&replica| {
                let seen = network.seen_by(replica)?;
                let flags = seen.iter().filter(|one| one.host == host).flat_map(|one| &one.flags);
                let is_known = { flags }.any(|flag| flag == "fail") || elected().is_some();
                is_known.then_some(()).ok_or_else(|| format!("{seen:?}"))
            })
        });
        // No event proves that there will be no election. One takes less than this.
        sleep(Duration::from_millis(NODE_TIMEOUT * 3 / 2));
        assert_eq!(elected(), None, "a replica that is not in sync has replaced node {primary}");
    }
}

/// Draws a fault. Cuts are of all kinds here.
fn any_fault(chance: &mut Chance, may_kill: bool) -> Fault {
    let peers = [Peers::All, Peers::OwnShard, Peers::OtherShards][chance.below(3) as usize];
    let direction = [Direction::Both, Direction::In, Direction::Out][chance.below(3) as usize];
    let block = [Block::Drop, Block::Drop, Block::Reset][chance.below(3) as usize];
    match chance.below(7) {
        0 | 1 if may_kill => Fault::Kill,
        2 => Fault::Halt,
        3 => Fault::Flap,
        _ => Fault::Cut(peers, direction, block),
    }
}

/// Ends a helping thread, also when the test fails.
pub(super) struct SetOnDrop<'a>(pub(super) &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
