//! The append-only file under crashes and faults of the disk.
//!
//! A driver does what the server does, at random: it writes the replication log, syncs, rewrites,
//! replaces the log, removes old files. The power fails within any call of the disk. What is then
//! found must be a base and a prefix of the replication log that contains everything that was
//! durable: no other replication log's bytes, no gap, no error.
//!
//! `TESSERA_PERSIST_SEEDS=100000 cargo test -p tessera-persist --test crash` runs so many cases,
//! new ones each time; `TESSERA_PERSIST_SEED=17` runs one again.

mod chance;
mod driver;
mod found;
mod log;

use driver::Driver;
use tessera_persist::simulated::Faults;

const NO_FAULTS: Faults = Faults { short_writes: 0, no_room: 0, errors: 0 };

/// How often something fails: rarely, often, very often.
const FAULTS: [Faults; 3] = [
    Faults { short_writes: 100, no_room: 10, errors: 10 },
    Faults { short_writes: 100, no_room: 30, errors: 40 },
    Faults { short_writes: 300, no_room: 50, errors: 150 },
];

/// How many cases, and the seed of the first.
fn cases(usual: u64) -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().expect(name));
    if let Some(seed) = number("TESSERA_PERSIST_SEED") {
        return seed..seed + 1;
    }
    let Some(count) = number("TESSERA_PERSIST_SEEDS") else { return 0..usual };
    let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_nanos() as u64 >> 16 << 16;
    now..now + count
}

fn run(seed: u64, faults: Faults) {
    let name = format!("seed {seed}");
    let outcome = std::panic::catch_unwind(|| Driver::new(seed, faults).run());
    assert!(outcome.is_ok(), "TESSERA_PERSIST_SEED={name} fails: see above");
}

#[test]
fn crashes_lose_nothing_that_was_durable() {
    cases(3000).for_each(|seed| run(seed, NO_FAULTS));
}

#[test]
fn faults_and_crashes_lose_nothing_that_was_durable() {
    cases(6000).for_each(|seed| run(seed, FAULTS[(seed % 3) as usize]));
}
