//! The text of scripts, by its digest.
//!
//! SCRIPT LOAD keeps a script for good. EVAL keeps the last 500, since clients that make up a new
//! text for each call would fill the memory.

use super::reach::Reach;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed};
use tessera_script::{ScriptFlags, hex_digest, script_flags};

/// As many scripts of EVAL are kept.
const EVALUATED: usize = 500;

/// The name of a script: the SHA-1 sum of its text in hexadecimal digits.
pub(crate) type Digest = [u8; 40];

/// A digest that a client gives, in any case; `None`: it has not the length of one.
#[inline]
pub fn digest_of(name: &[u8]) -> Option<Digest> {
    let mut digest = Digest::try_from(name).ok()?;
    digest.make_ascii_lowercase();
    Some(digest)
}

/// A script that can be called by its digest.
#[derive(Debug)]
pub struct Script {
    pub(crate) digest: Digest,
    pub body: Box<[u8]>,
    /// The flags in its shebang line; `None`: it has no such line, and is judged by its calls.
    pub(crate) flags: Option<ScriptFlags>,
    /// The length of that line.
    shebang: usize,
    /// When it was used last, by [`Scripts::uses`]; 0: it stays until SCRIPT FLUSH.
    used: AtomicU64,
    /// Nobody may call it any more.
    is_gone: AtomicBool,
    /// The access that it needs beyond its declared keys: [`super::reach::Reach`].
    pub(super) reach: AtomicU8,
}

impl Script {
    /// The part that Lua is given. A first line leaves its line break, so that lines keep their
    /// numbers.
    pub(super) fn source(&self) -> &[u8] {
        &self.body[self.shebang..]
    }

    fn memory(&self) -> usize {
        self.body.len() + size_of::<Script>()
    }

    #[inline]
    pub(super) fn is_gone(&self) -> bool {
        self.is_gone.load(Relaxed)
    }
}

/// Tells servers in one process apart.
static NUMBERS: AtomicUsize = AtomicUsize::new(1);

/// The scripts that can be called.
#[derive(Default)]
struct Known {
    by_digest: HashMap<Digest, Arc<Script>>,
    /// The scripts that came by EVAL. Their number has a limit, unlike that of the others.
    evaluated: Vec<Arc<Script>>,
    /// The memory of all scripts.
    bytes: usize,
}

/// The scripts of a server.
pub struct Scripts {
    pub(super) number: usize,
    known: Mutex<Known>,
    /// Counts uses of scripts that may be forgotten.
    uses: AtomicU64,
    /// Scripts that were forgotten for others.
    pub evicted: AtomicU64,
    /// Changes with SCRIPT FLUSH: interpreters begin again.
    pub(super) generation: AtomicU64,
    pub(crate) reaching: super::reach::Reaching,
    /// The scripts that have run for long.
    pub slow: super::slow::SlowScripts,
    /// Some script needs the whole keyspace.
    pub(super) has_walkers: AtomicBool,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS: scripts may call any command.
    pub allows_all: AtomicBool,
}

impl Default for Scripts {
    fn default() -> Scripts {
        Scripts {
            number: NUMBERS.fetch_add(1, Relaxed),
            known: Default::default(),
            uses: Default::default(),
            evicted: Default::default(),
            generation: Default::default(),
            reaching: Default::default(),
            slow: Default::default(),
            has_walkers: Default::default(),
            allows_all: Default::default(),
        }
    }
}

impl Scripts {
    pub(super) fn allows_all(&self) -> bool {
        self.allows_all.load(Relaxed)
    }

    /// Whether some script needs the whole keyspace.
    #[inline]
    pub(crate) fn has_walkers(&self) -> bool {
        self.has_walkers.load(Relaxed)
    }

    /// The reach of the script with this text or digest, as far as it is known.
    #[cold]
    pub(super) fn reach_of(&self, name: &[u8]) -> Reach {
        let known = self.known.lock();
        let named = digest_of(name).and_then(|digest| known.by_digest.get(&digest));
        if let Some(script) = named.or_else(|| known.by_digest.get(&hex_digest(name))) {
            return Reach::known(&script.reach);
        }
        drop(known);
        Reach::of_flags(script_flags(name).ok().flatten().map(|(flags, _)| flags))
    }

    /// The script with this digest.
    pub fn get(&self, digest: &Digest) -> Option<Arc<Script>> {
        self.known.lock().by_digest.get(digest).cloned()
    }

    /// Keeps a script that compiles, and gives the one that is kept. `is_loaded`: by SCRIPT LOAD.
    ///
    /// # Errors
    /// If its shebang line is invalid.
    pub(crate) fn new_script(body: &[u8]) -> Result<Script, tessera_script::ShebangError> {
        let (flags, shebang) = script_flags(body)?.unzip();
        let shebang = shebang.unwrap_or(0);
        Ok(Script {
            digest: hex_digest(body),
            body: body.into(),
            flags,
            shebang,
            used: AtomicU64::new(0),
            is_gone: AtomicBool::new(false),
            reach: AtomicU8::new(Reach::of_flags(flags) as u8),
        })
    }

    /// Keeps a script; gives the one that others know. `is_loaded`: it came by SCRIPT LOAD.
    pub(crate) fn keep(&self, script: Script, is_loaded: bool) -> Arc<Script> {
        let mut known = self.known.lock();
        if let Some(before) = known.by_digest.get(&script.digest) {
            let before = Arc::clone(before);
            if is_loaded {
                before.used.store(0, Relaxed);
            }
            return before;
        }
        let script = Arc::new(script);
        if !is_loaded {
            self.make_room(&mut known);
            script.used.store(self.uses.fetch_add(1, Relaxed) + 1, Relaxed);
            known.evaluated.push(Arc::clone(&script));
        }
        known.bytes += script.memory();
        known.by_digest.insert(script.digest, Arc::clone(&script));
        script
    }

    /// Forgets the script of EVAL that was not used for longest, if there are too many.
    fn make_room(&self, Known { by_digest, evaluated, bytes }: &mut Known) {
        // SCRIPT LOAD has made some of them stay.
        evaluated.retain(|script| script.used.load(Relaxed) > 0);
        let oldest = (0..evaluated.len()).min_by_key(|&at| evaluated[at].used.load(Relaxed));
        let Some(oldest) = oldest.filter(|_| evaluated.len() >= EVALUATED) else { return };
        let oldest = evaluated.swap_remove(oldest);
        oldest.is_gone.store(true, Relaxed);
        *bytes -= oldest.memory();
        by_digest.remove(&oldest.digest);
        self.evicted.fetch_add(1, Relaxed);
    }

    /// A script is called.
    #[inline]
    pub(super) fn note_use(&self, script: &Script) {
        let used = script.used.load(Relaxed);
        // The one that was used last stays so, without a word to other threads.
        if used > 0 && used != self.uses.load(Relaxed) {
            script.used.store(self.uses.fetch_add(1, Relaxed) + 1, Relaxed);
        }
    }

    /// SCRIPT FLUSH.
    pub fn flush(&self) {
        let flushed = std::mem::take(&mut *self.known.lock());
        flushed.by_digest.values().for_each(|script| script.is_gone.store(true, Relaxed));
        self.generation.fetch_add(1, Relaxed);
    }

    /// How many scripts there are, and the bytes of their texts.
    pub fn size(&self) -> (usize, usize) {
        let known = self.known.lock();
        (known.by_digest.len(), known.bytes)
    }
}
