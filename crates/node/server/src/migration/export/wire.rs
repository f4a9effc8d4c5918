//! The connection of a source to the target of a migration: bytes out, short messages in.

use crate::net::outgoing::Route;
use crate::net::socket::{ClientSocket, Received};
use crate::net::tls::Encryption;
use crate::server::mailbox::Mailbox;
use crate::system::time;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tessera_transfer::{Outbox, TargetWord};

/// The longest message that a target sends.
const LONGEST: usize = 16 << 10;

/// The connection.
pub(super) struct Wire {
    socket: ClientSocket,
    /// The socket has taken bytes that it has not sent.
    is_behind: bool,
    input: Vec<u8>,
    /// How long its first replies may take, in milliseconds.
    pub(super) timeout: u64,
}

impl Wire {
    /// Connects to the target; a TLS handshake, if there is to be one, is part of the first
    /// iterations.
    pub(super) fn open(
        route: Route,
        timeout: Duration,
        tls: Option<&Encryption>,
    ) -> io::Result<Wire> {
        let socket = route.connect_within(timeout)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        let socket = match tls {
            Some(tls) => ClientSocket::encrypted(socket.into(), tls.session_with_server()?),
            None => socket2::Socket::from(socket).into(),
        };
        let timeout = timeout.as_millis() as u64;
        Ok(Wire { socket, is_behind: false, input: Vec::new(), timeout })
    }

    /// Sends what it can. Waits at most this long until the target takes or says something, or the
    /// mailbox has news.
    ///
    /// # Errors
    /// If the connection has ended.
    pub(super) fn iterate(
        &mut self,
        outbox: &mut Outbox,
        news: &Mailbox,
        wait: Duration,
    ) -> io::Result<()> {
        self.send(outbox)?;
        // Until the end of a handshake the socket takes nothing, whatever room there is.
        let waits = !outbox.unsent().is_empty() && !self.socket.is_handshaking();
        let wanted = match waits || self.is_behind {
            false => PollFlags::IN,
            true => PollFlags::IN | PollFlags::OUT,
        };
        let news_at = news.descriptor();
        let mut polled = [PollFd::new(&self.socket, wanted), PollFd::new(news_at, PollFlags::IN)];
        let wait = Timespec { tv_sec: wait.as_secs() as i64, tv_nsec: wait.subsec_nanos().into() };
        match poll(&mut polled, Some(&wait)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let (is_ready, has_news) = (polled[0].revents(), !polled[1].revents().is_empty());
        if has_news {
            news.take();
        }
        if is_ready.contains(PollFlags::OUT) {
            self.send(outbox)?;
        }
        if !is_ready.difference(PollFlags::OUT).is_empty() {
            self.receive()?;
        }
        Ok(())
    }

    /// Sends what the system takes at once.
    pub(super) fn send(&mut self, outbox: &mut Outbox) -> io::Result<()> {
        while !outbox.unsent().is_empty() {
            let Some(count) = self.socket.send(outbox.unsent())? else {
                outbox.note_full(time::monotonic());
                break;
            };
            outbox.note_taken(count, time::monotonic());
        }
        self.is_behind = !self.socket.finish()?;
        Ok(())
    }

    fn receive(&mut self) -> io::Result<()> {
        self.input.reserve(4096);
        match self.socket.receive(&mut self.input) {
            Received::Bytes(_) => {
                if self.input.len() > LONGEST {
                    Err(ErrorKind::InvalidData.into())
                } else {
                    Ok(())
                }
            }
            Received::Nothing => Ok(()),
            Received::Gone => Err(ErrorKind::UnexpectedEof.into()),
            Received::Faulty => {
                let fault = self.socket.fault().map(ToString::to_string);
                Err(io::Error::other(fault.unwrap_or_default()))
            }
        }
    }

    /// The next word that has come whole.
    ///
    /// # Errors
    /// If it is none that a target says.
    pub(super) fn next(&mut self) -> io::Result<Option<TargetWord>> {
        TargetWord::take(&mut self.input).map_err(|_| ErrorKind::InvalidData.into())
    }
}
