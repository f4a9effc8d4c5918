//! Which directives a cluster can share, and which belong to one node.

use crate::Config;
use crate::table::Directive;

/// The mutable directives that describe one machine, or one node's part in the cluster. A name that
/// ends with `-` is a prefix.
const LOCAL: &[&str] = &[
    "port",
    "proxy-port",
    "metrics-port",
    "admin-",
    "bind",
    "bind-source-addr",
    "rdma-",
    "maxmemory-auto-percent",
    // A wrong value of these would close the bus, over which its correction has to travel.
    "tls-",
    "cluster-bus-",
    "cluster-shared-settings",
    "cluster-seeds",
    "cluster-announce-",
    "replica-announce-",
    "replica-announced",
    "availability-zone",
    "cluster-host-id",
    "replica-priority",
    "cluster-replica-priority",
    "cluster-replica-no-failover",
    "sync-eligible",
];

impl Config {
    /// A directive that is on without another that it needs, and the reason to refuse it.
    pub(crate) fn unmet_need(&self) -> Option<(&'static str, &'static str)> {
        let cluster = &self.cluster;
        let lacks_secret = cluster.bus_secret.reveal().is_none();
        if cluster.autopilot && lacks_secret {
            Some(("cluster-autopilot", "cluster-autopilot needs cluster-bus-secret"))
        } else if cluster.autopilot && !cluster.enabled {
            Some(("cluster-autopilot", "cluster-autopilot needs cluster-enabled"))
        } else if cluster.shared_settings && lacks_secret {
            Some(("cluster-shared-settings", "cluster-shared-settings needs cluster-bus-secret"))
        } else {
            None
        }
    }
}

impl Directive {
    /// Whether it can have one value for a whole cluster. A protected directive cannot, since each
    /// node decides who may set it.
    pub fn is_shareable(&self) -> bool {
        self.spec.mutable && !self.spec.protected && !LOCAL.iter().any(|it| self.is_named_by(it))
    }

    fn is_named_by(&self, entry: &str) -> bool {
        self.name == entry || entry.ends_with('-') && self.name.starts_with(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SetContext, directives};

    #[test]
    fn ports_paths_and_addresses_are_local() {
        for entry in LOCAL {
            assert!(directives().any(|it| it.is_named_by(entry)), "there is no {entry}");
        }
        for directive in directives().filter(|it| it.is_shareable()) {
            let endings = ["-port", "file", "filename", "dir", "socket", "-ip", "-addr"];
            assert!(!endings.iter().any(|it| directive.name.ends_with(it)), "{}", directive.name);
        }
    }

    /// A node's own value is kept as text while a shared one is in effect.
    #[test]
    fn a_shareable_directive_accepts_the_text_of_its_default() {
        let mut config = Config::default();
        for directive in directives().filter(|it| it.is_shareable()) {
            let pair = (directive.name, directive.text(&config));
            let changed = config.set(&[pair], SetContext::default());
            assert_eq!(changed.map(|it| it.len()), Ok(0), "{}", directive.name);
        }
    }
}
