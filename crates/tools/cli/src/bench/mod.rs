//! `tessera bench`, also under the names `redis-benchmark` and `valkey-benchmark`: load for a
//! server or a cluster, and its figures.
//!
//! The command line becomes [`options::Wanted`] and a list of [`commands::Test`]. Each test is a
//! [`Load`]; its [`Outcome`] is shown by [`report`] and [`plot`].
//!
//! The options, test names and output match redis-benchmark's, because scripts rely on them.
//! Deliberately not here: how the load is made ([`tessera_load`]).

mod commands;
mod options;
mod plot;
mod report;

use std::ffi::OsString;
use std::io::{IsTerminal as _, Read as _};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt as _;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use commands::Test;
use options::{Form, Parsed, Spread, Wanted};
use report::Measured;

use tessera_client::{Fault, Reply, auth_command, resolve};

use crate::console::options::{UsageError, text};
use crate::console::session::{Failure, Session};
use crate::console::stop::Stop;
use crate::console::{Names, find_password, screen};
use tessera_load::{
    Ask, Greeting, Load, LoadError, Node, Order, Outcome, Pace, Progress, Roles, of_slots,
    run_watched,
};

/// How long a node may take to say who serves which slots, in the middle of a load.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Failure {
        Failure::Said(error.to_string())
    }
}

impl From<UsageError> for Failure {
    fn from(error: UsageError) -> Failure {
        Failure::Said(error.to_string())
    }
}

impl From<commands::CommandError> for Failure {
    fn from(error: commands::CommandError) -> Failure {
        Failure::Said(error.to_string())
    }
}

/// The program under one of its names, with its arguments.
pub fn main_as(name: &str, args: Vec<OsString>, version: &str) -> ExitCode {
    let names = match name {
        "redis-benchmark" => Names { program: "redis-benchmark", product: "Redis" },
        "valkey-benchmark" => Names { program: "valkey-benchmark", product: "Valkey" },
        _ => Names { program: "tessera bench", product: "Tessera" },
    };
    let args: Vec<Vec<u8>> = args.into_iter().map(OsString::into_vec).collect();
    let wanted = match Wanted::new(names).parse_with_file(&args) {
        Ok(Parsed::Run(wanted)) => *wanted,
        Ok(Parsed::Help) => {
            screen::print(options::usage(names, version));
            return ExitCode::SUCCESS;
        }
        Ok(Parsed::Version) => {
            screen::print(format!("{} {version}\n", names.program));
            return ExitCode::SUCCESS;
        }
        Err(complaint) => {
            eprintln!("{complaint}\n\n{} --help lists all options.", names.program);
            return ExitCode::FAILURE;
        }
    };
    tessera_admin::raise_descriptor_limit();
    match run(wanted) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}

/// A server, or a cluster, to make the load for.
struct Target {
    /// Its name in the results.
    name: String,
    session: Session,
    nodes: Vec<Node>,
    /// The persistence settings of the nodes, as lines of a result.
    settings: String,
}

/// Does what the options ask for.
fn run(mut wanted: Wanted) -> Result<(), Failure> {
    find_password(&mut wanted.server)?;
    crate::console::fallback::choose_node(&mut wanted.server);
    if wanted.appends_input {
        let mut input = Vec::new();
        std::io::stdin().lock().read_to_end(&mut input)?;
        wanted.words.push(input);
    }
    let mut targets = vec![Target::find(&wanted, None)?];
    if let Some(other) = &wanted.other {
        targets.push(Target::find(&wanted, Some(other))?);
    }
    if wanted.is_idle {
        return idle(&wanted, &targets[0]);
    }
    if wanted.reconnects {
        eprintln!(
            "WARNING: Keepalive disabled. Each connection leaves a port behind for a minute, so \
             many requests need 'sysctl net.ipv4.tcp_tw_reuse=1'."
        );
    }
    let tests = match wanted.words.is_empty() {
        true => commands::by_name(&wanted),
        false => {
            let session = &mut targets[0].session;
            vec![commands::by_words(&wanted, |words| first_key(session, words))?]
        }
    };
    if wanted.form == Form::Csv {
        screen::print(report::csv_titles(&wanted));
    }
    let stop = Stop::at_interrupt()?;
    let mut all = Vec::new();
    loop {
        for test in &tests {
            for target in &mut targets {
                if let Some(words) = &test.preparation {
                    target.send_to_all(words)?;
                }
                target.renew(&wanted);
                let outcome = measure(&wanted, target, test, &stop);
                let outcome = outcome.map_err(|failure| target.explain(failure))?;
                let one =
                    Measured { test: test.title.clone(), server: target.name.clone(), outcome };
                show(&wanted, target, &one);
                all.push(one);
            }
            if stop.is_wanted() {
                break;
            }
        }
        if matches!(wanted.form, Form::Text | Form::Quiet) && wanted.words.is_empty() {
            screen::print("\n");
        }
        if !wanted.is_endless || stop.is_wanted() {
            break;
        }
        all.clear();
    }
    match wanted.form {
        Form::Json => screen::print(report::json_of(&all)),
        Form::Table => screen::print(report::table(&all, wanted.decimals)),
        Form::Text | Form::Quiet | Form::Csv => {}
    }
    match &wanted.plot {
        Some(file) => Ok(std::fs::write(file, plot::svg(&all))?),
        None => Ok(()),
    }
}

/// Shows what is shown at once.
fn show(wanted: &Wanted, target: &Target, one: &Measured) {
    match wanted.form {
        Form::Text => {
            let setting = setting(wanted, target);
            screen::print(one.full(&setting, wanted.decimals));
        }
        Form::Quiet => screen::print(one.quiet(wanted.decimals)),
        Form::Csv => screen::print(one.csv(wanted)),
        Form::Json | Form::Table => {}
    }
    // These have no place for it.
    if matches!(wanted.form, Form::Csv | Form::Table)
        && let Some(redirections) = one.redirections()
    {
        eprintln!("{}: {redirections}", one.test);
    }
}

/// How a test was made, in lines.
fn setting(wanted: &Wanted, target: &Target) -> String {
    let sizes = match wanted.sizes {
        (least, most) if least < most => format!("{least} to {most}"),
        (size, _) => size.to_string(),
    };
    let threads = threads(wanted, target);
    let mut lines = format!(
        "  {} parallel clients\n  {sizes} bytes payload\n  keep alive: {}\n{}  multi-thread: {}\n",
        wanted.connections,
        u8::from(!wanted.reconnects),
        target.settings,
        if threads > 1 { "yes" } else { "no" },
    );
    if threads > 1 {
        lines.push_str(&format!("  threads: {threads}\n"));
    }
    lines
}

/// How many threads make the load: one is enough for a server, and a cluster can take more.
fn threads(wanted: &Wanted, target: &Target) -> usize {
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    let usual = || if wanted.in_cluster { target.nodes.len().min(processors()) } else { 1 };
    wanted.threads.unwrap_or_else(usual)
}

impl Target {
    /// Connects to a server, and asks for the others of its cluster. `place`: not the one of the
    /// options.
    fn find(wanted: &Wanted, place: Option<&str>) -> Result<Target, Failure> {
        let mut options = wanted.server.clone();
        if let Some(place) = place {
            let (host, port) = place.rsplit_once(':').ok_or(UsageError::CompareAddress)?;
            options.host = host.to_owned();
            options.set_port(port.as_bytes())?;
            options.socket = None;
        }
        let mut session = Session::new(options)?;
        session.connect()?;
        let options = &session.options;
        let mut node = Node::new(([127, 0, 0, 1], 0).into(), session.connect_options().clone());
        match &options.socket {
            Some(path) => node.socket = Some(path.clone()),
            None => {
                let addresses = resolve(&options.host, options.port, options.family == Some(6))?;
                node.address = addresses.into_iter().next().ok_or(LoadError::Closed)?;
            }
        }
        let name = match &options.socket {
            Some(_) => node.to_string(),
            None => format!("{}:{}", options.host, options.port),
        };
        let mut nodes = vec![node];
        if wanted.in_cluster {
            nodes = match session.ask(&["CLUSTER", "SLOTS"])? {
                Reply::Error(error) => {
                    return Err(Failure::Said(format!(
                        "{}\nFailed to fetch cluster configuration from {name}",
                        text(&error)
                    )));
                }
                reply => of_slots(&reply, &nodes[0], wanted.roles)?,
            };
        }
        let mut target = Target { name, session, nodes, settings: String::new() };
        if wanted.form == Form::Text {
            target.settings = target.find_settings(wanted)?;
        }
        if wanted.in_cluster && matches!(wanted.form, Form::Text | Form::Quiet) {
            screen::print(target.overview(wanted));
        }
        Ok(target)
    }

    /// A better reason for a failed load, if the port does not speak plain RESP at all.
    fn explain(&mut self, failure: Failure) -> Failure {
        self.session.options.reply_timeout = Some(REPLY_TIMEOUT);
        match self.session.connect().and_then(|()| self.session.ask(&["PING"])) {
            Err(tls @ Failure::Broken(Fault::BeforeFirstReply(_) | Fault::WantsTls)) => tls,
            _ => failure,
        }
    }

    /// Learns who serves which slots by now.
    fn renew(&mut self, wanted: &Wanted) {
        if wanted.in_cluster
            && let Some(nodes) = self.ask_nodes(self.nodes[0].address, wanted.roles)
        {
            self.nodes = nodes;
        }
    }

    /// The nodes of the cluster, as the first one says that replies. `witness` is asked before the
    /// others.
    fn ask_nodes(&self, witness: SocketAddr, roles: Roles) -> Option<Vec<Node>> {
        let mut options = self.session.options.clone();
        (options.connect_timeout, options.reply_timeout) =
            (Some(REPLY_TIMEOUT), Some(REPLY_TIMEOUT));
        let others = self.nodes.iter().map(|node| node.address);
        std::iter::once(witness).chain(others).find_map(|address| {
            let mut session = Session::new(options.clone()).ok()?;
            session.move_to(address.ip().to_string(), address.port());
            session.connect().ok()?;
            let reply = session.ask(&["CLUSTER", "SLOTS"]).ok()?;
            of_slots(&reply, &Node::new(address, session.connect_options().clone()), roles).ok()
        })
    }

    /// A session with one of the nodes.
    fn session_with(&self, node: &Node) -> Result<Session, Failure> {
        let mut session = Session::new(self.session.options.clone())?;
        if node.socket.is_none() {
            session.move_to(node.address.ip().to_string(), node.address.port());
        }
        session.connect()?;
        Ok(session)
    }

    /// Sends a command to all nodes.
    fn send_to_all(&self, words: &[Vec<u8>]) -> Result<(), Failure> {
        for node in &self.nodes {
            if let Reply::Error(error) = self.session_with(node)?.ask(words)? {
                return Err(Failure::Said(format!("Error from server: {}", text(&error))));
            }
        }
        Ok(())
    }

    /// When the nodes save their data, since that takes time, too.
    fn find_settings(&self, wanted: &Wanted) -> Result<String, Failure> {
        let mut lines = String::new();
        if wanted.in_cluster {
            lines = format!("  cluster mode: yes ({} {})\n", self.nodes.len(), role(wanted));
        }
        for (at, node) in self.nodes.iter().enumerate() {
            let mut session = self.session_with(node)?;
            let mut values = Vec::new();
            for name in ["save", "appendonly"] {
                let reply = session.ask(&["CONFIG", "GET", name])?;
                values.push(reply.field(name).and_then(Reply::text));
            }
            let [Some(save), Some(appendonly)] = values.as_slice() else {
                eprintln!("WARNING: Could not fetch server CONFIG");
                return Ok(lines);
            };
            if wanted.in_cluster {
                let save = if save.is_empty() { "NONE" } else { save };
                lines.push_str(&format!(
                    "  node [{at}] configuration:\n    save: {save}\n    appendonly: {appendonly}\n"
                ));
            } else {
                lines.push_str(&format!(
                    "  host configuration \"save\": {save}\n  \
                     host configuration \"appendonly\": {appendonly}\n"
                ));
            }
        }
        Ok(lines)
    }

    /// The nodes of a cluster.
    fn overview(&self, wanted: &Wanted) -> String {
        let mut text = format!("Cluster has {} {} nodes:\n\n", self.nodes.len(), role(wanted));
        for (at, node) in self.nodes.iter().enumerate() {
            let kind = match (wanted.server.names.product, node.is_replica) {
                ("Redis", false) => format!("Master {at}"),
                (_, false) => format!("Node {at}(Primary)"),
                (_, true) => format!("Node {at}(Replica)"),
            };
            text.push_str(&format!("{kind}: {} {node}\n", node.id));
        }
        text.push('\n');
        text
    }
}

/// The word for a node of a cluster.
fn role(wanted: &Wanted) -> &'static str {
    if wanted.server.names.product == "Redis" { "master" } else { "primary" }
}

/// The place of a command's first key among its words, if it has one.
fn first_key(session: &mut Session, words: &[Vec<u8>]) -> Result<Option<usize>, Failure> {
    let question = [b"COMMAND".to_vec(), b"GETKEYS".to_vec()];
    let reply = session.ask(&[&question, words].concat())?;
    let key = reply.array().and_then(|keys| keys.first()?.bytes()).unwrap_or_default();
    // An error says that there is none.
    Ok((1..words.len()).find(|&at| !key.is_empty() && words[at] == key))
}

/// The commands that each connection sends first.
fn greeting(wanted: &Wanted) -> Greeting {
    let (server, mut greeting) = (&wanted.server, Greeting::default());
    if let Some(password) = &server.password {
        greeting.say(&auth_command(server.user.as_deref(), password));
    }
    if server.protocol == Some(3) {
        greeting.say(&["HELLO", "3"]);
    }
    if server.database != 0 {
        greeting.say(&["SELECT", &server.database.to_string()]);
    }
    if wanted.is_tracked {
        greeting.say(&["CLIENT", "TRACKING", "ON"]);
    }
    if wanted.roles != Roles::Primaries {
        greeting.say(&["READONLY"]);
    }
    greeting
}

/// The load of a test.
fn load(wanted: &Wanted, target: &Target, test: &Test) -> Load {
    let space = wanted.space.unwrap_or(1);
    let order = match wanted.spread {
        Spread::Uniform => Order::Random { space },
        Spread::Zipf(skew) => Order::Zipf { space, skew },
        Spread::Hot(share) => Order::Hot { space, share },
        Spread::Turns => Order::Turns { space },
    };
    let pace = if wanted.is_open_loop { Pace::Fixed } else { Pace::AtMost };
    // Commands that belong together are never torn apart.
    let sequence = if test.weights.is_empty() { test.templates.len() } else { 1 };
    let now =
        || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |age| age.as_nanos() as u64);
    Load {
        greeting: greeting(wanted),
        templates: test.templates.clone(),
        weights: test.weights.clone(),
        value_sizes: wanted.sizes,
        connections: wanted.connections,
        threads: threads(wanted, target),
        pipeline: wanted.pipeline * sequence,
        order,
        requests: wanted.requests.map(|count| count.next_multiple_of(sequence as u64)),
        duration: wanted.duration,
        seed: wanted.seed.unwrap_or_else(now),
        keep: false,
        pace: wanted.rate.map(pace),
        reconnects: wanted.reconnects,
    }
}

/// Runs a test on a server.
fn measure(wanted: &Wanted, target: &Target, test: &Test, stop: &Stop) -> Result<Outcome, Failure> {
    let load = load(wanted, target, test);
    let ask = |witness| target.ask_nodes(witness, wanted.roles);
    let ask = wanted.in_cluster.then_some(&ask as Ask<'_>);
    if !wanted.warm_up.is_zero() {
        let warm_up = Load { requests: None, duration: Some(wanted.warm_up), ..load.clone() };
        let title = format!("Warming up {}", test.title);
        run_watched(&target.nodes, &warm_up, Ticker::new(wanted, &title).look(stop), ask)?;
    }
    let ticker = Ticker::new(wanted, &test.title);
    let outcome = run_watched(&target.nodes, &load, ticker.look(stop), ask)?;
    if Ticker::is_seen(wanted) {
        screen::print("\r\x1b[K");
    }
    Ok(outcome)
}

/// Shows on a terminal how far a test is.
struct Ticker {
    title: String,
    is_seen: bool,
    started: Instant,
    last: (Instant, Progress),
}

impl Ticker {
    fn is_seen(wanted: &Wanted) -> bool {
        !matches!(wanted.form, Form::Csv | Form::Json) && std::io::stdout().is_terminal()
    }

    fn new(wanted: &Wanted, title: &str) -> Ticker {
        let now = Instant::now();
        let last = (now, Progress::default());
        Ticker { title: title.to_owned(), is_seen: Ticker::is_seen(wanted), started: now, last }
    }

    fn look(mut self, stop: &Stop) -> impl FnMut(Progress) -> bool {
        move |progress| {
            if self.is_seen {
                self.show(progress);
            }
            !stop.is_wanted()
        }
    }

    fn show(&mut self, progress: Progress) {
        let now = Instant::now();
        let of = |commands: u64, latency: u64, time: Duration| {
            let rate = commands as f64 / time.as_secs_f64().max(1e-9);
            (rate, latency as f64 / commands.max(1) as f64 / 1e6)
        };
        let (before, last) = std::mem::replace(&mut self.last, (now, progress));
        let (commands, latency) =
            (progress.commands - last.commands, progress.latency - last.latency);
        let (rate, mean) = of(commands, latency, now - before);
        let (all, all_mean) = of(progress.commands, progress.latency, now - self.started);
        screen::print(format!(
            "\r{}: rps={rate:.1} (overall: {all:.1}) avg_msec={mean:.3} (overall: {all_mean:.3})\
             \x1b[K",
            self.title
        ));
    }
}

/// Opens connections and keeps them.
fn idle(wanted: &Wanted, target: &Target) -> Result<(), Failure> {
    let count = wanted.connections;
    screen::print(format!(
        "Creating {count} idle connections and waiting forever (Ctrl+C when done)\n"
    ));
    let load = Load { greeting: greeting(wanted), connections: count, ..Load::default() };
    let look = |progress: Progress| {
        screen::print(format!("clients: {}\r", progress.connections));
        true
    };
    run_watched(&target.nodes, &load, look, None)?;
    Ok(())
}
