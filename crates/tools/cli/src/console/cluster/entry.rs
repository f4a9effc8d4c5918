//! Chooses the node at which a subcommand begins if its arguments name none.

use super::place;
use crate::console::fallback;
use crate::console::options::{Options, text};

/// The subcommands that can destroy data. They say which cluster they have chosen, because a
/// variable from an earlier task may name the file.
const ANNOUNCED: [&str; 7] = ["restore", "fix", "call", "recover", "import", "del-node", "apply"];

/// Adds an address from the options to words that lack one.
pub(super) fn complete(options: &Options, name: &str, words: &mut Vec<Vec<u8>>) {
    let file = options.file.as_ref().filter(|file| !file.as_os_str().is_empty());
    if file.is_none() && options.fallbacks.is_empty() {
        return;
    }
    let Some(at) = missing_address(name, words) else { return };
    let (host, port) = fallback::first_member(options);
    if let Some(file) = file
        && ANNOUNCED.contains(&name)
    {
        eprintln!("Using the cluster of {host}:{port}, from {}.", file.display());
    }
    words.insert(at, format!("{host}:{port}").into_bytes());
}

/// Where among the words the address is missing; `None`: they have it, or it is impossible to tell.
fn missing_address(name: &str, words: &[Vec<u8>]) -> Option<usize> {
    // A directory or a URL can end like an address.
    let has_address =
        words.get(..1).is_some_and(|first| place(first).is_ok() && !first[0].contains(&b'/'));
    let action = words.first().map(|word| text(word)).unwrap_or_default();
    match (name, words.len()) {
        ("status" | "doctor" | "watch" | "verify" | "check" | "info", 0) => Some(0),
        ("restart" | "fix" | "recover" | "reshard" | "rebalance" | "import", 0) => Some(0),
        ("drain", 1) => Some(0),
        ("backup" | "restore" | "del-node" | "set-timeout", 1) if !has_address => Some(0),
        ("call" | "resize", 1..) if !has_address => Some(0),
        ("config", 1..) if !has_address && !is_host_and_port(words) => Some(0),
        ("add-node", 1) => Some(1),
        ("plan" | "apply", 1) if action == "rebalance" => Some(1),
        ("plan" | "apply", 3) if action == "replace" => Some(1),
        _ => None,
    }
}

/// Whether the words of `config` begin with a host and a port.
fn is_host_and_port(words: &[Vec<u8>]) -> bool {
    words.len() > 2 && text(&words[1]).parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line with `@` where the address is added.
    fn completed(line: &str) -> String {
        let mut words: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
        if let Some(at) = missing_address(&text(&words[0]), &words[1..]) {
            words.insert(at + 1, b"@".to_vec());
        }
        text(&words.join(&b' '))
    }

    #[test]
    fn only_a_missing_address_is_added() {
        for expected in [
            "status @",
            "status a:1",
            "fix @",
            "fix a 1",
            "recover @",
            "call @ get user:1",
            "call a:1 ping",
            "restore @ s3://bucket:9000",
            "restore @ /backups/03:00",
            "restore a:1",
            "restore a:1 dump.rdb",
            "backup @ backups",
            "config @ get hz",
            "config a 1 get hz",
            "config a:1 list",
            "drain @ b:1",
            "resize @ 3 1 a:1 b:1",
            "del-node @ 0123abcd",
            "set-timeout @ 5000",
            "add-node new:1 @",
            "apply rebalance @",
            "plan replace @ old:1 new:1",
            "apply shrink b:1 c:1",
            "create a:1",
        ] {
            assert_eq!(completed(&expected.replace(" @", "")), expected);
        }
    }
}
