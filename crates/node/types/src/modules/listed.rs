//! The places in the command table of the types' commands.

use super::SEARCH;
use super::registered::{Listed, Peer};
use tessera_array::Array;
use tessera_bloom::Filter;
use tessera_engine::EventClass;
use tessera_json::Document;
use tessera_sketch::{CountMin, Cuckoo, TDigest, TopK};
use tessera_suggest::Suggestions;
use tessera_table::{Family, Group};
use tessera_timeseries::Series;
use tessera_vectorset::VectorSet;

impl Listed for Array {
    const GROUP: Group = Group::Array;
    const SINCE: &'static str = "8.8.0";
    const EVENTS: EventClass = EventClass::Array;
    const OLDEST_PEER: Peer = Peer::Redis8;
}

impl Listed for VectorSet {
    const GROUP: Group = Group::Module(&Family {
        name: "vectorset",
        version: 1,
        category: "@vectorset",
        files: &["vset", "vectorset"],
    });
    const OLDEST_PEER: Peer = Peer::Redis8;
}

/// The family of the time series commands.
pub const TIME_SERIES: Group = Group::Module(&Family {
    name: "timeseries",
    version: 80_800,
    category: "@timeseries",
    files: &["redistimeseries"],
});

impl Listed for Series {
    const GROUP: Group = TIME_SERIES;
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for Document {
    const GROUP: Group = Group::Module(&Family {
        name: "ReJSON",
        version: 80_800,
        category: "@json",
        files: &["rejson", "json", "redisjson"],
    });
    const SINCE: &'static str = "1.0.0";
    const OLDEST_PEER: Peer = Peer::Valkey;
}

/// Redis has the sketches in the same module as Bloom filters.
const BLOOM: Family = Family {
    name: "bf",
    version: 80_800,
    category: "@bloom",
    files: &["redisbloom", "rebloom", "valkey_bloom"],
};

impl Listed for Filter {
    const GROUP: Group = Group::Module(&BLOOM);
    const OLDEST_PEER: Peer = Peer::Valkey;
}

impl Listed for Cuckoo {
    const GROUP: Group = Group::Module(&Family { category: "@cuckoo", ..BLOOM });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for CountMin {
    const GROUP: Group = Group::Module(&Family { category: "@cms", ..BLOOM });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for TopK {
    const GROUP: Group = Group::Module(&Family { category: "@topk", ..BLOOM });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for TDigest {
    const GROUP: Group = Group::Module(&Family { category: "@tdigest", ..BLOOM });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for Suggestions {
    const GROUP: Group = Group::Module(&SEARCH);
    const OLDEST_PEER: Peer = Peer::RedisStack;
}
