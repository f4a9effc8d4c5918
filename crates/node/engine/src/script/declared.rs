//! The properties of a script call that are known before it runs.
//!
//! EVAL itself neither reads nor writes: its script does. One whose first line has flags (`#!lua
//! flags=no-writes`), and any function, says beforehand what it will do. So it is redirected, held
//! back by a pause, or refused as a command that does so.

use crate::Engine;
use tessera_script::{ScriptFlags, script_flags};
use tessera_table::{Args, Command, Flags, Role, ScriptBy};

/// The properties of a call that the script's own flags decide.
const DECLARED: Flags =
    Flags::WRITE.union(Flags::DENYOOM).union(Flags::STALE).union(Flags::MAY_REPLICATE);

impl Engine {
    /// The properties of a call: those of its command, unless that runs a script which declares
    /// them.
    #[inline]
    pub(crate) fn flags_of(&self, command: &Command, args: Args<'_>) -> Flags {
        let Role::Script(by) = command.role else { return command.flags };
        match self.declared_flags(by, args) {
            Some(declared) => command.flags.difference(DECLARED).union(as_command(declared)),
            None => command.flags,
        }
    }

    /// The flags that the script declares. `None`: it declares none, or does not exist.
    #[cold]
    fn declared_flags(&self, by: ScriptBy, args: Args<'_>) -> Option<ScriptFlags> {
        let name = args.get(1)?;
        match by {
            ScriptBy::Function => {
                let libraries = self.scripting.functions.libraries();
                let (library, index) = libraries.find(name)?;
                Some(library.functions[*index].flags)
            }
            ScriptBy::Digest => self.scripting.scripts.get(&super::digest_of(name)?)?.flags,
            // The command itself answers a faulty first line.
            ScriptBy::Text => script_flags(name).ok()?.map(|(flags, _)| flags),
        }
    }
}

/// The properties of a command that does what a script declares.
fn as_command(declared: ScriptFlags) -> Flags {
    let mut flags = Flags::empty();
    if !declared.contains(ScriptFlags::NO_WRITES) {
        flags = flags.union(Flags::WRITE);
        if !declared.contains(ScriptFlags::ALLOW_OOM) {
            flags = flags.union(Flags::DENYOOM);
        }
    }
    if declared.contains(ScriptFlags::ALLOW_STALE) {
        flags = flags.union(Flags::STALE);
    }
    flags
}
