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
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1000
}

/// The same in milliseconds.
pub(crate) fn boot() -> Millis {
    Millis(boot_us() / 1000)
}

/// A number that differs for each start of the machine; 0 if the system does not tell.
pub(crate) fn boot_id() -> u64 {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let id = u128::from_str_radix(&text.trim().replace('-', ""), 16).unwrap_or(0);
    (id >> 64) as u64 ^ id as u64
}

/// Both clocks.
pub(crate) fn now() -> Now {
    Now { mono: monotonic(), unix: unix() }
}
