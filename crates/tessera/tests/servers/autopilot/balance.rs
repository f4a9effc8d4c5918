//! Uneven data: the figures of the slots, and what autopilot and the tools make of them.

use tessera_slot::Slot;

use super::Fleet;
use crate::common::{eventually, free_ports};
use crate::voters::{await_text, cluster_info, run_well, start};
use tessera_testkit::{Server, Wire, join};

const MB: u64 = 1 << 20;

/// Some hash tags whose slots a node has.
fn tags_of(node: &Server, count: usize) -> Vec<String> {
    let tags = (0..).map(|number| format!("tenant{number}"));
    tags.filter(|tag| !node.say(&format!("EXISTS {tag}")).is_error("")).take(count).collect()
}

impl Fleet {
    /// Some hash tags whose slots the owner of the key `a` has.
    fn tags_beside_a(&self, count: usize) -> Vec<String> {
        tags_of(&self.nodes[self.owner("a")], count)
    }

    fn key_counts(&self) -> Vec<i64> {
        let mut counts: Vec<i64> = self.nodes.iter().map(|it| it.say("DBSIZE").integer()).collect();
        counts.sort_unstable();
        counts
    }
}

#[test]
fn a_shard_that_nears_its_limit_is_relieved_and_growth_weighs_bytes() {
    let lines =
        "--cluster-shards 2 --cluster-replicas 0 --maxmemory 40mb --rename-command FUNCTION x";
    let mut fleet = Fleet::start(2, lines);
    fleet.await_idle(2);
    let full = &fleet.nodes[fleet.owner("a")];
    for tag in fleet.tags_beside_a(6) {
        full.run_all(&[&format!("SETRANGE {{{tag}}}:data {} x", 5 * MB)]);
    }
    await_text(&fleet.line("doctor", ""), "while other shards have room");
    assert_eq!(fleet.key_counts(), [0, 6], "cluster-balance is off by default");

    full.run_all(&["CONFIG SET rdb-key-save-delay 1000000"]);
    let backup = fleet.line("backup", &fleet.temp.path().join("backup").to_string_lossy());
    std::thread::scope(|scope| {
        scope.spawn(|| run_well(&backup));
        full.await_info("rdb_bgsave_in_progress", "1");
        run_well(&fleet.line("config", "set cluster-balance yes"));
        eventually("the backup has its snapshot", || {
            let (state, counts) = (cluster_info(full, "cluster_autopilot"), fleet.key_counts());
            if full.wire().info("persistence", "rdb_bgsave_in_progress") == "0" {
                return Ok(());
            }
            // It is idle at first, and then says that it waits.
            assert_ne!(state, "working", "balancing waits for the backup");
            assert_eq!(counts, [0, 6]);
            Err(state)
        });
    });
    full.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    eventually("the tenants are divided", || match fleet.key_counts()[..] {
        [3, 3] => Ok(()),
        ref counts => Err(format!("{counts:?}")),
    });
    fleet.add("");
    run_well(&fleet.line("config", "set cluster-shards 3"));
    fleet.await_idle(3);
    assert_eq!(fleet.key_counts(), [2, 2, 2]);
}

#[test]
fn the_doctor_names_a_tenant_that_no_move_can_help() {
    let lines = "--cluster-shards 2 --cluster-replicas 0 --maxmemory 30mb --cluster-databases 2";
    let fleet = Fleet::start(2, lines);
    fleet.await_idle(2);
    let large = format!("SETRANGE {{acme}}:large {} x", 23 * MB);
    let owner = &fleet.nodes[fleet.owner("acme")];
    owner.run_all(&["SET {acme}:small x", "SELECT 1", &large]);
    let text = await_text(&fleet.line("doctor", ""), "Moving slots cannot help");
    let slot = format!("slot {} with the tag {{acme}}", Slot::of_key(b"acme"));
    assert!(text.contains(&slot) && text.contains("\"{acme}:large\" (2"), "{text}");
    assert!(text.contains("database 1"), "{text}");
}

#[test]
fn a_full_cache_shrinks_and_says_that_it_evicts() {
    let lines =
        "--cluster-shards 2 --cluster-replicas 0 --maxmemory 12mb --maxmemory-policy allkeys-lru";
    let fleet = Fleet::start(2, lines);
    fleet.await_idle(2);
    let mut wires: Vec<_> = fleet.nodes.iter().map(|node| node.wire()).collect();
    for number in 0..300 {
        for wire in &mut wires {
            wire.say(&format!("SETRANGE key{number} 100000 x"));
        }
    }
    run_well(&fleet.line("config", "set cluster-shards 1"));
    fleet.await_idle(1);
    let counts = fleet.key_counts();
    assert!(counts[0] == 0 && counts[1] > 40, "{counts:?}");
    assert!(fleet.nodes.iter().any(|node| node.log_text().contains("which may evict keys")));
}

#[test]
fn a_plan_weighs_a_large_list_among_small_keys_and_load_from_the_proxy_port() {
    let temp = tempfile::tempdir().unwrap();
    let proxy = free_ports(2);
    let [full, other] =
        &[proxy, proxy + 1].map(|port| start(&temp, "host", &format!("--proxy-port {port}")));
    join(&[full, other]);
    let tags = tags_of(full, 4);
    let mut wire = full.wire();
    for tag in &tags {
        (0..200).for_each(|number| drop(wire.say(&format!("SET {{{tag}}}:{number} v"))));
        (0..20).for_each(|_| drop(wire.ask(&["RPUSH", tag, &"x".repeat(100_000)])));
    }
    let plan = |share| run_well(&format!("plan rebalance {} --cluster-by {share}", full.address()));
    let text = plan("bytes");
    assert!(text.contains("402 keys"), "{text}");

    let mut client = Wire::connect(proxy + 1).unwrap();
    std::thread::scope(|scope| {
        let planner = scope.spawn(|| plan("load"));
        while !planner.is_finished() {
            tags.iter().for_each(|tag| drop(client.say(&format!("LLEN {tag}"))));
        }
        let text = planner.join().unwrap();
        assert!(text.contains("402 keys"), "{text}");
    });
}
