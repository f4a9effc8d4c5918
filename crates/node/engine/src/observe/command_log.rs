//! The command log: calls that took long (the slow log), and those with much to ask or to reply.
//!
//! An entry keeps the first arguments and their first bytes, and nothing that is secret.

use parking_lot::Mutex;
use std::collections::VecDeque;
use tessera_config::table::observe::Observe;
use tessera_table::{Args, Command};

/// The kind of call that a log records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum About {
    /// Calls that took long.
    Slow,
    /// Calls that arrived in many bytes.
    LargeRequest,
    /// Calls whose reply has many bytes.
    LargeReply,
}

impl About {
    /// All of them.
    pub const ALL: [About; 3] = [About::Slow, About::LargeRequest, About::LargeReply];

    /// Its name in COMMANDLOG.
    pub fn word(self) -> &'static str {
        match self {
            About::Slow => "slow",
            About::LargeRequest => "large-request",
            About::LargeReply => "large-reply",
        }
    }

    /// From where on a call is logged; `None`: none is. Microseconds or bytes.
    pub(crate) fn threshold(self, config: &Observe) -> Option<u64> {
        let (from, longest) = match self {
            About::Slow => (config.slowlog_log_slower_than, config.slowlog_max_len),
            About::LargeRequest => {
                (config.commandlog_request_larger_than, config.commandlog_large_request_max_len)
            }
            About::LargeReply => {
                (config.commandlog_reply_larger_than, config.commandlog_large_reply_max_len)
            }
        };
        u64::try_from(from).ok().filter(|_| longest > 0)
    }

    fn longest(self, config: &Observe) -> usize {
        let longest = match self {
            About::Slow => config.slowlog_max_len,
            About::LargeRequest => config.commandlog_large_request_max_len,
            About::LargeReply => config.commandlog_large_reply_max_len,
        };
        usize::try_from(longest).unwrap_or(usize::MAX)
    }
}

/// A call that was logged.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its number in its log.
    pub id: u64,
    /// When it had run, Unix seconds.
    pub time: u64,
    /// Microseconds or bytes.
    pub value: u64,
    /// The call's arguments, shortened and without secrets.
    pub args: Vec<Vec<u8>>,
    /// The client's address.
    pub addr: String,
    /// The client's name.
    pub name: Vec<u8>,
}

#[derive(Default)]
struct Entries {
    /// The newest first.
    list: VecDeque<Entry>,
    next_id: u64,
}

/// One of the logs. Its mutex is a leaf, taken only when a call is logged or the log is shown.
#[derive(Default)]
pub struct CommandLog(Mutex<Entries>);

impl CommandLog {
    /// Adds an entry, which gets the next id unless its own is higher.
    pub(super) fn add(&self, about: About, config: &Observe, entry: Entry) {
        let mut entries = self.0.lock();
        let id = entries.next_id.max(entry.id);
        entries.next_id = id + 1;
        entries.list.push_front(Entry { id, ..entry });
        entries.list.truncate(about.longest(config));
    }

    /// The newest entries.
    pub fn newest(&self, count: usize) -> Vec<Entry> {
        self.0.lock().list.iter().take(count).cloned().collect()
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.0.lock().list.len()
    }

    /// Forgets all entries. Ids go on.
    pub fn clear(&self) {
        let list = std::mem::take(&mut self.0.lock().list);
        drop(list);
    }
}

/// The arguments of a call as people may see them.
pub(crate) fn shown(command: &Command, args: Args<'_>, config: &Observe) -> Vec<Vec<u8>> {
    let most = config.slowlog_entry_max_argc as usize;
    let bytes = usize::try_from(config.slowlog_entry_max_string_len).unwrap_or(usize::MAX);
    let (all, mut shown) = (args.len(), Vec::with_capacity(args.len().min(most)));
    let kept = if all > most { most - 1 } else { all };
    for (at, arg) in args.range(0, kept).enumerate() {
        shown.push(match arg.len().checked_sub(bytes) {
            _ if command.hides(args, at) => super::REDACTED.to_vec(),
            None | Some(0) => arg.to_vec(),
            Some(more) => [&arg[..bytes], format!("... ({more} more bytes)").as_bytes()].concat(),
        });
    }
    if all > kept {
        shown.push(format!("... ({} more arguments)", all - kept).into_bytes());
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: u64) -> Entry {
        Entry { id: 0, time: 1, value, args: Vec::new(), addr: String::new(), name: Vec::new() }
    }

    #[test]
    fn the_newest_are_kept_and_ids_go_on() {
        let (log, config) =
            (CommandLog::default(), Observe { slowlog_max_len: 3, ..Observe::default() });
        (0..5).for_each(|value| log.add(About::Slow, &config, entry(value)));
        let ids = |log: &CommandLog| log.newest(9).iter().map(|entry| entry.id).collect::<Vec<_>>();
        assert_eq!((ids(&log), log.count()), (vec![4, 3, 2], 3));
        log.clear();
        log.add(About::Slow, &config, entry(9));
        assert_eq!(ids(&log), [5]);
    }

    #[test]
    fn thresholds() {
        let mut config = Observe::default();
        assert_eq!(About::Slow.threshold(&config), Some(10_000));
        config.slowlog_log_slower_than = -1;
        assert_eq!(About::Slow.threshold(&config), None);
        config.slowlog_log_slower_than = 0;
        assert_eq!(About::Slow.threshold(&config), Some(0));
        config.slowlog_max_len = 0;
        assert_eq!(About::Slow.threshold(&config), None);
    }
}
