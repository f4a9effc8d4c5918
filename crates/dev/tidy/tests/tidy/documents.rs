//! The documents: their width and length, their links, the files that they name.

use std::fs;

use tessera_tidy::{Document, documents};

use crate::{COLUMNS_MAX, crate_of, files, none, root};

/// Names between backticks that look like files and are none.
const NO_FILES: &[&str] = &[];

/// A longer guide has cases that belong in the reference, or covers two tasks.
const GUIDE_WORDS_MAX: usize = 1200;

/// A release tells users what to do and what they gain. The commits have the rest.
const RELEASE_WORDS_MAX: usize = 800;

const INDEX: &str = "docs/README.md";

fn all_documents() -> Vec<Document> {
    let found = documents(&root(), &files()).expect("the documents can be read");
    assert!(found.len() > 5, "only {} documents: is this the workspace?", found.len());
    found
}

#[test]
fn documents_have_a_hundred_columns() {
    let mut complaints = Vec::new();
    for document in all_documents() {
        for (line, length) in document.long_lines(COLUMNS_MAX) {
            let path = &document.path;
            complaints.push(format!("{path}:{line}: {length} columns, at most {COLUMNS_MAX}"));
        }
    }
    none(complaints);
}

fn read(path: &str) -> Document {
    let text = fs::read_to_string(root().join(path)).unwrap_or_else(|why| panic!("{path}: {why}"));
    Document { path: path.to_owned(), text }
}

#[test]
fn guides_are_short() {
    let mut guides = all_documents();
    guides.retain(|document| document.path.starts_with("docs/guides/"));
    assert!(!guides.is_empty(), "no guides were found");
    let mut complaints = Vec::new();
    for Document { path, text } in guides {
        let words = text.split_whitespace().count();
        if words > GUIDE_WORDS_MAX {
            complaints.push(format!("{path}: {words} words, at most {GUIDE_WORDS_MAX}"));
        }
    }
    none(complaints);
}

#[test]
fn the_architecture_page_is_short_and_draws_every_crate() {
    let page = read("ARCHITECTURE.md").text;
    let words = page.split_whitespace().count();
    assert!(words <= 2000, "it has {words} words; move details to the crates' headers");
    let picture = page.split("```").nth(1).expect("it begins with a picture");
    let drawn: Vec<&str> = picture.split_whitespace().collect();
    let manifests = files().into_iter().filter(|path| path.ends_with("/Cargo.toml"));
    let missing = manifests.filter(|path| !drawn.contains(&crate_of(path)));
    none(missing.map(|path| format!("{path} is not in the picture")).collect());
}

/// The heading of each release in a changelog, and the words of its section, heading included.
fn releases(changelog: &str) -> Vec<(&str, usize)> {
    let mut found: Vec<(&str, usize)> = Vec::new();
    for line in changelog.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            found.push((heading, 0));
        }
        if let Some((_, words)) = found.last_mut() {
            *words += line.split_whitespace().count();
        }
    }
    found
}

#[test]
fn a_release_includes_its_subsections() {
    let changelog = "# Changelog\nNo release.\n## [2]\n### Added\n- A thing.\n\n## [1]\nFirst.\n";
    assert_eq!(releases(changelog), [("[2]", 7), ("[1]", 3)]);
}

#[test]
fn releases_are_short() {
    let changelog = read("CHANGELOG.md");
    let found = releases(&changelog.text);
    assert!(!found.is_empty(), "no releases were found");
    let mut complaints = Vec::new();
    for (release, words) in found {
        if words > RELEASE_WORDS_MAX {
            complaints.push(format!("{release}: {words} words, at most {RELEASE_WORDS_MAX}"));
        }
    }
    none(complaints);
}

fn split_anchor(link: &str) -> (&str, &str) {
    link.split_once('#').unwrap_or((link, ""))
}

/// Whether the file and the heading exist that a link in the document at `from` names.
fn resolves(from: &str, link: &str) -> bool {
    let (file, anchor) = split_anchor(link);
    let folder = from.rsplit_once('/').map_or(".", |(folder, _)| folder);
    let path = if file.is_empty() { from.to_owned() } else { format!("{folder}/{file}") };
    root().join(&path).exists()
        && (anchor.is_empty() || read(&path).anchors().any(|found| found == anchor))
}

fn links_to(from: &str, target: &str) -> bool {
    read(from).links().iter().any(|link| link.name == target)
}

#[test]
fn a_link_needs_its_file_and_its_heading() {
    for link in ["#start-here", "../README.md#tessera", "guides/"] {
        assert!(resolves(INDEX, link), "{link}");
    }
    for link in ["#tessera", "../README.md#start-here", "guides/missing.md"] {
        assert!(!resolves(INDEX, link), "{link}");
    }
}

#[test]
fn links_lead_somewhere() {
    let mut complaints = Vec::new();
    for document in all_documents() {
        for link in document.links() {
            if !resolves(&document.path, &link.name) {
                complaints.push(format!("{}:{}: no {}", document.path, link.line, link.name));
            }
        }
    }
    none(complaints);
}

#[test]
fn every_page_is_in_the_index() {
    let mut complaints = Vec::new();
    for Document { path, .. } in all_documents() {
        let Some(page) = path.strip_prefix("docs/") else { continue };
        if path != INDEX && !links_to(INDEX, page) {
            complaints.push(format!("{path}: not in {INDEX}"));
        }
    }
    none(complaints);
}

/// Comments, messages, alerts and scripts name pages by their path from the workspace's root.
#[test]
fn pages_named_outside_the_documents_exist() {
    let mut complaints = Vec::new();
    for path in files().iter().filter(|path| !path.ends_with(".md")) {
        let Ok(text) = fs::read_to_string(root().join(path)) else { continue };
        for rest in text.split("docs/").skip(1) {
            let mut words = rest.split(|c: char| !c.is_alphanumeric() && !"/_-.#".contains(c));
            let link = words.next().unwrap_or_default().trim_end_matches('.');
            if split_anchor(link).0.ends_with(".md") && !resolves(INDEX, link) {
                complaints.push(format!("{path}: no docs/{link}"));
            }
        }
    }
    none(complaints);
}

/// A path may leave out its beginning: `store/src/slot.rs`, and `slot.rs` where there is such a
/// file.
#[test]
fn named_files_exist() {
    let files = files();
    let mut complaints = Vec::new();
    for document in all_documents() {
        for named in document.named_files() {
            let name = named.name.trim_end_matches('/');
            if !NO_FILES.contains(&name) && !files.iter().any(|path| is_at(path, name)) {
                complaints.push(format!("{}:{}: no {name}", document.path, named.line));
            }
        }
    }
    none(complaints);
}

/// Whether a file is the one with this name, or in the folder with this name.
fn is_at(path: &str, name: &str) -> bool {
    let mut found = path.match_indices(name).map(|(at, _)| (at, at + name.len()));
    found.any(|(from, to)| {
        let begins = from == 0 || path.as_bytes()[from - 1] == b'/';
        let ends = to == path.len() || path.as_bytes()[to] == b'/';
        begins && ends
    })
}

#[test]
fn a_name_is_the_end_of_a_path_or_a_folder() {
    let path = "crates/data/store/src/slot.rs";
    for name in ["slot.rs", "store/src/slot.rs", "store/src", "crates"] {
        assert!(is_at(path, name), "{name}");
    }
    for name in ["lot.rs", "store/slot.rs", "src/slo"] {
        assert!(!is_at(path, name), "{name}");
    }
}
