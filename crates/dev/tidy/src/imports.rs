//! The imports of a file from the other modules of its crate.

use crate::Source;

impl Source {
    /// The paths that its code names from the crate's root, each with its parts. Tests do not
    /// count. `crate::a::{b, c::D}` gives `a::b` and `a::c::D`.
    pub fn imports(&self) -> Vec<Vec<String>> {
        let code = self.code_without_tests();
        let module = self.module();
        let mut found = Vec::new();
        for start in ["crate::", "super::"] {
            for (at, _) in code.match_indices(start) {
                if !code[..at].ends_with(|c: char| is_name(c) || c == ':') {
                    found.extend(paths(&code[at..]).iter().map(|path| absolute(&module, path)));
                }
            }
        }
        found
    }

    /// The paths that its `use` lines name, as they are written.
    pub fn uses(&self) -> Vec<Vec<String>> {
        let code = self.code_without_tests();
        code.match_indices("use ").flat_map(|(at, word)| paths(&code[at + word.len()..])).collect()
    }

    /// The path of its module from the crate's root. It is empty for `lib.rs`.
    pub fn module(&self) -> Vec<String> {
        let inside = self.path.split_once("src/").map_or("", |(_, inside)| inside);
        let parts = inside.trim_end_matches(".rs").split('/');
        parts.filter(|part| !matches!(*part, "mod" | "lib")).map(str::to_owned).collect()
    }
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Replaces `crate` and `super` at the beginning of a path that stands in this module.
fn absolute(module: &[String], path: &[String]) -> Vec<String> {
    let up = path.iter().take_while(|part| *part == "super").count();
    match up {
        0 => path[1..].to_vec(),
        _ => [&module[..module.len().saturating_sub(up)], &path[up..]].concat(),
    }
}

/// The paths of the tree at the beginning of this code, such as `a::{b, c::D}`.
fn paths(mut code: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let mut path = Vec::new();
    // For each open brace, the length of the path before it.
    let mut braces = Vec::new();
    loop {
        code = code.trim_start();
        if let Some(rest) = code.strip_prefix('{') {
            braces.push(path.len());
            code = rest;
            continue;
        }
        let (name, rest) = code.split_at(code.find(|c| !is_name(c)).unwrap_or(code.len()));
        if !name.is_empty() {
            path.push(name.to_owned());
        }
        if let Some(rest) = rest.strip_prefix("::").filter(|rest| !rest.starts_with(['<', '*'])) {
            code = rest;
            continue;
        }
        if !name.is_empty() {
            found.push(path.clone());
        }
        let Some(end) = rest.find([',', '}']).filter(|_| !braces.is_empty()) else { return found };
        if rest[end..].starts_with('}') {
            braces.pop();
        }
        let Some(&length) = braces.last() else { return found };
        path.truncate(length);
        code = &rest[end + 1..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_are_paths_from_the_root() {
        let text = "use crate::a::{b, c::{D, E as F}, G};\n\
                    use super::super::h::I;\n\
                    // crate::comment\n\
                    pub(crate) fn f() { crate::j::k(1, 2); super::l::<u8>() }\n\
                    #[cfg(test)]\nuse crate::test;\n";
        let imports = Source::new("crates/x/src/m/n.rs", text).imports();
        let imports: Vec<String> = imports.iter().map(|path| path.join("::")).collect();
        assert_eq!(imports, ["a::b", "a::c::D", "a::c::E", "a::G", "j::k", "h::I", "m::l"]);
    }
}
