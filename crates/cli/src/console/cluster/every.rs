//! `call` and `set-timeout`: the same command on every node.

use tessera_client::Reply;

use super::{Manager, Tone, place};
use crate::console::format::{Format, Output};
use crate::console::options::{number, text};
use crate::console::secrets;
use crate::console::session::Failure;

/// The shortest node timeout that makes sense, in milliseconds.
const TIMEOUT_MIN: i64 = 100;

/// Runs a command on the nodes, and shows their replies.
pub(super) fn call(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut cluster = manager.load(&words[..1])?;
    let command = &words[1..];
    let mut shown: Vec<String> = command.iter().map(|word| text(word)).collect();
    if secrets::is_in(command) {
        shown.splice(1.., ["(redacted)".to_owned()]);
    }
    manager.step(&format!("Calling {}", shown.join(" ")));
    let mut output = Output::new(Format::Raw);
    output.after_reply = Vec::new();
    for node in &mut cluster.nodes {
        let is_left_out = match node.is_primary() {
            true => manager.options.only_replicas,
            false => manager.options.only_primaries,
        };
        if is_left_out {
            continue;
        }
        let outcome = node.try_ask(command);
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
    Ok(())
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
    let mut cluster = manager.load(&words[..1])?;
    manager.step("Reconfiguring node timeout in every cluster node...");
    let (mut good, mut bad) = (0, 0);
    for node in &mut cluster.nodes {
        let timeout = timeout.to_string();
        let set = node.try_ask(&["CONFIG", "SET", "cluster-node-timeout", &timeout])?;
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
    Ok(())
}
