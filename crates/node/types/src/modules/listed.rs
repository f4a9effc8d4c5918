//! The places in the command table of the types that bring their own commands.

use super::registered::{Listed, Peer};
use super::{SEARCH, bloom};
use tessera_array::Array;
use tessera_engine::EventClass;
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

impl Listed for Cuckoo {
    const GROUP: Group = Group::Module(&Family { category: "@cuckoo", ..*bloom::FAMILY });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for CountMin {
    const GROUP: Group = Group::Module(&Family { category: "@cms", ..*bloom::FAMILY });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for TopK {
    const GROUP: Group = Group::Module(&Family { category: "@topk", ..*bloom::FAMILY });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for TDigest {
    const GROUP: Group = Group::Module(&Family { category: "@tdigest", ..*bloom::FAMILY });
    const OLDEST_PEER: Peer = Peer::RedisStack;
}

impl Listed for Suggestions {
    const GROUP: Group = Group::Module(&SEARCH);
    const OLDEST_PEER: Peer = Peer::RedisStack;
}
