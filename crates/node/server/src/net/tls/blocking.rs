//! A connection to another server on a thread that may wait for it, with or without TLS.

use super::Encryption;
use rustix::fd::{AsFd, BorrowedFd};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tessera_tls::{Fault, Session};

/// Encrypted bytes that are read at a time.
const CHUNK: usize = 64 << 10;

/// A connection to another server. Its reads and writes wait for as long as the socket's time-outs
/// say.
pub(crate) struct Link {
    socket: TcpStream,
    /// `None`: nothing is encrypted.
    tls: Option<Box<Encrypted>>,
}

struct Encrypted {
    session: Session,
    arrived: Vec<u8>,
    /// Plain bytes, of which the first `taken` were read.
    plain: Vec<u8>,
    taken: usize,
}

impl Link {
    /// Goes on with a connection as it is.
    pub(crate) fn plain(socket: TcpStream) -> Link {
        Link { socket, tls: None }
    }

    /// Does a TLS handshake over a new connection, within this time.
    ///
    /// # Errors
    /// Why the other server is not trusted, or does not trust this one, or does not reply.
    pub(crate) fn encrypted(
        socket: TcpStream,
        encryption: &Encryption,
        timeout: Duration,
    ) -> io::Result<Link> {
        let session = encryption.session_with_server()?;
        let mut tls = Encrypted { session, arrived: vec![0; CHUNK], plain: Vec::new(), taken: 0 };
        let deadline = Instant::now() + timeout;
        let (reading, writing) = (socket.read_timeout()?, socket.write_timeout()?);
        while tls.session.is_handshaking() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ErrorKind::TimedOut.into());
            }
            socket.set_read_timeout(Some(left))?;
            socket.set_write_timeout(Some(left))?;
            tls.write_out(&socket)?;
            tls.read_more(&socket)?;
        }
        tls.write_out(&socket)?;
        socket.set_read_timeout(reading)?;
        socket.set_write_timeout(writing)?;
        Ok(Link { socket, tls: Some(Box::new(tls)) })
    }

    /// The socket below. Nobody reads or writes by it.
    pub(crate) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Whether bytes can be read without looking at the socket.
    pub(crate) fn has_read_ahead(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.taken < tls.plain.len())
    }

    /// As `read`, but waits for the socket once at most. `WouldBlock`: what has come has no plain
    /// bytes yet.
    pub(crate) fn read_once(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(buffer) };
        if tls.taken == tls.plain.len() {
            tls.read_more(&self.socket)?;
        }
        match tls.take(buffer) {
            0 if !tls.session.has_ended() => Err(ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(buffer) };
        while tls.taken == tls.plain.len() && !tls.session.has_ended() {
            tls.read_more(&self.socket)?;
        }
        Ok(tls.take(buffer))
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.write(bytes) };
        let taken = tls.session.send(bytes);
        tls.write_out(&self.socket)?;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.session.end();
            // Nobody waits for a peer that takes nothing.
            let _ = self.socket.set_nonblocking(true);
            let _ = tls.session.write_to(&mut &self.socket);
        }
    }
}

impl AsFd for Link {
    /// The descriptor to poll.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Encrypted {
    /// Reads from the socket once. All plain bytes of before were taken.
    fn read_more(&mut self, mut socket: &TcpStream) -> io::Result<()> {
        self.plain.clear();
        self.taken = 0;
        let count = socket.read(&mut self.arrived)?;
        if count == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let received = self.session.receive(&mut self.arrived[..count], &mut self.plain);
        // The peer is told, too, why it cannot go on.
        let written = self.write_out(socket);
        received.map_err(broken)?;
        written
    }

    fn take(&mut self, buffer: &mut [u8]) -> usize {
        let count = buffer.len().min(self.plain.len() - self.taken);
        buffer[..count].copy_from_slice(&self.plain[self.taken..][..count]);
        self.taken += count;
        count
    }

    fn write_out(&mut self, mut socket: &TcpStream) -> io::Result<()> {
        match self.session.write_to(&mut socket)? {
            true => Ok(()),
            false => Err(ErrorKind::TimedOut.into()),
        }
    }
}

fn broken(fault: Fault) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, fault)
}
