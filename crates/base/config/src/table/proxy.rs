//! The proxy port, on which a node looks like one server with all keys of its cluster.

use super::{Effect, INT_MAX, LONG_COUNT, PORT, bytes, choice, family, integer};
use crate::value::{Bytes, choices};

choices! {
    /// The order in which a pipeline of the proxy port takes effect.
    ProxyOrder {
        /// As it was sent.
        Strict = "strict",
        /// As it was sent within each shard. Shards work side by side.
        Relaxed = "relaxed",
    }
}

family! {
    /// The proxy port.
    Proxy in proxy {
        /// Port on which the node looks like one server with all keys of the cluster; 0: none.
        port: u16 = 0, "proxy-port", PORT.takes(Effect::ListenProxy);
        /// The same with TLS.
        tls_port: u16 = 0, "tls-proxy-port", PORT.takes(Effect::ListenProxyEncrypted);
        /// Whether a pipelined command waits for the client's earlier ones on other shards.
        order: ProxyOrder = ProxyOrder::Strict,
            "proxy-order", choice(ProxyOrder::WORDS).effective();
        /// Milliseconds for which a command waits for a shard; 0: twice `cluster-node-timeout`, and
        /// at least 10 seconds.
        timeout: u64 = 0, "proxy-timeout", LONG_COUNT.effective();
        /// Maximum bytes of values that a command or transaction may copy.
        max_copy_bytes: Bytes = Bytes(256 << 20),
            "proxy-max-copy-bytes", bytes(1, 1 << 29).effective();
        /// Maximum keys in a command or transaction that spans shards.
        max_keys: u32 = 100_000, "proxy-max-keys", integer(1, INT_MAX).effective();
        /// Milliseconds for which a transaction that spans shards holds its keys without renewing
        /// the hold. Below the default it cannot renew.
        max_hold_time: u32 = DEFAULT_HOLD_TIME, "proxy-max-hold-time", integer(10, INT_MAX).effective();
    }
}

/// The default of `proxy-max-hold-time`, in milliseconds. Lower values are never extended.
pub const DEFAULT_HOLD_TIME: u32 = 1500;
