//! TLS without sockets and files: bytes come in, bytes go out.
//!
//! [`Contexts::new`] makes of the `tls-*` directives what connections begin with: certificates,
//! keys, trusted authorities, protocols and ciphers. All of it can be used, or the error names the
//! file and the reason. A [`Session`] is the state of one connection. It takes what the peer has
//! sent and gives plain bytes; it takes plain bytes and gives what is to be sent.
//!
//! The protocol itself is rustls'. Here is what makes it a Redis server's: the words of OpenSSL in
//! the directives, encrypted key files, peers that are known by their authority and not by a name.
//!
//! Deliberately not here: sockets, files ([`Files`] is an argument), threads, and who a client may
//! be (`engine`). There are no versions before TLS 1.2, no renegotiation and no compression.

mod authorities;
mod certificate;
mod choice;
mod contexts;
mod keys;
mod pem;
mod records;
mod session;
mod tool;
mod verify;

pub use certificate::{Certificate, Names};
pub use choice::ChoiceError;
pub use contexts::{Contexts, Files, SetupError};
pub use keys::FileError;
pub use session::{Fault, Session};
pub use tool::tool_config;

use rustls::crypto::CryptoProvider;

/// The cryptography that everything here uses. The order of its key exchanges is rustls' own, which
/// has P-384 before P-256 and X25519: it holds these to be weakened. A handshake costs more so.
fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}
