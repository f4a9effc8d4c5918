//! Watching and signaling another process.
//!
//! This is a program of its own, because a child holds the descriptors of all tests until its exec.

use rustix::process::{Pid, Signal};
use std::process::Command;
use std::time::{Duration, Instant};
use tessera_platform::os::process_state;
use tessera_platform::process::Handle;

fn eventually(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_process_is_seen_to_stop_and_to_end_before_its_parent_waits_for_it() {
    let mut child = Command::new("sleep").arg("600").spawn().unwrap();
    let handle = Handle::open(Pid::from_child(&child)).unwrap();
    let state = process_state(child.id()).unwrap();
    assert!(!state.is_stopped && state.threads == 1);

    handle.signal(Signal::STOP);
    eventually("it is stopped", || process_state(child.id()).unwrap().is_stopped);
    assert!(!handle.has_ended());

    handle.signal(Signal::KILL);
    eventually("it has ended", || handle.has_ended());
    assert!(process_state(child.id()).is_none());
    assert!(!child.wait().unwrap().success());
    assert!(handle.has_ended());
}
