//! Sockets: listeners, clients' connections, connections to other servers, and TLS over them.

pub(crate) mod accept;
pub(crate) mod listeners;
pub(crate) mod outgoing;
pub(crate) mod socket;
pub(crate) mod tls;
