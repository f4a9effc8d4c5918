//! Running scripts.

use crate::Caller;
use crate::convert::write_reply;
use crate::lua::{Failed, Frame, Function, Kind, Raise, State};
use crate::random::Generator;
use crate::sandbox;
use tessera_resp::{Protocol, Reply};

/// The most bytes of an interpreter, however many its caller would grant.
pub(crate) const MEMORY: usize = if cfg!(test) { 64 << 20 } else { 1 << 30 };

/// The interpreter of one thread.
pub struct Interpreter {
    state: State,
}

/// A script that an interpreter has compiled. Only that one can run it.
#[derive(Debug)]
pub struct Compiled(pub(crate) Function);

/// Lua's message about a script that does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CompileError(String);

/// The error of a script.
#[derive(Debug, PartialEq, Eq)]
pub struct ScriptError {
    /// Its text with a code word.
    pub text: Vec<u8>,
    /// It came from a command, which has counted it.
    pub is_counted: bool,
}

/// The arguments of a script: its keys, then the others.
#[derive(Clone, Copy)]
pub struct Arguments<K, A> {
    /// The keys.
    pub keys: K,
    /// The other arguments.
    pub others: A,
}

impl Interpreter {
    /// An interpreter with the sandbox; the seed is that of its random numbers.
    pub fn new(seed: u64) -> Interpreter {
        Interpreter { state: sandbox::new_state(MEMORY, seed as i32) }
    }

    /// Begins its random numbers again, with this seed.
    pub fn seed(&mut self, seed: u64) {
        self.state.frame().with_generator(|generator| *generator = Generator::new(seed as i32));
    }

    /// Bytes that it takes.
    pub fn memory(&self) -> usize {
        self.state.memory()
    }

    /// Collects all garbage, and the last script's arguments.
    pub fn collect(&mut self) {
        self.drop_arguments();
        self.state.collect();
    }

    /// Compiles a script.
    ///
    /// # Errors
    /// If the text does not compile.
    pub fn compile(&mut self, source: &[u8]) -> Result<Compiled, CompileError> {
        let mut frame = self.state.frame();
        match frame.compile(source, c"@user_script") {
            Ok(()) => Ok(Compiled(self.state.keep())),
            Err(_) => {
                let text = message(&mut frame);
                self.state.clean_up();
                Err(CompileError(String::from_utf8_lossy(&text).into_owned()))
            }
        }
    }

    /// Forgets a script.
    pub fn forget(&mut self, script: Compiled) {
        self.state.forget(script.0);
    }

    /// Runs a script and writes what it returns. Gives whether that is an error that was counted.
    ///
    /// # Errors
    /// The error that the script raised. It refers to the script as `name`.
    pub fn run<'a>(
        &mut self,
        script: &Compiled,
        name: &[u8],
        arguments: Arguments<
            impl ExactSizeIterator<Item = &'a [u8]>,
            impl ExactSizeIterator<Item = &'a [u8]>,
        >,
        caller: &mut dyn Caller,
        reply: &mut Reply,
    ) -> Result<bool, ScriptError> {
        self.state.push_globals();
        let mut frame = self.state.frame();
        let given = push_list(&mut frame, arguments.keys)
            .and_then(|()| frame.set_field(1, "KEYS"))
            .and_then(|()| push_list(&mut frame, arguments.others))
            .and_then(|()| frame.set_field(1, "ARGV"));
        frame.truncate(0);
        if given.is_err() {
            return Err(ScriptError { text: b"ERR too many arguments".into(), is_counted: false });
        }
        self.state.push_kept(&script.0);
        let result = finish(&mut self.state, name, caller, 0, reply);
        if self.state.is_short_of_memory() {
            self.drop_arguments();
        }
        self.state.clean_up();
        result
    }

    /// Makes garbage of KEYS and ARGV, in which a script can leave anything.
    #[cold]
    fn drop_arguments(&mut self) {
        self.state.frame().truncate(0);
        self.state.push_globals();
        let mut frame = self.state.frame();
        for name in ["KEYS", "ARGV"] {
            let dropped = frame.push_nil().and_then(|()| frame.set_field(1, name));
            dropped.expect("a short frame has room");
        }
    }
}

/// Calls the function below the last `args` values, and writes its result.
pub(crate) fn finish(
    state: &mut State,
    name: &[u8],
    caller: &mut dyn Caller,
    args: i32,
    reply: &mut Reply,
) -> Result<bool, ScriptError> {
    state.serve(caller, |state| {
        let called = state.run(args);
        answer(state, name, called, reply)
    })
}

/// Writes the result of a call, which is the last value.
fn answer(
    state: &mut State,
    name: &[u8],
    called: Result<(), Failed>,
    reply: &mut Reply,
) -> Result<bool, ScriptError> {
    let mut frame = state.frame();
    let mut scratch = frame.take_scratch();
    let protocol = std::mem::replace(&mut scratch.reply.protocol, Protocol::Resp2);
    frame.give_back_scratch(scratch);
    let start = reply.buf.len();
    match called {
        Ok(()) => write_reply(&mut frame, reply, protocol).map_err(|raise| {
            reply.buf.truncate(start);
            reply.buf.shrink_to_fit();
            let text = match raise == Raise::NO_MEMORY {
                true => "ERR not enough memory for the script's reply",
                false => "ERR reached lua stack limit",
            };
            ScriptError { text: text.into(), is_counted: false }
        }),
        Err(failed) => Err(error(&mut frame, name, failed)),
    }
}

/// Pushes a list of texts.
pub(crate) fn push_list<'a>(
    frame: &mut Frame<'_>,
    values: impl ExactSizeIterator<Item = &'a [u8]>,
) -> Result<(), Raise> {
    frame.push_table(values.len(), 0)?;
    let table = frame.top();
    for (index, value) in values.enumerate() {
        frame.push_bytes(value)?;
        frame.set_element(table, index as i32 + 1);
    }
    Ok(())
}

/// The text of the last value, an error. It ends at a NUL byte, as in Redis.
pub(crate) fn message(frame: &mut Frame<'_>) -> Vec<u8> {
    let at = frame.top();
    match frame.kind(at) {
        Kind::String | Kind::Number => {
            let text = frame.expect_bytes(at).unwrap_or_default();
            text[..memchr::memchr(0, text).unwrap_or(text.len())].to_vec()
        }
        Kind::Boolean => frame.truth(at).to_string().into(),
        kind => kind.name().into(),
    }
}

/// The text of the last value, an error, with a code word; and whether the error was counted.
pub(crate) fn coded_text(frame: &mut Frame<'_>) -> (Vec<u8>, bool) {
    let at = frame.top();
    if frame.kind(at) != Kind::Table {
        return ([b"ERR ", &*message(frame)].concat(), false);
    }
    let text = match frame.push_field(at, "err") {
        Ok(Kind::String | Kind::Number) => message(frame),
        _ => b"ERR unknown error".into(),
    };
    frame.truncate(at);
    let is_counted =
        frame.push_field(at, "ignore_error_stats_update").is_ok() && frame.truth(at + 1);
    (text, is_counted)
}

/// The error that the client gets for the last value, which a script has raised.
fn error(frame: &mut Frame<'_>, name: &[u8], failed: Failed) -> ScriptError {
    let Some((source, line)) = failed.origin else {
        let text = [b"ERR Error running script ", name, b", ", &message(frame)].concat();
        return ScriptError { text, is_counted: false };
    };
    let (mut text, is_counted) = coded_text(frame);
    text.extend_from_slice(b" script: ");
    text.extend_from_slice(name);
    text.extend_from_slice(format!(", on {source}:{line}.").as_bytes());
    ScriptError { text, is_counted }
}

#[cfg(test)]
mod tests;
