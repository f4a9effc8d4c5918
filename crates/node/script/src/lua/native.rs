//! Functions in Rust that scripts call, and how their errors are raised.

use super::frame::{Frame, Kind};
use super::state::Shared;
use mlua_sys as ffi;
use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_int};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::NonNull;

/// The result of a native function: how many of the last values are its results.
pub(crate) type Outcome = Result<i32, Raise>;

/// An error that a native function raises.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Raise {
    /// The last value of the frame.
    Value,
    /// A text, behind the place in the script that called the function.
    Text(Cow<'static, str>),
    /// An argument, by its number, is wrong.
    Argument(i32, Cow<'static, str>),
}

impl Raise {
    /// Lua's words for memory that is refused.
    pub(crate) const NO_MEMORY: Raise = Raise::Text(Cow::Borrowed("not enough memory"));

    pub(crate) fn text(text: impl Into<Cow<'static, str>>) -> Raise {
        Raise::Text(text.into())
    }

    /// Argument `at` should have been of this type.
    pub(crate) fn wrong_type(frame: &Frame<'_>, at: i32, expected: &str) -> Raise {
        let got = frame.kind(at).name();
        Raise::Argument(at, format!("{expected} expected, got {got}").into())
    }
}

/// A function in Rust that scripts can call: a function item, or a closure that captures nothing.
pub(crate) trait Native: Fn(&mut Frame<'_>) -> Outcome + Copy + 'static {}
impl<F: Fn(&mut Frame<'_>) -> Outcome + Copy + 'static> Native for F {}

/// The C function that calls a native one.
pub(super) fn entry<F: Native>(_: F) -> ffi::lua_CFunction {
    const { assert!(size_of::<F>() == 0, "a native function captures nothing") };
    enter::<F, true>
}

/// As [`entry`], for an error handler. It also runs when the script is killed or out of memory.
pub(super) fn unchecked_entry<F: Native>(_: F) -> ffi::lua_CFunction {
    const { assert!(size_of::<F>() == 0, "a native function captures nothing") };
    enter::<F, false>
}

/// Calls a native function for Lua.
///
/// # Safety
/// Lua calls it.
unsafe extern "C-unwind" fn enter<F: Native, const CHECKED: bool>(
    lua: *mut ffi::lua_State,
) -> c_int {
    // SAFETY: Lua calls this with its state. When the error is raised, which does not return, this
    // function has nothing that needs to be dropped.
    unsafe {
        let results = run::<F, CHECKED>(lua);
        if results < 0 {
            ffi::lua_error(lua);
        }
        results
    }
}

/// Runs a native function; negative: its error is the last value. If `CHECKED`, it does not run for
/// a killed script, and fails if it leaves the interpreter over its memory limit.
///
/// # Safety
/// As [`enter`].
unsafe fn run<F: Native, const CHECKED: bool>(lua: *mut ffi::lua_State) -> c_int {
    // SAFETY: a value of a type without size can be had from nowhere, and one was given to `entry`.
    let native = unsafe { NonNull::<F>::dangling().as_ref() };
    // SAFETY: Lua has called with this state, and promises free places.
    let (shared, mut frame) = unsafe { (Shared::of(lua), Frame::new(lua)) };
    let before = shared.memory.is_granted.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        if CHECKED && shared.killed.get().is_some() {
            frame.check_alive()?;
        }
        native(&mut frame)
    }));
    let mut results = match outcome {
        Ok(Ok(results)) => results,
        Ok(Err(raise)) => {
            push_error(&mut frame, &raise);
            -1
        }
        Err(panic) => {
            shared.note_panic(panic);
            // SAFETY: `LUA_MINSTACK` is more than natives leave unclaimed when they panic.
            unsafe { ffi::lua_settop(lua, 0) };
            push_error(&mut frame, &Raise::text("panic"));
            -1
        }
    };
    // Errors are checked too: a script can catch and keep them.
    if CHECKED
        && !shared.memory.has_room(0)
        && let Err(raise) = frame.reclaim()
    {
        push_error(&mut frame, &raise);
        results = -1;
    }
    shared.memory.is_granted.set(before);
    results
}

/// Calls a check, and then the C function that it guards, with the same arguments.
///
/// # Safety
/// Lua calls it, as a closure that [`Frame::guard`] has made.
unsafe extern "C-unwind" fn enter_guarded<F: Native>(lua: *mut ffi::lua_State) -> c_int {
    // SAFETY: as in `enter`. The original function finds its arguments and its own upvalue where it
    // would without the check.
    unsafe {
        if run::<F, true>(lua) < 0 {
            ffi::lua_error(lua);
        }
        match ffi::lua_tocfunction(lua, ffi::lua_upvalueindex(2)) {
            Some(original) => original(lua),
            None => 0,
        }
    }
}

/// Calls `coroutine.wrap`, its upvalue, and guards the function that it returns.
///
/// # Safety
/// Lua calls it, as a closure that [`Frame::guard_wrapped`] has made.
unsafe extern "C-unwind" fn enter_wrap<F: Native>(lua: *mut ffi::lua_State) -> c_int {
    // SAFETY: nothing needs to be dropped if Lua raises, and Lua promises room for these few
    // values. The upvalue of the result, its coroutine, comes first as in `Frame::guard`.
    unsafe {
        let Some(wrap) = ffi::lua_tocfunction(lua, ffi::lua_upvalueindex(1)) else { return 0 };
        if wrap(lua) != 1 || ffi::lua_getupvalue(lua, -1, 1).is_null() {
            return 0;
        }
        ffi::lua_insert(lua, -2);
        ffi::lua_pushcclosure(lua, enter_guarded::<F>, 2);
    }
    1
}

/// Calls a script's error handler, its upvalue, unless the script was killed.
///
/// # Safety
/// Lua calls it with an error, as a closure that [`Frame::guard_handler`] has made.
unsafe extern "C-unwind" fn enter_handler(lua: *mut ffi::lua_State) -> c_int {
    // SAFETY: there is one argument and room for more. Nothing needs to be dropped if Lua raises.
    unsafe {
        if Shared::of(lua).killed.get().is_none() {
            ffi::lua_pushvalue(lua, ffi::lua_upvalueindex(1));
            ffi::lua_insert(lua, 1);
            ffi::lua_call(lua, 1, 1);
        }
    }
    1
}

impl Frame<'_> {
    /// Replaces the last value, an error handler, by one that does nothing for a killed script.
    pub(crate) fn guard_handler(&mut self) {
        assert!(self.kind(self.top()) == Kind::Function, "a function");
        // SAFETY: the closure takes the place of the value; memory is granted.
        unsafe { ffi::lua_pushcclosure(self.raw(), enter_handler, 1) };
    }

    /// Replaces the last value, `coroutine.wrap`, by one whose functions call a check first.
    pub(crate) fn guard_wrapped<F: Native>(&mut self, _: F) {
        const { assert!(size_of::<F>() == 0, "a native function captures nothing") };
        assert!(self.kind(self.top()) == Kind::Function, "a function");
        // SAFETY: the closure takes the place of the value; memory is granted.
        unsafe { ffi::lua_pushcclosure(self.raw(), enter_wrap::<F>, 1) };
    }

    /// Replaces the last value, a function of Lua's libraries, by one that calls `check` before it.
    /// The check may refuse, or change the arguments; it gives no results.
    pub(crate) fn guard<F: Native>(&mut self, _: F) {
        const { assert!(size_of::<F>() == 0, "a native function captures nothing") };
        let at = self.top();
        assert!(self.kind(at) == Kind::Function, "a function");
        // SAFETY: there is room for two values. `pairs` has an upvalue, which comes first for it.
        unsafe {
            assert!(ffi::lua_iscfunction(self.raw(), at) != 0, "a function of a library");
            if ffi::lua_getupvalue(self.raw(), at, 1).is_null() {
                ffi::lua_pushnil(self.raw());
            }
            ffi::lua_insert(self.raw(), at);
            ffi::lua_pushcclosure(self.raw(), enter_guarded::<F>, 2);
        }
    }
}

/// Pushes what a script gets as the error.
fn push_error(frame: &mut Frame<'_>, raise: &Raise) {
    let text = match raise {
        Raise::Value => return,
        Raise::Text(text) => format!("{}{text}", place(frame, 1)),
        Raise::Argument(at, why) => {
            format!("{}{}", place(frame, 1), about_argument(frame, *at, why))
        }
    };
    // The stack is not longer than at the call by much: there is room where anything else was not.
    frame.truncate(0);
    frame.push_bytes(text).expect("an empty frame has room");
}

/// The activation record at a level of the call stack: 0 is the running function.
fn activation(frame: &Frame<'_>, level: i32, what: &CStr) -> Option<ffi::lua_Debug> {
    // SAFETY: plain data, which Lua fills; the strings in it are read before anything else runs.
    unsafe {
        let mut activation: ffi::lua_Debug = std::mem::zeroed();
        let found = ffi::lua_getstack(frame.raw(), level, &mut activation) != 0
            && ffi::lua_getinfo(frame.raw(), what.as_ptr(), &mut activation) != 0;
        found.then_some(activation)
    }
}

/// The text behind a pointer of Lua's.
fn text(start: *const c_char) -> String {
    if start.is_null() {
        return String::new();
    }
    // SAFETY: names and sources that Lua gives end with a zero byte.
    unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned()
}

/// Where a script is at this level: `user_script:1: `, or nothing.
pub(super) fn place(frame: &Frame<'_>, level: i32) -> String {
    match activation(frame, level, c"Sl") {
        Some(at) if at.currentline > 0 => {
            format!("{}:{}: ", text(at.short_src.as_ptr()), at.currentline)
        }
        _ => String::new(),
    }
}

/// The source and the line of the innermost function that is written in Lua, or was called by one:
/// what an error is reported with.
pub(super) fn origin(frame: &Frame<'_>) -> Option<(String, i32)> {
    let mut at = activation(frame, 1, c"nSl")?;
    if text(at.what) == "C" {
        at = activation(frame, 2, c"nSl")?;
    }
    Some((text(at.source), at.currentline))
}

/// Lua's words for a wrong argument.
fn about_argument(frame: &Frame<'_>, mut at: i32, why: &str) -> String {
    let Some(function) = activation(frame, 0, c"n") else {
        return format!("bad argument #{at} ({why})");
    };
    let name = match text(function.name) {
        name if name.is_empty() => "?".to_owned(),
        name => name,
    };
    if text(function.namewhat) == "method" {
        // The object itself does not count.
        at -= 1;
        if at == 0 {
            return format!("calling '{name}' on bad self ({why})");
        }
    }
    format!("bad argument #{at} to '{name}' ({why})")
}

/// The arguments of natives, as Lua's own functions take them.
impl Frame<'_> {
    /// An argument that must be a table.
    pub(crate) fn expect_table(&self, at: i32) -> Result<(), Raise> {
        match self.kind(at) {
            Kind::Table => Ok(()),
            _ => Err(Raise::wrong_type(self, at, "table")),
        }
    }

    /// An argument that must be a number, or a string that reads as one.
    pub(crate) fn expect_number(&self, at: i32) -> Result<f64, Raise> {
        let is_number = match self.kind(at) {
            Kind::Number => true,
            // SAFETY: reads only.
            Kind::String => unsafe { ffi::lua_isnumber(self.raw(), at) != 0 },
            _ => false,
        };
        if !is_number {
            return Err(Raise::wrong_type(self, at, "number"));
        }
        // SAFETY: reads only.
        Ok(unsafe { ffi::lua_tonumber(self.raw(), at) })
    }

    /// An argument that must be a string or a number; a number becomes a string.
    pub(crate) fn expect_bytes(&mut self, at: i32) -> Result<&[u8], Raise> {
        if self.kind(at) == Kind::Number {
            // SAFETY: it is a number, and memory is granted.
            unsafe { ffi::lua_tolstring(self.raw(), at, std::ptr::null_mut()) };
        }
        if self.kind(at) != Kind::String {
            return Err(Raise::wrong_type(self, at, "string"));
        }
        Ok(self.bytes(at).expect("just looked at"))
    }
}
