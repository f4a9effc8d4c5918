//! The environment of scripts: restricted libraries and read-only tables.
//!
//! `sandbox.lua` arranges it. Here are the functions that it arranges.

use crate::lua::{Frame, Library, Native, Raise, State};
use crate::{api, base, bits, functions, json, msgpack, pack, random, strings};

/// The version of Valkey whose interface this is.
const VERSION: &str = "8.0.0";

/// An interpreter that is ready for scripts.
pub(crate) fn new_state(limit: usize, seed: i32) -> State {
    let mut state = State::new(limit, seed);
    for library in [Library::Base, Library::Table, Library::String, Library::Math, Library::Os] {
        state.open(library);
    }
    state.push_globals();
    arrange(&mut state.frame()).expect("the sandbox is sound");
    state.replace_globals();
    state.frame().truncate(0);
    state.collect();
    state
}

/// Pushes the globals for scripts; at place 1 are Lua's.
fn arrange(frame: &mut Frame<'_>) -> Result<(), Raise> {
    replace_functions(frame)?;
    let source = include_bytes!("sandbox.lua");
    frame.compile(source, c"=sandbox")?;
    push_natives(frame)?;
    frame.push_bytes(VERSION)?;
    frame.call(2, 1)
}

/// Puts our functions in the place of Lua's, and checks before others.
fn replace_functions(frame: &mut Frame<'_>) -> Result<(), Raise> {
    const GLOBALS: i32 = 1;
    guard(frame, GLOBALS, "rawset", base::check_writable)?;
    guard(frame, GLOBALS, "setmetatable", base::check_writable)?;
    guard(frame, GLOBALS, "next", base::show_frozen)?;
    guard(frame, GLOBALS, "rawget", base::show_frozen)?;
    guard(frame, GLOBALS, "pairs", base::copy_frozen)?;
    guard(frame, GLOBALS, "unpack", base::check_range)?;
    guard(frame, GLOBALS, "xpcall", base::guard_handler)?;
    guard(frame, GLOBALS, "collectgarbage", base::note_collection)?;
    set(frame, GLOBALS, "pcall", base::pcall)?;
    set(frame, GLOBALS, "load", base::load)?;
    set(frame, GLOBALS, "loadstring", base::loadstring)?;
    frame.push_field(GLOBALS, "table")?;
    guard(frame, GLOBALS + 1, "insert", base::check_insert)?;
    guard(frame, GLOBALS + 1, "remove", base::check_remove)?;
    guard(frame, GLOBALS + 1, "sort", base::check_sort)?;
    guard(frame, GLOBALS + 1, "foreachi", base::count_elements)?;
    frame.truncate(GLOBALS);
    frame.push_field(GLOBALS, "coroutine")?;
    guard(frame, GLOBALS + 1, "resume", base::count_resume)?;
    frame.push_field(GLOBALS + 1, "wrap")?;
    frame.guard_wrapped(base::count_resume);
    frame.set_field(GLOBALS + 1, "wrap")?;
    frame.truncate(GLOBALS);
    frame.push_field(GLOBALS, "string")?;
    strings::replace_functions(frame, GLOBALS + 1)?;
    frame.truncate(GLOBALS);
    frame.push_field(GLOBALS, "math")?;
    set(frame, GLOBALS + 1, "random", random::random)?;
    set(frame, GLOBALS + 1, "randomseed", random::seed)?;
    frame.truncate(GLOBALS);
    Ok(())
}

fn set(frame: &mut Frame<'_>, table: i32, name: &str, native: impl Native) -> Result<(), Raise> {
    frame.push_native(native)?;
    frame.set_field(table, name)
}

/// Has a function of Lua's call a check first.
fn guard(frame: &mut Frame<'_>, table: i32, name: &str, check: impl Native) -> Result<(), Raise> {
    frame.push_field(table, name)?;
    frame.guard(check);
    frame.set_field(table, name)
}

/// Pushes what a library finds while it is loaded: `redis`, with what can be used then. Everything
/// else is missing.
pub(crate) fn push_loading(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.compile(include_bytes!("loading.lua"), c"=sandbox")?;
    frame.push_native(functions::register)?;
    frame.push_native(base::refuse_missing)?;
    frame.push_native(base::refuse_write)?;
    frame.push_seal()?;
    frame.call(4, 1)
}

/// Pushes the functions that `sandbox.lua` hands on.
fn push_natives(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.push_table(0, 4)?;
    let natives = frame.top();
    set(frame, natives, "refuse_write", base::refuse_write)?;
    set(frame, natives, "refuse_missing", base::refuse_missing)?;
    frame.push_seal()?;
    frame.set_field(natives, "seal")?;
    frame.push_table(0, 32)?;
    let redis = frame.top();
    set(frame, redis, "call", api::call)?;
    set(frame, redis, "pcall", api::pcall)?;
    set(frame, redis, "log", api::log)?;
    set(frame, redis, "sha1hex", api::sha1hex)?;
    set(frame, redis, "error_reply", api::error_reply)?;
    set(frame, redis, "status_reply", api::status_reply)?;
    set(frame, redis, "setresp", api::setresp)?;
    set(frame, redis, "set_repl", api::set_repl)?;
    set(frame, redis, "replicate_commands", api::replicate_commands)?;
    set(frame, redis, "acl_check_cmd", api::acl_check_cmd)?;
    set(frame, redis, "breakpoint", api::breakpoint)?;
    set(frame, redis, "debug", api::debug)?;
    frame.set_field(natives, "redis")?;
    frame.push_table(0, 4)?;
    let libraries = frame.top();
    json::push_library(frame)?;
    frame.set_field(libraries, "cjson")?;
    msgpack::push_library(frame)?;
    frame.set_field(libraries, "cmsgpack")?;
    pack::push_library(frame)?;
    frame.set_field(libraries, "struct")?;
    bits::push_library(frame)?;
    frame.set_field(libraries, "bit")?;
    frame.set_field(natives, "libraries")
}
