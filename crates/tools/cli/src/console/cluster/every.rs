//! `call` and `set-timeout`: the same command on every node.

use std::time::Duration;

use tessera_admin::ops::Context;
use tessera_admin::ops::nodes::{LiveCluster, Node};
use tessera_admin::survey::Missing;
use tessera_client::Reply;

use super::{Manager, Tone, place};
use crate::console::format::{Format, Output};
use crate::console::options::{number, text};
use crate::console::secrets;
use crate::console::session::Failure;

/// The shortest node timeout that makes sense, in milliseconds.
const TIMEOUT_MIN: i64 = 100;

/// How long a node may take to say who it is.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// The command itself may be slow, or may block.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

/// The nodes that the options choose, whether they reply or not.
fn load_chosen(manager: &mut Manager, words: &[Vec<u8>]) -> Result<LiveCluster, Failure> {
    let connector = manager.connector.with_timeout(GREETING_TIMEOUT);
    let cx = Context { connector, asks_failed_nodes: true, ..manager.context().expecting_faults() };
    let mut cluster = LiveCluster::load(&cx, &place(words)?)?;
    let is_chosen = |is_primary: bool| match is_primary {
        true => !manager.options.only_replicas,
        false => !manager.options.only_primaries,
    };
    cluster.nodes.retain(|node| is_chosen(node.primary.is_none()));
    cluster.missing.retain(|node| is_chosen(node.primary.is_none()));
    for node in &mut cluster.nodes {
        node.link().connection.set_timeout(COMMAND_TIMEOUT)?;
    }
    Ok(cluster)
}

fn report_missing(manager: &mut Manager, missing: &[Missing]) {
    for Missing { place, refusal, .. } in missing {
        let why = refusal.as_deref().unwrap_or("the node does not reply");
        manager.say(Tone::Bad, &format!("[ERR] The command was not sent to {place}: {why}"));
        manager.report.get_mut().note_reply(place.clone(), &Err(Failure::Said(why.to_owned())));
    }
}

fn run_in(node: &mut Node, database: i64, command: &[Vec<u8>]) -> Result<Reply, Failure> {
    if database != 0 {
        node.ask(&["SELECT", &database.to_string()])?;
    }
    Ok(node.try_ask(command)?)
}

/// Runs a command on the nodes, and shows their replies. Fails unless all of them reply.
pub(super) fn call(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut cluster = load_chosen(manager, &words[..1])?;
    let command = &words[1..];
    let mut shown: Vec<String> = command.iter().map(|word| text(word)).collect();
    if secrets::is_in(command) {
        shown.splice(1.., ["(redacted)".to_owned()]);
    }
    manager.step(&format!("Calling {}", shown.join(" ")));
    let mut output = Output::new(Format::Raw);
    output.after_reply = Vec::new();
    let is_shutdown = command[0].eq_ignore_ascii_case(b"shutdown");
    let database = manager.connecting.database;
    // Without `-e`, redis-cli exits with 0 after error replies. It has no JSON report.
    let counts_errors = manager.connecting.fails || manager.wants_json();
    let mut failures = 0;
    for node in &mut cluster.nodes {
        let outcome = run_in(node, database, command);
        let problem = match &outcome {
            Err(Failure::Broken(_)) if is_shutdown => None,
            Err(failure) => Some(failure.to_string()),
            Ok(Reply::Error(why)) if counts_errors => Some(text(why)),
            Ok(_) => None,
        };
        if let Some(why) = problem {
            manager.say(Tone::Bad, &format!("[ERR] The command failed on {}: {why}", node.place()));
            failures += 1;
        }
        if manager.wants_json() {
            manager.report.get_mut().note_reply(node.place(), &outcome);
            continue;
        }
        let outcome = match outcome {
            Ok(reply) => output.show(&reply, false),
            Err(_) => b"Failed!".to_vec(),
        };
        let mut line = format!("{}: ", node.place()).into_bytes();
        line.extend(outcome);
        line.push(b'\n');
        manager.print(line);
    }
    report_missing(manager, &cluster.missing);
    if failures == 0 && cluster.missing.is_empty() { Ok(()) } else { Err(Failure::Silent) }
}

/// Sets the node timeout, now and in the configuration files.
pub(super) fn set_timeout(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    place(&words[..1])?;
    let timeout = number(&words[1]);
    if timeout < TIMEOUT_MIN {
        return Err(Failure::Said(format!(
            "Setting a node timeout of less than {TIMEOUT_MIN} milliseconds is a bad idea."
        )));
    }
    let mut cluster = load_chosen(manager, &words[..1])?;
    manager.step("Reconfiguring node timeout in every cluster node...");
    report_missing(manager, &cluster.missing);
    let mut good = 0;
    let mut bad = cluster.missing.len();
    let mut is_set_everywhere = cluster.missing.is_empty();
    for node in &mut cluster.nodes {
        let timeout = timeout.to_string();
        let set = node.try_ask(&["CONFIG", "SET", "cluster-node-timeout", &timeout])?;
        // A node without a configuration file cannot rewrite it, but has the new timeout.
        is_set_everywhere &= !matches!(set, Reply::Error(_));
        let outcome = match set {
            Reply::Error(why) => Reply::Error(why),
            _ => node.try_ask(&["CONFIG", "REWRITE"])?,
        };
        let place = node.place();
        if let Reply::Error(why) = outcome {
            let why = text(&why);
            manager.say(Tone::Bad, &format!("ERR setting node-timeout for {place}: {why}"));
            bad += 1;
        } else {
            manager.warn(&format!("New timeout set for {place}"));
            good += 1;
        }
    }
    manager.step(&format!("New node timeout set. {good} OK, {bad} ERR."));
    if is_set_everywhere { Ok(()) } else { Err(Failure::Silent) }
}
