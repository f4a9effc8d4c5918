//! The command `check-aof`: is an append-only file whole, and can it be made so.
//!
//! Its messages and exit codes are those of `redis-check-aof` and `valkey-check-aof`, because
//! scripts look at them.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use tessera_persist::{
    Command, CommandCheck, Manifest, ManifestFile, Start, check_commands, correct_checksums,
};
use tessera_rdb::{Item, Limits, Reader};

/// The longest string of an RDB file: what a server can hold.
const LONGEST_STRING: u64 = u32::MAX as u64;

/// The longest manifest that is read, in bytes.
const MANIFEST_MAX: u64 = 64 << 20;

/// Says why the server could not apply a command; `None`: it could.
pub type Objection<'a> = &'a mut dyn FnMut(Command<'_>) -> Option<String>;

/// The command's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckAofArgs {
    /// Cut the last file to what is valid of it, after a question
    #[arg(long, conflicts_with = "truncate_to_timestamp")]
    pub fix: bool,
    /// Do not ask before a file is cut
    #[arg(long, requires = "fix")]
    pub yes: bool,
    /// Cut the last file before the first annotation of a later time (Unix seconds)
    #[arg(long, value_name = "TIMESTAMP")]
    pub truncate_to_timestamp: Option<u64>,
    /// Renew the checksums of a file that you have edited on purpose
    #[arg(long)]
    pub accept_edits: bool,
    /// The manifest, or an append-only file of one piece
    #[arg(value_name = "FILE|MANIFEST")]
    pub file: PathBuf,
}

/// The same arguments under the names of other makes.
#[derive(Parser)]
struct Renamed {
    #[command(flatten)]
    args: CheckAofArgs,
}

/// Why the command ends with a failure: its last line.
#[derive(Debug, thiserror::Error)]
enum Stop {
    #[error("{0}")]
    Because(String),
    #[error("{0}")]
    Io(#[from] io::Error),
}

fn stop<T>(message: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Because(message.into()))
}

/// Runs the command; its reply goes to the standard output.
pub fn main(args: &CheckAofArgs, objection: Objection<'_>) -> ExitCode {
    let (mut out, mut input) = (io::stdout().lock(), io::stdin().lock());
    match run(args, objection, &mut out, &mut input) {
        Ok(()) => ExitCode::SUCCESS,
        Err(stop) => {
            // A closed pipe takes nothing, and nobody reads it.
            let _ = writeln!(out, "{stop}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the command under a name of another make, such as `redis-check-aof`, with what stands
/// behind that name. `version`: what `--version` says.
pub fn main_as(
    name: &str,
    args: &[std::ffi::OsString],
    version: &str,
    objection: Objection<'_>,
) -> ExitCode {
    if let [only] = args
        && (only == "-v" || only == "--version")
    {
        println!("{name} {version}");
        return ExitCode::SUCCESS;
    }
    let words = std::iter::once(name.into()).chain(args.iter().cloned());
    match Renamed::try_parse_from(words) {
        Ok(renamed) => main(&renamed.args, objection),
        Err(_) => {
            println!(
                "Usage: {name} [--fix|--truncate-to-timestamp $timestamp] \
                 <file.manifest|file.aof>"
            );
            ExitCode::FAILURE
        }
    }
}

/// The result of checking a file.
enum Outcome {
    Valid,
    Empty,
    Cut,
    CutToTime(u64),
}

/// A file of a set.
struct AofFile<'a> {
    /// As it is called in messages.
    name: &'a str,
    path: &'a Path,
    is_last: bool,
}

struct Check<'a> {
    args: &'a CheckAofArgs,
    objection: Objection<'a>,
    out: &'a mut dyn Write,
    input: &'a mut dyn BufRead,
    /// The increment before.
    before: Option<CommandCheck>,
}

fn run(
    args: &CheckAofArgs,
    objection: Objection<'_>,
    out: &mut dyn Write,
    input: &mut dyn BufRead,
) -> Result<(), Stop> {
    let mut check = Check { args, objection, out, input, before: None };
    let path = &args.file;
    if is_manifest(path)? { check.set(path) } else { check.single(path) }
}

impl Check<'_> {
    fn say(&mut self, text: &str) -> Result<(), Stop> {
        Ok(writeln!(self.out, "{text}")?)
    }

    /// An append-only file of one piece, or one file of a set.
    fn single(&mut self, path: &Path) -> Result<(), Stop> {
        self.say("Start checking Old-Style AOF")?;
        let name = path.display().to_string();
        let has_rdb = starts_with_rdb(path)?;
        let outcome = self.file(&AofFile { name: &name, path, is_last: true }, has_rdb)?;
        self.conclude(&outcome, "AOF", &name)
    }

    /// The files that a manifest names, in order.
    fn set(&mut self, path: &Path) -> Result<(), Stop> {
        self.say("Start checking Multi Part AOF")?;
        let mut text = Vec::new();
        open(path)?.take(MANIFEST_MAX).read_to_end(&mut text)?;
        let manifest = match Manifest::parse(&text) {
            Ok(manifest) => manifest,
            Err(error) => return stop(bad_manifest(&error)),
        };
        let dir = path.parent().unwrap_or_else(|| Path::new(""));
        let mut left = usize::from(manifest.base.is_some()) + manifest.increments.len();
        if let Some(base) = &manifest.base {
            left -= 1;
            let path = dir.join(&base.name);
            let has_rdb = starts_with_rdb(&path)?;
            let form = if has_rdb { "RDB" } else { "RESP" };
            self.say(&format!("Start to check BASE AOF ({form} format)."))?;
            let aof = AofFile { name: &base.name, path: &path, is_last: left == 0 };
            let outcome = self.file(&aof, has_rdb)?;
            self.conclude(&outcome, "BASE AOF", &base.name)?;
            self.before = None;
        }
        if !manifest.increments.is_empty() {
            self.say("Start to check INCR files.")?;
        }
        for file in &manifest.increments {
            left -= 1;
            let path = dir.join(&file.name);
            let aof = AofFile { name: &file.name, path: &path, is_last: left == 0 };
            let outcome = self.file(&aof, false)?;
            self.compare_end(file)?;
            self.conclude(&outcome, "INCR AOF", &file.name)?;
        }
        self.say("All AOF files and manifest are valid")
    }

    /// Compares the end of a finished increment with what the manifest says.
    fn compare_end(&mut self, file: &ManifestFile) -> Result<(), Stop> {
        let found = self.before.as_ref().and_then(|check| check.position).map(|(_, at)| at);
        match (file.end, found) {
            (Some(end), Some(found)) if end != found => stop(format!(
                "AOF {} ends at offset {} of the replication history, and the manifest says {}",
                file.name, found.0, end.0
            )),
            _ => Ok(()),
        }
    }

    fn file(&mut self, aof: &AofFile<'_>, has_rdb: bool) -> Result<Outcome, Stop> {
        let mut file = open(aof.path)?;
        let size = file.metadata()?.len();
        if size == 0 {
            return Ok(Outcome::Empty);
        }
        let from = if has_rdb { self.preamble(&mut file)? } else { 0 };
        let position = self.before.as_ref().and_then(|before| before.position);
        let start = Start { from, position, ..Start::of(size) };
        if self.args.accept_edits {
            self.accept_edits(aof, start)?;
        }
        file.seek(SeekFrom::Start(from))?;
        let mut objection = None;
        let check = check_commands(file, start, self.args.truncate_to_timestamp, |command| {
            if objection.is_none() {
                objection = (self.objection)(command).map(|why| (command.at, why));
            }
        })?;
        self.before = Some(check.clone());
        let outcome = match check.cut {
            Some(cut) => self.cut_to_time(aof, cut)?,
            None => self.report(aof, size, &check)?,
        };
        // Such a command is no damage, so --fix does not cut the file there.
        match objection.filter(|(at, _)| *at < check.valid_up_to) {
            Some((_, why)) => stop(format!("AOF {} cannot be applied in full. {why}.", aof.name)),
            None => Ok(outcome),
        }
    }

    fn accept_edits(&mut self, aof: &AofFile<'_>, start: Start) -> Result<(), Stop> {
        let mut file = OpenOptions::new().read(true).write(true).open(aof.path)?;
        file.seek(SeekFrom::Start(start.from))?;
        let mut count = 0;
        correct_checksums(&file, start, |at, line| {
            count += 1;
            file.write_all_at(line, at)
        })?;
        file.sync_all()?;
        self.say(&format!("Renewed {count} checksums in AOF {}", aof.name))
    }

    /// Reads the RDB part of a file, and gives its length.
    fn preamble(&mut self, file: &mut File) -> Result<u64, Stop> {
        let read = || -> Result<u64, tessera_rdb::Error> {
            let mut reader = Reader::new(file, Limits { string: LONGEST_STRING })?;
            while reader.next_item()? != Item::End {}
            Ok(reader.offset())
        };
        match read() {
            Ok(found) => {
                self.say("RDB preamble is OK, proceeding with AOF tail...")?;
                Ok(found)
            }
            Err(error) => {
                self.say(&error.to_string())?;
                stop("RDB preamble of AOF file is not sane, aborting.")
            }
        }
    }

    fn cut_to_time(&mut self, aof: &AofFile<'_>, at: u64) -> Result<Outcome, Stop> {
        let time = self.args.truncate_to_timestamp.unwrap_or_default();
        let path = aof.path.display();
        if at == 0 {
            return stop(format!("AOF {path} has nothing before timestamp {time}, aborting..."));
        }
        if !aof.is_last {
            self.say(&format!(
                "Failed to truncate AOF {path} to timestamp {time} to offset {at} because it is \
                 not the last file."
            ))?;
            return stop(
                "If you insist, please delete all files after this file according to the manifest \
                 file and delete the corresponding records in manifest file manually. Then re-run \
                 check-aof.",
            );
        }
        match truncate(aof.path, at) {
            Ok(()) => Ok(Outcome::CutToTime(time)),
            Err(error) => {
                stop(format!("Failed to truncate AOF {path} to timestamp {time}: {error}"))
            }
        }
    }

    fn report(
        &mut self,
        aof: &AofFile<'_>,
        size: u64,
        check: &CommandCheck,
    ) -> Result<Outcome, Stop> {
        let name = aof.name;
        if let Some((at, what)) = &check.fault {
            self.say(&format!("AOF {name} format error"))?;
            self.say(&format!("0x{at:16x}: {what}"))?;
        }
        let (valid, line) = (check.valid_up_to, check.line);
        let diff = size.saturating_sub(valid);
        if diff == 0
            && let Some(time) = self.args.truncate_to_timestamp
        {
            self.say(&format!("Truncate nothing in AOF {name} to timestamp {time}"))?;
            return Ok(Outcome::Valid);
        }
        self.say(&format!(
            "AOF analyzed: filename={name}, size={size}, ok_up_to={valid}, ok_up_to_line={line}, \
             diff={diff}"
        ))?;
        if diff == 0 {
            return Ok(Outcome::Valid);
        }
        if check.is_mismatch {
            self.say("If you have edited the file on purpose, use the --accept-edits option.")?;
        }
        if !self.args.fix {
            return stop(format!(
                "AOF {name} is not valid. Use the --fix option to try fixing it."
            ));
        }
        if !aof.is_last {
            return stop(format!("Failed to truncate AOF {name} because it is not the last file"));
        }
        self.say(&format!(
            "This will shrink the AOF {name} from {size} bytes, with {diff} bytes, to {valid} bytes"
        ))?;
        if !self.args.yes && !self.is_agreed()? {
            return stop("Aborting...");
        }
        match truncate(aof.path, valid) {
            Ok(()) => Ok(Outcome::Cut),
            Err(error) => stop(format!("Failed to truncate AOF {name}: {error}")),
        }
    }

    fn is_agreed(&mut self) -> Result<bool, Stop> {
        write!(self.out, "Continue? [y/N]: ")?;
        self.out.flush()?;
        let mut reply = String::new();
        self.input.read_line(&mut reply)?;
        Ok(reply.starts_with(['y', 'Y']))
    }

    fn conclude(&mut self, outcome: &Outcome, kind: &str, name: &str) -> Result<(), Stop> {
        self.say(&match outcome {
            Outcome::Valid => format!("{kind} {name} is valid"),
            Outcome::Empty => format!("{kind} {name} is empty"),
            Outcome::Cut => format!("Successfully truncated AOF {name}"),
            Outcome::CutToTime(time) => {
                format!("Successfully truncated AOF {name} to timestamp {time}")
            }
        })
    }
}

fn bad_manifest(error: &tessera_persist::ManifestError) -> String {
    let mut text = String::from("\n*** FATAL AOF MANIFEST FILE ERROR ***\n");
    if error.line > 0 {
        text += &format!("Reading the manifest file, at line {}\n", error.line);
        text += &format!(">>> '{}'\n", error.text);
    }
    text + error.what
}

fn open(path: &Path) -> Result<File, Stop> {
    File::open(path)
        .or_else(|error| stop(format!("Cannot open file {}: {error}, aborting...", path.display())))
}

fn truncate(path: &Path, len: u64) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    file.set_len(len)?;
    file.seek(SeekFrom::End(0))?;
    file.sync_all()
}

fn first_bytes(path: &Path, count: u64) -> Result<Vec<u8>, Stop> {
    let mut bytes = Vec::new();
    open(path)?.take(count).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn starts_with_rdb(path: &Path) -> Result<bool, Stop> {
    let start = first_bytes(path, 9)?;
    Ok(start.len() == 9 && (start.starts_with(b"REDIS") || start.starts_with(b"VALKEY")))
}

/// Whether the first line that is no comment describes a file.
fn is_manifest(path: &Path) -> Result<bool, Stop> {
    let start = first_bytes(path, 64 << 10)?;
    let start = tessera_config::text::decode(&start).unwrap_or_default();
    let lines = start.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
    let mut lines = lines.filter(|line| !matches!(line, [] | [b'#', ..]));
    Ok(lines.next().is_some_and(|line| line.starts_with(b"file")))
}

#[cfg(test)]
mod tests;
