//! The values of the directives that the doctor judges. None of them is a secret.

use std::collections::BTreeMap;

use crate::Query;
use crate::settings::pairs;

const JUDGED: [&str; 12] = [
    "cluster-link-sendbuf-limit",
    "cluster-manual-failover-timeout",
    "cluster-node-timeout",
    "maxclients",
    "min-replicas-to-write",
    "min-sync-replicas",
    "proxy-timeout",
    "repl-backlog-size",
    "repl-ping-replica-period",
    "repl-timeout",
    "save",
    "target-sync-replicas",
];

/// A node's values as CONFIG GET shows them. Those that it does not report are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Directives(BTreeMap<String, String>);

impl Directives {
    pub(crate) fn ask<Q: Query>(session: &mut Q) -> Result<Directives, Q::Error> {
        let reply = session.ask(&[&["CONFIG", "GET"], &JUDGED[..]].concat())?;
        Ok(Directives(pairs(reply.array().unwrap_or_default())))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        debug_assert!(JUDGED.contains(&name), "{name} is not asked for");
        self.0.get(name)?.parse().ok()
    }

    /// Whether the node saves snapshots by itself.
    pub(crate) fn has_save_rules(&self) -> Option<bool> {
        self.0.get("save").map(|rules| !rules.is_empty())
    }

    /// Whether a number asks for durable writes. `auto` also suits a node without data files.
    pub(crate) fn is_durable(&self) -> bool {
        self.number("target-sync-replicas").is_some_and(|target| target != 0)
    }
}
