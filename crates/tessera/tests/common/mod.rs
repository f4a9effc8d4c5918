//! Helpers of the end-to-end tests: real processes that die with their test, ports, and waiting for
//! a condition instead of sleeping.
//!
//! Every test binary uses a part of this.
#![allow(dead_code, reason = "each test binary uses a part")]

pub(crate) mod autopilot;
pub(crate) mod certificates;
pub(crate) mod chance;
pub(crate) mod cluster;
pub(crate) mod http;
pub(crate) mod load;
pub(crate) mod modules;
pub(crate) mod primaries;
pub(crate) mod server;
pub(crate) mod values;
pub(crate) mod wire;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

#[allow(unused_imports, reason = "each test binary uses a part")]
pub(crate) use tessera_testkit::{free_ports, installed, redis8_server, valkey_server};

/// The program under test.
pub(crate) const TESSERA: &str = env!("CARGO_BIN_EXE_tessera");

/// How long anything may take that has no limit of its own: the machine may be slow and busy.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a condition is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Waits until `look` gives something. Fails with what it said last once [`TEST_TIMEOUT`] is over.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, mut look: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        match look() {
            Ok(found) => return found,
            Err(why) => assert!(Instant::now() < deadline, "never: {what}; last seen: {why}"),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Waits until a process that was sent SIGSTOP has stopped.
#[track_caller]
pub(crate) fn await_halted(pid: u32) {
    eventually("the process is halted", || match tessera_platform::os::process_state(pid) {
        Some(state) if state.is_stopped => Ok(()),
        state => Err(format!("{state:?}")),
    });
}

/// Prints the end of a log, for the reader of a failed test.
pub(crate) fn print_tail(log: &Path) {
    const LINES: usize = 40;
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    println!("--- the end of {}", log.display());
    for line in &lines[lines.len().saturating_sub(LINES)..] {
        println!("{line}");
    }
}

/// The program under test, under the name of a client such as `redis-cli`.
pub(crate) fn own_client(name: &str) -> PathBuf {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    // One that is there may lead to the program of another checkout, if this one was copied.
    if std::fs::read_link(&path).is_ok_and(|program| program == Path::new(TESSERA)) {
        return path;
    }
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let new = path.with_extension(format!("{}-{number}", std::process::id()));
    std::os::unix::fs::symlink(TESSERA, &new).expect("a link can be made");
    std::fs::rename(&new, &path).expect("it can be replaced");
    path
}
