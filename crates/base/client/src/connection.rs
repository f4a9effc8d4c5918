//! A connection to a server: requests go out, replies come in. By TCP, a unix socket, or TLS.
//!
//! It waits for each reply; Ctrl-C ends the wait if [`Interrupts`] are given. What is read beyond a
//! reply stays with the connection, so replies and raw bytes (`SYNC`) can take turns.
//!
//! Deliberately not here: AUTH, redirections and reconnecting.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::interrupt::Interrupts;
use crate::reply::{Malformed, Reply, ReplyParser};

/// The size of one read, in bytes.
const PIECE: usize = 16 << 10;

/// After how long a silent peer is asked whether it is still there.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The first bytes of a TLS alert: its record type and major version (RFC 8446, section 5.1).
const TLS_ALERT: [u8; 2] = [21, 3];

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A host's name or address, and a port.
    Tcp(String, u16),
    /// The path of a unix socket.
    Unix(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp(host, port) => write!(out, "{}:{port}", without_login(host)),
            Address::Unix(path) => write!(out, "{}", path.display()),
        }
    }
}

/// An address for a message. Users give a URI with its password where only a host is expected.
pub fn without_login(address: &str) -> &str {
    address.rsplit_once('@').map_or(address, |(_, host)| host)
}

/// How to connect.
#[derive(Clone, Debug, Default)]
pub struct ConnectOptions {
    /// With TLS: its configuration, and the server's name if the server is to hear it.
    pub tls: Option<(Arc<ClientConfig>, Option<ServerName<'static>>)>,
    /// How long connecting may take.
    pub timeout: Option<Duration>,
    /// IPv6 before IPv4, if a name has both.
    pub prefers_ipv6: bool,
}

/// Why there is no reply.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The server has closed the connection.
    #[error("Server closed the connection")]
    Closed,
    /// A system call on the connection has failed.
    #[error("{}", reason(.0))]
    Io(io::Error),
    /// The server does not speak RESP.
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// A plain TCP connection has ended before its first reply, as TLS ports make it end.
    #[error("{0}\nIf that is a TLS port, try --tls.")]
    BeforeFirstReply(Box<Fault>),
    /// A plain connection has received a TLS alert.
    #[error("The server speaks TLS on that port: try --tls.")]
    WantsTls,
    /// Ctrl-C ended the wait.
    #[error("interrupted")]
    Interrupted,
}

impl Fault {
    /// Whether the server has closed the connection in good order.
    pub fn is_close(&self) -> bool {
        match self {
            Fault::BeforeFirstReply(fault) => fault.is_close(),
            fault => matches!(fault, Fault::Closed),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        match error.kind() {
            ErrorKind::UnexpectedEof => Fault::Closed,
            _ => Fault::Io(error),
        }
    }
}

/// The system's words for an error, without those that Rust adds.
pub fn reason(error: &io::Error) -> String {
    if error.kind() == ErrorKind::WouldBlock {
        return "no answer in time".to_owned();
    }
    let text = error.to_string();
    let text = text.strip_prefix("failed to lookup address information: ").unwrap_or(&text);
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

/// A socket before TLS.
#[derive(Debug)]
enum Plain {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Plain {
    /// How long a read or a write may take; `None`: for ever.
    fn set_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match self {
            Plain::Tcp(socket) => {
                socket.set_read_timeout(timeout)?;
                socket.set_write_timeout(timeout)
            }
            Plain::Unix(socket) => {
                socket.set_read_timeout(timeout)?;
                socket.set_write_timeout(timeout)
            }
        }
    }
}

impl Read for Plain {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Plain::Tcp(socket) => socket.read(buffer),
            Plain::Unix(socket) => socket.read(buffer),
        }
    }
}

impl Write for Plain {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Plain::Tcp(socket) => socket.write(bytes),
            Plain::Unix(socket) => socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
enum Socket {
    Plain(Plain),
    Tls(Box<StreamOwned<ClientConnection, Plain>>),
}

impl Socket {
    fn plain(&self) -> &Plain {
        match self {
            Socket::Plain(plain) => plain,
            Socket::Tls(tls) => &tls.sock,
        }
    }

    fn stream(&mut self) -> &mut dyn ReadWrite {
        match self {
            Socket::Plain(plain) => plain,
            Socket::Tls(tls) => tls,
        }
    }

    /// Whether bytes were decrypted that nobody has read.
    fn has_decrypted(&mut self) -> bool {
        match self {
            Socket::Plain(_) => false,
            Socket::Tls(tls) => {
                let state = tls.conn.process_new_packets();
                state.is_ok_and(|state| state.plaintext_bytes_to_read() > 0)
            }
        }
    }
}

trait ReadWrite: Read + Write {}

impl<T: Read + Write> ReadWrite for T {}

/// A connection to a server.
#[derive(Debug)]
pub struct Connection {
    socket: Socket,
    parser: ReplyParser,
    /// It is plain TCP, and no byte has come yet.
    may_be_tls_port: bool,
    /// The interrupts that end a wait; `None`: Ctrl-C ends the program.
    pub interrupts: Option<Arc<Interrupts>>,
    /// Is called each second of such a wait with its length, and with 0 when it is over.
    pub clock: Option<fn(u64)>,
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self.socket.plain() {
            Plain::Tcp(socket) => socket.as_fd(),
            Plain::Unix(socket) => socket.as_fd(),
        }
    }
}

impl Connection {
    /// Connects, and completes the TLS handshake if the options ask for TLS.
    pub fn open(address: &Address, connect_options: &ConnectOptions) -> io::Result<Connection> {
        let plain = match address {
            Address::Tcp(host, port) => Plain::Tcp(connect(host, *port, connect_options)?),
            Address::Unix(path) => Plain::Unix(UnixStream::connect(path)?),
        };
        let socket = match &connect_options.tls {
            None => Socket::Plain(plain),
            Some((config, name)) => {
                // The system takes connections for a server that hangs, too.
                plain.set_timeout(connect_options.timeout)?;
                let mut tls = StreamOwned::new(tls_session(config, name.clone())?, plain);
                while tls.conn.is_handshaking() {
                    tls.conn.complete_io(&mut tls.sock)?;
                }
                tls.sock.set_timeout(None)?;
                Socket::Tls(Box::new(tls))
            }
        };
        Ok(Connection {
            may_be_tls_port: matches!(socket, Socket::Plain(Plain::Tcp(_))),
            socket,
            parser: ReplyParser::default(),
            interrupts: None,
            clock: None,
        })
    }

    /// How long a read or a write may take from now on.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.plain().set_timeout(Some(timeout))
    }

    /// Whether reads and writes return at once if there is nothing to do.
    pub fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        match self.socket.plain() {
            Plain::Tcp(socket) => socket.set_nonblocking(nonblocking),
            Plain::Unix(socket) => socket.set_nonblocking(nonblocking),
        }
    }

    /// Sends a command without waiting for its reply.
    pub fn send<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<(), Fault> {
        let mut request = Vec::new();
        encode(&mut request, words);
        self.send_raw(&request)
    }

    /// Sends several commands in one write, without waiting for their replies.
    pub fn send_all<A: AsRef<[u8]>>(&mut self, commands: &[impl AsRef<[A]>]) -> Result<(), Fault> {
        let mut request = Vec::new();
        commands.iter().for_each(|words| encode(&mut request, words.as_ref()));
        self.send_raw(&request)
    }

    /// Sends bytes as they are.
    pub fn send_raw(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let stream = self.socket.stream();
        stream.write_all(bytes)?;
        Ok(stream.flush()?)
    }

    /// Sends what the socket takes at once; gives how many bytes, of a socket that does not block.
    pub fn send_some(&mut self, bytes: &[u8]) -> Result<usize, Fault> {
        let would_block = |error: io::Error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::Interrupted => Ok(0),
            _ => Err(Fault::from(error)),
        };
        self.socket.stream().write(bytes).or_else(would_block)
    }

    /// Whether bytes that were taken are still to be sent; tries to send them.
    pub fn has_unsent(&mut self) -> Result<bool, Fault> {
        let Socket::Tls(tls) = &mut self.socket else { return Ok(false) };
        while tls.conn.wants_write() {
            match tls.conn.write_tls(&mut tls.sock) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    /// Waits for the next reply.
    pub fn receive(&mut self) -> Result<Reply, Fault> {
        loop {
            if let Some(reply) = self.parser.next_reply()? {
                return Ok(reply);
            }
            self.fill()?;
        }
    }

    /// Waits for the next reply, and returns it only if it is an error. `+OK` and integers need no
    /// allocation, which matters for bulk writes.
    pub fn receive_error(&mut self) -> Result<Option<Vec<u8>>, Fault> {
        if self.parser.skip_ok() {
            return Ok(None);
        }
        Ok(if let Reply::Error(why) = self.receive()? { Some(why) } else { None })
    }

    /// Sends a command and waits for its reply. An error of the server is a reply, too.
    pub fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Fault> {
        self.send(words)?;
        self.receive()
    }

    /// The next reply, if it has arrived.
    pub fn arrived(&mut self) -> Result<Option<Reply>, Fault> {
        Ok(self.parser.next_reply()?)
    }

    /// Waits for bytes that belong to no reply.
    pub(crate) fn receive_raw(&mut self) -> Result<Vec<u8>, Fault> {
        let rest = self.parser.take_rest();
        if !rest.is_empty() {
            return Ok(rest);
        }
        self.fill()?;
        Ok(self.parser.take_rest())
    }

    /// Gives back bytes that were received and belong to replies.
    pub fn give_back(&mut self, bytes: &[u8]) {
        self.parser.feed(bytes);
    }

    /// Reads what is there, and waits if that is nothing. A socket that does not block gives an
    /// error of the kind `WouldBlock` then.
    pub fn fill(&mut self) -> Result<(), Fault> {
        self.wait()?;
        let mut piece = [0; PIECE];
        loop {
            match self.socket.stream().read(&mut piece) {
                Ok(0) => return Err(self.ended(Fault::Closed)),
                Ok(_) if self.may_be_tls_port && piece.starts_with(&TLS_ALERT) => {
                    return Err(Fault::WantsTls);
                }
                Ok(count) => {
                    self.may_be_tls_port = false;
                    self.parser.feed(&piece[..count]);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                    return Err(self.ended(error.into()));
                }
                Err(error) => return Err(error.into()),
            }
            // The socket tells nobody of what is decrypted already.
            if !self.socket.has_decrypted() {
                return Ok(());
            }
        }
    }

    /// The fault for a connection that the server has ended.
    fn ended(&self, fault: Fault) -> Fault {
        if self.may_be_tls_port { Fault::BeforeFirstReply(Box::new(fault)) } else { fault }
    }

    /// Waits for the server or for Ctrl-C.
    fn wait(&self) -> Result<(), Fault> {
        let Some(interrupts) = &self.interrupts else { return Ok(()) };
        let mut seconds = 0;
        let outcome = self.wait_counting(interrupts, &mut seconds);
        if let Some(clock) = self.clock.filter(|_| seconds > 0) {
            clock(0);
        }
        outcome
    }

    fn wait_counting(&self, interrupts: &Interrupts, seconds: &mut u64) -> Result<(), Fault> {
        let second = rustix::event::Timespec { tv_sec: 1, tv_nsec: 0 };
        loop {
            let mut ready =
                [PollFd::new(self, PollFlags::IN), PollFd::new(interrupts, PollFlags::IN)];
            match poll(&mut ready, self.clock.map(|_| &second)) {
                Ok(0) => {
                    *seconds += 1;
                    if let Some(clock) = self.clock {
                        clock(*seconds);
                    }
                }
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(io::Error::from(error).into()),
            }
            let is_there = !ready[0].revents().is_empty();
            if interrupts.take() {
                return Err(Fault::Interrupted);
            }
            if is_there {
                return Ok(());
            }
        }
    }

    /// Whether the server has closed the connection meanwhile.
    pub fn is_closed(&mut self) -> bool {
        let mut ready = [PollFd::new(&*self, PollFlags::IN)];
        let now = rustix::event::Timespec::default();
        if !matches!(poll(&mut ready, Some(&now)), Ok(1..)) {
            return false;
        }
        // The readable bytes may be a TLS message and not a reply, so the read must not block.
        if self.set_nonblocking(true).is_err() {
            return true;
        }
        let filled = self.fill();
        let is_open = match filled {
            Ok(()) | Err(Fault::Interrupted | Fault::Malformed(_)) => true,
            Err(Fault::Io(error)) => error.kind() == ErrorKind::WouldBlock,
            Err(Fault::Closed | Fault::BeforeFirstReply(_) | Fault::WantsTls) => false,
        };
        self.set_nonblocking(false).is_err() || !is_open
    }
}

/// The words of the command that logs in. Without a `user` it is the default user.
pub fn auth_command<'a>(user: Option<&'a [u8]>, password: &'a [u8]) -> Vec<&'a [u8]> {
    [b"AUTH".as_slice()].into_iter().chain(user).chain([password]).collect()
}

/// The client's side of TLS. A server that is to hear no name hears none.
pub fn tls_session(
    config: &Arc<ClientConfig>,
    name: Option<ServerName<'static>>,
) -> io::Result<ClientConnection> {
    // An address is no name, so SNI leaves it out.
    let nobody = ServerName::from(std::net::IpAddr::from([0, 0, 0, 0]));
    let session = ClientConnection::new(Arc::clone(config), name.unwrap_or(nobody));
    session.map_err(io::Error::other)
}

/// Appends a command as a server reads it.
pub fn encode<A: AsRef<[u8]>>(request: &mut Vec<u8>, words: &[A]) {
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    request.push(b'*');
    tessera_resp::encode_parts(request, &words);
}

/// The addresses of a host, in the order in which they are tried.
pub fn resolve(host: &str, port: u16, prefers_ipv6: bool) -> io::Result<Vec<SocketAddr>> {
    let mut addresses: Vec<SocketAddr> = (host, port).to_socket_addrs()?.collect();
    addresses.sort_by_key(|address| address.is_ipv6() != prefers_ipv6);
    Ok(addresses)
}

/// Connects to the first address of a host that replies.
fn connect(host: &str, port: u16, connect_options: &ConnectOptions) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(ErrorKind::NotFound, "the name has no address");
    for address in resolve(host, port, connect_options.prefers_ipv6)? {
        let socket = match connect_options.timeout {
            Some(timeout) => TcpStream::connect_timeout(&address, timeout),
            None => TcpStream::connect(address),
        };
        match socket {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                sockopt::set_socket_keepalive(&socket, true)?;
                sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
                sockopt::set_tcp_keepintvl(&socket, KEEPALIVE / 3)?;
                return Ok(socket);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}
