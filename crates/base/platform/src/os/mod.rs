//! The calls and files that have no portable form. `linux` and `macos` offer the same items.
//!
//! A missing feature gives `None`, or an error of the kind `Unsupported`.

#[cfg(target_os = "linux")]
mod linux;
mod listener;
#[cfg(target_os = "macos")]
mod macos;

#[cfg(target_os = "linux")]
pub use linux::*;
pub use listener::Listener;
#[cfg(target_os = "macos")]
pub use macos::*;

/// Whether this is macOS, for advice to users and for rules of the system that no call reveals.
pub const IS_MACOS: bool = cfg!(target_os = "macos");

/// A process that has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessState {
    /// The time of its start, in the system's own units.
    pub started: u64,
    /// Whether a signal has stopped it.
    pub is_stopped: bool,
    /// The number of its threads.
    pub threads: u64,
    /// Its address space, in bytes.
    pub virtual_memory: u64,
}

/// The number of descriptors that the process has open.
pub fn open_descriptors() -> Option<usize> {
    // The one through which they are read does not count.
    Some(std::fs::read_dir(DESCRIPTORS).ok()?.count().saturating_sub(1))
}

/// A number that differs for each start of the machine. It is 0 if the system does not tell.
pub fn boot_id() -> u64 {
    let digits = boot_uuid().unwrap_or_default().trim().replace('-', "");
    let id = u128::from_str_radix(&digits, 16).unwrap_or(0);
    (id >> 64) as u64 ^ id as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::os::fd::AsFd;
    use std::time::{Duration, Instant};

    fn eventually(what: &str, holds: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !holds() {
            assert!(Instant::now() < deadline, "never: {what}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn the_system_describes_the_machine_and_this_process() {
        assert_ne!(boot_id(), 0);
        assert!(open_descriptors().unwrap() >= 3);
        let state = process_state(std::process::id()).unwrap();
        assert!(!state.is_stopped && state.threads >= 1, "{state:?}");
        assert!((1..state.virtual_memory).contains(&resident_memory().unwrap()));
    }

    #[test]
    fn the_time_since_boot_runs_at_least_as_fast_as_the_monotonic_clock() {
        let before = time_since_boot();
        std::thread::sleep(Duration::from_millis(20));
        assert!(time_since_boot() - before >= Duration::from_millis(19));
    }

    #[test]
    fn a_thread_sleeps_only_while_it_waits() {
        assert!(!Thread::current().is_sleeping());
        let (sender, receiver) = std::sync::mpsc::sync_channel(0);
        let waiter = std::thread::spawn(move || {
            sender.send(Thread::current()).unwrap();
            sender.send(Thread::current()).unwrap();
        });
        let thread = receiver.recv().unwrap();
        eventually("it sleeps", || thread.is_sleeping());
        receiver.recv().unwrap();
        waiter.join().unwrap();
    }

    #[test]
    fn bytes_are_undelivered_until_the_peer_has_room_for_them() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        socket.set_nonblocking(true).unwrap();
        while socket.write(&[0; 64 << 10]).is_ok() {}
        socket.shutdown(Shutdown::Write).unwrap();
        assert!(!has_delivered(socket.as_fd()));
        peer.read_to_end(&mut Vec::new()).unwrap();
        eventually("all is delivered", || has_delivered(socket.as_fd()));
    }
}
