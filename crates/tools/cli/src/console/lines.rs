//! Commands line by line, from a terminal or from a file.
//!
//! A line is a command with quotes as in redis.conf, a number before it says how often it runs.
//! `quit`, `connect HOST PORT`, `clear`, `help` and `:set` are for this program itself. While the
//! user is subscribed, messages are shown until the next line comes. In a file, a line that begins
//! with `#` is a comment.

use std::fs::File;
use std::io::{BufReader, IsTerminal as _};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use tessera_client::{Fault, reason};
use tessera_config::split_args;

use super::format::Format;
use super::input::{Lines, has_trailing_comment};
use super::options::{number, text};
use super::screen;
use super::session::{Failure, Session};

/// A command that takes longer than this has its time shown.
const LONG: Duration = Duration::from_millis(500);

/// The next step after a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Line,
    End,
}

/// Reads and runs commands until the end of the input.
pub(crate) fn run(mut session: Session) -> Result<(), Failure> {
    session.is_interactive = true;
    if std::io::stdin().is_terminal() {
        return super::editor::run(session);
    }
    if let Err(failure) = session.connect() {
        eprintln!("{failure}");
    }
    let mut input = BufReader::new(File::from(std::io::stdin().as_fd().try_clone_to_owned()?));
    let mut lines = Lines::default();
    let unreadable =
        |error| Failure::Said(format!("Reading from standard input: {}", reason(&error)));
    for number in 1_u64.. {
        let Some(line) = lines.next(&mut input).map_err(unreadable)? else { break };
        if line.trim_ascii_start().starts_with(b"#") {
            continue;
        }
        if has_trailing_comment(&line) {
            eprintln!(
                "Warning: line {number}: # and what follows are sent as arguments. A comment must \
                 stand on a line of its own."
            );
        }
        if enter(&mut session, &line) == Next::End {
            break;
        }
        while session.is_subscribed() && !lines.has_next() && input.buffer().is_empty() {
            match await_message_or(&mut session, input.get_ref()) {
                Ok(true) => {}
                Ok(false) => break,
                Err(failure) => mend(&mut session, &failure),
            }
        }
    }
    Ok(())
}

/// Runs what one line says.
pub(crate) fn enter(session: &mut Session, line: &[u8]) -> Next {
    let Ok(mut words) = split_args(line) else {
        screen::print("Invalid argument(s)\n");
        return Next::Line;
    };
    let Some(first) = words.first().map(|word| word.to_ascii_lowercase()) else {
        return Next::Line;
    };
    let mut repeat = 1;
    if words.len() > 1 && text(&first).parse::<i64>().is_ok() {
        repeat = number(&first);
        if repeat <= 0 {
            let program = session.options.names.program;
            screen::print(format!("Invalid {program} repeat command option value.\n"));
            return Next::Line;
        }
        words.remove(0);
    }
    match (first.as_slice(), words.len()) {
        (b"quit" | b"exit", _) => return Next::End,
        (b"connect", 3) => {
            let port = u16::try_from(number(&words[2])).unwrap_or_default();
            session.move_to(text(&words[1]), port);
            report(session, |session| session.connect());
        }
        (b"help" | b"?", _) => super::editor::help(session, &words[1..]),
        (b"clear", 1) => screen::print("\x1b[H\x1b[2J"),
        _ => {
            let start = Instant::now();
            report(session, |session| session.run(&words, repeat));
            let taken = start.elapsed();
            if taken >= LONG && session.options.output.format == Format::Terminal {
                screen::print(format!("({:.2}s)\n", taken.as_secs_f64()));
            }
        }
    }
    Next::Line
}

/// Does something with the connection. If that fails, says so.
fn report(session: &mut Session, act: impl FnOnce(&mut Session) -> Result<(), Failure>) {
    if let Err(failure) = act(session) {
        mend(session, &failure);
    }
}

/// Says what went wrong. The connection is of no use any more; after Ctrl-C there is a new one.
pub(crate) fn mend(session: &mut Session, failure: &Failure) {
    session.disconnect();
    if !matches!(failure, Failure::Broken(Fault::Interrupted)) {
        eprintln!("{failure}");
        return;
    }
    screen::print("\n");
    if let Err(failure) = session.connect() {
        eprintln!("{failure}");
    }
}

/// Waits for a message, which is shown, or for input. True: it was a message.
pub(crate) fn await_message_or(session: &mut Session, input: impl AsFd) -> Result<bool, Failure> {
    session.show_messages()?;
    let says_so = session.options.output.format != Format::Raw;
    if says_so {
        screen::print("Reading messages... (press Ctrl-C to quit or any key to type command)\r");
    }
    let connection = session.connection()?;
    let mut ready = [PollFd::new(&*connection, PollFlags::IN), PollFd::new(&input, PollFlags::IN)];
    let waited = poll(&mut ready, None);
    let has_message = !ready[0].revents().is_empty();
    if says_so {
        screen::print("\x1b[K");
    }
    match waited {
        // Only Ctrl-C interrupts it.
        Err(Errno::INTR) => return Err(Fault::Interrupted.into()),
        Err(error) => return Err(std::io::Error::from(error).into()),
        Ok(_) => {}
    }
    if has_message {
        session.connection()?.fill()?;
        session.show_messages()?;
    }
    Ok(has_message)
}
