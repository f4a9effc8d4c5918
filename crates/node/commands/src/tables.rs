//! The families' tables, in the order of the command index.

use super::{
    cluster, connection, generic, peer, pubsub, scripting, search, sentinel, series, server,
    transaction,
};
use std::sync::LazyLock;
use tessera_engine::checked;
use tessera_engine::{CommandEntry, Handlers};
use tessera_types::{CORE_TYPES, modules};

/// The tables before those of the core types, between them and those of the other types, and last.
const FIRST: &[&[CommandEntry]] = checked(&[connection::COMMANDS]);
const MIDDLE: &[&[CommandEntry]] = checked(&[
    generic::COMMANDS,
    &[modules::RESTORE_PART],
    transaction::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    server::COMMANDS,
    cluster::COMMANDS,
    peer::COMMANDS,
]);
const LAST: &[&[CommandEntry]] = checked(&[series::COMMANDS, search::COMMANDS, sentinel::COMMANDS]);

/// Installs the command table of this process, unless that is done, and returns its handlers.
///
/// Users and forwarded calls refer to commands too, so a program calls this before it reads any.
pub fn install() -> &'static Handlers {
    static HANDLERS: LazyLock<Handlers> = LazyLock::new(|| {
        let first = [FIRST, CORE_TYPES, MIDDLE].into_iter().flatten().copied();
        let entries = first.chain(modules::commands()).chain(LAST.iter().copied()).flatten();
        Handlers::install(entries, modules::loaders(), tessera_indexer::run_job)
    });
    &HANDLERS
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_resp::Span;
    use tessera_table::Args;
    use tessera_table::index::{SENTINEL, all, by_name, entry_named, find};

    #[test]
    fn every_command_is_found_by_its_name_in_any_case() {
        install();
        let first_of_sentinel = entry_named(SENTINEL).expect("it is in the table").0;
        for (index, (command, parent)) in all().enumerate().take(first_of_sentinel as usize) {
            let mut request = Vec::new();
            let mut spans = Vec::new();
            let mut add = |word: &str| {
                spans.push(Span { start: request.len() as u32, len: word.len() as u32 });
                request.extend(word.to_ascii_uppercase().bytes());
            };
            if let Some(parent) = parent {
                add(parent.name);
            }
            add(command.name);
            let (found, at) = find(Args::new(&request, &spans)).expect("it is in the table");
            assert_eq!((found.name, at as usize), (command.name, index));
        }
    }

    #[test]
    fn what_only_looks_like_a_name_is_none() {
        install();
        for name in ["", "g", "ge", "gett", "get\0", "\x07et", "pexpireaT1", "pexpiretimf", "copyy"]
        {
            assert_eq!(by_name(name.as_bytes()), None, "{name}");
        }
        assert!(by_name(b"PexpireTime").is_some());
    }

    #[test]
    fn members_are_looked_for_where_they_stand() {
        use tessera_table::Touches;
        install();
        for (command, _) in all() {
            let Touches::Member(at) = command.touches else { continue };
            let expected = match (command.name, command.syntax) {
                ("zadd" | "zincrby", _) => 3,
                (_, syntax) if syntax.starts_with("key FIELDS numfields field") => 4,
                (name, syntax) => {
                    let second = syntax.split([' ', '<']).find(|word| !matches!(*word, "key" | ""));
                    assert!(matches!(second, Some("member" | "field")), "{name} {syntax}");
                    2
                }
            };
            assert_eq!(at, expected, "{}", command.name);
        }
    }

    #[test]
    fn every_command_is_documented() {
        install();
        for (command, _) in all() {
            assert!(!command.summary.is_empty(), "{} has a summary", command.name);
            tessera_table::syntax::parse(command.syntax)
                .unwrap_or_else(|error| panic!("{}: {error}", command.name));
        }
    }
}
