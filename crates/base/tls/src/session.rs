//! One connection: what the peer has sent goes in, plain bytes come out, and the other way round.

use crate::records::{End, Step, Task};
use crate::{Certificate, Contexts, Names};
use rustls::Error;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::UnbufferedServerConnection;
use std::cell::Cell;
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The first byte of a connection that speaks TLS: a record of a handshake (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;
/// The most bytes that wait for the rest of their message: a handshake message and one record.
const MOST_INCOMPLETE: usize = (64 + 18) << 10;
/// No plain bytes are taken beyond this many that wait to be sent.
const MOST_OUTPUT: usize = 64 << 10;

thread_local! {
    /// The output buffer that was emptied last. Idle sessions keep none.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Why a connection cannot go on.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Fault {
    /// Its first bytes are no handshake.
    #[error("the client does not speak TLS")]
    NotTls,
    /// The peer has broken the protocol, is not trusted, or has said that it gives up.
    #[error("{}{}", .0, hint(.0))]
    Protocol(Error),
}

/// OpenSSL silently leaves out a certificate whose kind of key the server has not offered to take.
fn hint(error: &Error) -> &'static str {
    match error {
        Error::NoCertificatesPresented => " (it has none, or one with an RSA-PSS key)",
        _ => "",
    }
}

/// The state of one connection.
pub struct Session {
    end: End,
    /// Input that waits for the rest of its record or handshake message.
    incomplete: Vec<u8>,
    /// Records that wait to be written.
    output: Vec<u8>,
    /// Whether the peer has sent any bytes.
    has_begun: bool,
    /// Why it cannot go on.
    fault: Option<Fault>,
    /// The peer has said that it sends no more.
    has_ended: bool,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Session").field("fault", &self.fault).finish_non_exhaustive()
    }
}

impl Session {
    /// A client has connected.
    ///
    /// # Errors
    /// If there is no randomness for it.
    pub fn with_client(contexts: &Contexts) -> Result<Session, Fault> {
        let connection = UnbufferedServerConnection::new(Arc::clone(&contexts.clients));
        Session::of(connection.map(End::Server))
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
        let connection = UnbufferedClientConnection::new(config, nobody);
        Some(Session::of(connection.map(End::Client)))
    }

    fn of(end: Result<End, Error>) -> Result<Session, Fault> {
        let mut session = Session {
            end: end.map_err(Fault::Protocol)?,
            incomplete: Vec::new(),
            output: Vec::new(),
            has_begun: false,
            fault: None,
            has_ended: false,
        };
        // A client speaks first.
        session.run(&mut [], Task::Decrypt(&mut Vec::new()))?;
        Ok(session)
    }

    /// Takes what the peer has sent, and appends the plain bytes to `plain`. Overwrites `bytes`.
    ///
    /// # Errors
    /// Why the connection cannot go on. What is still to be sent says so to the peer.
    pub fn receive(&mut self, bytes: &mut [u8], plain: &mut Vec<u8>) -> Result<(), Fault> {
        if !std::mem::replace(&mut self.has_begun, true)
            && matches!(self.end, End::Server(_))
            && bytes.first().is_some_and(|&first| first != HANDSHAKE)
        {
            self.fault = Some(Fault::NotTls);
        }
        self.run(bytes, Task::Decrypt(plain)).map(drop)
    }

    /// Carries out a task with this new input. Gives the last step.
    fn run(&mut self, bytes: &mut [u8], mut task: Task<'_>) -> Result<Step, Fault> {
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        let mut joined = std::mem::take(&mut self.incomplete);
        let (mut input, mut all_joined) = (bytes, 0);
        if !joined.is_empty() {
            joined.extend_from_slice(input);
            all_joined = joined.len();
            input = &mut joined;
        }
        let last = loop {
            let stepped = self.end.step(input, &mut task, &mut self.output);
            let (step, used) = stepped.map_err(|error| self.fail(error))?;
            input = &mut input[used..];
            match step {
                Step::PeerClosed => self.has_ended = true,
                Step::Decrypted if input.is_empty() && !self.end.state().wants_write() => {
                    break step;
                }
                Step::More | Step::Decrypted => {}
                Step::Done | Step::Blocked => break step,
            }
        };
        match input.len() {
            // Input behind `close_notify` is ignored (RFC 8446, 6.1).
            left if left == 0 || self.has_ended => {}
            MOST_INCOMPLETE.. => return Err(self.fail(Error::PeerSentOversizedRecord)),
            left if left == all_joined => self.incomplete = joined,
            _ => self.incomplete = input.to_vec(),
        }
        Ok(last)
    }

    /// Why the connection cannot go on.
    pub fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }

    /// Notes an error, and collects the alert that tells the peer of it.
    #[cold]
    fn fail(&mut self, error: Error) -> Fault {
        while self.end.state().wants_write()
            && self.end.step(&mut [], &mut Task::Close, &mut self.output).is_ok()
        {}
        self.fault.insert(Fault::Protocol(error)).clone()
    }

    /// Takes the beginning of `plain` to be sent; gives how many bytes. It is 0 until the handshake
    /// is over, while much waits to be sent, and after a fault.
    pub fn send(&mut self, plain: &[u8]) -> usize {
        if self.output.capacity() == 0 {
            self.output = SPARE.take();
        }
        let count = plain.len().min(MOST_OUTPUT.saturating_sub(self.output.len()));
        let is_taken = !self.is_handshaking()
            && matches!(self.run(&mut [], Task::Encrypt(&plain[..count])), Ok(Step::Done));
        if is_taken { count } else { 0 }
    }

    /// Whether something is to be written to the peer.
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// Writes to the peer what `sink` takes of it. True: that was all.
    ///
    /// # Errors
    /// Any error of the sink except `WouldBlock`.
    #[inline(always)] // most calls find nothing to write
    pub fn write_to(&mut self, sink: &mut dyn Write) -> io::Result<bool> {
        while self.has_output() {
            match sink.write(&self.output) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) if count == self.output.len() => {
                    self.output.clear();
                    SPARE.set(std::mem::take(&mut self.output));
                }
                Ok(count) => drop(self.output.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Whether the peers do not trust each other yet: no plain bytes go either way.
    pub fn is_handshaking(&self) -> bool {
        self.end.state().is_handshaking()
    }

    /// Whether the peer has sent anything.
    pub fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Whether the peer has said that it sends no more.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Nothing more will be sent: the peer is to be told so.
    pub fn end(&mut self) {
        // After a fault the peer gets an alert instead.
        let _ = self.run(&mut [], Task::Close);
    }

    /// The names in the certificate that the peer has shown; `None`: it has shown none.
    pub fn peer_names(&self) -> Option<Names> {
        let first = self.end.state().peer_certificates()?.first()?;
        Certificate::read(first).ok().map(|certificate| certificate.names())
    }
}
