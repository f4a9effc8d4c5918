//! The options of the command line, by redis-cli's rules.
//!
//! These differ from the usual ones, so a table and a small parser stand here instead of `clap`:
//! the first word that is no option begins the command, a value may begin with a dash, numbers end
//! where their digits end, and `-h` is the host unless it is the last word.
//!
//! Deliberately not here: what the options do, and the text of `--help` (`help.rs`), which is made
//! of the same table.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use rustls::pki_types::ServerName;
use tessera_admin::ops::Place;
use tessera_admin::ops::nodes::read_place;
use tessera_config::table::tls::Tls;
use tessera_config::{quote, split_args};

use super::Names;
use super::cluster::options::{Call, ClusterOptions};
use super::format::{Format, Output};
use super::table::GROUPS;
use super::uri;

/// A mode that runs instead of a command. If several are asked for, the first of this list is done.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    /// Measure the time of a PING, again and again, with a line for each interval.
    LatencyHistory,
    /// The same with one result.
    Latency,
    /// The same, as a spectrum.
    LatencySpectrum,
    /// Show what a primary sends to its replicas.
    Replica,
    /// Fetch a snapshot into this file.
    Snapshot {
        /// `-`: standard output.
        file: PathBuf,
        /// Functions, and no keys.
        functions_only: bool,
    },
    /// Send standard input as it is.
    Pipe,
    /// Look for keys with many elements.
    BigKeys,
    /// Look for keys that take much memory; with the number of elements to look at.
    MemoryKeys(i64),
    /// Show what keys take, by type and in all; with the number of elements to look at.
    KeyStatistics(i64),
    /// Look for so many keys that are used often.
    HotKeys(usize),
    /// Show a line of statistics again and again.
    Statistics,
    /// List keys.
    Scan,
    /// Read and write so many keys, some more often than others.
    CacheTest(i64),
    /// Measure for so many seconds how long the system keeps a process waiting.
    IntrinsicLatency(i64),
    /// Show what may follow a line, for tests.
    Hint(String),
    /// Run the script in this file.
    Script(PathBuf),
}

/// The options given on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) names: Names,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) socket: Option<PathBuf>,
    /// How long connecting may take.
    pub(crate) connect_timeout: Option<Duration>,
    /// How long a reply may take.
    pub(crate) reply_timeout: Option<Duration>,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) password: Option<Vec<u8>>,
    /// Other nodes to try, for a cluster command without an address.
    pub(crate) fallbacks: Vec<Place>,
    /// One of them has replaced `host` and `port`.
    pub(crate) uses_fallback: bool,
    /// The options file.
    pub(crate) file: Option<PathBuf>,
    /// The password in the options file.
    pub(crate) file_password: Option<Vec<u8>>,
    /// Ask for the password.
    pub(crate) asks_password: bool,
    /// Do not warn of a password that others may see.
    pub(crate) hides_warning: bool,
    pub(crate) database: i64,
    /// RESP 2 or 3; `None`: as it comes.
    pub(crate) protocol: Option<u8>,
    pub(crate) tls: bool,
    pub(crate) tls_files: Tls,
    /// The server name for TLS (SNI).
    pub(crate) server_name: Option<ServerName<'static>>,
    /// Trust any server.
    pub(crate) trusts_all: bool,
    /// Which kind of address is taken if a name has both; 4 or 6.
    pub(crate) family: Option<u8>,
    /// How often the command runs; negative: without end.
    pub(crate) repeat: i64,
    /// The time between two runs.
    pub(crate) interval: Duration,
    /// Standard input is the last argument.
    pub(crate) appends_input: bool,
    /// Standard input takes the place of this argument.
    pub(crate) input_tag: Option<Vec<u8>>,
    /// Arguments are quoted strings.
    pub(crate) quoted_input: bool,
    pub(crate) output: Output,
    /// Show messages that belong to no command.
    pub(crate) shows_pushes: bool,
    /// Follow redirections of a cluster.
    pub(crate) follows: bool,
    /// An error as the reply is an error of the program.
    pub(crate) fails: bool,
    pub(crate) verbose: bool,
    pub(crate) mode: Option<Mode>,
    /// The keys to look at.
    pub(crate) pattern: Option<Vec<u8>>,
    /// How many keys to look at in each step of a scan.
    pub(crate) count: i64,
    /// Where a walk through the keys begins.
    pub(crate) cursor: u64,
    /// How many of the largest keys are shown.
    pub(crate) top: usize,
    /// How many seconds `--pipe` waits for the last replies; 0: without end.
    pub(crate) pipe_timeout: i64,
    /// The spectrum has shades of gray only.
    pub(crate) monochrome: bool,
    /// The operation on a whole cluster, if any.
    pub(crate) cluster: Option<Call>,
    pub(crate) cluster_options: ClusterOptions,
    /// The options that were given, each by its first name.
    pub(crate) given: Vec<&'static str>,
    /// The command with its arguments.
    pub(crate) words: Vec<Vec<u8>>,
}

/// An option; `O` is what it changes.
pub(crate) struct Choice<O = Options> {
    pub(crate) names: &'static [&'static str],
    /// The placeholder for its value in the help; empty if it takes no value.
    pub(crate) value: &'static str,
    pub(crate) help: &'static str,
    /// Takes the value, or says what is wrong with it.
    pub(crate) set: fn(&mut O, &[u8]) -> Result<(), UsageError>,
}

/// Why a command line of the console or the benchmark is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UsageError {
    #[error("Unrecognized option or bad number of args for: '{0}'")]
    Unrecognized(String),
    /// The same mistake, in redis-benchmark's words.
    #[error("Invalid option \"{0}\" or option argument missing")]
    UnrecognizedByBench(String),
    #[error("Options {0} are mutually exclusive.")]
    Exclusive(&'static str),
    #[error("Option --functions-rdb and --rdb are mutually exclusive.")]
    TwoSnapshots,
    #[error("Invalid {0}.")]
    Invalid(&'static str),
    #[error("{option} is one of: {values}")]
    NotOneOf { option: &'static str, values: &'static str },
    #[error("{option} takes a number from {} to {}.", range.start(), range.end())]
    OutOfRange { option: &'static str, range: RangeInclusive<usize> },
    #[error("--cluster-by takes slots, keys, bytes or load.")]
    UnknownShare,
    #[error("--at-once takes node, host or zone.")]
    UnknownUnit,
    #[error("--cluster-simulate needs --cluster.")]
    NothingToSimulate,
    #[error("--open-loop needs a rate: --rps <requests>.")]
    NoRate,
    #[error("--compare needs host:port")]
    CompareAddress,
    #[error(
        "--ldb: the script debugger is not available. Run the script with --eval alone, and let it \
         say what it does by redis.log()."
    )]
    NoDebugger,
    #[error("Cannot use the options file {}: {why}", file.display())]
    File { file: PathBuf, why: String },
    #[error("Invalid URI scheme")]
    UriScheme,
    #[error("Incomplete URI encoding")]
    UriIncomplete,
    #[error("Illegal character in URI encoding")]
    UriCharacter,
}

/// The result of parsing the command line.
#[derive(Debug)]
pub(crate) enum Parsed {
    Run(Box<Options>),
    /// Show the help.
    Help,
    /// Show the help of this subcommand of `--cluster`.
    ClusterHelp(String),
    /// Show the version.
    Version,
}

impl Options {
    /// The default options. `on_terminal`: whether people read the output.
    pub(crate) fn new(names: Names, on_terminal: bool) -> Options {
        Options {
            names,
            host: "127.0.0.1".to_owned(),
            port: 6379,
            socket: None,
            connect_timeout: None,
            reply_timeout: None,
            user: None,
            password: None,
            fallbacks: Vec::new(),
            uses_fallback: false,
            file: None,
            file_password: None,
            asks_password: false,
            hides_warning: false,
            database: 0,
            protocol: None,
            tls: false,
            tls_files: Tls::default(),
            server_name: None,
            trusts_all: false,
            family: None,
            repeat: 1,
            interval: Duration::ZERO,
            appends_input: false,
            input_tag: None,
            quoted_input: false,
            output: Output::new(if on_terminal { Format::Terminal } else { Format::Raw }),
            shows_pushes: on_terminal,
            follows: false,
            fails: false,
            verbose: false,
            mode: None,
            pattern: None,
            count: 10,
            cursor: 0,
            top: 10,
            pipe_timeout: 30,
            monochrome: false,
            cluster: None,
            cluster_options: ClusterOptions::default(),
            given: Vec::new(),
            words: Vec::new(),
        }
    }

    /// Reads the command line, on top of the options file if there is one.
    pub(crate) fn parse_with_file(mut self, args: &[Vec<u8>]) -> Result<Parsed, UsageError> {
        match self.clone().parse(args)? {
            Parsed::Run(given) if self.read_file(&given)? => self.parse(args),
            parsed => Ok(parsed),
        }
    }

    /// Reads the command line.
    pub(crate) fn parse(mut self, args: &[Vec<u8>]) -> Result<Parsed, UsageError> {
        let mut at = 0;
        while let Some(word) = args.get(at) {
            at += 1;
            let next = args.get(at);
            match (word.as_slice(), next) {
                (b"-h", None) | (b"--help", _) => {
                    return Ok(self
                        .cluster
                        .map_or(Parsed::Help, |call| Parsed::ClusterHelp(call.name)));
                }
                (b"-v" | b"--version", _) => return Ok(Parsed::Version),
                _ => {}
            }
            let mut choices = GROUPS.iter().flat_map(|(_, choices)| *choices);
            let choice = choices.find(|one| one.names.iter().any(|name| name.as_bytes() == word));
            if let Some(call) = &mut self.cluster {
                if word == b"--" {
                    call.words.extend_from_slice(&args[at..]);
                    break;
                }
                if call.takes_as_argument(word, choice.is_some()) {
                    call.words.push(word.clone());
                    continue;
                }
            }
            self.given.extend(choice.map(|choice| choice.names[0]));
            match (choice, next) {
                (Some(choice), _) if choice.value.is_empty() => {
                    self.cluster_options.lists_weights = false;
                    (choice.set)(&mut self, b"")?;
                }
                (Some(choice), Some(value)) => {
                    at += 1;
                    self.cluster_options.lists_weights = false;
                    (choice.set)(&mut self, value)?;
                }
                _ if word.starts_with(b"-") => {
                    let word = super::secrets::option_name(word);
                    return Err(UsageError::Unrecognized(word.to_string()));
                }
                _ if self.cluster.is_some() => self.take_cluster_word(word),
                _ => {
                    self.words = args[at - 1..].to_vec();
                    break;
                }
            }
        }
        self.check()?;
        Ok(Parsed::Run(Box::new(self)))
    }

    /// Takes a word that belongs to `--cluster`, or to the list of weights.
    fn take_cluster_word(&mut self, word: &[u8]) {
        if self.cluster_options.lists_weights && word.contains(&b'=') {
            self.cluster_options.ops.weights.push(text(word));
        } else if let Some(call) = &mut self.cluster {
            call.words.push(word.to_vec());
        }
    }

    /// Options that exclude each other.
    fn check(&self) -> Result<(), UsageError> {
        if self.cluster_options.ops.simulates && self.cluster.is_none() {
            return Err(UsageError::NothingToSimulate);
        }
        let ClusterOptions { only_primaries, only_replicas, .. } = self.cluster_options;
        let subcommand = self.cluster.as_ref().map(|call| call.name.as_str());
        let selects_no_node =
            only_primaries && only_replicas && matches!(subcommand, Some("call" | "set-timeout"));
        let excluded = [
            (selects_no_node, "--cluster-only-masters and --cluster-only-replicas"),
            (self.socket.is_some() && self.follows, "-c and -s"),
            (self.appends_input && self.input_tag.is_some(), "-x and -X"),
        ];
        match excluded.iter().find(|(both, _)| *both) {
            Some((_, names)) => Err(UsageError::Exclusive(names)),
            None => Ok(()),
        }
    }

    /// Asks for something else than running a command.
    pub(crate) fn choose(&mut self, mode: Mode) {
        self.mode = Some(match self.mode.take() {
            Some(old) => old.min(mode),
            None => mode,
        });
    }

    /// Asks for a snapshot.
    pub(crate) fn choose_snapshot(
        &mut self,
        file: &[u8],
        functions_only: bool,
    ) -> Result<(), UsageError> {
        let wanted = Mode::Snapshot { file: path(file), functions_only };
        if let Some(Mode::Snapshot { functions_only: other, .. }) = &self.mode
            && *other != functions_only
        {
            return Err(UsageError::TwoSnapshots);
        }
        self.choose(wanted);
        Ok(())
    }

    /// Chooses the protocol's version.
    pub(crate) fn choose_protocol(&mut self, version: u8) -> Result<(), UsageError> {
        match self.protocol.replace(version) {
            Some(old) if old != version => Err(UsageError::Exclusive("-2 and -3")),
            _ => Ok(()),
        }
    }

    /// Chooses the kind of address.
    pub(crate) fn choose_family(&mut self, family: u8) -> Result<(), UsageError> {
        match self.family.replace(family) {
            Some(old) if old != family => Err(UsageError::Exclusive("-4 and -6")),
            _ => Ok(()),
        }
    }

    /// Takes the value of `-p`.
    pub(crate) fn set_port(&mut self, value: &[u8]) -> Result<(), UsageError> {
        self.port = port(value)?;
        Ok(())
    }

    pub(crate) fn add_fallback(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let place = read_place(value).filter(|(host, port)| !host.is_empty() && *port != 0);
        self.fallbacks.push(place.ok_or(UsageError::Invalid("host:port for --fallback"))?);
        Ok(())
    }

    /// Takes all that a URI says.
    pub(crate) fn set_uri(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let uri = uri::parse(value)?;
        self.tls |= uri.tls;
        self.host = uri.host.unwrap_or(std::mem::take(&mut self.host));
        self.port = uri.port.unwrap_or(self.port);
        self.database = uri.database.unwrap_or(self.database);
        self.user = uri.user.or(self.user.take());
        self.password = uri.password.or(self.password.take());
        Ok(())
    }

    /// Takes an address for connecting, by name or number.
    pub(crate) fn set_server_name(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let name = ServerName::try_from(text(value));
        self.server_name = Some(name.map_err(|_| UsageError::Invalid("name for --sni"))?);
        Ok(())
    }

    /// How long connecting may take, in seconds; 0: as long as the system allows.
    pub(crate) fn set_connect_timeout(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let seconds = text(value).parse().ok().map(Duration::try_from_secs_f64);
        let Some(Ok(limit)) = seconds else {
            return Err(UsageError::Invalid("connection timeout for -t"));
        };
        self.connect_timeout = Some(limit).filter(|limit| !limit.is_zero());
        Ok(())
    }

    /// A pattern in quotes.
    pub(crate) fn set_quoted_pattern(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let wrong = || UsageError::Invalid("quoted string specified for --quoted-pattern");
        self.pattern = Some(unquote(value).ok_or_else(wrong)?);
        Ok(())
    }

    /// Whether messages are shown that belong to no command: `yes` or `no`.
    pub(crate) fn set_shows_pushes(&mut self, value: &[u8]) -> Result<(), UsageError> {
        match value.first().map(u8::to_ascii_lowercase) {
            Some(b'y') => self.shows_pushes = true,
            Some(b'n') => self.shows_pushes = false,
            _ => {
                eprintln!("Unknown --show-pushes value '{}' (valid: '[y]es', '[n]o')", text(value))
            }
        }
        Ok(())
    }
}

/// One quoted string without its quotes; `None`: it is none, or more than one.
pub(crate) fn unquote(value: &[u8]) -> Option<Vec<u8>> {
    let mut words = split_args(value).ok()?;
    words.pop().filter(|_| words.is_empty())
}

/// Bytes in quotes, with escapes for what is not printable.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    // It is ASCII.
    String::from_utf8_lossy(&quote(bytes)).into_owned()
}

/// A value as text.
pub(crate) fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

/// A value as path.
pub(crate) fn path(value: &[u8]) -> PathBuf {
    use std::os::unix::ffi::OsStrExt as _;
    PathBuf::from(std::ffi::OsStr::from_bytes(value))
}

/// Reads a port, as leniently as [`number`].
pub(crate) fn port(value: &[u8]) -> Result<u16, UsageError> {
    u16::try_from(number(value)).map_err(|_| UsageError::Invalid("server port"))
}

/// The integer that a text begins with, as C's `atoi` reads it; 0 if there is none.
pub(crate) fn number(value: &[u8]) -> i64 {
    let value = text(value);
    let value = value.trim_start();
    let digits = value.strip_prefix(['-', '+']).unwrap_or(value);
    let end = value.len() - digits.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    value[..end].parse().unwrap_or(0)
}

/// The time in seconds that a text begins with, as C's `atof` reads it; 0 if there is none.
pub(crate) fn seconds(value: &[u8]) -> Duration {
    Duration::try_from_secs_f64(decimal(value)).unwrap_or_default()
}

/// The number that a text begins with, as C's `atof` reads it; 0 if there is none.
pub(crate) fn decimal(value: &[u8]) -> f64 {
    let value = text(value);
    let value = value.trim_start();
    let is_part = |c: char| c.is_ascii_digit() || ".eE+-".contains(c);
    let mut end = value.find(|c| !is_part(c)).unwrap_or(value.len());
    loop {
        match value[..end].parse() {
            Ok(number) => return number,
            Err(_) if end == 0 => return 0.0,
            Err(_) => end -= 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let names = Names { program: "redis-cli", product: "Redis" };
        match Options::new(names, false).parse(&words).map_err(|error| error.to_string())? {
            Parsed::Run(options) => Ok(*options),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn the_command_begins_at_the_first_word() {
        let options = parse("-h -x -p 7000x -n 3 -a secret -r -1 -i 0.25s set -p 1").expect("good");
        assert_eq!((options.host.as_str(), options.port, options.database), ("-x", 7000, 3));
        assert_eq!(options.password.as_deref(), Some(b"secret".as_slice()));
        assert_eq!((options.repeat, options.interval), (-1, Duration::from_millis(250)));
        assert_eq!(options.words, [b"set".to_vec(), b"-p".to_vec(), b"1".to_vec()]);
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for (line, complaint) in [
            ("-p", "Unrecognized option or bad number of args for: '-p'"),
            ("--nothing x", "Unrecognized option or bad number of args for: '--nothing'"),
            ("-p 70000", "Invalid server port."),
            ("-x -X tag", "Options -x and -X are mutually exclusive."),
            ("-2 -3", "Options -2 and -3 are mutually exclusive."),
            ("-c -s /tmp/x", "Options -c and -s are mutually exclusive."),
            ("-t 1x", "Invalid connection timeout for -t."),
            ("--quoted-pattern \"a", "Invalid quoted string specified for --quoted-pattern."),
        ] {
            assert_eq!(parse(line).expect_err(line), complaint);
        }
        assert_eq!(parse("-h").expect_err("help"), "Help");
        assert_eq!(parse("-p 1 --version").expect_err("version"), "Version");
    }

    #[test]
    fn the_command_of_call_keeps_its_dashes() {
        for (line, expected) in [
            ("lrange k -2 -1 --json", "lrange k -2 -1"),
            ("acl setuser u -@dangerous -keys -a pw", "acl setuser u -@dangerous -keys"),
            ("-3 -- set -a --help", "set -a --help"),
        ] {
            let call = parse(&format!("--cluster call a:1 {line}")).expect(line).cluster;
            assert_eq!(text(&call.expect(line).words[1..].join(&b' ')), expected);
        }
        assert!(parse("--cluster call a:1 del k --cluster-only-master").is_err());
    }

    #[test]
    fn the_first_of_several_modes_counts() {
        assert_eq!(parse("--scan --bigkeys").expect("good").mode, Some(Mode::BigKeys));
        let history = parse("--latency-history --latency").expect("good").mode;
        assert_eq!(history, Some(Mode::LatencyHistory));
    }

    #[test]
    fn numbers_end_where_their_digits_end() {
        for (text, expected) in [("12ab", 12), ("-3", -3), (" +4", 4), ("x", 0), ("", 0), ("-", 0)]
        {
            assert_eq!(number(text.as_bytes()), expected, "{text}");
        }
        for (text, expected) in [("0.5s", 0.5), ("1e3x", 1000.0), ("2e", 2.0), ("x", 0.0)] {
            assert_eq!(decimal(text.as_bytes()), expected, "{text}");
        }
    }
}
