//! The interpreters of a thread.
//!
//! A thread has one for its scripts, and more while it runs scripts of others in the middle of a
//! slow one. They are found by the thread alone, so nothing is locked for them.

use super::functions::{LOAD_TIME, Libraries, Library, load_into};
use super::run::Spare;
use super::{Digest, Script, Scripts, digest_of};
use crate::{Engine, Fail, ThreadStats};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_script::{Compiled, FunctionInterpreter, Interpreter, Registered};

thread_local! {
    /// The workers that are not in use.
    #[allow(clippy::vec_box)] // they are taken and given back by each script, and are large
    static IDLE: RefCell<Vec<Box<Worker>>> = const { RefCell::new(Vec::new()) };
}

/// Compiled scripts that may be gone by now are looked through when there are more than this.
const MANY: usize = 1000;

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

/// Frees the calling thread's idle interpreters whose scripts or libraries are all gone.
/// `thread` is its number.
pub fn free_outdated_interpreters(engine: &Engine, thread: usize) {
    let (stats, libraries) = (engine.stats.thread(thread), engine.scripting.functions.libraries());
    let is_outdated = |functions: &mut FunctionWorker| {
        !functions.loaded.values().any(|(library, _)| libraries.has(library))
    };
    IDLE.with_borrow_mut(|idle| {
        idle.retain(|worker| worker.origin == origin(engine));
        for worker in idle {
            if worker.functions.take_if(is_outdated).is_some() {
                worker.note_memory(stats);
            }
        }
    });
}

impl Worker {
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
            })
        })
    }

    /// Gives it back to its thread.
    pub(super) fn give_back(self: Box<Worker>) {
        IDLE.with_borrow_mut(|idle| idle.push(self));
    }

    /// Compiles the script with this text or digest, if need be. Returns its digest.
    ///
    /// # Errors
    /// If the digest is unknown, or the code is invalid.
    #[inline]
    pub(super) fn prepare(
        &mut self,
        scripts: &Scripts,
        script: &[u8],
        by_digest: bool,
    ) -> Result<Digest, Fail> {
        if !by_digest {
            return self.find_text(script).map_or_else(|| self.load(scripts, script, false), Ok);
        }
        let missing = || Fail::text("NOSCRIPT No matching script. Please use EVAL.");
        let digest = digest_of(script).ok_or_else(missing)?;
        if self.find(&digest).is_none() {
            self.compile(scripts.get(&digest).ok_or_else(missing)?)?;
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
            let gone: Vec<Digest> = self
                .compiled
                .iter()
                .filter(|(_, (script, _))| script.is_gone())
                .map(|(digest, _)| *digest)
                .collect();
            gone.iter().for_each(|digest| self.forget(digest));
            self.look_at = self.compiled.len() + MANY.max(self.compiled.len() / 4);
        }
        let digest = script.digest;
        self.forget(&digest);
        self.compiled.insert(digest, (script, compiled));
    }

    fn forget(&mut self, digest: &Digest) {
        if let Some((_, compiled)) = self.compiled.remove(digest) {
            self.interpreter.forget(compiled);
        }
    }

    /// Makes a text known to all, and compiles it here.
    ///
    /// # Errors
    /// If the code is invalid.
    pub(super) fn load(
        &mut self,
        scripts: &Scripts,
        body: &[u8],
        is_loaded: bool,
    ) -> Result<Digest, Fail> {
        let script =
            Scripts::new_script(body).map_err(|error| Fail::text(format!("ERR {error}")))?;
        let compiled = self.try_compile(&script)?;
        let script = scripts.keep(script, is_loaded);
        let digest = script.digest;
        self.keep(script, compiled);
        Ok(digest)
    }
}

impl FunctionWorker {
    #[cold]
    fn load(
        &mut self,
        engine: &Engine,
        all: &Libraries,
        library: &Arc<Library>,
    ) -> Result<(), Fail> {
        /// With more libraries, the search for deleted ones waits until their number has doubled.
        const FEW: usize = 64;
        let interpreter = &mut self.interpreter;
        let mut gone = Vec::from_iter(self.loaded.remove(&library.name));
        if self.loaded.len() < FEW || self.loaded.len().is_power_of_two() {
            let deleted = self.loaded.extract_if(|_, (loaded, _)| !all.has(loaded));
            gone.extend(deleted.map(|(_, entry)| entry));
        }
        for function in gone.into_iter().flat_map(|(_, registered)| registered) {
            interpreter.forget(function);
        }
        let registered = load_into(engine, interpreter, library.source(), LOAD_TIME)?;
        self.loaded.insert(library.name.clone(), (Arc::clone(library), registered));
        Ok(())
    }
}
