//! TLS, users, secrets, and hostile peers.

mod bus_secret;
mod hostile;
mod secrets;
mod tls;
mod tls_files;
mod tls_nodes;
mod users;
