//! Public items that no other crate uses.

use std::collections::{BTreeMap, HashSet};

use tessera_tidy::Source;

use crate::{crate_of, none, sources};

/// The items that are public all the same: path, name, and the reason.
const PUBLIC_ALLOWED: &[(&str, &str, &str)] = &[
    (
        "crates/cluster/cluster/src/bus/mod.rs",
        "LIGHT_HEADERS",
        "the flags of the protocol are listed in full",
    ),
    (
        "crates/durability/replication/src/session/mod.rs",
        "set_timeout",
        "for repl-timeout at run time",
    ),
];

/// Whether a file belongs to the library of its crate, and not to its program or its tests.
fn is_library(source: &Source) -> bool {
    source.path.contains("/src/") && !source.path.ends_with("src/main.rs")
}

/// An item counts as used where its name stands in another crate, in the crate's own program, or in
/// its tests outside of `src`. A type is used, too, where it stands in another public item.
#[test]
fn public_items_are_used_elsewhere() {
    let sources = sources();
    // The files and words of each library. Those of programs and tests are under `None`.
    let mut groups: BTreeMap<Option<&str>, (Vec<&Source>, HashSet<&str>)> = BTreeMap::new();
    for source in sources {
        let library = is_library(source).then(|| crate_of(&source.path));
        let (files, words) = groups.entry(library).or_default();
        files.push(source);
        words.extend(source.all_words());
    }
    let mut complaints = Vec::new();
    for (library, (own, _)) in groups.iter().filter(|(library, _)| library.is_some()) {
        let is_named_elsewhere = |name: &str| {
            groups.iter().any(|(other, (_, words))| other != library && words.contains(name))
        };
        complaints.extend(unused(own, is_named_elsewhere));
    }
    none(complaints);
}

/// The complaints about the files of one library.
fn unused(own: &[&Source], is_named_elsewhere: impl Fn(&str) -> bool) -> Vec<String> {
    let items: Vec<_> = own
        .iter()
        .flat_map(|source| source.public_items().into_iter().map(|item| (&source.path, item)))
        .collect();
    let silent: Vec<String> = own.iter().flat_map(|source| source.silent_uses()).collect();
    let stands_in = |text: &str, name: &str| {
        text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == name)
    };
    let is_shown = |name: &str| {
        let others = items.iter().filter(|(_, other)| other.name != name);
        others.map(|(_, other)| &other.declaration).chain(&silent).any(|text| stands_in(text, name))
    };
    let mut complaints = Vec::new();
    for (path, item) in &items {
        let allowed =
            PUBLIC_ALLOWED.iter().any(|(file, name, _)| file == path && *name == item.name);
        let is_used = is_named_elsewhere(&item.name) || (item.is_type && is_shown(&item.name));
        if !allowed && !is_used {
            complaints.push(format!("{path}:{}: no other crate uses {}", item.line, item.name));
        }
    }
    complaints
}
