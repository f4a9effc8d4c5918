//! `--pipe`: sends standard input as it is, which is requests in RESP, and counts the replies.
//!
//! Sending and receiving go on at the same time: neither side's buffers fill up. Behind the input
//! goes an ECHO of bytes made by chance; their return says that all replies are there.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{ErrorKind, Read as _};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tessera_client::{Connection, Fault, Reply, encode, reason};
use tessera_config::text::{BOM, Encoding};

use super::super::input::split_at_cr;
use super::super::options::text;
use super::super::screen;
use super::super::session::{Failure, Session};

/// The size of one read from standard input, in bytes.
const PIECE: usize = 64 << 10;

/// The number of replies and errors received.
#[derive(Debug, Default)]
struct Count {
    replies: u64,
    errors: u64,
}

/// Input on its way to the server.
struct Sending {
    bytes: Vec<u8>,
    sent: usize,
    /// Some input has been read.
    has_begun: bool,
    /// The marker that the last reply will echo; `None`: there is more input.
    last: Option<Vec<u8>>,
}

/// Sends everything, and waits for all replies.
pub(crate) fn run(session: &mut Session) -> Result<(), Failure> {
    let timeout = u64::try_from(session.options.pipe_timeout).unwrap_or(0);
    let timeout = Some(Duration::from_secs(timeout)).filter(|timeout| !timeout.is_zero());
    let connection = session.connection()?;
    connection.set_nonblocking(true)?;
    let mut sending = Sending { bytes: Vec::new(), sent: 0, has_begun: false, last: None };
    let mut count = Count::default();
    let mut last_reply = Instant::now();
    loop {
        let is_waiting = sending.last.is_some();
        let ready = await_work(connection, &sending)?;
        if ready.replies {
            let (before, is_done) = (count.replies, receive(connection, &sending, &mut count)?);
            if is_done {
                screen::print("Last reply received from server.\n");
                break;
            }
            if count.replies > before {
                last_reply = Instant::now();
            }
        }
        sending.go_on(connection, ready.input)?;
        if is_waiting && timeout.is_some_and(|timeout| last_reply.elapsed() > timeout) {
            let seconds = timeout.unwrap_or_default().as_secs();
            eprintln!("No replies for {seconds} seconds: exiting.");
            count.errors += 1;
            break;
        }
    }
    screen::print(format!("errors: {}, replies: {}\n", count.errors, count.replies));
    if count.errors > 0 { Err(Failure::Silent) } else { Ok(()) }
}

/// Where there is something to read.
struct Ready {
    replies: bool,
    input: bool,
}

/// Waits until something can be sent or read.
fn await_work(connection: &mut Connection, sending: &Sending) -> Result<Ready, Failure> {
    let has_bytes = sending.sent < sending.bytes.len() || connection.has_unsent()?;
    let socket = if has_bytes { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN };
    let input = std::io::stdin();
    let wants_input = !has_bytes && sending.last.is_none();
    let wanted = if wants_input { PollFlags::IN } else { PollFlags::empty() };
    let mut ready = [PollFd::new(&*connection, socket), PollFd::new(&input, wanted)];
    let second = Timespec { tv_sec: 1, tv_nsec: 0 };
    match poll(&mut ready, Some(&second)) {
        Ok(_) | Err(rustix::io::Errno::INTR) => {}
        Err(error) => return Err(std::io::Error::from(error).into()),
    }
    // macOS cannot poll devices such as /dev/null, and says so with NVAL.
    let can_be_read = PollFlags::IN | PollFlags::HUP | PollFlags::ERR | PollFlags::NVAL;
    let [replies, input] = ready.map(|one| one.revents().intersects(can_be_read));
    Ok(Ready { replies, input: input && wants_input })
}

/// Counts the replies that are there; true: the last has come.
fn receive(
    connection: &mut Connection,
    sending: &Sending,
    count: &mut Count,
) -> Result<bool, Failure> {
    let is_closed = match connection.fill() {
        Ok(()) => false,
        Err(Fault::Io(error)) if error.kind() == ErrorKind::WouldBlock => false,
        Err(fault @ (Fault::BeforeFirstReply(_) | Fault::WantsTls)) => return Err(fault.into()),
        // Replies that arrived before the close are still read: they may give the reason.
        Err(_) => true,
    };
    while let Some(reply) = connection.arrived()? {
        match reply {
            Reply::Bulk(bytes) if sending.last.as_ref() == Some(&bytes) => return Ok(true),
            Reply::Error(why) => {
                eprintln!("{}", text(&why));
                count.errors += 1;
            }
            _ => {}
        }
        count.replies += 1;
    }
    if is_closed { Err(Fault::Closed.into()) } else { Ok(false) }
}

/// Where the first request begins in the first bytes of the input. Requests hold any bytes, so they
/// are not converted.
///
/// # Errors
/// If the input was saved in a way that a server would misread.
fn first_request(start: &[u8]) -> Result<usize, Failure> {
    let first_line = start.split_inclusive(|&byte| byte == b'\n').next().unwrap_or_default();
    let cause = if Encoding::of(start) != Encoding::Utf8 {
        "The input is UTF-16 or UTF-32. Save it as UTF-8"
    } else if split_at_cr(first_line).len() > 1 {
        "The lines of the input end with CR alone. Save it with LF or CR LF"
    } else {
        return Ok(if start.starts_with(BOM) { BOM.len() } else { 0 });
    };
    Err(Failure::Said(format!("{cause}; nothing was sent.")))
}

impl Sending {
    /// Sends what the server takes. `has_input`: there is more to read, and nothing else to send.
    fn go_on(&mut self, connection: &mut Connection, has_input: bool) -> Result<(), Failure> {
        if has_input {
            self.read()?;
        }
        if self.sent < self.bytes.len() {
            self.sent += connection.send_some(&self.bytes[self.sent..])?;
        }
        Ok(())
    }

    /// Reads the next input. At its end comes the last request.
    fn read(&mut self) -> Result<(), Failure> {
        self.bytes.resize(PIECE, 0);
        let count = std::io::stdin().lock().read(&mut self.bytes).map_err(|error| {
            Failure::Said(format!("Error reading from stdin: {}", reason(&error)))
        })?;
        self.bytes.truncate(count);
        self.sent = 0;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.sent = first_request(&self.bytes)?;
        }
        if count == 0 {
            screen::print("All data transferred. Waiting for the last reply...\n");
            let chance = RandomState::new();
            let last: Vec<u8> =
                (0..3).flat_map(|number| chance.hash_one(number).to_ne_bytes()).collect();
            // A line break first: what was sent before may have lacked it.
            self.bytes.extend(b"\r\n");
            encode(&mut self.bytes, &[b"ECHO".as_slice(), &last]);
            self.last = Some(last);
        }
        Ok(())
    }
}
