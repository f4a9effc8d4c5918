//! `--intrinsic-latency`: how long this machine keeps a process waiting that never waits itself.
//! No server can reply faster than that.

use std::hint::black_box;
use std::time::{Duration, Instant};

use super::super::screen;
use super::super::session::Failure;
use super::super::stop::Stop;

/// Computes for so many seconds or until Ctrl-C, and shows the longest step.
pub(crate) fn run(seconds: i64) -> Result<(), Failure> {
    let stop = Stop::at_interrupt()?;
    let wanted = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
    let begin = Instant::now();
    let (mut longest, mut runs) = (Duration::ZERO, 0u32);
    let mut before = begin;
    while before - begin < wanted && !stop.is_wanted() {
        compute();
        let now = Instant::now();
        runs += 1;
        if (now - before).as_micros() > longest.as_micros() {
            longest = now - before;
            let longest = longest.as_micros();
            screen::print(format!("Max latency so far: {longest} microseconds.\n"));
        }
        before = now;
    }
    let average = (before - begin).as_secs_f64() / f64::from(runs.max(1));
    screen::print(format!(
        "\n{runs} total runs (avg latency: {:.4} microseconds / {:.2} nanoseconds per run).\n\
         Worst run took {:.0}x longer than the average latency.\n",
        average * 1e6,
        average * 1e9,
        longest.as_secs_f64() / average.max(f64::MIN_POSITIVE),
    ));
    Ok(())
}

/// Some microseconds of work without any call to the system.
fn compute() {
    let mut state = black_box(1u64);
    for _ in 0..2000 {
        state = black_box(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    }
}
