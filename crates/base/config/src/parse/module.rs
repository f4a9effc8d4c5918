//! `loadmodule` lines. Nothing is loaded, but the arguments of some modules set directives.

use super::{Loader, ParseError, Place};
use crate::table::find;
use crate::text::shown;

/// A module's arguments, and the directives that have replaced them in Redis 8.
type Arguments = &'static [(&'static str, &'static str)];

const BLOOM_ARGUMENTS: Arguments = &[
    ("ERROR_RATE", "bf-error-rate"),
    ("INITIAL_SIZE", "bf-initial-size"),
    ("CF_MAX_EXPANSIONS", "cf-max-expansions"),
];

const SERIES_ARGUMENTS: Arguments = &[
    ("COMPACTION_POLICY", "ts-compaction-policy"),
    ("RETENTION_POLICY", "ts-retention-policy"),
    ("DUPLICATE_POLICY", "ts-duplicate-policy"),
    ("CHUNK_SIZE_BYTES", "ts-chunk-size-bytes"),
    ("ENCODING", "ts-encoding"),
    ("CHUNK_TYPE", "ts-encoding"),
    ("IGNORE_MAX_TIME_DIFF", "ts-ignore-max-time-diff"),
    ("IGNORE_MAX_VAL_DIFF", "ts-ignore-max-val-diff"),
    ("NUM_THREADS", "ts-num-threads"),
    ("LIBMR_PROTOCOL", "ts-libmr-protocol"),
];

const SEARCH_ARGUMENTS: Arguments = &[
    ("TIMEOUT", "search-timeout"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("DEFAULT_SCORER", "search-default-scorer"),
    ("BM25STD_TANH_FACTOR", "search-bm25std-tanh-factor"),
    ("MINPREFIX", "search-min-prefix"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("CURSOR_MAX_IDLE", "search-cursor-max-idle"),
    ("INDEX_CURSOR_LIMIT", "search-index-cursor-limit"),
];

/// The arguments of RediSearch that have no value.
const FLAGS: [&str; 5] = [
    "NOGC",
    "NO_MEM_POOLS",
    "SAFEMODE",
    "CONCURRENT_WRITE_MODE",
    "FORK_GC_CLEAN_NUMERIC_EMPTY_NODES",
];

/// A `loadmodule` line. The engine checks whether the module is built in.
#[derive(Clone, Debug)]
pub struct ModuleLine {
    path: Vec<u8>,
    place: Place,
}

impl PartialEq for ModuleLine {
    /// Equality ignores where a directive stands.
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl ModuleLine {
    /// The name of the module's file, in lower case.
    pub fn file(&self) -> String {
        let file = self.path.rsplit(|&byte| byte == b'/').next().unwrap_or_default();
        String::from_utf8_lossy(file).to_ascii_lowercase()
    }

    /// The file's name without `lib` and the extension.
    pub fn stem(&self) -> String {
        self.file().trim_start_matches("lib").split('.').next().unwrap_or_default().to_owned()
    }

    /// The error for this line.
    pub fn refused(&self, reason: impl Into<String>) -> ParseError {
        self.place.refused(reason.into())
    }
}

impl Loader {
    /// Takes a `loadmodule` line. A bad argument is only a warning, since 0.2.0 starts with it.
    pub(super) fn module(&mut self, path: &[u8], args: &[Vec<u8>], place: &Place) {
        let line = ModuleLine { path: path.to_vec(), place: place.clone() };
        let file = shown(line.file().as_bytes());
        let known = match line.stem().as_str() {
            "redisbloom" | "rebloom" => BLOOM_ARGUMENTS,
            "redistimeseries" => SERIES_ARGUMENTS,
            "redisearch" | "module-oss" => SEARCH_ARGUMENTS,
            _ => &[],
        };
        if !known.is_empty() {
            let end = args.iter().position(|arg| arg.starts_with(b"#")).unwrap_or(args.len());
            let mut rest = &args[..end];
            while let Some(name) = rest.split_off_first() {
                let is_flag = FLAGS.iter().any(|flag| name.eq_ignore_ascii_case(flag.as_bytes()));
                let value = rest.split_off(..usize::from(!is_flag)).unwrap_or_default();
                if let Err(why) = self.argument(known, name, value) {
                    let name = shown(name);
                    self.warnings.push(format!("The argument {name} of {file} is ignored: {why}"));
                }
            }
        } else if !args.is_empty() {
            self.warnings.push(format!("The arguments of {file} have no effect"));
        }
        self.config.modules.push(line);
    }

    /// As in Redis, the directive wins over the argument, wherever its line is.
    fn argument(&mut self, known: Arguments, name: &[u8], value: &[Vec<u8>]) -> Result<(), String> {
        let known = known.iter().find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()));
        let (_, directive) = known.ok_or("no directive corresponds to it")?;
        if self.places.contains_key(directive) {
            return Err(format!("'{directive}' is set"));
        }
        let directive = find(directive.as_bytes()).expect("it is in the table");
        directive.read_line(&mut self.config, value.to_vec(), true).map_err(|why| why.to_string())
    }
}
