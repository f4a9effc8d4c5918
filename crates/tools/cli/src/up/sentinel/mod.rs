//! `tessera up --sentinel`: a primary, two replicas and three Sentinels on this machine.
//!
//! [`files`] makes or finds the directory. This module starts and stops the processes, and
//! [`report`] tells what happens to them. Failover is left to the Sentinels.

pub(super) mod files;
mod report;

use std::io::Write;
use std::time::{Duration, Instant};

use tessera_client::{ClientError, Reply};

use super::command::say;
use super::form::Formation;
use super::process::{Node, password};
use super::{Options, UpError, WAIT_TIMEOUT, listed, stop_all};
use crate::table::columns;
use files::Directory;
use report::Reporter;

/// The name under which the Sentinels know the primary.
const NAME: &str = "mymaster";

/// The servers take the first ports, and the Sentinels those that follow.
const SERVERS: u16 = 3;
const SENTINELS: u16 = 3;
pub(super) const PROCESSES: u16 = SERVERS + SENTINELS;

/// How often the processes are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Runs the servers and their Sentinels until `ended` says so, telling `out` about them.
pub(super) fn run(
    options: &Options,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    let (directory, mut nodes) = Directory::open(options)?;
    let doing = if directory.resumed { "Resuming" } else { "Starting" };
    say(out, format_args!("{doing} a primary, two replicas and three Sentinels…"));
    let left = listed(nodes.iter_mut().filter_map(|node| node.pid().map(|_| node.port)));
    if !left.is_empty() {
        say(out, format_args!("Already running, left by an `up` that was killed: {left}"));
    }
    if directory.resumed && files::asked_password(options).is_some() {
        say(out, format_args!("The password stays as it is; --reset makes a new one."));
    }
    let (servers, sentinels) = nodes.split_at_mut(SERVERS.into());
    let primary = files::recorded_primary(sentinels).unwrap_or(servers[0].port);
    start_servers(servers, primary, out, ended)?;
    start_sentinels(sentinels, out, ended)?;

    let mut reporter = Reporter::new(servers, sentinels, primary);
    greet(servers, sentinels, primary, options, out);
    let started = Instant::now();
    while !ended() {
        for line in reporter.look(servers, sentinels) {
            say(out, format_args!("[{:>8.1} s] {line}", started.elapsed().as_secs_f64()));
        }
        std::thread::sleep(LOOK_EVERY);
    }

    say(out, format_args!("Stopping the Sentinels and the servers…"));
    // The Sentinels end first, or they would replace the primary that is asked to end.
    let mut killed = stop_all(sentinels.iter_mut().collect());
    killed.extend(stop_all(servers.iter_mut().collect()));
    match listed(killed.iter()).as_str() {
        "" => say(out, format_args!("Stopped.")),
        ports => say(out, format_args!("Stopped; these did not end and were killed: {ports}")),
    }
    Ok(())
}

/// Starts the servers that do not run, and waits until the replicas follow the primary.
fn start_servers(
    servers: &mut [Node],
    primary: u16,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    for server in servers.iter_mut() {
        if server.pid().is_none() {
            files::set_primary(server, primary)?;
            server.restart()?;
        }
    }
    let progress = &mut |line: &str| say(out, format_args!("{line}"));
    let mut formation = Formation::new(servers, WAIT_TIMEOUT, ended).reporting_to(progress);
    formation.await_replies()?;
    formation.until("the replicas follow the primary", |server| {
        let follows = server.port == primary || followed_by(server) == Some(primary);
        Ok((!follows).then(|| format!("it has no link to {primary}")))
    })
}

/// Starts the Sentinels that do not run, and waits until they are ready for a failover.
fn start_sentinels(
    sentinels: &mut [Node],
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    sentinels.iter_mut().try_for_each(Node::restart)?;
    let progress = &mut |line: &str| say(out, format_args!("{line}"));
    let mut formation = Formation::new(sentinels, WAIT_TIMEOUT, ended).reporting_to(progress);
    formation.until("the Sentinels have found each other", |sentinel| {
        let replicas = count_linked(sentinel, "REPLICAS", "slave")?;
        let peers = count_linked(sentinel, "SENTINELS", "sentinel")?;
        let is_ready = replicas + 1 >= SERVERS.into() && peers + 1 >= SENTINELS.into();
        Ok((!is_ready).then(|| format!("replicas: {replicas}, other Sentinels: {peers}")))
    })
}

/// Counts the entries of a Sentinel's list that have replied, and have no flag beside their role.
fn count_linked(sentinel: &mut Node, list: &str, role: &str) -> Result<usize, ClientError> {
    let reply = sentinel.ask(&["SENTINEL", list, NAME])?;
    let is_linked = |entry: &&Reply| {
        let field = |name| entry.field(name).and_then(Reply::text).unwrap_or_default();
        field("flags") == role && !field("runid").is_empty()
    };
    Ok(reply.array().unwrap_or_default().iter().filter(is_linked).count())
}

/// The port of the primary that a server has a working link to.
fn followed_by(server: &mut Node) -> Option<u16> {
    let info = server.ask(&["INFO", "replication"]).ok()?.text()?;
    let field = |name| tessera_client::info_field(&info, name);
    field("master_port").filter(|_| field("master_link_status") == Some("up"))?.parse().ok()
}

fn greet(
    servers: &mut [Node],
    sentinels: &mut [Node],
    primary: u16,
    options: &Options,
    out: &mut dyn Write,
) {
    let row = |role: &str, node: &mut Node| {
        let pid = node.pid().map(|pid| pid.to_string()).unwrap_or_default();
        [role.to_owned(), format!("127.0.0.1:{}", node.port), pid]
    };
    let mut rows = vec![["role", "address", "process"].map(str::to_owned)];
    for server in servers.iter_mut() {
        rows.push(row(if server.port == primary { "primary" } else { "replica" }, server));
    }
    rows.extend(sentinels.iter_mut().map(|sentinel| row("Sentinel", sentinel)));
    let dir = options.dir.display();
    say(out, format_args!("The Sentinels watch `{NAME}`, files in {dir}\n\n{}", columns(&rows)));
    if !options.persistence {
        say(out, format_args!("The data is in memory only, and is lost when the servers stop."));
    }
    let login = if password(&servers[0].files).is_some() { " --askpass" } else { "" };
    let question = format!("-p {}{login} sentinel get-master-addr-by-name", sentinels[0].port);
    say(out, format_args!("Connect with: tessera cli -p {primary}{login}"));
    say(out, format_args!("Ask for the primary: tessera cli {question} {NAME}"));
    say(out, format_args!("Kill the primary's process to see a failover. Ctrl-C stops all.\n"));
}
