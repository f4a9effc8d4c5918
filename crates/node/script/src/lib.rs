//! Lua scripts and function libraries: the interpreter, its sandbox, and the libraries that Redis
//! gives to scripts.
//!
//! How it works: each thread that runs commands has an [`Interpreter`] of its own. It keeps
//! compiled scripts, calls them with their keys and arguments, and writes what they return as a
//! reply. A script reaches the server through a [`Caller`], which the engine implements:
//! `redis.call` hands it a command and gets the reply. `lua/` is the only place that talks to Lua's
//! C code, `sandbox.rs` says what scripts find there.
//!
//! Deliberately not here: keys, locks, replication, clocks, sockets; and what is known of scripts
//! beyond one thread (`tessera-engine`).

mod api;
mod base;
mod bits;
mod convert;
mod functions;
mod interpreter;
mod json;
mod lua;
mod msgpack;
mod pack;
mod random;
mod sandbox;
mod shebang;
mod strings;

pub use api::hex_digest;
pub use functions::{FunctionInterpreter, LoadError, Registered, is_name};
pub use interpreter::{Arguments, CompileError, Compiled, Interpreter, ScriptError};
pub use shebang::{ScriptFlags, Shebang, ShebangError, script_flags};

use std::borrow::Cow;
use tessera_resp::{Reply, Span};

/// The services that a script needs from the server.
pub trait Caller {
    /// Runs a command, whose arguments are at `spans` in `bytes`. The reply is appended.
    ///
    /// # Errors
    /// Why it does not run.
    fn call(&mut self, bytes: &[u8], spans: &[Span], reply: &mut Reply) -> Result<(), Refusal>;

    /// Called from time to time while a script runs: others may run.
    fn interrupt(&mut self) -> Control;

    /// Asks for so many bytes in all, beyond those that the interpreter had when the script began.
    /// A script that needs little does not ask. Lua's allocator calls this, so it must not panic.
    fn reserve(&mut self, _bytes: usize, _has_garbage: bool) -> Grant {
        Grant::Granted
    }

    /// Whether the machine has so many bytes free. It must not panic either.
    fn has_free(&mut self, _bytes: usize) -> bool {
        true
    }

    /// `redis.log`, with a level from 0 (debug) to 3 (warning).
    fn log(&mut self, level: u8, text: &str);

    /// `redis.set_repl`: whether writes from now on reach replicas and the append-only file.
    fn set_replicated(&mut self, is_replicated: bool);

    /// `redis.acl_check_cmd`: whether the client may run a command.
    ///
    /// # Errors
    /// If no client could run it.
    fn may_run(&mut self, bytes: &[u8], spans: &[Span]) -> Result<bool, BadCommand>;
}

/// Why the permission for a command cannot be checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadCommand {
    /// No command has this name.
    Unknown,
    /// The command does not take this number of arguments.
    WrongArity,
}

/// Why a command does not run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The script gets this error: `-CODE text`, or a text that gets the code `ERR`.
    Error(Cow<'static, str>),
    /// The script ends with this error, and cannot catch it.
    End(&'static str),
}

/// The answer to a script that asks for memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grant {
    /// The script may take it.
    Granted,
    /// It collects its garbage, and asks again if that is not enough.
    CollectFirst,
    /// It ends with this error, and cannot catch it.
    End(&'static str),
}

/// Whether a running script continues or is killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Control {
    /// The script goes on.
    Continue,
    /// It ends with this error.
    Kill(&'static str),
}
