//! The connection of a source to the target of a migration: bytes out, short messages in.

use crate::io::Mailbox;
use crate::net::outgoing::Route;
use crate::net::socket::{ClientSocket, Received};
use crate::net::tls::Encryption;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tessera_engine::TargetWord;
use tessera_log::encode_command;
use tessera_slot::Millis;

/// The longest message that a target sends.
const LONGEST: usize = 16 << 10;

/// The connection.
pub(super) struct Wire {
    socket: ClientSocket,
    /// The socket has taken bytes that it has not sent.
    is_behind: bool,
    out: Vec<u8>,
    sent: usize,
    /// Bytes that the system has taken since the connection was opened.
    pub(super) total: u64,
    /// Since when the system has taken none of the bytes that wait, by the monotonic clock.
    pub(super) full_since: Option<Millis>,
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
        let (out, input) = (Vec::new(), Vec::new());
        let timeout = timeout.as_millis() as u64;
        Ok(Wire {
            socket,
            is_behind: false,
            out,
            sent: 0,
            total: 0,
            full_since: None,
            input,
            timeout,
        })
    }

    /// Bytes that the system has not taken yet.
    pub(super) fn unsent(&self) -> usize {
        self.out.len() - self.sent
    }

    /// The bytes that its buffer has allocated.
    pub(super) fn room(&self) -> usize {
        self.out.capacity()
    }

    /// Where whole commands are appended, which leave with the next iterations.
    pub(super) fn out(&mut self) -> &mut Vec<u8> {
        // A slow target never lets the buffer run empty.
        if self.sent >= self.unsent() {
            self.out.drain(..self.sent);
            self.sent = 0;
        }
        &mut self.out
    }

    pub(super) fn say(&mut self, words: &[&[u8]]) {
        encode_command(self.out(), words);
    }

    /// Sends what it can. Waits at most this long until the target takes or says something, or the
    /// mailbox has news.
    ///
    /// # Errors
    /// If the connection has ended.
    pub(super) fn iterate(&mut self, news: &Mailbox, wait: Duration) -> io::Result<()> {
        self.send()?;
        // Until the end of a handshake the socket takes nothing, whatever room there is.
        let waits = self.unsent() > 0 && !self.socket.is_handshaking();
        let wanted = match waits || self.is_behind {
            false => PollFlags::IN,
            true => PollFlags::IN | PollFlags::OUT,
        };
        let news_at = news.descriptor();
        let mut polled = [PollFd::new(&self.socket, wanted), PollFd::new(&news_at, PollFlags::IN)];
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
            self.send()?;
        }
        if !is_ready.difference(PollFlags::OUT).is_empty() {
            self.receive()?;
        }
        Ok(())
    }

    /// Sends what the system takes at once.
    pub(super) fn send(&mut self) -> io::Result<()> {
        while self.unsent() > 0 {
            let Some(count) = self.socket.send(&self.out[self.sent..])? else {
                self.full_since.get_or_insert_with(crate::system::time::monotonic);
                break;
            };
            self.sent += count;
            self.total += count as u64;
            self.full_since = None;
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
