//! Many random runs, on all cores. A failure does not end the sweep.

use super::random::{self, Work};
use super::tally::Tally;
use super::{PRINTS_STORY, busy, one_machine, transactions};
use std::any::Any;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use tessera_sim::Simulation;

/// The number of seeds between two lines of progress.
const PROGRESS_EVERY: usize = 500;

pub(super) fn run(seeds: &[u64], run_seed: fn(u64) -> (Simulation, bool)) -> Tally {
    let next = AtomicUsize::new(0);
    let tally = Mutex::new(Tally::default());
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(&seed) = seeds.get(index) else { return };
            // Each run gets a new thread, because a failure may leave thread-local state behind.
            let run = || {
                PRINTS_STORY.set(false);
                let (sim, is_kept) = run_seed(seed);
                tally.lock().expect("sums do not panic").add(&sim, is_kept);
            };
            if let Err(panic) = thread::scope(|scope| scope.spawn(run).join()) {
                report(&format!("FAILED seed {seed}: {}", first_line(&*panic)));
            }
            if (index + 1).is_multiple_of(PROGRESS_EVERY) {
                report(&format!("{} of {} seeds", index + 1, seeds.len()));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let tally = tally.into_inner().expect("sums do not panic");
    report(&tally.to_string());
    let failed = seeds.len() as u64 - tally.runs;
    assert!(failed == 0, "{failed} of {} seeds have failed", seeds.len());
    tally
}

/// A run in which slots move, or in one case of ten each, one with a sick machine or heavy work.
/// Two in ten have `target-sync-replicas auto`.
pub(super) fn any_run(seed: u64) -> (Simulation, bool) {
    if seed % 10 == 9 {
        (one_machine::suffer(seed), true)
    } else if seed % 20 == 7 || seed % 20 == 16 {
        (busy::suffer(seed / 10), true)
    } else if seed % 10 == 2 || seed % 10 == 5 {
        random::suffer_with_auto(seed)
    } else if seed.is_multiple_of(2) {
        random::suffer(seed, Work::MOVES)
    } else {
        transactions::suffer(seed, Work::MOVES)
    }
}

/// Prints a line at once. The test harness would hold back the output of `println!`.
fn report(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").expect("standard output is open");
}

fn first_line(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    message.and_then(|text| text.lines().next()).unwrap_or("a panic without a message")
}
