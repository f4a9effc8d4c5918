//! The crates: their places in the tree, their sizes, and what they may use.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::{crate_of, metadata, none, root, sources};

/// The folders that hold crates, from the bottom up. A crate may use the crates of its own folder
/// and of those below it. ARCHITECTURE.md draws them.
const FOLDERS: &[&str] = &[
    "crates/base",
    "crates/data",
    "crates/durability",
    "crates/cluster",
    "crates/node",
    "crates/tools",
    "crates/tessera",
    "crates/dev",
    "bench",
    "fuzz",
];

/// Lines in a crate's `src`, with its unit tests.
const CRATE_LINES_MAX: usize = 35_000;

struct Crate {
    /// The path of its Cargo.toml, from the workspace's root.
    manifest: String,
    /// The crates of the workspace that it uses, without development dependencies.
    uses: Vec<String>,
}

impl Crate {
    /// The index of its folder in [`FOLDERS`].
    fn level(&self) -> usize {
        let level = FOLDERS.iter().position(|folder| Path::new(&self.manifest).starts_with(folder));
        level.unwrap_or_else(|| panic!("{} is in no known folder", self.manifest))
    }
}

/// The crates of the workspace, by their names without `tessera-`.
fn crates() -> BTreeMap<String, Crate> {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let name = |value: &Value| text(&value["name"]).replace("tessera-", "");
    let is_ours = |used: &&Value| used["path"].is_string() && used["kind"] != "dev";
    let described = |package: &Value| Crate {
        manifest: text(&package["manifest_path"]).replace(&format!("{}/", root().display()), ""),
        uses: list(&package["dependencies"]).iter().filter(is_ours).map(name).collect(),
    };
    list(&metadata()["packages"]).iter().map(|found| (name(found), described(found))).collect()
}

#[test]
fn arrows_point_downwards() {
    let crates = crates();
    let mut complaints = Vec::new();
    for (name, user) in &crates {
        let above = user.uses.iter().filter(|used| crates[*used].level() > user.level());
        complaints.extend(above.map(|used| format!("{name} uses {used}, which is above it")));
    }
    none(complaints);
}

/// `cargo build --release` by the README makes what users run, and nothing else.
#[test]
fn the_first_build_has_no_crate_for_developers() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("it is there");
    assert!(manifest.contains("\ndefault-members = [\"crates/tessera\"]\n"));
    let crates = crates();
    for name in ["sim", "tidy", "testkit", "bench", "fuzz"] {
        assert!(crates[name].level() > crates["tessera"].level(), "the program may use {name}");
    }
}

#[test]
fn no_crate_is_too_large_to_read() {
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    for source in sources().iter().filter(|source| source.path.contains("/src/")) {
        *lines.entry(crate_of(&source.path)).or_default() += source.line_count();
    }
    let large = lines.iter().filter(|(_, lines)| **lines > CRATE_LINES_MAX);
    none(large.map(|(name, lines)| format!("{name}: {lines} lines; split it")).collect());
}

#[test]
fn crates_share_the_lints() {
    let mut complaints = Vec::new();
    for Crate { manifest, .. } in crates().values() {
        let text = fs::read_to_string(root().join(manifest)).expect("each crate has one");
        if !text.contains("[lints]\nworkspace = true") {
            complaints.push(format!("{manifest} does not take the workspace's lints"));
        }
    }
    none(complaints);
}
