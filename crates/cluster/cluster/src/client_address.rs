//! The addresses that clients get for a node, where they are others than its peers use
//! (`cluster-announce-client-*`).

/// How a client is connected: it gets addresses that it can use the same way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientWay {
    /// Whether the client is connected over TLS.
    pub tls: bool,
    /// Whether the client is connected over IPv6.
    pub ipv6: bool,
}

/// The addresses and ports that a node announces only to clients. Where one is not set, clients are
/// given the one that peers use. Addresses stay as they were written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientAddress {
    /// For clients that are connected over IPv4; empty: nothing is announced.
    pub ipv4: String,
    /// The same over IPv6.
    pub ipv6: String,
    /// The plain TCP port; 0: nothing is announced.
    pub port: u16,
    /// The TLS port; 0: nothing is announced.
    pub tls_port: u16,
}

impl ClientAddress {
    pub(crate) fn ip(&self, way: ClientWay) -> Option<&str> {
        let ip = if way.ipv6 { &self.ipv6 } else { &self.ipv4 };
        (!ip.is_empty()).then_some(ip)
    }

    pub(crate) fn port(&self, tls: bool) -> Option<u16> {
        let port = if tls { self.tls_port } else { self.port };
        (port != 0).then_some(port)
    }
}
