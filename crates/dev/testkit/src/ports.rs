//! Ports for tests that run side by side, as threads or as processes.
//!
//! A port that is free now may belong to another test's server that is about to start or restart.
//! So all tests of a user take their ports in turn, from a counter in a locked file.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// With their offsets, these stay clear of the ports of `programs/run`, of the default ports of
/// `up`, and of those that the system assigns to outgoing connections.
const PORTS: Range<u16> = 10_000..15_000;

/// A node of `up` has a client port, a bus port, a metrics port and a proxy port.
const OFFSETS: [u16; 4] = [0, 10_000, 11_000, 12_650];

/// The first of `count` consecutive free ports, whose bus, metrics and proxy ports are free too.
pub fn free_ports(count: u16) -> u16 {
    for _ in PORTS {
        let first = take(count).expect("the temporary directory is writable");
        let mut ports = (first..first + count).flat_map(|port| OFFSETS.map(|offset| port + offset));
        if ports.all(is_free) {
            return first;
        }
    }
    panic!("no {count} free ports in a row");
}

/// Advances the shared counter by `count`, and returns the first port.
fn take(count: u16) -> io::Result<u16> {
    let user = rustix::process::geteuid().as_raw();
    let path = std::env::temp_dir().join(format!("tessera-test-ports-{user}"));
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    file.lock()?;
    let mut bytes = [0; 2];
    // A new file is empty. The counters of different users start at different ports.
    let mut first = match file.read_exact_at(&mut bytes, 0) {
        Ok(()) => u16::from_le_bytes(bytes),
        Err(_) => PORTS.start + (std::process::id() % PORTS.len() as u32) as u16,
    };
    if first < PORTS.start || first > PORTS.end - count {
        first = PORTS.start;
    }
    file.write_all_at(&(first + count).to_le_bytes(), 0)?;
    Ok(first)
}

/// Connects instead of listening: a process that another thread is starting would inherit the
/// listener, and hold it until its `exec`.
fn is_free(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port))
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_callers_get_disjoint_ranges() {
        let callers: Vec<_> = (0..16).map(|_| std::thread::spawn(|| free_ports(3))).collect();
        let mut firsts: Vec<u16> = callers.into_iter().map(|it| it.join().unwrap()).collect();
        firsts.sort_unstable();
        assert!(firsts.windows(2).all(|pair| pair[0] + 3 <= pair[1]), "{firsts:?}");
    }
}
