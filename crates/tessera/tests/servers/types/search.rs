//! Search on one server: restarts, replicas, expiry, memory and long queries.

use crate::common::chance::Chance;
use crate::common::{eventually, redis8_server, valkey_server};
use crate::types::search_memory::accounts;
use tessera_testkit::{Reply, Server, Wire, command, start};

const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC body TEXT \
                      v VECTOR HNSW 6 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2";

fn vector(number: u64) -> Vec<u8> {
    let mut chance = Chance(number + 1);
    (0..8).flat_map(|_| (chance.below(1000) as f32).to_le_bytes()).collect()
}

fn fill(server: &Server, numbers: std::ops::Range<u64>) {
    let mut wire = server.wire();
    for batch in Vec::from_iter(numbers).chunks(500) {
        for number in batch {
            let line = format!("HSET doc:{number} n {number} body word{number} v");
            let mut words: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
            words.push(vector(*number));
            wire.send(&command(&words)).unwrap();
        }
        batch.iter().for_each(|_| assert!(!wire.read_reply().unwrap().is_error("")));
    }
}

#[track_caller]
fn count(wire: &mut Wire, query: &str) -> i64 {
    wire.ask(&["FT.SEARCH", "docs", query, "LIMIT", "0", "0", "TIMEOUT", "0"]).array()[0].integer()
}

fn figure(server: &Server, field: &str) -> u64 {
    server.wire().info("everything", field).parse().unwrap()
}

fn data(server: &Server) -> u64 {
    accounts(server).0 as u64
}

#[track_caller]
fn await_data_below(server: &Server, bytes: u64) {
    eventually("the data has shrunk", || {
        Some(data(server)).filter(|&data| data >= bytes).map_or(Ok(()), |it| Err(it.to_string()))
    });
}

#[track_caller]
fn await_figure(server: &Server, field: &str, is_wanted: impl Fn(u64) -> bool) {
    eventually(field, || match figure(server, field) {
        value if is_wanted(value) => Ok(()),
        value => Err(value.to_string()),
    });
}

#[track_caller]
fn assert_is_nearest(server: &Server, number: u64) {
    let words =
        ["FT.SEARCH", "docs", "*=>[KNN 1 @v $v EF_RUNTIME 100]", "NOCONTENT", "DIALECT", "2"];
    let mut words: Vec<Vec<u8>> = words.map(Vec::from).to_vec();
    words.extend(["PARAMS".into(), "2".into(), "v".into(), vector(number)]);
    assert_eq!(server.wire().ask(&words).array()[1].text(), format!("doc:{number}"));
}

#[test]
fn indexes_survive_restarts_from_every_kind_of_file() {
    for (flags, save) in [
        (&["--appendonly", "no"][..], "SAVE"),
        (&["--appendonly", "yes", "--appendfsync", "always"], "PING"),
        (&["--appendonly", "yes", "--aof-use-rdb-preamble", "no"], "BGREWRITEAOF"),
    ] {
        let (_temp, mut server) = start(flags);
        server.run_all(&[CREATE, "FT.CREATE dropped SCHEMA n NUMERIC", "FT.DROPINDEX dropped"]);
        fill(&server, 0..100);
        server.run_all(&["FT.ALIASADD alias docs", save]);
        server.await_info("aof_rewrite_in_progress", "0");
        server.kill();
        server.restart();
        assert_eq!(server.say("FT._LIST").array(), [Reply::Bulk(b"docs".to_vec())], "{flags:?}");
        assert_eq!(server.say("FT.SEARCH alias * LIMIT 0 0").array()[0].integer(), 100);
        assert_is_nearest(&server, 7);
    }
}

#[test]
fn a_saved_graph_is_not_linked_again() {
    let (_temp, mut server) = start(&[]);
    server.run_all(&[CREATE]);
    fill(&server, 0..8000);
    assert_eq!(count(&mut server.wire(), "*"), 8000);
    await_figure(&server, "search_unlinked_vectors", |count| count == 0);
    server.run_all(&["SAVE"]);
    server.kill();
    server.restart();
    // A rebuild would queue the vectors far faster than it can link them.
    let mut wire = server.wire();
    eventually("the documents are back", || {
        let info = wire.say("INFO search").text();
        assert!(info.contains("search_unlinked_vectors:0\r"), "{info}");
        if info.contains("search_documents:8000\r") { Ok(()) } else { Err(info) }
    });
    await_figure(&server, "search_rebuilding", |flag| flag == 0);
    (0..20).for_each(|number| assert_is_nearest(&server, number * 397));
}

#[test]
fn a_replica_has_the_indexes_of_a_full_resync_and_of_the_stream() {
    for load in ["disabled", "swapdb"] {
        let (temp, primary) = start(&[]);
        let replica = Server::tessera(temp.path(), &["--repl-diskless-load", load]);
        replica.run_all(&[CREATE, "FT.CREATE own SCHEMA n NUMERIC", "HSET doc:own n 1"]);
        assert_eq!(count(&mut replica.wire(), "*"), 1);
        primary.run_all(&[CREATE]);
        fill(&primary, 0..50);
        replica.follow(&primary);
        assert_eq!(count(&mut replica.wire(), "*"), 50);
        assert!(replica.say("FT.SEARCH own *").is_error("ERR no such index"));
        assert!(replica.say("FT.DROPINDEX docs").is_error("READONLY"));

        let mut wire = primary.wire();
        for line in ["FT.CREATE later SCHEMA n NUMERIC", "DEL doc:1"] {
            assert!(!wire.say(line).is_error(""));
        }
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
        assert_eq!(replica.say("FT.SEARCH later * LIMIT 0 0").array()[0].integer(), 49);
        wire.say("FT.DROPINDEX docs DD");
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
        assert_eq!(replica.say("DBSIZE").integer(), 0);
        assert_eq!(replica.say("FT._LIST").array().len(), 1);
    }
}

#[test]
fn servers_without_search_follow_us_and_load_our_files() {
    for program in [valkey_server(), redis8_server()] {
        let (temp, mut primary) = start(&["--appendonly", "yes", "--appendfsync", "always"]);
        primary.run_all(&[CREATE]);
        fill(&primary, 0..3000);
        await_figure(&primary, "search_documents", |count| count == 3000);
        await_figure(&primary, "search_unlinked_vectors", |count| count == 0);
        let replica = Server::peer(&program, temp.path(), &[]);
        replica.follow(&primary);
        primary.run_all(&["BGREWRITEAOF"]);
        primary.await_info("aof_rewrite_in_progress", "0");
        primary.run_all(&["FT.ALIASADD alias docs"]);
        let mut wire = primary.wire();
        wire.say("DEL doc:1");
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
        assert_eq!(replica.say("DBSIZE").integer(), 2999);

        let dir = primary.say("CONFIG GET dir").array()[1].text();
        primary.kill();
        let heir = Server::peer(&program, temp.path(), &["--appendonly", "yes", "--dir", &dir]);
        assert_eq!(heir.say("DBSIZE").integer(), 2999);
    }
}

#[test]
fn expired_keys_and_fields_are_not_found_before_they_are_removed() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    server.run_all(&[CREATE, "DEBUG SET-ACTIVE-EXPIRE 0"]);
    fill(&server, 0..3);
    let mut wire = server.wire();
    assert_eq!(count(&mut wire, "@n:[0 9]"), 3);
    server.run_all(&["PEXPIRE doc:0 50", "HPEXPIRE doc:1 50 FIELDS 1 n"]);
    std::thread::sleep(std::time::Duration::from_millis(60));
    assert_eq!((count(&mut wire, "@n:[0 9]"), count(&mut wire, "*")), (1, 2));
    assert_eq!(server.say("DBSIZE").integer(), 3);
}

#[test]
fn index_memory_counts_toward_the_limit_and_comes_back() {
    let (_temp, server) = start(&[]);
    fill(&server, 0..20_000);
    let (without, all_without) = (data(&server), figure(&server, "used_memory"));
    server.run_all(&[&format!("CONFIG SET maxmemory {}", without + (1 << 20)), CREATE]);
    let refusal = server.say("FT.SEARCH docs * TIMEOUT 0");
    assert!(refusal.is_error("OOM The index is built to"), "{refusal:?}");
    assert!(server.say("SET k v").is_error("OOM"));

    server.run_all(&["CONFIG SET maxmemory 0"]);
    assert_eq!(count(&mut server.wire(), "*"), 20_000);
    let indexed = figure(&server, "search_used_memory_indexes");
    assert!(data(&server) > without + indexed / 2);
    for first in (0..20_000).step_by(1000) {
        let keys: String = (first..first + 1000).map(|number| format!(" doc:{number}")).collect();
        server.run_all(&[&format!("DEL{keys}")]);
    }
    await_figure(&server, "search_used_memory_indexes", |bytes| bytes < indexed / 10);
    await_figure(&server, "used_memory", |bytes| bytes < all_without);
}

#[test]
fn a_build_on_a_replica_pauses_at_its_memory_limit() {
    let (_temp, primary) = start(&["--repl-diskless-sync-delay", "0"]);
    fill(&primary, 0..20_000);
    let limit = (data(&primary) + (1 << 20)).to_string();
    primary.run_all(&[CREATE]);
    let (_temp, replica) = start(&["--maxmemory", &limit]);
    replica.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
    replica.await_info("master_link_status", "up");
    let refusal = replica.say("FT.SEARCH docs * TIMEOUT 0");
    assert!(refusal.is_error("OOM The index is built to"), "{refusal:?}");
    await_figure(&replica, "search_rebuilding", |is_rebuilding| is_rebuilding == 0);
    replica.run_all(&["CONFIG SET maxmemory 0"]);
    assert_eq!(count(&mut replica.wire(), "*"), 20_000);
}

#[test]
fn eviction_allows_for_the_memory_that_the_indexes_free_later() {
    let (_temp, server) = start(&["--maxmemory-policy", "allkeys-lru"]);
    server.run_all(&[&format!("{CREATE} body AS word TAG")]);
    fill(&server, 0..10_000);
    assert_eq!(count(&mut server.wire(), "*"), 10_000);
    let limit = data(&server) - figure(&server, "search_used_memory_indexes") / 3;
    server.run_all(&[&format!("CONFIG SET maxmemory {limit}")]);
    await_data_below(&server, limit + limit / 100);
    let left = count(&mut server.wire(), "*");
    assert!((5500..9000).contains(&left), "{left} documents are left");
}

#[test]
fn queries_that_wait_delay_no_other_client_and_end_at_their_timeout() {
    let (_temp, server) = start(&["--io-threads", "1", "--busy-reply-threshold", "10"]);
    server.run_all(&[CREATE, "FT.CREATE free PREFIX 1 free: SCHEMA n NUMERIC"]);
    assert_eq!(count(&mut server.wire(), "*"), 0);
    assert_eq!(server.say("FT.SEARCH free *").array().len(), 1);
    let mut script = server.wire();
    let endless = "redis.call('hset', KEYS[1], 'n', 1) \
                   local stop = redis.call('time')[1] + 4 \
                   while tonumber(redis.call('time')[1]) < stop do end";
    script.send(&command(&["EVAL", endless, "1", "doc:1"])).unwrap();
    eventually("the script has written", || {
        let reply = server.say("FT.SEARCH docs * TIMEOUT 20");
        if reply.is_error("Timeout") { Ok(()) } else { Err(format!("{reply:?}")) }
    });
    let mut waiting: Vec<Wire> = (0..20).map(|_| server.wire()).collect();
    for wire in &mut waiting {
        wire.send(&command(&["FT.SEARCH", "docs", "*", "NOCONTENT", "TIMEOUT", "0"])).unwrap();
    }
    assert_eq!(server.say("FT.SEARCH free *").array().len(), 1);
    for wire in &mut waiting {
        assert_eq!(wire.read_reply().unwrap().array()[0].integer(), 1);
    }
}

#[test]
fn a_query_in_a_full_cache_waits_for_eviction() {
    let (_temp, server) = start(&["--maxmemory-policy", "allkeys-lru"]);
    fill(&server, 0..10_000);
    let limit = data(&server);
    // The slowest eviction falls behind the build.
    let settings = format!("CONFIG SET maxmemory {limit} maxmemory-eviction-tenacity 0");
    server.run_all(&[&settings, CREATE]);
    assert!(count(&mut server.wire(), "*") > 0);
    await_figure(&server, "evicted_keys", |count| count > 0);
}
