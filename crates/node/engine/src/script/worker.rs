//! The interpreters of a thread.
//!
//! A thread has one for its scripts, and more while it runs scripts of others in the middle of a
//! slow one. They are found by the thread alone, so nothing is locked for them.

use super::functions::{LOAD_TIME, Libraries, Library, load_into};
use super::memory::machine_has;
use super::run::Spare;
use super::run::suspended::free_stacks;
use super::{Digest, Script, Scripts, digest_of};
use crate::{Engine, ThreadStats};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_memory::Shortage;
use tessera_script::{Compiled, FunctionInterpreter, Interpreter, Registered};
use tessera_table::Fail;

thread_local! {
    /// The workers that are not in use.
    #[allow(clippy::vec_box)] // they are taken and given back by each script, and are large
    static IDLE: RefCell<Vec<Box<Worker>>> = const { RefCell::new(Vec::new()) };
}

/// Compiled scripts that may be gone by now are looked through when there are more than this.
const MANY: usize = 1000;

/// Interpreters of more bytes are not collected each second while they are busy, but only by size.
const QUICKLY_COLLECTED: usize = 4 << 20;
/// EVAL's scripts of up to so many bytes are always cached, since their number is limited.
const SHORT_SCRIPT: usize = 64 << 10;
/// A cache of up to so many bytes refuses no script.
const SMALL_CACHE: usize = 1 << 20;

/// The use of a worker since it was last tidied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Activity {
    Busy,
    /// It has run nothing, but may have garbage from before.
    Resting,
    Collected,
}

/// An interpreter and what it has compiled.
pub(super) struct Worker {
    pub(super) interpreter: Interpreter,
    compiled: HashMap<Digest, (Arc<Script>, Compiled), foldhash::fast::RandomState>,
    /// The last script that came as text, so that the same text is not summed again.
    last: Option<Digest>,
    /// When to look through `compiled`.
    look_at: usize,
    functions: Option<FunctionWorker>,
    spare: Spare,
    /// The server that it belongs to, and the generation of its scripts.
    origin: (usize, u64),
    activity: Activity,
    /// The number of evicted scripts when it last forgot them.
    evicted: u64,
}

/// An interpreter for functions, and the libraries that it has loaded.
struct FunctionWorker {
    interpreter: FunctionInterpreter,
    loaded: HashMap<Vec<u8>, (Arc<Library>, Vec<Registered>), foldhash::fast::RandomState>,
}

/// The origin of workers that are up to date.
fn origin(engine: &Engine) -> (usize, u64) {
    (engine.scripting.scripts.number, engine.scripting.scripts.generation.load(Relaxed))
}

/// Frees what the calling thread's idle interpreters no longer need: garbage, scripts and libraries
/// that are gone, and surplus interpreters. Call it each second. `thread` is its number.
pub fn free_outdated_interpreters(engine: &Engine, thread: usize) {
    free_stacks();
    IDLE.with_borrow_mut(|idle| {
        idle.retain(|worker| worker.origin == origin(engine));
        let next = idle.pop();
        idle.retain(|worker| worker.activity == Activity::Busy);
        idle.extend(next);
        for worker in idle {
            worker.tidy(engine);
            worker.note_memory(engine.stats.thread(thread));
        }
    });
}

impl Worker {
    /// Forgets the scripts and libraries that are gone, and collects garbage.
    fn tidy(&mut self, engine: &Engine) {
        let evicted = engine.scripting.scripts.evicted.load(Relaxed);
        let mut has_forgotten = std::mem::replace(&mut self.evicted, evicted) != evicted;
        if has_forgotten {
            self.forget_gone();
        }
        if let Some(functions) = &mut self.functions {
            has_forgotten |= functions.forget_gone(&engine.scripting.functions.libraries());
        }
        self.functions.take_if(|functions| functions.loaded.is_empty());
        let in_functions = self.functions.as_ref().map_or(0, |it| it.interpreter.memory());
        let is_large = self.interpreter.memory() + in_functions > QUICKLY_COLLECTED;
        match self.activity {
            Activity::Busy if is_large => self.activity = Activity::Resting,
            Activity::Collected if !has_forgotten => {}
            _ => {
                self.interpreter.collect();
                self.functions.iter_mut().for_each(|functions| functions.interpreter.collect());
                self.activity = Activity::Collected;
            }
        }
    }

    /// Notes the bytes that the interpreters take.
    #[inline]
    pub(super) fn note_memory(&self, stats: &ThreadStats) {
        let functions = self.functions.as_ref().map_or(0, |worker| worker.interpreter.memory());
        stats.lua_memory.store(self.interpreter.memory() as u64, Relaxed);
        stats.function_memory.store(functions as u64, Relaxed);
    }

    /// A function of a library, which is loaded if need be, with its interpreter.
    ///
    /// # Errors
    /// If the library does not load: it did elsewhere.
    #[inline]
    pub(super) fn function(
        &mut self,
        engine: &Engine,
        all: &Libraries,
        library: &Arc<Library>,
        index: usize,
    ) -> Result<(&mut FunctionInterpreter, &Compiled, &mut Spare), Fail> {
        let worker = self.functions.get_or_insert_with(|| FunctionWorker {
            interpreter: FunctionInterpreter::new(engine.random()),
            loaded: HashMap::default(),
        });
        let loaded = worker.loaded.get(&library.name);
        if !loaded.is_some_and(|(loaded, _)| Arc::ptr_eq(loaded, library)) {
            worker.load(engine, all, library)?;
        }
        let (_, registered) = worker.loaded.get(&library.name).expect("it was just loaded");
        let name = &library.functions[index].name;
        // Nearly always in the same order: the code is the same.
        let function = registered.get(index).filter(|function| function.name == *name);
        let function = function.or_else(|| registered.iter().find(|other| other.name == *name));
        let function = function.ok_or(Fail::text("ERR Function not found"))?;
        Ok((&mut worker.interpreter, &function.function, &mut self.spare))
    }

    /// An interpreter for the calling thread.
    pub(super) fn take(engine: &Engine) -> Box<Worker> {
        let origin = origin(engine);
        let idle = IDLE.with_borrow_mut(|idle| {
            idle.retain(|worker| worker.origin == origin);
            idle.pop()
        });
        idle.unwrap_or_else(|| {
            Box::new(Worker {
                interpreter: Interpreter::new(engine.random()),
                compiled: HashMap::default(),
                last: None,
                look_at: MANY,
                functions: None,
                spare: Spare::default(),
                origin,
                activity: Activity::Busy,
                evicted: 0,
            })
        })
    }

    /// Gives it back to its thread.
    pub(super) fn give_back(mut self: Box<Worker>) {
        self.activity = Activity::Busy;
        IDLE.with_borrow_mut(|idle| idle.push(self));
    }

    /// Compiles the script with this text or digest, if need be. Returns its digest.
    ///
    /// # Errors
    /// If the digest is unknown, or the code is invalid.
    #[inline]
    pub(super) fn prepare(
        &mut self,
        engine: &Engine,
        script: &[u8],
        by_digest: bool,
    ) -> Result<Digest, Fail> {
        if !by_digest {
            return self.find_text(script).map_or_else(|| self.load(engine, script, false), Ok);
        }
        let missing = || Fail::text("NOSCRIPT No matching script. Please use EVAL.");
        let digest = digest_of(script).ok_or_else(missing)?;
        if self.find(&digest).is_none() {
            self.compile(engine.scripting.scripts.get(&digest).ok_or_else(missing)?)?;
        }
        Ok(digest)
    }

    /// The script with this digest, compiled.
    #[inline]
    pub(super) fn find(&self, digest: &Digest) -> Option<&(Arc<Script>, Compiled)> {
        self.compiled.get(digest).filter(|(script, _)| !script.is_gone())
    }

    /// The script with this text, if it is known here.
    #[inline]
    pub(super) fn find_text(&mut self, body: &[u8]) -> Option<Digest> {
        let last = self.last.and_then(|digest| self.find(&digest));
        if let Some((script, _)) = last
            && *script.body == *body
        {
            return Some(script.digest);
        }
        let digest = tessera_script::hex_digest(body);
        self.find(&digest)?;
        self.last = Some(digest);
        Some(digest)
    }

    /// The interpreter, and a script that it has compiled.
    #[inline]
    pub(super) fn parts(
        &mut self,
        digest: &Digest,
    ) -> (&mut Interpreter, &Script, &Compiled, &mut Spare) {
        let (script, compiled) = self.compiled.get(digest).expect("it was found or compiled");
        (&mut self.interpreter, script, compiled, &mut self.spare)
    }

    /// Compiles a script that others know already.
    ///
    /// # Errors
    /// If the code is invalid.
    pub(super) fn compile(&mut self, script: Arc<Script>) -> Result<(), Fail> {
        let compiled = self.try_compile(&script)?;
        self.keep(script, compiled);
        Ok(())
    }

    fn try_compile(&mut self, script: &Script) -> Result<Compiled, Fail> {
        self.interpreter.compile(script.source()).map_err(|error| {
            Fail::text(format!("ERR Error compiling script (new function): {error}"))
        })
    }

    fn keep(&mut self, script: Arc<Script>, compiled: Compiled) {
        if self.compiled.len() >= self.look_at {
            self.forget_gone();
            self.look_at = self.compiled.len() + MANY.max(self.compiled.len() / 4);
        }
        let digest = script.digest;
        self.forget(&digest);
        self.compiled.insert(digest, (script, compiled));
    }

    fn forget_gone(&mut self) {
        for (_, (_, compiled)) in self.compiled.extract_if(|_, (script, _)| script.is_gone()) {
            self.interpreter.forget(compiled);
        }
    }

    fn forget(&mut self, digest: &Digest) {
        if let Some((_, compiled)) = self.compiled.remove(digest) {
            self.interpreter.forget(compiled);
        }
    }

    /// Makes a text known to all, and compiles it here.
    ///
    /// # Errors
    /// If the code is invalid, or the machine has no memory for it.
    pub(super) fn load(
        &mut self,
        engine: &Engine,
        body: &[u8],
        is_loaded: bool,
    ) -> Result<Digest, Fail> {
        let scripts = &engine.scripting.scripts;
        if (is_loaded || body.len() > SHORT_SCRIPT) && !has_room_for(engine, body) {
            return Err(Shortage::Machine.into());
        }
        let script =
            Scripts::new_script(body).map_err(|error| Fail::text(format!("ERR {error}")))?;
        let compiled = self.try_compile(&script)?;
        let script = scripts.keep(script, is_loaded);
        let digest = script.digest;
        self.keep(script, compiled);
        Ok(digest)
    }
}

/// Whether the cache can take a script. It has no reservation, which would never return, and makes
/// the budget smaller instead. It leaves a sixteenth of the machine to other work.
fn has_room_for(engine: &Engine, body: &[u8]) -> bool {
    let scripts = &engine.scripting.scripts;
    // The text, its compiled form, and the compiler's buffer.
    let bytes = 3 * body.len() as u64;
    scripts.size().1 + body.len() <= SMALL_CACHE
        || machine_has(engine, bytes + engine.budget.ceiling() / 16)
        || scripts.get(&tessera_script::hex_digest(body)).is_some()
}

impl FunctionWorker {
    /// Forgets the libraries that were deleted or replaced. False: there are none.
    fn forget_gone(&mut self, all: &Libraries) -> bool {
        let before = self.loaded.len();
        for (_, (_, registered)) in self.loaded.extract_if(|_, (loaded, _)| !all.has(loaded)) {
            registered.into_iter().for_each(|function| self.interpreter.forget(function));
        }
        self.loaded.len() < before
    }

    #[cold]
    fn load(
        &mut self,
        engine: &Engine,
        all: &Libraries,
        library: &Arc<Library>,
    ) -> Result<(), Fail> {
        /// With more libraries, the search for deleted ones waits until their number has doubled.
        const FEW: usize = 64;
        let replaced = self.loaded.remove(&library.name);
        if self.loaded.len() < FEW || self.loaded.len().is_power_of_two() {
            self.forget_gone(all);
        }
        let interpreter = &mut self.interpreter;
        for function in replaced.into_iter().flat_map(|(_, registered)| registered) {
            interpreter.forget(function);
        }
        let registered = load_into(engine, interpreter, library.source(), LOAD_TIME)?;
        self.loaded.insert(library.name.clone(), (Arc::clone(library), registered));
        Ok(())
    }
}
