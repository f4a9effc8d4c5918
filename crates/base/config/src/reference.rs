//! The reference of all directives as a configuration file: `tessera.conf`.
//!
//! It is made from the table, so that it says what the server does. Every default stands there as a
//! comment: whoever wants something else takes the `#` away and changes the value. Directives
//! without effect are only named, at the end. Hidden ones, which are for tests, are left out.

use crate::table::{FAMILIES, directives};
use crate::value::Kind;
use crate::{Config, Directive};

/// Columns of the text.
const COLUMNS: usize = 100;

const HEAD: &str = "\
The configuration of Tessera: every directive with its purpose and its default. \
To change one, remove the leading #. The syntax is the same as in redis.conf, and existing files \
work as they are. Sizes may have a unit: 1kb is 1024 bytes, 1k is 1000, and so on for m and g.

Start with: tessera server tessera.conf
Check it with: tessera server --check-config tessera.conf
A directive marked [start] is read when the server starts; CONFIG SET changes the others while it \
runs.";

const TAIL: &str = "These directives of Redis and Valkey are accepted so that existing files work, \
and have no effect:";

/// The text of `tessera.conf`.
pub fn reference() -> String {
    let mut text = String::new();
    HEAD.lines().for_each(|line| comment(&mut text, line));
    let defaults = Config::default();
    for (title, directives) in FAMILIES {
        text.push_str(&format!("\n\n# --- {title} ---\n"));
        let shown = |directive: &&Directive| directive.is_effective() && !directive.spec.hidden;
        for directive in directives.iter().filter(shown) {
            text.push('\n');
            comment(&mut text, &explanation(directive));
            text.push_str(&format!("#{}\n", line(directive, &defaults)));
        }
    }
    text.push_str("\n\n");
    comment(&mut text, TAIL);
    let without = directives().filter(|directive| !directive.is_effective());
    let names: Vec<&str> = without.filter(|d| !d.spec.hidden).map(|d| d.name).collect();
    comment(&mut text, &names.join(", "));
    text
}

fn explanation(directive: &Directive) -> String {
    let mut text = directive.doc.trim().replace('`', "");
    if let Kind::Choice(words) | Kind::Choices(words) = directive.spec.kind {
        text.push_str(&format!(" One of: {}.", words.join(", ")));
    }
    if !directive.spec.aliases.is_empty() {
        text.push_str(&format!(" Also called {}.", directive.spec.aliases.join(", ")));
    }
    if !directive.spec.mutable {
        text.push_str(" [start]");
    }
    text
}

/// The line that sets a directive to its default.
pub(crate) fn line(directive: &Directive, defaults: &Config) -> String {
    let value = match directive.lines(defaults).as_slice() {
        _ if directive.name == "appendonly" => b"yes".to_vec(),
        [line] => line.clone(),
        // A replica has no default primary, and limits at their defaults need no line.
        _ if directive.name == "replicaof" => b"no one".to_vec(),
        _ => directive.show(defaults),
    };
    format!("{} {}", directive.name, String::from_utf8_lossy(&value))
}

/// Adds a comment, broken into lines.
fn comment(text: &mut String, words: &str) {
    let mut line = String::from("#");
    for word in words.split(' ') {
        if line.len() + 1 + word.len() > COLUMNS {
            text.push_str(&line);
            text.push('\n');
            line = String::from("#");
        }
        line.push(' ');
        line.push_str(word);
    }
    text.push_str(line.trim_end());
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Source, check};

    fn read(text: &str) -> crate::Checked {
        check(Config::default(), [Source::new("tessera.conf", text)], &mut |_| Ok(Vec::new()))
    }

    #[test]
    fn the_file_is_as_it_is_written_by_the_program() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tessera.conf");
        let file = std::fs::read_to_string(path).unwrap_or_default();
        let how = "cargo run -- server --default-config > tessera.conf";
        assert!(file == reference(), "tessera.conf is not up to date; regenerate it: {how}");
    }

    #[test]
    fn every_line_sets_the_default_once_it_is_none_of_the_comments() {
        let text = reference();
        let read_as_it_is = read(&text);
        let mut defaults = read("").config;
        assert_eq!((&read_as_it_is.config, read_as_it_is.errors), (&defaults, Vec::new()));
        let set: String = text
            .lines()
            .map(|line| line.strip_prefix('#').unwrap_or(line))
            .map(|line| {
                // Lines of explanation begin with a space.
                if line.starts_with(' ') { String::new() } else { format!("{line}\n") }
            })
            .collect();
        let checked = read(&set);
        assert_eq!(checked.errors, []);
        defaults.has_default_files = false;
        assert_eq!(checked.config, defaults);
        for directive in directives().filter(|directive| !directive.spec.hidden) {
            let is_line = set.lines().any(|line| line.split(' ').next() == Some(directive.name));
            assert_eq!(is_line, directive.is_effective(), "{}", directive.name);
            assert!(text.contains(directive.name), "{}", directive.name);
        }
        assert!(text.lines().all(|line| line.len() <= COLUMNS || !line.starts_with("# ")));
    }
}
