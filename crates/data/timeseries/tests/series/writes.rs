//! Creating series, and adding and deleting samples.

use crate::{check, host_after, propagated};

#[test]
fn a_series_is_created_altered_and_described() {
    host_after(
        "TS.CREATE a RETENTION 50 UNCOMPRESSED CHUNK_SIZE 48 IGNORE 1 0.5 LABELS x 1 => +OK
        TS.CREATE a => -ERR TSDB: key already exists
        TS.GET a => *0
        TS.INFO a DEBUG ~> +startTimestamp :-1 +endTimestamp :-1 +samples :0 +size :48
        TS.INFO a ~> +chunkType +uncompressed +duplicatePolicy +block +labels *1 *2 x 1
        TS.ALTER a DUPLICATE_POLICY SUM CHUNK_SIZE 64 LABELS => +OK
        TS.INFO a ~> +retentionTime :50 +chunkCount :1 +chunkSize :64
        TS.INFO a ~> +sum +labels *0 +sourceKey nil +rules *0 +ignoreMaxTimeDiff :1
        TS.ALTER b => -ERR TSDB: the key does not exist",
    );
}

#[test]
fn wrong_arguments_create_nothing() {
    let host = host_after(
        "TS.CREATE a RETENTION x => -ERR TSDB: Couldn't parse RETENTION
        TS.CREATE a RETENTION -1 => -TSDB: Couldn't parse RETENTION
        TS.CREATE a CHUNK_SIZE 50 ~> must be a multiple of 8
        TS.CREATE a ENCODING zip => -ERR TSDB: unknown ENCODING parameter
        TS.CREATE a DUPLICATE_POLICY x => -ERR TSDB: Unknown DUPLICATE_POLICY
        TS.CREATE a IGNORE 1 => -ERR TSDB: Couldn't parse IGNORE
        TS.CREATE a IGNORE 1 -1 => -ERR TSDB: IGNORE arguments cannot be negative
        TS.ADD a 1 1 LABELS x (1) => -ERR TSDB: Couldn't parse LABELS
        TS.ADD a 1 inf => -ERR TSDB: invalid value
        TS.ADD a 1.5 1 => -ERR TSDB: invalid timestamp
        TS.ADD a -1 1 ~> must be a nonnegative integer
        TS.INCRBY a nan => -ERR TSDB: invalid increase/decrease value
        TS.INCRBY a 1 TIMESTAMP => -ERR TSDB: invalid timestamp
        TS.MADD a 1 1 => *1 -ERR TSDB: the key is not a TSDB key
        TS.MADD a 1 1 a ~> wrong number of arguments",
    );
    assert!(host.keys.is_empty());
}

#[test]
fn duplicate_policies_decide_between_two_values() {
    host_after(
        "TS.ADD a 1 5
        TS.ADD a 1 6 ~> Error at upsert
        TS.ADD a 1 6 ON_DUPLICATE first
        TS.ADD a 1 6 ON_DUPLICATE min
        TS.GET a => *2 :1 +5
        TS.ADD a 1 6 ON_DUPLICATE max
        TS.ADD a 1 0.5 ON_DUPLICATE sum
        TS.ADD a 1 nan ON_DUPLICATE last
        TS.ADD a 1 nan ON_DUPLICATE sum ~> Error at upsert
        TS.GET a => *2 :1 +6.5
        TS.ADD a 2 nan
        TS.INCRBY a 1 => -ERR TSDB: cannot increment/decrement NaN value
        TS.ADD a 2 3 ON_DUPLICATE first
        TS.GET a => *2 :2 +3",
    );
}

#[test]
fn close_samples_are_ignored_and_old_ones_expire() {
    let mut host = host_after(
        "TS.ADD a 10 5 DUPLICATE_POLICY last IGNORE 5 1 RETENTION 100
        TS.ADD a 15 6 => :10",
    );
    assert!(propagated(&host).is_empty());
    check(
        &mut host,
        "TS.MADD a 16 6 a 17 6 a 18 8 => *3 :16 :16 :18
        TS.ADD a 117 1
        TS.ADD a 16 1 => -ERR TSDB: Timestamp is older than retention
        TS.RANGE a - + => *2 *2 :18 +8 *2 :117 +1
        TS.INFO a ~> +totalSamples :2
        TS.INFO a ~> +firstTimestamp :18",
    );
}

#[test]
fn retention_drops_chunks() {
    let mut host = host_after("TS.CREATE a RETENTION 10 CHUNK_SIZE 48 ENCODING UNCOMPRESSED");
    (0..100).for_each(|time| drop(host.line(&format!("TS.ADD a {time} 1"))));
    check(&mut host, "TS.INFO a ~> +chunkCount :5");
}

#[test]
fn increments_start_from_the_last_value() {
    let mut host = host_after(
        "TS.INCRBY a 5 TIMESTAMP 10 => :10
        TS.DECRBY a 2 TIMESTAMP 10 => :10
        TS.INCRBY a 1 TIMESTAMP 9 ~> -TSDB: timestamp must be equal to or higher
        TS.DECRBY a 4 TIMESTAMP 11 => :11",
    );
    assert_eq!(host.context.events, ["ts.decrby a"]);
    check(
        &mut host,
        "TS.RANGE a - + => *2 *2 :10 +3 *2 :11 +-1
        TS.DEL a 11 + => :1
        TS.DEL a 11 + => :0
        TS.GET a => *2 :10 +3",
    );
}

#[test]
fn the_clock_is_propagated_as_a_number() {
    let mut host = host_after("TS.CREATE a DUPLICATE_POLICY sum");
    for (command, expected) in [
        ("TS.ADD a 5 1 RETENTION 7", "TS.ADD a 5 1 RETENTION 7"),
        ("TS.ADD a * 1", "TS.ADD a 1700000000000 1"),
        ("TS.ADD a * 1 ON_DUPLICATE MAX", "TS.ADD a 1700000000000 1 ON_DUPLICATE max"),
        ("TS.DECRBY a 2", "TS.DECRBY a 2 TIMESTAMP 1700000000000"),
        ("TS.MADD a * 1 b 1 1 a x 1 a 6 2", "TS.MADD a 1700000000000 1 a 6 2"),
    ] {
        host.line(command);
        assert_eq!(propagated(&host), [expected]);
    }
}

#[test]
fn a_replayed_increment_is_never_earlier_than_the_last_sample() {
    let mut host = host_after(
        "TS.ADD s 9000000000000000 5
        TS.INCRBY s 1 ~> timestamp must be equal to or higher",
    );
    host.context.is_replayed = true;
    check(
        &mut host,
        "TS.INCRBY s 1 => :9000000000000000
        TS.DECRBY s 3 TIMESTAMP 8999999999999999 => :9000000000000000
        TS.RANGE s - + => *1 *2 :9000000000000000 +3",
    );
}
