//! Checking a file of commands, for `check-aof`.

use super::reader::{Command, CommandReader, Event, ReadError, Start};
use std::io::{Error, Read};
use tessera_log::Identity;
use tessera_slot::Offset;

/// Commands that are looked at together.
const BATCH: usize = 64;

/// The result of checking a file of commands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandCheck {
    /// The file is whole up to here: bytes from its beginning.
    pub valid_up_to: u64,
    /// The line, from 1, at which reading ended, as the protocol counts them: a command has one
    /// for the number of its arguments, and two for each argument. Annotations are not counted.
    pub line: u64,
    /// The fault after the valid part: its byte offset and its description.
    pub fault: Option<(u64, String)>,
    /// The fault is a wrong checksum.
    pub is_mismatch: bool,
    /// The end of what was written up to the time that was asked for: bytes from the beginning. It
    /// stands before the first time annotation that is later, and not within a transaction.
    pub cut: Option<u64>,
    /// Where the replication log stands at the end, if marks say so.
    pub position: Option<(Identity, Offset)>,
}

/// Reads a file of commands to its end, to the first fault, or to the first annotation of a time
/// later than `until`, Unix seconds. `see` gets each command.
///
/// # Errors
/// Any error of the source.
pub fn check_commands(
    source: impl Read,
    start: Start,
    until: Option<u64>,
    mut see: impl FnMut(Command<'_>),
) -> Result<CommandCheck, Error> {
    let mut reader = CommandReader::new(source, start);
    let (mut line, mut fault, mut cut) = (1, None, None);
    let mut checked = None;
    loop {
        let valid_up_to = reader.tail().len;
        match reader.next(BATCH) {
            Ok(None) => break,
            Ok(Some(Event::Commands(batch))) => {
                batch.commands().for_each(&mut see);
                line += batch.commands().map(|it| 1 + 2 * it.spans.len() as u64).sum::<u64>();
            }
            Ok(Some(Event::Time(seconds))) if until.is_some_and(|until| seconds > until) => {
                cut = Some(valid_up_to);
                break;
            }
            Ok(Some(
                Event::Time(_) | Event::Mark(_) | Event::OwnChanges | Event::ModuleDialect(_),
            )) => {}
            Err(ReadError::Io(error)) => return Err(error),
            Err(ReadError::Corrupt { at, what, .. }) => {
                fault = Some((at, what));
                break;
            }
            Err(error @ ReadError::Mismatch { at, checked_up_to }) => {
                fault = Some((at, error.to_string()));
                checked = Some(checked_up_to);
                break;
            }
            Err(ReadError::Truncated { .. }) => {
                let what = if reader.is_in_transaction() {
                    "Reached EOF before reading EXEC for MULTI"
                } else {
                    "Reached EOF within a command"
                };
                fault = Some((reader.tail().len, what.to_owned()));
                break;
            }
        }
    }
    if fault.is_some() {
        line += whole_lines(reader.rest());
    }
    let tail = reader.tail();
    let valid_up_to = cut.or(checked).unwrap_or(tail.len);
    Ok(CommandCheck {
        valid_up_to,
        line,
        fault,
        is_mismatch: checked.is_some(),
        cut,
        position: tail.position,
    })
}

/// How many lines of a command are right, if not all of them are.
fn whole_lines(mut bytes: &[u8]) -> u64 {
    let Some(args) = take_number(&mut bytes, b'*') else { return 0 };
    let mut lines = 1;
    for _ in 0..args {
        let Some(len) = take_number(&mut bytes, b'$') else { break };
        lines += 1;
        let arg = bytes.split_at_checked(len).and_then(|(_, rest)| rest.strip_prefix(b"\r\n"));
        let Some(rest) = arg else { break };
        bytes = rest;
        lines += 1;
    }
    lines
}

/// Takes a line that is a mark and a number.
fn take_number(bytes: &mut &[u8], mark: u8) -> Option<usize> {
    let (&first, rest) = bytes.split_first()?;
    let end = rest.iter().take(32).position(|&byte| byte == b'\r')?;
    let (digits, rest) = rest.split_at(end);
    let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
    *bytes = rest.strip_prefix(b"\r\n")?;
    (first == mark).then_some(number)
}
