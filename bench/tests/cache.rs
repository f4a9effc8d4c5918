//! The cache benchmark against small Redis servers.

use tessera_bench::cache::{self, Memory, Plan};
use tessera_bench::server::Program;
use tessera_testkit::installed;

const MIB: u64 = 1 << 20;

fn plan(case: &str, servers: usize, memory: Memory) -> Plan {
    let redis = Program { name: "redis".into(), path: installed("redis-server"), extra: vec![] };
    Plan {
        programs: vec![redis; servers],
        policies: vec!["volatile-ttl".to_owned()],
        only: vec![case.to_owned()],
        memory,
        keys: 100_000,
        skew: 0.99,
        requests: 10_000,
        rounds: 1,
        connections: 4,
        pipeline: 16,
        cluster: false,
        cores: None,
    }
}

#[test]
#[ignore = "full tier: needs redis-server"]
fn equal_servers_get_equal_hit_rates_from_full_caches() {
    let measured = cache::run(&plan("replica", 2, Memory::Maxmemory(4 * MIB))).expect("it runs");
    assert_eq!(measured.len(), 1);
    let round = &measured[0].rounds[0];
    let hits: Vec<f64> = round.iter().filter_map(|figures| figures.hit_rate).collect();
    assert!((30.0..80.0).contains(&hits[0]), "{round:?}");
    assert!((hits[0] - hits[1]).abs() < 3.0, "{round:?}");
    assert!((0.7..1.3).contains(&round[0].removed_per_set), "{round:?}");
}

#[test]
#[ignore = "full tier: needs redis-server"]
fn resident_memory_meets_its_target() {
    let measured = cache::run(&plan("write", 1, Memory::Resident(32 * MIB))).expect("it runs");
    let figures = &measured[0].rounds[0][0];
    assert!((29.0..35.0).contains(&(figures.resident / MIB as f64)), "{figures:?}");
    assert_eq!(figures.hit_rate, None);
}

#[test]
#[ignore = "full tier: needs redis-server"]
fn a_cache_that_never_fills_up_is_an_error() {
    let plan = Plan { keys: 1, ..plan("read", 1, Memory::Maxmemory(2 * MIB)) };
    let error = cache::run(&plan).expect_err("one key always fits");
    assert!(format!("{error:#}").contains("does not fill up"), "{error:#}");
}
