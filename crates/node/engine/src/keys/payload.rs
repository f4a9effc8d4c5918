//! A key's value in the format of DUMP.

use tessera_collections::table::Item;
use tessera_config::Config;
use tessera_dataset::Payload;
use tessera_rdb::{Compression, Version};
use tessera_store::Entry;

/// The compression that `rdbcompression` asks for.
pub fn compression(config: &Config) -> Compression {
    if config.persistence.rdbcompression { Compression::Lzf } else { Compression::Off }
}

/// The bytes that DUMP answers for an entry: RDB 10, unless it is a hash whose fields expire. That
/// has the form of the version `aging`.
pub fn payload_of(entry: &Entry, config: &Config, aging: Option<Version>) -> Vec<u8> {
    let version = aging.filter(|_| entry.is_aging()).unwrap_or_default();
    let options = tessera_rdb::Options { version, compression: compression(config) };
    tessera_rdb::dump(Payload::of(entry), options)
}
