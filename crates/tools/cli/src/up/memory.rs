//! Divides the machine's memory among the nodes.
//!
//! A node's share is an argument and no line of its redis.conf, because it follows the size of the
//! cluster, and must reach the nodes of older directories too.

use std::time::Instant;

use super::directory::NodeFiles;
use super::process::{Node, configured};
use super::{UpError, WAIT_TIMEOUT};

const DIRECTIVE: &str = "maxmemory-auto-percent";

/// A node's share of so many, unless its redis.conf decides its limit.
fn share(files: &NodeFiles, nodes: usize) -> Option<String> {
    let is_free = ["maxmemory", DIRECTIVE].iter().all(|name| configured(files, name).is_none());
    is_free.then(|| crate::memory_percent(nodes).to_string())
}

/// The arguments for one of so many nodes.
pub(super) fn arguments(files: &NodeFiles, nodes: usize) -> Vec<String> {
    share(files, nodes).map_or_default(|share| vec![format!("--{DIRECTIVE}"), share])
}

/// Gives running nodes their shares after their number has changed.
pub(super) fn divide(nodes: &mut [Node]) -> Result<(), UpError> {
    let (count, deadline) = (nodes.len(), Instant::now() + WAIT_TIMEOUT);
    let is_early = || Instant::now() < deadline;
    for node in nodes {
        let Some(share) = share(&node.files, count) else { continue };
        let port = node.port;
        let mut ask = |words: &[&str]| {
            node.ask_while(words, &is_early).map_err(|source| UpError::Node { port, source })
        };
        // A node of 0.4.0 gets its share when it next starts.
        if ask(&["CONFIG", "GET", DIRECTIVE])?.field(DIRECTIVE).is_some() {
            ask(&["CONFIG", "SET", DIRECTIVE, &share])?;
        }
    }
    Ok(())
}
