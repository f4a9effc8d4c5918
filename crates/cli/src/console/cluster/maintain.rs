//! `restart` and `drain`: planned work on a cluster that keeps serving.

use std::io;
use std::process::Command;

use tessera_admin::ops::Operator as _;
use tessera_admin::ops::maintain::{self, Error, Maintenance, Tally, Target};

use super::{Manager, place};
use crate::console::options::text;
use crate::console::session::Failure;

/// Restarts all nodes through the program of `--exec`.
pub(super) fn restart(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let Some(program) = &manager.options.program else {
        let why = "[ERR] restart needs --exec PROGRAM, which restarts one node.";
        return Err(Failure::Blocked(why.to_owned()));
    };
    let mut tally = Tally::default();
    let restart_node = &mut |target: &Target| execute(manager, program, target);
    let outcome = maintain::restart(&mut open(manager, words)?, &mut tally, restart_node);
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

/// Drains a node, or cancels that.
pub(super) fn drain(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let cluster = &mut open(manager, words)?;
    let member = maintain::set_draining(cluster, &text(&words[1]), !manager.options.cancels)?;
    if manager.options.cancels {
        manager.ok(&format!("{} is not draining.", member.place));
        return Ok(());
    }
    maintain::await_drained(cluster, &member).map_err(|error| {
        Failure::Blocked(format!(
            "[ERR] {error}\nThe request stays in force. The same command waits again, and --cancel \
             withdraws it."
        ))
    })?;
    manager.ok(&format!("{} is drained. Stop it, and autopilot forgets it.", member.place));
    Ok(())
}

fn open<'a>(manager: &'a Manager, words: &[Vec<u8>]) -> Result<Maintenance<'a>, Failure> {
    if manager.options.ops.timeout <= 0 {
        let why = "[ERR] --cluster-timeout takes a number of milliseconds above 0.";
        return Err(Failure::Blocked(why.to_owned()));
    }
    let first = manager.resolve_proxy(place(&words[..1])?);
    manager.defer_stops()?;
    Ok(Maintenance::open(&manager.context(), &first)?)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Blocked(format!("[ERR] {error}"))
    }
}

/// Runs the operator's program for one node, without a shell.
fn execute(manager: &Manager, program: &str, target: &Target) -> io::Result<()> {
    let Target { host, port, id, role } = target;
    // The host comes from the cluster, and a program such as ssh would take it for an option.
    if host.starts_with('-') {
        return Err(io::Error::other("its host name begins with a dash"));
    }
    let address = format!("{host}:{port}");
    manager.step(&format!("Restarting {address} ({role})"));
    let mut command = Command::new(program);
    command.arg(host).arg(port.to_string());
    command.env("TESSERA_NODE_HOST", host).env("TESSERA_NODE_PORT", port.to_string());
    command.env("TESSERA_NODE_ID", id).env("TESSERA_NODE_ADDRESS", address);
    command.env("TESSERA_NODE_ROLE", role);
    if manager.wants_json() {
        command.stdout(io::stderr());
    }
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(io::Error::other(format!("{program} has ended with {status}"))),
        Err(error) => Err(io::Error::other(format!("cannot run {program}: {error}"))),
    }
}
