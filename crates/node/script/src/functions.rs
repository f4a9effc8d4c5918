//! Function libraries: code that registers functions when it is loaded.
//!
//! While a library is loaded it finds only the table `redis` (or `server`), with
//! `register_function`. Its functions later find what scripts find, but for KEYS and ARGV, which
//! are their arguments.

use crate::convert::push_error;
use crate::interpreter::{
    Arguments, Compiled, MEMORY, ScriptError, coded_text, finish, message, push_list,
};
use crate::lua::{Frame, Function, Kind, Outcome, Raise, State};
use crate::random::Generator;
use crate::{Caller, ScriptFlags, sandbox};
use tessera_resp::Reply;

/// The interpreter of one thread for functions.
pub struct FunctionInterpreter {
    state: State,
    /// The metatable of the globals, and what they show to functions, and to libraries that are
    /// being loaded.
    metatable: Function,
    running: Function,
    loading: Function,
}

/// Why a library was not loaded, with Lua's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum LoadError {
    #[error("Error compiling function: {0}")]
    Compiling(String),
    #[error("Error registering functions: {0}")]
    Registering(String),
}

/// A function that a library has registered.
#[derive(Debug)]
pub struct Registered {
    /// Its name.
    pub name: Vec<u8>,
    /// The description that the library gives it.
    pub description: Option<Vec<u8>>,
    /// The flags that it was registered with.
    pub flags: ScriptFlags,
    /// The function itself, in the interpreter that has loaded the library.
    pub function: Compiled,
}

impl FunctionInterpreter {
    /// An interpreter without libraries; the seed is that of its random numbers.
    pub fn new(seed: u64) -> FunctionInterpreter {
        let mut state = sandbox::new_state(MEMORY, seed as i32);
        state.push_globals();
        let mut frame = state.frame();
        let prepared = frame
            .push_metatable(1)
            .and_then(|_| frame.push_field(2, "__index"))
            .and_then(|_| sandbox::push_loading(&mut frame));
        prepared.expect("the sandbox is sound");
        let (loading, running) = (state.keep(), state.keep());
        let metatable = state.keep();
        state.frame().truncate(0);
        FunctionInterpreter { state, metatable, running, loading }
    }

    /// Begins its random numbers again, with this seed.
    pub fn seed(&mut self, seed: u64) {
        self.state.frame().with_generator(|generator| *generator = Generator::new(seed as i32));
    }

    /// Bytes that it takes.
    pub fn memory(&self) -> usize {
        self.state.memory()
    }

    /// Collects all garbage.
    pub fn collect(&mut self) {
        self.state.collect();
    }

    /// Chooses what globals show.
    fn show(&mut self, loading: bool) {
        self.state.push_kept(&self.metatable);
        self.state.push_kept(if loading { &self.loading } else { &self.running });
        let mut frame = self.state.frame();
        let shown = frame.set_field(1, "__index");
        shown.expect("a short frame has room");
        frame.truncate(0);
    }

    /// Loads a library: runs its code, behind its first line, and gives the functions that it has
    /// registered.
    ///
    /// # Errors
    /// Why it was not loaded.
    pub fn load(
        &mut self,
        code: &[u8],
        caller: &mut dyn Caller,
    ) -> Result<Vec<Registered>, LoadError> {
        self.show(true);
        let mut frame = self.state.frame();
        if frame.compile(code, c"@user_function").is_err() {
            let text = String::from_utf8_lossy(&message(&mut frame)).into_owned();
            self.state.clean_up();
            self.show(false);
            return Err(LoadError::Compiling(text));
        }
        self.state.begin_registering();
        let loaded = self.state.serve(caller, |state| state.run(0));
        let registered = self.state.end_registering();
        let result = match loaded {
            Ok(()) => Ok(registered),
            Err(_) => {
                registered.into_iter().for_each(|function| self.forget(function));
                let text = coded_text(&mut self.state.frame()).0;
                let text = String::from_utf8_lossy(&text).into_owned();
                Err(LoadError::Registering(text))
            }
        };
        self.state.clean_up();
        self.show(false);
        result
    }

    /// Forgets a function.
    pub fn forget(&mut self, function: Registered) {
        self.state.forget(function.function.0);
    }

    /// Calls a function and writes what it returns. Gives whether that is an error that was
    /// counted.
    ///
    /// # Errors
    /// The error that the function raised. It refers to the function as `name`.
    pub fn call<'a>(
        &mut self,
        function: &Compiled,
        name: &[u8],
        arguments: Arguments<
            impl ExactSizeIterator<Item = &'a [u8]>,
            impl ExactSizeIterator<Item = &'a [u8]>,
        >,
        caller: &mut dyn Caller,
        reply: &mut Reply,
    ) -> Result<bool, ScriptError> {
        self.state.push_kept(&function.0);
        let mut frame = self.state.frame();
        let given = push_list(&mut frame, arguments.keys)
            .and_then(|()| push_list(&mut frame, arguments.others));
        let result = match given {
            Ok(()) => finish(&mut self.state, name, caller, 2, reply),
            Err(_) => {
                Err(ScriptError { text: b"ERR too many arguments".into(), is_counted: false })
            }
        };
        self.state.clean_up();
        result
    }
}

fn fail(frame: &mut Frame<'_>, text: &str) -> Raise {
    match push_error(frame, text) {
        Ok(()) => Raise::Value,
        Err(raise) => raise,
    }
}

/// A function that is being registered: its place in the frame is where the callback stands.
#[derive(Default)]
struct Draft {
    name: Option<Vec<u8>>,
    description: Option<Vec<u8>>,
    callback: Option<i32>,
    flags: ScriptFlags,
}

/// `redis.register_function(name, callback)`, or with one table of named arguments.
pub(crate) fn register(frame: &mut Frame<'_>) -> Outcome {
    if !frame.is_registering() {
        let text = "server.register_function can only be called on FUNCTION LOAD command";
        return Err(fail(frame, text));
    }
    let draft = match frame.top() {
        1 => named(frame)?,
        2 => positional(frame)?,
        _ => return Err(fail(frame, "wrong number of arguments to server.register_function")),
    };
    let Draft { name: Some(name), description, callback: Some(callback), flags } = draft else {
        let what = if draft.name.is_none() { "a function name" } else { "a callback" };
        return Err(fail(frame, &format!("server.register_function must get {what} argument")));
    };
    if !is_name(&name) {
        let text = "Library names can only contain letters, numbers, or underscores(_) and must be at \
                    least one character long";
        return Err(fail(frame, text));
    }
    if !frame.register(callback, name, description, flags)? {
        return Err(fail(frame, "Function already exists in the library"));
    }
    Ok(0)
}

/// Whether a library or function may be called so.
pub fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|&byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn positional(frame: &mut Frame<'_>) -> Result<Draft, Raise> {
    if !matches!(frame.kind(1), Kind::String | Kind::Number) {
        return Err(fail(frame, "first argument to server.register_function must be a string"));
    }
    if frame.kind(2) != Kind::Function {
        return Err(fail(frame, "second argument to server.register_function must be a function"));
    }
    let name = Some(frame.expect_bytes(1)?.to_vec());
    Ok(Draft { name, callback: Some(2), ..Draft::default() })
}

fn named(frame: &mut Frame<'_>) -> Result<Draft, Raise> {
    if frame.kind(1) != Kind::Table {
        return Err(fail(
            frame,
            "calling server.register_function with a single argument is only applicable to Lua table \
             (representing named arguments).",
        ));
    }
    // The callback gets a place of its own, below those of the walk.
    frame.push_nil()?;
    const CALLBACK: i32 = 2;
    let mut draft = Draft::default();
    frame.for_each_pair(1, |frame, key| {
        if !matches!(frame.kind(key), Kind::String | Kind::Number) {
            let text = "named argument key given to server.register_function is not a string";
            return Err(fail(frame, text));
        }
        let name = frame.bytes(key).unwrap_or_default().to_ascii_lowercase();
        let (value, kind) = (key + 1, frame.kind(key + 1));
        let is_text = matches!(kind, Kind::String | Kind::Number);
        let must_be = match &*name {
            b"function_name" if is_text => {
                draft.name = Some(frame.expect_bytes(value)?.to_vec());
                return Ok(());
            }
            b"description" if is_text => {
                draft.description = Some(frame.expect_bytes(value)?.to_vec());
                return Ok(());
            }
            b"callback" if kind == Kind::Function => {
                frame.push_copy(value)?;
                frame.replace(CALLBACK);
                draft.callback = Some(CALLBACK);
                return Ok(());
            }
            b"flags" if kind == Kind::Table => {
                draft.flags = flags(frame, value)?;
                return Ok(());
            }
            b"function_name" => "function_name argument given to server.register_function must be a string",
            b"description" => "description argument given to server.register_function must be a string",
            b"callback" => "callback argument given to server.register_function must be a function",
            b"flags" => {
                "flags argument to server.register_function must be a table representing function flags"
            }
            _ => "unknown argument given to server.register_function",
        };
        Err(fail(frame, must_be))
    })?;
    Ok(draft)
}

fn flags(frame: &mut Frame<'_>, table: i32) -> Result<ScriptFlags, Raise> {
    let mut flags = ScriptFlags::default();
    let top = frame.top();
    for index in 1.. {
        if frame.push_element(table, index)? == Kind::Nil {
            break;
        }
        let name = frame.bytes(top + 1).unwrap_or_default().to_ascii_lowercase();
        let flag = ScriptFlags::named(&name).ok_or_else(|| fail(frame, "unknown flag given"))?;
        flags |= flag;
        frame.truncate(top);
    }
    frame.truncate(top);
    Ok(flags)
}
