//! The table `redis`, also called `server`: what scripts can ask of the server.

use crate::convert::{push_counted_error, push_error, push_reply};
use crate::lua::{Frame, Kind, Outcome, Raise};
use crate::{BadCommand, Refusal};
use sha1::{Digest, Sha1};
use tessera_collections::{Digits, DoubleText, whole};
use tessera_resp::{Protocol, Reply, Span};

/// Room for the commands of scripts and their replies, kept from call to call.
#[derive(Default)]
pub(crate) struct Scratch {
    bytes: Vec<u8>,
    spans: Vec<Span>,
    pub(crate) reply: Reply,
}

impl Scratch {
    /// More is given back after a command.
    const KEPT: usize = 64 << 10;

    /// Empties the room; much of it is given back.
    fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
        self.reply.buf.clear();
        if self.bytes.capacity() > Scratch::KEPT {
            self.bytes = Vec::new();
        }
        if self.spans.capacity() > Scratch::KEPT / size_of::<Span>() {
            self.spans = Vec::new();
        }
        if self.reply.buf.capacity() > Scratch::KEPT {
            self.reply.buf = Vec::new();
        }
    }

    /// Takes the function's arguments as those of a command. False: one of them is none.
    fn take_arguments(&mut self, frame: &Frame<'_>) -> Result<bool, Raise> {
        for at in 1..=frame.top() {
            let start = self.bytes.len();
            match frame.bytes(at) {
                Some(bytes) => self.bytes.extend_from_slice(bytes),
                None => match frame.number(at) {
                    Some(number) => push_number(&mut self.bytes, number),
                    None => return Ok(false),
                },
            }
            // The limit also keeps the spans within 32 bits.
            if self.bytes.len() > Scratch::KEPT {
                if self.bytes.len() > frame.memory_limit() {
                    return Err(Raise::NO_MEMORY);
                }
                frame.reserve_memory(self.bytes.len())?;
            }
            let len = self.bytes.len() - start;
            self.spans.push(Span { start: start as u32, len: len as u32 });
        }
        Ok(true)
    }
}

/// A number as an argument: whole ones without an exponent, others as short as they can be read
/// back.
fn push_number(to: &mut Vec<u8>, number: f64) {
    match whole(number) {
        Some(whole) => to.extend_from_slice(Digits::default().format(whole)),
        None => to.extend_from_slice(DoubleText::default().format_shortest(number).as_bytes()),
    }
}

/// Takes the arguments, or pushes the error.
fn arguments(frame: &mut Frame<'_>, scratch: &mut Scratch) -> Result<bool, Raise> {
    let error = if frame.top() == 0 {
        "Please specify at least one argument for this call"
    } else if !scratch.take_arguments(frame)? {
        "Command arguments must be strings or integers"
    } else {
        return Ok(true);
    };
    push_error(frame, error)?;
    Ok(false)
}

/// Runs a command and pushes its reply. False: that is an error.
fn command(frame: &mut Frame<'_>, scratch: &mut Scratch) -> Result<bool, Raise> {
    if !arguments(frame, scratch)? {
        return Ok(false);
    }
    let Scratch { bytes, spans, reply } = scratch;
    let called = frame.with_caller(|caller, _| caller.call(bytes, spans, reply));
    // Their places are needed for the reply.
    frame.truncate(0);
    match called {
        None => {
            push_error(frame, "commands can only be called while a script runs")?;
            Ok(false)
        }
        Some(Err(Refusal::End(why))) => {
            frame.kill(why)?;
            Err(Raise::Value)
        }
        Some(Err(Refusal::Error(text))) => {
            let text = text.trim_ascii_end();
            match text.strip_prefix('-') {
                Some(coded) => push_counted_error(frame, coded.as_bytes())?,
                None => push_counted_error(frame, format!("ERR {text}").as_bytes())?,
            }
            Ok(false)
        }
        Some(Ok(())) => {
            // The reply stays while its copy in Lua is made.
            frame.reserve_memory(bytes.len() + 2 * reply.buf.len())?;
            push_reply(frame, &reply.buf)?;
            Ok(reply.buf.first() != Some(&b'-'))
        }
    }
}

/// `redis.call(command, …)`: raises errors.
pub(crate) fn call(frame: &mut Frame<'_>) -> Outcome {
    match frame.with_scratch(command)? {
        true => Ok(1),
        false => Err(Raise::Value),
    }
}

/// `redis.pcall(command, …)`: returns errors.
pub(crate) fn pcall(frame: &mut Frame<'_>) -> Outcome {
    frame.with_scratch(command)?;
    Ok(1)
}

/// An error of these functions themselves: a table, as those of commands.
fn fail(frame: &mut Frame<'_>, text: &str) -> Outcome {
    push_error(frame, text)?;
    Err(Raise::Value)
}

/// `redis.sha1hex(text)`.
pub(crate) fn sha1hex(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() != 1 {
        return fail(frame, "wrong number of arguments");
    }
    let digest = match frame.kind(1) {
        Kind::String | Kind::Number => hex_digest(frame.expect_bytes(1)?),
        _ => hex_digest(b""),
    };
    frame.push_bytes(digest)?;
    Ok(1)
}

/// The SHA-1 sum of a text in hexadecimal digits, by which scripts are called.
pub fn hex_digest(text: &[u8]) -> [u8; 40] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut digits = [0; 40];
    for (byte, pair) in Sha1::digest(text).iter().zip(digits.as_chunks_mut::<2>().0) {
        pair[0] = DIGITS[usize::from(byte >> 4)];
        pair[1] = DIGITS[usize::from(byte & 15)];
    }
    digits
}

/// Whether there is one argument, a string. If not, the error is pushed.
fn has_one_string(frame: &mut Frame<'_>) -> Result<bool, Raise> {
    let is_right = frame.top() == 1 && frame.kind(1) == Kind::String;
    if !is_right {
        push_error(frame, "wrong number or type of arguments")?;
    }
    Ok(is_right)
}

/// `redis.error_reply(text)`.
pub(crate) fn error_reply(frame: &mut Frame<'_>) -> Outcome {
    if has_one_string(frame)? {
        let mut text = frame.bytes(1).unwrap_or_default().to_vec();
        if text.first() != Some(&b'-') {
            text.insert(0, b'-');
        }
        push_error(frame, text)?;
    }
    Ok(1)
}

/// `redis.status_reply(text)`.
pub(crate) fn status_reply(frame: &mut Frame<'_>) -> Outcome {
    if has_one_string(frame)? {
        frame.push_table(0, 1)?;
        frame.push_copy(1)?;
        frame.set_field(2, "ok")?;
    }
    Ok(1)
}

/// `redis.setresp(2 or 3)`.
pub(crate) fn setresp(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() != 1 {
        return fail(frame, "server.setresp() requires one argument.");
    }
    let protocol = match frame.expect_number(1).unwrap_or_default() as i64 {
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => return fail(frame, "RESP version must be 2 or 3."),
    };
    frame.with_scratch(|_, scratch| scratch.reply.protocol = protocol);
    Ok(0)
}

/// `redis.set_repl(flags)`: writes go to all readers of the log, or to none.
pub(crate) fn set_repl(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() != 1 {
        return fail(frame, "server.set_repl() requires one argument.");
    }
    let flags = frame.expect_number(1).unwrap_or_default() as i64;
    if flags & !3 != 0 {
        let text = "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.";
        return fail(frame, text);
    }
    frame.with_caller(|caller, _| caller.set_replicated(flags != 0));
    Ok(0)
}

/// `redis.replicate_commands()`: what it chose once is how it always is.
pub(crate) fn replicate_commands(frame: &mut Frame<'_>) -> Outcome {
    frame.push_boolean(true)?;
    Ok(1)
}

/// `redis.breakpoint()`: there is no debugger.
pub(crate) fn breakpoint(frame: &mut Frame<'_>) -> Outcome {
    frame.push_boolean(false)?;
    Ok(1)
}

/// `redis.debug(…)`: there is no debugger.
pub(crate) fn debug(_: &mut Frame<'_>) -> Outcome {
    Ok(0)
}

/// `redis.log(level, …)`.
pub(crate) fn log(frame: &mut Frame<'_>) -> Outcome {
    if frame.top() < 2 {
        return fail(frame, "server.log() requires two arguments or more.");
    }
    let Ok(level) = frame.expect_number(1) else {
        return fail(frame, "First argument must be a number (log level).");
    };
    let level = match level as i64 {
        level @ 0..=3 => level as u8,
        _ => return fail(frame, "Invalid log level."),
    };
    frame.check_room((2..=frame.top()).filter_map(|at| frame.bytes(at)).map(<[u8]>::len).sum())?;
    let mut words = Vec::new();
    for at in 2..=frame.top() {
        if matches!(frame.kind(at), Kind::String | Kind::Number) {
            words.push(String::from_utf8_lossy(frame.expect_bytes(at)?).into_owned());
        }
    }
    frame.with_caller(|caller, _| caller.log(level, &words.join(" ")));
    Ok(0)
}

/// `redis.acl_check_cmd(command, …)`.
pub(crate) fn acl_check_cmd(frame: &mut Frame<'_>) -> Outcome {
    let may_run = frame.with_scratch(|frame, scratch| {
        if !arguments(frame, scratch)? {
            return Err(Raise::Value);
        }
        let Scratch { bytes, spans, .. } = scratch;
        Ok(frame.with_caller(|caller, _| caller.may_run(bytes, spans)))
    })?;
    match may_run.unwrap_or(Err(BadCommand::Unknown)) {
        Ok(may_run) => {
            frame.push_boolean(may_run)?;
            Ok(1)
        }
        Err(BadCommand::WrongArity) => {
            fail(frame, "Wrong number of args for server.acl_check_cmd()")
        }
        Err(BadCommand::Unknown) => fail(frame, "Invalid command passed to server.acl_check_cmd()"),
    }
}

impl Frame<'_> {
    /// Calls `act` with the room for commands, empty but for the chosen protocol.
    #[inline]
    fn with_scratch<R>(&mut self, act: impl FnOnce(&mut Self, &mut Scratch) -> R) -> R {
        let mut scratch = self.take_scratch();
        let result = act(self, &mut scratch);
        scratch.clear();
        self.give_back_scratch(scratch);
        result
    }
}
