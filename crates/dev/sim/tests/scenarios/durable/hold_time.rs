//! Transactions that need more than the default hold time.

use super::distance::Far;
use super::{begin_with, options};
use tessera_client::Reply;
use tessera_cluster::ClusterConfig;
use tessera_config::table::proxy::DEFAULT_HOLD_TIME;
use tessera_peer::wire::TOO_LONG;
use tessera_sim::{DataOptions, HostId, Setup, Simulation, Workload};

/// The key `a` belongs to host 2, and `b` to host 0.
const SOURCE: HostId = 2;
const COORDINATOR: HostId = 1;

fn idle_cluster() -> Simulation {
    let options = DataOptions { workload: Workload::Transactions, ..options(None) };
    let setup = Setup { shards: 3, replicas: 0 };
    let mut sim = begin_with(1, setup, ClusterConfig::default(), options);
    sim.stop_clients();
    sim.run_for(1000);
    sim
}

fn copied_bytes(sim: &mut Simulation) -> String {
    let info = sim.order(COORDINATOR, "INFO everything").expect("it runs");
    let value = info.lines().find_map(|line| line.strip_prefix("proxy_copied_bytes:"));
    value.expect("INFO has the field").to_owned()
}

/// Renames a value across shards, where each copy takes twice the default hold time. Returns the
/// reply and the number of copies.
fn rename_slowly(length: usize) -> (String, usize) {
    let mut sim = idle_cluster();
    sim.set_round_trip(4);
    let line = format!("SETRANGE a {} x", length - 1);
    let reply = sim.request(SOURCE, &line, &mut |sim| sim.run_for(1));
    assert_eq!(reply, Some(format!(":{length}\r\n")));

    let mut copied = copied_bytes(&mut sim);
    let mut copies = 0;
    let reply = sim.request_at_proxy_port(COORDINATOR, "RENAME a b", &mut |sim| {
        sim.run_for(1);
        let now_copied = copied_bytes(sim);
        if now_copied != copied {
            copied = now_copied;
            copies += 1;
            sim.pause(COORDINATOR);
            sim.run_for(2 * u64::from(DEFAULT_HOLD_TIME));
            sim.resume(COORDINATOR);
        }
    });
    (reply.expect("the command ends"), copies)
}

#[test]
fn only_a_large_value_may_outlast_the_default_hold_time() {
    assert_eq!(rename_slowly(24 << 20), ("+OK\r\n".to_owned(), 1));
    let (_, copies) = rename_slowly(100 << 10);
    assert!(copies > 1, "the first attempt has kept its keys");
}

#[test]
fn a_script_with_too_many_round_trips_runs_on_copies_of_small_values() {
    let mut sim = idle_cluster();
    for (round_trips, count, is_copied) in [(10, 1, false), (2000, 2, true)] {
        let script = format!(
            "redis.call('INCR','a') for i=1,{round_trips} do redis.call('EXISTS','a') end \
             return redis.call('INCR','b')"
        );
        // Spaces separate the arguments of a request.
        let line = format!("EVAL {} 2 a b", script.replace(' ', "\t"));
        let before = copied_bytes(&mut sim);
        let reply = sim.request_at_proxy_port(COORDINATOR, &line, &mut |sim| sim.run_for(10));
        assert_eq!(reply, Some(format!(":{count}\r\n")));
        assert_eq!(copied_bytes(&mut sim) != before, is_copied, "{round_trips} round trips");
        let value = sim.request(SOURCE, "GET a", &mut |sim| sim.run_for(1));
        assert_eq!(value, Some(format!("$1\r\n{count}\r\n")));
    }
}

/// A script that makes so many round trips between two changes.
fn long_script(round_trips: u32) -> String {
    format!(
        "EVAL redis.call('APPEND',KEYS[1],'y')_for_i=1,{round_trips}_do\
         _redis.call('EXISTS',KEYS[1])_end_return_redis.call('INCR',KEYS[2]) 2 0:text 1:count"
    )
}

#[test]
fn ten_thousand_calls_at_two_milliseconds_succeed() {
    let mut far = Far::new(3, 2);
    let (millis, reply) = far.run(&long_script(10_000));
    assert_eq!(reply.integer(), Some(1), "{reply:?}");
    assert!(millis < 2000, "{millis} ms");
    assert_eq!(far.sim.counts().runs_on_copies, 1);
}

#[test]
fn a_higher_hold_time_never_refuses_more() {
    let mut far = Far::new(3, 40);
    far.run("SETRANGE 0:text 20000000 x");
    let mut outcomes = Vec::new();
    for hold_time in [1000, 1500, 1501, 2000, 5000] {
        far.sim.set_hold_time(hold_time);
        let (_, reply) = far.run(&long_script(100));
        outcomes.push(reply.integer().ok_or(format!("{reply:?}").contains("Error")));
    }
    assert_eq!(outcomes, [Err(true), Ok(1), Ok(2), Ok(3), Ok(4)]);
    assert_eq!(far.run("STRLEN 0:text").1.integer(), Some(20_000_005));
}

#[test]
fn the_last_attempts_of_slow_transactions_run_one_at_a_time() {
    let mut far = Far::new(3, 200);
    far.sim.set_hold_time(20);
    let pipelines = vec![far.commands("MGET *:text"); 5];
    let mut ends = Vec::new();
    for (millis, reply) in far.sim.time_pipelines(far.replica(), &pipelines) {
        assert!(matches!(&reply, Reply::Error(why) if *why == TOO_LONG.as_bytes()), "{reply:?}");
        ends.push(millis);
    }
    ends.sort_unstable();
    assert!(ends.windows(2).all(|pair| pair[1] - pair[0] >= 2 * 200), "{ends:?}");
}
