//! `tessera cli`, also under the names `redis-cli` and `valkey-cli`: a client for terminals and
//! scripts.
//!
//! The command line becomes [`options::Options`]; they choose what happens. A [`Session`] holds the
//! connection: it logs in, follows redirections, and shows replies ([`format`]). Commands come from
//! the command line, or line by line from standard input (`lines.rs`). The other modes are in
//! `sample/`, `transfer/` and `scan.rs`, administration of clusters is in `cluster/`.
//!
//! The options, output and exit codes match redis-cli's, because scripts rely on them. Deliberately
//! not here: the debugger for Lua scripts.

pub(crate) mod cluster;
mod docs;
mod editor;
pub(crate) mod fallback;
mod format;
pub(crate) mod help;
mod history;
pub(crate) mod input;
mod lines;
pub(crate) mod options;
mod options_file;
mod password;
mod sample;
mod scan;
pub(crate) mod screen;
pub(crate) mod secrets;
pub(crate) mod session;
pub(crate) mod stop;
pub(crate) mod table;
mod transfer;
mod uri;

use std::ffi::OsString;
use std::io::{IsTerminal as _, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::process::ExitCode;

use tessera_config::text::{self, BOM, Encoding};

use options::{Mode, Options, Parsed, unquote};
use session::{Failure, Session};

/// Set: the output is treated as a terminal, for tests.
const FAKE_TERMINAL: &str = "FAKETTY";
/// The first port of `tessera up`.
pub(crate) const UP_PORT: u16 = 7000;

/// The program's name, and its name for a server. Scripts look for these words.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Names {
    pub(crate) program: &'static str,
    pub(crate) product: &'static str,
}

impl Names {
    fn of(name: &str) -> Names {
        match name {
            "valkey-cli" => Names { program: "valkey-cli", product: "Valkey" },
            "tessera" => Names { program: "tessera cluster", product: "Tessera" },
            _ => Names { program: "redis-cli", product: "Redis" },
        }
    }

    /// An environment variable of the program: `REDISCLI_AUTH` or `VALKEYCLI_AUTH`.
    pub(crate) fn variable(self, ending: &str) -> Option<OsString> {
        let (first, second) = match self.product {
            "Valkey" => ("VALKEYCLI", "REDISCLI"),
            _ => ("REDISCLI", "VALKEYCLI"),
        };
        [first, second].iter().find_map(|begin| std::env::var_os(format!("{begin}_{ending}")))
    }
}

/// `tessera cluster`: the commands of `--cluster`, for the cluster that `tessera up` makes unless
/// others are named.
pub fn cluster_main(mut args: Vec<OsString>, version: &str) -> ExitCode {
    if args.first().is_none_or(|word| word == "--help" || word == "-h") {
        args = vec!["help".into()];
    }
    match &args[..] {
        [name, rest @ ..] if name == "init" => return crate::init::main(rest.to_vec()),
        [help, name] if help == "help" && name == "init" => {
            return crate::init::main(["--help".into()]);
        }
        _ => {}
    }
    let first = [OsString::from("--cluster")];
    main_as("tessera", first.into_iter().chain(args).collect(), version)
}

/// Gives all primaries of a cluster their shares of the slots, which move as a whole. Those with
/// the ids in `without` give all of theirs away. `options` name one of the nodes.
pub(crate) fn rebalance(mut options: Options, without: &[String]) -> Result<(), Failure> {
    options.cluster_options.yes = true;
    options.cluster_options.ops.moves_whole = true;
    options.cluster_options.ops.uses_empty_primaries = true;
    options.cluster_options.ops.weights = without.iter().map(|id| format!("{id}=0")).collect();
    let node = format!("{}:{}", options.host, options.port).into_bytes();
    let call = cluster::options::Call { name: "rebalance".to_owned(), words: vec![node] };
    cluster::run(options, call)
}

/// The client under one of its names, with its arguments.
pub fn main_as(name: &str, args: Vec<OsString>, version: &str) -> ExitCode {
    let names = Names::of(name);
    let on_terminal = std::io::stdout().is_terminal() || std::env::var_os(FAKE_TERMINAL).is_some();
    let args: Vec<Vec<u8>> = args.into_iter().map(OsString::into_vec).collect();
    let mut defaults = Options::new(names, on_terminal);
    if name == "tessera" {
        defaults.port = UP_PORT;
    }
    let options = match defaults.parse_with_file(&args) {
        Ok(Parsed::Run(options)) => *options,
        Ok(Parsed::Help) => {
            screen::print(help::usage(names, version));
            return ExitCode::SUCCESS;
        }
        Ok(Parsed::ClusterHelp(name)) => {
            screen::print(cluster::help_on(names, &name));
            return ExitCode::SUCCESS;
        }
        Ok(Parsed::Version) => {
            screen::print(format!("{} {version}\n", names.program));
            return ExitCode::SUCCESS;
        }
        Err(complaint) => {
            eprintln!("{complaint}");
            return ExitCode::FAILURE;
        }
    };
    tessera_admin::raise_descriptor_limit();
    match run(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let text = failure.to_string();
            if !text.is_empty() {
                eprintln!("{text}");
            }
            match failure {
                Failure::NoVerdict(_) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Does what the options ask for.
fn run(mut options: Options) -> Result<(), Failure> {
    if options.password.is_some() && !options.hides_warning {
        eprintln!(
            "Warning: Using a password with '-a' or '-u' option on the command line interface may \
             not be safe."
        );
    }
    find_password(&mut options)?;
    if let Some(call) = options.cluster.take() {
        return cluster::run(options, call);
    }
    let mode = options.mode.take();
    if let Some(Mode::IntrinsicLatency(seconds)) = mode {
        return sample::intrinsic::run(seconds);
    }
    fallback::choose_node(&mut options);
    let mut session = Session::new(options)?;
    match mode {
        None if session.options.words.is_empty() => lines::run(session),
        None if is_help(&session.options.words[0]) => {
            if session.options.words.len() > 1 {
                session.connect()?;
            }
            let words = session.options.words.split_off(1);
            editor::help(&mut session, &words);
            Ok(())
        }
        None => {
            let words = arguments(&session.options, session.options.words.clone())?;
            session.run_once(&words)
        }
        Some(Mode::Script(file)) => {
            let words = script(&file, &session.options.words)?;
            session.run_once(&words)
        }
        Some(mode) => {
            session.connect()?;
            special(&mut session, mode)
        }
    }
}

/// Takes the password from the terminal, the options file or the environment, unless it is there.
pub(crate) fn find_password(options: &mut Options) -> Result<(), Failure> {
    if options.asks_password {
        options.password = Some(password::ask("Please input password: ")?);
    } else if options.password.is_none() {
        let variable = options.names.variable("AUTH").map(OsString::into_vec);
        options.password = options.file_password.take().or(variable);
    }
    Ok(())
}

/// Whether a command asks for help, which this program gives itself.
fn is_help(name: &[u8]) -> bool {
    name == b"?" || name.eq_ignore_ascii_case(b"help")
}

/// All modes that have a loop of their own.
fn special(session: &mut Session, mode: Mode) -> Result<(), Failure> {
    match mode {
        Mode::LatencyHistory => sample::latency::run(session, true),
        Mode::Latency => sample::latency::run(session, false),
        Mode::LatencySpectrum => sample::spectrum::run(session),
        Mode::Replica => transfer::replica::run(session),
        Mode::Snapshot { file, functions_only } => {
            transfer::snapshot::fetch(session.connection()?, &file, functions_only)
        }
        Mode::Pipe => transfer::pipe::run(session),
        Mode::BigKeys => sample::keys::run(session, None),
        Mode::MemoryKeys(elements) => sample::keys::run(session, Some(elements)),
        Mode::KeyStatistics(elements) => sample::key_stats::run(session, elements),
        Mode::HotKeys(count) => sample::hot_keys::run(session, count),
        Mode::Hint(line) => {
            editor::show_hint(session, &line);
            Ok(())
        }
        Mode::Statistics => sample::statistics::run(session),
        Mode::Scan => scan::list(session),
        Mode::CacheTest(keys) => sample::cache::run(session, keys),
        Mode::IntrinsicLatency(_) | Mode::Script(_) => unreachable!("these are done before"),
    }
}

/// The command's words, with what comes from standard input.
fn arguments(options: &Options, mut words: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, Failure> {
    if options.quoted_input {
        for word in &mut words {
            let Some(plain) = unquote(word) else {
                screen::print("Invalid quoted string\n");
                return Err(Failure::Silent);
            };
            *word = plain;
        }
    }
    if options.appends_input {
        let is = |at: usize, name: &[u8]| {
            words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name))
        };
        let is_source = is(1, b"load") && (is(0, b"function") || is(0, b"script"));
        let bytes = input()?;
        words.push(if is_source { source(bytes, "standard input")? } else { bytes });
    } else if let Some(tag) = &options.input_tag {
        let Some(place) = words.iter_mut().find(|word| *word == tag) else {
            return Err(Failure::Said("Using -X option but stdin tag not match.".to_owned()));
        };
        *place = input()?;
    }
    Ok(words)
}

/// All of standard input.
fn input() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    match std::io::stdin().lock().read_to_end(&mut bytes) {
        Ok(_) => Ok(bytes),
        Err(error) => Err(Failure::Said(format!(
            "Reading from standard input: {}",
            tessera_client::reason(&error)
        ))),
    }
}

/// Lua's source as UTF-8 without a byte order mark. Any other script stays byte for byte, since its
/// digest is its name. Lua itself takes CR alone as the end of a line.
fn source(bytes: Vec<u8>, origin: &str) -> Result<Vec<u8>, Failure> {
    // A first line with flags must end with LF.
    let lacks_lf = bytes.starts_with(b"#!") && !bytes.contains(&b'\n');
    if Encoding::of(&bytes) == Encoding::Utf8 && !bytes.starts_with(BOM) && !lacks_lf {
        return Ok(bytes);
    }
    let text = text::decode(&bytes).map(|text| text.into_owned());
    text.map_err(|why| Failure::Said(format!("Can't read {origin}: {why}.")))
}

/// EVAL with the script in a file; a comma ends the keys.
fn script(file: &Path, words: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, Failure> {
    let text = std::fs::read(file).map_err(|error| {
        let reason = tessera_client::reason(&error);
        Failure::Said(format!("Can't open file '{}': {reason}", file.display()))
    })?;
    let text = source(text, &format!("'{}'", file.display()))?;
    let keys = words.iter().position(|word| word == b",");
    let arguments = keys.map_or(&[][..], |comma| &words[comma + 1..]);
    let keys = &words[..keys.unwrap_or(words.len())];
    let mut command = vec![b"EVAL".to_vec(), text, keys.len().to_string().into_bytes()];
    command.extend(keys.iter().chain(arguments).cloned());
    Ok(command)
}
