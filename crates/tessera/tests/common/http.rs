//! A client of HTTP that asks for one path.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use super::TEST_TIMEOUT;

/// The status and the body of the reply to a GET; an error if nobody replies.
pub(crate) fn get(port: u16, path: &str) -> std::io::Result<(u16, String)> {
    get_at(([127, 0, 0, 1], port).into(), path)
}

/// As [`get`], for a server on another host.
pub(crate) fn get_at(address: SocketAddr, path: &str) -> std::io::Result<(u16, String)> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(TEST_TIMEOUT))?;
    write!(socket, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut reply = String::new();
    socket.read_to_string(&mut reply)?;
    let invalid = std::io::ErrorKind::InvalidData;
    let (head, body) = reply.split_once("\r\n\r\n").ok_or(invalid)?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.ok_or(invalid)?, body.to_owned()))
}

/// The value of a metric, with its labels if it has any.
pub(crate) fn metric(text: &str, name: &str) -> Option<f64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.map(|value| value.parse().unwrap_or_else(|error| panic!("{name} {value}: {error}")))
}
