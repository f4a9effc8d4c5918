//! The clocks. No crate below this one reads one.

use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tessera_cluster::Now;
use tessera_slot::Millis;

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Milliseconds since 1970, UTC.
pub(crate) fn unix() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(since.as_millis() as u64)
}

/// Microseconds since 1970, UTC.
pub(crate) fn unix_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

/// Milliseconds since some moment before now; never goes back.
pub(crate) fn monotonic() -> Millis {
    // One hour of head start, so that "a minute ago" can be told at once.
    Millis(ORIGIN.elapsed().as_millis() as u64 + 3_600_000)
}

/// Microseconds since some moment before now; never goes back.
pub(crate) fn monotonic_us() -> u64 {
    ORIGIN.elapsed().as_micros() as u64
}

/// Microseconds since the machine's start, with the time in which it has slept. Leases go by it.
pub(crate) fn boot_us() -> u64 {
    let time = tessera_platform::os::time_since_boot();
    time.as_secs() * 1_000_000 + u64::from(time.subsec_micros())
}

/// The same in milliseconds.
pub(crate) fn boot() -> Millis {
    Millis(boot_us() / 1000)
}

/// The processor time that all threads have used, in milliseconds.
pub(crate) fn process_cpu() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    time.tv_sec as u64 * 1000 + time.tv_nsec as u64 / 1_000_000
}

/// Both clocks.
pub(crate) fn now() -> Now {
    Now { mono: monotonic(), unix: unix() }
}
