//! `--cluster`: makes, checks, repairs, grows and shrinks whole clusters.
//!
//! The operations are in [`tessera_admin::ops`]. This folder reads their arguments, asks the
//! questions and shows the results. Scripts look for these texts, so they are redis-cli's.
//!
//! Everything goes through commands that any node of Redis and Valkey knows.

mod check;
mod config;
mod create;
mod doctor;
mod entry;
mod every;
mod import;
mod list_backups;
mod maintain;
mod meter;
mod operator;
pub(crate) mod options;
mod plan;
mod report;
mod reshard;
mod restore;
mod status;
mod unused_options;
mod verify;
pub(crate) mod watch;

use std::cell::RefCell;
use std::io::{self, IsTerminal as _};

use meter::Meter;
use options::{Call, ClusterOptions};
use report::Report;

use tessera_admin::ops::nodes::{self, LiveCluster, read_place};
use tessera_admin::ops::{Context, Place, backup, members, rebalance, recover};
use tessera_client::cluster::{Connector, LinkError};

use super::options::{Options, number, path, text};
use super::session::{Failure, Session};
use super::stop::Stop;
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

const NODE: &str = "host:port";

/// The subcommands that print JSON themselves. All others end with a [`Report`].
const HAVE_OWN_JSON: [&str; 10] = [
    "config",
    "list-backups",
    "restore",
    "status",
    "doctor",
    "watch",
    "verify",
    "plan",
    "apply",
    "help",
];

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
        name: "init",
        arity: 0,
        words: "directory host ...",
        help: "Write configuration, certificates and secrets for a cluster on these hosts",
        // It has its own options, so `cluster_main` runs it.
        run: |manager, _| manager.fail("[ERR] Run this command as `tessera cluster init`."),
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
        run: |manager, words| Ok(recover::run(&manager.context(), &place(words)?)?),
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
        run: |manager, words| Ok(rebalance::run(&manager.context(), &place(words)?)?),
    },
    Subcommand {
        name: "add-node",
        arity: 2,
        words: "new-host:port host:port",
        help: "Add a new node to a cluster. --cluster-slave, --cluster-master-id",
        run: |manager, words| {
            Ok(members::add(&manager.context(), &place(&words[1..])?, place(&words[..1])?)?)
        },
    },
    Subcommand {
        name: "del-node",
        arity: 2,
        words: "host:port id",
        help: "Take a node without slots out of its cluster",
        run: |manager, words| {
            Ok(members::remove(&manager.context(), &place(&words[..1])?, text(&words[1]))?)
        },
    },
    Subcommand {
        name: "drain",
        arity: 2,
        words: "host:port node",
        help: "Have autopilot empty a node, given by its address or the start of its id, or all \
               nodes of a host, so that they can be removed. --cancel, --cluster-timeout",
        run: maintain::drain,
    },
    Subcommand {
        name: "resize",
        arity: -4,
        words: "host:port shards replicas node ...",
        help: "Have autopilot fit this shape on the listed nodes and drain all others, or else \
               restore the earlier shape. --cluster-timeout",
        run: maintain::resize,
    },
    Subcommand {
        name: "restart",
        arity: 1,
        words: NODE,
        help: "Restart or upgrade all nodes through your program, one at a time, while the cluster \
               can spare each. --exec, --at-once, --cluster-timeout",
        run: maintain::restart,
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
        words: "host:port place",
        help: "Fetch the snapshots of all primaries, as one cut of the cluster, into a directory \
               or s3://bucket/prefix. --keep, --accept-fewer-keys, --instance-credentials",
        run: |manager, words| {
            Ok(backup::run(&manager.context(), &place(&words[..1])?, &path(&words[1]))?)
        },
    },
    Subcommand {
        name: "list-backups",
        arity: 1,
        words: "place",
        help: "List the backups in a directory or at s3://bucket/prefix, with their times, keys \
               and sizes. It needs no cluster. --instance-credentials",
        run: list_backups::run,
    },
    Subcommand {
        name: "restore",
        arity: 2,
        words: "host:port place|file",
        help: "Load a backup or an RDB file, local or at s3://bucket/prefix, into a cluster of any \
               number of shards. Of dated backups it takes the newest complete one. The same \
               command finishes an interrupted restore. --cluster-replace, --cluster-timeout, \
               --cluster-simulate, --settings, --instance-credentials",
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
    let mut words = arguments(&options, call.words)?;
    entry::complete(&options, subcommand.name, &mut words);
    let (count, arity) = (words.len(), subcommand.arity);
    // Where none is needed, more do no harm.
    if (arity > 0 && count != arity as usize) || (arity < 0 && count < arity.unsigned_abs()) {
        let why = "[ERR] Wrong number of arguments for specified --cluster sub command";
        return Err(Failure::Said(why.to_owned()));
    }
    let checked = unused_options::check(&options, subcommand.name, &words);
    for warning in checked.iter().flatten() {
        eprintln!("{warning}");
    }
    let connector = match checked {
        Err(why) => Err(Failure::Said(why)),
        Ok(_) if subcommand.name == "verify" => {
            connector(&options).map_err(|why| Failure::NoVerdict(why.to_string()))
        }
        Ok(_) => connector(&options),
    };
    if let Err(why) = &connector
        && options.output.format.is_json()
    {
        let report = serde_json::json!({ "ok": false, "problems": [why.to_string()] });
        screen::print(format!("{report:#}\n"));
    }
    let connector = connector?;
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
        redraws_errors: io::stderr().is_terminal() && !is_plain,
        connector,
        meter: Meter::default(),
        stop: RefCell::default(),
        report: RefCell::default(),
        connecting: options,
    };
    let outcome = match (subcommand.run)(&mut manager, &words) {
        Err(Failure::Blocked(why)) => manager.fail(&why),
        outcome => outcome,
    };
    manager.meter.end_line();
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
    let common = ["--options", "-a", "--user", "--askpass", "--tls", "--cacert", "--cert", "--key"];
    let connecting = super::table::CONNECTION.iter().chain(super::table::ENCRYPTION);
    let connecting = connecting.filter(|one| one.names.iter().any(|name| common.contains(name)));
    connecting.for_each(|choice| help::explain_choice(&mut text, choice));
    text
}

/// The kind of a message, which decides its color.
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
    /// A line on standard error may change.
    redraws_errors: bool,
    connector: Connector,
    meter: Meter,
    /// Set once Ctrl-C no longer ends the process at once.
    stop: RefCell<Option<Stop>>,
    report: RefCell<Report>,
    /// All options of the command line.
    connecting: Options,
}

impl Manager {
    fn context(&self) -> Context<'_> {
        Context::new(self.connector.clone(), &self.options.ops, self)
    }

    fn resolve_proxy(&self, place: Place) -> Place {
        nodes::resolve_proxy(&self.context(), place)
    }

    /// The node that the words name, or else the server of the connection's options.
    fn place_or_default(&self, words: &[Vec<u8>]) -> Result<Place, Failure> {
        match words {
            [] => Ok((self.connecting.host.clone(), self.connecting.port)),
            words => place(words),
        }
    }

    /// All nodes of the cluster that a node belongs to.
    fn load(&self, words: &[Vec<u8>]) -> Result<LiveCluster, Failure> {
        Ok(LiveCluster::load(&self.context(), &place(words)?)?)
    }

    /// Prints the result for programs, with its fields sorted.
    fn print_json(&self, result: impl serde::Serialize) {
        self.meter.end_line();
        screen::print(format!("{:#}\n", serde_json::json!(result)));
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
        self.meter.end_line();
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
    fn confirm(&self, question: &str, always: bool) -> io::Result<bool> {
        if self.options.yes && !always {
            return Ok(true);
        }
        let answer = self.ask(&format!("{question} (type 'yes' to accept): "))?;
        Ok(answer.is_some_and(|answer| answer.starts_with("yes")))
    }

    /// Asks something; `None`: nobody will answer any more.
    fn ask(&self, question: &str) -> io::Result<Option<String>> {
        self.print(question);
        Ok(input::answer()?.map(|line| text(&line).trim().to_owned()))
    }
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
