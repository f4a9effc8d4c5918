//! Configuration files: from text to [`Config`].

mod module;
mod sentinel;

pub use module::ModuleLine;
pub use sentinel::SentinelLine;

use std::collections::HashMap;

use crate::args::split_args;
use crate::redact::{printable, secret_start};
use crate::rewrite::SIGNATURE;
use crate::special::{SavePoints, usable_seeds, without_comment};
use crate::table::network::IO_THREADS_MAX;
use crate::table::{directives, find};
use crate::text::{LINE_BYTES_MAX, TextError, hidden_cause, shown};
use crate::value::{Kind, Refused, Setting};
use crate::{Config, Directive};

/// How deep `include` may nest; a file that includes itself ends here.
const INCLUDE_DEPTH_MAX: usize = 16;

/// The most files that one configuration may consist of.
const SOURCES_MAX: usize = 1024;

/// The errors after which [`check`] reads no further.
const ERRORS_MAX: usize = 100;

/// The limits of `hz`; a value beyond them is moved to the nearer one, as in Redis.
const HZ: std::ops::RangeInclusive<u32> = 1..=500;

/// Directives of old versions that are read and ignored, with their one argument.
const IGNORED: [&str; 3] =
    ["list-max-ziplist-entries", "list-max-ziplist-value", "lua-replicate-commands"];

/// A text with the name that errors give it: a path, `stdin`, or `command line`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its name in errors.
    pub name: String,
    /// The lines, as [`crate::text::read`] gives them.
    pub text: Vec<u8>,
}

impl Source {
    /// A text under a name.
    pub fn new(name: impl Into<String>, text: impl Into<Vec<u8>>) -> Source {
        Source { name: name.into(), text: text.into() }
    }
}

/// Why a line of a configuration is refused.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error(transparent)]
    Value(#[from] Refused),
    #[error(transparent)]
    Text(#[from] TextError),
    #[error("{}", .0.0)]
    Include(IncludeError),
    #[error("include nests deeper than {INCLUDE_DEPTH_MAX}")]
    TooDeep,
    #[error("more than {SOURCES_MAX} files are included")]
    TooManyFiles,
    #[error("sentinel directive while not in sentinel mode")]
    Sentinel,
    #[error("Bad directive or wrong number of arguments")]
    UnknownDirective,
    #[error("Duplicate user found. A user can only be defined once in config files")]
    DuplicateUser,
}

/// Why an `include` could not be read, for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncludeError(pub String);

/// A line that is not a configuration.
///
/// Its text is what a server prints before it exits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "*** FATAL CONFIG FILE ERROR ***\nReading the configuration file '{source_name}', at line \
     {line_number}\n>>> '{line}'\n{reason}"
)]
pub struct ParseError {
    /// The name of the source.
    pub source_name: String,
    /// The line's number, from 1.
    pub line_number: usize,
    /// The line; a password in it is blotted out.
    pub line: String,
    /// The fault.
    pub reason: String,
}

/// A `rename-command` line. Only who knows the commands can tell whether it is good.
#[derive(Clone, Debug)]
pub struct RenamedCommand {
    /// The name that the command has had until here.
    pub from: Vec<u8>,
    /// Its new one; empty: the command is removed.
    pub to: Vec<u8>,
    place: Place,
}

impl PartialEq for RenamedCommand {
    /// Equality ignores where a directive stands.
    fn eq(&self, other: &Self) -> bool {
        (&self.from, &self.to) == (&other.from, &other.to)
    }
}

impl RenamedCommand {
    /// The error for this line.
    pub fn refused(&self, reason: impl Into<String>) -> ParseError {
        self.place.refused(reason.into())
    }
}

/// A line of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Place {
    source_name: String,
    line_number: usize,
    line: Vec<u8>,
    /// It stands in a file that is included.
    is_included: bool,
    /// CONFIG REWRITE has appended it.
    is_generated: bool,
}

impl Place {
    fn refused(&self, reason: String) -> ParseError {
        ParseError {
            source_name: self.source_name.clone(),
            line_number: self.line_number,
            line: printable(&self.line),
            reason,
        }
    }

    /// As [`Place::refused`], and names what an editor hides in the line.
    fn unreadable(&self, reason: String) -> ParseError {
        match hidden_cause(&self.line) {
            Some(cause) => self.refused(format!("{}. {cause}", reason.trim_end_matches('.'))),
            None => self.refused(reason),
        }
    }
}

/// The result of reading a configuration.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings.
    pub config: Config,
    /// The warnings for the user, a line each.
    pub warnings: Vec<String>,
    /// The directives that some line names.
    pub named: Vec<&'static str>,
}

impl Directive {
    /// Takes the arguments of a line. `is_first`: no line before has named this directive.
    pub(crate) fn read_line(
        &self,
        config: &mut Config,
        mut args: Vec<Vec<u8>>,
        is_first: bool,
    ) -> Result<(), Refused> {
        let list = self.spec.kind.takes_list();
        // These judge an empty list themselves: `save` alone says as much as `save ""`, no rules.
        if args.is_empty() && (self.name == "save" || matches!(self.spec.kind, Kind::Choices(_))) {
            args.push(Vec::new());
        }
        if args.is_empty() || (!list && args.len() != 1) {
            return Err(Refused::Arity);
        }
        // One argument for a list may hold the whole list: --bind "127.0.0.1 ::1".
        if list && args.len() == 1 && !args[0].is_empty() {
            args = split_args(&args[0])?;
        }
        if self.name != "save" {
            return self.parse(config, &args);
        }
        // The first line replaces the default rules, later ones add to it, and `save ""` clears.
        let rules = &mut config.persistence.save;
        let more = SavePoints::parse(rules, &args, &self.spec.kind)?;
        if is_first || more.0.is_empty() {
            rules.0.clear();
        }
        rules.0.extend(more.0);
        Ok(())
    }
}

/// A source being read.
struct Reading {
    source: Source,
    /// Where the next line begins.
    at: usize,
    line_number: usize,
    /// How deep it was included.
    depth: usize,
    /// The line of [`SIGNATURE`] has been read.
    is_signed: bool,
}

impl Reading {
    fn new(source: Source, depth: usize) -> Reading {
        Reading { source, at: 0, line_number: 0, depth, is_signed: false }
    }

    /// The next line that is neither empty nor a comment.
    fn next(&mut self) -> Option<Place> {
        for line in self.source.text[self.at..].split_inclusive(|&byte| byte == b'\n') {
            self.at += line.len();
            self.line_number += 1;
            let line = line.trim_ascii();
            self.is_signed |= line == SIGNATURE.as_bytes();
            if !line.is_empty() && !line.starts_with(b"#") {
                return Some(Place {
                    source_name: self.source.name.clone(),
                    line_number: self.line_number,
                    line: line[..line.len().min(LINE_BYTES_MAX + 1)].to_vec(),
                    is_included: self.depth > 0,
                    is_generated: self.is_signed && self.depth == 0,
                });
            }
        }
        None
    }
}

/// Reads sources one after the other on top of `base`; what comes later wins.
///
/// `include` gives the sources for the argument of an `include` line (several, or none, for a path
/// with wildcards). The result carries warnings for settings without effect.
pub fn load(
    base: Config,
    sources: impl IntoIterator<Item = Source>,
    include: &mut dyn FnMut(&str) -> Result<Vec<Source>, IncludeError>,
) -> Result<Loaded, ParseError> {
    let mut loader = Loader::new(base);
    loader.read(sources, include, &mut Err)?;
    match loader.conflict() {
        Some(error) => Err(error),
        None => Ok(loader.finish()),
    }
}

/// As [`load`], but goes on behind lines that are wrong, and finds all of them.
pub fn check(
    base: Config,
    sources: impl IntoIterator<Item = Source>,
    include: &mut dyn FnMut(&str) -> Result<Vec<Source>, IncludeError>,
) -> Checked {
    let (mut loader, mut errors) = (Loader::new(base), Vec::new());
    let mut keep = |error| {
        if errors.len() == ERRORS_MAX {
            let reason = format!("after {ERRORS_MAX} errors the rest is not checked");
            return Err(ParseError { reason, ..error });
        }
        errors.push(error);
        Ok(())
    };
    let last = loader.read(sources, include, &mut keep).err();
    errors.extend(last);
    errors.extend(loader.conflict());
    let places = loader.places.clone();
    let user_places = std::mem::take(&mut loader.user_places);
    let included_users = std::mem::take(&mut loader.included_users);
    Checked { config: loader.finish().config, errors, included_users, places, user_places }
}

/// A configuration of which every line was looked at.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The settings that the good lines give.
    pub config: Config,
    /// The lines that are wrong, in order.
    pub errors: Vec<ParseError>,
    /// The `user` lines of included files, also those that CONFIG REWRITE has overridden.
    pub included_users: Vec<Vec<Vec<u8>>>,
    /// The last line of each directive that has one.
    places: HashMap<&'static str, Place>,
    /// The lines of [`Config::users`].
    user_places: Vec<Place>,
}

impl Checked {
    /// The lines that set something without any effect, each with that as its reason.
    pub fn ineffective(&self) -> Vec<ParseError> {
        let defaults = self.config.defaults();
        let is_set = |directive: &&Directive| {
            !directive.is_effective() && !directive.same(&self.config, &defaults)
        };
        let set = directives().filter(is_set);
        let mut lines: Vec<ParseError> =
            set.map(|directive| self.refused(directive.name, directive.warning())).collect();
        lines.sort_by_key(|line| (line.source_name.clone(), line.line_number));
        lines
    }

    /// Makes an error that points to the line of the user with this index.
    ///
    /// # Panics
    /// If there is no such user.
    pub fn refused_user(&self, index: usize, reason: impl Into<String>) -> ParseError {
        self.user_places[index].refused(reason.into())
    }

    /// Makes an error that points to the line of a directive with a bad value.
    pub fn refused(&self, directive: &str, reason: impl Into<String>) -> ParseError {
        refused(&self.places, directive, reason.into())
    }
}

/// An error for the last line of a directive; one that has none has its default.
fn refused(places: &HashMap<&'static str, Place>, directive: &str, reason: String) -> ParseError {
    let default = || Place {
        source_name: "the defaults".to_owned(),
        line: directive.as_bytes().to_vec(),
        ..Place::default()
    };
    places.get(directive).cloned().unwrap_or_else(default).refused(reason)
}

struct Loader {
    config: Config,
    /// The last line of each directive.
    places: HashMap<&'static str, Place>,
    user_places: Vec<Place>,
    /// The place of each name in [`Config::users`].
    user_indexes: HashMap<Vec<u8>, usize>,
    included_users: Vec<Vec<Vec<u8>>>,
    /// The number of included files.
    opened: usize,
    /// A line with a secret was refused. The secret may go on in the lines behind it.
    is_within_secret: bool,
    warnings: Vec<String>,
}

impl Loader {
    fn new(config: Config) -> Loader {
        Loader {
            config,
            places: HashMap::new(),
            user_places: Vec::new(),
            user_indexes: HashMap::new(),
            included_users: Vec::new(),
            opened: 0,
            is_within_secret: false,
            warnings: Vec::new(),
        }
    }

    /// Reads all lines. `refused` gets those that are wrong, and ends the reading by an error.
    fn read(
        &mut self,
        sources: impl IntoIterator<Item = Source>,
        include: &mut dyn FnMut(&str) -> Result<Vec<Source>, IncludeError>,
        refused: &mut dyn FnMut(ParseError) -> Result<(), ParseError>,
    ) -> Result<(), ParseError> {
        // A stack: an include is read where its line stands, before the rest of its file.
        let mut stack: Vec<Reading> =
            sources.into_iter().map(|source| Reading::new(source, 0)).collect();
        stack.reverse();
        while let Some(reading) = stack.last_mut() {
            let Some(place) = reading.next() else {
                stack.pop();
                continue;
            };
            let depth = reading.depth;
            let included = self.line(&place).and_then(|path| match path {
                Some(path) => self.open(&path, depth, include),
                None => Ok(Vec::new()),
            });
            match included {
                Ok(sources) => stack.extend(
                    sources.into_iter().rev().map(|source| Reading::new(source, depth + 1)),
                ),
                Err(error) => refused(self.error(&place, error.to_string()))?,
            }
        }
        Ok(())
    }

    fn error(&mut self, place: &Place, reason: String) -> ParseError {
        let error = place.unreadable(reason);
        if self.is_within_secret {
            return ParseError { line: "(redacted)".to_owned(), ..error };
        }
        self.is_within_secret = secret_start(&place.line).is_some();
        error
    }

    /// The files of an `include`. A relative path starts at the working directory, or else at the
    /// `dir` of an earlier line, where Redis looks.
    fn open(
        &mut self,
        path: &str,
        depth: usize,
        include: &mut dyn FnMut(&str) -> Result<Vec<Source>, IncludeError>,
    ) -> Result<Vec<Source>, LineError> {
        if depth >= INCLUDE_DEPTH_MAX {
            return Err(LineError::TooDeep);
        }
        let mut found = include(path);
        let is_missing = !found.as_ref().is_ok_and(|sources| !sources.is_empty());
        if is_missing && !path.starts_with('/') && self.places.contains_key("dir") {
            found = include(&format!("{}/{path}", self.config.general.dir))
                .or_else(|error| found.and(Err(error)));
        }
        let sources = found.map_err(LineError::Include)?;
        if sources.is_empty() {
            self.warnings.push(format!("No file matches 'include {}'", shown(path.as_bytes())));
        }
        self.opened += sources.len();
        if self.opened > SOURCES_MAX {
            return Err(LineError::TooManyFiles);
        }
        Ok(sources)
    }

    /// Takes one line; gives the path of an `include` back to the caller.
    fn line(&mut self, place: &Place) -> Result<Option<String>, LineError> {
        if place.line.len() > LINE_BYTES_MAX {
            return Err(TextError::LineTooLong.into());
        }
        let line = without_comment(&place.line);
        let mut args = split_args(line).map_err(Refused::Quotes)?;
        if args.is_empty() {
            return Ok(None);
        }
        let name = args.remove(0).to_ascii_lowercase();
        let Some(directive) = find(&name) else { return self.other(&name, args, place) };
        self.is_within_secret = false;
        let is_first = self.places.insert(directive.name, place.clone()).is_none();
        if directive.name == "cluster-seeds" && (!args.is_empty() || line != place.line) {
            args = vec![usable_seeds(&args, &mut self.warnings)];
        }
        directive.read_line(&mut self.config, args, is_first)?;
        if line.windows(2).any(|pair| pair[0].is_ascii_whitespace() && pair[1] == b'#')
            && !line.ends_with(b"\"")
        {
            let name = directive.name;
            self.warnings.push(format!("The # behind '{name}' is part of its value, no comment"));
        }
        Ok(None)
    }

    /// Lines that are no settings.
    fn other(
        &mut self,
        name: &[u8],
        args: Vec<Vec<u8>>,
        place: &Place,
    ) -> Result<Option<String>, LineError> {
        match (name, args.as_slice()) {
            (b"include", [path]) => {
                let path = String::from_utf8(path.clone());
                return path.map(Some).map_err(|_| Refused::NotUtf8.into());
            }
            (b"rename-command", [from, to]) => {
                let (from, to, place) = (from.clone(), to.clone(), place.clone());
                self.config.renamed_commands.push(RenamedCommand { from, to, place });
            }
            (b"user", [_, ..]) => self.user(args, place)?,
            (b"loadmodule", [path, rest @ ..]) => self.module(path, rest, place),
            (b"sentinel", [_, ..]) => self.sentinel(args, place)?,
            (_, [_]) if IGNORED.iter().any(|ignored| ignored.as_bytes() == name) => {}
            // The search modules have about a hundred directives, mostly for their own threads.
            (_, [_]) if name.starts_with(b"search-") || name.starts_with(b"search.") => {
                self.warnings.push(format!("The directive '{}' has no effect", shown(name)));
            }
            _ => return Err(LineError::UnknownDirective),
        }
        Ok(None)
    }

    /// A user has one line. Only one that CONFIG REWRITE has appended may meet another: it
    /// overrides an included file, and yields to the command line.
    fn user(&mut self, args: Vec<Vec<u8>>, place: &Place) -> Result<(), LineError> {
        if place.is_included {
            self.included_users.push(args.clone());
        }
        let at = *self.user_indexes.entry(args[0].clone()).or_insert(self.user_places.len());
        let Some(known) = self.user_places.get_mut(at) else {
            self.config.users.push(args);
            self.user_places.push(place.clone());
            return Ok(());
        };
        if known.source_name == place.source_name || known.is_generated == place.is_generated {
            return Err(LineError::DuplicateUser);
        }
        if !place.is_included {
            (*known, self.config.users[at]) = (place.clone(), args);
        }
        Ok(())
    }

    /// Settings that exclude each other, once all are read.
    fn conflict(&self) -> Option<ParseError> {
        let config = &self.config;
        let refused = |name, reason: &str| Some(refused(&self.places, name, reason.to_owned()));
        if config.cluster.enabled && config.sentinel.is_some() {
            return refused("cluster-enabled", "a Sentinel is no node of a cluster");
        }
        if config.cluster.enabled && config.replication.replicaof.0.is_some() {
            return refused("replicaof", "replicaof directive not allowed in cluster mode");
        }
        if !config.cluster.enabled && config.replication.target_sync_replicas.is_explicit() {
            return refused(
                "target-sync-replicas",
                crate::table::replication::Replication::NEEDS_CLUSTER,
            );
        }
        if let Some((name, reason)) = config.unmet_need() {
            return refused(name, reason);
        }
        if !config.general.aclfile.is_empty() && !config.users.is_empty() {
            let reason = "users are defined in the ACL file or in 'user' lines, but not in both";
            return refused("aclfile", reason);
        }
        None
    }

    /// One warning for all directives without effect whose lines say their defaults.
    fn ineffective_defaults(&self) -> Option<String> {
        let defaults = self.config.defaults();
        let is_named = |directive: &&Directive| {
            self.places.contains_key(directive.name)
                && !directive.is_effective()
                && directive.same(&self.config, &defaults)
        };
        let names: Vec<&str> = directives().filter(is_named).map(|one| one.name).collect();
        let head = "These directives have their default values here, and no effect";
        (!names.is_empty()).then(|| format!("{head}: {}", names.join(", ")))
    }

    /// Completes the configuration with the checks that involve several settings.
    fn finish(mut self) -> Loaded {
        self.config.cluster.shared_settings |= self.config.cluster.autopilot;
        let config = &mut self.config;
        config.has_default_files = config.holds_data()
            && !["appendonly", "save"].iter().any(|name| self.places.contains_key(name));
        config.persistence.appendonly |= config.has_default_files;
        config.general.hz = config.general.hz.clamp(*HZ.start(), *HZ.end());
        let mut warnings = self.config.warnings();
        warnings.extend(self.ineffective_defaults());
        warnings.append(&mut self.warnings);
        if self.config.network.io_threads > IO_THREADS_MAX {
            warnings.push(format!("'io-threads' is reduced to {IO_THREADS_MAX}"));
            self.config.network.io_threads = IO_THREADS_MAX;
        }
        if self.config.cluster.enabled && self.config.general.databases > 1 {
            // The default of 16 is nothing to be told about.
            if self.config.general.databases != Config::default().general.databases {
                let from = self.config.general.databases;
                warnings.push(format!(
                    "Changing databases number from {from} to 1 since we are in cluster mode"
                ));
            }
            self.config.general.databases = 1;
        }
        Loaded { config: self.config, warnings, named: self.places.into_keys().collect() }
    }
}

#[cfg(test)]
mod tests;
