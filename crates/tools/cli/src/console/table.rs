//! The table of all options, in the order in which the help lists them.

use super::cluster::options::CLUSTER;
use super::format::Format;
use super::options::{Choice, Mode, Options, UsageError, number, path, seconds, text};

/// An option without value.
pub(crate) const fn flag<O>(
    names: &'static [&'static str],
    help: &'static str,
    set: fn(&mut O, &[u8]) -> Result<(), UsageError>,
) -> Choice<O> {
    Choice { names, value: "", help, set }
}

/// An option with a value.
pub(crate) const fn value<O>(
    names: &'static [&'static str],
    value: &'static str,
    help: &'static str,
    set: fn(&mut O, &[u8]) -> Result<(), UsageError>,
) -> Choice<O> {
    Choice { names, value, help, set }
}

/// A change that cannot fail, as the table takes it.
macro_rules! set {
    ($options:ident => $change:expr) => {
        |$options, _| {
            $change;
            Ok(())
        }
    };
    ($options:ident, $value:ident => $change:expr) => {
        |$options, $value| {
            $change;
            Ok(())
        }
    };
}

pub(crate) use set;

/// All options by subject.
pub(crate) static GROUPS: &[(&str, &[Choice])] = &[
    ("Where to connect", CONNECTION),
    ("TLS", ENCRYPTION),
    ("The command", COMMAND),
    ("Output", OUTPUT),
    ("Instead of a command", MODES),
    ("Clusters", CLUSTER),
];

pub(crate) static CONNECTION: &[Choice] = &[
    value(&["-h"], "host", "Name or address of the server (127.0.0.1)", |options, value| {
        options.host = text(value);
        Ok(())
    }),
    value(&["-p"], "port", "Its port (6379)", Options::set_port),
    value(
        &["-s"],
        "path",
        "A unix socket instead of host and port",
        set!(options, value =>
        options.socket = Some(path(value))),
    ),
    value(
        &["-u"],
        "uri",
        "All in one: redis://user:password@host:port/database, or rediss:// with TLS",
        Options::set_uri,
    ),
    value(
        &["-t"],
        "seconds",
        "How long connecting may take (0: as long as the system allows)",
        Options::set_connect_timeout,
    ),
    flag(&["-4"], "Prefer IPv4 if the name has both", |options, _| options.choose_family(4)),
    flag(&["-6"], "Prefer IPv6 if the name has both", |options, _| options.choose_family(6)),
    value(
        &["-a", "--pass"],
        "password",
        "Log in with this password; others on this machine can see it. The environment variable \
         REDISCLI_AUTH is safer",
        set!(options, value => options.password = Some(value.to_vec())),
    ),
    value(
        &["--user"],
        "name",
        "Log in as this ACL user",
        set!(options, value =>
        options.user = Some(value.to_vec())),
    ),
    value(
        &["--options"],
        "file",
        "Read connection and TLS options from this file, one on each line (TESSERA_OPTIONS)",
        set!(options, value => options.file = Some(path(value))),
    ),
    value(
        &["--fallback"],
        "host:port",
        "Another node to begin at if the server does not reply; may be repeated",
        Options::add_fallback,
    ),
    flag(&["--askpass"], "Ask for the password", set!(options => options.asks_password = true)),
    flag(
        &["--no-auth-warning"],
        "Do not warn of a password on the command line",
        set!(options =>
        options.hides_warning = true),
    ),
    value(
        &["-n"],
        "number",
        "Database (0)",
        set!(options, value =>
        options.database = number(value)),
    ),
    flag(&["-2"], "Speak RESP2", |options, _| options.choose_protocol(2)),
    flag(&["-3"], "Speak RESP3", |options, _| options.choose_protocol(3)),
    flag(
        &["-c"],
        "Follow the redirections of a cluster",
        set!(options =>
        options.follows = true),
    ),
];

pub(crate) static ENCRYPTION: &[Choice] = &[
    flag(&["--tls"], "Connect with TLS", set!(options => options.tls = true)),
    value(
        &["--cacert"],
        "file",
        "Authorities to trust (those of the system)",
        set!(options, value =>
        options.tls_files.ca_cert_file = text(value)),
    ),
    value(
        &["--cacertdir"],
        "directory",
        "The same, from all files of a directory",
        set!(options, value =>
        options.tls_files.ca_cert_dir = text(value)),
    ),
    value(
        &["--cert"],
        "file",
        "Certificate to show to the server",
        set!(options, value =>
        options.tls_files.cert_file = text(value)),
    ),
    value(
        &["--key"],
        "file",
        "Its private key",
        set!(options, value =>
        options.tls_files.key_file = text(value)),
    ),
    value(&["--sni"], "name", "Name that the server is told it has", Options::set_server_name),
    flag(&["--insecure"], "Trust any server", set!(options => options.trusts_all = true)),
    value(
        &["--tls-ciphers"],
        "list",
        "Ciphers for TLS 1.2, by OpenSSL's names",
        set!(options, value =>
        options.tls_files.ciphers = text(value)),
    ),
    value(
        &["--tls-ciphersuites"],
        "list",
        "Ciphers for TLS 1.3",
        set!(options, value =>
        options.tls_files.ciphersuites = text(value)),
    ),
];

static COMMAND: &[Choice] = &[
    value(
        &["-r"],
        "times",
        "Run it so often (1); -1: without end",
        set!(options, value =>
        options.repeat = number(value)),
    ),
    value(
        &["-i"],
        "seconds",
        "Wait between two runs, such as 0.1; also between the steps of \
         --stat, --scan and the like",
        set!(options, value => options.interval = seconds(value)),
    ),
    flag(
        &["-x"],
        "Standard input is the last argument",
        set!(options =>
        options.appends_input = true),
    ),
    value(
        &["-X"],
        "word",
        "Standard input takes the place of this argument",
        set!(options, value =>
        options.input_tag = Some(value.to_vec())),
    ),
    flag(
        &["--quoted-input"],
        "Arguments are quoted strings, such as '\"a\\x00b\"'",
        set!(options =>
        options.quoted_input = true),
    ),
    flag(
        &["-e"],
        "Exit with code 1 if the server answers with an error",
        set!(options =>
        options.fails = true),
    ),
    value(
        &["--eval"],
        "file",
        "Run a Lua script: keys, a comma, then arguments",
        set!(options, value =>
        options.choose(Mode::Script(path(value)))),
    ),
    flag(
        &["--ldb", "--ldb-sync-mode"],
        "Not available: the server has no script debugger",
        |_, _| Err(UsageError::NoDebugger),
    ),
];

static OUTPUT: &[Choice] = &[
    flag(
        &["--raw"],
        "Values as they are (unless the output is a terminal)",
        set!(options =>
        options.output.format = Format::Raw),
    ),
    flag(
        &["--no-raw"],
        "Values with their types and in quotes",
        set!(options =>
        options.output.format = Format::Terminal),
    ),
    flag(
        &["--csv"],
        "Comma-separated values",
        set!(options =>
        options.output.format = Format::Csv),
    ),
    flag(
        &["--json"],
        "JSON, by way of RESP3 unless -2 is given",
        set!(options =>
        options.output.format = Format::Json),
    ),
    flag(
        &["--quoted-json"],
        "JSON whose strings are escaped to ASCII",
        set!(options =>
        options.output.format = Format::QuotedJson),
    ),
    value(
        &["-d"],
        "text",
        "What separates the elements of a raw answer (a new line)",
        set!(options, value =>
        options.output.between_items = value.to_vec()),
    ),
    value(
        &["-D"],
        "text",
        "What ends a raw answer (a new line)",
        set!(options, value =>
        options.output.after_reply = value.to_vec()),
    ),
    value(
        &["--show-pushes"],
        "yes|no",
        "Show messages that answer no command (yes on a terminal)",
        Options::set_shows_pushes,
    ),
    flag(&["--verbose"], "Say more", set!(options => options.verbose = true)),
];

pub(crate) static MODES: &[Choice] = &[
    flag(&["--scan"], "List the keys", set!(options => options.choose(Mode::Scan))),
    value(
        &["--pattern"],
        "pattern",
        "Only keys like this, for --scan, the searches for keys, and --cluster import",
        set!(options, value =>
        options.pattern = Some(value.to_vec())),
    ),
    value(
        &["--quoted-pattern"],
        "pattern",
        "The same as a quoted string",
        Options::set_quoted_pattern,
    ),
    value(
        &["--count"],
        "keys",
        "How many keys each step looks at (10)",
        set!(options, value =>
        options.count = number(value)),
    ),
    flag(
        &["--bigkeys"],
        "Look for keys with many elements",
        set!(options =>
        options.choose(Mode::BigKeys)),
    ),
    flag(
        &["--memkeys"],
        "Look for keys that take much memory",
        set!(options =>
        options.choose(Mode::MemoryKeys(0))),
    ),
    value(
        &["--memkeys-samples"],
        "elements",
        "The same; look at so many elements of each key",
        set!(options, value =>
        options.choose(Mode::MemoryKeys(number(value)))),
    ),
    flag(
        &["--keystats"],
        "Show the largest keys, and what the keys of each type take",
        set!(options => options.choose(Mode::KeyStatistics(0))),
    ),
    value(
        &["--keystats-samples"],
        "elements",
        "The same; look at so many elements of each key",
        set!(options, value => options.choose(Mode::KeyStatistics(number(value)))),
    ),
    value(
        &["--top"],
        "keys",
        "How many of the largest keys --keystats shows (10)",
        set!(options, value => options.top = number(value).max(1) as usize),
    ),
    value(
        &["--cursor"],
        "number",
        "Where --scan, --bigkeys, --memkeys and --keystats begin, as one that was ended by Ctrl-C \
         has said",
        set!(options, value => options.cursor = text(value).parse().unwrap_or(0)),
    ),
    flag(
        &["--hotkeys"],
        "Look for keys that are used often (needs an LFU policy)",
        set!(options => options.choose(Mode::HotKeys(16))),
    ),
    value(
        &["--hotkeys-count"],
        "keys",
        "The same; show so many (16)",
        set!(options, value => options.choose(Mode::HotKeys(number(value).max(1) as usize))),
    ),
    flag(
        &["--stat"],
        "Statistics, a line each second",
        set!(options =>
        options.choose(Mode::Statistics)),
    ),
    flag(
        &["--latency"],
        "How long a PING takes: on a terminal until Ctrl-C, else for a second",
        set!(options =>
        options.choose(Mode::Latency)),
    ),
    flag(
        &["--latency-history"],
        "The same with a line every 15 seconds, or as -i says",
        set!(options =>
        options.choose(Mode::LatencyHistory)),
    ),
    flag(
        &["--latency-dist"],
        "The same as a colored spectrum",
        set!(options =>
        options.choose(Mode::LatencySpectrum)),
    ),
    flag(&["--mono"], "A spectrum without colors", set!(options => options.monochrome = true)),
    value(
        &["--intrinsic-latency"],
        "seconds",
        "How long this machine keeps a process waiting",
        set!(options, value =>
        options.choose(Mode::IntrinsicLatency(number(value)))),
    ),
    value(
        &["--lru-test"],
        "keys",
        "Load of a cache in which a fifth of the keys is asked for most",
        set!(options, value =>
        options.choose(Mode::CacheTest(number(value)))),
    ),
    flag(
        &["--pipe"],
        "Send standard input as it is, and count the answers",
        set!(options =>
        options.choose(Mode::Pipe)),
    ),
    value(
        &["--pipe-timeout"],
        "seconds",
        "How long --pipe waits for an answer at the end (30; 0: \
         without end)",
        set!(options, value => options.pipe_timeout = number(value)),
    ),
    value(&["--rdb"], "file", "Fetch a snapshot (-: to standard output)", |options, value| {
        options.choose_snapshot(value, false)
    }),
    value(&["--functions-rdb"], "file", "The same with functions only", |options, value| {
        options.choose_snapshot(value, true)
    }),
    value(
        &["--test_hint"],
        "line",
        "Show what may follow a line that is being typed",
        set!(options, value => options.choose(Mode::Hint(text(value)))),
    ),
    flag(
        &["--replica", "--slave"],
        "Show the commands that a primary sends to its replicas",
        set!(options =>
        options.choose(Mode::Replica)),
    ),
];
