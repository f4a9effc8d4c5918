//! Limits of time, memory and cursors, and parts that cannot be trusted.

use crate::cluster::{Cluster, borrowed, words, written};
use proptest::prelude::*;
use std::sync::Arc;
use std::time::Duration;
use tessera_memory::{Budget, Consumer, Owner, Usage};
use tessera_resp::{Protocol, Reply};
use tessera_search::{Caller, Catalog, CursorRoom, Cursors, Error, ShardResult};

fn numbers(count: usize) -> Cluster {
    let mut cluster = Cluster::new(2, "SCHEMA n NUMERIC");
    for n in 0..count {
        cluster.put(&format!("{n:04}"), &format!("n {n} x text"));
    }
    cluster
}

#[test]
fn rows_have_a_memory_limit_that_reduced_rows_do_not_reach() {
    let mut cluster = numbers(2000);
    cluster.settings.set(b"MAX_QUERY_MEMORY", b"20000").unwrap();
    let error = "The query needs more than 20000 bytes for its rows (MAX_QUERY_MEMORY)";
    let doubling = "APPLY `format('%s%s', @x, @x)` AS x ".repeat(40);
    cluster.check(&[
        ("FT.SEARCH i * LIMIT 0 2000", error),
        ("FT.AGGREGATE i * LOAD *", error),
        ("FT.AGGREGATE i * GROUPBY 1 @n", error),
        ("FT.AGGREGATE i * GROUPBY 0 REDUCE TOLIST 1 @n", error),
        (&format!("FT.AGGREGATE i * LOAD 1 x {doubling}"), error),
        ("FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS s", "[:1 [s 1999000]]"),
        ("FT.AGGREGATE i * APPLY 0-@n AS m SORTBY 1 @m MAX 1", "[:2000 [n 1999 m -1999]]"),
    ]);
}

#[test]
fn a_sort_of_many_runs_keeps_the_order_of_equal_rows() {
    let line = "FT.AGGREGATE i * APPLY @n%7 AS m SORTBY 1 @m LIMIT 4998 2";
    numbers(5000).check(&[(line, "[:5000 [n 4990 m 6] [n 4997 m 6]]")]);
}

#[test]
fn requests_and_results_have_limits() {
    let mut cluster = numbers(4);
    cluster.settings.set(b"MAXAGGREGATERESULTS", b"3").unwrap();
    let names: String = (0..3000).map(|n| format!(" f{n}")).collect();
    cluster.check(&[
        ("FT.SEARCH i * LIMIT 0 1000001", "LIMIT exceeds maximum of 1000000"),
        ("FT.SEARCH i * LIMIT 1000001 1", "OFFSET exceeds maximum of 1000000"),
        ("FT.AGGREGATE i *", "The result has more than 3 rows (MAXAGGREGATERESULTS)"),
        (
            &format!("FT.AGGREGATE i * {}", "FILTER 1 ".repeat(257)),
            "A query has more than 256 steps",
        ),
        (&format!("FT.SEARCH i * RETURN 3000{names}"), "A query has more than 2048 properties"),
    ]);
}

#[test]
fn both_halves_fail_when_the_time_is_up() {
    let mut cluster = numbers(2000);
    let request = cluster.request("FT.AGGREGATE i * LOAD * TIMEOUT 7").unwrap();
    assert_eq!(request.timeout(), Some(Duration::from_millis(7)));
    let part = request.run(&cluster.shards[0], None).unwrap();
    assert_eq!(
        request.finish(vec![part], &Catalog::default(), &|| true).err(),
        Some(Error::Timeout)
    );
    cluster.run_out_of_time();
    assert_eq!(request.run(&cluster.shards[0], None), Err(Error::Timeout));
}

const ALICE: Caller<'_> = Caller { user: b"alice", rights: None, index: b"i", now_ms: 0 };

const MIB: usize = 1 << 20;

/// A budget of 12 MiB.
fn budget() -> Arc<Budget> {
    let budget = Arc::<Budget>::default();
    budget.measure_with(|| Usage { data: 60 << 20, working: 0 });
    budget.set_maxmemory(60 << 20);
    budget
}

fn room(budget: &Arc<Budget>, client: u64, allocated: usize) -> CursorRoom {
    let owner = Owner(client);
    CursorRoom { reservation: budget.reservation(Consumer::Queries, owner), owner, allocated }
}

fn open(cluster: &Cluster, cursors: &mut Cursors, id: u64, budget: &Arc<Budget>) -> String {
    let answer = cluster.answer("FT.AGGREGATE i * LOAD 1 n WITHCURSOR COUNT 2 MAXIDLE 50").unwrap();
    assert!(answer.wants_cursor());
    written(Protocol::Resp2, |reply| cursors.open(answer, id, room(budget, 1, 0), ALICE, reply))
}

fn command(cursors: &mut Cursors, caller: Caller<'_>, line: &str) -> String {
    written(Protocol::Resp2, |reply| cursors.command(&borrowed(&words(line)), caller, reply))
}

#[test]
fn a_cursor_returns_each_row_once_and_only_to_its_user() {
    let (mut cursors, budget) = (Cursors::default(), budget());
    assert_eq!(open(&numbers(6), &mut cursors, 7, &budget), "[[:6 [n 0] [n 1]] :7]");
    let cases = [
        (Caller { user: b"bob", ..ALICE }, "READ i 7", "Cursor not found, id: 7"),
        (Caller { index: b"j", ..ALICE }, "DEL j 7", "Cursor does not exist"),
        (Caller { now_ms: 50, ..ALICE }, "READ i 7 COUNT 3", "[[:6 [n 2] [n 3] [n 4]] :7]"),
        (Caller { now_ms: 100, ..ALICE }, "READ i 7", "[[:6 [n 5]] :0]"),
        (ALICE, "READ i 7", "Cursor not found, id: 7"),
    ];
    for (caller, line, expected) in cases {
        assert_eq!(command(&mut cursors, caller, &format!("FT.CURSOR {line}")), expected);
    }
    assert_eq!(budget.reserved(Consumer::Cursors), 0);
}

#[test]
fn cursors_are_limited_and_end_when_deleted_idle_or_dropped() {
    let mut cluster = numbers(6);
    cluster.settings.set(b"INDEX_CURSOR_LIMIT", b"1").unwrap();
    let (mut cursors, budget) = (Cursors::default(), budget());
    let ends: [fn(&mut Cursors); 3] = [
        |cursors| assert_eq!(command(cursors, ALICE, "FT.CURSOR DEL i 1"), "OK"),
        |cursors| cursors.expire(51),
        |cursors| cursors.drop_index(b"i"),
    ];
    for end in ends {
        assert!(open(&cluster, &mut cursors, 1, &budget).ends_with(":1]"));
        assert_eq!(
            open(&cluster, &mut cursors, 2, &budget),
            "INDEX_CURSOR_LIMIT of 1 has been reached for an index"
        );
        assert!(budget.reserved(Consumer::Cursors) > 0);
        end(&mut cursors);
        assert_eq!(budget.reserved(Consumer::Cursors), 0);
    }
}

#[test]
fn idle_cursors_give_way_only_when_their_memory_is_needed() {
    // The client and the MiB of each cursor, the MiB that another consumer forces and then asks
    // for, and the cursors that stay.
    type Case = (&'static [(u64, usize)], usize, usize, &'static [u64]);
    let cases: [Case; 4] = [
        (&[(1, 5), (1, 5), (1, 30)], 0, 0, &[1, 2, 3]),
        (&[(1, 4), (2, 30)], 0, 20, &[1]),
        (&[(2, 1), (1, 5), (1, 5), (3, 30)], 0, 20, &[1, 3]),
        (&[(1, 5), (2, 5), (3, 30)], 10, 0, &[2, 3]),
    ];
    for (sizes, forced, wanted, staying) in cases {
        let (mut cursors, budget, cluster) = (Cursors::default(), budget(), numbers(1000));
        for (id, &(client, mib)) in (1..).zip(sizes) {
            let answer = cluster.answer("FT.AGGREGATE i * LOAD 1 n WITHCURSOR COUNT 1").unwrap();
            let (room, caller) = (room(&budget, client, mib * MIB), Caller { now_ms: id, ..ALICE });
            cursors.open(answer, id, room, caller, &mut Reply::default()).unwrap();
        }
        let mut other = budget.reservation(Consumer::Queries, Owner(9));
        other.force(forced * MIB);
        assert!(wanted == 0 || other.resize(wanted * MIB).is_err());
        assert!(!cursors.review(&budget, 1000), "none is idle yet");
        while cursors.review(&budget, 5000) {}
        for id in 1..=sizes.len() as u64 {
            let reply = command(&mut cursors, ALICE, &format!("FT.CURSOR READ i {id}"));
            assert_eq!(!reply.contains("It was idle"), staying.contains(&id), "{sizes:?}: {reply}");
        }
    }
}

#[test]
fn deep_long_and_foreign_parts_are_refused() {
    let row = [1, 0, 0, 1, 0];
    assert!(ShardResult::decode(&[&row[..], &[1, 4, 0]].concat()).is_ok());
    assert!(ShardResult::decode(&[&row[..], &[1, 4].repeat(100_000), &[0]].concat()).is_err());
    assert!(ShardResult::decode(&[&row[..], &[0xff; 8], &[1]].concat()).is_err());
    assert!(ShardResult::decode(&[2, 0, 0, 0]).is_err());
}

proptest! {
    #[test]
    fn a_damaged_part_gives_an_error_or_a_whole_reply(
        line in prop::sample::select(&[
            "FT.INFO i",
            "FT.SEARCH i * SORTBY n LIMIT 1 2 WITHSORTKEYS",
            "FT.AGGREGATE i * GROUPBY 0 REDUCE STDDEV 1 n REDUCE QUANTILE 2 n 1 \
             REDUCE FIRST_VALUE 1 n",
        ]),
        damage in prop::collection::vec((any::<usize>(), prop_oneof![0..5u8, any::<u8>()]), 1..3),
    ) {
        let cluster = numbers(6);
        let request = cluster.request(line).unwrap();
        let mut bytes = request.run(&cluster.shards[0], None).unwrap().encode();
        for (position, byte) in damage {
            let len = bytes.len();
            bytes[position % len] = byte;
        }
        let write = |reply: &mut Reply| {
            let answer = request.finish(vec![ShardResult::decode(&bytes)?], &Catalog::default(), &|| false)?;
            answer.write(reply, Duration::ZERO);
            Ok(())
        };
        let text = written(Protocol::Resp3, write);
        prop_assert!(text.starts_with('{') || text.contains("malformed"), "{}", text);
    }
}
