//! `check-rdb FILE`: what a file holds, or what is wrong with it.
//!
//! The lines are those that scripts for `redis-check-rdb` look for: `[offset N]`, `[info]`,
//! `RDB ERROR DETECTED`, `\o/ RDB looks OK! \o/`. The exit code is 0 for a good file, 1 otherwise.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tessera_admin::search::{Catalog, Takeover};
use tessera_rdb::{CheckFailure, CheckReport, Error, Item, Seen, Unwrapped, check};
use tessera_slot::Millis;

/// How often progress is shown on a terminal.
const SHOW_EVERY: Duration = Duration::from_millis(200);
/// Longest text of an auxiliary field or a key that is shown, in bytes.
const SHOWN_MAX: usize = 200;

/// The checker under a name of its own: `args` are a file, or a wish for the version.
pub fn main_as(name: &str, args: &[std::ffi::OsString], version: &str) -> ExitCode {
    match args {
        [word] if word == OsStr::new("-v") || word == OsStr::new("--version") => {
            println!("{name} {version}");
            ExitCode::SUCCESS
        }
        [file] => main(Path::new(file)),
        _ => {
            eprintln!("Usage: {name} <rdb-file-name>");
            ExitCode::FAILURE
        }
    }
}

/// Checks a file, and prints what there is to say.
pub fn main(path: &Path) -> ExitCode {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = Millis(now.as_millis() as u64);
    let terminal = io::stderr().is_terminal();
    match run(path, now, &mut io::stdout().lock(), terminal) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("Cannot open file {}: {error}", path.display());
            ExitCode::FAILURE
        }
    }
}

/// Checks a file; true if it is all right. `shows_progress`: on the terminal, a line that is
/// overwritten.
///
/// # Errors
/// If the file cannot be opened.
pub fn run(
    path: &Path,
    now: Millis,
    out: &mut dyn Write,
    shows_progress: bool,
) -> io::Result<bool> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    say(out, 0, format_args!("Checking RDB file {}", path.display()));
    let mut source = match Unwrapped::new(file) {
        Ok(source) => source,
        Err(error) => {
            say_error(out, 0, &error);
            return Ok(false);
        }
    };
    // The uncompressed size of a file is not known until it has been read to the end.
    let size = if source.is_compressed() { None } else { Some(size) };
    let mut progress = Progress { shown: Instant::now(), size, is_shown: shows_progress };
    let checked = check(&mut source, now, tessera_types::modules::loaders(), |seen| match seen {
        Seen::Item(offset, item) => say_item(out, offset, item),
        Seen::Progress(bytes, keys) => progress.show(bytes, keys),
    });
    progress.clear();
    match checked {
        Ok(report) => Ok(finish(out, &mut source, &report)),
        Err(failure) => {
            say_failure(out, &failure);
            Ok(false)
        }
    }
}

/// Says that a file is all right, once its end is.
fn finish(out: &mut dyn Write, source: &mut Unwrapped<File>, report: &CheckReport) -> bool {
    let offset = report.bytes;
    if let Err(error) = source.check_end() {
        say_error(out, offset, &error);
        return false;
    }
    let sum = match report.is_checked {
        true => "Checksum OK",
        false => "RDB file was saved with checksum disabled: no check performed.",
    };
    say(out, offset, format_args!("{sum}"));
    say(out, offset, format_args!("\\o/ RDB looks OK! \\o/"));
    say_counts(out, report);
    for (name, count) in &report.types {
        let _ = writeln!(out, "[info] {count} of type {name}");
    }
    if report.protected > 0 {
        let keys = report.protected;
        let _ = writeln!(out, "[info] {keys} protected by BLESS, which is not supported");
    }
    if report.functions > 0 {
        let _ = writeln!(out, "[info] {} function libraries", report.functions);
    }
    true
}

fn say_item(out: &mut dyn Write, offset: u64, item: &Item) {
    match item {
        Item::Aux { name, value } => {
            say(out, offset, format_args!("AUX FIELD {} = '{}'", shown(name), shown(value)));
        }
        Item::SelectDb(db) => say(out, offset, format_args!("Selecting DB ID {db}")),
        Item::ModuleAux(aux) if aux.id.has_indexes() => {
            say(out, offset, format_args!("MODULE AUX data with search indexes: {}", aux.id));
            for warning in Takeover::of_aux(&Catalog::default(), aux).warnings {
                let _ = writeln!(out, "[warning] {warning}");
            }
        }
        Item::ModuleAux(aux) => {
            say(out, offset, format_args!("MODULE AUX data, passed over: {}", aux.id));
        }
        Item::SlotImport { slots, .. } => {
            say(out, offset, format_args!("An import of {} slot ranges goes on", slots.len()));
        }
        _ => {}
    }
}

fn say_failure(out: &mut dyn Write, failure: &CheckFailure) {
    let CheckFailure { error, offset, key, report } = failure;
    match error {
        Error::Checksum { .. } => say_error(out, *offset, &format!("RDB CRC error: {error}")),
        Error::Truncated { .. } => {
            say_error(out, *offset, &format!("Unexpected EOF reading RDB file: {error}"));
        }
        error => say_error(out, *offset, error),
    }
    if let Some(key) = key {
        let _ = writeln!(out, "[additional info] Reading key '{}'", shown(key));
    }
    if let Some(version) = report.version {
        let _ = writeln!(out, "[additional info] RDB version {}", version.number());
    }
    say_counts(out, report);
}

fn say_error(out: &mut dyn Write, offset: u64, error: &dyn std::fmt::Display) {
    let _ = writeln!(out, "--- RDB ERROR DETECTED ---");
    say(out, offset, format_args!("{error}"));
}

fn say_counts(out: &mut dyn Write, report: &CheckReport) {
    let _ = writeln!(out, "[info] {} keys read", report.keys);
    let _ = writeln!(out, "[info] {} expires", report.expires);
    let _ = writeln!(out, "[info] {} already expired", report.expired);
}

/// Prints a line. A reader who has gone does not change the verdict.
fn say(out: &mut dyn Write, offset: u64, line: std::fmt::Arguments<'_>) {
    let _ = writeln!(out, "[offset {offset}] {line}");
}

fn shown(text: &[u8]) -> String {
    let end = text.len().min(SHOWN_MAX);
    let dots = if text.len() > end { "..." } else { "" };
    format!("{}{dots}", text[..end].escape_ascii())
}

/// A line on the terminal that says how far the check has come.
struct Progress {
    shown: Instant,
    size: Option<u64>,
    is_shown: bool,
}

impl Progress {
    fn show(&mut self, bytes: u64, keys: u64) {
        if !self.is_shown || self.shown.elapsed() < SHOW_EVERY {
            return;
        }
        self.shown = Instant::now();
        let part = match self.size {
            Some(size) => format!("{} %", bytes.saturating_mul(100) / size.max(1)),
            None => format!("{} MiB", bytes >> 20),
        };
        let _ = write!(io::stderr(), "\r{part}, {keys} keys ");
    }

    fn clear(&self) {
        if self.is_shown {
            let _ = write!(io::stderr(), "\r{:40}\r", "");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_rdb::{Checksum, Compression, ValueRef, Version, Writer, encode_entry};

    fn sample(checksum: Checksum) -> Vec<u8> {
        let mut writer = Writer::new(Vec::new(), Version::V10, checksum).expect("memory");
        writer.aux(b"redis-ver", b"7.0.15").expect("memory");
        writer.select_db(2).expect("memory");
        let mut entries = Vec::new();
        for (key, expiry) in [(&b"a"[..], None), (b"b", Some(Millis(1)))] {
            let value = ValueRef::String(b"value");
            encode_entry(&mut entries, key, expiry, None, value, Compression::Off);
        }
        writer.entries(&entries).expect("memory");
        writer.finish().expect("memory")
    }

    fn checked(bytes: &[u8]) -> (bool, String) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("dump.rdb");
        std::fs::write(&path, bytes).expect("a disk");
        let mut out = Vec::new();
        let is_good = run(&path, Millis(10), &mut out, false).expect("it can be opened");
        let out = String::from_utf8(out).expect("text");
        (is_good, out.replace(&path.display().to_string(), "dump.rdb"))
    }

    #[test]
    fn a_good_file_looks_ok() {
        let (is_good, out) = checked(&sample(Checksum::On));
        let expected = "[offset 0] Checking RDB file dump.rdb\n\
            [offset 27] AUX FIELD redis-ver = '7.0.15'\n\
            [offset 29] Selecting DB ID 2\n\
            [offset 65] Checksum OK\n\
            [offset 65] \\o/ RDB looks OK! \\o/\n\
            [info] 2 keys read\n\
            [info] 1 expires\n\
            [info] 1 already expired\n\
            [info] 2 of type string\n";
        assert_eq!((is_good, &out[..]), (true, expected));
        let (is_good, out) = checked(&sample(Checksum::Off));
        assert!(is_good && out.contains("no check performed"), "{out}");
    }

    #[test]
    fn what_is_wrong_is_said_with_its_place() {
        let good = sample(Checksum::On);
        let (is_good, out) = checked(&good[..good.len() - 12]);
        assert!(!is_good);
        for line in [
            "--- RDB ERROR DETECTED ---\n",
            "Unexpected EOF reading RDB file",
            "[additional info] Reading key 'b'\n",
            "[info] 1 keys read\n",
        ] {
            assert!(out.contains(line), "{line}: {out}");
        }
        let mut changed = good.clone();
        *changed.last_mut().expect("a file") ^= 1;
        let (is_good, out) = checked(&changed);
        assert!(!is_good && out.contains("RDB CRC error"), "{out}");
        for no_file in [&b"hello"[..], b"", b"VCS\x01\x09\x00\x01"] {
            assert!(!checked(no_file).0, "{no_file:?}");
        }
    }
}
