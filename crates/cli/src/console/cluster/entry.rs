//! Chooses the node at which a subcommand begins if its arguments name none.

use std::time::Duration;

use tessera_admin::ops::Place;

use super::{connector, place};
use crate::console::options::Options;

/// How long a node may take to show that it is there.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Puts an address from the options before the words. Subcommands that can destroy data are left
/// out, because a variable from an earlier task must not choose their cluster.
pub(super) fn complete(options: &Options, name: &str, words: &mut Vec<Vec<u8>>) {
    let has_file = options.file.as_ref().is_some_and(|file| !file.as_os_str().is_empty());
    let lacks_address = match name {
        "status" | "doctor" | "watch" | "verify" | "check" | "info" | "restart" => words.is_empty(),
        "drain" => words.len() == 1,
        "backup" | "config" => words.get(..1).is_some_and(|first| place(first).is_err()),
        _ => false,
    };
    if lacks_address && (has_file || !options.fallbacks.is_empty()) {
        let (host, port) = first_member(options).unwrap_or((options.host.clone(), options.port));
        words.insert(0, format!("{host}:{port}").into_bytes());
    }
}

/// The first of the options' nodes that replies and has joined a cluster.
fn first_member(options: &Options) -> Option<Place> {
    let connector = connector(options).ok()?.with_timeout(PROBE_TIMEOUT);
    let first = (options.host.clone(), options.port);
    let others = options.fallbacks.iter().filter(|place| **place != first);
    let is_member = |(host, port): &&Place| {
        let view = connector.open(host, *port).and_then(|mut link| link.view());
        view.is_ok_and(|nodes| nodes.iter().any(|node| !node.ranges.is_empty()))
    };
    [&first].into_iter().chain(others).find(is_member).cloned()
}
