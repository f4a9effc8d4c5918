//! The TDIGEST commands.

use crate::{Random, TYPES, ask, check, items_of, numbers, series};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

fn add(host: &mut TestHost, key: &str, values: &[f64]) {
    let texts: String = values.iter().map(|value| format!(" {value:e}")).collect();
    assert_eq!(ask(host, &format!("TDIGEST.ADD {key}{texts}")), "+OK");
}

#[test]
fn few_observations_are_exact() {
    let mut host = TestHost::new(TYPES);
    check(
        &mut host,
        "TDIGEST.CREATE k => +OK
         TDIGEST.ADD k 30 10 20 20 50 => +OK
         TDIGEST.MIN k => 10
         TDIGEST.MAX k => 50
         TDIGEST.INFO k => *18 +Compression :100 +Capacity :610 +Merged nodes :0 \
           +Unmerged nodes :5 +Merged weight :0 +Unmerged weight :5 +Observations :5 \
           +Total compressions :0 +Memory usage :9840
         TDIGEST.QUANTILE k 1 0 0.5 0.7 => *4 50 10 20 30
         TDIGEST.CDF k -inf 10 20 25 50 51 => *6 0 0.1 0.4 0.6 0.9 1
         TDIGEST.RANK k 9 10 20 50 51 => *5 :-1 :0 :2 :4 :5
         TDIGEST.REVRANK k 9 10 20 50 51 => *5 :5 :4 :3 :0 :-1
         TDIGEST.BYRANK k 0 3 4 5 => *4 10 30 50 inf
         TDIGEST.BYREVRANK k 0 1 4 5 => *4 50 30 10 -inf
         TDIGEST.TRIMMED_MEAN k 0 0.8 => 20
         TDIGEST.RESET k => +OK
         TDIGEST.MIN k => nan
         TDIGEST.RANK k 1 => *1 :-2
         TDIGEST.BYRANK k 0 => *1 nan
         TDIGEST.TRIMMED_MEAN k 0 1 => nan",
    );
    host.context.reply.protocol = Protocol::Resp3;
    check(&mut host, "TDIGEST.QUANTILE k 0.5 => *1 ,nan");
}

/// Redis answers NaN.
#[test]
fn one_observation_has_quantiles() {
    check(
        &mut TestHost::new(TYPES),
        "TDIGEST.CREATE k => +OK
         TDIGEST.ADD k 7 => +OK
         TDIGEST.QUANTILE k 0 0.5 1 => *3 7 7 7
         TDIGEST.CDF k 6 7 8 => *3 0 0.5 1
         TDIGEST.RANK k 7 => *1 :0
         TDIGEST.REVRANK k 7 => *1 :0",
    );
}

#[test]
fn invalid_commands_are_refused() {
    check(
        &mut TestHost::new(TYPES),
        "TDIGEST.CREATE k x 1 => -ERR T-Digest: wrong keyword
         TDIGEST.CREATE k COMPRESSION x => -ERR T-Digest: error parsing compression parameter
         TDIGEST.CREATE k COMPRESSION 100001 => -ERR T-Digest: allocation failed
         TDIGEST.ADD k x => -ERR T-Digest: key does not exist
         TDIGEST.CREATE k => +OK
         TDIGEST.CREATE k => -ERR T-Digest: key already exists
         TDIGEST.ADD k 1 nan => -ERR T-Digest: error parsing val parameter
         TDIGEST.ADD k 1 inf => -ERR T-Digest: val parameter needs to be a finite number
         TDIGEST.QUANTILE k 0 1.1 => -ERR T-Digest: quantile should be in [0,1]
         TDIGEST.CDF k x => -ERR T-Digest: error parsing cdf
         TDIGEST.BYRANK k -1 => -ERR T-Digest: rank needs to be non negative
         TDIGEST.TRIMMED_MEAN k 0.5 0.5 => -ERR T-Digest: low_cut_percentile should be lower than \
           high_cut_percentile
         TDIGEST.MERGE k 0 k => -ERR T-Digest: numkeys needs to be a positive integer
         TDIGEST.MERGE k 2 k => -ERR wrong number of arguments for 'tdigest.merge' command
         TDIGEST.MERGE k 1 k x => -ERR T-Digest: wrong keyword
         TDIGEST.MERGE new 1 new => -ERR T-Digest: key does not exist
         CF.ADD other a => :1
         TDIGEST.MERGE k 1 other => WRONGTYPE",
    );
}

#[test]
fn a_merge_chooses_its_compression_and_observations() {
    let mut host = TestHost::new(TYPES);
    for (key, compression) in [("a", 10), ("b", 30)] {
        host.line(&format!("TDIGEST.CREATE {key} COMPRESSION {compression}"));
        host.line(&format!("TDIGEST.ADD {key} {}", series("", 0..compression * 10)));
    }
    for (arguments, compression, observations) in [
        ("2 a b", 30.0, 400.0),
        ("1 a", 30.0, 500.0),
        ("1 k COMPRESSION 5", 5.0, 1000.0),
        ("1 a OVERRIDE", 10.0, 100.0),
        ("1 b OVERRIDE COMPRESSION 7", 7.0, 300.0),
    ] {
        check(&mut host, &format!("TDIGEST.MERGE k {arguments} => +OK"));
        let info = numbers(&mut host, "TDIGEST.INFO k");
        assert_eq!([info[0], info[6]], [compression, observations], "{arguments}");
    }
}

#[test]
fn merging_a_digest_into_itself_ends_with_an_overflow() {
    for compression in [1, 20] {
        let mut host = TestHost::new(TYPES);
        host.line(&format!("TDIGEST.CREATE k COMPRESSION {compression}"));
        let mut rounds = 0;
        while ask(&mut host, "TDIGEST.MERGE k 2 k k") == "+OK" {
            host.line(&format!("TDIGEST.ADD k {}", series("", rounds..rounds + 7)));
            rounds += 1;
        }
        assert_eq!(rounds, 38);
        check(&mut host, "TDIGEST.QUANTILE k 0 1 => *2 0 43");
    }
}

#[test]
fn rank_errors_are_small_and_smallest_in_the_tails() {
    let shapes: [fn(f64, f64) -> f64; 3] =
        [|random, _| random, |random, _| (20.0 * random).exp(), |_, at| at];
    for shape in shapes {
        let mut host = TestHost::unchecked(TYPES);
        let mut random = Random(1);
        let mut values: Vec<_> =
            (0..20_000).map(|at| shape(random.fraction(), at.into())).collect();
        for (key, half) in ["a", "b"].into_iter().zip(values.chunks(10_000)) {
            host.line(&format!("TDIGEST.CREATE {key}"));
            add(&mut host, key, half);
        }
        host.line("TDIGEST.MERGE k 2 a b");
        values.sort_by(f64::total_cmp);
        for fraction in [0.001, 0.01, 0.1, 0.3, 0.5, 0.7, 0.9, 0.99, 0.999] {
            // Half the width of a centroid, which is 2 pi ln(20,000) / 100 times q (1 - q).
            let tolerance = 0.0001 + 0.31 * fraction * (1.0 - fraction);
            let estimate = numbers(&mut host, &format!("TDIGEST.QUANTILE k {fraction}"))[0];
            let below = values.partition_point(|it| *it < estimate) as f64 / 20_000.0;
            assert!((below - fraction).abs() < tolerance, "{below} for {fraction}");
            let value = values[(fraction * 20_000.0) as usize];
            let cdf = numbers(&mut host, &format!("TDIGEST.CDF k {value:e}"))[0];
            assert!((cdf - fraction).abs() < tolerance, "{cdf} for {fraction}");
        }
    }
}

fn values() -> impl Strategy<Value = f64> {
    let extremes = prop::sample::select(vec![f64::MAX, f64::MIN, 0.0, -0.0, 1e-300]);
    prop_oneof![4 => (-5..5).prop_map(f64::from), 4 => -1e3..1e3, 1 => extremes]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn estimates_are_ordered_and_reads_change_nothing(
        compression in prop::sample::select(vec![1, 5, 100]),
        batches in prop::collection::vec(prop::collection::vec(values(), 1..200), 1..8),
    ) {
        let mut host = TestHost::new(TYPES);
        let mut unread = TestHost::unchecked(TYPES);
        host.line(&format!("TDIGEST.CREATE k COMPRESSION {compression}"));
        unread.line(&format!("TDIGEST.CREATE k COMPRESSION {compression}"));
        let mut model = Vec::new();
        for batch in batches {
            add(&mut host, "k", &batch);
            add(&mut unread, "k", &batch);
            model.extend(batch);
            model.sort_by(f64::total_cmp);
            let quantiles = numbers(&mut host, "TDIGEST.QUANTILE k 0 0.01 0.2 0.5 0.51 0.9 1");
            prop_assert!(quantiles.is_sorted());
            prop_assert_eq!([quantiles[0], quantiles[6]], [model[0], model[model.len() - 1]]);
            let cdf = numbers(&mut host, "TDIGEST.CDF k -inf -1e308 -9 0 0.5 1 500 1e308 inf");
            prop_assert!(cdf.is_sorted() && cdf[0] == 0.0 && cdf[8] == 1.0, "{:?}", cdf);
        }
        prop_assert!(items_of(&host) == items_of(&unread));
        host.check_values();
    }
}
