//! A connection that never waits: by TCP, a unix socket, or TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use rustix::io::Errno;
use rustix::net::{self, RecvFlags};
use rustls::ClientConnection;
use socket2::{Domain, Socket, Type};
use tessera_client::tls_session;
use tessera_platform::poll::{EventFlags, Pollable};
use tessera_platform::socket::SEND_FLAGS;

use super::nodes::Node;

#[derive(Debug)]
pub(crate) struct Wire {
    socket: Plain,
    tls: Option<Box<ClientConnection>>,
}

/// A socket before TLS.
#[derive(Debug)]
struct Plain(Pollable<OwnedFd>);

impl Read for Plain {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (_, count) = net::recv(&self.0, buffer, RecvFlags::empty())?;
        Ok(count)
    }
}

impl Write for Plain {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(net::send(&self.0, bytes, SEND_FLAGS)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Nothing instead of an error if the socket has nothing, or takes nothing, now.
fn now<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

impl Wire {
    /// Begins to connect. What is sent before there is a connection waits for it.
    pub(crate) fn open(node: &Node) -> io::Result<Wire> {
        let socket = match &node.socket {
            Some(path) => {
                // A socket that does not block would fail if others are connecting, too.
                let stream = UnixStream::connect(path)?;
                stream.set_nonblocking(true)?;
                OwnedFd::from(stream)
            }
            None => {
                let socket = Socket::new(Domain::for_address(node.address), Type::STREAM, None)?;
                socket.set_nonblocking(true)?;
                socket.set_tcp_nodelay(true)?;
                match net::connect(&socket, &node.address) {
                    Ok(()) | Err(Errno::INPROGRESS) => socket.into(),
                    Err(error) => return Err(error.into()),
                }
            }
        };
        let tls = node
            .connect_options
            .tls
            .as_ref()
            .map(|(config, name)| tls_session(config, name.clone()));
        Ok(Wire { socket: Plain(Pollable::new(socket)), tls: tls.transpose()?.map(Box::new) })
    }

    /// The descriptor, for the poller.
    pub(crate) fn descriptor(&self) -> &Pollable<OwnedFd> {
        &self.socket.0
    }

    /// The events that announce input. A plain socket is edge-triggered, which saves the kernel a
    /// second look at it. TLS reads only a part of the input at a time.
    pub(crate) fn input_events(&self) -> EventFlags {
        match self.tls {
            None => EventFlags::IN | EventFlags::RDHUP | EventFlags::EDGE,
            Some(_) => EventFlags::IN,
        }
    }

    /// Whether TLS still introduces itself.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    /// Sends what the socket takes now; how many bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return Ok(now(self.socket.write(bytes))?.unwrap_or(0));
        };
        let taken = if bytes.is_empty() { 0 } else { tls.writer().write(bytes)? };
        while tls.wants_write() {
            if now(tls.write_tls(&mut self.socket))?.is_none() {
                break;
            }
        }
        Ok(taken)
    }

    /// Whether the socket must take bytes before anything else happens; `rest`: some of them are
    /// not sent at all.
    pub(crate) fn is_full(&self, rest: bool) -> bool {
        self.tls.as_ref().map_or(rest, |tls| tls.wants_write())
    }

    /// Reads what is there, in portions; false: the server has closed the connection.
    /// `is_ending`: the poller has announced that.
    pub(crate) fn receive<E: From<io::Error>>(
        &mut self,
        buffer: &mut [u8],
        is_ending: bool,
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<bool, E> {
        let Some(tls) = &mut self.tls else {
            while let Some(count) = now(self.socket.read(buffer))? {
                take(&buffer[..count])?;
                // The end of the stream has no event of its own if it came with the last bytes.
                if count == 0 || count < buffer.len() && !is_ending {
                    return Ok(count > 0);
                }
            }
            return Ok(true);
        };
        let read = now(tls.read_tls(&mut self.socket))?;
        let state = tls.process_new_packets().map_err(io::Error::other)?;
        let mut waiting = state.plaintext_bytes_to_read();
        while waiting > 0 {
            let count = tls.reader().read(buffer)?;
            take(&buffer[..count])?;
            waiting -= count;
        }
        Ok(read != Some(0))
    }
}
