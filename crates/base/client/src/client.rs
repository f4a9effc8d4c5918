//! A small blocking client, for the tools' own questions to a server.
//!
//! It is not a client library: no pooling, no redirections, no reconnecting.

use std::io;
use std::net::ToSocketAddrs;
use std::time::Duration;

use crate::connection::{Address, ConnectOptions, Connection, Fault};
use crate::reply::Reply;

/// Why a command has no reply.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection cannot be made, broke, or took too long.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The server replied with an error; the connection is good.
    #[error("{0}")]
    Refused(String),
    /// The server does not speak RESP.
    #[error("{0}")]
    Protocol(String),
}

impl ClientError {
    /// Whether the server was too slow, and may still reply.
    pub fn is_timeout(&self) -> bool {
        use io::ErrorKind::{TimedOut, WouldBlock};
        matches!(self, ClientError::Io(error) if matches!(error.kind(), WouldBlock | TimedOut))
    }
}

impl From<Fault> for ClientError {
    fn from(fault: Fault) -> ClientError {
        match fault {
            Fault::Io(error) => ClientError::Io(error),
            Fault::Closed => ClientError::Io(io::ErrorKind::UnexpectedEof.into()),
            Fault::Interrupted => ClientError::Io(io::ErrorKind::Interrupted.into()),
            Fault::BeforeFirstReply(fault) => (*fault).into(),
            Fault::Malformed(_) | Fault::WantsTls => ClientError::Protocol(fault.to_string()),
        }
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct Client {
    connection: Connection,
}

impl Client {
    /// Connects; `timeout` holds for this and for each read and write later.
    pub fn connect(address: impl ToSocketAddrs, timeout: Duration) -> Result<Client, ClientError> {
        Client::connect_by(address, timeout, ConnectOptions::default())
    }

    /// The same, with TLS if `connect_options` has it.
    pub fn connect_by(
        address: impl ToSocketAddrs,
        timeout: Duration,
        connect_options: ConnectOptions,
    ) -> Result<Client, ClientError> {
        let connect_options = ConnectOptions { timeout: Some(timeout), ..connect_options };
        let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in address.to_socket_addrs()? {
            let address = Address::Tcp(address.ip().to_string(), address.port());
            match Connection::open(&address, &connect_options) {
                Ok(connection) => {
                    connection.set_timeout(timeout)?;
                    return Ok(Client { connection });
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error.into())
    }

    /// Sends a command and waits for its reply.
    pub fn command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply, ClientError> {
        self.connection.send(args)?;
        self.receive()
    }

    /// Waits once more for the reply to a command that has timed out.
    pub fn receive(&mut self) -> Result<Reply, ClientError> {
        match self.connection.receive()? {
            Reply::Error(text) => {
                Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned()))
            }
            reply => Ok(reply),
        }
    }

    /// A field of INFO, such as `used_memory` of section `memory`; `None` if it is not there.
    pub fn info_field(
        &mut self,
        section: &str,
        field: &str,
    ) -> Result<Option<String>, ClientError> {
        let text = self.command(&["INFO", section])?.text().unwrap_or_default();
        Ok(info_field(&text, field).map(str::to_owned))
    }
}

/// Gives a new primary the functions of its cluster, by `ask`. Gives the reply to FUNCTION RESTORE.
///
/// The node has no replicas yet, so `min-replicas-to-write` is lifted for this one write.
pub fn restore_functions<E>(
    dump: &[u8],
    mut ask: impl FnMut(&[&[u8]]) -> Result<Reply, E>,
) -> Result<Reply, E> {
    const LIMIT: &str = "min-replicas-to-write";
    let restore = [b"FUNCTION", &b"RESTORE"[..], dump, b"REPLACE"];
    let reply = ask(&restore)?;
    if !matches!(&reply, Reply::Error(why) if why.starts_with(b"NOREPLICAS")) {
        return Ok(reply);
    }
    let setting = ask(&[b"CONFIG", b"GET", LIMIT.as_bytes()])?;
    let Some(before) = setting.field(LIMIT).and_then(Reply::bytes) else { return Ok(reply) };
    ask(&[b"CONFIG", b"SET", LIMIT.as_bytes(), b"0"])?;
    let reply = ask(&restore);
    ask(&[b"CONFIG", b"SET", LIMIT.as_bytes(), before])?;
    reply
}

/// A field in the text of INFO.
pub fn info_field<'a>(text: &'a str, field: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(name, _)| *name == field).map(|(_, value)| value.trim())
}
