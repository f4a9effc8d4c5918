//! The targets. Each takes a fuzzer's bytes and panics if a promise of its crate is broken.

mod aof;
mod backup;
mod bloom;
mod bus;
mod catalogs;
mod cgroup;
mod commit;
mod config;
mod dashboard;
mod data_types;
mod doctor;
mod hll;
mod http;
mod json;
mod nodes_conf;
mod payload;
mod peers;
mod queries;
mod rdb;
mod resp;
mod samples;
mod scripts;
mod sealed;
mod search;
mod sentinel;
mod settings;
mod sockets;
mod tls;
mod users;
mod vectors;

pub use aof::{aof_files, aof_manifests, journal_edits};
pub use backup::{backup_files, s3_replies};
pub use bloom::bloom_headers;
pub use bus::{bus_packets, compact_bus_packets};
pub use catalogs::search_catalogs;
pub use cgroup::cgroup_files;
pub use commit::commit_messages;
pub use config::{config_text, environment_variables};
pub use dashboard::dashboard_inputs;
pub use data_types::{
    arrays, count_min_sketches, cuckoo_filters, label_query_parts, suggestions, t_digests,
    time_series, top_k_lists, vector_sets,
};
pub use doctor::doctor_replies;
pub use hll::hyperloglogs;
pub use http::http_requests;
pub use json::{json_cbor, json_paths, json_texts};
pub use nodes_conf::nodes_conf_text;
pub use payload::restored_values;
pub use peers::{peer_messages, peer_replies};
pub use queries::{foreign_indexes, index_definitions, search_queries};
pub use rdb::{compressed_files, dump_payloads, rdb_streams};
pub use resp::requests;
pub use scripts::{function_payloads, lua_sources, script_inputs};
pub use sealed::sealed_links;
pub use search::{search_expressions, search_parts, search_requests};
pub use sentinel::sentinel_messages;
pub use settings::voters_and_settings;
pub use sockets::socket_tables;
pub use tls::tls_records;
pub use users::acl_files;
pub use vectors::vector_graphs;
