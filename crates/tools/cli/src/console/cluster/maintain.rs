//! `restart`, `resize` and `drain`: planned work on a cluster that keeps serving.

use std::io;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tessera_admin::ops::Operator as _;
use tessera_admin::ops::maintain::{self, Error, Maintenance, Shape, Tally, Target};
use tessera_client::cluster::LinkError;
use tessera_slot::SLOT_COUNT;

use super::{Manager, place};
use crate::console::options::text;
use crate::console::session::Failure;

/// The highest value of `cluster-replicas`.
const REPLICAS_MAX: u8 = 30;

const CONNECT_EVERY: Duration = Duration::from_secs(1);

/// Restarts all nodes through the program of `--exec`.
pub(super) fn restart(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let Some(program) = &manager.options.program else {
        let why = "[ERR] restart needs --exec PROGRAM, which restarts one node.";
        return Err(Failure::Blocked(why.to_owned()));
    };
    let mut tally = Tally::default();
    let restart_nodes = &mut |targets: &[Target]| {
        let started: Vec<_> =
            targets.iter().map(|target| start(manager, program, target)).collect();
        started.into_iter().map(|child| finish(program, child?)).collect()
    };
    let unit = manager.options.unit;
    let outcome = maintain::restart(&mut open(manager, words)?, unit, &mut tally, restart_nodes);
    let list = |all: &[String]| if all.is_empty() { "none".to_owned() } else { all.join(", ") };
    let Tally { restarted, remaining } = &tally;
    manager.report.borrow_mut().note("restarted", restarted.clone().into());
    manager.report.borrow_mut().note("remaining", remaining.clone().into());
    let summary = match tally == Tally::default() {
        true => "Nothing was changed.".to_owned(),
        false => format!("Restarted: {}\nNot finished: {}", list(restarted), list(remaining)),
    };
    outcome.map_err(|error| Failure::Blocked(format!("[ERR] {error}\n{summary}")))?;
    manager.ok(&format!("{} nodes were restarted.", restarted.len()));
    Ok(())
}

/// Drains a node or host, or cancels that.
pub(super) fn drain(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let cluster = &mut open(manager, words)?;
    let members = maintain::set_draining(cluster, &text(&words[1]), !manager.options.cancels)?;
    if manager.options.cancels {
        for member in &members {
            manager.ok(&format!("{} is not draining.", member.place));
        }
        return Ok(());
    }
    let drained = members.iter().try_for_each(|member| maintain::await_drained(cluster, member));
    drained.map_err(|error| {
        Failure::Blocked(format!(
            "[ERR] {error}\nThe request stays in force. The same command waits again, and --cancel \
             withdraws it."
        ))
    })?;
    for member in &members {
        manager.ok(&format!("{} is drained. Stop it, and autopilot forgets it.", member.place));
    }
    Ok(())
}

/// Sets the shape, and drains the members that are not listed.
pub(super) fn resize(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let is_possible = |shards: &u16| (1..=SLOT_COUNT).contains(&usize::from(*shards));
    let shards = text(&words[1]).parse().ok().filter(is_possible);
    let replicas = text(&words[2]).parse().ok().filter(|replicas| *replicas <= REPLICAS_MAX);
    let Some((shards, replicas)) = shards.zip(replicas) else {
        let why = "[ERR] resize takes 1 to 16384 shards, and 0 to 30 replicas for each.";
        return Err(Failure::Blocked(why.to_owned()));
    };
    let staying: Vec<String> = words[3..].iter().map(|word| text(word)).collect();
    manager.defer_termination()?;
    await_connection(manager, words)?;
    let cluster = &mut open(manager, words)?;
    maintain::resize(cluster, Shape { shards, replicas }, &staying)?;
    manager.ok(&format!(
        "Autopilot maintains {shards} shard(s) with {replicas} replica(s) each. Nodes that are not \
         listed may be stopped."
    ));
    Ok(())
}

/// Waits up to `--cluster-timeout` for the address, which may be a load balancer without a ready
/// node. The caller reports the error when it connects itself.
fn await_connection(manager: &Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let (host, port) = place(&words[..1])?;
    let timeout = Duration::from_millis(manager.options.ops.timeout.try_into().unwrap_or(0));
    let begun = Instant::now();
    while let Err(error @ LinkError::Unreachable(..)) = manager.connector.open(&host, port)
        && begun.elapsed() < timeout
        && !manager.is_stop_wanted()
    {
        manager.warn(&format!("{error}. Trying again."));
        std::thread::sleep(CONNECT_EVERY);
    }
    Ok(())
}

fn open<'a>(manager: &'a Manager, words: &[Vec<u8>]) -> Result<Maintenance<'a>, Failure> {
    if manager.options.ops.timeout <= 0 {
        let why = "[ERR] --cluster-timeout takes a number of milliseconds above 0.";
        return Err(Failure::Blocked(why.to_owned()));
    }
    let first = manager.resolve_proxy(place(&words[..1])?);
    if manager.stop.borrow().is_none() {
        manager.defer_stops()?;
    }
    Ok(Maintenance::open(&manager.context(), &first)?)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Blocked(format!("[ERR] {error}"))
    }
}

/// Starts the operator's program for one node, without a shell.
fn start(manager: &Manager, program: &str, target: &Target) -> io::Result<Child> {
    let Target { host, hostname, port, id, role } = target;
    // The host comes from the cluster, and a program such as ssh would take it for an option.
    if host.starts_with('-') {
        return Err(io::Error::other("its host name begins with a dash"));
    }
    let address = format!("{host}:{port}");
    manager.step(&format!("Restarting {hostname}:{port} ({role})"));
    let mut command = Command::new(program);
    command.arg(host).arg(port.to_string());
    command.env("TESSERA_NODE_HOST", host).env("TESSERA_NODE_PORT", port.to_string());
    command.env("TESSERA_NODE_ID", id).env("TESSERA_NODE_ADDRESS", address);
    command.env("TESSERA_NODE_HOSTNAME", hostname).env("TESSERA_NODE_ROLE", role);
    if manager.wants_json() {
        command.stdout(io::stderr());
    }
    command.spawn().map_err(|error| io::Error::other(format!("cannot run {program}: {error}")))
}

fn finish(program: &str, mut child: Child) -> io::Result<()> {
    match child.wait()? {
        status if status.success() => Ok(()),
        status => Err(io::Error::other(format!("{program} has ended with {status}"))),
    }
}
