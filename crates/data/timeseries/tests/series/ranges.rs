//! Filters and aggregators.

use crate::{ask, check, host_after};
use tessera_resp::Protocol;

const SAMPLES: &str = "TS.CREATE a
    TS.MADD a 10 1 a 12 3 a 14 nan a 16 8 a 35 nan a 50 4 a 60 0.5";

#[test]
fn each_aggregator_has_a_value_for_a_bucket_and_one_for_an_empty_bucket() {
    let mut host = host_after(SAMPLES);
    for (aggregator, full, empty) in [
        ("min", "1", "NaN"),
        ("max", "8", "NaN"),
        ("range", "7", "NaN"),
        ("sum", "12", "0"),
        ("avg", "4", "NaN"),
        ("count", "3", "0"),
        ("countnan", "1", "0"),
        ("countall", "4", "0"),
        ("first", "1", "NaN"),
        ("last", "8", "8"),
        ("var.p", "8.666666666666666", "NaN"),
        ("var.s", "13", "NaN"),
        ("std.p", "2.943920288775949", "NaN"),
        ("std.s", "3.605551275463989", "NaN"),
        ("twa", "4.333333333333333", "6.9411764705882355"),
    ] {
        let command = format!("TS.RANGE a - + COUNT 2 AGGREGATION {aggregator} 10 EMPTY");
        assert_eq!(ask(&mut host, &command), format!("*2 *2 :10 +{full} *2 :20 +{empty}"));
    }
}

#[test]
fn ranges_are_filtered_aligned_and_reversed() {
    let mut host = host_after(SAMPLES);
    check(
        &mut host,
        "TS.REVRANGE a 13 + COUNT 3 => *3 *2 :60 +5E-1 *2 :50 +4 *2 :35 +NaN
        TS.RANGE a - 50 FILTER_BY_TS 60 12 11 10 FILTER_BY_VALUE 2 inf => *1 *2 :12 +3
        TS.RANGE a 11 55 ALIGN start AGGREGATION sum,count 20 => *2 *3 :11 +11 +2 *3 :31 +4 +1
        TS.RANGE a - 16 ALIGN 15 AGGREGATION max 20 => *2 *2 :0 +3 *2 :15 +8
        TS.REVRANGE a - + AGGREGATION max 50 BUCKETTIMESTAMP ~ => *2 *2 :75 +4 *2 :25 +8
        TS.REVRANGE a - 50 AGGREGATION count 20 EMPTY => *3 *2 :40 +1 *2 :20 +0 *2 :0 +3
        TS.RANGE a 52 58 AGGREGATION twa 5 EMPTY => *2 *2 :50 +2.775 *2 :55 +1.725
        TS.RANGE a 61 90 AGGREGATION twa 5 EMPTY => *0
        TS.RANGE a 50 10 => *0",
    );
    host.context.reply.protocol = Protocol::Resp3;
    check(&mut host, "TS.RANGE a 35 + => *3 *2 :35 ,nan *2 :50 ,4 *2 :60 ,0.5");
}

#[test]
fn wrong_ranges_are_refused() {
    host_after(
        "TS.RANGE a x + => -ERR TSDB: the key does not exist
        TS.CREATE a
        TS.RANGE a x + => -ERR TSDB: wrong fromTimestamp
        TS.RANGE a - -1 => -ERR TSDB: wrong toTimestamp
        TS.RANGE a - + COUNT 0 => -ERR TSDB: Invalid COUNT value
        TS.RANGE a - + AGGREGATION avg => -ERR TSDB: Couldn't parse AGGREGATION
        TS.RANGE a - + AGGREGATION avg, 5 => -ERR TSDB: Empty aggregation type in list
        TS.RANGE a - + AGGREGATION mode 5 => -ERR TSDB: Unknown aggregation type
        TS.RANGE a - + AGGREGATION avg 0 ~> must be greater than zero
        TS.RANGE a - + EMPTY AGGREGATION avg 5 ~> EMPTY flag should be
        TS.RANGE a - + ALIGN 5 ~> can only be used with AGGREGATION
        TS.RANGE a - + ALIGN - AGGREGATION avg 5 ~> explicit start timestamp
        TS.RANGE a - + FILTER_BY_VALUE 1 ~> arguments are missing
        TS.GET a NEWEST => -ERR TSDB: wrong 3rd argument",
    );
}

#[test]
fn a_mean_survives_a_sum_that_overflows() {
    host_after(
        "TS.CREATE a
        TS.MADD a 1 1.7976931348623157e308 a 2 1.7976931348623157e308 a 3 1.7976931348623157e308
        TS.RANGE a - + AGGREGATION avg,sum 10 => *1 *3 :0 +1.7976931348623157E308 +Infinity",
    );
}

/// Redis has no such limit.
#[test]
fn empty_buckets_are_limited() {
    host_after(
        "TS.ADD a 0 1 LABELS vast 1
        TS.ADD a 9223372036854775807 1
        TS.RANGE a - + AGGREGATION sum 1 EMPTY ~> -ERR TSDB: EMPTY would add more than 5000000
        TS.MRANGE - + AGGREGATION twa 1 EMPTY FILTER vast=1 ~> -ERR TSDB: EMPTY would add more
        TS.RANGE a - + COUNT 2 AGGREGATION sum 1 EMPTY => *2 *2 :0 +1 *2 :1 +0",
    );
}

/// These are the replies of Redis 8.10.
#[test]
fn first_last_and_empty_buckets_follow_the_time_and_not_the_direction_or_the_range() {
    host_after(
        "TS.CREATE k
        TS.MADD k 10 100 k 15 105 k 40 110 k 45 115
        TS.REVRANGE k - + AGGREGATION last,first 10 => *2 *3 :40 +115 +110 *3 :10 +105 +100
        TS.RANGE k 20 49 AGGREGATION sum 10 EMPTY => *3 *2 :20 +0 *2 :30 +0 *2 :40 +225
        TS.REVRANGE k 20 49 AGGREGATION last 10 EMPTY => *3 *2 :40 +115 *2 :30 +105 *2 :20 +105
        TS.RANGE k 25 29 AGGREGATION last,first 10 EMPTY => *1 *3 :20 +105 +NaN
        TS.RANGE k 0 99 AGGREGATION count 30 EMPTY => *2 *2 :0 +2 *2 :30 +2
        TS.RANGE k 20 29 FILTER_BY_TS 10 45 AGGREGATION last 10 EMPTY => *1 *2 :20 +100
        TS.RANGE k 20 + FILTER_BY_VALUE 0 105 AGGREGATION sum 10 EMPTY => *0",
    );
}

/// These commands are Redis 8.10's.
#[test]
fn several_series_are_joined_by_time_and_one_is_read_from_a_time_on() {
    host_after(
        "TS.CREATE a
        TS.CREATE b
        TS.MADD a 1 1 a 12 2 a 13 3 b 12 7 b 25 8
        TS.NRANGE 2 a b - 12 => *2 *2 :1 *2 +1 +NaN *2 :12 *2 +2 +7
        TS.NREVRANGE 2 a b - + COUNT 2 => *2 *2 :25 *2 +NaN +8 *2 :13 *2 +3 +NaN
        TS.NRANGE 2 a b 10 + AGGREGATION min,max count 10 => *2 *2 :10 *3 +2 +3 +1 \
          *2 :20 *3 +NaN +NaN +1
        TS.NRANGE 2 a b - + AGGREGATION sum count 50 COUNT 1 => *1 *2 :0 *2 +6 +2
        TS.NRANGE 1 b - + AGGREGATION sum,count 50 => *1 *2 :0 *2 +15 +2
        TS.NRANGE 2 a b - + AGGREGATION sum 10 ~> must be equal to numkeys
        TS.NRANGE 2 a b - + AGGREGATION sum mode 10 ~> Unknown aggregation type
        TS.NRANGE 2 a none - + ~> the key does not exist
        TS.NRANGE 0 a - + ~> numkeys must be a positive integer
        TS.NRANGE 2 a - + ~> wrong number of arguments
        TS.READ a 2 => *2 *2 :12 +2 *2 :13 +3
        TS.READ a - MAX_COUNT 1 => *1 *2 :1 +1
        TS.READ a + => *1 *2 :13 +3
        TS.READ a $ => *0
        TS.READ none 0 => *0
        TS.READ a x ~> invalid timestamp
        TS.READ a 0 MAX_COUNT 0 ~> must be a positive integer
        TS.READ a 0 BLOCK 10 1 ~> BLOCK is not supported",
    );
}
