//! The supervisor of the process (`supervised`): systemd, or Upstart, is told when the server is
//! ready and when it ends.
//!
//! systemd gives its services the path of a socket in `NOTIFY_SOCKET`, and takes lines such as
//! `READY=1` there (sd_notify(3)). Upstart waits until the process stops itself.
//!
//! Not here: a watchdog. A node whose disk is full waits for room, and a restart would not help.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use tessera_config::Config;
use tessera_config::table::general::Supervised;
use tessera_platform::os;

/// The service manager that supervises the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Supervisor {
    Systemd,
    Upstart,
    Nobody,
}

impl Supervisor {
    /// The supervisor that a configuration names, or that the environment shows.
    pub(crate) fn of(config: &Config) -> Supervisor {
        let has = |name: &str| std::env::var_os(name).is_some();
        match config.general.supervised {
            Supervised::Systemd => Supervisor::Systemd,
            Supervised::Upstart => Supervisor::Upstart,
            Supervised::Auto if has("NOTIFY_SOCKET") => Supervisor::Systemd,
            Supervised::Auto if has("UPSTART_JOB") => Supervisor::Upstart,
            Supervised::Auto | Supervised::No => Supervisor::Nobody,
        }
    }

    /// The server takes its time: this is what it does.
    pub(crate) fn notify_status(self, status: &str) {
        if self == Supervisor::Systemd {
            notify(&format!("STATUS={status}"));
        }
    }

    /// The server serves clients.
    pub(crate) fn notify_ready(self) {
        match self {
            Supervisor::Systemd => notify("READY=1\nSTATUS=Ready to accept connections"),
            Supervisor::Upstart => {
                // It lets the process go on.
                let own = rustix::process::getpid();
                let _ = rustix::process::kill_process(own, rustix::process::Signal::STOP);
            }
            Supervisor::Nobody => {}
        }
    }

    /// The server ends.
    pub(crate) fn notify_stopping(self) {
        if self == Supervisor::Systemd {
            notify("STOPPING=1\nSTATUS=Shutting down");
        }
    }
}

fn notify(state: &str) {
    let sent = match std::env::var_os("NOTIFY_SOCKET") {
        Some(path) => send(&path, state),
        None => Err(io::Error::other("there is no NOTIFY_SOCKET")),
    };
    if let Err(error) = sent {
        tracing::warn!("systemd is not told '{}': {error}", state.replace('\n', " "));
    }
}

/// Sends a state to the socket with this path; one that begins with `@` has a name and no file.
fn send(path: &OsStr, state: &str) -> io::Result<()> {
    let address = match path.as_bytes().strip_prefix(b"@") {
        Some(name) => os::abstract_address(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = [0; 100];
        let count = socket.recv(&mut bytes).expect("it was sent");
        String::from_utf8_lossy(&bytes[..count]).into_owned()
    }

    #[test]
    fn a_socket_may_have_a_file() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("a socket");
        send(path.as_os_str(), "READY=1").expect("it listens");
        assert_eq!(received(&socket), "READY=1");
        assert!(send(OsStr::new("/nowhere/at/all"), "x").is_err());
    }

    #[test]
    #[cfg(target_os = "linux")] // Only Linux has such sockets, and systemd.
    fn a_socket_may_have_only_a_name() {
        let name = format!("tessera-test-{}", std::process::id());
        let address = os::abstract_address(name.as_bytes()).expect("short");
        let socket = UnixDatagram::bind_addr(&address).expect("a socket");
        send(OsStr::new(&format!("@{name}")), "STOPPING=1").expect("it listens");
        assert_eq!(received(&socket), "STOPPING=1");
    }
}
