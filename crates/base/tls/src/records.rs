//! Drives rustls' unbuffered interface, for either end of a connection.
//!
//! Records are decrypted in the caller's buffer, which all connections of a thread share. A buffer
//! for each connection would be out of the cache by its next turn (`bench/overhead.py tls`).
//!
//! Not here: incomplete records, and output that waits for the socket (`session.rs`).

use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use rustls::{CommonState, Error};

/// The room for a record's header, nonce and tag at the first try, in bytes.
const RECORD_EXTRA: usize = 32;

/// One end of a connection.
pub(crate) enum End {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// The purpose of a step.
pub(crate) enum Task<'a> {
    /// Appends plain bytes to this.
    Decrypt(&'a mut Vec<u8>),
    Encrypt(&'a [u8]),
    /// Sends `close_notify`.
    Close,
}

/// The outcome of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Another step is needed.
    More,
    /// The peer has sent `close_notify`. Another step is needed.
    PeerClosed,
    /// A record of plain bytes was appended. Only further input needs another step.
    Decrypted,
    /// The task is done.
    Done,
    /// The handshake needs more input, or both ends have closed.
    Blocked,
}

impl End {
    pub(crate) fn state(&self) -> &CommonState {
        match self {
            End::Client(connection) => connection,
            End::Server(connection) => connection,
        }
    }

    /// Makes one step, and appends records for the peer to `output`. Also gives the number of bytes
    /// of `input` that are used up. The next step's input must begin with the others.
    pub(crate) fn step(
        &mut self,
        input: &mut [u8],
        task: &mut Task<'_>,
        output: &mut Vec<u8>,
    ) -> Result<(Step, usize), Error> {
        match self {
            End::Client(connection) => act(connection.process_tls_records(input), task, output),
            End::Server(connection) => act(connection.process_tls_records(input), task, output),
        }
    }
}

fn act<Side>(
    UnbufferedStatus { mut discard, state }: UnbufferedStatus<'_, '_, Side>,
    task: &mut Task<'_>,
    output: &mut Vec<u8>,
) -> Result<(Step, usize), Error> {
    let step = match (state?, task) {
        (ConnectionState::ReadTraffic(mut traffic), Task::Decrypt(plain)) => {
            while let Some(record) = traffic.next_record().transpose()? {
                discard += record.discard;
                if plain.capacity() - plain.len() < record.payload.len() {
                    // Doubling would waste much behind a large request. Tiny records share a step.
                    plain.reserve_exact(record.payload.len().max(4096));
                }
                plain.extend_from_slice(record.payload);
            }
            Step::Decrypted
        }
        (ConnectionState::WriteTraffic(mut traffic), task) => {
            match task {
                Task::Decrypt(_) => {}
                Task::Encrypt(plain) => {
                    append(output, plain.len(), |room| traffic.encrypt(plain, room))?;
                }
                Task::Close => append(output, 0, |room| traffic.queue_close_notify(room))?,
            }
            Step::Done
        }
        (ConnectionState::EncodeTlsData(mut record), _) => {
            append(output, 0, |room| match record.encode(room) {
                Ok(count) => Ok(count),
                Err(EncodeError::InsufficientSize(size)) => Err(size.into()),
                Err(EncodeError::AlreadyEncoded) => Ok(0),
            })?;
            Step::More
        }
        (ConnectionState::TransmitTlsData(records), _) => {
            records.done();
            Step::More
        }
        (ConnectionState::PeerClosed, _) => Step::PeerClosed,
        (ConnectionState::BlockedHandshake | ConnectionState::Closed, _) => Step::Blocked,
        (state, _) => return Err(Error::General(format!("unexpected state {state:?}"))),
    };
    Ok((step, discard))
}

/// Appends the records that `fill` makes of `len` plain bytes. It may ask for more room.
fn append(
    output: &mut Vec<u8>,
    len: usize,
    mut fill: impl FnMut(&mut [u8]) -> Result<usize, EncryptError>,
) -> Result<(), Error> {
    let (start, mut room) = (output.len(), len + RECORD_EXTRA * (1 + len / (16 << 10)));
    loop {
        output.resize(start + room, 0);
        let filled = fill(&mut output[start..]);
        output.truncate(start + filled.as_ref().unwrap_or(&0));
        match filled {
            Ok(_) => return Ok(()),
            Err(EncryptError::InsufficientSize(size)) => room = size.required_size,
            Err(EncryptError::EncryptExhausted) => return Err(Error::EncryptError),
        }
    }
}
