//! The folders of `engine` and `server` are layers: a folder imports only from those below it.
//! ARCHITECTURE.md draws them.

use std::collections::{BTreeMap, BTreeSet};

use crate::{crate_of, none, root, sources};

/// The folders and top files of each crate, from the bottom up.
const LAYERS: &[(&str, &str)] = &[
    (
        "engine",
        "mode table peer client host indexes keys push migration observe wait script engine exec types search commands",
    ),
    (
        "server",
        "system net server background persistence replication bus io migration monitoring sentinel host process",
    ),
];

/// The imports that still run upwards, one on each line. The list may only shrink.
const UPWARD_IMPORTS: &str = "crates/dev/tidy/upward-imports.txt";

/// The command index is how lower layers find a command by its name.
const COMMAND_INDEX: &str = "commands::index";

/// Each import that runs upwards in a crate, as `crate/folder -> path::Name`.
fn upward_imports(name: &str, layers: &[&str]) -> BTreeSet<String> {
    let files: Vec<_> = sources()
        .iter()
        .filter(|source| crate_of(&source.path) == name && !source.is_test())
        .collect();
    // A name that `lib.rs` or `commands/mod.rs` passes on counts where it is defined.
    let mut defined = BTreeMap::new();
    for source in
        files.iter().filter(|file| file.module().is_empty() || file.module() == ["commands"])
    {
        for path in source.uses() {
            let exported = [&source.module(), &path[path.len() - 1..]].concat();
            defined.insert(exported, [source.module(), path].concat());
        }
    }
    let level = |folder: &str| layers.iter().position(|layer| *layer == folder);
    let mut found = BTreeSet::new();
    for source in &files {
        let module = source.module();
        let Some(folder) = module.first() else { continue };
        let own = level(folder).unwrap_or_else(|| panic!("{name}/{folder} is in no layer"));
        for import in source.imports() {
            let path = defined.get(&import[..1]).unwrap_or(&import);
            let path = defined.get(path).unwrap_or(path);
            // A name behind a type's name is its variant or method.
            let item = path.iter().position(|part| part.starts_with(char::is_uppercase));
            let shown = path[..item.map_or(path.len(), |item| item + 1)].join("::");
            if level(&path[0]).is_some_and(|other| other > own) && !shown.starts_with(COMMAND_INDEX)
            {
                found.insert(format!("{name}/{folder} -> {shown}"));
            }
        }
    }
    found
}

#[test]
fn no_new_import_runs_upwards() {
    let list = std::fs::read_to_string(root().join(UPWARD_IMPORTS)).expect("it is there");
    let listed: BTreeSet<String> =
        list.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect();
    let found: BTreeSet<String> = LAYERS
        .iter()
        .flat_map(|(name, layers)| upward_imports(name, &layers.split(' ').collect::<Vec<_>>()))
        .collect();
    let new = found.difference(&listed).map(|import| format!("runs upwards: {import}"));
    let gone =
        listed.difference(&found).map(|import| format!("take off {UPWARD_IMPORTS}: {import}"));
    none(new.chain(gone).collect());
}

#[test]
fn the_architecture_page_draws_the_layers() {
    let page = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("it is there");
    for (name, layers) in LAYERS {
        let (_, below) = page.split_once(&format!("| `{name}/src` |")).expect("it has the table");
        let rows = below.lines().skip(2).take_while(|line| line.starts_with('|'));
        let drawn: Vec<&str> = rows.filter_map(|row| row.split(['`', '/', '.']).nth(1)).collect();
        assert_eq!(drawn, layers.rsplit(' ').collect::<Vec<_>>(), "{name}");
    }
}
