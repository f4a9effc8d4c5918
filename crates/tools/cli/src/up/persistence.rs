//! Nodes whose redis.conf does not ask for an append-only file, as an older `up` wrote it.
//!
//! A node that starts with `appendonly yes` and has no such file may start empty. So the running
//! node writes the file first, and its redis.conf is changed only then.

use std::fs;
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use tessera_client::ClientError;

use super::command::say;
use super::directory::set_directive;
use super::form::Formation;
use super::process::Node;
use super::{UpError, WAIT_TIMEOUT, listed};

/// Says which nodes keep no append-only file. `turns_on`: they keep one from now on.
pub(super) fn look_after(
    nodes: &mut [Node],
    turns_on: bool,
    out: &mut dyn Write,
    interrupted: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    let mut ports = Vec::new();
    for node in &mut *nodes {
        let port = node.port;
        match node.has_append_only_file() {
            Ok(false) => {}
            Err(source) if turns_on => return Err(UpError::Node { port, source }),
            // A node that is slow to reply is no reason to stop the cluster for a notice.
            Ok(true) | Err(_) => continue,
        }
        if turns_on {
            turn_on(node, out, interrupted)?;
        }
        ports.push(port);
    }
    if turns_on && !ports.is_empty() {
        replace_shared_value(&mut nodes[0])?;
    }
    let news = match turns_on {
        true => "have `appendonly yes` from now on, and keep their data.",
        false => {
            "have `appendonly no`: a crash loses writes. `tessera up --persistence` turns it on."
        }
    };
    if !ports.is_empty() {
        say(out, format_args!("The nodes {} {news}", listed(ports.iter())));
    }
    Ok(())
}

/// A shared `appendonly no` would outrank the files at the next start.
fn replace_shared_value(node: &mut Node) -> Result<(), UpError> {
    let shared = node.ask(&["CONFIG", "SHARED", "GET", "appendonly"]);
    if shared.is_ok_and(|reply| reply.field("appendonly").is_some()) {
        let port = node.port;
        node.ask(&["CONFIG", "SHARED", "SET", "appendonly", "yes"])
            .map_err(|source| UpError::Node { port, source })?;
    }
    Ok(())
}

fn turn_on(
    node: &mut Node,
    out: &mut dyn Write,
    interrupted: &dyn Fn() -> bool,
) -> Result<(), UpError> {
    let port = node.port;
    // The node has not loaded these files, and would replace them.
    let old = node.files.dir.join("appendonlydir");
    if old.exists() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let aside = old.with_extension(format!("before-{now}"));
        fs::rename(&old, &aside).map_err(UpError::file(&old))?;
        say(out, format_args!("An older append-only file is kept in {}.", aside.display()));
    }
    // On a slow disk the reply comes too late. INFO tells the result then.
    if let Err(source @ ClientError::Refused(_)) = node.ask(&["CONFIG", "SET", "appendonly", "yes"])
    {
        return Err(UpError::Node { port, source });
    }
    Formation::new(std::slice::from_mut(node), WAIT_TIMEOUT, interrupted).await_rewrites()?;
    set_directive(&node.files.config, "appendonly", Some("yes"))
}
