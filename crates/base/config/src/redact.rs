//! A line of a configuration as an error shows it: short, and without secrets.
//!
//! A line that is refused may be garbled, so its directive alone does not tell where a secret is.

use crate::table::find;
use crate::text::shown;

/// The bytes of a line that are searched. Fewer are shown.
const SEARCHED_BYTES: usize = 512;

/// Parts of the names of directives with secrets. Most names have two, so a typo leaves one.
const STEMS: [&str; 9] =
    ["requi", "pass", "auth", "secret", "user", "hash-s", "master", "primary", "-bus"];

/// The line, up to where a secret may begin.
pub(crate) fn printable(line: &[u8]) -> String {
    match secret_start(line) {
        Some(at) => format!("{} (redacted)", shown(line[..at].trim_ascii_end())),
        None => shown(line),
    }
}

/// The place in a line from which on a secret may stand.
pub(crate) fn secret_start(line: &[u8]) -> Option<usize> {
    let line = &line[..line.len().min(SEARCHED_BYTES)];
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    let (mut start, mut is_known, mut is_renaming) = (0, false, false);
    for word in line.split(|byte| !is_in_name(byte)) {
        let (end, name) = (start + word.len(), word.to_ascii_lowercase());
        let has = |stem: &&str| memchr::memmem::find(&name, stem.as_bytes()).is_some();
        let is_secret = match find(&name) {
            Some(directive) => directive.spec.sensitive,
            // A long new name of a command is chosen so that nobody guesses it.
            None if is_renaming => !word.is_empty() && line[end..].trim_ascii().len() > 4,
            None => !is_known && STEMS.iter().any(has),
        };
        // A rule with a password, a URL that may have one, a key in PEM, or a line in UTF-16.
        let behind = matches!(line[end..], [b'>' | b'<' | 0, ..] | [b':', b'/', b'/', ..]);
        if is_secret || behind || word.starts_with(b"-----") {
            return Some(end);
        }
        is_known |= start == 0 && (find(&name).is_some() || name == b"include");
        is_renaming |= name == b"rename-command";
        start = end + 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_is_shown_however_its_line_is_garbled() {
        for line in [
            "requirepass hunter2 x",
            "requirepass=hunter2",
            "requirepass: hunter2",
            "requirepas hunter2",
            "reqiurepass hunter2",
            "\"masterauth\" \"hunter2",
            "// cluster-bus-secret hunter2",
            "tls-key-file-password\u{a0}hunter2",
            "port 1 requirepass hunter2",
            "usr alice on >hunter2",
            "replicaof redis://u:hunter2@host",
            "rename-command  CONFG hunter2",
            "-----BEGIN PRIVATE KEY----- hunter2",
            "r\0e\0q\0 \0hunter2",
        ] {
            let shown = printable(line.as_bytes());
            assert!(shown.ends_with(" (redacted)") && !shown.contains("hunter"), "{shown}");
        }
        for line in ["nonsense 1", "tls-auth-clients maybe", "dir /home/user x", "include user/a"] {
            assert_eq!(printable(line.as_bytes()), line);
        }
    }
}
