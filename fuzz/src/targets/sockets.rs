//! The kernel's tables of sockets, which `tessera health --local` reads.

use crate::Vary;
use tessera_platform::os::Listener;

const LINES: [&str; 3] = [
    "0: 00000000:18EB 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 1",
    "1: 00000000000000000000000001000000:18EB 0:0 0A 0:0 0:0 0 65532 0 4712 1",
    "0000000000000000: 00000002 00000000 00010000 0001 01  4713 /run/a b.sock",
];

/// An address that is found is never a wildcard.
pub fn socket_tables(bytes: &[u8]) {
    let input = Vary::new(bytes).input(&LINES.map(Vec::from));
    if let Some((_, Listener::Tcp(address))) = Listener::parse(&String::from_utf8_lossy(&input)) {
        assert!(!address.ip().is_unspecified());
    }
}
