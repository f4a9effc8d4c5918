//! The socket of a client or a replica. All that comes or goes passes here.
//!
//! It is a TCP or a unix socket that does not block, with or without TLS. Whoever calls
//! [`ClientSocket::receive`] and [`ClientSocket::send`] sees the plain bytes. With TLS, bytes that
//! [`ClientSocket::send`] has taken may wait here, encrypted: [`ClientSocket::finish`] sends them.
//!
//! Not here: what is read and written (`io/input.rs`, `io/output.rs`, `sender.rs`), listening
//! (`accept.rs`), links of the cluster bus (`bus/link.rs`) and to a primary (`replication/`).

use rustix::buffer::Buffer;
use rustix::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendAncillaryBuffer, Shutdown};
use socket2::Socket;
use std::cell::RefCell;
use std::io::{self, IoSlice, Write};
use tessera_platform::poll::Pollable;
use tessera_platform::socket::SEND_FLAGS;
use tessera_store::prefetch_whole;
use tessera_tls::{Fault, Names, Session};

/// The most encrypted bytes that are read at a time.
const ENCRYPTED_CHUNK: usize = 64 << 10;
/// The maximum overhead of a TLS record, in bytes (RFC 8446, section 5.2).
const RECORD_EXTRA: usize = 5 + 256;
/// The encrypted bytes that are read when there is little room for plaintext: one full record.
const LEAST_CHUNK: usize = (16 << 10) + RECORD_EXTRA;

/// The socket of a client or a replica.
#[derive(Debug)]
pub(crate) struct ClientSocket {
    socket: PlainSocket,
    /// `None`: nothing is encrypted.
    tls: Option<Box<Session>>,
}

/// A socket whose bytes are sent as they are, by any thread.
#[derive(Debug)]
pub(crate) struct PlainSocket {
    fd: Pollable<OwnedFd>,
    /// Bytes for a peer that is gone count as sent.
    discards_when_broken: bool,
}

/// The outcome of [`ClientSocket::receive`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Received {
    /// The number of new bytes.
    Bytes(usize),
    /// Nothing has arrived yet.
    Nothing,
    /// The peer has closed the connection, or it is broken.
    Gone,
    /// TLS cannot go on, for the reason that [`ClientSocket::fault`] gives: the connection is to be
    /// closed.
    Faulty,
}

impl From<OwnedFd> for ClientSocket {
    /// The descriptor does not block.
    fn from(fd: OwnedFd) -> ClientSocket {
        ClientSocket { socket: PlainSocket::new(fd), tls: None }
    }
}

impl From<Socket> for ClientSocket {
    /// The socket does not block.
    fn from(socket: Socket) -> ClientSocket {
        OwnedFd::from(socket).into()
    }
}

impl ClientSocket {
    /// A socket that does not block, and whose peer is to begin with a handshake.
    pub(crate) fn encrypted(socket: Socket, session: Session) -> ClientSocket {
        ClientSocket { socket: PlainSocket::new(socket.into()), tls: Some(Box::new(session)) }
    }

    /// Reads what is there into the spare room of `buffer`, of which there must be some.
    #[inline]
    pub(crate) fn receive(&mut self, buffer: &mut Vec<u8>) -> Received {
        let read = match &mut self.tls {
            None => self.socket.receive(rustix::buffer::spare_capacity(buffer)),
            Some(session) => return receive_encrypted(&self.socket, session, buffer),
        };
        match read {
            Ok(0) => Received::Gone,
            Ok(bytes) => Received::Bytes(bytes),
            Err(Errno::AGAIN | Errno::INTR) => Received::Nothing,
            Err(_) => Received::Gone,
        }
    }

    /// Sends the beginning of `bytes`; gives how many. `None`: it takes nothing for now.
    ///
    /// # Errors
    /// If the connection is broken.
    #[inline]
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<Option<usize>, Errno> {
        match &mut self.tls {
            None => self.socket.send(bytes),
            Some(session) => send_encrypted(&self.socket, session, bytes),
        }
    }

    /// As [`ClientSocket::send`], for bytes in parts that are not empty.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(crate) fn send_parts(&mut self, parts: &[IoSlice<'_>]) -> Result<Option<usize>, Errno> {
        if self.is_encrypted() {
            return self.send(&parts[0]);
        }
        let control = &mut SendAncillaryBuffer::default();
        taken(|| rustix::net::sendmsg(&self.socket, parts, control, SEND_FLAGS))
    }

    /// From now on [`ClientSocket::send`] does not fail when the peer is gone. Only the end of the
    /// input shows that.
    pub(crate) fn discard_when_broken(&mut self) {
        self.socket.discards_when_broken = true;
    }

    /// Whether it speaks TLS.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Sends what [`ClientSocket::send`] has taken and the socket has not. False: it still takes
    /// not all of it.
    ///
    /// # Errors
    /// If the connection is broken.
    #[inline]
    pub(crate) fn finish(&mut self) -> Result<bool, Errno> {
        match &mut self.tls {
            None => Ok(true),
            Some(session) => write_out(&self.socket, session),
        }
    }

    /// Whether the peer has yet to show that it may speak here.
    #[inline]
    pub(crate) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|session| session.is_handshaking())
    }

    /// Whether the peer has yet to begin its TLS handshake.
    pub(crate) fn awaits_hello(&self) -> bool {
        self.tls.as_ref().is_some_and(|session| !session.has_begun())
    }

    /// Why TLS cannot go on.
    pub(crate) fn fault(&self) -> Option<&Fault> {
        self.tls.as_ref()?.fault()
    }

    /// The names in the peer's certificate, if it has shown one.
    pub(crate) fn peer_names(&self) -> Option<Names> {
        self.tls.as_ref()?.peer_names()
    }

    /// A second one for the same connection, by which another thread sends. `None`: records of TLS
    /// have one writer.
    ///
    /// # Errors
    /// If the process has no descriptor for it.
    pub(crate) fn share(&self) -> Result<Option<PlainSocket>, Errno> {
        match self.tls {
            None => Ok(Some(PlainSocket::new(rustix::io::fcntl_dupfd_cloexec(&self.socket, 0)?))),
            Some(_) => Ok(None),
        }
    }

    /// The peer sees the end of what it is sent. It can still send: what comes from now on is not
    /// decrypted.
    ///
    /// # Errors
    /// If the connection is broken.
    pub(crate) fn end_sending(&mut self) -> Result<(), Errno> {
        self.end_session();
        rustix::net::shutdown(&self.socket, Shutdown::Write)
    }

    /// Tells the peer that the session ends, so that it knows that nobody has cut it off.
    fn end_session(&mut self) {
        if let Some(mut session) = self.tls.take() {
            session.end();
            // A peer that takes nothing now is not waited for.
            let _ = write_out(&self.socket, &mut session);
        }
    }

    /// The descriptor, for a poller.
    pub(crate) fn descriptor(&self) -> &Pollable<OwnedFd> {
        &self.socket.fd
    }

    /// The descriptor's number, as CLIENT LIST shows it.
    pub(crate) fn number(&self) -> i32 {
        self.socket.fd.as_raw_fd()
    }
}

impl Drop for ClientSocket {
    fn drop(&mut self) {
        self.end_session();
    }
}

impl AsFd for ClientSocket {
    /// Nobody reads or writes through it.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl PlainSocket {
    fn new(fd: OwnedFd) -> PlainSocket {
        PlainSocket { fd: Pollable::new(fd), discards_when_broken: false }
    }

    /// Reads what is there; gives how many bytes. `recv` skips the checks of the file layer, which
    /// `read` goes through.
    #[inline]
    fn receive(&self, room: impl Buffer<u8>) -> Result<usize, Errno> {
        rustix::net::recv(&self.fd, room, RecvFlags::empty()).map(|(_, count)| count)
    }

    /// As [`ClientSocket::send`].
    ///
    /// # Errors
    /// If the connection is broken.
    #[inline]
    pub(crate) fn send(&self, bytes: &[u8]) -> Result<Option<usize>, Errno> {
        match taken(|| rustix::net::send(&self.fd, bytes, SEND_FLAGS)) {
            Err(Errno::PIPE | Errno::CONNRESET) if self.discards_when_broken => {
                Ok(Some(bytes.len()))
            }
            sent => sent,
        }
    }
}

/// The bytes that a system call has sent. `None`: the socket takes nothing for now.
#[inline]
fn taken(mut send: impl FnMut() -> Result<usize, Errno>) -> Result<Option<usize>, Errno> {
    loop {
        match send() {
            Ok(count) => return Ok(Some(count)),
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

impl AsFd for PlainSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Where a session writes its records.
impl Write for &PlainSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(bytes)?.ok_or_else(|| Errno::AGAIN.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

thread_local! {
    /// Encrypted bytes on their way to a session.
    static ARRIVED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// As [`ClientSocket::receive`]. All that a session has decrypted goes into `buffer`, whatever room
/// there was: the poller tells of the socket's bytes only.
fn receive_encrypted(
    socket: &PlainSocket,
    session: &mut Session,
    buffer: &mut Vec<u8>,
) -> Received {
    prefetch_whole(session);
    let before = buffer.len();
    let room = buffer.capacity() - before;
    let received = ARRIVED.with_borrow_mut(|arrived| {
        arrived.resize(ENCRYPTED_CHUNK, 0);
        let wanted = (room + RECORD_EXTRA).clamp(LEAST_CHUNK, ENCRYPTED_CHUNK);
        match socket.receive(&mut arrived[..wanted]) {
            Ok(0) => Err(Received::Gone),
            Ok(bytes) => {
                session.receive(&mut arrived[..bytes], buffer).map_err(|_| Received::Faulty)
            }
            Err(Errno::AGAIN | Errno::INTR) => Err(Received::Nothing),
            Err(_) => Err(Received::Gone),
        }
    });
    // The handshake's next step, or why there is none. What does not go now goes by `finish`.
    if session.has_output() && write_out(socket, session).is_err() {
        return Received::Gone;
    }
    if let Err(outcome) = received {
        return outcome;
    }
    match buffer.len() - before {
        0 if session.has_ended() => Received::Gone,
        0 => Received::Nothing,
        bytes => {
            if session.has_ended() {
                // The next read finds the end, as it does where the peer has closed the socket.
                let _ = rustix::net::shutdown(socket, Shutdown::Read);
            }
            Received::Bytes(bytes)
        }
    }
}

/// As [`ClientSocket::send`]. A session has a limit to what it takes ahead of the socket.
fn send_encrypted(
    socket: &PlainSocket,
    session: &mut Session,
    bytes: &[u8],
) -> Result<Option<usize>, Errno> {
    prefetch_whole(session);
    if !write_out(socket, session)? {
        return Ok(None);
    }
    let taken = session.send(bytes);
    write_out(socket, session)?;
    match taken {
        0 if session.fault().is_some() => Err(Errno::PROTO),
        0 => Ok(None),
        _ => Ok(Some(taken)),
    }
}

/// Writes a session's records into the socket. True: that were all.
#[inline(always)] // most calls find nothing to write
fn write_out(mut socket: &PlainSocket, session: &mut Session) -> Result<bool, Errno> {
    session.write_to(&mut socket).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
}
