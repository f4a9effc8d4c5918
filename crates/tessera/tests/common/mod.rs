//! Helpers that several programs of end-to-end tests share. Servers, connections and the cluster
//! builder are in `tessera_testkit`.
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
pub(crate) mod values;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};

#[allow(unused_imports, reason = "each test binary uses a part")]
pub(crate) use tessera_testkit::{
    TEST_TIMEOUT, eventually, free_ports, installed, print_tail, redis8_server, valkey_server,
};

/// The program under test.
pub(crate) const TESSERA: &str = env!("CARGO_BIN_EXE_tessera");

/// Waits until a process that was sent SIGSTOP has stopped.
#[track_caller]
pub(crate) fn await_halted(pid: u32) {
    eventually("the process is halted", || match tessera_platform::os::process_state(pid) {
        Some(state) if state.is_stopped => Ok(()),
        state => Err(format!("{state:?}")),
    });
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
