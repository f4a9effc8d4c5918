//! Checks the other processes of this program without knowing their configuration.
//!
//! `/proc` lists their listening sockets (proc_net(5)). The probe connects to each, closes its own
//! side, and waits for the process to close the other. The kernel accepts connections for a hung
//! process, but never closes them. The probe therefore needs no protocol, password or certificate.

use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use super::TIMEOUT;

/// The state of a listening socket in the TCP tables.
const TCP_LISTEN: &str = "0A";
/// The flags of a listening socket in the table of Unix sockets.
const UNIX_LISTEN: &str = "00010000";

/// The address of a listening socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listener {
    /// An IP address and a port. A wildcard is given as the loopback address.
    Tcp(SocketAddr),
    /// The path of a Unix socket, which may be relative.
    Unix(PathBuf),
}

impl Listener {
    /// Reads a line of `/proc/net/tcp`, `tcp6` or `unix`, and returns the socket's inode too.
    /// `None` if the line describes no listening socket.
    pub fn parse(line: &str) -> Option<(u64, Listener)> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, address, _, TCP_LISTEN, _, _, _, _, _, inode, ..] => {
                Some((inode.parse().ok()?, Listener::Tcp(parse_address(address)?)))
            }
            [_, _, _, UNIX_LISTEN, _, _, inode, ..] => {
                let (_, path) = line.split_once(&format!(" {inode} "))?;
                Some((inode.parse().ok()?, Listener::Unix(path.into())))
            }
            _ => None,
        }
    }

    fn probe(&self, process: &Path) -> io::Result<()> {
        match self {
            Listener::Tcp(address) => {
                let socket = TcpStream::connect_timeout(address, TIMEOUT)?;
                socket.set_read_timeout(Some(TIMEOUT))?;
                socket.shutdown(Shutdown::Write)?;
                await_close(socket)
            }
            Listener::Unix(path) => {
                let socket = UnixStream::connect(process.join("cwd").join(path))?;
                socket.set_read_timeout(Some(TIMEOUT))?;
                socket.shutdown(Shutdown::Write)?;
                await_close(socket)
            }
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Listener::Tcp(address) => address.fmt(out),
            Listener::Unix(path) => path.display().fmt(out),
        }
    }
}

/// Reads `address:port` in hexadecimal. The address consists of 32-bit words in native byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok([0, 0, 0, 0]) => IpAddr::from(Ipv4Addr::LOCALHOST),
        Ok(bytes) => IpAddr::from(bytes),
        Err(bytes) if bytes == [0; 16] => IpAddr::from(Ipv6Addr::LOCALHOST),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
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
    for process in processes() {
        for listener in listeners(&process) {
            let Err(error) = listener.probe(&process) else {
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
    }
    outcome
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The directories of the processes that run this executable in this container.
fn processes() -> impl Iterator<Item = PathBuf> {
    let identity = |process: &Path| ["exe", "ns/mnt"].map(|it| process.join(it).read_link().ok());
    let own = identity(Path::new("/proc/self"));
    entries(Path::new("/proc")).filter(move |process| identity(process) == own)
}

fn listeners(process: &Path) -> Vec<Listener> {
    let open: Vec<_> = entries(&process.join("fd")).filter_map(|it| it.read_link().ok()).collect();
    let mut listeners = Vec::new();
    for table in ["net/tcp", "net/tcp6", "net/unix"] {
        let table = fs::read(process.join(table)).unwrap_or_default();
        let table = String::from_utf8_lossy(&table);
        for (inode, listener) in table.lines().filter_map(Listener::parse) {
            if open.contains(&format!("socket:[{inode}]").into()) {
                listeners.push(listener);
            }
        }
    }
    listeners
}
