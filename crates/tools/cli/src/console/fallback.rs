//! Chooses the node at which a tool begins, among the host of its options and their `--fallback`s.

use std::time::Duration;

use tessera_admin::ops::Place;
use tessera_client::cluster::{Connector, LinkError};

use super::cluster::connector;
use super::options::Options;

/// How long a node may take to show that it is there.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The commands that change the connected node alone, each with its subcommands if only some do.
const CHANGE_ONE_NODE: [(&str, &[&str]); 10] = [
    ("acl", &["setuser", "deluser", "load"]),
    ("client", &["pause", "kill"]),
    ("config", &["set", "rewrite"]),
    ("debug", &[]),
    ("failover", &[]),
    ("flushall", &[]),
    ("flushdb", &[]),
    ("replicaof", &[]),
    ("shutdown", &[]),
    ("slaveof", &[]),
];

/// The subcommands of CLUSTER that only read. Most others change one node's role or slots.
const CLUSTER_READS: [&str; 7] =
    ["info", "nodes", "slots", "shards", "keyslot", "replicas", "links"];

/// The options' own node, and then the others.
fn candidates(options: &Options) -> Vec<Place> {
    let mut all = vec![(options.host.clone(), options.port)];
    for place in &options.fallbacks {
        if !all.contains(place) {
            all.push(place.clone());
        }
    }
    all
}

/// Points the options to the first node that replies, and says so if that is a fallback. If none
/// does, the caller reports the error of the first.
pub(crate) fn choose_node(options: &mut Options) {
    if options.fallbacks.is_empty() || options.socket.is_some() {
        return;
    }
    let Ok(connector) = connector(options) else { return };
    // An error is a reply too, so no login is needed.
    let connector = Connector { password: None, ..connector.with_timeout(PROBE_TIMEOUT) };
    let replies = |(host, port): &Place| {
        connector.open(host, *port).and_then(|mut link| link.ask(&["PING"])).is_ok()
    };
    if let Some((host, port)) = candidates(options).into_iter().find(replies)
        && (&host, port) != (&options.host, options.port)
    {
        eprintln!("{}:{} does not reply. Using {host}:{port}.", options.host, options.port);
        options.uses_fallback = true;
        options.host = host;
        options.port = port;
    }
}

/// Whether a command must not go to another node than the one that it was meant for.
pub(super) fn changes_one_node(words: &[Vec<u8>]) -> bool {
    let is = |at: usize, name: &str| {
        words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    if is(0, "cluster") {
        return !CLUSTER_READS.iter().any(|name| is(1, name));
    }
    CHANGE_ONE_NODE.iter().any(|(name, subcommands)| {
        is(0, name) && (subcommands.is_empty() || subcommands.iter().any(|name| is(1, name)))
    })
}

/// The first node that has joined a cluster, or else the first that replies, or else the first.
pub(super) fn first_member(options: &Options) -> Place {
    let first = (options.host.clone(), options.port);
    let Ok(connector) = connector(options) else { return first };
    let connector = connector.with_timeout(PROBE_TIMEOUT);
    let mut replying = None;
    for (host, port) in candidates(options) {
        match connector.open(&host, port).and_then(|mut link| link.view()) {
            Ok(nodes) if nodes.iter().any(|node| !node.ranges.is_empty()) => return (host, port),
            Err(LinkError::Unreachable(..) | LinkError::Broken(_)) => {}
            _ => replying = replying.or(Some((host, port))),
        }
    }
    replying.unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_for_one_node_is_known() {
        let changes = |line: &str| {
            changes_one_node(&line.split_whitespace().map(Vec::from).collect::<Vec<_>>())
        };
        for line in ["SHUTDOWN nosave", "flushall", "config SET hz 1", "cluster failover"] {
            assert!(changes(line), "{line}");
        }
        for line in ["", "get shutdown", "set a 1", "config get hz", "CLUSTER INFO", "acl list"] {
            assert!(!changes(line), "{line}");
        }
    }
}
