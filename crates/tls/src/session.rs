//! One connection: what the peer has sent goes in, plain bytes come out, and the other way round.

use crate::{Certificate, Contexts, Names};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, Error, ServerConnection};
use std::io::{self, BufRead, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The first byte of a connection that speaks TLS: a record of a handshake (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;

/// Why a connection cannot go on.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Fault {
    /// Its first bytes are no handshake.
    #[error("the client does not speak TLS")]
    NotTls,
    /// The peer has broken the protocol, is not trusted, or has said that it gives up.
    #[error("{0}")]
    Protocol(Error),
}

/// The state of one connection.
#[derive(Debug)]
pub struct Session {
    connection: Connection,
    /// Something has come.
    has_begun: bool,
    /// Why it cannot go on.
    fault: Option<Fault>,
    /// The peer has said that it sends no more.
    has_ended: bool,
}

impl Session {
    /// A client has connected.
    ///
    /// # Errors
    /// If there is no randomness for it.
    pub fn with_client(contexts: &Contexts) -> Result<Session, Fault> {
        let connection = ServerConnection::new(Arc::clone(&contexts.clients));
        Ok(Session::of(connection.map_err(Fault::Protocol)?.into()))
    }

    /// This node has connected to another; `None`: no authorities are configured by which that
    /// could be trusted.
    ///
    /// # Errors
    /// If there is no randomness for it.
    pub fn with_server(contexts: &Contexts) -> Option<Result<Session, Fault>> {
        let config = Arc::clone(contexts.outgoing.as_ref()?);
        // Nobody is known by a name, and an address is not sent.
        let nobody = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let connection = ClientConnection::new(config, nobody);
        Some(connection.map(|new| Session::of(new.into())).map_err(Fault::Protocol))
    }

    fn of(connection: Connection) -> Session {
        Session { connection, has_begun: false, fault: None, has_ended: false }
    }

    /// Takes what the peer has sent, and appends the plain bytes to `plain`.
    ///
    /// # Errors
    /// Why the connection cannot go on. What is still to be sent says so to the peer.
    pub fn receive(&mut self, mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Fault> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        if !std::mem::replace(&mut self.has_begun, true)
            && matches!(self.connection, Connection::Server(_))
            && bytes.first().is_some_and(|&first| first != HANDSHAKE)
        {
            return Err(self.fail(Fault::NotTls));
        }
        while !bytes.is_empty() && !self.has_ended {
            // It takes a part only, and what is in it is taken out each time.
            let taken = self.connection.read_tls(&mut bytes);
            let state = self.connection.process_new_packets();
            let state = state.map_err(|error| self.fail(Fault::Protocol(error)))?;
            if !matches!(taken, Ok(1..)) {
                let error = Error::General("it takes no more bytes".to_owned());
                return Err(self.fail(Fault::Protocol(error)));
            }
            self.take_plain(state.plaintext_bytes_to_read(), plain);
            self.has_ended = state.peer_has_closed();
        }
        Ok(())
    }

    /// Why the connection cannot go on.
    pub fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }

    fn take_plain(&mut self, mut count: usize, plain: &mut Vec<u8>) {
        plain.reserve_exact(count);
        while count > 0 {
            let mut reader = self.connection.reader();
            let Ok(piece) = reader.fill_buf() else { return };
            let taken = piece.len();
            plain.extend_from_slice(piece);
            reader.consume(taken);
            count = count.saturating_sub(taken.max(1));
        }
    }

    fn fail(&mut self, fault: Fault) -> Fault {
        self.fault = Some(fault.clone());
        fault
    }

    /// Takes the beginning of `plain` to be sent; gives how many bytes. It is 0 until the handshake
    /// is over, and while much waits to be sent.
    pub fn send(&mut self, plain: &[u8]) -> usize {
        if self.connection.is_handshaking() || self.fault.is_some() {
            return 0;
        }
        // Into memory.
        self.connection.writer().write(plain).unwrap_or(0)
    }

    /// Whether something is to be written to the peer.
    pub fn has_output(&self) -> bool {
        self.connection.wants_write() && self.fault != Some(Fault::NotTls)
    }

    /// Writes to the peer what `sink` takes of it. True: that was all.
    ///
    /// # Errors
    /// Any error of the sink except `WouldBlock`.
    #[inline(always)] // most calls find nothing to write
    pub fn write_to(&mut self, sink: &mut dyn Write) -> io::Result<bool> {
        while self.has_output() {
            match self.connection.write_tls(sink) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Whether the peers do not trust each other yet: no plain bytes go either way.
    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Whether the peer has said that it sends no more.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Nothing more will be sent: the peer is to be told so.
    pub fn end(&mut self) {
        if self.fault.is_none() {
            self.connection.send_close_notify();
        }
    }

    /// The names in the certificate that the peer has shown; `None`: it has shown none.
    pub fn peer_names(&self) -> Option<Names> {
        let first = self.connection.peer_certificates()?.first()?;
        Certificate::read(first).ok().map(|certificate| certificate.names())
    }
}
