//! ACL LOG: what was denied lately.

use parking_lot::Mutex;
use std::collections::VecDeque;
use tessera_slot::Millis;

/// The kind of access that was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Database,
    Command,
    Key,
    Channel,
    Auth,
    Certificate,
}

impl Reason {
    pub fn word(self) -> &'static str {
        match self {
            Reason::Database => "database",
            Reason::Command => "command",
            Reason::Key => "key",
            Reason::Channel => "channel",
            Reason::Auth => "auth",
            Reason::Certificate => "tls-cert",
        }
    }
}

/// Where it was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    /// To the client itself.
    Toplevel,
    /// Denied within the client's transaction.
    Multi,
    /// Denied within the client's script.
    Lua,
}

impl Context {
    pub fn word(self) -> &'static str {
        match self {
            Context::Toplevel => "toplevel",
            Context::Multi => "multi",
            Context::Lua => "lua",
        }
    }
}

/// Something that was denied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub reason: Reason,
    pub context: Context,
    /// The command, key or channel.
    pub object: Vec<u8>,
    pub user: Vec<u8>,
    /// The client's line in CLIENT LIST.
    pub client: String,
}

/// One kind of denial, which may have been repeated within a short time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Logged {
    pub entry: Entry,
    pub count: u64,
    pub id: u64,
    pub created: Millis,
    pub updated: Millis,
}

/// So long after the last time, the same counts as something new.
const TOGETHER_MS: u64 = 60_000;

/// The number of recent entries that a new entry is compared with.
const COMPARED: usize = 10;

#[derive(Default)]
struct Entries {
    /// The newest first.
    list: VecDeque<Logged>,
    next_id: u64,
}

/// The log. Its mutex is a leaf, taken only when something was denied or is shown.
#[derive(Default)]
pub struct Log(Mutex<Entries>);

impl Log {
    /// Adds what was denied just now; at most `longest` entries are kept.
    pub(crate) fn add(&self, entry: Entry, now: Millis, longest: u64) {
        let longest = usize::try_from(longest).unwrap_or(usize::MAX);
        let mut entries = self.0.lock();
        if longest == 0 {
            return entries.list.clear();
        }
        let is_same = |known: &Logged| {
            let old = &known.entry;
            now.0.abs_diff(known.updated.0) <= TOGETHER_MS
                && (old.reason, old.context) == (entry.reason, entry.context)
                && (&old.object, &old.user) == (&entry.object, &entry.user)
        };
        let same = entries.list.iter().take(COMPARED).position(is_same);
        let logged = match same.and_then(|at| entries.list.remove(at)) {
            Some(known) => Logged { entry, count: known.count + 1, updated: now, ..known },
            None => {
                let id = entries.next_id;
                entries.next_id += 1;
                Logged { entry, count: 1, id, created: now, updated: now }
            }
        };
        entries.list.push_front(logged);
        entries.list.truncate(longest);
    }

    /// The newest entries.
    pub fn newest(&self, count: usize) -> Vec<Logged> {
        self.0.lock().list.iter().take(count).cloned().collect()
    }

    /// Forgets all entries.
    pub fn clear(&self) {
        self.0.lock().list.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str) -> Entry {
        Entry {
            reason: Reason::Key,
            context: Context::Toplevel,
            object: object.as_bytes().to_vec(),
            user: b"u".to_vec(),
            client: String::new(),
        }
    }

    #[test]
    fn the_same_is_counted_and_moves_to_the_front() {
        let log = Log::default();
        for (at, object) in [(0, "a"), (1, "b"), (2, "a"), (60_002, "a"), (120_003, "a")] {
            log.add(entry(object), Millis(at), 10);
        }
        let all = log.newest(10);
        let identity = |logged: &Logged| {
            let object = String::from_utf8_lossy(&logged.entry.object).into_owned();
            (object, logged.count, logged.id, logged.created.0, logged.updated.0)
        };
        assert_eq!(
            all.iter().map(identity).collect::<Vec<_>>(),
            [
                ("a".to_owned(), 1, 2, 120_003, 120_003),
                ("a".to_owned(), 3, 0, 0, 60_002),
                ("b".to_owned(), 1, 1, 1, 1),
            ]
        );
    }

    #[test]
    fn it_has_a_limit() {
        let log = Log::default();
        (0..20).for_each(|at| log.add(entry(&at.to_string()), Millis(at), 5));
        assert_eq!(log.newest(usize::MAX).len(), 5);
        log.add(entry("x"), Millis(0), 0);
        assert!(log.newest(usize::MAX).is_empty());
    }
}
