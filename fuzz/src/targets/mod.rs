//! The targets. Each takes a fuzzer's bytes and panics if a promise of its crate is broken.

mod aof;
mod bloom;
mod bus;
mod commit;
mod config;
mod hll;
mod http;
mod nodes_conf;
mod payload;
mod peers;
mod rdb;
mod resp;
mod samples;
mod scripts;
mod sealed;
mod sentinel;
mod tls;
mod users;

pub use aof::{aof_files, aof_manifests};
pub use bloom::bloom_headers;
pub use bus::{bus_packets, compact_bus_packets};
pub use commit::commit_messages;
pub use config::config_text;
pub use hll::hyperloglogs;
pub use http::http_requests;
pub use nodes_conf::nodes_conf_text;
pub use payload::restored_values;
pub use peers::{peer_messages, peer_replies};
pub use rdb::{compressed_files, dump_payloads, rdb_streams};
pub use resp::requests;
pub use scripts::{function_payloads, lua_sources, script_inputs};
pub use sealed::sealed_links;
pub use sentinel::sentinel_messages;
pub use tls::tls_records;
pub use users::acl_files;
