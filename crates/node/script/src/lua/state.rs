//! An interpreter.

use super::frame::Frame;
use super::memory::Memory;
use super::native::{self, Raise};
use crate::api::Scratch;
use crate::random::Generator;
use crate::{Caller, Compiled, Control, Registered, ScriptFlags, json};
use mlua_sys as ffi;
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr::NonNull;

/// Instructions between two looks at whether others want to run. A loop of quick commands has
/// some 200 calls in as many, which take well below a millisecond (`bench/overhead.py`).
const LOOK: c_int = 2_000;

/// After so many scripts some garbage is collected, so that it is done in small steps.
const COLLECT_EVERY: c_int = 50;

/// A script may leave so many bytes of garbage, or as many as are live, before all is collected.
const GARBAGE: usize = 1 << 20;

/// The collector's pause and step multiplier, in percent (`LUAI_GCPAUSE`, `LUAI_GCMUL`).
const COLLECTOR_DEFAULT: c_int = 200;

/// Lua makes these strings outside of protected calls (`ldo.c`), where a refused allocation ends
/// the process. A string that exists already needs no allocation.
const INTERNED: [&str; 3] =
    ["C stack overflow", "cannot resume non-suspended coroutine", "error in error handling"];

/// The state that the functions of an interpreter share.
pub(super) struct Shared {
    pub(super) memory: Memory,
    /// The work of natives since others could last run.
    pub(super) steps: Cell<usize>,
    /// The script may have changed the collector's settings.
    pub(super) is_collector_changed: Cell<bool>,
    /// The coroutine in which scripts begin.
    main: Cell<*mut ffi::lua_State>,
    /// Whoever runs the script; empty while it is being called.
    caller: Cell<Option<NonNull<dyn Caller>>>,
    /// The script was killed: it gets errors until it ends.
    pub(super) killed: Cell<Option<&'static str>>,
    /// Where the last error came from.
    origin: RefCell<Option<(String, i32)>>,
    /// The panic of a native function, until the script's end.
    panic: RefCell<Option<Box<dyn Any + Send>>>,
    generator: Cell<Generator>,
    /// The functions of the library that is being loaded.
    registered: RefCell<Option<Registering>>,
    json: Cell<json::Settings>,
    /// Room for commands; empty while one is made.
    scratch: Cell<Option<Box<Scratch>>>,
}

impl Shared {
    /// # Safety
    /// `lua` is alive for `'a`, and was made by [`State::new`].
    #[inline]
    pub(super) unsafe fn of<'a>(lua: *mut ffi::lua_State) -> &'a Shared {
        let mut shared = std::ptr::null_mut();
        // SAFETY: such a state has a `Shared` beside its allocation function.
        unsafe {
            ffi::lua_getallocf(lua, &mut shared);
            &*shared.cast::<Shared>()
        }
    }

    #[inline]
    pub(super) fn with_caller<R>(&self, act: impl FnOnce(&mut dyn Caller) -> R) -> Option<R> {
        let mut caller = self.caller.take()?;
        // SAFETY: it is set only while `State::serve` borrows it, and nobody else uses it while the
        // cell is empty.
        let result = act(unsafe { caller.as_mut() });
        self.caller.set(Some(caller));
        Some(result)
    }

    /// Has the hook run before the next instruction of the main coroutine.
    pub(super) fn hurry_hook(&self) {
        // SAFETY: the main coroutine is alive, and this may be called at any moment.
        unsafe { ffi::lua_sethook(self.main.get(), Some(hook), ffi::LUA_MASKCOUNT, 1) };
    }

    pub(super) fn note_panic(&self, panic: Box<dyn Any + Send>) {
        *self.panic.borrow_mut() = Some(panic);
        self.killed.set(Some("a bug"));
    }
}

/// A library of Lua's own.
#[derive(Clone, Copy)]
pub(crate) enum Library {
    Base,
    Table,
    String,
    Math,
    Os,
}

/// The functions that a library has registered so far.
#[derive(Default)]
struct Registering {
    functions: Vec<Registered>,
    names: std::collections::BTreeSet<Vec<u8>>,
    /// The memory of their names and descriptions, which Lua does not count.
    bytes: usize,
}

/// A function that an interpreter keeps.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Function(c_int);

/// An error that a script has raised, with its location.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failed {
    pub(crate) origin: Option<(String, i32)>,
}

/// An interpreter. It belongs to the thread that made it.
pub(crate) struct State {
    lua: *mut ffi::lua_State,
    shared: Box<Shared>,
    /// Scripts since garbage was collected.
    runs: c_int,
    /// The fewest bytes in use since the last full collection between scripts.
    live: usize,
    _thread: PhantomData<*const ()>,
}

impl State {
    /// An interpreter without any library, that may take so many bytes, with the seed of its random
    /// numbers.
    pub(crate) fn new(limit: usize, seed: i32) -> State {
        let shared = Box::new(Shared {
            memory: Memory::new(limit),
            steps: Cell::new(0),
            is_collector_changed: Cell::new(false),
            main: Cell::new(std::ptr::null_mut()),
            caller: Cell::new(None),
            killed: Cell::new(None),
            origin: RefCell::new(None),
            panic: RefCell::new(None),
            generator: Cell::new(Generator::new(seed)),
            registered: RefCell::new(None),
            json: Cell::new(json::Settings::default()),
            scratch: Cell::new(None),
        });
        let pointer = std::ptr::from_ref(&*shared).cast_mut().cast::<c_void>();
        // SAFETY: `shared` has a fixed place, and outlives the interpreter.
        let lua = unsafe { ffi::lua_newstate(Memory::allocate, pointer) };
        assert!(!lua.is_null(), "memory is granted");
        // SAFETY: the state is new.
        unsafe { ffi::lua_sethook(lua, Some(hook), ffi::LUA_MASKCOUNT, LOOK) };
        shared.main.set(lua);
        let mut state = State { lua, shared, runs: 0, live: 0, _thread: PhantomData };
        for text in INTERNED {
            state.frame().push_bytes(text).expect("an empty frame has room");
            state.keep();
        }
        state
    }

    /// Opens a library, whose functions become globals.
    pub(crate) fn open(&mut self, library: Library) {
        let open = match library {
            Library::Base => ffi::luaopen_base,
            Library::Table => ffi::luaopen_table,
            Library::String => ffi::luaopen_string,
            Library::Math => ffi::luaopen_math,
            Library::Os => ffi::luaopen_os,
        };
        // SAFETY: these functions need memory only, which is granted, and leave their results.
        unsafe {
            ffi::lua_pushcclosure(self.lua, open, 0);
            ffi::lua_pushlstring_(self.lua, c"".as_ptr(), 0);
            ffi::lua_call(self.lua, 1, 0);
        }
    }

    /// The values of whoever uses the interpreter from outside.
    #[inline]
    pub(crate) fn frame(&mut self) -> Frame<'_> {
        // SAFETY: the state is alive as long as `self`; memory is granted outside of calls. Beside
        // calls the stack is short.
        unsafe { Frame::new(self.lua) }
    }

    /// Bytes that the interpreter takes.
    pub(crate) fn memory(&self) -> usize {
        self.shared.memory.used.get()
    }

    /// Keeps the last value of the frame, and removes it there.
    pub(crate) fn keep(&mut self) -> Function {
        assert!(self.frame().top() > 0, "there is a value");
        // SAFETY: there is a value.
        Function(unsafe { ffi::luaL_ref(self.lua, ffi::LUA_REGISTRYINDEX) })
    }

    /// Pushes a kept value.
    #[inline]
    pub(crate) fn push_kept(&mut self, function: &Function) {
        // SAFETY: few values are pushed from outside of calls, so there is room.
        unsafe { ffi::lua_rawgeti_(self.lua, ffi::LUA_REGISTRYINDEX, function.0) };
    }

    /// Forgets a kept value.
    pub(crate) fn forget(&mut self, function: Function) {
        // SAFETY: the reference came from `keep`, and nobody has it any more.
        unsafe { ffi::luaL_unref(self.lua, ffi::LUA_REGISTRYINDEX, function.0) };
    }

    /// From now on functions can be registered.
    pub(crate) fn begin_registering(&mut self) {
        *self.shared.registered.borrow_mut() = Some(Registering::default());
    }

    /// Ends registration and returns the registered functions.
    pub(crate) fn end_registering(&mut self) -> Vec<Registered> {
        self.shared.registered.borrow_mut().take().unwrap_or_default().functions
    }

    /// Pushes the table of globals.
    pub(crate) fn push_globals(&mut self) {
        // SAFETY: as in `push_kept`.
        unsafe { ffi::lua_pushvalue(self.lua, ffi::LUA_GLOBALSINDEX) };
    }

    /// The last value, a table, becomes the globals of what is compiled from now on.
    pub(crate) fn replace_globals(&mut self) {
        let top = self.frame().top();
        assert!(self.frame().kind(top) == super::Kind::Table, "a table");
        // SAFETY: it is a table.
        unsafe { ffi::lua_replace(self.lua, ffi::LUA_GLOBALSINDEX) };
    }

    /// Runs a script's `work` for `caller`, who gets its commands and grants its memory.
    #[inline]
    pub(crate) fn serve<R>(
        &mut self,
        caller: &mut dyn Caller,
        work: impl FnOnce(&mut State) -> R,
    ) -> R {
        /// Ends the script, also in a panic.
        struct Serving<'s>(&'s mut State);

        impl Drop for Serving<'_> {
            #[inline]
            fn drop(&mut self) {
                let shared = &self.0.shared;
                shared.caller.set(None);
                shared.killed.set(None);
                shared.memory.end_script();
            }
        }

        // SAFETY: only the lifetime changes. The pointer is forgotten before this function returns.
        let caller: &mut (dyn Caller + 'static) = unsafe { std::mem::transmute(caller) };
        self.shared.caller.set(Some(NonNull::from(caller)));
        self.shared.memory.begin_script();
        let serving = Serving(self);
        work(serving.0)
    }

    /// Calls the function below the last `args` values; one result takes their place.
    ///
    /// # Errors
    /// If the script has raised something, which is the last value.
    #[inline]
    pub(crate) fn run(&mut self, args: i32) -> Result<(), Failed> {
        let function = self.frame().top() - args;
        assert!(function > 0 && args >= 0, "there are a function and its arguments");
        self.shared.json.set(json::Settings::default());
        // SAFETY: there are a function and its arguments, and whatever happens is caught.
        let status = unsafe {
            ffi::lua_pushcclosure(self.lua, native::unchecked_entry(note_origin), 0);
            ffi::lua_insert(self.lua, function);
            self.shared.memory.is_granted.set(false);
            let status = ffi::lua_pcall(self.lua, args, 1, function);
            self.shared.memory.is_granted.set(true);
            ffi::lua_remove(self.lua, function);
            status
        };
        if self.shared.is_collector_changed.take() {
            // SAFETY: these calls only set numbers.
            unsafe {
                ffi::lua_gc(self.lua, ffi::LUA_GCSETPAUSE, COLLECTOR_DEFAULT);
                ffi::lua_gc(self.lua, ffi::LUA_GCSETSTEPMUL, COLLECTOR_DEFAULT);
                ffi::lua_gc(self.lua, ffi::LUA_GCRESTART, 0);
            }
        }
        if let Some(panic) = self.shared.panic.borrow_mut().take() {
            std::panic::resume_unwind(panic);
        }
        let origin = self.shared.origin.borrow_mut().take();
        if status == ffi::LUA_OK { Ok(()) } else { Err(Failed { origin }) }
    }

    /// Has Lua collect all garbage.
    pub(crate) fn collect(&mut self) {
        // A collection only halves Lua's table of strings and its buffer for concatenations.
        let mut before = usize::MAX;
        while self.memory() < before - before / 8 {
            before = self.memory();
            // SAFETY: nothing runs when garbage is collected: there are no finalizers.
            unsafe { ffi::lua_gc(self.lua, ffi::LUA_GCCOLLECT, 0) };
        }
        self.shared.memory.was_refused.set(false);
        self.live = self.memory();
    }

    /// Whether memory was refused, there may be much garbage, or half of the room that the last
    /// collection left is gone. Lua itself does not collect when it reaches the limit.
    #[inline]
    pub(crate) fn is_short_of_memory(&self) -> bool {
        let memory = &self.shared.memory;
        let most = (self.live + self.live.max(GARBAGE)).min((self.live + memory.limit) / 2);
        memory.was_refused.get() || memory.used.get() > most
    }

    /// Empties the frame after a script, and keeps its garbage out of the next one's way.
    #[inline]
    pub(crate) fn clean_up(&mut self) {
        self.frame().truncate(0);
        self.runs = (self.runs + 1) % COLLECT_EVERY;
        if self.is_short_of_memory() {
            self.collect();
        } else if self.runs == 0 {
            // SAFETY: nothing runs when garbage is collected: there are no finalizers.
            unsafe { ffi::lua_gc(self.lua, ffi::LUA_GCSTEP, COLLECT_EVERY) };
            self.live = self.live.min(self.memory());
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // SAFETY: nobody uses the state any more.
        unsafe { ffi::lua_close(self.lua) };
    }
}

/// Remembers where an error was raised; it stays as it is.
fn note_origin(frame: &mut Frame<'_>) -> native::Outcome {
    let origin = native::origin(frame);
    // SAFETY: the frame's state is alive.
    *unsafe { Shared::of(frame.raw()) }.origin.borrow_mut() = origin;
    Ok(1)
}

/// Lua calls this from time to time: others may run, and the script may be killed.
///
/// # Safety
/// Lua calls it.
unsafe extern "C-unwind" fn hook(lua: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: Lua calls this with its state. When the error is raised, which does not return, this
    // function has nothing that needs to be dropped.
    unsafe {
        if is_killed(lua) {
            ffi::lua_error(lua);
        }
    }
}

/// Lets others run. True: the script is to end, and the error is pushed.
///
/// # Safety
/// As [`hook`].
unsafe fn is_killed(lua: *mut ffi::lua_State) -> bool {
    // SAFETY: Lua has called with this state, and promises free places.
    let (shared, mut frame) = unsafe { (Shared::of(lua), Frame::new(lua)) };
    let before = shared.memory.is_granted.replace(true);
    // A refusal kills the script.
    let _ = frame.reserve_memory(0);
    if shared.killed.get().is_none()
        && let Some(Control::Kill(why)) = shared.with_caller(|caller| caller.interrupt())
    {
        shared.killed.set(Some(why));
    }
    let killed = shared.killed.get();
    if let Some(why) = killed {
        let pushed = frame.kill(why);
        debug_assert!(pushed.is_ok(), "Lua promises free places");
    } else {
        // SAFETY: the coroutine is alive. Its hook may have been hurried.
        unsafe { ffi::lua_sethook(lua, Some(hook), ffi::LUA_MASKCOUNT, LOOK) };
    }
    shared.memory.is_granted.set(before);
    killed.is_some()
}

impl Frame<'_> {
    /// Calls `act` with the state of the random numbers.
    pub(crate) fn with_generator<R>(&self, act: impl FnOnce(&mut Generator) -> R) -> R {
        // SAFETY: the frame's state is alive.
        let cell = unsafe { &Shared::of(self.raw()).generator };
        let mut generator = cell.get();
        let result = act(&mut generator);
        cell.set(generator);
        result
    }

    /// The script's settings of `cjson`.
    pub(crate) fn json_settings(&self) -> json::Settings {
        // SAFETY: the frame's state is alive.
        unsafe { Shared::of(self.raw()) }.json.get()
    }

    pub(crate) fn set_json_settings(&self, settings: json::Settings) {
        // SAFETY: the frame's state is alive.
        unsafe { Shared::of(self.raw()) }.json.set(settings);
    }

    /// Whether functions can be registered now.
    pub(crate) fn is_registering(&self) -> bool {
        // SAFETY: the frame's state is alive.
        unsafe { Shared::of(self.raw()) }.registered.borrow().is_some()
    }

    /// Keeps the function at this place under a name. False: there is one with that name.
    pub(crate) fn register(
        &mut self,
        function: i32,
        name: Vec<u8>,
        description: Option<Vec<u8>>,
        flags: ScriptFlags,
    ) -> Result<bool, Raise> {
        // SAFETY: the frame's state is alive.
        let registered = unsafe { &Shared::of(self.raw()).registered };
        let mut registered = registered.borrow_mut();
        let Some(registered) = &mut *registered else { return Ok(false) };
        if registered.names.contains(&name) {
            return Ok(false);
        }
        self.check_room(registered.bytes)?;
        self.push_copy(function)?;
        // SAFETY: there is a value, which is taken off.
        let kept = Function(unsafe { ffi::luaL_ref(self.raw(), ffi::LUA_REGISTRYINDEX) });
        registered.bytes += 2 * name.len() + description.as_ref().map_or(0, Vec::len);
        registered.names.insert(name.clone());
        registered.functions.push(Registered {
            name,
            description,
            flags,
            function: Compiled(kept),
        });
        Ok(true)
    }

    /// Takes the room for commands.
    #[inline]
    pub(crate) fn take_scratch(&self) -> Box<Scratch> {
        // SAFETY: the frame's state is alive.
        unsafe { Shared::of(self.raw()) }.scratch.take().unwrap_or_default()
    }

    /// Gives it back for the next command.
    #[inline]
    pub(crate) fn give_back_scratch(&self, scratch: Box<Scratch>) {
        // SAFETY: the frame's state is alive.
        unsafe { Shared::of(self.raw()) }.scratch.set(Some(scratch));
    }

    /// Ends the script, and pushes the error that it is to raise. The script can catch that, but
    /// the next instruction raises it again. Coroutines between this one and the main one go on
    /// until their next hook or native.
    pub(crate) fn kill(&mut self, why: &'static str) -> Result<(), Raise> {
        let shared = self.shared();
        shared.killed.set(Some(why));
        for lua in [self.raw(), shared.main.get()] {
            // SAFETY: the running coroutine and the main one are alive.
            unsafe { ffi::lua_sethook(lua, Some(hook), ffi::LUA_MASKCOUNT, 1) };
        }
        crate::convert::push_error(self, why)
    }

    /// Lets others run, from a native function that takes long. False: the script was killed, which
    /// [`Frame::let_others_run`] then makes an error.
    pub(crate) fn goes_on(&self) -> bool {
        // SAFETY: the frame's state is alive.
        let shared = unsafe { Shared::of(self.raw()) };
        if let Some(Control::Kill(why)) = shared.with_caller(|caller| caller.interrupt()) {
            shared.killed.set(Some(why));
        }
        shared.killed.get().is_none()
    }

    /// Lets others run, from a native function that takes long.
    ///
    /// # Errors
    /// If the script was killed.
    pub(crate) fn let_others_run(&mut self) -> Result<(), Raise> {
        if self.goes_on() { Ok(()) } else { self.check_alive() }
    }

    /// Fails if the script was killed.
    pub(super) fn check_alive(&mut self) -> Result<(), Raise> {
        let Some(why) = self.shared().killed.get() else { return Ok(()) };
        self.truncate(0);
        self.kill(why)?;
        Err(Raise::Value)
    }
}
