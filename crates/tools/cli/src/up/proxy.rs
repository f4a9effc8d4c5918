//! The proxy port of a node, on which the cluster looks like one server.
//!
//! The cluster works without it. So a node whose proxy port is taken starts without one. A node
//! whose redis.conf names none gets it as an argument, and the file stays as it is.

use super::directory::NodeFiles;
use super::process::configured;
use super::taken::is_free;

/// How far above its port a node has its proxy port: above the metrics ports, and not a round
/// number. Users choose round ports, and a second cluster must not find its bus ports taken.
pub(super) const OFFSET: u16 = 12_650;

/// The directive for a node's proxy port.
pub(super) fn directive(files: &NodeFiles) -> &'static str {
    if files.certificates.is_some() { "tls-proxy-port" } else { "proxy-port" }
}

/// The proxy port of the node with this port; 0 if it would be above the last port.
pub(super) fn usual_port(node: u16) -> u16 {
    node.checked_add(OFFSET).unwrap_or(0)
}

/// The proxy port that a node's redis.conf names; 0 if it is turned off there.
pub(super) fn configured_port(files: &NodeFiles) -> Option<u16> {
    String::from_utf8(configured(files, directive(files))?).ok()?.parse().ok()
}

/// How a node is started with regard to its proxy port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProxyPort {
    /// As its redis.conf says.
    Configured,
    /// With this port, since its redis.conf names none.
    Added(u16),
    /// Without one, since this port cannot be listened on.
    Taken(u16),
}

impl ProxyPort {
    /// Decides for a node that is about to start.
    pub(super) fn choose(node: u16, files: &NodeFiles) -> ProxyPort {
        let configured = configured_port(files);
        match configured.unwrap_or(usual_port(node)) {
            0 => ProxyPort::Configured,
            port if !is_free(port) => ProxyPort::Taken(port),
            port if configured.is_none() => ProxyPort::Added(port),
            _ => ProxyPort::Configured,
        }
    }

    /// The node's arguments for it.
    pub(super) fn arguments(self, files: &NodeFiles) -> Vec<String> {
        let port = match self {
            ProxyPort::Configured => return Vec::new(),
            ProxyPort::Added(port) => port,
            ProxyPort::Taken(_) => 0,
        };
        vec![format!("--{}", directive(files)), port.to_string()]
    }
}
