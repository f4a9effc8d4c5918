//! The rights that a command needs for keys that it does not name.
//!
//! The keys among its arguments are checked before it runs. A command that can get at other keys
//! must say in its definition what it does with them, or the table does not compile. The code that
//! leads to such keys takes a `Pass`, which is made from that definition and the client's user.

use super::command::{Command, Flags, KeyUse, Keys};

/// A command's use of the keys that it does not name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rights {
    /// Nothing. Its pass allows no key.
    NamedOnly,
    /// It uses them in this way, as far as its user may.
    Others(KeyUse),
    /// It reads the documents of search indexes as far as its user may, and defines an index only
    /// if its user may read all keys with that index's prefixes. To change one it must write them.
    Indexes,
    /// It shows the names and the number of all keys, and more only where its user may use the key.
    Names,
    /// It administers the server, so the right to run it is enough. Every command with
    /// [`Flags::ADMIN`] has these rights.
    Administers,
}

impl Command {
    /// Whether the engine lets its handler get at keys that it does not name.
    pub const fn reaches_other_keys(&self) -> bool {
        const WIDE: Flags =
            Flags::WALKS.union(Flags::EXCLUSIVE).union(Flags::FOLLOWS_LINKS).union(Flags::DEFERS);
        let uses_data = self.flags.intersects(Flags::READONLY.union(Flags::WRITE));
        self.flags.intersects(WIDE)
            || self.alone_if.is_some()
            || uses_data && matches!(self.keys, Keys::None)
    }
}
