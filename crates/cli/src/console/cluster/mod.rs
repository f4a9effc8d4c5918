//! `--cluster`: makes, checks, repairs, grows and shrinks whole clusters.
//!
//! [`Cluster`] is what is known of the nodes; [`nodes`] reads it from them. Each command has a
//! module of its own; `moving.rs` moves one slot with its keys for all of them. [`Manager`] has the
//! options, and says what is done: scripts look for these texts, so they are redis-cli's.
//!
//! Everything goes through commands that any node of Redis and Valkey knows.

mod backup;
mod check;
mod config;
mod create;
mod doctor;
mod downgrade;
mod every;
mod evictions;
mod fix;
mod import;
mod limits;
mod manifest;
mod members;
mod meter;
mod moving;
mod nodes;
pub(crate) mod options;
mod owners;
mod plan;
mod rebalance;
mod recover;
mod released;
mod replicas;
mod report;
mod reshard;
mod restore;
mod status;
mod unreachable;
mod values;
mod verify;
mod voters;
pub(crate) mod watch;
mod whole;

use std::cell::RefCell;
use std::io::IsTerminal as _;
use std::time::Duration;

use nodes::Cluster;
use options::{Call, ClusterOptions};
use report::Report;

use tessera_admin::{Query, Refusal};
use tessera_client::cluster::{Connector, LinkError};
use tessera_client::{Reply, info_field};

use super::options::{Options, number, text};
use super::session::{Failure, Session};
use super::{Names, arguments, help, input, password, screen};

/// A subcommand with its arity and its help.
struct Subcommand {
    name: &'static str,
    /// How many words it takes; negative: at least so many.
    arity: isize,
    words: &'static str,
    help: &'static str,
    run: fn(&mut Manager, &[Vec<u8>]) -> Result<(), Failure>,
}

/// How long a node may take to reply, for those who want to know what is wrong.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

const NODE: &str = "host:port";

/// The subcommands that print JSON themselves. All others end with a [`Report`].
const HAVE_OWN_JSON: [&str; 9] =
    ["config", "restore", "status", "doctor", "watch", "verify", "plan", "apply", "help"];

static SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "status",
        arity: 0,
        words: NODE,
        help: "Show the nodes, what they do, and what to do about them",
        run: status::run,
    },
    Subcommand {
        name: "doctor",
        arity: 0,
        words: NODE,
        help: "Look for what clusters fail by",
        run: doctor::run,
    },
    Subcommand {
        name: "watch",
        arity: 0,
        words: NODE,
        help: "Show the nodes, what moves and what happens, until you press q",
        run: watch::run,
    },
    Subcommand {
        name: "verify",
        arity: 0,
        words: NODE,
        help: "Run clients, and look for lost writes, stale reads and other anomalies in what they \
               were told. --duration, --clients, --keys, --transactions",
        run: verify::run,
    },
    Subcommand {
        name: "plan",
        arity: 0,
        words: "action ...",
        help: plan::HELP,
        run: |manager, words| plan::run(manager, words, false),
    },
    Subcommand {
        name: "apply",
        arity: 0,
        words: "action ...",
        help: "Do what plan shows, after a question. The same command goes on after Ctrl-C or a \
               failure. --cluster-yes, --cluster-simulate, --cluster-allow-durability-loss, \
               and all options of plan",
        run: |manager, words| plan::run(manager, words, true),
    },
    Subcommand {
        name: "create",
        arity: -1,
        words: "host:port ...",
        help: "Make a cluster of new nodes. --cluster-replicas, --cluster-yes",
        run: create::run,
    },
    Subcommand {
        name: "check",
        arity: -1,
        words: NODE,
        help: "Look for open slots, slots without owner, and nodes that disagree. \
               --cluster-search-multiple-owners",
        run: |manager, words| check::run(manager, words, false),
    },
    Subcommand {
        name: "info",
        arity: -1,
        words: NODE,
        help: "Count keys, slots and replicas",
        run: |manager, words| {
            let mut cluster = manager.load(words)?;
            manager.show_summary(&mut cluster)
        },
    },
    Subcommand {
        name: "fix",
        arity: -1,
        words: NODE,
        help: "Repair what check finds. --cluster-search-multiple-owners, \
               --cluster-fix-with-unreachable-masters, --cluster-replace, \
               --cluster-allow-durability-loss",
        run: |manager, words| check::run(manager, words, true),
    },
    Subcommand {
        name: "recover",
        arity: -1,
        words: NODE,
        help: "Continue with the surviving nodes when the majority is gone for good, after showing \
               what may be lost. --cluster-yes, --cluster-simulate",
        run: recover::run,
    },
    Subcommand {
        name: "reshard",
        arity: -1,
        words: NODE,
        help: "Move slots to a node. --cluster-from, --cluster-to, --cluster-slots, --cluster-yes, \
               --cluster-timeout, --cluster-pipeline, --cluster-replace, \
               --cluster-use-atomic-slot-migration, --cluster-allow-durability-loss",
        run: reshard::run,
    },
    Subcommand {
        name: "rebalance",
        arity: -1,
        words: NODE,
        help: "Give all nodes their shares of the slots. --cluster-weight, \
               --cluster-use-empty-masters, --cluster-threshold, --cluster-simulate, \
               --cluster-timeout, --cluster-pipeline, --cluster-replace, \
               --cluster-use-atomic-slot-migration, --cluster-allow-durability-loss",
        run: rebalance::run,
    },
    Subcommand {
        name: "add-node",
        arity: 2,
        words: "new-host:port host:port",
        help: "Add a new node to a cluster. --cluster-slave, --cluster-master-id",
        run: members::add,
    },
    Subcommand {
        name: "del-node",
        arity: 2,
        words: "host:port id",
        help: "Take a node without slots out of its cluster",
        run: members::remove,
    },
    Subcommand {
        name: "call",
        arity: -2,
        words: "host:port command ...",
        help: "Run a command on all nodes. --cluster-only-masters, --cluster-only-replicas",
        run: every::call,
    },
    Subcommand {
        name: "config",
        arity: -2,
        words: "host:port action ...",
        help: config::HELP,
        run: config::run,
    },
    Subcommand {
        name: "set-timeout",
        arity: 2,
        words: "host:port ms",
        help: "Set cluster-node-timeout on all nodes. --cluster-only-masters, \
               --cluster-only-replicas",
        run: every::set_timeout,
    },
    Subcommand {
        name: "import",
        arity: 1,
        words: NODE,
        help: "Take the keys over from a server outside of the cluster. --cluster-from, \
               --cluster-from-user, --cluster-from-pass, --cluster-from-askpass, --cluster-copy, \
               --cluster-replace, --pattern",
        run: import::run,
    },
    Subcommand {
        name: "backup",
        arity: 2,
        words: "host:port directory",
        help: "Fetch the snapshots of all primaries, as one cut of the cluster",
        run: backup::run,
    },
    Subcommand {
        name: "restore",
        arity: 2,
        words: "host:port directory|file",
        help: "Load a backup or an RDB file into a cluster of any number of shards. The same \
               command finishes an interrupted restore. --cluster-replace, --cluster-timeout, \
               --cluster-simulate",
        run: restore::run,
    },
    Subcommand {
        name: "help",
        arity: 0,
        words: "",
        help: "Show this list. With the name of a command, show its options",
        run: |manager, words| {
            screen::print(match words.first() {
                _ if manager.wants_json() => usage_json(),
                Some(name) => help_on(manager.names, &text(name)),
                None => usage(),
            });
            Ok(())
        },
    },
];

/// Does what `--cluster` asks for.
pub(crate) fn run(mut options: Options, call: Call) -> Result<(), Failure> {
    let Some(subcommand) = SUBCOMMANDS.iter().find(|one| one.name == call.name) else {
        let mut why = "Unknown --cluster subcommand".to_owned();
        // Under the names of other clients the text stays theirs.
        if options.names.product == "Tessera" {
            let known: Vec<&str> = SUBCOMMANDS.iter().map(|one| one.name).collect();
            why.push_str(&format!(". The subcommands are: {}", known.join(", ")));
        }
        return Err(Failure::Said(why));
    };
    let words = arguments(&options, call.words)?;
    let (count, arity) = (words.len(), subcommand.arity);
    // Where none is needed, more do no harm.
    if (arity > 0 && count != arity as usize) || (arity < 0 && count < arity.unsigned_abs()) {
        let why = "[ERR] Wrong number of arguments for specified --cluster sub command";
        return Err(Failure::Said(why.to_owned()));
    }
    if let Some(why) = limits::refusal(&options, subcommand.name, &words) {
        if options.output.format.is_json() {
            screen::print(format!("{:#}\n", serde_json::json!({ "ok": false, "problems": [why] })));
        }
        return Err(Failure::Said(why));
    }
    let names = options.names;
    if options.cluster_options.asks_from_password {
        let password = password::ask("Please input import source node password: ")?;
        options.cluster_options.from_password = Some(password);
    }
    options.cluster_options.yes |= names.variable("CLUSTER_YES").is_some_and(|value| value == "1");
    let is_plain = std::env::var("TERM").is_ok_and(|term| term == "dumb");
    let mut manager = Manager {
        names,
        options: options.cluster_options.clone(),
        has_colours: std::io::stdout().is_terminal() && !is_plain,
        is_verbose: options.verbose,
        expects_faults: false,
        asks_failed_nodes: false,
        report: RefCell::default(),
        connecting: options,
    };
    let outcome = (subcommand.run)(&mut manager, &words);
    if manager.wants_json() && !HAVE_OWN_JSON.contains(&subcommand.name) {
        report::print(&mut manager, subcommand.name, &words, &outcome);
    }
    outcome
}

/// The list of subcommands, for programs.
fn usage_json() -> String {
    let describe = |Subcommand { name, words, help, .. }: &Subcommand| serde_json::json!({ "name": name, "arguments": words, "help": help });
    format!("{:#}\n", SUBCOMMANDS.iter().map(describe).collect::<serde_json::Value>())
}

/// The list of subcommands.
fn usage() -> String {
    let mut text = "Cluster Manager Commands:\n".to_owned();
    for Subcommand { name, words, help, .. } in SUBCOMMANDS {
        help::explain(&mut text, format!("{name} {words}").trim_end(), help);
    }
    text.push_str(
        "\nAny node of the cluster will do as host:port; host and port may be two words.\n\
         With --json, standard output is JSON and all other text goes to standard error.\n",
    );
    text
}

/// The help of one subcommand, with each option that its text names. An unknown name gets the list.
pub(crate) fn help_on(names: Names, name: &str) -> String {
    let find = |name: &str| SUBCOMMANDS.iter().find(|one| one.name == name && name != "help");
    let Some(Subcommand { words, help, .. }) = find(name) else { return usage() };
    let call = if names.product == "Tessera" { "" } else { " --cluster" };
    let mut text = format!("Usage: {}{call} {name} {words} [OPTIONS]\n\n", names.program);
    help::explain(&mut text, name, help.split(". --").next().unwrap_or(help));
    text.push_str("\nOptions:\n");
    let inherited = if name == "apply" { plan::HELP } else { "" };
    let named = || help.split([' ', ',']).chain(inherited.split([' ', ',']));
    let own = options::CLUSTER
        .iter()
        .chain(super::table::MODES)
        .filter(|one| named().any(|word| word == one.names[0]));
    own.for_each(|choice| help::explain_choice(&mut text, choice));
    help::explain(&mut text, "--json", "Print JSON, and all other text to standard error");
    let common = ["-a", "--user", "--askpass", "--tls", "--cacert", "--cert", "--key"];
    let connecting = super::table::CONNECTION.iter().chain(super::table::ENCRYPTION);
    let connecting = connecting.filter(|one| one.names.iter().any(|name| common.contains(name)));
    connecting.for_each(|choice| help::explain_choice(&mut text, choice));
    text
}

/// The kind of a message, which decides its colour.
#[derive(Clone, Copy)]
enum Tone {
    Step,
    Good,
    Warning,
    Bad,
}

/// The options, and the voice.
struct Manager {
    names: Names,
    options: ClusterOptions,
    has_colours: bool,
    is_verbose: bool,
    /// The subcommand reports nodes that do not reply itself.
    expects_faults: bool,
    /// It also asks the nodes that the first one does not reach, since they may run.
    asks_failed_nodes: bool,
    report: RefCell<Report>,
    /// How to connect to a node.
    connecting: Options,
}

impl Manager {
    /// A session with a node.
    fn connect(&self, host: &str, port: u16) -> Result<Session, Failure> {
        connect(&self.connecting, host, port)
    }

    /// The normal port of the node behind a proxy address. Any other address is returned as it is,
    /// and so is one that does not reply.
    fn resolve_proxy(&self, (host, port): (String, u16)) -> (String, u16) {
        let mut connecting = self.connecting.clone();
        connecting.reply_timeout = Some(REPLY_TIMEOUT);
        connecting.connect_timeout.get_or_insert(REPLY_TIMEOUT);
        let info =
            connect(&connecting, &host, port).and_then(|mut it| it.ask(&["INFO", "cluster"]));
        info.ok().and_then(|info| node_behind_proxy(&info.text()?, &host)).unwrap_or((host, port))
    }

    /// All nodes of the cluster that a node belongs to.
    fn load(&mut self, words: &[Vec<u8>]) -> Result<Cluster, Failure> {
        let (host, port) = place(words)?;
        Cluster::load(self, &host, port)
    }

    /// The same. Without a word it is the server of the connection's options.
    /// Nodes that do not reply soon are left out: this is for clusters that have problems.
    fn load_or_default(&mut self, words: &[Vec<u8>]) -> Result<Cluster, Failure> {
        self.limit_waits();
        if !words.is_empty() {
            return self.load(words);
        }
        let (host, port) = (self.connecting.host.clone(), self.connecting.port);
        Cluster::load(self, &host, port)
    }

    /// From now on nodes that do not reply soon count as gone.
    fn limit_waits(&mut self) {
        self.expects_faults = true;
        self.connecting.reply_timeout = Some(REPLY_TIMEOUT);
        self.connecting.connect_timeout.get_or_insert(REPLY_TIMEOUT);
    }

    /// Whether a line may change while people look at it.
    fn shows_progress(&self) -> bool {
        self.has_colours && !self.wants_json()
    }

    /// Whether programs read the output.
    fn wants_json(&self) -> bool {
        self.connecting.output.format.is_json()
    }

    /// Shows a line, or several.
    fn say(&self, tone: Tone, text: &str) {
        if matches!(tone, Tone::Bad) {
            self.report.borrow_mut().note_problem(text);
        }
        let colour = match tone {
            Tone::Step => "29",
            Tone::Good => "32",
            Tone::Warning => "33",
            Tone::Bad => "31",
        };
        match self.has_colours {
            true => self.print(format!("\x1b[{colour};1m{text}\n\x1b[0m")),
            false => self.print(format!("{text}\n")),
        }
    }

    /// Shows text for people: on standard error, if programs read standard output.
    fn print(&self, text: impl AsRef<[u8]>) {
        match self.wants_json() {
            true => eprint!("{}", String::from_utf8_lossy(text.as_ref())),
            false => screen::print(text.as_ref()),
        }
    }

    /// Says what is done now.
    fn step(&self, text: &str) {
        self.say(Tone::Step, &format!(">>> {text}"));
    }

    /// Says what is well.
    fn ok(&self, text: &str) {
        self.say(Tone::Good, &format!("[OK] {text}"));
    }

    fn warn(&self, text: &str) {
        self.say(Tone::Warning, &format!("*** {text}"));
    }

    /// Says why it does not go on.
    fn fail<T>(&self, text: &str) -> Result<T, Failure> {
        self.say(Tone::Bad, text);
        Err(Failure::Silent)
    }

    /// Asks for a `yes`. `always`: even if nothing should be asked.
    fn confirm(&self, question: &str, always: bool) -> Result<bool, Failure> {
        if self.options.yes && !always {
            return Ok(true);
        }
        let answer = self.ask(&format!("{question} (type 'yes' to accept): "))?;
        Ok(answer.is_some_and(|answer| answer.starts_with("yes")))
    }

    /// Asks something; `None`: nobody will answer any more.
    fn ask(&self, question: &str) -> Result<Option<String>, Failure> {
        self.print(question);
        Ok(input::answer()?.map(|line| text(&line).trim().to_owned()))
    }
}

/// A session with a node, in RESP2 and database 0.
fn connect(connecting: &Options, host: &str, port: u16) -> Result<Session, Failure> {
    let mut session = session(connecting, host, port)?;
    match session.connect() {
        Err(Failure::Said(why)) if session.is_connected() => {
            Err(Failure::Said(format!("{why} (node {host}:{port})")))
        }
        connected => connected.map(|()| session),
    }
}

/// The same, not connected yet.
fn session(connecting: &Options, host: &str, port: u16) -> Result<Session, Failure> {
    let mut options = connecting.clone();
    (options.socket, options.database, options.protocol) = (None, 0, Some(2));
    let mut session = Session::new(options)?;
    session.move_to(host.to_owned(), port);
    Ok(session)
}

/// How to connect to any node with these options.
pub(crate) fn connector(options: &Options) -> Result<Connector, Failure> {
    Ok(Connector {
        user: options.user.clone(),
        password: options.password.clone(),
        reply_timeout: options.reply_timeout,
        product: options.names.product,
        ..Connector::new(Session::new(options.clone())?.connect_options().clone())
    })
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Failure {
        match error {
            LinkError::Broken(fault) => Failure::Broken(fault),
            error => Failure::Said(error.to_string()),
        }
    }
}

impl Query for Session {
    type Error = Failure;

    fn ask(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        Session::ask(self, words)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Said(refusal.to_string())
    }
}

/// The normal port that the INFO of a proxy port at `host` names. The node's own IP comes first,
/// since `host` may be a load balancer.
fn node_behind_proxy(info: &str, host: &str) -> Option<(String, u16)> {
    let (ip, port) = read_place(info_field(info, "proxy_node_address")?.as_bytes())?;
    Some((if ip.is_empty() { host.to_owned() } else { ip }, port))
}

/// Host and port, in one word or in two.
fn place(words: &[Vec<u8>]) -> Result<(String, u16), Failure> {
    let found = match words {
        [both] => read_place(both),
        [host, port, ..] => u16::try_from(number(port)).ok().map(|port| (text(host), port)),
        [] => None,
    };
    found.filter(|(host, port)| !host.is_empty() && *port != 0).ok_or_else(|| {
        Failure::Said(
            "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) \
             or space separated IP and port (ie. 120.0.0.1 7000)"
                .to_owned(),
        )
    })
}

/// `host:port`, with or without `@bus`. A URI is none: its password would pass for the port.
fn read_place(word: &[u8]) -> Option<(String, u16)> {
    let word = text(word);
    let word = word.split('@').next().filter(|word| !word.contains("://"))?;
    let (host, port) = word.rsplit_once(':')?;
    Some((host.to_owned(), u16::try_from(number(port.as_bytes())).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_one_word_or_two() {
        let read = |line: &str| place(&line.split(' ').map(|word| word.into()).collect::<Vec<_>>());
        for line in ["a:7", "a 7", "a:7@17"] {
            assert_eq!(read(line).expect(line), ("a".to_owned(), 7));
        }
        assert_eq!(read("::1:7").expect("IPv6"), ("::1".to_owned(), 7));
        for line in ["a", "a:", ":7", "a x", "a:70000"] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
