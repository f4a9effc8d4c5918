//! The options of `tessera bench`: redis-benchmark's, those of the client for connecting, and some
//! that only we have.

use std::path::PathBuf;
use std::time::Duration;

use crate::console::Names;
use crate::console::help::{explain, explain_choice};
use crate::console::options::{Choice, Options, UsageError, decimal, number, path, seconds, text};
use crate::console::table::{CONNECTION, ENCRYPTION, flag, set, value};
use tessera_load::Roles;

/// Requests of a test, unless the options say more.
const REQUESTS: u64 = 100_000;

/// How results are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// All figures of each test, one after the other.
    Text,
    /// One line for each test.
    Quiet,
    Csv,
    Json,
    Table,
}

/// How often each key is asked for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Spread {
    Uniform,
    /// By Zipf's law with this exponent.
    Zipf(f64),
    /// The first key gets this part of the requests.
    Hot(f64),
    /// Each in turn.
    Turns,
}

/// The options given on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    /// Where and how to connect.
    pub(crate) server: Options,
    /// A second server to compare with.
    pub(crate) other: Option<String>,
    pub(crate) connections: usize,
    /// `None`: as many as there are in the time.
    pub(crate) requests: Option<u64>,
    pub(crate) duration: Option<Duration>,
    pub(crate) warm_up: Duration,
    /// The smallest and the largest value, in bytes.
    pub(crate) sizes: (usize, usize),
    /// `None`: as many as are good.
    pub(crate) threads: Option<usize>,
    pub(crate) in_cluster: bool,
    pub(crate) roles: Roles,
    pub(crate) is_tracked: bool,
    pub(crate) reconnects: bool,
    /// How many keys there are; `None`: one.
    pub(crate) space: Option<u64>,
    pub(crate) spread: Spread,
    pub(crate) pipeline: usize,
    /// Decimal places of a latency in milliseconds.
    pub(crate) decimals: usize,
    pub(crate) form: Form,
    pub(crate) plot: Option<PathBuf>,
    pub(crate) is_endless: bool,
    /// Names of tests; `None`: the usual ones.
    pub(crate) tests: Option<Vec<String>>,
    pub(crate) is_idle: bool,
    pub(crate) appends_input: bool,
    /// Requests a second.
    pub(crate) rate: Option<f64>,
    /// Requests are due at fixed times, whatever the server does.
    pub(crate) is_open_loop: bool,
    /// Numbers before commands are weights.
    pub(crate) is_mixed: bool,
    pub(crate) seed: Option<u64>,
    pub(crate) functions: usize,
    pub(crate) function_keys: usize,
    /// The command with its arguments.
    pub(crate) words: Vec<Vec<u8>>,
}

/// The result of parsing the command line.
#[derive(Debug)]
pub(crate) enum Parsed {
    Run(Box<Wanted>),
    Help,
    Version,
}

impl Wanted {
    /// The default options.
    pub(crate) fn new(names: Names) -> Wanted {
        Wanted {
            server: Options::new(names, false),
            other: None,
            connections: 50,
            requests: None,
            duration: None,
            warm_up: Duration::ZERO,
            sizes: (3, 3),
            threads: None,
            in_cluster: false,
            roles: Roles::Primaries,
            is_tracked: false,
            reconnects: false,
            space: None,
            spread: Spread::Uniform,
            pipeline: 1,
            decimals: 3,
            form: Form::Text,
            plot: None,
            is_endless: false,
            tests: None,
            is_idle: false,
            appends_input: false,
            rate: None,
            is_open_loop: false,
            is_mixed: false,
            seed: None,
            functions: 10,
            function_keys: 1,
            words: Vec::new(),
        }
    }

    /// Reads the command line, on top of the options file if there is one.
    pub(crate) fn parse_with_file(mut self, args: &[Vec<u8>]) -> Result<Parsed, UsageError> {
        match self.clone().parse(args)? {
            Parsed::Run(given) if self.server.read_file(&given.server)? => self.parse(args),
            parsed => Ok(parsed),
        }
    }

    /// Reads the command line.
    pub(crate) fn parse(mut self, args: &[Vec<u8>]) -> Result<Parsed, UsageError> {
        let mut words = args.iter().enumerate();
        while let Some((at, word)) = words.next() {
            match word.as_slice() {
                b"--help" => return Ok(Parsed::Help),
                b"-v" | b"--version" => return Ok(Parsed::Version),
                b"--" => {
                    self.words = args[at + 1..].to_vec();
                    break;
                }
                word if !word.starts_with(b"-") => {
                    self.words = args[at..].to_vec();
                    break;
                }
                _ => {}
            }
            let missing = || {
                let word = crate::console::secrets::option_name(word);
                UsageError::UnrecognizedByBench(word.to_string())
            };
            let own = find(OWN.iter().flat_map(|(_, choices)| *choices), word);
            let shared = find(CONNECTION.iter().chain(ENCRYPTION), word);
            let name = own.map(|one| one.value).or(shared.map(|one| one.value));
            let value = match name.ok_or_else(missing)? {
                "" => b"".as_slice(),
                _ => words.next().ok_or_else(missing)?.1,
            };
            match (own, shared) {
                (Some(choice), _) => (choice.set)(&mut self, value)?,
                (None, Some(choice)) => {
                    self.server.given.push(choice.names[0]);
                    (choice.set)(&mut self.server, value)?;
                }
                (None, None) => {}
            }
        }
        self.check()?;
        Ok(Parsed::Run(Box::new(self)))
    }

    fn check(&mut self) -> Result<(), UsageError> {
        match (self.requests, self.duration) {
            (Some(_), Some(_)) => {
                return Err(UsageError::Exclusive("-n and --duration"));
            }
            (None, None) => self.requests = Some(REQUESTS),
            _ => {}
        }
        if self.is_open_loop && self.rate.is_none() {
            return Err(UsageError::NoRate);
        }
        if self.other.is_some() && matches!(self.form, Form::Text | Form::Quiet) {
            self.form = Form::Table;
        }
        Ok(())
    }

    fn set_sizes(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let sizes = text(value);
        let (least, most) = sizes.split_once('-').unwrap_or((&sizes, &sizes));
        let size = |text: &str| number(text.as_bytes()).clamp(0, 1 << 30) as usize;
        self.sizes = (size(least), size(most).max(size(least)));
        Ok(())
    }

    fn set_roles(&mut self, value: &[u8]) -> Result<(), UsageError> {
        self.roles = match value {
            b"no" => Roles::Primaries,
            b"yes" => Roles::Replicas,
            b"all" => Roles::All,
            _ => return Err(UsageError::NotOneOf { option: "--rfr", values: "no, yes, all" }),
        };
        Ok(())
    }

    fn set_spread(&mut self, value: &[u8]) -> Result<(), UsageError> {
        let value = text(value);
        let (name, amount) = value.split_once(':').unwrap_or((&value, ""));
        let or = |usual: f64| if amount.is_empty() { usual } else { decimal(amount.as_bytes()) };
        self.spread = match name {
            "uniform" => Spread::Uniform,
            "zipf" => Spread::Zipf(or(1.0)),
            "hot" => Spread::Hot(or(0.5)),
            _ => {
                return Err(UsageError::NotOneOf {
                    option: "--distribution",
                    values: "uniform, zipf, hot",
                });
            }
        };
        Ok(())
    }

    fn set_tests(&mut self, value: &[u8]) -> Result<(), UsageError> {
        self.tests = Some(text(value).to_lowercase().split(',').map(str::to_owned).collect());
        Ok(())
    }
}

/// The option with this name.
fn find<'a, O>(mut all: impl Iterator<Item = &'a Choice<O>>, word: &[u8]) -> Option<&'a Choice<O>> {
    all.find(|choice| choice.names.iter().any(|name| name.as_bytes() == word))
}

/// A count that is at least one.
fn count(value: &[u8]) -> usize {
    number(value).max(1) as usize
}

/// All options that are not the client's, too.
static OWN: &[(&str, &[Choice<Wanted>])] =
    &[("The load", LOAD), ("Keys and values", CONTENT), ("Clusters", CLUSTER), ("Output", OUTPUT)];

static LOAD: &[Choice<Wanted>] = &[
    value(&["-t"], "tests", "Only these tests, such as set,get,lrange_100", Wanted::set_tests),
    value(
        &["-c"],
        "number",
        "Connections (50)",
        set!(wanted, value => wanted.connections = count(value)),
    ),
    value(
        &["-n"],
        "number",
        "Requests of each test (100000)",
        set!(wanted, value => wanted.requests = Some(count(value) as u64)),
    ),
    value(
        &["--duration"],
        "seconds",
        "How long each test takes, instead of -n",
        set!(wanted, value => wanted.duration = Some(seconds(value))),
    ),
    value(
        &["--warmup"],
        "seconds",
        "Make the load for so long before it is measured",
        set!(wanted, value => wanted.warm_up = seconds(value)),
    ),
    value(
        &["-P"],
        "number",
        "Requests that a connection sends at once (1)",
        set!(wanted, value => wanted.pipeline = count(value)),
    ),
    value(
        &["--threads"],
        "number",
        "Threads that make the load (1; for a cluster one for each node, as far as there are \
         processors)",
        set!(wanted, value => wanted.threads = Some(count(value))),
    ),
    value(
        &["--rps"],
        "number",
        "At most so many requests a second, over all connections",
        set!(wanted, value => wanted.rate = Some(decimal(value)).filter(|rate| *rate > 0.0)),
    ),
    flag(
        &["--open-loop"],
        "Exactly as many as --rps says, at fixed times. A request that is late, since the server \
         was slow to answer the one before it, is measured from when it was due",
        set!(wanted => wanted.is_open_loop = true),
    ),
    flag(
        &["--mix"],
        "The command line has several commands with ';' in between. Take any of them each time; a \
         number before a command is its weight",
        set!(wanted => wanted.is_mixed = true),
    ),
    value(
        &["-k"],
        "0|1",
        "0: a new connection for each request",
        set!(wanted, value => wanted.reconnects = number(value) == 0),
    ),
    flag(
        &["--enable-tracking"],
        "Turn on client-side caching first",
        set!(wanted => wanted.is_tracked = true),
    ),
    flag(&["-l"], "Run the tests again and again", set!(wanted => wanted.is_endless = true)),
    flag(&["-I"], "Only open the connections, and wait", set!(wanted => wanted.is_idle = true)),
];

static CONTENT: &[Choice<Wanted>] = &[
    value(
        &["-r"],
        "number",
        "How many keys there are (1). __rand_int__ in a command is the number of one of them; \
         __rand_1st__ to __rand_9th__ are numbers that stay the same within a request",
        set!(wanted, value => wanted.space = u64::try_from(number(value)).ok().filter(|n| *n > 0)),
    ),
    value(
        &["--distribution"],
        "name",
        "How often each key comes: uniform; zipf, or zipf:0.9 for another exponent than 1; hot, \
         where half of the requests go to one key, or hot:0.1 for a tenth",
        Wanted::set_spread,
    ),
    flag(&["--sequential"], "Each key in turn", set!(wanted => wanted.spread = Spread::Turns)),
    value(
        &["-d"],
        "bytes",
        "Size of values (3), or a range such as 10-1000. __data__ in a command is a value",
        Wanted::set_sizes,
    ),
    flag(
        &["-x"],
        "Standard input is the last argument of the command",
        set!(wanted => wanted.appends_input = true),
    ),
    value(
        &["--dbnum"],
        "number",
        "Database (0)",
        set!(wanted, value => wanted.server.database = number(value)),
    ),
    value(
        &["--seed"],
        "number",
        "The same random keys each time",
        set!(wanted, value => wanted.seed = Some(number(value) as u64)),
    ),
    value(
        &["--num-functions"],
        "number",
        "Functions of the library that function_load loads (10)",
        set!(wanted, value => wanted.functions = count(value)),
    ),
    value(
        &["--num-keys-in-fcall"],
        "number",
        "Keys of a call of a function (1)",
        set!(wanted, value => wanted.function_keys = count(value)),
    ),
];

static CLUSTER: &[Choice<Wanted>] = &[
    flag(
        &["--cluster"],
        "Send each key to its node. {tag} in a key becomes a hash tag of a slot of the node; \
         without one, keys are tried until one belongs there",
        set!(wanted => wanted.in_cluster = true),
    ),
    value(
        &["--rfr"],
        "no|yes|all",
        "Read from replicas instead of primaries, or from both",
        Wanted::set_roles,
    ),
];

static OUTPUT: &[Choice<Wanted>] = &[
    flag(&["-q"], "One line for each test", set!(wanted => wanted.form = Form::Quiet)),
    flag(&["--csv"], "Comma-separated values", set!(wanted => wanted.form = Form::Csv)),
    flag(&["--json"], "JSON", set!(wanted => wanted.form = Form::Json)),
    flag(&["--table"], "A table in Markdown", set!(wanted => wanted.form = Form::Table)),
    value(
        &["--precision"],
        "digits",
        "Decimal places of latencies (3)",
        set!(wanted, value => wanted.decimals = number(value).clamp(0, 6) as usize),
    ),
    value(
        &["--plot"],
        "file",
        "Draw the latencies of all tests, as SVG",
        set!(wanted, value => wanted.plot = Some(path(value))),
    ),
    value(
        &["--compare"],
        "host:port",
        "Run each test on this server, too, and show both",
        set!(wanted, value => wanted.other = Some(text(value))),
    ),
    flag(&["-e"], "Has no effect: an error as answer ends the program anyway", |_, _| {
        eprintln!(
            "WARNING: -e option has no effect. We now immediately exit on error to avoid false \
             results."
        );
        Ok(())
    }),
];

/// The text of `--help`.
pub(crate) fn usage(names: Names, version: &str) -> String {
    let program = names.program;
    let mut text = format!(
        "{program} {version}\n\nUsage: {program} [OPTIONS] [--] [COMMAND [ARGUMENT ...]]\n\n\
         Without a command it runs a number of tests, which -t chooses from. Several commands with \
         ';'\nin between are one request; a number before a command repeats it.\n"
    );
    for (title, choices) in OWN {
        text.push_str(&format!("\n{title}:\n"));
        choices.iter().for_each(|choice| explain_choice(&mut text, choice));
    }
    for (title, choices) in [("Where to connect", CONNECTION), ("TLS", ENCRYPTION)] {
        text.push_str(&format!("\n{title}:\n"));
        let is_ours = |name: &&str| find(OWN.iter().flat_map(|(_, all)| *all), name.as_bytes());
        let shown =
            choices.iter().filter(|choice| !choice.names.iter().any(|n| is_ours(n).is_some()));
        shown.for_each(|choice| explain_choice(&mut text, choice));
    }
    text.push_str("\nThis program:\n");
    explain(&mut text, "--help", "Show this text");
    explain(&mut text, "--version", "Show the version");
    text.push_str(&format!(
        "\nExamples:\n  \
         {program} -t set,get -n 1000000 -r 1000000 -d 64 -q\n  \
         {program} --cluster -p 7000 -r 100000 --duration 10 get 'user:{{tag}}:__rand_int__'\n  \
         {program} --rps 20000 --open-loop --duration 30 --plot latency.svg -t get\n  \
         {program} -r 1000000 --distribution zipf --mix -- 9 get k:__rand_int__ ';' 1 set \
         k:__rand_int__ __data__\n  \
         {program} -p 6379 --compare 127.0.0.1:6380 -t set,get\n"
    ));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: Names = Names { program: "redis-benchmark", product: "Redis" };

    fn parse(line: &str) -> Result<Wanted, String> {
        let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        match Wanted::new(NAMES).parse(&words).map_err(|error| error.to_string())? {
            Parsed::Run(wanted) => Ok(*wanted),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn own_options_come_before_those_of_the_client() {
        let wanted = parse("-h host -p 7000 -c 5 -n 10 -t SET,get --tls -P 0 -a x -d 5-9 get -n 1");
        let wanted = wanted.expect("good");
        assert_eq!((wanted.server.host.as_str(), wanted.server.port), ("host", 7000));
        assert_eq!((wanted.connections, wanted.requests, wanted.pipeline), (5, Some(10), 1));
        assert_eq!(wanted.tests, Some(vec!["set".to_owned(), "get".to_owned()]));
        assert!(wanted.server.tls && wanted.server.password.is_some());
        assert_eq!((wanted.sizes, wanted.words.len()), ((5, 9), 3));
        assert_eq!(parse("-- -n 1").expect("good").words.len(), 2);
        let spread = |line| parse(line).expect("good").spread;
        assert_eq!(spread("--distribution zipf:0.8"), Spread::Zipf(0.8));
        assert_eq!(spread("--distribution hot"), Spread::Hot(0.5));
        assert_eq!(parse("--duration 0.5").expect("good").requests, None);
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for (line, complaint) in [
            ("-n", "Invalid option \"-n\" or option argument missing"),
            ("--nothing x", "Invalid option \"--nothing\" or option argument missing"),
            ("-n 1 --duration 1", "Options -n and --duration are mutually exclusive."),
            ("--open-loop get x", "--open-loop needs a rate: --rps <requests>."),
            ("--rfr some", "--rfr is one of: no, yes, all"),
            ("-u http://x", "Invalid URI scheme"),
        ] {
            assert_eq!(parse(line).expect_err(line), complaint);
        }
    }

    #[test]
    fn the_help_lists_each_option_once() {
        let text = usage(NAMES, "1.2.3");
        for name in ["-t", "-c", "-n", "-p", "--tls", "--plot"] {
            let lines = text.lines().filter(|line| line.starts_with(&format!("  {name}")));
            let lines: Vec<&str> = lines
                .filter(|line| !line[2 + name.len()..].starts_with(char::is_alphanumeric))
                .collect();
            let exact = |line: &&&str| line[2 + name.len()..].starts_with([' ', ',']);
            assert_eq!(lines.iter().filter(exact).count(), 1, "{name}: {lines:?}");
        }
    }
}
