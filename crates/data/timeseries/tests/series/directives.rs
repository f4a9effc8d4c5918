//! The `ts-*` directives. The test host's replica has their defaults, and must not differ.

use crate::{TYPES, check, propagated};
use tessera_config::{Config, Source, load};
use tessera_datatype::test_host::TestHost;

pub(crate) fn config(text: &str) -> Config {
    let loaded = load(Config::default(), [Source::new("test", text)], &mut |_| Ok(Vec::new()));
    loaded.expect("the directives are valid").config
}

#[test]
fn directives_give_defaults_to_new_series() {
    let mut host = TestHost::new(TYPES);
    host.context.config = config(
        "ts-retention-policy 70 \n ts-chunk-size-bytes 128 \n ts-duplicate-policy last
        ts-ignore-max-time-diff 3 \n ts-ignore-max-val-diff 0.25",
    );
    let created = "TS.CREATE a RETENTION 70 ENCODING compressed CHUNK_SIZE 128 \
        DUPLICATE_POLICY last IGNORE 3 0.25 LABELS x 1";
    for (command, rest) in [
        ("TS.CREATE a LABELS x 1", &[][..]),
        ("TS.ADD a 5 1 LABELS x 1", &["TS.ADD a 5 1"]),
        ("TS.INCRBY a 1 TIMESTAMP 5 LABELS x 1", &["TS.INCRBY a 1 TIMESTAMP 5"]),
    ] {
        host.keys.clear();
        check(&mut host, command);
        assert_eq!(propagated(&host), [&[created], rest].concat());
    }
}

#[test]
fn a_compaction_policy_gives_rules_to_a_series_that_a_sample_creates() {
    let mut host = TestHost::new(TYPES);
    host.context.config =
        config("ts-compaction-policy max:10m:1s;twa:1s:0:5m;min:1m:0\nts-encoding uncompressed");
    check(
        &mut host,
        "TS.CREATE a_MIN_1
        TS.INFO a_MIN_1 ~> +compressed +duplicatePolicy +block +labels *0 +sourceKey nil +rules *0
        TS.ADD a 1 7 LABELS policy 1
        TS.INFO a ~> +rules *2 *4 a_MAX_10 :10 +MAX :0 *4 a_TWA_1000_5 :1000 +TWA :5
        TS.INFO a_MAX_10 ~> +retentionTime :1000 +chunkCount :1 +chunkSize :4096 +chunkType +unc
        TS.ADD a 10 1
        TS.MGET FILTER policy=1 aggregation=MAX time_bucket=10 => *1 *3 a_MAX_10 *0 *2 :0 +7",
    );
}
