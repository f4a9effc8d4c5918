//! The commands of the admin port (`admin-port`, `admin-socket`).
//!
//! Its thread answers whatever the others do. So it runs only what is done at once: no commands on
//! keys, none that need the exclusive global lock, and none that may run for long. Nor does it
//! serve replicas, subscribers or clients in MONITOR, of whose messages there can be any number.

use crate::exec::execute::Prepared;
use std::sync::LazyLock;
use tessera_table::index::{self, joined_name};
use tessera_table::{Command, Flags};

/// Commands with all of their subcommands, and single subcommands.
const TAKEN: &[&str] = &[
    "acl",
    "auth",
    "bgrewriteaof",
    "bgsave",
    "client",
    "cluster",
    "command",
    "commandlog",
    "config",
    "dbsize",
    "echo",
    "failover",
    "function|kill",
    "function|stats",
    "hello",
    "hotkeys",
    "info",
    "lastsave",
    "latency",
    "memory",
    "ping",
    "quit",
    "replicaof",
    "reset",
    "role",
    "save",
    "script|kill",
    "select",
    "shutdown",
    "slaveof",
    "slowlog",
    "time",
];

/// The flags that bar a command from the admin port even if its family is listed.
const SLOW: Flags = Flags::EXCLUSIVE.union(Flags::YIELDS);

/// By index: whether the command runs on the admin port.
static RUNS: LazyLock<Box<[bool]>> = LazyLock::new(|| {
    let runs = |command: &Command, parent: Option<&Command>| {
        let is_taken = |name: &str| TAKEN.contains(&name);
        let family = parent.unwrap_or(command).name;
        (is_taken(family) || is_taken(&joined_name(command, parent)))
            && !command.has_keys()
            && !command.flags.intersects(SLOW)
    };
    index::all().map(|(command, parent)| runs(command, parent)).collect()
});

impl Prepared {
    /// The request as the admin port takes it: what does not run there is no entry of the table.
    pub fn on_admin_port(self) -> Prepared {
        match RUNS.get(self.index as usize) {
            Some(false) => Prepared { command: None, index: u32::MAX, first: None, member: None },
            Some(true) | None => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_done_at_once_runs_there() {
        tessera_commands::install();
        let mut runs = Vec::new();
        for ((command, parent), &is_run) in index::all().zip(&**RUNS) {
            runs.push((joined_name(command, parent), is_run));
        }
        let is_run = |name: &str| {
            let found = runs.iter().find(|(known, _)| known == name);
            found.unwrap_or_else(|| panic!("there is no {name}")).1
        };
        for name in ["info", "client|kill", "config|set", "script|kill", "cluster|nodes", "acl"] {
            assert!(is_run(name), "{name}");
        }
        for name in [
            "get",
            "memory|usage",
            "cluster|flushslot",
            "script|load",
            "eval",
            "debug|sleep",
            "sync",
            "psync",
            "replconf",
            "monitor",
            "subscribe",
            "flushall",
            "multi",
            "keys",
            "blpop",
        ] {
            assert!(!is_run(name), "{name}");
        }
        for taken in TAKEN {
            assert!(runs.iter().any(|(name, _)| name == taken), "there is no {taken}");
        }
    }
}
