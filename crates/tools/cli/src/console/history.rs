//! Lines that were typed before, in a file of the user; and the user's preferences.
//!
//! The file is a line for each command, as redis-cli has it, so both can share it. Commands with
//! passwords stay out of it.

use std::borrow::Cow;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use tessera_config::text;

use super::{Names, secrets};

/// How many lines are remembered.
const LINES_MAX: usize = 1000;

/// The history's file; `None`: the user wants none.
pub(crate) struct History(Option<PathBuf>);

/// A file in the user's home directory, unless the environment names another.
fn file(names: Names, variable: &str, ending: &str) -> Option<PathBuf> {
    let path = match names.variable(variable).filter(|path| !path.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => {
            let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
            PathBuf::from(home).join(format!(".{}{ending}", names.program.replace('-', "")))
        }
    };
    Some(path).filter(|path| path != &PathBuf::from("/dev/null"))
}

/// The lines of the preferences' file, without comments.
pub(crate) fn preferences(names: Names) -> Vec<String> {
    let text = file(names, "RCFILE", "rc").and_then(|path| read(&path)).unwrap_or_default().1;
    let text = String::from_utf8_lossy(&text);
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    lines.filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// The bytes of a file, and its text as UTF-8. A file that is no text is reported.
fn read(path: &Path) -> Option<(Vec<u8>, Vec<u8>)> {
    let bytes = std::fs::read(path).unwrap_or_default();
    let text = text::decode(&bytes).map(Cow::into_owned);
    let text = text.inspect_err(|why| eprintln!("{} is not used: {why}.", path.display())).ok()?;
    Some((bytes, text))
}

impl History {
    /// The user's file; it may not be there yet.
    pub(crate) fn open(names: Names) -> History {
        History(file(names, "HISTFILE", "_history"))
    }

    /// The last lines in it. The file is written again if it has grown long, holds secrets that an
    /// older client has saved, or is in a form to which no line can be added.
    pub(crate) fn lines(&mut self) -> Vec<String> {
        let Some((path, (bytes, text))) = self.0.take().and_then(|path| {
            let content = read(&path)?;
            Some((path, content))
        }) else {
            return Vec::new();
        };
        let mut lines: Vec<&[u8]> = text.split_inclusive(|&byte| byte == b'\n').collect();
        let older = lines.len().saturating_sub(LINES_MAX);
        if older > LINES_MAX {
            lines.drain(..older);
        }
        lines.retain(|line| !secrets::is_in_line(line));
        let mut kept = lines.concat();
        if kept.last().is_some_and(|&last| last != b'\n') {
            kept.push(b'\n');
        }
        if kept != bytes {
            // If that fails, it is tried again the next time.
            let _ = std::fs::write(&path, &kept);
        }
        self.0 = Some(path);
        let last = lines[lines.len().saturating_sub(LINES_MAX)..].concat();
        String::from_utf8_lossy(&last).lines().map(str::to_owned).collect()
    }

    /// Adds a line, unless it has a secret or a line break.
    pub(crate) fn add(&mut self, line: &str) {
        let Some(path) = &self.0 else { return };
        if secrets::is_in_line(line.as_bytes()) || line.contains('\n') {
            return;
        }
        let mut options = std::fs::File::options();
        let file = options.create(true).append(true).mode(0o600).open(path);
        if file.and_then(|mut file| writeln!(file, "{line}")).is_err() {
            // Whoever cannot write it now cannot write it later. The lines are kept in memory.
            self.0 = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_stay_out_of_the_file() {
        let temp = tempfile::tempdir().expect("a directory");
        let mut history = History(Some(temp.path().join("history")));
        for line in [
            "get a",
            "AUTH secret",
            "config set requirepass secret",
            "config set cluster-bus-secret secret",
            "ACL SETUSER me >secret",
            "hello 3 auth me secret",
            "MIGRATE h 1 k 0 5 AUTH secret",
            "config get requirepass-like",
            "eval \"return\n1\" 0",
            "set auth 1",
        ] {
            history.add(line);
        }
        let expected = ["get a", "config get requirepass-like", "set auth 1"];
        let saved = std::fs::read_to_string(temp.path().join("history")).expect("it is there");
        assert_eq!(Vec::from_iter(saved.lines()), expected);
    }

    #[test]
    fn a_file_that_an_editor_or_an_older_client_has_saved_is_mended() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("history");
        let text = "\u{feff}get a\rconfig set cluster-bus-secret x\nget b";
        for saved in [text.into(), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))] {
            std::fs::write(&path, saved).expect("writable");
            let mut history = History(Some(path.clone()));
            assert_eq!(history.lines(), ["get a", "get b"]);
            history.add("get c");
            assert_eq!(std::fs::read(&path).expect("it is there"), b"get a\nget b\nget c\n");
        }
    }

    #[test]
    fn a_long_history_is_cut() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("history");
        let text: String = (0..5000).map(|number| format!("get {number}\n")).collect();
        std::fs::write(&path, text).expect("writable");
        let lines = History(Some(path.clone())).lines();
        assert_eq!((lines.len(), lines[0].as_str()), (LINES_MAX, "get 4000"));
        let left = std::fs::read_to_string(&path).expect("it is there");
        assert_eq!(left.lines().count(), LINES_MAX);
    }
}
