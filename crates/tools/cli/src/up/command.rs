//! The command `up`: start, print, watch, stop.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tessera_admin::watch::{Event, Watcher};
use tessera_config::quote;

use super::directory::Visited;
use super::orphans::Reaper;
use super::plan::BUS_OFFSET;
use super::process::{Node, shell_word};
use super::relay::{self, Relay};
use super::watch;
use super::watch::show_shards;
use super::{Changes, Options, RunningCluster, UpError};

/// How often the nodes are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The command's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct UpArgs {
    /// Primaries, at least 3 [default: 3, or what the directory holds]
    #[arg(long)]
    pub masters: Option<u16>,
    /// Replicas of each primary [default: 1, or what the directory holds]
    #[arg(long)]
    pub replicas: Option<u16>,
    /// First port; the nodes take it and those that follow [default: 7000, or what the directory
    /// holds]
    #[arg(long)]
    pub port: Option<u16>,
    /// Where the nodes keep their files
    #[arg(long, default_value = "./tessera-data", global = true)]
    pub dir: PathBuf,
    /// Remove the cluster that is in the directory, with its data, and make a new one, of the same
    /// size and on the same ports unless other options say more
    #[arg(long)]
    pub reset: bool,
    /// Keep the data on disk, which is the default; turns the append-only file on for nodes that
    /// have none
    #[arg(long, overrides_with = "no_persistence")]
    pub persistence: bool,
    /// Keep the data in memory only, and start without what is on disk
    #[arg(long, overrides_with = "persistence")]
    pub no_persistence: bool,
    /// Acknowledge a write only when the replicas and the disk have it, so that no failover or
    /// reboot loses it; the directory remembers this
    #[arg(long, overrides_with = "no_durable")]
    pub durable: bool,
    /// Replicate asynchronously, as Redis does
    #[arg(long, overrides_with = "durable")]
    pub no_durable: bool,
    /// The nodes of a new cluster form, heal and resize it by themselves
    #[arg(long, conflicts_with = "sentinel")]
    pub autopilot: bool,
    /// Do not ask before many processes are started
    #[arg(long, global = true)]
    pub yes: bool,
    /// A password that clients of a new cluster need; others on this machine can see it
    #[arg(long)]
    pub password: Option<String>,
    /// Take that password from this environment variable, so that the arguments do not show it
    #[arg(long, value_name = "VARIABLE", conflicts_with = "password")]
    pub password_from_env: Option<String>,
    /// Also serve the proxy port at this address, such as 0.0.0.0:6379, through any node that is
    /// up; an address other than loopback requires a password
    #[arg(long, value_name = "IP:PORT", conflicts_with = "sentinel")]
    pub listen: Option<SocketAddr>,
    /// A new cluster speaks TLS, with clients and among its nodes; the certificates are made, too
    #[arg(long)]
    pub tls: bool,
    /// Show the cluster on the whole terminal as it changes, as `tessera cluster watch` does; q
    /// ends the view, and the cluster goes on
    #[arg(long)]
    pub watch: bool,
    /// Do not serve the dashboard, which shows the cluster in a browser
    #[arg(long)]
    pub no_dashboard: bool,
    /// Run a primary, two replicas and three Sentinels instead of a cluster
    #[arg(long, conflicts_with_all = ["masters", "replicas", "durable", "no_durable", "tls", "watch"])]
    pub sentinel: bool,
    /// The action to take on a node of a running cluster
    #[command(subcommand)]
    pub action: Option<Action>,
}

/// An action on a cluster that another `up` runs. The other `up` reports the result.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Action {
    /// Show the nodes, their processes and their roles
    Status,
    /// Start a node that is down
    Start {
        /// The node's port [default: all that are down]
        node: Option<u16>,
    },
    /// Stop a node in good order, and start it again
    Restart {
        /// The node's port [default: all, one after the other]
        node: Option<u16>,
    },
    /// Stop a node in good order
    Stop {
        /// The node's port [default: the whole cluster, with the `up` that runs it]
        node: Option<u16>,
    },
    /// Kill a node at once, as a crash does
    Kill {
        /// The node's port
        node: u16,
    },
    /// Halt a node for some time, as a machine does that is far too busy
    Pause {
        /// The node's port
        node: u16,
        /// For how long
        #[arg(long, default_value_t = 10)]
        seconds: u64,
    },
    /// Change the number of primaries while clients go on
    ///
    /// New ones get as many replicas as the others have, and their share of the slots. The last
    /// ones give theirs away before they end. After Ctrl-C the same command goes on.
    Scale {
        /// Primaries, at least 3
        primaries: u16,
    },
}

impl UpArgs {
    /// With the server's program and the arguments that it takes before its configuration file.
    pub(crate) fn into_options(self, program: PathBuf, program_args: Vec<String>) -> Options {
        let secret = |password: String| {
            let quoted = quote(password.as_bytes());
            let quoted = String::from_utf8_lossy(&quoted).into_owned();
            [format!("requirepass {quoted}"), format!("masterauth {quoted}")]
        };
        Options {
            program,
            program_args,
            masters: self.masters,
            replicas: self.replicas,
            port: self.port,
            dir: self.dir,
            reset: self.reset,
            persistence: !self.no_persistence,
            metrics: true,
            tls: self.tls,
            autopilot: self.autopilot,
            durable: (self.durable || self.no_durable).then_some(self.durable),
            config: self.password.into_iter().flat_map(secret).collect(),
        }
    }
}

/// Runs a cluster until Ctrl-C (or SIGTERM, or the end of the terminal), telling `out` about it.
pub fn run(options: &Options, out: &mut dyn Write) -> Result<(), UpError> {
    run_shown(options, Extras::default(), out)
}

/// The options that only the command line has.
#[derive(Clone, Copy, Debug, Default)]
struct Extras<'a> {
    /// The cluster is shown on the whole terminal.
    is_live: bool,
    /// Nodes without an append-only file get one.
    turns_persistence_on: bool,
    /// The cluster is shown in a browser.
    has_dashboard: bool,
    /// The socket whose clients are relayed to the nodes' proxy ports.
    listener: Option<&'a TcpListener>,
}

/// As [`run`], with these options too.
fn run_shown(options: &Options, extras: Extras<'_>, out: &mut dyn Write) -> Result<(), UpError> {
    let ended = end_is_wanted()?;
    run_as(options, extras, out, &|| ended.load(Ordering::Relaxed))
}

/// Becomes true by Ctrl-C, SIGTERM, or the end of the terminal.
fn end_is_wanted() -> Result<Arc<AtomicBool>, UpError> {
    let ended = Arc::new(AtomicBool::new(false));
    // Under nohup the end of the terminal is not to end the cluster.
    let hangup = (!tessera_platform::process::ignores(Signal::HUP)).then_some(SIGHUP);
    for signal in [SIGINT, SIGTERM].into_iter().chain(hangup) {
        let registered = signal_hook::flag::register(signal, Arc::clone(&ended));
        registered.map_err(UpError::file("signal handler"))?;
    }
    Ok(ended)
}

/// Does something to a node of the cluster that another `up` runs in the directory.
fn act(action: &Action, options: &Options, yes: bool, out: &mut dyn Write) -> Result<(), UpError> {
    match *action {
        Action::Status => Visited::open(options)?.status(out),
        Action::Start { node } => Visited::open(options)?.start(node, out)?,
        Action::Restart { node } => Visited::open(options)?.restart(node, out)?,
        Action::Stop { node } => Visited::open(options)?.stop(node, out)?,
        Action::Kill { node } => {
            super::directory::running(options, node)?.kill();
            say(out, format_args!("Node {node} is killed."));
        }
        Action::Pause { node: port, seconds } => {
            let mut node = super::directory::running(options, port)?;
            let ended = end_is_wanted()?;
            node.signal(Signal::STOP);
            say(out, format_args!("Node {port} is halted for {seconds} s, or until Ctrl-C."));
            let until = Instant::now() + Duration::from_secs(seconds);
            while Instant::now() < until && !ended.load(Ordering::Relaxed) {
                std::thread::sleep(LOOK_EVERY);
            }
            node.signal(Signal::CONT);
            say(out, format_args!("Node {port} goes on."));
        }
        Action::Scale { primaries } => super::scale::run(primaries, options, yes, out)?,
    }
    Ok(())
}

/// Runs a cluster until `ended` says so, telling `out` about it.
pub fn run_until(
    options: &Options,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    run_as(options, Extras::default(), out, ended)
}

fn run_as(
    options: &Options,
    extras: Extras<'_>,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    let checked = super::check(options)?;
    let (nodes, first) = (checked.plan.node_count(), checked.plan.port);
    let doing = if checked.resumed { "Resuming" } else { "Starting" };
    say(out, format_args!("{doing} {nodes} nodes on ports {first} to {}…", first + nodes - 1));
    let left = checked.left_running();
    if !left.is_empty() {
        let left = left.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
        say(out, format_args!("Already running, left by an `up` that was killed: {left}"));
    }
    if checked.resumed && options.config.iter().any(|line| line.starts_with("requirepass ")) {
        say(
            out,
            format_args!("The cluster keeps the password that it has; --reset makes a new one."),
        );
    }
    let progress = &mut |line: &str| say(out, format_args!("{line}"));
    let mut cluster = checked.start(options, ended, progress)?;
    let relay = match prepare_for_clients(&mut cluster, options, extras, out, ended) {
        Ok(relay) => relay,
        Err(error) => {
            // Nodes that are killed would save no snapshot.
            cluster.stop();
            return Err(error);
        }
    };
    // A user may kill a node as soon as it is named. Its role must be known by then.
    let mut watcher = Watcher::default();
    watcher.see(Instant::now(), &watch::look(&mut cluster));
    let dashboard = extras.has_dashboard.then(|| super::dashboard::start(&cluster, options));
    greet(options, &mut cluster, relay.as_ref(), dashboard.as_deref(), out)?;
    if extras.is_live {
        super::live::show(&mut cluster, &mut watcher, options, out, ended);
    }
    watch(&mut cluster, &mut watcher, options, out, ended);
    say(out, format_args!("Stopping {} nodes…", cluster.nodes.len()));
    let unsaved = cluster.unsaved_keys();
    let killed = cluster.stop();
    if let Some(relay) = relay {
        relay.drain();
    }
    if killed.is_empty() {
        say(out, format_args!("Stopped."));
    } else {
        let ports: Vec<String> = killed.iter().map(u16::to_string).collect();
        say(out, format_args!("Stopped; these did not end and were killed: {}", ports.join(", ")));
    }
    if let Some(keys) = unsaved {
        let note = "the data was in memory only. The next `up` resumes the cluster, empty.";
        say(out, format_args!("Lost keys: {keys}; {note}"));
    }
    Ok(())
}

/// Looks after the persistence of a cluster that is up, and then admits the clients of `--listen`.
fn prepare_for_clients(
    cluster: &mut RunningCluster,
    options: &Options,
    extras: Extras<'_>,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<Option<Relay>, UpError> {
    if options.persistence {
        super::persistence::look_after(
            &mut cluster.nodes,
            extras.turns_persistence_on,
            out,
            ended,
        )?;
    }
    extras.listener.map(|listener| Relay::start(listener, cluster, ended)).transpose()
}

/// Prints a line. The cluster goes on even if the output is closed.
pub(super) fn say(out: &mut dyn Write, line: std::fmt::Arguments<'_>) {
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

fn greet(
    options: &Options,
    cluster: &mut RunningCluster,
    relay: Option<&Relay>,
    dashboard: Option<&str>,
    out: &mut dyn Write,
) -> Result<(), UpError> {
    let shards = cluster.shards()?;
    let how = if cluster.resumed { "resumed" } else { "formed" };
    let (nodes, dir) = (cluster.nodes.len(), options.dir.display());
    say(
        out,
        format_args!("Cluster {how}: {} shards, {nodes} nodes, files in {dir}\n", shards.len()),
    );
    say(out, format_args!("{}", show_shards(&shards)));
    if cluster.resumed && cluster.unsaved_keys() == Some(0) {
        say(out, format_args!("The cluster is empty, and keeps its data in memory only."));
    }
    if cluster.plan.durable {
        say(out, format_args!("Writes are durable: no failover loses an acknowledged write."));
        if let Some(warning) = super::durable::reboot_warning(&mut cluster.nodes) {
            say(out, format_args!("{warning}"));
        }
    }
    if cluster.plan.autopilot {
        say(out, format_args!("Autopilot runs this cluster. Try `tessera up scale 4`."));
    }
    for warning in cluster.nodes.iter().filter_map(Node::proxy_warning) {
        say(out, format_args!("{warning}"));
    }
    say(out, format_args!("Connect with: {}", client_for(cluster)));
    let on_loopback = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let relayed = relay.map(|relay| match relay.address {
        address if address.ip() == Ipv4Addr::UNSPECIFIED => on_loopback(address.port()),
        address => address,
    });
    if let Some(address) = relayed.or_else(|| cluster.proxy_port().map(on_loopback)) {
        let scheme = if cluster.authority().is_some() { "rediss" } else { "redis" };
        let purpose = "Proxy port, for programs that expect one server";
        say(out, format_args!("{purpose}: {scheme}://{address}"));
    }
    if let Some(port) = cluster.metrics_port() {
        say(
            out,
            format_args!("Metrics and health: http://127.0.0.1:{port}/ and the ports after it"),
        );
    }
    if let Some(line) = dashboard {
        say(out, format_args!("{line}"));
    }
    say(out, format_args!("Ctrl-C stops all nodes.\n"));
    Ok(())
}

/// The command of a client that connects.
fn client_for(cluster: &RunningCluster) -> String {
    let mut words = "tessera cli".to_owned();
    if let Some(path) = cluster.authority() {
        words.push_str(&format!(" --tls --cacert {}", shell_word(&path.display().to_string())));
    }
    words.push_str(&format!(" -c -p {}", cluster.plan.port));
    if cluster.wants_password() {
        words.push_str(" --askpass");
    }
    words
}

/// Looks after the nodes, and tells what happens to them.
pub(super) fn watch(
    cluster: &mut RunningCluster,
    watcher: &mut Watcher,
    options: &Options,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) {
    let started = Instant::now();
    let report = |out: &mut dyn Write, what: &dyn Display| {
        say(out, format_args!("[{:>8.1} s] {what}", started.elapsed().as_secs_f64()));
    };
    let mut explained = None;
    let mut reaper = Reaper::default();
    while !ended() {
        if cluster.has_new_plan() {
            match cluster.adapt(options, ended) {
                Ok(Changes { joined, left }) => {
                    joined.iter().for_each(|port| report(out, &format!("node {port} has joined")));
                    let new = cluster.nodes.iter().filter(|node| joined.contains(&node.port));
                    new.filter_map(Node::proxy_warning).for_each(|line| report(out, &line));
                    left.iter().for_each(|port| report(out, &format!("node {port} has left")));
                }
                Err(error) => report(out, &format!("`up scale` does not go on: {error}")),
            }
        }
        if cluster.plan.autopilot
            && let Some(text) = super::autopilot::explanation(&mut cluster.nodes)
            && explained.as_ref() != Some(&text)
        {
            report(out, &format!("autopilot: {text}"));
            explained = Some(text);
        }
        let seen = watch::look(cluster);
        reaper.see(cluster.nodes.iter_mut().filter_map(Node::pid).collect());
        for event in watcher.see(Instant::now(), &seen) {
            report(out, &event);
            if let Event::Ended { port, .. } = event {
                hint(cluster, options, port, out);
            }
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// How to start a node again that has ended.
fn hint(cluster: &RunningCluster, options: &Options, port: u16, out: &mut dyn Write) {
    if let Some(node) = cluster.nodes.iter().find(|node| node.port == port) {
        say(out, format_args!("{:13}start it again with: {}", "", node.command_line()));
        let dir = shell_word(&options.dir.display().to_string());
        say(
            out,
            format_args!("{:13}or in the background: tessera up start {port} --dir {dir}", ""),
        );
    }
}

/// From how many processes on they are hardly meant.
const MANY: u16 = 60;

/// Asks at the terminal before many processes are started; without a terminal, `--yes` must have
/// been given.
pub(super) fn confirm(nodes: u16, yes: bool) -> Result<(), UpError> {
    if yes || nodes < MANY {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(UpError::Many(nodes));
    }
    say(&mut io::stdout(), format_args!("This starts {nodes} processes. Go on? [y/N]"));
    let answer = crate::console::input::answer().map_err(UpError::file("standard input"))?;
    if answer.unwrap_or_default().trim_ascii().eq_ignore_ascii_case(b"y") {
        Ok(())
    } else {
        Err(UpError::Interrupted)
    }
}

/// Runs the command and gives the exit code. An error is one line on standard error, and advice
/// may follow it.
pub fn main(mut args: UpArgs, program: PathBuf, program_args: Vec<String>) -> ExitCode {
    if args.watch && !(io::stdin().is_terminal() && io::stdout().is_terminal()) {
        return fail(&"--watch needs a terminal");
    }
    if let Some(name) = args.password_from_env.take() {
        args.password = std::env::var(&name).ok().filter(|password| !password.is_empty());
        if args.password.is_none() {
            return fail(&UpError::NoPasswordIn(name));
        }
    }
    let options = args.clone().into_options(program, program_args);
    // The listener outlives a failure, so that its port is not proposed as a free one.
    let mut listener = None;
    let error = match dispatch(&args, &options, &mut listener) {
        Ok(()) | Err(UpError::Interrupted) => return ExitCode::SUCCESS,
        Err(error) => error,
    };
    let UpError::PortInUse { port, bus, .. } = error else { return fail(&error) };
    let node = if bus { port - BUS_OFFSET } else { port };
    let typed: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().into()).collect();
    let advice = match args.action {
        None => super::taken::advice(&typed, node, &options, args.sentinel),
        // A cluster that runs cannot change its ports.
        Some(_) => None,
    };
    fail(&format_args!("{error}\n{}", advice.as_deref().unwrap_or("Stop what listens there.")))
}

fn fail(error: &dyn Display) -> ExitCode {
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

/// Does what the arguments ask for. `listener` receives the socket of `--listen`.
fn dispatch(
    args: &UpArgs,
    options: &Options,
    listener: &mut Option<TcpListener>,
) -> Result<(), UpError> {
    let out = &mut io::stdout();
    match &args.action {
        Some(_) if args.sentinel => Err(UpError::ActionOnSentinels),
        Some(action) => act(action, options, args.yes, out),
        None if args.sentinel => {
            let ended = end_is_wanted()?;
            super::sentinel::run(options, out, &|| ended.load(Ordering::Relaxed))
        }
        None => {
            confirm(super::nodes_to_make(options)?, args.yes)?;
            if let Some(address) = args.listen {
                let sets_password = args.password.as_ref().is_some_and(|word| !word.is_empty());
                *listener = Some(relay::bind(address, options, sets_password)?);
            }
            let extras = Extras {
                is_live: args.watch,
                turns_persistence_on: args.persistence,
                has_dashboard: !args.no_dashboard,
                listener: listener.as_ref(),
            };
            run_shown(options, extras, out)
        }
    }
}
