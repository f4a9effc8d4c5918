//! Libraries of functions: what all threads know of them.
//!
//! The libraries are one value that is replaced as a whole, so a call takes no lock. A thread loads
//! a library when it first calls one of its functions: what the library keeps in variables of its
//! own belongs to that thread. The libraries are data, and their interpreters are working memory.

use super::memory::ScriptMemory;
use super::reach::Reach;
use crate::Engine;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use tessera_memory::Scope;
use tessera_script::{
    BadCommand, Caller, Control, FunctionInterpreter, Grant, Refusal, ScriptFlags, Shebang, is_name,
};
use tessera_table::Fail;

/// A function.
#[derive(Debug)]
pub struct Function {
    /// The name that FCALL takes.
    pub name: Vec<u8>,
    /// The description that its library has given it.
    pub description: Option<Vec<u8>>,
    /// The flags that it has declared.
    pub flags: ScriptFlags,
    /// As [`super::Script::reach`].
    pub(super) reach: AtomicU8,
}

/// A library.
#[derive(Debug)]
pub struct Library {
    /// The name in its first line.
    pub name: Vec<u8>,
    /// Its source text.
    pub code: Vec<u8>,
    /// The functions that it has registered.
    pub functions: Vec<Function>,
    /// The length of the first line.
    shebang: usize,
}

impl Library {
    /// The part that Lua is given.
    pub(super) fn source(&self) -> &[u8] {
        &self.code[self.shebang..]
    }
}

/// All libraries.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    /// The libraries, by their names.
    pub by_name: BTreeMap<Vec<u8>, Arc<Library>>,
    /// Each function's library, and its number there, by its name in lower case.
    functions: HashMap<Vec<u8>, (Arc<Library>, usize), foldhash::fast::RandomState>,
}

impl Libraries {
    /// A function's library and number, by its name in any case.
    #[inline]
    pub(crate) fn find(&self, function: &[u8]) -> Option<&(Arc<Library>, usize)> {
        match self.functions.get(function) {
            None => self.functions.get(&function.to_ascii_lowercase()),
            found => found,
        }
    }

    /// Whether a library was neither deleted nor replaced.
    pub(super) fn has(&self, library: &Arc<Library>) -> bool {
        self.by_name.get(&library.name).is_some_and(|known| Arc::ptr_eq(known, library))
    }

    /// Bytes of the code of all libraries.
    pub fn bytes(&self) -> u64 {
        self.by_name.values().map(|library| library.code.len() as u64).sum()
    }

    /// How many functions there are.
    pub fn function_count(&self) -> usize {
        self.functions.len()
    }

    fn remove(&mut self, name: &[u8]) -> bool {
        let removed = self.by_name.remove(name);
        if let Some(library) = &removed {
            library.functions.iter().for_each(|function| {
                drop(self.functions.remove(&function.name.to_ascii_lowercase()))
            });
        }
        removed.is_some()
    }

    /// Adds a library, in the place of one with its name if that may be.
    fn add(&mut self, library: Arc<Library>, may_replace: bool) -> Result<(), Fail> {
        let _data = Scope::data();
        let name = String::from_utf8_lossy(&library.name).into_owned();
        if self.by_name.contains_key(&library.name) && !may_replace {
            return Err(Fail::text(format!("ERR Library '{name}' already exists")));
        }
        self.remove(&library.name);
        for (index, function) in library.functions.iter().enumerate() {
            let key = function.name.to_ascii_lowercase();
            if self.functions.contains_key(&key) {
                let name = String::from_utf8_lossy(&function.name);
                return Err(Fail::text(format!("ERR Function {name} already exists")));
            }
            self.functions.insert(key, (Arc::clone(&library), index));
        }
        self.by_name.insert(library.name.clone(), library);
        Ok(())
    }
}

/// The libraries of a snapshot that is being loaded. They are checked, but not in use yet.
#[derive(Debug, Default)]
pub struct StagedLibraries(Libraries);

/// The libraries of a server.
#[derive(Default)]
pub struct Functions {
    all: ArcSwap<Libraries>,
    /// A second copy, which is changed while threads read the first. Locked during a change.
    spare: Mutex<Arc<Libraries>>,
}

/// The policy for existing libraries when others are restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestorePolicy {
    /// Adds the libraries, and fails if one exists.
    Append,
    /// Adds the libraries, and replaces those that exist.
    Replace,
    /// Deletes all libraries first.
    Flush,
}

/// A library may load for so long, microseconds.
pub(super) const LOAD_TIME: u64 = 500_000;
/// The limit for a library of a snapshot is longer, so that a busy machine does not fail the load.
const STAGE_TIME: u64 = 10_000_000;

/// Whoever loads a library: it may call nothing.
struct Loader<'e> {
    engine: &'e Engine,
    /// The end of its time, in microseconds of the host's clock.
    deadline: u64,
    memory: ScriptMemory,
}

impl Caller for Loader<'_> {
    fn call(
        &mut self,
        _: &[u8],
        _: &[tessera_resp::Span],
        _: &mut tessera_resp::Reply,
    ) -> Result<(), Refusal> {
        Err(Refusal::Error("commands cannot be called while a library is loaded".into()))
    }

    fn interrupt(&mut self) -> Control {
        match self.engine.host().clock_us() > self.deadline {
            true => Control::Kill("FUNCTION LOAD timeout"),
            false => Control::Continue,
        }
    }

    /// A replica must be able to load every library that its primary has.
    fn reserve(&mut self, bytes: usize, _: bool) -> Grant {
        self.memory.force(self.engine, bytes);
        Grant::Granted
    }

    fn log(&mut self, level: u8, text: &str) {
        self.engine.host().log(level, text);
    }

    fn set_replicated(&mut self, _: bool) {}

    fn may_run(&mut self, _: &[u8], _: &[tessera_resp::Span]) -> Result<bool, BadCommand> {
        Err(BadCommand::Unknown)
    }
}

/// Loads a library's code into an interpreter, within `limit` microseconds.
pub(super) fn load_into(
    engine: &Engine,
    interpreter: &mut FunctionInterpreter,
    source: &[u8],
    limit: u64,
) -> Result<Vec<tessera_script::Registered>, Fail> {
    let deadline = engine.host().clock_us().saturating_add(limit);
    let mut loader = Loader { engine, deadline, memory: ScriptMemory::new(0) };
    interpreter.load(source, &mut loader).map_err(|error| Fail::text(format!("ERR {error}")))
}

/// Reads a library's first line: its name, and the line's length.
fn read_shebang(code: &[u8]) -> Result<(Vec<u8>, usize), Fail> {
    let fail = |text: String| Fail::text(format!("ERR {text}"));
    if !code.starts_with(b"#!") {
        return Err(fail("Missing library metadata".to_owned()));
    }
    let shebang = Shebang::of(code).ok_or_else(|| fail("Invalid library metadata".to_owned()))?;
    let (engine, options) = shebang.words.split_first().expect("it begins with #!");
    let mut name: Option<&[u8]> = None;
    for option in options {
        let value = match option.get(..5) {
            Some(word) if word.eq_ignore_ascii_case(b"name=") => &option[5..],
            _ => {
                let option = String::from_utf8_lossy(option);
                return Err(fail(format!("Invalid metadata value given: {option}")));
            }
        };
        if name.replace(value).is_some() {
            let text = "Invalid metadata value, name argument was given multiple times";
            return Err(fail(text.to_owned()));
        }
    }
    let name = name.ok_or_else(|| fail("Library name was not given".to_owned()))?;
    if !is_name(name) {
        let text = "Library names can only contain letters, numbers, or underscores(_) and must be at \
                    least one character long";
        return Err(fail(text.to_owned()));
    }
    if !engine[2..].eq_ignore_ascii_case(b"lua") {
        let engine = String::from_utf8_lossy(&engine[2..]);
        return Err(fail(format!("Engine '{engine}' not found")));
    }
    Ok((name.to_vec(), shebang.len))
}

/// Checks a library's code and finds out its functions.
fn read_library(engine: &Engine, code: &[u8], limit: u64) -> Result<Arc<Library>, Fail> {
    let (name, shebang) = read_shebang(code)?;
    let mut interpreter = FunctionInterpreter::new(engine.random());
    let registered = load_into(engine, &mut interpreter, &code[shebang..], limit)?;
    if registered.is_empty() {
        return Err(Fail::text("ERR No functions registered"));
    }
    let _data = Scope::data();
    let functions = registered.iter().map(|function| Function {
        reach: AtomicU8::new(Reach::of_flags(Some(function.flags)) as u8),
        name: function.name.clone(),
        description: function.description.clone(),
        flags: function.flags,
    });
    let (name, code) = (name.as_slice().into(), code.to_vec());
    Ok(Arc::new(Library { name, code, functions: functions.collect(), shebang }))
}

/// FUNCTION LOAD and DEBUG RELOAD. Gives the library's name.
///
/// # Errors
/// Why it was not loaded.
pub fn load_library(engine: &Engine, code: &[u8], may_replace: bool) -> Result<Vec<u8>, Fail> {
    let library = read_library(engine, code, LOAD_TIME)?;
    let name = library.name.clone();
    engine
        .scripting
        .functions
        .change_libraries(|libraries| libraries.add(Arc::clone(&library), may_replace))?;
    Ok(name)
}

/// Checks a library of a snapshot, and adds it to `staged`.
///
/// # Errors
/// Why it cannot be loaded.
pub fn stage_library(
    engine: &Engine,
    staged: &mut StagedLibraries,
    code: &[u8],
) -> Result<(), Fail> {
    staged.0.add(read_library(engine, code, STAGE_TIME)?, true)
}

/// FUNCTION RESTORE.
pub fn restore_libraries(
    engine: &Engine,
    codes: &[Vec<u8>],
    policy: RestorePolicy,
) -> Result<(), Fail> {
    let mut restored = Libraries::default();
    for code in codes {
        restored.add(read_library(engine, code, LOAD_TIME)?, false)?;
    }
    engine.scripting.functions.change_libraries(|libraries| {
        if policy == RestorePolicy::Flush {
            *libraries = Libraries::default();
        }
        for library in restored.by_name.values() {
            if libraries.by_name.contains_key(&library.name) {
                if policy != RestorePolicy::Replace {
                    let name = String::from_utf8_lossy(&library.name);
                    return Err(Fail::text(format!("ERR Library {name} already exists")));
                }
                libraries.remove(&library.name);
            }
        }
        restored.by_name.values().cloned().try_for_each(|library| libraries.add(library, false))
    })
}

impl Functions {
    /// The libraries, as they are now.
    #[inline]
    pub fn libraries(&self) -> arc_swap::Guard<Arc<Libraries>> {
        self.all.load()
    }

    /// Whether there is a library.
    pub fn has_libraries(&self) -> bool {
        !self.libraries().by_name.is_empty()
    }

    /// The code of all libraries, for snapshots.
    pub fn codes(&self) -> Vec<Vec<u8>> {
        self.libraries().by_name.values().map(|library| library.code.clone()).collect()
    }

    /// Changes the spare copy, exchanges the two, and changes the other. Copying all libraries for
    /// each change would make loading N of them take N² steps.
    fn change_libraries(
        &self,
        change: impl Fn(&mut Libraries) -> Result<(), Fail>,
    ) -> Result<(), Fail> {
        let mut spare = self.spare.lock();
        let _data = Scope::data();
        if let Err(fail) = change(Arc::make_mut(&mut spare)) {
            *spare = self.all.load_full();
            return Err(fail);
        }
        *spare = self.all.swap(Arc::clone(&spare));
        change(Arc::make_mut(&mut spare))
    }

    /// FUNCTION DELETE.
    pub fn delete_library(&self, name: &[u8]) -> Result<(), Fail> {
        self.change_libraries(|libraries| match libraries.remove(name) {
            true => Ok(()),
            false => Err(Fail::text("ERR Library not found")),
        })
    }

    /// Forgets all libraries.
    pub fn flush_libraries(&self) {
        self.replace_libraries(StagedLibraries::default());
    }

    /// Replaces all libraries at once.
    pub fn replace_libraries(&self, staged: StagedLibraries) {
        let mut spare = self.spare.lock();
        *spare = Arc::new(staged.0);
        self.all.store(Arc::clone(&spare));
    }
}
