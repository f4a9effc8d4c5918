//! Checks the other processes of this program without knowing their configuration.
//!
//! The system lists their listening sockets. The probe connects to each, closes its own side, and
//! waits for the process to close the other. The kernel accepts connections for a hung process, but
//! never closes them. The probe therefore needs no protocol, password or certificate.

use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;

use tessera_platform::os::{self, Listener};

use super::TIMEOUT;

fn probe(listener: &Listener, directory: &Path) -> io::Result<()> {
    match listener {
        Listener::Tcp(address) => {
            let socket = TcpStream::connect_timeout(address, TIMEOUT)?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.shutdown(Shutdown::Write)?;
            await_close(socket)
        }
        Listener::Unix(path) => {
            let socket = UnixStream::connect(directory.join(path))?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.shutdown(Shutdown::Write)?;
            await_close(socket)
        }
    }
}

/// A refusal, such as that of protected mode, also shows that the process runs.
fn await_close(mut socket: impl Read) -> io::Result<()> {
    match socket.read(&mut [0; 4096]) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
        Err(error) if error.kind() != ErrorKind::ConnectionReset => Err(error),
        _ => Ok(()),
    }
}

/// Succeeds if some socket responds and none hangs.
pub(super) fn check() -> Result<(), String> {
    let mut outcome = Err("no tessera process is listening".to_owned());
    let listeners = os::listeners_of_this_program()
        .map_err(|error| format!("--local cannot find the processes: {error}"))?;
    for (listener, directory) in listeners {
        let Err(error) = probe(&listener, &directory) else {
            outcome = Ok(());
            continue;
        };
        let failure = Err(format!("no answer from {listener}: {error}"));
        if error.kind() == ErrorKind::TimedOut {
            return failure;
        }
        // A container without IPv6 can listen on `::`, but cannot connect to `::1`.
        outcome = outcome.or(failure);
    }
    outcome
}
