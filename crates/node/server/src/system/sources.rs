//! The text files that the server reads, and the files that an `include` line means.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use tessera_config::{Glob, IncludeError, Source, text};

/// The text of a file, however an editor has saved it.
pub(crate) fn read_text(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    text::read(File::open(path)?)
}

/// The files of an `include` line, in the order of their names. A pattern need not match any. A
/// relative path starts at `base`.
pub(crate) fn read_include(base: &Path, path: &str) -> Result<Vec<Source>, IncludeError> {
    let failed = |path: &Path, error: io::Error| {
        let path = text::shown(path.as_os_str().as_encoded_bytes());
        IncludeError(format!("can't open config file '{path}': {error}"))
    };
    let literal = base.join(path);
    let paths = match has_wildcards(path) && !literal.exists() {
        true => matching(base, path).map_err(|error| failed(&literal, error))?,
        false => vec![literal],
    };
    let read = |path: &PathBuf| match read_text(path) {
        Ok(text) => Ok(Source::new(path.to_string_lossy(), text)),
        Err(error) => Err(failed(path, error)),
    };
    paths.iter().map(read).collect()
}

fn has_wildcards(path: &str) -> bool {
    path.contains(['*', '?', '['])
}

/// The files that a pattern matches, by the rules of glob(7).
fn matching(base: &Path, pattern: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = vec![base.to_owned()];
    for part in Path::new(pattern).iter().filter_map(|part| part.to_str()) {
        if !has_wildcards(part) {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let glob = Glob::new(part.replace("[!", "[^").as_bytes(), false);
        for directory in std::mem::take(&mut found) {
            let entries = match std::fs::read_dir(Path::new(".").join(&directory)) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
                {
                    continue;
                }
                entries => entries?,
            };
            for entry in entries {
                let name = entry?.file_name();
                let bytes = name.as_encoded_bytes();
                if glob.matches(bytes) && (!bytes.starts_with(b".") || part.starts_with('.')) {
                    found.push(directory.join(name));
                }
            }
        }
    }
    found.retain(|path| path.exists() && !path.is_dir());
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_a_shell() {
        let base = tempfile::tempdir().expect("a directory");
        for path in ["a/2.conf", "a/1.conf", "a/.1.conf", "a/d.conf/x", "b/3.conf", "[c].conf"] {
            let file = base.path().join(path);
            std::fs::create_dir_all(file.parent().expect("a folder")).expect("writable");
            std::fs::write(file, path).expect("writable");
        }
        let absolute = format!("{}/b/*", base.path().display());
        for (pattern, expected) in [
            ("a/*.conf", "a/1.conf a/2.conf"),
            ("*/[!1].conf", "a/2.conf b/3.conf"),
            ("?/3.conf", "b/3.conf"),
            ("[c].conf", "[c].conf"),
            (&absolute, "b/3.conf"),
            ("none/*.conf", ""),
        ] {
            let sources = read_include(base.path(), pattern).expect(pattern);
            let texts: Vec<_> = sources.into_iter().map(|source| source.text).collect();
            assert_eq!(texts.join(&b' '), expected.as_bytes(), "{pattern}");
        }
        assert!(read_include(base.path(), "none.conf").is_err());
    }
}
