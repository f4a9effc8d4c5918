//! Listening sockets, and the tables in which Linux lists them (proc_net(5)).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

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
