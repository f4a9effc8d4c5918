//! The compiler keeps the crates in layers. In the two largest ones the folders are layers too: a
//! folder imports only from those below it, and from what all of them share.

use std::collections::BTreeMap;

use tessera_tidy::Source;

use crate::{crate_of, none, sources};

struct Layered {
    name: &'static str,
    /// The state that all folders work on, and the interfaces to other crates. These name the types
    /// of any folder, and any folder may use them.
    shared: &'static str,
    /// The other folders, from the bottom up. The crate's header lists them from the top down.
    layers: &'static str,
}

const CRATES: &[Layered] = &[
    Layered {
        name: "engine",
        shared: "engine session client_info context iteration stats mode host handlers",
        layers: "notify client indexes keys push migration observe wait script exec",
    },
    Layered {
        name: "server",
        shared: "server host",
        layers: "system net background persistence replication bus io migration monitoring \
                 sentinel process",
    },
];

fn files_of(name: &str) -> impl Iterator<Item = &'static Source> {
    sources().iter().filter(move |source| crate_of(&source.path) == name && !source.is_test())
}

fn root_of(name: &str) -> &'static Source {
    files_of(name).find(|source| source.path.ends_with("src/lib.rs")).expect("it is a library")
}

#[test]
fn no_import_runs_upwards() {
    let mut complaints = Vec::new();
    for Layered { name, shared, layers } in CRATES {
        // A name that `lib.rs` passes on counts where it is defined.
        let defined: BTreeMap<String, Vec<String>> =
            root_of(name).uses().into_iter().map(|it| (it[it.len() - 1].clone(), it)).collect();
        let level = |folder: &str| layers.split(' ').position(|layer| layer == folder);
        for source in files_of(name) {
            let module = source.module();
            let is_shared = |folder: &&String| shared.split(' ').any(|it| it == *folder);
            let Some(folder) = module.first().filter(|folder| !is_shared(folder)) else { continue };
            let own = level(folder).unwrap_or_else(|| panic!("{name}/{folder} is in no layer"));
            for import in source.imports() {
                let path = defined.get(&import[0]).unwrap_or(&import);
                if level(&path[0]).is_some_and(|other| other > own) {
                    complaints.push(format!("{}: {} is above it", source.path, path.join("::")));
                }
            }
        }
    }
    none(complaints);
}

#[test]
fn the_headers_list_the_layers() {
    for Layered { name, layers, .. } in CRATES {
        let (_, below) = root_of(name).text.split_once("//! | layer |").expect("it has the table");
        let rows = below.lines().skip(2).take_while(|line| line.starts_with("//! |"));
        let listed: Vec<&str> =
            rows.filter_map(|row| row.split('`').nth(1)?.strip_suffix('/')).collect();
        assert_eq!(listed, layers.rsplit(' ').collect::<Vec<_>>(), "{name}");
    }
}
