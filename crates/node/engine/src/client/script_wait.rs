//! The wait of a client's script for working memory.

use tessera_memory::LONGEST_WAIT_MS;
use tessera_slot::Millis;
use xxhash_rust::xxh3::xxh3_64;

/// A script that has given way. It does not run again before it gets the bytes that it lacked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScriptWait {
    pub(crate) bytes: usize,
    /// A checksum of its name.
    script: u64,
    since: Millis,
}

impl ScriptWait {
    /// The wait of the script with this name, which begins now.
    pub(crate) fn new(name: &[u8], bytes: usize, now: Millis) -> ScriptWait {
        ScriptWait { bytes, script: xxh3_64(name), since: now }
    }

    /// Whether it applies to the script with this name. Its own command may have failed since.
    pub(crate) fn is_for(self, name: &[u8], now: Millis) -> bool {
        self.script == xxh3_64(name) && now.0.abs_diff(self.since.0) <= LONGEST_WAIT_MS
    }
}
