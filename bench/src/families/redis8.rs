//! The types that came with Redis 8. The peer needs version 8.8, RedisBloom and RedisTimeSeries.
//!
//! Numbers in templates have leading zeros, so a leading digit makes them canonical integers.

use super::{Content, LARGE, Scenario, scenario};

/// Repeats a text eight times.
macro_rules! eight {
    ($text:expr) => {
        concat!($text, $text, $text, $text, $text, $text, $text, $text)
    };
}

/// A random vector, as arguments.
macro_rules! vector {
    (64) => {
        concat!("VALUES 64", eight!(eight!(" {1000}")))
    };
    (384) => {
        concat!("VALUES 384", eight!(eight!(" {1000} {1000} {1000} {1000} {1000} {1000}")))
    };
    (signs) => {
        concat!("VALUES 256", eight!(eight!(" {2} {2} {2} {2}")))
    };
}

const VECTORS: Option<(u64, &str)> = Some((10_000, concat!("VADD set ", vector!(64), " e{n}")));
const FLOATS: Option<(u64, &str)> =
    Some((5000, concat!("VADD set ", vector!(384), " e{n} NOQUANT")));
const BITS: Option<(u64, &str)> = Some((10_000, concat!("VADD set ", vector!(signs), " e{n} BIN")));
const ARRAY: Option<(u64, &str)> = Some((LARGE, "ARSET array 1{n} value:{n}"));
const CUCKOO: Option<(u64, &str)> = Some((LARGE, "CF.INSERT cf CAPACITY 1000000 ITEMS item:{n}"));
const COUNT_MIN: Option<(u64, &str)> = Some((1, "CMS.INITBYDIM cms 20000 5"));
const ADD_TO_DIGEST: &str = "EVAL redis.pcall('TDIGEST.CREATE',KEYS[1]);\
    return(redis.call('TDIGEST.ADD',KEYS[1],ARGV[1])) 1 digest:{n/1000} {1000000}";
const SERIES: Option<(u64, &str)> =
    Some((1_000_000, "TS.ADD series:{n%1000} 1{n/1000} 1{100} LABELS group g{n%100}"));

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("VADD, 64 dimensions", VECTORS, &[concat!("VADD set ", vector!(64), " n{999999999}")]),
    scenario("VSIM of 10 k", VECTORS, &["VSIM set ELE e{10000}"]),
    scenario(
        "VADD, 384 floats",
        FLOATS,
        &[concat!("VADD set ", vector!(384), " n{999999999} NOQUANT")],
    ),
    scenario("VSIM, 384 floats", FLOATS, &["VSIM set ELE e{5000}"]),
    scenario("VSIM, 256 bits", BITS, &["VSIM set ELE e{10000}"]),
    scenario("ARSET", None, &["ARSET array 1{100000} {x32}"]),
    scenario("ARGET", ARRAY, &["ARGET array 1{100000}"]),
    scenario("ARRING", None, &["ARRING ring:{1000} 100 {x32}"]),
    scenario("ARGETRANGE 100", ARRAY, &["ARGETRANGE array 1000000050000 1000000050099"]),
    scenario("CF.ADDNX", CUCKOO, &["CF.ADDNX cf item:{500000}"]),
    scenario("CF.EXISTS", CUCKOO, &["CF.EXISTS cf item:{200000}"]),
    scenario("CMS.INCRBY", COUNT_MIN, &["CMS.INCRBY cms item:{100000} 1"]),
    scenario("CMS.QUERY", COUNT_MIN, &["CMS.QUERY cms item:{100000}"]),
    scenario("TOPK.ADD", Some((1, "TOPK.RESERVE top 50 2000 7 0.9")), &["TOPK.ADD top i:{10000}"]),
    scenario("TDIGEST.ADD", Some((1, "TDIGEST.CREATE digest")), &["TDIGEST.ADD digest {1000000}"]),
    scenario(
        "TDIGEST.QUANTILE",
        Some((LARGE, ADD_TO_DIGEST)),
        &["TDIGEST.QUANTILE digest:{100} 0.99"],
    ),
    scenario("TS.INCRBY", None, &["TS.INCRBY series:{1000} 1"]),
    scenario("TS.ADD", None, &["TS.ADD series:{100000} * 1{100} ON_DUPLICATE LAST"]),
    scenario("TS.RANGE 100", SERIES, &["TS.RANGE series:{1000} 1000000000500 + COUNT 100"]),
    scenario("TS.RANGE, avg of 1 k", SERIES, &["TS.RANGE series:{1000} - + AGGREGATION avg 100"]),
    scenario("TS.MGET of 10", SERIES, &["TS.MGET FILTER group=g{100}"]),
    scenario("TS.MRANGE of 10", SERIES, &["TS.MRANGE - + AGGREGATION max 100 FILTER group=g{100}"]),
];

pub(super) const CONTENTS: &[Content] = &[
    Content {
        name: "8-bit vector of 384",
        elements: 20_000,
        command: concat!("VADD set ", vector!(384), " e{n}"),
    },
    Content { name: "array of texts", elements: 1_000_000, command: "ARINSERT array value:{n}" },
    Content { name: "array of integers", elements: 1_000_000, command: "ARINSERT array 1{n}" },
    Content { name: "sparse array", elements: 100_000, command: "ARSET array 1{999999999999} 1" },
    Content {
        name: "cuckoo filter of 1 k",
        elements: 1_000_000,
        command: "CF.ADD cf:{n/1000} {n}",
    },
    Content { name: "count-min sketch", elements: 10_000, command: "CMS.INITBYDIM cms:{n} 200 5" },
    Content { name: "top-k sketch", elements: 10_000, command: "TOPK.RESERVE top:{n} 10" },
    Content { name: "t-digest of 1 k", elements: 1_000_000, command: ADD_TO_DIGEST },
    Content {
        name: "series of 1 k samples",
        elements: 1_000_000,
        command: "TS.ADD series:{n%1000} 1{n/1000} 1{100} LABELS group g{n%100}",
    },
];
