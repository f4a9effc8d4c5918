//! A small client whose every byte a test can see: RESP2 and RESP3 replies as text, pipelines, half
//! commands.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::TEST_TIMEOUT;

/// A reply of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A simple string.
    Status(String),
    /// An error, with its code.
    Error(String),
    /// An integer.
    Integer(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// No value.
    Null,
    /// Replies in order; a map's keys and values alternate.
    Array(Vec<Reply>),
}

impl Reply {
    /// The text of a status, an error or a string; of an integer, its digits.
    #[track_caller]
    pub fn text(&self) -> String {
        match self {
            Reply::Status(text) | Reply::Error(text) => text.clone(),
            Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Reply::Integer(number) => number.to_string(),
            Reply::Null | Reply::Array(_) => panic!("not a text: {self:?}"),
        }
    }

    /// The elements of an array.
    #[track_caller]
    pub fn array(&self) -> &[Reply] {
        let Reply::Array(items) = self else { panic!("not an array: {self:?}") };
        items
    }

    /// The number of an integer.
    #[track_caller]
    pub fn integer(&self) -> i64 {
        let Reply::Integer(number) = self else { panic!("not an integer: {self:?}") };
        *number
    }

    /// Whether it is an error that begins so.
    pub fn is_error(&self, beginning: &str) -> bool {
        matches!(self, Reply::Error(text) if text.starts_with(beginning))
    }
}

enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.read(buffer),
            Socket::Unix(socket) => socket.read(buffer),
            Socket::Tls(socket) => socket.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.write(bytes),
            Socket::Unix(socket) => socket.write(bytes),
            Socket::Tls(socket) => socket.write(bytes),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        match self {
            Socket::Tcp(_) | Socket::Unix(_) => Ok(()),
            Socket::Tls(socket) => socket.flush(),
        }
    }
}

/// A connection.
pub struct Wire(BufReader<Socket>);

impl Wire {
    /// Connects to a port of this machine.
    pub fn connect(port: u16) -> std::io::Result<Wire> {
        Wire::connect_within(port, TEST_TIMEOUT)
    }

    /// Connects; no read or write may take longer than `limit`.
    pub fn connect_within(port: u16, limit: Duration) -> std::io::Result<Wire> {
        Wire::connect_to(([127, 0, 0, 1], port).into(), limit)
    }

    /// Connects to any address.
    pub fn connect_to(address: SocketAddr, limit: Duration) -> std::io::Result<Wire> {
        let socket = TcpStream::connect_timeout(&address, limit)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(limit))?;
        socket.set_write_timeout(Some(limit))?;
        Ok(Wire(BufReader::new(Socket::Tcp(socket))))
    }

    /// Connects to a TLS port of this machine. A server that does not want this client may say so
    /// with its first reply only.
    pub fn connect_encrypted(port: u16, config: Arc<ClientConfig>) -> std::io::Result<Wire> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TEST_TIMEOUT))?;
        socket.set_write_timeout(Some(TEST_TIMEOUT))?;
        let name = ServerName::from(IpAddr::from([127, 0, 0, 1]));
        let session = ClientConnection::new(config, name).map_err(std::io::Error::other)?;
        let mut socket = StreamOwned::new(session, socket);
        socket.conn.complete_io(&mut socket.sock)?;
        Ok(Wire(BufReader::new(Socket::Tls(Box::new(socket)))))
    }

    /// Connects to a Unix socket.
    pub fn connect_unix(path: &Path) -> std::io::Result<Wire> {
        let socket = UnixStream::connect(path)?;
        socket.set_read_timeout(Some(TEST_TIMEOUT))?;
        Ok(Wire(BufReader::new(Socket::Unix(socket))))
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.0.get_mut().write_all(bytes)?;
        self.0.get_mut().flush()
    }

    /// Sends a command and waits for its reply.
    pub fn try_ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> std::io::Result<Reply> {
        self.send(&command(args))?;
        self.read_reply()
    }

    /// Sends a command and gives its reply, which must come.
    #[track_caller]
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Reply {
        let name = args.first().map(|arg| String::from_utf8_lossy(arg.as_ref()).into_owned());
        match self.try_ask(args) {
            Ok(reply) => reply,
            Err(error) => panic!("no answer to {name:?}: {error}"),
        }
    }

    /// As [`Wire::ask`], with the words of one line.
    #[track_caller]
    pub fn say(&mut self, line: &str) -> Reply {
        self.ask(&line.split(' ').collect::<Vec<_>>())
    }

    /// Reads one reply.
    pub fn read_reply(&mut self) -> std::io::Result<Reply> {
        let line = self.line()?;
        let (kind, rest) = line.split_at_checked(1).ok_or(ErrorKind::InvalidData)?;
        let count = || rest.parse::<i64>().map_err(|_| ErrorKind::InvalidData);
        Ok(match kind {
            "+" | "," | "#" | "(" => Reply::Status(rest.to_owned()),
            "-" => Reply::Error(rest.to_owned()),
            ":" => Reply::Integer(count()?),
            "_" => Reply::Null,
            "$" | "=" => match usize::try_from(count()?) {
                Ok(length) => Reply::Bulk(self.bulk(length)?),
                Err(_) => Reply::Null,
            },
            "*" | "~" | ">" => self.array(count()?)?,
            "%" => self.array(count()? * 2)?,
            _ => return Err(ErrorKind::InvalidData.into()),
        })
    }

    /// Reads the payload of a full synchronization, which a reply of this kind has no end for.
    /// Empty lines before it are signs of life.
    pub fn payload(&mut self) -> std::io::Result<Reply> {
        loop {
            let mut line = Vec::new();
            self.0.read_until(b'\n', &mut line)?;
            let line = String::from_utf8_lossy(line.trim_ascii()).into_owned();
            if line.is_empty() {
                continue;
            }
            let length = line.strip_prefix('$').and_then(|length| length.parse().ok());
            let mut bytes = vec![0; length.ok_or(ErrorKind::InvalidData)?];
            self.0.read_exact(&mut bytes)?;
            return Ok(Reply::Bulk(bytes));
        }
    }

    fn array(&mut self, count: i64) -> std::io::Result<Reply> {
        if count < 0 {
            return Ok(Reply::Null);
        }
        (0..count).map(|_| self.read_reply()).collect::<Result<_, _>>().map(Reply::Array)
    }

    fn bulk(&mut self, length: usize) -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; length + 2];
        self.0.read_exact(&mut bytes)?;
        bytes.truncate(length);
        Ok(bytes)
    }

    fn line(&mut self) -> std::io::Result<String> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line)?;
        match line.strip_suffix(b"\r\n") {
            Some(line) => Ok(String::from_utf8_lossy(line).into_owned()),
            None => Err(ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Whether the server closes the connection, without another reply.
    pub fn is_closed_by_peer(&mut self) -> bool {
        let gone = [ErrorKind::ConnectionReset, ErrorKind::BrokenPipe, ErrorKind::UnexpectedEof];
        match self.read_reply() {
            Ok(_) => false,
            Err(error) => gone.contains(&error.kind()),
        }
    }

    /// A field of INFO; empty if it is not there.
    #[track_caller]
    pub fn info(&mut self, section: &str, field: &str) -> String {
        let text = self.ask(&["INFO", section]).text();
        field_of(&text, field)
    }
}

/// The value of a field in text of lines `field:value`; empty if it is not there.
pub fn field_of(text: &str, field: &str) -> String {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let value = fields.find(|(name, _)| *name == field).map(|(_, value)| value.trim());
    value.unwrap_or_default().to_owned()
}

/// A command as it goes over the wire.
pub fn command<A: AsRef<[u8]>>(args: &[A]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        let arg = arg.as_ref();
        bytes.extend(format!("${}\r\n", arg.len()).bytes());
        bytes.extend(arg);
        bytes.extend(b"\r\n");
    }
    bytes
}
